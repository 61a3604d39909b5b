//! Sequences the commands of a switchover. The server family provides the commands, and the agent provides the consensus.
//!
//! `docs/switchover.md` explains why this order is safe. Two rules apply throughout: a connection is never reopened, because
//! another sidecar fences this one by closing its connections, and no role is changed without checking
//! [`SwitchoverControl::may_act`].
//!
//! The old master's config file stops making it a master before the successor can accept a write. Restarts can therefore leave no
//! master, but never an outdated one.

use std::{net::SocketAddr, time::Duration};

use async_trait::async_trait;
use segue_api::code::Code;
use segue_base::net;
use segue_config::StoreAddress;

use crate::{
    cause::{Cause, DriverError, StepError},
    driver::{Demoted, Moved, StoreStatus, SwitchoverControl},
};

/// Returns the address that a demoted master replicates from until the switchover is decided. Nothing listens there, so a
/// *parked* server keeps its data, and any sidecar can recognize that it is parked.
#[must_use]
pub fn parking_address() -> StoreAddress {
    SocketAddr::from(([127, 0, 0, 1], 1)).into()
}

/// Controls the role of any node's server, through sessions that fence off earlier ones.
#[async_trait]
pub trait Fencing: Send + Sync {
    /// Opens a session on `server`, or on the local server if `None`, and closes all earlier sessions there. None of their
    /// commands can run afterwards.
    async fn open(&self, server: Option<&StoreAddress>) -> Result<Box<dyn Session + '_>, DriverError>;

    /// Queries the failover managers, such as Sentinels, for which server they consider master, waiting at most `time_max`.
    /// Returns `None` if there are no managers.
    async fn verdict(&self, time_max: Duration) -> Option<Verdict>;
}

/// Which server the failover managers, such as Sentinels, consider to be master.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    pub master: Option<StoreAddress>,
    /// The master's [`StoreStatus::run_id`], if the managers report it.
    pub run_id: Option<String>,
    pub is_own: bool,
    /// The failover managers' epoch, which changes whenever they choose a different master.
    pub epoch: u64,
    /// True if the managers are, or may be, in the middle of a failover.
    pub is_busy: bool,
    /// True if they are busy only in that they consider the master down. They may then find no replica that they would promote.
    pub is_waiting: bool,
}

/// A fenced connection to a server. Its commands run in order, and stop taking effect once another session is opened on that
/// server.
#[async_trait]
pub trait Session: Send {
    async fn status(&mut self) -> Result<StoreStatus, DriverError>;

    /// Promotes the server to master. [`DriverError::Failed`] means that the server refused.
    async fn promote(&mut self) -> Result<(), DriverError>;

    /// Makes the server replicate from `master`. See [`Store::follow`](crate::control::Store::follow).
    async fn follow(&mut self, master: &StoreAddress) -> Result<Option<Demoted>, DriverError>;

    /// Lifts any write pause or hold on the server.
    async fn release(&mut self) -> Result<(), DriverError>;

    /// Notifies the failover managers, such as Sentinels, that the server is now master.
    async fn announce(&mut self) -> Result<(), DriverError>;
}

/// The stage that a switchover has reached, as inferred from the two servers' state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwitchoverStage {
    /// The old master is still master.
    Serving,
    /// Both servers are replicas, and the successor may be missing writes.
    Parked,
    /// The old master replicates from the successor, which has every write but is not master yet.
    Following,
    Moved,
}

/// One of the two servers of a switchover.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Party {
    OldMaster,
    Successor,
}

/// A pair of sessions, on the old master and on its successor, that carries out the steps of a switchover.
#[async_trait]
pub trait Pair: Send {
    fn old_master(&mut self) -> &mut dyn Session;

    fn successor(&mut self) -> &mut dyn Session;

    async fn stage(&mut self) -> Result<SwitchoverStage, StepError>;

    /// Performs all the preparation that is possible before writes are paused. Returns the successor's [`StoreStatus::run_id`].
    async fn prepare(&mut self) -> Result<Option<String>, StepError>;

