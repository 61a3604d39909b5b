//! Helpers for tests in which replicas connect to a master through its sidecar.

use anyhow::{Context, Result, ensure};
pub use segue_lab::server::SYNC_TIME_MAX;
use segue_lab::{
    child::wait_for,
    cluster::Group,
    compare::{self, Comparison},
    port,
    server::Server,
    sidecar::{Config, Sidecar},
    stores::Store,
    tail,
};
use serde_json::Value;

/// Timeout of a `WAIT`, in milliseconds: long enough for a replica on a busy machine.
pub const WAIT_MS: u32 = 60_000;
/// Text that a replica logs when it rejects a command from its master.
pub const REJECTED: &str = "sending an error to its master";

/// Arguments that stop a master from sending pings, so that all its replicas have the same offset when it dies.
pub const NO_PINGS: &[&str] = &["--repl-ping-replica-period", "3600"];

pub struct Cluster {
    pub master: Server,
    pub sidecar: Sidecar,
    pub replica: Server,
    pub link_port: u16,
}

pub struct Plan<'a> {
    pub master: &'a str,
    pub replica: &'a str,
    pub loss: &'a str,
    pub mode: &'a str,
    /// The master's release in the config.
    pub release: &'a str,
    pub second_connection: &'a str,
    pub master_arguments: &'a [&'a str],
    pub replica_arguments: &'a [&'a str],
    /// Lines for the config's `[node]` and `[limits]` tables.
    pub node: &'a str,
    pub limits: &'a str,
}

impl Plan<'_> {
    pub fn new<'a>(master: &'a str, replica: &'a str) -> Plan<'a> {
        Plan {
            master,
            replica,
            loss: "refuse",
            mode: "auto",
            release: "auto",
            second_connection: "strip",
            master_arguments: &[],
            replica_arguments: &[],
            node: "",
            limits: "",
        }
    }

    /// Starts the master, sidecar and replica, but doesn't start replication.
    pub fn start(&self) -> Result<Cluster> {
        let members = [("n1", Store::want(self.master)?), ("n2", Store::want(self.replica)?)];
        let builder = Group::of(members).arguments_of(0, self.master_arguments);
        let group = builder.arguments_of(1, self.replica_arguments).start()?;
        let config = group.config_with(0, &format!("release = \"{}\"\n{}", self.release, self.node));
        let Group { servers: [master, replica], links: [link_port, _], .. } = group;
        let config = config.set("release", "auto").link(link_port, "store");
        let config = config.lines("[translation]").set("mode", self.mode).set("loss", self.loss);
        let config = config.set("second_connection", self.second_connection);
        let sidecar = config.lines("[limits]\npairing_timeout_ms = 30000").lines(self.limits).start()?;
        Ok(Cluster { master, sidecar, replica, link_port })
    }

    /// Starts the master, sidecar and replica, and waits until the replica is in sync.
    pub fn link(&self) -> Result<Cluster> {
        let cluster = self.start()?;
        cluster.replicate()?;
        cluster.await_link_up()?;
        Ok(cluster)
    }
}

impl Cluster {
    /// Runs commands on the master.
    pub fn run(&self, commands: &[&str]) -> Result<()> {
        let mut master = self.master.client()?;
        for command in commands {
            let words: Vec<_> = command.split(' ').collect();
            redis::cmd(words[0]).arg(&words[1..]).exec(&mut master)?;
        }
        Ok(())
    }

    pub fn replicate(&self) -> Result<()> {
        self.replica.replicate_from(self.link_port)
    }

    pub fn await_link_up(&self) -> Result<()> {
        self.replica.await_link_up().with_context(|| self.logs("the replica does not sync"))
    }

    /// Waits until the replica has acknowledged everything that the master has written.
    pub fn await_equal_offsets(&self) -> Result<()> {
        await_acknowledged_by(1, &self.master).with_context(|| self.logs("the replica lags"))
    }

    /// Waits for the replica to catch up, then checks that all data is equal and that no command was rejected.
    pub fn assert_equal(&self) -> Result<Comparison> {
        self.await_equal_offsets()?;
        let comparison = compare::assert_equal(self.master.port(), self.replica.port(), 0)?;
        self.assert_nothing_rejected()?;
        Ok(comparison)
    }

