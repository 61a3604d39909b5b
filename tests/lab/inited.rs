//! Servers that run as daemons, each from its own config file, with sidecars configured by `segue init`. They share loopback, or
//! have a host each.

use std::{
    collections::BTreeMap,
    fmt, fs,
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use redis::{Connection, FromRedisValue};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    child::{ChildProcess, wait_for, write_script},
    client::{self, Info},
    cluster::{BUS_OFFSET, STORE_PORT},
    netns::{Host, Network},
    port,
    stores::Store,
};

const SETTLE_TIME_MAX: Duration = Duration::from_secs(180);
/// The user of the servers and sidecars that have their own hosts. Interception needs one other than root.
const USER: &str = "nobody";
pub const USER_ID: u32 = 65_534;
const SIDECAR_LOG: &str = "sidecar.log";

/// A set of daemonized servers and their sidecars. The servers are killed on drop.
pub struct Site {
    pub nodes: Vec<Node>,
    pub sidecars: Vec<ChildProcess>,
    /// The host that the operator and the clients connect from.
    pub clients: Host,
    segue: PathBuf,
    root: TempDir,
    network: Option<Network>,
}

pub struct Node {
    pub host: Host,
    pub port: u16,
    pub dir: PathBuf,
    pub password: Option<&'static str>,
    /// Path of the config file for this node's sidecar.
    pub config: String,
    /// Whether the server and its sidecar run as [`USER`] instead of the caller.
    has_own_user: bool,
}

impl Site {
    /// Installs each release in its own directory, and writes config files for `count` servers.
    pub fn new(segue: &Path, releases: &[&str], count: usize) -> Result<Self> {
        Self::create(segue, releases, count, None)
    }

    /// Like [`Self::new`], but gives each server its own host, where its links will be intercepted. Its directory is named after
    /// its IP address, so hooks find it with `{store_host}`. This needs root.
    pub fn on_hosts(segue: &Path, releases: &[&str], count: usize) -> Result<Self> {
        let network = Network::new(u8::try_from(count + 1)?)?;
        Self::create(segue, releases, count, Some(network))
    }

    fn create(segue: &Path, releases: &[&str], count: usize, network: Option<Network>) -> Result<Self> {
        let host = |at: usize| network.as_ref().map_or(Host::LOOPBACK, |network| network.hosts[at].clone());
        let has_own_user = network.is_some();
        let root = tempfile::tempdir()?;
        for release in releases {
            let store = Store::want(release)?;
            let dir = root.path().join(store.name());
            fs::create_dir(&dir)?;
            write_script(
                &dir.join("server"),
                &format!("#!/bin/sh\nexec '{}' \"$@\"\n", store.server.display()),
            )?;
        }
        let node = |number| {
            let host = host(number);
            let (port, name, bind) = match network {
                Some(_) => (STORE_PORT, host.ipv4(), "0.0.0.0\nprotected-mode no"),
                None => (port::free_with_one_above(BUS_OFFSET)?, format!("s{number}"), "127.0.0.1"),
            };
            let dir = root.path().join(name);
            fs::create_dir(&dir)?;
            let text = format!(
                "port {port}\nbind {bind}\ndaemonize yes\ndir {0}\npidfile {0}/pid\nlogfile {0}/log\n",
                dir.display()
            );
            fs::write(dir.join("server.conf"), text)?;
            Ok(Node { host, port, dir, password: None, config: String::new(), has_own_user })
        };
        Ok(Self {
            nodes: (0..count).map(node).collect::<Result<_>>()?,
            sidecars: Vec::new(),
            clients: host(count),
            segue: segue.to_owned(),
            root,
            network,
        })
    }

    /// Returns the directory that contains those of the servers.
    #[must_use]
    pub fn root(&self) -> &Path {
        self.root.path()
    }

    /// Returns the path of the servers' binaries, with `VERSION` in place of the number.
    #[must_use]
    pub fn program(&self) -> String {
        self.root().join("redis-VERSION/server").display().to_string()
    }

    /// Gives all files to the servers' user, if they have their own.
    fn chown_files(&self) -> Result<()> {
        if self.network.is_some() {
            self.clients.output(Command::new("chown").args(["-R", &format!("{USER}:")]).arg(self.root()))?;
        }
        Ok(())
    }

