//! Delays stopping a server until the other replicas are receiving the master's stream.
//!
//! Right after a switchover, they still replicate from the old master, and after a full sync the master may hold back its stream
//! for a while. During that window, this server may be the only replica with the latest writes, and the only one that allows the
//! master to accept writes.

use std::time::Duration;

use segue_core::PeerName;
use segue_store::cause::{Cause, StepError};

use super::{
    Agent,
    steps::{StepContext, StepRun},
};

/// Maximum wait before the server is stopped regardless, since a rollback must make progress. Repointing a replica takes up to a
/// second, and one older than 6.2 needs another second to connect and a third to acknowledge.
const WAIT_MAX: Duration = Duration::from_secs(5);

impl Agent {
    /// Makes the step wait if this node's server is down and the node recorded as master has become a replica. This node's server
    /// may have been promoted before it crashed, in which case it holds the latest writes.
    pub(super) async fn await_return(&self, context: &StepContext) -> Result<(), StepError> {
        let master = context.transaction.topology.master_of(&self.node);
        let Some(master) = master.filter(|master| **master != self.node) else { return Ok(()) };
        match self.probe(&*context.driver, master).await {
            Some(status) if !status.is_master => Err(StepError::not_yet(format!(
                "the server is down and may have the latest writes, because {master} is no longer master"
            ))),
            _ => Ok(()),
        }
    }

    /// Waits until this node's master is serving and all replicas that remain running are streaming directly from it.
    pub(super) async fn await_followers(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let StepContext { transaction, .. } = context;
        let topology = &transaction.topology;
        let master = topology.master_of(&self.node).filter(|_| transaction.strategy.master_restart.is_none());
        let Some(master) = master.filter(|master| self.store_of(master).is_some()) else { return Ok(()) };
        let status = self.probe(&*context.driver, master).await;
        // Without a master, this server may have the only copy of the latest writes, and is about to be promoted.
        let status = status.filter(|status| status.is_master && !transaction.is_held(master));
        let status = status.ok_or_else(|| StepError::NotYet(Cause::NodeSilent(master.clone())))?;
        // The other replicas of the shard that stay up during this batch, whether or not they are in sync.
        let is_direct = |name: &PeerName| transaction.upstream_of(name) == Some(master);
        let stays =
            |name: &PeerName| !topology.is_master(name) && !transaction.is_changing(name) && is_direct(name);
        let shard =
            topology.members.iter().filter(|(_, member)| member.shard == topology.shard_of(&self.node));
        let staying = shard.filter(|(name, member)| member.reachable && stays(name)).count();
        let Some(followers) = status.followers.filter(|_| staying > 0) else { return Ok(()) };
        // The master's count doesn't distinguish this server from the others, so it is expected too.
        let expected = staying + usize::from(is_direct(&self.node));
        if followers >= expected {
            return Ok(());
        }
        let why = format!("only {followers} of {expected} replicas receive the stream of {master}");
        self.delay_stop(Cause::Other(why), WAIT_MAX.min(transaction.strategy.step_time_max / 4), context, run)
    }
}
