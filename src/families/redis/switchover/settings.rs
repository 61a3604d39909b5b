//! Server settings that a switchover changes temporarily.
//!
//! The original values are saved to disk first, so that they can be restored even if the sidecar or its host crashes.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use segue_base::atomic_file;
use segue_store::{config_file, switchover::parking_address, upkeep::Settings};

use crate::{
    connection::{Connection, StoreError},
    files::{
        config_rewrite::{self, NotRewritten},
        role_file,
    },
    info::Info,
    server::effective::read_settings,
};

const FILE: &str = "store-settings.json";

/// The setting that makes a master reject writes while it has too few replicas.
pub const REPLICAS: &str = "min-replicas-to-write";
/// The maximum replica lag, in seconds. It must be nonzero for `min-replicas-to-write` to take effect.
pub const LAG: &str = "min-replicas-max-lag";
/// The setting that lets a replica serve requests while it is disconnected from its master.
pub const STALE_DATA: &str = "replica-serve-stale-data";
/// The value that each setting is given during a switchover. Setting `min-replicas-to-write` to 1000 blocks all writes, since no
/// server has that many replicas.
const TEMPORARY: [(&str, &str); 3] = [(REPLICAS, "1000"), (LAG, "10"), (STALE_DATA, "yes")];

#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the old settings can't be saved: {0}")]
    File(#[from] io::Error),
    #[error(
        "the settings that the server had before a switchover can't be read: {0}; let the sidecar's user read that file, or set \
         min-replicas-to-write, min-replicas-max-lag and replica-serve-stale-data to your values and delete it"
    )]
    Unread(io::Error),
}

/// The original values of the changed settings, keyed by setting name.
pub type OldValues = BTreeMap<String, String>;

pub struct TemporarySettings {
    dir: PathBuf,
}

impl TemporarySettings {
    pub const fn new(dir: PathBuf) -> Self {
        Self { dir }
    }

    /// Returns the sidecar's state directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    fn file(&self) -> PathBuf {
        self.dir.join(FILE)
    }

    /// Saves the current values of settings that are about to be changed. Previously saved values are kept, because those
    /// settings may still have their temporary values.
    pub async fn save(&self, store: &mut Connection, names: &[&str]) -> Result<OldValues, SettingsError> {
        let mut old = self.read(store).await?.unwrap_or_default();
        for name in names {
            if !old.contains_key(*name) {
                old.insert((*name).to_owned(), get(store, name).await?);
            }
        }
        atomic_file::write_json(&self.dir, &self.file(), &old)?;
        Ok(old)
    }

    /// Returns whether saved values exist, which means that the server may still have temporary settings.
    pub fn are_saved(&self) -> bool {
        // A file that can't be examined is reported by the attempt to read it.
        self.file().try_exists().unwrap_or(true)
    }

    /// Returns the saved values, if any. A corrupt file must neither block a switchover nor leave the server rejecting writes, so
    /// in that case the values are guessed from the server's current settings.
    async fn read(&self, store: &mut Connection) -> Result<Option<OldValues>, SettingsError> {
        let damage = match atomic_file::read_json(&self.file()) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => error,
            read => return read.map_err(SettingsError::Unread),
        };
        let mut old = OldValues::new();
        for (name, _) in TEMPORARY {
            old.insert(name.to_owned(), probable_value(name, get(store, name).await?));
        }
        tracing::error!(error = %damage, settings = ?old,
            "the settings that the server had before a switchover are lost: it gets these; correct them if yours are others");
        Ok(Some(old))
    }

    /// Restores all saved settings. Does nothing if there are none.
    pub async fn restore(&self, store: &mut Connection) -> Result<(), SettingsError> {
        let Some(old) = self.read(store).await? else { return Ok(()) };
        let mut temporary = Vec::new();
        for (name, value) in &old {
            let present = get(store, name).await?;
            // Without the right to change a setting, it never got its temporary value.
            if present != *value {
                store.ask::<()>(&set(name, value)).await?;
            }
            // The guard may have restored the setting, but not the file.
            let present = temporary_value(name).unwrap_or(&present);
            if present != value {
                temporary.push((name.as_str(), present.to_owned()));
            }
        }
        let info = store.info().await?;
        if info.follows() == Some(parking_address()) {
            // The file may name that master too. The settings are restored again when the server has got its role back.
            return Ok(());
        }
        // Somebody, such as a Sentinel, may have saved the temporary values meanwhile.
        match ConfigFile::of(&info) {
            // Only a rewrite can have stored those values, so another one does no new harm.
            ConfigFile::Read(text) if has_any(&text, &temporary) => {
                store.ask(&config_rewrite::command()).await?
            }
            ConfigFile::Read(text) if is_parked(&text) => remove_parking(store, &info).await?,
            ConfigFile::Unreadable(file) if !temporary.is_empty() => {
                if let Some(error) = refusal(config_rewrite::run(store, None).await)? {
                    let names: Vec<_> = temporary.iter().map(|(name, _)| *name).collect();
                    tracing::warn!(%error, file,
                        "the server's config file is not rewritten, and the sidecar can't read it: if others write it, check {} there",
                        names.join(" and "));
                }
            }
            _ => {}
        }
        Ok(atomic_file::remove(&self.file())?)
    }
}

