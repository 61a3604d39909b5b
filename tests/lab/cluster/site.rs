//! A node's store, with its folder and disks.

use std::{
    fs,
    net::SocketAddr,
    os::unix::fs::chown,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use redis::Connection;
use rustix::process::{Pid, Signal, kill_process};
use segue_lab::{
    acked_writes::{Finder, Writers},
    child::wait_for,
    client::{self, Info},
    netns::Host,
    stores::Store,
    workspace,
};
use tempfile::TempDir;

use super::{
    disk::Disks,
    lab::{Plan, Routing},
};
use crate::lab::{STORE_PORT, STORE_USER};

pub const SYNC_TIME_MAX: Duration = Duration::from_secs(60);
const WRITES_PER_S: u32 = 300;
const LOG_LINES: usize = 40;

const CLUSTER_OPTIONS: &str =
    "--cluster-enabled yes --cluster-node-timeout 5000 --cluster-replica-validity-factor 0";

/// The store of a node. It is killed when this value is dropped.
pub struct Site {
    pub host: Host,
    /// The node's disks. They are dropped before the folder on which one is mounted.
    pub disks: Option<Disks>,
    folder: TempDir,
}

/// Starts clients that write to whichever store is master.
pub fn write<'a>(sites: impl Iterator<Item = &'a Arc<Site>>, clients: &Host) -> Result<Writers> {
    write_to(Finder::Stores(sites.map(|site| site.address()).collect()), clients)
}

/// Starts clients that find the master this way.
pub fn write_to(finder: Finder, clients: &Host) -> Result<Writers> {
    clients.enter(|| Ok(Writers::start_with(finder, WRITES_PER_S)))
}

/// Returns the only master, or an error if there is not exactly one.
pub fn master<'a>(sites: impl Iterator<Item = &'a Arc<Site>>) -> Result<&'a Arc<Site>> {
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

/// Waits until all stores have the master's data, and returns the master. No client may write meanwhile.
pub fn await_in_sync<'a>(sites: impl Iterator<Item = &'a Arc<Site>> + Clone) -> Result<&'a Arc<Site>> {
    let mut last = String::new();
    let in_sync = wait_for(SYNC_TIME_MAX, || match find_master_in_sync(sites.clone()) {
        Ok(in_sync) => Ok(in_sync),
        Err(error) => {
            last = format!("{error:#}");
            Ok(None)
        }
    })?;
    in_sync.with_context(|| format!("the stores are not in sync: {last}"))
}

fn find_master_in_sync<'a>(
    sites: impl Iterator<Item = &'a Arc<Site>> + Clone,
) -> Result<Option<&'a Arc<Site>>> {
    let master = master(sites.clone())?;
    let info = master.info("replication")?;
    let written = info.number("master_repl_offset")?;
    let in_sync = info.fields().filter(|(name, value)| {
        let offset = value.split(',').find_map(|part| part.strip_prefix("offset="));
        name.starts_with("slave")
            && value.contains("state=online")
            && offset.and_then(|offset| offset.parse().ok()) == Some(written)
    });
    Ok((in_sync.count() + 1 == sites.count()).then_some(master))
}

