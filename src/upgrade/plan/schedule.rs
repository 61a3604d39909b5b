//! Chooses the next step for each node that is being upgraded or rolled back, and turns it into an action.

use std::collections::BTreeSet;

use segue_core::PeerName;

use super::index::Index;
use crate::{
    compat::Feature,
    rollback::{queries::RepairQueries, revival::RevivalPart},
    state::EntryResponse,
    steps::{Action, ActionId, Generation, Step, Timestamp},
    transaction::{NodeProgress, NodeState, Pending, Phase, Transaction},
};

/// A node's next step, together with the arguments for its action.
pub(crate) struct NextStep {
    step: Step,
    generation: Option<Generation>,
    new_master: Option<PeerName>,
}

impl From<Step> for NextStep {
    fn from(step: Step) -> Self {
        Self { step, generation: None, new_master: None }
    }
}

impl NextStep {
    pub(crate) const fn move_to(new_master: PeerName) -> Self {
        Self { step: Step::MoveMaster, generation: None, new_master: Some(new_master) }
    }
}

impl Transaction {
    /// Starts upgrading or rolling back the nodes in `names` as one batch. `goal` returns the release, old or new, that each node
    /// should switch to. No other node may be in progress.
    pub(crate) fn begin_batch(
        &mut self,
        mut names: Vec<PeerName>,
        goal: fn(&Self, &PeerName) -> Generation,
        index: &mut Index,
    ) {
        for name in &names {
            let to = goal(self, name);
            if let Some(node) = self.nodes.get_mut(name) {
                node.progress = Some(NodeProgress::new(to));
            }
        }
        names.sort();
        index.batch = names;
    }

    /// Returns the nodes of the current batch, sorted by name. Some of them may already have finished.
    pub(crate) fn batch_of(&self, index: &Index) -> impl Iterator<Item = (&PeerName, &NodeState)> {
        index.batch.iter().filter_map(|name| self.nodes.get_key_value(name))
    }

    pub(crate) fn is_any_in_progress(&self, index: &Index) -> bool {
        self.batch_of(index).any(|(_, node)| node.progress.is_some())
    }

    /// Schedules the next step for every node that is in progress and not waiting for anything.
    pub(crate) fn advance(&mut self, index: &Index, now: Timestamp, actions: &mut Vec<Action>) {
        let asked: BTreeSet<_> = self.unfinished().map(|action| &action.node).collect();
        let names: Vec<_> = index.batch.iter().filter(|name| !asked.contains(name)).collect();
        for name in names {
            while let Some(next) = self.next_step(name, index, now) {
                let Some(next) = next else { continue };
                self.schedule(name.clone(), next, now, actions);
                break;
            }
        }
    }

    /// Returns the node's next step as `Some(Some(step))`. `Some(None)` means that an unnecessary step was skipped and the caller
    /// should call again. `None` means that the node has nothing to do right now.
    fn next_step(&mut self, name: &PeerName, index: &Index, now: Timestamp) -> Option<Option<NextStep>> {
        let next = self.nodes.get(name)?.progress?.next();
        let part = self.part_in_revival(name);
        if part == Some(RevivalPart::Waiting) {
            return None;
        }
        let is_rolling_back = matches!(self.phase, Phase::RollingBack { .. });
        let is_paused = self.paused.is_some();
        let is_master = self.topology.is_master(name);
        let moves_role = is_master && !self.keeps_role(name);
        let is_awaited = is_master && self.strategy.master_restart.is_some();
        let successor = if moves_role && next == Some(Step::MoveMaster) {
            self.successor(name, index).cloned()
        } else {
            None
        };
        let has_shard = self.topology.shard_of(name).is_some();
        let is_repair = part.is_some() || self.restarts_out_of_turn(name);
        let must_wait = !is_repair && self.must_wait(name, index);
        let is_hurt = must_wait && next == Some(Step::Stop) && self.down_in_shard_of(name, index).is_some();
        let is_stranded = self.is_stranded(name);
        let must_stop = moves_role && self.must_stop(name);
        let resets_wait = self.has(Feature::ResetWaits);
        let elections_end_waits = self.has(Feature::ElectionsEndWaits);
        let awaits_touch = self.has(Feature::Refusals);
        let has_repairs = self.has(Feature::Repairs);
        let node = self.nodes.get_mut(name)?;
        let progress = node.progress.as_mut()?;
        // During a pause, nodes that are disturbed already go on to their end, and a single node may still return to the
        // old release.
        if node.blocked.is_some()
            || (is_paused && progress.is_untouched() && (progress.to == Generation::New || is_rolling_back))
        {
            return None;
        }
        let Some(step) = next else {
            node.progress = None;
            return None;
        };
        // The node may have become master after its turn to move the role, as by an earlier switchover that was given up
        // and went through all the same.
        if must_stop {
            progress.return_to_move();
            return Some(None);
        }
        // The last gate would wait for other servers that have failed.
        if is_stranded && step == Step::GateBefore || is_repair && step == Step::GateAfter {
            progress.done += 1;
            return Some(None);
        }
        if is_awaited && step == Step::Stop && progress.to == Generation::New {
            progress.away_since.get_or_insert(now);
        }
        let mut new_master = None;
        if step == Step::MoveMaster {
            if !moves_role {
                // A failover has ended any wait for a successor.
                if elections_end_waits {
                    progress.waits_since = None;
                }
                progress.done += 1;
                return Some(None);
            }
            if successor.is_none() {
                progress.waits_since.get_or_insert(now);
                return None;
            }
            if resets_wait {
                progress.waits_since = None;
            }
            new_master = successor;
        }
        if has_shard {
            progress.waits_since = is_hurt.then(|| progress.waits_since.unwrap_or(now));
        }
        if must_wait {
            return None;
        }
        let generation = step.names_generation().then_some(progress.to);
        node.touched |= match step {
            Step::GateBefore | Step::MoveMaster => false,
            Step::Stop => !awaits_touch,
            // A node that has returned to the new release as its original one would be rolled back again and again.
            Step::GateAfter => !has_repairs,
            _ => true,
        };
        Some(Some(NextStep { step, generation, new_master }))
    }

