//! Tests sidecars that are suspended for a while, and then continue as if no time had passed.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use segue_lab::child::wait_for;
use serde_json::Value;

use super::{
    assert_nothing_lost, await_interrupted_switchover, is_master,
    lab::{Lab, NODES, Plan, TRANSACTION_TIME_MAX},
};

/// Waits until the status reported by a node's own sidecar meets `condition`, and returns it.
pub fn await_at(lab: &Lab, at: usize, what: &str, condition: impl Fn(&Value) -> bool) -> Result<Value> {
    let mut last = Value::Null;
    let found = wait_for(TRANSACTION_TIME_MAX, || {
        last = lab.status(at).unwrap_or_default();
        Ok(condition(&last).then(|| last.clone()))
    })?;
    found.with_context(|| format!("timed out waiting until {what}: {last:#}"))
}

fn pending<'a>(status: &'a Value, node: &str, step: &str) -> Option<&'a Value> {
    let mut pending = status["transaction"]["pending"].as_array()?.iter();
    pending.find(|pending| pending["node"] == node && pending["step"] == step)
}

/// Checks that each action finished exactly once, and that each of `steps` ran exactly once on every node.
fn assert_once(lab: &Lab, steps: &[&str]) -> Result<()> {
    let status = await_at(lab, 1, "n2 reports a journal", |status| status["journal"].is_array())?;
    let journal = status["journal"].as_array().context("no journal")?;
    let mut ended: BTreeMap<String, usize> = BTreeMap::new();
    let mut done: BTreeMap<(String, String), usize> = BTreeMap::new();
    for line in journal {
        let (Some(action), Some(node)) = (line["action"].as_str(), line["node"].as_str()) else { continue };
        let text = line["text"].as_str().unwrap_or_default();
        if let Some(step) = text.strip_suffix(" is done") {
            *done.entry((node.to_owned(), step.to_owned())).or_default() += 1;
            *ended.entry(action.to_owned()).or_default() += 1;
        // A step that waits may name a failure too, such as that of a switchover, and has not ended.
        } else if text.split_once(" failed: ").is_some_and(|(step, _)| !step.contains(' ')) {
            *ended.entry(action.to_owned()).or_default() += 1;
        }
    }
    let twice: Vec<_> = ended.iter().filter(|(_, times)| **times != 1).collect();
    ensure!(twice.is_empty(), "ended more than once: {twice:?}\n{journal:#?}");
    for node in NODES {
        for step in steps {
            let times = done.get(&(node.to_owned(), (*step).to_owned())).copied().unwrap_or_default();
            ensure!(times == 1, "{step} of {node} was done {times} times\n{journal:#?}");
        }
    }
    Ok(())
}

#[test]
fn a_leader_that_was_stopped_for_a_while_repeats_no_step() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-6.0", "redis-8.0"))?;
    let writers = lab.write()?;
    lab.stores[1].block("install")?;
    lab.start_upgrade(0, "redis-8.0")?;
    let is_installed = |status: &Value| {
        let leader = &status["mesh"]["leader"];
        pending(status, "n2", "install").is_some() && leader.is_string() && leader != "n2"
    };
    let status = await_at(&lab, 0, "n2's install hook runs, and another node leads", is_installed)?;
    let leader = status["mesh"]["leader"].as_str().context("no node leads")?.to_owned();
    let stopped_node = NODES.iter().position(|node| *node == leader).context("no such leader")?;
    let other = (0..NODES.len()).find(|node| *node != stopped_node).context("no other")?;

    let stopped = lab.nodes[stopped_node].sidecar.freeze()?;
    await_at(&lab, other, "another node leads", |status| {
        status["mesh"]["leader"].as_str().is_some_and(|now| now != leader)
    })?;
    lab.command(other, &["pause"])?;
    lab.stores[1].unblock("install")?;
    await_at(&lab, other, "n2's install step has ended", |status| {
        pending(status, "n2", "install").is_none()
    })?;
    drop(stopped);
    await_at(&lab, stopped_node, "the former leader knows of the pause", |status| {
        status["transaction"]["paused"]["cause"] == "operator"
    })?;
    lab.command(other, &["resume"])?;
    lab.await_phase("upgraded")?;
    assert_once(&lab, &["set-aside", "stop", "install", "start", "catch-up", "notify"])?;
    lab.command(stopped_node, &["finalize"])?;
    lab.await_phase("done")?;
    assert_nothing_lost(&lab, writers).map(drop)
}

#[test]
fn a_sidecar_that_was_stopped_past_its_deadlines_changes_nothing_afterwards() -> Result<()> {
    let plan =
        Plan { upgrade: "step_time_max = \"8s\"\nattempts_max = 16", ..Plan::new("redis-6.0", "redis-8.0") };
    let lab = Lab::start_gated(&plan)?;
    let writers = lab.write()?;
    lab.stores[1].block("install")?;
    lab.start_upgrade(0, "redis-8.0")?;
    let claimed =
        |status: &Value| pending(status, "n2", "install").is_some_and(|action| action["claimed"] == true);
    let status = await_at(&lab, 0, "n2 has claimed its install step", claimed)?;
    let first = pending(&status, "n2", "install")
        .context("the install step of n2 is not pending any more")?["id"]
        .clone();
    let stopped = lab.nodes[1].sidecar.freeze()?;
    // The hook itself goes on to its end while the sidecar is stopped.
    lab.stores[1].unblock("install")?;
    let second =
        |status: &Value| pending(status, "n2", "install").is_some_and(|action| action["id"] != first);
    await_at(&lab, 0, "n2 gets a new install step", second)?;
    drop(stopped);

    // The old master's sidecar is stopped when the new master has just got the role.
    let [old, new] = await_interrupted_switchover(&lab)?;
    let stopped = lab.nodes[old].sidecar.freeze()?;
    let at = (0..NODES.len()).find(|node| *node != old).context("no other")?;
    await_at(&lab, at, "the old master's step move-master is not pending any more", |status| {
        pending(status, NODES[old], "move-master").is_none()
    })?;
    ensure!(
        is_master(&lab, new)? && !is_master(&lab, old)?,
        "expected the promoted store to be the only master"
    );
    drop(stopped);
    lab.await_phase("upgraded")?;
    ensure!(lab.await_in_sync()? == new, "another node became master");
    let status = lab.status(at)?;
    let late = status["journal"]
        .as_array()
        .into_iter()
        .flatten()
        .find(|line| line["action"] == first && line["text"] == "install is done");
    ensure!(late.is_none(), "the first install step was reported as done after its deadline: {late:?}");
    assert_once(&lab, &["install", "start", "catch-up", "notify"])?;
    lab.command(0, &["finalize"])?;
    lab.await_phase("done")?;
    assert_nothing_lost(&lab, writers).map(drop)
}
