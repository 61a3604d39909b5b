//! The role decision logic, which determines the master and where each replica replicates from.
//!
//! Every sidecar calls [`decide`] after each poll of its server. That function classifies the situation and returns at most one
//! action. `docs/switchover.md` lists the situations. None of this applies to a sharded cluster, which elects its own masters.

#[doc(hidden)]
pub mod divergence;
mod election;
pub mod outage;
#[doc(hidden)]
pub mod tenure;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use segue_core::PeerName;

use super::{rollback::repairs::ServerOutage, steps::Timestamp, transaction::Transaction};
use crate::rollback::queries::RepairQueries;
use election::elect;

/// The intervals and timeouts used by the role logic.
pub struct Timers {
    /// Interval between polls of a server.
    pub poll: Duration,
    /// Timeout after which a server is considered unreachable.
    pub probe: Duration,
    /// How long an observation and the agreed state remain valid as the basis for a command that changes a role.
    pub lease: Duration,
    /// How long a switchover may stall before any sidecar may finish or undo it.
    pub takeover: Duration,
    /// Grace period for a manager or an operator to complete a role change before a sidecar intervenes.
    pub grace: Duration,
    /// Delay before a master that an operator has promoted is adopted, unless the move is seen to be complete.
    pub adoption: Duration,
    /// How long the sidecars keep pointing misdirected replicas at the master after an upgrade has finished or a replication
    /// cycle was seen.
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

/// One sidecar's view of the cluster, which is the input to [`decide`].
#[derive(Clone, Debug)]
pub struct View {
    pub node: PeerName,
    /// The latest transaction, which may already have finished.
    pub transaction: Transaction,
    /// The servers that were queried. The value is `None` if a server didn't respond.
    pub servers: BTreeMap<PeerName, Option<Server>>,
    /// Whether all servers were queried, rather than just this node's server and its master.
    pub is_complete: bool,
    pub manager: Option<Manager>,
    /// Whether switchovers are fenced, which requires that the transaction has an [`Authority`](crate::state::authority::Authority) and
    /// that the driver supports fencing.
    pub is_fenced: bool,
    /// Whether this node's server replicates from an expected address: either the configured address of its intended upstream
    /// node, or the master's address according to the failover manager.
    pub is_routed: bool,
    /// The node that may have become master in an unfenced switchover, which the agreed state records only afterwards. Set if
    /// this node's server has been demoted or restarted since that switchover began.
    pub possible_successor: Option<PeerName>,
    pub pause_time_max: Duration,
    /// The host's uptime when the first server was queried.
    pub at: Duration,
}

#[derive(Clone, Debug, Default)]
pub struct Server {
    pub is_master: bool,
    /// Whether the server is a former master that a switchover has demoted but not yet pointed at a new master.
    pub is_parked: bool,
    pub is_linked: bool,
    pub is_loading: bool,
    /// The node that the server replicates from, if known.
    pub follows: Option<PeerName>,
    /// The server's replication ID. Offsets are only comparable between servers with the same one.
    pub history: String,
    pub offset: u64,
    /// The offset at which a promotion started the current replication history. Offsets keep counting across promotions.
    pub branch_offset: Option<u64>,
    /// The server's run ID, which changes on every restart.
    pub run: Option<String>,
}

/// The state of an external failover manager, such as Sentinel.
#[derive(Clone, Debug, Default)]
pub struct Manager {
    /// The node that the manager considers the master, if it can be identified.
    pub master: Option<PeerName>,
    /// The manager's epoch, which changes whenever it switches to a different master.
    pub epoch: u64,
    /// Whether the manager is or may be in the middle of a failover.
    pub is_busy: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Situation {
    Steady,
    /// The cluster's state can't be diagnosed without querying all servers and the failover manager.
    Unclear,
    Switching,
    /// A switchover has stalled before its commit.
    Abandoned,
    /// A switchover has stalled after its commit.
    Unfinished,
    /// This node's server is replicating from the wrong server, or is still blocked from accepting writes after a switchover.
    Misdirected,
    TwoMasters,
    /// Another server has been promoted externally in place of the agreed master.
    Replaced,
    ManagerDecided,
    /// The failover manager, such as Sentinel, is running a failover, or its chosen master is unreachable.
    ManagerBusy,
    /// The failover manager, such as Sentinel, has missed a switchover and still considers a replica to be the master.
    ManagerBehind,
    MasterSilent,
    /// All reachable servers are replicas. Holds an unavailable node, if there is one, whose server might be master or have newer
    /// data.
    NoMaster(Option<PeerName>),
    /// No upgrade is running, and the servers replicate from each other in a cycle. Holds an unavailable node, if there is one,
    /// whose server might be master or have newer data.
    Ring(Option<PeerName>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Make this node's server an ordinary replica of the given node.
    Follow(PeerName),
    /// Record the given node as the agreed master. This also aborts any uncommitted switchover.
    Appoint(PeerName),
    /// Record the given node as the agreed master, promote its server so that it accepts writes, and notify the manager.
    Promote(PeerName),
}

/// A diagnosed situation, with an optional action and how long the situation must persist before that action is taken.
type RoleDiagnosis = (Situation, Option<(Action, Duration)>);

/// How this node's server became a master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Origin {
    #[default]
    Unknown,
    /// The agreed state has recorded this process as master, and it has answered as one in every poll since.
    Agreed,
    /// The server was promoted while running: the same process has been seen as a replica since the agreed state last recorded it
    /// as master.
    Promoted,
    /// The server process started up as a master, with whatever data was in its files.
    Started,
}

/// Evidence about restarted servers. It is gathered while the agreed master's server is a replica, and without fencing also while
/// another server is a master.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct Restarts {
    /// The old master of the last switchover, if its config has made it a master again.
    pub deposed: Option<PeerName>,
    /// The servers that have loaded a log of their writes, and therefore report no offset.
    pub from_log: BTreeSet<PeerName>,
    /// Whether the agreed master's server has the role with which it has started.
    pub has_master_restarted: bool,
    /// The servers that have not been linked to a master since their start or their last change of role.
    pub unsynced: BTreeSet<PeerName>,
    /// How long each other replica has been without its link.
    pub unlinked_for: BTreeMap<PeerName, Duration>,
    /// The servers that are known to have no data.
    pub empty: BTreeSet<PeerName>,
    /// The replication ID that each server had before its present one, if it has kept its data across that change.
    pub earlier_histories: BTreeMap<PeerName, String>,
    /// Whether the upgrade has been over for so long that the operator may have chosen another master since.
    pub is_master_forgotten: bool,
}

/// State that [`decide`] keeps between calls.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    decided_at: Duration,
    /// The latest diagnosis, with the term in which it was made and the time at which it first appeared.
    finding: Option<(RoleDiagnosis, u64, Duration)>,
    own_run: Option<Option<String>>,
    origin: Origin,
    /// The agreed master, if its server was last seen in sync with this node's server as its master.
    replaced: Option<PeerName>,
    /// The timestamp of the latest topology seen in a running transaction.
    seen_at: Option<Timestamp>,
    /// When a transaction last made progress, or a replication cycle was last seen.
    active_at: Option<Duration>,
    restarts: Restarts,
    /// The transaction and its number of master changes when a switchover last chose this node.
    chosen_in: Option<(u64, u64)>,
}

