//! The stop step. Immediately before it stops the server, it observes the cluster and checks the [`preconditions`].

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use segue_api::{cause_code::CauseCode, code::Code, upgrade::NodeProblem};
use segue_core::PeerName;
use segue_store::{
    cause::{Cause, DriverError, StepError},
    driver::StoreStatus,
};
use segue_upgrade::{
    journal::Measurement,
    rollback::queries::RepairQueries,
    state::{EntryResponse, proposal::Proposal},
    steps::{Generation, Step},
    transaction::{Phase, Transaction},
};

use super::{StepContext, StepRun};
use crate::{
    checks::preconditions::{self, Act, Master, Quorum, Stop},
    routes,
};

/// The wait before a stop from which the journal records when that wait ended.
const NOTICEABLE_WAIT: Duration = Duration::from_secs(1);

impl StepContext<'_> {
    pub(super) async fn stop_store(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let stopped = self.try_stop(run).await;
        if matches!(stopped, Err(StepError::Failed(_))) {
            self.withdraw_stop(run).await;
        }
        stopped
    }

    async fn try_stop(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let first_tried_at = *run.stop_tried_at.get_or_insert(self.node.clock.now());
        if let Some(revival) = self.transaction.revival_of(&self.node.name) {
            self.account_for_last_run();
            return self.stop_for_revival(revival, run).await;
        }
        self.mesh.yield_leadership().await;
        if !run.hook_done {
            self.check_role_has_moved()?;
            let overridden = match self.driver.status().await {
                Ok(own) => self.await_clearance(own, run).await?,
                Err(_) => self.await_clearance_in_silence(run).await?,
            };
            run.output.extend(overridden.iter().map(|cause| format!("stopping the server although {cause}")));
            // The step may have begun under an earlier process of this sidecar.
            let waited = self.node.clock.since(first_tried_at).max(self.time_waited(run.action));
            self.run_stop_hook(waited, run).await?;
        }
        match self.driver.status().await {
            Ok(own) if run.stopped_run.is_some() && own.run_id != run.stopped_run => {
                Err(StepError::Failed(Cause::RunsAgain(self.node.name.clone())))
            }
            Ok(_) => Err(StepError::NotYet(Cause::StillRuns)),
            Err(_) => self.keep_newer_files(run).await,
        }
    }

    /// Keeps the server's next start from being reported as a crash, because the revival records what that has cost.
    fn account_for_last_run(&self) {
        let mut sightings = self.node.sightings.lock();
        sightings.accounted_run = sightings.last_run();
    }

    /// Stops the server. It was in service while the step `waited`, so the journal then gets the moment at which that ended.
    async fn run_stop_hook(&self, waited: Duration, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let began_at = self.node.clock.now();
        if run.silent_since.is_none() {
            self.steps.absence.begin(began_at);
            self.node.sightings.lock().accounted_run.clone_from(&run.stopped_run);
        }
        self.run_stop(run).await?;
        if waited >= NOTICEABLE_WAIT && run.silent_since.is_none() {
            let ms = self.node.clock.since(began_at).as_millis().try_into().unwrap_or(u64::MAX);
            self.mesh.journal(Measurement::Stopped { ms }).await;
        }
        Ok(())
    }

    /// Records in the agreed state that this node is about to be changed. Until then, a failure leaves nothing to undo.
    pub(super) async fn touch(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        run.is_undoable = true;
        let state = self.mesh.state();
        let is_recorded = |running: &Transaction| {
            // A node that a rollback has restored no longer counts as changed, so a second stop must be recorded too.
            let is_changed = running.nodes.get(&self.node.name).is_some_and(|node| node.touched);
            match running.repairs() {
                // The upgrade has changed the node already, but `abort` may still cancel this stop.
                Some(repairs) if matches!(running.phase, Phase::RollingBack { .. }) => {
                    is_changed && repairs.stopping.contains(&self.node.name)
                }
                _ => is_changed,
            }
        };
        if state.running().is_some_and(is_recorded) {
            return Ok(());
        }
        if self.mesh.propose(Proposal::Touch { stop: run.action.id }).await == Ok(EntryResponse::Done) {
            return Ok(());
        }
        Err(StepError::waits(CauseCode::AWAITING_MESH, "the other sidecars have not confirmed the stop"))
    }

    fn check_role_has_moved(&self) -> Result<(), StepError> {
        if self.transaction.topology.is_master(&self.node.name) && !self.keeps_role() {
            return Err(StepError::Failed(Cause::StillMaster(self.node.name.clone())));
        }
        Ok(())
    }

    /// Refuses to take back a master that something else has started with the new release, if its hooks can't convert the data.
    fn check_one_way(&self, own: &StoreStatus) -> Result<(), StepError> {
        let Transaction { strategy, from, to, .. } = &self.transaction;
        let is_one_way =
            self.keeps_role() && strategy.master_restart.is_some_and(|restart| restart.is_one_way);
        let returns = self.node.target_generation(&self.transaction) == Generation::Old;
        let serves_new = !own.loading && self.check_release(own, Generation::New).is_ok();
        if !(is_one_way && returns && serves_new) {
            return Ok(());
        }
        let why = format!(
            "the server has been started with {to}, and {from} can't read what clients have written since; to give that up, stop it \
             yourself and run segue upgrade resume"
        );
        Err(StepError::fails(CauseCode::ONLY_COPY, why))
    }

    /// Prepares to stop the running server, and succeeds once its preconditions hold. Returns the overridden objections.
    async fn await_clearance(
        &self,
        own: StoreStatus,
        run: &mut StepRun<'_>,
    ) -> Result<Vec<Cause>, StepError> {
        run.silent_since = None;
        self.check_still_failed(&own, run)?;
        self.check_one_way(&own)?;
        self.await_kept_writes(&own)?;
        run.may_be_ahead = self.may_be_ahead(Some(&own)).await;
        if self.has_begun_stop(run) {
            self.record_stop(None);
        }
        if self.mesh.state().running().is_some_and(|running| running.is_gate_outdated(run.action)) {
            self.repeat_gate(run).await;
            return Err(StepError::waits(
                Code::GateNode,
                "another node has stopped answering, so the health checks are repeated",
            ));
        }
        if !run.stop_prepared {
            self.steps.routes.await_probes().await;
            // Preparing restores the size of the backlog. Before 7.0, that empties it, so no replica may still depend on it.
            self.check_preconditions(run).await?;
            self.check_only_copy().await.map_err(StepError::Failed)?;
            run.stopped_run.clone_from(&own.run_id);
            self.prepare_stop(&own, run).await?;
            run.stop_prepared = true;
        }
        self.check_shards(run.step).await?;
        if self.has_gained_slots() {
            return Err(StepError::fails(
                Code::WrongRole,
                "this master has got slots since the upgrade began: move them away again",
            ));
        }
        if self.paused_stop().is_none() {
            self.touch(run).await?;
        }
        let overridden = self.check_preconditions(run).await?;
        self.kill_if_stuck_rewriting(&own, run).await?;
        self.kill_if_unable_to_exit(&own, run).await?;
        Ok(overridden)
    }

    /// Returns whether the server was to be restarted in place as a master without slots, and now has some.
    fn has_gained_slots(&self) -> bool {
        self.keeps_role()
            && self.transaction.topology.has_shards()
            && self.driver.cluster().is_some_and(|cluster| !cluster.empty_masters().contains(&self.node.name))
    }

    /// Succeeds once a server that doesn't answer may be stopped. It may only be busy, so its master is protected for a while.
    async fn await_clearance_in_silence(&self, run: &mut StepRun<'_>) -> Result<Vec<Cause>, StepError> {
        let silent_for = self.duration_of(true, &mut run.silent_since);
        let is_lasting = preconditions::is_lasting(silent_for, self.transaction.strategy.step_time_max);
        // A crashed server is restarted by its service manager, but one that this step has stopped only by the next steps.
        let stays_down = is_lasting && self.has_begun_stop(run);
        if self.is_early(run.action) && !stays_down {
            self.await_return().await?;
        }
        self.check_only_copy().await.map_err(StepError::NotYet)?;
        self.check_abandoned_files().map_err(StepError::Failed)?;
        self.touch(run).await?;
        let has_failed = self.repairs_servers() && self.transaction.outage_of(&self.node.name).is_some();
        if has_failed || run.action.step == Step::Stop && !self.has_begun_stop(run) {
            run.may_be_ahead = self.may_be_ahead(None).await;
        }
        self.kill_if_hung(run).await?;
        if is_lasting || has_failed {
            return Ok(Vec::new());
        }
        let observed_at = self.node.clock.uptime();
        let master = self.observe_master().await.map(|master| Master { followers: None, ..master });
        self.permit_stop(Stop { master, ..Stop::default() }, observed_at, run).await
    }

    /// Returns whether an earlier attempt at this step, possibly by another process of this sidecar, has begun to stop the replica.
    fn has_begun_stop(&self, run: &StepRun<'_>) -> bool {
        self.old_store().is_some_and(|old| old.is_stopped_by(run.action.id))
    }

    async fn check_preconditions(&self, run: &mut StepRun<'_>) -> Result<Vec<Cause>, StepError> {
        let Self { driver, transaction, .. } = self;
        // The servers are observed last, because the hook must run within the lease.
        let misled_clients = self.master_hook_obstacle().await;
        let observed_at = self.node.clock.uptime();
        let own = driver.status().await?;
        let master = self.observe_master().await;
        // Where a gate precedes the stop, that gate waits for the link.
        let is_interrupted = !own.link_up && !transaction.may_repeat_gate(run.action);
        let outdated_manager = driver
            .managers()
            .known()
            .into_iter()
            .find(|manager| manager.names_own_store && !self.keeps_role());
        let stop = Stop {
            is_rolling_back: matches!(transaction.phase, Phase::RollingBack { .. }),
            is_unexpected_master: own.is_master && !self.keeps_role(),
            is_saving: own.is_saving && !self.is_stuck_rewriting(&own),
            interrupted_for: self.duration_of(is_interrupted, &mut run.unlinked_since),
            outdated_manager: outdated_manager.map(|manager| manager.description),
            needed_manager: driver.managers().needed(),
            misled_clients,
            // A rollback may be the repair, and elsewhere a gate has just passed.
            broken_route: self
                .mesh
                .state()
                .running()
                .filter(|running| running.may_repeat_gate(run.action))
                .and_then(routes::obstacle),
            master,
        };
        self.permit_stop(stop, observed_at, run).await
    }

    /// Checks the master's status report to see whether its `master_moved` hook has succeeded. If it hasn't, returns the reason
    /// to keep waiting.
    async fn master_hook_obstacle(&self) -> Option<Cause> {
        let Self { driver, upgrade, transaction, .. } = self;
        let master =
            transaction.topology.master_of(&self.node.name).filter(|master| **master != self.node.name)?;
        let report = match self.mesh.report_of(master).await {
            Ok(report) => report.unwrap_or_default(),
            Err(cause) => return Some(cause),
        };
        let why = match report.problems.iter().find(|problem| problem.reason == NodeProblem::CLIENTS_MISLED) {
            Some(problem) => problem.detail.clone(),
            // Only a report from after the move tells that there is no problem. Each promotion begins another replication ID.
            None if transaction.topology.master_moves > 0 && upgrade.hooks.master_moved.is_some() => {
                let now = driver.status_of(&self.node.store_of(master)?).await.ok();
                let reported = report.store.as_ref().filter(|store| store.is_master).zip(now);
                let is_old = reported
                    .is_none_or(|(reported, now)| !reported.position().shares_history(&now.position()));
                is_old.then(|| "its sidecar has not reported yet on the hook master_moved".to_owned())?
            }
            None => return None,
        };
        Some(Cause::ClientsMisled { master: master.clone(), why })
    }

    async fn permit_stop(
        &self,
        stop: Stop,
        observed_at: Duration,
        run: &StepRun<'_>,
    ) -> Result<Vec<Cause>, StepError> {
        let permitted =
            preconditions::permit(Act::Stop(stop), &self.transaction, self.time_waited(run.action));
        if let Err(StepError::NotYet(cause)) = &permitted {
            self.leave_to_gate(cause, run).await;
        } else if !self.node.is_within_lease(observed_at) {
            return Err(StepError::waits(CauseCode::SIDECAR_SLOW, "observing the servers took too long"));
        }
        permitted
    }

    /// Returns for how long a condition has held at every observation. `since` keeps the time of the first.
    fn duration_of(&self, holds: bool, since: &mut Option<Instant>) -> Duration {
        if !holds {
            *since = None;
            return Duration::ZERO;
        }
        self.node.clock.since(*since.get_or_insert(self.node.clock.now()))
    }

    /// Returns to the node's gate if a cause persists that the gate checks too. A stop that times out would take the node back,
    /// whereas a gate pauses the upgrade.
    async fn leave_to_gate(&self, cause: &Cause, run: &StepRun<'_>) {
        let gated = [CauseCode::MIN_REPLICAS, CauseCode::ROUTE_BROKEN, Code::GateManager.into()];
        if cause.any_code().is_some_and(|code| gated.contains(&code))
            && (!self.is_early(run.action) || self.transaction.paused.is_some())
            && run.silent_since.is_none()
            && self.transaction.may_repeat_gate(run.action)
        {
            self.repeat_gate(run).await;
        }
    }

    async fn repeat_gate(&self, run: &StepRun<'_>) {
        let _logged = self.mesh.propose(Proposal::RepeatGate { stop: run.action.id }).await;
    }

    async fn observe_master(&self) -> Option<Master> {
        let Self { driver, transaction, .. } = self;
        let node = transaction
            .topology
            .master_of(&self.node.name)
            .filter(|master| self.node.store_of(master).is_some())?;
        let status = self
            .node
            .query_status(*driver, node)
            .await
            .filter(|status| status.is_master && !transaction.is_held(node));
        let quorum = if status.is_some() {
            self.quorum_without_batch(node).await
        } else {
            Err(DriverError::NotYet("it isn't serving".to_owned()))
        };
        let mut master = Master { node: node.clone(), is_missing: false, followers: None, quorum };
        // A master that is restarted in place is never replaced, so no replica has to stay available for that.
        if transaction.strategy.master_restart.is_none() {
            master.is_missing = status.is_none();
            master.followers =
                status.and_then(|status| status.followers).zip(self.expected_followers(transaction, node));
        }
        Some(master)
    }

    /// Returns how many replicas should receive the master's stream, or `None` if all of them are being restarted.
    fn expected_followers(&self, transaction: &Transaction, master: &PeerName) -> Option<usize> {
        let stays = |node: &&PeerName| transaction.topology.answers(node) && !transaction.is_changing(node);
        let staying = direct_replicas(transaction, master).filter(stays).count();
        // The master's count includes this server, unless only its upgrade can link it again.
        let own = &self.node.name;
        let is_counted = transaction.upstream_of(own) == Some(master) && !transaction.is_stranded(own);
        (staying > 0).then_some(staying + usize::from(is_counted))
    }

    /// Queries the master's quorum, and deducts the replicas of the current batch, which may all stop at the same moment. A
    /// chained replica has no effect on it.
    pub(super) async fn quorum_without_batch(&self, master: &PeerName) -> Result<Quorum, DriverError> {
        let Self { driver, transaction, .. } = self;
        if transaction.upstream_of(&self.node.name) != Some(master) {
            return Ok(Quorum::default());
        }
        let quorum = driver.write_quorum(self.node.store_of(master).as_ref()).await?;
        if quorum.needed == 0 {
            return Ok(Quorum::default());
        }
        // A replica that is being stopped may have been counted just before it went silent.
        let may_be_counted = async |node: &PeerName| match self.node.query_status(*driver, node).await {
            Some(status) => status.link_up,
            None => !transaction.keeps_down(node),
        };
        let batch: Vec<_> =
            direct_replicas(transaction, master).filter(|node| transaction.is_changing(node)).collect();
        let counted = join_all(batch.into_iter().map(&may_be_counted)).await;
        Ok(Quorum::without(quorum, counted.into_iter().map(usize::from).sum()))
    }

    /// Makes the step wait if this node's server is down and the node recorded as master has become a replica. This node's server
    /// may have been promoted before it crashed, in which case it holds the latest writes.
    async fn await_return(&self) -> Result<(), StepError> {
        let master = self.transaction.topology.master_of(&self.node.name);
        let Some(master) = master.filter(|master| **master != self.node.name) else { return Ok(()) };
        match self.node.query_status(self.driver, master).await {
            Some(status) if !status.is_master => Err(StepError::waits(
                Code::StoreSilent,
                format!(
                    "the server is down and may have the latest writes, because {master} is no longer master"
                ),
            )),
            _ => Ok(()),
        }
    }
}

fn direct_replicas<'a>(
    transaction: &'a Transaction,
    master: &'a PeerName,
) -> impl Iterator<Item = &'a PeerName> {
    let shard = transaction.topology.shard_of(master);
    let members = transaction.topology.members.iter().filter(move |(_, member)| member.shard == shard);
    members
        .map(|(node, _)| node)
        .filter(move |node| *node != master && transaction.upstream_of(node) == Some(master))
}
