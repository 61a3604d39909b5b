//! Commands for servers that run in containers.
//!
//! | module | contents |
//! |---|---|
//! | this file | `segue ready`, `hand-over` and `set-up-pod` |
//! | `preparation` | `segue prepare` |
//! | `pods` | `segue pods` |
//! | [`inject`] | `segue inject` |
//! | [`server`] | generates a config for a sidecar that has no config file |
//! | `upkeep` | updates that config while the sidecar runs |

pub mod inject;
pub(crate) mod pods;
mod preparation;
pub mod server;
mod upkeep;

pub(crate) use preparation::snapshot_age_max;

use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, Write},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use clap::Args;
use segue_agent::checks;
use segue_api::{Status, cause_code::CauseCode};
use segue_config::{Config, KnownProtocol, admin::TOKEN_FILE, time::time};
use segue_container::{
    Environment, is_off,
    prepare::{pod::Record, stand_in},
    ready::{self, Readiness},
};
use segue_core::Protocol;
use segue_family_redis::hand_over::{self, Outcome, SaveRoles};
use segue_ops::{Error, Event, Progress, client, deploy::SAVED_BY_CALLER};
use segue_redis::Redis;
use segue_store::{
    directory::{DriverOptions, NodeDirectory},
    finding::Occasion,
};
use serde_json::json;

pub use super::released::hand_over::{HandOverArgs, run as hand_over};
use super::{
    Failure, deployed::successor::Successor, node::store_access, output::progress, print,
    signals::shutdown_signal,
};
pub(crate) use preparation::as_stand_in;
pub use preparation::{PrepareArgs, prepare};
use server::ServerArgs;

/// How long a hand-over waits for the sidecars to record it.
const NOTE_TIME_MAX: Duration = Duration::from_secs(3);
/// How long the readiness check waits for the pod's server to start listening. After that, the pod may not have a server at all,
/// so the check leaves readiness to the pod's other probes.
const SERVER_WAIT: Duration = Duration::from_secs(30);

/// The server that a command works on.
#[derive(Clone, Debug, Args)]
pub struct TargetArgs {
    /// Config file of the sidecar, instead of the flags and the environment.
    #[arg(long, value_name = "FILE", conflicts_with = "ServerArgs")]
    pub config: Option<PathBuf>,
    #[command(flatten)]
    pub server: ServerArgs,
}

#[derive(Clone, Debug, Args)]
pub struct ReadyArgs {
    /// Also write the reason to this file, and empty it once the server is ready.
    #[arg(long, value_name = "FILE")]
    pub reason_file: Option<PathBuf>,
    #[command(flatten)]
    pub target: TargetArgs,
}

pub(super) const HAND_OVER_HELP: &str = "\
Examples:
  segue hand-over                     under Sentinel, or in a Redis Cluster
  segue hand-over --to 10.0.0.2:6379  to this replica, also without Sentinel
  segue hand-over --to db4            to this node of a deployed cluster
  segue hand-over --cluster cache     on the master of a deployed cluster

Without a node's name, --cluster or --node, it acts on the server of --store or --config, which defaults to this machine's. \
A replica, or a master that has no replica, is left as it is.

The new roles are saved in the servers' config files. Where Segue can't edit a file, the server runs CONFIG REWRITE, unless that \
could duplicate a user or a module. SEGUE_SAVE_ROLES=rewrite skips that check, and SEGUE_SAVE_ROLES=off leaves the files to you.

It refuses a move that would lose or refuse writes, and names the check to waive. SEGUE_LOSS=degrade waives them all.";

#[derive(Debug, Args)]
#[command(after_help = HAND_OVER_HELP)]
pub(crate) struct HandOver {
    /// Print the result as JSON.
    #[arg(long)]
    pub json: bool,
    /// Replica that becomes master [default: the one with the best priority that started last].
    #[arg(long, value_name = "NODE|HOST:PORT")]
    pub to: Option<Successor>,
    /// How long to keep retrying.
    #[arg(long, value_name = "TIME", value_parser = time, default_value = "15s")]
    pub timeout: Duration,
    /// Move the role although these checks fail: memory, min-replicas or role-unfit.
    #[arg(long, value_name = "CODE,…", value_parser = hand_over_waiver, value_delimiter = ',')]
    pub waive: Vec<CauseCode>,
    /// Also append the output to this file. Kubernetes discards the output of hooks.
    #[arg(long, value_name = "FILE")]
    pub log: Option<PathBuf>,
    /// Command to run after the switchover, even if it fails.
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
    #[command(flatten)]
    pub target: TargetArgs,
}

