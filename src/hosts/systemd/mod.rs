//! Inspects and controls a server's systemd unit.
//!
//! | module | contents |
//! |---|---|
//! | this file | properties, commands and drop-ins |
//! | `command_line` | its exact arguments |
//! | `dependents` | the units that stop with it |
//! | `keep_down` | keeps other units from starting it during a restart |
//! | `staging` | changes its binary without a reload |
//! | `crossing`, `old_socket` | move a server to another unit, and keep its old name and socket working |
//! | `sandbox` | runs a trial under its restrictions |

mod command_line;
mod crossing;
mod dependents;
mod keep_down;
mod old_socket;
mod sandbox;
mod staging;

use std::{
    fs,
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result};
use segue_base::atomic_file;
use serde::{Deserialize, Serialize};

use crate::{
    account::Account,
    command::{run, tail, tool},
    packages::copies::Copied,
    process::Process,
};
pub use crossing::Crossing;
pub use dependents::running_services;
pub use old_socket::Socket;
pub use sandbox::Sandboxed;

const PERSISTENT: &str = "/etc/systemd/system";
const RUNTIME: &str = "/run/systemd/system";
/// The drop-in that points the unit at another release's binary. Its name makes it sort last, and it stays in place for as long
/// as that release is in use.
const RELEASE: &str = "zz-release.conf";
/// The temporary drop-in that exists only while Segue is stopping or starting the unit.
const TRANSIENT: &str = "zzz-segue.conf";
/// Keeps systemd from killing a server that is saving or loading, and from restarting one that was told to shut down.
const RELAXED: &str =
    "[Service]\nTimeoutStartSec=infinity\nTimeoutStopSec=infinity\nRestartPreventExitStatus=0\n";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unit(pub String);

/// An `ExecStart=` line, split verbatim into its special prefixes, the binary and the arguments.
#[derive(Debug, PartialEq, Eq)]
struct Start {
    prefixes: String,
    program: String,
    arguments: String,
}

/// Runs `systemctl` and returns its standard output.
///
/// # Errors
/// `systemctl` can't be run or exits with an error.
pub fn systemctl(arguments: &[&str]) -> Result<String> {
    run(&mut tool("systemctl", arguments))
}

/// A service unit that systemd has loaded.
#[derive(Debug, PartialEq, Eq)]
pub struct Loaded {
    pub unit: Unit,
    /// The unit's command line, split into arguments.
    pub words: Vec<String>,
    /// Whether the service is running or is enabled to start at boot.
    pub is_in_use: bool,
}

/// Lists all loaded services plus the `known` ones, which are requested explicitly because systemd unloads units that are stopped
/// and disabled.
///
/// # Errors
/// systemd can't be queried.
pub fn services(known: &[Unit]) -> Result<Vec<Loaded>> {
    if !Path::new(RUNTIME).is_dir() {
        return Ok(Vec::new());
    }
    let mut show =
        tool("systemctl", &["show", "--property=Id,ExecStart,ActiveState,UnitFileState", "--all", "--"]);
    Ok(parse_services(&run(show.arg("*.service").args(known.iter().map(|unit| &unit.0)))?))
}

/// Returns every binary that [`Unit::set_program`] has configured for a unit, whether or not systemd has that unit loaded.
#[must_use]
pub fn selected_programs() -> Vec<PathBuf> {
    let drop_ins = glob::glob(&format!("{PERSISTENT}/*.service.d/{RELEASE}")).into_iter().flatten().flatten();
    drop_ins
        .filter_map(|file| Some(last_start(&fs::read_to_string(file).ok()?, &[])?.program.into()))
        .collect()
}

fn parse_services(blocks: &str) -> Vec<Loaded> {
    let parse = |block: &str| {
        let property = |name: &str| shown(block, name);
        let is_running = !matches!(property("ActiveState")?, "inactive" | "failed");
        Some(Loaded {
            unit: Unit(property("Id")?.to_owned()),
            words: words_of(property("ExecStart")?),
            is_in_use: is_running || property("UnitFileState") == Some("enabled"),
        })
    };
    blocks.split("\n\n").filter_map(parse).collect()
}

/// Extracts the argument list from an `ExecStart` value printed by `systemctl show`.
fn words_of(start: &str) -> Vec<String> {
    let words = start.split_once("argv[]=").and_then(|(_, rest)| rest.split(" ; ignore_errors=").next());
    words.unwrap_or_default().split(' ').map(str::to_owned).collect()
}

impl Unit {
    /// Returns the systemd unit whose main process is `process`, if any.
    #[must_use]
    pub fn of(process: Process) -> Option<Self> {
        let unit = Self(process.service().filter(|_| Path::new(RUNTIME).is_dir())?);
        (unit.property("MainPID").ok()? == process.pid.to_string()).then_some(unit)
    }

