//! Keeps a product's packages away from their data directory while another product's server uses it.
//!
//! An update of those packages would give the directory back to their own user, and Debian's purge would delete it.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use segue_base::atomic_file::{self, write_public};

use super::{Manager, Packages};
use crate::command::{run, tool};

const DPKG_SCRIPTS: &str = "/var/lib/dpkg/info";
/// The prefix that disarms a path in a removal script.
const NOWHERE: &str = "/nonexistent";
/// Marks a guard that came with an entry in dpkg's list of owners, as opposed to one that the operator had made.
const HAS_OVERRIDE: &str = "# The directory is also listed by dpkg-statoverride.\n";

/// The directory in which the packages of `product` expect their data.
pub struct DataDirectory<'a> {
    manager: Manager,
    product: &'a str,
    pub path: PathBuf,
}

impl Packages {
    /// Returns the data directory of any product, as this host's package manager handles it.
    #[must_use]
    pub fn data_directory<'a>(&self, product: &'a str) -> DataDirectory<'a> {
        DataDirectory { manager: self.manager, product, path: Path::new("/var/lib").join(product) }
    }
}

impl DataDirectory<'_> {
    /// Returns whether `dir` is this directory or lies below it, also through a symbolic link.
    #[must_use]
    pub fn contains(&self, dir: &Path) -> bool {
        fs::canonicalize(&self.path).is_ok_and(|real| dir.starts_with(real))
    }

    /// Returns the file that keeps the packages away.
    #[must_use]
    pub fn guard_file(&self) -> PathBuf {
        match self.manager {
            Manager::Apt => format!("/etc/dpkg/dpkg.cfg.d/keep-{}-data", self.product).into(),
            Manager::Dnf => format!("/etc/rpm/macros.keep-{}-data", self.product).into(),
        }
    }

    /// Makes updates and removals leave the directory as it is now.
    ///
    /// # Errors
    /// The package manager's settings can't be changed.
    pub fn guard(&self) -> Result<()> {
        let path = self.path.to_string_lossy();
        let head = format!(
            "# Another server keeps its data in {path}, so the packages of {} must leave it alone.\n",
            self.product
        );
        let file = self.guard_file();
        let write = |text: String| {
            write_public(&file, &(head.clone() + &text))
                .with_context(|| format!("cannot write {}", file.display()))
        };
        if self.manager == Manager::Dnf {
            let shared = run(&mut tool("rpm", &["--eval", "%{?_netsharedpath}"]))?;
            let others = shared.trim().split(':').filter(|other| !other.is_empty() && *other != path);
            return write(format!(
                "%_netsharedpath {}\n",
                others.chain([&*path]).collect::<Vec<_>>().join(":")
            ));
        }
        if self.has_override() {
            return if file.exists() { Ok(()) } else { write(self.purge_hook()) };
        }
        write(HAS_OVERRIDE.to_owned() + &self.purge_hook())?;
        let found = fs::metadata(&self.path)?;
        // dpkg would stop working if the list had the name of a user that is later deleted.
        let entry = [
            format!("#{}", found.uid()),
            format!("#{}", found.gid()),
            format!("{:o}", found.mode() & 0o7777),
        ];
        run(tool("dpkg-statoverride", &["--add"]).args(entry).arg(&self.path)).map(drop)
    }

    /// Undoes [`Self::guard`], if that was called.
    ///
    /// # Errors
    /// The package manager's settings can't be changed.
    pub fn release(&self) -> Result<()> {
        let file = self.guard_file();
        let Ok(text) = fs::read_to_string(&file) else { return Ok(()) };
        if text.contains(HAS_OVERRIDE) && self.has_override() {
            run(tool("dpkg-statoverride", &["--remove"]).arg(&self.path))?;
        }
        if self.manager == Manager::Apt {
            let path = self.path.display();
            let restore = self.edit_scripts(&format!("s, {NOWHERE}{path}, {path},g"));
            run(&mut tool("sh", &["-c", &restore]))?;
        }
        Ok(atomic_file::remove(&file)?)
    }

    fn has_override(&self) -> bool {
        run(tool("dpkg-statoverride", &["--list"]).arg(&self.path)).is_ok()
    }

    /// dpkg has no setting that protects a path from a removal script, and every update brings a new script. It therefore runs this
    /// hook, which takes the path out of the script's `rm`, before it removes anything.
    fn purge_hook(&self) -> String {
        let path = self.path.display();
        let disarm = self.edit_scripts(&format!("/rm /s, {path}, {NOWHERE}{path},g"));
        format!("pre-invoke=case $DPKG_HOOK_ACTION in remove | purge) {disarm};; esac\n")
    }

    /// Returns a shell command that applies `script` to the removal scripts of the product's packages, of which there may be none.
    fn edit_scripts(&self, script: &str) -> String {
        format!("sed -i '{script}' {DPKG_SCRIPTS}/{}*.postrm 2>/dev/null || true", self.product)
    }
}
