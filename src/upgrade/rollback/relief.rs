//! Returns applications to the old release before anything else is restored.
//!
//! A master hands its role over as soon as one fit replica runs the old release. In a shard without such a replica, one is
//! restored first. The other nodes wait until every shard has had its turn.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use super::{queries::RepairQueries, repairs::PromotionBar};
use crate::{
    compat::Feature,
    plan::index::Index,
    steps::{Action, Generation, Step, Timestamp},
    transaction::{Phase, Transaction},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Relief {
    /// When the assessment began that a rollback is to follow.
    #[serde(skip_serializing_if = "Option::is_none")]
    assessed_since: Option<Timestamp>,
    wait: Wait,
    /// The replicas to which an early switchover has failed. They get the role only if no other replica can.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    passed_over: BTreeSet<PeerName>,
}

/// The applications' wait for the old release.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Wait {
    #[default]
    NotBegun,
    Since(Timestamp),
    Over,
}

impl Relief {
    pub(super) fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    /// Stops timing the wait, which takes a look at every node in each round.
    pub(crate) const fn skip_timing(&mut self) {
        self.wait = Wait::Over;
    }
}

impl Transaction {
    fn relief_mut(&mut self) -> Option<&mut Relief> {
        Some(&mut self.repairs_mut()?.relief)
    }

    pub(crate) fn promotion_bar(&self, node: &PeerName) -> Option<&PromotionBar> {
        self.repairs()?.promotion_bars.get(node)
    }

    /// Returns whether a switchover to a replica has failed in this rollback, or is expected to.
    pub(crate) fn is_doubtful_successor(&self, replica: &PeerName) -> bool {
        matches!(self.promotion_bar(replica), Some(PromotionBar::Unfit(_)))
            || self.repairs().is_some_and(|repairs| repairs.relief.passed_over.contains(replica))
    }

    /// Returns whether a node has left the old release, and the rollback has yet to return it there.
    fn has_left_old_release(&self, name: &PeerName) -> bool {
        self.nodes.get(name).is_some_and(|node| node.touched) && self.original(name) == Generation::Old
    }

    /// Returns whether a replica may get its master's role ahead of the others. The operator has chosen a standby for that.
    fn may_relieve(&self, replica: &PeerName) -> bool {
        let is_excluded =
            self.promotion_bar(replica) == Some(&PromotionBar::Excluded) && !self.is_standby(replica);
        !is_excluded && !self.is_doubtful_successor(replica) && self.source_of(replica).is_none()
    }

    /// Returns whether a master is making an early switchover, and has a replica that could be restored to relieve it. That is
    /// another one, or a standby that has failed meanwhile.
    pub(super) fn has_other_relief(&self, master: &PeerName) -> bool {
        let shard = self.topology.shard_of(master);
        let is_failed_standby =
            |node: &PeerName| self.outage_of(node).is_some() && self.is_only_successor(node);
        let is_candidate = |node: &PeerName| {
            node != master
                && self.topology.shard_of(node) == shard
                && (self.has_left_old_release(node) || is_failed_standby(node))
                && self.may_relieve(node)
        };
        self.is_relieving(master) && self.nodes.keys().any(is_candidate)
    }

    fn is_relieving(&self, master: &PeerName) -> bool {
        self.yielding_master() == Some(master) && matches!(self.phase, Phase::RollingBack { .. })
    }

    /// Returns whether a node is a replica that runs the old release, and is in sync.
    pub(crate) fn is_old_replica_in_sync(&self, name: &PeerName) -> bool {
        let is_old = self.nodes.get(name).is_some_and(|node| {
            node.generation == Generation::Old && !node.touched && node.progress.is_none()
        });
        let is_in_sync = self.topology.members.get(name).is_some_and(|view| view.reachable && view.in_sync);
        is_old && is_in_sync && !self.topology.is_master(name)
    }

    pub(crate) fn is_fit_for_relief(&self, replica: &PeerName) -> bool {
        self.is_old_replica_in_sync(replica) && self.may_relieve(replica)
    }

    pub(super) fn awaits_relief(&self, master: &PeerName) -> bool {
        self.topology.is_master(master) && self.has_left_old_release(master) && !self.keeps_role(master)
    }

    fn can_be_relieved(&self, master: &PeerName, index: &Index) -> bool {
        self.awaits_relief(master)
            && self.topology.answers(master)
            && self.revival_of(master).is_none()
            && index.shard_of(master, &self.topology).iter().any(|replica| self.is_fit_for_relief(replica))
    }

