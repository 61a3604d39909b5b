//! Stages the repairs of a server's files, and carries them out.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use indicatif::BinaryBytes;
use segue_ops::Progress;

use crate::{
    Options, UNCHANGED,
    config::{self, Adapted, DesiredConfig},
    copies::{DataCopy, Inventory},
    data::{Staged, Stager},
    install::Installed,
    left_behind::LeftBehind,
    manifest::LogParts,
    offers::Offers,
    owners::FormerOwner,
    report::{Kind, Repair, Report, RescueOutcome, counted},
    service::Service,
    subject::{Fingerprint, Subject},
    trial::Loaded,
    unchanged,
    workspace::{self, Room, Workspace},
};

/// Repairs that are staged in a workspace, and that the server has accepted.
pub(crate) struct Plan {
    config: Adapted,
    /// What the server will hold, unless that depends on options that are unknown.
    loaded: Option<Loaded>,
    premise: Premise,
}

/// What must still be true when the files are replaced.
enum Premise {
    /// The server is down, and its files are as they were examined.
    Unchanged(Fingerprint),
    /// The server has no keys, and its files have no data.
    NoData,
    /// The server has no keys.
    NoKeys,
    /// The operator has chosen to replace whatever the running server has.
    None,
}

/// Works out a plan, and describes it in a report.
#[derive(Clone, Copy)]
pub(crate) struct Planner<'a> {
    pub subject: &'a Subject,
    pub workspace: &'a Workspace<'a>,
    pub options: &'a Options,
    pub progress: &'a Progress,
}