/// The result of trying to read a server's config file.
enum ConfigFile {
    None,
    Read(String),
    /// The file at this path can't be read, usually because the sidecar's user lacks permission or the server is on another host.
    Unreadable(String),
}

impl ConfigFile {
    fn of(info: &Info) -> Self {
        let Some(file) = info.get("config_file").filter(|file| !file.is_empty()) else { return Self::None };
        let text =
            config_file::read(Path::new(file)).ok().and_then(|content| String::from_utf8(content).ok());
        text.map_or_else(|| Self::Unreadable(file.to_owned()), Self::Read)
    }
}

/// Returns whether the config file `text` has one of a switchover's `temporary` values.
fn has_any(text: &str, temporary: &[(&str, String)]) -> bool {
    temporary.iter().any(|(name, value)| has_setting(text, name, &[value]))
}

/// Returns whether the config file `text` has the unreachable address that a demoted master is given.
fn is_parked(text: &str) -> bool {
    let unreachable = parking_address();
    has_setting(text, "replicaof", &[unreachable.host(), &unreachable.port().to_string()])
}

/// Replaces that address with the role that the server has now.
async fn remove_parking(store: &mut Connection, info: &Info) -> Result<(), StoreError> {
    let (settings, _) = read_settings(store, b"CONFIG").await?;
    let master = info.follows().filter(|_| !info.is_master());
    if role_file::edit(store, info.is_master(), &settings, |files| files.set_role(master.as_ref()))
        .await
        .is_ok()
    {
        return Ok(());
    }
    let files = role_file::read(info, &settings).ok();
    if let Some(error) = refusal(config_rewrite::run(store, files.as_ref()).await)? {
        tracing::warn!(%error, "the server's config file has the replicaof of a switchover: correct it before a restart");
    }
    Ok(())
}

/// Separates a rewrite that is unsafe or was refused from one that is worth retrying.
fn refusal(rewritten: Result<(), NotRewritten>) -> Result<Option<NotRewritten>, StoreError> {
    match rewritten {
        Err(NotRewritten::Store(error)) if !matches!(&error, StoreError::Redis(reply) if reply.code().is_some()) => {
            Err(error)
        }
        rewritten => Ok(rewritten.err()),
    }
}

/// Removes a switchover's temporary settings from `settings`, if `min-replicas-to-write` shows that one is blocking writes.
/// Otherwise returns `settings` unchanged.
pub fn without_hold(mut settings: Settings) -> Settings {
    if settings.get(REPLICAS).map(Vec::as_slice) == temporary_value(REPLICAS).map(str::as_bytes) {
        settings.retain(|name, _| temporary_value(name).is_none());
    }
    settings
}

/// Returns the value that a setting has during a switchover.
fn temporary_value(name: &str) -> Option<&'static str> {
    TEMPORARY.iter().find(|(setting, _)| *setting == name).map(|(_, value)| *value)
}

/// Guesses a setting's original value from its `present` one, which a switchover may have changed.
fn probable_value(name: &str, present: String) -> String {
    // The other temporary values are the defaults of the servers.
    if name == REPLICAS && temporary_value(name) == Some(&*present) { "0".to_owned() } else { present }
}

