//! Tests different kinds of link: unchanged, outbound, password-protected and client links.

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    client, compare, data, port,
    server::{Options, Server},
    sidecar::{Config, Sidecar},
    stores::Store,
};

use crate::cluster::{Cluster, Plan, SYNC_TIME_MAX, WAIT_MS};

#[test]
fn a_link_between_equal_releases_passes_unchanged() -> Result<()> {
    let cluster = Plan::new("redis-8.0", "redis-8.0").start()?;
    let mut master = cluster.master.client()?;
    data::fill_core(&mut master, 1)?;
    // Data that older releases can't represent must pass here, too.
    let known = data::Newer::known_to(&mut master)?;
    known.into_iter().try_for_each(|newer| data::fill_newer(&mut master, newer))?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    cluster.await_equal_offsets()?;
    let digest = |server: &Server| -> Result<String> {
        Ok(redis::cmd("DEBUG").arg("DIGEST").query(&mut server.client()?)?)
    };
    ensure!(digest(&cluster.master)? == digest(&cluster.replica)?, "the data differs");
    let offsets = |server: &Server| server.info("replication")?.number("master_repl_offset");
    ensure!(offsets(&cluster.master)? == offsets(&cluster.replica)?, "the offsets differ");
    ensure!(
        cluster.link_status()?["verdict"] == "same",
        "the link between equal releases was not passed unchanged"
    );
    ensure!(
        cluster.link_status()?["messages_rewritten"] == 0,
        "the link between equal releases was rewritten"
    );
    Ok(())
}

/// Starts a sidecar for the replica `n2`, with an outbound link to `n1` at `to`. Returns the sidecar and the link's port.
pub fn outbound(replica: &Server, to: &str, more: &str) -> Result<(Sidecar, u16)> {
    let link = port::free()?;
    Ok((Config::node("n2", replica.address()).peer("n1", to).link(link, "n1").lines(more).start()?, link))
}

#[test]
fn a_sidecar_beside_the_older_replica_translates_its_outbound_link() -> Result<()> {
    let master = Server::start(&Store::want("redis-8.0")?, Options::new())?;
    let replica = Server::start(&Store::want("redis-6.0")?, Options::new())?;
    data::fill_core(&mut master.client()?, 1)?;
    let (sidecar, link) = outbound(&replica, &master.address(), "")?;
    replica.replicate_from(link)?;
    replica.await_link_up()?;
    let mut client = master.client()?;
    redis::cmd("SET").arg("k").arg("v").arg("EX").arg(1000).exec(&mut client)?;
    let acknowledged: u64 = redis::cmd("WAIT").arg(1).arg(WAIT_MS).query(&mut client)?;
    ensure!(acknowledged == 1, "the replica does not acknowledge a write");
    compare::assert_equal(master.port(), replica.port(), 0)?;
    let link = sidecar.status()?["links"][0].clone();
    ensure!(
        link["dialer"]["peer"] == "n2" && link["listener"]["peer"] == "n1",
        "the link names other nodes than n2 and n1: {link:#}"
    );
    ensure!(link["verdict"] == "rewrite", "the link is not rewritten: {link:#}");
    Ok(())
}

#[test]
fn of_two_sidecars_on_a_link_exactly_one_translates() -> Result<()> {
    let cluster = Plan::new("redis-8.0", "redis-6.0").start()?;
    data::fill_core(&mut cluster.master.client()?, 1)?;
    let (older_end, link) = outbound(&cluster.replica, &format!("127.0.0.1:{}", cluster.link_port), "")?;
    cluster.replica.replicate_from(link)?;
    cluster.await_link_up()?;
    assert_only_newer_end_translates(&cluster, &older_end).map(drop)
}

/// Checks that only the newer server's sidecar translates. Returns the link's status as reported by the older server's sidecar.
pub fn assert_only_newer_end_translates(cluster: &Cluster, older_end: &Sidecar) -> Result<serde_json::Value> {
    redis::cmd("SET").arg("k").arg("v").arg("EX").arg(1000).exec(&mut cluster.master.client()?)?;
    cluster.assert_equal()?;
    let newer = cluster.link_status()?;
    ensure!(
        newer["verdict"] == "rewrite" && newer["messages_rewritten"].as_u64() > Some(0),
        "the newer server's sidecar does not translate: {newer:#}"
    );
    let older = older_end.status()?["links"][0].clone();
    ensure!(
        older["verdict"] == "same" && older["messages_rewritten"] == 0,
        "the older server's sidecar does not pass the link unchanged: {older:#}"
    );
    Ok(older)
}

