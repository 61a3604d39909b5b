//! The order of a switchover's commands. A family supplies the commands, and the agent the agreement.
//!
//! `docs/switchover.md` explains why this order is safe. Two rules apply throughout: no connection is reopened, because another
//! sidecar fences this one by closing them, and no role changes without [`SwitchoverControl::may_act`].

use std::{net::SocketAddr, time::Duration};

use async_trait::async_trait;
use segue_api::code::Code;
use segue_base::net;
use segue_config::StoreAddress;

use crate::{
    cause::{Cause, DriverError, StepError},
    driver::{Demoted, Moved, StoreStatus, SwitchoverControl},
};

/// Returns the address that a demoted master replicates from until the switchover is decided. Nothing listens there, so such a
/// *parked* server keeps its data, and every sidecar can recognize it.
#[must_use]
pub fn parking_address() -> StoreAddress {
    SocketAddr::from(([127, 0, 0, 1], 1)).into()
}

/// Controls the role of any node's server.
#[async_trait]
pub trait Fencing: Send + Sync {
    /// Opens a session on a server, or on this node's, and closes all earlier ones there. No command of those runs afterwards.
    async fn open(&self, server: Option<&StoreAddress>) -> Result<Box<dyn Session + '_>, DriverError>;

    /// Queries the managers themselves, for at most `time_max`. Returns `None` if there are none.
    async fn verdict(&self, time_max: Duration) -> Option<Verdict>;
}

/// The master according to the managers.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    pub master: Option<StoreAddress>,
    /// [`StoreStatus::run_id`] of that server, if they report it.
    pub run_id: Option<String>,
    pub is_own: bool,
    /// Changes whenever they take another server for the master.
    pub epoch: u64,
    /// True if they are, or may be, replacing it.
    pub is_busy: bool,
}

/// A connection whose commands run in order, and only until another session is opened on the server.
#[async_trait]
pub trait Session: Send {
    async fn status(&mut self) -> Result<StoreStatus, DriverError>;

    /// Makes the server a master. [`DriverError::Failed`] means that it has refused.
    async fn promote(&mut self) -> Result<(), DriverError>;

    /// See [`Store::follow`](crate::control::Store::follow).
    async fn follow(&mut self, master: &StoreAddress) -> Result<Option<Demoted>, DriverError>;

    /// Lifts any pause or hold of the server's writes.
    async fn release(&mut self) -> Result<(), DriverError>;

    /// Informs the managers that the server is master.
    async fn announce(&mut self) -> Result<(), DriverError>;
}

/// How far a switchover has come, according to the two servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The old master is still master.
    Serving,
    /// Both are replicas, and the successor may lack writes.
    Parked,
    /// The old master replicates from the successor, which has every write but is not master yet.
    Following,
    Moved,
}

/// Sessions on both servers of a switchover.
#[async_trait]
pub trait Pair: Send {
    fn old_master(&mut self) -> &mut dyn Session;

    fn successor(&mut self) -> &mut dyn Session;

    async fn stage(&mut self) -> Result<Stage, StepError>;

    /// Does whatever can be done before writes are paused. Returns the successor's [`StoreStatus::run_id`].
    async fn prepare(&mut self) -> Result<Option<String>, StepError>;

    /// Pauses the old master's writes for a limited time, and waits until the successor has them all.
    async fn pause(&mut self) -> Result<(), StepError>;

    /// Parks the old master. Fails unless the successor has every write.
    async fn demote(&mut self) -> Result<(), StepError>;

    /// Blocks the successor's writes until it is released, whatever its role. Returns false if the server can't do that.
    async fn hold(&mut self) -> Result<bool, StepError>;

    /// Makes the old master replicate from the successor.
    async fn follow(&mut self) -> Result<(), StepError>;

    /// Waits until the successor accepts writes, and moves the clients that links carry to it.
    async fn move_carried(&mut self) {}

    /// Informs those who direct clients to the master, and then disconnects the old master's clients.
    async fn tell(&mut self);

    /// Returns for how long clients have been unable to write, if the pause has begun.
    fn paused_for(&self) -> Option<Duration>;

    /// Lifts the old master's pause.
    async fn resume(&mut self);

    /// Waits until clients reach the new master.
    async fn confirm(&mut self) -> Result<Moved, StepError>;
}

/// Records a switchover in the agreed state, so that any sidecar can finish or undo it.
#[async_trait]
pub trait Agreement: Send + Sync {
    /// Records that the successor may be held from now on.
    async fn begin(&self, successor_run: Option<String>) -> bool;

    /// Makes the successor the agreed master. After `false`, that may still happen.
    async fn commit(&self) -> bool;

    /// Closes the record. Unless the successor `is_released`, its own sidecar has to release it.
    async fn end(&self, is_released: bool);
}

