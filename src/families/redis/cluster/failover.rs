//! Switches a shard's master role from this node's server to one of its replicas.
//!
//! On `CLUSTER FAILOVER`, the replica has its master pause writes, and takes over once its own offset matches the one that the
//! master announces on the cluster bus. If a sidecar rewrites the replica's stream, the two offsets diverge. The sidecar corrects
//! the announced offset when the master's bus messages pass through it. When they don't, as with explicit links, the replica
//! would never see a match. In that case the sidecar pauses writes itself, waits for the replica to catch up, and sends `CLUSTER
//! FAILOVER FORCE`.
//!
//! A server can't hold a proper election soon after another one, and a standby isn't restarted between two promotions. It is
//! therefore promoted without one: in the same way, but with `TAKEOVER`.

use std::time::{Duration, Instant};

use segue_config::StoreAddress;
use segue_core::StreamPosition;
use segue_store::{
    driver::{ConnectOptions, DriverError, SwitchoverControl},
    finding::Occasion,
};

use super::{
    super::connection::{Connection, connect, not_yet},
    client, read_view,
    votes::{self, Votes},
};
use crate::{
    info::{Info, ReplicaLine},
    server::permissions,
    switchover::promotion::{Observed, Promotion},
};

/// The server's timeout for a manual failover, unless `cluster-manual-failover-timeout` overrides it.
const FAILOVER_TIME_DEFAULT: Duration = Duration::from_secs(5);
/// Extra time to wait beyond the server's failover timeout before retrying `CLUSTER FAILOVER`.
const FAILOVER_MARGIN: Duration = Duration::from_secs(1);
/// Timeout for the replica to catch up after the sidecar has paused writes.
const RECEIPT_TIME_MAX: Duration = Duration::from_secs(2);
/// Polling interval for the servers' roles during a switchover.
const LOOK_PERIOD: Duration = Duration::from_millis(5);

/// The two servers in a switchover: this node's master, and the replica that will take over.
struct Pair<'a> {
    own_options: &'a ConnectOptions,
    replica_options: &'a ConnectOptions,
    own: Connection,
    replica: Connection,
    control: &'a (dyn SwitchoverControl + 'a),
    /// When the two servers were last seen in their original roles. This can be long ago if the sidecar process was frozen.
    unmoved_at: Instant,
    /// How long to wait before assuming that the replica has abandoned the failover.
    time_max: Duration,
}

