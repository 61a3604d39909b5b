//! Waits for a rehearsal's servers to sync and, if there is no reference server, compares the scratch server directly with the
//! live one.
//!
//! In that case, a sample of keys is compared twice: right after the sync, to check the snapshot, and again after a few seconds
//! of client writes. Since clients keep writing, each key is rechecked until both servers agree, or until it is stable on the
//! live server and still differs on the scratch server.

use std::{collections::BTreeMap, time::Duration};

use segue_api::{LossStatus, LossesStatus};
use segue_core::{Grade, Limits};
use segue_ops::{Error, escape_control};
use segue_redis::{
    rdb::{Payload, Target, rewrite_payload},
    releases::payload_target,
};
use segue_store::driver::ConnectOptions;
use tokio::time::{Instant, sleep};

use super::{
    gate::Gate,
    live::{Live, LoadWatch},
    options::RehearseOptions,
    sandbox::RehearsalSandbox,
    scratch::Scratch,
    sidecar::Sidecar,
};
use crate::rehearse::commands::{self, Key};

/// How long the scratch server replicates the live server's writes before keys are compared again.
const FOLLOW_TIME: Duration = Duration::from_secs(5);
const POLL_PERIOD: Duration = Duration::from_millis(250);
/// A sync is considered failed after this long without progress.
const STALL_TIME_MAX: Duration = Duration::from_secs(60);
/// A sync is considered failed after this many link refusals. A single refusal may only mean that a server was slow to respond.
const REFUSALS_MAX: usize = 3;

pub struct Compared {
    /// Number of bytes that the live server sent for the initial sync.
    pub snapshot_bytes: u64,
    /// Number of keys compared: all of them with a reference server, and otherwise the size of the last sample.
    pub keys: u64,
    /// Number of compared keys whose difference is explained by a known loss.
    pub explained: u64,
    /// Keys that differ for no known reason. The list may be truncated.
    pub differing: Vec<Key>,
    /// Total number of keys that differ for no known reason.
    pub differing_total: u64,
    pub losses: LossesStatus,
    /// Additional results that are only available with a reference server.
    pub exact: Option<Exact>,
}

#[derive(Default)]
pub struct Exact {
    /// Number of keys that were compared again after clients wrote to them.
    pub written: u64,
    /// For each kind and grade of loss, the number of keys with content that the older release can't hold.
    pub losing: BTreeMap<(&'static str, &'static str), u64>,
    /// Number of keys whose values couldn't be checked for losses, usually because they are too large.
    pub unread: u64,
}

pub async fn run(
    options: &RehearseOptions,
    live: &Live,
    load: &LoadWatch,
    scratch: &Scratch,
    sidecar: &Sidecar,
    sandbox: &mut RehearsalSandbox,
) -> Result<Compared, Error> {
    let login = live.options.credentials.as_ref();
    let followed = commands::follow(&scratch.options, &sidecar.link, login).await;
    followed.map_err(|error| sandbox.failure(&error.to_string()))?;
    let snapshot_bytes = sync(load, &scratch.options, &Source::Sidecar(sidecar), sandbox).await?;
    let writes = humantime::format_duration(FOLLOW_TIME);
    sandbox.step(format!("it is in sync; comparing keys, then again after {writes} of writes"));
    let first = compare(options, live, scratch, sandbox).await?;
    sleep(FOLLOW_TIME).await;
    let last = compare(options, live, scratch, sandbox).await?;
    let losses = sidecar.losses().await?;
    let mut differing = first.differing;
    for key in last.differing {
        if !differing.contains(&key) {
            differing.push(key);
        }
    }
    let all = differing.len();
    differing.retain(|key| !losses.recent.iter().any(|loss| names(loss, key)));
    let explained = (last.expected + all - differing.len()) as u64;
    let keys = last.keys as u64;
    let differing_total = differing.len() as u64;
    Ok(Compared { snapshot_bytes, keys, explained, differing, differing_total, losses, exact: None })
}

/// Returns whether `loss` is a data loss that affects `key`.
fn names(loss: &LossStatus, key: &Key) -> bool {
    let name = loss.key.as_ref().is_some_and(|name| *name == key.name.escape_ascii().to_string());
    name && loss.db == key.db && loss.grade == Grade::Data.label()
}

