//! Draws a deployment, and the way in which Segue is to change it.

use anyhow::Result;
use fastrand::Rng;

use super::{
    bad_release::BadRelease,
    settings::{self, Setting},
};

const PAIRS: [[&str; 2]; 12] = [
    ["redis-6.0", "redis-7.0"],
    ["redis-6.0", "redis-8.0"],
    ["redis-6.2", "redis-7.4"],
    ["redis-6.2", "valkey-9.1"],
    ["redis-7.0", "redis-8.0"],
    ["redis-7.0", "redis-8.10"],
    ["redis-7.0", "valkey-8.1"],
    ["redis-7.4", "redis-8.2"],
    ["redis-8.0", "redis-8.6"],
    ["redis-8.2", "redis-8.10"],
    ["valkey-8.0", "valkey-9.0"],
    ["valkey-8.1", "valkey-9.1"],
];
const PERSISTENCE: [&str; 4] =
    ["save \"\"\n", "save 3600 1\n", "appendonly yes\nsave \"\"\n", "appendonly yes\nsave 3600 1\n"];
/// A second is enough for a sidecar to reconnect before its server has loaded the data.
const LOAD_TIMES_MS: [u32; 4] = [0, 0, 1000, 2500];
/// Commands that hardening guides disable. The test itself needs none of them, as long as either `SAVE` or `BGSAVE` remains.
const DISABLED: [&[&str]; 12] = [
    &["CONFIG"],
    &["SHUTDOWN"],
    &["BGSAVE"],
    &["BGSAVE", "SHUTDOWN"],
    &["BGREWRITEAOF"],
    &["SAVE"],
    &["CLIENT"],
    &["REPLICAOF", "SLAVEOF"],
    &["FLUSHALL", "FLUSHDB", "KEYS", "DEBUG"],
    &["EVAL", "EVALSHA", "SCRIPT"],
    &["MODULE", "MONITOR"],
    &["ACL"],
];
/// The name of `CONFIG` on servers that have renamed it.
const HIDDEN_CONFIG: &str = "hidden-config";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Path {
    Single,
    FixedAddress,
    Sentinel,
    Cluster,
    HandOver,
}

impl Path {
    pub const ALL: [Self; 5] =
        [Self::Single, Self::FixedAddress, Self::Sentinel, Self::Cluster, Self::HandOver];

    /// Consecutive seeds take turns, so that any five cover all paths.
    pub const fn of(seed: u64) -> Self {
        Self::ALL[(seed % Self::ALL.len() as u64) as usize]
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    Single,
    /// A master and two replicas.
    Replicas,
    /// The same, with a Sentinel on each host.
    Sentinel,
    /// Two shards with a replica each.
    Cluster,
}

impl Layout {
    pub const fn servers(self) -> usize {
        match self {
            Self::Single => 1,
            Self::Replicas | Self::Sentinel => 3,
            Self::Cluster => 4,
        }
    }

    /// Returns the number of shards. The first nodes start as their masters, and the others follow in the same order.
    pub const fn shards(self) -> usize {
        if matches!(self, Self::Cluster) { 2 } else { 1 }
    }
}

/// What changes the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Means {
    BuiltIn,
    /// The built-in steps, except for a `stop` hook that sends SIGKILL.
    KillingHook,
    /// The sample hooks, without `[upgrade.host]`.
    SampleHooks,
    /// `segue hand-over`, without sidecars. The servers keep their release.
    HandOver,
}

/// The content of each server's included file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Include {
    /// Only the settings that are drawn for it.
    Settings,
    /// Also the persistence and the renamed commands.
    Policy,
    /// Also `replicaof`.
    PolicyAndRole,
}

#[derive(Clone, Debug)]
pub struct Case {
    pub seed: u64,
    pub path: Path,
    pub layout: Layout,
    pub means: Means,
    /// The number of replicas or shards that are upgraded at once.
    pub batch: u8,
    pub old: &'static str,
    pub new: &'static str,
    pub persistence: &'static str,
    pub load_time_ms: u32,
    pub disabled: Vec<&'static str>,
    /// Whether `CONFIG` has another name, unless it is disabled.
    pub renames_config: bool,
    pub include: Include,
    pub settings: Vec<Setting>,
    pub bad_release: Option<BadRelease>,
    pub has_standby: bool,
}

