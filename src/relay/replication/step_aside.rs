//! Passes a link through unchanged if the sidecar would otherwise refuse it forever. This applies only if the config was
//! inferred, as in a Kubernetes pod, and so may be wrong.
//!
//! Such a link is still refused for a short while first, because the cause may be a server that is starting up or a secret that
//! has just been rotated. It stays refused if Segue has converted the server's files, because a newer master would then empty it.

use std::{
    sync::OnceLock,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use segue_core::Release;
use tokio::net::TcpStream;

/// The `reason` label for TLS links of a converted server that the sidecar has no keys for.
pub const UNKNOWN_TLS: &str = "unknown-tls";
/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

/// How long failures must persist before the relay gives up and passes links through.
const PATIENCE: Duration = Duration::from_secs(4);
/// Maximum interval between two failures for them to count as part of the same streak.
const GAP_MAX: Duration = Duration::from_secs(60);

/// A run of consecutive failures, with the times of the first and the latest.
#[derive(Clone, Copy, Debug)]
pub struct Streak {
    first: Instant,
    pub last: Instant,
}

impl Streak {
    /// Extends the previous streak with a failure at `now`, or starts a new streak.
    pub fn after(previous: Option<Self>, now: Instant) -> Self {
        let first = previous.filter(|streak| streak.is_current(now)).map_or(now, |streak| streak.first);
        Self { first, last: now }
    }

    fn is_current(self, now: Instant) -> bool {
        now.saturating_duration_since(self.last) < GAP_MAX
    }

    fn is_lasting(self, now: Instant) -> bool {
        self.is_current(now) && self.last.saturating_duration_since(self.first) >= PATIENCE
    }
}

/// Returns the release for which the local server's files were converted, if they were.
pub type ConvertedFor = Box<dyn Fn() -> Option<Release> + Send + Sync>;

#[derive(Default)]
pub struct StepAside {
    /// Set if the config was inferred.
    converted_for: OnceLock<ConvertedFor>,
    tls_failures: Mutex<Option<Streak>>,
}

impl StepAside {
    pub fn allow(&self, converted_for: ConvertedFor) {
        self.converted_for.get_or_init(|| converted_for);
    }

    pub fn converted_for(&self) -> Option<Release> {
        self.converted_for.get()?()
    }

    /// Returns whether a connection that the sidecar takes for a plain one is a converted server's TLS link, which would pass
    /// untranslated. For such a server, this waits for the first byte.
    pub async fn is_unknown_tls(&self, dialer: &TcpStream) -> bool {
        let mut first = [0];
        self.converted_for().is_some() && dialer.peek(&mut first).await.is_ok() && first == [TLS_HANDSHAKE]
    }

    /// Returns whether the streak of `failures` has lasted long enough for the relay to fall back to passing the link through
    /// untranslated. Always false unless that fallback is enabled.
    pub fn is_due(&self, failures: Option<Streak>) -> bool {
        failures.is_some_and(|streak| streak.is_lasting(Instant::now()))
            && self.converted_for.get().is_some_and(|release| release().is_none())
    }

    pub fn on_tls_failure(&self) {
        let mut failures = self.tls_failures.lock();
        *failures = Some(Streak::after(*failures, Instant::now()));
    }

    /// Returns whether TLS has been failing long enough that the sidecar should stop terminating it and let the servers negotiate
    /// it end to end.
    pub fn is_due_for_tls(&self) -> bool {
        self.converted_for.get().is_some() && self.is_due(*self.tls_failures.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_last_from_the_patience_until_a_gap() {
        let (start, tick) = (Instant::now(), Duration::from_millis(1));
        let until = |last: Instant| Streak::after(Some(Streak::after(None, start)), last);
        let end = start + PATIENCE;
        assert!(!until(end - tick).is_lasting(end) && until(end).is_lasting(end));
        assert!(until(end).is_lasting(end + GAP_MAX - tick) && !until(end).is_lasting(end + GAP_MAX));
        assert!(!until(start + GAP_MAX).is_lasting(start + GAP_MAX));
    }
}
