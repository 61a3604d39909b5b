//! Decides whether a replica that was refused because of a loss may try again.
//!
//! The place where it was refused is still in the master's backlog, so that a partial resync would meet the
//! same command again. The next sync is therefore a full one, for which the master forks. To do that only when
//! it can succeed, the session first queries the master for the content that was refused: usually a single key.

use bytes::Bytes;
use segue_core::{Content, Effect, Effects, FaultKind, Grade, Held, Loss, Question, Refusal};

use super::RedisSession;
use crate::{
    rdb::{self, Payload},
    releases::Pair,
    resp::Command,
};

impl RedisSession {
    /// Refuses the dialer again if its master still has the content. Returns false while the master is asked;
    /// the command is then in `pending`.
    pub(super) fn may_retry(
        &mut self,
        pair: &Pair,
        (raw, command): (&Bytes, &Command),
        out: &mut Effects,
    ) -> Result<bool, FaultKind> {
        let Some(refusal) = self.refused_before.take() else { return Ok(true) };
        let refused = match &refusal {
            Refusal::Loss { loss, .. } => content(loss, pair),
            _ => None,
        };
        match (refused, self.held.take()) {
            (Some(refused), None) => {
                out.push(Effect::Ask(Question::Content(refused)));
                self.waiting = true;
                self.refused_before = Some(refusal);
                self.pending = Some((raw.clone(), command.clone()));
                return Ok(false);
            }
            (Some(Content::Key { .. }), Some(Held::Yes(value))) if !self.has_form_of(&value, pair) => {
                self.refuse(refusal, out)?;
            }
            (Some(Content::Key { .. }), Some(Held::Large(name))) if pair.rdb.loses_type(&name) => {
                self.refuse(refusal, out)?;
            }
            (Some(Content::Database(_) | Content::Functions), Some(Held::Yes(_))) => {
                self.refuse(refusal, out)?;
            }
            _ => self.needs_full_sync = true,
        }
        Ok(true)
    }

    /// Returns whether the replica can hold the value. One that can't be read is left to the snapshot.
    fn has_form_of(&self, value: &[u8], pair: &Pair) -> bool {
        match rdb::rewrite_payload(value, &pair.rdb, &self.limits) {
            Ok(Payload::Rewritten(_, losses)) => losses.iter().all(|loss| loss.grade != Grade::Data),
            Ok(Payload::None(_)) => false,
            Ok(Payload::Same) | Err(_) => true,
        }
    }
}

/// The kind of a loss of function libraries, which have no key.
const FUNCTION_LIBRARY: &str = "function-library";

/// Returns the content that a loss names, if it names any that the master can be asked for.
fn content(loss: &Loss, pair: &Pair) -> Option<Content> {
    if pair.rdb.configuration.lacks_database(loss.db) {
        return Some(Content::Database(loss.db));
    }
    let is_library = loss.key.is_none() && loss.kind == FUNCTION_LIBRARY;
    loss.content().or_else(|| is_library.then_some(Content::Functions))
}
