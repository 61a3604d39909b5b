//! Failures that have happened with real servers, each under several interleavings.

use std::time::Duration;

use segue_config::SaveRoles;
use segue_upgrade::{
    compat::{Feature, FormatRules},
    steps::Generation,
    strategy::{Finalize, MasterRestart, Order, UpgradeStrategy},
};

use crate::{
    bad_release::{BadRelease, Onset, Scope, Symptom},
    checks::Seen,
    disk::ConfigWriter,
    faults::{Fault, Kind::*, Operation::*, Trigger::*, Victim::*},
    outside::Change,
    run::{Outcome, Runner},
    setup::{Setup, Shape},
    world::TICK,
};

/// The last format level whose switchovers have no commit point.
const UNFENCED: u32 = FormatRules::first_with(Feature::Fencing).level() - 1;

const INTERLEAVINGS: u64 = 20;

macro_rules! faults {
    ($($trigger:expr => $kind:ident $victim:expr, $seconds:literal;)*) => {
        Setup::with(vec![$(Fault { trigger: $trigger, kind: $kind, victim: $victim, time: $seconds * 1000 }),*])
    };
}

/// Like `faults!`, for servers that restart in their former roles because their config files can't be written.
macro_rules! unsaved_roles {
    ($($faults:tt)*) => {
        Setup { config_writer: ConfigWriter::Nobody, ..faults! { $($faults)* } }
    };
}

/// Checks the guarantees, and that every run reaches `expected`.
fn run(setup: &Setup, expected: Seen) -> Vec<Outcome> {
    let mut runner = Runner::new();
    let run = |seed| {
        let outcome =
            runner.run(Setup { seed, ..setup.clone() }).unwrap_or_else(|why| panic!("{seed}: {why}"));
        assert!(outcome.has_struck_all && outcome.seen.contains(&expected), "{seed}: {outcome:?}");
        outcome
    };
    (0..INTERLEAVINGS).map(run).collect()
}

/// Checks that writes resume within `seconds`, and that the pause in the status roughly matches the actual outage.
fn assert_outage(outcomes: Vec<Outcome>, seconds: u64) {
    for outcome in outcomes {
        let is_honest = outcome.reported_pause.abs_diff(outcome.longest_outage) <= 2000;
        assert!(outcome.longest_outage <= seconds * 1000 && is_honest, "{outcome:?}");
    }
}

fn assert_never(outcomes: &[Outcome], seen: Seen) {
    for (seed, outcome) in outcomes.iter().enumerate() {
        assert!(!outcome.seen.contains(&seen), "{seed}: {outcome:?}");
    }
}

#[test]
fn a_sidecar_that_freezes_after_the_demotion_costs_seconds() {
    assert_outage(run(&faults! { At(Park) => FreezeSidecar Actor, 25; }, Seen::RestoredByAnother), 5);
}

#[test]
fn a_switchover_that_loses_its_majority_before_the_commit_is_undone_alone() {
    let setup = faults! {
        At(Park) => FreezeSidecar Actor, 3;
        After(0) => CutMesh Node(1), 30;
        After(0) => CutMesh Node(2), 30;
    };
    for outcome in run(&setup, Seen::Done) {
        assert!(outcome.longest_outage <= 7000, "{outcome:?}");
    }
}

#[test]
fn a_commit_that_has_been_proposed_is_left_to_the_majority() {
    let setup = faults! {
        At(Promote) => Nothing Actor, 0;
        At(Propose) => CutMesh Node(1), 20;
        After(0) => CutMesh Node(2), 20;
    };
    run(&setup, Seen::Done);
}

#[test]
fn a_sidecar_that_thaws_after_a_failover_promotes_nothing() {
    let setup = faults! { At(Park) => Suspend Actor, 15; };
    run(&Setup { down_after: Some(3000), ..setup.clone() }, Seen::Failover);
    let setup = faults! { At(Park) => FreezeSidecar Actor, 15; };
    run(&Setup { down_after: Some(3000), format: UNFENCED, ..setup }, Seen::Failover);
}

#[test]
fn a_successor_that_is_cut_off_at_its_promotion_costs_seconds() {
    assert_outage(run(&faults! { At(Promote) => Isolate Target, 25; }, Seen::Done), 5);
}