/// Reads a setting with `CONFIG GET`, failing if the server doesn't have it.
pub async fn get(store: &mut Connection, name: &str) -> Result<String, StoreError> {
    let (_, value): (String, String) = store.ask(redis::cmd("CONFIG").arg("GET").arg(name)).await?;
    Ok(value)
}

/// Returns the command that gives a setting its temporary value.
pub fn set_temporarily(name: &str) -> redis::Cmd {
    set(name, temporary_value(name).unwrap_or_default())
}

pub fn set(name: &str, value: &str) -> redis::Cmd {
    redis::cmd("CONFIG").arg("SET").arg(name).arg(value).take()
}

/// Returns whether a config file sets `name` to `value`. It also matches the `slave` spelling, which servers before 6.0 use in
/// some names.
fn has_setting(text: &str, name: &str, value: &[&str]) -> bool {
    let old_name = name.replace("replica", "slave");
    text.lines().any(|line| {
        let mut words = line.split_whitespace();
        words.next().is_some_and(|word| word == name || word == old_name) && words.eq(value.iter().copied())
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::connection::tests::play;

    #[test]
    fn a_setting_in_the_config_file_is_found_by_both_names() {
        let text = "port 6379\nmin-slaves-to-write 1000\n";
        assert!(has_setting(text, "min-replicas-to-write", &["1000"]));
        assert!(!has_setting(text, "min-replicas-to-write", &["0"]));
        assert!(!has_setting("# min-slaves-to-write 1000", "min-replicas-to-write", &["1000"]));
    }

    #[test]
    fn a_file_that_names_the_unreachable_master_is_temporary() {
        assert!(is_parked("slaveof 127.0.0.1 1\n"));
        assert!(!is_parked("replicaof 127.0.0.1 6379\n"));
    }

    #[test]
    fn the_file_keeps_its_form() {
        let dir = tempfile::tempdir().unwrap();
        let (settings, file) =
            (TemporarySettings::new(dir.path().to_owned()), dir.path().join("store-settings.json"));
        assert!(!settings.are_saved());
        let stored = r#"{"min-replicas-max-lag":"10","min-replicas-to-write":"0"}"#;
        fs::write(&file, stored).unwrap();
        assert!(settings.are_saved());
        let old: OldValues = atomic_file::read_json(&settings.file()).unwrap().unwrap();
        assert_eq!(old["min-replicas-max-lag"], "10");
        atomic_file::write_json(dir.path(), &settings.file(), &old).unwrap();
        assert_eq!(fs::read_to_string(file).unwrap(), stored);
    }

    #[tokio::test]
    async fn in_place_of_a_damaged_file_the_store_tells_its_settings_and_accepts_writes() {
        let dir = tempfile::tempdir().unwrap();
        let settings = TemporarySettings::new(dir.path().to_owned());
        for (present, before) in [("1000", "0"), ("1024", "1024")] {
            fs::write(settings.file(), "{").unwrap();
            let options = play(&format!("*2\r\n$4\r\nname\r\n$4\r\n{present}\r\n")).await;
            let mut store = Connection::open(&options).await.unwrap();
            let old = settings.save(&mut store, &[REPLICAS]).await.unwrap();
            assert_eq!((&*old[REPLICAS], &*old[LAG]), (before, present));
            assert_eq!(
                atomic_file::read_json::<OldValues>(&settings.file()).unwrap(),
                Some(old),
                "the file is whole again"
            );
        }
    }

    #[tokio::test]
    async fn a_file_that_can_not_be_read_is_named_with_its_remedy() {
        let dir = tempfile::tempdir().unwrap();
        let settings = TemporarySettings::new(dir.path().to_owned());
        fs::create_dir(settings.file()).unwrap();
        let mut store = Connection::open(&play("+OK\r\n").await).await.unwrap();
        let error = settings.restore(&mut store).await.unwrap_err().to_string();
        let remedy = TEMPORARY.iter().all(|(name, _)| error.contains(name)) && error.contains("delete it");
        assert!(error.contains(&settings.file().display().to_string()) && remedy, "{error}");
    }
}
