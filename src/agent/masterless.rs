//! Finds a master for a cluster whose agreed one came back as a secondary.
//!
//! A store that was promoted during an upgrade still has the start options of a secondary. If its machine is restarted, it
//! follows its predecessor, which follows it: no store is master, and none would become one. Managers replace such a master
//! only after half a minute. So where they watch, the sidecar of the store that they name acts before. `circle` does the same
//! after the upgrade.

use std::{collections::BTreeSet, time::Duration};

use async_trait::async_trait;
use parking_lot::Mutex;
use segue_api::upgrade::NodeProblem;
use segue_core::PeerName;
use segue_store::{
    cause::Cause,
    control::Store,
    driver::{DriverError, Manager, StoreStatus, Switchover, SwitchoverControl},
    position::Position,
};
use segue_upgrade::{state::Entry, transaction::Transaction};

use super::{
    Agent,
    lasting::Lasting,
    report::{ReceivedReport, STATUS_TIME_MAX, StoreReport},
};

/// Time without a master after which the leader agrees with the others on the store that has the newest data.
const ELECTED_AFTER: Duration = Duration::from_secs(2);
/// Time without any master after which the agreed one is promoted. Until then, the leader can prefer another store, and managers
/// that have begun a failover promote one.
pub const PROMOTED_AFTER: Duration = Duration::from_secs(4);

/// What this sidecar knows of a cluster without a master.
#[derive(Default)]
pub struct Masterless {
    is_masterless: Lasting,
    /// Node without which no store is promoted.
    waits_for: Mutex<Option<PeerName>>,
}

impl Masterless {
    pub fn set_waits_for(&self, node: Option<PeerName>) {
        *self.waits_for.lock() = node;
    }

    /// Returns the problem that no store is master, and a certain one has to answer before that changes.
    pub fn problem(&self) -> Option<NodeProblem> {
        let node = self.waits_for.lock().clone()?;
        let detail =
            format!("no store is master, and that of {node}, which may have newer data, does not answer");
        Some(NodeProblem { reason: NodeProblem::NO_MASTER.to_owned(), peer: Some(node.to_string()), detail })
    }

    /// Returns the node that is to become master in place of the agreed one, which answers as a secondary.
    pub fn elect(
        &self,
        reports: &[ReceivedReport],
        running: &Transaction,
        now: std::time::Instant,
    ) -> Option<PeerName> {
        let newest = newest_secondary(reports, running);
        let has_lasted = self.is_masterless.note_at(newest.is_some(), now) >= Some(ELECTED_AFTER);
        newest.filter(|newest| has_lasted && !running.topology.is_master(newest))
    }
}

/// Returns the secondary with the newest data, if no store is master although all answer that may have it.
fn newest_secondary(reports: &[ReceivedReport], running: &Transaction) -> Option<PeerName> {
    let stores: Vec<(&PeerName, &StoreReport)> = reports
        .iter()
        .filter(|received| received.is_fresh && running.topology.members.contains_key(&received.node))
        .filter_map(|received| Some((&received.node, received.report.store.as_ref()?)))
        .filter(|(_, store)| store.error.is_none())
        .collect();
    let is_managed = stores.iter().any(|(_, store)| store.appointed.is_some());
    let has_master = stores.iter().any(|(_, store)| store.is_master);
    let loaded: Vec<_> = stores.iter().filter(|(_, store)| !store.loading).collect();
    let nodes: Vec<&PeerName> = loaded.iter().map(|(node, _)| *node).collect();
    if running.is_moving_master() || is_managed || has_master || missing(running, &nodes).is_some() {
        return None;
    }
    newest_of(loaded.iter().map(|(node, store)| (*node, store.position())), None)
}

/// Returns a node that may be master or have newer data than those that answer. The upgrade stops a store while its master and the
/// other secondaries go on, so one of these is enough in its place.
fn missing<'t>(running: &'t Transaction, answering: &[&PeerName]) -> Option<&'t PeerName> {
    let is_master = |node: &PeerName| running.topology.is_master(node);
    let has_replacement = answering.iter().any(|node| !is_master(node) && !running.keeps_down(node));
    let answering: BTreeSet<_> = answering.iter().copied().collect();
    let mut silent = running.topology.members.keys().filter(|node| !answering.contains(node));
    silent.find(|node| !has_replacement || is_master(node) || !running.keeps_down(node))
}

