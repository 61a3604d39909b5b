//! Restores a master for a shard whose own has failed, so that a rollback needs nothing from the new release.
//!
//! 1. The master's own sidecar reports the failure. A master that is only cut off is therefore never replaced.
//! 2. Every node of the shard describes its copy of the data, and runs no step meanwhile.
//! 3. The newest copy is chosen. If that can't be proven, the rollback pauses for the operator's consent.
//! 4. If the copy is on another node, the failed master is stopped.
//! 5. The chosen node restarts with the old release as the only copy, unless it can serve as it is, and is promoted.
//!
//! A revival ends early if the shard gets a master in another way.

use std::{collections::BTreeMap, time::Duration};

use segue_api::cause_code::CauseCode;
use segue_core::PeerName;

use super::{
    copies::{self, Selection},
    doubts::{describe_copy, describe_doubt},
    queries::RepairQueries,
    repairs::{Assurance, ChosenCopy, CopySource, DataCopy, Repairs, Revival, ServerOutage},
};
use crate::{
    plan::index::Index,
    steps::{Action, Step, Timestamp},
    transaction::{NodeProgress, PauseCause, Transaction},
};

/// How long a revival waits for a node to describe its copy.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// A node's part in the revival of its shard.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevivalPart {
    /// Its copy becomes the master.
    Chosen,
    /// It is the failed master, and has to be stopped for another node.
    Replaced,
    Waiting,
}

/// What a revival has come to.
enum Progress {
    Continues,
    AwaitsOperator(String),
    Revived,
    /// A failover or an operator has made another server the master.
    Overtaken,
    /// The master has returned, or what was known of the servers is outdated.
    Obsolete,
}

impl Transaction {
    /// Begins, advances and ends the revivals of a rollback.
    pub(super) fn revive_shards(&mut self, index: &mut Index, now: Timestamp) {
        self.give_up_unkept_copies();
        let was_paused = self.paused.is_some();
        let mut awaited = None;
        for revival in self.repairs().map(|repairs| repairs.revivals.clone()).unwrap_or_default() {
            match self.advance_revival(&revival, index, now) {
                Progress::Continues => {}
                Progress::AwaitsOperator(why) => awaited = awaited.or(Some((revival.master, why))),
                ended => self.end_revival(revival, &ended),
            }
        }
        for (master, outage) in self.failed_masters() {
            self.begin_revival(master, outage, index, now);
        }
        self.pause_for_operator(awaited);
        // A step in another shard may have failed during the pause, which has kept its first reason.
        if was_paused && self.paused.is_none() {
            self.unblock_nodes();
        }
    }

    /// Returns a running server in a node's shard that has failed to keep its data, with the reason.
    pub(crate) fn unkept_copy(&self, node: &PeerName) -> Option<(&PeerName, &String)> {
        let unkept = &self.repairs()?.unkept;
        self.running_copies_to_keep(node).into_iter().find_map(|other| unkept.get_key_value(other))
    }

    /// Stops waiting for the data that can't be kept, if the operator has accepted its loss.
    fn give_up_unkept_copies(&mut self) {
        let unkept = self.repairs().into_iter().flat_map(|repairs| repairs.unkept.keys());
        let given_up: Vec<_> = unkept.filter(|node| self.gives_up_unkept_data(node)).cloned().collect();
        if let Some(repairs) = self.repairs_mut() {
            repairs.files_to_keep.retain(|node| !given_up.contains(node));
        }
    }

    /// Returns the masters that have reported an outage, unless their shards are being revived already.
    fn failed_masters(&self) -> Vec<(PeerName, ServerOutage)> {
        let Some(repairs) = self.repairs().filter(|_| !self.is_paused_by_operator()) else {
            return Vec::new();
        };
        let is_due = |(node, outage): &(&PeerName, &ServerOutage)| {
            let is_spared = **outage == ServerOutage::Failing && repairs.spared.contains(*node);
            self.topology.is_master(node) && !is_spared && self.revival_of(node).is_none()
        };
        repairs.outages.iter().filter(is_due).map(|(node, outage)| (node.clone(), *outage)).collect()
    }

