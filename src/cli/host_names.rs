//! The operator's names for a deployed cluster and its hosts, which the sidecars don't know.

use std::collections::BTreeMap;

use segue_ops::deploy::Cluster;

use super::{brief::names, table::escape_control};

/// Empty for a command that runs on a node.
#[derive(Clone, Debug, Default)]
pub struct HostNames {
    pub cluster: Option<String>,
    /// The SSH host of each node.
    hosts: BTreeMap<String, String>,
}

impl HostNames {
    pub fn of(cluster: &Cluster) -> Self {
        let hosts = cluster.hosts.iter().map(|host| (host.id.clone(), host.ssh.host.clone())).collect();
        Self { cluster: Some(cluster.name.clone()), hosts }
    }

    pub fn host_of(&self, node: &str) -> Option<&str> {
        self.hosts.get(node).map(String::as_str)
    }

    /// Returns a node's ID, followed by its host unless the node is named after that: `db1`, or `n1 (db1)`.
    pub fn label(&self, node: &str) -> String {
        escape_control(&match self.host_of(node) {
            Some(host) if !is_named_after(node, host) => format!("{node} ({host})"),
            _ => node.to_owned(),
        })
    }

    /// Lists the hosts of the nodes whose IDs don't reveal them: `n1 is db1, n2 is db2`.
    pub fn legend(&self) -> Option<String> {
        let numbered = self.hosts.iter().filter(|(node, host)| !is_named_after(node, host));
        let entries: Vec<_> = numbered.map(|(node, host)| format!("{node} is {host}")).collect();
        if entries.is_empty() { None } else { Some(names(&entries)) }
    }
}

/// Returns whether an ID such as `db1` or `db1-7001` belongs to a host such as `db1.example.org`.
fn is_named_after(node: &str, host: &str) -> bool {
    let short = host.split('.').next().unwrap_or(host);
    node.strip_prefix(short).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_shown_beside_an_id_that_hides_it() {
        let hosts = [("n1", "db1"), ("db2-7001", "db2.example.org"), ("db30", "db3")];
        let hosts = hosts.map(|(node, host)| (node.to_owned(), host.to_owned())).into();
        let names = HostNames { cluster: None, hosts };
        assert_eq!(["n1", "db2-7001", "n9"].map(|node| names.label(node)), ["n1 (db1)", "db2-7001", "n9"]);
        assert_eq!(names.legend().unwrap(), "db30 is db3, n1 is db1");
    }
}
