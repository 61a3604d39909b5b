//! `segue prepare`, which can run as an entrypoint, in an init container, or as a shim for the server binary.

use std::{
    env,
    ffi::OsString,
    fs::File,
    io::{self, IsTerminal, Write},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use clap::{Args, FromArgMatches, ValueEnum};
use parking_lot::Mutex;
use segue_container::{
    Environment, Waiver,
    originals::Reserve,
    prepare::{self, Lock, MasterCheck, Predecessor, Siblings, Start, pod::Record, stand_in},
};
use segue_ops::{Error, Event, Progress};
use tokio::signal::unix::{SignalKind, signal};

use super::{cannot_run, execute, server};
use crate::cli::{Failure, LossChoice, output::progress};

/// Interval between progress lines when stderr is not a terminal.
const PROGRESS_PERIOD: Duration = Duration::from_secs(2);
/// The file whose content Kubernetes shows as the reason for a container's exit.
const TERMINATION_LOG: &str = "/dev/termination-log";

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  segue prepare /data -- valkey-server --appendonly yes  as the entrypoint
  segue prepare /data --program redis-server             in an init container

Files that the server can load are left alone. Others are converted once no server uses them, and their originals are kept in DIR while it \
has room to spare, or for good if content was omitted. \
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
    /// Modules that the server loads, such as `ReJSON,bf` [default: $SEGUE_MODULES, or those of its loadmodule options, or behind a script those of the image].
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub modules: Option<Vec<String>>,
    /// Read the server's settings from COMMAND, but don't run it.
    #[arg(long)]
    pub only: bool,
    /// Command that starts the server.
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

/// Converts the data directory to a format that the server can load, then execs the given command.
///
/// # Errors
/// Fails if the files can't be converted or the command can't be executed.
pub async fn prepare(args: &PrepareArgs, environment: Environment<'_>) -> Result<(), Failure> {
    let progress = conversion_progress();
    if let Some(record) = Record::read(environment).filter(|_| args.only || !args.command.is_empty()) {
        return in_pod(record, args, environment, &progress).await;
    }
    let loss = args.loss.unwrap_or_else(|| server::loss_or_default(environment, &progress));
    let first = args.command.first().filter(|_| !args.only);
    let start = match first {
        Some(first) if stand_in::is_server(first) || args.program.as_deref() == Some(first.as_ref()) => {
            Start::Direct
        }
        None if !args.only => Start::None,
        _ => Start::Indirect,
    };
    if let (Some(first), Start::Indirect) = (first, start) {
        let search_path = OsString::from(environment("PATH").unwrap_or_default());
        if stand_in::lacks_arguments(&args.command, &search_path) {
            return Err(Failure::failed(format_args!(
                "{} has no command to run, because an entrypoint replaces the image's default command. Add this line to the \
                 service:\n  command: [{}]",
                first.display(),
                stand_in::server_name(&search_path)
            )));
        }
        if stand_in::is_tool(&args.command) {
            return execute(&args.command);
        }
        if let Some(search_path) = install_stand_ins(args, loss, &search_path) {
            let error = Command::new(first).args(&args.command[1..]).env("PATH", search_path).exec();
            return Err(cannot_run(first.as_ref(), &error));
        }
    }
    let lock = make_fit(args, loss, start, environment, &progress).await?;
    if first.is_none() {
        return Ok(());
    }
    lock.keep();
    execute(&args.command)
}

/// Prepares the files in a pod's init container, or in the server's container before its command.
async fn in_pod(
    record: Record,
    args: &PrepareArgs,
    environment: Environment<'_>,
    progress: &Progress,
) -> Result<(), Failure> {
    let options_in = |environment: Environment<'_>| {
        let loss = args.loss.unwrap_or_else(|| server::loss_or_default(environment, progress));
        options(args, loss, Start::Indirect, environment, progress)
    };
    if args.only {
        return until_interrupted(record.prepare_provisionally(
            &options_in(environment),
            environment,
            progress,
        ))
        .await;
    }
    let options = options_in(&|name| record.variable(name, environment));
    let prepared = until_interrupted(record.prepare_finally(&options, progress)).await;
    let lock = prepared.inspect_err(|failure| {
        let log = File::options().write(true).truncate(true).open(TERMINATION_LOG);
        let _only_a_copy = log.and_then(|mut log| log.write_all(failure.message.as_bytes()));
    })?;
    lock.keep();
    execute(&args.command)
}

