//! Waits for a condition that nothing announces, by checking it periodically until a deadline.

use std::time::Duration;

use tokio::time::Instant;

/// The pauses between the checks. The caller checks first, so there is always one check, and a last one at the deadline.
#[derive(Clone, Copy, Debug)]
pub struct Poller {
    time_max: Duration,
    period: Duration,
    began_at: Instant,
}

impl Poller {
    #[must_use]
    pub fn new(time_max: Duration, period: Duration) -> Self {
        Self { time_max, period, began_at: Instant::now() }
    }

    /// Allows the whole time again, after a sign of progress.
    pub fn restart(&mut self) {
        self.began_at = Instant::now();
    }

    #[must_use]
    pub fn is_over(&self) -> bool {
        self.next_pause().is_none()
    }

    /// Sleeps until the next check. Returns false at once if the deadline has passed.
    pub async fn again(&self) -> bool {
        let Some(pause) = self.next_pause() else { return false };
        tokio::time::sleep(pause).await;
        true
    }

    /// Like [`Self::again`], for a thread that may block.
    #[must_use]
    pub fn again_blocking(&self) -> bool {
        self.next_pause().map(std::thread::sleep).is_some()
    }

    fn next_pause(&self) -> Option<Duration> {
        let left = self.time_max.saturating_sub(self.began_at.elapsed());
        (!left.is_zero()).then(|| left.min(self.period))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_last_check_is_at_the_deadline_unless_there_was_progress() {
        let began_at = Instant::now();
        let mut poller = Poller::new(Duration::from_millis(250), Duration::from_millis(100));
        let mut checks = Vec::new();
        while poller.again().await {
            checks.push(began_at.elapsed().as_millis());
        }
        assert_eq!(checks, [100, 200, 250]);
        assert!(poller.is_over() && !poller.again_blocking());
        poller.restart();
        assert!(poller.again().await);
    }
}
