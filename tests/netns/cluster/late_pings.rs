//! Tests a ping that is overtaken by a newer ping from the same sender on its other link.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{child::wait_for, netns::Host};

use super::{
    lab::{Cluster, Plan, SETTLE_TIME_MAX},
    roles::NODE_TIMEOUT_MS,
};
use crate::lab::STORE_PORT;

const BUS_PORT: u16 = STORE_PORT + 10_000;
const HEADER_BYTES: usize = 2256;
/// How long a server may go without replying before it is considered hung.
const STOPPED_TIME: Duration = Duration::from_secs(3);

/// Sends a bus ping to the server on this host, and returns the reply.
fn pong_of(host: &Host, time_max: Duration) -> Result<Vec<u8>> {
    let mut ping = b"RCmb\0\0\x08\xd0\0\x01".to_vec();
    ping.resize(HEADER_BYTES, 0);
    let mut link = send(host, "127.0.0.1", &ping)?;
    link.set_read_timeout(Some(time_max))?;
    let mut pong = vec![0; HEADER_BYTES];
    link.read_exact(&mut pong)?;
    pong.resize(u32::from_be_bytes(pong[4..8].try_into()?).try_into()?, 0);
    link.read_exact(&mut pong[HEADER_BYTES..])?;
    Ok(pong)
}

fn send(from: &Host, to: &str, message: &[u8]) -> Result<TcpStream> {
    let mut link = from.enter(|| Ok(TcpStream::connect((to, BUS_PORT))?))?;
    link.write_all(message)?;
    Ok(link)
}

/// The late message claims that the new master is a replica of the old one, which by then replicates from the new master. Redis 8.0
/// would loop forever looking for the master of the two.
#[test]
fn a_late_ping_of_6_0_does_not_stop_8_0() -> Result<()> {
    let cluster = Cluster::start(&Plan {
        masters: &["redis-8.0"],
        replicas: &["redis-6.0"],
        sidecars_on: &["redis-8.0"],
        mode: "redirect",
        bus: true,
        announce: false,
        node_timeout_ms: NODE_TIMEOUT_MS,
    })?;
    let [old, new] = [&cluster.nodes[0], &cluster.nodes[1]];
    cluster.await_settled()?;
    let late = pong_of(&new.host, SETTLE_TIME_MAX)?;
    cluster.hand_over_to(1)?;
    wait_for(SETTLE_TIME_MAX, || Ok((old.role()? == "slave").then_some(())))?
        .with_context(|| cluster.logs())?;

    let _link = send(&new.host, &old.host.ipv4(), &late)?;
    let sidecar = old.sidecar.as_ref().context("the newer server has no sidecar")?;
    let renewed = || old.host.enter(|| sidecar.metric("segue_messages_translated_total{rule=\"bus-role\"}"));
    wait_for(SETTLE_TIME_MAX, renewed)?.with_context(|| cluster.logs())?;
    cluster.await_settled()?;
    let nodes = old.nodes_text()?;
    let is_master = |line: &str| line.starts_with(&new.id) && line.contains(" master ");
    ensure!(nodes.lines().any(is_master), "the late ping was believed:\n{nodes}");

    let _link = send(&old.host, "127.0.0.1", &late)?;
    wait_for(SETTLE_TIME_MAX, || Ok(pong_of(&old.host, STOPPED_TIME).err()))?
        .context("the same message must stop the server if it comes past the sidecar")?;
    Ok(())
}
