//! Tests of single decisions. Standbys under faults are covered by `tests/sim`.

use std::time::Duration;

use segue_api::facts::Evidence;

use super::{choice::choose, *};
use crate::{
    compat::FormatRules,
    plan::Command,
    rollback::{
        consent::{Terms, Verdict},
        outages::ServerReport,
    },
    steps::Outcome,
    strategy::{Finalize, MasterRestart, Order, UpgradeStrategy},
    topology::Topology,
};

pub const NOW: Timestamp = Timestamp(0);

fn names(nodes: &[&str]) -> BTreeSet<PeerName> {
    nodes.iter().copied().map(PeerName::from).collect()
}

/// Begins an upgrade at the newest format level.
pub fn begin(topology: Topology, strategy: UpgradeStrategy, standbys: &[&str]) -> Transaction {
    let releases = ("redis-7.0".parse().unwrap(), "redis-8.0".parse().unwrap());
    let later = (Some(Box::default()), Some(Box::default()));
    let mut upgrade = Transaction::begin_with(1, releases, strategy, topology, later, NOW).unwrap().0;
    FormatRules::NEWEST.equip(&mut upgrade);
    keep(&mut upgrade, &names(standbys));
    upgrade
}

/// Completes every step, and lists the switchovers and the stops, such as `n1>n2 -n1`.
pub fn finish_steps(upgrade: &mut Transaction) -> String {
    let mut events = Vec::new();
    while let Some(action) = upgrade.pending.first().map(|pending| pending.action.clone()) {
        match (action.step, &action.new_master) {
            (Step::MoveMaster, Some(successor)) => events.push(format!("{}>{successor}", action.node)),
            (Step::Stop, _) => events.push(format!("-{}", action.node)),
            _ => {}
        }
        upgrade.handle(Event::Ended(action.id, Outcome::Done), NOW);
    }
    confirm_checks(upgrade, NOW);
    events.join(" ")
}

/// Has the sidecars answer the request that precedes the end of a rollback, if there is one.
pub fn confirm_checks(upgrade: &mut Transaction, now: Timestamp) {
    let Some(closing) = upgrade.repairs_mut().and_then(|repairs| repairs.closing.clone()) else { return };
    for node in closing.awaited {
        upgrade.note_server(
            node,
            ServerReport::Checked { closing_at_ms: closing.began_at_ms, has_watched: true },
            now,
        );
    }
}

pub fn upgraded(topology: Topology, standbys: &[&str]) -> Transaction {
    let mut upgrade = begin(topology, UpgradeStrategy::default(), standbys);
    finish_steps(&mut upgrade);
    assert!(matches!(upgrade.phase, Phase::Upgraded { .. }), "{:?}", upgrade.phase);
    upgrade
}

pub fn observe(upgrade: &mut Transaction, change: impl FnOnce(&mut Topology)) {
    let mut topology = upgrade.topology.clone();
    change(&mut topology);
    upgrade.handle(Event::Seen(topology), NOW);
}

fn states(upgrade: &Transaction) -> Vec<StandbyState> {
    status(upgrade, None).into_iter().map(|standby| standby.state).collect()
}

#[test]
fn the_last_replica_of_each_shard_is_chosen_unless_another_is_named_or_it_is_a_reserve() {
    let plan = begin(Topology::of_shards(2, 3), UpgradeStrategy::default(), &[]);
    let chosen = |named: &[&str], reserves: &[&str]| choose(&plan, &names(named), &names(reserves));
    assert_eq!(chosen(&[], &[]), Ok(names(&["n5", "n6"])));
    assert_eq!(chosen(&["n3"], &["n6"]), Ok(names(&["n3", "n4"])));
    assert_eq!(chosen(&["n6"], &["n3", "n5", "n6"]), Ok(names(&["n5", "n6"])));
    for (named, why) in
        [(&["n1"][..], "is a master"), (&["n9"], "not a node"), (&["n3", "n5"], "only one standby")]
    {
        assert!(chosen(named, &[]).unwrap_err().contains(why), "{named:?}");
    }
}

#[test]
fn a_node_that_is_to_go_first_is_refused_as_a_standby() {
    let strategy = UpgradeStrategy { first: vec!["n3".into()], ..UpgradeStrategy::default() };
    let plan = begin(Topology::of_nodes(3), strategy, &[]);
    assert!(choose(&plan, &names(&["n3"]), &names(&[])).unwrap_err().contains("upgraded first"));
    assert_eq!(choose(&plan, &names(&[]), &names(&[])), Ok(names(&["n2"])));
}

#[test]
fn a_master_that_restarts_in_place_gets_no_standby() {
    let restart = MasterRestart { time_max: Duration::from_secs(60), is_one_way: false };
    let strategy = UpgradeStrategy { master_restart: Some(restart), ..UpgradeStrategy::default() };
    for (nodes, why) in [(1, "this server has none"), (2, "restarts in place")] {
        let plan = begin(Topology::of_nodes(nodes), strategy.clone(), &[]);
        assert!(choose(&plan, &names(&[]), &names(&[])).unwrap_err().contains(why));
    }
}

