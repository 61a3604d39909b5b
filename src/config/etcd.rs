//! The `etcd` keys of the `[mesh]` table, which select an existing etcd cluster instead of the built-in Raft.

use std::{fmt, path::Path, str::FromStr, time::Duration};

use segue_base::tls::{ClientFiles, KeysError};
use segue_core::PeerName;

use super::{
    Credentials, StoreAddress,
    document::{Located, Section},
    mesh,
    problem::Problems,
    value::{RawStore, credentials, non_empty},
};

/// Maximum number of etcd endpoints.
pub const ENDPOINTS_MAX: usize = 16;
/// Maximum length of the key prefix or the cluster name, in bytes.
const NAME_BYTES_MAX: usize = 128;
const PREFIX_DEFAULT: &str = "/segue/";
/// Allowed lease TTLs in seconds. etcd does not grant leases shorter than about 2 s.
const LEASE_S: std::ops::RangeInclusive<u64> = 2..=60;
const LEASE_DEFAULT: Duration = Duration::from_secs(5);

/// Settings for an existing etcd cluster that the sidecars use for consensus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Etcd {
    /// The etcd endpoints, tried in turn when one fails. Never empty.
    pub endpoints: Vec<Endpoint>,
    /// Key prefix shared by all Segue clusters on this etcd, such as `/segue/`.
    pub prefix: String,
    /// Name that distinguishes this cluster from others on the same etcd.
    pub cluster: String,
    /// All sidecars, this one included.
    pub members: Vec<PeerName>,
    /// User name and password, if etcd requires them.
    pub login: Option<Credentials>,
    /// TLS files. Required if any endpoint uses `https`.
    pub tls: Option<ClientFiles>,
    /// Lease TTL, in whole seconds: how long an unresponsive sidecar keeps its membership and leadership.
    pub lease: Duration,
    /// Timeout for committing a proposal.
    pub propose_timeout: Duration,
}

/// The client address of an etcd member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub tls: bool,
    pub address: StoreAddress,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.tls { "https" } else { "http" }, self.address)
    }
}

/// The etcd settings of `[mesh]`, before validation.
pub(super) struct RawEtcd {
    line: usize,
    endpoints: Option<Vec<Endpoint>>,
    prefix: Option<Located<String>>,
    cluster: Option<Located<String>>,
    user: Option<Located<String>>,
    password_file: Option<Located<String>>,
    ca_file: Option<Located<String>>,
    certificate_file: Option<Located<String>>,
    key_file: Option<Located<String>>,
    lease: Duration,
    propose_timeout: Duration,
}

pub(super) fn read(mut section: Section<'_>, problems: &mut Problems) -> RawEtcd {
    let line = section.line();
    let endpoints = section.texts("etcd", "the URLs of etcd's members", str::parse, problems);
    let mut file = |key| section.text(key, "the path of a file in PEM", non_empty, problems);
    let ca_file = file("etcd_ca_file");
    let certificate_file = file("etcd_certificate_file");
    let key_file = file("etcd_key_file");
    let lease = section.number("etcd_lease_s", "seconds", LEASE_S, problems);
    let raw = RawEtcd {
        line,
        endpoints,
        prefix: section.text("etcd_prefix", "what the keys begin with", prefix, problems),
        cluster: section.required_text(
            "etcd_cluster",
            "a name that no other cluster has on this etcd, such as \"orders\"",
            cluster,
            problems,
        ),
        user: section.text("etcd_user", "a user of etcd", non_empty, problems),
        password_file: section.text("etcd_password_file", "the path of a file", non_empty, problems),
        ca_file,
        certificate_file,
        key_file,
        lease: lease.map_or(LEASE_DEFAULT, Duration::from_secs),
        propose_timeout: mesh::propose_timeout(&mut section, problems),
    };
    section.finish(problems);
    raw
}

