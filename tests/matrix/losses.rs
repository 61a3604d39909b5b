//! Tests data that the older release can't represent. It is either refused before the replica's data is touched, or dropped and
//! counted.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    compare::{self, What},
    data::{self, LIBRARY, Newer},
};

use crate::cluster::{Cluster, Plan, SYNC_TIME_MAX, link_is_up};

/// Returns the kind and the name that the refusal and the loss must contain.
pub const fn expected(newer: Newer) -> (&'static str, &'static str) {
    match newer {
        Newer::Functions => ("function-library", LIBRARY),
        Newer::FieldTtls => ("hash-field-ttl", "newer:hash:"),
        Newer::VectorSets => ("vector-set", "newer:vectors"),
        Newer::Producers => ("stream-idempotence", "newer:producers"),
        Newer::Nacked => ("stream-nacked", "newer:nacked"),
        Newer::Arrays => ("array", "newer:array"),
        Newer::Imported => ("value-type", "newer:imported:"),
    }
}

/// Returns the detail of the latest refusal caused by a loss. Other refusals may occur too, because a server that responds too
/// slowly is refused and then reconnects.
fn refusal(cluster: &Cluster) -> Result<String> {
    let detail = wait_for(SYNC_TIME_MAX, || {
        let status = cluster.sidecar.status()?;
        let mut refusals = status["refusals"].as_array().into_iter().flatten();
        let refused = refusals.find(|refusal| refusal["reason"] == "loss");
        Ok(refused.and_then(|refused| refused["detail"].as_str().map(str::to_owned)))
    })?;
    detail.with_context(|| format!("nothing was refused\n{}", cluster.sidecar.log_text()))
}

/// Returns the maximum number of snapshots that the master may have taken since `since`. After each snapshot, the sidecar refuses
/// the replica outright for a backoff period that doubles every time.
fn snapshots_max(since: Instant) -> u64 {
    let refused_at = |nth: u32| Duration::from_secs(2 * (2_u64.pow(nth) - 1));
    let tries = 1 + (1..16).take_while(|nth| refused_at(*nth) <= since.elapsed()).count();
    tries.max(3) as u64
}

fn assert_snapshot_refused_between(newer: Newer, master: &str, replica: &str) -> Result<()> {
    assert_snapshot_refused(&Plan::new(master, replica).start()?, newer)
}

/// Checks that a snapshot containing `newer` is refused, and that under `degrade` it is delivered with that data dropped.
/// Replication must not have started yet.
pub fn assert_snapshot_refused(cluster: &Cluster, newer: Newer) -> Result<()> {
    let mut master = cluster.master.client()?;
    data::fill_core(&mut master, 1)?;
    data::fill_newer(&mut master, newer)?;
    // The replica must keep this data.
    let mut client = cluster.replica.client()?;
    redis::cmd("SET").arg("mine").arg("kept").exec(&mut client)?;
    let since = Instant::now();
    cluster.replicate()?;

    let detail = refusal(cluster)?;
    let (kind, name) = expected(newer);
    ensure!(detail.contains(kind) && detail.contains(name), "the refusal names neither: {detail}");
    thread::sleep(Duration::from_secs(3));
    ensure!(!link_is_up(&cluster.replica)?, "the link came up in spite of the loss");
    let mine: Option<String> = redis::cmd("GET").arg("mine").query(&mut client)?;
    let keys: u64 = redis::cmd("DBSIZE").query(&mut client)?;
    ensure!(
        (mine.as_deref(), keys) == (Some("kept"), 1),
        "the replica's data was touched: {keys} keys, {mine:?}"
    );
    ensure!(
        cluster.sidecar.metric("segue_refusals_total{reason=\"loss\"}")? > Some(0.0),
        "segue_refusals_total does not count the refusal"
    );
    // The replica tries every second, and each try that is let through costs the master a snapshot.
    let (full, _) = cluster.syncs()?;
    let max = snapshots_max(since);
    ensure!(full <= max, "the master made {full} snapshots that were refused, at most {max} are expected");
    let is_logged = || cluster.replica.log_text().contains("Segue refuses this link");
    wait_for(SYNC_TIME_MAX, || Ok(is_logged().then_some(())))?
        .context("the replica's log does not name the refusal")?;

    // Under `degrade` the link comes up, and the missing data is counted.
    let (code, answer) = cluster.sidecar.put_translation(&serde_json::json!({ "loss": "degrade" }))?;
    ensure!(code == 200, "the sidecar refuses the setting: {code} {answer}");
    cluster.await_link_up()?;
    assert_only_declared_differences(cluster, newer)
}

