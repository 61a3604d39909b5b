//! Adapts the plan to the releases that the servers actually run, even if they were changed outside Segue. This applies to
//! transactions at format level 10 and later.
//!
//! Each sidecar registers its server's release whenever it changes. If no upgrade step accounts for the change, the node's
//! generation is updated to match. A transaction completes only when every node is reachable and runs the expected release.

use std::collections::{BTreeMap, BTreeSet};

use segue_api::{
    cause_code::CauseCode, code::Code, facts::Facts, message::Message, standby::Standby, upgrade::JournalLine,
};
use segue_core::{PeerName, Release};
use serde::{Deserialize, Serialize};

use super::{hand_over::HandOver, index::Index};
use crate::{
    compat::{Feature, FormatRules},
    journal::Line,
    rollback::{consent::Checkpoint, queries::RepairQueries, repairs::Repairs},
    state::NodeRecord,
    steps::{Action, Generation, Step, Timestamp},
    topology::Topology,
    transaction::{NamedRelease, NodeState, PauseCause, Phase, Transaction},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Observed {
    /// Nodes that were already on the new release when the transaction began. A rollback doesn't downgrade them.
    began_upgraded: BTreeSet<PeerName>,
    /// Replicas that were out of sync with an already upgraded master when the transaction began, and outdated standbys. Upgrading
    /// them may be the only way to get them in sync.
    pub stranded: BTreeSet<PeerName>,
    /// Newly registered releases that the plan has not processed yet.
    reported: BTreeMap<PeerName, NamedRelease>,
    /// The nodes whose release was changed outside Segue, each with the release that the latest such change installed.
    changed_outside: BTreeMap<PeerName, NamedRelease>,
    /// When the transaction started waiting for an unreachable node to confirm its release.
    silent_since: Option<Timestamp>,
    /// When the transaction started waiting for a broken route.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broken_since: Option<Timestamp>,
    /// The wall-clock time minus the agreed time. The two drift apart because the agreed clock stops while no sidecar is running.
    pub clock_lag_ms: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    facts: Option<Facts>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repairs: Option<Repairs>,
    /// Records [`Feature::Refusals`] in the stored state. Ask [`Transaction::has`] instead of reading it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub awaits_touch: bool,
    /// Records [`Feature::RetriedReturns`] in the same way.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub retries_returns: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hand_over: Option<HandOver>,
    /// The master that is giving up its role without being restarted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub yielding: Option<PeerName>,
    #[serde(rename = "turn", skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<Checkpoint>,
    /// The typed parts of recent messages, newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub messages: Vec<Message>,
    /// Messages about individual nodes that are waiting to be added to the journal. They are moved there after each log entry is
    /// applied.
    #[serde(skip)]
    pub news: Vec<(PeerName, News)>,
    /// Set on the copy used for a forecast, which assumes that every node is reachable.
    #[serde(skip)]
    is_forecast: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum News {
    FailedOver(String),
    HandedOver(String),
    Notice(String),
}

impl News {
    pub fn line(&self) -> Line<'_> {
        match self {
            Self::FailedOver(text) => Line::FailedOver(text),
            Self::HandedOver(text) => Line::HandedOver(text),
            Self::Notice(text) => Line::Notice(text),
        }
    }
}

/// How a server's release relates to the transaction's old and new releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Runs {
    Known(Generation),
    Other,
    /// The old and new releases differ only in patch level, and the server's reported release is not precise enough to tell them
    /// apart.
    Either,
}

fn classify(release: &Release, from: &Release, to: &Release) -> Runs {
    let is = |expected: &Release| release.belongs_to(expected) || expected.belongs_to(release);
    match (is(from), is(to)) {
        (true, false) => Runs::Known(Generation::Old),
        (false, true) => Runs::Known(Generation::New),
        (false, false) => Runs::Other,
        (true, true) if release == to && to.patch().is_some() => Runs::Known(Generation::New),
        (true, true) => Runs::Either,
    }
}

impl Observed {
    /// Builds the initial state from the releases in the registry at the start of a transaction.
    pub fn at_start(
        registry: &BTreeMap<PeerName, NodeRecord>,
        (from, to): (&Release, &Release),
        topology: &Topology,
    ) -> Self {
        let runs_new = |name: &&PeerName| {
            let release = registry.get(*name).and_then(|record| record.release.as_ref()?.parse().ok());
            release.is_some_and(|release| classify(&release, from, to) == Runs::Known(Generation::New))
        };
        let began_upgraded: BTreeSet<_> = topology.members.keys().filter(runs_new).cloned().collect();
        let masters = topology.masters();
        let mut stranded = BTreeSet::new();
        for (name, member) in &topology.members {
            let master = masters.get(&member.shard).copied().flatten();
            let has_upgraded_master = master.is_some_and(|master| began_upgraded.contains(master));
            if has_upgraded_master && member.reachable && !member.in_sync && !began_upgraded.contains(name) {
                stranded.insert(name.clone());
            }
        }
        Self { began_upgraded, stranded, ..Self::default() }
    }

