//! A three-server ensemble on loopback. With sidecars, each server reaches the others' leader ports through its own sidecar.

use std::{
    fmt::Write as _,
    fs::{self, File},
    io::{Read, Write},
    net::{Ipv4Addr, TcpStream},
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::{ChildProcess, wait_for},
    port,
    sidecar::Sidecar,
};
use tempfile::TempDir;

use super::packages::{Programs, Release};

/// Timeout for an ensemble to elect a leader, with several JVMs running on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(240);
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// JVM options for servers and clients: a small heap, and quick rather than optimizing JIT compilation.
const JAVA_OPTIONS: &[&str] = &["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"];
const CLIENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/matrix/zookeeper/Client.java");

/// Settings for every server. The leader checks for empty containers every second, and fsync is disabled because it can be slow.
const SERVER_OPTIONS: &[&str] = &[
    "-Dzookeeper.forceSync=no",
    "-Dznode.container.checkIntervalMs=1000",
    "-Dzookeeper.extendedTypesEnabled=true",
    "-Dzookeeper.admin.enableServer=false",
    "-Dzookeeper.4lw.commands.whitelist=srvr",
    "-Dlog4j.configuration=file:log4j.properties",
];
const LOG_SETTINGS: &str = "log4j.rootLogger=INFO, log
log4j.appender.log=org.apache.log4j.ConsoleAppender
log4j.appender.log.layout=org.apache.log4j.PatternLayout
log4j.appender.log.layout.ConversionPattern=%d %p %c: %m%n
";
/// Log messages caused by the tests' constant polling of a server's role.
const ASKED: [&str; 3] = ["srvr command", "Accepted socket connection", "no session established for client"];
const LOG_LINES_MAX: usize = 80;
/// Log line of a server that has no leader.
const ELECTION: &str = "New election. My id";

/// Number of servers. They are numbered from 1, and the last one wins an election if all else is equal.
pub const COUNT: usize = 3;

pub struct Ensemble {
    programs: Programs,
    pub servers: Vec<Server>,
    pub sidecars: Vec<Sidecar>,
}

pub struct Server {
    number: usize,
    pub release: Release,
    client_port: u16,
    election_port: u16,
    folder: TempDir,
    child: Option<ChildProcess>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
}

impl Ensemble {
    /// Prepares three servers, and starts their sidecars if `has_sidecars` is set.
    pub fn prepare(releases: [Release; COUNT], has_sidecars: bool) -> Result<Self> {
        let programs = Programs::fetch()?;
        let leader_ports: [u16; COUNT] = port::free_ports()?;
        let election_ports: [u16; COUNT] = port::free_ports()?;
        let (mut servers, mut sidecars) = (Vec::new(), Vec::new());
        for (at, release) in releases.into_iter().enumerate() {
            let mut reached = leader_ports;
            if has_sidecars {
                let links: [u16; COUNT] = port::free_ports()?;
                let binary = Path::new(env!("CARGO_BIN_EXE_segue"));
                sidecars.push(Sidecar::start(binary, &sidecar_config(at, releases, leader_ports, links)?)?);
                for other in (0..COUNT).filter(|other| *other != at) {
                    reached[other] = links[other];
                }
            }
            servers.push(Server::prepare(at + 1, release, reached, election_ports)?);
        }
        Ok(Self { programs, servers, sidecars })
    }

    /// Starts three servers in reverse order, and waits until the highest-numbered one is the leader.
    pub fn start(releases: [Release; COUNT], has_sidecars: bool) -> Result<Self> {
        let mut ensemble = Self::prepare(releases, has_sidecars)?;
        for at in (0..COUNT).rev() {
            ensemble.start_server(at)?;
        }
        let wanted = [Some(Role::Follower), Some(Role::Follower), Some(Role::Leader)];
        if ensemble.await_roles(wanted).is_err() {
            // On a busy machine, two servers may elect one of them before the third one answers.
            let other = ensemble.servers.iter().position(|server| server.role() == Some(Role::Leader));
            let other = other.context("the servers elect no leader")?;
            ensemble.kill(other)?;
            ensemble.start_server(other)?;
            ensemble.await_roles(wanted)?;
        }
        Ok(ensemble)
    }

    /// Starts a server, and waits until its election port accepts connections.
    pub fn start_server(&mut self, at: usize) -> Result<()> {
        let server = &mut self.servers[at];
        server.start(&self.programs)?;
        let port = server.election_port;
        let reached = wait_for(PATIENCE, || Ok(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()))?;
        reached.with_context(|| format!("a server does not start\n{}", self.servers[at].log_text()))?;
        Ok(())
    }

    pub fn kill(&mut self, at: usize) -> Result<()> {
        if let Some(mut child) = self.servers[at].child.take() {
            child.kill()?;
        }
        Ok(())
    }

    /// Waits until every server has the role in `wanted`. `None` stands for a server that isn't running.
    pub fn await_roles(&self, wanted: [Option<Role>; COUNT]) -> Result<()> {
        let mut roles = Vec::new();
        let reached = wait_for(PATIENCE, || {
            roles = self.servers.iter().map(Server::role).collect();
            Ok((roles == wanted).then_some(()))
        })?;
        reached.with_context(|| format!("the servers are {roles:?} and not {wanted:?}\n{}", self.logs()))
    }

    /// Returns the last log lines of all servers and sidecars.
    pub fn logs(&self) -> String {
        let servers = self.servers.iter().map(|server| ("server", server.number, server.log_text()));
        let sidecars =
            self.sidecars.iter().zip(1..).map(|(sidecar, number)| ("sidecar", number, sidecar.log_text()));
        let logs = servers.chain(sidecars);
        logs.map(|(of, number, log)| format!("== {of} {number}\n{}\n", last_lines(&log))).collect()
    }

