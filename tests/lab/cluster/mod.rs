//! Lab for upgrades: each node is a real store with a `segue run` beside it, on a host of its own, joined in a mesh.

use std::{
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
use parking_lot::{Mutex, MutexGuard};
use rustix::process::{Pid, Signal, kill_process};
use segue_lab::{
    acked_writes::{Finder, History, Writers},
    child::wait_for,
    compare,
    netns::{Host, Network},
    sidecar::Sidecar,
    test_ca::TestCa,
};
use serde_json::Value;

use super::{
    clock::Clock,
    site::{Site, address, await_in_sync, master, script, tail, write, write_to},
};
use crate::lab::{STORE_PORT, STORE_USER, network, node_id};

const SEGUE: &str = env!("CARGO_BIN_EXE_segue");
const SYNC_TIME_MAX: Duration = Duration::from_secs(60);
/// Time limit for a transaction of three nodes under load on a slow machine.
pub const TRANSACTION_TIME_MAX: Duration = Duration::from_secs(240);
pub const MESH_PORT: u16 = 9902;
const LINK_PORT: u16 = 7401;
/// Port of the links that lead clients to the master.
const CLIENT_PORT: u16 = 7402;
const LOOK_PERIOD: Duration = Duration::from_millis(100);
const LOST_SHOWN_MAX: usize = 10;

/// Ways for the stores' connections to reach the sidecars.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Routing {
    /// The kernel redirects them, by `[intercept]`.
    Redirect,
    /// The same, and the stores see each other's addresses.
    Tproxy,
    /// Each store connects to the other nodes' sidecars. Clients can connect to any sidecar.
    Inbound,
}

/// Settings that differ from test to test.
pub struct Plan {
    pub nodes: u8,
    pub witness: bool,
    pub routing: Routing,
    pub from: &'static str,
    pub to: &'static str,
    /// More lines of `[upgrade]`.
    pub upgrade: &'static str,
    /// More options of the stores.
    pub options: &'static str,
    /// Program and arguments of the hook `master_moved`. By default, it notes the move in the node's folder.
    pub master_moved: Option<Vec<String>>,
    /// True if each node's folders are on small disks of their own.
    pub small_disks: bool,
    /// True if the stores are to form a cluster with shards.
    pub cluster: bool,
    /// True if the sidecars are to log in as the user that the manual describes.
    pub documented_user: bool,
    /// True if the time of day of each sidecar can be moved.
    pub own_clocks: bool,
}

impl Plan {
    pub const fn new(from: &'static str, to: &'static str) -> Self {
        Self {
            nodes: 3,
            witness: false,
            routing: Routing::Inbound,
            from,
            to,
            upgrade: "",
            options: "",
            master_moved: None,
            small_disks: false,
            cluster: false,
            documented_user: false,
            own_clocks: false,
        }
    }
}

pub struct Lab {
    pub plan: Plan,
    /// All nodes in the order of their hosts, witnesses last. They are dropped before the network.
    pub nodes: Vec<Node>,
    /// Host of the clients.
    pub clients: Host,
    pub network: Network,
    /// Time of the newest journal line that any node has shown, in milliseconds since the epoch.
    newest_ms: AtomicU64,
    _authority: TestCa,
}

pub struct Node {
    pub id: String,
    pub host: Host,
    sidecar: Mutex<Arc<Sidecar>>,
    /// The node's store. A witness has none.
    pub site: Option<Arc<Site>>,
    /// The sidecar's time of day, if it has one of its own.
    pub clock: Option<Clock>,
}

impl Lab {
    /// Starts all nodes, and waits until they are in sync. n1 is master, and the others follow it through sidecars.
    pub fn start(plan: Plan) -> Result<Self> {
        let lab = Self::prepare(plan)?;
        let master = lab.node(0)?.dial_address(lab.plan.routing);
        for site in lab.sites().skip(1) {
            let mut store = site.await_connection()?;
            redis::cmd("REPLICAOF").arg(master.ip().to_string()).arg(master.port()).exec(&mut store)?;
        }
        lab.await_in_sync()?;
        lab.await_registered()?;
        Ok(lab)
    }

