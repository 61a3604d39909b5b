//! The HTTP accept loop. It serves one request per connection and enforces connection limits and timeouts.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use http_body_util::Either;
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use rustix::net::sockopt::socket_peercred;
use segue_base::{
    accounts,
    net::accept::{self, Place, Places},
    tls::{self, Duplex},
};
use segue_ops::token::Challenge;
use tokio::{
    net::{TcpListener, TcpStream, UnixListener, UnixStream},
    time::{sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{
    access::Client,
    backend::AdminBackend,
    routes::{self, Routes},
};

/// Maximum number of connections per listener. At the limit, a new connection evicts an idle one.
pub const CONNECTIONS_MAX: usize = 64;
/// Timeout for receiving the request headers.
pub const HEADER_TIME_MAX: Duration = Duration::from_secs(5);
/// Maximum lifetime of a connection, so that slow clients can't occupy all [`CONNECTIONS_MAX`] slots forever.
pub const CONNECTION_TIME_MAX: Duration = Duration::from_secs(20);
/// Maximum lifetime of a connection with a streaming response.
const STREAM_TIME_MAX: Duration = Duration::from_secs(3600);
/// Grace period for in-flight requests at shutdown.
const STOP_TIME_MAX: Duration = Duration::from_secs(2);
/// Maximum size of the request line and headers.
const HEADER_BYTES_MAX: usize = 16 << 10;

/// Returns the HTTP connection settings. Keep-alive is disabled because an idle connection would occupy a slot.
pub(super) fn connection_settings() -> http1::Builder {
    let mut settings = http1::Builder::new();
    settings.timer(TokioTimer::new()).header_read_timeout(HEADER_TIME_MAX);
    settings.max_buf_size(HEADER_BYTES_MAX).keep_alive(false);
    settings
}

/// A listening socket for the admin API or the metrics endpoint.
pub enum Listener {
    Tcp(TcpListener),
    /// A Unix socket for local processes. Its file permissions control access.
    Unix(UnixListener),
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Self {
        Self::Tcp(listener)
    }
}

pub enum Connection {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl accept::Listener for Listener {
    type Stream = Connection;

    async fn next(&self) -> io::Result<Connection> {
        match self {
            Self::Tcp(listener) => listener.accept().await.map(|(stream, _)| Connection::Tcp(stream)),
            Self::Unix(listener) => listener.accept().await.map(|(stream, _)| Connection::Unix(stream)),
        }
    }
}

/// Serves `routes` until `stop` is cancelled, then lets in-flight requests finish.
pub async fn serve(
    listener: impl Into<Listener>,
    routes: Routes,
    sidecar: Arc<dyn AdminBackend>,
    stop: CancellationToken,
) {
    let listener = listener.into();
    let places = Places::new(CONNECTIONS_MAX);
    let connections = TaskTracker::new();
    let challenge = Challenge::random().ok();
    while let Some((stream, place)) = places.accept(&listener, &stop, "an admin").await {
        let sidecar = Arc::clone(&sidecar);
        let stop = stop.clone();
        let challenge = challenge.clone();
        connections.spawn(async move {
            let streams = AtomicBool::new(false);
            let serve = serve_connection(stream, challenge, routes, &*sidecar, &stop, &place, &streams);
            tokio::select! {
                () = place.needed() => tracing::debug!("a silent admin connection was closed for another one"),
                time_max = time_over(&streams) => {
                    tracing::debug!("an admin connection was closed after {time_max:?}");
                }
                () = serve => {}
            }
        });
    }
    drop(listener);
    connections.close();
    let _in_time = timeout(STOP_TIME_MAX, connections.wait()).await;
}

/// Sleeps until the connection reaches its maximum lifetime, and returns that lifetime. It is longer for streaming responses.
async fn time_over(streams: &AtomicBool) -> Duration {
    sleep(CONNECTION_TIME_MAX).await;
    if !streams.load(Relaxed) {
        return CONNECTION_TIME_MAX;
    }
    sleep(STREAM_TIME_MAX - CONNECTION_TIME_MAX).await;
    STREAM_TIME_MAX
}

/// Serves one request. Sets `streams` if the response is an open-ended stream.
async fn serve_connection(
    connection: Connection,
    challenge: Option<Challenge>,
    routes: Routes,
    sidecar: &dyn AdminBackend,
    stop: &CancellationToken,
    place: &Place,
    streams: &AtomicBool,
) {
    let (client, stream) = match identify(connection, challenge, routes, sidecar).await {
        Ok(identified) => identified,
        Err(error) => return tracing::debug!("an admin connection ended before its request: {error}"),
    };
    let client = &client;
    let service = service_fn(|request| async move {
        let answer = routes::handle(request, client, routes, sidecar, place).await;
        streams.store(matches!(answer.body(), Either::Right(_)), Relaxed);
        Ok::<_, !>(answer)
    });
    let mut connection =
        std::pin::pin!(connection_settings().serve_connection(TokioIo::new(stream), service));
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = stop.cancelled() => {
            if streams.load(Relaxed) {
                return;
            }
            // A graceful shutdown would drop a request that hasn't been read yet, and its client can't know that a retry is safe.
            connection.await
        }
    };
    if let Err(e) = ended {
        tracing::debug!("the admin connection from {client} broke: {e}");
    }
}

/// Identifies the client and returns it with the stream to read requests from. On the admin listener, this performs a TLS
/// handshake if the client starts one.
async fn identify(
    connection: Connection,
    challenge: Option<Challenge>,
    routes: Routes,
    sidecar: &dyn AdminBackend,
) -> io::Result<(Client, Box<dyn Duplex>)> {
    let tcp = match connection {
        Connection::Tcp(tcp) => tcp,
        Connection::Unix(stream) => {
            let user = accounts::user_name(socket_peercred(&stream)?.uid.as_raw());
            return Ok((Client::Local(user), Box::new(stream)));
        }
    };
    let address = tcp.peer_addr()?;
    if let Some(keys) = sidecar.admin_config().keys.filter(|_| routes == Routes::Admin) {
        let mut first = [0];
        timeout(HEADER_TIME_MAX, tcp.peek(&mut first)).await??;
        if tls::begins_tls(&first) {
            let stream =
                tls::handshake::accept(&keys, tcp, HEADER_TIME_MAX).await.map_err(io::Error::other)?;
            let has_certificate = stream.certificate().is_some();
            return Ok((Client::Remote { address, has_certificate, challenge }, stream.into_parts().0));
        }
    }
    Ok((Client::Remote { address, has_certificate: false, challenge }, Box::new(tcp)))
}
