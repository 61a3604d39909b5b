//! Segue's guarantees, checked after every event.
//!
//! Segue must never let a second server accept writes, and never lose an acknowledged write. Losses that the same faults would
//! cause without Segue are excused by [`World::forgive`]. They come from a crash without persistence, a manager's failover to a server that
//! Segue hasn't emptied, or a config file that starts a server in the wrong role. `disk` checks that Segue leaves no such file if it can write it.

use segue_api::cause_code::CauseCode;
use segue_upgrade::{compat::Feature, roles::TIMERS, rollback::queries::RepairQueries, transaction::Phase};

use crate::{
    managers::Sentinels,
    server::{Command, Role, Server},
    setup::PAUSE_TIME_MAX,
    world::{Ms, World, note},
};

/// Number of writes that a master accepts between two polls.
const WRITES_PER_POLL: u64 = 2;
/// Time beyond `pause_time_max` within which an uncommitted switchover must be undone.
const RESTORE_TIME_MAX: Ms = 5000;
/// Time after which a stray master that everybody accepts counts as the real one.
const ACCEPTED_AFTER: Ms = 15_000;
/// Maximum time between opening a session and sending the promotion that it was opened for.
const FENCED_FOR: Ms = 5000;

/// Maximum time from the observation that allows a stop to the end of its hook.
pub const STOP_TIME_MAX: Ms = 2300;

/// Situations that the seeds are expected to cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Seen {
    Done,
    RolledBack,
    Failed,
    Paused,
    TakenBack,
    LateClaim,
    /// A server was stopped while it was still master.
    Restarted,
    /// A rollback was refused because only the new release can read the master's data.
    NoReturn,
    /// The interrupted start of such a master has succeeded after all, so that it can't be taken back.
    StartedLate,
    Failover,
    ShardFailover,
    StrayMaster,
    StrayDemoted,
    StrayWritesKept,
    /// One of two servers was elected with the writes that it had accepted as a stray master.
    StrayElected,
    /// A command reached a server after its session was closed.
    Fenced,
    RestoredByAnother,
    FinishedByAnother,
    Elected,
    ElectedAfterEnd,
    /// Sentinel or Redis Cluster began a failover while a command from the current leader was still in flight.
    RaceWithManager,
    /// A master failed between the last check and the stop of a replica.
    StoppedWithoutMaster,
    /// A running replica was stopped while too few others were left, whether or not it was answering.
    StoppedLastReplica,
    /// A crashed server was stopped permanently while no other server was master.
    StoppedCrashedWithoutMaster,
    /// A server was promoted while another one could still have received an earlier promotion.
    PromotedUnfenced,
    /// A server was elected although another one had all of its data and more.
    ElectedBehind,
    /// A restored master restarted as a replica of its held successor, and lost writes.
    SyncedFromHeld,
    /// The upgrade detected a release change made outside Segue.
    ChangedOutside,
    /// A registration without a condition took effect after it had timed out.
    RegisteredLate,
    Dropped,
    Joined,
    Postponed,
    EndedByGuard,
    DeposedBootedFirst,
    /// The operator has tried to finalize a release that keeps crashing.
    FinalizeRefused,
    RoleSaved,
    EventDelivered,
    BalancerMoved,
    Probed,
    /// The application wrote through the fixed address of a replica.
    Carried,
    StrayClientDisconnected,
    OnlyCopySaved,
    /// A rollback was refused because of newer content.
    RollbackRefused,
    ContentLost,
    /// The operator promoted the server that a sidecar had elected, but couldn't promote.
    PromotedByHand,
    /// A step that has ended made a node the agreed master whose server wasn't one.
    ReplicaAgreed,
    /// A rollback has chosen a copy whose server restarts with the old release.
    RevivedByRestart,
    /// It has chosen a running replica, which is promoted as it is.
    RevivedInPlace,
    RevivedWithConsent,
    /// A step has killed a server that had failed.
    Killed,
    FilesKept,
    /// The sidecars have dated their copies by different readings of the upgrade's clock.
    ClocksApart,
    /// An election has waited until a server's other writes were in kept files.
    DivergedCopyKept,
    /// A rollback has reported that all masters run the old release again.
    Relieved,
    StandbyPromoted,
    StandbyGivenUp,
    /// The operator has fixed the saves of a bad release.
    SaveFixed,
}

