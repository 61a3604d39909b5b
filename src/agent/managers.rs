//! Which nodes host a part of a manager. One of these nodes is upgraded at a time.

use std::collections::BTreeSet;

use segue_upgrade::topology::Topology;

use super::report::ReceivedReport;

/// Marks the nodes on whose hosts a part of a manager was heard. Those that were marked `before` stay so, because a part that is
/// being upgraded is silent.
pub fn place(topology: &mut Topology, reports: &[ReceivedReport], before: Option<&Topology>) {
    let hosts = reports.iter().filter(|it| it.report.store.as_ref().is_some_and(|store| store.hosts_manager));
    let hosts: BTreeSet<_> = hosts.map(|received| &received.node).collect();
    for (name, member) in &mut topology.members {
        member.hosts_manager = hosts.contains(name) || before.is_some_and(|it| it.hosts_manager(name));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{
        super::report::{NodeReport, StoreReport},
        *,
    };

    #[test]
    fn a_node_is_marked_by_its_own_report_and_stays_marked() {
        let report = |node: &str, hosts_manager| {
            let store = StoreReport { hosts_manager, ..StoreReport::default() };
            let report = NodeReport { store: Some(store), ..NodeReport::default() };
            ReceivedReport { node: node.into(), report, age: Duration::ZERO, is_fresh: true }
        };
        let marked = |reports: &[ReceivedReport], before: Option<&Topology>| {
            let mut topology = Topology::of_nodes(3);
            place(&mut topology, reports, before);
            topology
        };
        let heard = marked(&[report("n1", false), report("n2", true)], None);
        assert_eq!(heard, Topology::of_nodes(3).with_managers_on(&["n2"]));
        let silent = marked(&[report("n2", false), report("n3", true)], Some(&heard));
        assert_eq!(silent, Topology::of_nodes(3).with_managers_on(&["n2", "n3"]));
    }
}
