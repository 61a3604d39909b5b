//! The cluster, the strategy and the faults of one run.

use std::{fmt::Write, path::Path, time::Duration};

use fastrand::Rng;
use segue_config::{Config, SaveRoles};
use segue_core::Protocol;
use segue_redis::Redis;
use segue_upgrade::{
    compat::{Feature, FormatRules},
    steps::Generation,
    strategy::{Finalize, MasterRestart, OnFailure, Order, UpgradeStrategy},
};

use crate::{
    bad_release::{BadRelease, Symptom},
    disk::ConfigWriter,
    faults::Fault,
    hooks::{HOOKS, MASTER_MOVED},
    outside::Change,
    server::address,
    world::Ms,
};

pub const OLD: &str = "redis-6.0";
pub const NEW: &str = "redis-8.0";

/// The default of `pause_time_max`.
pub const PAUSE_TIME_MAX: Ms = 5000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shape {
    pub servers: usize,
    pub shards: usize,
}

#[derive(Clone, Debug)]
pub struct Setup {
    pub seed: u64,
    pub shape: Shape,
    pub format: u32,
    /// Sentinel's `down-after-milliseconds`, if Sentinel monitors the servers.
    pub down_after: Option<Ms>,
    /// Maximum time from the start of a Sentinel failover to the promotion.
    pub failover_time_max: Ms,
    /// True if a crash loses no write.
    pub is_durable: bool,
    /// False if servers save a snapshot only when they stop or sync.
    pub saves_often: bool,
    /// False for servers that can't pause their writes.
    pub can_hold: bool,
    /// True for a driver like `exec`, which has no sessions, can't promote a server, and knows nothing about a server's start.
    pub has_exec_driver: bool,
    /// Until then, the driver reports a switchover without making it.
    pub pretends_until: Ms,
    pub config_writer: ConfigWriter,
    pub save_roles: SaveRoles,
    /// The servers' `min-replicas-to-write`. It is only checked at stops, and refuses no write.
    pub replicas_min: usize,
    pub rolls_back: bool,
    pub has_standby: bool,
    pub bad_release: Option<BadRelease>,
    /// Whether `set_aside` converts the files like the sample hook, instead of discarding them.
    pub has_sample_hooks: bool,
    /// True if a client stores content that only the new release can hold, once all servers run that.
    pub writes_newer_content: bool,
    /// True if the driver can see clients, and so their routes.
    pub has_application: bool,
    /// A probe writes every 20 ms, which makes a run several times slower.
    pub waives_probe: bool,
    /// True if a `master_moved` hook points a load balancer at each new master.
    pub has_balancer: bool,
    /// Whether the `master_moved` hook takes seconds on every node but the first.
    pub has_slow_balancer: bool,
    /// True if hooks fail, step timeouts are short, and the operator interferes.
    pub is_troubled: bool,
    /// True if hosts are changed outside Segue.
    pub has_outsider: bool,
    /// The servers that run the new release from the start.
    pub upgraded: Vec<usize>,
    pub strategy: UpgradeStrategy,
    pub faults: Vec<Fault>,
}

impl Setup {
    /// Returns a setup with a master, two replicas and the default strategy.
    pub fn with(faults: Vec<Fault>) -> Self {
        Self {
            seed: 0,
            shape: Shape { servers: 3, shards: 1 },
            format: FormatRules::NEWEST.level(),
            down_after: None,
            failover_time_max: 1500,
            is_durable: true,
            saves_often: true,
            can_hold: true,
            has_exec_driver: false,
            pretends_until: 0,
            save_roles: SaveRoles::Auto,
            config_writer: ConfigWriter::Sidecar,
            replicas_min: 0,
            rolls_back: false,
            has_standby: false,
            bad_release: None,
            has_sample_hooks: false,
            writes_newer_content: false,
            has_application: false,
            waives_probe: false,
            has_balancer: false,
            has_slow_balancer: false,
            is_troubled: false,
            has_outsider: false,
            upgraded: Vec::new(),
            strategy: UpgradeStrategy::default(),
            faults,
        }
    }

    pub fn random(seed: u64) -> Self {
        let setup = Self::without_standby(seed);
        let allows_standby = setup.has(Feature::Relief)
            && setup.strategy.master_restart.is_none()
            && setup.upgraded.is_empty();
        Self { has_standby: allows_standby && seed.is_multiple_of(3), ..setup }
    }

