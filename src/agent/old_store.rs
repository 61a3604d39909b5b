//! Remembers what belonged to the store before its node was upgraded: its configuration files, and the rights of its users.

use std::path::{Path, PathBuf};

use segue_base::atomic_file;
use segue_store::cause::{Cause, StepError};
use serde::{Deserialize, Serialize};

use super::{
    Agent,
    steps::{StepContext, StepRun},
};

const FILE: &str = "upgrade-before.json";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldStore {
    transaction: u64,
    /// The configuration files, as the store named them.
    pub files: Vec<PathBuf>,
    /// See [`Setup::rights`](segue_store::control::Setup::rights).
    rights: Vec<String>,
}

impl OldStore {
    /// Returns what was recorded in a transaction. An unreadable file is logged and counts as none.
    pub fn read(state_dir: &Path, transaction: u64) -> Option<Self> {
        let advice =
            "it is not known what the store had before the upgrade: compare the rights of its users yourself";
        let read = atomic_file::read_json_or_log(&state_dir.join(FILE), advice);
        read.filter(|old: &Self| old.transaction == transaction)
    }
}

impl Agent {
    /// Records what belongs to this node's store, which still runs the old release. What can't be recorded is not compared
    /// later, which the journal tells.
    pub(super) async fn record_old_store(&self, context: &StepContext, run: &mut StepRun<'_>) {
        let files = context.driver.setup().settings_files().await.unwrap_or_default();
        let rights = context.driver.setup().rights().await.unwrap_or_else(|error| {
            run.output.push(format!("the rights of the store's users are not compared: {error}"));
            Vec::new()
        });
        let old = OldStore { transaction: context.transaction.id, files, rights };
        let dir = self.config().state.dir.clone();
        if let Err(error) = atomic_file::write_json(&dir, &dir.join(FILE), &old) {
            run.output.push(format!("the rights of the store's users are not compared: {FILE}: {error}"));
        }
    }

    /// Checks that the users of the upgraded store have all rights that they had before.
    pub(super) async fn check_rights(&self, context: &StepContext) -> Result<(), StepError> {
        let Some(old) = OldStore::read(&self.config().state.dir, context.transaction.id) else {
            return Ok(());
        };
        if old.rights.is_empty() {
            return Ok(());
        }
        let lost = context.driver.setup().lost_rights(&old.rights).await?;
        if lost.is_empty() { Ok(()) } else { Err(StepError::NotYet(Cause::RightsLost(lost))) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_keeps_its_form_and_is_void_in_another_transaction() {
        let folder = tempfile::tempdir().unwrap();
        let stored =
            r#"{"transaction":2,"files":["/etc/redis/redis.conf"],"rights":["user writer on ~* +@all"]}"#;
        std::fs::write(folder.path().join(FILE), stored).unwrap();
        let old = OldStore::read(folder.path(), 2).unwrap();
        assert_eq!(serde_json::to_string(&old).unwrap(), stored);
        assert_eq!(OldStore::read(folder.path(), 3), None);
    }
}
