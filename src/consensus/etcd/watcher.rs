//! Keeps the local copies of the etcd keys up to date by reading the keys and then watching them. Starts over whenever a watch
//! fails.

use std::{sync::Arc, time::Duration};

use segue_base::log_throttle::LogThrottle;
use tokio::{sync::watch, time::sleep};

use super::{
    RETRY_INTERVAL,
    cache::{KeyCache, Watched},
    gateway::{Channel, Gateway, GatewayError, ResponseStream},
    jitter,
    messages::{CountRequest, Event, EventKind, RangeRequest, WatchRequest, WatchResponse},
    replica::{Replica, Unreadable, VersionedState},
};
use crate::StateMachine;

/// Maximum delay, per cluster member, before a sidecar in a large cluster fetches a non-urgent update of the agreed state.
/// Scaling the delay with the cluster size limits etcd to sending about 200 copies of the state per second.
const STATE_PAUSE_PER_MEMBER: Duration = Duration::from_millis(10);
/// Maximum jitter added to the retry delay, per cluster member, so that sidecars don't all reconnect at once.
const RETRY_SPREAD_PER_MEMBER: Duration = Duration::from_millis(1);
/// Polling interval for the number of sidecars connected to etcd. It is used only by sidecars that don't watch the status
/// reports.
const COUNT_PERIOD: Duration = Duration::from_secs(8);

pub(super) struct Watcher<M: StateMachine> {
    pub cache: Arc<KeyCache>,
    pub replica: Arc<Replica<M>>,
    pub gateway: Arc<Gateway>,
    pub log_throttle: LogThrottle,
}

/// Why a watch stopped.
#[derive(Debug, thiserror::Error)]
pub(super) enum WatchError {
    #[error(transparent)]
    Gateway(#[from] GatewayError),
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// etcd has compacted revisions that the watch still needed. This is normal, and rereading all keys recovers from it.
    #[error("etcd has compacted the revisions before {0}")]
    Compacted(i64),
    #[error("{0}")]
    Cancelled(String),
    #[error("another endpoint is in use now")]
    EndpointChanged,
    #[error("another sidecar has written the log meanwhile")]
    Overtaken,
}

/// A stream of change events for a key range.
pub(super) struct Watch {
    lines: ResponseStream,
    gateway: Arc<Gateway>,
    endpoint_changes: watch::Receiver<usize>,
}

impl Watch {
    /// Returns the next batch of events. Cancel safe: no events are lost if the future is dropped.
    pub async fn next(&mut self) -> Result<Vec<Event>, WatchError> {
        let response: WatchResponse = tokio::select! {
            line = self.lines.next() => line?,
            _ = self.endpoint_changes.changed() => return Err(WatchError::EndpointChanged),
        };
        self.gateway.history.observe(response.header.revision.0);
        if response.compact_revision.0 > 0 {
            return Err(WatchError::Compacted(response.compact_revision.0));
        }
        if response.canceled {
            let reason = format!("{} has ended the watch: {}", self.lines.endpoint(), response.cancel_reason);
            return Err(WatchError::Cancelled(reason));
        }
        Ok(response.events)
    }
}

impl<M: StateMachine> Watcher<M> {
    pub async fn run(self: Arc<Self>) {
        // The state may be that of another cluster with the same names.
        self.cache.admitted().await;
        tokio::join!(self.keep_state(), self.keep_leader(), self.keep_nodes());
    }

    /// Starts a watch. Callers must read a range first, because a read renews an expired token and detects a restore, while a
    /// watch does neither.
    pub async fn watch(&self, channel: Channel, request: &WatchRequest) -> Result<Watch, WatchError> {
        let endpoint_changes = self.gateway.endpoint_changes();
        let lines = channel.stream("/v3/watch", request).await?;
        Ok(Watch { lines, gateway: self.gateway.clone(), endpoint_changes })
    }

    /// Logs a failure and its consequence, then waits before the next attempt.
    pub async fn pause_after(&self, error: &WatchError, consequence: &str) {
        if matches!(error, WatchError::Compacted(_) | WatchError::EndpointChanged | WatchError::Overtaken) {
            tracing::debug!("reading from etcd again: {error}");
        } else if let Some(unsaid) = self.log_throttle.allow(&error.to_string(), std::time::Instant::now()) {
            tracing::warn!(unsaid, "{consequence}: {error}");
        }
        sleep(RETRY_INTERVAL + jitter(self.cache.for_each_member(RETRY_SPREAD_PER_MEMBER))).await;
    }

    async fn lose(&self, watched: Watched, error: &WatchError) {
        self.cache.set_watched(watched, false);
        self.pause_after(error, "this sidecar receives no changes from etcd now").await;
    }

