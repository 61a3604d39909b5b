//! Moves converted files into place, and keeps the originals.
//!
//! Each file is exchanged atomically, so a server always finds a complete file, no matter when this process is killed. If a move
//! fails, the earlier ones are undone. On file systems without atomic exchange, each swap takes two renames, and a plan in the
//! staging directory lets the next run finish an interrupted one.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use segue_base::atomic_file;
use segue_core::Release;
use segue_family_redis::files::judge::written_at;
use segue_ops::Error;
use serde::{Deserialize, Serialize};

use crate::originals::{mark_expendable, next_name};

const STAGING: &str = ".segue-staging";
const STAGED: &str = "new";
const PLAN: &str = "plan.json";

/// A set of file replacements that is being staged. All names are relative to the data directory.
pub struct Swap<'a> {
    dir: &'a Path,
    renames: Vec<Rename>,
    expendable: Vec<PathBuf>,
}

#[derive(Serialize, Deserialize)]
struct Plan {
    /// The target release. It is written only for compatibility with Segue 0.3.0.
    release: String,
    originals: PathBuf,
    renames: Vec<Rename>,
    /// The originals whose replacements have all of their content.
    #[serde(default)]
    expendable: Vec<PathBuf>,
}

/// A file or directory to set aside, and its replacement.
#[derive(Serialize, Deserialize)]
struct Rename {
    old: Option<PathBuf>,
    new: PathBuf,
}

impl<'a> Swap<'a> {
    /// Returns the directory that is deleted when the swap ends.
    pub fn staging(dir: &Path) -> PathBuf {
        dir.join(STAGING)
    }

    /// Returns the directory that holds the staged files under their names.
    pub fn staged_dir(&self) -> PathBuf {
        self.dir.join(STAGING).join(STAGED)
    }

    pub fn is_staged(dir: &Path) -> bool {
        dir.join(STAGING).exists()
    }

    pub fn is_interrupted(dir: &Path) -> bool {
        dir.join(STAGING).join(PLAN).exists()
    }

    /// Recovers from an interrupted replacement of data files: half-done renames are finished, and the other staged files are
    /// discarded. Returns the directory that holds the original files, if any.
    pub fn recover(
        dir: &Path,
        annotate: impl FnOnce(&Path) -> Result<(), Error>,
    ) -> Result<Option<PathBuf>, Error> {
        let staging = dir.join(STAGING);
        let file = dir.join(STAGING).join(PLAN);
        let Some(plan) = atomic_file::read_json::<Plan>(&file).map_err(Error::cannot("read", &file))? else {
            return Ok(None);
        };
        let originals = dir.join(&plan.originals);
        for rename in &plan.renames {
            rename.complete(dir, &originals, written_at(&file))?;
        }
        let _has_originals = fs::remove_dir(&originals);
        plan.annotate(&originals, annotate)?;
        finish(dir).map_err(Error::cannot("delete", &staging))?;
        Ok(originals.exists().then_some(originals))
    }

    /// Starts a new swap, deleting any files left over from an earlier one. The caller must have exclusive use of the directory.
    pub fn new(dir: &'a Path) -> Self {
        let swap = Self { dir, renames: Vec::new(), expendable: Vec::new() };
        swap.discard();
        swap
    }

    /// Returns the staging path to which the new content of `name` should be written.
    pub fn stage(&self, name: &Path) -> Result<PathBuf, Error> {
        let path = staged(self.dir, name);
        make_parent(&path).map_err(Error::cannot("write", self.dir))?;
        Ok(path)
    }

    /// Schedules an existing file, which the server may need, to be replaced with its staged version.
    pub fn replace(&mut self, name: &Path) {
        self.renames.push(Rename { old: Some(name.to_owned()), new: name.to_owned() });
    }

    /// Schedules a staged file to be added to the data directory. Use this if the server doesn't need any existing file with that
    /// name, which gets set aside.
    pub fn add(&mut self, name: &Path) {
        self.renames.push(Rename { old: None, new: name.to_owned() });
    }

    /// Schedules `name` to be set aside once `successor` is in place.
    pub fn set_aside(&mut self, name: &Path, successor: &Path) {
        self.renames.push(Rename { old: Some(name.to_owned()), new: successor.to_owned() });
    }

    /// Returns the names that will get new content.
    pub fn scheduled(&self) -> impl Iterator<Item = &Path> {
        self.renames.iter().map(|rename| &*rename.new)
    }

    /// Allows the original of `name` to be deleted later, because nothing of it is omitted.
    pub fn allow_deletion(&mut self, name: &Path) {
        self.expendable.push(name.to_owned());
    }

    /// Performs the scheduled replacements. Returns the directory that holds the originals, if any were kept. The swap counts as
    /// interrupted until `annotate` has succeeded for that directory.
    pub fn commit(
        mut self,
        release: &Release,
        annotate: impl FnOnce(&Path) -> Result<(), Error>,
    ) -> Result<Option<PathBuf>, Error> {
        self.commit_to(next_name(self.dir), release, annotate)
    }

