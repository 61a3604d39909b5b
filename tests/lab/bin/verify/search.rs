//! `cargo verify --search`: runs rounds of randomized tests with fresh seeds until a time budget is used up.

use std::{
    fs::{self, File, Permissions},
    num::NonZero,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::{Child, ExitCode, Stdio},
    slice, thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use rustix::process::Pid;
use segue_lab::{tail, tier, workspace};

use crate::{needs::Skip, orphans::Orphans, runner::Runner, suites::Search, tally::Counts};

const POLL_PERIOD: Duration = Duration::from_millis(100);
/// A round that takes this many times as long as expected, plus the margin, counts as hung.
const HUNG_FACTOR: u32 = 3;
const HUNG_MARGIN: Duration = Duration::from_secs(60);

/// A search, and its share of the budget so far.
pub struct Share<'a> {
    name: &'a str,
    search: &'a Search,
    /// The full names of its tests that can run on this machine.
    tests: Vec<String>,
    spent: Duration,
    passed: u64,
    /// The command that replays its failed round. A search stops at its first failure.
    replay: Option<String>,
    hangs: bool,
    round: Option<Round>,
}

/// A running test.
struct Round {
    process: Child,
    began: Instant,
    log: PathBuf,
    replay: String,
}

impl<'a> Share<'a> {
    pub fn new(name: &'a str, search: &'a Search, runner: &Runner<'_>, skips: &[Skip]) -> Result<Self> {
        let mut tests = runner.list(slice::from_ref(&search.target), &search.tests)?;
        tests.retain(|test| !skips.iter().any(|skip| skip.tests == search.target || skip.covers(test)));
        Ok(Self::of_tests(name, search, tests))
    }

    const fn of_tests(name: &'a str, search: &'a Search, tests: Vec<String>) -> Self {
        Self {
            name,
            search,
            tests,
            spent: Duration::ZERO,
            passed: 0,
            replay: None,
            hangs: false,
            round: None,
        }
    }

    const fn round_time(&self) -> Duration {
        Duration::from_secs(self.search.round_s)
    }

    fn start_round(&mut self, runner: &Runner<'_>, scratch: &Path) -> Result<()> {
        let test = fastrand::choice(&self.tests).context("the search has no test")?;
        let first = u64::from(fastrand::u32(..));
        let seeds = match self.search.seeds {
            Some(count) => format!("{first}..{}", first + count),
            None => first.to_string(),
        };
        let log = log_directory().join(format!("{}-{first}.log", self.name));
        let output = File::create(&log)?;
        let target = &self.search.target;
        let options = ["--exact", "--include-ignored", "--nocapture"];

        let mut command = runner.cargo(&["test", "--quiet", "--test", target]);
        command.args(["--", test]).args(options);
        command.env(tier::SEED_VARIABLE, &seeds).env_remove(tier::VARIABLE).env("TMPDIR", scratch);
        let process = command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output).spawn()?;
        let replay = format!("{}={seeds} cargo verify --test {target} {test}", tier::SEED_VARIABLE);
        self.round = Some(Round { process, began: Instant::now(), log, replay });
        Ok(())
    }

    /// Records the result of the running round, if it has finished or hangs.
    fn collect_round(&mut self) -> Result<()> {
        let Some(mut round) = self.round.take() else { return Ok(()) };
        let time = round.began.elapsed();
        let status = round.process.try_wait()?;
        if status.is_none() && time < self.round_time() * HUNG_FACTOR + HUNG_MARGIN {
            self.round = Some(round);
            return Ok(());
        }
        self.spent += time;
        if status.is_some_and(|status| status.success()) {
            self.passed += 1;
            println!("{}: round {} passed in {} s", self.name, self.passed, time.as_secs());
            return Ok(fs::remove_file(round.log)?);
        }
        let result = if status.is_some() { "FAILED" } else { "HANGS" };
        println!("{}", tail(&String::from_utf8_lossy(&fs::read(&round.log)?)));
        println!(
            "{}: {result}; the whole output is in {}\n  {}",
            self.name,
            round.log.display(),
            round.replay
        );
        self.replay = Some(round.replay);
        self.hangs = status.is_none();
        Ok(())
    }

    fn summary(&self) -> String {
        let seconds = self.spent.as_secs();
        match (&self.replay, &self.round) {
            (Some(replay), _) => format!("FAILED; to replay it, run\n  {replay}"),
            (None, Some(round)) => format!(
                "{} passed in {seconds} s, and one was unfinished after {} s; to finish it, run\n  {}",
                self.passed,
                round.began.elapsed().as_secs(),
                round.replay
            ),
            _ if self.tests.is_empty() => "skipped".to_owned(),
            _ if self.passed == 0 => format!("no time for a round of {} s", self.search.round_s),
            _ => format!("{} passed in {seconds} s", self.passed),
        }
    }
}

