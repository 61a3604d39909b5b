//! Runs real servers on loopback.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::{fs::chown, process::CommandExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use redis::Connection;
use tempfile::TempDir;

use crate::child::{ChildProcess, Memory, wait_for};
use crate::client::{self, Info};
use crate::port;
use crate::stores::{Family, Store, Version, module_libraries};

/// Timeout for a server to start and respond to `PING`, including the time to load a large data file.
pub const START_TIME_MAX: Duration = Duration::from_secs(60);
/// Timeout for a replica to sync. A full sync of the test data takes a second or two, or longer on a busy machine.
pub const SYNC_TIME_MAX: Duration = Duration::from_secs(120);
/// Maximum number of ports to try, in case another process binds one first.
const PORT_TRIES_MAX: u32 = 5;

#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Extra `--option value` arguments for the server, which override the lab's defaults.
    pub arguments: Vec<String>,
    /// Port to listen on. If `None`, a free port is chosen.
    pub port: Option<u16>,
    /// Snapshot to start from. It is copied into the data directory as `dump.rdb`.
    pub snapshot: Option<PathBuf>,
    /// Append-only file or directory to start from. It is copied into the data directory, and the server appends to the copy.
    pub aof: Option<PathBuf>,
    /// UID to run the server as, which requires root. If `None`, the server runs as the current user.
    pub user: Option<u32>,
}

impl Options {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Appends arguments to the server's command line.
    #[must_use]
    pub fn arguments(mut self, words: &[&str]) -> Self {
        self.arguments.extend(words.iter().map(|word| (*word).to_owned()));
        self
    }
}

/// A running server. Dropping it stops the server and deletes its data directory.
#[derive(Debug)]
pub struct Server {
    store: Store,
    options: Options,
    /// The server process. Declared before `folder`, so that it exits before the directory is removed.
    child: ChildProcess,
    folder: TempDir,
    port: u16,
}

impl Server {
    /// Starts the server and waits until it responds.
    ///
    /// # Errors
    /// The server exits, or doesn't respond within [`START_TIME_MAX`]. The error includes the last lines of its log.
    pub fn start(store: &Store, options: Options) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix(&format!("segue-{}-", store.name())).tempdir()?;
        if let Some(snapshot) = &options.snapshot {
            fs::copy(snapshot, folder.path().join("dump.rdb"))
                .with_context(|| format!("cannot copy {}", snapshot.display()))?;
        }
        if let Some(aof) = &options.aof {
            copy_aof(aof, folder.path()).with_context(|| format!("cannot copy {}", aof.display()))?;
        }
        if options.user.is_some() {
            chown(folder.path(), options.user, None)?;
        }
        let mut tries = 1;
        loop {
            let port = options.port.map_or_else(port::free, Ok)?;
            match launch(store, &options, folder.path(), port) {
                Ok(child) => return Ok(Self { store: store.clone(), options, folder, port, child }),
                Err(error) if tries < PORT_TRIES_MAX && error.downcast_ref::<PortTaken>().is_some() => {
                    tries += 1
                }
                Err(error) => return Err(error),
            }
        }
    }

    #[must_use]
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Returns `127.0.0.1:<port>`.
    #[must_use]
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    #[must_use]
    pub const fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the data directory, which also contains the log.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Opens a new connection to database 0.
    pub fn client(&self) -> Result<Connection> {
        client::connect(self.port).with_context(|| self.log_tail())
    }

    pub fn info(&self, section: &str) -> Result<Info> {
        Info::ask(&mut self.client()?, section)
    }

    /// Returns whether an AOF rewrite is in progress or scheduled.
    pub fn rewrites_aof(&self) -> Result<bool> {
        self.info("persistence")?.rewrites_aof()
    }

    /// Makes this server replicate from the server on the given loopback port.
    ///
    /// # Errors
    /// The server rejects the command.
    pub fn replicate_from(&self, port: u16) -> Result<()> {
        Ok(redis::cmd("REPLICAOF").arg("127.0.0.1").arg(port).exec(&mut self.client()?)?)
    }

    /// Waits until the link to the server's master is up.
    ///
    /// # Errors
    /// The link doesn't come up in time.
    pub fn await_link_up(&self) -> Result<()> {
        let up = wait_for(SYNC_TIME_MAX, || Ok(self.info("replication")?.is_link_up().then_some(())))?;
        up.with_context(|| format!("the replica's link does not come up\n{}", self.log_tail()))
    }

    /// Returns the server's log, including output from before any restarts.
    #[must_use]
    pub fn log_text(&self) -> String {
        log_text(self.folder.path())
    }

    pub fn is_running(&mut self) -> Result<bool> {
        Ok(self.child.exited()?.is_none())
    }

    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.pid()
    }

    pub fn memory(&self) -> Result<Memory> {
        self.child.memory()
    }

    /// Stops the server with SIGTERM, keeping its data directory and port for a restart.
    pub fn stop(&mut self) -> Result<()> {
        self.child.terminate().map(drop)
    }

    /// Kills the server with SIGKILL.
    pub fn kill9(&mut self) -> Result<()> {
        self.child.kill().map(drop)
    }

    /// Restarts the server with the same port and data directory, stopping it first if it is still running.
    pub fn restart(&mut self) -> Result<()> {
        let store = self.store.clone();
        self.restart_as(&store)
    }

    /// Restarts the server with another release's binary, as in an in-place upgrade or rollback.
    pub fn restart_as(&mut self, store: &Store) -> Result<()> {
        self.stop()?;
        self.store = store.clone();
        self.child = launch(store, &self.options, self.folder.path(), self.port)?;
        Ok(())
    }

    /// Stops the server without deleting its data directory and log, and returns the directory.
    #[must_use]
    pub fn keep_folder(mut self) -> PathBuf {
        self.folder.disable_cleanup(true);
        self.folder.path().to_owned()
    }

    fn log_tail(&self) -> String {
        log_tail(&self.store, self.folder.path())
    }
}

