//! Builds test clusters from real servers.
//!
//! A [`Cluster`] has a sidecar for each server, joined in a mesh, on loopback or in network namespaces. A [`Group`] has no mesh, and
//! the test decides which sidecars to start.

mod faults;
mod group;
mod plan;
mod sentinels;
mod site;

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

pub use crate::server::SYNC_TIME_MAX;
use crate::{
    acked_writes::{Finder, History, Writers},
    child::wait_for,
    compare,
    netns::{Host, Network},
    port,
    sidecar::{self, Sidecar},
    tail,
    test_ca::TestCa,
    tier,
};
pub use faults::{Clock, Disk, Disks};
pub use group::{Group, GroupBuilder};
use plan::Member;
pub use plan::{MasterMoved, Plan, Routing};
pub use sentinels::{SENTINEL_PORT, start_sentinels};
pub use site::{BUS_OFFSET, Site, assert_all_run, await_in_sync, form_shards, master, script};

/// Timeout for an upgrade transaction on three nodes, under load on a slow machine.
pub const TRANSACTION_TIME_MAX: Duration = Duration::from_secs(240);
/// How long a client may be unable to write before a test considers the cluster hung. `cargo bench-pauses` judges shorter pauses.
pub const HANG_TIME: Duration = Duration::from_secs(30);
/// Server port used when each node has its own host.
pub const STORE_PORT: u16 = 6379;
/// UID of servers whose connections are intercepted. It can't be root, because the sidecar makes its own connections as root.
pub const STORE_USER: u32 = 64_321;
/// Mesh port used when each node has its own host.
pub const MESH_PORT: u16 = 9902;
/// Port of the client links to the master, used when each node has its own host.
pub const CLIENT_PORT: u16 = 7402;
const LOOK_PERIOD: Duration = Duration::from_millis(100);
/// A phase lasts long enough to be polled less often than a step.
const PHASE_PERIOD: Duration = Duration::from_millis(300);
const LOST_SHOWN_MAX: usize = 10;
const WRITES_PER_S: u32 = 500;

/// A running cluster. Fields are dropped in declaration order: first the sidecars, then the servers, then their hosts.
pub struct Cluster {
    pub plan: Plan,
    /// The nodes in order (n1, n2, …), with any witness last.
    pub nodes: Vec<Node>,
    /// The servers, in the order of their nodes.
    pub stores: Vec<Arc<Site>>,
    /// The host that clients connect from.
    pub clients: Host,
    network: Option<Network>,
    /// Timestamp of the newest journal entry that any node has reported, in milliseconds since the epoch.
    newest_ms: AtomicU64,
    _authority: TestCa,
}

pub struct Node {
    pub id: String,
    pub host: Host,
    pub mesh: SocketAddr,
    pub sidecar: Sidecar,
    /// The node's server. A witness has none.
    pub site: Option<Arc<Site>>,
    /// The sidecar's adjustable clock, if it has one.
    pub clock: Option<Clock>,
    is_intercepted: bool,
}

impl Cluster {
    /// Starts all nodes and waits until they are in sync. The master is n1; in a sharded cluster, the first half of the nodes are
    /// masters.
    pub fn start(plan: Plan) -> Result<Self> {
        Self::start_behind(plan, Ok)
    }

