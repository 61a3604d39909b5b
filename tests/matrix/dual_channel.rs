//! Tests dual-channel syncs on rewritten links, where the snapshot and the command stream use separate connections.

use std::{thread, time::Duration};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use segue_lab::{
    child::wait_for,
    command, compare,
    data::{self, Newer},
    load::{Load, Options},
    server::{self, Server},
    stores::Store,
};

use crate::{
    cluster::{Cluster, Plan, SYNC_TIME_MAX, WAIT_MS, link_is_up, sidecar_of},
    links::outbound,
    losses::{assert_snapshot_refused, expected},
    reload::reload,
    snapshot_gate::SnapshotGate,
};

/// The master's delay after each key of a snapshot, so that many commands are written during the sync.
const SAVE_DELAY_US: u32 = 2000;
const BETWEEN: Duration = Duration::from_millis(700);
pub const MASTER: &[&str] =
    &["--repl-diskless-sync", "yes", "--repl-diskless-sync-delay", "0", "--repl-backlog-size", "64mb"];
/// Texts that a replica logs at the start of a dual-channel sync.
const REDIS_DUAL_CHANNEL_LOG: &str = "initialize RDB channel";
const VALKEY_DUAL_CHANNEL_LOG: &str = "Trying a partial resynchronization using main channel";

/// Starts a cluster in which both servers and the sidecar allow dual-channel syncs.
fn start(mut plan: Plan<'_>) -> Result<Cluster> {
    plan.second_connection = "translate";
    plan.master_arguments = MASTER;
    let cluster = plan.start()?;
    [&cluster.master, &cluster.replica].into_iter().try_for_each(enable_dual_channel)?;
    Ok(cluster)
}

/// Turns on dual-channel syncs in a server.
pub fn enable_dual_channel(server: &Server) -> Result<()> {
    set(server, dual_channel_setting(server).0, "yes")
}

/// Returns the name of the server's setting for dual-channel syncs, and the text that it logs for each one.
fn dual_channel_setting(server: &Server) -> (&'static str, &'static str) {
    if server.store().name().starts_with("redis") {
        ("repl-rdb-channel", REDIS_DUAL_CHANNEL_LOG)
    } else {
        ("dual-channel-replication-enabled", VALKEY_DUAL_CHANNEL_LOG)
    }
}

fn set(server: &Server, key: &str, value: &str) -> Result<()> {
    redis::cmd("CONFIG").arg("SET").arg(key).arg(value).exec(&mut server.client()?)?;
    Ok(())
}

/// Returns the number of dual-channel syncs that the replica has begun.
pub fn dual_channel_syncs(replica: &Server) -> usize {
    replica.log_text().matches(dual_channel_setting(replica).1).count()
}

fn assert_dual_channel_syncs(replica: &Server, count: usize) -> Result<()> {
    let made = dual_channel_syncs(replica);
    ensure!(made == count, "{made} dual-channel syncs, expected {count}:\n{}", replica.log_text());
    Ok(())
}

/// Waits until two of the replica's links have been rewritten. The snapshot link may already be closed by then.
fn await_two_rewritten_links(cluster: &Cluster) -> Result<()> {
    let is_rewritten = |line: &&str| line.contains("link decided") && line.contains("rewrite");
    let rewritten = || cluster.sidecar.log_text().lines().filter(is_rewritten).count();
    let both = wait_for(SYNC_TIME_MAX, || Ok((rewritten() >= 2).then_some(())))?;
    both.with_context(|| format!("the replica never had two rewritten links\n{}", cluster.sidecar.log_text()))
}

fn has_own_offsets(cluster: &Cluster) -> Result<bool> {
    let status = cluster.sidecar.status()?;
    Ok(status["links"].as_array().into_iter().flatten().any(|link| link["own_offsets"] == true))
}

/// Returns the number of the replica's rewritten links that are up.
fn links_up(cluster: &Cluster) -> Result<usize> {
    let status = cluster.sidecar.status()?;
    let links = status["links"].as_array().context("no links in the status")?;
    Ok(links.iter().filter(|link| link["dialer"]["peer"] == "n2" && link["verdict"] == "rewrite").count())
}

