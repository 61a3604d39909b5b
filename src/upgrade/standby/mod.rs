//! Leaves one replica of each shard on the old release until `finalize`, so that a rollback begins with a switchover.
//!
//! The standbys form the last batches, which the rollout passes over. `finalize` returns to those batches, so a rollback is
//! possible until they are done. A standby must never be worse than an upgraded replica:
//!
//! * One that can't hold the clients' data is upgraded at once, also during a pause.
//! * One that a failover has promoted pauses the upgrade, and hands the role back when that is resumed.

pub mod choice;

use std::collections::BTreeSet;

use segue_api::{
    assessment::{Answer, Assessment, Topic},
    cause_code::CauseCode,
    standby::{Standby, StandbyState, StandbyStatus},
    upgrade::{NodeRole, UpgradeNode, UpgradeStatus},
};
use segue_core::PeerName;

use crate::{
    plan::{Event, index::Index, order},
    rollback::repairs::PromotionBar,
    state::EntryResponse,
    steps::{Action, Generation, Step, Timestamp},
    transaction::{NodeProgress, NodeState, PauseCause, Phase, Transaction},
};

const SILENT: &str = "its server or its sidecar does not answer";
const OUT_OF_SYNC: &str = "it is not in sync";
const MASTER_SILENT: &str = "its master does not answer, so a rollback first compares the copies";

/// Makes these nodes the standbys of an upgrade that has yet to change a node.
pub fn keep(transaction: &mut Transaction, standbys: &BTreeSet<PeerName>) {
    if transaction.facts().is_none() {
        transaction.begin_facts();
    }
    let Some(facts) = transaction.facts_mut() else { return };
    facts.standbys = standbys.iter().map(|node| (node.clone(), Standby::Kept)).collect();
    schedule_last(transaction, standbys);
}

/// Gives these nodes batches of their own, after all others.
pub fn schedule_last(transaction: &mut Transaction, standbys: &BTreeSet<PeerName>) {
    let Transaction { batches, strategy, topology, .. } = transaction;
    batches.iter_mut().for_each(|batch| batch.retain(|node| !standbys.contains(node)));
    batches.retain(|batch| !batch.is_empty());
    batches.extend(order::divide(&Vec::from_iter(standbys), strategy.batch.max(1), topology));
}

/// Returns the standby of a node's shard, unless it is to be upgraded.
#[must_use]
pub fn of_shard<'a>(transaction: &'a Transaction, node: &PeerName) -> Option<&'a PeerName> {
    let shard = transaction.topology.shard_of(node);
    let kept = transaction.standbys().filter(|(_, standby)| **standby == Standby::Kept);
    kept.map(|(name, _)| name).find(|name| transaction.topology.shard_of(name) == shard)
}

/// Like [`of_shard`], but includes a standby that `finalize` has yet to upgrade. Newer content can still break its link.
#[must_use]
pub fn exposed_in_shard<'a>(transaction: &'a Transaction, node: &PeerName) -> Option<&'a PeerName> {
    let Transaction { topology, .. } = transaction;
    let mut released =
        transaction.standbys().map(|(name, _)| name).filter(|name| transaction.awaits_release(name));
    of_shard(transaction, node)
        .or_else(|| released.find(|name| topology.shard_of(name) == topology.shard_of(node)))
}

/// Describes the standbys of an upgrade whose rollback has not begun, and is still possible.
#[must_use]
pub fn status(transaction: &Transaction, assessment: Option<&Assessment>) -> Vec<StandbyStatus> {
    if !transaction.is_on_trial() {
        return Vec::new();
    }
    let describe = |(node, standby): (&PeerName, &Standby)| {
        let (state, reason) = match standby {
            Standby::Kept if transaction.topology.is_master(node) => (StandbyState::Master, None),
            Standby::Kept => match obstacle_to_promotion(transaction, node, assessment) {
                None => (StandbyState::Ready, None),
                obstacle => (StandbyState::Unfit, obstacle),
            },
            Standby::Outdated(why) | Standby::GivenUp(why) => (StandbyState::Gone, Some(why.clone())),
            Standby::Released => {
                (StandbyState::Gone, Some("finalize has been requested, and upgrades it first".to_owned()))
            }
        };
        StandbyStatus { node: node.to_string(), state, reason }
    };
    transaction.standbys().map(describe).collect()
}

