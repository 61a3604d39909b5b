//! Determines which entries and rules a mesh or a transaction may use.

use std::collections::BTreeSet;

use segue_api::{code::Codes, health::Health};
use segue_core::PeerName;

use super::{FIRST, NEWEST, split_version};
use crate::{rollback::repairs::Repairs, state::State, transaction::Transaction};

/// Something that the sidecars of some release lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// An observation carries only the changes to the topology.
    TopologyChanges,
    /// A topology distinguishes the losses that occur only in a rollback.
    RollbackOnlyLosses,
    /// A transaction records the patch release that the nodes were running before it.
    PatchRelease,
    /// A sharded cluster can be upgraded.
    Shards,
    /// Sidecars report the duration of write pauses.
    Pauses,
    /// Sidecars report the location of the pre-upgrade snapshot.
    SnapshotPlace,
    /// A transaction records more than one such location.
    SnapshotPerShard,
    /// A topology records which nodes host a manager process, such as a Sentinel.
    ManagerHosts,
    /// A change of the translation can expire.
    TemporaryTranslations,
    /// A master can be upgraded in place, without a switchover.
    MasterRestarts,
    /// The journal retains recent operator commands while it drops other old lines.
    KeptCommands,
    /// The state can be stored in etcd as a snapshot plus a log.
    EtcdLog,
    /// A large cluster stores offsets only for shards whose master is down. Older sidecars would display the others as zero lag.
    OmittedOffsets,
    /// A transaction stores the released cause codes beside its reasons.
    Codes,
    /// A switchover has a commit point in the agreed state.
    Fencing,
    /// A transaction can have [`Options`](crate::plan::options::Options).
    Options,
    /// The mesh switches to this level with an entry that older sidecars can't parse.
    RequiredLevel,
    /// A transaction tracks the releases that the servers actually run, and the time of day. Nodes can be dropped.
    ObservedReleases,
    /// A transaction has [`Facts`](segue_api::facts::Facts), which can hold any cause code, and the journal has types and measurements.
    Facts,
    /// Checks can be waived.
    Waivers,
    /// A rollback is assessed, needs consent, and can be withdrawn.
    Assessments,
    /// The clients' routes are recorded and probed.
    Probes,
    /// A stop can return to its gate for any reason.
    RepeatedGates,
    /// The wait for a successor can't time out during the switchover to it.
    ResetWaits,
    /// Every sidecar reports if its interception rules are missing.
    MissingRules,
    /// A node counts as changed only once it has announced that, so a stop that it refuses leaves it untouched.
    Refusals,
    /// The entry of a rollback carries the verdict of its assessment.
    Verdicts,
    /// The return of a master role gets several attempts.
    RetriedReturns,
    /// An election ends the wait for a successor.
    ElectionsEndWaits,
    /// A master that can't return to the old release after a restart in place can complete its upgrade.
    KeptMasters,
    /// A rollback takes one node at a time while the shard of any is unknown.
    UnplacedNodes,
    /// The journal has a node's measured absence.
    Absences,
    /// The journal has an operator's hand-overs.
    HandOvers,
    /// The journal has the promotions and demotions that a sidecar makes outside a switchover.
    RoleCorrections,
    /// The probe's counter is a string, which an older sidecar would take for its hash, and a probe records that it has missed
    /// some time.
    LightProbes,
    /// A message can have typed parts.
    Messages,
    /// A transaction has [`Repairs`](crate::rollback::repairs::Repairs).
    Repairs,
    /// A transaction has [`Health`], whose findings hold it.
    Health,
    /// The delayed registration of a dropped node is ignored.
    ForgottenNodes,
    /// A rollback moves the master roles first, and a transaction can have standbys.
    Relief,
    /// An election records that it has replaced the failover manager's choice.
    SupersededManagers,
}

impl Feature {
    pub(super) const fn level(self) -> u32 {
        match self {
            Self::TopologyChanges => 2,
            Self::RollbackOnlyLosses | Self::PatchRelease => 3,
            Self::Shards | Self::Pauses | Self::SnapshotPlace => 4,
            Self::SnapshotPerShard => 5,
            Self::ManagerHosts | Self::TemporaryTranslations => 6,
            Self::MasterRestarts | Self::KeptCommands => 7,
            Self::EtcdLog | Self::OmittedOffsets => 8,
            Self::Codes | Self::Fencing | Self::Options | Self::RequiredLevel => 9,
            Self::ObservedReleases => 10,
            Self::Facts
            | Self::Waivers
            | Self::Assessments
            | Self::Probes
            | Self::RepeatedGates
            | Self::ResetWaits
            | Self::MissingRules => 11,
            Self::Refusals
            | Self::Verdicts
            | Self::RetriedReturns
            | Self::ElectionsEndWaits
            | Self::KeptMasters
            | Self::UnplacedNodes
            | Self::Absences
            | Self::HandOvers
            | Self::RoleCorrections
            | Self::LightProbes
            | Self::Messages => 12,
            Self::Repairs | Self::Health | Self::ForgottenNodes | Self::Relief | Self::SupersededManagers => {
                13
            }
        }
    }
}

