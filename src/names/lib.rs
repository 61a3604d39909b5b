//! Keeps a static binary from loading the host's name service modules.
//!
//! Even a statically linked glibc loads the modules that `/etc/nsswitch.conf` lists, and with them the host's own C library. If that
//! is another version, the process crashes. The services `files` and `dns` are built into glibc 2.34 and later, and need no module.
//!
//! Internal crate. Only this one and `segue-file-lease` have unsafe code.

/// Restricts a statically linked process to `/etc/hosts`, the name servers of `/etc/resolv.conf`, and the local files of users and
/// groups. A dynamically linked process keeps the host's configuration. Call this before the first lookup.
pub fn use_built_in_services_if_static() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if glibc::is_static() {
        glibc::use_built_in_services();
    }
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)]
mod glibc {
    use std::ffi::{CStr, c_char, c_int};

    /// Each database, and its services in the notation of `nsswitch.conf`.
    const DATABASES: [(&CStr, &CStr); 5] = [
        (c"hosts", c"files dns"),
        (c"passwd", c"files"),
        (c"group", c"files"),
        (c"initgroups", c"files"),
        (c"services", c"files"),
    ];

    unsafe extern "C" {
        /// Overrides a line of `nsswitch.conf` for this process. Declared in `<nss.h>`.
        fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
    }

    /// Only the final binary is compiled with `crt-static`, so a library has to find out at run time.
    pub fn is_static() -> bool {
        // SAFETY: the function takes an integer, and only reads the process's auxiliary vector.
        let dynamic_linker_address = unsafe { libc::getauxval(libc::AT_BASE) };
        dynamic_linker_address == 0
    }

    pub fn use_built_in_services() {
        for (database, services) in DATABASES {
            // SAFETY: both arguments are null-terminated strings that live as long as the process.
            // The call fails only for a database that this glibc lacks, or if no memory is left.
            unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) };
        }
    }
}
