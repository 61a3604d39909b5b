//! Keeps this sidecar's lease alive, publishes its status report under that lease, and campaigns for leadership when there is no
//! leader.

use std::{path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use segue_base::{atomic_file, log_throttle::LogThrottle};
use segue_core::PeerName;
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval, sleep, sleep_until, timeout},
};

use super::{
    RETRY_INTERVAL,
    cache::{KeyCache, Lease},
    duplicate_id::DuplicateId,
    gateway::{Channel, Gateway, GatewayError, code},
    messages::{
        Base64Bytes, Compare, Int64Text, KeyValue, LeaseGrantRequest, LeaseIdRequest, LeaseResponse,
        LeaseRevokeResponse, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
    },
};

/// Minimum interval between status reports, because etcd keeps every version of a key until its history is compacted.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which an unchanged report is rewritten, so that the leader can see that it is still current.
const REPORT_REPEAT_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for revoking the lease. If revocation times out, the lease is left to expire.
const REVOKE_TIME_MAX: Duration = Duration::from_secs(1);
/// Number of renewals per lease TTL, so that the lease survives one or two failed renewals.
const RENEWALS_PER_LEASE: u32 = 3;

/// File that stores the ID of this node's most recent lease.
const LEASE_FILE: &str = "etcd-lease.json";

pub(super) struct LeaseKeeper {
    own: PeerName,
    directory: PathBuf,
    /// IDs of this sidecar's current and previous etcd lease. This node's key may still be attached to the previous lease, for
    /// example after a crash.
    own_leases: [Option<i64>; 2],
    cache: Arc<KeyCache>,
    gateway: Arc<Gateway>,
    channel: Channel,
    /// Requested lease TTL. etcd only supports whole seconds.
    lease_time: Duration,
    own_report: watch::Receiver<Bytes>,
    last_written: Option<WrittenReport>,
    /// Revision of this node's key when it was last read or written, or 0 if the key does not exist.
    key_revision: i64,
    /// Another sidecar with the same node ID, if one was seen holding this node's etcd key.
    duplicate_id: Option<DuplicateId>,
    log_throttle: LogThrottle,
}

struct WrittenReport {
    body: Bytes,
    at: Instant,
}

impl LeaseKeeper {
    pub fn new(
        directory: PathBuf,
        cache: Arc<KeyCache>,
        gateway: Arc<Gateway>,
        own_report: watch::Receiver<Bytes>,
    ) -> Self {
        let channel = gateway.channel();
        let lease_time = gateway.settings().lease;
        let last_lease = atomic_file::read_json_or_log(
            &directory.join(LEASE_FILE),
            "the last lease in etcd is unknown: after a crash, this sidecar takes part once that lease has ended",
        );
        Self {
            own: cache.own().clone(),
            directory,
            own_leases: [last_lease, None],
            cache,
            gateway,
            channel,
            lease_time,
            own_report,
            last_written: None,
            key_revision: 0,
            duplicate_id: None,
            log_throttle: LogThrottle::default(),
        }
    }

