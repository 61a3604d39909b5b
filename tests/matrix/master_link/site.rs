//! Two servers that swap roles, each with a sidecar and a master link.

use std::{
    io::{BufReader, Write},
    net::TcpStream,
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use redis::{Parser, Value};
use segue_lab::{
    child::wait_for,
    cluster::Group,
    command,
    server::{SYNC_TIME_MAX, Server},
    sidecar::Sidecar,
    stores::Store,
};

const REPLY_TIME_MAX: Duration = Duration::from_secs(30);

pub struct Site {
    pub sidecars: Vec<Sidecar>,
    /// The servers, master first.
    pub servers: [Server; 2],
    pub links: [u16; 2],
}

impl Site {
    /// Starts the servers and sidecars. `link` contains extra config keys for the links.
    pub fn start(release: &str, options: &[&str], link: &str) -> Result<Self> {
        let members = [("n0", Store::want(release)?), ("n1", Store::want(release)?)];
        let builder = Group::of(members).arguments(&["--repl-diskless-sync-delay", "0"]);
        let group = builder.arguments(options).start()?;
        group.servers[1].replicate_from(group.servers[0].port())?;
        let sidecar = |own: usize| group.config(own).link(group.links[own], "master").lines(link).start();
        let sidecars = vec![sidecar(0)?, sidecar(1)?];
        let site = Self { sidecars, servers: group.servers, links: group.links };
        site.servers[1].await_link_up()?;
        Ok(site)
    }

    /// Waits until both sidecars have subscribed to switchover notices.
    pub fn await_sidecars(&self) -> Result<()> {
        let mut master = self.servers[0].client()?;
        let listen = wait_for(SYNC_TIME_MAX, || {
            let (_, listeners): (String, u32) =
                command!("PUBSUB", "NUMSUB", "__segue__:hold").query(&mut master)?;
            Ok((listeners >= 2).then_some(()))
        })?;
        listen.with_context(|| self.logs())
    }

    /// Switches over to the replica, and waits until the old master replicates from it. Returns the output of `hand-over`.
    pub fn switch_over(&mut self) -> Result<String> {
        let printed = self.hand_over(&[])?;
        self.servers.swap(0, 1);
        self.servers[1].await_link_up()?;
        Ok(printed)
    }

    /// Runs `hand-over` with extra arguments. On failure, the error contains its output.
    pub fn hand_over(&self, arguments: &[&str]) -> Result<String> {
        let [from, to] = self.servers.each_ref().map(Server::address);
        let mut command = Command::new(env!("CARGO_BIN_EXE_segue"));
        let output = command.args(["hand-over", "--store", &from, "--to", &to]).args(arguments).output()?;
        let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(output.status.success(), "{printed}");
        Ok(printed)
    }

    /// Waits until the sidecars are ready, then switches over.
    pub fn carry_over(&mut self) -> Result<String> {
        self.await_sidecars()?;
        self.switch_over().with_context(|| self.logs())
    }

    /// Waits until the counts of carried and closed connections reach these values. Idle connections are counted slightly later.
    pub fn await_counts(&self, carried: u32, closed: u32) -> Result<()> {
        let counts = || anyhow::Ok([self.count("carried")?, self.count("closed")?]);
        let expected = [carried, closed].map(f64::from);
        let reached = wait_for(SYNC_TIME_MAX, || Ok((counts()? == expected).then_some(())))?;
        reached
            .with_context(|| format!("carried and closed: {:?}, not {expected:?}\n{}", counts(), self.logs()))
    }

    /// Returns the number of connections with this outcome, over both sidecars.
    pub fn count(&self, outcome: &str) -> Result<f64> {
        let sample = format!("segue_master_link_connections_total{{outcome=\"{outcome}\"}}");
        self.sidecars.iter().map(|sidecar| sidecar.metric(&sample)?.context("no such metric")).sum()
    }

    pub fn logs(&self) -> String {
        self.sidecars.iter().map(Sidecar::log_text).collect()
    }
}

/// A raw connection. Unlike a client library, it hides nothing from the test.
pub struct Raw {
    stream: BufReader<TcpStream>,
    parser: Parser,
}

impl Raw {
    pub fn connect(port: u16) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_read_timeout(Some(REPLY_TIME_MAX))?;
        Ok(Self { stream: BufReader::new(stream), parser: Parser::new() })
    }

    pub fn send(&mut self, commands: &str) -> Result<&mut Self> {
        self.stream.get_mut().write_all(&encode(commands))?;
        Ok(self)
    }

    pub fn read(&mut self) -> Result<String> {
        Ok(text(&self.parser.parse_value(&mut self.stream)?))
    }

    /// Sends commands, and returns their replies.
    pub fn ask(&mut self, commands: &str) -> Result<String> {
        self.send(commands)?;
        Ok(commands.split(';').map(|_| self.read()).collect::<Result<Vec<_>>>()?.join(";"))
    }

    /// Returns whether the other end closes the connection without sending anything.
    pub fn is_closed(&mut self) -> bool {
        self.parser
            .parse_value(&mut self.stream)
            .is_err_and(|error| error.is_io_error() && !error.is_timeout())
    }
}

/// Encodes a semicolon-separated list of commands.
pub fn encode(commands: &str) -> Vec<u8> {
    let packed =
        |command: &str| redis::Cmd::new().arg(command.split(' ').collect::<Vec<_>>()).get_packed_command();
    commands.split(';').flat_map(packed).collect()
}

fn text(value: &Value) -> String {
    let all = |values: &[Value]| values.iter().map(text).collect::<Vec<_>>().join(" ");
    match value {
        Value::Okay => "OK".to_owned(),
        Value::Int(number) => number.to_string(),
        Value::SimpleString(text) | Value::VerbatimString { text, .. } => text.clone(),
        Value::BulkString(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Value::Array(values) => format!("[{}]", all(values)),
        Value::Push { kind, data } => format!("{kind} {}", all(data)),
        other => format!("{other:?}"),
    }
}
