//! Tests of a transaction's operator-visible behavior. Everything else is covered by `tests/sim`.

use std::time::Duration;

use super::{
    super::{
        roles::TIMERS,
        steps::{Action, Generation, Outcome, Step, Timestamp},
        strategy::{Finalize, MasterRestart, OnFailure, Order, UpgradeStrategy},
        topology::{Role, Topology},
        transaction::{Phase, Transaction},
    },
    Command, Event, Rejected,
    options::Options,
};

/// A test transaction with the master n1 and the replicas n2 and n3, along with its pending actions.
struct Upgrade {
    transaction: Transaction,
    actions: Vec<Action>,
    now: Timestamp,
}

impl Upgrade {
    fn new(strategy: UpgradeStrategy) -> Self {
        let releases = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
        let (transaction, actions) =
            Transaction::begin(1, releases, strategy, Topology::of_nodes(3), Timestamp(0)).unwrap();
        Self { transaction, actions, now: Timestamp(0) }
    }

    fn handle(&mut self, event: Event) {
        let more = self.transaction.handle(event, self.now);
        self.actions.extend(more);
    }

    fn command(&mut self, command: Command) -> Result<(), Rejected> {
        let more = self.transaction.command(command, self.now)?;
        self.actions.extend(more);
        Ok(())
    }

    /// Finishes each pending action with the result of `outcome`, until none are left. Actions for which it returns `None` are
    /// discarded. Returns the steps that finished.
    fn end_actions(&mut self, outcome: impl Fn(&Action) -> Option<Outcome>) -> Vec<String> {
        let mut ended = Vec::new();
        while !self.actions.is_empty() {
            let action = self.actions.remove(0);
            let Some(outcome) = outcome(&action) else { continue };
            ended.push(format!("{} {}", action.node, action.step.label()));
            self.handle(Event::Ended(action.id, outcome));
        }
        ended
    }

    fn all_done(&mut self) -> Vec<String> {
        self.end_actions(|_| Some(Outcome::Done))
    }

    fn later(&mut self, wait: Duration) {
        self.now = self.now.after(wait);
        self.handle(Event::Tick);
    }

    fn pause(&self) -> (Option<&str>, &str) {
        let pause = self.transaction.paused.as_ref().unwrap();
        (pause.node.as_deref(), &pause.why)
    }
}

#[test]
fn secondaries_go_first_and_the_master_moves_before_it_is_stopped() {
    let mut upgrade = Upgrade::new(UpgradeStrategy::default());
    let steps = upgrade.all_done();
    let of = |node: &str| -> Vec<_> {
        steps.iter().filter_map(|step| step.strip_prefix(node)).map(str::trim).collect()
    };
    let node = ["stop", "set-aside", "install", "start", "catch-up", "notify", "gate-after"];
    assert_eq!(of("n2"), [&["preflight", "gate-before"], &node[..]].concat());
    assert_eq!(of("n1"), [&["preflight", "gate-before", "move-master"], &node[..]].concat());
    let at = |step: &str| steps.iter().position(|other| other == step).unwrap();
    assert!(at("n2 gate-after") < at("n3 gate-before") && at("n3 gate-after") < at("n1 gate-before"));
    assert_eq!(upgrade.transaction.phase, Phase::Upgraded { finalize_at: None });
    upgrade.command(Command::Finalize).unwrap();
    assert_eq!(upgrade.all_done(), ["n1 finalize", "n3 finalize", "n2 finalize"]);
    assert_eq!(upgrade.transaction.phase, Phase::Done);
    assert_eq!(upgrade.command(Command::Pause), Err(Rejected::Over("done")));
}

const AWAY_TIME_MAX: Duration = Duration::from_secs(60);

/// Returns a strategy that restarts the master in place, for when no other node can take over.
fn restarting(is_one_way: bool) -> UpgradeStrategy {
    let restart = MasterRestart { time_max: AWAY_TIME_MAX, is_one_way };
    UpgradeStrategy { order: Order::MasterFirst, master_restart: Some(restart), ..UpgradeStrategy::default() }
}

