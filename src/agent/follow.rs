//! Makes this node's store follow the agreed master while a transaction runs, and shortly after it: after the master has moved,
//! and if the store came back as a master itself.

use std::{
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use segue_config::StoreAddress;
use segue_core::PeerName;
use segue_store::{
    control::Store,
    driver::{Demoted, DriverError, StoreStatus},
};
use segue_upgrade::{state::State, transaction::Transaction};

use super::{Agent, clock::UpgradeClock};

/// Time after the end of a transaction, as this process has seen it, in which a secondary is still led to its master. Later, its
/// operator decides whom it follows.
const LATE_TIME_MAX: Duration = Duration::from_secs(600);
/// Time in which managers that have promoted a server announce it as master.
const PROMOTION_NAMED_TIME_MAX: Duration = Duration::from_secs(5);

/// Makes this node's store follow the agreed master, unless it does already. `own` is the store's newest status.
pub async fn follow_agreed(agent: &Agent, own: &StoreStatus) {
    let state = agent.state();
    let (Some(driver), true) = (&agent.driver, agent.is_current()) else { return };
    if let Err(error) = try_follow(agent, &**driver, &state, own).await
        && let Some(unsaid) = agent.log_allowed("follow")
    {
        tracing::warn!(%error, unsaid, "this node's store does not follow the agreed master yet");
    }
}

async fn try_follow(
    agent: &Agent,
    driver: &dyn Store,
    state: &State,
    own: &StoreStatus,
) -> Result<(), DriverError> {
    agent.end_circle(driver, state, own).await?;
    let running = state.running().or_else(|| agent.seen_end.lately(state, own));
    let is_agreed = |running: &Transaction| running.topology.is_master(&agent.node);
    let is_unagreed = own.is_master && running.is_some_and(|running| !is_agreed(running));
    let unagreed_time = agent.unagreed_master.note_at(is_unagreed, agent.clock.now());
    let Some(running) = running else { return Ok(()) };
    // The nodes of a cluster find their masters themselves.
    if running.topology.has_shards() {
        return Ok(());
    }
    if !running.phase.is_over() {
        if agent.yield_role(driver, running, own).await? {
            return Ok(());
        }
        agent.take_role(driver, running, own).await?;
    }
    let is_moving = running.is_moving_master();
    let Some(master) = running.topology.master().filter(|master| **master != agent.node && !is_moving) else {
        return Ok(());
    };
    let (Some(store), Some(dial)) = (agent.store_of(master), agent.dial(master)) else { return Ok(()) };
    if !own.is_master && own.follows.as_ref() == Some(&dial) {
        return Ok(());
    }
    // `segue leave` links a store directly with its master, perhaps right after the upgrade.
    if running.phase.is_over() && !own.is_master && own.follows.as_ref() == Some(&store) {
        return Ok(());
    }
    // A manager's decision is not undone. The leader adopts it.
    if driver.managers().known().iter().any(|manager| {
        manager.names_own_store || !own.is_master && own.follows.as_ref() == Some(&manager.master)
    }) {
        return Ok(());
    }
    if !driver.managers().known().is_empty() && may_be_promoted(unagreed_time) {
        return Ok(());
    }
    // A store that is no master itself, or doesn't answer, must not be followed.
    if !driver.status_of(&store).await?.is_master {
        return Ok(());
    }
    // A switchover that has begun meanwhile tells the stores itself whom to follow.
    if agent.state().transaction.as_ref().is_some_and(|now| now.pending != running.pending) {
        return Ok(());
    }
    if !own.is_master {
        tracing::info!(master = &**master, %dial, "this node's store is told to follow the agreed master");
    }
    agent.follow(driver, master, &dial).await
}

/// Returns whether this node's store may be a master because a manager has promoted it, which does not say so yet. To follow
/// another master then would lose writes.
fn may_be_promoted(unagreed_time: Option<Duration>) -> bool {
    unagreed_time.is_some_and(|time| time < PROMOTION_NAMED_TIME_MAX)
}

/// The newest transaction as long as its end concerns this node's store.
#[derive(Default)]
pub struct SeenEnd {
    /// ID of the transaction, and when this process learned that it is over.
    seen: Mutex<Option<(u64, Option<Instant>)>>,
    /// Goes on while this sidecar is outside the mesh, and so tells how long ago an end was of which it learns late.
    clock: UpgradeClock,
}

impl SeenEnd {
    /// Compares the agreed state with that of the last call. Called every second.
    pub fn note(&self, state: &State, now: Instant) {
        let Some(newest) = &state.transaction else { return };
        let mut seen = self.seen.lock();
        match &mut *seen {
            _ if !newest.phase.is_over() => {
                self.clock.time_of(newest, now);
                *seen = Some((newest.id, None));
            }
            Some((id, ended_at)) if *id == newest.id => {
                ended_at.get_or_insert(now);
            }
            // It was over before this process knew of it, perhaps for long.
            _ => *seen = None,
        }
    }

    /// Returns a transaction that ended a moment ago, if this node's store is a secondary. A sidecar that was outside the mesh during
    /// the last move of the master learns of the move and of the end at once, while its store still follows the old master.
    fn lately<'s>(&self, state: &'s State, own: &StoreStatus) -> Option<&'s Transaction> {
        let ended = state.transaction.as_ref()?;
        let seen = *self.seen.lock();
        let (_, ended_at) = seen.filter(|(id, _)| *id == ended.id)?;
        // The topology was last agreed on at the end, or up to a minute before.
        let is_recent = ended_at?.elapsed() <= LATE_TIME_MAX
            && self.clock.time_of(ended, Instant::now()) <= ended.topology.seen_at.after(LATE_TIME_MAX);
        let has_moved = ended.topology.master_moves > 0;
        (is_recent && has_moved && !own.is_master).then_some(ended)
    }
}

