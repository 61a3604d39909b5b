//! Diagnostics that sidecars exchange outside the agreed state, so that any of them can explain why an upgrade is stuck: refused
//! links, missing settings, and each server's replication source.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use segue_api::{
    RefusalStatus,
    cause_code::CauseCode,
    upgrade::{NodeProblem, PROBLEMS_MAX, UpgradeNode},
};
use segue_consensus::ConsensusStatus;
use segue_core::PeerName;
use segue_relay::unfit_master;
use segue_store::driver::StoreStatus;
use segue_upgrade::state::State;

use super::Reporter;
use crate::{PERIOD, environment::host::Rules, mesh::report::ReceivedReport, node::change::is_rolling_back};

/// How long a refused link stays in the report. A replica whose link was refused retries within a minute.
const REFUSAL_AGE_MAX: Duration = Duration::from_secs(60);
/// The same for a sync from a restarted master, which is retried every second. That advice is wrong once another master serves.
const HELD_SYNC_AGE_MAX: Duration = Duration::from_secs(5);
/// Maximum age of a report that is shown to operators. It is generous because non-leaders receive reports later than the leader
/// does.
const REPORT_AGE_MAX: Duration = Duration::from_secs(30);
/// Maximum delay between polling a server and the arrival of the resulting report.
const REPORT_LAG: Duration = PERIOD.saturating_mul(2);
/// How long the mesh may be without a leader before that is shown as a problem. This allows for a leadership transfer or an
/// election.
const LEADERLESS_TIME_MAX: Duration = Duration::from_secs(5);
/// Maximum length of a problem description, in characters, to keep reports small.
const DETAIL_CHARS_MAX: usize = 500;

/// Tracks recent master and leader changes, which other sidecars' reports may not reflect yet.
#[derive(Default)]
pub struct RecentChanges(Mutex<Recent>);

#[derive(Default)]
struct Recent {
    masters: Vec<PeerName>,
    /// When the master role last moved, or a switchover was last seen in progress.
    moved_at: Option<Instant>,
    leader: Option<(PeerName, Instant)>,
}

impl RecentChanges {
    /// Records any change in the agreed masters or the leader since the last call. Called once a second.
    pub fn note(&self, state: &State, leader: Option<&PeerName>, now: Instant) {
        let masters: Vec<PeerName> = match state.running() {
            Some(running) => running.topology.masters().into_values().flatten().cloned().collect(),
            None => {
                let masters = state.nodes.values().filter(|node| node.master == Some(true));
                masters.map(|node| node.node.clone()).collect()
            }
        };
        let is_moving = state.running().is_some_and(|running| running.is_moving_master());
        let mut recent = self.0.lock();
        if is_moving || recent.masters != masters {
            (recent.masters, recent.moved_at) = (masters, Some(now));
        }
        if let Some(leader) = leader {
            recent.leader = Some((leader.clone(), now));
        }
    }

    /// Returns whether a status report of the given `age` may predate the last master change. If so, it may still show its server
    /// replicating from the previous master.
    fn is_outdated(&self, age: Duration, now: Instant) -> bool {
        let moved_at = self.0.lock().moved_at;
        moved_at.is_some_and(|at| now.saturating_duration_since(at) < age.saturating_add(REPORT_LAG))
    }

    fn last_leader(&self, now: Instant) -> Option<PeerName> {
        let recent = self.0.lock();
        let (leader, at) = recent.leader.as_ref()?;
        (now.saturating_duration_since(*at) < LEADERLESS_TIME_MAX).then(|| leader.clone())
    }
}

impl Reporter {
    pub(crate) fn note_changes(&self) {
        let leader = self.mesh.status().leader.clone();
        self.recent.note(&self.mesh.state(), leader.as_ref(), self.node.clock.now());
    }

    /// Returns the mesh status to show to operators. During a brief leaderless period, it still shows the previous leader.
    pub(crate) fn steady_status(&self, status: ConsensusStatus) -> ConsensusStatus {
        let leader = status.leader.clone().or_else(|| self.recent.last_leader(self.node.clock.now()));
        ConsensusStatus { leader, ..status }
    }

    /// Returns the problems that only this sidecar can see. `own` is the status of this node's server, or `None` if the server is
    /// unreachable.
    pub(crate) fn problems(&self, own: Option<&StoreStatus>) -> Vec<NodeProblem> {
        let obstacle = own.and_then(|own| self.sources.master_moved.obstacle(own));
        let misled = obstacle.map(|why| NodeProblem {
            reason: NodeProblem::CLIENTS_MISLED.to_owned(),
            peer: None,
            detail: why.chars().take(DETAIL_CHARS_MAX).collect(),
        });
        let foreign_orders = self.node.driver.as_ref().and_then(|driver| driver.managers().foreign_orders());
        let foreign_orders = foreign_orders.map(|detail| NodeProblem {
            reason: NodeProblem::FOREIGN_ORDERS.to_owned(),
            peer: None,
            detail,
        });
        let refused = self.current_refusals().into_iter().map(|refusal| NodeProblem {
            reason: refusal.reason,
            peer: refusal.peer,
            detail: refusal.detail.chars().take(DETAIL_CHARS_MAX).collect(),
        });
        let config = self.node.config();
        let undialled = config.peers_without_dial().map(|peer| NodeProblem {
            reason: NodeProblem::MISSING_DIAL.to_owned(),
            peer: Some(peer.id.to_string()),
            detail: format!("[[peer]] {} has no dial", peer.id),
        });
        let no_master = self.sources.roles.report.lock().problem.clone();
        let failed_promotion = self.sources.roles.report.lock().failed_promotion.clone();
        let awaited_copy = self.sources.roles.report.lock().awaited_copy.clone();
        let unkept_writes = self.sources.roles.report.lock().unkept_writes.clone();
        let login_rejected = self.node.relay.rejects_login(&self.node.name).then(|| NodeProblem {
            reason: NodeProblem::LOGIN_REJECTED.to_owned(),
            peer: None,
            detail: "the server rejects the sidecar's password".to_owned(),
        });
        let rules_missing = self.lacks_rules().then(|| NodeProblem {
            reason: CauseCode::RULES_MISSING.to_string(),
            peer: None,
            detail: "the interception rules are not installed".to_owned(),
        });
        login_rejected
            .into_iter()
            .chain(no_master)
            .chain(failed_promotion)
            .chain(awaited_copy)
            .chain(unkept_writes)
            .chain(rules_missing)
            .chain(own.and_then(|own| self.failing_save(own)))
            .chain(misled)
            .chain(foreign_orders)
            .chain(refused)
            .chain(undialled)
            .chain(self.sources.outside_replicas.notices())
            .take(PROBLEMS_MAX)
            .collect()
    }

