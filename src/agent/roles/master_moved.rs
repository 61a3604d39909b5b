//! Runs the operator's `master_moved` hook after this node's server becomes master, so that a load balancer, virtual IP or DNS
//! name can be pointed at it.
//!
//! The hook also runs if the server was promoted externally, and is rerun after a sidecar restart unless it is known to have
//! finished. Until it succeeds, clients may still be routed to the old master, so the upgrade doesn't stop any server in the
//! meantime.

use std::{
    path::Path,
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use futures_util::future::join_all;
use segue_base::atomic_file;
use segue_config::{StoreAddress, hook::Placeholder};
use segue_core::PeerName;
use segue_hosts::hooks::MASTER_MOVED;
use segue_store::{
    control::Store,
    driver::{RoleListener, StoreStatus},
    switchover::reachable_from,
};
use segue_upgrade::{topology::Topology, transaction::Transaction};
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::{PERIOD, environment::host::Host, mesh::Mesh, node::Node};

const FILE: &str = "master-moved.json";
/// Delay before retrying the hook after a failure.
const RETRY_PERIOD: Duration = Duration::from_secs(10);

/// Tracks the latest promotion of this node's server, in memory and in the state directory.
struct NewMasterRecord {
    dir: Arc<Path>,
    /// Lock held while the `master_moved` hook runs, so that it runs only once per promotion.
    saving: Arc<Mutex<()>>,
    newest: parking_lot::Mutex<Option<Promotion>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Promotion {
    /// The server's replication ID as master, which changes with each promotion. `None` until the hook has succeeded.
    replication_id: Option<String>,
    /// The master that the server most recently replicated from.
    follows: Option<String>,
    /// The error message and time of the `master_moved` hook's latest failure since the server was promoted.
    #[serde(skip)]
    failure: Option<(String, Instant)>,
}

impl NewMasterRecord {
    /// Loads the record from the state directory. An unreadable file is logged and treated as missing.
    pub fn open(dir: &Path) -> Self {
        let advice = "it is not known whether the hook master_moved has run for the last promotion: check that clients are led \
                      to the master";
        let newest = atomic_file::read_json_or_log(&dir.join(FILE), advice);
        Self { dir: dir.into(), saving: Arc::default(), newest: newest.into() }
    }

    fn obstacle(&self, own: &StoreStatus) -> Option<String> {
        let pending = self
            .newest
            .lock()
            .clone()
            .filter(|promotion| own.is_master && promotion.replication_id.is_none())?;
        let failed = pending.failure.map(|(why, _)| format!("failed: {why}"));
        Some(format!("the hook master_moved {}", failed.as_deref().unwrap_or("has not ended yet")))
    }

    /// Updates the record and writes it to disk in the background. The lock is held until the write completes, which keeps
    /// updates in order.
    fn save(&self, host: &dyn Host, lock: OwnedMutexGuard<()>, new: Promotion) {
        if self.newest.lock().replace(new.clone()).as_ref() == Some(&new) {
            return;
        }
        let dir = self.dir.clone();
        host.run_in_background(Box::new(move || {
            let _held = lock;
            if let Err(error) = atomic_file::write_json(&dir, &dir.join(FILE), &new) {
                tracing::error!(%error, "cannot save that the hook master_moved has run; it runs again after a restart");
            }
        }));
    }
}

pub(crate) struct MasterMoved {
    node: Arc<Node>,
    mesh: Arc<Mesh>,
    record: NewMasterRecord,
}

#[async_trait]
impl RoleListener for MasterMoved {
    fn is_interested(&self) -> bool {
        self.node.config().upgrade.as_ref().is_some_and(|upgrade| upgrade.hooks.master_moved.is_some())
    }

    /// Runs the `master_moved` hook if this node's server has been promoted since the hook last succeeded.
    async fn promoted(&self, known_as: Option<StoreAddress>) {
        if !self.is_interested() {
            return;
        }
        let Some(driver) = &self.node.driver else { return };
        let Ok(own) = driver.status().await else { return };
        let record = &self.record;
        let lock = record.saving.clone().lock_owned().await;
        if !own.is_master {
            self.stop_hook().await;
            let follows = own.follows.map(|source| source.to_string());
            return record.save(&*self.node.host, lock, Promotion { follows, ..Promotion::default() });
        }
        let state = self.mesh.state();
        let replication_id = own.replication_id;
        let newest = record.newest.lock().clone();
        let held_in = state
            .transaction
            .as_ref()
            .filter(|transaction| transaction.is_held(&self.node.name) && known_as.is_none());
        let is_new = match newest.as_ref().map(|newest| &newest.replication_id) {
            // The switchover can still be undone. Its notice comes only after the commit.
            _ if held_in.is_some_and(|transaction| !transaction.topology.is_master(&self.node.name)) => {
                return;
            }
            // Without a record, the sidecar is new here, and clients find the master already, unless the upgrade has moved it.
            None => state.running().is_some_and(|running| running.topology.master_moves > 0),
            Some(None) => true,
            // A master also changes its ID by itself, such as for its first replica.
            Some(Some(last)) => *last != replication_id && driver.has_followed_since(last).await,
        };
        let Promotion { follows, failure, .. } = newest.unwrap_or_default();
        let pending = |failure| Some(Promotion { replication_id: None, follows: follows.clone(), failure });
        if failure.as_ref().is_some_and(|(_, at)| self.node.clock.since(*at) < RETRY_PERIOD) {
            return;
        } else if is_new {
            *record.newest.lock() = pending(failure);
            // Nothing would lead clients back from a server that is about to be demoted, or just was.
            if known_as.is_none() && self.may_be_second_master(&**driver).await {
                return;
            }
            if !driver.status().await.is_ok_and(|own| own.is_master) {
                return;
            }
            let mut hook = pin!(self.run_master_moved(follows.as_deref(), known_as));
            let failure = tokio::select! {
                biased;
                failure = &mut hook => failure,
                () = self.await_demotion(&**driver) => {
                    tracing::warn!("this node's server is no longer master, so its master_moved hook is stopped");
                    return self.stop_hook().await;
                }
            };
            if let Some(why) = failure {
                *record.newest.lock() = pending(Some((why, self.node.clock.now())));
                return;
            }
        }
        record.save(
            &*self.node.host,
            lock,
            Promotion { replication_id: Some(replication_id), follows, failure: None },
        );
    }
}

impl MasterMoved {
    pub fn new(node: &Arc<Node>, mesh: &Arc<Mesh>) -> Self {
        Self {
            node: node.clone(),
            mesh: mesh.clone(),
            record: NewMasterRecord::open(&node.config().state.dir),
        }
    }

    /// Checks periodically for a promotion that no other sidecar has announced, or that happened before this sidecar restarted.
    pub async fn run(&self) {
        loop {
            self.node.clock.sleep(PERIOD).await;
            self.promoted(None).await;
        }
    }

    /// Has the driver follow the managers, and report the promotions that are announced.
    pub async fn watch_managers(&self) {
        if let Some(driver) = &self.node.driver {
            driver.managers().watch(self).await;
        }
    }

    /// Waits for a running hook, and keeps another from starting. During a switchover away from this node, it could finish after the
    /// successor's and lead clients back here.
    pub async fn hold_back(&self) -> OwnedMutexGuard<()> {
        let lock = self.record.saving.clone().lock_owned().await;
        // One that has outlived its sidecar holds no lock. It runs again if the role stays.
        self.stop_hook().await;
        lock
    }

    async fn stop_hook(&self) {
        self.node.host.stop_master_moved(&self.node.config()).await;
    }

    /// Returns once this node's server is a replica, as after a failover, which doesn't wait for the hook.
    async fn await_demotion(&self, driver: &dyn Store) {
        loop {
            self.node.clock.sleep(PERIOD).await;
            if driver.status().await.is_ok_and(|own| !own.is_master) {
                return;
            }
        }
    }

    /// Returns an explanation if this node's server has become master but the hook has not succeeded yet.
    pub fn obstacle(&self, own: &StoreStatus) -> Option<String> {
        if self.is_interested() { self.record.obstacle(own) } else { None }
    }

    /// Returns whether another server may have the better claim to the master role.
    async fn may_be_second_master(&self, driver: &dyn Store) -> bool {
        let has_started_as_master = driver.origin(None).await.has_configured_role;
        let state = self.mesh.state();
        let running = state.running();
        // The agreed master may be serving behind a partition, so its silence proves nothing.
        if has_started_as_master && running.is_some_and(|running| !self.is_settled_master(running)) {
            return true;
        }
        // A sidecar that has just started may not know of the last switchover.
        let may_be_agreed = |node| {
            running.is_some_and(|running| {
                is_in_same_shard(&running.topology, [node, &self.node.name])
                    && (running.topology.is_master(node) || !self.mesh.is_current())
            })
        };
        let mut queries = Vec::new();
        for node in state.nodes.keys() {
            let is_other_server = *node != self.node.name && self.node.store_of(node).is_some();
            if is_other_server && (may_be_agreed(node) || has_started_as_master && running.is_none()) {
                queries.push(self.node.query_status(driver, node));
            }
        }
        join_all(queries).await.into_iter().flatten().any(|other| other.is_master)
    }

    /// Returns whether this node is the agreed master, and can't have missed the commit of its own switchover.
    fn is_settled_master(&self, running: &Transaction) -> bool {
        let is_leaving = running.move_action().is_some_and(|action| action.node == self.node.name);
        self.mesh.is_current() && running.topology.is_master(&self.node.name) && !is_leaving
    }

    /// Runs the `master_moved` hook. Returns the error message if it fails.
    async fn run_master_moved(
        &self,
        followed: Option<&str>,
        known_as: Option<StoreAddress>,
    ) -> Option<String> {
        let config = self.node.config();
        let hooks = &config.upgrade.as_ref()?.hooks;
        let hook = hooks.master_moved.as_ref()?;
        let followed = followed.and_then(|followed| followed.parse::<StoreAddress>().ok());
        // The old master is named by its own address, not by that of a link to it.
        let old = followed.map(|address| config.peer_at(&address).map_or(address, |peer| peer.store.clone()));
        let new = known_as.or_else(|| Some(reachable_from(config.node.store.as_ref()?, old.as_ref())));
        let value = |placeholder| match placeholder {
            Placeholder::OldMaster => old.as_ref().map(ToString::to_string),
            Placeholder::OldMasterHost => old.as_ref().map(|old| old.host().to_owned()),
            Placeholder::OldMasterPort => old.as_ref().map(|old| old.port().to_string()),
            Placeholder::NewMaster => new.as_ref().map(ToString::to_string),
            Placeholder::NewMasterHost => new.as_ref().map(|new| new.host().to_owned()),
            Placeholder::NewMasterPort => new.as_ref().map(|new| new.port().to_string()),
            _ => config.own_value(placeholder),
        };
        let value = |placeholder| value(placeholder).unwrap_or_default();
        let (output, ended) = self.node.relay.run_hook(MASTER_MOVED, hook, &value, &|| hooks.time_max).await;
        let output = config.hide_secrets(&output.join("\n"));
        let failure = ended.as_ref().err().map(|cause| config.hide_secrets(&cause.to_string()));
        match &failure {
            None => tracing::info!(output, "this node's server is master, and the master_moved hook has run"),
            Some(why) => tracing::error!(why, output, "the hook master_moved failed, and will be retried"),
        }
        failure
    }
}

/// Returns whether two nodes hold the same keys, so that only one of them may be a master.
fn is_in_same_shard(topology: &Topology, nodes: [&PeerName; 2]) -> bool {
    let [one, other] = nodes.map(|node| topology.members.get(node).and_then(|member| member.shard));
    one == other
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::environment::host::LocalHost;

    #[test]
    fn a_new_master_has_an_obstacle_until_the_hook_has_succeeded() {
        let directory = tempfile::tempdir().unwrap();
        let record = NewMasterRecord::open(directory.path());
        let obstacle =
            |is_master| record.obstacle(&StoreStatus { is_master, ..StoreStatus::linked("8.0.6") });
        let set = |replication_id: Option<&str>, why: Option<&str>| {
            let failure = why.map(|why| (why.to_owned(), Instant::now()));
            let replication_id = replication_id.map(str::to_owned);
            *record.newest.lock() = Some(Promotion { replication_id, follows: None, failure });
        };
        assert_eq!(obstacle(true), None, "clients found the master before the sidecar came");
        set(None, None);
        assert_eq!(obstacle(false), None);
        assert_eq!(obstacle(true).as_deref(), Some("the hook master_moved has not ended yet"));
        set(None, Some("no route"));
        assert_eq!(obstacle(true).as_deref(), Some("the hook master_moved failed: no route"));
        set(Some("a"), None);
        assert_eq!(obstacle(true), None);
    }

    #[tokio::test]
    async fn the_record_keeps_its_form() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("master-moved.json");
        for (stored, replication_id, follows) in [
            (r#"{"replication_id":"5fe1","follows":"10.0.0.1:6379"}"#, Some("5fe1"), Some("10.0.0.1:6379")),
            (r#"{"replication_id":null,"follows":null}"#, None, None),
        ] {
            std::fs::write(&file, stored).unwrap();
            let record = NewMasterRecord::open(directory.path());
            let promotion = record.newest.lock().take().unwrap();
            assert_eq!(
                (promotion.replication_id.as_deref(), promotion.follows.as_deref()),
                (replication_id, follows)
            );
            std::fs::remove_file(&file).unwrap();
            record.save(&LocalHost::default(), record.saving.clone().lock_owned().await, promotion);
            let _written = record.saving.lock().await;
            assert_eq!(std::fs::read_to_string(&file).unwrap(), stored);
        }
    }

    #[test]
    fn only_a_master_of_the_same_shard_is_a_rival() {
        let mut topology = Topology::of_nodes(3);
        let [n1, n2, n3] = ["n1", "n2", "n3"].map(PeerName::from);
        assert!(is_in_same_shard(&topology, [&n1, &n3]));
        for (member, shard) in topology.members.values_mut().zip([1, 1, 2]) {
            member.shard = Some(shard);
        }
        assert!(is_in_same_shard(&topology, [&n1, &n2]) && !is_in_same_shard(&topology, [&n1, &n3]));
    }
}
