//! Helpers for tests with two nodes of a Redis Cluster on explicit links. Each node has a sidecar and announces its
//! links.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    cluster::BUS_OFFSET,
    command, port,
    server::{Options, Server},
    sidecar::{Config, Sidecar},
    stores::Store,
    test_ca::Certificate,
};

use crate::cluster::WAIT_MS;

pub const SETTLE_TIME_MAX: Duration = Duration::from_secs(180);

pub struct Node {
    pub server: Server,
    pub sidecar: Sidecar,
    pub link: u16,
    link_bus: u16,
}

struct Ports {
    /// Port for other servers, with or without TLS.
    store: u16,
    link: u16,
    link_bus: u16,
}

impl Ports {
    fn free() -> Result<Self> {
        let [link, link_bus] = port::free_ports()?;
        Ok(Self { store: port::free_with_one_above(BUS_OFFSET)?, link, link_bus })
    }
}

/// Starts two nodes. With `keys`, the servers, links and bus use TLS, and only the tests use the servers' plaintext ports.
pub fn start(releases: [&str; 2], keys: Option<[&Certificate; 2]>) -> Result<[Node; 2]> {
    start_with(releases, [&[]; 2], keys)
}

/// Like [`start`], with extra arguments for each server.
pub fn start_with(
    releases: [&str; 2],
    arguments: [&[&str]; 2],
    keys: Option<[&Certificate; 2]>,
) -> Result<[Node; 2]> {
    let ports = [Ports::free()?, Ports::free()?];
    let node = |at: usize| {
        start_node((releases[at], arguments[at]), &ports[at], &ports[1 - at], keys.map(|keys| keys[at]))
            .with_context(|| format!("node {at}"))
    };
    Ok([node(0)?, node(1)?])
}

fn start_node(
    (release, more): (&str, &[&str]),
    own: &Ports,
    peer: &Ports,
    keys: Option<&Certificate>,
) -> Result<Node> {
    let [store, link, link_bus] = [own.store, own.link, own.link_bus].map(|port| port.to_string());
    let files = keys.map(Certificate::store_arguments).unwrap_or_default();
    let announced = if keys.is_some() { "--cluster-announce-tls-port" } else { "--cluster-announce-port" };
    let mut arguments = vec!["--cluster-enabled", "yes", "--cluster-node-timeout", "5000"];
    arguments.extend([announced, &link, "--cluster-announce-bus-port", &link_bus]);
    arguments.extend(["--replica-announce-port", &link]);
    arguments.extend(more);
    if keys.is_some() {
        arguments.extend(["--tls-port", &store, "--tls-replication", "yes", "--tls-cluster", "yes"]);
        arguments.extend(files.iter().map(String::as_str));
    }
    let port = if keys.is_some() { Ports::free()?.store } else { own.store };
    let options = Options { port: Some(port), ..Options::new().arguments(&arguments) };
    let server = Server::start(&Store::want(release)?, options)?;
    let config =
        Config::node("own", format!("127.0.0.1:{store}")).peer("peer", format!("127.0.0.1:{}", peer.link));
    let config = config.lines(format!("bus_port = {}", peer.link_bus)).link(own.link, "store");
    let config = config.link(own.link_bus, "store").lines("bus = true");
    let sidecar = config.lines(keys.map(Certificate::sidecar_table).unwrap_or_default()).start()?;
    Ok(Node { server, sidecar, link: own.link, link_bus: own.link_bus })
}

impl Node {
    pub fn cluster<T: redis::FromRedisValue>(&self, words: &[&str]) -> Result<T> {
        Ok(redis::cmd("CLUSTER").arg(words).query(&mut self.server.client()?)?)
    }

    pub fn add_slots(&self, slots: std::ops::RangeInclusive<u16>) -> Result<()> {
        let slots: Vec<String> = slots.map(|slot| slot.to_string()).collect();
        let mut words = vec!["ADDSLOTS"];
        words.extend(slots.iter().map(String::as_str));
        self.cluster(&words)
    }

    pub fn meet(&self, other: &Self) -> Result<()> {
        self.cluster(&["MEET", "127.0.0.1", &other.link.to_string(), &other.link_bus.to_string()])
    }

    pub fn await_condition(&self, what: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
        wait_for(SETTLE_TIME_MAX, || Ok(condition()?.then_some(())))?.with_context(|| {
            let nodes: String = self.cluster(&["NODES"]).unwrap_or_default();
            format!(
                "timed out waiting until {what}\n{nodes}\n{}\n{}",
                self.server.log_text(),
                self.sidecar.log_text()
            )
        })
    }

    /// Waits until the node knows the owner of every slot, and so serves clients.
    pub fn await_cluster(&self) -> Result<()> {
        // A node that loads a snapshot answers with an error.
        let is_ok = || self.cluster::<String>(&["INFO"]).is_ok_and(|info| info.contains("cluster_state:ok"));
        self.await_condition("cluster_state is ok", || Ok(is_ok()))
    }

    pub fn role(&self) -> Result<String> {
        Ok(self.server.info("replication")?.get("role").unwrap_or_default().to_owned())
    }

    /// Writes keys with an expiry and a hash, and waits until the replica has them.
    pub fn write(&self, who: &str, count: u32) -> Result<()> {
        let mut client = self.server.client()?;
        for n in 1..count {
            command!("SET", format!("{who}:{n}"), n, "EX", 10_000).exec(&mut client)?;
            command!("HSET", format!("{who}:hash"), n, n).exec(&mut client)?;
        }
        let replicas: u64 = command!("WAIT", 1, WAIT_MS).query(&mut client)?;
        ensure!(replicas == 1, "the replica does not acknowledge all writes\n{}", self.sidecar.log_text());
        Ok(())
    }

    /// Returns all values of the server, which may be a master or a replica.
    pub fn values(&self) -> Result<BTreeMap<String, Vec<String>>> {
        let mut client = self.server.client()?;
        command!("READONLY").exec(&mut client)?;
        let keys: Vec<String> = command!("KEYS", "*").query(&mut client)?;
        let value = |key: String| {
            let value = if key.ends_with("hash") {
                let mut fields: Vec<String> = command!("HVALS", &key).query(&mut client)?;
                fields.sort();
                fields
            } else {
                vec![command!("GET", &key).query(&mut client)?]
            };
            Ok((key, value))
        };
        keys.into_iter().map(value).collect()
    }

    /// Returns either the bus links or the other links from the sidecar's status.
    pub fn links(&self, bus: bool) -> Result<Vec<serde_json::Value>> {
        let status = self.sidecar.status()?;
        let links = status["links"].as_array().context("no links")?;
        Ok(links.iter().filter(|link| link["bus"] == bus).cloned().collect())
    }
}

/// Makes the first node serve all slots, and the second one its replica.
pub fn join_as_shard(nodes: &[Node; 2]) -> Result<()> {
    let [master, replica] = nodes;
    master.add_slots(0..=16_383)?;
    replicate(nodes)?;
    replica.await_condition("the replica's link is up", || crate::cluster::link_is_up(&replica.server))
}

/// Makes the second node a replica of the first one, which serves all slots. Its link may stay down.
pub fn replicate(nodes: &[Node; 2]) -> Result<()> {
    let [master, replica] = nodes;
    master.meet(replica)?;
    let id: String = master.cluster(&["MYID"])?;
    replica.await_condition("the replica knows its master", || {
        let listed: String = replica.cluster(&["NODES"])?;
        Ok(listed.contains(&id) && !listed.contains("handshake"))
    })?;
    replica.cluster::<()>(&["REPLICATE", &id])?;
    nodes.iter().try_for_each(Node::await_cluster)
}