/// The features of one format level. Later levels are greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FormatRules(u32);

impl FormatRules {
    pub const OLDEST: Self = Self(FIRST);
    pub const NEWEST: Self = Self(NEWEST);

    /// Returns the rules of a level that a sidecar has reported.
    #[must_use]
    pub const fn at_level(level: u32) -> Self {
        Self(level)
    }

    #[must_use]
    pub const fn first_with(feature: Feature) -> Self {
        Self(feature.level())
    }

    /// Returns the rules for the next entry, and for the next transaction.
    #[must_use]
    pub const fn of_mesh(state: &State) -> Self {
        Self(state.format)
    }

    /// Returns the rules that a transaction began with, and keeps if the mesh's level rises. The level itself isn't stored, so it
    /// is inferred from the parts that [`Self::equip`] has added. All levels before the first such part look alike.
    #[must_use]
    pub fn of_upgrade(transaction: &Transaction) -> Self {
        let newest = match &transaction.observed {
            Some(observed) if observed.repairs.is_some() => Feature::Repairs,
            Some(observed) if observed.awaits_touch => Feature::Refusals,
            Some(_) if transaction.facts().is_some() => Feature::Facts,
            Some(_) => Feature::ObservedReleases,
            None if transaction.codes.is_some() => Feature::Codes,
            None => Feature::EtcdLog,
        };
        Self::first_with(newest)
    }

    /// Returns the newest rules that this sidecar and all `members` support.
    #[must_use]
    pub fn common(state: &State, members: &BTreeSet<PeerName>) -> Self {
        let level = |member| state.nodes.get(member).map_or(FIRST, |node| split_version(&node.sidecar).1);
        Self(members.iter().map(level).fold(NEWEST, u32::min))
    }

    #[must_use]
    pub const fn has(self, feature: Feature) -> bool {
        self.0 >= feature.level()
    }

    /// Returns the number that is stored and displayed.
    #[must_use]
    pub const fn level(self) -> u32 {
        self.0
    }

    /// Returns the first of the `members` whose sidecar doesn't support these rules, or has not registered yet.
    #[must_use]
    pub fn first_too_old<'a>(self, state: &State, members: &'a BTreeSet<PeerName>) -> Option<&'a PeerName> {
        let knows = |member: &PeerName| {
            state.nodes.get(member).is_some_and(|node| split_version(&node.sidecar).1 >= self.0)
        };
        members.iter().find(|member| !knows(member))
    }

    /// Returns the first of the `members` whose sidecar supports nothing newer than these rules.
    #[must_use]
    pub fn first_limiting<'a>(self, state: &State, members: &'a BTreeSet<PeerName>) -> Option<&'a PeerName> {
        Self(self.0.saturating_add(1)).first_too_old(state, members)
    }

    /// Adds the parts that a new transaction has under these rules.
    pub(crate) fn equip(self, transaction: &mut Transaction) {
        transaction.codes = self.has(Feature::Codes).then(Codes::default);
        if self.has(Feature::Facts) {
            transaction.begin_facts();
        }
        if let Some(facts) = transaction.facts_mut() {
            facts.health = self.has(Feature::Health).then(Health::default);
        }
        if let Some(observed) = &mut transaction.observed {
            observed.awaits_touch = self.has(Feature::Refusals);
            observed.retries_returns = self.has(Feature::RetriedReturns);
            observed.repairs = self.has(Feature::Repairs).then(Repairs::default);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rollback::consent::tests::upgraded;

    #[test]
    fn a_transaction_shows_the_level_that_it_began_at() {
        for rules in (Feature::EtcdLog.level()..=NEWEST).map(FormatRules) {
            let mut transaction = upgraded();
            transaction.observed = rules.has(Feature::ObservedReleases).then(Box::default);
            rules.equip(&mut transaction);
            assert_eq!(FormatRules::of_upgrade(&transaction), rules);
        }
    }
}