    /// Makes all other servers replicas of the first.
    pub fn replicate(&self) -> Result<()> {
        self.nodes[1..].iter().try_for_each(|node| node.configure(&self.nodes[0].replicaof()))
    }

    pub fn start(&self, release: &str, arguments: &[&str]) -> Result<()> {
        self.chown_files()?;
        self.nodes.iter().try_for_each(|node| node.start(release, arguments))?;
        self.await_links()
    }

    pub fn await_links(&self) -> Result<()> {
        let is_linked = |node: &Node| {
            node.info().is_ok_and(|info| info.get("role") == Some("master") || info.is_link_up())
        };
        let linked = wait_for(SETTLE_TIME_MAX, || Ok(self.nodes.iter().all(is_linked).then_some(())))?;
        linked.context("the replicas do not follow their masters")
    }

    /// Runs `segue init` and follows its instructions. `keys` holds extra lines for each sidecar's `[upgrade]` table.
    pub fn init(&mut self, options: &[&str], keys: &str) -> Result<()> {
        let path = |name: &str| self.root.path().join(name).display().to_string();
        let (out, program, password_file) = (path("nodes"), self.program(), path("password"));
        let (store, ports) = (
            self.nodes[0].address().to_string(),
            port::free_row(5 * u16::try_from(self.nodes.len())?)?.to_string(),
        );
        let mut words = [
            &["init", "--json", "--store", &store, "--out", &out, "--ports", &ports, "--program", &program],
            options,
        ]
        .concat();
        if let Some(password) = self.nodes[0].password {
            fs::write(&password_file, password)?;
            words.extend(["--password-file", &password_file]);
        }
        if self.network.is_some() {
            words.extend(["--store-user", USER]);
        }
        let written: Value = serde_json::from_str(&run(&self.clients, Command::new(&self.segue), &words)?)?;
        self.chown_files()?;
        let list = |name: &str| written[name].as_array().cloned().unwrap_or_default();
        let index = |nodes: &[Node], entry: &Value| {
            nodes
                .iter()
                .position(|node| entry["store"] == node.address().to_string())
                .context("init names an unknown server")
        };
        for entry in list("nodes") {
            let at = index(&self.nodes, &entry)?;
            let node = &mut self.nodes[at];
            node.config = format!("{}/segue.toml", entry["written"].as_str().context("no directory")?);
            node.edit_sidecar_config(|text| text.replace("[upgrade]\n", &format!("[upgrade]\n{keys}\n")))?;
            self.start_sidecar(at)?;
        }
        let answering = format!("{0} of {0} sidecars answer", self.nodes.len());
        let ready = wait_for(SETTLE_TIME_MAX, || {
            Ok(self.segue(0, "upgrade status").ok().filter(|status| status.contains(&answering)))
        })?;
        ready.context("the sidecars do not find each other")?;
        if self.network.is_some() && self.nodes.len() > 1 {
            (0..self.nodes.len()).try_for_each(|at| self.segue(at, "intercept install").map(drop))?;
        }
        for order in list("follow") {
            self.nodes[index(&self.nodes, &order)?]
                .ask::<()>(&format!("REPLICAOF 127.0.0.1 {}", order["port"]))?;
        }
        for order in list("announce") {
            let node = &self.nodes[index(&self.nodes, &order)?];
            let mut settings = order["settings"].as_object().into_iter().flatten();
            settings.try_for_each(|(name, port)| node.ask::<()>(&format!("CONFIG SET {name} {port}")))?;
        }
        self.await_links()?;
        self.await_sync()
    }

    pub fn start_sidecar(&mut self, node: usize) -> Result<()> {
        let node = &self.nodes[node];
        let log = fs::File::options().append(true).create(true).open(node.dir.join(SIDECAR_LOG))?;
        let mut sidecar = node.sidecar_command(&self.segue);
        sidecar.args(["run", "--config", &node.config]).stderr(log);
        self.sidecars.push(node.host.enter(|| ChildProcess::spawn(&mut sidecar))?);
        Ok(())
    }

