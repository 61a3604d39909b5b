//! Keeps this node's data before the server syncs from a master that may lack some of its writes.

use std::time::Duration;

use segue_store::{control::Store, driver::StoreStatus};
use segue_upgrade::{
    roles::divergence::{DivergedCopy, Keeping},
    rollback::queries::RepairQueries,
    state::proposal::Proposal,
    transaction::Transaction,
};

use super::files;
use crate::{mesh::Mesh, node::Node};

/// Interval between the attempts to keep one copy, each of which may have the server save.
const RETRY_PERIOD: Duration = Duration::from_secs(10);

pub(super) struct CopyKeeper<'a> {
    node: &'a Node,
    mesh: &'a Mesh,
    driver: &'a dyn Store,
    /// The result of the latest attempt, and the uptime at which that ended.
    last: Option<(DivergedCopy, Duration)>,
}

impl<'a> CopyKeeper<'a> {
    pub const fn new(node: &'a Node, mesh: &'a Mesh, driver: &'a dyn Store) -> Self {
        Self { node, mesh, driver, last: None }
    }

    pub async fn round(&mut self, transaction: &Transaction) {
        let node = self.node;
        let recorded = transaction.repairs().and_then(|repairs| repairs.diverged.get(&node.name));
        let Some(recorded) = recorded.filter(|copy| !copy.is_kept()) else { return };
        if !node.sightings.lock().last.as_ref().is_some_and(|(own, _)| holds(own, recorded)) {
            return;
        }
        let is_current = |(last, at): &(DivergedCopy, Duration)| {
            let is_recent = node.clock.uptime().saturating_sub(*at) < RETRY_PERIOD;
            last.position == recorded.position && (last.is_kept() || is_recent)
        };
        if !self.last.as_ref().is_some_and(is_current) {
            let keeping = self.keep(transaction, recorded).await.map_or_else(Keeping::Failed, Keeping::Done);
            self.last = Some((DivergedCopy { keeping, ..recorded.clone() }, node.clock.uptime()));
        }
        if let Some((copy, _)) = self.last.clone().filter(|(last, _)| last.keeping != recorded.keeping) {
            let report = Proposal::Diverged { transaction: transaction.id, node: node.name.clone(), copy };
            let _repeated_in_the_next_round = self.mesh.propose(report).await;
        }
    }

    async fn keep(&self, transaction: &Transaction, copy: &DivergedCopy) -> Result<String, String> {
        let Self { node, driver, .. } = self;
        let upkeep = node.upkeep().ok_or("this driver has no access to the server's files")?;
        let is_unchanged =
            async || node.query_status(*driver, &node.name).await.is_some_and(|own| holds(&own, copy));
        if !is_unchanged().await {
            return Err("the server no longer answers with that data".to_owned());
        }
        let directory = files::keep_running(node, upkeep, transaction).await?;
        if is_unchanged().await {
            tracing::warn!(
                directory,
                "the server may have writes that the master lacks, so its files are kept"
            );
            Ok(directory)
        } else {
            Err(format!(
                "the server has synced or stopped meanwhile, so don't rely on the files in {directory}"
            ))
        }
    }
}

fn holds(own: &StoreStatus, copy: &DivergedCopy) -> bool {
    let (history, offset) = &copy.position;
    !own.is_master && !own.loading && own.replication_id == *history && own.position().rank() == *offset
}
