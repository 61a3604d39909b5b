//! The state that all sidecars of a cluster agree on, and the entries that change it.
//!
//! Texts that are written here, such as lines of the journal, must not change: sidecars of different releases write them
//! too, and must come to the same state.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use segue_api::{
    TranslationAuditEntry, TranslationChange,
    agreement::StateMachine,
    code::{Code, Codes},
};
use segue_core::{PeerName, Release};
use serde::{Deserialize, Serialize};

use super::{
    added::AddedEntry,
    authority::RoleChange,
    format,
    members::{master_is_needed, start_or_forget},
    observed::Observed,
    options::Options,
    plan::{Command, Event},
    steps::{ActionId, Outcome, Timestamp},
    strategy::UpgradeStrategy,
    topology::{Topology, TopologyChanges},
    transaction::{Pending, Phase, SavedSnapshot, Transaction, by_name},
};

#[doc(hidden)]
pub use crate::legacy::state::*;

/// Largest number of lines in the journal. The oldest are dropped first.
pub const JOURNAL_LINES_MAX: usize = 2048;
/// Largest size of a line in the journal. A longer one is cut off, and says so.
pub const JOURNAL_LINE_BYTES_MAX: usize = 4096;
/// Largest size of the whole journal, because the state has to fit into one value of an etcd.
pub const JOURNAL_BYTES_MAX: usize = 512 << 10;
/// Number of operators' commands that stay in the journal while it drops older lines, the newest ones. At their largest size, they
/// take half of it.
pub const COMMANDS_KEPT_MAX: usize = 64;
/// Largest number of past transactions that are kept. Like the limits below, it bounds the size of the state.
pub const HISTORY_MAX: usize = 16;
/// Largest number of steps whose durations are kept.
pub const STEPS_MAX: usize = 1024;
/// Largest number of changes of the translation that are kept.
pub const CHANGES_MAX: usize = 256;

/// Start of the journal's name for [`AddedEntry::Forget`].
const FORGET: &str = "forget ";

/// The state that all sidecars agree on. [`format`] has its JSON form, which depends on its level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct State {
    /// Level of the entries and rules in force; see [`format`].
    #[serde(skip, default = "first_format")]
    pub format: u32,
    pub nodes: BTreeMap<PeerName, NodeRecord>,
    /// The newest transaction, whether it is over or not.
    pub transaction: Option<Transaction>,
    /// Earlier transactions, newest first.
    pub history: VecDeque<PastTransaction>,
    /// Decisions and their results, oldest first.
    pub journal: VecDeque<JournalEntry>,
    /// Steps that were done in any transaction, oldest first.
    pub steps: VecDeque<StepTiming>,
    /// Translation settings for all nodes, newest first.
    pub translations: VecDeque<TranslationAuditEntry>,
    /// Newest action that each node has claimed.
    pub claimed: BTreeMap<PeerName, ActionId>,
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
    /// Position among the replicas, if the node's config sets one.
    #[serde(default)]
    pub number: Option<u32>,
    /// Version of the node's sidecar, with the format level that it knows.
    pub sidecar: String,
}

/// A transaction that is over.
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

/// Duration of a step, from its request to its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepTiming {
    /// Number of the step over all transactions, from 1.
    pub number: u64,
    pub transaction: u64,
    pub node: PeerName,
    /// [`Step::label`](super::steps::Step::label).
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

impl JournalEntry {
    /// Returns the author and the text of a command that an operator has given.
    #[must_use]
    pub fn command(&self) -> Option<(&str, &str)> {
        if self.node.is_some() {
            return None;
        }
        let start = self.text.find(" starts the upgrade from ").map(|at| self.text.split_at(at));
        let is_command = |text: &str| Command::LABELS.contains(&text) || text.starts_with(FORGET);
        let other = || self.text.rsplit_once(": ").filter(|(_, command)| is_command(command));
        start.map(|(who, what)| (who, what.trim_start())).or_else(other)
    }
}

