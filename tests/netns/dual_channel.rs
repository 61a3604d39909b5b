//! Tests dual-channel syncs between servers that are unaware of Segue. The kernel redirects both connections, and the sidecar pairs
//! them.

use std::{
    fs,
    net::{IpAddr, SocketAddr},
};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use segue_lab::{
    child::wait_for,
    command,
    load::{Load, Options},
    netns::Host,
    server::Server,
    sidecar::Sidecar,
    test_ca::TestCa,
};
use serde_json::Value;

use crate::{lab, tls};

const STORE: &[&str] = &["--repl-diskless-sync", "yes", "--repl-backlog-size", "64mb"];
/// Long timeouts, so that a stall on the test machine doesn't cause a second full sync.
const LONG_TIMEOUTS: &str = "[limits]\npairing_timeout_ms = 60000\ntls_handshake_timeout_ms = 60000";
const TRANSLATE: &str = "[translation]\nsecond_connection = \"translate\"\n";

/// Settings of a test. `n1` has the master, `n2` the replica.
struct Plan {
    mode: &'static str,
    at: SidecarsAt,
    ipv6: bool,
    tls: bool,
    stores: [&'static str; 2],
}

/// Hosts that have a sidecar.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SidecarsAt {
    Master,
    Replica,
    Both,
}

/// Returns the name of the server's setting for dual-channel syncs, and the text that it logs for each one.
fn setting(release: &str) -> (&'static str, &'static str) {
    if release.starts_with("redis") {
        ("repl-rdb-channel", "initialize RDB channel")
    } else {
        ("dual-channel-replication-enabled", "Trying a partial resynchronization using main channel")
    }
}

impl Plan {
    const fn new(mode: &'static str, at: SidecarsAt, stores: [&'static str; 2]) -> Self {
        Self { mode, at, ipv6: false, tls: false, stores }
    }

    const fn port(&self) -> u16 {
        if self.tls { tls::TLS_PORT } else { lab::STORE_PORT }
    }

    fn address(&self, host: &Host) -> String {
        if self.ipv6 { host.ipv6() } else { host.ipv4() }
    }

    /// Starts a server that allows dual-channel syncs.
    fn store(&self, host: &Host, release: &str, authority: &TestCa) -> Result<Server> {
        let server = if self.tls {
            tls::store(host, release, &authority.issue(&lab::node_id(host))?, STORE)?
        } else {
            lab::store_with(host, release, Some(lab::STORE_USER), STORE)?
        };
        command!("CONFIG", "SET", setting(release).0, "yes").exec(&mut host.enter(|| server.client())?)?;
        Ok(server)
    }

    fn sidecar(&self, host: &Host, peer: &Host, authority: &TestCa) -> Result<Sidecar> {
        let at: IpAddr = self.address(peer).parse()?;
        let text = lab::config(self.mode, "open", &SocketAddr::new(at, self.port()).to_string(), "")
            .replace("127.0.0.1:6379", &format!("127.0.0.1:{}", self.port()))
            .replace("\"n2\"", &format!("\"{}\"", lab::node_id(peer)))
            .replacen("\"n1\"", &format!("\"{}\"", lab::node_id(host)), 1);
        let tls = if self.tls { authority.issue("segue")?.sidecar_table() } else { String::new() };
        lab::sidecar(host, &format!("{text}\n{LONG_TIMEOUTS}\n{tls}"))
    }

    fn start<'a>(&self, [n1, n2]: [&'a Host; 2]) -> Result<Cluster<'a>> {
        let authority = tls::authority()?;
        let [master, replica] = self.stores;
        let (master, replica) = (self.store(n1, master, &authority)?, self.store(n2, replica, &authority)?);
        lab::fill(n1, &master)?;
        // The delay lets many commands be written during the snapshot.
        command!("CONFIG", "SET", "rdb-key-save-delay", 300).exec(&mut n1.enter(|| master.client())?)?;
        let mut sidecars = Vec::new();
        if self.at != SidecarsAt::Replica {
            sidecars.push((n1, self.sidecar(n1, n2, &authority)?));
        }
        if self.at != SidecarsAt::Master {
            sidecars.push((n2, self.sidecar(n2, n1, &authority)?));
        }
        Ok(Cluster { master: (n1, master), replica: (n2, replica), sidecars, _authority: authority })
    }
}

