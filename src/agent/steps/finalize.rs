//! The finalize step, which reconnects this node's replication links so that they use the new release's formats.
//!
//! Replicas are reconnected in batches, because a replica with a separate replication ID needs a full sync afterwards. Batching
//! keeps the master from serving all those syncs at once, and keeps some replicas available to clients.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use segue_api::cause_code::CauseCode;
use segue_core::PeerName;
use segue_relay::ReplicationStatus;
use segue_store::cause::{Cause, StepError};

use super::{StepContext, StepRun, upkeep};

/// How long a replica may go without a link to this sidecar before it is considered gone. A server detects a closed link sooner
/// than this, and then retries every second.
const ABSENT_TIME_MAX: Duration = Duration::from_secs(5);

/// Replicas that were made to reconnect and are not yet back in sync. The key is `None` for a replica that has not announced its
/// address.
pub type Reconnecting = BTreeMap<Option<PeerName>, Reconnect>;

pub struct Reconnect {
    told_at: Instant,
    absent_since: Option<Instant>,
}

impl Reconnect {
    /// Records whether the replica is currently linked to this sidecar, and returns whether it has been absent for
    /// [`ABSENT_TIME_MAX`].
    fn has_left(&mut self, is_linked: bool, now: Instant) -> bool {
        self.absent_since = (!is_linked).then(|| self.absent_since.unwrap_or(now));
        self.absent_since.is_some_and(|since| now.duration_since(since) >= ABSENT_TIME_MAX)
    }
}

impl StepContext<'_> {
    pub(super) async fn finalize(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        self.node.relay.unpin(format!("upgrade transaction {}", self.transaction.id)).await;
        let strategy = &self.transaction.strategy;
        let replication = self.node.relay.replication_status();
        let mut reconnecting = self.steps.reconnecting.lock().await;
        for replica in reconnecting.keys().cloned().collect::<Vec<_>>() {
            let Some(reconnect) = reconnecting.get_mut(&replica) else { continue };
            if self.is_reconnected(&replication, &replica, reconnect).await {
                reconnecting.remove(&replica);
            } else if self.node.clock.since(reconnect.told_at) >= strategy.gate_time_max {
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
            self.node.relay.reconnect_replica(replica.clone());
            reconnecting.insert(replica, Reconnect { told_at: self.node.clock.now(), absent_since: None });
        }
        if reconnecting.is_empty() {
            // A host that was rebuilt with the old release must be upgraded again before the transaction completes.
            let own =
                self.driver.status().await.map_err(|error| StepError::NotYet(Cause::StoreSilent(error)))?;
            self.await_kept_writes(&own)?;
            if let Some(release) = self.node.release_of(&own) {
                self.await_registration(&release)?;
            }
            // There is no rollback from here, so a failure must not hold the others up. It is retried in the background.
            run.output.extend(upkeep::clean_up(self.node, &self.transaction).await.err());
            return Ok(());
        }
        let names: Vec<_> =
            reconnecting.keys().map(|replica| replica.as_deref().unwrap_or("a replica")).collect();
        let more = if left.is_empty() {
            String::new()
        } else {
            format!(", and {} more must reconnect afterwards", left.len())
        };
        Err(StepError::waits(
            CauseCode::RECONNECTING,
            format!("the link of {} is reconnecting{more}", names.join(", ")),
        ))
    }

    /// Returns whether a replica is back in sync and no longer has any link that uses the old release's formats. It doesn't have
    /// to reconnect to this sidecar: the master role may have moved, possibly to that very replica, and a replica outside the
    /// deployment may have been stopped.
    async fn is_reconnected(
        &self,
        replication: &ReplicationStatus,
        replica: &Option<PeerName>,
        reconnect: &mut Reconnect,
    ) -> bool {
        let links: Vec<_> = replication.links.iter().filter(|link| link.replica == *replica).collect();
        let has_left = reconnect.has_left(!links.is_empty(), self.node.clock.now());
        if links.is_empty() && !has_left || links.iter().any(|link| link.outdated || link.snapshot_under_way)
        {
            return false;
        }
        // The relay doesn't notice a snapshot on a link that it only copies, so the server is asked.
        let node = replica.as_ref().filter(|replica| self.transaction.nodes.contains_key(*replica));
        let status = match node.map(|replica| (replica, self.node.store_of(replica))) {
            Some((replica, _)) if *replica == self.node.name => self.driver.status().await,
            Some((_, Some(store))) => self.driver.status_of(&store).await,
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
