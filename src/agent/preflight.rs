//! The preflight step, which checks that this node can be upgraded before anything is changed.

use segue_api::{cause_code::CauseCode, code::Code};
use segue_config::{Config, ReleaseSetting, StoreAddress, intercept::InterceptMode};
use segue_core::{PeerName, Release};
use segue_intercept::{Plan, watch};
use segue_store::{
    cause::{Cause, DriverError, StepError},
    control::{Store, WriteQuorum},
    driver::StoreStatus,
    upkeep::{Obstacle, Readiness, Roles, Source},
};
use segue_upgrade::{
    format,
    state::Entry,
    steps::{Generation, Step},
    topology::SMALL_NODES_MAX,
    transaction::{SavedSnapshot, Transaction},
};

use super::{
    Agent,
    guard::{self, Quorum},
    is_release,
    steps::{StepContext, StepRun},
    stop::direct_replicas,
};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::check_announced;
#[doc(hidden)]
pub use segue_hosts::hooks::{check_hook, check_program};

/// Number of attempts to reach this node's server, or a link to another node, before the preflight fails. A failure aborts the
/// whole upgrade, so a single timeout on a busy server shouldn't cause one.
const TRIES_MAX: u32 = 3;

impl Agent {
    pub(super) async fn preflight(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let failed = |cause| Err(StepError::Failed(cause));
        for (key, hook) in context.upgrade.hooks.all() {
            if let Err(why) = check_hook(hook, &self.config(), self.search_path.as_deref()) {
                return failed(Cause::HookUnusable { key, why });
            }
        }
        if let Some(why) = self.full_disk(&context.upgrade) {
            return failed(why);
        }
        if let ReleaseSetting::Fixed(release) = &self.config().node.release {
            return failed(Cause::FixedRelease(release.clone()));
        }
        if let Some(Obstacle { problem, remedy }) = rules_obstacle(&self.config()) {
            return failed(Cause::Other(format!("{problem}: {remedy}")));
        }
        let Some(master) = context.transaction.topology.master_of(&self.node) else {
            return failed(Cause::NoSingleMaster { shard: None });
        };
        if *master != self.node && self.dial(master).is_none() {
            return failed(Cause::MissingPeer { node: self.node.clone(), peer: master.clone() });
        }
        let mut tries = 1;
        let own = loop {
            match context.driver.status().await {
                Ok(own) => break own,
                Err(error) if tries >= TRIES_MAX => {
                    return failed(Cause::StoreSilent(error));
                }
                Err(_) => tries += 1,
            }
            self.clock.sleep(super::PERIOD).await;
        };
        if context.transaction.topology.has_shards() {
            self.check_shards(context, Step::Preflight).await?;
        } else {
            self.check_dials(context).await?;
            let missing = context.driver.preflight().await?;
            // The order of the nodes depends on it, and a sidecar that was just started has not found the managers yet.
            if context.driver.managers().are_on_own_host()
                && self.state().format >= format::MANAGERS
                && !context.transaction.topology.hosts_manager(&self.node)
            {
                return Err(StepError::waits(
                    CauseCode::AWAITING_MESH,
                    "the other sidecars don't know yet that a manager runs on this node's host",
                ));
            }
            run.output.extend(missing);
            let is_watched = !context.driver.managers().known().is_empty();
            check_address(&self.config(), &*context.driver, is_watched).await.map_err(StepError::Failed)?;
        }
        let from = &context.transaction.from;
        let is_upgraded = context.transaction.follows_servers()
            && self.check_release(context, &own, Generation::Old).is_err()
            && self.check_release(context, &own, Generation::New).is_ok();
        match self.release_of(&own) {
            _ if is_upgraded => {}
            Some(release) if is_release(&release, from) => {}
            release => {
                let found = release.map_or(own.version.clone(), |release| release.to_string());
                return failed(Cause::NotOldRelease { found, from: from.clone() });
            }
        }
        if own.is_master != (*master == self.node) {
            return failed(Cause::RoleChanged { is_master: own.is_master });
        }
        self.check_readiness(context, master, run).await?;
        self.check_quorum(context, master, &own).await?;
        if let Some(store) = &self.config().node.store
            && let Some(Obstacle { problem, remedy }) =
                comparison_obstacle(&self.config(), &*context.driver, store).await?
        {
            return failed(Cause::Other(format!("{problem}: {remedy}")));
        }
        self.record_old_store(context, &own, run).await;
        if !is_upgraded {
            self.check_both_start(context, run).await?;
        }
        if let Some(hook) = &context.upgrade.hooks.save_snapshot
            && saves_snapshot(&context.transaction, &self.node)
        {
            self.run_hook_for(Generation::Old, hook, context, run).await?;
            self.record_snapshot(run).await;
        }
        Ok(())
    }

