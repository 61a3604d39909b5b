//! `cargo demo --cluster`: the same for a Redis Cluster of three masters with a replica each.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use redis::{FromRedisValue, cmd};
use segue_lab::child::wait_for;
use segue_lab::client::{self, Info};
use segue_lab::port;
use segue_lab::shard_writes::Writers;
use segue_lab::sidecar::Sidecar;

use crate::cluster::{self, RunningHost};
use crate::host::Host;
use crate::operator::Operator;
use crate::{Outcome, fetch, show};

const FROM: &str = "redis-7.0";
const TO: &str = "redis-8.0";
const SHARDS: usize = 3;
const NODES: usize = 2 * SHARDS;
const SLOTS: usize = 16_384;
/// Time limit for the nodes to find each other, and for the replicas to follow their masters through the sidecars.
const JOIN_TIME_MAX: Duration = Duration::from_secs(40);
/// Number of ports of a sidecar. The first accepts connections to the store, the last those to its bus.
const SIDECAR_PORTS: u16 = 5;

/// A node: its store, with the port of its bus, and the ports of its sidecar for both.
struct Node {
    host: RunningHost,
    store: u16,
    bus: u16,
    link: u16,
    bus_link: u16,
}

pub fn run(binary: &Path, soak: Duration) -> Result<Outcome> {
    show("fetching Redis 7.0 and 8.0");
    let [old, new] = fetch([FROM, TO])?;
    let started = Instant::now();
    show(&format!("six nodes with {}: three shards, each with a replica", old.name()));
    let folder = tempfile::Builder::new().prefix("segue-demo-").tempdir()?;
    let first_port = port::free_row(SIDECAR_PORTS * NODES as u16)?;
    let mut stores: [u16; NODES] = port::free_ports()?;
    // `segue init` names the nodes in this order.
    stores.sort_unstable();
    let links = (first_port..).step_by(usize::from(SIDECAR_PORTS));
    let nodes = stores.into_iter().zip(links).enumerate().map(|(at, (store, link))| {
        let host = Host::create(folder.path().join(cluster::id(at)), store, &[(FROM, &old), (TO, &new)])?;
        Node::start(host, store, link)
    });
    let nodes = nodes.collect::<Result<Vec<_>>>()?;
    join(&nodes)?;

    let first = nodes.first().context("no node")?;
    let written = folder.path().join("sidecars");
    cluster::init(binary, first.store, first_port, folder.path(), &written, &["start"])?;
    let sidecars = (0..NODES).map(|at| Sidecar::start_from(binary, &written.join(cluster::id(at))));
    let sidecars = sidecars.collect::<Result<Vec<_>>>()?;
    nodes.iter().try_for_each(Node::announce_sidecar)?;
    let linked = wait_for(JOIN_TIME_MAX, || {
        let replicas = nodes.iter().skip(SHARDS).map(|replica| replica.follows_a_link(&nodes));
        Ok((!replicas.collect::<Result<Vec<_>>>()?.contains(&false)).then_some(()))
    })?;
    linked.context("the replicas do not follow their masters through the sidecars")?;
    let operator = Operator::at(binary, sidecars.first().context("no sidecar")?, NODES);
    operator.wait_for_release(FROM)?;

    let stores: Vec<SocketAddr> = nodes.iter().map(|node| (Ipv4Addr::LOCALHOST, node.store).into()).collect();
    let writers = Writers::start(stores);
    let (batch, soak) = (SHARDS.to_string(), format!("{}s", soak.as_secs()));
    operator.run_and_show(&["plan", "--to", TO, "--batch", &batch])?;
    let start = ["start", "--to", TO, "--batch", &batch, "--soak", &soak];
    for (words, phase, version) in [
        (&start[..], "upgraded", "8.0."),
        (&["rollback"], "rolled-back", "7.0."),
        (&start, "upgraded", "8.0."),
        (&["finalize"], "done", "8.0."),
    ] {
        operator.run_and_show(words)?;
        operator.wait_for_phase(phase, &writers)?;
        check_versions(&nodes, version)?;
        if phase == "rolled-back" {
            operator.wait_for_release(FROM)?;
        }
    }
    let acknowledged = usize::try_from(writers.acknowledged()).unwrap_or(usize::MAX);
    let longest_pause = writers.assert_nothing_lost()?;
    show(&format!("finished in {:.0} s", started.elapsed().as_secs_f64()));
    Ok(Outcome { acknowledged, lost: 0, longest_pause, differences: None })
}