#[test]
fn a_master_that_keeps_its_role_is_restarted_and_its_data_may_end_the_way_back() {
    for is_one_way in [true, false] {
        let mut upgrade = Upgrade::new(restarting(is_one_way));
        let steps = upgrade.all_done();
        let first: Vec<_> = steps.iter().skip(3).take(8).map(String::as_str).collect();
        let node = ["gate-before", "stop", "set-aside", "install", "start", "catch-up", "notify"];
        assert_eq!(first[..7], node.map(|step| format!("n1 {step}")));
        assert!(steps.iter().all(|step| !step.ends_with("move-master")), "{steps:?}");
        assert_eq!(upgrade.transaction.topology.master().map(|name| &**name), Some("n1"));
        let rollback = upgrade.command(Command::Rollback { accept_losses: true });
        if is_one_way {
            assert!(matches!(rollback, Err(Rejected::NoReturn { master, .. }) if &*master == "n1"));
            continue;
        }
        rollback.unwrap();
        let back = upgrade.all_done();
        assert_eq!(back.last().map(String::as_str), Some("n1 notify"), "the master returns last");
        assert!(matches!(upgrade.transaction.phase, Phase::RolledBack { .. }));
    }
}

#[test]
fn a_master_that_does_not_come_back_in_time_returns_to_its_old_release_at_once() {
    let mut upgrade = Upgrade::new(restarting(true));
    upgrade.end_actions(|action| (action.step != Step::Start).then_some(Outcome::Done));
    let start = upgrade.transaction.pending[0].action.clone();
    assert_eq!((&*start.node, start.deadline), ("n1", Timestamp(0).after(AWAY_TIME_MAX)));
    upgrade.handle(Event::Ended(start.id, Outcome::Failed("it does not answer".into())));
    assert_eq!(upgrade.pause(), (Some("n1"), "start of n1 failed: it does not answer"));
    let back = upgrade.end_actions(|action| (action.step != Step::Notify).then_some(Outcome::Done));
    assert_eq!(back.first().map(String::as_str), Some("n1 stop"));
    // It serves again, with data that the old release reads.
    let notify = upgrade.transaction.pending[0].action.clone();
    assert_eq!((notify.step, upgrade.transaction.check_rollback(false)), (Step::Notify, Ok(())));
    upgrade.handle(Event::Ended(notify.id, Outcome::Done));
    assert_eq!(upgrade.transaction.generation(&"n1".into()), Generation::Old);
    upgrade.command(Command::Rollback { accept_losses: false }).unwrap();
    assert!(matches!(upgrade.transaction.phase, Phase::RolledBack { .. }));
}

/// Only the master's own sidecar knows whether clients have written to it, so the master is not rolled back while that sidecar is
/// unreachable.
#[test]
fn a_master_whose_sidecar_is_silent_is_not_taken_back_from_data_that_the_old_release_cant_read() {
    let silent = |is_one_way| {
        let mut upgrade = Upgrade::new(restarting(is_one_way));
        upgrade.end_actions(|action| (action.step != Step::Start).then_some(Outcome::Done));
        upgrade.later(AWAY_TIME_MAX);
        upgrade
    };
    assert_eq!(silent(false).pause(), (Some("n1"), "start of n1 failed: it took too long"));
    let mut upgrade = silent(true);
    assert_eq!(upgrade.pause(), (Some("n1"), "start of n1 took too long"));
    let rollback = upgrade.command(Command::Rollback { accept_losses: true });
    assert!(matches!(rollback, Err(Rejected::Starting { .. })), "{rollback:?}");
    let again = upgrade.actions[0].deadline;
    assert_eq!(again, Timestamp(0).after(AWAY_TIME_MAX * 2));
    assert_eq!(upgrade.all_done()[..3], ["n1 start", "n1 catch-up", "n1 notify"]);
}