/// Checks a full sync under load, WAIT, and a partial resync after the link was cut.
fn assert_syncs_under_load(plan: Plan<'_>, own_offsets: bool, seed: u64) -> Result<()> {
    let cluster = start(plan)?;
    let mut master = cluster.master.client()?;
    data::fill_core(&mut master, 1)?;
    set(&cluster.master, "rdb-key-save-delay", &SAVE_DELAY_US.to_string())?;
    let options = Options { seed, rate_per_s: Some(2000), ..Options::default() };
    let load = Load::start(cluster.master.port(), options)?;
    cluster.replicate()?;
    await_two_rewritten_links(&cluster)?;
    cluster.await_link_up()?;
    thread::sleep(BETWEEN);
    assert_dual_channel_syncs(&cluster.replica, 1)?;
    let as_wanted =
        wait_for(SYNC_TIME_MAX, || Ok((has_own_offsets(&cluster)? == own_offsets).then_some(())))?;
    as_wanted.with_context(|| format!("{:#}", cluster.link_status().unwrap_or_default()))?;

    for n in 0..5 {
        redis::cmd("SET").arg("newest").arg(n).arg("EX").arg(1000).exec(&mut master)?;
        let has: u32 = redis::cmd("WAIT").arg(1).arg(WAIT_MS).query(&mut master)?;
        let got: Option<u32> = redis::cmd("GET").arg("newest").query(&mut cluster.replica.client()?)?;
        ensure!(has == 1 && got == Some(n), "WAIT {n} says {has}, the replica has {got:?}");
    }

    let (full, partial) = cluster.syncs()?;
    redis::cmd("CLIENT").arg("KILL").arg("TYPE").arg("replica").exec(&mut master)?;
    let resumed = wait_for(SYNC_TIME_MAX, || Ok((cluster.syncs()?.1 > partial).then_some(())))?;
    resumed.context("the replica does not reconnect after its link was cut")?;
    thread::sleep(BETWEEN);
    load.stop()?;
    cluster.await_link_up()?;
    cluster.assert_equal().with_context(|| format!("seed {seed}"))?;
    ensure!(cluster.syncs()?.0 == full, "the cut cost a full sync: {:?}, before {full}", cluster.syncs()?);
    ensure!(
        cluster.link_status()?["verdict"] == "rewrite",
        "the link is not rewritten: {:#}",
        cluster.link_status()?
    );
    let one = wait_for(SYNC_TIME_MAX, || Ok((links_up(&cluster)? == 1).then_some(())))?;
    one.with_context(|| format!("{:#}", cluster.sidecar.status().unwrap_or_default()))?;
    Ok(())
}

#[test]
fn redis_8_10_syncs_8_0_over_two_connections() -> Result<()> {
    assert_syncs_under_load(Plan::new("redis-8.10", "redis-8.0.2"), false, 51)
}

#[test]
fn valkey_9_1_syncs_8_0_over_two_connections() -> Result<()> {
    assert_syncs_under_load(Plan::new("valkey-9.1", "valkey-8.0"), false, 52)
}

/// The replica's offset diverges from the master's right away, so the replica gets its own replication ID.
#[test]
fn a_redis_replica_with_its_own_replication_id_syncs_over_two_connections() -> Result<()> {
    assert_syncs_under_load(Plan { mode: "redis-6.0", ..Plan::new("redis-8.2", "redis-8.2") }, true, 53)
}

#[test]
fn a_valkey_replica_with_its_own_replication_id_syncs_over_two_connections() -> Result<()> {
    assert_syncs_under_load(Plan { mode: "redis-6.0", ..Plan::new("valkey-8.1", "valkey-9.1") }, true, 54)
}

