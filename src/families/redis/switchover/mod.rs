//! The Redis commands for each step of a switchover. [`segue_store::switchover`] runs the steps in order.
//!
//! The built-in `FAILOVER` command can't be fenced and pauses writes about a hundred times longer. It is only used if the
//! sidecar's user isn't allowed to pause writes ([`failover`]).

mod clients;
mod failover;
pub(crate) mod foreign_orders;
pub mod links;
mod pause;
mod postpone;
pub(crate) mod promotion;
pub(crate) mod role_notice;
pub(crate) mod served;
mod session;
pub(crate) mod settings;
mod shared;
mod write_block;

use std::time::Duration;

use async_trait::async_trait;
use segue_api::code::Code;
use segue_config::StoreAddress;
use segue_store::{
    carried::ClientImpact,
    cause::{Cause, StepError},
    driver::{ConnectOptions, Manager, Moved, Switchover, SwitchoverControl},
    finding::Occasion,
    switchover::{self, Pair, Party, Session, SwitchoverStage, parking_address},
};
use tokio::time::{Instant, sleep_until};

use super::{
    connection::{StoreError, not_yet, same_address},
    sentinels::{self, Adoption},
};
use crate::{
    files::{
        config_rewrite::{self, NotRewritten},
        role_file,
    },
    info::Info,
    server::{
        permissions,
        write_refusal::{self, Refusal},
    },
};
pub use clients::disconnect_from;
use links::Announcer;
pub use pause::PauseBackoff;
use pause::{ReplicaAddresses, ReplicationPoint, WritePause};
use postpone::Postponement;
use promotion::{Observed, Promotion};
pub use session::RedisSession;
use session::replicaof;
pub use shared::Shared;
pub use write_block::Tools;

/// Polling interval while waiting for a server's state to change.
const POLL_PERIOD: Duration = Duration::from_millis(10);
/// Maximum time to hold clients after a switchover while the new master has too few replicas for `min-replicas-to-write`. The
/// replicas' sidecars detect a committed switchover within one second, and would take over its completion after two.
const REPLICAS_TIME_MAX: Duration = Duration::from_millis(1500);
/// How long before the write pause the sidecars start holding back their clients' commands. This is usually enough for in-flight
/// commands to finish.
const LINKS_LEAD: Duration = Duration::from_millis(40);
/// Maximum time for which clients are held while the Sentinels adopt the new master.
const ADOPTION_TIME_MAX: Duration = Duration::from_millis(500);
/// Maximum replication lag, in bytes, at which a switchover may start. More lag would keep writes paused for too long.
const LAG_BYTES_MAX: u64 = 1 << 20;
/// The `CLIENT PAUSE` duration that keeps a successor from accepting writes until it is released: one year, in milliseconds.
/// Unlike a config setting, a pause also blocks scripts, makes clients wait instead of failing, is never written to a config
/// file, and can be lifted by anyone.
const HOLD_MS: u64 = 31_536_000_000;

struct StorePair<'a> {
    shared: Shared<'a>,
    own: RedisSession<'a>,
    secondary: RedisSession<'a>,
    switchover: &'a Switchover,
    control: &'a (dyn SwitchoverControl + 'a),
    addresses: ReplicaAddresses,
    /// The address that Sentinels and clients use for the replica being promoted.
    known_as: StoreAddress,
    can_hold: bool,
    /// When to pause writes, if the switchover depends on the successor's replication ACKs. This is just before the next ACK is
    /// due, which keeps the pause short.
    acknowledges_at: Option<Instant>,
    pause: Option<WritePause>,
    postponement: Option<Postponement>,
    is_pause_refused: bool,
    links: Announcer<'a>,
    adoption: Adoption,
    /// Number of clients connected directly to the old master, rather than through a sidecar.
    direct_clients: usize,
    /// When the sidecars resumed forwarding their clients' commands.
    links_resumed_at: Option<Instant>,
    /// Whether the clients' wait time has already been reported.
    is_wait_reported: bool,
    notes: Vec<String>,
    /// The servers whose latest attempt to save their role has failed, each with a note for the operator.
    unsaved: Vec<(Party, String)>,
    disconnect_error: Option<StoreError>,
    /// The offset in the old master's stream that the successor is known to have reached. It is needed when translation makes the
    /// two servers' offsets incomparable.
    synced_until: Option<u64>,
}

