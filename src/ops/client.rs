//! An HTTP client for a sidecar's admin API.

use std::{
    fmt, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
    str::FromStr,
    time::Duration,
};

use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue},
};
use segue_base::{
    http,
    poll::Poller,
    tls::{Duplex, Keys, handshake},
};
use segue_config::{AdminClient, Secret, StoreAddress};
use serde_json::Value;
use tokio::{
    net::{TcpStream, UnixStream},
    time::timeout,
};

use crate::{
    Error,
    token::{self, Challenge},
};

const CONNECT_TIME_MAX: Duration = Duration::from_secs(3);
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// How long a sidecar that has just started or replaced another may take to open its mesh state.
const JOIN_TIME_MAX: Duration = Duration::from_secs(15);
const JOIN_POLL_PERIOD: Duration = Duration::from_millis(100);

/// The value of `--admin`: a TCP address or the path of a Unix socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminAddress {
    Tcp(StoreAddress),
    Unix(PathBuf),
}

impl FromStr for AdminAddress {
    type Err = <StoreAddress as FromStr>::Err;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.contains('/') { Ok(Self::Unix(text.into())) } else { text.parse().map(Self::Tcp) }
    }
}

impl fmt::Display for AdminAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => path.display().fmt(f),
        }
    }
}

/// Connection details and credentials for one sidecar's admin API.
#[derive(Clone, Debug)]
pub struct Sidecar {
    /// A Unix socket to try before falling back to `address`.
    socket: Option<PathBuf>,
    address: AdminAddress,
    token: Option<Secret>,
    keys: Option<Keys>,
}

impl Sidecar {
    pub const fn at(address: AdminAddress, token: Option<Secret>) -> Self {
        Self { socket: None, address, token, keys: None }
    }

    /// Builds the connection details from the sidecar's own `[admin]` config.
    pub fn of_config(admin: AdminClient) -> Self {
        let AdminClient { listen, socket, token, keys } = admin;
        Self { socket: Some(socket), address: AdminAddress::Tcp(local_address(listen).into()), token, keys }
    }

    /// Returns a copy without the token, for unauthenticated requests.
    #[must_use]
    pub fn without_token(&self) -> Self {
        Self { token: None, ..self.clone() }
    }

    /// Returns whether `address` refers to this sidecar. `localhost` matches any loopback address.
    #[must_use]
    pub fn is_at(&self, address: &AdminAddress) -> bool {
        match (&self.address, address) {
            (AdminAddress::Tcp(own), AdminAddress::Tcp(other)) if other.host() == "localhost" => {
                own.port() == other.port() && own.socket_addr().is_some_and(|own| own.ip().is_loopback())
            }
            (own, other) => own == other,
        }
    }
}

impl fmt::Display for Sidecar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}

/// Returns the address at which a listener can be reached from its own host.
fn local_address(listen: SocketAddr) -> SocketAddr {
    let ip = match listen.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, listen.port())
}

pub async fn get(admin: &Sidecar, path: &str) -> Result<Value, Error> {
    request(admin, Method::GET, path, Vec::new()).await
}

/// Like [`get`], but waits for a sidecar that has yet to join its mesh.
pub(crate) async fn get_when_joined(admin: &Sidecar, path: &str) -> Result<Value, Error> {
    let poller = Poller::new(JOIN_TIME_MAX, JOIN_POLL_PERIOD);
    loop {
        let response = exchange(admin, Method::GET, path, Vec::new()).await?;
        if response.status() != StatusCode::SERVICE_UNAVAILABLE || !poller.again().await {
            return json_body(admin, path, &response);
        }
    }
}

/// Deserializes a sidecar's JSON response into `T`. This can fail if the sidecar runs a different Segue version.
pub fn typed<T: serde::de::DeserializeOwned>(response: Value) -> Result<T, Error> {
    serde_json::from_value(response).map_err(|e| {
        Error::failed(format_args!(
            "the response of the sidecar can't be read, perhaps because its version differs ({e}); --json prints it unchanged"
        ))
    })
}

/// Sends a request and returns the response's JSON body. If the sidecar reports an error, its message is returned as the error.
pub async fn request(admin: &Sidecar, method: Method, path: &str, body: Vec<u8>) -> Result<Value, Error> {
    json_body(admin, path, &exchange(admin, method, path, body).await?)
}

fn json_body(admin: &Sidecar, path: &str, response: &Response<Bytes>) -> Result<Value, Error> {
    let status = response.status();
    let json: Result<Value, _> = serde_json::from_slice(response.body());
    if status.is_success() {
        return json.map_err(|e| {
            Error::failed(format_args!(
                "the response of {admin} to {path} is not JSON: {e}; is a sidecar's admin API at this address?"
            ))
        });
    }
    Err(refusal(admin, path, status, json.ok()))
}

