//! Generates the certificates with which the sidecars in a mesh authenticate each other.

use std::{
    fs, io,
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};

use super::files::write_new;
use crate::Error;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Validity of the mesh CA. It is meant to outlive most clusters, because replacing it requires updating all sidecars at once.
const CA_DAYS: u32 = 20 * 365;
pub const CERTIFICATE_DAYS: u32 = 365;
/// How far certificates are backdated, so that hosts with slow clocks accept them.
const CLOCK_DIFFERENCE: Duration = DAY;

/// The common name of the CA. It must never change, because renewing certificates depends on it.
const CA_NAME: &str = "Segue mesh CA";
const CA_KEY_FILE: &str = "mesh-ca.key";
pub const CA_FILE: &str = "mesh-ca.crt";
pub const CERTIFICATE_FILE: &str = "mesh.crt";
pub const KEY_FILE: &str = "mesh.key";

/// The certificate authority that issues the TLS certificates for a mesh's sidecars.
pub struct MeshCa {
    issuer: Issuer<'static, KeyPair>,
    /// The CA's certificate, in PEM format.
    pub certificate: String,
}

/// A certificate and its private key, in PEM format.
pub struct Identity {
    pub certificate: String,
    pub key: String,
}

impl MeshCa {
    /// Generates a CA and saves its key and certificate in `directory`.
    ///
    /// # Errors
    /// The directory can't be written.
    pub fn create(directory: &Path) -> Result<Self, Error> {
        let key = KeyPair::generate().map_err(Error::failed)?;
        let certificate = ca_params().self_signed(&key).map_err(Error::failed)?.pem();
        let written = write_new(&directory.join(CA_KEY_FILE), &key.serialize_pem(), 0o600)
            .and_then(|()| write_new(&directory.join(CA_FILE), &certificate, 0o644));
        written.map_err(|error| failed(directory, &error))?;
        Ok(Self { issuer: Issuer::new(ca_params(), key), certificate })
    }

    /// Loads the CA that [`Self::create`] saved in `directory`.
    ///
    /// # Errors
    /// A file is missing or corrupt.
    pub fn read(directory: &Path) -> Result<Self, Error> {
        let text = |name: &str| {
            let file = directory.join(name);
            fs::read_to_string(&file).map_err(|error| failed(&file, &error))
        };
        let key = text(CA_KEY_FILE)?;
        let certificate = text(CA_FILE)?;
        let key = KeyPair::from_pem(&key).map_err(|_| {
            Error::failed(format_args!("{} has no private key in PEM", directory.join(CA_KEY_FILE).display()))
        })?;
        Ok(Self { issuer: Issuer::new(ca_params(), key), certificate })
    }

    /// Issues a certificate for a node's sidecar.
    ///
    /// # Errors
    /// The node ID can't be encoded in a certificate.
    pub fn issue(&self, node: &str) -> Result<Identity, Error> {
        let key = KeyPair::generate().map_err(Error::failed)?;
        let mut params = params(node, CERTIFICATE_DAYS);
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let certificate = params.signed_by(&key, &self.issuer).map_err(Error::failed)?;
        Ok(Identity { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Issues a certificate, and returns the name, contents and mode of each TLS file that a sidecar needs for the mesh.
    pub fn files(&self, node: &str) -> Result<[(String, String, u32); 3], Error> {
        let Identity { certificate, key } = self.issue(node)?;
        let files = [
            (CA_FILE, self.certificate.clone(), 0o644),
            (KEY_FILE, key, 0o600),
            (CERTIFICATE_FILE, certificate, 0o644),
        ];
        Ok(files.map(|(name, text, mode)| (name.to_owned(), text, mode)))
    }
}

fn failed(file: &Path, error: &io::Error) -> Error {
    Error::failed(format_args!("{}: {error}", file.display()))
}

fn ca_params() -> CertificateParams {
    let mut params = params(CA_NAME, CA_DAYS);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn params(name: &str, days: u32) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let epoch = date_time_ymd(1970, 1, 1);
    params.not_before = epoch + now.saturating_sub(CLOCK_DIFFERENCE);
    params.not_after = epoch + now.saturating_add(DAY.saturating_mul(days));
    params
}
