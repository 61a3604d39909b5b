//! Stops a server and restarts it the same way it was originally started, either through its systemd unit or directly.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{Read, Seek},
    net::IpAddr,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use rustix::process::{self, Resource, Rlimit, WaitOptions};
use segue_base::accounts::user_name;
use serde::{Deserialize, Serialize};

use crate::{
    account::Account,
    command::tail,
    process::{Process, is_listened_at},
    properties::ProcessAttributes,
    systemd::Unit,
};

/// Everything needed to restart a server process the way it was started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub account: Account,
    pub unit: Option<Unit>,
    /// The TCP port that the server listens on, used to find its process.
    pub port: u16,
    /// The addresses on which it has that port, since another process may have it on others. Empty in records before 0.6.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ips: Vec<IpAddr>,
    /// The file that the server's standard output is redirected to.
    output: Option<PathBuf>,
    environment: BTreeMap<String, String>,
    files_max: Option<u64>,
    /// The process attributes to restore on restart. `None` under a systemd unit, because systemd sets them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub properties: Option<ProcessAttributes>,
}

/// A handle to a server that is starting up.
pub enum Launch {
    Unit(Unit),
    /// The server was spawned directly. The file captures its standard error.
    Direct(File),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaunchState {
    Starting,
    Started,
    Exited,
}

impl Service {
    /// Captures what is needed to restart `process`, which listens on `port`.
    ///
    /// # Errors
    /// The process has exited.
    pub fn of(process: Process, port: u16) -> Result<Self> {
        let account = process.account()?;
        let unit = Unit::of(process);
        let output = process.link("fd/1").filter(|file| file.is_file());
        Ok(Self {
            properties: unit.is_none().then(|| ProcessAttributes::of(process)),
            account,
            unit,
            port,
            ips: process.bound_ips(port),
            output,
            environment: process.environment(),
            files_max: process.files_max(),
        })
    }

    /// Finds the process that is listening at the server's addresses now.
    #[must_use]
    pub fn process(&self) -> Option<Process> {
        Process::listening_at(&self.ips, self.port)
    }

    #[must_use]
    pub fn is_listening(&self) -> bool {
        is_listened_at(&self.ips, self.port)
    }

    /// Checks that the current process is allowed to stop and start the service.
    ///
    /// # Errors
    /// The current user lacks the necessary privileges.
    pub fn check_rights(&self) -> Result<()> {
        let Self { account, unit, .. } = self;
        let own = Account::own().uid;
        let remedy = "run the sidecar with segue.service and segue-host.socket (segue init --systemd)";
        if let Some(Unit(name)) = &unit {
            ensure!(own == 0, "the server runs under the unit {name}, which only root can restart: {remedy}");
        }
        ensure!(
            own == 0 || own == account.uid,
            "the server runs as {}: run the sidecar as that user",
            user_name(account.uid)
        );
        Ok(())
    }

    /// Sets this process's open file limit to the server's. A server spawned from here inherits that limit and derives settings
    /// from it.
    pub fn adopt_limits(&self) {
        if let Some(max) = self.files_max {
            let _denied =
                process::setrlimit(Resource::Nofile, Rlimit { current: Some(max), maximum: Some(max) });
        }
    }

    /// Keeps systemd from interfering with a shutdown.
    ///
    /// # Errors
    /// The unit's drop-in can't be written.
    pub fn expect_stop(&self) -> Result<()> {
        match &self.unit {
            Some(unit) if unit.staged().is_none() => unit.relax(&[]),
            _ => Ok(()),
        }
    }

    /// Initiates a shutdown of the service without waiting for it to complete.
    ///
    /// # Errors
    /// systemd rejects the request, or the process can't be signaled.
    pub fn request_stop(&self, process: Option<Process>) -> Result<()> {
        self.expect_stop()?;
        match &self.unit {
            Some(unit) => unit.control(&["stop", "--no-block"]),
            None => process.map_or(Ok(()), Process::terminate),
        }
    }