/// Returns whether this client is authorized to make changes. It probes with an empty change request, which is harmless: every
/// release checks authorization first and then rejects the empty body.
pub async fn may_change(admin: &Sidecar) -> Result<bool, Error> {
    let response = exchange(admin, Method::PUT, "/v1/translation", Vec::new()).await?;
    Ok(response.status() != StatusCode::UNAUTHORIZED)
}

/// Converts an error response from the sidecar into an [`Error`].
fn refusal(admin: &Sidecar, path: &str, status: StatusCode, json: Option<Value>) -> Error {
    let message = json.and_then(|json| Some(json.get("error")?.as_str()?.to_owned()));
    Error::failed(message.unwrap_or_else(|| format!("{admin} answered {path} with {status}")))
}

/// Awaits `part`, one stage of an HTTP exchange with the sidecar, with a timeout of [`RESPONSE_TIME_MAX`].
async fn in_time<T>(admin: &Sidecar, part: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    timeout(RESPONSE_TIME_MAX, part).await.unwrap_or_else(|_| {
        Err(Error::failed(format_args!(
            "the sidecar at {admin} did not answer within {RESPONSE_TIME_MAX:?}; check its log"
        )))
    })
}

/// A line reader for a streaming response, which continues until the client disconnects.
pub struct Lines {
    admin: Sidecar,
    lines: http::Lines,
}

/// Sends a `GET` request for a stream of newline-delimited JSON.
pub async fn lines(admin: &Sidecar, path: &str) -> Result<Lines, Error> {
    let response = in_time(admin, send(admin, Method::GET, path, Vec::new())).await?;
    let status = response.status();
    if !status.is_success() {
        let text = in_time(admin, collect(admin, response.into_body())).await?;
        return Err(refusal(admin, path, status, serde_json::from_slice(&text).ok()));
    }
    Ok(Lines { admin: admin.clone(), lines: http::Lines::new(response.into_body(), RESPONSE_BYTES_MAX) })
}

impl Lines {
    /// Returns the next non-empty line, or `None` when the stream ends.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            // The sidecar sends empty lines to show that it is alive.
            let next = async { self.lines.next().await.map_err(|error| broken(&self.admin, &error)) };
            match in_time(&self.admin, next).await? {
                None => return Ok(None),
                Some(line) if line.len() > 1 => return Ok(Some(line.slice(..line.len() - 1))),
                Some(_) => {}
            }
        }
    }
}

fn broken(admin: &Sidecar, error: &dyn fmt::Display) -> Error {
    Error::failed(format_args!("the connection to the sidecar at {admin} broke: {error}"))
}

/// Sends a request and returns the complete response, regardless of its status code.
pub async fn exchange(
    admin: &Sidecar,
    method: Method,
    path: &str,
    body: Vec<u8>,
) -> Result<Response<Bytes>, Error> {
    let whole = async {
        let (head, body) = send(admin, method, path, body).await?.into_parts();
        Ok(Response::from_parts(head, collect(admin, body).await?))
    };
    in_time(admin, whole).await
}

async fn collect(admin: &Sidecar, body: Incoming) -> Result<Bytes, Error> {
    http::read_body(body, RESPONSE_BYTES_MAX).await.map_err(|error| broken(admin, &error))
}

async fn send(
    admin: &Sidecar,
    method: Method,
    path: &str,
    body: Vec<u8>,
) -> Result<Response<Incoming>, Error> {
    if let Some(connected) = connect_to_own_socket(admin).await {
        return send_over(admin, connected, None, method, path, body).await;
    }
    let authorization = authorization(admin).await?;
    send_over(admin, connect(admin).await?, authorization, method, path, body).await
}

/// Builds the `Authorization` header. Generated tokens are used only for challenge-response authentication, so the header is
/// omitted if the sidecar issues no challenge for such a token.
async fn authorization(admin: &Sidecar) -> Result<Option<HeaderValue>, Error> {
    let Some(token) = &admin.token else { return Ok(None) };
    let value = if token::needs_challenge(token) {
        let Some(challenge) = fetch_challenge(admin).await? else { return Ok(None) };
        challenge.answer(token)
    } else {
        format!("Bearer {}", token.reveal())
    };
    HeaderValue::try_from(value).map(Some).map_err(|_| {
        Error::invalid("the token can't be sent, because it has several lines or a control character")
    })
}

async fn fetch_challenge(admin: &Sidecar) -> Result<Option<Challenge>, Error> {
    let connected = connect(admin).await?;
    let response = send_over(admin, connected, None, Method::GET, token::CHALLENGE_PATH, Vec::new()).await?;
    let body = collect(admin, response.into_body()).await?;
    Ok(serde_json::from_slice(&body).ok())
}

