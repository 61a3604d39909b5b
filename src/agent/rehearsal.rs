//! The result of the last `segue rehearse` on this node. The command writes it, and the sidecar reports it.

use std::{
    fs, io,
    os::unix::fs::{MetadataExt, chown},
    path::Path,
};

use segue_api::upgrade::RehearsalStatus;
use segue_base::atomic_file;

const FILE: &str = "rehearsal.json";

/// Saves a rehearsal result in the state directory. The file is given to the directory's owner, so that the sidecar can read it.
///
/// # Errors
/// The directory does not exist or is not writable.
pub fn save(state_dir: &Path, result: &RehearsalStatus) -> io::Result<()> {
    let file = state_dir.join(FILE);
    atomic_file::write_json(state_dir, &file, result)?;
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
