//! Reads a server's log across its move to another product's paths.

use std::path::PathBuf;

use anyhow::Result;
use segue_hosts::account::Account;
use serde::{Deserialize, Serialize};

use super::server::{Server, end_of_log, log_since};

/// The log that a server wrote until its last move.
#[derive(Serialize, Deserialize)]
pub struct LeftLog {
    file: PathBuf,
    account: Account,
    /// The size of its next log at that time. The processes in that part ran before those in `file`.
    next_log_bytes: u64,
}

impl LeftLog {
    /// `left` describes the server before the move, and `server` after it. Returns `None` if it keeps its log.
    pub fn of(left: &Server, server: &Server) -> Option<Self> {
        let (file, next) = left.log.clone().zip(server.log.as_ref()).filter(|(file, next)| file != *next)?;
        let next_log_bytes = next.metadata().map_or(0, |log| log.len());
        Some(Self { file, account: left.service.account.clone(), next_log_bytes })
    }
}

/// Returns the last part of what the server has logged, oldest first.
pub fn recent_lines(server: &Server, left: Option<&LeftLog>) -> Result<Option<String>> {
    let Server { log, service, .. } = server;
    let Some(file) = log.as_deref().or(service.output()) else { return Ok(None) };
    let Some(left) = left else { return service.account.run(|| Ok(end_of_log(file))) };
    let earlier = left.account.run(|| Ok(end_of_log(&left.file)))?;
    let later = service.account.run(|| Ok(log_since(file, left.next_log_bytes)))?;
    Ok(Some(earlier.unwrap_or_default() + &later.unwrap_or_default()))
}
