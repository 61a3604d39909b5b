//! The part of the driver that deals with a server once it has failed.

use std::{
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use segue_api::data::LogMark;
use segue_store::{
    cause::DriverError,
    failure::{
        AlignMode, Alignment, FailureControl, FileClues, KeepScope, LastKnown, MemoryLimit, Presence,
        StoredData,
    },
    upkeep::Settings,
};

use crate::{
    checks::{Data, Seen},
    disk::ConfigWriter,
    server::Role,
    world::{EPOCH, Handle, Ms, World},
};

/// What a server's files held when they were last written, and the host's time of day then.
#[derive(Clone, Copy, Debug)]
pub struct FileTimes {
    appended: (Data, Ms),
    saved: (Data, Ms),
}

impl FileTimes {
    pub const NEW: Self = Self { appended: (Data::EMPTY, EPOCH), saved: (Data::EMPTY, EPOCH) };
}

impl World {
    pub fn stamp_files(&mut self) {
        for node in 0..self.servers.len() {
            let time_of_day = self.time_of_day(node);
            let server = &mut self.servers[node];
            let FileTimes { appended, saved } = &mut server.file_times;
            for (stamp, data) in [(appended, server.data), (saved, server.saved.0)] {
                if stamp.0 != data {
                    *stamp = (data, time_of_day);
                }
            }
            if server.is_linked {
                server.linked_at = Some(self.now);
            }
        }
    }

    /// Lets a sidecar remember what its own server reports.
    pub fn remember(&mut self, at: usize) {
        let server = &self.servers[at];
        self.sidecars[at].last_run = Some(server.run);
        self.sidecars[at].last_known = Some(LastKnown {
            keys: server.data.offset,
            expiring_keys: 0,
            used_bytes: 0,
            has_current_log: self.setup.is_durable,
            memory_limit: None,
            first_limit: None,
            seen_at: None,
            file_signs: [0; 3],
            is_log_off: !self.setup.is_durable,
            log_bytes: 0,
            // A simulated log has no size, and never lacks a write.
            log_marks: vec![LogMark { offset: u64::MAX, logged_bytes: 0 }],
            written_until: server.data.offset,
            unsaved_changes: server.data.offset.saturating_sub(server.saved.0.offset),
            fails_to_save: !self.can_save(at),
            fails_to_append: false,
            fails_to_rewrite: false,
            unlinked_for: server.linked_at.map(|linked_at| Duration::from_millis(self.now - linked_at)),
        });
    }
}

#[async_trait]
impl FailureControl for Handle {
    async fn presence(&self) -> Presence {
        match self.read(self.node, |_| ()).await {
            Ok(()) => Presence::Answers,
            Err(_) if self.lock().servers[self.node].is_running => Presence::Hangs,
            Err(_) => Presence::Gone,
        }
    }

    fn last_known(&self) -> Option<LastKnown> {
        self.lock().sidecars[self.node].last_known.clone()
    }

    async fn examine_files(&self, _: FileClues) -> Result<StoredData, DriverError> {
        let mut world = self.lock();
        world.stamp_files();
        let server = &world.servers[self.node];
        let (data, at) =
            if world.setup.is_durable { server.file_times.appended } else { server.file_times.saved };
        let at = SystemTime::UNIX_EPOCH + Duration::from_millis(at);
        Ok(match data {
            Data::EMPTY => StoredData::Nothing,
            _ if world.setup.is_durable => StoredData::Log {
                appended_at: at,
                bytes: 0,
                has_later_snapshot: false,
                has_final_save: false,
            },
            _ => StoredData::Snapshot {
                saved_at: at,
                modified_at: at,
                position: Some((crate::server::label(server.saved.1), data.offset)),
            },
        })
    }

    async fn keep_newer_files(&self, _: FileClues, scope: KeepScope) -> Result<Option<PathBuf>, DriverError> {
        // Every log of the model can be converted.
        if scope == KeepScope::ReplacedLog {
            return Ok(None);
        }
        let mut world = self.lock();
        let data = world.data_on_disk(self.node);
        world.servers[self.node].kept_files.push(data);
        world.seen.insert(Seen::FilesKept);
        Ok(Some("kept".into()))
    }

    async fn save(&self) -> Result<(), DriverError> {
        let save = |world: &mut World| {
            if !world.can_save(self.node) {
                return Err(DriverError::Failed("the server can't save".to_owned()));
            }
            world.servers[self.node].save();
            Ok(())
        };
        self.read(self.node, save).await?
    }

    async fn kill(&self) -> Result<(), DriverError> {
        self.lock().kill(self.node);
        Ok(())
    }

    async fn config_file(&self) -> Option<PathBuf> {
        (self.lock().setup.config_writer == ConfigWriter::Sidecar).then(|| "redis.conf".into())
    }

    async fn depose(&self, _: &Path, _: &Settings) -> Result<(), DriverError> {
        self.lock().save_role(self.node, Role::Parked);
        Ok(())
    }

    fn align_config(&self, _: AlignMode, _: &FileClues, _: Option<&MemoryLimit>) -> Alignment {
        Alignment::default()
    }

    async fn bar_promotion(&self) -> Result<(), DriverError> {
        self.read(self.node, |world| world.servers[self.node].is_barred = true).await
    }

    fn expect_bar(&self, _: &Settings) -> Result<bool, DriverError> {
        unreachable!("the simulated nodes have hooks")
    }

    async fn allow_promotion(&self) -> Result<(), DriverError> {
        if !self.lock().servers[self.node].is_barred {
            return Ok(());
        }
        self.read(self.node, |world| world.servers[self.node].is_barred = false).await
    }
}
