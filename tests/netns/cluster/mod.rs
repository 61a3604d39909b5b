//! Tests mixed-release Redis Clusters: the bus, slot migration, master crashes, manual failovers and server replacement.

mod client;
mod keys;
mod lab;
mod late_pings;
mod releases;
mod roles;
mod writers;

use anyhow::{Context, Result, ensure};
use redis::Connection;
use segue_lab::child::wait_for;

use crate::lab::STORE_PORT;
use client::Load;
use keys::Keys;
use lab::{Cluster, LONG_NODE_TIMEOUT_MS, Node, Plan, SETTLE_TIME_MAX};

const SLOTS_MOVED: u32 = 1000;
/// A node timeout short enough that a killed node is quickly marked as failed.
const SHORT_NODE_TIMEOUT_MS: u32 = 4000;

/// Checks a cluster of six nodes while slots move and a master crashes. Half of the nodes are newer and have a
/// sidecar; each is paired with an older one, as its master or replica.
fn assert_serves_throughout(older: &str, newer: &str, mode: &str) -> Result<()> {
    let plan = Plan {
        masters: &[older, newer, older],
        replicas: &[newer, older, newer],
        sidecars_on: &[newer],
        mode,
        bus: true,
        announce: false,
        node_timeout_ms: LONG_NODE_TIMEOUT_MS,
    };
    let mut cluster = Cluster::start(&plan)?;
    cluster.assert_addresses()?;
    let mut client = cluster.client();
    let keys = Keys::write(&mut client)?;
    let load = Load::start(cluster.client());

    let [old, new] = [&cluster.nodes[0], &cluster.nodes[1]];
    let there = reshard(old, new, 0..SLOTS_MOVED).with_context(|| cluster.logs())?;
    keys.assert_unchanged(&mut client)?;
    let back = reshard(new, old, 0..SLOTS_MOVED).with_context(|| cluster.logs())?;
    keys.assert_unchanged(&mut client)?;
    ensure!(there > 100 && back > 100, "only {there} keys were moved there, and {back} back");
    let sidecar = new.sidecar.as_ref().context("the newer node has no sidecar")?;
    let rewritten = new.host.enter(|| sidecar.metric("segue_messages_translated_total{rule=\"migrate\"}"))?;
    ensure!(rewritten > Some(50.0), "{rewritten:?} payloads were rewritten");
    cluster.await_ok()?;

    // The newer master dies, its older replica takes over, and the dead one comes back as a replica.
    cluster.set_node_timeout(SHORT_NODE_TIMEOUT_MS)?;
    cluster.nodes[1].server.kill9()?;
    let successor = &cluster.nodes[4];
    wait_for(SETTLE_TIME_MAX, || Ok((successor.role()? == "master").then_some(())))?
        .with_context(|| format!("no replica takes over\n{}", successor.server.log_text()))?;
    cluster.nodes[1].restart()?;
    let back = &cluster.nodes[1];
    wait_for(SETTLE_TIME_MAX, || Ok((back.role()? == "slave").then_some(())))?
        .with_context(|| format!("the old master does not follow the new one\n{}", cluster.logs()))?;
    cluster.await_ok()?;

    let written = load.stop().with_context(|| cluster.logs())?;
    ensure!(written.confirmed.len() > 100, "hardly any load: {} writes", written.count);
    keys.assert_unchanged(&mut client)?;
    written.assert_nothing_lost(&mut client)?;
    cluster.assert_addresses()
}

#[test]
fn a_cluster_of_6_0_and_8_0_serves_while_slots_move_and_a_master_crashes() -> Result<()> {
    assert_serves_throughout("redis-6.0", "redis-8.0", "redirect")
}

#[test]
fn a_cluster_of_7_0_and_valkey_serves_while_slots_move_and_a_master_crashes() -> Result<()> {
    assert_serves_throughout("redis-7.0", "valkey-9.1", "tproxy")
}

