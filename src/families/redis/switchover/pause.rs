//! Pauses writes on a master until its replica has received all of them.
//!
//! From Redis 6.2 on, a server can pause only writes, and resume them on request. An older server is configured to reject writes
//! instead ([`write_block`](super::write_block)). If that is impossible, it pauses all clients, including the sidecar, for a
//! fixed duration. When that pause expires, the server handles its connections oldest first, so a waiting write could run before
//! the sidecar's next command. To prevent that, the transaction that starts the pause also disconnects all other clients. Their
//! pending commands are dropped without a reply, and the sidecar's command runs first.

use std::{
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use segue_base::net::is_own_ip;
use segue_config::StoreAddress;
use segue_store::{driver::DriverError, switchover::Session};
use tokio::{
    net::lookup_host,
    time::{Instant, timeout},
};

use super::{
    super::connection::{StoreError, not_yet},
    POLL_PERIOD, RedisSession, StorePair, clients,
    write_block::WriteBlock,
};
use crate::info::{Info, ReplicaLine};

/// How long all clients are paused in the first switchover attempt on a server older than 6.2, which can neither pause only
/// writes nor lift a pause early.
const FULL_PAUSE_TIME: Duration = Duration::from_millis(100);
/// The longest that [`PauseBackoff`] pauses all clients of a server older than 6.2 after failed switchover attempts.
const FULL_PAUSE_TIME_MAX: Duration = Duration::from_millis(400);
/// How long all clients of a server older than 6.2 are paused if its replica has a different replication ID. The replica's
/// progress is then only visible through its ACKs, which it sends once a second.
const FULL_PAUSE_TIME_TO_ACKNOWLEDGE: Duration = Duration::from_millis(1500);
/// Interval at which a replica sends `REPLCONF ACK`.
const ACKNOWLEDGEMENT_PERIOD: Duration = Duration::from_secs(1);
/// How long before an expected ACK writes are paused, so that the ACK covers all of them.
const ACKNOWLEDGEMENT_LEAD: Duration = Duration::from_millis(40);
/// Interval between queries of the successor while writes are paused. It is usually only a few commands behind.
const CATCH_UP_POLL_PERIOD: Duration = Duration::from_millis(1);
/// Timeout for resolving a node's host name.
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(1);
/// Minimum time that must remain in a write pause before the master is demoted, so that `REPLICAOF` arrives before writes resume.
const PAUSE_LEFT_MIN: Duration = Duration::from_millis(50);

/// An active write pause on this node's server.
pub struct WritePause {
    started: Instant,
    until: Instant,
    /// Whether `REPLICAOF` has been sent to demote the server, after which writes no longer resume on their own.
    is_demoted: bool,
    /// Whether only writes are paused. If false, the server responds to no client at all during the pause.
    writes_only: bool,
    /// Set if the server rejects writes instead of pausing them, as servers older than 6.2 do.
    block: Option<WriteBlock>,
    /// Whether the replica has the same replication ID as the master, which makes their offsets comparable.
    same_replication_id: bool,
}

impl WritePause {
    /// Records that `REPLICAOF` is being sent to demote the server, and returns how much extra time to allow for the reply. A
    /// server older than 6.2 may not reply until its pause expires.
    pub fn begin_demotion(&mut self) -> Duration {
        self.is_demoted = true;
        if self.writes_only { Duration::ZERO } else { self.time_left() }
    }

    /// Returns how long clients have been blocked. For a pause that can't be lifted early, this is at least its full duration.
    pub fn time(&self) -> Duration {
        let elapsed = self.started.elapsed();
        let whole = self.until - self.started;
        let elapsed = if self.is_demoted { elapsed } else { elapsed.min(whole) };
        if self.writes_only { elapsed } else { elapsed.max(whole) }
    }

    pub const fn started(&self) -> Instant {
        self.started
    }

    /// Returns whether the server still responds to the sidecar during the pause.
    pub const fn is_answering(&self) -> bool {
        self.writes_only
    }

    pub fn time_left(&self) -> Duration {
        self.until.saturating_duration_since(Instant::now())
    }

    /// Returns true if enough of the pause is left to demote the server.
    pub fn is_long_enough(&self) -> bool {
        self.time_left() >= PAUSE_LEFT_MIN
    }
}

/// Extends the pause of a server older than 6.2 after each failed attempt.
#[derive(Default)]
pub struct PauseBackoff {
    failures: AtomicU32,
}

impl PauseBackoff {
    /// Returns the duration of the next pause. The attempt counts as failed until [`PauseBackoff::reset`] is called.
    fn next_pause(&self) -> Duration {
        let factor = 2_u32.saturating_pow(self.failures.fetch_add(1, Relaxed));
        FULL_PAUSE_TIME.saturating_mul(factor).min(FULL_PAUSE_TIME_MAX)
    }

    /// Resets the backoff after a successful attempt.
    pub fn reset(&self) {
        self.failures.store(0, Relaxed);
    }
}

/// A master's replication offset, together with the offsets that its replicas have acknowledged.
pub struct ReplicationPoint {
    replication_id: Option<String>,
    offset: Option<u64>,
    replicas: Vec<ReplicaLine>,
}

impl ReplicationPoint {
    pub fn of(master: &Info) -> Self {
        Self::between(master, master)
    }

    /// Combines a master's `INFO` from just before and just after its demotion. The replicas come from `before`, because a
    /// demoted server lists none, and the final offset comes from `after`. A replica that had already acknowledged that offset is
    /// fully caught up.
    pub fn between(before: &Info, after: &Info) -> Self {
        let replication_id = after.replication_id().map(str::to_owned);
        Self { replication_id, offset: after.offset(), replicas: before.replicas() }
    }
}

/// The addresses used to identify the successor in its master's replica list.
pub struct ReplicaAddresses {
    ips: Vec<String>,
    /// The host names and IP addresses of the other nodes.
    others: Vec<String>,
    port: u16,
    /// The address that the replica announces, or else the one that the sidecar uses to reach it.
    announced: StoreAddress,
}

impl ReplicaAddresses {
    pub async fn of(session: &mut RedisSession<'_>, dial: &StoreAddress) -> Self {
        let secondary = &mut session.connection;
        let store = &session.options.address;
        let directory = session.shared.directory;
        let peers = directory.names().into_iter().filter_map(|name| directory.store_of(&name));
        let others: Vec<_> = peers.filter(|other| other != store).collect();
        // If the ACL forbids this, the server most likely announces the port that it listens on.
        let announced_port =
            secondary.announced("replica-announce-port").await.and_then(|port| port.parse().ok());
        let announced_ip = secondary.announced("replica-announce-ip").await;
        let listen_port = secondary.replication_port().await;
        let port = announced_port.or(listen_port).unwrap_or(store.port());
        let host = announced_ip.as_deref().unwrap_or(store.host());
        let announced =
            StoreAddress::from_parts(host, &port.to_string()).unwrap_or_else(|| store.with_port(port));
        let mut ips = hosts_and_ips([store, dial]).await;
        ips.extend(announced_ip);
        let others = hosts_and_ips(&others).await;
        Self { ips, others, port, announced }
    }

    /// Returns the successor's address in the master's replica list, which is where Sentinel discovers it. Falls back to the
    /// announced address if no entry can be attributed to the successor.
    pub fn known_as(&self, replicas: &[ReplicaLine]) -> StoreAddress {
        let listed = match &*self.candidates(replicas) {
            // Without an announced address, the master lists a replica that comes through this host's sidecar by an address of
            // this host, which is the old master's.
            [only] if self.ips.contains(&only.ip) || !is_own_address(&only.ip) => Some(*only),
            [first, ..] if self.ips.contains(&first.ip) => Some(*first),
            _ => None,
        };
        listed
            .and_then(|replica| StoreAddress::from_parts(&replica.ip, &replica.port.to_string()))
            .unwrap_or_else(|| self.announced.clone())
    }

    /// Returns the offset that the successor has acknowledged, according to the master's list of `replicas`. If several entries
    /// could be the successor, returns the lowest of their offsets.
    fn acknowledged(&self, replicas: &[ReplicaLine]) -> Option<u64> {
        self.candidates(replicas).iter().map(|replica| replica.offset).min()
    }

    /// Returns whether the successor is online and has acknowledged `offset`. If several entries could be the successor, this
    /// must hold for all of them.
    pub fn has_acknowledged(&self, replicas: &[ReplicaLine], offset: u64) -> bool {
        let candidates = self.candidates(replicas);
        !candidates.is_empty() && candidates.iter().all(|replica| replica.online && replica.offset >= offset)
    }

    /// Returns the entries in the master's replica list that could be the successor.
    ///
    /// Entries that match both its port and IP address take precedence. Otherwise any entry with its port qualifies, because the
    /// master may see a different IP address, such as a sidecar's. Other nodes' addresses are always excluded, since they are all
    /// that the master lists while the successor is disconnected.
    fn candidates<'r>(&self, replicas: &'r [ReplicaLine]) -> Vec<&'r ReplicaLine> {
        let with_port = || replicas.iter().filter(|replica| replica.port == self.port);
        let own: Vec<_> = with_port().filter(|replica| self.ips.contains(&replica.ip)).collect();
        if own.is_empty() {
            with_port().filter(|replica| !self.others.contains(&replica.ip)).collect()
        } else {
            own
        }
    }

    /// Returns whether the master lists the successor under one of the successor's own addresses.
    fn is_listed(&self, replicas: &[ReplicaLine]) -> bool {
        replicas.iter().any(|replica| replica.port == self.port && self.ips.contains(&replica.ip))
    }
}

