//! Runs a `segue` sidecar on loopback, and wraps its admin API.

use std::env;
use std::fmt::Display;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::child::{ChildProcess, Frozen, Memory, wait_for};

/// Timeout for the sidecar to start and return 200 from `/readyz`.
pub const READY_TIME_MAX: Duration = Duration::from_secs(60);
/// The message that a sidecar logs once it has been replaced and has closed its server-to-server links.
const SERVES_CLIENTS: &str = "serving the connected clients";
const REQUEST_TIME_MAX: Duration = Duration::from_secs(30);

/// Returns the path of the `segue` binary that cargo built along with the running test, example or benchmark.
#[must_use]
pub fn binary() -> &'static str {
    static BINARY: LazyLock<String> = LazyLock::new(|| {
        let running = env::current_exe().unwrap_or_default();
        // Cargo keeps this lock in a profile's directory, beside the binaries. Tests and examples are at various depths below it.
        let profile = running.ancestors().find(|directory| directory.join(".cargo-lock").is_file());
        let binary = profile.map_or_else(|| running.with_file_name("segue"), |profile| profile.join("segue"));
        binary.display().to_string()
    });
    &BINARY
}

/// The text of a config file, built table by table.
#[derive(Clone, Debug)]
#[must_use]
pub struct Config(pub String);

impl Config {
    /// Starts a config with a `[node]` table for a Redis server.
    pub fn node(id: &str, store: impl Display) -> Self {
        Self(format!("[node]\nid = \"{id}\"\nprotocol = \"redis\"\nstore = \"{store}\"\n"))
    }

    pub fn peer(self, id: &str, store: impl Display) -> Self {
        self.lines("[[peer]]").set("id", id).set("store", store)
    }

    /// Adds a link that listens on loopback.
    pub fn link(self, port: u16, to: &str) -> Self {
        self.lines("[[link]]").set("listen", format!("127.0.0.1:{port}")).set("to", to)
    }

    /// Adds a key with a string value to the last table.
    pub fn set(self, key: &str, value: impl Display) -> Self {
        self.lines(format!("{key} = \"{value}\""))
    }

    /// Appends raw lines, which can be keys for the last table or new tables.
    pub fn lines(self, lines: impl Display) -> Self {
        Self(format!("{}{lines}\n", self.0))
    }

    /// Adds `[admin]` and `[metrics]` on free ports, and returns the text.
    pub fn finish(self) -> Result<String> {
        let listen = |port| format!("listen = \"127.0.0.1:{port}\"");
        let [admin, metrics] = crate::port::free_ports()?.map(listen);
        Ok(self.lines("[admin]").lines(admin).lines("[metrics]").lines(metrics).0)
    }

    /// Finishes the config, and uses it to start the sidecar from the current build.
    pub fn start(self) -> Result<Sidecar> {
        Sidecar::start(Path::new(binary()), &self.finish()?)
    }
}

/// A running sidecar. Dropping it stops the sidecar and deletes its directory.
#[derive(Debug)]
pub struct Sidecar {
    binary: Mutex<PathBuf>,
    /// The sidecar process. Declared before `folder`, so that it exits before the directory is removed.
    child: Mutex<ChildProcess>,
    folder: TempDir,
    admin: String,
    metrics: Option<String>,
    agent: ureq::Agent,
}

