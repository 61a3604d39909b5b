//! The cluster name and SSH host names of a deployed cluster, which exist only on the operator's machine.

use std::collections::BTreeMap;

use segue_ops::deploy::{Cluster, TunnelEnd, is_numbered};

use crate::cli::output::{brief::names, table::escape_control};

/// The name of a deployed cluster and the SSH hosts of its nodes. Empty when the command runs directly on a node.
#[derive(Clone, Debug, Default)]
pub struct HostNames {
    pub cluster: Option<String>,
    pub tunnel: Option<TunnelEnd>,
    /// The SSH host of each node.
    hosts: BTreeMap<String, String>,
}

impl HostNames {
    pub fn of(cluster: &Cluster) -> Self {
        let hosts = cluster.hosts.iter().map(|host| (host.id.clone(), host.ssh.host.clone())).collect();
        Self { cluster: Some(cluster.name.clone()), tunnel: None, hosts }
    }

    fn host_of(&self, node: &str) -> Option<&str> {
        self.hosts.get(node).map(String::as_str)
    }

    /// Formats a node ID for display, adding its host unless the ID is derived from the host name: `db1`, or `n1 (db1)`.
    pub fn label(&self, node: &str) -> String {
        escape_control(&match self.host_of(node) {
            Some(host) if is_numbered(node) => format!("{node} ({host})"),
            _ => node.to_owned(),
        })
    }

    /// Returns a legend for node IDs that aren't derived from their host names: `n1 is db1, n2 is db2`.
    pub fn legend(&self) -> Option<String> {
        let numbered = self.hosts.iter().filter(|(node, _)| is_numbered(node));
        let entries: Vec<_> = numbered.map(|(node, host)| format!("{node} is {host}")).collect();
        if entries.is_empty() { None } else { Some(names(&entries)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_shown_beside_an_id_that_hides_it() {
        let hosts = [("n1", "db1"), ("db2-7001", "db2.example.org"), ("db3", "10.0.0.3"), ("w1", "app")];
        let hosts = hosts.map(|(node, host)| (node.to_owned(), host.to_owned())).into();
        let names = HostNames { tunnel: None, cluster: None, hosts };
        assert_eq!(["n1", "db2-7001", "n9"].map(|node| names.label(node)), ["n1 (db1)", "db2-7001", "n9"]);
        assert_eq!(names.legend().unwrap(), "n1 is db1, w1 is app");
    }
}
