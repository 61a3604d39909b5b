//! Controls the server's unit or container, and checks the running server.

use std::collections::BTreeSet;

use anyhow::{Context, Result, anyhow, bail};
use segue_container::Environment;
use segue_family_redis::{
    files::{judge::written_at, path_of},
    node::log_tail,
};
use segue_hosts::{process::Process, systemd::Unit};
use segue_ops::Progress;

use crate::{
    docker::Call,
    query::{Answer, Client, ServerState},
    report::{Report, RescueOutcome, counted},
    subject::{Subject, Supervisor},
    trial::Loaded,
};

pub(crate) struct Service<'a> {
    pub subject: &'a Subject,
    environment: Environment<'a>,
    progress: &'a Progress,
}

pub(crate) fn has_property(unit: &Unit, name: &str, value: &str) -> bool {
    unit.property(name).is_ok_and(|own| own == value)
}

pub(crate) fn has_failed(unit: &Unit) -> bool {
    let is_restarting =
        !has_property(unit, "NRestarts", "0") && has_property(unit, "ActiveState", "activating");
    is_restarting || !has_property(unit, "Result", "success")
}

/// Formats the lines of a log for a message. A server that restarts repeats its error, so each line appears only once.
pub(crate) fn indented<'a>(lines: impl IntoIterator<Item = &'a str>) -> String {
    let mut shown = BTreeSet::from([""]);
    lines.into_iter().filter(|line| shown.insert(line)).map(|line| format!("\n  {line}")).collect()
}

impl<'a> Service<'a> {
    pub fn of(subject: &'a Subject, environment: Environment<'a>, progress: &'a Progress) -> Self {
        Self { subject, environment, progress }
    }

    /// Returns the same service after its config has changed.
    pub fn of_changed<'b>(&'b self, subject: &'b Subject) -> Service<'b> {
        Service { subject, environment: self.environment, progress: self.progress }
    }

    /// Returns the server's answer if it is running. Fails if another one uses its files.
    pub fn running(&self) -> Result<Option<Answer>> {
        if let Some(host) = self.subject.container() {
            return host.call(Call::Query);
        }
        match self.client() {
            // A unit that keeps crashing is between two attempts once this process has exited.
            Some(client) => client.await_loaded(self.progress),
            None => self.subject.check_unused().map(|()| None),
        }
    }

    pub fn has_failed(&self) -> Result<bool> {
        match &self.subject.supervisor {
            Some(Supervisor::Unit(unit)) => Ok(has_failed(unit)),
            Some(Supervisor::Container(host)) => host.call(Call::HasFailed),
            None => Ok(false),
        }
    }

    pub fn stop(&self) -> Result<()> {
        match &self.subject.supervisor {
            Some(Supervisor::Unit(unit)) => without_timeouts(unit, "stop"),
            Some(Supervisor::Container(host)) => host.call(Call::Stop),
            None => Ok(()),
        }
    }

    /// Starts the server, and waits until it has loaded its data.
    pub fn start(&self) -> Result<Answer> {
        let answer = match &self.subject.supervisor {
            Some(Supervisor::Unit(unit)) => {
                let _not_failed = unit.control(&["reset-failed"]);
                match without_timeouts(unit, "start") {
                    Ok(()) => {
                        self.client().map(|client| client.await_loaded(self.progress)).transpose()?.flatten()
                    }
                    Err(_) if has_failed(unit) => None,
                    Err(error) => bail!(" {error:#}"),
                }
            }
            Some(Supervisor::Container(host)) => {
                host.call(Call::Start).map_err(|error| anyhow!(" {error:#}"))?
            }
            None => bail!("the server has neither a unit nor a container"),
        };
        answer.ok_or_else(|| anyhow!(self.log()))
    }

    fn client(&self) -> Option<Client<'_>> {
        let process = match self.subject.unit() {
            Some(unit) => Process::of(unit.property("MainPID").ok()?.parse().ok()?),
            None => self.subject.users().into_iter().next(),
        };
        Some(Client::of(self.subject, process?, self.environment))
    }

    fn save(&self) -> Result<bool> {
        match self.subject.container() {
            Some(host) => host.call(Call::Save),
            None => self.client().context("it has exited")?.save(),
        }
    }

    /// Returns the end of the server's log, as indented lines. An error in its config goes to the journal instead.
    fn log(&self) -> String {
        let Subject { account, command, dir, supervisor, .. } = self.subject;
        let file =
            command.settings.get("logfile").map(|file| dir.join(path_of(file))).filter(|file| file.is_file());
        let mut log = match (supervisor, file.as_deref().and_then(written_at)) {
            (Some(Supervisor::Unit(unit)), Some(time)) => unit.journal_since(time),
            (Some(Supervisor::Unit(unit)), None) => unit.journal(),
            (Some(Supervisor::Container(host)), _) => {
                host.call(Call::Log).unwrap_or_else(|error| error.to_string())
            }
            (None, _) => String::new(),
        };
        if let (true, Some(file)) = (log.is_empty(), file) {
            log = account.run(|| Ok(log_tail(&file))).ok().flatten().unwrap_or_default();
        }
        let result = self.subject.unit().and_then(|unit| unit.property("Result").ok());
        let result = result.filter(|result| !["success", "exit-code"].contains(&&**result));
        let result = result.map(|result| format!("systemd's result is {result}"));
        indented(log.split(" | ").chain(result.as_deref()))
    }

    /// Compares the server that has started with the trial, and has it save if it has save points.
    pub fn verify(
        &self,
        answer: &Answer,
        expected: Option<Loaded>,
        has_save_points: bool,
        report: &mut Report,
    ) {
        report.outcome = RescueOutcome::Started;
        report.keys = answer.keys();
        let Answer::State(state) = answer else { return report.warnings.extend(answer.warning()) };
        if let Some(expected) = expected {
            compare(state, expected, report);
        }
        if report.problem.is_some() {
            // A save would overwrite the data that the server has failed to load.
            return;
        }
        report.can_save = state.can_append;
        if has_save_points {
            match self.save() {
                Ok(has_saved) => report.can_save = Some(has_saved && state.can_append != Some(false)),
                Err(error) => {
                    report.can_save = None;
                    report.warnings.push(format!("cannot check that the server can save: {error:#}"));
                }
            }
        }
        if report.can_save == Some(false) {
            report.problem =
                Some(format!("the server's save has failed, so it may refuse writes:{}", self.log()));
        }
    }
}

/// Reports a master that has fewer lasting keys than its trial had.
fn compare(state: &ServerState, expected: Loaded, report: &mut Report) {
    if state.loaded.lasting_keys >= expected.lasting_keys || !state.is_master {
        return;
    }
    let [real, in_trial] = [state.loaded.keys, expected.keys].map(|keys| counted(keys, "key"));
    let fact = format!("the server has {real}, but the trial start had {in_trial}");
    if state.has_evicted {
        report.warnings.push(format!("{fact}, because it has evicted keys to stay within its maxmemory"));
    } else if state.loaded.keys > 0 {
        report.warnings.push(format!("{fact}; clients may have deleted the others already"));
    } else {
        report.problem = Some(format!("{fact}: check whether it is started with other options"));
    }
}

/// Keeps systemd from killing a server that takes long to load or to save.
fn without_timeouts(unit: &Unit, command: &str) -> Result<()> {
    unit.relax(&[])?;
    let controlled = unit.control(&[command]);
    unit.restore().and(controlled)
}
