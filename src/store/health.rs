//! What a sidecar reads to notice that the new release does harm.

use async_trait::async_trait;
use segue_api::{health::ProcessEnd, workload::Workload};
use segue_config::StoreAddress;
use serde::{Deserialize, Serialize};

use crate::{cause::DriverError, upkeep::Settings};

#[async_trait]
pub trait HealthControl: Send + Sync {
    /// Queries a server's counters. `None` selects the local server.
    async fn workload(&self, server: Option<&StoreAddress>) -> Result<Workload, DriverError>;

    /// Returns the workload that [`Upkeep::counters`](crate::upkeep::Upkeep::counters) has last read, but only once.
    fn take_workload(&self) -> Option<Workload>;

    /// Returns the process that has last answered a query for the local server's status.
    fn last_process(&self) -> Option<ServerProcess>;

    /// Queries what shows of the local server's earlier roles. Fails while it is loading its data.
    async fn role_trace(&self) -> Result<RoleTrace, DriverError>;

    /// Returns how many of the local server's [`RoleTrace::orders`] this driver has sent since it started, or is about to send.
    fn own_role_orders(&self) -> u64;

    /// Looks up a process of the local server that has ended, and that had these `settings`.
    fn end_of(&self, pid: u64, settings: &Settings) -> LoggedEnd;
}

/// What a server's log shows of a process that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedEnd {
    pub end: ProcessEnd,
    /// Number of later processes that are logged to have accepted connections. Not every log level shows that.
    pub successors: usize,
}

impl LoggedEnd {
    pub const UNKNOWN: Self = Self { end: ProcessEnd::Unknown, successors: 0 };
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerProcess {
    /// The run ID, which no other process has.
    pub run: String,
    /// The process ID, as the server sees it.
    pub pid: u64,
}

/// A server can't have had another role between two equal readings of this.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleTrace {
    /// The run ID of the process.
    pub run: String,
    pub pid: u64,
    pub is_master: bool,
    /// Number of commands that have assigned it a role.
    pub orders: u64,
    /// Rises ever more slowly with the age of that count, and falls only if the count is reset.
    pub count_age: u32,
}
