//! Runs operator-supplied commands, each in its own process group. Hooks also get a timeout and an output limit.

use std::{
    collections::VecDeque,
    fs,
    future::pending,
    io,
    os::fd::AsFd,
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process_group};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    process::{Child, ChildStderr, ChildStdout, Command},
    time::{sleep, timeout},
};

use crate::{atomic_file, procfs};

#[doc(hidden)]
pub use crate::legacy::process::*;

/// Number of trailing output lines to keep. Together with [`OUTPUT_LINE_BYTES_MAX`], this caps a hook's output at 32 KiB, because
/// the output is replicated to all sidecars as part of the upgrade journal.
pub const OUTPUT_LINES_MAX: usize = 64;
/// Maximum length of an output line in bytes. Longer lines are truncated and marked as such.
pub const OUTPUT_LINE_BYTES_MAX: usize = 512;
/// Number of trailing stderr lines to include in a failure message.
const REASON_LINES_MAX: usize = 5;
/// How long to wait for EOF on a hook's output after it exits. Background processes that it started may hold the pipes open.
const OUTPUT_GRACE: Duration = Duration::from_millis(200);
/// Grace period between SIGTERM and SIGKILL.
const TERM_TIME_MAX: Duration = Duration::from_secs(2);
/// Polling interval while waiting for a process to exit.
const ENDED_CHECK_PERIOD: Duration = Duration::from_millis(50);
/// Buffer size for reading a child's output.
const READ_BYTES: usize = 4096;

/// Result of a command, with the last lines of its output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandResult {
    /// Success, or a failure message for the operator.
    pub ended: Result<(), String>,
    pub output: Vec<String>,
    /// The last non-empty lines of stderr.
    pub errors: Vec<String>,
}

/// How a command failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    NotStarted,
    Failed,
    TimedOut,
}

impl CommandResult {
    /// Returns the result, with the command's own diagnostics appended to the failure message: the tail of stderr or, if that is
    /// empty, the last line of output.
    ///
    /// # Errors
    /// The command failed.
    pub fn explained(&self) -> Result<(), String> {
        self.ended.clone().map_err(|why| {
            let said = if self.errors.is_empty() {
                self.output.last().cloned().unwrap_or_default()
            } else {
                self.errors.join("; ")
            };
            if said.is_empty() { why } else { format!("{why}: {said}") }
        })
    }
}

/// Like [`run`], but records the process in the file `note` while it runs, and also returns the kind of failure. If the sidecar
/// is killed, the command keeps running, and the next sidecar terminates it before running another command with the same `note`.
pub async fn run_noted_with_fault(
    note: &Path,
    program: &str,
    arguments: &[String],
    time_max: Duration,
) -> (CommandResult, Option<Fault>) {
    run_noted_within(note, program, arguments, &|| time_max).await
}

/// A timeout that may be extended while it is running, given as a function that returns its current length.
pub type Limit<'a> = &'a (dyn Fn() -> Duration + Sync);

/// Awaits `task`, and returns `None` if the timeout expires first.
pub async fn within<T>(limit: Limit<'_>, task: impl Future<Output = T>) -> Option<T> {
    let start = tokio::time::Instant::now();
    let mut task = std::pin::pin!(task);
    loop {
        let left = limit().checked_sub(start.elapsed()).filter(|left| !left.is_zero())?;
        if let Ok(done) = timeout(left, &mut task).await {
            return Some(done);
        }
    }
}

/// Like [`run_noted_with_fault`], but with a timeout that may be extended.
pub async fn run_noted_within(
    note: &Path,
    program: &str,
    arguments: &[String],
    time_max: Limit<'_>,
) -> (CommandResult, Option<Fault>) {
    run_noted_with_variables(note, program, arguments, &[], time_max).await
}

/// Like [`run_noted_within`], with additional environment variables.
#[doc(hidden)]
pub async fn run_noted_with_variables(
    note: &Path,
    program: &str,
    arguments: &[String],
    variables: &[(&str, &str)],
    time_max: Limit<'_>,
) -> (CommandResult, Option<Fault>) {
    end_noted(note).await;
    let result = run_with(program, arguments, variables, time_max, Some(note)).await;
    remove_note(note);
    result
}

