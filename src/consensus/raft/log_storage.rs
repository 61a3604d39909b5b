//! A member's persistent Raft state, stored in a single file: its log, its vote and the latest snapshot.

use std::{
    fmt::Debug,
    fs::{self, OpenOptions},
    io,
    ops::{Bound, RangeBounds},
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

use openraft::{
    AnyError, LogState, OptionalSend, RaftLogReader, StorageError, StorageIOError,
    storage::{LogFlushed, RaftLogStorage},
};
use parking_lot::RwLock;
use redb::{Database, DatabaseError, Durability, ReadableDatabase, ReadableTable, TableDefinition};
use segue_core::PeerName;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::{Instant, sleep, timeout_at};

use super::types::{Entry, Id, LogId, SnapshotMeta, Types, Vote};

/// Name of the database file in the mesh directory.
const FILE: &str = "mesh.redb";
/// How long startup waits for the previous process to close the database before failing.
const OPEN_TIME_MAX: Duration = Duration::from_secs(20);
/// Delay between attempts to open the database file.
const OPEN_RETRY: Duration = Duration::from_millis(100);
/// Size of the database's page cache. The log and the state are small, so redb's default of 1 GiB is unnecessary.
const CACHE_BYTES_MAX: usize = 4 << 20;
/// Maximum total size of the entries that are read and sent in one batch. A larger entry is sent on its own. Either way, the
/// request stays below [`BODY_BYTES_MAX`](super::messages::BODY_BYTES_MAX).
const READ_BYTES_MAX: usize = 256 << 10;

/// Log entries by index, as JSON.
const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
/// Table of individual values such as the vote and the snapshot, stored as JSON.
const VALUES: TableDefinition<&str, &[u8]> = TableDefinition::new("kept");

const NODE: &str = "node";
const VOTE: &str = "vote";
const COMMITTED: &str = "committed";
const PURGED: &str = "purged";
const SNAPSHOT_META: &str = "snapshot-meta";
const SNAPSHOT: &str = "snapshot";
const LACKS_ENTRIES: &str = "lacks-entries";

/// Why the mesh's database file can't be used.
#[derive(Debug, thiserror::Error)]
pub enum LogStorageError {
    #[error("{0:?}: {1}")]
    File(PathBuf, io::Error),
    #[error(
        "{0:?} is in use by another process, which did not close it within {OPEN_TIME_MAX:?}; stop that process"
    )]
    InUse(PathBuf),
    #[error("{0:?} is the log of node \"{1}\", and this is \"{2}\": give each node a state.dir of its own")]
    OtherNode(PathBuf, PeerName, PeerName),
    #[error(
        "{0:?} is damaged ({1}): stop this sidecar, move the file away, and start it again while the others run: it receives \
         everything from them"
    )]
    Damaged(PathBuf, String),
    #[error("the mesh's file in state.dir: {0}")]
    Redb(Box<redb::Error>),
    #[error("the mesh's file in state.dir contains a value that can't be read: {0}")]
    Json(#[from] serde_json::Error),
    /// The state was written by a newer Segue release. The message explains how to fix this.
    #[error("{0}")]
    Unreadable(String),
    #[error("the mesh's file is closed")]
    Closed,
    #[error("the mesh's file in state.dir has an invalid content")]
    Panicked,
}

impl LogStorageError {
    /// Adds the file's path to the error, and recovery advice if the file is corrupt.
    fn in_file(self, path: &Path) -> Self {
        match self {
            Self::Redb(error) => match *error {
                // An earlier operation has failed, and has told the reason.
                redb::Error::PreviousIo | redb::Error::DatabaseClosed => Self::Redb(error),
                redb::Error::Io(error)
                    if !matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) =>
                {
                    Self::File(path.to_owned(), error)
                }
                error => Self::Damaged(path.to_owned(), error.to_string()),
            },
            Self::Json(error) => Self::Damaged(path.to_owned(), error.to_string()),
            Self::Panicked => Self::Damaged(path.to_owned(), "its content is invalid".to_owned()),
            error => error,
        }
    }
}

/// Implements `From` for redb's error types, since each step of a transaction has its own.
macro_rules! from_redb {
    ($($error:ident),*) => {$(
        impl From<redb::$error> for LogStorageError {
            fn from(error: redb::$error) -> Self {
                Self::Redb(Box::new(error.into()))
            }
        }
    )*};
}

