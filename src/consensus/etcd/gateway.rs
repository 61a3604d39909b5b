//! Connections to etcd's JSON gateway.

use std::{fmt::Display, sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{AUTHORIZATION, CONTENT_TYPE, HOST},
};
use parking_lot::Mutex;
use segue_base::{
    http, net,
    tls::{ClientFiles, KeysError, Stream, handshake},
};
use segue_config::{Credentials, Endpoint, Etcd};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use tokio_rustls::rustls::ClientConfig;

use super::history::{History, Restored};
use super::messages::{
    AuthenticateRequest, AuthenticateResponse, RangeResponse, RpcStatus, StreamItem, TxnRequest, TxnResponse,
};
use crate::{ProposeError, raft::Metrics};

/// Connect timeout, kept short so that failover to the next endpoint is quick.
const DIAL_TIME_MAX: Duration = Duration::from_secs(1);
/// Response timeout. With default settings, etcd elects a new leader within this time.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);
/// Maximum size of a response, or of one line of a streamed response. The largest responses contain the agreed state and all
/// sidecars' reports, base64-encoded.
const ANSWER_BYTES_MAX: usize = 16 << 20;
/// Idle time after which a connection is replaced, because a firewall along the path may have dropped it.
const IDLE_TIME_MAX: Duration = Duration::from_secs(10);

/// Header that makes an etcd member with no leader reject a request instead of blocking.
const HAS_LEADER: (&str, &str) = ("grpc-metadata-hasleader", "true");

/// gRPC status codes.
pub(super) mod code {
    pub const DEADLINE_EXCEEDED: i64 = 4;
    pub const NOT_FOUND: i64 = 5;
    pub const UNAVAILABLE: i64 = 14;
    pub const UNAUTHENTICATED: i64 = 16;
}

/// Why a request to etcd failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum GatewayError {
    /// The request did not reach etcd and had no effect.
    #[error("{0}")]
    Unreached(String),
    /// The request failed in flight. It may have been applied, or may still be applied later.
    #[error("{0}")]
    Broken(String),
    /// The request timed out. As with [`Self::Broken`], its outcome is unknown.
    #[error("{0}: no answer within {1:?}")]
    Silent(Endpoint, Duration),
    #[error("{endpoint} refused the request: {message}")]
    Refused { endpoint: Endpoint, code: i64, message: String },
    /// etcd was restored from a backup. The request may have been applied to the restored data.
    #[error(transparent)]
    Restored(#[from] Restored),
}

/// State shared by all connections to an etcd cluster.
pub(super) struct Gateway {
    settings: Etcd,
    /// The most recent valid TLS config. The certificate files are reread for each new connection.
    tls: Mutex<Option<Arc<ClientConfig>>>,
    /// Number of endpoint failovers so far, which determines the active endpoint.
    endpoint_changes: watch::Sender<usize>,
    token: Mutex<Option<String>>,
    pub history: History,
    metrics: Metrics,
}

/// A request channel to etcd, with a single connection that is opened on demand.
pub(super) struct Channel {
    gateway: Arc<Gateway>,
    idle: Option<Connection>,
}

struct Connection {
    at: ActiveEndpoint,
    last_used: Instant,
    sender: http::Sender,
}

/// The etcd endpoint in use, and the number of endpoint failovers that had occurred when it was selected.
#[derive(Clone)]
struct ActiveEndpoint {
    changes: usize,
    endpoint: Endpoint,
}

/// A streamed response from etcd, read line by line.
pub(super) struct ResponseStream {
    endpoint: Endpoint,
    lines: http::Lines,
    gateway: Arc<Gateway>,
    /// Keeps the connection open.
    _sender: http::Sender,
}

impl Gateway {
    /// Creates a gateway without connecting to etcd.
    ///
    /// # Errors
    /// The certificates can't be loaded.
    pub fn new(settings: Etcd, metrics: Metrics) -> Result<Arc<Self>, KeysError> {
        let tls = settings.tls.as_ref().map(ClientFiles::read).transpose()?;
        let endpoint_changes = watch::Sender::new(0);
        Ok(Arc::new(Self {
            settings,
            tls: Mutex::new(tls),
            endpoint_changes,
            token: Mutex::default(),
            history: History::default(),
            metrics,
        }))
    }

