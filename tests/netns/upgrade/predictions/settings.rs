//! Draws settings from the list of a real server, so that those of a new release are covered without a change here.

use std::{collections::BTreeMap, fmt};

use anyhow::Result;
use fastrand::Rng;
use redis::Connection;
use segue_lab::{
    server::{Options, Server},
    stores::Store,
};

use super::case::{Case, Layout, Means, pick};

pub type Settings = BTreeMap<String, String>;

const SETTINGS_MAX: usize = 8;
/// Parts of the names that are never drawn.
const EXCLUDED: [&str; 15] = [
    // They decide how a server is reached, which the layout does.
    "port",
    "tls-",
    "rdma-",
    "unixsocket",
    "mptcp",
    "protected-mode",
    "cluster-enabled",
    // They connect the process with its host, which the lab does.
    "daemonize",
    "syslog-",
    "socket-mark-id",
    // They slow a server down or interrupt it, for debugging. The load time is drawn separately.
    "key-load-delay",
    "rdb-key-save-delay",
    "watchdog-period",
    // They are the server's own version of an upgrade: it then accepts data that it may not understand, or keeps expired keys.
    "rdb-version-check",
    "import-mode",
];
/// Settings that clients or a switchover depend on. They make up half of the draws, because most others can't do any harm.
const SENSITIVE: [&str; 11] = [
    "appendonly",
    "maxmemory",
    "maxmemory-policy",
    "min-replicas-to-write",
    "notify-keyspace-events",
    "proto-max-bulk-len",
    "replica-priority",
    "replica-read-only",
    "replica-serve-stale-data",
    "save",
    "timeout",
];
/// Values for texts, and for numbers where an arbitrary one would stop the server from working. Any other text is a path, an
/// address or a secret, and isn't drawn.
const VALUES: [(&str, &[&str]); 25] = [
    ("acl-pubsub-default", &["allchannels", "resetchannels"]),
    ("appenddirname", &["log files"]),
    ("appendfilename", &["cache.aof"]),
    ("appendfsync", &["always", "no"]),
    ("availability-zone", &["east"]),
    ("client-output-buffer-limit", &["replica 0 0 0", "pubsub 1mb 0 0"]),
    ("cluster-config-file", &["own.nodes"]),
    ("cluster-link-sendbuf-limit", &["64mb"]),
    ("dbfilename", &["cache.rdb"]),
    ("latency-tracking-info-percentiles", &["50 95"]),
    ("loglevel", &["verbose", "warning"]),
    ("maxclients", &["500", "1000"]),
    ("maxmemory", &["64mb", "1gb"]),
    ("maxmemory-clients", &["64mb"]),
    ("maxmemory-policy", &["allkeys-lru", "allkeys-lfu", "volatile-ttl"]),
    ("min-replicas-to-write", &["1"]),
    ("notify-keyspace-events", &["Ex", "KEA"]),
    ("proc-title-template", &["{title} {port}"]),
    ("propagation-error-behavior", &["panic"]),
    ("repl-diskless-load", &["on-empty-db", "swapdb"]),
    ("repl-diskless-sync-delay", &["1", "3"]),
    ("replica-priority", &["0", "10", "200"]),
    ("sanitize-dump-payload", &["yes", "clients"]),
    ("save", &["", "900 1 300 10"]),
    ("shutdown-on-sigterm", &["nosave", "save", "now"]),
];
/// Values that a replica ignores, but with which a master would refuse or evict writes.
const FATAL_FOR_A_MASTER: [(&str, &str); 2] = [("maxmemory", "2mb"), ("min-replicas-to-write", "3")];
/// The sample `set_aside` hook knows only the defaults of these.
const FILE_NAMES: [&str; 3] = ["appenddirname", "appendfilename", "dbfilename"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    MainFile,
    Include,
    RunTime,
}

#[derive(Clone, Copy, Debug)]
enum Nodes {
    All,
    Masters,
    Replicas,
    Only(usize),
}

#[derive(Clone)]
pub struct Setting {
    pub name: String,
    pub value: String,
    pub place: Place,
    nodes: Nodes,
}

impl Setting {
    pub const fn applies_to(&self, node: usize, layout: Layout) -> bool {
        match self.nodes {
            Nodes::All => true,
            Nodes::Masters => node < layout.shards(),
            Nodes::Replicas => node >= layout.shards(),
            Nodes::Only(only) => node == only,
        }
    }

    pub fn is_fatal_for_a_master(&self) -> bool {
        FATAL_FOR_A_MASTER.contains(&(canonical(&self.name).as_str(), self.value.as_str()))
    }

    pub fn line(&self) -> String {
        config_line(&self.name, &self.value)
    }
}

pub fn config_line(name: &str, value: &str) -> String {
    let is_list = ["save", "client-output-buffer-limit", "latency-tracking-info-percentiles"].contains(&name);
    let needs_quotes = value.is_empty() || value.contains(' ') && !is_list;
    if needs_quotes { format!("{name} {value:?}\n") } else { format!("{name} {value}\n") }
}

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({:?}, {:?})", self.line().trim_end(), self.nodes, self.place)
    }
}