    fn current_refusals(&self) -> Vec<RefusalStatus> {
        let is_held_sync =
            |refusal: &RefusalStatus| [unfit_master::EMPTY, unfit_master::UNKEPT].contains(&&*refusal.reason);
        let mut refusals = self.node.relay.refused_peers(REFUSAL_AGE_MAX);
        refusals.retain(|refusal| !is_held_sync(refusal));
        refusals.extend(self.node.relay.refused_peers(HELD_SYNC_AGE_MAX).into_iter().filter(is_held_sync));
        refusals
    }

    /// Reports a master whose failing saves may hold up the rollback, and which has no log from which it could restart.
    fn failing_save(&self, own: &StoreStatus) -> Option<NodeProblem> {
        let known = self.node.upkeep()?.last_known()?;
        let is_only_in_memory = own.is_master && known.fails_to_save && !known.has_current_log;
        (is_only_in_memory && self.mesh.state().running().is_some_and(is_rolling_back)).then(|| NodeProblem {
            reason: CauseCode::SAVE_FAILING.to_string(),
            peer: None,
            detail: "the master's saves, or its replicas' full syncs, keep failing".to_owned(),
        })
    }

    /// Returns whether this node takes part in an upgrade without its interception rules, as one that has just joined does.
    pub(crate) fn lacks_rules(&self) -> bool {
        self.mesh.state().running().is_some() && self.node.host.rules(&self.node.config()) == Rules::Missing
    }

    /// Fills in `nodes` with the details from each node's latest report. The replication source is omitted if the report predates
    /// the last master change, because mixing old and new reports could show servers replicating from each other.
    pub(crate) fn add_findings(&self, nodes: &mut [UpgradeNode]) {
        self.note_changes();
        let state = self.mesh.state();
        let is_upgrading = state.running().is_some();
        let lacks_offsets = state.running().is_some_and(|running| running.topology.is_large());
        let mut nodes: BTreeMap<_, _> = nodes.iter_mut().map(|node| (node.id.clone(), node)).collect();
        for raw in self.mesh.consensus.reports() {
            let received = ReceivedReport::parse(&raw, REPORT_AGE_MAX).filter(|received| received.is_fresh);
            let Some(received) = received else { continue };
            if let Some(node) = nodes.get_mut(&*received.node) {
                let is_outdated = self.recent.is_outdated(raw.age, self.node.clock.now());
                let follows = if is_outdated { None } else { received.report.follows };
                node.follows = follows.map(|follows| follows.to_string());
                // The agreed view of an upgrade is outdated until a leader proposes another, as after a restart of all sidecars.
                let is_silent = received.report.store.as_ref().is_some_and(|store| store.error.is_some());
                node.reachable &= !(is_upgrading && is_silent && raw.age <= REPORT_LAG);
                if let Some(store) =
                    received.report.store.filter(|store| lacks_offsets && store.error.is_none())
                {
                    node.behind_bytes = if store.is_master { Some(0) } else { store.behind_bytes };
                }
                node.problems.extend(received.report.problems);
                node.problems.truncate(PROBLEMS_MAX);
                node.rehearsal = received.report.rehearsal;
            }
        }
    }
}

#[cfg(test)]
mod tests {

    use segue_consensus::StateMachine;
    use segue_upgrade::state::{Entry, NodeRecord};

    use super::*;

    #[test]
    fn reports_from_before_a_move_and_elections_are_no_problems() {
        let (recent, mut state, now) = (RecentChanges::default(), State::default(), Instant::now());
        let after = |seconds| now + Duration::from_secs(seconds);
        let mut register = |node: &str, master| {
            let record = NodeRecord {
                node: node.into(),
                store: Some(format!("{node}:6379")),
                release: None,
                master: Some(master),
                in_sync: true,
                number: None,
                sidecar: String::new(),
            };
            state.apply(Entry::Register(record));
            state.clone()
        };
        recent.note(&register("n1", true), Some(&"n1".into()), now);
        recent.note(&register("n2", false), None, after(20));
        assert!(!recent.is_outdated(Duration::from_secs(10), after(20)));
        register("n1", false);
        recent.note(&register("n2", true), None, after(21));
        assert!(recent.is_outdated(Duration::ZERO, after(21)));
        assert!(recent.is_outdated(Duration::from_secs(3), after(25)));
        assert!(!recent.is_outdated(Duration::from_secs(1), after(25)));

        assert_eq!(recent.last_leader(after(3)), Some("n1".into()));
        assert_eq!(recent.last_leader(after(5)), None);
    }
}
