//! Measures each node's absence with Debian's packages, relative to `apt-get install` on the same hosts. It also compares the
//! interruption that Segue reports with that of an independent client.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    acked_writes::Writers,
    child::wait_for,
    client::{self, Info},
    debian_root,
    machine::Machine,
    netns::{Host, Network},
};
use serde_json::Value;

use super::{Absence, fill, watch_each};

const PORT: u16 = 6379;
const SYNC_TIME_MAX: Duration = Duration::from_secs(300);
const TARGETS: [&str; 2] = ["redis-8.0", "valkey-8.1"];
const APT_INSTALL: &str =
    "DEBIAN_FRONTEND=noninteractive apt-get -qq -y -oDpkg::Options::=--force-confold install redis-server";

struct Hosts<'a> {
    /// The first one is the master.
    servers: &'a [Machine],
    /// Runs the commands, and is the witness of two servers.
    operator: &'a Machine,
    clients: &'a Host,
}

pub fn measure(segue: &Path, servers: u8, keys: u64, writes_per_s: u32) -> Result<()> {
    let network = Network::new(servers + 2)?;
    let root = debian_root::prepare()?;
    let disks = tempfile::tempdir()?;
    let (clients, others) = network.hosts.split_last().context("no host")?;
    let boot = |host: &Host| Machine::boot(host, &root, disks.path().join(host.ipv4()));
    let machines = others.iter().map(boot).collect::<Result<Vec<_>>>()?;
    let (operator, servers) = machines.split_last().context("no machine")?;
    let hosts = Hosts { servers, operator, clients };
    hosts.start_servers(keys)?;
    hosts.deploy(segue)?;

    let mut results = Vec::new();
    for target in TARGETS {
        let [up, back] = hosts.round_trip(target, writes_per_s)?;
        results.extend([(format!("to {target}"), up), (format!("back from {target}"), back)]);
    }
    operator.run("segue remove")?;
    let plain = hosts.upgrade_with_apt(writes_per_s)?;
    println!("apt-get install: {plain:.1?}");
    for (name, absences) in results {
        for (number, (own, plain)) in (1..).zip(absences.iter().zip(&plain)) {
            let ratio = own.total().div_duration_f64(plain.total());
            println!(
                "{name}: n{number} was absent for {ratio:.2} times apt's {:.1?}: {own:.1?}",
                plain.total()
            );
        }
    }
    Ok(())
}

fn info(server: &Machine) -> Result<Info> {
    server.host.enter(|| Info::ask(&mut client::connect(PORT)?, "default"))
}

impl Hosts<'_> {
    fn start_servers(&self, keys: u64) -> Result<()> {
        let master = &self.servers[0].host;
        for (index, server) in self.servers.iter().enumerate() {
            let role = if index == 0 { String::new() } else { format!("replicaof {} {PORT}", master.ipv4()) };
            let lines = format!("bind {} 127.0.0.1\nprotected-mode no\n{role}", server.host.ipv4());
            server.run(&format!(
                "echo '{lines}' >>/etc/redis/redis.conf && systemctl enable --now redis-server"
            ))?;
        }
        master.enter(|| fill(&mut client::connect(PORT)?, keys))?;
        self.await_links()
    }

    fn await_links(&self) -> Result<()> {
        let is_linked = |replica| info(replica).is_ok_and(|info| info.is_link_up());
        wait_for(SYNC_TIME_MAX, || Ok(self.servers[1..].iter().all(is_linked).then_some(())))?
            .context("the replica has no link")
    }

    fn deploy(&self, segue: &Path) -> Result<()> {
        let operator = self.operator;
        let key = operator
            .run("ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519 && cat ~/.ssh/id_ed25519.pub")?;
        let known: String = self
            .servers
            .iter()
            .chain([operator])
            .map(|machine| machine.admit(&key))
            .collect::<Result<_>>()?;
        fs::write(operator.path("/root/.ssh/known_hosts"), known)?;
        fs::copy(segue, operator.path("/usr/sbin/segue"))?;
        let witness = if self.servers.len() > 1 {
            format!("--witness {}", operator.host.ipv4())
        } else {
            String::new()
        };
        operator
            .run(&format!("segue deploy --store {} --ssh admin {witness}", self.servers[0].host.ipv4()))
            .map(drop)
    }

    fn write(&self, writes_per_s: u32) -> Result<Writers> {
        self.clients.enter(|| Ok(Writers::start(vec![self.servers[0].host.address(PORT)], writes_per_s)))
    }

    /// Returns the nodes' absences in an upgrade and in its rollback.
    fn round_trip(&self, target: &str, writes_per_s: u32) -> Result<[Vec<Absence>; 2]> {
        let writers = self.write(writes_per_s)?;
        let run = |command: &str| -> Result<_> {
            let upgrade = || self.operator.run(&format!("segue upgrade {command} --wait --json"));
            let (absences, status) = watch_each(self.servers, info, upgrade)?;
            let status: Value = serde_json::from_str(&status)?;
            let reported = &status["transaction"]["longest_pause_ms"];
            println!(
                "{command}: longest pause so far {reported} ms as reported, {} ms for the client",
                writers.longest_pause().as_millis()
            );
            Ok(absences)
        };
        let absences = [run(&format!("start --to {target}"))?, run("rollback")?];
        let history = writers.stop()?;
        let lost = self.servers[0].host.enter(|| history.lost(PORT))?;
        ensure!(lost.is_empty(), "{} acknowledged writes are lost", lost.len());
        Ok(absences)
    }

    /// Upgrades the replica before the master, and returns each node's absence during its own installation.
    fn upgrade_with_apt(&self, writes_per_s: u32) -> Result<Vec<Absence>> {
        let writers = self.write(writes_per_s)?;
        let mut absences = vec![Absence::default(); self.servers.len()];
        for (index, server) in self.servers.iter().enumerate().rev() {
            self.await_links()?;
            let install = || server.run(APT_INSTALL).and_then(|_| self.await_links());
            absences[index] = watch_each(self.servers, info, install)?.0[index];
        }
        println!(
            "apt-get install: longest pause {} ms for the client",
            writers.stop()?.longest_pause.as_millis()
        );
        Ok(absences)
    }
}