#[test]
fn the_sidecar_logs_in_to_a_master_with_a_password_and_never_shows_it() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("password");
    std::fs::write(&file, "s3cret-of-the-test\n")?;
    let node = format!("password_file = \"{}\"", file.display());
    let plan = Plan {
        master_arguments: &["--requirepass", "s3cret-of-the-test"],
        replica_arguments: &["--masterauth", "s3cret-of-the-test"],
        node: &node,
        ..Plan::new("redis-8.0", "redis-6.0")
    };
    let cluster = plan.link()?;
    let link = cluster.link_status()?;
    ensure!(
        link["listener"]["release"]["release"] == cluster.master.store().name(),
        "the sidecar does not know the master's release: {link:#}"
    );
    ensure!(!cluster.sidecar.log_text().contains("s3cret"), "the password was logged");
    ensure!(!cluster.sidecar.status()?.to_string().contains("s3cret"), "the status shows the password");
    Ok(())
}

/// A replica that lacks permission for `PSYNC` falls back to `SYNC`.
#[test]
fn a_replica_whose_user_lacks_psync_keeps_its_data_until_the_user_has_it() -> Result<()> {
    let login = &["--masteruser", "replicator", "--masterauth", "pw"];
    let cluster = Plan { replica_arguments: login, ..Plan::new("redis-8.0", "redis-6.0") }.start()?;
    let mut master = cluster.master.client()?;
    let user = ["SETUSER", "replicator", "on", ">pw", "+ping", "+replconf", "+sync"];
    redis::cmd("ACL").arg(&user).exec(&mut master)?;
    data::fill_core(&mut master, 1)?;
    let mut replica = cluster.replica.client()?;
    redis::cmd("SET").arg("mine").arg("kept").exec(&mut replica)?;
    cluster.replicate()?;
    let refused = wait_for(SYNC_TIME_MAX, || {
        let status = cluster.sidecar.status()?;
        Ok(status["refusals"]
            .as_array()
            .into_iter()
            .flatten()
            .find(|r| r["reason"] == "missing-psync")
            .cloned())
    })?;
    let refused = refused.with_context(|| format!("nothing was refused\n{}", cluster.replica.log_text()))?;
    ensure!(refused["detail"].as_str().is_some_and(|detail| detail.contains("+psync")), "{refused:#}");
    wait_for(SYNC_TIME_MAX, || Ok(cluster.replica.log_text().contains("`+psync`").then_some(())))?
        .context("the replica's log does not name the missing right")?;
    let mine: Option<String> = redis::cmd("GET").arg("mine").query(&mut replica)?;
    ensure!(mine.as_deref() == Some("kept"), "the replica's data was touched: {mine:?}");
    ensure!(cluster.syncs()?.0 == 0, "the master made a snapshot for nothing");

    redis::cmd("ACL").arg("SETUSER").arg("replicator").arg("+psync").exec(&mut master)?;
    cluster.await_link_up()?;
    cluster.assert_equal()?;
    Ok(())
}

/// The sidecar can't log in to the replica, and must not guess its release.
#[test]
fn a_replica_of_unknown_release_is_refused() -> Result<()> {
    let plan = Plan {
        replica_arguments: &["--requirepass", "unknown-to-the-sidecar"],
        ..Plan::new("redis-8.0", "redis-6.0")
    };
    let cluster = plan.start()?;
    let mut replica =
        redis::Client::open(format!("redis://:unknown-to-the-sidecar@127.0.0.1:{}", cluster.replica.port()))?
            .get_connection()?;
    redis::cmd("REPLICAOF").arg("127.0.0.1").arg(cluster.link_port).exec(&mut replica)?;
    let refused = wait_for(SYNC_TIME_MAX, || {
        let status = cluster.sidecar.status()?;
        Ok(status["refusals"][0]["reason"].as_str().map(str::to_owned))
    })?;
    ensure!(
        refused.as_deref() == Some("unknown-release"),
        "expected a refusal because of an unknown release: {refused:?}"
    );
    Ok(())
}

