//! The upgrade's state machine. Given a transaction, an event and the current time, it computes the next actions.
//!
//! ```text
//! Preflight ─► Rolling ─► Soaking ─► Upgraded ─► Finalizing ─► Done
//!     │         │    ▲        │          │
//!     ▼         │    └ Resting│          │   rollback, by command or after a failure
//!   Failed      └────────┬────┴──────────┘
//!                        ▼
//!                   RollingBack ─► RolledBack
//! ```
//!
//! The reasons that this module records are part of the agreed state, so their wording must be identical in every release.
//!
//! Each node in the current batch runs its steps in sequence. A failed step is retried. After the last attempt, the
//! transaction pauses, and the node is rolled back to the old release if it was changed. A gate that times out also pauses the
//! transaction. Elapsed time alone never advances the upgrade, except at the end of a soak and with `finalize = "after …"`.

pub(crate) mod finalize;
#[doc(hidden)]
pub mod hand_over;
pub(crate) mod index;
pub mod members;
pub(crate) mod observed;
pub mod options;
pub mod order;
#[doc(hidden)]
pub mod recovery;
mod role_moves;
pub mod routes;
pub(crate) mod schedule;
pub(crate) mod shards;

use std::collections::BTreeMap;

use segue_api::{cause_code::CauseCode, code::Code};
use segue_core::{PeerName, Release};
use serde::{Deserialize, Serialize};

use super::{
    steps::{Action, ActionId, Generation, Outcome, Step, Timestamp},
    strategy::{Finalize, OnFailure, Order, UpgradeStrategy},
    topology::{Role, Topology},
    transaction::{NodeProgress, NodeState, Pause, PauseCause, Pending, Phase, Transaction},
};
use crate::compat::Feature;
use crate::rollback::queries::RepairQueries;
use index::Index;
use observed::Observed;
use options::Options;
use schedule::NextStep;

#[doc(hidden)]
pub use crate::legacy::plan::*;

/// An event that a transaction reacts to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Event {
    /// The outcome of an action, or the reason why it is still waiting. Late and duplicate outcomes are detected by their ID and
    /// ignored.
    Ended(ActionId, Outcome),
    /// A new topology, as observed by the leader.
    Seen(Topology),
    /// A clock tick, which lets deadlines and waiting periods expire.
    Tick,
}

/// An operator's command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Command {
    Pause,
    Resume,
    /// Cancels the transaction, or withdraws its rollback. Either is only possible before it has modified a node.
    Abort,
    Rollback {
        accept_losses: bool,
    },
    Finalize,
}

impl Command {
    /// Every value that [`Self::label`] can return.
    pub const LABELS: [&'static str; 6] =
        ["pause", "resume", "abort", "rollback", "rollback, with its losses accepted", "finalize"];

    /// Returns the command's name as recorded in the journal.
    #[must_use]
    pub const fn label(&self) -> &'static str {
        match self {
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::Abort => "abort",
            Self::Rollback { accept_losses: false } => "rollback",
            Self::Rollback { accept_losses: true } => "rollback, with its losses accepted",
            Self::Finalize => "finalize",
        }
    }
}

/// The reason why a command or a new transaction was rejected. The message of [`Rejected::Losses`] must not change, because it is
/// stored in the agreed state as the reason for a pause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    #[error("some nodes were already changed, so the upgrade can't be aborted; use `segue upgrade rollback`")]
    Touched,
    #[error("the upgrade is over ({0}); start another")]
    Over(&'static str),
    #[error(
        "finalize is possible only once all nodes are upgraded and any `soak` is over, but the phase is {0}; see `segue upgrade status`"
    )]
    NotUpgraded(&'static str),
    #[error("finalize has begun; a rollback is no longer possible")]
    Finalizing,
    #[error("{0} losses were let through since the start: going back keeps them lost; add --accept-losses")]
    Losses(u64),
    #[error(
        "{losses} losses were counted since the start, per replica and sync; {rollback_only} of them concern content that only \
         a rollback would lose; add --accept-losses"
    )]
    RollbackLosses { losses: u64, rollback_only: u64 },
    #[error("the upgrade is not paused; follow it with `segue upgrade status --watch`")]
    NotPaused,
    #[error(
        "{master} has served with {to}, and {from} can't read what it has stored since: there is no way back; see `segue \
         upgrade explain`, and go on"
    )]
    NoReturn { master: PeerName, from: Release, to: Release },
    #[error(
        "{master} starts with {to}, and may serve already with data that {from} can't read: wait until `segue upgrade status` \
         shows that it serves, or that it returns"
    )]
    Starting { master: PeerName, from: Release, to: Release },
    #[error(
        "the cluster has shards, whose masters can't be restarted in place: remove restart_master_within"
    )]
    NoRestart,
    #[error("there is no single master among the nodes; let all other servers replicate from one master")]
    NoMaster,
    #[error(
        "no replica could take over from the master ({0}): an upgrade would stop the service; add a replica that is in sync, or \
         accept an outage with restart_master_within in [upgrade]"
    )]
    NoSecondary(String),
    #[error("shard {0} has no single master; let its other servers replicate from one master")]
    NoShardMaster(u32),
    #[error(
        "no replica that is in sync could take over from {master} in shard {shard}: an upgrade would stop the shard; \
         add a replica to it, or wait until the one it has is in sync"
    )]
    NoReplica { shard: u32, master: PeerName },
}

