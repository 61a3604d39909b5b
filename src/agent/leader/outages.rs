//! Measures outages from the reports that a leader receives, for [`Observer::ended_outage`](super::Observer::ended_outage).

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use segue_core::PeerName;
use segue_upgrade::topology::Topology;

use crate::mesh::report::{ReceivedReport, StoreReport};

/// Age at which a report is considered missing. Reports normally arrive once a second.
const MISSING_AFTER: Duration = Duration::from_secs(3);

/// Tracks master outages by remembering which server in each shard was last seen accepting writes.
#[derive(Default)]
pub struct Outages {
    last_served: BTreeMap<Option<u32>, Served>,
}

struct Served {
    by: PeerName,
    at: Instant,
    since_then: Seen,
}

/// The worst state in which a master has been observed since it last served.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Seen {
    Up,
    /// The master's sidecar has stopped reporting. The server itself may still be serving.
    Missing,
    Down,
}

impl Outages {
    /// Returns the duration of the longest master outage that has ended since the last call. `topology_age` is the time since the
    /// masters in `topology` were last seen serving, whether by this leader or a previous one.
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
            // No client misses a server that was demoted before it went down.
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
