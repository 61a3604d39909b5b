//! Performs operations as the server's user, because root must not follow paths that this user controls.

use std::{
    fs::{self, Metadata},
    io::{self, Write},
    os::unix::fs::{MetadataExt, PermissionsExt, fchown},
    path::Path,
    thread,
};

use anyhow::{Context, Result, anyhow};
use rustix::{
    fs::{Access, access},
    io::Errno,
    process::{Gid, Uid, geteuid},
    thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid},
};
use segue_base::accounts;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    pub uid: u32,
    pub gid: u32,
    pub groups: Vec<u32>,
}

/// Identifies one state of a file. It changes with every write, even one that leaves the same content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revision {
    inode: u64,
    bytes: u64,
    changed_at: (i64, i64),
}

impl Revision {
    #[must_use]
    pub fn of(file: &Path) -> Option<Self> {
        let found = fs::metadata(file).ok()?;
        Some(Self { inode: found.ino(), bytes: found.len(), changed_at: (found.ctime(), found.ctime_nsec()) })
    }
}

impl Account {
    /// Returns the effective user and groups of the current process.
    #[must_use]
    pub fn own() -> Self {
        let groups = rustix::process::getgroups().unwrap_or_default().into_iter().map(Gid::as_raw).collect();
        Self { uid: geteuid().as_raw(), gid: rustix::process::getegid().as_raw(), groups }
    }

    /// Looks up a user and a group by name or numeric ID.
    ///
    /// # Errors
    /// The user or the group doesn't exist.
    pub fn named(user: &str, group: &str) -> Result<Self> {
        let uid = accounts::uid(user);
        let gid = accounts::gid(group);
        Ok(Self {
            uid: uid.map_err(|why| anyhow!(why))?,
            gid: gid.map_err(|why| anyhow!(why))?,
            groups: Vec::new(),
        })
    }

    /// Looks up the account under which a supervisor starts a process. Without a `group`, the user has its default one, or else
    /// `gid_default`. It is in the `further` groups, and in those that list it.
    ///
    /// # Errors
    /// The user or a group doesn't exist.
    pub fn of_service<'a>(
        user: &str,
        group: Option<&str>,
        further: impl IntoIterator<Item = &'a str>,
        gid_default: impl FnOnce(u32) -> u32,
    ) -> Result<Self> {
        let look_up = || {
            let uid = accounts::uid(user)?;
            let gid = group.map(accounts::gid).transpose()?.or_else(|| accounts::default_gid(uid));
            let mut groups = further.into_iter().map(accounts::gid).collect::<Result<Vec<_>, _>>()?;
            groups.extend(accounts::memberships(uid));
            Ok(Self { uid, gid: gid.unwrap_or_else(|| gid_default(uid)), groups })
        };
        look_up().map_err(|why: String| anyhow!(why))
    }

    /// Runs `work` on a thread that has dropped privileges to this account. Processes spawned by `work` inherit those
    /// credentials. Unless the caller is root, the user is left unchanged.
    ///
    /// # Errors
    /// Switching the user fails, or `work` returns an error.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let switch = || {
            let uid = Uid::from_raw(self.uid);
            let gid = Gid::from_raw(self.gid);
            set_thread_groups(&self.groups.iter().copied().map(Gid::from_raw).collect::<Vec<_>>())?;
            set_thread_res_gid(gid, gid, gid)?;
            set_thread_res_uid(uid, uid, uid)
        };
        let as_user = || {
            if geteuid().is_root() && self.uid != 0 {
                switch().with_context(|| format!("cannot act as {}", accounts::user_name(self.uid)))?;
            }
            work()
        };
        thread::scope(|scope| scope.spawn(as_user).join())
            .unwrap_or_else(|_| Err(anyhow!("a thread panicked")))
    }

    /// Replaces a file's contents as this user. If `is_trusted` is set and the file's entire path is writable only by root, it is
    /// written as root instead.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn replace(&self, file: &Path, content: &[u8], is_trusted: bool) -> Result<()> {
        self.replace_revision(file, None, content, is_trusted)
    }

    /// Like [`Self::replace`], and then gives the file back to its owner if that was somebody else.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn replace_for_owner(&self, file: &Path, content: &[u8], is_trusted: bool) -> Result<()> {
        let old = fs::metadata(file).ok();
        self.replace(file, content, is_trusted)?;
        let (Some(old), true) = (old, geteuid().is_root()) else { return Ok(()) };
        // Root gives away only a file that this user could open, and that is its own.
        let new = self.run(|| Ok(fs::File::open(file)?))?;
        if new.metadata()?.uid() == self.uid {
            fchown(&new, Some(old.uid()), Some(old.gid()))?;
        }
        Ok(())
    }

    /// Like [`Self::replace`], but only if the file still has the `expected` revision, if that is given.
    ///
    /// # Errors
    /// The file has changed, or can't be written.
    pub fn replace_revision(
        &self,
        file: &Path,
        expected: Option<Revision>,
        content: &[u8],
        is_trusted: bool,
    ) -> Result<()> {
        self.write(file, is_trusted, |real| replace(real, expected, content))
    }

    /// Checks that [`Self::replace`] has the permissions it needs, without changing anything.
    ///
    /// # Errors
    /// Neither the file nor its directory can be written.
    pub fn check_replace(&self, file: &Path, is_trusted: bool) -> Result<()> {
        self.write(file, is_trusted, |real| match access(real, Access::WRITE_OK) {
            Err(Errno::ACCESS) => Ok(access(real.parent().unwrap_or(real), Access::WRITE_OK)?),
            other => Ok(other?),
        })
    }

    /// Checks that this user may append to a file.
    ///
    /// # Errors
    /// The file is not writable.
    pub fn check_append(&self, file: &Path) -> Result<()> {
        self.write(file, false, |real| Ok(access(real, Access::WRITE_OK)?))
    }

    /// Calls `write` with the file's canonical path. It runs as this user, or as root if `is_trusted` is set and only root can
    /// modify the path.
    fn write(
        &self,
        file: &Path,
        is_trusted: bool,
        write: impl FnOnce(&Path) -> io::Result<()> + Send,
    ) -> Result<()> {
        let is_roots = |path: &Path| {
            fs::metadata(path).is_ok_and(|metadata| metadata.uid() == 0 && metadata.mode() & 0o022 == 0)
        };
        let real = fs::canonicalize(file).unwrap_or_else(|_| file.to_owned());
        let written = if is_trusted && file.ancestors().chain(real.ancestors()).all(is_roots) {
            write(&real).map_err(Into::into)
        } else {
            self.run(|| Ok(write(&real)?))
        };
        written
            .with_context(|| format!("cannot write {} as {}", file.display(), accounts::user_name(self.uid)))
    }
}

