//! Entries that are newer than [`Entry`].
//!
//! Callers of the library match `Entry` exhaustively, and it is the entry type of every `Consensus<State>`, so it can't gain a
//! variant. A new entry is a variant of [`AddedEntry`], and travels inside an [`Entry::Progressed`] for an action that can't exist.
//! Propose one only at the format level that introduces it: an older sidecar has left the mesh by then.

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use super::{
    state::{Entry, EntryResponse, State},
    steps::{ActionId, Timestamp},
};

/// Transactions are numbered from 1.
const NO_ACTION: ActionId = ActionId { transaction: 0, step: 0, attempt: 0 };

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AddedEntry {
    /// Drops a node that is gone for good; from format level 10 on.
    Forget { who: String, node: PeerName },
    /// Reports the time of day that corresponds to the entry's agreed time; from format level 10 on.
    Clock { time_of_day: Timestamp },
}

impl AddedEntry {
    /// Returns the entry to propose.
    ///
    /// # Errors
    /// The entry has no JSON form.
    pub fn wrap(&self, at: Timestamp) -> serde_json::Result<Entry> {
        Ok(Entry::Progressed { at, id: NO_ACTION, text: serde_json::to_string(self)? })
    }

    /// Returns `None` for a released entry.
    #[must_use]
    pub fn inside(entry: &Entry) -> Option<(Self, Timestamp)> {
        match entry {
            Entry::Progressed { at, id: NO_ACTION, text } => Some((serde_json::from_str(text).ok()?, *at)),
            _ => None,
        }
    }

    pub(crate) fn apply(self, state: &mut State, at: Timestamp) -> EntryResponse {
        match self {
            Self::Forget { who, node } => state.forget(&who, &node, at),
            Self::Clock { time_of_day } => state.set_clock(time_of_day, at),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_added_entry_survives_the_log_and_no_real_action_is_taken_for_one() {
        let (added, at) =
            (AddedEntry::Forget { who: "operator".to_owned(), node: "n3".into() }, Timestamp(7));
        let text = r#"{"forget":{"who":"operator","node":"n3"}}"#.to_owned();
        assert_eq!(added.wrap(at).unwrap(), Entry::Progressed { at, id: NO_ACTION, text: text.clone() });
        let stored = serde_json::to_string(&added.wrap(at).unwrap()).unwrap();
        assert_eq!(AddedEntry::inside(&serde_json::from_str(&stored).unwrap()), Some((added, at)));
        let progress = Entry::Progressed { at, id: ActionId { transaction: 1, ..NO_ACTION }, text };
        assert_eq!(AddedEntry::inside(&progress), None);
    }
}