/// Corrects a ready standby by what this sidecar sees now, which reaches the agreed state only some seconds later.
pub fn refresh(standby: &mut StandbyStatus, seen: &UpgradeStatus) {
    let node = seen.nodes.iter().find(|node| node.id == standby.node);
    let Some(node) = node.filter(|_| standby.state == StandbyState::Ready) else { return };
    let is_sidecar_silent = seen.mesh.members.iter().any(|member| member.id == node.id && !member.reachable);
    let is_silent_master =
        |other: &UpgradeNode| other.role == NodeRole::Master && other.shard == node.shard && !other.reachable;
    let reason = if is_sidecar_silent || !node.reachable {
        SILENT
    } else if !node.in_sync && seen.nodes.iter().any(is_silent_master) {
        MASTER_SILENT
    } else if !node.in_sync {
        OUT_OF_SYNC
    } else {
        return;
    };
    (standby.state, standby.reason) = (StandbyState::Unfit, Some(reason.to_owned()));
}

fn obstacle_to_promotion(
    transaction: &Transaction,
    node: &PeerName,
    assessment: Option<&Assessment>,
) -> Option<String> {
    let topology = &transaction.topology;
    let member = topology.members.get(node)?;
    if !member.reachable {
        return Some(SILENT.to_owned());
    }
    if !member.in_sync {
        let has_master = topology.master_of(node).is_some_and(|master| topology.answers(master));
        return Some(if has_master { OUT_OF_SYNC } else { MASTER_SILENT }.to_owned());
    }
    if let Some(PromotionBar::Unfit(why)) = transaction.promotion_bar(node) {
        return Some(why.clone());
    }
    let is_in_shard = |other: &str| topology.shard_of(&other.into()) == member.shard;
    let shortage = assessment?.concerns().find(|finding| {
        (finding.topic, finding.answer) == (Topic::Memory, Answer::No)
            && finding.node.as_deref().is_some_and(is_in_shard)
    })?;
    Some(shortage.text.clone())
}

impl Transaction {
    fn standbys(&self) -> impl Iterator<Item = (&PeerName, &Standby)> {
        self.facts().into_iter().flat_map(|facts| &facts.standbys)
    }

    fn standby(&self, node: &PeerName) -> Option<&Standby> {
        self.facts()?.standbys.get(node)
    }

    fn set_standby(&mut self, node: &PeerName, standby: Standby) {
        if let Some(facts) = self.facts_mut() {
            facts.standbys.insert(node.clone(), standby);
        }
    }

    /// Returns whether a node is to stay on the old release for now.
    pub(crate) fn is_standby(&self, node: &PeerName) -> bool {
        self.standby(node).is_some_and(Standby::is_kept)
    }

    /// Returns the standbys that can't hold their shards' data, with the reasons.
    pub(crate) fn outdated_standbys(&self) -> impl Iterator<Item = (&PeerName, &String)> {
        self.standbys().filter_map(|(node, standby)| match standby {
            Standby::Outdated(why) => Some((node, why)),
            _ => None,
        })
    }

    /// Returns whether a node was a standby until it couldn't hold its shard's data. With the old release, it would never sync again.
    pub(crate) fn has_outgrown_old_release(&self, node: &PeerName) -> bool {
        matches!(self.standby(node), Some(Standby::GivenUp(_) | Standby::Released))
            && self.observed.as_ref().is_some_and(|observed| observed.stranded.contains(node))
    }

    /// Returns a standby that is being upgraded for newer content, unless `finalize` has been requested.
    pub(crate) fn standby_in_forced_upgrade(&self) -> Option<&PeerName> {
        let is_forced = matches!(self.phase, Phase::Rolling { .. }) && !self.is_releasing_standbys();
        let mut standbys = self.standbys().map(|(node, _)| node);
        standbys.find(|node| is_forced && self.has_outgrown_old_release(node) && self.is_changing(node))
    }

