//! TLS for connections to external services such as etcd.

use std::{path::PathBuf, sync::Arc};

use tokio_rustls::rustls::ClientConfig;

use super::{
    KeysError,
    keys::{certificates, client, crypto_provider, pair_error, private_key, roots},
};

/// The PEM files of a TLS client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientFiles {
    /// Trusted CAs. The server's certificate must be signed by one of them.
    pub ca: PathBuf,
    /// Paths of the client certificate (with its chain) and its private key.
    pub certificate: Option<(PathBuf, PathBuf)>,
}

impl ClientFiles {
    /// Reads the files and builds a client config that verifies the server's host name.
    ///
    /// # Errors
    /// A file can't be read or is not PEM, or the key does not match the certificate.
    pub fn read(&self) -> Result<Arc<ClientConfig>, KeysError> {
        let ca_error = |why| KeysError::Ca(self.ca.clone(), why);
        let roots = certificates(&self.ca).and_then(roots).map_err(ca_error)?;
        let builder =
            client(crypto_provider(), Arc::new(roots), true).map_err(|error| ca_error(error.to_string()))?;
        let Some((certificate, key)) = &self.certificate else {
            return Ok(Arc::new(builder.with_no_client_auth()));
        };
        let chain =
            certificates(certificate).map_err(|why| KeysError::Certificate(certificate.clone(), why))?;
        let key_error = |why| KeysError::Key(key.clone(), why);
        let private_key = private_key(key).map_err(key_error)?;
        let config = builder
            .with_client_auth_cert(chain, private_key)
            .map_err(|error| pair_error(&error, certificate, key))?;
        Ok(Arc::new(config))
    }
}