#[test]
fn an_unlisted_replica_gets_the_login_of_the_node() -> Result<()> {
    let start =
        |release| Server::start(&Store::want(release)?, Options::new().arguments(&["--masterauth", "pw"]));
    let (master, replica, port) = (start("redis-8.0")?, start("redis-6.0")?, port::free()?);
    let (mut writer, mut reader) = (master.client()?, replica.client()?);
    for server in [&mut writer, &mut reader] {
        redis::cmd("CONFIG").arg(&["SET", "requirepass", "pw"]).exec(server)?;
        redis::cmd("AUTH").arg("pw").exec(server)?;
    }
    let password = tempfile::NamedTempFile::new()?;
    std::fs::write(&password, "pw")?;
    let config = Config::node("n1", master.address()).lines(format!("password_file = {:?}", password.path()));
    let sidecar = config.link(port, "store").start()?;
    redis::cmd("SET").arg("key").arg(1).exec(&mut writer)?;
    redis::cmd("REPLICAOF").arg("127.0.0.1").arg(port).exec(&mut reader)?;
    wait_for(SYNC_TIME_MAX, || {
        Ok(redis::cmd("GET").arg("key").query::<Option<u8>>(&mut reader).ok().flatten())
    })?
    .with_context(|| sidecar.log_text())?;
    Ok(())
}

#[test]
fn a_client_on_a_link_port_is_served_without_a_change() -> Result<()> {
    let cluster = Plan::new("redis-8.0", "redis-6.0").start()?;
    let mut through = client::connect(cluster.link_port)?;
    let value = vec![b'x'; 5 << 20];
    redis::cmd("SET").arg("big").arg(&value).exec(&mut through)?;
    let back: Vec<u8> = redis::cmd("GET").arg("big").query(&mut through)?;
    ensure!(back == value, "the client reads {} bytes that are not those it wrote", back.len());
    let links = cluster.sidecar.metric("segue_links{verdict=\"client\"}")?;
    ensure!(links >= Some(1.0), "the client's link is not counted: {links:?}");
    Ok(())
}

/// Syncs a replica while both servers allow dual-channel syncs. Returns the replica's log and the link's verdict.
fn sync_with_dual_channel(master: &str, replica: &str, setting: &str) -> Result<(String, String)> {
    let mut plan = Plan::new(master, replica);
    plan.master_arguments = &["--repl-diskless-sync", "yes", "--repl-diskless-sync-delay", "0"];
    let cluster = plan.start()?;
    for server in [&cluster.master, &cluster.replica] {
        redis::cmd("CONFIG").arg("SET").arg(setting).arg("yes").exec(&mut server.client()?)?;
    }
    data::fill_core(&mut cluster.master.client()?, 1)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    redis::cmd("SET").arg("k").arg("v").arg("EX").arg(1000).exec(&mut cluster.master.client()?)?;
    cluster.assert_equal()?;
    let verdict = cluster.link_status()?["verdict"].as_str().context("no verdict")?.to_owned();
    Ok((cluster.replica.log_text(), verdict))
}

/// The sidecar allows dual-channel syncs on an unchanged link, but strips the replica's offer of one on a rewritten link.
#[test]
fn redis_uses_a_dual_channel_sync_only_on_an_unchanged_link() -> Result<()> {
    let (setting, logged) = ("repl-rdb-channel", "RDB channel");
    let (log, verdict) = sync_with_dual_channel("redis-8.0.6", "redis-8.0.6", setting)?;
    ensure!(
        verdict == "same" && log.contains(logged),
        "expected an unchanged link and a dual-channel sync: {verdict}\n{log}"
    );
    let (log, verdict) = sync_with_dual_channel("redis-8.0.6", "redis-8.0.2", setting)?;
    ensure!(
        verdict == "rewrite" && !log.contains(logged),
        "expected a rewritten link and no dual-channel sync: {verdict}\n{log}"
    );
    Ok(())
}

#[test]
fn valkey_uses_a_dual_channel_sync_on_an_unchanged_link() -> Result<()> {
    let setting = "dual-channel-replication-enabled";
    let (log, verdict) = sync_with_dual_channel("valkey-8.1", "valkey-8.1", setting)?;
    ensure!(
        verdict == "same" && log.contains("using main channel"),
        "expected an unchanged link and a dual-channel sync: {verdict}\n{log}"
    );
    Ok(())
}
