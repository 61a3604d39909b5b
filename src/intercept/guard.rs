//! The guard process, which supervises the interception rules. It reinstalls them if something else removes them, and removes
//! them once none of the node's sidecars is running, however they exited. A sidecar that stops sending heartbeats is bypassed
//! until they resume.
//!
//! Each running sidecar holds a shared lock on a file, which the kernel releases when the process exits, even on SIGKILL. The
//! guard can therefore take an exclusive lock once no sidecar is left, but not during a takeover.

use std::{
    fs::{File, TryLockError},
    io::{self, BufRead, BufReader, Read, Write},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, ChildStdin, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc::{RecvTimeoutError, Sender, channel},
    },
    thread,
    time::Duration,
};

use prometheus::IntCounter;
use rustix::io::ioctl_fionbio;
use segue_base::poll::Poller;
use segue_config::{Config, FailMode};

use super::{
    InterceptError, Plan,
    apply::reset_connections,
    remove,
    watch::{self, Event, REPAIRED, Watch},
};

#[doc(hidden)]
pub use crate::legacy::guard::*;

const LOCK_FILE: &str = "intercept.lock";
/// How long to wait for the kernel to release an exited process's file locks.
const END_TIME_MAX: Duration = Duration::from_secs(10);
/// Maximum time by which the sidecar may lag behind its guard process in handling a signal sent to both.
const SIGNAL_SKEW_MAX: Duration = Duration::from_secs(1);
const END_CHECK_PERIOD: Duration = Duration::from_millis(10);
/// Interval between a sidecar's heartbeats to its guard.
pub const HEARTBEAT_PERIOD: Duration = Duration::from_millis(250);
/// Number of periods without a heartbeat after which a sidecar counts as hung.
const SILENT_PERIODS_MAX: u32 = 6;

/// A shared file lock that is held for as long as a sidecar is running.
#[derive(Debug)]
pub struct RunLock {
    _locked: File,
    /// The guard's stdin. EOF on this pipe signals to the guard that this sidecar has exited.
    guard: Option<Arc<ChildStdin>>,
    shutdown: ShutdownFlag,
}

/// A flag that is set while the sidecar is shutting down. The guard process is then expected to exit, because systemd stops a
/// unit by signalling all of its processes.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct ShutdownFlag(Arc<AtomicBool>);

impl ShutdownFlag {
    pub fn raise(&self) {
        self.0.store(true, Relaxed);
    }

    fn is_raised(&self) -> bool {
        self.0.load(Relaxed)
    }
}

impl RunLock {
    /// Acquires a shared lock.
    ///
    /// # Errors
    /// The lock file can't be written or locked.
    pub fn acquire(state_dir: &Path) -> Result<Self, InterceptError> {
        let (path, file) = open(state_dir)?;
        file.lock_shared().map_err(|error| InterceptError::Io(path.display().to_string(), error))?;
        Ok(Self { _locked: file, guard: None, shutdown: ShutdownFlag::default() })
    }

    #[doc(hidden)]
    #[must_use]
    pub fn shutdown_flag(&self) -> ShutdownFlag {
        self.shutdown.clone()
    }

    /// Sends a heartbeat to the guard. After the first one, the guard expects another every [`HEARTBEAT_PERIOD`].
    pub fn beat(&self) {
        if let Some(mut guard) = self.guard.as_deref() {
            // The end of the guard is logged elsewhere.
            let _unread = guard.write(b".");
        }
    }
}

/// Acquires the run lock for a starting sidecar and spawns its guard. `repairs` counts how often the guard restores the rules.
/// Returns `None` if the sidecar manages no interception rules.
///
/// # Errors
/// The lock can't be acquired, or the guard can't be started.
pub fn start_guarded(
    config: &Config,
    program: &Path,
    file: &Path,
    repairs: IntCounter,
) -> Result<Option<RunLock>, InterceptError> {
    if Plan::of(config).is_none() {
        return Ok(None);
    }
    let mut run_lock = RunLock::acquire(&config.state.dir)?;
    let mut guard = start_guard(program, file)
        .map_err(|error| InterceptError::Io(format!("{} intercept guard", program.display()), error))?;
    // A hung guard must not stop the sidecar.
    run_lock.guard = guard.stdin.take().filter(|input| ioctl_fionbio(input, true).is_ok()).map(Arc::new);
    let input = run_lock.guard.as_ref().map(Arc::downgrade);
    let shutdown = run_lock.shutdown_flag();
    let follow = move || {
        let lines = guard.stdout.take().map(BufReader::new).into_iter().flat_map(BufRead::lines);
        for line in lines.map_while(Result::ok) {
            if line.ends_with(REPAIRED) {
                repairs.inc();
                tracing::warn!("{line}; let the firewall keep the tables of others when it reloads");
            } else {
                tracing::warn!("{line}");
            }
        }
        let status = guard.wait();
        thread::sleep(SIGNAL_SKEW_MAX);
        let is_released = input.is_some_and(|input| input.strong_count() == 0);
        if is_released || shutdown.is_raised() {
            return;
        }
        tracing::warn!(
            ?status,
            "the guard has exited, so the interception rules are neither restored after a firewall reload nor removed if the sidecar \
             dies; restart the sidecar to start a new guard"
        );
    };
    let following = thread::Builder::new().name("guard".to_owned()).spawn(follow);
    following.map_err(|error| InterceptError::Io("cannot start a thread for the guard".to_owned(), error))?;
    Ok(Some(run_lock))
}

