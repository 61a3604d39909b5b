//! `segue upgrade forget`: removes a permanently lost node from the cluster.

use std::time::Duration;

use hyper::Method;
use segue_api::{
    facts::FullStatus,
    upgrade::{UpgradeNode, UpgradeStatus},
};
use segue_base::poll::Poller;
use segue_ops::{
    client::{self, Sidecar},
    deploy::{self, Inventory},
    leave,
};
use serde_json::json;

use super::{
    connection::{Access, Connection},
    target::Target,
};
use crate::{
    cli::{
        Failure,
        init::questions::Prompts,
        operator::Operator,
        output::{progress, table::escape_control},
        print, print_prose,
        signals::interruptible,
        upgrade::{actions::ForgetArgs, fetch_status},
    },
    diagnosis::problems::lone_masters,
};

const NOTICE_TIME_MAX: Duration = Duration::from_secs(10);
const POLL_PERIOD: Duration = Duration::from_millis(250);

pub async fn run(
    args: ForgetArgs,
    who: Option<String>,
    target: Option<&Target>,
    operator: &Operator,
) -> Result<(), Failure> {
    let Some(Target { cluster, node: through }) = target else {
        let sidecar = args.admin.sidecar()?;
        let before = fetch_status(&sidecar).await?;
        let status = post(&sidecar, &args.name, who).await?;
        let mut steps = vec![format!(
            "remove [[peer]] {} from the config of every node, and restart their sidecars one at a time",
            args.name
        )];
        steps.extend(orphan_steps(&before, &[&args.name]));
        steps.extend(remaining_steps(&status));
        return report(&[&args.name], &steps, args.json);
    };

    let lost: Vec<_> = cluster.nodes_at(&args.name).into_iter().cloned().collect();
    let nodes: Vec<_> =
        if lost.is_empty() { vec![&*args.name] } else { lost.iter().map(|host| &*host.id).collect() };
    let remaining = cluster.without(&nodes);
    let connection = Connection::open(&remaining, through.as_deref(), Access::Control, operator).await?;
    let sidecar = connection.sidecar();
    let mut status = await_silence(&sidecar, &nodes).await?;
    let mut steps = orphan_steps(&status, &nodes);
    for node in &nodes {
        // Another operator may have dropped it already.
        if lost.is_empty() || status.mesh.members.iter().any(|member| member.id == *node) {
            status = post(&sidecar, node, who.clone()).await?;
        }
    }
    drop(connection);
    steps.extend(remaining_steps(&status));
    if let Some(first) = lost.first() {
        let instances: Vec<_> = lost.iter().map(|host| host.instance).collect();
        steps.push(format!(
            "if {} returns, keep clients away from any server that starts there as a master, because they would lose their writes. \
             Then make it a replica and run segue deploy, or run this there as root: {}",
            first.ssh.host,
            deploy::manual_removal(&instances)
        ));
        let inventory = Inventory(operator.clusters.clone());
        let asks = operator.asks;
        let lost = lost.clone();
        let cluster = cluster.clone();
        let edit_configs = move || {
            let lost: Vec<_> = lost.iter().collect();
            Ok(deploy::drop_host((&inventory, &cluster), &lost, &Prompts::new(asks), &progress::on_stderr())?)
        };
        interruptible(edit_configs, "the node is dropped: run the command again to complete that").await?;
    }
    report(&nodes, &steps, args.json)
}

/// Gives the mesh time to notice sidecars that have just been stopped, and to replace its leader. Returns the last status.
async fn await_silence(sidecar: &Sidecar, nodes: &[&str]) -> Result<FullStatus, Failure> {
    let poller = Poller::new(NOTICE_TIME_MAX, POLL_PERIOD);
    loop {
        let status = fetch_status(sidecar).await?;
        let answering = status.mesh.members.iter().filter(|member| member.reachable).map(|member| &member.id);
        let is_noticed = answering.chain(&status.mesh.leader).all(|id| !nodes.contains(&&**id));
        if is_noticed || !poller.again().await {
            return Ok(status);
        }
    }
}

/// Sends the request to forget `node`, and returns the updated upgrade status.
async fn post(sidecar: &Sidecar, node: &str, who: Option<String>) -> Result<FullStatus, Failure> {
    if leave::lost_partner(&fetch_status(sidecar).await?.main) == Some(node) {
        let way_out = leave::way_out_without(&escape_control(node));
        return Err(Failure::failed(format_args!(
            "one of two sidecars has no majority to drop the other. {way_out}"
        )));
    }
    let body = json!({ "who": who, "node": node }).to_string();
    client::request(sidecar, Method::POST, "/v1/upgrade/forget", body.into()).await?;
    fetch_status(sidecar).await
}

/// Lists a step for each remaining server that replicates from one of the `dropped` nodes.
fn orphan_steps(status: &UpgradeStatus, dropped: &[&str]) -> Vec<String> {
    let remaining = status.nodes.iter().filter(|node| !dropped.contains(&&*node.id));
    let step = |node: &UpgradeNode| {
        let source = node.follows.as_deref().filter(|source| dropped.contains(source))?;
        Some(format!(
            "{} still replicates from {source}: point it at the master, also in its config file",
            node.id
        ))
    };
    remaining.filter_map(step).collect()
}

/// Lists the manual steps that remain after a node is forgotten, such as resetting Sentinels or running `CLUSTER FORGET`.
fn remaining_steps(status: &UpgradeStatus) -> Vec<String> {
    let mut steps = Vec::new();
    if !status.managers.is_empty() {
        steps.push(
            "run SENTINEL RESET '*' on each remaining Sentinel, one at a time and 30 s apart".to_owned(),
        );
    }
    if status.nodes.iter().any(|node| node.shard.is_some()) {
        steps.push(
            "run CLUSTER FORGET on every remaining server, with each lost server's ID from CLUSTER NODES"
                .to_owned(),
        );
    }
    steps.extend(lone_masters(&status.nodes).map(|master| {
        format!(
            "give {} a new replica, and run segue deploy; without one, it can't change its release",
            master.id
        )
    }));
    if status.transaction.as_ref().is_some_and(|transaction| transaction.paused.is_some()) {
        steps.push("continue with segue upgrade resume".to_owned());
    }
    steps
}

fn report(nodes: &[&str], steps: &[String], as_json: bool) -> Result<(), Failure> {
    let node = nodes.join(", ");
    let verb = if nodes.len() == 1 { "is" } else { "are" };
    if as_json {
        return print(&format!("{:#}\n", json!({ "done": true, "node": node, "next": steps })));
    }
    let steps: String = steps.iter().map(|step| format!("next: {}\n", escape_control(step))).collect();
    print_prose(&format!("{} {verb} dropped\n{steps}", escape_control(&node))).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::upgrade::tests::upgrading;

    #[test]
    fn a_replica_of_a_dropped_node_is_pointed_out() {
        let mut status = upgrading();
        status.nodes[1].follows = Some("n3".to_owned());
        assert!(orphan_steps(&status, &["n3"])[0].starts_with("n2 still replicates from n3"));
        assert_eq!(orphan_steps(&status, &["n2", "n3"]), [""; 0]);
    }
}