impl Sidecar {
    /// Writes the config to a temporary directory, starts `segue run --config FILE` and waits until it is ready.
    ///
    /// # Errors
    /// The config has no `[admin] listen`, or the sidecar exits or isn't ready within [`READY_TIME_MAX`]. The error includes the
    /// last lines of its log.
    pub fn start(binary: &Path, config: &str) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("segue-sidecar-").tempdir()?;
        fs::write(folder.path().join("segue.toml"), config)?;
        Self::launch(binary, folder)
    }

    fn launch(binary: &Path, folder: TempDir) -> Result<Self> {
        let config = fs::read_to_string(folder.path().join("segue.toml"))?;
        let admin = listen_address(&config, "admin").context("the config has no [admin] listen")?;
        let agent = agent();
        let child = launch(binary, folder.path(), &admin, &agent)?;
        let metrics = listen_address(&config, "metrics");
        Ok(Self { binary: binary.to_owned().into(), folder, admin, metrics, agent, child: child.into() })
    }

    /// Starts a sidecar from a copy of the files that `segue init` wrote to the directory `written`.
    pub fn start_from(binary: &Path, written: &Path) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("segue-sidecar-").tempdir()?;
        for file in fs::read_dir(written)? {
            let file = file?;
            fs::copy(file.path(), folder.path().join(file.file_name()))?;
        }
        Self::launch(binary, folder)
    }

    /// Sends `GET /v1/status`.
    ///
    /// # Errors
    /// The admin API doesn't return JSON.
    pub fn status(&self) -> Result<Value> {
        self.get_json("/v1/status")
    }

    /// Returns the address of the admin API.
    #[must_use]
    pub fn admin(&self) -> &str {
        &self.admin
    }

    /// # Errors
    /// The config has no `[metrics]`.
    pub fn metrics_port(&self) -> Result<u16> {
        Ok(self
            .metrics
            .as_ref()
            .and_then(|address| address.rsplit(':').next())
            .context("no metrics")?
            .parse()?)
    }

    /// Sends `GET /v1/losses`.
    pub fn losses(&self) -> Result<Value> {
        self.get_json("/v1/losses")
    }

    /// Sends `GET /v1/translation`.
    pub fn translation(&self) -> Result<Value> {
        self.get_json("/v1/translation")
    }

    /// Sends `GET /v1/upgrade`.
    pub fn upgrade(&self) -> Result<Value> {
        self.get_json("/v1/upgrade")
    }

    /// Sends `PUT /v1/translation`, and returns the HTTP status and the body, even if the change is refused.
    ///
    /// # Errors
    /// The admin API doesn't respond.
    pub fn put_translation(&self, change: &Value) -> Result<(u16, String)> {
        let url = format!("http://{}/v1/translation", self.admin);
        let request = self.agent.put(&url).header("content-type", "application/json");
        let mut response = request.send(change.to_string()).with_context(|| self.log_tail())?;
        Ok((response.status().as_u16(), response.body_mut().read_to_string()?))
    }

    /// Sends `GET /metrics`, and returns the response in the Prometheus text format.
    ///
    /// # Errors
    /// The config has no `[metrics]` table, or the endpoint doesn't respond.
    pub fn metrics(&self) -> Result<String> {
        let address = self.metrics.as_ref().ok_or_else(|| anyhow!("the config has no [metrics] listen"))?;
        get(&self.agent, &format!("http://{address}/metrics")).with_context(|| self.log_tail())
    }

    /// Returns the value of one sample, such as `segue_links` or `segue_losses_total{kind="functions"}`.
    pub fn metric(&self, sample: &str) -> Result<Option<f64>> {
        let text = self.metrics()?;
        let value = text.lines().find_map(|line| line.strip_prefix(sample)?.strip_prefix(' '));
        Ok(value.and_then(|value| value.trim().parse().ok()))
    }

    /// Returns the sidecar's stdout and stderr, including output from before any restarts.
    #[must_use]
    pub fn log_text(&self) -> String {
        crate::read_log(&self.folder.path().join("log"))
    }

    /// Returns the directory with the config and the log.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns a command that runs the current build of `segue` in the sidecar's directory, using the sidecar's config.
    #[must_use]
    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(binary());
        command.args(words).arg("--config").arg(self.folder().join("segue.toml")).current_dir(self.folder());
        command
    }

    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.lock().pid()
    }

    pub fn rss_bytes(&self) -> Result<Memory> {
        self.child.lock().memory()
    }

    pub fn is_running(&self) -> Result<bool> {
        Ok(self.child.lock().exited()?.is_none())
    }

    /// Stops the sidecar with SIGTERM, as a service manager would.
    pub fn stop(&self) -> Result<()> {
        self.child.lock().terminate().map(drop)
    }

    /// Kills the sidecar with SIGKILL.
    pub fn kill9(&self) -> Result<()> {
        self.child.lock().kill().map(drop)
    }

    /// Suspends the sidecar with SIGSTOP until the returned guard is dropped.
    pub fn freeze(&self) -> Result<Frozen> {
        Frozen::new(self.pid())
    }

    /// Restarts the sidecar with the same config and directory, stopping it first if it is still running.
    pub fn restart(&self) -> Result<()> {
        self.stop()?;
        *self.child.lock() = launch(&self.binary.lock(), self.folder.path(), &self.admin, &self.agent)?;
        Ok(())
    }

    /// Restarts the sidecar with a different `segue` binary, keeping its config and directory.
    pub fn replace(&self, binary: &Path) -> Result<()> {
        *self.binary.lock() = binary.to_owned();
        self.restart()
    }

    /// Starts another `segue` binary, which takes over the listening sockets from the running sidecar. The old process is then
    /// stopped, even if it is still serving clients.
    ///
    /// # Errors
    /// The new process exits or doesn't become ready, or the old process doesn't hand over within [`READY_TIME_MAX`].
    pub fn take_over(&self, binary: &Path) -> Result<()> {
        let replacements = || self.log_text().matches(SERVES_CLIENTS).count();
        let before = replacements();
        let mut successor = spawn(binary, self.folder.path(), &["--takeover"])?;
        let replaced = wait_for(READY_TIME_MAX, || {
            if let Some(status) = successor.exited()? {
                bail!("the successor ended, {status}\n{}", self.log_tail());
            }
            Ok((self.child.lock().exited()?.is_some() || replacements() > before).then_some(()))
        })?;
        replaced.with_context(|| format!("the replaced sidecar does not end\n{}", self.log_tail()))?;
        *self.binary.lock() = binary.to_owned();
        *self.child.lock() = successor;
        await_ready(&mut self.child.lock(), self.folder.path(), &self.admin, &self.agent)
    }

    /// Sends SIGUSR2 to make the sidecar start its successor. Returns once the old process only serves its existing client
    /// connections.
    pub fn replace_by_signal(&self) -> Result<Successor> {
        kill_process(Pid::from_raw(self.pid().cast_signed()).context("no process ID")?, Signal::USR2)?;
        let replaced =
            wait_for(READY_TIME_MAX, || Ok(self.log_text().contains(SERVES_CLIENTS).then_some(())))?;
        replaced
            .with_context(|| format!("the sidecar is not replaced after SIGUSR2\n{}", self.log_tail()))?;
        Successor::newest_of(self)
    }

    /// Stops the sidecar without deleting its config and log, and returns their directory.
    #[must_use]
    pub fn keep_folder(mut self) -> PathBuf {
        self.folder.disable_cleanup(true);
        self.folder.path().to_owned()
    }

    fn get_json(&self, path: &str) -> Result<Value> {
        let url = format!("http://{}{path}", self.admin);
        let text = get(&self.agent, &url).with_context(|| self.log_tail())?;
        serde_json::from_str(&text).with_context(|| format!("{path} is not JSON: {text}"))
    }

    fn log_tail(&self) -> String {
        log_tail(self.folder.path())
    }
}

