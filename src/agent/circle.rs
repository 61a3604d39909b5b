//! Gives a cluster its master back if its stores follow each other after an upgrade.
//!
//! The `start` hook lets each store start as a secondary, also the one that has become master since. If that one's host is
//! restarted later, it follows its predecessor, which follows it. Nobody wants that, so it is ended although no upgrade is running.
//! Where managers watch the stores, only the sidecar of the store that they name does it. Any other role is left to operators.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use segue_core::PeerName;
use segue_store::{
    control::Store,
    driver::{DriverError, StoreStatus},
};
use segue_upgrade::state::State;

use super::{
    Agent,
    lasting::Lasting,
    masterless::{PROMOTED_AFTER, name_own_store, newest_of},
    report::{NodeReport, ReceivedReport},
};

/// Time for which a store tells the others that it has become master to end a circle. One of them may follow it by way of another
/// one, as nobody else wants.
const TOLD_TIME: Duration = Duration::from_secs(30);

/// What this sidecar knows of a circle of stores.
#[derive(Default)]
pub struct KnownCircle {
    /// Whether this node's store leads to one.
    is_there: Lasting,
    /// Time at which this sidecar has ended one.
    ended_at: Mutex<Option<Instant>>,
}

impl KnownCircle {
    fn end(&self) {
        *self.ended_at.lock() = Some(Instant::now());
    }

    /// Returns whether this sidecar has ended a circle a moment ago.
    pub fn has_ended(&self) -> bool {
        let ended_at = *self.ended_at.lock();
        ended_at.is_some_and(|at| at.elapsed() < TOLD_TIME)
    }

    /// Returns whether the other nodes wait for the reports of this one.
    pub fn is_urgent(&self) -> bool {
        self.is_there.is_true() || self.has_ended()
    }
}

/// Returns whether a store leads to a circle, given the node that each store follows.
fn leads_to_circle(from: &PeerName, follows: &BTreeMap<PeerName, PeerName>) -> bool {
    let next = |node: &&PeerName| follows.get(*node);
    // A way with more steps than there are nodes that follow another one passes one of them twice.
    std::iter::successors(Some(from), next).nth(follows.len() + 1).is_some()
}

/// Returns the node that each store follows, by reports that are at most this old.
fn followed(reports: &[ReceivedReport], age_max: Duration) -> BTreeMap<PeerName, PeerName> {
    let new = reports.iter().filter(|received| received.age <= age_max);
    new.filter_map(|received| Some((received.node.clone(), received.report.follows.clone()?))).collect()
}

/// Returns the node whose store has become master to end a circle.
fn new_master(reports: &[ReceivedReport]) -> Option<&PeerName> {
    let is_master = |report: &NodeReport| report.store.as_ref().is_some_and(|store| store.is_master);
    let mut ended =
        reports.iter().filter(|received| received.report.ended_circle && is_master(&received.report));
    ended.next().map(|received| &received.node)
}

