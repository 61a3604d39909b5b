//! Checks within the steps that the next release can hold the data. That is predicted before the first stop, and measured on each
//! node that has changed.

use segue_api::{
    assessment::{self, Answer, Assessment, Method, Reading, Topic, Usage},
    cause_code::CauseCode,
    message::Message,
};
use segue_config::StoreAddress;
use segue_core::{LossPolicy, PeerName};
use segue_store::{
    cause::{Cause, StepError},
    finding::{Finding, Occasion, decide},
};
use segue_upgrade::{
    compat::{Feature, FormatRules},
    rollback::queries::RepairQueries,
    steps::Generation,
    transaction::Transaction,
};

use super::{StepContext, StepRun};
use crate::evidence::Assessor;
use crate::{evidence::rehearsal, node::change::is_rolling_back};

/// How old the sample of an assessment may be for a stop to rely on it.
const SAMPLE_AGE_MS_MAX: u64 = 60_000;
/// How to accept an overflow in an upgrade that began with sidecars that have no waivers.
const EXEMPTION: &str = "add \"maxmemory\" to ignore_settings in [upgrade], and reload the sidecars";

fn unread_usage() -> StepError {
    StepError::waits(CauseCode::SERVER_ERROR, "the server's use of memory can't be read")
}

/// Returns whether a master that restarts in place may evict keys at once, for all that is known. Nothing brings those back.
fn may_evict_unseen(memory: &assessment::Finding, has_need: bool, usage: &Usage) -> bool {
    !has_need && memory.answer == Answer::Unknown && usage.limit_bytes.is_some()
}

