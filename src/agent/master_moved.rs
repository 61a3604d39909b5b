//! Runs the operator's hook `master_moved` when this node's store has become master, so that a load balancer, a virtual address
//! or a name leads clients to it.
//!
//! During a switchover, the old master's sidecar holds writes until the hook has ended, for at most
//! [`PROMOTED_TIME_MAX`](segue_store::driver::PROMOTED_TIME_MAX). The hook also runs if somebody else has promoted the
//! store, and again after a restart of the sidecar if it is not known to have ended.
//!
//! Until the hook has succeeded, clients may be led to the old master. So the upgrade stops no store of the cluster meanwhile.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use segue_api::upgrade::NodeProblem;
use segue_base::atomic_file;
use segue_config::{
    StoreAddress,
    hook::{Hook, Placeholder},
};
use segue_store::{
    cause::{Cause, StepError},
    driver::{RoleListener, StoreStatus},
    switchover::reachable_from,
};
use segue_upgrade::transaction::Phase;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::{
    Agent, PERIOD,
    steps::{StepContext, StepRun},
};

const FILE: &str = "master-moved.json";
/// Pause after a failure of the hook.
const RETRY_PERIOD: Duration = Duration::from_secs(10);
/// Time for which a rollback waits for the hook before it stops a store. The hook can be tried twice in it.
const ROLLBACK_WAIT_MAX: Duration = Duration::from_secs(20);

/// Reason for which clients may still be led to the old master while the hook runs, or is about to.
const NOT_ENDED: &str = "the hook master_moved has not ended yet";

/// The newest promotion of this node's store for which the hook has ended, in memory and in the state folder.
pub struct NewMasterRecord {
    dir: PathBuf,
    /// Held while the hook runs, so that it runs once for each promotion.
    newest: Arc<Mutex<Option<Promotion>>>,
    /// The promotion for which the hook has begun, and has not succeeded.
    open: parking_lot::Mutex<Option<OpenPromotion>>,
}

struct OpenPromotion {
    replication_id: String,
    /// Time and reason of the hook's last failure.
    failure: Option<(Instant, String)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Promotion {
    /// Replication ID of this node's store as a master. Each promotion begins a new one.
    replication_id: Option<String>,
    /// The master that the store followed last.
    follows: Option<String>,
}

impl NewMasterRecord {
    /// Reads the record from the state folder. An unreadable file is logged and counts as none.
    pub fn open(dir: &Path) -> Self {
        let advice = "it is not known whether the hook master_moved has run for the last promotion: check that clients are led \
                      to the master";
        let newest = atomic_file::read_json_or_log(&dir.join(FILE), advice);
        Self { dir: dir.to_owned(), newest: Arc::new(Mutex::new(newest)), open: None.into() }
    }

    /// Notes that the hook begins for this promotion. If it is repeated, the reason of its last failure stays known.
    fn note_begin(&self, replication_id: &str) {
        let mut open = self.open.lock();
        if open.as_ref().is_none_or(|open| open.replication_id != replication_id) {
            *open = Some(OpenPromotion { replication_id: replication_id.to_owned(), failure: None });
        }
    }

    fn note_end(&self, replication_id: &str, ended: &Result<(), String>, now: Instant) {
        *self.open.lock() = ended.as_ref().err().map(|why| OpenPromotion {
            replication_id: replication_id.to_owned(),
            failure: Some((now, why.clone())),
        });
    }

    /// Returns whether the hook has failed for this promotion a moment ago.
    fn has_just_failed(&self, replication_id: &str, now: Instant) -> bool {
        let open = self.open.lock();
        let failure = open.as_ref().filter(|open| open.replication_id == replication_id);
        failure
            .and_then(|open| open.failure.as_ref())
            .is_some_and(|(at, _)| now.saturating_duration_since(*at) < RETRY_PERIOD)
    }

