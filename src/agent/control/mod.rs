//! The admin API's interface to the upgrade, for reading this node's view of it and proposing changes.

pub(crate) mod hand_over;
pub(crate) mod members;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use futures_util::future::join_all;
use segue_api::{
    cause_code::CauseCode,
    remarks::{PlannedCheck, Remarks},
    report::Tally,
    settings::NodeSettings,
    upgrade::UpgradeNode,
};
use segue_config::upgrade::with_restart;
use segue_consensus::{ConsensusStatus, ProposeError};
use segue_core::{PeerName, Release};
use segue_store::{
    control::ManagerProcess,
    driver::{ClusterNode, JOIN_REMEDY},
};
use segue_upgrade::{
    format,
    plan::{Command, options::Options},
    request::StrategyOverride,
    roles::TIMERS,
    state::{Entry, EntryResponse, NodeRecord, State, added::AddedEntry},
    steps::Timestamp,
    strategy::{MasterRestart, UpgradeStrategy},
    topology::{NodeView, Role, Topology},
    transaction::Transaction,
};

use super::{Agent, leader};
use crate::{mesh::shards, reports::traffic};

// The simulation runs the leader's rounds without an agent.
pub use super::leader::{Observer, Round, would_tick};
pub use crate::mesh::report::{NodeReport, ReceivedReport, StoreReport};

/// How long a loss counted by one sidecar takes to reach the agreed state. Polling, reporting and the leader's processing of
/// reports each happen once a second.
const LOSSES_KNOWN_AFTER: Duration = Duration::from_secs(3);

