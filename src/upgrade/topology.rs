//! The last observed state of the cluster's nodes.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use super::steps::Timestamp;

/// Maximum number of nodes in a small cluster. Work that is quadratic in the number of nodes is done only up to this size.
pub const SMALL_NODES_MAX: usize = 20;

/// The state of the cluster's nodes, as observed by the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    pub members: BTreeMap<PeerName, NodeView>,
    /// For each node, the number of items that its sidecar has dropped since the transaction began because an older release can't
    /// hold them. A rollback makes these losses permanent.
    pub losses: BTreeMap<PeerName, u64>,
    /// For each node, how many of its `losses` would take effect only in a rollback, because the upgraded nodes still have the
    /// content.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rollback_only: BTreeMap<PeerName, u64>,
    /// When the topology was observed.
    pub seen_at: Timestamp,
    /// The number of master changes that the leader knew of when it observed this topology. It is used to discard observations
    /// that predate the latest change.
    #[serde(default, rename = "moves")]
    pub master_moves: u64,
}

/// Differences between a [`Topology`] and an earlier one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopologyChanges {
    /// The new state of each node that has changed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub members: BTreeMap<PeerName, NodeView>,
    /// The new loss count of each node whose count has changed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub losses: BTreeMap<PeerName, u64>,
    /// The new rollback-only loss count of each node whose count has changed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rollback_only: BTreeMap<PeerName, u64>,
    /// The number of master changes that the leader knew of when it observed these differences.
    pub master_moves: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeView {
    /// The node's position in the replicas' upgrade order.
    pub number: u32,
    pub role: Role,
    /// Whether the node's server is responding.
    pub reachable: bool,
    /// Whether the node was caught up with its master when it was last observed.
    pub in_sync: bool,
    /// The node's replication offset, in terms of the master's stream. For large clusters, see [`Topology::level_offsets`].
    pub offset: u64,
    /// The number of the node's shard, starting at 1, or `None` in an unsharded deployment. Each shard has its own master.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<u32>,
    /// Whether a manager process, such as a Sentinel, runs on the node's host. It may be restarted along with the server.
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

    /// Returns the master of each shard, or `None` for a shard that has no master or several. An unsharded deployment has a
    /// single entry with the key `None`.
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

    /// Returns whether a manager process, such as a Sentinel, runs on the node's host.
    #[must_use]
    pub fn hosts_manager(&self, node: &PeerName) -> bool {
        self.members.get(node).is_some_and(|member| member.hosts_manager)
    }

    /// Returns whether this is a sharded cluster rather than a single replication group.
    #[must_use]
    pub fn has_shards(&self) -> bool {
        self.members.values().any(|member| member.shard.is_some())
    }

    #[must_use]
    pub fn is_large(&self) -> bool {
        self.members.len() > SMALL_NODES_MAX
    }

    /// In a large cluster, caps the replication offsets at 1 in every shard whose master is reachable, so that client writes
    /// don't keep changing the state that all sidecars store. Exact offsets aren't needed there, because a switchover brings any
    /// in-sync replica fully up to date. An offset of 0 is kept, so that such a replica is still the last choice for promotion.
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

    /// Returns each node's count of losses that have already affected an old-release node, which excludes rollback-only losses.
    pub fn forward_losses(&self) -> impl Iterator<Item = (&PeerName, u64)> {
        let left_out = |(node, losses): (_, &u64)| {
            (node, losses.saturating_sub(self.rollback_only.get(node).copied().unwrap_or_default()))
        };
        self.losses.iter().map(left_out).filter(|(_, losses)| *losses > 0)
    }

    /// Raises each loss count to at least its value in `before`, because an observer may not know about earlier losses.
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

    /// Returns the differences between this topology and `before`.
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

    /// Returns a copy of this topology with `changes` applied, as observed at `seen_at`.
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

    /// Makes `master` the only master among the nodes in `shard`.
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

    #[doc(hidden)]
    #[must_use]
    pub fn answers(&self, node: &PeerName) -> bool {
        self.members.get(node).is_some_and(|member| member.reachable)
    }

    /// Chooses the replica to promote among the nodes in `shard` that are reachable, in sync and accepted by the predicate `may`.
    /// Nodes for which `preferred` is true come first, then those with the highest offset, then the lowest node number.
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
    /// Returns a test topology of `count` nodes that are all in sync, with n1 as the master.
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

    /// Marks exactly the given nodes as hosting a manager process.
    #[must_use]
    pub fn with_managers_on(mut self, nodes: &[&str]) -> Self {
        for (name, member) in &mut self.members {
            member.hosts_manager = nodes.contains(&&**name);
        }
        self
    }

    /// Returns a sharded test topology in which all nodes are in sync. With 3 shards, n1 to n3 are the masters, n4 to n6 their
    /// first replicas, and so on.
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
