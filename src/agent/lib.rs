//! The upgrade agent. It executes this node's part of the agreed upgrade, and monitors the cluster while this node is the leader.
//!
//! | module | purpose |
//! |---|---|
//! | crate root | [`Agent`]: the state shared by its tasks, startup and shutdown |
//! | [`clock`], [`environment`] | time, the relay and the hooks, all of which the simulation replaces |
//! | `executor` | claims, runs and reports the steps that are pending for this node |
//! | `steps` | steps that run a hook or wait for the server to be in sync |
//! | [`placeholders`] | the releases that a hook's command line can refer to |
//! | `converge` | repeats earlier steps whose effect has been undone |
//! | [`preflight`], [`gates`], `switchover`, `finalize` | the remaining steps |
//! | [`checks`] | the list of checks before an upgrade |
//! | `start_check` | verifies that a release can start before the server is stopped |
//! | `old_store` | records the old server's version, files, settings and users for comparison after the restart |
//! | `progress` | reports the progress of saves, loads and syncs, which extends deadlines |
//! | [`upkeep`] | sizes the replication backlog, and cleans up after an upgrade |
//! | `role_file` | saves each change of the server's role in its config files |
//! | `switchover_record` | records the successor of an unfenced switchover |
//! | `report` | polls the server, reports to the leader, and registers changes |
//! | `refused_writes` | counts the time in which the master refuses writes as a pause |
//! | `absence` | measures for how long the server doesn't answer during its restart |
//! | `hand_over` | records an operator's hand-over |
//! | `node_report`, `supplement` | the status report types |
//! | `problems` | diagnostics that sidecars exchange for `segue upgrade explain` |
//! | `leader` | builds a topology from the reports and proposes it |
//! | `roles` | corrects server roles as decided by `segue_upgrade::roles` |
//! | `stop` | the stop step |
//! | `guard` | decides whether the cluster will still serve after a stop or a promotion |
//! | `evidence` | keeps this node's evidence on a rollback up to date |
//! | `room` | checks that the next release can hold the data: predicted at first, and then measured |
//! | `routes` | surveys how applications depend on the servers, and probes those routes |
//! | `members` | removes a permanently lost node |
//! | `outside_replicas` | discovers replicas outside the deployment, so that their streams are translated too |
//! | `events` | delivers upgrade events to the operator's hook |
//! | `traffic` | reports the links through this sidecar and its statistics for the upgrade report |
//! | `fixed_address` | keeps this node's address usable for writes while another node is master |
//! | `master_moved` | runs the `master_moved` hook after a local promotion, and waits for it on other nodes |
//! | `apply`, `translation` | apply the agreed release and translation settings to the relay |
//! | `shards` | shard tracking, and the steps that differ in a sharded cluster |
//! | [`rehearsal`] | the result of the last rehearsal on this node |
//! | [`control`] | the admin API's interface to the upgrade |
//! | [`loss_counter`] | counts losses since the transaction began, across restarts |
//! | [`metrics`] | server and upgrade metrics |
//!
//! No action is taken until the mesh has agreed on it, and every step is safe to repeat. After a restart, a sidecar finds its
//! pending step in the agreed state and resumes it.
//!
//! Internal crate. It may depend on every core crate except `ops`, but not on any server family.

pub mod checks;
pub mod control;
pub mod environment;
mod events;
pub mod evidence;
mod leader;
mod legacy;
mod mesh;
pub mod metrics;
pub mod reports;
mod roles;
pub mod routes;
pub mod steps;
mod translation;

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
use segue_api::assessment::Usage;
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

use environment::{
    Environment,
    clock::{Clock, UpgradeClock},
};
pub use legacy::AgentOptions;
pub use mesh::shards::place as place_in_shards;
use mesh::{report::NodeReport, shards::KnownShards};
pub use metrics::Metrics;
pub use reports::problems::node_at;
use reports::{loss_counter::LossCounters, problems::RecentChanges, refused_writes, traffic};
use roles::{
    RoleReport,
    master_moved::{self, NewMasterRecord},
    role_file,
    switchover_record::SwitchoverRecord,
};
use routes::{fixed_address, outside_replicas};
pub use steps::old_store::FILE as OPEN_UPGRADE_FILE;
use steps::{absence, executor, finalize::Reconnecting, upkeep};

/// Interval at which the agent polls this node's server and checks the agreed state.
const PERIOD: Duration = TIMERS.poll;

