//! Gives the data files that the server's user can't use to that user, and takes them back.

use std::{
    fs::{self, File},
    os::unix::fs::{MetadataExt, fchown},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use rustix::fs::{Mode, OFlags, openat};
use segue_base::accounts::user_name;
use segue_container::originals::ORIGINALS;
use segue_hosts::account::Account;
use serde::{Deserialize, Serialize};

use crate::{
    data_set::is_denied,
    entries, owner_of,
    report::{Kind, Repair},
    subject::Subject,
};

/// The owner that a file had before the rescue.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct FormerOwner {
    /// The path within the data directory, which is empty for that directory itself.
    pub name: PathBuf,
    uid: u32,
    gid: u32,
}

/// Lists the files of other users that the server can't use. A change of owner needs root, and a user that isn't merely assumed.
pub(crate) fn wrong(subject: &Subject) -> Result<Vec<FormerOwner>> {
    if Account::own().uid != 0 || !subject.is_account_known {
        return Ok(Vec::new());
    }
    let set = subject.data_set();
    let mut names = [set.entries(), set.existing(&subject.dir)].concat();
    names.extend(is_dedicated(subject).then(PathBuf::new));
    names.sort();
    names.dedup();
    let of_other_user = |name: PathBuf| {
        let Account { uid, gid, .. } = owner_of(&subject.dir.join(&name))?;
        (uid != subject.account.uid).then_some(FormerOwner { name, uid, gid })
    };
    let mut others: Vec<_> = names.into_iter().filter_map(of_other_user).collect();
    subject.account.run(|| {
        others.retain(|owner| is_denied(&subject.dir.join(&owner.name)));
        Ok(others)
    })
}

/// Returns whether the data directory has nothing but a server's data. Any other, such as `/`, must keep its owner.
fn is_dedicated(subject: &Subject) -> bool {
    let own = subject.data_set().entries();
    let is_data = |path: &Path| {
        let name = path.file_name().unwrap_or_default();
        own.iter().any(|own| own == name)
            || path.extension().is_some_and(|extension| extension == "rdb")
            || name.to_string_lossy().starts_with(ORIGINALS)
    };
    let all: Vec<_> = entries(&subject.dir).filter(|path| !path.ends_with("lost+found")).collect();
    !all.is_empty() && all.iter().all(|path| is_data(path))
}

pub(crate) fn repair(subject: &Subject, owners: &[FormerOwner]) -> Option<Repair> {
    let first = owners.first()?;
    let path = |owner: &FormerOwner| subject.dir.join(&owner.name).components().collect::<PathBuf>();
    let user = user_name(subject.account.uid);
    let others = match owners.len() - 1 {
        0 => String::new(),
        count => format!(" and {}", crate::counted(count as u64, "more file")),
    };
    Some(Repair {
        kind: Kind::ChangeOwner { files: owners.iter().map(path).collect() },
        cause: format!(
            "it runs as {user}, but {} belongs to {}",
            path(first).display(),
            user_name(first.uid)
        ),
        change: format!("make {user} the owner of {}{others}", path(first).display()),
    })
}

pub(crate) fn give_to_server(subject: &Subject, owners: &[FormerOwner]) -> Result<()> {
    let Account { uid, gid, .. } = subject.account;
    owners.iter().try_for_each(|owner| change(&subject.dir, &owner.name, owner.uid, (uid, gid)))
}

pub(crate) fn restore(subject: &Subject, owners: &[FormerOwner]) -> Result<()> {
    let mut existing = owners.iter().filter(|owner| subject.dir.join(&owner.name).exists());
    existing
        .try_for_each(|owner| change(&subject.dir, &owner.name, subject.account.uid, (owner.uid, owner.gid)))
}

/// Changes the owner of a file if that is `from`. The server's user controls the directory, so no link may lead out of it.
fn change(dir: &Path, name: &Path, from: u32, (uid, gid): (u32, u32)) -> Result<()> {
    let change = || {
        let mut file = File::open(dir)?;
        for part in name {
            let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
            file = openat(&file, part, flags, Mode::empty())?.into();
        }
        let found = file.metadata()?;
        let guards_links =
            || fs::read("/proc/sys/fs/protected_hardlinks").is_ok_and(|value| value.starts_with(b"1"));
        ensure!(found.is_dir() || found.nlink() == 1 || guards_links(), "it has another name elsewhere");
        if found.uid() == from {
            fchown(&file, Some(uid), Some(gid))?;
        }
        Ok(())
    };
    change().with_context(|| format!("cannot give {} to {}", dir.join(name).display(), user_name(uid)))
}
