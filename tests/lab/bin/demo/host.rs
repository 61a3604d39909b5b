//! The host of a node: the store's programs, its data, and the hooks that stop, install and start it.
//!
//! The sidecar's hooks run this program again, as `demo hook …`. On a real host, they would call the service manager
//! and the package manager.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use rustix::process::{Pid, Signal, kill_process};
use segue_lab::child::wait_for;
use segue_lab::client;
use segue_lab::stores::Store;

const START_TIME_MAX: Duration = Duration::from_secs(20);
const STOP_TIME_MAX: Duration = Duration::from_secs(20);
const LOG_TAIL_LINES: usize = 12;

#[derive(Args)]
pub struct HookArguments {
    /// The folder of the node.
    #[arg(long)]
    folder: PathBuf,
    #[command(subcommand)]
    hook: Hook,
}

#[derive(Subcommand)]
enum Hook {
    Stop,
    Install { release: String },
    Start { master: Option<String> },
    SetAside { data: String },
}

/// Carries out a hook. Every hook may run more than once.
pub fn run(arguments: &HookArguments) -> Result<()> {
    let host = Host { folder: arguments.folder.clone() };
    match &arguments.hook {
        Hook::Stop => host.stop(),
        Hook::Install { release } => {
            host.install(release)?;
            println!("{release} is installed");
            Ok(())
        }
        Hook::Start { master } => host.start(master.as_deref()),
        Hook::SetAside { data } => host.set_aside(data),
    }
}

pub struct Host {
    folder: PathBuf,
}

impl Host {
    /// Creates a host on which the first of these releases is installed and the others can be installed.
    pub fn create(folder: PathBuf, port: u16, stores: &[(&str, &Store)]) -> Result<Self> {
        fs::create_dir_all(folder.join("data"))?;
        fs::create_dir_all(folder.join("programs"))?;
        fs::write(folder.join("port"), port.to_string())?;
        for (release, store) in stores {
            fs::write(folder.join("programs").join(release), store.server.as_os_str().as_encoded_bytes())?;
        }
        let host = Self { folder };
        host.install(stores.first().context("no store")?.0)?;
        Ok(host)
    }

    /// Lets the store announce this port from its next start on. Sentinels, replicas and clients then reach it through its sidecar.
    pub fn announce(&self, link: u16) -> Result<()> {
        Ok(fs::write(self.folder.join("link"), link.to_string())?)
    }

    /// Adds options to the command line of the store.
    pub fn set_options(&self, options: &str) -> Result<()> {
        Ok(fs::write(self.folder.join("options"), options)?)
    }

    /// Returns the command line of a hook, as a list in TOML and JSON.
    pub fn hook(folder: &Path, program: &Path, words: &[&str]) -> String {
        let folder = folder.display().to_string();
        let program = program.display().to_string();
        let all = [&program, "hook", "--folder", &folder].into_iter().chain(words.iter().copied());
        format!("[{}]", all.map(|word| format!("{word:?}")).collect::<Vec<_>>().join(", "))
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    fn port(&self) -> Result<u16> {
        Ok(self.read("port")?.parse()?)
    }

    fn install(&self, release: &str) -> Result<()> {
        let program = self.read(&format!("programs/{release}"))?;
        fs::write(self.folder.join("installed"), program)?;
        Ok(())
    }

    pub fn start(&self, master: Option<&str>) -> Result<()> {
        if self.running()?.is_some() {
            println!("the store runs already");
            return Ok(());
        }
        let port = self.port()?;
        let output = File::options().create(true).append(true).open(self.folder.join("output"))?;
        let mut command = Command::new(self.read("installed")?);
        command.args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--repl-diskless-sync-delay", "0"]);
        command.args(["--dir", &self.path("data")?, "--logfile", &self.path("log")?, "--save", "3600 1"]);
        command.args(self.read("options").unwrap_or_default().split_whitespace());
        if let Ok(link) = self.read("link") {
            command.args(["--replica-announce-ip", "127.0.0.1", "--replica-announce-port", &link]);
        }
        if let Some((host, port)) = master.and_then(|master| master.rsplit_once(':')) {
            command.args(["--replicaof", host, port]);
        }
        // The store must outlive this process.
        command.process_group(0).stdin(Stdio::null()).stderr(output.try_clone()?).stdout(output);
        let mut child = command.spawn()?;
        fs::write(self.folder.join("pid"), child.id().to_string())?;
        let answers = wait_for(START_TIME_MAX, || {
            if let Some(status) = child.try_wait()? {
                bail!("the store ended at once, {status}\n{}", self.log_tail());
            }
            Ok(client::connect(port).ok().map(drop))
        })?;
        answers.with_context(|| format!("the store does not answer\n{}", self.log_tail()))
    }

    /// Stops the store with SIGTERM, as a service manager does. The store saves its data.
    pub fn stop(&self) -> Result<()> {
        let Some(pid) = self.running()? else { return Ok(()) };
        kill_process(pid, Signal::TERM)?;
        let gone = wait_for(STOP_TIME_MAX, || Ok(self.running()?.is_none().then_some(())))?;
        gone.with_context(|| format!("the store has not ended {STOP_TIME_MAX:?} after SIGTERM"))
    }

    /// Moves the data away before a rollback, because Redis 6.0 can't read what 8.0 wrote. With `data = "keep"` the
    /// data stay.
    fn set_aside(&self, data: &str) -> Result<()> {
        if data == "keep" {
            println!("the data are kept");
            return Ok(());
        }
        let aside = self.folder.join("aside");
        fs::create_dir_all(&aside)?;
        for file in fs::read_dir(self.folder.join("data"))? {
            let file = file?;
            // A node of a cluster keeps its ID.
            if file.file_name() == "nodes.conf" {
                continue;
            }
            fs::rename(file.path(), aside.join(file.file_name()))?;
        }
        Ok(())
    }

    /// Returns the process of the store if it runs. A process that has ended but was not waited for has no command
    /// line.
    fn running(&self) -> Result<Option<Pid>> {
        let Ok(pid) = self.read("pid") else { return Ok(None) };
        let command = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let is_ours = String::from_utf8_lossy(&command).contains(&self.port()?.to_string());
        Ok(Pid::from_raw(pid.parse()?).filter(|_| is_ours))
    }

    pub fn log_tail(&self) -> String {
        let text = fs::read(self.folder.join("log")).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().collect();
        lines.get(lines.len().saturating_sub(LOG_TAIL_LINES)..).unwrap_or_default().join("\n")
    }

    fn read(&self, file: &str) -> Result<String> {
        fs::read_to_string(self.folder.join(file))
            .with_context(|| format!("{}: {file}", self.folder.display()))
    }

    fn path(&self, name: &str) -> Result<String> {
        let path = self.folder.join(name);
        Ok(path.to_str().context("the folder's path is not valid UTF-8")?.to_owned())
    }
}
