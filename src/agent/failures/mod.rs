//! Reports that this node's server has failed, and describes its copy of the data when a rollback has to restore a master.
//!
//! No other sidecar can tell a server that has crashed from one that is cut off, so a master is replaced only on this report.

mod clock_history;
mod copy;
mod diverged;
pub(crate) mod files;
pub(crate) mod withheld;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use segue_core::PeerName;
use segue_store::{control::Store, failure::Presence, upkeep::Upkeep};
use segue_upgrade::{
    compat::{Feature, FormatRules},
    roles::TIMERS,
    rollback::{
        outages::ServerReport,
        queries::RepairQueries,
        repairs::{DataCopy, Revival, ServerOutage},
    },
    state::{Entry, EntryResponse, proposal::Proposal},
    steps::{Action, Generation},
    transaction::{Phase, Transaction},
};

use clock_history::ClockWatch;
use diverged::CopyKeeper;

use crate::{
    mesh::Mesh,
    node::{Node, change::is_rolling_back},
    steps::old_store::OldStore,
};

/// How long a server must have been down to count as failed. A service manager restarts a crashed one sooner.
const DOWN_AFTER: Duration = Duration::from_secs(3);
/// How long a process must have been silent to count as hung, rather than busy.
pub const HUNG_AFTER: Duration = Duration::from_secs(10);
/// How long the agreed master may be a replica. Any election among the running servers is over by then.
const DEMOTED_AFTER: Duration = Duration::from_secs(15);
/// How long a step takes before its master's failing saves are taken for the cause.
const STALLED_AFTER: Duration = Duration::from_secs(20);
/// How long a revival's answer waits for the other sidecars' clocks. A Raft follower gets their reports every 5 s.
const CLOCKS_WAIT_MAX: Duration = Duration::from_secs(6);
/// Interval between two requests to a sharded cluster for this node's promotion, each of which is valid for that long.
const TAKEOVER_PERIOD: Duration = Duration::from_secs(5);

pub(crate) struct Failures {
    node: Arc<Node>,
    mesh: Arc<Mesh>,
    /// Held while a step runs, which may be changing the server or its files.
    pub step: tokio::sync::Mutex<()>,
    /// Set from the moment at which a step begins to stop the server until that step ends.
    pub is_stopping: AtomicBool,
    pub clock_watch: ClockWatch,
}

/// One round of the task, with the transaction as it was when the round began.
struct Round<'a> {
    failures: &'a Failures,
    node: &'a Node,
    mesh: &'a Mesh,
    driver: &'a dyn Store,
    upkeep: &'a dyn Upkeep,
    transaction: &'a Transaction,
}

impl Failures {
    pub fn new(node: &Arc<Node>, mesh: &Arc<Mesh>) -> Self {
        Self {
            node: node.clone(),
            mesh: mesh.clone(),
            step: tokio::sync::Mutex::default(),
            is_stopping: AtomicBool::new(false),
            clock_watch: ClockWatch::default(),
        }
    }

    pub async fn run(&self) {
        let Self { node, mesh, .. } = self;
        let Some(driver) = node.driver.as_deref() else { return };
        let mut keeper = CopyKeeper::new(node, mesh, driver);
        let mut states = mesh.states();
        let mut takeover_at = None;
        let mut lacks_clocks_since = None;
        while mesh.next_round(&mut states).await {
            if let Some(latest) = mesh.state().transaction.as_ref().filter(|_| mesh.is_current()) {
                keeper.round(latest).await;
            }
            let Some(upkeep) = node.upkeep() else { continue };
            let state = mesh.state();
            let is_open = |running: &&Transaction| {
                FormatRules::of_upgrade(running).has(Feature::Repairs) && running.phase != Phase::Finalizing
            };
            let Some(transaction) = state.running().filter(is_open).filter(|_| mesh.is_current()) else {
                node.sightings.lock().unreported_restart = None;
                continue;
            };
            let round = Round { failures: self, node, mesh, driver, upkeep, transaction };
            round.report_served_history().await;
            report_restart(node, mesh, transaction).await;
            round.report_withheld_syncs().await;
            round.report_outage().await;
            let is_awaited =
                |revival: &&Revival| revival.chosen.is_none() || !revival.copies.contains_key(&node.name);
            if let Some(revival) = transaction.revival_of(&node.name).filter(is_awaited) {
                if round.is_clock_settled(&mut lacks_clocks_since).await {
                    round.report_copy(revival).await;
                }
            } else {
                lacks_clocks_since = None;
            }
            round.report_lost_copy().await;
            round.keep_copy().await;
            round.take_over(&mut takeover_at).await;
            round.repair_takeover().await;
        }
    }
}

