//! Keeps the command line of a server's unit from undoing a change that its data depends on. No edit of the config could do that.

use std::{os::unix::ffi::OsStrExt, path::Path};

use anyhow::{Result, bail};
use segue_hosts::systemd::Unit;
use segue_store::{failure::MemoryLimit, upkeep::Settings};

use super::{Node, record::Record, server::Running, unit_options::UnitOptions};
use crate::{
    files::{DataFiles, Word, bytes_of, path_of, vital},
    server::effective::is_ignored,
};

impl Node<'_> {
    /// Returns the options that the next start has to append to the unit's command line.
    pub(super) fn unit_overrides(&self, record: &Record) -> Result<Settings> {
        let server = record.server()?;
        let Some(unit) = &server.service.unit else { return Ok(Settings::new()) };
        let given = UnitOptions::of(Some(unit))?;
        let has_only_copy = self.has_only_copy(record);
        let data = if self.upgrade.hooks.set_aside.is_built_in() {
            Some(record.data.clone())
        } else {
            has_only_copy.then(|| self.newest_files(record)).transpose()?
        };
        let mut needed =
            self.unless_ignored(data.iter().flat_map(|data| for_files(&given, &server.dir, data)));
        if has_only_copy && !self.request.waives_proof {
            check_plain(&needed, unit)?;
        }
        needed.retain(|_, value| is_plain(value));
        needed.extend(self.limit_overrides(&given));
        Ok(needed)
    }

    /// Fails if the unit would restart the only copy from other files, and [`Self::unit_overrides`] couldn't prevent that.
    pub(super) fn check_unit_overrides(&self, running: &Running) -> Result<()> {
        let is_due = self.upgrade.hooks.start.is_built_in() && !self.request.waives_proof;
        let Some(unit) = running.server.service.unit.as_ref().filter(|_| is_due) else { return Ok(()) };
        let needed = for_files(&running.given, &running.server.dir, &running.data());
        check_plain(&self.unless_ignored(needed), unit)
    }

    /// Returns the part of [`Self::unit_overrides`] that sets the memory limit.
    pub(super) fn limit_overrides(&self, given: &UnitOptions) -> Settings {
        self.unless_ignored(self.request.memory_limit.iter().flat_map(|last| for_limit(given, last)))
    }

    fn unless_ignored(&self, options: impl IntoIterator<Item = (String, Word)>) -> Settings {
        options.into_iter().filter(|(name, _)| !is_ignored(name, &self.upgrade.ignore_settings)).collect()
    }
}

/// Returns those of the `given` options that need another value, so that the server loads `data` from `dir`.
fn for_files(given: &UnitOptions, dir: &Path, data: &DataFiles) -> Settings {
    let mut needed = Settings::new();
    let appends = if data.appends { "yes" } else { "no" };
    if given.value("appendonly").is_some_and(|value| !value.eq_ignore_ascii_case(appends.as_bytes())) {
        needed.insert("appendonly".to_owned(), appends.into());
    }
    if given.value("dbfilename").is_some_and(|value| path_of(&value) != data.snapshot) {
        needed.insert("dbfilename".to_owned(), data.snapshot.as_os_str().as_bytes().into());
    }
    if given.value("dir").is_some_and(|value| vital::is_elsewhere(path_of(&value), dir)) {
        needed.insert("dir".to_owned(), dir.as_os_str().as_bytes().into());
    }
    needed
}

/// Returns those of the `given` options that need another value, so that the server has at least its `last` limit.
fn for_limit(given: &UnitOptions, last: &MemoryLimit) -> Settings {
    let mut needed = Settings::new();
    let policy = vital::portable_policy(last).into_bytes();
    if is_plain(&policy)
        && given.value("maxmemory-policy").is_some_and(|value| !value.eq_ignore_ascii_case(&policy))
    {
        needed.insert("maxmemory-policy".to_owned(), policy);
    }
    let has_room =
        |value: &[u8]| bytes_of(value).is_some_and(|bytes| vital::has_room(Some(bytes), last.bytes));
    if given.value("maxmemory").is_some_and(|value| !has_room(&value)) {
        needed.insert("maxmemory".to_owned(), last.bytes.to_string().into());
    }
    needed
}

