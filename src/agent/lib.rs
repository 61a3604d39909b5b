//! Carries out the agreed upgrade on this node, and observes the cluster while this node leads.
//!
//! | module | holds |
//! |---|---|
//! | here | [`Agent`]: what its tasks share, its start and its end |
//! | [`clock`], [`environment`] | the time, the relay and the hooks, which a simulation replaces |
//! | `executor` | claims, runs and reports the steps that are pending for this node |
//! | `steps` | steps that run a hook, and those that wait until the server is in sync |
//! | `converge` | repeats earlier steps whose result no longer holds |
//! | [`preflight`], [`gates`], `switchover`, `finalize` | the other steps |
//! | `start_check` | checks that a release would start, before the server is stopped for it |
//! | `old_store` | remembers the old server's version, files, settings and users, and compares them after its restart |
//! | `progress` | reports saves, loads and syncs, so that deadlines follow them |
//! | [`upkeep`] | sizes the replication backlog, and writes the server's role to its files |
//! | `switchover_record` | remembers the successor of an unfenced switchover |
//! | `report` | polls the server, reports to the leader, and registers changes |
//! | `node_report` | the status report's types |
//! | `problems` | what the sidecars report to each other for `segue upgrade explain` |
//! | `leader` | turns the reports into a topology and proposes it |
//! | `roles` | corrects the roles of the servers, as `segue_upgrade::roles` decides |
//! | `followers` | keeps a server running until the other replicas receive the master's stream |
//! | `members` | drops a node that is gone for good |
//! | `outside_replicas` | finds replicas outside the deployment, so that they get a translation too |
//! | `events` | passes the events of an upgrade to the operator's hook |
//! | `traffic` | reports the links that pass this sidecar, and its share of an upgrade's report |
//! | `fixed_address` | keeps this node's address working for clients while the master role is away |
//! | `master_moved` | runs the operator's hook when this node's server has become master, and waits for that of another node |
//! | `apply`, `translation` | apply the agreed release and translation to the relay |
//! | `shards` | the shards of a cluster, and the steps that are different there |
//! | [`rehearsal`] | the result of the last rehearsal on this node |
//! | [`control`] | the upgrade as the admin API uses it |
//! | [`loss_counter`] | counts losses since the transaction began, across restarts |
//! | [`metrics`] | metrics of the server and of the upgrade |
//!
//! Nothing is done before it is agreed on, and every step can be repeated. A sidecar that starts finds its pending step
//! in the agreed state and continues with it.
//!
//! Internal crate. It may depend on every crate of the core except `ops`, but on no server family.

mod apply;
pub mod clock;
pub mod control;
mod converge;
pub mod environment;
mod events;
mod executor;
mod finalize;
pub mod fixed_address;
mod followers;
pub mod gates;
mod leader;
mod legacy;
pub mod loss_counter;
mod master_moved;
mod members;
pub mod metrics;
mod node_report;
mod old_store;
mod outside_replicas;
pub mod preflight;
mod problems;
mod progress;
pub mod rehearsal;
mod report;
mod roles;
mod shards;
mod start_check;
mod steps;
mod switchover;
mod switchover_record;
mod traffic;
mod translation;
pub mod upkeep;