    /// Waits until the sidecars agree that all servers are in sync.
    pub fn await_sync(&self) -> Result<()> {
        let is_synced = |status: Value| {
            status["nodes"].as_array().into_iter().flatten().filter(|node| node["in_sync"] == true).count()
                == self.nodes.len()
        };
        wait_for(SETTLE_TIME_MAX, || Ok(self.status().is_ok_and(is_synced).then_some(())))?
            .context("not all nodes are in sync")
    }

    /// Edits the config of every sidecar, and waits until they have all reloaded it.
    pub fn reconfigure(&self, edit: impl Fn(&str) -> String) -> Result<()> {
        let reloads = |node: &Node| node.sidecar_log().matches("config reloaded").count();
        let before: Vec<_> = self.nodes.iter().map(reloads).collect();
        self.nodes.iter().try_for_each(|node| node.edit_sidecar_config(&edit))?;
        for sidecar in &self.sidecars {
            kill_process(Pid::from_raw(sidecar.pid().cast_signed()).context("no process ID")?, Signal::HUP)?;
        }
        for (node, before) in self.nodes.iter().zip(before) {
            let reloaded = wait_for(SETTLE_TIME_MAX, || Ok((reloads(node) > before).then_some(())))?;
            reloaded.with_context(|| format!("the config is not reloaded: {}", node.sidecar_log()))?;
        }
        Ok(())
    }

    /// Runs a `segue` command with a node's config, and returns its output. If it fails, the error is a [`Failure`].
    pub fn segue(&self, node: usize, words: &str) -> Result<String> {
        let node = &self.nodes[node];
        let words: Vec<_> = words.split(' ').chain(["--config", &node.config]).collect();
        run(&node.host, node.sidecar_command(&self.segue), &words)
    }

    /// Runs a `segue upgrade` subcommand and waits for it to complete.
    pub fn upgrade(&self, words: &str) -> Result<String> {
        self.await_sync()?;
        self.segue(0, &format!("upgrade {words} --wait --timeout 9m"))
    }

    pub fn status(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.segue(0, "upgrade status --json")?)?)
    }

    /// Returns the product and the version of each server, such as `redis-8.0.6`.
    pub fn releases(&self) -> Result<Vec<String>> {
        let release = |info: Info| {
            ["valkey", "redis"]
                .iter()
                .find_map(|name| Some(format!("{name}-{}", info.get(&format!("{name}_version"))?)))
        };
        self.nodes.iter().map(|node| release(node.info()?).context("no version")).collect()
    }

    /// Returns the indexes of the masters.
    #[must_use]
    pub fn masters(&self) -> Vec<usize> {
        (0..self.nodes.len())
            .filter(|at| self.nodes[*at].info().is_ok_and(|info| info.get("role") == Some("master")))
            .collect()
    }
}

/// A `segue` command that has not exited with 0.
#[derive(Debug)]
pub struct Failure {
    pub code: Option<i32>,
    /// The command line, followed by all its output.
    pub text: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Failure {}

/// Runs `segue` on a host, and returns its standard output. If it fails, the error is a [`Failure`].
fn run(host: &Host, mut segue: Command, words: &[&str]) -> Result<String> {
    let output = host.enter(|| Ok(segue.args(words).stdin(Stdio::null()).output()?))?;
    let (shown, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if !output.status.success() {
        let text = format!("segue {}: {errors}\n{shown}", words.join(" "));
        return Err(Failure { code: output.status.code(), text }.into());
    }
    Ok(shown.into_owned())
}

impl Drop for Site {
    fn drop(&mut self) {
        self.sidecars.clear();
        for pid in self.nodes.iter().filter_map(Node::pid) {
            let _exited = kill_process(pid, Signal::KILL);
        }
    }
}

impl Node {
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.host.address(self.port)
    }

    /// Returns the config line that makes another server a replica of this one.
    #[must_use]
    pub fn replicaof(&self) -> String {
        format!("replicaof {} {}\n", self.host.ipv4(), self.port)
    }

    /// Returns a command that runs `program` as the server's user, with the capability that interception needs.
    #[must_use]
    pub fn sidecar_command(&self, program: &Path) -> Command {
        self.command(program, &["--inh-caps=+net_admin", "--ambient-caps=+net_admin"])
    }

    fn command(&self, program: &Path, privileges: &[&str]) -> Command {
        if !self.has_own_user {
            return Command::new(program);
        }
        let mut command = Command::new("setpriv");
        command.args([format!("--reuid={USER_ID}"), format!("--regid={USER_ID}")]).arg("--clear-groups");
        command.args(privileges).arg(program).current_dir(&self.dir);
        command
    }

    fn edit_sidecar_config(&self, edit: impl Fn(&str) -> String) -> Result<()> {
        Ok(fs::write(&self.config, edit(&fs::read_to_string(&self.config)?))?)
    }

    #[must_use]
    pub fn sidecar_log(&self) -> String {
        crate::read_log(&self.dir.join(SIDECAR_LOG))
    }

    #[must_use]
    pub fn file(&self) -> PathBuf {
        self.dir.join("server.conf")
    }

    /// Appends lines to the server's config file.
    pub fn configure(&self, lines: &str) -> Result<()> {
        Ok(fs::write(self.file(), fs::read_to_string(self.file())? + lines)?)
    }

    /// Starts the server, and waits until it has loaded its data.
    pub fn start(&self, release: &str, arguments: &[&str]) -> Result<()> {
        let mut server = self.command(&Store::want(release)?.server, &[]);
        let output = self.host.enter(|| Ok(server.arg(self.file()).args(arguments).output()?))?;
        ensure!(
            output.status.success(),
            "{release} does not start: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        let loaded = wait_for(SETTLE_TIME_MAX, || {
            Ok(self.info().ok().filter(|info| info.get("loading") == Some("0")))
        })?;
        loaded.map(drop).with_context(|| format!("{release} does not answer: {}", self.log()))
    }

