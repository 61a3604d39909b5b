//! Tests the rollback of a crashed master whose append-only file may lack its last writes.

use std::{path::Path, thread::sleep, time::Duration};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    command,
    inited::{Node, Site},
};
use serde_json::Value;

use super::await_condition;

/// A value that the servers store as it is, so that it can be found in their files.
const LAST_VALUE: &str = "not-in-the-log";
/// Long enough for each sidecar to poll its server twice.
const POLLS_TIME: Duration = Duration::from_secs(3);

/// Returns an upgraded site that has just relayed more published messages than any test writes.
fn upgraded_with_logs() -> Result<Site> {
    let mut site = Site::new(Path::new(env!("CARGO_BIN_EXE_segue")), &["redis-7.0", "redis-8.0"], 3)?;
    site.replicate()?;
    site.nodes.iter().try_for_each(|node| node.configure("appendonly yes\n"))?;
    site.start("redis-7.0", &[])?;
    site.init(&[], "")?;
    site.upgrade("start --to redis-8.0")?;
    site.await_links()?;
    let mut client = master(&site)?.connect()?;
    command!("SET", "early", 1).exec(&mut client)?;
    command!("PUBLISH", "news", "x".repeat(10_000)).exec(&mut client)?;
    sleep(POLLS_TIME);
    Ok(site)
}

fn master(site: &Site) -> Result<&Node> {
    Ok(&site.nodes[*site.masters().first().context("no master")?])
}

fn await_failure(site: &Site) -> Result<()> {
    await_condition("the master is missed", || {
        Ok(site.status()?["nodes"].as_array().into_iter().flatten().any(|node| node["reachable"] == false))
    })
}

/// Unlike [`Site::upgrade`], this doesn't wait for the nodes to be in sync, which a dead master's aren't.
fn roll_back(site: &Site, options: &str) -> Result<String> {
    site.segue(0, &format!("upgrade rollback{options} --wait --timeout 3m"))
}

fn holds_last_value(directory: &Path) -> Result<bool> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        let has_value = if path.is_dir() {
            holds_last_value(&path)?
        } else {
            String::from_utf8_lossy(&std::fs::read(path)?).contains(LAST_VALUE)
        };
        if has_value {
            return Ok(true);
        }
    }
    Ok(false)
}

fn keeps_last_value(result: &Value) -> bool {
    let of_nodes = result["kept_files"].as_object().into_iter().flat_map(|kept| kept.values());
    let mut directories = of_nodes.filter_map(Value::as_array).flatten().filter_map(Value::as_str);
    directories.any(|directory| holds_last_value(Path::new(directory)).unwrap_or_default())
}

#[test]
fn a_write_that_only_the_replicas_have_is_served_or_kept() -> Result<()> {
    for replicas_crash in [false, true] {
        let site = upgraded_with_logs()?;
        let failing = master(&site)?;
        redis::pipe()
            .add_command(command!("CONFIG", "SET", "appendonly", "no").clone())
            .add_command(command!("SET", "last", LAST_VALUE).clone())
            .add_command(command!("WAIT", 2, 0).clone())
            .exec(&mut failing.connect()?)?;
        failing.crash()?;
        site.nodes
            .iter()
            .filter(|node| replicas_crash && node.port != failing.port)
            .try_for_each(Node::crash)?;
        await_failure(&site)?;

        // Consent is needed if a poll has happened to see that the log was off.
        if let Err(refusal) = roll_back(&site, "") {
            ensure!(refusal.to_string().contains("--accept-losses"), "{refusal}");
            roll_back(&site, " --accept-losses")?;
        }
        let result = site.status()?["data"].take();
        let is_served = master(&site)?.ask::<bool>("EXISTS last")?;
        ensure!(is_served || keeps_last_value(&result) && result["loss"] == "unknown", "{result}");
    }
    Ok(())
}

#[test]
fn replicas_keep_their_files_before_they_sync_from_a_master_that_has_restarted_on_its_log() -> Result<()> {
    let site = upgraded_with_logs()?;
    let failing = master(&site)?;
    redis::pipe()
        .add_command(command!("CONFIG", "SET", "appendonly", "no").clone())
        .add_command(command!("SET", "last", LAST_VALUE).clone())
        .add_command(command!("WAIT", 2, 0).clone())
        .exec(&mut failing.connect()?)?;
    failing.crash()?;
    failing.start("redis-8.0", &[])?;
    site.await_links()?;

    let result = site.upgrade("rollback")?;
    ensure!(result.contains("restarted as master"), "{result}");
    let result = site.status()?["data"].take();
    ensure!(keeps_last_value(&result) && result["loss"] == "unknown", "{result}");
    Ok(())
}

#[test]
fn published_messages_after_the_last_write_cast_no_doubt_on_the_log() -> Result<()> {
    let site = upgraded_with_logs()?;
    let failing = master(&site)?;
    let mut client = failing.connect()?;
    command!("PUBLISH", "news", "x".repeat(100_000)).exec(&mut client)?;
    command!("WAIT", 2, 0).exec(&mut client)?;
    failing.crash()?;
    // The assessment has a replica save, which looks like a write if no poll lies between that and the message.
    sleep(POLLS_TIME);

    let result = roll_back(&site, "")?;
    ensure!(result.contains("Nothing was lost.") && result.contains("had not yet logged"), "{result}");
    Ok(())
}
