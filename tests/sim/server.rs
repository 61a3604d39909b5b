//! A server: its role, its data, its config file, and the commands that it executes.

use std::net::SocketAddr;

use segue_config::StoreAddress;
use segue_store::{driver::StoreStatus, switchover::parking_address};
use segue_upgrade::{compat::Feature, steps::Generation};

use crate::{
    checks::{Data, Seen},
    failure::FileTimes,
    world::{Ms, World, note},
};

const FIRST_PORT: u16 = 7000;
const GUARD_RETRY_TIME: Ms = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Master,
    ReplicaOf(usize),
    Parked,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    Status,
    Pause(Ms),
    Park,
    /// Parks the server, and makes it writable behind a pause that doesn't expire, so that clients wait instead of failing.
    ParkAndPostpone,
    /// Makes the server read-only again, and lifts that pause.
    EndPostponement,
    Hold,
    Promote,
    Release,
    Follow(usize),
    /// Like [`Self::Follow`], but sent by the switchover itself, so the postponement stays in effect.
    FollowPostponed(usize),
    Announce,
    /// Closes the connections of clients.
    Disconnect,
    RewriteConfig,
    /// Lets a replica of a shard swap roles with its master.
    FailOver,
    /// Lets a replica of a shard replace its master, unless that is serving.
    TakeOver,
}

#[derive(Clone, Debug)]
pub struct Server {
    pub shard: usize,
    pub installed: Generation,
    /// The release of the most recently started process. `changed_at` is the time at which the release last changed.
    pub runs: Generation,
    pub changed_at: Ms,
    /// True once the server has been changed or restarted outside Segue.
    pub is_tampered: bool,
    /// True if this server replaces a node that was dropped.
    pub has_joined: bool,
    /// The release that wrote the data files, if there are any.
    pub files: Option<Generation>,
    pub is_running: bool,
    /// True after a crash, until the service manager restarts the server.
    pub is_crashed: bool,
    pub frozen_until: Ms,
    /// When the process first answers, which is later than its start if it was frozen then.
    pub ready_at: Ms,
    pub paused_until: Ms,
    /// True while the server would accept writes as a replica.
    pub is_writable_replica: bool,
    /// When the postponement's guard will act, unless it is dismissed first.
    pub guard_at: Option<Ms>,
    pub run: u32,
    /// ID of the only session whose commands are executed, and the sequence number of its next command.
    pub session: (u64, u32),
    pub fenced_at: Ms,
    pub role: Role,
    /// The role in the config file, which a restart restores.
    pub configured: Role,
    /// Number of commands that have assigned this process a role.
    pub role_orders: u64,
    /// Number of writes to the config file.
    pub config_revision: u32,
    pub is_linked: bool,
    pub history: u32,
    /// The offset at which this process switched to its current replication history without a full sync.
    pub branch_offset: Option<u64>,
    /// The history that it had until then.
    pub earlier_history: u32,
    pub data: Data,
    /// The data in the last snapshot, and its replication history.
    pub saved: (Data, u32),
    /// True for a second master left over from a config file or a manager's failover. Its writes are ignored.
    pub is_stray: bool,
    /// True while such a server is parked, so that its files can be kept.
    pub is_parked_stray: bool,
    /// The data with which a sidecar has parked the running process as a stray master, until it syncs.
    pub parked_writes: Option<Data>,
    pub role_since: Ms,
    /// True from a switchover's demotion until that switchover has an outcome.
    pub has_parked: bool,
    /// The successor in a switchover, until somebody else chooses a master.
    pub deposed_by: Option<usize>,
    /// True after a start from an append-only file, which has no offset, until the server syncs or is promoted.
    pub lacks_offset: bool,
    pub file_times: FileTimes,
    /// The last time at which this process had a link.
    pub linked_at: Option<Ms>,
    /// The data in the files that a rollback or an election has kept.
    pub kept_files: Vec<Data>,
    /// True while no manager may promote the server.
    pub is_barred: bool,
    /// True from the step that has discarded its data until it syncs, or its sidecar misses the chance to bar it.
    pub is_emptied: bool,
    /// True if the server had failed when a step stopped it, so that the stop has cost no redundancy.
    pub had_failed: bool,
}

