//! Lab for Redis Clusters: each server has a host of its own, and the newer ones have a sidecar.

use std::{collections::BTreeSet, fs, time::Duration};

use anyhow::{Context, Result, ensure};
use redis::{Connection, FromRedisValue, Value};
use segue_lab::{
    child::wait_for,
    cluster::{BUS_OFFSET, form_shards},
    netns::{Host, Network},
    server::Server,
    sidecar::{Config, Sidecar},
    stores::Store,
};

use super::client::{self, Client};
use crate::lab::{self, STORE_PORT, STORE_USER};

/// Timeout for a cluster to settle. The cluster's own timeouts are several seconds, and a busy machine adds to that.
pub const SETTLE_TIME_MAX: Duration = Duration::from_secs(120);
/// A node timeout long enough that slow replies on a busy machine don't get a node marked as failed.
pub const LONG_NODE_TIMEOUT_MS: u32 = 30_000;

pub struct Plan<'a> {
    /// Releases of the masters, which share the slots.
    pub masters: &'a [&'a str],
    /// Releases of the replicas. Each replicates from the master at the same index.
    pub replicas: &'a [&'a str],
    /// Releases whose nodes have a sidecar each.
    pub sidecars_on: &'a [&'a str],
    pub mode: &'a str,
    pub bus: bool,
    /// Whether Valkey announces its client-facing addresses on the bus.
    pub announce: bool,
    pub node_timeout_ms: u32,
}

/// A running cluster. The field order ensures that processes are stopped before their hosts are removed.
pub struct Cluster {
    pub nodes: Vec<Node>,
    /// The host on which clients run.
    pub outside: Host,
    _network: Network,
}

pub struct Node {
    pub sidecar: Option<Sidecar>,
    pub server: Server,
    pub host: Host,
    pub id: String,
}

impl Node {
    pub fn address(&self) -> String {
        format!("{}:{STORE_PORT}", self.host.ipv4())
    }

    pub fn client(&self) -> Result<Connection> {
        self.host.enter(|| self.server.client())
    }

    pub fn cluster<T: FromRedisValue>(&self, arguments: &[&str]) -> Result<T> {
        let mut command = redis::cmd("CLUSTER");
        let answer = command.arg(arguments).query(&mut self.client()?);
        answer.with_context(|| format!("CLUSTER {arguments:?} at {}", self.address()))
    }

    pub fn role(&self) -> Result<String> {
        let info = self.host.enter(|| self.server.info("replication"))?;
        Ok(info.get("role").unwrap_or_default().to_owned())
    }

    fn info_has(&self, section: &str, field: &str, value: &str) -> Result<bool> {
        let info: String = redis::cmd(section).arg(field).query(&mut self.client()?)?;
        Ok(info.contains(value))
    }
}

impl Cluster {
    /// Starts all nodes, and waits until the cluster serves all slots.
    pub fn start(plan: &Plan<'_>) -> Result<Self> {
        let stores: Vec<&str> = plan.masters.iter().chain(plan.replicas).copied().collect();
        let network = lab::network(u8::try_from(stores.len() + 1)?)?;
        let hosts = network.hosts.clone();
        let (outside, hosts) = hosts.split_last().context("a network without hosts")?;
        let mut nodes = Vec::new();
        for (host, store) in hosts.iter().zip(&stores) {
            let own = host.ipv4();
            let node_timeout_ms = plan.node_timeout_ms.to_string();
            let mut arguments = vec!["--cluster-enabled", "yes", "--cluster-node-timeout", &node_timeout_ms];
            arguments.extend(["--repl-ping-replica-period", "1"]);
            if plan.announce && store.starts_with("valkey") {
                arguments.extend(["--cluster-announce-client-ipv4", &own]);
            }
            let server = lab::store_with(host, store, Some(STORE_USER), &arguments)?;
            let has_sidecar = plan.sidecars_on.contains(store);
            let sidecar = has_sidecar.then(|| lab::sidecar(host, &config(host, hosts, plan))).transpose()?;
            let mut node = Node { sidecar, server, host: host.clone(), id: String::new() };
            node.id = node.cluster(&["MYID"])?;
            nodes.push(node);
        }
        let cluster = Self { nodes, outside: outside.clone(), _network: network };
        let server =
            |node: &Node| Ok((node.client()?, node.host.address(STORE_PORT), STORE_PORT + BUS_OFFSET));
        let servers = cluster.nodes.iter().map(server).collect::<Result<_>>()?;
        form_shards(servers, plan.masters.len()).with_context(|| cluster.logs())?;
        cluster.await_ok()?;
        Ok(cluster)
    }

    pub fn set_node_timeout(&self, milliseconds: u32) -> Result<()> {
        for node in &self.nodes {
            let mut set = redis::cmd("CONFIG");
            set.arg("SET").arg("cluster-node-timeout").arg(milliseconds).exec(&mut node.client()?)?;
        }
        Ok(())
    }

    /// Waits until every node reports `cluster_state:ok` and every replica is linked.
    pub fn await_ok(&self) -> Result<()> {
        self.await_all("the state is ok and replicas are linked", |node| {
            let replication = node.host.enter(|| node.server.info("replication"))?;
            let linked = replication.get("master_link_status").is_none_or(|status| status == "up");
            Ok(linked && node.info_has("CLUSTER", "INFO", "cluster_state:ok")?)
        })
    }

