//! Measures for how long clients could not write because a master was down: what a failover by a manager, by a cluster or by an
//! operator costs them. A sidecar that moves the role itself measures its own pause.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use segue_core::PeerName;
use segue_upgrade::topology::Topology;

use super::report::{ReceivedReport, StoreReport};

/// Age from which on a report counts as missing. They come every second.
const MISSING_AFTER: Duration = Duration::from_secs(3);

/// The master of each shard that was last seen to accept writes.
#[derive(Default)]
pub struct Outages {
    last_served: BTreeMap<Option<u32>, Served>,
}

struct Served {
    by: PeerName,
    at: Instant,
    since_then: Seen,
}

/// How a master was found since it served last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Seen {
    Up,
    /// Its sidecar is silent. The store may serve all the same.
    Missing,
    Down,
}

impl Outages {
    /// Returns the longest outage that has ended since the last call. `topology_age` is the time since the agreed master was
    /// last known to serve, which may have been under another leader.
    pub fn ended(
        &mut self,
        reports: &[ReceivedReport],
        topology: &Topology,
        topology_age: Duration,
        now: Instant,
    ) -> Option<Duration> {
        let seen_at = now.checked_sub(topology_age).unwrap_or(now);
        let shards = topology.masters().into_iter().map(|(shard, agreed)| {
            // A new leader has no reports from before its election.
            let begin = || Some(Served { by: agreed?.clone(), at: seen_at, since_then: Seen::Up });
            (shard, self.last_served.remove(&shard).or_else(begin))
        });
        let shards: Vec<_> = shards.collect();
        let reported: BTreeSet<_> = reports.iter().map(|received| &received.node).collect();
        let mut masters: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for received in reports {
            // A store that was demoted before it went down is missed by no client.
            if received.report.store.as_ref().is_some_and(|store| store.is_master)
                && let Some(member) = topology.members.get(&received.node)
            {
                masters.entry(member.shard).or_default().push(received);
            }
        }
        let ended = |(shard, served)| {
            self.ended_in(shard, served, &masters.remove(&shard).unwrap_or_default(), &reported, now)
        };
        shards.into_iter().filter_map(ended).max()
    }

    fn ended_in(
        &mut self,
        shard: Option<u32>,
        mut served: Option<Served>,
        masters: &[&ReceivedReport],
        reported: &BTreeSet<&PeerName>,
        now: Instant,
    ) -> Option<Duration> {
        if let Some(served) = &mut served {
            let is_it = |received: &&&ReceivedReport| received.node == served.by;
            let found = match masters.iter().find(is_it) {
                Some(master) => seen(master),
                None if reported.contains(&served.by) => Seen::Up,
                None => Seen::Missing,
            };
            served.since_then = served.since_then.max(found);
        }
        let newest = masters.iter().filter(|master| seen(master) == Seen::Up).min_by_key(|master| master.age);
        let Some(newest) = newest else {
            self.last_served.extend(served.map(|served| (shard, served)));
            return None;
        };
        let at = now.checked_sub(newest.age).unwrap_or(now);
        self.last_served.insert(shard, Served { by: newest.node.clone(), at, since_then: Seen::Up });
        let was_missed = |served: &Served| match served.since_then {
            Seen::Up => false,
            Seen::Missing => served.by != newest.node,
            Seen::Down => true,
        };
        served.filter(was_missed).map(|served| at.saturating_duration_since(served.at))
    }
}

fn seen(master: &ReceivedReport) -> Seen {
    match &master.report.store {
        _ if master.age > MISSING_AFTER => Seen::Missing,
        Some(StoreReport { error: Some(_), .. }) => Seen::Down,
        _ => Seen::Up,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::NodeReport;

    fn report(node: &str, is_master: bool, error: Option<&str>, age_s: u64) -> ReceivedReport {
        let store = StoreReport { is_master, error: error.map(str::to_owned), ..StoreReport::default() };
        let report = NodeReport { store: Some(store), ..NodeReport::default() };
        ReceivedReport { node: node.into(), report, age: Duration::from_secs(age_s), is_fresh: true }
    }

    /// Returns what is found in these reports, a second after each other.
    fn outages(rounds: &[[ReceivedReport; 2]]) -> Vec<Option<u64>> {
        let (mut outages, start, topology) = (Outages::default(), Instant::now(), Topology::of_nodes(2));
        let rounds = rounds.iter().zip(1..);
        let ended = rounds.map(|(reports, s)| {
            outages.ended(reports, &topology, Duration::from_secs(2), start + Duration::from_secs(s))
        });
        ended.map(|ended| ended.map(|time| time.as_secs())).collect()
    }

    #[test]
    fn the_time_from_the_last_report_of_a_dead_master_to_the_first_of_its_successor_is_an_outage() {
        let up = || [report("n1", true, None, 0), report("n2", false, None, 0)];
        let refused = || [report("n1", true, Some("refused"), 0), report("n2", false, None, 0)];
        let taken = || [report("n1", true, Some("refused"), 0), report("n2", true, None, 0)];
        assert_eq!(
            outages(&[up(), refused(), refused(), taken(), taken()]),
            [None, None, None, Some(3), None]
        );
        // The sidecar died too, so that only its last report is left.
        let missing = |age| [report("n1", true, None, age), report("n2", false, None, 0)];
        let failed_over = [report("n1", true, None, 5), report("n2", true, None, 0)];
        assert_eq!(outages(&[up(), missing(4), failed_over]), [None, None, Some(2)]);
        // The store itself came back.
        assert_eq!(outages(&[up(), refused(), up()]), [None, None, Some(2)]);
    }

    #[test]
    fn a_new_leader_counts_from_when_the_agreed_master_was_last_seen() {
        // n1 is the agreed master, and died with the sidecar that led.
        let alone = |is_master| [report("n2", is_master, None, 0), report("n3", false, None, 0)];
        assert_eq!(outages(&[alone(false), alone(true)]), [None, Some(3)]);
        assert_eq!(outages(&[alone(true)]), [Some(2)]);
    }

    #[test]
    fn a_silent_sidecar_is_no_outage() {
        let n1 = |age| [report("n1", true, None, age), report("n2", false, None, 0)];
        assert_eq!(outages(&[n1(0), n1(4), n1(5), n1(0)]), [None; 4]);
    }

    #[test]
    fn a_planned_move_is_no_outage() {
        let up = || [report("n1", true, None, 0), report("n2", false, None, 0)];
        let moved = || [report("n1", false, None, 0), report("n2", true, None, 0)];
        let stopped = || [report("n1", false, Some("refused"), 0), report("n2", true, None, 0)];
        assert_eq!(outages(&[up(), moved(), stopped(), stopped()]), [None; 4]);
        assert_eq!(outages(&[up(), stopped()]), [None; 2]);
    }
}