fn assert_only_declared_differences(cluster: &Cluster, newer: Newer) -> Result<()> {
    cluster.await_equal_offsets()?;
    cluster.assert_nothing_rejected()?;
    let (kind, name) = expected(newer);
    let losses = cluster.data_losses()?;
    ensure!(
        !losses.is_empty() && losses.iter().all(|loss| loss["kind"] == kind),
        "expected losses of the kind {kind} only: {losses:#?}"
    );
    let named = losses.iter().all(|loss| {
        loss["key"].as_str().is_some_and(|key| key.starts_with(name))
            || loss["what"].as_str().is_some_and(|what| what.contains(name))
    });
    ensure!(named, "a loss does not name {name}: {losses:#?}");
    let metric = format!("segue_losses_total{{grade=\"data\",kind=\"{kind}\"}}");
    let report = cluster.sidecar.losses()?;
    let counted = report["counts"].as_array().into_iter().flatten().find(|count| count["kind"] == kind);
    let counted = counted.and_then(|count| count["count"].as_f64());
    ensure!(counted.is_some() && cluster.sidecar.metric(&metric)? == counted, "{metric} is not {counted:?}");

    let comparison = compare::compare(cluster.master.port(), cluster.replica.port())?;
    for difference in &comparison.differences {
        let declared = newer.keys().iter().any(|key| key.as_bytes() == difference.key);
        // Entries without a consumer are given to one. All other data is there as a whole or not at all.
        let left_out = difference.what == What::OnlyInFirst || newer == Newer::Nacked;
        ensure!(declared && left_out, "undeclared: {difference:?}");
    }
    Ok(())
}

#[test]
fn a_snapshot_with_function_libraries_is_refused_for_6_2() -> Result<()> {
    assert_snapshot_refused_between(Newer::Functions, "redis-8.0", "redis-6.2.14")
}

#[test]
fn a_snapshot_with_field_ttls_is_refused_for_6_0() -> Result<()> {
    assert_snapshot_refused_between(Newer::FieldTtls, "redis-8.0", "redis-6.0")
}

#[test]
fn a_snapshot_with_vector_sets_is_refused_for_7_0() -> Result<()> {
    assert_snapshot_refused_between(Newer::VectorSets, "redis-8.0", "redis-7.0")
}

#[test]
fn a_snapshot_with_arrays_is_refused_for_8_6() -> Result<()> {
    assert_snapshot_refused_between(Newer::Arrays, "redis-8.10", "redis-8.6")
}

#[test]
fn a_snapshot_with_pending_entries_without_a_consumer_is_refused_for_7_0() -> Result<()> {
    assert_snapshot_refused_between(Newer::Nacked, "redis-8.10", "redis-7.0")
}

#[test]
fn a_snapshot_with_field_ttls_is_refused_for_valkey_8_1() -> Result<()> {
    assert_snapshot_refused_between(Newer::FieldTtls, "valkey-9.1", "valkey-8.1")
}

#[test]
fn function_libraries_pass_to_a_release_that_knows_them() -> Result<()> {
    let cluster = Plan::new("redis-8.0", "redis-7.0").start()?;
    data::fill_newer(&mut cluster.master.client()?, Newer::Functions)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    cluster.await_equal_offsets()?;
    let list: String = format!(
        "{:?}",
        redis::cmd("FUNCTION").arg("LIST").query::<redis::Value>(&mut cluster.replica.client()?)?
    );
    ensure!(list.contains(LIBRARY), "the replica does not have the function library: {list}");
    Ok(())
}

/// Valkey functions can also access the API through the name `server`. A release that lacks this name would exit when loading such
/// a library from a snapshot.
#[test]
fn functions_that_use_valkeys_name_for_their_store_run_on_redis() -> Result<()> {
    let cluster = Plan::new("valkey-9.1", "redis-8.0").start()?;
    let mut master = cluster.master.client()?;
    let mut load = |name: &str| {
        let call = "function(keys, arguments) return server.call('PING') end";
        let library = format!("#!lua name={name}\nserver.register_function('{name}', {call})");
        redis::cmd("FUNCTION").arg("LOAD").arg(library).exec(&mut master)
    };
    load("in_snapshot")?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    load("in_stream")?;
    cluster.await_equal_offsets()?;
    let mut replica = cluster.replica.client()?;
    redis::cmd("REPLICAOF").arg("NO").arg("ONE").exec(&mut replica)?;
    for name in ["in_snapshot", "in_stream"] {
        let answer: String = redis::cmd("FCALL").arg(name).arg(0).query(&mut replica)?;
        ensure!(answer == "PONG", "the function {name} answers {answer}");
    }
    Ok(())
}

