//! Persists the clients' scripts in the state directory, so that they survive an update or restart of the sidecar.

use std::{io, path::Path, sync::Arc};

use bytes::Bytes;
use segue_base::atomic_file;
use segue_core::carry::Script;
use serde::{Deserialize, Serialize};

use super::memory::SharedMemory;

const FILE: &str = "client-scripts.json";

#[derive(Serialize, Deserialize)]
struct Saved {
    /// The script, encoded as one character per byte because it may not be valid UTF-8.
    body: String,
    is_loaded: bool,
}

impl Saved {
    fn of(script: Script) -> Option<Self> {
        let is_loaded = matches!(script, Script::Loaded(_));
        let (Script::Loaded(body) | Script::Evaluated(body)) = script else { return None };
        Some(Self { body: body.iter().copied().map(char::from).collect(), is_loaded })
    }

    fn into_script(self) -> Option<Script> {
        let body: Bytes = self.body.chars().map(|byte| u8::try_from(byte).ok()).collect::<Option<_>>()?;
        Some(if self.is_loaded { Script::Loaded(body) } else { Script::Evaluated(body) })
    }
}

/// Merges the scripts in memory with those in the file, updating both.
pub async fn synchronize(memory: &Arc<SharedMemory>, dir: &Path) {
    let memory = memory.clone();
    let dir = dir.to_owned();
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || merge(&memory, &dir)).await {
        tracing::warn!(%error, "the clients' scripts can't be saved, so a later sidecar can't load them on a new master");
    }
}

fn merge(memory: &SharedMemory, dir: &Path) -> io::Result<()> {
    let file = dir.join(FILE);
    let advice = "clients may get NOSCRIPT after a switchover for scripts that an earlier sidecar has seen";
    let saved: Vec<Saved> = atomic_file::read_json_or_log(&file, advice).unwrap_or_default();
    let saved = saved.into_iter().filter_map(Saved::into_script).collect();
    let Some(all) = memory.scripts.lock().merge(saved) else { return Ok(()) };
    atomic_file::write_json_unsynced(dir, &file, &all.into_iter().filter_map(Saved::of).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_processes_keep_each_others_scripts_until_a_flush() {
        let dir = tempfile::tempdir().unwrap();
        let (old, new, binary) =
            (SharedMemory::default(), SharedMemory::default(), Bytes::from(&b"--\xff"[..]));
        old.scripts.lock().apply(Script::Loaded(binary.clone()));
        new.scripts.lock().apply(Script::Evaluated("return 1".into()));
        for memory in [&new, &old, &new] {
            merge(memory, dir.path()).unwrap();
        }
        assert!(new.scripts.lock().all().contains(&binary) && old.scripts.lock().all().len() == 2);
        new.scripts.lock().apply(Script::Flushed);
        merge(&new, dir.path()).unwrap();
        assert_eq!(std::fs::read_to_string(dir.path().join(FILE)).unwrap(), "[]");
    }

    #[test]
    fn the_file_keeps_its_form() {
        let (dir, memory) = (tempfile::tempdir().unwrap(), SharedMemory::default());
        std::fs::write(dir.path().join(FILE), r#"[{"body":"return 'ÿ'","is_loaded":true}]"#).unwrap();
        merge(&memory, dir.path()).unwrap();
        assert_eq!(memory.scripts.lock().all(), [&b"return '\xff'"[..]]);
    }
}