from_redb!(CommitError, DatabaseError, SetDurabilityError, StorageError, TableError, TransactionError);

/// A handle to the open database file, shared between clones.
#[derive(Clone, Debug)]
pub struct LogStorage {
    path: Arc<PathBuf>,
    database: Arc<RwLock<Option<Database>>>,
    failure: Arc<OnceLock<String>>,
}

impl LogStorage {
    /// Opens or creates the database file, waiting for a previous process to close it if necessary.
    ///
    /// # Errors
    /// The directory or the file can't be used, or belongs to another node.
    pub async fn open(directory: &Path, node: Id) -> Result<Self, LogStorageError> {
        let deadline = Instant::now().checked_add(OPEN_TIME_MAX);
        let path = Arc::new(directory.join(FILE));
        loop {
            let directory = directory.to_owned();
            let opened = blocking(move || open(&directory, node)).await;
            match opened {
                Err(LogStorageError::InUse(_))
                    if deadline.is_some_and(|deadline| Instant::now() < deadline) =>
                {
                    sleep(OPEN_RETRY).await;
                }
                opened => {
                    let opened = opened.map_err(|error| error.in_file(&path))?;
                    let database = Arc::new(RwLock::new(Some(opened)));
                    return Ok(Self { path, database, failure: Arc::default() });
                }
            }
        }
    }

    /// Returns the first storage failure, if any. After a failure, this member no longer participates in the mesh.
    pub fn failure(&self) -> Option<String> {
        self.failure.get().cloned()
    }

    /// Records why this member can't continue, unless an earlier failure is recorded.
    pub fn record_failure(&self, message: &str) {
        self.failure.get_or_init(|| message.to_owned());
    }

    /// Closes the database once in-flight operations have finished. Any later operation fails.
    pub async fn close(&self) {
        let database = self.database.clone();
        let closed = tokio::task::spawn_blocking(move || {
            database.write().take();
        });
        // After a timeout, the file is closed at the latest when the runtime ends.
        let _closed = timeout_at(Instant::now() + OPEN_TIME_MAX, closed).await;
    }

    /// Converts a JSON parse error into an error that reports the file as corrupt.
    pub fn damaged(&self, error: &serde_json::Error) -> LogStorageError {
        LogStorageError::Damaged((*self.path).clone(), error.to_string())
    }

    /// Returns the newest snapshot: its metadata, and the state as JSON.
    pub async fn snapshot(&self) -> Result<Option<(SnapshotMeta, Vec<u8>)>, LogStorageError> {
        self.with_database(|database| {
            let values = database.begin_read()?.open_table(VALUES)?;
            let Some(meta) = values.get(SNAPSHOT_META)? else { return Ok(None) };
            let data = values.get(SNAPSHOT)?.map(|data| data.value().to_vec());
            Ok(Some((serde_json::from_slice(meta.value())?, data.unwrap_or_default())))
        })
        .await
    }

    pub async fn save_snapshot(&self, meta: SnapshotMeta, data: Vec<u8>) -> Result<(), LogStorageError> {
        self.with_database(move |database| {
            let write = database.begin_write()?;
            {
                let mut values = write.open_table(VALUES)?;
                values.insert(SNAPSHOT_META, &*serde_json::to_vec(&meta)?)?;
                values.insert(SNAPSHOT, &*data)?;
            }
            Ok(write.commit()?)
        })
        .await
    }

    /// Returns whether this member has yet to catch up with the entries committed before it joined.
    pub async fn lacks_entries(&self) -> Result<bool, LogStorageError> {
        Ok(self.get(LACKS_ENTRIES).await?.unwrap_or_default())
    }

    pub async fn set_lacks_entries(&self, lacks_entries: bool) -> Result<(), LogStorageError> {
        self.put(LACKS_ENTRIES, &lacks_entries, Durability::Immediate).await
    }

    async fn put<T: Serialize>(
        &self,
        key: &'static str,
        value: &T,
        durability: Durability,
    ) -> Result<(), LogStorageError> {
        let value = serde_json::to_vec(value)?;
        self.with_database(move |database| {
            let mut write = database.begin_write()?;
            write.set_durability(durability)?;
            write.open_table(VALUES)?.insert(key, &*value)?;
            Ok(write.commit()?)
        })
        .await
    }