impl Transaction {
    /// Begins a transaction on the nodes in `topology`, and returns it along with its first actions.
    ///
    /// # Errors
    /// A switchover would be impossible: [`Rejected::NoMaster`], [`Rejected::NoSecondary`], or their per-shard equivalents.
    pub fn begin(
        id: u64,
        releases: (Release, Release),
        strategy: UpgradeStrategy,
        topology: Topology,
        now: Timestamp,
    ) -> Result<(Self, Vec<Action>), Rejected> {
        Self::begin_with(id, releases, strategy, topology, (None, None), now)
    }

    /// Like [`Self::begin`], but also takes the options and observed releases that later format levels add.
    pub(super) fn begin_with(
        id: u64,
        (from, to): (Release, Release),
        strategy: UpgradeStrategy,
        topology: Topology,
        (options, observed): (Option<Box<Options>>, Option<Box<Observed>>),
        now: Timestamp,
    ) -> Result<(Self, Vec<Action>), Rejected> {
        let original =
            |name: &PeerName| observed.as_ref().map_or(Generation::Old, |observed| observed.original(name));
        let is_empty =
            |name: &PeerName| options.as_ref().is_some_and(|options| options.empty_masters.contains(name));
        check_masters(&topology, &strategy, |master| {
            is_empty(master) || original(master) == Generation::New
        })?;
        let stranded = observed.iter().flat_map(|observed| observed.stranded());
        let first = stranded.chain(&strategy.first).cloned().collect();
        let batches = order::batches(&topology, &UpgradeStrategy { first, ..strategy.clone() });
        let node = |name: &PeerName| {
            (name.clone(), NodeState { generation: original(name), ..NodeState::default() })
        };
        let nodes: BTreeMap<_, _> = topology.members.keys().map(node).collect();
        let mut transaction = Self {
            id,
            from,
            to,
            ran: None,
            longest_pause_ms: None,
            snapshot: None,
            snapshots: BTreeMap::new(),
            strategy,
            batches,
            nodes,
            phase: Phase::Preflight,
            paused: None,
            pending: Vec::new(),
            topology,
            started_at: now,
            steps: 0,
            barrier_open: false,
            codes: None,
            authority: None,
            options,
            observed,
        };
        let mut actions = Vec::new();
        for name in transaction.nodes.keys().cloned().collect::<Vec<_>>() {
            transaction.schedule(name, NextStep::from(Step::Preflight), now, &mut actions);
        }
        Ok((transaction, actions))
    }

    /// Applies an event and returns the resulting actions. The transaction must be persisted before any of them is executed.
    pub fn handle(&mut self, event: Event, now: Timestamp) -> Vec<Action> {
        match event {
            Event::Ended(id, outcome) => self.on_action_end(id, outcome, &mut Index::default()),
            // Observed before the last move of the master, and outdated by it.
            Event::Seen(topology) if topology.master_moves != self.topology.master_moves => {}
            Event::Seen(topology) => self.on_topology(topology),
            Event::Tick => {}
        }
        self.run(&mut Index::new(self), now)
    }

    /// Like [`Self::handle`] for a successfully completed action, but reuses `index`. The index stays valid for the next call
    /// unless the transaction is modified in some other way.
    pub(super) fn complete(&mut self, id: ActionId, index: &mut Index, now: Timestamp) -> Vec<Action> {
        self.on_action_end(id, Outcome::Done, index);
        self.run(index, now)
    }