/// Classifies the situation and returns the role change, if any, that this sidecar should make. `now` is the host's uptime.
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

/// Returns whether a previously decided action is still warranted by a fresh view.
#[must_use]
pub fn still_holds(view: &View, memory: &Memory, action: &Action) -> bool {
    diagnose(view, memory).1.is_some_and(|(due, wait)| due == *action && wait <= memory.lasted(view.at))
}

/// Returns whether this node may continue its switchover to `successor`. It may not if any other server claims to be master, or
/// if the failover manager (such as Sentinel) is failing over or has chosen a different master.
#[must_use]
pub fn is_undisputed(view: &View, successor: &PeerName) -> bool {
    let is_agreed = |node: &PeerName| view.transaction.topology.is_master(node);
    let has_moved = is_agreed(successor) || view.own().is_some_and(|own| !own.is_master && !own.is_parked);
    let is_expected = |named: &PeerName| *named == view.node || named == successor && has_moved;
    let is_calm = |manager: &Manager| !manager.is_busy && manager.master.as_ref().is_none_or(is_expected);
    view.manager.as_ref().is_none_or(is_calm)
        && view.masters().all(|node| is_agreed(node) || node == successor)
}

fn diagnose(view: &View, memory: &Memory) -> RoleDiagnosis {
    let Transaction { topology, phase, .. } = &view.transaction;
    if topology.has_shards() {
        return (Situation::Steady, None);
    }
    let Some(agreed) = topology.master() else { return (Situation::Steady, None) };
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
        // A sidecar discovers managers through its own server, so it can't rule out a failover while that server is down.
        (situation, Some((Action::Promote(_), _))) if view.own().is_none() => (situation, None),
        finding => finding,
    }
}

