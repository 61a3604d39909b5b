//! The commands of a switchover between two Redis servers. [`segue_store::switchover`] puts them in order.
//!
//! `FAILOVER`, with which two servers exchange their roles themselves, can't be fenced and pauses writes a hundred times longer.
//! It is used only where the sidecar's user may not pause writes ([`failover`]).

mod failover;
mod pause;
mod session;
mod write_block;

use std::time::Duration;

use async_trait::async_trait;
use segue_api::code::Code;
use segue_config::StoreAddress;
use segue_store::{
    cause::{Cause, StepError},
    driver::{ConnectOptions, Manager, Moved, Switchover, SwitchoverControl},
    switchover::{self, Pair, Session, Stage, parking_address},
};
use tokio::time::Instant;

use super::{
    connection::{StoreError, not_yet, same_address},
    driver::RedisDriver,
    info::Info,
    role_notice, sentinels, served, survey,
};
pub use pause::PauseBackoff;
use pause::{ReplicaAddresses, ReplicationPoint, WritePause};
pub use session::RedisSession;
use session::replicaof;
pub use write_block::Tools;

/// Time between two requests to a server whose state is waited for.
const POLL_PERIOD: Duration = Duration::from_millis(10);
/// Largest lag of a successor at which the switchover begins. With more, writes would be paused for too long.
const LAG_BYTES_MAX: u64 = 1 << 20;
/// Length of the pause that holds a successor: a year in milliseconds. Unlike a setting, it blocks scripts too, makes clients wait
/// instead of failing, is never written to a config file, and can be lifted by anyone.
const HOLD_MS: u64 = 31_536_000_000;

struct StorePair<'a> {
    driver: &'a RedisDriver,
    own: RedisSession<'a>,
    secondary: RedisSession<'a>,
    switchover: &'a Switchover,
    control: &'a (dyn SwitchoverControl + 'a),
    addresses: ReplicaAddresses,
    /// The address by which Sentinels and clients know the successor.
    known_as: StoreAddress,
    can_hold: bool,
    /// Time shortly before the successor's next acknowledgement, if the pause has to wait for one.
    acknowledges_at: Option<Instant>,
    pause: Option<WritePause>,
    is_pause_refused: bool,
    /// True if Sentinels or a hook direct clients to the new master.
    are_clients_led: bool,
    /// Offset of this node's server up to which the successor is known to have everything, although it counts differently.
    synced_until: Option<u64>,
}