impl StepContext<'_> {
    /// Returns the check that the operator would have to waive.
    pub(super) const fn memory_code(&self) -> CauseCode {
        if is_rolling_back(&self.transaction) { CauseCode::ROLLBACK_MEMORY } else { CauseCode::MEMORY }
    }

    /// A mesh with older sidecars has no waivers, and only the setting.
    pub(super) fn accepts_overflow(&self) -> bool {
        self.transaction.waives(self.memory_code())
            || self.upgrade.ignore_settings.iter().any(|name| name == "maxmemory")
    }

    /// Returns the failure of a step that would cost keys or writes for lack of memory, with the way to accept that.
    pub(super) fn memory_refusal(&self, message: &str) -> StepError {
        let code = self.memory_code();
        let way_out = match self.transaction.facts() {
            Some(_) if self.transaction.is_abortable_rollback() => &format!(
                "accept that with segue upgrade rollback --waive {code}, or keep the new release with segue upgrade abort"
            ),
            Some(_) if is_rolling_back(&self.transaction) => {
                &format!("accept that with segue upgrade rollback --waive {code}")
            }
            Some(_) => &format!("accept that with segue upgrade waive {code}"),
            None => EXEMPTION,
        };
        StepError::fails(code, format!("{message}; or {way_out}"))
    }

    /// Assesses this shard's data for the new release, in the preflight.
    pub(super) async fn assess_upgrade(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let transaction = &self.transaction;
        let Some(assessor) = self.steps.evidence.assessor(&self.transaction) else { return Ok(()) };
        let mut counters = assessor.counters(Generation::New).await.ok_or_else(unread_usage)?;
        counters.usage.is_full |=
            self.usage_of_master(transaction).await.is_some_and(|master| master.is_full);
        let reserve = self.mesh.time_left(run.action).unwrap_or_default() / 4;
        let reading =
            self.mesh.before_deadline(run.action, reserve, assessor.read_data(Generation::New)).await;
        let mut reading =
            reading.unwrap_or_else(|| Reading::failed("that takes longer than step_time_max".to_owned()));
        let rehearsed = rehearsal::need(&self.node.config().state.dir, &transaction.from, &transaction.to);
        reading.need =
            reading.need.or_else(|why| rehearsed.and_then(|need| need.updated(&counters.usage)).ok_or(why));

        let degrades =
            self.node.relay.translation().is_some_and(|own| own.loss == LossPolicy::Degrade.label());
        let mut findings = Vec::new();
        for concern in Assessment::of_server(transaction.to.to_string(), &counters, &reading).concerns() {
            run.output.extend(concern.lost.iter().map(ToString::to_string));
            run.messages.extend(concern.lost.iter().map(Message::from));
            let is_memory = concern.topic == Topic::Memory;
            let needs_consent = is_memory
                && self.keeps_role()
                && counters.usage.evicts
                && may_evict_unseen(concern, reading.need.is_ok(), &counters.usage);
            findings.push(if concern.answer == Answer::No || needs_consent {
                let code = if is_memory { CauseCode::MEMORY } else { CauseCode::CONTENT };
                Finding { remedy: concern.remedy.clone(), ..Finding::harm(code, &concern.text) }
            } else {
                Finding::note(concern.message())
            });
        }
        let accepts_losses =
            transaction.waives(CauseCode::CONTENT) || degrades && transaction.nodes.len() > 1;
        let is_waived = |code: &CauseCode| {
            if *code == CauseCode::MEMORY { self.accepts_overflow() } else { accepts_losses }
        };
        run.output.extend(decide(findings, Occasion::Preflight, is_waived)?);
        Ok(())
    }

    pub(super) fn needs_room_in_place(&self) -> bool {
        let transaction = &self.transaction;
        let has_served =
            transaction.nodes.get(&self.node.name).is_some_and(|node| node.generation == Generation::New);
        has_served
            && (self.keeps_role() || self.is_chosen())
            && is_rolling_back(transaction)
            && !self.accepts_overflow()
    }

    /// Returns whether the old release has room for the data that the server had when it last answered. The files of a failed
    /// server may allow no estimate.
    pub(super) fn had_room_when_last_seen(&self) -> bool {
        let assessor = self.steps.evidence.assessor(&self.transaction);
        let evidence = assessor.as_ref().and_then(Assessor::recorded);
        let known = self.node.upkeep().and_then(|upkeep| upkeep.last_known());
        let Some((evidence, known)) = evidence.zip(known) else { return false };
        // The evidence isn't refreshed during a rollback, so the data may have grown since.
        let recorded = &evidence.signs.usage;
        let data_bytes = recorded.data_bytes.max(known.used_bytes.saturating_sub(recorded.buffer_bytes));
        let usage = Usage { data_bytes, ..*recorded };
        let need = evidence.need.and_then(|need| need.updated(&usage));
        let release = self.transaction.from.to_string();
        assessment::Finding::of_memory(&release, &usage, need.as_ref().ok_or("it was not measured")).answer
            == Answer::Yes
    }

    /// Checks a master that is about to be rolled back in place, because it would evict as soon as it has started.
    pub(super) async fn check_room_in_place(&self) -> Result<(), StepError> {
        let Some(assessor) = self.steps.evidence.assessor(&self.transaction) else { return Ok(()) };
        if !self.needs_room_in_place() {
            return Ok(());
        }
        let counters = assessor.counters(Generation::Old).await.ok_or_else(unread_usage)?;
        let recorded = assessor.recorded().and_then(|evidence| evidence.need?.updated(&counters.usage));
        let mut need = recorded.ok_or_else(|| "that has not been measured; segue rehearse does".to_owned());
        let oldest_ms = self.node.clock.time_of_day().0.saturating_sub(SAMPLE_AGE_MS_MAX);
        let is_recent =
            recorded.is_some_and(|need| need.method == Method::Sampled && need.at_ms >= oldest_ms);
        if !is_recent && self.upgrade.host.is_some() && !counters.usage.is_far_below_limits() {
            need = assessor.read_data(Generation::Old).await.need.or_else(|why| recorded.ok_or(why));
        }
        let release = self.transaction.from.to_string();
        let finding =
            assessment::Finding::of_memory(&release, &counters.usage, need.as_ref().map_err(String::as_str));
        if finding.answer != Answer::No && !may_evict_unseen(&finding, need.is_ok(), &counters.usage) {
            return Ok(());
        }
        Err(self.memory_refusal(&finding.message()))
    }

    /// Waits while this replica, which has just changed its release, exceeds the limit that it shares with its master. Changing the
    /// other replicas too would leave none that a failover could promote without harm.
    pub(super) async fn check_own_room(&self) -> Result<(), StepError> {
        let Some(upkeep) = self.node.upkeep() else { return Ok(()) };
        let Some(master) = self.usage_of_master(&self.transaction).await else { return Ok(()) };
        let own = upkeep.usage(None).await?;
        match overflow(self, &self.node.name, &own, &master) {
            Some(cause) if own.limit_bytes == master.limit_bytes => Err(StepError::NotYet(cause)),
            _ => Ok(()),
        }
    }

    /// Describes the harm that promoting this successor would do for lack of memory.
    pub(super) async fn overflow_of(
        &self,
        node: &PeerName,
        server: &StoreAddress,
    ) -> Result<Option<Cause>, StepError> {
        let Some(upkeep) = self.node.upkeep() else { return Ok(None) };
        Ok(overflow(self, node, &upkeep.usage(Some(server)).await?, &upkeep.usage(None).await?))
    }

    /// Returns `None` on the master itself, and if it doesn't answer.
    async fn usage_of_master(&self, transaction: &Transaction) -> Option<Usage> {
        let master = self.node.store_of(transaction.topology.master_of(&self.node.name)?)?;
        self.node.upkeep()?.usage(Some(&master)).await.ok()
    }
}

fn overflow(context: &StepContext<'_>, node: &PeerName, replica: &Usage, master: &Usage) -> Option<Cause> {
    if context.accepts_overflow() {
        return None;
    }
    let transaction = &context.transaction;
    let mut why = format!("{node} {}", replica.overflow(master)?);
    // The general advice for this cause offers only the waiver.
    if !FormatRules::of_upgrade(transaction).has(Feature::Waivers) {
        why = format!("{why}: raise its maxmemory, or {EXEMPTION}");
    }
    Some(Cause::Coded(context.memory_code(), why))
}
