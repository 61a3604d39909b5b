//! The `[upgrade]` table: how this node is upgraded, and with which commands.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use segue_api::standby::StandbyChoice;
use segue_core::PeerName;

use super::{
    SaveRoles,
    document::{Located, Section},
    exec::{self, ExecCommands},
    hook::{Hook, HookArg, Placeholder, parse_argument},
    host::{self, Host, RawHost},
    problem::{Problems, did_you_mean},
    strategy::{ATTEMPTS_MAX, BATCH_MAX, Finalize, MasterRestart, OnFailure, Order, UpgradeStrategy},
    time::{self, TIME_EXPECTED},
};

const LAG_BYTES_MAX_DEFAULT: u64 = 1 << 20;
const SAMPLE_KEYS_DEFAULT: usize = 100;
const DISK_FREE_BYTES_MIN_DEFAULT: u64 = 64 << 20;
const HOOK_TIME_MAX_DEFAULT: Duration = Duration::from_secs(5 * 60);
const PAUSE_TIME_MAX_DEFAULT: Duration = Duration::from_secs(5);

/// Settings for this node's part in an upgrade of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upgrade {
    /// The strategy for upgrades started from this sidecar.
    pub strategy: UpgradeStrategy,
    pub driver: DriverKind,
    pub hooks: Hooks,
    /// The `[upgrade.host]` settings, which let Segue stop, install and start the server itself. They apply to each step that has
    /// no hook.
    pub host: Option<Host>,
    /// Server settings and users that are allowed to differ after a restart or between nodes.
    pub ignore_settings: Vec<String>,
    /// Whether the original master gets its role back at the end of the upgrade.
    pub return_master: bool,
    pub fixed_limits: FixedLimits,
    /// Maximum number of losses tolerated by the health gates before and after each node's upgrade.
    pub losses_max: u64,
    /// Maximum replication lag at which a server still counts as in sync.
    pub lag_bytes_max: u64,
    /// Number of keys that each health check (gate) samples and compares against the master.
    pub sample_keys: usize,
    /// Free space required in the state directory and in [`Self::data_dir`].
    pub disk_free_bytes_min: u64,
    /// Directory in which this node's server keeps its data.
    pub data_dir: Option<PathBuf>,
    /// Maximum duration of the write pause during a switchover.
    pub pause_time_max: Duration,
}

/// Records which of the step, gate and hook timeouts the config sets explicitly. A timeout that is left at its default restarts
/// whenever a save, load or sync makes progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FixedLimits {
    pub step: bool,
    pub gate: bool,
    pub hook: bool,
}

/// The kind of driver that queries and controls the servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DriverKind {
    /// The built-in driver for `node.protocol`.
    BuiltIn,
    /// Operator-supplied commands from `[upgrade.exec]`.
    Exec(ExecCommands),
}

/// The operator's commands that stop, install and start the server, and set its data aside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hooks {
    pub stop: Hook,
    pub install: Hook,
    pub start: Hook,
    pub set_aside: Hook,
    /// Checks that a release would start, while the current server is still running.
    pub check_start: Option<Hook>,
    /// Saves a pre-upgrade snapshot. Runs on one replica.
    pub save_snapshot: Option<Hook>,
    /// Redirects clients to a new master. Runs on the new master's node.
    pub master_moved: Option<Hook>,
    /// Receives each upgrade event as JSON, appended as the last argument. Runs on one node.
    pub event: Option<Hook>,
    /// Timeout for each hook.
    pub time_max: Duration,
}

impl Hooks {
    /// Returns each hook that runs an external command, with its config key.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &Hook)> {
        let required = [
            ("stop", &self.stop),
            ("install", &self.install),
            ("start", &self.start),
            ("set_aside", &self.set_aside),
        ];
        let optional = [
            (CHECK_START, &self.check_start),
            (SAVE_SNAPSHOT, &self.save_snapshot),
            (MASTER_MOVED, &self.master_moved),
            (EVENT, &self.event),
        ];
        let optional = optional.into_iter().filter_map(|(key, hook)| Some((key, hook.as_ref()?)));
        required.into_iter().chain(optional).filter(|(_, hook)| !hook.is_built_in())
    }
}

