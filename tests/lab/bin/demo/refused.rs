//! Demonstrates that an old replica can't sync from a new master without Segue.

use std::time::Duration;

use anyhow::{Context, Result};
use segue_lab::child::wait_for;
use segue_lab::server::{Options, Server};
use segue_lab::stores::Store;

const REFUSED_TIME_MAX: Duration = Duration::from_secs(15);
const REFUSAL: &str = "Can't handle RDB format version";

/// Makes an old server replicate from the new master, and returns the log line that explains why the sync fails.
pub fn log_line(old: &Store, master: &Server) -> Result<String> {
    let replica = Server::start(old, Options::new())?;
    replica.replicate_from(master.port())?;
    let line = wait_for(REFUSED_TIME_MAX, || {
        Ok(replica.log_text().lines().find(|line| line.contains(REFUSAL)).map(str::to_owned))
    })?;
    line.with_context(|| format!("{} did not log {REFUSAL:?}; its log:\n{}", old.name(), replica.log_text()))
}
