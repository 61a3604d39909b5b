//! Health gates: the checks that run before a node is upgraded, and again before the upgrade moves on to the next node.

use std::time::Duration;

use segue_api::{RefusalStatus, cause_code::CauseCode, code::Code};
use segue_consensus::ConsensusStatus;
use segue_store::{
    cause::{Cause, StepError},
    driver::StoreStatus,
};
use segue_upgrade::{steps::Step, topology::Topology, transaction::Transaction};

use super::{StepContext, StepRun};
use crate::{
    checks::{preconditions, space_obstacle},
    routes,
};

/// How long a refused link causes health gates to fail. Servers retry every second, so an older refusal no longer applies.
const REFUSAL_AGE_MAX: Duration = Duration::from_secs(10);

impl StepContext<'_> {
    /// Checks a gate's conditions, cheapest first.
    pub(super) async fn check_gate(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let (Self { driver, upgrade, transaction, .. }, gate) = (self, run.action.step);
        let consensus = self.mesh.status();
        let refused = self.node.relay.refused_peers(REFUSAL_AGE_MAX);
        let losses_max = if transaction.waives(Code::GateLosses) { u64::MAX } else { upgrade.losses_max };
        pass(cluster_obstacle(transaction, &consensus, losses_max, &refused))?;
        if !transaction.waives(Code::DiskFull) {
            pass(space_obstacle(&*self.node.host, &self.node.config().state.dir, upgrade))?;
        }
        // Sentinels often restart with their host's server, and a failover needs a majority of them.
        let hook_ended_at = if gate == Step::GateAfter { self.hook_ended_at() } else { None };
        if !transaction.waives(Code::GateManager) {
            pass(driver.managers().silent(hook_ended_at).map(|why| Cause::Family(Code::GateManager, why)))?;
        }
        self.check_shards(gate).await?;
        let master = transaction.topology.master_of(&self.node.name);
        let is_master = master == Some(&self.node.name);
        let own = driver.status().await?;
        pass(store_obstacle(&own, is_master))?;
        if gate == Step::GateAfter {
            let lost = self.restore_settings(run).await?;
            pass((!lost.is_empty()).then_some(Cause::SettingsLost(lost)))?;
            self.check_rights().await?;
        }
        if is_master {
            return pass(routes::obstacle(transaction));
        }
        self.check_lag(&own).await?;
        if gate == Step::GateAfter {
            self.check_own_room().await?;
        }
        if gate == Step::GateBefore
            && !transaction.waives(CauseCode::MIN_REPLICAS)
            && let Some(master) = master
        {
            let quorum = self.quorum_without_batch(master).await;
            pass(preconditions::shortfall(master, &quorum))?;
        }
        if let Some(master) = master.and_then(|master| self.node.store_of(master))
            && upgrade.sample_keys > 0
            && !transaction.waives(CauseCode::KEY_RIGHTS)
        {
            let differing = driver.compare(&master, upgrade.sample_keys).await?;
            pass(keys_obstacle(&differing, gate))?;
        }
        pass(routes::obstacle(transaction))
    }
}

/// Converts the result of a health gate into [`StepError::NotYet`] if the gate has not passed.
fn pass(closed: Option<Cause>) -> Result<(), StepError> {
    closed.map_or(Ok(()), |why| Err(StepError::NotYet(why)))
}

/// Returns the cluster-wide problem that prevents a health gate from passing, or `None` if there is none. The other `…_obstacle`
/// functions follow the same convention.
pub(crate) fn cluster_obstacle(
    transaction: &Transaction,
    consensus: &ConsensusStatus,
    losses_max: u64,
    refused: &[RefusalStatus],
) -> Option<Cause> {
    nodes_obstacle(transaction)
        .or_else(|| voters_obstacle(consensus))
        .or_else(|| losses_obstacle(&transaction.topology, losses_max))
        .or_else(|| refusals_obstacle(refused, transaction))
}

/// Checks that every shard has one master and that the other nodes are reachable and in sync. Nodes that are being upgraded are
/// skipped, because they have their own gates.
fn nodes_obstacle(transaction: &Transaction) -> Option<Cause> {
    if let Some(shard) = transaction.topology.masters().iter().find(|(_, master)| master.is_none()) {
        return Some(Cause::NoSingleMaster { shard: *shard.0 });
    }
    let members = transaction.topology.members.iter();
    let mut others =
        members.filter(|(name, _)| !transaction.is_changing(name) && !transaction.is_stranded(name));
    others.find_map(|(name, member)| match member {
        member if !member.reachable => Some(Cause::NodeSilent(name.clone())),
        member if !member.in_sync => Some(Cause::NodeBehind(name.clone())),
        _ => None,
    })
}

fn voters_obstacle(consensus: &ConsensusStatus) -> Option<Cause> {
    let voters = consensus.members.iter().filter(|member| member.votes).count();
    let reachable = consensus.members.iter().filter(|member| member.votes && member.reachable).count();
    // Only the leader is connected to all members; the others know whether there is a leader.
    if !consensus.leads {
        return consensus.leader.is_none().then_some(Cause::NoLeader);
    }
    // With etcd no sidecar votes, and a leader has recently renewed its lease.
    (voters > 0 && reachable * 2 <= voters).then_some(Cause::NoQuorum { reachable, voters })
}

/// Returns the reason to hold up the upgrade if more than `losses_max` items have been dropped in translation for nodes on the
/// old release. Losses that would occur only in a rollback don't count.
fn losses_obstacle(topology: &Topology, losses_max: u64) -> Option<Cause> {
    let total = topology.forward_losses().fold(0, |total: u64, (_, losses)| total.saturating_add(losses));
    let by_node = topology.forward_losses().map(|(node, losses)| (node.clone(), losses)).collect();
    (total > losses_max).then_some(Cause::Losses { by_node, total, max: losses_max })
}

fn refusals_obstacle(refused: &[RefusalStatus], transaction: &Transaction) -> Option<Cause> {
    let is_stranded = |peer: &str| transaction.is_stranded(&peer.into());
    let refusal = refused.iter().find(|refusal| !refusal.peer.as_deref().is_some_and(is_stranded))?;
    let RefusalStatus { peer, reason, detail, .. } = refusal.clone();
    Some(Cause::LinkRefused { peer, reason, detail })
}

/// Checks that this node's server has finished loading, and is either the agreed master or a replica whose link is up.
pub(crate) fn store_obstacle(own: &StoreStatus, is_agreed_master: bool) -> Option<Cause> {
    match own {
        StoreStatus { loading: true, .. } => Some(Cause::Loading),
        StoreStatus { is_master: true, .. } => (!is_agreed_master).then_some(Cause::UnagreedMaster),
        StoreStatus { link_up, .. } => (!link_up).then_some(Cause::Unlinked { is_starting: false }),
    }
}

/// Returns the reason to hold up the upgrade if any sampled keys have different values on this node's server and on its master.
pub(crate) fn keys_obstacle(differing: &[String], gate: Step) -> Option<Cause> {
    (!differing.is_empty())
        .then(|| Cause::KeysDiffer { keys: differing.to_vec(), is_upgraded: gate != Step::GateBefore })
}

#[cfg(test)]
#[path = "gates_tests.rs"]
mod tests;
