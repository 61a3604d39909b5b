//! The file that persists temporary translation settings across sidecar restarts.

use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use segue_base::{atomic_file, boot_time};
use serde::{Deserialize, Serialize};

use super::setting::Term;

const FILE: &str = "translation-temporary.json";

/// The JSON format of the temporary settings file.
#[derive(Debug, Serialize, Deserialize)]
struct Content {
    /// The kernel's boot ID, which identifies the boot that the expiry times are relative to.
    boot: Option<String>,
    settings: Vec<SavedSetting>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedSetting {
    /// The peer that the setting applies to, or `None` for the whole node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
    pub name: SettingName,
    pub value: String,
    /// When the setting expires, in milliseconds since the host booted.
    end_ms: u64,
    pub who: String,
    forced: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SettingName {
    Mode,
    Loss,
    WithoutRules,
}

impl SettingName {
    pub const fn label(self) -> &'static str {
        match self {
            Self::Mode => "mode",
            Self::Loss => "loss",
            Self::WithoutRules => "rules switched off:",
        }
    }
}

impl SavedSetting {
    pub fn new(name: SettingName, value: String, peer: Option<String>, term: &Term) -> Self {
        let end_ms = u64::try_from(term.end.as_millis()).unwrap_or(u64::MAX);
        Self { peer, name, value, end_ms, who: term.who.clone(), forced: term.forced }
    }

    pub fn term(&self) -> Term {
        Term { end: Duration::from_millis(self.end_ms), who: self.who.clone(), forced: self.forced }
    }
}

#[derive(Debug)]
pub struct TemporaryFile {
    dir: PathBuf,
}

impl TemporaryFile {
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    /// Returns the saved settings, and whether they were saved during the current boot. After a reboot, their remaining time is
    /// unknown.
    ///
    /// # Errors
    /// The file can't be read.
    pub fn load(&self) -> io::Result<(Vec<SavedSetting>, bool)> {
        let content = atomic_file::read_json::<Content>(&self.dir.join(FILE))?;
        let Some(Content { boot, settings }) = content else { return Ok((Vec::new(), true)) };
        Ok((settings, boot.is_some() && boot == boot_time::id()))
    }

    /// Replaces the saved settings.
    ///
    /// # Errors
    /// An I/O operation fails, in which case the settings won't survive a restart.
    pub fn save(&self, settings: Vec<SavedSetting>) -> io::Result<()> {
        let file = self.dir.join(FILE);
        if settings.is_empty() {
            return atomic_file::remove(&file);
        }
        atomic_file::write_json_unsynced(&self.dir, &file, &Content { boot: boot_time::id(), settings })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn saved() -> SavedSetting {
        SavedSetting {
            peer: None,
            name: SettingName::Mode,
            value: "off".to_owned(),
            end_ms: 7000,
            who: "operator".to_owned(),
            forced: true,
        }
    }

    #[test]
    fn settings_are_kept_until_none_is_left() {
        let dir = tempfile::tempdir().unwrap();
        let file = TemporaryFile::new(dir.path());
        assert_eq!(file.load().unwrap(), (Vec::new(), true));
        file.save(vec![saved()]).unwrap();
        assert_eq!(file.load().unwrap(), (vec![saved()], true));
        file.save(Vec::new()).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn the_file_keeps_its_form_and_another_start_of_the_host_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let stored = r#"{"boot":"6f1c","settings":[{"name":"mode","value":"off","end_ms":7000,"who":"operator","forced":true}]}"#;
        fs::write(dir.path().join("translation-temporary.json"), stored).unwrap();
        assert_eq!(TemporaryFile::new(dir.path()).load().unwrap(), (vec![saved()], false));
        let content = Content { boot: Some("6f1c".to_owned()), settings: vec![saved()] };
        assert_eq!(serde_json::to_string(&content).unwrap(), stored);
        let of_peer = stored.replace("{\"name\"", "{\"peer\":\"n2\",\"name\"");
        let read: Content = serde_json::from_str(&of_peer).unwrap();
        assert_eq!(read.settings, [SavedSetting { peer: Some("n2".to_owned()), ..saved() }]);
        assert_eq!(serde_json::to_string(&read).unwrap(), of_peer);
        for damaged in ["", "{", r#"{"boot":"6f1c"}"#] {
            fs::write(dir.path().join(FILE), damaged).unwrap();
            TemporaryFile::new(dir.path()).load().unwrap_err();
        }
    }
}
