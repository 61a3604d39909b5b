//! `cargo verify`: fetches the test dependencies, and runs the tests selected by `tests/suites.toml`.
//!
//! It uses cargo-nextest if installed, and `cargo test` otherwise. The last line of output is `N passed, N failed`.
//!
//! | module | contents |
//! |---|---|
//! | `suites` | `tests/suites.toml`, which assigns each test to a part of the suite |
//! | `needs` | required servers and tools, and the tests to skip without them |
//! | `runner` | cargo invocations |
//! | `search`, `orphans` | `--search`, and the cleanup of the rounds that it cuts short |
//! | `tally` | test counts and durations, parsed from cargo's output |

mod needs;
mod orphans;
mod runner;
mod search;
mod suites;
mod tally;

use std::{
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use clap::{Parser, ValueEnum};
use segue_lab::tier;

use needs::Skip;
use runner::{Batch, Runner};
use suites::{Part, Suites};

/// Number of tests to list in the report of the slowest tests.
const SLOWEST_SHOWN: usize = 10;
/// The concurrency of the default tier, which mixes tests of all parts.
const SAMPLE_TESTS_PER_TWO_CORES: usize = 4;

/// Runs every quick test and a sample of the tests with real servers; as root, also in network namespaces
#[derive(Parser)]
#[command(name = "cargo verify", after_help = after_help())]
struct Arguments {
    /// Run every scenario once, with a fixed sample of its cases. Builds the earlier releases
    #[arg(long)]
    all: bool,
    /// Run only this part of --all. Several parts run in the given order
    #[arg(long = "part", value_name = "PART", requires = "all")]
    parts: Vec<Part>,
    /// Also deploy to hosts with systemd and roll back on Kubernetes, as CI does. Needs root
    #[arg(long, conflicts_with_all = ["all", "names", "targets", "soak"])]
    end_to_end: bool,
    /// Upgrade and roll back a cluster for this long, such as 1h, while injecting faults. Needs root
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, conflicts_with = "names")]
    soak: Option<Duration>,
    /// Look for new faults with fresh seeds for this long, such as 30m, not counting the build
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[arg(conflicts_with_all = ["all", "end_to_end", "soak", "release", "targets", "test_arguments"])]
    search: Option<Duration>,
    /// Test the optimized build
    #[arg(long)]
    release: bool,
    /// Run only this test target, such as matrix
    #[arg(long = "test", value_name = "TARGET")]
    targets: Vec<String>,
    /// An area, or a part of the names of tests; with --search, an area or a search
    #[arg(value_name = "AREA or NAME")]
    names: Vec<String>,
    /// Arguments for the test programs, such as --nocapture
    #[arg(last = true)]
    test_arguments: Vec<String>,
}

impl Arguments {
    fn is_default_tier(&self) -> bool {
        !self.all && self.names.is_empty() && self.targets.is_empty()
    }

    fn parts(&self) -> &[Part] {
        if self.parts.is_empty() { Part::value_variants() } else { &self.parts }
    }

    fn includes(&self, part: Part) -> bool {
        self.parts().contains(&part)
    }
}

fn after_help() -> String {
    let suites = Suites::read();
    format!("Areas: {}\n\nSearches: {}", suites.area_names(), suites.search_names())
}

fn main() -> ExitCode {
    run(Arguments::parse()).unwrap_or_else(|error| {
        eprintln!("verify: {error:#}");
        ExitCode::FAILURE
    })
}

fn run(mut arguments: Arguments) -> Result<ExitCode> {
    if arguments.soak.is_some() {
        arguments.targets = vec!["netns".to_owned()];
        arguments.names = vec!["upgrade::faults::soak::".to_owned()];
        arguments.test_arguments.extend(["--include-ignored", "--nocapture"].map(str::to_owned));
    }
    let suites = Suites::read();
    if let Some(budget) = arguments.search {
        return search(arguments, &suites, budget);
    }
    let mut runner = Runner::new(&arguments);
    let mut skips = build_and_fetch(&mut runner, &arguments)?;
    if arguments.all || tier::seed()?.is_some() {
        skips.extend(suites.manual.iter().map(|name| Skip::new(name, "records samples or needs input")));
    }
    let mut targets =
        if arguments.targets.is_empty() { suites.slow.clone() } else { arguments.targets.clone() };
    targets.retain(|target| skips.iter().all(|skip| skip.tests != *target));
    let mut run =
        Run { arguments: &arguments, suites: &suites, runner, targets, skips, summaries: Vec::new() };

    if arguments.is_default_tier() {
        run.default_tier()?;
    } else {
        run.parts()?;
    }
    run.report()
}

