use std::time::Duration;

use crate::{
    plan::{Command, Event, Rejected},
    steps::{Action, Outcome, Step, Timestamp},
    strategy::UpgradeStrategy,
    topology::Topology,
    transaction::{Phase, Transaction},
};

fn begin(topology: Topology) -> Result<(Transaction, Vec<Action>), Rejected> {
    let releases = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
    let strategy = UpgradeStrategy { batch: 3, ..UpgradeStrategy::default() };
    Transaction::begin(1, releases, strategy, topology, Timestamp(0))
}

/// Completes actions in the order in which they were scheduled, until a pending one matches `stop`. Returns the completed steps,
/// excluding the preflight.
fn run(transaction: &mut Transaction, stop: impl Fn(&Action) -> bool) -> Vec<String> {
    let mut ended = Vec::new();
    while !transaction.unfinished().any(&stop) {
        let Some(action) = transaction.unfinished().next().cloned() else { break };
        if action.step != Step::Preflight {
            ended.push(format!("{} {}", action.node, action.step.label()));
        }
        transaction.handle(Event::Ended(action.id, Outcome::Done), Timestamp(0));
    }
    ended
}

#[test]
fn shards_are_upgraded_side_by_side_and_their_roles_move_one_by_one() {
    let mut transaction = begin(Topology::of_shards(3, 2)).unwrap().0;
    let steps = run(&mut transaction, |_| false);
    let nodes = |steps: &[String], step: &str| -> Vec<String> {
        steps.iter().filter_map(|ended| Some(ended.strip_suffix(step)?.trim().to_owned())).collect()
    };
    assert_eq!(nodes(&steps, " stop"), ["n4", "n5", "n6", "n1", "n2", "n3"]);
    assert_eq!(nodes(&steps, " move-master"), ["n1", "n2", "n3"]);
    let at = |step: &str| steps.iter().position(|ended| ended == step).unwrap();
    assert!(at("n3 move-master") < at("n1 stop"), "{steps:?}");
    assert_eq!(transaction.phase, Phase::Upgraded { finalize_at: None });

    transaction.command(Command::Rollback { accept_losses: false }, Timestamp(0)).unwrap();
    let steps = run(&mut transaction, |_| false);
    assert_eq!(nodes(&steps, " stop"), ["n1", "n2", "n3", "n4", "n5", "n6"]);
    assert_eq!(nodes(&steps, " move-master"), ["n4", "n5", "n6"]);
    assert!(matches!(transaction.phase, Phase::RolledBack { .. }));
}

#[test]
fn a_master_without_a_replica_in_sync_is_refused_with_the_remedy() {
    let mut topology = Topology::of_shards(3, 2);
    topology.members.get_mut("n5").unwrap().in_sync = false;
    let refused = begin(topology.clone()).unwrap_err();
    assert_eq!(refused, Rejected::NoReplica { shard: 2, master: "n2".into() });
    assert!(refused.to_string().contains("add a replica"));
    topology.members.remove("n2");
    assert_eq!(begin(topology).unwrap_err(), Rejected::NoShardMaster(2));
}

#[test]
fn no_node_is_stopped_while_another_one_of_its_shard_is_down() {
    let mut transaction = begin(Topology::of_shards(3, 2)).unwrap().0;
    run(&mut transaction, |action| action.step == Step::GateBefore);
    let mut topology = transaction.topology.clone();
    topology.members.get_mut("n1").unwrap().reachable = false;
    transaction.handle(Event::Seen(topology), Timestamp(0));
    let steps = run(&mut transaction, |_| false);
    assert!(!steps.contains(&"n4 stop".to_owned()) && steps.contains(&"n5 stop".to_owned()), "{steps:?}");
    transaction.handle(Event::Tick, Timestamp(0).after(Duration::from_secs(24 * 3600)));
    let why = &transaction.paused.as_ref().unwrap().why;
    assert_eq!(why, "n4 can't be stopped while n1 of the same shard is down");
}