impl Seen {
    pub const REQUIRED: [Self; 41] = [
        Self::Relieved,
        Self::StandbyPromoted,
        Self::StandbyGivenUp,
        Self::RevivedByRestart,
        Self::RevivedInPlace,
        Self::RevivedWithConsent,
        Self::Killed,
        Self::FilesKept,
        Self::EventDelivered,
        Self::BalancerMoved,
        Self::Probed,
        Self::Carried,
        Self::StrayClientDisconnected,
        Self::OnlyCopySaved,
        Self::RollbackRefused,
        Self::ContentLost,
        Self::DeposedBootedFirst,
        Self::FinalizeRefused,
        Self::Postponed,
        Self::EndedByGuard,
        Self::ChangedOutside,
        Self::Dropped,
        Self::Joined,
        Self::Done,
        Self::RolledBack,
        Self::Failed,
        Self::Paused,
        Self::TakenBack,
        Self::LateClaim,
        Self::Restarted,
        Self::NoReturn,
        Self::Failover,
        Self::ShardFailover,
        Self::StrayMaster,
        Self::StrayDemoted,
        Self::StrayWritesKept,
        Self::Fenced,
        Self::RestoredByAnother,
        Self::FinishedByAnother,
        Self::Elected,
        Self::ElectedAfterEnd,
    ];
}

/// A server's data, represented as its latest write, which implies all preceding writes. Two servers' data can diverge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Data {
    write: usize,
    pub offset: u64,
}

impl Data {
    pub const EMPTY: Self = Self { write: 0, offset: 0 };
}

pub struct Ledger {
    /// The predecessor of each write.
    before: Vec<Data>,
    histories: u32,
    shards: Vec<Shard>,
    /// The old master in an uncommitted switchover, and the time since which the sidecars have been able to restore it.
    switching: Option<(usize, Ms)>,
    /// The node whose sidecar paused writes last.
    pub mover: usize,
    pub written_at: Ms,
    pub longest_outage: Ms,
    /// The longest time for which a stray master served before a sidecar demoted it.
    pub longest_stray: Ms,
}

#[derive(Clone, Copy)]
struct Shard {
    /// The server that accepts writes, or did so last.
    master: usize,
    /// The writes that must survive.
    kept: Data,
    /// What had been acknowledged when a master last crashed without persistence.
    before_crash: Data,
}

impl Ledger {
    pub fn new(shards: usize) -> Self {
        let shard = |master| Shard { master, kept: Data::EMPTY, before_crash: Data::EMPTY };
        let shards = (0..shards).map(shard).collect();
        let before = vec![Data::EMPTY];
        Self {
            before,
            histories: 0,
            shards,
            switching: None,
            mover: 0,
            written_at: 0,
            longest_outage: 0,
            longest_stray: 0,
        }
    }

    pub const fn new_history(&mut self) -> u32 {
        self.histories += 1;
        self.histories
    }

    pub fn master(&self, shard: usize) -> usize {
        self.shards[shard].master
    }

    pub fn kept(&self, shard: usize) -> Data {
        self.shards[shard].kept
    }

    pub fn is_master(&self, server: usize) -> bool {
        self.shards.iter().any(|shard| shard.master == server)
    }

    pub fn set_master(&mut self, shard: usize, master: usize) {
        self.shards[shard].master = master;
    }

    pub fn common(&self, mut one: Data, mut other: Data) -> Data {
        while one != other {
            let later = if one.offset > other.offset { &mut one } else { &mut other };
            *later = self.before[later.write];
        }
        one
    }