struct Cluster<'a> {
    master: (&'a Host, Server),
    replica: (&'a Host, Server),
    /// The sidecars, starting with the one that translates.
    sidecars: Vec<(&'a Host, Sidecar)>,
    /// The CA, kept alive because a reload reads its files again.
    _authority: TestCa,
}

impl Cluster<'_> {
    fn logs(&self) -> String {
        let sidecars = self.sidecars.iter().map(|(_, sidecar)| lab::tail(&sidecar.log_text()));
        format!("{}\n{}", sidecars.collect::<Vec<_>>().join("\n"), lab::tail(&self.replica.1.log_text()))
    }

    /// Makes all sidecars allow dual-channel syncs.
    fn allow_dual_channel(&self) -> Result<()> {
        for (host, sidecar) in &self.sidecars {
            let file = sidecar.folder().join("segue.toml");
            let text =
                fs::read_to_string(&file)?.replacen(LONG_TIMEOUTS, &format!("{TRANSLATE}{LONG_TIMEOUTS}"), 1);
            fs::write(&file, text)?;
            kill_process(Pid::from_raw(sidecar.pid().cast_signed()).context("no pid")?, Signal::HUP)?;
            let reloads = "segue_config_reloads_total{outcome=\"loaded\"}";
            let loaded = || host.enter(|| Ok((sidecar.metric(reloads)? == Some(1.0)).then_some(())));
            wait_for(lab::SYNC_TIME_MAX, loaded)?
                .with_context(|| format!("the config was not reloaded\n{}", sidecar.log_text()))?;
        }
        Ok(())
    }

    /// Runs a full sync under load. Returns each sidecar's command stream link, once no other link remains.
    fn sync(&self, address: &str, port: u16) -> Result<Vec<Value>> {
        let ((master_at, master), (replica_at, replica)) = (&self.master, &self.replica);
        let mut client = replica_at.enter(|| replica.client())?;
        // A key of the replica's own makes a full sync necessary.
        command!("REPLICAOF", "NO", "ONE").exec(&mut client)?;
        command!("SET", "own", 1).exec(&mut client)?;
        let options = Options { seed: 71, rate_per_s: Some(500), ..Options::default() };
        let load = master_at.enter(|| Load::start(lab::STORE_PORT, options))?;
        command!("REPLICAOF", address, port).exec(&mut client)?;
        lab::await_link_up(replica_at, replica, || self.logs())?;
        load.stop()?;
        lab::assert_equal((master_at, master), (replica_at, replica)).with_context(|| self.logs())?;
        let mut found = Vec::new();
        for (host, sidecar) in &self.sidecars {
            let alone = || Ok(lab::replication_link(host, sidecar).ok());
            let link = wait_for(lab::SYNC_TIME_MAX, alone)?;
            found.push(link.with_context(|| {
                format!("a sidecar does not have exactly one link after the sync\n{}", self.logs())
            })?);
        }
        Ok(found)
    }

    fn dual_channel_syncs(&self) -> usize {
        self.replica.1.log_text().matches(setting(&self.replica.1.store().name()).1).count()
    }

    /// Returns the number of snapshots that the translating sidecar has rewritten.
    fn snapshots(&self) -> Result<f64> {
        let (host, sidecar) = self.sidecars.first().context("no sidecar")?;
        let sample = "segue_messages_translated_total{rule=\"snapshot\"}";
        Ok(host.enter(|| sidecar.metric(sample))?.unwrap_or(0.0))
    }
}

/// Syncs with the master's real address, first with the default settings and then with dual-channel syncs allowed.
fn assert_both_connections_intercepted(plan: &Plan) -> Result<()> {
    let network = lab::network(2)?;
    let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
    let cluster = plan.start([n1, n2])?;
    let sync = || -> Result<f64> {
        let links = cluster.sync(&plan.address(n1), plan.port())?;
        let mut verdicts = links.iter().map(|link| &link["verdict"]);
        ensure!(
            verdicts.next().is_some_and(|first| first == "rewrite"),
            "the first sidecar does not translate: {links:#?}"
        );
        ensure!(
            verdicts.all(|second| second == "same"),
            "the second sidecar does not pass the link unchanged: {links:#?}"
        );
        ensure!(
            links.iter().all(|link| link["dialer"]["tls"].is_string() == plan.tls),
            "a link does not use TLS as the servers do: {links:#?}"
        );
        cluster.snapshots()
    };
    let snapshots = sync()?;
    ensure!(snapshots > 0.0, "no snapshot was rewritten");
    ensure!(
        cluster.dual_channel_syncs() == 0,
        "a dual-channel sync without second_connection = \"translate\":\n{}",
        cluster.logs()
    );
    cluster.allow_dual_channel()?;
    ensure!(sync()? > snapshots, "no snapshot was rewritten");
    ensure!(cluster.dual_channel_syncs() > 0, "the sync used only one connection:\n{}", cluster.logs());
    Ok(())
}

#[test]
fn a_dual_channel_sync_passes_a_redirect_at_the_master() -> Result<()> {
    assert_both_connections_intercepted(&Plan::new(
        "redirect",
        SidecarsAt::Master,
        ["redis-8.10", "redis-8.0.2"],
    ))
}

#[test]
fn a_dual_channel_sync_passes_a_tproxy_at_the_master() -> Result<()> {
    let plan = Plan::new("tproxy", SidecarsAt::Master, ["valkey-9.1", "valkey-8.0"]);
    assert_both_connections_intercepted(&Plan { ipv6: true, ..plan })
}

#[test]
fn a_dual_channel_sync_passes_a_redirect_at_the_replica() -> Result<()> {
    assert_both_connections_intercepted(&Plan::new(
        "redirect",
        SidecarsAt::Replica,
        ["valkey-9.1", "valkey-8.1"],
    ))
}

#[test]
fn a_dual_channel_sync_passes_a_tproxy_at_both_ends() -> Result<()> {
    assert_both_connections_intercepted(&Plan::new("tproxy", SidecarsAt::Both, ["redis-8.10", "redis-8.6"]))
}

/// None of the newer Redis builds that can be fetched support TLS.
#[test]
fn a_dual_channel_sync_over_tls_passes_a_redirect_at_both_ends() -> Result<()> {
    let plan = Plan::new("redirect", SidecarsAt::Both, ["redis-8.0.6", "redis-8.0.2"]);
    assert_both_connections_intercepted(&Plan { tls: true, ..plan })
}
