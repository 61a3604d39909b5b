//! The command-line definition, and the implementation of every command except `run`.
//!
//! | module | contents |
//! |---|---|
//! | this file | arguments that several commands share |
//! | `line`, `help` | the definition of the command line |
//! | `released` | [`Cli`], [`Command`] and the other frozen types that the binary no longer uses |
//! | `deployed` | commands on the operator's machine, such as `deploy` and `ui`, and the SSH tunnel to a sidecar |
//! | `node` | commands on a node's host that need no sidecar, such as `check`, `rehearse` and `rescue` |
//! | `sidecar` | commands that call a sidecar's admin API, such as `status`, `translate` and `tap` |
//! | [`upgrade`] | `segue upgrade` |
//! | `hand_over` | `segue hand-over` |
//! | [`container`] | `segue prepare`, `inject`, `pods` and `ready` |
//! | [`init`], [`convert`], [`protocol`], [`sample`], [`verdicts`] | the commands of those names |
//! | [`manual`] | `segue completions` and `segue man` |
//! | `output` | tables, progress and other formatting for a terminal |
//!
//! The logic behind `init`, `check`, `leave`, `rehearse` and `convert` lives in `segue-ops` and the Redis family. The modules
//! here only forward the arguments and render the reports.
//!
//! Apart from the `container` commands, these modules don't read environment variables: `main.rs` reads them and passes the
//! values in.

pub(crate) mod deployed;
pub(crate) mod hand_over;
mod help;
pub(crate) mod line;
pub(crate) mod node;
pub(crate) mod operator;
mod output;
mod released;
pub(crate) mod sidecar;
mod signals;

pub mod container;
pub mod convert;
pub mod init;
pub mod manual;
pub mod protocol;
pub mod sample;
pub mod upgrade;
pub mod verdicts;

use std::{
    fmt,
    io::{self, Write},
    ops::ControlFlow,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, ValueEnum};
use segue_api::INHERIT;
use segue_config::{Config, Secret, time::time};
use segue_core::{LossPolicy, Mode, Release};
pub use segue_ops::client::AdminAddress;
use segue_ops::{client::Sidecar, init::Instance};

use crate::admin::advice;
pub use crate::failure::{Exit, Failure};
pub use deployed::deploy;
pub use node::{check, host, intercept, leave, live_check, rehearse, send_later};
pub use output::terminal::Terminal;
pub use released::{Cli, Command, laptop, translate::TranslateArgs};
pub use sidecar::{audit, losses, status, tap, translate};

/// Config file of the sidecar that `segue.service` runs.
pub(crate) const SYSTEM_CONFIG: &str = "/etc/segue/segue.toml";

/// The heading of the options that select a sidecar.
const CONNECTION: &str = "Options for the connection";

/// Minimum duration of a temporary translation change (`segue translate --for`).
const TERM_MIN: Duration = Duration::from_secs(1);

#[derive(Args, Clone, Debug)]
pub struct SendLaterArgs {
    /// Time after which the text is written in any case.
    pub time_ms: u64,
    pub text: String,
    /// Host of a server that expects TLS. What arrives on standard input goes to it first, and its answers to standard error.
    #[arg(long, requires_all = ["certificate", "key", "ca"])]
    pub tls_host: Option<String>,
    #[arg(long)]
    pub certificate: Option<PathBuf>,
    #[arg(long)]
    pub key: Option<PathBuf>,
    #[arg(long)]
    pub ca: Option<PathBuf>,
    #[arg(long)]
    pub verify_name: bool,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Signals:
  SIGTERM, SIGINT  save the state of all links, close them, and exit
  SIGHUP           reload the config file
  SIGUSR2          start the binary with --takeover, and exit once it is ready")]
pub struct RunArgs {
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Replace the running sidecar with the same [state] dir: take over its listening sockets, and let it exit.
    #[arg(long)]
    pub takeover: bool,
    #[command(flatten)]
    pub pod: container::server::PodArgs,
}

impl RunArgs {
    /// Returns whether the config should be generated from flags and the environment instead of read from a file.
    ///
    /// # Errors
    /// Fails if those flags are combined with `--config`.
    pub fn lacks_config(&self, is_in_pod: bool) -> Result<bool, Failure> {
        let has_flags = self.pod != Default::default();
        let is_default = self.config.is_default();
        if has_flags && !is_default {
            return Err(segue_ops::Error::invalid(
                "--config can't be combined with the options for a sidecar without one",
            )
            .into());
        }
        Ok(has_flags || is_in_pod && is_default && !self.config.config.exists())
    }
}

#[derive(Clone, Debug, Args)]
pub struct ConfigArgs {
    /// Config file.
    #[arg(long, value_name = "FILE", default_value = SYSTEM_CONFIG)]
    pub config: PathBuf,
}

impl ConfigArgs {
    pub(crate) fn is_default(&self) -> bool {
        self.config == Path::new(SYSTEM_CONFIG)
    }
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
--live logs in to all servers, reaches all sidecars and tries a start, as an upgrade does. It changes nothing. Run it as the \
sidecar's user. The exit code is 1 if a check has failed.")]
pub struct CheckArgs {
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Also check everything that an upgrade needs.
    #[arg(long)]
    pub live: bool,
    /// Also download this release, and start it with the server's settings but without its data.
    #[arg(long, value_name = "RELEASE", requires = "live")]
    pub to: Option<Release>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Address of the sidecar that a command asks.
#[derive(Clone, Debug, Default, Args)]
pub struct AdminArgs {
    /// Address of the sidecar's admin API, or the path of its Unix socket [default: 127.0.0.1:9901].
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "config", help_heading = CONNECTION)]
    pub admin: Option<AdminAddress>,
    /// Config file to read the admin API's address and credentials from.
    #[arg(long, value_name = "FILE", help_heading = CONNECTION)]
    pub config: Option<PathBuf>,
    /// File with the sidecar's token, for a user who can't read its config.
    #[arg(long, value_name = "FILE", conflicts_with = "config", help_heading = CONNECTION)]
    pub token_file: Option<PathBuf>,
}

#[derive(Clone, Debug, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    pub admin: AdminArgs,
    /// Print the response of `GET /v1/status` instead of tables; with --watch, one line every second.
    #[arg(long)]
    pub json: bool,
    /// Refresh every second until ctrl-c.
    #[arg(long)]
    pub watch: bool,
    /// Show one sidecar's internals instead: all of its connections, its limits and its certificates.
    #[arg(long)]
    pub details: bool,
}

