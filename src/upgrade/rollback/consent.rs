//! Begins a rollback only if the operator accepts the harm that its assessment shows, and withdraws one that has changed nothing.

use segue_api::{
    assessment::{Answer, Finding, Topic},
    cause_code::CauseCode,
    facts::Consent,
};
use serde::{Deserialize, Serialize};

use super::{queries::RepairQueries, relief::Relief};
use crate::{
    plan::Command,
    steps::{Step, Timestamp},
    transaction::{Pause, PauseCause, Phase, Transaction},
};

/// What the operator accepts in a rollback.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Terms {
    pub accept_losses: bool,
    pub waive: Vec<CauseCode>,
    /// Begin in spite of predictions. The checks before each stop and each promotion remain.
    pub force: bool,
}

/// What the assessment of a rollback amounts to. The sidecar that proposes the rollback reaches it, so that the others needn't
/// have the same thresholds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// Whether the old release is known to hold all data.
    is_lossless: bool,
    concerns: Vec<Finding>,
}

impl Verdict {
    #[must_use]
    pub fn of(transaction: &Transaction) -> Self {
        let Some(assessment) = transaction.assess_rollback() else { return Self::default() };
        Self {
            is_lossless: assessment.answer_on(Topic::Content) == Answer::Yes,
            concerns: assessment.concerns().cloned().collect(),
        }
    }
}

/// The state to which a rollback can still be withdrawn.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    phase: Phase,
    paused: Option<Pause>,
}

impl Transaction {
    /// Begins a rollback, or widens the terms of a running one. A refusal changes nothing.
    pub(crate) fn roll_back_on(
        &mut self,
        terms: &Terms,
        verdict: Verdict,
        now: Timestamp,
    ) -> Result<(), String> {
        if let Some(refusal) = self.refusal(&verdict, terms) {
            return Err(refusal);
        }
        let is_repeated = matches!(self.phase, Phase::RollingBack { .. });
        // The links' counters include content that has been deleted since.
        let is_lossless = verdict.is_lossless && self.topology.forward_losses().next().is_none();
        let accepts_losses = terms.accept_losses || self.accepts_losses();
        let checkpoint =
            self.is_at_rest().then(|| Checkpoint { phase: self.phase.clone(), paused: self.paused.clone() });
        if terms.accept_losses {
            self.accept_older_copy();
        }
        let accept_losses = accepts_losses || is_lossless || is_repeated;
        self.command(Command::Rollback { accept_losses }, now).map_err(|why| why.to_string())?;

        if let Some(observed) = &mut self.observed
            && !is_repeated
        {
            observed.checkpoint = checkpoint;
        }
        if let Some(facts) = self.facts_mut() {
            facts.waived.extend(terms.waive.iter().cloned());
            let consent = facts.consent.get_or_insert_with(Consent::default);
            consent.accepts_losses = accepts_losses;
            consent.concerns.extend(verdict.concerns);
        }
        let is_stuck = self.paused.as_ref().is_some_and(|pause| pause.cause != PauseCause::Operator);
        if is_repeated && *terms != Terms::default() {
            self.retry_failed_copies();
            if is_stuck {
                self.command(Command::Resume, now).map_err(|why| why.to_string())?;
            }
        }
        Ok(())
    }

    fn refusal(&self, verdict: &Verdict, terms: &Terms) -> Option<String> {
        let memory = CauseCode::ROLLBACK_MEMORY;
        let overrides = [
            (Topic::Content, terms.accept_losses, "--accept-losses".to_owned()),
            (
                Topic::Memory,
                terms.force || terms.waive.contains(&memory) || self.waives(memory.clone()),
                format!("--waive {memory}"),
            ),
            (Topic::Prerequisites, terms.force, "--force".to_owned()),
        ];
        let mut reasons = Vec::new();
        let mut flags = Vec::new();
        for (topic, is_overridden, flag) in overrides {
            let is_harm = |finding: &&Finding| finding.topic == topic && finding.answer == Answer::No;
            if !is_overridden && let Some(Finding { node, text, .. }) = verdict.concerns.iter().find(is_harm)
            {
                reasons.push(format!("on {}, {text}", node.as_deref().unwrap_or_default()));
                flags.push(flag);
            }
        }
        (!reasons.is_empty()).then(|| {
            format!(
                "the rollback is refused, and nothing was changed: {}; to roll back anyway, add {}",
                reasons.join("; "),
                flags.join(" ")
            )
        })
    }

    fn is_at_rest(&self) -> bool {
        self.pending.is_empty() && self.nodes.values().all(|node| node.progress.is_none())
    }

    /// Returns whether a rollback is paused before it has changed any node, with all servers running.
    #[must_use]
    #[doc(hidden)]
    pub fn may_withdraw(&self) -> bool {
        let mut begun = self.nodes.iter().filter(|(_, node)| node.progress.is_some());
        let is_idle = self.pending.is_empty() || self.only_waits_to_stop();
        self.is_abortable_rollback() && is_idle && begun.all(|(name, _)| self.topology.answers(name))
    }

    /// Returns whether the rollback is paused, and each pending step is a stop that has yet to announce its first change.
    fn only_waits_to_stop(&self) -> bool {
        let Some(repairs) = self.repairs() else { return false };
        self.paused.is_some()
            && repairs.revivals.is_empty()
            && self
                .unfinished()
                .all(|action| action.step == Step::Stop && !repairs.stopping.contains(&action.node))
    }

    /// Ends the chance to withdraw once a node's files have been changed.
    pub(crate) fn drop_checkpoint(&mut self, done: Step) {
        if let Some(observed) = &mut self.observed
            && done == Step::SetAside
        {
            observed.checkpoint = None;
        }
    }

    pub(crate) fn withdraw(&mut self) {
        let Some(Checkpoint { phase, paused }) =
            self.observed.as_mut().and_then(|observed| observed.checkpoint.take())
        else {
            return;
        };
        self.pending.clear();
        self.end_role_move();
        for node in self.nodes.values_mut() {
            node.progress = None;
            node.blocked = None;
        }
        if let Some(options) = &mut self.options {
            options.turned_after = 0;
        }
        if let Some(facts) = self.facts_mut() {
            facts.consent = None;
            facts.relief_ms = None;
            facts.waived.remove(&CauseCode::ROLLBACK_MEMORY);
        }
        if let Some(repairs) = self.repairs_mut() {
            repairs.accepts_older_copy = false;
            repairs.revivals.clear();
            repairs.restarting.clear();
            repairs.stopping.clear();
            repairs.relief = Relief::default();
        }
        self.paused = paused;
        // An automatic finalize may have become due meanwhile.
        if phase != (Phase::Upgraded { finalize_at: None }) {
            self.pause(None, PauseCause::Operator, "the rollback was withdrawn".to_owned());
        }
        self.phase = phase;
    }
}

#[cfg(test)]
#[path = "consent_tests.rs"]
pub(crate) mod tests;
