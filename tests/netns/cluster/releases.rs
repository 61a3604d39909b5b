//! Tests moving a whole cluster to another release and back, one server at a time.

use anyhow::{Result, ensure};

use super::{
    lab::{Cluster, Plan},
    roles::NODE_TIMEOUT_MS,
    writers::Writers,
};

/// Replaces every node's server: first the replicas, then the old masters once the replicas have taken over.
fn change_release(cluster: &mut Cluster, writers: &Writers, release: &str) -> Result<()> {
    let mut is_replica = Vec::new();
    for node in &cluster.nodes {
        is_replica.push(node.role()? == "slave");
    }
    let (replicas, masters): (Vec<usize>, Vec<usize>) =
        (0..cluster.nodes.len()).partition(|index| is_replica[*index]);
    writers.take_longest_pause();
    for index in &replicas {
        cluster.nodes[*index].change_release(release)?;
    }
    for index in replicas {
        cluster.await_settled()?;
        let took = cluster.hand_over_to(index)?;
        println!("{release}: node {index} took over in {took:?}");
    }
    cluster.await_settled()?;
    for index in masters {
        cluster.nodes[index].change_release(release)?;
    }
    cluster.await_settled()?;
    println!("{release}: writes paused for {:?} at most", writers.take_longest_pause());
    Ok(())
}

/// Each downgraded server keeps a node ID that its peers associate with 8.0, so they assume that it understands ping extensions.
#[test]
fn a_cluster_goes_from_6_0_to_8_0_and_back_with_its_node_ids() -> Result<()> {
    let plan = Plan {
        masters: &["redis-6.0"; 3],
        replicas: &["redis-6.0"; 3],
        sidecars_on: &["redis-6.0"],
        mode: "redirect",
        bus: true,
        announce: false,
        node_timeout_ms: NODE_TIMEOUT_MS,
    };
    let mut cluster = Cluster::start(&plan)?;
    let writers = Writers::start(&cluster);
    for release in ["redis-8.0", "redis-6.0"] {
        change_release(&mut cluster, &writers, release)?;
        for node in &cluster.nodes {
            ensure!(node.cluster::<String>(&["MYID"])? == node.id, "{} has a new node ID", node.address());
        }
    }
    let count = writers.stop(&cluster)?;
    ensure!(count > 1000, "hardly any load: {count} writes");
    Ok(())
}