/// Operator access to the cluster-wide upgrade. Only the async methods may wait.
#[async_trait]
pub trait UpgradeControl: Send + Sync + 'static {
    /// Returns the name of this node.
    fn node(&self) -> PeerName;

    fn now(&self) -> Timestamp;

    /// Returns the local copy of the agreed state, which may lag behind.
    fn state(&self) -> Arc<State>;

    fn consensus_status(&self) -> Arc<ConsensusStatus>;

    /// Returns the upgrade strategy from this node's config. It applies to upgrades started through this node.
    fn strategy(&self) -> UpgradeStrategy;

    /// Returns the current topology of all nodes that run a server. An upgrade started through this node uses it as its initial
    /// topology.
    ///
    /// # Errors
    /// The topology is not available on this node. The message explains why, worded for an operator.
    fn topology(&self) -> Result<Topology, String>;

    /// Returns the transaction options for an upgrade started through this node, such as whether the original master gets its
    /// role back at the end. Returns `None` if no options apply.
    async fn options(&self, _rules: &StrategyOverride, _topology: &Topology) -> Option<Options> {
        None
    }

    /// Refreshes the local copy of the other nodes' status reports. Returns false on failure.
    async fn fetch_reports(&self) -> bool {
        true
    }

    /// Waits briefly until the assessment of a rollback reflects this node's translation settings.
    #[doc(hidden)]
    async fn await_assessed_translation(&self) {}

    /// Fills in `nodes` with details that come from their latest status reports rather than from the agreed state.
    fn add_reported(&self, _nodes: &mut [UpgradeNode]) {}

    /// Returns the settings of each sidecar that reports them.
    #[doc(hidden)]
    fn node_settings(&self) -> BTreeMap<PeerName, NodeSettings> {
        BTreeMap::new()
    }

    /// Returns each node's traffic statistics for its most recent upgrade.
    fn tallies(&self) -> BTreeMap<PeerName, Tally> {
        BTreeMap::new()
    }

    /// Returns the peers that run an older release and are missing content because it was dropped in translation. The list comes
    /// from the nodes' status reports.
    fn lacking(&self) -> Vec<PeerName> {
        Vec::new()
    }

    /// Returns descriptions of the managers (such as Sentinels) that this node has discovered and that can also choose the
    /// master.
    fn managers(&self) -> Vec<String> {
        Vec::new()
    }

    /// Describes how a switchover in this upgrade affects clients. Returns `None` if operators need no warning.
    #[doc(hidden)]
    fn effect_on_clients(&self, _transaction: &Transaction) -> Option<&'static str> {
        None
    }

    /// Queries the manager processes (such as Sentinels) that this node has discovered.
    #[doc(hidden)]
    async fn manager_processes(&self) -> Vec<ManagerProcess> {
        Vec::new()
    }

    /// Makes this node's quick checks for a plan, and returns those that don't pass.
    #[doc(hidden)]
    async fn failing_checks(&self, _plan: &Transaction, _waived: &[CauseCode]) -> Vec<PlannedCheck> {
        Vec::new()
    }

    /// Adds the applications' routes to the remarks on a plan, with the checks that they fail.
    #[doc(hidden)]
    async fn add_routes(&self, _plan: &Transaction, _waived: &[CauseCode], _remarks: &mut Remarks) {}

    /// Returns the terms on which the master could be restarted in place, or `None` if it might lose its data.
    #[doc(hidden)]
    fn master_restart(&self) -> Option<MasterRestart> {
        None
    }

    /// Lists the modules that the servers currently have loaded and that `release` does not bundle.
    fn modules_to_load(&self, _release: &Release) -> Vec<String> {
        Vec::new()
    }

    /// Removes a permanently lost node from the agreed state. `who` is recorded as the author.
    ///
    /// # Errors
    /// Same as [`Self::propose`].
    #[doc(hidden)]
    async fn forget(&self, _who: String, _node: PeerName) -> Result<EntryResponse, ProposeError> {
        Err(ProposeError::Failed("this sidecar can't drop nodes".to_owned()))
    }

    /// Records in the running upgrade that `segue hand-over` is about to move this node's role, or that it `is_over`.
    ///
    /// # Errors
    /// Same as [`Self::propose`].
    #[doc(hidden)]
    async fn note_hand_over(&self, _is_over: bool) -> Result<EntryResponse, ProposeError> {
        Err(ProposeError::Failed("this sidecar can't record a hand-over".to_owned()))
    }

    /// Waives checks for the running upgrade, or proposes `start` with those waivers.
    ///
    /// # Errors
    /// Same as [`Self::propose`].
    #[doc(hidden)]
    async fn waive(
        &self,
        _who: String,
        _checks: Vec<CauseCode>,
        _start: Option<Entry>,
    ) -> Result<EntryResponse, ProposeError> {
        Err(ProposeError::Failed("this sidecar can't waive checks".to_owned()))
    }

    /// Proposes a change to the agreed state.
    ///
    /// # Errors
    /// The proposal was not confirmed, so the entry may or may not have been committed.
    async fn propose(&self, entry: Entry) -> Result<EntryResponse, ProposeError>;
}

#[async_trait]
impl UpgradeControl for Agent {
    fn node(&self) -> PeerName {
        self.node.clone()
    }

    fn now(&self) -> Timestamp {
        Agent::now(self)
    }

    fn state(&self) -> Arc<State> {
        Agent::state(self)
    }

    fn consensus_status(&self) -> Arc<ConsensusStatus> {
        let status = self.consensus.status().borrow().clone();
        Arc::new(self.steady_status((*status).clone()))
    }

    fn strategy(&self) -> UpgradeStrategy {
        self.config().upgrade.as_ref().map(|upgrade| upgrade.strategy.clone()).unwrap_or_default()
    }

    fn topology(&self) -> Result<Topology, String> {
        let state = Agent::state(self);
        let status = self.consensus.status().borrow().clone();
        if let Some(why) = &status.failed {
            return Err(format!("this sidecar is out of the mesh: {why}"));
        }
        if status.leader.is_none() {
            return Err("the mesh has no leader: see segue upgrade explain".to_owned());
        }
        let reports = self.idle_reports();
        let mut topology = if status.leads {
            leader::topology(&reports, &state, self.lag_bytes_max(), self.now())
        } else {
            registered_topology(&state, &status, self.clock.time_of_day())
        };
        shards::place(&mut topology, &self.shards.get(), None);
        let cluster = self.driver.as_ref().and_then(|driver| driver.cluster());
        shards::check_placed(&topology, cluster.map_or(JOIN_REMEDY, |cluster| cluster.join_remedy()))?;
        // The level rises when an upgrade starts, if all members know it.
        let members = self.members(&state);
        if state.format >= format::MANAGERS || state.too_old_for(format::MANAGERS, &members).is_none() {
            leader::mark_manager_hosts(&mut topology, &reports, None);
        }
        Ok(topology)
    }

