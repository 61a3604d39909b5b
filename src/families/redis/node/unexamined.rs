//! Catches up with what the operator has changed on a server that has failed before the rollback could examine it.
//!
//! Its record is from before its upgrade. What is newer comes from its files, and from the sidecar's last poll.

use std::os::unix::ffi::OsStrExt;

use anyhow::Result;
use segue_store::{failure::MemoryLimit, upkeep::Settings};

use super::{
    Node,
    record::Record,
    server::{Server, ServerFiles},
};
use crate::files::{DataFiles, LogEvidence, path_of, vital::lacking_limit};

impl Node<'_> {
    /// Returns the files with the newest data. `appends` is set if those are the append-only files.
    pub(super) fn newest_files(&self, record: &Record) -> Result<DataFiles> {
        let server = record.server()?;
        let config = server.read().ok().map(|files| files.config);
        let examined = record.examined.as_ref();
        let configured_name = config.as_ref().and_then(|config| config.value("dbfilename"));
        let changed_name =
            configured_name.filter(|name| examined.is_some_and(|it| it.dbfilename.as_ref() != Some(name)));
        let evidence = LogEvidence {
            polled: self.request.used_log,
            configured: config.filter(|it| it.value("appendonly").is_some()).map(|it| it.is_on("appendonly")),
            recorded_at: examined.map(|examined| examined.at),
        };
        let Server { dir, service, .. } = server;
        service.account.run(|| {
            let mut data = record.data.clone();
            if let Some(name) =
                changed_name.as_deref().map(path_of).filter(|name| data.has_later_snapshot(dir, name))
            {
                data.snapshot = name.to_owned();
            }
            data.appends = data.is_log_in_use(dir, &evidence);
            Ok(data)
        })
    }

    /// Has the next start load the newest files, with the last memory limit. That goes for the new release too, which is started
    /// again if the old one is refused.
    pub(super) fn catch_up_with_changes(&self, record: &mut Record) -> Result<()> {
        let server = record.server()?.clone();
        let mut present = server.read()?;
        let upgrade = record.has_new_data.then_some(&record.new.changes);
        record.old.changes.yield_to(&present, upgrade, &record.edits);
        let mut rolled_back = present.clone();
        record.old.changes.apply(&mut rolled_back, record.old.build.level()?, &record.edits);

        let newest = self.newest_files(record)?;
        let limit = self.request.memory_limit.as_ref();
        for (name, value) in lacking_settings(&present, &newest, limit) {
            present.config.set_value(&name, &value);
        }
        server.write(&present)?;
        record.old.changes.add(lacking_settings(&rolled_back, &newest, limit), &present, &record.edits);

        let is_configured = [&present, &rolled_back].iter().any(|files| files.config.is_on("appendonly"));
        let appends = newest.appends || is_configured || record.data.appends;
        // A server that is to load an append-only file ignores its snapshot, even if there is no such file.
        if appends && !newest.appends && self.has_only_copy(record) {
            let Server { dir, service, .. } = &server;
            let has_snapshot = || dir.join(&newest.snapshot).exists();
            service.account.run(|| if has_snapshot() { newest.rebuild_log(dir) } else { Ok(()) })?;
        }
        record.data = DataFiles { appends, ..newest };
        self.save(record)
    }
}

/// Returns the settings that `files` need in order to load `data`, and not to evict it.
fn lacking_settings(files: &ServerFiles, data: &DataFiles, limit: Option<&MemoryLimit>) -> Settings {
    let config = &files.config;
    let mut lacking = Settings::new();
    if data.appends && !config.is_on("appendonly") {
        lacking.insert("appendonly".to_owned(), "yes".into());
    }
    if config.value("dbfilename").is_some_and(|name| path_of(&name) != data.snapshot) {
        lacking.insert("dbfilename".to_owned(), data.snapshot.as_os_str().as_bytes().into());
    }
    lacking.extend(limit.into_iter().flat_map(|limit| lacking_limit(config, limit)));
    lacking
}