pub(super) struct RawUpgrade {
    strategy: UpgradeStrategy,
    first: Option<(usize, Vec<PeerName>)>,
    driver: Option<DriverKind>,
    hooks: Option<Hooks>,
    host: Option<RawHost>,
    ignore_settings: Vec<String>,
    return_master: bool,
    pub save_roles: SaveRoles,
    pub standby: StandbyChoice,
    fixed_limits: FixedLimits,
    losses_max: u64,
    lag_bytes_max: u64,
    sample_keys: usize,
    disk_free_bytes_min: u64,
    data_dir: Option<Located<String>>,
    pause_time_max: Duration,
}

pub(super) fn read(mut section: Section<'_>, problems: &mut Problems) -> RawUpgrade {
    /// Upper bound for counts and sizes that have no natural limit.
    const COUNT_MAX: u64 = 1 << 40;
    let default = UpgradeStrategy::default();
    let line = section.line();
    let mut fixed_limits =
        FixedLimits { step: section.has("step_time_max"), gate: section.has("gate_time_max"), hook: false };
    let order = section.text("order", ORDER_EXPECTED, order, problems);
    let first = section.texts("first", "ids of nodes", |id| Ok::<_, String>(id.into()), problems);
    let batch = section.number("batch", "nodes", 1..=BATCH_MAX as u64, problems);
    let canary = section.number("canary", "nodes", 0..=65_535, problems);
    let hold_before_master = section.flag("hold_before_master", problems);
    let finalize = section.text("finalize", FINALIZE_EXPECTED, finalize, problems);
    let on_failure = section.text("on_failure", ON_FAILURE_EXPECTED, on_failure, problems);
    let attempts = section.number("attempts_max", "attempts", 1..=ATTEMPTS_MAX.into(), problems);
    let is_exec = section.text("driver", DRIVER_EXPECTED, is_exec, problems).is_some_and(|exec| exec.value);
    let master_restart = master_restart(&mut section, problems);
    let mut time = |key, default| {
        section.text(key, TIME_EXPECTED, time::time, problems).map_or(default, |time| time.value)
    };
    let strategy = UpgradeStrategy {
        order: order.map_or(default.order, |order| order.value),
        first: Vec::new(),
        batch: batch.map_or(default.batch, to_size),
        canary: canary.map_or(default.canary, to_size),
        canary_soak: time("canary_soak", default.canary_soak),
        hold_before_master: hold_before_master.map_or(default.hold_before_master, |hold| hold.value),
        soak: time("soak", default.soak),
        finalize: finalize.map_or(default.finalize, |finalize| finalize.value),
        on_failure: on_failure.map_or(default.on_failure, |on_failure| on_failure.value),
        attempts_max: attempts.and_then(|n| n.try_into().ok()).unwrap_or(default.attempts_max),
        step_time_max: time("step_time_max", default.step_time_max),
        gate_time_max: time("gate_time_max", default.gate_time_max),
        master_restart,
    };
    let pause_time_max = time("pause_time_max", PAUSE_TIME_MAX_DEFAULT);
    let mut number =
        |key, unit, max, default| section.number(key, unit, 0..=max, problems).unwrap_or(default);
    let losses_max = number("losses_max", "losses", COUNT_MAX, 0);
    let lag_bytes_max = number("lag_bytes_max", "bytes", COUNT_MAX, LAG_BYTES_MAX_DEFAULT);
    let sample_keys = to_size(number("sample_keys", "keys", 1_000_000, SAMPLE_KEYS_DEFAULT as u64));
    let disk_free_bytes_min = number("disk_free_bytes_min", "bytes", 1 << 60, DISK_FREE_BYTES_MIN_DEFAULT);
    let data_dir = section.text("data_dir", "the path of a directory", super::value::non_empty, problems);
    let as_secondary = section.flag("start_as_secondary", problems).is_some_and(|flag| flag.value);
    let ignore_settings =
        section.texts("ignore_settings", "names of settings", super::value::non_empty, problems);
    let return_master = section.flag("return_master", problems).is_some_and(|flag| flag.value);
    let standby = standby(&mut section, problems);
    let has_host = section.has("host");
    let host = section.inner_table("host", problems).and_then(|host| host::read(host, problems));
    if has_host && is_exec {
        problems.add(line, "[upgrade.host]", "driver = \"exec\" needs [upgrade.hooks] instead");
    }
    let save_roles = section.text("save_roles", SAVE_ROLES_EXPECTED, save_roles, problems);
    let save_roles = save_roles.map(|setting| setting.value).unwrap_or_default();
    if has_host && save_roles == SaveRoles::Off {
        let message = "it edits the server's config for each restart, so save_roles = \"off\" needs [upgrade.hooks] instead";
        problems.add(line, "[upgrade.host]", message);
    }
    let hooks = match section.inner_table("hooks", problems) {
        Some(hooks) => {
            fixed_limits.hook = hooks.has("time_max");
            read_hooks(hooks, as_secondary, has_host, problems)
        }
        None if has_host => Some(built_in_hooks()),
        None => {
            let message = "the table is missing; expected stop, install, start and set_aside, or [upgrade.host] instead";
            problems.add(line, "[upgrade.hooks]", message);
            None
        }
    };
    let exec = section.inner_table("exec", problems).map(|section| exec::read(section, problems));
    let driver = match (is_exec, exec) {
        (false, None) => Some(DriverKind::BuiltIn),
        (true, Some(commands)) => commands.map(DriverKind::Exec),
        (true, None) => {
            problems.add(line, "[upgrade.exec]", "the table is missing; driver = \"exec\" requires it");
            None
        }
        (false, Some(_)) => {
            problems.add(
                line,
                "[upgrade.exec]",
                "unused without driver = \"exec\"; set it or remove the table",
            );
            None
        }
    };
    section.finish(problems);
    RawUpgrade {
        strategy,
        first: first.map(|first| (line, first)),
        driver,
        hooks,
        host,
        ignore_settings: ignore_settings.unwrap_or_default(),
        return_master,
        save_roles,
        standby,
        fixed_limits,
        losses_max,
        lag_bytes_max,
        sample_keys,
        disk_free_bytes_min,
        data_dir,
        pause_time_max,
    }
}

