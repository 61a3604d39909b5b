//! The state of a simulated cluster, its event queue, and the handle through which a sidecar reaches both.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::poll_fn,
    sync::Arc,
    task::{Poll, Waker},
    time::{Duration, Instant},
};

use async_trait::async_trait;
use fastrand::Rng;
use parking_lot::{Mutex, MutexGuard};
use segue_agent::environment::clock::Clock;
use segue_config::Config;
use segue_core::PeerName;
use segue_store::failure::LastKnown;
use segue_upgrade::{steps::Timestamp, transaction::Transaction};

use crate::{
    application::Application,
    bad_release::Breakage,
    checks::{Data, Ledger, Seen},
    faults::Faults,
    managers::Sentinels,
    mesh::Mesh,
    operator::Operator,
    outside::Loss,
    server::Server,
    setup::Setup,
};

/// Simulated time in milliseconds.
pub type Ms = u64;

/// Interval at which clients write, replicas catch up and managers check the servers.
pub const TICK: Ms = 500;
pub const EPOCH: Ms = 1_800_000_000_000;

enum Event {
    Wake(Waker),
    Call(Box<dyn FnOnce(&mut World) + Send>),
}

pub struct World {
    pub setup: Setup,
    pub rng: Rng,
    pub now: Ms,
    events: BTreeMap<(Ms, u64), Event>,
    scheduled: u64,
    pub names: Vec<PeerName>,
    /// Indexed by node. Witnesses come last and have no server.
    pub sidecars: Vec<Sidecar>,
    pub servers: Vec<Server>,
    /// Time until which packets from one node to another are dropped.
    pub blocked_until: Vec<Vec<Ms>>,
    pub mesh: Mesh,
    pub sentinels: Option<Sentinels>,
    pub faults: Faults,
    pub breakage: Breakage,
    pub loss: Option<Loss>,
    pub ledger: Ledger,
    pub operator: Operator,
    pub application: Application,
    /// The server that the `master_moved` hook has last pointed a load balancer at.
    pub balancer: Option<usize>,
    /// The first write of content that the old release can't hold.
    pub newer_write: Option<Data>,
    pub seen: BTreeSet<Seen>,
    pub violation: Option<String>,
}

#[derive(Clone, Default)]
pub struct Sidecar {
    /// Number of times that the process was killed.
    pub kills: u32,
    pub down_until: Ms,
    /// True if the sidecar will next start with an empty state directory.
    pub has_lost_state: bool,
    pub frozen_at: Ms,
    pub frozen_until: Ms,
    /// How far the monotonic clock lags because the host was suspended.
    pub suspended: Ms,
    pub clock_ahead_ms: i64,
    /// Number of times that a `master_moved` hook on its host would have been stopped.
    pub hook_stops: u32,
    /// Whether its latest stop hook has begun for a repair. A server that comes back withdraws that, but not the hook.
    pub stops_for_repair: bool,
    /// What its driver remembers of the server.
    pub last_known: Option<LastKnown>,
    pub last_run: Option<u32>,
    /// Number of times that its host has rebooted.
    pub boots: u32,
    /// The settings of its relay.
    pub is_pinned: bool,
    pub accepts_losses: bool,
    pub agreed_master: Option<PeerName>,
    pub held: BTreeSet<PeerName>,
    pub serves_fixed_address: bool,
}

impl World {
    pub fn new(setup: Setup) -> Self {
        let (nodes, mut rng) = (setup.shape.nodes(), Rng::with_seed(setup.seed));
        let names: Vec<PeerName> = (1..=nodes).map(|number| format!("n{number}").into()).collect();
        Self {
            now: 0,
            events: BTreeMap::new(),
            scheduled: 0,
            sidecars: (0..nodes)
                .map(|_| Sidecar { down_until: rng.u64(..900), ..Sidecar::default() })
                .collect(),
            servers: (0..setup.shape.servers)
                .map(|at| Server::new(at, setup.shape.shards, setup.original(at)))
                .collect(),
            blocked_until: vec![vec![0; nodes]; nodes],
            mesh: Mesh::new(&names, setup.format),
            sentinels: setup.down_after.map(|down_after| Sentinels::new(down_after, nodes)),
            faults: Faults::new(&setup.faults),
            breakage: Breakage::default(),
            loss: None,
            ledger: Ledger::new(setup.shape.shards),
            operator: Operator::default(),
            application: Application::default(),
            balancer: None,
            newer_write: None,
            seen: BTreeSet::new(),
            violation: None,
            names,
            rng,
            setup,
        }
    }

