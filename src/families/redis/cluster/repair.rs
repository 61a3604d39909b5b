//! Completes the replacement of a failed master, if an earlier election keeps this node's server from doing that properly.

use std::time::Duration;

use parking_lot::Mutex;
use segue_store::driver::{ConnectOptions, DriverError};
use tokio::time::Instant;

use super::{claim::Claim, stall};
use crate::connection::{not_yet, pool};

/// How long the cluster is given to replace the failed master in a proper election.
const REPAIR_DELAY: Duration = Duration::from_secs(3);
/// How long a check may have taken for its finding to be acted on. The sidecar may have been frozen meanwhile.
const CHECK_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Defect {
    /// The server has taken over with an outdated epoch, which the others ignore.
    Ignored,
    /// The server is still a replica, because it can't begin an election yet.
    Stalled,
}

/// The latest checks that have all found the same defect.
struct Streak {
    defect: Defect,
    began_at: Instant,
    ended_at: Instant,
}

#[derive(Default)]
pub struct Repair {
    streak: Mutex<Option<Streak>>,
}

impl Repair {
    pub async fn run(&self, own: &ConnectOptions) -> Result<(), DriverError> {
        let checked_at = Instant::now();
        let earlier = self.streak.lock().take();
        let Some(defect) = check(own).await? else { return Ok(()) };
        let continues = |streak: &Streak| {
            streak.defect == defect && checked_at.duration_since(streak.ended_at) <= REPAIR_DELAY
        };
        let began_at = earlier.filter(continues).map_or(checked_at, |streak| streak.began_at);
        let is_outdated = defect == Defect::Stalled && checked_at.elapsed() > CHECK_TIME_MAX;
        if checked_at.duration_since(began_at) < REPAIR_DELAY || is_outdated {
            *self.streak.lock() = Some(Streak { defect, began_at, ended_at: Instant::now() });
            return Ok(());
        }
        let (words, why): (&[&str], _) = match defect {
            Defect::Ignored => (
                &["BUMPEPOCH"],
                "the server has replaced its failed master with an outdated epoch, so it gets a new one",
            ),
            Defect::Stalled => (
                &["FAILOVER", "TAKEOVER"],
                "the server can't begin another election yet, so it replaces its failed master without one",
            ),
        };
        tracing::warn!("{why}");
        pool::ask::<String>(own, redis::cmd("CLUSTER").arg(words)).await.map(drop).map_err(not_yet(own))
    }
}

async fn check(own: &ConnectOptions) -> Result<Option<Defect>, DriverError> {
    if Claim::of(own).await? == Claim::Ignored {
        return Ok(Some(Defect::Ignored));
    }
    Ok(stall::is_stalled(own).await?.then_some(Defect::Stalled))
}
