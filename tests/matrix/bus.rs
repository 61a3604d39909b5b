//! Tests the cluster bus over explicit links, between Redis and Valkey and with TLS.

use anyhow::{Context, Result, ensure};
use segue_lab::{child::Frozen, stores::Store, test_ca::TestCa};
use serde_json::Value;

use crate::nodes::{self, Node};

#[test]
fn the_bus_between_redis_and_valkey_omits_extensions_on_explicit_links() -> Result<()> {
    let nodes = nodes::start(["redis-8.0", "valkey-9.1"], None)?;
    for (epoch, (node, slots)) in nodes.iter().zip([0..=8000, 8001..=16_383]).enumerate() {
        node.add_slots(slots)?;
        node.cluster::<()>(&["SET-CONFIG-EPOCH", &(epoch + 1).to_string()])?;
    }
    nodes[0].meet(&nodes[1])?;

    for node in &nodes {
        node.await_condition("the nodes know each other, without extensions", || {
            let listed: String = node.cluster(&["NODES"])?;
            let is_listed = |of: &Node| listed.contains(&format!(" 127.0.0.1:{}@", of.link));
            let info: String = node.cluster(&["INFO"])?;
            let dropped = node.sidecar.metric("segue_messages_translated_total{rule=\"bus-extension\"}")?;
            Ok(info.contains("cluster_state:ok") && nodes.iter().all(is_listed) && dropped > Some(3.0))
        })?;
        // A node dials again when it has heard nothing for a while, and such a new link has no verdict at first.
        node.await_condition("the bus is rewritten", || {
            let is_rewritten =
                |link: &Value| link["verdict"] == "rewrite" && link["dialer"]["peer"] == "peer";
            let bus = node.links(true)?;
            Ok(!bus.is_empty() && bus.iter().all(is_rewritten))
        })?;
    }
    let moved = redis::cmd("GET")
        .arg("foo")
        .exec(&mut nodes[0].server.client()?)
        .expect_err("GET of another node's key must be redirected");
    let place = format!("127.0.0.1:{}", nodes[1].link);
    ensure!(
        moved.redirect_node().is_some_and(|(to, _)| to == place),
        "MOVED does not name the other node's link: {moved}"
    );
    Ok(())
}

#[test]
fn a_bus_link_is_renewed_if_its_silent_server_turns_out_to_run_another_release() -> Result<()> {
    let mut nodes = nodes::start(["redis-8.0", "redis-8.0"], None)?;
    nodes[0].meet(&nodes[1])?;
    let changed = &mut nodes[1];
    let all_are = |node: &Node, verdict: &str| {
        let bus = node.links(true)?;
        Ok(!bus.is_empty() && bus.iter().all(|link| link["verdict"] == verdict))
    };
    changed.await_condition("the bus passes unchanged", || all_are(changed, "same"))?;

    // The sidecar must not get an answer from the new server, as if that were busy loading its data.
    let frozen_sidecar = Frozen::new(changed.sidecar.pid())?;
    changed.server.kill9()?;
    changed.server.restart_as(&Store::want("valkey-9.1")?)?;
    let frozen_server = Frozen::new(changed.server.pid())?;
    drop(frozen_sidecar);
    changed.await_condition("a link presumes the last known release", || {
        Ok(changed.sidecar.log_text().contains("can't be queried") && all_are(changed, "same")?)
    })?;
    drop(frozen_server);
    changed.await_condition("the bus is rewritten", || all_are(changed, "rewrite"))
}

/// The commands printed by `segue leave` make the servers connect to each other directly.
#[test]
fn the_nodes_of_a_cluster_leave_their_sidecars() -> Result<()> {
    let mut nodes = nodes::start(["redis-8.0", "redis-8.0"], None)?;
    nodes::join_as_shard(&nodes)?;
    let leave = |node: &Node| -> Result<(bool, String)> {
        let output = node.sidecar.command(&["leave"]).output()?;
        Ok((output.status.success(), String::from_utf8([output.stdout, output.stderr].concat())?))
    };
    for node in &nodes {
        let (has_left, text) = leave(node)?;
        ensure!(!has_left && text.contains("CONFIG SET cluster-announce-bus-port 0"), "{text}");
        for line in text.lines().filter_map(|line| line.strip_prefix("  ")) {
            let mut words = line.split(' ');
            let mut command = redis::cmd(words.next().unwrap_or_default());
            command.arg(words.collect::<Vec<_>>()).exec(&mut node.server.client()?)?;
        }
    }
    for node in &nodes {
        node.await_condition("the sidecar is no longer needed", || Ok(leave(node)?.0))?;
    }
    for node in &mut nodes {
        node.sidecar.stop()?;
    }
    let [master, replica] = &nodes;
    master.write("direct", 100)?;
    ensure!(master.values()? == replica.values()?, "master and replica differ");
    for node in &nodes {
        let listed: String = node.cluster(&["NODES"])?;
        let links = [master.link, replica.link].map(|link| format!(":{link}@"));
        ensure!(!links.iter().any(|link| listed.contains(link)), "a node still knows a sidecar: {listed}");
    }
    Ok(())
}

fn uses_tls(link: &Value) -> bool {
    link["dialer"]["tls"].is_string() && link["listener"]["tls"].is_string()
}

/// Checks that the bus and the replication link of two releases use TLS at both ends.
fn assert_bus_and_links_use_tls(master: &str, replica: &str) -> Result<()> {
    let authority = TestCa::new("the lab")?;
    let keys = [authority.issue("first")?, authority.issue("second")?];
    let nodes = nodes::start([master, replica], Some([&keys[0], &keys[1]]))?;
    nodes::join_as_shard(&nodes)?;
    let [master, replica] = &nodes;
    master.write("sealed", 100)?;
    ensure!(
        master.values()? == replica.values()? && master.values()?.len() == 100,
        "master and replica differ, or not all 100 values are there"
    );

    for node in &nodes {
        node.await_condition("the bus uses TLS", || {
            let bus = node.links(true)?;
            let is_named = |link: &Value| uses_tls(link) && link["dialer"]["peer"] == "peer";
            Ok(!bus.is_empty() && bus.iter().all(is_named))
        })?;
    }
    let links = master.links(false)?;
    let link = links.iter().find(|link| link["verdict"] == "rewrite").context("no rewritten link")?;
    ensure!(uses_tls(link), "the rewritten link does not use TLS at both ends: {links:#?}");
    Ok(())
}

#[test]
fn a_cluster_of_7_0_and_8_0_uses_tls_on_the_bus_and_on_links() -> Result<()> {
    assert_bus_and_links_use_tls("redis-8.0", "redis-7.0")
}

/// Between Redis and Valkey, the sidecar rewrites the pings on the bus as well.
#[test]
fn a_cluster_of_8_0_and_valkey_uses_tls_on_the_bus_and_on_links() -> Result<()> {
    assert_bus_and_links_use_tls("valkey-8.1", "redis-8.0")
}
