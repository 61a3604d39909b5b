//! Records what the nodes report about their failed servers, and has a rollback restart the failed replicas out of turn.

use segue_api::data::KEPT_FILES_ADVICE;
use segue_core::PeerName;
use serde::{Deserialize, Serialize};

use super::repairs::{DataCopy, PromotionBar, Repairs, ServerOutage};
use crate::{
    plan::{Event, index::Index},
    roles::tenure::ServedHistory,
    rollback::queries::RepairQueries,
    state::EntryResponse,
    steps::{Step, Timestamp},
    transaction::{PauseCause, Transaction},
};

/// What a sidecar has found out about a node's server. Unless noted otherwise, only the node's own sidecar can.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ServerReport {
    /// The server has failed, or has recovered if this is `None`.
    Outage(Option<ServerOutage>),
    /// Answers the revival with that number.
    Copy { revival: u64, copy: Box<DataCopy> },
    /// Since the revival with that number has made its choice, that copy has lost data, or the failed master has got some.
    CopyChanged { revival: u64 },
    /// The process with this run ID has loaded the copy that the revival with that number has chosen.
    Loaded { revival: u64, run: String },
    /// The master has come back although no step had stopped it. Even a log may lack its last writes.
    Restarted,
    /// The master has restarted, and its log doesn't show whether a short-lived process has served before the present one.
    UnconfirmedStart,
    /// A step has failed to start the master.
    FailedStart,
    /// The master has evicted at least this many keys right after it has started from the only copy.
    Evicted(u64),
    /// The server has restarted while its sidecar was down or frozen.
    RestartedUnwatched,
    /// The replica is refused a sync from this master, which has restarted without most of its keys, or no longer is if this is
    /// `None`. The master's sidecar may be the one to see that.
    Withheld(Option<PeerName>),
    /// The server may have been a second master, and no sidecar has demoted it.
    MissedPromotion,
    /// The sidecar has checked the server since the rollback began to close at this time, and has reported all that it found.
    /// Not every driver `has_watched` for restarts.
    Checked { closing_at_ms: u64, has_watched: bool },
    /// The files that may have newer writes are kept in this directory. `None` if there is none.
    KeptFiles(Option<String>),
    /// Data that may have newer writes can't be kept, for this reason.
    CannotKeep(String),
    /// A conversion has omitted content, and the originals are kept at this path.
    Omitted(String),
    /// The server shouldn't be promoted, or may be again if this is `None`.
    Barred(Option<PromotionBar>),
    /// The master has accepted writes. Its replicas' sidecars see that too.
    Served(ServedHistory),
    /// The replica runs the old release, and can't hold this content of its master. The master's sidecar may be the one to see that.
    Outgrown(String),
}

impl Transaction {
    pub(crate) fn repairs_mut(&mut self) -> Option<&mut Repairs> {
        self.observed.as_mut()?.repairs.as_mut()
    }

    pub(crate) fn note_server(
        &mut self,
        node: PeerName,
        report: ServerReport,
        now: Timestamp,
    ) -> EntryResponse {
        let is_member = self.nodes.contains_key(&node);
        let Some(repairs) = self.repairs_mut().filter(|_| is_member) else { return EntryResponse::Stale };
        match report {
            ServerReport::Outage(Some(outage)) => drop(repairs.outages.insert(node, outage)),
            ServerReport::Outage(None) => drop(repairs.outages.remove(&node)),
            ServerReport::Copy { revival, copy } => self.note_copy(node, revival, *copy),
            ServerReport::CopyChanged { revival } => self.discard_choice(&node, revival),
            ServerReport::Loaded { revival, run } => self.note_loader(revival, run),
            ServerReport::Barred(Some(bar)) => drop(repairs.promotion_bars.insert(node, bar)),
            ServerReport::Barred(None) => drop(repairs.promotion_bars.remove(&node)),
            ServerReport::Served(served) => self.note_served_history(&node, served),
            ServerReport::Outgrown(why) => self.give_up_recovery(&node, &why),
            ServerReport::Restarted => {
                if repairs.restarted_masters.insert(node.clone()) {
                    self.notice(
                        &node,
                        "the master has restarted, and may have lost its last writes".to_owned(),
                    );
                }
            }
            ServerReport::Withheld(Some(master)) => {
                let notice = format!(
                    "{master} has restarted without the data of this replica, which therefore doesn't sync"
                );
                if repairs.withheld.insert(node.clone(), master.clone()) != Some(master) {
                    self.notice(&node, notice);
                }
            }
            ServerReport::Withheld(None) => drop(repairs.withheld.remove(&node)),
            ServerReport::RestartedUnwatched => drop(repairs.unwatched.insert(node)),
            ServerReport::UnconfirmedStart => drop(repairs.unconfirmed_starts.insert(node)),
            ServerReport::FailedStart => drop(repairs.failed_starts.insert(node)),
            ServerReport::Evicted(keys) => {
                let known = repairs.evicted_keys.entry(node).or_default();
                *known = keys.max(*known);
            }
            ServerReport::MissedPromotion => drop(repairs.second_masters.insert(node)),
            ServerReport::Checked { closing_at_ms, has_watched } => {
                if let Some(closing) =
                    repairs.closing.as_mut().filter(|open| open.began_at_ms == closing_at_ms)
                {
                    closing.awaited.remove(&node);
                    closing.is_watched &= has_watched;
                }
            }
            ServerReport::CannotKeep(why) => {
                repairs.unkept.insert(node.clone(), why.clone());
                self.notice(&node, format!("its data may have newer writes, and can't be kept: {why}"));
            }
            ServerReport::Omitted(originals) => {
                repairs.kept_files.entry(node.clone()).or_default().insert(originals);
                repairs.omissions.insert(node);
            }
            ServerReport::KeptFiles(directory) => {
                repairs.files_to_keep.remove(&node);
                if let Some(directory) = directory {
                    repairs.kept_files.entry(node.clone()).or_default().insert(directory.clone());
                    let notice = format!(
                        "files that may have newer writes are kept in {directory} ({KEPT_FILES_ADVICE})"
                    );
                    self.notice(&node, notice);
                }
            }
        }
        self.handle(Event::Tick, now);
        EntryResponse::Done
    }

