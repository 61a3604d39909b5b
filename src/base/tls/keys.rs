//! Loads the certificate, key and CA files and builds the TLS configs for handshakes.

use std::{
    fmt,
    fs::{self, File},
    io::Read,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use tokio_rustls::rustls::{
    self, ClientConfig, RootCertStore, ServerConfig,
    client::WebPkiServerVerifier,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
};

use super::{ca_verifier::CaOnlyVerifier, validity::Validity};

#[doc(hidden)]
pub use crate::legacy::keys::*;

/// Maximum size of a PEM file, so that a wrong path such as a device file can't exhaust memory. A bundle of all public CAs is
/// about a quarter of this size.
const PEM_BYTES_MAX: u64 = 1 << 20;

/// The PEM files of an endpoint that acts as both TLS server and client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Files {
    /// The certificate, followed by its chain. It is presented to dialers, and to servers that request a client certificate.
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// CAs that sign the certificates of dialers and servers.
    pub ca: PathBuf,
}

/// Whether dialers must present a client certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AuthClients {
    #[default]
    Yes,
    No,
    /// Accepts dialers without a certificate, but verifies a certificate that is sent.
    Optional,
}

impl AuthClients {
    /// Returns the value as it is spelled in a config file.
    #[doc(hidden)]
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Yes => "yes",
            Self::No => "no",
            Self::Optional => "optional",
        }
    }

    #[doc(hidden)]
    #[must_use]
    pub fn named(label: &str) -> Option<Self> {
        [Self::Yes, Self::No, Self::Optional].into_iter().find(|value| value.label() == label)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsOptions {
    pub files: Files,
    pub auth_clients: AuthClients,
    /// Requires a server's certificate to match the dialled host name.
    pub verify_name: bool,
}

/// TLS configs built from a snapshot of the certificate, key and CA files.
#[derive(Clone)]
pub struct Keys {
    options: TlsOptions,
    /// What is presented to servers, if that is another certificate.
    client_files: Option<Files>,
    stamps: Stamps,
    /// Validity periods of the certificate chain, of the CAs, and of the client's chain.
    validities: [Option<Validity>; 3],
    pub(super) server: Arc<ServerConfig>,
    pub(super) client: Arc<ClientConfig>,
}

/// A file's modification time, size and inode, which change whenever it is replaced.
type Stamp = Option<(i64, i64, u64, u64)>;
pub(super) type Stamps = Vec<Stamp>;

/// An unusable TLS file, with its path and the reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeysError {
    #[error("certificate_file {0:?}: {1}")]
    Certificate(PathBuf, String),
    #[error("key_file {0:?}: {1}")]
    Key(PathBuf, String),
    #[error("ca_file {0:?}: {1}")]
    Ca(PathBuf, String),
}

impl Keys {
    /// Loads the certificate, key and CA files.
    ///
    /// # Errors
    /// A file can't be read or is not PEM, or the key does not match the certificate.
    pub fn read(options: TlsOptions) -> Result<Self, KeysError> {
        // Taken first, so that files that change during the read are read again later.
        let stamps = options.files.stamps().into();
        let Files { certificate, key, ca } = &options.files;
        let certificate_error = |why| KeysError::Certificate(certificate.clone(), why);
        let chain = certificates(certificate).map_err(certificate_error)?;
        let key_error = |why| KeysError::Key(key.clone(), why);
        let private_key = private_key(key).map_err(key_error)?;
        let ca_error = |why| KeysError::Ca(ca.clone(), why);
        let ca_certificates = certificates(ca).map_err(ca_error)?;
        let validities = [
            Validity::of_all(&chain).map_err(certificate_error)?,
            Validity::of_any(&ca_certificates).map_err(ca_error)?,
            None,
        ];
        let roots = Arc::new(roots(ca_certificates).map_err(ca_error)?);
        let provider = crypto_provider();

        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        let verifier = match options.auth_clients {
            AuthClients::Yes => verifier.build().map_err(|error| ca_error(error.to_string()))?,
            AuthClients::Optional => {
                verifier.allow_unauthenticated().build().map_err(|error| ca_error(error.to_string()))?
            }
            AuthClients::No => WebPkiClientVerifier::no_client_auth(),
        };
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| key_error(error.to_string()))?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain.clone(), private_key.clone_key())
            .map_err(|error| pair_error(&error, &options.files.certificate, &options.files.key))?;
        // A replica that reads a session ticket outside of an answer takes it for the beginning of one, and waits for
        // the rest. Asked for its release, it would not reply.
        server.send_tls13_tickets = 0;
        let client = client(provider, roots, options.verify_name)
            .map_err(|error| ca_error(error.to_string()))?
            .with_client_auth_cert(chain, private_key)
            .map_err(|error| pair_error(&error, &options.files.certificate, &options.files.key))?;
        Ok(Self {
            options,
            client_files: None,
            stamps,
            validities,
            server: Arc::new(server),
            client: Arc::new(client),
        })
    }

    #[must_use]
    pub const fn options(&self) -> &TlsOptions {
        &self.options
    }

    /// Returns the config key and validity period of each certificate file.
    pub fn validities(&self) -> impl Iterator<Item = (&'static str, Validity)> {
        let named =
            ["certificate_file", "ca_file", "client_certificate_file"].into_iter().zip(self.validities);
        named.filter_map(|(key, validity)| Some((key, validity?)))
    }

    /// Returns keys whose client offers `protocol` in its hello, where it can be read before the handshake.
    #[doc(hidden)]
    #[must_use]
    pub fn offering(&self, protocol: &str) -> Self {
        let mut client = ClientConfig::clone(&self.client);
        client.alpn_protocols = vec![protocol.into()];
        Self { client: Arc::new(client), ..self.clone() }
    }

    pub(super) const fn stamps(&self) -> &Stamps {
        &self.stamps
    }

    pub(super) fn present_stamps(&self) -> Stamps {
        [&self.options.files].into_iter().chain(&self.client_files).flat_map(Files::stamps).collect()
    }
}

