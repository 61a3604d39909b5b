//! `segue init`: what it writes for a running cluster is enough to upgrade it, without a file written by hand.

use std::{
    collections::BTreeMap,
    fs,
    io::{Read as _, Write as _},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use redis::cmd;
use rustix::process::{Pid, Signal, kill_process};
use segue_lab::{
    child::{ChildProcess, wait_for},
    client::{self, Info},
    cluster::{BUS_OFFSET, form_shards},
    port, sentinel, server,
    stores::Store,
    test_ca::TestCa,
    workspace,
};
use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::SYNC_TIME_MAX;

const SEGUE: &str = env!("CARGO_BIN_EXE_segue");
const WRITES: u64 = 200;

/// Servers that run as daemons from configuration files. They are ended when this value is dropped.
struct Stores {
    nodes: Vec<Node>,
    folder: TempDir,
}

struct Node {
    /// Port for other servers and for sidecars.
    port: u16,
    /// Port for this test, which uses no TLS.
    plain: u16,
}

impl Stores {
    /// Starts each node with these settings. The first one is the master of the others, if the settings say so.
    fn start(release: &str, nodes: Vec<Node>, settings: impl Fn(&Node) -> String) -> Result<Self> {
        let stores = Self { nodes, folder: tempfile::tempdir()? };
        for node in &stores.nodes {
            let folder = stores.folder.path().join(node.plain.to_string());
            fs::create_dir(&folder)?;
            let text = format!(
                "port {}\nbind 127.0.0.1\ndaemonize yes\nrepl-diskless-sync-delay 0\n{}\
                 dir {2}\npidfile {2}/pid\nlogfile {2}/log\n",
                node.plain,
                settings(node),
                folder.display()
            );
            fs::write(folder.join("redis.conf"), text)?;
            let server = program().replace("VERSION", release);
            let status = Command::new(server).arg(folder.join("redis.conf")).status()?;
            ensure!(status.success(), "the server on port {} does not start", node.plain);
        }
        Ok(stores)
    }

    /// Waits until all but the first `masters` nodes are in sync with their masters.
    fn await_links(&self, masters: usize) -> Result<()> {
        let is_linked =
            |node: &Node| node.info().is_ok_and(|replica| replica.get("master_link_status") == Some("up"));
        let synced =
            wait_for(SYNC_TIME_MAX, || Ok(self.nodes.iter().skip(masters).all(is_linked).then_some(())))?;
        synced.context("the replicas do not follow their masters")
    }

    /// Does what `segue init` says for these servers, up to a `segue check --live` without faults.
    fn bring_in_sidecars(&self, options: &[&str]) -> Result<Sidecars> {
        let out: PathBuf = self.folder.path().join("nodes");
        let (out, count) = (out.to_str().context("no UTF-8")?, self.nodes.len());
        let ports = port::free_row(5 * u16::try_from(count)?)?.to_string();
        let store = format!("127.0.0.1:{}", self.nodes.last().context("no node")?.port);
        let words =
            ["init", "--store", &store, "--out", out, "--ports", &ports, "--program", &program(), "--json"];
        let settings = || self.nodes.iter().map(Node::settings).collect::<Result<Vec<_>>>();
        let before = settings()?;
        let written: Value = serde_json::from_str(&segue(&[&words, options].concat())?)?;
        ensure!(settings()? == before, "segue init changes the settings of a server");
        let configs = list(&written, "nodes")?.iter().map(|node| text(node, "config"));
        let configs = configs.collect::<Result<Vec<_>>>()?;
        let running = configs.iter().map(|config| run_sidecar(config)).collect::<Result<Vec<_>>>()?;
        let configs: Vec<String> = configs.into_iter().map(str::to_owned).collect();
        let config = configs.first().context("no node")?;
        let ready = wait_for(SYNC_TIME_MAX, || {
            let status = segue(&["upgrade", "status", "--config", config]).unwrap_or_default();
            Ok(status.contains(&format!("{count} of {count} sidecars answer")).then_some(()))
        })?;
        ready.context("the sidecars do not find each other")?;
        for order in list(&written, "follow")? {
            let follow = cmd("REPLICAOF").arg(text(order, "host")?).arg(order["port"].as_u64()).take();
            follow.exec(&mut self.named(text(order, "store")?)?.connect()?)?;
        }
        for order in list(&written, "announce")? {
            let mut store = self.named(text(order, "store")?)?.connect()?;
            for (name, port) in order["settings"].as_object().context("no settings")? {
                cmd("CONFIG").arg("SET").arg(name).arg(port.as_u64()).exec(&mut store)?;
            }
            cmd("CONFIG").arg("REWRITE").exec(&mut store)?;
        }
        // Right after the orders, the replicas are not in sync.
        let mut faults = String::new();
        let checked = wait_for(SYNC_TIME_MAX, || {
            let checked = segue(&["check", "--live", "--config", config]);
            Ok(checked.map_err(|error| faults = error.to_string()).ok())
        })?;
        checked.with_context(|| format!("segue check --live finds faults: {faults}"))?;
        Ok(Sidecars { configs, _running: running })
    }

    /// Makes new certificates, and waits until all sidecars use them.
    fn renew_certificates(&self, sidecars: &Sidecars) -> Result<()> {
        let ends = || -> Result<Vec<Option<u64>>> {
            let end = |config: &String| {
                let status: Value = serde_json::from_str(&segue(&["status", "--json", "--config", config])?)?;
                let certificates = list(&status, "certificates")?.iter();
                let own =
                    certificates.filter(|end| end["table"] == "mesh" && end["key"] == "certificate_file");
                Ok(own.filter_map(|end| end["ends_at_unix_s"].as_u64()).next())
            };
            sidecars.configs.iter().map(end).collect()
        };
        let before = ends()?;
        ensure!(before.iter().all(Option::is_some), "the status lacks the end of a certificate: {before:?}");
        let out = self.folder.path().join("nodes");
        segue(&["init", "--renew", "--out", out.to_str().context("no UTF-8")?])?;
        let renewed = wait_for(SYNC_TIME_MAX, || {
            let now = ends()?;
            Ok(now.iter().zip(&before).all(|(now, before)| now > before).then_some(()))
        })?;
        renewed
            .with_context(|| format!("not all sidecars use the new certificates: {before:?}, {:?}", ends()))
    }

    /// Returns the server with this address.
    fn named(&self, address: &str) -> Result<&Node> {
        let port: u16 = address.rsplit_once(':').context("no port")?.1.parse()?;
        self.nodes.iter().find(|node| node.port == port).with_context(|| format!("no server at {address}"))
    }

    /// Upgrades the servers to 8.0, returns them to `from`, and finalizes a second upgrade. All must keep the same keys.
    fn upgrade(&self, sidecars: &Sidecars, from: &str) -> Result<()> {
        let count = || -> Result<u64> {
            let keys = |node: &Node| Ok(cmd("DBSIZE").query::<u64>(&mut node.connect()?)?);
            self.nodes.iter().map(keys).sum()
        };
        let keys = count()?;
        ensure!(keys >= 2 * WRITES, "the servers have {keys} keys");
        for (action, version) in [
            (&["start", "--to", "redis-8.0"][..], "8.0."),
            (&["rollback"], from),
            (&["start", "--to", "redis-8.0"], "8.0."),
            (&["finalize"], "8.0."),
        ] {
            let options = ["--wait", "--timeout", "5m", "--config", &sidecars.configs[0]];
            let command = [&["upgrade"], action, &options].concat();
            // The last upgrade has closed links at its end, so that a replica may have to connect again.
            let ended = wait_for(SYNC_TIME_MAX, || match segue(&command) {
                Err(error) if error.to_string().contains("in sync") => Ok(None),
                ended => ended.map(Some),
            })?;
            ended.with_context(|| format!("no replica is in sync after {SYNC_TIME_MAX:?}"))?;
            for node in &self.nodes {
                let found = node.info()?;
                let found = found.get("redis_version").unwrap_or_default();
                ensure!(found.starts_with(version), "{found} runs after {action:?}");
            }
            let left = count()?;
            ensure!(left == keys, "{left} of {keys} keys are there after {action:?}");
        }
        Ok(())
    }
}

impl Drop for Stores {
    fn drop(&mut self) {
        for node in &self.nodes {
            let pid = fs::read_to_string(self.folder.path().join(node.plain.to_string()).join("pid"));
            if let Some(pid) = pid.ok().and_then(|pid| Pid::from_raw(pid.trim().parse().ok()?)) {
                let _ended_already = kill_process(pid, Signal::KILL);
            }
        }
    }
}

impl Node {
    fn without_tls(port: u16) -> Self {
        Self { port, plain: port }
    }

    fn connect(&self) -> Result<redis::Connection> {
        client::connect(self.plain)
    }

    fn info(&self) -> Result<Info> {
        Info::ask(&mut self.connect()?, "all")
    }

    /// The server gives them in changing orders.
    fn settings(&self) -> Result<BTreeMap<String, String>> {
        Ok(cmd("CONFIG").arg(&["GET", "*"]).query(&mut self.connect()?)?)
    }

    fn write(&self) -> Result<()> {
        let mut client = self.connect()?;
        for number in 0..WRITES {
            // In a cluster, the part in braces tells the slot.
            cmd("SET").arg(format!("{{a}}{number}")).arg(number).exec(&mut client)?;
        }
        Ok(())
    }
}

struct Sidecars {
    configs: Vec<String>,
    _running: Vec<ChildProcess>,
}

/// Returns the path of every release's program, as an operator would give it.
fn program() -> String {
    workspace().join("target/stores/redis-VERSION/bin/redis-server").display().to_string()
}

fn segue(words: &[&str]) -> Result<String> {
    let output = Command::new(SEGUE).args(words).stdin(Stdio::null()).output()?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (shown, errors) = (text(&output.stdout), text(&output.stderr));
    ensure!(output.status.success(), "segue {}: {errors}\n{shown}", words.join(" "));
    Ok(shown)
}

fn text<'a>(value: &'a Value, field: &str) -> Result<&'a str> {
    value[field].as_str().with_context(|| format!("{value} has no {field}"))
}