/// Enables in-place restarts by default for a server without peers. This applies only if Segue manages the server itself
/// (`[upgrade.host]`), because it can then guarantee that the data is kept. With hooks, `restart_master_within` must be set
/// explicitly.
#[doc(hidden)]
#[must_use]
pub fn with_restart(mut upgrade: Upgrade) -> Upgrade {
    const SINGLE_RESTART_TIME_MAX: Duration = Duration::from_secs(3600);
    if upgrade.host.is_some() && upgrade.hooks.set_aside.is_built_in() {
        let restart = MasterRestart { time_max: SINGLE_RESTART_TIME_MAX, is_one_way: false };
        upgrade.strategy.master_restart.get_or_insert(restart);
    }
    upgrade
}

fn master_restart(section: &mut Section<'_>, problems: &mut Problems) -> Option<MasterRestart> {
    let time_max = section.text("restart_master_within", TIME_EXPECTED, time::time, problems);
    let is_one_way = section.flag("one_way_master", problems);
    if let (None, Some(is_one_way)) = (&time_max, &is_one_way) {
        let message =
            "unused without restart_master_within, because another node takes over from the master then";
        problems.add(is_one_way.line, "[upgrade] one_way_master", message);
    }
    let is_one_way = is_one_way.is_some_and(|flag| flag.value);
    time_max.map(|time| MasterRestart { time_max: time.value, is_one_way })
}

const fn built_in_hooks() -> Hooks {
    Hooks {
        stop: Hook::built_in(),
        install: Hook::built_in(),
        start: Hook::built_in(),
        set_aside: Hook::built_in(),
        check_start: Some(Hook::built_in()),
        save_snapshot: Some(Hook::built_in()),
        master_moved: None,
        event: None,
        time_max: HOOK_TIME_MAX_DEFAULT,
    }
}