use std::{
    collections::BTreeSet,
    ffi::OsString,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex as SyncMutex;
use segue_base::log_throttle::LogThrottle;
use segue_config::{Config, StoreAddress};
use segue_consensus::{Consensus, ProposeError};
use segue_core::{PeerName, Release};
use segue_store::{control::Store, driver::StoreStatus, upkeep::Activity};
use segue_upgrade::{
    roles::{TIMERS, View},
    state::{Entry, EntryResponse, State},
    steps::{Action, Step, Timestamp},
    transaction::Transaction,
};
use tokio::{
    sync::{Mutex, Notify, watch},
    task::JoinSet,
};
use tokio_util::sync::CancellationToken;

use clock::{Clock, UpgradeClock};
use environment::Environment;
use finalize::Reconnecting;
pub use legacy::AgentOptions;
use loss_counter::LossCounters;
use master_moved::NewMasterRecord;
pub use metrics::Metrics;
use node_report::NodeReport;
use problems::RecentChanges;
use roles::RoleReport;
use shards::KnownShards;
use switchover_record::SwitchoverRecord;

/// Time between two polls of this node's server, and between two checks of the agreed state.
const PERIOD: Duration = TIMERS.poll;

/// Everything that an [`Agent`] needs from the rest of the sidecar.
#[doc(hidden)]
pub struct AgentParts {
    pub environment: Arc<dyn Environment>,
    pub clock: Arc<dyn Clock>,
    pub consensus: Arc<dyn Consensus<State>>,
    /// `None` for a witness.
    pub driver: Option<Arc<dyn Store>>,
    /// `PATH`, where the programs of hooks are looked up.
    pub search_path: Option<OsString>,
    pub losses: Arc<LossCounters>,
    pub metrics: Metrics,
}

pub struct Agent {
    node: PeerName,
    environment: Arc<dyn Environment>,
    clock: Arc<dyn Clock>,
    consensus: Arc<dyn Consensus<State>>,
    driver: Option<Arc<dyn Store>>,
    search_path: Option<OsString>,
    losses: Arc<LossCounters>,
    reconnecting: Mutex<Reconnecting>,
    switchovers: SwitchoverRecord,
    /// Held while the sidecar takes over its server's clients, or gives them back.
    fixed_address: Mutex<()>,
    shards: KnownShards,
    metrics: Metrics,
    /// Newest report of this node.
    own_report: watch::Sender<Option<Arc<NodeReport>>>,
    /// The newest poll of this node's server and its master.
    polls: watch::Sender<Option<View>>,
    role_report: SyncMutex<RoleReport>,
    /// Wakes the task that polls this node's server.
    poll_now: Notify,
    /// True once the agreed state that is known here is no older than this process.
    is_current: AtomicBool,
    /// Time at which the last hook of a step has ended in this process.
    hook_ended_at: SyncMutex<Option<Instant>>,
    /// True if this node's server was found to be a master beside the agreed one since its start hook ran.
    was_second_master: AtomicBool,
    /// The latest activity that `[upgrade.host]` has reported.
    host_activity: SyncMutex<Option<Activity>>,
    /// The step that this process has completed last, until the next one begins.
    last_step: SyncMutex<Option<Step>>,
    /// True once this process has compared the agreed time with its time of day.
    has_compared_clock: AtomicBool,
    /// Addresses of the servers that replicate from this node's, and are outside the deployment.
    outside_replicas: SyncMutex<BTreeSet<String>>,
    recent: RecentChanges,
    upgrade_clock: UpgradeClock,
    new_master: NewMasterRecord,
    tally: traffic::TallyRecord,
    log_throttle: LogThrottle,
}

impl Agent {
    #[must_use]
    #[doc(hidden)]
    pub fn with(parts: AgentParts) -> Arc<Self> {
        let AgentParts { environment, clock, consensus, driver, search_path, losses, metrics } = parts;
        let config = environment.config();
        Arc::new(Self {
            node: config.node.id.clone(),
            losses,
            reconnecting: Mutex::default(),
            switchovers: SwitchoverRecord::open(&config.state.dir),
            fixed_address: Mutex::default(),
            shards: KnownShards::default(),
            metrics,
            environment,
            clock,
            consensus,
            driver,
            search_path,
            own_report: watch::Sender::new(None),
            polls: watch::Sender::new(None),
            role_report: SyncMutex::default(),
            poll_now: Notify::new(),
            is_current: AtomicBool::new(false),
            hook_ended_at: SyncMutex::default(),
            was_second_master: AtomicBool::new(false),
            host_activity: SyncMutex::default(),
            last_step: SyncMutex::default(),
            has_compared_clock: AtomicBool::new(false),
            outside_replicas: SyncMutex::default(),
            recent: RecentChanges::default(),
            upgrade_clock: UpgradeClock::default(),
            new_master: NewMasterRecord::open(&config.state.dir),
            tally: traffic::TallyRecord::open(&config.state.dir),
            log_throttle: LogThrottle::default(),
        })
    }

    /// Runs all tasks until `stop`. A hook that is running then is killed, and the next process runs it again.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let mut tasks = JoinSet::new();
        tasks.spawn(stop.clone().run_until_cancelled_owned(events::run(self.clone())));
        tasks.spawn(stop.clone().run_until_cancelled_owned(outside_replicas::run(self.clone())));
        tasks.spawn(stop.clone().run_until_cancelled_owned(fixed_address::run(self.clone())));
        for task in self.tasks() {
            tasks.spawn(stop.clone().run_until_cancelled_owned(task));
        }
        while let Some(ended) = tasks.join_next().await {
            if let Err(error) = ended {
                tracing::error!(%error, "an upgrade task failed");
            }
        }
        self.metrics.forget_store();
        // Saves the losses since the last poll.
        self.count_losses(&self.state());
    }

    /// Returns the loops that make up a running agent. They need no particular runtime.
    #[doc(hidden)]
    pub fn tasks(self: &Arc<Self>) -> Vec<Pin<Box<dyn Future<Output = ()> + Send>>> {
        let applying = self.clone();
        let watching = self.clone();
        vec![
            Box::pin(report::report_loop(self.clone())),
            Box::pin(report::watch_store(self.clone())),
            Box::pin(report::register_loop(self.clone())),
            Box::pin(roles::run(self.clone())),
            Box::pin(leader::run(self.clone())),
            Box::pin(master_moved::run(self.clone())),
            Box::pin(executor::run(self.clone())),
            Box::pin(upkeep::run(self.clone())),
            Box::pin(async move { applying.environment.apply_agreed(&applying).await }),
            Box::pin(async move {
                if let Some(driver) = &watching.driver {
                    driver.managers().watch(&*watching).await;
                }
            }),
        ]
    }

    fn config(&self) -> Arc<Config> {
        self.environment.config()
    }

    /// Returns the agreed state as far as it is known here.
    fn state(&self) -> Arc<State> {
        self.consensus.state().borrow().clone()
    }

    /// Returns the time by which the upgrade waits; see [`UpgradeClock`].
    fn now(&self) -> Timestamp {
        self.upgrade_clock.now(&self.state(), &*self.clock)
    }

    /// Returns the time until an action's deadline, or `None` once it has passed.
    fn time_left(&self, action: &Action) -> Option<Duration> {
        let left_ms = self.deadline(action).0.checked_sub(self.now().0)?;
        (left_ms > 0).then(|| Duration::from_millis(left_ms))
    }

    fn hook_ended_at(&self) -> Option<Instant> {
        *self.hook_ended_at.lock()
    }

    fn lag_bytes_max(&self) -> u64 {
        self.config().upgrade.as_ref().map_or(u64::MAX, |upgrade| upgrade.lag_bytes_max)
    }

    async fn propose(&self, entry: Entry) -> Result<EntryResponse, ProposeError> {
        if !matches!(entry, Entry::Register(_)) {
            self.report_clock().await;
        }
        let response = self.consensus.propose(entry).await;
        if let Err(error) = &response
            && let Some(unsaid) = self.log_allowed("not agreed")
        {
            tracing::warn!(%error, unsaid, "the sidecars did not agree on an entry of the upgrade; trying again");
        }
        response
    }

    /// Claims an action, and returns true if all sidecars agree that it is still to be done. A node that was cut off
    /// can therefore not act on an outdated plan.
    async fn claim(&self, action: &Action) -> bool {
        self.propose(Entry::Claim { at: self.now(), id: action.id }).await == Ok(EntryResponse::Done)
    }

    /// Returns whether the agreed state that is known here is no older than this process.
    fn is_current(&self) -> bool {
        self.is_current.load(Relaxed)
    }

    /// Returns `None` if a line of this kind was logged lately, else the number of lines suppressed since then.
    fn log_allowed(&self, kind: &str) -> Option<u64> {
        self.log_throttle.allow(kind, self.clock.now())
    }

    /// Returns the release that a server reports. A version that the protocol doesn't know is named as reported.
    fn release_of(&self, status: &StoreStatus) -> Option<Release> {
        let recognized = self.environment.protocol().recognize(&status.store, &status.version);
        recognized.or_else(|| format!("{}-{}", status.store, status.version).parse().ok())
    }

    /// Returns the address at which this sidecar reaches the server of a peer.
    fn store_of(&self, node: &PeerName) -> Option<StoreAddress> {
        self.config().peer(node).map(|peer| peer.store.clone())
    }

    /// Returns the address from which this node's server replicates while a peer is master.
    fn dial(&self, node: &PeerName) -> Option<StoreAddress> {
        self.config().dial(node)
    }

    /// Returns the address from which this node's server is meant to replicate.
    fn upstream(&self, transaction: &Transaction) -> Option<StoreAddress> {
        self.dial(transaction.upstream_of(&self.node)?)
    }
}

/// Returns whether a release is the expected one. A name without a patch level stands for all patches.
fn is_release(release: &Release, expected: &Release) -> bool {
    release.belongs_to(expected) || expected.belongs_to(release)
}
