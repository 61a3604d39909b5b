//! Moves a server from one unit to another.
//!
//! While a crossing is open, starting either unit pulls in the other, and a marker file holds back the one that lacks the server's
//! files. systemd checks that marker at each start, so the move itself needs no reload. Afterwards, every name of the vacated unit
//! is a placeholder that only requires the other unit. An alias wouldn't do, because removing the old package stops it.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use segue_base::atomic_file::write_public;
use serde::{Deserialize, Serialize};

use super::{PERSISTENT, RUNTIME, Socket, TRANSIENT, Unit, old_socket, reload};
use crate::command::{run, tool};

const GATE: &str = "zz-crossing.conf";
const HELD: &str = "held";
/// The drop-in with which the server's unit maintains its old name and socket.
const OLD_NAMES: &str = "zz-old-names.conf";
/// The drop-in that keeps the operator's own drop-ins from turning a placeholder back into a server.
const PLACEHOLDER: &str = "zzzz-placeholder.conf";
pub(super) const DROP_INS: [&str; 3] = [GATE, OLD_NAMES, PLACEHOLDER];

const PLACEHOLDER_HEAD: &str = "# This server has moved to ";
const PLACEHOLDER_SERVICE: &str =
    "[Service]\nType=oneshot\nRemainAfterExit=yes\nRestart=no\nExecStart=\nExecStart=-/bin/true\n";