#[test]
fn another_sidecar_finishes_a_committed_switchover() {
    let setup = faults! { At(Promote) => Nothing Actor, 0; At(Propose) => KillSidecar Actor, 25; };
    assert_outage(run(&setup, Seen::FinishedByAnother), 5);
}

#[test]
fn an_old_master_that_restarts_as_a_master_is_demoted() {
    let setup = unsaved_roles! { At(Follow) => Nothing Actor, 0; At(Announce) => Reboot Actor, 3; };
    run(&setup, Seen::StrayDemoted);
    run(&Setup { format: UNFENCED, ..setup }, Seen::StrayDemoted);
}

#[test]
fn a_stray_master_is_not_adopted_while_the_real_one_is_cut_off() {
    let setup = unsaved_roles! { At(Announce) => Reboot Actor, 3; After(1000) => Isolate Master, 25; };
    run(&setup, Seen::StrayDemoted);
}

#[test]
fn a_stray_master_s_writes_are_kept_although_its_sidecar_dies_as_it_parks_the_server() {
    let setup = unsaved_roles! {
        At(Announce) => Nothing Actor, 0;
        At(Propose) => Nothing Actor, 0;
        At(Propose) => FreezeSidecar Actor, 2;
        After(300) => KillServer Node(0), 0;
        At(Park) => KillSidecar Actor, 3;
    };
    run(&setup, Seen::StrayWritesKept);
}

#[test]
fn a_new_master_that_restarts_as_a_replica_is_replaced_by_the_newest() {
    for is_durable in [true, false] {
        let setup = unsaved_roles! { At(Announce) => Nothing Actor, 0; After(8000) => Reboot Master, 2; };
        let strategy = UpgradeStrategy { soak: Duration::from_secs(30), ..setup.strategy.clone() };
        run(&Setup { is_durable, strategy, ..setup }, Seen::Elected);
    }
}

#[test]
fn a_registration_that_arrives_after_a_later_one_does_not_pause_the_upgrade() {
    // Both registrations must be under way when the partition heals, which few interleavings achieve.
    let mut setup = Setup { seed: 41, format: FormatRules::NEWEST.level(), ..Setup::random(2_022_855_058) };
    setup.faults[0].time = 7600;
    Runner::new().run(setup).unwrap();
}

#[test]
fn a_ring_of_replicas_gets_a_master_after_the_upgrade() {
    for down_after in [None, Some(30_000)] {
        run(&Setup { down_after, ..unsaved_roles! { End => Reboot Master, 2; } }, Seen::ElectedAfterEnd);
    }
}

#[test]
fn the_upgrade_goes_on_with_the_master_that_somebody_else_has_chosen() {
    run(&faults! { At(Hook) => ManualMove Actor, 0; }, Seen::Done);
    run(&Setup { down_after: Some(3000), ..faults! { At(Hook) => Reboot Master, 10; } }, Seen::Failover);
}

#[test]
fn a_sidecar_that_has_missed_the_switchover_does_not_demote_the_new_master() {
    let setup = unsaved_roles! {
        At(Open) => CutMesh Node(1), 20;
        At(Announce) => Nothing Actor, 0;
        At(Propose) => Nothing Actor, 0;
        // This keeps the old master running until the next fault.
        At(Propose) => FreezeSidecar Actor, 1;
        After(500) => KillSidecar Node(0), 10;
        After(0) => KillServer Node(0), 1;
    };
    // If the cut hits the leader of the mesh, the switchover is undone, and another node gets the role.
    let outcomes = run(&setup, Seen::Done);
    let reached = outcomes.iter().filter(|outcome| outcome.seen.contains(&Seen::StrayDemoted)).count();
    assert!(reached > outcomes.len() / 2, "{outcomes:?}");
}

#[test]
fn the_writes_of_a_stray_master_do_not_win_an_election() {
    let setup = unsaved_roles! {
        At(Announce) => Nothing Actor, 0;
        At(Propose) => FreezeSidecar Actor, 4;
        After(1000) => KillServer Node(0), 0;
        After(0) => KillServer Master, 8;
    };
    run(&setup, Seen::Elected);
}

