//! What the checks examine.

use std::collections::BTreeSet;

use segue_config::{Config, Upgrade};
use segue_core::{PeerName, Release};
use segue_store::{cause::DriverError, control::Store, driver::StoreStatus};
use segue_upgrade::{topology::Topology, transaction::Transaction};
use tokio::sync::OnceCell;

use super::CheckStage;
use crate::{
    environment::host::Host,
    routes::{Routes, Survey},
};

/// A node that has a server.
pub struct Subject<'a> {
    pub stage: CheckStage,
    pub config: &'a Config,
    pub upgrade: &'a Upgrade,
    pub host: &'a dyn Host,
    /// The target release, if an upgrade is planned.
    pub to: Option<&'a Release>,
    pub server: Result<Server<'a>, DriverError>,
    /// The sidecar's routes and its transaction, in the preflight.
    pub(crate) sidecar: Option<(&'a Routes, &'a Transaction)>,
    /// The server's routes, which are surveyed once for all checks.
    pub(crate) routes: OnceCell<Option<Survey>>,
}

impl<'a> Subject<'a> {
    #[must_use]
    pub const fn new(
        stage: CheckStage,
        (config, upgrade): (&'a Config, &'a Upgrade),
        host: &'a dyn Host,
        to: Option<&'a Release>,
        server: Result<Server<'a>, DriverError>,
    ) -> Self {
        Self { stage, config, upgrade, host, to, server, sidecar: None, routes: OnceCell::const_new() }
    }
}

/// A server that answers, and its part in the upgrade.
pub struct Server<'a> {
    pub driver: &'a dyn Store,
    pub status: &'a StoreStatus,
    pub has_shards: bool,
    /// Whether managers are known to monitor it, even if the driver hasn't discovered them.
    pub is_watched: bool,
    /// The nodes of its shard or replication group.
    pub group: Vec<PeerName>,
    /// Whether a peer may be missing from that group because its server didn't answer.
    pub is_group_partial: bool,
    pub master: Option<PeerName>,
    /// Whether that master is restarted in place.
    pub master_keeps_role: bool,
    pub is_chained: bool,
    /// Number of the master's direct replicas.
    pub replicas: usize,
    /// The largest number of those that restart together.
    pub leaving: usize,
}

/// The parts of a plan that determine a server's part in it.
pub struct Outline<'a> {
    pub topology: &'a Topology,
    pub batches: &'a [Vec<PeerName>],
    /// The replicas that replicate from another replica.
    pub chained: BTreeSet<&'a PeerName>,
    /// Whether the server's master is restarted in place.
    pub master_keeps_role: bool,
}

impl<'a> Server<'a> {
    pub(crate) fn in_plan(
        plan: &Transaction,
        node: &PeerName,
        driver: &'a dyn Store,
        status: &'a StoreStatus,
    ) -> Self {
        let topology = &plan.topology;
        let outline = Outline {
            topology,
            batches: &plan.batches,
            chained: topology.members.keys().filter(|node| plan.source_of(node).is_some()).collect(),
            master_keeps_role: topology.master_of(node).is_some_and(|master| plan.keeps_role(master)),
        };
        Self::in_outline(&outline, node, driver, status)
    }

    pub fn in_outline(
        outline: &Outline<'_>,
        node: &PeerName,
        driver: &'a dyn Store,
        status: &'a StoreStatus,
    ) -> Self {
        let Outline { topology, batches, chained, .. } = outline;
        let group =
            topology.members.keys().filter(|other| topology.shard_of(other) == topology.shard_of(node));
        let is_direct_replica = |other: &&PeerName| !topology.is_master(other) && !chained.contains(other);
        let replicas: BTreeSet<_> = group.clone().filter(is_direct_replica).collect();
        let in_batch = |batch: &Vec<PeerName>| batch.iter().filter(|node| replicas.contains(node)).count();
        Self {
            driver,
            status,
            has_shards: topology.has_shards(),
            is_watched: false,
            is_group_partial: false,
            group: group.cloned().collect(),
            master: topology.master_of(node).cloned(),
            master_keeps_role: outline.master_keeps_role,
            is_chained: chained.contains(node),
            replicas: replicas.len(),
            leaving: batches.iter().map(in_batch).max().unwrap_or_default(),
        }
    }

    /// Returns whether the server will restart from its own files, without another to sync from.
    pub(super) const fn has_only_copy(&self) -> bool {
        self.master_keeps_role && self.status.is_master && !self.has_shards
    }

    /// Returns the master that this server may have to replace.
    pub(super) const fn replaces(&self) -> Option<&PeerName> {
        if self.master_keeps_role || self.is_chained { None } else { self.master.as_ref() }
    }
}