/// A newly started sidecar may not discover the Sentinel on its host until after the upgrade has begun.
#[test]
fn nodes_with_sentinels_go_one_by_one_although_their_batch_was_made_before() {
    let mut upgrade = Upgrade::new(UpgradeStrategy { batch: 2, ..UpgradeStrategy::default() });
    assert_eq!(upgrade.transaction.batches.len(), 2);
    upgrade.handle(Event::Seen(Topology::of_nodes(3).with_managers_on(&["n1", "n2", "n3"])));
    let steps = upgrade.all_done();
    let at = |step: &str| steps.iter().position(|other| other == step).unwrap();
    assert!(
        at("n2 gate-after") < at("n3 gate-before") && at("n3 gate-after") < at("n1 gate-before"),
        "{steps:?}"
    );
    assert_eq!(upgrade.transaction.phase, Phase::Upgraded { finalize_at: None });
}

#[test]
fn nodes_are_finalized_in_batches_and_one_that_is_down_delays_no_other() {
    let mut upgrade = Upgrade::new(UpgradeStrategy::default());
    upgrade.all_done();
    let mut topology = upgrade.transaction.topology.clone();
    topology.members.get_mut("n3").unwrap().reachable = false;
    upgrade.handle(Event::Seen(topology));
    upgrade.command(Command::Finalize).unwrap();
    let nodes =
        |upgrade: &Upgrade| upgrade.actions.iter().map(|action| action.node.to_string()).collect::<Vec<_>>();
    assert_eq!(upgrade.transaction.topology.master().map(|name| &**name), Some("n2"));
    assert_eq!(nodes(&upgrade), ["n1", "n3"]);
    let first = upgrade.actions.remove(0);
    upgrade.handle(Event::Ended(first.id, Outcome::NotYet("a replica is to reconnect".into())));
    assert_eq!(nodes(&upgrade), ["n3"]);
    upgrade.handle(Event::Ended(first.id, Outcome::Done));
    assert_eq!(nodes(&upgrade), ["n3", "n2"]);
    upgrade.all_done();
    assert_eq!(upgrade.transaction.phase, Phase::Done);
}

#[test]
fn the_barrier_holds_before_the_master() {
    let mut upgrade =
        Upgrade::new(UpgradeStrategy { hold_before_master: true, ..UpgradeStrategy::default() });
    assert_eq!(upgrade.all_done().last().unwrap(), "n3 gate-after");
    assert_eq!(upgrade.pause(), (None, "the master is next (hold_before_master)"));
    upgrade.command(Command::Resume).unwrap();
    assert!(upgrade.all_done().contains(&"n1 move-master".to_owned()));
    assert_eq!(upgrade.command(Command::Resume), Err(Rejected::NotPaused));
}

/// An external failover cancels the pending switchover, and a stale topology doesn't revert the master change.
#[test]
fn a_master_made_by_somebody_else_ends_a_pending_switchover() {
    let mut upgrade = Upgrade::new(UpgradeStrategy::default());
    let moves = |action: &Action| action.step == Step::MoveMaster;
    upgrade.end_actions(|action| (!moves(action)).then_some(Outcome::Done));
    assert!(upgrade.transaction.unfinished().any(moves));
    let before = upgrade.transaction.topology.clone();
    let mut after = before.clone();
    for (name, member) in &mut after.members {
        member.role = if **name == *"n3" { Role::Master } else { Role::Secondary };
    }
    upgrade.handle(Event::Seen(after));
    assert!(!upgrade.transaction.unfinished().any(moves));
    upgrade.handle(Event::Seen(before));
    assert!(upgrade.transaction.topology.is_master(&"n3".into()));
    upgrade.all_done();
    assert_eq!(upgrade.transaction.phase, Phase::Upgraded { finalize_at: None });
}

/// Resuming from an unrelated pause doesn't count as the go-ahead for upgrading the master.
#[test]
fn only_a_resume_at_the_barrier_opens_it() {
    let mut upgrade =
        Upgrade::new(UpgradeStrategy { hold_before_master: true, ..UpgradeStrategy::default() });
    upgrade.command(Command::Pause).unwrap();
    upgrade.command(Command::Resume).unwrap();
    assert_eq!(upgrade.all_done().last().unwrap(), "n3 gate-after");
    assert_eq!(upgrade.pause(), (None, "the master is next (hold_before_master)"));
}

