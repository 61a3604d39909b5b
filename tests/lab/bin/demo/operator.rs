//! Plays the operator in the demo: runs `segue upgrade` and monitors its progress.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use indicatif::{ProgressBar, ProgressStyle};
use segue_lab::acked_writes::Writers;
use segue_lab::child::wait_for;
use segue_lab::shard_writes;
use segue_lab::sidecar::Sidecar;
use serde_json::Value;

use crate::{interruption, show};

const INTERVAL: Duration = Duration::from_millis(250);
/// Number of status polls per printed line when the output isn't a terminal.
const INTERVALS_PER_LINE: u32 = 20;
/// Timeout for upgrading or rolling back all nodes.
const UPGRADE_TIME_MAX: Duration = Duration::from_secs(90);
/// How long the demo tolerates getting no response from any sidecar.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// Timeout for all sidecars to learn every node's release.
const REGISTER_TIME_MAX: Duration = Duration::from_secs(20);

pub struct Operator {
    binary: PathBuf,
    config: PathBuf,
    nodes: usize,
}

/// A write load that runs while the operator upgrades the cluster.
pub trait Load {
    fn acknowledged(&self) -> u64;
    fn longest_pause(&self) -> Duration;
}

impl Load for Writers {
    fn acknowledged(&self) -> u64 {
        self.acknowledged()
    }

    fn longest_pause(&self) -> Duration {
        self.longest_pause()
    }
}

impl Load for shard_writes::Writers {
    fn acknowledged(&self) -> u64 {
        self.acknowledged()
    }

    fn longest_pause(&self) -> Duration {
        self.longest_pause()
    }
}

impl Operator {
    /// Creates an operator that sends its commands to `sidecar`, in a cluster of `nodes` nodes.
    pub fn at(binary: &Path, sidecar: &Sidecar, nodes: usize) -> Self {
        Self { binary: binary.to_owned(), config: sidecar.folder().join("segue.toml"), nodes }
    }

