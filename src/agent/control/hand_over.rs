//! Records an operator's `segue hand-over` in the running upgrade. Its outcome is taken from the server, not from the caller.

use segue_consensus::ProposeError;
use segue_upgrade::{
    format,
    plan::hand_over::Stage,
    state::{EntryResponse, added::AddedEntry},
};

use crate::Agent;

impl Agent {
    pub(crate) async fn record_hand_over(&self, is_over: bool) -> Result<EntryResponse, ProposeError> {
        let state = self.state();
        if state.running().is_none() || state.format < format::HAND_OVERS {
            return Ok(EntryResponse::Stale);
        }
        let stage = if is_over { self.outcome_of_hand_over().await } else { Some(Stage::Begins) };
        let Some(stage) = stage else { return Ok(EntryResponse::Stale) };
        let entry = AddedEntry::HandOver { from: self.node.clone(), stage }.wrap(self.now());
        self.propose(entry.map_err(|error| ProposeError::Failed(error.to_string()))?).await
    }

    /// Returns `None` if the outcome isn't certain. The sidecars then notice any new master by themselves.
    async fn outcome_of_hand_over(&self) -> Option<Stage> {
        let driver = self.driver.as_deref()?;
        let own = self.probe(driver, &self.node).await?;
        if own.is_master {
            return Some(Stage::Failed);
        }
        let successor = self.followed_node(&own)?;
        self.probe(driver, &successor).await?.is_master.then_some(Stage::MovedTo(successor))
    }
}