#[test]
fn a_stray_master_does_not_win_an_election_by_its_higher_offset() {
    let setup = unsaved_roles! {
        At(Announce) => Nothing Actor, 0;
        At(Propose) => CutMesh Actor, 12;
        After(1500) => KillServer Node(0), 0;
        After(0) => KillServer Master, 16;
    };
    let setup = Setup { shape: Shape { servers: 2, shards: 1 }, ..setup };
    assert_never(&run(&setup, Seen::DivergedCopyKept), Seen::StrayElected);
    // Older sidecars don't record the master's history.
    run(
        &Setup { format: FormatRules::first_with(Feature::Repairs).level() - 1, ..setup },
        Seen::StrayElected,
    );
}

#[test]
fn servers_with_snapshots_from_before_a_switchover_do_not_outvote_the_newest() {
    let setup = unsaved_roles! {
        At(Announce) => Nothing Actor, 0;
        At(Propose) => Nothing Actor, 0;
        // This keeps the old master running until the next fault.
        At(Propose) => FreezeSidecar Actor, 1;
        After(300) => KillServer Node(1), 1;
        After(0) => KillServer Node(2), 1;
    };
    assert_never(
        &run(&Setup { is_durable: false, saves_often: false, ..setup }, Seen::Elected),
        Seen::ElectedBehind,
    );
}

#[test]
fn the_old_master_keeps_running_while_the_new_one_is_down() {
    // The proposals record the release, the pause and the end of the step.
    let setup = unsaved_roles! {
        At(Announce) => Nothing Actor, 0;
        At(Propose) => Nothing Actor, 0;
        At(Propose) => Nothing Actor, 0;
        At(Propose) => KillServer Master, 8;
    };
    assert_never(&run(&setup, Seen::Elected), Seen::StoppedWithoutMaster);
}

#[test]
fn an_election_waits_until_every_server_is_fenced() {
    let setup = unsaved_roles! { End => Reboot Master, 2; At(Open) => FreezeServer Node(2), 2; };
    assert_never(&run(&setup, Seen::ElectedAfterEnd), Seen::PromotedUnfenced);
}

#[test]
fn a_rollback_waits_for_a_crashed_server_that_an_operator_has_promoted() {
    let in_place = MasterRestart { time_max: Duration::from_secs(60), is_one_way: false };
    for master_restart in [None, Some(in_place)] {
        let setup = faults! { Soak => ManualMove Master, 0; After(2000) => KillServer Master, 8; };
        let strategy =
            UpgradeStrategy { soak: Duration::from_secs(3), master_restart, ..setup.strategy.clone() };
        let outcomes = run(&Setup { rolls_back: true, strategy, ..setup }, Seen::RolledBack);
        assert_never(&outcomes, Seen::StoppedCrashedWithoutMaster);
    }
}

#[test]
fn a_one_way_master_is_not_started_once_its_time_has_run_out() {
    let master_restart = Some(MasterRestart { time_max: Duration::from_secs(14), is_one_way: true });
    let freeze = Fault { trigger: At(Hook), kind: FreezeSidecar, victim: Node(0), time: 12_700 };
    let setup = Setup::with(vec![freeze]);
    let strategy = UpgradeStrategy { order: Order::MasterFirst, master_restart, ..setup.strategy.clone() };
    let setup = Setup { strategy, has_application: true, waives_probe: true, ..setup };
    assert_never(&run(&setup, Seen::Restarted), Seen::StartedLate);
}

#[test]
fn an_old_master_that_boots_first_does_not_overwrite_its_successor() {
    let setup = faults! { At(Announce) => Reboot Target, 6; After(0) => Reboot Node(0), 1; };
    for config_writer in [ConfigWriter::Sidecar, ConfigWriter::Server] {
        for format in [FormatRules::NEWEST.level(), UNFENCED] {
            run(&Setup { config_writer, format, ..setup.clone() }, Seen::DeposedBootedFirst);
        }
    }
}

#[test]
fn no_write_in_an_append_only_file_is_lost_if_the_power_fails_at_any_step() {
    for operation in [SaveRole, Pause, Park, Hold, Promote, Release, Follow, Announce] {
        run(&faults! { At(operation) => PowerLoss Actor, 8; }, Seen::Done);
    }
}