impl Server {
    pub const fn has_configured_role(&self) -> bool {
        self.role_orders == 0
    }

    pub fn new(at: usize, shards: usize, release: Generation) -> Self {
        let role = if at < shards { Role::Master } else { Role::ReplicaOf(at % shards) };
        Self {
            shard: at % shards,
            installed: release,
            runs: release,
            changed_at: 0,
            is_tampered: false,
            has_joined: false,
            files: Some(release),
            is_running: true,
            is_crashed: false,
            frozen_until: 0,
            ready_at: 0,
            paused_until: 0,
            is_writable_replica: false,
            guard_at: None,
            run: 0,
            session: (0, 0),
            fenced_at: 0,
            role,
            configured: role,
            role_orders: 0,
            config_revision: 0,
            is_linked: true,
            history: 0,
            branch_offset: None,
            earlier_history: 0,
            data: Data::EMPTY,
            saved: (Data::EMPTY, 0),
            is_stray: false,
            is_parked_stray: false,
            parked_writes: None,
            role_since: 0,
            has_parked: false,
            deposed_by: None,
            lacks_offset: false,
            file_times: FileTimes::NEW,
            linked_at: None,
            kept_files: Vec::new(),
            is_barred: false,
            is_emptied: false,
            had_failed: false,
        }
    }

    pub fn is_master(&self) -> bool {
        self.is_running && self.role == Role::Master
    }

    pub const fn answers(&self, now: Ms) -> bool {
        self.is_running && self.frozen_until <= now
    }

    pub fn is_writable(&self, now: Ms) -> bool {
        self.is_master() && self.answers(now) && self.paused_until <= now
    }

    /// Leaves the consequences of a promotion to the operator who makes it by hand.
    pub const fn allow_any_promotion(&mut self) {
        (self.is_barred, self.is_emptied) = (false, false);
    }

    const fn end_postponement(&mut self) {
        (self.is_writable_replica, self.paused_until) = (false, 0);
    }

    pub const fn save(&mut self) {
        self.saved = (self.data, self.history);
    }

    const fn branch(&mut self, history: u32) {
        self.earlier_history = self.history;
        (self.history, self.branch_offset) = (history, Some(self.data.offset));
    }

    pub fn close_sessions(&mut self) {
        self.session = (self.session.0 + 1, 0);
    }
}

pub fn socket(server: usize) -> SocketAddr {
    ([10, 0, 0, 1 + server as u8], FIRST_PORT + server as u16).into()
}

pub fn address(server: usize) -> StoreAddress {
    socket(server).into()
}

pub fn label(number: u32) -> String {
    char::from_u32(u32::from('0') + number).unwrap().to_string()
}

pub fn at_port(port: u16) -> usize {
    usize::from(port - FIRST_PORT)
}

impl World {
    /// An append-only file stores no replication ID, so a server that has loaded one invents its own.
    pub fn replication_id(&self, at: usize) -> String {
        let server = &self.servers[at];
        if server.lacks_offset { format!("log {at}.{}", server.run) } else { label(server.history) }
    }

    pub fn status(&self, at: usize) -> StoreStatus {
        let server = &self.servers[at];
        StoreStatus {
            store: "redis".to_owned(),
            version: if server.runs == Generation::Old { "6.0.16" } else { "8.0.6" }.to_owned(),
            is_master: server.role == Role::Master,
            link_up: server.is_linked && server.role != Role::Master,
            follows: match server.role {
                Role::Master => None,
                Role::ReplicaOf(master) => Some(address(master)),
                Role::Parked => Some(parking_address()),
            },
            offset: if server.lacks_offset { 0 } else { server.data.offset },
            replication_id: self.replication_id(at),
            loading: false,
            is_saving: false,
            run_id: Some(label(server.run * 16 + at as u32)),
            is_reserve: false,
            followers: Some(
                self.servers.iter().filter(|s| s.is_linked && s.role == Role::ReplicaOf(at)).count(),
            ),
        }
    }