    async fn options(&self, rules: &StrategyOverride, topology: &Topology) -> Option<Options> {
        let config = self.config();
        let fixed = config.upgrade.as_ref().map(|upgrade| upgrade.fixed_limits).unwrap_or_default();
        let returns = rules.return_master.unwrap_or_else(|| self.returns_master(topology));
        let is_replica = |node: &PeerName| topology.members.contains_key(node) && !topology.is_master(node);
        let follows = self.sources(topology).await;
        // A chain counts only if it leads to the master.
        let leads_up = |node| {
            std::iter::successors(Some(node), |current| follows.get(*current))
                .take(follows.len() + 1)
                .any(|source| topology.is_master(source))
        };
        let chained =
            follows.iter().filter(|(node, source)| is_replica(node) && is_replica(source) && leads_up(*node));
        let chained = chained.map(|(node, source)| (node.clone(), source.clone())).collect();
        let cluster = self.driver.as_ref().and_then(|driver| driver.cluster());
        Some(Options {
            steps_follow_progress: !fixed.step && rules.step_time_max_ms.is_none(),
            gates_follow_progress: !fixed.gate && rules.gate_time_max_ms.is_none(),
            return_to: topology.masters().into_values().flatten().filter(|_| returns).cloned().collect(),
            empty_masters: cluster.iter().flat_map(|cluster| cluster.empty_masters()).collect(),
            sources: chained,
            absences_ms: self.absences_ms(topology).await,
            ..Options::default()
        })
    }

    async fn fetch_reports(&self) -> bool {
        self.consensus.fetch_reports(None).await
    }

    async fn await_assessed_translation(&self) {
        super::evidence::await_translation(self).await;
    }

    fn node_settings(&self) -> BTreeMap<PeerName, NodeSettings> {
        let mut all = self.supplements();
        all.insert(self.node.clone(), self.own_supplement());
        all.into_iter().filter_map(|(node, supplement)| Some((node, supplement.settings?))).collect()
    }

    fn add_reported(&self, nodes: &mut [UpgradeNode]) {
        self.add_findings(nodes);
        traffic::add_replication(nodes, &self.idle_reports());
    }

    fn tallies(&self) -> BTreeMap<PeerName, Tally> {
        self.idle_reports()
            .into_iter()
            .filter_map(|received| Some((received.node, received.report.traffic?.tally?)))
            .collect()
    }

    fn lacking(&self) -> Vec<PeerName> {
        let reports = self.idle_reports().into_iter().filter(|received| received.is_fresh);
        let lacking: BTreeSet<PeerName> = reports.flat_map(|received| received.report.lacking).collect();
        lacking.into_iter().collect()
    }

    fn managers(&self) -> Vec<String> {
        let managers = self.driver.as_ref().map(|driver| driver.managers().known()).unwrap_or_default();
        managers.into_iter().map(|manager| manager.description).collect()
    }

