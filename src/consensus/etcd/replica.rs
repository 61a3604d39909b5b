//! The local copy of the agreed state, built either from the full state in etcd or from a snapshot and the log that follows it.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use segue_core::PeerName;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::sync::watch;

use super::{
    keys::{Key, Keys},
    messages::{Event, EventKind, KeyValue},
};
use crate::{ProposeError, StateMachine, unreadable};

/// Value of the `state` key while the state is stored as a log. A sidecar without log support can't parse this marker, and
/// therefore makes no changes.
pub(super) const LOG_MARK: &str = r#""kept as a snapshot and a log""#;
/// Approximate per-key overhead in an etcd response, excluding the value.
const KEY_OVERHEAD_BYTES: u64 = 200;

pub(super) struct Replica<M: StateMachine> {
    own: PeerName,
    keys: Keys,
    known: Mutex<VersionedState<M>>,
    state: watch::Sender<Arc<M>>,
    /// Log position of this sidecar's most recently applied entry, and the state machine's response to it.
    response: watch::Sender<Option<(i64, M::Response)>>,
}

/// The agreed state, together with its stored form and revisions in etcd.
#[derive(Clone, Default)]
pub(super) struct VersionedState<M> {
    pub state: Arc<M>,
    /// The raw value of the `state` key, or empty if the key does not exist.
    pub stored: Bytes,
    /// Revision at which the `state` key was last modified, or 0 if it does not exist.
    pub mod_revision: i64,
    /// The etcd revision as of which the state is current. Responses from older revisions are ignored.
    pub revision: i64,
    /// Position up to which the log has been applied. An entry's position is the revision at which it was proposed.
    pub position: i64,
    /// Size of all batches that this process has applied.
    pub log_bytes: u64,
}

/// The value of the `snapshot` key in etcd, which identifies the current snapshot of the agreed state.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct SnapshotHead {
    /// The snapshot's ID, which appears in the keys of its parts.
    pub id: i64,
    /// The last log position included in the snapshot.
    pub position: i64,
}

/// A stored state that this sidecar can't read, and therefore must not overwrite.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Unreadable(String);

impl From<Unreadable> for ProposeError {
    fn from(unreadable: Unreadable) -> Self {
        Self::Failed(unreadable.0)
    }
}

impl<M> VersionedState<M> {
    pub fn has_log(&self) -> bool {
        self.stored == LOG_MARK
    }
}

impl<M: StateMachine> Replica<M> {
    pub fn new(own: PeerName, keys: Keys) -> Self {
        let state = watch::Sender::default();
        let response = watch::Sender::new(None);
        Self { own, keys, known: Mutex::default(), state, response }
    }

    pub fn state(&self) -> watch::Receiver<Arc<M>> {
        self.state.subscribe()
    }

    pub fn base(&self) -> VersionedState<M> {
        self.known.lock().clone()
    }

    /// Invalidates the state until it is reloaded. In the meantime, readers keep seeing the last known state and every
    /// compare-and-swap fails.
    pub fn forget(&self) {
        *self.known.lock() = VersionedState { mod_revision: -1, ..VersionedState::default() };
        self.response.send_replace(None);
    }

    /// Waits until the state meets a condition, and returns it.
    pub async fn wait_for(&self, holds: impl Fn(&VersionedState<M>) -> bool) -> VersionedState<M> {
        let mut states = self.state();
        loop {
            let base = self.base();
            // The sender is in this value, so it is there.
            if holds(&base) || states.changed().await.is_err() {
                return base;
            }
        }
    }

    /// Waits until this sidecar's entry at log position `position` is applied, and returns the response. Never completes if the
    /// entry arrives as part of a snapshot.
    pub async fn response(&self, position: i64) -> Option<M::Response> {
        let mut responses = self.response.subscribe();
        let found = responses.wait_for(|last| last.as_ref().is_some_and(|(at, _)| *at == position)).await;
        let (_, response) = found.ok()?.clone()?;
        // The caller must find its entry in the state, which is published before the lock is released.
        drop(self.known.lock());
        Some(response)
    }

    /// Records the state and the raw value that were written to the `state` key at `revision`, unless a newer revision is already
    /// known.
    pub fn commit(&self, revision: i64, state: M, stored: Bytes) {
        let mut known = self.known.lock();
        if revision > known.revision {
            self.replace(&mut known, revision, state, stored);
            known.revision = revision;
        }
    }