    fn begin_revival(&mut self, master: PeerName, outage: ServerOutage, index: &Index, now: Timestamp) {
        if self.revival_of(&master).is_some() {
            return;
        }
        let shard = index.shard_of(&master, &self.topology);
        // Whatever these steps were waiting for or have failed at, a master comes first.
        self.pending.retain(|pending| !shard.contains(&pending.action.node));
        self.paused.take_if(|pause| pause.node.as_ref().is_some_and(|node| shard.contains(node)));
        for name in shard {
            if let Some(node) = self.nodes.get_mut(name) {
                node.unblock();
            }
        }
        self.notice(
            &master,
            format!("the master {}, so the rollback looks for the newest copy", outage.describe()),
        );
        let Some(repairs) = self.repairs_mut() else { return };
        // A master that has been spared no longer serves, so sparing it doesn't protect anything.
        repairs.spared.remove(&master);
        repairs.revivals_begun += 1;
        repairs.revivals.push(Revival {
            number: repairs.revivals_begun,
            master,
            outage,
            began_at_ms: now.0,
            copies: BTreeMap::new(),
            chosen: None,
            is_fenced: false,
            has_failed_copy: false,
        });
    }

    fn advance_revival(&mut self, revival: &Revival, index: &mut Index, now: Timestamp) -> Progress {
        let chosen = revival.chosen.as_ref().map(|chosen| &chosen.node);
        let is_chosen_master = chosen.is_some_and(|node| self.topology.is_master(node));
        if !self.topology.is_master(&revival.master) && !is_chosen_master {
            return Progress::Overtaken;
        }
        if let Some(node) = chosen.filter(|node| revival.is_fenced && !self.is_changing(node)) {
            // A demoted master is in sync too while it replicates from a held one.
            let is_serving = self.outage_of(node) != Some(ServerOutage::Demoted)
                && self.topology.members.get(node).is_some_and(|view| view.reachable && view.in_sync);
            let was_restarted = revival.chosen.as_ref().is_some_and(|chosen| chosen.copy.restarts);
            if is_chosen_master && (was_restarted || is_serving) {
                return Progress::Revived;
            } else if !self.topology.answers(node) {
                return Progress::Obsolete;
            }
        }
        if self.has_master_recovered(revival) {
            return Progress::Obsolete;
        }
        if self.is_paused_by_operator() {
            return Progress::Continues;
        }
        if let Some((node, why)) = self.unkept_copy(&revival.master) {
            return Progress::AwaitsOperator(format!(
                "the running server of {node} may have newer writes than the chosen copy, and they can't be kept: {why}"
            ));
        }
        if chosen.is_some() {
            return Progress::Continues;
        }
        self.choose_copy(revival, index, now)
    }

    /// Returns whether the failed master is no longer as it was, other than through the revival's own steps.
    fn has_master_recovered(&self, revival: &Revival) -> bool {
        let outage = self.repairs().and_then(|repairs| repairs.outages.get(&revival.master));
        match &revival.chosen {
            _ if !self.topology.is_master(&revival.master) => false,
            Some(chosen) if chosen.node == revival.master => {
                self.next_step_of(&revival.master) == Some(Step::Stop) && outage != Some(&revival.outage)
            }
            Some(_) if revival.is_fenced => outage.is_none(),
            _ => outage != Some(&revival.outage),
        }
    }