    /// Starts a cluster whose sidecars query other nodes' servers through proxies. `proxy` maps a server's port to its proxy's
    /// port.
    pub fn start_behind(plan: Plan, mut proxy: impl FnMut(u16) -> Result<u16>) -> Result<Self> {
        let count = plan.nodes + u8::from(plan.witness);
        let network = plan.on_hosts.then(|| Network::new(count + 1)).transpose()?;
        let host = |at: u8| {
            network.as_ref().map_or(Host::LOOPBACK, |network| network.hosts[usize::from(at)].clone())
        };
        let mut members = Vec::new();
        for at in 0..count {
            let (id, host) = (format!("n{}", at + 1), host(at));
            let site = (at < plan.nodes).then(|| Site::start(&plan, &host)).transpose()?;
            let queried = host.address(site.as_ref().map_or(Ok(0), |site| proxy(site.port))?);
            let mesh = host.address(if plan.on_hosts { MESH_PORT } else { port::free()? });
            let binary = plan.programs.get(usize::from(at)).copied().unwrap_or(sidecar::binary());
            members.push(Member { id, host, site, queried, mesh, binary });
        }
        let stores: Vec<_> = members.iter().filter_map(|member| member.site.clone()).collect();
        let mut connections = Vec::new();
        for site in &stores {
            connections.push((site.await_connection()?, site.dial_address(), site.bus));
        }

        let authority = TestCa::new("the mesh")?;
        let mut nodes = Vec::new();
        for member @ Member { id, host, site, mesh, binary, .. } in &members {
            if let Some(site) = site.as_ref().filter(|_| plan.without_program == Some(id)) {
                fs::remove_file(site.folder().join("bin").join(plan.to))?;
            }
            let config = plan.config(member, &members, &authority)?.finish()?;
            let clock = plan.own_clocks.then(|| Clock::new(Path::new(binary))).transpose()?;
            let binary = clock.as_ref().map_or_else(|| binary.into(), Clock::program);
            let sidecar = host.enter(|| Sidecar::start(&binary, &config)).with_context(|| id.clone())?;
            let is_intercepted = plan.routing != Routing::Inbound && site.is_some();
            let (id, host, site) = (id.clone(), host.clone(), site.clone());
            let node = Node { id, host, mesh: *mesh, sidecar, site, clock, is_intercepted };
            node.intercept()?;
            nodes.push(node);
        }
        let (clients, newest_ms) = (host(count), AtomicU64::new(0));
        let cluster = Self { plan, nodes, stores, clients, network, newest_ms, _authority: authority };
        if cluster.plan.cluster {
            form_shards(connections, cluster.plan.masters()).with_context(|| cluster.logs())?;
        } else {
            let master = cluster.stores[0].dial_address();
            cluster.sites().skip(1).try_for_each(|replica| replica.replicate_from(master))?;
            cluster.await_in_sync()?;
        }
        cluster.await_registered()?;
        Ok(cluster)
    }

