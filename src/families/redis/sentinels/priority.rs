//! Restores a `replica-priority` that an older version of Segue left modified.
//!
//! Those versions gave the successor the best priority before requesting a Sentinel failover, and saved the original value in a
//! file. That file is left behind if the sidecar exited during the switchover.

use std::path::{Path, PathBuf};

use segue_base::atomic_file;
use segue_config::StoreAddress;
use serde::Deserialize;

use super::super::connection::Connection;
use crate::switchover::settings::set;

const FILE: &str = "replica-priority.json";
const PRIORITY: &str = "replica-priority";

/// The content of `replica-priority.json`.
#[derive(Deserialize)]
struct Saved {
    store: String,
    priority: String,
}

/// A replica's original `replica-priority`, from before it was changed to make Sentinels prefer that replica.
pub struct OldPriority {
    dir: PathBuf,
    store: StoreAddress,
    value: Option<String>,
}

impl OldPriority {
    /// Loads the original priority of `store`, if a previous sidecar process left it modified.
    pub fn of(dir: &Path, store: &StoreAddress) -> Self {
        let saved = read(dir);
        let value = saved.filter(|saved| saved.store == store.to_string()).map(|saved| saved.priority);
        Self { dir: dir.to_owned(), store: store.clone(), value }
    }

    /// Returns the address of the server whose priority a previous sidecar process failed to restore, if any.
    pub fn left_at(dir: &Path) -> Option<StoreAddress> {
        read(dir)?.store.parse().ok()
    }

    /// Restores the server's original priority, and rewrites its config file in case Sentinel persisted the temporary value.
    pub async fn restore(&mut self, store: &mut Connection) {
        let Some(old) = self.value.take() else { return };
        if let Err(error) = store.ask::<()>(&set(PRIORITY, &old)).await {
            tracing::warn!(%error, store = %self.store,
                "{PRIORITY} stays 1 until the next start of this sidecar; before, it was {old}");
            return;
        }
        if let Err(error) = crate::files::config_rewrite::run(store, None).await {
            tracing::debug!(%error, "the new master's config file is not written");
        }
        if let Err(error) = atomic_file::remove(&self.dir.join(FILE)) {
            tracing::warn!(%error, "the old {PRIORITY} of a server can't be forgotten, and is restored again later");
        }
    }
}

fn read(dir: &Path) -> Option<Saved> {
    let advice = "the replica-priority that a server had before a switchover is unknown: set that of each server to yours, then \
                  delete the file";
    atomic_file::read_json_or_log(&dir.join(FILE), advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_store_whose_priority_was_saved_gets_it_back() {
        let directory = tempfile::tempdir().unwrap();
        let (one, other) = ("10.0.0.2:6379".parse().unwrap(), "10.0.0.3:6379".parse().unwrap());
        assert_eq!(OldPriority::left_at(directory.path()), None);
        std::fs::write(directory.path().join(FILE), r#"{"store":"10.0.0.2:6379","priority":"100"}"#).unwrap();
        assert_eq!(OldPriority::left_at(directory.path()).as_ref(), Some(&one));
        let value = |store| OldPriority::of(directory.path(), store).value;
        assert_eq!((value(&one).as_deref(), value(&other)), (Some("100"), None));
    }
}
