//! Keeps a server running until the other replicas receive the master's stream.
//!
//! After a switchover they replicate from the old master at first, and after a full sync the master may still withhold its stream.
//! Until then, this server may be the only replica with the latest writes, and the only one that lets the master accept writes.

use std::time::Duration;

use segue_core::PeerName;
use segue_store::{
    cause::{Cause, StepError},
    driver::StoreStatus,
};

use super::{
    Agent,
    steps::{StepContext, StepRun},
};

/// Time after which the server is stopped anyway, because a rollback must go on. A replica is repointed within a second, and
/// one older than 6.2 needs another to connect and a third to acknowledge.
const WAIT_MAX: Duration = Duration::from_secs(5);

impl Agent {
    /// Waits until this node's master serves, and returns it. Until then this node's server may have the only copy of the latest
    /// writes, even if it has crashed.
    pub(super) async fn await_master<'a>(
        &self,
        StepContext { transaction, driver, .. }: &'a StepContext,
    ) -> Result<Option<(&'a PeerName, StoreStatus)>, StepError> {
        let master = transaction.topology.master_of(&self.node).filter(|it| self.store_of(it).is_some());
        let Some(master) = master.filter(|_| transaction.strategy.master_restart.is_none()) else {
            return Ok(None);
        };
        match self.probe(&**driver, master).await {
            Some(status) if status.is_master && !transaction.is_held(master) => Ok(Some((master, status))),
            _ => Err(StepError::NotYet(Cause::NodeSilent(master.clone()))),
        }
    }

    /// Waits until the replicas that stay up receive the stream directly from this node's master.
    pub(super) async fn await_followers(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let Some((master, status)) = self.await_master(context).await? else { return Ok(()) };
        let (transaction, topology) = (&context.transaction, &context.transaction.topology);
        // The other replicas of the shard that stay up during this batch, whether or not they are in sync.
        let is_direct = |name: &PeerName| transaction.upstream_of(name) == Some(master);
        let stays =
            |name: &PeerName| !topology.is_master(name) && !transaction.is_changing(name) && is_direct(name);
        let shard = topology.members.iter().filter(|(_, it)| it.shard == topology.shard_of(&self.node));
        let staying = shard.filter(|(name, member)| member.reachable && stays(name)).count();
        // The master's count doesn't distinguish this server from the others, so it is expected too.
        let expected = staying + usize::from(is_direct(&self.node));
        let Some(followers) = status.followers.filter(|it| staying > 0 && *it < expected) else {
            return Ok(());
        };
        let why = format!("only {followers} of {expected} replicas receive the stream of {master}");
        self.delay_stop(Cause::Other(why), WAIT_MAX.min(transaction.strategy.step_time_max / 4), context, run)
    }
}