/// Checks that the link closes just before a command that would cause a loss, and that the replica keeps its data. Once losses are
/// allowed, the replica must resume from that point without a full sync.
fn assert_stream_refused(newer: Newer) -> Result<()> {
    let cluster = Plan::new("redis-8.0", "redis-6.0").start()?;
    let mut master = cluster.master.client()?;
    redis::cmd("SET").arg("before").arg(1).exec(&mut master)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    cluster.await_equal_offsets()?;
    data::fill_newer(&mut master, newer)?;
    redis::cmd("SET").arg("after").arg(1).exec(&mut master)?;

    let detail = refusal(&cluster)?;
    let (kind, name) = expected(newer);
    ensure!(detail.contains(kind) && detail.contains(name), "the refusal names neither: {detail}");
    let mut replica = cluster.replica.client()?;
    let (before, after): (bool, bool) = (
        redis::cmd("EXISTS").arg("before").query(&mut replica)?,
        redis::cmd("EXISTS").arg("after").query(&mut replica)?,
    );
    ensure!(
        (before, after) == (true, false),
        "expected only the write before the loss; before: {before}, after: {after}"
    );

    let (code, answer) = cluster.sidecar.put_translation(&serde_json::json!({ "loss": "degrade" }))?;
    ensure!(code == 200, "the sidecar refuses the setting: {code} {answer}");
    cluster.await_link_up()?;
    assert_only_declared_differences(&cluster, newer)?;
    ensure!(cluster.syncs()?.0 == 1, "expected one full sync: {:?}", cluster.syncs()?);
    Ok(())
}

#[test]
fn a_function_library_in_the_command_stream_is_refused_for_6_0() -> Result<()> {
    assert_stream_refused(Newer::Functions)
}

#[test]
fn a_field_ttl_in_the_command_stream_is_refused_for_6_0() -> Result<()> {
    assert_stream_refused(Newer::FieldTtls)
}

#[test]
fn a_vector_set_in_the_command_stream_is_refused_for_6_0() -> Result<()> {
    assert_stream_refused(Newer::VectorSets)
}

/// Checks that the replica lacks exactly the keys in `missing`, that all its other values match the master's, and that the reported
/// losses include everything in `counted`.
fn assert_keys_are_equal_or_missing(
    master: &str,
    replica: &str,
    commands: &[&str],
    missing: &[&str],
    counted: &[&str],
) -> Result<()> {
    let cluster = Plan { loss: "degrade", ..Plan::new(master, replica) }.link()?;
    let mut client = cluster.master.client()?;
    for command in commands {
        let words: Vec<_> = command.split(' ').collect();
        redis::cmd(words[0]).arg(&words[1..]).exec(&mut client).with_context(|| (*command).to_owned())?;
    }
    cluster.await_equal_offsets()?;
    cluster.assert_nothing_rejected()?;
    let comparison = compare::compare(cluster.master.port(), cluster.replica.port())?;
    let is_missing = |key: &str| {
        comparison
            .differences
            .iter()
            .any(|found| found.key == key.as_bytes() && found.what == What::OnlyInFirst)
    };
    ensure!(
        comparison.differences.len() == missing.len() && missing.iter().all(|key| is_missing(key)),
        "{master} to {replica}: expected only {missing:?} to be missing: {comparison:#?}"
    );
    let losses = cluster.data_losses()?;
    let is_counted = |key: &&str| losses.iter().any(|loss| loss["key"] == **key);
    ensure!(counted.iter().all(is_counted), "not all of {counted:?} are counted: {losses:#?}");
    Ok(())
}

const PLACES: &str = "GEOADD s 13.361389 38.115556 a 15.087269 37.502669 b";

