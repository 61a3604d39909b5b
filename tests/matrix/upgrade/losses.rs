//! Tests losses during an upgrade, when clients write data to the upgraded master that the old release can't hold.

use std::fs;

use anyhow::{Context, Result, ensure};
use segue_lab::{
    client,
    data::{self, LIBRARY, Newer},
};
use serde_json::Value;

use super::lab::{Lab, NODES, Plan};

/// Returns the number of data losses that a sidecar has counted.
fn data_losses(lab: &Lab, number: usize) -> Result<u64> {
    let losses = lab.nodes[number].sidecar.losses()?;
    let counts = losses["counts"].as_array().into_iter().flatten();
    Ok(counts.filter(|count| count["grade"] == "data").filter_map(|count| count["count"].as_u64()).sum())
}

fn total(status: &Value) -> u64 {
    status["transaction"]["losses"].as_u64().unwrap_or_default()
}

#[test]
fn losses_stop_the_upgrade_at_its_gate_and_a_rollback_must_accept_them() -> Result<()> {
    let plan = Plan { tables: "[translation]\nloss = \"degrade\"\n", ..Plan::new("redis-6.0", "redis-8.0") };
    let lab = Lab::start(&plan)?;
    lab.stores[0].block("stop")?;
    lab.start_upgrade(0, "redis-8.0")?;
    lab.await_blocked_hook("n1", "stop")?;
    let master = lab.master()?;
    // The replicas must be in sync first, because losses in a snapshot are counted differently.
    lab.await_follows(0, master)?;
    lab.await_follows(3 - master, master)?;
    let mut client = client::connect(lab.ports()[master])?;
    data::fill_newer(&mut client, Newer::VectorSets)?;
    data::fill_newer(&mut client, Newer::Functions)?;
    redis::cmd("SET").arg("newest").arg("kept").exec(&mut client)?;

    // The old replica loses twenty vectors, an attribute and a library. The upgraded one gets them. A rollback would take from it
    // the key of the vectors, which is counted once, and the library.
    let status = lab.await_status("losses", |status| total(status) >= 24)?;
    let mut by_node = Vec::new();
    for number in 0..NODES.len() {
        by_node.push(data_losses(&lab, number)?);
    }
    ensure!(
        (by_node.iter().sum(), total(&status)) == (24, 24),
        "expected 24 losses, counted by node: {by_node:?}; in all: {status:#}"
    );
    let number = (0..NODES.len()).max_by_key(|number| by_node[*number]).context("no nodes")?;
    let named = lab.losses(number)?;
    ensure!(
        named.contains(LIBRARY) && named.contains("newer:vectors"),
        "segue losses does not name what was lost: {named}"
    );

    // The sidecar that counted the losses is killed. The total must survive, with the other sidecars' help.
    lab.nodes[number].sidecar.kill9()?;
    lab.nodes[number].sidecar.restart()?;
    let before = total(&status);
    lab.await_status("all sidecars are reachable", |status| {
        let mut nodes = status["nodes"].as_array().into_iter().flatten();
        nodes.all(|node| node["reachable"] == true)
    })?;
    lab.await_follows(0, master)?;
    let kept =
        fs::read_to_string(lab.nodes[number].sidecar.folder().join("segue-state/upgrade-losses.json"))?;
    let kept: Value = serde_json::from_str(&kept)?;
    ensure!(
        kept["transaction"] == 1 && kept["count"] == by_node[number],
        "the saved count is {kept}, expected that of node {number} in {by_node:?}"
    );
    client::connect(lab.ports()[master])
        .and_then(|mut client| data::fill_newer(&mut client, Newer::VectorSets))?;
    lab.await_status("more losses", |status| total(status) > before)?;

    lab.stores[0].unblock("stop")?;
    let closed = lab.await_status("a gate that waits because of losses", |status| {
        let mut pending = status["transaction"]["pending"].as_array().into_iter().flatten();
        let waits = |action: &Value| {
            action["waits_for"].as_str().is_some_and(|why| why.contains("items were left out"))
        };
        pending.any(|action| action["step"] == "gate-after" && waits(action))
    })?;
    let losses = total(&closed);
    let refused =
        lab.upgrade(1, &["rollback"])?.err().context("the rollback does not ask to accept the losses")?;
    ensure!(refused.contains("content that redis-6.0"), "the refusal does not name the losses: {refused}");
    ensure!(
        refused.contains("add --accept-losses"),
        "the refusal does not name the option to accept them: {refused}"
    );
    ensure!(losses > before, "the total of losses fell from {before} to {losses}");
    lab.command(1, &["rollback", "--accept-losses"])?;
    lab.await_phase("rolled-back")?;
    let master = lab.await_in_sync()?;
    for (number, node) in NODES.iter().enumerate() {
        ensure!(lab.stores[number].version()?.starts_with("6.0."), "{node} is not on 6.0 again");
    }
    let newest: Option<String> =
        redis::cmd("GET").arg("newest").query(&mut client::connect(lab.ports()[master])?)?;
    ensure!(newest.as_deref() == Some("kept"), "a key that the old release can hold is lost: {newest:?}");
    Ok(())
}

/// A sidecar repeats a refusal for as long as the master has the content, unless it notices that the losses were accepted since.
#[test]
fn a_rollback_that_accepts_losses_readmits_a_replica_that_was_refused_for_them() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    lab.stores[0].block("stop")?;
    lab.start_upgrade(0, "redis-8.0")?;
    lab.await_blocked_hook("n1", "stop")?;
    let master = lab.master()?;
    lab.await_follows(0, master)?;
    lab.await_follows(3 - master, master)?;
    let mut client = client::connect(lab.ports()[master])?;
    data::fill_newer(&mut client, Newer::VectorSets)?;
    redis::cmd("SET").arg("newest").arg("kept").exec(&mut client)?;
    lab.await_status("a refused replica and a counted loss", |status| {
        let nodes = status["nodes"].as_array().into_iter().flatten();
        let mut problems = nodes.flat_map(|node| node["problems"].as_array().into_iter().flatten());
        total(status) > 0 && problems.any(|problem| problem["reason"] == "loss")
    })?;

    lab.command(1, &["rollback", "--accept-losses"])?;
    lab.stores[0].unblock("stop")?;
    lab.await_phase("rolled-back")?;
    let master = lab.await_in_sync()?;
    let newest: Option<String> =
        redis::cmd("GET").arg("newest").query(&mut client::connect(lab.ports()[master])?)?;
    ensure!(newest.as_deref() == Some("kept"), "a key that the old release can hold is lost: {newest:?}");
    Ok(())
}
