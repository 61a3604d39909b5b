//! Writes small files atomically: after a crash, a file has either its old or its new content, never a partial write.

use std::{fs, io, io::Write, os::unix::fs::PermissionsExt, path::Path};

use serde::{Serialize, de::DeserializeOwned};

/// Writes a temporary file in `dir`, syncs it and renames it to `file`. The content is durable once this returns. The returned
/// file is positioned at its end.
///
/// # Errors
/// An I/O operation fails. Unless the rename has already happened, an existing file is left unchanged.
pub fn write(dir: &Path, file: &Path, content: &[u8]) -> io::Result<fs::File> {
    persist(tempfile::NamedTempFile::new_in(dir)?, dir, file, content)
}

/// Like [`write`], but creates the directory, and lets every user read the file, whatever the umask.
///
/// # Errors
/// Same as [`write`].
#[doc(hidden)]
pub fn write_public(file: &Path, text: &str) -> io::Result<()> {
    let dir = file.parent().unwrap_or(Path::new("/"));
    fs::create_dir_all(dir)?;
    let temporary = tempfile::NamedTempFile::new_in(dir)?;
    temporary.as_file().set_permissions(fs::Permissions::from_mode(0o644))?;
    persist(temporary, dir, file, text.as_bytes()).map(drop)
}

fn persist(
    mut temporary: tempfile::NamedTempFile,
    dir: &Path,
    file: &Path,
    content: &[u8],
) -> io::Result<fs::File> {
    temporary.write_all(content)?;
    temporary.as_file().sync_all()?;
    let file = temporary.persist(file)?;
    fs::File::open(dir)?.sync_all()?;
    Ok(file)
}

/// Writes a value as JSON, like [`write`], but without `fsync`, so the file may be corrupted if the host loses power.
///
/// # Errors
/// An I/O operation fails. An existing file is left unchanged.
pub fn write_json_unsynced(dir: &Path, file: &Path, content: &impl Serialize) -> io::Result<()> {
    let mut temporary = tempfile::NamedTempFile::new_in(dir)?;
    temporary.write_all(&serde_json::to_vec(content)?)?;
    temporary.persist(file)?;
    Ok(())
}

/// Atomically writes a value as JSON, using [`write`].
///
/// # Errors
/// Same as [`write`].
pub fn write_json(dir: &Path, file: &Path, content: &impl Serialize) -> io::Result<()> {
    write(dir, file, &serde_json::to_vec(content)?).map(drop)
}

/// Reads a value from a JSON file. Returns `None` if the file does not exist.
///
/// # Errors
/// The file can't be read, or is corrupt ([`io::ErrorKind::InvalidData`]). The error message includes the path.
pub fn read_json<T: DeserializeOwned>(file: &Path) -> io::Result<Option<T>> {
    let text = match fs::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", file.display())))?,
    };
    serde_json::from_slice(&text).map(Some).map_err(|error| {
        io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged: {error}", file.display()))
    })
}

/// Reads a JSON file that the sidecar can run without. If the file is unreadable, logs a warning and returns `None`. `advice` is
/// the text of the warning, and should explain what information was lost and what the operator can do about it.
pub fn read_json_or_log<T: DeserializeOwned>(file: &Path, advice: &str) -> Option<T> {
    read_json(file).unwrap_or_else(|error| {
        tracing::warn!(%error, "{advice}");
        None
    })
}

/// Removes a file if it exists.
///
/// # Errors
/// The file exists but can't be removed.
pub fn remove(file: &Path) -> io::Result<()> {
    match fs::remove_file(file) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_the_file_and_tells_damage_from_a_missing_right() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("value.json");
        assert_eq!(read_json::<u8>(&file).unwrap(), None);
        for damaged in ["", "{", "\0\0", "\"text\""] {
            fs::write(&file, damaged).unwrap();
            let error = read_json::<u8>(&file).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
            assert!(error.to_string().starts_with(&format!("{} is damaged: ", file.display())), "{error}");
            assert_eq!(read_json_or_log::<u8>(&file, "it is unknown"), None);
        }
        let error = read_json::<u8>(directory.path()).unwrap_err();
        assert_ne!(error.kind(), io::ErrorKind::InvalidData);
        assert!(error.to_string().starts_with(&format!("{}: ", directory.path().display())), "{error}");
    }
}
