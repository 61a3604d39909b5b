//! Controls the server's unit, and checks the running server.

use std::{
    collections::BTreeSet,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow, bail};
use segue_config::Credentials;
use segue_family_redis::{
    connection::{Connection, StoreError},
    files::{judge::written_at, path_of},
    fit::LoadingBar,
    info::Info,
    node::log_tail,
};
use segue_hosts::{process::Process, systemd::Unit};
use segue_ops::{Progress, init::tls};
use segue_store::driver::ConnectOptions;

use crate::{
    block_on,
    report::{Outcome, Report, counted},
    subject::Subject,
    trial::Loaded,
};
use segue_container::{Access, Environment, Given};

const POLL_PERIOD: Duration = Duration::from_millis(20);
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// The time after which a process that can't be queried counts as running. One that crashes on its files exits sooner, or reports that
/// it is loading.
const SETTLE_TIME: Duration = Duration::from_secs(5);

pub(crate) struct Service<'a> {
    subject: &'a Subject,
    access: Option<Access>,
}

/// A server that has loaded its data.
pub(crate) struct Running<'a> {
    service: &'a Service<'a>,
    process: Process,
    /// Its first answer, or why it can't be queried.
    info: Result<Info, StoreError>,
}

pub(crate) fn has_property(unit: &Unit, name: &str, value: &str) -> bool {
    unit.property(name).is_ok_and(|own| own == value)
}

pub(crate) fn has_failed(unit: &Unit) -> bool {
    let is_restarting =
        !has_property(unit, "NRestarts", "0") && has_property(unit, "ActiveState", "activating");
    is_restarting || !has_property(unit, "Result", "success")
}

impl<'a> Service<'a> {
    pub fn of(subject: &'a Subject, environment: Environment<'_>) -> Self {
        Self { subject, access: subject.command.access(Given::default(), environment).ok() }
    }

    /// Returns the server if it is running. Fails if another one uses its files.
    pub fn running(&self, progress: &Progress) -> Result<Option<Running<'_>>> {
        let process = match &self.subject.unit {
            Some(unit) => main_process(unit),
            None => self.subject.users().into_iter().next(),
        };
        if let Some(process) = process {
            // A unit that keeps crashing is between two attempts once this process has exited.
            return self.await_loaded(process, progress);
        }
        self.subject.check_unused().map(|()| None)
    }

    /// Returns the server's own error, if its unit has failed.
    pub fn last_failure(&self) -> Option<String> {
        self.subject.unit.as_ref().filter(|unit| has_failed(unit)).map(|unit| self.log(unit))
    }

    pub fn stop(&self) -> Result<()> {
        self.without_timeouts(|unit| unit.control(&["stop"]))
    }

    /// Starts the unit, and waits until the server has loaded its data.
    pub fn start(&self, progress: &Progress) -> Result<Running<'_>> {
        let Some(unit) = &self.subject.unit else { bail!("the server has no unit") };
        let _not_failed = unit.control(&["reset-failed"]);
        let started = self.without_timeouts(|unit| unit.control(&["start"]));
        let process = main_process(unit).filter(|_| started.is_ok());
        let running = process.map(|process| self.await_loaded(process, progress)).transpose()?;
        running.flatten().ok_or_else(|| match started {
            Err(error) if !has_failed(unit) => anyhow!(" {error:#}"),
            _ => anyhow!(self.log(unit)),
        })
    }

    /// Keeps systemd from killing a server that takes long to load or to save.
    fn without_timeouts(&self, control: impl FnOnce(&Unit) -> Result<()>) -> Result<()> {
        let Some(unit) = &self.subject.unit else { return Ok(()) };
        unit.relax(&[])?;
        let controlled = control(unit);
        unit.restore().and(controlled)
    }

    /// Returns `None` if the process exits first.
    fn await_loaded(&self, process: Process, progress: &Progress) -> Result<Option<Running<'_>>> {
        let mut bar = LoadingBar::new(progress);
        let mut answered_at = Instant::now();
        while process.runs() {
            match block_on(async { Ok(self.connect(process).await) })? {
                Ok((_, info)) if !info.is_set("loading") => {
                    return Ok(Some(Running { service: self, process, info: Ok(info) }));
                }
                Ok((_, info)) => {
                    bar.show(&info);
                    answered_at = Instant::now();
                }
                Err(error) if answered_at.elapsed() > SETTLE_TIME => {
                    return Ok(Some(Running { service: self, process, info: Err(error) }));
                }
                Err(_) => {}
            }
            thread::sleep(POLL_PERIOD);
        }
        Ok(None)
    }

    /// Connects with the first login that the server accepts.
    async fn connect(&self, process: Process) -> Result<(Connection, Info), StoreError> {
        for login in self.access.iter().flat_map(|access| &access.logins) {
            match self.connect_as(process, Some(login.clone())).await {
                Err(error) if error.is_refused_login() => {}
                connected => return connected,
            }
        }
        self.connect_as(process, None).await
    }

    async fn connect_as(
        &self,
        process: Process,
        credentials: Option<Credentials>,
    ) -> Result<(Connection, Info), StoreError> {
        let not_listening = || std::io::Error::from(std::io::ErrorKind::NotConnected);
        let access = self.access.as_ref().ok_or_else(not_listening)?;
        let mut options = ConnectOptions {
            address: access.address.clone(),
            credentials,
            keys: access.tls.as_ref().and_then(|(files, _)| tls::keys(&files.client).ok()),
            mark: None,
            limit: ANSWER_TIME_MAX,
            bytes_max: None,
        };
        let mut connection = if let Some(socket) = self.subject.command.text("unixsocket") {
            Connection::open_socket(&self.subject.dir.join(socket), &options).await?
        } else {
            // Another server may have the same port at another address.
            let own = process.addresses().into_iter().find(|own| own.port() == access.address.port());
            options.address = own.ok_or_else(not_listening)?.into();
            Connection::open(&options).await?
        };
        let info = connection.info().await?;
        Ok((connection, info))
    }

    /// Returns the end of the server's log, as indented lines. An error in its config goes to the journal instead.
    fn log(&self, unit: &Unit) -> String {
        let Subject { account, command, dir, .. } = self.subject;
        let file =
            command.settings.get("logfile").map(|file| dir.join(path_of(file))).filter(|file| file.is_file());
        let written_at = file.as_deref().and_then(written_at);
        let mut log = written_at.map_or_else(|| unit.journal(), |time| unit.journal_since(time));
        if let (true, Some(file)) = (log.is_empty(), file) {
            log = account.run(|| Ok(log_tail(&file))).ok().flatten().unwrap_or_default();
        }
        let result =
            unit.property("Result").ok().filter(|result| !["success", "exit-code"].contains(&&**result));
        let result = result.map(|result| format!("systemd's result is {result}"));
        // A unit that restarts repeats its error.
        let mut shown = BTreeSet::from([""]);
        let lines = log.split(" | ").chain(result.as_deref()).filter(|line| shown.insert(line));
        lines.map(|line| format!("\n  {line}")).collect()
    }
}

