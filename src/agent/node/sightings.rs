//! What the polls have shown of this node's server. Once the server has failed, nothing else is known about its data.

use std::{collections::VecDeque, time::Duration};

use segue_store::driver::StoreStatus;
use segue_upgrade::roles::tenure::ServedHistory;

/// Number of restarts within [`RESTARTS_PERIOD`] from which a master counts as crashing repeatedly.
const RESTARTS_MAX: usize = 3;
const RESTARTS_PERIOD: Duration = Duration::from_secs(120);

/// All times are the host's uptime.
#[derive(Clone, Default)]
pub struct Sightings {
    /// The last status with loaded data, and its time.
    pub last: Option<(StoreStatus, Duration)>,
    /// The first poll since then that found no such status.
    pub absent_since: Option<Duration>,
    /// The first of the latest polls that all found the agreed master to be a replica.
    pub demoted_since: Option<Duration>,
    /// Whether the last status is of the agreed master, and a command, rather than a restart, has made that a replica.
    pub has_yielded: bool,
    /// When the server was last seen to accept writes.
    pub led_at: Option<Duration>,
    /// When it was last seen to do so as the agreed master. A second master may never have had its shard's latest writes.
    led_as_agreed_at: Option<Duration>,
    /// When it was last seen linked to a master that answered, and the run ID of that master.
    pub followed: Option<(Duration, Option<String>)>,
    /// The last poll that found the agreed master accepting writes, with the ID of the transaction.
    pub served: Option<(u64, ServedHistory)>,
    /// The latest times at which the master has come back although no step had stopped it.
    restarts: VecDeque<Duration>,
    /// When the master last turned out to have ended other than by a step, until the mesh knows of that.
    pub unreported_restart: Option<Duration>,
    /// The run ID of the last process that a step has stopped, or whose failure a revival has dealt with.
    pub accounted_run: Option<String>,
    /// The ID of the last process that a hook has stopped while its files had every write. The hook may have killed it.
    pub saved_pid: Option<u64>,
}

/// What the agreed state says about the server.
#[derive(Clone, Copy, Default)]
pub struct Expectation {
    pub is_master: bool,
    /// Whether a switchover keeps it from accepting writes.
    pub is_held: bool,
    /// Whether a step is restarting it.
    pub is_restarting: bool,
}

impl Sightings {
    /// Records a poll of this node's server, and of its `master` unless that is the same server.
    pub fn observe(
        &mut self,
        own: Option<&StoreStatus>,
        master: Option<&StoreStatus>,
        expected: Expectation,
        now: Duration,
    ) {
        let Some(own) = own.filter(|own| !own.loading) else {
            self.absent_since.get_or_insert(now);
            self.demoted_since = None;
            return;
        };
        self.absent_since = None;
        let is_demoted = expected.is_master && !own.is_master;
        self.demoted_since = is_demoted.then(|| self.demoted_since.unwrap_or(now));
        let was_leading = self.last.as_ref().is_some_and(|(_, at)| self.led_as_agreed_at == Some(*at));
        self.has_yielded = is_demoted && !self.is_other_process(own) && (was_leading || self.has_yielded);
        if own.is_master && !expected.is_held {
            self.led_at = Some(now);
            if expected.is_master {
                self.led_as_agreed_at = Some(now);
            }
        }
        if let Some(master) = master.filter(|master| master.is_master && own.link_up) {
            self.followed = Some((now, master.run_id.clone()));
        }
        let has_restarted = expected.is_master && self.is_other_process(own);
        if expected.is_restarting {
            self.restarts.clear();
            // It serves before its stop and after its start, and may crash at those times too.
            if has_restarted && was_leading && self.last_run() != self.accounted_run {
                self.unreported_restart = Some(now);
            }
        } else if has_restarted {
            self.restarts.push_front(now);
            self.restarts.truncate(RESTARTS_MAX);
            self.unreported_restart = Some(now);
        }
        self.last = Some((own.clone(), now));
    }

    pub fn is_other_process(&self, own: &StoreStatus) -> bool {
        self.last.as_ref().is_some_and(|(last, _)| last.run_id != own.run_id)
    }

    pub fn last_run(&self) -> Option<String> {
        self.last.as_ref().and_then(|(last, _)| last.run_id.clone())
    }

    pub fn keeps_restarting(&self, now: Duration) -> bool {
        self.restarts.get(RESTARTS_MAX - 1).is_some_and(|at| now.saturating_sub(*at) <= RESTARTS_PERIOD)
    }

