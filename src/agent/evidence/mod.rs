//! Keeps this node's evidence on a rollback up to date in the agreed state, and answers inquiries.

pub mod rehearsal;

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::future::select;
use segue_api::{
    assessment::{MARGIN_PERCENT, Method, Need, Reading, Signs},
    cause_code::CauseCode,
    facts::{Evidence, Inquiry},
};
use segue_core::{Mode, Release, Verdict};
use segue_hosts::helper::{Event, Task};
use segue_store::upkeep::Upkeep;
use segue_upgrade::{
    state::{State, added::AddedEntry},
    steps::Generation,
    transaction::Transaction,
};

use super::{Agent, PERIOD};

/// Interval between two looks at the server's counters. Each change is a log entry, so a large cluster looks less often.
const LOOK_PERIOD: Duration = Duration::from_secs(2);
const LARGE_LOOK_PERIOD: Duration = Duration::from_secs(60);
/// How long a change of the translation waits for the evidence to reflect it.
const RECORD_TIME_MAX: Duration = Duration::from_secs(2);
/// Maximum length of a reason in the evidence, which every sidecar stores.
const REASON_CHARS_MAX: usize = 500;

pub async fn run(agent: Arc<Agent>) {
    if agent.upkeep().is_none() {
        return;
    }
    let mut states = agent.consensus.state();
    let mut looked_at = agent.clock.now();
    loop {
        tokio::select! {
            biased;
            changed = states.changed() => if changed.is_err() { return },
            () = agent.translation_changed.notified() => {}
            () = agent.clock.sleep(PERIOD) => {}
        }
        let state = agent.state();
        let Some(witness) = Witness::of(&agent, &state) else { continue };
        let transaction = witness.transaction;
        let period = if transaction.topology.is_large() { LARGE_LOOK_PERIOD } else { LOOK_PERIOD };
        if let Some(inquiry) = transaction.inquiry_for(&agent.node) {
            select(pin!(witness.answer(inquiry)), pin!(witness.await_end(inquiry))).await;
            // The local copy of the state may lack the answer for a moment.
            agent.clock.timeout(PERIOD, witness.await_end(inquiry)).await;
        } else if agent.clock.since(looked_at) >= period || witness.misreports_translation() {
            witness.refresh().await;
        } else {
            continue;
        }
        looked_at = agent.clock.now();
    }
}

/// Waits briefly until the agreed evidence reflects this node's translation. Only [`run`] proposes it, because a second writer could
/// overwrite the answer to an inquiry.
pub async fn await_translation(agent: &Agent) {
    agent.translation_changed.notify_one();
    let mut states = agent.consensus.state();
    let recorded = async {
        while Witness::of(agent, &agent.state()).is_some_and(|witness| witness.misreports_translation()) {
            if states.changed().await.is_err() {
                return;
            }
        }
    };
    agent.clock.timeout(RECORD_TIME_MAX, recorded).await;
}

pub(super) struct Witness<'a> {
    pub agent: &'a Agent,
    pub upkeep: &'a dyn Upkeep,
    pub transaction: &'a Transaction,
}

impl<'a> Witness<'a> {
    /// Returns `None` unless the running transaction needs this node's evidence.
    fn of(agent: &'a Agent, state: &'a State) -> Option<Self> {
        let transaction = state.running()?;
        let upkeep = agent.upkeep()?;
        let is_needed = transaction.facts().is_some() && transaction.would_return(&agent.node);
        (agent.is_current() && is_needed).then_some(Self { agent, upkeep, transaction })
    }

    /// Records the evidence of a node that has just been upgraded. Its old release has held the same data, which gives a first need.
    pub async fn begin(&self) {
        let Some(signs) = self.signs(Generation::Old).await else { return };
        let now = signs.usage;
        let before = *self.agent.usage_before.lock();
        let comparable =
            before.filter(|before| before.keys.abs_diff(now.keys) <= now.keys * MARGIN_PERCENT / 200);
        let need = comparable.map(|before| Need {
            at_ms: self.agent.clock.time_of_day().0,
            method: Method::Measured,
            bytes: before.data_bytes,
            present_bytes: now.data_bytes,
        });
        let may_have_newer_content = signs.newer_writes > 0;
        let untranslated = self.untranslated();
        self.propose(
            None,
            Evidence { signs, may_have_newer_content, need, untranslated, ..Evidence::default() },
        )
        .await;
    }

    async fn refresh(&self) {
        let Some(evidence) = self.look().await else { return };
        let is_news = |recorded: &Evidence| {
            let signs = Signs {
                usage: recorded.signs.usage,
                newer_writes: recorded.signs.newer_writes,
                ..evidence.signs.clone()
            };
            evidence.signs.usage.differs_from(&recorded.signs.usage)
                || Evidence { signs, ..evidence.clone() } != *recorded
        };
        if self.recorded().is_none_or(is_news) {
            self.propose(None, evidence).await;
        }
    }

