//! The replicated state that all sidecars in a cluster agree on, and the log entries that modify it.
//!
//! Any text that is written to the state, such as journal lines, must never change. Sidecars of different releases generate it
//! independently and have to arrive at identical states.

pub mod authority;
pub mod proposal;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use segue_api::{
    TranslationAuditEntry, TranslationChange, agreement::StateMachine, cause_code::CauseCode, code::Code,
    facts::LineType,
};
use segue_core::{PeerName, Release};
use serde::{Deserialize, Serialize};

use super::{
    health, journal,
    plan::{Command, Event},
    steps::{ActionId, Outcome, Timestamp},
    strategy::UpgradeStrategy,
    topology::{Topology, TopologyChanges},
    transaction::{Pending, Phase, SavedSnapshot, Transaction, by_name},
};
use crate::{
    compat::{Feature, FormatRules, format_11, wire},
    plan::{
        members::{master_is_needed, start_or_forget},
        observed::Observed,
        options::Options,
    },
    rollback::consent::{Terms, Verdict},
};
use authority::RoleChange;

#[doc(hidden)]
pub use crate::legacy::state::*;

/// Maximum number of lines in the journal. The oldest are dropped first.
pub const JOURNAL_LINES_MAX: usize = 2048;
/// Maximum size of a journal line. Longer lines are truncated and marked as such.
pub const JOURNAL_LINE_BYTES_MAX: usize = 4096;
/// Maximum total size of the journal. The whole state has to fit into a single etcd value.
pub const JOURNAL_BYTES_MAX: usize = 512 << 10;
/// Number of recent operator commands that are retained when the journal drops old lines. At their maximum size, they fill half
/// of the journal.
pub const COMMANDS_KEPT_MAX: usize = 64;
/// Maximum number of past transactions to keep, which bounds the size of the state.
pub const HISTORY_MAX: usize = 16;
/// Maximum number of step durations to keep.
pub const STEPS_MAX: usize = 1024;
/// Maximum number of mesh-wide translation changes to keep.
pub const CHANGES_MAX: usize = 256;
/// Maximum number of dropped nodes whose delayed registrations are ignored.
const FORGOTTEN_MAX: usize = 64;

/// The replicated state that all sidecars agree on. Its JSON representation depends on its format level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct State {
    /// The active format level, which determines the entries and rules in use. See [`compat`](crate::compat).
    #[serde(skip, default = "first_format")]
    pub format: u32,
    pub nodes: BTreeMap<PeerName, NodeRecord>,
    /// The latest transaction, whether running or finished.
    pub transaction: Option<Transaction>,
    /// Earlier transactions, newest first.
    pub history: VecDeque<PastTransaction>,
    /// The human-readable log of decisions and their results, oldest first.
    pub journal: VecDeque<JournalEntry>,
    /// The types of the journal's newest lines, in the same order.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub(crate) journal_types: VecDeque<LineType>,
    /// Durations of completed steps across all transactions, oldest first.
    pub steps: VecDeque<StepTiming>,
    /// Mesh-wide translation changes, newest first.
    pub translations: VecDeque<TranslationAuditEntry>,
    /// The latest action that each node has claimed.
    pub claimed: BTreeMap<PeerName, ActionId>,
    /// The nodes that were dropped, and haven't shown since that they are running. Newest first.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    forgotten: VecDeque<PeerName>,
    next_transaction: u64,
    steps_done: u64,
}

/// A node's entry in the registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    pub node: PeerName,
    /// Address at which clients reach the node's server; `None` for a witness.
    pub store: Option<String>,
    /// Release that the server reports.
    pub release: Option<String>,
    pub master: Option<bool>,
    pub in_sync: bool,
    /// The node's position in the replicas' upgrade order, if its config sets one.
    #[serde(default)]
    pub number: Option<u32>,
    /// The version of the node's sidecar, including the highest format level that it supports.
    pub sidecar: String,
}

/// A summary of a finished transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastTransaction {
    pub id: u64,
    #[serde(with = "by_name")]
    pub from: Release,
    #[serde(with = "by_name")]
    pub to: Release,
    pub phase: Phase,
    pub at: Timestamp,
}

