//! Lab for upgrades of a Redis Cluster on loopback: masters and a replica for each, with a `segue run` beside every
//! store. The nodes announce the ports of their sidecars, so that replicas connect through them.

use std::{cell::Cell, fs, net::SocketAddr, path::Path, process::Command, time::Duration};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    client::{self, Info},
    port,
    sidecar::Sidecar,
    stores::Store,
    workspace,
};
use serde_json::Value;
use tempfile::TempDir;

use super::super::lab::{SEGUE, SYNC_TIME_MAX, TRANSACTION_TIME_MAX, program, script};

const SHARDS: usize = 3;
const SLOTS: usize = 16_384;
/// Distance from a store's port to its bus port, which is fixed before 7.0.
const BUS_OFFSET: u16 = 10_000;
const LOOK_PERIOD: Duration = Duration::from_millis(200);

pub struct Lab {
    /// The sidecars. They are dropped before the stores that they need.
    sidecars: Vec<Sidecar>,
    sites: Vec<Site>,
    /// Number of upgrades that were started.
    started: Cell<u64>,
}

/// A node's store. It is stopped when this value is dropped.
struct Site {
    folder: TempDir,
    port: u16,
    link: u16,
    /// Port at which the others reach its bus.
    bus: u16,
    /// True if that port belongs to the sidecar.
    has_bus_link: bool,
    mesh: u16,
    admin: u16,
    metrics: u16,
}

impl Lab {
    /// Starts all nodes, and waits until the cluster serves all slots. n1 to n3 are masters, n4 to n6 their replicas.
    pub fn start(from: &str, to: &str, upgrade: &str) -> Result<Self> {
        Self::start_with(SHARDS, from, to, upgrade, false)
    }

    /// Starts a cluster whose nodes announce links for their buses too. Releases before 7.0 need that beside newer ones.
    pub fn start_with_bus_links(from: &str, to: &str, upgrade: &str) -> Result<Self> {
        Self::start_with(SHARDS, from, to, upgrade, true)
    }

