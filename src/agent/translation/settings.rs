//! Applies the translation settings that have been agreed for all nodes.
//!
//! Each sidecar runs its own timer for a temporary change. The first one to see it expire notifies the others, so that a sidecar
//! that was partitioned doesn't apply the change late.

use std::time::Duration;

use segue_api::{SettingEnd, TranslationAuditEntry, TranslationChange};
use segue_upgrade::state::{Entry, State};

use crate::{environment::links::Links, mesh::Mesh, node::Node};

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
    /// Applies any new change in the agreed state, and returns whether there was one.
    pub fn follow(&mut self, node: &Node, mesh: &Mesh, links: &dyn Links, state: &State) -> bool {
        let newest = state.translations.front();
        let is_new = self.newest.as_ref() != newest;
        if is_new {
            self.apply(node, mesh, links, state);
            self.newest = newest.cloned();
        }
        is_new
    }

    /// Notifies the other sidecars if a temporary change has expired, until the state shows that.
    pub async fn report_expiry(&self, node: &Node, mesh: &Mesh) {
        if let Some((change, end)) = &self.temporary
            && *end <= node.clock.uptime()
        {
            let _logged = mesh.propose(Entry::EndTranslation { begun_at_unix_s: change.at_unix_s }).await;
        }
    }

    fn apply(&mut self, node: &Node, mesh: &Mesh, links: &dyn Links, state: &State) {
        let newest = state.translations.front();
        let temporary = newest.filter(|change| change.for_s.is_some() && !change.over);
        let running = running(links);
        let is_outdated = |end: &&SettingEnd| {
            end.who.ends_with(FOR_ALL) && Some(&end.who) != temporary.map(author).as_ref()
        };
        running.iter().filter(is_outdated).for_each(|end| links.end_translation_of(&end.who));

        let lasting = state.translations.iter().find(|change| change.for_s.is_none());
        if let Some(lasting) = lasting.filter(|lasting| self.lasting.as_ref() != Some(lasting)) {
            let is_new = mesh.is_current() && temporary.is_none();
            set_lasting(links, lasting, is_new);
            self.lasting = Some(lasting.clone());
        }

        self.temporary = temporary.map(|change| {
            let left = running.iter().find(|end| end.who == author(change)).map(|end| end.in_s);
            if left.is_none() {
                begin(mesh, links, change);
            }
            let left = Duration::from_secs(left.or(change.for_s).unwrap_or_default());
            (change.clone(), node.clock.uptime().saturating_add(left))
        });
    }
}

/// Returns the expiries of the temporary settings that are active on this node.
fn running(links: &dyn Links) -> Vec<SettingEnd> {
    let status = links.translation();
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
fn set_lasting(links: &dyn Links, agreed: &TranslationAuditEntry, is_new: bool) {
    let current = links.translation();
    let holds_for_a_while = current.mode_ends.is_some() || current.loss_ends.is_some();
    if holds_for_a_while && !is_new {
        let set = links.set_lasting_translation(&change(agreed));
        log(agreed, set.err());
    } else if holds_for_a_while || current.mode != agreed.mode || current.loss != agreed.loss {
        log(agreed, links.set_translation(change(agreed)).err());
    }
}

/// Applies a temporary change. It is skipped if it predates this process, because its remaining time is then unknown.
fn begin(mesh: &Mesh, links: &dyn Links, agreed: &TranslationAuditEntry) {
    if mesh.is_current() {
        log(agreed, links.set_translation(change(agreed)).err());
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