#[derive(Clone, Debug, Args)]
pub struct LossesArgs {
    #[command(flatten)]
    pub admin: AdminArgs,
    /// Print the response of `GET /v1/losses` instead of a table.
    #[arg(long)]
    pub json: bool,
}

#[derive(Clone, Debug, Args)]
pub struct AuditArgs {
    #[command(flatten)]
    pub admin: AdminArgs,
    /// Omit entries older than this, such as 1h.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub since: Option<Duration>,
    /// Print the response of `GET /v1/audit` instead of a table.
    #[arg(long)]
    pub json: bool,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  segue convert --to redis-6.0 dump.rdb old.rdb       write a new file
  segue convert --to redis-6.0 dump.rdb dump.rdb      replace the file
  ssh db2 cat dump.rdb | segue convert --to redis-7.0 --loss degrade - old.rdb
  segue convert --from redis-8.0 --to redis-6.2 appendonlydir appendonly.aof
  segue convert --from redis-8.0 --to redis-7.0 appendonlydir old/appendonlydir

Stop the server first, because anything that it appends to an AOF meanwhile may be missing from OUT. OUT is written completely or \
not at all. An AOF directory is never replaced, so OUT must be a new one. With `-` as OUT, the output is complete only if the exit \
code is 0.")]
pub struct ConvertArgs {
    /// Release that will load OUT.
    #[arg(long, value_name = "RELEASE")]
    pub to: Release,
    /// Release that wrote IN; required for an AOF, which doesn't record it.
    #[arg(long, value_name = "RELEASE")]
    pub from: Option<Release>,
    /// Handling of content that the release of --to can't represent.
    #[arg(long, default_value = "refuse")]
    pub loss: LossChoice,
    /// Modules available on the server that will load OUT, such as `ReJSON,bf`, or `all`. With its version from `MODULE LIST`, as in `ReJSON=80200`, a module's encodings are checked too.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub modules: Vec<String>,
    /// Number of databases on the server that will load OUT [default: as many as IN needs].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    pub databases: Option<u64>,
    /// Command that both servers have renamed, such as `DEL=zap`; repeatable.
    #[arg(long, value_name = "COMMAND=NAME", value_parser = renamed_command)]
    pub renamed: Vec<(String, String)>,
    /// Print the report as JSON. Like the text report, it goes to stderr.
    #[arg(long)]
    pub json: bool,
    /// RDB file, AOF or AOF directory (appendonlydir) to read, or `-` for stdin.
    #[arg(value_name = "IN")]
    pub input: PathBuf,
    /// File or directory to write, or `-` for stdout.
    #[arg(value_name = "OUT")]
    pub output: PathBuf,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  segue verdicts redis                                  all pairs of releases
  segue verdicts redis --from redis-8.0                 only that sender
  segue verdicts redis --from redis-8.0 --to redis-6.0  one pair, in detail")]
pub struct VerdictsArgs {
    /// Protocol, as in node.protocol of the config file, such as redis.
    #[arg(value_name = "PROTOCOL", default_value = "redis")]
    pub protocol: String,
    /// Release of the sender.
    #[arg(long, value_name = "RELEASE")]
    pub from: Option<Release>,
    /// Release of the receiver.
    #[arg(long, value_name = "RELEASE")]
    pub to: Option<Release>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Parses a `COMMAND=NAME` argument such as `DEL=zap`, the equivalent of `rename-command DEL zap`.
fn renamed_command(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((command, name)) if !command.is_empty() && !name.is_empty() => {
            Ok((command.to_owned(), name.to_owned()))
        }
        _ => Err("expected the original name, `=` and the new name, such as DEL=zap".to_owned()),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LossChoice {
    /// Close the link, or stop the conversion.
    Refuse,
    /// Omit the content and count it.
    Degrade,
}

impl From<LossChoice> for LossPolicy {
    fn from(choice: LossChoice) -> Self {
        match choice {
            LossChoice::Refuse => Self::Refuse,
            LossChoice::Degrade => Self::Degrade,
        }
    }
}

/// Parses the duration of a temporary translation change (`--for`).
fn term(text: &str) -> Result<Duration, String> {
    let time = time(text)?;
    if time < TERM_MIN { Err("expected at least 1s".to_owned()) } else { Ok(time) }
}

/// The mode argument of `segue translate`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ModeChoice {
    Set(Mode),
    /// Removes the peer's override, so that it inherits the node's settings.
    Inherit,
}

impl fmt::Display for ModeChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Set(mode) => mode.fmt(f),
            Self::Inherit => f.write_str(INHERIT),
        }
    }
}

