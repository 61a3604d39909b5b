//! A master and replicas that connect to it directly or through a sidecar.

use std::{
    fs,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use redis::Connection;
use segue_lab::{
    child::wait_for,
    command,
    compare::{self, Difference, Options as Compared, What},
    data, port,
    server::{Options, Server},
    sidecar::{Config, Sidecar},
    stores::{Store, Version},
    tail,
};

use super::{
    mode::{Mode, REPLICATOR, SECRET},
    modules,
};
use crate::cluster::SYNC_TIME_MAX;

/// Offset from a server's port to its cluster bus port. It isn't configurable before 7.0.
const BUS_OFFSET: u16 = 10_000;
/// Number of keys in the master's snapshot. Translation of other content is tested elsewhere.
const KEYS: u32 = 200;
/// Number of rounds of writes that follow the snapshot.
const ROUNDS: u32 = 20;
/// Timeout for each step on a direct link. A pair that takes longer is treated as unable to link natively.
const NATIVE_TIME_MAX: Duration = Duration::from_secs(30);
/// Minimum wait for each replica, even if earlier replicas have used up the shared timeout.
const LAST_LOOK_TIME: Duration = Duration::from_secs(1);
/// Texts that a replica logs when it can't load its master's snapshot.
const UNREADABLE: [&str; 3] =
    ["Can't handle RDB format", "Wrong signature trying to load", "Failed trying to load the MASTER"];

/// A master and its intended replicas.
pub struct Links {
    mode: Mode,
    master: Server,
    /// The replicas, each with its name in the table.
    replicas: Vec<(String, Server)>,
    sidecar: Option<Sidecar>,
    /// The port that replicas use to replicate from the master. The next field is the corresponding bus port.
    port: u16,
    bus: u16,
}

impl Links {
    pub fn start(master: &str, mode: Mode, replicas: &[String], through_segue: bool) -> Result<Self> {
        let [link, link_bus] = port::free_ports()?;
        let store = Store::want(master)?;
        let mut arguments = mode.arguments(&store)?;
        if mode == Mode::Cluster && through_segue {
            for (option, port) in
                [("--cluster-announce-port", link), ("--cluster-announce-bus-port", link_bus)]
            {
                arguments.extend([option.to_owned(), port.to_string()]);
            }
        }
        let master = start(&store, mode, arguments)?;
        let start_replica = |name: &String| -> Result<Option<(String, Server)>> {
            let store = Store::want(name)?;
            // Not every server can load the modules.
            match start(&store, mode, mode.arguments(&store)?) {
                Ok(server) => Ok(Some((name.clone(), server))),
                Err(_) if mode == Mode::Modules => Ok(None),
                Err(error) => Err(error),
            }
        };
        let replicas =
            replicas.iter().filter_map(|name| start_replica(name).transpose()).collect::<Result<Vec<_>>>()?;
        let (port, bus) =
            if through_segue { (link, link_bus) } else { (master.port(), master.port() + BUS_OFFSET) };
        let mut links = Self { mode, master, replicas, sidecar: None, port, bus };
        if through_segue {
            links.sidecar = Some(links.start_sidecar()?);
        }
        Ok(links)
    }

    fn start_sidecar(&self) -> Result<Sidecar> {
        let password = self.master.folder().join("password");
        fs::write(&password, SECRET)?;
        let login =
            if self.mode == Mode::Login { format!("password_file = {password:?}") } else { String::new() };
        let mut config = Config::node("master", self.master.address()).lines(&login).link(self.port, "store");
        if self.mode == Mode::Cluster {
            config = config.link(self.bus, "store").lines("bus = true");
        }
        for (name, replica) in &self.replicas {
            config = config.peer(name, replica.address()).lines(&login);
        }
        config.lines("[translation]").set("second_connection", "translate").start()
    }

    /// Starts replication on all replicas. Returns, for each one, whether it received both the snapshot and the writes that
    /// followed.
    pub fn follow(&self) -> Result<Vec<(String, Result<()>)>> {
        let mut master = self.connect(&self.master)?;
        self.fill(&mut master)?;
        let asked: Vec<_> = self.replicas.iter().map(|(_, replica)| self.follow_master(replica)).collect();
        // Those that can't link don't delay each other.
        let until = Instant::now() + self.time_max();
        let linked = self.replicas.iter().zip(asked).map(|((name, replica), asked)| {
            (name.clone(), asked.and_then(|()| self.await_link(replica, until)))
        });
        let mut results: Vec<_> = linked.collect();
        for round in 1..=ROUNDS {
            self.write(&mut master, round)?;
        }
        for ((_, result), (_, replica)) in results.iter_mut().zip(&self.replicas) {
            if result.is_ok() {
                *result = self.check_equal(&mut master, replica);
            }
        }
        Ok(results)
    }

    const fn time_max(&self) -> Duration {
        if self.sidecar.is_some() { SYNC_TIME_MAX } else { NATIVE_TIME_MAX }
    }

    fn follow_master(&self, replica: &Server) -> Result<()> {
        let mut replica = self.connect(replica)?;
        if self.mode != Mode::Cluster {
            return Ok(command!("REPLICAOF", "127.0.0.1", self.port).exec(&mut replica)?);
        }
        let id: String = command!("CLUSTER", "MYID").query(&mut self.connect(&self.master)?)?;
        command!("CLUSTER", "MEET", "127.0.0.1", self.port, self.bus).exec(&mut replica)?;
        let met = wait_for(self.time_max(), || {
            let nodes: String = command!("CLUSTER", "NODES").query(&mut replica)?;
            Ok((nodes.contains(&id) && !nodes.contains("handshake")).then_some(()))
        })?;
        met.context("the nodes do not meet")?;
        Ok(command!("CLUSTER", "REPLICATE", id).exec(&mut replica)?)
    }

    /// Waits until the replica's link is up, or it is clear that the replica can't sync.
    fn await_link(&self, replica: &Server, until: Instant) -> Result<()> {
        let up = wait_for(until.saturating_duration_since(Instant::now()).max(LAST_LOOK_TIME), || {
            let info: String = match self
                .connect(replica)
                .map(|mut replica| command!("INFO", "replication").query(&mut replica))
            {
                Ok(Ok(info)) => info,
                _ => anyhow::bail!("the replica does not answer: {}", tail(&replica.log_text())),
            };
            let log = replica.log_text();
            if let Some(line) = log.lines().find(|line| UNREADABLE.iter().any(|text| line.contains(text))) {
                anyhow::bail!("{line}");
            }
            Ok(info.contains("master_link_status:up").then_some(()))
        })?;
        up.with_context(|| format!("the link does not come up: {}", tail(&replica.log_text())))
    }

    fn fill(&self, master: &mut Connection) -> Result<()> {
        if self.mode == Mode::Login && self.master.store().version >= Version::new(6, 0, 0) {
            let secret = format!(">{SECRET}");
            let user = ["SETUSER", REPLICATOR, "on", &secret, "+psync", "+sync", "+replconf", "+ping"];
            command!("ACL", &user).exec(master)?;
        }
        if self.mode == Mode::Cluster {
            let slots: Vec<u16> = (0..16_384).collect();
            command!("CLUSTER", "ADDSLOTS", slots).exec(master)?;
            wait_for(SYNC_TIME_MAX, || {
                let info: String = command!("CLUSTER", "INFO").query(master)?;
                Ok(info.contains("cluster_state:ok").then_some(()))
            })?
            .context("the cluster does not serve its slots")?;
        } else {
            command!("SELECT", 3).exec(master)?;
            command!("SET", "in-database-3", 3).exec(master)?;
            command!("SELECT", 0).exec(master)?;
        }
        if self.mode == Mode::Modules {
            modules::prepare(master)?;
            modules::write(master, 0)?;
        }
        command!("XADD", "stream", "1-1", "field", "value").exec(master)?;
        data::fill_typical(master, KEYS).map(drop)
    }

    fn write(&self, master: &mut Connection, round: u32) -> Result<()> {
        let (del, incr) = (self.mode.command("DEL"), self.mode.command("INCR"));
        command!("SET", format!("timed:{round}"), round, "EX", 10_000).exec(master)?;
        command!("SET", "gone", round).exec(master)?;
        command!(del, "gone").exec(master)?;
        command!("ZADD", "ranks", round, "a", -1, format!("b{round}")).exec(master)?;
        if self.mode == Mode::Modules {
            modules::write(master, round)?;
        }
        // The last write of a round: a replica that has it has the others.
        Ok(command!(incr, "rounds").exec(master)?)
    }

    fn check_equal(&self, master: &mut Connection, replica: &Server) -> Result<()> {
        let mut client = self.connect(replica)?;
        if self.mode == Mode::Cluster {
            command!("READONLY").exec(&mut client)?;
        }
        let rounds: u32 = command!("GET", "rounds").query(master)?;
        let has_all = wait_for(self.time_max(), || {
            // A node answers with an error until it knows who serves the slots.
            let has = command!("GET", "rounds").query::<Option<u32>>(&mut client).ok().flatten();
            Ok((has == Some(rounds)).then_some(()))
        })?;
        has_all.with_context(|| format!("the last write does not arrive: {}", tail(&replica.log_text())))?;
        if self.mode == Mode::Modules {
            modules::check_equal(master, &mut client)?;
        }
        let comparison =
            compare::compare_connected(self.connect(&self.master)?, client, Compared::default())?;
        // These masters send the remaining time instead of the moment of expiry.
        let sends_time_left = self.master.store().version < Version::new(7, 0, 0);
        let counts = |difference: &&Difference| {
            let is_expiry = matches!(difference.what, What::Expiry { .. });
            !(difference.key.starts_with(modules::PREFIX.as_bytes()) || is_expiry && sends_time_left)
        };
        let differences: Vec<_> = comparison.differences.iter().filter(counts).take(3).collect();
        ensure!(
            differences.is_empty() && comparison.keys > u64::from(KEYS),
            "the data differ: {differences:#?}"
        );
        Ok(())
    }

    fn connect(&self, server: &Server) -> Result<Connection> {
        let login = if self.mode == Mode::Login { format!(":{SECRET}@") } else { String::new() };
        let client = redis::Client::open(format!("redis://{login}127.0.0.1:{}/", server.port()))?;
        Ok(client.get_connection_with_timeout(Duration::from_secs(30))?)
    }

    /// Returns the lines in the sidecar's log that explain why links were closed.
    pub fn refusals(&self) -> String {
        let log = self.sidecar.as_ref().map(Sidecar::log_text).unwrap_or_default();
        let lines = log.lines().filter(|line| line.contains("refused") || line.contains("fault"));
        lines.take(5).collect::<Vec<_>>().join("\n")
    }
}

pub fn start(store: &Store, mode: Mode, arguments: Vec<String>) -> Result<Server> {
    let port = if mode == Mode::Cluster { Some(port::free_with_one_above(BUS_OFFSET)?) } else { None };
    Server::start(store, Options { arguments, port, ..Options::new() })
}

pub fn first_line(error: &anyhow::Error) -> String {
    format!("{error:#}").lines().next().unwrap_or_default().to_owned()
}