/// Returns one name for a setting that has several.
pub fn canonical(name: &str) -> String {
    name.replace("slave", "replica")
        .replace("ziplist", "listpack")
        .replace("busy-reply-threshold", "lua-time-limit")
}

pub fn draw(case: &Case, rng: &mut Rng) -> Result<Vec<Setting>> {
    let server = Server::start(&Store::want(case.old)?, Options::new())?;
    let mut connection = server.client()?;
    let mut defaults: Settings = redis::cmd("CONFIG").arg(&["GET", "*"]).query(&mut connection)?;
    defaults.retain(|name, _| is_allowed(&canonical(name), case));
    let all: Vec<_> = defaults.keys().collect();
    let sensitive: Vec<_> = defaults.keys().filter(|name| SENSITIVE.contains(&&***name)).collect();

    let mut drawn: Vec<Setting> = Vec::new();
    for _ in 0..rng.usize(2..=SETTINGS_MAX) {
        let names = if rng.bool() { &sensitive } else { &all };
        let name = pick(rng, names);
        let nodes = draw_nodes(case.layout, rng);
        let Some(value) = draw_value(&canonical(name), &defaults[name], nodes, rng) else { continue };
        let places = possible_places(&mut connection, name, &value, case);
        let is_new = drawn.iter().all(|earlier| canonical(&earlier.name) != canonical(name));
        if is_new && !places.is_empty() {
            drawn.push(Setting { name: name.clone(), value, place: pick(rng, places), nodes });
        }
    }
    // Such a master answers the newlines that a loading replica sends, which corrupts the stream, with or without Segue. The
    // option is therefore drawn only where it gets an upgrade refused. The built-in steps would restore it in the rollback instead.
    let is_unknown_to_hooks = case.means == Means::SampleHooks && !case.new.starts_with("redis-6");
    let is_refused = |setting: &Setting| setting.place != Place::RunTime && is_unknown_to_hooks;
    drawn.retain(|setting| setting.name != "gopher-enabled" || is_refused(setting));
    // Some builds lack the allocator for this. With hooks, only the first restart can show that, unless a config file has the option.
    let is_untried = |setting: &Setting| setting.place == Place::RunTime && case.means == Means::SampleHooks;
    drawn.retain(|setting| setting.name != "activedefrag" || !is_untried(setting));
    // A replica that heeds a limit below its data drops its master's writes, with or without Segue.
    if drawn.iter().any(|setting| setting.name == "maxmemory" && setting.is_fatal_for_a_master()) {
        drawn.retain(|setting| canonical(&setting.name) != "replica-ignore-maxmemory");
    }
    Ok(drawn)
}

fn is_allowed(name: &str, case: &Case) -> bool {
    let is_excluded = EXCLUDED.iter().any(|part| name.contains(part));
    let is_unknown_to_hook = case.means == Means::SampleHooks && FILE_NAMES.contains(&name);
    let needs_replica = case.layout == Layout::Single && name == "min-replicas-to-write";
    !is_excluded && !is_unknown_to_hook && !needs_replica
}

fn draw_nodes(layout: Layout, rng: &mut Rng) -> Nodes {
    if layout == Layout::Single {
        return Nodes::All;
    }
    let one = Nodes::Only(rng.usize(..layout.servers()));
    pick(rng, &[Nodes::All, Nodes::All, Nodes::Masters, Nodes::Masters, Nodes::Replicas, one])
}

fn draw_value(name: &str, default: &str, nodes: Nodes, rng: &mut Rng) -> Option<String> {
    let fatal = FATAL_FOR_A_MASTER.iter().find(|(known, _)| *known == name);
    if let (Some((_, value)), Nodes::Replicas) = (fatal, nodes) {
        return Some((*value).to_owned());
    }
    if let Some((_, values)) = VALUES.iter().find(|(known, _)| *known == name) {
        return Some(pick(rng, values).to_owned());
    }
    match (default, default.parse::<i64>()) {
        ("yes", _) => Some("no".to_owned()),
        ("no", _) if name != "supervised" => Some("yes".to_owned()),
        (_, Ok(0)) => Some(pick(rng, &["5", "600"]).to_owned()),
        (_, Ok(number)) => Some(pick(rng, &[number * 2, (number + 1) / 2, number + 1]).to_string()),
        _ => None,
    }
}

/// Tries the value on a server, which shows whether it is valid and whether it can be set at run time.
fn possible_places(server: &mut Connection, name: &str, value: &str, case: &Case) -> &'static [Place] {
    const FILES: &[Place] = &[Place::MainFile, Place::Include];
    let Err(error) = redis::cmd("CONFIG").arg(&["SET", name, value]).exec(server) else {
        let has_config = case.config_command().is_some();
        return if has_config { &[Place::MainFile, Place::Include, Place::RunTime] } else { FILES };
    };
    let is_fixed =
        ["immutable", "protected", "Unsupported"].iter().any(|word| error.to_string().contains(word));
    if is_fixed { FILES } else { &[] }
}
