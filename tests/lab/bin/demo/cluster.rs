//! The clusters that the demo runs on loopback. As in production, the servers start first, and `segue init` then generates the
//! sidecars' files.
//!
//! The hooks run the lab's `store.sh`. On a real host, they would call the service manager and the package manager.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use segue_lab::child::wait_for;
use segue_lab::cluster::{self, Plan, SYNC_TIME_MAX, Site};
use segue_lab::netns::Host;
use segue_lab::sentinel::{self, Sentinel};
use segue_lab::sidecar::{Config, Sidecar};
use segue_lab::stores::Store;
use segue_lab::{command, port};
use tempfile::TempDir;

use crate::show;

/// How long a server must be unresponsive before a Sentinel considers it down.
const SENTINEL_DOWN_AFTER_MS: u32 = 5000;

/// The demo's servers, sidecars and Sentinels. Fields are dropped in declaration order, so no Sentinel or sidecar is left to react
/// when the servers exit.
pub struct Cluster {
    sentinels: Vec<Sentinel>,
    pub sidecars: Vec<Sidecar>,
    pub sites: Vec<Arc<Site>>,
    /// Addresses of the client links, which are configured with `to = "master"`.
    pub client_links: Vec<SocketAddr>,
    plan: Plan,
    folder: TempDir,
}

