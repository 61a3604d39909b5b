//! Runs the production agent on every node of a simulated cluster. Only its environment is modelled: clocks, the network, the mesh,
//! the hosts, the servers and their managers. A seed determines the setup, the faults and every interleaving.
//!
//! `SEGUE_SEED=42 cargo test --workspace --test sim every_seed -- --nocapture` replays one seed and prints what happens.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

mod agreed;
mod application;
mod bad_release;
mod checks;
mod content;
mod disk;
mod failure;
mod faults;
mod health;
mod hooks;
mod host;
mod large_upgrade;
mod managers;
mod mesh;
mod operator;
mod outside;
mod recorded_logs;
mod relay;
mod run;
mod scenarios;
mod server;
mod setup;
mod standby;
mod store;
mod upkeep;
mod world;

use std::{collections::BTreeMap, num::NonZero, ops::Range, thread};

use checks::Seen;
use run::Runner;
use segue_lab::tier;
use setup::Setup;

const SEEDS: u64 = 2_000;
const SEEDS_REGRESSION: u64 = 10_000;
const SEEDS_ALL: u64 = 200_000;
/// Number of failures after which a thread gives up.
const FAILURES_MAX: usize = 10;

#[test]
fn seeds_with_rare_combinations_of_faults_end_well() {
    for seed in [
        10_588,
        11_603,
        12_509,
        13_511,
        15_706,
        23_028,
        23_422,
        27_485,
        27_872,
        31_420,
        35_168,
        38_404,
        51_842,
        56_470,
        57_144,
        62_001,
        73_604,
        105_868,
        107_506,
        130_718,
        156_753,
        156_782,
        159_717,
        176_793,
        195_941,
        503_979,
        6_012_148,
        9_067_879,
        15_484_224,
        20_027_184,
        20_052_882,
        20_058_085,
        30_079_503,
        30_096_639,
        30_098_651,
        30_133_711,
        30_187_046,
        40_004_570,
        40_020_122,
        49_530_674,
        50_127_595,
        50_161_321,
        60_392_648,
        70_102_182,
        80_071_972,
        80_509_639,
        144_120_357,
        151_283_848,
        151_284_109,
        307_873_849,
        325_127_264,
        415_397_752,
        425_652_883,
        531_258_090,
        532_417_657,
        563_745_262,
        703_889_761,
        817_804_550,
        991_140_929,
        1_085_457_798,
        1_198_082_815,
        1_250_206_214,
        1_406_709_676,
        1_421_961_324,
        1_566_627_165,
        1_710_431_810,
        1_764_491_133,
        1_824_088_254,
        1_843_062_679,
        2_022_855_058,
        2_029_928_872,
        2_047_562_306,
        2_085_542_843,
        2_101_624_267,
        2_105_147_515,
        2_114_162_673,
        2_139_218_699,
        2_216_409_135,
        2_292_592_951,
        2_294_097_430,
        2_296_533_566,
        2_312_316_565,
        2_343_774_454,
        2_412_079_550,
        2_467_941_722,
        2_584_854_747,
        2_667_480_564,
        2_693_948_959,
        2_739_405_053,
        2_786_502_212,
        2_828_392_582,
        2_945_637_482,
        2_983_222_601,
        3_000_005_795,
        3_000_010_782,
        3_000_016_150,
        3_072_276_042,
        3_076_778_813,
        3_081_970_005,
        3_100_011_882,
        3_151_293_926,
        3_200_032_813,
        3_200_055_339,
        3_200_062_201,
        3_200_064_054,
        3_205_953_583,
        3_205_953_595,
        3_267_043_469,
        3_300_000_903,
        3_300_009_375,
        3_300_011_934,
        3_420_836_125,
        3_500_013_028,
        3_512_350_238,
        3_574_057_419,
        3_574_057_695,
        3_600_017_277,
        3_619_946_708,
        3_790_105_076,
        3_897_936_819,
        3_996_329_683,
        4_022_202_819,
        4_025_573_577,
        4_151_342_423,
        4_199_076_597,
    ] {
        assert_eq!(Runner::new().run(Setup::random(seed)).err(), None, "{seed}");
    }
}

#[test]
fn every_seed_ends_well() {
    let seeds = tier::seeds(0..SEEDS, 0..SEEDS_ALL).unwrap();
    if seeds.end - seeds.start == 1 {
        let log = tracing_subscriber::fmt().without_time().with_target(false).with_ansi(false);
        log.with_test_writer().init();
        let setup = Setup::random(seeds.start);
        println!("{setup:?}");
        return println!("{:?}", Runner::new().run(setup).unwrap().seen);
    }
    run_all(&seeds);
}

#[test]
#[ignore = "takes a minute or two"]
fn further_seeds_reach_every_rare_situation() {
    let counts = run_all(&(SEEDS..SEEDS_REGRESSION));
    let missed: Vec<_> = Seen::REQUIRED.iter().filter(|seen| !counts.contains_key(seen)).collect();
    assert!(missed.is_empty(), "no seed reaches {missed:?}");
}

/// Asserts that every seed ends well, and returns how many of them reach each situation.
fn run_all(seeds: &Range<u64>) -> BTreeMap<Seen, u64> {
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    let run_share = |first: usize| {
        let (mut runner, mut seen, mut failures) = (Runner::new(), Vec::new(), Vec::new());
        for seed in seeds.clone().skip(first).step_by(threads) {
            match runner.run(Setup::random(seed)) {
                Ok(outcome) => seen.extend(outcome.seen),
                Err(why) => {
                    println!("seed {seed} fails {why}");
                    failures.push(seed);
                }
            }
            if failures.len() == FAILURES_MAX {
                break;
            }
        }
        (seen, failures)
    };
    let (mut counts, mut failures) = (BTreeMap::<_, u64>::new(), Vec::new());
    thread::scope(|scope| {
        let shares: Vec<_> = (0..threads).map(|first| scope.spawn(move || run_share(first))).collect();
        for (seen, failed) in shares.into_iter().map(|share| share.join().unwrap()) {
            seen.into_iter().for_each(|seen| *counts.entry(seen).or_default() += 1);
            failures.extend(failed);
        }
    });
    println!("seeds {seeds:?}: {counts:?}");
    assert!(failures.is_empty(), "replay these seeds with SEGUE_SEED: {failures:?}");
    counts
}
