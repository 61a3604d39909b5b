//! Upgrades of a Redis Cluster with several shards.

use anyhow::{Context, Result, ensure};
use segue::upgrade::topology::SMALL_NODES_MAX;
use segue_lab::{
    child::wait_for,
    cluster::{Cluster, Plan, SYNC_TIME_MAX},
    command,
    shard_writes::Writers,
};
use serde_json::{Value, json};

/// Returns a plan with three masters, n1 to n3, and one replica each.
fn plan(from: &'static str) -> Plan {
    Plan {
        nodes: 6,
        cluster: true,
        upgrade: "start_as_secondary = true\nbatch = 3",
        tables: r#"save_snapshot = ["echo", "the server at port {store_port}"]"#,
        ..Plan::new(from, "redis-8.0")
    }
}

/// Runs `segue upgrade …` on a node until it succeeds, because a cluster that has not settled may refuse it.
fn command(lab: &Cluster, at: usize, words: &[&str]) -> Result<String> {
    lab.command_at(&lab.nodes[at..=at], words)
}

fn write(lab: &Cluster) -> Writers {
    Writers::start(lab.sites().map(|site| site.address()).collect())
}

/// Writes a key with an expiry to each shard that accepts it. The command gets longer when translated for 6.0, so a 6.0 replica's
/// offset diverges from its newer master's.
fn write_timed(lab: &Cluster) {
    for tag in ["a", "b", "c"] {
        let set = command!("SET", format!("{{{tag}}}:timed"), 1, "EX", 10_000);
        let _is_written =
            lab.sites().any(|site| site.connect().is_ok_and(|mut store| set.exec(&mut store).is_ok()));
    }
}

/// Starts an upgrade while a slot is migrating between shards. No node may be touched until the migration is resolved.
fn start_with_a_migrating_slot(lab: &Cluster) -> Result<()> {
    let to: String = lab.stores[1].cluster(&["MYID"])?;
    lab.stores[0].cluster::<()>(&["SETSLOT", "0", "MIGRATING", &to])?;
    command(lab, 4, &["start", "--to", "redis-8.0"])?;
    lab.await_status("the upgrade waits for the slot", |status| {
        let mut pending = status["transaction"]["pending"].as_array().into_iter().flatten();
        pending.any(|step| {
            step["waits_for"].as_str().is_some_and(|why| why.contains("n1: a slot is migrating or importing"))
        })
    })?;
    lab.assert_all_run("7.0.")?;
    lab.stores[0].cluster(&["SETSLOT", "0", "STABLE"])
}

#[test]
fn a_cluster_with_shards_goes_up_and_back_and_up_without_a_lost_write() -> Result<()> {
    let lab = Cluster::start(plan("redis-7.0"))?;
    for number in [0, 4] {
        let checked = lab.nodes[number].sidecar.command(&["check", "--live", "--json"]).output()?;
        let found: Value = serde_json::from_slice(&checked.stdout)?;
        let checks = || found["checks"].as_array().into_iter().flatten();
        let is = |name: &str, result: &str| {
            checks().any(|check| check["check"] == name && check["result"] == result)
        };
        ensure!(is("shards", "ok"), "the shards of a healthy cluster are not found: {found:?}");
        ensure!(!["driver", "master", "rights"].into_iter().any(|check| is(check, "failed")), "{found:?}");
    }
    let writers = write(&lab);
    let plan = command(&lab, 4, &["plan", "--to", "redis-8.0"])?;
    for part in ["in this order: n4 + n5 + n6, n1 + n2 + n3;", "shard 1: n1, replicated by n4; no spare"] {
        ensure!(plan.contains(part), "the plan lacks {part:?}:\n{plan}");
    }
    start_with_a_migrating_slot(&lab)?;
    let mut status = lab.await_phase("upgraded")?;
    let journal = status["journal"].to_string();
    ensure!(journal.contains("move-master is done"), "no move ends by a write at the new master: {journal}");
    let upgraded = status["transaction"].take();
    lab.assert_all_run("8.0.")?;
    let snapshots =
        [3, 4, 5].map(|number| format!("n{}: the server at port {}", number + 1, lab.stores[number].port));
    ensure!(upgraded["snapshots"] == json!(snapshots), "not each shard has a snapshot: {upgraded:#}");
    let pause_ms = upgraded["longest_pause_ms"].as_u64();
    ensure!(pause_ms.is_some_and(|ms| (1..2000).contains(&ms)), "longest pause of writes: {pause_ms:?} ms");
    command(&lab, 2, &["rollback"])?;
    lab.await_phase("rolled-back")?;
    lab.assert_all_run("7.0.")?;
    // By now it is known how long a node is away.
    let plan = command(&lab, 0, &["plan", "--to", "redis-8.0"])?;
    let lacking = plan.matches("; no spare while one of them is upgraded, for about ").count();
    ensure!(lacking == 3, "{lacking} of 3 shards have no spare for a known time:\n{plan}");
    command(&lab, 0, &["start", "--to", "redis-8.0"])?;
    lab.await_phase("upgraded")?;
    command(&lab, 0, &["finalize"])?;
    lab.await_phase("done")?;
    lab.assert_all_run("8.0.")?;
    println!("longest pause of a client: {:?}", writers.assert_nothing_lost()?);
    Ok(())
}

