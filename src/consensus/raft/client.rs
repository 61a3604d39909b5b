//! Sends requests to other mesh members over pooled connections.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, StatusCode};
use parking_lot::Mutex;
use segue_base::{
    http, net,
    tls::{self, ReloadingKeys, Stream, TlsError},
};
use segue_config::StoreAddress;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::{Instant, timeout};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{
    Metrics,
    messages::{BODY_BYTES_MAX, DIAL_TIME_MAX, HANDSHAKE_TIME_MAX, IDLE_TIME_MAX, MESH_HEADER, NODE_HEADER},
    types::Id,
};

/// Maximum number of idle connections per member. Log entries, heartbeats and proposals are sent concurrently, each on its own
/// connection. Additional connections are opened only under load and are closed after one request.
pub const IDLE_MAX: usize = 4;
/// How long an idle connection may be used again. A request that crossed the member's own timeout could not be repeated, because
/// it might have arrived.
const REUSE_TIME_MAX: Duration = Duration::from_secs(IDLE_TIME_MAX.as_secs() / 2);
/// Maximum length of a refusal reason, enough for one sentence. The text comes from the remote member and is only used for
/// logging.
const REASON_BYTES_MAX: usize = 256;

type Connection = http::Sender;

/// Why a request to another member failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error("{0} is not a member in this config; name the same members in all files")]
    Unknown(Id),
    /// The request never reached the member.
    #[error("{0} can't be reached: {1}")]
    Unreached(Id, String),
    /// No valid response arrived, but the member may have received the request.
    #[error("{0} does not answer: {1}")]
    Unanswered(Id, String),
    #[error("{0} refused the request: {1}")]
    Refused(Id, String),
}

impl CallError {
    /// Returns whether the request certainly had no effect and is therefore safe to retry.
    pub const fn is_unsent(&self) -> bool {
        matches!(self, Self::Unknown(_) | Self::Unreached(..) | Self::Refused(..))
    }
}

pub struct Client {
    node: Id,
    /// ID of the mesh that this node belongs to, or 0 if it hasn't joined one.
    mesh: Arc<AtomicU64>,
    members: BTreeMap<Id, Member>,
    tls: Option<Arc<ReloadingKeys>>,
    verify_name: bool,
    metrics: Metrics,
    connections: TaskTracker,
    stop: CancellationToken,
}

struct Member {
    address: StoreAddress,
    /// Each has the time of its last response.
    idle: Mutex<Vec<(Connection, Instant)>>,
}

impl Client {
    pub fn new(
        node: Id,
        members: impl Iterator<Item = (Id, StoreAddress)>,
        tls: Option<Arc<ReloadingKeys>>,
        verify_name: bool,
        metrics: Metrics,
    ) -> Self {
        let members = members.map(|(id, address)| (id, Member { address, idle: Mutex::default() })).collect();
        let connections = TaskTracker::new();
        let stop = CancellationToken::new();
        Self { node, mesh: Arc::default(), members, tls, verify_name, metrics, connections, stop }
    }

    pub fn mesh(&self) -> &AtomicU64 {
        &self.mesh
    }

    /// Sends a JSON request and returns the decoded response.
    ///
    /// # Errors
    /// The member does not respond within `limit`, refuses the request, or sends an unreadable response.
    pub async fn call<A: Serialize, B: DeserializeOwned>(
        &self,
        to: Id,
        path: &str,
        request: &A,
        limit: Duration,
    ) -> Result<B, CallError> {
        let body =
            serde_json::to_vec(request).map_err(|error| CallError::Unreached(to, error.to_string()))?;
        let answer = self.send(to, path, body.into(), limit).await?;
        serde_json::from_slice(&answer).map_err(|error| CallError::Unanswered(to, error.to_string()))
    }

    /// Sends a request and returns the raw response body.
    ///
    /// # Errors
    /// Same as [`Self::call`].
    pub async fn send(&self, to: Id, path: &str, body: Bytes, limit: Duration) -> Result<Bytes, CallError> {
        let timed_out = || Err(CallError::Unanswered(to, format!("no answer within {limit:?}")));
        self.metrics.count_message(body.len());
        let answer = timeout(limit, self.send_untimed(to, path, body)).await.unwrap_or_else(|_| timed_out());
        match &answer {
            Ok(body) => self.metrics.count_message(body.len()),
            Err(_) => self.metrics.call_failures.with_label_values(&[to.as_str()]).inc(),
        }
        answer
    }

    /// Closes all connections and waits for their tasks to finish.
    pub async fn stop(&self) {
        self.stop.cancel();
        for member in self.members.values() {
            member.idle().clear();
        }
        self.connections.close();
        self.connections.wait().await;
    }

