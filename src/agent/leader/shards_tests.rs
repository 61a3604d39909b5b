use std::time::Duration;

use super::*;
use crate::mesh::report::NodeReport;

fn shard(master: &str, replica: &str) -> Shard {
    Shard { master: master.into(), replicas: vec![replica.into()] }
}

/// Returns reports for four nodes in two shards, with the nodes in `masters` as the masters.
fn reports(masters: &[&str]) -> Vec<ReceivedReport> {
    let report = |node: &str| {
        let is_master = masters.contains(&node);
        let store = StoreReport { is_master, link_up: !is_master, ..StoreReport::default() };
        let report = NodeReport { store: Some(store), ..NodeReport::default() };
        ReceivedReport { node: node.into(), report, age: Duration::ZERO, is_fresh: true }
    };
    ["n1", "n2", "n3", "n4"].map(report).into()
}

fn masters(topology: &Topology) -> Vec<&str> {
    topology.masters().into_values().flatten().map(|name| &**name).collect()
}

#[test]
fn a_shard_keeps_its_number_while_its_nodes_change() {
    let before = Topology::of_shards(2, 2);
    let mut topology = before.clone();
    // n4 has taken over from n2, and n3 has left n1 for it. The slots were moved too.
    let moved = Shard { master: "n4".into(), replicas: vec!["n3".into()] };
    place(&mut topology, &[moved, Shard { master: "n1".into(), replicas: Vec::new() }], Some(&before));
    let shards: Vec<_> = topology.members.values().map(|member| member.shard).collect();
    assert_eq!(shards, [Some(1), Some(2), Some(2), Some(2)]);
    let mut set = Topology::of_nodes(2);
    place(&mut set, &[shard("n1", "n2")], Some(&Topology::of_nodes(2)));
    assert!(!set.has_shards());
    place(&mut set, &[shard("n2", "n1")], None);
    assert_eq!(set.shard_of(&"n1".into()), Some(1));
}

#[test]
fn a_node_that_is_elected_right_after_joining_takes_the_number_of_its_shard() {
    let mut before = Topology::of_shards(2, 2);
    before.members.get_mut("n3").unwrap().shard = None;
    let number_of_n3 = |shards: &[Shard]| {
        let mut topology = before.clone();
        place(&mut topology, shards, Some(&before));
        topology.members["n3"].shard
    };
    assert_eq!(number_of_n3(&[shard("n3", "n1"), shard("n2", "n4")]), Some(1));
    let without_replica = |master: &str| Shard { master: master.into(), replicas: Vec::new() };
    let with_new_shard = [without_replica("n1"), without_replica("n2"), shard("n3", "n4")];
    assert_eq!(number_of_n3(&with_new_shard), None, "n4 has moved there from a shard that still exists");
}

#[test]
fn what_the_cluster_has_decided_is_adopted_at_once() {
    let before = Topology::of_shards(2, 2);
    let adopt = |reports: &[ReceivedReport], is_settled| {
        let mut topology = before.clone();
        adopt_roles(&mut topology, reports, &before, is_settled);
        topology
    };
    let adopted = |reports: &[ReceivedReport]| adopt(reports, true);
    assert_eq!(masters(&adopted(&reports(&["n1", "n2"]))), ["n1", "n2"]);
    assert_eq!(masters(&adopted(&reports(&["n3", "n2"]))), ["n3", "n2"]);
    // Reports from before a move would undo it.
    assert_eq!(masters(&adopt(&reports(&["n3", "n2"]), false)), ["n1", "n2"]);
    // While nobody or both claim the role, it stays where it was.
    assert_eq!(masters(&adopted(&reports(&["n2"]))), ["n1", "n2"]);
    assert_eq!(masters(&adopted(&reports(&["n1", "n2", "n3"]))), ["n1", "n2"]);
}

#[test]
fn a_replica_without_a_link_is_in_sync_only_while_its_master_is_down() {
    let before = Topology::of_shards(2, 2);
    let in_sync = |master_is_fresh: bool| {
        let mut reports = reports(&["n1", "n2"]);
        reports[0].is_fresh = master_is_fresh;
        reports[2].report.store.as_mut().unwrap().link_up = false;
        let mut topology = before.clone();
        adopt_roles(&mut topology, &reports, &before, true);
        topology.members["n3"].in_sync
    };
    assert!(!in_sync(true) && in_sync(false));
}

#[test]
fn a_node_without_a_shard_is_named() {
    let mut topology = Topology::of_shards(2, 2);
    assert_eq!(check_placed(&topology, ""), Ok(()));
    assert_eq!(check_placed(&Topology::of_nodes(3), ""), Ok(()));
    topology.members.get_mut("n4").unwrap().shard = None;
    assert!(check_placed(&topology, "").unwrap_err().starts_with("n4 belongs to no shard"));
}
