//! The certificate and key files that sidecars need in order to connect to TLS-enabled servers.

use std::{fs, path::PathBuf, sync::Arc};

use anyhow::Context;
use segue_base::tls::{
    AuthClients, Files, Keys, TlsOptions,
    keys::{client_files, with_client_files},
};
use toml_edit::{DocumentMut, value};

use crate::Error;

// Names of the copies beside the config. `config/hooks/save-snapshot.sh` expects them.
pub const CA_FILE: &str = "store-ca.crt";
pub const CERTIFICATE_FILE: &str = "store.crt";
pub const KEY_FILE: &str = "store.key";
pub const CLIENT_CERTIFICATE_FILE: &str = "store-client.crt";
pub const CLIENT_KEY_FILE: &str = "store-client.key";

pub fn keys(files: &Files) -> Result<Arc<Keys>, Error> {
    let options = TlsOptions { files: files.clone(), auth_clients: AuthClients::Yes, verify_name: false };
    Keys::read(options).map(Arc::new).map_err(|error| {
        Error::invalid(format_args!("cannot use --tls-ca, --tls-certificate and --tls-key: {error}"))
    })
}

/// Reads the keys of a sidecar that presents another certificate to servers than to its own clients.
///
/// # Errors
/// A file can't be used.
pub fn separate_keys(server: &Files, client: &Files) -> Result<Arc<Keys>, Error> {
    let keys = with_client_files(Keys::clone(&*keys(server)?), client.clone());
    keys.map(Arc::new)
        .map_err(|error| Error::invalid(format_args!("cannot use the client certificate: {error}")))
}

/// Adds the copies of a separate client certificate and its key to `[tls]`.
pub(crate) fn add_client_files(config: &str) -> anyhow::Result<String> {
    let mut document: DocumentMut = config.parse()?;
    let table = document.get_mut("tls").and_then(|tls| tls.as_table_like_mut());
    let table = table.context("this server uses TLS, but the first one doesn't")?;
    table.insert("client_certificate_file", value(CLIENT_CERTIFICATE_FILE));
    table.insert("client_key_file", value(CLIENT_KEY_FILE));
    Ok(document.to_string())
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
    let mut files =
        vec![(CA_FILE, ca, 0o644), (CERTIFICATE_FILE, certificate, 0o644), (KEY_FILE, key, 0o600)];
    let client = client_files(keys);
    if *client != keys.options().files {
        files.extend([
            (CLIENT_CERTIFICATE_FILE, &client.certificate, 0o644),
            (CLIENT_KEY_FILE, &client.key, 0o600),
        ]);
    }
    files.into_iter().map(copy).collect()
}

#[cfg(test)]
mod tests {
    use segue_config::Config;
    use segue_core::Protocol;
    use segue_lab::test_ca::{Certificate, TestCa};

    use super::*;

    #[test]
    fn a_sidecar_presents_the_copy_of_a_separate_client_certificate() {
        let ca = TestCa::new("ca").unwrap();
        let [server, client] =
            [ca.issue_for_servers("server"), ca.issue_for_clients("client")].map(|issued| {
                let Certificate { certificate, key, ca } = issued.unwrap();
                Files { certificate, key, ca }
            });
        assert_eq!(copies(&keys(&server).unwrap()).unwrap().len(), 3);
        let directory = tempfile::tempdir().unwrap();
        for (name, text, _) in copies(&separate_keys(&server, &client).unwrap()).unwrap() {
            fs::write(directory.path().join(name), text).unwrap();
        }

        let generated = format!(
            "[node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"127.0.0.1:6379\"\n\
             [tls]\ncertificate_file = \"{CERTIFICATE_FILE}\"\nkey_file = \"{KEY_FILE}\"\nca_file = \"{CA_FILE}\"\n\
             [[link]]\nlisten = \"127.0.0.1:7401\"\nto = \"store\"\n"
        );
        let redis: &dyn Protocol = &segue_redis::Redis;
        let text = add_client_files(&generated).unwrap();
        let config = Config::parse(&directory.path().join("segue.toml"), &text, &[redis.into()]).unwrap();
        let presented = fs::read(&client_files(&config.tls.unwrap()).certificate).unwrap();
        assert_eq!(presented, fs::read(&client.certificate).unwrap());
    }
}