fn check_plain(needed: &Settings, unit: &Unit) -> Result<()> {
    let Some((name, value)) = needed.iter().find(|(_, value)| !is_plain(value)) else { return Ok(()) };
    bail!(
        "the server's {name} is {:?}, but its unit has another --{name}, so a restart would load other files: correct that in \
         {}, and run systemctl daemon-reload",
        String::from_utf8_lossy(value),
        unit.place_of_command_line()
    )
}

/// Returns whether systemd and the server both take `value` for one literal word. Root writes it to the unit, but doesn't control it.
fn is_plain(value: &[u8]) -> bool {
    let is_literal = |byte: &u8| byte.is_ascii_alphanumeric() || b"._-/:".contains(byte);
    value.first().is_some_and(|first| *first != b'-') && value.iter().all(is_literal)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(arguments: &str) -> UnitOptions {
        UnitOptions::parse(&arguments.split(' ').collect::<Vec<_>>())
    }

    fn data(snapshot: &str) -> DataFiles {
        DataFiles { snapshot: snapshot.into(), ..DataFiles::of(&Settings::new()) }
    }

    fn shown(needed: &Settings) -> String {
        let option = |(name, value): (&String, &Vec<u8>)| format!("--{name} {}", value.escape_ascii());
        needed.iter().map(option).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_limit_is_overridden_only_if_the_unit_has_a_lower_one() {
        for (arguments, (bytes, policy), expected) in [
            ("redis.conf --supervised systemd", (0, "allkeys-lru"), ""),
            ("redis.conf --maxmemory 1kb", (1024, "allkeys-lru"), ""),
            ("redis.conf --maxmemory 2kb", (1024, "allkeys-lru"), ""),
            ("redis.conf --maxmemory 2kb --MaxMemory 1kb", (1025, "allkeys-lru"), "--maxmemory 1025"),
            ("redis.conf --maxmemory", (0, "allkeys-lru"), "--maxmemory 0"),
            ("--maxmemory-policy allkeys-lru", (9, "volatile-lrm"), "--maxmemory-policy volatile-lru"),
        ] {
            let needed = for_limit(&given(arguments), &vital::memory_limit(bytes, policy));
            assert_eq!(shown(&needed), expected, "{arguments}");
        }
    }

    #[test]
    fn files_are_overridden_only_if_the_unit_has_others() {
        for (arguments, expected) in [
            ("redis.conf", ""),
            ("--appendonly NO --dbfilename new.rdb --dir /data/new/", ""),
            ("--dir ./", ""),
            (
                "--appendonly yes --dbfilename old.rdb --dir /data/old",
                "--appendonly no --dbfilename new.rdb --dir /data/new",
            ),
        ] {
            let needed = for_files(&given(arguments), Path::new("/data/new"), &data("new.rdb"));
            assert_eq!(shown(&needed), expected, "{arguments}");
            assert!(needed.values().all(|value| is_plain(value)), "{arguments}");
        }
    }

    #[test]
    fn no_value_adds_anything_else_to_the_unit() {
        for name in ["a\nExecStartPre=+/bin/true", "a ; b", "a$HOME", "a%h", "a\\", "--port", ""] {
            let needed = for_files(&given("--dbfilename old.rdb"), Path::new("/"), &data(name));
            let refusal = check_plain(&needed, &Unit("db.service".to_owned())).unwrap_err().to_string();
            assert!(refusal.contains("its unit has another --dbfilename"), "{name:?}: {refusal}");
            let needed = for_limit(&given("--maxmemory-policy noeviction"), &vital::memory_limit(9, name));
            assert_eq!(shown(&needed), "", "{name:?}");
        }
    }
}