    /// Waits until the cluster state lists every server as in sync. Reports made before the replicas connected are ignored.
    pub fn await_registered(&self) -> Result<()> {
        let mut last = Value::Null;
        let is_registered = |status: &Value| {
            let nodes = status["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
            let stores = nodes.iter().filter(|node| node["release"].is_string() && node["in_sync"] == true);
            let masters = nodes.iter().filter(|node| node["role"] == "master");
            (nodes.len(), stores.count(), masters.count())
                == (self.nodes.len(), self.stores.len(), self.plan.masters())
        };
        let registered = wait_for(SYNC_TIME_MAX, || {
            std::thread::sleep(LOOK_PERIOD);
            last = self.status().unwrap_or_default();
            Ok(is_registered(&last).then_some(()))
        })?;
        registered.with_context(|| format!("not all nodes are registered: {last:#}\n{}", self.logs()))
    }

    pub fn network(&self) -> Result<&Network> {
        self.network.as_ref().context("the cluster runs on loopback")
    }

    pub fn node(&self, at: usize) -> Result<&Node> {
        self.nodes.get(at).context("no such node")
    }

    pub fn named(&self, id: &str) -> Result<&Node> {
        self.nodes.iter().find(|node| node.id == id).with_context(|| format!("no node {id}"))
    }

    pub fn sites(&self) -> impl Iterator<Item = &Arc<Site>> + Clone {
        self.stores.iter()
    }

    /// Starts clients that write to whichever server is master.
    pub fn write(&self) -> Result<Writers> {
        write(&self.stores, &self.clients)
    }

    /// Returns the upgrade status from the Raft leader, because the other sidecars may lag behind.
    pub fn status(&self) -> Result<Value> {
        for node in &self.nodes {
            let Ok(own) = node.status() else { continue };
            let Some(leader) = own["mesh"]["leader"].as_str().map(str::to_owned) else { continue };
            let status = if leader == node.id { Ok(own) } else { self.named(&leader)?.status() };
            if let Ok(status) = status
                && status["mesh"]["leader"] == *leader
                && self.is_newest(&status)
            {
                return Ok(status);
            }
        }
        bail!("no sidecar leads")
    }

    /// Returns false if `status` is older than one seen earlier, which can happen when a new Raft leader hasn't read the latest
    /// state yet.
    fn is_newest(&self, status: &Value) -> bool {
        let journal = status["journal"].as_array().into_iter().flatten();
        let newest_ms = journal.filter_map(|line| line["at_ms"].as_u64()).max().unwrap_or_default();
        self.newest_ms.fetch_max(newest_ms, Relaxed) <= newest_ms
    }

    pub fn leader(&self) -> Result<&Node> {
        let leader = |status: Value| status["mesh"]["leader"].as_str().map(str::to_owned);
        let leader = wait_for(SYNC_TIME_MAX, || Ok(self.status().ok().and_then(leader)))?;
        self.named(&leader.with_context(|| format!("no sidecar leads\n{}", self.logs()))?)
    }

    /// Runs `segue upgrade …` on each node in turn, until one accepts the command.
    pub fn command(&self, words: &[&str]) -> Result<String> {
        self.command_at(&self.nodes, words)
    }

    /// Like [`Self::command`], but only tries the given nodes.
    pub fn command_at(&self, nodes: &[Node], words: &[&str]) -> Result<String> {
        let number = |status: &Value| status["transaction"]["id"].as_u64();
        let before = self.status().ok().and_then(|status| number(&status));
        let mut last_error = String::new();
        let output = wait_for(SYNC_TIME_MAX, || {
            for node in nodes {
                match node.command(words) {
                    Ok(output) => {
                        self.is_newest(&node.status()?);
                        return Ok(Some(output));
                    }
                    Err(error) => last_error = format!("{}: {error:#}", node.id),
                }
            }
            // A command that timed out may have taken effect, and would be refused the second time.
            let is_done = |status: &Value| match words.first() {
                Some(&"start") => number(status) > before,
                Some(&word) => has_taken_effect(word, &status["transaction"]),
                None => false,
            };
            if self.status().is_ok_and(|status| is_done(&status)) {
                return Ok(Some(last_error.clone()));
            }
            std::thread::sleep(LOOK_PERIOD);
            Ok(None)
        })?;
        output.with_context(|| format!("segue upgrade {words:?}: {last_error}\n{}", self.logs()))
    }

    /// Waits until the transaction reaches `phase`.
    pub fn await_phase(&self, phase: &str) -> Result<Value> {
        self.poll_status(phase, PHASE_PERIOD, |status| status["transaction"]["phase"] == phase)
    }

    /// Waits until the status satisfies `wanted`. Fails if the transaction pauses or finishes first.
    pub fn await_status(&self, what: &str, wanted: impl Fn(&Value) -> bool) -> Result<Value> {
        self.poll_status(what, LOOK_PERIOD, wanted)
    }

    fn poll_status(&self, what: &str, period: Duration, wanted: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut last = Value::Null;
        let met = wait_for(TRANSACTION_TIME_MAX, || {
            std::thread::sleep(period);
            last = self.status().unwrap_or_else(|_| last.take());
            let transaction = &last["transaction"];
            let is_stuck = transaction["over"] == true || !transaction["paused"].is_null();
            ensure!(
                wanted(&last) || !is_stuck,
                "the transaction paused or ended in phase {} before: {what}\n{last:#}\n{}",
                transaction["phase"],
                self.logs()
            );
            Ok(wanted(&last).then(|| last.clone()))
        })?;
        met.with_context(|| format!("timed out waiting for: {what}\n{last:#}\n{}", self.logs()))
    }

    /// Returns the servers that currently report themselves as masters.
    pub fn masters(&self) -> impl Iterator<Item = &Arc<Site>> {
        self.sites()
            .filter(|site| site.info("replication").is_ok_and(|info| info.get("role") == Some("master")))
    }

    /// Returns the only master, or an error if there is not exactly one.
    pub fn master(&self) -> Result<&Arc<Site>> {
        master(&self.stores)
    }

    /// Waits until all servers have caught up with the master, and returns the master. Clients must not be writing.
    pub fn await_in_sync(&self) -> Result<&Arc<Site>> {
        await_in_sync(&self.stores).with_context(|| self.logs())
    }

    /// Checks that every server reports a version that starts with `version`.
    pub fn assert_all_run(&self, version: &str) -> Result<()> {
        assert_all_run(&self.stores, version)
    }

    /// Checks that the master has every acknowledged write, and that all other servers have the same data as the master.
    pub fn assert_nothing_lost(&self, history: &History) -> Result<()> {
        let master = self.await_in_sync()?;
        let lost = master.host.enter(|| history.lost(master.port))?;
        let shown: Vec<_> = lost.iter().take(LOST_SHOWN_MAX).map(ToString::to_string).collect();
        ensure!(
            lost.is_empty(),
            "{} of {} acknowledged writes are lost: {shown:?}\n{}",
            lost.len(),
            history.writes.len(),
            self.logs()
        );
        for site in self.sites().filter(|site| !Arc::ptr_eq(site, master)) {
            let (one, other) = (master.connect()?, site.connect()?);
            let compared = compare::compare_connected(one, other, compare::Options::default())?;
            ensure!(compared.is_equal(), "the data differ: {}: {:#?}", site.address(), compared.differences);
        }
        Ok(())
    }

    pub fn logs(&self) -> String {
        let log = |Node { id, sidecar, site, .. }: &Node| {
            let store = site.as_ref().map(|site| tail(&site.log())).unwrap_or_default();
            format!("--- {id}, sidecar:\n{}\n--- {id}, store:\n{store}", tail(&sidecar.log_text()))
        };
        self.nodes.iter().map(log).collect::<Vec<_>>().join("\n")
    }
}

impl Node {
    pub fn status(&self) -> Result<Value> {
        self.host.enter(|| self.sidecar.upgrade())
    }

