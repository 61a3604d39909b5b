//! The one function that decides which server is master, and whom the others replicate from.
//!
//! Every sidecar calls [`decide`] after each poll of its server. It names the situation and returns at most one action.
//! `docs/switchover.md` lists the situations. A cluster with shards elects its masters itself.

use std::{collections::BTreeMap, time::Duration};

use segue_core::PeerName;

use super::{steps::Timestamp, transaction::Transaction};

/// Every time limit of the role logic.
pub struct Timers {
    /// Time between two polls of a server.
    pub poll: Duration,
    /// Time after which a server counts as silent.
    pub probe: Duration,
    /// Age up to which observations and the agreed state justify a command that changes a role.
    pub lease: Duration,
    /// Time after which any sidecar finishes or undoes a switchover that has stalled.
    pub takeover: Duration,
    /// Time in which a manager or an operator finishes a change of roles.
    pub grace: Duration,
    /// Time after which a master that an operator has promoted becomes the agreed one.
    pub adoption: Duration,
    /// Time after an upgrade, or after a ring, in which replicas are still pointed at the master.
    pub aftercare: Duration,
}

pub const TIMERS: Timers = Timers {
    poll: Duration::from_secs(1),
    probe: Duration::from_secs(1),
    lease: Duration::from_secs(2),
    takeover: Duration::from_secs(2),
    grace: Duration::from_secs(5),
    adoption: Duration::from_secs(10),
    aftercare: Duration::from_secs(600),
};

/// What one sidecar knows.
#[derive(Clone, Debug)]
pub struct View {
    pub node: PeerName,
    /// The newest transaction, which may be over.
    pub transaction: Transaction,
    /// The servers that were queried. A silent one is `None`.
    pub servers: BTreeMap<PeerName, Option<Server>>,
    /// False if only this node's server and its master were queried.
    pub is_complete: bool,
    pub manager: Option<Manager>,
    /// True if the transaction has an [`Authority`](super::authority::Authority), and the driver can fence servers.
    pub is_fenced: bool,
    /// True if this node's server replicates from the configured address of its upstream node, or from the manager's choice.
    pub is_routed: bool,
    /// The successor of an unfenced switchover, if this node's server has been demoted or restarted since that began.
    pub possible_successor: Option<PeerName>,
    pub pause_time_max: Duration,
    /// The host's uptime when the first server was queried.
    pub at: Duration,
}

#[derive(Clone, Debug, Default)]
pub struct Server {
    pub is_master: bool,
    /// True for a master that a switchover has demoted, and that replicates from nobody yet.
    pub is_parked: bool,
    pub is_linked: bool,
    pub is_loading: bool,
    /// The node that it replicates from, as far as that is known.
    pub follows: Option<PeerName>,
    /// Offsets are comparable within one history.
    pub history: String,
    pub offset: u64,
    /// The offset at which a promotion began this history. Offsets run on across promotions.
    pub branch_offset: Option<u64>,
    /// Identifies the process.
    pub run: Option<String>,
}

