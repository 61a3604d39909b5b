//! Decides whether a replica that was refused because of a loss may retry.
//!
//! The refused command is still in the master's backlog, so a partial resync would replay it. The next sync must therefore be a
//! full one, which makes the master fork. To avoid forking for a sync that would fail, the session first checks whether the
//! master still has the refused content, which is usually a single key.

use bytes::Bytes;
use segue_core::{Content, Effect, Effects, FaultKind, Grade, Held, Loss, Question, Refusal};

use super::RedisSession;
use crate::{
    rdb::{self, Payload},
    releases::Pair,
    resp::Command,
};

impl RedisSession {
    /// Refuses the dialer again if its master still has the offending content. Returns false while the master is being queried,
    /// leaving the command in `pending`.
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

    /// Returns whether the replica can hold this DUMP payload without losing data. An unreadable payload is accepted here and
    /// checked again in the snapshot.
    fn has_form_of(&self, value: &[u8], pair: &Pair) -> bool {
        match rdb::rewrite_payload(value, &pair.rdb, &self.limits) {
            Ok(Payload::Rewritten(_, losses)) => losses.iter().all(|loss| loss.grade != Grade::Data),
            Ok(Payload::None(_)) => false,
            Ok(Payload::Same) | Err(_) => true,
        }
    }
}

/// The loss kind for function libraries, which have no key.
const FUNCTION_LIBRARY: &str = "function-library";

/// Returns the key, database or function libraries affected by a loss, or `None` if the content can't be looked up on the master.
fn content(loss: &Loss, pair: &Pair) -> Option<Content> {
    if pair.rdb.configuration.lacks_database(loss.db) {
        return Some(Content::Database(loss.db));
    }
    let is_library = loss.key.is_none() && loss.kind == FUNCTION_LIBRARY;
    loss.content().or_else(|| is_library.then_some(Content::Functions))
}
