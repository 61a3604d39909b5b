//! Removes a permanently lost node from the deployment.

use segue_consensus::ProposeError;
use segue_core::PeerName;
use segue_upgrade::{
    format,
    plan::members::master_is_needed,
    state::{EntryResponse, State, added::AddedEntry},
};

use crate::Agent;

impl Agent {
    pub(crate) async fn forget_node(
        &self,
        who: String,
        node: PeerName,
    ) -> Result<EntryResponse, ProposeError> {
        if let Err(why) = self.check_gone(&node).await {
            return Ok(EntryResponse::Rejected(why));
        }
        if self.raise_format(Some(&node)).await < format::OBSERVED {
            let why = "a sidecar of the mesh is too old to drop a node: install this release of Segue on the others first";
            return Ok(EntryResponse::Rejected(why.to_owned()));
        }
        let entry = AddedEntry::Forget { who, node }.wrap(self.now());
        self.propose(entry.map_err(|error| ProposeError::Failed(error.to_string()))?).await
    }

    /// Checks that `node` is safe to remove: neither its sidecar nor its server responds, and the remaining nodes have a master.
    async fn check_gone(&self, node: &PeerName) -> Result<(), String> {
        self.consensus.fetch_reports(None).await;
        let state = self.state();
        let mesh = self.consensus.status().borrow().clone();
        let member = mesh.members.iter().find(|member| member.name == *node);
        if member.is_none() && !state.nodes.contains_key(node) {
            let known: Vec<_> = state.nodes.keys().map(|name| &**name).collect();
            return Err(format!("there is no node {node}, only {}", known.join(", ")));
        }
        if *node == self.node || member.is_some_and(|member| member.reachable) {
            return Err(format!(
                "the sidecar of {node} still answers: if the node is to leave the cluster, stop its server and its sidecar first"
            ));
        }
        if let Some(driver) = self.driver.as_deref().filter(|_| self.store_of(node).is_some())
            && self.probe(driver, node).await.is_some()
        {
            return Err(format!(
                "the server of {node} still answers: start its sidecar, or stop the server if it is to leave the cluster"
            ));
        }
        // During an upgrade, the agreed state decides this.
        if state.running().is_none() && self.was_last_master(&state, node) {
            return Err(master_is_needed(node));
        }
        Ok(())
    }

    fn was_last_master(&self, state: &State, node: &PeerName) -> bool {
        if let Some((_, master)) = self.shards.of(node) {
            return master == *node;
        }
        let mut masters = state.nodes.values().filter(|record| record.master == Some(true)).peekable();
        masters.peek().is_some() && masters.all(|record| record.node == *node)
    }
}
