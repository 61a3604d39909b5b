//! A simulated upgrade from its start to its end.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use fastrand::Rng;
use segue::{
    consensus::StateMachine,
    upgrade::{
        format,
        plan::Command,
        state::{Entry, EntryResponse, State},
        steps::{Action, ActionId, Outcome, Step, Timestamp},
        transaction::{Phase, Transaction},
    },
};
use segue_core::PeerName;

use crate::{
    mesh::{Mesh, Message},
    node::Node,
    sidecar::Sidecar,
    start::{strategy, topology},
};

const TICK_MS: u64 = 200;
/// Time after which there are no more faults, so that the upgrade must come to an end.
const FAULTS_END_MS: u64 = 60_000;
const TIME_MS_MAX: u64 = 3_600_000;
/// Number of sentinels in an upgrade of one replication set. They run on the hosts of the first nodes.
const SENTINELS: usize = 3;
/// Number of writes that a replica may lack to count as in sync.
pub const IN_SYNC_WRITES: u64 = 5;

pub struct Run {
    pub rng: Rng,
    pub now: u64,
    pub nodes: BTreeMap<PeerName, Node>,
    pub sidecars: BTreeMap<PeerName, Sidecar>,
    pub mesh: Mesh,
    pub state: State,
    /// Copy of the transaction in `state`, which sidecars can share.
    pub agreed: Rc<Transaction>,
    /// Actions whose claims succeeded.
    pub claimed: BTreeSet<ActionId>,
    /// Nodes whose gate timed out. Only the operator lets them continue.
    pub timed_out_gates: BTreeSet<PeerName>,
    /// Number of writes that the masters of each shard have acknowledged.
    pub acknowledged: BTreeMap<Option<u32>, u64>,
    pub coverage: Coverage,
    pub verbose: bool,
}

/// Numbers of upgrades by their outcome, and of faults that they met.
#[derive(Debug, Default)]
pub struct Coverage {
    pub done: u64,
    pub rolled_back: u64,
    pub failed: u64,
    pub paused: u64,
    pub taken_back: u64,
    pub moved: u64,
    /// Claims that came too late for their action.
    pub late_claims: u64,
    pub crashed_during_action: u64,
    /// Masters that a shard's own election has replaced.
    pub replaced: u64,
    /// Masters that were stopped in their role.
    pub restarted: u64,
    /// Rollbacks that were refused because only the new release reads the master's data.
    pub too_late: u64,
}

impl Coverage {
    pub fn add(&mut self, other: Self) {
        self.done += other.done;
        self.rolled_back += other.rolled_back;
        self.failed += other.failed;
        self.paused += other.paused;
        self.taken_back += other.taken_back;
        self.moved += other.moved;
        self.late_claims += other.late_claims;
        self.crashed_during_action += other.crashed_during_action;
        self.replaced += other.replaced;
        self.restarted += other.restarted;
        self.too_late += other.too_late;
    }
}