    fn choose_copy(&mut self, revival: &Revival, index: &mut Index, now: Timestamp) -> Progress {
        let shard = index.shard_of(&revival.master, &self.topology).to_vec();
        let is_late = Timestamp(revival.began_at_ms).after(ANSWER_TIME_MAX) <= now;
        if !is_late && !shard.iter().all(|node| revival.copies.contains_key(node)) {
            return Progress::Continues;
        }
        if !revival.copies.contains_key(&revival.master) {
            let Revival { master, outage, .. } = revival;
            let why = format!("the master {master} {}, and its sidecar no longer answers", outage.describe());
            return Progress::AwaitsOperator(why);
        }
        // Only the agreed master is stopped before a promotion. A sharded cluster lets no second master accept writes.
        if let Some(successor) = copies::hung_successor(revival).filter(|_| !self.topology.has_shards()) {
            self.notice(
                successor,
                format!("it may have replaced {} as master before it hung", revival.master),
            );
            self.topology.master_moves += 1;
            self.topology.set_master_among(&shard, successor);
            *index = Index::new(self);
            return Progress::Overtaken;
        }
        let Some(Repairs { kept_files, accepts_older_copy, restarted_masters, withheld, .. }) =
            self.repairs()
        else {
            return Progress::Continues;
        };
        let has_restarted = restarted_masters.contains(&revival.master);
        let judged = has_restarted.then(|| copies::without_depleted_master(revival, withheld)).flatten();
        let revival = judged.as_ref().unwrap_or(revival);
        let Selection { chosen, mut doubts } = copies::select(revival, &shard, kept_files);
        let is_permitted =
            |chosen: &&ChosenCopy| chosen.assurance != Assurance::Accepted || *accepts_older_copy;
        let Some(chosen) = chosen.as_ref().filter(is_permitted).cloned() else {
            return Progress::AwaitsOperator(describe_doubt(revival, &shard, chosen.as_ref(), kept_files));
        };

        if chosen.assurance == Assurance::Complete {
            doubts.extend(copies::unaccounted(revival, &shard, &chosen));
        } else {
            doubts.extend(copies::misdated(revival, &chosen));
        }
        if self.may_have_diverged(&shard) {
            doubts.extend(copies::incomparable(revival, &chosen));
        }
        if chosen.copy.has_later_snapshot {
            doubts.push(chosen.node.clone());
        }

        let copy = describe_copy(&chosen.node, &chosen.copy, revival.began_at_ms);
        self.notice(&chosen.node, format!("the shard's master is restored from {copy}"));
        let needs_fence = chosen.node != revival.master && revival.outage != ServerOutage::Demoted;
        if needs_fence {
            self.begin_restart(&revival.master);
        }
        if chosen.copy.restarts {
            self.begin_restart(&chosen.node);
        } else if chosen.copy.has_wrong_release {
            // Any further step would begin the restart again.
            self.drop_restart(&chosen.node);
        } else {
            self.cancel_restart(&chosen.node);
        }
        // Its clients can't follow the role, or it would not have been restarted in place.
        if let (Some(options), Some(_)) = (&mut self.options, self.strategy.master_restart) {
            options.return_to.insert(revival.master.clone());
        }
        if let Some(observed) = &mut self.observed {
            observed.checkpoint = None;
        }
        if let Some(repairs) = self.repairs_mut() {
            repairs.restarting.remove(&chosen.node);
            repairs.files_to_keep.extend(doubts);
        }
        if let Some(open) = self.revival_mut(revival.number) {
            (open.chosen, open.is_fenced) = (Some(chosen), !needs_fence);
        }
        self.next_term();
        *index = Index::new(self);
        Progress::Continues
    }

    /// Returns whether a master of the shard may have served without writes that another copy still has.
    fn may_have_diverged(&self, shard: &[PeerName]) -> bool {
        self.repairs().is_some_and(|Repairs { restarted_masters, diverged, .. }| {
            shard.iter().any(|node| restarted_masters.contains(node) || diverged.contains_key(node))
        })
    }

    fn end_revival(&mut self, revival: Revival, ended: &Progress) {
        let Revival { number, master, chosen, .. } = revival;
        // A decision to promote the chosen server may still be under way.
        self.next_term();
        if let Some(chosen) = &chosen {
            for node in [&master, &chosen.node] {
                if self.next_step_of(node) == Some(Step::Stop) {
                    self.cancel_restart(node);
                }
            }
            if matches!(ended, Progress::Overtaken) {
                self.notice(
                    &chosen.node,
                    "its copy is not used, because another server has become master".to_owned(),
                );
            }
        }
        let Some(repairs) = self.repairs_mut() else { return };
        repairs.revivals.retain(|open| open.number != number);
        match (ended, chosen) {
            (Progress::Revived, Some(chosen)) => record_revived(repairs, chosen),
            (Progress::Overtaken, Some(chosen)) => repairs.files_to_keep.extend([master, chosen.node]),
            (Progress::Obsolete, Some(chosen))
                if chosen.node != master && !repairs.outages.contains_key(&master) =>
            {
                repairs.files_to_keep.insert(chosen.node);
            }
            _ => {}
        }
    }