/// Records a running process group in the file `note`, so that a later sidecar can terminate it.
pub fn write_note(note: &Path, program: &str, group: &ProcessGroup) {
    let noted = group.id.and_then(Noted::of).map(|noted| serde_json::to_vec(&noted).unwrap_or_default());
    // A crash of the host would end the program too, so the note need not be on the disk.
    if let Some(noted) = noted
        && let Err(error) = fs::write(note, noted)
    {
        tracing::warn!(%error, program, "cannot record the running process: it may run twice if the sidecar is killed now");
    }
}

/// Deletes the record of a process that has exited.
pub fn remove_note(note: &Path) {
    if let Err(error) = atomic_file::remove(note) {
        tracing::warn!(%error, file = %note.display(), "cannot delete the record of a process that has exited");
    }
}

/// Returns whether the process recorded in `note` is known to be running.
#[doc(hidden)]
#[must_use]
pub fn is_noted_running(note: &Path) -> bool {
    atomic_file::read_json(note).ok().flatten().is_some_and(Noted::runs)
}

/// Like [`end_noted`], for a process that won't be run again. Deletes the record, and warns if it has finished unobserved.
#[doc(hidden)]
pub async fn clear_noted(note: &Path) {
    if !note.exists() {
        return;
    }
    if !is_noted_running(note) {
        tracing::warn!(note = %note.display(), "a hook was running when the last sidecar exited: check what it has done");
    }
    end_noted(note).await;
    remove_note(note);
}

/// Terminates the process group recorded in `note`, if it is still running.
pub async fn end_noted(note: &Path) {
    let advice = "a process from an earlier sidecar may still be running: stop it if so";
    let Some(noted) = atomic_file::read_json_or_log::<Noted>(note, advice) else { return };
    let mut group = ProcessGroup { id: Pid::from_raw(noted.group) };
    for signal in [Signal::TERM, Signal::KILL] {
        if !noted.runs() {
            break;
        }
        tracing::warn!(group = noted.group, note = %note.display(), "stopping an outdated process");
        group.signal(signal);
        let ended = async {
            while noted.runs() {
                sleep(ENDED_CHECK_PERIOD).await;
            }
        };
        let _ended = timeout(TERM_TIME_MAX, ended).await;
    }
    group.release();
}

/// Identifies a process group leader. The start time distinguishes it from a later process that reuses the PID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Noted {
    group: i32,
    /// Process start time, in clock ticks since boot.
    started: u64,
}

impl Noted {
    fn of(group: Pid) -> Option<Self> {
        let group = group.as_raw_pid();
        Some(Self { group, started: procfs::Stat::of(group)?.started })
    }

    fn runs(self) -> bool {
        Pid::from_raw(self.group).and_then(Self::of) == Some(self)
    }
}

/// Runs a command. If it exceeds `time_max` or the returned future is dropped, its whole process group is killed.
pub async fn run(program: &str, arguments: &[String], time_max: Duration) -> CommandResult {
    run_with(program, arguments, &[], &|| time_max, None).await.0
}

/// Returns the path of this process's binary, or of the one that an update has put in its place.
fn own_binary() -> Option<PathBuf> {
    std::env::current_exe().ok().map(procfs::original_path).filter(|path| path.exists())
}

async fn run_with(
    program: &str,
    arguments: &[String],
    variables: &[(&str, &str)],
    time_max: Limit<'_>,
    note: Option<&Path>,
) -> (CommandResult, Option<Fault>) {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.envs(variables.iter().copied());
    // The sample hooks call back into this binary.
    if let Some(own) = own_binary().filter(|_| std::env::var_os("SEGUE").is_none()) {
        command.env("SEGUE", own);
    }
    let (mut child, mut group) = match ProcessGroup::spawn(&mut command) {
        Ok(spawned) => spawned,
        Err(error) => {
            let ended = Err(format!("cannot run {program}: {error}"));
            return (
                CommandResult { ended, output: Vec::new(), errors: Vec::new() },
                Some(Fault::NotStarted),
            );
        }
    };
    if let Some(note) = note {
        write_note(note, program, &group);
    }
    let mut output = Output::from_child(&mut child);
    let ended = within(time_max, output.read_until_exit(&mut child)).await;
    let fault = if ended.is_some() { Fault::Failed } else { Fault::TimedOut };
    let ended = match ended {
        Some(Ok(status)) => outcome(program, status),
        Some(Err(error)) => Err(format!("cannot wait for {program}: {error}")),
        None => {
            group.signal(Signal::TERM);
            let _exited = timeout(TERM_TIME_MAX, output.read_until_exit(&mut child)).await;
            group.signal(Signal::KILL);
            Err(format!("{program} did not end within {:?} and was killed", time_max()))
        }
    };
    // Processes that the hook left behind, such as a server that it started, must go on.
    group.release();
    let _closed = timeout(OUTPUT_GRACE, output.read_until_closed()).await;
    let (output, errors) = output.finish();
    let fault = ended.is_err().then_some(fault);
    (CommandResult { ended, output, errors }, fault)
}