#[test]
fn a_gate_that_times_out_pauses_and_never_proceeds() {
    let mut upgrade = Upgrade::new(UpgradeStrategy::default());
    let waits = |action: &Action| match action.step {
        Step::CatchUp => Some(Outcome::NotYet("it is 7 MB behind".into())),
        _ => Some(Outcome::Done),
    };
    assert_eq!(upgrade.end_actions(waits).last().unwrap(), "n2 catch-up");
    upgrade.later(UpgradeStrategy::default().gate_time_max);
    assert_eq!(upgrade.pause(), (Some("n2"), "catch-up of n2 took too long: it is 7 MB behind"));
    upgrade.later(Duration::from_secs(1_000_000));
    assert_eq!(upgrade.all_done(), [""; 0]);
    upgrade.command(Command::Resume).unwrap();
    assert_eq!(upgrade.all_done()[..2], ["n2 catch-up", "n2 notify"]);
}

#[test]
fn a_node_that_fails_returns_to_the_old_release() {
    let mut upgrade = Upgrade::new(UpgradeStrategy { attempts_max: 2, ..UpgradeStrategy::default() });
    let broken = |action: &Action| match action.step {
        Step::Install if action.generation == Some(Generation::New) => {
            Some(Outcome::Failed("no such package".into()))
        }
        _ => Some(Outcome::Done),
    };
    let steps = upgrade.end_actions(broken);
    let of_n2: Vec<_> = steps.iter().filter(|step| step.starts_with("n2")).cloned().collect();
    assert_eq!(of_n2[4..6], ["n2 install", "n2 install"]);
    let back = ["n2 stop", "n2 set-aside", "n2 install", "n2 start", "n2 catch-up", "n2 notify"];
    assert_eq!(of_n2[6..], back);
    assert_eq!(upgrade.pause(), (Some("n2"), "install of n2 failed: no such package"));
    assert!(!steps.contains(&"n3 gate-before".to_owned()), "{steps:?}");
}

#[test]
fn a_failure_can_roll_back_all_nodes() {
    let mut upgrade = Upgrade::new(UpgradeStrategy {
        attempts_max: 1,
        on_failure: OnFailure::Rollback,
        ..UpgradeStrategy::default()
    });
    let broken = |action: &Action| match action.step {
        Step::Start if &*action.node == "n3" && action.id.step < 20 => {
            Some(Outcome::Failed("no memory".into()))
        }
        _ => Some(Outcome::Done),
    };
    let steps = upgrade.end_actions(broken);
    assert!(
        matches!(&upgrade.transaction.phase, Phase::RolledBack { reason } if reason.contains("no memory"))
    );
    assert!(upgrade.transaction.nodes.values().all(|node| node.generation == Generation::Old));
    let at = |step: &str| steps.iter().rposition(|other| other == step).unwrap();
    assert!(at("n3 notify") < at("n2 stop"), "{steps:?}");
}

#[test]
fn losses_prevent_an_automatic_rollback() {
    let mut upgrade = Upgrade::new(UpgradeStrategy {
        attempts_max: 1,
        on_failure: OnFailure::Rollback,
        ..UpgradeStrategy::default()
    });
    let topology = Topology { losses: [("n1".into(), 2)].into(), ..upgrade.transaction.topology.clone() };
    upgrade.handle(Event::Seen(topology));
    upgrade.end_actions(|action| match action.step {
        Step::Start if action.id.step < 10 => Some(Outcome::Failed("no memory".into())),
        _ => Some(Outcome::Done),
    });
    let (node, why) = upgrade.pause();
    assert_eq!(node, Some("n2"));
    assert!(why.starts_with("start of n2 failed: no memory; no rollback by itself: 2 losses"), "{why}");
    assert_eq!(upgrade.transaction.nodes["n2"].progress, None);
    upgrade.command(Command::Rollback { accept_losses: true }).unwrap();
    upgrade.all_done();
    assert!(matches!(upgrade.transaction.phase, Phase::RolledBack { .. }));
}

