//! The audit log, which combines this node's translation changes with the cluster-wide upgrade commands.

use hyper::StatusCode;
use segue_api::{AUDIT_SHOWN_MAX, AuditEntry, AuditStatus, TranslationAuditEntry};
use segue_upgrade::{state::State, status::operator_commands};

use super::{
    backend::AdminBackend,
    http::{Answer, ApiError, json},
};
use crate::author::CommandAuthor;

/// Handles `GET /v1/audit`.
pub(super) fn audit(sidecar: &dyn AdminBackend) -> Result<Answer, ApiError> {
    let (changes, has_more) = sidecar.translation_changes().map_err(|error| {
        let message = format!("the record of translation changes in state.dir can't be read: {error}");
        ApiError(StatusCode::INTERNAL_SERVER_ERROR, message)
    })?;
    // Without a mesh, there is no upgrade that could be changed.
    let commands = sidecar.upgrade().map(|control| commands(&control.state())).unwrap_or_default();
    let mut entries: Vec<_> = changes.into_iter().map(of_translation).chain(commands).collect();
    // Stable, so that entries of one second stay in order.
    entries.sort_by_key(|entry| std::cmp::Reverse(entry.at_unix_s));
    let has_more = has_more || entries.len() > AUDIT_SHOWN_MAX;
    entries.truncate(AUDIT_SHOWN_MAX);
    Ok(json(StatusCode::OK, &AuditStatus { entries, has_more }))
}

fn of_translation(change: TranslationAuditEntry) -> AuditEntry {
    let TranslationAuditEntry {
        at_unix_s, who, reason, forced, mode, loss, for_s, peer, without_rules, ..
    } = change;
    let time = for_s.map(|time_s| {
        format!(", for {}", humantime::format_duration(std::time::Duration::from_secs(time_s)))
    });
    let peer = peer.map(|peer| format!(" with {peer}")).unwrap_or_default();
    let rules = match &*without_rules {
        [] => String::new(),
        names => format!(", without {}", names.join(", ")),
    };
    let what = format!("translation{peer} {mode}, loss {loss}{rules}{}", time.unwrap_or_default());
    AuditEntry { at_unix_s, who, what, why: reason, forced }
}

fn commands(state: &State) -> Vec<AuditEntry> {
    let entry = |(at_ms, author, what): (u64, &str, &str)| {
        let CommandAuthor { who, reason, is_forced } = CommandAuthor::decode(author);
        let why = reason.map(str::to_owned);
        AuditEntry {
            at_unix_s: at_ms / 1000,
            who: who.to_owned(),
            what: what.to_owned(),
            why,
            forced: is_forced,
        }
    };
    operator_commands(state).map(entry).collect()
}