/// Returns the node with the newest data. Of several, it is the preferred one.
pub fn newest_of<'n>(
    stores: impl Iterator<Item = (&'n PeerName, Position<'n>)>,
    preferred: Option<&PeerName>,
) -> Option<PeerName> {
    let candidates: Vec<_> =
        stores.map(|(node, position)| ((Some(node) == preferred, node), position)).collect();
    Position::newest(&candidates).map(|(_, node)| (*node).clone())
}

/// Returns whether all managers name this node's store as the master, or `None` if there are no managers.
pub fn name_own_store(managers: &[Manager]) -> Option<bool> {
    (!managers.is_empty()).then(|| managers.iter().all(|manager| manager.names_own_store))
}

impl Agent {
    /// Asks the stores of these nodes for their status, and leaves out nodes that have left the cluster. Returns `None` for a store
    /// that doesn't answer.
    pub(super) async fn ask_all<'n>(
        &self,
        driver: &dyn Store,
        nodes: impl Iterator<Item = &'n PeerName>,
        own: &StoreStatus,
    ) -> Vec<(&'n PeerName, Option<StoreStatus>)> {
        let mut answers = Vec::new();
        for node in nodes {
            if *node == self.node {
                answers.push((node, Some(own.clone())));
            } else if let Some(store) = self.store_of(node) {
                let answer = self.clock.timeout(STATUS_TIME_MAX, driver.status_of(&store)).await;
                answers.push((node, answer.and_then(Result::ok)));
            }
        }
        answers
    }

    /// Gives the cluster a master if this node's store is to be that but runs as a secondary, and no other store is master.
    pub(super) async fn take_role(
        &self,
        driver: &dyn Store,
        running: &Transaction,
        own: &StoreStatus,
    ) -> Result<(), DriverError> {
        let is_to_be_master = |running: &Transaction| {
            name_own_store(&driver.managers().known())
                .unwrap_or_else(|| running.topology.is_master(&self.node))
        };
        let mut is_masterless =
            !own.is_master && !own.loading && !running.is_moving_master() && is_to_be_master(running);
        let asked = running.topology.members.keys().filter(|_| is_masterless);
        let answers = self.ask_all(driver, asked, own).await;
        let answers = answers.iter().filter_map(|(node, status)| Some((*node, status.as_ref()?)));
        is_masterless &= !answers.clone().any(|(_, status)| status.is_master);
        let stores: Vec<_> = answers.filter(|(_, status)| !status.loading).collect();
        let answering: Vec<_> = stores.iter().map(|(node, _)| *node).collect();
        let waits_for = missing(running, &answering).filter(|_| is_masterless);
        self.masterless.set_waits_for(waits_for.cloned());
        let positions = stores.iter().map(|(node, status)| (*node, status.position()));
        // Without managers, the leader lets another store with newer data be master, perhaps only once that one's sidecar is back in
        // the mesh.
        let newest = newest_of(positions, Some(&self.node))
            .filter(|newest| *newest == self.node || !driver.managers().known().is_empty());
        let is_ready = is_masterless && waits_for.is_none() && newest.is_some();
        if self.masterless.is_masterless.note_at(is_ready, self.clock.now()) < Some(PROMOTED_AFTER) {
            return Ok(());
        }
        if let Some(newest) = newest
            && self.can_agree().await
            && self.state().running().is_some_and(is_to_be_master)
        {
            self.appoint(driver, &newest).await?;
            tracing::warn!(
                master = &*newest,
                "no store was master: the one with the newest data was promoted"
            );
        }
        Ok(())
    }

    /// Returns whether this node still takes part in the decisions of all. One that was cut off must not act on an outdated state.
    pub(super) async fn can_agree(&self) -> bool {
        self.propose(Entry::Tick { at: self.now() }).await.is_ok()
    }

    /// Promotes a store. If it is another one than this node's, which managers name, this is a switchover, and they are told.
    pub(super) async fn appoint(&self, driver: &dyn Store, newest: &PeerName) -> Result<(), DriverError> {
        if *newest == self.node {
            return driver.promote().await;
        }
        let (Some(to), Some(dial)) = (self.store_of(newest), self.dial(newest)) else {
            let cause = Cause::MissingPeer { node: self.node.clone(), peer: newest.clone() };
            return Err(DriverError::Failed(cause.to_string()));
        };
        // The switchover continues from where this node's store follows the next master.
        self.follow(driver, newest, &dial).await?;
        let pause_time_max =
            self.config().upgrade.as_ref().map_or(Duration::ZERO, |upgrade| upgrade.pause_time_max);
        let switchover = Switchover { to, dial, pause_time_max };
        driver.switch_over(&switchover, &Appointment(self)).await?;
        Ok(())
    }
}

