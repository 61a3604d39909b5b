//! The state that an upgrade's tasks persist about the node. It records file locations and what a rollback needs, but not which
//! build is currently running.

use std::{
    path::{Path, PathBuf},
    time::SystemTime,
};

use anyhow::{Context, Result};
use segue_base::atomic_file;
use segue_core::Release;
use segue_hosts::{
    helper::Request,
    packages::Packages,
    systemd::{Crossing, Unit},
};
use segue_store::upkeep::Settings;
use serde::{Deserialize, Serialize};

use super::{
    builds::Build,
    carry::Changes,
    left_files::LeftFiles,
    left_log::LeftLog,
    loading::Kept,
    server::{Running, Server},
};
use crate::files::{DataFiles, LineEdit, Word};

#[derive(Serialize, Deserialize)]
pub struct Record {
    pub transaction: u64,
    pub old: Side,
    pub new: Side,
    /// The server, followed by the Sentinels on this host that are upgraded along with it.
    pub servers: Vec<Server>,
    /// Set while a server or Sentinel is being migrated to another product's paths. Holds its index in `servers`, and its
    /// description from before the migration.
    pub moving: Option<(usize, Server)>,
    /// The server's settings before the upgrade.
    pub before: Settings,
    pub data: DataFiles,
    /// When `data` was read from the server. Segue 0.6 didn't record that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub examined: Option<Examined>,
    pub is_of_cluster: bool,
    /// The name of the server's `CONFIG` command, or `None` if it is unavailable.
    pub config_command: Option<Vec<u8>>,
    /// The config edits made for the new release, which a rollback reverts.
    pub edits: Vec<LineEdit>,
    /// Whether the data files may have been written by the new release.
    pub has_new_data: bool,
    /// Whether the data files that were moved aside must not be deleted, because the server started without their data.
    pub keeps_aside: bool,
    /// The release that the server was running when it was stopped. Cleared once its files have been adapted to the next release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<String>,
    /// Whether the snapshot is temporary, written only to carry a non-persistent server's data across the restart.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_stray_snapshot: bool,
    /// The files of the only copy from each stop since it was last seen to have loaded them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept: Vec<Kept>,
    /// Whether the server is stopped without saving a snapshot, because its append-only files can be converted instead.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_save: bool,
    /// Whether the running server was checked before this stop. One that was down or silent was not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_prepared: bool,
    /// Systemd units that are masked while their package is being installed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub held_units: Vec<Unit>,
    /// The units of the host's other servers at the start of the upgrade. They stay listed even if they are later stopped and
    /// disabled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub neighbours: Vec<Unit>,
    /// The units that a stop has stopped too, and that have yet to be started again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dependents: Vec<Unit>,
    /// The moves to another product's unit that are not complete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crossings: Vec<Crossing>,
    /// The config files that such moves have left behind.
    #[serde(default, skip_serializing_if = "LeftFiles::is_empty")]
    pub left_files: LeftFiles,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_log: Option<LeftLog>,
    /// Whether the server has changed its build, and the Sentinels have yet to follow.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_sentinels: bool,
    /// Whether the host runs only Sentinels, in which case the first entry of `servers` is a Sentinel too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    lacks_server: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Side {
    pub build: Build,
    pub changes: Changes,
}

#[derive(Serialize, Deserialize)]
pub struct Examined {
    pub at: SystemTime,
    /// The value in the config files at that time. The command line may override it.
    pub dbfilename: Option<Word>,
    /// See [`UnitOptions::data_dir`](super::unit_options::UnitOptions::data_dir).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dir: Option<PathBuf>,
}

impl Examined {
    pub fn of(running: &Running) -> Self {
        let config = &running.files.config;
        let dir = running.given.data_dir(config);
        Self { at: SystemTime::now(), dbfilename: config.value("dbfilename"), dir }
    }
}