    /// Runs `segue upgrade …` and returns its output.
    pub fn run(&self, words: &[&str]) -> Result<String> {
        interruption::check()?;
        let mut command = Command::new(&self.binary);
        let output = command.arg("upgrade").args(words).arg("--config").arg(&self.config).output()?;
        if !output.status.success() {
            bail!(
                "segue upgrade {}: {}",
                words.join(" "),
                String::from_utf8_lossy(&output.stderr).trim_end()
            );
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Runs `segue upgrade …` and shows the command with its output.
    pub fn run_and_show(&self, words: &[&str]) -> Result<()> {
        show(&format!("$ segue upgrade {}", words.join(" ")));
        for line in self.run(words)?.lines() {
            println!("demo:   {line}");
        }
        Ok(())
    }

    /// Waits until the status shows that every node runs `release` and is in sync.
    pub fn wait_for_release(&self, release: &str) -> Result<()> {
        let mut last = Value::Null;
        let reached = wait_for(REGISTER_TIME_MAX, || {
            thread::sleep(INTERVAL);
            last = serde_json::from_str(&self.run(&["status", "--json"])?)?;
            let nodes = last.get("nodes").and_then(Value::as_array).cloned().unwrap_or_default();
            let is_there = |node: &Value| {
                text(node, "/release").starts_with(release) && node.get("in_sync") == Some(&Value::Bool(true))
            };
            Ok((nodes.len() == self.nodes && nodes.iter().all(is_there)).then_some(()))
        })?;
        reached.with_context(|| format!("not all nodes run {release} and are in sync: {}", nodes(&last)))
    }

    /// Calls `meanwhile` repeatedly until the upgrade pauses.
    pub fn wait_for_pause(&self, meanwhile: impl Fn() -> Result<()>) -> Result<()> {
        let started = Instant::now();
        let paused = wait_for(UPGRADE_TIME_MAX, || {
            meanwhile()?;
            thread::sleep(INTERVAL);
            let status: Value = serde_json::from_str(&self.run(&["status", "--json"])?)?;
            Ok(status.pointer("/transaction/paused").filter(|pause| !pause.is_null()).map(drop))
        })?;
        paused.context("the upgrade does not pause")?;
        show(&format!("  Segue holds the upgrade after {:.0} s", started.elapsed().as_secs_f64()));
        Ok(())
    }

    /// Displays progress until the upgrade reaches the phase `until`.
    pub fn wait_for_phase(&self, until: &str, writers: &impl Load) -> Result<()> {
        let bar = ProgressBar::new_spinner();
        if let Ok(style) = ProgressStyle::with_template("  {spinner} {wide_msg}") {
            bar.set_style(style);
        }
        let started = Instant::now();
        let mut answered_at = Instant::now();
        let mut nodes_before = String::new();
        let mut rate = Rate { at: Instant::now(), acknowledged: writers.acknowledged() };
        for interval in 0_u32.. {
            thread::sleep(INTERVAL);
            interruption::check()?;
            let status: Value = match self.run(&["status", "--json"]) {
                Ok(text) => serde_json::from_str(&text)?,
                Err(error) if answered_at.elapsed() > SILENCE_MAX => return Err(error),
                Err(_) => continue,
            };
            answered_at = Instant::now();
            let phase = text(&status, "/transaction/phase");
            let nodes = nodes(&status);
            if nodes != nodes_before {
                print_line(&bar, &format!("  {:>5.1} s  {nodes}", started.elapsed().as_secs_f64()));
                nodes_before = nodes;
            }
            let now = format!(
                "{}, longest pause {} ms; {}",
                rate.describe(writers),
                writers.longest_pause().as_millis(),
                pending_steps(&status)
            );
            bar.set_message(now.clone());
            bar.tick();
            if bar.is_hidden() && interval % INTERVALS_PER_LINE == 0 {
                println!("demo:           {now}");
            }
            if phase == until {
                break;
            }
            let is_paused = !status.pointer("/transaction/paused").is_none_or(Value::is_null);
            let is_over = status.pointer("/transaction/over") == Some(&Value::Bool(true));
            if is_paused || is_over || started.elapsed() > UPGRADE_TIME_MAX {
                bar.finish_and_clear();
                bail!(
                    "the upgrade is in phase {phase:?} and did not reach {until:?}\n{}{}",
                    self.run(&["explain"])?,
                    self.run(&["status"])?
                );
            }
        }
        bar.finish_and_clear();
        show(&format!("  phase {until:?} reached after {:.0} s", started.elapsed().as_secs_f64()));
        Ok(())
    }
}

fn print_line(bar: &ProgressBar, text: &str) {
    if bar.is_hidden() {
        println!("demo: {text}");
    } else {
        bar.println(format!("demo: {text}"));
    }
}

fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or("?")
}

/// Formats the name, role and release of each node.
fn nodes(status: &Value) -> String {
    let nodes = status.get("nodes").and_then(Value::as_array).into_iter().flatten();
    let node = |node: &Value| {
        let (id, role, release) = (text(node, "/id"), text(node, "/role"), text(node, "/release"));
        format!("{id} {} {release}", role.replace("secondary", "replica"))
    };
    nodes.map(node).collect::<Vec<_>>().join(", ")
}

/// Formats the pending steps. Brief waits are normal, so their reasons are omitted.
fn pending_steps(status: &Value) -> String {
    let pending = status.pointer("/transaction/pending").and_then(Value::as_array).into_iter().flatten();
    let one = |pending: &Value| format!("{} of {}", text(pending, "/step"), text(pending, "/node"));
    let all: Vec<_> = pending.map(one).collect();
    if all.is_empty() { text(status, "/transaction/phase").to_owned() } else { all.join(", ") }
}

/// Tracks the rate of acknowledged writes.
struct Rate {
    at: Instant,
    acknowledged: u64,
}

impl Rate {
    fn describe(&mut self, writers: &impl Load) -> String {
        let (acknowledged, took) = (writers.acknowledged(), self.at.elapsed());
        let written = acknowledged.saturating_sub(std::mem::replace(&mut self.acknowledged, acknowledged));
        self.at = Instant::now();
        let per_s = u128::from(written) * 1000 / took.as_millis().max(1);
        format!("{acknowledged} writes acknowledged, {per_s}/s")
    }
}
