//! Warns after a conversion if the server's release won't have room for its data.

use std::{
    fs::File,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use segue_api::assessment::{Answer, Finding, Need, Usage};
use segue_family_redis::{
    assess::{Reader, Scale},
    files::{bytes_of, header, judge},
};
use segue_hosts::process::spare_bytes;
use segue_redis::SharedModules;

use super::observe::Target;

/// Data takes at most this multiple of its size on disk, unless it is mostly repetition.
const EXPANSION_MAX: u64 = 100;
/// The share of the files that may be commands, which a sample doesn't cover.
const COMMANDS_PERCENT_MAX: u64 = 5;

/// Returns a warning about the `converted` files, if the server or its container has a limit that they may exceed.
pub(super) fn warning(target: &Target, converted: &Path) -> Option<String> {
    let usage = Usage {
        limit_bytes: target
            .command
            .settings
            .get("maxmemory")
            .and_then(|limit| bytes_of(limit))
            .filter(|limit| *limit > 0),
        evicts: target.command.text("maxmemory-policy").is_some_and(|policy| policy != "noeviction"),
        needs_ttl: target
            .command
            .text("maxmemory-policy")
            .is_some_and(|policy| policy.starts_with("volatile")),
        spare_bytes: spare_bytes(std::process::id().into(), 0),
        ..Usage::default()
    };
    let size = |file: &PathBuf| file.metadata().map_or(0, |file| file.len());
    let parts = judge::parts(&target.dir.join(converted));
    let total_bytes: u64 = parts.iter().map(size).sum();
    if total_bytes.saturating_mul(EXPANSION_MAX)
        < usage.limit_bytes.into_iter().chain(usage.spare_bytes).min()?
    {
        return None;
    }
    let release = target.release.to_string();
    let snapshot = parts.iter().find(|part| header::is_snapshot(part));
    let snapshot = snapshot
        .filter(|part| total_bytes - size(part).min(total_bytes) <= total_bytes / 100 * COMMANDS_PERCENT_MAX);
    let need = snapshot
        .ok_or_else(|| "the append-only file has too many commands".to_owned())
        .and_then(|file| weigh(target, file, usage));
    match need {
        Ok(need) => {
            let finding = Finding::of_memory(&release, &usage, Ok(&need));
            (finding.answer != Answer::Yes).then(|| finding.message())
        }
        Err(_) if usage.limit_bytes.is_none() => None,
        Err(why) => Some(format!(
            "{release} may need more than maxmemory for the same data, so watch evicted_keys; there is no estimate, because {why}"
        )),
    }
}

fn weigh(target: &Target, snapshot: &Path, usage: Usage) -> Result<Need, String> {
    let modules: Vec<_> =
        target.module_files().iter().map(|file| vec![file.as_os_str().as_bytes().to_vec()]).collect();
    let scale = Scale { build: &target.build, settings: &target.command.settings, modules: &modules, usage };
    let mut file = File::open(snapshot).map_err(|error| error.to_string())?;
    let reader = Reader::new(&target.release, &target.release, SharedModules::All, &[]);
    reader
        .and_then(|reader| reader.read_file(&mut file, Some(&scale), &|_| Ok(())))
        .map_err(|error| format!("{error:#}"))?
        .need
}
