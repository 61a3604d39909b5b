//! Checks whether a Redis Cluster is healthy enough for the next upgrade step, based on each node's own view of it.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use redis::Value;
use segue_api::code::Code;
use segue_core::PeerName;
use segue_store::{cause::Cause, driver::ClusterLimits};

use super::{
    super::connection::{Connection, StoreError},
    view::{View, unserved},
};
use crate::info::Info;

/// One node's report of its cluster and replication state.
pub struct Answer {
    pub cluster: Info,
    pub view: View,
    pub replication: Info,
    /// Whether an atomic slot migration is running. These don't appear in `CLUSTER NODES`.
    pub migrates: bool,
}

impl Answer {
    pub async fn ask(store: &mut Connection) -> Result<Self, StoreError> {
        let mut ask = redis::pipe();
        ask.cmd("CLUSTER").arg("INFO").cmd("CLUSTER").arg("NODES").cmd("INFO").arg("replication");
        let (cluster, nodes, replication): (String, String, String) = store.ask_all(&ask).await?;
        let cluster = Info::from(cluster);
        // Only Valkey 9 and later have this command.
        let jobs: Result<Vec<HashMap<String, Value>>, _> =
            store.ask(redis::cmd("CLUSTER").arg("GETSLOTMIGRATIONS")).await;
        let is_over = |state: &Value| {
            ["success", "failed", "cancelled"].iter().any(|end| *state == Value::BulkString((*end).into()))
        };
        let migrates = cluster.is_set("cluster_slot_migration_active_tasks")
            || jobs.iter().flatten().any(|job| !job.get("state").is_some_and(is_over));
        Ok(Self { cluster, view: View::parse(&nodes), replication: replication.into(), migrates })
    }
}

/// Returns the reason that the cluster isn't ready, or `None` if it is healthy.
pub fn problem(answers: &BTreeMap<PeerName, Answer>, limits: ClusterLimits) -> Option<Cause> {
    let of_node = |(name, answer): (&PeerName, &Answer)| match problem_at(answer, limits) {
        Some(why) => Some(Cause::Other(format!("{name}: {why}"))),
        None if answer.replication.is_master() => {
            lagging_replicas(answer, limits).map(|why| Cause::Other(format!("{name}: {why}")))
        }
        None => (answer.replication.get("master_link_status") != Some("up"))
            .then(|| Cause::Family(Code::GateUnlinked, format!("{name}: it is not linked with its master"))),
    };
    answers.iter().find_map(of_node).or_else(|| disagreement(answers).map(Cause::Other))
}

fn problem_at(answer: &Answer, limits: ClusterLimits) -> Option<String> {
    let known = answer.view.nodes.len();
    let nodes = limits.nodes;
    if known != nodes {
        return Some(format!(
            "it knows {known} nodes of the cluster, and {nodes} have a sidecar in this mesh; give each node a sidecar, and \
             remove lost ones by CLUSTER FORGET"
        ));
    }
    let problems: Vec<_> =
        answer.view.nodes.iter().filter_map(|node| Some((node, node.problem.as_ref()?))).collect();
    if let Some((node, problem)) = problems.first().filter(|_| problems.len() > limits.away) {
        return Some(format!("it sees the node {} as {problem}", node.id));
    }
    if answer.migrates || answer.view.nodes.iter().any(|node| node.moves_slots) {
        return Some("a slot is migrating or importing: complete that first".to_owned());
    }
    unserved(&answer.cluster)
}

/// Returns a problem description if too many of a master's replicas are offline or lag by more than `lag_bytes_max`.
fn lagging_replicas(answer: &Answer, limits: ClusterLimits) -> Option<String> {
    let Answer { view, replication, .. } = answer;
    let own_id = &view.myself()?.id;
    let expected = view.nodes.iter().filter(|node| node.follows.as_ref() == Some(own_id)).count();
    let written = replication.offset().unwrap_or_default();
    let is_close = |offset: u64| {
        !replication.may_withhold_stream(offset) && written.saturating_sub(offset) <= limits.lag_bytes_max
    };
    let replicas = replication.replicas();
    let close = replicas.iter().filter(|replica| replica.online && is_close(replica.offset)).count();
    (close + limits.away < expected).then(|| {
        let max = limits.lag_bytes_max;
        format!("{close} of its {expected} replicas have acknowledged all but {max} bytes (lag_bytes_max)")
    })
}