    /// Starts all nodes. Their stores don't know each other yet.
    pub fn prepare(plan: Plan) -> Result<Self> {
        let members = plan.nodes + u8::from(plan.witness);
        let network = network(members + 1)?;
        let authority = TestCa::new("the mesh")?;
        let mut hosts = network.hosts.clone();
        let clients = hosts.pop().context("no host for clients")?;
        let mut nodes = Vec::new();
        for (at, host) in hosts.iter().enumerate() {
            let site = (at < plan.nodes.into()).then(|| Site::prepare(&plan, host).map(Arc::new));
            let site = site.transpose()?;
            if let Some(site) = &site {
                site.run("install", plan.from, None)?;
                site.run("start", plan.from, None)?;
            }
            let config = config(&plan, &hosts, at, site.as_deref(), &authority)?;
            let clock = plan.own_clocks.then(|| Clock::new(Path::new(SEGUE))).transpose()?;
            let program = clock.as_ref().map_or_else(|| SEGUE.into(), Clock::program);
            let sidecar = host.enter(|| Sidecar::start(&program, &config))?;
            if plan.routing != Routing::Inbound && site.is_some() {
                crate::lab::segue(host, &sidecar, "install")?;
            }
            let sidecar = Mutex::new(Arc::new(sidecar));
            nodes.push(Node { id: node_id(host), host: host.clone(), sidecar, site, clock });
        }
        let newest_ms = AtomicU64::new(0);
        Ok(Self { plan, nodes, clients, network, newest_ms, _authority: authority })
    }

    /// Waits until the agreed state has every store, in sync.
    pub fn await_registered(&self) -> Result<()> {
        let mut last = Value::Null;
        let registered = wait_for(SYNC_TIME_MAX, || {
            last = self.status().unwrap_or_default();
            Ok(self.are_registered(&last).then_some(()))
        })?;
        registered.with_context(|| format!("not all nodes are registered: {last:#}\n{}", self.logs()))
    }

    pub fn node(&self, at: usize) -> Result<&Node> {
        self.nodes.get(at).context("no such node")
    }

    pub fn named(&self, id: &str) -> Result<&Node> {
        self.nodes.iter().find(|node| node.id == id).with_context(|| format!("no node {id}"))
    }

    pub fn sites(&self) -> impl Iterator<Item = &Arc<Site>> + Clone {
        self.nodes.iter().filter_map(|node| node.site.as_ref())
    }

    /// Starts clients that write to whichever store is master.
    pub fn write(&self) -> Result<Writers> {
        write(self.sites(), &self.clients)
    }

    /// Starts clients that connect to the sidecars, which lead them to the master.
    pub fn write_through_links(&self) -> Result<Writers> {
        let links = self.sites().map(|site| address(&site.host, CLIENT_PORT));
        write_to(Finder::Stores(links.collect()), &self.clients)
    }

    /// Returns the status of the upgrade from the leader, because the other sidecars may lag behind it.
    pub fn status(&self) -> Result<Value> {
        for node in &self.nodes {
            let leader =
                node.status().ok().and_then(|status| Some(status["mesh"]["leader"].as_str()?.to_owned()));
            if let Some(leader) = leader
                && let Ok(status) = self.named(&leader)?.status()
                && status["mesh"]["leader"] == *leader
                && self.is_newest(&status)
            {
                return Ok(status);
            }
        }
        bail!("no sidecar leads")
    }

    /// Returns false for a status that is older than one seen before. A new leader may not have read the latest state
    /// yet.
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

