//! Checks within the steps that the next release can hold the data. That is predicted before the first stop, and measured on each
//! node that has changed.

use segue_api::{
    assessment::{self, Answer, Assessment, Method, Reading, Topic, Usage},
    cause_code::CauseCode,
};
use segue_config::StoreAddress;
use segue_core::{LossPolicy, PeerName};
use segue_store::{
    cause::{Cause, StepError},
    finding::{Finding, Occasion, decide},
};
use segue_upgrade::{
    steps::Generation,
    transaction::{Phase, Transaction},
};

use super::{StepContext, StepRun};
use crate::{
    Agent,
    evidence::{Witness, rehearsal},
};

/// How old the sample of an assessment may be for a stop to rely on it.
const SAMPLE_AGE_MS_MAX: u64 = 60_000;

/// Returns the check that the operator would have to waive.
pub const fn memory_code(transaction: &Transaction) -> CauseCode {
    if is_rolling_back(transaction) { CauseCode::ROLLBACK_MEMORY } else { CauseCode::MEMORY }
}

pub const fn is_rolling_back(transaction: &Transaction) -> bool {
    matches!(transaction.phase, Phase::RollingBack { .. })
}

/// A mesh with older sidecars has no waivers, and only the setting.
fn accepts_overflow(StepContext { transaction, upgrade, .. }: &StepContext) -> bool {
    transaction.waives(memory_code(transaction))
        || upgrade.ignore_settings.iter().any(|name| name == "maxmemory")
}

fn unread_usage() -> StepError {
    StepError::waits(CauseCode::SERVER_ERROR, "the server's use of memory can't be read")
}

/// Returns whether a master that restarts in place may evict keys at once, for all that is known. Nothing brings those back.
fn may_evict_unseen(memory: &assessment::Finding, has_need: bool, usage: &Usage) -> bool {
    !has_need && memory.answer == Answer::Unknown && usage.limit_bytes.is_some()
}

impl Agent {
    pub(crate) fn witness<'a>(&'a self, context: &'a StepContext) -> Option<Witness<'a>> {
        Some(Witness { agent: self, upkeep: self.upkeep()?, transaction: &context.transaction })
    }

    /// Assesses this shard's data for the new release, in the preflight.
    pub(crate) async fn assess_upgrade(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let transaction = &context.transaction;
        let Some(witness) = self.witness(context) else { return Ok(()) };
        let mut signs = witness.signs(Generation::New).await.ok_or_else(unread_usage)?;
        signs.usage.is_full |= self.usage_of_master(transaction).await.is_some_and(|master| master.is_full);
        let reserve = self.time_left(run.action).unwrap_or_default() / 4;
        let reading = self.before_deadline(run.action, reserve, witness.read_data(Generation::New)).await;
        let mut reading =
            reading.unwrap_or_else(|| Reading::failed("that takes longer than step_time_max".to_owned()));
        let rehearsed = rehearsal::need(&self.config().state.dir, &transaction.from, &transaction.to);
        reading.need =
            reading.need.or_else(|why| rehearsed.and_then(|need| need.updated(&signs.usage)).ok_or(why));

        let degrades =
            self.environment.translation().is_some_and(|own| own.loss == LossPolicy::Degrade.label());
        let mut findings = Vec::new();
        for concern in Assessment::of_server(transaction.to.to_string(), &signs, &reading).concerns() {
            run.output.extend(concern.lost.iter().map(ToString::to_string));
            let is_memory = concern.topic == Topic::Memory;
            let needs_consent = is_memory
                && self.keeps_role(context)
                && signs.usage.evicts
                && may_evict_unseen(concern, reading.need.is_ok(), &signs.usage);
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
            if *code == CauseCode::MEMORY { accepts_overflow(context) } else { accepts_losses }
        };
        run.output.extend(decide(findings, Occasion::Preflight, is_waived)?);
        Ok(())
    }

    pub(crate) fn needs_room_in_place(&self, context: &StepContext) -> bool {
        let transaction = &context.transaction;
        let has_served =
            transaction.nodes.get(&self.node).is_some_and(|node| node.generation == Generation::New);
        has_served && self.keeps_role(context) && is_rolling_back(transaction) && !accepts_overflow(context)
    }

    /// Checks a master that is about to be rolled back in place, because it would evict as soon as it has started.
    pub(crate) async fn check_room_in_place(&self, context: &StepContext) -> Result<(), StepError> {
        let Some(witness) = self.witness(context) else { return Ok(()) };
        if !self.needs_room_in_place(context) {
            return Ok(());
        }
        let signs = witness.signs(Generation::Old).await.ok_or_else(unread_usage)?;
        let recorded = witness.recorded().and_then(|evidence| evidence.need?.updated(&signs.usage));
        let mut need = recorded.ok_or_else(|| "that has not been measured; segue rehearse does".to_owned());
        let oldest_ms = self.clock.time_of_day().0.saturating_sub(SAMPLE_AGE_MS_MAX);
        let is_recent =
            recorded.is_some_and(|need| need.method == Method::Sampled && need.at_ms >= oldest_ms);
        if !is_recent && context.upgrade.host.is_some() && !signs.usage.is_far_below_limits() {
            need = witness.read_data(Generation::Old).await.need.or_else(|why| recorded.ok_or(why));
        }
        let release = context.transaction.from.to_string();
        let finding =
            assessment::Finding::of_memory(&release, &signs.usage, need.as_ref().map_err(String::as_str));
        if finding.answer != Answer::No && !may_evict_unseen(&finding, need.is_ok(), &signs.usage) {
            return Ok(());
        }
        let code = CauseCode::ROLLBACK_MEMORY;
        let why = format!(
            "{}; or accept that with segue upgrade rollback --waive {code}, or keep the new release with segue upgrade abort",
            finding.message()
        );
        Err(StepError::fails(code, why))
    }

    /// Waits while this replica, which has just changed its release, exceeds the limit that it shares with its master. Changing the
    /// other replicas too would leave none that a failover could promote without harm.
    pub(crate) async fn check_own_room(&self, context: &StepContext) -> Result<(), StepError> {
        let Some(upkeep) = self.upkeep() else { return Ok(()) };
        let Some(master) = self.usage_of_master(&context.transaction).await else { return Ok(()) };
        let own = upkeep.usage(None).await?;
        match overflow(context, &self.node, &own, &master) {
            Some(cause) if own.limit_bytes == master.limit_bytes => Err(StepError::NotYet(cause)),
            _ => Ok(()),
        }
    }

    /// Describes the harm that promoting this successor would do for lack of memory.
    pub(crate) async fn overflow_of(
        &self,
        context: &StepContext,
        node: &PeerName,
        server: &StoreAddress,
    ) -> Result<Option<Cause>, StepError> {
        let Some(upkeep) = self.upkeep() else { return Ok(None) };
        Ok(overflow(context, node, &upkeep.usage(Some(server)).await?, &upkeep.usage(None).await?))
    }

    /// Returns `None` on the master itself, and if it doesn't answer.
    async fn usage_of_master(&self, transaction: &Transaction) -> Option<Usage> {
        let master = self.store_of(transaction.topology.master_of(&self.node)?)?;
        self.upkeep()?.usage(Some(&master)).await.ok()
    }
}

fn overflow(context: &StepContext, node: &PeerName, replica: &Usage, master: &Usage) -> Option<Cause> {
    if accepts_overflow(context) {
        return None;
    }
    Some(Cause::Coded(memory_code(&context.transaction), format!("{node} {}", replica.overflow(master)?)))
}
