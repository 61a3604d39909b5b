//! The threads that links run on. Each has a runtime of its own, and a link never changes its thread.
//!
//! A runtime with several threads would wake a second one whenever a task is ready. For messages of a few bytes, that
//! costs more than copying them.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread,
};

use tokio::runtime::{self, Handle};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Threads for links, one for each processor that this process may use. They end when this is dropped.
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
    /// # Errors
    /// The system can't create a thread, or the files that a runtime needs.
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

    /// Returns once every thread has run a task.
    pub async fn respond(&self) {
        for worker in self.all.iter() {
            let _stopped = worker.runtime.spawn(async {}).await;
        }
    }

    /// Assigns a link to the thread with the fewest links, and preferably to the calling one if several have as few.
    pub fn assign(&self) -> WorkerGuard {
        let here = current_runtime();
        let load = |worker: &Worker| (worker.links.load(Relaxed), Some(worker.runtime.id()) != here);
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
