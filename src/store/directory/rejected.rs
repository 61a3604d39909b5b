//! Servers that reject the sidecar's login, as they do after a change of password, and the other evidence of their releases.

use std::collections::HashMap;

use parking_lot::Mutex;
use segue_api::ReleaseSource;
use segue_config::{Credentials, StoreAddress};
use segue_core::{Capabilities, PeerName, Release};

use super::{NodeDirectory, ResolvedRelease};
use crate::driver::ConnectOptions;

/// Maximum number of servers to track. The list then starts afresh, and a server is added again by its next probe.
const SERVERS_MAX: usize = 4096;

#[derive(Default)]
pub struct RejectedLogins {
    servers: Mutex<HashMap<StoreAddress, Substitute>>,
    /// The releases that the nodes' own sidecars have last reported.
    reported: Mutex<HashMap<PeerName, Release>>,
}

/// What a server accepts in place of the sidecar's login.
#[derive(Clone)]
enum Substitute {
    Unknown,
    /// A replica's login, or `None` if the server no longer has a password.
    Login(Option<Credentials>),
}

impl RejectedLogins {
    /// Records the outcome of a probe with the sidecar's own login.
    pub fn record(&self, server: &StoreAddress, is_rejected: bool) {
        let mut servers = self.servers.lock();
        if !is_rejected {
            servers.remove(server);
        } else if !servers.contains_key(server) {
            if servers.len() >= SERVERS_MAX {
                servers.clear();
            }
            servers.insert(server.clone(), Substitute::Unknown);
        }
    }

    pub fn clear(&self) {
        self.servers.lock().clear();
    }
}

impl NodeDirectory {
    /// Returns whether a node's server rejected the sidecar's login when it was last queried for its release.
    #[doc(hidden)]
    pub fn rejects_login(&self, name: &PeerName) -> bool {
        self.named_store(name).is_some_and(|store| self.rejected.servers.lock().contains_key(&store))
    }

    /// Describes the problem and its remedy if this node's server rejects the sidecar's login.
    #[doc(hidden)]
    pub fn login_problem(&self) -> Option<String> {
        let node = &self.own_name;
        if !self.rejects_login(node) {
            return None;
        }
        let step = match self.own_login() {
            Some(login) => format!(
                "write the new one to {} (or remove password_file if it has none)",
                login.password_file.display()
            ),
            None => "set password_file".to_owned(),
        };
        Some(format!(
            "the server of {node} is running, but rejects the sidecar's password: run segue deploy again, or {step} and reload \
             the sidecar"
        ))
    }

    /// Queries a server that rejects the sidecar's login for its release, with the login that a replica uses on its link, and
    /// then with none. One that works is kept for the read-only queries of links.
    #[doc(hidden)]
    pub async fn release_by_substitute(
        &self,
        name: &PeerName,
        login: Option<&Credentials>,
    ) -> Option<ResolvedRelease> {
        let (store, probe) = (self.named_store(name)?, self.probe.as_ref()?);
        let mut options = self.connect_options(&store).await;
        let mut candidates = vec![login.cloned(), None];
        candidates.dedup();
        for credentials in candidates {
            options.credentials = credentials;
            let Ok((server, capabilities)) = probe.identify(&options).await else { continue };
            if let Some(substitute) = self.rejected.servers.lock().get_mut(&store) {
                *substitute = Substitute::Login(options.credentials);
            }
            let release = self.protocol.recognize(&server.store, &server.version)?;
            let known = ResolvedRelease::new(&*self.protocol, release, ReleaseSource::Probe, capabilities);
            self.record_release(name, known.clone());
            return Some(known);
        }
        None
    }

    /// Sets the releases that the nodes' sidecars have reported to the mesh.
    #[doc(hidden)]
    pub fn set_reported_releases(&self, releases: HashMap<PeerName, Release>) {
        *self.rejected.reported.lock() = releases;
    }

    /// Returns the release that a node's server had when a sidecar could last query it. Its own sidecar does that most often.
    #[doc(hidden)]
    pub fn remembered_release(&self, name: &PeerName) -> Option<ResolvedRelease> {
        let probed = self.last_known(name);
        let Some(reported) = self.rejected.reported.lock().get(name).cloned() else { return probed };
        probed.filter(|probed| probed.release.short() == reported.short()).or_else(|| {
            Some(ResolvedRelease::new(
                &*self.protocol,
                reported,
                ReleaseSource::Probe,
                Capabilities::default(),
            ))
        })
    }

    /// Returns the options for a read-only query on behalf of a link.
    pub(super) async fn query_options(&self, store: &StoreAddress) -> ConnectOptions {
        let options = self.connect_options(store).await;
        match self.rejected.servers.lock().get(store).cloned() {
            Some(Substitute::Login(credentials)) => ConnectOptions { credentials, ..options },
            Some(Substitute::Unknown) | None => options,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_starts_afresh_beyond_its_limit() {
        let rejected = RejectedLogins::default();
        let add = |number: usize| {
            rejected.record(&format!("db{number}:6379").parse().unwrap(), true);
            rejected.servers.lock().len()
        };
        assert_eq!((0..SERVERS_MAX).map(add).max(), Some(SERVERS_MAX));
        assert_eq!([add(0), add(SERVERS_MAX)], [SERVERS_MAX, 1]);
    }
}
