//! The local proxy behind `segue ui`. It serves a sidecar's status page on the operator's machine, where other local users can
//! also connect to it.
//!
//! Anyone may read the status. A browser that opens a link with a one-time token gets a session cookie, and only requests with
//! that cookie are forwarded with the sidecar's token. The gateway itself rejects changes from all other clients, because the
//! sidecar might not require a token.

use std::{io, net::SocketAddr, sync::Arc};

use http_body_util::{Either, Full};
use hyper::{
    HeaderMap, Request, StatusCode,
    body::Incoming,
    header::{COOKIE, HeaderValue, LOCATION, SET_COOKIE},
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use segue_base::net::accept::{Place, Places};
use segue_config::{Secret, secret};
use segue_ops::client::{self, Sidecar};
use serde_json::Value;
use subtle::ConstantTimeEq;
use tokio::{
    net::{TcpListener, TcpStream},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::{
    browser,
    http::{self, Answer, ApiError},
    routes,
    server::{CONNECTION_TIME_MAX, CONNECTIONS_MAX, connection_settings},
};

const TOKEN_QUERY: &str = "token=";

pub struct Gateway {
    /// The sidecar to forward requests to, including the operator's token.
    sidecar: Sidecar,
    address: SocketAddr,
    /// The author to record for a change if the browser doesn't specify one.
    operator: Option<String>,
    /// One-time tokens of the sign-in links that have not been opened yet.
    unused_tokens: Mutex<Vec<Secret>>,
    session: Secret,
}

impl Gateway {
    /// Creates a gateway to `sidecar`. `address` is the local address that the gateway listens on.
    pub fn new(sidecar: Sidecar, address: SocketAddr, operator: Option<String>) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            sidecar,
            address,
            operator,
            unused_tokens: Mutex::default(),
            session: secret::random()?,
        }))
    }

    /// Returns a URL that signs in the first browser to open it.
    pub fn new_link(&self) -> io::Result<String> {
        let token = secret::random()?;
        let link = format!("http://{}/?{TOKEN_QUERY}{}", self.address, token.reveal());
        self.unused_tokens.lock().push(token);
        Ok(link)
    }

    /// Serves requests until this future is dropped.
    pub async fn serve(self: Arc<Self>, listener: TcpListener) {
        let places = Places::new(CONNECTIONS_MAX);
        let never = CancellationToken::new();
        while let Some((stream, place)) = places.accept(&listener, &never, "a browser's").await {
            let gateway = Arc::clone(&self);
            tokio::spawn(async move {
                tokio::select! {
                    () = place.needed() => {}
                    _ = timeout(CONNECTION_TIME_MAX, gateway.serve_connection(stream, &place)) => {}
                }
            });
        }
    }

    async fn serve_connection(&self, stream: TcpStream, place: &Place) -> hyper::Result<()> {
        let service = service_fn(|request| async move {
            Ok::<_, !>(self.answer(request, place).await.unwrap_or_else(Answer::from))
        });
        connection_settings().serve_connection(TokioIo::new(stream), service).await
    }

    async fn answer(&self, mut request: Request<Incoming>, place: &Place) -> Result<Answer, ApiError> {
        browser::check(request.headers(), |_| false)?;
        let is_signed_in = self.has_session(request.headers());
        if let Some(token) = request.uri().query().and_then(|query| query.strip_prefix(TOKEN_QUERY)) {
            return self.sign_in(token, is_signed_in);
        }
        if !is_signed_in && !routes::only_reads_status(request.method(), request.uri().path()) {
            return Err(forbidden(
                "this browser may only read the status: open the link that segue ui has printed",
            ));
        }
        let body = self.with_author(&http::read_body(request.body_mut()).await?);
        let sidecar = if is_signed_in { self.sidecar.clone() } else { self.sidecar.without_token() };
        let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
        match place.answer(client::exchange(&sidecar, request.method().clone(), path, body)).await {
            Ok(response) if response.status() == StatusCode::UNAUTHORIZED => {
                Err(forbidden("the sidecar's token has been replaced: run segue ui again"))
            }
            Ok(response) => Ok(response.map(|body| Either::Left(Full::new(body)))),
            Err(error) => Err(ApiError(StatusCode::BAD_GATEWAY, error.to_string())),
        }
    }

    /// Adds the operator's name as `who` to a JSON request body that has no author. The sidecar would otherwise attribute the
    /// change to the SSH tunnel's address.
    fn with_author(&self, body: &[u8]) -> Vec<u8> {
        let (Ok(Value::Object(mut change)), Some(operator)) = (serde_json::from_slice(body), &self.operator)
        else {
            return body.to_vec();
        };
        change.entry("who").or_insert_with(|| operator.clone().into());
        Value::Object(change).to_string().into_bytes()
    }

    /// Exchanges a one-time token for the session cookie, and redirects so that the token disappears from the browser's address
    /// bar.
    fn sign_in(&self, token: &str, is_signed_in: bool) -> Result<Answer, ApiError> {
        if !self.use_up(token) && !is_signed_in {
            let message = "This link has been used or is out of date. Run segue ui again for a new one.\n";
            return Ok(plain_text(StatusCode::FORBIDDEN, message));
        }
        let cookie =
            format!("{}={}; Path=/; HttpOnly; SameSite=Strict", self.cookie_name(), self.session.reveal());
        let cookie = HeaderValue::try_from(cookie)
            .map_err(|error| ApiError(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
        let mut answer = plain_text(StatusCode::SEE_OTHER, "");
        answer.headers_mut().insert(LOCATION, HeaderValue::from_static("/"));
        answer.headers_mut().insert(SET_COOKIE, cookie);
        Ok(answer)
    }

    /// Consumes a one-time token. Returns whether it was valid.
    fn use_up(&self, token: &str) -> bool {
        let mut unused = self.unused_tokens.lock();
        let position = unused.iter().position(|known| is_same(known, token));
        position.map(|position| unused.swap_remove(position)).is_some()
    }

    fn has_session(&self, headers: &HeaderMap) -> bool {
        let name = self.cookie_name();
        // The cookies of other local sites arrive too, and need not be ASCII.
        let lines = headers.get_all(COOKIE).iter().map(|line| String::from_utf8_lossy(line.as_bytes()));
        let lines: Vec<_> = lines.collect();
        let mut cookies =
            lines.iter().flat_map(|line| line.split(';')).filter_map(|cookie| cookie.split_once('='));
        cookies.any(|(sent_name, value)| sent_name.trim() == name && is_same(&self.session, value))
    }

    /// Returns the name of the session cookie. It includes the port because browsers share cookies across all ports of a host,
    /// and several gateways may run at once.
    fn cookie_name(&self) -> String {
        format!("segue-{}", self.address.port())
    }
}

fn plain_text(status: StatusCode, text: &str) -> Answer {
    http::answer(status, HeaderValue::from_static("text/plain"), text.into())
}

/// Compares a secret with the value that a client sent, in constant time.
fn is_same(secret: &Secret, sent: &str) -> bool {
    secret.reveal().as_bytes().ct_eq(sent.as_bytes()).into()
}

/// Builds a 403 error. A 401 would make the status page prompt for the sidecar's admin token, which this gateway doesn't accept.
fn forbidden(message: &str) -> ApiError {
    ApiError(StatusCode::FORBIDDEN, message.to_owned())
}

#[cfg(test)]
mod tests {
    use segue_ops::client::AdminAddress;

    use super::*;
    use crate::admin::{
        Routes,
        tests::{self, FakeBackend, FakeServer, KEY},
    };

    const CHANGE: &str = "PUT /v1/config/reload";

    struct Site {
        gateway: Arc<Gateway>,
        sidecar: FakeServer,
    }

    impl Site {
        async fn start(backend: FakeBackend) -> Self {
            let server = tests::start(Routes::Admin, backend).await;
            let sidecar =
                Sidecar::at(AdminAddress::Tcp(server.address.into()), Some(Secret::new("secret".to_owned())));
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let gateway =
                Gateway::new(sidecar, listener.local_addr().unwrap(), Some("op".to_owned())).unwrap();
            tokio::spawn(Arc::clone(&gateway).serve(listener));
            Self { gateway, sidecar: server }
        }

        async fn send(&self, request: &str, headers: &str) -> tests::Answer {
            let address = self.gateway.address;
            tests::send(address, &format!("{request} HTTP/1.1\r\nHost: {address}\r\n{headers}\r\n")).await
        }

        /// Signs in through a new link. Returns the request line used and a `Cookie` header with the resulting session.
        async fn sign_in(&self) -> (String, String) {
            let link = self.gateway.new_link().unwrap();
            let request = format!("GET /?{}", link.split_once('?').unwrap().1);
            let answer = self.send(&request, "").await;
            assert!(
                answer.status() == "303" && answer.head.contains("httponly; samesite=strict"),
                "{}",
                answer.head
            );
            let cookie = answer.head.split("set-cookie: ").nth(1).unwrap().split(';').next().unwrap();
            (request, format!("Cookie: other=é; {cookie}; last=1\r\n"))
        }
    }

    #[tokio::test]
    async fn other_users_only_read_the_status_even_of_a_sidecar_without_a_token() {
        let site = Site::start(FakeBackend::default()).await;
        site.sign_in().await;
        for request in ["GET /", "GET /page/main.js", "GET /v1/status", "GET /v1/audit"] {
            assert_eq!(site.send(request, "").await.status(), "200", "{request}");
        }
        let guess = format!("Cookie: {}=\r\nAuthorization: Bearer secret\r\n", site.gateway.cookie_name());
        for request in [
            CHANGE,
            "PUT /v1/translation",
            "PUT /v1/translation/all",
            "POST /v1/upgrade/finalize",
            "POST /v1/upgrade/of-a-later-release",
            "GET /v1/tap",
            "GET /v1/tap?values=true",
            "GET http://localhost/v1/tap?values=true",
            "GET /?token=",
        ] {
            assert_eq!(site.send(request, &guess).await.status(), "403", "{request}");
        }
    }

    #[tokio::test]
    async fn a_link_signs_in_one_browser_whose_requests_carry_the_token() {
        let site = Site::start(FakeBackend::protected_by("secret")).await;
        let (link, cookie) = site.sign_in().await;
        assert_eq!(site.send(CHANGE, &cookie).await.status(), "200");
        assert!(site.send("GET /v1/losses", &cookie).await.body.contains(KEY));
        assert!(!site.send("GET /v1/losses", "").await.body.contains(KEY));

        assert!(site.send(&link, "").await.body.starts_with("This link has been used"));
        assert_eq!(site.send(&link, &cookie).await.status(), "303", "the same browser may open it again");
    }

    #[tokio::test]
    async fn a_change_without_an_author_is_the_operators() {
        let site = Site::start(FakeBackend::protected_by("secret")).await;
        let (_, cookie) = site.sign_in().await;
        for (body, author) in [(r#"{"mode":"auto"}"#, "op"), (r#"{"mode":"auto","who":"other"}"#, "other")] {
            let head = format!("PUT /v1/translation HTTP/1.1\r\n{cookie}Content-Length: {}", body.len());
            tests::send(site.gateway.address, &format!("{head}\r\n\r\n{body}")).await;
            assert_eq!(site.sidecar.last_change().who.as_deref(), Some(author));
        }
    }

    #[tokio::test]
    async fn a_replaced_token_is_explained() {
        let site = Site::start(FakeBackend::protected_by("newer")).await;
        let (_, cookie) = site.sign_in().await;
        assert!(site.send(CHANGE, &cookie).await.error().ends_with("run segue ui again"));
    }

    #[tokio::test]
    async fn a_page_on_another_local_port_cannot_use_the_cookie() {
        let site = Site::start(FakeBackend::default()).await;
        let (_, cookie) = site.sign_in().await;
        let answer = site.send(CHANGE, &format!("{cookie}Origin: http://127.0.0.1:1\r\n")).await;
        assert!(answer.error().contains("may not control this sidecar"), "{}", answer.body);
    }
}
