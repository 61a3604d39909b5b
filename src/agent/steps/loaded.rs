//! Verifies that a server which has started from the only copy of its data has loaded that data.
//!
//! Its keys are counted at the stop, and its files get a second name. Those are deleted once the keys have arrived. A shortfall is
//! recorded until the operator waives it, because later writes or another restart would hide it.

use std::{fs, path::PathBuf};

use segue_api::{cause_code::CauseCode, data::KEPT_FILES_ADVICE};
use segue_base::atomic_file;
use segue_hosts::helper::WARNING;
use segue_store::{
    cause::StepError,
    upkeep::{Arrival, KeyCount, Shortfall, Upkeep},
};
use segue_upgrade::rollback::{
    outages::ServerReport,
    queries::RepairQueries,
    repairs::{CopySource, DataCopy},
};
use serde::{Deserialize, Serialize};

use super::{StepContext, StepRun};
use crate::{failures, node::change::accepts_losses};

/// The file in the state directory that exists from such a stop until the verdict on the next start.
const FILE: &str = "upgrade-load.json";

/// Clients may have deleted half of a server's keys, and this many more, between its last poll and its crash.
const UNSEEN_DELETIONS_MAX: u64 = 100;

#[derive(Default, Serialize, Deserialize)]
struct Load {
    transaction: u64,
    /// The keys at the stop, until they have been compared.
    count: Option<KeyCount>,
    /// Whether that count is derived from the last poll of a server that has failed.
    #[serde(default)]
    is_from_poll: bool,
    /// Whether the latest attempt at a stop has taken that count.
    #[serde(default)]
    is_from_last_stop: bool,
    /// The directories with the files from each stop, oldest first.
    kept: Vec<PathBuf>,
    shortfall: Option<Shortfall>,
    /// The keys that its starts were seen to evict.
    #[serde(default)]
    evicted_keys: u64,
    /// Whether one of them has loaded a log instead of the newer snapshot.
    #[serde(default)]
    has_outdated_log: bool,
}

impl Load {
    /// Describes what the server lacks, and returns whether that is certain.
    fn lack(&self) -> Option<(String, bool)> {
        if self.has_outdated_log {
            let fact = "the server has loaded an outdated append-only file instead of its snapshot, because its start has turned \
                        appendonly on";
            return Some((self.with_kept_files(fact), true));
        }
        self.shortfall.map(|shortfall| (self.describe(shortfall), shortfall.is_certain))
    }

    fn describe(&self, Shortfall { missing_keys, is_certain }: Shortfall) -> String {
        let fact = if self.is_from_poll {
            format!(
                "the server has at least {missing_keys} fewer keys than before its failure, and has not loaded all of its data unless \
                 clients deleted them at the last moment"
            )
        } else if is_certain {
            format!("the server has not loaded all of its data, and lacks at least {missing_keys} keys")
        } else {
            format!(
                "the server has {missing_keys} fewer keys than before its restart, and it is not known whether clients have deleted them"
            )
        };
        self.with_kept_files(&fact)
    }

    fn with_kept_files(&self, fact: &str) -> String {
        let dirs: Vec<_> = self.kept.iter().map(|dir| dir.display().to_string()).collect();
        if dirs.is_empty() {
            format!("{fact}; Segue could not keep its earlier files, so copy its data directory now")
        } else {
            let dirs = dirs.join(", then ");
            format!("{fact}; its earlier files stay in {dirs} until you delete them ({KEPT_FILES_ADVICE})")
        }
    }
}

/// Returns the keys that a failed server's `copy` must have at least, if that is known.
fn least_keys(copy: &DataCopy) -> Option<KeyCount> {
    let polled_keys = match copy.source {
        CopySource::Log if copy.is_current => copy.keys?,
        CopySource::Snapshot => copy.keys?.saturating_sub(copy.unsaved_changes),
        _ => return None,
    };
    let lasting_keys = polled_keys.saturating_sub(copy.expiring_keys.unwrap_or_default());
    let keys = (lasting_keys / 2).saturating_sub(UNSEEN_DELETIONS_MAX);
    Some(KeyCount { keys, lasting_keys: keys, ..KeyCount::default() })
}

