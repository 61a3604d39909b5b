//! `segue hand-over`: moves the master role from a server to one of its replicas.

use std::{
    ffi::OsString,
    fs::File,
    io::Write,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use clap::Args;
use segue_agent::checks;
use segue_api::cause_code::CauseCode;
use segue_base::poll::Poller;
use segue_config::{Additions, Config, KnownProtocol, SaveRoles, time::time};
use segue_container::{Environment, is_off};
use segue_family_redis::hand_over::{self, HandOverOutcome};
use segue_hosts::hooks;
use segue_ops::{Event, Progress, client, deploy::SAVED_BY_CALLER};
use segue_store::{directory::DriverOptions, finding::Occasion};
use serde_json::json;

use super::{
    Failure,
    container::{TargetArgs, accepts_losses, execute, load, server::ServerArgs},
    deployed::successor::Successor,
    output::progress,
    print,
    signals::shutdown_signal,
};

/// How long a hand-over waits for the sidecars to record it.
const NOTE_TIME_MAX: Duration = Duration::from_secs(3);
const HOOK_POLL_PERIOD: Duration = Duration::from_millis(100);

pub(super) const HAND_OVER_HELP: &str = "\
Examples:
  segue hand-over                     under Sentinel, or in a Redis Cluster
  segue hand-over --to 10.0.0.2:6379  to this replica, also without Sentinel
  segue hand-over --to db4            to this node of a deployed cluster
  segue hand-over --cluster cache     on the master of a deployed cluster

Without a node's name, --cluster or --node, it acts on the server of --store or --config, which defaults to this machine's. \
A replica, or a master that has no replica, is left as it is.

The new roles are saved in the servers' config files. Where Segue can't edit a file, the server runs CONFIG REWRITE, unless that \
could duplicate a user or a module. SEGUE_SAVE_ROLES=rewrite skips that check, and SEGUE_SAVE_ROLES=off leaves the files to you. \
Either overrides save_roles in [upgrade].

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

/// Returns the value of `SEGUE_SAVE_ROLES`, which overrides the config key `save_roles`.
fn save_roles(environment: Environment<'_>, progress: &Progress) -> Option<SaveRoles> {
    match &*environment("SEGUE_SAVE_ROLES")?.to_ascii_lowercase() {
        _ if is_off("SEGUE_SAVE_ROLES", environment) => Some(SaveRoles::Off),
        "rewrite" => Some(SaveRoles::Rewrite),
        "auto" | "on" | "true" => Some(SaveRoles::Auto),
        other => {
            progress(Event::Warning(format!(
                "SEGUE_SAVE_ROLES is {other:?}; expected auto, rewrite or off, so it is ignored"
            )));
            None
        }
    }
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
        let file = config_file_of(&args.target);
        let sidecar = file.and_then(|file| Config::admin_client(file).ok()).map(client::Sidecar::of_config);
        let additions = file.map(Additions::in_file).unwrap_or_default();
        await_master_moved(&config.state.dir, args.timeout, &progress).await;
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
            save_roles: save_roles(environment, &progress).unwrap_or(additions.save_roles),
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
            HandOverOutcome::Moved { to, pause } if pause.is_zero() => format!("{to} is master"),
            HandOverOutcome::Moved { to, pause } => {
                format!("{to} is master; writes were paused for {} ms", pause.as_millis())
            }
            HandOverOutcome::Skipped(why) => format!("nothing to do: {why}"),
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

/// Returns the config file of the sidecar of a hand-over's server, which may not exist.
fn config_file_of(target: &TargetArgs) -> Option<&Path> {
    let default = (target.server == ServerArgs::default()).then_some(Path::new(super::SYSTEM_CONFIG));
    target.config.as_deref().or(default)
}

/// Waits for this node's `master_moved` hook, which could finish after the successor's and lead clients back here. If it takes
/// longer than `time_max`, the sidecar stops it once the role has moved.
async fn await_master_moved(state_dir: &Path, time_max: Duration, progress: &Progress) {
    let is_running = || hooks::is_running(hooks::MASTER_MOVED, state_dir);
    if is_running() {
        progress(Event::Step("waiting for the master_moved hook of the last promotion".to_owned()));
    }
    let poller = Poller::new(time_max, HOOK_POLL_PERIOD);
    while is_running() {
        if !poller.again().await {
            let warning =
                "the master_moved hook is still running; check afterwards that clients reach the new master";
            return progress(Event::Warning(warning.to_owned()));
        }
    }
}

/// Informs an open upgrade of a hand-over. That must work without a sidecar too, so a failure is ignored.
async fn note_hand_over(sidecar: Option<&client::Sidecar>, is_over: bool) {
    let Some(sidecar) = sidecar else { return };
    let body = json!({ "is_over": is_over }).to_string().into_bytes();
    let request = client::request(sidecar, hyper::Method::POST, "/v1/upgrade/hand-over", body);
    let _unrecorded = tokio::time::timeout(NOTE_TIME_MAX, request).await;
}

fn outcome_json(outcome: &HandOverOutcome) -> serde_json::Value {
    match outcome {
        HandOverOutcome::Moved { to, pause } => {
            json!({ "moved": true, "master": to.to_string(), "pause_ms": pause.as_millis() })
        }
        HandOverOutcome::Skipped(reason) => json!({ "moved": false, "reason": reason }),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_mistyped_variable_warns_and_does_not_override_the_config() {
        let (sender, warnings) = mpsc::channel();
        let progress: Progress = Arc::new(move |event| sender.send(event).unwrap());
        for (value, expected) in
            [("OFF", Some(SaveRoles::Off)), ("auto", Some(SaveRoles::Auto)), ("of", None)]
        {
            assert_eq!(save_roles(&|_| Some(value.to_owned()), &progress), expected);
            assert_eq!(warnings.try_recv().is_ok(), expected.is_none());
        }
    }
}
