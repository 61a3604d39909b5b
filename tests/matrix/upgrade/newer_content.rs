//! Tests clients that use features of the new release before the upgrade is finalized.

use anyhow::{Result, ensure};
use segue_lab::{client, command};
use serde_json::Value;

use super::{
    await_condition,
    lab::{Lab, NODES, Plan},
};

/// Returns whether a node has this key.
fn has(lab: &Lab, number: usize, key: &str) -> Result<bool> {
    Ok(command!("EXISTS", key).query::<u64>(&mut client::connect(lab.ports()[number])?)? == 1)
}

fn await_everywhere(lab: &Lab, key: &str) -> Result<()> {
    for (number, node) in NODES.iter().enumerate() {
        await_condition(&format!("{node} has the key {key}"), || has(lab, number, key))?;
    }
    Ok(())
}

#[test]
fn upgraded_nodes_exchange_content_that_the_old_release_lacks_and_a_rollback_must_accept_its_loss()
-> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    lab.start_upgrade(0, "redis-8.0")?;
    lab.await_phase("upgraded")?;
    let master = lab.await_in_sync()?;
    let mut client = client::connect(lab.ports()[master])?;
    command!("HSET", "session", "token", "x").exec(&mut client)?;
    command!("HEXPIRE", "session", 3600, "FIELDS", 1, "token").exec(&mut client)?;
    command!("SET", "later", 1).exec(&mut client)?;
    await_everywhere(&lab, "later")?;

    let status = lab.await_status("the loss that a rollback would cause", |status| {
        status["transaction"]["losses"].as_u64().is_some_and(|losses| losses > 0)
    })?;
    ensure!(status["transaction"]["phase"] == "upgraded", "the upgrade did not stay complete: {status:#}");
    let counted = lab.nodes[master].sidecar.metric("segue_upgrade_rollback_losses")?;
    ensure!(counted > Some(0.0), "the metric does not tell the cost: {counted:?}");
    ensure!(lab.upgrade(master, &["assess"])?.is_err(), "the assessment finds nothing");
    let is_against = lab.nodes[master].sidecar.metric("segue_upgrade_rollback_possible{answer=\"no\"}")?;
    assert_eq!(is_against, Some(1.0));
    let explained = lab.upgrade(master, &["explain"])?.unwrap_or_default();
    ensure!(
        explained.contains("a rollback would lose content"),
        "explain does not tell the cost: {explained}"
    );
    let named = lab.losses(master)?;
    ensure!(
        named.contains("a rollback to redis-7.0 would lose it"),
        "segue losses does not tell the cost: {named}"
    );
    let pin: Value = lab.nodes[master].sidecar.translation()?["spoken"].clone();
    ensure!(pin["in_force"] == false && pin["exceeded_by"].is_string(), "the pin is still in force: {pin}");

    let refused = lab.upgrade(1, &["rollback"])?;
    ensure!(
        refused.is_err_and(|why| why.contains("--accept-losses")),
        "the rollback did not ask for its losses"
    );
    lab.command(1, &["rollback", "--accept-losses"])?;
    lab.await_phase("rolled-back")?;
    lab.await_in_sync()?;
    for (number, node) in NODES.iter().enumerate() {
        ensure!(lab.stores[number].version()?.starts_with("7.0."), "{node} is not on 7.0 again");
    }
    await_everywhere(&lab, "session")?;
    await_everywhere(&lab, "later")
}

#[test]
fn content_that_only_a_rollback_would_lose_does_not_pause_the_upgrade() -> Result<()> {
    let plan = Plan { tables: "[translation]\nloss = \"degrade\"\n", ..Plan::new("redis-7.0", "redis-8.0") };
    let lab = Lab::start(&plan)?;
    lab.stores[0].block("install")?;
    lab.start_upgrade(0, "redis-8.0")?;
    lab.await_blocked_hook("n1", "install")?;
    let master = lab.master_of(&[1, 2])?;
    lab.await_follows(3 - master, master)?;
    let mut client = client::connect(lab.ports()[master])?;
    command!("VADD", "vectors", "VALUES", 2, 1, 2, "element").exec(&mut client)?;
    lab.await_status("the loss that a rollback would cause", |status| status["transaction"]["losses"] == 1)?;
    for sidecar in [&lab.nodes[0].sidecar, &lab.nodes[3 - master].sidecar] {
        await_condition("the other sidecars let their pins give way too", || {
            Ok(sidecar.translation()?["spoken"]["exceeded_by"].is_string())
        })?;
    }
    lab.stores[0].unblock("install")?;
    let status = lab.await_phase("upgraded")?;
    let journal = status["journal"].to_string();
    ensure!(!journal.contains("items were left out"), "a gate waited for the losses: {journal}");
    await_everywhere(&lab, "vectors")
}

/// Redis 8.0.6 sends and stores data that 8.0.2 can't read, although both count as `redis-8.0`.
#[test]
fn links_are_pinned_to_the_patch_release_that_the_nodes_run() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-8.0.6", "redis-8.2"))?;
    lab.stores[1].block("stop")?;
    lab.start_upgrade(0, "redis-8.2")?;
    lab.await_blocked_hook("n2", "stop")?;
    let pin = lab.nodes[0].sidecar.translation()?["spoken"].clone();
    ensure!(pin["release"] == "redis-8.0.6", "the links are pinned to another release: {pin}");
    let mut client = client::connect(lab.ports()[0])?;
    command!("VADD", "vectors", "VALUES", 2, 1, 2, "element").exec(&mut client)?;
    await_everywhere(&lab, "vectors")?;
    let pin = lab.nodes[0].sidecar.translation()?["spoken"].clone();
    ensure!(pin["in_force"] == true, "the pin gave way to content that all nodes know: {pin}");
    lab.stores[1].unblock("stop")
}