/// A system other than Segue that replaces a failed master.
#[derive(Clone, Debug, Default)]
pub struct Manager {
    /// The node that it takes for the master, if it can be identified.
    pub master: Option<PeerName>,
    /// Changes whenever it takes another server for the master.
    pub epoch: u64,
    /// True if it is, or may be, replacing that one.
    pub is_busy: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Situation {
    Steady,
    /// All servers and the manager must be queried to tell.
    Unclear,
    Switching,
    /// A switchover has stalled before its commit.
    Abandoned,
    /// A switchover has stalled after its commit.
    Unfinished,
    /// This node's server replicates from the wrong one, or is still held.
    Misdirected,
    TwoMasters,
    /// Somebody has promoted another server in place of the agreed master.
    Replaced,
    ManagerDecided,
    /// The manager is replacing the master, or takes a server for it that can't be seen.
    ManagerBusy,
    /// The manager still takes a replica for the master.
    ManagerBehind,
    MasterSilent,
    /// All servers that answer are replicas. The node is one whose server may be master or have newer data.
    NoMaster(Option<PeerName>),
    /// The same after an upgrade, if they replicate from each other.
    Ring(Option<PeerName>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Make this node's server an ordinary replica of that node's.
    Follow(PeerName),
    /// Record that node as the agreed master, which also aborts a switchover.
    Appoint(PeerName),
    /// Appoint that node, make its server a master that accepts writes, and inform the manager.
    Promote(PeerName),
}

/// A situation, and the action that is due once it has lasted for a time.
type Finding = (Situation, Option<(Action, Duration)>);

/// How this node's server came to be a master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Origin {
    #[default]
    Unknown,
    /// The process has been a replica since it was last the agreed master.
    Promoted,
    /// The process has started as a master, with whatever data its files had.
    Started,
}

/// What [`decide`] remembers between calls.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    decided_at: Duration,
    /// The latest finding, with the term and the time at which it first arose.
    finding: Option<(Finding, u64, Duration)>,
    own_run: Option<Option<String>>,
    origin: Origin,
    /// The latest observation in a running transaction.
    seen_at: Option<Timestamp>,
    /// Time at which a transaction last made progress, or a ring was seen.
    active_at: Option<Duration>,
}

/// Decides what this sidecar does about the roles. `now` is the host's uptime.
pub fn decide(view: &View, memory: &mut Memory, now: Duration) -> (Situation, Option<Action>) {
    memory.observe(view, now);
    let finding = diagnose(view, memory);
    let term = view.transaction.term();
    if finding.0 == Situation::Unclear {
        return (Situation::Unclear, None);
    }
    let lasting = memory.finding.take().filter(|(last, last_term, _)| (last, *last_term) == (&finding, term));
    let since = lasting.map_or(view.at, |(.., since)| since);
    memory.finding = Some((finding.clone(), term, since));
    (finding.0, finding.1.filter(|(_, wait)| now.saturating_sub(since) >= *wait).map(|(action, _)| action))
}

/// Returns whether a newer view still calls for an action that was decided.
#[must_use]
pub fn still_holds(view: &View, memory: &Memory, action: &Action) -> bool {
    diagnose(view, memory).1.is_some_and(|(due, wait)| due == *action && wait <= memory.lasted(view.at))
}

/// Returns whether this node may go on with its switchover to `successor`: nobody else has a claim to the role.
#[must_use]
pub fn is_undisputed(view: &View, successor: &PeerName) -> bool {
    let is_agreed = |node: &PeerName| view.transaction.topology.is_master(node);
    let has_moved = is_agreed(successor) || view.own().is_some_and(|own| !own.is_master && !own.is_parked);
    let is_expected = |named: &PeerName| *named == view.node || named == successor && has_moved;
    let is_calm = |manager: &Manager| !manager.is_busy && manager.master.as_ref().is_none_or(is_expected);
    view.manager.as_ref().is_none_or(is_calm)
        && view.masters().all(|node| is_agreed(node) || node == successor)
}

fn diagnose(view: &View, memory: &Memory) -> Finding {
    let Transaction { topology, phase, .. } = &view.transaction;
    let Some(agreed) = topology.master().filter(|_| !topology.has_shards()) else {
        return (Situation::Steady, None);
    };
    let is_left_over = |node| view.is_held(node) || view.server(node).is_some_and(|server| server.is_parked);
    if phase.is_over() && !is_left_over(&view.node) && !is_left_over(agreed) {
        return after_upgrade(view, memory, agreed);
    }
    let named = view.named().filter(|named| *named != agreed);
    let has_rival = named.is_some() || view.masters().any(|node| node != agreed);
    let may_have_moved = view.possible_successor.is_some();
    if !view.is_complete && (!view.is_serving(agreed) || has_rival || may_have_moved) {
        return (Situation::Unclear, None);
    }
    let finding = match named {
        Some(named) if view.is_master(named) && view.decided().is_some() => {
            let wait = if view.is_master(agreed) { TIMERS.grace } else { Duration::ZERO };
            view.adopt(Situation::ManagerDecided, named, wait)
        }
        _ if view.is_master(agreed) => with_master(view, memory, agreed),
        _ => without_master(view, memory, agreed),
    };
    match finding {
        (situation, None) if view.has_begun() && situation != Situation::ManagerBusy => {
            let abort = Action::Appoint(agreed.clone());
            (Situation::Switching, Some((abort, view.pause_time_max.saturating_add(TIMERS.takeover))))
        }
        // Without its server, a sidecar hears no manager.
        (situation, Some((Action::Promote(_), _))) if view.own().is_none() => (situation, None),
        finding => finding,
    }
}

