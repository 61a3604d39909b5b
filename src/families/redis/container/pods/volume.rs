//! Predicts whether the next pod's `prepare` could convert a server's files.

use segue_store::finding::Finding;

use super::in_pod::{Files, Report, Role, State};
use crate::{originals::Room, prepare::judgement::Prospect};

/// What a snapshot has shown about the data that a master and its replicas share.
#[derive(Clone, Copy, Default)]
pub(super) struct Data {
    snapshot_bytes: u64,
    pub has_losses: bool,
}

impl Data {
    /// Adds what a server's own report shows.
    pub fn with(self, report: &Report) -> Self {
        let losses = [&report.losses_in_memory, &report.losses_in_log, &report.losses_in_snapshot];
        Self {
            snapshot_bytes: report.snapshot_bytes.unwrap_or(self.snapshot_bytes),
            has_losses: self.has_losses || losses.iter().any(|losses| !losses.is_empty()),
        }
    }
}

/// Judges the files as they will be once the server has stopped, and has saved if it has save points.
pub(super) fn refusal(files: &Files, state: &State, data: Data) -> Option<Finding> {
    let room = files.room.map(|room| match files.saved_bytes {
        Some(saved_bytes) => Room {
            free_bytes: room.free_bytes.saturating_add(saved_bytes).saturating_sub(data.snapshot_bytes),
            data_bytes: if files.appends {
                room.data_bytes.max(data.snapshot_bytes)
            } else {
                data.snapshot_bytes
            },
            ..room
        },
        None => room,
    });
    let bytes = room.map_or(0, |room| room.data_bytes);
    let writes_files = files.appends || files.saved_bytes.is_some() || state.role == Role::Replica;
    let prospect = Prospect {
        pinned: files.pinned.clone(),
        room,
        source_bytes: bytes,
        converted_bytes: bytes,
        saves_beside_original: data.has_losses && writes_files,
    };
    prospect.refusal()
}
