//! Replays the logs of simulated upgrades at every format level. Sidecars of different releases apply the same entries, so each
//! must keep yielding the same response and the same state, byte for byte.

use std::{fmt::Write, fs, path::PathBuf};

use segue_consensus::StateMachine;
use segue_upgrade::{
    compat::FormatRules,
    state::{Entry, State},
};

use crate::{checks::Seen, run::Runner, setup::Setup};

/// What the runs of a level show, one each.
const SITUATIONS: [Seen; 4] = [Seen::Done, Seen::RolledBack, Seen::Paused, Seen::Failover];
/// Keeps the files small.
const ENTRIES_MAX: usize = 220;
const SEEDS_MAX: u64 = 400;

/// Each line has an entry and the digest of its result. An empty line ends a run.
fn file_of(level: u32) -> PathBuf {
    format!("{}/../compat/simulated/level-{level}.jsonl", env!("CARGO_MANIFEST_DIR")).into()
}

fn empty_state(level: u32) -> State {
    let mut state = State::default();
    state.format = level;
    state
}

/// Applies an entry, and returns the FNV-1a hash of the response and the state.
fn apply(state: &mut State, entry: Entry) -> u32 {
    let response = state.apply(entry);
    let result = serde_json::to_vec(&(response, &*state)).unwrap();
    result.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

#[test]
fn the_recorded_logs_of_every_level_replay_to_the_same_bytes() {
    for level in FormatRules::OLDEST.level()..=FormatRules::NEWEST.level() {
        let mut state = empty_state(level);
        let log = fs::read_to_string(file_of(level)).unwrap();
        assert!(!log.is_empty(), "level {level} has no log");
        for (number, line) in (1..).zip(log.lines()) {
            if line.is_empty() {
                state = empty_state(level);
                continue;
            }
            let (entry, digest): (Entry, u32) = serde_json::from_str(line).unwrap();
            assert_eq!(
                serde_json::to_string(&(&entry, digest)).unwrap(),
                line,
                "level {level}, line {number}"
            );
            assert_eq!(apply(&mut state, entry), digest, "level {level}, line {number}: {line}");
        }
    }
}

#[test]
#[ignore = "records the levels that have no file; only that of an unreleased level may be deleted"]
fn take_logs() {
    for level in
        (FormatRules::OLDEST.level()..=FormatRules::NEWEST.level()).filter(|level| !file_of(*level).exists())
    {
        let mut text = String::new();
        for log in runs_at(level) {
            let mut state = empty_state(level);
            for entry in log {
                let digest = apply(&mut state, entry.clone());
                writeln!(text, "{}", serde_json::to_string(&(entry, digest)).unwrap()).unwrap();
            }
            text.push('\n');
        }
        fs::write(file_of(level), text).unwrap();
    }
}

/// Returns the logs of the first short runs that show the [`SITUATIONS`].
fn runs_at(level: u32) -> Vec<Vec<Entry>> {
    let (mut runner, mut missing, mut logs) = (Runner::new(), SITUATIONS.to_vec(), Vec::new());
    for seed in (0..SEEDS_MAX).map(|seed| u64::from(level) * SEEDS_MAX + seed) {
        // The model's guarantees don't hold at the oldest levels.
        let Ok(outcome) = runner.run(Setup::random(seed).at_level(level)) else { continue };
        let shown = missing.iter().rposition(|situation| outcome.seen.contains(situation));
        if let Some(shown) = shown.filter(|_| outcome.log.len() <= ENTRIES_MAX) {
            missing.remove(shown);
            logs.push(outcome.log);
        }
        if missing.is_empty() {
            break;
        }
    }
    logs
}