/// Diagnoses a cluster whose agreed master is a master, although it may still be held.
fn with_master(view: &View, memory: &Memory, agreed: &PeerName) -> Finding {
    let named = view.named().filter(|named| *named != agreed);
    let is_busy = view.is_busy();
    let is_behind = named.is_some() && view.decided().is_none();
    if !is_behind && named.is_some_and(|named| view.server(named).is_none()) {
        return (Situation::ManagerBusy, None);
    }
    if let Some(successor) = view.possible_successor.as_ref().filter(|node| view.is_master(node)) {
        return (Situation::TwoMasters, follow(successor));
    }
    let is_successor = view.successor() == Some(&view.node);
    if view.node != *agreed && view.is_serving(&view.node) {
        let action = match (memory.origin, &view.manager) {
            (Origin::Started, _) => follow(agreed),
            // An unfenced switchover or the manager may have promoted it.
            _ if is_successor && !view.is_fenced || is_busy => None,
            (_, Some(_)) if !is_behind => Some((Action::Follow(agreed.clone()), TIMERS.grace)),
            _ => follow(agreed),
        };
        return (Situation::TwoMasters, action);
    }
    let promote = |wait| Some((Action::Promote(agreed.clone()), wait));
    if view.serving().any(|node| node != agreed) {
        // The manager would demote the wrong one.
        return (Situation::TwoMasters, promote(TIMERS.takeover).filter(|_| is_behind && !is_busy));
    }
    // Other replicas move right after the commit, because the new master may need them to accept writes.
    let is_left_behind = !view.is_routed
        && !view.is_held(&view.node)
        && view.own().is_some_and(|own| !own.is_master && !own.is_parked);
    if view.is_held(agreed) && !is_left_behind {
        return (Situation::Unfinished, promote(TIMERS.takeover).filter(|_| view.may_promote(agreed)));
    }
    let is_misdirected = match view.is_held(&view.node) {
        // A held server passes on no hellos, so its sidecar may be unable to find the manager.
        true => !(view.has_begun() || is_busy && view.named().is_some()),
        false => view.node != *agreed && !view.is_routed && (!is_successor || view.is_fenced),
    };
    if is_misdirected && view.own().is_some() {
        let is_master = view.is_master(&view.node);
        let source =
            view.transaction.source_of(&view.node).filter(|_| !is_master && !view.is_held(&view.node));
        // The manager may have promoted it before the hold took effect. Its next hello would show that.
        let wait = if is_master && is_busy { TIMERS.grace } else { Duration::ZERO };
        return (Situation::Misdirected, Some((Action::Follow(source.unwrap_or(agreed).clone()), wait)));
    }
    let may_inform = named.is_some() && !is_busy && (view.is_fenced || view.node == *agreed);
    if may_inform { (Situation::ManagerBehind, promote(TIMERS.grace)) } else { (Situation::Steady, None) }
}