    /// Applies an operator's command and returns the resulting actions.
    ///
    /// # Errors
    /// The command is not valid in the current state, and has no effect.
    pub fn command(&mut self, command: Command, now: Timestamp) -> Result<Vec<Action>, Rejected> {
        if self.phase.is_over() {
            return Err(Rejected::Over(self.phase.label()));
        }
        self.follow_releases(&mut Index::default());
        match command {
            Command::Pause => self.pause(None, PauseCause::Operator, "the operator paused it".to_owned()),
            Command::Resume => self.resume()?,
            Command::Abort if self.phase == Phase::Finalizing => return Err(Rejected::Finalizing),
            Command::Abort if self.may_withdraw() => self.withdraw(),
            Command::Abort if self.has_changed_nodes() => return Err(Rejected::Touched),
            Command::Abort => {
                self.pending.clear();
                self.paused = None;
                self.note_halt(None);
                self.phase = Phase::Failed { reason: "the operator aborted it".to_owned() };
            }
            Command::Rollback { accept_losses } => {
                self.check_rollback(accept_losses)?;
                self.roll_back("the operator asked for it".to_owned());
                // Whatever state a failed release has left behind, this one command is the answer.
                if self.has(Feature::Repairs) && self.paused.is_some() && !self.is_paused_by_operator() {
                    self.resume()?;
                }
            }
            Command::Finalize => match self.phase {
                Phase::Upgraded { .. } => self.begin_finalize(),
                _ if self.is_releasing_standbys() => {}
                _ => return Err(Rejected::NotUpgraded(self.phase.label())),
            },
        }
        Ok(self.run(&mut Index::new(self), now))
    }

    fn has_changed_nodes(&self) -> bool {
        self.nodes.iter().any(|(name, node)| node.touched || node.generation != self.original(name))
    }

    fn check_rollback(&self, accept_losses: bool) -> Result<(), Rejected> {
        if self.phase == Phase::Finalizing {
            return Err(Rejected::Finalizing);
        }
        if let Some(no_return) = self.no_return() {
            return Err(no_return);
        }
        let losses = self.topology.losses_total();
        if accept_losses || losses == 0 {
            return Ok(());
        }
        let rollback_only: u64 = self.topology.rollback_only.values().sum();
        Err(match rollback_only {
            0 => Rejected::Losses(losses),
            _ => Rejected::RollbackLosses { losses, rollback_only },
        })
    }

    fn resume(&mut self) -> Result<(), Rejected> {
        let pause = self.paused.take().ok_or(Rejected::NotPaused)?;
        self.barrier_open |= pause.cause == PauseCause::Barrier;
        self.retry_failed_copies();
        if let Some(master) = self.kept_on_new_release().cloned()
            && let Some(node) = self.nodes.get_mut(&master)
        {
            node.progress = Some(NodeProgress::at(Generation::New, Step::Start));
        }
        self.unblock_nodes();
        Ok(())
    }

    /// Lets every node try its step afresh, because a pause has ended.
    pub(super) fn unblock_nodes(&mut self) {
        for node in self.nodes.values_mut() {
            node.unblock();
        }
    }

    /// Pauses the transaction. If it is already paused, the original reason is kept, since that is the one to fix.
    pub(super) fn pause(&mut self, node: Option<PeerName>, cause: PauseCause, why: String) {
        if self.paused.is_none() || self.is_paused_for_harm() {
            self.note_halt(node.as_ref());
            self.paused = Some(Pause { node, cause, why });
        }
    }

    /// Records the cause code for why a node most recently had to wait or failed.
    pub(super) fn note_code(&mut self, node: &PeerName, code: Option<CauseCode>) {
        let Some(codes) = &mut self.codes else { return };
        match code.as_ref().and_then(CauseCode::released) {
            Some(code) => codes.nodes.insert(node.clone(), code),
            None => codes.nodes.remove(node),
        };
        let Some(facts) = self.facts_mut() else { return };
        match code {
            Some(code) => facts.nodes.insert(node.clone(), code),
            None => facts.nodes.remove(node),
        };
    }

    /// Copies `node`'s latest cause code to the transaction, as the code for why it paused or failed.
    pub(crate) fn note_halt(&mut self, node: Option<&PeerName>) {
        if let Some(codes) = &mut self.codes {
            codes.halt = node.and_then(|node| codes.nodes.get(node)).copied();
        }
        if let Some(facts) = self.facts_mut() {
            facts.halt = node.and_then(|node| facts.nodes.get(node)).cloned();
        }
    }

