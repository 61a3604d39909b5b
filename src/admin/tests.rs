//! HTTP tests of the admin API and the metrics endpoint, using a fake sidecar.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use parking_lot::Mutex;
use prometheus::{IntCounterVec, Opts, Registry};
use segue_agent::control::UpgradeControl;
use segue_api::{
    AuditEntry, AuditStatus, ConfigStatus, LossCount, LossStatus, LossesStatus, NodeStatus, RefusalStatus,
    Status, TranslationAuditEntry, TranslationChange, TranslationStatus,
};
use segue_config::{ADMIN_DEFAULT, Admin, Secret};
use segue_lab::port;
use segue_relay::{Tap, TapFilter};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::JoinHandle,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::{upgrade_tests::FakeControl, *};

/// A user key name that appears in the fake sidecar's losses and refusals.
pub(crate) const KEY: &str = "session:4711";

/// A fake sidecar that has a fixed status and records the changes that it receives.
#[derive(Default)]
pub(crate) struct FakeBackend {
    changes: Mutex<Vec<TranslationChange>>,
    not_ready: bool,
    wrong_config: bool,
    token: Option<&'static str>,
    hides_keys: bool,
    /// Replaces [`KEY`].
    key: Option<String>,
    control: Option<Arc<FakeControl>>,
}

impl FakeBackend {
    pub fn with(control: Arc<FakeControl>) -> Self {
        Self { control: Some(control), ..Self::default() }
    }

    /// Returns a fake sidecar that requires `token` and hides key names, as generated configs do.
    pub fn protected_by(token: &'static str) -> Self {
        Self { token: Some(token), hides_keys: true, ..Self::default() }
    }

    pub fn with_key(self, key: &str, control: Arc<FakeControl>) -> Self {
        Self { key: Some(key.to_owned()), control: Some(control), ..self }
    }

    fn key(&self) -> &str {
        self.key.as_deref().unwrap_or(KEY)
    }
}

impl AdminBackend for FakeBackend {
    fn status(&self) -> Status {
        Status {
            node: NodeStatus {
                id: "n1".to_owned(),
                protocol: "redis".to_owned(),
                store: Some("127.0.0.1:6401".to_owned()),
                release: None,
                version: "0.1.0".to_owned(),
                uptime_s: 7,
            },
            config: ConfigStatus { loaded_at_unix_s: 5, last_error: None, warnings: Vec::new() },
            translation: self.translation(),
            second_connection: "strip".to_owned(),
            links: Vec::new(),
            limits: Vec::new(),
            refusals: vec![RefusalStatus {
                at_unix_s: 6,
                listen: "127.0.0.1:7401".to_owned(),
                peer: None,
                reason: "loss".to_owned(),
                detail: format!("redis-6.0 cannot represent key {:?}", self.key()),
                count: 1,
            }],
            certificates: Vec::new(),
        }
    }

    fn losses(&self) -> LossesStatus {
        let (kind, grade) = ("vector-set".to_owned(), "data".to_owned());
        let counts = vec![LossCount { kind: kind.clone(), grade: grade.clone(), peer: None, count: 2 }];
        let what = "a vector set".to_owned();
        let recent = vec![LossStatus {
            at_unix_s: 6,
            kind,
            grade,
            peer: None,
            what,
            key: Some(self.key().to_owned()),
            db: 0,
        }];
        let own = LossesStatus { total: 2, counts, recent, shadow: None };
        LossesStatus { shadow: Some(Box::new(own.clone())), ..own }
    }

    fn translation(&self) -> TranslationStatus {
        TranslationStatus {
            mode: "auto".to_owned(),
            loss: "refuse".to_owned(),
            ..TranslationStatus::default()
        }
    }

    fn tap(&self, _: TapFilter, _: bool) -> Result<Tap, String> {
        Err("the fake sidecar has no links".to_owned())
    }

    fn set_translation(&self, change: TranslationChange) -> Result<TranslationStatus, ChangeRefused> {
        self.changes.lock().push(change.clone());
        let refused = |kind, message: &str| Err(ChangeRefused { kind, message: message.to_owned() });
        match (change.mode.as_deref(), change.force) {
            (Some("sideways"), _) => refused(ChangeRefusedKind::Invalid, "no such mode"),
            (Some("off"), false) => refused(ChangeRefusedKind::WouldBreak, "n2 depends on it"),
            (mode, _) => {
                Ok(TranslationStatus { mode: mode.unwrap_or("auto").to_owned(), ..self.translation() })
            }
        }
    }

