//! Measures the time from `segue upgrade rollback` until the old release accepts a write, with and without a standby.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use segue_lab::inited::{Node, Site};

use super::{POLL_PERIOD, REPEATS, during, median, restart_by_hand};

/// Lets the replicas finish what the upgrade has caused, as they would have long before a real rollback.
pub const REST: Duration = Duration::from_secs(5);

pub fn measure(site: &Site, from: &str, to: &str) -> Result<()> {
    let (mut plain, mut with_standby, mut without) = (Vec::new(), Vec::new(), Vec::new());
    for round in 1..=REPEATS {
        let master = *site.masters().first().context("no master")?;
        let [_, back] = restart_by_hand(site, (master + 1) % site.nodes.len(), from, to)?;
        plain.push(back.total());
        for (times, options) in [(&mut with_standby, " --standby"), (&mut without, "")] {
            let old = upgrade(site, &format!("start --to {to}{options}"))?;
            times.push(time_to_relief(site, &old)?);
        }
        let [plain, with_standby, without] = [&plain, &with_standby, &without].map(|times| times[round - 1]);
        println!(
            "round {round}: plain restart {plain:.1?}, with a standby {with_standby:.2?}, without {without:.1?}"
        );
    }
    let plain = median(plain);
    for (times, name) in [(with_standby, "with a standby"), (without, "without a standby")] {
        let relief = median(times);
        let ratio = relief.div_duration_f64(plain);
        println!("relief {name}: {relief:.2?}, {ratio:.2} times a plain restart of {plain:.1?}");
    }
    Ok(())
}

/// Runs the `start` command, and returns the version from before it.
pub fn upgrade(site: &Site, start: &str) -> Result<String> {
    site.await_links()?;
    site.await_sync()?;
    let old = version(&site.nodes[0])?;
    site.upgrade(start)?;
    site.await_links()?;
    thread::sleep(REST);
    site.await_sync()?;
    Ok(old)
}

pub fn time_to_relief(site: &Site, old: &str) -> Result<Duration> {
    let roll_back = || site.segue(0, "upgrade rollback --wait --timeout 9m");
    let began_at = Instant::now();
    let (relieved_at, _) = during(|is_over| await_write(site, old, is_over), roll_back)?;
    Ok(relieved_at.context("the old release has accepted no write")? - began_at)
}

/// Returns when a server of that version first accepts a write. Each has its own thread, because one that loads doesn't answer.
fn await_write(site: &Site, old: &str, is_over: &AtomicBool) -> Option<Instant> {
    let probe = |node: &Node| {
        while !is_over.load(Relaxed) {
            if version(node).is_ok_and(|own| own == old) && node.ask::<()>("SET relief 1").is_ok() {
                return Some(Instant::now());
            }
            thread::sleep(POLL_PERIOD);
        }
        None
    };
    thread::scope(|scope| {
        let probes: Vec<_> = site.nodes.iter().map(|node| scope.spawn(|| probe(node))).collect();
        probes.into_iter().filter_map(|probe| probe.join().ok().flatten()).min()
    })
}

fn version(node: &Node) -> Result<String> {
    let info = node.info()?;
    Ok(info.get("valkey_version").or_else(|| info.get("redis_version")).context("no version")?.to_owned())
}