/// Returns keys that present the certificate in `files` to servers, and still their own to dialers.
///
/// # Errors
/// Same as [`Keys::read`].
pub fn with_client_files(mut keys: Keys, files: Files) -> Result<Keys, KeysError> {
    let of_client = Keys::read(TlsOptions { files, ..keys.options.clone() })?;
    let ([own, ca, _], [client, ..]) = (keys.validities, of_client.validities);
    keys.stamps.extend(of_client.stamps);
    Ok(Keys {
        client_files: Some(of_client.options.files),
        validities: [own, ca, client],
        client: of_client.client,
        ..keys
    })
}

/// Returns the files of the certificate that is presented to servers.
#[must_use]
pub fn client_files(keys: &Keys) -> &Files {
    keys.client_files.as_ref().unwrap_or(&keys.options.files)
}

/// Reads the files of `keys` again.
///
/// # Errors
/// Same as [`Keys::read`].
pub fn reread(keys: &Keys, verify_name: bool) -> Result<Keys, KeysError> {
    let own = Keys::read(TlsOptions { verify_name, ..keys.options.clone() })?;
    match &keys.client_files {
        Some(files) => with_client_files(own, files.clone()),
        None => Ok(own),
    }
}

/// Keys are equal if they were loaded with the same options from unchanged files.
impl PartialEq for Keys {
    fn eq(&self, other: &Self) -> bool {
        (&self.options, &self.client_files, &self.stamps)
            == (&other.options, &other.client_files, &other.stamps)
    }
}

impl Eq for Keys {}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Files {
    fn stamps(&self) -> [Stamp; 3] {
        [&self.certificate, &self.key, &self.ca].map(|file| {
            let found = fs::metadata(file).ok()?;
            Some((found.mtime(), found.mtime_nsec(), found.size(), found.ino()))
        })
    }
}

pub(super) type ClientBuilder = rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>;

#[expect(
    deprecated,
    reason = "ring lacks post-quantum key exchange, but the alternative is a much larger C library"
)]
pub(super) fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

pub(super) fn client(
    provider: Arc<CryptoProvider>,
    roots: Arc<RootCertStore>,
    verify_name: bool,
) -> Result<ClientBuilder, Box<dyn std::error::Error>> {
    let builder =
        ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions()?;
    if verify_name {
        let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider).build()?;
        return Ok(builder.with_webpki_verifier(verifier));
    }
    let verifier = Arc::new(CaOnlyVerifier::new(roots, &provider));
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier))
}

pub(super) fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = text(file)?;
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    match all {
        Ok(all) if all.is_empty() => Err("no certificate is in it; expected a certificate in PEM".to_owned()),
        Ok(all) => Ok(all),
        Err(_) => Err("the PEM is damaged; replace the file".to_owned()),
    }
}

/// Reads a private key. Error messages never include file content.
pub(super) fn private_key(file: &Path) -> Result<PrivateKeyDer<'static>, String> {
    let text = text(file)?;
    PrivateKeyDer::from_pem_slice(&text).map_err(|_| {
        let encrypted = String::from_utf8_lossy(&text).contains("ENCRYPTED");
        let why = if encrypted {
            "the key has a passphrase; expected one without"
        } else {
            "no private key is in it; expected a key in PEM"
        };
        why.to_owned()
    })
}

pub(super) fn roots(certificates: Vec<CertificateDer<'static>>) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        roots
            .add(certificate)
            .map_err(|error| format!("a certificate in it is not that of a CA: {error}"))?;
    }
    Ok(roots)
}

fn text(file: &Path) -> Result<Vec<u8>, String> {
    let opened = File::open(file).map_err(|error| error.to_string())?;
    let mut text = Vec::new();
    let limit = PEM_BYTES_MAX.saturating_add(1);
    opened.take(limit).read_to_end(&mut text).map_err(|error| error.to_string())?;
    if text.len() as u64 > PEM_BYTES_MAX {
        return Err(format!("larger than {PEM_BYTES_MAX} bytes; expected a file in PEM"));
    }
    Ok(text)
}

/// Converts a rustls error about a certificate and key pair into a [`KeysError`] for the file at fault.
pub(super) fn pair_error(error: &rustls::Error, certificate: &Path, key: &Path) -> KeysError {
    match error {
        rustls::Error::InconsistentKeys(_) => KeysError::Key(
            key.to_owned(),
            "it is not the key of the certificate in certificate_file".to_owned(),
        ),
        rustls::Error::InvalidCertificate(why) => {
            // rustls has no variant for this cause.
            let why = if format!("{why:?}").contains("UnsupportedCertVersion") {
                "it is an X.509 v1 certificate: issue it as v3, for example with a subjectAltName in openssl's -extfile".to_owned()
            } else {
                error.to_string()
            };
            KeysError::Certificate(certificate.to_owned(), why)
        }
        other => KeysError::Key(key.to_owned(), other.to_string()),
    }
}