/// Diagnoses a cluster in which the agreed master's server has the master role, although its writes may still be blocked.
fn with_master(view: &View, memory: &Memory, agreed: &PeerName) -> RoleDiagnosis {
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
            // A manager may have promoted it just before the restart, which its next hello shows.
            (Origin::Started, _) if is_busy => Some((Action::Follow(agreed.clone()), TIMERS.grace)),
            (Origin::Started, _) => follow(agreed),
            // This server may be the rightful master, promoted by an unfenced switchover or by a failover in progress.
            _ if is_successor && !view.is_fenced || is_busy => None,
            // The manager has replaced this server, so every write that it accepts from now on is lost.
            (Origin::Agreed, _) if view.decided() == Some(agreed) => follow(agreed),
            (_, Some(_)) if !is_behind => Some((Action::Follow(agreed.clone()), TIMERS.grace)),
            // If the step of an unfenced switchover was given up, only the old master's sidecar knows, and demotes its own server.
            _ if !view.is_fenced && memory.was_successor(view) => {
                Some((Action::Follow(agreed.clone()), TIMERS.grace))
            }
            _ => follow(agreed),
        };
        return (Situation::TwoMasters, action);
    }
    let promote = |wait| Some((Action::Promote(agreed.clone()), wait));
    if view.serving().any(|node| node != agreed) {
        // A manager that has missed the switchover would demote the agreed master, unless a promotion announces it again.
        let action = if is_behind && !is_busy { promote(TIMERS.takeover) } else { None };
        return (Situation::TwoMasters, action);
    }
    // Other replicas move right after the commit, because the new master may need them to accept writes.
    let is_left_behind = !view.is_routed
        && !view.is_held(&view.node)
        && view.own().is_some_and(|own| !own.is_master && !own.is_parked);
    if view.is_held(agreed) && !is_left_behind {
        let action = if view.may_promote(agreed) { promote(TIMERS.takeover) } else { None };
        return (Situation::Unfinished, action);
    }
    let is_misdirected = match view.is_held(&view.node) {
        // A held server passes on no hellos, so its sidecar may be unable to find the manager.
        true => !(view.has_begun() || is_busy && view.named().is_some()),
        false => view.node != *agreed && !view.is_routed && (!is_successor || view.is_fenced),
    };
    if is_misdirected && view.own().is_some() {
        let is_master = view.is_master(&view.node);
        let source =
            if is_master || view.is_held(&view.node) { None } else { view.transaction.source_of(&view.node) };
        // The manager may have promoted this server before the hold took effect, so wait for the manager's next hello.
        let wait = if is_master && is_busy { TIMERS.grace } else { Duration::ZERO };
        return (Situation::Misdirected, Some((Action::Follow(source.unwrap_or(agreed).clone()), wait)));
    }
    let may_inform = named.is_some() && !is_busy && (view.is_fenced || view.node == *agreed);
    if may_inform { (Situation::ManagerBehind, promote(TIMERS.grace)) } else { (Situation::Steady, None) }
}