    pub fn await_all(&self, what: &str, is_so: impl Fn(&Node) -> Result<bool>) -> Result<()> {
        for node in &self.nodes {
            // On a busy machine, a server may not answer in time.
            let mut last = Ok(false);
            let so = wait_for(SETTLE_TIME_MAX, || {
                last = is_so(node);
                Ok(matches!(last, Ok(true)).then_some(()))
            })?;
            so.with_context(|| {
                let at = node.address();
                format!("timed out at {at} waiting until {what} ({last:?})\n{}", self.logs())
            })?;
        }
        Ok(())
    }

    /// Returns a client on a host that runs no node.
    pub fn client(&self) -> Client {
        Client::new(&self.outside, self.nodes.iter().map(Node::address).collect())
    }

    pub fn assert_addresses(&self) -> Result<()> {
        let found = wait_for(SETTLE_TIME_MAX, || Ok(self.check_addresses().ok()))?;
        found.map_or_else(|| self.check_addresses(), Ok).with_context(|| self.logs())
    }

    /// Checks that every node reports the real addresses of all nodes, and gives remote and local clients the same replies.
    pub fn check_addresses(&self) -> Result<()> {
        let ids: BTreeSet<&str> = self.nodes.iter().map(|node| &*node.id).collect();
        let hosts: BTreeSet<String> = self.nodes.iter().map(|node| node.host.ipv4()).collect();
        let addresses: BTreeSet<String> = self.nodes.iter().map(Node::address).collect();
        for node in &self.nodes {
            let text = node.nodes_text()?;
            for line in text.lines() {
                let place = line.split(' ').nth(1).unwrap_or_default();
                let address = place.split(['@', ',']).next().unwrap_or_default();
                ensure!(addresses.contains(address), "{} names {address}:\n{text}", node.address());
            }
            let mut outside = client::connect(&self.outside, &node.address())?;
            let inside = &mut node.client()?;
            let ask = |at: &mut Connection, what| redis::cmd("CLUSTER").arg(what).query::<Value>(at);
            let slots = ask(inside, "SLOTS")?;
            ensure!(
                ask(&mut outside, "SLOTS")? == slots,
                "{} answers CLUSTER SLOTS differently on another host",
                node.address()
            );
            let named = strings(&slots);
            let not_its = named.iter().find(|text| text.len() == 40 && !ids.contains(text.as_str()));
            ensure!(not_its.is_none(), "CLUSTER SLOTS has {not_its:?}: {named:?}");
            // CLUSTER SHARDS does not exist before 7.0.
            let shards = ask(inside, "SHARDS").map(|shards| strings(&shards)).unwrap_or_default();
            for place in shards.windows(2).filter(|pair| ["ip", "endpoint"].contains(&&*pair[0])) {
                let known = hosts.contains(&place[1]);
                ensure!(known, "CLUSTER SHARDS has {place:?}: {shards:?}");
            }
        }
        Ok(())
    }

    pub fn logs(&self) -> String {
        let logs = self.nodes.iter().map(|node| {
            let sidecar = node.sidecar.as_ref().map(|sidecar| lab::tail(&sidecar.log_text()));
            // Without the connections, which are logged at the level `-`.
            let text = node.server.log_text();
            let events: Vec<&str> = text.lines().filter(|line| !line.contains(" - ")).collect();
            let (store, nodes) = (lab::tail(&events.join("\n")), node.nodes_text().unwrap_or_default());
            format!(
                "== {}\n{nodes}\nstore:\n{store}\nsidecar:\n{}",
                node.address(),
                sidecar.unwrap_or_default()
            )
        });
        logs.collect::<Vec<_>>().join("\n")
    }
}

impl Node {
    /// Restarts the server.
    pub fn restart(&mut self) -> Result<()> {
        let Self { server, host, .. } = self;
        host.clone().enter(|| server.restart())
    }

    /// Replaces the server with another release. It keeps its node ID and cluster config, and syncs the data from its master.
    pub fn change_release(&mut self, release: &str) -> Result<()> {
        let Self { server, host, .. } = self;
        server.stop()?;
        let snapshot = server.folder().join("dump.rdb");
        if snapshot.exists() {
            fs::remove_file(snapshot)?;
        }
        host.clone().enter(|| server.restart_as(&Store::want(release)?))
    }

    /// Returns the node's current cluster epoch.
    pub fn epoch(&self) -> Result<u64> {
        let info: String = self.cluster(&["INFO"])?;
        let epoch = info.lines().find_map(|line| line.strip_prefix("cluster_current_epoch:"));
        Ok(epoch.context("CLUSTER INFO has no epoch")?.trim().parse()?)
    }

    pub fn nodes_text(&self) -> Result<String> {
        // Without Segue, Valkey lists the random secret of a Redis 8 node as its address.
        let listed: Vec<u8> = redis::cmd("CLUSTER").arg("NODES").query(&mut self.client()?)?;
        Ok(String::from_utf8_lossy(&listed).into_owned())
    }
}

/// Returns all strings in a reply, in order.
fn strings(answer: &Value) -> Vec<String> {
    match answer {
        Value::Array(parts) => parts.iter().flat_map(strings).collect(),
        Value::BulkString(text) => vec![String::from_utf8_lossy(text).into_owned()],
        _ => Vec::new(),
    }
}

fn config(host: &Host, hosts: &[Host], Plan { mode, bus, .. }: &Plan<'_>) -> String {
    let mut config = Config::node(&lab::node_id(host), Host::LOOPBACK.address(STORE_PORT));
    for peer in hosts.iter().filter(|peer| peer.ipv4() != host.ipv4()) {
        config = config.peer(&lab::node_id(peer), peer.address(STORE_PORT));
    }
    lab::intercepting(config, mode, "open").lines(format!("bus = {bus}")).0 + lab::LISTENERS
}