    /// Waits for the moment at which the write pause will be shortest.
    #[doc(hidden)]
    async fn await_moment(&mut self) -> Result<(), StepError> {
        Ok(())
    }

    /// Has a server write its current role to its own config file. If it refuses, the switchover continues and reports that.
    /// Fails if it doesn't answer.
    #[doc(hidden)]
    async fn rewrite_config(&mut self, _party: Party) -> Result<(), StepError> {
        Ok(())
    }

    /// Pauses writes on the old master for a limited time, and waits until the successor has caught up.
    async fn pause(&mut self) -> Result<(), StepError>;

    /// Demotes the old master by pointing it at [`parking_address`]. Fails unless the successor has every write.
    async fn demote(&mut self) -> Result<(), StepError>;

    /// Blocks writes on the future master, even after its promotion, until [`Session::release`] is called. Returns false if the
    /// server doesn't support this.
    async fn hold(&mut self) -> Result<bool, StepError>;

    /// Makes the old master replicate from the successor.
    async fn follow(&mut self) -> Result<(), StepError>;

    /// Waits until the new master accepts writes, then moves the client connections that pass through sidecars over to it.
    async fn move_carried(&mut self) {}

    /// Notifies the systems that direct clients to the master, then disconnects the old master's clients.
    async fn tell(&mut self);

    /// Returns how long clients have been unable to write, or `None` if the pause hasn't started.
    fn paused_for(&self) -> Option<Duration>;

    /// Lifts the write pause on the old master.
    async fn resume(&mut self);

    /// Waits until clients reach the new master.
    async fn confirm(&mut self) -> Result<Moved, StepError>;
}

/// Records a switchover in the agreed state, so that any sidecar can finish or undo it.
#[async_trait]
pub trait Agreement: Send + Sync {
    /// Records that the switchover has begun, and that the successor's writes may be held from now on. Returns whether this was
    /// recorded.
    async fn begin(&self, successor_run: Option<String>) -> bool;

    /// Returns false if a commit would have to wait, in which case the attempt is undone instead.
    #[doc(hidden)]
    fn can_commit(&self) -> bool {
        true
    }

    /// Commits the successor as the agreed master. If this returns false, the commit may still take effect later.
    async fn commit(&self) -> bool;

    /// Marks the switchover as finished. If `is_released` is false, writes are still blocked on the new master, and that node's
    /// own sidecar has to unblock them.
    async fn end(&self, is_released: bool);
}

