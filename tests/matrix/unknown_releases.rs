//! Tests servers whose release Segue doesn't know, such as a future one.

use std::{path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use segue_core::Protocol;
use segue_lab::{
    child::wait_for,
    data,
    server::{Options, Server},
    stores::Store,
};
use segue_redis::Redis;
use serde_json::json;

use crate::{
    cluster::{Cluster, SYNC_TIME_MAX, await_acknowledged_by, beside},
    refusals::{assert_returns, await_refusal},
};

/// Version that a patched Redis 8.10 binary reports.
const NEXT: &str = "8.99.9";

/// Creates a copy of Redis 8.10 in `folder` that reports the version [`NEXT`]. `changes` is a sed script with further patches to
/// the binary, which must not shift any bytes.
fn next_release(folder: &Path, changes: &str) -> Result<Store> {
    reporting("redis-8.10", NEXT, folder, changes)
}

/// Returns a server patched to report `version`, which must have the same length as its real version string.
fn reporting(store: &str, version: &str, folder: &Path, changes: &str) -> Result<Store> {
    let known = Store::want(store)?;
    let own = known.version.to_string();
    ensure!(own.len() == version.len(), "{own} and {version} are not equally long");
    // Another process writes the program, because it can't be started while this one has it open.
    let script = r#"cp -as "$1/." "$2" && cd "$2/root/usr/bin" && rm redis-server &&
        LC_ALL=C sed "s/$3/$4/g;$5" "$1/root/usr/bin/redis-server" >redis-server && chmod 755 redis-server"#;
    let mut copy = Command::new("sh");
    copy.args(["-c", script, "sh"]).args([&known.folder.canonicalize()?, folder]);
    copy.args([&own.replace('.', "\\."), version, changes]);
    let copied = copy.output()?;
    ensure!(copied.status.success(), "{}", String::from_utf8_lossy(&copied.stderr));
    Ok(Store { server: folder.join("bin/redis-server"), folder: folder.to_owned(), ..known })
}

/// Links two servers through a sidecar. Checks that their data is equal, and which known release the newer one is treated as.
fn assert_linked(master: &Store, replica: &Store, end: &str) -> Result<()> {
    let [master, replica] = [master, replica].map(|store| Server::start(store, Options::new()));
    let (master, replica) = (master?, replica?);
    data::fill_core(&mut master.client()?, 1)?;
    let (sidecar, port) = beside(&master, "")?;
    replica.replicate_from(port)?;
    replica.await_link_up().with_context(|| sidecar.log_text())?;
    redis::cmd("HSETEX").arg(&["h", "EX", "1000", "FIELDS", "1", "f", "v"]).exec(&mut master.client()?)?;
    await_acknowledged_by(1, &master)?;
    let comparison = segue_lab::compare::compare(master.port(), replica.port())?;
    ensure!(comparison.is_equal() && comparison.keys > 100, "{comparison:#?}");
    let release = sidecar.status()?["links"][0][end]["release"].clone();
    ensure!(
        release["release"] == "redis-8.99" && release["taken_for"] == json!(newest_known()?),
        "the {end} is shown as {release}"
    );
    let warning = "this Segue does not know the server's release";
    ensure!(sidecar.log_text().contains(warning), "no warning\n{}", sidecar.log_text());
    Ok(())
}

/// Returns the known release that an unknown release is treated as.
fn newest_known() -> Result<Option<String>> {
    Ok(Redis.stand_in(&"redis-8.99".parse()?).map(|release| release.to_string()))
}

#[test]
fn the_next_release_replicates_with_the_newest_known_one() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (next, known) = (next_release(folder.path(), "")?, Store::want("redis-8.10")?);
    assert_linked(&known, &next, "dialer")?;
    assert_linked(&next, &known, "listener")
}

#[test]
fn the_release_in_the_config_counts_for_a_store_that_no_table_has() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let master = Server::start(&Store::want("redis-8.10")?, Options::new())?;
    let replica = Server::start(&next_release(folder.path(), "")?, Options::new())?;
    let peer = format!(
        "peer = \"n2\"\n[[peer]]\nid = \"n2\"\nstore = \"{}\"\nrelease = \"redis-7.0\"",
        replica.address()
    );
    let (sidecar, port) = beside(&master, &peer)?;
    replica.replicate_from(port)?;
    replica.await_link_up().with_context(|| sidecar.log_text())?;
    let link = sidecar.status()?["links"][0].clone();
    let release = &link["dialer"]["release"];
    ensure!(
        release["release"] == "redis-7.0"
            && release["reported"] == "redis-8.99"
            && link["verdict"] == "rewrite",
        "the link is shown as {link:#}"
    );
    let warning = "the server reports another release than the config sets";
    ensure!(sidecar.log_text().contains(warning), "no warning\n{}", sidecar.log_text());
    Ok(())
}

#[test]
fn a_snapshot_in_an_unknown_form_is_refused_and_the_replica_keeps_its_data() -> Result<()> {
    let folder = tempfile::tempdir()?;
    // The number in the header gets a sign, which only these servers read.
    let next = next_release(folder.path(), "s/REDIS%04d/REDIS%+4d/g")?;
    let master = Server::start(&next, Options::new())?;
    let replica = Server::start(&Store::want("redis-8.10")?, Options::new())?;
    for (store, price) in [(&master, 7), (&replica, 100)] {
        redis::cmd("SET").arg("price").arg(price).exec(&mut store.client()?)?;
    }
    let price = |store: &Server| {
        Ok::<u32, anyhow::Error>(redis::cmd("GET").arg("price").query(&mut store.client()?)?)
    };
    let (sidecar, port) = beside(&master, "")?;
    replica.replicate_from(port)?;
    wait_for(SYNC_TIME_MAX, || {
        let status = sidecar.status()?;
        let mut refusals = status["refusals"].as_array().into_iter().flatten();
        Ok(refusals.any(|refusal| refusal["reason"] == "newer-snapshot").then_some(()))
    })?
    .with_context(|| {
        format!("the snapshot is not refused\n{}\n{}", sidecar.log_text(), replica.log_text())
    })?;
    ensure!(price(&replica)? == 100, "the replica lost its data");

    // The way out that `segue status` names: a replica of the master's release.
    let upgraded = Server::start(&next, Options::new())?;
    upgraded.replicate_from(port)?;
    upgraded.await_link_up().with_context(|| sidecar.log_text())?;
    ensure!(price(&upgraded)? == 7, "the upgraded replica lacks the master's data");
    Ok(())
}

#[test]
fn a_replica_older_than_5_0_is_refused_until_it_is_upgraded() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let old = reporting("redis-5.0", "4.0.6", folder.path(), "")?;
    let master = Server::start(&Store::want("redis-8.0")?, Options::new())?;
    let replica = Server::start(&old, Options::new())?;
    let (sidecar, link_port) = beside(&master, "")?;
    let mut cluster = Cluster { master, sidecar, replica, link_port };
    cluster.replicate()?;
    let advice = "upgrade the replica to Redis 5.0 or newer";
    await_refusal(&cluster.sidecar, "unsupported-pair", "redis-4.0", advice)?;
    cluster.replica.restart_as(&Store::want("redis-5.0")?)?;
    cluster.replicate()?;
    assert_returns(&cluster, "upgraded replica")
}