    /// Returns whether `data` has acknowledged writes that the master lost in a crash, and has since served without.
    fn predates_crash(&self, shard: usize, data: Data) -> bool {
        let Shard { kept, before_crash, .. } = self.shards[shard];
        let survived = self.common(before_crash, data);
        self.common(survived, kept) != survived
    }

    /// Returns the number of acknowledged writes that are missing from `data`.
    pub fn missing(&self, shard: usize, data: Data) -> u64 {
        let kept = self.shards[shard].kept;
        kept.offset - self.common(kept, data).offset
    }
}

impl World {
    pub fn write(&mut self, at: usize) {
        let (shard, data) = (self.servers[at].shard, self.servers[at].data);
        self.ledger.before.push(data);
        self.servers[at].data = Data { write: self.ledger.before.len() - 1, offset: data.offset + 1 };
        let ledger = &mut self.ledger;
        ledger.longest_outage = ledger.longest_outage.max(self.now - ledger.written_at);
        (ledger.written_at, ledger.switching) = (self.now, None);
        if self.servers[at].is_stray {
            return;
        }
        match ledger.missing(shard, data) {
            0 => ledger.shards[shard].kept = self.servers[at].data,
            lost => self.fail(format!("{} serves without {lost} acknowledged writes", self.names[at])),
        }
        self.note_write(at);
    }

    /// Excuses the loss of any writes in a server's shard that are missing from `data`.
    pub fn forgive(&mut self, at: usize, data: Data) {
        let shard = self.servers[at].shard;
        self.ledger.shards[shard].kept = self.ledger.common(self.ledger.shards[shard].kept, data);
    }

    /// Excuses the losses from a crash without persistence: the master's writes that a replica lacks, or any write if no master is
    /// serving.
    pub fn lose_by_crash(&mut self, at: usize) {
        let master = self.ledger.master(self.servers[at].shard);
        if master == at {
            let shard = &mut self.ledger.shards[self.servers[at].shard];
            shard.before_crash = shard.kept;
        }
        // A server that is being upgraded is no copy, because its files are set aside.
        let is_copy = |other: usize| {
            other != at
                && self.transaction().is_none_or(|transaction| !transaction.is_changing(&self.names[other]))
        };
        if !self.servers[master].is_master() || master == at && !(0..self.servers.len()).any(is_copy) {
            self.forgive(at, self.servers[at].data);
        }
        if master == at || !self.servers[master].is_master() {
            for other in 0..self.servers.len() {
                if other != at && self.servers[other].shard == self.servers[at].shard {
                    self.forgive(at, self.servers[other].data);
                }
            }
        }
    }

    /// Records a server as the real master, following a decision made outside Segue.
    pub fn accept(&mut self, at: usize) {
        note!(self, "{} counts as the master", self.names[at]);
        let shard = self.servers[at].shard;
        for (other, server) in self.servers.iter_mut().enumerate().filter(|(_, server)| server.shard == shard)
        {
            server.is_stray = other != at && server.role == Role::Master;
        }
        self.ledger.set_master(shard, at);
        if !self.servers[at].is_emptied {
            self.forgive(at, self.servers[at].data);
        }
    }

    /// Returns whether Sentinel started a failover after a command was sent, or so shortly before that no lease could have
    /// prevented the race.
    pub fn has_raced(&mut self, sent_at: Ms) -> bool {
        let began_at = self.sentinels.as_ref().and_then(|sentinels| sentinels.began_at);
        let has_raced = began_at.is_some_and(|at| sent_at <= at + TIMERS.lease.as_millis() as Ms);
        self.seen.extend(has_raced.then_some(Seen::RaceWithManager));
        has_raced
    }

