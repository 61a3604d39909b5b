//! `cargo verify`: runs the tests, including those that need real stores or network namespaces.
//!
//! It fetches the stores, the etcd, the Prometheus and the tools of Kaitai that the tests need, builds an earlier `segue`,
//! calls `cargo test`, and shows its output without the tests that pass. At the end it lists the tests that failed and
//! those that were left out, with the reasons. The last line is `N passed, N failed` over all calls. The exit status is that of the first call
//! that failed.

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    io::{BufRead, BufReader, Write},
    num::NonZero,
    process::{ExitCode, Stdio},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use clap::{CommandFactory, FromArgMatches, Parser};
use segue_lab::{
    browser,
    cargo::cargo,
    earlier, kaitai, netns,
    programs::Programs,
    progress::Progress,
    stores,
    test_areas::{self, KAITAI, NETNS, QUICK, SOAK, STORES, TestRun},
};

/// Beginning of the reason of ignored tests that `--all` runs.
const LONG: &str = "too long for every change";
/// Beginning of the reason of those that `--all` runs one at a time when all others have ended.
const TIMED: &str = "too long for every change: measures pauses";
/// Variable that makes them assert the limits for a machine that does nothing else.
const IDLE_MACHINE: &str = "SEGUE_IDLE_MACHINE";
/// Variables with which they run.
const ALONE: [(&str, &str); 2] = [(TEST_THREADS, "1"), (IDLE_MACHINE, "1")];
/// Variables that `--all` sets, unless the environment has them: they make some tests try more cases.
const LONG_ENVIRONMENT: [(&str, &str); 7] = [
    ("SEGUE_FAULTS", "all"),
    ("SEGUE_FORMS_MASTERS", "all"),
    ("SEGUE_LINKS", "all"),
    ("SEGUE_PAIRS_FROM", "all"),
    ("SEGUE_REFEREE_ROUNDS", "600"),
    ("SEGUE_SIM_SEEDS", "100000"),
    ("SEGUE_ZOOKEEPER_SECONDS", "300"),
];
/// Cases that tests leave out unless a variable has a value: the beginning of the tests' names, the variable, and the
/// text for people. The tests pass all the same, and cargo hides what they print then.
const SELECTIONS: [(&str, &str, &str); 6] = [
    ("pairs::", "SEGUE_PAIRS_FROM", "most masters for pairs of stores; `cargo verify --all` tries them"),
    (
        "forms::every_form",
        "SEGUE_FORMS_MASTERS",
        "most masters for forms of commands; `cargo verify --all` tries them",
    ),
    ("link_table::", "SEGUE_LINKS", "most masters for each mode of a link; `cargo verify --all` tries them"),
    ("referee::", "SEGUE_REFEREE_ROUNDS", "most generated commands; `cargo verify --all` tries them"),
    ("upgrade::faults::", "SEGUE_FAULTS", "most faults during an upgrade; `cargo verify --all` tries them"),
    (
        "switchover::crashes::",
        "SEGUE_FAULTS",
        "most crashes during a switchover; `cargo verify --all` tries them",
    ),
];
/// Tests that need a browser.
const BROWSER: &str = "page::";
/// Tests that need a Prometheus.
const MONITORING: &str = "monitoring::";
/// Tests that boot Debian hosts, and the program that makes their root.
const DEBIAN_HOSTS: (&str, &str) = ("packages::", "debootstrap");
/// Variable that tells for how long a cluster is upgraded up and back.
const SOAK_TIME: &str = "SEGUE_SOAK";
/// Variable by which test programs learn how many tests to run at a time.
const TEST_THREADS: &str = "RUST_TEST_THREADS";
/// Variable that tells whether errors, unlike panics, record their stack.
const ERROR_BACKTRACES: &str = "RUST_LIB_BACKTRACE";
/// Number of tests with real stores for each processor. Most of the time they wait for the stores.
const TESTS_PER_PROCESSOR: usize = 2;
/// Options of `cargo test` that select packages or targets.
const SELECTING: [&str; 13] = [
    "-p",
    "--package",
    "--workspace",
    "--exclude",
    "--all-targets",
    "--lib",
    "--bin",
    "--bins",
    "--example",
    "--examples",
    "--test",
    "--tests",
    "--doc",
];