/// Installs symlinks that make a container's start script invoke `segue` when it runs the server binary, and returns the `PATH`
/// to run the script with. Returns `None` if that wouldn't work for this command.
fn install_stand_ins(args: &PrepareArgs, loss: LossChoice, search_path: &OsString) -> Option<OsString> {
    if args.program.is_some() || !stand_in::fits(&args.command, search_path) {
        return None;
    }
    let mut arguments = vec![
        std::path::absolute(&args.dir).ok()?.to_str()?.to_owned(),
        format!("--loss={}", loss.to_possible_value()?.get_name()),
    ];
    arguments.extend(args.modules.as_ref().map(|names| format!("--modules={}", names.join(","))));
    stand_in::install(&env::current_exe().ok()?, arguments, search_path).ok()
}

/// Detects whether this binary was invoked in place of the server or of the image's entrypoint. If so, returns a future that
/// prepares the data directory and execs the real one.
pub(crate) fn as_stand_in(environment: Environment<'_>) -> Option<impl Future<Output = Result<(), Failure>>> {
    let command: Vec<_> = env::args_os().collect();
    let (called_as, search_path) = (Path::new(command.first()?), env::var_os("PATH").unwrap_or_default());
    let call = stand_in::call(called_as, &search_path);
    (call.is_some() || called_as.ends_with(stand_in::ENTRYPOINT)).then_some(async move {
        let Some(call) = call else { return as_entrypoint(command, &search_path, environment).await };
        let parser = PrepareArgs::augment_args(clap::Command::new("prepare").no_binary_name(true));
        let given = parser.try_get_matches_from(&call.arguments).map_err(Failure::failed)?;
        let args = PrepareArgs::from_arg_matches(&given).map_err(Failure::failed)?;
        let args = PrepareArgs { program: Some(call.program.clone()), command, ..args };
        let loss = args.loss.unwrap_or(LossChoice::Refuse);
        make_fit(&args, loss, Start::Direct, environment, &conversion_progress()).await?.keep();

        let name = call.program.file_name().unwrap_or_default();
        let error = Command::new(&call.program)
            .arg0(name)
            .args(&args.command[1..])
            .env("PATH", &call.search_path)
            .exec();
        Err(cannot_run(&call.program, &error))
    })
}

async fn as_entrypoint(
    mut command: Vec<OsString>,
    search_path: &OsString,
    environment: Environment<'_>,
) -> Result<(), Failure> {
    let real = stand_in::real_entrypoint(search_path).ok_or_else(|| {
        Failure::failed(format_args!(
            "the image has no {} in PATH: give the container a command",
            stand_in::ENTRYPOINT
        ))
    })?;
    command.splice(..1, [real.into()]);
    let dir = Record::read(environment).and_then(|record| record.variable("SEGUE_DATA_DIR", environment));
    let Some(dir) = dir.filter(|_| !stand_in::is_tool(&command)) else { return execute(&command) };
    let args =
        PrepareArgs { dir: dir.into(), program: None, loss: None, modules: None, only: false, command };
    prepare(&args, environment).await
}

async fn make_fit(
    args: &PrepareArgs,
    loss: LossChoice,
    start: Start,
    environment: Environment<'_>,
    progress: &Progress,
) -> Result<Lock, Failure> {
    until_interrupted(prepare::run(&options(args, loss, start, environment, progress), progress)).await
}