/// An abandoned switchover may still take effect later. The node that it promoted must then hand over the master role before its
/// server is stopped.
#[test]
fn a_node_that_became_master_late_moves_the_role_before_it_is_stopped() {
    let mut upgrade = Upgrade::new(UpgradeStrategy::default());
    upgrade.all_done();
    upgrade.command(Command::Rollback { accept_losses: false }).unwrap();
    let stop = upgrade.actions.remove(0);
    assert_eq!((&*stop.node, stop.step), ("n1", Step::Stop));
    let mut topology = upgrade.transaction.topology.clone();
    for (name, member) in &mut topology.members {
        member.role = if *name == stop.node { Role::Master } else { Role::Secondary };
    }
    upgrade.handle(Event::Seen(topology));
    upgrade.handle(Event::Ended(stop.id, Outcome::Failed("it is master".into())));
    let steps = upgrade.all_done();
    assert_eq!(steps[..2], ["n1 move-master", "n1 stop"]);
    assert!(matches!(upgrade.transaction.phase, Phase::RolledBack { .. }));
}

#[test]
fn a_rollback_requires_accepted_losses_and_is_impossible_after_finalizing() {
    let mut upgrade = Upgrade::new(UpgradeStrategy {
        finalize: Finalize::After(Duration::from_secs(60)),
        ..UpgradeStrategy::default()
    });
    upgrade.all_done();
    for losses in [[("n1".into(), 1)], [("n2".into(), 2)], [("n1".into(), 0)]] {
        let topology =
            Topology { losses: losses.into(), seen_at: Timestamp(1), ..upgrade.transaction.topology.clone() };
        upgrade.handle(Event::Seen(topology));
    }
    assert_eq!(upgrade.command(Command::Rollback { accept_losses: false }), Err(Rejected::Losses(3)));
    let rollback_only = [("n1".into(), 1)].into();
    let topology = Topology { rollback_only, seen_at: Timestamp(2), ..upgrade.transaction.topology.clone() };
    upgrade.handle(Event::Seen(topology));
    assert_eq!(
        upgrade.command(Command::Rollback { accept_losses: false }),
        Err(Rejected::RollbackLosses { losses: 3, rollback_only: 1 })
    );
    upgrade.later(Duration::from_secs(60));
    assert_eq!(upgrade.transaction.phase, Phase::Finalizing);
    assert_eq!(upgrade.command(Command::Rollback { accept_losses: true }), Err(Rejected::Finalizing));
}

#[test]
fn late_and_repeated_outcomes_are_ignored() {
    let mut upgrade = Upgrade::new(UpgradeStrategy::default());
    let first = upgrade.actions.first().unwrap().id;
    upgrade.all_done();
    let before = upgrade.transaction.clone();
    upgrade.handle(Event::Ended(first, Outcome::Done));
    upgrade.handle(Event::Ended(first, Outcome::Failed("late".into())));
    assert_eq!(upgrade.transaction, before);
}

#[test]
fn an_upgrade_needs_a_secondary_that_can_take_over() {
    let releases = || ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
    let begin = |topology| {
        Transaction::begin(1, releases(), UpgradeStrategy::default(), topology, Timestamp(0)).map(drop)
    };
    assert_eq!(begin(Topology::of_nodes(1)), Err(Rejected::NoSecondary("there is none".to_owned())));
    assert_eq!(begin(Topology::default()), Err(Rejected::NoMaster));
    let mut unready = Topology::of_nodes(3);
    unready.members.get_mut("n2").unwrap().in_sync = false;
    unready.members.get_mut("n3").unwrap().reachable = false;
    let why = "n2 is not in sync, n3 does not answer".to_owned();
    assert_eq!(begin(unready), Err(Rejected::NoSecondary(why)));
}

