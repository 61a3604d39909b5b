//! The certificate authorities of the mesh.

use std::collections::BTreeSet;

use super::naming::Named;

/// The set of CAs that the mesh trusts. Each machine that runs `segue deploy` has its own CA, whose private key never leaves that
/// machine.
pub struct Trust {
    /// The trusted CA certificates, in PEM format.
    accepted: BTreeSet<String>,
    /// Whether every deployed host already trusts this machine's CA, which allows this machine to renew their certificates.
    pub includes_own: bool,
}

impl Trust {
    pub fn of(hosts: &[Named], own: Option<&str>) -> Self {
        const END: &str = "-----END CERTIFICATE-----";
        let deployed =
            hosts.iter().map(|named| &named.host.inspection).filter(|inspection| inspection.config.is_some());
        let bundles: Vec<_> =
            deployed.map(|inspection| inspection.mesh_ca.as_deref().unwrap_or_default()).collect();
        let certificates = bundles.iter().flat_map(|bundle| bundle.split_inclusive(END));
        Self {
            accepted: certificates
                .filter(|pem| pem.ends_with(END))
                .map(|pem| pem.trim().to_owned())
                .collect(),
            includes_own: bundles.iter().all(|bundle| own.is_some_and(|own| bundle.contains(own.trim()))),
        }
    }

    /// Returns the contents of the CA bundle to install on each host: all trusted CAs, plus this machine's `own`.
    pub fn bundle(&self, own: &str) -> String {
        let all: BTreeSet<_> = self.accepted.iter().map(String::as_str).chain([own.trim()]).collect();
        all.into_iter().map(|pem| format!("{pem}\n")).collect()
    }
}
