//! Tests dual-channel syncs with TLS on both connections, where the replica authenticates with a username and password.

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    command,
    data::{self, Newer},
    load::{Load, Options},
    server::Server,
    test_ca::TestCa,
};

use crate::{
    cluster::{Cluster, SYNC_TIME_MAX, WAIT_MS},
    dual_channel::{MASTER, dual_channel_syncs, enable_dual_channel},
    losses::expected,
    reload::reload,
    resync::await_syncs,
    tls,
};

/// Long timeouts, so that a stall on the test machine doesn't cause a second full sync.
const LONG_TIMEOUTS: &str = "[limits]\npairing_timeout_ms = 60000\ntls_handshake_timeout_ms = 60000";

/// Starts a cluster in which both servers allow dual-channel syncs.
fn start(authority: &TestCa, [master, replica]: [&str; 2]) -> Result<Cluster> {
    let user = ["--user", "follower", "on", ">s3cret", "+psync", "+sync", "+replconf", "+ping"];
    let of_master = [&user, MASTER].concat();
    let of_replica = ["--masteruser", "follower", "--masterauth", "s3cret"];
    let cluster = tls::cluster_with(authority, (master, &of_master), (replica, &of_replica), LONG_TIMEOUTS)?;
    [&cluster.master, &cluster.replica].into_iter().try_for_each(enable_dual_channel)?;
    data::fill_core(&mut cluster.master.client()?, 1)?;
    // The delay lets many commands be written during the snapshot.
    set(&cluster.master, "rdb-key-save-delay", 300)?;
    Ok(cluster)
}

fn set(server: &Server, key: &str, value: u32) -> Result<()> {
    Ok(command!("CONFIG", "SET", key, value).exec(&mut server.client()?)?)
}

/// Promotes the replica and writes to it, so that its next sync has to be a full sync.
fn require_full_sync(replica: &Server) -> Result<()> {
    let mut client = replica.client()?;
    command!("REPLICAOF", "NO", "ONE").exec(&mut client)?;
    Ok(command!("SET", "own", 1).exec(&mut client)?)
}

fn assert_stripped_by_default_and_translated_on_request(
    stores: [&str; 2],
    newer: Newer,
    seed: u64,
) -> Result<()> {
    let authority = TestCa::new("the lab")?;
    let cluster = start(&authority, stores)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    cluster.assert_equal()?;
    ensure!(
        dual_channel_syncs(&cluster.replica) == 0,
        "a dual-channel sync without second_connection = \"translate\":\n{}",
        cluster.replica.log_text()
    );
    ensure!(
        cluster.link_status()?["verdict"] == "rewrite",
        "the link is not rewritten: {:#}",
        cluster.link_status()?
    );

    require_full_sync(&cluster.replica)?;
    let translate = "[translation]\nsecond_connection = \"translate\"\n";
    reload(&cluster, LONG_TIMEOUTS, &format!("{translate}{LONG_TIMEOUTS}"), 1.0)?;
    assert_translated(&cluster, seed)?;
    require_full_sync(&cluster.replica)?;
    assert_loss_refused(&cluster, newer)
}

/// Checks a full sync under load, WAIT, and a partial resync after the link was cut.
fn assert_translated(cluster: &Cluster, seed: u64) -> Result<()> {
    let mut master = cluster.master.client()?;
    let options = Options { seed, rate_per_s: Some(1000), ..Options::default() };
    let load = Load::start(cluster.master.port(), options)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    let logs = || format!("{}\n{}", cluster.replica.log_text(), cluster.sidecar.log_text());
    ensure!(dual_channel_syncs(&cluster.replica) > 0, "the sync used only one connection:\n{}", logs());
    command!("SET", "newest", seed, "EX", 1000).exec(&mut master)?;
    let has: u32 = command!("WAIT", 1, WAIT_MS).query(&mut master)?;
    let got: Option<u64> = command!("GET", "newest").query(&mut cluster.replica.client()?)?;
    ensure!(
        has == 1 && got == Some(seed),
        "WAIT counts {has} replicas, and the replica has {got:?}\n{}",
        logs()
    );
    let link = cluster.link_status()?;
    let is_tls = |end: &str| link[end]["tls"].is_string();
    ensure!(
        link["verdict"] == "rewrite" && is_tls("dialer") && is_tls("listener"),
        "expected a rewritten link with TLS at both ends: {link:#}"
    );

    let (full, partial) = cluster.syncs()?;
    command!("CLIENT", "KILL", "TYPE", "replica").exec(&mut master)?;
    await_syncs(cluster, |(_, now)| now > partial)?;
    load.stop()?;
    cluster.await_link_up()?;
    cluster.assert_equal().with_context(|| format!("seed {seed}"))?;
    ensure!(cluster.syncs()?.0 == full, "the cut cost a full sync: {:?}, before {full}", cluster.syncs()?);
    Ok(())
}

/// Checks that a refused snapshot, which is cut off partway, does not replace the replica's data.
fn assert_loss_refused(cluster: &Cluster, newer: Newer) -> Result<()> {
    data::fill_newer(&mut cluster.master.client()?, newer)?;
    cluster.replicate()?;
    let (kind, _) = expected(newer);
    let refused = wait_for(SYNC_TIME_MAX, || {
        let status = cluster.sidecar.status()?;
        let mut refusals = status["refusals"].as_array().into_iter().flatten();
        let of_loss = |refusal: &serde_json::Value| refusal["detail"].as_str()?.find(kind);
        Ok(refusals.any(|refusal| of_loss(refusal).is_some()).then_some(()))
    })?;
    refused.with_context(|| format!("nothing was refused\n{}", cluster.sidecar.log_text()))?;
    let own: Option<u32> = command!("GET", "own").query(&mut cluster.replica.client()?)?;
    ensure!(own == Some(1), "the replica's data was touched: {own:?}");
    Ok(())
}

/// None of the newer Redis builds that can be fetched support TLS.
#[test]
fn redis_8_0_6_syncs_8_0_2_over_two_tls_connections_on_request() -> Result<()> {
    assert_stripped_by_default_and_translated_on_request(
        ["redis-8.0.6", "redis-8.0.2"],
        Newer::VectorSets,
        61,
    )
}

#[test]
fn valkey_9_1_syncs_8_0_over_two_tls_connections_on_request() -> Result<()> {
    assert_stripped_by_default_and_translated_on_request(["valkey-9.1", "valkey-8.0"], Newer::FieldTtls, 62)
}

#[test]
fn links_that_need_no_translation_keep_both_tls_connections() -> Result<()> {
    let authority = TestCa::new("the lab")?;
    for stores in [["redis-8.0.2", "redis-8.0.6"], ["valkey-8.0", "valkey-9.1"]] {
        let cluster = start(&authority, stores)?;
        cluster.replicate()?;
        cluster.await_link_up()?;
        cluster.assert_equal()?;
        let (link, syncs) = (cluster.link_status()?, dual_channel_syncs(&cluster.replica));
        ensure!(
            link["verdict"] == "same" && link["dialer"]["tls"].is_string(),
            "expected an unchanged link with TLS: {link:#}"
        );
        ensure!(syncs > 0, "the sync used only one connection:\n{}", cluster.replica.log_text());
    }
    Ok(())
}