    /// Replaces the transaction's topology with a newly observed one. If the master has changed, the old master's pending
    /// switchover is no longer needed and is dropped, unless it was that switchover's commit that changed the master.
    pub(super) fn on_topology(&mut self, mut topology: Topology) {
        topology.merge_losses(&self.topology);
        // The observation may be older than the removal of a node.
        if topology.members.len() > self.nodes.len() {
            topology.members.retain(|name, _| self.nodes.contains_key(name));
        }
        let is_moved = topology.masters() != self.topology.masters();
        let unplanned = if is_moved { self.note_failovers(&topology) } else { Vec::new() };
        topology.master_moves = self.topology.master_moves + u64::from(is_moved);
        self.topology = topology;
        if is_moved {
            self.next_term();
        }
        unplanned.iter().for_each(|master| self.pause_for_promoted_standby(master));
        let Self { pending, topology, authority, .. } = self;
        let is_committed = |to: &PeerName| authority.is_some() && topology.is_master(to);
        pending.retain(|Pending { action, .. }| {
            topology.is_master(&action.node) || action.new_master.as_ref().is_none_or(is_committed)
        });
    }

    fn on_action_end(&mut self, id: ActionId, outcome: Outcome, index: &mut Index) {
        if let Outcome::NotYet(why) = outcome {
            if let Some(pending) = self.pending.iter_mut().find(|pending| pending.action.id == id) {
                pending.waits_for = Some(why);
            }
            return;
        }
        let Some(Pending { action, .. }) = self.take_pending(id) else { return };
        match outcome {
            Outcome::Done => self.on_action_done(&action, index),
            Outcome::Failed(why) => self.on_action_failed(&action, why),
            Outcome::NotYet(_) => {}
        }
    }

    fn on_action_done(&mut self, action: &Action, index: &mut Index) {
        if action.new_master.as_ref().is_some_and(|master| !self.topology.is_master(master)) {
            self.next_term();
        }
        self.drop_checkpoint(action.step);
        self.note_fence(action);
        match action.step {
            Step::Start => self.clear_outage(&action.node),
            Step::Notify => self.note_restored(&action.node),
            _ => {}
        }
        if let (Step::MoveMaster, Some(new_master)) = (action.step, &action.new_master)
            && self.nodes.contains_key(&action.node)
        {
            self.finish_move(new_master, index);
        }
        let original = self.original(&action.node);
        let Some(node) = self.nodes.get_mut(&action.node) else { return };
        match (action.step, action.generation) {
            (Step::Notify, Some(generation)) => {
                node.generation = generation;
                node.touched = generation != original;
            }
            (Step::Finalize, _) => node.finalized = true,
            _ => {}
        }
        if let Some(progress) = &mut node.progress {
            progress.done += 1;
            progress.attempts = 0;
            progress.waits_since = None;
        }
    }

    fn finish_move(&mut self, new_master: &PeerName, index: &mut Index) {
        let shard = index.shard_of(new_master, &self.topology);
        let masters = shard.iter().filter(|name| self.topology.is_master(name)).count();
        self.count_switchover(new_master);
        self.topology.set_master_among(shard, new_master);
        // A second master has lost its role too, and with it its place in the queue.
        if masters > 1 {
            index.queue.clear();
        }
    }

    fn on_action_failed(&mut self, action: &Action, why: String) {
        let why = format!("{} of {} failed: {why}", action.step.label(), action.node);
        if self.work_around_failure(action, &why) || self.postpone_relief(action) {
            return;
        }
        match self.phase {
            Phase::Preflight => {
                self.pending.clear();
                self.note_halt(Some(&action.node));
                self.phase = Phase::Failed { reason: why };
            }
            // There is no rollback from here, so the step is repeated until it succeeds.
            Phase::Finalizing if action.step == Step::Finalize => {}
            _ => self.on_attempt_failed(&action.node, action.id.attempt, why),
        }
    }