    async fn answer(&self, inquiry: &Inquiry) {
        // The counters come first, so that a write after the snapshot is noticed later.
        let Some(mut evidence) = self.look().await else { return };
        let topology = &self.transaction.topology;
        let shard = topology.shard_of(&self.agent.node);
        evidence.may_have_newer_content &=
            inquiry.readers.iter().all(|reader| topology.shard_of(reader) != shard);
        evidence.build_problem = self.obstacle_to_restart().await;
        evidence.content = None;
        evidence.unweighed = None;
        if inquiry.readers.contains(&self.agent.node) {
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

    /// Returns why this node couldn't be restarted with the old release.
    async fn obstacle_to_restart(&self) -> Option<String> {
        if let Err(why) = self.on_host(Task::CheckBuild, Generation::Old).await {
            return Some(why);
        }
        let config = self.agent.config();
        let refusal =
            self.agent.only_copy_refusal(config.upgrade.as_ref()?, self.transaction, Generation::Old);
        Some(self.reason(&refusal.await?.to_string()))
    }

    /// Waits until an inquiry needs no answer from this node any more.
    async fn await_end(&self, inquiry: &Inquiry) {
        let mut states = self.agent.consensus.state();
        let open = |running: &Transaction| Some(running.inquiry_for(&self.agent.node)?.number);
        let _closed =
            states.wait_for(|state| state.running().and_then(open) != Some(inquiry.number)).await.is_err();
    }

    /// Returns the recorded evidence, with what the server's counters show now.
    async fn look(&self) -> Option<Evidence> {
        let signs = self.signs(Generation::Old).await?;
        let mut evidence = self.recorded().cloned().unwrap_or_default();
        evidence.may_have_newer_content |=
            signs.run != evidence.signs.run || signs.newer_writes != evidence.signs.newer_writes;
        evidence.signs = signs;
        evidence.untranslated = self.untranslated();
        let rehearsed =
            rehearsal::need(&self.agent.config().state.dir, &self.transaction.to, &self.transaction.from);
        evidence.need = rehearsed.into_iter().chain(evidence.need).max_by_key(|need| need.at_ms);
        Some(evidence)
    }

    pub fn recorded(&self) -> Option<&Evidence> {
        self.transaction.facts()?.evidence.get(&self.agent.node)
    }

    pub async fn signs(&self, target: Generation) -> Option<Signs> {
        self.upkeep.signs(self.release(target)).await.ok()
    }

    fn release(&self, generation: Generation) -> &Release {
        match generation {
            Generation::Old => self.transaction.ran.as_ref().unwrap_or(&self.transaction.from),
            Generation::New => &self.transaction.to,
        }
    }

    fn misreports_translation(&self) -> bool {
        self.recorded().is_some_and(|recorded| recorded.untranslated != self.untranslated())
    }

    fn untranslated(&self) -> Option<String> {
        let Self { agent, transaction, .. } = self;
        let is_readable = |sent: &Release| {
            agent.environment.protocol().verdict(sent, self.release(Generation::Old)) == Verdict::Same
        };
        if transaction.nodes.len() == 1 || is_readable(&transaction.to) {
            return None;
        }
        if agent.lacks_rules() && !transaction.waives(CauseCode::RULES_MISSING) {
            return Some("the interception rules are not installed: run segue deploy again".to_owned());
        }
        let translation = agent.environment.translation()?;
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
        self.agent.while_saving(read).await
    }

    /// Runs a task of `[upgrade.host]`, if there is one, and returns its reading.
    async fn on_host(&self, task: Task, target: Generation) -> Result<Option<Reading>, String> {
        let config = self.agent.config();
        let Some(host) = config.upgrade.as_ref().and_then(|upgrade| upgrade.host.as_ref()) else {
            return Ok(None);
        };
        let mut found = None;
        let report = |event| match event {
            Event::Read(reading) => found = Some(*reading),
            Event::Activity(activity) => *self.agent.host_activity.lock() = Some(activity),
            Event::Note(_) | Event::Keys(_) | Event::Done | Event::Failed(_) => {}
        };
        self.agent
            .host_request(task, target, self.transaction)
            .send(host, report)
            .await
            .map_err(|why| self.reason(&why))?;
        Ok(found)
    }

    fn reason(&self, text: &str) -> String {
        self.agent.config().hide_secrets(text).chars().take(REASON_CHARS_MAX).collect()
    }

    async fn propose(&self, answers: Option<u64>, evidence: Evidence) {
        let Self { agent, transaction, .. } = self;
        let entry = AddedEntry::Evidence {
            transaction: transaction.id,
            node: agent.node.clone(),
            answers,
            evidence: Box::new(evidence),
        };
        if transaction.facts().is_some()
            && let Ok(entry) = entry.wrap(agent.now())
        {
            let _logged = agent.propose(entry).await;
        }
    }
}
