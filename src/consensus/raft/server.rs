//! Serves requests from the other mesh members, over TLS if keys are configured.

use std::{
    net::SocketAddr,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::{
    Method, Request, Response, StatusCode,
    body::{Body as _, Incoming},
    header::{CONNECTION, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use openraft::{
    error::RaftError,
    raft::{AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest},
};
use segue_base::{
    net::{
        self,
        accept::{Place, Places},
    },
    tls::{self, Stream, TlsError},
};
use segue_config::mesh::MEMBERS_MAX;
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    net::{TcpListener, TcpStream},
    time::{Instant, timeout},
};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{
    client::IDLE_MAX,
    heartbeat, incomplete,
    log_storage::LogStorageError,
    member::{ANOTHER_MESH, Member},
    messages::{
        APPEND, BODY_BYTES_MAX, BODY_TIME_MAX, ELECT, HANDSHAKE_TIME_MAX, HEADER_BYTES_MAX, HELLO, Hello,
        IDLE_TIME_MAX, MESH_HEADER, NODE_HEADER, PROPOSE, Proposal, REPORT, REPORT_BYTES_MAX, SNAPSHOT,
        SNAPSHOT_BYTES_MAX, VOTE,
    },
    types::{Id, Types},
};

/// Maximum number of incoming connections, enough for the connection pools of the largest possible mesh. At the limit, a new
/// connection evicts an idle one.
const CONNECTIONS_MAX: usize = MEMBERS_MAX * IDLE_MAX;

pub async fn serve(listener: TcpListener, member: Arc<Member>, stop: CancellationToken) {
    let places = Places::new(CONNECTIONS_MAX);
    let connections = TaskTracker::new();
    while let Some((stream, place)) = places.accept(&listener, &stop, "a mesh").await {
        let member = member.clone();
        let stop = stop.clone();
        connections.spawn(async move {
            tokio::select! {
                () = serve_connection(stream, &member, &place) => {}
                () = place.needed() => {}
                () = stop.cancelled() => {}
            }
        });
    }
    drop(listener);
    connections.close();
    connections.wait().await;
}

async fn serve_connection(tcp: TcpStream, member: &Member, place: &Place) {
    let Ok(from) = tcp.peer_addr() else { return };
    let stream = match establish(tcp, member).await {
        Ok(stream) => stream,
        Err(error) => return member.refuse("tls", from, &error.to_string()),
    };
    let certificate = stream.certificate();
    let (duplex, _) = stream.into_parts();
    let service = service_fn(|request| {
        let certificate: Option<&CertificateDer<'_>> = certificate.as_ref();
        async move { Ok::<_, !>(place.answer(respond(request, from, certificate, member)).await) }
    });
    let result = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIME_MAX)
        .max_buf_size(HEADER_BYTES_MAX)
        .serve_connection(TokioIo::new(duplex), service)
        .await;
    if let Err(error) = result {
        tracing::debug!("a mesh connection from {from} ended early: {error}");
    }
}

async fn establish(tcp: TcpStream, member: &Member) -> Result<Stream, TlsError> {
    net::set_tcp_options(&tcp)?;
    let Some(keys) = &member.tls else { return Ok(Stream::Plain(tcp)) };
    let keys = keys.keys().await.ok_or(TlsError::NoKeys)?;
    tls::handshake::accept(&keys, tcp, HANDSHAKE_TIME_MAX).await
}

impl Member {
    /// Counts a refused connection or request, and logs it unless the same reason was logged recently.
    pub fn refuse(&self, reason: &'static str, from: SocketAddr, why: &str) {
        self.metrics.refusals.with_label_values(&[reason]).inc();
        if let Some(unsaid) = self.log_throttle.allow(reason, std::time::Instant::now()) {
            tracing::warn!(%from, reason, why, unsaid, "refused a connection or request of the mesh");
        }
    }
}

/// A refused request: the HTTP status, the metric label, and the error message.
struct RpcError(StatusCode, &'static str, String);

async fn respond(
    request: Request<Incoming>,
    from: SocketAddr,
    certificate: Option<&CertificateDer<'_>>,
    member: &Member,
) -> Response<Full<Bytes>> {
    match handle(request, certificate, member).await {
        Ok(body) => Response::new(Full::new(body)),
        Err(RpcError(status, reason, why)) => {
            member.refuse(reason, from, &why);
            let mut refused = Response::new(Full::new(why.into()));
            *refused.status_mut() = status;
            refused.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            refused
        }
    }
}

async fn handle(
    request: Request<Incoming>,
    certificate: Option<&CertificateDer<'_>>,
    member: &Member,
) -> Result<Bytes, RpcError> {
    let caller = identify_caller(&request, certificate, member)?;
    if request.method() != Method::POST {
        return Err(bad_request("expected the method POST"));
    }
    let path = request.uri().path().to_owned();
    // Greetings tell both sides that they belong to different meshes.
    if path != HELLO {
        check_same_mesh(&request, caller, member).await?;
    }
    let body = read_body(request).await?;
    match &*path {
        APPEND => append(decode(&body)?, member).await,
        VOTE => {
            let request = decode(&body)?;
            match member.refused_vote(caller, &request) {
                Some(refused) => encode(&Ok::<_, RaftError<Id>>(refused)),
                None => encode(&member.raft.vote(request).await),
            }
        }
        SNAPSHOT => {
            let chunk: InstallSnapshotRequest<Types> = decode(&body)?;
            if chunk.offset.saturating_add(chunk.data.len() as u64) > SNAPSHOT_BYTES_MAX {
                return Err(too_large(format!("the snapshot is larger than {SNAPSHOT_BYTES_MAX} bytes")));
            }
            member.note_first_entries().await.map_err(storage_failed)?;
            encode(&member.raft.install_snapshot(chunk).await)
        }
        HELLO => {
            // It is not recorded: a foreign sidecar whose config has a wrong address greets with the name of a member too.
            let _greeting: Hello = decode(&body)?;
            encode(&heartbeat::own_hello(member))
        }
        PROPOSE => {
            let Proposal { entry, time_max_ms } = decode(&body)?;
            let time_max = Duration::from_millis(time_max_ms).min(member.timing.propose);
            encode(&member.propose_here(&entry, Instant::now() + time_max).await)
        }
        ELECT => encode(&member.run_for_leader().await),
        path => {
            let age_ms = path.strip_prefix(REPORT).and_then(|age_ms| age_ms.parse().ok());
            let age_ms = age_ms.ok_or_else(|| bad_request("unknown path"))?;
            if body.len() > REPORT_BYTES_MAX {
                return Err(too_large(format!("the status report is larger than {REPORT_BYTES_MAX} bytes")));
            }
            member.liveness.record_report(caller, body, Duration::from_millis(age_ms));
            Ok(Bytes::new())
        }
    }
}

async fn append(request: AppendEntriesRequest<Types>, member: &Member) -> Result<Bytes, RpcError> {
    let (up_to, agreed, is_of_leader) = incomplete::progress(&request);
    if !request.entries.is_empty() {
        member.note_first_entries().await.map_err(storage_failed)?;
    }
    let appended = member.raft.append_entries(request).await;
    if matches!(appended, Ok(AppendEntriesResponse::Success)) {
        member.note_complete(up_to, agreed, is_of_leader).await;
    }
    encode(&appended)
}

/// Identifies the member that sent a request. With `verify_name`, its certificate must contain its ID.
fn identify_caller(
    request: &Request<Incoming>,
    certificate: Option<&CertificateDer<'_>>,
    member: &Member,
) -> Result<Id, RpcError> {
    let forbidden = |reason, why| RpcError(StatusCode::FORBIDDEN, reason, why);
    let id = request.headers().get(NODE_HEADER).and_then(|id| id.to_str().ok());
    let id = id
        .and_then(|id| Id::new(id).ok())
        .ok_or_else(|| bad_request(&format!("the header {NODE_HEADER} with the node's id is missing")))?;
    if !member.roster.others().any(|other| other == id) {
        let why = format!(
            "\"{id}\" is not another member in the config of {}; name the same members in all files",
            member.roster.node
        );
        return Err(forbidden("unknown-node", why));
    }
    if member.verify_name && !certificate.is_some_and(|sent| tls::names::is_named(sent, id.as_str())) {
        return Err(forbidden(
            "wrong-name",
            format!("the certificate does not contain the id \"{id}\" (verify_name)"),
        ));
    }
    Ok(id)
}

/// Rejects callers from another mesh, so that two Raft logs can't mix and commands meant for that mesh have no effect here. If
/// this sidecar hasn't joined a mesh yet, it accepts a caller's mesh only if the sidecar at the caller's configured address
/// belongs to it.
async fn check_same_mesh(request: &Request<Incoming>, caller: Id, member: &Member) -> Result<(), RpcError> {
    let theirs = request.headers().get(MESH_HEADER).and_then(|mesh| mesh.to_str().ok()?.parse().ok());
    let own = member.client.mesh().load(Relaxed);
    let theirs = theirs.unwrap_or(0_u64);
    let why = match (own, theirs) {
        _ if own == theirs => return Ok(()),
        (0, _) if member.is_in_mesh(caller, theirs).await => return Ok(()),
        (0, _) => format!(
            "{caller} belongs to a mesh, but the sidecar at the address of {caller} in the config of {} does not; check the \
             mesh addresses in [[peer]] of both",
            member.roster.node
        ),
        (_, 0) => format!(
            "{caller} belongs to no mesh yet; if it is of another cluster, correct its mesh addresses in [[peer]]"
        ),
        _ => format!("{caller} {ANOTHER_MESH}"),
    };
    Err(RpcError(StatusCode::CONFLICT, "other-mesh", why))
}

async fn read_body(request: Request<Incoming>) -> Result<Bytes, RpcError> {
    let over_limit = || too_large(format!("the body is larger than {BODY_BYTES_MAX} bytes"));
    if request.body().size_hint().lower() > BODY_BYTES_MAX as u64 {
        return Err(over_limit());
    }
    let body = Limited::new(request.into_body(), BODY_BYTES_MAX).collect();
    let body = timeout(BODY_TIME_MAX, body).await;
    let body =
        body.map_err(|_| bad_request(&format!("the body was not complete within {BODY_TIME_MAX:?}")))?;
    let body = body.map_err(|error| {
        if error.is::<LengthLimitError>() { over_limit() } else { bad_request("the body is incomplete") }
    })?;
    Ok(body.to_bytes())
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, RpcError> {
    serde_json::from_slice(body).map_err(|error| bad_request(&error.to_string()))
}

fn encode(answer: &impl Serialize) -> Result<Bytes, RpcError> {
    let body = serde_json::to_vec(answer);
    body.map(Bytes::from).map_err(|error| bad_request(&error.to_string()))
}

fn storage_failed(error: LogStorageError) -> RpcError {
    RpcError(StatusCode::INTERNAL_SERVER_ERROR, "storage", error.to_string())
}

fn bad_request(why: &str) -> RpcError {
    RpcError(StatusCode::BAD_REQUEST, "bad-request", why.to_owned())
}

fn too_large(why: String) -> RpcError {
    RpcError(StatusCode::PAYLOAD_TOO_LARGE, "too-large", why)
}