pub(super) fn check(
    raw: RawEtcd,
    node: Option<&RawStore>,
    peers: &[RawStore],
    directory: &Path,
    problems: &mut Problems,
) -> Option<Etcd> {
    let line = raw.line;
    let endpoints = raw.endpoints?;
    if endpoints.is_empty() || endpoints.len() > ENDPOINTS_MAX {
        let message =
            format!("{} endpoints; expected at least one and at most {ENDPOINTS_MAX}", endpoints.len());
        problems.add(line, "[mesh] etcd", message);
    }
    if let (Some(file), None) = (&raw.password_file, &raw.user) {
        file.problem(problems, "a password requires a user name; set etcd_user");
    }
    if let Some(remote) = endpoints.iter().find(|endpoint| !endpoint.tls && !endpoint.address.is_loopback())
        && let Some(user) = &raw.user
    {
        user.warning(problems, format!("its password is sent to {remote} unencrypted; use https"));
    }
    let login = credentials(raw.user, raw.password_file, "etcd_password_file", directory, problems);
    let certificate = match (raw.certificate_file, raw.key_file) {
        (Some(certificate), Some(key)) => Some((certificate, key)),
        (None, None) => None,
        (Some(at), None) => {
            at.problem(problems, "a certificate requires its private key; set etcd_key_file");
            None
        }
        (None, Some(at)) => {
            at.problem(problems, "a private key requires its certificate; set etcd_certificate_file");
            None
        }
    };
    let tls = client_files(raw.ca_file, certificate, directory, problems);
    if tls.is_none()
        && let Some(endpoint) = endpoints.iter().find(|endpoint| endpoint.tls)
    {
        let message = format!("{endpoint} uses TLS; set etcd_ca_file to verify it");
        problems.add(line, "[mesh] etcd", message);
    }
    for unused in peers.iter().filter_map(|peer| peer.mesh.as_ref()) {
        unused.warning(problems, "unused, because the sidecars agree through etcd; remove it");
    }
    let names = node.into_iter().chain(peers).filter_map(|store| Some(store.id.as_ref()?.value.clone()));
    Some(Etcd {
        endpoints,
        prefix: raw.prefix.map_or_else(|| PREFIX_DEFAULT.to_owned(), |prefix| prefix.value),
        cluster: raw.cluster?.value,
        members: names.collect(),
        login,
        tls,
        lease: raw.lease,
        propose_timeout: raw.propose_timeout,
    })
}

/// Resolves the TLS file paths and loads the files once, so that problems with them are reported as config errors.
fn client_files(
    ca: Option<Located<String>>,
    certificate: Option<(Located<String>, Located<String>)>,
    directory: &Path,
    problems: &mut Problems,
) -> Option<ClientFiles> {
    let Some(ca) = ca else {
        if let Some((certificate, _)) = certificate {
            certificate.problem(problems, "a certificate requires a CA; set etcd_ca_file");
        }
        return None;
    };
    let path = |at: &Located<String>| directory.join(&at.value);
    let files = ClientFiles {
        ca: path(&ca),
        certificate: certificate.as_ref().map(|(certificate, key)| (path(certificate), path(key))),
    };
    if let Err(error) = files.read() {
        let (certificate, key) = certificate.unzip();
        let (at, file, reason) = match &error {
            KeysError::Certificate(file, reason) => (certificate, file, reason),
            KeysError::Key(file, reason) => (key, file, reason),
            KeysError::Ca(file, reason) => (Some(ca), file, reason),
        };
        if let Some(at) = at {
            at.problem(problems, format!("cannot use {}: {reason}", file.display()));
        }
    }
    Some(files)
}

fn prefix(text: &str) -> Result<String, &'static str> {
    let valid =
        text.len() <= NAME_BYTES_MAX && text.ends_with('/') && text.bytes().all(|b| b.is_ascii_graphic());
    if valid { Ok(text.to_owned()) } else { Err("expected a string without blanks that ends in \"/\"") }
}

fn cluster(text: &str) -> Result<String, &'static str> {
    let valid = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
    if !text.is_empty() && text.len() <= NAME_BYTES_MAX && text.bytes().all(valid) {
        Ok(text.to_owned())
    } else {
        Err("expected a name of letters, digits, \"-\", \"_\" and \".\"")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected the URL of a member of etcd, such as \"https://10.0.0.9:2379\"")]
pub struct ParseEndpointError;

impl FromStr for Endpoint {
    type Err = ParseEndpointError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (scheme, rest) = text.split_once("://").ok_or(ParseEndpointError)?;
        let tls = match scheme {
            "https" => true,
            "http" => false,
            _ => return Err(ParseEndpointError),
        };
        let address = rest.strip_suffix('/').unwrap_or(rest).parse().map_err(|_| ParseEndpointError)?;
        Ok(Self { tls, address })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_urls_with_a_port() {
        for text in ["http://127.0.0.1:2379", "https://etcd-0.etcd:2379", "https://[::1]:1"] {
            assert_eq!(text.parse::<Endpoint>().unwrap().to_string(), text);
        }
        assert_eq!("http://a:1/".parse::<Endpoint>().unwrap().to_string(), "http://a:1");
        for text in ["", "127.0.0.1:2379", "http://a", "ftp://a:1", "http://a:1/v3", "http://u@a:1"] {
            assert_eq!(text.parse::<Endpoint>(), Err(ParseEndpointError), "{text}");
        }
    }
}
