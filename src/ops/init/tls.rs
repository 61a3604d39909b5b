//! The certificate and key files that sidecars need in order to connect to TLS-enabled servers.

use std::{fs, path::PathBuf, sync::Arc};

use segue_base::tls::{AuthClients, Files, Keys, TlsOptions};

use crate::Error;

// Names of the copies beside the config. `config/hooks/save-snapshot.sh` expects them.
pub const CA_FILE: &str = "store-ca.crt";
pub const CERTIFICATE_FILE: &str = "store.crt";
pub const KEY_FILE: &str = "store.key";

pub fn keys(files: &Files) -> Result<Arc<Keys>, Error> {
    let options = TlsOptions { files: files.clone(), auth_clients: AuthClients::Yes, verify_name: false };
    Keys::read(options).map(Arc::new).map_err(|error| {
        Error::invalid(format_args!("cannot use --tls-ca, --tls-certificate and --tls-key: {error}"))
    })
}

/// Returns the name, contents and mode of each TLS file to copy into a sidecar's directory.
///
/// # Errors
/// A file can no longer be read.
pub fn copies(keys: &Keys) -> Result<Vec<(String, String, u32)>, Error> {
    let Files { certificate, key, ca } = &keys.options().files;
    let copy = |(name, file, mode): (&str, &PathBuf, u32)| {
        let text = fs::read(file).map_err(Error::cannot("read", file))?;
        // Only comments of a PEM file can have other characters than ASCII.
        Ok((name.to_owned(), String::from_utf8_lossy(&text).into_owned(), mode))
    };
    [(CA_FILE, ca, 0o644), (CERTIFICATE_FILE, certificate, 0o644), (KEY_FILE, key, 0o600)]
        .into_iter()
        .map(copy)
        .collect()
}
