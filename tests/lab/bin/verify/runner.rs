//! Invokes cargo to build, list and run tests.

use std::{env, num::NonZero, process::Command, thread};

use anyhow::{Result, ensure};
use segue_lab::{cargo::cargo, netns, tier};

use crate::{Arguments, tally::Tally};

/// The tests to run in one cargo invocation.
pub struct Batch {
    /// Cargo options that select the test targets.
    pub targets: Vec<String>,
    /// Filter arguments to pass to the test binaries.
    pub filters: Vec<String>,
    pub tests_per_two_cores: usize,
    pub includes_ignored: bool,
}

pub struct Runner<'a> {
    arguments: &'a Arguments,
    uses_nextest: bool,
    pub tally: Tally,
}

pub fn target_options(targets: &[String]) -> Vec<String> {
    targets.iter().map(|target| format!("--test={target}")).collect()
}

impl<'a> Runner<'a> {
    pub fn new(arguments: &'a Arguments) -> Self {
        let has_nextest =
            cargo().args(["nextest", "--version"]).output().is_ok_and(|found| found.status.success());
        Self {
            arguments,
            uses_nextest: has_nextest && arguments.test_arguments.is_empty(),
            tally: Tally::new(),
        }
    }

    /// Compiles the tests, and returns whether the build succeeded.
    pub fn build(&mut self) -> Result<bool> {
        let mut build = self.cargo(&["test", "--no-run"]);
        match &*self.arguments.targets {
            [] => build.arg("--all-targets"),
            targets => build.args(target_options(targets)),
        };
        self.tally.watch(build)
    }

    pub fn test(&mut self, batch: &Batch) -> Result<()> {
        let mut command = if self.uses_nextest {
            let profile = if tier::is_all() {
                "exhaustive"
            } else if self.arguments.is_default_tier() {
                "default"
            } else {
                "long"
            };
            self.cargo(&["nextest", "run", "--no-tests=pass", "--profile", profile])
        } else {
            self.cargo(&["test", "--no-fail-fast"])
        };
        command.args(&batch.targets).arg("--").args(&batch.filters).args(&self.arguments.test_arguments);
        if batch.includes_ignored {
            command.arg("--include-ignored");
        }
        let threads = threads(batch.tests_per_two_cores);
        command.env("RUST_TEST_THREADS", &threads).env("NEXTEST_TEST_THREADS", &threads);
        self.tally.watch(command).map(drop)
    }

    pub fn doc_tests(&mut self, filters: &[String]) -> Result<()> {
        let mut command = self.cargo(&["test", "--doc"]);
        command.arg("--").args(filters);
        self.tally.watch(command).map(drop)
    }

    /// Returns the full names of the tests in `targets`, filtered by `names` unless it is empty.
    pub fn list(&self, targets: &[String], names: &[String]) -> Result<Vec<String>> {
        if targets.is_empty() {
            return Ok(Vec::new());
        }
        let listed = self
            .cargo(&["test"])
            .args(target_options(targets))
            .args(["--", "--list"])
            .args(names)
            .output()?;
        ensure!(
            listed.status.success(),
            "cannot list the tests: {}",
            String::from_utf8_lossy(&listed.stderr)
        );
        let listed = String::from_utf8(listed.stdout)?;
        Ok(listed.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
    }

    /// Returns a cargo command that selects the whole workspace, so that every invocation resolves the same features.
    pub fn cargo(&self, subcommand: &[&str]) -> Command {
        let mut command = cargo();
        command.args(subcommand).arg("--workspace").args(self.arguments.release.then_some("--release"));
        // The backtrace of an error that a test returns would bury its message.
        command.env("RUST_LIB_BACKTRACE", env::var_os("RUST_LIB_BACKTRACE").unwrap_or_else(|| "0".into()));
        if let Some(time) = self.arguments.soak {
            command.env("SEGUE_SOAK", humantime::format_duration(time).to_string());
        }
        command.env("PATH", netns::search_path());
        command
    }
}

fn threads(tests_per_two_cores: usize) -> String {
    env::var("RUST_TEST_THREADS").unwrap_or_else(|_| {
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        (cores * tests_per_two_cores).div_ceil(2).to_string()
    })
}