impl Planner<'_> {
    /// Plans for a server that is down, or that is empty although its predecessor has `left` data behind.
    pub fn revive(&self, left: Option<LeftBehind>, report: &mut Report) -> Result<Plan> {
        let Self { subject, workspace, options, progress } = *self;
        let examined = Premise::Unchanged(subject.fingerprint());
        match left {
            Some(left) if subject.has_data()? => report.warnings.push(left.not_brought_over()),
            Some(left) => {
                let source = left.copy_data(subject, workspace, progress)?;
                let config = config::adapt(subject, left.config_for(subject, report)?, options, report)?;
                let staged = subject.account.run(|| self.stage_files(&config, &source, report))?;
                return self.conclude(config, staged, Premise::NoData, report);
            }
            None => {}
        }
        let config = config::adapt(subject, DesiredConfig::own(subject), options, report)?;
        let staged = subject.account.run(|| self.stage_best_copy(&config, report))?;
        self.conclude(config, staged, examined, report)
    }

    /// Plans to restart a running server from another data set.
    pub fn restart_from(&self, copy: &DataCopy, report: &mut Report) -> Result<Plan> {
        let config = config::adapt(self.subject, DesiredConfig::own(self.subject), self.options, report)?;
        let staged = self.subject.account.run(|| self.stage_copy(&config, copy, report.keys))?;
        let premise = if self.options.from.is_some() { Premise::None } else { Premise::NoKeys };
        self.conclude(config, staged, premise, report)
    }

    fn stager<'a>(&'a self, config: &'a Adapted, source: &'a Path) -> Stager<'a> {
        let Self { subject, workspace, options, progress } = *self;
        // Without a supervisor, no other start follows that could show whether the server can save.
        let saves = subject.supervisor.is_none();
        Stager {
            subject,
            config: &config.files,
            set: &config.set,
            source,
            workspace,
            options,
            saves,
            progress,
        }
    }

    const fn offers<'a>(&'a self, inventory: &'a Inventory) -> Offers<'a> {
        Offers { subject: self.subject, inventory, options: self.options, progress: self.progress }
    }

    /// Stages the server's own files, unless the operator has chosen another copy, or only another one has keys.
    fn stage_best_copy(&self, config: &Adapted, report: &mut Report) -> Result<Staged> {
        let dir = &self.subject.dir;
        config.set.check_usable(dir)?;
        let mut inventory = Inventory::list(self.subject, &config.set, false)?;
        if self.options.from.is_some() {
            inventory.count_sources_too(self.subject, &config.set)?;
        }
        inventory.count_logs(&self.stager(config, dir));
        let (chosen, own_keys) = if let Some(name) = &self.options.from {
            (inventory.named(name, dir)?, inventory.loaded_keys())
        } else {
            let mut own_report = report.clone();
            let own = self.stage_files(config, dir, &mut own_report);
            let own = own.map_err(|error| self.offers(&inventory).add_to(error))?;
            inventory.add_trials(&own);
            let keys = own.tried.iter().map(|tried| tried.loaded.keys).min().unwrap_or(0);
            match inventory.substitute().filter(|_| keys == 0) {
                Some(copy) => {
                    self.offers(&inventory).protect(keys, report);
                    (copy, Some(keys))
                }
                None => {
                    *report = own_report;
                    self.offers(&inventory).make(keys, report);
                    return Ok(own);
                }
            }
        };
        let staged = self.stage_copy(config, chosen, own_keys)?;
        let name = chosen.report.name.clone();
        inventory.choose(&name);
        report.copies = inventory.reports();
        Ok(staged)
    }

    /// Stages the files in `source` that have the server's names.
    fn stage_files(&self, config: &Adapted, source: &Path, report: &mut Report) -> Result<Staged> {
        config.set.check_movable(&self.subject.dir)?;
        let source = self.complete_manifest(config, source, report)?;
        self.stager(config, &source).stage()
    }

    /// Returns a directory with the files of `source` and a usable manifest.
    fn complete_manifest(&self, config: &Adapted, source: &Path, report: &mut Report) -> Result<PathBuf> {
        let set = &config.set;
        let parts = if set.has_log { LogParts::lacking_manifest(source, set)? } else { None };
        let Some(parts) = parts else { return Ok(source.to_owned()) };
        let completed = self.workspace.empty(Room::Source)?;
        for name in set.existing(source).iter().filter(|name| !name.starts_with(&set.files.append_dir)) {
            workspace::link(&source.join(name), &completed.join(name), self.progress)?;
        }
        parts.link_into(&completed, set, self.progress)?;
        let name = set.files.append_dir.display();
        if !parts.has_increment() {
            report
                .warnings
                .push(format!("{name} has only a base, so it lacks any write since its last rewrite"));
        }
        report.repairs.push(Repair {
            kind: Kind::RebuildManifest { file: set.manifest(&self.subject.dir) },
            cause: format!("{name} has no usable manifest"),
            change: format!("write a manifest for its {}", counted(parts.files.len() as u64, "part")),
        });
        Ok(completed)
    }

    /// Stages another data set in place of the server's own, which has `own_keys` if that is known.
    fn stage_copy(&self, config: &Adapted, copy: &DataCopy, own_keys: Option<u64>) -> Result<Staged> {
        let dir = &self.subject.dir;
        ensure!(
            self.subject.has_options(),
            "--from needs the server's options: add its command, as in -- redis-server OPTIONS"
        );
        config.set.check_movable(dir)?;
        let staged = copy.stage(&self.stager(config, dir))?;
        let (own, fate) = match own_keys {
            Some(0) => ("has no keys".to_owned(), "in place of the server's own data"),
            Some(keys) => (format!("has {}", counted(keys, "key")), "and give up the server's own keys"),
            None => ("has other data".to_owned(), "and give up the server's own keys"),
        };
        let repair = Repair {
            kind: Kind::UseCopy { file: dir.join(&copy.report.name) },
            cause: format!("it {own}, while {}", copy.describe()),
            change: format!("start from {}, {fate}", copy.report.name.display()),
        };
        // The other repairs concern a copy under another name.
        Ok(Staged { repairs: vec![repair], is_tolerated: false, ..staged })
    }

    fn conclude(
        &self,
        config: Adapted,
        staged: Staged,
        premise: Premise,
        report: &mut Report,
    ) -> Result<Plan> {
        if let Some(damage) = staged.total_loss.as_ref().filter(|_| !self.options.accepts_losses) {
            let other = report.copies.iter().find(|copy| copy.keys > Some(0));
            let remedy = other.map_or_else(
                || "Restore a backup if there is one".to_owned(),
                |copy| format!("To start from {} instead, add --from {0}", copy.name.display()),
            );
            bail!(
                "{damage}, and none of its keys can be recovered. {remedy}. To start empty, add --loss degrade"
            );
        }
        let loaded = staged.loaded();
        report.keys = loaded.map(|loaded| loaded.keys);
        report.can_save = (self.subject.supervisor.is_none() && !staged.tried.is_empty()).then_some(true);
        if !staged.is_tolerated || !report.repairs.is_empty() {
            report.repairs.extend(staged.repairs);
            report.warnings.extend(staged.warnings);
        }
        report.warnings.extend(loaded.and_then(|loaded| memory_warning(loaded, &config)));
        let gives_up_data =
            |repair: &Repair| repair.kind.is_cut() || matches!(repair.kind, Kind::UseCopy { .. });
        report.dialogue.needs_consent |= report.repairs.iter().any(gives_up_data);
        Ok(Plan { config, loaded, premise })
    }
}