fn read_hooks(
    mut section: Section<'_>,
    as_secondary: bool,
    has_host: bool,
    problems: &mut Problems,
) -> Option<Hooks> {
    const EXPECTED: &str = "a binary and its arguments, such as [\"systemctl\", \"stop\", \"UNIT\"]";
    let line = section.line();
    let mut hook = |key| {
        if !section.has(key) && has_host && ![MASTER_MOVED, EVENT].contains(&key) {
            return Some(Hook::built_in());
        }
        if !section.has(key) && ![CHECK_START, SAVE_SNAPSHOT, MASTER_MOVED, EVENT].contains(&key) {
            problems.add(
                line,
                "[upgrade.hooks]",
                format!("the key \"{key}\" is missing; expected {EXPECTED}"),
            );
        }
        let arguments = section.texts(key, EXPECTED, parse_argument, problems)?;
        let unknown = arguments
            .iter()
            .flat_map(HookArg::placeholders)
            .find(|used| (key == EVENT || used.is_of_move() != (key == MASTER_MOVED)) && !is_general(*used));
        if let Some(unknown) = unknown {
            let name = unknown.name();
            let message = if unknown.is_of_move() {
                format!("{{{name}}} is known to {MASTER_MOVED} alone")
            } else if key == EVENT {
                format!("{{{name}}} is not known here; the event's JSON is appended as the last argument")
            } else {
                format!(
                    "{{{name}}} is not known here; use {{new_master}}, {{old_master}}, {{node}} or {{store}}"
                )
            };
            problems.add(line, format!("[upgrade.hooks] {key}"), message);
        }
        let masters = arguments.iter().flat_map(HookArg::placeholders).find(|used| used.is_of_master());
        if let Some(master) = masters.filter(|_| [CHECK_START, SAVE_SNAPSHOT].contains(&key)) {
            let message =
                format!("{{{}}} is not known here, because this hook starts no replica", master.name());
            problems.add(line, format!("[upgrade.hooks] {key}"), message);
        }
        let hook = Hook::new(arguments);
        if hook.is_none() {
            problems.add(
                line,
                format!("[upgrade.hooks] {key}"),
                format!("the list is empty; expected {EXPECTED}"),
            );
        }
        hook
    };
    let stop = hook("stop");
    let install = hook("install");
    let start = hook("start");
    let set_aside = hook("set_aside");
    let check_start = hook(CHECK_START);
    let save_snapshot = hook(SAVE_SNAPSHOT);
    let master_moved = hook(MASTER_MOVED);
    let event = hook(EVENT);
    let time_max = section.text("time_max", TIME_EXPECTED, time::time, problems);
    section.finish(problems);
    let names_master = |start: &Hook| {
        start.is_built_in()
            || start.names(Placeholder::Master)
            || start.names(Placeholder::MasterHost) && start.names(Placeholder::MasterPort)
    };
    if start.as_ref().is_some_and(|start| !as_secondary && !names_master(start)) {
        let message = "a server that starts as a master accepts writes that are lost later; pass {master_host} and \
                       {master_port}, or set start_as_secondary = true in [upgrade] if the server learns its master \
                       in another way";
        problems.add(line, "[upgrade.hooks] start", message);
    }
    let time_max = time_max.map_or(HOOK_TIME_MAX_DEFAULT, |time| time.value);
    Some(Hooks {
        stop: stop?,
        install: install?,
        start: start?,
        set_aside: set_aside?,
        check_start,
        save_snapshot,
        master_moved,
        event,
        time_max,
    })
}

/// Config key of the hook that checks whether a release would start.
const CHECK_START: &str = "check_start";

/// Config key of the hook that saves a pre-upgrade snapshot.
const SAVE_SNAPSHOT: &str = "save_snapshot";

/// Config key of the hook that runs whenever the master role moves, even outside an upgrade.
const MASTER_MOVED: &str = "master_moved";

/// Config key of the hook that receives upgrade events.
const EVENT: &str = "event";

