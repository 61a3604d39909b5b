//! A running server's effective settings, users and modules, normalized so that they can be compared across releases.

use std::{
    collections::{BTreeMap, HashMap},
    path::Path,
};

use redis::{Value, from_redis_value};
use segue_hosts::process::Process;
use segue_redis::releases::settings::portable_name;
use segue_store::upkeep::Settings;

use crate::{
    connection::{Connection, StoreError, reply::ReplyKind},
    files::{ConfigFiles, Word},
    info::Info,
    switchover::settings::without_hold,
};

/// Config options that control where a server listens or writes, with their defaults. They are overridden when a release is
/// test-started next to the running server.
pub const PLACES: [(&str, &str); 13] = [
    ("aclfile", ""),
    ("bind", ""),
    ("cluster-config-file", "nodes.conf"),
    ("cluster-port", "0"),
    ("logfile", ""),
    ("pidfile", ""),
    ("port", "6379"),
    ("rdma-port", "0"),
    ("syslog-enabled", "no"),
    ("tls-port", "0"),
    ("unixsocket", ""),
    ("unixsocketgroup", ""),
    ("unixsocketperm", "0"),
];
/// Config options that are specific to one server process, such as its working directory and master. Like [`PLACES`], they are
/// overridden when a release is test-started.
pub const OF_RUN: [&str; 5] = ["daemonize", "dir", "preload-file", "replicaof", "supervised"];
/// Options that aren't compared across releases, because their defaults include the product name or they no longer have any
/// effect.
const OF_RELEASE: [&str; 3] = ["ignore-warnings", "io-threads-do-reads", "syslog-ident"];
/// A `save` rule that never triggers. Setting it makes a server with no other save rules write a snapshot on shutdown.
pub const SAVE_AT_EXIT: &str = "999999999 999999999";

#[derive(Clone, Debug, Default)]
pub struct Effective {
    pub settings: Settings,
    /// Whether `CONFIG` is available. If not, only the settings that appear in `INFO` are known.
    pub has_config: bool,
    /// The `ACL LIST` line of each user, or `None` if that command is unavailable.
    pub users: Option<BTreeMap<String, String>>,
    /// The path and arguments of each module that isn't built in. Releases before 7.0 report neither, and nor does a replica
    /// that has lost its link and serves no stale data.
    pub modules: BTreeMap<String, Vec<Word>>,
}

impl Effective {
    /// Reads the server's settings, users and modules. `config` is the name of its `CONFIG` command, which may have been renamed.
    pub async fn read(server: &mut Connection, config: &[u8]) -> Result<Self, StoreError> {
        let (settings, has_config) = read_settings(server, config).await?;
        let users: Option<Vec<String>> = answered(server.ask(redis::cmd("ACL").arg("LIST")).await)?;
        let named = |line: String| (line.split(' ').nth(1).unwrap_or_default().to_owned(), line);
        let modules = read_modules(server).await?;
        Ok(Self {
            settings,
            has_config,
            users: users.map(|users| users.into_iter().map(named).collect()),
            modules,
        })
    }

    /// Returns a setting's value as a string, or an empty string if the setting is unknown.
    pub fn text(&self, name: &str) -> String {
        self.settings.get(name).map(|value| String::from_utf8_lossy(value).into_owned()).unwrap_or_default()
    }
}

/// Reads the server's settings. The flag is true if they came from `CONFIG GET`, and false if only the subset in `INFO` was
/// available.
pub async fn read_settings(server: &mut Connection, config: &[u8]) -> Result<(Settings, bool), StoreError> {
    let listed: Option<HashMap<String, Option<Word>>> =
        answered(server.ask(redis::Cmd::new().arg(config).arg("GET").arg("*")).await)?;
    if let Some(listed) = listed {
        let normal = |(name, value): (String, Option<Word>)| {
            let name = portable_name(&name);
            let value = normalized(&name, value.unwrap_or_default());
            (name, value)
        };
        let mut settings = without_hold(listed.into_iter().map(normal).collect());
        // A cluster ignores this setting, and newer releases overwrite it.
        if settings.get("cluster-enabled").is_some_and(|value| value == b"yes") {
            settings.remove("databases");
        }
        return Ok((settings, true));
    }
    let info = server.info().await?;
    let fields = [
        ("hz", "configured_hz"),
        ("maxclients", "maxclients"),
        ("maxmemory", "maxmemory"),
        ("maxmemory-policy", "maxmemory_policy"),
        ("repl-backlog-size", "repl_backlog_size"),
        ("replica-priority", "slave_priority"),
    ];
    let mut settings: Settings = fields
        .iter()
        .filter_map(|(name, field)| Some(((*name).to_owned(), info.get(field)?.into())))
        .collect();
    // A server turns the append-only file off while it loads.
    if !info.is_set("loading") {
        settings
            .insert("appendonly".to_owned(), if info.is_set("aof_enabled") { "yes" } else { "no" }.into());
    }
    Ok((settings, false))
}

