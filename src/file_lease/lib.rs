//! Uses file leases to detect whether any process, including one in another container, has a file open for writing.
//!
//! Internal crate. Only this one and `segue-names` have unsafe code.

use std::{fs::File, io, os::fd::AsRawFd, path::Path};

/// The `F_SETSIG` command of fcntl(2), which the `libc` crate doesn't define.
const F_SETSIG: libc::c_int = 10;
/// Filesystem magic numbers of NFS, CIFS and SMB2. These refuse a lease unless their server has delegated the file.
const NETWORK_FILE_SYSTEMS: [u32; 3] = [0x6969, 0xff53_4d42, 0xfe53_4d42];

/// Returns whether any process has a regular file open for writing. The kernel refuses a read lease in exactly that case.
///
/// # Errors
/// The filesystem doesn't support leases, or the caller neither owns the file nor has `CAP_LEASE`.
pub fn is_open_for_writing(path: &Path) -> io::Result<bool> {
    let file = File::open(path)?;
    if NETWORK_FILE_SYSTEMS.contains(&(rustix::fs::fstatfs(&file)?.f_type as u32)) {
        return Err(io::ErrorKind::Unsupported.into());
    }
    // The lease lasts until the file is closed. A writer that arrives meanwhile causes a signal, and this one is ignored.
    control(&file, F_SETSIG, libc::SIGURG)?;
    match control(&file, libc::F_SETLEASE, libc::F_RDLCK) {
        Ok(()) => Ok(false),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(true),
        Err(error) => Err(error),
    }
}

#[allow(unsafe_code)]
fn control(file: &File, command: libc::c_int, argument: libc::c_int) -> io::Result<()> {
    // SAFETY: the descriptor is open, and both commands take an integer and access no memory of this process.
    let result = unsafe { libc::fcntl(file.as_raw_fd(), command, argument) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_writer_counts_and_only_while_it_has_the_file_open() {
        let (writer, path) = tempfile::NamedTempFile::new().unwrap().into_parts();
        let _reader = File::open(&path).unwrap();
        assert!(is_open_for_writing(&path).unwrap());
        drop(writer);
        assert!(!is_open_for_writing(&path).unwrap());
    }
}
