//! Stops a server and starts it again in the way that it was started: by its unit, or directly.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{Read, Seek},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use rustix::process::{self, Resource, Rlimit, WaitOptions};
use segue_base::accounts::user_name;
use serde::{Deserialize, Serialize};

use crate::{account::Account, command::tail, process::Process, properties::Properties, systemd::Unit};

/// What a process needs to start again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub account: Account,
    pub unit: Option<Unit>,
    /// The TCP port by which its process is found.
    pub port: u16,
    /// The file that its standard output goes to.
    output: Option<PathBuf>,
    environment: BTreeMap<String, String>,
    files_max: Option<u64>,
    /// Absent under a unit, which sets them itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub properties: Option<Properties>,
}

/// A start that is under way.
pub enum Launch {
    Unit(Unit),
    /// The file has the standard error of the process.
    Direct(File),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaunchState {
    Starting,
    Started,
    Exited,
}

impl Service {
    /// Describes a process that listens on this port.
    ///
    /// # Errors
    /// The process has exited.
    pub fn of(process: Process, port: u16) -> Result<Self> {
        let account = process.account()?;
        let unit = Unit::of(process);
        let output = process.link("fd/1").filter(|file| file.is_file());
        Ok(Self {
            properties: unit.is_none().then(|| Properties::of(process)),
            account,
            unit,
            port,
            output,
            environment: process.environment(),
            files_max: process.files_max(),
        })
    }

    /// Checks that this process may stop and start the service.
    ///
    /// # Errors
    /// It lacks the rights.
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

    /// Gives this process the server's limit of open files, which a server that it starts inherits and derives settings from.
    pub fn adopt_limits(&self) {
        if let Some(max) = self.files_max {
            let _denied =
                process::setrlimit(Resource::Nofile, Rlimit { current: Some(max), maximum: Some(max) });
        }
    }

    /// Asks the service to stop, without waiting for it.
    ///
    /// # Errors
    /// The request is refused.
    pub fn request_stop(&self, process: Option<Process>) -> Result<()> {
        match &self.unit {
            Some(unit) => unit.relax(&[]).and_then(|()| unit.control(&["stop", "--no-block"])),
            None => process.map_or(Ok(()), Process::terminate),
        }
    }

    /// Returns whether the process has exited, and its unit has finished stopping.
    ///
    /// # Errors
    /// systemd doesn't answer.
    pub fn has_stopped(&self, process: Option<Process>) -> Result<bool> {
        match &self.unit {
            _ if process.is_some_and(Process::runs) => Ok(false),
            Some(unit) => Ok(unit.property("ActiveState")? != "deactivating"),
            None => Ok(true),
        }
    }

    /// Starts the service without waiting for it. A unit has its own command line, so only `more` applies to it.
    ///
    /// # Errors
    /// It can't be started.
    pub fn launch(&self, program: &Path, arguments: &[&Path], more: &[&str], cwd: &Path) -> Result<Launch> {
        if let Some(unit) = &self.unit {
            unit.relax(more)?;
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

    /// Returns the file that a server without a log file writes to.
    #[must_use]
    pub fn output(&self) -> Option<&Path> {
        self.output.as_deref()
    }
}

impl Launch {
    /// Returns how far the start has come. Without a unit, a process counts as started for as long as it runs.
    ///
    /// # Errors
    /// systemd doesn't answer.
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
        Ok(match has("SubState=running") {
            true => LaunchState::Started,
            false if has_restarted || has("Job=") || has("Job=0") => LaunchState::Exited,
            false => LaunchState::Starting,
        })
    }

    /// Gives up a failed start, and returns the end of what the process has written outside its log.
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