    pub fn set_role(&mut self, at: usize, role: Role) {
        self.servers[at].role_orders += 1;
        if self.servers[at].role == role {
            return;
        }
        if role == Role::Master {
            self.servers[at].branch(self.ledger.new_history());
        }
        let server = &mut self.servers[at];
        server.is_parked_stray = role == Role::Parked && server.is_stray;
        match role {
            Role::Parked if server.is_stray => server.parked_writes = Some(server.data),
            Role::Master => server.parked_writes = None,
            Role::Parked | Role::ReplicaOf(_) => {}
        }
        server.has_parked |= role == Role::Parked && !server.is_stray;
        server.lacks_offset &= role != Role::Master;
        (server.role, server.role_since, server.is_linked, server.is_stray) = (role, self.now, false, false);
    }

    /// Executes a command that a sidecar sent at `sent_at`.
    pub fn execute(&mut self, at: usize, command: Command, sender: usize, sent_at: Ms) {
        if command == Command::Status {
            return;
        }
        note!(self, "{} executes {command:?} from {}", self.names[at], self.names[sender]);
        let was_open = self.servers[at].is_master() && self.servers[at].paused_until != Ms::MAX;
        self.check_command(at, command, sender, sent_at);
        let server = &mut self.servers[at];
        let is_left_over = server.is_writable_replica && server.role == Role::Parked;
        if is_left_over && matches!(command, Command::Promote | Command::Release | Command::Follow(_)) {
            server.end_postponement();
            self.disconnect_clients(at);
        }
        match command {
            Command::Status => {}
            Command::ParkAndPostpone => {
                self.set_role(at, Role::Parked);
                (self.servers[at].is_writable_replica, self.servers[at].paused_until) = (true, Ms::MAX);
                self.seen.insert(Seen::Postponed);
            }
            Command::FollowPostponed(master) => self.set_role(at, Role::ReplicaOf(master)),
            Command::EndPostponement => self.servers[at].end_postponement(),
            Command::Disconnect => drop(self.disconnect_clients(at)),
            Command::Pause(time) => {
                self.servers[at].paused_until = self.servers[at].paused_until.max(self.now + time);
            }
            Command::Hold => self.servers[at].paused_until = Ms::MAX,
            Command::Release => self.servers[at].paused_until = 0,
            Command::Park => self.set_role(at, Role::Parked),
            Command::Promote => self.set_role(at, Role::Master),
            Command::Follow(master) => self.set_role(at, Role::ReplicaOf(master)),
            Command::RewriteConfig => self.save_role(at, self.servers[at].role),
            Command::Announce => self.announce(at, sent_at),
            Command::FailOver => self.swap_with_master(at),
            Command::TakeOver => self.take_over(at),
        }
        if !was_open && self.servers[at].is_master() && self.servers[at].paused_until != Ms::MAX {
            self.opened_by_segue(at, sender, sent_at);
        }
    }

    /// Promotes a cluster's replica unless its master is working. One that has hung before any sidecar saw it in that role is
    /// replaced as in a failover.
    fn take_over(&mut self, at: usize) {
        let master = self.ledger.master(self.servers[at].shard);
        let has_master = self.servers[master].is_master();
        if has_master && (self.servers[master].answers(self.now) || self.is_agreed(master)) {
            return;
        }
        self.set_role(at, Role::Master);
        if has_master {
            self.accept(at);
        }
    }

    /// Starts the process that ends a postponement if the sidecar doesn't.
    pub fn start_guard(&mut self, at: usize, delay: Ms) {
        let due = self.now + delay;
        self.servers[at].guard_at = Some(due);
        self.after(delay, move |world| world.run_guard(at, due));
    }

    fn run_guard(&mut self, at: usize, due: Ms) {
        if self.servers[at].guard_at != Some(due) {
            return;
        }
        // Its commands wait for a frozen server.
        if !self.servers[at].answers(self.now) {
            return self.after(GUARD_RETRY_TIME, move |world| world.run_guard(at, due));
        }
        note!(self, "the guard of {} ends the postponement", self.names[at]);
        self.seen.extend(self.servers[at].is_writable_replica.then_some(Seen::EndedByGuard));
        self.servers[at].guard_at = None;
        self.servers[at].end_postponement();
    }

