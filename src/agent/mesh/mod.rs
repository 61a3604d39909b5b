//! [`Mesh`], through which every part of the agent reads the agreed state and the nodes' reports, and proposes changes.

mod actions;
mod clocks;
pub mod report;
mod reports;
pub mod supplement;

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use segue_consensus::{Consensus, ConsensusStatus, ProposeError};
use segue_core::PeerName;
use segue_upgrade::{
    compat::{FormatRules, wire},
    journal::Measurement,
    state::{Entry, EntryResponse, State, proposal::Proposal},
    steps::Timestamp,
};
use tokio::sync::watch;

use crate::{PERIOD, environment::clock::UpgradeClock, mesh::report::NodeReport, node::Node};

/// How far the wall-clock time in the agreed state may drift from this host's clock before a correction is proposed.
const DRIFT_MS_MAX: u64 = 2000;

/// Timeout for a leadership transfer. It can be short because no upgrade step depends on the transfer.
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(5);

pub(crate) struct Mesh {
    node: Arc<Node>,
    pub consensus: Arc<dyn Consensus<State>>,
    /// This node's latest status report.
    pub own_report: watch::Sender<Option<Arc<NodeReport>>>,
    upgrade_clock: UpgradeClock,
    is_current: AtomicBool,
    /// Set once this process has checked the agreed time against its own wall clock.
    has_compared_clock: AtomicBool,
}

impl Mesh {
    pub fn new(node: Arc<Node>, consensus: Arc<dyn Consensus<State>>) -> Self {
        Self {
            node,
            consensus,
            own_report: watch::Sender::new(None),
            upgrade_clock: UpgradeClock::default(),
            is_current: AtomicBool::new(false),
            has_compared_clock: AtomicBool::new(false),
        }
    }

    pub fn states(&self) -> watch::Receiver<Arc<State>> {
        self.consensus.state()
    }

    pub fn status(&self) -> Arc<ConsensusStatus> {
        self.consensus.status().borrow().clone()
    }

    /// Waits until the local copy of the state meets a condition. Returns false after `time_max`, or if the mesh has stopped.
    pub async fn await_state(&self, time_max: Duration, holds: impl Fn(&State) -> bool) -> bool {
        let mut states = self.states();
        let met = async { states.wait_for(|state| holds(state)).await.is_ok() };
        self.node.clock.timeout(time_max, met).await == Some(true)
    }

    /// Waits for the next change of the state, but no longer than [`PERIOD`]. Returns false once the mesh has stopped.
    pub async fn next_round(&self, states: &mut watch::Receiver<Arc<State>>) -> bool {
        !matches!(self.node.clock.timeout(PERIOD, states.changed()).await, Some(Err(_)))
    }

    /// Notes that the state includes an entry of this process. Returns false if that was known.
    pub fn set_current(&self) -> bool {
        !self.is_current.swap(true, Relaxed)
    }

    /// Returns the local copy of the agreed state, which may lag behind.
    pub fn state(&self) -> Arc<State> {
        self.states().borrow().clone()
    }

    /// Returns the current time on the upgrade's clock. See [`UpgradeClock`].
    pub fn now(&self) -> Timestamp {
        self.upgrade_clock.now(&self.state(), &*self.node.clock)
    }

    /// Returns whether the local copy of the agreed state includes everything that was committed before this process started.
    pub fn is_current(&self) -> bool {
        self.is_current.load(Relaxed)
    }

    pub fn rules(&self) -> FormatRules {
        FormatRules::of_mesh(&self.state())
    }

    /// Proposes something in the form that all members can read. If there is none, the response says so.
    pub async fn propose(&self, proposal: impl Into<Proposal>) -> Result<EntryResponse, ProposeError> {
        self.propose_under(self.rules(), proposal.into()).await
    }

    /// Like [`Self::propose`], with the result of [`Self::raise_format`], which the local copy of the state may still lack.
    pub async fn propose_under(
        &self,
        rules: FormatRules,
        proposal: Proposal,
    ) -> Result<EntryResponse, ProposeError> {
        let is_registration = matches!(proposal, Proposal::Reregister { .. });
        let entry = match wire::encode(proposal, rules, self.now()) {
            Ok(entry) => entry,
            Err(response) => return Ok(response),
        };
        if !is_registration && !matches!(entry, Entry::Register(_)) {
            self.report_clock().await;
        }
        let response = self.consensus.propose(entry).await;
        if let Err(error) = &response
            && let Some(unsaid) = self.node.log_allowed("not agreed")
        {
            tracing::warn!(%error, unsaid, "the sidecars did not agree on an entry of the upgrade; trying again");
        }
        response
    }

