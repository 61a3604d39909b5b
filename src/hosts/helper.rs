//! The protocol between a sidecar and `segue host`, the helper process that executes one step on its host.
//!
//! The sidecar sends a [`Request`] as a single line of JSON and reads [`Event`]s back. It cancels the step by closing the
//! connection. A request never specifies a file, binary or command, because the helper may run as root. The helper takes those
//! from its own config file and from the running server.

use std::{
    fmt::Display,
    io::{self, BufRead, Read, Write},
    path::PathBuf,
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use segue_api::assessment::Reading;
use segue_config::host::Host;
use segue_store::{
    failure::{AlignMode, Alignment, KeepScope, MemoryLimit, PolledFiles, StoredData},
    health::LoggedEnd,
    upkeep::{Activity, KeyCount},
};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader},
    net::UnixStream,
    process::Command,
};

use crate::connections::Connection;

/// The state directory of `segue-host@.service`. It is separate because root must not read files that the sidecar's user
/// controls.
pub const ROOT_STATE_DIR: &str = "/var/lib/segue-host";
/// Starts a line of a step's output that the operator must see, whereas other lines may only be recorded.
pub const WARNING: &str = "warning: ";
/// Maximum size of a request.
const REQUEST_BYTES_MAX: u64 = 64 << 10;
/// Minimum interval for polling a condition that a step is waiting for. [`POLL_PERIOD_MAX`] is the maximum.
const POLL_PERIOD_MIN: Duration = Duration::from_millis(20);
const POLL_PERIOD_MAX: Duration = Duration::from_millis(500);
const NO_RESULT: &str =
    "segue host exited without a result: see the log of the sidecar or of segue-host@.service";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    pub task: Task,
    /// The ID of the upgrade transaction, or 0 outside an upgrade, in which case nothing is recorded.
    pub transaction: u64,
    /// The release being upgraded from. Segue 0.3 doesn't send this field.
    #[serde(default)]
    pub from: Option<String>,
    /// The release being upgraded to.
    pub to: Option<String>,
    /// Whether the node is being rolled back to the old release.
    pub is_rollback: bool,
    /// Whether `segue upgrade abort` would withdraw that rollback, so that a message may offer it.
    #[serde(default)]
    pub is_abortable: bool,
    /// Address that the server replicates from once it starts. Absent for a master.
    pub master: Option<String>,
    /// Whether the sidecar has found no master that could give the server its data again, although it may start as a replica.
    #[serde(default)]
    pub is_only_copy: bool,
    /// Whether the sidecar knows that the snapshot has every write in the append-only files.
    #[serde(default)]
    pub has_final_save: bool,
    /// Whether a server without another copy of its data may lose what the next release can't hold.
    #[serde(default)]
    pub accepts_losses: bool,
    /// Whether such a server has served with its present release, and must not run short of memory with the next.
    #[serde(default)]
    pub needs_room: bool,
    /// Whether such a server is to be stopped even without proof that its files have every write.
    #[serde(default)]
    pub waives_proof: bool,
    /// Whether the operator accepts that such a server starts without some of its data.
    #[serde(default)]
    pub waives_data: bool,
    /// Whether the operator accepts that the disk may have no room for the snapshots.
    #[serde(default)]
    pub waives_disk: bool,
    /// Whether the operator accepts that the host may run short of memory.
    #[serde(default)]
    pub waives_memory: bool,
    /// Whether the upgrade began with sidecars that have no waivers, so that a message must not offer one.
    #[serde(default)]
    pub lacks_waivers: bool,
    /// Whether the operator accepts that the next release lacks a restriction of access.
    #[serde(default)]
    pub waives_access: bool,
    /// Whether the server may not have loaded all of its data, so that the files from before its restart must never be deleted.
    #[serde(default)]
    pub doubts_load: bool,
    /// Whether no failover manager may promote the server that is started, because its data may be outdated.
    #[serde(default)]
    pub bars_promotion: bool,
    /// The files that the server was using when the sidecar last saw it.
    #[serde(default)]
    pub polled: PolledFiles,
    /// The limit that it had then.
    #[serde(default)]
    pub memory_limit: Option<MemoryLimit>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Task {
    /// Verifies that both releases are available and start with the node's settings.
    Check,
    /// Saves a pre-upgrade snapshot.
    Snapshot,
    /// Verifies that the next release is still available and starts, without recording anything.
    CheckBuild,
    /// Reads the server's data, and reports what the next release would make of it.
    ReadData,
    /// Verifies that [`Self::Stop`] can prove that a master's files have every write.
    CheckOnlyCopy,
    /// Records the running server's configuration, and verifies that the next release starts with it.
    Examine,
    /// Has a master that restarts in place save a snapshot, if that is needed to verify that the next release can hold its data.
    ExamineContent,
    /// Makes the changes that can precede the stop, such as the installation of packages.
    Provide,
    /// The three tasks above in one. Only sidecars before 0.6 request this.
    Prepare,
    /// Undoes [`Self::Provide`] after a stop that was refused.
    Withdraw,
    /// Reports what the server's files hold.
    ExamineFiles,
    /// Reports how the server's process with this ID has ended.
    ExamineEnd(u64),
    /// Gives those files second names, because they may have writes that the master lacks.
    KeepNewerFiles(KeepScope),
    /// Kills a server that has failed, and that a stop would wait for.
    Kill,
    Stop,
    /// Makes the config files of a stopped master start it as a replica of nobody.
    Depose,
    SetAside,
    Install,
    /// Makes the config preserve the only copy across its next start, if a hook replaces [`Self::SetAside`].
    AlignConfig(AlignMode),
    Start,
    /// Completes what was put off until the server runs again, such as the restart of its Sentinels.
    Settle,
    /// Reports the server's TLS files, so that the sidecar can accept its clients.
    ShareKeys,
    /// Reports the process of one of the server's clients as a note.
    FindClient(Connection),
    /// Writes the role in [`Request::master`] to the config files, if the running server has that role.
    WriteRole,
    /// Makes the config files of a running master start it as a replica of [`Request::master`].
    WriteDemotion,
    /// Persists the server's current role to its config files, after a hand-over.
    PersistRole,
    /// Persists the server's role, and deletes the files that were kept for a rollback.
    Finish,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Event {
    Note(String),
    Activity(Activity),
    Read(Box<Reading>),
    /// A certificate, its key and the CA, in PEM.
    Keys([String; 3]),
    StoredData(StoredData),
    ProcessEnd(LoggedEnd),
    Aligned(Alignment),
    /// The directory that keeps files which may have newer writes than the master.
    NewerFiles(PathBuf),
    /// The keys of the only copy, which is about to be stopped.
    Counted(KeyCount),
    /// The directory that has the only copy's files as they were at its stop.
    Kept(PathBuf),
    Done,
    Failed(String),
}

impl Request {
    /// Creates a request that is not part of any upgrade.
    #[must_use]
    pub const fn outside_upgrade(task: Task, to: Option<String>) -> Self {
        Self {
            task,
            transaction: 0,
            from: None,
            to,
            is_rollback: false,
            is_abortable: false,
            master: None,
            is_only_copy: false,
            has_final_save: false,
            accepts_losses: false,
            needs_room: false,
            waives_proof: false,
            waives_data: false,
            waives_disk: false,
            waives_memory: false,
            lacks_waivers: false,
            waives_access: false,
            doubts_load: false,
            bars_promotion: false,
            polled: PolledFiles { used_log: None, snapshot: None, dir: None, at: None },
            memory_limit: None,
        }
    }

    /// Sends the request to a helper and waits for the result, passing notes and progress events to `report`.
    ///
    /// # Errors
    /// The helper can't be reached, or the task has failed.
    pub async fn send(&self, host: &Host, report: impl FnMut(Event)) -> Result<(), String> {
        let sent = async {
            if let Some(socket) = &host.socket {
                let remedy = "run systemctl enable --now segue-host.socket, and connect as root or segue";
                let connected = UnixStream::connect(socket).await;
                let mut stream = connected
                    .map_err(|error| anyhow!("cannot connect to {} ({error}): {remedy}", socket.display()))?;
                let (input, output) = stream.split();
                return self.exchange(input, output, report).await;
            }
            // This path leads to the running binary even after an update has replaced it.
            let mut command = Command::new("/proc/self/exe");
            command
                .arg0("segue")
                .args(["host", "--config"])
                .arg(&host.config_file)
                .env_remove("NOTIFY_SOCKET");
            let mut child = command
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .context("cannot run segue host")?;
            let (input, output) =
                child.stdout.take().zip(child.stdin.take()).context("segue host has no pipes")?;
            let result = self.exchange(input, output, report).await;
            child.wait().await?;
            result
        };
        sent.await.map_err(|error| format!("{error:#}"))
    }

    async fn exchange(
        &self,
        input: impl AsyncRead + Unpin,
        mut output: impl AsyncWrite + Unpin,
        mut report: impl FnMut(Event),
    ) -> Result<()> {
        // A helper that can't start explains that before it reads.
        let _closed = output.write_all(format!("{}\n", serde_json::to_string(self)?).as_bytes()).await;
        let mut lines = BufReader::new(input).lines();
        // If the helper never reads the request, its exit resets the connection.
        while let Some(line) = lines.next_line().await.context(NO_RESULT)? {
            match serde_json::from_str(&line) {
                Ok(Event::Done) => return Ok(()),
                Ok(Event::Failed(why)) => bail!(why),
                Ok(event) => report(event),
                // An event of a newer release.
                Err(_) => {}
            }
        }
        bail!(NO_RESULT)
    }
}

/// The helper's end of the connection, used to send events to the sidecar and to detect cancellation.
#[derive(Clone)]
pub struct Reporter {
    send: fn(&Event),
    is_abandoned: Arc<AtomicBool>,
    began_at: Instant,
}

impl Reporter {
    fn new(send: fn(&Event)) -> Self {
        Self { send, is_abandoned: Arc::default(), began_at: Instant::now() }
    }

    /// Creates a reporter that prints notes as plain text, for use when running as a hook.
    #[must_use]
    pub fn plain() -> Self {
        let send = |event: &Event| {
            if let Event::Note(note) = event {
                let _closed = writeln!(io::stdout(), "{note}");
            }
        };
        Self::new(send)
    }

    /// Reads the request from standard input. Also starts a new session and drops ambient capabilities, so that a server started
    /// by this process inherits neither from the sidecar.
    pub fn accept() -> (Self, Result<Request>) {
        let _is_leader = rustix::process::setsid();
        let _has_none = rustix::thread::clear_ambient_capability_set();
        let send = |event: &Event| {
            drop(writeln!(io::stdout(), "{}", serde_json::to_string(event).unwrap_or_default()))
        };
        let reporter = Self::new(send);
        let mut line = String::new();
        let read = io::stdin().lock().take(REQUEST_BYTES_MAX).read_line(&mut line);
        let is_abandoned = reporter.is_abandoned.clone();
        std::thread::spawn(move || {
            let _closed = io::copy(&mut io::stdin(), &mut io::sink());
            is_abandoned.store(true, Relaxed);
        });
        let request = read.map_err(anyhow::Error::from).and_then(|_| Ok(serde_json::from_str(&line)?));
        (reporter, request.context("the request can't be read"))
    }

    /// Returns a reporter for work that must be completed even if the sidecar cancels the step.
    #[must_use]
    pub fn uncancellable(&self) -> Self {
        Self::new(self.send)
    }

    pub fn note(&self, text: impl Into<String>) {
        (self.send)(&Event::Note(text.into()));
    }

    /// Adds a note that the operator must see.
    pub fn warn(&self, text: impl Display) {
        self.note(format!("{WARNING}{text}"));
    }

    pub fn activity(&self, activity: Option<Activity>) {
        activity.into_iter().for_each(|activity| (self.send)(&Event::Activity(activity)));
    }

    pub fn reading(&self, reading: Reading) {
        (self.send)(&Event::Read(Box::new(reading)));
    }

    pub fn stored_data(&self, data: StoredData) {
        (self.send)(&Event::StoredData(data));
    }

    pub fn process_end(&self, end: LoggedEnd) {
        (self.send)(&Event::ProcessEnd(end));
    }

    pub fn newer_files(&self, directory: PathBuf) {
        (self.send)(&Event::NewerFiles(directory));
    }

    pub fn aligned(&self, alignment: Alignment) {
        (self.send)(&Event::Aligned(alignment));
    }

    pub fn keys(&self, files: [String; 3]) {
        (self.send)(&Event::Keys(files));
    }

    pub fn counted(&self, count: KeyCount) {
        (self.send)(&Event::Counted(count));
    }

    pub fn kept(&self, dir: PathBuf) {
        (self.send)(&Event::Kept(dir));
    }

    pub fn finish(&self, result: Result<()>) {
        (self.send)(&result.map_or_else(|error| Event::Failed(format!("{error:#}")), |()| Event::Done));
    }

    /// Sleeps between two polls of a condition. The delay is 1% of the elapsed time, within fixed bounds, because polling
    /// competes with the server for CPU.
    ///
    /// # Errors
    /// The sidecar has cancelled the step.
    pub async fn pause(&self) -> Result<()> {
        tokio::time::sleep((self.began_at.elapsed() / 100).clamp(POLL_PERIOD_MIN, POLL_PERIOD_MAX)).await;
        self.check()
    }

    /// Checks that the step has not been cancelled.
    ///
    /// # Errors
    /// The sidecar has closed the connection.
    pub fn check(&self) -> Result<()> {
        ensure!(!self.is_abandoned.load(Relaxed), "the step was abandoned");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_helper_that_exits_before_it_reads_the_request_is_named_in_the_error() {
        let (mut sidecar, helper) = UnixStream::pair().unwrap();
        let (input, output) = sidecar.split();
        let request = Request::outside_upgrade(Task::Check, None);
        let exit = async move { helper.readable().await.unwrap() };
        let (result, ()) = tokio::join!(request.exchange(input, output, drop), exit);
        let error = format!("{:#}", result.unwrap_err());
        assert!(error.starts_with(NO_RESULT) && error.contains("reset"), "{error}");
    }
}