    /// Returns whether `finalize` has yet to upgrade this standby, and counts on its link until then.
    fn awaits_release(&self, node: &PeerName) -> bool {
        self.standby(node) == Some(&Standby::Released)
            && self.generation(node) == Generation::Old
            && !self.topology.is_master(node)
            && !self.has_outgrown_old_release(node)
    }

    /// Returns whether `finalize` has been requested, and is waiting for the upgrade of the standbys.
    pub(crate) fn is_releasing_standbys(&self) -> bool {
        self.standbys().any(|(_, standby)| *standby == Standby::Released)
    }

    /// Begins `finalize`, with the upgrade of any standbys.
    pub(crate) fn begin_finalize(&mut self) {
        let has_standby = |batch: &Vec<PeerName>| batch.iter().any(|node| self.is_standby(node));
        let Some(batch) = self.batches.iter().position(has_standby) else {
            self.phase = Phase::Finalizing;
            return;
        };
        self.replace_standbys(Standby::is_kept, &Standby::Released);
        self.phase = Phase::Rolling { batch };
        // A pause doesn't hold up `finalize` without a standby either.
        self.paused = None;
    }

    /// Withdraws the upgrades that are due for standbys, because a rollback begins. If that is withdrawn in turn, a `finalize` doesn't
    /// continue, whereas a standby that is still outdated is reported again.
    pub(crate) fn spare_standbys(&mut self) {
        let is_untouched =
            |(name, node): &(&PeerName, &NodeState)| !node.touched && self.has_outgrown_old_release(name);
        let unchanged: Vec<_> =
            self.nodes.iter().filter(is_untouched).map(|(name, _)| name.clone()).collect();
        unchanged.iter().for_each(|name| self.set_standby(name, Standby::Kept));
        self.replace_standbys(Standby::is_kept, &Standby::Kept);
        let given_up = Standby::GivenUp("finalize had begun to upgrade it".to_owned());
        self.replace_standbys(|standby| *standby == Standby::Released, &given_up);
    }

    fn replace_standbys(&mut self, is_due: impl Fn(&Standby) -> bool, new: &Standby) {
        let standbys = self.facts_mut().into_iter().flat_map(|facts| facts.standbys.values_mut());
        standbys.filter(|standby| is_due(standby)).for_each(|standby| standby.clone_from(new));
    }

    /// Makes a standby an ordinary node, because it is gone or no longer runs the old release.
    pub(crate) fn give_up_standby(&mut self, node: &PeerName, why: &str) {
        if self.is_standby(node) {
            self.set_standby(node, Standby::GivenUp(why.to_owned()));
        }
    }

    /// Records that a standby can't hold some content that its master has.
    pub(crate) fn note_outdated_standby(
        &mut self,
        node: &PeerName,
        why: String,
        now: Timestamp,
    ) -> EntryResponse {
        let is_due = self.standby(node) == Some(&Standby::Kept) && !self.topology.is_master(node);
        let is_rolling_back = matches!(self.phase, Phase::RollingBack { .. });
        if is_due && self.is_on_trial() {
            self.notice(node, format!("the quick rollback is gone, and the standby is upgraded: {why}"));
            self.set_standby(node, Standby::Outdated(why));
        } else if is_due && is_rolling_back && !self.accepts_losses() {
            self.pause_for_content(node, &why);
            self.set_standby(node, Standby::Outdated(why));
        } else if self.awaits_release(node) {
            self.notice(node, format!("the standby is upgraded without waiting for its link: {why}"));
            self.pass_first_gate(node);
        } else {
            return EntryResponse::Stale;
        }
        self.strand_by_newer_content(node);
        self.handle(Event::Tick, now);
        EntryResponse::Done
    }

    fn pass_first_gate(&mut self, name: &PeerName) {
        if self.next_step_of(name) == Some(Step::GateBefore) {
            self.continue_at_stop(name);
        }
    }

    /// Has a standby's upgrade skip its first gate. That could only wait for the link that the standby has lost, and a pause holds no
    /// node beyond it.
    fn continue_at_stop(&mut self, name: &PeerName) {
        self.pending.retain(|pending| pending.action.node != *name);
        if let Some(node) = self.nodes.get_mut(name) {
            node.progress = Some(NodeProgress::at(Generation::New, Step::Stop));
        }
    }