fn outcome(program: &str, status: ExitStatus) -> Result<(), String> {
    if status.success() { Ok(()) } else { Err(format!("{program} ended with {status}")) }
}

/// Standard output and error of a child, read together.
struct Output {
    stdout: Option<ChildStdout>,
    stderr: Option<ChildStderr>,
    lines: OutputTail,
    /// The tail of stderr only.
    errors: OutputTail,
}

impl Output {
    fn from_child(child: &mut Child) -> Self {
        let stdout = child.stdout.take();
        let stderr = child.stderr.take();
        Self { stdout, stderr, lines: OutputTail::default(), errors: OutputTail::default() }
    }

    async fn read_until_exit(&mut self, child: &mut Child) -> io::Result<ExitStatus> {
        loop {
            tokio::select! {
                ended = child.wait() => return ended,
                () = self.read_next() => {}
            }
        }
    }

    async fn read_until_closed(&mut self) {
        while self.stdout.is_some() || self.stderr.is_some() {
            self.read_next().await;
        }
    }

    async fn read_next(&mut self) {
        let [mut out, mut err] = [[0; READ_BYTES]; 2];
        tokio::select! {
            chunk = next(&mut self.stdout, &mut out) => self.lines.push(chunk),
            chunk = next(&mut self.stderr, &mut err) => {
                self.lines.push(chunk);
                self.errors.push(chunk);
            }
        }
    }

    /// Drains the pipes so that none of the hook's own output is lost. Returns the combined output lines and the last lines of
    /// stderr.
    fn finish(mut self) -> (Vec<String>, Vec<String>) {
        let stdout = self.stdout.as_ref().map(AsFd::as_fd);
        let stderr = self.stderr.as_ref().map(AsFd::as_fd);
        let mut buffer = [0; READ_BYTES];
        for (pipe, is_error) in [(stdout, false), (stderr, true)] {
            let Some(pipe) = pipe else { continue };
            let mut left = usize::try_from(rustix::io::ioctl_fionread(pipe).unwrap_or(0)).unwrap_or(0);
            while left > 0 {
                let part = buffer.get_mut(..left.min(READ_BYTES)).unwrap_or_default();
                let Ok(count @ 1..) = rustix::io::retry_on_intr(|| rustix::io::read(pipe, &mut *part)) else {
                    break;
                };
                let part = part.get(..count).unwrap_or_default();
                self.lines.push(part);
                if is_error {
                    self.errors.push(part);
                }
                left = left.saturating_sub(count);
            }
        }
        let mut errors = self.errors.finish();
        errors.retain(|line| !line.trim().is_empty());
        errors.drain(..errors.len().saturating_sub(REASON_LINES_MAX));
        (self.lines.finish(), errors)
    }
}

/// Reads the next chunk. Once the output is closed, the future never completes.
async fn next<'a>(output: &mut Option<impl AsyncRead + Unpin>, buffer: &'a mut [u8]) -> &'a [u8] {
    let Some(open) = output else { return pending().await };
    let count = open.read(buffer).await.unwrap_or(0);
    if count == 0 {
        *output = None;
    }
    buffer.get(..count).unwrap_or_default()
}

/// A guard that kills a process group on drop.
pub struct ProcessGroup {
    id: Option<Pid>,
}

