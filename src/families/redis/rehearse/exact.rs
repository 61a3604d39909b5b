//! Compares the scratch server with the reference server while replication to both is paused.
//!
//! All keys are compared, in several batches if the gate can't buffer the incoming writes for long enough. Each batch is compared
//! with both servers at the same offset, and is retried if that offset moves. Replication then resumes, and a sample of the keys
//! written in the meantime is compared in the same way.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    fmt::Display,
    time::Duration,
};

use segue_base::poll::Poller;
use segue_compare::{Comparer, Comparison, Cursor, DIFFERENCES_KEPT_MAX, Which};
use segue_core::{Grade, Limits, Loss};
use segue_ops::Error;
use segue_redis::{
    rdb::{Payload, Target, rewrite_payload},
    releases::payload_target,
};
use segue_store::driver::ConnectOptions;
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};

use super::{
    comparison::{Compared, Exact, Source, sync},
    live::LoadWatch,
    options::RehearseOptions,
    reference::Reference,
    sandbox::RehearsalSandbox,
    scratch::Scratch,
    sidecar::Sidecar,
};
use crate::rehearse::commands::{self, Dumped, Key, Position, Reader};

/// Number of rounds in which newly written keys are compared. Each round first collects writes for `FOLLOW_TIME`.
const SAMPLES: usize = 2;
const FOLLOW_TIME: Duration = Duration::from_secs(3);
/// Timeout for the reference server to receive the writes that were buffered while replication was paused.
const RELEASE_TIME_MAX: Duration = Duration::from_secs(60);
/// Timeout for the reference and scratch servers to reach the same offset once replication is paused. It has to allow for
/// replicas acknowledging only once a second.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(60);
const POLL_PERIOD: Duration = Duration::from_millis(50);
const LOSSES_PERIOD: Duration = Duration::from_millis(250);
/// Maximum number of attempts to compare one batch of keys. An attempt fails if client writes fill the replication buffer, which
/// forces replication to resume.
const TRIES_MAX: u32 = 10;
/// Batch size for comparing newly written keys.
const KEYS_TOGETHER_MAX: usize = 1000;
/// Batch size for rechecking keys that differ. It is half the number of differences that a comparison records, because a key can
/// have two: its expiry and its value.
const DIFFERING_TOGETHER_MAX: usize = DIFFERENCES_KEPT_MAX / 2;
/// Reply timeout for the temporary servers. It is generous because the host may be busy.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(60);
/// Maximum number of differing keys listed in the report. Any further ones are only counted.
const NAMED_MAX: usize = commands::KEYS_MAX;
/// Maximum number of key names remembered from the sidecar's loss reports, which are used to explain differences. Beyond that, a
/// difference can still be explained if the key's current value has content that the older release can't hold.
const LOSSES_NAMED_MAX: usize = 100_000;
/// Delay before rechecking a key that differs, in case part of it expired between the two reads.
const EXPIRY_PERIOD: Duration = Duration::from_millis(20);

/// Syncs both temporary servers and compares them: first all keys, then samples of newly written keys.
///
/// # Errors
/// Fails if a server doesn't sync or respond, or the reference server can't keep up with the writes.
pub async fn run(
    options: &RehearseOptions,
    load: &LoadWatch,
    scratch: &Scratch,
    reference: &Reference,
    sidecar: &Sidecar,
    sandbox: &mut RehearsalSandbox,
) -> Result<Compared, Error> {
    let first = &reference.store.options;
    let second = &scratch.options;
    let snapshot_bytes = sync(load, first, &Source::Gate(&reference.gate), sandbox).await?;
    let followed = commands::follow(second, &sidecar.link, first.credentials.as_ref()).await;
    followed.map_err(|error| sandbox.failure(&error.to_string()))?;
    sync(load, second, &Source::Sidecar(sidecar), sandbox).await?;
    sandbox.step("it is in sync; comparing all keys".to_owned());
    let patient = |store: &ConnectOptions| ConnectOptions { limit: ANSWER_TIME_MAX, ..store.clone() };
    let first = &patient(first);
    let second = &patient(second);
    let connections = (
        commands::connect_blocking(first).map_err(Error::failed)?,
        commands::connect_blocking(second).map_err(Error::failed)?,
    );
    let comparer = Comparer::open(connections.0, connections.1, segue_compare::Options { field_ttls: true });
    let mut comparer = comparer.map_err(|error| Error::failed(format_args!("{error:#}")))?;
    // The scratch server may receive a command that much later.
    comparer.accept_later_expiry(SETTLE_TIME_MAX);
    let mut examiner = Examiner {
        reference,
        sidecar,
        sandbox,
        comparer: Some(comparer),
        reader: Reader::open(first).await.map_err(Error::failed)?,
        target: payload_target(&options.to),
        settled: None,
        named: HashSet::new(),
        found: Found::default(),
    };
    examiner.compare_all(scratch.databases).await?;
    let keys_max = usize::try_from(options.keys).unwrap_or(usize::MAX);
    let writes = humantime::format_duration(FOLLOW_TIME);
    examiner
        .sandbox
        .step(format!("comparing keys that are written from now on, {SAMPLES} times after {writes} each"));
    let mut written = 0;
    for _ in 0..SAMPLES {
        written += examiner.compare_written(keys_max.div_ceil(SAMPLES), scratch.databases).await?;
    }
    let Found { keys, explained, differing, differing_total, losing, unread } = examiner.found;
    let differing = differing.into_iter().map(|(db, name)| Key { db, name }).collect();
    let losses = sidecar.losses().await?;
    let exact = Some(Exact { written, losing, unread });
    Ok(Compared { snapshot_bytes, keys, explained, differing, differing_total, losses, exact })
}