    /// Returns whether the process has exited and its unit, if any, has finished stopping.
    ///
    /// # Errors
    /// systemd can't be queried.
    pub fn has_stopped(&self, process: Option<Process>) -> Result<bool> {
        match &self.unit {
            _ if process.is_some_and(Process::runs) => Ok(false),
            Some(unit) => Ok(!unit.is_stopping()?),
            None => Ok(true),
        }
    }

    /// Starts the service without waiting for it to come up. A systemd unit defines its own command line, so only the extra
    /// arguments in `more` apply in that case.
    ///
    /// # Errors
    /// The service can't be started.
    pub fn launch(&self, program: &Path, arguments: &[&Path], more: &[&str], cwd: &Path) -> Result<Launch> {
        if let Some(unit) = &self.unit {
            unit.relax(more)?;
            unit.allow_start()?;
            let _not_failed = unit.control(&["reset-failed"]);
            return unit.control(&["start", "--no-block"]).map(|()| Launch::Unit(unit.clone()));
        }
        // A daemon becomes a child of this process when its parent exits, so that its own exit is noticed too.
        process::set_child_subreaper(Some(process::getpid()))?;
        let errors = tempfile::tempfile()?;
        let mut command = Command::new(program);
        command.args(arguments).args(more).current_dir(cwd).process_group(0);
        if !self.environment.is_empty() {
            command.env_clear().envs(&self.environment);
        }
        command.stdin(Stdio::null()).stderr(errors.try_clone()?);
        let mut spawn = || {
            self.account.run(|| {
                let output =
                    self.output.as_ref().and_then(|file| fs::File::options().append(true).open(file).ok());
                let spawned = command.stdout(output.map_or_else(Stdio::null, Stdio::from)).spawn();
                spawned.map(drop).with_context(|| format!("cannot run {}", program.display()))
            })
        };
        match &self.properties {
            Some(properties) => properties.pass_on(spawn)?,
            None => spawn()?,
        }
        Ok(Launch::Direct(errors))
    }

    /// Returns the file that captures the server's standard output, which is where it logs if no log file is configured.
    #[must_use]
    pub fn output(&self) -> Option<&Path> {
        self.output.as_deref()
    }
}

impl Launch {
    /// Returns whether the server is still starting, has started or has exited. Without a systemd unit, the process counts as
    /// started as long as it is running.
    ///
    /// # Errors
    /// systemd can't be queried.
    pub fn state(&self) -> Result<LaunchState> {
        let Self::Unit(unit) = self else {
            loop {
                match process::wait(WaitOptions::NOHANG) {
                    Ok(Some(_)) => {}
                    Ok(None) => return Ok(LaunchState::Started),
                    Err(_) => return Ok(LaunchState::Exited),
                }
            }
        };
        let shown = crate::systemd::systemctl(&["show", "--property=SubState,Job,NRestarts", "--", &unit.0])?;
        let has = |line: &str| shown.lines().any(|own| own == line);
        let has_restarted =
            shown.contains("SubState=auto-restart") || shown.contains("NRestarts=") && !has("NRestarts=0");
        if has("SubState=running") {
            return Ok(LaunchState::Started);
        }
        let has_job = !has("Job=") && !has("Job=0");
        Ok(if has_job && !has_restarted { LaunchState::Starting } else { LaunchState::Exited })
    }

    /// Cleans up after a failed launch, and returns the last lines of the process's standard error or systemd journal.
    #[must_use]
    pub fn abandon(self) -> String {
        match self {
            Self::Unit(unit) => {
                let _stays_failed = unit.control(&["stop"]).and_then(|()| unit.restore());
                unit.journal()
            }
            Self::Direct(mut errors) => {
                let mut text = Vec::new();
                let _unreadable = errors.rewind().and_then(|()| errors.take(1 << 20).read_to_end(&mut text));
                tail(&String::from_utf8_lossy(&text))
            }
        }
    }
}