impl ProcessGroup {
    /// Spawns a command in its own process group. `NOTIFY_SOCKET` is removed from its environment, because only the sidecar may
    /// notify the service manager.
    ///
    /// # Errors
    /// The command can't be spawned.
    pub fn spawn(command: &mut Command) -> io::Result<(Child, Self)> {
        let child = command.process_group(0).kill_on_drop(true).env_remove("NOTIFY_SOCKET").spawn()?;
        let id = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        Ok((child, Self { id }))
    }

    /// Disarms the guard, so the group is never signalled again. Once the group leader has been reaped, the kernel may reuse its
    /// ID for another group.
    pub fn release(&mut self) {
        self.id = None;
    }

    /// Sends SIGTERM to the group and waits up to [`TERM_TIME_MAX`] for its leader to exit. Then kills the group and reaps the
    /// leader.
    pub async fn end(self, first: &mut Child) {
        self.signal(Signal::TERM);
        let _exited = timeout(TERM_TIME_MAX, first.wait()).await;
        drop(self);
        let _exited = first.wait().await;
    }

    fn signal(&self, signal: Signal) {
        if let Some(id) = self.id {
            // An error means that the group has ended.
            let _ended = kill_process_group(id, signal);
        }
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}

/// The last lines of an output stream.
#[derive(Default)]
struct OutputTail {
    kept: VecDeque<String>,
    /// Number of earlier lines that were dropped.
    dropped: usize,
    /// The current line, not yet terminated by a newline.
    partial: Vec<u8>,
    is_cut: bool,
}

impl OutputTail {
    fn push(&mut self, chunk: &[u8]) {
        // The rest of an overlong line may be many megabytes.
        if self.is_cut && !chunk.contains(&b'\n') {
            return;
        }
        for byte in chunk {
            match byte {
                b'\n' => self.end_line(),
                _ if self.partial.len() < OUTPUT_LINE_BYTES_MAX => self.partial.push(*byte),
                _ => self.is_cut = true,
            }
        }
    }

    fn end_line(&mut self) {
        let mut line = String::from_utf8_lossy(&std::mem::take(&mut self.partial)).trim_end().to_owned();
        if std::mem::take(&mut self.is_cut) {
            line.push_str(" … (cut off)");
        }
        if self.kept.len() >= OUTPUT_LINES_MAX {
            self.kept.pop_front();
            self.dropped += 1;
        }
        self.kept.push_back(line);
    }