    fn on_attempt_failed(&mut self, name: &PeerName, attempt: u32, why: String) {
        let attempts_max = self.strategy.attempts_max;
        let is_one_way = self.one_way_master() == Some(name);
        let has_fixed_goal = matches!(self.phase, Phase::Finalizing | Phase::RollingBack { .. })
            || self.has_outgrown_old_release(name);
        let Some(node) = self.nodes.get_mut(name) else { return };
        let Some(progress) = &mut node.progress else { return };
        // Clients wait for a master that is away, so its old release starts at once.
        if attempt < attempts_max && !progress.is_away() {
            return;
        }
        match progress.to {
            Generation::New if has_fixed_goal || is_one_way && progress.serves_again() => {
                node.blocked = Some(why.clone());
                self.pause(Some(name.clone()), PauseCause::Failed, why);
            }
            Generation::New if progress.is_untouched() && !node.touched => {
                node.progress = None;
                self.pause(Some(name.clone()), PauseCause::Failed, why);
            }
            Generation::New => {
                // A stop that was refused has left nothing to undo.
                node.progress = node.touched.then_some(NodeProgress::new(Generation::Old));
                let cause = if node.touched { PauseCause::TakenBack } else { PauseCause::Failed };
                let why = match (self.strategy.on_failure, self.obstacle_to_automatic_rollback()) {
                    (OnFailure::Rollback, None) => return self.roll_back(why),
                    (OnFailure::Rollback, Some(obstacle)) => {
                        format!("{why}; no rollback by itself: {obstacle}")
                    }
                    (OnFailure::Pause, _) => why,
                };
                self.pause(Some(name.clone()), cause, why);
            }
            Generation::Old => {
                node.blocked = Some(why.clone());
                self.pause(Some(name.clone()), PauseCause::Failed, why);
            }
        }
    }

    /// Expires the actions that are past their deadline. An expired gate pauses the transaction, and any other expired step
    /// counts as failed.
    fn time_out(&mut self, index: &mut Index, now: Timestamp) {
        let late: Vec<_> =
            self.pending.iter().filter(|pending| pending.action.deadline <= now).cloned().collect();
        let is_any_late = !late.is_empty();
        for Pending { action, waits_for, .. } in late {
            self.take_pending(action.id);
            if let Some(facts) = self.facts_mut() {
                facts.nodes.entry(action.node.clone()).or_insert(CauseCode::STEP_TIMEOUT);
            }
            let waits_for = waits_for.map(|why| format!(": {why}")).unwrap_or_default();
            let node = self.nodes.get(&action.node);
            let is_away = node.and_then(|node| node.progress).is_some_and(|progress| progress.is_away());
            // Its own sidecar is asked again, because nobody else knows whether clients have written to it.
            let may_serve = self.may_serve(&action.node);
            if !may_serve && (!action.step.is_gate() || is_away) {
                self.on_action_failed(&action, format!("it took too long{waits_for}"));
                continue;
            }
            let why = format!("{} of {} took too long{waits_for}", action.step.label(), action.node);
            if !may_serve && let Some(node) = self.nodes.get_mut(&action.node) {
                node.blocked = Some(why.clone());
            }
            self.pause(Some(action.node), PauseCause::Gate, why);
        }
        if is_any_late {
            *index = Index::new(self);
        }
        self.time_out_elections(index, now);
    }

    /// Pauses the transaction if a node has waited longer than `gate_time_max`, either for a replica that can take over as master
    /// or for another node in its shard to come back.
    fn time_out_elections(&mut self, index: &Index, now: Timestamp) {
        let gate_time_max = self.strategy.gate_time_max;
        let is_late = |node: &NodeState| {
            node.progress
                .and_then(|progress| progress.waits_since)
                .is_some_and(|since| since.after(gate_time_max) <= now)
        };
        let late = self.batch_of(index).find(|(_, node)| node.blocked.is_none() && is_late(node));
        let Some(name) = late.map(|(name, _)| name.clone()) else { return };
        let why = self.down_in_shard_of(&name, index).map_or_else(
            || format!("no secondary that is in sync and free can take over from {name}"),
            |down| format!("{name} can't be stopped while {down} of the same shard is down"),
        );
        if let Some(node) = self.nodes.get_mut(&name) {
            node.blocked = Some(why.clone());
        }
        self.note_code(&name, Some(Code::GateReplica.into()));
        self.pause(Some(name), PauseCause::Gate, why);
    }

    /// Returns the master whose upgrade rules out a rollback, because the old release can't read the data that it then writes.
    pub(super) fn one_way_master(&self) -> Option<&PeerName> {
        self.strategy.master_restart.filter(|restart| restart.is_one_way)?;
        self.topology.master()
    }

