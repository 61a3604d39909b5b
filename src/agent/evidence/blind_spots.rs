//! Infers from successive readings of a server whether it may have accepted writes that its sidecar had no chance to protect.
//!
//! Only a server's own sidecar notices a second master, and a restart or a sync leaves no trace of one's writes.

use std::time::Duration;

use segue_store::health::RoleTrace;
use serde::{Deserialize, Serialize};

/// The longest time between two readings in which the server counts as watched. Two queries that time out take less.
const GAP_MAX: Duration = Duration::from_secs(4);
/// Number of commands that it takes to promote a replica and to demote it again.
const ROUND_TRIP_ORDERS: u64 = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BlindSpots {
    last: Option<RoleTrace>,
    /// Whether the last reading was of a second master.
    was_stray: bool,
    own_restart: OwnRestart,
    /// Whether the master has restarted, which the polls report unless a gap intervenes.
    is_restart_pending: bool,
    /// Number of this sidecar's commands that no reading has shown yet.
    own_orders: u64,
    /// What has yet to be reported.
    pub missed: Missed,
    /// The ID of the process before a master's restart, until its log has been searched for others that served in between.
    pub predecessor: Option<u64>,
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
    /// Whether the server may have been a master in between, and isn't one because of Segue.
    pub promotion: bool,
}

