//! Applies proposed entries to the agreed state, one at a time.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use segue_core::PeerName;
use serde_json::json;
use tokio::{
    sync::{OwnedMutexGuard, mpsc, oneshot},
    time::{Instant, sleep_until, timeout_at},
};

use super::{
    cache::KeyCache,
    gateway::{Channel, GatewayError, code},
    jitter,
    log::VALUE_BYTES_MAX,
    messages::{Compare, Int64Text, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse},
    replica::{LOG_MARK, Replica, SnapshotHead, VersionedState},
};
use crate::{ProposeError, StateMachine};

/// Maximum size of the state as JSON. By default, etcd accepts requests of up to 1.5 MiB (`--max-request-bytes`), which leaves
/// some room for the rest of the request.
pub const STATE_BYTES_MAX: usize = 1_500_000;
/// Initial bound on the random backoff after a sidecar in a large cluster loses a compare-and-swap on the state. The bound grows
/// with each conflict, up to this duration times the number of members.
const BACKOFF_STEP: Duration = Duration::from_millis(20);
const BACKOFF_FACTOR: u32 = 4;

/// A request to the proposer, with the channel for its response.
pub(super) enum Request<M: StateMachine> {
    Propose(M::Entry, Deadline, oneshot::Sender<Result<M::Response, ProposeError>>),
    TransferLeadership(Deadline, oneshot::Sender<Result<(), ProposeError>>),
}

/// The deadline for a request to the proposer.
#[derive(Clone, Copy)]
pub(super) struct Deadline {
    pub at: Instant,
    /// The original timeout, for the error message.
    pub time_max: Duration,
}

pub(super) struct Proposer<M: StateMachine> {
    cache: Arc<KeyCache>,
    replica: Arc<Replica<M>>,
    channel: Channel,
    /// The expiry time of the current random backoff after a compare-and-swap conflict, and the upper bound that its length was
    /// drawn from. The backoff outlasts a request's deadline, because callers retry.
    backoff: Option<(Instant, Duration)>,
    /// Last known revision of this node's most recent log proposal.
    proposal_revision: i64,
}

impl Deadline {
    pub fn after(time_max: Duration) -> Self {
        Self { at: Instant::now() + time_max, time_max }
    }

    /// Awaits `work`, failing with a timeout error if it has not completed by the deadline.
    pub async fn limit<T>(
        self,
        work: impl Future<Output = Result<T, ProposeError>>,
    ) -> Result<T, ProposeError> {
        timeout_at(self.at, work).await.unwrap_or(Err(ProposeError::TimedOut(self.time_max)))
    }
}

impl<M: StateMachine> Proposer<M> {
    pub const fn new(cache: Arc<KeyCache>, replica: Arc<Replica<M>>, channel: Channel) -> Self {
        Self { cache, replica, channel, backoff: None, proposal_revision: 0 }
    }

    /// Handles requests until all senders are dropped. A response is discarded if its caller has stopped waiting.
    pub async fn run(mut self, mut requests: OwnedMutexGuard<mpsc::Receiver<Request<M>>>) {
        while let Some(request) = requests.recv().await {
            match request {
                Request::Propose(entry, deadline, answer) => {
                    drop(answer.send(deadline.limit(self.propose(entry)).await));
                }
                Request::TransferLeadership(deadline, answer) => {
                    drop(answer.send(deadline.limit(self.transfer_leadership()).await));
                }
            }
        }
    }

    /// Retries until the entry is committed. Only the deadline limits the retries, because each conflict means that another
    /// sidecar's entry succeeded, and hundreds of sidecars may propose at once.
    async fn propose(&mut self, entry: M::Entry) -> Result<M::Response, ProposeError> {
        self.cache.admission().await?;
        loop {
            if let Some((until, _)) = self.backoff.filter(|_| !self.replica.base().has_log()) {
                sleep_until(until).await;
                self.reload().await?;
            }
            let base = self.replica.base();
            let response = if base.has_log() {
                self.submit(&entry, base.mod_revision).await?
            } else {
                self.swap(&entry, &base).await?
            };
            if let Some(response) = response {
                self.backoff = None;
                return Ok(response);
            }
        }
    }

    /// Applies an entry to the state and stores the result with a compare-and-swap. Returns `None` if another sidecar changed the
    /// state first.
    async fn swap(
        &mut self,
        entry: &M::Entry,
        base: &VersionedState<M>,
    ) -> Result<Option<M::Response>, ProposeError> {
        let keys = self.cache.keys();
        let is_large = self.cache.is_large();
        let mut state = M::clone(&base.state);
        let response = state.apply(entry.clone());
        let mut stored = Bytes::from(encode(&state)?);
        let mut success = Vec::new();
        if is_large && state.allows_log() {
            let head = SnapshotHead::default();
            success.push(RequestOp::put(keys.snapshot(), json!(head).to_string()));
            success.push(RequestOp::put(keys.part(head.id, 0), stored));
            stored = LOG_MARK.into();
        }
        // If the entry changes nothing, the transaction only verifies that the state is current.
        let is_changed = stored != base.stored;
        if is_changed {
            success.push(RequestOp::put(keys.state(), stored.clone()));
        }
        let compare = vec![Compare::mod_revision(&keys.state(), base.mod_revision)];
        let failure = if is_large { Vec::new() } else { vec![RequestOp::RequestRange(keys.agreed())] };
        let done = self.transact(&TxnRequest { compare, success, failure }).await?;
        let revision = done.header.revision.0;
        if done.succeeded {
            if is_changed {
                self.replica.commit(revision, state, stored);
            }
            return Ok(Some(response));
        }
        if is_large {
            let limit = self.backoff.map_or(BACKOFF_STEP, |(_, limit)| limit.saturating_mul(BACKOFF_FACTOR));
            let limit = limit.min(self.cache.for_each_member(BACKOFF_STEP));
            self.backoff = Some((Instant::now() + jitter(limit), limit));
        } else {
            self.replica.load(revision, &done.all_found())?;
        }
        Ok(None)
    }

