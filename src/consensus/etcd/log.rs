//! Log maintenance by the leader: appends proposals in batches, and compacts old batches into a snapshot.
//!
//! Every write is a compare-and-swap, so a sidecar that wrongly believes it is the leader can do no harm.

use std::{mem, sync::Arc, time::Duration};

use bytes::Bytes;
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use super::{
    gateway::Channel,
    keys::Key,
    messages::{Base64Bytes, Compare, KeyValue, RangeRequest, RequestOp, TxnRequest, WatchRequest},
    replica::{SnapshotHead, VersionedState, read},
    watcher::{WatchError, Watcher},
};
use crate::StateMachine;

/// Maximum size of a log entry or snapshot part. An entry of this size still fits in one etcd request when added to a full batch.
pub(super) const VALUE_BYTES_MAX: usize = 1 << 20;
/// Size at which a batch is written without waiting for further proposals.
const BATCH_BYTES_FULL: usize = 256 << 10;
/// Minimum interval between batches of log entries, per cluster member. Every member receives every batch, so scaling the
/// interval with the cluster size caps etcd's log traffic at 10,000 messages per second.
const BATCH_PAUSE_PER_MEMBER: Duration = Duration::from_micros(100);
/// Log size at which the log is compacted into a snapshot.
const LOG_BYTES_MAX: u64 = 512 << 10;

pub(super) struct LogKeeper<M: StateMachine>(pub Arc<Watcher<M>>);

/// Writes one etcd key with compare-and-swap. A write succeeds only if the log hasn't been replaced and nobody else has modified
/// `key`.
struct Writer {
    channel: Channel,
    same_log: Compare,
    key: Base64Bytes,
    mod_revision: i64,
}

impl Writer {
    /// Atomically runs the `success` operations and sets the writer's key to `value`.
    async fn write(&mut self, value: String, mut success: Vec<RequestOp>) -> Result<(), WatchError> {
        success.push(RequestOp::put(self.key.clone(), value));
        let compare = vec![self.same_log.clone(), Compare::mod_revision(&self.key, self.mod_revision)];
        let transaction = TxnRequest { compare, success, failure: Vec::new() };
        let done = self.channel.transact(&transaction).await?;
        if !done.succeeded {
            return Err(WatchError::Overtaken);
        }
        self.mod_revision = done.header.revision.0;
        Ok(())
    }
}

impl<M: StateMachine> LogKeeper<M> {
    pub async fn run(self) {
        loop {
            self.0.cache.until_elected(true).await;
            tokio::select! {
                () = self.keep_appending() => {}
                () = self.keep_short() => {}
                () = self.0.cache.until_elected(false) => {}
            }
        }
    }

    async fn keep_appending(&self) {
        loop {
            let begun = self.0.replica.wait_for(VersionedState::has_log).await.mod_revision;
            let Err(error) = self.append(begun).await;
            self.0.pause_after(&error, "the leader can't append to the log in etcd now").await;
        }
    }

    /// Appends each proposal exactly once, in the order etcd received them, to the log that was started at revision `begun`.
    async fn append(&self, begun: i64) -> Result<!, WatchError> {
        let mut channel = self.0.gateway.channel();
        let keys = self.0.cache.keys();
        let all = channel.range(&keys.proposals()).await?;
        let last = all.kvs.iter().find(|kv| keys.key(&kv.key) == Some(Key::Position));
        let mut position = last.map_or(Ok(0), |kv| read::<i64>(kv, &kv.value.0))?.max(begun);
        let mut writer = self.writer(begun, keys.position(), last.map_or(0, |kv| kv.mod_revision.0));
        let request = WatchRequest::after(keys.proposals(), all.header.revision.0).without_deletions();
        let mut watch = self.0.watch(channel, &request).await?;
        let mut waiting = all.kvs;
        waiting.sort_by_key(|kv| kv.mod_revision.0);
        let mut waiting = waiting.into_iter();
        let mut batch = Vec::new();
        let mut due = Instant::now();
        loop {
            if batch.len() < BATCH_BYTES_FULL {
                if let Some(kv) = waiting.next() {
                    if kv.mod_revision.0 > position && self.add(&mut batch, &kv) {
                        position = kv.mod_revision.0;
                    }
                    continue;
                }
                tokio::select! {
                    // Proposals that have arrived already belong in this batch.
                    biased;
                    events = watch.next() => {
                        waiting = events?.into_iter().map(|event| event.kv).collect::<Vec<_>>().into_iter();
                        continue;
                    }
                    () = sleep_until(due), if !batch.is_empty() => {}
                }
            }
            batch.push(b']');
            writer
                .write(
                    position.to_string(),
                    vec![RequestOp::put(keys.batch(position), mem::take(&mut batch))],
                )
                .await?;
            due = Instant::now() + self.0.cache.for_each_member(BATCH_PAUSE_PER_MEMBER);
        }
    }

