//! The switchover step, which moves the master role from this node's server to another node's.

use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use segue_api::{cause_code::CauseCode, code::Code};
use segue_core::{PeerName, StreamPosition};
use segue_store::{
    carried::ClientImpact,
    cause::{Cause, StepError},
    driver::{Moved, StoreStatus, Switchover, SwitchoverControl},
    switchover::{Agreement, Party, parking_address},
};
use segue_upgrade::{
    compat::{Feature, FormatRules},
    roles::{self, TIMERS},
    rollback::queries::RepairQueries,
    standby,
    state::authority::RoleChange,
    steps::Action,
    transaction::Transaction,
};

use super::{StepContext, StepRun, shards};
use crate::{
    checks::preconditions::{self, Act, Promotion},
    mesh::Mesh,
    node::{Node, change::is_rolling_back},
    roles::Roles,
    routes::client_route::ClientRoute,
};

/// The settings that decide how a server keeps its data, and how many keys and clients it accepts.
const POLICY: [&str; 4] = ["appendonly", "save", "maxmemory-policy", "maxclients"];

/// How long a rollback's early switchover waits for its successor, if another replica could be restored instead.
const RELIEF_WAIT_MAX: Duration = Duration::from_secs(10);

/// Maximum number of unsuccessful cluster failover requests per step. Retries are needed because elections in two shards can
/// collide once or twice.
const FAILOVER_REQUESTS_MAX: u32 = 3;

impl StepContext<'_> {
    pub(super) async fn move_master(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        match self.try_move(run).await {
            Err(StepError::NotYet(cause)) if self.gives_up_relief(&cause, run.action) => {
                Err(StepError::Failed(cause))
            }
            moved => moved,
        }
    }

    /// Returns whether a rollback had better restore another replica than keep waiting for this successor.
    fn gives_up_relief(&self, cause: &Cause, action: &Action) -> bool {
        let passes_soon =
            [CauseCode::SAVING, CauseCode::ROLES_UNSETTLED].map(Some).contains(&cause.any_code());
        !passes_soon
            && self.time_waited(action) >= RELIEF_WAIT_MAX
            && self.transaction.topology.is_master(&self.node.name)
            && self.transaction.may_postpone_relief(&self.node.name)
    }

    async fn try_move(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        let (Self { driver, upgrade, transaction, .. }, action) = (self, run.action);
        let Some(target) = &action.new_master else {
            return Err(StepError::failed(format!("action {} names no new master", action.id)));
        };
        let missing = Cause::MissingPeer { node: self.node.name.clone(), peer: target.clone() };
        let (to, dial) =
            self.node.store_of(target).zip(self.node.dial(target)).ok_or(StepError::Failed(missing))?;
        let hook_held_back = self.steps.master_moved.hold_back().await;
        let own = match driver.status().await {
            // The role has moved, and an old master that is down has no clients left to redirect.
            Err(_) if transaction.topology.is_master(target) && !transaction.is_held(target) => return Ok(()),
            own => own?,
        };
        let route =
            if own.is_master { self.steps.fixed_address.prepare_clients(transaction).await? } else { None };
        let writing = self.steps.roles.file.lock.lock().await;
        let mover = Mover {
            context: self,
            node: self.node,
            mesh: self.mesh,
            action,
            target,
            own,
            attempt: Mutex::default(),
        };
        let moved = mover.run(&Switchover { to, dial, pause_time_max: upgrade.pause_time_max }).await;
        drop((writing, hook_held_back));
        let Attempt { mut pauses, impact, demotion, .. } = mover.attempt.into_inner();
        if let Demotion::Unsaved(why) = demotion
            && moved.is_ok()
        {
            run.output.push(format!(
                "the server would restart as a second master, because its new role can't be saved: {why}"
            ));
        }
        if let Some(impact) = impact {
            let of_server = pauses.pop().unwrap_or_default();
            pauses.push(of_server.max(impact.longest_wait));
        }
        if moved.is_ok() {
            run.output.push(format!("handed the master role to {target}"));
        }
        run.failover_requests += u32::from(transaction.topology.has_shards() && !pauses.is_empty());
        let tried = match &moved {
            Ok(_) => String::new(),
            Err(why) => format!(", but the switchover was not confirmed: {why}"),
        };
        for pause in pauses {
            run.output.push(format!("writes were paused for {} ms{tried}", pause.as_millis()));
            self.mesh.record_pause(pause).await;
        }
        run.output.extend(impact.and_then(|impact| impact.disconnections()));
        if let Some(effect) = route.and_then(ClientRoute::effect)
            && moved.is_ok()
        {
            run.output.push(format!("the role has left {}: {effect}", self.node.name));
        }
        match moved {
            Err(error) if run.failover_requests >= FAILOVER_REQUESTS_MAX => Err(StepError::fails(
                Code::MasterStays,
                format!(
                    "{error}; no more than {FAILOVER_REQUESTS_MAX} tries are made, because each may pause the writes of the shard for 5 s"
                ),
            )),
            moved => moved.map(|moved| run.output.extend(moved.notes)),
        }
    }
}