/// See [`Store::switch_over`](segue_store::control::Store::switch_over).
pub async fn switch_over(
    driver: &RedisDriver,
    switchover: &Switchover,
    control: &(dyn SwitchoverControl + '_),
) -> Result<Moved, StepError> {
    let mut own = RedisSession::open(driver, None).await?;
    let info = own.info().await?;
    if info.follows() == Some(parking_address()) && control.agreement().is_none() {
        return Err(switchover::restore(&mut own, control, "the sidecar was interrupted").await);
    }
    own.restore_settings().await?;
    if info.is_failing_over() {
        return Err(failover::end_failover(&mut own.connection, &own.options).await.into());
    }
    let mut secondary = RedisSession::open(driver, Some(&switchover.to)).await?;
    let addresses = ReplicaAddresses::of(&mut secondary, &switchover.dial).await;
    let mut pair = StorePair {
        driver,
        own,
        secondary,
        switchover,
        control,
        known_as: addresses.known_as(&info.replicas()),
        addresses,
        can_hold: false,
        acknowledges_at: None,
        pause: None,
        is_pause_refused: false,
        are_clients_led: false,
        synced_until: None,
    };
    match switchover::run(&mut pair, control).await {
        Err(_) if pair.is_pause_refused && pair.try_failover().await? => {
            Ok(Moved { had_moved: false, ..switchover::run(&mut pair, control).await? })
        }
        moved => moved,
    }
}

#[async_trait]
impl Pair for StorePair<'_> {
    fn old_master(&mut self) -> &mut dyn Session {
        &mut self.own
    }

    fn successor(&mut self) -> &mut dyn Session {
        &mut self.secondary
    }

    async fn stage(&mut self) -> Result<Stage, StepError> {
        let (own, secondary) = self.read_both().await?;
        let address = &self.own.options.address;
        match (own.is_master(), secondary.is_master(), own.follows()) {
            (true, true, _) => Err(self.failed("both are masters; demote one of them by REPLICAOF")),
            (true, false, _) => self.check_secondary(&own, &secondary).map(|()| Stage::Serving),
            (_, _, None) => Err(self.failed(&format!("{address} is not a master, and its INFO names none"))),
            (_, is_master, Some(followed)) => {
                let is_successor =
                    same_address(&followed, &self.switchover.dial).await || followed == self.known_as;
                // Somebody else may have made this node's server follow the successor.
                let is_linked = secondary.status().is_some_and(|secondary| secondary.link_up);
                if !is_successor {
                    Err(self.failed(&format!("{address} is not a master, but follows {followed}")))
                } else if is_master {
                    Ok(Stage::Moved)
                } else if is_linked && !self.addresses.has_acknowledged(&own.replicas(), 0) {
                    Err(self.failed(&format!("{} follows another master", self.switchover.to)))
                } else if secondary.offset() < own.offset() {
                    // Even if the two count differently: the successor may have restarted without its data.
                    Ok(Stage::Parked)
                } else {
                    Ok(Stage::Following)
                }
            }
        }
    }

    async fn prepare(&mut self) -> Result<Option<String>, StepError> {
        let Self { driver, own, secondary, .. } = self;
        driver.sentinels.await_hellos(&mut own.connection, &own.options).await?;
        for group in &driver.sentinels.groups() {
            sentinels::check_at_rest(group, &own.options).await.map_err(StepError::not_yet)?;
            // Nothing has changed yet, so the operator can grant a right while the step waits.
            let way =
                sentinels::check_way(group, &own.options, &mut secondary.connection, &secondary.options);
            way.await.map_err(|error| StepError::NotYet(error.into_cause()))?;
        }
        let info = secondary.info().await?;
        self.can_hold = self.control.agreement().is_some()
            && info.can_pause_writes_only()
            && survey::missing_to_hold_writes(&secondary.options, &info)
                .await
                .is_ok_and(|missing| missing.is_empty());
        self.await_acknowledgement().await?;
        Ok(info.get("run_id").map(str::to_owned))
    }

    async fn pause(&mut self) -> Result<(), StepError> {
        let (own, secondary) = self.read_both().await?;
        self.check_secondary(&own, &secondary)?;
        if let Some(at) = self.acknowledges_at {
            tokio::time::sleep_until(at).await;
        }
        let point = self.pause_writes(&own, &secondary).await?;
        Ok(self.wait_until_synced(&point).await?)
    }

    /// The commands are a pipeline and not a transaction. For a transaction, older servers write a `MULTI` to their replication
    /// stream. It would count in the final offset, but reach no replica, because they are disconnected by then.
    async fn demote(&mut self) -> Result<(), StepError> {
        let Some(pause) = self.pause.as_mut().filter(|pause| pause.is_long_enough()) else {
            return Err(StepError::not_yet("the pause of its writes would end before it is demoted"));
        };
        let mut demote = redis::pipe();
        demote.cmd("INFO").add_command(replicaof(&parking_address())).ignore().cmd("INFO");
        let answer = self.own.connection.ask_all_within(&demote, pause.begin_demotion()).await;
        let (before, after): (String, String) = answer.map_err(not_yet(&self.own.options))?;
        if self.has_everything(&ReplicationPoint::between(&before.into(), &after.into())).await? {
            return Ok(());
        }
        Err(StepError::not_yet("it accepted a write after the replica had caught up"))
    }

    async fn hold(&mut self) -> Result<bool, StepError> {
        let command = match self.can_hold {
            true => redis::cmd("CLIENT").arg("PAUSE").arg(HOLD_MS).arg("WRITE").take(),
            // This changes nothing, and shows before the commit whether the promotion would be refused.
            false => match self.secondary.info().await?.follows() {
                Some(master) => replicaof(&master),
                None => return Err(StepError::not_yet("somebody has promoted the replica meanwhile")),
            },
        };
        self.secondary.connection.ask::<()>(&command).await.map_err(not_yet(&self.secondary.options))?;
        Ok(self.can_hold)
    }

    async fn follow(&mut self) -> Result<(), StepError> {
        let followed = self.own.connection.ask::<()>(&replicaof(&self.switchover.dial)).await;
        Ok(followed.map_err(not_yet(&self.own.options))?)
    }

    async fn tell(&mut self) {
        let (groups, known_as) = (self.driver.sentinels.groups(), &self.known_as);
        if let Err(error) = sentinels::tell(&groups, &mut self.secondary.connection, known_as).await {
            tracing::warn!(%error, new_master = %known_as, "the sentinels can't be told of the new master");
        }
        let is_heard = role_notice::tell(&mut self.secondary.connection, known_as).await.unwrap_or_else(|error| {
            tracing::info!(%error, new_master = %known_as,
                "the new master's sidecar can't be told through its store, and notices its new role by itself");
            false
        });
        self.are_clients_led = is_heard || !groups.is_empty();
    }

    fn paused_for(&self) -> Option<Duration> {
        self.pause.as_ref().map(WritePause::time)
    }

    async fn resume(&mut self) {
        if let Err(error) = self.resume_writes().await {
            tracing::warn!(%error, "the old master's writes resume only when their pause expires");
        }
    }

    async fn confirm(&mut self) -> Result<Moved, StepError> {
        self.driver.backoff.reset();
        let notes = if self.are_clients_led { self.disconnect_clients().await? } else { Vec::new() };
        let Self { driver, own, secondary, known_as, .. } = self;
        let confirmed =
            sentinels::confirm(&driver.sentinels, &own.options, &mut secondary.connection, known_as);
        confirmed.await.map_err(StepError::not_yet)?;
        let managers = driver.sentinels.managers();
        for Manager { description: who, master, .. } in &managers {
            if !same_address(master, known_as).await {
                return Err(StepError::not_yet(format!(
                    "the {who} lead clients to {master}, and {known_as} is master"
                )));
            }
        }
        let address = if managers.is_empty() { &secondary.options.address } else { &*known_as }.clone();
        served::check(&ConnectOptions { address, ..secondary.options.clone() }, served::PROBE_KEY).await?;
        Ok(Moved { notes, had_moved: false })
    }
}

