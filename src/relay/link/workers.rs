//! The worker threads that links run on. Each has its own single-threaded runtime, and a link never moves between threads.
//!
//! A multi-threaded runtime would wake a second thread whenever a task becomes ready. For messages of a few bytes, that costs
//! more than copying them.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

use tokio::runtime::{self, Handle};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Number of consecutive connections, each within [`BURST_GAP_MAX`] of the previous one, that count as a burst.
const BURST_CONNECTIONS_MIN: u32 = 32;
const BURST_GAP_MAX: Duration = Duration::from_millis(10);
/// Load imbalance tolerated during a burst of connections. The accepting thread keeps a new link as long as it has at most this
/// many more links than the least loaded thread.
const BURST_SURPLUS_MAX: usize = 16;

/// Detects bursts of connections on a listener. In a burst most connections are short-lived, so waking another thread costs more
/// than spreading the load gains.
#[derive(Default)]
pub struct Arrivals {
    last: Option<Instant>,
    in_a_row: u32,
}

impl Arrivals {
    /// Records a new connection, and returns the load imbalance to tolerate when assigning it to a thread, which is 0 outside a
    /// burst. Pass the result to [`Workers::assign_nearby`] as `surplus_max`.
    pub fn count(&mut self, now: Instant) -> usize {
        let is_close = self.last.replace(now).is_some_and(|last| now - last <= BURST_GAP_MAX);
        self.in_a_row = if is_close { self.in_a_row.saturating_add(1) } else { 1 };
        if self.in_a_row >= BURST_CONNECTIONS_MIN { BURST_SURPLUS_MAX } else { 0 }
    }
}

/// The worker threads for links, one per CPU available to the process. They stop when this is dropped.
pub struct Workers {
    all: Arc<[Worker]>,
    _running: DropGuard,
}

struct Worker {
    runtime: Handle,
    links: AtomicUsize,
}

/// A link's assignment to a thread. Counts towards that thread's load until it is dropped.
pub struct WorkerGuard {
    workers: Arc<[Worker]>,
    index: usize,
}

impl Workers {
    /// Starts one worker thread per available CPU.
    ///
    /// # Errors
    /// A thread can't be spawned, or a runtime can't open its file descriptors.
    pub fn start() -> io::Result<Self> {
        let stop = CancellationToken::new();
        let start = |number| {
            let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
            let worker = Worker { runtime: runtime.handle().clone(), links: AtomicUsize::new(0) };
            let stop = stop.clone();
            let thread = thread::Builder::new().name(format!("data-{number}"));
            thread.spawn(move || runtime.block_on(stop.cancelled()))?;
            Ok(worker)
        };
        let count = thread::available_parallelism()?.get();
        let all = (0..count).map(start).collect::<io::Result<_>>()?;
        Ok(Self { all, _running: stop.drop_guard() })
    }

    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Liveness check that runs an empty task on every worker thread and waits for them all.
    pub async fn respond(&self) {
        for worker in self.all.iter() {
            let _stopped = worker.runtime.spawn(async {}).await;
        }
    }

    /// Assigns a link to the thread with the fewest links, preferring the current thread in a tie.
    pub fn assign(&self) -> WorkerGuard {
        self.assign_nearby(0)
    }

    /// Like [`Self::assign`], but prefers the current thread even if it has up to `surplus_max` more links than another.
    pub fn assign_nearby(&self, surplus_max: usize) -> WorkerGuard {
        let here = current_runtime();
        let load = |worker: &Worker| {
            let is_other = Some(worker.runtime.id()) != here;
            (worker.links.load(Relaxed) + if is_other { surplus_max } else { 0 }, is_other)
        };
        let index = (0..self.all.len()).min_by_key(|index| load(&self.all[*index])).unwrap_or_default();
        self.all[index].links.fetch_add(1, Relaxed);
        WorkerGuard { workers: self.all.clone(), index }
    }
}

impl WorkerGuard {
    pub fn runtime(&self) -> &Handle {
        &self.workers[self.index].runtime
    }
}

fn current_runtime() -> Option<runtime::Id> {
    Handle::try_current().ok().map(|runtime| runtime.id())
}

impl Drop for WorkerGuard {
    fn drop(&mut self) {
        self.workers[self.index].links.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_spread_evenly_and_no_longer_count_once_they_end() {
        let workers = Workers::start().unwrap();
        let links = || workers.all.iter().map(|worker| worker.links.load(Relaxed)).collect::<Vec<_>>();
        let guards: Vec<_> = (0..3 * workers.all.len()).map(|_| workers.assign()).collect();
        assert!(links().iter().all(|links| *links == 3), "{:?}", links());
        drop(guards);
        assert!(links().iter().all(|links| *links == 0), "{:?}", links());
    }

    #[test]
    fn a_burst_begins_at_its_length_and_ends_at_the_first_gap() {
        let (mut arrivals, start) = (Arrivals::default(), Instant::now());
        for number in 1..BURST_CONNECTIONS_MIN {
            assert_eq!(arrivals.count(start + BURST_GAP_MAX * number), 0);
        }
        assert_eq!(arrivals.count(start + BURST_GAP_MAX * BURST_CONNECTIONS_MIN), BURST_SURPLUS_MAX);
        assert_eq!(arrivals.count(start + BURST_GAP_MAX * (BURST_CONNECTIONS_MIN + 2)), 0);
    }

    #[tokio::test]
    async fn a_task_runs_on_the_thread_that_it_is_assigned_to() {
        let workers = Workers::start().unwrap();
        let guard = workers.assign();
        let runtime = guard.runtime().clone();
        let asked =
            runtime.spawn(async move { (current_runtime(), workers.assign().runtime().id()) }).await.unwrap();
        assert_eq!(asked.0, Some(runtime.id()));
        // `guard` still counts, so that the second link goes to another thread if there is one.
        let only_one = thread::available_parallelism().unwrap().get() == 1;
        assert_eq!(asked.1 == runtime.id(), only_one);
    }
}