/// The dependencies from which an [`Agent`] is constructed.
#[doc(hidden)]
pub struct AgentParts {
    pub environment: Arc<dyn Environment>,
    pub clock: Arc<dyn Clock>,
    pub consensus: Arc<dyn Consensus<State>>,
    /// The driver for this node's server, or `None` on a witness.
    pub driver: Option<Arc<dyn Store>>,
    /// The `PATH` used to look up hook executables.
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
    /// Held during each attempt to move the master role from this node's server.
    switching_over: Mutex<()>,
    role_file: role_file::RoleFile,
    /// Lock that serializes starting and stopping the interception of the server's client connections.
    fixed_address: Mutex<()>,
    shards: KnownShards,
    metrics: Metrics,
    /// This node's latest status report.
    own_report: watch::Sender<Option<Arc<NodeReport>>>,
    /// The result of the latest poll of this node's server and its master.
    polls: watch::Sender<Option<View>>,
    /// Whether the latest poll found the server refusing writes as a master.
    refuses_writes: watch::Sender<bool>,
    role_report: SyncMutex<RoleReport>,
    /// Wakes the task that polls this node's server.
    poll_now: Notify,
    /// Wakes the task that records the evidence on a rollback.
    translation_changed: Notify,
    /// Set once the local copy of the agreed state includes everything that was committed before this process started.
    is_current: AtomicBool,
    /// When the most recent step hook run by this process finished.
    hook_ended_at: SyncMutex<Option<Instant>>,
    /// Set if, since the start hook ran, this node's server was found acting as a second master and had to be demoted.
    was_second_master: AtomicBool,
    /// The latest progress reported by the built-in `[upgrade.host]` steps.
    host_activity: SyncMutex<Option<Activity>>,
    absence: absence::Absence,
    /// The step that this process completed most recently. Cleared when the next step starts.
    last_step: SyncMutex<Option<Step>>,
    /// Set once this process has checked the agreed time against its own wall clock.
    has_compared_clock: AtomicBool,
    /// Addresses of replicas of this node's server that are not part of the deployment.
    outside_replicas: SyncMutex<BTreeSet<String>>,
    /// The server's use of memory just before this process stopped its old release.
    usage_before: SyncMutex<Option<Usage>>,
    host: SyncMutex<Option<routes::host::Host>>,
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
            role_file: role_file::RoleFile::default(),
            switching_over: Mutex::default(),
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
            refuses_writes: watch::Sender::new(false),
            role_report: SyncMutex::default(),
            poll_now: Notify::new(),
            translation_changed: Notify::new(),
            is_current: AtomicBool::new(false),
            hook_ended_at: SyncMutex::default(),
            was_second_master: AtomicBool::new(false),
            host_activity: SyncMutex::default(),
            absence: absence::Absence::default(),
            last_step: SyncMutex::default(),
            has_compared_clock: AtomicBool::new(false),
            outside_replicas: SyncMutex::default(),
            usage_before: SyncMutex::default(),
            host: SyncMutex::default(),
            recent: RecentChanges::default(),
            upgrade_clock: UpgradeClock::default(),
            new_master: NewMasterRecord::open(&config.state.dir),
            tally: traffic::TallyRecord::open(&config.state.dir),
            log_throttle: LogThrottle::default(),
        })
    }

    /// Runs all agent tasks until `stop` is cancelled. A hook that is still running is killed, and the next sidecar process
    /// reruns it.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let mut tasks = JoinSet::new();
        tasks.spawn(stop.clone().run_until_cancelled_owned(events::run(self.clone())));
        tasks.spawn(stop.clone().run_until_cancelled_owned(outside_replicas::run(self.clone())));
        tasks.spawn(stop.clone().run_until_cancelled_owned(fixed_address::run(self.clone())));
        tasks.spawn(stop.clone().run_until_cancelled_owned(evidence::run(self.clone())));
        tasks.spawn(stop.clone().run_until_cancelled_owned(routes::host::run(self.clone())));
        tasks.spawn(stop.clone().run_until_cancelled_owned(routes::probe::run(self.clone())));
        tasks.spawn(stop.clone().run_until_cancelled_owned(absence::run(self.clone())));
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

    /// Returns the futures that make up a running agent. They don't depend on a particular async runtime.
    #[doc(hidden)]
    pub fn tasks(self: &Arc<Self>) -> Vec<Pin<Box<dyn Future<Output = ()> + Send>>> {
        let applying = self.clone();
        let watching = self.clone();
        vec![
            Box::pin(reports::report_loop(self.clone())),
            Box::pin(reports::watch_store(self.clone())),
            Box::pin(reports::register_loop(self.clone())),
            Box::pin(roles::run(self.clone())),
            Box::pin(refused_writes::run(self.clone())),
            Box::pin(role_file::run(self.clone())),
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

    /// Returns the local copy of the agreed state, which may lag behind.
    fn state(&self) -> Arc<State> {
        self.consensus.state().borrow().clone()
    }

    /// Returns the current time on the upgrade's clock. See [`UpgradeClock`].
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

    /// Claims an action through consensus, and returns true if the mesh confirms that it is still pending. This prevents a
    /// partitioned node from acting on a stale plan.
    async fn claim(&self, action: &Action) -> bool {
        self.propose(Entry::Claim { at: self.now(), id: action.id }).await == Ok(EntryResponse::Done)
    }

    /// Returns whether the local copy of the agreed state includes everything that was committed before this process started.
    fn is_current(&self) -> bool {
        self.is_current.load(Relaxed)
    }

    /// Rate-limits log messages by `kind`. Returns `None` if this message should be suppressed, otherwise the number suppressed
    /// since the last one was logged.
    fn log_allowed(&self, kind: &str) -> Option<u64> {
        self.log_throttle.allow(kind, self.clock.now())
    }

    /// Returns the release that a server reports. If the protocol doesn't recognize the version, the reported product and version
    /// are used as is.
    fn release_of(&self, status: &StoreStatus) -> Option<Release> {
        let recognized = self.environment.protocol().recognize(&status.store, &status.version);
        recognized.or_else(|| format!("{}-{}", status.store, status.version).parse().ok())
    }

    /// Returns the address that this sidecar uses to reach a peer's server.
    fn store_of(&self, node: &PeerName) -> Option<StoreAddress> {
        self.config().peer(node).map(|peer| peer.store.clone())
    }

    /// Returns the address that this node's server should replicate from when `node` is the master.
    fn dial(&self, node: &PeerName) -> Option<StoreAddress> {
        self.config().dial(node)
    }

    /// Returns the address that this node's server should replicate from in this transaction.
    fn upstream(&self, transaction: &Transaction) -> Option<StoreAddress> {
        self.dial(transaction.upstream_of(&self.node)?)
    }
}

/// Returns whether `release` matches `expected`. A release without a patch level matches any patch level.
fn is_release(release: &Release, expected: &Release) -> bool {
    release.belongs_to(expected) || expected.belongs_to(release)
}
