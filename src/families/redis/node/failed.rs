//! The tasks for a server that has failed. They rely on the upgrade's record, and send the server no command.

use anyhow::Result;
use segue_store::{failure::KeepScope, switchover::parking_address};

use super::{Node, left_log, server::Server};
use crate::upkeep::health;

impl Node<'_> {
    pub(super) async fn examine_files(&self) -> Result<()> {
        self.reporter.stored_data(self.examine_data(&self.record().await?)?);
        Ok(())
    }

    pub(super) async fn examine_end(&self, pid: u64) -> Result<()> {
        let record = self.record().await?;
        if let Some(log) = left_log::recent_lines(record.server()?, record.left_log.as_ref())? {
            self.reporter.process_end(health::end_in(&log, pid));
        }
        Ok(())
    }

    pub(super) async fn keep_newer_files(&self, scope: KeepScope) -> Result<()> {
        let (Server { service, .. }, (dir, data)) = match self.stored_record()? {
            Some(record) => (record.server()?.clone(), self.locate_data(&record)?),
            // An election may follow the upgrade's end, after which nothing would remove a new record.
            None => {
                let running = self.observe().await?;
                (running.server.clone(), (running.server.dir.clone(), running.data()))
            }
        };
        if let Some(kept) = service.account.run(|| data.keep(&dir, scope))? {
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
