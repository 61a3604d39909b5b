//! Holds Segue's predictions to their word, on generated deployments.
//!
//! While clients write, an operator checks, upgrades, assesses and rolls back, or hands the master role over twice. Then every
//! server restarts. Each command must either be refused before its first change, with a remedy that leads on, or finish unaided
//! with every write, setting and role. In half of the upgrades, the new release fails before the rollback.

mod bad_release;
mod case;
mod clients;
mod deployment;
mod judge;
mod operator;
mod remedy;
mod settings;

use std::thread;

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use segue_lab::tier;

use case::{Case, Path};
use operator::Interruption;

/// Seeds that take each path to its end. A change to the draw gives them other cases, so choose them again afterwards.
const SAMPLE: [u64; 25] = [
    40,            // A hook kills a single server that has no persistence.
    31,            // A fixed address.
    12,            // Sentinel.
    53,            // Only the masters of a cluster have a setting that clients rely on.
    39,            // Two hand-overs.
    15,            // Save points follow an include.
    52,            // A writable replica is refused, and corrected.
    24,            // A hand-over is refused, and forced.
    7,             // CONFIG is renamed, and the successor lacks a setting.
    9,             // A hand-over needs a command that is disabled.
    23,            // No server of a cluster starts, and their append-only files have to be joined for 6.0.
    7001, // The master doesn't start, and has the oldest snapshot. Its replicas have another setting.
    1,    // All servers hang.
    7022, // No server starts, and the Sentinels have to learn of another master.
    2_895_885_987, // After a full sync from the standby, a replica can't rewrite its append-only file.
    3_799_657_292, // The newest copy is an append-only file that was turned on at run time.
    2_990_139_828, // A cluster's standby has to take over right after its last election.
    2_584_110_762, // A replica that is barred until it has synced has a priority that no file has.
    139_473_703, // The replica of a failed master serves no stale data.
    3_994_678_821, // Only because one replica is the standby does the master keep enough of them.
    2_396_179_968, // The role returns from a standby that has another eviction policy.
    631_858_192, // Every replica has priority 0, and is writable.
    3_584_907_063, // With hooks, a standby stays the master, and has to save the settings that it was given.
    1_643_406_558, // With hooks and without CONFIG, a running standby has to keep its files.
    2_648_813_647, // With hooks and without CONFIG, the new release keeps its larger backlog.
];
/// A case spends most of its time waiting at gates, so one of each path runs at a time.
const CASES_AT_ONCE: usize = Path::ALL.len();

/// How a case has gone, if it has shown no fault.
struct Outcome {
    path: Path,
    was_refused: bool,
    /// Whether it was judged up to the restart. Otherwise the operator has accepted harm.
    is_completed: bool,
}

fn run(seed: u64) -> Result<Outcome> {
    let mut rng = Rng::with_seed(seed);
    let drawn = Case::draw(seed, &mut rng).with_context(|| format!("seed {seed}"))?;
    drawn.print(&format!("{drawn:?}"));
    let (mut case, mut remedies) = (drawn.clone(), Vec::new());
    let is_completed = loop {
        let flow = operator::run(&case, &mut rng, &mut remedies);
        match flow.with_context(|| format!("seed {seed}, after the remedies {remedies:?}: {drawn:?}"))? {
            Ok(()) => break true,
            Err(Interruption::HarmAccepted) => break false,
            Err(Interruption::NeedsCommands(commands)) => case.enable(&commands),
            Err(Interruption::RejectsOption(option)) => {
                let removed = case.settings.extract_if(.., |setting| setting.name == option).count();
                ensure!(removed > 0, "seed {seed}: the rejected option {option} isn't the operator's");
            }
        }
    };
    Ok(Outcome { path: case.path, was_refused: !remedies.is_empty(), is_completed })
}

fn run_together(seeds: &[u64]) -> Result<Vec<Outcome>> {
    let (mut outcomes, mut faults) = (Vec::new(), Vec::new());
    thread::scope(|scope| {
        let runs: Vec<_> = seeds.iter().map(|seed| (seed, scope.spawn(|| run(*seed)))).collect();
        for (seed, running) in runs {
            match running.join() {
                Ok(Ok(outcome)) => outcomes.push(outcome),
                Ok(Err(fault)) => faults.push(format!("{fault:?}")),
                Err(_) => faults.push(format!("seed {seed} has panicked")),
            }
        }
    });
    ensure!(faults.is_empty(), "{}", faults.join("\n\n"));
    Ok(outcomes)
}

/// Prints the share of refusals, because a Segue that refused everything would keep its word too.
fn report(outcomes: &[Outcome]) {
    for path in Path::ALL {
        let of_path = || outcomes.iter().filter(|outcome| outcome.path == path);
        let cases = of_path().count();
        let refused = of_path().filter(|outcome| outcome.was_refused).count();
        let completed = of_path().filter(|outcome| outcome.is_completed).count();
        if let Some(percent) = (refused * 100).checked_div(cases) {
            println!(
                "{path:?}: {refused} of {cases} cases had a refusal ({percent} %), and {completed} were completed"
            );
        }
    }
}

#[test]
fn what_segue_says_beforehand_is_what_happens() -> Result<()> {
    let is_sample = tier::seed()?.is_none() && !tier::is_all();
    let seeds: Vec<_> = if is_sample { SAMPLE.into() } else { tier::seeds(0..0, 0..100)?.collect() };
    let mut outcomes = Vec::new();
    for together in seeds.chunks(CASES_AT_ONCE) {
        outcomes.extend(run_together(together)?);
    }
    report(&outcomes);
    if is_sample {
        for path in Path::ALL {
            let is_covered = outcomes.iter().any(|outcome| outcome.path == path && outcome.is_completed);
            ensure!(is_covered, "no seed of the sample takes {path:?} to its end");
        }
    }
    Ok(())
}
