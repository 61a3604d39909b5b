//! The nodes of the cluster as last observed.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use super::steps::Timestamp;

/// Most nodes of a cluster that is not large. What costs the square of the nodes is done only up to this number.
pub const SMALL_NODES_MAX: usize = 20;

/// State of the cluster's nodes, as the leader has observed it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    pub members: BTreeMap<PeerName, NodeView>,
    /// Number of times that each node left content out for older nodes since the transaction began. A rollback makes
    /// these losses permanent.
    pub losses: BTreeMap<PeerName, u64>,
    /// The part of `losses` that only a rollback causes, because upgraded nodes have the content.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rollback_only: BTreeMap<PeerName, u64>,
    /// Time of the observation.
    pub seen_at: Timestamp,
    /// Number of moves of the master that the observer knew of. An observation from before the last move is outdated.
    #[serde(default, rename = "moves")]
    pub master_moves: u64,
}

/// Differences between a [`Topology`] and an earlier one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopologyChanges {
    /// Nodes that have changed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub members: BTreeMap<PeerName, NodeView>,
    /// Nodes that have omitted more content.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub losses: BTreeMap<PeerName, u64>,
    /// Nodes that have sent more content that a rollback would lose.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rollback_only: BTreeMap<PeerName, u64>,
    /// Moves of the master that the observer knew of.
    pub master_moves: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeView {
    /// Position among the replicas, for the order of the upgrade.
    pub number: u32,
    pub role: Role,
    /// True if the node's server answers.
    pub reachable: bool,
    /// True if the node had everything that its master had when it was last observed.
    pub in_sync: bool,
    /// Replication offset, in the master's count. In a large cluster, see [`Topology::level_offsets`].
    pub offset: u64,
    /// Number of the node's shard, from 1. Absent if all nodes are one replication set. Every shard has a master of its
    /// own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<u32>,
    /// True if a part of a manager runs on the node's host. It may be restarted with the server.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hosts_manager: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    Master,
    Secondary,
}

impl Topology {
    /// Returns the master, or `None` if there is none or more than one.
    #[must_use]
    pub fn master(&self) -> Option<&PeerName> {
        let mut masters = self.members.iter().filter(|(_, member)| member.role == Role::Master);
        let master = masters.next()?;
        masters.next().is_none().then_some(master.0)
    }

    /// Returns the master of each shard, or `None` for a shard that has none or more than one. Nodes without a shard are
    /// one replication set.
    #[must_use]
    pub fn masters(&self) -> BTreeMap<Option<u32>, Option<&PeerName>> {
        let mut found: BTreeMap<_, (usize, _)> = BTreeMap::new();
        for (name, member) in &self.members {
            let (count, master) = found.entry(member.shard).or_default();
            if member.role == Role::Master {
                *count += 1;
                *master = (*count == 1).then_some(name);
            }
        }
        found.into_iter().map(|(shard, (_, master))| (shard, master)).collect()
    }

    /// Returns the nodes of each shard, sorted by name.
    #[must_use]
    pub fn shards(&self) -> BTreeMap<Option<u32>, Vec<PeerName>> {
        let mut shards: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (name, member) in &self.members {
            shards.entry(member.shard).or_default().push(name.clone());
        }
        shards
    }

    /// Returns the master of a node's shard, or `None` if the shard has none or more than one.
    #[must_use]
    pub fn master_of(&self, node: &PeerName) -> Option<&PeerName> {
        let shard = self.shard_of(node);
        let is_master = |member: &NodeView| member.role == Role::Master && member.shard == shard;
        let mut masters = self.members.iter().filter(|(_, member)| is_master(member));
        let master = masters.next()?;
        masters.next().is_none().then_some(master.0)
    }

    #[must_use]
    pub fn shard_of(&self, node: &PeerName) -> Option<u32> {
        self.members.get(node)?.shard
    }

    /// Returns whether a part of a manager runs on the node's host.
    #[must_use]
    pub fn hosts_manager(&self, node: &PeerName) -> bool {
        self.members.get(node).is_some_and(|member| member.hosts_manager)
    }

    /// Returns whether the nodes are the shards of a cluster, and not one replication set.
    #[must_use]
    pub fn has_shards(&self) -> bool {
        self.members.values().any(|member| member.shard.is_some())
    }

    #[must_use]
    pub fn is_large(&self) -> bool {
        self.members.len() > SMALL_NODES_MAX
    }