    /// Pauses the rollback for as long as a revival needs the operator.
    fn pause_for_operator(&mut self, awaited: Option<(PeerName, String)>) {
        if self.awaits_choice_of_copy()
            && let Some(master) = self.paused.take().and_then(|pause| pause.node)
        {
            self.note_code(&master, None);
        }
        if let Some((master, why)) = awaited {
            self.note_code(&master, Some(CauseCode::NEWEST_COPY));
            self.pause(Some(master), PauseCause::Gate, why);
        }
    }

    /// Records a node's copy. One that arrives late can still overturn the choice, until the chosen server has started.
    pub(super) fn note_copy(&mut self, node: PeerName, number: u64, copy: DataCopy) {
        let Some(revival) = self.revival_mut(number) else { return };
        let Some(chosen) = revival.chosen.as_ref().map(|chosen| chosen.node.clone()) else {
            revival.copies.insert(node, copy);
            return;
        };
        if revival.copies.contains_key(&node) {
            return;
        }
        revival.copies.insert(node.clone(), copy);
        // A manager may have promoted this node before it failed too.
        if !copies::may_have_led_later(revival, &node) {
            return;
        }
        let has_started = matches!(self.next_step_of(&chosen), None | Some(Step::CatchUp | Step::Notify));
        if has_started {
            if let Some(repairs) = self.repairs_mut() {
                repairs.files_to_keep.insert(node);
            }
        } else if let Some(revival) = self.revival_mut(number) {
            (revival.chosen, revival.is_fenced) = (None, false);
            self.pending.retain(|pending| pending.action.node != chosen);
        }
    }

    pub(super) fn note_loader(&mut self, number: u64, run: String) {
        if let Some(chosen) = self.revival_mut(number).and_then(|revival| revival.chosen.as_mut()) {
            chosen.copy.loaded_by.get_or_insert(run);
        }
    }

    /// Ends a revival whose choice is outdated, so that the next one compares the copies anew.
    pub(super) fn discard_choice(&mut self, node: &PeerName, number: u64) {
        let Some(revival) = self.revival_mut(number).cloned() else { return };
        self.notice(node, "its copy has changed since the choice, so that is made again".to_owned());
        self.end_revival(revival, &Progress::Obsolete);
    }

    /// Ends the failed master's part once it is stopped. It is rolled back later, like any replica that is down.
    pub(crate) fn note_fence(&mut self, action: &Action) {
        if action.step != Step::Stop || self.part_in_revival(&action.node) != Some(RevivalPart::Replaced) {
            return;
        }
        self.cancel_restart(&action.node);
        if let Some(revival) = self.revival_mut_of(&action.node) {
            revival.is_fenced = true;
        }
        if let Some(repairs) = self.repairs_mut() {
            repairs.fenced.insert(action.node.clone());
        }
    }

