//! Moves the master's role of a shard from this node's server to a replica.
//!
//! Asked to take over, a replica lets its master hold all writes. It takes over once its own offset equals the one that the
//! master names on the bus. Where a sidecar rewrites the replica's stream, the two servers count differently. If the master's
//! messages pass that sidecar too, it corrects the offset in them. Otherwise, as on explicit links, the replica would wait in vain.
//! The sidecar then holds the writes itself until the replica has them all, and lets it take over without its master (`FORCE`).

use std::time::{Duration, Instant};

use segue_config::StoreAddress;
use segue_core::StreamPosition;
use segue_store::driver::{ConnectOptions, DriverError, SwitchoverControl};

use super::{
    super::{
        connection::{Connection, connect, not_yet},
        info::{Info, ReplicaLine},
    },
    client, read_view,
};

/// Time after which servers give up a move, unless they have `cluster-manual-failover-timeout`.
const FAILOVER_TIME_DEFAULT: Duration = Duration::from_secs(5);
/// Time after that at which a replica is asked again to take over.
const FAILOVER_MARGIN: Duration = Duration::from_secs(1);
/// Time in which a replica has to receive everything once the sidecar holds the writes.
const RECEIPT_TIME_MAX: Duration = Duration::from_secs(2);
/// Time between two looks at the servers while a role moves.
const LOOK_PERIOD: Duration = Duration::from_millis(5);

/// This node's server, which is master, and the replica that is to take over.
struct Pair<'a> {
    own_options: &'a ConnectOptions,
    replica_options: &'a ConnectOptions,
    own: Connection,
    replica: Connection,
    control: &'a (dyn SwitchoverControl + 'a),
    /// Time at which the role was last known not to have moved. The sidecar may have been frozen since.
    unmoved_at: Instant,
    /// Time by which the replica has given up a move.
    time_max: Duration,
}

