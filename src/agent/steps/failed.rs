//! What the steps do differently when servers have failed. A copy of the data is given up only while a master is seen to serve.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use segue_api::{cause_code::CauseCode, code::Code};
use segue_hosts::helper::{Task, WARNING};
use segue_store::{
    cause::{Cause, StepError},
    control::DataPlan,
    driver::StoreStatus,
    failure::{FileKind, KeepScope, Presence, StoredData},
    upkeep::{Adapter, Restart, Upkeep},
};
use segue_upgrade::{
    compat::{Feature, FormatRules},
    roles::{allows_revival, divergence},
    rollback::{
        outages::ServerReport,
        queries::RepairQueries,
        repairs::{ChosenCopy, CopySource, DataCopy, Revival, ServerOutage},
        revival::RevivalPart,
    },
    steps::{Step, Timestamp},
    transaction::Transaction,
};

use super::{StepContext, StepRun, old_store::OldStore};
use crate::{
    failures::{self, HUNG_AFTER, files},
    node::change::is_rolling_back,
    roles::keeping,
};

/// How long a master's writes stay paused if this sidecar dies just before it kills that server.
const KILL_TIME_MAX: Duration = Duration::from_secs(30);

fn recovering() -> StepError {
    StepError::waits(CauseCode::ROLES_UNSETTLED, "the server has come back by itself")
}