/// Makes a cluster of the stores. The first three are masters.
fn join(nodes: &[Node]) -> Result<()> {
    let first = nodes.first().context("no node")?;
    let mut ids: Vec<String> = Vec::new();
    for (at, node) in nodes.iter().enumerate() {
        ids.push(node.cluster(&["MYID"])?);
        node.cluster::<()>(&["SET-CONFIG-EPOCH", &(at + 1).to_string()])?;
        if at < SHARDS {
            let (from, to) = (at * SLOTS / SHARDS, (at + 1) * SLOTS / SHARDS - 1);
            node.cluster::<()>(&["ADDSLOTSRANGE", &from.to_string(), &to.to_string()])?;
        }
        if at > 0 {
            node.cluster::<()>(&["MEET", "127.0.0.1", &first.store.to_string(), &first.bus.to_string()])?;
        }
    }
    for (replica, master) in nodes.iter().skip(SHARDS).zip(&ids) {
        let follows = wait_for(JOIN_TIME_MAX, || Ok(replica.cluster::<()>(&["REPLICATE", master]).ok()))?;
        follows.context("the nodes do not find each other")?;
    }
    let knows_all = format!("cluster_known_nodes:{NODES}\r\n");
    let is_ready = |node: &Node| {
        let info = node.cluster::<String>(&["INFO"]);
        info.is_ok_and(|info| info.contains("cluster_state:ok") && info.contains(&knows_all))
    };
    let ready = wait_for(JOIN_TIME_MAX, || Ok(nodes.iter().all(is_ready).then_some(())))?;
    ready.context("the cluster does not serve all slots")
}

fn check_versions(nodes: &[Node], version: &str) -> Result<()> {
    for node in nodes {
        let info = Info::ask(&mut client::connect(node.store)?, "server")?;
        let found = info.get("redis_version").unwrap_or_default();
        ensure!(found.starts_with(version), "the store on port {} runs {found}, not {version}x", node.store);
    }
    Ok(())
}

impl Node {
    fn start(host: Host, store: u16, link: u16) -> Result<Self> {
        let bus = port::free()?;
        let node = Self { host: RunningHost(host), store, bus, link, bus_link: link + SIDECAR_PORTS - 1 };
        node.host.0.set_options(&node.options())?;
        node.host.0.start(None)?;
        Ok(node)
    }

    fn options(&self) -> String {
        format!(
            "--cluster-enabled yes --cluster-port {} --cluster-announce-ip 127.0.0.1 --cluster-node-timeout 5000",
            self.bus
        )
    }

    /// Lets replicas, clients and other nodes reach the store through its sidecar, also after its next start.
    fn announce_sidecar(&self) -> Result<()> {
        let (mut store, mut options) = (client::connect(self.store)?, self.options());
        for (name, port) in
            [("cluster-announce-port", self.link), ("cluster-announce-bus-port", self.bus_link)]
        {
            cmd("CONFIG").arg(&["SET", name]).arg(port).exec(&mut store)?;
            options += &format!(" --{name} {port}");
        }
        self.host.0.set_options(&options)
    }

    /// Tells whether this replica is linked with its master through a sidecar.
    fn follows_a_link(&self, nodes: &[Self]) -> Result<bool> {
        let info = Info::ask(&mut client::connect(self.store)?, "replication")?;
        let master = info.get("master_port").unwrap_or_default();
        let is_link = nodes.iter().any(|node| node.link.to_string() == master);
        Ok(is_link && info.get("master_link_status") == Some("up"))
    }

    fn cluster<T: FromRedisValue>(&self, words: &[&str]) -> Result<T> {
        let answer = cmd("CLUSTER").arg(words).query(&mut client::connect(self.store)?);
        answer.with_context(|| format!("CLUSTER {words:?}"))
    }
}
