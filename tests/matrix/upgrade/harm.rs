//! Tests that the sidecars notice a release that does harm, and nothing else.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use segue_lab::{
    client_libraries::{Access, Library, LibraryWriter},
    cluster::{Cluster, Site},
    command,
    netns::Host,
};
use serde_json::Value;

use super::{
    await_condition,
    lab::{Lab, Plan},
};

/// From 7.0 on, a script may not change Lua's libraries.
const EXTENDS_LUA: &str = "function table.last(list) return list[#list] end return 1";
/// Long enough for three intervals, in which a finding would arise.
const OBSERVED_S: u64 = 30;
const CALL_PERIOD: Duration = Duration::from_millis(50);

fn health(status: &Value) -> &Value {
    &status["facts"]["health"]
}

fn journals(status: &Value, text: &str) -> bool {
    status["journal"].as_array().into_iter().flatten().any(|line| line["text"] == text)
}

fn run_script(server: &Site) -> Result<()> {
    Ok(command!("EVAL", EXTENDS_LUA, 0).exec(&mut server.connect()?)?)
}

/// Returns an upgraded cluster whose application has kept calling a script until that became a finding.
pub fn with_failing_script() -> Result<Lab> {
    let lab = Lab::start(&Plan::new("redis-6.0", "redis-8.0"))?;
    run_script(&lab.stores[0])?;
    lab.start_upgrade(1, "redis-8.0")?;
    lab.await_phase("upgraded")?;
    let master = &lab.stores[lab.await_in_sync()?];
    lab.await_status("the script is a finding", |status| {
        (0..5).for_each(|_| assert!(run_script(master).is_err()));
        !health(status)["failing"].is_null()
    })?;
    Ok(lab)
}

#[test]
fn a_script_that_keeps_failing_holds_the_upgrade_until_that_stops() -> Result<()> {
    let lab = with_failing_script()?;
    let refusal = lab.upgrade(0, &["finalize"])?.err().context("it was finalized")?;
    ensure!(refusal.contains("EVAL keeps failing"), "{refusal}");
    for command in ["status", "explain", "report"] {
        let shown = lab.command(2, &[command])?;
        println!("{shown}");
        ensure!(shown.split_whitespace().collect::<Vec<_>>().join(" ").contains("calls failed with ERR"));
    }
    let metric = lab.nodes[0].sidecar.metric(r#"segue_upgrade_harm{cause="commands-failing"}"#)?;
    ensure!(metric == Some(1.0), "{metric:?}");

    lab.await_status("the finding clears", |status| status["transaction"]["paused"].is_null())?;
    lab.command(0, &["finalize"])?;
    lab.await_phase("done")?;
    let late = lab.upgrade(0, &["rollback"])?.err().context("it was rolled back")?;
    ensure!(late.contains("segue upgrade start --to redis-6.0"), "{late}");
    Ok(())
}

fn await_watch(lab: &Lab, number: usize) -> Result<()> {
    let run = lab.stores[number].info("server")?.get("run_id").context("no run ID")?.to_owned();
    let file = lab.nodes[number].sidecar.folder().join("segue-state/upgrade-health.json");
    await_condition("the sidecar watches the process", || {
        let record: Value = serde_json::from_slice(&std::fs::read(&file)?)?;
        Ok(record["process"]["process"]["run"] == run)
    })
}

#[test]
fn a_server_that_is_killed_and_stays_down_has_crashed_unlike_one_that_is_stopped() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    lab.start_upgrade(1, "redis-8.0")?;
    lab.await_phase("upgraded")?;
    let master = lab.await_in_sync()?;
    let [stopped, killed] = [1, 2].map(|distance| (master + distance) % lab.stores.len());
    await_watch(&lab, stopped)?;
    await_watch(&lab, killed)?;

    lab.stores[stopped].run("stop", "redis-8.0", None)?;
    ensure!(lab.stores[killed].kill());
    let status = lab.await_status("the kill is a finding", |status| {
        journals(status, "the server has crashed or was killed")
    })?;
    let crashed: Vec<_> = health(&status)["crashes"].as_object().context("no crashes")?.keys().collect();
    assert_eq!(crashed, [&lab.nodes[killed].id]);
    Ok(())
}

#[test]
fn a_crash_is_told_from_a_clean_restart() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    lab.start_upgrade(1, "redis-8.0")?;
    lab.await_phase("upgraded")?;
    let master = lab.await_in_sync()?;
    let number = (master + 1) % lab.stores.len();
    let (replica, id) = (&lab.stores[number], &lab.nodes[number].id);
    let start = || replica.run("start", "redis-8.0", Some(lab.stores[master].dial_address()));

    await_watch(&lab, number)?;
    replica.run("stop", "redis-8.0", None)?;
    start()?;
    let status = lab.await_status("the restart is journaled", |status| {
        journals(status, "somebody else has restarted the server")
    })?;
    ensure!(status["transaction"]["paused"].is_null(), "{status:#}");

    await_watch(&lab, number)?;
    lab.nodes[number].sidecar.kill9()?;
    let pid = replica.info("server")?.number("process_id")?.try_into()?;
    kill_process(Pid::from_raw(pid).context("no process")?, Signal::SEGV)?;
    await_condition("the crash is logged", || Ok(replica.log().contains("crashed by signal")))?;
    replica.kill();
    start()?;
    lab.nodes[number].restart_sidecar()?;
    let status =
        lab.await_status("the crash is a finding", |status| !status["transaction"]["paused"].is_null())?;
    let crashes = &health(&status)["crashes"][id];
    ensure!(crashes["certain"] == 1 && crashes["signal"] == 11, "{crashes}");

    lab.await_in_sync()?;
    lab.await_status("all nodes answer", |status| {
        status["nodes"].as_array().into_iter().flatten().all(|node| node["reachable"] == true)
    })?;
    ensure!(lab.upgrade(master, &["finalize"])?.is_err(), "it was finalized");
    lab.command(master, &["waive", "server-crashed"])?;
    lab.command(master, &["finalize"])?;
    lab.await_phase("done").map(drop)
}

