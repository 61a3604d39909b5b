//! Switchover through the `FAILOVER` command, in which the two servers swap roles on their own.

use std::time::Duration;

use segue_base::poll::Poller;
use segue_config::StoreAddress;
use segue_store::driver::{ConnectOptions, DriverError};
use tokio::time::Instant;

use super::{super::connection::Connection, POLL_PERIOD, StorePair};
use crate::info::Info;

/// Timeout for the servers' failover handshake, on top of the time that the replica gets to catch up.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);

/// The `INFO` field that holds the failover state. Its value is `IN_HANDSHAKE` once the replica has been told to take over.
const FAILOVER_STATE: &str = "master_failover_state";
const IN_HANDSHAKE: &str = "failover-in-progress";

/// Returns whether the `FAILOVER` command can be used for this switchover. Both servers must support it, and the master must list
/// the replica at `dial`, the address that it should replicate from afterwards. `FAILOVER` only accepts a listed address, and
/// makes the old master replicate from that address.
///
/// The replication IDs must also match. A different ID means that a sidecar is translating the replica's stream and may have
/// shifted its offsets, so the handshake would be rejected.
fn is_possible(own: &Info, secondary: &Info, dial: &StoreAddress) -> bool {
    let is_dial = |ip: &str, port| ip == dial.host() && port == dial.port();
    own.can_pause_writes_only()
        && secondary.can_pause_writes_only()
        && own.replication_id() == secondary.replication_id()
        && own.replicas().iter().any(|replica| replica.online && is_dial(&replica.ip, replica.port))
}

impl StorePair<'_> {
    /// Swaps the servers' roles with `FAILOVER`, if possible. Returns false if that didn't happen, in which case nothing has
    /// changed.
    pub(super) async fn try_failover(&mut self) -> Result<bool, DriverError> {
        let (own, secondary) = self.read_both().await?;
        if !is_possible(&own, &secondary, &self.switchover.dial) || !self.control.still_wanted().await {
            return Ok(false);
        }
        tracing::info!("the server's writes can't be paused; its role is moved by FAILOVER instead");
        let started = Instant::now();
        let has_moved = self.fail_over(started + self.switchover.pause_time_max).await;
        self.control.writes_paused(started.elapsed());
        has_moved
    }

    async fn fail_over(&mut self, until: Instant) -> Result<bool, DriverError> {
        let time_ms = until.saturating_duration_since(Instant::now()).as_millis().max(1);
        let mut failover = redis::cmd("FAILOVER");
        failover.arg("TO").arg(self.switchover.dial.host()).arg(self.switchover.dial.port());
        failover.arg("TIMEOUT").arg(u64::try_from(time_ms).unwrap_or(u64::MAX));
        if let Err(error) = self.own.connection.ask::<()>(&failover).await {
            tracing::info!(store = %self.own.options.address, %error,
                "the server did not accept FAILOVER; its role is moved by REPLICAOF instead");
            return Ok(false);
        }
        let end = until + HANDSHAKE_TIME_MAX;
        loop {
            // The replica may go away in the middle.
            if let Ok((own, secondary)) = self.read_both().await {
                match (own.is_failing_over(), own.is_master(), secondary.is_master()) {
                    (false, false, true) => return Ok(true),
                    (false, true, false) => return Ok(false),
                    _ => {}
                }
            }
            if Instant::now() >= end {
                return Err(end_failover(&mut self.own.connection, &self.own.options).await);
            }
            tokio::time::sleep(POLL_PERIOD).await;
        }
    }
}

/// Waits for a `FAILOVER` that was started by an earlier attempt or externally, and returns a retryable error that describes its
/// state.
///
/// The command's own timeout only applies until the replica has caught up. After that, the old master is already a replica, so
/// there is no master for as long as the successor is unreachable. A failover that is stuck at that stage is aborted, which
/// restores the old master.
pub async fn end_failover(own: &mut Connection, options: &ConnectOptions) -> DriverError {
    let poller = Poller::new(HANDSHAKE_TIME_MAX, POLL_PERIOD);
    let not_yet = |why: &str| DriverError::NotYet(format!("{}: {why}", options.address));
    loop {
        let info = match own.info().await {
            Ok(info) => info,
            Err(error) => return not_yet(&error.to_string()),
        };
        match info.get(FAILOVER_STATE) {
            Some(IN_HANDSHAKE) if !poller.again().await => {
                return match own.ask::<()>(redis::cmd("FAILOVER").arg("ABORT")).await {
                    Ok(()) => not_yet(
                        "it is master again: its FAILOVER was aborted, because the replica did not answer",
                    ),
                    Err(error) => {
                        not_yet(&format!("its FAILOVER does not end, and can't be aborted: {error}"))
                    }
                };
            }
            Some(IN_HANDSHAKE) => {}
            _ if info.is_failing_over() => return not_yet("a FAILOVER is under way"),
            _ => return not_yet("a FAILOVER has just ended"),
        }
    }
}
