//! Runs one upgrade, and schedules the agents' tasks.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    task::{Context, Wake, Waker},
    time::Instant,
};

use parking_lot::Mutex;
use segue_agent::{Agent, Metrics, environment::Environment, reports::loss_counter::LossCounters};
use segue_config::{Additions, Config};
use segue_upgrade::{state::Entry, transaction::Transaction};
use tempfile::TempDir;

use crate::{
    checks::Seen,
    operator::{Next, operate},
    setup::{Setup, Shape},
    world::{Handle, Ms, TICK, World},
};

/// Time allowed after the last fault for the upgrade to finish and the cluster to become healthy.
const END_TIME_MAX: Ms = 200_000;

/// Runs setups one after another, reusing resources that are expensive to create.
pub struct Runner {
    state_dirs: TempDir,
    configs: BTreeMap<((Shape, bool, bool), usize), Config>,
    metrics: Metrics,
}

#[derive(Debug)]
pub struct Outcome {
    pub seen: BTreeSet<Seen>,
    pub has_struck_all: bool,
    pub longest_outage: Ms,
    pub longest_stray: Ms,
    /// The longest pause according to the agreed state.
    pub reported_pause: Ms,
    /// The longest time without a write according to the probes.
    pub reported_interruption: Option<Ms>,
    /// The tasks that have ended in the first node's last process, or have never been polled there.
    pub idle_tasks: Vec<&'static str>,
    pub log: Vec<Entry>,
}

struct Process {
    agent: Arc<Agent>,
    kills: u32,
    /// The agent's tasks, and a last one for the operator's command.
    tasks: Vec<Option<(Task, Waker)>>,
    /// The name of each of the agent's tasks, and whether it has been polled.
    polled: Vec<(&'static str, bool)>,
    /// A bit for each task that was woken.
    ready: Arc<AtomicU32>,
    span: tracing::Span,
}

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

struct Flag(Arc<AtomicU32>, usize);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.fetch_or(1 << self.1, Relaxed);
    }
}

impl Process {
    /// Polls a random task that is ready. Returns false if there is none.
    fn poll(&mut self, world: &Mutex<World>) -> bool {
        let ready = self.ready.load(Relaxed);
        if ready == 0 {
            return false;
        }
        let first = world.lock().rng.u32(..self.tasks.len() as u32);
        let at = (ready.rotate_right(first).trailing_zeros() + first) % u32::BITS;
        self.ready.fetch_and(!(1 << at), Relaxed);
        let (task, _logged) = (&mut self.tasks[at as usize], self.span.enter());
        task.take_if(|(task, waker)| task.as_mut().poll(&mut Context::from_waker(waker)).is_ready());
        if let Some((_, is_polled)) = self.polled.get_mut(at as usize) {
            *is_polled = true;
        }
        true
    }

    fn start(&mut self, at: usize, task: Task) {
        self.tasks[at] = Some((task, Arc::new(Flag(self.ready.clone(), at)).into()));
        self.ready.fetch_or(1 << at, Relaxed);
    }

    /// Lets the operator act through this sidecar. Returns true once the run is over.
    fn operate(&mut self, handle: &Arc<Handle>) -> bool {
        let last = self.polled.len();
        match operate(&self.agent, handle, self.tasks[last].is_some()) {
            Next::Wait => {}
            Next::Run(command) => self.start(last, command),
            Next::End => return true,
        }
        false
    }

    fn idle_tasks(&self) -> Vec<&'static str> {
        let tasks = self.polled.iter().zip(&self.tasks);
        tasks
            .filter(|((_, is_polled), task)| !is_polled || task.is_none())
            .map(|((name, _), _)| *name)
            .collect()
    }
}

impl Runner {
    pub fn new() -> Self {
        // Agents sync their files, which costs nothing in memory.
        let state_dirs = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        Self { state_dirs, configs: BTreeMap::new(), metrics: Metrics::new().unwrap() }
    }

