//! Changes made to hosts outside Segue, and the remedies that the operator applies afterwards.

use fastrand::Rng;
use segue_upgrade::{
    compat::{FormatRules, wire},
    state::{EntryResponse, proposal::Proposal},
    steps::{Generation, Timestamp},
    transaction::Phase,
};

use crate::{
    checks::Seen,
    faults::{Fault, Kind, Operation, Trigger},
    server::Role,
    setup::{NEW, OLD},
    world::{Ms, World, note},
};

/// Deadline for the agreed state to reflect a server's new release.
const NOTICED_WITHIN: Ms = 8000;
/// Time without a master after which the operator promotes a replica.
const PROMOTES_AFTER: Ms = 40_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Installs a release, and usually restarts the server as a package script would.
    Install(Generation),
    /// Restarts a running server, and starts a stopped one.
    Restart,
    /// Replaces the host with an empty one that has this release.
    Rebuild(Generation),
    Remove,
}

/// A host that is gone for good.
#[derive(Clone, Copy, Debug)]
pub struct Loss {
    pub node: usize,
    /// Time after which the operator drops the node without being prompted.
    noticed_at: Ms,
    is_dropped: bool,
}

impl Change {
    pub fn random_fault(rng: &mut Rng, nodes: usize) -> Fault {
        let release = if rng.bool() { Generation::New } else { Generation::Old };
        let changes = [
            Self::Install(release),
            Self::Install(release),
            Self::Restart,
            Self::Rebuild(release),
            Self::Remove,
        ];
        let fault = Fault::random(rng, nodes);
        let trigger = match rng.u8(..8) {
            0..3 => Trigger::After(rng.u64(..25_000)),
            3 => Trigger::At(Operation::Hook),
            4 => Trigger::Soak,
            _ => fault.trigger,
        };
        Fault { trigger, kind: Kind::Outside(rng.choice(changes).unwrap()), ..fault }
    }
}

impl World {
    pub fn change_outside(&mut self, at: usize, change: Change, time: Ms) {
        if self.is_gone(at) {
            return;
        }
        let (shard, has_new_files) =
            (self.servers[at].shard, self.servers[at].files == Some(Generation::New));
        match change {
            // Nobody deletes the data of a master to downgrade it.
            Change::Install(Generation::Old) if has_new_files && self.ledger.is_master(at) => {}
            Change::Install(Generation::Old) if has_new_files => {
                self.servers[at].installed = Generation::Old;
                self.wipe(at);
                self.start_outside(at, time / 10);
            }
            Change::Install(release) => {
                (self.servers[at].installed, self.servers[at].is_tampered) = (release, true);
                if self.rng.u8(..4) > 0 {
                    self.start_outside(at, time / 10);
                }
            }
            Change::Restart => self.start_outside(at, time / 10),
            Change::Rebuild(release) => self.rebuild(at, release, time),
            Change::Remove => {
                let has_spare = self.servers.iter().filter(|server| server.shard == shard).count() > 2;
                if has_spare && self.loss.is_none() {
                    self.remove(at);
                }
            }
        }
    }

    pub fn is_gone(&self, at: usize) -> bool {
        self.loss.is_some_and(|loss| loss.node == at)
    }

    pub fn is_dropped(&self, at: usize) -> bool {
        self.loss.is_some_and(|loss| loss.node == at && loss.is_dropped)
    }

    /// Stops a server if it is running, and starts the installed release after `down_for`.
    fn start_outside(&mut self, at: usize, down_for: Ms) {
        if self.servers[at].files > Some(self.servers[at].installed) {
            return;
        }
        self.stop(at);
        (self.servers[at].is_crashed, self.servers[at].is_tampered) = (true, true);
        self.restart_after(at, down_for);
    }

    fn wipe(&mut self, at: usize) {
        self.lose_data(at);
        self.stop(at);
        self.servers[at].files = None;
    }

    fn destroy_sidecar(&mut self, at: usize, until: Ms) {
        let sidecar = &mut self.sidecars[at];
        (sidecar.kills, sidecar.down_until, sidecar.has_lost_state) = (sidecar.kills + 1, until, true);
        sidecar.last_known = None;
        self.sentinels.iter_mut().for_each(|sentinels| sentinels.forget(at));
    }

    fn rebuild(&mut self, at: usize, release: Generation, time: Ms) {
        let (shard, master) = (self.servers[at].shard, self.ledger.master(self.servers[at].shard));
        let other = (0..self.servers.len())
            .find(|other| *other != at && !self.is_gone(*other) && self.servers[*other].shard == shard);
        self.wipe(at);
        self.servers[at].installed = release;
        self.servers[at].configured = Role::ReplicaOf(if master == at { other.unwrap() } else { master });
        self.start_outside(at, time);
        self.destroy_sidecar(at, self.now + time);
        self.faults.healed_at = self.faults.healed_at.max(self.now + time);
    }