    /// Swaps the roles of a connected replica and its master, without losing any writes.
    pub fn swap_with_master(&mut self, at: usize) {
        let Role::ReplicaOf(master) = self.servers[at].role else { return };
        if self.servers[at].is_linked && self.servers[master].is_writable(self.now) {
            self.servers[at].data = self.servers[master].data;
            self.set_role(master, Role::ReplicaOf(at));
            self.set_role(at, Role::Master);
            self.servers[at].deposed_by = None;
            self.ledger.set_master(self.servers[at].shard, at);
        }
    }

    /// Returns whether a relay keeps the master, which has restarted as a replica, from syncing from another replica or a held successor.
    fn refuses_restarted_master(&self, at: usize, source: usize) -> bool {
        let refuses = |node: usize| {
            let sidecar = &self.sidecars[node];
            let is_unfit = !self.servers[source].is_master() || sidecar.held.contains(&self.names[source]);
            is_unfit && sidecar.is_pinned && sidecar.agreed_master.as_ref() == Some(&self.names[at])
        };
        let server = &self.servers[at];
        let requests_sync = server.has_configured_role() && !server.is_linked && server.data != Data::EMPTY;
        requests_sync && (refuses(at) || refuses(source))
    }

    fn should_know_master(&self, node: usize, master: usize) -> bool {
        self.sidecars[node].is_pinned
            && self.is_awake(node)
            && self.is_in_mesh(node)
            && self.is_agreed(master)
    }

    /// Lets replicas catch up, and then clients write, so that replicas usually lag behind.
    pub fn serve(&mut self) {
        for at in 0..self.servers.len() {
            let Role::ReplicaOf(master) = self.servers[at].role else { continue };
            let is_translated = self.translates(master, at);
            let (replica, source) = (&self.servers[at], &self.servers[master]);
            let has_stream = is_translated
                && !self.refuses_restarted_master(at, master)
                && source.answers(self.now)
                && (source.is_master() || source.is_linked && source.role != Role::ReplicaOf(at));
            let can_resume = replica.is_linked
                || !replica.lacks_offset && replica.data != Data::EMPTY && replica.history == source.history;
            let is_linked = has_stream
                && replica.answers(self.now)
                && self.connects(at, master)
                && (can_resume || self.can_save(master));
            let applies = replica.paused_until <= self.now && (!replica.is_linked || self.rng.u8(..4) > 0);
            if is_linked && applies {
                let (data, history) = (source.data, source.history);
                // A master's config file can restart it as a replica of a successor that is still held.
                let is_misled = self.ledger.is_master(at)
                    && replica.configured == replica.role
                    && source.paused_until == Ms::MAX;
                // A file that nobody may correct can restart it as a replica of a lagging replica, which closes a ring. Only a
                // sidecar that knows the master can refuse that sync.
                let has_outdated_file = self.ledger.is_master(at)
                    && replica.has_configured_role()
                    && !source.is_master()
                    && !self.can_save_role(at)
                    && ![at, master].into_iter().any(|node| self.should_know_master(node, at));
                // A full sync replaces the snapshot, even if the master has restarted too quickly for the link to show it.
                let is_replaced = self.ledger.common(replica.data, data) != replica.data;
                let is_preventable = self.setup.has(Feature::Repairs) && self.can_save_role(at);
                if source.is_stray || is_misled && !is_preventable || has_outdated_file {
                    self.forgive(at, data);
                }
                self.seen.extend((is_misled && is_replaced).then_some(Seen::SyncedFromHeld));
                (self.servers[at].lacks_offset, self.servers[at].is_emptied) = (false, false);
                self.check_parked_writes(at, data);
                if is_replaced {
                    self.check_full_sync(at, master);
                    (self.servers[at].saved, self.servers[at].branch_offset) = ((data, history), None);
                } else if self.servers[at].history != history {
                    self.servers[at].branch(history);
                }
                (self.servers[at].data, self.servers[at].history) = (data, history);
            }
            self.servers[at].is_linked = is_linked && (applies || self.servers[at].is_linked);
        }
        for at in 0..self.servers.len() {
            if self.servers[at].is_writable(self.now) {
                self.write(at);
            }
            let server = &self.servers[at];
            if server.is_writable_replica && server.role != Role::Master && server.paused_until <= self.now {
                self.fail(format!("{} accepts writes as a replica", self.names[at]));
            }
            let saves = self.servers[at].is_running && self.rng.u8(..16) == 0 && self.setup.saves_often;
            if saves && self.servers[at].frozen_until != Ms::MAX {
                self.servers[at].save();
            }
        }
    }

