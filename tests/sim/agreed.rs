//! Transitions of the agreed state, and the invariants that each must satisfy.

use std::{collections::BTreeSet, sync::Arc};

use segue_consensus::StateMachine;
use segue_core::PeerName;
use segue_upgrade::{
    compat::wire,
    plan::Command,
    rollback::queries::RepairQueries,
    state::{Entry, EntryResponse, State, proposal::Proposal},
    steps::{Action, ActionId, Outcome, Step},
    transaction::{PauseCause, Phase, Transaction},
};

use crate::{
    checks::Seen,
    world::{World, note},
};

impl World {
    /// Applies an agreed entry to the state, and checks the result.
    pub fn agree(&mut self, entry: Entry) -> EntryResponse {
        let before = self.mesh.state.clone();
        let mut state = State::clone(&before);
        let answer = state.apply(entry.clone());
        self.mesh.log.push(entry.clone());
        let is_registration = matches!(wire::decode(&entry), Some((Proposal::Reregister { .. }, _)));
        if !is_registration && !matches!(entry, Entry::Register(_) | Entry::Claim { .. }) {
            note!(self, "{answer:?} for {entry:?}");
        }
        // The checks don't depend on how an outcome's code is transported.
        let entry = match wire::decode(&entry) {
            Some((Proposal::Obstructed { id, outcome, output, .. }, at)) => {
                Entry::Ended { at, id, outcome, output }
            }
            _ => entry,
        };
        // No decision depends on the rest of these, which would make every copy slower.
        state.journal.clear();
        state.steps.retain(|step| step.label == Step::MoveMaster.label());
        if let (Some(before), Some(after)) = (before.running(), &state.transaction)
            && let Err(why) = self.check_entry([before, after], &entry, &answer)
        {
            self.fail(why);
        }
        let phase = |state: &State| state.transaction.as_ref().map(|transaction| transaction.phase.clone());
        let new_phase = phase(&state).filter(|now| phase(&before).as_ref() != Some(now));
        self.mesh.state = Arc::new(state);
        if let Some(before) = before.running() {
            self.note_late_start(before);
            self.check_standbys(before);
        }
        if let Some(phase) = new_phase {
            self.check_claim(&phase);
            if phase == Phase::Finalizing {
                self.check_finalize();
            }
        }
        answer
    }

    /// Lets a one-way master that was given up before it ever answered return to the copy of its data.
    fn note_late_start(&mut self, before: &Transaction) {
        let master = self.ledger.master(0);
        let name = &self.names[master];
        let is_given_up =
            before.may_serve(name) && self.transaction().is_some_and(|after| !after.may_serve(name));
        if is_given_up && self.now < self.servers[master].ready_at {
            self.servers[master].files = None;
        }
    }

    fn check_entry(
        &mut self,
        [before, after]: [&Transaction; 2],
        entry: &Entry,
        answer: &EntryResponse,
    ) -> Result<(), String> {
        match entry {
            Entry::Claim { at, id } => {
                let is_wanted = before.unfinished().any(|action| action.id == *id && action.deadline > *at);
                self.seen.extend((!is_wanted).then_some(Seen::LateClaim));
                if (*answer == EntryResponse::Done) != is_wanted {
                    return Err(format!("a claim of {id} was answered with {answer:?}"));
                }
            }
            Entry::Ended { id, .. } | Entry::Obstructed { id, .. }
                if !is_pending(before, *id) && (*answer != EntryResponse::Stale || before != after) =>
            {
                return Err(format!("{entry:?} came too late, but changed the state"));
            }
            _ => {}
        }
        if matches!(entry, Entry::Ended { .. }) && after.topology.master() != before.topology.master() {
            let is_agreed_replica =
                |at: usize| after.topology.is_master(&self.names[at]) && !self.servers[at].is_master();
            self.seen.extend((0..self.servers.len()).any(is_agreed_replica).then_some(Seen::ReplicaAgreed));
        }
        let is_changed = after.nodes.keys().any(|node| after.changed_outside(node).is_some());
        self.seen.extend(is_changed.then_some(Seen::ChangedOutside));
        self.seen.extend((after.nodes.len() > before.nodes.len()).then_some(Seen::Joined));
        if let Some(pause) = &after.paused {
            self.seen.insert(if pause.cause == PauseCause::TakenBack {
                Seen::TakenBack
            } else {
                Seen::Paused
            });
        }
        self.check_pause([before, after], entry, answer)?;
        check_codes(after, entry)?;
        Self::check_shards(before, after)
    }