    /// Checks that this node's server is able to take on every role that the upgrade may assign to it.
    async fn check_readiness(
        &self,
        context: &StepContext,
        master: &PeerName,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let (Some(upkeep), config, transaction) = (self.upkeep(), self.config(), &context.transaction) else {
            return Ok(());
        };
        let topology = &transaction.topology;
        let shard =
            topology.members.keys().filter(|node| topology.shard_of(node) == topology.shard_of(&self.node));
        let may_lead = !transaction.keeps_role(master) && transaction.source_of(&self.node).is_none();
        let sources = shard.filter(|node| !transaction.keeps_role(master) || *node == master);
        let roles = roles(&config, sources, Some(master).filter(|_| may_lead), Some(&transaction.to), true);
        let Readiness { notes, obstacles } = upkeep.readiness(&roles).await?;
        run.output.extend(notes);
        let problems: Vec<_> =
            obstacles.iter().map(|obstacle| format!("{}; {}", obstacle.problem, obstacle.remedy)).collect();
        if problems.is_empty() {
            Ok(())
        } else {
            Err(StepError::Failed(Cause::Family(Code::RoleUnfit, problems.join("; "))))
        }
    }

    /// Checks that this node's server, if it can become master, would accept writes while any batch of the plan restarts.
    async fn check_quorum(
        &self,
        context: &StepContext,
        master: &PeerName,
        own: &StoreStatus,
    ) -> Result<(), StepError> {
        let StepContext { driver, transaction, .. } = context;
        let replicas: Vec<_> = direct_replicas(transaction, master).collect();
        let may_succeed =
            replicas.contains(&&self.node) && !own.is_reserve && !transaction.keeps_role(master);
        if transaction.waives(CauseCode::MIN_REPLICAS) || !(own.is_master || may_succeed) {
            return Ok(());
        }
        let in_batch =
            |batch: &Vec<PeerName>| batch.iter().filter(|node| replicas.binary_search(node).is_ok()).count();
        let leaving = transaction.batches.iter().map(in_batch).max().unwrap_or_default();
        match quorum_obstacle(&self.node, &**driver, replicas.len(), leaving).await {
            Some(Obstacle { problem, remedy }) => {
                Err(StepError::Failed(Cause::Coded(CauseCode::MIN_REPLICAS, format!("{problem}; {remedy}"))))
            }
            None => Ok(()),
        }
    }

    /// Checks that this node's server could replicate from every other node, since any of them may become master.
    async fn check_dials(&self, context: &StepContext) -> Result<(), StepError> {
        for node in context.transaction.topology.members.keys().filter(|node| **node != self.node) {
            let Some(dial) = self.dial(node) else { continue };
            let mut tries = 1;
            while let Err(why) = self.check_dial(node, &dial).await {
                if tries >= TRIES_MAX {
                    return Err(StepError::Failed(why));
                }
                tries += 1;
                self.clock.sleep(super::PERIOD).await;
            }
        }
        Ok(())
    }

    /// Records the snapshot's location, which is the last output line of the `save_snapshot` hook, in the agreed state. Does
    /// nothing if the mesh's format level is too low for that entry.
    async fn record_snapshot(&self, run: &StepRun<'_>) {
        if let Some(place) = run.output.last()
            && self.state().format >= format::SAVED
        {
            let snapshot = SavedSnapshot { node: self.node.clone(), place: place.clone() };
            let _logged = self.propose(Entry::Saved { at: self.now(), snapshot }).await;
        }
    }
}

/// Returns the problem and its remedy if this node is configured for interception but its nftables rules are not installed.
#[must_use]
pub fn rules_obstacle(config: &Config) -> Option<Obstacle> {
    let is_missing = Plan::of(config).is_some() && watch::wanted(&config.state.dir).is_none();
    is_missing.then(|| Obstacle {
        problem: "the interception rules are not installed, so replication would bypass Segue".to_owned(),
        remedy: "run segue deploy again, or segue intercept install as root on this node".to_owned(),
    })
}