    pub async fn journal(&self, measurement: Measurement) {
        let _logged = self.propose(Proposal::Measured { node: self.node.name.clone(), measurement }).await;
    }

    /// Proposes a correction if the wall-clock time in the agreed state has drifted from this host's clock. Because host clocks
    /// differ, only the leader does this regularly. Other sidecars do it once, before proposing their first log entry.
    pub async fn report_clock(&self) {
        let state = self.state();
        let Some(running) = state.running().filter(|running| running.follows_servers()) else { return };
        let is_first = !self.has_compared_clock.swap(true, Relaxed);
        let at = self.now();
        let time_of_day = self.node.clock.time_of_day();
        let has_drifted = running.time_of_day(at).0.abs_diff(time_of_day.0) > DRIFT_MS_MAX;
        if has_drifted
            && (is_first || self.leads())
            && let Ok(entry) = wire::encode(Proposal::Clock { time_of_day }, FormatRules::of_mesh(&state), at)
            && self.consensus.propose(entry).await.is_err()
        {
            self.has_compared_clock.store(false, Relaxed);
        }
    }

    pub fn leads(&self) -> bool {
        self.status().leads
    }

    /// Transfers mesh leadership to another node before this node is upgraded.
    pub async fn yield_leadership(&self) {
        if !self.leads() {
            return;
        }
        let transferred =
            self.node.clock.timeout(TRANSFER_TIME_MAX, self.consensus.transfer_leadership()).await;
        match transferred.unwrap_or(Err(ProposeError::TimedOut(TRANSFER_TIME_MAX))) {
            Ok(()) => tracing::info!("leadership of the mesh transferred to another node"),
            Err(error) => tracing::warn!(%error, "the leadership of the mesh stays with this node"),
        }
    }

    /// Records how long a switchover paused writes, if this is the upgrade's longest pause so far.
    pub async fn record_pause(&self, pause: Duration) {
        let state = self.state();
        let pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
        let longest_ms = state.running().and_then(|running| running.longest_pause_ms);
        if Some(pause_ms) > longest_ms {
            let _logged = self.propose(Entry::Paused { at: self.now(), pause_ms }).await;
        }
    }

    /// Raises the agreed state's format level to the highest one that all mesh members except `leaving` support, and returns the
    /// resulting rules. This is called only when an upgrade starts or a log entry requires a higher level, so that until then an
    /// operator can still downgrade Segue.
    pub async fn raise_format(&self, leaving: Option<&PeerName>) -> FormatRules {
        let state = self.state();
        let present = FormatRules::of_mesh(&state);
        if present >= FormatRules::NEWEST {
            return present;
        }
        let mut members = self.members(&state);
        members.retain(|member| Some(member) != leaving);
        let common = FormatRules::common(&state, &members);
        let level = common.level();
        if let Some(member) = present.max(common).first_limiting(&state, &members) {
            tracing::info!(
                member = &**member,
                level,
                "this member's sidecar does not know higher format levels"
            );
        }
        if common <= present {
            return present;
        }
        match self.consensus.propose(wire::raise(common, members, self.now())).await {
            Ok(EntryResponse::Done) => {
                tracing::info!(level, "the format level was raised");
                return common;
            }
            Ok(EntryResponse::Rejected(why)) => tracing::info!(why, "the format level stays"),
            Ok(EntryResponse::Stale) => tracing::info!("the format level stays: it was raised already"),
            Err(error) => tracing::warn!(%error, "the format level stays"),
        }
        present
    }

    /// Returns the participating sidecars: all mesh members, plus registered nodes that are listed in this node's config.
    pub fn members(&self, state: &State) -> BTreeSet<PeerName> {
        let config = self.node.config();
        let peers: BTreeSet<_> = config.peers.iter().map(|peer| &peer.id).collect();
        let is_configured = |node: &&PeerName| **node == self.node.name || peers.contains(node);
        let registered = state.nodes.keys().filter(is_configured).cloned();
        let status = self.status();
        registered.chain(status.members.iter().map(|member| member.name.clone())).collect()
    }
}