    /// Like [`Self::commit`], with the name of the directory for the originals, which may already hold other files.
    pub fn commit_to(
        &mut self,
        originals: PathBuf,
        release: &Release,
        annotate: impl FnOnce(&Path) -> Result<(), Error>,
    ) -> Result<Option<PathBuf>, Error> {
        if self.renames.is_empty() {
            return Ok(None);
        }
        let dir = self.dir;
        let staging = self.dir.join(STAGING);
        let is_own = !dir.join(&originals).exists();
        let plan = self.write_plan(originals, release).map_err(Error::cannot("write", &staging))?;
        let originals = dir.join(&plan.originals);
        let mut moves = Moves::default();
        for rename in &plan.renames {
            let Err(error) = rename.carry_out(dir, &originals, &mut moves) else { continue };
            let cause = explain(&dir.join(rename.old.as_ref().unwrap_or(&rename.new)), &error);
            if moves.undo().is_err() {
                return Err(Error::Aborted { cause, state: "the next start completes the conversion" });
            }
            let _harmless = if is_own { remove(&originals) } else { Ok(()) }.and_then(|()| finish(dir));
            return Err(Error::Aborted { cause, state: "nothing was changed" });
        }
        plan.annotate(&originals, annotate)?;
        let _deleted_by_the_next_run = finish(dir);
        Ok(originals.exists().then_some(originals))
    }

    fn write_plan(&mut self, originals: PathBuf, release: &Release) -> io::Result<Plan> {
        let plan = Plan {
            release: release.to_string(),
            originals,
            renames: std::mem::take(&mut self.renames),
            expendable: std::mem::take(&mut self.expendable),
        };
        let staging = self.dir.join(STAGING);
        sync(self.dir)?;
        atomic_file::write_json(&staging, &staging.join(PLAN), &plan)?;
        Ok(plan)
    }

    fn discard(&self) {
        if !Self::is_interrupted(self.dir) {
            let _deleted_by_the_next_run = remove(&self.dir.join(STAGING));
        }
    }
}

impl Drop for Swap<'_> {
    fn drop(&mut self) {
        self.discard();
    }
}

impl Plan {
    /// Writes the records that belong beside the originals, if there are any.
    fn annotate(&self, originals: &Path, more: impl FnOnce(&Path) -> Result<(), Error>) -> Result<(), Error> {
        if !originals.exists() {
            return Ok(());
        }
        mark_expendable(originals, &self.expendable).map_err(Error::cannot("write", originals))?;
        more(originals)
    }
}

impl Rename {
    fn carry_out(&self, dir: &Path, originals: &Path, moves: &mut Moves) -> io::Result<()> {
        let staged = staged(dir, &self.new);
        let live = dir.join(&self.new);
        let kept = originals.join(&self.new);
        match &self.old {
            Some(old) if *old != self.new => return moves.rename(&dir.join(old), &originals.join(old)),
            Some(_) => {
                moves.rename(&staged, &kept)?;
                match moves.exchange(&kept, &live) {
                    Err(error) if lacks_exchange(&error) => moves.rename(&kept, &staged)?,
                    exchanged => return exchanged,
                }
            }
            None => {}
        }
        if live.exists() {
            moves.rename(&live, &kept)?;
        }
        moves.rename(&staged, &live)
    }

    fn complete(&self, dir: &Path, originals: &Path, planned_at: Option<SystemTime>) -> Result<(), Error> {
        let Some(old) = &self.old else { return Ok(()) };
        let staged = staged(dir, &self.new);
        let live = dir.join(&self.new);
        let kept = originals.join(old);
        let is_written_since = |name: &Path| written_at(&dir.join(name)) > planned_at;
        let mut moves = Moves::default();
        if staged.exists() && kept.exists() {
            if let Some(name) = [old, &self.new].into_iter().find(|name| is_written_since(name)) {
                return Err(Error::failed(format_args!(
                    "a conversion was interrupted, and a server has written {} since: move back what it lacks from {}, then delete {}",
                    dir.join(name).display(),
                    originals.display(),
                    dir.join(STAGING).display()
                )));
            }
            return moves.rename(&staged, &live).map_err(Error::cannot("move", &staged));
        }
        let is_superseded = *old != self.new && !staged.exists() && live.exists();
        if is_superseded && dir.join(old).exists() && !is_written_since(old) {
            return moves.rename(&dir.join(old), &kept).map_err(Error::cannot("move", &dir.join(old)));
        }
        Ok(())
    }
}

/// A log of completed file renames, kept so that they can be undone.
#[derive(Default)]
struct Moves(Vec<(PathBuf, PathBuf, RenameFlags)>);

impl Moves {
    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        make_parent(to)?;
        self.make(from, to, RenameFlags::empty())
    }

    fn exchange(&mut self, one: &Path, other: &Path) -> io::Result<()> {
        self.make(one, other, RenameFlags::EXCHANGE)
    }

    fn make(&mut self, from: &Path, to: &Path, flags: RenameFlags) -> io::Result<()> {
        renameat_with(CWD, from, CWD, to, flags)?;
        self.0.push((from.to_owned(), to.to_owned(), flags));
        to.parent().map_or(Ok(()), sync)
    }

    fn undo(self) -> io::Result<()> {
        let mut reverse = Self::default();
        self.0.iter().rev().try_for_each(|(from, to, flags)| reverse.make(to, from, *flags))
    }
}