    /// Runs `segue upgrade …` on this node, without retrying.
    pub fn command(&self, words: &[&str]) -> Result<String> {
        let mut command = Command::new(sidecar::binary());
        self.host.output(command.arg("upgrade").args(words).args(["--admin", self.sidecar.admin()]))
    }

    /// Restarts the sidecar and restores its interception rules, as its systemd unit would.
    pub fn restart_sidecar(&self) -> Result<()> {
        self.host.enter(|| self.sidecar.restart())?;
        self.intercept()
    }

    fn intercept(&self) -> Result<()> {
        if self.is_intercepted {
            self.host.output(&mut self.sidecar.command(&["intercept", "install"]))?;
        }
        Ok(())
    }

    pub fn site(&self) -> Result<&Arc<Site>> {
        self.site.as_ref().context("a witness has no server")
    }
}

/// Starts clients that write to whichever server is master.
pub fn write(sites: &[Arc<Site>], clients: &Host) -> Result<Writers> {
    write_to(Finder::Stores(sites.iter().map(|site| site.address()).collect()), clients)
}

/// Starts writing clients that use `finder` to discover the master.
pub fn write_to(finder: Finder, clients: &Host) -> Result<Writers> {
    clients.enter(|| Ok(Writers::start_with(finder, WRITES_PER_S / tier::slowdown())))
}

/// Returns whether the transaction is already in the state that `command` would put it in.
fn has_taken_effect(command: &str, transaction: &Value) -> bool {
    let is_in = |phases: &[&str]| transaction["phase"].as_str().is_some_and(|phase| phases.contains(&phase));
    match command {
        "pause" => transaction["paused"].is_object(),
        "resume" => transaction["paused"].is_null(),
        "rollback" => is_in(&["rolling-back", "rolled-back"]),
        "finalize" => is_in(&["finalizing", "done"]),
        _ => false,
    }
}
