//! The scripts that clients have given to the master. A new master gets them before the clients arrive.

use std::collections::HashMap;

use bytes::Bytes;
use segue_core::carry::Script;

const SCRIPTS_MAX: usize = 2000;
const SCRIPTS_BYTES_MAX: usize = 16 << 20;

#[derive(Default)]
pub struct Scripts {
    /// At a limit, the script with the lowest rank is forgotten.
    ranks: HashMap<Bytes, Rank>,
    bytes: usize,
    uses: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_loaded: bool,
    last_use: u64,
}

impl Scripts {
    pub fn apply(&mut self, script: Script) {
        let (body, is_loaded) = match script {
            Script::Loaded(body) => (body, true),
            Script::Evaluated(body) => (body, false),
            Script::Flushed => return *self = Self::default(),
        };
        self.uses += 1;
        let rank = self.ranks.entry(body).or_insert_with_key(|body| {
            self.bytes += body.len();
            Rank::default()
        });
        *rank = Rank { is_loaded: is_loaded || rank.is_loaded, last_use: self.uses };
        while (self.ranks.len() > SCRIPTS_MAX || self.bytes > SCRIPTS_BYTES_MAX)
            && let Some(lowest) =
                self.ranks.iter().min_by_key(|(_, rank)| **rank).map(|(body, _)| body.clone())
        {
            self.ranks.remove(&lowest);
            self.bytes -= lowest.len();
        }
    }

    pub fn all(&self) -> Vec<Bytes> {
        self.ranks.keys().cloned().collect()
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