fn list<'a>(value: &'a Value, field: &str) -> Result<&'a Vec<Value>> {
    value[field].as_array().with_context(|| format!("{value} has no {field}"))
}

fn run_sidecar(config: &str) -> Result<ChildProcess> {
    let log = fs::File::create(Path::new(config).with_file_name("log"))?;
    let mut command = Command::new(SEGUE);
    command.args(["run", "--config", config]).env("SEGUE", SEGUE).stderr(log);
    ChildProcess::spawn(&mut command)
}

#[test]
fn a_cluster_is_upgraded_with_what_init_has_written() -> Result<()> {
    let ports: [u16; 3] = port::free_ports()?;
    let [master, ..] = ports;
    let stores = Stores::start("7.0.15", ports.map(Node::without_tls).into(), |node| {
        if node.port == master { String::new() } else { format!("replicaof 127.0.0.1 {master}\n") }
    })?;
    stores.await_links(1)?;
    stores.nodes[0].write()?;
    let sidecars = stores.bring_in_sidecars(&[])?;
    stores.renew_certificates(&sidecars)?;
    stores.upgrade(&sidecars, "7.0.")
}

/// The terminal shows neither the password, nor is that given on the command line.
#[test]
fn the_password_of_the_stores_is_asked_for_on_a_terminal() -> Result<()> {
    const PASSWORD: &str = "a secret";
    let stores = Stores::start("7.0.15", vec![Node::without_tls(port::free()?)], |_| {
        format!("requirepass \"{PASSWORD}\"\n")
    })?;
    let out = stores.folder.path().join("nodes");
    let (address, program) = (format!("127.0.0.1:{}", stores.nodes[0].port), program());
    let command = format!("{SEGUE} init --store {address} --program {program} --out {}", out.display());
    // Runs the command on a terminal of its own.
    let mut terminal = Command::new("script")
        .args(["--quiet", "--return", "--command", &command, "/dev/null"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut answers = terminal.stdin.take().context("no stdin")?;
    let mut shown = terminal.stdout.take().context("no stdout")?;
    let mut text = String::new();
    for (question, answer) in [("The server wants a password:", PASSWORD), ("User that the sidecars", "")] {
        while !text.contains(question) {
            let mut part = [0; 1024];
            let length = shown.read(&mut part)?;
            ensure!(length > 0, "no question {question:?}: {text}");
            text += &String::from_utf8_lossy(&part[..length]);
        }
        writeln!(answers, "{answer}")?;
    }
    shown.read_to_string(&mut text)?;
    ensure!(terminal.wait()?.success(), "segue init fails: {text}");
    ensure!(!text.contains(PASSWORD), "the terminal shows the password: {text}");
    ensure!(fs::read_to_string(out.join("n1/store.password"))? == format!("{PASSWORD}\n"), "{text}");
    Ok(())
}

#[test]
fn stores_with_tls_are_upgraded_with_what_init_has_written() -> Result<()> {
    let authority = TestCa::new("the lab")?;
    let [own, shown] = [authority.issue("store")?, authority.issue("segue")?];
    let [master, second, third, plain @ ..]: [u16; 6] = port::free_ports()?;
    let nodes = [master, second, third].into_iter().zip(plain).map(|(port, plain)| Node { port, plain });
    let stores = Stores::start("7.0.15", nodes.collect(), |node| {
        let files = format!(
            "tls-cert-file {}\ntls-key-file {}\ntls-ca-cert-file {}\n",
            own.certificate.display(),
            own.key.display(),
            own.ca.display()
        );
        let follows =
            if node.port == master { String::new() } else { format!("replicaof 127.0.0.1 {master}\n") };
        format!("tls-port {}\ntls-replication yes\n{files}{follows}", node.port)
    })?;
    stores.await_links(1)?;
    stores.nodes[0].write()?;

    let plain = format!("127.0.0.1:{}", stores.nodes[0].plain);
    let refused = segue(&["init", "--store", &plain]).map(drop).unwrap_err().to_string();
    ensure!(refused.contains("name its tls-port by --store"), "{refused}");
    let [ca, certificate, key] =
        [&shown.ca, &shown.certificate, &shown.key].map(|file| file.display().to_string());
    let options = ["--tls-ca", &ca, "--tls-certificate", &certificate, "--tls-key", &key];
    let sidecars = stores.bring_in_sidecars(&options)?;
    stores.upgrade(&sidecars, "7.0.")
}

/// Before 7.0, stores drop the pings of newer ones, unless the sidecars on the bus change them.
#[test]
fn a_cluster_with_shards_on_one_host_is_upgraded_with_what_init_has_written() -> Result<()> {
    const MASTERS: usize = 2;
    let node = |_| Ok(Node::without_tls(port::free_with_one_above(BUS_OFFSET)?));
    let nodes = (0..2 * MASTERS).map(node).collect::<Result<Vec<_>>>()?;
    let stores =
        Stores::start("6.2.14", nodes, |_| "cluster-enabled yes\ncluster-node-timeout 5000\n".to_owned())?;
    let server =
        |node: &Node| Ok((node.connect()?, ([127, 0, 0, 1], node.port).into(), node.port + BUS_OFFSET));
    let started =
        wait_for(SYNC_TIME_MAX, || Ok(stores.nodes.iter().map(server).collect::<Result<_>>().ok()))?;
    form_shards(started.context("the servers do not answer")?, MASTERS)?;
    stores.await_links(MASTERS)?;
    stores.nodes[1].write()?;

    let sidecars = stores.bring_in_sidecars(&[])?;
    stores.upgrade(&sidecars, "6.2.")
}

#[test]
fn each_mistake_in_the_first_command_has_its_own_remedy() -> Result<()> {
    let (store, folder) = (Store::want("redis-7.0")?, tempfile::tempdir()?);
    let master = server::Server::start(&store, server::Options::new())?;
    let sentinel = sentinel::Sentinel::start(
        &store,
        &sentinel::Options {
            port: port::free()?,
            bind: None,
            master: master.address().parse()?,
            down_after_ms: 60_000,
            user: None,
        },
    )?;
    wait_for(server::SYNC_TIME_MAX, || Ok(sentinel.client().ok()))?.context("the Sentinel doesn't start")?;
    cmd("CONFIG").arg(&["SET", "requirepass", "secret"]).exec(&mut master.client()?)?;
    let (out, file) = (folder.path().join("out").display().to_string(), folder.path().join("password"));
    fs::write(&file, "secret \n")?;
    let login = ["--password-file", file.to_str().context("no path")?];
    for (address, more, message) in [
        (format!("127.0.0.1:{}", sentinel.port()), &[][..], &*format!("{}: ", master.address())),
        (master.address(), &[], "specify its password with --password-file"),
        (master.address(), &login, "ends with a blank"),
        (format!("127.0.0.1:{}", port::free()?), &[], "check that a server listens there"),
    ] {
        let refusal = format!(
            "{:#}",
            segue(&[&["init", "--out", &out, "--store", &address], more].concat()).unwrap_err()
        );
        ensure!(refusal.contains(message), "{address}: {refusal}");
    }
    Ok(())
}
