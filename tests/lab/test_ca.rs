//! Certificate authorities for TLS tests.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use tempfile::TempDir;

/// A test certificate authority. Its certificates are valid for both client and server authentication, for `127.0.0.1` and
/// `localhost`.
#[derive(Debug)]
pub struct TestCa {
    issuer: CertifiedIssuer<'static, KeyPair>,
    folder: TempDir,
}

/// Paths of the PEM files for a certificate, its private key, and the CA that signed it.
#[derive(Clone, Debug)]
pub struct Certificate {
    pub certificate: PathBuf,
    pub key: PathBuf,
    pub ca: PathBuf,
}

impl TestCa {
    /// # Errors
    /// A file can't be written.
    pub fn new(name: &str) -> Result<Self> {
        let mut params = params(name, &[])?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        let folder = tempfile::Builder::new().prefix("segue-ca-").tempdir()?;
        fs::write(folder.path().join("ca.crt"), issuer.pem())?;
        Ok(Self { issuer, folder })
    }

    /// Issues a certificate, and writes it to `<name>.crt` and `<name>.key`, overwriting any earlier files with those names.
    pub fn issue(&self, name: &str) -> Result<Certificate> {
        self.sign(name, params(name, &["127.0.0.1", "localhost"])?)
    }

    /// Issues a certificate that has expired.
    pub fn issue_expired(&self, name: &str) -> Result<Certificate> {
        let mut params = params(name, &["127.0.0.1", "localhost"])?;
        params.not_after = date_time_ymd(2001, 1, 1);
        self.sign(name, params)
    }

    /// Issues a certificate that is not valid yet.
    pub fn issue_early(&self, name: &str) -> Result<Certificate> {
        let mut params = params(name, &["127.0.0.1", "localhost"])?;
        params.not_before = date_time_ymd(4000, 1, 1);
        self.sign(name, params)
    }

    /// Issues a certificate that is only valid for `host`.
    pub fn issue_for_host(&self, name: &str, host: &str) -> Result<Certificate> {
        self.sign(name, params(name, &[host])?)
    }

    /// Issues a certificate that is only valid for server authentication.
    pub fn issue_for_servers(&self, name: &str) -> Result<Certificate> {
        let mut params = params(name, &["127.0.0.1", "localhost"])?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        self.sign(name, params)
    }

    /// Issues a certificate that is only valid for client authentication.
    pub fn issue_for_clients(&self, name: &str) -> Result<Certificate> {
        let mut params = params(name, &["127.0.0.1", "localhost"])?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        self.sign(name, params)
    }

    #[must_use]
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    fn sign(&self, name: &str, mut params: CertificateParams) -> Result<Certificate> {
        if params.extended_key_usages.is_empty() {
            params.extended_key_usages =
                vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        }
        let key = KeyPair::generate()?;
        let folder = self.folder();
        let files = Certificate {
            certificate: folder.join(format!("{name}.crt")),
            key: folder.join(format!("{name}.key")),
            ca: folder.join("ca.crt"),
        };
        fs::write(&files.certificate, params.signed_by(&key, &self.issuer)?.pem())?;
        fs::write(&files.key, key.serialize_pem())?;
        Ok(files)
    }
}

impl Certificate {
    /// Returns the arguments that make a server use this certificate, and require peer certificates from the same CA.
    #[must_use]
    pub fn store_arguments(&self) -> [String; 6] {
        let path = |path: &Path| path.display().to_string();
        let [cert, key, ca] = ["--tls-cert-file", "--tls-key-file", "--tls-ca-cert-file"].map(str::to_owned);
        [cert, path(&self.certificate), key, path(&self.key), ca, path(&self.ca)]
    }

    /// Returns a `[tls]` config table that makes a sidecar use this certificate.
    #[must_use]
    pub fn sidecar_table(&self) -> String {
        let Self { certificate, key, ca } = self;
        format!("[tls]\ncertificate_file = {certificate:?}\nkey_file = {key:?}\nca_file = {ca:?}\n")
    }
}

fn params(name: &str, hosts: &[&str]) -> Result<CertificateParams> {
    let mut params = CertificateParams::new(hosts.iter().map(|host| (*host).to_owned()).collect::<Vec<_>>())?;
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}