#[test]
fn a_standby_is_upgraded_only_by_finalize() {
    let mut upgrade = begin(Topology::of_nodes(3), UpgradeStrategy::default(), &["n2"]);
    assert_eq!(finish_steps(&mut upgrade), "-n3 n1>n3 -n1");
    assert_eq!(states(&upgrade), [StandbyState::Ready]);

    upgrade.command(Command::Finalize, NOW).unwrap();
    assert!(upgrade.is_on_trial(), "a rollback is possible until the standby runs the new release");
    upgrade.command(Command::Finalize, NOW).unwrap();
    assert_eq!(finish_steps(&mut upgrade), "-n2");
    assert_eq!(upgrade.phase, Phase::Done);
}

#[test]
fn the_timer_upgrades_the_standby_too_without_another_soak() {
    let strategy = UpgradeStrategy {
        finalize: Finalize::After(Duration::ZERO),
        canary: 3,
        ..UpgradeStrategy::default()
    };
    let mut upgrade = begin(Topology::of_nodes(3), strategy, &["n3"]);
    assert_eq!(finish_steps(&mut upgrade), "-n2 n1>n2 -n1 -n3");
    assert_eq!(upgrade.phase, Phase::Done);
}

#[test]
fn a_standby_stands_in_for_its_master_only_if_there_is_no_other_replica() {
    let mut pair = begin(Topology::of_nodes(2), UpgradeStrategy::default(), &["n2"]);
    assert_eq!(finish_steps(&mut pair), "n1>n2 -n1 n2>n1");
    assert!(pair.paused.is_none() && states(&pair) == [StandbyState::Ready]);

    let strategy = UpgradeStrategy { order: Order::MasterFirst, ..UpgradeStrategy::default() };
    let mut three = begin(Topology::of_nodes(3), strategy, &["n2"]);
    assert_eq!(finish_steps(&mut three), "n1>n3 -n1 n3>n1 -n3");
}

#[test]
fn a_standby_is_not_blamed_for_a_master_that_is_down() {
    let mut upgrade = upgraded(Topology::of_nodes(3), &["n3"]);
    observe(&mut upgrade, |topology| topology.members.get_mut("n3").unwrap().in_sync = false);
    assert_eq!(status(&upgrade, None)[0].reason.as_deref(), Some(OUT_OF_SYNC));
    observe(&mut upgrade, |topology| topology.members.get_mut("n2").unwrap().reachable = false);
    assert_eq!(status(&upgrade, None)[0].reason.as_deref(), Some(MASTER_SILENT));
}

#[test]
fn an_outdated_standby_is_upgraded_even_during_a_pause() {
    let mut upgrade = upgraded(Topology::of_nodes(3), &["n3"]);
    upgrade.command(Command::Pause, NOW).unwrap();
    observe(&mut upgrade, |topology| topology.members.get_mut("n3").unwrap().in_sync = false);
    assert_eq!(states(&upgrade), [StandbyState::Unfit]);

    upgrade.note_outdated_standby(&"n3".into(), "an array".to_owned(), NOW);
    assert_eq!(upgrade.standby_in_forced_upgrade(), Some(&"n3".into()));
    assert_eq!(finish_steps(&mut upgrade), "-n3");
    assert_eq!(upgrade.standby_in_forced_upgrade(), None);
    assert_eq!(status(&upgrade, None)[0].reason.as_deref(), Some("an array"));
    upgrade.command(Command::Resume, NOW).unwrap();
    assert_eq!(upgrade.phase, Phase::Upgraded { finalize_at: None });
}

#[test]
fn an_outdated_standby_goes_ahead_of_a_replica_that_could_not_be_stopped_for_its_recovery() {
    let mut upgrade = begin(Topology::of_nodes(3), UpgradeStrategy::default(), &["n3"]);
    let mut is_recovering = false;
    while let Some(action) = upgrade.pending.first().map(|pending| pending.action.clone()) {
        let fails = action.step == if is_recovering { Step::Stop } else { Step::CatchUp };
        is_recovering |= fails && action.id.attempt == upgrade.strategy.attempts_max;
        let outcome = if fails { Outcome::Failed(String::new()) } else { Outcome::Done };
        upgrade.handle(Event::Ended(action.id, outcome), NOW);
    }
    assert!(upgrade.nodes["n2"].blocked.is_some());

    upgrade.note_outdated_standby(&"n3".into(), "an array".to_owned(), NOW);
    upgrade.command(Command::Resume, NOW).unwrap();
    assert_eq!(upgrade.pending.len(), 1, "only one replica is stopped at a time");
    assert_eq!(finish_steps(&mut upgrade), "-n3 -n2 -n2 n1>n2 -n1");
}

