//! Chooses the standby of each shard.

use std::collections::{BTreeMap, BTreeSet};

use segue_core::PeerName;

use crate::{steps::Generation, transaction::Transaction};

/// Returns one standby for each shard of a planned upgrade: the one that is `named`, or else the replica that would be upgraded
/// last. `reserves` are chosen only if there is no other replica.
///
/// # Errors
/// A named node can't be a standby, or a shard has no replica that could.
pub fn choose(
    plan: &Transaction,
    named: &BTreeSet<PeerName>,
    reserves: &BTreeSet<PeerName>,
) -> Result<BTreeSet<PeerName>, String> {
    if plan.nodes.len() == 1 {
        return Err(
            "a standby is a replica, and this server has none: add a replica, or start with --no-standby"
                .to_owned(),
        );
    }
    if plan.strategy.master_restart.is_some() {
        return Err(
            "a standby can't take over from a master that restarts in place: start with --no-standby"
                .to_owned(),
        );
    }
    let mut chosen = named_by_shard(plan, named)?;

    let sources: BTreeSet<_> = plan.options().iter().flat_map(|options| options.sources.values()).collect();
    let mut candidates: Vec<_> =
        plan.batches.iter().flatten().rev().filter(|node| obstacle(plan, node).is_none()).collect();
    candidates.sort_by_key(|node| (reserves.contains(*node), sources.contains(node)));
    for node in candidates {
        chosen.entry(plan.topology.shard_of(node)).or_insert(node);
    }

    for (shard, master) in plan.topology.masters() {
        let Some(master) = master else { continue };
        if plan.keeps_role(master) {
            chosen.remove(&shard);
        } else if !chosen.contains_key(&shard) {
            return Err(format!(
                "{master} has no replica that is in sync and runs {}, so it can't have a standby: repair or add one, or start \
                 with --no-standby",
                plan.from
            ));
        }
    }
    Ok(chosen.into_values().cloned().collect())
}

fn named_by_shard<'a>(
    plan: &Transaction,
    named: &'a BTreeSet<PeerName>,
) -> Result<BTreeMap<Option<u32>, &'a PeerName>, String> {
    let mut by_shard = BTreeMap::new();
    for node in named {
        if let Some(why) = obstacle(plan, node) {
            return Err(format!("{node} can't be the standby, because it {why}"));
        }
        if plan.strategy.first.contains(node) {
            return Err(format!("{node} can't be the standby, because it is to be upgraded first"));
        }
        if let Some(other) = by_shard.insert(plan.topology.shard_of(node), node) {
            return Err(format!("{other} and {node} have the same master, which gets only one standby"));
        }
    }
    Ok(by_shard)
}

/// Completes a sentence on why a node can't be a standby.
fn obstacle(plan: &Transaction, node: &PeerName) -> Option<String> {
    let Some(member) = plan.topology.members.get(node) else {
        return Some("is not a node with a server; segue status lists them".to_owned());
    };
    if plan.topology.is_master(node) {
        Some("is a master".to_owned())
    } else if plan.generation(node) == Generation::New {
        Some(format!("runs {} already", plan.to))
    } else if !member.reachable || !member.in_sync {
        Some("is not in sync".to_owned())
    } else {
        plan.source_of(node).map(|source| format!("replicates from the replica {source}"))
    }
}