fn search(mut arguments: Arguments, suites: &Suites, budget: Duration) -> Result<ExitCode> {
    let searches = suites.select_searches(&arguments.names)?;
    arguments.targets = searches.values().map(|search| search.target.clone()).collect();
    arguments.names = searches.values().flat_map(|search| search.tests.clone()).collect();
    let mut runner = Runner::new(&arguments);
    let skips = build_and_fetch(&mut runner, &arguments)?;
    for Skip { tests, why } in &skips {
        println!("skipped: {tests}: {why}");
    }
    let shares = searches.into_iter().map(|(name, search)| search::Share::new(name, search, &runner, &skips));
    search::run(shares.collect::<Result<_>>()?, budget, &runner)
}

/// Compiles the tests while fetching the servers, and returns the tests that must be skipped on this machine.
fn build_and_fetch(runner: &mut Runner<'_>, arguments: &Arguments) -> Result<Vec<Skip>> {
    thread::scope(|scope| {
        let fetched = scope.spawn(|| needs::fetch(arguments));
        ensure!(runner.build()?, "the tests do not compile");
        runner.tally.show_progress_until(|| fetched.is_finished());
        fetched.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

struct Run<'a> {
    arguments: &'a Arguments,
    suites: &'a Suites,
    runner: Runner<'a>,
    /// The slow test targets that can run on this machine.
    targets: Vec<String>,
    skips: Vec<Skip>,
    /// One summary line for each part of the suite that has run.
    summaries: Vec<String>,
}

impl Run<'_> {
    fn default_tier(&mut self) -> Result<()> {
        self.quick_tests()?;
        let sample = self.slow_tests(&self.suites.sample)?;
        self.run_slow(&sample, SAMPLE_TESTS_PER_TWO_CORES, false)?;
        if self.arguments.end_to_end {
            let end_to_end = self.slow_tests(&self.suites.end_to_end)?;
            self.run_slow(&end_to_end, SAMPLE_TESTS_PER_TWO_CORES, true)?;
        }
        Ok(())
    }

    fn parts(&mut self) -> Result<()> {
        let Self { arguments, suites, .. } = *self;
        let slow = self.slow_tests(&suites.expand_areas(&arguments.names))?;
        // A round of a search must be replayed even if its test is too slow for the default tier.
        let includes_ignored = arguments.all || tier::seed()?.is_some();
        for &part in arguments.parts() {
            let (before, began) = (self.runner.tally.counts, Instant::now());
            if part == Part::Quick && arguments.targets.is_empty() {
                self.quick_tests()?;
            }
            let tests: Vec<_> = slow.iter().filter(|test| suites.part_of(test) == part).cloned().collect();
            self.run_slow(&tests, part.tests_per_two_cores(), includes_ignored)?;
            let counts = self.runner.tally.counts.since(before);
            if arguments.all && counts.total() > 0 {
                self.summaries.push(format!("part {part} took {} s: {counts}", began.elapsed().as_secs()));
            }
        }
        Ok(())
    }

    fn quick_tests(&mut self) -> Result<()> {
        let names = &self.arguments.names;
        let has_area = names.iter().any(|name| self.suites.areas.contains_key(name));
        let mut filters = if has_area { Vec::new() } else { names.clone() };
        filters.extend(self.skips.iter().flat_map(|skip| ["--skip".to_owned(), skip.tests.clone()]));
        let (targets, includes_ignored) = (vec!["--tests".to_owned()], self.arguments.all);
        self.runner.test(&Batch {
            targets,
            filters: filters.clone(),
            tests_per_two_cores: Part::Quick.tests_per_two_cores(),
            includes_ignored,
        })?;
        self.runner.doc_tests(&filters)
    }

    /// Returns the slow tests that can run on this machine, filtered by `names` unless it is empty.
    fn slow_tests(&self, names: &[String]) -> Result<Vec<String>> {
        let mut tests = self.runner.list(&self.targets, names)?;
        tests.retain(|test| !self.skips.iter().any(|skip| skip.covers(test)));
        Ok(tests)
    }

    fn run_slow(
        &mut self,
        tests: &[String],
        tests_per_two_cores: usize,
        includes_ignored: bool,
    ) -> Result<()> {
        if tests.is_empty() {
            return Ok(());
        }
        let filters = [&["--exact".to_owned()], tests].concat();
        self.runner.test(&Batch {
            targets: runner::target_options(&self.targets),
            filters,
            tests_per_two_cores,
            includes_ignored,
        })
    }

    fn report(self) -> Result<ExitCode> {
        let tally = &self.runner.tally;
        if self.arguments.all {
            print!("{}", tally.slowest(SLOWEST_SHOWN));
        }
        for Skip { tests, why } in &self.skips {
            println!("skipped: {tests}: {why}");
        }
        for summary in &self.summaries {
            println!("{summary}");
        }
        if self.arguments.is_default_tier() {
            println!("This was a sample of the slow tests; `cargo verify --all` runs every test.");
        }
        println!("{}", tally.counts);
        ensure!(
            tally.has_error || tally.counts.total() > 0,
            "no test ran: expected a part of a test's name, or an area (see --help)"
        );
        Ok(if tally.has_error || tally.counts.failed > 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS })
    }
}
