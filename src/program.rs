//! The `segue` command: reads the command line and the environment, and runs the subcommand.

use std::{
    env, io,
    io::IsTerminal,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use crate::{
    cli::{
        self, CheckArgs, Exit, Failure, RunArgs, Terminal, VerdictsArgs,
        deployed::{successor::Successor, target::Placed},
        line::{self, Command},
        operator::Operator,
    },
    registry::{self, DescriptionError},
    sidecar::{self, Notifier, Program, SetLogLevel, SidecarOptions},
};
use listenfd::ListenFd;
use segue_base::net::inherit;
use segue_config::{Config, KnownProtocol, Log, LogFormat, Settings};
use segue_consensus::raft::LibraryLog;
use segue_core::Protocol;
use tracing::Level;
use tracing_subscriber::{
    Layer, Registry,
    filter::{FilterExt, LevelFilter, dynamic_filter_fn},
    fmt,
    layer::SubscriberExt,
    reload,
    util::SubscriberInitExt,
};

/// Runs the `segue` command with the arguments and the environment of this process.
pub fn main() -> ExitCode {
    segue_names::use_built_in_services_if_static();
    let result = match cli::container::as_stand_in(&variable) {
        Some(start) => wait(start),
        None => dispatch(line::parse(env::args_os()).unwrap_or_else(|error| error.exit())),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

/// Runs the `segue` command with an additional protocol, which a config can select by name.
pub fn main_with(protocol: impl Protocol + 'static) -> ExitCode {
    registry::add(Arc::new(protocol));
    main()
}

fn operator() -> Operator {
    let home = env::home_dir();
    let state =
        variable("XDG_STATE_HOME").map(PathBuf::from).or_else(|| Some(home.as_ref()?.join(".local/state")));
    Operator {
        user: env::var("USER").ok(),
        clusters: state.unwrap_or_default().join("segue"),
        home,
        asks: io::stdin().is_terminal() && io::stderr().is_terminal(),
        has_display: variable("DISPLAY").or_else(|| variable("WAYLAND_DISPLAY")).is_some(),
        terminal: terminal(),
    }
}

fn dispatch(command: Command) -> Result<(), Failure> {
    if let Some(file) = command.config_file()
        && let Some(protocol) = Config::protocol_of(file)
    {
        let directory = file.parent().unwrap_or(Path::new(""));
        registry::add_described(&protocol, directory).map_err(wrong_description)?;
    }
    let protocols = registry::protocols();
    let known: Vec<KnownProtocol<'_>> = protocols.iter().map(|protocol| (&**protocol).into()).collect();
    match command {
        Command::Rescue(args) => wait(cli::node::rescue::run(args, operator().asks, variable)),
        Command::RescueInContainer => cli::node::rescue::in_container(variable),
        Command::Deploy(args) => wait(cli::deploy::install(args, operator(), own_program()?)),
        Command::Remove(args) => wait(cli::deploy::uninstall(args, operator())),
        Command::Ui(args) => wait(cli::deploy::ui(&args, &operator())),
        Command::ScrapeConfig(args) => cli::deployed::scrape_config::run(&args, &operator()),
        Command::Remote => wait(cli::deploy::answer()),
        Command::Init(args) => wait(cli::init::execute(&args, &known, operator().asks)),
        Command::Run(args) => run(args, &known),
        Command::Check(Placed { args, place }) => match place.resolve(place.has_config, &operator())? {
            Some(target) => cli::deployed::on_hosts::check(&args, &target, &operator()),
            None => wait(check(&args, &known)),
        },
        Command::Rehearse(Placed { args, place }) => match place.resolve(place.has_config, &operator())? {
            Some(target) => cli::deployed::on_hosts::rehearse(&args, &target, &operator()),
            None => wait(cli::rehearse::execute(args, &known, &own_program()?)),
        },
        Command::Sidecar(command) => wait(command.run(&operator())),
        Command::Leave(args) => wait(cli::leave::run(&args, &known)),
        Command::Intercept(args) => cli::intercept::run(&args, &known),
        Command::Convert(args) => wait(cli::convert::run(&args)),
        Command::Prepare(args) => wait(cli::container::prepare(&args, &variable)),
        Command::Inject(injection) => injection.run(),
        Command::Pods(args) => cli::container::pods::run(args),
        Command::DescribePod(args) => wait(cli::container::pods::describe(&args)),
        Command::Ready(args) => wait(cli::container::ready(&args, &known, &variable)),
        Command::HandOver(Placed { args, place }) => {
            // Without the flags or a node's name, this command means the local server.
            let target = if place.is_given() || matches!(args.to, Some(Successor::Node(_))) {
                place.resolve(args.target.config.is_some(), &operator())?
            } else {
                None
            };
            match target {
                Some(target) => cli::deployed::on_hosts::hand_over(&args, &target, &operator(), &variable),
                None => wait(cli::hand_over::move_role(&args, &known, &variable)),
            }
        }
        Command::SetUpPod(args) => cli::container::set_up_pod(&args, &own_program()?),
        Command::Verdicts(args) => verdicts(&args),
        Command::Protocol(args) => cli::protocol::run(&args),
        Command::Sample(args) => cli::sample::run(&args),
        Command::Completions(args) => cli::manual::print_completions(&args, line::definition()),
        Command::Man(args) => cli::manual::write_pages(&args, line::definition()),
        Command::Host(args) => wait(cli::host::run(&args, &known)),
        Command::Hook(args) => wait(cli::host::hook(&args, |name| env::var(name).ok())),
        Command::SendLater(args) => wait(cli::send_later::run(&args)),
    }
}

/// Returns the value of an environment variable, or `None` if it is unset or empty.
fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn terminal() -> Terminal {
    Terminal::of(env::var_os("TERM").as_deref(), env::var_os("NO_COLOR").as_deref())
}

fn wrong_description(error: DescriptionError) -> Failure {
    Failure { exit: Exit::Usage, message: error.to_string() }
}

async fn check(args: &CheckArgs, known: &[KnownProtocol<'_>]) -> Result<(), Failure> {
    let file = &args.config.config;
    if !args.live {
        return cli::check::run(file, known, args.json).await;
    }
    cli::live_check::run_for(file, known, env::var_os("PATH").as_deref(), args.to.as_ref(), args.json).await
}

fn verdicts(args: &VerdictsArgs) -> Result<(), Failure> {
    registry::add_described(&args.protocol, Path::new("")).map_err(wrong_description)?;
    let Some(protocol) = registry::protocol(&args.protocol) else {
        let known: Vec<_> =
            registry::protocols().iter().map(|protocol| format!("\"{}\"", protocol.name())).collect();
        let message =
            format!("segue: unknown protocol \"{}\"; expected {}", args.protocol, known.join(" or "));
        return Err(Failure { exit: Exit::Usage, message });
    };
    cli::verdicts::run(args, &*protocol)
}

fn run(args: RunArgs, known: &[KnownProtocol<'_>]) -> Result<(), Failure> {
    let is_derived = args.lacks_config(variable("KUBERNETES_SERVICE_HOST").is_some())?;
    let config_file = if is_derived { args.pod.write_config(&variable)? } else { args.config.config };
    let Settings { config, additions } = Settings::load(&config_file, known)?;
    let set_log_level = log_to_stderr(&config.log);
    if is_derived {
        args.pod.start_upkeep(&config, &config_file, variable)?;
    }
    let family = registry::family(&config.node.protocol)
        .ok_or_else(|| Failure::failed("[node] protocol is not a protocol that this Segue knows"))?;
    let passed = inherit::from_service_manager(ListenFd::from_env()).map_err(|error| {
        Failure::failed(format_args!("cannot use the sockets of the service manager: {error}"))
    })?;
    // Determined at the start, because an upgrade of Segue replaces the file.
    let program = Program { path: own_program()?, arguments: env::args_os().skip(1).collect() };
    let options = SidecarOptions {
        config,
        config_file,
        family,
        takeover: args.takeover,
        passed,
        notifier: Notifier::new(env::var_os("NOTIFY_SOCKET")),
        program,
        search_path: env::var_os("PATH"),
        set_log_level,
    };
    let origin = if is_derived { sidecar::Origin::Derived } else { sidecar::Origin::Written };
    sidecar::run_with(options, additions, origin)
}

fn own_program() -> Result<PathBuf, Failure> {
    env::current_exe()
        .map_err(|error| Failure::failed(format_args!("cannot determine the path of this binary: {error}")))
}

/// Runs an async subcommand to completion on a single-threaded runtime.
fn wait<T>(command: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime
        .map_err(|error| Failure::failed(format_args!("cannot start the runtime: {error}")))?
        .block_on(command)
}

/// Starts logging to standard error, and returns a function that changes the level.
fn log_to_stderr(log: &Log) -> SetLogLevel {
    let lines = fmt::layer::<Registry>().with_writer(io::stderr).with_target(false);
    let lines = match log.format {
        LogFormat::Text => lines.with_ansi(terminal().colors && io::stderr().is_terminal()).boxed(),
        LogFormat::Json => lines.json().boxed(),
    };
    let (level, handle) = reload::Layer::new(LevelFilter::from_level(log.level));
    // The lines of the raft library itself are only for details.
    let is_detailed = Arc::new(AtomicBool::new(log.level >= Level::DEBUG));
    let [shows_raft, hides_raft] = [is_detailed.clone(), is_detailed.clone()];
    let is_wanted =
        dynamic_filter_fn(move |line, _| shows_raft.load(Relaxed) || !LibraryLog::is_from_library(line));
    let is_warning = dynamic_filter_fn(move |line, _| {
        *line.level() <= Level::WARN && LibraryLog::is_from_library(line) && !hides_raft.load(Relaxed)
    });
    tracing_subscriber::registry()
        .with(lines.with_filter(level.and(is_wanted)))
        .with(LibraryLog::default().with_filter(is_warning.with_max_level_hint(LevelFilter::WARN)))
        .init();
    Box::new(move |level| {
        is_detailed.store(level >= Level::DEBUG, Relaxed);
        if let Err(error) = handle.reload(LevelFilter::from_level(level)) {
            tracing::error!(%error, "cannot change the log level");
        }
    })
}