    pub const fn settings(&self) -> &Etcd {
        &self.settings
    }

    pub fn channel(self: &Arc<Self>) -> Channel {
        Channel { gateway: self.clone(), idle: None }
    }

    /// Returns a receiver that is notified whenever the gateway switches endpoints.
    pub fn endpoint_changes(&self) -> watch::Receiver<usize> {
        self.endpoint_changes.subscribe()
    }

    fn active_endpoint(&self) -> Result<ActiveEndpoint, GatewayError> {
        let changes = *self.endpoint_changes.borrow();
        let endpoints = &self.settings.endpoints;
        let index = changes.checked_rem(endpoints.len()).unwrap_or_default();
        let endpoint = endpoints.get(index).cloned();
        endpoint
            .map(|endpoint| ActiveEndpoint { changes, endpoint })
            .ok_or_else(|| GatewayError::Unreached("the config has no etcd endpoint".into()))
    }

    /// Switches all channels to the next endpoint, unless another channel has already switched away from `at`.
    fn switch_endpoint(&self, at: &ActiveEndpoint) {
        self.metrics.call_failures.with_label_values(&[&at.endpoint.to_string()]).inc();
        self.endpoint_changes.send_if_modified(|changes| {
            let is_current = *changes == at.changes;
            *changes = changes.wrapping_add(usize::from(is_current));
            is_current
        });
    }

    async fn connect(&self, endpoint: &Endpoint) -> Result<http::Sender, GatewayError> {
        let unreached = |error: &dyn Display| GatewayError::Unreached(format!("{endpoint}: {error}"));
        let tcp = net::dial(&endpoint.address.to_string(), DIAL_TIME_MAX)
            .await
            .map_err(|error| unreached(&error))?;
        let stream = match &self.settings.tls {
            Some(files) if endpoint.tls => {
                let client = self.client_config(files).map_err(|error| unreached(&error))?;
                handshake::connect_as(&client, endpoint.address.host(), tcp, ANSWER_TIME_MAX)
                    .await
                    .map_err(|error| unreached(&error))?
            }
            None if endpoint.tls => {
                return Err(unreached(&"https requires the CA of its certificate; set mesh.etcd_ca_file"));
            }
            _ => Stream::Plain(tcp),
        };
        let (stream, _) = stream.into_parts();
        let (sender, driver) = http::connect(stream).await.map_err(|error| unreached(&error))?;
        tokio::spawn(driver);
        Ok(sender)
    }

    fn client_config(&self, files: &ClientFiles) -> Result<Arc<ClientConfig>, KeysError> {
        let mut last_valid = self.tls.lock();
        match (files.read(), &mut *last_valid) {
            (Ok(config), last_valid) => Ok(last_valid.insert(config).clone()),
            (Err(error), Some(last_valid)) => {
                tracing::warn!(%error, "cannot use the changed certificates for etcd; the previous ones stay in use");
                Ok(last_valid.clone())
            }
            (Err(error), None) => Err(error),
        }
    }

    fn token(&self) -> Option<String> {
        self.token.lock().clone()
    }

    /// Discards the auth token if etcd rejected it, so that the next request logs in again. Returns whether the token was
    /// rejected.
    fn discard_rejected_token(&self, error: &GatewayError) -> bool {
        let is_rejected = error.is_old_token() && self.settings.login.is_some();
        self.token.lock().take_if(|_| is_rejected);
        is_rejected
    }
}

impl Channel {
    /// Sends a request and returns the decoded response.
    pub async fn call<A: DeserializeOwned>(
        &mut self,
        path: &str,
        request: &impl Serialize,
    ) -> Result<A, GatewayError> {
        let (connection, response) = self.send(path, request).await?;
        let endpoint = &connection.at.endpoint;
        let answer = match read_body(endpoint, response).await {
            Ok(body) => {
                self.gateway.metrics.count_message(body.len());
                decode(endpoint, &body)
            }
            Err(error) => Err(error),
        };
        match &answer {
            Ok(_) => self.idle = Some(connection),
            Err(_) => self.gateway.switch_endpoint(&connection.at),
        }
        answer
    }

