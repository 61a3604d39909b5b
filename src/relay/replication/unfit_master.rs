//! During an upgrade, refuses a full sync that would wipe a replica.
//!
//! An upgrade moves data files and changes systemd units, so a server that starts at the wrong moment may come up as an empty
//! master. An old master whose role couldn't be saved comes up as an outdated one. The replicas then hold the only copies of the data.
//! Conversely, a master that restarts before its role is saved would sync from one of its own replicas, or from the successor of
//! a failed switchover.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use segue_core::PeerName;
use segue_store::dataset::Dataset;

use crate::{context::RelayContext, link::Link};

/// The `reason` labels of the refused links.
pub const EMPTY: &str = "empty-master";
pub const DEPOSED: &str = "deposed-master";
pub const RESTARTED: &str = "restarted-master";
pub const UNKEPT: &str = "unkept-copy";

/// How long after its master's start a replica may wait for its files to be kept. Its save may hang.
const KEEPING_TIME_MAX: Duration = Duration::from_secs(15 * 60);
/// Replicas retry every second, so an older refusal no longer applies.
const REFUSAL_AGE_MAX: Duration = Duration::from_secs(3);
/// A server reports its uptime in whole seconds.
const UPTIME_ERROR_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct UnfitMasters {
    /// The masters that were found empty, each with the state of its dataset at that time. Syncs from such a master are refused
    /// even after clients have written to it, until it restarts or syncs from another server.
    empty: Mutex<HashMap<PeerName, Dataset>>,
    deposed: Mutex<Option<PeerName>>,
    agreed: Mutex<Option<PeerName>>,
    held: Mutex<BTreeSet<PeerName>>,
    protected: Pairs,
    withheld: Pairs,
    superseded: Pairs,
    /// The latest refusal of each replica that has not been admitted since, with its time.
    refused: Mutex<HashMap<PeerName, (RefusedSync, Instant)>>,
}

/// A replica's request for a sync that was refused.
#[derive(Clone, Debug)]
pub struct RefusedSync {
    pub replica: PeerName,
    /// The node that it has asked, which may no longer be its master.
    pub master: PeerName,
    /// One of the labels above.
    pub reason: &'static str,
}

/// What the sidecars have agreed on about the syncs of replicas. Each one is listed with its master.
#[derive(Default)]
pub struct SyncRules {
    /// These must keep their files before they sync, should their master restart from now on.
    pub protected: BTreeMap<PeerName, PeerName>,
    /// Their master has restarted without their data. That holds however it has grown or restarted since.
    pub withheld: BTreeMap<PeerName, PeerName>,
    /// These may sync whatever data they have, unless their master restarts from now on.
    pub superseded: BTreeMap<PeerName, PeerName>,
    /// A switchover may have promoted these, but they have accepted no writes.
    pub held: BTreeSet<PeerName>,
}

/// Replicas with their masters, and the time since which each pair has been listed.
#[derive(Debug, Default)]
struct Pairs(Mutex<HashMap<(PeerName, PeerName), Instant>>);

impl Pairs {
    fn set(&self, masters: BTreeMap<PeerName, PeerName>) {
        let mut pairs = self.0.lock();
        pairs.retain(|(replica, master), _| masters.get(replica) == Some(master));
        for pair in masters {
            pairs.entry(pair).or_insert_with(Instant::now);
        }
    }

    fn listed_for(&self, replica: &PeerName, master: &PeerName) -> Option<Duration> {
        self.0.lock().get(&(replica.clone(), master.clone())).map(Instant::elapsed)
    }
}

impl UnfitMasters {
    pub fn set_agreed(&self, master: Option<PeerName>) {
        *self.agreed.lock() = master;
    }
}

impl RelayContext {
    /// Sets the node that has lost the master role in the last switchover.
    #[doc(hidden)]
    pub fn set_deposed_master(&self, node: Option<PeerName>) {
        *self.unfit_masters.deposed.lock() = node;
    }
}

/// Replaces the rules. A pair that stays listed keeps the time since which it has been.
pub fn set_rules(context: &RelayContext, rules: SyncRules) {
    context.unfit_masters.protected.set(rules.protected);
    context.unfit_masters.withheld.set(rules.withheld);
    context.unfit_masters.superseded.set(rules.superseded);
    *context.unfit_masters.held.lock() = rules.held;
}

/// Returns each replica's latest refusal, if that still applies.
#[must_use]
pub fn refused_syncs(context: &RelayContext) -> Vec<RefusedSync> {
    let refused = context.unfit_masters.refused.lock();
    refused.values().filter(|(_, at)| at.elapsed() <= REFUSAL_AGE_MAX).map(|(sync, _)| sync.clone()).collect()
}

fn has_started_within(uptime: Duration, period: Duration) -> bool {
    uptime.saturating_add(UPTIME_ERROR_MAX) <= period
}

