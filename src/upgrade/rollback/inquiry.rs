//! Collects the evidence on a rollback. Each upgraded node keeps its own up to date, and an inquiry has all of them look closer.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use segue_api::facts::{Evidence, Inquiry};
use segue_core::PeerName;

use super::repairs::ServerOutage;
use crate::{
    compat::Feature,
    rollback::queries::RepairQueries,
    state::EntryResponse,
    steps::{Generation, Timestamp},
    transaction::Transaction,
};

/// How long the upgrade stands still after an inquiry, so that the rollback that has waited for it isn't too late.
const HOLD_TIME: Duration = Duration::from_secs(10);

impl Transaction {
    /// Returns whether a rollback could still begin, and would have to return this node from the new release.
    #[doc(hidden)]
    #[must_use]
    pub fn would_return(&self, name: &PeerName) -> bool {
        let Some(node) = self.nodes.get(name) else { return false };
        let stays_new = node.progress.is_none_or(|progress| progress.to == Generation::New);
        self.is_on_trial() && node.touched && node.generation == Generation::New && stays_new
    }

    /// Returns the inquiry that this node still has to answer.
    #[doc(hidden)]
    #[must_use]
    pub fn inquiry_for(&self, node: &PeerName) -> Option<&Inquiry> {
        self.inquiry().filter(|inquiry| inquiry.awaited.contains(node) && self.would_return(node))
    }

    /// Returns whether an inquiry is waiting for a node that can answer.
    #[doc(hidden)]
    #[must_use]
    pub fn is_assessing(&self) -> bool {
        let mut awaited = self.inquiry().into_iter().flat_map(|inquiry| &inquiry.awaited);
        awaited.any(|node| self.would_return(node) && self.topology.answers(node))
    }

    #[doc(hidden)]
    #[must_use]
    pub fn inquiry(&self) -> Option<&Inquiry> {
        self.facts()?.inquiry.as_ref()
    }

    /// Returns whether the operator is about to roll back, so that no further node is upgraded and nothing is finalized.
    pub(crate) fn awaits_rollback(&self, now: Timestamp) -> bool {
        let until_ms = self.inquiry().and_then(|inquiry| inquiry.holds_until_ms);
        until_ms.is_some_and(|until_ms| now.0 < until_ms || self.is_assessing())
    }

    /// Groups the nodes that a rollback would return by their shards.
    pub(crate) fn returning_shards(&self) -> BTreeMap<Option<u32>, Vec<&PeerName>> {
        let mut shards = BTreeMap::<_, Vec<_>>::new();
        for node in self.nodes.keys().filter(|node| self.would_return(node)) {
            shards.entry(self.topology.shard_of(node)).or_default().push(node);
        }
        shards
    }

    /// Returns the shards whose master runs the old release, which proves that it can hold their data.
    pub(crate) fn shards_with_old_master(&self) -> BTreeSet<Option<u32>> {
        let mut masters = self.topology.masters();
        masters.retain(|_, master| master.is_some_and(|master| self.generation(master) == Generation::Old));
        masters.into_keys().collect()
    }

    /// Returns a replica for each shard that proves the same: it runs the old release, is in sync, and has missed nothing.
    pub(crate) fn old_replicas(&self) -> BTreeMap<Option<u32>, &PeerName> {
        if !self.has(Feature::Relief) {
            return BTreeMap::new();
        }
        let topology = &self.topology;
        let replicas = self.nodes.keys().filter(|node| self.is_old_replica_in_sync(node));
        let mut by_shard: BTreeMap<_, _> = replicas.map(|node| (topology.shard_of(node), node)).collect();
        let lossy = topology.losses.iter().filter(|(_, losses)| **losses > 0).map(|(node, _)| node);
        // A replica counts as in sync for as long as its master is down.
        let silent = self.nodes.keys().filter(|node| topology.is_master(node) && !topology.answers(node));
        let outdated = self.outdated_standbys().map(|(node, _)| node);
        for node in lossy.chain(silent).chain(outdated) {
            by_shard.remove(&topology.shard_of(node));
        }
        by_shard
    }

    pub(crate) fn inquire(&mut self, precedes_rollback: bool, now: Timestamp) -> EntryResponse {
        if precedes_rollback {
            self.note_assessment(now);
        }
        let mut proven = self.shards_with_old_master();
        let old_replicas = self.old_replicas();
        proven.extend(old_replicas.keys());
        let holds = precedes_rollback || self.awaits_rollback(now);
        let mut inquiry = Inquiry {
            number: self.inquiry().map_or(1, |last| last.number.saturating_add(1)),
            holds_until_ms: holds.then_some(now.after(HOLD_TIME).0),
            ..Inquiry::default()
        };
        for (shard, mut nodes) in self.returning_shards() {
            // Restoring a master can't wait for a snapshot.
            let is_out =
                |node: &&PeerName| self.outage_of(node).is_some_and(|outage| outage != ServerOutage::Failing);
            if precedes_rollback && nodes.iter().any(|node| is_out(node) && self.topology.is_master(node)) {
                continue;
            }
            // A switchover needs no old build, and each node tries its own before it is stopped.
            if precedes_rollback && old_replicas.contains_key(&shard) {
                continue;
            }
            nodes.retain(|node| !is_out(node));
            if !proven.contains(&shard) {
                inquiry.readers.extend(self.reader_among(&nodes).cloned());
            }
            inquiry.awaited.extend(nodes.into_iter().cloned());
        }
        let Some(facts) = self.facts_mut() else { return EntryResponse::Stale };
        facts.inquiry = Some(inquiry);
        EntryResponse::Done
    }

    /// Chooses a node that has the current data, and spares the master its snapshot if it can.
    fn reader_among<'a>(&self, nodes: &[&'a PeerName]) -> Option<&'a PeerName> {
        nodes.iter().copied().min_by_key(|node| {
            let is_current =
                self.topology.members.get(*node).is_some_and(|member| member.reachable && member.in_sync);
            (!is_current, self.topology.is_master(node))
        })
    }

    /// Records a node's evidence, which may answer the inquiry with the given number.
    pub(crate) fn note_evidence(
        &mut self,
        node: PeerName,
        answers: Option<u64>,
        evidence: Evidence,
        now: Timestamp,
    ) -> EntryResponse {
        let Some(facts) = self.facts_mut() else { return EntryResponse::Stale };
        if let Some(number) = answers {
            let Some(inquiry) = facts.inquiry.as_mut().filter(|inquiry| inquiry.number == number) else {
                return EntryResponse::Stale;
            };
            inquiry.awaited.remove(&node);
            inquiry.holds_until_ms = inquiry.holds_until_ms.and(Some(now.after(HOLD_TIME).0));
        }
        facts.evidence.insert(node, evidence);
        EntryResponse::Done
    }
}