    pub fn stop(&mut self, at: usize) {
        let server = &mut self.servers[at];
        (server.is_running, server.is_crashed, server.is_linked) = (false, false, false);
        (server.paused_until, server.frozen_until, server.branch_offset) = (0, 0, None);
        (server.is_writable_replica, server.guard_at) = (false, None);
        server.save();
        server.close_sessions();
    }

    pub fn lose_data(&mut self, at: usize) {
        (self.servers[at].data, self.servers[at].history) = (Data::EMPTY, self.ledger.new_history());
        self.lose_by_crash(at);
    }

    pub fn crash(&mut self, at: usize, down_for: Ms) {
        if !self.servers.get(at).is_some_and(|server| server.is_running) {
            return;
        }
        if !self.setup.is_durable {
            (self.servers[at].data, self.servers[at].history) = self.servers[at].saved;
            if self.rng.bool() { self.lose_data(at) } else { self.lose_by_crash(at) }
        }
        self.servers[at].parked_writes = None;
        self.stop(at);
        self.servers[at].is_crashed = true;
        self.restart_after(at, down_for);
    }

    /// Lets a supervisor start a crashed server, unless a step stops it first.
    pub fn restart_after(&mut self, at: usize, down_for: Ms) {
        self.after(down_for, move |world| {
            if world.servers[at].is_crashed && !world.is_gone(at) && world.can_start(at) {
                world.start(at);
            }
        });
    }

    /// Starts a server in the role specified by its config file. A cluster node learns its role from the other nodes.
    pub fn start(&mut self, at: usize) {
        let was_serving =
            self.servers[at].role == Role::Master && self.ledger.is_master(at) && !self.servers[at].is_stray;
        let role = match self.ledger.master(self.servers[at].shard) {
            _ if self.setup.shape.shards == 1 => self.servers[at].configured,
            master if master == at => Role::Master,
            master => Role::ReplicaOf(master),
        };
        note!(self, "{} starts as {role:?}", self.names[at]);
        self.set_role(at, role);
        self.note_restart(at);
        let is_revived = self.is_revived(at) && !self.servers[at].is_crashed;
        let server = &mut self.servers[at];
        // Nobody bars a server that a supervisor has started.
        server.is_emptied &= !server.is_crashed;
        (server.is_barred, server.had_failed, server.linked_at) = (false, false, None);
        server.lacks_offset = self.setup.loses_offsets() && server.is_crashed && role != Role::Master;
        (server.is_running, server.is_crashed, server.run) = (true, false, server.run + 1);
        if std::mem::replace(&mut server.runs, server.installed) != server.installed {
            server.changed_at = self.now;
        }
        (server.files, server.role_since) = (Some(server.installed), self.now);
        server.ready_at = server.frozen_until.max(self.now);
        server.role_orders = 0;
        (server.is_stray, server.is_parked_stray) = (role == Role::Master && !was_serving, false);
        if server.is_stray {
            self.seen.insert(Seen::StrayMaster);
        } else if role == Role::Master && !self.setup.is_durable {
            self.servers[at].branch(self.ledger.new_history());
            if !is_revived {
                self.forgive(at, self.servers[at].data);
            }
        } else if role == Role::Parked && self.ledger.is_master(at) && !self.setup.is_durable {
            // It is restored with its last snapshot, just as it would restart without a switchover.
            self.forgive(at, self.servers[at].data);
        }
    }
}