/// Runs the tests, including those with real stores and, as root, those in network namespaces
#[derive(Parser)]
#[command(name = "cargo verify")]
struct Arguments {
    /// Include tests that take too long for every change or need much memory
    #[arg(long)]
    all: bool,
    /// Upgrade a cluster up and back for this time, such as 1h, while processes are killed, disks fill, firewalls reload and
    /// clocks jump. Needs root
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, conflicts_with = "arguments")]
    soak: Option<Duration>,
    /// An area (see below), or options of `cargo test` and a part of the names of tests. Arguments after `--` go to
    /// the test programs, such as `-- --nocapture`
    #[arg(value_name = "AREA or ARGUMENT", trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

fn main() -> ExitCode {
    let matches = Arguments::command().after_help(test_areas::table()).get_matches();
    let result = Arguments::from_arg_matches(&matches).map_err(Into::into).and_then(run);
    match result {
        Ok(code) => code,
        Err(error) => {
            eprintln!("verify: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> Result<ExitCode> {
    let plan = Plan::new(arguments)?;
    // One waits for the network, the other for processors.
    thread::scope(|scope| {
        let built = scope.spawn(build_earlier);
        fetch_stores()?;
        built.join().unwrap_or_else(|_| bail!("the build of the earlier segue has panicked"))
    })?;
    let mut tally = Tally::default();
    let (mut failed, mut left_out) = (Vec::new(), Vec::new());
    let mut exit_status = 0;
    for run in &plan.runs {
        let mut names: Vec<String> = run.names.iter().map(|name| (*name).to_owned()).collect();
        if *run == KAITAI
            && let Err(error) = kaitai::fetch()
        {
            if !is_ci() {
                left_out.push(format!("the_official_tools_read_the_same of segue-described: {error:#}"));
                continue;
            }
            println!("verify: the_official_tools_read_the_same will fail: {error:#}");
        }
        if run.needs_netns() && !is_ci() {
            let missing = netns::missing();
            if !missing.is_empty() {
                left_out.push(format!("tests/netns: network namespaces need {}", missing.join(", ")));
                continue;
            }
            if let Err(error) = netns::cgroups() {
                left_out.push(format!("1 test of tests/netns: {error:#}"));
                names.extend(["--skip", "own::a_store_is_known_by_its_cgroup"].map(str::to_owned));
            }
        }
        if run.has(BROWSER) && !is_ci() {
            let missing = browser::missing();
            if !missing.is_empty() {
                left_out.push(format!("tests/matrix/page.rs: a browser needs {}", missing.join(", ")));
                names.extend(["--skip", BROWSER].map(str::to_owned));
            }
        }
        if run.has(MONITORING)
            && !is_ci()
            && let Err(error) = Programs::prometheus()
        {
            left_out.push(format!("{MONITORING} of tests/matrix: Prometheus can't be fetched: {error:#}"));
            names.extend(["--skip", MONITORING].map(str::to_owned));
        }
        let (hosts, program) = DEBIAN_HOSTS;
        if plan.all && run.needs_netns() && !is_ci() && browser::find(program).is_none() {
            left_out.push(format!("{hosts} of tests/netns: Debian hosts need {program}"));
            names.extend(["--skip", hosts].map(str::to_owned));
        }
        let mut status = plan.call(run.targets, &names, &[], &mut tally)?;
        let (long, timed) = (std::mem::take(&mut tally.long), std::mem::take(&mut tally.timed));
        for (tests, environment) in [(&long, &[][..]), (&timed, &ALONE[..])] {
            if tests.is_empty() {
                continue;
            }
            if !plan.all {
                left_out.push(format!("{}: {LONG}; `cargo verify --all` runs them", tests.join(", ")));
                continue;
            }
            let names: Vec<_> =
                tests.iter().map(String::as_str).chain(["--exact", "--ignored"]).map(str::to_owned).collect();
            let status_of_long = plan.call(run.targets, &names, environment, &mut tally)?;
            status = if status == 0 { status_of_long } else { status };
        }
        let describe = |test: String| {
            let idle = if timed.contains(&test) { format!("{IDLE_MACHINE}=1 ") } else { String::new() };
            format!("{test}: `{idle}{}` runs it alone", plan.single_test(run.targets, &test))
        };
        failed.extend(tally.failures.drain(..).map(describe));
        if exit_status == 0 {
            exit_status = status;
        }
    }
    left_out.extend(tally.ignored.iter().map(|(reason, tests)| format!("{}: {reason}", tests.join(", "))));
    let is_partial = |(tests, variable, _): &&(&str, &str, &str)| {
        tally.partial.contains(tests) && env::var_os(variable).is_none() && !plan.sets(variable)
    };
    left_out.extend(SELECTIONS.iter().filter(is_partial).map(|(_, _, cases)| (*cases).to_owned()));
    for test in left_out {
        println!("left out: {test}");
    }
    for test in failed {
        println!("failed: {test}");
    }
    println!("{} passed, {} failed", tally.passed, tally.failed);
    if exit_status == 0 && tally.passed + tally.failed == 0 {
        bail!("no test ran: expected an area, which `cargo verify --help` lists, or a part of a test's name");
    }
    let failed_without_status = exit_status == 0 && tally.failed > 0;
    Ok(ExitCode::from(if failed_without_status { 1 } else { exit_status }))
}

fn fetch_stores() -> Result<()> {
    let progress = Progress::new("stores");
    let stores = stores::fetch(&stores::all_names(), &progress);
    progress.finish();
    stores.context("cannot fetch the stores that the tests need")?;
    Programs::etcd().map(drop).context("cannot fetch the etcd that the tests need")
}

/// Builds the earlier `segue` that some tests run in one mesh with today's.
fn build_earlier() -> Result<()> {
    if !earlier::is_known(earlier::FORMAT_1) {
        println!(
            "verify: tests that need the segue of commit {} will fail: the git history does not contain it",
            earlier::FORMAT_1
        );
        return Ok(());
    }
    earlier::segue(earlier::FORMAT_1).map(drop).context("cannot build the earlier segue that the tests need")
}

/// Tells whether this is CI, where a test that can't run is a failure and is not skipped.
fn is_ci() -> bool {
    env::var_os("CI").is_some_and(|ci| ci == "true")
}

/// The calls of `cargo test`, and the arguments that they share.
#[derive(Debug)]
struct Plan {
    all: bool,
    soak: Option<Duration>,
    runs: Vec<TestRun>,
    cargo_arguments: Vec<String>,
    test_arguments: Vec<String>,
}

impl Plan {
    fn new(Arguments { mut all, soak, arguments }: Arguments) -> Result<Self> {
        if let Some(time) = soak {
            return Ok(Self {
                all: false,
                soak: Some(time),
                runs: vec![SOAK],
                cargo_arguments: Vec::new(),
                test_arguments: ["--include-ignored", "--nocapture"].map(str::to_owned).to_vec(),
            });
        }
        let mut parts = arguments.splitn(2, |argument| argument == "--");
        let mut cargo_arguments = parts.next().unwrap_or_default().to_vec();
        let test_arguments = parts.next().unwrap_or_default().to_vec();
        // Clap takes the flag only if it comes first. After another argument it is among the others.
        cargo_arguments.retain(|argument| {
            all |= argument == "--all";
            argument != "--all"
        });
        let is_selecting = |argument: &String| {
            SELECTING.iter().any(|option| {
                argument.strip_prefix(option).is_some_and(|rest| rest.is_empty() || rest.starts_with('='))
            })
        };
        let runs = if let Some(area) = cargo_arguments.first().and_then(|name| test_areas::area(name)) {
            cargo_arguments.remove(0);
            if let Some(name) = cargo_arguments.first().filter(|argument| !argument.starts_with('-')) {
                bail!(
                    "an area runs as a whole; to run only the tests with {name:?} in their names, use `cargo verify {name}`"
                );
            }
            area.runs.to_vec()
        } else if cargo_arguments.iter().any(is_selecting) {
            vec![QUICK]
        } else {
            vec![QUICK, KAITAI, STORES, NETNS]
        };
        Ok(Self { all, soak, runs, cargo_arguments, test_arguments })
    }

    /// Tells whether test programs get this variable because of `--all`.
    fn sets(&self, variable: &str) -> bool {
        self.all && LONG_ENVIRONMENT.iter().any(|(name, _)| *name == variable)
    }

    /// Returns the command that runs a single test of these targets, for people to type.
    fn single_test(&self, targets: &str, test: &str) -> String {
        let mut words = vec!["cargo", "test"];
        words.extend(targets.split_whitespace().chain(self.cargo_arguments.iter().map(String::as_str)));
        // With `--exact`, a part of a name among the arguments selects no other test.
        words.extend(
            ["--", "--exact"]
                .into_iter()
                .chain((self.all || self.soak.is_some()).then_some("--include-ignored")),
        );
        words.push(test);
        words.join(" ")
    }

    /// Runs `cargo test`, passes on its output without the tests that pass, and returns its exit status.
    fn call(
        &self,
        targets: &str,
        test_arguments: &[String],
        environment: &[(&str, &str)],
        tally: &mut Tally,
    ) -> Result<u8> {
        let mut command = cargo();
        command.args(["test", "--no-fail-fast"]).args(targets.split_whitespace()).args(&self.cargo_arguments);
        command.arg("--").args(test_arguments).args(&self.test_arguments);
        // The stack of an error that a test returns would hide its text.
        if env::var_os(ERROR_BACKTRACES).is_none() {
            command.env(ERROR_BACKTRACES, "0");
        }
        if have_stores(targets) && env::var_os(TEST_THREADS).is_none() {
            let processors = thread::available_parallelism().map_or(1, NonZero::get);
            command.env(TEST_THREADS, (processors * TESTS_PER_PROCESSOR).to_string());
        }
        if self.all {
            command.envs(LONG_ENVIRONMENT.into_iter().filter(|(name, _)| env::var_os(name).is_none()));
        }
        if let Some(time) = self.soak {
            command.env(SOAK_TIME, humantime::format_duration(time).to_string());
        }
        command.envs(environment.iter().copied());
        let mut child = command.stdout(Stdio::piped()).spawn().context("cannot run cargo")?;
        let output = child.stdout.take().context("cannot read the output of cargo")?;
        let mut shown = std::io::stdout().lock();
        let mut is_hiding = true;
        for line in BufReader::new(output).split(b'\n') {
            let line = String::from_utf8_lossy(&line?).into_owned();
            tally.add(&line);
            // An empty line belongs to the line before it.
            is_hiding = is_routine(&line) || (is_hiding && line.is_empty());
            if !is_hiding {
                writeln!(shown, "{line}")?;
            }
        }
        let status = child.wait()?;
        // A call that was ended by a signal has no exit code.
        Ok(status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
    }
}

/// Tells whether most tests of these targets run real stores.
fn have_stores(targets: &str) -> bool {
    ["--test matrix", NETNS.targets].iter().any(|target| targets.contains(target))
}

/// Tells whether a line of a test program reports only success or an ignored test. Ignored tests are listed at the
/// end.
fn is_routine(line: &str) -> bool {
    let is_test = line.starts_with("test ") && (line.ends_with(" ... ok") || ignored(line).is_some());
    // These notes are about tests that a plain `cargo test` leaves out, and that run here.
    let is_note = line.starts_with("left out: ");
    is_test
        || is_note
        || line.starts_with("test result: ok.")
        || (line.starts_with("running ") && line.contains(" test"))
}

/// Splits `test name ... ignored, reason`.
fn ignored(line: &str) -> Option<(&str, &str)> {
    let (name, reason) = line.strip_prefix("test ")?.split_once(" ... ignored")?;
    Some((name, reason.strip_prefix(", ").unwrap_or("ignored without a reason")))
}

/// Sums up the output of all test programs.
#[derive(Debug, Default, PartialEq, Eq)]
struct Tally {
    passed: u64,
    failed: u64,
    /// Names of ignored tests that `--all` runs.
    long: Vec<String>,
    /// Names of those that it runs one at a time.
    timed: Vec<String>,
    /// Names of the other ignored tests, by reason.
    ignored: BTreeMap<String, Vec<String>>,
    /// Names of the tests that failed.
    failures: Vec<String>,
    /// Names in [`SELECTIONS`] of which a test ran.
    partial: BTreeSet<&'static str>,
}

impl Tally {
    /// Counts the results in a line such as `test result: ok. 16 passed; 0 failed; 0 ignored; 0 measured; …`, and
    /// notes ignored and failed tests.
    fn add(&mut self, line: &str) {
        if let Some((name, reason)) = ignored(line) {
            if reason.starts_with(TIMED) {
                self.timed.push(name.to_owned());
            } else if reason.starts_with(LONG) {
                self.long.push(name.to_owned());
            } else {
                self.ignored.entry(reason.to_owned()).or_default().push(name.to_owned());
            }
            return;
        }
        if let Some(test) = line.strip_prefix("test ") {
            self.partial
                .extend(SELECTIONS.iter().map(|(name, ..)| *name).filter(|name| test.starts_with(name)));
        }
        if let Some(name) = line.strip_prefix("test ").and_then(|test| test.strip_suffix(" ... FAILED")) {
            self.failures.push(name.to_owned());
            return;
        }
        let Some((_, counts)) = line.split_once("test result: ") else { return };
        let words: Vec<&str> = counts.split([' ', ';', '.']).filter(|word| !word.is_empty()).collect();
        for pair in words.windows(2) {
            let [number, label] = pair else { continue };
            let Ok(number) = number.parse::<u64>() else { continue };
            match *label {
                "passed" => self.passed = self.passed.saturating_add(number),
                "failed" => self.failed = self.failed.saturating_add(number),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(line: &str) -> Result<Plan> {
        let words = ["cargo verify"].into_iter().chain(line.split_whitespace());
        Plan::new(Arguments::try_parse_from(words)?)
    }

    #[test]
    fn results_of_all_programs_are_summed() {
        let mut tally = Tally::default();
        for line in [
            "running 3 tests",
            "test x ... ok",
            "test large::a ... ignored, too long for every change: needs 13 GB of memory",
            "test shards::e ... ignored, too long for every change: measures pauses, for which the machine must be idle",
            "test b ... ignored, writes samples",
            "test c ... FAILED",
            "test link_table::d ... ok",
            "test result: ok. 16 passed; 0 failed; 2 ignored; 0 measured; 0 filtered out; finished in 0.02s",
            "test result: FAILED. 1 passed; 3 failed; 0 ignored; 0 measured; 9 filtered out; finished in 1.10s",
        ] {
            tally.add(line);
        }
        let ignored = BTreeMap::from([("writes samples".to_owned(), vec!["b".to_owned()])]);
        let (long, timed) = (vec!["large::a".to_owned()], vec!["shards::e".to_owned()]);
        let failures = vec!["c".to_owned()];
        let partial = BTreeSet::from(["link_table::"]);
        assert_eq!(tally, Tally { passed: 17, failed: 3, long, timed, ignored, failures, partial });
    }

    #[test]
    fn tests_that_pass_are_not_shown() {
        assert!(
            ["running 1 test", "test a::b ... ok", "test a ... ignored, slow"].into_iter().all(is_routine)
        );
        let shown =
            ["test a::b ... FAILED", "test result: FAILED. 0 passed; 1 failed", "running a store", "ok"];
        assert!(!shown.into_iter().any(is_routine));
    }

    #[test]
    fn the_command_for_a_failed_test_runs_no_other() {
        let command = |line: &str, targets: &str| plan(line).unwrap().single_test(targets, "a::b");
        assert_eq!(command("", "--test matrix"), "cargo test --test matrix -- --exact a::b");
        assert_eq!(command("--test sim links", ""), "cargo test --test sim links -- --exact a::b");
        assert_eq!(command("--all", ""), "cargo test -- --exact --include-ignored a::b");
    }

    #[test]
    fn without_a_selection_all_tests_run() {
        for (line, cargo, test) in [
            ("", vec![], vec![]),
            ("links", vec!["links"], vec![]),
            ("links -- --nocapture", vec!["links"], vec!["--nocapture"]),
            ("--release", vec!["--release"], vec![]),
        ] {
            let plan = plan(line).unwrap();
            assert_eq!(plan.runs, [QUICK, KAITAI, STORES, NETNS], "{line}");
            assert_eq!(
                (plan.cargo_arguments, plan.test_arguments),
                (strings(&cargo), strings(&test)),
                "{line}"
            );
        }
        for line in ["--test matrix links", "-p segue-redis", "--test=sim"] {
            assert_eq!(plan(line).unwrap().runs, [QUICK], "{line}");
        }
    }

    #[test]
    fn a_soak_runs_nothing_else() {
        let plan = plan("--soak 1h").unwrap();
        assert_eq!((plan.runs, plan.soak), (vec![SOAK], Some(Duration::from_secs(3600))));
    }

    #[test]
    fn an_area_runs_its_own_tests() {
        for line in ["--all tls --release", "tls --release --all"] {
            let plan = plan(line).unwrap();
            assert_eq!(plan.runs, test_areas::area("tls").unwrap().runs, "{line}");
            assert!(plan.all && plan.cargo_arguments == ["--release"], "{line}");
        }
        assert!(plan("tls expired").unwrap_err().to_string().contains("cargo verify expired"));
    }

    fn strings(words: &[&str]) -> Vec<String> {
        words.iter().map(|word| (*word).to_owned()).collect()
    }
}