    /// Checks a command before it is executed.
    pub fn check_command(&mut self, at: usize, command: Command, sender: usize, sent_at: Ms) {
        let is_promotion = command == Command::Promote && !self.servers[at].is_master();
        if is_promotion {
            let copies: Vec<_> =
                self.servers.iter().map(|server| (server.history, server.data.offset)).collect();
            note!(self, "the servers' histories and offsets are {copies:?}");
        }
        if is_promotion && self.sentinels.as_ref().is_some_and(Sentinels::is_busy) && !self.has_raced(sent_at)
        {
            self.fail(format!("{} is promoted during a Sentinel's failover", self.names[at]));
        }
        let server = &self.servers[at];
        match command {
            Command::Pause(_) => {
                (self.ledger.mover, self.ledger.switching) = (sender, Some((at, self.now)));
                if server.is_stray && !self.has_other_master(at) {
                    self.accept(at);
                }
            }
            Command::Follow(_) | Command::Park if server.is_stray => {
                self.ledger.longest_stray = self.ledger.longest_stray.max(self.now - server.role_since);
                self.seen.insert(Seen::StrayDemoted);
            }
            // A replica of a server that is down keeps its data. If it loses them later, the next write shows that.
            Command::Follow(master) if !self.servers[master].is_running => {}
            Command::Follow(master) if server.is_master() && self.ledger.is_master(at) => {
                let lost = self.ledger.missing(server.shard, self.servers[master].data);
                if lost > 0 && self.has_raced(sent_at) {
                    self.forgive(at, self.servers[master].data);
                } else if lost > 0
                    && self.sentinels.as_ref().is_some_and(|sentinels| sentinels.has_promoted(master))
                {
                    // Sentinel would demote it too.
                    self.accept(master);
                } else if lost > 0 {
                    self.fail(format!("{} is demoted with {lost} writes that only it has", self.names[at]));
                }
            }
            _ => {}
        }
    }

    /// Records that a command from Segue has made a server writable.
    pub fn opened_by_segue(&mut self, at: usize, sender: usize, sent_at: Ms) {
        let (shard, before) = (self.servers[at].shard, self.ledger.master(self.servers[at].shard));
        // A master that froze with its promotion unread wakes up like any other that Sentinel has replaced.
        let has_overruled = |sentinels: &Sentinels| {
            sentinels.has_promoted(before) || sentinels.has_replaced_since(at, sent_at)
        };
        if self.sentinels.as_ref().is_some_and(has_overruled)
            && before != at
            && self.servers[before].role == Role::Master
            && self.has_raced(sent_at)
        {
            self.servers[at].is_stray = true;
            return;
        }
        self.check_diverged_copies(at);
        // If one of only two servers has accepted writes as a stray master, either choice loses some.
        let data = self.servers[at].data;
        if self.servers.len() == 2 && self.ledger.common(self.ledger.shards[shard].kept, data) != data {
            self.seen.insert(Seen::StrayElected);
            self.forgive(at, data);
        }
        // Nothing identifies the history of a master that has crashed before any poll, so its writes may survive only in kept files.
        let rightful = self.ledger.shards[shard].kept;
        let is_kept = self.servers[before]
            .kept_files
            .iter()
            .any(|copy| self.ledger.common(*copy, rightful) == rightful);
        if is_kept
            && (1..=WRITES_PER_POLL).contains(&self.ledger.missing(shard, data))
            && self.ledger.common(rightful, data) != data
        {
            self.seen.insert(Seen::StrayElected);
            self.forgive(at, data);
        }
        // Either choice also loses some if a replica has been down since its master restarted without its data.
        let is_longer = data.offset >= self.ledger.shards[shard].kept.offset;
        if is_longer && self.ledger.predates_crash(shard, data) {
            self.forgive(at, data);
        }
        let is_ahead = |it: &Server| it.data != data && self.ledger.common(it.data, data) == data;
        let is_behind = self.servers.iter().any(|server| server.is_running && is_ahead(server));
        self.seen.extend(is_behind.then_some(Seen::ElectedBehind));
        let is_unfenced = |server: &Server| server.is_running && server.fenced_at + FENCED_FOR < sent_at;
        self.seen.extend(
            self.servers
                .iter()
                .any(is_unfenced)
                .then_some(Seen::PromotedUnfenced)
                .filter(|_| self.ledger.switching.is_none()),
        );
        let is_over = self.transaction().is_some_and(|transaction| transaction.phase.is_over());
        let by_another = if before == at { Seen::RestoredByAnother } else { Seen::FinishedByAnother };
        self.seen.extend(match self.is_in_switchover() {
            true => (sender != self.ledger.mover).then_some(by_another),
            false if self.setup.shape.shards > 1 => None,
            false => Some(if is_over { Seen::ElectedAfterEnd } else { Seen::Elected }),
        });
        if before != at {
            self.depose(before, at);
        }
        self.servers[at].has_parked = false;
        self.ledger.set_master(shard, at);
    }

