//! The local inventory of clusters deployed from this machine. Each cluster has a private directory that holds its host list, its
//! mesh CA and its sidecars' tokens. Server passwords are never stored.

use std::{
    fs,
    net::{SocketAddr, ToSocketAddrs},
    path::{Path, PathBuf},
};

use segue_base::atomic_file;
use segue_config::Secret;
use serde::{Deserialize, Serialize};

use super::ssh::Destination;
use crate::{
    Error,
    init::{Instance, create_directory},
};

const FILE: &str = "cluster.json";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    #[serde(skip)]
    pub name: String,
    pub hosts: Vec<Host>,
    /// The value of `--program`, saved for nodes that join later.
    pub program: Option<String>,
}

/// A deployed node and how to reach it. A host with several servers has one entry per server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    /// The node's ID.
    pub id: String,
    /// The host name or address that the other nodes use for this host.
    pub address: String,
    pub ssh: Destination,
    pub admin_port: u16,
    /// Where other hosts could scrape the sidecar at the last deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics: Option<SocketAddr>,
    #[serde(default, skip_serializing_if = "Instance::is_default")]
    pub instance: Instance,
    /// The port of the node's server. Absent for a witness and in entries written by Segue 0.3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// The number in the node's alias, such as 2 for `n2`. Nodes that are named after their hosts get such an alias at
    /// deployment. See [`Cluster::id_of`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<usize>,
}

impl Host {
    /// Returns whether the node is a witness, which has no server. `deploy` names witnesses `w1`, `w2` and so on.
    #[must_use]
    pub fn is_witness(&self) -> bool {
        self.port.is_none() && self.id.starts_with('w')
    }
}

impl Cluster {
    /// Resolves a node name or alias to the node's ID. Nodes that are named after their hosts also have the aliases `n1`, `n2`
    /// and so on, in plan order, for the benefit of scripts that expect numbered nodes.
    #[must_use]
    pub fn id_of<'a>(&'a self, name: &'a str) -> &'a str {
        let by_number =
            self.hosts.iter().find(|host| host.number.is_some_and(|number| name == format!("n{number}")));
        let node = self.hosts.iter().find(|host| host.id == name).or(by_number);
        node.map_or(name, |node| &node.id)
    }

    /// Returns the addresses of the sidecars that serve their metrics beyond loopback.
    #[must_use]
    pub fn metrics_addresses(&self) -> Vec<String> {
        self.hosts.iter().filter_map(|host| Some(host.metrics?.to_string())).collect()
    }

    /// Assigns each server the alias number that it had in an earlier deployment, or else the lowest unused one.
    pub(super) fn number_nodes(&mut self, earlier: Option<&Self>) {
        for host in &mut self.hosts {
            let remembered = earlier.and_then(|earlier| earlier.hosts.iter().find(|old| old.id == host.id));
            host.number = remembered.and_then(|old| old.number);
        }
        let is_taken = |number: usize| {
            self.hosts.iter().any(|host| host.number == Some(number) || host.id == format!("n{number}"))
        };
        let free: Vec<_> = (1..).filter(|number| !is_taken(*number)).take(self.hosts.len()).collect();
        let is_numbered = |id: &str| id.strip_prefix('n').is_some_and(|rest| rest.parse::<usize>().is_ok());
        let unnumbered = self
            .hosts
            .iter_mut()
            .filter(|host| host.port.is_some() && host.number.is_none() && !is_numbered(&host.id));
        for (host, number) in unnumbered.zip(free) {
            host.number = Some(number);
        }
    }

    /// Finds a host by node name, SSH host name or address. As a last resort, `name` is resolved to IP addresses and matched
    /// against those.
    #[must_use]
    pub fn host(&self, name: &str) -> Option<&Host> {
        let name = self.id_of(name);
        let by_host = || self.hosts.iter().find(|host| host.ssh.host == name || host.address == name);
        let by_address = || {
            let ips: Vec<_> =
                (name, 0).to_socket_addrs().ok()?.map(|address| address.ip().to_string()).collect();
            self.hosts.iter().find(|host| ips.contains(&host.address) || ips.contains(&host.ssh.host))
        };
        self.hosts.iter().find(|host| host.id == name).or_else(by_host).or_else(by_address)
    }

    /// Returns the node called `name` or, if `name` refers to a host (see [`Self::host`]), all nodes on that host.
    #[must_use]
    pub fn nodes_at(&self, name: &str) -> Vec<&Host> {
        match self.host(name) {
            Some(node) if node.id == self.id_of(name) && node.id != node.ssh.host => vec![node],
            found => self
                .hosts
                .iter()
                .filter(|host| found.is_some_and(|found| found.ssh.host == host.ssh.host))
                .collect(),
        }
    }

    /// Returns a copy of the cluster with the given nodes removed.
    #[must_use]
    pub fn without(&self, nodes: &[&str]) -> Self {
        let hosts = self.hosts.iter().filter(|host| !nodes.contains(&&*host.id)).cloned().collect();
        Self { hosts, ..self.clone() }
    }

