//! The temporary directory of a rehearsal, and the programs that run there.

use std::{
    fs::{self, File},
    io::{self, Read as _, Seek as _, SeekFrom},
    net::{Ipv4Addr, TcpListener},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use segue_base::process::ProcessGroup;
use segue_ops::{Error, Event, Progress, escape_control};
use segue_store::driver::ConnectOptions;
use tempfile::TempDir;
use tokio::{
    process::{Child, Command},
    time::{Instant, sleep},
};

use crate::rehearse::commands;

/// Part of a program's output that an error shows: the last lines, from the last bytes.
const SHOWN_LINES_MAX: usize = 8;
const SHOWN_BYTES_MAX: u64 = 4096;
/// Time for a server to answer whose program has ended without an error.
const DETACHED_TIME_MAX: Duration = Duration::from_secs(5);
const DETACHED_POLL_PERIOD: Duration = Duration::from_millis(100);
/// By this value the kernel ends a process first if memory runs out.
const FIRST_TO_END: &str = "1000";

/// Directory and programs. Dropping them ends the programs by force; [`Stage::end`] is gentler and leaves no files.
pub struct Stage {
    pub progress: Progress,
    programs: Vec<Program>,
    /// Declared last, so that the programs have ended when it is removed.
    directory: TempDir,
}

struct Program {
    name: &'static str,
    child: Child,
    group: ProcessGroup,
    /// Ends the program if this process is killed.
    guard: Child,
    output: PathBuf,
    /// The server that the program runs. It may have put it into the background.
    store: Option<ConnectOptions>,
}

/// Waits for the end of standard input, then ends a process group and removes a directory.
const GUARD: &str = r#"read -r _; kill -s KILL -- "-$1"; sleep 1; rm -rf -- "$2""#;

impl Stage {
    /// Creates the directory in `parent`, or where the system keeps temporary files.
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

    /// Starts a program, with its output in a file. `works_in` is its working directory, unless it has that of this process. `store` is
    /// the one that it runs, if it does.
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
        let pid = child.id().unwrap_or_default().to_string();
        // Without it, the kernel would choose the largest process, which may be the live server.
        let _not_allowed = fs::write(format!("/proc/{pid}/oom_score_adj"), FIRST_TO_END);
        let guard = Command::new("/bin/sh")
            .args(["-c", GUARD, "segue-guard", &pid])
            .arg(self.directory())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // A ctrl-c must not end it.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| Error::failed(format_args!("cannot run /bin/sh: {error}")))?;
        self.programs.push(Program { name, child, group, guard, output, store });
        Ok(())
    }

    /// Remembers a new login of the server that was started last.
    pub fn set_login(&mut self, store: &ConnectOptions) {
        if let Some(program) = self.programs.last_mut() {
            program.store = Some(store.clone());
        }
    }

    /// Checks that all programs run.
    ///
    /// # Errors
    /// One has ended. The message has the end of its output.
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

    /// Returns an error with the end of all outputs.
    pub fn failure(&self, message: &str) -> Error {
        let outputs: String = self.programs.iter().map(Program::shown_output).collect();
        Error::failed(format_args!("{message}{outputs}"))
    }

    /// Ends all programs, the first one first, and removes the directory.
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

    /// Ends the program that was started last.
    pub async fn end_last(&mut self) {
        if let Some(program) = self.programs.pop() {
            program.end().await;
        }
    }
}

impl Program {
    async fn end(mut self) {
        self.end_store().await;
        // The guard ends first, because another process may get the number of an ended one.
        let _ended = self.guard.kill().await;
        self.group.end(&mut self.child).await;
    }

    /// Ends the server by command, because its program may have put it into the background, such as into a container.
    async fn end_store(&mut self) {
        let Some(store) = &self.store else { return };
        let is_detached = matches!(self.child.try_wait(), Ok(Some(status)) if status.success());
        let until = Instant::now() + if is_detached { DETACHED_TIME_MAX } else { Duration::ZERO };
        while !commands::shut_down(store).await && Instant::now() < until {
            sleep(DETACHED_POLL_PERIOD).await;
        }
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

/// Returns the path of a program for any working directory. A mere name is looked up in `PATH`.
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

/// Returns ports of loopback that nobody uses.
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
