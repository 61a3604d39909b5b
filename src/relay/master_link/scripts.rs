//! Tracks the scripts that clients have sent to the master, so that they can be loaded on a new master before the clients move.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use segue_core::carry::Script;
use segue_store::carried;

const SCRIPTS_MAX: usize = 2000;
const SCRIPTS_BYTES_MAX: usize = 16 << 20;
/// Length of a SHA-1 digest in hexadecimal.
const DIGEST_BYTES: usize = 40;

#[derive(Default)]
pub struct Scripts {
    /// The script bodies with their eviction rank. When a limit is reached, the lowest-ranked script is evicted.
    ranks: HashMap<Bytes, Rank>,
    bytes: usize,
    uses: u64,
    /// The value of the `uses` counter when [`Self::take`] last collected the scripts for loading on a new master.
    taken_at: u64,
    digests: HashSet<Bytes>,
    unsaved: Unsaved,
}

/// How the scripts in memory differ from the saved file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unsaved {
    #[default]
    Nothing,
    Additions,
    /// The scripts were flushed, so the file's content is obsolete.
    Flush,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_loaded: bool,
    last_use: u64,
    first_use: u64,
}

impl Scripts {
    pub fn apply(&mut self, script: Script) {
        let (body, is_loaded) = match script {
            Script::Loaded(body) => (body, true),
            Script::Evaluated(body) => (body, false),
            Script::Flushed => return *self = Self { unsaved: Unsaved::Flush, ..Self::default() },
        };
        self.uses += 1;
        let rank = self.ranks.entry(body).or_insert_with_key(|body| {
            self.bytes += body.len();
            self.unsaved = self.unsaved.max(Unsaved::Additions);
            Rank { first_use: self.uses, ..Rank::default() }
        });
        *rank = Rank { is_loaded: is_loaded || rank.is_loaded, last_use: self.uses, ..*rank };
        while (self.ranks.len() > SCRIPTS_MAX || self.bytes > SCRIPTS_BYTES_MAX)
            && let Some(lowest) =
                self.ranks.iter().min_by_key(|(_, rank)| **rank).map(|(body, _)| body.clone())
        {
            self.ranks.remove(&lowest);
            self.bytes -= lowest.len();
        }
    }

    pub fn record_call(&mut self, digest: &[u8]) {
        if digest.len() != DIGEST_BYTES || self.digests.contains(digest) {
            return;
        }
        // The digests that are still in use return with their next call.
        if self.digests.len() == SCRIPTS_MAX {
            self.digests.clear();
        }
        self.digests.insert(Bytes::copy_from_slice(digest));
    }

    pub fn all(&self) -> Vec<Bytes> {
        self.ranks.keys().cloned().collect()
    }

    /// Returns all script bodies and digests for loading on a successor, and marks them as collected.
    pub fn take(&mut self) -> carried::Scripts {
        self.taken_at = self.uses;
        carried::Scripts { bodies: self.all(), digests: self.digests.iter().cloned().collect() }
    }

    /// Returns the script bodies first seen since the last call to [`Self::take`].
    pub fn untaken(&self) -> Vec<Bytes> {
        let untaken = self.ranks.iter().filter(|(_, rank)| rank.first_use > self.taken_at);
        untaken.map(|(body, _)| body.clone()).collect()
    }

    pub const fn unsaved(&self) -> Unsaved {
        self.unsaved
    }

    /// Merges in the scripts from the file, which another process may have written. Returns the file's new content if it needs
    /// updating.
    pub fn merge(&mut self, saved: Vec<Script>) -> Option<Vec<Script>> {
        let unsaved = self.unsaved;
        if unsaved != Unsaved::Flush {
            let is_new = |script: &Script| matches!(script, Script::Loaded(body) | Script::Evaluated(body) if !self.ranks.contains_key(body));
            let new: Vec<_> = saved.into_iter().filter(is_new).collect();
            new.into_iter().for_each(|script| self.apply(script));
        }
        self.unsaved = Unsaved::Nothing;
        let script = |(body, rank): (&Bytes, &Rank)| {
            if rank.is_loaded { Script::Loaded(body.clone()) } else { Script::Evaluated(body.clone()) }
        };
        (unsaved != Unsaved::Nothing).then(|| self.ranks.iter().map(script).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evaluated_scripts_give_way_to_loaded_ones_at_either_limit() {
        for (count, bytes) in [(SCRIPTS_MAX, 8), (256, SCRIPTS_BYTES_MAX / 256)] {
            let body = |number: usize| Bytes::from(format!("{number:08}{}", " ".repeat(bytes - 8)));
            let mut scripts = Scripts::default();
            scripts.apply(Script::Loaded(body(0)));
            (1..count).for_each(|number| scripts.apply(Script::Evaluated(body(number))));
            assert_eq!(scripts.all().len(), count);
            scripts.apply(Script::Evaluated(body(count)));
            assert_eq!(
                [0, 1, 2, count].map(|number| scripts.all().contains(&body(number))),
                [true, false, true, true]
            );
            scripts.apply(Script::Flushed);
            assert!(scripts.all().is_empty());
        }
    }
}
