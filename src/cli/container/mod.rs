//! The commands for a server in a container.
//!
//! | module | holds |
//! |---|---|
//! | this file | `segue prepare`, `ready`, `hand-over` and `set-up-pod` |
//! | [`inject`] | `segue inject` |
//! | [`server`] | the config of a sidecar that has no config file |

pub mod inject;
pub mod server;

use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, IsTerminal, Write},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use clap::Args;
use parking_lot::Mutex;
use segue_api::Status;
use segue_config::{Config, KnownProtocol, StoreAddress, time::time};
use segue_container::{Environment, ServerCommand, prepare, ready};
use segue_core::Protocol;
use segue_family_redis::hand_over::{self, Outcome};
use segue_ops::{Error, Event, Progress, client};
use segue_redis::Redis;
use segue_store::directory::{DriverOptions, NodeDirectory};
use tokio::signal::unix::{SignalKind, signal};

use super::{Failure, LossChoice, progress, store_access};
use server::ServerArgs;

/// Time between two lines of progress in a log.
const PROGRESS_PERIOD: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  segue prepare /data -- valkey-server --appendonly yes    as a container's entrypoint
  segue prepare /data --program redis-server               in an init container

Files that the server can load are left alone. Others are converted, and their originals are kept in DIR.
If content would be lost, nothing changes and the command is not run.")]
pub struct PrepareArgs {
    /// Data directory of the server.
    #[arg(value_name = "DIR")]
    pub dir: PathBuf,
    /// Binary of the server [default: the one in COMMAND, or else in PATH].
    #[arg(long, value_name = "FILE")]
    pub program: Option<PathBuf>,
    /// Handling of content that the server can't hold [default: $SEGUE_LOSS, or refuse].
    #[arg(long)]
    pub loss: Option<LossChoice>,
    /// Modules that the server loads, such as `ReJSON,bf` [default: all for Redis 8 or with loadmodule, otherwise none].
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub modules: Option<Vec<String>>,
    /// Read the server's settings from COMMAND, but don't run it.
    #[arg(long)]
    pub only: bool,
    /// Command that starts the server.
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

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
    #[command(flatten)]
    pub target: TargetArgs,
    /// Also write the reason to this file, and empty it once the server is ready.
    #[arg(long, value_name = "FILE")]
    pub reason_file: Option<PathBuf>,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  segue hand-over                            on a master with Sentinel, or of a cluster
  segue hand-over --to 10.0.0.2:6379         to this replica, also without Sentinel

A replica, or a master that has no replica, is left as it is.")]
pub struct HandOverArgs {
    #[command(flatten)]
    pub target: TargetArgs,
    /// Replica that becomes master [default: the one with the best priority that started last].
    #[arg(long, value_name = "HOST:PORT")]
    pub to: Option<StoreAddress>,
    /// Time after which no further attempt begins.
    #[arg(long, value_name = "TIME", value_parser = time, default_value = "15s")]
    pub timeout: Duration,
    /// Also append the output to this file. Kubernetes discards that of a hook.
    #[arg(long, value_name = "FILE")]
    pub log: Option<PathBuf>,
    /// Command to run afterwards, even if the role has not moved.
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

#[derive(Clone, Debug, Args)]
pub struct SetUpPodArgs {
    /// Directory that receives a copy of this binary.
    pub dir: PathBuf,
    /// Redirect outgoing connections to this port, and to its cluster bus, to the sidecar.
    #[arg(long, value_name = "PORT")]
    pub intercept: Option<u16>,
}

/// Makes the data directory fit the server, and replaces this process with the command.
///
/// # Errors
/// The files can't be made to fit, or the command can't be run.
pub async fn prepare(args: &PrepareArgs, environment: Environment<'_>) -> Result<(), Failure> {
    let how_to_accept = match environment("SEGUE_POD") {
        Some(pod) => {
            let namespace =
                environment("SEGUE_NAMESPACE").map(|name| format!("-n {name} ")).unwrap_or_default();
            format!("To accept the loss, run: kubectl {namespace}annotate pod {pod} segue/loss=degrade")
        }
        None => "To accept the loss, set SEGUE_LOSS=degrade or add --loss degrade.".to_owned(),
    };
    let options = prepare::Options {
        dir: args.dir.clone(),
        program: args.program.clone(),
        command: ServerCommand::parse(&args.command, &std::env::current_dir().unwrap_or_default()),
        loss: args.loss.map_or_else(|| server::loss(environment), Ok)?.into(),
        modules: args.modules.clone(),
        how_to_accept,
    };
    // The first process of a container ignores signals for which it has no handler.
    let [interrupt, terminate] = [SignalKind::interrupt(), SignalKind::terminate()].map(signal);
    let (mut interrupt, mut terminate) =
        (interrupt.map_err(Failure::failed)?, terminate.map_err(Failure::failed)?);
    let progress = conversion_progress();
    let prepared = tokio::select! {
        prepared = prepare::run(&options, &progress) => Some(prepared),
        _ = interrupt.recv() => None,
        _ = terminate.recv() => None,
    };
    prepared.ok_or_else(|| Failure::failed("interrupted; nothing was changed"))??;
    if args.only { Ok(()) } else { execute(&args.command) }
}

/// Shows a bar for each file on a terminal, and otherwise logs the percentage.
fn conversion_progress() -> Progress {
    let state = Mutex::new((progress::on_stderr(), 0, 0, Instant::now()));
    let is_terminal = io::stderr().is_terminal();
    Arc::new(move |event| {
        let (shown, done_bytes, total_bytes, logged_at) = &mut *state.lock();
        match event {
            Event::ReadStarted(bytes) => {
                (*shown, *done_bytes, *total_bytes) = (progress::on_stderr(), 0, bytes.unwrap_or(0))
            }
            Event::Read(bytes) if !is_terminal => {
                *done_bytes += bytes;
                if logged_at.elapsed() >= PROGRESS_PERIOD {
                    *logged_at = Instant::now();
                    shown(Event::Warning(format!(
                        "{} % converted",
                        *done_bytes * 100 / (*total_bytes).max(1)
                    )));
                }
            }
            Event::Step(text) => return shown(Event::Warning(text)),
            _ => {}
        }
        shown(event);
    })
}

fn execute(command: &[OsString]) -> Result<(), Failure> {
    let Some((program, arguments)) = command.split_first() else { return Ok(()) };
    let error = Command::new(program).args(arguments).exec();
    Err(Failure::failed(format_args!("cannot run {}: {error}", program.display())))
}

/// Fails while a rollout must not go on.
///
/// # Errors
/// The reason, with the sidecar's last refusal of a link.
pub async fn ready(
    args: &ReadyArgs,
    known: &[KnownProtocol<'_>],
    environment: Environment<'_>,
) -> Result<(), Failure> {
    let (config, directory, _state) = load(&args.target, known, environment)?;
    let mut checked = ready::check(&directory.own_options().await.map_err(Failure::failed)?).await;
    if let (Err(reason), Some(file)) = (&mut checked, &args.target.config) {
        let status =
            client::get(&client::Sidecar::of_config(Config::admin_client(file)?), "/v1/status").await;
        match status.and_then(client::typed::<Status>) {
            Ok(status) => reason.extend(
                status
                    .refusals
                    .iter()
                    .max_by_key(|it| it.at_unix_s)
                    .map(|it| format!("; last refusal: {}", it.detail)),
            ),
            Err(_) => *reason += &format!("; the sidecar of {} does not answer", config.node.id),
        }
    }
    if let Some(file) = &args.reason_file {
        let _only_a_copy = fs::write(file, checked.clone().err().unwrap_or_default());
    }
    checked.map_err(Failure::failed)
}

/// Moves the master role away, and replaces this process with the command if there is one.
///
/// # Errors
/// The role has not moved, or the command can't be run.
pub async fn hand_over(
    args: &HandOverArgs,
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
    let (shown, logged) = (progress::on_stderr(), append.clone());
    let progress: Progress = Arc::new(move |event| {
        if let Event::Step(text) | Event::Warning(text) = &event {
            logged(text);
        }
        shown(event);
    });
    let moved = async {
        let (config, directory, _state) = load(&args.target, known, environment)?;
        let driver = DriverOptions {
            directory: Arc::new(directory),
            state_dir: config.state.dir,
            program: std::env::current_exe().ok(),
        };
        let options = hand_over::Options {
            to: args.to.clone(),
            time_max: args.timeout,
            sentinel_login: config.node.sentinel_login,
        };
        progress(Event::Step(match hand_over::run(driver, &options, &progress).await? {
            Outcome::Moved { to, pause } => {
                format!("{to} is master; writes were paused for {} ms", pause.as_millis())
            }
            Outcome::Skipped(why) => format!("nothing to do: {why}"),
        }));
        Ok::<_, Failure>(())
    };
    let moved = moved.await.inspect_err(|failure| append(failure.message.trim_start_matches("segue: ")));
    if args.command.is_empty() {
        return moved;
    }
    moved.err().as_ref().map(Failure::report);
    execute(&args.command)
}

/// Returns the config in a file, or else one that lives in a temporary directory.
fn load(
    TargetArgs { config: file, server }: &TargetArgs,
    known: &[KnownProtocol<'_>],
    environment: Environment<'_>,
) -> Result<(Config, NodeDirectory, Option<tempfile::TempDir>), Failure> {
    let (config, state) = match file {
        Some(file) => (Config::load(file, known)?, None),
        None => {
            let state = tempfile::tempdir().map_err(Error::cannot("write", &std::env::temp_dir()))?;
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

/// Copies this binary to where the other containers of the pod find it, and installs the pod's rules.
///
/// # Errors
/// The directory can't be written, or the rules can't be installed.
pub fn set_up_pod(args: &SetUpPodArgs, program: &Path) -> Result<(), Failure> {
    let copy = args.dir.join("segue");
    fs::copy(program, &copy).map_err(Error::cannot("write", &copy))?;
    let Some(port) = args.intercept else { return Ok(()) };
    let bus_port = Redis.bus_port_offset().and_then(|offset| port.checked_add(offset));
    segue_intercept::pod::install(&Vec::from_iter([port].into_iter().chain(bus_port))).map_err(|error| {
        Failure::failed(format_args!(
            "{error}; where NET_ADMIN is not available, annotate the pod with segue/mode=front"
        ))
    })
}
