//! Reads a server's configuration file. The path is reported by the server, so it could point to anything.

use std::{fs, io, io::Read, path::Path};

/// Maximum size of a server configuration file.
const BYTES_MAX: u64 = 4 << 20;

/// Returns the content of a configuration file.
///
/// # Errors
/// The path is not a regular file, is not readable by the sidecar's user, or is too large.
pub fn read(file: &Path) -> io::Result<Vec<u8>> {
    // A pipe or a device may have no end, or never answer.
    if !fs::metadata(file)?.is_file() {
        return Err(io::Error::other("it is no regular file"));
    }
    let mut content = Vec::new();
    fs::File::open(file)?.take(BYTES_MAX.saturating_add(1)).read_to_end(&mut content)?;
    if content.len() as u64 > BYTES_MAX {
        return Err(io::Error::other(format!("it is larger than {BYTES_MAX} bytes")));
    }
    Ok(content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_regular_files_up_to_the_limit_are_read() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("redis.conf");
        fs::write(&file, "port 6379\n").unwrap();
        assert_eq!(read(&file).unwrap(), b"port 6379\n");
        let resize = |bytes| fs::File::options().write(true).open(&file).unwrap().set_len(bytes).unwrap();
        resize(BYTES_MAX);
        assert_eq!(read(&file).unwrap().len() as u64, BYTES_MAX);
        resize(BYTES_MAX + 1);
        assert_eq!(read(&file).unwrap_err().to_string(), "it is larger than 4194304 bytes");
        assert_eq!(read(Path::new("/dev/zero")).unwrap_err().to_string(), "it is no regular file");
    }
}
