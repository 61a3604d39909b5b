//! Examines this node's server for a change of its release.

use segue_api::{
    assessment::{Counters, MARGIN_PERCENT, MemoryEstimate, Method, Reading, Usage},
    cause_code::CauseCode,
    facts::{Evidence, Inquiry},
};
use segue_core::{Mode, Release, Verdict};
use segue_hosts::helper::{Event, Task};
use segue_store::upkeep::Upkeep;
use segue_upgrade::{
    compat::{Feature, FormatRules},
    roles::TIMERS,
    rollback::queries::RepairQueries,
    state::proposal::Proposal,
    steps::Generation,
    transaction::Transaction,
};

use super::rehearsal;
use crate::{checks::only_copy, environment::host::Rules, mesh::Mesh, node::Node};

/// Maximum length of a reason in the evidence, which every sidecar stores.
const REASON_CHARS_MAX: usize = 500;

pub(crate) struct Assessor<'a> {
    pub(super) node: &'a Node,
    pub(super) mesh: &'a Mesh,
    pub(super) upkeep: &'a dyn Upkeep,
    pub(super) transaction: &'a Transaction,
    pub(super) usage_before: Option<Usage>,
}

impl Assessor<'_> {
    /// Records the evidence of a node that has just been upgraded. Its old release has held the same data, which gives a first need.
    pub async fn begin(&self) {
        let Some(counters) = self.counters(Generation::Old).await else { return };
        let need = self.usage_before.and_then(|before| self.measured_need(&before, &counters.usage));
        let may_have_newer_content = counters.newer_writes > 0;
        let untranslated = self.untranslated();
        self.propose(
            None,
            Evidence { signs: counters, may_have_newer_content, need, untranslated, ..Evidence::default() },
        )
        .await;
    }

    /// Derives the need from the usage of a server of the old release, if that has about the same keys as this one.
    fn measured_need(&self, old: &Usage, own: &Usage) -> Option<MemoryEstimate> {
        let is_comparable = old.keys.abs_diff(own.keys) <= own.keys * MARGIN_PERCENT / 200;
        is_comparable.then(|| MemoryEstimate {
            at_ms: self.node.clock.time_of_day().0,
            method: Method::Measured,
            bytes: old.data_bytes,
            present_bytes: own.data_bytes,
        })
    }

    /// Measures the need on a replica that still runs the old release, which spares the assessment its snapshot.
    async fn need_of_old_replica(&self, own: &Usage) -> Option<MemoryEstimate> {
        let replica = self.node.store_of(self.transaction.old_replica_of(&self.node.name)?)?;
        let old = self.node.clock.timeout(TIMERS.probe, self.upkeep.usage(Some(&replica))).await?;
        self.measured_need(&old.ok()?, own)
    }

    pub(super) async fn refresh(&self) {
        let Some(mut evidence) = self.look().await else { return };
        let is_news = |recorded: &Evidence| {
            let counters = Counters {
                usage: recorded.signs.usage,
                newer_writes: recorded.signs.newer_writes,
                ..evidence.signs.clone()
            };
            evidence.signs.usage.differs_from(&recorded.signs.usage)
                || Evidence { signs: counters, ..evidence.clone() } != *recorded
        };
        if self.recorded().is_none_or(is_news) {
            evidence.need = self.need_of_old_replica(&evidence.signs.usage).await.or(evidence.need);
            self.propose(None, evidence).await;
        }
    }

    pub(super) async fn answer(&self, inquiry: &Inquiry) {
        // The counters come first, so that a write after the snapshot is noticed later.
        let Some(mut evidence) = self.look().await else { return };
        let topology = &self.transaction.topology;
        let shard = topology.shard_of(&self.node.name);
        evidence.may_have_newer_content &=
            inquiry.readers.iter().all(|reader| topology.shard_of(reader) != shard);
        evidence.build_problem = self.lasting_obstacle(&evidence.signs).await;
        evidence.content = None;
        evidence.unweighed = None;
        evidence.need = self.need_of_old_replica(&evidence.signs.usage).await.or(evidence.need);
        if inquiry.readers.contains(&self.node.name) {
            let Reading { mut content, need } = self.read_data(Generation::Old).await;
            if topology.is_large()
                && let Ok(content) = &mut content
            {
                content.kinds.iter_mut().for_each(|kind| kind.examples.clear());
            }
            evidence.content = Some(content);
            match need {
                Ok(need) => evidence.need = Some(need),
                Err(why) if !evidence.signs.usage.is_far_below_limits() => {
                    evidence.unweighed = Some(self.reason(&why))
                }
                Err(_) => {}
            }
        }
        self.propose(Some(inquiry.number), evidence).await;
    }

    /// Returns the obstacle, unless the process that had these counters has failed during the check. That says nothing about the
    /// old release, and is a reason for a rollback rather than against one.
    async fn lasting_obstacle(&self, before: &Counters) -> Option<String> {
        let obstacle = self.obstacle_to_restart().await?;
        let after = self.counters(Generation::Old).await?;
        (after.run == before.run).then_some(obstacle)
    }

    /// Returns why this node couldn't be restarted with the old release.
    async fn obstacle_to_restart(&self) -> Option<String> {
        if let Err(why) = self.on_host(Task::CheckBuild, Generation::Old).await {
            return Some(why);
        }
        let config = self.node.config();
        let refusal =
            only_copy::stop_refusal(self.node, config.upgrade.as_ref()?, self.transaction, Generation::Old);
        Some(self.reason(&refusal.await?.to_string()))
    }

    /// Waits until an inquiry needs no answer from this node any more.
    pub(super) async fn await_end(&self, inquiry: &Inquiry) {
        let mut states = self.mesh.states();
        let open = |running: &Transaction| Some(running.inquiry_for(&self.node.name)?.number);
        let _closed =
            states.wait_for(|state| state.running().and_then(open) != Some(inquiry.number)).await.is_err();
    }

    /// Returns the recorded evidence, with what the server's counters show now.
    async fn look(&self) -> Option<Evidence> {
        let counters = self.counters(Generation::Old).await?;
        let mut evidence = self.recorded().cloned().unwrap_or_default();
        evidence.may_have_newer_content |=
            counters.run != evidence.signs.run || counters.newer_writes != evidence.signs.newer_writes;
        evidence.signs = counters;
        evidence.untranslated = self.untranslated();
        let rehearsed =
            rehearsal::need(&self.node.config().state.dir, &self.transaction.to, &self.transaction.from);
        evidence.need = rehearsed.into_iter().chain(evidence.need).max_by_key(|need| need.at_ms);
        Some(evidence)
    }

    pub fn recorded(&self) -> Option<&Evidence> {
        self.transaction.facts()?.evidence.get(&self.node.name)
    }

    pub async fn counters(&self, target: Generation) -> Option<Counters> {
        self.upkeep.counters(self.release(target)).await.ok()
    }

    fn release(&self, generation: Generation) -> &Release {
        match generation {
            Generation::Old => self.transaction.ran.as_ref().unwrap_or(&self.transaction.from),
            Generation::New => &self.transaction.to,
        }
    }

    pub(super) fn misreports_translation(&self) -> bool {
        self.recorded().is_some_and(|recorded| recorded.untranslated != self.untranslated())
    }

    fn untranslated(&self) -> Option<String> {
        let transaction = self.transaction;
        let is_readable = |sent: &Release| {
            self.node.relay.protocol().verdict(sent, self.release(Generation::Old)) == Verdict::Same
        };
        if transaction.nodes.len() == 1 || is_readable(&transaction.to) {
            return None;
        }
        if self.node.host.rules(&self.node.config()) == Rules::Missing
            && !transaction.waives(CauseCode::RULES_MISSING)
        {
            return Some("the interception rules are not installed: run segue deploy again".to_owned());
        }
        let translation = self.node.relay.translation()?;
        let is_off = |mode: &str| mode.parse() == Ok(Mode::Off);
        let remedy = if is_off(&translation.mode) {
            "auto --all".to_owned()
        } else {
            let own = translation.peers.iter().find(|peer| is_off(&peer.mode))?;
            format!("inherit --peer {} there", own.peer)
        };
        Some(format!(
            "translation is off, so a replica of the old release couldn't sync: run segue translate {remedy}"
        ))
    }

    /// Has the server make a snapshot, and reads it for the old or the new release.
    pub async fn read_data(&self, target: Generation) -> Reading {
        let read = async {
            match self.on_host(Task::ReadData, target).await {
                Ok(Some(reading)) => reading,
                Ok(None) => self.upkeep.read_data(self.release(target)).await,
                Err(why) => Reading::failed(why),
            }
        };
        self.node.while_saving(read).await
    }

    /// Runs a task of `[upgrade.host]`, if there is one, and returns its reading.
    async fn on_host(&self, task: Task, target: Generation) -> Result<Option<Reading>, String> {
        let config = self.node.config();
        let Some(host) = config.upgrade.as_ref().and_then(|upgrade| upgrade.host.as_ref()) else {
            return Ok(None);
        };
        let mut found = None;
        let mut report = |event| match event {
            Event::Read(reading) => found = Some(*reading),
            Event::Activity(activity) => *self.node.host_activity.lock() = Some(activity),
            Event::Note(_)
            | Event::Keys(_)
            | Event::Counted(_)
            | Event::Kept(_)
            | Event::StoredData(_)
            | Event::ProcessEnd(_)
            | Event::Aligned(_)
            | Event::NewerFiles(_)
            | Event::Done
            | Event::Failed(_) => {}
        };
        self.node
            .host
            .run_task(host, self.node.host_request(task, target, self.transaction), &mut report)
            .await
            .map_err(|why| self.reason(&why))?;
        Ok(found)
    }

    fn reason(&self, text: &str) -> String {
        self.node.config().hide_secrets(text).chars().take(REASON_CHARS_MAX).collect()
    }

    async fn propose(&self, answers: Option<u64>, evidence: Evidence) {
        let transaction = self.transaction;
        let entry = Proposal::Evidence {
            transaction: transaction.id,
            node: self.node.name.clone(),
            answers,
            evidence: Box::new(evidence),
        };
        if FormatRules::of_upgrade(transaction).has(Feature::Assessments) {
            let _logged = self.mesh.propose(entry).await;
        }
    }
}