    /// Begins the next switchover to a replica of the old release. It doesn't wait for nodes that are down already.
    pub(super) fn relieve_next_master(&mut self, index: &mut Index) {
        if let Some(master) = self.yielding_master() {
            if self.is_pending_on(master) || self.can_be_relieved(master, index) {
                return;
            }
            self.end_role_move();
        }
        let is_about_to_stop = |name: &PeerName| {
            matches!(self.next_step_of(name), Some(Step::MoveMaster | Step::Stop))
                && !self.restarts_out_of_turn(name)
        };
        if self.paused.is_some() || self.is_moving_master() || index.batch.iter().any(is_about_to_stop) {
            return;
        }
        let mut masters = self.masters_to_examine(index);
        while let Some(master) = masters.pop_front() {
            if !self.is_changing(&master) && self.can_be_relieved(&master, index) {
                self.begin_role_move(master, Generation::Old, index);
                break;
            }
        }
        index.unrelieved = Some(masters);
    }

    /// Returns the masters that this index hasn't examined since a node of their shards was restored.
    fn masters_to_examine(&self, index: &mut Index) -> VecDeque<PeerName> {
        let is_master = |name: &&PeerName| self.topology.is_master(name);
        let finished: Vec<_> = index.batch.extract_if(.., |name| !self.is_changing(name)).collect();
        let Some(mut masters) = index.unrelieved.take() else {
            return self.nodes.keys().filter(is_master).cloned().collect();
        };
        for node in &finished {
            masters.extend(index.shard_of(node, &self.topology).iter().filter(is_master).cloned());
        }
        masters
    }

    /// Picks one of the `replicas` that are yet to be restored for each master that awaits relief, in their order.
    pub(super) fn first_to_restore(&self, replicas: &[PeerName]) -> Vec<PeerName> {
        let masters = self.topology.masters().into_iter();
        let mut awaiting: BTreeMap<_, _> =
            masters.filter(|(_, master)| master.is_some_and(|master| self.awaits_relief(master))).collect();
        let candidates = replicas.iter().filter(|replica| self.may_relieve(replica));
        candidates
            .filter(|replica| awaiting.remove(&self.topology.shard_of(replica)).is_some())
            .cloned()
            .collect()
    }

    /// Lets the rollback restore another replica if an early switchover has failed. Returns false for any other action.
    pub(crate) fn postpone_relief(&mut self, action: &Action) -> bool {
        if !self.is_relieving(&action.node) {
            return false;
        }
        self.end_role_move();
        if let Some(relief) = self.relief_mut() {
            relief.passed_over.extend(action.new_master.clone());
        }
        true
    }

    /// Makes a replica eligible as soon as its last step has seen it in sync. The leader reports that only a moment later, when
    /// the next replica would have begun its restart.
    pub(crate) fn note_restored(&mut self, name: &PeerName) {
        if matches!(self.phase, Phase::RollingBack { .. })
            && self.has(Feature::Relief)
            && !self.topology.is_master(name)
            && let Some(member) = self.topology.members.get_mut(name)
        {
            (member.reachable, member.in_sync) = (true, true);
        }
    }

    /// Starts the clock with the assessment, because the applications wait for that too.
    pub(super) fn note_assessment(&mut self, now: Timestamp) {
        if !self.awaits_rollback(now)
            && let Some(relief) = self.relief_mut()
        {
            relief.assessed_since = Some(now);
        }
    }

    /// Records the moment from which all masters run the old release again.
    pub(super) fn time_relief(&mut self, now: Timestamp) {
        let Some(&Relief { assessed_since, wait, .. }) = self.repairs().map(|repairs| &repairs.relief) else {
            return;
        };
        let wait = match wait {
            Wait::Over => return,
            Wait::NotBegun if self.old_masters().is_some() => Wait::Over,
            Wait::NotBegun => {
                Wait::Since(assessed_since.filter(|_| self.awaits_rollback(now)).unwrap_or(now))
            }
            Wait::Since(since) => {
                let is_settled = !self.is_moving_master()
                    && self.repairs().is_some_and(|repairs| repairs.revivals.is_empty());
                let Some(masters) = self.old_masters().filter(|_| is_settled) else { return };
                self.announce_relief(&masters, now.0.saturating_sub(since.0));
                Wait::Over
            }
        };
        if let Some(relief) = self.relief_mut() {
            relief.wait = wait;
        }
    }

    /// Returns the master of each shard, if all of them answer, and none has yet to be rolled back.
    fn old_masters(&self) -> Option<Vec<PeerName>> {
        let is_back =
            |master: &&PeerName| self.topology.answers(master) && !self.has_left_old_release(master);
        self.topology.masters().into_values().map(|master| master.filter(is_back).cloned()).collect()
    }

    fn announce_relief(&mut self, masters: &[PeerName], after_ms: u64) {
        // A master that began on the new release stays there.
        let Some(last) = masters
            .last()
            .filter(|_| masters.iter().all(|master| self.generation(master) == Generation::Old))
        else {
            return;
        };
        let text = format!(
            "applications are back on {}, {}.{} s after the rollback was requested",
            self.from,
            after_ms / 1000,
            after_ms % 1000 / 100
        );
        self.notice(last, text);
        if let Some(facts) = self.facts_mut() {
            facts.relief_ms = Some(after_ms);
        }
    }
}

#[cfg(test)]
#[path = "relief_tests.rs"]
mod tests;
