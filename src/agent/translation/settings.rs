//! Applies the translation settings that have been agreed for all nodes.
//!
//! Each sidecar runs its own timer for a temporary change. The first one to see it expire notifies the others, so that a sidecar
//! that was partitioned doesn't apply the change late.

use std::{sync::Arc, time::Duration};

use segue_api::{SettingEnd, TranslationAuditEntry, TranslationChange};
use segue_base::boot_time;
use segue_relay::RelayContext;
use segue_upgrade::state::{Entry, State};

use crate::Agent;

/// Suffix appended to the author in a node's local audit log to mark a mesh-wide change.
const FOR_ALL: &str = " (for all nodes)";

/// Tracks which mesh-wide translation changes this node has applied.
#[derive(Default)]
pub struct AgreedTranslation {
    newest: Option<TranslationAuditEntry>,
    lasting: Option<TranslationAuditEntry>,
    /// The latest mesh-wide translation change if it is temporary, and the host uptime at which it expires.
    temporary: Option<(TranslationAuditEntry, Duration)>,
}

impl AgreedTranslation {
    /// Applies any new translation change in the agreed state, and notifies the other sidecars when a temporary change expires.
    pub async fn follow(&mut self, agent: &Agent, relay: &Arc<RelayContext>, state: &State) {
        let newest = state.translations.front();
        if self.newest.as_ref() != newest {
            self.apply(agent, relay, state);
            self.newest = newest.cloned();
            agent.translation_changed.notify_one();
        }
        if let Some((change, end)) = &self.temporary
            && *end <= boot_time::now()
        {
            // Repeated until the state says so.
            let _logged = agent.propose(Entry::EndTranslation { begun_at_unix_s: change.at_unix_s }).await;
        }
    }

    fn apply(&mut self, agent: &Agent, relay: &Arc<RelayContext>, state: &State) {
        let newest = state.translations.front();
        let temporary = newest.filter(|change| change.for_s.is_some() && !change.over);
        let running = running(relay);
        let is_outdated = |end: &&SettingEnd| {
            end.who.ends_with(FOR_ALL) && Some(&end.who) != temporary.map(author).as_ref()
        };
        running.iter().filter(is_outdated).for_each(|end| relay.end_translation_of(&end.who));

        let lasting = state.translations.iter().find(|change| change.for_s.is_none());
        if let Some(lasting) = lasting.filter(|lasting| self.lasting.as_ref() != Some(lasting)) {
            let is_new = agent.is_current() && temporary.is_none();
            set_lasting(relay, lasting, is_new);
            self.lasting = Some(lasting.clone());
        }

        self.temporary = temporary.map(|change| {
            let left = running.iter().find(|end| end.who == author(change)).map(|end| end.in_s);
            if left.is_none() {
                begin(agent, relay, change);
            }
            let left = Duration::from_secs(left.or(change.for_s).unwrap_or_default());
            (change.clone(), boot_time::now().saturating_add(left))
        });
    }
}

/// Returns the expiries of the temporary settings that are active on this node.
fn running(relay: &RelayContext) -> Vec<SettingEnd> {
    let status = relay.translation();
    [status.mode_ends, status.loss_ends].into_iter().flatten().collect()
}

fn author(agreed: &TranslationAuditEntry) -> String {
    format!("{}{FOR_ALL}", agreed.who)
}

fn change(agreed: &TranslationAuditEntry) -> TranslationChange {
    TranslationChange {
        mode: Some(agreed.mode.clone()),
        loss: Some(agreed.loss.clone()),
        who: Some(author(agreed)),
        reason: agreed.reason.clone(),
        force: agreed.forced,
        for_s: agreed.for_s,
        ..TranslationChange::default()
    }
}

/// Applies a permanent mesh-wide translation change. If the change was made before this process started (`is_new` is false), any
/// active temporary setting stays in effect.
fn set_lasting(relay: &Arc<RelayContext>, agreed: &TranslationAuditEntry, is_new: bool) {
    let current = relay.translation();
    let holds_for_a_while = current.mode_ends.is_some() || current.loss_ends.is_some();
    if holds_for_a_while && !is_new {
        let set = relay.set_lasting_translation(&change(agreed));
        log(agreed, set.err());
    } else if holds_for_a_while || current.mode != agreed.mode || current.loss != agreed.loss {
        log(agreed, relay.set_translation(change(agreed)).err());
    }
}

/// Applies a temporary change. It is skipped if it predates this process, because its remaining time is then unknown.
fn begin(agent: &Agent, relay: &Arc<RelayContext>, agreed: &TranslationAuditEntry) {
    if agent.is_current() {
        log(agreed, relay.set_translation(change(agreed)).err());
    } else {
        tracing::info!(
            mode = agreed.mode,
            who = agreed.who,
            "a change of the translation of all nodes does not apply here: it ends by itself, and how much of its time is \
             left is unknown, because this sidecar has started since"
        );
    }
}

fn log(agreed: &TranslationAuditEntry, error: Option<impl std::fmt::Display>) {
    let TranslationAuditEntry { mode, loss, for_s, .. } = agreed;
    match error {
        None => tracing::info!(mode, loss, for_s, "translation set as agreed for all nodes"),
        Some(error) => tracing::error!(
            %error,
            mode,
            loss,
            "the translation agreed for all nodes can't be set on this node"
        ),
    }
}