fn memory_warning(loaded: Loaded, config: &Adapted) -> Option<String> {
    (1..loaded.memory_bytes).contains(&config.memory_bytes_max).then(|| {
        format!(
            "the data takes {}, but maxmemory is {}, so the server will evict keys or refuse writes unless you raise that first",
            BinaryBytes(loaded.memory_bytes),
            BinaryBytes(config.memory_bytes_max)
        )
    })
}

impl Plan {
    /// Starts a server whose files need no repair.
    pub fn start(&self, service: &Service<'_>, report: &mut Report) -> Result<()> {
        match service.start() {
            Ok(answer) => service.verify(&answer, self.loaded, self.config.has_save_points, report),
            Err(error) => bail!(
                "{} doesn't start, although a trial has loaded its config and its data:{error:#}\nSegue can't repair that. {UNCHANGED}",
                service.subject.name()
            ),
        }
        Ok(())
    }

    /// Stops the server, replaces its files, and starts it. If it doesn't start, the originals are put back.
    pub fn carry_out(
        &self,
        service: &Service<'_>,
        workspace: Workspace<'_>,
        owners: &[FormerOwner],
        report: &mut Report,
    ) -> Result<()> {
        let subject = service.subject;
        let running = service.running().map_err(unchanged)?;
        let is_idle = match (&running, &self.premise) {
            (None, _) | (_, Premise::None) => true,
            (Some(answer), Premise::NoData | Premise::NoKeys) => answer.keys() == Some(0),
            (Some(_), Premise::Unchanged(_)) => false,
        };
        ensure!(is_idle, "{} is in use by now. {UNCHANGED}", subject.name());
        let restart = || if running.is_some() { service.start().map(drop) } else { Ok(()) };
        service.stop()?;
        if let Err(error) = self.check_undisturbed(subject) {
            restart()?;
            return Err(unchanged(error));
        }
        let installed = Installed::make(subject, &self.config, owners, workspace)?;
        report.outcome = RescueOutcome::Repaired;
        report.originals = Some(installed.originals.clone());
        if subject.supervisor.is_none() {
            return Ok(());
        }

        let repaired = subject.reread()?;
        let repaired_service = service.of_changed(&repaired);
        match repaired_service.start() {
            Ok(answer) => repaired_service.verify(&answer, self.loaded, self.config.has_save_points, report),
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
        Ok(())
    }

    fn check_undisturbed(&self, subject: &Subject) -> Result<()> {
        subject.check_unused()?;
        let is_undisturbed = match &self.premise {
            Premise::Unchanged(examined) => *examined == subject.fingerprint(),
            Premise::NoData => !subject.has_data()?,
            Premise::NoKeys | Premise::None => true,
        };
        ensure!(is_undisturbed, "the data in {} has changed since Segue examined it", subject.dir.display());
        Ok(())
    }
}
