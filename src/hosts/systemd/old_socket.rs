//! Keeps a Unix socket's path working for its users after the server has moved to another path and user.
//!
//! After each start, the unit has `systemd-tmpfiles` create a link and an ACL. That needs no Segue on the host.

use std::{
    fs,
    os::unix::{
        fs::{FileTypeExt, MetadataExt},
        net::UnixStream,
    },
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use segue_base::accounts::{group_or_id, user_or_id};
use serde::{Deserialize, Serialize};

use super::{PERSISTENT, Unit, escaped};
use crate::{
    account::Account,
    command::{run, tool},
};

pub(super) const RULES: &str = "old-socket.tmpfiles";
const NOBODY: u32 = 65_534;

/// A server's Unix socket, and who may connect to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Socket {
    pub path: PathBuf,
    uid: u32,
    /// `None` if the socket's group has no access.
    gid: Option<u32>,
}

impl Socket {
    /// Returns `None` unless this is a socket of the given account, since root will later change its permissions.
    #[must_use]
    pub fn at(path: &Path, owner: &Account) -> Option<Self> {
        const GROUP_MAY_WRITE: u32 = 0o020;
        let path = fs::canonicalize(path).ok()?;
        let found = fs::symlink_metadata(&path).ok()?;
        let gid = (found.mode() & GROUP_MAY_WRITE != 0).then_some(found.gid());
        (found.file_type().is_socket() && found.uid() == owner.uid).then_some(Self {
            path,
            uid: found.uid(),
            gid,
        })
    }

    /// Writes the rules for a unit whose socket is at `new`, and returns the settings that apply them.
    pub(super) fn keep_for(&self, unit: &Unit, new: &Path) -> Result<String> {
        unit.put(PERSISTENT, RULES, Some(&self.rules(new)))?;
        Ok(format!(
            "[Service]\nExecStartPost=-+systemd-tmpfiles --create \"{}\"\n",
            escaped(&unit.file(PERSISTENT, RULES))
        ))
    }

    fn rules(&self, new: &Path) -> String {
        let has_moved = new != self.path;
        let mut rules = String::new();
        if has_moved {
            rules += &format!("L+ \"{}\" - - - - {}\n", escaped(&self.path), escaped(new));
        }
        // By name, so that nobody inherits the access of an account that has been deleted.
        let group = self.gid.map(|gid| format!("g:{}", group_or_id(gid)));
        for entry in group.into_iter().chain([format!("u:{}", user_or_id(self.uid))]) {
            rules += &format!("a+ \"{}\" - - - - {entry}:rw-\n", escaped(new));
            if let Some(directory) = new.parent().filter(|_| has_moved) {
                rules += &format!("a+ \"{}\" - - - - {entry}:--x\n", escaped(directory));
            }
        }
        rules
    }

    pub(super) fn check(&self) -> Result<()> {
        let user = match self.gid {
            Some(gid) => Account { uid: NOBODY, gid, groups: Vec::new() },
            None => Account { uid: self.uid, gid: NOBODY, groups: Vec::new() },
        };
        user.run(|| Ok(UnixStream::connect(&self.path).map(drop)?))
            .with_context(|| format!("the users of {} can no longer connect to it", self.path.display()))
    }
}

impl Unit {
    /// Creates the old socket's link again. Another unit may have deleted it along with a runtime directory that they shared.
    pub fn relink_old_socket(&self) {
        let rules = self.file(PERSISTENT, RULES);
        if rules.exists() {
            let _some_account_is_gone = run(tool("systemd-tmpfiles", &["--create"]).arg(rules));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::{fs::PermissionsExt, net::UnixListener};

    use super::*;

    #[test]
    fn only_those_who_could_connect_get_access() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let _listener = UnixListener::bind(&path).unwrap();
        for (mode, has_group) in [(0o770, true), (0o750, false)] {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
            let rules = Socket::at(&path, &Account::own()).unwrap().rules("/run/new/socket".as_ref());
            assert_eq!(rules.contains(" g:"), has_group, "{rules}");
        }
        assert_eq!(Socket::at(directory.path(), &Account::own()), None);
    }
}