    async fn keep_state(&self) {
        let mut resumes = false;
        loop {
            let ended = self.follow_state(resumes).await;
            // An etcd that was too busy to answer must not have to send the snapshot to all sidecars.
            resumes = matches!(ended, Err(WatchError::Gateway(_) | WatchError::EndpointChanged));
            if let Err(error) = ended {
                self.lose(Watched::State, &error).await;
            }
        }
    }

    /// Watches the agreed state until it has to be reloaded. If `resumes` is set and the state is stored as a log, continues from
    /// the last applied batch.
    async fn follow_state(&self, resumes: bool) -> Result<(), WatchError> {
        let mut channel = self.gateway.channel();
        let keys = self.cache.keys();
        // A restored log lacks the last applied batch, even if its revision has caught up.
        let last_batch = RangeRequest::one(&keys.batch(self.replica.base().position));
        let last_batch = CountRequest { range: last_batch, count_only: true };
        if !(resumes && self.replica.base().has_log() && channel.range(&last_batch).await?.count.0 > 0) {
            let all = channel.range(&keys.agreed()).await?;
            self.replica.load(all.header.revision.0, &all.kvs)?;
        }
        let request = {
            let base = self.replica.base();
            let request = WatchRequest::after(keys.changes(), base.revision);
            if base.has_log() { request.without_deletions() } else { request }
        };
        let mut watch = self.watch(channel, &request).await?;
        self.cache.set_watched(Watched::State, true);
        loop {
            let events = watch.next().await?;
            let has_changed = !events.is_empty();
            for event in events {
                if !self.replica.apply_event(event)? {
                    return Ok(());
                }
            }
            if has_changed && self.cache.is_large() && !needs_each_change(&self.replica.base()) {
                break;
            }
        }
        drop(watch);
        tokio::select! {
            () = sleep(jitter(self.cache.for_each_member(STATE_PAUSE_PER_MEMBER))) => {}
            _ = self.replica.wait_for(needs_each_change) => {}
            () = self.cache.until_elected(true) => {}
        }
        Ok(())
    }

    async fn keep_leader(&self) {
        loop {
            let Err(error) = self.follow_leader().await;
            self.lose(Watched::Leader, &error).await;
        }
    }

    async fn follow_leader(&self) -> Result<!, WatchError> {
        let mut channel = self.gateway.channel();
        let range = RangeRequest::one(&self.cache.keys().leader());
        let mut found = channel.range(&range).await?;
        self.cache.refresh_leader(found.header.revision.0, found.kvs.pop());
        self.cache.set_watched(Watched::Leader, true);
        let mut watch = self.watch(channel, &WatchRequest::after(range, found.header.revision.0)).await?;
        loop {
            for Event { kind, kv } in watch.next().await? {
                self.cache.refresh_leader(kv.mod_revision.0, (kind == EventKind::Put).then_some(kv));
            }
        }
    }

    /// Watches the reports of all nodes. In a large cluster, only the leader does this.
    async fn keep_nodes(&self) {
        let is_large = self.cache.is_large();
        loop {
            if is_large {
                tokio::select! {
                    biased;
                    () = self.cache.until_elected(true) => {}
                    () = self.count_nodes() => {}
                }
            }
            tokio::select! {
                Err(error) = self.follow_nodes() => self.lose(Watched::Nodes, &error).await,
                () = self.cache.until_elected(false), if is_large => {}
            }
            if is_large {
                self.cache.unfollow_nodes();
            }
        }
    }

    async fn follow_nodes(&self) -> Result<!, WatchError> {
        let mut channel = self.gateway.channel();
        let range = self.cache.keys().nodes();
        let all = channel.range(&range).await?;
        self.cache.follow_nodes(all.kvs);
        let mut watch = self.watch(channel, &WatchRequest::after(range, all.header.revision.0)).await?;
        loop {
            self.cache.apply_node_events(watch.next().await?);
        }
    }

    async fn count_nodes(&self) {
        let mut channel = self.gateway.channel();
        let request = CountRequest { range: self.cache.keys().nodes(), count_only: true };
        loop {
            match channel.range(&request).await {
                Ok(answer) => self.cache.set_connected(usize::try_from(answer.count.0).unwrap_or_default()),
                Err(error) => tracing::debug!("cannot count the sidecars in etcd: {error}"),
            }
            sleep(COUNT_PERIOD).await;
        }
    }
}

fn needs_each_change<M: StateMachine>(base: &VersionedState<M>) -> bool {
    base.has_log() || base.state.is_urgent()
}