/// The agent's side of one switchover attempt. The server driver calls it to check that it may still change roles, and to record
/// its progress in the agreed state.
struct Mover<'a> {
    context: &'a StepContext<'a>,
    node: &'a Node,
    mesh: &'a Mesh,
    action: &'a Action,
    target: &'a PeerName,
    own: StoreStatus,
    attempt: Mutex<Attempt>,
}

#[derive(Default)]
struct Attempt {
    /// Number of role changes that this attempt has committed to the agreed state. Each one increments the term.
    terms: u64,
    /// The host's uptime when the servers' roles were last observed and then confirmed with the mesh. Commands that change a role
    /// may be sent only for a short time (the lease) after this.
    observed_at: Option<Duration>,
    /// The manager's epoch at that time.
    manager_epoch: Option<u64>,
    /// Whether the lease has had to be renewed since the attempt began.
    has_stalled: bool,
    /// Durations of the write pauses that the driver measured.
    pauses: Vec<Duration>,
    /// The impact of the most recent write pause on clients.
    impact: Option<ClientImpact>,
    demotion: Demotion,
}

/// Whether the old master's config files start it as a replica.
#[derive(Default, PartialEq, Eq)]
enum Demotion {
    /// Nothing is left to do.
    #[default]
    Settled,
    /// The sidecar can't edit the files, so the server rewrites them once it is demoted.
    LeftToServer,
    Unsaved(String),
}

/// The entry with which the mesh confirms that this sidecar is still in charge.
enum Proof {
    /// Records that the switchover to the server with this run ID has begun.
    Begin { successor_run: Option<String> },
    /// Claims the action again.
    Claim,
}