/// Diagnoses a cluster in which the agreed master's server is a replica or unreachable.
fn without_master(view: &View, memory: &Memory, agreed: &PeerName) -> RoleDiagnosis {
    let transaction = &view.transaction;
    let master = view.server(agreed);
    if view.is_busy() {
        return (Situation::ManagerBusy, None);
    }
    let is_being_revived = view.is_fenced
        && master.is_none()
        && transaction.revival_of(agreed).is_some_and(|revival| revival.chosen.is_none());
    // A server that is held, or has started as a master with old data, must not replace the agreed master. It is demoted, which
    // also lets a manager choose it in a proper failover.
    let is_unfit = match memory.origin {
        _ if view.is_held(&view.node) => master.is_none() && !view.has_begun(),
        _ if !view.is_master(&view.node) => false,
        Origin::Started if master.is_none() && memory.replaced.as_ref() != Some(agreed) => {
            view.is_fenced || view.successor() != Some(&view.node)
        }
        Origin::Promoted => false,
        // Nobody would adopt this server. As a replica, it offers its data to the revival, which compares all copies.
        _ if is_being_revived && memory.replaced.as_ref() != Some(agreed) => true,
        _ => transaction.keeps_down(&view.node),
    };
    if is_unfit && view.node != *agreed && view.own().is_some() {
        return (Situation::Misdirected, follow(agreed));
    }
    // If there are several masters, the agreed master's replacement is the one that it now replicates from.
    let is_source = |node: &&PeerName| {
        view.server(node).zip(master).is_some_and(|(it, of)| of.is_linked && it.history == of.history)
    };
    let source = view.serving().find(is_source);
    if source.is_none()
        && let Some(deposed) = &memory.restarts.deposed
        && view.is_master(deposed)
        // An unfenced switchover may have returned the role to it.
        && (master.is_some() || view.successor() != Some(deposed))
    {
        let demote = (*deposed == view.node).then(|| (Action::Follow(agreed.clone()), TIMERS.takeover));
        return (Situation::Misdirected, demote);
    }
    let mut serving = view.serving().filter(|node| source.is_none_or(|source| source == *node));
    // A silent master may serve behind a partition. Only the other server's own sidecar knows that it was promoted, or that the
    // agreed master had become its replica.
    let has_taken_over = memory.origin == Origin::Promoted || memory.replaced.as_ref() == Some(agreed);
    let is_promoted = |node: &PeerName| !view.is_fenced || *node == view.node && has_taken_over;
    match (serving.next(), serving.next(), master) {
        (None, ..) if transaction.revival_of(agreed).is_some_and(|revival| revival.chosen.is_some()) => {
            (Situation::NoMaster(None), promote_chosen(view))
        }
        (Some(_), Some(_), _) => (Situation::TwoMasters, None),
        (Some(only), ..)
            if master.is_some() || !transaction.topology.answers(agreed) && is_promoted(only) =>
        {
            // Until the move is recorded, a restart would make the new master look like one that has come back in an outdated role.
            let has_stepped_down = master.is_some_and(|master| !master.is_parked);
            let is_settled = view.is_fenced && (source.is_some() || has_stepped_down && is_promoted(only));
            view.adopt(Situation::Replaced, only, if is_settled { Duration::ZERO } else { TIMERS.adoption })
        }
        (.., None) => (Situation::MasterSilent, None),
        (.., Some(master)) => {
            let is_committed = transaction
                .authority()
                .is_some_and(|authority| authority.held.get(agreed) == Some(&master.run));
            let may_restore = view.is_fenced || view.node == *agreed;
            let promote = Some((Action::Promote(agreed.clone()), TIMERS.takeover));
            let is_abandoned = master.is_parked && !election::is_outrun(view, memory, agreed);
            if is_abandoned && view.named().is_none_or(|named| named == agreed) {
                if let Some(successor) = silent_successor(view).filter(|_| view.node != *agreed) {
                    return (Situation::NoMaster(Some(successor.clone())), None);
                }
                (Situation::Abandoned, if may_restore && view.may_promote(agreed) { promote } else { None })
            } else if is_committed && !master.is_loading && view.may_promote(agreed) {
                (Situation::Unfinished, promote)
            } else {
                // An unfenced switchover briefly leaves no master, so it gets more time before an election.
                let is_moving = !view.is_fenced && view.successor().is_some();
                let wait = if is_moving { TIMERS.adoption } else { TIMERS.grace };
                elect(view, memory, agreed, Situation::NoMaster, wait)
            }
        }
    }
}

/// Promotes this node's server if a rollback has chosen its copy, and it has loaded that.
fn promote_chosen(view: &View) -> Option<(Action, Duration)> {
    let Transaction { topology, .. } = &view.transaction;
    let own = view.own()?;
    let has_copy =
        !own.is_loading && !view.transaction.revival_of(&view.node)?.has_lost_chosen_copy(own.run.as_deref());
    let is_ready = view.transaction.is_due_for_promotion(&view.node) && has_copy;
    // A manager needs a moment to reconnect to a server that has just started.
    let may_miss_manager = view.manager.is_none() && topology.members.values().any(|node| node.hosts_manager);
    let wait = if may_miss_manager { TIMERS.grace } else { Duration::ZERO };
    (is_ready && allows_revival(view)).then(|| (Action::Promote(view.node.clone()), wait))
}