/// Returns whether the placeholder is available in every hook.
const fn is_general(placeholder: Placeholder) -> bool {
    matches!(
        placeholder,
        Placeholder::Node | Placeholder::Store | Placeholder::StoreHost | Placeholder::StorePort
    )
}

pub(super) fn check<'a>(
    raw: RawUpgrade,
    file: &Path,
    nodes: impl Iterator<Item = &'a PeerName>,
    problems: &mut Problems,
) -> Option<Upgrade> {
    let nodes: Vec<&str> = nodes.map(|id| &**id).collect();
    let (line, first) = raw.first.unwrap_or_default();
    for id in first.iter().filter(|id| !nodes.contains(&&***id)) {
        let hint =
            did_you_mean(id, nodes.iter().copied(), || format!("expected one of {}", nodes.join(", ")));
        problems.add(line, "[upgrade] first", format!("unknown node \"{id}\"; {hint}"));
    }
    Some(Upgrade {
        strategy: UpgradeStrategy { first, ..raw.strategy },
        driver: raw.driver?,
        hooks: raw.hooks?,
        host: raw.host.map(|raw| host::check(raw, file)),
        ignore_settings: raw.ignore_settings,
        return_master: raw.return_master,
        fixed_limits: raw.fixed_limits,
        losses_max: raw.losses_max,
        lag_bytes_max: raw.lag_bytes_max,
        sample_keys: raw.sample_keys,
        disk_free_bytes_min: raw.disk_free_bytes_min,
        data_dir: raw.data_dir.map(|dir| super::directory_of(file).join(dir.value)),
        pause_time_max: raw.pause_time_max,
    })
}

const ORDER_EXPECTED: &str = "\"secondaries-first\" or \"master-first\"";
const FINALIZE_EXPECTED: &str = "\"manual\" or \"after\" and a time, such as \"after 24h\"";
const ON_FAILURE_EXPECTED: &str = "\"pause\" or \"rollback\"";
const SAVE_ROLES_EXPECTED: &str = "\"auto\", \"rewrite\" or \"off\"";
const DRIVER_EXPECTED: &str = "\"redis\" or \"exec\"";

fn order(text: &str) -> Result<Order, String> {
    match text {
        "secondaries-first" => Ok(Order::SecondariesFirst),
        "master-first" => Ok(Order::MasterFirst),
        _ => Err(format!("expected {ORDER_EXPECTED}")),
    }
}

fn finalize(text: &str) -> Result<Finalize, String> {
    match text.strip_prefix("after ") {
        _ if text == "manual" => Ok(Finalize::Manual),
        Some(wait) => time::time(wait).map(Finalize::After),
        None => Err(format!("expected {FINALIZE_EXPECTED}")),
    }
}

fn on_failure(text: &str) -> Result<OnFailure, String> {
    match text {
        "pause" => Ok(OnFailure::Pause),
        "rollback" => Ok(OnFailure::Rollback),
        _ => Err(format!("expected {ON_FAILURE_EXPECTED}")),
    }
}

fn is_exec(text: &str) -> Result<bool, String> {
    match text {
        "redis" => Ok(false),
        "exec" => Ok(true),
        _ => Err(format!("expected {DRIVER_EXPECTED}")),
    }
}

/// Reads `standby`, which is either a flag or a list of nodes.
fn standby(section: &mut Section<'_>, problems: &mut Problems) -> StandbyChoice {
    let named = if section.has_array("standby") {
        section.texts("standby", "ids of nodes", |id| Ok::<_, String>(id.into()), problems)
    } else {
        section.flag("standby", problems).filter(|flag| flag.value).map(|_| Vec::new())
    };
    named.map_or(StandbyChoice::None, |named| StandbyChoice::Among(named.into_iter().collect()))
}

fn save_roles(text: &str) -> Result<SaveRoles, String> {
    match text {
        "auto" => Ok(SaveRoles::Auto),
        "rewrite" => Ok(SaveRoles::Rewrite),
        "off" => Ok(SaveRoles::Off),
        _ => Err(format!("expected {SAVE_ROLES_EXPECTED}")),
    }
}

fn to_size(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}