    /// Records that an old replica can't sync any more. Also marks the evidence of its shard, whose servers' counters would show the
    /// newer content only at their next reading.
    pub(crate) fn strand_by_newer_content(&mut self, replica: &PeerName) {
        if let Some(observed) = &mut self.observed {
            observed.stranded.insert(replica.clone());
        }
        let Some(master) = self.topology.master_of(replica).cloned() else { return };
        if let Some(evidence) = self.facts_mut().and_then(|facts| facts.evidence.get_mut(&master)) {
            evidence.may_have_newer_content = true;
        }
    }

    /// Pauses a rollback that newer content has overtaken. The switchover would wait for the standby's link until it times out.
    fn pause_for_content(&mut self, standby: &PeerName, why: &str) {
        self.pending.retain(|pending| pending.action.new_master.as_ref() != Some(standby));
        if self.yielding_master().is_some_and(|master| !self.is_pending_on(master)) {
            self.end_role_move();
        }
        self.note_code(standby, Some(CauseCode::CONTENT));
        let why = format!("the standby {standby} can't take over: {why}");
        self.pause(Some(standby.clone()), PauseCause::Gate, why);
    }

    /// Reacts to the standbys that are outdated, or have become masters after the rollout.
    pub(crate) fn watch_standbys(&mut self, index: &mut Index, now: Timestamp, actions: &mut Vec<Action>) {
        if !self.is_on_trial() {
            return;
        }
        if matches!(self.phase, Phase::Soaking { .. } | Phase::Upgraded { .. })
            && let Some(master) = self.promoted_standby().cloned()
        {
            self.pause_for_promoted_standby(&master);
        }
        // A stop may have failed because the master needs a replica, which the standby can't be until it is upgraded.
        let is_at_rest = |(name, node): (&PeerName, &NodeState)| {
            node.progress.is_none() || node.blocked.is_some() && self.awaits_stop(name)
        };
        // The rollback that is about to begin may still be able to use the standby.
        if self.pending.is_empty() && self.batch_of(index).all(is_at_rest) && !self.awaits_rollback(now) {
            self.upgrade_outdated_standby(index);
        }
        // The canaries' soak goes on meanwhile.
        if matches!(self.phase, Phase::Resting { .. }) {
            self.advance(index, now, actions);
        }
    }

    fn upgrade_outdated_standby(&mut self, index: &mut Index) {
        let outdated = self.outdated_standbys().next().map(|(node, why)| (node.clone(), why.clone()));
        let Some((name, why)) = outdated else { return };
        self.set_standby(&name, Standby::GivenUp(why));
        self.return_to_rollout();
        self.continue_at_stop(&name);
        *index = Index::new(self);
    }

    fn promoted_standby(&self) -> Option<&PeerName> {
        let mut kept = self.standbys().filter(|(_, standby)| standby.is_kept()).map(|(node, _)| node);
        kept.find(|node| self.topology.is_master(node))
    }

    /// Pauses the upgrade if this new master, which no step has promoted, is a standby.
    pub(crate) fn pause_for_promoted_standby(&mut self, master: &PeerName) {
        if !self.is_standby(master) || !self.is_on_trial() {
            return;
        }
        // Whatever it couldn't hold is gone with its old master.
        self.set_standby(master, Standby::Kept);
        self.return_to_rollout();
        if let Some(options) = &mut self.options {
            options.returning = None;
        }
        self.note_code(master, Some(CauseCode::STANDBY_PROMOTED));
        let why =
            format!("the standby {master} has become master, so {} accepts the writes again", self.from);
        self.pause(Some(master.clone()), PauseCause::Failed, why);
    }

    /// Moves the role of a standby that is master to an upgraded replica. Returns false if there is no such standby.
    pub(crate) fn demote_standby(
        &mut self,
        index: &mut Index,
        now: Timestamp,
        actions: &mut Vec<Action>,
    ) -> bool {
        let Some(master) = self.promoted_standby().cloned() else { return false };
        if self.pending.is_empty() {
            self.begin_role_move(master, Generation::New, index);
            self.advance(index, now, actions);
        }
        true
    }
}

#[cfg(test)]
pub(crate) mod tests;