/// Redis 8 sends its peers a secret, which Valkey reads as an address. Valkey sends an address, and Redis 8 rejects
/// every message that contains it.
#[test]
fn a_cluster_of_8_0_and_valkey_understands_the_bus_only_with_segue() -> Result<()> {
    let plan = |bus| Plan {
        masters: &["redis-8.0", "valkey-9.1", "redis-8.0"],
        replicas: &[],
        sidecars_on: &["valkey-9.1"],
        mode: "redirect",
        bus,
        announce: bus,
        node_timeout_ms: SHORT_NODE_TIMEOUT_MS,
    };
    let alone = Cluster::start(&plan(false))?;
    let names_a_secret = || {
        let error = alone.check_addresses().err().map(|error| error.to_string());
        Ok(error.filter(|error| error.starts_with(&format!("{} names ", alone.nodes[1].address()))))
    };
    wait_for(SETTLE_TIME_MAX, names_a_secret)?
        .context("without Segue, Valkey must name a wrong address for a Redis node")?;
    drop(alone);

    let cluster = Cluster::start(&plan(true))?;
    let valkey = &cluster.nodes[1];
    let sidecar = valkey.sidecar.as_ref().context("Valkey has no sidecar")?;
    let left_out = || -> Result<Option<()>> {
        let count = valkey
            .host
            .enter(|| sidecar.metric("segue_messages_translated_total{rule=\"bus-extension\"}"))?;
        Ok((count > Some(50.0)).then_some(()))
    };
    // By then, a node whose messages are not understood would have been declared dead.
    wait_for(SETTLE_TIME_MAX, left_out)?.with_context(|| cluster.logs())?;
    cluster.await_ok()?;
    cluster.assert_addresses()?;
    let secret = |node: &Node| -> Result<redis::Value> {
        Ok(redis::cmd("DEBUG").arg("INTERNAL_SECRET").query(&mut node.client()?)?)
    };
    let is_shared = || Ok((secret(&cluster.nodes[0])? == secret(&cluster.nodes[2])?).then_some(()));
    wait_for(SETTLE_TIME_MAX, is_shared)?.context("Redis' own secret is not shared")?;
    Keys::write(&mut cluster.client())?.assert_unchanged(&mut cluster.client())?;
    let links = || crate::lab::links(&valkey.host, sidecar);
    // There is a link in each direction with each of the two peers.
    let on_the_bus = || {
        let links = links()?;
        let bus: Vec<_> = links.iter().filter(|link| link["bus"] == true).collect();
        Ok((bus.len() == 4 && bus.iter().all(|link| link["verdict"] == "rewrite")).then_some(()))
    };
    wait_for(SETTLE_TIME_MAX, on_the_bus)?.with_context(|| format!("{:#?}", links()))
}

/// Migrates slots as `redis-cli --cluster reshard` does, and returns the number of keys in them.
fn reshard(from: &Node, to: &Node, slots: std::ops::Range<u32>) -> Result<usize> {
    let (mut source, mut target) = (from.client()?, to.client()?);
    let set_slot = |at: &mut Connection, slot: u32, words: [&str; 2]| {
        redis::cmd("CLUSTER").arg("SETSLOT").arg(slot).arg(&words).exec(at)
    };
    let mut moved = 0;
    for slot in slots {
        set_slot(&mut target, slot, ["IMPORTING", &from.id])?;
        set_slot(&mut source, slot, ["MIGRATING", &to.id])?;
        loop {
            let keys: Vec<String> =
                redis::cmd("CLUSTER").arg("GETKEYSINSLOT").arg(slot).arg(100).query(&mut source)?;
            if keys.is_empty() {
                break;
            }
            moved += keys.len();
            let mut migrate = redis::cmd("MIGRATE");
            migrate.arg(to.host.ipv4()).arg(STORE_PORT).arg("").arg(0).arg(20_000).arg("KEYS").arg(&keys);
            migrate.exec(&mut source).with_context(|| format!("MIGRATE of {keys:?}"))?;
        }
        set_slot(&mut target, slot, ["NODE", &to.id])?;
        set_slot(&mut source, slot, ["NODE", &to.id])?;
    }
    Ok(moved)
}