/// Checks that connections are paired correctly when several replicas sync at once.
fn assert_all_sync_at_once(master: &str, replicas: &[&str]) -> Result<()> {
    let master = Server::start(&Store::want(master)?, server::Options::new().arguments(MASTER))?;
    let replicas = replicas
        .iter()
        .map(|name| Server::start(&Store::want(name)?, server::Options::new()))
        .collect::<Result<Vec<_>>>()?;
    replicas.iter().chain([&master]).try_for_each(enable_dual_channel)?;
    data::fill_core(&mut master.client()?, 1)?;
    set(&master, "rdb-key-save-delay", &SAVE_DELAY_US.to_string())?;
    let (sidecar, port) = sidecar_of(&master, &replicas, "translate")?;
    replicas.iter().try_for_each(|replica| replica.replicate_from(port))?;
    for n in 0_u32..100 {
        redis::cmd("SET").arg("n").arg(n).arg("EX").arg(1000).exec(&mut master.client()?)?;
    }
    for replica in &replicas {
        replica.await_link_up().with_context(|| sidecar.log_text())?;
        assert_dual_channel_syncs(replica, 1)?;
    }
    let all: usize = redis::cmd("WAIT").arg(replicas.len()).arg(WAIT_MS).query(&mut master.client()?)?;
    ensure!(
        all == replicas.len(),
        "WAIT counts {all} of {} replicas\n{}",
        replicas.len(),
        sidecar.log_text()
    );
    for replica in &replicas {
        let compared = compare::compare(master.port(), replica.port())?;
        ensure!(
            compared.is_equal(),
            "the data differ: {}: {:#?}",
            replica.store().name(),
            compared.differences
        );
    }
    Ok(())
}

#[test]
fn every_older_redis_syncs_over_two_connections_at_once() -> Result<()> {
    assert_all_sync_at_once("redis-8.10", &["redis-8.0.2", "redis-8.0.6", "redis-8.2", "redis-8.6"])
}

#[test]
fn every_older_valkey_syncs_over_two_connections_at_once() -> Result<()> {
    assert_all_sync_at_once("valkey-9.1", &["valkey-8.0", "valkey-8.1", "valkey-9.0"])
}

/// The loss is detected when the command stream is already flowing on the other connection.
#[test]
fn a_loss_in_a_redis_snapshot_on_its_own_connection_is_refused() -> Result<()> {
    assert_snapshot_refused(&start(Plan::new("redis-8.10", "redis-8.6"))?, Newer::Arrays)
}

#[test]
fn a_loss_in_a_valkey_snapshot_on_its_own_connection_is_refused() -> Result<()> {
    assert_snapshot_refused(&start(Plan::new("valkey-9.1", "valkey-8.1"))?, Newer::FieldTtls)
}

/// Checks that, after switching from `degrade` to `refuse`, a replica is refused only if content was dropped from its snapshot. A
/// replica with complete data must resume.
fn assert_losses_are_remembered(plan: Plan<'_>, newer: Newer) -> Result<()> {
    let cluster = start(Plan { loss: "degrade", ..plan })?;
    let mut master = cluster.master.client()?;
    data::fill_newer(&mut master, newer)?;
    cluster.replicate()?;
    let has_acknowledged = || -> Result<()> {
        cluster.await_link_up()?;
        command!("INCR", "n").exec(&mut cluster.master.client()?)?;
        let has: u32 = command!("WAIT", 1, WAIT_MS).query(&mut cluster.master.client()?)?;
        ensure!(has == 1, "the replica does not acknowledge a write\n{}", cluster.sidecar.log_text());
        Ok(())
    };
    let set_loss = |loss: &str| -> Result<()> {
        let change = serde_json::json!({ "loss": loss, "force": true });
        let (code, answer) = cluster.sidecar.put_translation(&change)?;
        ensure!(code == 200, "the sidecar refuses the setting: {code} {answer}");
        Ok(())
    };
    has_acknowledged()?;
    assert_dual_channel_syncs(&cluster.replica, 1)?;

    set_loss("refuse")?;
    let refused = wait_for(SYNC_TIME_MAX, || {
        let status = cluster.sidecar.status()?;
        let mut details = status["refusals"].as_array().into_iter().flatten().map(|each| &each["detail"]);
        let named = |detail: &serde_json::Value| detail.as_str()?.find(expected(newer).0);
        Ok(details.any(|detail| named(detail).is_some()).then_some(()))
    })?;
    refused.with_context(|| format!("nothing was refused\n{}", cluster.sidecar.log_text()))?;

    // Once the master holds nothing that the replica can't have, the replica gets everything, and needs no other full
    // sync after that.
    command!("FLUSHALL").exec(&mut master)?;
    has_acknowledged()?;
    cluster.assert_equal()?;
    let (full, _) = cluster.syncs()?;
    set_loss("degrade")?;
    has_acknowledged()?;
    ensure!(cluster.syncs()?.0 == full, "a replica with complete data got another full sync");

    // This snapshot is translated under `degrade`, but loses nothing.
    command!("REPLICAOF", "NO", "ONE").exec(&mut cluster.replica.client()?)?;
    command!("SET", "own", 1).exec(&mut cluster.replica.client()?)?;
    cluster.replicate()?;
    // The sidecar may learn that only from the second acknowledgement, and has recorded it when it passes on the third.
    (0..3).try_for_each(|_| has_acknowledged())?;
    let (again, partial) = cluster.syncs()?;
    ensure!(again > full, "the replica got no full sync after it had data of its own");
    set_loss("refuse")?;
    let resumed = wait_for(SYNC_TIME_MAX, || Ok((cluster.syncs()?.1 > partial).then_some(())))?;
    resumed.with_context(|| format!("no partial resync\n{}", cluster.sidecar.log_text()))?;
    has_acknowledged()?;
    cluster.assert_equal()?;
    ensure!(cluster.syncs()?.0 == again, "a replica with complete data got another full sync");
    Ok(())
}

