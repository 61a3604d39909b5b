#![expect(deprecated, reason = "the text form of each cause is what older sidecars read")]

use std::io;

use segue_consensus::MemberStatus;
use segue_upgrade::{
    plan::Event,
    steps::{Step, Timestamp},
    strategy::UpgradeStrategy,
    topology::{NodeView, Role},
};

use super::*;
use crate::legacy::{check_cluster, check_disk, check_keys, check_store};

/// Returns a transaction whose master is n1, and in which n2 is next to pass its first gate.
fn started() -> Transaction {
    let releases = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
    let started =
        Transaction::begin(1, releases, UpgradeStrategy::default(), Topology::of_nodes(3), Timestamp(0));
    let (mut transaction, actions) = started.unwrap();
    for action in actions {
        let done = Event::Ended(action.id, segue_upgrade::steps::Outcome::Done);
        transaction.handle(done, Timestamp(0));
    }
    let pending: Vec<_> = transaction.unfinished().map(|action| (&*action.node, action.step)).collect();
    assert_eq!(pending, [("n2", Step::GateBefore)]);
    transaction
}

fn consensus(leads: bool, reachable: usize) -> ConsensusStatus {
    let member = |number| MemberStatus {
        name: format!("n{number}").into(),
        votes: number <= 3,
        reachable: number <= reachable,
    };
    ConsensusStatus {
        backend: "raft",
        leads,
        leader: leads.then(|| "n1".into()),
        members: (1..=4).map(member).collect(),
        failed: None,
    }
}

fn closed(transaction: &Transaction) -> Option<String> {
    check_cluster(transaction, &consensus(true, 4), 0, &[])
}

fn member<'a>(transaction: &'a mut Transaction, name: &str) -> &'a mut NodeView {
    transaction.topology.members.get_mut(name).unwrap()
}

#[test]
fn nodes_that_are_not_being_upgraded_must_answer_and_be_in_sync() {
    let mut transaction = started();
    assert_eq!(closed(&transaction), None);
    // A node that is being upgraded has a gate of its own.
    (member(&mut transaction, "n2").reachable, member(&mut transaction, "n2").in_sync) = (false, false);
    assert_eq!(closed(&transaction), None);
    member(&mut transaction, "n3").in_sync = false;
    assert_eq!(closed(&transaction).unwrap(), "n3 is not in sync");
    member(&mut transaction, "n1").reachable = false;
    assert_eq!(closed(&transaction).unwrap(), "n1 does not answer");
    member(&mut transaction, "n3").role = Role::Master;
    assert_eq!(closed(&transaction).unwrap(), "there is no single master among the nodes");
}

#[test]
fn a_majority_of_the_voters_must_answer_the_leader() {
    let transaction = started();
    let closed = |consensus| check_cluster(&transaction, &consensus, 0, &[]);
    assert_eq!(closed(consensus(true, 2)), None);
    // The fourth member doesn't vote.
    assert_eq!(closed(consensus(true, 1)).unwrap(), "only 1 of 3 voters of the mesh answer");
    let follower = ConsensusStatus { leader: Some("n2".into()), ..consensus(false, 1) };
    assert_eq!(closed(follower), None);
    assert_eq!(closed(consensus(false, 3)).unwrap(), "the mesh has no leader");
    let mut with_etcd = consensus(true, 3);
    with_etcd.members.iter_mut().for_each(|member| member.votes = false);
    assert_eq!(closed(with_etcd), None);
}

#[test]
fn losses_beyond_the_limit_close_the_gate_and_are_listed_by_node() {
    let mut transaction = started();
    transaction.topology.losses = [("n1".into(), 2), ("n3".into(), 3)].into();
    let closed = |losses_max| check_cluster(&transaction, &consensus(true, 4), losses_max, &[]);
    assert_eq!(closed(5), None);
    assert_eq!(
        closed(4).unwrap(),
        "5 items were left out (losses_max = 4): 2 on n1, 3 on n3; see segue losses there"
    );
    // The upgraded nodes have this content, and only a rollback would lose it.
    transaction.topology.rollback_only = [("n1".into(), 2)].into();
    assert_eq!(
        check_cluster(&transaction, &consensus(true, 4), 2, &[]).unwrap(),
        "3 items were left out (losses_max = 2): 3 on n3; see segue losses there"
    );
    assert_eq!(check_cluster(&transaction, &consensus(true, 4), 3, &[]), None);
}

#[test]
fn a_recently_refused_link_closes_the_gate() {
    let refused = RefusalStatus {
        at_unix_s: 7,
        listen: "127.0.0.1:7401".to_owned(),
        peer: Some("n3".to_owned()),
        reason: "loss".to_owned(),
        detail: "it has a vector-set".to_owned(),
        count: 1,
    };
    let closed = |refused: &RefusalStatus| {
        check_cluster(&started(), &consensus(true, 4), 0, std::slice::from_ref(refused)).unwrap()
    };
    assert_eq!(closed(&refused), "a link of n3 was refused (loss): it has a vector-set");
    let unnamed = RefusalStatus { peer: None, ..refused };
    assert_eq!(closed(&unnamed), "a link of a peer was refused (loss): it has a vector-set");
}

#[test]
fn a_full_disk_closes_the_gate() {
    assert_eq!(check_disk("/data", Ok(100), 100), None);
    assert_eq!(
        check_disk("/data", Ok(99), 100).unwrap(),
        "99 bytes are free at /data (disk_free_bytes_min = 100): make room"
    );
    let gone = io::Error::new(io::ErrorKind::NotFound, "no such directory");
    assert_eq!(check_disk("/data", Err(gone), 100).unwrap(), "/data: no such directory");
}

#[test]
fn the_own_store_must_have_the_agreed_role_and_be_in_sync() {
    let secondary = StoreStatus::linked("8.0.1");
    let closed = check_store;
    assert_eq!(closed(&secondary, false), None);
    let master = StoreStatus { is_master: true, link_up: false, ..secondary.clone() };
    assert_eq!(closed(&master, true), None);
    assert_eq!(
        closed(&master, false).unwrap(),
        "the server is master, but the sidecars have agreed on another one"
    );
    let unlinked = StoreStatus { link_up: false, ..secondary.clone() };
    assert_eq!(closed(&unlinked, false).unwrap(), "the server is not linked with its master");
    assert_eq!(closed(&unlinked, true).unwrap(), "the server is not linked with its master");
    let loading = StoreStatus { loading: true, ..master };
    assert_eq!(closed(&loading, true).unwrap(), "the store is loading its data");
}

#[test]
fn at_most_three_differing_keys_are_named() {
    let keys = ["a", "b", "c", "d"].map(str::to_owned);
    assert_eq!(check_keys(&[], Step::GateBefore), None);
    assert_eq!(
        check_keys(&keys, Step::GateAfter).unwrap(),
        "4 keys differ from the master's after the upgrade of the node: a, b, c"
    );
    assert_eq!(
        check_keys(&keys[..1], Step::GateBefore).unwrap(),
        "1 keys differ from the master's before the upgrade of the node: a"
    );
}
