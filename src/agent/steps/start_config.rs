//! Makes sure that the only copy starts with its newest files and its last memory limit if `set_aside` or `start` is a hook. The
//! built-in steps do that themselves.

use segue_api::cause_code::CauseCode;
use segue_hosts::helper::{Task, WARNING};
use segue_store::{
    cause::{Cause, StepError},
    driver::StoreStatus,
    failure::{AlignMode, Alignment, FileKind, MemoryLimit, Presence},
    upkeep::Upkeep,
};
use segue_upgrade::rollback::{
    queries::RepairQueries,
    repairs::{ChosenCopy, CopySource},
};

use super::{StepContext, StepRun, old_store::OldStore};
use crate::checks::start_config::{StartConfig, remedy};

impl StepContext<'_> {
    /// Returns `None` unless the server has the only copy, and a hook adapts its files.
    fn upkeep_beside_hook(&self) -> Option<&dyn Upkeep> {
        self.node.upkeep().filter(|_| self.has_only_copy() && !self.upgrade.hooks.set_aside.is_built_in())
    }

    fn start_config<'a>(
        &'a self,
        upkeep: &'a dyn Upkeep,
        last_limit: Option<MemoryLimit>,
    ) -> StartConfig<'a> {
        StartConfig { host: &*self.node.host, upgrade: &self.upgrade, upkeep, last_limit }
    }

    /// Refuses to stop a server that [`Self::align_before_start`] would then refuse to start.
    pub(super) async fn check_start_config(&self) -> Result<(), StepError> {
        let Some(upkeep) = self.upkeep_beside_hook().filter(|_| !self.accepts_overflow()) else {
            return Ok(());
        };
        let config = self.start_config(upkeep, polled_limit(upkeep));
        let first_limit = self.old_store().and_then(|old| old.clues(self.node).first_limit);
        let finding = config.stricter_limit(&config.trial(first_limit).await, self.memory_code());
        finding.map_or(Ok(()), |finding| Err(self.memory_refusal(&finding.message())))
    }

    /// Refuses to go on while a `start` hook may give the only copy a limit that it has outgrown.
    pub(super) fn check_start_hook(&self) -> Result<(), StepError> {
        let is_at_risk = self.has_only_copy() && !self.accepts_overflow();
        let Some(upkeep) = self.node.upkeep().filter(|_| is_at_risk) else { return Ok(()) };
        let earlier = self.old_store().map(OldStore::first_limits).unwrap_or_default();
        let finding =
            self.start_config(upkeep, polled_limit(upkeep)).outgrown_limit(earlier, self.memory_code());
        finding.map_or(Ok(()), |finding| Err(self.memory_refusal(&finding.message())))
    }

    /// Makes up for [`Self::check_start_hook`] if the server has failed before a stop could run that.
    pub(super) async fn check_start_hook_after_failure(&self) -> Result<(), StepError> {
        let has_failed = self.old_store().is_some_and(|old| old.may_be_outdated);
        match self.node.upkeep().filter(|_| has_failed) {
            Some(upkeep) if upkeep.presence().await != Presence::Answers => self.check_start_hook(),
            _ => Ok(()),
        }
    }

    /// Edits the stopped server's config, and records its newest snapshot for the `set_aside` hook. Any refusal is left to the start,
    /// because a failure of this step would have the rollback propose an older copy.
    pub(super) async fn align_before_conversion(&self, run: &mut StepRun<'_>) {
        if let Some((_, alignment)) = self.edit_config(run).await {
            run.snapshot_name = Some(alignment.snapshot);
        }
    }

    /// Returns `None` if the config is left to the built-in step, or the server is running.
    async fn edit_config(&self, run: &mut StepRun<'_>) -> Option<(StartConfig<'_>, Alignment)> {
        let (upkeep, old) = (self.upkeep_beside_hook()?, self.old_store()?);
        if upkeep.presence().await == Presence::Answers {
            return None;
        }
        let recorded_limit = old.memory_limit.clone().filter(|_| !old.may_be_outdated);
        let config = self.start_config(upkeep, recorded_limit.or_else(|| polled_limit(upkeep)));
        let mode = AlignMode::Edit { newest: self.chosen_files() };
        let generation = self.node.target_generation(&self.transaction);
        let request = self.node.host_request(Task::AlignConfig(mode), generation, &self.transaction);
        let alignment = config.align(mode, request, &old.clues(self.node)).await;
        if alignment.obstacle.is_none() && !alignment.lines.is_empty() {
            let lines = alignment.lines.join(" and ");
            run.output.push(format!(
                "{WARNING}Segue has set {lines} in the server's config, so that its start keeps its data"
            ));
        }
        Some((config, alignment))
    }

    /// Edits the config again, because a hook may have replaced it, and fails if the start would still lose data.
    pub(super) async fn align_before_start(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let Some((config, alignment)) = self.edit_config(run).await else { return Ok(()) };
        self.check_outdated_log(&alignment)?;
        if let Some(finding) = config.stricter_limit(&alignment, self.memory_code())
            && !self.accepts_overflow()
        {
            return Err(self.memory_refusal(&finding.message()));
        }
        // The operator's hook may set these in another way, which shows after the start.
        if let Some(why) = &alignment.obstacle {
            run.output.push(format!(
                "{WARNING}the server's config may lack {}: {why}",
                alignment.lines.join(" and ")
            ));
        }
        // A running server was assessed before its stop.
        let has_failed = self.old_store().is_some_and(|old| old.may_be_outdated);
        let is_room_unknown = has_failed && self.needs_room_in_place() && !self.had_room_when_last_seen();
        if is_room_unknown && config.may_evict_under(&alignment.limit) {
            return Err(self.memory_refusal(&format!(
                "it is not known whether {} has room for the failed server's data, so it may evict keys with maxmemory {}: {}, \
                 and run segue upgrade resume",
                self.transaction.from, alignment.limit.bytes, remedy("maxmemory 0", &alignment)
            )));
        }
        Ok(())
    }

    /// Returns the files for which a revival has chosen this node's copy, unless the server may as well load the other kind.
    pub(super) fn chosen_files(&self) -> Option<FileKind> {
        let revival = self.transaction.revival_of(&self.node.name).filter(|_| self.is_chosen())?;
        let ChosenCopy { copy, .. } = revival.chosen.as_ref()?;
        match copy.source {
            CopySource::Memory if copy.had_log => Some(FileKind::Log),
            CopySource::Log => Some(FileKind::Log),
            CopySource::Snapshot => Some(FileKind::Snapshot),
            _ => None,
        }
    }

    /// Fails if the server would ignore the chosen snapshot, which its next save would then overwrite.
    fn check_outdated_log(&self, alignment: &Alignment) -> Result<(), StepError> {
        let waiver = CauseCode::DATA_MISSING;
        let ignores_snapshot = self.chosen_files() == Some(FileKind::Snapshot) && alignment.loads_log;
        let Some(obstacle) = alignment.obstacle.as_ref().filter(|_| ignores_snapshot) else { return Ok(()) };
        if self.transaction.waives(waiver.clone()) {
            return Ok(());
        }
        let why = format!(
            "the server may load an outdated append-only file instead of its snapshot, because Segue can't correct its config \
             ({obstacle}): {}, and run segue upgrade resume; or accept that with segue upgrade waive {waiver}",
            remedy("appendonly no", alignment)
        );
        Err(StepError::fails(waiver, why))
    }

    /// Fails if the server has ignored the chosen log. Restoring its settings would then overwrite that.
    pub(super) fn check_chosen_log(&self, own: &StoreStatus) -> Result<(), StepError> {
        let waiver = CauseCode::DATA_MISSING;
        let is_log_chosen = self.chosen_files() == Some(FileKind::Log);
        let Some(upkeep) = self.upkeep_beside_hook().filter(|_| is_log_chosen) else { return Ok(()) };
        if self.transaction.waives(waiver.clone()) {
            return Ok(());
        }
        if own.loading {
            return Err(StepError::NotYet(Cause::Loading));
        }
        if upkeep.last_known().is_none_or(|known| known.has_current_log || known.log_bytes > 0) {
            return Ok(());
        }
        let why = format!(
            "the server has ignored its append-only file, which has the newest data: stop it, and turn that file on in its config; \
             or accept the loss with segue upgrade waive {waiver}"
        );
        Err(StepError::fails(waiver, why))
    }
}

fn polled_limit(upkeep: &dyn Upkeep) -> Option<MemoryLimit> {
    upkeep.last_known()?.memory_limit
}