    /// Returns the value of a unit property, as printed by `systemctl show`.
    ///
    /// # Errors
    /// systemd can't be queried.
    pub fn property(&self, name: &str) -> Result<String> {
        Ok(systemctl(&["show", "--value", "--property", name, "--", &self.0])?.trim().to_owned())
    }

    /// Runs a `systemctl` command on the unit.
    ///
    /// # Errors
    /// `systemctl` can't be run or exits with an error.
    pub fn control(&self, command: &[&str]) -> Result<()> {
        systemctl(&[command, &["--", &self.0]].concat()).map(drop)
    }

    /// Returns whether the unit could start a server, and hasn't.
    ///
    /// # Errors
    /// systemd can't be queried.
    pub fn is_idle(&self) -> Result<bool> {
        Ok(self.property("MainPID")? == "0"
            && self.property("LoadState")? != "masked"
            && !self.is_placeholder())
    }

    /// Returns the unit's command line split into arguments, with variables unexpanded.
    ///
    /// # Errors
    /// systemd can't be queried.
    pub fn words(&self) -> Result<Vec<String>> {
        Ok(words_of(&self.property("ExecStart")?))
    }

    /// Tells the operator where to edit the unit's command line.
    #[must_use]
    pub fn place_of_command_line(&self) -> String {
        let copy = self.file(PERSISTENT, RELEASE);
        if copy.exists() { format!("{} and its copy in {}", self.0, copy.display()) } else { self.0.clone() }
    }

    /// Returns the account that the unit runs its process as.
    ///
    /// # Errors
    /// The user doesn't exist.
    pub fn account(&self) -> Result<Account> {
        let user =
            Some(self.property("User")?).filter(|name| !name.is_empty()).unwrap_or_else(|| "root".to_owned());
        let group = Some(self.property("Group")?).filter(|name| !name.is_empty());
        let further = self.property("SupplementaryGroups")?;
        Account::of_service(&user, group.as_deref(), further.split_whitespace(), |uid| uid)
    }

    /// Returns whether the unit file was installed by a package.
    #[must_use]
    pub fn is_packaged(&self) -> bool {
        self.property("FragmentPath")
            .is_ok_and(|path| path.starts_with("/usr/lib/") || path.starts_with("/lib/"))
    }

    /// Returns the operator's drop-ins under `/etc` that apply specifically to this unit or its template.
    #[must_use]
    pub fn drop_ins(&self) -> Vec<PathBuf> {
        let paths = self.property("DropInPaths").unwrap_or_default();
        let is_own = |path: &&str| path.starts_with("/etc/") && !path.contains("/service.d/");
        let is_segues =
            |path: &PathBuf| crossing::DROP_INS.iter().chain([&RELEASE]).any(|name| path.ends_with(name));
        paths.split(' ').filter(is_own).map(PathBuf::from).filter(|path| !is_segues(path)).collect()
    }

    /// Returns the last lines that the unit's processes have logged.
    #[must_use]
    pub fn journal(&self) -> String {
        self.read_journal(&[])
    }

    /// Like [`Self::journal`], without the lines from before `time`.
    #[must_use]
    pub fn journal_since(&self, time: SystemTime) -> String {
        let seconds = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        self.read_journal(&[&format!("--since=@{seconds:.6}")])
    }

    fn read_journal(&self, options: &[&str]) -> String {
        let filter = format!("_SYSTEMD_UNIT={}", self.0);
        let mut journalctl = tool("journalctl", &["--no-pager", "--output=cat", "--lines=10", &filter]);
        tail(&run(journalctl.args(options)).unwrap_or_default())
    }

    /// Permanently points the unit at `program`, keeping its arguments.
    ///
    /// # Errors
    /// The drop-in can't be written.
    pub fn set_program(&self, program: &Path) -> Result<()> {
        if self.staged().as_deref() == Some(program) {
            return self.flip();
        }
        self.unstage()?;
        self.drop_in(PERSISTENT, RELEASE, self.release_drop_in(program)?.as_ref())
    }

    /// Returns `None` if the unit starts `program` by itself.
    fn release_drop_in(&self, program: &Path) -> Result<Option<String>> {
        let Start { prefixes, program: own, arguments } = self.start(&[RELEASE, TRANSIENT])?;
        if Path::new(&own) == program {
            return Ok(None);
        }
        let mut text =
            format!("[Service]\nExecStart=\nExecStart=\"{prefixes}{}\" {arguments}\n", escaped(program));
        if let Some(libraries) = libraries_of(program) {
            text += &format!("Environment=\"LD_LIBRARY_PATH={}\"\n", escaped(libraries.as_ref()));
        }
        Ok(Some(text + &self.permission_to_run(program)?))
    }

