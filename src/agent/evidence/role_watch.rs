//! Reports the [blind spots](super::blind_spots) of this node's sidecar, so that a rollback doesn't claim that nothing was lost.

use std::{path::PathBuf, time::Duration};

use segue_base::atomic_file;
use segue_core::PeerName;
use segue_store::{health::RoleTrace, upkeep::Upkeep};
use segue_upgrade::{
    roles::TIMERS,
    rollback::{outages::ServerReport, queries::RepairQueries},
    transaction::Transaction,
};
use serde::{Deserialize, Serialize};

use super::blind_spots::{BlindSpots, Continuity, GAP_MAX, Missed, Period};
use crate::{
    failures::report_server,
    mesh::Mesh,
    node::{Node, change::restarts_server},
};

const FILE: &str = "upgrade-roles.json";
/// How long after a decision on the roles its commands may still arrive.
const SETTLING_TIME: Duration = Duration::from_secs(3);

/// What has to survive the sidecar's restart.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct RoleRecord {
    transaction: u64,
    spots: BlindSpots,
}

/// What changes whenever a sidecar is about to assign a role.
#[derive(PartialEq, Eq)]
struct Assignments {
    term: u64,
    master: Option<PeerName>,
    own_orders: u64,
}

struct RoleWatch<'a> {
    node: &'a Node,
    mesh: &'a Mesh,
    upkeep: &'a dyn Upkeep,
    record: RoleRecord,
    saved: RoleRecord,
    continuity: Continuity,
    /// The latest assignments, and the uptime since which they have been the same.
    settled: Option<(Assignments, Duration)>,
    /// Whether a step or a switchover was working on the server in the last round.
    was_in_flux: bool,
}

pub async fn run(node: &Node, mesh: &Mesh) {
    let Some(upkeep) = node.upkeep() else { return };
    let saved: RoleRecord =
        atomic_file::read_json_or_log(&file(node), "a second master may go unreported").unwrap_or_default();
    let record = saved.clone();
    let mut watch = RoleWatch {
        node,
        mesh,
        upkeep,
        record,
        saved,
        continuity: Continuity::default(),
        settled: None,
        was_in_flux: false,
    };
    // A poll follows as soon as the state is current, and its report waits for the first round.
    let mut reports = mesh.own_report.subscribe();
    while !mesh.is_current() && reports.changed().await.is_ok() {}
    let mut states = mesh.states();
    states.mark_changed();
    while mesh.next_round(&mut states).await {
        let began_at = node.clock.uptime();
        let state = mesh.state();
        let is_complete = match state.running().filter(|running| running.repairs().is_some()) {
            Some(transaction) => watch.round(transaction).await,
            None => true,
        };
        if is_complete {
            let was_behind = is_behind(node);
            *node.roles_checked_at.lock() = Some(began_at);
            if was_behind && state.running().is_some() {
                node.poll_now.notify_one();
            }
        }
    }
}

/// Returns whether this sidecar may have a blind spot that it has yet to report.
pub fn is_behind(node: &Node) -> bool {
    let checked_at = *node.roles_checked_at.lock();
    node.upkeep().is_some() && checked_at.is_none_or(|at| node.clock.uptime().saturating_sub(at) > GAP_MAX)
}

fn file(node: &Node) -> PathBuf {
    node.config().state.dir.join(FILE)
}

impl RoleWatch<'_> {
    /// Returns whether the mesh now knows of every blind spot so far.
    async fn round(&mut self, transaction: &Transaction) -> bool {
        let clock = &self.node.clock;
        if self.record.transaction != transaction.id {
            self.record = RoleRecord { transaction: transaction.id, ..RoleRecord::default() };
        }
        let asked_at = clock.uptime();
        let trace = clock.timeout(TIMERS.probe, self.upkeep.role_trace()).await.and_then(Result::ok);
        let follows_gap = self.continuity.follows_gap(trace.is_some(), asked_at, clock.uptime());
        self.observe(transaction, trace.as_ref(), follows_gap);
        self.save();
        if !self.report(transaction).await {
            return false;
        }
        self.record.spots.missed = Missed::default();
        self.save();
        trace.is_some() || !follows_gap
    }

    fn observe(&mut self, transaction: &Transaction, trace: Option<&RoleTrace>, follows_gap: bool) {
        let name = &self.node.name;
        // A hook may start the server as a master, and then demote it.
        let is_restarting = restarts_server(transaction, name);
        let is_in_flux = is_restarting || transaction.is_held(name);
        let was_in_flux = std::mem::replace(&mut self.was_in_flux, is_in_flux);
        let has_settled = self.has_settled(transaction);
        let period = if follows_gap {
            Period::Gap
        } else if has_settled && !is_in_flux && !was_in_flux {
            Period::Calm
        } else {
            Period::Busy
        };
        let spots = &mut self.record.spots;
        if is_restarting {
            spots.expect_restart();
        }
        let Some(trace) = trace else { return };
        spots.observe(trace, period, is_in_flux || transaction.topology.is_master(name));
        if !is_restarting {
            spots.end_restart();
        }
    }

    fn has_settled(&mut self, transaction: &Transaction) -> bool {
        let assignments = Assignments {
            term: transaction.term(),
            master: transaction.topology.master_of(&self.node.name).cloned(),
            own_orders: self.upkeep.own_role_orders(),
        };
        let now = self.node.clock.uptime();
        self.settled.take_if(|(known, _)| *known != assignments);
        let (_, since) = self.settled.get_or_insert((assignments, now));
        now.saturating_sub(*since) >= SETTLING_TIME
    }

    async fn report(&self, transaction: &Transaction) -> bool {
        let Self { node, mesh, upkeep, .. } = self;
        let Missed { restart, promotion } = self.record.spots.missed;
        let is_master = transaction.topology.is_master(&node.name);
        // A sharded cluster lets no second master accept writes.
        let may_have_strayed = !is_master && !transaction.topology.has_shards();
        let report = if restart && is_master {
            let Some(known) = upkeep.last_known() else { return false };
            // Even a log may have lost its end, as in a power failure.
            if known.has_current_log { ServerReport::RestartedUnwatched } else { ServerReport::Restarted }
        } else if promotion && may_have_strayed {
            ServerReport::Strayed
        } else if restart && may_have_strayed {
            ServerReport::RestartedUnwatched
        } else {
            return true;
        };
        report_server(node, mesh, transaction, report).await
    }

    fn save(&mut self) {
        if self.record == self.saved {
            return;
        }
        self.saved = self.record.clone();
        if let Err(error) =
            atomic_file::write_json(&self.node.config().state.dir, &file(self.node), &self.record)
            && let Some(unsaid) = self.node.log_allowed(FILE)
        {
            tracing::warn!(%error, unsaid, file = FILE, "a restart of the sidecar would lose what it has observed of the server");
        }
    }
}