    pub fn assert_nothing_rejected(&self) -> Result<()> {
        let log = self.replica.log_text();
        let rejected: Vec<_> = log.lines().filter(|line| line.contains(REJECTED)).collect();
        ensure!(rejected.is_empty(), "the replica rejected commands: {rejected:#?}");
        Ok(())
    }

    /// Waits until the link with this ID has closed.
    pub fn await_end_of(&self, id: &Value) -> Result<()> {
        let has_ended = || -> Result<bool> {
            let status = self.sidecar.status()?;
            Ok(status["links"].as_array().into_iter().flatten().all(|link| link["id"] != *id))
        };
        wait_for(SYNC_TIME_MAX, || Ok(has_ended()?.then_some(())))?
            .with_context(|| self.logs(&format!("link {id} does not end")))
    }

    /// Returns the status of the replica's link.
    pub fn link_status(&self) -> Result<Value> {
        let status = self.sidecar.status()?;
        let links = status["links"].as_array().with_context(|| format!("no links in {status:#}"))?;
        let rewritten = links.iter().find(|link| link["dialer"]["peer"] == "n2");
        rewritten.cloned().with_context(|| format!("no link of n2 in {status:#}"))
    }

    pub fn data_losses(&self) -> Result<Vec<Value>> {
        let losses = self.sidecar.losses()?;
        let recent = losses["recent"].as_array().context("no recent losses")?;
        Ok(recent.iter().filter(|loss| loss["grade"] == "data").cloned().collect())
    }

    /// Returns the number of full and partial syncs that the master has served.
    pub fn syncs(&self) -> Result<(u64, u64)> {
        syncs(&self.master)
    }

    pub fn logs(&self, what: &str) -> String {
        let [sidecar, replica, master] =
            [self.sidecar.log_text(), self.replica.log_text(), self.master.log_text()].map(|log| tail(&log));
        format!("{what}\nsidecar:\n{sidecar}\nreplica:\n{replica}\nmaster:\n{master}")
    }
}

/// Starts a sidecar for a server, with the extra config lines in `more`. Returns the sidecar and the port of its inbound link.
pub fn beside(store: &Server, more: &str) -> Result<(Sidecar, u16)> {
    let link = port::free()?;
    Ok((Config::node("n1", store.address()).link(link, "store").lines(more).start()?, link))
}

/// Starts a sidecar for a master with many replicas, each configured as a peer with the ID from [`peer`]. Returns the sidecar and
/// the port that the replicas connect to.
pub fn sidecar_of(master: &Server, replicas: &[Server], second_connection: &str) -> Result<(Sidecar, u16)> {
    let link = port::free()?;
    let config = Config::node("master", master.address()).link(link, "store").lines("[translation]");
    let mut config = config.set("loss", "degrade").set("second_connection", second_connection);
    for (at, replica) in replicas.iter().enumerate() {
        config = config.peer(&peer(at), replica.address());
    }
    Ok((config.start()?, link))
}

/// Returns the peer ID of the replica at this index.
pub fn peer(at: usize) -> String {
    format!("replica-{at}")
}

pub fn link_is_up(replica: &Server) -> Result<bool> {
    Ok(replica.info("replication")?.is_link_up())
}

/// Waits until the given number of replicas have acknowledged all of the master's writes.
pub fn await_acknowledged_by(replicas: usize, master: &Server) -> Result<()> {
    wait_for(SYNC_TIME_MAX, || {
        let info = master.info("replication")?;
        let offset = info.number("master_repl_offset")?.to_string();
        let lines = info.fields().filter(|(name, _)| name.starts_with("slave"));
        let acknowledged = lines.filter(|(_, replica)| field(replica, "offset") == Some(&offset)).count();
        Ok((acknowledged == replicas).then_some(()))
    })?
    .with_context(|| {
        format!(
            "fewer than {replicas} replicas acknowledge the master's offset: {:?}",
            master.info("replication")
        )
    })
}

/// Returns the number of full and partial syncs that a server has served.
pub fn syncs(server: &Server) -> Result<(u64, u64)> {
    let info = server.info("stats")?;
    Ok((info.number("sync_full")?, info.number("sync_partial_ok")?))
}

/// Returns a field of a line such as `slave0:ip=…,port=…,offset=…`.
pub fn field<'a>(replica: &'a str, name: &str) -> Option<&'a str> {
    replica.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
}
