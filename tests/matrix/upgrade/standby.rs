//! Tests upgrades that leave a replica of each shard on the old release.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::Frozen,
    cluster::{Cluster, Plan, Site},
    command, shard_writes,
};
use serde_json::Value;

use super::await_condition;
use crate::cluster::WAIT_MS;

/// Until a poll has been reported and agreed, a standby that has just handed the role back is still known as in sync.
const REPORT_TIME_MS: u64 = 2500;
/// The default timeout of a step.
const STEP_TIME_MS: u64 = 300_000;

fn upgrade_with_standby(lab: &Cluster) -> Result<()> {
    lab.command(&["start", "--to", lab.plan.to, "--standby"])?;
    let upgraded_at_ms = lab.await_phase("upgraded")?["at_ms"].as_u64().context("no time")?;
    lab.await_status("the standbys are ready", |status| {
        let standbys = status["standbys"].as_array().map_or(&[][..], Vec::as_slice);
        let is_current = status["at_ms"].as_u64() >= Some(upgraded_at_ms + REPORT_TIME_MS);
        let are_ready = standbys.iter().all(|standby| standby["state"] == "ready");
        is_current && standbys.len() == lab.plan.masters() && are_ready
    })
    .map(drop)
}

fn run_id(server: &Site) -> Result<String> {
    Ok(server.info("server")?.get("run_id").context("no run ID")?.to_owned())
}

/// Rolls back, and checks that the standbys, which are the last nodes, took over before any server was stopped.
fn roll_back_to_standbys(lab: &Cluster) -> Result<()> {
    let standbys = || lab.sites().skip(lab.stores.len() - lab.plan.masters());
    let runs = || standbys().map(|server| run_id(server)).collect::<Result<Vec<_>>>();
    let before = runs()?;
    let output = lab.command(&["rollback", "--wait"])?;
    println!("{output}");
    let status = lab.await_phase("rolled-back")?;
    ensure!(
        status["facts"]["inquiry"]["readers"] == Value::Array(Vec::new()),
        "a snapshot was read: {status:#}"
    );
    ensure!(runs()? == before, "a standby was restarted");
    ensure!(lab.masters().map(|master| master.port).eq(standbys().map(|standby| standby.port)));

    let journal = status["journal"].as_array().context("no journal")?;
    let texts = journal.iter().filter_map(|line| line["text"].as_str());
    let since_relief = texts.take_while(|text| !text.starts_with("applications are back on"));
    let stops = since_relief.filter(|text| *text == "stop is done").count();
    ensure!(stops == lab.stores.len() - lab.plan.masters(), "{stops} stops follow the relief: {status:#}");
    ensure!(output.contains(&format!("applications are back on {}", lab.plan.from)), "{output}");
    Ok(())
}

fn finalize(lab: &Cluster) -> Result<()> {
    lab.command(&["finalize"])?;
    lab.await_phase("done")?;
    lab.assert_all_run("8.0.")
}

fn go_back_and_then_finalize(lab: &Cluster) -> Result<()> {
    upgrade_with_standby(lab)?;
    roll_back_to_standbys(lab)?;
    upgrade_with_standby(lab)?;
    finalize(lab)
}