    pub fn run(&mut self, setup: Setup) -> Result<Outcome, String> {
        let (shape, origin) = (setup.shape, Instant::now());
        let world = Arc::new(Mutex::new(World::new(setup.clone())));
        let mut handle = |node: usize| {
            let dir = self.state_dirs.path().join(node.to_string());
            drop(fs::remove_dir_all(&dir));
            fs::create_dir(&dir).unwrap();
            let layout = (shape, setup.has_fixed_address(), setup.has_balancer);
            let mut config =
                self.configs.entry((layout, node)).or_insert_with(|| setup.config(node, &dir)).clone();
            if let Some(upgrade) = &mut config.upgrade {
                upgrade.strategy = setup.strategy.clone();
            }
            Arc::new(Handle { world: world.clone(), node, config: Arc::new(config), origin })
        };
        let handles: Vec<_> = (0..shape.nodes()).map(&mut handle).collect();
        let mut processes: Vec<Option<Process>> = handles.iter().map(|_| None).collect();
        let mut operated_at = 0;
        world.lock().tick();
        let mut world = loop {
            let mut is_idle = true;
            for (node, process) in processes.iter_mut().enumerate() {
                let (kills, is_awake) = {
                    let world = world.lock();
                    (world.sidecars[node].kills, world.is_awake(node))
                };
                process.take_if(|process| process.kills != kills);
                if is_awake {
                    is_idle &= !process.get_or_insert_with(|| self.spawn(&handles[node], kills)).poll(&world);
                }
            }
            if !is_idle {
                continue;
            }
            let mut locked = world.lock();
            locked.step();
            if locked.now >= operated_at + TICK {
                operated_at = locked.now;
                let leader = locked.mesh.leader.filter(|leader| locked.is_in_mesh(*leader));
                drop(locked);
                let is_over = leader.is_some_and(|at| {
                    processes[at].as_mut().is_some_and(|process| process.operate(&handles[at]))
                });
                locked = world.lock();
                if is_over {
                    break locked;
                }
                if locked.now > locked.faults.healed_at + END_TIME_MAX {
                    let waits = locked.transaction().map(|transaction| {
                        let Transaction { phase, pending, paused, nodes, .. } = transaction;
                        format!("{phase:?}, {pending:?}, {paused:?}, {nodes:?}")
                    });
                    let roles: Vec<_> = locked
                        .servers
                        .iter()
                        .map(|server| server.is_running.then_some(server.role))
                        .collect();
                    locked.fail(format!("no end: {roles:?}, {}", waits.unwrap_or_default()));
                }
            }
            if locked.violation.is_some() {
                break locked;
            }
        };
        world.clear();
        let outcome = Outcome {
            seen: std::mem::take(&mut world.seen),
            has_struck_all: world.faults.has_struck_all(),
            longest_outage: world.ledger.longest_outage,
            longest_stray: world.ledger.longest_stray,
            reported_pause: world
                .transaction()
                .and_then(|transaction| transaction.longest_pause_ms)
                .unwrap_or_default(),
            reported_interruption: world.transaction().and_then(|transaction| transaction.interruption_ms()),
            idle_tasks: processes[0].as_ref().map(Process::idle_tasks).unwrap_or_default(),
            log: std::mem::take(&mut world.mesh.log),
        };
        let violation = world.violation.take();
        // The tasks lock the world when they are dropped.
        drop(world);
        violation.map_or(Ok(outcome), Err)
    }

    fn spawn(&self, handle: &Arc<Handle>, kills: u32) -> Process {
        if std::mem::take(&mut handle.lock().sidecars[handle.node].has_lost_state) {
            fs::remove_dir_all(&handle.config.state.dir).unwrap();
            fs::create_dir(&handle.config.state.dir).unwrap();
        }
        let additions = Additions { save_roles: handle.lock().setup.save_roles, ..Additions::default() };
        let environment = Environment {
            clock: handle.clone(),
            consensus: handle.clone(),
            driver: handle.config.node.store.is_some().then(|| handle.clone() as _),
            relay: handle.clone(),
            host: handle.clone(),
            additions: Arc::new(Arc::new(additions).into()),
        };
        let losses = Arc::new(LossCounters::open(&handle.config.state.dir));
        let agent = segue_agent::assemble(&environment, losses, self.metrics.clone());
        let tasks = segue_agent::tasks(&agent);
        let mut process = Process {
            agent,
            kills,
            tasks: (0..=tasks.len()).map(|_| None).collect(),
            polled: tasks.iter().map(|(name, _)| (*name, false)).collect(),
            ready: Arc::default(),
            span: tracing::info_span!("", n = handle.node + 1),
        };
        for (at, (_, task)) in tasks.into_iter().enumerate() {
            process.start(at, task);
        }
        process
    }
}
