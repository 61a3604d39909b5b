//! Finds out which release each Sentinel runs, and whether it shares a host with a node.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use segue_core::PeerName;
use segue_store::{control::ManagerProcess, directory::NodeDirectory, driver::ConnectOptions};
use tokio::{net::lookup_host, time::timeout};

use super::{ReceivedHello, SentinelGroup, inform::open};

/// Timeout for querying a Sentinel on behalf of a plan or report.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

pub async fn processes(groups: &[SentinelGroup], directory: &NodeDirectory) -> Vec<ManagerProcess> {
    let Ok(own) = directory.own_options().await else { return Vec::new() };
    directory.resolve_names().await;
    let heard = groups
        .iter()
        .flat_map(|group| group.heard.iter().map(move |heard| (&heard.hello.sentinel, (heard, group))));
    let by_address: BTreeMap<_, _> = heard.collect();
    join_all(
        by_address
            .into_values()
            .map(|(heard, group)| describe(heard, group, directory, &own))
            .collect::<Vec<_>>(),
    )
    .await
}

async fn describe(
    heard: &ReceivedHello,
    group: &SentinelGroup,
    directory: &NodeDirectory,
    own: &ConnectOptions,
) -> ManagerProcess {
    let address = &heard.hello.sentinel;
    let query = async { open(&heard.hello, group, own).await.ok()?.info().await.ok()?.version() };
    let version = timeout(ANSWER_TIME_MAX, query).await.ok().flatten();
    ManagerProcess {
        name: format!("the Sentinel at {address}"),
        version: version.map(|version| format!("{}-{}", version.store, version.version)),
        is_beside_server: !nodes_beside(heard, directory).await.is_empty(),
    }
}

/// Returns the nodes that share their host with a Sentinel.
pub async fn hosts(groups: &[SentinelGroup], directory: &NodeDirectory) -> Vec<PeerName> {
    directory.resolve_names().await;
    let mut nodes = Vec::new();
    for group in groups {
        for heard in &group.heard {
            nodes.extend(nodes_beside(heard, directory).await);
        }
    }
    nodes
}

async fn nodes_beside(heard: &ReceivedHello, directory: &NodeDirectory) -> Vec<PeerName> {
    let resolved = timeout(ANSWER_TIME_MAX, lookup_host(heard.hello.sentinel.to_string())).await;
    let addresses = resolved.into_iter().flatten().flatten();
    let mut nodes: Vec<_> = addresses.flat_map(|address| directory.peers_at(address.ip())).collect();
    if heard.is_on_own_host {
        nodes.push(directory.own_name().clone());
    }
    nodes
}