    fn without_standby(seed: u64) -> Self {
        let mut rng = Rng::with_seed(!seed);
        let (servers, shards) = match rng.u8(..50) {
            0..12 => (2, 1),
            12..44 => (3, 1),
            44..47 => (rng.usize(4..=5), 1),
            _ => (rng.choice([4, 4, 4, 6]).unwrap(), 2),
        };
        let (shape, is_troubled) = (Shape { servers, shards }, rng.u8(..8) == 0);
        let mut strategy = if is_troubled { troubled(&mut rng, shape) } else { UpgradeStrategy::default() };
        (strategy.order, strategy.batch) =
            (rng.choice([Order::SecondariesFirst, Order::MasterFirst]).unwrap(), rng.usize(1..=3));
        let is_watched = shards == 1 && strategy.master_restart.is_none() && rng.u8(..3) == 0;
        let setup = Self {
            seed,
            shape,
            // Earlier levels are those of a mesh with older sidecars.
            format: if rng.u8(..5) == 0 {
                rng.u32(FormatRules::first_with(Feature::EtcdLog).level()..FormatRules::NEWEST.level())
            } else {
                FormatRules::NEWEST.level()
            },
            down_after: is_watched.then(|| rng.choice([3000, 5000, 30_000]).unwrap()),
            failover_time_max: if seed.is_multiple_of(4) { 8000 } else { 1500 },
            is_durable: rng.u8(..3) > 0,
            saves_often: seed % 4 != 1,
            can_hold: rng.u8(..4) > 0,
            has_exec_driver: false,
            pretends_until: 0,
            save_roles: SaveRoles::Auto,
            config_writer: match seed % 7 {
                0 => ConfigWriter::Nobody,
                1 => ConfigWriter::Server,
                _ => ConfigWriter::Sidecar,
            },
            replicas_min: usize::from(shards == 1 && servers > strategy.batch + 1),
            rolls_back: rng.u8(..8) == 0,
            has_standby: false,
            bad_release: None,
            has_sample_hooks: false,
            writes_newer_content: false,
            has_application: false,
            waives_probe: false,
            has_balancer: false,
            has_slow_balancer: false,
            is_troubled,
            has_outsider: false,
            upgraded: Vec::new(),
            strategy,
            faults: (0..rng.usize(1..=4)).map(|_| Fault::random(&mut rng, shape.nodes())).collect(),
        };
        let allows_outsider = setup.has(Feature::ObservedReleases) && setup.strategy.master_restart.is_none();
        if allows_outsider && rng.u8(..3) == 0 {
            return setup.with_outsider(&mut rng);
        }
        let setup = setup.with_clients(&mut rng);
        let is_one_way = setup.strategy.master_restart.is_some_and(|restart| restart.is_one_way);
        if setup.has(Feature::Repairs) && !is_one_way && rng.u8(..4) == 0 {
            let faults = setup.faults[..rng.usize(..=setup.faults.len().min(2))].to_vec();
            return Self { faults, ..setup }.with_bad_release(BadRelease::random(&mut rng, shape));
        }
        setup
    }

    pub fn at_level(mut self, format: u32) -> Self {
        self.format = format;
        self.has_standby &= self.has(Feature::Relief);
        self
    }

    pub fn with_bad_release(mut self, bad_release: BadRelease) -> Self {
        self.strategy.finalize = Finalize::Manual;
        // Without a log, nothing gets the data out of a server that can't save.
        self.is_durable |= bad_release.symptom == Symptom::CantSave;
        Self { bad_release: Some(bad_release), has_sample_hooks: true, rolls_back: true, ..self }
    }

    /// Adds what depends on recent format levels to some setups: a single server, applications, and newer content.
    fn with_clients(mut self, rng: &mut Rng) -> Self {
        if !self.has(Feature::Verdicts) || self.shape.shards > 1 {
            return self;
        }
        if rng.u8(..8) == 0 {
            self = self.single();
            self.faults = (0..self.faults.len()).map(|_| Fault::random_for_single(rng)).collect();
        }
        let moves_role = self.strategy.master_restart.is_none();
        self.has_application = rng.u8(..3) == 0;
        self.waives_probe = self.has_application && rng.u8(..8) > 0;
        self.has_balancer = moves_role && self.down_after.is_none() && rng.u8(..8) == 0;
        self.writes_newer_content = (moves_role || self.is_single()) && rng.u8(..6) == 0;
        if self.writes_newer_content {
            self.rolls_back = true;
            self.strategy.soak = Duration::from_secs(rng.u64(0..6));
            self.strategy.gate_time_max = self.strategy.gate_time_max.min(Duration::from_secs(60));
        }
        self
    }

    pub const fn has(&self, feature: Feature) -> bool {
        FormatRules::at_level(self.format).has(feature)
    }

    /// Leaves one server, which restarts in place.
    pub fn single(mut self) -> Self {
        self.strategy.master_restart =
            Some(MasterRestart { time_max: Duration::from_secs(60), is_one_way: false });
        self.strategy.canary = 0;
        self.has_sample_hooks = true;
        Self { shape: Shape { servers: 1, shards: 1 }, down_after: None, replicas_min: 0, ..self }
    }