    /// Marks the node of the pending action `stop` as changed. If the action is stale, the node must not act.
    pub(crate) fn touch(&mut self, stop: ActionId, now: Timestamp) -> EntryResponse {
        let action = self.unfinished().find(|action| action.id == stop && action.deadline > now);
        let Some(name) = action.map(|action| action.node.clone()) else { return EntryResponse::Stale };
        let Some(node) = self.nodes.get_mut(&name) else { return EntryResponse::Stale };
        node.touched = true;
        if matches!(self.phase, Phase::RollingBack { .. })
            && let Some(repairs) = self.repairs_mut()
        {
            repairs.stopping.insert(name);
        }
        EntryResponse::Done
    }

    /// Undoes [`Self::touch`]. A node that is returning to the old release stays changed, because an earlier step has changed it.
    pub(crate) fn untouch(&mut self, stop: ActionId) -> EntryResponse {
        let action = self.unfinished().find(|action| action.id == stop && action.step == Step::Stop);
        let Some(name) = action.map(|action| action.node.clone()) else { return EntryResponse::Stale };
        let original = self.original(&name);
        if let Some(node) = self.nodes.get_mut(&name)
            && node.progress.is_some_and(|progress| progress.to == Generation::New)
        {
            node.touched = node.generation != original;
        }
        EntryResponse::Done
    }

    /// Returns whether `action` is a stop step whose preceding health gate must be repeated, because another node has become
    /// unreachable since the gate passed. Always false in a rollback, which has no gates, and in a sharded cluster, where the
    /// stop step rechecks the cluster itself.
    #[doc(hidden)]
    #[must_use]
    pub fn is_gate_outdated(&self, action: &Action) -> bool {
        let mut members = self.topology.members.iter();
        self.follows_gate(action)
            && members.any(|(name, member)| !member.reachable && !self.is_changing(name))
    }

    /// Returns whether a node may give up `action`, and repeat its health gate. From format level 11 on, it may do so for reasons
    /// that only it can see.
    #[doc(hidden)]
    #[must_use]
    pub fn may_repeat_gate(&self, action: &Action) -> bool {
        if self.has(Feature::RepeatedGates) {
            self.follows_gate(action)
        } else {
            self.is_gate_outdated(action)
        }
    }

    fn follows_gate(&self, action: &Action) -> bool {
        let Some(progress) = self.nodes.get(&action.node).and_then(|node| node.progress) else {
            return false;
        };
        let has_gate =
            action.step == Step::Stop && progress.to == Generation::New && !self.is_stranded(&action.node);
        has_gate && self.follows_servers() && !self.topology.has_shards() && !progress.is_away()
    }

