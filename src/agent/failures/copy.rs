//! Describes this node's copy of the data for a revival.

use std::time::{Duration, SystemTime};

use segue_api::cause_code::CauseCode;
use segue_store::{
    control::DataPlan,
    driver::StoreStatus,
    failure::{LastKnown, Presence, StoredData},
    upkeep::Adapter,
};
use segue_upgrade::{
    rollback::{
        log_index::{LastWrite, LogIndex},
        queries::RepairQueries,
        repairs::{CopySource, DataCopy, Dating, Revival, ServerOutage},
    },
    steps::{Generation, Timestamp},
};

use super::{Round, files};
use crate::node::{EMPTY_OFFSET_MAX, change::data_plan, is_release};

/// How far a snapshot's modification time may be from the time in its header, and still confirm that.
const HEADER_DEVIATION_MAX: Duration = Duration::from_secs(1);

impl Round<'_> {
    /// Returns `None` while it isn't known whether the data is in the server or only in its files.
    pub(super) async fn describe_copy(&self, revival: &Revival) -> Option<DataCopy> {
        let name = &self.node.name;
        let own = self.node.query_status(self.driver, name).await;
        let loaded = own.as_ref().filter(|own| !own.loading);
        let copy = match loaded {
            Some(own) => self.copy_in_memory(own, revival).await?,
            _ if self.transaction.outage_of(name).is_some() => self.copy_in_files().await,
            None if own.is_none() && self.upkeep.presence().await == Presence::Gone => {
                self.copy_in_files().await
            }
            _ => return None,
        };
        let sightings = self.node.sightings.lock().clone();
        // The last poll may be from before a switchover.
        let now_ms = loaded.map(|_| self.mesh.now().0);
        let leads = loaded.is_some_and(|own| self.may_accept_writes(own));
        let led_when_last_seen = sightings.last.as_ref().is_some_and(|(_, at)| sightings.led_at == Some(*at));
        let demoted = sightings.last.as_ref().filter(|_| sightings.has_yielded);
        let known = self.upkeep.last_known();
        Some(DataCopy {
            yielded_to: demoted.and_then(|(own, _)| self.node.followed_node(own)),
            has_led_to_the_end: if loaded.is_some() { leads } else { led_when_last_seen },
            ends_with_own_term: sightings.ends_with_own_term(),
            had_log: known.as_ref().is_some_and(|known| known.has_current_log),
            keys: known.as_ref().map(|known| known.keys),
            expiring_keys: known.map(|known| known.expiring_keys).filter(|keys| *keys > 0),
            run: loaded.and_then(|own| own.run_id.clone()),
            is_original: !self.is_changed(),
            is_hung: self.transaction.outage_of(name) == Some(ServerOutage::Hung),
            seen_at_ms: now_ms.or_else(|| sightings.last.map(|(_, at)| self.agreed_ms(at))),
            silent_since_ms: sightings.absent_since.filter(|_| loaded.is_none()).map(|at| self.agreed_ms(at)),
            led_at_ms: if leads { now_ms } else { sightings.led_at.map(|at| self.agreed_ms(at)) },
            clock_offset_ms: Some(
                self.node.clock.time_of_day().0.wrapping_sub(self.mesh.now().0).cast_signed(),
            ),
            ..copy
        })
    }

    /// Returns whether the revival knows this node's files, and no server has had them since. Examining them starts the host's helper.
    pub(super) fn has_described_files(&self, revival: &Revival) -> bool {
        let name = &self.node.name;
        let is_of_files =
            |copy: &DataCopy| matches!(copy.source, CopySource::Log | CopySource::Snapshot) && !copy.is_hung;
        let absent_since_ms = self.node.sightings.lock().absent_since.map(|since| self.agreed_ms(since));
        revival.copies.get(name).is_some_and(is_of_files)
            && self.transaction.outage_of(name) == Some(ServerOutage::Down)
            && absent_since_ms.is_some_and(|since_ms| since_ms < revival.began_at_ms)
    }

    /// Returns whether a waiver or another hook has removed the obstacle that this node has reported. One that a failed step has left
    /// stays until the operator resumes.
    pub(super) fn has_cleared_obstacle(&self, revival: &Revival) -> bool {
        let was_reported = revival.copies.get(&self.node.name).is_some_and(|copy| copy.obstacle.is_some());
        was_reported && !revival.has_failed_copy && self.obstacle().is_none()
    }

    /// After a switchover's commit, the release of the new master may arrive without being recorded.
    fn may_accept_writes(&self, own: &StoreStatus) -> bool {
        let name = &self.node.name;
        own.is_master && (!self.transaction.is_held(name) || self.transaction.topology.is_master(name))
    }

    async fn copy_in_memory(&self, own: &StoreStatus, revival: &Revival) -> Option<DataCopy> {
        let known = self.upkeep.last_known()?;
        let is_failed_master = revival.master == self.node.name;
        let last_write = Some(LastWrite { history: own.replication_id.clone(), offset: known.written_until });
        if self.may_accept_writes(own) {
            // Any other master that serves ends the revival.
            return (is_failed_master && revival.outage == ServerOutage::Failing).then(|| DataCopy {
                source: CopySource::Memory,
                last_write,
                written_at_ms: Some(self.mesh.now().0),
                is_current: true,
                restarts: true,
                obstacle: self.obstacle(),
                ..DataCopy::default()
            });
        }
        let has_position = own.offset > EMPTY_OFFSET_MAX;
        if known.keys == 0 && !has_position {
            return Some(DataCopy { source: CopySource::Nothing, ..DataCopy::default() });
        }
        let (written_at_ms, dating) = match known.unlinked_for {
            Some(Duration::ZERO) => (Some(self.mesh.now().0), Dating::Watched),
            // The server measures that by the time of day.
            Some(unlinked_for) => {
                let unlinked_ms = unlinked_for.as_millis().try_into().ok()?;
                let unlinked_at = Timestamp(self.node.clock.time_of_day().0.checked_sub(unlinked_ms)?);
                let (unlinked_at_ms, dating) = self.date(unlinked_at);
                (Some(unlinked_at_ms), dating)
            }
            // It has only what it loaded at its start.
            None => {
                let files = self.copy_in_files().await;
                // Its time then limits what it is known to have, and a clock that was ahead leaves no sign on that.
                let best = if known.has_current_log { Dating::Watched } else { Dating::Unwatched };
                (files.written_at_ms, files.dating.max(best))
            }
        };
        let in_sync_at_ms = self.node.sightings.lock().in_sync_at().map(|at| self.agreed_ms(at));
        // The new release might crash as a master too. But while this server restarts, a manager would promote an older copy.
        let has_manager = self.transaction.topology.has_shards()
            || self.node.has_managers()
            || self.transaction.topology.members.values().any(|node| node.hosts_manager);
        let runs_new = self.node.release_of(own).is_some_and(|own| !is_release(&own, &self.transaction.from));
        Some(DataCopy {
            source: CopySource::Memory,
            position: has_position.then(|| (own.replication_id.clone(), own.offset)),
            last_write,
            written_at_ms,
            dating,
            complete_until_ms: complete_until_ms(in_sync_at_ms, written_at_ms, dating),
            is_current: known.has_current_log,
            restarts: runs_new && self.is_changed() && !has_manager && self.obstacle().is_none(),
            has_wrong_release: runs_new != (self.goal() == Generation::New),
            ..DataCopy::default()
        })
    }

    async fn copy_in_files(&self) -> DataCopy {
        let known = self.upkeep.last_known().unwrap_or_default();
        let sightings = self.node.sightings.lock().clone();
        let in_sync_at_ms = sightings.in_sync_at().map(|at| self.agreed_ms(at));
        let (last_status, seen_at_ms) = sightings.last.map(|(own, at)| (own, self.agreed_ms(at))).unzip();
        let base = DataCopy { restarts: true, obstacle: self.obstacle(), ..DataCopy::default() };
        match files::examine(self.node, self.upkeep, self.transaction, self.old_store()).await {
            Ok(StoredData::Nothing) => {
                DataCopy { source: CopySource::Nothing, unsaved_changes: known.keys, obstacle: None, ..base }
            }
            // The files have lost writes since the server was last seen, so their times prove nothing.
            Ok(StoredData::Log { bytes, has_later_snapshot, .. }) if bytes < known.log_bytes => {
                DataCopy { source: CopySource::Log, has_later_snapshot, ..base }
            }
            Ok(StoredData::ReplacedLog { .. }) => DataCopy { source: CopySource::Log, ..base },
            Ok(StoredData::Log { appended_at, bytes, has_later_snapshot, .. }) => {
                let (appended_at_ms, dating) = self.date(timestamp(appended_at));
                let written_at_ms = Some(appended_at_ms);
                let complete_until_ms = if known.has_current_log {
                    in_sync_at_ms
                } else {
                    complete_until_ms(in_sync_at_ms, written_at_ms, dating)
                };
                let is_current = known.has_current_log;
                // The server may have turned its log off, and then saved a snapshot that looks earlier.
                let may_hide_snapshot =
                    !is_current && self.failures.clock_watch.updated_history(self.node).has_been_set_back();
                let logging = last_status.filter(|_| is_current);
                DataCopy {
                    source: CopySource::Log,
                    written_at_ms,
                    dating,
                    complete_until_ms,
                    is_current,
                    has_later_snapshot: has_later_snapshot || may_hide_snapshot,
                    last_write: logging.as_ref().and_then(|own| end_of_log(own, &known, bytes)),
                    log_index: logging.filter(|own| own.is_master).map(|own| LogIndex {
                        history: own.replication_id,
                        marks: known.log_marks,
                        bytes,
                    }),
                    ..base
                }
            }
            Ok(StoredData::Snapshot { saved_at, modified_at, position }) => {
                let (saved_at_ms, dating) = self.date(timestamp(saved_at));
                let dating = dating.max(dating_of_header(saved_at, modified_at));
                DataCopy {
                    source: CopySource::Snapshot,
                    last_write: position.clone().map(|(history, offset)| LastWrite { history, offset }),
                    position,
                    written_at_ms: Some(saved_at_ms),
                    dating,
                    complete_until_ms: complete_until_ms(in_sync_at_ms, Some(saved_at_ms), dating),
                    unsaved_changes: unsaved_changes(&known, saved_at_ms, seen_at_ms),
                    ..base
                }
            }
            Err(error) => {
                tracing::warn!(error, "the files of the failed server can't be examined");
                let source = if known.has_current_log { CopySource::Log } else { CopySource::Unknown };
                DataCopy { source, is_current: known.has_current_log, ..base }
            }
        }
    }

    /// Returns why this node can't restart on its own files.
    pub(super) fn obstacle(&self) -> Option<String> {
        let set_aside = &self.node.config().upgrade.clone()?.hooks.set_aside;
        let Self { node, transaction, .. } = self;
        // The hook of a master that restarts in place has to keep the old release's data.
        let is_in_place =
            transaction.strategy.master_restart.is_some() && transaction.topology.is_master(&node.name);
        let is_at_risk = node.host.adapter(set_aside) == Adapter::OtherHook
            && self.is_changed()
            && (self.has_new_release() || !is_in_place)
            && data_plan(self.driver, self.node.relay.protocol(), self.transaction, self.goal())
                == DataPlan::SetAside;
        (is_at_risk && !self.transaction.waives(CauseCode::ONLY_COPY)).then(|| {
            "the hook set_aside may discard it: start that server yourself, or waive only-copy if the hook converts files".to_owned()
        })
    }

    /// Converts a time that the host's clock has shown to the upgrade's clock.
    fn date(&self, time: Timestamp) -> (u64, Dating) {
        let age = self.failures.clock_watch.updated_history(self.node).age_of(time, self.node.clock.uptime());
        (self.ms_before(age.estimate), age.dating)
    }

    /// Converts one of the host's uptimes to the upgrade's clock.
    fn agreed_ms(&self, uptime: Duration) -> u64 {
        self.ms_before(self.node.clock.uptime().saturating_sub(uptime))
    }

    fn ms_before(&self, age: Duration) -> u64 {
        self.mesh.now().0.saturating_sub(age.as_millis().try_into().unwrap_or(u64::MAX))
    }
}