fn main_process(unit: &Unit) -> Option<Process> {
    Process::of(unit.property("MainPID").ok()?.parse().ok()?)
}

impl Running<'_> {
    pub fn keys(&self) -> Option<u64> {
        self.info.as_ref().ok().map(Info::keys)
    }

    /// Compares the server with the trial, and has it save if it has save points.
    pub fn verify(&self, expected: Loaded, has_save_points: bool, report: &mut Report) {
        report.outcome = Outcome::Started;
        report.keys = self.keys();
        let in_trial = format!("the trial start had {}", counted(expected.keys, "key"));
        let info = match &self.info {
            Ok(info) => info,
            Err(error) => {
                let hint = if error.is_refused_login() {
                    ". SEGUE_USER and SEGUE_PASSWORD supply a login"
                } else {
                    ""
                };
                return report.warnings.push(format!(
                    "Segue can't query the server ({error}), so check it yourself: {in_trial}{hint}"
                ));
            }
        };
        let loaded = Loaded::of(info);
        if loaded.lasting_keys < expected.lasting_keys && info.is_master() {
            let fact = format!("the server has {}, but {in_trial}", counted(loaded.keys, "key"));
            if info.number("evicted_keys") > 0 {
                report
                    .warnings
                    .push(format!("{fact}, because it has evicted keys to stay within its maxmemory"));
            } else if loaded.keys > 0 {
                report.warnings.push(format!("{fact}; clients may have deleted the others already"));
            } else {
                report.problem = Some(format!("{fact}: check whether its unit gives it other options"));
                return;
            }
        }
        if !has_save_points {
            report.can_save =
                info.is_set("aof_enabled").then(|| info.get("aof_last_write_status") == Some("ok"));
        } else {
            match block_on(self.save()) {
                Ok(has_saved) => report.can_save = Some(has_saved),
                Err(error) => {
                    report.warnings.push(format!("cannot check that the server can save: {error:#}"))
                }
            }
        }
        if let (Some(false), Some(unit)) = (report.can_save, &self.service.subject.unit) {
            report.problem = Some(format!(
                "the server can't save, and may refuse writes until it can:{}",
                self.service.log(unit)
            ));
        }
    }

    async fn save(&self) -> Result<bool> {
        let (mut connection, info) = self.service.connect(self.process).await?;
        if !info.is_saving() {
            let command = self.service.subject.files.config.command("BGSAVE");
            connection.ask::<()>(redis::Cmd::new().arg(command)).await?;
        }
        loop {
            let info = connection.info().await?;
            if !info.is_saving() {
                return Ok(info.get("rdb_last_bgsave_status") == Some("ok"));
            }
            tokio::time::sleep(POLL_PERIOD).await;
        }
    }
}