    fn translation_changes(&self) -> io::Result<(Vec<TranslationAuditEntry>, bool)> {
        let entry = TranslationAuditEntry {
            at_unix_s: 7,
            who: "operator".to_owned(),
            mode: "off".to_owned(),
            loss: "refuse".to_owned(),
            for_s: Some(1800),
            ..TranslationAuditEntry::default()
        };
        Ok((vec![entry], false))
    }

    fn reload_config(&self) -> Result<ConfigStatus, ChangeRefused> {
        if self.wrong_config {
            return Err(ChangeRefused {
                kind: ChangeRefusedKind::Invalid,
                message: "segue.toml:3: no".to_owned(),
            });
        }
        Ok(ConfigStatus { loaded_at_unix_s: 9, last_error: None, warnings: Vec::new() })
    }

    fn upgrade(&self) -> Result<Arc<dyn UpgradeControl>, UpgradeUnavailable> {
        self.control
            .clone()
            .map(|control| control as Arc<dyn UpgradeControl>)
            .ok_or(UpgradeUnavailable::NoMesh)
    }

    fn admin_config(&self) -> Admin {
        Admin {
            listen: ADMIN_DEFAULT,
            socket: "/run/segue/admin.sock".into(),
            group: None,
            hosts: Vec::new(),
            token: self.token.map(|token| Secret::new(token.to_owned())),
            keys: None,
        }
    }

    fn hides_keys(&self) -> bool {
        self.hides_keys
    }

    fn is_own_name(&self, name: &str) -> bool {
        name == "segue"
    }

    fn ready(&self) -> Result<(), String> {
        if self.not_ready { Err("no listener is open".to_owned()) } else { Ok(()) }
    }

    fn gather_metrics(&self) -> Vec<prometheus::proto::MetricFamily> {
        let registry = Registry::new();
        let losses =
            IntCounterVec::new(Opts::new("segue_losses_total", "Content omitted."), &["kind"]).unwrap();
        losses.with_label_values(&["vector-set"]).inc_by(2);
        registry.register(Box::new(losses)).unwrap();
        registry.gather()
    }
}

/// A running HTTP server and the fake sidecar behind it.
pub(crate) struct FakeServer {
    pub address: SocketAddr,
    stop: CancellationToken,
    task: JoinHandle<()>,
    backend: Arc<FakeBackend>,
}

pub(crate) async fn start(routes: Routes, backend: FakeBackend) -> FakeServer {
    let address = SocketAddr::from(([127, 0, 0, 1], port::free().unwrap()));
    let listener = TcpListener::bind(address).await.unwrap();
    let (stop, backend) = (CancellationToken::new(), Arc::new(backend));
    let task = tokio::spawn(serve(Listener::Tcp(listener), routes, backend.clone(), stop.clone()));
    FakeServer { address, stop, task, backend }
}

pub(crate) struct Answer {
    /// Status line and headers, in lower case.
    pub head: String,
    pub body: String,
}

impl Answer {
    pub fn status(&self) -> &str {
        self.head.split(' ').nth(1).unwrap()
    }

    pub fn error(&self) -> String {
        let body: serde_json::Value = serde_json::from_str(&self.body).unwrap();
        body.get("error").unwrap().as_str().unwrap().to_owned()
    }
}

pub(crate) async fn send(address: SocketAddr, request: &str) -> Answer {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).await.unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    Answer { head: head.to_lowercase(), body: body.to_owned() }
}

impl FakeServer {
    pub async fn send(&self, request: &str) -> Answer {
        send(self.address, request).await
    }

    pub async fn get(&self, path: &str) -> Answer {
        self.send(&format!("GET {path} HTTP/1.1\r\nHost: segue\r\n\r\n")).await
    }

    async fn put(&self, body: &str) -> Answer {
        let length = body.len();
        self.send(&format!(
            "PUT /v1/translation HTTP/1.1\r\nHost: segue\r\nContent-Length: {length}\r\n\r\n{body}"
        ))
        .await
    }

    pub fn last_change(&self) -> TranslationChange {
        self.backend.changes.lock().last().unwrap().clone()
    }
}

#[tokio::test]
async fn status_losses_and_translation_are_json() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    let status = server.get("/v1/status").await;
    assert_eq!(status.status(), "200");
    assert!(status.head.contains("\r\ncontent-type: application/json"), "{}", status.head);
    assert_eq!(serde_json::from_str::<Status>(&status.body).unwrap(), server.backend.status());
    let losses = server.get("/v1/losses").await;
    assert_eq!(serde_json::from_str::<LossesStatus>(&losses.body).unwrap(), server.backend.losses());
    let translation = server.get("/v1/translation?pretty").await;
    let expected = server.backend.translation();
    assert_eq!(serde_json::from_str::<TranslationStatus>(&translation.body).unwrap(), expected);
    let head = server.send("HEAD /v1/status HTTP/1.1\r\nHost: segue\r\n\r\n").await;
    assert_eq!((head.status(), head.body.as_str()), ("200", ""));
}

