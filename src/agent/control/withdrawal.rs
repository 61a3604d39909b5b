//! Keeps `segue upgrade abort` from withdrawing a rollback that has just stopped a server, which nothing would start again.

use crate::{
    mesh::{Mesh, report::REPORT_AGE_MAX},
    node::Node,
};

/// Returns why the rollback can't be withdrawn although the agreed state allows it. That state shows a stop only seconds later.
pub(crate) async fn objection(node: &Node, mesh: &Mesh) -> Option<String> {
    let state = mesh.state();
    let rollback = state.running().filter(|running| running.may_withdraw())?;
    for (name, _) in rollback.nodes.iter().filter(|(_, part)| part.progress.is_some()) {
        let Some(driver) = node.driver.as_deref() else {
            // A witness can't query servers, so it lets the agreed state catch up.
            node.clock.sleep(REPORT_AGE_MAX).await;
            return None;
        };
        if node.query_status(driver, name).await.is_none() {
            return Some(format!(
                "the server of {name} does not answer, so the rollback can't be withdrawn: start it, or run `segue upgrade resume`"
            ));
        }
    }
    None
}
