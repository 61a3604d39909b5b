//! Runs cargo, condenses its output, and extracts test counts and durations from it.

use std::{
    cmp::Reverse,
    fmt,
    io::{self, BufRead, BufReader},
    process::Command,
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};

/// Maximum interval between progress updates.
const PROGRESS_PERIOD: Duration = Duration::from_secs(5);
/// Prefixes of routine output lines, which are suppressed.
const ROUTINE: [&str; 5] = ["Executable ", "Doc-tests ", "running ", "test result: ok.", "omitted: "];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub passed: u64,
    pub failed: u64,
}

impl Counts {
    pub const fn total(self) -> u64 {
        self.passed + self.failed
    }

    pub const fn since(self, earlier: Self) -> Self {
        Self { passed: self.passed - earlier.passed, failed: self.failed - earlier.failed }
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed", self.passed, self.failed)
    }
}

/// The test results accumulated so far.
pub struct Tally {
    pub counts: Counts,
    /// Whether any command has failed.
    pub has_error: bool,
    /// Number of tests that have passed in the running command, which hasn't printed its summary yet.
    passing: u64,
    /// The duration and name of each test that has passed. Only cargo-nextest reports them.
    times: Vec<(Duration, String)>,
    started: Instant,
    shown: Instant,
}

impl Tally {
    pub fn new() -> Self {
        let now = Instant::now();
        Self {
            counts: Counts::default(),
            has_error: false,
            passing: 0,
            times: Vec::new(),
            started: now,
            shown: now,
        }
    }

    /// Runs a command, showing a progress line instead of a line per passing test. Returns whether the command succeeded.
    pub fn watch(&mut self, mut command: Command) -> Result<bool> {
        let (output, writer) = io::pipe()?;
        let mut child =
            command.stdout(writer.try_clone()?).stderr(writer).spawn().context("cannot run cargo")?;
        drop(command);
        let (sender, lines) = mpsc::sync_channel(0);
        thread::spawn(move || {
            BufReader::new(output).split(b'\n').try_for_each(|line| sender.send(line).ok())
        });
        loop {
            match lines.recv_timeout(PROGRESS_PERIOD / 10) {
                Ok(line) => self.read(&String::from_utf8_lossy(&line?)),
                // A process that a killed test left behind may hold the pipe open.
                Err(RecvTimeoutError::Timeout) if child.try_wait()?.is_none() => {}
                Err(_) => break,
            }
            self.show_progress();
        }
        let is_success = child.wait()?.success();
        self.has_error |= !is_success;
        Ok(is_success)
    }

    fn read(&mut self, line: &str) {
        let text = line.trim();
        if text.starts_with("PASS [") || (line.starts_with("test ") && line.ends_with(" ... ok")) {
            self.passing += 1;
            self.times.extend(timed_test(text));
            return;
        }
        let words: Vec<_> = text.split([' ', ';', ',', ':']).collect();
        let count = |label: &str| {
            let numbers = words.windows(2).filter(|pair| pair[1].starts_with(label));
            numbers.filter_map(|pair| pair[0].rsplit('/').next()?.parse::<u64>().ok()).sum::<u64>()
        };
        // Nextest indents the output of a failed test, which has a `test result` of its own.
        if line.starts_with("test result: ") {
            self.add(count("passed"), count("failed"));
        } else if text.starts_with("Summary [") {
            self.add(count("passed"), count("test").saturating_sub(count("passed")));
        }
        if !text.is_empty() && !ROUTINE.iter().any(|start| text.starts_with(start)) {
            println!("{line}");
            self.shown = Instant::now();
        }
    }

    fn add(&mut self, passed: u64, failed: u64) {
        self.counts.passed += passed;
        self.counts.failed += failed;
        self.passing = 0;
    }

    pub fn show_progress_until(&mut self, is_done: impl Fn() -> bool) {
        while !is_done() {
            self.show_progress();
            thread::sleep(PROGRESS_PERIOD / 10);
        }
    }

    fn show_progress(&mut self) {
        if self.shown.elapsed() >= PROGRESS_PERIOD {
            let (seconds, passed) = (self.started.elapsed().as_secs(), self.counts.passed + self.passing);
            let state = if passed == 0 { "preparing".to_owned() } else { format!("{passed} passed") };
            println!("verify: {seconds} s, {state}");
            self.shown = Instant::now();
        }
    }

    /// Formats a list of the `count` slowest tests.
    pub fn slowest(&self, count: usize) -> String {
        if self.times.is_empty() {
            return "the times of single tests need cargo-nextest\n".to_owned();
        }
        let mut times: Vec<_> = self.times.iter().collect();
        times.sort_by_key(|(time, _)| Reverse(*time));
        let lines = times.iter().take(count).map(|(time, name)| format!("{:6} s  {name}\n", time.as_secs()));
        format!("slowest tests:\n{}", lines.collect::<String>())
    }
}

/// Parses a line such as `PASS [  61.204s] (3/12) segue::matrix aof::a_test` into a duration and a test name.
fn timed_test(line: &str) -> Option<(Duration, String)> {
    let (seconds, rest) = line.strip_prefix("PASS [")?.split_once("s]")?;
    let name = rest.split_once(')').map_or(rest, |(_, name)| name);
    Some((Duration::try_from_secs_f64(seconds.trim().parse().ok()?).ok()?, name.trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summaries_of_both_test_runners_are_added_up() {
        let mut tally = Tally::new();
        for line in [
            "test result: ok. 16 passed; 0 failed; 2 ignored; 0 measured; 0 filtered out; finished in 0.02s",
            "test result: FAILED. 1 passed; 3 failed; 0 ignored; 0 measured; 9 filtered out; finished in 1.10s",
            "    test result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured; 9 filtered out; finished in 1.10s",
            "     Summary [  61.2s] 12 tests run: 10 passed (1 slow), 1 failed, 1 timed out, 7 skipped",
            "     Summary [   1.2s] 1 test run: 1 passed, 0 skipped",
        ] {
            tally.read(line);
        }
        assert_eq!(tally.counts, Counts { passed: 28, failed: 5 });
    }

    #[test]
    fn the_slowest_tests_come_first() {
        let mut tally = Tally::new();
        tally.read("        PASS [   0.004s] (  1/12) segue quick");
        tally.read("        PASS [ 161.204s] ( 2/12) segue::matrix aof::slow");
        tally.read("        PASS [   9.900s] segue::netns middle");
        assert_eq!(
            tally.slowest(2),
            "slowest tests:\n   161 s  segue::matrix aof::slow\n     9 s  segue::netns middle\n"
        );
    }
}
