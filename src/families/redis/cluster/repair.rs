//! Completes the replacement of a failed master, if an earlier election keeps this node's server from doing that properly.

use std::time::Duration;

use parking_lot::Mutex;
use segue_config::StoreAddress;
use segue_store::driver::{ConnectOptions, DriverError};
use tokio::time::{Instant, sleep, timeout};

use super::{claim::Claim, read_view, stall};
use crate::connection::{not_yet, pool};

/// How long another replica is given to replace the failed master in a proper election.
const RIVAL_TIME: Duration = Duration::from_secs(3);
/// How long a replica without a rival takes to begin its election, if it can.
const ELECTION_DELAY_MAX: Duration = Duration::from_secs(1);
/// The longest interval between two checks that count as consecutive.
const CHECK_GAP_MAX: Duration = Duration::from_secs(3);
/// How long after the beginning of a check a takeover may follow. The sidecar may have been frozen meanwhile.
const FINDING_AGE_MAX: Duration = Duration::from_secs(2);
/// How long a master that has returned is given to answer, and then to send its last writes.
const DRAIN_TIME: Duration = Duration::from_millis(200);
/// How long it holds back writes, so that it learns of its successor first.
const PAUSE_MS: u64 = 2000;

#[derive(Clone, PartialEq, Eq)]
enum Defect {
    /// The server has taken over with an outdated epoch, which the others ignore.
    Ignored,
    /// The server is still a replica of this master, because it can't begin an election yet.
    Stalled(Option<StoreAddress>),
}

impl Defect {
    async fn find(own: &ConnectOptions) -> Result<Option<Self>, DriverError> {
        let view = read_view(own).await?;
        if Claim::of(own, &view).await == Claim::Ignored {
            return Ok(Some(Self::Ignored));
        }
        Ok(stall::master_to_replace(own, &view).await?.map(|master| Self::Stalled(master.address.clone())))
    }

    /// Returns how long the cluster is given to correct this by itself.
    const fn grace(&self) -> Duration {
        match self {
            Self::Ignored => RIVAL_TIME,
            Self::Stalled(_) => ELECTION_DELAY_MAX,
        }
    }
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
        let Some(defect) = Defect::find(own).await? else { return Ok(()) };
        let continues = |streak: &Streak| {
            streak.defect == defect && checked_at.duration_since(streak.ended_at) <= CHECK_GAP_MAX
        };
        let began_at = earlier.filter(continues).map_or(checked_at, |streak| streak.began_at);
        if checked_at.duration_since(began_at) < defect.grace() {
            *self.streak.lock() = Some(Streak { defect, began_at, ended_at: Instant::now() });
            return Ok(());
        }
        match defect {
            Defect::Ignored => {
                tracing::warn!(
                    "the server has replaced its failed master with an outdated epoch, so it gets a new one"
                );
                order(own, &["BUMPEPOCH"]).await
            }
            Defect::Stalled(master) => {
                if let Some(address) = master {
                    drain(&ConnectOptions { address, ..own.clone() }).await;
                }
                if checked_at.elapsed() > FINDING_AGE_MAX {
                    return Ok(());
                }
                tracing::warn!(
                    "the server can't begin another election yet, so it replaces its failed master without one"
                );
                order(own, &["FAILOVER", "TAKEOVER"]).await
            }
        }
    }
}

/// Keeps a master that has returned from acknowledging writes that its successor wouldn't get.
async fn drain(master: &ConnectOptions) {
    let mut pause = redis::cmd("CLIENT");
    pause.arg("PAUSE").arg(PAUSE_MS).arg("WRITE");
    if timeout(DRAIN_TIME, pool::ask::<()>(master, &pause)).await.is_ok_and(|paused| paused.is_ok()) {
        sleep(DRAIN_TIME).await;
    }
}

async fn order(own: &ConnectOptions, words: &[&str]) -> Result<(), DriverError> {
    pool::ask::<String>(own, redis::cmd("CLUSTER").arg(words)).await.map(drop).map_err(not_yet(own))
}
