//! Removes a permanently lost node from the deployment.

use segue_consensus::ProposeError;
use segue_core::PeerName;
use segue_upgrade::{
    plan::members::master_is_needed,
    state::{EntryResponse, State, proposal::Proposal},
};

use crate::{mesh::Mesh, node::Node};

pub(crate) async fn forget(
    node: &Node,
    mesh: &Mesh,
    who: String,
    lost: PeerName,
) -> Result<EntryResponse, ProposeError> {
    if let Err(why) = check_gone(node, mesh, &lost).await {
        return Ok(EntryResponse::Rejected(why));
    }
    let rules = mesh.raise_format(Some(&lost)).await;
    mesh.propose_under(rules, Proposal::Forget { who, node: lost }).await
}

/// Checks that the `lost` node is safe to remove: neither its sidecar nor its server responds, and the remaining nodes have a master.
async fn check_gone(node: &Node, mesh: &Mesh, lost: &PeerName) -> Result<(), String> {
    mesh.consensus.fetch_reports(None).await;
    let state = mesh.state();
    let mesh = mesh.status();
    let member = mesh.members.iter().find(|member| member.name == *lost);
    if member.is_none() && !state.nodes.contains_key(lost) {
        let known: Vec<_> = state.nodes.keys().map(|name| &**name).collect();
        return Err(format!("there is no node {lost}, only {}", known.join(", ")));
    }
    if *lost == node.name || member.is_some_and(|member| member.reachable) {
        return Err(format!(
            "the sidecar of {lost} still answers: if the node is to leave the cluster, stop its server and its sidecar first"
        ));
    }
    if let Some(driver) = node.driver.as_deref()
        && node.store_of(lost).is_some()
        && node.query_status(driver, lost).await.is_some()
    {
        return Err(format!(
            "the server of {lost} still answers: start its sidecar, or stop the server if it is to leave the cluster"
        ));
    }
    // During an upgrade, the agreed state decides this.
    if state.running().is_none() && was_last_master(node, &state, lost) {
        return Err(master_is_needed(lost));
    }
    Ok(())
}

fn was_last_master(node: &Node, state: &State, lost: &PeerName) -> bool {
    if let Some((_, master)) = node.shards.of(lost) {
        return master == *lost;
    }
    let mut masters = state.nodes.values().filter(|record| record.master == Some(true)).peekable();
    masters.peek().is_some() && masters.all(|record| record.node == *lost)
}