    /// Returns whether `node` may already be accepting writes that the old release can't read. This applies to a master that is
    /// being started in place on a new release with incompatible data files.
    #[must_use]
    pub fn may_serve(&self, node: &PeerName) -> bool {
        let progress = self.nodes.get(node).and_then(|node| node.progress);
        let is_starting = progress.is_some_and(|progress| {
            progress.is_away() && matches!(progress.next(), Some(Step::Start | Step::CatchUp))
        });
        is_starting && self.one_way_master() == Some(node)
    }

    /// Returns the reason why a rollback is impossible, if a master is or may be serving with data that only the new release can
    /// read.
    fn no_return(&self) -> Option<Rejected> {
        let name = self.one_way_master()?;
        let node = self.nodes.get(name)?;
        let has_served = node.generation == Generation::New
            || node.progress.is_some_and(|progress| progress.serves_again());
        let master = name.clone();
        let from = self.from.clone();
        let to = self.to.clone();
        match (has_served, self.may_serve(name)) {
            (true, _) => Some(Rejected::NoReturn { master, from, to }),
            (false, true) => Some(Rejected::Starting { master, from, to }),
            (false, false) => None,
        }
    }

    /// A rollback keeps the losses so far, which only the operator can accept.
    pub(crate) fn obstacle_to_automatic_rollback(&self) -> Option<Rejected> {
        let losses = self.topology.losses_total();
        self.no_return().or_else(|| (losses > 0).then_some(Rejected::Losses(losses)))
    }

    fn run(&mut self, index: &mut Index, now: Timestamp) -> Vec<Action> {
        let mut actions = Vec::new();
        self.time_out(index, now);
        // Each round either changes the phase or is the last one.
        loop {
            let before = self.phase.clone();
            self.transition(index, now, &mut actions);
            if self.phase == before {
                self.abort_orphan();
                return actions;
            }
        }
    }

    fn transition(&mut self, index: &mut Index, now: Timestamp, actions: &mut Vec<Action>) {
        self.end_finished_role_move();
        self.follow_releases(index);
        self.hold_for_harm(now);
        self.watch_standbys(index, now, actions);
        match self.phase.clone() {
            Phase::Preflight if self.pending.is_empty() => self.phase = Phase::Rolling { batch: 0 },
            Phase::Rolling { batch } => self.continue_upgrade(batch, index, now, actions),
            Phase::Resting { until, batch } if until <= now && self.paused.is_none() => {
                self.phase = Phase::Rolling { batch };
            }
            Phase::Soaking { until } if until <= now && self.paused.is_none() && self.await_answers(now) => {
                let finalize_at = match self.strategy.finalize {
                    Finalize::Manual => None,
                    Finalize::After(wait) => Some(now.after(wait)),
                };
                self.phase = Phase::Upgraded { finalize_at };
            }
            Phase::Upgraded { finalize_at: Some(at) }
                if at <= now
                    && self.paused.is_none()
                    && !self.awaits_rollback(now)
                    && self.held_sync().is_none()
                    && self.await_answers(now) =>
            {
                self.begin_finalize();
            }
            Phase::Finalizing => self.finalize(index, now, actions),
            Phase::RollingBack { reason } => self.continue_rollback(reason, index, now, actions),
            _ => {}
        }
    }

    fn continue_upgrade(
        &mut self,
        batch: usize,
        index: &mut Index,
        now: Timestamp,
        actions: &mut Vec<Action>,
    ) {
        let Some(nodes) = self.batches.get(batch).cloned() else { return };
        self.watch_routes(now);
        self.advance(index, now, actions);
        self.follow_releases(index);
        // The master role may be on its way back.
        let is_moving = self.follows_servers() && self.is_moving_master();
        if self.paused.is_some() || self.is_any_in_progress(index) || is_moving || self.awaits_rollback(now) {
            return;
        }
        let mut waiting: Vec<_> = nodes.iter().filter(|node| self.awaits_upgrade(node)).cloned().collect();
        // A part of a manager may have been found on a host since the batches were made. The others of these nodes follow
        // afterwards.
        let mut has_one = false;
        waiting.retain(|node| !self.topology.hosts_manager(node) || !std::mem::replace(&mut has_one, true));
        if waiting.is_empty() {
            let is_last = self.batches.iter().skip(batch + 1).all(Vec::is_empty);
            if !is_last || self.finish_rolling(index, now, actions) {
                self.phase = self.after_batch(batch, index, now);
            }
            return;
        }
        if self.strategy.hold_before_master && !self.barrier_open && self.touches_master(&waiting) {
            self.pause(None, PauseCause::Barrier, "the master is next (hold_before_master)".to_owned());
            return;
        }
        self.begin_batch(waiting, |_, _| Generation::New, index);
        self.advance(index, now, actions);
    }