/// Diagnoses a cluster whose agreed master is a replica or silent.
fn without_master(view: &View, memory: &Memory, agreed: &PeerName) -> Finding {
    let transaction = &view.transaction;
    let master = view.server(agreed);
    if view.is_busy() {
        return (Situation::ManagerBusy, None);
    }
    // Neither a server that starts with old data nor a held one can stand in for the master. As a replica, a manager may choose it.
    let is_unfit = match memory.origin {
        _ if view.is_held(&view.node) => master.is_none() && !view.has_begun(),
        _ if !view.is_master(&view.node) => false,
        Origin::Started if master.is_none() => view.is_fenced || view.successor() != Some(&view.node),
        origin => origin != Origin::Promoted && transaction.keeps_down(&view.node),
    };
    if is_unfit && view.node != *agreed && view.own().is_some() {
        return (Situation::Misdirected, follow(agreed));
    }
    // Of several masters, the one that the agreed server replicates from has replaced it.
    let is_source = |node: &&PeerName| {
        view.server(node).zip(master).is_some_and(|(it, of)| of.is_linked && it.history == of.history)
    };
    let source = view.serving().find(is_source);
    let mut serving = view.serving().filter(|node| source.is_none_or(|source| source == *node));
    // A silent master may serve behind a partition. Only the other server's own sidecar knows that it was promoted.
    let is_promoted =
        |node: &PeerName| !view.is_fenced || *node == view.node && memory.origin == Origin::Promoted;
    match (serving.next(), serving.next(), master) {
        (Some(_), Some(_), _) => (Situation::TwoMasters, None),
        (Some(only), ..)
            if master.is_some() || !transaction.topology.answers(agreed) && is_promoted(only) =>
        {
            view.adopt(Situation::Replaced, only, TIMERS.adoption)
        }
        (.., None) => (Situation::MasterSilent, None),
        (.., Some(master)) => {
            let is_committed = transaction
                .authority()
                .is_some_and(|authority| authority.held.get(agreed) == Some(&master.run));
            let may_restore = view.is_fenced || view.node == *agreed;
            let promote = Some((Action::Promote(agreed.clone()), TIMERS.takeover));
            if master.is_parked && view.named().is_none_or(|named| named == agreed) {
                (Situation::Abandoned, promote.filter(|_| may_restore && view.may_promote(agreed)))
            } else if is_committed && !master.is_loading && view.may_promote(agreed) {
                (Situation::Unfinished, promote)
            } else {
                // An unfenced switchover passes through this state.
                let is_moving = !view.is_fenced && view.successor().is_some();
                let wait = if is_moving { TIMERS.adoption } else { TIMERS.grace };
                elect(view, agreed, Situation::NoMaster, wait)
            }
        }
    }
}

/// Diagnoses a cluster without a running upgrade. Its roles are the operator's, except for what an upgrade leaves behind.
fn after_upgrade(view: &View, memory: &Memory, last_master: &PeerName) -> Finding {
    let is_recent = memory.is_in_aftercare(view.at);
    let own = view.own().filter(|own| !own.is_master && (is_recent || !own.is_linked));
    let source = own.and_then(|own| own.follows.as_ref());
    if source.is_none_or(|source| view.is_master(source)) {
        return (Situation::Steady, None);
    } else if !view.is_complete {
        return (Situation::Unclear, None);
    }
    let mut masters = view.masters();
    match (masters.next(), masters.next()) {
        _ if view.is_busy() => (Situation::ManagerBusy, None),
        (Some(_), None) if source == view.transaction.source_of(&view.node) => (Situation::Steady, None),
        (Some(only), None) if is_recent && view.named().is_none_or(|named| named == only) => {
            (Situation::Misdirected, follow(only))
        }
        (None, _) if view.leads_to_ring() => elect(view, last_master, Situation::Ring, TIMERS.grace),
        _ => (Situation::Steady, None),
    }
}

fn follow(master: &PeerName) -> Option<(Action, Duration)> {
    Some((Action::Follow(master.clone()), Duration::ZERO))
}

