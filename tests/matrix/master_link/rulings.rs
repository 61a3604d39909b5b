//! Links follow Sentinel's choice instead of a server's own claim.

use std::{thread, time::Duration};

use anyhow::{Context, Result, ensure};
use segue_lab::{child::wait_for, client, command, server::SYNC_TIME_MAX};

use super::site::{Raw, Site};

/// Publishes a Sentinel's hello on the first server, once both sidecars listen there.
fn announce(site: &Site, master_port: u16, epoch: u64) -> Result<()> {
    let hello = format!("127.0.0.1,1,{},{epoch},cache,127.0.0.1,{master_port},{epoch}", "a".repeat(40));
    let mut server = site.servers[0].client()?;
    let is_heard = || {
        Ok((command!("PUBLISH", "__sentinel__:hello", &hello).query::<u8>(&mut server)? == 2).then_some(()))
    };
    wait_for(SYNC_TIME_MAX, is_heard)?.with_context(|| site.logs())
}

/// Returns the port of the server that a new client of the first link reaches.
fn reached(site: &Site) -> Result<u16> {
    let (_, port): (String, u16) =
        command!("CONFIG", "GET", "port").query(&mut client::connect(site.links[0])?)?;
    Ok(port)
}

#[test]
fn clients_leave_a_deposed_master_that_still_claims_the_role() -> Result<()> {
    let site = Site::start("redis-7.0", &[], "")?;
    let [old, new] = site.servers.each_ref().map(|server| server.port());
    let mut client = Raw::connect(site.links[0])?;
    client.ask("PING")?;
    command!("REPLICAOF", "NO", "ONE").exec(&mut site.servers[1].client()?)?;
    assert_eq!(reached(&site)?, old);

    announce(&site, new, 1)?;
    ensure!(client.is_closed(), "{}", site.logs());
    assert_eq!(reached(&site)?, new);

    // A sidecar that has just started has no ruling yet, and finds two masters.
    site.sidecars[0].restart()?;
    assert_eq!(reached(&site)?, new);
    Ok(())
}

#[test]
fn one_mistaken_sentinel_costs_no_connection() -> Result<()> {
    let mut site = Site::start("redis-7.0", &[], "")?;
    let mut client = Raw::connect(site.links[0])?;
    client.ask("PING")?;
    site.servers[1].stop()?;
    announce(&site, site.servers[1].port(), 1)?;
    let is_disputed = || Ok(site.sidecars[0].log_text().contains("disputed").then_some(()));
    wait_for(SYNC_TIME_MAX, is_disputed)?.with_context(|| site.logs())?;
    ensure!(client.ask("SET key 1")?.contains("OK"));
    site.await_counts(0, 0)
}

#[test]
fn clients_are_carried_from_a_master_that_was_just_busy() -> Result<()> {
    let mut site = Site::start("redis-7.0", &["--busy-reply-threshold", "10"], "")?;
    let mut client = Raw::connect(site.links[0])?;
    client.ask("PING")?;
    site.await_sidecars()?;
    let (mut script, mut operator) = (site.servers[0].client()?, site.servers[0].client()?);
    script.send_packed_command(&command!("EVAL", "while true do end", 0).get_packed_command())?;
    // Long enough for the sidecars to query the master twice.
    thread::sleep(Duration::from_millis(1200));
    command!("SCRIPT", "KILL").exec(&mut operator)?;
    site.switch_over()?;
    ensure!(client.ask("SET key 1")?.contains("OK"));
    site.await_counts(1, 0)
}

#[test]
fn clients_still_reach_a_master_that_rejects_the_sidecars_login() -> Result<()> {
    let site = Site::start("redis-7.0", &[], "")?;
    site.await_sidecars()?;
    let mut master = site.servers[0].client()?;
    command!("CONFIG", "SET", "requirepass", "new").exec(&mut master)?;
    command!("CLIENT", "KILL", "TYPE", "normal").exec(&mut master)?;

    let mut client = client::connect(site.links[0])?;
    redis::pipe().cmd("AUTH").arg("new").set("key", 1).exec(&mut client)?;
    assert_eq!(site.sidecars[0].metric("segue_login_rejected")?, Some(1.0));
    Ok(())
}