#[test]
fn no_successor_is_promoted_if_the_old_master_dies_before_it_has_saved_its_role() {
    let setup = faults! { At(SaveRole) => KillServer Actor, 10; After(0) => Reboot Master, 1; };
    for format in [FormatRules::NEWEST.level(), UNFENCED] {
        run(&Setup { config_writer: ConfigWriter::Server, format, ..setup.clone() }, Seen::Done);
    }
}

#[test]
fn without_saved_roles_a_power_failure_overwrites_the_successor() {
    let setup =
        Setup { config_writer: ConfigWriter::Negligent, ..faults! { At(Announce) => PowerLoss Actor, 8; } };
    let mut runner = Runner::new();
    let mut violations =
        (0..INTERLEAVINGS).filter_map(|seed| runner.run(Setup { seed, ..setup.clone() }).err());
    assert!(violations.any(|why| why.contains("was deposed, and overwrites")));
}

#[test]
fn a_host_that_is_rebuilt_just_before_an_automatic_finalize_is_upgraded_again() {
    let mut setup = faults! { Soak => Reboot Node(2), 4; After(0) => Nothing Node(2), 14; };
    setup.faults[1].kind = Outside(Change::Rebuild(Generation::Old));
    setup.strategy.soak = Duration::from_secs(1);
    setup.strategy.finalize = Finalize::After(Duration::from_secs(1));
    run(&Setup { has_outsider: true, ..setup }, Seen::ChangedOutside);
}

#[test]
fn the_last_replica_that_a_master_needs_keeps_running() {
    let setup = faults! { Soak => Nothing Actor, 0; At(Hook) => FreezeServer Node(2), 30; };
    let strategy = UpgradeStrategy { soak: Duration::from_secs(3), ..setup.strategy.clone() };
    run(&Setup { replicas_min: 1, rolls_back: true, strategy, ..setup }, Seen::RolledBack);
    run(&Setup { replicas_min: 1, ..faults! { At(Announce) => FreezeServer Node(2), 30; } }, Seen::Done);
}

#[test]
fn a_plan_that_needs_every_replica_fails_its_preflight() {
    run(&Setup { replicas_min: 2, ..faults! {} }, Seen::Failed);
}

#[test]
fn a_needed_replica_that_misses_one_query_keeps_running() {
    let setup = faults! { At(Announce) => KillServer Node(2), 30; After(2000) => FreezeServer Node(0), 4; };
    assert_never(&run(&Setup { replicas_min: 1, ..setup }, Seen::Done), Seen::StoppedLastReplica);
}

#[test]
fn the_time_in_which_a_master_lacks_replicas_is_reported_as_a_pause() {
    let mut setup =
        faults! { After(10_000) => FreezeServer Node(1), 15; After(0) => FreezeServer Node(2), 15; };
    setup.strategy.canary = 1;
    setup.strategy.canary_soak = Duration::from_secs(30);
    for outcome in run(&Setup { replicas_min: 1, ..setup }, Seen::Done) {
        assert!(outcome.reported_pause.abs_diff(15_000) <= 2000, "{outcome:?}");
    }
}

#[test]
fn every_task_of_the_agent_runs() {
    for outcome in run(&Setup { has_application: true, ..faults! {} }, Seen::EventDelivered) {
        assert_eq!(outcome.idle_tasks, [""; 0]);
    }
    // The control: without clients, the two tasks that work on them end at once.
    assert_eq!(run(&faults! {}, Seen::Done)[0].idle_tasks, ["host", "probes"]);
}

#[test]
fn the_probes_measure_the_restart_of_a_single_server() {
    let setup = Setup { has_application: true, is_durable: false, ..faults! {}.single() };
    for outcome in run(&setup, Seen::OnlyCopySaved) {
        let reported = outcome.reported_interruption.unwrap();
        assert!(reported.abs_diff(outcome.longest_outage) <= 2 * TICK, "{outcome:?}");
    }
}

