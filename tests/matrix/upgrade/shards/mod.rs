//! Upgrades of a Redis Cluster with several shards.

mod lab;

use anyhow::{Result, ensure};
use segue::upgrade::topology::SMALL_NODES_MAX;
use segue_lab::shard_writes::Writers;
use serde_json::json;

use lab::Lab;

/// Starts an upgrade while a slot is on its way from one shard to another. No node is touched before that is settled.
fn start_with_a_migrating_slot(lab: &Lab) -> Result<()> {
    let to: String = lab.cluster(1, &["MYID"])?;
    lab.cluster::<()>(0, &["SETSLOT", "0", "MIGRATING", &to])?;
    lab.start_upgrade(4, "redis-8.0")?;
    lab.await_status("the upgrade waits for the slot", |status| {
        let mut pending = status["transaction"]["pending"].as_array().into_iter().flatten();
        pending.any(|step| {
            step["waits_for"].as_str().is_some_and(|why| why.contains("n1: a slot is migrating or importing"))
        })
    })?;
    lab.assert_all_run("7.0.")?;
    lab.cluster(0, &["SETSLOT", "0", "STABLE"])
}

#[test]
fn a_cluster_with_shards_goes_up_and_back_and_up_without_a_lost_write() -> Result<()> {
    let lab = Lab::start("redis-7.0", "redis-8.0", "batch = 3")?;
    for number in [0, 4] {
        let found = lab.check_live(number)?;
        let is = |check: &str, result: &str| found.contains(&(check.to_owned(), result.to_owned()));
        ensure!(is("shards", "ok"), "the shards of a healthy cluster are not found: {found:?}");
        ensure!(!["driver", "master", "rights"].into_iter().any(|check| is(check, "failed")), "{found:?}");
    }
    let writers = Writers::start(lab.stores());
    let plan = lab.command(4, &["plan", "--to", "redis-8.0"])?;
    for part in ["in this order: n4 + n5 + n6, n1 + n2 + n3;", "shard 1: n1, replicated by n4; no spare"] {
        ensure!(plan.contains(part), "the plan lacks {part:?}:\n{plan}");
    }
    start_with_a_migrating_slot(&lab)?;
    let mut status = lab.await_phase("upgraded")?;
    let journal = status["journal"].to_string();
    ensure!(journal.contains("move-master is done"), "no move ends by a write at the new master: {journal}");
    let upgraded = status["transaction"].take();
    lab.assert_all_run("8.0.")?;
    let snapshots = [3, 4, 5].map(|number| lab.snapshot(number));
    ensure!(upgraded["snapshots"] == json!(snapshots), "not each shard has a snapshot: {upgraded:#}");
    let pause_ms = upgraded["longest_pause_ms"].as_u64();
    ensure!(pause_ms.is_some_and(|ms| (1..2000).contains(&ms)), "longest pause of writes: {pause_ms:?} ms");
    lab.command(2, &["rollback"])?;
    lab.await_phase("rolled-back")?;
    lab.assert_all_run("7.0.")?;
    // By now it is known how long a node is away.
    let plan = lab.command(0, &["plan", "--to", "redis-8.0"])?;
    let lacking = plan.matches("; no spare while one of them is upgraded, for about ").count();
    ensure!(lacking == 3, "{lacking} of 3 shards have no spare for a known time:\n{plan}");
    lab.start_upgrade(0, "redis-8.0")?;
    lab.await_phase("upgraded")?;
    lab.command(0, &["finalize"])?;
    lab.await_phase("done")?;
    lab.assert_all_run("8.0.")?;
    println!("longest pause of a client: {:?}", writers.assert_nothing_lost()?);
    Ok(())
}

/// A 6.0 counts the stream of an 8.0 differently, and the pings of its master pass no sidecar that knows both counts.
#[test]
fn shards_on_explicit_links_go_back_to_6_0_without_a_lost_write() -> Result<()> {
    let lab = Lab::start_with_bus_links("redis-6.0", "redis-8.0", "batch = 3")?;
    let writers = Writers::start(lab.stores());
    lab.start_upgrade(4, "redis-8.0")?;
    lab.await_phase("upgraded")?;
    lab.assert_all_run("8.0.")?;
    lab.command(2, &["rollback"])?;
    let back = lab.await_status("rolled-back", |status| {
        lab.write_timed();
        status["transaction"]["phase"] == "rolled-back"
    })?;
    lab.assert_all_run("6.0.")?;
    let pause_ms = back["transaction"]["longest_pause_ms"].as_u64();
    ensure!(pause_ms.is_some_and(|ms| ms < 5000), "a role has moved only after a vain try: {pause_ms:?} ms");
    println!("longest pause of a client: {:?}", writers.assert_nothing_lost()?);
    Ok(())
}

/// Gates ask only some of the stores here, and the offsets are no part of the agreed state.
#[test]
#[ignore = "too long for every change"]
fn a_large_cluster_goes_up_and_back_without_a_lost_write() -> Result<()> {
    let lab = Lab::start_with(SMALL_NODES_MAX / 2 + 1, "redis-7.0", "redis-8.0", "batch = 6", false)?;
    let writers = Writers::start(lab.stores());
    start_with_a_migrating_slot(&lab)?;
    lab.await_phase("upgraded")?;
    lab.assert_all_run("8.0.")?;
    lab.await_status("the lag of each node is shown", |status| {
        status["nodes"].as_array().into_iter().flatten().all(|node| node["behind_bytes"].is_u64())
    })?;
    lab.command(2, &["rollback"])?;
    lab.await_phase("rolled-back")?;
    lab.assert_all_run("7.0.")?;
    println!("longest pause of a client: {:?}", writers.assert_nothing_lost()?);
    Ok(())
}
