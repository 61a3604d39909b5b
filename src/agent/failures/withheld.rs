//! Acts on the syncs that a relay refuses after a master's restart, because they would destroy a replica's newer data.
//!
//! The relay that carries the link may be the master's or the replica's, so either sidecar reports the refusal.

use std::{collections::BTreeMap, mem};

use segue_core::PeerName;
use segue_relay::unfit_master::{self, RefusedSync, SyncRules};
use segue_upgrade::{
    roles::divergence::{DivergedCopy, Keeping},
    rollback::{outages::ServerReport, queries::RepairQueries},
    state::proposal::Proposal,
    transaction::{Phase, Transaction},
};

use super::{Round, report_about};
use crate::node::change::{is_rolling_back, restarts_server};

/// Returns the rules for the relay. Unless this sidecar `is_informed` of the latest decisions, it only upholds earlier refusals.
pub fn sync_rules(running: Option<&Transaction>, is_informed: bool) -> SyncRules {
    let informed = running.filter(|_| is_informed);
    let repairs = running.and_then(RepairQueries::repairs);
    let authority = informed.and_then(Transaction::authority);
    SyncRules {
        protected: informed.map(protected_replicas).unwrap_or_default(),
        withheld: repairs.map(|repairs| repairs.withheld.clone()).unwrap_or_default(),
        superseded: informed.map(superseded_replicas).unwrap_or_default(),
        held: authority.iter().flat_map(|authority| authority.held.keys().cloned()).collect(),
    }
}

/// Returns the replicas whose sidecars would keep their files before a sync from a master that has restarted, each with that master.
///
/// That happens once in an upgrade, so that a crash loop can't fill the disk, and a failed attempt doesn't hold the sync.
fn protected_replicas(transaction: &Transaction) -> BTreeMap<PeerName, PeerName> {
    let topology = &transaction.topology;
    let Some(repairs) = transaction.repairs().filter(|_| transaction.phase != Phase::Finalizing) else {
        return BTreeMap::new();
    };
    let may_keep = |node: &&PeerName| {
        topology.answers(node) && repairs.diverged.get(*node).is_none_or(|copy| copy.keeping == Keeping::Due)
    };
    let with_master = |node: &PeerName| {
        let master = topology.master_of(node).filter(|master| *master != node)?;
        (!restarts_server(transaction, master)).then(|| (node.clone(), master.clone()))
    };
    transaction.nodes.keys().filter(may_keep).filter_map(with_master).collect()
}

/// Returns the replicas that the rollback is restarting, each with the master that it has restored from another copy.
///
/// Such a replica may have far more keys than its master, which a relay would otherwise mistake for a loss of that master's data.
/// The other replicas stay protected, because a reboot of the master's host may not have been reported yet.
fn superseded_replicas(transaction: &Transaction) -> BTreeMap<PeerName, PeerName> {
    let Some(repairs) = transaction.repairs() else { return BTreeMap::new() };
    let is_restored = |master: &&PeerName| {
        repairs.revived.contains_key(*master)
            && !repairs.restarted_masters.contains(*master)
            && transaction.revival_of(master).is_none()
            && !restarts_server(transaction, master)
    };
    let with_master = |node: &PeerName| {
        let master = transaction.topology.master_of(node).filter(is_restored)?;
        Some((node.clone(), master.clone()))
    };
    let is_given_up =
        |node: &&PeerName| transaction.is_changing(node) && !repairs.files_to_keep.contains(*node);
    transaction.nodes.keys().filter(is_given_up).filter_map(with_master).collect()
}

impl Round<'_> {
    pub(super) async fn report_withheld_syncs(&self) {
        let Self { node, transaction, .. } = self;
        let refused = mem::take(&mut *node.refused_syncs.lock());
        for RefusedSync { replica, master, reason } in &refused {
            // A refusal from before a failover says nothing about the new master.
            if replica == master || transaction.topology.master_of(replica) != Some(master) {
                continue;
            }
            match *reason {
                unfit_master::UNKEPT => self.ask_to_keep(replica, master).await,
                unfit_master::EMPTY => self.report_depleted(replica, master).await,
                _ => {}
            }
        }
        self.withdraw_refusals().await;
    }

    async fn ask_to_keep(&self, replica: &PeerName, master: &PeerName) {
        let Self { node, mesh, driver, transaction, .. } = self;
        let recorded = transaction.repairs().and_then(|repairs| repairs.diverged.get(replica));
        if recorded.is_some_and(|copy| copy.keeping != Keeping::Due) {
            return;
        }
        let status = node.query_status(*driver, replica).await;
        let Some(status) = status.filter(|status| !status.link_up && !status.loading) else { return };
        let position = (status.replication_id.clone(), status.position().rank());
        if recorded.is_none_or(|copy| copy.position != position) {
            let copy = DivergedCopy { position, master: master.clone(), keeping: Keeping::Due };
            let request = Proposal::Diverged { transaction: transaction.id, node: replica.clone(), copy };
            let _repeated_in_the_next_round = mesh.propose(request).await;
        }
    }

    /// A replica that was a second master may be refused too, so this needs a restart of the master.
    async fn report_depleted(&self, replica: &PeerName, master: &PeerName) {
        let Self { mesh, transaction, .. } = self;
        let is_news = transaction.repairs().is_some_and(|repairs| {
            repairs.restarted_masters.contains(master) && repairs.withheld.get(replica) != Some(master)
        });
        if is_news && transaction.topology.members.get(replica).is_some_and(|view| !view.in_sync) {
            report_about(replica, mesh, transaction, ServerReport::Withheld(Some(master.clone()))).await;
        }
    }

    /// Withdraws the refusals that involve this node's server once it has synced, or has been promoted.
    async fn withdraw_refusals(&self) {
        let Self { node, mesh, transaction, .. } = self;
        let Some(repairs) = transaction.repairs() else { return };
        let role = node.sightings.lock().last.as_ref().map(|(own, _)| (own.link_up, own.is_master));
        let Some((has_synced, is_master)) = role else { return };
        for (replica, master) in &repairs.withheld {
            let is_replica_done = *replica == node.name && (has_synced || is_master);
            // It has the right data again, and may become master once more while that replica is down.
            let is_master_cured = *master == node.name && has_synced;
            if is_replica_done || is_master_cured {
                report_about(replica, mesh, transaction, ServerReport::Withheld(None)).await;
            }
        }
    }

    /// Returns whether the rollback needs a replica that is refused a sync, because this master has restarted without its data.
    pub(super) fn is_depleted(&self) -> bool {
        let Self { node, transaction, .. } = self;
        let is_withheld = |(replica, master): (&PeerName, &PeerName)| {
            *master == node.name && transaction.topology.answers(replica)
        };
        is_rolling_back(transaction)
            && transaction.repairs().is_some_and(|repairs| repairs.withheld.iter().any(is_withheld))
    }
}
