//! Accepts connections and runs each one as a link until it closes.

use std::{
    future::poll_fn,
    io,
    net::{self as std_net, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::BytesMut;
use segue_base::{
    net::Acceptor,
    tls::{Stream, TlsError},
};
use segue_config::{self as config, LinkTarget};
use segue_core::{FaultKind, Hints, Refusal, Session, Side};
use tokio::net::TcpStream;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{
    EndReason, Link,
    admission::{Limit, OVERDRAFT_TIME_MAX},
    connect::ConnectError,
    nonce::{self, Nonce},
    route::{ListenerKind, Route},
    workers::{Arrivals, WorkerGuard},
};
use crate::{
    context::RelayContext,
    fixed_address::{self, Entrance},
    master_link::connection::{self, ClientEnd, Ticket},
    replication::step_aside::UNKNOWN_TLS,
    transfer::{pump::Pump, session_host::SessionHost},
    translation::upgrade_pin::exceed_pin,
};

/// Delay after a failed `accept`, which usually means that the process has run out of file descriptors.
const ACCEPT_RETRY_PERIOD: Duration = Duration::from_millis(100);
/// Maximum number of threads that accept on one address. Each new connection wakes all of them.
const ACCEPTING_THREADS_MAX: usize = 2;
/// ENFILE and EMFILE: the system or the process can't open another file.
const OUT_OF_FILES: [i32; 2] = [23, 24];

/// Starts accepting links on this socket, replacing any previous listener on the same address.
pub fn listen(context: &Arc<RelayContext>, listener: std_net::TcpListener, kind: ListenerKind) {
    // Without a spare file, one thread accepts.
    let copies = (1..ACCEPTING_THREADS_MAX.min(context.listeners.workers.count()))
        .map_while(|_| listener.try_clone().ok());
    let mut sockets: Vec<_> = copies.collect();
    sockets.push(listener);
    context
        .listeners
        .start(kind.listen(), sockets, |socket, stop| run(context.clone(), socket, kind.clone(), stop));
}

/// Accepts connections on one listener until `stop` is cancelled, then waits for its links to close.
async fn run(
    context: Arc<RelayContext>,
    listener: std_net::TcpListener,
    kind: ListenerKind,
    stop: CancellationToken,
) {
    let listener = match Acceptor::new(listener) {
        Ok(listener) => listener,
        Err(error) => {
            tracing::error!(listen = %kind.listen(), %error, "this address accepts no links");
            return;
        }
    };
    let kind = Arc::new(kind);
    let links = TaskTracker::new();
    let mut arrivals = Arrivals::default();
    loop {
        let accepted = tokio::select! {
            // `stop` comes first: connections that arrive after it belong to another listener or process.
            biased;
            () = stop.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok(dialer) => {
                let worker = context.listeners.workers.assign_nearby(arrivals.count(Instant::now()));
                let runtime = worker.runtime().clone();
                links.spawn_on(handle_connection(context.clone(), kind.clone(), dialer, worker), &runtime);
            }
            Err(error) => {
                on_accept_error(&context, &kind, &error);
                tokio::time::sleep(ACCEPT_RETRY_PERIOD).await;
            }
        }
    }
    drop(listener);
    links.close();
    links.wait().await;
}

fn on_accept_error(context: &RelayContext, kind: &ListenerKind, error: &io::Error) {
    let listen = kind.listen();
    context.metrics.accept_failures.with_label_values(&[&listen.to_string()]).inc();
    if OUT_OF_FILES.iter().any(|code| error.raw_os_error() == Some(*code)) {
        context.count_limit_hit(Limit::OpenFiles);
    }
    if let Some(unsaid) = context.log_allowed(&format!("accept {listen}")) {
        tracing::error!(%listen, %error, unsaid, "cannot accept a connection");
    }
}

/// Handles one accepted connection for the whole lifetime of its link.
async fn handle_connection(
    context: Arc<RelayContext>,
    kind: Arc<ListenerKind>,
    (dialer, dialer_address): (std_net::TcpStream, SocketAddr),
    _worker: WorkerGuard,
) {
    let admitted = context.admission.admit(&context.config().limits);
    let (_open, undecided) = match admitted {
        Ok(permits) => permits,
        Err((limit, detail)) => {
            context.refuse_at_limit(context.links.new_id(), &kind.configured(), None, limit, detail);
            return;
        }
    };
    // Registered by the link's own thread, which the listener would otherwise wake twice: for the socket, and for the task.
    let Ok(dialer) = TcpStream::from_std(dialer).inspect_err(|error| on_accept_error(&context, &kind, error))
    else {
        return;
    };
    let (diverted, entrance) = if context.fixed_address.is_served() {
        Box::pin(fixed_address::divert(&context, &kind, &dialer, dialer_address.ip())).await.unzip()
    } else {
        (None, None)
    };
    let carries = diverted.is_some() || context.config().carrying_links.contains(&kind.listen());
    let kind = diverted.unwrap_or(kind);
    // Boxed, so that their variables are freed here: those that live across an await cost each idle link their size.
    let ticket = if carries { Box::pin(Ticket::get(&context)).await } else { None };
    let established = Box::pin(establish(&context, &kind, entrance, dialer, dialer_address)).await;
    let Some((mut link, mut route, mut streams)) = established else { return };
    let mut undecided = Some(undecided);
    let mut unread = BytesMut::new();
    if let Some(mut ticket) = ticket {
        if route.entrance.is_some() {
            ticket.stand_in();
        }
        undecided = None;
        match Box::pin(connection::run(&context, &mut link, &mut route, &mut streams, ticket)).await {
            ClientEnd::Foreign(bytes) => unread = bytes,
            ClientEnd::Ended(reason) => return on_link_end(&context, &link, &route.configured, reason),
        }
    }
    // The link has been admitted already.
    let Some(undecided) = undecided.or_else(|| context.admission.undecided.acquire(usize::MAX)) else {
        return;
    };
    // With translation off, the session gives way to copying at once.
    if unread.is_empty() && context.protocol().awaits_first_byte() && !context.sessions.translation.is_off() {
        first_byte(&link, &streams).await;
    }
    let host = open_host(&context, &link, route);
    let session = open_session(&context, link.id, &host.configured);
    let reason = Pump::new(&link, &host, session, undecided, streams, unread).run().await;
    on_link_end(&context, &link, &host.configured, reason);
}

/// Waits until a side is readable or the link must close. A session takes more memory than all the rest of a link, and a pool of
/// clients opens many connections before it uses any.
async fn first_byte(link: &Link, streams: &[Stream; 2]) {
    // A TLS handshake may have read that byte already.
    let [Stream::Plain(dialer), Stream::Plain(listener)] = streams else { return };
    tokio::select! {
        biased;
        _ = poll_fn(|cx| dialer.poll_read_ready(cx)) => {}
        _ = poll_fn(|cx| listener.poll_read_ready(cx)) => {}
        () = link.end.cancelled() => {}
    }
}

fn open_host(context: &Arc<RelayContext>, link: &Link, route: Box<Route>) -> Box<SessionHost> {
    Box::new(SessionHost::new(context.clone(), link.id, route.configured.clone(), route.hides_dialer()))
}

/// Connects both ends and registers the link. On failure, logs the error and returns `None`.
async fn establish(
    context: &Arc<RelayContext>,
    kind: &ListenerKind,
    entrance: Option<Arc<Entrance>>,
    dialer: TcpStream,
    dialer_address: SocketAddr,
) -> Option<(Arc<Link>, Box<Route>, Box<[Stream; 2]>)> {
    let mut route = match kind.route(context, &dialer).await {
        Ok(route) => route.through(entrance),
        Err(error) => {
            context.refuse(
                context.links.new_id(),
                &kind.configured(),
                None,
                error.label(),
                error.to_string(),
            );
            return None;
        }
    };
    let is_plain_outbound =
        matches!(route.configured.to, LinkTarget::Peer(_)) && !route.configured.bus && !route.dialer_tls;
    if is_plain_outbound
        && context.stop.run_until_cancelled(context.step_aside.is_unknown_tls(&dialer)).await?
    {
        let detail = "the link uses TLS, and the sidecar has no keys to translate it: set REDIS_TLS_ENABLED=yes, \
                      REDIS_TLS_CERT_FILE, REDIS_TLS_KEY_FILE and REDIS_TLS_CA_FILE in the server's container";
        context.refuse(
            context.links.new_id(),
            &route.configured,
            Some(route.label),
            UNKNOWN_TLS,
            detail.to_owned(),
        );
        return None;
    }
    if context.step_aside.is_due_for_tls() {
        (route.dialer_tls, route.listener_tls) = (false, false);
        if let Some(unsaid) = context.log_allowed("without tls") {
            let link = context.links.new_id();
            tracing::warn!(link, to = %route.target, unsaid, "TLS keeps failing, so this link is not translated");
        }
    }
    let streams = match route.connect(context, dialer).await {
        Ok(streams) => streams,
        Err(ConnectError::Stopped) => return None,
        Err(ConnectError::Dial(error)) => {
            on_dial_error(context, kind, &route, &error);
            return None;
        }
        Err(ConnectError::Tls(side, error)) => {
            let (peer, address) = match side {
                Side::Dialer => (route.configured.peer.clone(), dialer_address.to_string()),
                Side::Listener => (Some(route.label.clone()), route.target.to_string()),
            };
            context.refuse_tls(context.links.new_id(), &route.configured, peer, (side, &address), &error);
            return None;
        }
    };
    let link = register(context, &route, dialer_address, &streams);
    link.info().follows_master =
        matches!(kind, ListenerKind::Configured(link) if link.to == LinkTarget::Master);
    Some((link, Box::new(route), Box::new(streams)))
}

fn on_dial_error(context: &RelayContext, kind: &ListenerKind, route: &Route, error: &io::Error) {
    context.metrics.dial_failures.with_label_values(&[&*route.label]).inc();
    if error.kind() == io::ErrorKind::TimedOut {
        context.count_limit_hit(Limit::DialTime);
    }
    if let Some(unsaid) = context.log_allowed(&format!("dial {} {:?}", route.target, error.kind())) {
        let link = context.links.new_id();
        tracing::warn!(link, listen = %kind.listen(), to = %route.target, %error, unsaid, "the far end can't be reached");
    }
}

/// Creates a link and adds it to the link table.
pub fn register(
    context: &RelayContext,
    route: &Route,
    dialer_address: SocketAddr,
    [dialer, listener]: &[Stream; 2],
) -> Arc<Link> {
    let Route { configured, target, label, .. } = route;
    let id = context.links.new_id();
    let buffers = context.admission.buffers.clone();
    let link = Link::new(id, configured.listen, dialer_address, target.to_string(), buffers, &context.stop);
    let link = Arc::new(link);
    {
        let mut info = link.info();
        info.bus = configured.bus;
        info.dialer.name.clone_from(&configured.peer);
        if let LinkTarget::Peer(peer) = &configured.to
            && label == peer
        {
            info.listener.name = Some(peer.clone());
        }
        (info.dialer.tls, info.listener.tls) = (dialer.version(), listener.version());
    }
    context.links.insert(link.clone());
    tracing::debug!(link = id, from = %dialer_address, to = %target, "link opened");
    link
}

/// Removes a closed link from the link table.
pub fn unregister(context: &RelayContext, link: &Link) {
    context.links.remove(link.id);
    context.sessions.pairing.withdraw(link.id);
    link.ended.cancel();
    context.report_bytes(link);
}

fn open_session(context: &RelayContext, link: u64, configured: &config::Link) -> Box<dyn Session> {
    let near = match configured.to {
        LinkTarget::Store => Side::Listener,
        LinkTarget::Peer(_) | LinkTarget::Master => Side::Dialer,
    };
    let settings = context.sessions.translation.effective(configured.peer.as_ref());
    let nonce = nonce::next().unwrap_or_else(|error| {
        tracing::error!(link, %error, "cannot get random bytes from the system");
        Nonce::default()
    });
    let config = context.config();
    let second_connection = config.translation.second_connection;
    let hints = Hints { near, mode: settings.mode, on_loss: settings.loss, second_connection, nonce };
    let limits = config.limits.session;
    let protocol = context.protocol();
    let on_bus = if configured.bus { protocol.open_bus(hints.clone(), limits) } else { None };
    on_bus.unwrap_or_else(|| protocol.open(hints, limits))
}

/// Returns whether the server on one side of a link has answered before, and has now failed to for the first time. An upgrade
/// can stop a replica in the middle of its handshake. One that is still running tries again a second later.
fn may_be_stopping(context: &RelayContext, link: &Link, side: Side) -> bool {
    let name = match side {
        Side::Dialer => link.info().dialer.name.clone(),
        Side::Listener => link.info().listener.name.clone(),
    };
    name.is_some_and(|name| {
        context.directory.last_known(&name).is_some()
            && !context.sessions.refusals.is_unanswered_again(&name, Instant::now())
    })
}

/// Unregisters a closed link, and records the reason in the log and the metrics.
fn on_link_end(context: &Arc<RelayContext>, link: &Link, configured: &config::Link, reason: EndReason) {
    unregister(context, link);
    let peer = link.peer(context.directory.own_name());
    let peer_text = peer.as_deref().unwrap_or("-");
    match reason {
        EndReason::Closed | EndReason::Ended => {
            tracing::debug!(link = link.id, peer = peer_text, stop = ?reason, "link ended");
        }
        EndReason::Io(side, error) => match TlsError::in_error(&error) {
            Some(error) => context.refuse_tls(link.id, configured, peer, (side, &link.address(side)), &error),
            None => tracing::debug!(link = link.id, peer = peer_text, %side, %error, "link broke"),
        },
        EndReason::Tls(side, error) => {
            context.refuse_tls(link.id, configured, peer, (side, &link.address(side)), &error);
        }
        EndReason::Fault(fault) => match fault.kind {
            FaultKind::ExceedsPin(loss) => {
                exceed_pin(context, link, &loss);
                tracing::debug!(
                    link = link.id,
                    peer = peer_text,
                    "link ended, to continue in the receiver's own release"
                );
            }
            FaultKind::Refused(Refusal::UnknownRelease { side }) if may_be_stopping(context, link, side) => {
                tracing::info!(
                    link = link.id,
                    peer = peer_text,
                    "link ended, because a server stopped answering"
                );
            }
            FaultKind::Refused(refusal) => {
                let refusals = &context.sessions.refusals;
                let now = Instant::now();
                let info = link.info().clone();
                // A link that was refused before its decision cost the master nothing.
                if matches!(refusal, Refusal::Loss { .. })
                    && info.verdict.is_some()
                    && let Some(dialer) = &info.dialer.name
                    && !refusals.is_backing_off(dialer, now)
                {
                    refusals.back_off(dialer, &refusal, link.accepted(), now);
                }
                context.refuse(link.id, configured, peer, refusal.label(), refusal.to_string());
            }
            kind => {
                context.metrics.faults.with_label_values(&[kind.label()]).inc();
                if let FaultKind::TooLarge { limit, .. } = kind {
                    context.metrics.limit_hits.with_label_values(&[limit]).inc();
                }
                if let Some(unsaid) = context.log_allowed(&format!("fault {} {peer_text}", kind.label())) {
                    tracing::warn!(link = link.id, peer = peer_text, side = %fault.side,
                        position_bytes = fault.position, error = %kind, unsaid, "link ended by a fault");
                }
            }
        },
        EndReason::HandshakeTimeout(side) => {
            let detail = format!(
                "the {side} ({}) began a command and did not complete it within handshake_timeout_ms = {}",
                link.address(side),
                context.config().limits.handshake_timeout.as_millis()
            );
            context.refuse_at_limit(link.id, configured, peer, Limit::HandshakeTime, detail);
        }
        EndReason::BufferLimit => {
            let detail = format!(
                "all links together buffer held_bytes_total_max = {} bytes, and this one exceeded that for {} s",
                context.admission.buffers.bytes_max(),
                OVERDRAFT_TIME_MAX.as_secs()
            );
            context.refuse_at_limit(link.id, configured, peer, Limit::HeldBytesTotal, detail);
        }
    }
}
