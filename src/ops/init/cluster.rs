//! Discovers all servers in a cluster, starting from one of them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use segue_base::tls::{AuthClients, Keys};
use segue_config::{Credentials, StoreAddress, mesh::MEMBERS_MAX};
use segue_store::{
    driver::{ConnectOptions, DriverError, Probe, StoreDescription},
    family::Wording,
};

use crate::Error;

/// Timeout for each connection attempt or request to a server.
const STORE_TIME_MAX: Duration = Duration::from_secs(3);

/// A discovered server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The node ID assigned to the server's sidecar.
    pub id: String,
    pub address: StoreAddress,
    pub description: StoreDescription,
    pub auth_clients: AuthClients,
}

impl Node {
    pub fn is_on_loopback(&self) -> bool {
        self.address.is_loopback()
    }
}

/// Returns whether the server requires authentication.
pub async fn wants_login(store: &StoreAddress, keys: Option<&Arc<Keys>>, probe: &dyn Probe) -> bool {
    matches!(probe.describe(&options(store.clone(), None, keys)).await, Err(DriverError::NoLogin(_)))
}

/// If `address` is a manager such as a Sentinel, returns the master that it monitors. Otherwise returns `address` unchanged.
pub async fn behind_manager(
    address: &StoreAddress,
    login: Option<&Credentials>,
    keys: Option<&Arc<Keys>>,
    probe: &dyn Probe,
) -> Result<StoreAddress, Error> {
    match &*probe.monitored(&options(address.clone(), login, keys)).await {
        [] => Ok(address.clone()),
        [master] => Ok(master.clone()),
        masters => {
            let masters: Vec<_> = masters.iter().map(ToString::to_string).collect();
            Err(Error::failed(format_args!(
                "{address} monitors several masters: specify one of {} with --store",
                masters.join(", ")
            )))
        }
    }
}

pub fn options(
    address: StoreAddress,
    credentials: Option<&Credentials>,
    keys: Option<&Arc<Keys>>,
) -> ConnectOptions {
    ConnectOptions {
        address,
        credentials: credentials.cloned(),
        keys: keys.cloned(),
        mark: None,
        limit: STORE_TIME_MAX,
        bytes_max: None,
    }
}

/// Discovers the cluster by querying each server for its neighbors, starting from `first`. Returns all servers, sorted by
/// address.
///
/// # Errors
/// A server is unreachable, its TLS usage doesn't match the options, or there are too many servers.
pub async fn find(
    first: &StoreAddress,
    credentials: Option<&Credentials>,
    keys: Option<&Arc<Keys>>,
    probe: &dyn Probe,
    wording: &Wording,
) -> Result<Vec<Node>, Error> {
    let mut waiting = vec![(first.clone(), None)];
    let mut asked = BTreeSet::new();
    // Several addresses can lead to one server. Its run ID tells.
    let mut found: BTreeMap<String, (StoreAddress, StoreDescription)> = BTreeMap::new();
    while let Some((address, named_by)) = waiting.pop() {
        if !asked.insert(address.clone()) {
            continue;
        }
        let mut options = options(address, credentials, keys);
        let description = probe.describe(&options).await.map_err(|error| unreachable(&error, named_by))?;
        check_tls(&options.address, description.uses_tls, keys.is_some(), wording)?;
        // The address may be that of a sidecar's link, which the server announces. Its own port may also be out of reach, or belong
        // to another server, where a host forwards ports.
        if let Some(port) = description.port.filter(|port| *port != options.address.port()) {
            let own = options.address.with_port(port);
            let announced = std::mem::replace(&mut options.address, own);
            let direct = probe.describe(&options).await;
            if direct.is_ok_and(|direct| direct.run_id == description.run_id) {
                asked.insert(options.address.clone());
            } else {
                options.address = announced;
            }
        }
        let address = options.address;
        waiting.extend(description.neighbours.iter().map(|other| (other.clone(), Some(address.clone()))));
        match found.get_mut(&description.run_id) {
            // Other hosts can't use an address of loopback.
            Some((known, _)) if known.is_loopback() && !address.is_loopback() => *known = address,
            Some(_) => {}
            None => {
                found.insert(description.run_id.clone(), (address, description));
            }
        }
        if found.len() > MEMBERS_MAX {
            return Err(Error::failed(format_args!(
                "the cluster has more than {MEMBERS_MAX} stores, which sidecars can't connect by themselves: write the \
                 files yourself, with an etcd (segue sample etcd.toml)"
            )));
        }
    }
    let mut nodes = named(found.into_values().collect());
    for node in &mut nodes {
        node.auth_clients = probe.auth_clients(&options(node.address.clone(), credentials, keys)).await;
    }
    Ok(nodes)
}

