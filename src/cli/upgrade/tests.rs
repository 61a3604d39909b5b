use clap::Parser;
use segue_agent::control::UpgradeControl;
use segue_api::upgrade::{JournalLine, NodeProblem, RehearsalStatus};
use segue_upgrade::{
    plan::Command as PlanCommand,
    request::{FinalizeOverride, StrategyOverride, UpgradeRequest},
    state::{Entry, NodeRecord},
    status,
    steps::Timestamp,
    strategy::{Order, UpgradeStrategy},
    topology::Topology,
    transaction::Transaction,
};

use super::{
    super::{Cli, Command, Exit, tests::DUMB},
    plan::{by_node, by_step},
    *,
};
use crate::{
    admin::{
        Routes,
        tests::{FakeBackend, FakeServer, start as start_server},
        upgrade_tests::FakeControl,
    },
    cli::deployed::host_names::HostNames,
    diagnosis::outcome,
};

/// Returns the status of an upgrade that has just passed its preflight checks and is waiting for the first node's health gate.
pub(crate) fn upgrading() -> FullStatus {
    let control = started();
    control.complete(3);
    status_of(&control)
}

fn started() -> std::sync::Arc<FakeControl> {
    let control = FakeControl::new();
    control.start("redis-8.0");
    control
}

fn status_of(control: &FakeControl) -> FullStatus {
    let main = status::status(&control.node(), &control.state(), &control.consensus_status(), control.now());
    main.into()
}

fn finalized(control: &FakeControl) -> FullStatus {
    control.apply(Entry::Command {
        at: control.now(),
        who: "operator".to_owned(),
        command: PlanCommand::Finalize,
    });
    control.complete_all();
    status_of(control)
}

fn parse(line: &str) -> UpgradeArgs {
    let Command::Upgrade(args) = Cli::try_parse_from(line.split(' ')).unwrap().command else {
        panic!("{line}")
    };
    args
}

async fn run_command(server: &FakeServer, line: &str) -> Result<(), Failure> {
    run(
        &parse(&format!("segue upgrade {line} --admin {}", server.address)),
        Some("operator".to_owned()),
        DUMB,
    )
    .await
}

#[test]
fn flags_override_the_strategy_and_absent_ones_do_not() {
    let UpgradeCommand::Start(args) = parse(
        "segue upgrade start --to redis-8.0 --order master-first --first n3,n2 --soak 90s --hold-before-master \
         --finalize 24h",
    )
    .command
    else {
        panic!()
    };
    let rules = StrategyOverride {
        order: Some(Order::MasterFirst),
        first: Some(vec!["n3".into(), "n2".into()]),
        soak_ms: Some(90_000),
        hold_before_master: Some(true),
        finalize: Some(FinalizeOverride::AfterMs(86_400_000)),
        ..StrategyOverride::default()
    };
    assert_eq!(
        args.request.request(None),
        UpgradeRequest { to: "redis-8.0".to_owned(), rules, ..UpgradeRequest::default() }
    );
}

#[tokio::test]
async fn commands_change_the_state() {
    let control = FakeControl::new();
    let server = start_server(Routes::Admin, FakeBackend::with(control.clone())).await;
    run_command(&server, "plan --to redis-8.0").await.unwrap();
    run_command(&server, "plan --to redis-8.0 --json").await.unwrap();
    assert_eq!(control.state().transaction, None);
    let refused = run_command(&server, "start --to redis-6.0").await.unwrap_err();
    assert_eq!((refused.exit, &*refused.message), (Exit::Failed, "segue: all nodes run redis-6.0 already"));

    run_command(&server, "start --to redis-8.0").await.unwrap();
    run_command(&server, "pause").await.unwrap();
    assert!(control.state().running().unwrap().paused.is_some());
    run_command(&server, "explain").await.unwrap();
    run_command(&server, "resume --json").await.unwrap();
    control.complete_all();
    control.report_losses(2);
    let refused = run_command(&server, "rollback").await.unwrap_err();
    assert!(refused.message.contains("--accept-losses"), "{}", refused.message);
    run_command(&server, "rollback --accept-losses").await.unwrap();
    control.complete_all();
    run_command(&server, "status --watch").await.unwrap();
    assert_eq!(control.state().transaction.as_ref().unwrap().phase.label(), "rolled-back");

    run_command(&server, "start --to redis-8.0").await.unwrap();
    run_command(&server, "abort").await.unwrap();
    let failed = run_command(&server, "status --watch --json").await.unwrap_err();
    assert_eq!(failed.message, "segue: the operator aborted it");
}

