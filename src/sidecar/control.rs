//! The control thread, which runs the admin API, the metrics endpoint and the mesh on a dedicated runtime.

use std::{
    io,
    net::TcpListener,
    os::unix::net::UnixListener,
    sync::Arc,
    thread::{self, JoinHandle},
};

use tokio::{runtime, sync::oneshot};
use tokio_util::sync::CancellationToken;

use super::{handle::SidecarHandle, mesh::MeshSupervisor};
use crate::admin::{self, Listener, Routes};

pub struct Control {
    thread: JoinHandle<()>,
}

impl Control {
    /// Spawns the control thread, which serves `listeners` and participates in the mesh until `stop` is cancelled. The admin
    /// API's Unix socket is sent later through `local`, after any previous sidecar process has handed over, because only one
    /// process can listen at that path.
    ///
    /// # Errors
    /// The thread or its runtime can't be started.
    pub fn start(
        listeners: Vec<(TcpListener, Routes)>,
        local: oneshot::Receiver<UnixListener>,
        mesh: Option<MeshSupervisor>,
        handle: Arc<SidecarHandle>,
        stop: CancellationToken,
    ) -> io::Result<Self> {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let thread = thread::Builder::new().name("control".to_owned()).spawn(move || {
            runtime.block_on(async move {
                let servers = listeners.into_iter().map(|(listener, routes)| {
                    let listener = tokio::net::TcpListener::from_std(listener).map(Listener::Tcp);
                    tokio::spawn(serve(listener, routes, handle.clone(), stop.clone()))
                });
                let mut tasks: Vec<_> = servers.collect();
                tasks.push(tokio::spawn({
                    let handle = handle.clone();
                    let stop = stop.clone();
                    async move {
                        // Without a listener, the reason is logged already.
                        let Ok(listener) = local.await else { return };
                        let listener = tokio::net::UnixListener::from_std(listener).map(Listener::Unix);
                        serve(listener, Routes::Admin, handle, stop).await;
                    }
                }));
                tasks.extend(mesh.map(|mesh| tokio::spawn(mesh.run(handle.clone(), stop.clone()))));
                for task in tasks {
                    if let Err(error) = task.await {
                        tracing::error!(%error, "a task of the admin API or the mesh panicked: please report this");
                    }
                }
            });
        })?;
        Ok(Self { thread })
    }

    /// Waits for the control thread to exit.
    pub fn join(self) {
        if self.thread.join().is_err() {
            tracing::error!("the thread of the admin API panicked: please report this");
        }
    }
}

async fn serve(
    listener: io::Result<Listener>,
    routes: Routes,
    handle: Arc<SidecarHandle>,
    stop: CancellationToken,
) {
    match listener {
        Ok(listener) => admin::serve(listener, routes, handle, stop).await,
        Err(error) => {
            tracing::error!(%error, "the admin API or the metrics can't be served; restart the sidecar")
        }
    }
}
