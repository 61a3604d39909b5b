//! The result of the last `segue rehearse` on this node. The command writes it, and the sidecar reports it.

use std::{
    fs, io,
    os::unix::fs::{MetadataExt, chown},
    path::Path,
};

use segue_api::{assessment::MemoryEstimate, upgrade::RehearsalStatus};
use segue_base::atomic_file;
use segue_core::Release;
use serde::{Deserialize, Serialize};

const FILE: &str = "rehearsal.json";
const NEED_FILE: &str = "rehearsal-memory.json";

#[derive(Serialize, Deserialize)]
struct RehearsedNeed {
    from: String,
    to: String,
    need: MemoryEstimate,
}

/// Saves a rehearsal result in the state directory. The file is given to the directory's owner, so that the sidecar can read it.
///
/// # Errors
/// The directory does not exist or is not writable.
pub fn save(state_dir: &Path, result: &RehearsalStatus) -> io::Result<()> {
    write(state_dir, FILE, result)
}

/// Saves how much memory the release `to` has needed for the data of a server that runs `from`.
///
/// # Errors
/// Same as [`save`].
#[doc(hidden)]
pub fn save_need(state_dir: &Path, from: &Release, to: &Release, need: MemoryEstimate) -> io::Result<()> {
    write(
        state_dir,
        NEED_FILE,
        &RehearsedNeed { from: from.short().to_string(), to: to.short().to_string(), need },
    )
}

/// Returns the need that the last rehearsal has measured, if that was between these releases.
pub(crate) fn need(state_dir: &Path, from: &Release, to: &Release) -> Option<MemoryEstimate> {
    let saved: RehearsedNeed = atomic_file::read_json(&state_dir.join(NEED_FILE)).ok()??;
    (saved.from == from.short().to_string() && saved.to == to.short().to_string()).then_some(saved.need)
}

fn write(state_dir: &Path, name: &str, content: &impl Serialize) -> io::Result<()> {
    let file = state_dir.join(name);
    atomic_file::write_json(state_dir, &file, content)?;
    let owner = fs::metadata(state_dir)?;
    // The file is readable for its owner only, and root may have called the command.
    if fs::metadata(&file)?.uid() != owner.uid() {
        chown(&file, Some(owner.uid()), Some(owner.gid()))?;
    }
    Ok(())
}

/// Returns the last rehearsal result. An unreadable file is logged and treated as missing.
pub fn last(state_dir: &Path) -> Option<RehearsalStatus> {
    let advice = "the result of the last rehearsal is unknown: repeat segue rehearse";
    atomic_file::read_json_or_log(&state_dir.join(FILE), advice)
}

/// Reads the last rehearsal result, if there is one.
///
/// # Errors
/// The file can't be read.
pub fn read(state_dir: &Path) -> io::Result<Option<RehearsalStatus>> {
    atomic_file::read_json(&state_dir.join(FILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_keeps_its_form() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(last(directory.path()), None);
        let stored =
            r#"{"at_ms":1766351000000,"release":"redis-6.0","keys":10000,"differences":1,"losses":7}"#;
        fs::write(directory.path().join(FILE), stored).unwrap();
        let result = last(directory.path()).unwrap();
        save(directory.path(), &result).unwrap();
        assert_eq!(fs::read_to_string(directory.path().join(FILE)).unwrap(), stored);
        assert!(save(&directory.path().join("missing"), &result).is_err());
        fs::write(directory.path().join(FILE), "{").unwrap();
        assert_eq!(last(directory.path()), None);
    }
}