    /// Returns what a host's clock shows.
    pub fn time_of_day(&self, node: usize) -> Ms {
        (EPOCH + self.now).saturating_add_signed(self.sidecars[node].clock_ahead_ms)
    }

    pub fn after(&mut self, delay: Ms, call: impl FnOnce(&mut Self) + Send + 'static) {
        self.schedule(self.now + delay, Event::Call(Box::new(call)));
    }

    fn schedule(&mut self, at: Ms, event: Event) -> (Ms, u64) {
        self.scheduled += 1;
        self.events.insert((at, self.scheduled), event);
        (at, self.scheduled)
    }

    /// Advances to the next event and checks its result.
    pub fn step(&mut self) {
        let ((at, _), event) = self.events.pop_first().unwrap();
        self.now = at;
        match event {
            Event::Wake(waker) => waker.wake(),
            Event::Call(call) => {
                call(self);
                self.check();
            }
        }
    }

    pub fn tick(&mut self) {
        self.tick_faults();
        self.tick_bad_release();
        self.tick_mesh();
        self.tick_managers();
        self.serve();
        self.tick_application();
        self.after(TICK, Self::tick);
    }

    /// Drops all pending events, since they hold references to the world.
    pub fn clear(&mut self) {
        self.events.clear();
    }

    pub fn delivers(&self, from: usize, to: usize) -> bool {
        self.blocked_until[from][to] <= self.now
    }

    pub fn connects(&self, one: usize, other: usize) -> bool {
        self.delivers(one, other) && self.delivers(other, one)
    }

    pub fn is_isolated(&self, node: usize) -> bool {
        (0..self.names.len()).all(|other| other == node || !self.connects(node, other))
    }

    pub fn is_awake(&self, node: usize) -> bool {
        self.sidecars[node].down_until.max(self.sidecars[node].frozen_until) <= self.now
    }

    pub fn transaction(&self) -> Option<&Transaction> {
        self.mesh.state.transaction.as_ref()
    }

    pub fn is_agreed(&self, node: usize) -> bool {
        self.transaction().is_some_and(|transaction| transaction.topology.is_master(&self.names[node]))
    }

    pub fn fail(&mut self, why: String) {
        self.violation.get_or_insert(format!("at {} ms: {why}", self.now));
    }
}

/// Logs a simulation event when a seed is replayed.
macro_rules! note {
    ($world:expr, $($text:tt)*) => {
        tracing::info!("[{:6}] {}", $world.now, format_args!($($text)*))
    };
}
pub(crate) use note;

/// A sidecar's access to the world. It implements everything that an agent needs.
#[derive(Clone)]
pub struct Handle {
    pub world: Arc<Mutex<World>>,
    pub node: usize,
    pub config: Arc<Config>,
    pub origin: Instant,
}

impl Handle {
    pub fn lock(&self) -> MutexGuard<'_, World> {
        self.world.lock()
    }

    pub async fn timeout<T>(&self, time_max: Ms, task: impl Future<Output = T>) -> Option<T> {
        <dyn Clock>::timeout(self, Duration::from_millis(time_max), task).await
    }

    /// Sleeps for `time` on the sidecar's monotonic clock.
    pub async fn wait(&self, time: Ms) {
        let (mut timer, mut until) = (Timer { handle: self, key: None }, None);
        poll_fn(|context| {
            let mut world = self.lock();
            let suspended = world.sidecars[self.node].suspended;
            let due = *until.get_or_insert(world.now - suspended + time) + suspended;
            if due <= world.now {
                return Poll::Ready(());
            }
            if timer.key.is_none_or(|(at, _)| at <= world.now) {
                timer.key = Some(world.schedule(due, Event::Wake(context.waker().clone())));
            }
            Poll::Pending
        })
        .await;
    }
}

/// Cancels a scheduled wake-up on drop.
struct Timer<'a> {
    handle: &'a Handle,
    key: Option<(Ms, u64)>,
}

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            self.handle.lock().events.remove(&key);
        }
    }
}

#[async_trait]
impl Clock for Handle {
    fn now(&self) -> Instant {
        let world = self.lock();
        self.origin + Duration::from_millis(world.now - world.sidecars[self.node].suspended)
    }

    fn uptime(&self) -> Duration {
        Duration::from_millis(self.lock().now)
    }

    fn time_of_day(&self) -> Timestamp {
        Timestamp(self.lock().time_of_day(self.node))
    }

    async fn sleep(&self, time: Duration) {
        self.wait(time.as_millis() as Ms).await;
    }
}
