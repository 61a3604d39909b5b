//! Moves the master's role from this node's store to a secondary.
//!
//! `REPLICAOF` does it in five steps:
//!
//! 1. This node's store pauses writes until the secondary has received all of them ([`pause`]).
//! 2. This node's store is demoted: it follows [`unreachable_master`], and from then on accepts no writes. The same
//!    pipeline reads its final offset.
//! 3. If the secondary has everything up to the final offset, this node's store follows it. Otherwise this node's store becomes
//!    master again, and the attempt has failed.
//! 4. The secondary is promoted.
//! 5. Sentinels are told ([`sentinels`](super::sentinels)), and writes resume. The switchover has ended once they name the
//!    new master, because clients are led to the old one until then.
//!
//! `FAILOVER`, with which two stores exchange their roles themselves, pauses writes a hundred times longer, because it
//! waits for an acknowledgement that a replica sends once a second. It is used only where the sidecar's user may not pause
//! writes ([`failover`]).
//!
//! This order is what makes the switchover safe: it never makes both stores masters, and it promotes the secondary only
//! if that has every write. The pause adds nothing to that, because step 3 notices a write that got past it. It only
//! lets the switchover succeed quickly while clients write.
//!
//! The sidecar may be interrupted anywhere. The stores' own state then tells the next call how far the switchover came:
//!
//! | own store | secondary | next call |
//! |---|---|---|
//! | is master | follows | starts at step 1 |
//! | follows [`unreachable_master`] | follows | makes this node's store master again: the secondary may lack writes |
//! | follows the secondary | follows | continues with step 4, because the secondary has everything |
//! | follows the secondary | is master | continues with step 5 |

mod failover;
mod fence;
mod pause;
mod write_block;

use std::time::Duration;

use redis::Cmd;
use segue_api::code::Code;
use segue_config::StoreAddress;
use segue_store::{
    cause::{Cause, StepError},
    driver::{ConnectOptions, DriverError, Manager, Moved, Switchover, SwitchoverControl},
};
use tokio::time::Instant;

use super::{
    connection::{self, Connection, StoreError, not_yet, same_address},
    info::Info,
    role_notice,
    sentinels::{self, SentinelWatch},
    served,
    settings::unreachable_master,
};
pub use pause::PauseBackoff;
use pause::{ReplicaAddresses, ReplicationPoint, WritePause};
pub use write_block::Tools;

/// Time between two requests to a store whose state is waited for.
const POLL_PERIOD: Duration = Duration::from_millis(10);
/// Age at which an answer of [`SwitchoverControl::still_wanted`] is too old to act on, because the upgrade may have decided otherwise
/// since.
const WANTED_AGE_MAX: Duration = Duration::from_millis(500);
/// Largest lag of a secondary for which the switchover begins. With more, writes would be paused for too long.
const LAG_BYTES_MAX: u64 = 1 << 20;
/// Time limit for the promotion of the secondary. No store is master in the meantime.
const PROMOTION_TIME_MAX: Duration = Duration::from_secs(10);
/// Time between two attempts at the promotion.
const PROMOTION_RETRY_PERIOD: Duration = Duration::from_millis(200);

/// The two stores of a switchover, with a connection to each.
struct StorePair<'a> {
    own_options: &'a ConnectOptions,
    secondary_options: &'a ConnectOptions,
    own: Connection,
    secondary: Connection,
    /// Address by which this node's store follows the secondary.
    dial: &'a StoreAddress,
    control: &'a (dyn SwitchoverControl + 'a),
    backoff: &'a PauseBackoff,
    sentinels: &'a SentinelWatch,
    /// The stores of all other nodes.
    others: &'a [StoreAddress],
    /// Offset of this node's store up to which the secondary is known to have everything, although it counts differently.
    synced_until: Option<u64>,
    tools: &'a Tools,
}

