use std::time::Duration;

use segue_api::assessment::{Answer, Topic};

use super::*;
use crate::{
    plan::{Command, Event},
    rollback::{consent::tests::evidence, outages::ServerReport},
    standby::tests::{NOW, confirm_checks, finish_steps, observe, upgraded},
    status::forecast::{ForecastEvent, forecast},
    steps::Outcome,
    topology::Topology,
};

fn roll_back(mut upgrade: Transaction) -> Transaction {
    upgrade.command(Command::Rollback { accept_losses: false }, NOW).unwrap();
    upgrade
}

fn order(upgrade: Transaction) -> String {
    let mut rollback = roll_back(upgrade);
    let order = finish_steps(&mut rollback);
    assert!(matches!(rollback.phase, Phase::RolledBack { .. }), "{:?}", rollback.phase);
    order
}

fn bar(upgrade: &mut Transaction, node: &str, bar: PromotionBar) {
    upgrade.note_server(node.into(), ServerReport::Barred(Some(bar)), NOW);
}

#[test]
fn the_role_moves_as_soon_as_one_replica_runs_the_old_release() {
    assert_eq!(order(upgraded(Topology::of_nodes(3), &["n3"])), "n2>n3 -n1 -n2");
    assert_eq!(order(upgraded(Topology::of_nodes(3), &[])), "-n1 n2>n1 -n3 -n2");
}

#[test]
fn every_shard_is_relieved_before_the_other_nodes_are_restored() {
    assert_eq!(order(upgraded(Topology::of_shards(2, 2), &["n3", "n4"])), "n1>n3 n2>n4 -n2 -n1");
    assert_eq!(order(upgraded(Topology::of_shards(2, 3), &[])), "-n2 n4>n2 -n1 n3>n1 -n6 -n5 -n4 -n3");
}

#[test]
fn the_forecast_of_a_rollback_is_what_happens() {
    for standbys in [&[][..], &["n7", "n8", "n9"]] {
        let mut rollback = roll_back(upgraded(Topology::of_shards(3, 3), standbys));
        for item in forecast(&rollback, NOW, |_| Duration::ZERO) {
            let ForecastEvent::Step(action) = item.event else { continue };
            assert_eq!(rollback.pending[0].action, action);
            rollback.handle(Event::Ended(action.id, Outcome::Done), NOW);
        }
        confirm_checks(&mut rollback, NOW);
        assert!(rollback.phase.is_over());
    }
}

#[test]
fn a_replica_that_is_excluded_from_failovers_relieves_only_as_the_standby() {
    let mut plain = upgraded(Topology::of_nodes(3), &[]);
    bar(&mut plain, "n1", PromotionBar::Excluded);
    assert_eq!(order(plain), "-n3 n2>n3 -n1 -n2");

    let mut with_standby = upgraded(Topology::of_nodes(3), &["n3"]);
    bar(&mut with_standby, "n3", PromotionBar::Excluded);
    assert_eq!(order(with_standby.clone()), "n2>n3 -n1 -n2");
    bar(&mut with_standby, "n3", PromotionBar::Unfit("it lacks a user".to_owned()));
    assert_eq!(order(with_standby), "-n1 n2>n1 -n2");
}

#[test]
fn a_standby_that_is_out_of_sync_is_passed_over() {
    let mut upgrade = upgraded(Topology::of_nodes(3), &["n3"]);
    observe(&mut upgrade, |topology| topology.members.get_mut("n3").unwrap().in_sync = false);
    assert_eq!(order(upgrade), "-n1 n2>n1 -n2");
}

#[test]
fn another_replica_is_restored_if_the_switchover_to_the_standby_fails() {
    let mut rollback = roll_back(upgraded(Topology::of_nodes(3), &["n3"]));
    rollback.handle(Event::Ended(rollback.pending[0].action.id, Outcome::Failed(String::new())), NOW);
    assert!(rollback.paused.is_none());
    assert_eq!(finish_steps(&mut rollback), "-n1 n2>n1 -n2");
}

#[test]
fn the_time_to_relief_includes_the_assessment() {
    let at = |seconds| NOW.after(Duration::from_secs(seconds));
    let mut upgrade = upgraded(Topology::of_nodes(3), &["n3"]);
    upgrade.inquire(true, at(1));
    upgrade.command(Command::Rollback { accept_losses: false }, at(3)).unwrap();
    assert_eq!(upgrade.facts().unwrap().relief_ms, None);
    upgrade.handle(Event::Ended(upgrade.pending[0].action.id, Outcome::Done), at(4));
    assert_eq!(upgrade.facts().unwrap().relief_ms, Some(3000));
}

#[test]
fn an_old_replica_replaces_the_snapshot_only_while_it_has_everything() {
    let readers = |change: fn(&mut Topology)| {
        let mut upgrade = upgraded(Topology::of_nodes(3), &["n3"]);
        for node in ["n1", "n2"] {
            let mut evidence = evidence(60, None);
            evidence.may_have_newer_content = true;
            upgrade.note_evidence(node.into(), None, evidence, NOW);
        }
        observe(&mut upgrade, change);
        upgrade.inquire(true, NOW);
        (
            upgrade.inquiry().unwrap().readers.len(),
            upgrade.assess_rollback().unwrap().answer_on(Topic::Content),
        )
    };
    assert_eq!(readers(|_| {}), (0, Answer::Yes));
    assert_eq!(readers(|seen| seen.members.get_mut("n3").unwrap().in_sync = false), (1, Answer::Unknown));
    assert_eq!(readers(|seen| _ = seen.losses.insert("n2".into(), 1)), (1, Answer::Unknown));
}