    /// Runs a read and write workload against each server for the given time.
    pub fn traffic(&self, seconds: &str) -> Result<String> {
        let servers = self.servers.iter().map(|server| {
            let release = if server.release == Release::New { "new" } else { "old" };
            format!("{release}@{}", server.address())
        });
        let servers: Vec<String> = servers.collect();
        let mut words = vec!["traffic", seconds];
        words.extend(servers.iter().map(String::as_str));
        self.run_client(&words)
    }

    /// Runs the test client's action `what` against a server, and returns its output.
    pub fn client(&self, what: &str, at: usize) -> Result<String> {
        self.run_client(&[what, &self.servers[at].address()])
    }

    fn run_client(&self, words: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.programs.java);
        command.args(JAVA_OPTIONS).arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=error");
        command.arg("-cp").arg(self.programs.class_path(Release::New)).arg(CLIENT).args(words);
        let output = command.stdin(Stdio::null()).output()?;
        let [text, errors] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        ensure!(output.status.success(), "the client failed: {}\n{text}\n{errors}", words.join(" "));
        Ok(text.into_owned())
    }

    /// Returns a server's znodes with all their details, one per line. Internal znodes under `/zookeeper` are omitted.
    pub fn nodes(&self, at: usize) -> Result<Vec<String>> {
        let text = self.client("read", at)?;
        Ok(text.lines().filter(|line| !line.starts_with("/zookeeper")).map(str::to_owned).collect())
    }

    /// Returns the number of leader elections that each server has started.
    pub fn elections(&self) -> Vec<usize> {
        self.servers.iter().map(|server| server.log_text().matches(ELECTION).count()).collect()
    }
}

impl Server {
    /// Writes a server's files. `leader_ports` are the ports that it uses to reach the other servers.
    fn prepare(
        number: usize,
        release: Release,
        leader_ports: [u16; COUNT],
        election_ports: [u16; COUNT],
    ) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("segue-zookeeper-").tempdir()?;
        let client_port = port::free()?;
        let data = folder.path().display();
        let mut config = format!(
            "tickTime=2000\ninitLimit=30\nsyncLimit=15\ndataDir={data}\nclientPort={client_port}\nclientPortAddress=127.0.0.1\n"
        );
        for (at, (leader, election)) in leader_ports.iter().zip(election_ports).enumerate() {
            writeln!(config, "server.{}=127.0.0.1:{leader}:{election}", at + 1)?;
        }
        fs::write(folder.path().join("zoo.cfg"), config)?;
        fs::write(folder.path().join("log4j.properties"), LOG_SETTINGS)?;
        fs::write(folder.path().join("myid"), number.to_string())?;
        Ok(Self {
            number,
            release,
            client_port,
            election_port: election_ports[number - 1],
            folder,
            child: None,
        })
    }

    fn start(&mut self, programs: &Programs) -> Result<()> {
        let log = File::options().create(true).append(true).open(self.folder.path().join("log"))?;
        let mut command = Command::new(&programs.java);
        command.args(JAVA_OPTIONS).args(SERVER_OPTIONS).arg("-cp").arg(programs.class_path(self.release));
        command.args(["org.apache.zookeeper.server.quorum.QuorumPeerMain", "zoo.cfg"]);
        command.current_dir(self.folder.path()).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.child = Some(ChildProcess::spawn(&mut command)?);
        Ok(())
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.client_port)
    }

    fn role(&self) -> Option<Role> {
        let text = self.ask("srvr").unwrap_or_default();
        let mode = text.lines().find_map(|line| line.strip_prefix("Mode: "));
        match mode {
            Some("leader") => Some(Role::Leader),
            Some("follower") => Some(Role::Follower),
            _ => None,
        }
    }

    /// Sends a four-letter admin command, and returns the response.
    fn ask(&self, word: &str) -> Result<String> {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.client_port))?;
        stream.set_read_timeout(Some(ANSWER_TIME_MAX))?;
        stream.write_all(word.as_bytes())?;
        let mut text = String::new();
        stream.read_to_string(&mut text)?;
        Ok(text)
    }

    pub fn log_text(&self) -> String {
        let log = fs::read(self.folder.path().join("log")).unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }
}

fn last_lines(log: &str) -> String {
    let lines = log.lines().filter(|line| !ASKED.iter().any(|words| line.contains(words)));
    let lines: Vec<&str> = lines.collect();
    lines[lines.len().saturating_sub(LOG_LINES_MAX)..].join("\n")
}

/// Returns the config for a server's sidecar. `links` are the ports that this server uses to reach the others.
fn sidecar_config(
    own: usize,
    releases: [Release; COUNT],
    leader_ports: [u16; COUNT],
    links: [u16; COUNT],
) -> Result<String> {
    let [admin, metrics] = port::free_ports()?;
    let mut config = format!(
        r#"
[node]
id = "n{}"
protocol = "zookeeper"
store = "127.0.0.1:{}"
release = "{}"
"#,
        own + 1,
        leader_ports[own],
        releases[own].name(),
    );
    for other in (0..COUNT).filter(|other| *other != own) {
        write!(
            config,
            r#"
[[peer]]
id = "n{number}"
store = "127.0.0.1:{}"
release = "{}"
[[link]]
listen = "127.0.0.1:{}"
to = "n{number}"
"#,
            leader_ports[other],
            releases[other].name(),
            links[other],
            number = other + 1,
        )?;
    }
    write!(config, "[admin]\nlisten = \"127.0.0.1:{admin}\"\n[metrics]\nlisten = \"127.0.0.1:{metrics}\"\n")?;
    Ok(config)
}