/// A sidecar started by the process that it replaced. Only its process ID is known, which is read from the log.
#[derive(Debug)]
pub struct Successor {
    pub pid: i32,
}

impl Successor {
    /// # Errors
    /// The log doesn't mention a successor.
    pub fn newest_of(sidecar: &Sidecar) -> Result<Self> {
        let log = sidecar.log_text();
        let line =
            log.lines().rfind(|line| line.contains("handed over")).context("the log names no successor")?;
        let pid = line.split("successor=").nth(1).and_then(|rest| rest.split_whitespace().next());
        Ok(Self { pid: pid.context("the log line has no process ID of the successor")?.parse()? })
    }
}

impl Drop for Successor {
    fn drop(&mut self) {
        // In a chain of successors, all but the newest have ended, and their IDs may belong to other processes.
        let is_successor = fs::read(format!("/proc/{}/cmdline", self.pid)).unwrap_or_default();
        let is_successor = is_successor.windows(10).any(|window| window == b"--takeover");
        if let (true, Some(pid)) = (is_successor, Pid::from_raw(self.pid)) {
            let _ = kill_process(pid, Signal::TERM);
        }
    }
}

fn launch(binary: &Path, folder: &Path, admin: &str, agent: &ureq::Agent) -> Result<ChildProcess> {
    let mut child = spawn(binary, folder, &[])?;
    await_ready(&mut child, folder, admin, agent)?;
    Ok(child)
}

