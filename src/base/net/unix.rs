//! Unix socket listeners with restricted access.

use std::{
    fs::{self, Permissions},
    io,
    os::unix::{fs::PermissionsExt, net::UnixListener},
    path::Path,
};

use rustix::{fs::chown, process::Gid};

/// Listens on `path`, replacing any existing socket. Only the process's user, root and members of `group` can connect.
///
/// # Errors
/// The path is longer than 107 bytes, its directory is not writable, or the group can't be set because the process is not a
/// member of it.
pub fn listen(path: &Path, group: Option<u32>) -> io::Result<UnixListener> {
    // Created under a temporary name and renamed, so that it is never accessible to other users, and never missing.
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(format!(".{}", std::process::id()));
    let temporary = Path::new(&temporary);
    let listen = || {
        let _absent = fs::remove_file(temporary);
        let listener = UnixListener::bind(temporary)?;
        fs::set_permissions(temporary, Permissions::from_mode(0o600))?;
        if let Some(group) = group {
            chown(temporary, None, Some(Gid::from_raw(group)))?;
            fs::set_permissions(temporary, Permissions::from_mode(0o660))?;
        }
        fs::rename(temporary, path)?;
        listener.set_nonblocking(true)?;
        Ok(listener)
    };
    listen().map_err(|error: io::Error| {
        let _absent = fs::remove_file(temporary);
        io::Error::new(error.kind(), format!("cannot listen at {}: {error}", path.display()))
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::{fs::MetadataExt, net::UnixStream};

    use super::*;

    #[test]
    fn a_socket_replaces_the_previous_one_and_has_its_permissions() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.sock");
        let _previous = listen(&path, None).unwrap();
        let mode = || fs::metadata(&path).unwrap().mode() & 0o777;
        assert_eq!(mode(), 0o600);
        let own_group = fs::metadata(&path).unwrap().gid();
        let current = listen(&path, Some(own_group)).unwrap();
        assert_eq!(mode(), 0o660);
        current.set_nonblocking(false).unwrap();
        let client = UnixStream::connect(&path).unwrap();
        drop((current.accept().unwrap(), client));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn an_unusable_path_is_named() {
        let error = listen(Path::new("/nonexistent/a.sock"), None).unwrap_err().to_string();
        assert!(error.starts_with("cannot listen at /nonexistent/a.sock: "), "{error}");
    }
}
