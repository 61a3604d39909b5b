//! The demo's cluster: three nodes with a store, a sidecar and a sentinel each, on loopback.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use redis::cmd;
use segue_lab::child::wait_for;
use segue_lab::client::{self, Info};
use segue_lab::port;
use segue_lab::sentinel::{self, Sentinel};
use segue_lab::sidecar::Sidecar;
use segue_lab::stores::Store;
use tempfile::TempDir;

use crate::{host::Host, show};

pub const NODES: usize = 3;
/// Time limit for the first sync of all secondaries.
const SYNC_TIME_MAX: Duration = Duration::from_secs(40);
/// Time limit for the secondaries to receive the last writes.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(20);

/// Number of ports of a sidecar.
const SIDECAR_PORTS: u16 = 4;
/// Time without an answer after which a sentinel counts a store as down.
const SENTINEL_DOWN_AFTER_MS: u32 = 5000;

pub struct Cluster {
    /// Dropped first, so that no sentinel acts while the stores are stopped.
    pub sentinels: Vec<Sentinel>,
    pub nodes: Vec<Node>,
    folder: TempDir,
}

pub struct Node {
    pub sidecar: Sidecar,
    pub host: RunningHost,
    pub port: u16,
}

/// A node's host. Its store is stopped when this value is dropped.
pub struct RunningHost(pub Host);

/// Ports of one node.
struct Ports {
    store: u16,
    /// Port on which the node's sidecar accepts connections to the store.
    link: u16,
    sentinel: u16,
}

impl Cluster {
    /// Starts stores on the first of the given releases, and sidecars with the files that `segue init` writes for them. The first
    /// node is the master and is filled by `fill`. When this returns, the others replicate from it through their sidecars.
    pub fn start(
        binary: &Path,
        stores: &[(&str, &Store)],
        fill: impl FnOnce(u16) -> Result<()>,
    ) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("segue-demo-").tempdir()?;
        let first_port = port::free_row(SIDECAR_PORTS * NODES as u16)?;
        let ports = ports(first_port)?;
        let mut hosts = Vec::new();
        for (at, own) in ports.iter().enumerate() {
            let host = RunningHost(Host::create(folder.path().join(id(at)), own.store, stores)?);
            host.0.start(None)?;
            hosts.push(host);
        }
        let master = ports.first().context("no node")?;
        fill(master.store)?;
        follow(&ports, master.store)?;
        let linked = wait_for(SYNC_TIME_MAX, || {
            let master = Info::ask(&mut client::connect(master.store)?, "replication")?;
            Ok((master.number("connected_slaves")? == NODES as u64 - 1).then_some(()))
        })?;
        linked.context("the secondaries do not follow the first node")?;

        let written = folder.path().join("sidecars");
        let start = ["start", "{master_host}:{master_port}"];
        init(binary, master.store, first_port, folder.path(), &written, &start)?;
        let mut nodes = Vec::with_capacity(hosts.len());
        for ((at, own), host) in ports.iter().enumerate().zip(hosts) {
            let sidecar = Sidecar::start_from(binary, &written.join(id(at)))?;
            host.0.announce(own.link)?;
            let mut store = client::connect(own.store)?;
            cmd("CONFIG").arg(&["SET", "replica-announce-ip", "127.0.0.1"]).exec(&mut store)?;
            cmd("CONFIG").arg(&["SET", "replica-announce-port"]).arg(own.link).exec(&mut store)?;
            nodes.push(Node { sidecar, host, port: own.store });
        }
        let to_master = master.link;
        follow(&ports, to_master)?;
        let (_, old) = stores.first().context("no store")?;
        let sentinel = |own: &Ports| {
            let options = sentinel::Options {
                port: own.sentinel,
                bind: None,
                master: (Ipv4Addr::LOCALHOST, to_master).into(),
                down_after_ms: SENTINEL_DOWN_AFTER_MS,
                user: None,
            };
            Sentinel::start(old, &options)
        };
        let sentinels = ports.iter().map(sentinel).collect::<Result<Vec<_>>>()?;
        let cluster = Self { sentinels, nodes, folder };
        let synced = wait_for(SYNC_TIME_MAX, || Ok((cluster.offsets()?.len() == NODES).then_some(())))?;
        synced.with_context(|| {
            format!("the secondaries do not follow the first node\n{}", cluster.log_tails())
        })?;
        let know_all = || cluster.sentinels.iter().all(|sentinel| sentinel.knows(NODES - 1, NODES - 1));
        let watched = wait_for(SYNC_TIME_MAX, || Ok(know_all().then_some(())))?;
        watched.with_context(|| format!("the sentinels do not find each other\n{}", cluster.log_tails()))?;
        Ok(cluster)
    }

    pub fn stores(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| (Ipv4Addr::LOCALHOST, node.port).into()).collect()
    }

    /// Returns the only master.
    pub fn master(&self) -> Result<&Node> {
        let mut masters = Vec::new();
        for node in &self.nodes {
            if node.info("replication")?.get("role") == Some("master") {
                masters.push(node);
            }
        }
        match &*masters {
            [master] => Ok(master),
            several => anyhow::bail!("{} stores are master", several.len()),
        }
    }

    /// Checks that every sentinel leads clients to the master.
    pub fn check_sentinels(&self) -> Result<()> {
        let link = fs::read_to_string(self.master()?.host.0.folder().join("link"))?;
        for sentinel in &self.sentinels {
            let named = sentinel.master()?;
            anyhow::ensure!(
                named.port().to_string() == link,
                "a sentinel leads clients to port {}, and the master is behind port {link}",
                named.port()
            );
        }
        Ok(())
    }

    /// Waits until all secondaries have acknowledged everything that the master has written.
    pub fn wait_until_caught_up(&self) -> Result<()> {
        let mut offsets = Vec::new();
        let caught_up = wait_for(CATCH_UP_TIME_MAX, || {
            offsets = self.offsets()?;
            let is_level = offsets.len() == NODES && offsets.iter().min() == offsets.iter().max();
            Ok(is_level.then_some(()))
        })?;
        caught_up.with_context(|| {
            format!("the replication offsets {offsets:?} still differ after {CATCH_UP_TIME_MAX:?}")
        })
    }

    /// Returns the replication offset of the master, and the acknowledged offset of each secondary that is online,
    /// from lines such as `slave0:ip=127.0.0.1,port=6402,state=online,offset=1234,lag=0`.
    fn offsets(&self) -> Result<Vec<u64>> {
        let info = self.master()?.info("replication")?;
        let online = info
            .fields()
            .filter(|(name, value)| name.starts_with("slave") && value.contains("state=online"))
            .filter_map(|(_, value)| {
                value.split(',').find_map(|part| part.strip_prefix("offset="))?.parse().ok()
            });
        Ok(std::iter::once(info.number("master_repl_offset")?).chain(online).collect())
    }

    /// Returns the last log lines of all stores.
    fn log_tails(&self) -> String {
        let tail = |node: &Node| format!("end of the log of port {}:\n{}", node.port, node.host.0.log_tail());
        self.nodes.iter().map(tail).collect::<Vec<_>>().join("\n")
    }

    /// Stops everything, keeps data and logs, and returns their folders.
    pub fn keep_folders(self) -> Vec<PathBuf> {
        let Self { sentinels, nodes, mut folder } = self;
        drop(sentinels);
        folder.disable_cleanup(true);
        let sidecars = nodes.into_iter().map(|node| node.sidecar.keep_folder());
        sidecars.chain([folder.path().to_owned()]).collect()
    }
}

