//! Every check, with the stages that make it. `docs/checks.md` is generated from this list.

use segue_api::{cause_code::CauseCode, code::Code};

use super::{Check, Method, Stage, host, server};

const EVERY_STAGE: &[Stage] = &[Stage::Live, Stage::Plan, Stage::Preflight];
/// For checks that take too long for `plan`.
const THOROUGH: &[Stage] = &[Stage::Live, Stage::Preflight];
const LIVE: &[Stage] = &[Stage::Live];

macro_rules! on_server {
    ($check:ident) => {
        Method::Server(|subject, own| Box::pin(server::$check(subject, own)))
    };
}

macro_rules! checks {
    (@optional) => { None };
    (@optional $value:expr) => { Some($value) };
    ($($id:ident = $name:literal, $stages:expr, $method:expr => $verifies:literal $(, waiver $code:expr => $accepts:literal)?;)*) => {
        $(pub static $id: Check = Check {
            name: $name,
            verifies: $verifies,
            stages: $stages,
            waiver: checks!(@optional $(($code, $accepts))?),
            method: $method,
        };)*

        pub static ALL: &[&Check] = &[$(&$id),*];
    };
}

checks! {
    HOOKS = "hook", EVERY_STAGE, Method::Host(host::hooks) =>
        "Every hook can be executed.";
    SNAPSHOT_HOOK = "hook", LIVE, Method::Host(host::snapshot_hook) =>
        "A snapshot from before the upgrade will be kept. Only warns.";
    DRIVER_COMMANDS = "driver", LIVE, Method::Host(host::driver_commands) =>
        "The commands of `[upgrade.exec]` can be executed.";
    DISK = "disk", EVERY_STAGE, Method::Host(host::disk) =>
        "`state.dir` and `data_dir` have `disk_free_bytes_min` free.",
        waiver CauseCode::of(Code::DiskFull) => "A server may be unable to save its data, or a sidecar its state.";
    AUTO_RELEASE = "config", EVERY_STAGE, Method::Host(host::auto_release) =>
        "`[node]` has no fixed `release`.";
    RULES = "rules", EVERY_STAGE, Method::Host(host::rules) =>
        "The interception rules are installed.",
        waiver CauseCode::RULES_MISSING => "The node's links may not be translated.";
    TRACKING = "tracking", LIVE, Method::Host(host::tracking) =>
        "The rules don't put the server's clients under [connection tracking](intercept.md#connection-tracking). Only warns.";
    CONTROL = "driver", THOROUGH, on_server!(control) =>
        "Segue can move the master role and inform the Sentinels, and nothing else changes the roles.";
    ADDRESS = "sentinels", THOROUGH, on_server!(address) =>
        "Sentinels see the server's real address.";
    ROLES = "roles", THOROUGH, on_server!(readiness) =>
        "The server can take every role that the plan may give it.",
        waiver CauseCode::of(Code::RoleUnfit) => "Whatever the messages state, on all nodes. That can include lost writes; `ignore_settings` is narrower.";
    MIN_REPLICAS = "min-replicas", EVERY_STAGE, on_server!(quorum) =>
        "As master, the server accepts writes while any batch restarts. Without `--to`, only warns.",
        waiver CauseCode::MIN_REPLICAS => "The master refuses writes while a replica that it needs is restarting. That counts as a pause.";
    ROUTES = "routes", EVERY_STAGE, on_server!(client_routes)
        => "No [route](applications.md) in use is stranded while another node is master. Without `--to`, only warns.",
        waiver CauseCode::STRANDED_CLIENTS => "Those clients can't write while their server is a replica. That counts as a pause.";
    FLOATING = "routes", EVERY_STAGE, Method::OfStage
        => "No client uses a floating address, unless there is a `master_moved` hook. Without `--to`, only warns.",
        waiver CauseCode::FLOATING_ADDRESS => "You vouch that the address follows the role. The upgrade pauses if it doesn't.";
    KEY_RIGHTS = "rights", THOROUGH, on_server!(key_rights) =>
        "The sidecar may read the keys that the gates compare.",
        waiver CauseCode::KEY_RIGHTS => "The gates compare no keys.";
    ONLY_COPY = "only-copy", EVERY_STAGE, on_server!(only_copy) =>
        "A master that restarts in place can be made to [save every write](hosts.md#the-only-copy) before it stops. Without `--to`, only warns.",
        waiver CauseCode::ONLY_COPY => "The server is stopped even without that proof, and may lose any write that it hasn't saved.";
    START = "start", THOROUGH, Method::OfStage =>
        "Both releases are available, and start with the server's settings.";
    CONTENT = "content", THOROUGH, on_server!(content) =>
        "The new release can hold every key. Only the preflight reads the data. Only warns if it can't, or with `loss = \"degrade\"`.",
        waiver CauseCode::CONTENT => "A single server loses that content, and keeps its original snapshot. Links still follow `loss`.";
    MEMORY = "memory", THOROUGH, on_server!(memory) =>
        "The new release has room for the data. Only the preflight estimates that. Without an estimate, only warns.",
        waiver CauseCode::MEMORY => "The upgraded master evicts keys or refuses writes.";
    DIAL = "dial", THOROUGH, Method::OfStage =>
        "The server can reach every peer through a sidecar.";
    SHARDS = "shards", THOROUGH, Method::OfStage =>
        "A Redis Cluster is healthy, and every node belongs to a shard.";
    MASTER = "master", EVERY_STAGE, Method::OfStage =>
        "There is exactly one master.";
    PLAN = "plan", &[Stage::Live, Stage::Plan], Method::OfStage =>
        "The servers run at most one release besides the target, and the master can be upgraded.";
    TABLES = "config", LIVE, Method::OfStage =>
        "The config has `[mesh]` and `[upgrade]`.";
    ACCESS = "access", LIVE, Method::OfStage =>
        "The admin API is protected. Only warns.";
    STORE = "store", LIVE, Method::OfStage =>
        "Every server answers, and every replica is connected.";
    BUS = "bus", LIVE, Method::OfStage =>
        "Every cluster bus can be reached.";
    RELEASE = "release", LIVE, Method::OfStage =>
        "Segue knows every server's release. Only warns.";
    RIGHTS = "rights", LIVE, Method::OfStage =>
        "The sidecar's user has its [rights](rights.md) on every server.";
    SENTINELS = "sentinels", LIVE, Method::OfStage =>
        "Reports how many Sentinels monitor each server.";
    CLIENTS = "clients", LIVE, Method::OfStage =>
        "Something directs clients to a new master. Only warns.";
    CLOCK = "clock", LIVE, Method::OfStage =>
        "The hosts' clocks agree. Only warns.";
    HOSTS = "hosts", LIVE, Method::OfStage =>
        "The master has a replica on another host. Only warns.";
    CERTIFICATE = "certificate", LIVE, Method::OfStage =>
        "The node's certificates are valid, for a server and for a client.";
    MESH = "mesh", LIVE, Method::OfStage =>
        "Every other sidecar answers, and accepts this one.";
    ETCD = "etcd", LIVE, Method::OfStage =>
        "Every etcd endpoint answers.";
    SIDECAR = "sidecar", LIVE, Method::OfStage =>
        "The node's sidecar is running. Only warns.";
    PROBLEM = "problem", LIVE, Method::OfStage =>
        "That sidecar reports no problem.";
}

/// The conditions that are checked only after the preflight, and that can be waived.
pub(super) const GATE_WAIVERS: [(CauseCode, &str); 5] = [
    (
        CauseCode::ROUTE_BROKEN,
        "The upgrade continues although a route of the applications has stopped working.",
    ),
    (
        CauseCode::PROBE,
        "No probe runs, so a broken route goes unnoticed, and pauses are measured only at the servers.",
    ),
    (CauseCode::ROLLBACK_MEMORY, "After a rollback, the master evicts keys or refuses writes."),
    (CauseCode::of(Code::GateLosses), "More content is omitted for older nodes than `losses_max` allows."),
    (
        CauseCode::of(Code::GateManager),
        "Nodes restart while a Sentinel is silent, so a failover may be impossible meanwhile.",
    ),
];
