//! Puts the repaired files in place, and undoes that.
//!
//! The config is written first. If the rescue is killed in between, the server must not have the data of another product without
//! the password that guards it.

use std::{
    fs::{self, File},
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Component, Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use segue_base::atomic_file;
use segue_family_redis::node::migrate;
use segue_ops::Progress;
use serde::{Deserialize, Serialize};

use crate::{
    config::Adapted,
    data_set::DataSet,
    entries,
    owners::{self, FormerOwner},
    report::{Kind, Repair},
    subject::Subject,
    workspace::{self, Room, Workspace},
};
use segue_container::originals::{next_name, number_of, originals_in};

/// The record of a completed rescue, beside its originals.
const RECORD: &str = "segue-rescue.json";
/// The subdirectory there for the files that an undo replaces.
const UNDONE: &str = "undone";
/// The subdirectory in which an undo copies an original.
const RESTORING: &str = ".restoring";

/// A rescue whose files are in place.
pub(crate) struct Installed {
    pub originals: PathBuf,
    record: Record,
}

#[derive(Clone, Serialize, Deserialize)]
struct Record {
    /// The name of the server's snapshot, which tells it apart from others in its directory.
    snapshot: PathBuf,
    /// The names in the data directory that the rescue or the server may have written. Those that existed are among the originals.
    data: Vec<PathBuf>,
    /// The config files that were written. Those that existed are among the originals, under [`backup_name`].
    config: Vec<PathBuf>,
    /// The owners that the rescue has changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    owners: Vec<FormerOwner>,
}

/// How an original gets back into the data directory.
#[derive(Clone, Copy)]
enum Return<'a> {
    Move,
    /// It also stays where it is, because a server that Segue can't see may overwrite the restored file.
    Copy(&'a Progress),
}

impl Installed {
    pub fn make(
        subject: &Subject,
        config: &Adapted,
        owners: &[FormerOwner],
        mut workspace: Workspace<'_>,
    ) -> Result<Self> {
        let name = next_name(&subject.dir);
        let set = &config.set;
        let snapshot = set.files.snapshot.clone();
        let record = Record { snapshot, data: Vec::new(), config: Vec::new(), owners: owners.to_vec() };
        let mut installed = Self { originals: subject.dir.join(&name), record };
        let mut put_in_place = || {
            subject.account.run(|| Ok(fs::create_dir(&installed.originals)?))?;
            for (path, content) in &config.contents {
                installed.write_config(subject, path, content)?;
            }
            let data = schedule(subject, set, &mut workspace);
            let release = subject.build.release()?;
            subject.account.run(|| Ok(workspace.swap.commit_to(name.clone(), &release, |_| Ok(()))?))?;
            installed.record.data = data;
            let record = installed.originals.join(RECORD);
            subject
                .account
                .run(|| Ok(atomic_file::write_json(&installed.originals, &record, &installed.record)?))
        };
        if let Err(error) = put_in_place() {
            let restored = installed.retract(subject);
            return Err(restored
                .err()
                .map_or_else(|| anyhow!("{error:#}"), |also| anyhow!("{error:#}; {also:#}")));
        }
        Ok(installed)
    }

    fn write_config(&mut self, subject: &Subject, path: &Path, content: &[u8]) -> Result<()> {
        let account = &subject.account;
        if path.exists() {
            let backup = self.originals.join(backup_name(self.record.config.len(), path));
            account.run(|| copy_privately(path, &backup))?;
        } else if let Some(dir) = path.parent() {
            migrate::create_dir(dir, &subject.build.product, account)?;
        }
        account.replace_for_owner(path, content, subject.is_config(path))?;
        self.record.config.push(path.to_owned());
        Ok(())
    }

    /// Finds this server's last rescue that hasn't been undone. Other servers may have had theirs in the same directory.
    pub fn find(subject: &Subject) -> Result<Self> {
        let mut all = originals_in(&subject.dir);
        all.sort_by_key(|originals| number_of(originals));
        let snapshot = subject.data_set().files.snapshot;
        let is_inside = |name: &PathBuf| name.components().all(|part| matches!(part, Component::Normal(_)));
        for originals in all.into_iter().rev() {
            let file = originals.join(RECORD);
            let record = subject.account.run(|| Ok(atomic_file::read_json::<Record>(&file)?));
            let Some(record) = record.with_context(|| format!("cannot read {}", file.display()))? else {
                continue;
            };
            ensure!(
                record.data.iter().chain(record.owners.iter().map(|owner| &owner.name)).all(is_inside),
                "{} lists a file outside the data directory",
                file.display()
            );
            if record.snapshot == snapshot || !subject.has_options() {
                return Ok(Self { originals, record });
            }
        }
        bail!("{} has no rescue to undo in {}", subject.name(), subject.dir.display())
    }

    pub fn undoing(&self, subject: &Subject) -> Repair {
        let stop =
            subject.supervisor.as_ref().map(|_| format!("stop {}, and ", subject.name())).unwrap_or_default();
        let mut change =
            format!("{stop}restore the data in {}, setting aside any writes since", self.originals.display());
        if !self.record.config.is_empty() {
            let files: Vec<_> = self.record.config.iter().map(|path| path.display().to_string()).collect();
            change += &format!("; also restore {}, which undoes any later edit there", files.join(", "));
        }
        let cause = "a rescue has replaced its files".to_owned();
        Repair { kind: Kind::Undo { originals: self.originals.clone() }, cause, change }
    }

    /// Restores copies of the originals, and returns the directory to which the present files were moved. It can be repeated after
    /// an interruption.
    pub fn undo(&self, subject: &Subject, progress: &Progress) -> Result<PathBuf> {
        let undone = self.restore(subject, Return::Copy(progress))?;
        owners::restore(subject, &self.record.owners)?;
        Ok(undone)
    }

    fn restore(&self, subject: &Subject, how: Return<'_>) -> Result<PathBuf> {
        let undone = self.originals.join(UNDONE);
        let account = &subject.account;
        account.run(|| Ok(fs::create_dir_all(&undone)?))?;
        let mut remaining = self.record.clone();
        while let Some(name) = remaining.data.pop() {
            account.run(|| {
                let original = match how {
                    Return::Move => self.originals.join(&name),
                    Return::Copy(progress) => self.duplicate(&name, progress)?,
                };
                restore_data(&subject.dir.join(&name), &original, &undone.join(&name))?;
                let _only_directories = fs::remove_dir_all(self.originals.join(RESTORING));
                // A restored file must not be taken for one that the server has added.
                let record = self.originals.join(RECORD);
                Ok(atomic_file::write_json(&self.originals, &record, &remaining)?)
            })?;
        }
        for (number, path) in self.record.config.iter().enumerate() {
            let name = backup_name(number, path);
            let backup = self.originals.join(&name);
            if path.exists() && !undone.join(&name).exists() {
                account.run(|| copy_privately(path, &undone.join(&name)))?;
            }
            if backup.exists() {
                let content = account.run(|| Ok(fs::read(&backup)?))?;
                account.replace_for_owner(path, &content, subject.is_config(path))?;
            } else {
                account.run(|| Ok(atomic_file::remove(path)?))?;
            }
        }
        account.run(|| Ok(atomic_file::remove(&self.originals.join(RECORD))?))?;
        Ok(undone)
    }

    /// Copies an original file or directory, if it exists, and returns the path for that copy.
    fn duplicate(&self, name: &Path, progress: &Progress) -> Result<PathBuf> {
        let copies = self.originals.join(RESTORING);
        let _absent = fs::remove_dir_all(&copies);
        let original = self.originals.join(name);
        let files = entries(&original).chain([original.clone()]).filter(|path| path.is_file());
        let names: Vec<_> =
            files.filter_map(|path| Some(path.strip_prefix(&self.originals).ok()?.to_owned())).collect();
        fs::create_dir(&copies)?;
        workspace::copy_all(&self.originals, &names, &copies, progress)?;
        names.iter().try_for_each(|name| File::open(copies.join(name))?.sync_all())?;
        Ok(copies.join(name))
    }

    /// Undoes a rescue after which the server has accepted no writes, and leaves nothing of it behind.
    pub fn retract(&self, subject: &Subject) -> Result<()> {
        let failed = || format!("cannot restore the originals from {}", self.originals.display());
        let undone = self.restore(subject, Return::Move).with_context(failed)?;
        let backups = self.record.config.iter().enumerate().map(|(number, path)| backup_name(number, path));
        let backups: Vec<_> = backups.map(|name| self.originals.join(name)).collect();
        subject.account.run(|| {
            fs::remove_dir_all(undone)?;
            backups.iter().try_for_each(|backup| atomic_file::remove(backup))?;
            let _has_originals = fs::remove_dir(&self.originals);
            Ok(())
        })
    }
}

/// Schedules all data files to be replaced, even unchanged ones, because the server will write to them. Returns their names.
fn schedule(subject: &Subject, set: &DataSet, workspace: &mut Workspace<'_>) -> Vec<PathBuf> {
    let repaired = workspace.path(Room::Repaired);
    let names = set.entries();
    let (staged, absent): (Vec<_>, Vec<_>) = names.iter().partition(|name| repaired.join(name).exists());
    for name in &staged {
        if subject.dir.join(name).exists() {
            workspace.swap.replace(name);
        } else {
            workspace.swap.add(name);
        }
    }
    for name in absent.into_iter().filter(|name| subject.dir.join(name).exists()) {
        workspace.swap.set_aside(name, staged.last().map_or(Path::new(""), |successor| successor));
    }
    names
}

fn restore_data(live: &Path, original: &Path, undone: &Path) -> Result<()> {
    let rename = |from: &Path, to: &Path| {
        to.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::rename(from, to).with_context(|| format!("cannot move {} to {}", from.display(), to.display()))
    };
    // After an interruption, the live file may be the restored one already.
    if live.exists() && (!undone.exists() || original.exists()) {
        let later = (2..).map(|number: u64| PathBuf::from(format!("{}.{number}", undone.display())));
        let mut places = [undone.to_owned()].into_iter().chain(later);
        rename(live, &places.find(|place| !place.exists()).context("there is no free name")?)?;
    }
    if original.exists() { rename(original, live) } else { Ok(()) }
}

fn backup_name(number: usize, config: &Path) -> PathBuf {
    format!("config-{}-{}", number + 1, config.file_name().unwrap_or_default().display()).into()
}

/// Copies a file that may have passwords.
fn copy_privately(from: &Path, to: &Path) -> Result<()> {
    let copy = || {
        let mut copy = File::options().write(true).create_new(true).mode(0o600).open(to)?;
        copy.write_all(&fs::read(from)?)?;
        copy.sync_all()
    };
    copy().with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_of_format_12_keeps_its_form() {
        let stored =
            include_str!("../../../../tests/compat/format-12/written/segue-originals-1/segue-rescue.json");
        let record: Record = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&record).unwrap(), stored.trim_end());
    }
}