    fn is_in_switchover(&self) -> bool {
        let is_parked_master = |server: &Server| server.role == Role::Parked && !server.is_parked_stray;
        self.ledger.switching.is_some() || self.servers.iter().any(is_parked_master)
    }

    /// Checks that the writes which an elected server lacks are kept, if another server still has them.
    fn check_diverged_copies(&mut self, elected: usize) {
        // A manager's failover may have left writes elsewhere while this master was suspended.
        let is_restored =
            self.sentinels.is_some() && self.servers[elected].has_parked && self.ledger.is_master(elected);
        let is_election = self.setup.shape.shards == 1
            && !self.is_in_switchover()
            && !is_restored
            && !self.is_revived(elected);
        if !is_election || !self.setup.has(Feature::Repairs) || self.seen.contains(&Seen::PromotedByHand) {
            return;
        }
        let may_finish_switchover = self.transaction().is_some_and(|it| it.is_held(&self.names[elected]));
        for (at, server) in self.servers.iter().enumerate() {
            let includes_writes = |copy: &Data| self.ledger.common(*copy, server.data) == server.data;
            // Segue doesn't know a host that has replaced a forgotten one until its sidecar has joined.
            let is_known = self.transaction().is_some_and(|it| it.nodes.contains_key(&self.names[at]));
            let is_replica = server.answers(self.now) && !server.is_master();
            if !is_known || !is_replica || includes_writes(&self.servers[elected].data) {
                continue;
            }
            // An election doesn't wait for a server that the upgrade has stopped, so it may lose the replication lag.
            let is_spare = self.transaction().is_some_and(|it| it.keeps_down(&self.names[at]))
                && self.servers[elected].linked_at.is_some();
            // A parked server doesn't sync, so `check_parked_writes` covers it.
            if server.kept_files.iter().any(includes_writes) {
                self.seen.insert(Seen::DivergedCopyKept);
            } else if !may_finish_switchover && !is_spare && !server.is_parked_stray {
                return self.fail(format!("the election discards writes that {} has", self.names[at]));
            }
        }
    }

    /// Checks that the writes of a parked stray master are kept before it syncs from a master with `data`.
    pub fn check_parked_writes(&mut self, at: usize, data: Data) {
        let Some(parked) = self.servers[at].parked_writes.take() else { return };
        let includes_writes = |copy: &Data| self.ledger.common(*copy, parked) == parked;
        // Sentinel makes a stray master sync regardless.
        if includes_writes(&data) || !self.setup.has(Feature::Repairs) || self.sentinels.is_some() {
            return;
        }
        if self.servers[at].kept_files.iter().any(includes_writes) {
            self.seen.insert(Seen::StrayWritesKept);
        } else if !self.transaction().is_some_and(|it| it.waives(CauseCode::UNKEPT_WRITES)) {
            self.fail(format!(
                "{} syncs, and the writes with which it was parked are not kept",
                self.names[at]
            ));
        }
    }

    fn has_other_master(&self, at: usize) -> bool {
        let is_real = |other: usize| {
            self.servers[other].is_master()
                && !self.servers[other].is_stray
                && self.servers[other].paused_until != Ms::MAX
        };
        (0..self.servers.len())
            .any(|other| other != at && self.servers[other].shard == self.servers[at].shard && is_real(other))
    }