    /// Returns why the hook has not succeeded since this node's store became master, if it has not.
    fn obstacle(&self, own: &StoreStatus) -> Option<String> {
        if !own.is_master {
            return None;
        }
        if let Some(open) = self.open.lock().as_ref().filter(|open| open.replication_id == own.replication_id)
        {
            return Some(match &open.failure {
                Some((_, why)) => format!("the hook master_moved failed: {why}"),
                None => NOT_ENDED.to_owned(),
            });
        }
        // Whoever holds the lock is about to note what is known of this promotion.
        let newest = self.newest.try_lock().ok()?;
        let was_secondary = newest.as_ref().is_some_and(|newest| newest.replication_id.is_none());
        was_secondary.then(|| NOT_ENDED.to_owned())
    }

    /// Updates the record, and writes its file in the background: writes may be paused until the caller returns. The lock is held
    /// until the file is written, which keeps the updates in order.
    fn save(&self, mut newest: OwnedMutexGuard<Option<Promotion>>, new: Promotion) {
        if newest.replace(new) == *newest {
            return;
        }
        let dir = self.dir.clone();
        tokio::task::spawn_blocking(move || {
            if let Err(error) = atomic_file::write_json(&dir, &dir.join(FILE), &*newest) {
                tracing::error!(%error, "cannot save that the hook master_moved has run; it runs again after a restart");
            }
        });
    }
}

/// Runs the hook for promotions that no other sidecar has reported, and for those before a restart of this one.
pub async fn run(agent: Arc<Agent>) {
    let Some(driver) = agent.driver.clone() else { return };
    loop {
        agent.clock.sleep(PERIOD).await;
        if agent.is_interested()
            && let Ok(own) = driver.status().await
            && !(own.is_master && agent.is_uncommitted_successor())
        {
            agent.tell_of_promotion(&own, None).await;
        }
    }
}

#[async_trait]
impl RoleListener for Agent {
    fn is_interested(&self) -> bool {
        self.master_moved_hook().is_some()
    }

    async fn promoted(&self, known_as: Option<StoreAddress>) {
        let Some(driver) = &self.driver else { return };
        match driver.status().await {
            Ok(own) if own.is_master => self.tell_of_promotion(&own, known_as).await,
            Ok(_) => {}
            Err(error) => {
                tracing::warn!(%error, "the hook master_moved runs later: this node's store does not answer")
            }
        }
    }
}

impl Agent {
    /// Returns whether this node's server may have been promoted by a switchover that can still be undone.
    fn is_uncommitted_successor(&self) -> bool {
        self.state().transaction.as_ref().is_some_and(|transaction| {
            transaction.is_held(&self.node) && !transaction.topology.is_master(&self.node)
        })
    }

    fn master_moved_hook(&self) -> Option<Hook> {
        self.config().upgrade.as_ref()?.hooks.master_moved.clone()
    }

    /// Runs the hook if this node's store has become master since it last ended.
    pub(super) async fn tell_of_promotion(&self, own: &StoreStatus, known_as: Option<StoreAddress>) {
        let (Some(hook), Some(driver)) = (self.master_moved_hook(), &self.driver) else { return };
        let newest = self.new_master.newest.clone().lock_owned().await;
        let new = match (&*newest, own.is_master) {
            (_, false) => {
                let follows = own.follows.as_ref().map(ToString::to_string);
                Promotion { replication_id: None, follows }
            }
            (Some(newest), true) if newest.replication_id.as_ref() == Some(&own.replication_id) => return,
            // A master also changes its ID by itself, such as for its first replica.
            (Some(Promotion { replication_id: Some(last), follows }), true)
                if !driver.has_followed_since(last).await =>
            {
                Promotion { replication_id: Some(own.replication_id.clone()), follows: follows.clone() }
            }
            (_, true) if self.new_master.has_just_failed(&own.replication_id, self.clock.now()) => return,
            (before, true) => {
                let follows = before.as_ref().and_then(|before| before.follows.clone());
                // Without a record, the sidecar is new here, and clients find the master already.
                if before.is_some() {
                    self.new_master.note_begin(&own.replication_id);
                    let ended = self.run_master_moved(&hook, follows.as_deref(), known_as).await;
                    self.new_master.note_end(&own.replication_id, &ended, self.clock.now());
                    // Writes are held until this returns, so the pause before the next try is not waited for here.
                    if ended.is_err() {
                        return;
                    }
                }
                Promotion { replication_id: Some(own.replication_id.clone()), follows }
            }
        };
        self.new_master.save(newest, new);
    }

