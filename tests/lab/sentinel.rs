//! Runs Redis or Valkey Sentinels, which monitor a master and its replicas and fail over when the master is down.

use std::{
    fs,
    net::{IpAddr, SocketAddr, ToSocketAddrs},
    os::unix::{fs::chown, process::CommandExt},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result};
use redis::{Connection, cmd};
use tempfile::TempDir;

use crate::{child::ChildProcess, client, stores::Store};

/// The master name that the lab's Sentinels monitor.
pub const GROUP: &str = "set";
/// Number of Sentinels that must agree that a master is down.
const QUORUM: u32 = 2;
const FAILOVER_TIMEOUT_MS: u32 = 20_000;
const CONFIG: &str = "sentinel.conf";

/// A running Sentinel and the directory with its config file, which the Sentinel rewrites. It runs in the caller's network
/// namespace, and its methods must be called from that namespace.
#[derive(Debug)]
pub struct Sentinel {
    process: ChildProcess,
    command: Command,
    port: u16,
    user: Option<u32>,
    folder: TempDir,
}

#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub port: u16,
    /// An address to listen on in addition to loopback.
    pub bind: Option<IpAddr>,
    pub master: SocketAddr,
    /// How long a server must be unresponsive before the Sentinel considers it down.
    pub down_after_ms: u32,
    /// UID and GID to run the Sentinel as. If `None`, it runs as the current user.
    pub user: Option<u32>,
}

impl Sentinel {
    /// # Errors
    /// The Sentinel can't be started, or its directory isn't writable.
    pub fn start(store: &Store, options: &Options) -> Result<Self> {
        Self::start_with(store, options, "")
    }

    /// Like [`Self::start`], with extra lines in the Sentinel's config file.
    pub fn start_with(store: &Store, options: &Options, lines: &str) -> Result<Self> {
        let Options { port, bind, master, down_after_ms, user } = options;
        let folder = tempfile::Builder::new().prefix("segue-sentinel-").tempdir()?;
        let (config, log) = (folder.path().join(CONFIG), folder.path().join("log"));
        // Sentinels before 7.0 connect from the first of these addresses.
        let bind = bind.map(|ip| ip.to_string()).unwrap_or_default();
        let text = format!(
            "port {port}\nbind {bind} 127.0.0.1\nprotected-mode no\nlogfile {}\ndir {}\n\
             sentinel monitor {GROUP} {} {} {QUORUM}\n\
             sentinel down-after-milliseconds {GROUP} {down_after_ms}\n\
             sentinel failover-timeout {GROUP} {FAILOVER_TIMEOUT_MS}\n{lines}",
            log.display(),
            folder.path().display(),
            master.ip(),
            master.port(),
        );
        fs::write(&config, text)?;
        if let Some(user) = user {
            for path in [folder.path(), &config] {
                chown(path, Some(*user), None)?;
            }
        }
        let mut command = command(store, &config, *user);
        Ok(Self { process: ChildProcess::spawn(&mut command)?, command, port: *port, user: *user, folder })
    }

    pub fn client(&self) -> Result<Connection> {
        client::connect(self.port)
    }

    #[must_use]
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Kills the Sentinel with SIGKILL.
    ///
    /// # Errors
    /// The process has already exited.
    pub fn kill9(&mut self) -> Result<()> {
        self.process.kill().map(drop)
    }

    /// Restarts the Sentinel after [`Self::kill9`].
    pub fn restart(&mut self) -> Result<()> {
        self.process = ChildProcess::spawn(&mut self.command)?;
        Ok(())
    }

    /// Restarts the Sentinel after [`Self::kill9`], using the binary of another release.
    pub fn restart_as(&mut self, store: &Store) -> Result<()> {
        self.command = command(store, &self.config(), self.user);
        self.restart()
    }

    /// Returns the path of the config file.
    #[must_use]
    pub fn config(&self) -> PathBuf {
        self.folder.path().join(CONFIG)
    }

    /// Returns a field from the reply to `SENTINEL MASTER`.
    pub fn field(&self, name: &str) -> Result<Option<String>> {
        let fields: Vec<String> = cmd("SENTINEL").arg("MASTER").arg(GROUP).query(&mut self.client()?)?;
        let (pairs, _) = fields.as_chunks();
        Ok(pairs.iter().find(|[key, _]| key == name).map(|[_, value]| value.clone()))
    }

    /// Returns the master address that the Sentinel reports to clients.
    pub fn master(&self) -> Result<SocketAddr> {
        let ask = cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(GROUP).take();
        let (host, port): (String, u16) = ask.query(&mut self.client()?)?;
        // A Sentinel may be told to announce names.
        let mut found =
            (&*host, port).to_socket_addrs().with_context(|| format!("the Sentinel names {host}"))?;
        found.next().with_context(|| format!("{host} has no address"))
    }

    pub fn set_down_after(&self, milliseconds: u32) -> Result<()> {
        let mut set = cmd("SENTINEL");
        set.arg("SET").arg(GROUP).arg("down-after-milliseconds").arg(milliseconds);
        Ok(set.exec(&mut self.client()?)?)
    }

    /// Returns whether the Sentinel has discovered the given numbers of other Sentinels and replicas, and considers its master up.
    pub fn knows(&self, sentinels: usize, replicas: usize) -> bool {
        let wanted = [
            ("num-other-sentinels", sentinels.to_string()),
            ("num-slaves", replicas.to_string()),
            ("flags", "master".to_owned()),
        ];
        wanted.iter().all(|(field, value)| self.field(field).ok().flatten().as_ref() == Some(value))
    }

    #[must_use]
    pub fn log_text(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }
}

fn command(store: &Store, config: &Path, user: Option<u32>) -> Command {
    let mut command = Command::new(&store.server);
    command.arg(config).arg("--sentinel").stdin(Stdio::null()).stdout(Stdio::null());
    if let Some(user) = user {
        command.uid(user).gid(user);
    }
    command
}