/// The duration of a step, measured from when it was requested until it completed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepTiming {
    /// The step's sequence number across all transactions, starting at 1.
    pub number: u64,
    pub transaction: u64,
    pub node: PeerName,
    /// The step's name, as returned by [`Step::label`](super::steps::Step::label).
    pub label: String,
    pub took_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalEntry {
    pub at: Timestamp,
    pub transaction: u64,
    pub node: Option<PeerName>,
    pub action: Option<ActionId>,
    pub text: String,
}

/// A log entry that modifies the agreed state. Any sidecar can propose entries, and all of them apply the entries in the same
/// order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Entry {
    /// Adds or replaces a node's record.
    Register(NodeRecord),
    /// Begins a transaction.
    Start {
        at: Timestamp,
        who: String,
        #[serde(with = "by_name")]
        from: Release,
        #[serde(with = "by_name")]
        to: Release,
        #[serde(rename = "rules")]
        strategy: UpgradeStrategy,
        #[serde(rename = "fleet")]
        topology: Topology,
    },
    /// Records the full topology that the leader has observed.
    Seen {
        at: Timestamp,
        #[serde(rename = "fleet")]
        topology: Topology,
    },
    /// Advances the agreed clock, so that deadlines and waiting periods can expire.
    Tick { at: Timestamp },
    /// Claims an action for its node, just before the node starts or resumes it.
    Claim { at: Timestamp, id: ActionId },
    /// Reports an action's outcome, with the output of its hooks.
    Ended { at: Timestamp, id: ActionId, outcome: Outcome, output: Vec<String> },
    /// Applies an operator's command.
    Command { at: Timestamp, who: String, command: Command },
    /// Raises the state's format level, provided that all `members` of the mesh support it. They are listed explicitly because
    /// the state's node registry also contains nodes that have left the cluster.
    RaiseFormat { at: Timestamp, format: u32, members: BTreeSet<PeerName> },
    /// Records the changes to the agreed topology. Replaces `Seen` from format level 2.
    Observe { at: Timestamp, changes: TopologyChanges },
    /// Records how long writes were paused for a switchover. Requires format level 4.
    Paused { at: Timestamp, pause_ms: u64 },
    /// Records the location of a pre-upgrade snapshot. Requires format level 4.
    Saved { at: Timestamp, snapshot: SavedSnapshot },
    /// Changes the translation settings on all nodes.
    Translate { at: Timestamp, who: String, change: TranslationChange },
    /// Records that the latest temporary translation change has expired. Requires format level 6.
    EndTranslation { begun_at_unix_s: u64 },
    /// Like `Ended`, but with a cause code for the wait or failure. Requires format level 9.
    Obstructed { at: Timestamp, id: ActionId, outcome: Outcome, output: Vec<String>, code: Code },
    /// Applies a role change if `term` is still current. This works even after the transaction has finished. Requires format
    /// level 9.
    Role { at: Timestamp, transaction: u64, term: u64, change: RoleChange },
    /// Wraps a `Start` entry and adds transaction options. Requires format level 9.
    StartWith { start: Box<Entry>, options: Box<Options> },
    /// Reports progress on the save, load or sync that an action is waiting for. Requires format level 9.
    Progressed { at: Timestamp, id: ActionId, text: String },
    /// Like `RaiseFormat`, but for level 9 and above. A sidecar that doesn't support the level fails to parse this entry, so a
    /// downgraded sidecar stops here instead of applying the rest of the log with outdated rules.
    RequireFormat {
        at: Timestamp,
        #[serde(deserialize_with = "crate::compat::stored::known_level")]
        format: u32,
        members: BTreeSet<PeerName>,
    },
}

/// The result of applying an entry to the state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EntryResponse {
    Done,
    /// The entry refers to an action that is no longer pending, which therefore must not be executed.
    Stale,
    /// The entry was rejected and had no effect. Holds an explanation for the operator.
    Rejected(String),
}

impl StateMachine for State {
    type Entry = Entry;
    type Response = EntryResponse;

    fn allows_log(&self) -> bool {
        FormatRules::of_mesh(self).has(Feature::EtcdLog)
    }

    fn is_urgent(&self) -> bool {
        self.running().is_some()
    }