    /// Cancels the pending action `stop` if its preceding health gate may be repeated, and restarts the node's upgrade from that
    /// gate. Returns whether the action was cancelled.
    pub(crate) fn return_to_gate(&mut self, stop: ActionId) -> bool {
        let action = self.unfinished().find(|action| action.id == stop && self.may_repeat_gate(action));
        let Some(name) = action.map(|action| action.node.clone()) else { return false };
        self.take_pending(stop);
        if let Some(node) = self.nodes.get_mut(&name) {
            node.progress = Some(NodeProgress::new(Generation::New));
        }
        true
    }

    /// Returns whether a node's next step requires its server to be stopped, including when it must be stopped again because it
    /// runs the wrong release.
    fn must_stop(&self, name: &PeerName) -> bool {
        let Some(progress) = self.nodes.get(name).and_then(|node| node.progress) else { return false };
        match progress.next() {
            Some(Step::Stop | Step::SetAside) => true,
            Some(Step::Install) => self.follows_servers(),
            Some(Step::Start | Step::CatchUp | Step::Notify) => {
                self.topology.answers(name) && self.runs_other_than(name, progress.to)
            }
            _ => false,
        }
    }

    /// Chooses the replica that takes over as master from `node`. Nodes that are being changed themselves are ineligible. A
    /// replica that is already on the target release is preferred, because it won't have to hand over the role again. A standby
    /// is the last choice in an upgrade. A retry keeps the same successor.
    fn successor(&self, node: &PeerName, index: &Index) -> Option<&PeerName> {
        let progress = self.nodes.get(node)?.progress?;
        let kept = self
            .authority()
            .and_then(|authority| authority.target.as_ref())
            .filter(|_| progress.attempts > 0);
        let is_done = |name: &PeerName| self.generation(name) == progress.to;
        let is_suitable = |name: &PeerName| match progress.to {
            _ if self.yielding_master() != Some(node) => true,
            Generation::New => is_done(name),
            Generation::Old => self.is_fit_for_relief(name),
        };
        let is_free = |name: &PeerName| {
            let is_idle = self.nodes.get(name).is_some_and(|node| node.progress.is_none());
            let is_direct = self.source_of(name).is_none_or(|source| source == node);
            name != node && is_idle && is_direct && is_suitable(name) && kept.is_none_or(|kept| kept == name)
        };
        let shard = index.shard_of(node, &self.topology);
        let returns = |name: &PeerName| {
            is_done(name) && self.options().is_some_and(|options| options.return_to.contains(name))
        };
        let is_last_choice = |name: &PeerName| match progress.to {
            Generation::New => self.is_standby(name),
            Generation::Old => self.is_doubtful_successor(name),
        };
        let is_first_choice = |name: &PeerName| is_free(name) && !is_last_choice(name);
        let original = self.topology.elect(shard, |name| is_first_choice(name) && returns(name), |_| false);
        original
            .or_else(|| self.topology.elect(shard, is_first_choice, is_done))
            .or_else(|| self.topology.elect(shard, is_free, is_done))
    }

    /// Creates an action for a node's next step, and adds it both to the transaction's pending list and to `actions`.
    pub(crate) fn schedule(
        &mut self,
        node: PeerName,
        next: NextStep,
        now: Timestamp,
        actions: &mut Vec<Action>,
    ) {
        let NextStep { step, generation, new_master } = next;
        let time_max = if step.is_gate() { self.strategy.gate_time_max } else { self.strategy.step_time_max };
        let mut deadline = now.after(time_max);
        let mut attempt = 1;
        if let Some(progress) = self.nodes.get_mut(&node).and_then(|node| node.progress.as_mut()) {
            progress.attempts += 1;
            attempt = progress.attempts;
            if let (Some(away_since), Some(restart)) = (progress.away_since, self.strategy.master_restart)
                && progress.is_away()
            {
                let end = away_since.after(restart.time_max);
                // The time is over already if the node's sidecar was silent, and is asked again.
                deadline = deadline.min(if end > now { end } else { now.after(restart.time_max) });
            }
        }
        if let Some(authority) = self.authority.as_mut().filter(|_| new_master.is_some()) {
            authority.target.clone_from(&new_master);
        }
        self.steps += 1;
        self.note_code(&node, None);
        let id = ActionId { transaction: self.id, step: self.steps, attempt };
        let action = Action { id, node, step, generation, new_master, deadline };
        self.pending.push(Pending { action: action.clone(), asked_at: now, waits_for: None });
        actions.push(action);
    }
}