    async fn send_untimed(&self, to: Id, path: &str, body: Bytes) -> Result<Bytes, CallError> {
        let member = self.members.get(&to).ok_or(CallError::Unknown(to))?;
        // An idle connection may have been closed. Its error then shows that nothing of the request was sent.
        while let Some(idle) = member.take() {
            match self.send_on(idle, to, member, path, body.clone()).await {
                Err(error) if error.is_unsent() && !matches!(error, CallError::Refused(..)) => {}
                answer => return answer,
            }
        }
        let connection = self.dial(to, member).await.map_err(|error| CallError::Unreached(to, error))?;
        self.send_on(connection, to, member, path, body).await
    }

    async fn send_on(
        &self,
        mut connection: Connection,
        to: Id,
        member: &Member,
        path: &str,
        body: Bytes,
    ) -> Result<Bytes, CallError> {
        let unreached = |error: String| CallError::Unreached(to, error);
        let unanswered = |error: String| CallError::Unanswered(to, error);
        connection.ready().await.map_err(|error| unreached(error.to_string()))?;
        let request = Request::post(path)
            .header("host", "segue-mesh")
            .header(NODE_HEADER, self.node.as_str())
            .header(MESH_HEADER, self.mesh.load(Relaxed))
            .body(Full::new(body))
            .map_err(|error| unreached(error.to_string()))?;
        let answer = connection.try_send_request(request).await.map_err(|error| {
            // The error contains the request if it was not sent.
            let is_unsent = error.message().is_some();
            let reason = error.into_error().to_string();
            if is_unsent { unreached(reason) } else { unanswered(reason) }
        })?;
        let status = answer.status();
        let body = http::read_body(answer.into_body(), BODY_BYTES_MAX).await;
        let body = body.map_err(|error| unanswered(error.to_string()))?;
        if status != StatusCode::OK {
            let reason = body.get(..body.len().min(REASON_BYTES_MAX)).unwrap_or_default();
            let reason = String::from_utf8_lossy(reason);
            return Err(CallError::Refused(to, format!("{status}: {reason}")));
        }
        member.release(connection);
        Ok(body)
    }

    async fn dial(&self, to: Id, member: &Member) -> Result<Connection, String> {
        let tcp = net::dial(&member.address.to_string(), DIAL_TIME_MAX).await;
        let tcp = tcp.map_err(|error| error.to_string())?;
        let stream = match &self.tls {
            None => Stream::Plain(tcp),
            Some(keys) => {
                let keys = keys.keys().await.ok_or_else(|| TlsError::NoKeys.to_string())?;
                let host = member.address.host();
                let stream = tls::handshake::connect(&keys, host, tcp, HANDSHAKE_TIME_MAX).await;
                let stream = stream.map_err(|error| error.to_string())?;
                let named = |certificate| tls::names::is_named(&certificate, to.as_str());
                if self.verify_name && !stream.certificate().is_some_and(named) {
                    return Err(format!(
                        "the certificate of the sidecar at {} does not contain its id (verify_name)",
                        member.address
                    ));
                }
                stream
            }
        };
        let (duplex, _) = stream.into_parts();
        let (connection, driver) = http::connect(duplex).await.map_err(|error| error.to_string())?;
        self.connections.spawn(self.stop.clone().run_until_cancelled_owned(driver));
        Ok(connection)
    }
}

impl Member {
    fn idle(&self) -> parking_lot::MutexGuard<'_, Vec<(Connection, Instant)>> {
        self.idle.lock()
    }

    fn take(&self) -> Option<Connection> {
        let mut idle = self.idle();
        idle.retain(|(connection, since)| !connection.is_closed() && since.elapsed() < REUSE_TIME_MAX);
        idle.pop().map(|(connection, _)| connection)
    }

    fn release(&self, connection: Connection) {
        let mut idle = self.idle();
        if idle.len() < IDLE_MAX {
            idle.push((connection, Instant::now()));
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::{io::duplex, time::advance};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_dropped_long_before_its_member_would_close_it() {
        let member = Member { address: "127.0.0.1:1".parse().unwrap(), idle: Mutex::default() };
        for (idle_for, is_reused) in
            [(REUSE_TIME_MAX - Duration::from_millis(1), true), (REUSE_TIME_MAX, false)]
        {
            let (stream, _other_end) = duplex(1);
            let (connection, _driver) = http::connect(stream).await.unwrap();
            member.release(connection);
            advance(idle_for).await;
            assert_eq!(member.take().is_some(), is_reused, "{idle_for:?}");
        }
    }
}
