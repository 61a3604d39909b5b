//! The tasks for a server that has failed. They rely on the upgrade's record, and send the server no command.

use anyhow::Result;
use segue_store::switchover::parking_address;

use super::{
    Node,
    record::Record,
    server::{Server, end_of_log},
};
use crate::{files::DataFiles, upkeep::health};

impl Node<'_> {
    pub(super) async fn examine_files(&self) -> Result<()> {
        let record = self.record().await?;
        let Server { dir, service, .. } = record.server()?;
        let data = DataFiles { appends: self.is_log_in_use(&record)?, ..record.data.clone() };
        self.reporter.stored_data(service.account.run(|| data.examine(dir))?);
        Ok(())
    }

    fn is_log_in_use(&self, record: &Record) -> Result<bool> {
        let server = record.server()?;
        let config = server.read().ok().map(|files| files.config);
        let configured =
            config.filter(|it| it.value("appendonly").is_some()).map(|it| it.is_on("appendonly"));
        let Server { dir, service, .. } = server;
        service.account.run(|| Ok(record.data.is_log_in_use(dir, self.request.used_log, configured)))
    }

    /// Updates the record of a server that couldn't be examined before its rollback, from its files and the sidecar's last poll.
    pub(super) fn update_unexamined(&self, record: &mut Record) -> Result<()> {
        let files = record.server()?.read()?;
        let upgrade = record.has_new_data.then_some(&record.new.changes);
        record.old.changes.yield_to(&files, upgrade, &record.edits);
        if let Some(limit) = &self.request.memory_limit {
            record.old.changes.keep_limit(limit, &files, &record.edits);
        }
        self.follow_change_of_log(record)?;
        self.save(record)
    }

    /// Has the next start load the newest files. An append-only file that was turned on since the record is adopted. One that was
    /// turned off is rebuilt from a newer snapshot, in case the config still has the server load it.
    fn follow_change_of_log(&self, record: &mut Record) -> Result<()> {
        let Server { dir, service, .. } = record.server()?.clone();
        let account = service.account;
        if account.run(|| Ok(record.data.log_parts(&dir).is_empty()))? {
            return Ok(());
        }
        if self.is_log_in_use(record)? {
            record.data.appends = true;
            record.old.changes.turn_on_log();
        } else if !record.data.appends {
            // It may also have been turned on unnoticed.
            record.keeps_aside |= account.run(|| Ok(record.data.has_later_log(&dir)))?;
        } else if self.has_only_copy(record) {
            account.run(|| record.data.retire_log(&dir))?;
        }
        Ok(())
    }

    pub(super) async fn examine_end(&self, pid: u64) -> Result<()> {
        let record = self.record().await?;
        let Server { log, service, .. } = record.server()?;
        let Some(file) = log.as_deref().or(service.output()) else { return Ok(()) };
        if let Some(log) = service.account.run(|| Ok(end_of_log(file)))? {
            self.reporter.process_end(health::end_in(&log, pid));
        }
        Ok(())
    }

    pub(super) async fn keep_newer_files(&self) -> Result<()> {
        let (Server { dir, service, .. }, data) = match self.stored_record()? {
            Some(record) => (record.server()?.clone(), record.data),
            // An election may follow the upgrade's end, after which nothing would remove a new record.
            None => {
                let running = self.observe().await?;
                (running.server.clone(), running.data())
            }
        };
        if let Some(kept) = service.account.run(|| data.keep(&dir))? {
            self.reporter.newer_files(kept);
        }
        Ok(())
    }

    pub(super) async fn kill(&self) -> Result<()> {
        let record = self.record().await?;
        let service = &record.server()?.service;
        let Some(process) = service.process() else { return Ok(()) };
        if self.upgrade.hooks.stop.is_built_in() {
            // Its unit would otherwise start it again.
            service.expect_stop()?;
        }
        process.kill()?;
        while process.runs() {
            self.reporter.pause().await?;
        }
        Ok(())
    }

    /// Keeps a stopped master from starting as one, because another server is about to replace it. A node of a cluster learns
    /// that from the others.
    pub(super) async fn depose(&self) -> Result<()> {
        let record = self.record().await?;
        if record.is_of_cluster {
            return Ok(());
        }
        record.server()?.set_role(Some(&parking_address()))
    }
}
