//! Diagnostics that sidecars exchange outside the agreed state, so that any of them can explain why an upgrade is stuck: refused
//! links, missing settings, and each server's replication source.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use segue_api::{
    cause_code::CauseCode,
    upgrade::{NodeProblem, PROBLEMS_MAX, UpgradeNode},
};
use segue_config::{Config, LinkTarget, StoreAddress};
use segue_consensus::ConsensusStatus;
use segue_core::PeerName;
use segue_store::{
    cause::Cause,
    driver::{RoleListener, StoreStatus},
};
use segue_upgrade::state::State;

use crate::{
    Agent, PERIOD, checks,
    mesh::report::{NodeReport, ReceivedReport},
};

/// How long a refused link stays in the report. A replica whose link was refused retries within a minute.
const REFUSAL_AGE_MAX: Duration = Duration::from_secs(60);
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

impl Agent {
    pub(crate) fn note_changes(&self) {
        let leader = self.consensus.status().borrow().leader.clone();
        self.recent.note(&self.state(), leader.as_ref(), self.clock.now());
    }

    /// Returns the mesh status to show to operators. During a brief leaderless period, it still shows the previous leader.
    pub(crate) fn steady_status(&self, status: ConsensusStatus) -> ConsensusStatus {
        let leader = status.leader.clone().or_else(|| self.recent.last_leader(self.clock.now()));
        ConsensusStatus { leader, ..status }
    }

    /// Returns the problems that only this sidecar can see. `own` is the status of this node's server, or `None` if the server is
    /// unreachable.
    pub(crate) fn problems(&self, own: Option<&StoreStatus>) -> Vec<NodeProblem> {
        let obstacle = own.filter(|_| self.is_interested()).and_then(|own| self.new_master.obstacle(own));
        let misled = obstacle.map(|why| NodeProblem {
            reason: NodeProblem::CLIENTS_MISLED.to_owned(),
            peer: None,
            detail: why.chars().take(DETAIL_CHARS_MAX).collect(),
        });
        let foreign_orders = self.driver.as_ref().and_then(|driver| driver.managers().foreign_orders());
        let foreign_orders = foreign_orders.map(|detail| NodeProblem {
            reason: NodeProblem::FOREIGN_ORDERS.to_owned(),
            peer: None,
            detail,
        });
        let refused =
            self.environment.refused_peers(REFUSAL_AGE_MAX).into_iter().map(|refusal| NodeProblem {
                reason: refusal.reason,
                peer: refusal.peer,
                detail: refusal.detail.chars().take(DETAIL_CHARS_MAX).collect(),
            });
        let config = self.config();
        let undialled = config.peers_without_dial().map(|peer| NodeProblem {
            reason: NodeProblem::MISSING_DIAL.to_owned(),
            peer: Some(peer.id.to_string()),
            detail: format!("[[peer]] {} has no dial", peer.id),
        });
        let no_master = self.role_report.lock().problem.clone();
        let login_rejected = self.environment.rejects_login(&self.node).then(|| NodeProblem {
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
            .chain(rules_missing)
            .chain(misled)
            .chain(foreign_orders)
            .chain(refused)
            .chain(undialled)
            .chain(self.outside_replica_notices())
            .take(PROBLEMS_MAX)
            .collect()
    }

    /// Returns whether this node takes part in an upgrade without its interception rules, as one that has just joined does.
    pub(crate) fn lacks_rules(&self) -> bool {
        self.state().running().is_some() && checks::lacks_rules(&self.config())
    }

    /// Returns another node's latest report, if there is one.
    pub(crate) async fn report_of(&self, node: &PeerName) -> Result<Option<NodeReport>, Cause> {
        if !self.consensus.fetch_reports(Some(node)).await {
            return Err(Cause::Coded(
                CauseCode::AWAITING_MESH,
                format!("the report of {node} can't be read from etcd"),
            ));
        }
        let received = self.idle_reports().into_iter().find(|received| received.node == *node);
        Ok(received.map(|received| received.report))
    }

    /// Returns the node that this node's server replicates from.
    pub(crate) fn followed_node(&self, own: &StoreStatus) -> Option<PeerName> {
        node_at(&self.config(), own.follows.as_ref().filter(|_| !own.is_master)?)
    }

    /// Fills in `nodes` with the details from each node's latest report. The replication source is omitted if the report predates
    /// the last master change, because mixing old and new reports could show servers replicating from each other.
    pub(crate) fn add_findings(&self, nodes: &mut [UpgradeNode]) {
        self.note_changes();
        let lacks_offsets = self.state().running().is_some_and(|running| running.topology.is_large());
        let mut nodes: BTreeMap<_, _> = nodes.iter_mut().map(|node| (node.id.clone(), node)).collect();
        for raw in self.consensus.reports() {
            let received = ReceivedReport::parse(&raw, REPORT_AGE_MAX).filter(|received| received.is_fresh);
            let Some(received) = received else { continue };
            if let Some(node) = nodes.get_mut(&*received.node) {
                let is_outdated = self.recent.is_outdated(raw.age, self.clock.now());
                let follows = received.report.follows.filter(|_| !is_outdated);
                node.follows = follows.map(|follows| follows.to_string());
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

/// Returns the node that `address` belongs to, either as its server's address or as a link to that server.
pub fn node_at(config: &Config, address: &StoreAddress) -> Option<PeerName> {
    if let Some(peer) = config.peer_at(address) {
        return Some(peer.id.clone());
    }
    let mut inbound = config.links.iter().filter(|link| !link.bus && link.to == LinkTarget::Store);
    let is_own = config.node.store.as_ref() == Some(address)
        || inbound.any(|link| StoreAddress::from(link.listen) == *address);
    is_own.then(|| config.node.id.clone())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use segue_consensus::StateMachine;
    use segue_core::Protocol;
    use segue_redis::Redis;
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

    #[test]
    fn a_followed_address_is_that_of_a_store_or_of_a_link_to_it() {
        let text = "[node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"127.0.0.1:6401\"\n\
            [[peer]]\nid = \"n2\"\nstore = \"127.0.0.1:6402\"\ndial = \"127.0.0.1:7402\"\n\
            [[link]]\nlisten = \"127.0.0.1:7401\"\nto = \"store\"\n";
        let redis: &dyn Protocol = &Redis;
        let config = Config::parse(Path::new("segue.toml"), text, &[redis.into()]).unwrap();
        let found = [6402, 7402, 6401, 7401, 6403].map(|port: u16| {
            let address = std::net::SocketAddr::from(([127, 0, 0, 1], port));
            node_at(&config, &address.into()).map(|node| node.to_string())
        });
        assert_eq!(
            found.each_ref().map(Option::as_deref),
            [Some("n2"), Some("n2"), Some("n1"), Some("n1"), None]
        );
    }
}
