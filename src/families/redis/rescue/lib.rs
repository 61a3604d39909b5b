//! `segue rescue`: makes a server start again after its release has changed or its files were damaged.
//!
//! Every repair is made on a copy, which the installed server has to load before anything is changed. The repaired files then
//! replace the originals, which are kept.
//!
//! | module | contents |
//! |---|---|
//! | this file | runs the steps in order |
//! | `subject` | finds the server, and reads its command line and config |
//! | `left_behind` | the data and config of a product that the distribution has replaced |
//! | `config` | adapts the config, by trial starts |
//! | `data_set` | the files that belong to the server |
//! | `data` | cuts damaged files, and has [`prepare`](segue_container::prepare) convert them |
//! | `workspace` | the directory in which that happens |
//! | `trial` | has the server load the result |
//! | `install` | puts the repaired files in place, and undoes that |
//! | `service` | controls the server's unit, and checks the running server |
//! | `report` | what was found and done |

mod config;
mod data;
mod data_set;
mod install;
mod left_behind;
mod report;
mod service;
mod subject;
mod trial;
mod workspace;

use std::{
    ffi::OsString,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Result, anyhow, bail, ensure};
use segue_core::LossPolicy;
use segue_hosts::account::Account;
use segue_ops::Progress;

use install::Installed;
use left_behind::LeftBehind;
pub use report::{Kind, Outcome, Repair, Report, counted};
use segue_container::{Environment, Waiver};
use service::Service;
use subject::Subject;
pub use workspace::Interruption;
use workspace::Workspace;

const UNCHANGED: &str = "Nothing was changed";

/// Options for `segue rescue`. See the command's help for details.
pub struct Options {
    /// A unit, a config file or a data directory.
    pub target: Option<PathBuf>,
    pub program: Option<PathBuf>,
    pub command: Vec<OsString>,
    pub loss: LossPolicy,
    pub snapshot_age_max: Duration,
    pub waivers: Vec<Waiver>,
}

/// The means of a rescue to reach its operator.
pub struct Context<'a> {
    pub progress: &'a Progress,
    /// Shows a plan, and returns whether to carry it out.
    pub consent: &'a dyn Fn(&Report) -> bool,
    pub interruption: &'a Interruption,
    pub environment: Environment<'a>,
}

/// Finds out why a server doesn't start, and repairs that if the operator agrees.
///
/// # Errors
/// Fails if the cause can't be repaired. The message says whether anything was changed.
pub fn run(options: &Options, context: &Context<'_>) -> Result<Report> {
    let subject = Subject::find(options)?;
    let service = Service::of(&subject, context.environment);
    let left = LeftBehind::find(&subject).map_err(unchanged)?;
    let mut report = Report::about(&subject);
    if let Some(running) = service.running(context.progress).map_err(unchanged)? {
        report.keys = running.keys();
        if left.is_none() || report.keys != Some(0) {
            report.warnings.extend(left.map(|left| left.not_brought_over()));
            report.warnings.extend(subject.ignored_data(report.keys));
            return Ok(Report { outcome: Outcome::Running, ..report });
        }
    }

    subject.check_not_upgrading()?;
    subject.check_line_ends().map_err(unchanged)?;
    let workspace = Workspace::claim(&subject, context.interruption).map_err(unchanged)?;
    let plan = Plan::make(&subject, left, &workspace, (options, context.progress), &mut report)
        .map_err(unchanged)?;
    if report.repairs.is_empty() {
        report.warnings.extend(subject.ignored_data(report.keys));
        if let Some(error) = service.last_failure() {
            bail!(
                "{} has failed for a reason that Segue can't repair:{error}\nA trial start has loaded its config and the data in {}. {UNCHANGED}",
                subject.name(),
                subject.dir.display()
            );
        }
        return Ok(Report { outcome: Outcome::Startable, ..report });
    }
    report.planned_warnings = report.warnings.len();
    if !(context.consent)(&report) {
        return Ok(report);
    }
    // The question may have been open for a long time.
    subject.check_not_upgrading()?;
    context.interruption.defer(|| plan.carry_out(&subject, workspace, context, report))
}