/// Checks that TLS options were given if and only if the server uses TLS to connect to its peers. Sidecars must use the same port
/// as the servers do.
fn check_tls(
    address: &StoreAddress,
    uses_tls: Option<bool>,
    has_keys: bool,
    wording: &Wording,
) -> Result<(), Error> {
    let Wording { tls_port, enable_tls, .. } = wording;
    match (uses_tls, has_keys) {
        (Some(true), false) => Err(Error::failed(format_args!(
            "the server at {address} connects to the others by TLS: pass its {tls_port} to --store, and add \
             --tls-ca, --tls-certificate and --tls-key"
        ))),
        (Some(false), true) => Err(Error::failed(format_args!(
            "the server at {address} connects to the others without TLS: {enable_tls}, or pass its plain port to --store \
             and omit --tls-ca"
        ))),
        _ => Ok(()),
    }
}

/// Explains why a server that listens only on a Unix socket can't get a sidecar.
pub const NEEDS_PORT: &str = "A sidecar needs a TCP port, so a server with only a Unix socket (port 0) must get one first. Or upgrade \
                              its package as usual: if the server then fails to start, segue rescue repairs it";

fn unreachable(error: &DriverError, named_by: Option<StoreAddress>) -> Error {
    Error::failed(match (error, named_by) {
        (DriverError::NoLogin(_), _) => format!("{error}; specify its password with --password-file"),
        (DriverError::Failed(_), _) => format!("{error}; correct --password-file or --username"),
        (DriverError::NotYet(_), None) => format!(
            "{error}; check that a server listens there. If it uses TLS, add --tls-ca, --tls-certificate and --tls-key. {NEEDS_PORT}"
        ),
        (DriverError::NotYet(_), Some(other)) => {
            format!(
                "{error}; {other} names that node: run this on a host that reaches all servers, or use segue deploy"
            )
        }
    })
}

/// Names the servers `n1`, `n2` and so on, in address order.
fn named(mut stores: Vec<(StoreAddress, StoreDescription)>) -> Vec<Node> {
    stores.sort_by_key(|(address, _)| (address.socket_addr(), address.clone()));
    let node = |(at, (address, description))| Node {
        id: format!("n{at}"),
        address,
        description,
        auth_clients: AuthClients::Yes,
    };
    (1..).zip(stores).map(node).collect()
}

#[cfg(test)]
mod tests {
    use super::{
        super::fixtures::{Stores, description},
        *,
    };

    async fn find_from(first: &str, known: &Stores) -> Result<Vec<Node>, Error> {
        find(&first.parse().unwrap(), None, None, known, &Wording::default()).await
    }

    fn stores(all: &[(&str, &str, &[&str])]) -> Stores {
        let store = |(address, run_id, neighbours): &(&str, &str, &[&str])| {
            (address.parse().unwrap(), description(run_id, neighbours))
        };
        Stores(all.iter().map(store).collect())
    }

    #[tokio::test]
    async fn a_cluster_is_found_from_any_of_its_stores() {
        let (master, one, other) = ("10.0.0.9:6379", "10.0.0.10:6379", "10.0.0.2:6379");
        let known: &[_] = &[(master, "a", &[one, other][..]), (one, "b", &[master]), (other, "c", &[master])];
        for first in [master, one, other] {
            let nodes = find_from(first, &stores(known)).await.unwrap();
            let found: Vec<_> = nodes.iter().map(|node| (&*node.id, node.address.to_string())).collect();
            assert_eq!(found, [("n1", other.to_owned()), ("n2", master.to_owned()), ("n3", one.to_owned())]);
        }
    }

    #[tokio::test]
    async fn a_store_is_known_by_the_address_that_others_use() {
        let known: &[_] = &[
            ("127.0.0.1:6379", "a", &["10.0.0.2:6379"][..]),
            ("10.0.0.1:6379", "a", &["10.0.0.2:6379"]),
            ("10.0.0.2:6379", "b", &["10.0.0.1:6379"]),
        ];
        let nodes = find_from("127.0.0.1:6379", &stores(known)).await.unwrap();
        let found: Vec<_> = nodes.iter().map(|node| node.address.to_string()).collect();
        assert_eq!(found, ["10.0.0.1:6379", "10.0.0.2:6379"]);
    }

    #[tokio::test]
    async fn a_store_is_found_behind_the_link_that_it_announces() {
        let mut known = stores(&[
            ("10.0.0.1:6379", "a", &["10.0.0.2:7401", "10.0.0.3:7401"]),
            ("10.0.0.2:7401", "b", &[]),
            ("10.0.0.2:6379", "b", &[]),
            ("10.0.0.3:7401", "c", &[]),
        ]);
        for store in known.0.values_mut() {
            store.port = Some(6379);
        }
        let nodes = find_from("10.0.0.1:6379", &known).await.unwrap();
        let found: Vec<_> = nodes.iter().map(|node| node.address.to_string()).collect();
        assert_eq!(found, ["10.0.0.1:6379", "10.0.0.2:6379", "10.0.0.3:7401"]);
    }

    #[tokio::test]
    async fn a_node_that_can_t_be_reached_is_named() {
        let known = stores(&[("10.0.0.1:6379", "a", &["10.0.0.2:6379"])]);
        let failure = find_from("10.0.0.1:6379", &known).await.unwrap_err();
        assert!(
            failure.to_string().contains("10.0.0.2:6379: connection refused; 10.0.0.1:6379 names that node")
        );
    }
}
