//! Keeps the command line of a server's unit from undoing a change that its data depends on. No edit of the config could do that.

use std::os::unix::ffi::OsStrExt;

use anyhow::Result;
use segue_store::{failure::MemoryLimit, upkeep::Settings};

use super::{Node, record::Record, server::Server};
use crate::{
    files::{DataFiles, bytes_of, vital},
    server::effective::is_ignored,
};

impl Node<'_> {
    /// Returns the options that the next start has to append to the unit's command line.
    pub(super) fn unit_overrides(&self, record: &Record) -> Result<Settings> {
        let given = unit_options(record.server()?)?;
        if given.is_empty() {
            return Ok(given);
        }
        let data = if self.upgrade.hooks.set_aside.is_built_in() {
            Some(record.data.clone())
        } else {
            self.has_only_copy(record).then(|| self.newest_files(record)).transpose()?
        };
        let mut overrides = overrides(&given, data.as_ref(), self.request.memory_limit.as_ref());
        overrides.retain(|name, _| !is_ignored(name, &self.upgrade.ignore_settings));
        Ok(overrides)
    }
}

/// Returns the options on the command line of the server's unit, each with its first argument.
pub(super) fn unit_options(server: &Server) -> Result<Settings> {
    let Some(unit) = &server.service.unit else { return Ok(Settings::new()) };
    Ok(options_in(&unit.own_arguments()?))
}

fn options_in(arguments: &str) -> Settings {
    let words: Vec<_> = arguments.split_whitespace().map(|word| word.trim_matches(['"', '\''])).collect();
    let option = |[name, value]: &[&str; 2]| {
        Some((name.strip_prefix("--")?.to_ascii_lowercase(), value.as_bytes().to_vec()))
    };
    words.array_windows().filter_map(option).collect()
}

/// Returns those of the `given` options that need another value, so that the server loads `data` and has at least its `last` limit.
fn overrides(given: &Settings, data: Option<&DataFiles>, last: Option<&MemoryLimit>) -> Settings {
    let mut needed = Settings::new();
    if let Some(data) = data {
        needed.insert("appendonly".to_owned(), if data.appends { "yes" } else { "no" }.into());
        needed.insert("dbfilename".to_owned(), data.snapshot.as_os_str().as_bytes().into());
    }
    if let Some(last) = last {
        needed.insert("maxmemory-policy".to_owned(), vital::portable_policy(last).into());
        let given_bytes = given.get("maxmemory").and_then(|value| bytes_of(value));
        if given_bytes.is_none() || !vital::has_room(given_bytes, last.bytes) {
            needed.insert("maxmemory".to_owned(), last.bytes.to_string().into());
        }
    }
    needed.retain(|name, value| given.get(name).is_some_and(|given| given != value) && is_plain(value));
    needed
}

/// Returns whether systemd and the server both take `value` for one literal word. Root writes it to the unit, but doesn't control it.
fn is_plain(value: &[u8]) -> bool {
    let is_literal = |byte: &u8| byte.is_ascii_alphanumeric() || b"._-".contains(byte);
    value.first().is_some_and(u8::is_ascii_alphanumeric) && value.iter().all(is_literal)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn appended(arguments: &str, snapshot: &str, (bytes, policy): (u64, &str)) -> String {
        let data = DataFiles { snapshot: snapshot.into(), ..DataFiles::of(&Settings::new()) };
        let found = overrides(&options_in(arguments), Some(&data), Some(&vital::memory_limit(bytes, policy)));
        let option = |(name, value): (&String, &Vec<u8>)| format!("--{name} {}", value.escape_ascii());
        found.iter().map(option).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn only_options_that_the_unit_has_are_overridden() {
        for (arguments, last, expected) in [
            ("redis.conf --supervised systemd", (0, "allkeys-lru"), ""),
            ("redis.conf --maxmemory 1kb", (1024, "allkeys-lru"), ""),
            ("redis.conf --maxmemory 2kb", (1024, "allkeys-lru"), ""),
            ("redis.conf --maxmemory 2kb --MaxMemory \"1kb\"", (1025, "allkeys-lru"), "--maxmemory 1025"),
            ("redis.conf --maxmemory ${LIMIT}", (0, "allkeys-lru"), "--maxmemory 0"),
            ("--maxmemory-policy allkeys-lru", (9, "volatile-lrm"), "--maxmemory-policy volatile-lru"),
            ("--appendonly no --dbfilename new.rdb", (0, "noeviction"), ""),
            (
                "--appendonly yes --dbfilename a.rdb",
                (0, "noeviction"),
                "--appendonly no --dbfilename new.rdb",
            ),
        ] {
            assert_eq!(appended(arguments, "new.rdb", last), expected, "{arguments}");
        }
    }

    #[test]
    fn no_value_adds_anything_else_to_the_unit() {
        for value in ["a\nExecStartPre=+/bin/true", "a ; b", "a$HOME", "a%h", "--port", ""] {
            let arguments = "--dbfilename a.rdb --maxmemory-policy noeviction";
            assert_eq!(appended(arguments, value, (9, value)), "", "{value:?}");
        }
    }
}