#[test]
fn losses_of_a_redis_snapshot_are_remembered_when_they_become_refused() -> Result<()> {
    assert_losses_are_remembered(Plan::new("redis-8.10", "redis-8.6"), Newer::Arrays)
}

#[test]
fn losses_of_a_redis_replica_with_its_own_replication_id_are_remembered() -> Result<()> {
    let plan = Plan { mode: "redis-6.0", ..Plan::new("redis-8.2", "redis-8.2") };
    assert_losses_are_remembered(plan, Newer::VectorSets)
}

#[test]
fn losses_of_a_valkey_snapshot_are_remembered_when_they_become_refused() -> Result<()> {
    assert_losses_are_remembered(Plan::new("valkey-9.1", "valkey-8.1"), Newer::FieldTtls)
}

/// During the snapshot, sends the first command that requires the replica to have its own replication ID. The link must not be
/// closed at that point, because the same could happen on every retry.
fn assert_offsets_may_diverge_during_the_snapshot(master: &str, replica: &str) -> Result<()> {
    let cluster = start(Plan::new(master, replica))?;
    let mut master = cluster.master.client()?;
    data::fill_core(&mut master, 1)?;
    SnapshotGate::fill(&mut master)?;
    let gate = SnapshotGate::start(cluster.link_port)?;
    cluster.replica.replicate_from(gate.port)?;
    gate.await_held()?;
    redis::cmd("SET").arg("before").arg(1).exec(&mut master)?;
    redis::cmd("MSETEX").arg(2).arg(&["k", "1", "l", "2", "EX", "1000"]).exec(&mut master)?;
    redis::cmd("SET").arg("after").arg(1).exec(&mut master)?;
    ensure!(!link_is_up(&cluster.replica)?, "the replica's link is up before the snapshot was released");
    gate.open();
    let own = wait_for(SYNC_TIME_MAX, || Ok(has_own_offsets(&cluster)?.then_some(())))?;
    own.with_context(|| {
        format!("the replica gets no replication ID of its own\n{}", cluster.sidecar.log_text())
    })?;
    cluster.await_link_up()?;
    cluster.assert_equal()?;
    assert_dual_channel_syncs(&cluster.replica, 1)?;
    Ok(())
}

#[test]
fn a_redis_sync_survives_offsets_that_diverge_during_the_snapshot() -> Result<()> {
    assert_offsets_may_diverge_during_the_snapshot("redis-8.10", "redis-8.0.2")
}

#[test]
fn a_valkey_sync_survives_offsets_that_diverge_during_the_snapshot() -> Result<()> {
    assert_offsets_may_diverge_during_the_snapshot("valkey-9.1", "valkey-8.0")
}