/// The error returned when another process binds a server's port first.
#[derive(Debug)]
struct PortTaken(u16);

impl std::fmt::Display for PortTaken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "port {} is in use", self.0)
    }
}

impl std::error::Error for PortTaken {}

fn launch(store: &Store, options: &Options, folder: &Path, port: u16) -> Result<ChildProcess> {
    let output = File::options().create(true).append(true).open(folder.join("stdout"))?;
    let logged_before_bytes = log_text(folder).len();
    let mut command = Command::new(&store.server);
    if let Some(user) = options.user {
        command.uid(user);
    }
    let modules = options.arguments.windows(2).filter(|words| words[0] == "--loadmodule");
    let libraries: BTreeSet<_> = modules.flat_map(|words| module_libraries(Path::new(&words[1]))).collect();
    if !libraries.is_empty() {
        command.env("LD_PRELOAD", libraries.into_iter().collect::<Vec<_>>().join(":"));
    }
    command
        .args(lab_arguments(store, folder, port))
        .args(options.aof.is_some().then_some(["--appendonly", "yes"]).into_iter().flatten())
        .args(&options.arguments)
        .stdin(Stdio::null())
        .stderr(output.try_clone()?)
        .stdout(output);
    let mut child = ChildProcess::spawn(&mut command)?;
    let answered = wait_for(START_TIME_MAX, || {
        if let Some(status) = child.exited()? {
            let log = log_text(folder);
            // Every release logs a line such as `bind: Address already in use`.
            if log.get(logged_before_bytes..).is_some_and(|new| new.contains("Address already in use")) {
                return Err(PortTaken(port).into());
            }
            bail!("{} ended at once, {status}\n{}", store.name(), log_tail(store, folder));
        }
        Ok(client::connect(port).ok().and_then(|mut connection| is_ready(&mut connection).then_some(())))
    })?;
    answered.ok_or_else(|| {
        anyhow!(
            "{} does not answer PING after {} s\n{}",
            store.name(),
            START_TIME_MAX.as_secs(),
            log_tail(store, folder)
        )
    })?;
    Ok(child)
}

/// Returns whether the server responds to `PING`. Errors such as `NOAUTH` or `MASTERDOWN` count as ready, but `LOADING` doesn't.
fn is_ready(connection: &mut Connection) -> bool {
    match redis::cmd("PING").query::<String>(connection) {
        Ok(_) => true,
        Err(error) => error.code().is_some_and(|code| code != "LOADING"),
    }
}

/// Copies an append-only file or directory to where a server with default settings looks for it.
fn copy_aof(aof: &Path, folder: &Path) -> io::Result<()> {
    if aof.is_file() {
        return fs::copy(aof, folder.join("appendonly.aof")).map(drop);
    }
    let folder = folder.join("appendonlydir");
    fs::create_dir(&folder)?;
    for file in fs::read_dir(aof)? {
        let file = file?;
        fs::copy(file.path(), folder.join(file.file_name()))?;
    }
    Ok(())
}

fn lab_arguments(store: &Store, folder: &Path, port: u16) -> Vec<String> {
    let mut arguments: Vec<String> = Vec::new();
    let mut set = |option: &str, value: &str| arguments.extend([format!("--{option}"), value.to_owned()]);
    set("port", &port.to_string());
    set("bind", "127.0.0.1");
    set("dir", &folder.display().to_string());
    set("logfile", &folder.join("log").display().to_string());
    set("loglevel", "verbose");
    set("save", "");
    set("appendonly", "no");
    set("repl-diskless-sync-delay", "0");
    if store.family != Family::Redis || store.version >= Version::new(7, 0, 0) {
        set("enable-debug-command", "local");
    }
    arguments
}

fn log_text(folder: &Path) -> String {
    crate::read_log(&folder.join("log"))
}

fn log_tail(store: &Store, folder: &Path) -> String {
    let text = log_text(folder) + &crate::read_log(&folder.join("stdout"));
    format!("end of the log of {}:\n{}", store.name(), crate::tail(&text))
}