#[test]
fn a_standby_takes_over_first_and_is_upgraded_last() -> Result<()> {
    let lab = Cluster::start(Plan::new("redis-6.0", "redis-8.0"))?;
    let writers = lab.write()?;
    let plan = |more: &[&str]| lab.nodes[0].command(&[&["plan", "--to", "redis-8.0"], more].concat());
    ensure!(plan(&[])?.contains("with --standby, a replica stays on redis-6.0"));
    ensure!(plan(&["--standby", "n2"])?.contains("standby n2: on redis-6.0 until finalize"));
    let refusal = plan(&["--standby", "n1"]).err().context("the master can be the standby")?;
    ensure!(format!("{refusal:#}").contains("it is a master"), "{refusal:#}");

    upgrade_with_standby(&lab)?;
    let shown = lab.command(&["status"])?.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in
        ["standby n3: in sync, and fit for promotion", "all nodes except the standby n3 run redis-8.0"]
    {
        ensure!(shown.contains(part), "{shown}");
    }
    let is_ready = || lab.nodes[0].sidecar.metric(r#"segue_upgrade_standby_ready{node="n3"}"#);
    await_condition("the metric shows the standby", || Ok(is_ready()? == Some(1.0)))?;
    let (standby, master) = (&lab.stores[2], lab.master()?);
    standby.run("stop", "redis-6.0", None)?;
    await_condition("the metric shows that it is down", || Ok(is_ready()? == Some(0.0)))?;
    standby.run("start", "redis-6.0", Some(master.dial_address()))?;
    lab.await_status("it is ready again", |status| status["standbys"][0]["state"] == "ready")?;

    roll_back_to_standbys(&lab)?;
    upgrade_with_standby(&lab)?;
    finalize(&lab)?;
    lab.assert_nothing_lost(&writers.stop()?)
}

#[test]
fn one_of_two_servers_is_the_standby() -> Result<()> {
    let lab = Cluster::start(Plan { nodes: 2, witness: true, ..Plan::new("redis-7.0", "redis-8.0") })?;
    let writers = lab.write()?;
    go_back_and_then_finalize(&lab)?;
    lab.assert_nothing_lost(&writers.stop()?)
}

#[test]
fn a_rollback_restores_another_replica_if_the_standby_is_unfit() -> Result<()> {
    let lab = Cluster::start(Plan::new("redis-7.0", "redis-8.0"))?;
    upgrade_with_standby(&lab)?;
    let (standby, master) = (&lab.stores[2], lab.master()?);
    command!("ACL", "SETUSER", "late", "on", ">secret", "+ping").exec(&mut master.connect()?)?;
    let other = &lab.stores[0];
    other.add_options("--user late on >secret +ping")?;

    // The standby's sidecar hasn't noticed yet, so the switchover to it is tried first.
    lab.command(&["rollback"])?;
    lab.await_phase("rolled-back")?;
    ensure!(lab.master()?.port == other.port && standby.version()?.starts_with("7.0."));
    Ok(())
}

fn with_shards() -> Plan {
    Plan {
        nodes: 6,
        cluster: true,
        upgrade: "start_as_secondary = true\nbatch = 3",
        ..Plan::new("redis-7.0", "redis-8.0")
    }
}

#[test]
fn all_shards_return_to_their_standbys_before_a_server_is_stopped() -> Result<()> {
    let lab = Cluster::start(with_shards())?;
    let writers = shard_writes::Writers::start(lab.sites().map(|site| site.address()).collect());
    go_back_and_then_finalize(&lab)?;
    writers.assert_nothing_lost().map(drop)
}

/// Upgrades a cluster under writes. Its standbys, which stand in for their masters, can hold only one election during the test.
fn upgrade_shards_from(from: &'static str) -> Result<(Cluster, shard_writes::Writers)> {
    let lab = Cluster::start(Plan { from, bus_links: true, ..with_shards() })?;
    let writers = shard_writes::Writers::start(lab.sites().map(|site| site.address()).collect());
    for standby in lab.sites().skip(lab.plan.masters()) {
        command!("CONFIG", "SET", "cluster-node-timeout", 600_000).exec(&mut standby.connect()?)?;
    }
    upgrade_with_standby(&lab)?;
    Ok((lab, writers))
}

fn elections_of(server: &Site) -> Result<u64> {
    let info: String = server.cluster(&["INFO"])?;
    let requests = info.lines().find_map(|line| line.strip_prefix("cluster_stats_messages_auth-req_sent:"));
    Ok(requests.map_or(Ok(0), str::parse)?)
}

#[test]
fn the_standbys_of_a_cluster_stand_in_without_an_election() -> Result<()> {
    let (lab, writers) = upgrade_shards_from("redis-7.0")?;
    for standby in lab.sites().skip(lab.plan.masters()) {
        ensure!(elections_of(standby)? == 0, "a standby has held an election");
    }
    writers.assert_nothing_lost().map(drop)
}

/// A 6.0 master can't pause only its writes, so its standby has to be elected.
#[test]
fn the_standbys_of_a_cluster_take_over_again_right_after_their_elections() -> Result<()> {
    let (lab, writers) = upgrade_shards_from("redis-6.0")?;
    ensure!(elections_of(&lab.stores[3])? > 0, "the standby has held no election");
    roll_back_to_standbys(&lab)?;
    let journal = lab.command(&["report"])?;
    ensure!(!journal.contains("was not confirmed"), "{journal}");
    writers.assert_nothing_lost().map(drop)
}

#[test]
fn a_standby_that_replaces_a_crashed_master_with_its_old_votes_keeps_its_writes() -> Result<()> {
    let (lab, writers) = upgrade_shards_from("redis-6.0")?;
    let history = writers.finish()?;
    let (master, standby) = (&lab.stores[0], &lab.stores[3]);
    let mut to_master = master.connect()?;
    // The tag belongs to the first shard. A restart of the master would bring back a snapshot without this key.
    command!("SAVE").exec(&mut to_master)?;
    command!("SET", "{b}:unsaved", 1).exec(&mut to_master)?;
    ensure!(command!("WAIT", 1, WAIT_MS).query::<u64>(&mut to_master)? == 1, "the standby lags");
    let elections = elections_of(standby)?;
    ensure!(master.kill());

    await_condition("the standby takes over", || {
        Ok(standby.info("replication")?.get("role") == Some("master"))
    })?;
    ensure!(elections_of(standby)? == elections, "the standby has held a proper election");
    println!("{}", lab.command(&["rollback", "--wait"])?);
    lab.assert_all_run("6.0.")?;
    ensure!(command!("EXISTS", "{b}:unsaved").query::<bool>(&mut standby.connect()?)?, "the write is lost");
    history.assert_nothing_lost().map(drop)
}

/// Returns an upgraded cluster in which the votes of the first standby have just expired. That takes two node timeouts, and it begins
/// no election for as long again.
fn with_stalled_standby() -> Result<(Cluster, shard_writes::Writers)> {
    const VOTES_LAST: Duration = Duration::from_secs(30);
    let (lab, writers) = upgrade_shards_from("redis-6.0")?;
    let (master, standby) = (&lab.stores[0], &lab.stores[3]);
    // The master was restarted right after the standby's election.
    let since_election = || -> Result<Duration> {
        Ok(Duration::from_secs(
            master.info("server")?.get("uptime_in_seconds").context("no uptime")?.parse()?,
        ))
    };
    std::thread::sleep(VOTES_LAST.saturating_sub(since_election()?));
    let node_timeout_ms = u64::try_from(since_election()?.as_millis() / 2)?;
    command!("CONFIG", "SET", "cluster-node-timeout", node_timeout_ms).exec(&mut standby.connect()?)?;
    Ok((lab, writers))
}

/// Checks that the first standby takes over without an election, once `fail` has made its master fail.
fn assert_takes_over(lab: &Cluster, fail: impl FnOnce(&Site) -> Result<()>) -> Result<()> {
    let standby = &lab.stores[3];
    let elections = elections_of(standby)?;
    fail(&lab.stores[0])?;
    await_condition("the cluster serves again", || {
        Ok(standby.info("replication")?.get("role") == Some("master")
            && lab.stores[1].cluster::<String>(&["INFO"])?.contains("cluster_state:ok"))
    })?;
    ensure!(elections_of(standby)? == elections, "the standby has waited for a proper election");
    ensure!(standby.log().contains("Taking over the master"), "{}", standby.log());
    Ok(())
}

#[test]
fn a_standby_that_cannot_begin_another_election_yet_replaces_a_master_that_has_just_returned() -> Result<()> {
    let (lab, writers) = with_stalled_standby()?;
    let history = writers.finish()?;
    assert_takes_over(&lab, |master| {
        let _frozen = Frozen::new(master.info("server")?.get("process_id").context("no pid")?.parse()?)?;
        await_condition("the master is marked as failed", || {
            Ok(lab.stores[3].cluster::<String>(&["NODES"])?.contains("master,fail "))
        })
    })?;
    history.assert_nothing_lost().map(drop)
}

#[test]
fn a_standby_that_cannot_begin_another_election_yet_replaces_its_crashed_master() -> Result<()> {
    let (lab, writers) = with_stalled_standby()?;
    let history = writers.finish()?;
    assert_takes_over(&lab, |master| master.kill().then_some(()).context("the master isn't running"))?;
    println!("{}", lab.command(&["rollback", "--wait"])?);
    lab.assert_all_run("6.0.")?;
    history.assert_nothing_lost().map(drop)
}

#[test]
fn a_rollback_restarts_a_crashed_standby_that_is_its_master_s_only_replica() -> Result<()> {
    let (lab, writers) = upgrade_shards_from("redis-7.0")?;
    ensure!(lab.stores[3].kill() && lab.stores[4].kill());
    println!("{}", lab.command(&["rollback", "--wait"])?);
    let relief_ms = lab.await_phase("rolled-back")?["facts"]["relief_ms"].as_u64().context("no relief")?;
    ensure!(relief_ms < STEP_TIME_MS, "the rollback has waited for a step's timeout");
    lab.assert_all_run("7.0.")?;
    writers.assert_nothing_lost().map(drop)
}

/// Stores a field with a TTL, which 7.0 can't hold, on whichever master accepts the key.
fn store_newer_content(lab: &Cluster, key: &str) -> Result<()> {
    let store = |master: &Site| {
        command!("HSETEX", key, "EX", 3600, "FIELDS", 1, "token", "x").exec(&mut master.connect()?)?;
        anyhow::Ok(())
    };
    ensure!(lab.masters().any(|master| store(master).is_ok()), "no master accepts {key}");
    Ok(())
}

fn await_given_up(lab: &Cluster, count: usize) -> Result<Value> {
    lab.await_status("the standbys are upgraded", |status| {
        let standbys = status["standbys"].as_array().into_iter().flatten();
        standbys.filter(|standby| standby["state"] == "gone").count() == count
            && status["transaction"]["phase"] == "upgraded"
    })
}

#[test]
fn a_standby_that_cannot_hold_the_data_is_upgraded() -> Result<()> {
    let degrading = Plan {
        upgrade: "losses_max = 100",
        tables: "[translation]\nloss = \"degrade\"\n",
        ..Plan::new("redis-7.0", "redis-8.0")
    };
    for plan in [Plan::new("redis-7.0", "redis-8.0"), degrading] {
        let lab = Cluster::start(Plan { options: "--min-replicas-to-write 1", ..plan })?;
        let writers = lab.write()?;
        upgrade_with_standby(&lab)?;
        store_newer_content(&lab, "session")?;
        await_given_up(&lab, 1)?;
        lab.assert_all_run("8.0.")?;
        let shown = lab.command(&["status"])?;
        ensure!(shown.contains("standby n3: the quick rollback is gone: "), "{shown}");
        lab.assert_nothing_lost(&writers.stop()?)?;
    }
    Ok(())
}

#[test]
fn only_the_shards_with_newer_content_lose_their_standbys() -> Result<()> {
    let lab = Cluster::start(with_shards())?;
    upgrade_with_standby(&lab)?;
    // These keys are in the first two shards.
    ["b", "c"].into_iter().try_for_each(|key| store_newer_content(&lab, key))?;
    let status = await_given_up(&lab, 2)?;
    ensure!(status["standbys"][2]["state"] != "gone", "{status:#}");
    ensure!(lab.stores[5].version()?.starts_with("7.0."));
    finalize(&lab)
}

#[test]
fn the_standby_serves_once_every_upgraded_server_is_dead() -> Result<()> {
    let lab = Cluster::start(Plan::new("redis-7.0", "redis-8.0"))?;
    let writers = lab.write()?;
    upgrade_with_standby(&lab)?;
    let history = writers.stop()?;
    lab.await_in_sync()?;
    ensure!(lab.stores[..2].iter().all(|server| server.kill()));

    println!("{}", lab.nodes[2].command(&["rollback", "--wait", "--timeout", "3m"])?);
    ensure!(lab.master()?.port == lab.stores[2].port, "the standby is not the master");
    lab.assert_all_run("7.0.")?;
    lab.assert_nothing_lost(&history)
}
