//! What the agent and the status need to know about a rollback's repairs.

use segue_api::cause_code::CauseCode;
use segue_core::PeerName;

use super::{
    repairs::{CopySource, DataCopy, Repairs, Revival, ServerOutage},
    revival::RevivalPart,
};
use crate::{
    steps::{Generation, Step},
    transaction::{Phase, Transaction},
};

/// Extends [`Transaction`], whose own methods are part of the released API.
pub trait RepairQueries {
    /// Returns `None` for a transaction that began with sidecars that make no repairs.
    fn repairs(&self) -> Option<&Repairs>;

    fn outage_of(&self, node: &PeerName) -> Option<ServerOutage>;

    /// Returns whether the rollback is restarting a failed replica out of turn.
    fn restarts_out_of_turn(&self, node: &PeerName) -> bool;

    /// Returns the revival of a node's shard.
    fn revival_of(&self, node: &PeerName) -> Option<&Revival>;

    fn part_in_revival(&self, node: &PeerName) -> Option<RevivalPart>;

    /// Returns whether a node is to be promoted as soon as its server has loaded the chosen copy.
    fn is_due_for_promotion(&self, node: &PeerName) -> bool;

    /// Returns the running servers in a node's shard whose data has to be kept before the chosen copy may serve.
    fn running_copies_to_keep(&self, node: &PeerName) -> Vec<&PeerName>;

    /// Returns whether the rollback is paused because it can't prove which copy is the newest.
    fn awaits_choice_of_copy(&self) -> bool;

    /// Returns which release, old or new, the node ran when the transaction began. A rollback restores that release.
    fn original(&self, node: &PeerName) -> Generation;

    /// Returns a replica in a node's shard that holds all of its data with the old release.
    fn old_replica_of(&self, node: &PeerName) -> Option<&PeerName>;

    /// Returns whether a master that is making a rollback's early switchover could be relieved by another replica instead.
    fn may_postpone_relief(&self, master: &PeerName) -> bool;

    /// Returns whether `abort` could withdraw the rollback once it has paused. The recovery of one node is no such rollback.
    fn is_abortable_rollback(&self) -> bool;
}

impl RepairQueries for Transaction {
    fn repairs(&self) -> Option<&Repairs> {
        self.observed.as_ref()?.repairs.as_ref()
    }

    fn outage_of(&self, node: &PeerName) -> Option<ServerOutage> {
        self.repairs()?.outages.get(node).copied()
    }

    fn restarts_out_of_turn(&self, node: &PeerName) -> bool {
        self.repairs().is_some_and(|repairs| repairs.restarting.contains(node))
    }

    fn revival_of(&self, node: &PeerName) -> Option<&Revival> {
        let shard = self.topology.shard_of(node);
        self.repairs()?.revivals.iter().find(|revival| self.topology.shard_of(&revival.master) == shard)
    }

    fn part_in_revival(&self, node: &PeerName) -> Option<RevivalPart> {
        let revival = self.revival_of(node)?;
        Some(match &revival.chosen {
            Some(chosen) if chosen.node == *node && revival.is_fenced => RevivalPart::Chosen,
            Some(_) if revival.master == *node && !revival.is_fenced => RevivalPart::Replaced,
            _ => RevivalPart::Waiting,
        })
    }

    fn is_due_for_promotion(&self, node: &PeerName) -> bool {
        self.part_in_revival(node) == Some(RevivalPart::Chosen)
            && matches!(self.next_step_of(node), None | Some(Step::CatchUp | Step::Notify))
            && self.running_copies_to_keep(node).is_empty()
    }

    fn running_copies_to_keep(&self, node: &PeerName) -> Vec<&PeerName> {
        let (Some(repairs), Some(revival)) = (self.repairs(), self.revival_of(node)) else {
            return Vec::new();
        };
        let is_due = |(other, copy): &(&PeerName, &DataCopy)| {
            // A master that still serves saves when it is stopped.
            let is_serving_master = **other == revival.master && copy.is_serving();
            copy.source == CopySource::Memory
                && !is_serving_master
                && repairs.files_to_keep.contains(*other)
                && self.topology.answers(other)
                && revival.chosen.as_ref().is_some_and(|chosen| chosen.node != **other)
        };
        revival.copies.iter().filter(is_due).map(|(other, _)| other).collect()
    }

    fn awaits_choice_of_copy(&self) -> bool {
        matches!(self.phase, Phase::RollingBack { .. })
            && self.paused.is_some()
            && self.facts().is_some_and(|facts| facts.halt == Some(CauseCode::NEWEST_COPY))
    }

    fn original(&self, node: &PeerName) -> Generation {
        self.observed.as_ref().map_or(Generation::Old, |observed| observed.original(node))
    }

    fn may_postpone_relief(&self, master: &PeerName) -> bool {
        self.has_other_relief(master)
    }

    fn is_abortable_rollback(&self) -> bool {
        self.observed.as_ref().is_some_and(|observed| observed.checkpoint.is_some())
    }

    fn old_replica_of(&self, node: &PeerName) -> Option<&PeerName> {
        self.old_replicas().remove(&self.topology.shard_of(node))
    }
}