    /// Stops the server with SIGTERM, as a host shutdown would.
    pub fn stop(&self) -> Result<()> {
        self.end(Signal::TERM)
    }

    pub fn crash(&self) -> Result<()> {
        self.end(Signal::KILL)
    }

    fn end(&self, signal: Signal) -> Result<()> {
        let pid = self.pid().context("the server does not run")?;
        kill_process(pid, signal)?;
        let runs =
            || fs::read(format!("/proc/{}/cmdline", pid.as_raw_pid())).is_ok_and(|title| !title.is_empty());
        let listens = || TcpStream::connect(("127.0.0.1", self.port)).is_ok();
        let has_stopped = || Ok((!runs() && !listens()).then_some(()));
        self.host.enter(|| wait_for(SETTLE_TIME_MAX, has_stopped))?.context("the server does not stop")
    }

    #[must_use]
    pub fn pid(&self) -> Option<Pid> {
        Pid::from_raw(fs::read_to_string(self.dir.join("pid")).ok()?.trim().parse().ok()?)
    }

    pub fn connect(&self) -> Result<Connection> {
        let mut connection = self.host.enter(|| client::connect(self.port))?;
        self.password.map(|password| redis::cmd("AUTH").arg(password).exec(&mut connection)).transpose()?;
        Ok(connection)
    }

    /// Sends the server a command, given as space-separated words.
    pub fn ask<T: FromRedisValue>(&self, command: &str) -> Result<T> {
        Ok(redis::Cmd::new().arg(command.split(' ').collect::<Vec<_>>()).query(&mut self.connect()?)?)
    }

    pub fn info(&self) -> Result<Info> {
        Info::ask(&mut self.connect()?, "default")
    }

    /// Makes the server rewrite its append-only file, if it has one, and waits for the rewrite to finish.
    pub fn rewrite_files(&self) -> Result<()> {
        const WRITE_TIME_MAX: Duration = Duration::from_secs(300);
        let await_idle = || {
            let is_idle = || Ok((self.info()?.get("aof_rewrite_in_progress") == Some("0")).then_some(()));
            wait_for(WRITE_TIME_MAX, is_idle)?.context("the rewrite doesn't end")
        };
        if self.info()?.get("aof_enabled") == Some("1") {
            await_idle()?;
            self.ask::<()>("BGREWRITEAOF")?;
        }
        await_idle()
    }

    pub fn settings(&self) -> Result<BTreeMap<String, String>> {
        self.ask("CONFIG GET *")
    }

    #[must_use]
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.dir.join("log")).unwrap_or_default()).into_owned()
    }

    /// Returns the number of full syncs that the server has received.
    #[must_use]
    pub fn full_syncs(&self) -> usize {
        self.log().matches("Full resync from").count()
    }
}
