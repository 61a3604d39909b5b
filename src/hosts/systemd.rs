//! The systemd unit of a server.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use segue_base::atomic_file;
use serde::{Deserialize, Serialize};

use crate::{
    account::Account,
    command::{run, tail, tool},
    process::Process,
};

const PERSISTENT: &str = "/etc/systemd/system";
const RUNTIME: &str = "/run/systemd/system";
/// Drop-in that selects the binary of another release. It is sorted last, and stays for as long as that release does.
const RELEASE: &str = "zz-release.conf";
/// Drop-in that applies only while Segue stops or starts the unit.
const TRANSIENT: &str = "zzz-segue.conf";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unit(pub String);

/// An `ExecStart=` as it is written: its prefixes, the binary, and the rest.
#[derive(Debug, PartialEq, Eq)]
struct Start {
    prefixes: String,
    program: String,
    arguments: String,
}

/// Runs `systemctl`.
///
/// # Errors
/// It fails.
pub fn systemctl(arguments: &[&str]) -> Result<String> {
    run(&mut tool("systemctl", arguments))
}

impl Unit {
    /// Returns the unit whose main process this is.
    #[must_use]
    pub fn of(process: Process) -> Option<Self> {
        let unit = Self(process.service().filter(|_| Path::new(RUNTIME).is_dir())?);
        (unit.property("MainPID").ok()? == process.pid.to_string()).then_some(unit)
    }

    /// Returns a property, as `systemctl show` prints it.
    ///
    /// # Errors
    /// systemd doesn't answer.
    pub fn property(&self, name: &str) -> Result<String> {
        Ok(systemctl(&["show", "--value", "--property", name, "--", &self.0])?.trim().to_owned())
    }

    /// Runs a `systemctl` command on the unit.
    ///
    /// # Errors
    /// It fails.
    pub fn control(&self, command: &[&str]) -> Result<()> {
        systemctl(&[command, &["--", &self.0]].concat()).map(drop)
    }

    /// Returns whether the unit is neither running nor masked.
    ///
    /// # Errors
    /// systemd doesn't answer.
    pub fn is_idle(&self) -> Result<bool> {
        Ok(self.property("MainPID")? == "0" && self.property("LoadState")? != "masked")
    }

    /// Returns the words of the command line, with variables unexpanded.
    ///
    /// # Errors
    /// systemd doesn't answer.
    pub fn words(&self) -> Result<Vec<String>> {
        let shown = self.property("ExecStart")?;
        let words = shown.split_once("argv[]=").and_then(|(_, rest)| rest.split(" ; ignore_errors=").next());
        Ok(words.unwrap_or_default().split(' ').map(str::to_owned).collect())
    }

    /// Returns the user that the unit starts its process as.
    ///
    /// # Errors
    /// The user doesn't exist.
    pub fn account(&self) -> Result<Account> {
        let user =
            Some(self.property("User")?).filter(|it| !it.is_empty()).unwrap_or_else(|| "root".to_owned());
        Account::named(
            &user,
            &Some(self.property("Group")?).filter(|it| !it.is_empty()).unwrap_or(user.clone()),
        )
    }

    /// Returns whether a package has installed the unit's file.
    #[must_use]
    pub fn is_packaged(&self) -> bool {
        self.property("FragmentPath")
            .is_ok_and(|path| path.starts_with("/usr/lib/") || path.starts_with("/lib/"))
    }

    /// Returns the operator's drop-ins that are specific to this unit or its template.
    #[must_use]
    pub fn drop_ins(&self) -> Vec<PathBuf> {
        let paths = self.property("DropInPaths").unwrap_or_default();
        let is_own = |path: &&str| path.starts_with("/etc/") && !path.contains("/service.d/");
        paths.split(' ').filter(is_own).map(PathBuf::from).collect()
    }

    /// Returns the last lines that the unit's processes have logged.
    #[must_use]
    pub fn journal(&self) -> String {
        let filter = format!("_SYSTEMD_UNIT={}", self.0);
        tail(
            &run(&mut tool("journalctl", &["--no-pager", "--output=cat", "--lines=10", &filter]))
                .unwrap_or_default(),
        )
    }

    /// Makes the unit start this binary from now on, with the same arguments.
    ///
    /// # Errors
    /// The drop-in can't be written.
    pub fn set_program(&self, program: &Path) -> Result<()> {
        let Start { prefixes, program: own, arguments } = self.start(&[RELEASE, TRANSIENT])?;
        let escaped = escaped(program);
        let mut text = format!("[Service]\nExecStart=\nExecStart=\"{prefixes}{escaped}\" {arguments}\n");
        if !self.property("NoExecPaths")?.is_empty() {
            text += &format!("ExecPaths=\"{escaped}\"\n");
        }
        self.drop_in(PERSISTENT, RELEASE, (Path::new(&own) != program).then_some(&text))
    }