    /// Sets the offsets of a large cluster to 1 wherever the master answers, so that clients' writes change nothing that all sidecars
    /// must store. Such a master hands all its data over, so that any replica in sync is as good a successor as another. An offset
    /// of 0 stays, because it marks the last choice.
    pub fn level_offsets(&mut self) {
        if !self.is_large() {
            return;
        }
        let is_served = |(shard, master): (_, Option<&PeerName>)| self.answers(master?).then_some(shard);
        let served: BTreeSet<_> = self.masters().into_iter().filter_map(is_served).collect();
        for member in self.members.values_mut().filter(|member| served.contains(&member.shard)) {
            member.offset = member.offset.min(1);
        }
    }

    #[must_use]
    pub fn losses_total(&self) -> u64 {
        self.losses.values().fold(0, |total, losses| total.saturating_add(*losses))
    }

    /// Returns how often each node left content out that a node of the old release has lost for good.
    pub fn forward_losses(&self) -> impl Iterator<Item = (&PeerName, u64)> {
        let left_out = |(node, losses): (_, &u64)| {
            (node, losses.saturating_sub(self.rollback_only.get(node).copied().unwrap_or_default()))
        };
        self.losses.iter().map(left_out).filter(|(_, losses)| *losses > 0)
    }

    /// Keeps losses that were counted before, because an observer may not know them.
    pub fn merge_losses(&mut self, before: &Self) {
        let merge = |counts: &mut BTreeMap<PeerName, u64>, before: &BTreeMap<PeerName, u64>| {
            for (node, losses) in before {
                let counted = counts.entry(node.clone()).or_default();
                *counted = (*counted).max(*losses);
            }
        };
        merge(&mut self.losses, &before.losses);
        merge(&mut self.rollback_only, &before.rollback_only);
    }

    /// Returns what is different here from `before`.
    #[must_use]
    pub fn changes_since(&self, before: &Self) -> TopologyChanges {
        let members = self.members.iter().filter(|(name, node)| before.members.get(*name) != Some(*node));
        let changed = |counts: &BTreeMap<PeerName, u64>, before: &BTreeMap<PeerName, u64>| {
            let changed = counts.iter().filter(|(name, count)| before.get(*name) != Some(*count));
            changed.map(|(name, count)| (name.clone(), *count)).collect()
        };
        TopologyChanges {
            members: members.map(|(name, node)| (name.clone(), node.clone())).collect(),
            losses: changed(&self.losses, &before.losses),
            rollback_only: changed(&self.rollback_only, &before.rollback_only),
            master_moves: self.master_moves,
        }
    }

    /// Returns this topology with changes that were observed at `seen_at`.
    #[must_use]
    pub fn with(&self, changes: TopologyChanges, seen_at: Timestamp) -> Self {
        let mut changed = self.clone();
        changed.members.extend(changes.members);
        changed.losses.extend(changes.losses);
        changed.rollback_only.extend(changes.rollback_only);
        Self { seen_at, master_moves: changes.master_moves, ..changed }
    }

    /// Makes a node the only master of its shard.
    pub fn set_master(&mut self, master: &PeerName) {
        let shard = self.shards().remove(&self.shard_of(master)).unwrap_or_default();
        self.set_master_among(&shard, master);
    }

    /// Does the same, given the nodes of that shard.
    pub fn set_master_among(&mut self, shard: &[PeerName], master: &PeerName) {
        for name in shard {
            if let Some(member) = self.members.get_mut(name) {
                member.role = if name == master { Role::Master } else { Role::Secondary };
            }
        }
    }

    #[must_use]
    pub fn is_master(&self, node: &PeerName) -> bool {
        self.members.get(node).is_some_and(|member| member.role == Role::Master)
    }

    pub(super) fn answers(&self, node: &PeerName) -> bool {
        self.members.get(node).is_some_and(|member| member.reachable)
    }

    /// Returns the replica that is to take the master's role, out of the nodes of a `shard` that answer, are in sync and
    /// that `may` be. One that is `preferred` comes first, then the highest offset, then the lowest number.
    #[must_use]
    pub fn elect(
        &self,
        shard: &[PeerName],
        may: impl Fn(&PeerName) -> bool,
        preferred: impl Fn(&PeerName) -> bool,
    ) -> Option<&PeerName> {
        let members = shard.iter().filter_map(|name| self.members.get_key_value(name));
        let electable = |(name, member): &(&PeerName, &NodeView)| {
            let is_ready = member.role == Role::Secondary && member.reachable && member.in_sync;
            is_ready && may(name)
        };
        let best = members.filter(electable).max_by_key(|(name, member)| {
            (preferred(name), member.offset, Reverse(member.number), Reverse(*name))
        });
        best.map(|(name, _)| name)
    }
}

