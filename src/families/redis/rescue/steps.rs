//! Runs the steps of a rescue, and those of its undo, in order.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use segue_base::accounts::{user_name, user_or_id};
use segue_container::originals::ORIGINALS;
use segue_store::upkeep::Settings;

use crate::{
    Context, Options, UNCHANGED,
    copies::Inventory,
    data::Stager,
    data_set::DataSet,
    entries,
    install::Installed,
    left_behind::LeftBehind,
    offers::Offers,
    owner_of,
    owners::{self, FormerOwner},
    plan::Planner,
    report::{Kind, Repair, Report, RescueOutcome},
    service::Service,
    subject::Subject,
    unchanged,
    workspace::Workspace,
};

/// The number of levels below a directory without data in which the rescue looks for the one that was meant.
const SEARCH_DEPTH_MAX: usize = 3;

struct Rescue<'a> {
    subject: &'a Subject,
    service: Service<'a>,
    options: &'a Options,
    context: &'a Context<'a>,
}

pub(crate) fn run(subject: &Subject, options: &Options, context: &Context<'_>) -> Result<Report> {
    let service = Service::of(subject, context.environment, context.progress);
    let rescue = Rescue { subject, service, options, context };
    let mut report = Report::about(subject);
    if options.undoes { rescue.undo(&mut report) } else { rescue.repair(&mut report) }?;
    Ok(report)
}

