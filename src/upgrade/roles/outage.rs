//! Measures how long no master accepted writes, based on one sidecar's polls.

use std::time::Duration;

use super::{TIMERS, View};

#[derive(Clone, Debug, Default)]
pub struct Outage {
    /// Times of the first and the last poll that found no serving master.
    span: Option<(Duration, Duration)>,
    /// Whether the master was actually observed not serving. A master that is merely unreachable may still be serving behind a
    /// partition.
    is_certain: bool,
    /// Whether all servers were queried in the latest poll that found no serving master. If not, that poll may have missed a new
    /// master.
    is_complete: bool,
    /// The run ID of the master that served most recently.
    served_by: Option<String>,
    /// The replication offset, at the previous poll, of a new master that is recorded as still blocked from accepting writes. If
    /// the offset advances, the block has been lifted.
    offset: Option<u64>,
}

impl Outage {
    /// Returns the duration of the current outage so far.
    #[must_use]
    pub fn length(&self) -> Duration {
        let span = self.span.filter(|_| self.is_certain);
        span.map_or(Duration::ZERO, |(first, last)| last.saturating_sub(first))
    }

    /// Records a poll, and returns the duration of the outage if one has just ended. Call this only while the sidecar is in
    /// contact with the mesh.
    pub fn observe(&mut self, view: &View, now: Duration) -> Option<Duration> {
        let topology = &view.transaction.topology;
        let agreed = topology.master_of(&view.node)?;
        // Anything may have happened while this sidecar was frozen or cut off.
        if now.saturating_sub(view.at) > TIMERS.grace
            || self.span.is_some_and(|(_, last)| view.at > last + TIMERS.adoption)
        {
            self.span = None;
            return None;
        }
        // A release is recorded only afterwards, but a held server's offset stands still.
        let held = view.masters().find(|node| view.is_held(node));
        let offset = held.and_then(|node| view.server(node)).map(|server| server.offset);
        let has_written =
            std::mem::replace(&mut self.offset, offset).zip(offset).is_some_and(|(old, new)| old < new);
        let Some(master) = view.serving().next().or(held.filter(|_| has_written)) else {
            let is_seen = view.server(agreed).is_some() && view.is_complete;
            // If no other server answers, a switchover may have succeeded behind a partition.
            let is_alone = view.servers.values().flatten().nth(1).is_none() && topology.answers(agreed);
            if is_seen || !(is_alone && view.transaction.is_moving_master()) {
                self.is_certain = is_seen || self.is_certain && self.span.is_some();
                (self.span.get_or_insert((view.at, view.at)).1, self.is_complete) =
                    (view.at, view.is_complete);
            }
            return None;
        };
        let run = view.server(master)?.run.clone();
        let is_replaced = std::mem::replace(&mut self.served_by, run) != self.served_by;
        let (first, last) = self.span.take()?;
        let is_known = (self.is_certain || is_replaced) && (self.is_complete || *master == view.node);
        if is_known { estimate(last.saturating_sub(first)) } else { None }
    }
}

/// Estimates an outage from the time between the first and the last poll that observed it.
#[must_use]
pub fn estimate(between_polls: Duration) -> Option<Duration> {
    // A planned switchover triggers extra polls in quick succession. Its own sidecar measures that pause exactly.
    if between_polls < TIMERS.poll / 2 {
        return None;
    }
    // On average, half a period is missed at either end.
    Some(between_polls + TIMERS.poll)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_polls_within_one_switchover_are_no_outage() {
        assert_eq!(estimate(Duration::from_millis(94)), None);
        assert_eq!(estimate(TIMERS.poll), Some(2 * TIMERS.poll));
    }
}