    /// Begins the rollback of every failed replica whose master works. Restarting it costs no redundancy, and the steps of other
    /// nodes may be waiting for it.
    pub(super) fn restart_failed_replicas(&mut self, index: &mut Index) {
        let Some(repairs) = self.repairs() else { return };
        let has_recovered =
            |node: &&PeerName| self.next_step_of(node) == Some(Step::Stop) && self.outage_of(node).is_none();
        let recovered: Vec<_> = repairs.restarting.iter().filter(has_recovered).cloned().collect();
        let is_due = |node: &&PeerName| {
            let has_master = self.topology.master_of(node).is_some_and(|master| {
                master != *node && self.topology.answers(master) && self.revival_of(node).is_none()
            });
            // A node that somebody else has returned to its original release is untouched, even if a revival has stopped it.
            let is_changed =
                self.nodes.get(*node).is_some_and(|node| node.touched) || repairs.fenced.contains(*node);
            let is_needed = is_changed || self.is_only_successor(node);
            has_master && is_needed && !self.is_changing(node) && !self.is_paused_by_operator()
        };
        let due: Vec<_> = repairs.outages.keys().filter(is_due).cloned().collect();

        recovered.iter().for_each(|node| self.cancel_restart(node));
        due.iter().for_each(|node| self.begin_restart(node));
        let mut restarting = self.repairs().map(|repairs| repairs.restarting.clone()).unwrap_or_default();
        restarting.retain(|node| self.is_changing(node));
        restarting.extend(due.iter().cloned());
        if let Some(repairs) = self.repairs_mut() {
            repairs.restarting = restarting;
        }
        if !due.is_empty() || !recovered.is_empty() {
            *index = Index::new(self);
        }
    }

    /// Returns whether a standby is the only replica of a master that has yet to be rolled back.
    pub(super) fn is_only_successor(&self, node: &PeerName) -> bool {
        let in_shard = |other: &&PeerName| self.topology.shard_of(other) == self.topology.shard_of(node);
        self.is_standby(node)
            && self.topology.master_of(node).is_some_and(|master| self.awaits_relief(master))
            && self.nodes.keys().filter(in_shard).count() == 2
    }

    /// Drops the outage of a server that has just been restarted. Its sidecar reports none during its own steps.
    pub(crate) fn clear_outage(&mut self, node: &PeerName) {
        if let Some(repairs) = self.repairs_mut() {
            repairs.outages.remove(node);
            repairs.fenced.remove(node);
        }
    }

    /// Removes a node that is gone for good from the repairs, along with any revival that depends on it.
    pub(crate) fn forget_repairs(&mut self, node: &PeerName) {
        let Some(repairs) = self.repairs_mut() else { return };
        repairs.outages.remove(node);
        repairs.restarting.remove(node);
        repairs.fenced.remove(node);
        repairs.files_to_keep.remove(node);
        repairs.revivals.retain(|revival| revival.master != *node && !revival.copies.contains_key(node));
    }

    pub(crate) fn is_paused_by_operator(&self) -> bool {
        self.paused.as_ref().is_some_and(|pause| pause.cause == PauseCause::Operator)
    }
}