    fn finish(mut self) -> Vec<String> {
        if !self.partial.is_empty() {
            self.end_line();
        }
        let dropped = match self.dropped {
            0 => None,
            dropped => Some(format!("… ({dropped} earlier lines are omitted)")),
        };
        dropped.into_iter().chain(self.kept).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::{os::unix::process::CommandExt, time::Instant};

    use super::*;

    async fn shell(script: &str, time_max: Duration) -> CommandResult {
        run("/bin/sh", &["-c".to_owned(), script.to_owned()], time_max).await
    }

    const LONG: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn the_output_is_kept_with_the_exit_status() {
        let result = shell("echo one; echo two >&2; exit 3", LONG).await;
        assert_eq!(result.ended, Err("/bin/sh ended with exit status: 3".to_owned()));
        assert_eq!(result.explained(), Err("/bin/sh ended with exit status: 3: two".to_owned()));
        let mut output = result.output;
        output.sort();
        assert_eq!(output, ["one", "two"]);
    }

    #[tokio::test]
    async fn a_failure_is_explained_by_the_end_of_standard_error() {
        let explained = async |script: &str| shell(script, LONG).await.explained().unwrap_err();
        let why = explained("seq 1 7 >&2; echo >&2; echo done; exit 1").await;
        assert_eq!(why, "/bin/sh ended with exit status: 1: 3; 4; 5; 6; 7");
        assert_eq!(explained("echo no room; exit 1").await, "/bin/sh ended with exit status: 1: no room");
        assert_eq!(explained("exit 1").await, "/bin/sh ended with exit status: 1");
    }

    #[tokio::test]
    async fn long_output_is_cut_and_marked() {
        let result = shell("seq 1 1000; printf %9999d 1", LONG).await;
        assert_eq!(result.ended, Ok(()));
        assert_eq!(result.output.len(), OUTPUT_LINES_MAX + 1);
        assert_eq!(result.output[0], "… (937 earlier lines are omitted)");
        assert_eq!(result.output[OUTPUT_LINES_MAX - 1], "1000");
        let last = &result.output[OUTPUT_LINES_MAX];
        assert!(last.ends_with(" … (cut off)") && last.len() < OUTPUT_LINE_BYTES_MAX + 32, "{last}");
    }

    #[tokio::test]
    async fn a_program_that_hangs_is_killed_with_its_children() {
        let directory = tempfile::tempdir().unwrap();
        let pid = directory.path().join("pid");
        let script = format!("trap '' TERM; sleep 1000 & echo $! > {}; wait; sleep 1000", pid.display());
        let mut time_max = Duration::from_millis(500);
        let child = loop {
            let result = shell(&script, time_max).await;
            assert_eq!(result.ended, Err(format!("/bin/sh did not end within {time_max:?} and was killed")));
            let child = std::fs::read_to_string(&pid).unwrap_or_default();
            if !child.is_empty() {
                break child;
            }
            // The script was killed before it had written the file.
            time_max *= 2;
            assert!(time_max < LONG, "the script starts no child");
        };
        let gone = || {
            let stat = std::fs::read_to_string(format!("/proc/{}/stat", child.trim())).unwrap_or_default();
            stat.is_empty() || stat.contains(") Z ")
        };
        let start = Instant::now();
        while !gone() && start.elapsed() < LONG {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert!(gone(), "the child of the script still runs");
    }

    #[tokio::test]
    async fn a_program_of_a_killed_sidecar_is_ended_before_the_next_one() {
        let directory = tempfile::tempdir().unwrap();
        let note = directory.path().join("hook.json");
        // As after SIGKILL, nobody ends this one.
        let mut left = std::process::Command::new("sleep").arg("1000").process_group(0).spawn().unwrap();
        let noted = Noted::of(Pid::from_raw(left.id().cast_signed()).unwrap()).unwrap();
        let other = Noted { started: noted.started + 1, ..noted };
        for (noted, is_left) in [(other, true), (noted, false)] {
            atomic_file::write_json(directory.path(), &note, &noted).unwrap();
            // The program runs before it is noted.
            let script = format!("until grep -q '\"group\":'$$ {}; do sleep 0.01; done", note.display());
            let ended =
                run_noted_with_fault(&note, "/bin/sh", &["-c".to_owned(), script], LONG).await.0.ended;
            assert_eq!(ended, Ok(()));
            assert_eq!(left.try_wait().unwrap().is_none(), is_left);
            assert!(!note.exists());
        }
    }

    #[tokio::test]
    async fn a_process_left_behind_is_not_waited_for() {
        let result = shell("sleep 5 & echo started", LONG).await;
        assert_eq!((result.ended, result.output), (Ok(()), vec!["started".to_owned()]));
    }

    #[tokio::test]
    async fn a_missing_program_is_named() {
        let result = run("/nowhere/redis-upgrade", &[], LONG).await;
        let why = result.ended.unwrap_err();
        assert!(why.starts_with("cannot run /nowhere/redis-upgrade: No such file"), "{why}");
    }

    #[test]
    fn the_note_of_a_running_program_keeps_its_form() {
        let stored = r#"{"group":4242,"started":1234567}"#;
        let noted: Noted = serde_json::from_str(stored).unwrap();
        assert_eq!(noted, Noted { group: 4242, started: 1_234_567 });
        assert_eq!(serde_json::to_string(&noted).unwrap(), stored);
    }

    #[tokio::test]
    async fn the_kind_of_a_failure_does_not_depend_on_the_output() {
        for (script, time_max, fault) in [
            ("true", LONG, None),
            ("echo cannot run x; exit 1", LONG, Some(Fault::Failed)),
            ("sleep 60", Duration::from_millis(10), Some(Fault::TimedOut)),
        ] {
            let arguments = ["-c".to_owned(), script.to_owned()];
            assert_eq!(run_with("sh", &arguments, &[], &|| time_max, None).await.1, fault, "{script}");
        }
        assert_eq!(run_with("/nowhere/hook", &[], &[], &|| LONG, None).await.1, Some(Fault::NotStarted));
    }
}