/// Performs the switchover unless an earlier call already did, then checks that clients are redirected to the new master. Returns
/// notes for the operator.
///
/// # Errors
/// Returns [`DriverError::NotYet`] with the reason that the switchover didn't happen, or the error that clients would see.
pub async fn fail_over(
    [own_options, replica_options]: [&ConnectOptions; 2],
    control: &(dyn SwitchoverControl + '_),
    occasion: Occasion,
) -> Result<Vec<String>, DriverError> {
    let own = connect(own_options).await?;
    let mut replica = connect(replica_options).await?;
    let timeout_ms =
        replica.announced("cluster-manual-failover-timeout").await.and_then(|ms| ms.parse::<u32>().ok());
    let time_max =
        timeout_ms.map_or(FAILOVER_TIME_DEFAULT, |ms| Duration::from_millis(ms.into())) + FAILOVER_MARGIN;
    let mut pair =
        Pair { own_options, replica_options, own, replica, control, unmoved_at: Instant::now(), time_max };
    let mut notes = Vec::new();
    if !pair.has_moved().await? {
        notes = pair.prepare_successor(occasion).await?;
        pair.move_role().await?;
    }
    let slot = read_view(replica_options).await?.myself().and_then(|master| master.first_slot);
    let Some(slot) = slot else { return Err(pair.wait("it is master, but has no slots yet")) };
    client::check_served(&mut pair.own, own_options, replica_options, slot).await?;
    Ok(notes)
}

impl Pair<'_> {
    async fn prepare_successor(&mut self, occasion: Occasion) -> Result<Vec<String>, DriverError> {
        let promotion = Promotion {
            master: Observed::read(&mut self.own, self.own_options).await?,
            successor: Observed::read(&mut self.replica, self.replica_options).await?,
            name: self.replica_options.address.to_string(),
            ignored: self.control.ignored_settings(),
            waived: self.control.has_waivers().then(|| self.control.waived()),
        };
        let mut notes = promotion.permit(occasion, false)?;
        if self.control.passes_settings_on() {
            notes.extend(promotion.copy_settings(&mut self.replica, occasion, false).await?);
        }
        Ok(notes)
    }

    async fn move_role(&mut self) -> Result<(), DriverError> {
        let own_view = read_view(self.own_options).await?;
        let view = read_view(self.replica_options).await?;
        // Asked to take over, the replica of another shard would move the role there.
        let own_id = own_view.myself().map(|own| &own.id);
        let Some(successor) = view.myself().filter(|it| own_id.is_some() && it.follows.as_ref() == own_id)
        else {
            return Err(self.wait("it does not replicate from this node's server"));
        };
        let votes = Votes::poll(&own_view, &successor.id, self.own_options).await;
        if votes.are_denied() {
            return Err(
                self.wait("the other masters don't know yet that it replicates from this node's server")
            );
        }
        let own = self.own.info().await.map_err(not_yet(self.own_options))?;
        let replica = self.replica.info().await.map_err(not_yet(self.replica_options))?;
        let counts_differently = own.replication_id() != replica.replication_id();
        let may_pause =
            permissions::may_pause_writes(self.own_options, &own).await.map_err(not_yet(self.own_options))?;
        let can_hold_writes = may_pause && (!counts_differently || self.can_tell_receipt());
        let cannot_elect = can_hold_writes && votes::may_be_spent(&mut self.replica, &own).await;
        // Without a majority, the masters behind a partition might elect another replica at the same time.
        let skips_election =
            votes.are_certain() && (cannot_elect || can_hold_writes && self.control.promotes_standby());
        if cannot_elect && !skips_election {
            return Err(self.wait("too few masters confirm that it replicates from this node's server"));
        }
        let holds_writes = skips_election || counts_differently && self.must_hold_writes(&own)?;
        if !self.control.still_wanted().await {
            return Err(self.wait("the upgrade no longer wants this server to take over"));
        }
        let option = if skips_election { "TAKEOVER" } else { "FORCE" };
        let has_moved = if holds_writes { self.force(option).await? } else { self.request().await? };
        if has_moved {
            return Ok(());
        }
        let mut why = format!("it did not become master within {:?} after CLUSTER FAILOVER", self.time_max);
        if counts_differently && !holds_writes {
            why += &self.reconnect_replica().await;
        }
        Err(self.wait(&why))
    }

    /// Forces the replica to reconnect to its master, and returns a note for the operator. A replication link that was
    /// established while a sidecar was down bypasses that sidecar, which then can't correct the offset that the master announces
    /// on the cluster bus.
    async fn reconnect_replica(&mut self) -> String {
        let cause = "; its link may go past a sidecar";
        match self.replica.ask::<()>(redis::cmd("CLIENT").arg(&["KILL", "TYPE", "master"])).await {
            Ok(()) => format!("{cause}, so it connects again"),
            Err(error) => {
                format!("{cause}: run CLIENT KILL TYPE master on it, which the sidecar can't ({error})")
            }
        }
    }

    /// Returns whether the sidecar itself must pause writes on the master. Translation can make a replica's offsets differ from
    /// the master's, and the pause is needed if, as a result, only the sidecar can detect when the replica has caught up.
    fn must_hold_writes(&self, own: &Info) -> Result<bool, DriverError> {
        if self.control.corrects_bus() || !self.can_tell_receipt() {
            return Ok(false);
        }
        if own.can_pause_writes_only() {
            return Ok(true);
        }
        Err(self.wait(&format!(
            "its replication offsets differ from those of {}, which is older than 6.2 and can't pause writes: intercept the cluster \
             bus with bus = true in [intercept]",
            self.own_options.address
        )))
    }

    /// Returns whether the sidecar can detect that a replica with offsets of its own has caught up.
    fn can_tell_receipt(&self) -> bool {
        self.control.secondary_position().is_some() || self.control.relies_on_acknowledgements()
    }

    /// Runs a regular `CLUSTER FAILOVER`, coordinated with the master. Returns false if it times out.
    async fn request(&mut self) -> Result<bool, DriverError> {
        let started = Instant::now();
        self.ask_replica(&["FAILOVER"]).await?;
        let has_moved = self.await_move().await;
        // The old master holds writes from the replica's request on, until one of them is master.
        self.control.writes_paused(self.unmoved_at.duration_since(started) + LOOK_PERIOD);
        has_moved
    }

    /// Pauses writes on the master, waits for the replica to catch up, and runs `CLUSTER FAILOVER` with `option`. Returns false
    /// if the failover times out.
    async fn force(&mut self, option: &str) -> Result<bool, DriverError> {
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
        let has_moved = match self.ask_replica(&["FAILOVER", option]).await {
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

    /// Waits until the replica has received every write from this node's server, on which writes are paused.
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

    /// Waits until the replica has taken over. Returns false if the failover times out.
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

    /// Returns whether the replica has become master and this node's server has stepped down. The old master is queried last,
    /// because servers before 6.2 block all commands while writes are paused.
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

    /// Builds a retryable error from `why`, prefixed with the replica's address.
    fn wait(&self, why: &str) -> DriverError {
        not_yet(self.replica_options)(why)
    }
}

/// Returns whether a replica has caught up with a master whose writes are paused. `position` pairs an offset in the master's
/// stream with the corresponding offset in the translated stream that the replica receives.
fn has_everything(replica: &Info, master: &Info, position: Option<StreamPosition>) -> bool {
    let counts_alike =
        master.replication_id().is_some() && replica.replication_id() == master.replication_id();
    match position {
        Some(position) => {
            master.offset() == Some(position.master) && replica.offset() >= Some(position.replica)
        }
        None => counts_alike && master.offset().is_some() && replica.offset() >= master.offset(),
    }
}

/// Returns whether the replica at the address `replica` has acknowledged the master's entire stream. If the master lists no
/// replica at that address, returns whether all of its replicas have.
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

    #[test]
    fn a_replica_with_its_master_s_history_has_everything_at_the_same_offset() {
        let master = Info::from("role:master\r\nmaster_replid:a\r\nmaster_repl_offset:500\r\n".to_owned());
        let has_everything = |history: &str, offset: u64| {
            let replica = format!("role:slave\r\nmaster_replid:{history}\r\nslave_repl_offset:{offset}\r\n");
            has_everything(&replica.into(), &master, None)
        };
        assert!(has_everything("a", 500) && !has_everything("a", 499) && !has_everything("b", 500));
    }
}
