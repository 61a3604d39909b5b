//! Remembers when the host's clock was set. A file's time is on the clock as it was then, so after a correction, the file would look
//! older or newer than it is.

use std::time::Duration;

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use segue_base::atomic_file;
use segue_upgrade::{rollback::repairs::Dating, steps::Timestamp};
use serde::{Deserialize, Serialize};

use crate::{PERIOD, node::Node};

const FILE: &str = "clock-history.json";
/// The largest change of the clock that is ignored.
const DRIFT_MAX_MS: u32 = 1000;
/// Number of eras that are remembered.
const ERAS_MAX: usize = 16;
/// The longest time between two readings in which the clock counts as watched.
const GAP_MAX_MS: i64 = 4000;

/// Keeps the history up to date.
#[derive(Default)]
pub(crate) struct ClockWatch {
    history: Mutex<Option<ClockHistory>>,
}

impl ClockWatch {
    /// Runs as a task of its own, because a hung server holds up the others for seconds.
    pub async fn run(&self, node: &Node) {
        if node.driver.is_none() {
            return;
        }
        loop {
            drop(self.updated_history(node));
            node.clock.sleep(PERIOD).await;
        }
    }

    /// Returns the history up to this moment. After a freeze, the caller may run before the watch's own task.
    pub(super) fn updated_history(&self, node: &Node) -> MappedMutexGuard<'_, ClockHistory> {
        MutexGuard::map(self.history.lock(), |history| {
            let history = history.get_or_insert_with(|| ClockHistory::open(node));
            history.update(node);
            history
        })
    }
}

/// The eras of the host's clock since the first sidecar of this boot, oldest first.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct ClockHistory {
    boot_id: Option<String>,
    eras: Vec<Era>,
    /// The uptime since which this process has read the clock without a gap.
    #[serde(skip)]
    watched_since_ms: Option<i64>,
}

/// A period in which the clock was not set. Its bounds are uptimes. Two eras overlap, because the change is only known to have
/// happened between two readings.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Era {
    /// The time of day at uptime 0, according to this era's clock.
    booted_at_ms: i64,
    from_ms: i64,
    /// The latest reading, if this is the present era.
    until_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Age {
    /// The least age that fits the history, or else the age by the present clock.
    pub estimate: Duration,
    pub dating: Dating,
}

impl ClockHistory {
    /// Continues the history of this boot, if an earlier sidecar has left one.
    fn open(node: &Node) -> Self {
        let advice = "a rollback can't rely on the ages of the server's present files";
        let stored: Option<Self> = atomic_file::read_json_or_log(&node.config().state.dir.join(FILE), advice);
        let boot_id = node.host.boot_id();
        let of_this_boot = stored.filter(|stored| boot_id.is_some() && stored.boot_id == boot_id);
        of_this_boot.unwrap_or(Self { boot_id, ..Self::default() })
    }

    /// Reads the clocks, and saves the history if an era has begun.
    fn update(&mut self, node: &Node) {
        if !self.observe(node.clock.uptime(), node.clock.time_of_day()) {
            return;
        }
        let dir = &node.config().state.dir;
        // A power failure ends this history anyway.
        if let Err(error) = atomic_file::write_json_unsynced(dir, &dir.join(FILE), self) {
            tracing::warn!(%error, "cannot save {FILE}, so a rollback may need consent after a restart of this sidecar");
        }
    }

    /// Returns whether the reading begins an era.
    fn observe(&mut self, uptime: Duration, time_of_day: Timestamp) -> bool {
        let now_ms = milliseconds(uptime);
        let booted_at_ms = time_of_day.0.cast_signed().saturating_sub(now_ms);
        let follows_gap = self.eras.last().is_some_and(|present| now_ms - present.until_ms > GAP_MAX_MS);
        if follows_gap || self.watched_since_ms.is_none() {
            self.watched_since_ms = Some(now_ms);
        }
        let mut from_ms = now_ms;
        if let Some(present) = self.eras.last_mut() {
            from_ms = std::mem::replace(&mut present.until_ms, now_ms);
            if present.booted_at_ms.abs_diff(booted_at_ms) <= u64::from(DRIFT_MAX_MS) {
                return false;
            }
        }
        self.eras.push(Era { booted_at_ms, from_ms, until_ms: now_ms });
        self.eras.drain(..self.eras.len().saturating_sub(ERAS_MAX));
        true
    }

