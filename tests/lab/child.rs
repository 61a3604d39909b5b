//! Child processes that are terminated on drop, so that a failing test doesn't leak them.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

/// Timeout for a process to exit after SIGTERM. It allows for a loaded machine, on which a sidecar drains its links and a server
/// waits for lagging replicas.
const TERMINATE_TIME_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// A process that was suspended with SIGSTOP. It resumes when this value is dropped.
#[derive(Debug)]
pub struct Frozen(Pid);

impl Frozen {
    /// Suspends a process, and returns once all of its threads have stopped. On a busy machine, they can keep running for a while
    /// after the signal is sent.
    pub fn new(pid: u32) -> Result<Self> {
        let frozen = Self(Pid::from_raw(pid.cast_signed()).context("no process ID")?);
        kill_process(frozen.0, Signal::STOP)?;
        let runs = |thread: fs::DirEntry| {
            fs::read_to_string(thread.path().join("status")).is_ok_and(|status| !status.contains("State:\tT"))
        };
        let is_stopped =
            || Ok((!fs::read_dir(format!("/proc/{pid}/task"))?.flatten().any(runs)).then_some(()));
        wait_for(TERMINATE_TIME_MAX, is_stopped)?.with_context(|| format!("process {pid} does not stop"))?;
        Ok(frozen)
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        let _may_be_gone = kill_process(self.0, Signal::CONT);
    }
}

/// Writes an executable script, replacing any existing file.
///
/// The file is written by a shell. If this process wrote it, a child forked by another thread could briefly inherit the open
/// descriptor, and running the script would then fail with "Text file busy".
///
/// # Errors
/// The file can't be written.
pub fn write_script(file: &Path, text: &str) -> Result<()> {
    let write = r#"rm -f "$2" && printf %s "$1" >"$2" && chmod 755 "$2""#;
    let output = Command::new("sh").args(["-c", write, "sh", text]).arg(file).output()?;
    ensure!(
        output.status.success(),
        "cannot write {}: {}",
        file.display(),
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

#[derive(Debug)]
pub struct ChildProcess {
    child: Child,
}

impl ChildProcess {
    pub fn spawn(command: &mut Command) -> Result<Self> {
        let program = command.get_program().to_string_lossy().into_owned();
        let child = command.spawn().with_context(|| format!("cannot start {program}"))?;
        Ok(Self { child })
    }

    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the exit status, or `None` if the process is still running.
    pub fn exited(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Sends SIGTERM, followed by SIGKILL if the process doesn't exit within `TERMINATE_TIME_MAX`.
    pub fn terminate(&mut self) -> Result<ExitStatus> {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        // A process that was waited for gets no signal, because its ID may belong to another process by now.
        if let (None, Some(pid)) = (self.child.try_wait()?, pid) {
            kill_process(pid, Signal::TERM)?;
        }
        let deadline = Instant::now() + TERMINATE_TIME_MAX;
        while Instant::now() < deadline {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            thread::sleep(POLL_INTERVAL);
        }
        self.kill()
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) -> Result<ExitStatus> {
        self.child.kill()?;
        Ok(self.child.wait()?)
    }

    pub fn memory(&self) -> Result<Memory> {
        Memory::of(self.pid())
    }
}

impl Memory {
    /// Returns the current and peak resident set size (`VmRSS` and `VmHWM` in proc(5)).
    pub fn of(pid: u32) -> Result<Self> {
        let path = format!("/proc/{pid}/status");
        let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
        let bytes = |field: &str| -> Result<u64> {
            let line = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
            let kilobytes = line.and_then(|line| line.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok());
            kilobytes.map(|kb| kb.saturating_mul(1024)).with_context(|| format!("no {field} in {path}"))
        };
        Ok(Self { resident_bytes: bytes("VmRSS")?, resident_peak_bytes: bytes("VmHWM")? })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    pub resident_bytes: u64,
    pub resident_peak_bytes: u64,
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(Some(_))) {
            return;
        }
        // An error can't be reported from here, and the process may have ended by itself.
        drop(self.kill());
    }
}

/// Polls `done` until it returns a value. Returns `None` if `limit` elapses first.
///
/// The interval grows with the wait, because many probes start a process or fetch a whole status.
pub fn wait_for<T>(limit: Duration, mut done: impl FnMut() -> Result<Option<T>>) -> Result<Option<T>> {
    let began = Instant::now();
    loop {
        if let Some(value) = done()? {
            return Ok(Some(value));
        }
        if began.elapsed() >= limit {
            return Ok(None);
        }
        thread::sleep((began.elapsed() / 10).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX));
    }
}