impl Site {
    /// Creates the store's folder with the programs of both releases. Nothing is installed yet.
    pub fn prepare(plan: &Plan, host: &Host) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("segue-upgrade-").tempdir()?;
        let path = folder.path();
        let disks = plan.small_disks.then(|| Disks::mount(path)).transpose()?;
        fs::create_dir(path.join("bin"))?;
        for release in [plan.from, plan.to] {
            // A link would not do, because some servers look for their libraries beside themselves.
            let program = path.join("bin").join(release);
            let server = Store::want(release)?.server;
            write_program(&program, &format!("#!/bin/sh\nexec {server:?} \"$@\"\n"))?;
        }
        let mut options = format!("--bind 0.0.0.0 --protected-mode no {}", plan.options);
        if plan.cluster {
            options = format!("{options} {CLUSTER_OPTIONS}");
        }
        if plan.documented_user {
            let rules = segue_lab::documented_user()?;
            fs::write(
                path.join("users.acl"),
                format!("user default on nopass ~* &* +@all\nuser segue {rules}\n"),
            )?;
            fs::write(path.join("password"), segue_lab::DOCUMENTED_PASSWORD)?;
            options += " --aclfile users.acl";
        }
        fs::write(path.join("options"), options)?;
        if plan.routing != Routing::Inbound {
            fs::write(path.join("as"), format!("setpriv --reuid={STORE_USER} --clear-groups --"))?;
            chown(path, Some(STORE_USER), None)?;
        }
        Ok(Self { host: host.clone(), disks, folder })
    }

    /// Runs the script `store.sh` as a hook does.
    pub fn run(&self, what: &str, release: &str, follows: Option<SocketAddr>) -> Result<()> {
        let mut command = Command::new(script());
        command.arg(what).arg(self.folder.path()).arg(release).arg(STORE_PORT.to_string());
        if let Some(master) = follows {
            command.args([master.ip().to_string(), master.port().to_string()]);
        }
        self.host.output(&mut command).map(drop)
    }

    /// Returns the config lines by which a sidecar logs in as the documented user.
    pub fn login(&self) -> String {
        format!("username = \"segue\"\npassword_file = {:?}\n", self.folder.path().join("password"))
    }

    /// Returns what the store has refused to the sidecars.
    pub fn denied(&self) -> Result<Vec<String>> {
        let log: Vec<redis::Value> = redis::cmd("ACL").arg("LOG").query(&mut self.connect()?)?;
        Ok(log.iter().map(|entry| format!("{entry:?}")).collect())
    }

    /// Makes the start hook wait until [`Self::unblock_start`] is called.
    pub fn block_start(&self) -> Result<()> {
        Ok(fs::write(self.start_block(), "")?)
    }

    pub fn unblock_start(&self) -> Result<()> {
        Ok(fs::remove_file(self.start_block())?)
    }

    /// Returns the path of the file that makes the script wait.
    fn start_block(&self) -> PathBuf {
        self.folder.path().join("hold-start")
    }

    /// Kills the store with SIGKILL, if it runs.
    pub fn kill(&self) {
        let pid = fs::read_to_string(self.folder.path().join("pid"));
        let pid = pid.ok().and_then(|pid| pid.trim().parse().ok());
        // The process must work in the store's folder, because its ID may belong to another process by now.
        let is_it = |pid: &i32| {
            fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|folder| folder == self.folder.path())
        };
        let _may_be_down =
            pid.filter(is_it).and_then(Pid::from_raw).map(|pid| kill_process(pid, Signal::KILL));
    }

    pub fn address(&self) -> SocketAddr {
        address(&self.host, STORE_PORT)
    }

    pub fn connect(&self) -> Result<Connection> {
        self.host.enter(|| client::connect(STORE_PORT))
    }

    /// Connects once the store listens, because the start hook does not wait for that.
    pub fn await_connection(&self) -> Result<Connection> {
        let connected = wait_for(SYNC_TIME_MAX, || Ok(self.connect().ok()))?;
        connected.with_context(|| format!("{} does not answer\n{}", self.host.ipv4(), self.log_tail()))
    }

    /// Waits until the append-only file of a running store has every acknowledged write. After a full sync, the store
    /// first has to write the file anew.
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

    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub fn log_tail(&self) -> String {
        let text = fs::read(self.folder.path().join("log")).unwrap_or_default();
        tail(&String::from_utf8_lossy(&text))
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        // A store that writes its append-only file anew does not end by SIGTERM.
        self.kill();
    }
}

/// Writes a program with the help of another process. A file that this process has open for writing, or a child that
/// it forks meanwhile, can't be executed.
pub fn write_program(program: &Path, text: &str) -> Result<()> {
    let script = "printf %s \"$1\" >\"$2\" && chmod 755 \"$2\"";
    let written = Command::new("sh").args(["-c", script, "sh", text]).arg(program).output()?;
    ensure!(
        written.status.success(),
        "writing the program fails: {}",
        String::from_utf8_lossy(&written.stderr)
    );
    Ok(())
}

pub fn script() -> PathBuf {
    workspace().join("tests/lab/cluster/store.sh")
}

#[allow(clippy::expect_used, reason = "the address comes from the lab itself")]
pub fn address(host: &Host, port: u16) -> SocketAddr {
    format!("{}:{port}", host.ipv4()).parse().expect("an address of the lab")
}

pub fn tail(text: &str) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines.get(lines.len().saturating_sub(LOG_LINES)..).unwrap_or_default().join("\n")
}
