//! Manages a node's server and its directory, with helpers that operate on several servers.

use std::{
    fs,
    net::SocketAddr,
    os::unix::fs::chown,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use anyhow::{Context, Result, bail, ensure};
use redis::{Connection, FromRedisValue};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::{Disks, Plan, Routing, STORE_PORT, STORE_USER, SYNC_TIME_MAX};
use crate::{
    child::{wait_for, write_script},
    client::{self, Info},
    command,
    netns::Host,
    port,
    stores::Store,
};

/// Offset from a server's port to its cluster bus port. It can't be configured before Redis 7.0.
pub const BUS_OFFSET: u16 = 10_000;
const SLOTS: usize = 16_384;

/// A node's server, which `store.sh` installs, starts and stops. The server is killed on drop.
pub struct Site {
    pub host: Host,
    pub port: u16,
    /// Port that other servers connect to: the sidecar's link, or `port` if links are intercepted.
    pub link: u16,
    /// Port that other servers connect to for the cluster bus.
    pub bus: u16,
    /// The node's disks. They are dropped before the directory that serves as a mount point.
    pub disks: Option<Disks>,
    folder: TempDir,
}

impl Site {
    /// Starts a master that runs the old release. It uses the standard ports on a separate host, and free ports on loopback.
    pub fn start(plan: &Plan, host: &Host) -> Result<Arc<Self>> {
        let (port, link) = match plan.routing {
            _ if !plan.on_hosts => (port::free_with_one_above(BUS_OFFSET)?, port::free()?),
            Routing::Inbound => (STORE_PORT, 7401),
            Routing::Redirect | Routing::Tproxy => (STORE_PORT, STORE_PORT),
        };
        let bus = if plan.bus_links { port::free()? } else { port + BUS_OFFSET };
        let folder = tempfile::Builder::new().prefix("segue-upgrade-").tempdir()?;
        let site = Self::prepare(plan, host, [port, link, bus], folder)?;
        if plan.cluster && plan.routing == Routing::Inbound {
            site.add_options(&format!("--cluster-announce-port {link} --cluster-announce-bus-port {bus}"))?;
        }
        site.run("start", plan.from, None)?;
        Ok(site)
    }

    /// Fills a directory with the binaries of both releases, and installs the old one.
    pub fn prepare(
        plan: &Plan,
        host: &Host,
        [port, link, bus]: [u16; 3],
        folder: TempDir,
    ) -> Result<Arc<Self>> {
        let disks = plan.small_disks.then(|| Disks::mount(folder.path())).transpose()?;
        let site = Self { host: host.clone(), port, link, bus, disks, folder };
        let path = site.folder();
        fs::create_dir(path.join("bin"))?;
        [plan.from, plan.to].into_iter().try_for_each(|release| site.add_release(release))?;
        site.add_options(if plan.on_hosts { "--bind 0.0.0.0 --protected-mode no" } else { "" })?;
        site.add_options(plan.options)?;
        if plan.without_save {
            fs::write(path.join("no-save"), "")?;
        }
        if plan.cluster {
            site.add_options("--cluster-enabled yes --cluster-node-timeout 5000")?;
            let place = if plan.on_hosts { "replica-validity-factor 0" } else { "announce-ip 127.0.0.1" };
            site.add_options(&format!("--cluster-{place}"))?;
        }
        if plan.documented_user {
            let users = format!(
                "user default on nopass ~* &* +@all\nuser segue {}\n",
                crate::documented_user("7.0")?
            );
            fs::write(path.join("users.acl"), users)?;
            fs::write(path.join("password"), crate::DOCUMENTED_PASSWORD)?;
            site.add_options("--aclfile users.acl")?;
        }
        if plan.routing != Routing::Inbound {
            fs::write(path.join("as"), format!("setpriv --reuid={STORE_USER} --clear-groups --"))?;
            chown(path, Some(STORE_USER), None)?;
        }
        site.run("install", plan.from, None)?;
        Ok(Arc::new(site))
    }

    /// Makes a release available for installation.
    pub fn add_release(&self, release: &str) -> Result<()> {
        // A symbolic link would not do, because some servers look for their libraries beside themselves.
        let script = format!("#!/bin/sh\nexec {:?} \"$@\"\n", Store::want(release)?.server);
        write_script(&self.folder().join("bin").join(release), &script)
    }

    /// Appends options to the server's command line. They take effect at its next start.
    pub fn add_options(&self, options: &str) -> Result<()> {
        let file = self.folder().join("options");
        Ok(fs::write(&file, format!("{} {options}", crate::read_log(&file)))?)
    }

    /// Runs `store.sh` the way a hook would.
    pub fn run(&self, what: &str, release: &str, master: Option<SocketAddr>) -> Result<()> {
        let mut command = Command::new(script());
        command.arg(what).arg(self.folder()).arg(release).arg(self.port.to_string());
        command
            .args(master.into_iter().flat_map(|master| [master.ip().to_string(), master.port().to_string()]));
        self.host.output(&mut command).map(drop)
    }

    /// Makes a hook wait until [`Self::unblock`] is called.
    pub fn block(&self, hook: &str) -> Result<()> {
        Ok(fs::write(self.folder().join(format!("hold-{hook}")), "")?)
    }

    pub fn unblock(&self, hook: &str) -> Result<()> {
        Ok(fs::remove_file(self.folder().join(format!("hold-{hook}")))?)
    }

    /// Lets one run of a blocked hook continue.
    pub fn pass_once(&self, hook: &str) -> Result<()> {
        Ok(fs::write(self.folder().join(format!("pass-{hook}")), "")?)
    }

    /// Returns the release of each hook that has been blocked so far, oldest first.
    #[must_use]
    pub fn held_releases(&self) -> Vec<String> {
        crate::read_log(&self.folder().join("held")).lines().map(str::to_owned).collect()
    }

    /// Kills the server with SIGKILL and waits for it to exit. Returns false if it wasn't running.
    pub fn kill(&self) -> bool {
        let pid = crate::read_log(&self.folder().join("pid")).trim().parse().unwrap_or(0);
        // The process ID may have been reused, but no other process works in this directory.
        let is_running = || fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd == self.folder());
        let killed = Pid::from_raw(pid).filter(|_| is_running()).map(|pid| kill_process(pid, Signal::KILL));
        drop(wait_for(SYNC_TIME_MAX, || Ok((!is_running()).then_some(()))));
        killed == Some(Ok(()))
    }

    pub fn address(&self) -> SocketAddr {
        self.host.address(self.port)
    }

    /// Returns the address that the other servers replicate from.
    pub fn dial_address(&self) -> SocketAddr {
        self.host.address(self.link)
    }

    pub fn connect(&self) -> Result<Connection> {
        self.host.enter(|| client::connect(self.port))
    }

    /// Waits until the server accepts a connection, and returns it. The start hook can return before the server is listening.
    pub fn await_connection(&self) -> Result<Connection> {
        let connected = wait_for(SYNC_TIME_MAX, || Ok(self.connect().ok()))?;
        connected.with_context(|| format!("{} does not answer\n{}", self.address(), crate::tail(&self.log())))
    }

    pub fn replicate_from(&self, master: SocketAddr) -> Result<()> {
        Ok(command!("REPLICAOF", master.ip().to_string(), master.port())
            .exec(&mut self.await_connection()?)?)
    }

    /// Runs `CLUSTER …`.
    pub fn cluster<T: FromRedisValue>(&self, words: &[&str]) -> Result<T> {
        let answer = command!("CLUSTER", words).query(&mut self.connect()?);
        answer.with_context(|| format!("CLUSTER {words:?} at {}", self.address()))
    }

    /// Returns the server's `ACL LOG` entries, which show what the sidecars were denied.
    pub fn denied(&self) -> Result<Vec<String>> {
        let log: Vec<redis::Value> = redis::cmd("ACL").arg("LOG").query(&mut self.connect()?)?;
        Ok(log.iter().map(|entry| format!("{entry:?}")).collect())
    }

    /// Waits until a running server's append-only file contains every acknowledged write. After a full sync, the server must first
    /// rewrite the file.
    pub fn await_file(&self) -> Result<()> {
        let is_whole = wait_for(SYNC_TIME_MAX, || {
            let Ok(info) = self.info("persistence") else { return Ok(Some(())) };
            Ok((!info.rewrites_aof()?).then_some(()))
        })?;
        is_whole.with_context(|| format!("{} does not finish its append-only file", self.host.ipv4()))
    }

    pub fn info(&self, section: &str) -> Result<Info> {
        Info::ask(&mut self.connect()?, section)
    }

    /// Returns the version that the server reports, such as `6.0.16`.
    pub fn version(&self) -> Result<String> {
        let info = self.info("server")?;
        Ok(info
            .get("valkey_version")
            .or(info.get("redis_version"))
            .context("INFO has no version")?
            .to_owned())
    }

    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub fn log(&self) -> String {
        crate::read_log(&self.folder().join("log"))
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        // A server that is rewriting its append-only file ignores SIGTERM.
        self.kill();
    }
}

