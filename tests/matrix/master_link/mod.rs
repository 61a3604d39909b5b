//! Tests master links, which route clients to whichever node is master.

mod call_offs;
mod commands;
mod cuts;
mod earlier;
mod exact;
mod histories;
mod libraries;
mod rulings;
mod site;
mod subscribers;
mod switchover;

use std::{
    net::TcpStream,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    client, port,
    server::{Options, Server},
    sidecar::Config,
    stores::Store,
};

use crate::{cluster::SYNC_TIME_MAX, refusals::await_refusal};

/// Timeout for the old master's clients to be routed to the new master.
const LED_TIME_MAX: Duration = Duration::from_secs(20);

#[test]
fn clients_are_led_to_the_new_master() -> Result<()> {
    let store = Store::want("redis-8.0")?;
    let stores = [Server::start(&store, Options::new())?, Server::start(&store, Options::new())?];
    let link = port::free()?;
    let config = Config::node("n1", stores[0].address()).peer("n2", stores[1].address());
    let sidecar = config.link(link, "master").start()?;
    stores[1].replicate_from(stores[0].port())?;
    let mut led_to_first = client::connect(link)?;
    redis::cmd("SET").arg("k").arg("1").exec(&mut led_to_first)?;
    ensure!(exists(&stores[0], "k")?, "the client was led elsewhere");

    let moved_at = Instant::now();
    redis::cmd("REPLICAOF").arg("NO").arg("ONE").exec(&mut stores[1].client()?)?;
    stores[0].replicate_from(stores[1].port())?;
    let ended = wait_for(LED_TIME_MAX, || {
        let answer = redis::cmd("PING").exec(&mut led_to_first);
        Ok(answer.is_err_and(|error| error.is_connection_dropped() || error.is_io_error()).then_some(()))
    })?;
    ended.with_context(|| format!("the old master keeps its client\n{}", sidecar.log_text()))?;
    let mut led_to_second = client::connect(link)?;
    redis::cmd("SET").arg("l").arg("1").exec(&mut led_to_second)?;
    println!("clients were led to the new master {:?} after it became one", moved_at.elapsed());
    ensure!(exists(&stores[1], "l")?, "the client was led elsewhere");
    let followed = wait_for(SYNC_TIME_MAX, || Ok(exists(&stores[0], "l")?.then_some(())))?;
    followed.context("the old master does not follow the new one")?;

    let no_one = port::free()?;
    redis::cmd("REPLICAOF").arg("127.0.0.1").arg(no_one).exec(&mut stores[1].client()?)?;
    let refused = TcpStream::connect(("127.0.0.1", link))?;
    let advice = "promote one of the servers";
    await_refusal(&sidecar, "no-master", "no node is master", advice)?;
    drop(refused);
    redis::cmd("REPLICAOF").arg("NO").arg("ONE").exec(&mut stores[1].client()?)?;
    let led = wait_for(LED_TIME_MAX, || Ok(client::connect(link).ok()))?;
    led.map(drop).context("clients are still refused")
}

fn exists(store: &Server, key: &str) -> Result<bool> {
    Ok(redis::cmd("EXISTS").arg(key).query(&mut store.client()?)?)
}