    /// Checks two invariants of sharded clusters. A switchover never starts during another switchover or while a node is down for
    /// its upgrade. A node is never stopped while another node in its shard is known to be down.
    fn check_shards(before: &Transaction, after: &Transaction) -> Result<(), String> {
        let Transaction { topology, .. } = after;
        let is_new = |action: &&Action| !before.unfinished().any(|known| known.id == action.id);
        for action in after.unfinished().filter(|_| topology.has_shards()).filter(is_new) {
            let mut others = after.unfinished().filter(|other| other.id != action.id);
            let disturbs = [Step::MoveMaster, Step::Stop, Step::SetAside, Step::Install, Step::Start];
            // A server that is restarted out of turn has been down anyway.
            let disturbance = others
                .find(|other| disturbs.contains(&other.step) && !after.restarts_out_of_turn(&other.node));
            if let Some(other) = disturbance.filter(|_| action.step == Step::MoveMaster) {
                return Err(format!("{action:?} begins during {other:?}"));
            }
            let is_up = |name| topology.members.get(name).is_some_and(|member| member.reachable);
            let in_shard = |name: &&PeerName| {
                **name != action.node && topology.shard_of(name) == topology.shard_of(&action.node)
            };
            let mut others = topology.members.keys().filter(in_shard);
            let is_repair =
                after.revival_of(&action.node).is_some() || after.restarts_out_of_turn(&action.node);
            if action.step == Step::Stop && !is_repair && is_up(&action.node) && !others.all(is_up) {
                return Err(format!("{action:?} begins while another node of the shard is down"));
            }
        }
        Ok(())
    }

    /// Checks that no upgrade of a node begins during a pause, and that nothing begins on a node whose gate timed
    /// out.
    fn check_pause(
        &mut self,
        [before, after]: [&Transaction; 2],
        entry: &Entry,
        answer: &EntryResponse,
    ) -> Result<(), String> {
        let is_back = |transaction: &Transaction| matches!(transaction.phase, Phase::RollingBack { .. });
        let command = match entry {
            Entry::Command { command, .. } => Some(command),
            _ => None,
        };
        // Wider terms resume a rollback.
        let is_rollback = matches!(wire::decode(entry), Some((Proposal::RollBack { .. }, _)));
        let resumed = *answer == EntryResponse::Done && (command == Some(&Command::Resume) || is_rollback);
        if resumed || is_back(after) && !is_back(before) {
            self.mesh.timed_out_gates.clear();
            return Ok(());
        }
        // A revival withdraws the gates of its shard, and repeats them once that has a master.
        let is_not_revived = |node: &PeerName| before.revival_of(node).or(after.revival_of(node)).is_none();
        self.mesh.timed_out_gates.retain(is_not_revived);
        let (at, ended) = match entry {
            Entry::Observe { at, .. } | Entry::Tick { at } | Entry::Command { at, .. } => (*at, None),
            Entry::Ended { at, id, outcome: Outcome::Done, .. } => (*at, Some(*id)),
            Entry::Ended { at, .. } | Entry::Obstructed { at, .. } => (*at, None),
            _ => return Ok(()),
        };
        // Clients wait for a master that is restarted, so the upgrade goes on with it by itself.
        let is_restart = |action: &Action| {
            let restarts =
                before.strategy.master_restart.is_some() && before.topology.is_master(&action.node);
            restarts && action.step == Step::CatchUp
        };
        let given_up = |action: &&Action| {
            let late = action.step.is_gate() && action.deadline <= at && Some(action.id) != ended;
            late && !is_restart(action) && !is_pending(after, action.id)
        };
        self.mesh
            .timed_out_gates
            .extend(before.unfinished().filter(given_up).map(|action| action.node.clone()));
        self.mesh.timed_out_gates.retain(is_not_revived);
        let known: BTreeSet<_> = before.unfinished().map(|action| action.id).collect();
        for action in after.unfinished().filter(|action| !known.contains(&action.id)) {
            let begins_upgrade = action.step == Step::GateBefore;
            if self.mesh.timed_out_gates.contains(&action.node) || begins_upgrade && before.paused.is_some() {
                return Err(format!("{action:?} begins during a pause or after a timed-out gate"));
            }
        }
        Ok(())
    }
}

/// Checks that every wait, block, pause and failure that the operator didn't request has a cause code.
fn check_codes(transaction: &Transaction, entry: &Entry) -> Result<(), String> {
    let Some(facts) = transaction.facts() else { return Ok(()) };
    let waits = transaction.pending.iter().map(|pending| (&pending.action.node, &pending.waits_for));
    let blocks = transaction.nodes.iter().map(|(name, node)| (name, &node.blocked));
    for (node, why) in waits.chain(blocks) {
        if let Some(why) = why
            && !facts.nodes.contains_key(node)
        {
            return Err(format!("a problem of {node} has no code: {why}"));
        }
    }
    let halt = match (&transaction.phase, &transaction.paused) {
        (Phase::Failed { reason }, _) if !matches!(entry, Entry::Command { .. }) => reason,
        (_, Some(pause)) if ![PauseCause::Operator, PauseCause::Barrier].contains(&pause.cause) => &pause.why,
        _ => return Ok(()),
    };
    if facts.halt.is_some() { Ok(()) } else { Err(format!("a halt has no code: {halt}")) }
}

fn is_pending(transaction: &Transaction, id: ActionId) -> bool {
    !transaction.phase.is_over() && transaction.unfinished().any(|action| action.id == id)
}