    /// Runs `segue upgrade …` on the nodes in turn, until one accepts the command.
    pub fn command(&self, words: &[&str]) -> Result<String> {
        let number = |status: &Value| status["transaction"]["id"].as_u64();
        let before = self.status().ok().and_then(|status| number(&status));
        let mut last_error = String::new();
        let output = wait_for(SYNC_TIME_MAX, || {
            for node in &self.nodes {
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

    /// Waits until the transaction is in this phase.
    pub fn await_phase(&self, phase: &str) -> Result<Value> {
        self.await_status(phase, |status| status["transaction"]["phase"] == phase)
    }

    /// Waits for a status, and fails if the transaction pauses or ends before that.
    pub fn await_status(&self, what: &str, wanted: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut last = Value::Null;
        let met = wait_for(TRANSACTION_TIME_MAX, || {
            std::thread::sleep(LOOK_PERIOD);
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

    /// Returns the only master, or an error if there is not exactly one.
    pub fn master(&self) -> Result<&Arc<Site>> {
        master(self.sites())
    }

    /// Waits until all stores have the master's data, and returns the master. No client may write meanwhile.
    pub fn await_in_sync(&self) -> Result<&Arc<Site>> {
        await_in_sync(self.sites()).with_context(|| self.logs())
    }

    /// Checks that all stores report this version.
    pub fn assert_all_run(&self, version: &str) -> Result<()> {
        for site in self.sites() {
            let info = site.info("server")?;
            let found = info.get("valkey_version").or_else(|| info.get("redis_version"));
            ensure!(
                found.is_some_and(|found| found.starts_with(version)),
                "{} runs {found:?}, expected {version}",
                site.host.ipv4()
            );
        }
        Ok(())
    }

    /// Checks that the master has every acknowledged write, and every other store the same data.
    pub fn assert_nothing_lost(&self, history: &History) -> Result<()> {
        let master = self.await_in_sync()?;
        let lost = master.host.enter(|| history.lost(STORE_PORT))?;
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
            ensure!(
                compared.is_equal(),
                "the data differ: {}: {:#?}",
                site.host.ipv4(),
                compared.differences
            );
        }
        Ok(())
    }

    pub fn logs(&self) -> String {
        let log = |node: &Node| {
            let sidecar = tail(&node.sidecar().log_text());
            let store = node.site.as_ref().map(|site| site.log_tail()).unwrap_or_default();
            format!("--- {}, sidecar:\n{sidecar}\n--- {}, store:\n{store}", node.id, node.id)
        };
        self.nodes.iter().map(log).collect::<Vec<_>>().join("\n")
    }

    fn are_registered(&self, status: &Value) -> bool {
        let nodes = status["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
        let stores = nodes.iter().filter(|node| node["release"].is_string() && node["in_sync"] == true);
        nodes.len() == self.nodes.len() && stores.count() == self.sites().count()
    }
}

impl Node {
    pub fn sidecar(&self) -> Arc<Sidecar> {
        self.slot().clone()
    }

    pub fn status(&self) -> Result<Value> {
        let sidecar = self.sidecar();
        self.host.enter(|| sidecar.upgrade())
    }

    pub fn command(&self, words: &[&str]) -> Result<String> {
        let mut command = Command::new(SEGUE);
        self.host.output(command.arg("upgrade").args(words).args(["--admin", "127.0.0.1:9901"]))
    }

    /// Runs `segue leave`.
    pub fn leave(&self) -> Result<()> {
        let config = self.sidecar().folder().join("segue.toml");
        self.host.output(Command::new(SEGUE).args(["leave", "--config"]).arg(config)).map(drop)
    }

    pub fn stop_sidecar(&self) -> Result<()> {
        self.with_sidecar(Sidecar::stop)
    }

    /// Kills the sidecar with SIGKILL.
    pub fn kill_sidecar(&self) -> Result<()> {
        self.with_sidecar(Sidecar::kill9)
    }

    /// Starts the sidecar again, and puts its interception rules back, as its unit does.
    pub fn restart_sidecar(&self) -> Result<()> {
        self.with_sidecar(Sidecar::restart)?;
        let sidecar = self.sidecar();
        let is_intercepted =
            std::fs::read_to_string(sidecar.folder().join("segue.toml"))?.contains("[intercept]");
        if is_intercepted { crate::lab::segue(&self.host, &sidecar, "install").map(drop) } else { Ok(()) }
    }

    /// Returns the node's store.
    ///
    /// # Errors
    /// Fails for a witness.
    pub fn site(&self) -> Result<&Arc<Site>> {
        self.site.as_ref().context("a witness has no store")
    }

    fn with_sidecar(&self, act: impl FnOnce(&mut Sidecar) -> Result<()> + Send) -> Result<()> {
        let mut slot = self.slot();
        // Other threads use the sidecar only for a moment.
        let alone = wait_for(SYNC_TIME_MAX, || Ok((Arc::strong_count(&slot) == 1).then_some(())))?;
        alone.context("another thread does not stop using the sidecar")?;
        let sidecar = Arc::get_mut(&mut slot).context("another thread uses the sidecar")?;
        self.host.enter(|| act(sidecar))
    }

    fn slot(&self) -> MutexGuard<'_, Arc<Sidecar>> {
        self.sidecar.lock()
    }

    /// Returns the address at which the other stores reach this one.
    pub fn dial_address(&self, routing: Routing) -> SocketAddr {
        SocketAddr::new(
            address(&self.host, STORE_PORT).ip(),
            if routing == Routing::Inbound { LINK_PORT } else { STORE_PORT },
        )
    }
}

/// Returns true if a command has nothing left to do.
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

/// A sidecar that is stopped by SIGSTOP until this value is dropped, unless it is killed.
pub struct StoppedSidecar(Pid);

impl StoppedSidecar {
    pub fn new(node: &Node) -> Result<Self> {
        let pid =
            i32::try_from(node.sidecar().pid()).ok().and_then(Pid::from_raw).context("no such process")?;
        kill_process(pid, Signal::STOP)?;
        Ok(Self(pid))
    }
}

impl Drop for StoppedSidecar {
    fn drop(&mut self) {
        let _may_be_gone = kill_process(self.0, Signal::CONT);
    }
}

fn config(plan: &Plan, hosts: &[Host], at: usize, site: Option<&Site>, authority: &TestCa) -> Result<String> {
    let host = hosts.get(at).context("no such host")?;
    let id = node_id(host);
    let keys = authority.issue(&id)?.sidecar_table().replace("[tls]\n", "");
    let mut text = format!(
        "[admin]\nlisten = \"127.0.0.1:9901\"\n[metrics]\nlisten = \"127.0.0.1:9464\"\n[mesh]\nlisten = \"{}:{MESH_PORT}\"\n{keys}\n[node]\nid = \"{id}\"\n",
        host.ipv4()
    );
    let Some(site) = site else {
        return Ok(text + "witness = true\n" + &peers(plan, hosts, at, ""));
    };
    let login = if plan.documented_user { site.login() } else { String::new() };
    text += &format!("protocol = \"redis\"\nstore = \"127.0.0.1:{STORE_PORT}\"\n{login}");
    if let Some(disks) = &site.disks {
        text += &format!("[state]\ndir = {:?}\n", disks.state.folder);
    }
    text += &match plan.routing {
        Routing::Redirect | Routing::Tproxy => {
            let mode = if plan.routing == Routing::Tproxy { "tproxy" } else { "redirect" };
            let bus = plan.cluster;
            format!(
                "[intercept]\nmode = \"{mode}\"\non_failure = \"open\"\nstore_user = \"{STORE_USER}\"\nbus = {bus}\n"
            )
        }
        Routing::Inbound => [(LINK_PORT, "store"), (CLIENT_PORT, "master")]
            .map(|(port, to)| format!("[[link]]\nlisten = \"{}:{port}\"\nto = \"{to}\"\n", host.ipv4()))
            .concat(),
    };
    text += &peers(plan, hosts, at, &login);
    text += &format!("[upgrade]\ndisk_free_bytes_min = 1000000\n{}\n", plan.upgrade);
    if plan.small_disks {
        text += &format!("data_dir = {:?}\n", site.folder());
    }
    text += "[upgrade.hooks]\n";
    for what in ["stop", "install", "start", "set_aside"] {
        let more = match what {
            "set_aside" => r#", "{data}""#,
            _ if plan.cluster => "",
            _ => r#", "{master_host}", "{master_port}""#,
        };
        text += &format!(
            "{what} = [{:?}, \"{what}\", {:?}, \"{{release}}\", \"{{store_port}}\"{more}]\n",
            script(),
            site.folder()
        );
    }
    let note = || {
        let words = [
            "master_moved",
            &site.folder().to_string_lossy(),
            "-",
            "{store_port}",
            // The arguments of a `client-reconfig-script`, as docs/master.md lists them.
            "mymaster",
            "leader",
            "start",
            "{old_master_host}",
            "{old_master_port}",
            "{new_master_host}",
            "{new_master_port}",
        ];
        [&*script().to_string_lossy()].into_iter().chain(words).map(str::to_owned).collect()
    };
    text += &format!("master_moved = {:?}\n", plan.master_moved.clone().unwrap_or_else(note));
    Ok(text)
}

fn peers(plan: &Plan, hosts: &[Host], own: usize, login: &str) -> String {
    let mut text = String::new();
    for (at, host) in hosts.iter().enumerate().filter(|(at, _)| *at != own) {
        let ip = host.ipv4();
        text += &format!("[[peer]]\nid = \"{}\"\nmesh = \"{ip}:{MESH_PORT}\"\n", node_id(host));
        if at >= plan.nodes.into() {
            text += "witness = true\n";
            continue;
        }
        text += &format!("store = \"{ip}:{STORE_PORT}\"\n{login}");
        if plan.routing == Routing::Inbound {
            text += &format!("dial = \"{ip}:{LINK_PORT}\"\n");
        }
    }
    text
}