    pub fn check(&mut self) {
        self.stamp_files();
        self.check_choices();
        for at in 0..self.servers.len() {
            let server = &self.servers[at];
            if !server.is_master() || server.paused_until == Ms::MAX {
                continue;
            }
            if !server.is_stray && self.has_other_master(at) {
                self.fail(format!("{} and another server both accept writes", self.names[at]));
            } else if server.is_stray
                && self.now > server.role_since + ACCEPTED_AFTER
                && self.is_agreed(at)
                && !self.has_other_master(at)
            {
                self.accept(at);
            }
        }
        if let Some((from, since)) = self.ledger.switching {
            let since = self.restore_due_since(from, since);
            self.ledger.switching = Some((from, since));
            if !self.could_restore(from) {
                self.ledger.switching = Some((from, self.now));
            } else if self.now > since + PAUSE_TIME_MAX + RESTORE_TIME_MAX {
                self.fail(format!("{} is healthy and still accepts no writes", self.names[from]));
            }
        }
    }

    /// While the successor is silent, only the old master's sidecar can undo a switchover, so its stall doesn't count.
    fn restore_due_since(&self, from: usize, began_at: Ms) -> Ms {
        let is_silent_successor = |at: usize| {
            !self.servers[at].answers(self.now)
                && self.transaction().is_some_and(|it| it.is_held(&self.names[at]))
        };
        let thawed_at = self.sidecars[from].frozen_until.min(self.now);
        if (0..self.servers.len()).any(is_silent_successor) { began_at.max(thawed_at) } else { began_at }
    }

    /// Returns whether the old master of an uncommitted switchover and a majority of the sidecars are healthy.
    fn could_restore(&self, from: usize) -> bool {
        // Only the old master's own sidecar restores it while the successor is silent.
        let may_restore = |node: usize| {
            let answers = |other: usize| self.servers[other].answers(self.now) && self.connects(node, other);
            let is_held =
                |other: &usize| self.transaction().is_some_and(|it| it.is_held(&self.names[*other]));
            node == from
                || !self.setup.has(Feature::Repairs)
                || (0..self.servers.len()).filter(is_held).all(answers)
        };
        let is_able = |node: usize| {
            self.is_in_mesh(node)
                && may_restore(node)
                && self.servers[node].answers(self.now)
                && self.connects(node, from)
                && self.sentinels.as_ref().is_none_or(|sentinels| sentinels.is_known_to(node))
        };
        let server = &self.servers[from];
        // Without a log, it may have to win an election.
        let may_have_lost_writes =
            server.has_configured_role() && server.role == Role::Parked && !server.lacks_offset;
        self.setup.is_fenced()
            && !may_have_lost_writes
            && self.is_agreed(from)
            && server.answers(self.now)
            && !matches!(server.role, Role::ReplicaOf(_))
            && self.ledger.is_master(from)
            && self.mesh.leader.is_some()
            && self.faults.delayed_until <= self.now
            && self.sentinels.as_ref().is_none_or(|sentinels| !sentinels.is_busy() && !self.is_isolated(from))
            && (0..self.servers.len()).any(is_able)
    }

    /// Returns the replicas that count towards a master's `min-replicas-to-write`.
    pub fn good_replicas(&self, master: usize) -> impl Iterator<Item = usize> {
        (0..self.servers.len()).filter(move |at| {
            let server = &self.servers[*at];
            server.role == Role::ReplicaOf(master)
                && server.is_linked
                && server.answers(self.now)
                && self.connects(*at, master)
        })
    }

