//! The finalize step: reconnects this node's replication links, so that they carry the new release.
//!
//! Replicas reconnect a batch at a time. One that counts by a replication ID of its own needs a full resync then, and
//! neither should the master serve all of these at once, nor clients miss all replicas at once.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use segue_core::PeerName;
use segue_relay::ReplicationStatus;
use segue_store::cause::StepError;

use super::{
    Agent,
    steps::{StepContext, StepRun},
};

/// Time without a link here after which a replica is not expected back. A server notices the end of its link sooner, and tries
/// again every second.
const ABSENT_TIME_MAX: Duration = Duration::from_secs(5);

/// Replicas that were told to reconnect and are not in sync yet. One that has not told its address has no name.
pub type Reconnecting = BTreeMap<Option<PeerName>, Reconnect>;

pub struct Reconnect {
    told_at: Instant,
    absent_since: Option<Instant>,
}

impl Reconnect {
    /// Notes whether the replica has a link here, and returns whether it has had none for [`ABSENT_TIME_MAX`].
    fn has_left(&mut self, is_linked: bool, now: Instant) -> bool {
        self.absent_since = (!is_linked).then(|| self.absent_since.unwrap_or(now));
        self.absent_since.is_some_and(|since| now.duration_since(since) >= ABSENT_TIME_MAX)
    }
}

impl Agent {
    pub(super) async fn finalize(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        self.environment.unpin(format!("upgrade transaction {}", context.transaction.id)).await;
        let strategy = &context.transaction.strategy;
        let replication = self.environment.replication_status();
        let mut reconnecting = self.reconnecting.lock().await;
        for replica in reconnecting.keys().cloned().collect::<Vec<_>>() {
            let Some(reconnect) = reconnecting.get_mut(&replica) else { continue };
            if self.is_reconnected(context, &replication, &replica, reconnect).await {
                reconnecting.remove(&replica);
            } else if self.clock.since(reconnect.told_at) >= strategy.gate_time_max {
                tracing::warn!(
                    replica = replica.as_deref(),
                    gate_time_max = ?strategy.gate_time_max,
                    "a replica has not reconnected in time: the upgrade continues with the next ones"
                );
                reconnecting.remove(&replica);
            }
        }
        let outdated = replication.links.iter().filter(|link| link.outdated).map(|link| link.replica.clone());
        let mut left: BTreeSet<_> = outdated.filter(|replica| !reconnecting.contains_key(replica)).collect();
        while reconnecting.len() < strategy.batch
            && let Some(replica) = left.pop_first()
        {
            self.environment.reconnect_replica(replica.clone());
            reconnecting.insert(replica, Reconnect { told_at: self.clock.now(), absent_since: None });
        }
        if reconnecting.is_empty() {
            // There is no rollback from here, so a failure must not hold the others up. It is retried in the background.
            run.output.extend(self.persist_role(&context.transaction, true).await.err());
            return Ok(());
        }
        let names: Vec<_> =
            reconnecting.keys().map(|replica| replica.as_deref().unwrap_or("a replica")).collect();
        let more = if left.is_empty() {
            String::new()
        } else {
            format!(", and {} more must reconnect afterwards", left.len())
        };
        Err(StepError::not_yet(format!("the link of {} is reconnecting{more}", names.join(", "))))
    }

    /// Returns whether a replica's links are up to date and its server is in sync again. It need not come back here: the master
    /// may have moved, also to that replica, and one outside the deployment may have stopped.
    async fn is_reconnected(
        &self,
        context: &StepContext,
        replication: &ReplicationStatus,
        replica: &Option<PeerName>,
        reconnect: &mut Reconnect,
    ) -> bool {
        let links: Vec<_> = replication.links.iter().filter(|link| link.replica == *replica).collect();
        let has_left = reconnect.has_left(!links.is_empty(), self.clock.now());
        if links.is_empty() && !has_left || links.iter().any(|link| link.outdated || link.snapshot_under_way)
        {
            return false;
        }
        // The relay doesn't notice a snapshot on a link that it only copies, so the server is asked.
        let node = replica.as_ref().filter(|replica| context.transaction.nodes.contains_key(*replica));
        let status = match node.map(|replica| (replica, self.store_of(replica))) {
            Some((replica, _)) if *replica == self.node => context.driver.status().await,
            Some((_, Some(store))) => context.driver.status_of(&store).await,
            _ => {
                if has_left {
                    tracing::warn!(
                        replica = replica.as_deref(),
                        "a replica outside the deployment has not reconnected: the upgrade continues"
                    );
                }
                return true;
            }
        };
        status.is_ok_and(|status| (status.link_up || status.is_master) && !status.loading)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_has_left_only_after_an_unbroken_time_without_a_link() {
        let start = Instant::now();
        let mut reconnect = Reconnect { told_at: start, absent_since: None };
        let seen = [
            (0, true),
            (60, true),
            (61, false),
            (65, false),
            (66, true),
            (67, false),
            (71, false),
            (72, false),
        ];
        let left_at = seen.into_iter().find(|(after_s, is_linked)| {
            reconnect.has_left(*is_linked, start + Duration::from_secs(*after_s))
        });
        assert_eq!(left_at, Some((72, false)));
    }
}
