//! The files that belong to one server. Others in its directory may belong to another server, and are left alone.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Result, bail};
use rustix::fs::{Access, access};
use segue_base::accounts::user_or_id;
use segue_family_redis::files::DataFiles;
use segue_store::upkeep::Settings;

use crate::owner_of;

#[derive(Clone)]
pub(crate) struct DataSet {
    pub files: DataFiles,
    pub has_log: bool,
    pub has_nodes: bool,
}

impl DataSet {
    pub fn of(settings: &Settings) -> Self {
        let is_on = |name: &str| settings.get(name).is_some_and(|value| value.eq_ignore_ascii_case(b"yes"));
        let has_log = is_on("appendonly");
        let files = DataFiles { appends: has_log, ..DataFiles::of(settings) };
        Self { files, has_log, has_nodes: is_on("cluster-enabled") }
    }

    /// Infers the files of a server whose options are unknown.
    pub fn found_in(dir: &Path, known: &Settings) -> Self {
        let files = DataFiles { appends: false, ..DataFiles::found_in(dir, known) };
        Self { files, has_log: true, has_nodes: true }
    }

    /// Returns the files that the server would have with `appendonly yes`.
    pub fn appending(&self) -> Self {
        Self { files: DataFiles { appends: true, ..self.files.clone() }, has_log: true, ..*self }
    }

    /// Returns the names that the server writes in its data directory, whether or not they exist.
    pub fn entries(&self) -> Vec<PathBuf> {
        let DataFiles { snapshot, append_file, append_dir, nodes, .. } = &self.files;
        let all = [
            (snapshot, true),
            (append_file, self.has_log),
            (append_dir, self.has_log),
            (nodes, self.has_nodes),
        ];
        all.into_iter()
            .filter(|(name, is_used)| *is_used && name.is_relative())
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Lists the files that exist in `dir`, with each part of an AOF directory.
    pub fn existing(&self, dir: &Path) -> Vec<PathBuf> {
        let entries = self.entries();
        let mut names = self.files.all(dir);
        names.retain(|name| entries.iter().any(|entry| name.starts_with(entry)));
        names.sort();
        names
    }

    /// Fails unless the files can be replaced as a whole, by renaming.
    pub fn check_movable(&self, dir: &Path) -> Result<()> {
        if let Some(link) = self.entries().iter().map(|name| dir.join(name)).find(|path| path.is_symlink()) {
            bail!("{} is a symbolic link: specify the directory of its target", link.display());
        }
        let entries = fs::read_dir(dir.join(&self.files.append_dir)).into_iter().flatten().flatten();
        let mut others =
            entries.map(|entry| entry.path()).filter(|path| is_manifest(path) && *path != self.manifest(dir));
        match others.next() {
            Some(other) if self.has_log => {
                bail!("{} belongs to another server: give each server its own appenddirname", other.display())
            }
            _ => Ok(()),
        }
    }

    /// Fails if this thread's user, as whom the server runs, can't use the files.
    pub fn check_usable(&self, dir: &Path) -> Result<()> {
        let Some(path) = self.existing(dir).iter().map(|name| dir.join(name)).find(|path| is_denied(path))
        else {
            return Ok(());
        };
        let (uid, file) = (rustix::process::geteuid().as_raw(), path.display());
        let user = user_or_id(uid);
        let remedy = match owner_of(&path) {
            Some(owner) if owner.uid == uid => format!("chmod u+rw {file}"),
            _ => format!("chown -R {user}: {}", dir.display()),
        };
        bail!("the user {user} may not use {file}: run {remedy}")
    }

    pub fn manifest(&self, dir: &Path) -> PathBuf {
        dir.join(&self.files.append_dir).join(format!("{}.manifest", self.files.append_file.display()))
    }
}

/// Returns whether this thread's user lacks a permission that a server needs for one of its files or directories.
pub(crate) fn is_denied(path: &Path) -> bool {
    let needs = match path.extension() {
        _ if path.is_dir() => Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK,
        Some(extension) if extension == "aof" || extension == "conf" => Access::READ_OK | Access::WRITE_OK,
        _ => Access::READ_OK,
    };
    access(path, needs) == Err(rustix::io::Errno::ACCESS)
}

pub(crate) fn is_manifest(path: &Path) -> bool {
    let is_temporary = path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"temp-"));
    path.extension().is_some_and(|extension| extension == "manifest") && !is_temporary
}
