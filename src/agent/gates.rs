//! Health gates: check whether a node may be upgraded, and whether the next one may follow.

use std::{io, path::Path, time::Duration};

use rustix::fs::statvfs;
use segue_api::RefusalStatus;
use segue_config::Upgrade;
use segue_consensus::ConsensusStatus;
use segue_core::PeerName;
use segue_store::driver::StoreStatus;
use segue_upgrade::{steps::Step, topology::Topology, transaction::Transaction};

use super::{
    Agent,
    steps::{StepContext, StepError},
};

/// Age up to which a refused link keeps a gate closed. A store tries again every second, so an older refusal is no longer
/// in force.
const REFUSAL_AGE_MAX: Duration = Duration::from_secs(10);

impl Agent {
    /// Checks a gate's conditions, the cheapest ones first.
    pub(super) async fn check_gate(&self, context: &StepContext, gate: Step) -> Result<(), StepError> {
        let StepContext { driver, upgrade, transaction } = context;
        let consensus = self.consensus.status().borrow().clone();
        let refused = self.relay.refused_peers(REFUSAL_AGE_MAX);
        pass(check_cluster(transaction, &consensus, upgrade.losses_max, &refused))?;
        pass(self.full_disk(upgrade))?;
        // The parts of a manager are often upgraded with the stores, and only a majority could replace a master that dies.
        let hook_ended_at = if gate == Step::GateAfter { self.hook_ended_at() } else { None };
        pass(driver.silent_manager(hook_ended_at))?;
        self.check_shards(context, gate).await?;
        let master = transaction.topology.master_of(&self.node);
        let is_master = master == Some(&self.node);
        let own = driver.status().await?;
        pass(check_store(&own, is_master))?;
        if is_master {
            return Ok(());
        }
        if gate == Step::GateAfter {
            self.check_rights(context).await?;
        }
        self.check_lag(context, &own).await?;
        if let Some(master) = master.and_then(|master| self.store_of(master))
            && upgrade.sample_keys > 0
        {
            let differing = driver.compare(&master, upgrade.sample_keys).await?;
            pass(check_keys(&differing, gate))?;
        }
        Ok(())
    }

    /// Returns the reason why the state folder or the store's data folder has too little room, if one has.
    pub(super) fn full_disk(&self, upgrade: &Upgrade) -> Option<String> {
        full_disk(&self.config().state.dir, upgrade)
    }
}

/// Returns the reason why the state folder or the store's data folder has too little room, if one has.
pub fn full_disk(state_dir: &Path, upgrade: &Upgrade) -> Option<String> {
    let mut folders = std::iter::once(state_dir).chain(upgrade.data_dir.as_deref());
    folders.find_map(|folder| {
        check_disk(&folder.display().to_string(), free_bytes(folder), upgrade.disk_free_bytes_min)
    })
}

/// Turns the reason that keeps a gate closed, if there is one, into a reason to wait.
fn pass(closed: Option<String>) -> Result<(), StepError> {
    closed.map_or(Ok(()), |why| Err(StepError::NotYet(why)))
}

fn free_bytes(folder: &Path) -> io::Result<u64> {
    let stat = statvfs(folder)?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// Largest number of differing keys that a reason names, so that it stays readable.
const KEYS_NAMED_MAX: usize = 3;

/// Returns the reason why the cluster as a whole keeps a gate closed, or `None` if it doesn't. The other `check_…`
/// functions return the same for their part.
pub fn check_cluster(
    transaction: &Transaction,
    consensus: &ConsensusStatus,
    losses_max: u64,
    refused: &[RefusalStatus],
) -> Option<String> {
    check_nodes(transaction)
        .or_else(|| check_voters(consensus))
        .or_else(|| check_losses(&transaction.topology, losses_max))
        .or_else(|| check_refusals(refused))
}

/// Checks the nodes that are not being upgraded. Those that are have gates of their own.
fn check_nodes(transaction: &Transaction) -> Option<String> {
    if let Some(shard) = transaction.topology.masters().iter().find(|(_, master)| master.is_none()) {
        return Some(match shard.0 {
            None => "there is no single master among the nodes".to_owned(),
            Some(shard) => format!("shard {shard} has no single master"),
        });
    }
    let mut others = transaction.topology.members.iter().filter(|(name, _)| !transaction.is_changing(name));
    others.find_map(|(name, member)| match member {
        member if !member.reachable => Some(format!("{name} does not answer")),
        member if !member.in_sync => Some(format!("{name} is not in sync")),
        _ => None,
    })
}

fn check_voters(consensus: &ConsensusStatus) -> Option<String> {
    let voters = consensus.members.iter().filter(|member| member.votes).count();
    let reachable = consensus.members.iter().filter(|member| member.votes && member.reachable).count();
    // Only the leader is connected to all members; the others know whether there is a leader.
    if !consensus.leads {
        return consensus.leader.is_none().then(|| "the mesh has no leader".to_owned());
    }
    // With etcd no sidecar votes, and a leader has recently renewed its lease.
    (voters > 0 && reachable * 2 <= voters)
        .then(|| format!("only {reachable} of {voters} voters of the mesh answer"))
}

/// Checks what nodes of the old release have lost. Losses that only a rollback causes are no reason to stop on the way
/// forward.
fn check_losses(topology: &Topology, losses_max: u64) -> Option<String> {
    let total = topology.forward_losses().fold(0, |total: u64, (_, losses)| total.saturating_add(losses));
    let of_node = |(node, losses): (&PeerName, u64)| format!("{losses} on {node}");
    let by_node = topology.forward_losses().map(of_node).collect::<Vec<_>>().join(", ");
    (total > losses_max).then(|| {
        format!("{total} items were left out (losses_max = {losses_max}): {by_node}; see segue losses there")
    })
}

fn check_refusals(refused: &[RefusalStatus]) -> Option<String> {
    let refused = refused.first()?;
    let peer = refused.peer.as_deref().unwrap_or("a peer");
    Some(format!("a link of {peer} was refused ({}): {}", refused.reason, refused.detail))
}

/// Checks the free space at a folder, in bytes.
pub fn check_disk(folder: &str, free: io::Result<u64>, min: u64) -> Option<String> {
    match free {
        Err(error) => Some(format!("{folder}: {error}")),
        Ok(free) => (free < min)
            .then(|| format!("{free} bytes are free at {folder} (disk_free_bytes_min = {min}): make room")),
    }
}

/// Checks the status of this node's store.
pub fn check_store(own: &StoreStatus, is_agreed_master: bool) -> Option<String> {
    let why = match own {
        StoreStatus { loading: true, .. } => "the store is loading its data",
        StoreStatus { is_master: true, .. } if is_agreed_master => return None,
        StoreStatus { is_master: true, .. } => {
            "the store is master, but the sidecars have agreed on another one"
        }
        StoreStatus { link_up: false, .. } => "the store is not linked with its master",
        _ => return None,
    };
    Some(why.to_owned())
}

/// Checks the sampled keys that differ from the master's.
pub fn check_keys(differing: &[String], gate: Step) -> Option<String> {
    let named = differing.iter().take(KEYS_NAMED_MAX).cloned().collect::<Vec<_>>().join(", ");
    let when = if gate == Step::GateBefore { "before" } else { "after" };
    (!differing.is_empty()).then(|| {
        format!("{} keys differ from the master's {when} the upgrade of the node: {named}", differing.len())
    })
}

#[cfg(test)]
#[path = "gates_tests.rs"]
mod tests;