    fn apply(&mut self, entry: Entry) -> EntryResponse {
        if let Some((proposal, at)) = wire::decode(&entry) {
            return proposal.apply(self, at);
        }
        match entry {
            Entry::Register(node) if self.forgotten.contains(&node.node) => EntryResponse::Stale,
            Entry::Register(node) => {
                if let Some(running) =
                    self.transaction.as_mut().filter(|transaction| !transaction.phase.is_over())
                {
                    running.on_register(&node, self.nodes.get(&node.node));
                }
                self.nodes.insert(node.node.clone(), node);
                EntryResponse::Done
            }
            Entry::Start { .. } => self.start(entry, None),
            Entry::StartWith { start, options } => self.start(*start, Some(options)),
            Entry::Progressed { at, id, text } => self.change(at, |transaction| {
                transaction.progress(id, text, at);
                EntryResponse::Done
            }),
            Entry::Seen { at, topology } => self.apply_event(Event::Seen(topology), at),
            Entry::Tick { at } => self.apply_event(Event::Tick, at),
            Entry::Claim { at, id } => self.claim(id, at),
            Entry::Ended { at, id, outcome, output } => self.end_action(id, outcome, None, output, at),
            Entry::Obstructed { at, id, outcome, output, code } => {
                self.end_action(id, outcome, Some(code.into()), output, at)
            }
            Entry::Role { at, transaction, term, change } => self.change_role(transaction, term, change, at),
            Entry::Command { at, who, command } => self.command(&who, command, at),
            Entry::Translate { at, who, change } => self.translate(at, who, change),
            Entry::EndTranslation { begun_at_unix_s } => self.end_translation(begun_at_unix_s),
            Entry::Paused { at, pause_ms } => self.change(at, |transaction| {
                transaction.longest_pause_ms = transaction.longest_pause_ms.max(Some(pause_ms));
                EntryResponse::Done
            }),
            Entry::Saved { at, snapshot } => {
                let keeps_several = FormatRules::of_mesh(self).has(Feature::SnapshotPerShard);
                self.change(at, |transaction| {
                    if keeps_several {
                        transaction.snapshots.insert(snapshot.node, snapshot.place);
                    } else {
                        transaction.snapshot = Some(snapshot);
                    }
                    EntryResponse::Done
                })
            }
            Entry::RaiseFormat { at, format, members } | Entry::RequireFormat { at, format, members } => {
                self.raise_format(at, format, &members)
            }
            Entry::Observe { at, changes } => match self.running() {
                Some(running) => {
                    let topology = running.topology.with(changes, at);
                    self.apply_event(Event::Seen(topology), at)
                }
                None => no_transaction(),
            },
        }
    }
}

impl Default for State {
    fn default() -> Self {
        Self {
            format: first_format(),
            nodes: BTreeMap::new(),
            transaction: None,
            history: VecDeque::new(),
            journal: VecDeque::new(),
            journal_types: VecDeque::new(),
            steps: VecDeque::new(),
            translations: VecDeque::new(),
            claimed: BTreeMap::new(),
            next_transaction: 0,
            forgotten: VecDeque::new(),
            steps_done: 0,
        }
    }
}

const fn first_format() -> u32 {
    FormatRules::OLDEST.level()
}

fn no_transaction() -> EntryResponse {
    EntryResponse::Rejected("no upgrade runs; begin one with `segue upgrade start --to RELEASE`".to_owned())
}

/// Refuses a command that would let the upgrade go on while a finding holds it.
fn refusal_for_harm(running: &Transaction, command: &Command) -> Option<String> {
    let harm = health::holding_harm(running).next()?;
    let is_refused = match command {
        Command::Finalize => matches!(running.phase, Phase::Upgraded { .. }),
        Command::Resume => running.is_paused_for_harm(),
        _ => false,
    };
    is_refused.then(|| format!("{} is refused, because {harm}: {}", command.label(), health::remedy(harm)))
}

impl State {
    /// Returns the running transaction, or `None` if the latest one has finished.
    #[must_use]
    pub fn running(&self) -> Option<&Transaction> {
        self.transaction.as_ref().filter(|transaction| !transaction.phase.is_over())
    }

    /// Returns the release that a node's links are pinned to. Returns `None` if no upgrade is running or the node has been
    /// finalized.
    #[must_use]
    pub fn pinned_release(&self, node: &PeerName) -> Option<&Release> {
        let transaction = self.running()?;
        let finalized = transaction.nodes.get(node).is_some_and(|node| node.finalized);
        (!finalized).then(|| transaction.ran.as_ref().unwrap_or(&transaction.from))
    }

