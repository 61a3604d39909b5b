//! Tests subscribers whose standby connections subscribe ahead of the pause, including when messages arrive meanwhile.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::Duration,
};

use anyhow::{Result, anyhow, ensure};
use fastrand::Rng;
use segue_lab::tier;

use super::site::{Raw, Site};

const SUBSCRIBERS: usize = 120;

/// Returns the number of `UNSUBSCRIBE` commands that the servers have run. In these tests, only standby connections send them.
fn withdrawals(site: &Site) -> Result<usize> {
    let mut count = 0;
    for server in &site.servers {
        let statistics = Raw::connect(server.port())?.ask("INFO commandstats")?;
        let calls =
            statistics.split_once("cmdstat_unsubscribe:calls=").and_then(|(_, rest)| rest.split_once(','));
        count += calls.map_or(Ok(0), |(calls, _)| calls.parse())?;
    }
    Ok(count)
}

/// Publishes numbered messages to random channels until `is_over` is set, and returns the message count for each channel.
fn publish(port: u16, seed: u64, is_over: &AtomicBool) -> Result<[usize; SUBSCRIBERS]> {
    let (mut publisher, mut rng) = (Raw::connect(port)?, Rng::with_seed(seed));
    let mut counts = [0; SUBSCRIBERS];
    while !is_over.load(Relaxed) {
        // Some channels are busy, and most are quiet for longer than a switchover takes.
        let busiest = rng.usize(1..=SUBSCRIBERS);
        let channel = rng.usize(..busiest);
        let receivers = publisher.ask(&format!("PUBLISH room{channel}. {}", counts[channel]))?;
        ensure!(receivers == "1", "room{channel} has {receivers} receivers");
        counts[channel] += 1;
        thread::sleep(Duration::from_micros(rng.u64(..500)));
    }
    Ok(counts)
}

#[test]
fn every_message_arrives_once_whenever_it_is_published() -> Result<()> {
    let all = ["redis-8.0", "redis-6.0", "redis-6.2", "valkey-8.1"];
    let moves = if tier::is_all() { 40 } else { 10 };
    for (seed, release) in (tier::seed()?.unwrap_or(1)..).zip(tier::rows(&all[..1], &all)?) {
        let mut site = Site::start(release, &[], "")?;
        let mut subscribers = Vec::new();
        for room in 0..SUBSCRIBERS {
            let mut subscriber = Raw::connect(site.links[room % 2])?;
            subscriber.ask(&match room % 3 {
                0 => format!("SUBSCRIBE room{room}."),
                1 => format!("HELLO 3;SUBSCRIBE room{room}."),
                _ => format!("PSUBSCRIBE room{room}.*"),
            })?;
            subscribers.push(subscriber);
        }

        let (link, is_over) = (site.links[0], AtomicBool::new(false));
        let counts = thread::scope(|scope| {
            let publisher = scope.spawn(|| publish(link, seed, &is_over));
            let moved = (0..moves).try_for_each(|_| site.carry_over().map(drop));
            is_over.store(true, Relaxed);
            moved.and(publisher.join().map_err(|_| anyhow!("the publisher has panicked"))?)
        })?;

        let mut publisher = Raw::connect(link)?;
        for (room, (subscriber, count)) in subscribers.iter_mut().zip(counts).enumerate() {
            publisher.ask(&format!("PUBLISH room{room}. {count}"))?;
            for number in 0..=count {
                let message = subscriber.read()?;
                let is_next = message.trim_end_matches(']').ends_with(&format!("room{room}. {number}"));
                ensure!(is_next, "{release}, SEGUE_SEED={seed}: {message} instead of {number}");
            }
        }
        ensure!(site.count("closed")? == 0.0, "{}", site.logs());
        ensure!(withdrawals(&site)? > 0, "no message has interrupted a head start");
    }
    Ok(())
}