struct Examiner<'a> {
    reference: &'a Reference,
    sidecar: &'a Sidecar,
    sandbox: &'a mut RehearsalSandbox,
    /// Compares keys between the two temporary servers. It is `None` only while it has been moved to a blocking thread.
    comparer: Option<Comparer>,
    reader: Reader,
    target: Option<Target>,
    /// The offset at which both servers are currently paused, if any.
    settled: Option<u64>,
    /// The database and name of each key for which the sidecar has reported a data loss.
    named: HashSet<(u64, String)>,
    found: Found,
}

#[derive(Default)]
struct Found {
    keys: u64,
    explained: u64,
    /// The database and name of each differing key, up to `NAMED_MAX`.
    differing: BTreeSet<(u64, Vec<u8>)>,
    differing_total: u64,
    losing: BTreeMap<(&'static str, &'static str), u64>,
    unread: u64,
}

/// The result of comparing one batch of keys at a single offset.
struct Piece {
    keys: u64,
    /// The names of the keys in this batch that differ between the two servers.
    differing: BTreeSet<Vec<u8>>,
    /// The losses found in each key's value. Empty if the values weren't checked.
    losses: BTreeMap<Vec<u8>, KeyLosses>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct KeyLosses {
    /// The kind and grade of each loss.
    kinds: BTreeSet<(&'static str, &'static str)>,
    /// Whether the value couldn't be checked, because it was too large or the translator can't parse it.
    is_unread: bool,
}

impl Examiner<'_> {
    async fn compare_all(&mut self, databases_max: Option<u64>) -> Result<(), Error> {
        for db in self.blocking(Comparer::databases).await? {
            let is_absent = databases_max.is_some_and(|databases| db >= databases);
            for store in [Which::First, Which::Second] {
                let mut cursor = Cursor::start(db, store);
                loop {
                    let listed = self.blocking(move |comparer| {
                        let keys = comparer.list(&mut cursor);
                        keys.map(|keys| (keys, cursor))
                    });
                    let (keys, next) = listed.await?;
                    cursor = next;
                    let Some(keys) = keys else { break };
                    if is_absent {
                        self.found.keys += keys.len() as u64;
                        self.found.explained += keys.len() as u64;
                        continue;
                    }
                    let piece = self.compare(db, Some(store), &keys).await?;
                    self.enter(db, piece, true).await?;
                }
                if is_absent {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Resumes replication for a while, then compares the keys written during that time. Returns how many were compared.
    async fn compare_written(&mut self, keys_max: usize, databases_max: Option<u64>) -> Result<u64, Error> {
        self.release().await?;
        let options = self.reference.store.options.clone();
        let mut writing = spawn_blocking(move || commands::written_keys(&options, FOLLOW_TIME, keys_max));
        let written = loop {
            tokio::select! {
                written = &mut writing => break written.map_err(Error::failed)?.map_err(Error::failed)?,
                // The sidecar keeps only the newest losses.
                () = sleep(LOSSES_PERIOD) => self.update_named().await?,
            }
        };
        let mut databases: BTreeMap<u64, Vec<Vec<u8>>> = BTreeMap::new();
        for (db, key) in written {
            if databases_max.is_none_or(|databases| db < databases) {
                databases.entry(db).or_default().push(key);
            }
        }
        let mut count = 0;
        for (db, keys) in databases {
            for keys in keys.chunks(KEYS_TOGETHER_MAX) {
                count += keys.len() as u64;
                let piece = self.compare(db, None, keys).await?;
                self.enter(db, piece, false).await?;
            }
        }
        Ok(count)
    }

    /// Compares `keys` with both servers at the same offset, retrying if the offset moves. `listed_by` is the server whose scan
    /// produced the keys, if any.
    async fn compare(&mut self, db: u64, listed_by: Option<Which>, keys: &[Vec<u8>]) -> Result<Piece, Error> {
        for _ in 0..TRIES_MAX {
            let offset = self.settle().await?;
            let piece = self.compare_once(db, listed_by, keys).await;
            // A value that changed while it was read may also cause an error.
            if self.position().await?.offset == offset {
                return piece;
            }
            self.settled = None;
        }
        Err(too_many_writes())
    }

    async fn compare_once(
        &mut self,
        db: u64,
        listed_by: Option<Which>,
        keys: &[Vec<u8>],
    ) -> Result<Piece, Error> {
        let first = self.compare_keys(db, listed_by, keys.to_vec()).await?;
        let is_complete = first.differences_total == first.differences.len() as u64;
        let suspects = if is_complete { names(&first).into_iter().collect() } else { keys.to_vec() };
        let mut differing = BTreeSet::new();
        if !suspects.is_empty() {
            sleep(EXPIRY_PERIOD).await;
        }
        for suspects in suspects.chunks(DIFFERING_TOGETHER_MAX) {
            differing.append(&mut names(&self.compare_keys(db, listed_by, suspects.to_vec()).await?));
        }
        let mut losses = BTreeMap::new();
        if let Some(target) = self.target.as_ref().filter(|_| listed_by != Some(Which::Second)) {
            let values = self.reader.dump(db, keys).await.map_err(Error::failed)?;
            losses.extend(keys.iter().cloned().zip(values.iter().map(|value| key_losses(target, value))));
        }
        Ok(Piece { keys: first.keys, differing, losses })
    }

    async fn compare_keys(
        &mut self,
        db: u64,
        listed_by: Option<Which>,
        keys: Vec<Vec<u8>>,
    ) -> Result<Comparison, Error> {
        let compare = move |comparer: &mut Comparer| {
            let mut comparison = Comparison::default();
            let compared = match listed_by {
                Some(store) => comparer.compare_page(&Cursor::start(db, store), &keys, &mut comparison),
                None => comparer.compare_keys(db, &keys, &mut comparison),
            };
            compared.map(|()| comparison)
        };
        self.blocking(compare).await
    }

    /// Adds the results for one batch of keys to the totals. Key and loss counts are updated only during the pass over all keys
    /// (`is_of_all`), so that no key is counted twice.
    async fn enter(&mut self, db: u64, piece: Piece, is_of_all: bool) -> Result<(), Error> {
        let Piece { keys, differing, losses } = piece;
        if is_of_all {
            self.found.keys += keys;
            for losses in losses.values() {
                self.found.unread += u64::from(losses.is_unread);
                for kind in &losses.kinds {
                    *self.found.losing.entry(*kind).or_default() += 1;
                }
            }
        }
        let (lossy, others): (Vec<_>, Vec<_>) = differing.into_iter().partition(|key| {
            losses
                .get(key)
                .is_some_and(|losses| losses.kinds.iter().any(|(_, grade)| *grade == Grade::Data.label()))
        });
        let mut explained = lossy.len();
        if !others.is_empty() {
            self.update_named().await?;
        }
        for name in others {
            if self.named.contains(&(db, shown(&name))) {
                explained += 1;
                continue;
            }
            let key = (db, name);
            if !self.found.differing.contains(&key) {
                self.found.differing_total += 1;
                if self.found.differing.len() < NAMED_MAX {
                    self.found.differing.insert(key);
                }
            }
        }
        if is_of_all {
            self.found.explained += explained as u64;
        }
        Ok(())
    }

    async fn update_named(&mut self) -> Result<(), Error> {
        let losses = self.sidecar.losses().await?;
        let data = losses.recent.into_iter().filter(|loss| loss.grade == Grade::Data.label());
        for loss in data {
            if let Some(key) = loss.key.filter(|_| self.named.len() < LOSSES_NAMED_MAX) {
                self.named.insert((loss.db, key));
            }
        }
        Ok(())
    }

    /// Pauses replication from the live server, waits until both temporary servers reach the same offset, and returns that
    /// offset. If too many writes have been buffered during an existing pause, they are let through first.
    async fn settle(&mut self) -> Result<u64, Error> {
        let gate = &self.reference.gate;
        if let Some(offset) = self.settled.filter(|_| gate.is_closed() && !gate.is_filling()) {
            return Ok(offset);
        }
        self.release().await?;
        gate.close();
        let poller = Poller::new(SETTLE_TIME_MAX, POLL_PERIOD);
        let mut last = None;
        while !poller.is_over() {
            self.sandbox.check()?;
            let position = self.position().await?;
            // Twice, because the reference server may not have read everything that the gate has sent.
            if position.is_acknowledged && last == Some(position) {
                self.settled = Some(position.offset);
                return Ok(position.offset);
            }
            last = Some(position);
            poller.again().await;
        }
        let waited = humantime::format_duration(SETTLE_TIME_MAX);
        Err(self.sandbox.failure(&format!(
            "the scratch server has not reached the offset of the reference server within {waited}"
        )))
    }

    async fn release(&mut self) -> Result<(), Error> {
        self.settled = None;
        let released = timeout(RELEASE_TIME_MAX, self.reference.gate.release()).await;
        released.map_err(|_| too_many_writes())
    }

    async fn position(&mut self) -> Result<Position, Error> {
        self.reader.position().await.map_err(Error::failed)
    }

    /// Runs `work` with the comparer on a blocking thread.
    async fn blocking<T: Send + 'static, E: Display + Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Comparer) -> Result<T, E> + Send + 'static,
    ) -> Result<T, Error> {
        let Some(mut comparer) = self.comparer.take() else {
            return Err(Error::failed("the comparison was interrupted"));
        };
        let (comparer, done) = spawn_blocking(move || {
            let done = work(&mut comparer);
            (comparer, done)
        })
        .await
        .map_err(Error::failed)?;
        self.comparer = Some(comparer);
        done.map_err(|error| Error::failed(format_args!("{error:#}")))
    }
}

fn too_many_writes() -> Error {
    Error::failed(
        "the reference server can't keep up with the writes to the live server; rehearse when clients write less",
    )
}

fn names(comparison: &Comparison) -> BTreeSet<Vec<u8>> {
    comparison.differences.iter().map(|difference| difference.key.clone()).collect()
}

/// Formats a key the way that loss reports do: truncated and escaped.
fn shown(key: &[u8]) -> String {
    key.get(..Loss::KEY_BYTES_MAX).unwrap_or(key).escape_ascii().to_string()
}

fn key_losses(target: &Target, value: &Dumped) -> KeyLosses {
    let value = match value {
        Dumped::Plain => return KeyLosses::default(),
        Dumped::TooLarge => return KeyLosses { is_unread: true, ..KeyLosses::default() },
        Dumped::Value(value) => value,
    };
    let losses = match rewrite_payload(value, target, &Limits::default()) {
        Ok(Payload::Same) => Vec::new(),
        Ok(Payload::Rewritten(_, losses)) => losses,
        Ok(Payload::None(loss)) => vec![loss],
        // The sidecar may still know more.
        Err(_) => return KeyLosses { is_unread: true, ..KeyLosses::default() },
    };
    let kinds = losses.iter().map(|loss| (loss.kind, loss.grade.label())).collect();
    KeyLosses { kinds, is_unread: false }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_cannot_be_read_is_counted() {
        let target = payload_target(&"redis-6.0".parse().unwrap()).unwrap();
        assert_eq!(key_losses(&target, &Dumped::Plain), KeyLosses::default());
        for value in [Dumped::TooLarge, Dumped::Value(b"damaged".to_vec())] {
            assert!(key_losses(&target, &value).is_unread);
        }
    }

    #[test]
    fn a_long_key_is_shown_as_a_loss_names_it() {
        let loss = Loss {
            kind: "hash-field-ttl",
            grade: Grade::Data,
            what: String::new(),
            key: Some(vec![b'k'; Loss::KEY_BYTES_MAX]),
            db: 0,
        };
        assert_eq!(Some(shown(&[b'k'; 1000])), loss.key_text());
    }
}
