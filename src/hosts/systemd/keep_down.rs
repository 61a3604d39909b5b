//! Keeps a socket, a timer or a dependent unit from starting a server that Segue has stopped.
//!
//! The temporary drop-in skips the unit's start while a marker exists. That marker is a symbolic link to a process's directory in
//! `/proc`, so the kernel lifts the block as soon as the process is gone, whatever has happened to Segue.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{self, Stdio},
    time::Duration,
};

use anyhow::{Context, Result};
use segue_base::atomic_file;

use super::{Unit, escaped, staging::relink};
use crate::command::tool;

const MARKERS: &str = "/run/segue-down";
/// How long a unit stays down after one step of a restart, in case the next step never begins.
const BETWEEN_STEPS_TIME_MAX: Duration = Duration::from_secs(10);

impl Unit {
    /// Keeps the unit from starting until this process exits.
    ///
    /// # Errors
    /// The marker can't be written.
    pub fn keep_down(&self) -> Result<()> {
        self.keep_down_while(process::id())
    }

    /// Keeps the unit from starting for a few seconds, even after this process has exited.
    ///
    /// # Errors
    /// The marker can't be written, or `sleep` can't be run.
    pub fn keep_down_for_next_step(&self) -> Result<()> {
        let mut sleep = tool("sleep", &[&BETWEEN_STEPS_TIME_MAX.as_secs().to_string()]);
        sleep.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        self.keep_down_while(sleep.spawn().context("cannot run sleep")?.id())
    }

    /// Returns whether a process of Segue is keeping the unit from starting.
    #[must_use]
    pub fn is_kept_down(&self) -> bool {
        self.down_marker().exists()
    }

    /// Lets the unit start again.
    ///
    /// # Errors
    /// The marker can't be removed.
    pub fn allow_start(&self) -> Result<()> {
        let marker = self.down_marker();
        atomic_file::remove(&marker).with_context(|| format!("cannot remove {}", marker.display()))
    }

    pub(super) fn down_condition(&self) -> String {
        format!("[Unit]\nConditionPathExists=!{}\n", escaped(&self.down_marker()))
    }

    fn keep_down_while(&self, pid: u32) -> Result<()> {
        fs::create_dir_all(MARKERS).with_context(|| format!("cannot create {MARKERS}"))?;
        relink(format!("/proc/{pid}").as_ref(), &self.down_marker())
    }

    fn down_marker(&self) -> PathBuf {
        Path::new(MARKERS).join(self.0.replace('\\', "+"))
    }
}