#[test]
fn a_failed_preflight_touches_nothing() {
    let mut upgrade = Upgrade::new(UpgradeStrategy::default());
    let full = |action: &Action| match &*action.node {
        "n3" => Some(Outcome::Failed("the disk is full".into())),
        _ => Some(Outcome::Done),
    };
    upgrade.end_actions(full);
    let reason = "preflight of n3 failed: the disk is full".to_owned();
    assert_eq!(upgrade.transaction.phase, Phase::Failed { reason });
    assert!(upgrade.transaction.nodes.values().all(|node| !node.touched));
}

fn with_options(topology: Topology, options: Options) -> Upgrade {
    let (releases, options) =
        (("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap()), Some(Box::new(options)));
    let (transaction, actions) = Transaction::begin_with(
        1,
        releases,
        UpgradeStrategy::default(),
        topology,
        (options, None),
        Timestamp(0),
    )
    .unwrap();
    Upgrade { transaction, actions, now: Timestamp(0) }
}

#[test]
fn a_step_times_out_only_when_it_stalls_unless_its_limit_is_fixed() {
    let limit = UpgradeStrategy::default().step_time_max;
    for steps_follow_progress in [true, false] {
        let mut upgrade =
            with_options(Topology::of_nodes(3), Options { steps_follow_progress, ..Options::default() });
        upgrade.end_actions(|action| (action.step != Step::Stop).then_some(Outcome::Done));
        let id = upgrade.transaction.pending[0].action.id;
        let is_pending = |upgrade: &Upgrade| upgrade.transaction.unfinished().any(|action| action.id == id);
        for _ in 0..10 {
            upgrade.later(limit / 2);
            upgrade.transaction.progress(id, "saving".to_owned(), upgrade.now);
        }
        upgrade.later(limit - Duration::from_millis(1));
        assert_eq!(is_pending(&upgrade), steps_follow_progress);
        upgrade.later(Duration::from_millis(1));
        assert!(!is_pending(&upgrade));
    }
}

#[test]
fn the_master_role_returns_after_the_upgrade_and_after_its_rollback() {
    let mut upgrade = with_options(
        Topology::of_nodes(3),
        Options { return_to: ["n1".into()].into(), ..Options::default() },
    );
    for phase in ["upgraded", "rolled-back"] {
        assert!(upgrade.all_done().last().unwrap().ends_with(" move-master"));
        upgrade.later(TIMERS.grace);
        assert_eq!(
            (upgrade.transaction.phase.label(), upgrade.transaction.topology.master()),
            (phase, Some(&"n1".into()))
        );
        let _over = upgrade.command(Command::Rollback { accept_losses: false });
    }
}

#[test]
fn a_failed_return_of_the_master_role_does_not_hold_the_upgrade_up() {
    let mut upgrade = with_options(
        Topology::of_nodes(3),
        Options { return_to: ["n1".into()].into(), ..Options::default() },
    );
    upgrade.end_actions(|action| {
        Some(if action.new_master == Some("n1".into()) {
            Outcome::Failed("no".to_owned())
        } else {
            Outcome::Done
        })
    });
    upgrade.later(TIMERS.grace);
    assert_eq!(upgrade.transaction.phase.label(), "upgraded");
}

#[test]
fn a_replica_of_a_replica_does_not_become_master() {
    let mut upgrade = with_options(
        Topology::of_nodes(3),
        Options { sources: [("n2".into(), "n3".into())].into(), ..Options::default() },
    );
    upgrade.all_done();
    assert_eq!(upgrade.transaction.topology.master(), Some(&"n3".into()));
}

#[test]
fn a_master_without_keys_is_restarted_in_its_role() {
    let mut topology = Topology::of_shards(2, 2);
    topology.members.remove("n4");
    let steps = with_options(topology, Options { empty_masters: ["n2".into()].into(), ..Options::default() })
        .all_done();
    let has = |step: &str| steps.iter().any(|own| own == step);
    assert!(has("n1 move-master") && has("n2 gate-after") && !has("n2 move-master"), "{steps:?}");
}