    /// Returns which release, old or new, a node ran when the transaction began.
    pub fn original(&self, node: &PeerName) -> Generation {
        if self.began_upgraded.contains(node) { Generation::New } else { Generation::Old }
    }

    pub fn stranded(&self) -> impl Iterator<Item = &PeerName> {
        self.stranded.iter()
    }

    pub fn forget(&mut self, node: &PeerName) {
        self.began_upgraded.remove(node);
        self.stranded.remove(node);
        self.reported.remove(node);
        self.changed_outside.remove(node);
        if let Some(facts) = &mut self.facts {
            facts.routes.remove(node);
        }
    }
}

impl Transaction {
    /// Returns whether this transaction tracks the releases that the servers actually run, which requires format level 10.
    #[doc(hidden)]
    #[must_use]
    pub const fn follows_servers(&self) -> bool {
        self.observed.is_some()
    }

    /// Returns `None` for a transaction that began below format level 11.
    #[doc(hidden)]
    #[must_use]
    pub fn facts(&self) -> Option<&Facts> {
        self.observed.as_ref()?.facts.as_ref()
    }

    #[doc(hidden)]
    pub fn waives(&self, check: impl Into<CauseCode>) -> bool {
        self.facts().is_some_and(|facts| facts.waived.contains(&check.into()))
    }

    pub(crate) fn facts_mut(&mut self) -> Option<&mut Facts> {
        self.observed.as_mut()?.facts.as_mut()
    }

    pub(crate) fn begin_facts(&mut self) {
        if let Some(observed) = &mut self.observed {
            observed.facts = Some(Facts::default());
        }
    }

    /// Returns whether the rules that this transaction began with have a feature.
    pub(crate) fn has(&self, feature: Feature) -> bool {
        FormatRules::of_upgrade(self).has(feature)
    }

    /// If a node's release was changed outside Segue, returns the release that the latest such change installed.
    #[doc(hidden)]
    #[must_use]
    pub fn changed_outside(&self, node: &PeerName) -> Option<&Release> {
        self.observed.as_ref()?.changed_outside.get(node).map(|NamedRelease(release)| release)
    }

    /// Returns whether a replica can't sync with its upgraded master, since before the transaction began or as a standby.
    /// Gates don't wait for such a replica.
    #[doc(hidden)]
    #[must_use]
    pub fn is_stranded(&self, node: &PeerName) -> bool {
        self.observed.as_ref().is_some_and(|observed| observed.stranded.contains(node))
            && self.generation(node) == Generation::Old
            && self.topology.members.get(node).is_some_and(|member| member.reachable && !member.in_sync)
            && !self.topology.is_master(node)
    }

    /// Converts a timestamp on the agreed clock to wall-clock time.
    #[doc(hidden)]
    #[must_use]
    pub fn time_of_day(&self, agreed: Timestamp) -> Timestamp {
        let lag_ms = self.observed.as_ref().map_or(0, |observed| observed.clock_lag_ms);
        Timestamp(agreed.0.saturating_add_signed(lag_ms))
    }

    /// Returns whether a node's server is known to run a release other than that of `generation`.
    pub(crate) fn runs_other_than(&self, node: &PeerName, generation: Generation) -> bool {
        let Some(observed) = &self.observed else { return false };
        let runs = observed.reported.get(node).map(|reported| classify(&reported.0, &self.from, &self.to));
        match runs.unwrap_or(Runs::Known(self.generation(node))) {
            Runs::Known(known) => known != generation,
            Runs::Other => true,
            Runs::Either => false,
        }
    }

    /// Queues any release change in a node's new registry record. It is processed with the next entry that carries a timestamp.
    pub(crate) fn on_register(&mut self, record: &NodeRecord, before: Option<&NodeRecord>) {
        let is_news = !self.nodes.contains_key(&record.node)
            || before.is_none_or(|earlier| earlier.release != record.release);
        let release = record.release.as_ref().and_then(|release| release.parse().ok());
        if let (Some(observed), Some(release), true) = (&mut self.observed, release, is_news) {
            observed.reported.insert(record.node.clone(), NamedRelease(release));
        }
    }

