//! The files that belong to one server. Others in its directory may belong to another server, and are left alone.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Result, bail, ensure};
use rustix::fs::{Access, access};
use segue_base::accounts::user_name;
use segue_family_redis::files::DataFiles;
use segue_store::upkeep::Settings;

#[derive(Clone)]
pub(crate) struct DataSet {
    pub files: DataFiles,
    has_log: bool,
    has_nodes: bool,
}

impl DataSet {
    pub fn of(settings: &Settings) -> Self {
        let is_on = |name: &str| settings.get(name).is_some_and(|value| value.eq_ignore_ascii_case(b"yes"));
        let has_log = is_on("appendonly");
        let files = DataFiles { appends: has_log, ..DataFiles::of(settings) };
        Self { files, has_log, has_nodes: is_on("cluster-enabled") }
    }

    /// Infers the files of a server whose options are unknown.
    pub fn found_in(dir: &Path) -> Self {
        Self { files: DataFiles::found_in(dir, &Settings::new()), has_log: true, has_nodes: true }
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

    /// Fails if this thread's user, as whom the server runs, can't use the files, or if the AOF lacks its manifest.
    pub fn check_usable(&self, dir: &Path) -> Result<()> {
        for name in self.existing(dir) {
            let is_appended = name.extension().is_some_and(|extension| extension == "aof");
            let needs = if is_appended { Access::READ_OK | Access::WRITE_OK } else { Access::READ_OK };
            let path = dir.join(&name);
            let user = user_name(rustix::process::geteuid().as_raw());
            ensure!(
                access(&path, needs) != Err(rustix::io::Errno::ACCESS),
                "the server runs as {user}, who may not use {}: run chown -R {user}: {}",
                path.display(),
                dir.display()
            );
        }
        let logs = dir.join(&self.files.append_dir);
        let has_parts = self.existing(dir).iter().any(|name| name.starts_with(&self.files.append_dir));
        ensure!(
            !has_parts || self.manifest(dir).exists(),
            "{} has no manifest, so the server would ignore its parts. {HOW_TO_COMPLETE}",
            logs.display()
        );
        Ok(())
    }

    fn manifest(&self, dir: &Path) -> PathBuf {
        dir.join(&self.files.append_dir).join(format!("{}.manifest", self.files.append_file.display()))
    }
}

pub(crate) const HOW_TO_COMPLETE: &str = "Restore the missing file as docs/rescue.md shows, or move that directory away to start from the snapshot";

pub(crate) fn is_manifest(path: &Path) -> bool {
    let is_temporary = path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"temp-"));
    path.extension().is_some_and(|extension| extension == "manifest") && !is_temporary
}