/// Like [`read_settings`], under whatever name `CONFIG` has.
pub async fn current_settings(server: &mut Connection) -> Result<Settings, StoreError> {
    let config = config_command(server).await?;
    Ok(read_settings(server, &config).await?.0)
}

/// Returns the name of the server's `CONFIG` command. If it was renamed, the new name can only be found if this process can read
/// the server's config file.
pub async fn config_command(server: &mut Connection) -> Result<Word, StoreError> {
    if answered(server.setting("hz").await)?.is_some() {
        return Ok("CONFIG".into());
    }
    Ok(config_files(&server.info().await?).map_or_else(|| "CONFIG".into(), |files| files.command("CONFIG")))
}

/// Reads the config files of a server on this host, if this process may.
pub fn config_files(info: &Info) -> Option<ConfigFiles> {
    let main = Path::new(info.get("config_file")?);
    let process = info.get("process_id").and_then(|pid| Process::of(pid.parse().ok()?));
    let dir = process.and_then(|process| process.link("cwd")).unwrap_or_else(|| "/".into());
    ConfigFiles::locate(main, &dir).ok().map(|(files, _)| files)
}

/// Changes a setting with `CONFIG SET`. `config` is the name of the `CONFIG` command, which may have been renamed.
pub async fn set(server: &mut Connection, config: &[u8], name: &str, value: &[u8]) -> Result<(), StoreError> {
    server.ask(redis::Cmd::new().arg(config).arg("SET").arg(name).arg(value)).await
}

/// Maps the error for an unknown, disabled or denied command to `None`.
fn answered<T>(answer: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match answer {
        Err(error) if matches!(error.reply(), Some(ReplyKind::Rejected(_) | ReplyKind::Forbidden(_))) => {
            Ok(None)
        }
        answer => answer.map(Some),
    }
}

async fn read_modules(server: &mut Connection) -> Result<BTreeMap<String, Vec<Word>>, StoreError> {
    let listed: Result<Vec<HashMap<String, Value>>, _> = server.ask(redis::cmd("MODULE").arg("LIST")).await;
    if matches!(&listed, Err(error) if error.reply() == Some(ReplyKind::MasterDown)) {
        return Ok(server.info().await?.added_modules().map(|name| (name.to_owned(), Vec::new())).collect());
    }
    Ok(answered(listed)?.into_iter().flatten().filter_map(module).collect())
}

fn module(mut fields: HashMap<String, Value>) -> Option<(String, Vec<Word>)> {
    let name: String = from_redis_value(fields.remove("name")?).ok()?;
    let Some(path) = fields.remove("path") else { return Some((name, Vec::new())) };
    let path: Word =
        from_redis_value(path).ok().filter(|path: &Word| !path.is_empty() && path != name.as_bytes())?;
    let arguments: Vec<Word> =
        fields.remove("args").and_then(|arguments| from_redis_value(arguments).ok()).unwrap_or_default();
    Some((name, [vec![path], arguments].concat()))
}

/// Normalizes a setting's value, for settings that different releases format differently.
pub fn normalized(name: &str, mut value: Word) -> Word {
    let text = String::from_utf8_lossy(&value);
    match name {
        "bind" if text == "* -::*" => Word::new(),
        "save" if text == SAVE_AT_EXIT => Word::new(),
        "pidfile"
            if ["redis", "valkey", "redict"].iter().any(|name| text == format!("/var/run/{name}.pid")) =>
        {
            Word::new()
        }
        "client-output-buffer-limit" => text.replace("slave", "replica").into(),
        "syslog-enabled" => value.to_ascii_lowercase(),
        "notify-keyspace-events" => {
            value.sort_unstable();
            value
        }
        _ => value,
    }
}

/// Returns whether a config option holds the path of a TLS file or directory. Such paths are made absolute when a release is
/// test-started.
pub fn is_tls_path(name: &str) -> bool {
    name.starts_with("tls-") && (name.ends_with("-file") || name.ends_with("-dir"))
}

/// Returns the entries of `before` that have a different value in `now`. Addresses, paths, per-run and per-release options, and
/// the `ignored` options are skipped.
pub fn differences(before: &Settings, now: &Settings, ignored: &[String]) -> Settings {
    let is_place = |name: &str| PLACES.iter().any(|(place, _)| *place == name) || is_tls_path(name);
    let is_compared = |name: &str| {
        !is_place(name)
            && !OF_RUN.contains(&name)
            && !OF_RELEASE.contains(&name)
            && !is_ignored(name, ignored)
    };
    let differs = |(name, value): &(&String, &Word)| {
        is_compared(name) && now.get(*name).is_some_and(|now| now != *value)
    };
    before.iter().filter(differs).map(|(name, value)| (name.clone(), value.clone())).collect()
}

pub fn is_ignored(name: &str, ignored: &[String]) -> bool {
    ignored.iter().any(|entry| entry == name || portable_name(entry) == name)
}

pub fn names(settings: &Settings) -> String {
    settings.keys().map(String::as_str).collect::<Vec<_>>().join(", ")
}
