//! Observes the cluster for an upgrade that is about to be planned.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use segue_api::standby::StandbyChoice;
use segue_consensus::ConsensusStatus;
use segue_core::PeerName;
use segue_store::driver::{ClusterNode, JOIN_REMEDY};
use segue_upgrade::{
    compat::{Feature, FormatRules, wire::TOO_OLD_FOR_STANDBYS},
    plan::options::Options,
    request::StrategyOverride,
    roles::TIMERS,
    standby,
    state::{NodeRecord, State},
    steps::Timestamp,
    topology::{NodeView, Role, Topology},
    transaction::Transaction,
};

use crate::{
    leader::{self, shards},
    mesh::{Mesh, report::ReceivedReport},
    node::Node,
};

/// Returns the topology with which an upgrade would start.
pub fn topology(node: &Node, mesh: &Mesh) -> Result<Topology, String> {
    let state = mesh.state();
    let status = mesh.status();
    if let Some(why) = &status.failed {
        return Err(format!("this sidecar is out of the mesh: {why}"));
    }
    if status.leader.is_none() {
        return Err("the mesh has no leader: see segue upgrade explain".to_owned());
    }
    let reports = mesh.idle_reports();
    let mut topology = if status.leads {
        leader::topology(&reports, &state, node.lag_bytes_max(), mesh.now())
    } else {
        registered_topology(&state, &status, node.clock.time_of_day())
    };
    shards::place(&mut topology, &node.shards.get(), None);
    let cluster = node.driver.as_ref().and_then(|driver| driver.cluster());
    shards::check_placed(&topology, cluster.map_or(JOIN_REMEDY, |cluster| cluster.join_remedy()))?;
    // The level rises when an upgrade starts, if all members know it.
    let members = mesh.members(&state);
    if FormatRules::of_mesh(&state).max(FormatRules::common(&state, &members)).has(Feature::ManagerHosts) {
        leader::mark_manager_hosts(&mut topology, &reports, None);
    }
    Ok(topology)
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

pub async fn options(node: &Node, mesh: &Mesh, rules: &StrategyOverride, topology: &Topology) -> Options {
    let config = node.config();
    let fixed = config.upgrade.as_ref().map(|upgrade| upgrade.fixed_limits).unwrap_or_default();
    let returns = rules.return_master.unwrap_or_else(|| returns_master(node, mesh, topology));
    let is_replica = |name: &PeerName| topology.members.contains_key(name) && !topology.is_master(name);
    let follows = sources(node, mesh, topology).await;
    // A chain counts only if it leads to the master.
    let leads_up = |node| {
        std::iter::successors(Some(node), |current| follows.get(*current))
            .take(follows.len() + 1)
            .any(|source| topology.is_master(source))
    };
    let chained =
        follows.iter().filter(|(node, source)| is_replica(node) && is_replica(source) && leads_up(*node));
    let chained = chained.map(|(node, source)| (node.clone(), source.clone())).collect();
    let cluster = node.driver.as_ref().and_then(|driver| driver.cluster());
    let masters = topology.masters().into_values().flatten().cloned();
    Options {
        steps_follow_progress: !fixed.step && rules.step_time_max_ms.is_none(),
        gates_follow_progress: !fixed.gate && rules.gate_time_max_ms.is_none(),
        return_to: if returns { masters.collect() } else { Default::default() },
        empty_masters: cluster.iter().flat_map(|cluster| cluster.empty_masters()).collect(),
        sources: chained,
        absences_ms: absences_ms(node, topology).await,
        ..Options::default()
    }
}

pub fn standbys(
    mesh: &Mesh,
    plan: &Transaction,
    choice: &StandbyChoice,
) -> Result<BTreeSet<PeerName>, String> {
    let StandbyChoice::Among(named) = choice else { return Ok(BTreeSet::new()) };
    let state = mesh.state();
    if !FormatRules::common(&state, &mesh.members(&state)).has(Feature::Relief) {
        return Err(TOO_OLD_FOR_STANDBYS.to_owned());
    }
    let is_reserve =
        |received: &ReceivedReport| received.report.store.as_ref().is_some_and(|store| store.is_reserve);
    let reserves = mesh.idle_reports().into_iter().filter(is_reserve).map(|received| received.node);
    standby::choice::choose(plan, named, &reserves.collect())
}

/// Returns the setting `return_master`, which a witness takes from the other nodes. If none reports it, the role returns: that
/// costs one switchover, whereas the opposite mistake cuts off the clients of a fixed address.
fn returns_master(node: &Node, mesh: &Mesh, topology: &Topology) -> bool {
    if let Some(upgrade) = &node.config().upgrade {
        return upgrade.return_master;
    }
    let reported = mesh.supplements().into_values().filter_map(|other| other.settings?.returns_master).max();
    reported.unwrap_or_else(|| {
        let state = mesh.state();
        !topology.has_shards() && FormatRules::common(&state, &mesh.members(&state)).has(Feature::Options)
    })
}

/// Returns the node from which each replica replicates. Outside an upgrade, a report can be 10 s old, so the servers' own
/// answers override the reports. In a large cluster, only replicas that are reported as chained are queried.
async fn sources(node: &Node, mesh: &Mesh, topology: &Topology) -> BTreeMap<PeerName, PeerName> {
    if topology.has_shards() {
        return BTreeMap::new();
    }
    let reports = mesh.idle_reports().into_iter().filter(|received| received.is_fresh);
    let mut sources: BTreeMap<_, _> =
        reports.filter_map(|received| Some((received.node, received.report.follows?))).collect();
    let mut queries = Vec::new();
    for (replica, source) in &sources {
        if !topology.is_large() || !topology.is_master(source) {
            queries.push(async move { Some((replica.clone(), observed_source(node, replica).await?)) });
        }
    }
    let observed = join_all(queries).await;
    sources.extend(observed.into_iter().flatten());
    sources
}

/// Queries a node's server for its source. Returns `None` for a loopback address, which only that node's sidecar can interpret.
async fn observed_source(node: &Node, replica: &PeerName) -> Option<PeerName> {
    let status = node.query_status(node.driver.as_deref()?, replica).await?;
    if status.follows.as_ref()?.is_loopback() {
        return None;
    }
    node.followed_node(&status)
}

/// Estimates how long each node's server will be down for its restart. Large clusters get no estimates, because every sidecar
/// has to store them.
async fn absences_ms(node: &Node, topology: &Topology) -> BTreeMap<PeerName, u64> {
    if topology.is_large() {
        return BTreeMap::new();
    }
    let Some(upkeep) = node.upkeep() else { return BTreeMap::new() };
    let estimate = async |(name, store): ClusterNode| {
        let time = node.clock.timeout(TIMERS.probe, upkeep.restart_time(&store)).await??;
        Some((name, time.as_millis().try_into().ok()?))
    };
    let stores = node.stores().into_iter().filter(|(node, _)| topology.members.contains_key(node));
    join_all(stores.map(estimate).collect::<Vec<_>>()).await.into_iter().flatten().collect()
}