/// Lets a switchover promote another store as long as this node takes part in the decisions of all.
struct Appointment<'a>(&'a Agent);

#[async_trait]
impl SwitchoverControl for Appointment<'_> {
    async fn still_wanted(&self) -> bool {
        self.0.can_agree().await
    }
}

#[cfg(test)]
mod tests {
    use segue_upgrade::{steps::Timestamp, strategy::UpgradeStrategy, topology::Topology};

    use super::*;
    use crate::report::NodeReport;

    fn report(node: &str, replication_id: &str, offset: u64) -> ReceivedReport {
        let store =
            StoreReport { offset, replication_id: replication_id.to_owned(), ..StoreReport::default() };
        let report = NodeReport { store: Some(store), ..NodeReport::default() };
        ReceivedReport { node: node.into(), report, age: Duration::ZERO, is_fresh: true }
    }

    #[test]
    fn the_store_with_the_newest_data_is_elected_where_no_manager_watches() {
        let releases = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
        let topology = Topology::of_nodes(3);
        let (mut running, _) =
            Transaction::begin(1, releases, UpgradeStrategy::default(), topology, Timestamp(0)).unwrap();
        running.pending.clear();
        let elected =
            |reports: &[ReceivedReport]| newest_secondary(reports, &running).map(|node| node.to_string());
        let all = || [report("n1", "own", 9000), report("n2", "h", 70), report("n3", "h", 80)];
        assert_eq!(elected(&all()), Some("n3".to_owned()));
        assert_eq!(elected(&all()[1..]), None, "the agreed master is down: its host may be starting");
        assert_eq!(elected(&all()[..2]), None, "n3 may be a master that is cut off, or have newer data");
        let with = |change: fn(&mut StoreReport)| {
            let mut all = all();
            change(all[1].report.store.as_mut().unwrap());
            all
        };
        assert_eq!(elected(&with(|n2| n2.is_master = true)), None);
        assert_eq!(elected(&with(|n2| n2.appointed = Some(1))), None);
        assert_eq!(elected(&with(|n2| n2.offset = 90)), Some("n2".to_owned()));
        assert_eq!(elected(&with(|n2| n2.loading = true)), None);
    }

    #[test]
    fn a_store_that_the_upgrade_keeps_down_is_needed_only_without_another_secondary() {
        let releases = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
        let begin = |nodes| {
            let topology = Topology::of_nodes(nodes);
            Transaction::begin(1, releases.clone(), UpgradeStrategy::default(), topology, Timestamp(0))
        };
        let needed = |nodes, answering: &[&str]| {
            let mut running = begin(nodes).unwrap().0;
            running.keep_down(&"n2".into());
            let answering: Vec<PeerName> = answering.iter().map(|node| (*node).into()).collect();
            missing(&running, &answering.iter().collect::<Vec<_>>()).map(ToString::to_string)
        };
        assert_eq!(needed(3, &["n1", "n3"]), None);
        assert_eq!(needed(3, &["n1"]), Some("n2".to_owned()));
        assert_eq!(needed(3, &["n1", "n2"]), Some("n3".to_owned()));
        assert_eq!(needed(2, &["n1"]), Some("n2".to_owned()), "n1 may have lost what n2 has");
    }

    #[test]
    fn a_store_is_to_be_master_only_if_no_manager_names_another() {
        let manager = |names_own_store: &bool| Manager {
            group: "cache".to_owned(),
            description: "3 sentinels of \"cache\"".to_owned(),
            master: "10.0.0.1:6379".parse().unwrap(),
            epoch: 1,
            names_own_store: *names_own_store,
        };
        let named = |managers: &[bool]| name_own_store(&managers.iter().map(manager).collect::<Vec<_>>());
        assert_eq!(named(&[]), None);
        assert_eq!(named(&[true, true]), Some(true));
        assert_eq!(named(&[true, false]), Some(false));
    }
}