    pub fn start_with(
        shards: usize,
        from: &str,
        to: &str,
        upgrade: &str,
        has_bus_links: bool,
    ) -> Result<Self> {
        let count = 2 * shards;
        let sites = (0..count).map(|_| Site::prepare(from, to, has_bus_links)).collect::<Result<Vec<_>>>()?;
        for site in &sites {
            site.run("install", from)?;
            site.run("start", from)?;
        }
        let mut sidecars = Vec::new();
        for number in 0..count {
            sidecars.push(Sidecar::start(Path::new(SEGUE), &config(&sites, number, upgrade))?);
        }
        let lab = Self { sidecars, sites, started: Cell::new(0) };
        lab.join()?;
        lab.await_status("all nodes are registered and in sync", |status| {
            let nodes = status["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
            nodes.len() == count
                && nodes.iter().all(|node| node["release"].is_string() && node["in_sync"] == true)
        })?;
        Ok(lab)
    }

    /// Makes a cluster of the stores.
    fn join(&self) -> Result<()> {
        let shards = self.sites.len() / 2;
        let mut ids: Vec<String> = Vec::new();
        for (number, site) in self.sites.iter().enumerate() {
            let up = wait_for(SYNC_TIME_MAX, || Ok(site.cluster(&["MYID"]).ok()))?;
            ids.push(up.with_context(|| format!("n{} does not answer", number + 1))?);
            site.cluster::<()>(&["SET-CONFIG-EPOCH", &(number + 1).to_string()])?;
            if number < shards {
                let slots = number * SLOTS / shards..(number + 1) * SLOTS / shards;
                let slots: Vec<String> = slots.map(|slot| slot.to_string()).collect();
                let words = ["ADDSLOTS"].into_iter().chain(slots.iter().map(String::as_str));
                site.cluster::<()>(&words.collect::<Vec<_>>())?;
            }
            if number == 0 {
                continue;
            }
            let (port, bus) = (self.sites[0].link.to_string(), self.sites[0].bus.to_string());
            site.cluster::<()>(&["MEET", "127.0.0.1", &port, &bus])?;
        }
        for number in shards..2 * shards {
            let follows = || Ok(self.sites[number].cluster::<()>(&["REPLICATE", &ids[number - shards]]).ok());
            wait_for(SYNC_TIME_MAX, follows)?
                .with_context(|| format!("n{} follows no master", number + 1))?;
        }
        Ok(())
    }

    /// Returns what the hook `save_snapshot` of this node prints, as the status shows it.
    pub fn snapshot(&self, number: usize) -> String {
        format!("n{}: the store at port {}", number + 1, self.sites[number].port)
    }

    pub fn stores(&self) -> Vec<SocketAddr> {
        self.sites.iter().map(|site| ([127, 0, 0, 1], site.port).into()).collect()
    }

    /// Runs `CLUSTER …` at the store of a node.
    pub fn cluster<T: redis::FromRedisValue>(&self, number: usize, words: &[&str]) -> Result<T> {
        self.sites[number].cluster(words)
    }

    /// Writes a key with an expiry to each shard that accepts it. A 6.0 gets a longer command for that from a newer master, and so
    /// counts the stream differently.
    pub fn write_timed(&self) {
        for tag in ["a", "b", "c"] {
            let set = redis::cmd("SET").arg(format!("{{{tag}}}:timed")).arg(1).arg("EX").arg(10_000).take();
            let accepts =
                |site: &Site| client::connect(site.port).is_ok_and(|mut store| set.exec(&mut store).is_ok());
            let _is_written = self.sites.iter().any(accepts);
        }
    }

    /// Runs `segue upgrade …` on a node until it succeeds, because a refusal may be due to a cluster that has not settled.
    pub fn command(&self, number: usize, words: &[&str]) -> Result<String> {
        let mut last = String::new();
        let output = wait_for(SYNC_TIME_MAX, || {
            let admin = format!("127.0.0.1:{}", self.sites[number].admin);
            let output = Command::new(SEGUE).arg("upgrade").args(words).args(["--admin", &admin]).output()?;
            if output.status.success() {
                return Ok(Some(String::from_utf8_lossy(&output.stdout).into_owned()));
            }
            last = String::from_utf8_lossy(&output.stderr).into_owned();
            std::thread::sleep(LOOK_PERIOD);
            Ok(None)
        })?;
        output.with_context(|| format!("segue upgrade {words:?}: {last}\n{}", self.logs()))
    }

    /// Returns what `segue check --live` finds from a node: each check's name with its result.
    pub fn check_live(&self, number: usize) -> Result<Vec<(String, String)>> {
        let config = self.sidecars[number].folder().join("segue.toml");
        let output =
            Command::new(SEGUE).args(["check", "--live", "--json", "--config"]).arg(config).output()?;
        let answer: Value = serde_json::from_slice(&output.stdout)?;
        println!("{answer:#}");
        let word = |check: &Value, key: &str| check[key].as_str().unwrap_or_default().to_owned();
        let checks = answer["checks"].as_array().into_iter().flatten();
        Ok(checks.map(|check| (word(check, "check"), word(check, "result"))).collect())
    }

    /// Starts an upgrade of all nodes to this release, by a command at this one.
    pub fn start_upgrade(&self, number: usize, to: &str) -> Result<()> {
        self.command(number, &["start", "--to", to])?;
        self.started.set(self.started.get() + 1);
        Ok(())
    }

    /// Waits until the transaction is in this phase. Fails if it pauses or ends before that.
    pub fn await_phase(&self, phase: &str) -> Result<Value> {
        self.await_status(phase, |status| status["transaction"]["phase"] == phase)
    }

    pub fn await_status(&self, what: &str, is_it: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut last = Value::Null;
        let met = wait_for(TRANSACTION_TIME_MAX, || {
            std::thread::sleep(LOOK_PERIOD);
            if let Ok(status) = self.sidecars[1].upgrade() {
                last = status;
            }
            let transaction = &last["transaction"];
            if transaction["id"].as_u64().unwrap_or_default() < self.started.get() {
                return Ok(None);
            }
            ensure!(
                is_it(&last) || transaction["paused"].is_null() && transaction["over"] != true,
                "the transaction paused or ended before: {what}\n{last:#}\n{}",
                self.logs()
            );
            Ok(is_it(&last).then(|| last.clone()))
        })?;
        met.with_context(|| format!("timed out waiting for: {what}\n{last:#}\n{}", self.logs()))
    }

    pub fn assert_all_run(&self, version: &str) -> Result<()> {
        for (number, site) in self.sites.iter().enumerate() {
            let info = Info::ask(&mut client::connect(site.port)?, "server")?;
            let found = info.get("redis_version").unwrap_or_default();
            ensure!(found.starts_with(version), "n{} runs {found}, expected {version}", number + 1);
        }
        Ok(())
    }

    fn logs(&self) -> String {
        let tail = |text: String| {
            let lines: Vec<_> = text.lines().collect();
            lines[lines.len().saturating_sub(25)..].join("\n")
        };
        let log = |(number, (sidecar, site)): (usize, (&Sidecar, &Site))| {
            let store = fs::read(site.folder.path().join("log")).unwrap_or_default();
            let (sidecar, store) =
                (tail(sidecar.log_text()), tail(String::from_utf8_lossy(&store).into_owned()));
            let nodes = site.cluster::<String>(&["NODES"]).unwrap_or_default();
            format!("--- n{}, sidecar:\n{sidecar}\nstore:\n{store}\n{nodes}", number + 1)
        };
        self.sidecars.iter().zip(&self.sites).enumerate().map(log).collect::<Vec<_>>().join("\n")
    }
}

impl Site {
    fn prepare(from: &str, to: &str, has_bus_link: bool) -> Result<Self> {
        let [link, mesh, admin, metrics] = port::free_ports()?;
        let port = port::free_with_one_above(BUS_OFFSET)?;
        let bus = if has_bus_link { port::free()? } else { port + BUS_OFFSET };
        let folder = tempfile::Builder::new().prefix("segue-shards-").tempdir()?;
        fs::create_dir(folder.path().join("bin"))?;
        for release in [from, to] {
            program(&Store::want(release)?.server, &folder.path().join("bin").join(release))?;
        }
        let options = format!(
            "--cluster-enabled yes --cluster-announce-ip 127.0.0.1 --cluster-announce-port {link} \
             --cluster-announce-bus-port {bus} --cluster-node-timeout 5000"
        );
        fs::write(folder.path().join("options"), options)?;
        Ok(Self { folder, port, link, bus, has_bus_link, mesh, admin, metrics })
    }