/// The time since the previous reading.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Period {
    /// The sidecar was down or frozen.
    Gap,
    /// Another node's switchover was assigning the server its roles.
    Held,
    Calm,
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

    /// Notes that the mesh knows of every restart up to the last reading.
    pub const fn confirm_restarts(&mut self) {
        self.is_restart_pending = false;
    }

    /// Notes that this sidecar has sent the server further commands that assign a role, or is about to.
    pub const fn expect_orders(&mut self, count: u64) {
        self.own_orders = self.own_orders.saturating_add(count);
    }

    /// Takes in a reading. `may_be_master` is whether the agreed state would account for that role.
    pub fn observe(&mut self, trace: &RoleTrace, period: Period, may_be_master: bool) {
        let was_stray = std::mem::replace(&mut self.was_stray, trace.is_master && !may_be_master);
        let Some(last) = self.last.replace(trace.clone()) else {
            self.own_orders = 0;
            return;
        };
        let has_restarted = last.run != trace.run;
        let is_own_restart = has_restarted && self.own_restart == OwnRestart::Expected;
        if is_own_restart {
            self.own_restart = OwnRestart::Seen;
        }
        let is_reset = !has_restarted && (trace.count_age < last.count_age || trace.orders < last.orders);
        let orders = if has_restarted || is_reset { trace.orders } else { trace.orders - last.orders };
        let own_orders = self.own_orders.min(orders);
        // Any others were for the previous process.
        self.own_orders = if has_restarted { 0 } else { self.own_orders - own_orders };
        // The sidecar reports a second master that it demotes itself.
        let has_ended_stray = was_stray && own_orders == 0 && (has_restarted || !trace.is_master);
        let role_changes = u64::from(trace.is_master != last.is_master);
        let has_signs_of_promotion =
            has_ended_stray || orders - own_orders >= ROUND_TRIP_ORDERS + role_changes;
        let is_rightful_master = last.is_master && !was_stray && trace.is_master;
        // In a gap, a master may also have crashed just before or after the restart by its own steps.
        self.is_restart_pending |= has_restarted && is_rightful_master;
        if has_restarted && trace.is_master && may_be_master {
            self.predecessor.get_or_insert(last.pid);
        }
        match period {
            Period::Gap => {
                self.missed.restart |= has_restarted && !is_own_restart;
                self.missed.restart |= std::mem::take(&mut self.is_restart_pending);
                self.missed.promotion |= !is_rightful_master && (has_signs_of_promotion || is_reset);
            }
            Period::Calm => self.missed.promotion |= !is_rightful_master && has_signs_of_promotion,
            Period::Held => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Period::*, *};

    const NOTHING: Missed = Missed { restart: false, promotion: false };
    const RESTART: Missed = Missed { restart: true, promotion: false };
    const PROMOTION: Missed = Missed { restart: false, promotion: true };

    fn replica(run: &str, orders: u64) -> RoleTrace {
        RoleTrace { run: run.to_owned(), pid: 0, is_master: false, orders, count_age: 3 }
    }

    fn missed(traces: [&RoleTrace; 2], period: Period) -> Missed {
        let mut spots = BlindSpots::default();
        traces.into_iter().for_each(|trace| spots.observe(trace, period, false));
        spots.missed
    }

    #[test]
    fn two_commands_may_have_been_a_promotion_unless_the_server_was_held() {
        for (period, expected) in [(Gap, PROMOTION), (Calm, PROMOTION), (Held, NOTHING)] {
            assert_eq!(missed([&replica("a", 5), &replica("a", 6)], period), NOTHING);
            assert_eq!(missed([&replica("a", 5), &replica("a", 7)], period), expected);
        }
    }

    #[test]
    fn each_command_of_the_sidecar_accounts_for_one_even_if_a_reading_precedes_it() {
        for (orders, expected) in [(3, NOTHING), (4, PROMOTION)] {
            let mut spots = BlindSpots::default();
            spots.observe(&replica("a", 0), Calm, false);
            spots.expect_orders(2);
            spots.observe(&replica("a", 0), Calm, false);
            spots.observe(&replica("a", orders), Calm, false);
            assert_eq!(spots.missed, expected);
        }
    }

    #[test]
    fn a_promotion_that_has_lasted_accounts_for_one_command() {
        for (orders, expected) in [(2, NOTHING), (3, PROMOTION)] {
            let master = RoleTrace { is_master: true, ..replica("a", orders) };
            assert_eq!(missed([&replica("a", 0), &master], Gap), expected);
        }
    }

    #[test]
    fn a_hand_over_s_two_commands_leave_no_room_for_a_promotion_of_the_old_master() {
        for (orders, expected) in [(2, NOTHING), (3, PROMOTION)] {
            let mut spots = BlindSpots::default();
            spots.observe(&RoleTrace { is_master: true, ..replica("a", 0) }, Calm, true);
            spots.observe(&replica("a", orders), Calm, false);
            assert_eq!(spots.missed, expected);
        }
    }

    #[test]
    fn a_second_master_is_missed_if_somebody_else_demotes_or_restarts_it() {
        let second = RoleTrace { is_master: true, ..replica("a", 1) };
        assert_eq!(missed([&second, &second], Calm), NOTHING);
        for next in [replica("a", 2), replica("b", 0)] {
            assert_eq!(missed([&second, &next], Calm), PROMOTION);
            assert_eq!(missed([&second, &next], Held), NOTHING);
        }
    }

    #[test]
    fn a_restart_or_a_reset_of_the_count_hides_something_only_in_a_gap() {
        let reset = RoleTrace { count_age: 0, ..replica("a", 0) };
        for (next, expected) in [(replica("b", 0), RESTART), (reset, PROMOTION)] {
            assert_eq!(missed([&replica("a", 0), &next], Gap), expected);
            assert_eq!(missed([&replica("a", 0), &next], Calm), NOTHING);
        }
    }

    #[test]
    fn the_steps_account_for_one_restart() {
        let mut spots = BlindSpots::default();
        spots.observe(&replica("a", 0), Gap, false);
        for (run, expected) in [("b", NOTHING), ("c", RESTART)] {
            spots.expect_restart();
            spots.observe(&replica(run, 0), Gap, false);
            assert_eq!(spots.missed, expected);
        }
    }

    #[test]
    fn a_master_s_restart_is_missed_unless_it_was_confirmed_before_a_gap() {
        let master = |run| RoleTrace { is_master: true, ..replica(run, 0) };
        for (is_confirmed, expected) in [(true, NOTHING), (false, RESTART)] {
            let mut spots = BlindSpots::default();
            spots.observe(&master("a"), Calm, true);
            spots.expect_restart();
            spots.observe(&master("b"), Calm, true);
            if is_confirmed {
                spots.confirm_restarts();
            }
            spots.observe(&master("b"), Gap, true);
            assert_eq!(spots.missed, expected);
        }
    }

    #[test]
    fn a_master_s_log_is_to_be_searched_from_the_process_before_its_first_restart() {
        for (is_master, predecessor) in [(true, Some(1)), (false, None)] {
            let mut spots = BlindSpots::default();
            for (pid, run) in [(1, "a"), (2, "b"), (3, "c")] {
                spots.observe(&RoleTrace { pid, is_master, ..replica(run, 0) }, Calm, is_master);
            }
            assert_eq!(spots.predecessor, predecessor);
        }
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