impl Cluster {
    /// Starts the servers as a master with replicas, or as a Redis Cluster. They have no sidecars yet.
    pub fn start(plan: Plan) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("segue-demo-").tempdir()?;
        // `segue init` numbers the nodes in the order of their ports, and gives each sidecar consecutive ports. The first is its
        // link, and the fifth its bus link.
        let sidecar_ports = if plan.cluster { 5 } else { 4 };
        let links = (port::free_row(sidecar_ports * u16::from(plan.nodes))?..).step_by(sidecar_ports.into());
        let ports = (port::free_row(plan.nodes.into())?..).zip(links);
        let mut sites = Vec::new();
        for (number, (port, link)) in (1..=plan.nodes).zip(ports) {
            let own =
                tempfile::Builder::new().prefix(&format!("n{number}")).rand_bytes(0).tempdir_in(&folder)?;
            let site = Site::prepare(&plan, &Host::LOOPBACK, [port, link, port::free()?], own)?;
            site.add_options("--loglevel notice")?;
            if plan.cluster {
                site.add_options(&format!("--cluster-port {}", site.bus))?;
            }
            site.run("start", plan.from, None)?;
            sites.push(site);
        }
        let server = |site: &Arc<Site>| Ok((site.await_connection()?, site.address(), site.bus));
        let servers = sites.iter().map(server).collect::<Result<_>>()?;
        if plan.cluster {
            cluster::form_shards(servers, plan.masters())?;
        } else {
            sites[1..].iter().try_for_each(|replica| replica.replicate_from(sites[0].address()))?;
            cluster::await_in_sync(&sites)?;
        }
        Ok(Self {
            sentinels: Vec::new(),
            sidecars: Vec::new(),
            sites,
            client_links: Vec::new(),
            plan,
            folder,
        })
    }

    /// Starts the sidecars, and waits until the replicas replicate through them.
    pub fn add_sidecars(&mut self, binary: &Path) -> Result<()> {
        let written = self.init(binary)?;
        for (number, site) in (1..).zip(&self.sites) {
            let own = written.join(format!("n{number}"));
            if !self.plan.cluster {
                let (file, port) = (own.join("segue.toml"), port::free()?);
                fs::write(&file, Config(fs::read_to_string(&file)?).link(port, "master").0)?;
                self.client_links.push(Host::LOOPBACK.address(port));
            }
            self.sidecars.push(Sidecar::start_from(binary, &own)?);
            let (link, bus_link) = (site.link.to_string(), (site.link + 4).to_string());
            let announced = if self.plan.cluster {
                [("cluster-announce-port", &*link), ("cluster-announce-bus-port", &bus_link)]
            } else {
                [("replica-announce-ip", "127.0.0.1"), ("replica-announce-port", &link)]
            };
            for (name, value) in announced {
                command!("CONFIG", "SET", name, value).exec(&mut site.connect()?)?;
                site.add_options(&format!("--{name} {value}"))?;
            }
        }
        let (masters, replicas) = self.sites.split_at(self.plan.masters());
        for (replica, master) in replicas.iter().zip(masters.iter().cycle()) {
            if !self.plan.cluster {
                replica.replicate_from(master.dial_address())?;
            }
            let linked = wait_for(SYNC_TIME_MAX, || {
                let info = replica.info("replication")?;
                Ok((info.is_link_up() && info.number("master_port")? == u64::from(master.link)).then_some(()))
            })?;
            linked.with_context(|| {
                format!("a replica does not sync through the sidecars\n{}", replica.log())
            })?;
        }
        Ok(())
    }

    /// Runs `segue init` and returns its output directory.
    fn init(&self, binary: &Path) -> Result<PathBuf> {
        let (first, out) = (&self.sites[0], self.folder.path().join("sidecars"));
        let shown = format!("segue init --store {}", first.address());
        let mut command = Command::new(binary);
        command
            .args(shown.split(' ').skip(1))
            .args(["--ports", &first.link.to_string()])
            .arg("--out")
            .arg(&out);
        let master = if self.plan.cluster { "" } else { r#", "{master_host}", "{master_port}""# };
        let (script, folder) = (cluster::script(), self.folder.path().join("{node}"));
        for (name, more) in [("stop", ""), ("install", ""), ("start", master), ("set_aside", r#", "{data}""#)]
        {
            let hook = format!(
                r#"{name}=[{script:?}, "{name}", {folder:?}, "{{release}}", "{{store_port}}"{more}]"#
            );
            command.args(["--hook", &hook]);
        }
        let output = command.stdin(Stdio::null()).output()?;
        ensure!(output.status.success(), "{shown}: {}", String::from_utf8_lossy(&output.stderr).trim_end());
        show(&format!("$ {shown}"));
        // The table of the servers. The next steps that follow it are carried out here.
        for line in String::from_utf8_lossy(&output.stdout).lines().take_while(|line| !line.is_empty()) {
            println!("demo:   {line}");
        }
        Ok(out)
    }

    /// Starts a Sentinel for each node, and waits until they have discovered each other and the replicas.
    pub fn add_sentinels(&mut self, store: &Store) -> Result<()> {
        let (master, others) = (self.sites[0].dial_address(), self.sites.len() - 1);
        for _ in 0..self.sites.len() {
            let (port, down_after_ms) = (port::free()?, SENTINEL_DOWN_AFTER_MS);
            let options = sentinel::Options { port, bind: None, master, down_after_ms, user: None };
            self.sentinels.push(Sentinel::start(store, &options)?);
        }
        let know_all = || self.sentinels.iter().all(|sentinel| sentinel.knows(others, others));
        wait_for(SYNC_TIME_MAX, || Ok(know_all().then_some(())))?
            .context("the Sentinels do not find each other")
    }

    /// Checks that every server reports the given version, and that every Sentinel directs clients to the master.
    pub fn check(&self, version: &str) -> Result<()> {
        for sentinel in &self.sentinels {
            let (named, link) = (sentinel.master()?, cluster::master(&self.sites)?.dial_address());
            ensure!(named == link, "a Sentinel leads clients to {named}, and the master is behind {link}");
        }
        cluster::assert_all_run(&self.sites, version)
    }

    /// Stops all processes without deleting their data and logs, and returns the directories that hold them.
    pub fn keep_folders(self) -> Vec<PathBuf> {
        drop(self.sentinels);
        let mut folders: Vec<_> = self.sidecars.into_iter().map(Sidecar::keep_folder).collect();
        for site in self.sites {
            drop(site.run("stop", "", None));
            // Dropping it would remove its directory.
            std::mem::forget(site);
        }
        folders.push(self.folder.keep());
        folders
    }
}