    /// Loads the state from the keys in the [`Keys::agreed`] range, as read at `revision` and sorted by key.
    pub fn load(&self, revision: i64, all: &[KeyValue]) -> Result<(), Unreadable> {
        let mut known = self.known.lock();
        if revision < known.revision {
            return Ok(());
        }
        match all.iter().find(|kv| self.keys.key(&kv.key) == Some(Key::State)) {
            Some(mark) if mark.value.0 == LOG_MARK => self.load_log(&mut known, mark, all)?,
            Some(kv) if kv.mod_revision.0 != known.mod_revision => {
                self.replace(&mut known, kv.mod_revision.0, read(kv, &kv.value.0)?, kv.value.0.clone());
            }
            None if known.mod_revision != 0 => {
                tracing::error!(
                    key = self.keys.state_name(),
                    "the agreed state was deleted from etcd; starting with an empty one"
                );
                self.replace(&mut known, 0, M::default(), Bytes::new());
            }
            _ => {}
        }
        known.revision = revision;
        Ok(())
    }

    /// Applies a watch event from the [`Keys::changes`] range. Returns false if the state was converted to a log, in which case
    /// the caller must reload it.
    pub fn apply_event(&self, Event { kind, kv }: Event) -> Result<bool, Unreadable> {
        let revision = kv.mod_revision.0;
        match (self.keys.key(&kv.key), kind) {
            (Some(Key::State), EventKind::Put) if kv.value.0 == LOG_MARK => return Ok(false),
            (Some(Key::State), EventKind::Put) => self.load(revision, &[kv])?,
            (Some(Key::State), EventKind::Delete) => self.load(revision, &[])?,
            (Some(Key::Batch(position)), EventKind::Put) => {
                let mut known = self.known.lock();
                if known.has_log() && self.apply_batch(&mut known, position, &kv)? {
                    self.state.send_replace(known.state.clone());
                }
            }
            _ => {}
        }
        Ok(true)
    }

    fn load_log(
        &self,
        known: &mut VersionedState<M>,
        mark: &KeyValue,
        all: &[KeyValue],
    ) -> Result<(), Unreadable> {
        let with_key = |key| all.iter().filter(move |kv| self.keys.key(&kv.key) == Some(key));
        let head_kv = with_key(Key::Snapshot).next().ok_or_else(|| self.missing_snapshot())?;
        let head: SnapshotHead = read(head_kv, &head_kv.value.0)?;
        // Readers must not see the snapshot without the batches after it.
        let parts: Vec<&[u8]> = with_key(Key::Part(head.id)).map(|kv| &*kv.value.0).collect();
        let mut loaded = VersionedState {
            state: Arc::new(read(head_kv, &parts.concat())?),
            stored: mark.value.0.clone(),
            mod_revision: mark.mod_revision.0,
            position: head.position.max(mark.mod_revision.0),
            ..*known
        };
        for kv in all {
            if let Some(Key::Batch(position)) = self.keys.key(&kv.key) {
                self.apply_batch(&mut loaded, position, kv)?;
            }
        }
        *known = loaded;
        self.state.send_replace(known.state.clone());
        Ok(())
    }

    pub fn missing_snapshot(&self) -> Unreadable {
        let key = self.keys.state_name();
        Unreadable(format!(
            "the snapshot of the agreed state was deleted from etcd: restore it, or delete {key} to start with an empty state"
        ))
    }

    /// Applies the batch that ends at `position`. Returns false if it had already been applied.
    fn apply_batch(
        &self,
        known: &mut VersionedState<M>,
        position: i64,
        kv: &KeyValue,
    ) -> Result<bool, Unreadable> {
        if position <= known.position {
            return Ok(false);
        }
        let entries: Vec<(i64, String, M::Entry)> = read(kv, &kv.value.0)?;
        let state = Arc::make_mut(&mut known.state);
        for (position, node, entry) in entries {
            let response = state.apply(entry);
            if *node == *self.own {
                self.response.send_replace(Some((position, response)));
            }
        }
        (known.position, known.revision) = (position, known.revision.max(kv.mod_revision.0));
        known.log_bytes = known.log_bytes.saturating_add(kv.value.0.len() as u64 + KEY_OVERHEAD_BYTES);
        Ok(true)
    }

    fn replace(&self, known: &mut VersionedState<M>, mod_revision: i64, state: M, stored: Bytes) {
        *known =
            VersionedState { state: Arc::new(state), stored, mod_revision, position: mod_revision, ..*known };
        self.state.send_replace(known.state.clone());
    }
}

/// Parses JSON from etcd. `kv` identifies the key and revision in the error message.
pub(super) fn read<T: DeserializeOwned>(kv: &KeyValue, json: &[u8]) -> Result<T, Unreadable> {
    serde_json::from_slice(json).map_err(|error| {
        let key = String::from_utf8_lossy(&kv.key.0);
        let revision = kv.mod_revision.0;
        Unreadable(unreadable(
            format_args!("the agreed state in etcd at {key} (revision {revision})"),
            &error,
        ))
    })
}
