//! The step that moves the master's role from this node's store to another node's.

use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use segue_config::StoreAddress;
use segue_core::{PeerName, StreamPosition};
use segue_store::{
    cause::{Cause, StepError},
    driver::{StoreStatus, Switchover, SwitchoverControl},
};
use segue_upgrade::{format, state::Entry, steps::Action, transaction::Transaction};

use super::{
    Agent,
    steps::{StepContext, StepRun},
};

impl Agent {
    pub(super) async fn move_master(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let action = run.action;
        let Some(target) = &action.new_master else {
            return Err(StepError::failed(format!("action {} names no new master", action.id)));
        };
        let (Some(store), Some(dial)) = (self.store_of(target), self.dial(target)) else {
            return Err(StepError::Failed(Cause::MissingPeer {
                node: self.node.clone(),
                peer: target.clone(),
            }));
        };
        if context.transaction.topology.has_shards() {
            return self.move_in_shard(context, run, &store).await;
        }
        self.yield_leadership().await;
        let StepContext { driver, upgrade, transaction } = context;
        let own = driver.status().await?;
        if self.yield_role(&**driver, transaction, &own).await? {
            return Err(StepError::not_yet(
                "the store was restarted as a master; it now replicates from the new master",
            ));
        }
        // An interrupted move must go on, also if this fails: there may be no master.
        if own.is_master {
            self.check_dial(target, &dial).await.map_err(StepError::NotYet)?;
        }
        // An earlier attempt may have moved the role to another node than this one is to.
        if let Some(earlier) = self.switchovers.target(transaction, &self.node).filter(|to| to != target)
            && let Some(store) = self.store_of(&earlier)
            && driver.status_of(&store).await.is_ok_and(|status| status.is_master)
        {
            return Err(StepError::not_yet(format!(
                "{earlier} is master already, but the sidecars have not agreed on that yet"
            )));
        }
        let switchover = Switchover { to: store, dial, pause_time_max: upgrade.pause_time_max };
        let fence = Fence { agent: self, action, target, own, transaction, pauses: Mutex::default() };
        let moved = driver.switch_over(&switchover, &fence).await;
        self.tell_pauses(run, fence.pauses, moved.is_ok()).await;
        let moved = moved?;
        if moved.had_moved && run.write_pause.is_none() {
            run.output.push(
                "it is not known for how long writes were paused: the sidecar was interrupted meanwhile"
                    .to_owned(),
            );
        }
        run.output.extend(moved.notes);
        Ok(())
    }

    /// Checks that this node's store could follow another node at this address.
    ///
    /// # Errors
    /// The reason, with the remedy.
    pub(super) async fn check_dial(&self, node: &PeerName, dial: &StoreAddress) -> Result<(), Cause> {
        self.environment.try_dial(dial).await.map_err(|error| Cause::DialSilent {
            node: self.node.clone(),
            peer: node.clone(),
            dial: dial.clone(),
            error: error.to_string(),
        })
    }

    /// Reports for how long a move of the master's role, or the attempt at one, has paused writes.
    pub(super) async fn tell_pauses(
        &self,
        run: &mut StepRun<'_>,
        pauses: Mutex<Vec<Duration>>,
        has_moved: bool,
    ) {
        for pause in pauses.into_inner() {
            let tried = if has_moved { "" } else { ", by a try that did not complete the move" };
            run.output.push(format!("writes were paused for {} ms{tried}", pause.as_millis()));
            run.write_pause = run.write_pause.max(Some(pause));
            self.tell_pause(pause).await;
        }
    }

    /// Tells all sidecars for how long writes were paused, if that is the longest time and all of them know such an entry.
    pub(super) async fn tell_pause(&self, pause: Duration) {
        let state = self.state();
        let longest_ms = state.running().and_then(|running| running.longest_pause_ms);
        let is_longest = longest_ms.is_none_or(|longest_ms| pause > Duration::from_millis(longest_ms));
        if is_longest && state.format >= format::PAUSES {
            let pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
            let _logged = self.propose(Entry::Paused { at: self.now(), pause_ms }).await;
        }
    }
}

/// Lets a switchover take the first step that can't be undone only if all sidecars agree that it is still wanted.
struct Fence<'a> {
    agent: &'a Agent,
    action: &'a Action,
    target: &'a PeerName,
    own: StoreStatus,
    transaction: &'a Transaction,
    /// Pauses of writes that the driver has measured.
    pauses: Mutex<Vec<Duration>>,
}

#[async_trait]
impl SwitchoverControl for Fence<'_> {
    /// Claims the action, and records the target, because the role may have moved from now on.
    async fn still_wanted(&self) -> bool {
        let Self { agent, action, target, own, transaction, .. } = self;
        if !agent.claim(action).await {
            return false;
        }
        let recorded = agent.switchovers.record(transaction, target, own);
        if let Err(error) = &recorded {
            tracing::error!(%error, "the master's role stays here, because the switchover can't be recorded");
        }
        recorded.is_ok()
    }

    fn writes_paused(&self, time: Duration) {
        self.pauses.lock().push(time);
    }

    fn secondary_position(&self) -> Option<StreamPosition> {
        self.agent.environment.position_of(self.target)
    }

    fn carries_secondary(&self) -> Option<bool> {
        self.agent.environment.carries(self.target)
    }
}
