//! The agent's only time source, and the shared clock that drives an upgrade's waits and step deadlines.
//!
//! Wall clocks differ between hosts and can jump, for example after a VM is paused or when someone sets them. During an upgrade,
//! each sidecar therefore extrapolates from the last agreed timestamp using its own monotonic clock. Time that goes uncounted,
//! such as while no sidecar was running, can only lengthen a wait. A sidecar that has missed some catches up with the others' reports.
//! The agreed state also stores the offset from wall-clock time, which is what operators are shown.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use parking_lot::Mutex;
use segue_base::boot_time;
use segue_upgrade::{state::State, steps::Timestamp, transaction::Transaction};

#[async_trait]
pub trait Clock: Send + Sync {
    /// Returns the monotonic time, which does not advance while the host is suspended.
    fn now(&self) -> Instant;

    /// Returns the time since boot, including time spent suspended.
    fn uptime(&self) -> Duration;

    /// Returns the wall-clock time, which may jump.
    fn time_of_day(&self) -> Timestamp;

    async fn sleep(&self, time: Duration);
}

impl dyn Clock {
    /// Runs `task` with a timeout. Returns `None` if it doesn't finish within `time_max`.
    pub async fn timeout<T>(&self, time_max: Duration, task: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = task => Some(done),
            () = self.sleep(time_max) => None,
        }
    }

    /// Like [`Self::timeout`], with a limit that may grow while the task runs.
    pub(crate) async fn within<T>(
        &self,
        limit: impl Fn() -> Duration,
        task: impl Future<Output = T>,
    ) -> Option<T> {
        let started_at = self.now();
        let mut task = std::pin::pin!(task);
        loop {
            let left = limit().checked_sub(self.since(started_at)).filter(|left| !left.is_zero())?;
            if let Some(done) = self.timeout(left, &mut task).await {
                return Some(done);
            }
        }
    }

    pub fn since(&self, earlier: Instant) -> Duration {
        self.now().saturating_duration_since(earlier)
    }
}

pub struct SystemClock;

#[async_trait]
impl Clock for SystemClock {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn uptime(&self) -> Duration {
        boot_time::now()
    }

    fn time_of_day(&self) -> Timestamp {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}

#[derive(Debug, Default)]
pub struct UpgradeClock {
    base: Mutex<Option<Base>>,
}

/// The reference point for a transaction's clock: a timestamp from the agreed state, and the local monotonic time at which this
/// sidecar saw it. Later times are extrapolated from this pair.
#[derive(Clone, Copy, Debug)]
struct Base {
    transaction: u64,
    agreed: Timestamp,
    at: Instant,
}

impl UpgradeClock {
    /// Returns the running transaction's current time, or the wall-clock time if no transaction is running.
    pub fn now(&self, state: &State, clock: &dyn Clock) -> Timestamp {
        match state.running() {
            Some(running) => self.time_of(running, clock.now()),
            None => clock.time_of_day(),
        }
    }

    /// Returns the current time on a transaction's agreed clock. That clock keeps running after the transaction has finished.
    pub fn time_of(&self, transaction: &Transaction, now: Instant) -> Timestamp {
        let asked = transaction.pending.iter().map(|pending| pending.asked_at);
        let agreed = asked.chain([transaction.started_at, transaction.topology.seen_at]);
        self.advance(transaction, agreed.max().unwrap_or_default(), now)
    }

    /// Returns the current time on a transaction's clock, which is known to have reached `agreed`.
    pub(crate) fn advance(&self, transaction: &Transaction, agreed: Timestamp, now: Instant) -> Timestamp {
        let mut base = self.base.lock();
        let own = base.filter(|base| base.transaction == transaction.id);
        let own = own.map(|base| base.agreed.after(now.saturating_duration_since(base.at)));
        // Each entry was on its way for a moment, so the highest time is the best.
        match own.filter(|own| *own >= agreed) {
            Some(own) => own,
            None => {
                *base = Some(Base { transaction: transaction.id, agreed, at: now });
                agreed
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use segue_upgrade::{strategy::UpgradeStrategy, topology::Topology};

    use super::*;

    fn transaction(id: u64, started_at: u64) -> Transaction {
        let releases = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
        let (strategy, topology) = (UpgradeStrategy::default(), Topology::of_nodes(2));
        Transaction::begin(id, releases, strategy, topology, Timestamp(started_at)).unwrap().0
    }

    #[test]
    fn the_agreed_time_goes_on_by_the_monotonic_clock() {
        let (clock, begun) = (UpgradeClock::default(), Instant::now());
        let mut running = transaction(1, 5000);
        let time = |running: &Transaction, ms| clock.time_of(running, begun + Duration::from_millis(ms)).0;
        assert_eq!([0, 700, 9000].map(|ms| time(&running, ms)), [5000, 5700, 14_000]);
        // Another sidecar's entry arrives late, then one that is ahead.
        running.topology.seen_at = Timestamp(13_000);
        assert_eq!(time(&running, 9000), 14_000);
        running.topology.seen_at = Timestamp(20_000);
        assert_eq!([9000, 9001].map(|ms| time(&running, ms)), [20_000, 20_001]);
        assert_eq!(time(&transaction(2, 100), 9100), 100, "the next upgrade begins anew");
    }

    #[test]
    fn another_sidecar_s_time_only_sets_the_clock_forward() {
        let (clock, running, now) = (UpgradeClock::default(), transaction(1, 5000), Instant::now());
        for reported_ms in [60_000, 7000] {
            clock.advance(&running, Timestamp(reported_ms), now);
        }
        assert_eq!(clock.time_of(&running, now + Duration::from_secs(1)), Timestamp(61_000));
    }
}