    /// Lets a sandboxed unit write to a directory.
    ///
    /// # Errors
    /// The drop-in can't be written.
    pub fn allow_writes(&self, dir: &Path) -> Result<()> {
        if self
            .property("ReadWritePaths")?
            .split(' ')
            .any(|path| dir.starts_with(path.trim_start_matches(['-', '+'])) && !path.is_empty())
        {
            return Ok(());
        }
        self.drop_in(
            PERSISTENT,
            "data-directory.conf",
            Some(&format!("[Service]\nReadWritePaths=\"-{}\"\n", escaped(dir))),
        )
    }

    /// Lifts the unit's time limits, so that systemd doesn't kill a server that saves or loads, and appends arguments to its
    /// command line. [`Self::restore`] undoes both.
    ///
    /// # Errors
    /// The drop-in can't be written.
    pub fn relax(&self, more: &[&str]) -> Result<()> {
        let mut text = "[Service]\nTimeoutStartSec=infinity\nTimeoutStopSec=infinity\n".to_owned();
        if !more.is_empty() {
            let Start { prefixes, program, arguments } = self.start(&[TRANSIENT])?;
            text +=
                &format!("ExecStart=\nExecStart=\"{prefixes}{program}\" {arguments} {}\n", more.join(" "));
        }
        self.drop_in(RUNTIME, TRANSIENT, Some(&text))
    }

    /// Removes what [`Self::relax`] has added.
    ///
    /// # Errors
    /// The drop-in can't be removed.
    pub fn restore(&self) -> Result<()> {
        self.drop_in(RUNTIME, TRANSIENT, None)
    }

    fn start(&self, without: &[&str]) -> Result<Start> {
        let text = systemctl(&["cat", "--", &self.0])?;
        last_start(&text, without).with_context(|| format!("{} has no ExecStart", self.0))
    }

    /// Writes or removes a drop-in, and reloads systemd if that has changed anything.
    fn drop_in(&self, root: &str, name: &str, text: Option<&String>) -> Result<()> {
        let directory = Path::new(root).join(format!("{}.d", self.0));
        let file = directory.join(name);
        let is_loaded = self.property("NeedDaemonReload")? == "no";
        if fs::read_to_string(&file).ok().as_ref() == text && is_loaded {
            return Ok(());
        }
        match text {
            Some(text) => fs::create_dir_all(&directory).and_then(|()| fs::write(&file, text)),
            None => atomic_file::remove(&file).map(|()| drop(fs::remove_dir(&directory))),
        }
        .with_context(|| format!("cannot write {}", file.display()))?;
        systemctl(&["daemon-reload"]).map(drop)
    }
}

/// Returns a path as it is written between quotes in a unit file.
fn escaped(path: &Path) -> String {
    path.to_string_lossy().replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").replace('%', "%%")
}

/// Finds the effective `ExecStart=` in the output of `systemctl cat`, as if the drop-ins with these names didn't exist.
fn last_start(text: &str, without: &[&str]) -> Option<Start> {
    let (mut is_skipped, mut last) = (false, None);
    let text = text.replace("\\\n", " ");
    for line in text.lines().map(str::trim) {
        if line.starts_with("# /") && line.ends_with(".conf") {
            is_skipped = without.iter().any(|name| line.ends_with(&format!("/{name}")));
        } else if let Some((key, value)) = line.split_once('=')
            && key.trim_end() == "ExecStart"
            && !is_skipped
        {
            last = Some(value.trim_start());
        }
    }
    let (first, arguments) = match last?.strip_prefix('"') {
        Some(quoted) => quoted.split_once('"')?,
        None => last?.split_once(char::is_whitespace).unwrap_or((last?, "")),
    };
    let program = first.trim_start_matches(['-', '@', '+', '!', ':']);
    let prefixes = first.strip_suffix(program)?.to_owned();
    Some(Start { prefixes, program: program.to_owned(), arguments: arguments.trim().to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_effective_command_line_is_found_with_and_without_the_drop_in_of_a_release() {
        let text = "# /lib/systemd/system/db@.service\n[Service]\nExecStart=/usr/bin/db\n\n\
                    # /etc/systemd/system/db@a.service.d/own.conf\nExecStart=\nExecStart = -/opt/1/db /etc/%i.conf \\\n--x \"a b\"\n\
                    # /etc/systemd/system/db@a.service.d/zz-release.conf\nExecStart=\nExecStart=\"-/opt/2 b/db\" /etc/%i.conf\n";
        let start = |program: &str, arguments: &str| {
            Some(Start { prefixes: "-".into(), program: program.into(), arguments: arguments.into() })
        };
        assert_eq!(last_start(text, &[]), start("/opt/2 b/db", "/etc/%i.conf"));
        assert_eq!(last_start(text, &[RELEASE]), start("/opt/1/db", "/etc/%i.conf  --x \"a b\""));
        assert_eq!(last_start("[Service]\n", &[]), None);
    }
}
