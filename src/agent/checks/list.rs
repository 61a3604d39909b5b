//! The checks of the preflight, in order. `check --live` makes them too, beside its own. `docs/checks.md` is generated from both lists.

use segue_api::{cause_code::CauseCode, code::Code};

use super::{Check, CheckStage, Method, SidecarCheck, host, server};

const EVERY_STAGE: &[CheckStage] = &[CheckStage::Live, CheckStage::Plan, CheckStage::Preflight];
/// For checks that take too long for `plan`.
const THOROUGH: &[CheckStage] = &[CheckStage::Live, CheckStage::Preflight];

macro_rules! on_server {
    ($check:ident) => {
        Method::Server(|subject, own| Box::pin(server::$check(subject, own)))
    };
}

/// Declares a constant for each check, and the table `ALL`, which pairs each with the `$method` that makes it.
#[macro_export]
macro_rules! checks {
    ($method:ty; $($id:ident = $check:expr => $run:expr;)*) => {
        $(pub const $id: Check = $check;)*

        pub static ALL: &[(Check, $method)] = &[$(($id, $run)),*];
    };
}

checks! { Method;
    MASTER = Check::new("master", EVERY_STAGE, "There is exactly one master.")
        => Method::Sidecar(SidecarCheck::Master);
    SHARDS = Check::new("shards", THOROUGH, "A Redis Cluster is healthy, and every node belongs to a shard.")
        => Method::Sidecar(SidecarCheck::Shards);
    DIAL = Check::new("dial", THOROUGH, "The server can reach every peer through a sidecar.")
        => Method::Sidecar(SidecarCheck::Dials);
    HOOKS = Check::new("hook", EVERY_STAGE, "Every hook can be executed.")
        => Method::Host(host::hooks);
    SNAPSHOT_HOOK = Check::live("snapshot-hook", "A snapshot from before the upgrade will be kept. Only warns.").in_json("hook")
        => Method::Host(host::snapshot_hook);
    DRIVER_COMMANDS = Check::live("driver-commands", "The commands of `[upgrade.exec]` can be executed.").in_json("driver")
        => Method::Host(host::driver_commands);
    DISK = Check::new("disk-full", EVERY_STAGE, "`state.dir` and `data_dir` have `disk_free_bytes_min` free.")
        .in_json("disk")
        .waivable("A server may be unable to save its data, or a sidecar its state.")
        => Method::Host(host::disk);
    AUTO_RELEASE = Check::new("fixed-release", EVERY_STAGE, "`[node]` has no fixed `release`.").in_json("config")
        => Method::Host(host::auto_release);
    RULES = Check::new("rules-missing", EVERY_STAGE, "The interception rules are installed.")
        .in_json("rules")
        .waivable("The node's links may not be translated.")
        => Method::Host(host::rules);
    TRACKING = Check::live("tracking", "The rules don't put the server's clients under [connection tracking](intercept.md#connection-tracking). Only warns.")
        => Method::Host(host::tracking);
    CONTROL = Check::new("driver", THOROUGH, "Segue can move the master role and inform the Sentinels, and nothing else changes the roles.")
        => on_server!(control);
    ADDRESS = Check::new("sentinel-address", THOROUGH, "Sentinels see the server's real address.").in_json("sentinels")
        => on_server!(address);
    ROLES = Check::new("role-unfit", THOROUGH, "The server can take every role that the plan may give it.")
        .in_json("roles")
        .waivable("Whatever the messages state, on all nodes. That can include lost writes; `ignore_settings` is narrower.")
        => on_server!(readiness);
    MIN_REPLICAS = Check::new("min-replicas", EVERY_STAGE, "As master, the server accepts writes while any batch restarts.")
        .advisory_without_target()
        .waivable("The master refuses writes while a replica that it needs is restarting. That counts as a pause.")
        => on_server!(quorum);
    KEY_RIGHTS = Check::new("key-rights", THOROUGH, "The sidecar may read the keys that the gates compare.")
        .in_json("rights")
        .waivable("The gates compare no keys.")
        => on_server!(key_rights);
    ONLY_COPY = Check::new("only-copy", EVERY_STAGE, "A master that restarts in place can be made to [save every write](hosts.md#the-only-copy) before it stops.")
        .advisory_without_target()
        .waivable("The server is stopped even without that proof, and may lose any write that it hasn't saved.")
        => on_server!(only_copy);
    RESTARTS = Check::new("aof-transactions", EVERY_STAGE, "The release will load [the transactions in its append-only file](hosts.md#transactions-and-the-default-user).")
        .advisory_without_target()
        .waivable("Segue's own restarts keep them, but any other restart loses those since the file's last rewrite.")
        => on_server!(restarts);
    STRANDED = Check::new("stranded-clients", EVERY_STAGE, "No [route](applications.md) in use is stranded while another node is master.")
        .in_json("routes")
        .advisory_without_target()
        .waivable("Those clients can't write while their server is a replica. That counts as a pause.")
        => on_server!(stranded_clients);
    FLOATING = Check::new("floating-address", EVERY_STAGE, "No client uses a floating address, unless there is a `master_moved` hook.")
        .in_json("routes")
        .advisory_without_target()
        .waivable("You vouch that the address follows the role. The upgrade pauses if it doesn't.")
        => on_server!(floating_address);
    START = Check::new("start", THOROUGH, "Both releases are available, and start with the server's settings.")
        => Method::Sidecar(SidecarCheck::Start);
    CONTENT = Check::new("content", THOROUGH, "The new release can hold every key. Only the preflight reads the data. Only warns if it can't, or with `loss = \"degrade\"`.")
        .waivable("A single server loses that content, and keeps its original snapshot. Links still follow `loss`.")
        => on_server!(content);
    MEMORY = Check::new("memory", THOROUGH, "The new release has room for the data. Only the preflight estimates that. Without an estimate, only warns, unless a master could evict keys as it restarts in place. With a `set_aside` hook, its config must have the present limit, or be writable.")
        .waivable("The upgraded master evicts keys or refuses writes.")
        => on_server!(memory);
}

/// The conditions that can be waived, but have no check of their own in the preflight.
pub(super) const GATE_WAIVERS: [(CauseCode, &str); 10] = [
    (
        CauseCode::SERVER_CRASHED,
        "The upgrade continues, and can be finalized, although upgraded servers crash.",
    ),
    (
        CauseCode::COMMANDS_FAILING,
        "The upgrade continues, and can be finalized, although commands keep failing.",
    ),
    (
        CauseCode::WIDER_ACCESS,
        "Options and ACL rules that the new release lacks are disabled although they restrict access.",
    ),
    (
        CauseCode::DATA_MISSING,
        "A master that has restarted in place goes on without the keys that it hasn't loaded. A failed one starts from the directory in its config, although another may have newer data.",
    ),
    (
        CauseCode::UNKEPT_WRITES,
        "A second master whose writes can't be kept in files syncs anyway, and loses them, and `finalize` doesn't wait for a replica that is keeping its files, or that refuses an `empty-master`.",
    ),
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