impl Mover<'_> {
    fn is_standby(&self, node: &PeerName) -> bool {
        standby::of_shard(&self.context.transaction, node) == Some(node)
    }

    fn roles(&self) -> &Roles {
        &self.context.steps.roles
    }

    async fn run(&self, switchover: &Switchover) -> Result<Moved, StepError> {
        let own = &self.own;
        let StepContext { driver, transaction, .. } = self.context;
        if transaction.topology.has_shards() {
            // A role that has moved already may leave the cluster unsettled for a moment.
            if own.is_master {
                self.context.check_shards(self.action.step).await?;
                self.check_preconditions(switchover).await?;
            }
            return Ok(shards::cluster(*driver)?
                .fail_over(&switchover.to, self)
                .await
                .map(|()| Moved::default())?);
        }
        if !self.are_roles_as_expected(switchover).await? {
            return Err(StepError::waits(
                CauseCode::ROLES_UNSETTLED,
                "the sidecars are correcting the roles of the servers",
            ));
        }
        if own.is_master {
            self.check_preconditions(switchover).await?;
            // Leadership is given up only now, because the Raft election would delay the sidecars that are restoring a master. A
            // rollback leaves it to the stop that follows, because applications are waiting for the old release.
            if !self.is_rolling_back() {
                self.mesh.yield_leadership().await;
            }
        }
        let _switching_over = self.roles().switching_over.lock().await;
        let moved = driver.switch_over(switchover, self).await?;
        // A driver without sessions runs somebody else's code, whose word is no evidence.
        if driver.fencing().is_none() && !driver.status_of(&switchover.to).await?.is_master {
            return Err(StepError::waits(
                Code::MasterStays,
                format!("the driver has reported a switchover, but {} is not a master", self.target),
            ));
        }
        Ok(moved)
    }

    async fn check_preconditions(&self, switchover: &Switchover) -> Result<(), StepError> {
        let promotion = Act::Promotion(self.observe_successor(switchover).await?);
        let waited = self.context.time_waited(self.action);
        preconditions::permit(promotion, &self.context.transaction, waited).map(drop)
    }

    async fn observe_successor(
        &self,
        Switchover { to, dial, .. }: &Switchover,
    ) -> Result<Promotion, StepError> {
        let &Self { target, ref own, .. } = self;
        let driver = &self.context.driver;
        let lacks_rules = match self.mesh.report_of(target).await.map_err(StepError::NotYet)? {
            Some(report) => {
                Some(report.problems.iter().any(|problem| problem.reason == CauseCode::RULES_MISSING.label()))
            }
            // Older sidecars never report this, and explicit links need no rules.
            None if !self.mesh.rules().has(Feature::MissingRules)
                || self.node.config().intercept.is_none() =>
            {
                Some(false)
            }
            None => None,
        };
        // In a sharded cluster, the old master replicates from whatever address its successor announces.
        let is_dialled = !self.context.transaction.topology.has_shards();
        Ok(Promotion {
            successor: target.clone(),
            is_saving: driver.status_of(to).await?.is_saving,
            lacks_rules,
            unreachable: if is_dialled { self.node.check_dial(target, dial).await.err() } else { None },
            overflow: self.context.overflow_of(target, to).await?,
            quorum: preconditions::quorum_of_successor(*driver, to, own).await,
        })
    }

    /// Returns whether the servers' current roles allow the switchover to start or finish. If not, a sidecar is already
    /// correcting the roles, and proceeding would interrupt that work by closing its connections to the servers.
    async fn are_roles_as_expected(
        &self,
        Switchover { to, dial, .. }: &Switchover,
    ) -> Result<bool, StepError> {
        let &Self { target, ref own, .. } = self;
        let StepContext { driver, transaction, .. } = self.context;
        let is_held = transaction.is_held(target) || transaction.is_held(&self.node.name);
        let is_parked = own.follows == Some(parking_address());
        if is_held || is_parked {
            return Ok(false);
        }
        if own.is_master {
            // A new attempt must not begin while the successor is a second master.
            return Ok(!transaction.topology.is_master(target) && !driver.status_of(to).await?.is_master);
        }
        if self.node.followed_node(own).is_some_and(|source| source != *target) {
            return Ok(false);
        }
        // An earlier attempt has demoted this server. Without a commit point, only this sidecar can promote the successor.
        let must_finish =
            !self.node.is_fenced(transaction) && own.follows.as_ref().is_none_or(|source| source == dial);
        Ok(must_finish || driver.status_of(to).await?.is_master)
    }

    /// Renews the lease, the short period in which this sidecar may change roles. Renewal fails if another server claims to be
    /// master, or if the mesh has made a newer role decision.
    async fn renew(&self, proof: Proof) -> bool {
        let Self { context, action, target, .. } = self;
        let view = self.roles().observe(context.driver, None).await.ok();
        let Some(view) = view.filter(|view| roles::is_undisputed(view, target)) else { return false };
        let manager_epoch = view.manager.map(|manager| manager.epoch);
        let term = context.transaction.term() + self.attempt.lock().terms;
        let is_confirmed = match proof {
            Proof::Begin { successor_run: run } => {
                self.change(RoleChange::Begin { action: action.id, run, manager_epoch }).await
            }
            Proof::Claim => {
                self.attempt.lock().has_stalled = true;
                // A later confirmation would be of no use, and clients may be waiting.
                let is_claimed =
                    self.node.clock.timeout(TIMERS.lease, self.mesh.claim(action)).await == Some(true);
                is_claimed && self.mesh.state().running().map(Transaction::term) == Some(term)
            }
        };
        let mut attempt = self.attempt.lock();
        (attempt.observed_at, attempt.manager_epoch) = (is_confirmed.then_some(view.at), manager_epoch);
        is_confirmed && self.node.is_within_lease(view.at)
    }

    fn has_lease(&self) -> bool {
        let observed_at = self.attempt.lock().observed_at;
        observed_at.is_some_and(|at| self.node.is_within_lease(at))
    }

    /// Returns whether the servers themselves show that nobody has replaced the old master. Without a commit, another sidecar can
    /// only promote a server after it has closed this one's sessions, and anybody else's promotion is visible.
    async fn is_unreplaced(&self) -> bool {
        let Self { context, target, .. } = self;
        let Ok(view) = self.roles().observe(context.driver, None).await else { return false };
        view.servers.values().all(Option::is_some)
            && view.transaction.topology.is_master(&self.node.name)
            && view.serving().all(|node| *node == self.node.name)
            && roles::is_undisputed(&view, target)
            && self.node.is_within_lease(view.at)
    }

    async fn change(&self, change: RoleChange) -> bool {
        let terms = self.attempt.lock().terms;
        let is_done = self.roles().change_role(&self.context.transaction, terms, change).await.is_ok();
        self.attempt.lock().terms += u64::from(is_done);
        is_done
    }
}