#[tokio::test]
async fn the_report_lists_the_switchover_and_the_earlier_attempt() {
    let control = started();
    let server = start_server(Routes::Admin, FakeBackend::with(control.clone())).await;
    run_command(&server, "abort").await.unwrap();
    control.start("redis-8.0");
    control.complete_all();
    let admin = Sidecar::at(server.address.to_string().parse().unwrap(), None);
    let hosts = HostNames::of(&segue_ops::deploy::Cluster { name: "cache".to_owned(), ..Default::default() });
    let text = report::Record::fetch(&admin).await.unwrap().markdown(&hosts);
    for part in [
        "# Upgrade 2 of cluster cache: redis-6.0 to redis-8.0\n",
        "| Result | upgraded, not yet finalized |",
        "| n1: is no longer the master |",
        "| 1: redis-6.0 to redis-8.0 | 1970-",
        "| failed: the operator aborted it |",
    ] {
        assert!(text.contains(part), "{part} is not in\n{text}");
    }
    assert!(!text.contains(" begins") && !text.contains("## Rehearsals"), "{text}");
}

#[tokio::test]
async fn watching_ends_with_the_upgrade() {
    let control = started();
    let server = start_server(Routes::Admin, FakeBackend::with(control.clone())).await;
    let finalized = async {
        while run_command(&server, "finalize").await.is_err() {
            control.complete_all();
            tokio::task::yield_now().await;
        }
        control.complete_all();
    };
    let (watched, ()) = tokio::join!(run_command(&server, "status --watch"), finalized);
    watched.unwrap();
    assert_eq!(control.state().transaction.as_ref().unwrap().phase.label(), "done");
}