/// Returns a problem description if the nodes disagree on which nodes are masters or on the current epoch. The epochs must agree
/// because a replica can win a failover election only with an epoch that is new to every voting master.
fn disagreement(answers: &BTreeMap<PeerName, Answer>) -> Option<String> {
    let epochs: BTreeSet<_> = answers
        .values()
        .map(|answer| answer.cluster.get("cluster_current_epoch").unwrap_or_default())
        .collect();
    if epochs.len() > 1 {
        let epochs: Vec<_> = epochs.into_iter().collect();
        return Some(format!("the nodes name different epochs: {}", epochs.join(", ")));
    }
    let masters = |answer: &Answer| -> BTreeSet<String> {
        answer.view.masters().into_iter().map(|node| node.id.clone()).collect()
    };
    let masters: BTreeSet<_> = answers.values().map(masters).collect();
    (masters.len() > 1).then(|| "the nodes name different masters".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const INFO: &str = "cluster_state:ok\r\ncluster_slots_ok:16384\r\ncluster_current_epoch:7\r\n";
    const NODES: &str = "a :1@2 myself,master - 0 0 7 connected 0-16383\nb :3@4 slave a 0 0 7 connected\n";
    const REPLICATION: &str =
        "role:master\r\nslave0:ip=h,port=3,state=online,offset=90,lag=0\r\nmaster_repl_offset:100\r\n";

    fn problem_of(info: &str, nodes: &str, replication: &str, away: usize) -> Option<String> {
        let answer = |nodes: &str, replication: &str| Answer {
            cluster: info.to_owned().into(),
            view: View::parse(nodes),
            replication: replication.to_owned().into(),
            migrates: false,
        };
        let mut answers = BTreeMap::from([("n1".into(), answer(nodes, replication))]);
        if away == 0 {
            answers.insert("n2".into(), answer(NODES, "role:slave\r\nmaster_link_status:up\r\n"));
        }
        problem(&answers, ClusterLimits { nodes: 2, away, lag_bytes_max: 10 }).map(|cause| cause.to_string())
    }

    #[test]
    fn a_healthy_cluster_is_ready() {
        assert_eq!(problem_of(INFO, NODES, REPLICATION, 0), None);
    }

    #[test]
    fn each_problem_is_named_with_its_node() {
        let names = |problem: Option<String>, part: &str| {
            assert!(
                problem.as_ref().is_some_and(|why| why.starts_with("n1: ") && why.contains(part)),
                "{problem:?}"
            );
        };
        names(problem_of(&INFO.replace(":ok", ":fail"), NODES, REPLICATION, 0), "cluster_state is fail");
        let third = format!("{NODES}c :5@6 master - 0 0 7 connected\n");
        names(problem_of(INFO, &third, REPLICATION, 0), "knows 3 nodes of the cluster, and 2 have a sidecar");
        names(problem_of(INFO, &NODES.replace("0-16383", "0-16383 [5->-b]"), REPLICATION, 0), "migrating");
        names(problem_of(INFO, NODES, &REPLICATION.replace("=90", "=89"), 0), "0 of its 1 replicas");
        let just_synced = REPLICATION.replace("=90", "=0").replace(":100", ":5");
        names(problem_of(INFO, NODES, &just_synced, 0), "0 of its 1 replicas");
        names(problem_of(INFO, NODES, "role:slave\r\nmaster_link_status:down\r\n", 0), "not linked");
        let failing = NODES.replace("slave a", "slave,fail? a");
        names(problem_of(INFO, &failing, REPLICATION, 0), "sees the node b as fail?");
        assert_eq!(problem_of(INFO, &failing, "role:master\r\nmaster_repl_offset:100\r\n", 1), None);
    }

    #[test]
    fn nodes_have_to_name_the_same_epoch_and_masters() {
        let answer = |info: &str, nodes: &str| Answer {
            cluster: info.to_owned().into(),
            view: View::parse(nodes),
            replication: "role:slave\r\nmaster_link_status:up\r\n".to_owned().into(),
            migrates: false,
        };
        let both = |other: Answer| {
            let answers = BTreeMap::from([("n1".into(), answer(INFO, NODES)), ("n2".into(), other)]);
            problem(&answers, ClusterLimits { nodes: 2, away: 0, lag_bytes_max: 10 })
        };
        assert_eq!(both(answer(INFO, NODES)), None);
        assert!(
            both(Answer { migrates: true, ..answer(INFO, NODES) }).unwrap().to_string().contains("migrating")
        );
        let epoch = both(answer(&INFO.replace(":7", ":8"), NODES));
        assert_eq!(epoch, Some(Cause::Other("the nodes name different epochs: 7, 8".into())));
        let moved = "a :1@2 myself,slave b 0 0 7 connected\nb :3@4 master - 0 0 7 connected 0-16383\n";
        assert_eq!(both(answer(INFO, moved)), Some(Cause::Other("the nodes name different masters".into())));
    }
}
