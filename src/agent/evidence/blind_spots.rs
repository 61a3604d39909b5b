//! Finds out what has happened to this node's server while its sidecar was down, frozen or without a majority.
//!
//! Only a server's own sidecar notices a second master, and a restart or a sync leaves no trace of one's writes.

use std::time::Duration;

use segue_store::health::RoleTrace;
use serde::{Deserialize, Serialize};

/// The longest time between two readings in which the server counts as watched.
const GAP_MAX: Duration = Duration::from_secs(10);
/// Number of commands that it takes to promote a replica and to demote it again.
const ROUND_TRIP_ORDERS: u64 = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BlindSpots {
    last: Option<RoleTrace>,
    own_restart: OwnRestart,
    /// What has yet to be reported.
    pub missed: Missed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum OwnRestart {
    #[default]
    None,
    Expected,
    Seen,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Missed {
    pub restart: bool,
    /// Whether the server may have had another role in between.
    pub role_changes: bool,
}

/// Tells whether the readings of one sidecar process have been continuous. The times are the host's uptime.
#[derive(Default)]
pub struct Continuity {
    watched_at: Option<Duration>,
}

impl Continuity {
    /// Returns whether a reading that was requested at `asked_at` follows a gap. The gap lasts until the server answers.
    pub fn follows_gap(&mut self, has_answer: bool, asked_at: Duration, now: Duration) -> bool {
        let follows_gap = self.watched_at.is_none_or(|at| now.saturating_sub(at) > GAP_MAX);
        if has_answer || !follows_gap {
            self.watched_at = Some(asked_at);
        }
        follows_gap
    }
}

impl BlindSpots {
    /// Notes that this node's own steps are restarting the server, which accounts for one new process.
    pub fn expect_restart(&mut self) {
        if self.own_restart == OwnRestart::None {
            self.own_restart = OwnRestart::Expected;
        }
    }

    pub const fn end_restart(&mut self) {
        self.own_restart = OwnRestart::None;
    }

    pub fn observe(&mut self, trace: RoleTrace, follows_gap: bool) {
        let Some(last) = self.last.replace(trace.clone()) else { return };
        let has_restarted = last.run != trace.run;
        let is_own_restart = has_restarted && self.own_restart == OwnRestart::Expected;
        if is_own_restart {
            self.own_restart = OwnRestart::Seen;
        }
        if follows_gap {
            // The count begins anew with a restart, and with a reset of the statistics.
            let added = trace.orders.checked_sub(last.orders).filter(|_| !has_restarted);
            self.missed.restart |= has_restarted && !is_own_restart;
            self.missed.role_changes |= added.unwrap_or(trace.orders) >= ROUND_TRIP_ORDERS;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trace(run: &str, orders: u64) -> RoleTrace {
        RoleTrace { run: run.to_owned(), orders }
    }

    #[test]
    fn a_restart_or_two_role_changes_are_missed_only_in_a_gap() {
        let missed = |next: RoleTrace, follows_gap| {
            let mut spots = BlindSpots::default();
            spots.observe(trace("a", 5), true);
            spots.observe(next, follows_gap);
            (spots.missed.restart, spots.missed.role_changes)
        };
        assert_eq!(missed(trace("a", 6), true), (false, false));
        assert_eq!(missed(trace("a", 7), true), (false, true));
        assert_eq!(missed(trace("a", 0), true), (false, false));
        assert_eq!(missed(trace("a", 2), true), (false, true));
        assert_eq!(missed(trace("b", 0), true), (true, false));
        assert_eq!(missed(trace("b", 5), true), (true, true));
        assert_eq!(missed(trace("b", 5), false), (false, false));
    }

    #[test]
    fn the_steps_account_for_one_restart() {
        let mut spots = BlindSpots::default();
        spots.observe(trace("a", 0), true);
        spots.expect_restart();
        spots.observe(trace("b", 0), true);
        assert_eq!(spots.missed, Missed::default());
        spots.expect_restart();
        spots.observe(trace("c", 0), true);
        assert!(spots.missed.restart);
    }

    #[test]
    fn a_gap_lasts_until_the_server_answers_but_its_silence_is_no_gap() {
        let mut continuity = Continuity::default();
        let mut read = |has_answer, at| continuity.follows_gap(has_answer, at, at);
        assert!(read(false, Duration::ZERO) && read(true, Duration::ZERO));
        assert!(!read(false, GAP_MAX) && !read(true, 2 * GAP_MAX));
        assert!(read(true, 3 * GAP_MAX + Duration::from_millis(1)));
    }

    #[test]
    fn an_answer_from_before_a_freeze_does_not_end_the_gap() {
        let mut continuity = Continuity::default();
        continuity.follows_gap(true, Duration::ZERO, 2 * GAP_MAX);
        assert!(continuity.follows_gap(true, 2 * GAP_MAX, 2 * GAP_MAX));
    }
}