#[cfg(any(test, feature = "fixtures"))]
impl Topology {
    /// Returns a topology of `count` nodes, all in sync. The master is n1.
    #[must_use]
    pub fn of_nodes(count: u32) -> Self {
        let member = |number| {
            let role = if number == 1 { Role::Master } else { Role::Secondary };
            let name = PeerName::from(format!("n{number}"));
            let view = NodeView {
                number,
                role,
                reachable: true,
                in_sync: true,
                offset: 10,
                shard: None,
                hosts_manager: false,
            };
            (name, view)
        };
        Self { members: (1..=count).map(member).collect(), ..Self::default() }
    }

    /// Returns the same topology with a part of a manager on the hosts of these nodes.
    #[must_use]
    pub fn with_managers_on(mut self, nodes: &[&str]) -> Self {
        for (name, member) in &mut self.members {
            member.hosts_manager = nodes.contains(&&**name);
        }
        self
    }

    /// Returns the topology of a cluster, all in sync. With 3 shards, their masters are n1 to n3, the first replicas n4
    /// to n6, and so on.
    #[must_use]
    pub fn of_shards(shards: u32, nodes_each: u32) -> Self {
        let mut topology = Self::of_nodes(shards * nodes_each);
        for member in topology.members.values_mut() {
            member.role = if member.number <= shards { Role::Master } else { Role::Secondary };
            member.shard = Some((member.number - 1) % shards + 1);
        }
        topology
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topology(secondaries: &[(&str, bool, u64)]) -> Topology {
        let master = NodeView {
            number: 0,
            role: Role::Master,
            reachable: true,
            in_sync: true,
            offset: 100,
            shard: None,
            hosts_manager: false,
        };
        let mut members = BTreeMap::from([("m".into(), master.clone())]);
        for (number, (name, in_sync, offset)) in secondaries.iter().enumerate() {
            let number = number as u32 + 1;
            let member =
                NodeView { number, role: Role::Secondary, in_sync: *in_sync, offset: *offset, ..master };
            members.insert((*name).into(), member);
        }
        Topology { members, ..Topology::default() }
    }

    fn elected(topology: &Topology, may: &[&str], preferred: &str) -> Option<String> {
        let elected = topology.elect(
            &topology.shards()[&None],
            |name| may.contains(&&**name),
            |name| &**name == preferred,
        );
        elected.map(|name| name.to_string())
    }

    #[test]
    fn the_highest_offset_is_elected_then_the_lowest_number() {
        let topology = topology(&[("b", true, 90), ("a", true, 95), ("c", true, 95)]);
        assert_eq!(elected(&topology, &["a", "b", "c", "m"], ""), Some("a".into()));
        assert_eq!(elected(&topology, &["b", "c"], ""), Some("c".into()));
        assert_eq!(elected(&topology, &["a", "b", "c"], "b"), Some("b".into()));
    }

    #[test]
    fn a_large_cluster_keeps_the_offsets_only_of_a_shard_whose_master_is_down() {
        let mut small = Topology::of_nodes(SMALL_NODES_MAX as u32);
        small.level_offsets();
        assert_eq!(small, Topology::of_nodes(SMALL_NODES_MAX as u32));
        let mut large = Topology::of_shards(7, 3);
        assert_eq!(large.members.len(), SMALL_NODES_MAX + 1);
        large.members.get_mut("n1").unwrap().reachable = false;
        for (name, offset) in [("n15", 11), ("n9", 0)] {
            large.members.get_mut(name).unwrap().offset = offset;
        }
        large.level_offsets();
        assert_eq!(
            ["n8", "n15", "n2", "n9", "n16"].map(|name| large.members[name].offset),
            [10, 11, 1, 0, 1]
        );
        let elected = |shard| large.elect(&large.shards()[&Some(shard)], |_| true, |_| false).cloned();
        assert_eq!([1, 2].map(elected), [Some("n15".into()), Some("n16".into())]);
    }

    #[test]
    fn a_node_that_is_not_in_sync_is_never_elected() {
        let topology = topology(&[("a", false, 1000), ("b", true, 5)]);
        assert_eq!(elected(&topology, &["a", "b"], "a"), Some("b".into()));
        assert_eq!(elected(&topology, &["a"], "a"), None);
    }
}
