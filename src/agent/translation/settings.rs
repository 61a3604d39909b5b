//! Applies the translation settings that have been agreed for all nodes.
//!
//! Each sidecar runs its own timer for a temporary change. The first one to see it expire notifies the others, so that a sidecar
//! that was partitioned doesn't apply the change late.

use std::time::Duration;

use segue_api::{SettingEnd, TranslationAuditEntry, TranslationChange, settings::RefusedChange};
use segue_relay::{ChangeError, TermEnding};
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
    pub async fn follow(&mut self, node: &Node, mesh: &Mesh, links: &dyn Links, state: &State) -> bool {
        let newest = state.translations.front();
        let is_new = self.newest.as_ref() != newest;
        if is_new {
            links.refresh_releases().await;
            let refusal = self.apply(node, mesh, links, state).err();
            node.translation_obstacles.lock().refused_change = newest
                .zip(refusal)
                .map(|(change, why)| RefusedChange { at_unix_s: change.at_unix_s, why: why.to_string() });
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

    /// Returns the error of the newest change.
    fn apply(
        &mut self,
        node: &Node,
        mesh: &Mesh,
        links: &dyn Links,
        state: &State,
    ) -> Result<(), ChangeError> {
        let newest = state.translations.front();
        let temporary = newest.filter(|change| change.for_s.is_some() && !change.over);
        // Only a sidecar that has restarted has the current change already. Otherwise it is an earlier one by the same author.
        let may_resume = self.newest.is_none() || !mesh.is_current();
        let resumed = temporary.and_then(|change| end_of(change, links)).filter(|_| may_resume);
        // While a restarted sidecar replays the log, its setting may belong to a later change by this author.
        let spared = temporary.filter(|_| resumed.is_some() || !mesh.is_current()).map(author);
        end_earlier(links, state, spared.as_deref());

        let mut outcome = Ok(());
        let lasting = state.translations.iter().find(|change| change.for_s.is_none());
        if let Some(lasting) = lasting.filter(|lasting| self.lasting.as_ref() != Some(lasting)) {
            outcome = set_lasting(links, lasting, mesh.is_current() && temporary.is_none());
            self.lasting = Some(lasting.clone());
        }

        self.temporary = None;
        if let Some(change) = temporary {
            outcome = if resumed.is_some() { Ok(()) } else { begin(mesh, links, change) };
            let left_s = resumed.map(|end| end.in_s).or(change.for_s).unwrap_or_default();
            self.temporary =
                Some((change.clone(), node.clock.uptime().saturating_add(Duration::from_secs(left_s))));
        }
        outcome
    }
}

/// Returns when a temporary change for all nodes expires, if it is in effect on this node.
fn end_of(agreed: &TranslationAuditEntry, links: &dyn Links) -> Option<SettingEnd> {
    let status = links.translation();
    let is_in_effect = status.mode == agreed.mode && status.loss == agreed.loss;
    running(links).into_iter().find(|end| is_in_effect && end.who == author(agreed))
}

/// Removes the temporary settings that changes for all nodes have made, except those by the author `spared`.
fn end_earlier(links: &dyn Links, state: &State, spared: Option<&str>) {
    let has_expired = state.translations.front().is_some_and(|newest| newest.over);
    let ending = if has_expired { TermEnding::Expired } else { TermEnding::Replaced };
    for end in running(links) {
        let is_for_all = state.translations.iter().any(|agreed| author(agreed) == end.who);
        if is_for_all && spared != Some(&end.who) {
            links.end_translation_of(&end.who, ending);
        }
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
fn set_lasting(links: &dyn Links, agreed: &TranslationAuditEntry, is_new: bool) -> Result<(), ChangeError> {
    let current = links.translation();
    let holds_for_a_while = current.mode_ends.is_some() || current.loss_ends.is_some();
    if holds_for_a_while && !is_new {
        logged(agreed, links.set_lasting_translation(&change(agreed)))
    } else if holds_for_a_while || current.mode != agreed.mode || current.loss != agreed.loss {
        logged(agreed, links.set_translation(change(agreed)))
    } else {
        Ok(())
    }
}

/// Applies a temporary change. It is skipped if it predates this process, because its remaining time is then unknown.
fn begin(mesh: &Mesh, links: &dyn Links, agreed: &TranslationAuditEntry) -> Result<(), ChangeError> {
    if mesh.is_current() {
        return logged(agreed, links.set_translation(change(agreed)));
    }
    tracing::info!(
        mode = agreed.mode,
        who = agreed.who,
        "a change of the translation of all nodes does not apply here: it ends by itself, and how much of its time is \
         left is unknown, because this sidecar has started since"
    );
    Ok(())
}

fn logged(agreed: &TranslationAuditEntry, outcome: Result<(), ChangeError>) -> Result<(), ChangeError> {
    let TranslationAuditEntry { mode, loss, for_s, .. } = agreed;
    match &outcome {
        Ok(()) => tracing::info!(mode, loss, for_s, "translation set as agreed for all nodes"),
        Err(error) => tracing::error!(
            %error,
            mode,
            loss,
            "the translation agreed for all nodes can't be set on this node"
        ),
    }
    outcome
}
