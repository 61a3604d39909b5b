//! The temporary directory of a rehearsal, and the child processes that run in it.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
    net::{Ipv4Addr, TcpListener},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use segue_base::{poll::Poller, process::ProcessGroup};
use segue_ops::{Error, Event, Progress, escape_control};
use segue_store::driver::ConnectOptions;
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::{rehearse::commands, scratch::Watchdog};

/// Maximum number of trailing lines of a child's output to include in an error. They are taken from its last `SHOWN_BYTES_MAX`
/// bytes.
const SHOWN_LINES_MAX: usize = 8;
const SHOWN_BYTES_MAX: u64 = 4096;
/// How long to keep trying to shut down a server whose launcher exited successfully and may have left it running in the
/// background.
const DETACHED_TIME_MAX: Duration = Duration::from_secs(5);
const DETACHED_POLL_PERIOD: Duration = Duration::from_millis(100);

/// Owns a rehearsal's temporary directory and child processes. Dropping it kills the processes, whereas [`RehearsalSandbox::end`] shuts them
/// down gracefully and leaves no files behind.
pub struct RehearsalSandbox {
    pub progress: Progress,
    programs: Vec<Program>,
    /// The rehearsal's temporary directory. This field is declared last, so that the child processes are killed before the
    /// directory is removed.
    directory: TempDir,
}

struct Program {
    name: &'static str,
    child: Child,
    group: ProcessGroup,
    watchdog: Option<Watchdog>,
    output: PathBuf,
    /// How to connect to the server that this child started, which may have been daemonized.
    store: Option<ConnectOptions>,
}

impl RehearsalSandbox {
    /// Creates the temporary directory in `parent`, or in the system's temporary directory.
    pub fn new(parent: Option<&Path>, progress: Progress) -> Result<Self, Error> {
        let mut directory = tempfile::Builder::new();
        directory.prefix("segue-rehearsal-");
        let created = match parent {
            Some(parent) => std::path::absolute(parent).and_then(|parent| directory.tempdir_in(parent)),
            None => directory.tempdir(),
        };
        let directory = created.map_err(|error| {
            Error::failed(format_args!(
                "cannot create a temporary directory; name another place by --dir: {error}"
            ))
        })?;
        Ok(Self { progress, programs: Vec::new(), directory })
    }

    pub fn step(&self, text: String) {
        (self.progress)(Event::Step(text));
    }

    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Spawns a child process with its output redirected to a log file. `works_in` overrides its working directory. If it runs a
    /// server, `store` specifies how to connect to that server.
    pub fn start(
        &mut self,
        name: &'static str,
        program: &Path,
        arguments: &[String],
        works_in: Option<&Path>,
        store: Option<ConnectOptions>,
    ) -> Result<(), Error> {
        let output = self.directory().join(format!("{}.log", self.programs.len()));
        let started = File::create(&output).and_then(|file| {
            let mut command = Command::new(from_anywhere(program)?);
            if let Some(directory) = works_in {
                command.current_dir(directory);
            }
            command.args(arguments).stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
            ProcessGroup::spawn(&mut command)
        });
        let (child, group) = started.map_err(Error::cannot("run", program))?;
        let watchdog = Watchdog::of(child.id().unwrap_or_default(), self.directory())
            .map_err(|error| Error::failed(format_args!("cannot run /bin/sh: {error}")))?;
        self.programs.push(Program { name, child, group, watchdog: Some(watchdog), output, store });
        Ok(())
    }

    /// Updates the connection options of the most recently started server, after its password has been set.
    pub fn set_login(&mut self, store: &ConnectOptions) {
        if let Some(program) = self.programs.last_mut() {
            program.store = Some(store.clone());
        }
    }

    /// Checks that all child processes are still running.
    ///
    /// # Errors
    /// Fails if one has exited. The message includes the end of its output.
    pub fn check(&mut self) -> Result<(), Error> {
        for program in &mut self.programs {
            if let Ok(Some(status)) = program.child.try_wait() {
                let name = program.name;
                let output = program.shown_output();
                return Err(Error::failed(format_args!("{name} has ended, {status}{output}")));
            }
        }
        Ok(())
    }

    /// Builds an error from `message` and the last lines of each child's output.
    pub fn failure(&self, message: &str) -> Error {
        let outputs: String = self.programs.iter().map(Program::shown_output).collect();
        Error::failed(format_args!("{message}{outputs}"))
    }

    /// Stops all child processes in the order in which they were started, and removes the directory.
    pub async fn end(mut self) {
        for program in self.programs.drain(..) {
            program.end().await;
        }
        let path = self.directory.path().to_owned();
        if let Err(error) = self.directory.close() {
            (self.progress)(Event::Step(format!(
                "cannot remove {}; remove it yourself: {error}",
                path.display()
            )));
        }
    }

    /// Stops the most recently started child process.
    pub async fn end_last(&mut self) {
        if let Some(program) = self.programs.pop() {
            program.end().await;
        }
    }
}

impl Program {
    async fn end(mut self) {
        self.end_store().await;
        // First, because another process may get the PID of one that has exited.
        self.watchdog = None;
        self.group.end(&mut self.child).await;
    }

    /// Stops the server with `SHUTDOWN`, because it may be running outside the child's process group, for example in a container.
    async fn end_store(&mut self) {
        let Some(store) = &self.store else { return };
        let is_detached = matches!(self.child.try_wait(), Ok(Some(status)) if status.success());
        let poller =
            Poller::new(if is_detached { DETACHED_TIME_MAX } else { Duration::ZERO }, DETACHED_POLL_PERIOD);
        while !commands::shut_down(store).await && poller.again().await {}
    }

    fn shown_output(&self) -> String {
        let text = end_of(&self.output).unwrap_or_default();
        let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
        let last = lines.get(lines.len().saturating_sub(SHOWN_LINES_MAX)..).unwrap_or_default();
        if last.is_empty() {
            return format!("\n{} printed nothing", self.name);
        }
        let last: Vec<String> = last.iter().map(|line| format!("\n  {}", escape_control(line))).collect();
        format!("\nend of the output of {}:{}", self.name, last.concat())
    }
}

/// Makes a relative binary path absolute, so that it works from any working directory. A bare name is left for `PATH` lookup.
fn from_anywhere(program: &Path) -> io::Result<PathBuf> {
    if program.components().count() > 1 { std::path::absolute(program) } else { Ok(program.to_owned()) }
}

fn end_of(file: &Path) -> io::Result<String> {
    let mut file = File::open(file)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(SHOWN_BYTES_MAX)))?;
    let mut bytes = Vec::new();
    file.take(SHOWN_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns `COUNT` distinct free ports on loopback.
pub fn free_ports<const COUNT: usize>() -> Result<[u16; COUNT], Error> {
    let failed = |error| Error::failed(format_args!("there are no free ports on loopback: {error}"));
    // All of them are open at the same time, so that they differ.
    let mut listeners = Vec::new();
    let mut ports = [0; COUNT];
    for port in &mut ports {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(failed)?;
        *port = listener.local_addr().map_err(failed)?.port();
        listeners.push(listener);
    }
    Ok(ports)
}