/// Moves the role, unless an earlier call has done that, and checks that clients find the new master.
///
/// # Errors
/// [`DriverError::NotYet`] indicates why the role has not moved, or what clients would see.
pub async fn fail_over(
    [own_options, replica_options]: [&ConnectOptions; 2],
    control: &(dyn SwitchoverControl + '_),
) -> Result<(), DriverError> {
    let own = connect(own_options).await?;
    let mut replica = connect(replica_options).await?;
    let timeout_ms =
        replica.announced("cluster-manual-failover-timeout").await.and_then(|ms| ms.parse::<u32>().ok());
    let time_max =
        timeout_ms.map_or(FAILOVER_TIME_DEFAULT, |ms| Duration::from_millis(ms.into())) + FAILOVER_MARGIN;
    let mut pair =
        Pair { own_options, replica_options, own, replica, control, unmoved_at: Instant::now(), time_max };
    if !pair.has_moved().await? {
        pair.move_role().await?;
    }
    let slot = read_view(replica_options).await?.myself().and_then(|master| master.first_slot);
    let Some(slot) = slot else { return Err(pair.wait("it is master, but has no slots yet")) };
    client::check_served(&mut pair.own, own_options, replica_options, slot).await
}

impl Pair<'_> {
    async fn move_role(&mut self) -> Result<(), DriverError> {
        let own_view = read_view(self.own_options).await?;
        let view = read_view(self.replica_options).await?;
        let followed = view.myself().and_then(|replica| replica.follows.as_deref());
        // Asked to take over, the replica of another shard would move the role there.
        if followed.is_none() || followed != own_view.myself().map(|own| &*own.id) {
            return Err(self.wait("it does not replicate from this node's server"));
        }
        let own = self.own.info().await.map_err(not_yet(self.own_options))?;
        let replica = self.replica.info().await.map_err(not_yet(self.replica_options))?;
        let counts_differently = own.replication_id() != replica.replication_id();
        let holds_writes = counts_differently && self.must_hold_writes(&own)?;
        if !self.control.still_wanted().await {
            return Err(self.wait("the upgrade no longer wants this server to take over"));
        }
        let has_moved = if holds_writes { self.force().await? } else { self.request().await? };
        if has_moved {
            return Ok(());
        }
        let mut why = format!("it did not become master within {:?} after CLUSTER FAILOVER", self.time_max);
        if counts_differently && !holds_writes {
            why += &self.reconnect_replica().await;
        }
        Err(self.wait(&why))
    }

    /// Ends the replica's link, and returns what the operator is to know about that. A link that was made while one of the two
    /// sidecars was down goes past that one, which then can't tell what the offset in the master's pings means.
    async fn reconnect_replica(&mut self) -> String {
        let cause = "; its link may go past a sidecar";
        match self.replica.ask::<()>(redis::cmd("CLIENT").arg(&["KILL", "TYPE", "master"])).await {
            Ok(()) => format!("{cause}, so it connects again"),
            Err(error) => {
                format!("{cause}: run CLIENT KILL TYPE master on it, which the sidecar can't ({error})")
            }
        }
    }

    /// Returns whether a replica that counts differently can't find out by itself when it has everything, and the sidecar can.
    fn must_hold_writes(&self, own: &Info) -> Result<bool, DriverError> {
        let can_tell =
            self.control.secondary_position().is_some() || self.control.relies_on_acknowledgements();
        if self.control.corrects_bus() || !can_tell {
            return Ok(false);
        }
        if own.can_pause_writes_only() {
            return Ok(true);
        }
        Err(self.wait(&format!(
            "it counts its stream differently from {}, which is older than 6.2 and can't hold its writes for it: lead the bus \
             through the sidecars, by [intercept] with bus = true",
            self.own_options.address
        )))
    }

    /// Lets the replica take over with the help of its master. Returns false if it has given up.
    async fn request(&mut self) -> Result<bool, DriverError> {
        let started = Instant::now();
        self.ask_replica(&["FAILOVER"]).await?;
        let has_moved = self.await_move().await;
        // The old master holds writes from the replica's request on, until one of them is master.
        self.control.writes_paused(self.unmoved_at.duration_since(started) + LOOK_PERIOD);
        has_moved
    }

    /// Does the same without the master's help, while the sidecar holds the writes.
    async fn force(&mut self) -> Result<bool, DriverError> {
        // The replica gives up before writes go on by themselves. So it never takes over without the latest ones.
        let time_max = RECEIPT_TIME_MAX + self.replica_options.limit + self.time_max;
        let mut pause = redis::cmd("CLIENT");
        pause.arg("PAUSE").arg(u64::try_from(time_max.as_millis()).unwrap_or(u64::MAX)).arg("WRITE");
        let started = Instant::now();
        let paused = self.own.ask::<()>(&pause).await.map_err(not_yet(self.own_options));
        let received = match paused {
            Ok(()) => self.await_receipt(started + RECEIPT_TIME_MAX).await,
            Err(error) => Err(error),
        };
        if let Err(error) = received {
            self.resume_writes().await;
            self.control.writes_paused(started.elapsed().min(time_max));
            return Err(error);
        }
        let has_moved = match self.ask_replica(&["FAILOVER", "FORCE"]).await {
            Ok(()) => self.await_move().await,
            Err(error) => Err(error),
        };
        // A replica that does not answer may still take over, so the writes are not resumed before their pause ends.
        if has_moved.is_ok() {
            self.resume_writes().await;
        } else if !read_view(self.replica_options)
            .await
            .is_ok_and(|view| view.myself().is_some_and(|own| own.follows.is_none()))
        {
            self.unmoved_at = started + time_max;
        }
        self.control.writes_paused((self.unmoved_at.duration_since(started) + LOOK_PERIOD).min(time_max));
        has_moved
    }

    /// Waits until the replica has everything from this node's server, whose writes are held.
    async fn await_receipt(&mut self, until: Instant) -> Result<(), DriverError> {
        loop {
            let own = self.own.info().await.map_err(not_yet(self.own_options))?;
            let position = self.control.secondary_position();
            let replica = self.replica.info().await.map_err(not_yet(self.replica_options))?;
            if Instant::now() >= until {
                let why = format!("it did not receive the latest writes within {RECEIPT_TIME_MAX:?}");
                return Err(self.wait(&why));
            }
            if has_everything(&replica, &own, position)
                || position.is_none() && has_acknowledged(&own, &self.replica_options.address)
            {
                return Ok(());
            }
            tokio::time::sleep(LOOK_PERIOD).await;
        }
    }

    async fn ask_replica(&mut self, words: &[&str]) -> Result<(), DriverError> {
        let answer = self.replica.ask::<()>(redis::cmd("CLUSTER").arg(words)).await;
        answer.map_err(not_yet(self.replica_options))
    }

    /// Waits until the replica has taken over. Returns false once it has given up.
    async fn await_move(&mut self) -> Result<bool, DriverError> {
        let until = Instant::now() + self.time_max;
        while let now = Instant::now()
            && now < until
        {
            if self.has_moved().await? {
                return Ok(true);
            }
            self.unmoved_at = now;
            tokio::time::sleep(LOOK_PERIOD).await;
        }
        Ok(false)
    }

    /// Returns whether the replica is master and this node's server is none. That one is asked last, because a server older than 6.2
    /// answers nobody while it holds its writes.
    async fn has_moved(&mut self) -> Result<bool, DriverError> {
        let replica = self.replica.info().await.map_err(not_yet(self.replica_options))?;
        Ok(replica.is_master() && !self.own.info().await.map_err(not_yet(self.own_options))?.is_master())
    }

    async fn resume_writes(&mut self) {
        if let Err(error) = self.own.ask::<()>(redis::cmd("CLIENT").arg("UNPAUSE")).await {
            tracing::warn!(store = %self.own_options.address, %error,
                "CLIENT UNPAUSE failed; the server resumes writes when the pause expires");
        }
    }

    /// Returns the reason to try again later, with the replica's address.
    fn wait(&self, why: &str) -> DriverError {
        not_yet(self.replica_options)(why)
    }
}

