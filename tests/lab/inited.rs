//! Servers that run as daemons on loopback, each from its own config file, with sidecars configured by `segue init`.

use std::{
    collections::BTreeMap,
    fs,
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
    cluster::BUS_OFFSET,
    port,
    stores::Store,
};

const SETTLE_TIME_MAX: Duration = Duration::from_secs(180);

/// A set of daemonized servers and their sidecars. The servers are killed on drop.
pub struct Site {
    pub nodes: Vec<Node>,
    pub sidecars: Vec<ChildProcess>,
    segue: PathBuf,
    root: TempDir,
}

pub struct Node {
    pub port: u16,
    pub dir: PathBuf,
    pub password: Option<&'static str>,
    /// Path of the config file for this node's sidecar.
    config: String,
}

impl Site {
    /// Installs each release in its own directory, and writes config files for `count` servers.
    pub fn new(segue: &Path, releases: &[&str], count: usize) -> Result<Self> {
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
            let (port, dir) =
                (port::free_with_one_above(BUS_OFFSET)?, root.path().join(format!("s{number}")));
            fs::create_dir(&dir)?;
            let text = format!(
                "port {port}\nbind 127.0.0.1\ndaemonize yes\ndir {0}\npidfile {0}/pid\nlogfile {0}/log\n",
                dir.display()
            );
            fs::write(dir.join("server.conf"), text)?;
            Ok(Node { port, dir, password: None, config: String::new() })
        };
        Ok(Self {
            nodes: (0..count).map(node).collect::<Result<_>>()?,
            sidecars: Vec::new(),
            segue: segue.to_owned(),
            root,
        })
    }

    /// Makes all other servers replicas of the first.
    pub fn replicate(&self) -> Result<()> {
        self.nodes[1..]
            .iter()
            .try_for_each(|node| node.configure(&format!("replicaof 127.0.0.1 {}\n", self.nodes[0].port)))
    }

    pub fn start(&self, release: &str, arguments: &[&str]) -> Result<()> {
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
        let (out, program, password_file) = (path("nodes"), path("redis-VERSION/server"), path("password"));
        let (store, ports) = (
            format!("127.0.0.1:{}", self.nodes[0].port),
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
        let written: Value = serde_json::from_str(&self.run(&words)?)?;
        let list = |name: &str| written[name].as_array().cloned().unwrap_or_default();
        let index = |nodes: &[Node], entry: &Value| {
            nodes
                .iter()
                .position(|node| entry["store"] == format!("127.0.0.1:{}", node.port))
                .context("init names an unknown server")
        };
        for entry in list("nodes") {
            let (at, config) = (index(&self.nodes, &entry)?, entry["config"].as_str().context("no config")?);
            fs::write(
                config,
                fs::read_to_string(config)?.replace("[upgrade]\n", &format!("[upgrade]\n{keys}\n")),
            )?;
            config.clone_into(&mut self.nodes[at].config);
            self.start_sidecar(at)?;
        }
        let answering = format!("{0} of {0} sidecars answer", self.nodes.len());
        let ready = wait_for(SETTLE_TIME_MAX, || {
            Ok(self.segue(0, "upgrade status").ok().filter(|status| status.contains(&answering)))
        })?;
        ready.context("the sidecars do not find each other")?;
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
        let Node { dir, config, .. } = &self.nodes[node];
        let log = fs::File::options().append(true).create(true).open(dir.join("sidecar.log"))?;
        let mut command = Command::new(&self.segue);
        self.sidecars.push(ChildProcess::spawn(command.args(["run", "--config", config]).stderr(log))?);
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

    fn run(&self, words: &[&str]) -> Result<String> {
        let output = Command::new(&self.segue).args(words).stdin(Stdio::null()).output()?;
        let (shown, errors) =
            (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        ensure!(output.status.success(), "segue {}: {errors}\n{shown}", words.join(" "));
        Ok(shown.into_owned())
    }

    /// Runs a `segue` command with a node's config, and returns its output.
    pub fn segue(&self, node: usize, words: &str) -> Result<String> {
        self.run(&words.split(' ').chain(["--config", &self.nodes[node].config]).collect::<Vec<_>>())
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
    pub fn file(&self) -> PathBuf {
        self.dir.join("server.conf")
    }

    /// Appends lines to the server's config file.
    pub fn configure(&self, lines: &str) -> Result<()> {
        Ok(fs::write(self.file(), fs::read_to_string(self.file())? + lines)?)
    }

    /// Starts the server, and waits until it has loaded its data.
    pub fn start(&self, release: &str, arguments: &[&str]) -> Result<()> {
        let output = Command::new(Store::want(release)?.server).arg(self.file()).args(arguments).output()?;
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
        let pid = self.pid().context("the server does not run")?;
        kill_process(pid, Signal::TERM)?;
        let runs =
            || fs::read(format!("/proc/{}/cmdline", pid.as_raw_pid())).is_ok_and(|title| !title.is_empty());
        wait_for(SETTLE_TIME_MAX, || {
            Ok((!runs() && std::net::TcpStream::connect(("127.0.0.1", self.port)).is_err()).then_some(()))
        })?
        .context("the server does not stop")
    }

    fn pid(&self) -> Option<Pid> {
        Pid::from_raw(fs::read_to_string(self.dir.join("pid")).ok()?.trim().parse().ok()?)
    }

    pub fn connect(&self) -> Result<Connection> {
        let mut connection = client::connect(self.port)?;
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