async fn send_over(
    admin: &Sidecar,
    (host, stream): Connected,
    authorization: Option<HeaderValue>,
    method: Method,
    path: &str,
    body: Vec<u8>,
) -> Result<Response<Incoming>, Error> {
    let broken = |e: &dyn fmt::Display| broken(admin, e);
    let (mut sender, driver) = http::connect(stream).await.map_err(|e| broken(&e))?;
    let mut request = Request::builder()
        .method(method)
        .uri(path)
        .header(HOST, host)
        .header(CONTENT_TYPE, "application/json");
    if let Some(authorization) = authorization {
        request = request.header(AUTHORIZATION, authorization);
    }
    let request = request.body(Full::new(Bytes::from(body))).map_err(|e| broken(&e))?;
    tokio::spawn(driver);
    sender.send_request(request).await.map_err(|e| broken(&e))
}

/// A connected stream, with the value to send in the `Host` header.
type Connected = (String, Box<dyn Duplex>);

/// Tries the Unix socket from the sidecar's config, which needs no further authentication. Returns `None` on failure, so that
/// users without access to the socket can fall back to TCP.
async fn connect_to_own_socket(admin: &Sidecar) -> Option<Connected> {
    timeout(CONNECT_TIME_MAX, unix(admin.socket.as_ref()?)).await.ok()?.ok()
}

async fn unix(path: &Path) -> io::Result<Connected> {
    Ok(("localhost".to_owned(), Box::new(UnixStream::connect(path).await?)))
}

async fn connect(admin: &Sidecar) -> Result<Connected, Error> {
    let connected = match &admin.address {
        AdminAddress::Unix(path) => timeout(CONNECT_TIME_MAX, unix(path)).await,
        AdminAddress::Tcp(address) => timeout(CONNECT_TIME_MAX, dial(address, admin.keys.as_ref())).await,
    };
    let reason = match connected {
        Ok(Ok(connected)) => return Ok(connected),
        Ok(Err(e)) => e.to_string(),
        Err(_) => format!("no connection within {CONNECT_TIME_MAX:?}"),
    };
    let problem = format!("cannot reach the sidecar at {admin}: {reason}; check that it is running");
    let is_from_config = admin.socket.is_some();
    if is_from_config {
        return Err(Error::failed(problem));
    }
    Err(Error::failed(format_args!(
        "{problem}, and specify its [admin] address with --admin HOST:PORT or --config FILE. To set up a cluster from this \
         machine, or to attach to one, run segue deploy --store HOST"
    )))
}

async fn dial(address: &StoreAddress, keys: Option<&Keys>) -> io::Result<Connected> {
    let tcp = TcpStream::connect((address.host(), address.port())).await?;
    // The sidecar may not know the name that the operator uses for its host.
    let host = tcp.peer_addr()?.to_string();
    let Some(keys) = keys else { return Ok((host, Box::new(tcp))) };
    let stream =
        handshake::connect(keys, address.host(), tcp, CONNECT_TIME_MAX).await.map_err(io::Error::other)?;
    Ok((host, stream.into_parts().0))
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
        net::TcpListener,
        time::{Instant, sleep},
    };

    use super::*;

    /// Queries a sidecar that joins its mesh after `join_time` on the paused clock.
    async fn query_starting_sidecar(join_time: Duration) -> Result<Value, Error> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let admin = Sidecar::at(AdminAddress::Tcp(listener.local_addr().unwrap().into()), None);
        let joined_at = Instant::now() + join_time;
        let serve = async {
            loop {
                let mut request = BufReader::new(listener.accept().await.unwrap().0).lines();
                while request.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
                let status = if Instant::now() < joined_at { "503 Service Unavailable" } else { "200 OK" };
                let response = format!("HTTP/1.1 {status}\r\ncontent-length: 4\r\n\r\ntrue");
                request.get_mut().write_all(response.as_bytes()).await.unwrap();
            }
        };
        // Without a nearer timer, the clock would jump to a request's timeout whenever it waits for a socket.
        let tick = async {
            loop {
                sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::select! {
            response = get_when_joined(&admin, "/v1/upgrade") => response,
            never = serve => never,
            never = tick => never,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_sidecar_that_is_starting_is_asked_again_up_to_the_limit() {
        let margin = Duration::from_secs(1);
        let in_time = query_starting_sidecar(JOIN_TIME_MAX.saturating_sub(margin)).await;
        assert_eq!(in_time.unwrap(), Value::Bool(true));
        let too_late = query_starting_sidecar(JOIN_TIME_MAX + margin).await.unwrap_err();
        assert!(too_late.to_string().ends_with("503 Service Unavailable"), "{too_late}");
    }
}