#[test]
fn no_old_value_stays_under_a_key_whose_new_value_is_left_out() -> Result<()> {
    assert_keys_are_equal_or_missing(
        "redis-8.0",
        "redis-6.0",
        &[
            PLACES,
            "ZADD d 1 old",
            "ZADD e 1 old",
            "ZADD f 1 old",
            "ZADD g 1 old",
            "GEOSEARCHSTORE d s FROMLONLAT 15 37 BYBOX 400 400 km",
            "ZADD d 5 new",
            "ZUNIONSTORE e 2 d s",
            "COPY d f REPLACE",
            "RENAME f g",
            "ZADD f 1 again",
            "GEOSEARCHSTORE h s FROMLONLAT 15 37 BYRADIUS 400 km",
        ],
        &["d", "e", "g"],
        &["d", "e", "f", "g"],
    )
}

#[test]
fn no_old_value_stays_under_the_name_of_a_search_by_polygon() -> Result<()> {
    for replica in ["redis-8.10", "valkey-8.1"] {
        assert_keys_are_equal_or_missing(
            "valkey-9.1",
            replica,
            &[PLACES, "SET d old", "GEOSEARCHSTORE d s BYPOLYGON 4 12 36 16 36 16 39 12 39"],
            &["d"],
            &["d"],
        )?;
    }
    Ok(())
}

#[test]
fn no_old_value_stays_where_a_key_of_another_type_takes_its_name() -> Result<()> {
    for replica in ["redis-8.6", "redis-6.0"] {
        assert_keys_are_equal_or_missing(
            "redis-8.10",
            replica,
            &[
                "ARSET a 0 x",
                "SET b old",
                "SET c old",
                "SET d kept",
                "COPY a b REPLACE",
                "COPY d e REPLACE",
                "RENAME a c",
                "RENAME d a",
            ],
            &["b", "c"],
            // The copies have no loss of their own: only the replica knows whether it has the original.
            &["a"],
        )?;
    }
    Ok(())
}

/// The key was deleted on the replica, and the next full sync restores it.
#[test]
fn a_new_link_brings_back_a_key_that_the_replica_can_hold() -> Result<()> {
    let cluster = Plan { loss: "degrade", ..Plan::new("redis-8.0", "redis-6.0") }.link()?;
    let mut master = cluster.master.client()?;
    for command in [PLACES, "GEOSEARCHSTORE d s FROMLONLAT 15 37 BYBOX 400 400 km"] {
        let words: Vec<_> = command.split(' ').collect();
        redis::cmd(words[0]).arg(&words[1..]).exec(&mut master)?;
    }
    cluster.await_equal_offsets()?;
    ensure!(cluster.data_losses()?.len() == 1, "{:#?}", cluster.data_losses()?);
    redis::cmd("CLIENT").arg("KILL").arg("TYPE").arg("replica").exec(&mut master)?;
    wait_for(SYNC_TIME_MAX, || Ok((cluster.syncs()?.0 == 2).then_some(())))?
        .context("the replica did not get a second full sync")?;
    cluster.await_link_up()?;
    cluster.assert_equal().map(drop)
}

/// The snapshot takes longer than `repl-timeout`, and nearly all of its content is dropped.
#[test]
fn a_replica_does_not_give_up_while_content_is_left_out() -> Result<()> {
    const KEYS: u32 = 1300;
    const KEY_MICROS: u32 = 10_000;
    // A busy machine may stand still for some seconds.
    const REPL_TIMEOUT_S: u32 = 6;
    let timeout = REPL_TIMEOUT_S.to_string();
    let cluster = Plan {
        loss: "degrade",
        master_arguments: &["--repl-ping-replica-period", "1", "--repl-diskless-sync-delay", "0"],
        replica_arguments: &["--repl-timeout", &timeout],
        ..Plan::new("redis-8.0", "redis-6.0")
    }
    .start()?;
    ensure!(KEYS * KEY_MICROS > 2 * REPL_TIMEOUT_S * 1_000_000, "the snapshot is too fast");
    let mut master = cluster.master.client()?;
    let element = "x".repeat(1000);
    for key in 0..KEYS {
        redis::cmd("VADD").arg(key).arg(&["VALUES", "1", "1", &element]).exec(&mut master)?;
    }
    redis::cmd("CONFIG").arg(&["SET", "rdb-key-save-delay", &KEY_MICROS.to_string()]).exec(&mut master)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    ensure!(cluster.syncs()?.0 == 1, "the replica gave up and began again: {:?}", cluster.syncs()?);
    Ok(())
}
