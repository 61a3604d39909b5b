//! `cargo verify`: fetches what the tests need, and runs those that `tests/suites.toml` selects.
//!
//! It uses cargo-nextest where that is installed, and `cargo test` otherwise. The last line is `N passed, N failed`.

use std::{
    collections::BTreeMap,
    env,
    io::{self, BufRead, BufReader},
    num::NonZero,
    process::{Command, ExitCode},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use segue_lab::{
    browser, cargo::cargo, earlier, kaitai, netns, programs::Programs, progress::Progress, stores, tier,
};

/// Tests that run at once on each core. Most of them wait for servers. With more, starved sidecars keep losing their leader.
const TESTS_PER_CORE: usize = 2;
/// Longest time without output.
const PROGRESS_PERIOD: Duration = Duration::from_secs(5);

/// Runs every quick test and a sample of the tests with real servers; as root, also in network namespaces
#[derive(Parser)]
#[command(name = "cargo verify", after_help = format!("Areas: {}", Suites::read().area_names()))]
struct Arguments {
    /// Run every test with all its cases, which takes hours and builds the earlier releases
    #[arg(long)]
    all: bool,
    /// Upgrade and roll back a cluster for this long, such as 1h, while injecting faults. Needs root
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, conflicts_with = "names")]
    soak: Option<Duration>,
    /// Test the optimized build
    #[arg(long)]
    release: bool,
    /// Run only this test target, such as matrix
    #[arg(long = "test", value_name = "TARGET")]
    targets: Vec<String>,
    /// An area, or a part of the names of tests
    #[arg(value_name = "AREA or NAME")]
    names: Vec<String>,
    /// Arguments for the test programs, such as --nocapture
    #[arg(last = true)]
    test_arguments: Vec<String>,
}

/// The contents of `tests/suites.toml`.
#[derive(serde::Deserialize)]
struct Suites {
    slow: Vec<String>,
    sample: Vec<String>,
    alone: Vec<String>,
    paired: Vec<String>,
    manual: Vec<String>,
    areas: BTreeMap<String, Vec<String>>,
}

impl Suites {
    #[allow(clippy::expect_used, reason = "the file is part of the program")]
    fn read() -> Self {
        toml::from_str(include_str!("../../suites.toml")).expect("tests/suites.toml is invalid")
    }

    fn area_names(&self) -> String {
        self.areas.keys().cloned().collect::<Vec<_>>().join(", ")
    }
}

fn main() -> ExitCode {
    run(Arguments::parse()).unwrap_or_else(|error| {
        eprintln!("verify: {error:#}");
        ExitCode::FAILURE
    })
}

