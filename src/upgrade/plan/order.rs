//! Divides the nodes into batches that are upgraded one after another.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use segue_core::PeerName;

use crate::{
    strategy::{Order, UpgradeStrategy},
    topology::Topology,
};

/// Returns the batches in upgrade order. The result is deterministic for a given topology and strategy.
#[must_use]
pub fn batches(topology: &Topology, strategy: &UpgradeStrategy) -> Vec<Vec<PeerName>> {
    let masters: Vec<_> = topology.masters().into_values().flatten().collect();
    let known: BTreeSet<_> = masters.iter().collect();
    let mut secondaries: Vec<&PeerName> =
        topology.members.keys().filter(|name| !known.contains(name)).collect();
    let mut positions = BTreeMap::new();
    for (position, name) in strategy.first.iter().enumerate() {
        positions.entry(name).or_insert(position);
    }
    secondaries.sort_by_cached_key(|name| {
        let listed = positions.get(*name).copied().unwrap_or(usize::MAX);
        (listed, topology.members.get(*name).map(|member| member.number), *name)
    });
    let masters_first = strategy.order == Order::MasterFirst;
    let canary = strategy.canary.saturating_sub(if masters_first { masters.len() } else { 0 });
    let (canaries, others) = secondaries.split_at(canary.min(secondaries.len()));
    let parts = if masters_first { [&masters, canaries, others] } else { [canaries, others, &masters] };
    parts.into_iter().flat_map(|part| divide(part, strategy.batch.max(1), topology)).collect()
}

/// A set of nodes that are upgraded concurrently. A batch never contains two nodes from the same shard, or two nodes that host a
/// manager process such as a Sentinel. Those processes may be restarted along with the servers, and a majority of them must stay
/// up to fail over a dead master.
#[derive(Default)]
struct Batch {
    nodes: Vec<PeerName>,
    shards: BTreeSet<u32>,
    hosts_manager: bool,
}

/// The properties of a node that determine which batches it can join.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Kind {
    shard: Option<u32>,
    hosts_manager: bool,
}

impl Kind {
    fn of(node: &PeerName, topology: &Topology) -> Self {
        Self { shard: topology.shard_of(node), hosts_manager: topology.hosts_manager(node) }
    }
}

impl Batch {
    fn refuses(&self, kind: Kind, size: usize) -> bool {
        self.nodes.len() >= size
            || kind.shard.is_some_and(|shard| self.shards.contains(&shard))
            || kind.hosts_manager && self.hosts_manager
    }

    fn add(&mut self, node: PeerName, kind: Kind) {
        self.nodes.push(node);
        self.shards.extend(kind.shard);
        self.hosts_manager |= kind.hosts_manager;
    }
}

/// Divides nodes into batches of up to `size`, placing each node in the first batch that can take it.
pub(crate) fn divide(nodes: &[&PeerName], size: usize, topology: &Topology) -> Vec<Vec<PeerName>> {
    let mut batches: Vec<Batch> = Vec::new();
    // A batch that has refused a kind of node refuses it for good, and every stricter kind too. So no search begins anew.
    let mut searched: BTreeMap<Kind, usize> = BTreeMap::new();
    for node in nodes {
        let kind = Kind::of(node, topology);
        let mut at = 0;
        for kind in [Kind::default(), Kind { shard: None, ..kind }, kind] {
            let searched = searched.entry(kind).or_default();
            at = at.max(*searched);
            while batches.get(at).is_some_and(|batch| batch.refuses(kind, size)) {
                at += 1;
            }
            *searched = at;
        }
        if at == batches.len() {
            batches.push(Batch::default());
        }
        if let Some(batch) = batches.get_mut(at) {
            batch.add((*node).clone(), kind);
        }
    }
    batches.into_iter().map(|batch| batch.nodes).collect()
}

/// Removes the next batch of up to `size` compatible nodes from `queue`. The remaining nodes keep their order.
pub(crate) fn take_batch(queue: &mut VecDeque<PeerName>, size: usize, topology: &Topology) -> Vec<PeerName> {
    let mut batch = Batch::default();
    let mut refused = Vec::new();
    while batch.nodes.len() < size
        && let Some(node) = queue.pop_front()
    {
        let kind = Kind::of(&node, topology);
        if batch.refuses(kind, size) {
            refused.push(node);
        } else {
            batch.add(node, kind);
        }
    }
    refused.into_iter().rev().for_each(|node| queue.push_front(node));
    batch.nodes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::{NodeView, Role};

    fn five_nodes() -> Topology {
        let mut topology = Topology::default();
        for (number, name) in ["n1", "n2", "n3", "n4", "n5"].into_iter().enumerate() {
            let role = if number == 0 { Role::Master } else { Role::Secondary };
            let member = NodeView {
                number: number as u32,
                role,
                reachable: true,
                in_sync: true,
                offset: 0,
                shard: None,
                hosts_manager: false,
            };
            topology.members.insert(name.into(), member);
        }
        topology
    }

    fn shown(strategy: &UpgradeStrategy) -> String {
        shown_for(&five_nodes(), strategy)
    }

    fn shown_for(topology: &Topology, strategy: &UpgradeStrategy) -> String {
        let batches = batches(topology, strategy);
        batches.iter().map(|batch| batch.join("+")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn nodes_are_batched_by_role_and_number() {
        let strategy = UpgradeStrategy::default();
        assert_eq!(shown(&strategy), "n2 n3 n4 n5 n1");
        assert_eq!(
            shown(&UpgradeStrategy { order: Order::MasterFirst, ..strategy.clone() }),
            "n1 n2 n3 n4 n5"
        );
        assert_eq!(shown(&UpgradeStrategy { batch: 3, ..strategy.clone() }), "n2+n3+n4 n5 n1");
        assert_eq!(
            shown(&UpgradeStrategy { batch: 2, order: Order::MasterFirst, ..strategy }),
            "n1 n2+n3 n4+n5"
        );
    }

    #[test]
    fn listed_nodes_go_first_and_canaries_are_not_mixed_with_others() {
        let strategy =
            UpgradeStrategy { first: vec!["n4".into(), "n3".into()], ..UpgradeStrategy::default() };
        assert_eq!(shown(&strategy), "n4 n3 n2 n5 n1");
        assert_eq!(shown(&UpgradeStrategy { canary: 1, batch: 2, ..strategy }), "n4 n3+n2 n5 n1");
        let many = UpgradeStrategy { canary: 9, batch: 2, ..UpgradeStrategy::default() };
        assert_eq!(shown(&many), "n2+n3 n4+n5 n1");
    }

    #[test]
    fn a_batch_has_one_node_that_hosts_a_part_of_a_manager() {
        let batches_of = |size, managers: &[&str]| {
            let strategy = UpgradeStrategy { batch: size, ..UpgradeStrategy::default() };
            shown_for(&five_nodes().with_managers_on(managers), &strategy)
        };
        assert_eq!(batches_of(2, &["n1", "n2", "n3"]), "n2+n4 n3+n5 n1");
        assert_eq!(batches_of(4, &["n1", "n2", "n3"]), "n2+n4+n5 n3 n1");
        assert_eq!(batches_of(2, &["n1", "n2", "n3", "n4", "n5"]), "n2 n3 n4 n5 n1");
        assert_eq!(batches_of(2, &["n5"]), "n2+n3 n4+n5 n1");
    }
}