impl Run {
    /// Starts an upgrade of one replication set.
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let count = rng.usize(2..=6);
        let node = |number| {
            let node = Node { hosts_manager: number <= SENTINELS, ..Node::new(number == 1, None) };
            (format!("n{number}").into(), node)
        };
        Self::start(rng, (1..=count).map(node).collect())
    }

    /// Starts an upgrade of a cluster with several shards.
    pub fn with_shards(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let (shards, replicas) = (rng.u32(2..=4), rng.u32(1..=2));
        let node = |number| {
            let shard = (number - 1) % shards + 1;
            (format!("n{number:02}").into(), Node::new(number <= shards, Some(shard)))
        };
        Self::start(rng, (1..=shards * (1 + replicas)).map(node).collect())
    }

    fn start(mut rng: Rng, nodes: BTreeMap<PeerName, Node>) -> Self {
        let names: Vec<_> = nodes.keys().cloned().collect();
        let fleet = topology(&nodes, 0, 0);
        let rules = strategy(&mut rng, &nodes);
        let releases = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
        let entry = Entry::Start {
            at: Timestamp(0),
            who: "operator".to_owned(),
            from: releases.0,
            to: releases.1,
            strategy: rules,
            topology: fleet,
        };
        let mut state = State::default();
        state.format = format::NEWEST;
        assert_eq!(state.apply(entry.clone()), EntryResponse::Done);
        assert!(matches!(state.apply(entry), EntryResponse::Rejected(_)), "a second upgrade started");
        let agreed = Rc::new(state.transaction.clone().unwrap());
        let mesh = Mesh { faults_in: [0, 5, 20, 100][rng.usize(0..4)], ..Mesh::default() };
        let sidecars = names.iter().map(|name| (name.clone(), Sidecar::new(Rc::clone(&agreed)))).collect();
        let coverage = Coverage::default();
        Self {
            rng,
            now: 0,
            nodes,
            sidecars,
            mesh,
            state,
            agreed,
            claimed: BTreeSet::new(),
            timed_out_gates: BTreeSet::new(),
            acknowledged: BTreeMap::new(),
            coverage,
            verbose: false,
        }
    }

    pub fn finish(mut self) -> Result<Coverage, String> {
        while !self.agreed.phase.is_over() {
            self.now += TICK_MS;
            if self.now > TIME_MS_MAX {
                return Err(format!("the upgrade does not end: {:#?}\n{:#?}", self.agreed, self.nodes));
            }
            if self.now > FAULTS_END_MS {
                self.mesh.faults_in = 0;
            }
            self.step_stores();
            self.check()?;
            for message in self.mesh.arrived(&mut self.rng, self.now) {
                self.deliver(message)?;
                self.check()?;
            }
            self.step_sidecars()?;
            self.check()?;
            self.step_operator()?;
            self.check()?;
        }
        self.check_end()
    }

    pub fn transaction(&self) -> &Transaction {
        self.state.transaction.as_ref().unwrap()
    }

    /// Returns true for one in `one_in` calls, and never after [`FAULTS_END_MS`].
    pub fn fault_happens(&mut self, one_in: u32) -> bool {
        self.now <= FAULTS_END_MS && self.rng.u32(0..one_in) == 0
    }

    fn step_stores(&mut self) {
        for shard in self.shards() {
            self.replicate(shard);
            if shard.is_some() && self.rng.u32(0..10) == 0 {
                self.replace_dead_master(shard);
            }
        }
        let names: Vec<_> = self.nodes.keys().cloned().collect();
        for name in names {
            let (crashes, returns) = (self.fault_happens(300), self.rng.u32(0..10) == 0);
            let Some(node) = self.nodes.get_mut(&name) else { continue };
            if node.running && crashes {
                // The store keeps what it has written to its disk.
                (node.running, node.crashed) = (false, true);
            } else if node.crashed && returns {
                node.start();
            }
        }
    }

    pub fn shards(&self) -> BTreeSet<Option<u32>> {
        self.nodes.values().map(|node| node.shard).collect()
    }

    /// Lets clients write to the master of a shard, and its replicas receive some of it.
    fn replicate(&mut self, shard: Option<u32>) {
        let mut nodes: Vec<_> =
            self.nodes.values_mut().filter(|node| node.shard == shard && node.running).collect();
        let Some(master) = nodes.iter_mut().find(|node| node.is_master) else { return };
        master.writes += self.rng.u64(0..3);
        let writes = master.writes;
        let acknowledged = self.acknowledged.entry(shard).or_default();
        *acknowledged = writes.max(*acknowledged);
        for node in nodes.into_iter().filter(|node| !node.is_master) {
            if self.rng.u32(0..3) > 0 {
                node.writes += self.rng.u64(0..4).min(writes - node.writes);
            }
            // A replica that lags far behind gets a full sync.
            if self.rng.u32(0..8) == 0 {
                node.writes = writes;
            }
        }
    }

    /// Elects a replica in place of a crashed master, as a cluster does by itself. What the replica has not received is
    /// lost by the crash. If the stop hook ran after the crash, the master never returns, so even a lagging replica is elected.
    fn replace_dead_master(&mut self, shard: Option<u32>) {
        let of_shard = |node: &&mut Node| node.shard == shard;
        let Some(master) =
            self.nodes.values_mut().filter(of_shard).find(|node| node.is_master && !node.running)
        else {
            return;
        };
        let (had, returns) = (master.writes, master.crashed);
        let able = |node: &&mut Node| node.running && (!returns || had - node.writes < IN_SYNC_WRITES);
        let Some(next) = self.nodes.values_mut().filter(of_shard).filter(able).max_by_key(|node| node.writes)
        else {
            return;
        };
        next.is_master = true;
        let has = next.writes;
        for node in self.nodes.values_mut().filter(of_shard) {
            node.is_master &= node.running;
            node.writes = node.writes.min(has);
        }
        self.acknowledged.insert(shard, has);
        self.coverage.replaced += 1;
    }

    fn deliver(&mut self, message: Message) -> Result<(), String> {
        match message {
            Message::Propose { by, entry } => {
                let about = match &*entry {
                    Entry::Claim { id, .. } => Some(*id),
                    Entry::Ended { id, outcome, .. } if !matches!(outcome, Outcome::NotYet(_)) => Some(*id),
                    _ => None,
                };
                let answer = self.agree(*entry)?;
                if let Some(about) = about {
                    let message = Message::Answered { to: by, about, answer };
                    self.mesh.send(&mut self.rng, self.now, message);
                }
            }
            Message::Answered { to, about, answer } => self.answered(&to, about, &answer),
        }
        Ok(())
    }

    pub fn perform(&mut self, action: &Action) -> Result<Outcome, String> {
        if self.verbose {
            println!("{:7} {} {} {:?}", self.now, action.id, action.node, action.step);
        }
        if !self.claimed.contains(&action.id) {
            return Err(format!("{action:?} is carried out without a claim"));
        }
        self.check_order(action)?;
        let one_in = if action.step == Step::Preflight { 60 } else { 25 };
        if !action.step.is_gate() && self.fault_happens(one_in) {
            // Like the agent, the sidecar reports no failure of a master that serves data which only the new release reads.
            let serves = self.transaction().may_serve(&action.node) && self.nodes[&action.node].running;
            let why = "the hook failed".into();
            return Ok(if serves { Outcome::NotYet(why) } else { Outcome::Failed(why) });
        }
        if let (Step::MoveMaster, Some(to)) = (action.step, &action.new_master) {
            return self.move_master(&action.node, to);
        }
        let shard = self.nodes.get(&action.node).and_then(|node| node.shard);
        let is_master = |node: &&Node| node.shard == shard && node.is_master && node.running;
        let master = self.nodes.values().find(is_master).map(|node| node.writes);
        let restart = self.transaction().strategy.master_restart;
        let Some(node) = self.nodes.get_mut(&action.node) else { return Err("no such node".into()) };
        let restart = restart.filter(|_| node.is_master);
        self.coverage.restarted += u64::from(restart.is_some() && node.running && action.step == Step::Stop);
        let outcome = node.carry_out(action, master, restart);
        if restart.is_some() {
            // The others follow a master that has returned to the copy of its data.
            let has = node.writes;
            self.nodes.values_mut().for_each(|other| other.writes = other.writes.min(has));
        }
        Ok(outcome)
    }

    /// Moves the master role to another node, if that has received all writes.
    fn move_master(&mut self, from: &PeerName, to: &PeerName) -> Result<Outcome, String> {
        let (Some(master), Some(next)) = (self.nodes.get(from), self.nodes.get(to)) else {
            return Err("no such node".into());
        };
        if !master.is_master {
            return Ok(Outcome::Done);
        }
        if !master.running || !next.running {
            return Ok(Outcome::NotYet("one of the two is down".into()));
        }
        if next.writes != master.writes {
            return Ok(Outcome::NotYet("the offsets are not equal".into()));
        }
        // A cluster is asked to move a role only while it is healthy.
        if master.shard.is_some() && !self.nodes.values().all(|node| node.running) {
            return Ok(Outcome::NotYet("a node is down".into()));
        }
        self.coverage.moved += 1;
        let shard = master.shard;
        for (name, node) in self.nodes.iter_mut().filter(|(_, node)| node.shard == shard) {
            node.is_master = name == to;
        }
        Ok(Outcome::Done)
    }

    fn step_operator(&mut self) -> Result<(), String> {
        if self.agreed.phase.is_over() {
            return Ok(());
        }
        let (rolls_back, pauses) = (self.fault_happens(750), self.fault_happens(500));
        let command = match (&self.agreed.paused, &self.agreed.phase) {
            (Some(_), phase) => {
                let back = !matches!(phase, Phase::RollingBack { .. }) && self.rng.u32(0..60) == 0;
                match self.rng.u32(0..20) {
                    _ if back => Command::Rollback { accept_losses: true },
                    0 => Command::Resume,
                    _ => return Ok(()),
                }
            }
            (None, Phase::Upgraded { .. }) if self.rng.bool() => Command::Finalize,
            (None, _) if rolls_back => Command::Rollback { accept_losses: true },
            (None, _) if pauses => Command::Pause,
            _ => return Ok(()),
        };
        if self.verbose {
            println!("{:7} operator: {command:?} in {}", self.now, self.agreed.phase.label());
        }
        let rollback = matches!(command, Command::Rollback { .. });
        let finalizing = self.agreed.phase == Phase::Finalizing;
        let is_one_way = self.agreed.strategy.master_restart.is_some_and(|restart| restart.is_one_way);
        let entry = Entry::Command { at: Timestamp(self.now), who: "operator".to_owned(), command };
        match self.agree(entry)? {
            EntryResponse::Rejected(_) if rollback && is_one_way => {
                self.coverage.too_late += 1;
                Ok(())
            }
            EntryResponse::Rejected(why) if rollback && !finalizing => {
                Err(format!("a rollback was rejected: {why}"))
            }
            _ => Ok(()),
        }
    }
}