#[async_trait]
impl Agreement for Mover<'_> {
    async fn begin(&self, run: Option<String>) -> bool {
        self.renew(Proof::Begin { successor_run: run }).await
    }

    fn can_commit(&self) -> bool {
        self.mesh.status().leader.is_some()
    }

    async fn commit(&self) -> bool {
        // A manager or an operator may have promoted the old master again, and the successor would lack its latest writes.
        let has_stalled = self.attempt.lock().has_stalled;
        if has_stalled && !self.node.is_parked(self.context.driver).await {
            return false;
        }
        self.change(RoleChange::Appoint(self.target.clone())).await
    }

    async fn end(&self, is_released: bool) {
        let target = self.target.clone();
        let own = self.node.name.clone();
        self.change(if is_released { RoleChange::Release(target) } else { RoleChange::Appoint(own) }).await;
    }
}

#[async_trait]
impl SwitchoverControl for Mover<'_> {
    /// Returns whether an unfenced switchover may proceed. Such a switchover is recorded in the agreed state only once the role
    /// has moved. Outside a sharded cluster, the successor's name is therefore saved to disk first, since it may become master at
    /// any time from now on.
    async fn still_wanted(&self) -> bool {
        let Self { context: StepContext { transaction, .. }, target, own, .. } = self;
        if transaction.topology.has_shards() {
            return self.mesh.claim(self.action).await;
        }
        if !self.renew(Proof::Claim).await {
            return false;
        }
        let manager_epoch = self.attempt.lock().manager_epoch;
        let recorded = self.roles().switchovers.record(transaction, target, own, manager_epoch);
        if let Err(error) = &recorded {
            tracing::error!(%error, "the switchover can't be recorded, so the role stays here");
        }
        recorded.is_ok()
    }

    async fn may_act(&self) -> bool {
        self.has_lease() || self.renew(Proof::Claim).await
    }

    async fn may_undo(&self) -> bool {
        let is_fenced = self.node.is_fenced(&self.context.transaction);
        self.has_lease() || is_fenced && self.is_unreplaced().await || self.renew(Proof::Claim).await
    }

    fn agreement(&self) -> Option<&dyn Agreement> {
        self.node.is_fenced(&self.context.transaction).then_some(self)
    }

    async fn save_demotion(&self) {
        if !self.node.saves_roles() {
            self.attempt.lock().demotion = Demotion::Unsaved("save_roles is off".to_owned());
            return;
        }
        let Self { context: StepContext { driver, transaction, .. }, target, own, .. } = self;
        let demotion = match self.roles().file.save_demotion(*driver, transaction, target).await {
            Ok(()) => Demotion::Settled,
            Err(_) if self.roles().file.may_rewrite_config(own, transaction) => Demotion::LeftToServer,
            Err(why) => Demotion::Unsaved(why),
        };
        self.attempt.lock().demotion = demotion;
    }

    async fn save_parking(&self) {
        let has_edited_files = self.attempt.lock().demotion == Demotion::Settled;
        if has_edited_files {
            self.roles().file.save_parking(self.context.driver).await;
        }
    }

    fn needs_rewrite(&self, party: Party) -> bool {
        party == Party::OldMaster && self.attempt.lock().demotion == Demotion::LeftToServer
    }

    fn writes_paused(&self, time: Duration) {
        self.attempt.lock().pauses.push(time);
    }

    fn clients_resumed(&self, impact: ClientImpact) {
        self.attempt.lock().impact = Some(impact);
    }

    fn ignored_settings(&self) -> Vec<String> {
        let mut ignored = self.context.upgrade.ignore_settings.clone();
        let transaction = &self.context.transaction;
        // The preflight has compared the successor with the original master, whose policy applies whatever a stand-in has.
        let is_return = transaction.options().is_some_and(|options| options.return_to.contains(self.target));
        if (is_return || self.is_standby(&self.node.name)) && !self.is_rolling_back() {
            ignored.extend(POLICY.map(str::to_owned));
        }
        ignored
    }

    fn waived(&self) -> Vec<CauseCode> {
        self.context.transaction.facts().into_iter().flat_map(|facts| facts.waived.clone()).collect()
    }

    fn has_waivers(&self) -> bool {
        FormatRules::of_upgrade(&self.context.transaction).has(Feature::Waivers)
    }

    fn passes_settings_on(&self) -> bool {
        let StepContext { transaction, node, .. } = self.context;
        transaction.repairs().is_none_or(|repairs| !repairs.revived.contains_key(&node.name))
    }

    fn promotes_standby(&self) -> bool {
        self.is_standby(self.target)
    }

    fn is_rolling_back(&self) -> bool {
        is_rolling_back(&self.context.transaction)
    }

    fn secondary_position(&self) -> Option<StreamPosition> {
        self.node.relay.position_of(self.target)
    }

    fn carries_secondary(&self) -> Option<bool> {
        self.node.relay.carries(self.target)
    }

    fn corrects_bus(&self) -> bool {
        self.node.relay.carries_bus_to(self.target)
    }

    fn relies_on_acknowledgements(&self) -> bool {
        false
    }
}
