//! Temporary servers, which Segue starts to try a release, a config or data. None may outlive Segue or endanger the real server.

use std::{
    env,
    fs::{self, File, Permissions},
    io,
    os::unix::{ffi::OsStrExt, fs::PermissionsExt, process::CommandExt},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};

use anyhow::{Context, Result};
use segue_base::poll::Poller;
use tempfile::TempDir;

use crate::{
    files::join,
    node::{Build, log_tail},
};

/// The names of a scratch server's files in its directory.
pub const CONFIG: &str = "conf";
pub const SOCKET: &str = "socket";
const LOG: &str = "log";

const POLL_PERIOD: Duration = Duration::from_millis(2);

/// The `oom_score_adj` that makes a process the OOM killer's first choice.
const KILLED_FIRST: &str = "1000";

/// Waits for stdin to close, then kills a process or its group, and removes a directory.
const WATCHDOG: &str = r#"read -r _; kill -s KILL -- "-$1" || kill -s KILL "$1"; sleep 1; rm -rf -- "$2""#;

/// Creates a directory that only this user can enter.
pub fn private_dir() -> io::Result<TempDir> {
    let create = |parent: &Path| {
        tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir_in(parent)
    };
    // A read-only container has no other place to write to.
    create(&env::temp_dir()).or_else(|_| create("/dev/shm".as_ref()))
}

/// Returns the config lines of a server that works in `dir`, listens only on its socket there, and saves nothing.
pub fn isolated_config(dir: &Path) -> Vec<Vec<u8>> {
    let lines: [[&[u8]; 2]; 4] = [
        [b"dir", dir.as_os_str().as_bytes()],
        [b"port", b"0"],
        [b"unixsocket", SOCKET.as_bytes()],
        [b"save", b""],
    ];
    lines.iter().map(|line| join(line)).collect()
}

/// A process that kills another one and removes its directory if Segue is killed. Dropping it dismisses it.
pub struct Watchdog(Child);

impl Watchdog {
    /// Watches a process, and has the kernel kill it first if memory runs out, instead of the real server, which is larger.
    pub fn of(pid: u32, dir: &Path) -> io::Result<Self> {
        let _not_allowed = fs::write(format!("/proc/{pid}/oom_score_adj"), KILLED_FIRST);
        let mut command = Command::new("/bin/sh");
        command.args(["-c", WATCHDOG, "segue-guard", &pid.to_string()]).arg(dir);
        // In a group of its own, it survives a ctrl-c.
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .map(Self)
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        let _exited = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// A server that is killed when this is dropped.
pub struct ScratchServer {
    child: Child,
    /// `None` in an image without a shell, where the server ends with its container.
    watchdog: Option<Watchdog>,
    dir: PathBuf,
}

impl ScratchServer {
    /// Starts `build` with the file [`CONFIG`] in `dir`.
    pub fn start(build: &Build, dir: &Path) -> Result<Self> {
        let log = File::create(dir.join(LOG))?;
        let mut command = build.command();
        command.arg(dir.join(CONFIG)).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command.spawn().with_context(|| format!("cannot run {}", build.program.display()))?;
        Ok(Self { watchdog: Watchdog::of(child.id(), dir).ok(), child, dir: dir.to_owned() })
    }

    pub fn socket(&self) -> PathBuf {
        self.dir.join(SOCKET)
    }

    /// Returns the last lines of the server's log.
    pub fn log(&self) -> String {
        log_tail(&self.dir.join(LOG)).unwrap_or_default()
    }

    pub fn exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        let status = self.child.try_wait()?;
        // Another process may now get its PID.
        self.watchdog.take_if(|_| status.is_some());
        Ok(status)
    }

    /// Repeats `attempt` with the server's socket until it has a result. Returns `None` if the server exits first, or after
    /// `time_max`.
    pub fn wait_for<T>(
        &mut self,
        time_max: Duration,
        mut attempt: impl FnMut(&Path) -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        let poller = Poller::new(time_max, POLL_PERIOD);
        while self.exit_status()?.is_none() {
            let result = attempt(&self.socket())?;
            if result.is_some() || !poller.again_blocking() {
                return Ok(result);
            }
        }
        Ok(None)
    }
}

impl Drop for ScratchServer {
    fn drop(&mut self) {
        self.watchdog = None;
        let _exited = self.child.kill().and_then(|()| self.child.wait());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watchdog_ends_its_process_only_if_it_is_not_dismissed() {
        let dir = private_dir().unwrap();
        let mut server = Command::new("sleep").arg("600").spawn().unwrap();
        drop(Watchdog::of(server.id(), dir.path()).unwrap());
        assert!(server.try_wait().unwrap().is_none());

        // Waiting closes its input, as the death of this process would.
        Watchdog::of(server.id(), dir.path()).unwrap().0.wait().unwrap();
        assert!(!server.wait().unwrap().success() && !dir.path().exists());
    }
}