fn hand_over_waiver(label: &str) -> Result<CauseCode, String> {
    checks::waiver_among(&hand_over::WAIVERS, label)
}

#[derive(Clone, Debug, Args)]
pub struct SetUpPodArgs {
    /// Directory that receives a copy of this binary.
    pub dir: PathBuf,
    /// Redirect outgoing connections to this port, and to its cluster bus, to the sidecar.
    #[arg(long, value_name = "PORT")]
    pub intercept: Option<u16>,
}

pub(super) fn save_roles(environment: Environment<'_>) -> SaveRoles {
    match environment("SEGUE_SAVE_ROLES") {
        _ if is_off("SEGUE_SAVE_ROLES", environment) => SaveRoles::Off,
        Some(value) if value.eq_ignore_ascii_case("rewrite") => SaveRoles::Rewrite,
        _ => SaveRoles::RewriteIfSafe,
    }
}

fn accepts_losses(environment: Environment<'_>) -> bool {
    server::loss_or_default(environment, &progress::on_stderr()) == super::LossChoice::Degrade
        || Record::read(environment).is_some_and(|record| record.accepts_losses)
}

fn execute(command: &[OsString]) -> Result<(), Failure> {
    let Some((program, arguments)) = command.split_first() else { return Ok(()) };
    let error = Command::new(program).args(arguments).exec();
    Err(cannot_run(program.as_ref(), &error))
}

fn cannot_run(program: &Path, error: &io::Error) -> Failure {
    Failure::failed(format_args!("cannot run {}: {error}", program.display()))
}