/// Calls `work` repeatedly until an upgraded master has been observed for long enough, and checks that there was no finding.
fn assert_harmless(lab: &Cluster, mut work: impl FnMut() -> Result<()>) -> Result<()> {
    let observed_s = |status: &Value| {
        let comparison = &health(status)["comparison"];
        comparison["after"]["seconds"]
            .as_u64()
            .filter(|_| comparison["is_master"] == true)
            .unwrap_or_default()
    };
    let (before_s, began) = (observed_s(&lab.status()?), Instant::now());
    loop {
        for _ in 0..10 {
            work()?;
            sleep(CALL_PERIOD);
        }
        let status = lab.status()?;
        ensure!(
            status["transaction"]["paused"].is_null() && health(&status)["failing"].is_null(),
            "{status:#}"
        );
        if observed_s(&status) >= before_s + OBSERVED_S {
            println!("{}", lab.command(&["status"])?);
            return Ok(());
        }
        ensure!(began.elapsed().as_secs() < 10 * OBSERVED_S, "nothing is observed: {status:#}");
    }
}

#[test]
fn redirections_and_a_reset_of_the_statistics_are_no_finding() -> Result<()> {
    let plan = Plan {
        nodes: 6,
        cluster: true,
        upgrade: "start_as_secondary = true\nbatch = 3",
        ..Plan::new("redis-7.0", "redis-8.0")
    };
    let lab = Cluster::start(plan)?;
    let write_to =
        |site: &Site, key: &str| anyhow::Ok(command!("INCR", key).exec(&mut site.connect()?).is_ok());
    // Each master has one of these keys. Clients with a current map of the slots are never redirected.
    for (site, key) in lab.sites().zip(["b", "c", "a"]) {
        ensure!(write_to(site, key)?, "{key} belongs to another shard");
    }
    lab.command(&["start", "--to", lab.plan.to])?;
    lab.await_phase("upgraded")?;
    let mut calls = 0;
    assert_harmless(&lab, || {
        calls += 1;
        for site in lab.sites() {
            ["a", "b", "c"].into_iter().try_for_each(|key| write_to(site, key).map(drop))?;
            if calls == 100 {
                command!("CONFIG", "RESETSTAT").exec(&mut site.connect()?)?;
            }
        }
        Ok(())
    })
}

#[test]
fn scripts_and_transactions_that_write_to_a_replica_are_no_finding() -> Result<()> {
    let lab = Cluster::start(Plan::new("redis-7.0", "redis-8.0"))?;
    let write_to = |site: &Site| {
        let mut client = site.connect()?;
        let script = command!("EVAL", "return redis.call('INCR', 'calls')", 0).exec(&mut client);
        command!("MULTI").exec(&mut client)?;
        let _refused_by_a_replica = command!("INCR", "calls").exec(&mut client);
        anyhow::Ok(script.is_ok() & command!("EXEC").exec(&mut client).is_ok())
    };
    ensure!(write_to(lab.await_in_sync()?)?);
    lab.command(&["start", "--to", lab.plan.to])?;
    lab.await_phase("upgraded")?;
    assert_harmless(&lab, || {
        let accepted = lab.sites().map(|site| write_to(site)).collect::<Result<Vec<_>>>()?;
        ensure!(accepted.iter().filter(|is_accepted| **is_accepted).count() == 1, "{accepted:?}");
        Ok(())
    })
}

#[test]
fn refused_writes_do_not_hide_a_script_that_fails_on_a_replica() -> Result<()> {
    let lab = Cluster::start(Plan::new("redis-6.0", "redis-8.0"))?;
    lab.sites().try_for_each(|site| run_script(site))?;
    lab.command(&["start", "--to", lab.plan.to])?;
    lab.await_phase("upgraded")?;
    let master = lab.await_in_sync()?;
    let replica = lab.sites().find(|site| site.port != master.port).context("no replica")?;
    let write = || anyhow::Ok(command!("INCR", "calls").exec(&mut replica.connect()?)?);
    lab.await_status("the script is a finding", |status| {
        (0..5).for_each(|_| assert!(run_script(replica).is_err() && write().is_err() && write().is_err()));
        !health(status)["failing"].is_null()
    })
    .map(drop)
}

#[test]
#[ignore = "fetches Celery, RQ and BullMQ"]
fn job_queues_are_no_finding() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "valkey-8.1"))?;
    let start_queues = |master: &Site| -> Result<Vec<_>> {
        let start = |library| LibraryWriter::start(library, &Access::Link(master.address()), &Host::LOOPBACK);
        let queues = [Library::PythonJobs, Library::NodeJobs].into_iter().map(start).collect();
        await_condition("the workers run", || {
            Ok(command!("EXISTS", "celery:works", "rq:works", "bullmq:works")
                .query::<u8>(&mut master.connect()?)?
                == 3)
        })?;
        queues
    };
    start_queues(&lab.stores[0])?.into_iter().try_for_each(|queue| queue.stop().map(drop))?;
    command!("FLUSHALL").exec(&mut lab.stores[0].connect()?)?;
    lab.start_upgrade(1, "valkey-8.1")?;
    lab.await_phase("upgraded")?;
    let mut queues = start_queues(&lab.stores[lab.await_in_sync()?])?;
    assert_harmless(&lab, || queues.iter_mut().try_for_each(LibraryWriter::check_runs))
}
