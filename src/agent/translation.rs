//! Applies the translation that is agreed for all nodes.
//!
//! Every sidecar measures the time of a change that ends by itself. The first one that finds it over informs the others, so
//! that a sidecar that was cut off does not begin with it late.

use std::{sync::Arc, time::Duration};

use segue_api::{SettingEnd, TranslationAuditEntry, TranslationChange};
use segue_base::boot_time;
use segue_relay::RelayContext;
use segue_upgrade::state::{Entry, State};

use super::Agent;

/// End of the author's name in the records of a node about a change of all nodes.
const FOR_ALL: &str = " (for all nodes)";

/// The changes that this node has applied.
#[derive(Default)]
pub struct AgreedTranslation {
    newest: Option<TranslationAuditEntry>,
    lasting: Option<TranslationAuditEntry>,
    /// The newest change if it ends by itself, with that time since the host has started.
    temporary: Option<(TranslationAuditEntry, Duration)>,
}

impl AgreedTranslation {
    /// Applies what is new in the agreed state, and informs the others if a change is over.
    pub async fn follow(&mut self, agent: &Agent, relay: &Arc<RelayContext>, state: &State) {
        let newest = state.translations.front();
        if self.newest.as_ref() != newest {
            self.apply(agent, relay, state);
            self.newest = newest.cloned();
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

/// Returns the ends of the settings that hold for a while on this node.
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

/// Sets what holds until the next change. A change from before this process started leaves in force what holds for a while.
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

/// Begins with a change that ends by itself.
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
