//! Tests upgrades while the sidecars' clocks are skewed or jump.

use std::{process::Command, thread::sleep, time::Duration};

use anyhow::{Context, Result, ensure};
use segue_lab::cluster::{Cluster, Node, Plan};
use serde_json::Value;

use super::upgrade;

/// How long to wait after a clock jump. It is longer than the leader needs to notice an expired deadline.
const JUMPED_TIME: Duration = Duration::from_secs(4);

/// Checks that `segue check --live` reports the skew on a node whose clock is ahead.
fn assert_named(node: &Node) -> Result<()> {
    let config = node.sidecar.folder().join("segue.toml");
    let mut command = Command::new(node.clock.as_ref().context("no clock")?.program());
    command.args(["check", "--live", "--json", "--config"]).arg(config);
    // It fails because of the clocks.
    let output = node.host.enter(|| Ok(command.output()?))?;
    let checked: Value = serde_json::from_slice(&output.stdout)?;
    let mut clocks =
        checked["checks"].as_array().into_iter().flatten().filter(|check| check["check"] == "clock");
    let is_named = |check: &Value| {
        check["text"].as_str().is_some_and(|text| text.contains(" s behind the one of this host"))
    };
    ensure!(clocks.any(is_named), "the difference is not named: {checked:#}");
    Ok(())
}

/// The upgrade succeeds although clocks differ by minutes, and a clock jump never closes the rollback window, whichever node is
/// leader.
#[test]
fn clocks_that_differ_and_jump_delay_and_finalize_nothing() -> Result<()> {
    let plan = Plan {
        own_clocks: true,
        upgrade: "finalize = \"after 1h\"",
        ..Plan::on_hosts("redis-6.0", "redis-8.0")
    };
    let lab = Cluster::start(plan)?;
    let set_ahead = |node: &Node, seconds| node.clock.as_ref().context("no clock")?.set_ahead(seconds);
    set_ahead(lab.node(1)?, 600)?;
    set_ahead(lab.node(2)?, -600)?;
    assert_named(lab.node(1)?)?;
    upgrade(&lab)?;
    let assert_waits = |after: &str| -> Result<()> {
        lab.leader()?;
        sleep(JUMPED_TIME);
        let phase = lab.status()?["transaction"]["phase"].clone();
        ensure!(phase == "upgraded", "after {after}, the upgrade is {phase}");
        Ok(())
    };
    for node in &lab.nodes {
        set_ahead(node, 7200)?;
    }
    assert_waits("a jump by two hours")?;
    lab.leader()?.sidecar.kill9()?;
    assert_waits("the death of the leader")?;
    for node in &lab.nodes {
        node.sidecar.stop()?;
    }
    for node in &lab.nodes {
        node.restart_sidecar()?;
    }
    assert_waits("a restart of all sidecars")?;
    lab.command(&["rollback"])?;
    lab.await_phase("rolled-back")?;
    lab.assert_all_run("6.0.")
}