#[tokio::test]
async fn waiting_ends_with_an_exit_code_for_each_outcome() {
    let control = FakeControl::new();
    let server = start_server(Routes::Admin, FakeBackend::with(control.clone())).await;
    let exit = async |line: &str, works: bool| {
        let nodes = async {
            loop {
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
                if works {
                    control.complete_all();
                }
            }
        };
        tokio::select! {
            outcome = run_command(&server, line) => outcome.err().map(|failure| failure.exit),
            () = nodes => None,
        }
    };
    let start = "start --to redis-8.0 --wait";
    assert_eq!(exit(&format!("{start} --hold-before-master"), true).await, Some(Exit::Paused));
    assert_eq!(exit("resume --wait --json", true).await, None);
    assert_eq!(exit("rollback --wait", true).await, None);
    assert_eq!(exit(&format!("{start} --timeout 1ms"), false).await, Some(Exit::TimedOut));
    for repeated in [start, "resume --wait"] {
        assert_eq!(exit(&format!("{repeated} --timeout 1ms"), false).await, Some(Exit::TimedOut));
    }
    assert_eq!(exit("start --to redis-7.0 --wait", false).await, Some(Exit::Failed), "another upgrade runs");
    run_command(&server, "abort").await.unwrap();
    let aborted = async {
        while run_command(&server, "abort").await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    let (outcome, ()) = tokio::join!(exit(start, false), aborted);
    assert_eq!(outcome, Some(Exit::Missed));
    assert_eq!(exit(start, true).await, None);
    for _repeated in 0..2 {
        assert_eq!(exit("finalize --wait --timeout 1ms", false).await, Some(Exit::TimedOut));
    }
    control.complete_all();
    assert_eq!(exit(start, true).await, None);
    assert_eq!(exit("finalize --wait", true).await, None);
    assert_eq!(exit(&format!("{start} --watch"), true).await, Some(Exit::Usage));
}

#[test]
fn the_status_lists_nodes_steps_and_the_next_step() {
    let text = render::status(&upgrading());
    for part in [
        "upgrade 1, redis-6.0 to redis-8.0: rolling\n3 of 3 sidecars answer; their leader is n1 (as n1 sees it)\n",
        "n2    replica  redis-6.0.16  old → new",
        "0/9 gate-before",
        "n2: gate-before, 1s so far, ",
        "not yet started by its sidecar",
        "next: n2: stop the server",
        "3 of 28 steps done\n",
        "operator starts the upgrade from redis-6.0 to redis-8.0",
    ] {
        assert!(text.contains(part), "{part} is not in\n{text}");
    }
}

#[test]
fn the_status_names_the_sentinels_also_without_an_upgrade() {
    let control = FakeControl::new();
    let mut status = status_of(&control);
    status.managers = vec!["3 Sentinels of \"cache\"".to_owned()];
    let text = render::status(&status);
    assert!(text.contains("\nwatched by 3 Sentinels of \"cache\"\n"), "{text}");
}

#[test]
fn the_status_names_a_new_master_that_clients_may_not_find() {
    let mut status = upgrading();
    status.nodes[0].problems = vec![NodeProblem {
        reason: NodeProblem::CLIENTS_MISLED.to_owned(),
        peer: None,
        detail: "the hook master_moved failed: no route".to_owned(),
    }];
    let text = render::status(&status);
    let expected = "\n[clients-misled] Clients may not find the server of n1, the new master: the hook master_moved failed: \
                    no route\nwhat to do: repair what the hook needs on n1 if it fails or hangs; ";
    assert!(text.contains(expected), "{text}");
}

#[test]
fn the_operators_choice_is_explained() {
    let control = started();
    control.complete_all();
    let unconfirmed = render::status(&status_of(&control));
    assert!(unconfirmed.contains("were upgraded, but now redis-6.0 runs on n1, n2"), "{unconfirmed}");
    for node in control.state().nodes.values() {
        control
            .apply(Entry::Register(NodeRecord { release: Some("redis-8.0.6".to_owned()), ..node.clone() }));
    }
    for text in [render::status(&status_of(&control)), render::explain(&status_of(&control))] {
        let text = text.to_lowercase();
        assert!(
            text.contains("all nodes run redis-8.0, and a rollback is possible if translation is on"),
            "{text}"
        );
        assert!(
            text.contains("what to do: segue upgrade finalize (no rollback is possible afterwards), or"),
            "{text}"
        );
        assert!(!text.contains("next:"), "{text}");
    }
    let mut degraded = status_of(&control);
    degraded.nodes[1].reachable = false;
    let text = render::status(&degraded);
    assert!(text.to_lowercase().contains("all nodes were upgraded to redis-8.0, and"), "{text}");
    assert!(
        text.contains(
            "what to do: segue upgrade rollback, or find out why there is no answer from n2 before"
        ),
        "{text}"
    );
    let mut status = status_of(&control);
    status.transaction.as_mut().unwrap().rollback_only = 1;
    let text = render::explain(&status);
    assert!(text.contains("clients use content that redis-6.0 can't hold: a rollback is possible"), "{text}");
    let end = outcome::end(&finalized(&control)).unwrap();
    assert!(end.starts_with("Success: all nodes run redis-8.0, and all links use it. It took "), "{end}");
}

#[test]
fn a_rollback_claims_the_newest_writes_only_without_an_unplanned_failover() {
    let mut status = status_of(&started());
    let transaction = status.transaction.as_mut().unwrap();
    "rolled-back".clone_into(&mut transaction.phase);
    let failover = JournalLine {
        at_ms: 0,
        transaction: transaction.id,
        node: Some("n2".to_owned()),
        action: None,
        text: format!("it has replaced n1 {}", JournalLine::UNPLANNED_FAILOVER),
    };
    assert!(outcome::end(&status).unwrap().contains("with the newest writes. Nothing was lost."));
    status.journal.push(failover);
    let end = outcome::end(&status).unwrap();
    assert!(end.contains("may have lost writes") && !end.contains("newest writes"), "{end}");

    // A chatty hook pushes that line out of the status.
    status.journal = vec![journal::tests::of_step(0, "n2", "output"); segue_api::upgrade::JOURNAL_SHOWN_MAX];
    assert!(!outcome::end(&status).unwrap().contains("newest writes"));
    for (failovers, claim) in [(0, "with the newest writes"), (1, "may have lost writes")] {
        status.facts = Some(segue_api::facts::Facts { failovers, ..Default::default() });
        assert!(outcome::end(&status).unwrap().contains(claim));
    }
}

#[test]
fn a_node_that_cannot_return_is_named_with_the_reason() {
    let control = started();
    control.complete(3);
    let mut status = status_of(&control);
    let n2 = status.nodes.iter_mut().find(|node| node.id == "n2").unwrap();
    n2.reachable = false;
    let progress = n2.part.as_mut().unwrap();
    (progress.heading, progress.blocked) = (Some("old".to_owned()), Some("install of n2 failed".to_owned()));
    let text = render::status(&status);
    let row = "n2    replica, away  redis-6.0.16  back to old  -        -       0/9 gate-before";
    for part in [
        &*format!("{row}\n{:<67}blocked\n", ""),
        "n2 can't return to redis-6.0, and its server is down: install of n2 failed\n",
    ] {
        assert!(text.contains(part), "{part} is not in\n{text}");
    }
}

#[test]
fn a_plan_lists_every_step() {
    let text = by_step(&status::plan(started().state().running().unwrap(), &started().state()));
    assert!(
        text.starts_with("upgrade from redis-6.0 to redis-8.0 in this order: n2, n3, n1; the master is n1\n"),
        "{text}"
    );
    assert!(
        text.contains("n1    move-master  pause writes, wait for n2 to catch up, and promote it\n"),
        "{text}"
    );
    assert!(text.contains("Nothing was changed."), "{text}");
}

#[test]
fn the_default_plan_has_a_row_for_each_node() {
    let text = by_node(&status::plan(started().state().running().unwrap(), &started().state()));
    let rows: Vec<_> = text.lines().skip_while(|line| !line.starts_with("NODE")).skip(1).take(6).collect();
    assert_eq!(
        rows,
        [
            "n2    install redis-8.0, and restart",
            "n3    install redis-8.0, and restart",
            "n1    pause writes, wait for n2 to catch up, and promote it",
            "n1    install redis-8.0, and restart",
            "all   wait for the operator: segue upgrade finalize, or rollback",
            ""
        ]
    );
}

#[test]
fn a_node_that_gives_up_during_an_operators_pause_is_explained() {
    let mut status = upgrading();
    let transaction = status.transaction.as_mut().unwrap();
    let [cause, why, advice] =
        ["operator", "the operator paused it", "segue upgrade resume"].map(str::to_owned);
    transaction.paused = Some(segue_api::upgrade::PauseStatus { node: None, cause, why, advice });
    status.journal.insert(0, journal::tests::of_step(0, "n3", "install failed: no space"));
    let text = render::explain(&status);
    assert!(text.contains("n3 was not upgraded, because install failed: no space."), "{text}");
}

#[test]
fn a_plan_names_the_modules_that_the_new_release_has_to_load() {
    let mut plan = status::plan(started().state().running().unwrap(), &started().state());
    assert!(!by_step(&plan).contains("modules"));
    plan.modules = vec!["bf 20802".to_owned(), "search 21005".to_owned()];
    let text = by_step(&plan);
    let line = "\nredis-8.0 does not include these modules of the servers: bf 20802, search 21005; load them there too";
    assert!(text.contains(line), "{text}");
}

#[test]
fn a_plan_tells_which_nodes_are_kept_apart_for_their_sentinels() {
    let plan = |batch| {
        let releases = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
        let strategy = UpgradeStrategy { batch, ..UpgradeStrategy::default() };
        let topology = Topology::of_nodes(4).with_managers_on(&["n1", "n2", "n3"]);
        let (transaction, _) = Transaction::begin(1, releases, strategy, topology, Timestamp(0)).unwrap();
        by_step(&status::plan(&transaction, &started().state()))
    };
    let text = plan(2);
    assert!(text.contains(" in this order: n2 + n4, n3, n1; "), "{text}");
    assert!(
        text.contains("Sentinels run on the hosts of n1, n2, n3: one of these nodes is upgraded at a time"),
        "{text}"
    );
    assert!(!plan(1).contains("Sentinels run"), "the nodes go one by one anyway");
}

#[test]
fn the_last_rehearsal_is_told_with_its_age() {
    let mut status = upgrading();
    assert_eq!(render::rehearsal(&status), "");
    let found = RehearsalStatus {
        at_ms: status.at_ms,
        release: "redis-6.0".to_owned(),
        keys: 10,
        differences: 0,
        losses: 0,
    };
    status.at_ms += 7_200_000;
    status.rehearsal = Some(found.clone());
    assert_eq!(
        render::rehearsal(&status),
        "last rehearsal on n1, 2h 0m ago, to redis-6.0: 10 keys compared, nothing differs and nothing is lost\n"
    );
    let newer = RehearsalStatus { at_ms: found.at_ms + 3_600_000, losses: 3, ..found };
    status.nodes[1].rehearsal = Some(newer);
    assert_eq!(
        render::rehearsal(&status),
        "last rehearsal on n2, 1h 0m ago, to redis-6.0: 0 of 10 keys differ, 3 losses\n"
    );
}

#[test]
fn every_obstacle_is_explained_with_a_remedy() {
    let control = started();
    control.complete(3);
    let text = render::explain(&status_of(&control));
    assert!(text.contains("n2: gate-before, 1s so far, "), "{text}");
    assert!(text.contains("the upgrade pauses if this takes longer"), "{text}");

    control.time_out();
    let text = render::explain(&status_of(&control));
    assert!(text.contains("The upgrade is paused: gate-before of n2 took too long"), "{text}");
    assert!(
        text.contains("what to do: fix what it waits for, then run segue upgrade resume or rollback"),
        "{text}"
    );
    assert_eq!(text.matches("gate-before of n2 took too long").count(), 1, "{text}");

    assert!(!text.contains("n2 is blocked"), "{text}");
    let mut isolated = status_of(&control);
    for member in isolated.mesh.members.iter_mut().skip(1) {
        member.reachable = false;
    }
    let text = render::explain(&isolated);
    assert!(text.contains("1 of 3 voters answer"), "{text}");
    assert!(text.contains("These sidecars do not answer: n2, n3."), "{text}");

    isolated.mesh.failed = Some("mesh.redb: No space left on device".to_owned());
    let text = render::explain(&isolated);
    let (problem, remedy) = text.split_once("what to do: ").unwrap();
    assert!(
        problem.contains("n1 has dropped out of the mesh: mesh.redb: No space left on device;"),
        "{problem}"
    );
    assert!(remedy.contains("freeing space in state.dir"), "{remedy}");
    assert!(render::status(&isolated).contains("\nn1 has dropped out of the mesh: "));
}

#[test]
fn the_survivor_of_two_sidecars_gets_advice_that_needs_no_majority() {
    let mut status = upgrading();
    status.mesh.members[1].reachable = false;
    assert!(render::explain(&status).contains("segue upgrade forget"));
    status.mesh.members.truncate(2);
    let text = render::explain(&status);
    assert!(text.contains("segue remove --skip n2") && !text.contains("segue upgrade forget"), "{text}");
}

#[test]
fn the_rollback_is_offered_when_an_upgraded_server_is_down() {
    let control = started();
    control.complete_all();
    let mut status = status_of(&control);
    status.main.format_level = segue_upgrade::compat::FormatRules::NEWEST.level();
    let offers_rollback = |status: &FullStatus| {
        let causes = crate::diagnosis::obstacles::obstacles(status);
        let mut outages = causes.iter().filter(|cause| ["store-silent", "no-master"].contains(&&*cause.code));
        outages.any(|cause| cause.remedy.contains("run segue upgrade rollback"))
    };
    assert!(!offers_rollback(&status));
    for node in 0..status.nodes.len() {
        let mut failed = status.clone();
        failed.main.nodes[node].reachable = false;
        assert!(offers_rollback(&failed), "{node}");
    }
}
