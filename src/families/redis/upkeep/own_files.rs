//! Finds a stopped server's files and edits its config with the sidecar's own rights, where there is no helper.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use segue_hosts::account::Account;
use segue_store::failure::{AlignMode, Alignment, FileClues, MemoryLimit};

use super::health;
use crate::files::{
    ConfigFiles, DataFiles, FileEvidence, LastLog, path_of, role_file,
    vital::{self, Vitals},
};

pub struct OwnFiles {
    config: Result<ConfigFiles>,
    pub dir: Option<PathBuf>,
    /// The files with the newest data.
    pub data: DataFiles,
    pub last_log: LastLog,
}

impl OwnFiles {
    pub fn locate(clues: &FileClues) -> Self {
        let FileClues { settings, recorded_at, config_file, polled, .. } = clues;
        let main = config_file.as_deref().context("the sidecar finds no config file of the server");
        let config = main.and_then(|main| role_file::read_from(main, settings));
        let mut data = DataFiles::of(settings);
        let mut dir = match (settings.get("dir"), &config) {
            (Some(dir), _) => Some(path_of(dir).to_owned()),
            // Without `CONFIG`, only the file has the directory and the names. If nothing is there, the command line overrides them.
            (None, Ok(config))
                if vital::configured_dir(config).is_some()
                    && vital::configured_files(config).exist(&config.dir) =>
            {
                data = DataFiles { appends: data.appends, ..vital::configured_files(config) };
                Some(config.dir.clone())
            }
            (None, _) => None,
        };
        let logged = health::read_log(settings);
        let mut last_log = LastLog::default();
        if let Some(dir) = &mut dir {
            let evidence = FileEvidence {
                config: config.as_ref().ok(),
                configured_name: None,
                recorded_at: *recorded_at,
                polled,
                shutdown: logged.as_deref().and_then(health::final_shutdown),
                last_part: logged.as_deref().and_then(health::last_aof_part),
            };
            let configured = evidence.config.and_then(vital::configured_dir);
            if let Some(configured) = configured.filter(|new| data.has_continued_in(new, dir, &evidence)) {
                *dir = configured;
            }
            if let Some(unsaved) = data.unsaved_dir(dir, &evidence) {
                *dir = unsaved.to_owned();
            }
            data = data.newest(dir, &evidence);
            last_log = evidence.last_log();
        }
        Self { config, dir, data, last_log }
    }
}

/// See [`FailureControl::align_config`](segue_store::failure::FailureControl::align_config).
pub fn align(mode: AlignMode, clues: &FileClues, limit: Option<&MemoryLimit>) -> Alignment {
    let OwnFiles { config, dir, data, .. } = OwnFiles::locate(clues);
    let newest = match mode {
        AlignMode::Edit { newest } if dir.is_some() => newest,
        _ => None,
    };
    let dir = dir.unwrap_or_else(|| "/".into());
    let vitals = Vitals { dir: &dir, data: &data, newest, limit };
    match config {
        Ok(config) => vitals.align(&config, &vitals.lacking_in(&config), |edited| write(mode, edited)),
        Err(why) => {
            let config = presumed_config(&dir, clues);
            Alignment {
                is_presumed: true,
                ..vitals.align(&config, &vitals.lacking_in(&config), |_| Err(why))
            }
        }
    }
}

fn write(mode: AlignMode, config: &ConfigFiles) -> Result<()> {
    match mode {
        AlignMode::Trial => Account::own().check_replace(config.main(), false),
        AlignMode::Edit { .. } => role_file::replace_changed(config, &Account::own(), false),
    }
}

/// Returns a stand-in for a config that can't be read.
fn presumed_config(dir: &Path, FileClues { settings, first_limit, .. }: &FileClues) -> ConfigFiles {
    let mut config = ConfigFiles::none(dir);
    for name in ["appendonly", "dbfilename", "maxmemory", "maxmemory-policy"] {
        if let Some(value) = settings.get(name) {
            config.set_value(name, value);
        }
    }
    if let Some(MemoryLimit { bytes, policy, .. }) = first_limit {
        config.set_value("maxmemory", bytes.to_string().as_bytes());
        config.set_value("maxmemory-policy", policy.as_bytes());
    }
    config
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_directory_that_is_only_in_the_config_counts_if_it_has_the_files() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, main) = (dir.path().canonicalize().unwrap(), dir.path().join("redis.conf"));
        fs::write(&main, format!("dir {}\ndbfilename shop.rdb\n", dir.display())).unwrap();
        let clues = FileClues { config_file: Some(main), ..FileClues::default() };
        assert_eq!(OwnFiles::locate(&clues).dir, None);

        fs::write(dir.join("shop.rdb"), "REDIS0009").unwrap();
        let found = OwnFiles::locate(&clues);
        assert_eq!((found.dir, found.data.snapshot), (Some(dir), "shop.rdb".into()));
    }

    #[test]
    fn an_unreadable_config_is_an_obstacle_only_if_the_limit_was_seen_to_change() {
        let (first, raised) =
            (vital::memory_limit(10, "allkeys-lru"), vital::memory_limit(20, "allkeys-lru"));
        let try_with = |first: &MemoryLimit| {
            let clues = FileClues { first_limit: Some(first.clone()), ..FileClues::default() };
            align(AlignMode::Trial, &clues, Some(&raised))
        };
        assert_eq!(try_with(&raised).obstacle, None);
        let alignment = try_with(&first);
        assert!(alignment.obstacle.is_some() && alignment.is_presumed);
        assert_eq!((alignment.limit, alignment.lines), (first.clone(), vec!["maxmemory 20".to_owned()]));
    }
}
