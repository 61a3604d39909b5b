//! Runs a command under the restrictions of a unit, as a temporary unit of its own.

use std::{
    fs,
    os::unix::fs::{PermissionsExt, chown},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Result;
use segue_base::atomic_file::write_public;
use tempfile::TempDir;

use super::{RUNTIME, Unit, escaped, shown, systemctl};
use crate::account::Account;

/// The beginnings of the settings that restrict a unit's process, or give it what it needs to run.
const INHERITED: [&str; 22] = [
    "AppArmorProfile",
    "Bind",
    "CapabilityBoundingSet",
    "Environment",
    "ExecPaths",
    "Group",
    "Inaccessible",
    "Limit",
    "LockPersonality",
    "MemoryDenyWriteExecute",
    "NoExecPaths",
    "NoNewPrivileges",
    "Private",
    "ProcSubset",
    "Protect",
    "ReadOnly",
    "ReadWrite",
    "Restrict",
    "SupplementaryGroups",
    "SystemCall",
    "TemporaryFileSystem",
    "User",
];
/// Ends a command whose caller has died.
const RUN_SECONDS_MAX: u32 = 120;

/// A temporary unit with a directory that it can write to. Dropping it removes both.
pub struct Sandboxed {
    unit: Unit,
    settings: String,
    files: TempDir,
}

impl Unit {
    /// Returns whether the unit's processes find the same file at this path as the host does.
    ///
    /// # Errors
    /// systemd can't be queried.
    pub fn can_see(&self, path: &Path) -> Result<bool> {
        let query = "--property=InaccessiblePaths,TemporaryFileSystem,RootDirectory,RootImage";
        let block = systemctl(&["show", query, "--", &self.0])?;
        let has_own_root = ["RootDirectory", "RootImage"]
            .iter()
            .any(|name| shown(&block, name).is_some_and(|root| !root.is_empty()));
        let mut hidden = block.split(['\n', ' ', '=', ':']).map(|word| word.trim_start_matches(['-', '+']));
        Ok(!has_own_root && !hidden.any(|word| word.starts_with('/') && path.starts_with(word)))
    }
}

impl Sandboxed {
    /// Prepares a unit like `model`, which runs as `account`.
    ///
    /// # Errors
    /// systemd can't be queried, or the directory can't be created.
    pub fn like(model: &Unit, account: &Account) -> Result<Self> {
        let files = tempfile::Builder::new().prefix("segue-trial-").tempdir_in("/run")?;
        fs::set_permissions(&files, fs::Permissions::from_mode(0o711))?;
        // The settings may refer to the model's instance name.
        let suffix = model.0.find('@').map_or(".service", |at| &model.0[at..]);
        let unit = Unit(format!("{}{suffix}", files.path().file_name().unwrap_or_default().display()));
        let sandboxed = Self { unit, settings: inherited(&systemctl(&["cat", "--", &model.0])?), files };
        fs::create_dir(sandboxed.directory())?;
        chown(sandboxed.directory(), Some(account.uid), Some(account.gid))?;
        fs::set_permissions(sandboxed.directory(), fs::Permissions::from_mode(0o700))?;
        Ok(sandboxed)
    }

    #[must_use]
    pub fn directory(&self) -> PathBuf {
        self.files.path().join("work")
    }

    /// Returns the file that gets the command's output. Root opens it, so it is outside [`Self::directory`].
    #[must_use]
    pub fn output(&self) -> PathBuf {
        self.files.path().join("output")
    }

    /// Starts a command, which may execute the files below `executable`.
    ///
    /// # Errors
    /// systemd rejects the unit.
    pub fn start(&self, command: &Command, executable: &Path) -> Result<()> {
        let quoted = |word: &Path| format!("\"{}\"", escaped(word));
        let words = [command.get_program()].into_iter().chain(command.get_args());
        let words: Vec<_> = words.map(|word| quoted(word.as_ref())).collect();
        let mut text = format!("[Unit]\nCollectMode=inactive-or-failed\n[Service]\n{}", self.settings);
        text += &format!("ExecStart={}\nExecPaths={}\n", words.join(" "), quoted(executable));
        text += &format!(
            "ReadWritePaths={}\nStandardOutput=file:{}\n",
            quoted(&self.directory()),
            self.output().display()
        );
        text += &format!("KillSignal=SIGKILL\nSuccessExitStatus=SIGKILL\nRuntimeMaxSec={RUN_SECONDS_MAX}\n");
        for (name, value) in command.get_envs() {
            text += &format!(
                "Environment=\"{}={}\"\n",
                name.display(),
                escaped(value.unwrap_or_default().as_ref())
            );
        }
        write_public(&self.unit_file(), &text)?;
        self.unit.control(&["start"])
    }

    #[must_use]
    pub fn runs(&self) -> bool {
        self.unit.property("MainPID").is_ok_and(|pid| pid != "0")
    }

    fn unit_file(&self) -> PathBuf {
        Path::new(RUNTIME).join(&self.unit.0)
    }
}

impl Drop for Sandboxed {
    fn drop(&mut self) {
        let _has_exited = self.unit.control(&["stop"]);
        let _was_not_started = fs::remove_file(self.unit_file());
    }
}

fn inherited(unit_files: &str) -> String {
    let text = unit_files.replace("\\\n", " ");
    let is_inherited =
        |line: &&str| INHERITED.iter().any(|name| line.starts_with(name)) && !line.starts_with("BindsTo");
    text.lines().map(str::trim).filter(is_inherited).flat_map(|line| [line, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trial_inherits_restrictions_but_no_commands_or_directories() {
        let unit = "[Service]\nExecStartPre=/x\nRuntimeDirectory=redis\n ProtectHome=yes\n#User=a\nInaccessiblePaths=/a\\\n/b\n";
        assert_eq!(inherited(unit), "ProtectHome=yes\nInaccessiblePaths=/a /b\n");
    }
}