impl StepContext<'_> {
    fn load_file(&self) -> PathBuf {
        self.node.config().state.dir.join(FILE)
    }

    fn load(&self) -> Option<Load> {
        let load = atomic_file::read_json_or_log(&self.load_file(), "check the server's keys yourself");
        load.filter(|load: &Load| load.transaction == self.transaction.id)
    }

    fn change_load(&self, change: impl FnOnce(&mut Load)) {
        let mut load = self.load().unwrap_or(Load { transaction: self.transaction.id, ..Load::default() });
        change(&mut load);
        if let Err(error) = atomic_file::write_json(&self.node.config().state.dir, &self.load_file(), &load) {
            tracing::warn!(%error, file = FILE, "cannot record the server's keys: check them yourself after its restart");
        }
    }

    pub(super) fn record_count(&self, count: Option<KeyCount>) {
        if count.is_some() {
            self.change_load(|load| {
                load.count = count;
                load.is_from_poll = false;
                load.is_from_last_stop = true;
            });
        }
    }

    pub(super) fn has_counted_at_stop(&self) -> bool {
        self.load().is_some_and(|load| load.is_from_last_stop)
    }

    /// Records the keys that the `copy` of a failed server must have.
    pub(super) fn record_least_keys(&self, copy: &DataCopy) {
        // The built-in step rebuilds the log from the snapshot if the server may load that.
        let needs_snapshot = copy.source == CopySource::Snapshot
            && copy.seen_at_ms.is_some()
            && !copy.had_log
            && !self.upgrade.hooks.set_aside.is_built_in();
        if let Some(count) = least_keys(copy).map(|count| KeyCount { needs_snapshot, ..count }) {
            self.change_load(|load| (load.count, load.is_from_poll) = (Some(count), true));
        }
    }

    /// Has the next start of the only copy checked for evictions, even if its keys couldn't be counted.
    pub(super) fn expect_load(&self) {
        if self.has_only_copy() && self.load().is_none_or(|load| load.count.is_none()) {
            self.change_load(|load| load.count = Some(KeyCount::default()));
        }
    }

    pub(super) fn record_kept(&self, dir: PathBuf) {
        self.change_load(|load| load.kept.push(dir));
    }

    pub(super) fn doubts_load(&self) -> bool {
        self.load().is_some_and(|load| load.lack().is_some() || load.evicted_keys > 0)
    }

    /// Returns whether the host's helper keeps and deletes the earlier files, which it does if it has a step before they change.
    fn helper_keeps_files(&self) -> bool {
        let hooks = &self.upgrade.hooks;
        hooks.stop.is_built_in() || hooks.set_aside.is_built_in()
    }

    /// Keeps the files of a server that a hook has stopped.
    pub(super) fn keep_files(&self, upkeep: &dyn Upkeep, run: &mut StepRun<'_>) {
        let Some(old) = self.old_store().filter(|_| !self.helper_keeps_files()) else { return };
        match upkeep.keep_files(&old.settings, &self.load().unwrap_or_default().kept) {
            Ok(kept) => kept.into_iter().for_each(|dir| self.record_kept(dir)),
            Err(error) => {
                run.output.push(format!("the server's files can't be kept until it has loaded them: {error}"))
            }
        }
    }

    /// Waits until the server has loaded its files, and compares its keys with those from its stop.
    pub(super) async fn compare_keys(&self) -> Result<(), StepError> {
        let (Some(load), Some(upkeep)) = (self.load(), self.node.upkeep()) else { return Ok(()) };
        let Arrival { shortfall: found, evicted_keys, has_outdated_log } =
            upkeep.arrival(load.count.as_ref()).await?;
        self.change_load(|load| {
            load.count = None;
            load.has_outdated_log |= has_outdated_log;
            load.evicted_keys = load.evicted_keys.saturating_add(evicted_keys);
            load.shortfall = load.shortfall.filter(|earlier| earlier.is_certain).or(found).or(load.shortfall);
        });
        Ok(())
    }

    /// Uses up the count of a stop that the server has survived, or after which something else has started it. That stop no longer
    /// vouches for the files either.
    pub(super) async fn settle_count(&self) {
        if self.has_counted_at_stop() {
            self.change_load(|load| load.is_from_last_stop = false);
        }
        let _applies_to_the_next_start = self.compare_keys().await;
    }

    /// Records evictions in the agreed state, so that no rollback claims to have lost nothing.
    pub(super) async fn report_evictions(&self) -> Result<(), StepError> {
        let Self { node, mesh, transaction, .. } = self;
        let evicted_keys = self.load().map_or(0, |load| load.evicted_keys);
        let is_due = evicted_keys > 0 && transaction.repairs().is_some();
        if is_due
            && !failures::report_server(node, mesh, transaction, ServerReport::Evicted(evicted_keys)).await
        {
            return Err(StepError::waits(
                CauseCode::AWAITING_MESH,
                "the other sidecars don't know of the evicted keys yet",
            ));
        }
        Ok(())
    }

    /// Fails if keys are missing. The earlier files are deleted only if nothing suggests that.
    pub(super) fn conclude_load(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let Some(load) = self.load() else { return Ok(()) };
        let is_accepted = self.transaction.waives(CauseCode::DATA_MISSING)
            || accepts_losses(&self.transaction, self.node.target_generation(&self.transaction));
        match load.lack() {
            Some((fact, is_certain)) if is_certain && !is_accepted => {
                let waiver = CauseCode::DATA_MISSING;
                let why = format!(
                    "{fact}: restore them or accept the loss, and then run segue upgrade waive {waiver}"
                );
                return Err(StepError::fails(waiver, why));
            }
            Some((fact, _)) => run.output.push(format!("{WARNING}{fact}")),
            None if load.evicted_keys > 0 => {
                let fact =
                    format!("the server has evicted at least {} keys since its start", load.evicted_keys);
                run.output.push(format!("{WARNING}{}", load.with_kept_files(&fact)));
            }
            None if self.helper_keeps_files() => {}
            None => {
                for dir in &load.kept {
                    if let Err(error) = fs::remove_dir_all(dir) {
                        run.output
                            .push(format!("{WARNING}delete {}, which Segue can't: {error}", dir.display()));
                    }
                }
            }
        }
        let _is_concluded_again = atomic_file::remove(&self.load_file());
        Ok(())
    }

    /// Reports what the preflight of an upgrade to the server's present release would refuse, since a rollback must go ahead.
    pub(super) async fn warn_of_restarts(&self, run: &mut StepRun<'_>) {
        if let Some(upkeep) = self.node.upkeep()
            && let Ok(Some(finding)) = upkeep.check_restarts(None).await
        {
            run.output.push(format!("{WARNING}{}", finding.message()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crashed_server_s_files_must_have_nearly_half_of_its_lasting_keys() {
        let least = |source, keys, expiring_keys| {
            let copy =
                DataCopy { source, is_current: true, keys: Some(keys), expiring_keys, ..DataCopy::default() };
            least_keys(&copy).map(|count| count.lasting_keys)
        };
        assert_eq!(least(CopySource::Log, 3000, Some(1000)), Some(900));
        assert_eq!(least(CopySource::Log, 2 * UNSEEN_DELETIONS_MAX, None), Some(0));
        assert_eq!(least(CopySource::Log, 2 * UNSEEN_DELETIONS_MAX + 2, None), Some(1));
        assert_eq!(least(CopySource::Memory, 3000, None), None, "its stop has counted them");
        let snapshot = DataCopy {
            source: CopySource::Snapshot,
            keys: Some(3000),
            unsaved_changes: 1000,
            ..DataCopy::default()
        };
        assert_eq!(least_keys(&snapshot).map(|count| count.lasting_keys), Some(900));
    }
}