    pub(crate) fn awaits_upgrade(&self, node: &PeerName) -> bool {
        self.generation(node) == Generation::Old && !self.is_standby(node)
    }

    /// Returns whether the new release is still on trial: nodes may run it, and neither a rollback nor its end has begun.
    pub(crate) const fn is_on_trial(&self) -> bool {
        matches!(
            self.phase,
            Phase::Rolling { .. } | Phase::Resting { .. } | Phase::Soaking { .. } | Phase::Upgraded { .. }
        )
    }

    /// Returns to the last batch if the rollout has ended, so that it finishes again. The soak then starts anew.
    pub(crate) fn return_to_rollout(&mut self) {
        if matches!(self.phase, Phase::Soaking { .. } | Phase::Upgraded { .. }) {
            self.phase = Phase::Rolling { batch: self.batches.len().saturating_sub(1) };
        }
    }

    /// Runs the work that follows the last batch: upgrades any node still on the old release, waits for unreachable nodes,
    /// and moves master roles away from standbys, and back to their original nodes if requested. Returns whether all of that is done,
    /// and every route works.
    fn finish_rolling(&mut self, index: &mut Index, now: Timestamp, actions: &mut Vec<Action>) -> bool {
        !self.upgrade_straggler(index, now, actions)
            && self.await_answers(now)
            && !self.demote_standby(index, now, actions)
            && self.return_roles(index, now, actions)
            && self.broken_routes().next().is_none()
    }

    fn touches_master(&self, nodes: &[PeerName]) -> bool {
        self.strategy.order == Order::SecondariesFirst
            && nodes.iter().any(|node| self.topology.is_master(node))
    }

    fn after_batch(&self, batch: usize, index: &Index, now: Timestamp) -> Phase {
        let upgraded = index.nodes_in(batch + 1, &self.batches);
        let before = index.nodes_in(batch, &self.batches);
        if upgraded == self.nodes.len() {
            let soak = Phase::Soaking { until: now.after(self.strategy.soak) };
            return if self.is_releasing_standbys() { Phase::Finalizing } else { soak };
        }
        if before < self.strategy.canary && !self.is_releasing_standbys() && self.strategy.canary <= upgraded
        {
            return Phase::Resting { until: now.after(self.strategy.canary_soak), batch: batch + 1 };
        }
        Phase::Rolling { batch: batch + 1 }
    }
}

/// Checks that every master has a replica that could take over, except for masters for which `keeps_role` is true. If the
/// strategy restarts the master in place, checks instead that there is exactly one master and no shards.
///
/// # Errors
/// An upgrade would cause an outage.
pub fn check_masters(
    topology: &Topology,
    strategy: &UpgradeStrategy,
    keeps_role: impl Fn(&PeerName) -> bool,
) -> Result<(), Rejected> {
    if topology.members.is_empty() {
        return Err(Rejected::NoMaster);
    }
    if strategy.master_restart.is_some() {
        return match topology.master() {
            _ if topology.has_shards() => Err(Rejected::NoRestart),
            None => Err(Rejected::NoMaster),
            Some(_) => Ok(()),
        };
    }
    let index = Index::default();
    for (shard, master) in topology.masters() {
        let master = master.ok_or(shard.map_or(Rejected::NoMaster, Rejected::NoShardMaster))?;
        if !keeps_role(master)
            && topology.elect(index.shard_of(master, topology), |_| true, |_| false).is_none()
        {
            return Err(match shard {
                Some(shard) => Rejected::NoReplica { shard, master: master.clone() },
                None => Rejected::NoSecondary(unready(topology)),
            });
        }
    }
    Ok(())
}

/// Explains for each replica why it can't take over as master.
fn unready(topology: &Topology) -> String {
    let secondaries = topology.members.iter().filter(|(_, member)| member.role == Role::Secondary);
    let found = secondaries.map(|(name, member)| {
        let why = if member.reachable { "is not in sync" } else { "does not answer" };
        format!("{name} {why}")
    });
    let found: Vec<_> = found.collect();
    if found.is_empty() { "there is none".to_owned() } else { found.join(", ") }
}

#[cfg(test)]
mod tests;