    /// Reads a range of keys, sorted by key.
    pub async fn range(&mut self, range: &impl Serialize) -> Result<RangeResponse, GatewayError> {
        let floor = self.gateway.history.newest();
        let answer: RangeResponse = self.call("/v3/kv/range", range).await?;
        self.gateway.history.check(floor, answer.header.revision.0)?;
        Ok(answer)
    }

    pub async fn transact(&mut self, transaction: &TxnRequest) -> Result<TxnResponse, GatewayError> {
        // A member answers a transaction without operations from its own copy, which may lag.
        let is_local = transaction.success.is_empty() && transaction.failure.is_empty();
        let floor = if is_local { 0 } else { self.gateway.history.newest() };
        let answer: TxnResponse = self.call("/v3/kv/txn", transaction).await?;
        self.gateway.history.check(floor, answer.header.revision.0)?;
        Ok(answer)
    }

    /// Sends a request to a streaming API and returns the single line of its response.
    pub async fn call_line<A: DeserializeOwned>(
        &mut self,
        path: &str,
        request: &impl Serialize,
    ) -> Result<A, GatewayError> {
        let endpoint = self.gateway.active_endpoint()?.endpoint;
        // A stream can report an error after the status 200.
        match self.call::<StreamItem<A>>(path, request).await?.into_result(&endpoint) {
            Err(error) if self.gateway.discard_rejected_token(&error) => {
                self.call::<StreamItem<A>>(path, request).await?.into_result(&endpoint)
            }
            answer => answer,
        }
    }

    /// Sends a request and returns the streamed response, which takes over the connection.
    pub async fn stream(
        mut self,
        path: &str,
        request: &impl Serialize,
    ) -> Result<ResponseStream, GatewayError> {
        let (connection, response) = self.send(path, request).await?;
        Ok(ResponseStream {
            endpoint: connection.at.endpoint,
            lines: http::Lines::new(response.into_body(), ANSWER_BYTES_MAX),
            gateway: self.gateway,
            _sender: connection.sender,
        })
    }

    /// Sends a request to the active endpoint, failing over to the next one if it is unreachable.
    async fn send(
        &mut self,
        path: &str,
        request: &impl Serialize,
    ) -> Result<(Connection, Response<Incoming>), GatewayError> {
        let body = serde_json::to_vec(request).map_err(|error| GatewayError::Unreached(error.to_string()))?;
        let body = Bytes::from(body);
        let mut unreached = Vec::new();
        let mut has_new_token = false;
        loop {
            let at = self.gateway.active_endpoint()?;
            let error = match self.send_to(&at, path, &body).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            match error {
                error if !has_new_token && self.gateway.discard_rejected_token(&error) => {
                    has_new_token = true
                }
                GatewayError::Unreached(reason) => {
                    self.gateway.switch_endpoint(&at);
                    unreached.push(reason);
                    if unreached.len() >= self.gateway.settings.endpoints.len() {
                        return Err(GatewayError::Unreached(unreached.join("; ")));
                    }
                }
                GatewayError::Refused { code, .. } if !is_unavailable(code) => return Err(error),
                error => {
                    self.gateway.switch_endpoint(&at);
                    return Err(error);
                }
            }
        }
    }

    /// Sends a request to one endpoint. The connection is taken out of the channel for the duration, so it is closed if the
    /// caller drops the future.
    async fn send_to(
        &mut self,
        at: &ActiveEndpoint,
        path: &str,
        body: &Bytes,
    ) -> Result<(Connection, Response<Incoming>), GatewayError> {
        let mut connection = self.connection(at).await?;
        let token = match (&self.gateway.settings.login, self.gateway.token()) {
            (Some(login), None) => {
                let token = authenticate(&mut connection.sender, at, login).await?;
                *self.gateway.token.lock() = Some(token.clone());
                Some(token)
            }
            (_, token) => token,
        };
        self.gateway.metrics.count_message(body.len());
        let response = exchange(&mut connection.sender, at, path, token.as_deref(), body.clone()).await?;
        connection.last_used = Instant::now();
        Ok((connection, response))
    }

    async fn connection(&mut self, at: &ActiveEndpoint) -> Result<Connection, GatewayError> {
        if let Some(mut connection) = self.idle.take()
            && connection.at.changes == at.changes
            && connection.last_used.elapsed() < IDLE_TIME_MAX
            && connection.sender.ready().await.is_ok()
        {
            return Ok(connection);
        }
        let sender = self.gateway.connect(&at.endpoint).await?;
        Ok(Connection { at: at.clone(), last_used: Instant::now(), sender })
    }
}