    /// Returns how long before this `uptime` the clock has shown that `time`.
    pub fn age_of(&self, time: Timestamp, uptime: Duration) -> Age {
        let Some((present, past)) = self.eras.split_last() else {
            return Age { estimate: Duration::ZERO, dating: Dating::Uncertain };
        };
        let now_ms = milliseconds(uptime);
        let present = &Era { until_ms: now_ms.saturating_add(DRIFT_MAX_MS.into()), ..*present };
        let uptime_in = |era: &Era| time.0.cast_signed().saturating_sub(era.booted_at_ms);
        let has_shown = |era: &&Era| (era.from_ms..=era.until_ms).contains(&uptime_in(era));
        let candidates_ms: Vec<_> = past.iter().chain([present]).filter(has_shown).map(uptime_in).collect();
        let first = past.first().unwrap_or(present);
        let may_predate_history = uptime_in(first) < first.from_ms;
        let at_ms = candidates_ms.iter().copied().max().unwrap_or_else(|| uptime_in(present));
        let age_ms = now_ms.saturating_sub(at_ms);
        let dating = if candidates_ms.len() != 1 || may_predate_history {
            Dating::Uncertain
        } else if Some(at_ms) < self.watched_since_ms {
            Dating::Unwatched
        } else {
            Dating::Watched
        };
        Age { estimate: Duration::from_millis(age_ms.try_into().unwrap_or_default()), dating }
    }

    /// Returns whether a later file may have an earlier time.
    pub fn has_been_set_back(&self) -> bool {
        self.eras.array_windows().any(|[earlier, later]| later.booted_at_ms < earlier.booted_at_ms)
    }
}