    /// See [`DataCopy::ends_with_own_term`](segue_upgrade::rollback::repairs::DataCopy::ends_with_own_term).
    pub fn ends_with_own_term(&self) -> bool {
        self.led_at.is_some() && self.led_at == self.led_as_agreed_at && self.led_at == self.in_sync_at()
    }

    /// Returns the latest time up to which the server is known to have had its shard's writes.
    pub fn in_sync_at(&self) -> Option<Duration> {
        self.led_as_agreed_at.max(self.followed.as_ref().map(|(at, _)| *at))
    }

    /// Returns whether `master` is known to have every write that this node's server had when it was last seen.
    pub fn is_included_in(&self, master: &StoreStatus) -> bool {
        let Some((last, _)) = self.last.as_ref().filter(|(last, _)| !last.is_master) else { return false };
        let was_its_replica = self.followed.as_ref().is_some_and(|(at, run_id)| {
            run_id.is_some() && *run_id == master.run_id && Some(*at) > self.led_at
        });
        was_its_replica || last.position().shares_history(&master.position())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MASTER: Expectation = Expectation { is_master: true, is_held: false, is_restarting: false };

    fn master(run: usize) -> StoreStatus {
        let (run_id, replication_id) = (Some(run.to_string()), format!("of {run}"));
        StoreStatus {
            is_master: true,
            link_up: false,
            run_id,
            replication_id,
            ..StoreStatus::linked("8.0.6")
        }
    }

    #[test]
    fn a_master_keeps_restarting_only_while_enough_of_its_own_restarts_are_recent() {
        let mut sightings = Sightings::default();
        for run in 0..=RESTARTS_MAX {
            assert!(!sightings.keeps_restarting(Duration::ZERO));
            sightings.observe(Some(&master(run)), None, MASTER, Duration::ZERO);
        }
        assert!(sightings.keeps_restarting(RESTARTS_PERIOD));
        assert!(!sightings.keeps_restarting(RESTARTS_PERIOD + Duration::from_millis(1)));
        sightings.observe(
            Some(&master(9)),
            None,
            Expectation { is_restarting: true, ..MASTER },
            Duration::ZERO,
        );
        assert!(!sightings.keeps_restarting(Duration::ZERO));
    }

    #[test]
    fn the_steps_account_only_for_the_end_of_the_process_that_they_have_stopped() {
        let restarting = Expectation { is_restarting: true, ..MASTER };
        let mut sightings = Sightings { accounted_run: Some("1".to_owned()), ..Sightings::default() };
        for (run, is_reported) in [(1, false), (2, false), (3, true)] {
            sightings.observe(Some(&master(run)), None, restarting, Duration::from_secs(run as u64));
            assert_eq!(sightings.unreported_restart.is_some(), is_reported);
        }
    }

    #[test]
    fn a_master_has_yielded_only_if_the_same_process_was_seen_to_lead() {
        let has_yielded = |polls: &[StoreStatus]| {
            let mut sightings = Sightings::default();
            for (second, own) in (0..).zip(polls) {
                sightings.observe(Some(own), None, MASTER, Duration::from_secs(second));
            }
            sightings.has_yielded
        };
        let replica = |run| StoreStatus { is_master: false, ..master(run) };
        assert!(has_yielded(&[master(1), replica(1), replica(1)]));
        assert!(!has_yielded(&[master(1), replica(2), replica(2)]));
        assert!(!has_yielded(&[replica(1), replica(1)]));
    }

    #[test]
    fn a_second_master_is_not_in_sync_with_its_shard() {
        let mut sightings = Sightings::default();
        sightings.observe(Some(&master(1)), None, MASTER, Duration::from_secs(1));
        sightings.observe(Some(&master(2)), None, Expectation::default(), Duration::from_secs(9));
        assert_eq!(sightings.in_sync_at(), Some(Duration::from_secs(1)));
    }

    #[test]
    fn a_replica_s_writes_are_included_only_in_the_process_that_it_has_followed() {
        let mut sightings = Sightings::default();
        assert!(!sightings.is_included_in(&master(1)));
        let replica = StoreStatus::linked("8.0.6");
        sightings.observe(Some(&replica), Some(&master(1)), Expectation::default(), Duration::from_secs(1));
        assert!(sightings.is_included_in(&master(1)) && !sightings.is_included_in(&master(2)));
        sightings.observe(Some(&master(3)), None, MASTER, Duration::from_secs(2));
        assert!(!sightings.is_included_in(&master(1)));
    }
}