/// The proxy through which a temporary server replicates: either the [`Gate`], which can pause the stream, or the rehearsal's
/// translating sidecar.
pub enum Source<'a> {
    Gate(&'a Gate),
    Sidecar(&'a Sidecar),
}

impl Source<'_> {
    /// Returns the number of bytes sent to the replica so far, and the reasons for any link refusals.
    async fn state(&self) -> Result<(u64, Vec<String>), Error> {
        match self {
            Self::Gate(gate) => Ok((gate.received(), Vec::new())),
            Self::Sidecar(sidecar) => {
                let status = sidecar.status().await?;
                let sent = status.links.iter().map(|link| link.bytes_from_listener);
                let refusals = status.refusals.iter().map(|refusal| escape_control(&refusal.detail));
                Ok((sent.fold(0, u64::saturating_add), refusals.collect()))
            }
        }
    }
}

/// Waits for a server to finish its initial sync, and returns the number of bytes sent to it.
pub async fn sync(
    load: &LoadWatch,
    store: &ConnectOptions,
    source: &Source<'_>,
    sandbox: &mut RehearsalSandbox,
) -> Result<u64, Error> {
    let mut last_progress = None;
    let mut since = Instant::now();
    loop {
        sandbox.check()?;
        let (sent, refusals) = source.state().await?;
        // While it loads, the server may answer late.
        let sync = commands::sync(store).await.ok();
        if sync.is_some_and(|sync| sync.is_complete) {
            return Ok(sent);
        }
        let refusal = refusals.first();
        if let Some(refusal) = refusal.filter(|_| refusals.len() >= REFUSALS_MAX) {
            return Err(Error::failed(format_args!("the link to the scratch server is refused: {refusal}")));
        }
        let progress = Some((sent, sync));
        if last_progress != progress || load.seen().is_saving {
            (last_progress, since) = (progress, Instant::now());
        } else if since.elapsed() >= STALL_TIME_MAX {
            let waited = humantime::format_duration(STALL_TIME_MAX);
            let refusal = refusal.map(|refusal| format!(": {refusal}")).unwrap_or_default();
            return Err(sandbox.failure(&format!("the sync has made no progress for {waited}{refusal}")));
        }
        sleep(POLL_PERIOD).await;
    }
}

async fn compare(
    options: &RehearseOptions,
    live: &Live,
    scratch: &Scratch,
    sandbox: &mut RehearsalSandbox,
) -> Result<commands::Comparison, Error> {
    let target = payload_target(&options.to);
    let is_lost =
        |kind: &str, value: Option<&[u8]>| target.as_ref().is_some_and(|target| is_lost(target, kind, value));
    let keys = usize::try_from(options.keys).unwrap_or(usize::MAX);
    let compared = commands::compare_unless(&scratch.options, &live.options, keys, Some(&is_lost)).await;
    sandbox.check()?;
    let mut compared = compared.map_err(Error::failed)?;
    if let Some(databases) = scratch.databases {
        let all = compared.differing.len();
        compared.differing.retain(|key| key.db < databases);
        compared.expected += all - compared.differing.len();
    }
    Ok(compared)
}

/// Returns whether the target release would lose all or part of a value. `kind` is its `TYPE` reply, and `value` is its `DUMP`
/// payload.
fn is_lost(target: &Target, kind: &str, value: Option<&[u8]>) -> bool {
    if kind == "none" {
        return false;
    }
    let is_data = |grade: Grade| grade == Grade::Data;
    target.loses_type(kind)
        || value.is_some_and(|value| match rewrite_payload(value, target, &Limits::default()) {
            Ok(Payload::Rewritten(_, losses)) => losses.iter().any(|loss| is_data(loss.grade)),
            Ok(Payload::None(loss)) => is_data(loss.grade),
            Ok(Payload::Same) | Err(_) => false,
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_explains_only_its_own_key() {
        let loss = |key: &str, db| LossStatus {
            at_unix_s: 0,
            kind: "hash-field-ttl".to_owned(),
            grade: "data".to_owned(),
            peer: None,
            what: String::new(),
            key: Some(key.to_owned()),
            db,
        };
        let key = Key { db: 1, name: b"a\n".to_vec() };
        assert!(names(&loss("a\\n", 1), &key));
        assert!(!names(&loss("a\\n", 0), &key) && !names(&loss("a", 1), &key));
        assert!(!names(&LossStatus { grade: "bookkeeping".to_owned(), ..loss("a\\n", 1) }, &key));
    }

    #[test]
    fn a_type_that_a_release_lacks_is_lost() {
        let target = payload_target(&"redis-6.0".parse().unwrap()).unwrap();
        assert!(is_lost(&target, "vectorset", None));
        assert!(!is_lost(&target, "string", None) && !is_lost(&target, "none", None));
        // What can't be read explains nothing.
        assert!(!is_lost(&target, "hash", Some(b"damaged")));
    }
}
