//! An ensemble of three servers on loopback. With sidecars, every server reaches the others' leader ports through its own
//! one.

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

/// Time for an ensemble to agree on a leader, with several Java programs on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(240);
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// Each server and client gets little memory, and compiles quickly instead of well.
const JAVA_OPTIONS: &[&str] = &["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"];
const CLIENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/matrix/zookeeper/Client.java");

/// Settings of every server. The leader looks for empty containers every second. Nothing is synced to the disk, which could
/// be slow.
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
/// Log lines of a server that is asked for its role, which happens all the time.
const ASKED: [&str; 3] = ["srvr command", "Accepted socket connection", "no session established for client"];
const LOG_LINES_MAX: usize = 80;
/// Log line of a server that has no leader.
const ELECTION: &str = "New election. My id";

/// Servers have the numbers 1 to 3, and the last one leads if nothing else decides.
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

/// The role of a server in its ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
}

impl Ensemble {
    /// Prepares three servers, and starts the sidecars if there are to be any.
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

    /// Starts three servers, the last one first, and waits until it leads the others.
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

    /// Starts a server, and waits until others can elect it.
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

    /// Waits until every server has its role. `None` is a server that does not run.
    pub fn await_roles(&self, wanted: [Option<Role>; COUNT]) -> Result<()> {
        let mut roles = Vec::new();
        let reached = wait_for(PATIENCE, || {
            roles = self.servers.iter().map(Server::role).collect();
            Ok((roles == wanted).then_some(()))
        })?;
        reached.with_context(|| format!("the servers are {roles:?} and not {wanted:?}\n{}", self.logs()))
    }

    /// Returns what all servers and sidecars have logged last.
    pub fn logs(&self) -> String {
        let servers = self.servers.iter().map(|server| ("server", server.number, server.log_text()));
        let sidecars =
            self.sidecars.iter().zip(1..).map(|(sidecar, number)| ("sidecar", number, sidecar.log_text()));
        let logs = servers.chain(sidecars);
        logs.map(|(of, number, log)| format!("== {of} {number}\n{}\n", last_lines(&log))).collect()
    }

    /// Lets a client of each server write and read for some time.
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

    /// Lets the client of the tests do something at a server, and returns what it prints.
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

    /// Returns the nodes of a server with all that it tells of them, one on each line. Its own below `/zookeeper` are omitted.
    pub fn nodes(&self, at: usize) -> Result<Vec<String>> {
        let text = self.client("read", at)?;
        Ok(text.lines().filter(|line| !line.starts_with("/zookeeper")).map(str::to_owned).collect())
    }

    /// Returns how often each server has looked for a leader.
    pub fn elections(&self) -> Vec<usize> {
        self.servers.iter().map(|server| server.log_text().matches(ELECTION).count()).collect()
    }
}

impl Server {
    /// Writes the files of a server. `leader_ports` are those by which it reaches the others.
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

    /// Sends one of the words by which a server tells of itself.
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

/// Returns the config of the sidecar beside a server. `links` are the ports at which this server reaches the others.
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