/// Chooses a master from servers that are all replicas or held.
fn elect(view: &View, agreed: &PeerName, kind: fn(Option<PeerName>) -> Situation, wait: Duration) -> Finding {
    let transaction = &view.transaction;
    let loaded = |node: &PeerName| view.server(node).filter(|server| !server.is_loading);
    // The upgrade stops a server while the master and the other replicas go on, so one of those has at least its data.
    let is_spare = |node: &PeerName| node != agreed && transaction.keeps_down(node);
    let has_replica =
        view.servers.keys().any(|other| other != agreed && !is_spare(other) && loaded(other).is_some());
    let is_needed = |node: &&PeerName| loaded(node).is_none() && !(has_replica && is_spare(node));
    if let Some(missing) = view.servers.keys().find(is_needed) {
        return (kind(Some(missing.clone())), None);
    }
    let candidates: Vec<_> = view.servers.keys().filter_map(|node| Some((node, loaded(node)?))).collect();
    // An unfenced switchover points the old master at the successor before it promotes that. Only the old master's sidecar
    // knows, and it can tell the others only while the transaction runs.
    let source = view
        .server(agreed)
        .filter(|_| !transaction.phase.is_over())
        .and_then(|server| server.follows.as_ref());
    let moved_to = view.possible_successor.as_ref().filter(|successor| source == Some(successor));
    let action = newest(&candidates, view.decided().or(moved_to).unwrap_or(agreed)).and_then(|newest| {
        // Older sidecars expect a server to be promoted by its own sidecar, or by that of the manager's master.
        if view.is_fenced || view.node == *view.named().unwrap_or(newest) {
            view.may_promote(newest).then(|| Action::Promote(newest.clone()))
        } else {
            let is_news = view.manager.is_none() && newest != agreed && !transaction.phase.is_over();
            is_news.then(|| Action::Appoint(newest.clone()))
        }
    });
    (kind(None), action.map(|action| (action, wait)))
}

/// Returns the node with the newest data: in the most common history, or in the last master's if that has come as far. A server
/// that has lost its data or served on its own has a history to itself. It counts only if it branched off with all the data of
/// the others, as after they have restarted from snapshots that predate a switchover.
fn newest<'a>(candidates: &[(&'a PeerName, &Server)], last_master: &PeerName) -> Option<&'a PeerName> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, server) in candidates {
        *counts.entry(&server.history).or_default() += 1;
    }
    let usual = candidates.iter().max_by_key(|(_, server)| (counts.get(&*server.history), server.offset))?;
    let own = candidates.iter().find(|(node, _)| *node == last_master).unwrap_or(usual);
    let continues = |it: &Server| it.branch_offset >= Some(usual.1.offset);
    let is_trusted = |it: &Server| continues(it) || [usual, own].iter().any(|of| of.1.history == it.history);
    let trusted = candidates.iter().filter(|(_, it)| is_trusted(it));
    trusted.max_by_key(|(node, server)| (server.offset, *node == last_master)).map(|(node, _)| *node)
}

impl View {
    /// Returns whether this node's server is, or is meant to be, a master.
    #[must_use]
    pub fn is_involved(&self) -> bool {
        self.transaction.topology.is_master(&self.node)
            || self.own().is_some_and(|server| server.is_master || server.is_parked)
    }

    #[must_use]
    pub fn server(&self, node: &PeerName) -> Option<&Server> {
        self.servers.get(node)?.as_ref()
    }

    fn own(&self) -> Option<&Server> {
        self.server(&self.node)
    }

    fn is_master(&self, node: &PeerName) -> bool {
        self.server(node).is_some_and(|server| server.is_master)
    }

    pub fn masters(&self) -> impl Iterator<Item = &PeerName> {
        self.servers.keys().filter(|node| self.is_master(node))
    }

    pub(super) fn is_held(&self, node: &PeerName) -> bool {
        self.transaction.is_held(node)
    }

    fn is_serving(&self, node: &PeerName) -> bool {
        self.is_master(node) && !self.is_held(node)
    }

    pub fn serving(&self) -> impl Iterator<Item = &PeerName> {
        self.masters().filter(|node| !self.is_held(node))
    }