/// Returns the path of `store.sh`.
pub fn script() -> PathBuf {
    crate::workspace().join("tests/lab/cluster/store.sh")
}

/// Returns the only master, or an error if there is not exactly one.
pub fn master<'a>(sites: impl IntoIterator<Item = &'a Arc<Site>>) -> Result<&'a Arc<Site>> {
    let mut masters = Vec::new();
    for site in sites {
        if site.info("replication")?.get("role") == Some("master") {
            masters.push(site);
        }
    }
    match &*masters {
        [one] => Ok(one),
        several => bail!("expected one master, found {}", several.len()),
    }
}

/// Waits until all replicas have caught up with the master, and returns the master. Clients must not be writing.
pub fn await_in_sync(sites: &[Arc<Site>]) -> Result<&Arc<Site>> {
    let mut last = Ok(0);
    let in_sync = wait_for(SYNC_TIME_MAX, || {
        last = master(sites).and_then(|master| Ok(master.info("replication")?.replicas_caught_up()));
        Ok(last
            .as_ref()
            .ok()
            .filter(|replicas| *replicas + 1 == sites.len())
            .and_then(|_| master(sites).ok()))
    })?;
    in_sync.with_context(|| format!("the servers are not in sync; replicas that have caught up: {last:?}"))
}

/// Checks that every server reports a version that starts with `version`.
pub fn assert_all_run(sites: &[Arc<Site>], version: &str) -> Result<()> {
    for site in sites {
        let found = site.version()?;
        ensure!(found.starts_with(version), "{} runs {found}, expected {version}", site.address());
    }
    Ok(())
}