    /// Appends a proposal to a batch's JSON as `[position, node, entry]`. Returns false if `kv` is not a valid proposal.
    fn add(&self, batch: &mut Vec<u8>, kv: &KeyValue) -> bool {
        let Some(Key::Proposal(node)) = self.0.cache.keys().key(&kv.key) else { return false };
        // In the log, such an entry would stop all sidecars.
        if kv.value.0.len() > VALUE_BYTES_MAX || serde_json::from_slice::<M::Entry>(&kv.value.0).is_err() {
            if let Some(unsaid) = self.0.log_throttle.allow("proposal", std::time::Instant::now()) {
                tracing::warn!(
                    node,
                    unsaid,
                    "a proposal in etcd is unreadable or too large, and is not agreed on"
                );
            }
            return false;
        }
        batch.push(if batch.is_empty() { b'[' } else { b',' });
        batch.extend_from_slice(format!("[{},{},", kv.mod_revision.0, json!(node)).as_bytes());
        batch.extend_from_slice(&kv.value.0);
        batch.push(b']');
        true
    }

    async fn keep_short(&self) {
        let mut due_bytes = LOG_BYTES_MAX;
        loop {
            let base = self.0.replica.wait_for(|base| base.has_log() && base.log_bytes >= due_bytes).await;
            match self.save(&base).await {
                Ok(()) => due_bytes = base.log_bytes.saturating_add(LOG_BYTES_MAX),
                Err(error) => {
                    self.0.pause_after(&error, "the leader can't shorten the log in etcd now").await
                }
            }
        }
    }

    /// Stores a snapshot of the agreed state in etcd, one part per request. The final request activates the new snapshot, and
    /// deletes the old one along with the log batches that are now redundant.
    async fn save(&self, base: &VersionedState<M>) -> Result<(), WatchError> {
        let keys = self.0.cache.keys();
        let found = self.0.gateway.channel().range(&RangeRequest::one(&keys.snapshot())).await?.kvs.pop();
        let found = found.ok_or_else(|| self.0.replica.missing_snapshot())?;
        let old: SnapshotHead = read(&found, &found.value.0)?;
        if old.position >= base.position {
            return Ok(());
        }
        let state = serde_json::to_vec(&*base.state)
            .map_err(|error| WatchError::Cancelled(format!("cannot encode the agreed state: {error}")))?;
        let mut writer = self.writer(base.mod_revision, keys.snapshot(), found.mod_revision.0);
        let unfinished = RequestOp::delete(keys.part(old.id.saturating_add(1), 0), keys.part(i64::MAX, 0));
        writer.write(json!(old).to_string(), vec![unfinished]).await?;
        let new = SnapshotHead { id: writer.mod_revision, position: base.position };
        for (number, part) in state.chunks(VALUE_BYTES_MAX).enumerate() {
            let put = RequestOp::put(keys.part(new.id, number), Bytes::copy_from_slice(part));
            writer.write(json!(old).to_string(), vec![put]).await?;
        }
        let replaced = vec![
            RequestOp::delete(keys.part(0, 0), keys.part(new.id, 0)),
            RequestOp::delete(keys.batch(0), keys.batch(new.position.saturating_add(1))),
        ];
        writer.write(json!(new).to_string(), replaced).await
    }

    fn writer(&self, begun: i64, key: Base64Bytes, mod_revision: i64) -> Writer {
        let same_log = Compare::mod_revision(&self.0.cache.keys().state(), begun);
        Writer { channel: self.0.gateway.channel(), same_log, key, mod_revision }
    }
}