impl Node {
    pub fn info(&self, section: &str) -> Result<Info> {
        Info::ask(&mut client::connect(self.port)?, section)
    }

    pub fn version(&self) -> Result<String> {
        Ok(self.info("server")?.get("redis_version").context("INFO has no redis_version")?.to_owned())
    }
}

impl Drop for RunningHost {
    fn drop(&mut self) {
        // An error can't be reported from here.
        drop(self.0.stop());
    }
}

pub fn id(at: usize) -> String {
    format!("n{}", at + 1)
}

/// Returns the ports of all nodes. `segue init` names the nodes in the order of their stores' ports.
fn ports(first: u16) -> Result<Vec<Ports>> {
    let mut stores: [u16; NODES] = port::free_ports()?;
    stores.sort_unstable();
    let sentinels: [u16; NODES] = port::free_ports()?;
    let links = (first..).step_by(usize::from(SIDECAR_PORTS));
    let of_node = |((store, sentinel), link)| Ports { store, link, sentinel };
    Ok(stores.into_iter().zip(sentinels).zip(links).map(of_node).collect())
}

/// Makes all stores but the first replicas of the one behind this port.
fn follow(ports: &[Ports], master: u16) -> Result<()> {
    for own in ports.iter().skip(1) {
        cmd("REPLICAOF").arg("127.0.0.1").arg(master).exec(&mut client::connect(own.store)?)?;
    }
    Ok(())
}

/// Lets `segue init` write the files of all sidecars. The hooks are this program's own, because no package manager installs the
/// stores. `start` is the one that starts a store.
pub fn init(
    binary: &Path,
    store: u16,
    first_port: u16,
    hosts: &Path,
    out: &Path,
    start: &[&str],
) -> Result<()> {
    let program = env::current_exe()?;
    let folder = hosts.join("{node}");
    let shown = format!("segue init --store 127.0.0.1:{store}");
    let mut command = Command::new(binary);
    command.args(["init", "--store", &format!("127.0.0.1:{store}"), "--ports", &first_port.to_string()]);
    command.arg("--out").arg(out);
    for (name, words) in [
        ("stop", &["stop"][..]),
        ("install", &["install", "{release}"]),
        ("start", start),
        ("set_aside", &["set-aside", "{data}"]),
    ] {
        command.arg("--hook").arg(format!("{name}={}", Host::hook(&folder, &program, words)));
    }
    let output = command.stdin(Stdio::null()).output()?;
    ensure!(output.status.success(), "{shown}: {}", String::from_utf8_lossy(&output.stderr).trim_end());
    show(&format!("$ {shown}"));
    // The table of the stores. What an operator would do next is done here.
    for line in String::from_utf8_lossy(&output.stdout).lines().take_while(|line| !line.is_empty()) {
        println!("demo:   {line}");
    }
    Ok(())
}