#[test]
fn a_client_that_reaches_the_replica_while_its_sidecar_is_away_is_led_to_the_master() {
    for away in [
        faults! { After(15_000) => KillSidecar Node(0), 3; },
        faults! { After(15_000) => FreezeSidecar Node(0), 3; },
    ] {
        let mut setup = Setup { has_application: true, ..away };
        setup.strategy.order = Order::MasterFirst;
        setup.strategy.canary = 1;
        setup.strategy.canary_soak = Duration::from_secs(20);
        run(&setup, Seen::StrayClientDisconnected);
    }
}

#[test]
fn a_rollback_loses_newer_content_only_with_consent() {
    for mut setup in [faults! {}, faults! {}.single()] {
        setup.strategy.soak = Duration::from_secs(20);
        for outcome in
            run(&Setup { writes_newer_content: true, rolls_back: true, ..setup }, Seen::RollbackRefused)
        {
            assert!(outcome.seen.is_superset(&[Seen::ContentLost, Seen::RolledBack].into()), "{outcome:?}");
        }
    }
}

#[test]
fn a_client_is_led_to_the_master_after_an_interrupted_switchover() {
    let setup = faults! { At(Release) => DropOutgoing Target, 3; };
    run(&Setup { has_application: true, waives_probe: true, ..setup }, Seen::StrayClientDisconnected);
}

#[test]
fn the_config_can_leave_the_servers_files_to_the_operator() {
    for config_writer in [ConfigWriter::Sidecar, ConfigWriter::Server] {
        let setup = Setup { config_writer, ..faults! {} };
        run(&setup, Seen::RoleSaved);
        assert_never(&run(&Setup { save_roles: SaveRoles::Off, ..setup }, Seen::Done), Seen::RoleSaved);
    }
}

#[test]
fn a_deposed_master_that_restarts_in_its_old_role_does_not_move_the_balancer() {
    // The first fault lets the old master's sidecar see its server parked.
    let setup = unsaved_roles! { At(Park) => FreezeServer Target, 1; At(Release) => PowerLoss Actor, 8; };
    run(&Setup { has_balancer: true, ..setup }, Seen::StrayMaster);
}

#[test]
fn a_stop_does_not_wait_for_the_server_that_it_has_stopped() {
    // The successor restarts as a replica of the old master, whose sidecar has died during the stop hook.
    let setup = unsaved_roles! {
        At(Release) => Nothing Actor, 0;
        StopHook => KillSidecar Actor, 3;
        After(400) => KillServer Master, 1;
    };
    let setup = Setup { shape: Shape { servers: 2, shards: 1 }, ..setup };
    for outcome in run(&setup, Seen::Done) {
        assert!(outcome.longest_outage <= 40_000, "{outcome:?}");
    }
}

#[test]
fn a_deposed_master_that_is_elected_again_stays_paused_until_it_is_promoted() {
    // Its sidecar has left it a writable replica, and the successor restarts as its replica.
    let setup =
        unsaved_roles! { At(Announce) => FreezeSidecar Actor, 20; After(100) => KillServer Master, 0; };
    run(&Setup { shape: Shape { servers: 2, shards: 1 }, is_durable: false, ..setup }, Seen::Done);
}

#[test]
fn a_client_is_led_to_the_master_while_the_switchover_waits_for_the_mesh() {
    // The client bypasses the sidecar, which freezes at the switchover's last command.
    let setup = faults! {
        At(Announce) => Nothing Actor, 0;
        Nth(3) => FreezeSidecar Actor, 3;
        After(500) => CutMesh Node(0), 17;
    };
    run(&Setup { has_application: true, waives_probe: true, ..setup }, Seen::StrayClientDisconnected);
}

#[test]
fn a_deposed_master_that_restarts_behind_a_partition_does_not_move_the_balancer() {
    let setup = unsaved_roles! {
        At(Announce) => DropIncoming Actor, 20;
        After(2000) => KillServer Node(0), 2;
    };
    run(&Setup { has_balancer: true, ..setup }, Seen::StrayMaster);
}

#[test]
fn the_fixed_address_is_served_again_if_an_election_takes_the_role_away() {
    // The role has returned to a server that restarts as a replica, without its latest writes.
    let setup = unsaved_roles! { Soak => Nothing Actor, 0; After(3000) => Reboot Master, 2; };
    let strategy = UpgradeStrategy { soak: Duration::from_secs(30), ..UpgradeStrategy::default() };
    let setup = Setup { has_application: true, is_durable: false, saves_often: false, strategy, ..setup };
    for outcome in run(&setup, Seen::Elected) {
        assert!(outcome.reported_interruption.is_some_and(|gap| gap <= 15_000), "{outcome:?}");
    }
}