    /// Looks for another way if a step of the chosen node has failed. Returns false if the failure takes its usual course.
    pub(crate) fn work_around_failure(&mut self, action: &Action, why: &str) -> bool {
        let name = &action.node;
        if self.part_in_revival(name) != Some(RevivalPart::Chosen) {
            return false;
        }
        let is_hopeless = action.id.attempt >= self.strategy.attempts_max;
        let Some(revival) = self.revival_mut_of(name) else { return false };
        let is_failing_master = revival.outage == ServerOutage::Failing && revival.master == *name;
        let Some(chosen) = &mut revival.chosen else { return false };
        match (action.step, chosen.copy.source) {
            // A master that comes back from each crash as a replica gives no service that would be worth sparing.
            (Step::Stop, _) if is_failing_master && !chosen.copy.is_serving() => return false,
            // A running server that can't save is still the newest copy, and serves with the new release.
            (Step::Stop, CopySource::Memory) => {
                chosen.copy.restarts = false;
                if is_failing_master {
                    let number = revival.number;
                    if let Some(repairs) = self.repairs_mut() {
                        repairs.spared.insert(name.clone());
                        repairs.revivals.retain(|open| open.number != number);
                    }
                }
            }
            (Step::SetAside, _) if is_hopeless && revival.copies.len() > 1 => {
                (revival.chosen, revival.has_failed_copy) = (None, true);
                revival.copies.entry(name.clone()).or_default().obstacle = Some(why.to_owned());
            }
            _ => return false,
        }
        self.cancel_restart(name);
        true
    }

    /// Retries the copies that couldn't be saved, converted or kept, because the operator may have repaired them or accepted losses.
    pub(crate) fn retry_failed_copies(&mut self) {
        if let Some(Repairs { revivals, spared, unkept, files_to_keep, .. }) = self.repairs_mut() {
            revivals.retain(|revival| !revival.has_failed_copy || revival.chosen.is_some());
            spared.clear();
            unkept.retain(|node, _| !files_to_keep.contains(node));
        }
    }

    fn revival_mut(&mut self, number: u64) -> Option<&mut Revival> {
        self.repairs_mut()?.revivals.iter_mut().find(|revival| revival.number == number)
    }

    fn revival_mut_of(&mut self, node: &PeerName) -> Option<&mut Revival> {
        self.revival_mut(self.revival_of(node)?.number)
    }

    /// Extends the operator's consent to an older copy of the data, if a master's failure was evident when it was given.
    pub(super) fn accept_older_copy(&mut self) {
        let has_failed =
            |master: &PeerName| !self.topology.answers(master) || self.outage_of(master).is_some();
        let lacks_master = self.topology.masters().into_values().any(|master| master.is_none_or(has_failed));
        let awaits_master =
            self.facts().is_some_and(|facts| facts.nodes.values().any(|code| *code == CauseCode::ONLY_COPY));
        if let Some(repairs) = self.repairs_mut() {
            repairs.accepts_older_copy |= lacks_master || awaits_master;
        }
    }

    /// Has a node's next step be the stop, on its way to the release that it had before the upgrade.
    pub(super) fn begin_restart(&mut self, name: &PeerName) {
        if self.yielding_master() == Some(name) {
            self.end_role_move();
        }
        let progress = NodeProgress::at(self.original(name), Step::Stop);
        if let Some(node) = self.nodes.get_mut(name) {
            node.progress = Some(progress);
        }
    }

    /// Withdraws a node's restart, unless that has got as far as the start.
    pub(super) fn cancel_restart(&mut self, name: &PeerName) {
        if !matches!(self.next_step_of(name), Some(Step::Start | Step::CatchUp | Step::Notify)) {
            self.drop_restart(name);
        }
    }

    fn drop_restart(&mut self, name: &PeerName) {
        self.pending.retain(|pending| pending.action.node != *name);
        if let Some(node) = self.nodes.get_mut(name) {
            (node.progress, node.blocked) = (None, None);
        }
    }
}

fn record_revived(repairs: &mut Repairs, chosen: ChosenCopy) {
    let harm = |chosen: &ChosenCopy| (chosen.copy.unsaved_changes > 0, chosen.assurance);
    repairs.outages.remove(&chosen.node);
    repairs.files_to_keep.remove(&chosen.node);
    if chosen.copy.source == CopySource::Log {
        repairs.restarted_on_log.insert(chosen.node.clone());
    }
    if repairs.revived.get(&chosen.node).is_none_or(|earlier| harm(earlier) < harm(&chosen)) {
        repairs.revived.insert(chosen.node.clone(), chosen);
    }
}

#[cfg(test)]
#[path = "revival_tests.rs"]
mod tests;