    async fn run_master_moved(
        &self,
        hook: &Hook,
        followed: Option<&str>,
        known_as: Option<StoreAddress>,
    ) -> Result<(), String> {
        let config = self.config();
        let followed = followed.and_then(|followed| followed.parse::<StoreAddress>().ok());
        // The old master is named by its own address, not by that of a link to it.
        let old = followed.map(|followed| {
            let peer = config.peer_at(&followed).map(|peer| peer.store.clone());
            peer.unwrap_or(followed)
        });
        let new = known_as.or_else(|| Some(reachable_from(config.node.store.as_ref()?, old.as_ref())));
        let value = |placeholder| {
            let whole = |address: &Option<StoreAddress>| address.as_ref().map(ToString::to_string);
            let host = |address: &Option<StoreAddress>| address.as_ref().map(|a| a.host().to_owned());
            let port = |address: &Option<StoreAddress>| address.as_ref().map(|a| a.port().to_string());
            let value = match placeholder {
                Placeholder::OldMaster => whole(&old),
                Placeholder::OldMasterHost => host(&old),
                Placeholder::OldMasterPort => port(&old),
                Placeholder::NewMaster => whole(&new),
                Placeholder::NewMasterHost => host(&new),
                Placeholder::NewMasterPort => port(&new),
                _ => config.own_value(placeholder),
            };
            value.unwrap_or_default()
        };

        let time_max = config.upgrade.as_ref().map_or(RETRY_PERIOD, |upgrade| upgrade.hooks.time_max);
        let (output, ended) = self.environment.run_hook("master-moved", hook, &value, time_max).await;
        let output = config.hide_secrets(&output.join("\n"));
        let ended = ended.map_err(|cause| config.hide_secrets(&cause.to_string()));
        match &ended {
            Ok(()) => {
                tracing::info!(output, "this node's store is master, and the hook master_moved has ended");
            }
            Err(why) => tracing::error!(
                why,
                output,
                "the hook master_moved failed: clients may still be led to the old master; it runs again"
            ),
        }
        ended
    }

    /// Returns why clients may still be led to the old master, although this node's store is master now.
    pub(super) fn own_hook_obstacle(&self, own: &StoreStatus) -> Option<String> {
        if self.is_interested() { self.new_master.obstacle(own) } else { None }
    }

    /// Waits until the hook has succeeded on the node of the master, because clients may be led to this node's store until then.
    /// A rollback must not fail because of a hook, so it goes on after a while.
    pub(super) async fn await_master_moved(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let Some(why) = self.master_hook_obstacle(context).await else { return Ok(()) };
        let step_time_max = context.transaction.strategy.step_time_max;
        let waited = self.time_waited(run.action, context);
        let is_rollback = matches!(context.transaction.phase, Phase::RollingBack { .. });
        if is_rollback && waited >= ROLLBACK_WAIT_MAX.min(step_time_max / 2) {
            run.output.push(format!("the rollback goes on, although {why}"));
            return Ok(());
        }
        Err(StepError::NotYet(why))
    }