#[test]
fn a_slow_hook_of_the_old_master_does_not_undo_that_of_its_successor() {
    // The rollback's first switchover is undone, so the master runs its hook again just before the second.
    let setup = faults! { Soak => Nothing Actor, 0; At(Hold) => KillSidecar Actor, 1; };
    let strategy = UpgradeStrategy { soak: Duration::from_secs(2), ..UpgradeStrategy::default() };
    let setup = Setup { shape: Shape { servers: 2, shards: 1 }, rolls_back: true, strategy, ..setup };
    run(&Setup { has_balancer: true, has_slow_balancer: true, ..setup }, Seen::RolledBack);
}

#[test]
fn a_restored_master_does_not_restart_as_a_replica_of_its_held_successor() {
    // Without a majority, nobody demotes the successor, and the attempt takes seconds to end.
    let setup = faults! {
        At(Promote) => FreezeSidecar Actor, 3;
        After(0) => CutMesh Node(1), 30;
        After(0) => CutMesh Node(2), 30;
        After(6500) => KillServer Node(0), 1;
    };
    assert_never(&run(&Setup { is_durable: true, ..setup }, Seen::Done), Seen::SyncedFromHeld);
}

#[test]
fn a_master_that_others_have_restored_does_not_restart_as_a_replica_of_its_held_successor() {
    // Nobody can correct its file, and the successor has no sidecar that would demote it.
    let setup = faults! {
        At(Hold) => KillSidecar Target, 30;
        At(Promote) => KillSidecar Actor, 30;
        After(10_000) => KillServer Node(0), 1;
    };
    let setup = Setup { shape: Shape { servers: 5, shards: 1 }, ..setup };
    assert_never(&run(&setup, Seen::RestoredByAnother), Seen::SyncedFromHeld);
}

#[test]
fn a_master_that_cannot_save_its_role_does_not_sync_from_a_successor_that_was_promoted_late() {
    // The rollback's promotion arrives just after the restored master has restarted with its original config.
    let setup = faults! {
        At(Announce) => Nothing Target, 1;
        At(Promote) => DropIncoming Node(0), 18;
        After(16_000) => KillServer Node(1), 1;
    };
    let shape = Shape { servers: 2, shards: 1 };
    let setup =
        Setup { shape, config_writer: ConfigWriter::Server, rolls_back: true, is_durable: true, ..setup };
    assert_never(&run(&setup, Seen::RolledBack), Seen::SyncedFromHeld);
}

#[test]
fn a_hung_server_that_wakes_up_during_its_repair_is_not_stopped_beside_another() {
    // The master freezes in the rollback, Sentinel replaces it, and the next switchover is slow.
    let mut setup =
        faults! { After(13_711) => FreezeServer Master, 0; At(Release) => DropIncoming Target, 0; };
    setup.faults[1].time = 5680;
    setup.strategy = UpgradeStrategy {
        order: Order::MasterFirst,
        batch: 3,
        canary: 3,
        canary_soak: Duration::ZERO,
        hold_before_master: true,
        soak: Duration::from_secs(4),
        attempts_max: 1,
        step_time_max: Duration::from_secs(18),
        gate_time_max: Duration::from_secs(9),
        ..setup.strategy
    };
    let mut setup = Setup {
        seed: 2_663_508_218,
        down_after: Some(5000),
        is_durable: false,
        config_writer: ConfigWriter::Nobody,
        rolls_back: true,
        writes_newer_content: true,
        is_troubled: true,
        ..setup
    };
    let mut runner = Runner::new();
    for frozen_ms in (16_030..17_500).step_by(100) {
        setup.faults[0].time = frozen_ms;
        runner.run(setup.clone()).unwrap_or_else(|why| panic!("{frozen_ms} ms: {why}"));
    }
}

