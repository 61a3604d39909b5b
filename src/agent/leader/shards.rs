//! Follows the shards of a cluster and their masters.
//!
//! A cluster elects its own masters. The upgrade only requests failovers, and immediately adopts whatever the cluster decides.

use std::collections::BTreeMap;

use segue_core::PeerName;
use segue_store::driver::Shard;
use segue_upgrade::topology::Topology;

use crate::mesh::report::{ReceivedReport, StoreReport};

/// Assigns each node in `topology` to its shard. During a transaction, `before` is the previous topology, and each shard keeps
/// the number that it had there, identified by its master.
pub fn place(topology: &mut Topology, shards: &[Shard], before: Option<&Topology>) {
    let mut places = BTreeMap::new();
    for (position, shard) in (1..).zip(shards) {
        let number = before.map_or(Some(position), |before| earlier_number(shard, shards, before));
        for node in shard.replicas.iter().chain([&shard.master]) {
            places.entry(node).or_insert(number);
        }
    }
    for (name, member) in &mut topology.members {
        member.shard = places.get(name).copied().flatten().or_else(|| before?.shard_of(name));
    }
}

/// Returns the number that one of the `shards` had `before`. A master that was elected right after it had joined has none yet, and
/// takes that of its replicas, unless they have come from a shard that still has a master.
fn earlier_number(shard: &Shard, shards: &[Shard], before: &Topology) -> Option<u32> {
    let is_vacant = |number: &u32| shards.iter().all(|other| before.shard_of(&other.master) != Some(*number));
    let of_replicas = || shard.replicas.iter().filter_map(|replica| before.shard_of(replica)).find(is_vacant);
    before.shard_of(&shard.master).or_else(of_replicas)
}

/// Updates `topology` with the masters that the cluster has elected. `is_settled` means that the reports postdate the last master
/// change, which is required to replace a known master. A shard's master is replaced only if it no longer reports being master
/// and exactly one other node in the shard does.
pub fn adopt_roles(topology: &mut Topology, reports: &[ReceivedReport], before: &Topology, is_settled: bool) {
    if !topology.has_shards() {
        return;
    }
    let fresh: BTreeMap<&PeerName, &StoreReport> = reports
        .iter()
        .filter(|received| received.is_fresh)
        .filter_map(|received| Some((&received.node, received.report.store.as_ref()?)))
        .filter(|(_, store)| store.error.is_none())
        .collect();
    let masters = before.masters();
    for (shard, nodes) in topology.shards() {
        let is_master = |name: &&PeerName| fresh.get(name).is_some_and(|store| store.is_master);
        let claims: Vec<_> = nodes.iter().filter(is_master).collect();
        let agreed = masters.get(&shard).copied().flatten();
        let sole = match *claims {
            [only] if is_settled || agreed.is_none() => Some(only),
            _ => None,
        };
        let Some(master) = sole.or(agreed) else { continue };
        // The agreed master may have joined another shard.
        if topology.shard_of(master) == shard {
            topology.set_master_among(&nodes, master);
        } else {
            topology.set_master(master);
        }
        for name in nodes.iter().filter(|name| *name != master && fresh.contains_key(master)) {
            if let Some((member, store)) = topology.members.get_mut(name).zip(fresh.get(name)) {
                member.in_sync &= store.link_up;
            }
        }
    }
}

/// Checks that every node in a sharded cluster belongs to a shard.
///
/// # Errors
/// A message that identifies the first unassigned node and includes `remedy`.
pub fn check_placed(topology: &Topology, remedy: &str) -> Result<(), String> {
    if !topology.has_shards() {
        return Ok(());
    }
    let outside = topology.members.iter().find(|(_, member)| member.shard.is_none());
    let Some((node, _)) = outside else { return Ok(()) };
    Err(format!("{node} belongs to no shard of the cluster: start its server, and {remedy}"))
}

#[cfg(test)]
#[path = "shards_tests.rs"]
mod tests;