    /// Returns the entry for `node`, or all entries if it is `None`.
    ///
    /// # Errors
    /// The cluster has no such node.
    pub fn select(&self, node: Option<&str>) -> Result<Vec<&Host>, Error> {
        let selected: Vec<_> =
            self.hosts.iter().filter(|host| node.is_none_or(|node| host.id == self.id_of(node))).collect();
        if selected.is_empty() {
            let known = self.hosts.iter().map(|host| &*host.id).collect::<Vec<_>>().join(", ");
            return Err(Error::invalid(format_args!(
                "cluster {} has no node {}, only {known}",
                self.name,
                node.unwrap_or_default()
            )));
        }
        Ok(selected)
    }
}

/// The local directory that holds one subdirectory per deployed cluster.
#[derive(Clone, Debug)]
pub struct Inventory(pub PathBuf);

impl Inventory {
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let clusters = entries.filter(|entry| entry.path().join(FILE).exists());
        let mut names: Vec<_> = clusters.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        names.sort();
        names
    }

    /// Loads the cluster called `name`, or the only cluster if `name` is `None`.
    ///
    /// # Errors
    /// The cluster doesn't exist, there are several and no name was given, or its file is corrupt.
    pub fn get(&self, name: Option<&str>) -> Result<Cluster, Error> {
        let names = self.names();
        let known = names.join(", ");
        let name = match (name, &*names) {
            (_, []) => {
                Err("no cluster was deployed from this machine: run segue deploy --store HOST".to_owned())
            }
            (None, [only]) => Ok(only),
            (None, _) => Err(format!(
                "several clusters were deployed from this machine: add --cluster with one of {known}"
            )),
            (Some(name), _) => names
                .iter()
                .find(|known| *known == name)
                .ok_or_else(|| format!("there is no cluster {name}, only {known}")),
        };
        let name = name.map_err(Error::Invalid)?.clone();
        let file = self.directory(&name).join(FILE);
        let cluster: Option<Cluster> = atomic_file::read_json(&file).map_err(Error::cannot("read", &file))?;
        Ok(Cluster { name, ..cluster.unwrap_or_default() })
    }

    pub(super) fn directory(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Saves a cluster to the inventory.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn save(&self, cluster: &Cluster) -> Result<(), Error> {
        let directory = self.directory(&cluster.name);
        let saved = create_directory(&directory)
            .and_then(|()| atomic_file::write_json(&directory, &directory.join(FILE), cluster));
        saved.map_err(Error::cannot("write", &directory))
    }

    /// Returns the local copy of a node's admin token. Clusters deployed by Segue 0.3 have no tokens.
    #[must_use]
    pub fn token(&self, cluster: &Cluster, node: &str) -> Option<Secret> {
        Secret::from_file(&self.token_file(cluster, node)).ok()
    }

    /// Saves a local copy of a node's admin token, readable only by the current user.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn save_token(&self, cluster: &Cluster, node: &str, token: &Secret) -> Result<(), Error> {
        let file = self.token_file(cluster, node);
        let text = crate::token::file_text(token);
        let written = atomic_file::write(&self.directory(&cluster.name), &file, text.as_bytes());
        written.map(drop).map_err(Error::cannot("write", &file))
    }

    #[must_use]
    pub fn token_file(&self, cluster: &Cluster, node: &str) -> PathBuf {
        // The name comes from a host's config.
        self.directory(&cluster.name).join(format!("{}.token", node.replace('/', "_")))
    }

    pub(super) fn forget(&self, name: &str) -> Result<(), Error> {
        let directory = self.directory(name);
        fs::remove_dir_all(&directory).map_err(Error::cannot("remove", &directory))
    }
}

/// Validates a cluster name, which is also used as a directory name.
///
/// # Errors
/// The name is not a plain file name.
pub fn parse_name(text: &str) -> Result<String, String> {
    let is_plain =
        Path::new(text).file_name().is_some_and(|name| name == text) && !text.contains(char::is_control);
    is_plain
        .then(|| text.to_owned())
        .ok_or_else(|| "expected a name without a slash, such as sessions".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_keeps_its_number_when_another_is_dropped() {
        let host = |id: &str, number| Host {
            id: id.to_owned(),
            address: id.to_owned(),
            ssh: Destination::default(),
            admin_port: 1,
            metrics: None,
            instance: Instance::default(),
            port: Some(6379),
            number,
        };
        let cluster = Cluster {
            hosts: vec![host("db1", Some(1)), host("db2", Some(2)), host("n3", None)],
            ..Cluster::default()
        };
        let remaining = cluster.without(&["db1"]);
        assert_eq!(["n1", "n2", "n3", "db2"].map(|name| remaining.id_of(name)), ["n1", "db2", "n3", "db2"]);
    }

    #[test]
    fn a_name_is_needed_only_among_several_clusters() {
        let directory = tempfile::tempdir().unwrap();
        let inventory = Inventory(directory.path().join("segue"));
        let get = |name| inventory.get(name).map_or_else(|error| error.to_string(), |cluster| cluster.name);
        let add =
            |name: &str| inventory.save(&Cluster { name: name.to_owned(), ..Cluster::default() }).unwrap();
        assert!(get(None).contains("segue deploy"));
        add("b");
        assert_eq!(get(None), "b");
        add("a");
        assert!(
            get(None).ends_with("--cluster with one of a, b")
                && get(Some("..")).starts_with("there is no cluster")
        );
        assert_eq!(get(Some("a")), "a");
        assert!(["", ".", "..", "a/b", "a/"].iter().all(|name| parse_name(name).is_err()));
    }
}