/// Runs `segue ready`, a readiness probe that fails while it is unsafe for a rollout to continue.
///
/// # Errors
/// Returns the reason that the server isn't ready, along with the sidecar's most recent link refusal.
pub async fn ready(
    args: &ReadyArgs,
    known: &[KnownProtocol<'_>],
    environment: Environment<'_>,
) -> Result<(), Failure> {
    let (config, directory, _state) = load(&args.target, known, environment)?;
    let own = directory.own_options().await.map_err(Failure::failed)?;
    let converted = server::converted(&config.state.dir);
    let unproven = converted.as_ref().filter(|converted| !converted.has_served);
    let mut checked = match (ready::check(&own).await, unproven) {
        (Readiness::Ready, _) => {
            match converted {
                Some(converted) if ready::has_readable_master(&own).await => converted.forget(),
                Some(converted) => converted.mark_served(),
                None => {}
            }
            match ready::overflow(&own).await {
                Some(harm) if !accepts_losses(environment) => Err(format!(
                    "the replica {harm}. Raise maxmemory, return to the previous image, or accept that with the annotation segue/loss=degrade on the pod's template"
                )),
                _ => Ok(()),
            }
        }
        (Readiness::NoServer(reason) | Readiness::Unknown(reason), Some(converted)) => Err(format!(
            "{reason}. Its files were converted, so the rollout waits until it is seen in sync or as the master. A replica falls behind \
             meanwhile, so don't let a failover promote it. To continue at the risk that a newer master empties it, delete {}",
            converted.file.display()
        )),
        (Readiness::NotReady(reason), _) => Err(reason),
        (Readiness::NoServer(reason), None) if environment("SEGUE_POD").is_none() || is_starting(&config) => {
            Err(reason)
        }
        // Without a master, a converted replica stays unproven, so its sidecar keeps it from being emptied or promoted.
        (Readiness::NoMaster(reason), _)
        | (Readiness::NoServer(reason) | Readiness::Unknown(reason), None) => {
            progress::on_stderr()(Event::Warning(format!("{reason}; Segue doesn't hold up the rollout")));
            Ok(())
        }
    };
    if let (Err(reason), Some(file)) = (&mut checked, &args.target.config) {
        let status =
            client::get(&client::Sidecar::of_config(Config::admin_client(file)?), "/v1/status").await;
        match status.and_then(client::typed::<Status>) {
            Ok(status) => reason.extend(
                status
                    .refusals
                    .iter()
                    .max_by_key(|refusal| refusal.at_unix_s)
                    .map(|refusal| format!("; last refusal: {}", refusal.detail)),
            ),
            Err(_) => *reason += &format!("; the sidecar of {} does not answer", config.node.id),
        }
    }
    if is_off("SEGUE_READY_CHECK", environment) {
        std::mem::replace(&mut checked, Ok(()))
            .unwrap_or_else(|reason| progress::on_stderr()(Event::Warning(reason)));
    } else if let (Err(reason), Some(_)) = (&mut checked, environment("SEGUE_POD")) {
        *reason += ". To let the rollout continue regardless, set SEGUE_READY_CHECK=off";
    }
    if let Some(file) = &args.reason_file {
        let _only_a_copy = fs::write(file, checked.clone().err().unwrap_or_default());
    }
    checked.map_err(Failure::failed)
}

/// Returns whether the pod is young enough that its server may still be starting up. The pod's age is taken from the admin token
/// file, which is written when the sidecar first starts.
fn is_starting(config: &Config) -> bool {
    let created = fs::metadata(config.state.dir.join(TOKEN_FILE)).and_then(|token| token.modified());
    created.is_ok_and(|created| created.elapsed().unwrap_or_default() < SERVER_WAIT)
}

/// Runs `segue hand-over`: moves the master role to a replica, then execs the trailing command, if any.
///
/// # Errors
/// Fails if the switchover fails or the command can't be executed.
pub(crate) async fn move_role(
    args: &HandOver,
    known: &[KnownProtocol<'_>],
    environment: Environment<'_>,
) -> Result<(), Failure> {
    let log = args
        .log
        .as_ref()
        .and_then(|file| File::options().append(true).create(true).open(file).ok())
        .map(Arc::new);
    let append =
        move |text: &str| drop(log.as_deref().map(|mut log| writeln!(log, "segue hand-over: {text}")));
    let shown = progress::for_operator();
    let logged = append.clone();
    let progress: Progress = Arc::new(move |event| {
        if let Event::Step(text) | Event::Warning(text) = &event {
            logged(text);
        }
        shown(event);
    });
    let mut is_interrupted = false;
    let moved = async {
        let (config, directory, _state) = load(&args.target, known, environment)?;
        let to = args.to.as_ref().map(|to| to.in_config(&config)).transpose()?;
        let sidecar = sidecar_of(&args.target);
        let driver = DriverOptions {
            directory: Arc::new(directory),
            state_dir: config.state.dir,
            program: std::env::current_exe().ok(),
        };
        let is_pre_stop = environment("KUBERNETES_SERVICE_HOST").is_some() && args.log.is_some();
        let saved_by_caller = environment(SAVED_BY_CALLER).unwrap_or_default();
        let options = hand_over::HandOverOptions {
            to,
            time_max: args.timeout,
            is_interrupted: AtomicBool::new(false),
            sentinel_login: config.node.sentinel_login,
            dials: config.peers.into_iter().filter_map(|peer| Some((peer.store, peer.dial?))).collect(),
            occasion: if is_pre_stop { Occasion::PreStop } else { Occasion::HandOver },
            waived: if accepts_losses(environment) { hand_over::WAIVERS.into() } else { args.waive.clone() },
            ignored_settings: config.upgrade.map(|upgrade| upgrade.ignore_settings).unwrap_or_default(),
            save_roles: save_roles(environment),
            saved_by_caller: saved_by_caller.split(',').filter_map(|server| server.parse().ok()).collect(),
        };
        let await_signal = async {
            if shutdown_signal().await.is_ok() {
                options.is_interrupted.store(true, Relaxed);
                progress(Event::Step(
                    "interrupted; finishing or undoing the current attempt first".to_owned(),
                ));
            }
            std::future::pending().await
        };
        let recorded = async {
            note_hand_over(sidecar.as_ref(), false).await;
            let outcome = hand_over::run(driver, &options, &progress).await;
            note_hand_over(sidecar.as_ref(), true).await;
            outcome
        };
        let outcome = tokio::select! {
            // First, so that the signals are handled before anything is changed.
            biased;
            never = await_signal => never,
            outcome = recorded => outcome,
        };
        is_interrupted = options.is_interrupted.load(Relaxed);
        let outcome = outcome?;
        if args.json {
            print(&format!("{:#}\n", outcome_json(&outcome)))?;
        }
        progress(Event::Step(match outcome {
            // Another process has paused them.
            Outcome::Moved { to, pause } if pause.is_zero() => format!("{to} is master"),
            Outcome::Moved { to, pause } => {
                format!("{to} is master; writes were paused for {} ms", pause.as_millis())
            }
            Outcome::Skipped(why) => format!("nothing to do: {why}"),
        }));
        Ok::<_, Failure>(())
    };
    let moved = moved.await.inspect_err(|failure| append(failure.message.trim_start_matches("segue: ")));
    if args.command.is_empty() || is_interrupted {
        return moved;
    }
    moved.err().as_ref().map(Failure::report);
    execute(&args.command)
}

/// Returns the sidecar of a hand-over's server, if it has a config.
fn sidecar_of(target: &TargetArgs) -> Option<client::Sidecar> {
    let default = (target.server == ServerArgs::default()).then_some(Path::new(super::SYSTEM_CONFIG));
    Config::admin_client(target.config.as_deref().or(default)?).ok().map(client::Sidecar::of_config)
}

/// Informs an open upgrade of a hand-over. That must work without a sidecar too, so a failure is ignored.
async fn note_hand_over(sidecar: Option<&client::Sidecar>, is_over: bool) {
    let Some(sidecar) = sidecar else { return };
    let body = json!({ "is_over": is_over }).to_string().into_bytes();
    let request = client::request(sidecar, hyper::Method::POST, "/v1/upgrade/hand-over", body);
    let _unrecorded = tokio::time::timeout(NOTE_TIME_MAX, request).await;
}

fn outcome_json(outcome: &Outcome) -> serde_json::Value {
    match outcome {
        Outcome::Moved { to, pause } => {
            json!({ "moved": true, "master": to.to_string(), "pause_ms": pause.as_millis() })
        }
        Outcome::Skipped(reason) => json!({ "moved": false, "reason": reason }),
    }
}

/// Loads the config file, or generates a config in a temporary directory if no file was given.
fn load(
    TargetArgs { config: file, server }: &TargetArgs,
    known: &[KnownProtocol<'_>],
    environment: Environment<'_>,
) -> Result<(Config, NodeDirectory, Option<tempfile::TempDir>), Failure> {
    let temporary = || tempfile::tempdir().map_err(Error::cannot("write", &std::env::temp_dir()));
    let (config, state) = match file {
        Some(file) => {
            let mut config = Config::load(file, known)?;
            // Its sidecar has never run here, and would not own a directory that this process creates.
            let state = if config.state.dir.is_dir() { None } else { Some(temporary()?) };
            state.iter().for_each(|state| config.state.dir = state.path().to_owned());
            (config, state)
        }
        None => {
            let state = temporary()?;
            (server.config(state.path(), known, environment)?, Some(state))
        }
    };
    let directory = store_access::directory(&config)?.filter(|_| config.node.protocol == server::PROTOCOL);
    Ok((
        config,
        directory.ok_or_else(|| Failure::failed("this command is only for Redis, Valkey and Redict"))?,
        state,
    ))
}

/// Copies this binary to a directory shared with the pod's other containers, and installs the pod's nftables rules.
///
/// # Errors
/// Fails if the directory isn't writable or the rules can't be installed.
pub fn set_up_pod(args: &SetUpPodArgs, program: &Path) -> Result<(), Failure> {
    let copy = args.dir.join("segue");
    fs::copy(program, &copy).map_err(Error::cannot("write", &copy))?;
    // The link may exist from an earlier run. Without it, the image's entrypoint is started directly.
    let _optional = fs::hard_link(&copy, args.dir.join(stand_in::ENTRYPOINT));
    let Some(port) = args.intercept else { return Ok(()) };
    let bus_port = Redis.bus_port_offset().and_then(|offset| port.checked_add(offset));
    segue_intercept::pod::install(&Vec::from_iter([port].into_iter().chain(bus_port))).map_err(|error| {
        Failure::failed(format_args!(
            "{error}; where NET_ADMIN is not available, annotate the pod with segue/mode=front"
        ))
    })
}
