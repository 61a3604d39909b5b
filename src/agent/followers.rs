//! Keeps a store running until the secondaries follow a master that has moved.
//!
//! After a switchover they follow the former master at first. Without that one, the new master would have no replica for a
//! moment, and refuse writes if it is set to need one.

use std::time::Duration;

use segue_core::PeerName;
use segue_store::{cause::StepError, driver::StoreStatus};
use segue_upgrade::transaction::Transaction;
use tokio::time::timeout;

use super::{
    Agent,
    report::STATUS_TIME_MAX,
    steps::{StepContext, StepRun},
};

/// Time after which the store is stopped anyway, because a rollback must go on. The sidecars tell their stores within a second,
/// and a store before 6.2 connects within another one.
const WAIT_MAX: Duration = Duration::from_secs(5);

impl Agent {
    /// Waits until this node's store and the secondaries that stay up are linked with the master itself.
    pub(super) async fn await_followers(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
        own: &StoreStatus,
    ) -> Result<(), StepError> {
        let StepContext { driver, transaction, .. } = context;
        let topology = &transaction.topology;
        // The nodes of a cluster find their masters themselves.
        if topology.master_moves == 0 || topology.has_shards() || own.followers.is_none() {
            return Ok(());
        }
        let Some((master, store)) =
            topology.master().and_then(|master| Some((master, self.store_of(master)?)))
        else {
            return Ok(());
        };
        let status = timeout(STATUS_TIME_MAX, driver.status_of(&store)).await;
        let Ok(Ok(StoreStatus { followers: Some(followers), .. })) = status else { return Ok(()) };
        // The master's count can't tell this node's store from another one, so it is expected too.
        let expected = staying_secondaries(transaction) + 1;
        if followers >= expected {
            return Ok(());
        }
        let why = format!("only {followers} of {expected} secondaries follow {master}");
        if self.time_waited(run.action, context) < WAIT_MAX.min(transaction.strategy.step_time_max / 4) {
            return Err(StepError::not_yet(why));
        }
        run.output.push(format!("the store is stopped, although {why}"));
        Ok(())
    }
}

/// Returns the number of secondaries that answer and stay up during the current batch. One that is changing its master is not in
/// sync at the moment, and counts too.
fn staying_secondaries(transaction: &Transaction) -> usize {
    let topology = &transaction.topology;
    let stays = |name: &PeerName| !topology.is_master(name) && !transaction.is_changing(name);
    topology.members.iter().filter(|(name, member)| member.reachable && stays(name)).count()
}