type Control<'a> = &'a (dyn SwitchoverControl + 'a);

/// Runs a switchover, or continues one that was interrupted.
///
/// # Errors
/// The role has not moved, or clients don't reach the new master yet.
pub async fn run(pair: &mut dyn Pair, control: Control<'_>) -> Result<Moved, StepError> {
    let stage = pair.stage().await?;
    let moved = match stage {
        Stage::Serving => move_role(pair, control).await,
        Stage::Parked | Stage::Following if control.agreement().is_some() => Err(left_to_sidecars()),
        Stage::Parked => Err(restore(pair.old_master(), control, "the sidecar was interrupted").await),
        Stage::Following if !control.still_wanted().await => Err(not_wanted()),
        Stage::Following => promote_unfenced(pair, control).await,
        Stage::Moved => tell(pair, control).await,
    };
    // An operator's own pause is left alone.
    if stage != Stage::Serving || pair.paused_for().is_some() {
        pair.resume().await;
    }
    moved?;
    permit(control).await?;
    Ok(Moved { had_moved: stage != Stage::Serving, ..pair.confirm().await? })
}

async fn move_role(pair: &mut dyn Pair, control: Control<'_>) -> Result<(), StepError> {
    let successor_run = pair.prepare().await?;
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
        pair.paused_for().inspect(|time| control.writes_paused(*time));
        pair.resume().await;
        end(agreement, true).await;
        return Err(error);
    }
    if let Err(why) = pair.demote().await {
        return Err(undo(pair, control, &why, true).await);
    }
    let Some(agreement) = agreement else {
        // Without a record, the old master's own state has to show that the successor may have been promoted.
        permit(control).await?;
        pair.follow().await?;
        return promote_unfenced(pair, control).await;
    };
    let is_held = match promote_held(pair, control).await {
        Ok(is_held) => is_held,
        Err(why) => return Err(undo(pair, control, &why, false).await),
    };
    if !(control.may_act().await && agreement.commit().await) {
        return Err(left_to_sidecars());
    }
    permit(control).await?;
    if is_held { pair.successor().release().await } else { pair.successor().promote().await }
        .map_err(|error| StepError::not_yet(error.to_string()))?;
    report_pause(pair, control).await?;
    // Even if the old master has died, clients must learn of the new one.
    let followed = pair.follow().await;
    tell(pair, control).await?;
    followed?;
    pair.resume().await;
    agreement.end(true).await;
    Ok(())
}

/// Promotes the successor if it can be kept from accepting writes. Otherwise it stays a replica until the commit.
async fn promote_held(pair: &mut dyn Pair, control: Control<'_>) -> Result<bool, StepError> {
    permit(control).await?;
    let is_held = pair.hold().await?;
    if is_held {
        permit(control).await?;
        pair.successor().promote().await?;
    }
    Ok(is_held)
}

async fn promote_unfenced(pair: &mut dyn Pair, control: Control<'_>) -> Result<(), StepError> {
    permit(control).await?;
    match pair.successor().promote().await {
        Ok(()) => report_pause(pair, control).await?,
        Err(refusal @ DriverError::Failed(_)) => return Err(undo(pair, control, &refusal.into(), true).await),
        // It may be master now. The next call finds out.
        Err(error) => return Err(error.into()),
    }
    tell(pair, control).await
}

async fn tell(pair: &mut dyn Pair, control: Control<'_>) -> Result<(), StepError> {
    pair.move_carried().await;
    permit(control).await?;
    pair.tell().await;
    Ok(())
}

/// Reports a pause that has just ended. If this sidecar has lost its say meanwhile, another one ended the pause earlier.
async fn report_pause(pair: &mut dyn Pair, control: Control<'_>) -> Result<(), StepError> {
    let time = pair.paused_for();
    permit(control).await?;
    time.inspect(|time| control.writes_paused(*time));
    Ok(())
}

async fn undo(pair: &mut dyn Pair, control: Control<'_>, why: &StepError, is_released: bool) -> StepError {
    let error = restore(pair.old_master(), control, &why.to_string()).await;
    pair.resume().await;
    if matches!(error, StepError::NotYet(Cause::Family(..))) && report_pause(pair, control).await.is_ok() {
        end(control.agreement(), is_released).await;
    }
    error
}

/// Makes a parked master serve again, and returns the error to report.
pub async fn restore(old_master: &mut dyn Session, control: Control<'_>, why: &str) -> StepError {
    let restored = async {
        permit(control).await?;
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

/// Returns the address at which others reach this node's server: a loopback address is replaced by the one that this host uses
/// towards the old master.
#[must_use]
pub fn reachable_from(own: &StoreAddress, old: Option<&StoreAddress>) -> StoreAddress {
    let towards = old.and_then(StoreAddress::socket_addr).filter(|_| own.is_loopback());
    let source = towards.and_then(|old| net::source_ip(old).ok());
    source.map_or_else(|| own.clone(), |ip| SocketAddr::new(ip, own.port()).into())
}
