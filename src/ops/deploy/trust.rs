//! The certificate authorities of the mesh.

use std::collections::BTreeSet;

use super::naming::Named;

/// The CAs that the mesh accepts. Each machine that deploys has one of its own, whose key never leaves it.
pub struct Trust {
    /// Their certificates, in PEM.
    accepted: BTreeSet<String>,
    /// True if every deployed host accepts this machine's, so that it can renew their certificates.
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

    /// Returns the content of a host's CA file.
    pub fn bundle(&self, own: &str) -> String {
        let all: BTreeSet<_> = self.accepted.iter().map(String::as_str).chain([own.trim()]).collect();
        all.into_iter().map(|pem| format!("{pem}\n")).collect()
    }
}