/// Replaces a file atomically, preserving its owner and mode. Falls back to overwriting it in place if its directory is read-only
/// or the file is a mount point.
fn replace(file: &Path, expected: Option<Revision>, content: &[u8]) -> io::Result<()> {
    let check_revision = || {
        if expected.is_some() && Revision::of(file) != expected {
            return Err(io::Error::other("another process has changed it meanwhile"));
        }
        Ok(())
    };
    let directory = file.parent().unwrap_or(Path::new("/"));
    let old = fs::metadata(file).ok();
    let atomically = |old: Option<&Metadata>| {
        let mut new = tempfile::NamedTempFile::new_in(directory)?;
        new.write_all(content)?;
        if let Some(old) = old {
            // Only root can give a file away, and the server's own rewrite doesn't either.
            let _denied = fchown(new.as_file(), Some(old.uid()), Some(old.gid()));
        }
        new.as_file()
            .set_permissions(fs::Permissions::from_mode(old.map_or(0o640, |old| old.mode() & 0o777)))?;
        new.as_file().sync_all()?;
        // Checked last, because the sync can take long.
        check_revision()?;
        new.persist(file)?;
        fs::File::open(directory)?.sync_all()
    };
    match atomically(old.as_ref()) {
        Err(error) if old.is_some() && error.kind() != io::ErrorKind::StorageFull => {
            check_revision()?;
            let mut same = fs::File::options().write(true).open(file)?;
            same.write_all(content)?;
            same.set_len(content.len() as u64)?;
            same.sync_all()
        }
        written => written,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_was_rewritten_since_it_was_read_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("redis.conf");
        fs::write(&file, "port 1").unwrap();
        let read = Revision::of(&file);
        Account::own().replace_revision(&file, read, b"port 1", false).unwrap();

        assert!(Account::own().replace_revision(&file, read, b"replicaof db1 1", false).is_err());
        assert_eq!(fs::read(&file).unwrap(), b"port 1");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
