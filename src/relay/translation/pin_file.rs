//! The *pin*, which limits links to the formats of one release during an upgrade, and the file that persists it across restarts.

use std::{
    fmt::Display,
    io,
    path::{Path, PathBuf},
};

use parking_lot::Mutex;
use segue_api::PinStatus;
use segue_base::atomic_file;
use segue_core::{Mode, Release};
use serde::{Deserialize, Serialize};

const PIN_FILE: &str = "spoken.json";

/// A pin, which limits links to the formats of one release, and who requested it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReleasePin {
    pub release: Release,
    pub who: String,
}

impl ReleasePin {
    pub fn status(&self, mode: &Mode, exceeded_by: Option<String>) -> PinStatus {
        PinStatus {
            release: self.release.to_string(),
            who: self.who.clone(),
            in_force: matches!(mode, Mode::Auto | Mode::Shadow(_)) && exceeded_by.is_none(),
            orphaned: false,
            exceeded_by,
        }
    }
}

/// The file that persists an upgrade's pin across restarts. A pin restricts links to the formats of one release.
#[derive(Debug)]
pub struct PinFile {
    dir: PathBuf,
    saved: Mutex<Option<KeptPin>>,
}

/// A saved pin, which restricts links to the formats of one release. If the pin was suspended, also describes the content that
/// the release couldn't represent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptPin {
    pub pin: ReleasePin,
    pub exceeded_by: Option<String>,
}

/// The JSON format of the pin file.
#[derive(Serialize, Deserialize)]
struct SavedPin {
    release: String,
    who: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    exceeded_by: Option<String>,
}

impl PinFile {
    /// Opens the file and returns the saved pin.
    ///
    /// # Errors
    /// The file can't be read. This is fatal, because without the pin, old servers could be sent content that they can't parse.
    pub fn open(dir: &Path) -> io::Result<(Self, Option<KeptPin>)> {
        let file = dir.join(PIN_FILE);
        let saved = atomic_file::read_json::<SavedPin>(&file);
        let saved = saved.map_err(|error| unreadable(&error))?;
        let pin = saved.map(SavedPin::parse).transpose();
        let pin = pin.map_err(|why| unreadable(&format_args!("{}: {why}", file.display())))?;
        Ok((Self { dir: dir.to_owned(), saved: Mutex::new(pin.clone()) }, pin))
    }

    /// Saves the pin if it has changed, or removes the file if `pin` is `None`.
    ///
    /// # Errors
    /// An I/O operation fails. The next call retries.
    pub fn save(&self, pin: Option<KeptPin>) -> io::Result<()> {
        let mut saved = self.saved.lock();
        if *saved == pin {
            return Ok(());
        }
        let file = self.dir.join(PIN_FILE);
        match &pin {
            Some(KeptPin { pin: ReleasePin { release, who }, exceeded_by }) => {
                let content = SavedPin {
                    release: release.to_string(),
                    who: who.clone(),
                    exceeded_by: exceeded_by.clone(),
                };
                atomic_file::write_json(&self.dir, &file, &content)?;
            }
            None => atomic_file::remove(&file)?,
        }
        *saved = pin;
        Ok(())
    }
}

impl SavedPin {
    fn parse(self) -> Result<KeptPin, String> {
        let Self { release, who, exceeded_by } = self;
        let release = release.parse().map_err(|error| format!("{error}"))?;
        Ok(KeptPin { pin: ReleasePin { release, who }, exceeded_by })
    }
}

fn unreadable(why: &dyn Display) -> io::Error {
    io::Error::other(format!(
        "the release that links are pinned to during an upgrade is unknown: {why}; remove that file if no \
         upgrade runs, else replace it by the one of another node"
    ))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn pin(release: &str) -> KeptPin {
        let pin = ReleasePin { release: release.parse().unwrap(), who: "upgrade transaction 3".to_owned() };
        KeptPin { pin, exceeded_by: None }
    }

    #[test]
    fn a_pin_is_kept_over_a_restart_until_it_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let (file, before) = PinFile::open(dir.path()).unwrap();
        assert_eq!(before, None);
        file.save(None).unwrap();
        for release in ["redis-6.0", "redis-6.2.14"] {
            file.save(Some(pin(release))).unwrap();
            assert_eq!(PinFile::open(dir.path()).unwrap().1, Some(pin(release)));
        }
        file.save(None).unwrap();
        assert_eq!(PinFile::open(dir.path()).unwrap().1, None);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_pin_that_could_not_be_saved_is_saved_by_the_next_call() {
        let dir = tempfile::tempdir().unwrap();
        let directory = dir.path().join("state");
        fs::create_dir(&directory).unwrap();
        let (file, _) = PinFile::open(&directory).unwrap();
        fs::remove_dir(&directory).unwrap();
        file.save(Some(pin("redis-6.0"))).unwrap_err();
        fs::create_dir(&directory).unwrap();
        file.save(Some(pin("redis-6.0"))).unwrap();
        assert_eq!(PinFile::open(&directory).unwrap().1, Some(pin("redis-6.0")));
    }

    #[test]
    fn an_unreadable_pin_file_stops_the_start() {
        let dir = tempfile::tempdir().unwrap();
        for content in ["", "{\"release\":\"six\",\"who\":\"x\"}", "{\"release\":\"redis-6.0\""] {
            fs::write(dir.path().join(PIN_FILE), content).unwrap();
            let error = PinFile::open(dir.path()).unwrap_err().to_string();
            assert!(
                error.contains(PIN_FILE) && error.contains("remove that file if no upgrade runs"),
                "{error}"
            );
        }
    }

    #[test]
    fn a_pin_file_keeps_the_form_of_format_1() {
        let dir = tempfile::tempdir().unwrap();
        let stored = r#"{"release":"redis-6.0","who":"upgrade transaction 3"}"#;
        fs::write(dir.path().join("spoken.json"), stored).unwrap();
        let (file, before) = PinFile::open(dir.path()).unwrap();
        assert_eq!(before, Some(pin("redis-6.0")));
        file.save(None).unwrap();
        file.save(before).unwrap();
        assert_eq!(fs::read_to_string(dir.path().join("spoken.json")).unwrap(), stored);
    }

    #[test]
    fn a_pin_that_gave_way_keeps_its_form_in_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let stored = r#"{"release":"redis-7.0","who":"upgrade transaction 3","exceeded_by":"array: array"}"#;
        fs::write(dir.path().join("spoken.json"), stored).unwrap();
        let (file, before) = PinFile::open(dir.path()).unwrap();
        assert_eq!(
            before,
            Some(KeptPin { exceeded_by: Some("array: array".to_owned()), ..pin("redis-7.0") })
        );
        file.save(None).unwrap();
        file.save(before).unwrap();
        assert_eq!(fs::read_to_string(dir.path().join("spoken.json")).unwrap(), stored);
    }
}