#[test]
fn finalize_does_not_wait_for_the_link_of_a_standby_that_newer_content_has_overtaken() {
    let mut upgrade = upgraded(Topology::of_nodes(3), &["n3"]);
    upgrade.command(Command::Finalize, NOW).unwrap();
    assert_eq!(exposed_in_shard(&upgrade, &"n1".into()), Some(&"n3".into()));
    upgrade.note_outdated_standby(&"n3".into(), "an array".to_owned(), NOW);
    assert_eq!(exposed_in_shard(&upgrade, &"n1".into()), None);
    assert_eq!(upgrade.pending[0].action.step, Step::Stop);
    assert_eq!(finish_steps(&mut upgrade), "-n3");
    assert_eq!(upgrade.phase, Phase::Done);
}

#[test]
fn an_outdated_standby_whose_upgrade_fails_does_not_return_to_the_old_release() {
    let mut upgrade = upgraded(Topology::of_nodes(3), &["n3"]);
    upgrade.note_outdated_standby(&"n3".into(), "an array".to_owned(), NOW);
    while let Some(action) = upgrade.pending.first().map(|pending| pending.action.clone()) {
        assert_ne!(action.generation, Some(Generation::Old));
        let fails = action.step == Step::Install;
        let outcome = if fails { Outcome::Failed("no package".to_owned()) } else { Outcome::Done };
        upgrade.handle(Event::Ended(action.id, outcome), NOW);
    }
    assert_eq!(upgrade.paused.as_ref().map(|pause| pause.cause), Some(PauseCause::Failed));

    upgrade.command(Command::Resume, NOW).unwrap();
    finish_steps(&mut upgrade);
    assert_eq!(upgrade.phase, Phase::Upgraded { finalize_at: None });
}

#[test]
fn a_rollback_that_precedes_the_stop_of_an_outdated_standby_pauses_for_its_content() {
    let mut upgrade = upgraded(Topology::of_nodes(3), &["n3"]);
    upgrade.note_outdated_standby(&"n3".into(), "an array".to_owned(), NOW);
    upgrade.command(Command::Rollback { accept_losses: false }, NOW).unwrap();
    upgrade.note_outdated_standby(&"n3".into(), "an array".to_owned(), NOW);
    assert!(upgrade.paused.is_some_and(|pause| pause.why.contains("an array")));
}

#[test]
fn the_content_that_has_outdated_a_standby_is_still_in_doubt_after_its_upgrade() {
    let mut upgrade = upgraded(Topology::of_nodes(3), &["n3"]);
    upgrade.facts_mut().unwrap().evidence =
        ["n1", "n2", "n3"].map(|node| (node.into(), Evidence::default())).into();
    upgrade.note_outdated_standby(&"n3".into(), "an array".to_owned(), NOW);
    finish_steps(&mut upgrade);
    let assessment = upgrade.assess_rollback().unwrap();
    assert!(assessment.concerns().any(|finding| finding.topic == Topic::Content), "{assessment:?}");
}

#[test]
fn a_promoted_standby_pauses_the_upgrade_and_hands_the_role_back_when_that_is_resumed() {
    let mut upgrade = upgraded(Topology::of_nodes(3), &["n3"]);
    observe(&mut upgrade, |topology| topology.set_master(&"n3".into()));
    assert_eq!(upgrade.facts().unwrap().halt, Some(CauseCode::STANDBY_PROMOTED));
    assert!(upgrade.paused.is_some() && upgrade.pending.is_empty());
    assert!(upgrade.command(Command::Finalize, NOW).is_err());

    upgrade.command(Command::Resume, NOW).unwrap();
    assert_eq!(finish_steps(&mut upgrade), "n3>n1");
    assert_eq!(states(&upgrade), [StandbyState::Ready]);
    assert_eq!(upgrade.phase, Phase::Upgraded { finalize_at: None });
}

#[test]
fn a_rollback_revokes_a_finalize_that_is_still_upgrading_the_standby() {
    let mut upgrade = upgraded(Topology::of_nodes(3), &["n3"]);
    upgrade.command(Command::Finalize, NOW).unwrap();
    upgrade.command(Command::Rollback { accept_losses: false }, NOW).unwrap();
    assert!(!upgrade.is_releasing_standbys());
    assert_eq!(finish_steps(&mut upgrade), "n2>n3 -n1 -n2");
}

#[test]
fn newer_content_pauses_the_switchover_to_a_standby_until_its_loss_is_accepted() {
    let mut upgrade = upgraded(Topology::of_nodes(3), &["n3"]);
    upgrade.roll_back_on(&Terms::default(), Verdict::default(), NOW).unwrap();
    upgrade.note_outdated_standby(&"n3".into(), "an array".to_owned(), NOW);
    assert!(upgrade.pending.is_empty() && upgrade.paused.is_some());

    let mut withdrawn = upgrade.clone();
    withdrawn.command(Command::Abort, NOW).unwrap();
    assert_eq!(finish_steps(&mut withdrawn), "-n3");

    upgrade
        .roll_back_on(&Terms { accept_losses: true, ..Terms::default() }, Verdict::default(), NOW)
        .unwrap();
    assert_eq!(finish_steps(&mut upgrade), "n2>n3 -n1 -n2");
}