impl StorePair<'_> {
    /// Disconnects the old master's clients as Sentinel does, because they would get `READONLY` for good. Returns notes for the
    /// operator.
    async fn disconnect_clients(&mut self) -> Result<Vec<String>, StepError> {
        let kill = redis::cmd("CLIENT").arg(&["KILL", "TYPE", "normal", "SKIPME", "yes"]).take();
        let mut killed = self.own.connection.ask::<u64>(&kill).await;
        if matches!(&killed, Err(StoreError::Redis(error)) if error.code() == Some("MASTERDOWN")) {
            // A server with `replica-serve-stale-data no` refuses this until it has the new master's data.
            let mut own = RedisSession::open(self.driver, None).await?;
            killed = own.connection.ask(&kill).await;
            own.restore_settings().await?;
        }
        let address = &self.own.options.address;
        let note = |error| format!("clients stay connected to {address}, which is no longer master: {error}");
        Ok(killed.err().map(note).into_iter().collect())
    }

    /// Fails if the successor is not connected to its master, is loading, or lags too far behind.
    fn check_secondary(&self, own: &Info, secondary: &Info) -> Result<(), StepError> {
        let address = &self.switchover.to;
        let status = secondary.status().ok_or_else(|| {
            self.failed(&format!("the INFO of {address} names no version, offset or replication ID"))
        })?;
        let not_yet = |why: &str| Err(StepError::not_yet(format!("{address}: {why}")));
        if status.loading {
            let why = format!("{address}: the secondary is loading its data");
            return Err(StepError::NotYet(Cause::Family(Code::GateLoading, why)));
        }
        if !status.link_up {
            return not_yet("the secondary is not connected to its master");
        }
        let lag = own.offset().unwrap_or_default().saturating_sub(status.offset);
        if own.replication_id() == Some(&status.replication_id) && lag > LAG_BYTES_MAX {
            return not_yet(&format!(
                "the secondary lags {lag} bytes behind; at most {LAG_BYTES_MAX} are allowed"
            ));
        }
        Ok(())
    }

    async fn read_both(&mut self) -> Result<(Info, Info), StepError> {
        Ok((self.own.info().await?, self.secondary.info().await?))
    }

    fn failed(&self, why: &str) -> StepError {
        let (own, secondary) = (&self.own.options.address, &self.switchover.to);
        let why = format!("the master's role can't move from {own} to {secondary}: {why}");
        StepError::Failed(Cause::Family(Code::MasterStays, why))
    }
}