impl Agent {
    /// Makes this node's store follow the node that took the master's role from it, if the store has since been restarted
    /// as a master. Returns true if that was necessary.
    pub(super) async fn yield_role(
        &self,
        driver: &dyn Store,
        running: &Transaction,
        own: &StoreStatus,
    ) -> Result<bool, DriverError> {
        let Some(target) = self.switchovers.target_before_restart(running, &self.node, own) else {
            return Ok(false);
        };
        let (Some(store), Some(dial)) = (self.store_of(&target), self.dial(&target)) else {
            return Ok(false);
        };
        // The switchover was not completed, so this node's store is still the only master.
        if !driver.status_of(&store).await?.is_master {
            return Ok(false);
        }
        self.follow(driver, &target, &dial).await?;
        Ok(true)
    }

    /// Makes this node's store follow a master. If it was a master itself, what it accepted as one is lost, which is logged
    /// and counted.
    pub(super) async fn follow(
        &self,
        driver: &dyn Store,
        master: &PeerName,
        dial: &StoreAddress,
    ) -> Result<(), DriverError> {
        let _following = self.following.lock().await;
        if let Some(Demoted { writes }) = driver.follow(dial).await? {
            self.was_second_master.store(true, Relaxed);
            self.metrics.second_masters.inc();
            self.metrics.second_master_writes.inc_by(writes.unwrap_or_default());
            let writes = writes.map_or_else(|| "unknown".to_owned(), |writes| writes.to_string());
            tracing::error!(
                master = &**master,
                writes,
                "this node's store was a second master; it now replicates from the agreed one, and the writes that it \
                 accepted as a master are lost"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use segue_upgrade::{
        steps::Timestamp, strategy::UpgradeStrategy, topology::Topology, transaction::Phase,
    };

    use super::*;

    fn state(phase: Phase, master_moves: u64, seen_at: Timestamp) -> State {
        let topology = Topology { master_moves, seen_at, ..Topology::of_nodes(3) };
        let releases = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
        let begun = Transaction::begin(1, releases, UpgradeStrategy::default(), topology, seen_at);
        let (mut transaction, mut state) = (begun.unwrap().0, State::default());
        transaction.phase = phase;
        state.transaction = Some(transaction);
        state
    }

    /// Time by the clocks of other hosts. That of this host is far ahead.
    const AGREED: Timestamp = Timestamp(5000);

    fn ago(age: Duration) -> Instant {
        Instant::now().checked_sub(age).unwrap()
    }

    #[test]
    fn after_an_upgrade_only_secondaries_are_led_to_a_master_that_has_moved() {
        let is_led = |master_moves, age: Duration, is_master| {
            let (seen, ended) = (SeenEnd::default(), state(Phase::Done, master_moves, AGREED));
            seen.note(&state(Phase::Finalizing, master_moves, AGREED), ago(age));
            seen.note(&ended, ago(age));
            seen.note(&ended, Instant::now());
            let own = StoreStatus { is_master, ..StoreStatus::linked("8.0.6") };
            seen.lately(&ended, &own).is_some()
        };
        let (soon, late) = (Duration::from_secs(5), LATE_TIME_MAX + Duration::from_secs(5));
        assert!(is_led(1, soon, false));
        assert!(!is_led(0, soon, false), "nothing has moved");
        assert!(!is_led(1, late, false), "the operator may have changed it since");
        assert!(!is_led(1, soon, true));
    }

    #[test]
    fn a_store_that_sentinels_may_have_promoted_stays_master_until_they_had_time_to_say_so() {
        assert!(may_be_promoted(Some(Duration::from_secs(4))));
        assert!(!may_be_promoted(Some(Duration::from_secs(5))));
        assert!(!may_be_promoted(None), "it is the agreed master");
    }

    #[test]
    fn an_end_that_may_be_long_ago_changes_nothing() {
        let own = StoreStatus::linked("8.0.6");
        let (seen, ended) =
            (SeenEnd::default(), state(Phase::Done, 1, AGREED.after(Duration::from_secs(60))));
        seen.note(&ended, Instant::now());
        assert!(seen.lately(&ended, &own).is_none(), "the sidecar was started since");
        for (minutes, is_led) in [(5, true), (60, false)] {
            let seen = SeenEnd::default();
            seen.note(&state(Phase::Finalizing, 1, AGREED), ago(Duration::from_secs(60 * minutes)));
            seen.note(&ended, Instant::now());
            assert_eq!(
                seen.lately(&ended, &own).is_some(),
                is_led,
                "the sidecar was away for {minutes} minutes"
            );
        }
    }
}