#[tokio::test]
async fn metrics_are_prometheus_text() {
    let server = start(Routes::Metrics, FakeBackend::default()).await;
    let metrics = server.get("/metrics").await;
    assert_eq!(metrics.status(), "200");
    assert!(metrics.head.contains("\r\ncontent-type: text/plain; version=0.0.4"), "{}", metrics.head);
    assert_eq!(
        metrics.body,
        "# HELP segue_losses_total Content omitted.\n# TYPE segue_losses_total counter\n\
         segue_losses_total{kind=\"vector-set\"} 2\n"
    );
}

#[tokio::test]
async fn each_listener_serves_its_own_pages() {
    let admin = start(Routes::Admin, FakeBackend::default()).await;
    let metrics = start(Routes::Metrics, FakeBackend::default()).await;
    for server in [&admin, &metrics] {
        assert_eq!(server.get("/livez").await.body, r#"{"live":true}"#);
        assert_eq!(server.get("/readyz").await.body, r#"{"ready":true}"#);
    }
    let missing = admin.get("/metrics").await;
    assert_eq!(missing.status(), "404");
    assert_eq!(
        missing.error(),
        "no such page; there are / (the status page), /v1/status, /v1/losses, /v1/tap, /v1/translation, \
         /v1/translation/all, /v1/audit, /v1/upgrade, /v1/upgrade/{plan,start,pause,resume,abort,assess,rollback,finalize,forget,hand-over,waive,report}, /v1/config/reload, \
         /v1/challenge, /livez and /readyz"
    );
    let missing = metrics.get("/v1/status").await;
    assert_eq!(missing.status(), "404");
    assert_eq!(missing.error(), "no such page; there are /metrics, /livez and /readyz");
}

#[tokio::test]
async fn a_sidecar_can_be_alive_and_not_ready() {
    let server = start(Routes::Metrics, FakeBackend { not_ready: true, ..FakeBackend::default() }).await;
    let ready = server.get("/readyz").await;
    assert_eq!((ready.status(), ready.error().as_str()), ("503", "no listener is open"));
    assert_eq!(server.get("/livez").await.status(), "200");
}

#[tokio::test]
async fn a_wrong_method_is_answered_with_the_allowed_ones() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    let answer =
        server.send("POST /v1/translation HTTP/1.1\r\nHost: segue\r\nContent-Length: 0\r\n\r\n").await;
    assert_eq!(answer.status(), "405");
    assert!(answer.head.contains("\r\nallow: get, head, put\r\n"), "{}", answer.head);
    assert_eq!(answer.error(), "POST is not allowed for this page; it accepts GET, HEAD, PUT");
    let answer = server.send("DELETE /v1/status HTTP/1.1\r\nHost: segue\r\n\r\n").await;
    assert_eq!(answer.error(), "DELETE is not allowed for this page; it accepts GET, HEAD");
}

#[tokio::test]
async fn values_of_watched_messages_need_the_right_to_change_something() {
    let server = start(Routes::Admin, FakeBackend { token: Some("secret"), ..FakeBackend::default() }).await;
    let values = "/v1/tap?values=true";
    assert_eq!(server.get(values).await.status(), "401");
    let with_token = format!("GET {values} HTTP/1.1\r\nHost: segue\r\nAuthorization: Bearer secret\r\n\r\n");
    for allowed in [server.send(&with_token).await, server.get("/v1/tap").await] {
        assert_eq!(allowed.error(), "the fake sidecar has no links");
    }
}

#[tokio::test]
async fn hidden_keys_need_the_token() {
    let server = start(Routes::Admin, FakeBackend::protected_by("secret")).await;
    assert_eq!(server.get("/v1/tap").await.status(), "401");
    for path in ["/v1/status", "/v1/losses"] {
        let anonymous = server.get(path).await;
        assert!(anonymous.status() == "200" && !anonymous.body.contains(KEY), "{}", anonymous.body);
        let with_token =
            format!("GET {path} HTTP/1.1\r\nHost: segue\r\nAuthorization: Bearer secret\r\n\r\n");
        assert!(server.send(&with_token).await.body.contains(KEY), "{path}");
    }
}

#[tokio::test]
async fn a_change_reaches_the_sidecar() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    let answer = server.put(r#"{"mode":"redis-6.0","who":"operator","reason":"trial"}"#).await;
    assert_eq!(answer.status(), "200");
    assert_eq!(serde_json::from_str::<TranslationStatus>(&answer.body).unwrap().mode, "redis-6.0");
    let expected = TranslationChange {
        mode: Some("redis-6.0".to_owned()),
        who: Some("operator".to_owned()),
        reason: Some("trial".to_owned()),
        ..TranslationChange::default()
    };
    assert_eq!(server.last_change(), expected);
}

#[tokio::test]
async fn the_audit_names_author_and_change() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    let audit: AuditStatus = serde_json::from_str(&server.get("/v1/audit").await.body).unwrap();
    let what = "translation off, loss refuse, for 30m".to_owned();
    let entry = AuditEntry { at_unix_s: 7, who: "operator".to_owned(), what, why: None, forced: false };
    assert_eq!(audit, AuditStatus { entries: vec![entry], has_more: false });
}