/// Stops the server, and puts back the files from before the last rescue.
///
/// # Errors
/// Fails if there is no rescue to undo, or a file can't be restored.
pub fn undo(options: &Options, context: &Context<'_>) -> Result<Report> {
    let subject = Subject::find(options)?;
    let service = Service::of(&subject, context.environment);
    let installed = Installed::find(&subject)?;
    let report = Report { repairs: vec![installed.undoing(&subject)], ..Report::about(&subject) };
    if !(context.consent)(&report) {
        return Ok(report);
    }
    subject.check_not_upgrading()?;
    context.interruption.defer(|| {
        service.stop()?;
        subject.check_unused()?;
        let set_aside = installed.undo(&subject)?;
        Ok(Report { outcome: Outcome::Undone, set_aside: Some(set_aside), ..report })
    })
}

/// Repairs that are staged in a workspace, and that the server has accepted.
struct Plan {
    config: config::Adapted,
    data: data::Staged,
    /// The state of the server's own data files when they were examined, unless they had no data and are simply replaced.
    examined: Option<subject::Fingerprint>,
}

impl Plan {
    fn make(
        subject: &Subject,
        left: Option<LeftBehind>,
        workspace: &Workspace<'_>,
        (options, progress): (&Options, &Progress),
        report: &mut Report,
    ) -> Result<Self> {
        let mut wanted = config::Wanted::own(subject);
        let mut source = subject.dir.clone();
        let mut examined = Some(subject.fingerprint());
        match left {
            Some(left) if subject.has_data()? => report.warnings.push(left.not_brought_over()),
            Some(left) => {
                source = left.copy_data(subject, workspace, progress)?;
                wanted = left.config_for(subject, report)?;
                examined = None;
            }
            None => {}
        }
        let config = config::adapt(subject, wanted, options, report)?;
        let data = subject.account.run(|| {
            data::Stager::new(subject, &config, &source, workspace, options, progress).stage(report)
        })?;
        Ok(Self { config, data, examined })
    }

    fn carry_out(
        self,
        subject: &Subject,
        workspace: Workspace<'_>,
        context: &Context<'_>,
        mut report: Report,
    ) -> Result<Report> {
        let service = Service::of(subject, context.environment);
        let running = service.running(context.progress).map_err(unchanged)?;
        let is_idle =
            running.as_ref().is_none_or(|running| self.examined.is_none() && running.keys() == Some(0));
        ensure!(is_idle, "{} is in use by now. {UNCHANGED}", subject.name());
        let restart = || if running.is_some() { service.start(context.progress).map(drop) } else { Ok(()) };
        service.stop()?;
        if let Err(error) = self.check_undisturbed(subject) {
            restart()?;
            bail!("{error:#}\n{UNCHANGED}");
        }
        let installed = Installed::make(subject, &self.config, &self.data.set, workspace)?;
        report.outcome = Outcome::Repaired;
        report.originals = Some(installed.originals.clone());
        if subject.unit.is_none() {
            return Ok(report);
        }

        let repaired = subject.reread()?;
        let repaired_service = Service::of(&repaired, context.environment);
        match repaired_service.start(context.progress) {
            Ok(started) => started.verify(self.data.loaded, self.config.has_save_points, &mut report),
            Err(error) => {
                repaired_service.stop()?;
                installed.retract(&repaired)?;
                restart()?;
                bail!(
                    "{} doesn't start with the repaired files either:{error:#}\nThe originals are back in place. Correct that \
                     cause, and run the rescue again",
                    subject.name()
                );
            }
        }
        Ok(report)
    }

    fn check_undisturbed(&self, subject: &Subject) -> Result<()> {
        subject.check_unused()?;
        let is_undisturbed = match &self.examined {
            Some(examined) => *examined == subject.fingerprint(),
            None => !subject.has_data()?,
        };
        ensure!(is_undisturbed, "the data in {} has changed since Segue examined it", subject.dir.display());
        Ok(())
    }
}

/// Adds to an error that nothing was changed. The refusals of a conversion include that already.
fn unchanged(error: anyhow::Error) -> anyhow::Error {
    if error.is::<segue_ops::Error>() { error } else { anyhow!("{error:#}\n{UNCHANGED}") }
}

/// Runs a future on this thread, and so with the privileges to which [`Account::run`] has dropped.
fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work)
}

/// Returns the account of a file's owner.
fn owner_of(path: &Path) -> Option<Account> {
    fs::metadata(path).ok().map(|file| Account { uid: file.uid(), gid: file.gid(), groups: Vec::new() })
}
