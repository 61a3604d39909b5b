//! Client connections to servers on loopback.

use std::{
    io,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow};
use redis::{Connection, RedisError};

/// Timeout for connecting and receiving the first replies. A loaded server can be unresponsive while it forks or is starved of CPU
/// time.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(30);

/// Connects to database 0 of the server on the given loopback port.
///
/// The connection has no read timeout. On Linux, a read with a timeout fails with `EINTR` if the process is briefly suspended (see
/// signal(7)), and the client library can't resume it.
///
/// # Errors
/// Nothing is listening on the port, or the server doesn't respond.
pub fn connect(port: u16) -> Result<Connection> {
    let client = redis::Client::open(format!("redis://127.0.0.1:{port}/"))?;
    let begun = Instant::now();
    loop {
        match client.get_connection_with_timeout(CONNECT_TIME_MAX) {
            // The greeting is read with a time limit.
            Err(error) if is_interrupted(&error) && begun.elapsed() < CONNECT_TIME_MAX => {}
            connected => {
                return connected.with_context(|| format!("cannot connect to the server on port {port}"));
            }
        }
    }
}

fn is_interrupted(error: &RedisError) -> bool {
    // The error does not show its kind.
    error.to_string() == io::Error::from(rustix::io::Errno::INTR).to_string()
}

/// A reply to `INFO`, which consists of `field:value` lines.
#[derive(Clone, Debug)]
pub struct Info {
    text: String,
}

impl Info {
    pub fn ask(connection: &mut Connection, section: &str) -> Result<Self> {
        Ok(Self { text: redis::cmd("INFO").arg(section).query(connection)? })
    }

    #[must_use]
    pub fn get(&self, field: &str) -> Option<&str> {
        self.fields().find_map(|(name, value)| (name == field).then_some(value))
    }

    pub fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.text.lines().filter_map(|line| line.trim_end().split_once(':'))
    }

    #[must_use]
    pub fn is_link_up(&self) -> bool {
        self.get("master_link_status") == Some("up")
    }

    /// Returns the number of online replicas that have acknowledged the master's current replication offset.
    #[must_use]
    pub fn replicas_caught_up(&self) -> usize {
        let offset = format!(",offset={},", self.get("master_repl_offset").unwrap_or_default());
        let replicas = self.fields().filter(|(name, _)| name.starts_with("slave"));
        replicas.filter(|(_, replica)| replica.contains("state=online") && replica.contains(&offset)).count()
    }

    /// Returns whether an AOF rewrite is in progress or scheduled.
    ///
    /// # Errors
    /// The reply lacks the AOF rewrite fields.
    pub fn rewrites_aof(&self) -> Result<bool> {
        Ok(self.number("aof_rewrite_in_progress")? > 0 || self.number("aof_rewrite_scheduled")? > 0)
    }

    /// # Errors
    /// The field is absent or not a number.
    pub fn number(&self, field: &str) -> Result<u64> {
        let value = self.get(field).ok_or_else(|| anyhow!("INFO has no {field}"))?;
        value.parse().with_context(|| format!("INFO's {field} is {value:?}"))
    }
}