/// Returns whether a master with this uptime has started under protection, and recently enough for its replica to wait.
fn is_keeping_due(uptime: Duration, protected_for: Duration) -> bool {
    has_started_within(uptime, protected_for) && uptime <= KEEPING_TIME_MAX
}

/// Returns the label and the explanation for refusing a replica's sync request, if a full sync would destroy newer data.
pub(crate) async fn refusal(context: &RelayContext, link: &Link) -> Option<(&'static str, String)> {
    let refusal = judge(context, link).await;
    if let [Some(replica), Some(master)] = link.names() {
        let mut refused = context.unfit_masters.refused.lock();
        match refusal {
            Some((reason, _)) => {
                refused.insert(replica.clone(), (RefusedSync { replica, master, reason }, Instant::now()))
            }
            None => refused.remove(&replica),
        };
    }
    refusal
}

async fn judge(context: &RelayContext, link: &Link) -> Option<(&'static str, String)> {
    let directory = &context.directory;
    let UnfitMasters { empty, deposed, agreed, held, protected, withheld, superseded, .. } =
        &context.unfit_masters;
    let peer = link.peer(directory.own_name());
    let Some(release) = context.sessions.translation.governing_pin(peer.as_ref()) else {
        empty.lock().clear();
        return None;
    };
    let [Some(replica), Some(master)] = link.names() else { return None };
    let (Some(own), Some(offered)) = tokio::join!(directory.dataset(&replica), directory.dataset(&master))
    else {
        return None;
    };

    // It may share an earlier history with the replica, but has none of the writes since its last snapshot.
    let is_deposed =
        deposed.lock().as_ref() == Some(&master) && own.keys > 0 && own.history != offered.history;
    if is_deposed && directory.is_master(&master).await && directory.origin(&master).await.has_configured_role
    {
        let detail = format!(
            "{master} has restarted as a master after handing that role over, and a sync would replace the newer data of {replica}"
        );
        return Some((DEPOSED, detail));
    }

    // A replica at the end of a chain still has its link, so it would serve the sync.
    let is_agreed = agreed.lock().as_ref() == Some(&replica) && own.keys > 0;
    let is_held = held.lock().contains(&master);
    if is_agreed
        && (is_held || !directory.is_master(&master).await)
        && directory.origin(&replica).await.has_configured_role
    {
        let detail = format!(
            "the master {replica} has restarted as a replica of {master}, and a sync would replace its newer data"
        );
        return Some((RESTARTED, detail));
    }

    let superseded_for = superseded.listed_for(&replica, &master);
    if superseded_for.is_some_and(|period| !has_started_within(offered.uptime, period)) {
        return None;
    }

    let first_keys =
        empty.lock().get(&master).filter(|empty| offered.descends_from(empty)).map(|empty| empty.keys);
    let is_withheld = withheld.listed_for(&replica, &master).is_some();
    // It may have synced and been promoted before its sidecar could report that.
    let is_cured =
        is_withheld && offered.earlier_history.is_some() && directory.origin(&master).await.may_be_promoted;
    let was_empty = first_keys.is_some() || is_withheld && !is_cured;
    // A snapshot gives a restarted master an earlier history, as a promotion does, so only its origin tells them apart.
    let may_be_outdated = own.is_ahead_of(&offered) && own.dwarfs_restarted(&offered);
    let is_outdated = may_be_outdated && directory.origin(&master).await.is_master_since_start;
    if !(own.is_wiped_by(&offered) || is_outdated || was_empty && own.is_ahead_of(&offered)) {
        let protected_for = protected.listed_for(&replica, &master)?;
        let detail = format!(
            "{master} has restarted, and may lack writes of {replica}, which syncs once its files are kept"
        );
        return (own.is_ahead_of(&offered) && is_keeping_due(offered.uptime, protected_for))
            .then_some((UNKEPT, detail));
    }
    // One that is only still listed may have synced meanwhile.
    let is_to_remember = !offered.is_replica || own.is_wiped_by(&offered);
    // Its clients keep adding keys.
    let offered = Dataset { keys: first_keys.unwrap_or(offered.keys), ..offered };
    let growth = if was_empty && first_keys.is_none() { " by now," } else { "" };
    // The replica may instead have been a second master, whose clients have written more than the rightful one has.
    let detail = format!(
        "{master} has come up without the data of {replica} (keys: {}{growth} against {}), which a full sync would delete; to accept that, run \
         segue translate {release} --loss refuse --all --for 1m",
        offered.keys, own.keys
    );
    if is_to_remember && directory.store_of(&master).is_some() {
        empty.lock().insert(master, offered);
    }
    Some((EMPTY, detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_waits_only_for_a_while_and_only_for_a_master_that_has_started_under_protection() {
        let seconds = Duration::from_secs;
        assert!(is_keeping_due(seconds(9), seconds(10)) && !is_keeping_due(seconds(10), seconds(10)));
        assert!(is_keeping_due(KEEPING_TIME_MAX, Duration::MAX));
        assert!(!is_keeping_due(KEEPING_TIME_MAX + seconds(1), Duration::MAX));
    }
}