    fn has_begun(&self) -> bool {
        self.transaction.authority().is_some_and(|authority| authority.switchover.is_some())
    }

    fn successor(&self) -> Option<&PeerName> {
        self.transaction.move_action()?.new_master.as_ref()
    }

    fn named(&self) -> Option<&PeerName> {
        self.manager.as_ref()?.master.as_ref()
    }

    /// Returns the manager's master, unless a switchover has begun since the manager chose it.
    fn decided(&self) -> Option<&PeerName> {
        let before = self.transaction.authority().and_then(|authority| authority.manager_epoch);
        self.manager.as_ref().filter(|manager| Some(manager.epoch) != before)?.master.as_ref()
    }

    fn is_busy(&self) -> bool {
        self.manager.as_ref().is_some_and(|manager| manager.is_busy)
    }

    /// Returns whether the manager has neither chosen nor is choosing another master than this node.
    fn may_promote(&self, node: &PeerName) -> bool {
        match self.named() {
            _ if self.manager.is_none() => true,
            Some(named) if named == node => self.is_master(node) || !self.is_busy(),
            Some(named) => {
                !self.is_busy()
                    && (self.server(named).is_some() || self.decided().is_none() && self.is_held(node))
            }
            None => false,
        }
    }

    /// Adopts a master. If an unfenced switchover has promoted it, the old master's sidecar gets the time to finish that step.
    fn adopt(&self, situation: Situation, master: &PeerName, wait: Duration) -> Finding {
        let step = self.transaction.move_action().filter(|_| self.successor() == Some(master));
        let is_following = |it: &Server| !it.is_master && it.follows.as_ref().is_none_or(|of| of == master);
        let is_finishing = |from: &PeerName| {
            self.transaction.topology.answers(from) && self.server(from).is_some_and(is_following)
        };
        if step.is_some_and(|step| !self.is_held(master) && is_finishing(&step.node)) {
            return (Situation::Switching, None);
        }
        (situation, Some((Action::Appoint(master.clone()), wait)))
    }

    /// Returns whether this node's server replicates from a ring: a path with more steps than servers passes one twice.
    fn leads_to_ring(&self) -> bool {
        let source =
            |node: &&PeerName| self.server(node).filter(|server| !server.is_master)?.follows.as_ref();
        std::iter::successors(Some(&self.node), source).nth(self.servers.len() + 1).is_some()
    }
}

impl Memory {
    /// Returns for how long the current situation has lasted.
    #[must_use]
    pub fn lasted(&self, now: Duration) -> Duration {
        self.finding.as_ref().map_or(Duration::ZERO, |(.., since)| now.saturating_sub(*since))
    }

    /// Returns whether an upgrade or a ring was recent.
    #[must_use]
    pub fn is_in_aftercare(&self, now: Duration) -> bool {
        self.active_at.is_some_and(|at| now.saturating_sub(at) <= TIMERS.aftercare)
    }

    fn observe(&mut self, view: &View, now: Duration) {
        let Transaction { topology, phase, .. } = &view.transaction;
        // Anything may have happened while this sidecar was frozen.
        if now.saturating_sub(std::mem::replace(&mut self.decided_at, now)) > TIMERS.grace {
            (self.finding, self.own_run) = (None, None);
        }
        if let Some(own) = view.own() {
            self.origin = match self.own_run.replace(own.run.clone()) {
                _ if !own.is_master => Origin::Promoted,
                _ if topology.is_master(&view.node) => Origin::Unknown,
                Some(run) if run == own.run => self.origin,
                Some(_) => Origin::Started,
                None => Origin::Unknown,
            };
        } else if self.own_run == Some(None) {
            // A server without a run ID may have restarted.
            self.own_run = None;
        }
        let has_progressed =
            !phase.is_over() && self.seen_at.replace(topology.seen_at) != Some(topology.seen_at);
        if has_progressed || view.leads_to_ring() {
            self.active_at = Some(now);
        }
    }
}

#[cfg(test)]
#[path = "roles_tests.rs"]
mod tests;