    /// Submits an entry for the leader to append, and waits until it appears in the log that was started at revision `begun`.
    /// Returns `None` if the proposal could not be stored.
    async fn submit(&mut self, entry: &M::Entry, begun: i64) -> Result<Option<M::Response>, ProposeError> {
        let json = serde_json::to_vec(entry)
            .map_err(|error| ProposeError::Failed(format!("cannot encode the entry: {error}")))?;
        if json.len() > VALUE_BYTES_MAX {
            let why = format!("the entry has {} bytes; expected at most {VALUE_BYTES_MAX} bytes", json.len());
            return Err(ProposeError::Failed(why));
        }
        let keys = self.cache.keys();
        let key = keys.proposal(self.cache.own());
        let transaction = TxnRequest {
            // The second comparison keeps a request that was given up from taking effect after a later one.
            compare: vec![
                Compare::mod_revision(&keys.state(), begun),
                Compare::mod_revision(&key, self.proposal_revision),
            ],
            failure: vec![RequestOp::RequestRange(RangeRequest::one(&key))],
            success: vec![RequestOp::put(key, json)],
        };
        let done = self.transact(&transaction).await?;
        if done.succeeded {
            self.proposal_revision = done.header.revision.0;
            return self
                .replica
                .response(self.proposal_revision)
                .await
                .ok_or(ProposeError::Stopped)
                .map(Some);
        }
        let found = done.found().map_or(0, |kv| kv.mod_revision.0);
        if found == self.proposal_revision {
            self.reload().await?;
        }
        self.proposal_revision = found;
        Ok(None)
    }

    async fn reload(&mut self) -> Result<(), ProposeError> {
        let all = self.channel.range(&self.cache.keys().agreed()).await?;
        Ok(self.replica.load(all.header.revision.0, &all.kvs)?)
    }

    /// Transfers leadership by writing another sidecar's name and lease to the leader key, so that the cluster is never without a
    /// leader.
    async fn transfer_leadership(&mut self) -> Result<(), ProposeError> {
        let Some(leader) = self.cache.leader().filter(|_| self.cache.leads()) else { return Ok(()) };
        if self.appoint_one_of(self.cache.successors(), leader.mod_revision).await? {
            return Ok(());
        }
        // The watch may not have delivered the keys of sidecars that have just joined.
        let stored = self.channel.range(&self.cache.keys().nodes()).await?;
        if self.appoint_one_of(self.cache.successors_in(&stored.kvs), leader.mod_revision).await? {
            return Ok(());
        }
        Err(ProposeError::Failed("no other sidecar is connected to etcd that could lead".to_owned()))
    }

    /// Replaces the leader key unless it has changed since `revision`. Returns false if the leases of all `successors` have expired.
    async fn appoint_one_of(
        &mut self,
        successors: Vec<(PeerName, i64)>,
        revision: i64,
    ) -> Result<bool, ProposeError> {
        let key = self.cache.keys().leader();
        for (name, lease) in successors {
            let put =
                PutRequest { key: key.clone(), value: name.to_string().into(), lease: Int64Text(lease) };
            let transaction = TxnRequest {
                compare: vec![Compare::mod_revision(&key, revision)],
                success: vec![RequestOp::RequestPut(put), RequestOp::RequestRange(RangeRequest::one(&key))],
                failure: vec![RequestOp::RequestRange(RangeRequest::one(&key))],
            };
            match self.channel.transact(&transaction).await {
                Ok(done) => {
                    self.cache.refresh_leader(done.header.revision.0, done.found());
                    return Ok(true);
                }
                Err(error) if error.is(code::NOT_FOUND) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(false)
    }

    async fn transact(&mut self, transaction: &TxnRequest) -> Result<TxnResponse, ProposeError> {
        self.channel.transact(transaction).await.map_err(|error| match error {
            GatewayError::Refused { endpoint, message, .. } if message.contains("too large") => {
                ProposeError::Failed(format!(
                    "{endpoint} refused the agreed state: {message}; run it with --max-request-bytes=1572864 or more"
                ))
            }
            error => error.into(),
        })
    }
}

fn encode(state: &impl StateMachine) -> Result<Vec<u8>, ProposeError> {
    let json = serde_json::to_vec(state)
        .map_err(|error| ProposeError::Failed(format!("cannot encode the agreed state: {error}")))?;
    if json.len() > STATE_BYTES_MAX {
        return Err(ProposeError::Failed(format!(
            "the agreed state would have {} bytes, but etcd only accepts requests of 1.5 MiB: expected at most \
             {STATE_BYTES_MAX} bytes",
            json.len()
        )));
    }
    Ok(json)
}