    /// Returns the lowest patch release of `from` that any node has registered. Returns `None` if some node has not registered a
    /// release, because it might run a lower one.
    fn lowest_registered(&self, from: &Release, topology: &Topology) -> Option<Release> {
        let mut lowest: Option<Release> = None;
        for node in topology.members.keys() {
            let release: Release = self.nodes.get(node)?.release.as_ref()?.parse().ok()?;
            if release.short() == from.short() && lowest.as_ref().is_none_or(|lowest| release < *lowest) {
                lowest = Some(release);
            }
        }
        lowest
    }

    fn start(&mut self, start: Entry, options: Option<Box<Options>>) -> EntryResponse {
        let Entry::Start { at, who, from, to, strategy, mut topology } = start else {
            return EntryResponse::Stale;
        };
        let (releases, rules) = ((from, to), FormatRules::of_mesh(self));
        if let Some(why) = self.running().map(Transaction::runs_already) {
            return EntryResponse::Rejected(why);
        }
        if topology.has_shards() && !rules.has(Feature::Shards) {
            return EntryResponse::Rejected(self.too_old_for_shards(&topology));
        }
        if strategy.master_restart.is_some() && !rules.has(Feature::MasterRestarts) {
            return EntryResponse::Rejected(self.too_old_for_restarts(&topology));
        }
        if !rules.has(Feature::ManagerHosts) {
            topology.members.values_mut().for_each(|member| member.hosts_manager = false);
        }
        let id = self.next_transaction.max(1);
        let ran = if rules.has(Feature::PatchRelease) {
            self.lowest_registered(&releases.0, &topology)
        } else {
            None
        };
        let what = format!("starts the upgrade from {} to {}", releases.0, releases.1);
        let observed = rules
            .has(Feature::ObservedReleases)
            .then(|| Box::new(Observed::at_start(&self.nodes, (&releases.0, &releases.1), &topology)));
        match Transaction::begin_with(id, releases, strategy, topology, (options, observed), at) {
            Err(why) => EntryResponse::Rejected(why.to_string()),
            Ok((mut transaction, _)) => {
                transaction.ran = ran;
                rules.equip(&mut transaction);
                // A server stays held after its transaction.
                let authority = self.transaction.as_ref().and_then(|last| last.authority.clone());
                let is_fenced = rules.has(Feature::Fencing) && !transaction.topology.has_shards();
                transaction.authority = is_fenced.then(|| authority.unwrap_or_default());
                self.next_transaction = id + 1;
                self.claimed.clear();
                if let Some(over) = self.transaction.replace(transaction) {
                    let Transaction { id, from, to, phase, .. } = over;
                    self.history.push_front(PastTransaction { id, from, to, phase, at });
                    self.history.truncate(HISTORY_MAX);
                }
                self.journal(at, None, None, journal::Line::Started { who: &who, what: &what });
                EntryResponse::Done
            }
        }
    }

    fn too_old_for_shards(&self, topology: &Topology) -> String {
        let sidecar = self.older_sidecar(Feature::Shards, topology);
        format!(
            "{sidecar} can't upgrade a cluster with several shards: install this release of Segue there first"
        )
    }

    fn too_old_for_restarts(&self, topology: &Topology) -> String {
        let sidecar = self.older_sidecar(Feature::MasterRestarts, topology);
        format!(
            "{sidecar} can't upgrade a master that keeps its role (restart_master_within): install this release of Segue \
             there first"
        )
    }

    /// Describes a sidecar that lacks a feature, for use in an error message.
    fn older_sidecar(&self, feature: Feature, topology: &Topology) -> String {
        let nodes = topology.members.keys().cloned().collect();
        match FormatRules::first_with(feature).first_too_old(self, &nodes) {
            Some(node) => format!("the sidecar of {node}"),
            None => "a sidecar of the mesh".to_owned(),
        }
    }

    fn apply_event(&mut self, event: Event, at: Timestamp) -> EntryResponse {
        self.change(at, |transaction| {
            transaction.handle(event, at);
            EntryResponse::Done
        })
    }

