//! Persistent copies of unpacked packages. A systemd unit runs its server from such a copy when the installed packages can't be
//! replaced yet.

use std::{
    fs,
    path::{Component, Path, PathBuf},
};

use anyhow::{Context, Result};
use segue_base::atomic_file;

use super::{Packages, ROOT, create, create_public, library_path};
use crate::command::{run, tool};

/// The directory for persistent copies of unpacked server packages, one subdirectory each. Unlike the download cache, it is kept
/// after Segue is uninstalled for as long as a systemd unit needs it.
pub const COPIES: &str = "/opt/segue-packages";
/// The manifest file that lists the packages unpacked in its directory.
const DESCRIPTION: &str = "packages.json";

/// A file inside a persistent copy of unpacked packages.
#[derive(Debug, PartialEq, Eq)]
pub struct Copied {
    copy: PathBuf,
    /// The path that the file has when the packages are installed normally.
    pub installed: PathBuf,
}

impl Copied {
    /// Finds the directory of unpacked packages under `COPIES` that contains `file`. Returns `None` if there is none.
    #[must_use]
    pub fn at(file: &Path) -> Option<Self> {
        let mut parts = file.strip_prefix(COPIES).ok()?.components();
        let Component::Normal(name) = parts.next()? else { return None };
        let installed = Path::new("/").join(parts.as_path().strip_prefix(ROOT).ok()?);
        Some(Self { copy: Path::new(COPIES).join(name), installed })
    }

    /// Returns the directory that the packages were unpacked into. It corresponds to `/` in a normal installation.
    #[must_use]
    pub fn root(&self) -> PathBuf {
        self.copy.join(ROOT)
    }

    /// Returns the `LD_LIBRARY_PATH` for the copy's binaries, or `None` if it has no libraries.
    #[must_use]
    pub fn library_path(&self) -> Option<String> {
        let path = library_path(&self.root());
        let mut files = path.split(':').flat_map(fs::read_dir).flatten().flatten();
        files.any(|file| file.file_name().to_string_lossy().contains(".so")).then(|| path.clone())
    }

    /// Reads the package names and version from the manifest of the unpacked package directory that contains this file.
    ///
    /// # Errors
    /// The manifest is missing or unreadable.
    pub fn packages(&self) -> Result<Packages> {
        let file = self.copy.join(DESCRIPTION);
        atomic_file::read_json(&file)?.with_context(|| format!("{} is missing", file.display()))
    }
}

impl Packages {
    pub(super) fn copy(&self) -> PathBuf {
        Path::new(COPIES).join(self.directory_name())
    }

    /// Maps the installed path of a packaged file to its path in the persistent copy.
    #[must_use]
    pub fn in_copy(&self, installed: &Path) -> PathBuf {
        self.copy().join(ROOT).join(installed.strip_prefix("/").unwrap_or(installed))
    }

    /// Creates a persistent copy of the unpacked packages, unless one already exists.
    ///
    /// # Errors
    /// The packages are unavailable, or the copy can't be written.
    pub fn keep_copy(&self) -> Result<()> {
        let copy = self.copy();
        if copy.exists() {
            return Ok(());
        }
        self.fetch()?;
        create_public(COPIES.as_ref())?;
        let fill = |into: &Path| {
            // New files get the SELinux label of their new place.
            run(tool("cp", &["-RPT", "--preserve=mode"]).arg(self.cached()).arg(into))?;
            Ok(fs::write(into.join(DESCRIPTION), serde_json::to_vec(self)?)?)
        };
        create(&copy, fill).with_context(|| format!("cannot write {}", copy.display()))
    }
}

/// Deletes the unpacked package copies that are no longer needed. A copy is kept if it contains one of `programs` or was made
/// from one of `packages`.
pub fn remove_unused(programs: &[PathBuf], packages: &[&Packages]) {
    for copy in fs::read_dir(COPIES).into_iter().flatten().flatten().map(|entry| entry.path()) {
        let is_started = programs.iter().any(|program| program.starts_with(&copy));
        if !is_started && packages.iter().all(|packages| packages.copy() != copy) {
            let _stays = fs::remove_dir_all(&copy);
        }
    }
    let _has_copies = fs::remove_dir(COPIES);
}

#[cfg(test)]
mod tests {
    use super::{super::Manager, *};

    #[test]
    fn a_file_of_a_copy_knows_its_installed_path() {
        let packages =
            Packages { manager: Manager::Apt, names: vec!["db".to_owned()], version: "5:8.0-1".to_owned() };
        let copied = Copied::at(&packages.in_copy("/usr/bin/db".as_ref())).unwrap();
        assert_eq!(copied.root(), Path::new("/opt/segue-packages/db_5_8.0-1/root"));
        assert_eq!(copied.installed, Path::new("/usr/bin/db"));
        for elsewhere in ["/usr/bin/db", "/opt/segue-packages/db/db.deb", "/opt/segue-packages/../root/db"] {
            assert_eq!(Copied::at(elsewhere.as_ref()), None);
        }
    }
}
