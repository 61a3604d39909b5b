//! The mesh: one agreed state, copies that lag behind it, and proposals that may take effect after their timeout.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use segue_consensus::{Consensus, ConsensusStatus, MemberStatus, ProposeError, RawReport};
use segue_core::PeerName;
use segue_upgrade::{
    compat::wire,
    state::{Entry, EntryResponse, State},
};
use tokio::sync::{oneshot, watch};

use crate::{
    checks::Seen,
    faults::Operation,
    world::{Handle, Ms, TICK, World},
};

const PROPOSE_TIME_MAX: Ms = 5000;
/// Without a limit, chance alone could exceed any bound that a scenario puts on an outage.
const SPLIT_VOTES_MAX: u32 = 4;

pub struct Mesh {
    pub state: Arc<State>,
    pub log: Vec<Entry>,
    pub leader: Option<usize>,
    /// The ticks since the last election in which no leader has emerged.
    split_votes: u32,
    members: Vec<Member>,
    /// Nodes whose gate timed out. They continue only when the operator intervenes.
    pub timed_out_gates: Vec<PeerName>,
}

struct Member {
    name: PeerName,
    state: watch::Sender<Arc<State>>,
    status: watch::Sender<Arc<ConsensusStatus>>,
    /// The leader currently published in `status`.
    leader: Option<usize>,
    report: Option<(Bytes, Ms)>,
    cut_until: Ms,
}

impl Mesh {
    pub fn new(names: &[PeerName], format: u32) -> Self {
        let mut state = State::default();
        state.format = format;
        let state = Arc::new(state);
        let member = |name: &PeerName| Member {
            name: name.clone(),
            state: watch::Sender::new(state.clone()),
            status: watch::Sender::default(),
            leader: None,
            report: None,
            cut_until: 0,
        };
        Self {
            members: names.iter().map(member).collect(),
            state,
            log: Vec::new(),
            leader: None,
            split_votes: 0,
            timed_out_gates: Vec::new(),
        }
    }

    pub fn cut(&mut self, node: usize, until: Ms) {
        self.members[node].cut_until = until;
    }

    /// Brings a member's copy of the state up to date.
    fn update(&self, node: usize) {
        let copy = &self.members[node].state;
        if !Arc::ptr_eq(&copy.borrow(), &self.state) {
            copy.send_replace(self.state.clone());
        }
    }
}

impl World {
    fn talks(&self, one: usize, other: usize) -> bool {
        let is_cut = |node: usize| self.mesh.members[node].cut_until > self.now;
        one == other || self.connects(one, other) && !is_cut(one) && !is_cut(other)
    }

    fn has_majority(&self, node: usize) -> bool {
        let voters = (0..self.names.len()).filter(|other| self.is_awake(*other) && self.talks(node, *other));
        self.is_awake(node) && voters.count() * 2 > self.names.len()
    }

    fn reaches_leader(&self, node: usize) -> bool {
        self.mesh.leader.is_some_and(|leader| self.talks(node, leader) && self.has_majority(leader))
    }

    pub fn is_in_mesh(&self, node: usize) -> bool {
        self.is_awake(node) && self.reaches_leader(node)
    }

    pub fn elect(&mut self, except: Option<usize>) {
        let able: Vec<_> =
            (0..self.names.len()).filter(|node| Some(*node) != except && self.has_majority(*node)).collect();
        self.mesh.leader = self.rng.choice(able).or(except);
        self.mesh.split_votes = 0;
    }

    pub fn tick_mesh(&mut self) {
        match self.mesh.leader {
            Some(leader) if !self.has_majority(leader) => self.mesh.leader = None,
            None if self.rng.bool() || self.mesh.split_votes >= SPLIT_VOTES_MAX => self.elect(None),
            None => self.mesh.split_votes += 1,
            Some(_) => {}
        }
        self.update_members();
        // Only the time in the mesh counts towards the deadline for reporting a new release.
        for at in 0..self.servers.len() {
            if !self.is_in_mesh(at) {
                self.servers[at].changed_at += TICK;
            }
        }
    }