fn milliseconds(uptime: Duration) -> i64 {
    uptime.as_millis().try_into().unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const BOOTED_AT_MS: i64 = 1_800_000_000_000;

    /// An uptime in seconds, and by how many milliseconds the clock was ahead then.
    type Moment = (u64, i64);

    fn shown((uptime_s, ahead_ms): Moment) -> Timestamp {
        Timestamp((BOOTED_AT_MS + ahead_ms).cast_unsigned() + uptime_s * 1000)
    }

    /// Returns the age in seconds of a file at the last of the `readings`, and whether it is certain. Between two readings of the
    /// same clock, there is one every second.
    fn age_s(readings: &[Moment], written: Moment) -> (u64, bool) {
        let mut all = vec![readings[0]];
        for [earlier, later] in readings.array_windows() {
            let from_s = if earlier.1 == later.1 { earlier.0 + 1 } else { later.0 };
            all.extend((from_s..=later.0).map(|at_s| (at_s, later.1)));
        }
        let age = age(&all, written);
        (age.estimate.as_secs(), age.dating == Dating::Watched)
    }

    fn age(readings: &[Moment], written: Moment) -> Age {
        let mut history = ClockHistory::default();
        for reading in readings {
            history.observe(Duration::from_secs(reading.0), shown(*reading));
        }
        history.age_of(shown(written), Duration::from_secs(readings.last().unwrap().0))
    }

    #[test]
    fn a_file_keeps_its_age_when_the_clock_is_corrected() {
        for ahead_ms in [-3_600_000, -30_000, 30_000, 3_600_000] {
            let readings = [(10, ahead_ms), (100, ahead_ms), (101, 0), (110, 0)];
            assert_eq!(age_s(&readings, (95, ahead_ms)), (15, true), "{ahead_ms}");
        }
        assert_eq!(age_s(&[(10, -30_000), (100, -30_000), (101, 0), (110, 0)], (105, 0)), (5, true));
    }

    #[test]
    fn a_time_that_the_clock_may_have_shown_twice_is_uncertain() {
        let set_back = [(10, 30_000), (100, 30_000), (101, 0), (200, 0)];
        assert_eq!(age_s(&set_back, (110, 0)), (90, false));
        assert_eq!(age_s(&set_back, (150, 0)), (50, true));
        let set_while_no_sidecar_ran = [(10, -30_000), (200, 0)];
        assert_eq!(age_s(&set_while_no_sidecar_ran, (95, -30_000)), (105, false));
    }

    #[test]
    fn a_time_from_before_the_history_or_from_the_future_is_uncertain() {
        let steady = [(10, 0), (100, 0)];
        assert_eq!([9, 10, 102].map(|at_s| age_s(&steady, (at_s, 0))), [(91, false), (90, true), (0, false)]);
    }

    #[test]
    fn a_later_sidecar_continues_the_history_but_has_not_watched_the_earlier_times() {
        let mut first = ClockHistory::default();
        for reading in [(10, 3_600_000), (100, 3_600_000), (101, 0)] {
            assert!(!first.has_been_set_back());
            first.observe(Duration::from_secs(reading.0), shown(reading));
        }
        let mut second: ClockHistory = serde_json::from_slice(&serde_json::to_vec(&first).unwrap()).unwrap();
        assert!(!second.observe(Duration::from_secs(200), shown((200, 0))) && second.has_been_set_back());
        let age = second.age_of(shown((95, 3_600_000)), Duration::from_secs(200));
        assert_eq!(age, Age { estimate: Duration::from_secs(105), dating: Dating::Unwatched });
    }

    #[test]
    fn a_time_from_before_the_end_of_a_freeze_is_unwatched() {
        let gap_max_s = GAP_MAX_MS.cast_unsigned() / 1000;
        for (gap_s, dating) in [(gap_max_s, Dating::Watched), (gap_max_s + 1, Dating::Unwatched)] {
            let readings = Vec::from_iter((10..=100).chain(100 + gap_s..120).map(|at_s| (at_s, 0)));
            assert_eq!(age(&readings, (102, -60_000)).dating, dating, "written while the clock was behind");
            assert_eq!(age(&readings, (110, 0)).dating, Dating::Watched);
        }
    }

    #[test]
    fn only_a_change_beyond_the_drift_begins_an_era() {
        let mut history = ClockHistory::default();
        let drift_ms = i64::from(DRIFT_MAX_MS);
        let begins = [(1, 0), (2, drift_ms), (3, drift_ms + 1)]
            .map(|reading| history.observe(Duration::from_secs(reading.0), shown(reading)));
        assert_eq!(begins, [true, false, true]);
    }

    #[test]
    fn the_times_of_a_forgotten_era_are_uncertain() {
        let era =
            |number: u32| [0, 9].map(|at_s| (u64::from(number) * 10 + at_s, i64::from(number) * 60_000));
        let readings = |eras: usize| Vec::from_iter((0..).take(eras).flat_map(era));
        assert!(age_s(&readings(ERAS_MAX), (5, 0)).1);
        assert!(!age_s(&readings(ERAS_MAX + 1), (5, 0)).1);
    }

    proptest! {
        #[test]
        fn a_file_never_looks_older_than_it_is_and_a_certain_age_is_right(
            periods in prop::collection::vec((1..200_u64, -30..30_i64), 1..ERAS_MAX),
            written in any::<prop::sample::Index>(),
        ) {
            let seconds = |(length_s, ahead): &(u64, i64)| vec![ahead * 10_000; *length_s as usize];
            let moments: Vec<Moment> = (0..).zip(periods.iter().flat_map(seconds)).collect();
            let written = *written.get(&moments);
            let true_age_s = moments.last().unwrap().0 - written.0;
            let (estimate_s, is_certain) = age_s(&moments, written);
            prop_assert!(estimate_s <= true_age_s && (!is_certain || estimate_s == true_age_s));
        }
    }
}