#[tokio::test]
async fn a_change_for_a_time_out_of_range_is_refused() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    for time_s in [0, u64::MAX] {
        let answer = server.put(&format!("{{\"mode\":\"off\",\"for_s\":{time_s}}}")).await;
        assert_eq!(answer.error(), format!("for_s = {time_s}: expected 1 to 31622400 seconds"));
    }
}

#[tokio::test]
async fn every_change_has_an_author() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    for body in [r#"{"loss":"degrade"}"#, r#"{"loss":"degrade","who":""}"#] {
        server.put(body).await;
        let who: SocketAddr = server.last_change().who.unwrap().parse().unwrap();
        assert_eq!(who.ip().to_string(), "127.0.0.1");
    }
}

#[tokio::test]
async fn refused_changes_have_a_reason() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    let invalid = server.put(r#"{"mode":"sideways"}"#).await;
    assert_eq!((invalid.status(), invalid.error().as_str()), ("400", "no such mode"));
    let would_break = server.put(r#"{"mode":"off"}"#).await;
    assert_eq!((would_break.status(), would_break.error().as_str()), ("409", "n2 depends on it"));
    assert_eq!(server.put(r#"{"mode":"off","force":true}"#).await.status(), "200");
}

#[tokio::test]
async fn a_reload_returns_its_result() {
    let reload = "PUT /v1/config/reload HTTP/1.1\r\nHost: segue\r\nContent-Length: 0\r\n\r\n";
    let good = start(Routes::Admin, FakeBackend::default()).await.send(reload).await;
    assert_eq!((good.status(), good.body.as_str()), ("200", r#"{"loaded_at_unix_s":9,"last_error":null}"#));
    let server = start(Routes::Admin, FakeBackend { wrong_config: true, ..FakeBackend::default() }).await;
    let wrong = server.send(reload).await;
    assert_eq!((wrong.status(), wrong.error().as_str()), ("400", "segue.toml:3: no"));
    let read = server.get("/v1/config/reload").await;
    assert_eq!(read.error(), "GET is not allowed for this page; it accepts PUT");
}

#[tokio::test]
async fn an_invalid_body_changes_nothing() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    let cases = [
        ("{}", "nothing to change; expected \"mode\", \"loss\" or both"),
        (
            "mode=off",
            "the body is not a change of the translation in JSON: expected value at line 1 column 1",
        ),
        (
            "5",
            "the body is not a change of the translation in JSON: invalid type: integer `5`, expected a JSON object at \
             line 1 column 1",
        ),
        (
            r#"{"modus":"off"}"#,
            "the body is not a change of the translation in JSON: unknown field `modus`, expected one of \
             `mode`, `loss`, `who`, `reason`, `force`, `for_s`, `without_rules`, `peer` at line 1 column 8",
        ),
    ];
    for (body, message) in cases {
        let answer = server.put(body).await;
        assert_eq!((answer.status(), answer.error().as_str()), ("400", message));
    }
    assert!(server.backend.changes.lock().is_empty());
}

#[tokio::test]
async fn the_length_of_bodies_is_limited() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    let padded = |bytes: usize| format!("{:<bytes$}", r#"{"mode":"auto"}"#);
    assert_eq!(server.put(&padded(BODY_BYTES_MAX)).await.status(), "200");
    let answer = server.put(&padded(BODY_BYTES_MAX + 1)).await;
    assert_eq!(answer.status(), "413");
    assert_eq!(answer.error(), "the body is larger than 8192 bytes");
}

/// At the connection limit, each new connection evicts the oldest idle one.
#[tokio::test]
async fn idle_connections_do_not_silence_the_sidecar() {
    let server = start(Routes::Metrics, FakeBackend::default()).await;
    let mut idle = Vec::new();
    for _ in 0..CONNECTIONS_MAX * 4 {
        idle.push(TcpStream::connect(server.address).await.unwrap());
    }
    let answered = timeout(HEADER_TIME_MAX, server.get("/metrics")).await;
    assert_eq!(answered.expect("idle connections keep the metrics from Prometheus").status(), "200");
    let closed = timeout(HEADER_TIME_MAX, idle[0].read(&mut [0])).await;
    assert!(matches!(closed, Ok(Ok(0) | Err(_))), "the oldest connection is still open");
}

/// A connection with an incomplete request body counts as idle, and can be evicted.
#[tokio::test]
async fn incomplete_requests_do_not_silence_the_sidecar() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    let mut stalled = Vec::new();
    for _ in 0..CONNECTIONS_MAX {
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        let head = b"PUT /v1/translation HTTP/1.1\r\nHost: segue\r\nExpect: 100-continue\r\nContent-Length: 14\r\n\r\n";
        stream.write_all(head).await.unwrap();
        // The server asks for the body once it waits for it.
        stream.read_exact(&mut [0; 25]).await.unwrap();
        stalled.push(stream);
    }
    let answered = timeout(HEADER_TIME_MAX, server.get("/v1/status")).await;
    assert_eq!(answered.expect("incomplete requests keep the status from others").status(), "200");

    // The newest of them is still served.
    let last = stalled.last_mut().unwrap();
    last.write_all(br#"{"mode":"off"}"#).await.unwrap();
    let mut answer = String::new();
    last.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 409"), "{answer}");
}

/// Neither deeply nested JSON nor endless headers can exhaust the stack or memory.
#[tokio::test]
async fn deep_json_and_endless_headers_cost_one_connection() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    let deep = server.put(&"[".repeat(BODY_BYTES_MAX)).await;
    assert_eq!(deep.status(), "400");
    let mut endless = TcpStream::connect(server.address).await.unwrap();
    endless.write_all(b"GET /v1/status HTTP/1.1\r\nHost: segue\r\n").await.unwrap();
    let header = format!("X-Padding: {}\r\n", "x".repeat(1000));
    let sent = async {
        // The server closes the connection long before the limit on its time.
        while endless.write_all(header.as_bytes()).await.is_ok() {}
    };
    assert!(timeout(HEADER_TIME_MAX, sent).await.is_ok(), "the server goes on reading headers");
    assert_eq!(server.get("/v1/status").await.status(), "200");
}

#[tokio::test]
async fn a_web_page_of_another_host_controls_nothing() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    let form = |host: &str, origin: &str| {
        format!(
            "PUT /v1/translation HTTP/1.1\r\nHost: {host}\r\n{origin}Content-Type: text/plain\r\nContent-Length: 14\r\n\r\n{{\"mode\":\"off\"}}"
        )
    };
    let page = server.send(&form("segue", "Origin: http://evil.example\r\n")).await;
    assert_eq!(page.status(), "403");
    assert!(page.error().contains("http://evil.example"), "{}", page.error());
    let read = "GET /v1/status HTTP/1.1\r\nHost: evil.example:9901\r\n\r\n";
    for rebound in [server.send(&form("evil.example:9901", "")).await, server.send(read).await] {
        assert_eq!(rebound.status(), "403");
        assert!(rebound.error().contains("add it to hosts in [admin]"), "{}", rebound.error());
    }
    assert!(server.backend.changes.lock().is_empty());
}

#[tokio::test]
async fn a_silent_client_is_disconnected() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    let mut silent = TcpStream::connect(server.address).await.unwrap();
    let mut answer = Vec::new();
    // After this time, any connection is closed.
    let closed = timeout(CONNECTION_TIME_MAX, silent.read_to_end(&mut answer)).await;
    assert!(closed.is_ok(), "the connection is still open");
}

#[tokio::test]
async fn stopping_closes_the_listener() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    let _idle = TcpStream::connect(server.address).await.unwrap();
    assert_eq!(server.get("/livez").await.status(), "200");
    server.stop.cancel();
    timeout(Duration::from_secs(60), server.task).await.expect("the server did not stop").unwrap();
    assert!(TcpStream::connect(server.address).await.is_err(), "the listener is still open");
}

#[tokio::test]
async fn a_connection_that_was_accepted_before_the_stop_gets_its_response() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    let mut early = TcpStream::connect(server.address).await.unwrap();
    assert_eq!(server.get("/livez").await.status(), "200", "connections are accepted in order");
    server.stop.cancel();
    while TcpStream::connect(server.address).await.is_ok() {
        tokio::task::yield_now().await;
    }
    early.write_all(b"GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    let mut response = String::new();
    early.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response:?}");
}