#[test]
fn others_do_not_restore_a_master_while_its_held_successor_is_silent() {
    let setup = faults! {
        At(Hold) => KillSidecar Target, 30;
        At(Promote) => KillSidecar Actor, 30;
        After(0) => FreezeServer Target, 8;
        After(10_000) => KillServer Node(0), 1;
    };
    let setup = Setup { shape: Shape { servers: 5, shards: 1 }, is_durable: true, ..setup };
    assert_never(&run(&setup, Seen::Done), Seen::SyncedFromHeld);
}

#[test]
fn a_rollback_restores_service_whatever_has_failed() {
    for symptom in [Symptom::WontStart, Symptom::Hangs, Symptom::CantSave] {
        for shape in [Shape { servers: 3, shards: 1 }, Shape { servers: 4, shards: 2 }] {
            let bad =
                BadRelease { symptom, scope: Scope::All, onset: Onset::Upgraded, delay: 0, reaction: 9000 };
            let setup = Setup { shape, is_durable: true, ..Setup::with(Vec::new()) };
            // Replicas that can resume their link need no snapshot.
            let expected =
                if symptom == Symptom::CantSave { Seen::RolledBack } else { Seen::RevivedByRestart };
            run(&setup.with_bad_release(bad), expected);
        }
    }
}

#[test]
fn a_sidecar_that_restarts_after_its_server_s_crash_dates_its_copy_like_the_others() {
    let (symptom, onset) = (Symptom::WontStart, Onset::Upgraded);
    let bad = BadRelease { symptom, scope: Scope::All, onset, delay: 0, reaction: 50_000 };
    for victim in [Master, Leader] {
        let setup = faults! { After(15_000) => KillSidecar victim, 25; };
        let setup = Setup { is_durable: true, ..setup }.with_bad_release(bad);
        assert_never(&run(&setup, Seen::RevivedByRestart), Seen::ClocksApart);
    }
}

#[test]
fn a_clock_that_is_corrected_after_the_crash_does_not_change_the_ages_of_the_files() {
    let (symptom, onset) = (Symptom::WontStart, Onset::Upgraded);
    let bad = BadRelease { symptom, scope: Scope::All, onset, delay: 0, reaction: 50_000 };
    for node in 0..3 {
        let setup = faults! { After(0) => ClockJump Node(node), 35; };
        let setup = Setup { is_durable: true, ..setup }.with_bad_release(bad);
        assert_never(&run(&setup, Seen::RevivedByRestart), Seen::RevivedWithConsent);
    }
}

#[test]
fn a_rollback_asks_for_working_saves_if_only_the_master_s_memory_has_every_write() {
    let (symptom, onset) = (Symptom::CantSave, Onset::Upgraded);
    let bad = BadRelease { symptom, scope: Scope::All, onset, delay: 0, reaction: 9000 };
    // These hooks discard the files of a replica, so it needs a full sync.
    let setup =
        Setup { is_durable: false, has_sample_hooks: false, ..Setup::with(Vec::new()).with_bad_release(bad) };
    let outcomes = run(&setup, Seen::SaveFixed);
    assert!(outcomes.iter().all(|outcome| outcome.seen.contains(&Seen::RolledBack)));
}

/// Few interleavings have Sentinel promote a node between its start and its sync, so this runs more of them.
#[test]
fn a_master_that_cannot_save_is_revived_even_if_it_was_promoted_during_its_own_upgrade() {
    let setup = Setup::random(3_056_247_300);
    assert!(
        matches!(setup.bad_release, Some(BadRelease { symptom: Symptom::CantSave, .. })),
        "choose another seed"
    );
    let mut runner = Runner::new();
    let is_revived_after_failover = |&seed: &u64| {
        let outcome =
            runner.run(Setup { seed, ..setup.clone() }).unwrap_or_else(|why| panic!("{seed}: {why}"));
        outcome.seen.is_superset(&[Seen::Failover, Seen::RevivedByRestart].into())
    };
    assert!((0..5 * INTERLEAVINGS).filter(is_revived_after_failover).count() > 0);
}