    fn effect_on_clients(&self, transaction: &Transaction) -> Option<&'static str> {
        // A witness has neither rules nor a view of the managers.
        self.driver.as_ref()?;
        self.client_route(transaction).effect()
    }

    async fn manager_processes(&self) -> Vec<ManagerProcess> {
        let Some(driver) = &self.driver else { return Vec::new() };
        driver.managers().set_login(self.config().node.sentinel_login.as_ref());
        driver.managers().processes().await
    }

    async fn failing_checks(&self, plan: &Transaction, waived: &[CauseCode]) -> Vec<PlannedCheck> {
        self.check_plan(plan, waived).await
    }

    async fn add_routes(&self, plan: &Transaction, waived: &[CauseCode], remarks: &mut Remarks) {
        self.plan_routes(plan, waived, remarks).await;
    }

    fn master_restart(&self) -> Option<MasterRestart> {
        self.config().upgrade.clone().and_then(|upgrade| with_restart(upgrade).strategy.master_restart)
    }

    fn modules_to_load(&self, release: &Release) -> Vec<String> {
        self.environment.modules_to_load(release)
    }

    async fn forget(&self, who: String, node: PeerName) -> Result<EntryResponse, ProposeError> {
        self.forget_node(who, node).await
    }

    async fn note_hand_over(&self, is_over: bool) -> Result<EntryResponse, ProposeError> {
        self.record_hand_over(is_over).await
    }

    async fn waive(
        &self,
        who: String,
        checks: Vec<CauseCode>,
        start: Option<Entry>,
    ) -> Result<EntryResponse, ProposeError> {
        let state = Agent::state(self);
        if start.is_none() && state.running().is_none() {
            return Ok(EntryResponse::Rejected(
                "no upgrade is running: add --waive to segue upgrade start".to_owned(),
            ));
        }
        let level = if start.is_some() { self.raise_format(None).await } else { state.format };
        if level < format::FACTS {
            return Ok(EntryResponse::Rejected(format::TOO_OLD_FOR_WAIVERS.to_owned()));
        }
        let entry = AddedEntry::Waive { who, checks, start: start.map(Box::new) }.wrap(Agent::now(self));
        UpgradeControl::propose(self, entry.map_err(|error| ProposeError::Failed(error.to_string()))?).await
    }

    async fn propose(&self, mut entry: Entry) -> Result<EntryResponse, ProposeError> {
        match &entry {
            Entry::StartWith { start, options } if self.raise_format(None).await < format::OPTIONS => {
                if !options.return_to.is_empty() || !options.empty_masters.is_empty() {
                    return Ok(EntryResponse::Rejected(format::TOO_OLD_FOR_OPTIONS.to_owned()));
                }
                entry = (**start).clone();
            }
            Entry::Start { .. } => {
                self.raise_format(None).await;
            }
            // Older sidecars could not read the entry.
            Entry::Translate { change, .. }
                if change.for_s.is_some() && self.raise_format(None).await < format::TERMS =>
            {
                return Ok(EntryResponse::Rejected(format::TOO_OLD_FOR_TERMS.to_owned()));
            }
            // Content that a client has written a moment ago may prevent the rollback.
            Entry::Command { command: Command::Rollback { accept_losses: false }, .. } => {
                self.clock.sleep(LOSSES_KNOWN_AFTER).await;
            }
            _ => {}
        }
        self.report_clock().await;
        self.consensus.propose(entry).await
    }
}

impl Agent {
    /// Returns the setting `return_master`, which a witness takes from the other nodes. If none reports it, the role returns: that
    /// costs one switchover, whereas the opposite mistake cuts off the clients of a fixed address.
    fn returns_master(&self, topology: &Topology) -> bool {
        if let Some(upgrade) = &self.config().upgrade {
            return upgrade.return_master;
        }
        let reported = self.node_settings().values().filter_map(|settings| settings.returns_master).max();
        reported.unwrap_or_else(|| {
            let state = Agent::state(self);
            !topology.has_shards() && state.common_format(&self.members(&state)) >= format::OPTIONS
        })
    }

    /// Returns the node from which each replica replicates. Outside an upgrade, a report can be 10 s old, so the servers' own
    /// answers override the reports. In a large cluster, only replicas that are reported as chained are queried.
    async fn sources(&self, topology: &Topology) -> BTreeMap<PeerName, PeerName> {
        if topology.has_shards() {
            return BTreeMap::new();
        }
        let reports = self.idle_reports().into_iter().filter(|received| received.is_fresh);
        let mut sources: BTreeMap<_, _> =
            reports.filter_map(|received| Some((received.node, received.report.follows?))).collect();
        let mut queries = Vec::new();
        for (node, source) in &sources {
            if !topology.is_large() || !topology.is_master(source) {
                queries.push(async move { Some((node.clone(), self.observed_source(node).await?)) });
            }
        }
        let observed = join_all(queries).await;
        sources.extend(observed.into_iter().flatten());
        sources
    }

