//! Judges the memory for a server that isn't running, from the files that it will load.

use std::{cell::Cell, fs::File, path::PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use segue_api::assessment::{Answer, Finding, MemoryEstimate, Topic, Usage};
use segue_core::Release;
use segue_redis::SharedModules;
use segue_store::upkeep::Settings;

use super::{Estimator, Reader};
use crate::files::{bytes_of, header};

/// Data takes at most this multiple of its size on disk, unless it is mostly repetition.
const EXPANSION_MAX: u64 = 100;
/// The share of the files that may be commands, which a sample doesn't cover.
const COMMANDS_PERCENT_MAX: u64 = 5;
const TOO_MANY_COMMANDS: &str = "the append-only file has too many commands";

/// Returns the limits of a server that will start with these settings.
#[must_use]
pub fn limits(settings: &Settings, spare_bytes: Option<u64>) -> Usage {
    let policy = settings.get("maxmemory-policy").map(|policy| policy.to_ascii_lowercase());
    Usage {
        limit_bytes: settings.get("maxmemory").and_then(|limit| bytes_of(limit)).filter(|limit| *limit > 0),
        evicts: policy.as_ref().is_some_and(|policy| policy != b"noeviction"),
        needs_ttl: policy.is_some_and(|policy| policy.starts_with(b"volatile")),
        spare_bytes,
        ..Usage::default()
    }
}

impl Estimator<'_> {
    /// Returns a finding if the data in `parts`, which are files of the release `from`, may exceed a limit.
    #[must_use]
    pub fn concern_about(&self, parts: &[PathBuf], from: &Release) -> Option<Finding> {
        let total_bytes: u64 =
            parts.iter().filter_map(|part| part.metadata().ok()).map(|part| part.len()).sum();
        let lowest_limit = self.usage.limit_bytes.into_iter().chain(self.usage.spare_bytes).min()?;
        if total_bytes.saturating_mul(EXPANSION_MAX) < lowest_limit {
            return None;
        }
        let release = self.build.name();
        match self.weigh_files(parts, total_bytes, from) {
            Ok(need) => Some(Finding::of_memory(&release, &self.usage, Ok(&need)))
                .filter(|found| found.answer != Answer::Yes),
            Err(_) if self.usage.limit_bytes.is_none() => None,
            Err(why) => {
                let text = format!(
                    "{release} may need more than maxmemory for the same data; there is no estimate, because {why:#}"
                );
                Some(Finding::new(Topic::Memory, Answer::Unknown, text))
            }
        }
    }

    fn weigh_files(&self, parts: &[PathBuf], total_bytes: u64, from: &Release) -> Result<MemoryEstimate> {
        let snapshot = parts.iter().find(|part| header::is_snapshot(part)).context(TOO_MANY_COMMANDS)?;
        let covered_bytes = Cell::new(0);
        let note_progress = |bytes| {
            covered_bytes.set(bytes);
            Ok(())
        };
        let reader = Reader::new(from, &self.build.release()?, SharedModules::All, &[])?;
        let reading = reader.read_file(&mut File::open(snapshot)?, Some(self), &note_progress)?;
        ensure!(
            total_bytes.saturating_sub(covered_bytes.get()) <= total_bytes / 100 * COMMANDS_PERCENT_MAX,
            TOO_MANY_COMMANDS
        );
        reading.need.map_err(|why| anyhow!(why))
    }
}
