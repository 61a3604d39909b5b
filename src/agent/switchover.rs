//! The step that moves the master's role from this node's store to another node's.

use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use segue_config::StoreAddress;
use segue_core::{PeerName, StreamPosition};
use segue_store::{
    cause::{Cause, StepError},
    driver::{StoreStatus, Switchover, SwitchoverControl},
    switchover::{Agreement, parking_address},
};
use segue_upgrade::{authority::RoleChange, format, roles, state::Entry, steps::Action};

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
        let StepContext { driver, upgrade, transaction } = context;
        let is_committed = transaction.topology.is_master(target);
        let own = match driver.status().await {
            // A server that is down misleads no client.
            Err(_) if is_committed && !transaction.is_held(target) => return Ok(()),
            own => own?,
        };
        // The driver would fence a sidecar that is correcting the roles.
        let is_held = transaction.is_held(target) || transaction.is_held(&self.node);
        let is_continued =
            !self.is_fenced(transaction) && own.follows.as_ref().is_none_or(|source| *source == dial);
        let is_ready = match own.is_master {
            _ if is_held || own.follows == Some(parking_address()) => false,
            true => !is_committed && !driver.status_of(&store).await?.is_master,
            false if self.followed_node(&own).is_some_and(|source| source != *target) => false,
            false => is_continued || driver.status_of(&store).await?.is_master,
        };
        if !is_ready {
            return Err(StepError::not_yet("the sidecars are correcting the roles of the servers"));
        } else if own.is_master {
            self.check_dial(target, &dial).await.map_err(StepError::NotYet)?;
            // Not earlier, because an election would delay the sidecars that are restoring a master.
            self.yield_leadership().await;
        }
        let switchover = Switchover { to: store, dial, pause_time_max: upgrade.pause_time_max };
        let lease = Mutex::new(Lease { term: transaction.role_epoch().1, observed_at: None });
        let mover = Mover { agent: self, context, action, target, own, lease, pauses: Mutex::default() };
        let moved = driver.switch_over(&switchover, &mover).await;
        self.tell_pauses(run, mover.pauses, moved.is_ok()).await;
        let moved = moved?;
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

/// This sidecar's authority over one attempt at a switchover.
struct Mover<'a> {
    agent: &'a Agent,
    context: &'a StepContext,
    action: &'a Action,
    target: &'a PeerName,
    own: StoreStatus,
    lease: Mutex<Lease>,
    /// Pauses of writes that the driver has measured.
    pauses: Mutex<Vec<Duration>>,
}

#[derive(Clone, Copy)]
struct Lease {
    /// The term after this sidecar's latest change.
    term: u64,
    /// The host's uptime when the roles were last observed and then confirmed.
    observed_at: Option<Duration>,
}

impl Mover<'_> {
    /// Renews the lease if nobody else claims the role and the sidecars confirm the term, by a claim or by the
    /// beginning of the switchover to this process.
    async fn renew(&self, successor_run: Option<Option<String>>) -> bool {
        let Self { agent, context, action, target, .. } = self;
        let seen = agent.observe(&*context.driver, None).await;
        if !agent.view(&seen).is_some_and(|view| roles::is_undisputed(&view, target)) {
            return false;
        }
        let is_confirmed = match successor_run {
            Some(run) => {
                let manager_epoch = seen.verdict.as_ref().map(|verdict| verdict.epoch);
                self.change(RoleChange::Begin { action: action.id, run, manager_epoch }).await
            }
            None => {
                let is_claimed = agent.claim(action).await;
                is_claimed
                    && agent.state().running().is_some_and(|now| now.role_epoch().1 == self.lease.lock().term)
            }
        };
        self.lease.lock().observed_at = is_confirmed.then_some(seen.at);
        is_confirmed && agent.check_lease(seen.at).is_ok()
    }

    async fn change(&self, change: RoleChange) -> bool {
        let term = self.lease.lock().term;
        let is_done = self.agent.change_role(self.context.transaction.id, term, change).await;
        self.lease.lock().term += u64::from(is_done);
        is_done
    }
}

#[async_trait]
impl Agreement for Mover<'_> {
    async fn begin(&self, run: Option<String>) -> bool {
        self.renew(Some(run)).await
    }

    async fn commit(&self) -> bool {
        self.change(RoleChange::Appoint(self.target.clone())).await
    }

    async fn end(&self, is_released: bool) {
        let (target, own) = (self.target.clone(), self.agent.node.clone());
        self.change(if is_released { RoleChange::Release(target) } else { RoleChange::Appoint(own) }).await;
    }
}

#[async_trait]
impl SwitchoverControl for Mover<'_> {
    /// Permits an unfenced switchover, and records its target, because the role may have moved from now on.
    async fn still_wanted(&self) -> bool {
        if !self.renew(None).await {
            return false;
        }
        let recorded = self.agent.switchovers.record(&self.context.transaction, self.target, &self.own);
        if let Err(error) = &recorded {
            tracing::error!(%error, "the master's role stays here, because the switchover can't be recorded");
        }
        recorded.is_ok()
    }

    async fn may_act(&self) -> bool {
        let observed_at = self.lease.lock().observed_at;
        observed_at.is_some_and(|at| self.agent.check_lease(at).is_ok()) || self.renew(None).await
    }

    fn agreement(&self) -> Option<&dyn Agreement> {
        self.agent.is_fenced(&self.context.transaction).then_some(self)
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
