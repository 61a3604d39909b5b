//! Lab for upgrades: three nodes, each a real store with a `segue run` beside it, joined in a mesh.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use segue_lab::{
    child::{wait_for, write_script},
    client,
    client::Info,
    port,
    sidecar::Sidecar,
    stores::Store,
    workspace,
};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::{self, Runtime};

use crate::switchover::proxy::{self, Gate};

/// Time limit for a transaction of three nodes under load on a slow machine.
pub const TRANSACTION_TIME_MAX: Duration = Duration::from_secs(240);
pub const SYNC_TIME_MAX: Duration = Duration::from_secs(120);
/// Texts of `segue upgrade` when it is unknown whether a command will take effect.
const UNKNOWN_OUTCOMES: [&str; 3] =
    ["it may still come to be", "it may have been agreed", "did not answer within"];
/// Shell command of every hook. It runs the script, and before it a file in the sidecar's folder that has the hook's
/// name.
const HOOK_COMMAND: &str = r#"[ ! -e "./$0" ] || . "./$0"; exec "$@""#;
pub const NODES: [&str; 3] = ["n1", "n2", "n3"];
/// Path of the `segue` of this build.
pub const SEGUE: &str = env!("CARGO_BIN_EXE_segue");

/// Settings that differ from test to test.
pub struct Plan {
    /// Short name of the old release, such as `redis-6.0`.
    pub from: &'static str,
    pub to: &'static str,
    /// More lines of `[upgrade]`.
    pub upgrade: &'static str,
    /// More tables of each sidecar's config.
    pub tables: &'static str,
    /// Another command for a hook of one node: node, hook and command.
    pub hook: Option<(&'static str, &'static str, &'static str)>,
    /// A node whose new program is missing.
    pub without_program: Option<&'static str>,
    /// More options of the stores.
    pub options: &'static str,
    /// True if sidecars reach the stores of other nodes through [`Lab::gates`].
    pub gated: bool,
    /// The `segue` of each node.
    pub programs: [&'static str; 3],
    /// A node, and a peer at whose `dial` in the node's config nobody listens.
    pub dead_dial: Option<(&'static str, &'static str)>,
    /// Lines of `[mesh]` that name an etcd. Without them, the sidecars use their own Raft.
    pub etcd: &'static str,
}

impl Plan {
    pub const fn new(from: &'static str, to: &'static str) -> Self {
        Self {
            from,
            to,
            upgrade: "",
            tables: "",
            hook: None,
            without_program: None,
            options: "",
            gated: false,
            programs: [SEGUE; 3],
            dead_dial: None,
            etcd: "",
        }
    }
}

pub struct Lab {
    /// The sidecars. They are dropped before the stores that they need.
    pub sidecars: Vec<Sidecar>,
    pub stores: Vec<Site>,
    /// Gate before each store, if the plan asks for gates.
    pub gates: Vec<Arc<Gate>>,
    programs: [&'static str; 3],
    /// The runtime of the gates.
    _runtime: Runtime,
}

/// A node's store. It is stopped when this value is dropped.
pub struct Site {
    pub folder: TempDir,
    pub port: u16,
    /// Port at which the sidecars of other nodes reach the store.
    peer: u16,
    pub link: u16,
    pub mesh: u16,
    admin: u16,
    metrics: u16,
}

impl Lab {
    /// Starts all nodes, and waits until they are in sync. n1 is master, and the others follow it through its
    /// sidecar.
    pub fn start(plan: &Plan) -> Result<Self> {
        let (from, to) = (Store::want(plan.from)?, Store::want(plan.to)?);
        let runtime = runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let (mut stores, mut gates) = (Vec::new(), Vec::new());
        for node in NODES {
            let [port, link, mesh, admin, metrics] = port::free_ports()?;
            let folder = tempfile::Builder::new().prefix("segue-upgrade-").tempdir()?;
            fs::create_dir(folder.path().join("bin"))?;
            program(&from.server, &folder.path().join("bin").join(plan.from))?;
            if plan.without_program != Some(node) {
                program(&to.server, &folder.path().join("bin").join(plan.to))?;
            }
            fs::write(folder.path().join("options"), plan.options)?;
            let mut peer = port;
            if plan.gated {
                let gate = Arc::new(Gate::default());
                peer = runtime.block_on(proxy::start(port, gate.clone()))?;
                gates.push(gate);
            }
            stores.push(Site { folder, port, peer, link, mesh, admin, metrics });
        }
        let mut sidecars = Vec::new();
        for (number, node) in NODES.into_iter().enumerate() {
            let config = config(plan, &stores, number)?;
            let sidecar = Sidecar::start(Path::new(plan.programs[number]), &config)
                .with_context(|| format!("the sidecar of {node}"))?;
            sidecars.push(sidecar);
        }
        for (number, site) in stores.iter().enumerate() {
            site.run("install", plan.from, None)?;
            site.run("start", plan.from, (number > 0).then(|| stores[0].link))?;
        }
        let lab = Self { sidecars, stores, gates, programs: plan.programs, _runtime: runtime };
        wait_for(SYNC_TIME_MAX, || Ok(lab.are_in_sync(0)?.then_some(())))?
            .context("the replicas' links do not come up at the start")?;
        wait_for(SYNC_TIME_MAX, || Ok(lab.are_registered()?.then_some(())))?
            .with_context(|| format!("not all nodes are registered: {:#?}", lab.status(0)))?;
        Ok(lab)
    }

    /// Makes a hook of the node run these lines of shell before the script, whose arguments they can use or change:
    /// `$2` is the hook, `$3` the folder, `$4` the release, `$5` the port, `$6` and `$7` are the master.
    pub fn override_hook(&self, number: usize, hook: &str, lines: &str) -> Result<()> {
        Ok(fs::write(self.sidecars[number].folder().join(hook), lines)?)
    }

    /// Makes a hook of the node wait until [`Self::unblock_hook`] is called.
    pub fn block_hook(&self, number: usize, hook: &str) -> Result<()> {
        Ok(fs::write(self.hook_block(number, hook), "")?)
    }

    pub fn await_blocked_hook(&self, node: &str, hook: &str) -> Result<()> {
        self.await_status(&format!("{hook} of {node} is pending"), |status| {
            let mut pending = status["transaction"]["pending"].as_array().into_iter().flatten();
            pending.any(|action| action["node"] == node && action["step"] == hook)
        })?;
        Ok(())
    }

    /// Returns how often a hook of the node has begun to wait.
    pub fn blocked_hooks(&self, number: usize) -> usize {
        let held = fs::read_to_string(self.stores[number].folder.path().join("held"));
        held.map_or(0, |held| held.lines().count())
    }

    pub fn unblock_hook(&self, number: usize, hook: &str) -> Result<()> {
        Ok(fs::remove_file(self.hook_block(number, hook))?)
    }

    fn hook_block(&self, number: usize, hook: &str) -> PathBuf {
        self.stores[number].folder.path().join(format!("hold-{hook}"))
    }

    /// Adds a release that can be installed on the node.
    pub fn add_program(&self, number: usize, release: &str) -> Result<()> {
        program(&Store::want(release)?.server, &self.stores[number].folder.path().join("bin").join(release))
    }

    /// Returns the address of a node's admin API.
    pub fn admin(&self, number: usize) -> String {
        format!("127.0.0.1:{}", self.stores[number].admin)
    }

    pub fn ports(&self) -> [u16; 3] {
        [0, 1, 2].map(|number| self.stores[number].port)
    }

    /// Returns the ports of the sidecars' metrics.
    pub fn metrics_ports(&self) -> [u16; 3] {
        [0, 1, 2].map(|number| self.stores[number].metrics)
    }

    /// Runs `segue upgrade …` on a node. Returns its output, or its error messages if it fails.
    pub fn upgrade(&self, number: usize, words: &[&str]) -> Result<Result<String, String>> {
        self.segue(number, &[&["upgrade"], words].concat())
    }

    /// Runs a command against a node's sidecar. Returns its output, or its error messages if it fails.
    pub fn segue(&self, number: usize, words: &[&str]) -> Result<Result<String, String>> {
        let output = Command::new(self.programs[number])
            .args(words)
            .args(["--admin", &self.admin(number)])
            .output()?;
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        Ok(if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) })
    }

    /// Returns the output of `segue losses` on a node.
    pub fn losses(&self, number: usize) -> Result<String> {
        self.segue(number, &["losses"])?.map_err(|why| anyhow::anyhow!("no losses: {why}"))
    }

    /// Runs `segue upgrade …` until its outcome is known. On a slow machine the first try may take effect although it
    /// timed out, and then a repeated command fails because there is nothing left to do.
    pub fn command(&self, number: usize, words: &[&str]) -> Result<String> {
        let mut is_outcome_unknown = false;
        let outcome = wait_for(SYNC_TIME_MAX, || match self.upgrade(number, words)? {
            Ok(output) => Ok(Some(output)),
            Err(why) if UNKNOWN_OUTCOMES.iter().any(|open| why.contains(open)) => {
                println!("segue upgrade {words:?} is tried again: {why}");
                is_outcome_unknown = true;
                Ok(None)
            }
            Err(why) if is_outcome_unknown => Ok(Some(why)),
            Err(why) => bail!("segue upgrade {words:?}: {why}"),
        })?;
        outcome
            .with_context(|| format!("segue upgrade {words:?}: the outcome stays unknown after many tries"))
    }

    /// Starts an upgrade. It is tried again while it is refused, because a secondary may lag behind for a moment.
    pub fn start_upgrade(&self, number: usize, to: &str) -> Result<()> {
        self.start_upgrade_with(number, to, &[])
    }

    /// Starts an upgrade like [`Self::start_upgrade`], with more options of `segue upgrade start`.
    pub fn start_upgrade_with(&self, number: usize, to: &str, options: &[&str]) -> Result<()> {
        let mut why = String::new();
        let begun = wait_for(SYNC_TIME_MAX, || {
            match self.upgrade(number, &[&["start", "--to", to], options].concat())? {
                Ok(_) => return Ok(Some(())),
                Err(refused) => why = refused,
            }
            std::thread::sleep(Duration::from_millis(500));
            Ok(None)
        })?;
        begun.with_context(|| format!("the upgrade to {to} does not start: {why}"))
    }

    pub fn status(&self, number: usize) -> Result<Value> {
        let output = self.upgrade(number, &["status", "--json"])?;
        Ok(serde_json::from_str(&output.map_err(|why| anyhow::anyhow!("no status: {why}"))?)?)
    }

    /// Waits until n2 reports this phase of the transaction.
    pub fn await_phase(&self, phase: &str) -> Result<Value> {
        self.await_status(&format!("the phase {phase}"), |status| status["transaction"]["phase"] == phase)
    }

    pub fn await_status(&self, what: &str, is_it: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut last = Value::Null;
        let met = wait_for(TRANSACTION_TIME_MAX, || {
            std::thread::sleep(Duration::from_millis(200));
            if let Ok(status) = self.status(1) {
                last = status;
            }
            Ok(is_it(&last).then(|| last.clone()))
        })?;
        met.with_context(|| {
            let logs = self.sidecars.iter().map(|sidecar| {
                let log = sidecar.log_text();
                let lines: Vec<&str> = log.lines().collect();
                lines[lines.len().saturating_sub(30)..].join("\n")
            });
            format!("timed out waiting for: {what}\n{last:#}\n{}", logs.collect::<Vec<_>>().join("\n---\n"))
        })
    }

    /// Waits until the shared state says that the node runs the new release. Resumes the upgrade if a slow machine
    /// paused it.
    pub fn await_upgraded(&self, node: &str) -> Result<()> {
        self.await_status(&format!("{node} runs the new release"), |status| {
            self.resume_unless(status, |_| false);
            let mut nodes = status["nodes"].as_array().into_iter().flatten();
            nodes.any(|known| known["id"] == node && known["part"]["generation"] == "new")
        })?;
        Ok(())
    }

    /// Waits until the upgrade is paused because of this step of this node. Resumes it after other pauses, which a
    /// slow machine can cause.
    pub fn await_pause(&self, step: &str, node: &str) -> Result<Value> {
        let why = format!("{step} of {node} ");
        let is_it = |paused: &Value| paused["why"].as_str().is_some_and(|reason| reason.starts_with(&why));
        self.await_status(&format!("a pause because of {why}"), |status| {
            self.resume_unless(status, is_it);
            is_it(&status["transaction"]["paused"])
        })
    }

    fn resume_unless(&self, status: &Value, is_wanted: impl Fn(&Value) -> bool) {
        let paused = &status["transaction"]["paused"];
        if paused["cause"] == "gate" && !is_wanted(paused) {
            println!("the upgrade is resumed after an unexpected pause: {}", paused["why"]);
            // The command fails if the upgrade went on meanwhile.
            drop(self.upgrade(1, &["resume"]));
        }
    }

    /// Returns the release that the store itself reports, such as `6.0.16`.
    pub fn version(&self, number: usize) -> Result<String> {
        let info = Info::ask(&mut client::connect(self.stores[number].port)?, "server")?;
        let version = info.get("valkey_version").or_else(|| info.get("redis_version"));
        Ok(version.context("INFO has no version")?.to_owned())
    }

    pub fn full_syncs(&self, number: usize) -> Result<u64> {
        Info::ask(&mut client::connect(self.stores[number].port)?, "stats")?.number("sync_full")
    }

    pub fn log(&self, number: usize) -> Result<String> {
        Ok(fs::read_to_string(self.stores[number].folder.path().join("log"))?)
    }

    /// Returns the only master among all stores, or an error if there is not exactly one.
    pub fn master(&self) -> Result<usize> {
        self.master_of(&[0, 1, 2])
    }

    /// Returns the only master among these stores.
    pub fn master_of(&self, numbers: &[usize]) -> Result<usize> {
        let mut masters = Vec::new();
        for number in numbers.iter().copied() {
            if self.replication(number)?.get("role") == Some("master") {
                masters.push(number);
            }
        }
        match &*masters {
            [one] => Ok(*one),
            masters => bail!("expected one master, found {masters:?}"),
        }
    }

    pub fn await_in_sync(&self) -> Result<usize> {
        let synced = wait_for(SYNC_TIME_MAX, || {
            let Ok(master) = self.master() else { return Ok(None) };
            Ok(self.are_in_sync(master)?.then_some(master))
        })?;
        synced.context("the stores are not in sync")
    }

    /// Waits until the store follows that master through the master's sidecar.
    pub fn await_follows(&self, number: usize, master: usize) -> Result<()> {
        let link = self.stores[master].link.to_string();
        let follows = wait_for(SYNC_TIME_MAX, || {
            let info = self.replication(number)?;
            let is_up = info.get("master_link_status") == Some("up");
            Ok((is_up && info.get("master_port") == Some(&*link)).then_some(()))
        })?;
        follows.with_context(|| format!("{} does not follow {}", NODES[number], NODES[master]))
    }

    pub fn replication(&self, number: usize) -> Result<Info> {
        self.info(number, "replication")
    }

    pub fn info(&self, number: usize, section: &str) -> Result<Info> {
        Info::ask(&mut client::connect(self.stores[number].port)?, section)
    }

    fn are_in_sync(&self, master: usize) -> Result<bool> {
        for number in (0..NODES.len()).filter(|number| *number != master) {
            let Ok(info) = self.replication(number) else { return Ok(false) };
            if info.get("master_link_status") != Some("up") {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn are_registered(&self) -> Result<bool> {
        let Ok(status) = self.status(1) else { return Ok(false) };
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        let knows = |node: &Value| node["release"].is_string() && node["in_sync"] == true;
        Ok(nodes.len() == NODES.len() && nodes.iter().all(knows))
    }
}

impl Site {
    /// Runs the script `store.sh` as a hook does.
    pub fn run(&self, what: &str, release: &str, follows: Option<u16>) -> Result<()> {
        let mut command = Command::new(script());
        command.arg(what).arg(self.folder.path()).arg(release).arg(self.port.to_string());
        if let Some(link) = follows {
            command.args(["127.0.0.1", &link.to_string()]);
        }
        let output = command.output()?;
        ensure!(
            output.status.success(),
            "store.sh fails: {what}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    }

    /// Kills the store with SIGKILL, and waits until it has ended.
    pub fn kill(&self) -> Result<()> {
        let pid = fs::read_to_string(self.folder.path().join("pid"))?.trim().parse()?;
        kill_process(Pid::from_raw(pid).context("no pid")?, Signal::KILL)?;
        let is_gone = || fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default().is_empty();
        wait_for(SYNC_TIME_MAX, || Ok(is_gone().then_some(())))?.context("the killed store does not end")
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        drop(self.run("stop", "", None));
    }
}

/// Writes a script that starts the server. A link would not do, because some servers look for their libraries beside
/// themselves.
pub fn program(server: &Path, at: &Path) -> Result<()> {
    write_script(at, &format!("#!/bin/sh\nexec \"{}\" \"$@\"\n", server.display()))
}

pub fn script() -> PathBuf {
    workspace().join("tests/lab/cluster/store.sh")
}

fn config(plan: &Plan, sites: &[Site], number: usize) -> Result<String> {
    let (own, node) = (&sites[number], NODES[number]);
    let mut text = format!(
        "[node]\nid = \"{node}\"\nprotocol = \"redis\"\nstore = \"127.0.0.1:{}\"\n\
         [[link]]\nlisten = \"127.0.0.1:{}\"\nto = \"store\"\n\
         [admin]\nlisten = \"127.0.0.1:{}\"\n[metrics]\nlisten = \"127.0.0.1:{}\"\n",
        own.port, own.link, own.admin, own.metrics
    );
    text += &match plan.etcd {
        "" => format!("[mesh]\nlisten = \"127.0.0.1:{}\"\n", own.mesh),
        etcd => format!("[mesh]\n{etcd}\n"),
    };
    for (other, site) in sites.iter().enumerate().filter(|(other, _)| *other != number) {
        let dial = if plan.dead_dial == Some((node, NODES[other])) { 1 } else { site.link };
        text += &format!(
            "[[peer]]\nid = \"{}\"\nstore = \"127.0.0.1:{}\"\ndial = \"127.0.0.1:{dial}\"\n",
            NODES[other], site.peer
        );
        if plan.etcd.is_empty() {
            text += &format!("mesh = \"127.0.0.1:{}\"\n", site.mesh);
        }
    }
    text += &format!("[upgrade]\ndisk_free_bytes_min = 1000000\n{}\n[upgrade.hooks]\n", plan.upgrade);
    let folder = own.folder.path().display();
    for what in ["stop", "install", "start", "set_aside"] {
        let words = match plan.hook {
            Some((of, hook, words)) if (of, hook) == (node, what) => words.to_owned(),
            _ if what == "set_aside" => format!(
                "[\"env\", \"SEGUE={}\", \"{}\", \"{{data}}\", \"{{release}}\", \"{folder}\"]",
                plan.programs[number],
                workspace().join("config/hooks/set-aside.sh").display()
            ),
            _ => format!(
                "[\"sh\", \"-c\", '{HOOK_COMMAND}', \"{what}\", \"{}\", \"{what}\", \"{folder}\", \"{{release}}\", \
                 \"{{store_port}}\", \"{{master_host}}\", \"{{master_port}}\"]",
                script().display()
            ),
        };
        text += &format!("{what} = {words}\n");
    }
    Ok(text + plan.tables)
}