impl Rescue<'_> {
    fn repair(&self, report: &mut Report) -> Result<()> {
        let left = LeftBehind::find(self.subject).map_err(unchanged)?;
        if let Some(running) = self.service.running().map_err(unchanged)? {
            report.keys = running.keys();
            report.warnings.extend(running.warning());
            if left.is_none() || report.keys != Some(0) {
                report.warnings.extend(left.map(|left| left.not_brought_over()));
                return self.review_running(report);
            }
        }
        self.subject.check_not_upgrading()?;
        self.subject.check_line_ends().map_err(unchanged)?;
        report.warnings.extend(self.doubt_about_owners());

        // The server's user can't try anything on files that it may not read, so their owner is corrected first.
        let owners = owners::wrong(self.subject)?;
        report.repairs.extend(owners::repair(self.subject, &owners));
        if !owners.is_empty() && !self.has_consent(report) {
            return Ok(());
        }
        let revived =
            owners::give_to_server(self.subject, &owners).and_then(|()| self.revive(left, &owners, report));
        if revived.is_err() || report.originals.is_none() {
            owners::restore(self.subject, &owners)?;
        }
        revived
    }

    fn revive(&self, left: Option<LeftBehind>, owners: &[FormerOwner], report: &mut Report) -> Result<()> {
        let workspace = Workspace::claim(self.subject, self.context.interruption).map_err(unchanged)?;
        let agreed_repairs = report.repairs.len();
        let plan = self.planner(&workspace).revive(left, report).map_err(unchanged)?;
        if report.repairs.is_empty() {
            drop(workspace);
            return match self.service.has_failed()? {
                true if self.has_consent_to_start(report) => plan.start(&self.service, report),
                true => Ok(()),
                false => self.conclude_without_repair(report),
            };
        }
        let is_agreed = report.repairs.len() == agreed_repairs && !report.dialogue.needs_consent;
        if !is_agreed && !self.has_consent(report) {
            return Ok(());
        }
        // The question may have been open for a long time.
        self.subject.check_not_upgrading()?;
        self.context.interruption.defer(|| plan.carry_out(&self.service, workspace, owners, report))
    }

    /// Accounts for the data sets beside a running server. It is restarted only from one that the operator has chosen, or if it has
    /// no keys.
    fn review_running(&self, report: &mut Report) -> Result<()> {
        let Self { subject, options, context, .. } = *self;
        let set = subject.data_set();
        let mut inventory = subject.account.run(|| Inventory::list(subject, &set, true))?;
        let progress = context.progress;
        // A server that was started through `prepare` holds the lock, and the other append-only files then stay uncounted.
        let needs_trials = inventory.needs_trials(&subject.dir);
        let workspace = needs_trials.then(|| Workspace::claim(subject, context.interruption).ok()).flatten();
        subject.account.run(|| {
            if let Some(workspace) = &workspace {
                let (config, source) = (&subject.files, &subject.dir);
                inventory.count_logs(&Stager {
                    subject,
                    config,
                    set: &set,
                    source,
                    workspace,
                    options,
                    saves: false,
                    progress,
                });
            }
            Ok(())
        })?;
        drop(workspace);
        inventory.add_running(report.keys);

        let is_empty = report.keys == Some(0) && subject.supervisor.is_some();
        let chosen = match &options.from {
            Some(name) => Some(inventory.named(name, &subject.dir).map_err(unchanged)?),
            None => inventory.substitute().filter(|_| is_empty),
        };
        report.copies = inventory.reports();
        let offers = Offers { subject, inventory: &inventory, options, progress };
        subject.account.run(|| {
            match (report.keys, chosen) {
                (Some(keys), None) => offers.make(keys, report),
                (Some(keys), Some(_)) => drop(offers.protect(keys, report)),
                (None, _) if inventory.ignores_larger_file(&subject.dir) => drop(offers.protect(0, report)),
                (None, _) => {}
            }
            Ok(())
        })?;
        let Some(chosen) = chosen else {
            report.outcome = RescueOutcome::Running;
            return Ok(());
        };

        ensure!(subject.supervisor.is_some(), "the server is running: stop it first. {UNCHANGED}");
        subject.check_not_upgrading()?;
        let workspace = Workspace::claim(subject, context.interruption).map_err(unchanged)?;
        let plan = self.planner(&workspace).restart_from(chosen, report).map_err(unchanged)?;
        let name = chosen.report.name.clone();
        inventory.choose(&name);
        report.copies = inventory.reports();
        if !self.has_consent(report) {
            return Ok(());
        }
        subject.check_not_upgrading()?;
        context.interruption.defer(|| plan.carry_out(&self.service, workspace, &[], report))
    }

    /// Stops the server, and puts back the files from before the last rescue.
    fn undo(&self, report: &mut Report) -> Result<()> {
        let installed = Installed::find(self.subject)?;
        report.repairs.push(installed.undoing(self.subject));
        if !self.has_consent(report) {
            return Ok(());
        }
        self.subject.check_not_upgrading()?;
        self.context.interruption.defer(|| {
            self.service.stop()?;
            self.subject.check_unused()?;
            report.set_aside = Some(installed.undo(self.subject, self.context.progress)?);
            report.outcome = RescueOutcome::Undone;
            Ok(())
        })
    }

    const fn planner<'a>(&'a self, workspace: &'a Workspace<'a>) -> Planner<'a> {
        Planner { subject: self.subject, workspace, options: self.options, progress: self.context.progress }
    }

    fn has_consent(&self, report: &mut Report) -> bool {
        report.dialogue.planned_warnings = Some(report.warnings.len());
        (self.context.consent)(report)
    }

    /// Proposes to start a failed server. Its last error may be one that the operator has corrected since.
    fn has_consent_to_start(&self, report: &mut Report) -> bool {
        report.repairs.push(Repair {
            kind: Kind::Start,
            cause: "its last start has failed, although its files load in a trial".to_owned(),
            change: format!("start {}, with its files as they are", self.subject.name()),
        });
        self.has_consent(report)
    }

    fn conclude_without_repair(&self, report: &mut Report) -> Result<()> {
        if report.copies.is_empty() && self.subject.supervisor.is_none() {
            let dir = &self.subject.dir;
            let hint = data_below(dir, SEARCH_DEPTH_MAX).map_or_else(
                || {
                    "Specify the directory that has the server's data. A service without `volumes` gets a new, empty one in \
                     docker compose run, so run segue rescue on the host instead"
                        .to_owned()
                },
                |below| format!("Specify {}, which has data", below.display()),
            );
            bail!("{} has no snapshot and no append-only file. {hint}", dir.display());
        }
        report.outcome = RescueOutcome::Startable;
        Ok(())
    }

    /// Warns of a file that the server can't use if it runs as the owner of its directory, which Segue can't know.
    fn doubt_about_owners(&self) -> Option<String> {
        let Subject { dir, is_account_known, .. } = self.subject;
        let file = self.subject.file_of_other_owner().filter(|_| !is_account_known)?;
        let [own, other] = [owner_of(dir)?.uid, owner_of(&file)?.uid];
        (own != 0).then(|| {
            format!(
                "{} belongs to {}, but its directory to {}. If the server runs as the latter, run: chown -R {}: {}",
                file.display(),
                user_name(other),
                user_name(own),
                user_or_id(own),
                dir.display()
            )
        })
    }
}

/// Finds a directory with data files, at most `depth` levels below `dir`.
fn data_below(dir: &Path, depth: usize) -> Option<PathBuf> {
    let depth = depth.checked_sub(1)?;
    let is_searched =
        |path: &PathBuf| path.is_dir() && !path.is_symlink() && !path.to_string_lossy().contains(ORIGINALS);
    entries(dir).filter(is_searched).find_map(|below| {
        let has_data = !DataSet::found_in(&below, &Settings::new()).existing(&below).is_empty();
        if has_data { Some(below) } else { data_below(&below, depth) }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_found_down_to_the_limit() {
        for (depth, is_found) in [(SEARCH_DEPTH_MAX, true), (SEARCH_DEPTH_MAX + 1, false)] {
            let dir = tempfile::tempdir().unwrap();
            let below = dir.path().join("d/".repeat(depth));
            std::fs::create_dir_all(&below).unwrap();
            std::fs::write(below.join("dump.rdb"), "").unwrap();
            assert_eq!(data_below(dir.path(), SEARCH_DEPTH_MAX), is_found.then_some(below));
        }
    }
}