fn is_own_address(ip: &str) -> bool {
    ip.parse().is_ok_and(is_own_ip)
}

/// Returns the host names of `stores`, along with the IP addresses that they resolve to.
async fn hosts_and_ips<'a>(stores: impl IntoIterator<Item = &'a StoreAddress>) -> Vec<String> {
    let mut all = Vec::new();
    for store in stores {
        all.push(store.host().to_owned());
        if store.socket_addr().is_none()
            && let Ok(Ok(found)) = timeout(LOOKUP_TIME_MAX, lookup_host(store.to_string())).await
        {
            all.extend(found.map(|found| found.ip().to_canonical().to_string()));
        }
    }
    all
}

impl StorePair<'_> {
    /// Pauses writes on this node's server for `pause_time_max`, and returns its replication position at that point. A server
    /// older than 6.2 rejects writes instead, or pauses all clients for a shorter time.
    pub(super) async fn pause_writes(
        &mut self,
        own: &Info,
        secondary: &Info,
    ) -> Result<ReplicationPoint, DriverError> {
        let same_replication_id = own.replication_id() == secondary.replication_id();
        let mut time = self.switchover.pause_time_max;
        let block = if own.can_pause_writes_only() { None } else { self.block_writes().await };
        let writes_only = own.can_pause_writes_only() || block.is_some();
        let mut pause = redis::pipe();
        if !writes_only {
            // This pause disconnects clients that may not have their last reply, so no link may carry them.
            self.links.stay(&mut self.own.connection).await;
            time = time.min(if same_replication_id {
                self.shared.backoff.next_pause()
            } else {
                FULL_PAUSE_TIME_TO_ACKNOWLEDGE
            });
            pause.atomic().cmd("CLIENT").arg("PAUSE").arg(millis(time)).ignore();
            for kill in clients::disconnect_all().cmd_iter() {
                pause.add_command(kill.clone()).ignore();
            }
        } else if block.is_none() {
            pause.cmd("CLIENT").arg("PAUSE").arg(millis(time)).arg("WRITE").ignore();
        }
        let started = Instant::now();
        let until = started + time;
        // Without an answer, the server may have paused its writes all the same.
        self.pause =
            Some(WritePause { started, until, is_demoted: false, writes_only, block, same_replication_id });
        let answer = self.own.connection.ask_all::<(String,)>(pause.cmd("INFO")).await;
        if matches!(&answer, Err(StoreError::Redis(error)) if error.code().is_some()) {
            self.pause = None;
            self.is_pause_refused = true;
        }
        Ok(ReplicationPoint::of(&answer.map_err(not_yet(&self.own.options))?.0.into()))
    }

    /// Makes this node's server reject writes. Returns `None` if that isn't possible.
    async fn block_writes(&mut self) -> Option<WriteBlock> {
        let Self { shared, own, switchover, notes, .. } = self;
        let block =
            WriteBlock::begin(shared.tools, &mut own.connection, &own.options, switchover.pause_time_max);
        block.await.unwrap_or_else(|error| {
            tracing::info!(store = %own.options.address, %error,
                "the server can't be made to refuse writes; all its clients are paused instead");
            notes.push(format!(
                "all clients were disconnected, because the server can't be made to refuse writes: {error}"
            ));
            None
        })
    }

    /// Waits until the successor has caught up to `point`, where writes were paused. Fails shortly before the pause expires.
    pub(super) async fn wait_until_synced(&mut self, point: &ReplicationPoint) -> Result<(), DriverError> {
        while let Some(pause) = self.pause.as_ref().filter(|pause| pause.is_long_enough()) {
            let has_everything = if pause.same_replication_id {
                self.has_everything(point).await?
            } else if pause.writes_only {
                let own = self.own.info().await?;
                self.has_everything(&ReplicationPoint::of(&own)).await?
            } else {
                // Only this node's server knows the acknowledgements, and it does not answer during the pause. So this waits for
                // most of the pause, and the `INFO` with the demotion shows whether the replica has everything.
                tokio::time::sleep(pause.time_left().saturating_sub(PAUSE_LEFT_MIN * 2)).await;
                true
            };
            if has_everything {
                return Ok(());
            }
            tokio::time::sleep(CATCH_UP_POLL_PERIOD).await;
        }
        Err(not_yet(&self.secondary.options)(
            "the replica did not catch up while its master's writes were paused; if this repeats, raise pause_time_max or \
             wait until clients write less",
        ))
    }

    /// Waits until the master is streaming to the successor. If the successor's progress is only visible through its ACKs, which
    /// arrive once a second, this returns shortly before the next one is due, to keep the write pause short.
    pub(super) async fn await_acknowledgement(&mut self) -> Result<(), DriverError> {
        // Without writes, nothing new is acknowledged.
        let until = Instant::now() + ACKNOWLEDGEMENT_PERIOD + ACKNOWLEDGEMENT_LEAD * 4;
        let mut first = None;
        while Instant::now() < until {
            let (own, secondary) = self.read_both().await?;
            let acknowledged = self.addresses.acknowledged(&own.replicas());
            let is_comparable = self.control.secondary_position().is_some()
                || own.replication_id() == secondary.replication_id();
            if is_comparable && !acknowledged.is_some_and(|offset| own.may_withhold_stream(offset)) {
                break;
            }
            if *first.get_or_insert(acknowledged) != acknowledged {
                self.acknowledges_at = Some(Instant::now() + ACKNOWLEDGEMENT_PERIOD - ACKNOWLEDGEMENT_LEAD);
                // The rest of the time is for the sidecars to agree.
                tokio::time::sleep(ACKNOWLEDGEMENT_PERIOD * 3 / 4).await;
                break;
            }
            tokio::time::sleep(POLL_PERIOD).await;
        }
        Ok(())
    }

    /// Returns whether the successor has caught up to the offset in `master`.
    pub(super) async fn has_everything(&mut self, master: &ReplicationPoint) -> Result<bool, DriverError> {
        let secondary = self.secondary.info().await?;
        let addresses = &self.addresses;
        let Some(offset) = master.offset else { return Ok(false) };
        if secondary.replication_id() == master.replication_id.as_deref() {
            return Ok(secondary.offset() >= Some(offset));
        }
        // With another replication ID, the replica counts a translated stream. The sidecar here may know both counts.
        if let Some(position) = self.control.secondary_position()
            && position.master == offset
            && secondary.offset() >= Some(position.replica)
        {
            self.synced_until = Some(offset);
        }
        if self.synced_until == Some(offset) {
            return Ok(true);
        }
        // Else only what the replica has acknowledged to the master is in the master's count. Replicas that pass this node's
        // sidecar have its address; without a link of the replica, they are all others.
        let is_cut_off =
            !addresses.is_listed(&master.replicas) && self.control.carries_secondary() == Some(false);
        Ok(!is_cut_off && addresses.has_acknowledged(&master.replicas, offset))
    }

    /// Lifts the write pause, including one left by an earlier attempt. A full pause on a server older than 6.2 can't be lifted,
    /// and has to expire.
    pub(super) async fn resume_writes(&mut self) -> Result<(), DriverError> {
        if let Some(postponement) = self.postponement.take() {
            postponement.finish(&mut self.own).await.map_err(not_yet(&self.own.options))?;
        }
        match self.pause.as_mut().and_then(|pause| pause.block.take()) {
            Some(block) => block
                .end(self.shared.tools, &mut self.own.connection)
                .await
                .map_err(not_yet(&self.own.options)),
            None => self.own.release().await,
        }
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_failed_attempt_doubles_the_pause_up_to_a_limit() {
        let backoff = PauseBackoff::default();
        let pauses = || [0; 4].map(|_| backoff.next_pause().as_millis());
        assert_eq!(pauses(), [100, 200, 400, 400]);
        backoff.reset();
        assert_eq!(pauses(), [100, 200, 400, 400]);
    }

    #[test]
    fn every_replica_that_may_be_the_secondary_must_have_acknowledged_the_offset() {
        let addresses = ReplicaAddresses {
            ips: vec!["10.0.0.2".to_owned()],
            others: vec!["10.0.0.3".to_owned()],
            port: 6379,
            announced: "10.0.0.2:6379".parse().unwrap(),
        };
        let replica =
            |ip: &str, port, online, offset| ReplicaLine { ip: ip.to_owned(), port, online, offset };
        let has_acknowledged = |replicas: &[ReplicaLine]| addresses.has_acknowledged(replicas, 50);
        assert!(!has_acknowledged(&[]) && !has_acknowledged(&[replica("10.0.0.2", 6380, true, 50)]));
        assert!(has_acknowledged(&[replica("10.0.0.9", 6379, true, 50)]));
        assert!(!has_acknowledged(&[replica("10.0.0.9", 6379, false, 50)]));
        let others = |offset| [replica("10.0.0.9", 6379, true, 50), replica("10.0.0.8", 6379, true, offset)];
        assert!(has_acknowledged(&others(50)) && !has_acknowledged(&others(49)));
        let with_secondary =
            |own, other| [replica("10.0.0.2", 6379, true, own), replica("10.0.0.8", 6379, true, other)];
        assert!(has_acknowledged(&with_secondary(50, 49)) && !has_acknowledged(&with_secondary(49, 50)));
        // The master has given up a replica that was cut off, and lists only another node.
        let other_node = [replica("10.0.0.3", 6379, true, 50)];
        assert!(!has_acknowledged(&other_node));
        assert_eq!(addresses.known_as(&other_node).to_string(), "10.0.0.2:6379");
    }

    #[test]
    fn the_new_master_is_never_known_by_an_address_of_the_old_one() {
        let addresses = ReplicaAddresses {
            ips: vec!["10.0.0.2".to_owned()],
            others: Vec::new(),
            port: 6379,
            announced: "10.0.0.2:6379".parse().unwrap(),
        };
        let known_as = |ip: &str| {
            let replica = ReplicaLine { ip: ip.to_owned(), port: 6379, online: true, offset: 0 };
            addresses.known_as(&[replica]).to_string()
        };
        assert_eq!(known_as("127.0.0.1"), "10.0.0.2:6379", "it came through the sidecar of this host");
        assert_eq!(known_as("192.0.2.7"), "192.0.2.7:6379", "it announces another address");
    }
}
