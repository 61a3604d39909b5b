//! Makes the config preserve the only copy across its next start, with the sidecar's own access to the files.

use std::path::Path;

use anyhow::{Context, Result};
use segue_hosts::account::Account;
use segue_store::{
    failure::{AlignMode, Alignment, MemoryLimit},
    upkeep::Settings,
};

use crate::files::{
    ConfigFiles, DataFiles, path_of, role_file,
    vital::{self, Vitals},
};

/// See [`FailureControl::align_config`](segue_store::failure::FailureControl::align_config).
pub fn align(
    mode: AlignMode,
    config_file: Option<&Path>,
    settings: &Settings,
    limit: Option<&MemoryLimit>,
    first_limit: Option<&MemoryLimit>,
) -> Alignment {
    let read = config_file
        .context("the sidecar finds no config file of the server")
        .and_then(|main| role_file::read_from(main, settings));
    // Without `CONFIG`, only the file has the directory and the names.
    let (dir, data) = match (settings.get("dir"), &read) {
        (Some(dir), _) => (path_of(dir).to_owned(), DataFiles::of(settings)),
        (None, Ok(config)) => (config.dir.clone(), vital::configured_files(config)),
        (None, Err(_)) => ("/".into(), DataFiles::of(settings)),
    };
    let newest = match mode {
        AlignMode::Trial => None,
        AlignMode::Edit { newest } => newest,
    };
    let vitals = Vitals { dir: &dir, data: &data, newest, limit };
    match read {
        Ok(config) => vital::align(&config, &vitals.lacking_in(&config), |edited| write(mode, edited)),
        Err(why) => {
            let config = presumed_config(&dir, settings, first_limit);
            vital::align(&config, &vitals.lacking_in(&config), |_| Err(why))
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
fn presumed_config(dir: &Path, settings: &Settings, first_limit: Option<&MemoryLimit>) -> ConfigFiles {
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
    use super::*;

    #[test]
    fn an_unreadable_config_is_an_obstacle_only_if_the_limit_was_seen_to_change() {
        let (first, raised) =
            (vital::memory_limit(10, "allkeys-lru"), vital::memory_limit(20, "allkeys-lru"));
        let settings = Settings::from([("maxmemory".to_owned(), "20".into())]);
        let try_with = |first| align(AlignMode::Trial, None, &settings, Some(&raised), Some(first));
        assert_eq!(try_with(&raised).obstacle, None);
        let alignment = try_with(&first);
        assert!(alignment.obstacle.is_some());
        assert_eq!((alignment.limit, alignment.lines), (first.clone(), vec!["maxmemory 20".to_owned()]));
    }
}