    /// Runs the script `store.sh` as a hook does.
    fn run(&self, what: &str, release: &str) -> Result<()> {
        let mut command = Command::new(script());
        let output =
            command.arg(what).arg(self.folder.path()).arg(release).arg(self.port.to_string()).output()?;
        ensure!(output.status.success(), "{what}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    fn cluster<T: redis::FromRedisValue>(&self, words: &[&str]) -> Result<T> {
        let answer = redis::cmd("CLUSTER").arg(words).query(&mut client::connect(self.port)?);
        answer.with_context(|| format!("CLUSTER {words:?}"))
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        drop(self.run("stop", ""));
    }
}

fn config(sites: &[Site], number: usize, upgrade: &str) -> String {
    let own = &sites[number];
    let mut text = format!(
        "[node]\nid = \"n{}\"\nprotocol = \"redis\"\nstore = \"127.0.0.1:{}\"\n\
         [[link]]\nlisten = \"127.0.0.1:{}\"\nto = \"store\"\n\
         [admin]\nlisten = \"127.0.0.1:{}\"\n[metrics]\nlisten = \"127.0.0.1:{}\"\n\
         [mesh]\nlisten = \"127.0.0.1:{}\"\n",
        number + 1,
        own.port,
        own.link,
        own.admin,
        own.metrics,
        own.mesh
    );
    if own.has_bus_link {
        text += &format!("[[link]]\nlisten = \"127.0.0.1:{}\"\nto = \"store\"\nbus = true\n", own.bus);
    }
    for (other, site) in sites.iter().enumerate().filter(|(other, _)| *other != number) {
        text += &format!(
            "[[peer]]\nid = \"n{}\"\nstore = \"127.0.0.1:{}\"\nmesh = \"127.0.0.1:{}\"\n",
            other + 1,
            site.port,
            site.mesh
        );
        if own.has_bus_link {
            // By this port, a sidecar knows who is at the other end of a bus.
            text += &format!("dial = \"127.0.0.1:{}\"\n", site.link);
        }
    }
    text += &format!(
        "[upgrade]\nstart_as_secondary = true\ndisk_free_bytes_min = 1000000\n{upgrade}\n[upgrade.hooks]\n"
    );
    text += "save_snapshot = [\"echo\", \"the store at port {store_port}\"]\n";
    let folder = own.folder.path().display();
    for what in ["stop", "install", "start"] {
        let script = script();
        text += &format!(
            "{what} = [{script:?}, \"{what}\", \"{folder}\", \"{{release}}\", \"{{store_port}}\"]\n"
        );
    }
    let set_aside = workspace().join("config/hooks/set-aside.sh");
    text + &format!(
        "set_aside = [\"env\", \"SEGUE={SEGUE}\", {set_aside:?}, \"{{data}}\", \"{{release}}\", \"{folder}\"]\n"
    )
}