type Control<'a> = &'a (dyn SwitchoverControl + 'a);

/// The duration of each phase since writes were paused.
#[derive(Default)]
struct Phases(Vec<(&'static str, Duration)>);

impl Phases {
    fn end(&mut self, phase: &'static str, pair: &dyn Pair) {
        let earlier = self.0.iter().map(|(_, time)| *time).sum();
        self.0.extend(pair.paused_for().map(|total| (phase, total.saturating_sub(earlier))));
    }

    fn log(&self) {
        let times: Vec<_> = self.0.iter().map(|(phase, time)| format!("{phase} {time:.1?}")).collect();
        tracing::info!(times = times.join(", "), "phases of the switchover");
    }
}

/// Runs a switchover, or resumes one that was interrupted.
///
/// # Errors
/// The role has not moved, or clients can't reach the new master yet.
pub async fn run(pair: &mut dyn Pair, control: Control<'_>) -> Result<Moved, StepError> {
    let stage = pair.stage().await?;
    let moved = match stage {
        SwitchoverStage::Serving => move_role(pair, control).await,
        SwitchoverStage::Parked | SwitchoverStage::Following if control.agreement().is_some() => {
            Err(left_to_sidecars())
        }
        SwitchoverStage::Parked => {
            Err(restore(pair.old_master(), control, "the sidecar was interrupted").await)
        }
        SwitchoverStage::Following if !control.still_wanted().await => Err(not_wanted()),
        SwitchoverStage::Following => promote_unfenced(pair, control).await,
        SwitchoverStage::Moved => tell(pair, control).await,
    };
    // An operator's own pause is left alone.
    if stage != SwitchoverStage::Serving || pair.paused_for().is_some() {
        pair.resume().await;
        save_outcome(pair, control, moved.is_ok()).await;
    }
    moved?;
    if stage == SwitchoverStage::Moved {
        let _reported = save_role(pair, control, Party::Successor).await;
    }
    permit(control).await?;
    Ok(Moved { had_moved: stage != SwitchoverStage::Serving, ..pair.confirm().await? })
}

async fn move_role(pair: &mut dyn Pair, control: Control<'_>) -> Result<(), StepError> {
    let successor_run = pair.prepare().await?;
    control.save_demotion().await;
    pair.await_moment().await?;
    let agreement = control.agreement();
    let has_begun = match agreement {
        Some(agreement) => agreement.begin(successor_run).await,
        None => control.still_wanted().await,
    };
    if !has_begun {
        return Err(not_wanted());
    }
    let paused = async {
        pair.pause().await?;
        permit(control).await
    };
    if let Err(error) = paused.await {
        if let Some(time) = pair.paused_for() {
            control.writes_paused(time);
        }
        pair.resume().await;
        end(agreement, true).await;
        return Err(error);
    }
    let mut phases = Phases::default();
    phases.end("pause and catch-up", pair);
    if let Err(why) = pair.demote().await {
        return Err(undo(pair, control, &why, true).await);
    }
    phases.end("demotion", pair);
    let Some(agreement) = agreement else {
        permit(control).await?;
        // If this process has stalled, the successor may lack the writes since then.
        if pair.old_master().status().await?.is_master {
            return Err(StepError::not_yet("somebody has promoted the old master again"));
        }
        // Without a record, the old master's own state has to show that the successor may have been promoted.
        permit(control).await?;
        pair.follow().await?;
        return promote_unfenced(pair, control).await;
    };
    let is_held = match promote_held(pair, control).await {
        Ok(is_held) => is_held,
        Err(why) => return Err(undo_promotion(pair, control, &why).await),
    };
    phases.end("promotion", pair);
    if !(control.may_act().await && agreement.can_commit()) {
        let why = StepError::not_yet("the other sidecars did not confirm it in time");
        return Err(undo_promotion(pair, control, &why).await);
    }
    // The commit may take effect at any later time, so only a majority can decide from here on.
    if !agreement.commit().await {
        control.save_parking().await;
        return Err(left_to_sidecars());
    }
    phases.end("commit", pair);
    permit(control).await?;
    if is_held { pair.successor().release().await } else { pair.successor().promote().await }
        .map_err(|error| StepError::not_yet(error.to_string()))?;
    phases.end("release", pair);
    report_pause(pair, control).await?;
    // Even if the old master has died, clients must learn of the new one.
    let followed = pair.follow().await;
    phases.end("repointing", pair);
    tell(pair, control).await?;
    phases.end("clients", pair);
    followed?;
    pair.resume().await;
    phases.log();
    agreement.end(true).await;
    Ok(())
}

/// Blocks writes on the future master, promotes it, and returns true. If the server can't block writes, returns false and leaves
/// it a replica until the switchover is committed.
async fn promote_held(pair: &mut dyn Pair, control: Control<'_>) -> Result<bool, StepError> {
    save_role(pair, control, Party::OldMaster).await?;
    permit(control).await?;
    let is_held = pair.hold().await?;
    if is_held {
        permit(control).await?;
        pair.successor().promote().await?;
    }
    Ok(is_held)
}

async fn promote_unfenced(pair: &mut dyn Pair, control: Control<'_>) -> Result<(), StepError> {
    if let Err(why) = save_role(pair, control, Party::OldMaster).await {
        return Err(undo(pair, control, &why, true).await);
    }
    permit(control).await?;
    match pair.successor().promote().await {
        Ok(()) => {
            let _reported = save_role(pair, control, Party::Successor).await;
            report_pause(pair, control).await?;
        }
        Err(refusal @ DriverError::Failed(_)) => return Err(undo(pair, control, &refusal.into(), true).await),
        // It may be master now. The next call finds out.
        Err(error) => return Err(error.into()),
    }
    tell(pair, control).await
}

/// Has a server save its own role, unless a sidecar does that.
async fn save_role(pair: &mut dyn Pair, control: Control<'_>, party: Party) -> Result<(), StepError> {
    if control.needs_rewrite(party) {
        permit(control).await?;
        pair.rewrite_config(party).await?;
    }
    Ok(())
}

/// Saves the old master's role again once the attempt has succeeded or was undone, because its file shows an intermediate state.
async fn save_outcome(pair: &mut dyn Pair, control: Control<'_>, has_moved: bool) {
    if control.needs_rewrite(Party::OldMaster)
        && (has_moved || pair.old_master().status().await.is_ok_and(|status| status.is_master))
    {
        let _reported = pair.rewrite_config(Party::OldMaster).await;
    }
}

async fn tell(pair: &mut dyn Pair, control: Control<'_>) -> Result<(), StepError> {
    pair.move_carried().await;
    permit(control).await?;
    pair.tell().await;
    Ok(())
}

/// Reports the duration of a write pause that has just ended. Fails instead if this sidecar is no longer in charge of the
/// switchover, because the sidecar that took over will have lifted the pause earlier.
async fn report_pause(pair: &mut dyn Pair, control: Control<'_>) -> Result<(), StepError> {
    let time = pair.paused_for();
    permit(control).await?;
    if let Some(time) = time {
        control.writes_paused(time);
    }
    Ok(())
}

/// Undoes an attempt that may have left the successor as a held master.
async fn undo_promotion(pair: &mut dyn Pair, control: Control<'_>, why: &StepError) -> StepError {
    control.save_parking().await;
    undo(pair, control, why, false).await
}

async fn undo(pair: &mut dyn Pair, control: Control<'_>, why: &StepError, is_released: bool) -> StepError {
    let error = restore(pair.old_master(), control, &why.to_string()).await;
    pair.resume().await;
    if matches!(error, StepError::NotYet(Cause::Family(..))) && report_pause(pair, control).await.is_ok() {
        end(control.agreement(), is_released).await;
    }
    error
}

/// Undoes a failed switchover by promoting the demoted old master again, and returns the error to report.
pub async fn restore(old_master: &mut dyn Session, control: Control<'_>, why: &str) -> StepError {
    let restored = async {
        if !control.may_undo().await {
            return Err(left_to_sidecars());
        }
        old_master.promote().await?;
        Ok::<_, StepError>(old_master.release().await?)
    };
    match restored.await {
        Ok(()) => {
            let why = format!("the server is master again, because the switchover failed: {why}");
            StepError::NotYet(Cause::Family(Code::MasterStays, why))
        }
        Err(error) => {
            StepError::not_yet(format!("the switchover failed ({why}), and is not undone yet: {error}"))
        }
    }
}

async fn end(agreement: Option<&dyn Agreement>, is_released: bool) {
    if let Some(agreement) = agreement {
        agreement.end(is_released).await;
    }
}

async fn permit(control: Control<'_>) -> Result<(), StepError> {
    if control.may_act().await { Ok(()) } else { Err(left_to_sidecars()) }
}

fn not_wanted() -> StepError {
    StepError::not_yet("the upgrade no longer needs this switchover")
}

fn left_to_sidecars() -> StepError {
    StepError::not_yet("the switchover was interrupted, and the sidecars are finishing or undoing it")
}

/// Returns the address at which other hosts reach the local server. A loopback address is replaced with the source address that
/// this host uses to reach the old master.
#[must_use]
pub fn reachable_from(own: &StoreAddress, old: Option<&StoreAddress>) -> StoreAddress {
    let towards = if own.is_loopback() { old.and_then(StoreAddress::socket_addr) } else { None };
    let source = towards.and_then(|old| net::source_ip(old).ok());
    source.map_or_else(|| own.clone(), |ip| SocketAddr::new(ip, own.port()).into())
}
