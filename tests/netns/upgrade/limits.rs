//! Limits for what clients notice of an upgrade. The promised ones hold on a machine that does nothing else.

use std::time::Duration;

pub use segue_lab::tier::is_idle;

/// Longest pauses of a plain client's writes: on an idle machine, and under load.
const PAUSE_TIME_MAX: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(15)];
/// The same on an idle machine before 6.2, where stores can't hold writes back.
const PAUSE_TIME_MAX_BEFORE_6_2: Duration = Duration::from_millis(350);

/// Chooses between the limits for an idle machine and one under load.
pub fn limit([idle, loaded]: [Duration; 2]) -> Duration {
    if is_idle() { idle } else { loaded }
}

/// Returns the longest pause of a plain client in an upgrade from this release.
pub fn pause_time_max(from: &str) -> Duration {
    let [idle, loaded] = PAUSE_TIME_MAX;
    let is_old = ["redis-5.0", "redis-6.0"].contains(&from);
    limit([if is_old { PAUSE_TIME_MAX_BEFORE_6_2 } else { idle }, loaded])
}
