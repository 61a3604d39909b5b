//! Reports the [blind spots](super::blind_spots) of this node's sidecar, and makes the last check before a rollback states its result.

use segue_api::health::ProcessEnd;
use segue_base::atomic_file;
use segue_store::{
    health::{LoggedEnd, RoleTrace},
    upkeep::Upkeep,
};
use segue_upgrade::{
    roles::TIMERS,
    rollback::{outages::ServerReport, queries::RepairQueries},
    transaction::Transaction,
};
use serde::{Deserialize, Serialize};

use super::{
    blind_spots::{BlindSpots, Continuity, Missed, Period},
    record_file, server_log,
};
use crate::{
    failures::{report_restart, report_server},
    mesh::Mesh,
    node::{Node, change::restarts_server},
};

const FILE: &str = "upgrade-roles.json";

/// What has to survive the sidecar's restart.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct RoleRecord {
    transaction: u64,
    spots: BlindSpots,
}

struct RoleWatch<'a> {
    node: &'a Node,
    mesh: &'a Mesh,
    record: RoleRecord,
    saved: RoleRecord,
    continuity: Continuity,
    /// The driver's count of its own commands in the last round.
    own_orders: u64,
    /// Whether a switchover was holding the server in the last round.
    was_held: bool,
}

pub async fn run(node: &Node, mesh: &Mesh) {
    let file = node.config().state.dir.join(FILE);
    let saved: RoleRecord =
        atomic_file::read_json_or_log(&file, "a second master may go unreported").unwrap_or_default();
    let record = saved.clone();
    let mut watch = RoleWatch {
        node,
        mesh,
        record,
        saved,
        continuity: Continuity::default(),
        own_orders: 0,
        was_held: false,
    };
    let mut states = mesh.states();
    while mesh.next_round(&mut states).await {
        let state = mesh.state();
        let running = state.running().filter(|running| running.repairs().is_some() && mesh.is_current());
        let Some(transaction) = running else { continue };
        let is_checked = match node.upkeep() {
            Some(upkeep) => watch.round(upkeep, transaction).await,
            None => true,
        };
        if let Some(closing_at_ms) = awaited_check(node, transaction).filter(|_| is_checked) {
            let report = ServerReport::Checked { closing_at_ms, has_watched: node.upkeep().is_some() };
            report_server(node, mesh, transaction, report).await;
        }
    }
}

/// Returns when the rollback began to close, if it is waiting for this node.
fn awaited_check(node: &Node, transaction: &Transaction) -> Option<u64> {
    let closing = transaction.repairs()?.closing.as_ref()?;
    closing.awaited.contains(&node.name).then_some(closing.began_at_ms)
}

impl RoleWatch<'_> {
    /// Returns whether the server has its agreed role, and the mesh knows of everything that has happened to it so far.
    async fn round(&mut self, upkeep: &dyn Upkeep, transaction: &Transaction) -> bool {
        let Self { node, mesh, .. } = *self;
        if self.record.transaction != transaction.id {
            self.record = RoleRecord { transaction: transaction.id, ..RoleRecord::default() };
        }
        let asked_at = node.clock.uptime();
        let trace = node.clock.timeout(TIMERS.probe, upkeep.role_trace()).await.and_then(Result::ok);
        let follows_gap = self.continuity.follows_gap(trace.is_some(), asked_at, node.clock.uptime());
        let own_orders = upkeep.own_role_orders();
        self.record.spots.expect_orders(own_orders.saturating_sub(self.own_orders));
        self.own_orders = own_orders;
        self.observe(transaction, trace.as_ref(), follows_gap);
        self.save();
        if !self.report(transaction).await {
            return false;
        }
        self.record.spots.missed = Missed::default();
        if !self.report_start(upkeep, transaction).await {
            return false;
        }
        self.record.spots.predecessor = None;

        let is_settled = |trace: &RoleTrace| {
            // Only the polls notice a master's restart while its sidecar is up.
            let polled_run = node.sightings.lock().last_run();
            trace.is_master == transaction.topology.is_master(&node.name)
                && polled_run.as_ref() == Some(&trace.run)
        };
        let is_checked =
            trace.as_ref().is_some_and(is_settled) && report_restart(node, mesh, transaction).await;
        if is_checked {
            self.record.spots.confirm_restarts();
        }
        self.save();
        is_checked
    }

    fn observe(&mut self, transaction: &Transaction, trace: Option<&RoleTrace>, follows_gap: bool) {
        let name = &self.node.name;
        let is_restarting = restarts_server(transaction, name);
        let is_held = transaction.is_held(name);
        let was_held = std::mem::replace(&mut self.was_held, is_held);
        let period = if follows_gap {
            Period::Gap
        } else if is_held || was_held {
            Period::Held
        } else {
            Period::Calm
        };
        let spots = &mut self.record.spots;
        if is_restarting {
            spots.expect_restart();
        }
        let Some(trace) = trace else { return };
        // A hook may start the server as a master, and then demote it.
        let has_started_as_master = is_restarting && trace.orders == 0;
        spots.observe(
            trace,
            period,
            is_held || has_started_as_master || transaction.topology.is_master(name),
        );
        if !is_restarting {
            spots.end_restart();
        }
    }

    /// Returns whether the mesh has recorded what was missed.
    async fn report(&self, transaction: &Transaction) -> bool {
        let Self { node, mesh, .. } = self;
        let Missed { restart, promotion } = self.record.spots.missed;
        // A sharded cluster lets no second master accept writes.
        let may_have_strayed = !transaction.topology.has_shards();
        let report = if restart && transaction.topology.is_master(&node.name) {
            ServerReport::Restarted
        } else if promotion && may_have_strayed {
            ServerReport::MissedPromotion
        } else if restart && may_have_strayed {
            ServerReport::RestartedUnwatched
        } else {
            return true;
        };
        report_server(node, mesh, transaction, report).await
    }

    /// Reports whether a master may have served and crashed between two readings. Returns whether the mesh has recorded that.
    async fn report_start(&self, upkeep: &dyn Upkeep, transaction: &Transaction) -> bool {
        let Self { node, mesh, .. } = self;
        let Some(repairs) = transaction.repairs() else { return true };
        let name = &node.name;
        let is_relevant = transaction.topology.is_master(name) && !repairs.restarted_masters.contains(name);
        let Some(pid) = self.record.spots.predecessor.filter(|_| is_relevant) else { return true };
        // A revival records itself what the crash before it has cost.
        let is_revived = transaction.revival_of(name).is_some() || repairs.revived.contains_key(name);
        let was_saved = node.sightings.lock().saved_pid == Some(pid);
        let report = match server_log::end_of(node, upkeep, transaction, pid).await {
            LoggedEnd { end: ProcessEnd::Crashed { .. }, successors: 1 } if was_saved => return true,
            LoggedEnd { end: ProcessEnd::ShutDown, successors: 1 } => return true,
            LoggedEnd { successors: 2.., .. } => ServerReport::Restarted,
            LoggedEnd { end: ProcessEnd::Crashed { .. }, .. } if !is_revived => ServerReport::Restarted,
            _ => ServerReport::UnconfirmedStart,
        };
        report_server(node, mesh, transaction, report).await
    }

    fn save(&mut self) {
        if self.record != self.saved {
            self.saved = self.record.clone();
            record_file::save(self.node, FILE, &self.record);
        }
    }
}