impl StepContext<'_> {
    pub(super) fn is_chosen(&self) -> bool {
        self.transaction.part_in_revival(&self.node.name) == Some(RevivalPart::Chosen)
    }

    /// Returns whether this is a rollback that repairs failed servers.
    pub(super) fn repairs_servers(&self) -> bool {
        is_rolling_back(&self.transaction) && FormatRules::of_upgrade(&self.transaction).has(Feature::Repairs)
    }

    /// Returns the status of this node's master if that is another server, and accepts writes.
    async fn serving_master(&self) -> Option<StoreStatus> {
        let Self { node, transaction, .. } = self;
        let master = transaction.topology.master_of(&node.name).filter(|master| **master != node.name)?;
        let status = node.query_status(self.driver, master).await?;
        (status.is_master && !status.loading && !transaction.is_held(master)).then_some(status)
    }

    /// Stops the failed master of a revival, or the server with the chosen copy.
    pub(super) async fn stop_for_revival(
        &self,
        revival: &Revival,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let Some(upkeep) = self.node.upkeep() else {
            return Err(StepError::failed("the driver can't do that"));
        };
        run.is_only_copy = self.is_chosen();
        if !run.hook_done {
            let needs_kill = self.prepare_revival_stop(revival, upkeep, run).await?;
            self.touch(run).await?;
            let is_serving = revival.copies.get(&self.node.name).is_some_and(DataCopy::is_serving);
            if needs_kill && is_serving && !self.is_chosen() {
                self.save_and_kill(upkeep, run).await?;
            } else if needs_kill {
                self.kill(upkeep, run).await?;
            }
            self.run_stop(run).await?;
        }
        match upkeep.presence().await {
            Presence::Gone => {}
            Presence::Answers => return Err(StepError::Failed(Cause::RunsAgain(self.node.name.clone()))),
            Presence::Hangs | Presence::Unknown => return Err(StepError::NotYet(Cause::StillRuns)),
        }
        if self.is_chosen() {
            self.check_chosen_files(revival, upkeep, run).await
        } else {
            self.check_replaced_files(revival, upkeep, run).await?;
            self.depose(upkeep, run).await
        }
    }

    /// Checks that the stopped master has left the snapshot that was compared. A supervisor may have started it just before the stop.
    async fn check_replaced_files(
        &self,
        revival: &Revival,
        upkeep: &dyn Upkeep,
        run: &StepRun<'_>,
    ) -> Result<(), StepError> {
        let compared = revival.copies.get(&self.node.name);
        let Some(compared) =
            compared.filter(|copy| copy.source == CopySource::Snapshot && run.action.step == Step::Stop)
        else {
            return Ok(());
        };
        match files::examine(self.node, upkeep, &self.transaction, self.old_store()).await {
            Ok(StoredData::Snapshot { position, .. }) if position != compared.position => {
                Err(self.withdraw_choice(revival, "the server has saved another snapshot meanwhile").await)
            }
            _ => Ok(()),
        }
    }

    /// Checks that the stopped server has left the copy that was chosen. It may have restarted without its data meanwhile.
    async fn check_chosen_files(
        &self,
        revival: &Revival,
        upkeep: &dyn Upkeep,
        run: &StepRun<'_>,
    ) -> Result<(), StepError> {
        // A later step that repeats the stop may have converted the files already.
        let Some(chosen) = revival.chosen.as_ref().filter(|_| run.action.step == Step::Stop) else {
            return Ok(());
        };
        let offset = |position: &Option<(String, u64)>| position.as_ref().map(|(_, offset)| *offset);
        let has_lost_data = match files::examine(self.node, upkeep, &self.transaction, self.old_store()).await
        {
            Ok(StoredData::Nothing) => chosen.copy.source != CopySource::Nothing,
            Ok(StoredData::Snapshot { position, .. }) => offset(&position) < offset(&chosen.copy.position),
            // The conversion reads the files, and the count after the start shows what is missing.
            Ok(StoredData::Log { .. } | StoredData::ReplacedLog { .. }) | Err(_) => false,
        };
        if !has_lost_data {
            self.record_least_keys(&chosen.copy);
            return Ok(());
        }
        Err(self.withdraw_choice(revival, "the server's files no longer have the chosen copy").await)
    }

    /// Examines the chosen files again if there were none, or if they were in doubt. The operator may have found the right ones.
    pub(super) async fn check_doubtful_choice(&self) -> Result<(), StepError> {
        let revival = self.transaction.revival_of(&self.node.name).filter(|_| self.is_chosen());
        let Some((revival, upkeep)) = revival.zip(self.node.upkeep()) else { return Ok(()) };
        let Some(ChosenCopy { copy, .. }) = &revival.chosen else { return Ok(()) };
        let was_empty = copy.source == CopySource::Nothing;
        let was_undated = copy.source == CopySource::Log && copy.written_at_ms.is_none();
        if !was_empty && !was_undated {
            return Ok(());
        }
        let waiver = CauseCode::DATA_MISSING;
        match files::examine(self.node, upkeep, &self.transaction, self.old_store()).await {
            Ok(StoredData::Nothing) | Err(_) => Ok(()),
            Ok(_) if was_empty => {
                Err(self.withdraw_choice(revival, "the server has data files after all").await)
            }
            Ok(StoredData::ReplacedLog { part }) if !self.transaction.waives(waiver.clone()) => {
                let why = format!(
                    "the server has logged its last writes to {part}, which its directory lacks, so its dir was probably changed: \
                     find that file, put the right dir into the server's config, and run segue upgrade resume; or accept the loss with \
                     segue upgrade waive {waiver}"
                );
                Err(StepError::fails(waiver, why))
            }
            Ok(_) => Ok(()),
        }
    }

    /// Has the copies compared again, and returns the error with which the step waits for that.
    async fn withdraw_choice(&self, revival: &Revival, why: &str) -> StepError {
        let report = ServerReport::CopyChanged { revival: revival.number };
        failures::report_server(self.node, self.mesh, &self.transaction, report).await;
        StepError::waits(CauseCode::NEWEST_COPY, why)
    }

    /// Keeps the stopped master from starting as one, because another server is about to replace it.
    async fn depose(&self, upkeep: &dyn Upkeep, run: &mut StepRun<'_>) -> Result<(), StepError> {
        self.steps.roles.file.forget();
        let generation = self.node.target_generation(&self.transaction);
        if self.upgrade.hooks.start.is_built_in() {
            return self.run_task(Task::Depose, generation, run).await;
        }
        if !self.node.saves_roles() {
            return Ok(());
        }
        let deposed = match self.old_store() {
            _ if self.upgrade.host.is_some() => self.run_task(Task::Depose, generation, run).await,
            // A node of a sharded cluster learns its role from the others.
            _ if self.transaction.topology.has_shards() => Ok(()),
            Some(OldStore { config_file: Some(file), settings, .. }) => {
                upkeep.depose(&file, &settings).await.map_err(StepError::from)
            }
            _ => Ok(()),
        };
        // The operator's hook may set the role in another way, and the role loop demotes a second master.
        if let Err(error) = deposed {
            run.output.push(format!("{WARNING}the server's config still starts it as a master: {error}"));
        }
        Ok(())
    }

    /// Checks that stopping the server loses nothing beyond what the revival has accepted. Returns whether it has to be killed.
    async fn prepare_revival_stop(
        &self,
        revival: &Revival,
        upkeep: &dyn Upkeep,
        run: &mut StepRun<'_>,
    ) -> Result<bool, StepError> {
        let is_failed_master = revival.master == self.node.name;
        let has_log = upkeep.last_known().is_some_and(|known| known.has_current_log);
        let chosen = revival.chosen.as_ref().filter(|_| self.is_chosen());
        let needs_memory = chosen.is_some_and(|chosen| chosen.copy.source == CopySource::Memory)
            && !has_log
            && run.action.step == Step::Stop;
        let presence = upkeep.presence().await;
        let is_choice_in_doubt =
            is_failed_master && run.action.step == Step::Stop && !(self.is_chosen() && has_log);
        if is_choice_in_doubt && presence != Presence::Answers && self.has_served_since_comparison(revival) {
            return Err(self.withdraw_choice(revival, "the server has accepted writes meanwhile").await);
        }
        let own = match presence {
            // A later step is repeating the stop of a server that may be promoted at any moment.
            Presence::Answers if chosen.is_some_and(|chosen| !chosen.copy.restarts) => {
                return Err(self.withdraw_choice(revival, "the server was chosen to serve as it is").await);
            }
            Presence::Answers => self.driver.status().await?,
            Presence::Gone if needs_memory => {
                return Err(self.withdraw_choice(revival, "the server has crashed meanwhile").await);
            }
            _ if needs_memory => {
                return Err(StepError::fails(Code::StoreSilent, "the server has failed meanwhile"));
            }
            Presence::Gone => return Ok(false),
            Presence::Hangs if has_log || !is_failed_master || revival.outage == ServerOutage::Hung => {
                return Ok(true);
            }
            Presence::Hangs | Presence::Unknown => {
                return Err(StepError::waits(Code::StoreSilent, "the server is running, but doesn't answer"));
            }
        };
        // It has acknowledged nothing, and hasn't changed its files.
        if own.loading {
            return Ok(true);
        }
        let is_failing = is_failed_master && revival.outage == ServerOutage::Failing;
        if own.is_master && !is_failing && run.action.step == Step::Stop {
            return Err(recovering());
        }
        let was_serving = revival.copies.get(&self.node.name).is_some_and(DataCopy::is_serving);
        if is_failing && own.is_master && !self.is_chosen() && !was_serving {
            return Err(self.withdraw_choice(revival, "the server accepts writes again").await);
        }
        if !self.is_chosen() || has_log && is_failing {
            return Ok(is_failing);
        }
        if self.must_kill_for_log(upkeep) {
            return Ok(true);
        }
        self.check_only_copy().await.map_err(StepError::Failed)?;
        run.stopped_run.clone_from(&own.run_id);
        self.prepare_stop(&own, run).await?;
        Ok(false)
    }

    /// Returns whether a server that runs on its chosen log again, after a failed conversion, can't write and so can't be stopped.
    /// Another attempt at that log is worthwhile once the operator has accepted losses.
    fn must_kill_for_log(&self, upkeep: &dyn Upkeep) -> bool {
        let known = upkeep.last_known().unwrap_or_default();
        let may_be_killed = known.has_current_log && known.fails_to_save
            || known.fails_to_append && self.transaction.waives(CauseCode::ONLY_COPY);
        may_be_killed && self.chosen_files() == Some(FileKind::Log) && self.transaction.accepts_losses()
    }

    /// Returns whether a supervisor has let the server accept writes since its files were compared, which its replicas may now have.
    fn has_served_since_comparison(&self, revival: &Revival) -> bool {
        let copy = revival.copies.get(&self.node.name).filter(|copy| copy.source != CopySource::Memory);
        let led_at = self.node.sightings.lock().led_at;
        let Some((copy, led_at)) = copy.zip(led_at) else { return false };
        let compared_at = Timestamp(revival.began_at_ms.max(copy.silent_since_ms.unwrap_or_default()));
        compared_at.after(self.node.clock.uptime().saturating_sub(led_at)) < self.mesh.now()
    }

    /// Kills a master whose copy is to be kept, once its files have every write. A failure of that must not hold up the revival.
    async fn save_and_kill(&self, upkeep: &dyn Upkeep, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let restart = Restart { to: None, adapter: Adapter::BuiltIn, accepts_losses: true, is_waived: true };
        // The server doesn't answer while it saves, which is no hang.
        self.steps.failures.is_stopping.store(true, Relaxed);
        let kill = Box::pin(self.kill(upkeep, run));
        self.node.while_saving(upkeep.stop_only_copy(&restart, KILL_TIME_MAX, kill)).await
    }

    async fn kill(&self, upkeep: &dyn Upkeep, run: &mut StepRun<'_>) -> Result<(), StepError> {
        self.steps.failures.is_stopping.store(true, Relaxed);
        files::kill(self.node, upkeep, &self.transaction).await.map_err(|why| {
            StepError::fails(
                Code::StoreSilent,
                format!("the server has failed, and can't be killed: {why}; kill it yourself"),
            )
        })?;
        run.output.push("killed the server, which had failed".to_owned());
        Ok(())
    }

    /// Waits for the withdrawal of a restart out of turn, if the server has come back since it failed.
    pub(super) fn check_still_failed(&self, own: &StoreStatus, run: &StepRun<'_>) -> Result<(), StepError> {
        let is_out_of_turn = self.transaction.restarts_out_of_turn(&self.node.name);
        if is_out_of_turn && run.action.step == Step::Stop && !own.loading {
            Err(recovering())
        } else {
            Ok(())
        }
    }

    /// Kills a replica that hangs, because a stop would wait for it. Its master must be serving.
    pub(super) async fn kill_if_hung(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let Some(upkeep) = self.node.upkeep().filter(|_| self.repairs_servers() && !self.keeps_role()) else {
            return Ok(());
        };
        match upkeep.presence().await {
            Presence::Hangs => {}
            // Its repair is about to be withdrawn, and then no step would start it again.
            Presence::Answers if self.transaction.outage_of(&self.node.name).is_some() => {
                return Err(recovering());
            }
            _ => return Ok(()),
        }
        let absent_since = self.node.sightings.lock().absent_since;
        let is_hung =
            absent_since.is_some_and(|since| self.node.clock.uptime().saturating_sub(since) >= HUNG_AFTER);
        if !is_hung || self.serving_master().await.is_none() {
            return Err(StepError::waits(Code::StoreSilent, "the server is running, but doesn't answer"));
        }
        // A supervisor may start it again.
        self.check_master_would_stay().await?;
        self.kill(upkeep, run).await
    }

    /// Checks that a sharded cluster wouldn't return the slots to this node's server, and to the data that it starts with.
    async fn check_master_would_stay(&self) -> Result<(), StepError> {
        let Self { node, transaction: Transaction { topology, .. }, .. } = self;
        let master =
            topology.master_of(&node.name).filter(|master| topology.has_shards() && **master != node.name);
        let Some((upkeep, master)) = node.upkeep().zip(master.and_then(|it| node.store_of(it))) else {
            return Ok(());
        };
        match upkeep.objection_to_start(&master).await {
            Ok(Some(why)) => Err(StepError::waits(CauseCode::ROLES_UNSETTLED, why)),
            Err(error) if self.serving_master().await.is_some() => Err(error.into()),
            // The callers have their own rules for a master that doesn't serve.
            Ok(None) | Err(_) => Ok(()),
        }
    }

    /// Returns whether a replica that is being rolled back keeps failing at the rewrite that it must finish before it exits. Its
    /// link shows that the master has its data.
    pub(super) fn is_stuck_rewriting(&self, own: &StoreStatus) -> bool {
        let known = self.node.upkeep().and_then(|upkeep| upkeep.last_known());
        let is_stuck = own.is_saving && known.is_some_and(|known| known.fails_to_rewrite);
        is_stuck && own.link_up && self.repairs_servers()
    }

    pub(super) async fn kill_if_stuck_rewriting(
        &self,
        own: &StoreStatus,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let Some(upkeep) = self.node.upkeep().filter(|_| self.is_stuck_rewriting(own)) else { return Ok(()) };
        run.output
            .push("the replica can't rewrite its append-only file, and would refuse to exit".to_owned());
        self.kill(upkeep, run).await
    }

    /// Kills a replica that can't save, and has no link. It would refuse to exit, and its saves may be why it can't sync. The host's
    /// helper kills only a replica that has its link, because it has no other proof that the master has the data.
    pub(super) async fn kill_if_unable_to_exit(
        &self,
        own: &StoreStatus,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let Some(upkeep) = self.node.upkeep().filter(|_| self.repairs_servers()) else { return Ok(()) };
        // A save that has failed in a shutdown or a sync doesn't show in the server's status.
        let has_refused = run.action.id.attempt > 1;
        let cannot_save = has_refused || upkeep.last_known().is_some_and(|known| known.fails_to_save);
        if !cannot_save || own.is_master || own.link_up || self.keeps_role() {
            return Ok(());
        }
        let Some(master) = self.serving_master().await else { return Ok(()) };
        let is_included = self.node.sightings.lock().is_included_in(&master);
        let (history, offset) = (&own.replication_id, own.position().rank());
        let is_settled = divergence::are_writes_settled(&self.transaction, &self.node.name, history, offset);
        if !(is_included || is_settled) {
            return Ok(());
        }
        run.output.push("the replica has no link, and may refuse to exit".to_owned());
        self.kill(upkeep, run).await
    }

    /// Waits until the writes of a parked second master are kept, because a stop would destroy them, and only a running
    /// upgrade can waive that.
    pub(super) fn await_kept_writes(&self, own: &StoreStatus) -> Result<(), StepError> {
        let statuses = [(self.node.name.clone(), Some(own.clone()))].into();
        let view =
            self.steps.roles.view(&self.mesh.state(), self.node.clock.uptime(), (statuses, None), false);
        let Some(view) = view.filter(divergence::has_unkept_writes) else { return Ok(()) };
        let why = match keeping::unkept_writes(&view) {
            Some(problem) => problem.detail,
            None => {
                "the server was a second master, and the writes that it accepted are not kept yet".to_owned()
            }
        };
        Err(StepError::waits(CauseCode::UNKEPT_WRITES, why))
    }

    /// Returns whether the replica that is to be stopped may have writes that its master lacks. `own` is its status if it answers.
    pub(super) async fn may_be_ahead(&self, own: Option<&StoreStatus>) -> bool {
        let (Some(repairs), Some(master)) =
            (self.transaction.repairs(), self.transaction.topology.master_of(&self.node.name))
        else {
            return false;
        };
        let is_suspect = own.is_none_or(|own| !own.link_up && repairs.restarted_masters.contains(master));
        // A revival has compared the copies, and has listed those that may be newer.
        if !self.repairs_servers()
            || !is_suspect
            || *master == self.node.name
            || repairs.revived.contains_key(master)
        {
            return false;
        }
        let master = self.serving_master().await;
        master.is_some_and(|master| !self.node.sightings.lock().is_included_in(&master))
    }

    /// Keeps this node's files if they may have writes that the master lacks, before a step or a sync replaces them.
    pub(super) async fn keep_newer_files(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let is_listed =
            self.transaction.repairs().is_some_and(|all| all.files_to_keep.contains(&self.node.name));
        let Some(upkeep) = self.node.upkeep().filter(|_| is_listed || run.may_be_ahead) else {
            return Ok(());
        };
        if self.is_chosen() && !self.has_later_snapshot() {
            return Ok(());
        }
        let report = match run.kept_files.clone() {
            Some(report) => report,
            None => self.try_to_keep_files(upkeep, run).await?,
        };
        run.kept_files = Some(report.clone());
        self.report_kept_files(report).await?;
        run.may_be_ahead = false;
        Ok(())
    }

    async fn report_kept_files(&self, report: ServerReport) -> Result<(), StepError> {
        if failures::report_server(self.node, self.mesh, &self.transaction, report).await {
            return Ok(());
        }
        Err(StepError::waits(CauseCode::AWAITING_MESH, "the other sidecars don't know of the kept files yet"))
    }

    /// Reports a failed server's log that has given way to a snapshot which may lack its last writes. The evidence is on the disk,
    /// so it covers the sample hook too, and survives a restart of the sidecar.
    pub(super) async fn report_replaced_log(&self, run: &StepRun<'_>) -> Result<(), StepError> {
        let Some(upkeep) = self.node.upkeep().filter(|_| self.repairs_servers()) else { return Ok(()) };
        if run.has_final_save || !self.relies_on_own_files(run) {
            return Ok(());
        }
        let clues = self.old_store().map(|old| old.clues(self.node));
        match files::keep(self.node, upkeep, &self.transaction, clues, KeepScope::ReplacedLog).await {
            Ok(directory @ Some(_)) => self.report_kept_files(ServerReport::KeptFiles(directory)).await,
            // Files that can't be reached couldn't be examined either, which has put the result in doubt.
            Ok(None) | Err(_) => Ok(()),
        }
    }

    fn has_later_snapshot(&self) -> bool {
        let name = &self.node.name;
        let copy = self.transaction.revival_of(name).and_then(|revival| revival.copies.get(name));
        copy.is_some_and(|copy| copy.has_later_snapshot)
    }

    async fn try_to_keep_files(
        &self,
        upkeep: &dyn Upkeep,
        run: &mut StepRun<'_>,
    ) -> Result<ServerReport, StepError> {
        let clues = self.old_store().map(|old| old.clues(self.node));
        let scope = if self.is_chosen() { KeepScope::Snapshot } else { KeepScope::All };
        match files::keep(self.node, upkeep, &self.transaction, clues, scope).await {
            Ok(directory) => Ok(ServerReport::KeptFiles(directory)),
            // The chosen server would ignore that snapshot at any restart, so that mustn't prolong the outage.
            Err(why) if self.transaction.waives(CauseCode::ONLY_COPY) || self.is_chosen() => {
                run.output.push(format!("{WARNING}the server's files are not kept: {why}"));
                Ok(ServerReport::CannotKeep(why))
            }
            Err(why) => {
                let why = format!(
                    "the server's files may have writes that the master lacks, and can't be kept: {why}; copy them yourself, \
                     and run segue upgrade rollback --waive only-copy"
                );
                Err(StepError::fails(CauseCode::ONLY_COPY, why))
            }
        }
    }

    pub(super) async fn report_omissions(&self, run: &StepRun<'_>) -> Result<(), StepError> {
        let Some(originals) = run.originals.clone().filter(|_| self.repairs_servers()) else { return Ok(()) };
        if failures::report_server(self.node, self.mesh, &self.transaction, ServerReport::Omitted(originals))
            .await
        {
            return Ok(());
        }
        Err(StepError::waits(
            CauseCode::AWAITING_MESH,
            "the other sidecars don't know of the omitted content yet",
        ))
    }

    /// Finds out whether the files that are about to be adapted have the only copy, because no master could replace them.
    pub(super) async fn observe_other_copy(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        run.is_only_copy = self.is_chosen();
        if run.is_only_copy || self.keeps_role() || self.node.upkeep().is_none() {
            return Ok(());
        }
        let generation = self.node.target_generation(&self.transaction);
        if self.data_plan(generation) == DataPlan::Keep || self.serving_master().await.is_some() {
            return Ok(());
        }
        run.is_only_copy = true;
        let is_waived = self.transaction.waives(CauseCode::ONLY_COPY);
        if self.node.host.adapter(&self.upgrade.hooks.set_aside) == Adapter::OtherHook && !is_waived {
            let why = "no master answers, so the hook set_aside might discard the only copy: start the master, or else this server";
            return Err(StepError::waits(CauseCode::ONLY_COPY, why));
        }
        Ok(())
    }

    /// Checks that the start of the server makes neither a second master nor an outdated candidate for a failover.
    pub(super) async fn clear_start(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        (run.is_only_copy, run.is_left_to_failover) = (self.is_chosen(), false);
        if self.is_chosen() {
            if !self.transaction.running_copies_to_keep(&self.node.name).is_empty() {
                return Err(StepError::waits(
                    CauseCode::ONLY_COPY,
                    "the other servers are keeping their data",
                ));
            }
            // A sharded cluster lets no second master accept writes.
            let starts_as_master = self.keeps_role() && !self.transaction.topology.has_shards();
            if starts_as_master && !allows_revival(&self.steps.roles.observe(self.driver, None).await?) {
                return Err(StepError::waits(
                    CauseCode::ROLES_UNSETTLED,
                    "another server may be taking over as master",
                ));
            }
            return Ok(());
        }
        self.check_master_would_stay().await?;
        if !self.repairs_servers() || self.keeps_role() || self.serving_master().await.is_some() {
            return Ok(());
        }
        if !self.transaction.repairs().is_some_and(|repairs| repairs.accepts_older_copy) {
            let why = "the master doesn't answer, and a failover to this server would lose its newer writes: start the master or \
                       its sidecar, or run segue upgrade rollback --accept-losses";
            return Err(StepError::waits(CauseCode::ONLY_COPY, why));
        }
        run.is_only_copy = true;
        run.is_left_to_failover = !self.can_master_be_revived().await;
        Ok(())
    }

    /// Returns whether the server starts as a replica that may lack its newest data.
    fn may_start_stale(&self) -> bool {
        let generation = self.node.target_generation(&self.transaction);
        let may_lack_data = self.data_plan(generation) == DataPlan::SetAside
            || self.transaction.restarts_out_of_turn(&self.node.name);
        may_lack_data && !self.is_chosen() && !self.keeps_role()
    }

    /// Returns whether the sidecar of this node's master is there to begin a revival, which compares the copies.
    async fn can_master_be_revived(&self) -> bool {
        let Some(master) = self.transaction.topology.master_of(&self.node.name) else { return false };
        self.mesh.consensus.fetch_reports(Some(master)).await;
        self.mesh.idle_reports().iter().any(|received| received.is_fresh && received.node == *master)
    }

    /// Returns whether the built-in start is to keep managers from promoting the server, which then doesn't depend on the sidecar.
    pub(super) fn bars_at_start(&self, run: &StepRun<'_>) -> bool {
        let (Some(upkeep), Some(old)) = (self.node.upkeep(), self.old_store()) else { return false };
        self.may_start_stale()
            && !run.is_left_to_failover
            && upkeep.expect_bar(&old.settings).unwrap_or_else(|error| {
                tracing::warn!(%error, "a failover could promote the restarted server before it has synced");
                false
            })
    }

    /// Keeps managers from promoting a replica that a hook has started, until it has synced.
    pub(super) async fn bar_promotion(&self, own: &StoreStatus, run: &StepRun<'_>) {
        let is_due = self.may_start_stale() && !own.is_master && !own.link_up;
        let Some(upkeep) = self.node.upkeep().filter(|_| is_due) else { return };
        // The consent is to older data. The files may have been discarded while the master was still serving.
        let has_data =
            async || own.loading || upkeep.dataset(None).await.is_some_and(|dataset| dataset.keys > 0);
        if run.is_left_to_failover && has_data().await {
            return;
        }
        if let Err(error) = upkeep.bar_promotion().await {
            tracing::warn!(%error, "a failover could promote the restarted server before it has synced");
        }
    }
}