/// The settings that would make a placeholder run commands, or need the old product's user and files.
const CLEARED: [&str; 12] = [
    "ExecCondition",
    "ExecStartPre",
    "ExecStartPost",
    "ExecReload",
    "ExecStop",
    "ExecStopPost",
    "User",
    "Group",
    "PIDFile",
    "EnvironmentFile",
    "RuntimeDirectory",
    "StateDirectory",
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Crossing {
    origin: Unit,
    destination: Unit,
    /// All names under which the server could be required before.
    names: Vec<Unit>,
    pub starts_at_boot: bool,
    /// The server's Unix socket before the move, and its path afterwards.
    socket: Option<(Socket, PathBuf)>,
}

impl Crossing {
    /// Describes a move, and changes nothing.
    ///
    /// # Errors
    /// systemd can't be queried.
    pub fn new(origin: &Unit, destination: &Unit, socket: Option<(Socket, PathBuf)>) -> Result<Self> {
        let mut names: Vec<_> =
            origin.property("Names")?.split_whitespace().map(|name| Unit(name.to_owned())).collect();
        let requiring = origin.property("RequiredBy")?;
        names.extend(
            requiring.split_whitespace().map(|name| Unit(name.to_owned())).filter(Unit::is_placeholder),
        );
        names.retain(|name| name != destination);
        let starts_at_boot = origin.property("UnitFileState")? == "enabled";
        Ok(Self { origin: origin.clone(), destination: destination.clone(), names, starts_at_boot, socket })
    }

    #[must_use]
    pub fn has(&self, unit: &Unit) -> bool {
        *unit == self.origin || *unit == self.destination
    }

    fn other(&self, unit: &Unit) -> &Unit {
        if *unit == self.origin { &self.destination } else { &self.origin }
    }

    /// Loads both units, of which only `occupied` can start.
    ///
    /// # Errors
    /// A file can't be written, or systemd fails.
    pub fn open(&self, occupied: &Unit) -> Result<()> {
        let vacant = self.other(occupied);
        vacant.hold()?;
        for unit in [vacant, occupied] {
            let marker = unit.file(PERSISTENT, HELD);
            let gate =
                format!("[Unit]\nConditionPathExists=!{}\nWants={}\n", marker.display(), self.other(unit).0);
            unit.put(PERSISTENT, GATE, Some(&gate))?;
        }
        let mut old_names = format!("[Unit]\nWants={}\n", self.origin.0);
        if let Some((socket, path)) = &self.socket {
            old_names += &socket.keep_for(&self.destination, path)?;
        }
        self.destination.put(PERSISTENT, OLD_NAMES, Some(&old_names))?;
        vacant.remove_placeholder()?;
        vacant.change_links(&["unmask"])?;
        reload()?;
        if !self.starts_at_boot {
            return Ok(());
        }
        // This can't wait until the server runs there. When a name that systemd has loaded becomes an alias, its state may replace
        // that of the unit, which then loses track of its process.
        vacant.remove_placeholders_of_aliases()?;
        vacant.change_links(&["enable", "--force"])?;
        reload()
    }

    /// Leaves the server with `occupied`, and turns the other unit into a placeholder, which is returned.
    ///
    /// # Errors
    /// A file can't be written, or systemd fails.
    pub fn close(&self, occupied: &Unit) -> Result<&Unit> {
        let vacant = self.other(occupied);
        vacant.change_links(&["disable"])?;
        vacant.become_placeholder(occupied)?;
        let aliases = self.names.iter().filter(|name| !self.has(name));
        for alias in aliases.filter(|alias| alias.is_placeholder() || !alias.fragment().exists()) {
            alias.become_placeholder(occupied)?;
        }
        for name in [GATE, HELD, OLD_NAMES, old_socket::RULES] {
            vacant.put(PERSISTENT, name, None)?;
        }
        vacant.put(RUNTIME, TRANSIENT, None)?;
        occupied.put(PERSISTENT, GATE, None)?;
        occupied.put(RUNTIME, TRANSIENT, None)?;
        reload()?;
        vacant.forget_staging()?;
        vacant.control(&["start", "--no-block"])?;
        Ok(vacant)
    }

    /// Checks that the users of the old socket reach the server, if it has moved to `occupied`.
    ///
    /// # Errors
    /// They don't.
    pub fn check_socket(&self, occupied: &Unit) -> Result<()> {
        match &self.socket {
            Some((socket, _)) if *occupied == self.destination => socket.check(),
            _ => Ok(()),
        }
    }
}

impl Unit {
    /// Keeps a unit of an open crossing from starting.
    ///
    /// # Errors
    /// The marker can't be written.
    pub fn hold(&self) -> Result<()> {
        self.put(PERSISTENT, HELD, Some("The server's files are with another unit, or on their way.\n"))
    }

    /// Undoes [`Self::hold`].
    ///
    /// # Errors
    /// The marker can't be removed.
    pub fn release(&self) -> Result<()> {
        self.put(PERSISTENT, HELD, None)
    }

    pub(super) fn is_placeholder(&self) -> bool {
        fs::read_to_string(self.fragment()).is_ok_and(|text| text.starts_with(PLACEHOLDER_HEAD))
    }

    fn become_placeholder(&self, Self(server): &Self) -> Result<()> {
        let cleared: String = CLEARED.iter().map(|setting| format!("{setting}=\n")).collect();
        self.put(PERSISTENT, PLACEHOLDER, Some(&format!("{PLACEHOLDER_SERVICE}{cleared}")))?;
        // A stop would reach the applications that require this name, but not the server.
        let text = format!(
            "{PLACEHOLDER_HEAD}{server}.\n# Once its old package is gone and nothing requires this name, you can delete this file \
             and its drop-ins.\n[Unit]\nDescription=Old name of {server}\nRequires={server}\nAfter={server}\n\
             RefuseManualStop=yes\n{PLACEHOLDER_SERVICE}"
        );
        let file = self.fragment();
        // An operator's own unit file is kept.
        if !self.is_placeholder() && fs::symlink_metadata(&file).is_ok_and(|found| found.is_file()) {
            fs::rename(&file, file.with_extension("service.before-move"))?;
        }
        write_public(&file, &text).with_context(|| format!("cannot write {}", file.display()))
    }

    fn remove_placeholder(&self) -> Result<()> {
        if self.is_placeholder() {
            fs::remove_file(self.fragment())?;
        }
        self.put(PERSISTENT, PLACEHOLDER, None)
    }

    /// Frees the names that enabling this unit will claim.
    fn remove_placeholders_of_aliases(&self) -> Result<()> {
        let text = fs::read_to_string(self.property("FragmentPath")?)?;
        let mut aliases =
            text.lines().filter_map(|line| line.strip_prefix("Alias=")).flat_map(str::split_whitespace);
        aliases.try_for_each(|alias| Self(alias.to_owned()).remove_placeholder())
    }

    fn fragment(&self) -> PathBuf {
        Path::new(PERSISTENT).join(&self.0)
    }

    /// Runs a command such as `enable`. Debian would also update the unit's init script, and reload systemd several times for that.
    fn change_links(&self, command: &[&str]) -> Result<()> {
        run(tool("systemctl", command).args(["--no-reload", "--", &self.0]).env("SYSTEMCTL_SKIP_SYSV", "1"))
            .map(drop)
    }
}
