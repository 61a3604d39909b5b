//! `FAILOVER`, with which the two servers exchange their roles themselves.

use std::time::Duration;

use segue_config::StoreAddress;
use segue_store::driver::{ConnectOptions, DriverError};
use tokio::time::Instant;

use super::{
    super::{connection::Connection, info::Info},
    POLL_PERIOD, StorePair,
};

/// Time limit for the servers' handshake, which follows the time in which the replica has to catch up.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);

/// Field of `INFO` with the state of a failover, and its value once the replica was asked to take over.
const FAILOVER_STATE: &str = "master_failover_state";
const IN_HANDSHAKE: &str = "failover-in-progress";

/// Returns true if the servers can do this themselves. Both have to know `FAILOVER`, and this node's server has to list the
/// replica under `dial`: `FAILOVER` takes only a listed address, and afterwards this node's server replicates from that address.
///
/// The replication IDs have to be equal. If the replica has one of its own, a sidecar translates its stream and may
/// have shifted its offsets, and would then refuse the handshake.
fn is_possible(own: &Info, secondary: &Info, dial: &StoreAddress) -> bool {
    let is_dial = |ip: &str, port| ip == dial.host() && port == dial.port();
    own.can_pause_writes_only()
        && secondary.can_pause_writes_only()
        && own.replication_id() == secondary.replication_id()
        && own.replicas().iter().any(|replica| replica.online && is_dial(&replica.ip, replica.port))
}

impl StorePair<'_> {
    /// Lets the servers exchange their roles, if they can. Returns false if they did not; nothing has changed then.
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

/// Waits for a `FAILOVER` that an earlier call or somebody else has begun, and returns the reason to try again later.
///
/// Its time limit holds only until the replica has caught up. Afterwards the server is a replica that offers its role, and no
/// server is master while the replica is away. So the failover is aborted then, which makes the server master again.
pub async fn end_failover(own: &mut Connection, options: &ConnectOptions) -> DriverError {
    let until = Instant::now() + HANDSHAKE_TIME_MAX;
    let not_yet = |why: &str| DriverError::NotYet(format!("{}: {why}", options.address));
    loop {
        let info = match own.info().await {
            Ok(info) => info,
            Err(error) => return not_yet(&error.to_string()),
        };
        match info.get(FAILOVER_STATE) {
            Some(IN_HANDSHAKE) if Instant::now() >= until => {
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
        tokio::time::sleep(POLL_PERIOD).await;
    }
}