    fn change_role(&mut self, id: u64, term: u64, change: RoleChange, at: Timestamp) -> EntryResponse {
        let Some(transaction) = self.transaction.as_mut().filter(|transaction| transaction.id == id) else {
            return EntryResponse::Stale;
        };
        let moves = transaction.topology.master_moves;
        if !transaction.change_role(term, change) {
            return EntryResponse::Stale;
        }
        if transaction.topology.master_moves != moves {
            let master = transaction.topology.master().cloned();
            if !transaction.has_just_handed_over() {
                self.journal(at, master, None, journal::Line::Appointed);
            }
            self.apply_event(Event::Tick, at);
        }
        EntryResponse::Done
    }

    fn claim(&mut self, id: ActionId, at: Timestamp) -> EntryResponse {
        let pending = self.running().and_then(|transaction| {
            transaction.unfinished().find(|action| action.id == id && action.deadline > at).cloned()
        });
        let Some(action) = pending else { return EntryResponse::Stale };
        if self.claimed.insert(action.node.clone(), id) != Some(id) {
            self.journal(at, Some(action.node), Some(id), journal::Line::Begins(action.step));
        }
        EntryResponse::Done
    }

    pub(super) fn end_action(
        &mut self,
        id: ActionId,
        outcome: Outcome,
        code: Option<CauseCode>,
        output: Vec<String>,
        at: Timestamp,
    ) -> EntryResponse {
        let pending = self
            .running()
            .and_then(|transaction| transaction.pending.iter().find(|pending| pending.action.id == id));
        let Some(Pending { action, asked_at, .. }) = pending.cloned() else { return EntryResponse::Stale };
        for line in output {
            self.journal(at, Some(action.node.clone()), Some(id), journal::Line::Output(&line));
        }
        let label = action.step.label();
        let result = match &outcome {
            Outcome::Done => journal::Line::Done(action.step),
            Outcome::NotYet(why) => journal::Line::Waits(action.step, why),
            Outcome::Failed(why) => journal::Line::Failed(action.step, why),
        };
        if outcome == Outcome::Done {
            self.steps_done += 1;
            if self.steps.len() >= STEPS_MAX {
                self.steps.pop_front();
            }
            self.steps.push_back(StepTiming {
                number: self.steps_done,
                transaction: id.transaction,
                node: action.node.clone(),
                label: label.to_owned(),
                took_ms: at.0.saturating_sub(asked_at.0),
            });
        }
        if let Some(transaction) = &mut self.transaction {
            transaction.note_code(&action.node, code);
        }
        self.journal(at, Some(action.node), Some(id), result);
        self.apply_event(Event::Ended(id, outcome), at)
    }

    fn command(&mut self, who: &str, command: Command, at: Timestamp) -> EntryResponse {
        let awaits_decision = |running: &&Transaction| matches!(running.phase, Phase::Upgraded { .. });
        let silent = self.running().filter(awaits_decision).and_then(Transaction::silent_node);
        if let Some(silent) = silent.filter(|_| command == Command::Finalize) {
            return EntryResponse::Rejected(format!(
                "{silent} does not answer, so finalize could not finish: {}; a rollback is still possible",
                start_or_forget(silent)
            ));
        }
        if let Some(why) = self.running().and_then(|running| refusal_for_harm(running, &command)) {
            return EntryResponse::Rejected(why);
        }
        let held_sync = self.running().filter(awaits_decision).and_then(Transaction::held_sync);
        if let Some(why) = held_sync.filter(|_| command == Command::Finalize) {
            return EntryResponse::Rejected(why);
        }
        let outgrown = self.running().and_then(Transaction::standby_in_forced_upgrade);
        if let Some(standby) = outgrown.filter(|_| command == Command::Finalize) {
            return EntryResponse::Rejected(format!(
                "the standby {standby} can't hold what clients have stored, and is being upgraded; run finalize again afterwards"
            ));
        }
        let is_returning = |running: &Transaction| {
            matches!(running.phase, Phase::RollingBack { .. })
                && FormatRules::of_upgrade(running).has(Feature::Assessments)
        };
        if command == Command::Abort
            && self.running().is_some_and(|running| is_returning(running) && !running.may_withdraw())
        {
            let why = "a rollback can be withdrawn only while it is paused, no step is pending, and it has changed no node; see \
                       `segue upgrade explain`";
            return EntryResponse::Rejected(why.to_owned());
        }
        let line = journal::Line::Command { who, label: command.label() };
        let time_of_day = self.time_of_day(at);
        let response = self.change(at, |transaction| match transaction.command(command, at) {
            Ok(_) => EntryResponse::Done,
            Err(why) => EntryResponse::Rejected(why.to_string()),
        });
        if response == EntryResponse::Done {
            self.journal_at(time_of_day, None, None, line);
        }
        response
    }