fn run(mut arguments: Arguments) -> Result<ExitCode> {
    let suites = Suites::read();
    if arguments.soak.is_some() {
        (arguments.targets, arguments.names) = (words("netns"), words("upgrade::faults::soak::"));
        arguments.test_arguments.extend(words("--include-ignored --nocapture"));
    }
    let Arguments { all, names, targets, .. } = &arguments;
    let is_default_tier = !all && names.is_empty() && targets.is_empty();
    let has_area = names.iter().any(|name| suites.areas.contains_key(name));
    let quick_names = if has_area { &[][..] } else { names };
    let expand = |name: &String| suites.areas.get(name).cloned().unwrap_or_else(|| vec![name.clone()]);
    let slow_names: Vec<_> =
        if is_default_tier { suites.sample.clone() } else { names.iter().flat_map(expand).collect() };
    let mut slow = if targets.is_empty() { suites.slow.clone() } else { targets.clone() };
    let quick = if targets.is_empty() { words("--tests") } else { Vec::new() };

    let has_nextest =
        cargo().args(["nextest", "--version"]).output().is_ok_and(|found| found.status.success());
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let mut runner = Runner {
        arguments: &arguments,
        nextest: (has_nextest && arguments.test_arguments.is_empty()).then_some(if is_default_tier {
            "default"
        } else {
            "long"
        }),
        skipped: if *all { suites.manual.clone() } else { Vec::new() },
        threads: env::var("RUST_TEST_THREADS").unwrap_or_else(|_| (cores * TESTS_PER_CORE).to_string()),
        tally: Tally::new(),
    };
    let mut build = runner.cargo("test --no-run");
    build.args(if targets.is_empty() { words("--all-targets") } else { target_options(targets) });
    let missing = thread::scope(|scope| {
        let fetched = scope.spawn(|| fetch(*all));
        ensure!(runner.tally.watch(build)?, "the tests do not compile");
        while !fetched.is_finished() {
            runner.tally.show_progress();
            thread::sleep(PROGRESS_PERIOD / 10);
        }
        fetched.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    for (tests, _) in &missing {
        slow.retain(|target| target != tests);
        runner.skipped.extend(tests.contains("::").then(|| (*tests).to_owned()));
    }

    let (slow, tier) = (target_options(&slow), if *all { "all" } else { "" });
    runner.test(&quick, quick_names, &[], tier)?;
    if targets.is_empty() {
        let mut doc_tests = runner.cargo("test --doc");
        doc_tests.arg("--").args(quick_names);
        runner.tally.watch(doc_tests)?;
    }
    let idle = if is_default_tier { Vec::new() } else { vec![(2, suites.paired), (1, suites.alone)] };
    let measuring: Vec<_> = idle.iter().flat_map(|(_, parts)| parts.clone()).collect();
    runner.test(&slow, &slow_names, &measuring, tier)?;
    for (threads, parts) in idle {
        let mut tests = runner.list(&slow, &slow_names)?;
        tests.retain(|test| parts.iter().any(|part| test.contains(part)));
        runner.threads = threads.to_string();
        runner.test(
            if tests.is_empty() { &[] } else { &slow },
            &tests,
            &[],
            if *all { "idle" } else { tier },
        )?;
    }

    let Tally { passed, failed, has_error, .. } = runner.tally;
    missing.iter().for_each(|(tests, why)| println!("skipped: {tests}: {why}"));
    if is_default_tier {
        println!("This was a sample of the slow tests; `cargo verify --all` runs every test.");
    }
    println!("{passed} passed, {failed} failed");
    ensure!(
        has_error || passed + failed > 0,
        "no test ran: expected a part of a test's name, or an area (see --help)"
    );
    Ok(if has_error || failed > 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Fetches servers and tools. Returns the targets and modules that can't run on this machine, each with the reason. In CI, they
/// run regardless, and fail.
fn fetch(all: bool) -> Result<Vec<(&'static str, String)>> {
    stores::fetch(&stores::all_names(), &Progress::quiet()).context("cannot fetch the servers")?;
    Programs::etcd().context("cannot fetch etcd")?;
    let installed = |program| browser::find(program).map(drop).with_context(|| format!("needs {program}"));
    let mut needs = vec![
        ("netns", netns::prepare()),
        ("own::a_store_is_known_by_its_cgroup", netns::cgroups().map(drop)),
        ("kubernetes::", netns::cgroups().map(drop)),
        ("kaitai", kaitai::fetch()),
        ("monitoring::", Programs::prometheus().map(drop)),
        ("page::a", installed("chromium").and(installed("chromedriver"))),
        ("page::losses", installed("chromium").and(installed("chromedriver"))),
    ];
    if all {
        needs.push(("packages::", installed("debootstrap")));
        earlier::RELEASES.iter().try_for_each(|release| earlier::segue(release.commit).map(drop))?;
    }
    let is_ci = env::var_os("CI").is_some_and(|ci| ci == "true");
    let missing = needs.into_iter().filter_map(|(tests, met)| Some((tests, format!("{:#}", met.err()?))));
    Ok(missing.filter(|_| !is_ci).collect())
}

fn words(text: &str) -> Vec<String> {
    text.split(' ').map(str::to_owned).collect()
}

fn target_options(targets: &[String]) -> Vec<String> {
    targets.iter().map(|target| format!("--test={target}")).collect()
}

struct Runner<'a> {
    arguments: &'a Arguments,
    /// The profile of cargo-nextest, if that is used.
    nextest: Option<&'static str>,
    skipped: Vec<String>,
    threads: String,
    tally: Tally,
}

impl Runner<'_> {
    /// Returns a cargo command that selects the whole workspace, so that every call resolves the same features.
    fn cargo(&self, subcommand: &str) -> Command {
        let mut command = cargo();
        command
            .args(words(subcommand))
            .arg("--workspace")
            .args(self.arguments.release.then_some("--release"));
        // The backtrace of an error that a test returns would bury its message.
        command.env("RUST_LIB_BACKTRACE", env::var_os("RUST_LIB_BACKTRACE").unwrap_or_else(|| "0".into()));
        command.envs(
            self.arguments.soak.map(|time| ("SEGUE_SOAK", humantime::format_duration(time).to_string())),
        );
        command.env("PATH", netns::search_path());
        command
    }

    /// Runs the tests of these targets that match one of `names`, or all if there is no name.
    fn test(&mut self, targets: &[String], names: &[String], except: &[String], tier: &str) -> Result<()> {
        if targets.is_empty() {
            return Ok(());
        }
        let mut command = self.cargo(&match self.nextest {
            Some(profile) => format!("nextest run --no-tests=pass --profile={profile}"),
            None => "test --no-fail-fast".to_owned(),
        });
        command.args(targets).arg("--").args(names).args(&self.arguments.test_arguments);
        command.args(self.skipped.iter().chain(except).flat_map(|name| ["--skip", name]));
        command.args(self.arguments.all.then_some("--include-ignored"));
        command.envs((!tier.is_empty()).then_some((tier::VARIABLE, tier)));
        command.env("RUST_TEST_THREADS", &self.threads).env("NEXTEST_TEST_THREADS", &self.threads);
        self.tally.watch(command).map(drop)
    }

    /// Returns the full names of the tests of these targets that match one of `names`.
    fn list(&self, targets: &[String], names: &[String]) -> Result<Vec<String>> {
        let listed = self.cargo("test").args(targets).args(["--", "--list"]).args(names).output()?;
        ensure!(
            listed.status.success(),
            "cannot list the tests: {}",
            String::from_utf8_lossy(&listed.stderr)
        );
        let listed = String::from_utf8(listed.stdout)?;
        Ok(listed.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
    }
}

/// The results so far.
struct Tally {
    passed: u64,
    failed: u64,
    /// Tests that have passed in the current command, which has not printed its summary yet.
    passing: u64,
    /// True if a command has failed.
    has_error: bool,
    started: Instant,
    shown: Instant,
}

impl Tally {
    fn new() -> Self {
        Self {
            passed: 0,
            failed: 0,
            passing: 0,
            has_error: false,
            started: Instant::now(),
            shown: Instant::now(),
        }
    }

    /// Runs a command, and shows a progress line in place of the tests that pass. Returns whether it succeeded.
    fn watch(&mut self, mut command: Command) -> Result<bool> {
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
        let words: Vec<_> = text.split([' ', ';', ',', ':']).collect();
        let count = |label: &str| {
            let numbers = words.windows(2).filter(|pair| pair[1].starts_with(label));
            numbers.filter_map(|pair| pair[0].rsplit('/').next()?.parse::<u64>().ok()).sum::<u64>()
        };
        if text.starts_with("PASS [") || (line.starts_with("test ") && line.ends_with(" ... ok")) {
            self.passing += 1;
            return;
        }
        // Nextest indents the output of a failed test, which has a `test result` of its own.
        if line.starts_with("test result: ") {
            (self.passed, self.failed) = (self.passed + count("passed"), self.failed + count("failed"));
            self.passing = 0;
        } else if text.starts_with("Summary [") {
            self.passed += count("passed");
            self.failed += count("test").saturating_sub(count("passed"));
            self.passing = 0;
        }
        let routine = ["Executable ", "Doc-tests ", "running ", "test result: ok.", "omitted: "];
        if !text.is_empty() && !routine.iter().any(|start| text.starts_with(start)) {
            println!("{line}");
            self.shown = Instant::now();
        }
    }

    fn show_progress(&mut self) {
        if self.shown.elapsed() >= PROGRESS_PERIOD {
            let (seconds, passed) = (self.started.elapsed().as_secs(), self.passed + self.passing);
            let state = if passed == 0 { "preparing".to_owned() } else { format!("{passed} passed") };
            println!("verify: {seconds} s, {state}");
            self.shown = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use segue_lab::{rust_files, workspace};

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
        assert_eq!((tally.passed, tally.failed), (28, 5));
    }

    /// A renamed test must not silently drop out of its tier, and a new module must not be missing from the areas.
    #[test]
    fn the_suites_agree_with_the_tests() {
        let mut tests = Vec::new();
        for target in ["matrix", "netns", "compat", "lab/tests", "../translators/described/tests/kaitai"] {
            let root = workspace().join("tests").join(target);
            for file in rust_files(&root).unwrap() {
                let module = file.strip_prefix(&root).unwrap().with_extension("");
                let module = module.to_str().unwrap().trim_end_matches("/mod").replace('/', "::");
                let text = fs::read_to_string(&file).unwrap();
                let attributed = text.split("#[test]").skip(1).chain(text.split("#[tokio::test").skip(1));
                let names = attributed.filter_map(|rest| rest.split_once("fn ")?.1.split('(').next());
                tests.extend(names.map(|name| (target, format!("{module}::{name}"))));
            }
        }
        let Suites { sample, alone, paired, manual, areas, .. } = Suites::read();
        let areas: Vec<_> = areas.into_values().flatten().collect();
        for part in [&sample, &alone, &paired, &manual, &areas].into_iter().flatten() {
            assert!(
                tests.iter().any(|(_, test)| test.contains(part)),
                "tests/suites.toml: no test matches {part}"
            );
        }
        for (_, test) in tests.iter().filter(|(target, _)| ["matrix", "netns"].contains(target)) {
            assert!(areas.iter().any(|part| test.contains(part)), "tests/suites.toml: no area has {test}");
        }
    }
}