/// A change of the state. Sidecars propose entries, and all sidecars apply them in the same order.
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
    /// Carries the topology that the leader observes.
    Seen {
        at: Timestamp,
        #[serde(rename = "fleet")]
        topology: Topology,
    },
    /// Lets time pass.
    Tick { at: Timestamp },
    /// Claims an action for its node, which is about to begin it or to continue with it.
    Claim { at: Timestamp, id: ActionId },
    /// Reports an action's outcome, with the output of its hooks.
    Ended { at: Timestamp, id: ActionId, outcome: Outcome, output: Vec<String> },
    /// Applies an operator's command.
    Command { at: Timestamp, who: String, command: Command },
    /// Brings a higher format level into force, if all these members know it. Members are named because the
    /// registry also remembers nodes that have left the cluster.
    RaiseFormat { at: Timestamp, format: u32, members: BTreeSet<PeerName> },
    /// Carries what has changed since the agreed topology; from format level 2 on, in place of `Seen`.
    Observe { at: Timestamp, changes: TopologyChanges },
    /// Tells for how long writes were paused to move the master's role; from format level 4 on.
    Paused { at: Timestamp, pause_ms: u64 },
    /// Tells where a snapshot from before the upgrade is; from format level 4 on.
    Saved { at: Timestamp, snapshot: SavedSnapshot },
    /// Sets the translation of all nodes.
    Translate { at: Timestamp, who: String, change: TranslationChange },
    /// Tells that the newest change of the translation has ended by itself; from format level 6 on.
    EndTranslation { begun_at_unix_s: u64 },
    /// Like `Ended`, for a reason that has a code; from format level 9 on.
    Obstructed { at: Timestamp, id: ActionId, outcome: Outcome, output: Vec<String>, code: Code },
    /// Changes the roles unless the term has passed, even after the transaction is over; from format level 9 on.
    Role { at: Timestamp, transaction: u64, term: u64, change: RoleChange },
    /// Like the `Start` in it, with options; from format level 9 on.
    StartWith { start: Box<Entry>, options: Box<Options> },
    /// Reports that the save, load or sync which an action waits for has advanced; from format level 9 on.
    Progressed { at: Timestamp, id: ActionId, text: String },
    /// Like `RaiseFormat`, for levels from 9 on. A sidecar that doesn't know the level can't read this entry, so after a downgrade
    /// it stops here instead of applying the rest of the log by its own rules.
    RequireFormat {
        at: Timestamp,
        #[serde(deserialize_with = "super::stored::known_level")]
        format: u32,
        members: BTreeSet<PeerName>,
    },
}

/// Response of the state to an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EntryResponse {
    Done,
    /// The action is no longer pending, and must not be carried out.
    Stale,
    /// Nothing has changed. The text explains why to an operator.
    Rejected(String),
}

impl StateMachine for State {
    type Entry = Entry;
    type Response = EntryResponse;

    fn allows_log(&self) -> bool {
        self.format >= format::ETCD_LOG
    }

    fn is_urgent(&self) -> bool {
        self.running().is_some()
    }

    fn apply(&mut self, entry: Entry) -> EntryResponse {
        if let Some((added, at)) = AddedEntry::inside(&entry) {
            return added.apply(self, at);
        }
        match entry {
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
                self.end_action(id, outcome, Some(code), output, at)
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
                let keeps_several = self.format >= format::SNAPSHOTS;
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
            format: format::FIRST,
            nodes: BTreeMap::new(),
            transaction: None,
            history: VecDeque::new(),
            journal: VecDeque::new(),
            steps: VecDeque::new(),
            translations: VecDeque::new(),
            claimed: BTreeMap::new(),
            next_transaction: 0,
            steps_done: 0,
        }
    }
}

const fn first_format() -> u32 {
    format::FIRST
}

fn no_transaction() -> EntryResponse {
    EntryResponse::Rejected("no upgrade runs; begin one with `segue upgrade start`".to_owned())
}

impl State {
    /// Returns the transaction that is not over.
    #[must_use]
    pub fn running(&self) -> Option<&Transaction> {
        self.transaction.as_ref().filter(|transaction| !transaction.phase.is_over())
    }

    /// Returns the release that the links of this node are pinned to. Only a node that is not finalized has one.
    #[must_use]
    pub fn pinned_release(&self, node: &PeerName) -> Option<&Release> {
        let transaction = self.running()?;
        let finalized = transaction.nodes.get(node).is_some_and(|node| node.finalized);
        (!finalized).then(|| transaction.ran.as_ref().unwrap_or(&transaction.from))
    }