fn timestamp(time: SystemTime) -> Timestamp {
    Timestamp(0).after(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}

/// A snapshot whose two times differ may have come from a master with a wrong clock. A slow save and a conversion look the same, so
/// its modification time can't be used instead.
fn dating_of_header(saved_at: SystemTime, modified_at: SystemTime) -> Dating {
    let deviation = modified_at.duration_since(saved_at).unwrap_or_else(|earlier| earlier.duration());
    if deviation > HEADER_DEVIATION_MAX { Dating::Unwatched } else { Dating::Watched }
}

/// Returns [`DataCopy::complete_until_ms`] for a copy that may lack what its server has received after `written_at_ms`.
fn complete_until_ms(in_sync_at_ms: Option<u64>, written_at_ms: Option<u64>, dating: Dating) -> Option<u64> {
    in_sync_at_ms.min(written_at_ms).filter(|_| dating != Dating::Uncertain)
}

/// Returns where the writes end in the log of a server that was last seen with this `status`, unless its `bytes` have grown since.
fn end_of_log(status: &StoreStatus, known: &LastKnown, bytes: u64) -> Option<LastWrite> {
    let is_unchanged = bytes <= known.log_marks.last()?.logged_bytes;
    is_unchanged.then(|| LastWrite { history: status.replication_id.clone(), offset: known.written_until })
}

/// Returns the number of changes that a snapshot is known to lack. The server may have saved again since it was last seen.
fn unsaved_changes(known: &LastKnown, saved_at_ms: u64, seen_at_ms: Option<u64>) -> u64 {
    // A snapshot records its time in whole seconds.
    let is_older = seen_at_ms.is_some_and(|seen_at_ms| saved_at_ms.saturating_add(1000) < seen_at_ms);
    if is_older { known.unsaved_changes } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_in_a_snapshot_s_header_counts_as_watched_only_if_its_file_confirms_it() {
        let saved_at = SystemTime::UNIX_EPOCH + Duration::from_hours(1);
        let beyond = HEADER_DEVIATION_MAX + Duration::from_millis(1);
        for (deviation, dating) in [(HEADER_DEVIATION_MAX, Dating::Watched), (beyond, Dating::Unwatched)] {
            assert_eq!(dating_of_header(saved_at, saved_at + deviation), dating);
            assert_eq!(dating_of_header(saved_at, saved_at - deviation), dating);
        }
    }
}