    pub const fn is_single(&self) -> bool {
        self.shape.servers == 1
    }

    /// Returns whether the application knows only the first server's address, which its sidecar therefore has to serve.
    pub const fn has_fixed_address(&self) -> bool {
        self.has_application
            && self.down_after.is_none()
            && !self.has_balancer
            && self.strategy.master_restart.is_none()
    }

    /// Returns whether a fault may leave the upgrade paused until the operator resumes it.
    pub fn may_pause(&self) -> bool {
        let is_sensitive =
            self.has_application || self.is_single() || self.writes_newer_content || self.has_standby;
        self.is_troubled
            || self.has_outsider
            || self.bad_release.is_some()
            || is_sensitive && !self.faults.is_empty()
    }

    fn with_outsider(mut self, rng: &mut Rng) -> Self {
        self.faults.truncate(rng.usize(..3));
        for _ in 0..rng.usize(1..=2) {
            self.faults
                .insert(rng.usize(..=self.faults.len()), Change::random_fault(rng, self.shape.nodes()));
        }
        if rng.u8(..4) == 0 {
            let stays_old = rng.usize(..self.shape.servers);
            self.upgraded = (0..self.shape.servers).filter(|at| *at != stays_old && rng.bool()).collect();
        }
        let limit = Duration::from_secs(25);
        (self.strategy.step_time_max, self.strategy.gate_time_max) = (limit, limit);
        Self { replicas_min: 0, has_outsider: true, is_durable: false, rolls_back: rng.u8(..3) == 0, ..self }
    }

    pub fn original(&self, server: usize) -> Generation {
        if self.upgraded.contains(&server) { Generation::New } else { Generation::Old }
    }

    /// Returns whether a crashed server forgets its offset. Unless the roles are saved, an election can then lose writes.
    pub fn loses_offsets(&self) -> bool {
        self.is_durable && self.is_fenced() && self.config_writer == ConfigWriter::Sidecar
    }

    pub fn config(&self, own: usize, state_dir: &Path) -> Config {
        let node = |at: usize| {
            let kind = if at < self.shape.servers {
                format!("store = \"{}\"", address(at))
            } else {
                "witness = true".into()
            };
            format!("id = \"n{}\"\n{kind}\n", at + 1)
        };
        let mesh = |at: usize| format!("\"127.0.0.1:{}\"\n", 9000 + at);
        let mut text =
            format!("[state]\ndir = {state_dir:?}\n[mesh]\nlisten = {}[node]\n{}", mesh(own), node(own));
        if own < self.shape.servers {
            text += "protocol = \"redis\"\n[[link]]\nlisten = \"127.0.0.1:8000\"\nto = \"store\"\n";
            write!(text, "[upgrade]\nreturn_master = {}\n{HOOKS}", self.has_fixed_address()).unwrap();
            if self.has_balancer {
                text += MASTER_MOVED;
            }
            text += "[intercept]\nmode = \"tproxy\"\non_failure = \"open\"\nstore_user = \"0\"\n";
        }
        for peer in (0..self.shape.nodes()).filter(|peer| *peer != own) {
            write!(text, "[[peer]]\n{}mesh = {}", node(peer), mesh(peer)).unwrap();
        }
        let redis: &dyn Protocol = &Redis;
        Config::parse(Path::new("segue.toml"), &text, &[redis.into()]).unwrap()
    }

    pub const fn is_fenced(&self) -> bool {
        self.has(Feature::Fencing) && self.shape.shards == 1 && !self.has_exec_driver
    }
}

fn troubled(rng: &mut Rng, shape: Shape) -> UpgradeStrategy {
    let mut seconds = |range| Duration::from_secs(rng.u64(range));
    let (canary_soak, soak, wait) = (seconds(0..5), seconds(0..5), seconds(0..5));
    let (step_time_max, gate_time_max, time_max) = (seconds(8..30), seconds(8..30), seconds(8..30));
    let restarts = shape.shards == 1 && rng.u8(..4) == 0;
    UpgradeStrategy {
        canary: rng.usize(0..=shape.servers),
        canary_soak,
        hold_before_master: rng.bool(),
        soak,
        finalize: if rng.bool() { Finalize::Manual } else { Finalize::After(wait) },
        on_failure: if rng.bool() { OnFailure::Pause } else { OnFailure::Rollback },
        attempts_max: rng.u32(1..4),
        step_time_max,
        gate_time_max,
        master_restart: restarts.then(|| MasterRestart { time_max, is_one_way: rng.bool() }),
        ..UpgradeStrategy::default()
    }
}

impl Shape {
    /// Returns the number of sidecars. Two servers get a witness.
    pub fn nodes(self) -> usize {
        if self.servers == 2 { 3 } else { self.servers }
    }
}
