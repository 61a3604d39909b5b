//! Simulation of an upgrade from random seeds. As with real sidecars, the agreed state changes only by entries.
//! Sidecars crash in the middle of an action, are cut off and see an old state, or two of them believe to be the
//! leader. Stores restart, messages are lost, repeated and delayed, hooks fail, and the operator changes their mind. Some masters
//! can't hand over their role, and are restarted in their place.
//! After every event, each shard must have exactly one master with every acknowledged write, and no more nodes may be down than
//! the strategy allows.
//!
//! `SEGUE_SEED=42 cargo test --test sim -- --nocapture` replays one seed and prints what happens.
//! `SEGUE_TIER=all` tries more seeds.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

mod agreed;
mod checks;
mod large_upgrade;
mod mesh;
mod node;
mod run;
mod sidecar;
mod start;

use std::{
    num::NonZero,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    thread,
};

use run::{Coverage, Run};
use segue_lab::tier;

/// Number of seeds in the default tier, enough to reach every outcome and every kind of fault.
const SEEDS: u64 = 2_000;

/// The same for clusters with several shards, which have more nodes.
const SEEDS_WITH_SHARDS: u64 = 200;

/// Number of seeds of each kind in the full tier.
const SEEDS_ALL: u64 = 100_000;

#[test]
fn every_seed_ends_well() {
    let coverage = run_all(Run::new, SEEDS, "every_seed_ends_well");
    assert!(
        coverage.is_none_or(|coverage| coverage.restarted > 0 && coverage.too_late > 0),
        "no master is upgraded in its place, or there is always a way back"
    );
}

#[test]
fn every_seed_ends_well_with_shards() {
    let coverage = run_all(Run::with_shards, SEEDS_WITH_SHARDS, "every_seed_ends_well_with_shards");
    assert!(coverage.is_none_or(|coverage| coverage.replaced > 0), "no shard replaces its master by itself");
}

/// Runs all seeds, or a single one if the environment names it. Returns what they have met.
fn run_all(start: impl Fn(u64) -> Run + Sync, seeds: u64, test: &str) -> Option<Coverage> {
    if let Some(seed) = tier::seed().unwrap() {
        let mut run = start(seed);
        run.verbose = true;
        println!("{:?}", run.finish().unwrap_or_else(|why| panic!("seed {seed}: {why}")));
        return None;
    }
    let seeds = if tier::is_all() { SEEDS_ALL } else { seeds };
    let next = AtomicU64::new(0);
    let run_some = || {
        let mut coverage = Coverage::default();
        loop {
            let seed = next.fetch_add(1, Relaxed);
            if seed >= seeds {
                return coverage;
            }
            match start(seed).finish() {
                Ok(run) => coverage.add(run),
                Err(why) => panic!(
                    "seed {seed}: {why}\nreplay: SEGUE_SEED={seed} cargo test --test sim {test} -- --exact --nocapture"
                ),
            }
        }
    };
    let mut coverage = Coverage::default();
    thread::scope(|scope| {
        let threads = thread::available_parallelism().map_or(1, NonZero::get);
        let started: Vec<_> = (0..threads).map(|_| scope.spawn(run_some)).collect();
        started.into_iter().for_each(|thread| coverage.add(thread.join().unwrap()));
    });
    println!("{coverage:?}");
    assert!(
        coverage.done > 0 && coverage.rolled_back > 0 && coverage.failed > 0,
        "the seeds do not reach every outcome: {coverage:?}"
    );
    assert!(
        coverage.late_claims > 0 && coverage.crashed_during_action > 0,
        "the seeds have no late claims or crashes during actions: {coverage:?}"
    );
    assert!(
        coverage.paused > 0 && coverage.taken_back > 0 && coverage.moved > 0,
        "the seeds have no pauses, rolled-back nodes or moved masters: {coverage:?}"
    );
    Some(coverage)
}
