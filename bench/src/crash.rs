//! Measures the time from `segue upgrade rollback` until the old release accepts a write, after every upgraded server has crashed.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use segue_lab::inited::{Node, Site};

use super::{
    REPEATS, median,
    relief::{REST, time_to_relief, upgrade},
};

/// With these settings, a crash loses no acknowledged write, so any that is missing afterwards is Segue's fault.
pub const SETTINGS: &str = "appendonly yes\nappendfsync always";

pub fn measure(site: &Site, from: &str, to: &str) -> Result<()> {
    let (mut plain, mut with_segue) = (Vec::new(), Vec::new());
    for round in 1..=REPEATS {
        plain.push(plain_start(site, from)?);
        let old = upgrade(site, &format!("start --to {to}"))?;
        // The files then have the new release's format, and must be converted.
        site.nodes.iter().try_for_each(Node::rewrite_files)?;
        thread::sleep(REST);
        site.nodes.iter().try_for_each(Node::crash)?;
        // An operator needs a moment to notice.
        thread::sleep(REST);
        with_segue.push(time_to_relief(site, &old)?);
        println!(
            "round {round}: plain start {:.1?}, rollback {:.1?}",
            plain[round - 1],
            with_segue[round - 1]
        );
    }
    let (plain, relief) = (median(plain), median(with_segue));
    let ratio = relief.div_duration_f64(plain);
    println!("relief after a crash: {relief:.2?}, {ratio:.2} times a plain start of {plain:.2?}");
    Ok(())
}

/// Kills a replica, and returns how long it takes to start and load its files.
fn plain_start(site: &Site, release: &str) -> Result<Duration> {
    let master = *site.masters().first().context("no master")?;
    let replica = &site.nodes[(master + 1) % site.nodes.len()];
    replica.rewrite_files()?;
    replica.crash()?;
    let began_at = Instant::now();
    replica.start(release, &[])?;
    Ok(began_at.elapsed())
}