/// Returns the environment variables that the systemd unit sets, so that tests and benchmarks run sidecars as they are shipped.
fn service_environment() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = include_str!("../../config/systemd/segue.service")
        .lines()
        .filter_map(|line| line.strip_prefix("Environment="));
    lines.flat_map(str::split_whitespace).filter_map(|variable| variable.split_once('='))
}

fn spawn(binary: &Path, folder: &Path, options: &[&str]) -> Result<ChildProcess> {
    let output = File::options().create(true).append(true).open(folder.join("log"))?;
    let mut command = Command::new(binary);
    command.arg("run").args(options).arg("--config").arg(folder.join("segue.toml"));
    command.envs(service_environment());
    // A relative path in the config must not lead into the work tree.
    command.current_dir(folder).stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
    ChildProcess::spawn(&mut command)
}

fn await_ready(child: &mut ChildProcess, folder: &Path, admin: &str, agent: &ureq::Agent) -> Result<()> {
    let ready = wait_for(READY_TIME_MAX, || {
        if let Some(status) = child.exited()? {
            bail!("the sidecar ended at once, {status}\n{}", log_tail(folder));
        }
        Ok(get(agent, &format!("http://{admin}/readyz")).ok().map(drop))
    })?;
    ready.ok_or_else(|| {
        anyhow!("the sidecar is not ready after {} s\n{}", READY_TIME_MAX.as_secs(), log_tail(folder))
    })
}

fn agent() -> ureq::Agent {
    let config = ureq::Agent::config_builder().timeout_global(Some(REQUEST_TIME_MAX));
    // The body of a refusal contains its reason, so the HTTP client must return it like any other answer.
    config.http_status_as_error(false).proxy(None).build().into()
}

fn get(agent: &ureq::Agent, url: &str) -> Result<String> {
    let mut response = agent.get(url).call().with_context(|| format!("{url} does not answer"))?;
    let text = response.body_mut().read_to_string()?;
    if !response.status().is_success() {
        bail!("{url} answered {}: {text}", response.status());
    }
    Ok(text)
}

/// Returns the `listen` address from the given config table. The table header and the key must each start a line, as they do in the
/// test configs.
fn listen_address(config: &str, table: &str) -> Option<String> {
    let header = format!("[{table}]");
    let after = config.lines().map(str::trim).skip_while(|line| *line != header).skip(1);
    let line = after.take_while(|line| !line.starts_with('[')).find(|line| line.starts_with("listen"))?;
    line.split('"').nth(1).map(str::to_owned)
}

fn log_tail(folder: &Path) -> String {
    format!("end of the sidecar's log:\n{}", crate::tail(&crate::read_log(&folder.join("log"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_is_read_from_its_own_table() {
        let config =
            "[[link]]\nlisten = \"a\"\n[admin]\n# x\nlisten = \"b\" # y\n[metrics]\nlisten=\"c\"\n[e]\n";
        assert_eq!(listen_address(config, "admin").as_deref(), Some("b"));
        assert_eq!(listen_address(config, "metrics").as_deref(), Some("c"));
        assert_eq!(listen_address(config, "e"), None);
    }
}