    pub async fn run(mut self) {
        loop {
            let Err(error) = self.maintain().await;
            if let Some(unsaid) = self.log_throttle.allow(&error.to_string(), std::time::Instant::now()) {
                tracing::warn!(unsaid, "this sidecar can't renew its lease in etcd now: {error}");
            }
            if !self.cache.is_admitted() {
                self.cache.exclude(error.into());
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Renews the lease, publishes new reports and campaigns for leadership, until a request fails.
    async fn maintain(&mut self) -> Result<!, GatewayError> {
        let mut renewals = interval(self.lease_time / RENEWALS_PER_LEASE);
        renewals.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let not_before =
                self.last_written.as_ref().map_or_else(Instant::now, |last| last.at + REPORT_INTERVAL);
            tokio::select! {
                _ = renewals.tick() => self.keep_alive().await?,
                () = next_report(&mut self.own_report, not_before) => self.publish_report().await?,
                () = self.cache.leader_missing.notified() => self.campaign().await?,
            }
        }
    }

    async fn keep_alive(&mut self) -> Result<(), GatewayError> {
        let Some(lease) = self.cache.lease() else { return self.grant().await };
        let requested_at = Instant::now();
        let request = LeaseIdRequest { id: Int64Text(lease.id) };
        let renewed: LeaseResponse = self.channel.call_line("/v3/lease/keepalive", &request).await?;
        let Some(time) = time_to_live(&renewed) else {
            self.cache.set_lease(None);
            return self.grant().await;
        };
        self.cache.set_lease(Some(Lease { id: lease.id, until: requested_at + time }));
        if !self.cache.is_admitted() {
            self.publish_report().await?;
        }
        self.campaign().await
    }

    async fn grant(&mut self) -> Result<(), GatewayError> {
        let requested_at = Instant::now();
        let seconds = i64::try_from(self.lease_time.as_secs()).unwrap_or(i64::MAX);
        let granted: LeaseResponse =
            self.channel.call("/v3/lease/grant", &LeaseGrantRequest { ttl: Int64Text(seconds) }).await?;
        let until = requested_at + time_to_live(&granted).unwrap_or_default();
        self.cache.set_lease(Some(Lease { id: granted.id.0, until }));
        self.own_leases = [Some(granted.id.0), self.own_leases[0]];
        self.remember_lease(granted.id.0);
        self.last_written = None;
        self.publish_report().await?;
        self.campaign().await
    }

    fn remember_lease(&self, id: i64) {
        let file = self.directory.join(LEASE_FILE);
        if let Err(error) = atomic_file::write_json_unsynced(&self.directory, &file, &id) {
            let file = file.display();
            tracing::warn!(%error, %file, "the lease in etcd can't be noted: after a crash, this sidecar takes part once it has ended");
        }
    }

    async fn publish_report(&mut self) -> Result<(), GatewayError> {
        let Some(lease) = self.cache.lease() else { return Ok(()) };
        let body = self.own_report.borrow_and_update().clone();
        let is_current =
            |last: &WrittenReport| last.body == body && last.at.elapsed() < REPORT_REPEAT_INTERVAL;
        if self.last_written.as_ref().is_some_and(is_current) {
            return Ok(());
        }
        let at = Instant::now();
        let result = self.write_key(&body, lease.id).await;
        match &result {
            Ok(true) => self.last_written = Some(WrittenReport { body, at }),
            Ok(false) => {}
            // Writes the same report again, because the next one may come late.
            Err(_) => self.own_report.mark_changed(),
        }
        result.map(drop)
    }

    /// Writes this node's key unless another sidecar holds it. Returns whether the key was written.
    async fn write_key(&mut self, report: &Bytes, lease: i64) -> Result<bool, GatewayError> {
        let key = self.cache.keys().node(&self.own);
        let may_write = !self.duplicate_id.as_ref().is_some_and(|other| other.keeps_key(Instant::now()));
        loop {
            let value = Base64Bytes(report.clone());
            let put = RequestOp::RequestPut(PutRequest { key: key.clone(), value, lease: Int64Text(lease) });
            let compare = vec![Compare::mod_revision(&key, self.key_revision)];
            let find = vec![RequestOp::RequestRange(RangeRequest::one(&key))];
            let success = if may_write { vec![put] } else { Vec::new() };
            let Some(done) = self.transact(compare, success, find).await? else { return Ok(false) };
            if done.succeeded {
                if may_write {
                    (self.key_revision, self.duplicate_id) = (done.header.revision.0, None);
                    self.cache.admit();
                }
                return Ok(may_write);
            }
            match done.found() {
                Some(found) if !self.own_leases.contains(&Some(found.lease.0)) => {
                    self.stand_back(&found).await;
                    return Ok(false);
                }
                found => self.key_revision = found.map_or(0, |found| found.mod_revision.0),
            }
        }
    }

    /// Withdraws from the cluster because another sidecar has written this node's key.
    async fn stand_back(&mut self, found: &KeyValue) {
        let duplicate_id = DuplicateId::seen(self.duplicate_id.take(), found, Instant::now());
        let why = duplicate_id.refusal(&String::from_utf8_lossy(&found.key.0));
        self.duplicate_id = Some(duplicate_id);
        if let Some(unsaid) = self.log_throttle.allow(&why.to_string(), std::time::Instant::now()) {
            tracing::warn!(unsaid, "this sidecar has dropped out of the mesh: {why}");
        }
        let had_key = self.cache.is_admitted();
        self.cache.exclude(why);
        if had_key {
            // The leadership may be on this lease.
            revoke(&self.cache, &self.gateway).await;
        }
    }

    /// Tries to become leader if there currently is none.
    async fn campaign(&mut self) -> Result<(), GatewayError> {
        let may_lead = self.cache.is_admitted() && self.cache.leader().is_none();
        let Some(lease) = self.cache.lease().filter(|_| may_lead) else { return Ok(()) };
        let key = self.cache.keys().leader();
        let put =
            PutRequest { key: key.clone(), value: self.own.to_string().into(), lease: Int64Text(lease.id) };
        let range = || RequestOp::RequestRange(RangeRequest::one(&key));
        let success = vec![RequestOp::RequestPut(put), range()];
        let compare = vec![Compare::mod_revision(&key, 0)];
        if let Some(done) = self.transact(compare, success, vec![range()]).await? {
            self.cache.refresh_leader(done.header.revision.0, done.found());
        }
        Ok(())
    }

    /// Runs a transaction. Returns `None` if the lease has expired, in which case the next renewal requests a new lease.
    async fn transact(
        &mut self,
        compare: Vec<Compare>,
        success: Vec<RequestOp>,
        failure: Vec<RequestOp>,
    ) -> Result<Option<TxnResponse>, GatewayError> {
        match self.channel.transact(&TxnRequest { compare, success, failure }).await {
            Err(error) if error.is(code::NOT_FOUND) => {
                self.cache.set_lease(None);
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}

/// Revokes this sidecar's lease, so that the other sidecars don't have to wait for it to expire.
pub(super) async fn revoke(cache: &KeyCache, gateway: &Arc<Gateway>) {
    let Some(lease) = cache.lease() else { return };
    cache.set_lease(None);
    let mut channel = gateway.channel();
    let request = LeaseIdRequest { id: Int64Text(lease.id) };
    match timeout(REVOKE_TIME_MAX, channel.call::<LeaseRevokeResponse>("/v3/lease/revoke", &request)).await {
        Ok(Ok(_)) => {}
        Ok(Err(error)) => tracing::debug!("cannot revoke the lease; it will expire: {error}"),
        Err(_) => tracing::debug!("revoking the lease took too long; it will expire"),
    }
}

/// Returns a lease's remaining TTL, or `None` if it has expired.
fn time_to_live(lease: &LeaseResponse) -> Option<Duration> {
    u64::try_from(lease.ttl.0).ok().filter(|seconds| *seconds > 0).map(Duration::from_secs)
}

/// Waits for a new report, returning no earlier than `not_before`. Cancel safe: if the future is dropped, the report still counts
/// as new.
async fn next_report(own_report: &mut watch::Receiver<Bytes>, not_before: Instant) {
    sleep_until(not_before).await;
    if own_report.changed().await.is_err() {
        // The sender is gone, so there will be no further report.
        std::future::pending().await
    }
}
