//! Tests two clusters that use the same node names, where one config has an address from the wrong cluster.

use std::{fs, thread};

use anyhow::{Context, Result, anyhow, ensure};
use segue_lab::child::wait_for;

use super::{
    await_condition,
    lab::{Lab, NODES, Plan, SYNC_TIME_MAX},
};

/// Returns the node whose sidecar is the Raft leader.
fn leader(lab: &Lab) -> Result<usize> {
    let leader = wait_for(SYNC_TIME_MAX, || {
        let leader = lab.status(1).unwrap_or_default()["mesh"]["leader"].clone();
        Ok(NODES.iter().position(|node| leader == *node))
    })?;
    leader.context("no node leads")
}

/// The wrong address sends a node to the other cluster's leader instead of its own.
#[test]
fn a_wrong_address_lets_no_cluster_upgrade_another_one() -> Result<()> {
    let plan = Plan::new("redis-6.0", "redis-8.0");
    let (misled, other) = thread::scope(|scope| {
        let other = scope.spawn(|| Lab::start(&plan));
        (Lab::start(&plan), other.join())
    });
    let (misled, other) = (misled?, other.map_err(|_| anyhow!("the start of a cluster panicked"))??);
    let (own, foreign) = (leader(&misled)?, leader(&other)?);
    // A sidecar refuses requests in its own name for another reason.
    let node = (0..NODES.len()).find(|node| ![own, foreign].contains(node)).context("no third node")?;
    let file = misled.nodes[node].sidecar.folder().join("segue.toml");
    let [right, wrong] =
        [&misled.nodes[own], &other.nodes[foreign]].map(|node| format!("mesh = \"{}\"", node.mesh));
    let config = fs::read_to_string(&file)?;
    ensure!(config.contains(&right), "{right} is not in the config: {config}");
    fs::write(file, config.replace(&right, &wrong))?;
    misled.nodes[node].sidecar.restart()?;

    await_condition("both ends name the wrong address", || {
        let names =
            |lab: &Lab, at: usize| lab.nodes[at].sidecar.log_text().contains("belongs to another mesh");
        Ok(names(&misled, node) && names(&other, foreign))
    })?;
    let answer = misled.upgrade(node, &["start", "--to", "redis-8.0"])?;
    let status = other.status(foreign)?;
    ensure!(status["transaction"].is_null(), "the other cluster is upgraded: {answer:?}\n{status:#}");
    other.assert_all_run("6.0.").context("the other cluster is upgraded")
}