/// Carries out a switchover, or completes or undoes one that was interrupted. See [`Store::switch_over`].
///
/// `others` are the stores of all nodes but these two.
///
/// [`Store::switch_over`]: segue_store::control::Store::switch_over
pub async fn switch_over(
    [own_options, secondary_options]: [&ConnectOptions; 2],
    others: &[StoreAddress],
    switchover: &Switchover,
    control: &(dyn SwitchoverControl + '_),
    backoff: &PauseBackoff,
    sentinels: &SentinelWatch,
    tools: &Tools,
) -> Result<Moved, StepError> {
    let mut own = fence::connect_own(own_options, &tools.settings).await?;
    let info = own.info().await.map_err(not_yet(own_options))?;
    if info.follows() == Some(unreachable_master()) {
        return Err(undo_demotion(own_options, tools, "the sidecar was interrupted").await);
    }
    tools.settings.restore(&mut own).await.map_err(not_yet(own_options))?;
    if info.is_failing_over() {
        return Err(failover::end_failover(&mut own, own_options).await.into());
    }
    let secondary = fence::connect_secondary(secondary_options).await?;
    let dial = &switchover.dial;
    let mut pair = StorePair {
        own_options,
        secondary_options,
        own,
        secondary,
        dial,
        control,
        backoff,
        sentinels,
        others,
        synced_until: None,
        tools,
    };
    pair.begin_or_continue(switchover).await
}

impl StorePair<'_> {
    async fn begin_or_continue(&mut self, switchover: &Switchover) -> Result<Moved, StepError> {
        let (own, secondary) = self.read_both().await?;
        let address = &self.own_options.address;
        if own.is_master() {
            if secondary.is_master() {
                return Err(self.failed("both are masters; demote one of them by REPLICAOF"));
            }
            return self.move_role(&own, &secondary, switchover).await;
        }
        match own.follows() {
            Some(followed) if same_address(&followed, self.dial).await => {
                if secondary.is_master() {
                    return self.release(&own, switchover).await;
                }
                self.complete(switchover).await
            }
            Some(followed) => Err(self.failed(&format!("{address} is not a master, but follows {followed}"))),
            None => {
                let why = "is not a master, and its INFO does not tell which store it follows";
                Err(self.failed(&format!("{address} {why}")))
            }
        }
    }

    /// Moves the role from this node's store, which is master, to the secondary, which follows it.
    async fn move_role(
        &mut self,
        own: &Info,
        secondary: &Info,
        switchover: &Switchover,
    ) -> Result<Moved, StepError> {
        self.check_secondary(own, secondary)?;
        let addresses =
            ReplicaAddresses::of(&mut self.secondary, &switchover.to, &switchover.dial, self.others).await;
        let known_as = addresses.known_as(&own.replicas());
        self.prepare_sentinels().await?;
        let acknowledges_at = self.await_acknowledgement(&addresses).await?;
        if let Some(at) = acknowledges_at {
            tokio::time::sleep_until(at - WANTED_AGE_MAX / 2).await;
        }
        // This comes before the pause, because it may take long: the sidecars have to agree, and a file is written.
        self.check_wanted().await?;
        let asked_at = Instant::now();
        let until = asked_at + switchover.pause_time_max;
        let (own, secondary) = self.read_both().await?;
        self.check_secondary(&own, &secondary)?;
        if let Some(at) = acknowledges_at {
            tokio::time::sleep_until(at).await;
        }
        let pause = match self.pause_writes(&own, until).await {
            Ok(pause) => pause,
            Err(error) if failover::is_possible(&own, &secondary, &switchover.dial) => {
                tracing::info!(%error, "the store's writes can't be paused; its role is moved by FAILOVER instead");
                let started = Instant::now();
                let moved = self.try_failover(until).await;
                self.control.writes_paused(started.elapsed());
                if !moved? {
                    return Err(error.into());
                }
                let are_led = self.tell(&known_as).await;
                return self.confirm(&known_as, are_led).await;
            }
            Err(error) => return Err(error.into()),
        };
        let moved = self.move_without_writes(&pause, &addresses, asked_at).await;
        let are_led = moved.is_ok() && self.tell(&known_as).await;
        // Clients have waited as long if the role has not moved.
        let write_pause = self.resume_writes(pause).await;
        self.control.writes_paused(write_pause);
        moved?;
        self.backoff.reset();
        self.confirm(&known_as, are_led).await
    }

    /// Moves the role while writes are paused. If it fails, this node's store is master again, if possible.
    async fn move_without_writes(
        &mut self,
        pause: &WritePause,
        addresses: &ReplicaAddresses,
        asked_at: Instant,
    ) -> Result<(), StepError> {
        self.wait_until_synced(pause, addresses).await?;
        self.recheck_wanted(asked_at).await?;
        if !pause.is_long_enough() {
            let why = "the pause of its writes would end before it is demoted";
            return Err(StepError::not_yet(format!("{}: {why}", self.own_options.address)));
        }
        let final_point = match self.demote(pause).await {
            Ok(point) => point,
            Err(error) => {
                // The store may have executed the command although no answer came.
                let why = format!("it can't be demoted: {error}");
                return Err(self.undo_demotion(&why).await);
            }
        };
        let missing = match self.has_everything(&final_point, addresses).await {
            Ok(true) => None,
            Ok(false) => Some("it accepted a write after the secondary had caught up".to_owned()),
            Err(error) => Some(error.to_string()),
        };
        if let Some(why) = missing {
            return Err(self.undo_demotion(&why).await);
        }
        if let Err(error) = self.own.ask::<()>(&replicaof(self.dial)).await {
            return Err(self.undo(&format!("it can't follow {}: {error}", self.dial)).await);
        }
        self.promote().await
    }

    /// Completes a switchover after the promotion: tells the sentinels, and resumes writes. Clients whose writes are
    /// still paused then learn that this store is not a master any more.
    async fn release(&mut self, own: &Info, switchover: &Switchover) -> Result<Moved, StepError> {
        let addresses =
            ReplicaAddresses::of(&mut self.secondary, &switchover.to, &switchover.dial, self.others).await;
        let known_as = addresses.known_as(&[]);
        let are_led = self.tell(&known_as).await;
        self.try_resume_writes(own).await?;
        let moved = self.confirm(&known_as, are_led).await?;
        Ok(Moved { had_moved: true, ..moved })
    }

    /// Checks that the sentinels can learn of the new master.
    async fn prepare_sentinels(&mut self) -> Result<(), StepError> {
        self.sentinels.await_hellos(&mut self.own, self.own_options).await?;
        for group in &self.sentinels.groups() {
            sentinels::check_at_rest(group, self.own_options).await.map_err(StepError::not_yet)?;
            let (store, options) = (&mut self.secondary, self.secondary_options);
            // Nothing has changed yet, so the operator can grant the right while the step waits.
            sentinels::check_way(group, self.own_options, store, options)
                .await
                .map_err(|error| StepError::NotYet(error.into_cause()))?;
        }
        Ok(())
    }

    /// Tells those who lead clients to the master, while writes are still paused. Returns whether there are any.
    async fn tell(&mut self, known_as: &StoreAddress) -> bool {
        let groups = self.sentinels.groups();
        if let Err(error) = sentinels::tell(&groups, &mut self.secondary, known_as).await {
            tracing::warn!(%error, new_master = %known_as, "the sentinels can't be told of the new master");
        }
        let is_heard = role_notice::tell(&mut self.secondary, known_as).await.unwrap_or_else(|error| {
            tracing::info!(%error, new_master = %known_as,
                "the new master's sidecar can't be told through its store, and notices its new role by itself");
            false
        });
        is_heard || !groups.is_empty()
    }

    /// Sends clients that are led to the new master there, waits until all sentinels name it, and checks that a client can use
    /// it.
    async fn confirm(&mut self, known_as: &StoreAddress, are_led: bool) -> Result<Moved, StepError> {
        let mut notes = Vec::new();
        if are_led {
            // Clients that stay connected would get `READONLY` for good. Sentinels disconnect them too.
            let kill = redis::cmd("CLIENT").arg(&["KILL", "TYPE", "normal", "SKIPME", "yes"]).take();
            let mut killed = self.own.ask::<u64>(&kill).await;
            if let Err(StoreError::Redis(error)) = &killed
                && error.code() == Some("MASTERDOWN")
            {
                // A store with `replica-serve-stale-data no` refuses this until it has the new master's data.
                self.own = fence::connect_own(self.own_options, &self.tools.settings).await?;
                killed = self.own.ask(&kill).await;
                self.tools.settings.restore(&mut self.own).await.map_err(not_yet(self.own_options))?;
            }
            if let Err(error) = killed {
                notes.push(format!(
                    "clients stay connected to {}, which is no longer master: {error}",
                    self.own_options.address
                ));
            }
        }
        if !self.sentinels.groups().is_empty() {
            sentinels::confirm(self.sentinels, self.own_options, &mut self.secondary, known_as)
                .await
                .map_err(StepError::not_yet)?;
        }
        self.check_served(known_as).await?;
        Ok(Moved { notes, had_moved: false })
    }

    /// Checks that a client can write and read, at the address by which the sentinels lead it to the new master.
    async fn check_served(&mut self, known_as: &StoreAddress) -> Result<(), StepError> {
        let managers = self.sentinels.managers();
        for Manager { description: who, master, .. } in &managers {
            if !same_address(master, known_as).await {
                let why = format!("the {who} lead clients to {master}, and {known_as} is master");
                return Err(StepError::not_yet(why));
            }
        }
        let address =
            if managers.is_empty() { self.secondary_options.address.clone() } else { known_as.clone() };
        let options = ConnectOptions { address, ..self.secondary_options.clone() };
        Ok(served::check(&options, served::PROBE_KEY).await?)
    }

    /// Completes an interrupted switchover in which this node's store follows the secondary already. That step comes only
    /// once the secondary has everything, so the secondary can be promoted. The stores are checked nevertheless, because
    /// somebody else may have made this node's store follow the secondary.
    async fn complete(&mut self, switchover: &Switchover) -> Result<Moved, StepError> {
        self.check_wanted().await?;
        let addresses =
            ReplicaAddresses::of(&mut self.secondary, &switchover.to, &switchover.dial, self.others).await;
        let (own, secondary) = self.read_both().await?;
        // This node's store lists the secondary while that follows it.
        let is_linked = secondary.status().is_some_and(|secondary| secondary.link_up);
        if is_linked && !addresses.has_acknowledged(&own.replicas(), 0) {
            return Err(self.failed(&format!("{} follows another master", self.secondary_options.address)));
        }
        if own.replication_id() == secondary.replication_id() && secondary.offset() < own.offset() {
            return Err(self.undo("the secondary does not have every write").await);
        }
        self.promote().await?;
        self.release(&own, switchover).await
    }

    async fn check_wanted(&self) -> Result<(), StepError> {
        if self.control.still_wanted().await {
            return Ok(());
        }
        let why = "the upgrade no longer wants this store to give up the master's role";
        Err(StepError::not_yet(format!("{}: {why}", self.own_options.address)))
    }

    /// Asks again if the last answer is older than [`WANTED_AGE_MAX`].
    async fn recheck_wanted(&self, asked_at: Instant) -> Result<(), StepError> {
        if asked_at.elapsed() > WANTED_AGE_MAX { self.check_wanted().await } else { Ok(()) }
    }

    /// Fails if the secondary is not connected to its master, is loading, or lags too far behind.
    fn check_secondary(&self, own: &Info, secondary: &Info) -> Result<(), StepError> {
        let address = &self.secondary_options.address;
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

    /// Demotes this node's store. Returns its final offset, with what its replicas had acknowledged right before.
    ///
    /// The commands are a pipeline and not a transaction. For a transaction, older stores write a `MULTI` to their
    /// replication stream. It would count in the final offset, but reach no replica, because they are disconnected by
    /// then.
    async fn demote(&mut self, pause: &WritePause) -> Result<ReplicationPoint, StoreError> {
        let mut demote = redis::pipe();
        demote.cmd("INFO").add_command(replicaof(&unreachable_master())).ignore().cmd("INFO");
        let (before, after): (String, String) = self.own.ask_all_within(&demote, pause.time_left()).await?;
        Ok(ReplicationPoint::between(&before.into(), &after.into()))
    }

    /// Makes the secondary master. Retries after connection errors, because no store is master until this succeeds.
    async fn promote(&mut self) -> Result<(), StepError> {
        let until = Instant::now() + PROMOTION_TIME_MAX;
        loop {
            if self.is_master_again().await {
                let why = "the store was restarted during the switchover, and is a master again";
                return Err(StepError::not_yet(format!("{}: {why}", self.own_options.address)));
            }
            let error = match self.secondary.ask::<()>(&promotion()).await {
                Ok(()) => return Ok(()),
                // The store has refused the command, so it is certain that the secondary is not a master.
                Err(StoreError::Redis(error)) if error.code().is_some() => {
                    return Err(self.undo(&format!("the secondary refuses to become master: {error}")).await);
                }
                Err(error) => error,
            };
            if Instant::now() >= until {
                return Err(StepError::failed(format!(
                    "{}: {error}; this store may have become master or not, and {} follows it; the next attempt \
                     completes the switchover",
                    self.secondary_options.address, self.own_options.address
                )));
            }
            tokio::time::sleep(PROMOTION_RETRY_PERIOD).await;
            if let Ok(secondary) = fence::connect_secondary(self.secondary_options).await {
                self.secondary = secondary;
            }
        }
    }

    /// Returns true if this node's store is a master although it was demoted: its service manager may have restarted it as
    /// one. A store that does not answer counts as down, and is not a master.
    async fn is_master_again(&mut self) -> bool {
        if let Ok(own) = self.own.info().await {
            return own.is_master();
        }
        let Ok(own) = fence::connect(self.own_options).await else { return false };
        self.own = own;
        self.own.info().await.is_ok_and(|own| own.is_master())
    }

    /// Makes this node's store master again if it is certain that the secondary is not one. Returns the error to report.
    async fn undo(&mut self, why: &str) -> StepError {
        undone(self.own_options, self.try_undo().await, why)
    }

    async fn undo_demotion(&self, why: &str) -> StepError {
        undo_demotion(self.own_options, self.tools, why).await
    }

    async fn try_undo(&mut self) -> Result<(), DriverError> {
        // The new connection kills the earlier one, so that a promotion that is still on its way can't take effect
        // later.
        self.secondary = fence::connect(self.secondary_options).await?;
        let secondary = self.secondary.info().await.map_err(not_yet(self.secondary_options))?;
        if secondary.is_master() {
            return Err(DriverError::Failed(format!("{} is master", self.secondary_options.address)));
        }
        restore_master(self.own_options, self.tools).await
    }

    async fn read_both(&mut self) -> Result<(Info, Info), StepError> {
        let own = self.own.info().await.map_err(not_yet(self.own_options))?;
        let secondary = self.secondary.info().await.map_err(not_yet(self.secondary_options))?;
        Ok((own, secondary))
    }

    fn failed(&self, why: &str) -> StepError {
        let (own, secondary) = (&self.own_options.address, &self.secondary_options.address);
        let why = format!("the master's role can't move from {own} to {secondary}: {why}");
        StepError::Failed(Cause::Family(Code::MasterStays, why))
    }
}

/// Makes this node's store master again after step 2, and returns the error to report. The secondary can't be master then:
/// it is promoted only once this node's store follows it.
async fn undo_demotion(own: &ConnectOptions, tools: &Tools, why: &str) -> StepError {
    undone(own, restore_master(own, tools).await, why)
}

/// Returns the error to report after an attempt to undo a switchover that failed because of `why`.
fn undone(own: &ConnectOptions, restored: Result<(), DriverError>, why: &str) -> StepError {
    let address = &own.address;
    match restored {
        Ok(()) => {
            let why = format!("{address} is master again, because the switchover failed: {why}");
            StepError::NotYet(Cause::Family(Code::MasterStays, why))
        }
        Err(error) => StepError::failed(format!(
            "{address} can't be made master again ({error}) after the switchover failed: {why}"
        )),
    }
}

/// Restores settings that an interrupted switchover has left behind.
pub async fn restore_settings(options: &ConnectOptions, tools: &Tools) -> Result<(), DriverError> {
    // A store that is not up yet, as on a first start, has nothing to restore and must cause no warning.
    if !tools.settings.are_saved() {
        return Ok(());
    }
    let mut own = connection::connect(options).await?;
    tools.settings.restore(&mut own).await.map_err(not_yet(options))
}

/// Makes a store master although no other one gives its role to it.
pub async fn promote(options: &ConnectOptions, tools: &Tools) -> Result<(), DriverError> {
    let mut own = fence::connect_own(options, &tools.settings).await?;
    own.ask::<()>(&promotion()).await.map_err(not_yet(options))
}

/// Makes a demoted store master again, and resumes its writes.
async fn restore_master(options: &ConnectOptions, tools: &Tools) -> Result<(), DriverError> {
    let mut own = fence::connect_own(options, &tools.settings).await?;
    let info = own.info().await.map_err(not_yet(options))?;
    if info.is_set("loading") || info.is_set("master_sync_in_progress") {
        return Err(DriverError::Failed(format!("{} is loading", options.address)));
    }
    if !info.is_master() {
        own.ask::<()>(&promotion()).await.map_err(not_yet(options))?;
    }
    tools.settings.restore(&mut own).await.map_err(not_yet(options))?;
    pause::resume_writes(&mut own, options, &info).await
}

fn promotion() -> Cmd {
    redis::cmd("REPLICAOF").arg("NO").arg("ONE").take()
}

pub(super) fn replicaof(master: &StoreAddress) -> Cmd {
    redis::cmd("REPLICAOF").arg(master.host()).arg(master.port()).take()
}
