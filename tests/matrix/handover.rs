//! Tests `FAILOVER TO` from the old server to the new one and back, through the new server's sidecar.

use anyhow::{Context, Result, ensure};
use redis::Connection;
use segue_lab::{
    child::wait_for, cluster::Group, command, compare, data, server::Server, sidecar::Sidecar, stores::Store,
};

use crate::cluster::{SYNC_TIME_MAX, WAIT_MS, syncs};

/// Timeout of a `FAILOVER`, in milliseconds: long enough for a busy machine.
const FAILOVER_MS: u32 = 60_000;

struct Site {
    old: Server,
    new: Server,
    sidecar: Sidecar,
    /// Port at which the old server reaches the new one, and the new server the old one.
    to_new: u16,
    to_old: u16,
}

impl Site {
    /// Starts both servers, with the old one as master. Each announces the address of its inbound link.
    fn start(old: &str) -> Result<Self> {
        let members = [("old", Store::want(old)?), ("new", Store::want("redis-8.0")?)];
        let group = Group::of(members).announcing_links(true).start()?;
        let sidecar = group.linked_config(1).start()?;
        let Group { servers: [old, new], links: [to_old, to_new], .. } = group;
        data::fill_core(&mut old.client()?, 1)?;
        new.replicate_from(to_old)?;
        let site = Self { old, new, sidecar, to_new, to_old };
        site.await_follows(&site.new, "at first")?;
        Ok(site)
    }

    fn await_follows(&self, replica: &Server, what: &str) -> Result<()> {
        replica.await_link_up().with_context(|| format!("{what}\n{}", self.sidecar.log_text()))
    }

    /// Runs `FAILOVER` to the server behind `port`. If Segue refuses the failover, the roles stay unchanged.
    fn hand_over(&self, from: &Server, to: &Server, port: u16) -> Result<()> {
        // The master sees the replica as online only after the replica's first acknowledgement.
        let online = |line: &&str| line.contains("state=online");
        wait_for(SYNC_TIME_MAX, || Ok(from.info("replication")?.get("slave0").filter(online).map(drop)))?
            .context("the replica is not online")?;
        command!("FAILOVER", "TO", "127.0.0.1", port, "TIMEOUT", FAILOVER_MS).exec(&mut from.client()?)?;
        wait_for(SYNC_TIME_MAX, || {
            let state = from.info("replication")?.get("master_failover_state").map(str::to_owned);
            Ok((state.as_deref() == Some("no-failover")).then_some(()))
        })?
        .context("the old master's FAILOVER does not end")?;
        if role(from)? == "slave" {
            self.await_follows(from, "handed over")?;
            ensure!(role(to)? == "master", "both servers are replicas after the failover");
        }
        Ok(())
    }

    fn assert_equal(&self, master: &Server) -> Result<()> {
        let mut client = master.client()?;
        // WAIT waits only for the writes of its own connection.
        command!("INCR", "compared").exec(&mut client)?;
        let replicas: u64 = command!("WAIT", 1, WAIT_MS).query(&mut client)?;
        ensure!(replicas == 1, "the replica does not acknowledge all");
        compare::assert_equal(self.old.port(), self.new.port(), 501).map(drop)
    }
}

fn role(server: &Server) -> Result<String> {
    Ok(server.info("replication")?.get("role").context("INFO has no role")?.to_owned())
}

/// Writes commands whose translation has the same length for every release from 6.2 on.
fn write(master: &mut Connection, n: u64) -> Result<()> {
    for k in 0..50 {
        command!("SET", format!("timed:{k}"), n, "EX", 10_000).exec(master)?;
        command!("HSET", "hash", k, n).exec(master)?;
        command!("LPUSH", "list", n, k).exec(master)?;
    }
    Ok(())
}

fn assert_role_moves_and_returns(old: &str) -> Result<Site> {
    let site = Site::start(old)?;
    let (old, new) = (&site.old, &site.new);
    for round in 1..=2 {
        write(&mut old.client()?, round)?;
        site.hand_over(old, new, site.to_new)?;
        ensure!(
            role(new)? == "master",
            "round {round}: the role did not move to the new server\n{}",
            old.log_text()
        );
        write(&mut new.client()?, 10 + round)?;
        command!("HSETEX", "hash", "KEEPTTL", "FIELDS", 1, "f", round).exec(&mut new.client()?)?;
        site.assert_equal(new)?;
        site.hand_over(new, old, site.to_old)?;
        ensure!(
            role(old)? == "master",
            "round {round}: the role did not return to the old server\n{}",
            new.log_text()
        );
        site.assert_equal(old)?;
        for (server, full_syncs) in [(old, 1), (new, 0)] {
            let (full, partial) = syncs(server)?;
            let what = format!("round {round}: {full} full and {partial} partial syncs");
            ensure!(
                full == full_syncs && partial >= round,
                "expected {full_syncs} full and at least {round} partial syncs: {what}\n{}",
                server.log_text()
            );
        }
    }
    Ok(site)
}

#[test]
fn failover_moves_the_role_from_7_0_to_8_0_and_back_without_a_full_sync() -> Result<()> {
    assert_role_moves_and_returns("redis-7.0").map(drop)
}

#[test]
fn failover_to_a_6_2_is_refused_only_while_its_offsets_are_shifted() -> Result<()> {
    let site = assert_role_moves_and_returns("redis-6.2.14")?;
    let (old, new) = (&site.old, &site.new);
    site.hand_over(old, new, site.to_new)?;
    // The XCLAIM becomes longer for 6.2, and from then on the offsets differ.
    let mut client = new.client()?;
    for command in [
        command!("XADD", "stream", "1-1", "f", "v"),
        command!("XGROUP", "CREATE", "stream", "group", 0),
        command!("XREADGROUP", "GROUP", "group", "consumer-1", "STREAMS", "stream", ">"),
        command!("XCLAIM", "stream", "group", "consumer-2", 0, "1-1"),
    ] {
        command.exec(&mut client)?;
    }
    site.assert_equal(new)?;
    let before = syncs(new)?;
    site.hand_over(new, old, site.to_old)?;
    ensure!(
        role(new)? == "master" && role(old)? == "slave",
        "the role moved to a replica with shifted offsets"
    );
    let refused = site.sidecar.metric("segue_refusals_total{reason=\"shifted-offsets\"}")?;
    ensure!(
        refused >= Some(1.0),
        "the refusal because of shifted offsets is not counted: {refused:?}\n{}",
        site.sidecar.log_text()
    );
    site.await_follows(old, "after a refused failover")?;
    write(&mut client, 30)?;
    site.assert_equal(new)?;
    ensure!(syncs(new)?.0 == before.0, "the refused failover caused a full sync");

    // The operator's way out is a full sync, which makes the offsets equal again.
    command!("REPLICAOF", "NO", "ONE").exec(&mut old.client()?)?;
    old.replicate_from(site.to_new)?;
    site.await_follows(old, "after a full sync")?;
    write(&mut client, 31)?;
    site.assert_equal(new)?;
    site.hand_over(new, old, site.to_old)?;
    ensure!(role(old)? == "master", "the role did not return after a full sync\n{}", new.log_text());
    site.assert_equal(old)
}
