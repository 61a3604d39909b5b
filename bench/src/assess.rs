//! Compares `segue upgrade assess` with a full sync in time, and its estimate with the memory after a real rollback.

use std::{
    fs,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow};
use clap::Parser;
use segue_lab::{
    build,
    child::Memory,
    data::shapes::{ALL_SLOTS, Kind, Shape},
    inited::Site,
    server::{Options, Server},
    stores::Store,
};

const POLL_PERIOD: Duration = Duration::from_millis(20);
const STRINGS: Shape = Shape { kind: Kind::String, elements: 1, element_bytes: 60, expires: true };
/// The shapes besides strings, each with its number of keys.
const COLLECTIONS: [(&str, u64, Shape); 4] = [
    ("small sets", 200_000, Shape { kind: Kind::Set, elements: 10, element_bytes: 8, expires: false }),
    ("hashes", 100_000, Shape { kind: Kind::Hash, elements: 12, element_bytes: 66, expires: false }),
    ("short lists", 200_000, Shape { kind: Kind::List, elements: 6, element_bytes: 30, expires: false }),
    (
        "large sorted sets",
        200,
        Shape { kind: Kind::SortedSet, elements: 10_000, element_bytes: 20, expires: false },
    ),
];

#[derive(Parser)]
struct Arguments {
    /// The numbers of strings, with a row for each.
    #[arg(long, value_delimiter = ',', default_value = "500000,5000000")]
    keys: Vec<u64>,
    #[arg(long, default_value = "redis-7.0")]
    old: String,
    #[arg(long, default_value = "redis-8.0")]
    new: String,
    /// The binary to measure, instead of the one built from this tree.
    #[arg(long)]
    segue: Option<PathBuf>,
}

fn main() -> Result<()> {
    let Arguments { keys, old, new, segue } = Arguments::parse();
    let segue = std::path::absolute(segue.map_or_else(build::sidecar, Ok)?)?;
    println!("a rollback from {new} to {old}\n");
    println!("data                  keys   growth    error    assess full sync  ratio     peak");
    let strings = keys.into_iter().map(|keys| ("strings", keys, STRINGS));
    for (name, keys, shape) in COLLECTIONS.into_iter().chain(strings) {
        let site = upgraded(&segue, &old, &new)?;
        let server = &site.nodes[0];
        shape.fill(&mut server.connect()?, 0..keys, &ALL_SLOTS)?;
        let sync_s = full_sync(server.port, &new)?.as_secs_f64();
        let (time, peak_bytes) = assess(&site)?;
        let assess_s = time.as_secs_f64();

        let estimate = estimate(&site)?;
        let before = server.info()?.number("used_memory")? as f64;
        site.upgrade("rollback --force")?;
        let after = server.info()?.number("used_memory")? as f64;
        println!(
            "{name:<17} {keys:>8} {:>+6.0} % {:>+6.1} % {assess_s:>7.1} s {sync_s:>7.1} s {:>6.2} {:>4} MiB",
            100.0 * (after / before - 1.0),
            100.0 * (estimate / after - 1.0),
            assess_s / sync_s,
            peak_bytes >> 20,
        );
    }
    Ok(())
}

fn upgraded(segue: &Path, old: &str, new: &str) -> Result<Site> {
    let mut site = Site::new(segue, &[old, new], 1)?;
    site.nodes[0].configure("repl-diskless-sync-delay 0\nsave 9999 1\n")?;
    site.start(old, &[])?;
    site.init(&[], "")?;
    site.upgrade(&format!("start --to {new}"))?;
    Ok(site)
}

/// Times the sync of a replica that connects directly.
fn full_sync(master_port: u16, release: &str) -> Result<Duration> {
    let replica = Server::start(&Store::want(release)?, Options::new())?;
    let began = Instant::now();
    replica.replicate_from(master_port)?;
    replica.await_link_up()?;
    Ok(began.elapsed())
}

/// Returns the time of an assessment, and the peak memory of the sidecar and its helper together.
fn assess(site: &Site) -> Result<(Duration, u64)> {
    let sidecar = site.sidecars[0].pid();
    let began = Instant::now();
    thread::scope(|scope| {
        let assessment = scope.spawn(|| site.segue(0, "upgrade assess"));
        let mut peak_bytes = 0;
        while !assessment.is_finished() {
            let memories = children(sidecar)?.into_iter().chain([sidecar]).flat_map(Memory::of);
            peak_bytes = peak_bytes.max(memories.map(|memory| memory.resident_peak_bytes).sum());
            thread::sleep(POLL_PERIOD);
        }
        assessment.join().map_err(|_| anyhow!("the assessment has panicked"))??;
        Ok((began.elapsed(), peak_bytes))
    })
}

fn children(parent: u32) -> Result<Vec<u32>> {
    let line = format!("PPid:\t{parent}\n");
    let pids = fs::read_dir("/proc")?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    Ok(pids
        .filter(|pid| {
            fs::read_to_string(format!("/proc/{pid}/status")).is_ok_and(|status| status.contains(&line))
        })
        .collect())
}

fn estimate(site: &Site) -> Result<f64> {
    let status = site.status()?;
    let mut evidence = status["facts"]["evidence"].as_object().into_iter().flatten();
    let sampled = evidence.find(|(_, own)| own["need"]["method"] == "sampled");
    sampled
        .and_then(|(_, own)| own["need"]["bytes"].as_f64())
        .with_context(|| format!("there is no estimate: {}", status["rollback"]))
}