impl Agent {
    /// Ends a circle of stores after an upgrade: the one with the newest data becomes master, and the others follow it.
    pub(super) async fn end_circle(
        &self,
        driver: &dyn Store,
        state: &State,
        own: &StoreStatus,
    ) -> Result<(), DriverError> {
        if state.running().is_some() {
            self.circle.is_there.note(false);
            return Ok(());
        }
        let is_possible = |state: &State| {
            let ended = state.transaction.as_ref().filter(|last| last.phase.is_over());
            ended.is_some_and(|ended| !ended.topology.has_shards())
        };
        let reports = if is_possible(state) && !own.is_master { self.idle_reports() } else { Vec::new() };
        let follows = followed(&reports, Duration::MAX);
        let lasts = self
            .circle
            .is_there
            .note_at(leads_to_circle(&self.node, &follows), self.clock.now())
            .unwrap_or_default();
        self.masterless.set_waits_for(None);
        let is_named = name_own_store(&driver.managers().known());
        if is_named == Some(false) {
            return Ok(());
        }
        // A store that somebody lets follow one outside the mesh is left alone.
        let has_new_master = is_named.is_none()
            && follows.contains_key(&self.node)
            && new_master(&reports).is_some_and(|master| self.dial(master) != own.follows);
        // A report from before may hide that an operator has ended the circle meanwhile.
        let is_certain = lasts >= PROMOTED_AFTER && leads_to_circle(&self.node, &followed(&reports, lasts));
        if !is_certain && !has_new_master {
            return Ok(());
        }
        let nodes = state.nodes.values().filter(|node| node.store.is_some()).map(|node| &node.node);
        let stores = self.ask_all(driver, nodes, own).await;
        let (mut loaded, mut missing) = (Vec::new(), None);
        for (node, status) in &stores {
            match status {
                Some(status) if !status.loading => loaded.push((*node, status)),
                _ => missing = missing.or(Some(*node)),
            }
        }
        let mut masters = loaded.iter().filter(|(_, status)| status.is_master);
        if let Some((master, _)) = masters.next() {
            if masters.next().is_none()
                && let Some(dial) = self.dial(master)
                && own.follows.as_ref() != Some(&dial)
            {
                tracing::info!(master = &***master, %dial, "this node's store is told to follow the new master");
                self.follow(driver, master, &dial).await?;
            }
            return Ok(());
        }
        if !is_certain {
            return Ok(());
        }
        if let Some(missing) = missing {
            // It may be a master, or have newer data. One sidecar is enough to tell the operator.
            let tells = is_named.is_some() || loaded.first().is_some_and(|(node, _)| **node == self.node);
            self.masterless.set_waits_for(tells.then(|| missing.clone()));
            return Ok(());
        }
        let positions = loaded.iter().map(|(node, status)| (*node, status.position()));
        let last_master = state.transaction.as_ref().and_then(|ended| ended.topology.master());
        let preferred = if is_named.is_some() { Some(&self.node) } else { last_master };
        let newest =
            newest_of(positions, preferred).filter(|newest| *newest == self.node || is_named.is_some());
        if let Some(newest) = newest
            && self.can_agree().await
            && is_possible(&self.state())
            && name_own_store(&driver.managers().known()) != Some(false)
        {
            self.appoint(driver, &newest).await?;
            self.circle.end();
            tracing::warn!(
                master = &*newest,
                "the stores followed each other, and none was master: the one with the newest data was promoted"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::StoreReport;

    #[test]
    fn a_way_without_an_end_leads_to_a_circle() {
        let leads = |follows: &[(&str, &str)]| {
            let follows = follows.iter().map(|(node, followed)| ((*node).into(), (*followed).into()));
            leads_to_circle(&"n1".into(), &follows.collect())
        };
        assert!(leads(&[("n1", "n2"), ("n2", "n1")]));
        assert!(
            leads(&[("n1", "n2"), ("n2", "n3"), ("n3", "n2")]),
            "this node's store stands beside the circle"
        );
        assert!(leads(&[("n1", "n1")]));
        assert!(
            !leads(&[("n1", "n2"), ("n3", "n1")]),
            "n2 is a master, silent, or follows a store elsewhere"
        );
        assert!(!leads(&[("n2", "n3"), ("n3", "n2")]), "this node's store is a master");
        assert!(!leads(&[]));
    }

    #[test]
    fn the_store_that_has_ended_a_circle_is_named_while_it_is_master() {
        let report = |node: &str, ended_circle, is_master| {
            let store = Some(StoreReport { is_master, ..StoreReport::default() });
            let report = NodeReport { store, ended_circle, ..NodeReport::default() };
            ReceivedReport { node: node.into(), report, age: Duration::ZERO, is_fresh: true }
        };
        let named = |ended_circle, is_master| {
            let reports = [report("n1", false, true), report("n2", ended_circle, is_master)];
            new_master(&reports).map(ToString::to_string)
        };
        assert_eq!(named(true, true), Some("n2".to_owned()));
        assert_eq!(named(true, false), None, "it gave the role away again");
        assert_eq!(named(false, true), None, "an operator may have promoted it");
    }
}