    async fn get<T: DeserializeOwned + Send + 'static>(
        &self,
        key: &'static str,
    ) -> Result<Option<T>, LogStorageError> {
        self.with_database(move |database| read_value(database, key)).await
    }

    async fn read(
        &self,
        range: (Bound<u64>, Bound<u64>),
        bytes_max: usize,
    ) -> Result<Vec<Entry>, LogStorageError> {
        self.with_database(move |database| {
            let log = database.begin_read()?.open_table(LOG)?;
            let mut entries = Vec::new();
            let mut bytes: usize = 0;
            for found in log.range(range)? {
                let (_, entry) = found?;
                bytes = bytes.saturating_add(entry.value().len());
                if bytes > bytes_max && !entries.is_empty() {
                    break;
                }
                entries.push(serde_json::from_slice(entry.value())?);
            }
            Ok(entries)
        })
        .await
    }

    async fn remove(
        &self,
        range: impl RangeBounds<u64> + Send + 'static,
        purged: Option<LogId>,
    ) -> Result<(), LogStorageError> {
        self.with_database(move |database| {
            let write = database.begin_write()?;
            {
                write.open_table(LOG)?.retain_in(range, |_, _| false)?;
                if let Some(purged) = purged {
                    write.open_table(VALUES)?.insert(PURGED, &*serde_json::to_vec(&purged)?)?;
                }
            }
            Ok(write.commit()?)
        })
        .await
    }

    /// Runs a database operation on the blocking thread pool, because the disk may be slow.
    async fn with_database<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Database) -> Result<T, LogStorageError> + Send + 'static,
    ) -> Result<T, LogStorageError> {
        let database = self.database.clone();
        let result = blocking(move || {
            let database = database.read();
            work(database.as_ref().ok_or(LogStorageError::Closed)?)
        })
        .await;
        let result = result.map_err(|error| error.in_file(&self.path));
        if let Err(error) = &result
            && !matches!(error, LogStorageError::Closed)
        {
            self.record_failure(&error.to_string());
        }
        result
    }
}

impl RaftLogReader<Types> for LogStorage {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry>, StorageError<Id>> {
        let range = (range.start_bound().cloned(), range.end_bound().cloned());
        self.read(range, usize::MAX).await.map_err(read_error)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, StorageError<Id>> {
        let range = (Bound::Included(start), Bound::Excluded(end));
        self.read(range, READ_BYTES_MAX).await.map_err(read_error)
    }
}

impl RaftLogStorage<Types> for LogStorage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, StorageError<Id>> {
        let state = self.with_database(|database| {
            let purged: Option<LogId> = read_value(database, PURGED)?;
            let log = database.begin_read()?.open_table(LOG)?;
            let last = match log.last()? {
                Some((_, entry)) => Some(serde_json::from_slice::<Entry>(entry.value())?.log_id),
                None => purged,
            };
            Ok(LogState { last_purged_log_id: purged, last_log_id: last })
        });
        state.await.map_err(read_error)
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError<Id>> {
        let result = self.put(VOTE, vote, Durability::Immediate).await;
        result.map_err(|error| StorageIOError::write_vote(AnyError::new(&error)).into())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError<Id>> {
        let vote = self.get(VOTE).await;
        vote.map_err(|error| StorageIOError::read_vote(AnyError::new(&error)).into())
    }

    /// Saves the commit index. It is flushed to disk only with the next entry. If it is lost in a crash, the restarted member
    /// waits for the leader to send it again.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError<Id>> {
        self.put(COMMITTED, &committed, Durability::None).await.map_err(write_error)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError<Id>> {
        self.get(COMMITTED).await.map(Option::flatten).map_err(read_error)
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<Types>) -> Result<(), StorageError<Id>>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let append = self.with_database(move |database| {
            let write = database.begin_write()?;
            {
                let mut log = write.open_table(LOG)?;
                for entry in &entries {
                    log.insert(entry.log_id.index, &*serde_json::to_vec(entry)?)?;
                }
            }
            Ok(write.commit()?)
        });
        let result = append.await;
        callback
            .log_io_completed(result.as_ref().copied().map_err(|error| io::Error::other(error.to_string())));
        result.map_err(write_error)
    }

    async fn truncate(&mut self, since: LogId) -> Result<(), StorageError<Id>> {
        self.remove(since.index.., None).await.map_err(write_error)
    }