/// Diagnoses a cluster with no running upgrade. The operator is in charge of the roles then, so this only cleans up after a
/// recent upgrade and breaks replication cycles.
fn after_upgrade(view: &View, memory: &Memory, last_master: &PeerName) -> RoleDiagnosis {
    let is_recent = memory.is_in_aftercare(view.at);
    let own = view.own().filter(|own| !own.is_master && (is_recent || !own.is_linked));
    let source = own.and_then(|own| own.follows.as_ref());
    if source.is_none_or(|source| view.is_master(source)) {
        return (Situation::Steady, None);
    } else if !view.is_complete {
        return (Situation::Unclear, None);
    }
    // Any other master may then be a former one that has restarted with old data.
    let awaits_last_master = source == Some(last_master) && view.server(last_master).is_none();
    let mut masters = view.masters();
    match (masters.next(), masters.next()) {
        _ if view.is_busy() => (Situation::ManagerBusy, None),
        (Some(_), _) if awaits_last_master && view.decided().is_none() => (Situation::Steady, None),
        (Some(_), None) if source == view.transaction.source_of(&view.node) => (Situation::Steady, None),
        (Some(only), None) if is_recent && view.named().is_none_or(|named| named == only) => {
            (Situation::Misdirected, follow(only))
        }
        (None, _) if view.leads_to_ring() => elect(view, memory, last_master, Situation::Ring, TIMERS.grace),
        _ => (Situation::Steady, None),
    }
}

fn follow(master: &PeerName) -> Option<(Action, Duration)> {
    Some((Action::Follow(master.clone()), Duration::ZERO))
}

/// Returns whether this node's server may become the master of a revival. No other server may be accepting writes, and that
/// includes one that a manager has promoted behind a partition.
#[must_use]
pub fn allows_revival(view: &View) -> bool {
    let Some(revival) = view.transaction.revival_of(&view.node) else { return false };
    let is_accounted_for =
        |named: &PeerName| revival.copies.contains_key(named) || view.server(named).is_some();
    let is_manager_calm =
        view.manager.is_none() || !view.is_busy() && view.named().is_some_and(is_accounted_for);
    // A failover whose servers have all failed stays in progress for minutes.
    let has_failed = |node: &PeerName| view.transaction.outage_of(node) == Some(ServerOutage::Down);
    let is_alone = view.servers.keys().all(|node| *node == view.node || has_failed(node));
    (is_manager_calm || is_alone) && view.serving().all(|node| *node == view.node)
}

/// Returns the successor of an interrupted switchover if it doesn't answer, and may be running as a held master. The old
/// master's config file would make it sync from there after a restart, and only its own sidecar can correct that file.
#[must_use]
pub fn silent_successor(view: &View) -> Option<&PeerName> {
    let outages = &view.transaction.repairs()?.outages;
    let may_run = |node: &PeerName| outages.get(node) != Some(&ServerOutage::Down);
    view.servers.keys().find(|node| view.is_held(node) && view.server(node).is_none() && may_run(node))
}

