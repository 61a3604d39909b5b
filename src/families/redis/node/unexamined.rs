//! Catches up with what the operator has changed on a server that has failed before the rollback could examine it.
//!
//! Its record is from before its upgrade. What is newer comes from its files, and from the sidecar's last poll.

use std::os::unix::ffi::OsStrExt;

use anyhow::Result;
use segue_store::{failure::MemoryLimit, upkeep::Settings};

use super::{
    Node, left_log,
    record::Record,
    server::{Server, ServerFiles},
};
use crate::{
    files::{
        DataFiles, FileEvidence, path_of,
        vital::{lacking_dir, lacking_limit},
    },
    upkeep::health,
};

impl Node<'_> {
    /// Returns the files with the newest data. `appends` is set if those are the append-only files.
    pub(super) fn newest_files(&self, record: &Record) -> Result<DataFiles> {
        let dir = &record.server()?.dir;
        self.with_evidence(record, |evidence| record.data.newest(dir, evidence))
    }

    /// Gathers what may be newer than the record, and runs `judge` on that with the server's rights.
    pub(super) fn with_evidence<T: Send>(
        &self,
        record: &Record,
        judge: impl FnOnce(&FileEvidence<'_>) -> T + Send,
    ) -> Result<T> {
        let server = record.server()?;
        let config = server.read().ok().map(|files| files.config);
        let examined = record.examined.as_ref();
        let present_name = config.as_ref().and_then(|config| config.value("dbfilename"));
        let logged = left_log::recent_lines(server, record.left_log.as_ref())?;
        let evidence = FileEvidence {
            // Without the earlier value, a name in the config may be one that the command line overrides.
            configured_name: match examined {
                Some(examined) => examined.dbfilename.as_deref(),
                None => present_name.as_deref(),
            },
            config: config.as_ref(),
            recorded_at: examined.map(|examined| examined.at),
            polled: &self.request.polled,
            shutdown: logged.as_deref().and_then(health::final_shutdown),
            last_part: logged.as_deref().and_then(health::last_aof_part),
        };
        server.service.account.run(|| Ok(judge(&evidence)))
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
        let is_configured = [&present, &rolled_back].iter().any(|files| files.config.is_on("appendonly"));
        let appends = newest.appends || is_configured || record.data.appends;
        let next = DataFiles { appends, ..newest.clone() };
        self.check_files_remain(record, &next)?;

        let limit = self.request.memory_limit.as_ref();
        let lacking_in = |files: &ServerFiles| {
            let mut lacking = lacking_settings(files, &record.data, &newest, limit);
            lacking.extend(lacking_dir(&files.config, &server.dir).filter(|_| newest.exist(&server.dir)));
            lacking
        };
        let lacking = lacking_in(&present);
        for (name, value) in lacking {
            let (config, shown) = (server.config.display(), String::from_utf8_lossy(&value));
            self.reporter.warn(format!(
                "Segue sets {name} {shown} in {config}, so that the server keeps its newest data"
            ));
            present.config.set_value(&name, &value);
        }
        server.write(&present)?;
        let lacking = lacking_in(&rolled_back);
        record.old.changes.add(lacking, &present, &record.edits);

        // A server that is to load an append-only file ignores its snapshot, even if there is no such file.
        if appends && !newest.appends && self.has_only_copy(record) {
            let Server { dir, service, .. } = &server;
            let has_snapshot = || dir.join(&newest.snapshot).exists();
            service.account.run(|| if has_snapshot() { newest.rebuild_log(dir) } else { Ok(()) })?;
        }
        record.data = next;
        self.save(record)
    }
}

/// Returns the settings that `files` need in order to load `data`, and not to evict it. A `recorded` name that they lack comes from
/// the command line, or is the default.
fn lacking_settings(
    files: &ServerFiles,
    recorded: &DataFiles,
    data: &DataFiles,
    limit: Option<&MemoryLimit>,
) -> Settings {
    let config = &files.config;
    let mut lacking = Settings::new();
    if data.appends && !config.is_on("appendonly") {
        lacking.insert("appendonly".to_owned(), "yes".into());
    }
    let configured_name = config.value("dbfilename");
    if configured_name.as_deref().map_or(&*recorded.snapshot, path_of) != data.snapshot {
        lacking.insert("dbfilename".to_owned(), data.snapshot.as_os_str().as_bytes().into());
    }
    lacking.extend(limit.into_iter().flat_map(|limit| lacking_limit(config, limit)));
    lacking
}
