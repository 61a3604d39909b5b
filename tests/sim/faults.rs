//! Faults and their triggers. Each fault in a run is armed once the previous one has fired.

use std::collections::VecDeque;

use fastrand::Rng;
use segue_upgrade::transaction::Phase;

use crate::{
    checks::Seen,
    outside::Change,
    server::{Command, Role},
    setup::Setup,
    world::{Ms, World, note},
};

/// Time after which hooks stop failing and the operator stops interfering, so that the upgrade must finish.
pub const TROUBLE_ENDS_AT: Ms = 40_000;

/// A sidecar operation. A fault fires after a read, or while a command or proposal is in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Read,
    Open,
    Pause,
    Park,
    Hold,
    Promote,
    Release,
    Follow,
    Announce,
    Propose,
    Hook,
    SaveRole,
}

impl Operation {
    pub const fn of(command: Command) -> Self {
        match command {
            Command::Status => Self::Read,
            Command::Pause(_) => Self::Pause,
            Command::Park | Command::ParkAndPostpone => Self::Park,
            Command::Hold => Self::Hold,
            Command::Promote | Command::FailOver | Command::TakeOver => Self::Promote,
            Command::Release | Command::EndPostponement | Command::Disconnect => Self::Release,
            Command::Follow(_) | Command::FollowPostponed(_) => Self::Follow,
            Command::Announce => Self::Announce,
            Command::RewriteConfig => Self::SaveRole,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Trigger {
    /// Fires this long after the previous fault.
    After(Ms),
    At(Operation),
    /// Fires at the nth operation, counted from the previous fault or else from the first write pause.
    Nth(u32),
    /// A `stop` hook has been started.
    StopHook,
    /// The last node runs the new release.
    Soak,
    /// Any sidecar has learned that the upgrade is over.
    End,
}

#[derive(Clone, Copy, Debug)]
pub enum Victim {
    /// The node that performs the operation.
    Actor,
    /// The node whose server the operation targets.
    Target,
    Master,
    Leader,
    Node(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    FreezeSidecar,
    KillSidecar,
    FreezeServer,
    KillServer,
    /// Freezes both processes, and stops the monotonic clock.
    Suspend,
    Reboot,
    /// Reboots any subset of the hosts, in any order.
    PowerLoss,
    Isolate,
    DropOutgoing,
    DropIncoming,
    /// Partitions the victim from one other node.
    CutPair,
    CutMesh,
    /// Delays the command or proposal in its socket.
    Delay,
    /// Sets the host's clock. A jump that lasts an even number of milliseconds is corrected after that.
    ClockJump,
    /// An operator performs a manual switchover.
    ManualMove,
    Outside(Change),
    /// No effect, except that it arms the next fault.
    Nothing,
}

#[derive(Clone, Copy, Debug)]
pub struct Fault {
    pub trigger: Trigger,
    pub kind: Kind,
    pub victim: Victim,
    pub time: Ms,
}

impl Fault {
    pub fn random(rng: &mut Rng, nodes: usize) -> Self {
        use {Kind::*, Operation::*};
        let operations = [
            Open, Pause, Park, Hold, Promote, Promote, Release, Release, Follow, Announce, Propose, Hook,
            SaveRole,
        ];
        let trigger = match rng.u8(..16) {
            0..6 => Trigger::At(rng.choice(operations).unwrap()),
            6..11 => Trigger::Nth(rng.u32(..24)),
            11..13 => Trigger::After(rng.u64(..4000)),
            13..15 => Trigger::After(rng.u64(..20_000)),
            _ => Trigger::End,
        };
        let kinds = [
            FreezeSidecar,
            FreezeSidecar,
            FreezeSidecar,
            KillSidecar,
            FreezeServer,
            KillServer,
            KillServer,
            Suspend,
            Reboot,
            PowerLoss,
            PowerLoss,
            Isolate,
            DropOutgoing,
            DropIncoming,
            CutPair,
            CutMesh,
            Delay,
            Delay,
            ClockJump,
            ManualMove,
        ];
        let victims = [
            Victim::Actor,
            Victim::Actor,
            Victim::Target,
            Victim::Master,
            Victim::Leader,
            Victim::Node(rng.usize(..nodes)),
        ];
        let time = rng.choice([500, 4000, 10_000, 20_000]).unwrap();
        Self {
            trigger,
            kind: rng.choice(kinds).unwrap(),
            victim: rng.choice(victims).unwrap(),
            time: rng.u64(time / 4..time),
        }
    }

    /// A single server has no switchover whose operations could trigger a fault.
    pub fn random_for_single(rng: &mut Rng) -> Self {
        let triggers = [
            Trigger::At(Operation::Hook),
            Trigger::At(Operation::Propose),
            Trigger::After(rng.u64(..500)),
            Trigger::After(rng.u64(..4000)),
            Trigger::Soak,
        ];
        Self { trigger: rng.choice(triggers).unwrap(), ..Self::random(rng, 1) }
    }
}

pub struct Faults {
    left: VecDeque<Fault>,
    /// When the latest fault struck, or else when the upgrade began.
    pub armed_at: Ms,
    /// Number of operations since the next fault was armed, or `None` if counting hasn't started.
    operations: Option<u32>,
    pub healed_at: Ms,
    pub delayed_until: Ms,
}

impl Faults {
    pub fn new(faults: &[Fault]) -> Self {
        Self {
            left: faults.iter().copied().collect(),
            armed_at: 0,
            operations: None,
            healed_at: 0,
            delayed_until: 0,
        }
    }

    pub fn fails_hook(&self, rng: &mut Rng, setup: &Setup, now: Ms) -> bool {
        setup.is_troubled && now < TROUBLE_ENDS_AT && rng.u8(..12) == 0
    }

    pub fn has_struck_all(&self) -> bool {
        self.left.is_empty()
    }
}

impl World {
    /// Records an operation, and returns any delay that a fault adds to it.
    pub fn operate(&mut self, operation: Operation, actor: usize, target: usize) -> Ms {
        self.seen.extend((operation == Operation::SaveRole).then_some(Seen::RoleSaved));
        let faults = &mut self.faults;
        faults.operations =
            faults.operations.map(|count| count + 1).or((operation == Operation::Pause).then_some(0));
        let is_due = match faults.left.front().map(|fault| fault.trigger) {
            Some(Trigger::At(awaited)) => awaited == operation,
            Some(Trigger::Nth(number)) => faults.operations >= Some(number),
            _ => false,
        };
        if is_due && self.transaction().is_some() { self.strike(actor, target) } else { 0 }
    }

    pub fn on_stop_hook(&mut self, node: usize) {
        self.sidecars[node].stops_for_repair = self.is_being_repaired(node);
        if matches!(self.faults.left.front(), Some(Fault { trigger: Trigger::StopHook, .. })) {
            self.strike(node, node);
        }
    }

    pub fn tick_faults(&mut self) {
        let Some(phase) = self.transaction().map(|transaction| &transaction.phase) else {
            return self.faults.armed_at = self.now;
        };
        let is_due = match self.faults.left.front().map(|fault| fault.trigger) {
            Some(Trigger::After(time)) => self.now >= self.faults.armed_at + time,
            Some(Trigger::Soak) => matches!(phase, Phase::Soaking { .. }),
            Some(Trigger::End) => phase.is_over(),
            _ => false,
        };
        if is_due {
            let node = self.rng.usize(..self.names.len());
            self.strike(node, self.ledger.master(0));
        }
    }

    fn strike(&mut self, actor: usize, target: usize) -> Ms {
        let Fault { kind, victim, time, .. } = self.faults.left.pop_front().unwrap();
        let node = match victim {
            Victim::Actor => actor,
            Victim::Target => target,
            Victim::Master => self.ledger.master(0),
            Victim::Leader => self.mesh.leader.unwrap_or(actor),
            Victim::Node(node) => node,
        };
        note!(self, "FAULT {kind:?} of {} for {time} ms", self.names[node]);
        let (until, nodes) = (self.now + time, self.names.len());
        let faults = &mut self.faults;
        (faults.armed_at, faults.operations, faults.healed_at) =
            (self.now, Some(0), faults.healed_at.max(until));
        let is_awake = self.is_awake(node);
        let sidecar = &mut self.sidecars[node];
        if matches!(kind, Kind::FreezeSidecar | Kind::Suspend) && is_awake {
            (sidecar.frozen_at, sidecar.frozen_until) = (self.now, until);
            if kind == Kind::Suspend {
                // The guard of its rules is suspended too.
                sidecar.frozen_at = until;
                self.after(time, move |world| world.sidecars[node].suspended += time);
            }
        } else if matches!(kind, Kind::KillSidecar | Kind::Reboot) {
            self.kill_sidecar(node, until);
        }
        let partner = (node + self.rng.usize(1..nodes.max(2))) % nodes;
        let mut block =
            |from: usize, to: usize| self.blocked_until[from][to] = self.blocked_until[from][to].max(until);
        for other in (0..nodes).filter(|other| *other != node && (kind != Kind::CutPair || *other == partner))
        {
            if matches!(kind, Kind::Isolate | Kind::CutPair | Kind::DropOutgoing) {
                block(node, other);
            }
            if matches!(kind, Kind::Isolate | Kind::CutPair | Kind::DropIncoming) {
                block(other, node);
            }
        }
        match kind {
            Kind::FreezeServer | Kind::Suspend if node < self.servers.len() => {
                let hangs = self.servers[node].frozen_until == Ms::MAX;
                self.servers[node].frozen_until = if hangs { Ms::MAX } else { until };
            }
            Kind::KillServer | Kind::Reboot => self.crash(node, time),
            Kind::PowerLoss => self.cut_power(node, time),
            Kind::CutMesh => self.mesh.cut(node, until),
            Kind::ClockJump => {
                self.sidecars[node].clock_ahead_ms = self.rng.i64(-3_600_000..3_600_000);
                if time.is_multiple_of(2) {
                    self.after(time, move |world| world.sidecars[node].clock_ahead_ms = 0);
                }
            }
            Kind::Outside(change) => self.change_outside(node % self.servers.len(), change, time),
            Kind::ManualMove => self.move_by_hand(partner),
            Kind::Delay => {
                self.faults.delayed_until = until;
                return time;
            }
            _ => {}
        }
        // Lets the runner notice that the sidecar is back.
        self.after(time, |_| {});
        0
    }

    pub fn kill_sidecar(&mut self, node: usize, until: Ms) {
        let sidecar = &mut self.sidecars[node];
        sidecar.kills += 1;
        (sidecar.accepts_losses, sidecar.agreed_master, sidecar.last_known) = (false, None, None);
        sidecar.down_until = sidecar.down_until.max(until + self.rng.u64(..1000));
        self.sentinels.iter_mut().for_each(|sentinels| sentinels.forget(node));
    }

    /// Performs a manual switchover as a careful operator would: only in a healthy cluster with no other manager or fixed address, and updating the
    /// config files too.
    fn move_by_hand(&mut self, to: usize) {
        let is_idle = self.transaction().is_some_and(|transaction| {
            !transaction.is_changing(&self.names[to]) && !transaction.is_moving_master()
        });
        let may_restart = self.setup.is_troubled && self.setup.strategy.master_restart.is_some();
        let is_allowed = self.sentinels.is_none() && !may_restart && !self.setup.has_fixed_address();
        if to < self.servers.len()
            && is_idle
            && is_allowed
            && self.is_healthy()
            && !self.servers.iter().any(|server| server.is_stray)
        {
            let from = self.ledger.master(self.servers[to].shard);
            self.swap_with_master(to);
            if self.servers[to].role == Role::Master && from != to {
                self.save_role(from, Role::ReplicaOf(to));
                self.save_role(to, Role::Master);
            }
        }
    }
}
