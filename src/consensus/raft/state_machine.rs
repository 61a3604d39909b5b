//! A Raft member's replicated state and its snapshots.

use std::{io::Cursor, sync::Arc};

use openraft::{
    AnyError, EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot, StorageError, StorageIOError,
    storage::RaftStateMachine,
};
use serde_json::error::Category;
use tokio::sync::watch;

use super::{
    super::{StateMachine, unreadable},
    log_storage::{LogStorage, LogStorageError, read_error, write_error},
    types::{Entry, Id, LogId, SnapshotMeta, StoredMembership, Types},
};

/// The state after the last applied entry of the log.
pub struct AppliedState<M> {
    storage: LogStorage,
    state: watch::Sender<Arc<M>>,
    position: watch::Sender<Option<LogId>>,
    membership: StoredMembership,
}

/// A snapshot builder, holding the state as of the moment the snapshot was requested.
pub struct Builder<M> {
    storage: LogStorage,
    state: Arc<M>,
    last: Option<LogId>,
    membership: StoredMembership,
}

impl<M: StateMachine> AppliedState<M> {
    /// Loads the state from the latest snapshot. Raft then replays any later entries from the log.
    ///
    /// # Errors
    /// Fails if the snapshot can't be read.
    pub async fn load(storage: LogStorage) -> Result<Self, LogStorageError> {
        let (state, last, membership) = match storage.snapshot().await? {
            Some((meta, data)) => {
                let state = read_state(&data, |error| storage.damaged(error))?;
                (state, meta.last_log_id, meta.last_membership)
            }
            None => Default::default(),
        };
        let state = watch::Sender::new(Arc::new(state));
        let position = watch::Sender::new(last);
        Ok(Self { storage, state, position, membership })
    }

    pub fn state(&self) -> watch::Receiver<Arc<M>> {
        self.state.subscribe()
    }

    /// Returns a receiver for the ID of the last applied entry.
    pub fn position(&self) -> watch::Receiver<Option<LogId>> {
        self.position.subscribe()
    }

    /// Applies one entry and returns the state machine's response as JSON. Raft's internal entries produce an empty response.
    fn apply_one(&mut self, entry: Entry, state: &mut Arc<M>) -> Result<String, serde_json::Error> {
        match entry.payload {
            EntryPayload::Blank => Ok(String::new()),
            EntryPayload::Normal(text) => {
                let entry = serde_json::from_str(&text)?;
                let response = Arc::make_mut(state).apply(entry);
                serde_json::to_string(&response)
            }
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
                Ok(String::new())
            }
        }
    }
}

/// Parses the state from a snapshot. If the snapshot is not valid JSON, `damaged` builds the error.
fn read_state<M: StateMachine>(
    snapshot: &[u8],
    damaged: impl FnOnce(&serde_json::Error) -> LogStorageError,
) -> Result<M, LogStorageError> {
    serde_json::from_slice(snapshot).map_err(|error| match error.classify() {
        Category::Data => {
            LogStorageError::Unreadable(unreadable("the agreed state in the mesh's snapshot", &error))
        }
        Category::Syntax | Category::Eof | Category::Io => damaged(&error),
    })
}

fn received_damaged(error: &serde_json::Error) -> LogStorageError {
    LogStorageError::Unreadable(format!(
        "the snapshot of the mesh's leader is damaged: {error}; restart the leader's sidecar, which then reports the remedy"
    ))
}

