//! Runs one upgrade, scheduling the agents' tasks and acting as the operator.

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
use segue_agent::{Agent, AgentParts, Metrics, control::UpgradeControl, reports::loss_counter::LossCounters};
use segue_config::Config;
use segue_upgrade::{
    plan::Command,
    state::{Entry, EntryResponse},
    transaction::Phase,
};
use tempfile::TempDir;

use crate::{
    checks::Seen,
    faults::TROUBLE_ENDS_AT,
    setup::{Setup, Shape},
    world::{Handle, Ms, TICK, World, note},
};

/// Time allowed after the last fault for the upgrade to finish and the cluster to become healthy.
const END_TIME_MAX: Ms = 200_000;

/// Runs setups one after another, reusing resources that are expensive to create.
pub struct Runner {
    state_dirs: TempDir,
    configs: BTreeMap<(Shape, usize), Arc<Config>>,
    metrics: Metrics,
}

#[derive(Debug)]
pub struct Outcome {
    pub seen: BTreeSet<Seen>,
    pub has_struck_all: bool,
    pub longest_outage: Ms,
    /// The longest pause according to the agreed state.
    pub reported_pause: Ms,
}

struct Process {
    agent: Arc<Agent>,
    kills: u32,
    tasks: Vec<Option<(Task, Waker)>>,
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
        true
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
        let world = Arc::new(Mutex::new(World::new(setup)));
        let mut handle = |node: usize| {
            let dir = self.state_dirs.path().join(node.to_string());
            drop(fs::remove_dir_all(&dir));
            fs::create_dir(&dir).unwrap();
            let config =
                self.configs.entry((shape, node)).or_insert_with(|| Arc::new(shape.config(node, &dir)));
            Arc::new(Handle { world: world.clone(), node, config: config.clone(), origin })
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
                let is_over =
                    leader.and_then(|at| processes[at].as_ref()).is_some_and(|at| operate(&at.agent, &world));
                locked = world.lock();
                if is_over {
                    break locked;
                }
                if locked.now > locked.faults.healed_at + END_TIME_MAX {
                    let waits = locked.transaction().map(|transaction| {
                        (transaction.phase.clone(), transaction.pending.clone(), transaction.paused.clone())
                    });
                    let roles: Vec<_> = locked
                        .servers
                        .iter()
                        .map(|server| server.is_running.then_some(server.role))
                        .collect();
                    locked.fail(format!("no end: {roles:?}, {waits:?}"));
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
            reported_pause: world
                .transaction()
                .and_then(|transaction| transaction.longest_pause_ms)
                .unwrap_or_default(),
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
        let agent = Agent::with(AgentParts {
            environment: handle.clone(),
            clock: handle.clone(),
            consensus: handle.clone(),
            driver: handle.config.node.store.is_some().then(|| handle.clone() as _),
            search_path: None,
            losses: Arc::new(LossCounters::open(&handle.config.state.dir)),
            metrics: self.metrics.clone(),
        });
        let tasks = agent.tasks();
        let ready = Arc::new(AtomicU32::new((1 << tasks.len()) - 1));
        let with_waker = |(at, task)| Some((task, Arc::new(Flag(ready.clone(), at)).into()));
        let tasks = tasks.into_iter().enumerate().map(with_waker).collect();
        Process { agent, kills, tasks, ready, span: tracing::info_span!("", n = handle.node + 1) }
    }
}

/// Performs the operator's actions on the leader's sidecar. Returns true once the run is over.
fn operate(leader: &Agent, world: &Mutex<World>) -> bool {
    let (state, at, who) = (leader.state(), leader.now(), "operator".to_owned());
    if state.transaction.is_none() {
        let topology = leader.topology();
        let mut world = world.lock();
        let is_known = world.transaction().is_none() && state.nodes.len() == world.names.len();
        if let Some(topology) =
            topology.ok().filter(|topology| is_known && topology.members.values().all(|node| node.in_sync))
        {
            let (from, to) = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
            let strategy = world.setup.strategy.clone();
            world.agree(Entry::Start { at, who, from, to, strategy, topology });
        }
        return false;
    }
    let mut world = world.lock();
    let (transaction, setup) = (world.transaction().unwrap(), &world.setup);
    let (phase, pause) = (transaction.phase.clone(), transaction.paused.clone());
    let (is_troubled, rolls_back) = (setup.is_troubled, setup.rolls_back);
    let is_one_way = setup.strategy.master_restart.is_some_and(|restart| restart.is_one_way);
    let whim = if is_troubled && world.now < TROUBLE_ENDS_AT { world.rng.u8(..150) } else { u8::MAX };
    let rollback = Command::Rollback { accept_losses: true };
    let may_pause = is_troubled || world.setup.has_outsider;
    world.repair(at, pause.is_some());
    let command = match (&phase, pause) {
        _ if phase.is_over() => {
            world.tick_faults();
            let is_over = world.now > world.faults.healed_at && world.is_healthy() && world.is_registered();
            if is_over {
                world.note_end();
            }
            return is_over;
        }
        (_, Some(pause)) if !may_pause => {
            world.fail(format!("the upgrade needs the operator: {}", pause.why));
            return true;
        }
        _ if whim == 0 => rollback.clone(),
        _ if whim == 1 => Command::Pause,
        _ if whim == 2 => Command::Abort,
        (_, Some(_)) if world.rng.u8(..4) == 0 => Command::Resume,
        (Phase::Upgraded { .. }, None) if rolls_back && !world.seen.contains(&Seen::NoReturn) => {
            rollback.clone()
        }
        (Phase::Upgraded { finalize_at: None }, None) => Command::Finalize,
        _ => return false,
    };
    note!(world, "the operator gives {command:?}");
    match world.agree(Entry::Command { at, who, command: command.clone() }) {
        EntryResponse::Rejected(_) if command == rollback && is_one_way => {
            world.seen.extend([Seen::NoReturn])
        }
        EntryResponse::Rejected(why) if command == rollback && phase != Phase::Finalizing => world.fail(why),
        EntryResponse::Rejected(why) if why.contains("segue upgrade forget") => world.repair(at, true),
        _ => {}
    }
    false
}