fn mode(text: &str) -> Result<ModeChoice, String> {
    if text == INHERIT {
        return Ok(ModeChoice::Inherit);
    }
    text.parse().map(ModeChoice::Set).map_err(|e| format!("{e}; auto and off are also allowed"))
}

impl AdminArgs {
    fn sidecar(&self) -> Result<Sidecar, Failure> {
        if let Some(file) = &self.config {
            return Ok(Sidecar::of_config(Config::admin_client(file)?));
        }
        if self.admin.is_none()
            && self.token_file.is_none()
            && let Some(file) = config_of_instance(&Instance::installed())?
        {
            return Ok(Sidecar::of_config(Config::admin_client(file.as_ref())?));
        }
        let address =
            self.admin.clone().unwrap_or_else(|| AdminAddress::Tcp(segue_config::ADMIN_DEFAULT.into()));
        let Some(file) = &self.token_file else {
            let configs = [SYSTEM_CONFIG, segue_container::inject::CONFIG];
            return Ok(local_sidecar(&configs, &address).unwrap_or(Sidecar::at(address, None)));
        };
        let token = Secret::from_file(file).map_err(|reason| Failure {
            exit: Exit::Usage,
            message: format!("segue: cannot read the token in {}: {reason}", file.display()),
        })?;
        Ok(Sidecar::at(address, Some(token)))
    }
}

/// Returns the config path of this host's only sidecar, if that is a named instance such as `segue-7001`. Returns `None` if the
/// default instance or no sidecar is installed, and fails if there are several named instances to choose from.
fn config_of_instance(installed: &[Instance]) -> Result<Option<String>, Failure> {
    if installed.len() > 1 && !installed.iter().any(Instance::is_default) {
        let choices: Vec<_> =
            installed.iter().map(|instance| format!("--config {}", instance.config())).collect();
        let message = format!("this host has several sidecars: choose one with {}", choices.join(" or "));
        return Err(segue_ops::Error::Invalid(message).into());
    }
    Ok(installed.first().filter(|first| !first.is_default()).map(|only| only.config()))
}

/// Finds the first readable file in `configs` whose sidecar listens at `address`, and returns a client that uses the socket and
/// credentials from that file.
fn local_sidecar(configs: &[&str], address: &AdminAddress) -> Option<Sidecar> {
    let readable = configs.iter().filter_map(|file| Config::admin_client(Path::new(file)).ok());
    readable.map(Sidecar::of_config).find(|sidecar| sidecar.is_at(address))
}

/// Prints to stdout. A broken pipe, as in `segue status | head`, is not an error.
fn print(text: &str) -> Result<(), Failure> {
    print_more(text).map(drop)
}

/// Like [`print_more`], but word-wraps the text if stdout is a terminal.
fn print_prose(text: &str) -> Result<ControlFlow<()>, Failure> {
    print_more(&crate::wrapping::for_stream(&io::stdout(), text))
}

/// Prints to stdout. Returns `Break` if the reader has closed the pipe.
fn print_more(text: &str) -> Result<ControlFlow<()>, Failure> {
    // Only the macro's output is hidden for a test that passes.
    if cfg!(test) {
        print!("{text}");
        return Ok(ControlFlow::Continue(()));
    }
    let mut stdout = io::stdout().lock();
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        Ok(()) => Ok(ControlFlow::Continue(())),
        Err(e) if e.kind() == io::ErrorKind::BrokenPipe => Ok(ControlFlow::Break(())),
        Err(e) => Err(Failure::failed(format_args!("cannot write to stdout: {e}"))),
    }
}

#[cfg(test)]
mod tests;