/// Returns an obstacle if this node's server, as the master of `replicas`, would refuse writes while some of them are `leaving`.
pub async fn quorum_obstacle(
    node: &PeerName,
    driver: &dyn Store,
    replicas: usize,
    leaving: usize,
) -> Option<Obstacle> {
    if leaving == 0 {
        return None;
    }
    // The current master also counts replicas outside the deployment.
    let planned =
        |own: WriteQuorum| Quorum::without(WriteQuorum { good: own.good.max(replicas), ..own }, leaving);
    let problem = guard::shortfall(node, &driver.write_quorum(None).await.map(planned))?.message();
    let smaller_batch = if leaving > 1 { "use a smaller batch, " } else { "" };
    let remedy = format!(
        "{smaller_batch}add a replica, lower that setting on all servers, or accept the outage with segue upgrade start --waive {}",
        CauseCode::MIN_REPLICAS
    );
    Some(Obstacle { problem, remedy })
}

/// Returns an obstacle if the gates are configured to compare keys but the sidecar's user lacks permission to read them on
/// `store`.
///
/// # Errors
/// The server doesn't respond.
pub async fn comparison_obstacle(
    config: &Config,
    driver: &dyn Store,
    store: &StoreAddress,
) -> Result<Option<Obstacle>, DriverError> {
    if config.upgrade.as_ref().is_some_and(|upgrade| upgrade.sample_keys == 0) {
        return Ok(None);
    }
    let all = driver.setup().survey(store, true).await?;
    if all.missing_rights.is_empty()
        || all.missing_rights == driver.setup().survey(store, false).await?.missing_rights
    {
        return Ok(None);
    }
    Ok(Some(Obstacle {
        problem: format!("the sidecar's user lacks {}", all.missing_rights.join(" ")),
        remedy: all.grant,
    }))
}

/// Lists the roles that the readiness check must cover for this node's server: replicating from any of `nodes`, and taking over
/// as master from `replaces`. In a large cluster, only the first few nodes are included as a sample.
pub fn roles<'a>(
    config: &'a Config,
    nodes: impl Iterator<Item = &'a PeerName>,
    replaces: Option<&'a PeerName>,
    to: Option<&'a Release>,
    may_fix: bool,
) -> Roles<'a> {
    let source = |node: &PeerName| {
        Some(Source { node: node.clone(), store: config.peer(node)?.store.clone(), dial: config.dial(node)? })
    };
    let nodes = replaces.into_iter().chain(nodes.filter(|node| Some(*node) != replaces));
    let ignored = config.upgrade.as_ref().map_or(&[][..], |upgrade| &upgrade.ignore_settings);
    Roles {
        peers: nodes.filter_map(source).take(SMALL_NODES_MAX).collect(),
        replaces: replaces.cloned(),
        to,
        ignored,
        may_fix,
    }
}

/// Checks that managers such as Sentinel will see this server's real address even though its connections are intercepted.
///
/// # Errors
/// A cause for the operator, if `redirect` mode would hide the address and the server doesn't announce one.
pub async fn check_address(config: &Config, driver: &dyn Store, is_watched: bool) -> Result<(), Cause> {
    let hides_address =
        config.intercept.as_ref().is_some_and(|intercept| intercept.mode == InterceptMode::Redirect);
    if !is_watched || !hides_address {
        return Ok(());
    }
    let announced = driver.setup().announced().await.map_err(|error| Cause::Other(error.to_string()))?;
    if announced.iter().any(|(setting, _)| setting.ends_with("-ip")) {
        return Ok(());
    }
    Err(Cause::Family(Code::ManagerAddress, driver.managers().hidden_address().to_owned()))
}

/// Returns whether `node` is responsible for saving its shard's snapshot. That is the first replica in upgrade order that has the
/// shard's data, or the master if there is no such replica.
fn saves_snapshot(transaction: &Transaction, node: &PeerName) -> bool {
    let topology = &transaction.topology;
    let of_shard = || {
        transaction
            .batches
            .iter()
            .flatten()
            .filter(|other| topology.shard_of(other) == topology.shard_of(node))
    };
    let replica = of_shard().find(|other| !topology.is_master(other) && !transaction.is_stranded(other));
    replica.or_else(|| topology.master_of(node)) == Some(node)
}