impl ResponseStream {
    /// Reads and decodes the next line of the stream.
    pub async fn next<A: DeserializeOwned>(&mut self) -> Result<A, GatewayError> {
        let broken = |error: &dyn Display| GatewayError::Broken(format!("{}: {error}", self.endpoint));
        let line = self.lines.next().await.map_err(|error| broken(&error))?;
        let line = line.ok_or_else(|| broken(&"etcd has ended the watch"))?;
        self.gateway.metrics.count_message(line.len());
        decode::<StreamItem<A>>(&self.endpoint, &line)?.into_result(&self.endpoint)
    }

    pub const fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }
}

impl GatewayError {
    pub fn is(&self, expected: i64) -> bool {
        matches!(self, Self::Refused { code, .. } if *code == expected)
    }

    fn is_old_token(&self) -> bool {
        match self {
            Self::Refused { code: code::UNAUTHENTICATED, .. } => true,
            Self::Refused { message, .. } => message.contains("revision of auth store is old"),
            _ => false,
        }
    }
}

impl From<GatewayError> for ProposeError {
    fn from(error: GatewayError) -> Self {
        match error {
            GatewayError::Refused { code, .. } if !is_unavailable(code) => Self::Failed(error.to_string()),
            error => Self::NoMajority(error.to_string()),
        }
    }
}

impl<A> StreamItem<A> {
    fn into_result(self, endpoint: &Endpoint) -> Result<A, GatewayError> {
        let refusal = self.error.map(|status| refusal(endpoint, status));
        let empty =
            || GatewayError::Broken(format!("{endpoint}: the answer has neither a result nor an error"));
        self.result.ok_or_else(|| refusal.unwrap_or_else(empty))
    }
}

const fn is_unavailable(code: i64) -> bool {
    matches!(code, code::UNAVAILABLE | code::DEADLINE_EXCEEDED)
}

/// Authenticates with etcd and returns a new auth token.
async fn authenticate(
    sender: &mut http::Sender,
    at: &ActiveEndpoint,
    login: &Credentials,
) -> Result<String, GatewayError> {
    let name = login.username.as_deref().unwrap_or_default();
    let body = serde_json::to_vec(&AuthenticateRequest { name, password: login.password.reveal() });
    let body = body.map_err(|error| GatewayError::Unreached(error.to_string()))?;
    let response = exchange(sender, at, "/v3/auth/authenticate", None, body.into()).await?;
    let answer: AuthenticateResponse = decode(&at.endpoint, &read_body(&at.endpoint, response).await?)?;
    Ok(answer.token)
}

/// Sends a request, and returns the response if its status is 200.
async fn exchange(
    sender: &mut http::Sender,
    at: &ActiveEndpoint,
    path: &str,
    token: Option<&str>,
    body: Bytes,
) -> Result<Response<Incoming>, GatewayError> {
    let endpoint = &at.endpoint;
    let unsent = |error: &dyn Display| GatewayError::Unreached(format!("{endpoint}: {error}"));
    let mut request = Request::builder()
        .method(Method::POST)
        .uri(path)
        .header(HOST, endpoint.address.to_string())
        .header(CONTENT_TYPE, "application/json")
        .header(HAS_LEADER.0, HAS_LEADER.1);
    if let Some(token) = token {
        request = request.header(AUTHORIZATION, token);
    }
    let request = request.body(Full::new(body)).map_err(|error| unsent(&error))?;
    sender.ready().await.map_err(|error| unsent(&error))?;
    let result = timeout(ANSWER_TIME_MAX, sender.try_send_request(request)).await;
    let response = match result.map_err(|_| GatewayError::Silent(endpoint.clone(), ANSWER_TIME_MAX))? {
        Ok(response) => response,
        Err(mut error) => {
            let was_sent = error.take_message().is_none();
            let error = error.into_error();
            return Err(if was_sent {
                GatewayError::Broken(format!("{endpoint}: {error}"))
            } else {
                unsent(&error)
            });
        }
    };
    if response.status() == StatusCode::OK {
        return Ok(response);
    }
    let status = response.status();
    let body = read_body(endpoint, response).await?;
    let status = RpcStatus::parse(&body).unwrap_or_else(|| RpcStatus {
        code: 0,
        message: format!(
            "{status}, which is not an answer of etcd's JSON gateway; run etcd with --enable-grpc-gateway"
        ),
    });
    Err(refusal(endpoint, status))
}