    fn remove(&mut self, at: usize) {
        // Half of the operators act only when the upgrade asks them to.
        let noticed_at = if self.rng.bool() { Ms::MAX } else { self.now + self.rng.u64(5000..30_000) };
        self.loss = Some(Loss { node: at, noticed_at, is_dropped: false });
        self.wipe(at);
        self.servers[at].is_crashed = true;
        self.destroy_sidecar(at, Ms::MAX);
    }

    /// Applies the remedies for a lost host. `is_asked` is true if the upgrade has paused or refused a command.
    pub fn repair(&mut self, at: Timestamp, is_asked: bool) {
        let Some(Loss { node, noticed_at, is_dropped }) = self.loss else { return };
        let is_unmanaged = self.sentinels.is_none() && self.setup.shape.shards == 1;
        let is_over = self.transaction().is_some_and(|transaction| transaction.phase.is_over());
        let is_calm = self.now > self.faults.healed_at;
        let is_still_agreed =
            !is_over && self.is_agreed(node) && self.now > self.faults.healed_at + PROMOTES_AFTER;
        // A stray master may be accepting writes meanwhile.
        let is_still_followed =
            is_over && self.ledger.is_master(node) && self.now > self.faults.healed_at + PROMOTES_AFTER;
        let lacks_master =
            is_still_agreed || is_still_followed || self.now > self.ledger.written_at + PROMOTES_AFTER;
        if is_unmanaged && is_calm && lacks_master {
            self.servers.iter_mut().for_each(|server| server.allow_any_promotion());
            // The upgrade may have stopped all replicas, and then asks the operator to start one.
            if self.fail_over(node).is_some() {
                note!(self, "the operator has promoted a replica");
                self.faults.healed_at = self.now;
            }
        }
        if self.sentinels.is_some() && is_still_agreed && self.ledger.is_master(node) {
            note!(self, "the operator lets Sentinel promote a replica that has no data");
            self.servers.iter_mut().for_each(|server| server.allow_any_promotion());
        }
        if is_over && is_unmanaged && !self.ledger.is_master(node) {
            let master = self.ledger.master(0);
            for at in (0..self.servers.len()).filter(|at| *at != master) {
                if self.servers[at].role == Role::ReplicaOf(node) {
                    self.reconfigure(at, Role::ReplicaOf(master));
                }
            }
        }
        // A registration that was still on its way adds the node again, and the upgrade then asks for the same remedy.
        let has_rejoined = self.mesh.state.nodes.contains_key(&self.names[node]);
        let is_due = if is_dropped { is_asked && has_rejoined } else { is_asked || self.now >= noticed_at };
        if !is_due {
            return;
        }
        let forget = Proposal::Forget { who: "operator".to_owned(), node: self.names[node].clone() };
        if self.agree(wire::encode(forget, FormatRules::NEWEST, at).unwrap()) != EntryResponse::Done {
            return;
        }
        self.seen.insert(Seen::Dropped);
        self.faults.healed_at = self.faults.healed_at.max(self.now);
        self.loss = Some(Loss { node, noticed_at, is_dropped: true });
        if self.rng.u8(..3) == 0 && !self.ledger.is_master(node) {
            note!(self, "the operator replaces {}", self.names[node]);
            let (release, time) =
                (self.rng.choice([Generation::Old, Generation::New]).unwrap(), self.rng.u64(..20_000));
            (self.loss, self.servers[node].has_joined) = (None, true);
            self.rebuild(node, release, time);
        }
    }

    /// Checks that the servers run the release that a new phase implies. Only changes too recent to have been detected are excused.
    pub fn check_claim(&mut self, phase: &Phase) {
        for at in (0..self.servers.len()).filter(|at| !self.is_gone(*at)) {
            let server = &self.servers[at];
            let claimed = match phase {
                Phase::Upgraded { .. } if self.is_standby(at) => Generation::Old,
                Phase::Upgraded { .. } | Phase::Done => Generation::New,
                // A rollback promises the original release, which a replacement doesn't have.
                Phase::RolledBack { .. } if server.has_joined => continue,
                Phase::RolledBack { .. } => self.setup.original(at),
                Phase::Failed { .. } if !server.is_tampered => self.setup.original(at),
                _ => continue,
            };
            let is_recent = server.is_tampered && self.now < server.changed_at + NOTICED_WITHIN;
            let is_member =
                self.transaction().is_some_and(|transaction| transaction.nodes.contains_key(&self.names[at]));
            if server.runs != claimed && !is_recent && is_member {
                return self
                    .fail(format!("{phase:?} is claimed while {} runs {:?}", self.names[at], server.runs));
            }
        }
    }

    /// Returns whether the status shows the release that each server actually runs. Commands base their reports on that status.
    pub fn is_registered(&self) -> bool {
        (0..self.servers.len()).filter(|at| !self.is_gone(*at)).all(|at| {
            let release = self.mesh.state.nodes.get(&self.names[at]).and_then(|node| node.release.as_deref());
            let expected = if self.servers[at].runs == Generation::New { NEW } else { OLD };
            release.is_some_and(|release| release.starts_with(expected))
        })
    }
}