    fn permission_to_run(&self, program: &Path) -> Result<String> {
        if self.property("NoExecPaths")?.is_empty() {
            return Ok(String::new());
        }
        let root = Copied::at(program).map(|copied| copied.root());
        Ok(format!("ExecPaths=\"{}\"\n", escaped(root.as_deref().unwrap_or(program))))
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

    /// Temporarily disables the unit's timeouts and its restart after a clean exit, and appends `more` to its command line.
    /// [`Self::restore`] undoes those changes.
    ///
    /// # Errors
    /// The drop-in can't be written.
    pub fn relax(&self, more: &[&str]) -> Result<()> {
        if self.is_flipped() {
            return self.set_staged_arguments(more);
        }
        self.unstage()?;
        let mut text = self.down_condition() + RELAXED;
        if !more.is_empty() {
            let Start { prefixes, program, arguments } = self.start(&[TRANSIENT])?;
            text += &command_line::appending(&format!("\"{prefixes}{program}\" {arguments}"), more);
        }
        self.drop_in(RUNTIME, TRANSIENT, Some(&text))
    }

    /// Removes the temporary drop-in written by [`Self::relax`] or [`Self::stage`], unless the unit is still stopping. It then has
    /// a server that has failed to exit, which systemd would kill once its own timeout applies again.
    ///
    /// # Errors
    /// The drop-in can't be removed.
    pub fn restore(&self) -> Result<()> {
        self.allow_start()?;
        if self.is_stopping()? {
            return Ok(());
        }
        self.drop_in(RUNTIME, TRANSIENT, None)?;
        self.forget_staging()
    }

    /// Returns whether systemd is waiting for the unit's processes to exit.
    ///
    /// # Errors
    /// systemd can't be queried.
    pub fn is_stopping(&self) -> Result<bool> {
        Ok(self.property("ActiveState")? == "deactivating")
    }

    fn start(&self, without: &[&str]) -> Result<Start> {
        let text = systemctl(&["cat", "--", &self.0])?;
        last_start(&text, without).with_context(|| format!("{} has no ExecStart", self.0))
    }

    /// Writes a drop-in, or removes it if `text` is `None`. Reloads systemd if anything changed.
    fn drop_in(&self, root: &str, name: &str, text: Option<&String>) -> Result<()> {
        let is_loaded = self.property("NeedDaemonReload")? == "no";
        if fs::read_to_string(self.file(root, name)).ok().as_ref() == text && is_loaded {
            return Ok(());
        }
        self.put(root, name, text.map(String::as_str))?;
        reload()
    }

    /// Writes or removes a file in the unit's drop-in directory, without a reload.
    fn put(&self, root: &str, name: &str, text: Option<&str>) -> Result<()> {
        let file = self.file(root, name);
        match text {
            Some(text) => atomic_file::write_public(&file, text),
            None => atomic_file::remove(&file).map(|()| drop(file.parent().map(fs::remove_dir))),
        }
        .with_context(|| format!("cannot write {}", file.display()))
    }

    fn file(&self, root: &str, name: &str) -> PathBuf {
        Path::new(root).join(format!("{}.d", self.0)).join(name)
    }
}

fn reload() -> Result<()> {
    systemctl(&["daemon-reload"]).map(drop)
}

fn libraries_of(program: &Path) -> Option<String> {
    Copied::at(program)?.library_path()
}

/// Returns a property from one unit's part of the output of `systemctl show`.
fn shown<'a>(block: &'a str, name: &str) -> Option<&'a str> {
    block.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
}

/// Escapes a path for use inside double quotes in a unit file.
fn escaped(path: &Path) -> String {
    path.to_string_lossy().replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").replace('%', "%%")
}

/// Finds the effective `ExecStart=` in the output of `systemctl cat`, ignoring the drop-ins listed in `without`.
fn last_start(text: &str, without: &[&str]) -> Option<Start> {
    let mut is_skipped = false;
    let mut last = None;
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
    fn a_service_is_in_use_while_it_restarts_or_is_enabled() {
        let block = |name, state, file| {
            format!(
                "ExecStart={{ path=/bin/db ; argv[]=/bin/db a.conf ; ignore_errors=no }}\nId={name}\nActiveState={state}\nUnitFileState={file}\n"
            )
        };
        let blocks = [
            block("a", "deactivating", "disabled"),
            block("b", "inactive", "enabled"),
            block("c", "failed", "disabled"),
        ];
        let services = parse_services(&(blocks.join("\n") + "\nId=masked\nActiveState=inactive\n"));
        assert_eq!(services.iter().map(|service| service.is_in_use).collect::<Vec<_>>(), [true, true, false]);
        assert_eq!(services[0].words, ["/bin/db", "a.conf"]);
    }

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