impl Round<'_> {
    async fn report(&self, report: ServerReport) -> bool {
        report_server(self.node, self.mesh, self.transaction, report).await
    }

    /// Records the master's replication history for a later election, even if that server has failed since the poll.
    async fn report_served_history(&self) {
        let Self { node, mesh, transaction, .. } = self;
        let seen = node.sightings.lock().served.clone();
        let news = seen.filter(|(id, served)| *id == transaction.id && served.is_news(transaction));
        if let Some(((_, served), master)) = news.zip(transaction.topology.master()) {
            report_about(master, mesh, transaction, ServerReport::Served(served)).await;
        }
    }

    async fn report_outage(&self) {
        if self.is_own_restart() {
            return;
        }
        let outage = self.outage().await;
        let is_news = outage != self.transaction.outage_of(&self.node.name);
        if is_news && (outage.is_some() || !self.is_still_fenced().await) && !self.is_own_restart() {
            self.report(ServerReport::Outage(outage)).await;
        }
    }

    /// Returns whether a revival has stopped the server, and it is still down. If it had only just come back, the polls show no
    /// outage yet.
    async fn is_still_fenced(&self) -> bool {
        let is_fenced = |running: &Transaction| {
            running.repairs().is_some_and(|repairs| repairs.fenced.contains(&self.node.name))
        };
        self.upkeep.presence().await == Presence::Gone && self.mesh.state().running().is_some_and(is_fenced)
    }

    /// Returns whether the server may be down because of this node's own steps, which then also bring it back.
    fn is_own_restart(&self) -> bool {
        let state = self.mesh.state();
        let Some(running) = state.running() else { return true };
        let name = &self.node.name;
        // A server that a manager has promoted in the middle of its restart is nobody's to bring back.
        let is_elected = !running.keeps_role(name);
        // A revival suspends the steps until it has chosen a copy. Without one, no step promotes a server that has started as a replica.
        let is_stranded = match running.revival_of(name) {
            Some(revival) => revival.chosen.is_none(),
            None => self.node.sightings.lock().demoted_since.is_some(),
        };
        let is_left_alone = running.topology.is_master(name) && (is_elected || is_stranded);
        self.failures.is_stopping.load(Relaxed) || running.keeps_down(name) && !is_left_alone
    }

    async fn outage(&self) -> Option<ServerOutage> {
        let sightings = self.node.sightings.lock().clone();
        let now = self.node.clock.uptime();
        let lasted =
            |since: Option<Duration>| since.map_or(Duration::ZERO, |since| now.saturating_sub(since));
        let is_master = self.transaction.topology.is_master(&self.node.name);
        if lasted(sightings.absent_since) >= DOWN_AFTER {
            match self.upkeep.presence().await {
                Presence::Gone => return Some(ServerOutage::Down),
                Presence::Hangs if lasted(sightings.absent_since) >= HUNG_AFTER => {
                    return Some(ServerOutage::Hung);
                }
                Presence::Hangs | Presence::Unknown => return None,
                Presence::Answers => {
                    let own = self.node.query_status(self.driver, &self.node.name).await?;
                    if own.loading {
                        // A replica also loads in a full sync.
                        return (own.is_master || sightings.is_other_process(&own))
                            .then_some(ServerOutage::Down);
                    }
                }
            }
        }
        if lasted(sightings.demoted_since) >= DEMOTED_AFTER {
            return is_master.then_some(ServerOutage::Demoted);
        }
        // A failover may have replaced this master, which the agreed state is about to show.
        let is_reported = self.is_reported_as_failing();
        if sightings.demoted_since.is_some() && !is_reported {
            return None;
        }
        if is_master && self.is_depleted() {
            return Some(ServerOutage::Failing);
        }
        // The restart that a revival has scheduled resets the count of restarts, which is no recovery.
        let is_being_cured = is_reported
            && self.transaction.is_changing(&self.node.name)
            && self.transaction.revival_of(&self.node.name).is_some_and(|revival| revival.chosen.is_some());
        let is_failing = is_being_cured || sightings.keeps_restarting(now) || self.blocks_rollback();
        let runs_new = self.has_new_release() && self.is_changed();
        let is_curable = || self.obstacle().is_none();
        (is_master && runs_new && is_failing && is_curable()).then_some(ServerOutage::Failing)
    }

    /// Returns whether the server has served with the new release. It can do so before its last step, after a manager's promotion or
    /// an interrupted restart in place. A one-way master can't be taken back from there.
    fn has_new_release(&self) -> bool {
        let Self { node, transaction, .. } = self;
        let release = node.sightings.lock().last.as_ref().and_then(|(own, _)| node.release_of(own));
        let is_one_way = transaction.strategy.master_restart.is_some_and(|restart| restart.is_one_way);
        let is_early = !is_one_way && release.is_some_and(|release| release.belongs_to(&transaction.to));
        node.has_served(transaction) || is_early
    }

    fn is_reported_as_failing(&self) -> bool {
        self.transaction.outage_of(&self.node.name) == Some(ServerOutage::Failing)
    }

    fn is_changed(&self) -> bool {
        self.transaction.nodes.get(&self.node.name).is_some_and(|node| node.touched)
    }

    /// Returns whether this master's failing saves hold up the steps in its shard, and its log would allow a restart without one.
    fn blocks_rollback(&self) -> bool {
        let Transaction { topology, pending, .. } = self.transaction;
        let is_in_shard = |node: &PeerName| topology.master_of(node) == Some(&self.node.name);
        // The gates of the other shards wait for that too.
        let lacks_replica = topology.members.iter().any(|(node, view)| is_in_shard(node) && !view.in_sync);
        let is_stalled = pending.iter().any(|pending| {
            let Action { node, id, .. } = &pending.action;
            let is_slow = id.attempt > 1 || pending.asked_at.after(STALLED_AFTER) <= self.mesh.now();
            is_slow && (lacks_replica || is_in_shard(node))
        });
        // The revival withdraws that step.
        let is_reported = self.is_reported_as_failing();
        let is_idle = pending.is_empty() || self.transaction.paused.is_some();
        let cannot_save =
            self.upkeep.last_known().is_some_and(|known| known.fails_to_save && known.has_current_log);
        is_rolling_back(self.transaction) && cannot_save && (is_stalled || is_reported || is_idle)
    }

    /// Returns whether this sidecar has caught up with the clocks in its shard, or has waited long enough. Its copy would otherwise
    /// look older than it is.
    async fn is_clock_settled(&self, lacks_clocks_since: &mut Option<Duration>) -> bool {
        let has_caught_up = self.mesh.catch_up_with_shard(self.transaction).await;
        let now = self.node.clock.uptime();
        has_caught_up || now.saturating_sub(*lacks_clocks_since.get_or_insert(now)) >= CLOCKS_WAIT_MAX
    }

    async fn report_copy(&self, revival: &Revival) {
        let is_cleared = self.has_cleared_obstacle(revival);
        if self.has_described_files(revival) && !is_cleared {
            return;
        }
        let Ok(_no_step) = self.failures.step.try_lock() else { return };
        let Some(copy) = self.describe_copy(revival).await else { return };
        // The times are derived from ages, so they vary a little.
        let essence = |copy: &DataCopy| {
            (copy.source, copy.position.clone(), copy.run.clone(), copy.is_current, copy.is_hung)
        };
        if is_cleared || revival.copies.get(&self.node.name).map(essence) != Some(essence(&copy)) {
            self.report(ServerReport::Copy { revival: revival.number, copy: Box::new(copy) }).await;
        }
    }

    /// Has the copies compared again if this node's was chosen, and its server has restarted without it before its promotion, or
    /// has synced from a master that a sharded cluster has elected meanwhile.
    async fn report_lost_copy(&self) {
        let Self { node, driver, transaction, .. } = self;
        let Some(revival) =
            transaction.revival_of(&node.name).filter(|_| transaction.is_due_for_promotion(&node.name))
        else {
            return;
        };
        let own = node.query_status(*driver, &node.name).await;
        let Some(own) = own.filter(|own| !own.is_master && !own.loading) else { return };
        let has_other_master = own.link_up && transaction.topology.has_shards();
        if has_other_master || revival.has_lost_chosen_copy(own.run_id.as_deref()) {
            self.report(ServerReport::CopyChanged { revival: revival.number }).await;
        } else if let Some(run) = own.run_id.filter(|_| revival.awaits_loader()) {
            self.report(ServerReport::Loaded { revival: revival.number, run }).await;
        }
    }

    /// Keeps a running server's data if it may be newer than the chosen copy, because the server will sync from that.
    async fn keep_copy(&self) {
        let Self { node, upkeep, transaction, .. } = self;
        if !transaction.running_copies_to_keep(&node.name).contains(&&node.name) {
            return;
        }
        let has_failed = transaction.repairs().is_some_and(|repairs| repairs.unkept.contains_key(&node.name));
        if has_failed {
            return;
        }
        let Ok(_no_step) = self.failures.step.try_lock() else { return };
        let kept = files::keep_running(node, *upkeep, transaction).await.map(Some);
        // The files of a server that has just crashed are kept by its next step.
        if kept.is_err() && upkeep.presence().await == Presence::Gone {
            return;
        }
        self.report(kept.map_or_else(ServerReport::CannotKeep, ServerReport::KeptFiles)).await;
    }

    /// Has a sharded cluster promote this node's server once it serves the chosen copy. Elsewhere, the role loop does that.
    async fn take_over(&self, requested_at: &mut Option<Duration>) {
        let Self { node, mesh, driver, transaction, .. } = self;
        let is_due = transaction.topology.has_shards() && transaction.is_due_for_promotion(&node.name);
        let observed_at = node.clock.uptime();
        let Some(cluster) = driver.cluster().filter(|_| is_due) else { return };
        if requested_at.is_some_and(|at| observed_at.saturating_sub(at) < TAKEOVER_PERIOD) {
            return;
        }
        let Some(own) = node.query_status(*driver, &node.name).await else { return };
        // A link means that the shard has a master again.
        if own.is_master || own.link_up || own.loading {
            return;
        }
        if transaction
            .revival_of(&node.name)
            .is_some_and(|revival| revival.has_lost_chosen_copy(own.run_id.as_deref()))
        {
            return;
        }
        let is_confirmed = mesh.propose(Entry::Tick { at: mesh.now() }).await.is_ok()
            && mesh.state().running().is_some_and(|running| running.is_due_for_promotion(&node.name));
        if is_confirmed && node.is_within_lease(observed_at) {
            *requested_at = Some(observed_at);
            if let Some(Err(error)) = node.clock.timeout(TIMERS.lease, cluster.take_over()).await {
                tracing::warn!(%error, "the server can't take over from its failed master yet");
            }
        }
    }

    /// Completes this server's takeover from a failed master, if a sharded cluster can't because of a switchover's election.
    async fn repair_takeover(&self) {
        let Self { node, upkeep, transaction, .. } = self;
        let topology = &transaction.topology;
        let is_master = node.sightings.lock().last.as_ref().is_some_and(|(own, _)| own.is_master);
        let may_be_needed = if is_master {
            // The former master has left the shard in this server's view, so any silent node may be that one.
            topology.members.values().any(|member| !member.reachable)
        } else {
            // A master that has returned stays marked as failed for a while. In a revival, that decides on the successor.
            let is_standby = transaction.facts().is_some_and(|facts| facts.standbys.contains_key(&node.name));
            let misses_master =
                topology.master_of(&node.name).is_some_and(|master| !topology.answers(master));
            (is_standby || misses_master) && transaction.revival_of(&node.name).is_none()
        };
        if !(topology.has_shards() && may_be_needed) {
            return;
        }
        if let Err(error) = upkeep.repair_takeover().await {
            tracing::debug!(%error, "cannot check whether this node's server is kept from replacing a master");
        }
    }

    fn old_store(&self) -> Option<OldStore> {
        OldStore::read(&self.node.config().state.dir, self.transaction.id)
    }

    /// Returns the release that this node returns to.
    fn goal(&self) -> Generation {
        self.transaction.original(&self.node.name)
    }
}

/// Reports a restart of the master that the polls have shown. Returns whether the mesh knows of all such restarts.
pub(crate) async fn report_restart(node: &Node, mesh: &Mesh, transaction: &Transaction) -> bool {
    let Some(restart) = node.sightings.lock().unreported_restart else { return true };
    let is_known = transaction.repairs().is_none_or(|repairs| repairs.restarted_masters.contains(&node.name));
    let is_reported = is_known || report_server(node, mesh, transaction, ServerReport::Restarted).await;
    if is_reported {
        node.sightings.lock().unreported_restart.take_if(|latest| *latest == restart);
    }
    is_reported
}

/// Returns whether the mesh has recorded the report.
pub(crate) async fn report_server(
    node: &Node,
    mesh: &Mesh,
    transaction: &Transaction,
    report: ServerReport,
) -> bool {
    report_about(&node.name, mesh, transaction, report).await
}

/// Like [`report_server`], for the server of any node.
pub(crate) async fn report_about(
    node: &PeerName,
    mesh: &Mesh,
    transaction: &Transaction,
    report: ServerReport,
) -> bool {
    let entry = Proposal::Server { transaction: transaction.id, node: node.clone(), report };
    mesh.propose(entry).await == Ok(EntryResponse::Done)
}
