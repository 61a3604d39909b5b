//! Limits on an upgrade's impact on clients. The documented limits apply to an otherwise idle machine.

use std::time::Duration;

pub use segue_lab::tier::is_idle;

/// Maximum write pause for a plain client, on an idle machine and under load.
const PAUSE_TIME_MAX: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(15)];
/// Maximum write pause on an idle machine for releases before 6.2, which can't pause writes.
const PAUSE_TIME_MAX_BEFORE_6_2: Duration = Duration::from_millis(350);

/// Chooses between the limits for an idle machine and one under load.
pub fn limit([idle, loaded]: [Duration; 2]) -> Duration {
    if is_idle() { idle } else { loaded }
}

/// Returns the maximum write pause for a plain client in an upgrade from this release.
pub fn pause_time_max(from: &str) -> Duration {
    let [idle, loaded] = PAUSE_TIME_MAX;
    let is_old = ["redis-5.0", "redis-6.0"].contains(&from);
    limit([if is_old { PAUSE_TIME_MAX_BEFORE_6_2 } else { idle }, loaded])
}
