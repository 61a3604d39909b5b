//! The traffic section of a node's report, which describes the connections through its sidecar. The upgrade status and the
//! upgrade report aggregate these across all nodes.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use parking_lot::Mutex;
use segue_api::{
    report::Tally,
    upgrade::{LinkState, Replication, UpgradeNode},
};
use segue_base::atomic_file;
use segue_core::Verdict;
use segue_store::driver::StoreStatus;
use segue_upgrade::state::State;

use super::Reporter;
use crate::mesh::report::{ReceivedReport, Traffic, UNNAMED, link_state};

const FILE: &str = "tally.json";

/// This node's statistics for the latest upgrade, persisted across sidecar restarts.
pub struct TallyRecord {
    dir: PathBuf,
    /// The statistics so far, and the relay's counts of kept and closed client connections when they were last updated.
    latest: Mutex<(Option<Tally>, [u64; 2])>,
}

impl TallyRecord {
    pub fn open(dir: &Path) -> Self {
        let tally = atomic_file::read_json_or_log(
            &dir.join(FILE),
            "the upgrade's report will lack this node's connections",
        );
        Self { dir: dir.to_owned(), latest: Mutex::new((tally, [0; 2])) }
    }

    /// Updates this node's upgrade statistics and returns them. `totals` holds the relay's cumulative counts of client
    /// connections kept and closed at switchovers. `running` holds the ID of the running upgrade, if any, and the server's
    /// version if the server is reachable.
    fn update(&self, running: Option<(u64, Option<String>)>, totals: [u64; 2]) -> Option<Tally> {
        let (tally, counted) = &mut *self.latest.lock();
        let [carried, closed] = std::mem::replace(counted, totals);
        if let Some((transaction, version)) = running {
            let new = Tally { transaction, ..Tally::default() };
            let mut next = tally.clone().filter(|tally| tally.transaction == transaction).unwrap_or(new);
            next.version_before = next.version_before.or(version.clone());
            next.version_after = version.or(next.version_after);
            next.carried += totals[0] - carried;
            next.closed += totals[1] - closed;
            if tally.replace(next.clone()).as_ref() != Some(&next) {
                let _kept_in_memory =
                    atomic_file::write_json_unsynced(&self.dir, &self.dir.join(FILE), &next);
            }
        }
        tally.clone()
    }
}

impl Reporter {
    pub(crate) fn traffic(&self, state: &State, own: Option<&StoreStatus>) -> Option<Traffic> {
        let totals = self.node.relay.carried_and_closed()?;
        let mut replicas = BTreeMap::new();
        for link in self.node.relay.replication_status().links {
            *replicas.entry(link.replica.as_deref().unwrap_or(UNNAMED).to_owned()).or_default() |=
                link.verdict == Verdict::Rewrite;
        }
        let version = own.map(|own| format!("{}-{}", own.store, own.version));
        let running =
            if self.mesh.is_current() { state.running().map(|running| (running.id, version)) } else { None };
        Some(Traffic {
            at_ms: self.node.clock.time_of_day().0,
            replicas,
            tally: self.tally.update(running, totals),
        })
    }
}

pub fn add_replication(nodes: &mut [UpgradeNode], reports: &[ReceivedReport]) {
    let reports: BTreeMap<_, _> = reports
        .iter()
        .filter(|received| received.is_fresh)
        .map(|received| (&*received.node, &received.report))
        .collect();
    let replication = |id: &str| {
        let report = reports.get(id)?;
        let store = report.store.as_ref().filter(|store| store.error.is_none())?;
        let traffic = report.traffic.as_ref()?;
        let of_source = report.follows.as_deref().and_then(|source| reports.get(source)?.traffic.as_ref());
        let link = if store.link_up { link_state(id, traffic, of_source) } else { LinkState::Down };
        Some(Replication {
            at_ms: traffic.at_ms,
            offset: store.offset,
            lag_bytes: if store.link_up { store.behind_bytes } else { None },
            source: report.follows.as_deref().map(str::to_owned),
            link: (!store.is_master).then_some(link),
        })
    };
    nodes.iter_mut().for_each(|node| node.replication = replication(&node.id));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tally_covers_one_upgrade_across_restarts() {
        let dir = tempfile::tempdir().unwrap();
        let running = |id, release: &str| Some((id, Some(release.to_owned())));
        let first = TallyRecord::open(dir.path());
        first.update(None, [5, 5]);
        first.update(running(1, "redis-7.0.15"), [7, 5]);
        let tally = TallyRecord::open(dir.path()).update(running(1, "redis-8.0.2"), [1, 1]).unwrap();
        assert_eq!(
            (tally.version_before.as_deref(), tally.carried, tally.closed),
            (Some("redis-7.0.15"), 3, 1)
        );
        assert_eq!(first.update(running(2, "redis-8.0.2"), [7, 5]).unwrap().carried, 0);
    }
}
