//! Tests intercepted links between unmodified servers, which use each other's real addresses and are unaware of Segue.

use std::{fs, net::TcpStream, path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use segue_lab::{child::wait_for, netns::Host, sidecar::Sidecar};

use crate::lab;

const CONNECT_TIME_MAX: Duration = Duration::from_secs(20);

/// Checks the link from an old replica without a sidecar to an upgraded master with one.
fn assert_master_intercepted(mode: &str, ipv6: bool) -> Result<()> {
    assert_master_intercepted_with(mode, ipv6, &[])
}

/// Like [`assert_master_intercepted`], with the given kernel settings enabled on the master's host.
fn assert_master_intercepted_with(mode: &str, ipv6: bool, settings: &[&str]) -> Result<()> {
    let network = lab::network(2)?;
    let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
    for setting in settings {
        n1.enter(|| Ok(fs::write(Path::new("/proc/sys/net/ipv4/conf/all").join(setting), "1")?))?;
    }
    let address = |host: &Host| if ipv6 { host.ipv6() } else { host.ipv4() };
    let peer = if ipv6 { format!("[{}]:6379", n2.ipv6()) } else { format!("{}:6379", n2.ipv4()) };
    let (master, replica) = (lab::store(n1, "redis-8.0")?, lab::store(n2, "redis-6.0")?);
    lab::fill(n1, &master)?;
    let before = lab::traces(n1)?;
    let sidecar = lab::sidecar(n1, &lab::config(mode, "open", &peer, ""))?;

    lab::follow(n2, &replica, &address(n1))?;
    lab::await_link_up(n2, &replica, || lab::tail(&sidecar.log_text()))?;
    lab::assert_equal((n1, &master), (n2, &replica))?;

    let link = lab::replication_link(n1, &sidecar)?;
    let listen = if ipv6 { "[::]:15001" } else { "0.0.0.0:15001" };
    ensure!(
        link["listen"] == listen && link["verdict"] == "rewrite",
        "expected a rewritten link at {listen}: {link:#}"
    );
    ensure!(link["dialer"]["peer"] == "n2", "the sidecar does not recognize the replica: {link:#}");
    let target = if ipv6 { format!("[{}]:6379", n1.ipv6()) } else { format!("{}:6379", n1.ipv4()) };
    ensure!(link["listener"]["address"] == target.as_str(), "the link does not lead to {target}: {link:#}");

    let info = n1.enter(|| master.info("replication"))?;
    let seen = info.get("slave0").context("the master has no replica")?;
    let own = format!("ip={},", address(n2));
    // A tproxy keeps the replica's address, while a redirect connects from the host's own.
    ensure!(seen.contains(&own) == (mode == "tproxy"), "the master sees {seen}");

    drop(sidecar);
    // The sidecar's guard process removes the rules.
    let clean = wait_for(lab::SYNC_TIME_MAX, || Ok((lab::traces(n1)? == before).then_some(())))?;
    clean.with_context(|| {
        format!("traces are left:\n{}\nbefore:\n{before}", lab::traces(n1).unwrap_or_default())
    })
}

#[test]
fn a_redirect_at_the_master_translates_over_ipv4() -> Result<()> {
    assert_master_intercepted("redirect", false)
}

#[test]
fn a_redirect_at_the_master_translates_over_ipv6() -> Result<()> {
    assert_master_intercepted("redirect", true)
}

#[test]
fn a_tproxy_at_the_master_translates_over_ipv4() -> Result<()> {
    assert_master_intercepted("tproxy", false)
}

/// Uses the kernel settings found on a host with a WireGuard VPN.
#[test]
fn a_tproxy_translates_where_marks_count_for_the_validation_of_sources() -> Result<()> {
    let settings = ["src_valid_mark", "rp_filter"];
    assert_master_intercepted_with("tproxy", false, &settings)
}

#[test]
fn a_tproxy_at_the_master_translates_over_ipv6() -> Result<()> {
    assert_master_intercepted("tproxy", true)
}

/// Checks the link from a replica with a sidecar to a master without one.
fn assert_replica_intercepted(
    mode: &str,
    ipv6: bool,
    [master, replica]: [&str; 2],
    verdict: &str,
) -> Result<()> {
    let network = lab::network(2)?;
    let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
    let (replica, master) = (lab::store(n1, replica)?, lab::store(n2, master)?);
    lab::fill(n2, &master)?;
    let address = if ipv6 { n2.ipv6() } else { n2.ipv4() };
    let peer = if ipv6 { format!("[{address}]:6379") } else { format!("{address}:6379") };
    let sidecar = lab::sidecar(n1, &lab::config(mode, "open", &peer, ""))?;

    lab::follow(n1, &replica, &address)?;
    lab::await_link_up(n1, &replica, || lab::tail(&sidecar.log_text()))?;
    lab::assert_equal((n2, &master), (n1, &replica))?;
    let link = lab::replication_link(n1, &sidecar)?;
    let listen = if ipv6 { "[::1]:15002" } else { "127.0.0.1:15002" };
    ensure!(
        link["listen"] == listen && link["verdict"] == verdict,
        "expected a link at {listen} with the verdict {verdict}: {link:#}"
    );
    ensure!(
        link["listener"]["peer"] == "n2" && link["listener"]["address"] == peer.as_str(),
        "the link does not lead to n2 at {peer}: {link:#}"
    );
    Ok(())
}

#[test]
fn the_sidecar_of_an_upgraded_replica_passes_an_old_masters_stream_unchanged() -> Result<()> {
    assert_replica_intercepted("redirect", false, ["redis-6.0", "redis-8.0"], "same")?;
    assert_replica_intercepted("tproxy", true, ["redis-6.0", "redis-8.0"], "same")
}

#[test]
fn the_sidecar_of_an_old_replica_translates_an_upgraded_masters_stream() -> Result<()> {
    assert_replica_intercepted("redirect", true, ["redis-8.0", "redis-6.0"], "rewrite")?;
    assert_replica_intercepted("tproxy", false, ["redis-8.0", "redis-6.0"], "rewrite")
}

/// The sidecar connects to the address that the server dialled, and queries that master for its release.
#[test]
fn a_replica_reaches_a_master_that_the_config_does_not_name() -> Result<()> {
    let network = lab::network(3)?;
    let [n1, n2, n3] = &network.hosts[..] else { unreachable!("three hosts were asked for") };
    let (replica, master) = (lab::store(n1, "redis-6.0")?, lab::store(n3, "redis-8.0")?);
    lab::fill(n3, &master)?;
    let sidecar = lab::sidecar(n1, &lab::config("redirect", "open", &format!("{}:6379", n2.ipv4()), ""))?;
    lab::follow(n1, &replica, &n3.ipv4())?;
    lab::await_link_up(n1, &replica, || lab::tail(&sidecar.log_text()))?;
    lab::assert_equal((n3, &master), (n1, &replica))?;
    let link = lab::replication_link(n1, &sidecar)?;
    ensure!(
        link["listener"]["peer"] == format!("{}:6379", n3.ipv4()).as_str(),
        "the link does not lead to the address that the server dialled: {link:#}"
    );
    Ok(())
}

/// Checks a link with sidecars at both ends: the newer server's translates, and the other passes the bytes unchanged.
fn assert_translated_by_one_of_two(mode: &str) -> Result<()> {
    let network = lab::network(2)?;
    let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
    let (master, replica) = (lab::store(n1, "redis-8.0")?, lab::store(n2, "redis-6.0")?);
    lab::fill(n1, &master)?;
    let config = |peer: &Host| lab::config(mode, "open", &format!("{}:6379", peer.ipv4()), "");
    let newer = lab::sidecar(n1, &config(n2))?;
    let other_way = config(n1).replace("\"n1\"", "\"n\"").replace("\"n2\"", "\"n1\"");
    let older = lab::sidecar(n2, &other_way.replace("\"n\"", "\"n2\""))?;
    let logs =
        || format!("newer:\n{}\nolder:\n{}", lab::tail(&newer.log_text()), lab::tail(&older.log_text()));
    lab::follow(n2, &replica, &n1.ipv4())?;
    lab::await_link_up(n2, &replica, logs)?;

    let mut client = n1.enter(|| master.client())?;
    assert_translated_once(&mut client, [(n1, &newer), (n2, &older)])?;
    lab::assert_equal((n1, &master), (n2, &replica))?;

    // A partial resync has no snapshot, whose header would tell the sidecar the release.
    let before = lab::replication_link(n2, &older)?["id"].clone();
    let full_syncs = || n1.enter(|| master.info("stats")?.number("sync_full"));
    let full_syncs_before = full_syncs()?;
    redis::cmd("CLIENT").arg("KILL").arg("TYPE").arg("replica").exec(&mut client)?;
    let again = wait_for(lab::SYNC_TIME_MAX, || {
        let links = lab::links(n2, &older)?;
        Ok(links.iter().any(|link| link["id"] != before && link["verdict"] == "same").then_some(()))
    })?;
    again.with_context(|| format!("the replica does not reconnect\n{}", logs()))?;
    lab::await_link_up(n2, &replica, logs)?;
    assert_translated_once(&mut client, [(n1, &newer), (n2, &older)])?;
    lab::assert_equal((n1, &master), (n2, &replica))?;
    ensure!(full_syncs()? == full_syncs_before, "the cut link caused a second full sync");
    ensure!(
        n2.enter(|| older.losses())?["recent"] == serde_json::json!([]),
        "the older server's sidecar reports losses"
    );
    Ok(())
}

#[test]
fn of_two_intercepting_sidecars_only_the_newer_stores_translates() -> Result<()> {
    assert_translated_by_one_of_two("redirect")?;
    assert_translated_by_one_of_two("tproxy")
}

/// Writes commands that 6.0 does not know, and checks that only the newer server's sidecar rewrites them.
fn assert_translated_once(client: &mut redis::Connection, ends: [(&Host, &Sidecar); 2]) -> Result<()> {
    const WRITES: u64 = 100;
    for n in 0..WRITES {
        let set =
            redis::cmd("SET").arg(format!("newer:{n}")).arg(n).arg("PXAT").arg(4_000_000_000_000_u64).take();
        set.exec(client)?;
    }
    let [newer, older] = ends;
    let rewritten = wait_for(lab::SYNC_TIME_MAX, || {
        let link = lab::replication_link(newer.0, newer.1)?;
        Ok((link["messages_rewritten"].as_u64() >= Some(WRITES)).then_some(link))
    })?;
    let at_newer = rewritten.context("the newer end does not rewrite")?;
    let at_older = lab::replication_link(older.0, older.1)?;
    ensure!(at_newer["verdict"] == "rewrite", "the newer server's sidecar does not translate: {at_newer:#}");
    ensure!(
        at_older["verdict"] == "same" && at_older["messages_rewritten"] == 0,
        "the older server's sidecar does not pass the link unchanged: {at_older:#}"
    );
    Ok(())
}

/// Connections from an excluded host bypass the sidecar. Client connections are intercepted and relayed unchanged. The sidecar's
/// own port refuses direct connections.
#[test]
fn excluded_hosts_bypass_the_sidecar_clients_pass_it_and_direct_connections_are_refused() -> Result<()> {
    for mode in ["redirect", "tproxy"] {
        let network = lab::network(3)?;
        let [n1, n2, n3] = &network.hosts[..] else { unreachable!("three hosts were asked for") };
        let _master = lab::store(n1, "redis-8.0")?;
        let exclude = format!("exclude = [\"{}\"]", n3.ipv4());
        let config = lab::config(mode, "open", &format!("{}:6379", n2.ipv4()), &exclude);
        let sidecar = lab::sidecar(n1, &config)?;
        let ping = |host: &Host| {
            host.enter(|| {
                let client = redis::Client::open(format!("redis://{}:6379/", n1.ipv4()))?;
                let mut connection = client.get_connection_with_timeout(CONNECT_TIME_MAX)?;
                let answer: String = redis::cmd("PING").query(&mut connection)?;
                ensure!(answer == "PONG", "no PONG from the server: {answer}");
                Ok(connection)
            })
        };
        let excluded = ping(n3)?;
        ensure!(lab::links(n1, &sidecar)?.is_empty(), "{mode}: an excluded host was intercepted");
        let mut caught = ping(n2)?;
        let is_clients = wait_for(lab::SYNC_TIME_MAX, || {
            let links = lab::links(n1, &sidecar)?;
            Ok((links.len() == 1 && links[0]["verdict"] == "client").then_some(()))
        })?;
        is_clients.with_context(|| format!("{mode}: {:#?}", lab::links(n1, &sidecar)))?;
        let list: String = redis::cmd("CLIENT").arg("LIST").query(&mut caught)?;
        let own = format!("addr={}:", n2.ipv4());
        ensure!(list.contains(&own) == (mode == "tproxy"), "{mode}: the server sees {list}");
        drop((excluded, caught));

        // This connects to the port for intercepted connections directly.
        let _dialled = n2.enter(|| Ok(TcpStream::connect((n1.ipv4(), 15001))?))?;
        let refused = wait_for(lab::SYNC_TIME_MAX, || {
            let refused = n1.enter(|| sidecar.metric("segue_refusals_total{reason=\"self-loop\"}"))?;
            Ok(refused.filter(|count| *count == 1.0))
        })?;
        refused.with_context(|| format!("{mode}: no self-loop\n{}", lab::tail(&sidecar.log_text())))?;
        // The advice is to connect to the server's port.
        ping(n2).with_context(|| format!("{mode}: the server is not reached at its own port"))?;
    }
    Ok(())
}