#[test]
fn a_replica_refuses_a_shard_s_master_that_has_lost_most_keys_to_an_old_snapshot() -> Result<()> {
    let lab = Cluster::start(Plan { bus_links: true, ..plan("redis-7.0") })?;
    command(&lab, 0, &["start", "--to", "redis-8.0"])?;
    lab.await_phase("upgraded")?;
    let set = |number: u8| command!("SET", format!("{{a}}:{number}"), 1).clone();
    let master = lab.masters().find(|site| site.connect().is_ok_and(|mut it| set(0).exec(&mut it).is_ok()));
    let master = master.context("no master has the slot")?;
    let mut client = master.connect()?;
    command!("SAVE").exec(&mut client)?;
    (1..20).try_for_each(|number| set(number).exec(&mut client))?;
    command!("WAIT", 1, 0).exec(&mut client)?;

    ensure!(master.kill());
    master.run("start", "redis-8.0", None)?;
    let is_refused = || Ok(lab.status()?.to_string().contains("empty-master").then_some(()));
    wait_for(SYNC_TIME_MAX, is_refused)?.with_context(|| lab.logs())
}

/// A 6.0 replica's offsets diverge from its 8.0 master's, and the master's pings don't pass through a sidecar that knows both
/// offsets.
#[test]
fn shards_on_explicit_links_go_back_to_6_0_without_a_lost_write() -> Result<()> {
    let lab = Cluster::start(Plan { bus_links: true, ..plan("redis-6.0") })?;
    let writers = write(&lab);
    command(&lab, 4, &["start", "--to", "redis-8.0"])?;
    lab.await_phase("upgraded")?;
    lab.assert_all_run("8.0.")?;
    command(&lab, 2, &["rollback"])?;
    let back = lab.await_status("rolled-back", |status| {
        write_timed(&lab);
        status["transaction"]["phase"] == "rolled-back"
    })?;
    lab.assert_all_run("6.0.")?;
    let pause_ms = back["transaction"]["longest_pause_ms"].as_u64();
    ensure!(pause_ms.is_some_and(|ms| ms < 5000), "a role has moved only after a vain try: {pause_ms:?} ms");
    println!("longest pause of a client: {:?}", writers.assert_nothing_lost()?);
    Ok(())
}

/// In a cluster this large, gates query only some of the servers, and offsets aren't kept in the agreed state.
#[test]
#[ignore = "too long for every change"]
fn a_large_cluster_goes_up_and_back_without_a_lost_write() -> Result<()> {
    let (nodes, upgrade) =
        (u8::try_from((SMALL_NODES_MAX / 2 + 1) * 2)?, "start_as_secondary = true\nbatch = 6");
    let lab = Cluster::start(Plan { nodes, upgrade, ..plan("redis-7.0") })?;
    let writers = write(&lab);
    start_with_a_migrating_slot(&lab)?;
    lab.await_phase("upgraded")?;
    lab.assert_all_run("8.0.")?;
    lab.await_status("the lag of each node is shown", |status| {
        status["nodes"].as_array().into_iter().flatten().all(|node| node["behind_bytes"].is_u64())
    })?;
    command(&lab, 2, &["rollback"])?;
    lab.await_phase("rolled-back")?;
    lab.assert_all_run("7.0.")?;
    println!("longest pause of a client: {:?}", writers.assert_nothing_lost()?);
    Ok(())
}
