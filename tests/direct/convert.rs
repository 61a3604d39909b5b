//! Tests that `segue convert` rejects corrupt snapshots without using much memory.

use std::{
    fs,
    path::PathBuf,
    process::{Command, Output},
    thread,
};

use fastrand::Rng;
use segue_lab::workspace;

const DAMAGES: usize = 300;
const THREADS: usize = 4;
/// Address space limit for `segue convert`. Trusting a corrupt length field would allocate far more.
const MEMORY_KIB_MAX: u32 = 512 << 10;
const DAMAGED_BYTES_MAX: usize = 16;

/// Corrupts a snapshot by truncating it, flipping a bit, or overwriting or removing a few bytes.
fn damage(snapshot: &mut Vec<u8>, rng: &mut Rng) {
    let begin = rng.usize(..snapshot.len());
    let end = snapshot.len().min(begin + rng.usize(1..=DAMAGED_BYTES_MAX));
    match rng.u8(..4) {
        0 => snapshot.truncate(begin),
        1 => snapshot[begin] ^= 1 << rng.u8(..8),
        2 => snapshot[begin..end].fill(0xff),
        _ => drop(snapshot.drain(begin..end)),
    }
}

/// Converts a snapshot. Returns the process output and the names of the files left in the directory.
fn convert(snapshot: &[u8]) -> (Output, Vec<String>) {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("in.rdb"), snapshot).unwrap();
    let limited = format!("ulimit -v {MEMORY_KIB_MAX}; exec \"$@\"");
    let mut command = Command::new("sh");
    command.args(["-c", &limited, "sh", env!("CARGO_BIN_EXE_segue"), "convert", "--to", "redis-6.0"]);
    command.args(["--loss", "degrade", "in.rdb", "out.rdb"]).current_dir(folder.path());
    let output = command.output().unwrap();
    let files = fs::read_dir(folder.path()).unwrap();
    (output, files.map(|file| file.unwrap().file_name().into_string().unwrap()).collect())
}

#[test]
fn damaged_snapshots_are_refused_with_a_reason_and_leave_nothing_behind() {
    let golden = fs::read_dir(workspace().join("translators/redis/tests/golden")).unwrap();
    let mut golden: Vec<PathBuf> = golden.map(|file| file.unwrap().path()).collect();
    golden.sort();
    let assert_refused = |number: usize| {
        let file = &golden[number % golden.len()];
        let mut snapshot = fs::read(file).unwrap();
        damage(&mut snapshot, &mut Rng::with_seed(number as u64));
        let (output, files) = convert(&snapshot);
        let said = String::from_utf8_lossy(&output.stderr);
        // Old snapshots have no checksum, so a damaged value is a value.
        let is_converted = output.status.success();
        let is_refused = output.status.code() == Some(1)
            && said.starts_with("segue: ")
            && said.ends_with("\nsegue: OUT is unchanged\n")
            && files == ["in.rdb"];
        assert!(
            is_converted || is_refused && !said.contains("panicked"),
            "damage {number}, of {}: {}, {files:?}: {said}",
            file.display(),
            output.status
        );
        is_refused
    };
    let refused: usize = thread::scope(|scope| {
        let assert_part = |first| (first..DAMAGES).step_by(THREADS).filter(|at| assert_refused(*at)).count();
        let parts: Vec<_> = (0..THREADS).map(|first| scope.spawn(move || assert_part(first))).collect();
        parts.into_iter().map(|part| part.join().unwrap()).sum()
    });
    assert!(refused > DAMAGES / 3, "only {refused} of {DAMAGES} damages were found");
}