/// Forms a Redis Cluster from servers, each given as a connection, an address and a bus port. The first `masters` servers split the
/// slots evenly, and the remaining servers become their replicas, in the same order.
pub fn form_shards(mut servers: Vec<(Connection, SocketAddr, u16)>, masters: usize) -> Result<()> {
    let mut ids: Vec<String> = Vec::new();
    for (at, (server, ..)) in servers.iter_mut().enumerate() {
        ids.push(command!("CLUSTER", "MYID").query(server)?);
        command!("CLUSTER", "SET-CONFIG-EPOCH", at + 1).exec(server)?;
        if at < masters {
            let slots: Vec<_> = (at * SLOTS / masters..(at + 1) * SLOTS / masters).collect();
            command!("CLUSTER", "ADDSLOTS", slots).exec(server)?;
        }
    }
    let ((first, ..), others) = servers.split_first_mut().context("no servers")?;
    for (_, address, bus) in others {
        command!("CLUSTER", "MEET", address.ip().to_string(), address.port(), *bus).exec(first)?;
    }
    await_views(&mut servers, |nodes| {
        ids.iter().all(|id| nodes.contains(id)) && !nodes.contains("handshake")
    })?;
    for ((replica, ..), master) in servers.iter_mut().skip(masters).zip(&ids) {
        command!("CLUSTER", "REPLICATE", master).exec(replica)?;
    }
    await_views(&mut servers, |nodes| nodes.matches("slave").count() == ids.len() - masters)?;
    await_all(&mut servers, |server| {
        let info = command!("CLUSTER", "INFO").query::<String>(server);
        let serves = info.is_ok_and(|info| info.contains("cluster_state:ok"));
        Ok((!serves).then(|| "does not serve all slots".to_owned()))
    })
}

/// Waits until gossip has propagated, so that every server's `CLUSTER NODES` output satisfies `is_new`.
fn await_views(servers: &mut [(Connection, SocketAddr, u16)], is_new: impl Fn(&str) -> bool) -> Result<()> {
    await_all(servers, |server| {
        // Without Segue, Valkey lists the random secret of a Redis 8 node as its address.
        let listed: Vec<u8> = command!("CLUSTER", "NODES").query(server)?;
        let nodes = String::from_utf8_lossy(&listed);
        Ok((!is_new(&nodes)).then(|| format!("has an outdated view of the cluster:\n{nodes}")))
    })
}

/// Waits until no server has a `problem`. Each round queries all of them, because one with a `timeout` closes an idle connection.
fn await_all(
    servers: &mut [(Connection, SocketAddr, u16)],
    problem: impl Fn(&mut Connection) -> Result<Option<String>>,
) -> Result<()> {
    let mut problems = Vec::new();
    let settled = wait_for(SYNC_TIME_MAX, || {
        problems.clear();
        for (server, address, _) in &mut *servers {
            problems.extend(problem(server)?.map(|problem| format!("{address} {problem}")));
        }
        Ok(problems.is_empty().then_some(()))
    })?;
    settled.with_context(|| problems.join("\n"))
}