impl View {
    /// Returns whether this node's server is a master, a parked former master, the agreed master, or about to be promoted.
    #[must_use]
    pub fn is_involved(&self) -> bool {
        self.transaction.topology.is_master(&self.node)
            || self.transaction.is_due_for_promotion(&self.node)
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

    /// Returns the master chosen by the failover manager, such as Sentinel, unless a later switchover or election has superseded that.
    fn decided(&self) -> Option<&PeerName> {
        let before = self.transaction.authority().and_then(|authority| authority.manager_epoch);
        self.manager.as_ref().filter(|manager| Some(manager.epoch) != before)?.master.as_ref()
    }

    fn is_busy(&self) -> bool {
        self.manager.as_ref().is_some_and(|manager| manager.is_busy)
    }

    /// Returns whether `node` can be promoted without conflicting with the manager, which must neither have chosen a different
    /// master nor be failing over to one.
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

    /// Returns a diagnosis whose action records `master` in the agreed state after `wait`. There is no action if `master` was
    /// promoted by an unfenced switchover that the old master's sidecar is still finishing.
    fn adopt(&self, situation: Situation, master: &PeerName, wait: Duration) -> RoleDiagnosis {
        let step = self.transaction.move_action().filter(|step| step.new_master.as_ref() == Some(master));
        // That sidecar doesn't continue while its server is parked or held, but waits for this decision.
        let is_following =
            |it: &Server| !it.is_master && !it.is_parked && it.follows.as_ref().is_none_or(|of| of == master);
        let is_finishing = |from: &PeerName| {
            self.transaction.topology.answers(from)
                && !self.is_held(from)
                && self.server(from).is_some_and(is_following)
        };
        if step.is_some_and(|step| !self.is_held(master) && is_finishing(&step.node)) {
            return (Situation::Switching, None);
        }
        (situation, Some((Action::Appoint(master.clone()), wait)))
    }

    /// Returns whether the replication chain from this node's server runs into a cycle. A chain with more hops than there are
    /// servers must visit one of them twice.
    fn leads_to_ring(&self) -> bool {
        let source =
            |node: &&PeerName| self.server(node).filter(|server| !server.is_master)?.follows.as_ref();
        std::iter::successors(Some(&self.node), source).nth(self.servers.len() + 1).is_some()
    }
}

impl Memory {
    /// Sets the evidence that accompanies the next view.
    #[doc(hidden)]
    pub fn set_restarts(&mut self, restarts: Restarts) {
        self.restarts = restarts;
    }

    /// Returns how long the current situation has lasted.
    #[must_use]
    pub fn lasted(&self, now: Duration) -> Duration {
        self.finding.as_ref().map_or(Duration::ZERO, |(.., since)| now.saturating_sub(*since))
    }

    /// Returns whether an upgrade was active, or a replication cycle was seen, within the last [`Timers::aftercare`].
    #[must_use]
    pub fn is_in_aftercare(&self, now: Duration) -> bool {
        self.active_at.is_some_and(|at| now.saturating_sub(at) <= TIMERS.aftercare)
    }

    /// Returns whether the latest switchover chose this node. Only from format level 9 on does the agreed state retain that.
    fn was_successor(&self, view: &View) -> bool {
        let transaction = &view.transaction;
        match transaction.authority() {
            Some(authority) => authority.target.as_ref() == Some(&view.node),
            None => self.chosen_in == Some((transaction.id, transaction.topology.master_moves)),
        }
    }

    fn observe(&mut self, view: &View, now: Duration) {
        let Transaction { id, topology, phase, .. } = &view.transaction;
        if view.successor() == Some(&view.node) {
            self.chosen_in = Some((*id, topology.master_moves));
        }
        // Anything may have happened while this sidecar was frozen.
        if now.saturating_sub(std::mem::replace(&mut self.decided_at, now)) > TIMERS.grace {
            (self.finding, self.own_run) = (None, None);
        }
        if let Some(own) = view.own() {
            self.origin = match self.own_run.replace(own.run.clone()) {
                _ if !own.is_master => Origin::Promoted,
                _ if topology.is_master(&view.node) => Origin::Agreed,
                Some(run) if run == own.run => self.origin,
                Some(_) => Origin::Started,
                None => Origin::Unknown,
            };
            match topology.master().and_then(|agreed| Some((agreed, view.server(agreed)?))) {
                _ if !own.is_master => self.replaced = None,
                Some((agreed, server)) => {
                    let is_replica = !server.is_master && server.is_linked && server.history == own.history;
                    self.replaced = is_replica.then(|| agreed.clone());
                }
                None => {}
            }
        } else if self.own_run == Some(None) {
            // A server without a run ID may have restarted.
            self.own_run = None;
        } else if self.origin == Origin::Agreed {
            // It may be demoted and promoted again unnoticed.
            self.origin = Origin::Unknown;
        }
        let has_progressed =
            !phase.is_over() && self.seen_at.replace(topology.seen_at) != Some(topology.seen_at);
        if has_progressed || view.leads_to_ring() {
            self.active_at = Some(now);
        }
    }
}

#[cfg(test)]
mod tests;