/// See [`Store::switch_over`](segue_store::control::Store::switch_over).
pub async fn switch_over(
    shared: Shared<'_>,
    switchover: &Switchover,
    control: &(dyn SwitchoverControl + '_),
) -> Result<Moved, StepError> {
    let mut own = RedisSession::open(shared, None).await?;
    let info = own.info().await?;
    if info.follows() == Some(parking_address()) && control.agreement().is_none() {
        return Err(switchover::restore(&mut own, control, "the sidecar was interrupted").await);
    }
    own.restore_settings().await?;
    if info.is_failing_over() {
        return Err(failover::end_failover(&mut own.connection, &own.options).await.into());
    }
    let mut secondary = RedisSession::open(shared, Some(&switchover.to)).await?;
    let addresses = ReplicaAddresses::of(&mut secondary, &switchover.dial).await;
    let mut pair = StorePair {
        shared,
        own,
        secondary,
        switchover,
        control,
        known_as: addresses.known_as(&info.replicas()),
        addresses,
        can_hold: false,
        acknowledges_at: None,
        pause: None,
        postponement: None,
        is_pause_refused: false,
        links: Announcer::new(shared.call_offs),
        adoption: Adoption::default(),
        direct_clients: 0,
        links_resumed_at: None,
        is_wait_reported: false,
        notes: Vec::new(),
        unsaved: Vec::new(),
        disconnect_error: None,
        synced_until: None,
    };
    let moved = switchover::run(&mut pair, control).await;
    // An attempt can end between preparing the links and pausing.
    if pair.links.held_since().is_none() {
        pair.links.stay(&mut pair.own.connection).await;
    }
    match moved {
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

    async fn stage(&mut self) -> Result<SwitchoverStage, StepError> {
        let (own, secondary) = self.read_both().await?;
        let address = &self.own.options.address;
        match (own.is_master(), secondary.is_master(), own.follows()) {
            (true, true, _) => Err(self.failed("both are masters; demote one of them by REPLICAOF")),
            (true, false, _) => self.check_secondary(&own, &secondary).map(|()| SwitchoverStage::Serving),
            (_, _, None) => Err(self.failed(&format!("{address} is not a master, and its INFO names none"))),
            (_, is_master, Some(followed)) => {
                let is_successor =
                    same_address(&followed, &self.switchover.dial).await || followed == self.known_as;
                // Somebody else may have made this node's server follow the successor.
                let is_linked = secondary.status().is_some_and(|secondary| secondary.link_up);
                if !is_successor {
                    return Err(
                        self.failed(&format!("{address} is not a master, but replicates from {followed}"))
                    );
                }
                postpone::restore_read_only(&mut self.own.connection, &own)
                    .await
                    .map_err(not_yet(&self.own.options))?;
                if is_master {
                    Ok(SwitchoverStage::Moved)
                } else if is_linked && !self.addresses.has_acknowledged(&own.replicas(), 0) {
                    Err(self.failed(&format!("{} replicates from another master", self.switchover.to)))
                } else if secondary.offset() < own.offset() {
                    // Even if the two count differently: the successor may have restarted without its data.
                    Ok(SwitchoverStage::Parked)
                } else {
                    Ok(SwitchoverStage::Following)
                }
            }
        }
    }

    async fn prepare(&mut self) -> Result<Option<String>, StepError> {
        let Self { shared, own, secondary, .. } = self;
        shared.sentinels.await_hellos(&mut own.connection, &own.options).await?;
        for group in &shared.sentinels.groups() {
            sentinels::check_at_rest(group, &own.options).await.map_err(StepError::not_yet)?;
            // Nothing has changed yet, so the operator can grant a right while the step waits.
            let way =
                sentinels::check_way(group, &own.options, &mut secondary.connection, &secondary.options);
            way.await.map_err(|error| StepError::NotYet(error.into_cause()))?;
        }
        self.adoption = Adoption::prepare(&shared.sentinels.groups(), &own.options).await;
        let info = secondary.info().await?;
        self.can_hold = self.control.agreement().is_some()
            && info.can_pause_writes_only()
            && permissions::missing_to_hold_writes(&secondary.options, &info)
                .await
                .is_ok_and(|missing| missing.is_empty());
        let run = info.get("run_id");
        self.prepare_clients(run.unwrap_or_default()).await?;
        Ok(run.map(str::to_owned))
    }

    async fn await_moment(&mut self) -> Result<(), StepError> {
        Ok(self.await_acknowledgement().await?)
    }

    async fn rewrite_config(&mut self, party: Party) -> Result<(), StepError> {
        let server = match party {
            Party::OldMaster => &mut self.own,
            Party::Successor => &mut self.secondary,
        };
        let mut rewrite = redis::pipe();
        if party == Party::OldMaster && self.postponement.is_some() {
            Postponement::rewrite_config(&mut rewrite);
        } else {
            rewrite.add_command(config_rewrite::command());
        }
        let is_forced = self.shared.tools.forces_rewrite;
        let saved =
            role_file::save(&mut server.connection, &server.options.address, &rewrite, is_forced).await;
        self.unsaved.retain(|(earlier, _)| *earlier != party);
        let Err(error) = saved else { return Ok(()) };
        let address = &server.options.address;
        if !self.shared.tools.saved_by_caller.contains(address) {
            self.unsaved.push((party, role_file::describe_unsaved(address, Some(party), &error)));
        }
        match error {
            NotRewritten::Unsafe(_) => Ok(()),
            NotRewritten::Store(StoreError::Redis(refusal)) if !refusal.is_io_error() => Ok(()),
            NotRewritten::Store(error) => Err(not_yet(&server.options)(error).into()),
        }
    }

    async fn pause(&mut self) -> Result<(), StepError> {
        let (own, secondary) = self.read_both().await?;
        self.check_secondary(&own, &secondary)?;
        self.secondary.is_successor = true;
        self.postponement = Postponement::prepare(&mut self.own, &own, self.switchover.pause_time_max).await;
        if let Some(at) = self.acknowledges_at {
            sleep_until(at - LINKS_LEAD).await;
        }
        let run = secondary.get("run_id").unwrap_or_default();
        let time_max = self.switchover.pause_time_max;
        self.links.hold([&mut self.own.connection, &mut self.secondary.connection], run, time_max).await?;
        if let Some(at) = self.acknowledges_at {
            sleep_until(at).await;
        }
        let point = self.pause_writes(&own, &secondary).await?;
        Ok(self.wait_until_synced(&point).await?)
    }

    /// Demotes the old master by making it a replica of an unreachable address. The commands are sent as a pipeline rather than a
    /// transaction, because older servers write a `MULTI` to their replication stream. That would advance the master's final
    /// offset without reaching any replica, since they are all disconnected by then.
    async fn demote(&mut self) -> Result<(), StepError> {
        self.disconnect_blocked(false).await;
        let Some(pause) = self.pause.as_mut().filter(|pause| pause.is_long_enough()) else {
            return Err(StepError::not_yet("the pause of its writes would end before it is demoted"));
        };
        let mut demote = redis::pipe();
        demote.cmd("INFO").add_command(replicaof(&parking_address())).ignore().cmd("INFO");
        if self.postponement.is_some() {
            Postponement::begin(&mut demote);
        }
        self.own.count_order();
        let answer = self.own.connection.ask_all_within(&demote, pause.begin_demotion()).await;
        let (before, after): (String, String) = answer.map_err(not_yet(&self.own.options))?;
        if !self.has_everything(&ReplicationPoint::between(&before.into(), &after.into())).await? {
            return Err(StepError::not_yet("it accepted a write after the replica had caught up"));
        }
        // Only now does neither server publish anything, not even the expiry of a key.
        let time_left = self.pause.as_ref().map_or(Duration::ZERO, WritePause::time_left);
        self.links.subscribe(&mut self.secondary.connection, time_left).await
    }

    async fn hold(&mut self) -> Result<bool, StepError> {
        let command = if self.can_hold {
            redis::cmd("CLIENT").arg("PAUSE").arg(HOLD_MS).arg("WRITE").take()
        } else {
            let Some(master) = self.secondary.info().await?.follows() else {
                return Err(StepError::not_yet("somebody has promoted the replica meanwhile"));
            };
            // This changes nothing, and shows before the commit whether the promotion would be refused.
            replicaof(&master)
        };
        self.secondary.connection.ask::<()>(&command).await.map_err(not_yet(&self.secondary.options))?;
        Ok(self.can_hold)
    }

    async fn follow(&mut self) -> Result<(), StepError> {
        self.disconnect_blocked(true).await;
        self.own.count_order();
        let followed = self.own.connection.ask::<()>(&replicaof(&self.switchover.dial)).await;
        Ok(followed.map_err(not_yet(&self.own.options))?)
    }

    async fn move_carried(&mut self) {
        let lacks_replicas = async || {
            matches!(write_refusal::reason(&self.secondary.options).await, Ok(Some(Refusal::Replicas { .. })))
        };
        let until = Instant::now()
            + self.pause.as_ref().map_or(Duration::ZERO, WritePause::time_left).min(REPLICAS_TIME_MAX);
        while Instant::now() < until && lacks_replicas().await {
            tokio::time::sleep(POLL_PERIOD).await;
        }
        self.links.resume(&mut self.secondary.connection).await;
        self.links_resumed_at = self.links.held_since().map(|_| Instant::now());
        // A sidecar that finishes an interrupted switchover may have just started, and must know the Sentinels to inform them.
        if self.pause.is_none()
            && let Err(error) =
                self.shared.sentinels.await_hellos(&mut self.own.connection, &self.own.options).await
        {
            tracing::warn!(%error, "the Sentinels may not learn of the new master");
        }
    }

    async fn tell(&mut self) {
        let groups = self.shared.sentinels.groups();
        let known_as = &self.known_as;
        let successor = &mut self.secondary.connection;
        let told = sentinels::tell(&groups, successor, known_as).await;
        if let Err(error) = &told {
            tracing::warn!(%error, new_master = %known_as, "the Sentinels can't be informed of the new master");
        }
        if let Err(error) = role_notice::tell(successor, known_as).await {
            tracing::info!(%error, new_master = %known_as,
                "the new master's sidecar can't be notified through its server, and will notice its new role by polling");
        }
        let adopted = self.adoption.wait(&groups, &self.own.options, (successor, known_as), told.is_ok());
        let _late = tokio::time::timeout(ADOPTION_TIME_MAX, adopted).await;
        let mut disconnect = clients::disconnect_all();
        if self.postponement.is_some() {
            // The guard loses its connection too.
            Postponement::end(&mut disconnect);
        }
        self.disconnect_error = self.own.connection.ask_all::<()>(&disconnect).await.err();
        // Only direct clients have waited until now.
        let ended = match self.links_resumed_at {
            Some(resumed) if self.direct_clients == 0 => resumed,
            _ => Instant::now(),
        };
        self.report_wait(ended, self.direct_clients).await;
    }

    fn paused_for(&self) -> Option<Duration> {
        self.pause.as_ref().map(WritePause::time)
    }

    async fn resume(&mut self) {
        if let Err(error) = self.resume_writes().await {
            tracing::warn!(%error, "the old master's writes resume only when their pause expires");
        }
        self.links.stay(&mut self.own.connection).await;
        if self.links.held_since().is_some() {
            self.report_wait(Instant::now(), 0).await;
        }
    }

    async fn confirm(&mut self) -> Result<Moved, StepError> {
        self.shared.backoff.reset();
        self.shared.call_offs.reset();
        let mut notes = std::mem::take(&mut self.notes);
        notes.append(&mut self.links.notes);
        notes.extend(self.unsaved.drain(..).map(|(_, note)| note));
        notes.extend(self.disconnect_late().await?);
        let Self { shared, own, secondary, known_as, .. } = self;
        let confirmed =
            sentinels::confirm(shared.sentinels, &own.options, &mut secondary.connection, known_as);
        confirmed.await.map_err(StepError::not_yet)?;
        let managers = shared.sentinels.managers();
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
    /// Does the client-related work that precedes the write pause: checks the successor's limits, has the sidecars prepare their
    /// proxied connections, and copies client-visible settings to the successor.
    async fn prepare_clients(&mut self, successor_run: &str) -> Result<(), StepError> {
        let Self { own, secondary, .. } = self;
        let promotion = Promotion {
            master: Observed::read(&mut own.connection, &own.options).await?,
            successor: Observed::read(&mut secondary.connection, &secondary.options).await?,
            name: self.switchover.to.to_string(),
            ignored: self.control.ignored_settings(),
            waived: self.control.has_waivers().then(|| self.control.waived()),
        };
        let occasion =
            if self.control.is_rolling_back() { Occasion::Rollback } else { self.shared.tools.occasion };
        // The sidecars' connections count towards the limits, so those come first.
        let may_carry = promotion.has_other_limits() && links::are_listening(&mut self.own.connection).await;
        self.notes.extend(promotion.permit(occasion, may_carry)?);
        let applications = clients::count_applications(&mut self.own.connection).await.unwrap_or_default();
        let pause_time_max = self.switchover.pause_time_max;
        self.links
            .prepare(&mut self.own.connection, &self.secondary.options, successor_run, pause_time_max)
            .await?;
        self.direct_clients = applications.saturating_sub(self.links.connections().unwrap_or_default());
        let carries_clients = self.links.connections() > Some(0);
        if self.control.passes_settings_on() {
            let notes =
                promotion.copy_settings(&mut self.secondary.connection, occasion, carries_clients).await?;
            self.notes.extend(notes);
        }
        Ok(())
    }

    /// Reports how long the switchover kept clients waiting. This is skipped if this sidecar is no longer allowed to change
    /// roles, because another sidecar may then have ended the wait earlier.
    async fn report_wait(&mut self, ended: Instant, disconnected: usize) {
        let Some(started) = self.links.held_since().or(self.pause.as_ref().map(WritePause::started)) else {
            return;
        };
        if !std::mem::replace(&mut self.is_wait_reported, true) && self.control.may_act().await {
            self.control.clients_resumed(ClientImpact { longest_wait: ended - started, disconnected });
        }
    }

    /// Fails if the successor is not connected to its master, is loading, or lags too far behind.
    fn check_secondary(&self, own: &Info, secondary: &Info) -> Result<(), StepError> {
        let address = &self.switchover.to;
        let status = secondary.status().ok_or_else(|| {
            self.failed(&format!("the INFO of {address} names no version, offset or replication ID"))
        })?;
        let not_yet = |why: &str| Err(StepError::not_yet(format!("{address}: {why}")));
        if status.loading {
            let why = format!("{address}: the replica is loading its data");
            return Err(StepError::NotYet(Cause::Family(Code::GateLoading, why)));
        }
        if !status.link_up {
            return not_yet("the replica is not connected to its master");
        }
        let lag = own.offset().unwrap_or_default().saturating_sub(status.offset);
        if own.replication_id() == Some(&status.replication_id) && lag > LAG_BYTES_MAX {
            return not_yet(&format!(
                "the replica lags {lag} bytes behind; at most {LAG_BYTES_MAX} are allowed"
            ));
        }
        Ok(())
    }

    async fn read_both(&mut self) -> Result<(Info, Info), StepError> {
        Ok((self.own.info().await?, self.secondary.info().await?))
    }

    fn failed(&self, why: &str) -> StepError {
        let own = &self.own.options.address;
        let secondary = &self.switchover.to;
        let why = format!("the master's role can't move from {own} to {secondary}: {why}");
        StepError::Failed(Cause::Family(Code::MasterStays, why))
    }
}