fn lacks_exchange(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported)
}

fn explain(path: &Path, error: &io::Error) -> String {
    let path = path.display();
    match error.kind() {
        io::ErrorKind::ResourceBusy | io::ErrorKind::CrossesDevices => format!(
            "cannot replace {path}, because it is mounted: mount the directory that contains it instead"
        ),
        _ => format!("cannot replace {path}: {error}"),
    }
}

fn staged(dir: &Path, name: &Path) -> PathBuf {
    dir.join(STAGING).join(STAGED).join(name)
}

/// Deletes the staging directory, starting with the file that lists the planned renames.
fn finish(dir: &Path) -> io::Result<()> {
    let staging = dir.join(STAGING);
    fs::remove_file(staging.join(PLAN))?;
    remove(&staging)?;
    sync(dir)
}

fn make_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)
}

fn sync(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

fn remove(dir: &Path) -> io::Result<()> {
    if dir.exists() { fs::remove_dir_all(dir) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const KEPT: &str = "segue-originals-1";

    fn release() -> Release {
        "redis-7.0".parse().unwrap()
    }

    fn read(dir: &Path, name: &str) -> String {
        fs::read_to_string(dir.join(name)).unwrap_or_default()
    }

    /// Stages new content for the files `a` and `b`.
    fn staged_pair(dir: &Path) -> Swap<'_> {
        let mut swap = Swap::new(dir);
        for name in ["a", "b"].map(Path::new) {
            fs::write(dir.join(name), "old").unwrap();
            fs::write(swap.stage(name).unwrap(), "new").unwrap();
            swap.replace(name);
        }
        swap
    }

    /// Simulates a crash after the first `count` of the four renames needed on a file system without atomic exchange.
    fn interrupted(count: usize) -> tempfile::TempDir {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path();
        staged_pair(dir).write_plan(KEPT.into(), &release()).unwrap();
        let renames = ["a", "b"]
            .map(Path::new)
            .map(|name| [(dir.join(name), dir.join(KEPT).join(name)), (staged(dir, name), dir.join(name))]);
        for (from, to) in renames.as_flattened().iter().take(count) {
            Moves::default().rename(from, to).unwrap();
        }
        temporary
    }

    #[test]
    fn after_an_interruption_each_file_is_either_old_or_new_with_its_original() {
        let expected = ["old old  ", "new old old ", "new old old ", "new new old old", "new new old old"];
        for (count, expected) in expected.into_iter().enumerate() {
            let dir = interrupted(count);
            assert_eq!(Swap::recover(dir.path(), |_| Ok(())).unwrap().is_some(), count > 0);
            let contents =
                ["a", "b", "segue-originals-1/a", "segue-originals-1/b"].map(|name| read(dir.path(), name));
            assert_eq!(contents.join(" "), expected, "after {count}");
            assert!(!Swap::is_staged(dir.path()));
        }
    }

    #[test]
    fn what_a_server_wrote_after_the_interruption_is_not_replaced() {
        let dir = interrupted(1);
        let file = dir.path().join("a");
        fs::write(&file, "later").unwrap();
        File::open(&file).unwrap().set_modified(SystemTime::now() + Duration::from_secs(1)).unwrap();
        assert!(Swap::recover(dir.path(), |_| Ok(())).unwrap_err().to_string().contains("/a since"));
        assert_eq!(read(dir.path(), "a"), "later");
    }

    #[test]
    fn a_failed_move_undoes_the_earlier_ones() {
        let dir = tempfile::tempdir().unwrap();
        let mut swap = staged_pair(dir.path());
        swap.set_aside("missing".as_ref(), "a".as_ref());
        assert!(swap.commit(&release(), |_| Ok(())).unwrap_err().to_string().contains("nothing was changed"));
        assert_eq!(["a", "b"].map(|name| read(dir.path(), name)), ["old", "old"]);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    }

    #[test]
    fn a_recovery_knows_which_originals_are_expendable() {
        let dir = tempfile::tempdir().unwrap();
        let mut swap = staged_pair(dir.path());
        swap.allow_deletion("a".as_ref());
        swap.write_plan(KEPT.into(), &release()).unwrap();
        Moves::default().rename(&dir.path().join("a"), &dir.path().join(KEPT).join("a")).unwrap();
        Swap::recover(dir.path(), |_| Ok(())).unwrap();
        assert_eq!(crate::originals::Room::found_in(dir.path()).unwrap().expendable_bytes, 3);
    }

    #[test]
    fn a_note_that_was_not_written_is_left_to_the_next_run() {
        let dir = tempfile::tempdir().unwrap();
        assert!(staged_pair(dir.path()).commit(&release(), |_| Err(Error::failed("killed"))).is_err());
        let annotate = |originals: &Path| fs::write(originals.join("note"), "note").map_err(Error::failed);
        Swap::recover(dir.path(), annotate).unwrap();
        assert_eq!(["a", "segue-originals-1/note"].map(|name| read(dir.path(), name)), ["new", "note"]);
    }
}
