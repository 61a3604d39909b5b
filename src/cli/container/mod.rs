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
    fs, io,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use clap::Args;
use segue_api::Status;
use segue_config::{Config, KnownProtocol, admin::TOKEN_FILE};
use segue_container::{
    Environment, Waiver,
    prepare::{pod::Record, stand_in},
    ready,
};
use segue_core::Protocol;
use segue_ops::{Error, Event, client};
use segue_redis::Redis;
use segue_store::directory::NodeDirectory;

pub use super::released::hand_over::{HandOverArgs, run as hand_over};
use super::{Failure, node::store_access, output::progress};
pub(crate) use preparation::as_stand_in;
pub use preparation::{PrepareArgs, prepare};
use server::ServerArgs;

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

#[derive(Clone, Debug, Args)]
pub struct SetUpPodArgs {
    /// Directory that receives a copy of this binary.
    pub dir: PathBuf,
    /// Redirect outgoing connections to this port, and to its cluster bus, to the sidecar.
    #[arg(long, value_name = "PORT")]
    pub intercept: Option<u16>,
}

pub(super) fn accepts_losses(environment: Environment<'_>) -> bool {
    server::loss_or_default(environment, &progress::on_stderr()) == super::LossChoice::Degrade
        || Record::read(environment).is_some_and(|record| record.accepts_losses)
}

pub(super) fn execute(command: &[OsString]) -> Result<(), Failure> {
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
    if environment("SEGUE_POD").is_some() && !Waiver::Ready.is_given(environment) {
        await_start(&args.target, known, environment).await?;
    }
    // The sidecar may have updated the config during that wait.
    let (config, directory, _state) = load(&args.target, known, environment)?;
    let own = directory.own_options().await.map_err(Failure::failed)?;
    let situation = ready::Situation {
        converted: server::converted(&config.state.dir),
        expects_server: environment("SEGUE_POD").is_none() || is_starting(&config),
        accepts_losses: accepts_losses(environment),
    };
    let mut checked = ready::decide(&own, situation, &progress::on_stderr()).await;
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
    if Waiver::Ready.is_given(environment) {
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

async fn await_start(
    target: &TargetArgs,
    known: &[KnownProtocol<'_>],
    environment: Environment<'_>,
) -> Result<(), Failure> {
    let (config, directory, _state) = load(target, known, environment)?;
    if is_starting(&config) {
        ready::await_start(&directory.own_options().await.map_err(Failure::failed)?).await;
    }
    Ok(())
}

/// Returns whether the pod is young enough that its server may still be starting up. The pod's age is taken from the admin token
/// file, which is written when the sidecar first starts.
fn is_starting(config: &Config) -> bool {
    let created = fs::metadata(config.state.dir.join(TOKEN_FILE)).and_then(|token| token.modified());
    created.is_ok_and(|created| created.elapsed().unwrap_or_default() < SERVER_WAIT)
}

/// Loads the config file, or generates a config in a temporary directory if no file was given.
pub(super) fn load(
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
