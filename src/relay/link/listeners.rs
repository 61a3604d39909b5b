//! The addresses on which links are accepted. A config reload can add and remove them at runtime.

use std::{
    collections::BTreeMap,
    io,
    net::{SocketAddr, TcpListener},
    sync::Arc,
};

use parking_lot::{Mutex, MutexGuard};
use segue_base::net::Listeners;
use tokio::runtime::Handle;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::workers::Workers;

/// The listening sockets, the tasks that accept on them, and the threads that links run on.
pub struct ListenerSet {
    pub sockets: Arc<Listeners>,
    pub workers: Workers,
    /// The relay's own runtime, used to spawn tasks on behalf of callers on other runtimes.
    pub runtime: Handle,
    accepting: Mutex<BTreeMap<SocketAddr, CancellationToken>>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl ListenerSet {
    /// Creates an empty listener set and starts the worker threads.
    ///
    /// # Errors
    /// The threads can't be spawned.
    pub fn new(sockets: Arc<Listeners>) -> io::Result<Self> {
        Ok(Self {
            sockets,
            workers: Workers::start()?,
            runtime: Handle::current(),
            accepting: Mutex::default(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
        })
    }

    /// Spawns an `accept` task for each socket, and stops the tasks that previously accepted on this address.
    pub fn start<T>(
        &self,
        address: SocketAddr,
        sockets: Vec<TcpListener>,
        accept: impl Fn(TcpListener, CancellationToken) -> T,
    ) where
        T: Future<Output = ()> + Send + 'static,
    {
        let stop = self.stop.child_token();
        let before = self.accepting().insert(address, stop.clone());
        let workers: Vec<_> = sockets.iter().map(|_| self.workers.assign()).collect();
        for (socket, worker) in sockets.into_iter().zip(&workers) {
            self.tasks.spawn_on(accept(socket, stop.clone()), worker.runtime());
        }
        if let Some(before) = before {
            before.cancel();
        }
    }

    /// Stops accepting on this address. Existing links stay open.
    pub fn close(&self, address: SocketAddr) {
        if let Some(stop) = self.accepting().remove(&address) {
            stop.cancel();
        }
        self.sockets.close(address);
    }

    /// Stops accepting on all addresses. Existing links stay open.
    pub fn close_all(&self) {
        self.stop.cancel();
        self.sockets.close_all();
    }

    /// Waits until all listeners and all of their links have closed.
    pub async fn ended(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }

    fn accepting(&self) -> MutexGuard<'_, BTreeMap<SocketAddr, CancellationToken>> {
        self.accepting.lock()
    }
}