    /// Updates each member's view of the mesh. A frozen sidecar keeps its stale state, and may still believe that it is the leader.
    fn update_members(&mut self) {
        for node in 0..self.names.len() {
            let leader = self.mesh.leader.filter(|_| self.is_in_mesh(node));
            if leader.is_some() {
                self.mesh.update(node);
            }
            if self.is_awake(node) && self.mesh.members[node].leader != leader {
                self.mesh.members[node].leader = leader;
                let member =
                    |name: &PeerName| MemberStatus { name: name.clone(), votes: true, reachable: true };
                self.mesh.members[node].status.send_replace(Arc::new(ConsensusStatus {
                    leads: leader == Some(node),
                    leader: leader.map(|leader| self.names[leader].clone()),
                    members: self.names.iter().map(member).collect(),
                    ..ConsensusStatus::default()
                }));
            }
        }
    }

    fn receive(&mut self, node: usize, entry: Entry, answer: oneshot::Sender<EntryResponse>) {
        if !self.reaches_leader(node) {
            if !answer.is_closed() || self.rng.u8(..4) > 0 {
                // A host that loses power also loses what it has yet to send.
                let boots = self.sidecars[node].boots;
                self.after(TICK, move |world| {
                    if world.sidecars[node].boots == boots {
                        world.receive(node, entry, answer);
                    }
                });
            }
            return;
        }
        if matches!(entry, Entry::Register(_)) && answer.is_closed() {
            self.seen.insert(Seen::RegisteredLate);
        }
        let response = match entry {
            Entry::RaiseFormat { .. } | Entry::RequireFormat { .. } => {
                EntryResponse::Rejected("the run's level is that of its oldest sidecar".to_owned())
            }
            entry => self.agree(entry),
        };
        for other in 0..self.names.len() {
            if other == node || self.is_in_mesh(other) && self.rng.u8(..8) > 0 {
                self.mesh.update(other);
            }
        }
        drop(answer.send(response));
    }
}

#[async_trait]
impl Consensus<State> for Handle {
    async fn propose(&self, entry: Entry) -> Result<EntryResponse, ProposeError> {
        let (answer, answered) = oneshot::channel();
        {
            let (mut world, node) = (self.lock(), self.node);
            let is_routine =
                matches!(entry, Entry::Register(_) | Entry::Observe { .. }) || wire::decode(&entry).is_some();
            let delay = if is_routine { 0 } else { world.operate(Operation::Propose, node, node) };
            world.after(2 + delay, move |world| world.receive(node, entry, answer));
        }
        let response = self.timeout(PROPOSE_TIME_MAX, answered).await.and_then(Result::ok);
        response.ok_or(ProposeError::TimedOut(Duration::from_millis(PROPOSE_TIME_MAX)))
    }

    fn state(&self) -> watch::Receiver<Arc<State>> {
        self.lock().mesh.members[self.node].state.subscribe()
    }

    fn status(&self) -> watch::Receiver<Arc<ConsensusStatus>> {
        self.lock().mesh.members[self.node].status.subscribe()
    }

    async fn transfer_leadership(&self) -> Result<(), ProposeError> {
        let mut world = self.lock();
        if world.mesh.leader == Some(self.node) {
            world.elect(Some(self.node));
            world.update_members();
        }
        Ok(())
    }

    fn publish_report(&self, report: Bytes) {
        let mut world = self.lock();
        if world.mesh.leader.is_none() || world.reaches_leader(self.node) {
            world.mesh.members[self.node].report = Some((report, world.now));
        }
    }

    fn reports(&self) -> Vec<RawReport> {
        let world = self.lock();
        let report = |(at, member): (usize, &Member)| {
            let (body, sent_at) =
                member.report.clone().filter(|_| at == self.node || world.reaches_leader(self.node))?;
            Some(RawReport {
                node: member.name.clone(),
                body,
                age: Duration::from_millis(world.now - sent_at),
            })
        };
        world.mesh.members.iter().enumerate().filter_map(report).collect()
    }

    async fn stop(&self) {}
}