impl<M: StateMachine> RaftStateMachine<Types> for AppliedState<M> {
    type SnapshotBuilder = Builder<M>;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), StorageError<Id>> {
        Ok((*self.position.borrow(), self.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<String>, StorageError<Id>>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let before = self.state.borrow().clone();
        let mut state = before.clone();
        let mut last = None;
        let mut responses = Vec::new();
        for entry in entries {
            let id = entry.log_id;
            let response = self.apply_one(entry, &mut state).map_err(|error| {
                let message = unreadable(format_args!("entry {} of the mesh's log", id.index), &error);
                self.storage.record_failure(&message);
                StorageIOError::apply(id, AnyError::error(message))
            });
            responses.push(response?);
            last = Some(id);
        }
        if !Arc::ptr_eq(&before, &state) {
            self.state.send_replace(state);
        }
        if last.is_some() {
            self.position.send_replace(last);
        }
        Ok(responses)
    }

    async fn get_snapshot_builder(&mut self) -> Builder<M> {
        Builder {
            storage: self.storage.clone(),
            state: self.state.borrow().clone(),
            last: *self.position.borrow(),
            membership: self.membership.clone(),
        }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, StorageError<Id>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), StorageError<Id>> {
        let data = snapshot.into_inner();
        let state = read_state(&data, received_damaged).map_err(|error| {
            self.storage.record_failure(&error.to_string());
            read_error(error)
        })?;
        self.storage.save_snapshot(meta.clone(), data).await.map_err(write_error)?;
        self.membership = meta.last_membership.clone();
        self.state.send_replace(Arc::new(state));
        self.position.send_replace(meta.last_log_id);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<Types>>, StorageError<Id>> {
        let snapshot = self.storage.snapshot().await.map_err(read_error)?;
        Ok(snapshot.map(|(meta, data)| Snapshot { meta, snapshot: Box::new(Cursor::new(data)) }))
    }
}

impl<M: StateMachine> RaftSnapshotBuilder<Types> for Builder<M> {
    async fn build_snapshot(&mut self) -> Result<Snapshot<Types>, StorageError<Id>> {
        let data = serde_json::to_vec(&*self.state).map_err(|error| write_error(error.into()))?;
        let meta = SnapshotMeta {
            last_log_id: self.last,
            last_membership: self.membership.clone(),
            snapshot_id: self.last.map(|last| last.to_string()).unwrap_or_default(),
        };
        self.storage.save_snapshot(meta.clone(), data.clone()).await.map_err(write_error)?;
        Ok(Snapshot { meta, snapshot: Box::new(Cursor::new(data)) })
    }
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::*;

    /// A test state machine whose only entry type is `old`.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    struct Count(u64);

    #[derive(Clone, Debug, Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case")]
    enum CountEntry {
        Old,
    }

    impl StateMachine for Count {
        type Entry = CountEntry;
        type Response = u64;

        fn apply(&mut self, CountEntry::Old: CountEntry) -> u64 {
            self.0 += 1;
            self.0
        }
    }

    fn entry(index: u64, json: &str) -> Entry {
        let log_id = openraft::testing::log_id(1, Id::default(), index);
        Entry { log_id, payload: EntryPayload::Normal(json.to_owned()) }
    }

    #[tokio::test]
    async fn an_entry_of_a_newer_segue_is_reported_with_the_remedy() {
        let directory = tempfile::tempdir().unwrap();
        let storage = LogStorage::open(directory.path(), Id::new("n1").unwrap()).await.unwrap();
        let mut applied = AppliedState::<Count>::load(storage.clone()).await.unwrap();
        assert_eq!(applied.apply([entry(1, "\"old\"")]).await.unwrap(), ["1"]);
        assert_eq!(storage.failure(), None);
        applied.apply([entry(2, "\"new\"")]).await.unwrap_err();
        let reason = storage.failure().unwrap();
        assert!(
            reason.starts_with("cannot read entry 2 of the mesh's log: unknown variant `new`"),
            "{reason}"
        );
        assert!(
            reason.ends_with(
                "a newer Segue probably wrote it: install the release that the other sidecars run"
            )
        );
        assert_eq!(applied.state().borrow().0, 1);
    }

    #[tokio::test]
    async fn a_snapshot_of_a_newer_segue_is_reported_with_the_remedy() {
        let directory = tempfile::tempdir().unwrap();
        let storage = LogStorage::open(directory.path(), Id::new("n1").unwrap()).await.unwrap();
        let mut applied = AppliedState::<Count>::load(storage.clone()).await.unwrap();
        let snapshot = b"{\"format\":99}".to_vec();
        let received = Box::new(Cursor::new(snapshot.clone()));
        applied.install_snapshot(&SnapshotMeta::default(), received).await.unwrap_err();
        let reason = storage.failure().unwrap();
        assert!(reason.contains("snapshot") && reason.contains("a newer Segue"), "{reason}");

        storage.save_snapshot(SnapshotMeta::default(), snapshot).await.unwrap();
        let error = AppliedState::<Count>::load(storage.clone()).await.err().unwrap();
        assert_eq!(error.to_string(), reason);

        storage.save_snapshot(SnapshotMeta::default(), b"\0\0".to_vec()).await.unwrap();
        let error = AppliedState::<Count>::load(storage).await.err().unwrap().to_string();
        assert!(error.contains("mesh.redb") && error.contains("move the file away"), "{error}");
    }
}
