//! Explains the problems that the nodes report about themselves.

use std::collections::{BTreeMap, BTreeSet};

use segue_api::upgrade::{NodeProblem, UpgradeNode};

use super::{
    super::{advice, table::escape_control},
    causes::Cause,
};

/// Returns every reported problem with its remedy.
pub(super) fn reported(nodes: &[UpgradeNode]) -> Vec<Cause> {
    let problems = nodes.iter().flat_map(|node| node.problems.iter().map(move |problem| (node, problem)));
    let cause = |(node, reported): (&UpgradeNode, &NodeProblem)| {
        let (problem, remedy) = explain(&escape_control(&node.id), reported);
        Cause::new(&escape_control(&reported.reason), problem, remedy)
    };
    problems.map(cause).collect()
}

fn explain(node: &str, NodeProblem { reason, peer, detail }: &NodeProblem) -> (String, String) {
    let peer = peer.as_deref().map_or_else(|| "a peer".to_owned(), escape_control);
    if reason == NodeProblem::MISSING_DIAL {
        return (
            format!(
                "The config of {node} has no dial for {peer}: while {peer} is master, the store of {node} would replicate \
                 from it past all sidecars, untranslated"
            ),
            format!(
                "add dial = \"HOST:PORT\" to [[peer]] {peer} there: the address of the [[link]] at which {peer}'s sidecar \
                 accepts replicas; then reload the config"
            ),
        );
    }
    if reason == NodeProblem::FOREIGN_ORDERS {
        return (
            format!(
                "Somebody keeps telling the store of {node} whom to follow ({}), and undoes the upgrade's steps",
                escape_control(detail)
            ),
            "find out who does it, and pause that for the upgrade: an operator of Kubernetes for example by scaling its \
             deployment to 0"
                .to_owned(),
        );
    }
    if reason == NodeProblem::NO_MASTER {
        return (
            format!(
                "No store is master, and that of {peer}, which may have newer data, does not answer {node}"
            ),
            format!(
                "start the store of {peer}; if its newest writes may be lost, let the store with the newest data of the others be \
                 master (REPLICAOF NO ONE)"
            ),
        );
    }
    if reason == NodeProblem::CLIENTS_MISLED {
        return (
            format!("Clients may not find the store of {node}, the new master: {}", escape_control(detail)),
            format!(
                "repair what the hook needs on {node}; it is repeated every 10 s, and the upgrade stops no store before it \
                 succeeds"
            ),
        );
    }
    let remedy = advice::for_refused_link(reason, detail).unwrap_or("see segue status there");
    let (reason, detail) = (escape_control(reason), escape_control(detail));
    (format!("The sidecar of {node} refuses links of {peer} ({reason}): {detail}"), remedy.to_owned())
}

/// Finds stores that follow each other, if no store is a master. A store that answers and follows none is one, or has not
/// reported since the master's role moved.
pub(super) fn loop_of_stores(nodes: &[UpgradeNode]) -> Option<(String, String)> {
    if nodes.iter().any(|node| node.store.is_some() && node.reachable && node.follows.is_none()) {
        return None;
    }
    let follows: BTreeMap<_, _> =
        nodes.iter().filter_map(|node| Some((&node.id, node.follows.as_ref()?))).collect();
    let way = |from| std::iter::successors(Some(from), |id: &&String| follows.get(id).copied());
    let (mut visited, mut in_circle) = (BTreeSet::new(), BTreeSet::new());
    for node in nodes {
        let new: Vec<_> = way(&node.id).take_while(|id| visited.insert(*id)).collect();
        // A way that runs into itself is a circle from there on.
        let end = new.last().and_then(|last| follows.get(last));
        in_circle.extend(new.into_iter().skip_while(|id| Some(id) != end));
    }
    let first = nodes.iter().find(|node| in_circle.contains(&node.id))?;
    let ids: Vec<_> =
        way(&first.id).take_while(|id| in_circle.remove(id)).map(|id| escape_control(id)).collect();
    let problem = match &*ids {
        [one] => format!("The store of {one} follows itself, so it is not a master"),
        ids => format!(
            "The stores of {} follow each other in a circle, so that none of them is a master",
            ids.join(", ")
        ),
    };
    let remedy = "let the store with the newest data be master again (REPLICAOF NO ONE), then let the others follow it; \
                  find out who has set this, such as sentinels that see the sidecars' addresses";
    Some((problem, remedy.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::{super::tests::upgrading, *};

    #[test]
    fn refused_links_and_missing_addresses_of_other_nodes_are_explained() {
        let mut nodes = upgrading().nodes;
        let problem = |reason: &str, detail: &str| NodeProblem {
            reason: reason.to_owned(),
            peer: Some("n2".to_owned()),
            detail: detail.to_owned(),
        };
        nodes[0].problems = vec![
            problem("loss", "redis-6.0 cannot represent vector-set: a key"),
            problem(NodeProblem::MISSING_DIAL, "[[peer]] n2 has no dial"),
            problem(NodeProblem::FOREIGN_ORDERS, "REPLICAOF, 5 times within 2 minutes"),
            problem(NodeProblem::NO_MASTER, "n2 does not answer"),
            problem(NodeProblem::CLIENTS_MISLED, "the hook master_moved failed: no route"),
        ];
        let found = reported(&nodes);
        assert_eq!(
            found[0].problem,
            "The sidecar of n1 refuses links of n2 (loss): redis-6.0 cannot represent vector-set: a key"
        );
        assert!(found[0].remedy.contains("segue translate MODE --loss degrade"), "{found:?}");
        assert!(found[1].problem.starts_with("The config of n1 has no dial for n2: "), "{found:?}");
        assert_eq!(found[0].code, "loss");
        assert!(found[2].problem.contains("the store of n1 whom to follow (REPLICAOF, 5 times"), "{found:?}");
        assert!(found[3].remedy.starts_with("start the store of n2; "), "{found:?}");
        assert!(
            found[4].problem.ends_with("n1, the new master: the hook master_moved failed: no route"),
            "{found:?}"
        );
    }

    #[test]
    fn stores_that_follow_each_other_are_found() {
        let mut nodes = upgrading().nodes;
        let mut found = |follows: [Option<&str>; 3]| {
            for (node, follows) in nodes.iter_mut().zip(follows) {
                node.follows = follows.map(str::to_owned);
            }
            loop_of_stores(&nodes).map(|(problem, _)| problem)
        };
        assert_eq!(found([None, Some("n1"), Some("n2")]), None);
        assert!(found([Some("n2"), Some("n1"), Some("n1")]).unwrap().contains("n1, n2 follow each other"));
        assert_eq!(
            found([None, Some("n3"), Some("n2")]),
            None,
            "n1 is master, or was not heard since a move"
        );
        assert!(found([Some("n1"), Some("n1"), Some("n1")]).unwrap().contains("n1 follows itself"));
        assert_eq!(found([None, Some("gone"), None]), None);
    }
}