    pub(super) fn roll_back(
        &mut self,
        who: &str,
        terms: &Terms,
        verdict: Option<Verdict>,
        at: Timestamp,
    ) -> EntryResponse {
        let time_of_day = self.time_of_day(at);
        let response = self.change(at, |transaction| {
            let verdict = verdict.unwrap_or_else(|| format_11::verdict(transaction));
            transaction
                .roll_back_on(terms, verdict, at)
                .map_or_else(EntryResponse::Rejected, |()| EntryResponse::Done)
        });
        if response == EntryResponse::Done {
            let label = Command::Rollback { accept_losses: terms.accept_losses }.label();
            self.journal_at(time_of_day, None, None, journal::Line::Command { who, label });
            for check in &terms.waive {
                self.journal_at(time_of_day, None, None, journal::Line::Waived { who, check: check.label() });
            }
        }
        response
    }

    pub(super) fn forget(&mut self, who: &str, node: &PeerName, at: Timestamp) -> EntryResponse {
        let running = self.running().filter(|running| running.needs_master(node));
        let successor = running.and_then(|running| running.acting_master(node, &self.nodes));
        if running.is_some() && successor.is_none() {
            return EntryResponse::Rejected(master_is_needed(node));
        }
        if FormatRules::of_mesh(self).has(Feature::ForgottenNodes) && !self.forgotten.contains(node) {
            self.forgotten.truncate(FORGOTTEN_MAX - 1);
            self.forgotten.push_front(node.clone());
        }
        if self.nodes.remove(node).is_none() {
            return EntryResponse::Done;
        }
        self.claimed.remove(node);
        self.journal(at, None, None, journal::Line::Dropped { who, node });
        self.change(at, |transaction| {
            if let Some(successor) = successor {
                transaction.change_role(transaction.term(), RoleChange::Appoint(successor));
            }
            transaction.forget(node);
            transaction.handle(Event::Tick, at);
            EntryResponse::Done
        });
        EntryResponse::Done
    }

    pub(super) fn waive(
        &mut self,
        who: &str,
        checks: Vec<CauseCode>,
        start: Option<Box<Entry>>,
        at: Timestamp,
    ) -> EntryResponse {
        let started = start.map_or(EntryResponse::Done, |start| self.apply(*start));
        if started != EntryResponse::Done {
            return started;
        }
        let response = self.change(at, |transaction| {
            let Some(facts) = transaction.facts_mut() else {
                return EntryResponse::Rejected(wire::TOO_OLD_FOR_WAIVERS.to_owned());
            };
            facts.waived.extend(checks.iter().cloned());
            if transaction.is_paused_for_harm() {
                transaction.handle(Event::Tick, at);
            }
            EntryResponse::Done
        });
        if response == EntryResponse::Done {
            for check in checks {
                self.journal(at, None, None, journal::Line::Waived { who, check: check.label() });
            }
        }
        response
    }

    pub(super) fn repeat_gate(&mut self, stop: ActionId, at: Timestamp) -> EntryResponse {
        self.change(at, |transaction| {
            if !transaction.return_to_gate(stop) {
                return EntryResponse::Stale;
            }
            transaction.handle(Event::Tick, at);
            EntryResponse::Done
        })
    }

    pub(super) fn set_clock(&mut self, time_of_day: Timestamp, at: Timestamp) -> EntryResponse {
        self.change(at, |transaction| {
            let Some(observed) = &mut transaction.observed else { return EntryResponse::Stale };
            observed.clock_lag_ms = time_of_day.0.wrapping_sub(at.0).cast_signed();
            // Sidecars continue the agreed time from here.
            transaction.topology.seen_at = transaction.topology.seen_at.max(at);
            EntryResponse::Done
        })
    }