    /// Queries a node's server for its source. Returns `None` for a loopback address, which only that node's sidecar can interpret.
    async fn observed_source(&self, node: &PeerName) -> Option<PeerName> {
        let status = self.probe(self.driver.as_deref()?, node).await?;
        if status.follows.as_ref()?.is_loopback() {
            return None;
        }
        self.followed_node(&status)
    }

    /// Estimates how long each node's server will be down for its restart. Large clusters get no estimates, because every sidecar
    /// has to store them.
    async fn absences_ms(&self, topology: &Topology) -> BTreeMap<PeerName, u64> {
        let Some(upkeep) = self.upkeep().filter(|_| !topology.is_large()) else { return BTreeMap::new() };
        let estimate = async |(node, store): ClusterNode| {
            let time = self.clock.timeout(TIMERS.probe, upkeep.restart_time(&store)).await??;
            Some((node, time.as_millis().try_into().ok()?))
        };
        let stores = self.stores().into_iter().filter(|(node, _)| topology.members.contains_key(node));
        join_all(stores.map(estimate).collect::<Vec<_>>()).await.into_iter().flatten().collect()
    }

    /// Raises the agreed state's format level to the highest one that all mesh members except `leaving` support, and returns the
    /// resulting level. This is called only when an upgrade starts or a log entry requires a higher level, so that until then an
    /// operator can still downgrade Segue.
    pub(crate) async fn raise_format(&self, leaving: Option<&PeerName>) -> u32 {
        let state = Agent::state(self);
        if state.format >= format::NEWEST {
            return state.format;
        }
        let mut members = self.members(&state);
        members.retain(|member| Some(member) != leaving);
        let level = state.common_format(&members);
        if let Some(member) = state.too_old_for(state.format.max(level) + 1, &members) {
            tracing::info!(
                member = &**member,
                level,
                "this member's sidecar does not know higher format levels"
            );
        }
        if level <= state.format {
            return state.format;
        }
        let at = Agent::now(self);
        let raise = match level {
            ..format::REQUIRED => Entry::RaiseFormat { at, format: level, members },
            _ => Entry::RequireFormat { at, format: level, members },
        };
        match self.consensus.propose(raise).await {
            Ok(EntryResponse::Done) => {
                tracing::info!(level, "the format level was raised");
                return level;
            }
            Ok(EntryResponse::Rejected(why)) => tracing::info!(why, "the format level stays"),
            Ok(EntryResponse::Stale) => tracing::info!("the format level stays: it was raised already"),
            Err(error) => tracing::warn!(%error, "the format level stays"),
        }
        state.format
    }

    /// Returns the participating sidecars: all mesh members, plus registered nodes that are listed in this node's config.
    fn members(&self, state: &State) -> BTreeSet<PeerName> {
        let config = self.config();
        let peers: BTreeSet<_> = config.peers.iter().map(|peer| &peer.id).collect();
        let is_configured = |node: &&PeerName| **node == self.node || peers.contains(node);
        let registered = state.nodes.keys().filter(is_configured).cloned();
        let status = self.consensus.status().borrow().clone();
        registered.chain(status.members.iter().map(|member| member.name.clone())).collect()
    }
}

/// Builds a topology from the node records in the agreed state. It is used on sidecars other than the leader, which don't receive
/// every node's status report. Replication offsets stay at zero until the leader proposes its next topology.
fn registered_topology(state: &State, status: &ConsensusStatus, now: Timestamp) -> Topology {
    let unreachable: BTreeSet<_> =
        status.members.iter().filter(|member| !member.reachable).map(|member| &member.name).collect();
    let view = |(position, node): (usize, &NodeRecord)| {
        let view = NodeView {
            number: node.number.or(u32::try_from(position).ok()).unwrap_or(u32::MAX),
            role: if node.master == Some(true) { Role::Master } else { Role::Secondary },
            reachable: node.master.is_some() && !unreachable.contains(&node.node),
            in_sync: node.in_sync,
            offset: 0,
            shard: None,
            hosts_manager: false,
        };
        (node.node.clone(), view)
    };
    let stores = state.nodes.values().filter(|node| node.store.is_some());
    Topology { members: stores.enumerate().map(view).collect(), seen_at: now, ..Topology::default() }
}