impl Record {
    pub fn new(transaction: u64, [old, new]: [Side; 2], running: &Running, sentinels: Vec<Server>) -> Self {
        Self {
            transaction,
            before: running.effective.settings.clone(),
            data: running.data(),
            examined: Some(Examined::of(running)),
            is_of_cluster: running.info.is_of_cluster(),
            config_command: running.config_command(),
            ..Self::of(old, new, [vec![running.server.clone()], sentinels].concat())
        }
    }

    pub fn of_sentinels(builds: [Build; 2], sentinels: Vec<Server>) -> Self {
        let [old, new] = builds.map(|build| Side { build, changes: Changes::default() });
        Self { lacks_server: true, ..Self::of(old, new, sentinels) }
    }

    fn of(old: Side, new: Side, servers: Vec<Server>) -> Self {
        Self {
            transaction: 0,
            old,
            new,
            servers,
            moving: None,
            before: Settings::new(),
            data: DataFiles::of(&Settings::new()),
            examined: None,
            is_of_cluster: false,
            config_command: None,
            edits: Vec::new(),
            has_new_data: false,
            keeps_aside: false,
            stopped: None,
            has_stray_snapshot: false,
            kept: Vec::new(),
            skips_save: false,
            is_prepared: false,
            held_units: Vec::new(),
            neighbours: Vec::new(),
            dependents: Vec::new(),
            crossings: Vec::new(),
            left_log: None,
            left_files: LeftFiles::default(),
            awaits_sentinels: false,
            lacks_server: false,
        }
    }

    pub fn save(&self, file: &Path) -> Result<()> {
        let dir = file.parent().unwrap_or(Path::new("/"));
        atomic_file::write_json(dir, file, self).with_context(|| format!("cannot write {}", file.display()))
    }

    /// Notes whether a snapshot that the server saves for its restart has to be removed afterwards.
    pub fn expect_snapshot(&mut self, running: &Running) {
        let is_stray = running.keeps_no_snapshot() || self.has_stray_snapshot && running.never_saves();
        self.has_stray_snapshot = is_stray && !running.data().appends;
    }

    /// Returns whether the entry of `servers` at `index` is a Sentinel.
    pub const fn is_sentinel(&self, index: usize) -> bool {
        index > 0 || self.lacks_server
    }

    pub fn packages(&self) -> impl Iterator<Item = &Packages> {
        [&self.old, &self.new].into_iter().filter_map(|side| side.build.packages.as_ref())
    }

    /// Returns the systemd units of the server, its Sentinels and the host's other servers.
    pub fn known_units(&self) -> Vec<Unit> {
        self.servers
            .iter()
            .filter_map(|server| server.service.unit.as_ref())
            .chain(&self.neighbours)
            .cloned()
            .collect()
    }

    pub const fn target(&self, request: &Request) -> &Side {
        if request.is_rollback { &self.old } else { &self.new }
    }

    pub const fn target_mut(&mut self, request: &Request) -> &mut Side {
        if request.is_rollback { &mut self.old } else { &mut self.new }
    }

    pub fn server(&self) -> Result<&Server> {
        self.servers.first().context("the record of the upgrade has no server")
    }

    /// Returns the release that last wrote the data files.
    pub fn writer(&self) -> Result<Release> {
        match &self.stopped {
            Some(release) => Ok(release.parse()?),
            None if self.has_new_data => self.new.build.release(),
            None => self.old.build.release(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Segue may be updated between an upgrade and its rollback, so records written by older versions must stay readable.
    #[test]
    fn the_records_of_earlier_releases_are_read_completely() {
        for format in ["format-9", "format-10", "format-11", "format-12"] {
            let file = segue_lab::workspace().join(format!("tests/compat/{format}/deployed/host-6379.json"));
            let record: Record = atomic_file::read_json(&file).unwrap().unwrap();
            let releases =
                [&record.old, &record.new].map(|side| side.build.release().unwrap().short().to_string());
            assert_eq!(releases, ["redis-7.0", "valkey-8.1"]);
            assert_eq!(json!(record), atomic_file::read_json::<Value>(&file).unwrap().unwrap());
        }
    }
}
