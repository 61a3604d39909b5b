//! Tests that switchover notices are compatible with earlier releases in both directions. The test acts as the earlier sidecar.

use std::thread;

use anyhow::{Context, Result, ensure};
use segue_lab::{child::wait_for, command, server::SYNC_TIME_MAX};

use super::site::{Raw, Site};

/// Publishes a notice on a server, and waits until the sidecars have acknowledged it.
fn notify(site: &Site, server: usize, channel: &str, notice: &str) -> Result<()> {
    command!("PUBLISH", channel, notice).exec(&mut site.servers[server].client()?)?;
    let mut server = Raw::connect(site.servers[server].port())?;
    let is_acknowledged =
        || Ok(server.ask(&format!("PUBSUB NUMSUB {channel}"))?.ends_with(" 0]").then_some(()));
    wait_for(SYNC_TIME_MAX, is_acknowledged)?.with_context(|| site.logs())
}

fn successor_run(site: &Site) -> Result<String> {
    Ok(site.servers[1].info("server")?.get("run_id").context("no run ID")?.to_owned())
}

#[test]
fn the_switchover_of_an_earlier_release_carries_clients() -> Result<()> {
    let site = Site::start("redis-7.0", &[], "")?;
    let [mut client, mut subscriber] = site.links.map(|link| Raw::connect(link).unwrap());
    client.ask("SELECT 1")?;
    subscriber.ask("SUBSCRIBE news")?;
    site.await_sidecars()?;
    let run = successor_run(&site)?;
    notify(&site, 0, "__segue__:hold", &format!("{run} 30000"))?;
    client.send("INCR n;PUBLISH news hello")?;
    Raw::connect(site.servers[1].port())?.ask("REPLICAOF NO ONE")?;
    site.servers[0].replicate_from(site.servers[1].port())?;
    notify(&site, 1, "__segue__:master", &run)?;
    assert_eq!([client.read()?, client.read()?, subscriber.read()?], ["1", "1", "[message news hello]"]);
    site.await_counts(2, 0)
}

#[test]
fn clients_continue_on_the_old_master_if_a_switchover_is_abandoned() -> Result<()> {
    let site = Site::start("redis-7.0", &[], "")?;
    let mut client = Raw::connect(site.links[0])?;
    client.ask("WATCH n")?;
    site.await_sidecars()?;
    notify(&site, 0, "__segue__:hold", &format!("{} 1", successor_run(&site)?))?;
    assert_eq!(client.ask("MULTI;INCR n;EXEC;INCR n")?, "OK;QUEUED;[1];2");
    site.await_counts(0, 0)
}

#[test]
fn a_sidecar_of_an_earlier_release_gets_its_notices() -> Result<()> {
    let mut site = Site::start("redis-7.0", &[], "")?;
    let mut client = Raw::connect(site.links[0])?;
    client.ask("INCR n")?;
    site.await_sidecars()?;
    let run = successor_run(&site)?;
    let [mut holds, mut outcomes] =
        site.servers.each_ref().map(|server| Raw::connect(server.port()).unwrap());
    holds.ask("SUBSCRIBE __segue__:hold")?;
    outcomes.ask("SUBSCRIBE __segue__:master")?;
    let earlier = thread::spawn(move || {
        let hold = holds.read()?;
        drop(holds);
        anyhow::Ok([hold, outcomes.read()?])
    });
    site.switch_over()?;
    let [hold, outcome] = earlier.join().unwrap()?;
    ensure!(hold == format!("[message __segue__:hold {run} 3000]") && outcome.ends_with(&format!("{run}]")));
    assert_eq!(client.ask("INCR n")?, "2");
    Ok(())
}