fn refusal(endpoint: &Endpoint, status: RpcStatus) -> GatewayError {
    let RpcStatus { code, message } = status;
    // etcd refuses such a request before it has an effect, and another member may know the leader.
    if message.contains("no leader") {
        return GatewayError::Unreached(format!("{endpoint}: {message}"));
    }
    GatewayError::Refused { endpoint: endpoint.clone(), code, message }
}

async fn read_body(endpoint: &Endpoint, response: Response<Incoming>) -> Result<Bytes, GatewayError> {
    let body = http::read_body(response.into_body(), ANSWER_BYTES_MAX);
    match timeout(ANSWER_TIME_MAX, body).await {
        Err(_) => Err(GatewayError::Silent(endpoint.clone(), ANSWER_TIME_MAX)),
        Ok(Err(error)) => Err(GatewayError::Broken(format!("{endpoint}: {error}"))),
        Ok(Ok(body)) => Ok(body),
    }
}

fn decode<A: DeserializeOwned>(endpoint: &Endpoint, body: &[u8]) -> Result<A, GatewayError> {
    serde_json::from_slice(body)
        .map_err(|error| GatewayError::Broken(format!("{endpoint}: cannot read the answer: {error}")))
}

#[cfg(test)]
mod tests {
    use segue_config::Secret;
    use tokio::{
        io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
        net::TcpListener,
    };

    use super::{super::messages::LeaseResponse, *};

    /// Returns a gateway to a mock server that replies to successive requests with the given statuses and bodies.
    async fn scripted(answers: Vec<(u16, &'static str)>) -> Arc<Gateway> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let password = Secret::new("password".to_owned());
        let settings = Etcd {
            endpoints: vec![format!("http://{}", listener.local_addr().unwrap()).parse().unwrap()],
            prefix: String::new(),
            cluster: String::new(),
            members: Vec::new(),
            login: Some(Credentials { username: None, password_file: "password".into(), password }),
            tls: None,
            lease: Duration::ZERO,
            propose_timeout: Duration::ZERO,
        };
        tokio::spawn(async move {
            let mut answers = answers.into_iter();
            while let Ok((stream, _)) = listener.accept().await {
                let mut stream = BufReader::new(stream);
                // Each request of these tests has one closing brace, at its end.
                while stream.read_until(b'}', &mut Vec::new()).await.is_ok_and(|length| length > 0) {
                    let (status, body) = answers.next().unwrap();
                    let answer =
                        format!("HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{body}", body.len());
                    stream.write_all(answer.as_bytes()).await.unwrap();
                }
            }
        });
        Gateway::new(settings, Metrics::new().unwrap()).unwrap()
    }

    #[tokio::test]
    async fn every_form_of_a_rejected_token_causes_one_new_login() {
        let (old, new) = ((200, r#"{"token":"old"}"#), (200, r#"{"token":"new"}"#));
        for rejection in [
            (401, r#"{"code":16,"message":"invalid auth token"}"#),
            (401, r#"{"error":"invalid auth token","code":16,"message":"invalid auth token"}"#),
            (401, r#"{"error":{"code":16,"message":"invalid auth token"}}"#),
            (401, r#"{"error":{"grpc_code":16,"http_code":401,"message":"invalid auth token"}}"#),
            (200, r#"{"error":{"code":16,"message":"invalid auth token"}}"#),
        ] {
            let renewed = (200, r#"{"result":{"TTL":"5"}}"#);
            let gateway = scripted(vec![old, rejection, new, renewed, rejection, new, rejection]).await;
            let (mut channel, request) = (gateway.channel(), serde_json::json!({}));
            let answer: LeaseResponse = channel.call_line("/", &request).await.unwrap();
            assert_eq!((answer.ttl.0, gateway.token().as_deref()), (5, Some("new")), "{rejection:?}");
            let error = channel.call_line::<LeaseResponse>("/", &request).await.unwrap_err();
            assert!(error.to_string().ends_with("invalid auth token"), "{rejection:?}: {error}");
        }
    }
}