    async fn purge(&mut self, to: LogId) -> Result<(), StorageError<Id>> {
        self.remove(..=to.index, Some(to)).await.map_err(write_error)
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, LogStorageError> + Send + 'static,
) -> Result<T, LogStorageError> {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| {
        // The library panics at some damages. Otherwise the runtime has ended.
        Err(if error.is_panic() { LogStorageError::Panicked } else { LogStorageError::Closed })
    })
}

fn open(directory: &Path, node: Id) -> Result<Database, LogStorageError> {
    let path = directory.join(FILE);
    let unusable = |error| LogStorageError::File(path.clone(), error);
    fs::create_dir_all(directory).map_err(unusable)?;
    let mut options = OpenOptions::new();
    let file = options.read(true).write(true).create(true).truncate(false).open(&path).map_err(unusable)?;
    let create = |file| Database::builder().set_cache_size(CACHE_BYTES_MAX).create_with_backend(file);
    let database = redb::backends::FileBackend::new(file).and_then(create);
    let mut database = database.map_err(|error| match error {
        DatabaseError::DatabaseAlreadyOpen => LogStorageError::InUse(path.clone()),
        error => error.into(),
    })?;
    // Reads don't compare checksums, so that damages could change what was agreed.
    let is_intact = database.check_integrity()?;
    let write = database.begin_write()?;
    {
        write.open_table(LOG)?;
        let mut values = write.open_table(VALUES)?;
        if !is_intact {
            tracing::warn!(
                ?path,
                "the end of the mesh's file was damaged; this member counts as incomplete until it has received everything again"
            );
            values.insert(LACKS_ENTRIES, &*serde_json::to_vec(&true)?)?;
        }
    }
    write.commit()?;
    let owner: Option<Id> = read_value(&database, NODE)?;
    match owner {
        Some(owner) if owner != node => Err(LogStorageError::OtherNode(path, owner.name(), node.name())),
        Some(_) => Ok(database),
        None => {
            let write = database.begin_write()?;
            write.open_table(VALUES)?.insert(NODE, &*serde_json::to_vec(&node)?)?;
            write.commit()?;
            Ok(database)
        }
    }
}

fn read_value<T: DeserializeOwned>(database: &Database, key: &str) -> Result<Option<T>, LogStorageError> {
    let values = database.begin_read()?.open_table(VALUES)?;
    let value = values.get(key)?.map(|value| serde_json::from_slice(value.value()));
    Ok(value.transpose()?)
}

pub fn read_error(error: LogStorageError) -> StorageError<Id> {
    StorageIOError::read(AnyError::new(&error)).into()
}

pub fn write_error(error: LogStorageError) -> StorageError<Id> {
    StorageIOError::write(AnyError::new(&error)).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_counts_as_complete_after_a_stop_and_after_a_crash() {
        let (directory, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let node = Id::new("n1").unwrap();
        for _ in 0..3 {
            let storage = LogStorage::open(directory.path(), node).await.unwrap();
            assert!(!storage.lacks_entries().await.unwrap());
            storage.save_snapshot(SnapshotMeta::default(), b"{}".to_vec()).await.unwrap();
            storage.put(COMMITTED, &Option::<LogId>::None, Durability::None).await.unwrap();
            fs::copy(directory.path().join(FILE), copy.path().join(FILE)).unwrap();
            storage.close().await;
            let crashed = LogStorage::open(copy.path(), node).await.unwrap();
            assert!(!crashed.lacks_entries().await.unwrap());
            crashed.close().await;
        }
    }

    #[tokio::test]
    async fn damage_behind_the_head_is_named_with_its_remedy() {
        const TEXT: &[u8] = b"what was agreed";
        let directory = tempfile::tempdir().unwrap();
        let node = Id::new("n1").unwrap();
        let storage = LogStorage::open(directory.path(), node).await.unwrap();
        for vote in 0..3 {
            storage.save_snapshot(SnapshotMeta::default(), TEXT.repeat(10_000)).await.unwrap();
            storage.put(VOTE, &vote, Durability::Immediate).await.unwrap();
        }
        storage.close().await;
        let file = directory.path().join(FILE);
        let mut content = fs::read(&file).unwrap();
        for at in 4096..content.len() - TEXT.len() {
            if content[at..].starts_with(TEXT) {
                content[at] = b'W';
            }
        }
        fs::write(&file, content).unwrap();
        let error = LogStorage::open(directory.path(), node).await.unwrap_err().to_string();
        assert!(error.contains("mesh.redb") && error.contains("move the file away"), "{error}");
    }
}
