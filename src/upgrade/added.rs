//! Entries that are newer than [`Entry`].
//!
//! Callers of the library match `Entry` exhaustively, and it is the entry type of every `Consensus<State>`, so it can't gain a
//! variant. A new entry is a variant of [`AddedEntry`], and travels inside an [`Entry::Progressed`] for an action that can't exist.
//! Propose one only at the format level that introduces it: an older sidecar has left the mesh by then.

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    state::{Entry, EntryResponse, State},
    steps::{ActionId, Timestamp},
};

/// Transactions are numbered from 1.
const NO_ACTION: ActionId = ActionId { transaction: 0, step: 0, attempt: 0 };

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AddedEntry {}

impl AddedEntry {
    /// Returns the entry to propose.
    ///
    /// # Errors
    /// The entry has no JSON form.
    pub fn wrap(&self, at: Timestamp) -> serde_json::Result<Entry> {
        wrap(self, at)
    }

    /// Returns `None` for a released entry.
    pub(crate) fn inside(entry: &Entry) -> Option<(Self, Timestamp)> {
        unwrap(entry)
    }

    pub(crate) fn apply(self, _state: &mut State, _at: Timestamp) -> EntryResponse {
        match self {}
    }
}

fn wrap(added: &impl Serialize, at: Timestamp) -> serde_json::Result<Entry> {
    Ok(Entry::Progressed { at, id: NO_ACTION, text: serde_json::to_string(added)? })
}

fn unwrap<T: DeserializeOwned>(entry: &Entry) -> Option<(T, Timestamp)> {
    match entry {
        Entry::Progressed { at, id: NO_ACTION, text } => Some((serde_json::from_str(text).ok()?, *at)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Example {
        Drop { node: String },
    }

    #[test]
    fn an_added_entry_survives_the_log_and_no_real_action_is_taken_for_one() {
        let (added, at) = (Example::Drop { node: "n3".to_owned() }, Timestamp(7));
        let stored = serde_json::to_string(&wrap(&added, at).unwrap()).unwrap();
        let text = serde_json::to_string(&added).unwrap();
        assert_eq!(unwrap(&serde_json::from_str(&stored).unwrap()), Some((added, at)));
        let progress = Entry::Progressed { at, id: ActionId { transaction: 1, ..NO_ACTION }, text };
        assert_eq!(unwrap::<Example>(&progress), None);
    }
}