#[test]
fn a_sidecar_that_stops_first_finishes_a_dual_channel_snapshot() -> Result<()> {
    let plan = Plan { limits: "drain_ms = 120000", ..Plan::new("redis-8.6", "redis-8.2") };
    let mut cluster = start(plan)?;
    let mut master = cluster.master.client()?;
    data::fill_core(&mut master, 1)?;
    SnapshotGate::fill(&mut master)?;
    let gate = SnapshotGate::start(cluster.link_port)?;
    cluster.replica.replicate_from(gate.port)?;
    gate.await_held()?;
    redis::cmd("SET").arg("k").arg("v").exec(&mut master)?;
    ensure!(!link_is_up(&cluster.replica)?, "the replica's link is up before the snapshot was released");
    let pid = Pid::from_raw(cluster.sidecar.pid().cast_signed()).context("no pid")?;
    kill_process(pid, Signal::TERM)?;
    let drains = || Ok(cluster.sidecar.log_text().contains("draining").then_some(()));
    wait_for(SYNC_TIME_MAX, drains)?.context("the sidecar logs no drain after SIGTERM")?;
    ensure!(cluster.sidecar.is_running()?, "the sidecar ended before the snapshot arrived");
    gate.open();
    let sidecar = &mut cluster.sidecar;
    wait_for(SYNC_TIME_MAX, || Ok((!sidecar.is_running()?).then_some(())))?
        .context("the sidecar does not end after the snapshot")?;
    sidecar.restart()?;
    cluster.await_link_up()?;
    cluster.assert_equal()?;
    assert_dual_channel_syncs(&cluster.replica, 1)?;
    ensure!(cluster.syncs()?.1 > 0, "expected a partial resync: {:?}", cluster.syncs()?);
    Ok(())
}

#[test]
fn a_reload_allows_dual_channel_syncs() -> Result<()> {
    let cluster = start(Plan::new("redis-8.6", "redis-8.2"))?;
    reload(&cluster, "second_connection = \"translate\"", "second_connection = \"strip\"", 1.0)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    assert_dual_channel_syncs(&cluster.replica, 0)?;
    reload(&cluster, "second_connection = \"strip\"", "second_connection = \"translate\"", 2.0)?;
    redis::cmd("REPLICAOF").arg("NO").arg("ONE").exec(&mut cluster.replica.client()?)?;
    redis::cmd("SET").arg("own").arg(1).exec(&mut cluster.replica.client()?)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    cluster.assert_equal()?;
    assert_dual_channel_syncs(&cluster.replica, 1)?;
    Ok(())
}

/// At first only the replica has a sidecar, so that sidecar translates. Then both servers have one, and the master's translates.
#[test]
fn the_replicas_sidecar_translates_both_connections_or_neither() -> Result<()> {
    let cluster = start(Plan::new("redis-8.6", "redis-8.2"))?;
    data::fill_core(&mut cluster.master.client()?, 1)?;
    let more = "[translation]\nsecond_connection = \"translate\"";
    let through = format!("127.0.0.1:{}", cluster.link_port);
    for (n, (to, verdict)) in [(cluster.master.address(), "rewrite"), (through, "same")].iter().enumerate() {
        let (older_end, link) = outbound(&cluster.replica, to, more)?;
        redis::cmd("REPLICAOF").arg("NO").arg("ONE").exec(&mut cluster.replica.client()?)?;
        redis::cmd("SET").arg("own").arg(n).exec(&mut cluster.replica.client()?)?;
        cluster.replica.replicate_from(link)?;
        cluster.await_link_up()?;
        cluster.assert_equal()?;
        assert_dual_channel_syncs(&cluster.replica, n + 1)?;
        let status = older_end.status()?;
        ensure!(status["links"][0]["verdict"] == *verdict, "expected the verdict {verdict}: {status:#}");
    }
    Ok(())
}

/// Redis and Valkey use incompatible protocols for dual-channel syncs.
#[test]
fn valkey_syncs_a_redis_replica_over_one_connection() -> Result<()> {
    let cluster = start(Plan::new("valkey-9.1", "redis-8.2"))?;
    data::fill_core(&mut cluster.master.client()?, 1)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    cluster.assert_equal()?;
    assert_dual_channel_syncs(&cluster.replica, 0)?;
    Ok(())
}