/// Returns whether a replica has everything from its master, which accepts no writes. `position` is a place in its rewritten stream.
fn has_everything(replica: &Info, master: &Info, position: Option<StreamPosition>) -> bool {
    position.is_some_and(|position| {
        master.offset() == Some(position.master) && replica.offset() >= Some(position.replica)
    })
}

/// Returns whether a replica has acknowledged all that its master has sent. If the master lists it under another address, all
/// replicas must have.
fn has_acknowledged(master: &Info, replica: &StoreAddress) -> bool {
    let mut lines = master.replicas();
    let is_at = |line: &ReplicaLine| line.ip == replica.host() && line.port == replica.port();
    if lines.iter().any(is_at) {
        lines.retain(is_at);
    }
    !lines.is_empty() && lines.iter().all(|line| line.online && Some(line.offset) >= master.offset())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_counts_differently_has_everything_at_the_end_of_its_stream() {
        let master = Info::from("role:master\r\nmaster_repl_offset:500\r\n".to_owned());
        let has_everything = |replica_offset: u64, position: Option<(u64, u64)>| {
            let replica = Info::from(format!("role:slave\r\nslave_repl_offset:{replica_offset}\r\n"));
            let position = position.map(|(master, replica)| StreamPosition { master, replica });
            has_everything(&replica, &master, position)
        };
        assert!(has_everything(620, Some((500, 620))));
        assert!(!has_everything(619, Some((500, 620))), "a write is on its way to the replica");
        assert!(!has_everything(620, Some((499, 620))), "a write is on its way to the sidecar");
        assert!(!has_everything(620, None));
    }
}