    /// Checks that a stop leaves the master enough replicas, unless something has happened since the sidecar could last observe them.
    pub fn check_quorum(&mut self, stopped: usize) {
        let master = self.ledger.master(self.servers[stopped].shard);
        let good: Vec<_> = self.good_replicas(master).collect();
        let others = good.iter().filter(|at| **at != stopped).count();
        if self.servers[stopped].is_running && others < self.setup.replicas_min {
            self.seen.insert(Seen::StoppedLastReplica);
        }
        let thaws = self.servers.iter().map(|server| server.frozen_until);
        let reconnections =
            self.blocked_until.iter().flatten().copied().chain(thaws).filter(|until| *until <= self.now);
        let changes = self.servers.iter().map(|server| server.role_since).chain(reconnections);
        let changed_at = changes.fold(self.faults.armed_at, Ms::max);
        let was_observable = self.now > changed_at + STOP_TIME_MAX;
        if was_observable
            && self.servers[master].is_writable(self.now)
            && good.contains(&stopped)
            && good.len() == self.setup.replicas_min
        {
            self.fail(format!(
                "{} is stopped although its master needs it to accept writes",
                self.names[stopped]
            ));
        }
    }

    pub fn is_being_repaired(&self, at: usize) -> bool {
        self.is_revived(at) || self.transaction().is_some_and(|it| it.restarts_out_of_turn(&self.names[at]))
    }

    /// Checks that the upgrade stops no more servers at once than the strategy allows.
    pub fn check_stop(&mut self, at: usize) {
        let is_repair = std::mem::take(&mut self.sidecars[at].stops_for_repair) || self.is_being_repaired(at);
        self.servers[at].had_failed |= is_repair;
        // A failover may end the repair after it has stopped the server. Repeating that stop takes no other one down.
        let is_down_for_repair = self.servers[at].had_failed && !self.servers[at].is_running;
        if is_repair || is_down_for_repair {
            return;
        }
        let strategy = &self.setup.strategy;
        let is_down = |other: &usize| {
            let server = &self.servers[*other];
            *other != at && !server.is_running && !server.is_crashed && !server.had_failed
        };
        let down: Vec<_> = (0..self.servers.len()).filter(is_down).collect();
        let shares_shard = |other: &usize| {
            self.setup.shape.shards > 1 && self.servers[*other].shard == self.servers[at].shard
        };
        let shares_sentinels = |other: &usize| self.hosts_sentinel(*other) && self.hosts_sentinel(at);
        if down.len() >= strategy.batch
            || down.iter().any(|other| shares_shard(other) || shares_sentinels(other))
        {
            self.fail(format!("{} is stopped while the servers at {down:?} are down", self.names[at]));
        } else if self.servers[at].is_master() && strategy.master_restart.is_some() {
            self.seen.insert(Seen::Restarted);
        } else if !self.servers.iter().any(Server::is_master) {
            self.seen.insert(Seen::StoppedWithoutMaster);
            self.seen.extend(self.servers[at].is_crashed.then_some(Seen::StoppedCrashedWithoutMaster));
        }
    }

    /// Returns whether every shard has a master that accepts writes, replicas that receive them, and clients that reach it directly.
    pub fn is_healthy(&self) -> bool {
        let is_well = |(at, server): (usize, &Server)| match server.role {
            _ if self.is_gone(at) => !self.ledger.is_master(at),
            // Without an upgrade, a stray master is the operator's business.
            Role::Master => server.is_writable(self.now) && (server.is_stray || self.ledger.is_master(at)),
            Role::ReplicaOf(_) => server.is_linked && server.paused_until <= self.now,
            Role::Parked => false,
        };
        let is_balanced =
            self.balancer.is_none_or(|at| self.ledger.is_master(at) || self.servers[at].is_stray);
        self.servers.iter().enumerate().all(is_well) && is_balanced && !self.forwards_needlessly()
    }

    /// Records the upgrade's outcome, which [`Self::check_claim`] has already verified against the servers.
    pub fn note_end(&mut self) {
        self.check_kept_files();
        self.seen.insert(match self.transaction().unwrap().phase {
            Phase::Done => Seen::Done,
            Phase::RolledBack { .. } => Seen::RolledBack,
            _ => Seen::Failed,
        });
    }
}