pub fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

impl Case {
    pub fn draw(seed: u64, rng: &mut Rng) -> Result<Self> {
        let path = Path::of(seed);
        let layout = match path {
            Path::Single => Layout::Single,
            Path::FixedAddress => Layout::Replicas,
            Path::Sentinel => Layout::Sentinel,
            Path::Cluster => Layout::Cluster,
            Path::HandOver => pick(rng, &[Layout::Replicas, Layout::Sentinel, Layout::Cluster]),
        };
        let [old, new] = pick(rng, &PAIRS);
        let (means, old) = match path {
            Path::HandOver => (Means::HandOver, pick(rng, &[old, new])),
            _ => (pick(rng, &[Means::BuiltIn, Means::BuiltIn, Means::KillingHook, Means::SampleHooks]), old),
        };
        let include = match pick(rng, &[Include::Settings, Include::Policy, Include::PolicyAndRole]) {
            // A hand-over only advises the operator to remove such a line.
            Include::PolicyAndRole if means == Means::HandOver => Include::Policy,
            include => include,
        };
        let mut case = Self {
            seed,
            path,
            batch: 1,
            layout,
            means,
            old,
            new,
            persistence: pick(rng, &PERSISTENCE),
            load_time_ms: pick(rng, &LOAD_TIMES_MS),
            disabled: draw_disabled(rng),
            renames_config: rng.u8(..8) == 0,
            include,
            settings: Vec::new(),
            bad_release: None,
            has_standby: false,
        };
        case.settings = settings::draw(&case, rng)?;
        // Larger batches are likelier, because they shorten a case.
        case.batch = pick(rng, &[1, 2, 2, 2]);
        case.bad_release = BadRelease::draw(&case);
        case.has_standby = layout != Layout::Single && means != Means::HandOver && seed.is_multiple_of(3);
        Ok(case)
    }

    /// Returns whether a node stays on the old release. The last node of each shard does.
    pub const fn is_standby(&self, node: usize) -> bool {
        self.has_standby && node + self.layout.shards() >= self.layout.servers()
    }

    /// Returns whether every server has append-only files.
    pub fn has_logs(&self) -> bool {
        self.persistence.contains("appendonly yes")
            && self.settings.iter().all(|setting| setting.name != "appendonly")
    }

    /// Prints a text with the seed, because several cases run at once.
    pub fn print(&self, text: &str) {
        println!("seed {}: {}", self.seed, text.trim_end());
    }

    /// Returns the name under which the servers know `CONFIG`, if they do.
    pub fn config_command(&self) -> Option<&'static str> {
        let name = if self.renames_config { HIDDEN_CONFIG } else { "CONFIG" };
        (!self.disabled.contains(&"CONFIG")).then_some(name)
    }

    /// Returns the config lines that disable and rename commands.
    pub fn renames(&self) -> String {
        let disabled = self.disabled.iter().map(|name| format!("rename-command {name} \"\"\n"));
        let is_renamed = self.config_command() == Some(HIDDEN_CONFIG);
        disabled.chain(is_renamed.then(|| format!("rename-command CONFIG {HIDDEN_CONFIG}\n"))).collect()
    }

    /// Returns the commands that aren't available under their own names.
    pub fn hidden_commands(&self) -> Vec<&'static str> {
        self.disabled.iter().copied().chain(self.renames_config.then_some("CONFIG")).collect()
    }

    pub fn enable(&mut self, commands: &[&str]) {
        self.disabled.retain(|name| !commands.contains(name));
        self.renames_config &= !commands.contains(&"CONFIG");
    }
}

fn draw_disabled(rng: &mut Rng) -> Vec<&'static str> {
    let groups = pick(rng, &[0, 0, 1, 2]);
    let mut disabled: Vec<_> = (0..groups).flat_map(|_| pick(rng, &DISABLED)).copied().collect();
    disabled.sort_unstable();
    disabled.dedup();
    if disabled.contains(&"BGSAVE") {
        disabled.retain(|name| *name != "SAVE");
    }
    disabled
}