fn options(
    args: &PrepareArgs,
    loss: LossChoice,
    start: Start,
    environment: Environment<'_>,
    progress: &Progress,
) -> prepare::Options {
    Waiver::mistakes(environment).for_each(|mistake| progress(Event::Warning(mistake)));
    let working_dir = env::current_dir().unwrap_or_default();
    let siblings = Siblings::of(&args.command, &working_dir, environment);
    prepare::Options {
        dir: args.dir.clone(),
        program: args.program.clone(),
        command: args.command.clone(),
        working_dir,
        start,
        loss: loss.into(),
        modules: args.modules.clone().or_else(|| modules_in(environment)),
        how_to_accept: how_to_accept(environment),
        snapshot_age_max: snapshot_age_max(environment, progress),
        reserve: reserve(environment),
        checks_files: !Waiver::Files.is_given(environment),
        widens_access: Waiver::WiderAccess.is_given(environment),
        master_check: master_check(environment),
        siblings,
        predecessor: Predecessor::of(environment),
    }
}

async fn until_interrupted<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Failure> {
    // The first process of a container ignores signals for which it has no handler.
    let mut interrupt = signal(SignalKind::interrupt()).map_err(Failure::failed)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(Failure::failed)?;
    let interrupted = || Err(Failure::failed("interrupted; nothing was changed"));
    tokio::select! {
        prepared = work => Ok(prepared?),
        _ = interrupt.recv() => interrupted(),
        _ = terminate.recv() => interrupted(),
    }
}

pub(crate) fn snapshot_age_max(environment: Environment<'_>, progress: &Progress) -> Duration {
    let Some(text) = environment("SEGUE_SNAPSHOT_AGE_MAX") else { return prepare::SNAPSHOT_AGE_MAX_DEFAULT };
    humantime::parse_duration(&text).unwrap_or_else(|_| {
        progress(Event::Warning(format!(
            "SEGUE_SNAPSHOT_AGE_MAX is {text:?}; expected a time such as 30d, so the default applies"
        )));
        prepare::SNAPSHOT_AGE_MAX_DEFAULT
    })
}

fn reserve(environment: Environment<'_>) -> Option<Reserve> {
    // A pod's sidecar deletes the originals once the server has loaded their replacements.
    let reserve = if environment("SEGUE_POD").is_some() { Reserve::NextSave } else { Reserve::Growth };
    (!Waiver::DiskFull.is_given(environment)).then_some(reserve)
}

fn master_check(environment: Environment<'_>) -> MasterCheck {
    if Waiver::Master.is_given(environment) {
        MasterCheck::Off
    } else if environment("SEGUE_FRONT_PORT").is_some() {
        MasterCheck::Front
    } else if environment("SEGUE_POD").is_some() {
        MasterCheck::Lenient
    } else {
        MasterCheck::Strict
    }
}

fn modules_in(environment: Environment<'_>) -> Option<Vec<String>> {
    Some(environment("SEGUE_MODULES")?.split(',').map(|name| name.trim().to_owned()).collect())
}

fn how_to_accept(environment: Environment<'_>) -> String {
    let Some(pod) = environment("SEGUE_POD") else {
        return "To accept the loss, set SEGUE_LOSS=degrade or add --loss degrade.".to_owned();
    };
    let namespace = environment("SEGUE_NAMESPACE").map(|name| format!("-n {name} ")).unwrap_or_default();
    format!("To accept the loss, run: kubectl {namespace}annotate pod {pod} segue/loss=degrade")
}

/// Returns a progress reporter that draws a bar per file on a terminal, and logs percentages otherwise.
fn conversion_progress() -> Progress {
    let shown = progress::on_stderr();
    let state = Mutex::new((0, 0, Instant::now()));
    let is_terminal = io::stderr().is_terminal();
    Arc::new(move |event| {
        let (done_bytes, total_bytes, logged_at) = &mut *state.lock();
        match event {
            Event::ReadStarted(bytes) => (*done_bytes, *total_bytes) = (0, bytes.unwrap_or(0)),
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
