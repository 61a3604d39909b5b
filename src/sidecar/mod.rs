//! Runs a sidecar. Links run on their own threads. The admin API, the metrics endpoint and the mesh share a separate thread, so
//! they never block a link.
//!
//! | module | purpose |
//! |---|---|
//! | this module | startup, main loop and shutdown |
//! | `handle` | the admin API's handle to the running sidecar, and config reloads |
//! | `control` | the thread that runs the admin API, the metrics endpoint and the mesh |
//! | `mesh` | joins the mesh and runs the upgrade agent |
//! | `metrics` | process metrics |
//! | `restarts` | keeps a rescue away from a server that an upgrade is restarting |
//! | `takeover` | hands the listening sockets to a successor process, so that no connection is refused |
//! | `successor` | spawns the successor process |
//! | `signals` | Unix signal handling |
//! | `systemd` | service manager notifications |

mod control;
mod handle;
mod mesh;
pub(crate) mod metrics;
mod restarts;
mod signals;
mod successor;
mod systemd;
mod takeover;

use std::{
    ffi::OsString,
    net::TcpListener,
    os::unix::net::UnixListener,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use segue_agent as agent;
use segue_agent::metrics::UpgradeMetrics;
use segue_base::{
    accounts,
    net::{Listeners, unix},
};
use segue_config::{Additions, Admin, Config};
use segue_consensus::raft;
use segue_intercept::{
    fixed_address,
    guard::{self, RunLock},
};
use segue_relay::{Relay, RelayContext};
use tokio::{
    runtime,
    sync::{mpsc, oneshot},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

use crate::{
    admin::Routes,
    failure::Failure,
    registry::{self, StoreFamily},
};
use control::Control;
use handle::{MeshState, SidecarHandle};
use mesh::{MeshBackend, MeshSupervisor};
use metrics::ProcessMetrics;
use signals::{SignalEvent, Signals};
pub use successor::Program;
pub use systemd::Notifier;
use takeover::{ControlSocket, Takeover};

#[doc(hidden)]
pub use crate::legacy::Start;

/// How long shutdown waits for the remaining tasks after all links have closed.
const END_TIME_MAX: Duration = Duration::from_secs(1);

/// A callback that changes the log level at runtime.
pub type SetLogLevel = Box<dyn Fn(tracing::Level) + Send + Sync>;

/// Options for starting a sidecar.
pub struct SidecarOptions {
    pub config: Config,
    /// The config file to reread on a reload.
    pub config_file: PathBuf,
    pub family: StoreFamily,
    /// Whether to take over from the running sidecar that uses the same state directory.
    pub takeover: bool,
    /// Listening sockets inherited from the service manager through socket activation.
    pub passed: Vec<TcpListener>,
    pub notifier: Notifier,
    pub program: Program,
    /// The `PATH` used to look up hook executables.
    pub search_path: Option<OsString>,
    pub set_log_level: SetLogLevel,
}

/// Runs a sidecar until it receives SIGTERM or SIGINT or a successor takes over, and then saves the state of all links and closes
/// them. After a takeover, it keeps serving the clients that are already connected.
///
/// # Errors
/// An address is in use, an inherited socket matches no configured address, the state directory can't be created, or there is no
/// sidecar to take over from.
pub fn run(options: impl Into<SidecarOptions>) -> Result<(), Failure> {
    let options = options.into();
    let additions = Additions::in_file(&options.config_file);
    run_with(options, additions, Origin::Written)
}

/// Where a sidecar's config comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The config was written by an operator.
    Written,
    /// The config was inferred from the sidecar's Kubernetes pod. Where it turns out to be wrong, the sidecar falls back to
    /// passing traffic through.
    Derived,
}

/// Like [`run`], but also takes `additions`, the settings that are stored outside `Config`, and `origin`, which specifies whether
/// the config was written by an operator or generated.
pub(crate) fn run_with(options: SidecarOptions, additions: Additions, origin: Origin) -> Result<(), Failure> {
    let main = runtime::Builder::new_current_thread().enable_all().build();
    let main = main.map_err(|error| Failure::failed(format_args!("cannot start the runtime: {error}")))?;
    let served = main.block_on(serve(options, additions, origin));
    // A takeover or a disk may hang; the exit does not wait for them.
    main.shutdown_timeout(END_TIME_MAX);
    served
}

async fn serve(options: SidecarOptions, additions: Additions, origin: Origin) -> Result<(), Failure> {
    let mut signals = Signals::new().map_err(Failure::failed)?;
    let SidecarOptions { config, notifier, .. } = options;
    let node = config.node.id.clone();
    let state_dir = config.state.dir.clone();
    // While this process has the lock, the guard keeps the interception rules.
    let process_metrics = ProcessMetrics::new().map_err(Failure::failed)?;
    let repairs = process_metrics.intercept_repairs.clone();
    let run_lock = guard::start_guarded(&config, &options.program.path, &options.config_file, repairs)
        .map_err(Failure::failed)?;
    let (takeover, sockets) = inherited_sockets(options.takeover.then_some(&*state_dir), options.passed)?;
    let mut control_listeners = Vec::new();
    for (address, routes) in [(config.admin.listen, Routes::Admin), (config.metrics, Routes::Metrics)] {
        control_listeners.push((sockets.open(address).map_err(Failure::failed)?, routes));
    }
    let admin = config.admin.clone();
    let backend = match (config.mesh.clone(), config.etcd.clone()) {
        (Some(mesh), _) => {
            let listener = sockets.open(mesh.listen).map_err(Failure::failed)?;
            Some(MeshBackend::Raft(mesh, listener))
        }
        (None, etcd) => etcd.map(MeshBackend::Etcd),
    };
    let mesh = match backend {
        Some(backend) => Some(MeshSupervisor {
            backend,
            metrics: raft::Metrics::new().map_err(Failure::failed)?,
            agent_metrics: agent::Metrics::new().map_err(Failure::failed)?,
            search_path: options.search_path,
            program: options.program.path.clone(),
        }),
        None => None,
    };
    let StoreFamily { protocol, probe, .. } = options.family;
    let probe = registry::probe(&config, probe);
    let relay = Relay::bind(config, protocol, probe, sockets.clone()).map_err(Failure::failed)?;
    close_unclaimed(&sockets, takeover.is_some())?;
    let bound = relay.context().config();
    if let Err(error) = relay.context().set_client_ports(fixed_address::ports(&bound)) {
        tracing::error!(%error, "the fixed address can't use the server's TLS files");
    }
    relay
        .context()
        .serve_fixed_address(fixed_address::addresses(&bound), segue_intercept::replicas::remembered(&bound));
    if origin == Origin::Derived {
        let state_dir = bound.state.dir.clone();
        relay.context().distrust_config_unless(Box::new(move || {
            Some(crate::cli::container::server::converted(&state_dir)?.release)
        }));
    }
    if let Some(pin) = relay.context().translation().spoken.filter(|pin| pin.orphaned) {
        tracing::error!(
            release = pin.release,
            who = pin.who,
            "an upgrade has pinned the links to this release, and without a [mesh] this sidecar does not learn when the \
             upgrade ends: restore the [mesh], or unpin the links with `segue translate auto`, after which no rollback \
             is possible"
        );
    }
    let mesh_state =
        if mesh.is_some() { MeshState::Joining("it is starting".to_owned()) } else { MeshState::Off };
    let handle = Arc::new(SidecarHandle {
        relay: relay.context(),
        accepting: AtomicBool::new(true),
        config_file: options.config_file,
        additions: Arc::new(ArcSwap::from_pointee(additions)),
        set_log_level: options.set_log_level,
        reloading: Mutex::default(),
        mesh: ArcSwap::from_pointee(mesh_state),
        losses: OnceLock::new(),
        upgrade_metrics: UpgradeMetrics::new().map_err(Failure::failed)?,
        mesh_metrics: mesh.as_ref().map(|mesh| mesh.metrics.clone()),
        agent_metrics: mesh.as_ref().map(|mesh| mesh.agent_metrics.clone()),
        process_metrics,
    });
    let stop = CancellationToken::new();
    let control_stop = CancellationToken::new();
    let (local, receive_local) = oneshot::channel();
    let control =
        Control::start(control_listeners, receive_local, mesh, handle.clone(), control_stop.clone());
    let control = control.map_err(Failure::failed)?;
    let mut relay = tokio::spawn(relay.run(stop.clone()));
    if let Some(takeover) = takeover {
        complete_takeover(takeover).await;
    }
    match admin_socket(&admin) {
        // The thread is gone only if it has panicked.
        Ok(socket) => drop(local.send(socket)),
        Err(error) => {
            drop(local);
            tracing::error!(error, "the admin API is available only over TCP");
        }
    }
    let (on_takeover, mut successors) = mpsc::channel(1);
    let takeover_task = match ControlSocket::bind(&state_dir) {
        Ok(socket) => {
            Some(tokio::spawn(socket.serve(sockets, notifier.clone(), on_takeover.clone(), stop.clone())))
        }
        Err(error) => {
            tracing::error!(%error, "no successor can take over from this process; to update Segue, restart it");
            None
        }
    };
    notifier.ready();
    tracing::info!(node = &*node, version = env!("CARGO_PKG_VERSION"), "sidecar started");

    let replaced = CancellationToken::new();
    let watched = std::env::var_os("WATCHDOG_USEC").map(|_| notifier.clone());
    let shutdown_flag = run_lock.as_ref().map(RunLock::shutdown_flag);
    let heartbeat = tokio::spawn(beat(handle.relay.clone(), run_lock, watched, replaced.clone()));

    let end = wait_for_end(&mut signals, &mut successors, &handle, &options.program).await;
    handle.accepting.store(false, Relaxed);
    match end {
        End::Signal(signal) => {
            tracing::info!(signal, "draining links");
            notifier.stopping();
            if let Some(flag) = shutdown_flag {
                flag.raise();
            }
        }
        End::Replaced(pid) => {
            tracing::info!(successor = pid, "handed over to the successor, draining links");
            // From now on, the successor answers requests.
            control_stop.cancel();
            replaced.cancel();
            handle.relay.keep_clients();
        }
    }
    stop.cancel();
    loop {
        tokio::select! {
            ended = &mut relay => {
                if let Err(error) = ended {
                    tracing::error!(%error, "the relay panicked: please report this");
                }
                break;
            }
            SignalEvent::Stop(signal) = signals.next() => {
                tracing::info!(signal, "second signal: closing links without waiting for snapshots under way");
                handle.relay.end_links();
            }
        }
    }
    if let Some(takeover_task) = takeover_task {
        // The task removes its socket file, so that a successor that is still starting finds no process to take over from.
        let _in_time = tokio::time::timeout(END_TIME_MAX, takeover_task).await;
    }
    control_stop.cancel();
    control.join();
    if let Some(losses) = handle.losses.get()
        && let Err(error) = losses.save_for_successor(handle.relay.data_totals())
    {
        tracing::error!(%error, "the latest losses can't be saved; a successor counts too few for the upgrade");
    }
    if replaced.is_cancelled() {
        // The successor and its guard are responsible for the interception rules.
        drop(heartbeat.await);
        tracing::info!("serving the connected clients until they leave");
        let stopped = async {
            while !matches!(signals.next().await, SignalEvent::Stop(_)) {}
            handle.relay.end_links();
            std::future::pending().await
        };
        tokio::select! {
            () = handle.relay.serve_clients() => {}
            () = stopped => {}
        }
    }
    tracing::info!("sidecar stopped");
    Ok(())
}

/// Sends periodic heartbeats to the guard process and the systemd watchdog for as long as the relay is responsive.
async fn beat(
    relay: Arc<RelayContext>,
    run_lock: Option<RunLock>,
    watchdog: Option<Notifier>,
    replaced: CancellationToken,
) {
    while !replaced.is_cancelled() && (run_lock.is_some() || watchdog.is_some()) {
        relay.responds().await;
        run_lock.iter().for_each(RunLock::beat);
        watchdog.iter().for_each(Notifier::alive);
        tokio::time::sleep(guard::HEARTBEAT_PERIOD).await;
    }
}

/// Opens the Unix socket of the admin API.
fn admin_socket(admin: &Admin) -> Result<UnixListener, String> {
    let group = admin.group.as_deref().map(accounts::gid).transpose()?;
    unix::listen(&admin.socket, group).map_err(|error| error.to_string())
}

/// Collects the listening sockets inherited from the predecessor process and from the service manager.
fn inherited_sockets(
    predecessor: Option<&Path>,
    passed: Vec<TcpListener>,
) -> Result<(Option<Takeover>, Arc<Listeners>), Failure> {
    let (takeover, mut inherited) = match predecessor {
        Some(state_dir) => {
            let (takeover, sockets) = Takeover::begin(state_dir).map_err(Failure::failed)?;
            (Some(takeover), sockets)
        }
        None => (None, Vec::new()),
    };
    inherited.extend(passed);
    Ok((takeover, Arc::new(Listeners::new(inherited).map_err(Failure::failed)?)))
}

/// Closes inherited sockets that the config doesn't use. After a takeover, these are just leftovers from an older config. If they
/// came from the service manager, its socket unit is misconfigured and an error is returned.
fn close_unclaimed(sockets: &Listeners, takeover: bool) -> Result<(), Failure> {
    let unclaimed: Vec<_> = sockets.close_unclaimed().iter().map(ToString::to_string).collect();
    if unclaimed.is_empty() {
        return Ok(());
    }
    let unclaimed = unclaimed.join(", ");
    if takeover {
        tracing::info!(
            listen = unclaimed,
            "closed sockets of the predecessor that are no longer in the config"
        );
        return Ok(());
    }
    Err(Failure::failed(format_args!(
        "the service manager passed sockets that match no `listen` in the config: {unclaimed}; correct ListenStream in \
         the socket unit"
    )))
}

/// Notifies the predecessor that this process is accepting connections, so that it can shut down.
async fn complete_takeover(takeover: Takeover) {
    match tokio::task::spawn_blocking(|| takeover.ready()).await {
        Ok(Ok(())) => tracing::info!("taken over from the predecessor"),
        Ok(Err(error)) => tracing::warn!(%error, "taken over; the predecessor has already ended"),
        Err(error) => tracing::error!(%error, "the takeover panicked: please report this"),
    }
}

/// The event that causes a sidecar to shut down.
enum End {
    Signal(&'static str),
    /// A successor with this PID has taken over.
    Replaced(i32),
}

/// Handles signals until a stop signal arrives or a successor takes over.
async fn wait_for_end(
    signals: &mut Signals,
    successors: &mut mpsc::Receiver<i32>,
    handle: &Arc<SidecarHandle>,
    program: &Program,
) -> End {
    let mut starting: Option<JoinHandle<()>> = None;
    loop {
        tokio::select! {
            Some(pid) = successors.recv() => {
                if let Some(starting) = starting {
                    starting.abort();
                }
                return End::Replaced(pid);
            }
            signal = signals.next() => match signal {
                SignalEvent::Stop(signal) => return End::Signal(signal),
                SignalEvent::Reload => {
                    let handle = handle.clone();
                    // The result is logged, and appears in the status and the metrics.
                    tokio::task::spawn_blocking(move || handle.reload().map(drop));
                }
                SignalEvent::StartSuccessor if starting.as_ref().is_some_and(|starting| !starting.is_finished()) => {
                    tracing::warn!("SIGUSR2 ignored: a successor is already starting");
                }
                SignalEvent::StartSuccessor => starting = Some(tokio::spawn(successor::start(program.clone()))),
            }
        }
    }
}