/// Supervises the rules until the parent sidecar exits. With `on_failure = "open"`, then removes them, unless a successor sidecar
/// is running with its own guard. `read_plan` returns the plan for the current config, or `None` if the config is invalid.
///
/// # Errors
/// The lock file can't be used, or [`remove`] fails.
pub fn guard(
    plan: Plan,
    read_plan: &dyn Fn() -> Option<Plan>,
    on_failure: FailMode,
    state_dir: &Path,
) -> Result<(), InterceptError> {
    let tell = |line: &str| {
        // Nobody reads it once the sidecar has ended.
        let _unread = writeln!(io::stdout(), "{line}");
    };
    let (sender, events) = channel();
    let of_sidecar = sender.clone();
    thread::spawn(move || listen(&of_sidecar, on_failure));
    let mut watch = Watch::new(plan, state_dir, read_plan, &tell);
    watch.run(&sender, &events);
    // The sidecar that has just ended may still hold its lock, and the guard of a successor may have no standby yet.
    let poller = Poller::new(END_TIME_MAX, END_CHECK_PERIOD);
    let _alone = loop {
        match lock_alone(state_dir)? {
            Some(lock) => break lock,
            None if poller.again_blocking() => watch.release_unwanted(),
            None => return Ok(()),
        }
    };
    watch.release();
    match on_failure {
        FailMode::Closed => Ok(()),
        FailMode::Open => watch::change(state_dir, None, || {
            // An earlier process may still serve clients, whose connections would hang without the rules.
            let _unsupported = reset_connections(&watch.plan);
            remove(&watch.plan)
        }),
    }
}

/// Reads the sidecar's heartbeats until it exits. Counts missed periods instead of elapsed time, so that a host suspend isn't
/// mistaken for a hang.
fn listen(events: &Sender<Event>, on_failure: FailMode) {
    let (sender, beats) = channel();
    thread::spawn(
        move || while matches!(io::stdin().read(&mut [0; 64]), Ok(1..)) && sender.send(()).is_ok() {},
    );
    let mut silent_periods = None;
    let is_hung = |periods: Option<u32>| on_failure == FailMode::Open && periods >= Some(SILENT_PERIODS_MAX);
    loop {
        let was_hung = is_hung(silent_periods);
        silent_periods = match beats.recv_timeout(HEARTBEAT_PERIOD) {
            Ok(()) => Some(0),
            Err(RecvTimeoutError::Timeout) => silent_periods.map(|periods| periods.saturating_add(1)),
            Err(RecvTimeoutError::Disconnected) => break,
        };
        if is_hung(silent_periods) != was_hung {
            let _ignored = events.send(Event::Hung(!was_hung));
        }
    }
    let _ignored = events.send(Event::SidecarEnded);
}

/// Returns whether a sidecar with this state directory is running.
///
/// # Errors
/// The lock file can't be used.
pub fn is_running(state_dir: &Path) -> Result<bool, InterceptError> {
    let (path, file) = open(state_dir)?;
    // A guard that cleans up after the last sidecar has an exclusive lock, so a shared one can be had only beside a sidecar.
    Ok(!is_locked(&path, file.try_lock())? && is_locked(&path, file.try_lock_shared())?)
}

/// Takes the exclusive lock, which keeps any sidecar from starting. Returns `None` if a sidecar is running.
fn lock_alone(state_dir: &Path) -> Result<Option<File>, InterceptError> {
    let (path, file) = open(state_dir)?;
    Ok(is_locked(&path, file.try_lock())?.then_some(file))
}

/// Interprets the result of a `try_lock`: true if the lock was acquired, false if another process holds it.
fn is_locked(path: &Path, attempt: Result<(), TryLockError>) -> Result<bool, InterceptError> {
    match attempt {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(InterceptError::Io(path.display().to_string(), error)),
    }
}

/// Spawns `<program> intercept guard --config <config>` in its own process group, so that Ctrl-C stops only the sidecar.
fn start_guard(program: &Path, config: &Path) -> io::Result<Child> {
    Command::new(program)
        .args(["intercept", "guard", "--config"])
        .arg(config)
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
}

fn open(state_dir: &Path) -> Result<(PathBuf, File), InterceptError> {
    let path = state_dir.join(LOCK_FILE);
    let opened = std::fs::create_dir_all(state_dir)
        .and_then(|()| File::options().create(true).truncate(false).write(true).open(&path));
    let file = opened.map_err(|error| InterceptError::Io(path.display().to_string(), error))?;
    Ok((path, file))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lock_is_held_until_the_last_sidecar_has_ended() {
        let directory = tempfile::tempdir().unwrap();
        assert!(!is_running(directory.path()).unwrap());
        let old = RunLock::acquire(directory.path()).unwrap();
        let new = RunLock::acquire(directory.path()).unwrap();
        drop(old);
        assert!(is_running(directory.path()).unwrap());
        drop(new);
        assert!(!is_running(directory.path()).unwrap());
        // The guard, which cleans up after them.
        let _alone = lock_alone(directory.path()).unwrap().unwrap();
        assert!(!is_running(directory.path()).unwrap());
    }
}