    /// Returns a master that was to return to the old release after a failed restart in place, but can't, and is serving with the
    /// new one. Clients may have written content that only this release can hold, so resuming completes its upgrade instead.
    pub(crate) fn kept_on_new_release(&self) -> Option<&PeerName> {
        let restart = self.strategy.master_restart?;
        let master = self.topology.master()?;
        let node = self.nodes.get(master)?;
        let progress = node.progress?;
        let NamedRelease(release) = self.observed.as_ref()?.reported.get(master)?;
        let is_recovering =
            progress.to == Generation::Old && !matches!(self.phase, Phase::RollingBack { .. });
        let is_stuck = node.blocked.is_some() && matches!(progress.next(), Some(Step::Stop | Step::SetAside));
        let serves = self.topology.answers(master)
            && classify(release, &self.from, &self.to) == Runs::Known(Generation::New);
        (self.has(Feature::KeptMasters) && !restart.is_one_way && is_recovering && is_stuck && serves)
            .then_some(master)
    }

    /// Adds a line about a node to the journal.
    pub(crate) fn notice(&mut self, node: &PeerName, text: String) {
        if let Some(observed) = &mut self.observed {
            observed.news.push((node.clone(), News::Notice(text)));
        }
    }

    /// Adds a journal line for each master change in the `new` topology that neither a step nor a revival requested. Returns
    /// those masters.
    pub(crate) fn note_failovers(&mut self, new: &Topology) -> Vec<PeerName> {
        let mut unplanned = Vec::new();
        let revivals = self.repairs().into_iter().flat_map(|repairs| &repairs.revivals);
        let revived: BTreeSet<_> =
            revivals.filter_map(|revival| Some(revival.chosen.as_ref()?.node.clone())).collect();
        let Some(observed) = &mut self.observed else { return unplanned };
        let before = self.topology.masters();
        for (shard, master) in new.masters() {
            let (Some(master), Some(Some(old))) = (master, before.get(&shard)) else { continue };
            let is_planned =
                self.pending.iter().any(|pending| pending.action.new_master.as_ref() == Some(master));
            if master == *old || is_planned || revived.contains(master) {
                continue;
            }
            unplanned.push(master.clone());
            let hand_over = observed.hand_over.take_if(|hand_over| hand_over.from == **old);
            if hand_over.is_some_and(|hand_over| hand_over.explains(new)) {
                let text = format!("it has taken the master role from {old} in a hand-over");
                observed.news.push((master.clone(), News::HandedOver(text)));
                let is_standby = observed
                    .facts
                    .as_ref()
                    .and_then(|facts| facts.standbys.get(master))
                    .is_some_and(Standby::is_kept);
                // The operator has chosen another home for the role, which a standby can't be.
                if let Some(options) = &mut self.options
                    && !is_standby
                    && options.return_to.remove(*old)
                {
                    options.return_to.insert(master.clone());
                }
            } else {
                let text = format!("it has replaced {old} {}", JournalLine::UNPLANNED_FAILOVER);
                observed.news.push((master.clone(), News::FailedOver(text)));
                if let Some(facts) = &mut observed.facts {
                    facts.failovers = facts.failovers.saturating_add(1);
                }
            }
        }
        unplanned
    }

    pub(crate) fn is_forecast(&self) -> bool {
        self.observed.as_ref().is_some_and(|observed| observed.is_forecast)
    }

    /// Prepares a copy of the transaction for a forecast, by assuming that every step succeeds and every node is reachable.
    pub(crate) fn assume_success(&mut self) {
        if let Some(observed) = &mut self.observed {
            observed.reported.clear();
            observed.is_forecast = true;
        }
        if let Some(facts) = self.facts_mut() {
            facts.inquiry = None;
            facts.routes.clear();
            facts.health = None;
        }
        if let Some(repairs) = self.repairs_mut() {
            repairs.relief.skip_timing();
        }
    }

    /// Processes the queued release changes, except for those on nodes that the upgrade itself is currently changing.
    pub(crate) fn follow_releases(&mut self, index: &mut Index) {
        let Self { observed: Some(observed), nodes, .. } = self else { return };
        let is_changing =
            |node: &NodeState| node.progress.is_some_and(|progress| node.touched || !progress.is_untouched());
        let (kept, due) = std::mem::take(&mut observed.reported)
            .into_iter()
            .partition::<BTreeMap<_, _>, _>(|(name, _)| nodes.get(name).is_some_and(is_changing));
        observed.reported = kept;
        for (name, NamedRelease(release)) in due {
            if self.nodes.contains_key(&name) {
                self.follow_change(&name, release);
            } else {
                self.join(&name, &release);
                *index = Index::new(self);
            }
        }
    }

