//! The files by which sidecars connect to stores that use TLS.

use std::{fs, path::PathBuf, sync::Arc};

use clap::Args;
use segue_base::tls::{AuthClients, Files, Keys, TlsOptions};

use crate::cli::{Exit, Failure};

// Names of the copies beside the config. `config/hooks/save-snapshot.sh` expects them.
pub const CA_FILE: &str = "store-ca.crt";
pub const CERTIFICATE_FILE: &str = "store.crt";
pub const KEY_FILE: &str = "store.key";

#[derive(Clone, Debug, Args)]
pub struct TlsArgs {
    /// CA of the stores' certificates, if they use TLS: the same as their tls-ca-cert-file.
    #[arg(long, value_name = "FILE", requires_all = ["tls_certificate", "tls_key"])]
    pub tls_ca: Option<PathBuf>,
    /// Certificate that the sidecars show to the stores, signed by that CA.
    #[arg(long, value_name = "FILE", requires = "tls_ca")]
    pub tls_certificate: Option<PathBuf>,
    /// Key of that certificate, without a passphrase.
    #[arg(long, value_name = "FILE", requires = "tls_ca")]
    pub tls_key: Option<PathBuf>,
}

impl TlsArgs {
    /// Reads the files, if they are given.
    ///
    /// # Errors
    /// One of them can't be used.
    pub fn keys(&self) -> Result<Option<Arc<Keys>>, Failure> {
        let (Some(ca), Some(certificate), Some(key)) = (&self.tls_ca, &self.tls_certificate, &self.tls_key)
        else {
            return Ok(None);
        };
        let files = Files { certificate: certificate.clone(), key: key.clone(), ca: ca.clone() };
        let options = TlsOptions { files, auth_clients: AuthClients::Yes, verify_name: false };
        let keys = Keys::read(options).map_err(|error| Failure {
            exit: Exit::Usage,
            message: format!("segue: cannot use --tls-ca, --tls-certificate and --tls-key: {error}"),
        })?;
        Ok(Some(Arc::new(keys)))
    }
}

/// Returns the copies of the files for a sidecar: name, text and mode of each.
///
/// # Errors
/// A file can no longer be read.
pub fn copies(keys: &Keys) -> Result<Vec<(String, String, u32)>, Failure> {
    let Files { certificate, key, ca } = &keys.options().files;
    let copy = |(name, file, mode): (&str, &PathBuf, u32)| {
        let text = fs::read(file)
            .map_err(|error| Failure::failed(format_args!("cannot read {}: {error}", file.display())))?;
        // Only comments of a PEM file can have other characters than ASCII.
        Ok((name.to_owned(), String::from_utf8_lossy(&text).into_owned(), mode))
    };
    [(CA_FILE, ca, 0o644), (CERTIFICATE_FILE, certificate, 0o644), (KEY_FILE, key, 0o600)]
        .into_iter()
        .map(copy)
        .collect()
}