#[test]
fn a_release_that_keeps_crashing_is_finalized_neither_by_the_timer_nor_on_request() {
    let (symptom, onset) = (Symptom::Crashes, Onset::Upgraded);
    let bad = BadRelease { symptom, scope: Scope::Node(2), onset, delay: 0, reaction: 90_000 };
    let mut setup = Setup { is_durable: true, ..Setup::with(Vec::new()) }.with_bad_release(bad);
    setup.strategy.finalize = Finalize::After(Duration::from_secs(45));
    assert_never(&run(&setup, Seen::FinalizeRefused), Seen::Done);
}

#[test]
fn an_unrecorded_successor_wins_the_election_after_its_step_is_given_up() {
    // The step times out while the old master is down. Only its sidecar knows that the successor has been master.
    let mut setup = faults! {
        At(Promote) => KillSidecar Target, 2;
        At(Announce) => Reboot Actor, 25;
        After(0) => KillServer Master, 1;
    };
    setup.strategy.order = Order::MasterFirst;
    setup.strategy.attempts_max = 1;
    setup.strategy.step_time_max = Duration::from_secs(10);
    run(&Setup { format: UNFENCED, has_outsider: true, ..setup }, Seen::Elected);
}

#[test]
fn a_second_master_is_demoted_at_once_by_the_exec_driver() {
    // The old master's host is down until its successor has been adopted, and its sidecar remembers nothing.
    let setup = unsaved_roles! { At(Announce) => Reboot Actor, 20; };
    for outcome in run(&Setup { has_exec_driver: true, ..setup }, Seen::StrayDemoted) {
        assert!(outcome.longest_stray < 4000, "{outcome:?}");
    }
}

#[test]
fn the_operator_is_asked_to_promote_the_elected_server_if_the_driver_cannot() {
    // The successor restarts in its former role, during the upgrade or after it.
    for trigger in [Soak, End] {
        let setup = unsaved_roles! { trigger => KillServer Master, 1; };
        let strategy = UpgradeStrategy {
            soak: Duration::from_secs(30),
            order: Order::MasterFirst,
            ..UpgradeStrategy::default()
        };
        run(&Setup { has_exec_driver: true, strategy, ..setup }, Seen::PromotedByHand);
    }
}

#[test]
fn a_switchover_that_the_exec_driver_only_reports_does_not_count() {
    let setup = Setup { has_exec_driver: true, pretends_until: 30_000, ..Setup::with(Vec::new()) };
    assert_never(&run(&setup, Seen::Done), Seen::ReplicaAgreed);
}

fn with_standby(setup: Setup) -> Setup {
    let strategy = UpgradeStrategy { soak: Duration::from_secs(40), ..setup.strategy };
    Setup { has_standby: true, strategy, ..setup }
}

#[test]
fn a_standby_takes_over_in_a_rollback_and_is_upgraded_by_finalize() {
    for (servers, shards) in [(2, 1), (3, 1), (4, 2)] {
        let setup = Setup { shape: Shape { servers, shards }, has_standby: true, ..Setup::with(Vec::new()) };
        assert_never(&run(&setup, Seen::Done), Seen::Paused);
        assert_never(&run(&Setup { rolls_back: true, ..setup }, Seen::Relieved), Seen::Paused);
    }
}

#[test]
fn a_standby_that_cannot_hold_newer_content_is_upgraded() {
    for servers in [2, 3] {
        let shape = Shape { servers, shards: 1 };
        let setup = with_standby(Setup { shape, writes_newer_content: true, ..Setup::with(Vec::new()) });
        assert_never(&run(&setup, Seen::StandbyGivenUp), Seen::Paused);
    }
}

#[test]
fn a_standby_that_sentinel_promotes_pauses_the_upgrade() {
    let setup = faults! { Soak => KillServer Node(0), 30; After(0) => KillServer Node(1), 30; };
    run(&with_standby(Setup { down_after: Some(3000), ..setup }), Seen::StandbyPromoted);
}

#[test]
fn a_rollback_needs_only_the_standby_or_a_newer_copy() {
    for symptom in [Symptom::WontStart, Symptom::Hangs] {
        let bad = BadRelease { symptom, scope: Scope::All, onset: Onset::Upgraded, delay: 0, reaction: 9000 };
        run(&Setup { has_standby: true, ..Setup::with(Vec::new()) }.with_bad_release(bad), Seen::Relieved);
    }
}
