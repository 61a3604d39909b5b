//! Changes a stopped unit's binary and arguments without reloading systemd, which can take seconds.
//!
//! Before the stop, a temporary drop-in makes the unit start a symbolic link and read a file of variables. The link leads to the
//! running binary until it is flipped, so the unit can restart at any moment. All of this is in `/run`, and a reboot leaves
//! the permanent drop-in in charge.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use segue_base::atomic_file::write_public;

use super::{
    PERSISTENT, RELAXED, RELEASE, RUNTIME, Start, TRANSIENT, Unit, command_line::appending, escaped,
    libraries_of,
};

const STAGES: &str = "/run/segue-stages";
/// A link to the next binary. It exists once systemd has loaded the drop-in.
const NEXT: &str = "next";
const ARGUMENTS: &str = "arguments.env";
const LIBRARIES: &str = "libraries.env";

impl Unit {
    /// Prepares the unit so that [`Self::set_program`] with `next`, and then [`Self::relax`], need no reload. Does nothing if its
    /// sandbox or its command line rules that out.
    ///
    /// # Errors
    /// The files can't be written.
    pub fn stage(&self, next: &Path) -> Result<()> {
        self.unstage()?;
        let Start { prefixes, program, arguments } = self.start(&[TRANSIENT])?;
        let current = Path::new(&program);
        if prefixes.contains(['@', ':'])
            || !current.is_absolute()
            || !current.exists()
            || !self.can_see(STAGES.as_ref())?
        {
            return Ok(());
        }
        let stage = self.stage_directory();
        write_public(&stage.join(RELEASE), &self.release_drop_in(next)?.unwrap_or_default())?;
        let link = self.link_for(next);
        relink(current, &link)?;
        // With `@`, the server learns its real path.
        let command = format!("\"{prefixes}@{}\" \"{}\" {arguments}", escaped(&link), escaped(next));
        let mut text = self.down_condition() + RELAXED + &appending(&command, &["$SEGUE_ARGUMENTS"]);
        text += "Environment=SEGUE_ARGUMENTS=\n";
        for file in [ARGUMENTS, LIBRARIES] {
            text += &format!("EnvironmentFile=-{}\n", stage.join(file).display());
        }
        self.drop_in(RUNTIME, TRANSIENT, Some(&(text + &self.permission_to_run(next)?)))?;
        relink(next, &stage.join(NEXT))
    }

    /// Returns the binary for which the unit is staged.
    #[must_use]
    pub fn staged(&self) -> Option<PathBuf> {
        fs::read_link(self.stage_directory().join(NEXT))
            .ok()
            .filter(|_| self.file(RUNTIME, TRANSIENT).exists())
    }

    pub(super) fn flip(&self) -> Result<()> {
        let stage = self.stage_directory();
        let next = self.staged().context("the unit is not staged")?;
        let link = self.link_for(&next);
        let permanent = fs::read_to_string(stage.join(RELEASE))?;
        self.put(PERSISTENT, RELEASE, Some(&*permanent).filter(|text| !text.is_empty()))?;
        let libraries = libraries_of(&next);
        if libraries != libraries_of(&fs::read_link(&link)?) {
            write_public(
                &stage.join(LIBRARIES),
                &format!("LD_LIBRARY_PATH={}\n", libraries.unwrap_or_default()),
            )?;
        }
        relink(&next, &link)
    }

    pub(super) fn is_flipped(&self) -> bool {
        self.staged()
            .is_some_and(|next| fs::read_link(self.link_for(&next)).is_ok_and(|target| target == next))
    }

    pub(super) fn set_staged_arguments(&self, arguments: &[&str]) -> Result<()> {
        Ok(write_public(
            &self.stage_directory().join(ARGUMENTS),
            &format!("SEGUE_ARGUMENTS={}\n", arguments.join(" ")),
        )?)
    }

    pub(super) fn unstage(&self) -> Result<()> {
        if self.stage_directory().exists() { self.restore() } else { Ok(()) }
    }

    /// Removes the files once systemd no longer refers to them.
    pub(super) fn forget_staging(&self) -> Result<()> {
        let stage = self.stage_directory();
        if stage.exists() {
            fs::remove_dir_all(stage)?;
        }
        Ok(())
    }

    fn stage_directory(&self) -> PathBuf {
        // `EnvironmentFile=` would read a backslash as part of a pattern.
        Path::new(STAGES).join(self.0.replace('\\', "+"))
    }

    /// The link has the binary's name, because that becomes the name of the process.
    fn link_for(&self, next: &Path) -> PathBuf {
        self.stage_directory().join(next.file_name().unwrap_or_default())
    }
}

pub(super) fn relink(target: &Path, link: &Path) -> Result<()> {
    // Several units may have a link in this directory.
    let new = link.with_file_name(format!(".{}.new", link.file_name().unwrap_or_default().display()));
    let _absent = fs::remove_file(&new);
    symlink(target, &new)
        .and_then(|()| fs::rename(&new, link))
        .with_context(|| format!("cannot write {}", link.display()))
}