    /// Returns the same for the master that this node's store follows, by the reports of its sidecar.
    async fn master_hook_obstacle(&self, context: &StepContext) -> Option<Cause> {
        let StepContext { driver, upgrade, transaction } = context;
        let master = transaction.topology.master_of(&self.node).filter(|master| **master != self.node)?;
        if !self.consensus.fetch_reports(Some(master)).await {
            return Some(Cause::Other(format!("the report of {master} can't be read from etcd")));
        }
        let received = self.idle_reports().into_iter().find(|received| received.node == *master);
        let report = received.map(|received| received.report).unwrap_or_default();
        let mut problems = report.problems.iter();
        let why = match problems.find(|problem| problem.reason == NodeProblem::CLIENTS_MISLED) {
            Some(problem) => problem.detail.clone(),
            // Only a report from after the move tells that there is no problem. Each promotion begins another replication ID.
            None if transaction.topology.master_moves > 0 && upgrade.hooks.master_moved.is_some() => {
                let now = driver.status_of(&self.store_of(master)?).await.ok();
                let reported = report.store.as_ref().filter(|store| store.is_master);
                if reported
                    .zip(now)
                    .is_some_and(|(reported, now)| reported.position().shares_history(&now.position()))
                {
                    return None;
                }
                "its sidecar has not told yet whether the hook master_moved has ended".to_owned()
            }
            None => return None,
        };
        Some(Cause::ClientsMisled { master: master.clone(), why })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_hook_is_repeated_after_a_while_and_at_once_for_another_promotion() {
        let folder = tempfile::tempdir().unwrap();
        let (record, now) = (NewMasterRecord::open(folder.path()), Instant::now());
        assert!(!record.has_just_failed("a", now));
        record.note_begin("a");
        assert!(!record.has_just_failed("a", now));
        record.note_end("a", &Err("no route".to_owned()), now);
        assert!(record.has_just_failed("a", now) && !record.has_just_failed("b", now));
        assert!(!record.has_just_failed("a", now + RETRY_PERIOD));
    }

    #[test]
    fn a_new_master_has_an_obstacle_until_the_hook_has_succeeded() {
        let folder = tempfile::tempdir().unwrap();
        let record = NewMasterRecord::open(folder.path());
        let obstacle = |replication_id: &str, is_master| {
            let replication_id = replication_id.to_owned();
            record.obstacle(&StoreStatus { is_master, replication_id, ..StoreStatus::linked("8.0.6") })
        };
        let save = |replication_id: Option<&str>| {
            let promotion =
                Promotion { replication_id: replication_id.map(str::to_owned), ..Promotion::default() };
            *record.newest.try_lock().unwrap() = Some(promotion);
        };
        assert_eq!(obstacle("a", true), None, "clients found the master before the sidecar came");
        save(None);
        assert_eq!(obstacle("a", false), None);
        assert_eq!(obstacle("a", true).as_deref(), Some(NOT_ENDED));
        record.note_begin("a");
        assert_eq!(obstacle("a", true).as_deref(), Some(NOT_ENDED));
        record.note_end("a", &Err("no route".to_owned()), Instant::now());
        record.note_begin("a");
        assert_eq!(obstacle("a", true).as_deref(), Some("the hook master_moved failed: no route"));
        record.note_end("a", &Ok(()), Instant::now());
        save(Some("a"));
        assert_eq!(obstacle("a", true), None);
    }

    #[tokio::test]
    async fn the_record_keeps_its_form() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("master-moved.json");
        for (stored, replication_id, follows) in [
            (r#"{"replication_id":"5fe1","follows":"10.0.0.1:6379"}"#, Some("5fe1"), Some("10.0.0.1:6379")),
            (r#"{"replication_id":null,"follows":null}"#, None, None),
        ] {
            std::fs::write(&file, stored).unwrap();
            let record = NewMasterRecord::open(folder.path());
            let promotion = record.newest.lock().await.take().unwrap();
            assert_eq!(
                (promotion.replication_id.as_deref(), promotion.follows.as_deref()),
                (replication_id, follows)
            );
            std::fs::remove_file(&file).unwrap();
            record.save(record.newest.clone().lock_owned().await, promotion);
            let _written = record.newest.lock().await;
            assert_eq!(std::fs::read_to_string(&file).unwrap(), stored);
        }
    }
}
