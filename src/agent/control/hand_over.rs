//! Records an operator's `segue hand-over` in the running upgrade. Its outcome is taken from the server, not from the caller.

use segue_consensus::ProposeError;
use segue_upgrade::{
    compat::Feature,
    plan::hand_over::HandOverStage,
    state::{EntryResponse, proposal::Proposal},
};

use crate::{mesh::Mesh, node::Node};

pub(crate) async fn record(node: &Node, mesh: &Mesh, is_over: bool) -> Result<EntryResponse, ProposeError> {
    if mesh.state().running().is_none() || !mesh.rules().has(Feature::HandOvers) {
        return Ok(EntryResponse::Stale);
    }
    let stage = if is_over { outcome(node).await } else { Some(HandOverStage::Begins) };
    let Some(stage) = stage else { return Ok(EntryResponse::Stale) };
    mesh.propose(Proposal::HandOver { from: node.name.clone(), stage }).await
}

/// Returns `None` if the outcome isn't certain. The sidecars then notice any new master by themselves.
async fn outcome(node: &Node) -> Option<HandOverStage> {
    let driver = node.driver.as_deref()?;
    let own = node.query_status(driver, &node.name).await?;
    if own.is_master {
        return Some(HandOverStage::Failed);
    }
    let successor = node.followed_node(&own)?;
    node.query_status(driver, &successor).await?.is_master.then_some(HandOverStage::MovedTo(successor))
}