/// Runs one round per core at a time, until no further round fits into the budget. Rounds that overrun it are killed.
pub fn run(mut shares: Vec<Share<'_>>, budget: Duration, runner: &Runner<'_>) -> Result<ExitCode> {
    fs::create_dir_all(log_directory())?;
    // Killed tests don't delete their files. Some tests run servers as other users, who must be able to write here too.
    let scratch = tempfile::tempdir()?;
    fs::set_permissions(scratch.path(), Permissions::from_mode(0o1777))?;
    let orphans = Orphans::adopt()?;
    // If the budget is too short for every search, a different one misses out each time.
    fastrand::shuffle(&mut shares);

    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let began = Instant::now();
    while let Some(left) = budget.checked_sub(began.elapsed()) {
        shares.iter_mut().try_for_each(Share::collect_round)?;
        // Its daemons can't be told from those of other rounds, so they can only be killed together.
        if shares.iter().any(|share| share.hangs) {
            break;
        }
        let rounds = shares.iter().flat_map(|share| &share.round);
        let running: Vec<_> = rounds.map(|round| Pid::from_child(&round.process)).collect();
        orphans.reap(&running);
        match next(&mut shares, left) {
            Some(share) if running.len() < cores => share.start_round(runner, scratch.path())?,
            None if running.is_empty() => break,
            _ => thread::sleep(POLL_PERIOD),
        }
    }
    drop(orphans);
    report(shares, began.elapsed())
}

/// Returns the search that has had the least time, among those that could finish another round.
fn next<'s, 'a>(shares: &'s mut [Share<'a>], left: Duration) -> Option<&'s mut Share<'a>> {
    let is_ready =
        |share: &Share<'_>| share.round.is_none() && share.replay.is_none() && !share.tests.is_empty();
    shares
        .iter_mut()
        .filter(|share| is_ready(share) && share.round_time() <= left)
        .min_by_key(|share| share.spent)
}

fn report(mut shares: Vec<Share<'_>>, time: Duration) -> Result<ExitCode> {
    println!("\nrounds in {} s:", time.as_secs());
    shares.sort_by_key(|share| share.name);
    let mut counts = Counts::default();
    for share in &shares {
        println!("{}: {}", share.name, share.summary());
        counts.passed += share.passed;
        counts.failed += u64::from(share.replay.is_some());
    }
    println!("{counts}");
    ensure!(counts.total() > 0, "no round has finished: allow more time, or select another search");
    Ok(if counts.failed > 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn log_directory() -> PathBuf {
    workspace().join("target/search")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(round_s: u64) -> Search {
        Search { area: String::new(), target: String::new(), tests: Vec::new(), seeds: None, round_s }
    }

    /// Plays rounds one after another, and returns the seconds that each search got.
    fn spend<const N: usize>(mut shares: [Share<'_>; N], budget_s: u64) -> [u64; N] {
        let mut left = Duration::from_secs(budget_s);
        while let Some(share) = next(&mut shares, left) {
            share.spent += share.round_time();
            left -= share.round_time();
        }
        shares.map(|share| share.spent.as_secs())
    }

    fn share(search: &Search) -> Share<'_> {
        Share::of_tests("name", search, vec!["test".to_owned()])
    }

    #[test]
    fn searches_get_equal_time_as_long_as_their_rounds_fit() {
        let searches = [100, 10].map(search);
        assert_eq!(spend(searches.each_ref().map(share), 600), [300, 300]);
        assert_eq!(spend(searches.each_ref().map(share), 100), [100, 0]);
        assert_eq!(spend(searches.each_ref().map(share), 99), [0, 90]);
    }

    #[test]
    fn failed_and_skipped_searches_leave_their_time_to_the_others() {
        let search = search(10);
        let failed = Share { replay: Some("command".to_owned()), ..share(&search) };
        let skipped = Share { tests: Vec::new(), ..share(&search) };
        assert_eq!(spend([failed, skipped, share(&search)], 60), [0, 0, 60]);
    }
}
