//! Keeps what the probes have seen, and pauses an upgrade that has broken a route.

use std::time::Duration;

use segue_api::{
    cause_code::CauseCode,
    facts::Facts,
    routes::{Probed, Route, RouteKind},
};
use segue_core::PeerName;

use crate::{
    state::{EntryResponse, State},
    steps::{Step, Timestamp},
    transaction::{PauseCause, Transaction},
};

/// How long a route may fail while the master works, as while a floating address moves.
const BROKEN_TIME_MAX: Duration = Duration::from_secs(30);
/// The accuracy of an outage that the sidecars have estimated from their polls.
const POLLED_ERROR_MS: u64 = 2000;
/// Number of further broken routes that a message names.
const NAMED_MAX: usize = 8;

/// Explains the first of these broken routes, and names the others.
pub fn describe_failures<'a>(mut broken: impl Iterator<Item = &'a Route>) -> Option<String> {
    let first = broken.next()?.describe_failure();
    let others: Vec<_> = broken.take(NAMED_MAX).map(ToString::to_string).collect();
    Some(if others.is_empty() { first } else { format!("{first} (also failing: {})", others.join(", ")) })
}

impl Transaction {
    /// Returns the longest time in which clients couldn't write. The servers' own figure counts only where no probe was watching.
    #[doc(hidden)]
    #[must_use]
    pub fn interruption_ms(&self) -> Option<u64> {
        let probed = self.facts().and_then(Facts::slowest_route).map(|route| route.probed.longest_gap_ms);
        let is_complete =
            |probed: &u64| self.longest_pause_ms <= Some(probed.saturating_add(POLLED_ERROR_MS));
        probed.filter(is_complete).or(self.longest_pause_ms)
    }

    /// Returns the routes that have stopped working, except those that a restart is interrupting as planned.
    #[doc(hidden)]
    pub fn broken_routes(&self) -> impl Iterator<Item = &Route> {
        self.facts().into_iter().flat_map(Facts::broken_routes).filter(|route| !self.interrupts(route))
    }

    fn interrupts(&self, route: &Route) -> bool {
        let needed = match route.way {
            RouteKind::Unit(_) => Some(&route.node),
            _ => self.topology.master_of(&route.node).filter(|master| self.keeps_role(master)),
        };
        let next = needed.and_then(|node| self.nodes.get(node)?.progress?.next());
        next.is_some_and(|step| !matches!(step, Step::GateBefore | Step::GateAfter))
    }

    /// Pauses the upgrade once a route has been broken for a while.
    pub(crate) fn watch_routes(&mut self, now: Timestamp) {
        let broken = self.broken_routes().next().filter(|_| self.paused.is_none()).cloned();
        let mut patience = self.strategy.gate_time_max;
        let Some(observed) = &mut self.observed else { return };
        let Some(route) = broken else {
            observed.broken_since = None;
            return;
        };
        let since = *observed.broken_since.get_or_insert(now);
        // A failover may take longer.
        if !self.facts().is_some_and(Facts::is_master_failing) {
            patience = patience.min(BROKEN_TIME_MAX);
        }
        if since.after(patience) <= now {
            self.note_code(&route.node, Some(CauseCode::ROUTE_BROKEN));
            let reason = describe_failures(self.broken_routes()).unwrap_or_default();
            self.pause(Some(route.node), PauseCause::Gate, reason);
        }
    }
}

impl State {
    pub(crate) fn add_routes(
        &mut self,
        transaction: u64,
        node: PeerName,
        routes: Vec<Route>,
    ) -> EntryResponse {
        let Some(facts) = self.facts_of(transaction) else { return EntryResponse::Stale };
        let known = facts.routes.entry(node).or_default();
        for route in routes {
            if known.iter().all(|other| other.way != route.way) {
                known.push(route);
            }
        }
        EntryResponse::Done
    }

    /// This also applies once the transaction is over, because a route may recover after the last step.
    pub(crate) fn note_probe(
        &mut self,
        transaction: u64,
        node: &PeerName,
        way: &RouteKind,
        probed: Probed,
    ) -> EntryResponse {
        let routes = self.facts_of(transaction).and_then(|facts| facts.routes.get_mut(node));
        let Some(route) = routes.into_iter().flatten().find(|route| route.way == *way) else {
            return EntryResponse::Stale;
        };
        route.probed = probed;
        EntryResponse::Done
    }

    fn facts_of(&mut self, transaction: u64) -> Option<&mut Facts> {
        self.transaction.as_mut().filter(|latest| latest.id == transaction)?.facts_mut()
    }
}

#[cfg(test)]
mod tests {
    use segue_api::routes::Outlook;

    use super::*;
    use crate::{
        plan::Event, steps::Outcome, strategy::UpgradeStrategy, topology::Topology, transaction::Phase,
    };

    const START: Timestamp = Timestamp(0);

    /// Runs every step of an upgrade in which a route with this outlook has stopped working.
    fn with_failing(outlook: Outlook) -> Transaction {
        let releases = ("redis-7.0".parse().unwrap(), "redis-8.0".parse().unwrap());
        let strategy = UpgradeStrategy { soak: Duration::ZERO, canary: 0, ..UpgradeStrategy::default() };
        let later = (None, Some(Box::default()));
        let mut upgrade =
            Transaction::begin_with(1, releases, strategy, Topology::of_nodes(3), later, START).unwrap().0;
        upgrade.begin_facts();
        let probed = Probed {
            has_worked: true,
            longest_gap_ms: 700,
            failure: Some("refused".to_owned()),
            ..Probed::default()
        };
        let route = Route {
            node: "n1".into(),
            way: RouteKind::Socket("/socket".to_owned()),
            clients: None,
            is_in_use: true,
            outlook,
            probed,
        };
        upgrade.facts_mut().unwrap().routes.insert("n1".into(), vec![route]);
        while let Some(id) = upgrade.pending.first().map(|pending| pending.action.id) {
            upgrade.handle(Event::Ended(id, Outcome::Done), START);
        }
        upgrade
    }

    #[test]
    fn a_broken_route_prevents_success_and_then_pauses() {
        let mut upgrade = with_failing(Outlook::Carried);
        upgrade.watch_routes(START.after(BROKEN_TIME_MAX - Duration::from_millis(1)));
        assert!(matches!(upgrade.phase, Phase::Rolling { .. }) && upgrade.paused.is_none());
        upgrade.watch_routes(START.after(BROKEN_TIME_MAX));
        assert!(upgrade.paused.unwrap().why.contains("/socket on n1"));
    }

    #[test]
    fn a_route_that_was_to_be_stranded_only_counts_as_an_interruption() {
        let upgrade = with_failing(Outlook::Stranded);
        assert!(!matches!(upgrade.phase, Phase::Rolling { .. }));
        assert_eq!(upgrade.interruption_ms(), Some(700));
    }
}
