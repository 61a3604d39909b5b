//! Tests `CLUSTER FAILOVER` in both directions between servers of different releases.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use segue_lab::child::wait_for;

use super::{
    lab::{Cluster, Plan, SETTLE_TIME_MAX},
    writers::Writers,
};

/// Interval between handover attempts. Servers give up after 5 s, which may be too short on a busy machine.
const RETRY_PERIOD: Duration = Duration::from_secs(10);
/// A node timeout long enough to cover a restart. A server waits four times as long before it takes part in another election.
pub const NODE_TIMEOUT_MS: u32 = 10_000;
/// Maximum replica lag, in bytes, before a handover.
const LAG_BYTES_MAX: u64 = 20_000;

impl Cluster {
    /// Promotes a replica with a plain `CLUSTER FAILOVER`, and returns how long that took.
    pub fn hand_over_to(&self, index: usize) -> Result<Duration> {
        let node = &self.nodes[index];
        let begun = Instant::now();
        while begun.elapsed() < SETTLE_TIME_MAX {
            node.cluster::<()>(&["FAILOVER"])?;
            if wait_for(RETRY_PERIOD, || Ok((node.role()? == "master").then_some(())))?.is_some() {
                return Ok(begun.elapsed());
            }
        }
        bail!("{} does not take over\n{}", node.address(), self.logs())
    }

    /// Waits until all nodes agree on the topology, no node is marked as failed, and every replica has nearly caught up.
    pub fn await_settled(&self) -> Result<()> {
        self.await_ok()?;
        self.await_all("every ping is answered, and no node is called failed", |node| {
            let nodes = node.nodes_text()?;
            let is_answered = |line: &str| line.split(' ').nth(4) == Some("0");
            let has_trouble = ["fail", "handshake", "disconnected"].iter().any(|flag| nodes.contains(flag));
            Ok(!has_trouble && nodes.lines().all(is_answered))
        })?;
        let epoch = || self.nodes.iter().map(|node| node.epoch()).collect::<Result<Vec<_>>>();
        wait_for(SETTLE_TIME_MAX, || Ok(epoch()?.windows(2).all(|pair| pair[0] == pair[1]).then_some(())))?
            .with_context(|| format!("the nodes don't agree on an epoch\n{}", self.logs()))?;
        self.await_all("the replicas have nearly everything", |node| {
            let info = node.host.enter(|| node.server.info("replication"))?;
            if info.get("role") != Some("master") {
                return Ok(true);
            }
            let written = info.number("master_repl_offset")?;
            let replica = info.get("slave0").unwrap_or_default();
            let acknowledged =
                replica.split(',').find_map(|field| field.strip_prefix("offset=")?.parse::<u64>().ok());
            let lag = acknowledged.map(|acknowledged| written.saturating_sub(acknowledged));
            Ok(replica.contains("state=online") && lag.is_some_and(|lag| lag < LAG_BYTES_MAX))
        })
    }
}

/// Starts a shard whose master and replica run different releases.
fn start(master: &str, replica: &str, sidecars_on: &[&str], mode: &str) -> Result<Cluster> {
    Cluster::start(&Plan {
        masters: &[master],
        replicas: &[replica],
        sidecars_on,
        mode,
        bus: true,
        announce: false,
        node_timeout_ms: NODE_TIMEOUT_MS,
    })
}

/// Fails over and back while clients write. Each server is promoted only once, because a server would count stale votes if its
/// previous election was less than four node timeouts ago.
fn assert_role_moves(older: &str, newer: &str, sidecars_on: &[&str], mode: &str) -> Result<()> {
    let cluster = start(older, newer, sidecars_on, mode)?;
    let writers = Writers::start(&cluster);
    for (to, release) in [(1, newer), (0, older)] {
        cluster.await_settled()?;
        writers.take_longest_pause();
        let took = cluster.hand_over_to(to)?;
        cluster.await_settled()?;
        let pause = writers.take_longest_pause();
        println!("{release} took over in {took:?}, writes paused for {pause:?}");
    }
    let count = writers.stop(&cluster)?;
    ensure!(count > 100, "hardly any load: {count} writes");
    Ok(())
}

#[test]
fn roles_move_between_6_0_and_8_0_with_a_sidecar_at_the_newer_store() -> Result<()> {
    assert_role_moves("redis-6.0", "redis-8.0", &["redis-8.0"], "redirect")
}

#[test]
fn roles_move_between_6_0_and_8_0_with_a_sidecar_at_the_older_store() -> Result<()> {
    assert_role_moves("redis-6.0", "redis-8.0", &["redis-6.0"], "tproxy")
}

#[test]
fn roles_move_between_6_0_and_valkey_with_sidecars_at_both_stores() -> Result<()> {
    assert_role_moves("redis-6.0", "valkey-8.1", &["redis-6.0", "valkey-8.1"], "redirect")
}

/// The last thing that an idle master sends is a `PING`. A replica with shifted offsets gets a blank line instead, which doesn't
/// advance its offset.
#[test]
fn a_6_0_takes_over_from_an_idle_8_0() -> Result<()> {
    let cluster = start("redis-8.0", "redis-6.0", &["redis-8.0"], "redirect")?;
    let master = &cluster.nodes[0];
    cluster.client().with("key", |at| redis::cmd("SET").arg("key").arg(1).arg("EX").arg(10_000).exec(at))?;
    cluster.await_settled()?;
    let offset = || master.host.enter(|| master.server.info("replication")?.number("master_repl_offset"));
    let before = offset()?;
    wait_for(SETTLE_TIME_MAX, || Ok((offset()? > before).then_some(())))?
        .context("the master sends no PING")?;
    let sidecar = master.sidecar.as_ref().context("the master has no sidecar")?;
    let links = crate::lab::links(&master.host, sidecar)?;
    let is_shifted = links.iter().any(|link| link["offset_shift_bytes"].as_i64() > Some(0));
    ensure!(is_shifted, "no link has shifted offsets: {links:#?}");
    cluster.hand_over_to(1).map(drop)
}