    /// Converts an entry's timestamp to wall-clock time. The two differ only while a transaction is running.
    pub(super) fn time_of_day(&self, at: Timestamp) -> Timestamp {
        self.running().map_or(at, |running| running.time_of_day(at))
    }

    /// Returns the first member that doesn't support the given format level, because its sidecar is older or has not registered
    /// yet.
    #[must_use]
    pub fn too_old_for<'a>(&self, format: u32, members: &'a BTreeSet<PeerName>) -> Option<&'a PeerName> {
        FormatRules::at_level(format).first_too_old(self, members)
    }

    /// Returns the highest format level that this sidecar and all members support.
    #[must_use]
    pub fn common_format(&self, members: &BTreeSet<PeerName>) -> u32 {
        FormatRules::common(self, members).level()
    }

    fn raise_format(&mut self, at: Timestamp, format: u32, members: &BTreeSet<PeerName>) -> EntryResponse {
        if format <= self.format {
            return EntryResponse::Done;
        }
        if let Some(member) = self.too_old_for(format, members) {
            return EntryResponse::Rejected(format!(
                "the sidecar of {member} does not know format level {format}"
            ));
        }
        self.format = format;
        self.journal(
            at,
            None,
            None,
            journal::Line::FormatLevel(&format!("format level {format} is in force")),
        );
        EntryResponse::Done
    }

    fn translate(&mut self, at: Timestamp, who: String, change: TranslationChange) -> EntryResponse {
        if change.for_s.is_some() && !FormatRules::of_mesh(self).has(Feature::TemporaryTranslations) {
            return EntryResponse::Rejected(wire::TOO_OLD_FOR_TERMS.to_owned());
        }
        let before = self.translations.iter().find(|before| before.for_s.is_none());
        let mode = change.mode.or_else(|| before.map(|before| before.mode.clone()));
        let loss = change.loss.or_else(|| before.map(|before| before.loss.clone()));
        let (Some(mode), Some(loss)) = (mode, loss) else {
            return EntryResponse::Rejected(
                "the first change for all nodes has to name mode and loss".to_owned(),
            );
        };
        let changed = TranslationAuditEntry {
            at_unix_s: at.0 / 1000,
            who,
            reason: change.reason,
            forced: change.force,
            mode,
            loss,
            peer: None,
            without_rules: Vec::new(),
            for_s: change.for_s,
            over: false,
        };
        self.translations.push_front(changed);
        self.translations.truncate(CHANGES_MAX);
        EntryResponse::Done
    }

    fn end_translation(&mut self, begun_at_unix_s: u64) -> EntryResponse {
        let newest = self.translations.front_mut();
        let ending = newest
            .filter(|change| change.for_s.is_some() && !change.over && change.at_unix_s == begun_at_unix_s);
        let Some(change) = ending else { return EntryResponse::Stale };
        change.over = true;
        EntryResponse::Done
    }

    /// Applies `change` to the running transaction, and journals the resulting notices, phase change and pause.
    pub(super) fn change(
        &mut self,
        at: Timestamp,
        change: impl FnOnce(&mut Transaction) -> EntryResponse,
    ) -> EntryResponse {
        let Some(transaction) = self.transaction.as_mut().filter(|transaction| !transaction.phase.is_over())
        else {
            return no_transaction();
        };
        let phase = transaction.phase.label();
        let paused = transaction.paused.clone();
        let response = change(transaction);
        let at = transaction.time_of_day(at);
        let news = transaction.observed.as_mut().map(|observed| std::mem::take(&mut observed.news));
        if let (Phase::RollingBack { .. }, Some(options)) = (&transaction.phase, &mut transaction.options)
            && transaction.phase.label() != phase
        {
            options.turned_after = self.steps_done;
        }
        let now = (transaction.phase.label(), transaction.paused.clone());
        for (node, news) in news.into_iter().flatten() {
            self.journal_at(at, Some(node), None, news.line());
        }
        if now.0 != phase {
            self.journal_at(at, None, None, journal::Line::Phase(now.0));
        }
        if now.1 != paused {
            match now.1 {
                Some(pause) => self.journal_at(at, pause.node, None, journal::Line::Paused(&pause.why)),
                None => self.journal_at(at, None, None, journal::Line::Resumed),
            }
        }
        response
    }
}

#[cfg(test)]
mod tests;
