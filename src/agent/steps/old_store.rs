//! Records the server's version, config files, settings and users before its node is upgraded. The record contains passwords, and
//! is deleted when the upgrade finishes.

use std::{
    io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use futures_util::future::OptionFuture;
use segue_base::atomic_file;
use segue_hosts::helper::WARNING;
use segue_store::{
    cause::{Cause, StepError},
    driver::StoreStatus,
    failure::{FileClues, MemoryLimit},
    upkeep::{Restored, Settings, Upkeep},
};
use segue_upgrade::{
    steps::{ActionId, Generation},
    transaction::Transaction,
};
use serde::{Deserialize, Serialize};

use super::{StepContext, StepRun};
use crate::node::{
    Node,
    change::{SNAPSHOT_NAME, is_rolling_back},
};

/// The file in the state directory that exists from a node's preflight until its upgrade is over.
pub const FILE: &str = "upgrade-before.json";
/// The settings without which a replica may be unable to sync.
const LINK_LOGIN: [&str; 2] = ["masterauth", "masteruser"];
/// The setting that turns a server's log on.
const LOG_SWITCH: &str = "appendonly";
/// The settings that decide whether a server evicts keys.
const MEMORY_LIMIT: [&str; 2] = ["maxmemory", "maxmemory-policy"];
/// The settings that `segue host` writes to a failed server's config, to match its files or the operator's remedy.
const SETTLED_BY_HOST: [&str; 3] = [LOG_SWITCH, "maxmemory", "maxmemory-policy"];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldStore {
    transaction: u64,
    /// The config file paths, as reported by the server.
    pub files: Vec<PathBuf>,
    /// The config file that the sidecar can edit once the server has stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) config_file: Option<PathBuf>,
    /// The permissions of the server's users. See [`Setup::rights`](segue_store::control::Setup::rights).
    rights: Vec<String>,
    /// The version string as reported by the server. Missing in records written by earlier Segue releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The server's settings when it was last stopped. Settings that exist only in the old release keep their earlier recorded
    /// values.
    #[serde(default, skip_serializing_if = "Settings::is_empty")]
    pub(crate) settings: Settings,
    /// The values from before the upgrade that have been replaced there.
    #[serde(default, skip_serializing_if = "Settings::is_empty")]
    replaced: Settings,
    /// Its memory limit when it was last stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) memory_limit: Option<MemoryLimit>,
    /// That time, on the host's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recorded_at: Option<SystemTime>,
    /// The limit with which the new release has started. A later process of this sidecar couldn't observe that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    first_limit: Option<MemoryLimit>,
    /// The limit with which the old release was first seen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    old_first_limit: Option<MemoryLimit>,
    /// Whether the server has gone on running since its settings were recorded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) may_be_outdated: bool,
    /// Identifies the rollback that has begun to stop this server in place, after checking its data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    stopped_in: Option<u64>,
    /// The step that has begun to stop this server as a replica, unless the server has answered it since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    stopped_by: Option<u64>,
}

/// Returns a number that distinguishes a transaction's rollback from one that was withdrawn.
fn rollback_id(transaction: &Transaction) -> Option<u64> {
    if is_rolling_back(transaction) { Some(transaction.options()?.turned_after) } else { None }
}

impl OldStore {
    /// Loads the record for `transaction`, if there is one. An unreadable file is logged and treated as missing.
    pub fn read(state_dir: &Path, transaction: u64) -> Option<Self> {
        let advice = "it is not known what the server had before the upgrade: compare the rights of its users yourself";
        let read = atomic_file::read_json_or_log(&state_dir.join(FILE), advice);
        read.filter(|old: &Self| old.transaction == transaction)
    }

    /// Returns whether it is this transaction's rollback that has stopped the server, and not a crash.
    pub(crate) fn is_stopped_in(&self, transaction: &Transaction) -> bool {
        self.stopped_in.is_some() && self.stopped_in == rollback_id(transaction)
    }

    /// Returns whether an attempt at this step has begun to stop the replica.
    pub(super) fn is_stopped_by(&self, stop: ActionId) -> bool {
        self.stopped_by == Some(stop.step)
    }

    fn merge(&mut self, present: Settings) {
        for (name, value) in present {
            if let Some(earlier) =
                self.settings.insert(name.clone(), value.clone()).filter(|earlier| *earlier != value)
            {
                self.replaced.entry(name).or_insert(earlier);
            }
        }
    }

    pub(super) fn settings_before_upgrade(mut self) -> Settings {
        self.settings.append(&mut self.replaced);
        self.settings
    }

    /// Returns the limits with which both releases have started, as far as those are known.
    pub(super) fn first_limits(self) -> Vec<MemoryLimit> {
        self.old_first_limit.into_iter().chain(self.first_limit).collect()
    }

    pub(crate) fn clues(self, node: &Node) -> FileClues {
        let Self { settings, recorded_at, config_file, first_limit, .. } = self;
        let first_limit = first_limit.or_else(|| node.upkeep()?.last_known()?.first_limit);
        FileClues { settings, recorded_at, config_file, polled: node.polled_files(), first_limit }
    }

    fn write(&self, state_dir: &Path) -> io::Result<()> {
        atomic_file::write_json(state_dir, &state_dir.join(FILE), self)
    }

    /// Deletes the record for `transaction`. A record from a later transaction is left alone.
    pub fn remove(state_dir: &Path, transaction: u64) {
        if Self::read(state_dir, transaction).is_some()
            && let Err(error) = atomic_file::remove(&state_dir.join(FILE))
        {
            tracing::warn!(%error, file = FILE, "cannot delete the record of the last upgrade");
        }
    }
}

impl StepContext<'_> {
    /// Records the version, config files, settings and users of this node's server while it still runs the old release. Anything
    /// that can't be recorded is noted in the journal and skipped in the later comparison.
    pub(super) async fn record_old_store(&self, own: &StoreStatus, run: &mut StepRun<'_>) {
        let files = self.driver.setup().settings_files().await.unwrap_or_default();
        let rights = self.driver.setup().rights().await.unwrap_or_else(|error| {
            run.output.push(format!("the rights of the server's users are not compared: {error}"));
            Vec::new()
        });
        let transaction = self.transaction.id;
        let version = Some(own.version.clone());
        let old_first_limit = self.node.upkeep().and_then(|upkeep| upkeep.last_known()?.first_limit);
        let old = OldStore { transaction, files, rights, version, old_first_limit, ..OldStore::default() };
        self.record_settings(old, run).await;
    }

    /// Merges the server's current settings into `old` and saves the record.
    pub(super) async fn record_settings(&self, mut old: OldStore, run: &mut StepRun<'_>) {
        match OptionFuture::from(self.node.upkeep().map(|upkeep| upkeep.settings())).await.transpose() {
            Ok(settings) => {
                old.merge(settings.unwrap_or_default());
                old.may_be_outdated = false;
            }
            Err(error) => run.output.push(format!("the server's settings are not compared: {error}")),
        }
        if let Some(upkeep) = self.node.upkeep() {
            old.config_file = upkeep.config_file().await.or(old.config_file);
            let known = upkeep.last_known().unwrap_or_default();
            (old.memory_limit, old.recorded_at) = (known.memory_limit, known.seen_at);
        }
        if let Err(error) = old.write(&self.node.config().state.dir) {
            run.output.push(format!("the server's settings and users are not compared: {FILE}: {error}"));
        }
    }

    /// Records for a later process of this sidecar which step is stopping the server, or that none is.
    pub(super) fn record_stop(&self, stop: Option<ActionId>) {
        let Some(old) = self.old_store() else { return };
        let (stopped_in, stopped_by) = match stop {
            Some(_) if self.keeps_role() => (rollback_id(&self.transaction), None),
            Some(stop) => (None, Some(stop.step)),
            None => (None, None),
        };
        if (stopped_in, stopped_by) != (old.stopped_in, old.stopped_by)
            && let Err(error) =
                (OldStore { stopped_in, stopped_by, ..old }).write(&self.node.config().state.dir)
        {
            tracing::warn!(%error, file = FILE, "cannot record the stop: if this sidecar restarts now, it takes that for a crash");
        }
    }

    pub(super) fn old_store(&self) -> Option<OldStore> {
        OldStore::read(&self.node.config().state.dir, self.transaction.id)
    }

    /// Restores the settings that the restart changed. Returns the names of those that could not be restored.
    pub(super) async fn restore_settings(&self, run: &mut StepRun<'_>) -> Result<Vec<String>, StepError> {
        let Some((upkeep, mut old)) = self.node.upkeep().and_then(|upkeep| Some((upkeep, self.old_store()?)))
        else {
            return Ok(Vec::new());
        };
        let is_rollback = self.node.target_generation(&self.transaction) == Generation::Old;
        if is_rollback && old.may_be_outdated {
            old.settings = self.settings_of_failed_server(upkeep, old.settings).await?;
            self.omit_exceeded_limit(upkeep, &mut old.settings, run).await?;
        }
        self.omit_file_settings(&mut old.settings, is_rollback && old.may_be_outdated);
        let Restored { restored, lost } =
            upkeep.restore(&old.settings, &self.upgrade.ignore_settings).await?;
        if !is_rollback {
            self.outdate_settings();
        }
        if !restored.is_empty() {
            let names = restored.join(", ");
            run.output.push(format!(
                "restored {names}, which the restart had changed; add these to the server's config file"
            ));
        }
        Ok(lost)
    }

    /// Returns the settings to restore to a server that has failed before its stop could read them.
    async fn settings_of_failed_server(
        &self,
        upkeep: &dyn Upkeep,
        mut recorded: Settings,
    ) -> Result<Settings, StepError> {
        let polled = self.node.polled_settings.lock().clone();
        if let Some(polled) = polled {
            recorded.extend(polled);
            let is_built_in = self.upgrade.hooks.set_aside.is_built_in();
            recorded.retain(|name, _| !(is_built_in && SETTLED_BY_HOST.contains(&&**name)));
        } else {
            // This sidecar has restarted since, so the server's config may be newer than the record.
            let present = upkeep.settings().await?;
            recorded.retain(|name, _| {
                LINK_LOGIN.contains(&&**name) && present.get(name).is_some_and(Vec::is_empty)
            });
        }
        Ok(recorded)
    }

    /// Keeps the files of the only copy as its config has them, unless the built-in step has saved a running server's settings. Under
    /// its last name, a save would overwrite a snapshot that the server may not have loaded. Without its log, a later start would find
    /// that outdated.
    fn omit_file_settings(&self, settings: &mut Settings, has_failed: bool) {
        let is_saved = !has_failed && self.upgrade.hooks.set_aside.is_built_in();
        let had_log = settings.get(LOG_SWITCH).is_some_and(|value| value == b"yes");
        if self.has_only_copy() && !is_saved && !had_log {
            settings.retain(|name, _| name != SNAPSHOT_NAME && !(has_failed && name == LOG_SWITCH));
        }
    }

    /// Keeps the only copy from getting back a limit that its data exceeds with the old release. Nothing has assessed that for a failed
    /// server whose config has a higher limit.
    async fn omit_exceeded_limit(
        &self,
        upkeep: &dyn Upkeep,
        settings: &mut Settings,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let last_bytes =
            settings.get("maxmemory").and_then(|bytes| str::from_utf8(bytes).ok()?.parse::<u64>().ok());
        let is_at_risk = self.has_only_copy() && !self.accepts_overflow();
        let Some(last_bytes) = last_bytes.filter(|bytes| *bytes > 0 && is_at_risk) else { return Ok(()) };
        let usage = upkeep.usage(None).await?;
        let is_in_force = usage.evicts && usage.limit_bytes == Some(last_bytes);
        if usage.used_bytes() > last_bytes && !is_in_force {
            settings.retain(|name, _| !MEMORY_LIMIT.contains(&&**name));
            run.output.push(format!(
                "{WARNING}the server keeps the memory limit of its config, because it uses {} bytes, more than its last maxmemory of \
                 {last_bytes}: set a limit that suits {}",
                usage.used_bytes(),
                self.transaction.from
            ));
        }
        Ok(())
    }

    /// Records that the server goes on running, so that the operator may change its settings.
    pub(super) fn outdate_settings(&self) {
        let Some(old) = self.old_store().filter(|old| !old.may_be_outdated) else { return };
        let first_limit = old.first_limit.clone().or_else(|| self.node.upkeep()?.last_known()?.first_limit);
        if let Err(error) =
            (OldStore { may_be_outdated: true, first_limit, ..old }).write(&self.node.config().state.dir)
        {
            tracing::warn!(%error, file = FILE, "cannot update the record: after a crash, a rollback undoes later changes of settings");
        }
    }

    /// Returns the last lines of the server's log, formatted as a suffix for an error message. The result is empty if the sidecar
    /// can't read the log.
    pub(super) fn log_tail(&self) -> String {
        let tail = self.node.upkeep().and_then(|upkeep| upkeep.log_tail(&self.old_store()?.settings));
        tail.map(|tail| format!("; its log ends with: {tail}")).unwrap_or_default()
    }

    /// Checks that the server's users have kept all their permissions after the upgrade.
    pub(super) async fn check_rights(&self) -> Result<(), StepError> {
        let Some(mut old) = self.old_store() else { return Ok(()) };
        old.rights.retain(|line| {
            !self.upgrade.ignore_settings.iter().any(|user| line.starts_with(&format!("{user} ")))
        });
        if old.rights.is_empty() {
            return Ok(());
        }
        let lost = self.driver.setup().lost_rights(&old.rights).await?;
        if lost.is_empty() { Ok(()) } else { Err(StepError::NotYet(Cause::RightsLost(lost))) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_from_before_the_upgrade_outlast_later_readings() {
        let timeout = |value: &str| Settings::from([("timeout".to_owned(), value.into())]);
        let mut old = OldStore::default();
        ["1", "2", "3"].into_iter().for_each(|value| old.merge(timeout(value)));
        assert_eq!(old.settings, timeout("3"));
        assert_eq!(old.settings_before_upgrade(), timeout("1"));
    }

    #[test]
    fn a_record_keeps_its_form_and_is_void_in_another_transaction() {
        let directory = tempfile::tempdir().unwrap();
        let stored =
            r#"{"transaction":2,"files":["/etc/redis/redis.conf"],"rights":["user writer on ~* +@all"]}"#;
        std::fs::write(directory.path().join(FILE), stored).unwrap();
        let old = OldStore::read(directory.path(), 2).unwrap();
        assert_eq!(serde_json::to_string(&old).unwrap(), stored);
        assert_eq!(OldStore::read(directory.path(), 3), None);
    }
}