    /// Returns the lowest release of this name that one of the nodes has registered. Returns `None` if a node has
    /// registered no release, because that may be a lower one.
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
        let releases = (from, to);
        if let Some(why) = self.running().map(Transaction::runs_already) {
            return EntryResponse::Rejected(why);
        }
        if topology.has_shards() && self.format < format::SHARDS {
            return EntryResponse::Rejected(self.too_old_for_shards(&topology));
        }
        if strategy.master_restart.is_some() && self.format < format::MASTER_RESTARTS {
            return EntryResponse::Rejected(self.too_old_for_restarts(&topology));
        }
        if self.format < format::MANAGERS {
            topology.members.values_mut().for_each(|member| member.hosts_manager = false);
        }
        let id = self.next_transaction.max(1);
        let ran =
            if self.format >= format::RAN { self.lowest_registered(&releases.0, &topology) } else { None };
        let text = format!("{who} starts the upgrade from {} to {}", releases.0, releases.1);
        let observed = (self.format >= format::OBSERVED)
            .then(|| Box::new(Observed::at_start(&self.nodes, (&releases.0, &releases.1), &topology)));
        match Transaction::begin_with(id, releases, strategy, topology, (options, observed), at) {
            Err(why) => EntryResponse::Rejected(why.to_string()),
            Ok((mut transaction, _)) => {
                transaction.ran = ran;
                transaction.codes = (self.format >= format::CODES).then(Codes::default);
                // A server stays held after its transaction.
                let authority = self.transaction.as_ref().and_then(|last| last.authority.clone());
                let is_fenced = self.format >= format::FENCING && !transaction.topology.has_shards();
                transaction.authority = is_fenced.then(|| authority.unwrap_or_default());
                self.next_transaction = id + 1;
                self.claimed.clear();
                if let Some(over) = self.transaction.replace(transaction) {
                    let Transaction { id, from, to, phase, .. } = over;
                    self.history.push_front(PastTransaction { id, from, to, phase, at });
                    self.history.truncate(HISTORY_MAX);
                }
                self.journal(at, None, None, &text);
                EntryResponse::Done
            }
        }
    }

    fn too_old_for_shards(&self, topology: &Topology) -> String {
        let sidecar = self.older_sidecar(format::SHARDS, topology);
        format!(
            "{sidecar} can't upgrade a cluster with several shards: install this release of Segue there first"
        )
    }

    fn too_old_for_restarts(&self, topology: &Topology) -> String {
        let sidecar = self.older_sidecar(format::MASTER_RESTARTS, topology);
        format!(
            "{sidecar} can't upgrade a master that keeps its role (restart_master_within): install this release of Segue \
             there first"
        )
    }

    /// Names a sidecar that does not know this format level.
    fn older_sidecar(&self, level: u32, topology: &Topology) -> String {
        let nodes = topology.members.keys().cloned().collect();
        match self.too_old_for(level, &nodes) {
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
            self.journal(at, master, None, "it is the agreed master now");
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
            let text = format!("{} begins", action.step.label());
            self.journal(at, Some(action.node), Some(id), &text);
        }
        EntryResponse::Done
    }

    fn end_action(
        &mut self,
        id: ActionId,
        outcome: Outcome,
        code: Option<Code>,
        output: Vec<String>,
        at: Timestamp,
    ) -> EntryResponse {
        let pending = self
            .running()
            .and_then(|transaction| transaction.pending.iter().find(|pending| pending.action.id == id));
        let Some(Pending { action, asked_at, .. }) = pending.cloned() else { return EntryResponse::Stale };
        for line in output {
            self.journal(at, Some(action.node.clone()), Some(id), &line);
        }
        let label = action.step.label();
        let text = match &outcome {
            Outcome::Done => format!("{label} is done"),
            Outcome::NotYet(why) => format!("{label} waits: {why}"),
            Outcome::Failed(why) => format!("{label} failed: {why}"),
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
        self.journal(at, Some(action.node), Some(id), &text);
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
        let text = format!("{who}: {}", command.label());
        let time_of_day = self.time_of_day(at);
        let response = self.change(at, |transaction| match transaction.command(command, at) {
            Ok(_) => EntryResponse::Done,
            Err(why) => EntryResponse::Rejected(why.to_string()),
        });
        if response == EntryResponse::Done {
            self.journal_at(time_of_day, None, None, &text);
        }
        response
    }

    pub(super) fn forget(&mut self, who: &str, node: &PeerName, at: Timestamp) -> EntryResponse {
        let running = self.running().filter(|running| running.needs_master(node));
        let successor = running.and_then(|running| running.acting_master(node, &self.nodes));
        if running.is_some() && successor.is_none() {
            return EntryResponse::Rejected(master_is_needed(node));
        }
        if self.nodes.remove(node).is_none() {
            return EntryResponse::Done;
        }
        self.claimed.remove(node);
        self.journal(at, None, None, &format!("{who}: {FORGET}{node}"));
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

    pub(super) fn set_clock(&mut self, time_of_day: Timestamp, at: Timestamp) -> EntryResponse {
        self.change(at, |transaction| {
            let Some(observed) = &mut transaction.observed else { return EntryResponse::Stale };
            observed.clock_lag_ms = time_of_day.0.wrapping_sub(at.0).cast_signed();
            // Sidecars continue the agreed time from here.
            transaction.topology.seen_at = transaction.topology.seen_at.max(at);
            EntryResponse::Done
        })
    }

    /// Converts the time of an entry to the time of day. They differ only while a transaction runs.
    pub(super) fn time_of_day(&self, at: Timestamp) -> Timestamp {
        self.running().map_or(at, |running| running.time_of_day(at))
    }

    /// Returns the first member that does not know this format level: it runs an older sidecar, or none yet.
    #[must_use]
    pub fn too_old_for<'a>(&self, format: u32, members: &'a BTreeSet<PeerName>) -> Option<&'a PeerName> {
        let knows = |member: &PeerName| {
            self.nodes.get(member).is_some_and(|node| format::split_version(&node.sidecar).1 >= format)
        };
        members.iter().find(|member| !knows(member))
    }

    /// Returns the highest format level that this sidecar and all members know.
    #[must_use]
    pub fn common_format(&self, members: &BTreeSet<PeerName>) -> u32 {
        let level = |member| {
            self.nodes.get(member).map_or(format::FIRST, |node| format::split_version(&node.sidecar).1)
        };
        members.iter().map(level).fold(format::NEWEST, u32::min)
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
        self.journal(at, None, None, &format!("format level {format} is in force"));
        EntryResponse::Done
    }

    fn translate(&mut self, at: Timestamp, who: String, change: TranslationChange) -> EntryResponse {
        if change.for_s.is_some() && self.format < format::TERMS {
            return EntryResponse::Rejected(format::TOO_OLD_FOR_TERMS.to_owned());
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

    /// Changes the transaction, and records its news, a new phase and a new pause in the journal.
    fn change(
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
        for (node, text) in news.into_iter().flatten() {
            self.journal_at(at, Some(node), None, &text);
        }
        if now.0 != phase {
            self.journal_at(at, None, None, &format!("the transaction is {}", now.0));
        }
        if now.1 != paused {
            match now.1 {
                Some(pause) => self.journal_at(at, pause.node, None, &format!("paused: {}", pause.why)),
                None => self.journal_at(at, None, None, "no longer paused"),
            }
        }
        response
    }

    fn journal(&mut self, at: Timestamp, node: Option<PeerName>, action: Option<ActionId>, text: &str) {
        self.journal_at(self.time_of_day(at), node, action, text);
    }

    /// Adds a line with a time of day.
    fn journal_at(&mut self, at: Timestamp, node: Option<PeerName>, action: Option<ActionId>, text: &str) {
        let mut text = text.to_owned();
        if text.len() > JOURNAL_LINE_BYTES_MAX {
            let end = (0..=JOURNAL_LINE_BYTES_MAX).rev().find(|end| text.is_char_boundary(*end));
            text.truncate(end.unwrap_or_default());
            text.push_str(" … (cut off)");
        }
        let transaction = self.transaction.as_ref().map_or(0, |transaction| transaction.id);
        let mut bytes: usize = self.journal.iter().map(|line| line.text.len()).sum();
        while self.journal.len() >= JOURNAL_LINES_MAX || bytes.saturating_add(text.len()) > JOURNAL_BYTES_MAX
        {
            let first = self.first_to_drop();
            let Some(dropped) = self.journal.remove(first) else { break };
            bytes = bytes.saturating_sub(dropped.text.len());
        }
        self.journal.push_back(JournalEntry { at, transaction, node, action, text });
    }

    /// Returns the position of the oldest line that is not among the operators' newest commands.
    fn first_to_drop(&self) -> usize {
        if self.format < format::KEPT_COMMANDS {
            return 0;
        }
        let is_command = |line: &JournalEntry| line.command().is_some();
        let has_too_many = self.journal.iter().filter(|line| is_command(line)).count() > COMMANDS_KEPT_MAX;
        self.journal.iter().position(|line| has_too_many || !is_command(line)).unwrap_or_default()
    }
}

#[cfg(test)]
#[path = "state_tests.rs"]
mod tests;