    fn follow_change(&mut self, name: &PeerName, release: Release) {
        let runs = classify(&release, &self.from, &self.to);
        let before = self.generation(name);
        let original = self.original(name);
        let Self { observed: Some(observed), nodes, .. } = self else { return };
        let Some(node) = nodes.get_mut(name) else { return };
        let was_other = node.touched && before == original;
        if runs == Runs::Either || runs == Runs::Known(before) && !was_other {
            return;
        }
        node.generation =
            if runs == Runs::Known(Generation::New) { Generation::New } else { Generation::Old };
        node.touched = runs != Runs::Known(original);
        observed
            .news
            .push((name.clone(), News::Notice(format!("somebody else has changed the server to {release}"))));
        observed.changed_outside.insert(name.clone(), NamedRelease(release.clone()));
        self.give_up_standby(name, &format!("somebody else has changed it to {release}"));
        if runs == Runs::Other || before == Generation::New {
            self.reopen(name, format!("somebody else has changed {name} to {release}"));
        }
    }

    fn join(&mut self, name: &PeerName, release: &Release) {
        let runs = classify(release, &self.from, &self.to);
        let generation = if runs == Runs::Known(Generation::New) { Generation::New } else { Generation::Old };
        let touched = matches!(runs, Runs::Known(Generation::New) | Runs::Other);
        self.add_node(name, NodeState { generation, touched, ..NodeState::default() });
        self.notice(name, format!("it has joined with {release}"));
        let is_late =
            matches!(self.phase, Phase::Soaking { .. } | Phase::Upgraded { .. } | Phase::Finalizing);
        if generation == Generation::Old && is_late {
            self.reopen(name, format!("{name} has joined with {release}"));
        }
    }

    /// Handles a node that has to be upgraded again because its release was changed outside Segue. The transaction is paused
    /// first, because whatever changed the release might do so again. A rollback continues without pausing.
    fn reopen(&mut self, name: &PeerName, why: String) {
        if matches!(self.phase, Phase::Preflight | Phase::RollingBack { .. }) {
            return;
        }
        self.return_to_rollout();
        self.note_code(name, Some(Code::WrongRelease.into()));
        self.pause(Some(name.clone()), PauseCause::Failed, why);
    }

    /// Starts upgrading a node that is still on the old release even though its batch has finished. Returns false if there is no
    /// such node.
    pub(crate) fn upgrade_straggler(
        &mut self,
        index: &mut Index,
        now: Timestamp,
        actions: &mut Vec<Action>,
    ) -> bool {
        let stragglers = self.nodes.keys().filter(|name| self.awaits_upgrade(name));
        let next = stragglers.min_by_key(|name| self.topology.is_master(name));
        let Some(next) = next.filter(|_| self.follows_servers()).cloned() else { return false };
        if self.paused.is_none() && !self.is_any_in_progress(index) && self.pending.is_empty() {
            self.begin_batch(vec![next], |_, _| Generation::New, index);
            self.advance(index, now, actions);
        }
        true
    }

    /// Returns a node that is unreachable and not yet finalized, if there is one. The transaction can't complete until that
    /// node's release is confirmed.
    pub(crate) fn silent_node(&self) -> Option<&PeerName> {
        self.observed.as_ref().filter(|observed| !observed.is_forecast)?;
        let unfinalized = self.nodes.iter().filter(|(_, node)| !node.finalized);
        unfinalized.map(|(name, _)| name).find(|name| !self.topology.answers(name))
    }

    /// Returns whether all nodes are reachable, so that their releases can be confirmed. Pauses the transaction if one stays
    /// unreachable for `gate_time_max`.
    pub(crate) fn await_answers(&mut self, now: Timestamp) -> bool {
        let silent = self.silent_node().cloned();
        let Some(observed) = &mut self.observed else { return true };
        let Some(silent) = silent else {
            observed.silent_since = None;
            return true;
        };
        if self.paused.is_some() {
            observed.silent_since = None;
        } else if observed.silent_since.get_or_insert(now).after(self.strategy.gate_time_max) <= now {
            observed.silent_since = None;
            self.note_code(&silent, Some(Code::GateNode.into()));
            let why = format!("{silent} does not answer, so its release can't be confirmed");
            self.pause(Some(silent), PauseCause::Gate, why);
        }
        false
    }
}

#[cfg(test)]
#[path = "observed_tests.rs"]
mod tests;
