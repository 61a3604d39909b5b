//! Connections from the sidecar to a server.

pub(crate) mod bounded;
pub(crate) mod pool;
pub mod reply;

use std::{fmt::Display, future::poll_fn, io, path::Path, pin::Pin, time::Duration};

use futures_core::Stream as _;
use redis::{
    AsyncConnectionConfig, Cmd, FromRedisValue, Pipeline, RedisConnectionInfo,
    aio::{MultiplexedConnection, PubSub, PubSubStream},
};
use segue_base::{
    net,
    tls::{Duplex, Stream, TlsError, handshake},
};
use segue_config::{Credentials, StoreAddress};
use segue_store::driver::{ConnectOptions, DriverError, StoreStatus};
use tokio::net::{TcpStream, UnixStream};
use tokio_util::task::AbortOnDropHandle;

use crate::info::Info;
use bounded::{AnswerLimit, Bounded};
use reply::{Rejection, ReplyKind};

/// Default size limit for a server reply or pub/sub message. The largest expected reply is `CLIENT LIST`, at about 400 bytes per
/// client.
const ANSWER_BYTES_MAX: u64 = 64 << 20;
/// Marks the start of the echoed arguments in a server's "unknown command" error.
const REPEATED_ARGUMENTS: &str = ", with args beginning with";

#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error(transparent)]
    Dial(#[from] io::Error),
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Its own source would only repeat the message.
    #[error("{0}")]
    Redis(redis::RedisError),
    /// Authentication failed. Any credentials that the server echoed back are stripped from the message.
    #[error("{0}")]
    Login(String),
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
    #[error("its INFO names no version; expected Redis, Redict or Valkey")]
    Unnamed,
}

impl From<redis::RedisError> for StoreError {
    fn from(error: redis::RedisError) -> Self {
        Self::Redis(error)
    }
}

impl StoreError {
    /// Returns the kind of the server's error reply, or `None` if the failure is not a reply.
    pub fn reply(&self) -> Option<ReplyKind> {
        let Self::Redis(error) = self else { return None };
        ReplyKind::of(error)
    }

    /// Returns whether the server lacks the command or one of its arguments.
    pub(crate) fn is_unknown(&self) -> bool {
        self.reply().is_some_and(ReplyKind::is_unknown)
    }

    pub(crate) fn is_forbidden(&self) -> bool {
        matches!(self.reply(), Some(ReplyKind::Forbidden(_)))
    }

    /// Returns whether the command is unknown, or this user may not run it.
    pub(crate) fn is_unavailable(&self) -> bool {
        self.is_unknown() || self.is_forbidden()
    }

    /// Returns whether the server requires authentication and none was provided (`NOAUTH`).
    pub fn is_no_login(&self) -> bool {
        self.reply() == Some(ReplyKind::NoLogin)
    }

    /// Reduces a pipeline's failure to the server's first error reply, which is all that an operator needs.
    pub(crate) fn first_reply(self) -> Self {
        let Self::Redis(error) = &self else { return self };
        let first = error.clone().into_server_errors().and_then(|replies| replies.first().cloned());
        first.map_or(self, |(_, reply)| Self::Redis(reply.into()))
    }

    /// Returns whether the server can't begin a save, because another one or a rewrite is in progress.
    pub(crate) fn is_busy_saving(&self) -> bool {
        self.reply() == Some(ReplyKind::Rejected(Rejection::AlreadySaving))
    }

    /// Returns whether the credentials are missing or wrong, or the user lacks a required permission.
    pub fn is_refused_login(&self) -> bool {
        let Self::Redis(error) = self else { return matches!(self, Self::Login(_)) };
        self.is_no_login() || error.kind() == redis::ErrorKind::AuthenticationFailed || self.is_forbidden()
    }
}

/// A connection to a server. Dropping it closes the socket, even if a command is in flight.
pub struct Connection {
    inner: MultiplexedConnection,
    limit: Duration,
    answer: AnswerLimit,
    driver: AbortOnDropHandle<()>,
}

impl Connection {
    /// Connects to the server and authenticates.
    ///
    /// # Errors
    /// Fails if the server is unreachable, times out, or rejects the credentials. For `NOAUTH`, set `password_file`.
    pub async fn open(options: &ConnectOptions) -> Result<Self, StoreError> {
        Self::open_on(options, open_stream(options).await?).await
    }

    /// Connects to the server's Unix socket instead of its address, and authenticates.
    ///
    /// # Errors
    /// Same as [`Self::open`].
    pub async fn open_socket(path: &Path, options: &ConnectOptions) -> Result<Self, StoreError> {
        let stream = UnixStream::connect(path).await?;
        Self::open_on(options, (Box::new(stream), AnswerLimit::new(u64::MAX))).await
    }

    /// Authenticates on an already established stream.
    ///
    /// # Errors
    /// Same as [`Self::open`].
    pub async fn open_on(
        options: &ConnectOptions,
        (stream, answer): (Box<dyn Duplex>, AnswerLimit),
    ) -> Result<Self, StoreError> {
        let limit = options.limit;
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let login = login(options.credentials.as_ref());
        let connected = MultiplexedConnection::new_with_config(&login, stream, config);
        let (inner, driver) =
            within(limit, connected).await.map_err(|error| match (error, &options.credentials) {
                (StoreError::Redis(error), Some(login))
                    if error.kind() == redis::ErrorKind::AuthenticationFailed =>
                {
                    rejected(login)
                }
                (error, _) => without_login(error),
            })?;
        let driver = AbortOnDropHandle::new(tokio::spawn(driver));
        Ok(Self { inner, limit, answer, driver })
    }

    pub async fn ask<T: FromRedisValue>(&mut self, command: &Cmd) -> Result<T, StoreError> {
        self.answer.renew();
        within(self.limit, command.query_async(&mut self.inner)).await
    }

    pub async fn ask_all<T: FromRedisValue>(&mut self, commands: &Pipeline) -> Result<T, StoreError> {
        self.ask_all_within(commands, Duration::ZERO).await
    }

    /// Sends a pipeline with the reply timeout extended by `delay`, for when the server is expected to respond late.
    pub async fn ask_all_within<T: FromRedisValue>(
        &mut self,
        commands: &Pipeline,
        delay: Duration,
    ) -> Result<T, StoreError> {
        self.answer.renew();
        within(self.limit.saturating_add(delay), commands.query_async(&mut self.inner)).await
    }

    pub fn is_closed(&self) -> bool {
        self.driver.is_finished()
    }

    /// Waits until the server has closed the connection.
    pub async fn closed(self) {
        let _ended = self.driver.await;
    }

    /// Runs `INFO` and returns its default sections.
    pub async fn info(&mut self) -> Result<Info, StoreError> {
        Ok(self.ask::<String>(&redis::cmd("INFO")).await?.into())
    }

    /// Reads a setting with `CONFIG GET`. Returns `None` if the server's release doesn't have that setting.
    pub async fn setting(&mut self, name: &str) -> Result<Option<String>, StoreError> {
        let answer: Vec<String> = self.ask(redis::cmd("CONFIG").arg("GET").arg(name)).await?;
        Ok(answer.into_iter().nth(1))
    }

    /// Returns the port that replicas connect to: the TLS port if `tls-replication` is enabled, and the plain port otherwise.
    pub async fn replication_port(&mut self) -> Option<u16> {
        if self.announced("tls-replication").await.as_deref() == Some("yes")
            && let Some(port) = self.announced("tls-port").await
        {
            return port.parse().ok();
        }
        self.info().await.ok()?.get("tcp_port")?.parse().ok()
    }

    /// Reads an optional setting such as `replica-announce-ip`. Returns `None` if it is empty or 0, or if the sidecar can't read
    /// it.
    pub async fn announced(&mut self, name: &str) -> Option<String> {
        self.setting(name).await.ok()?.filter(|value| !value.is_empty() && value != "0")
    }
}

/// A stream of messages from a pub/sub channel. Dropping it closes the subscription.
pub struct Messages(PubSubStream, AnswerLimit);

impl Messages {
    /// Returns the next message's payload, `Some(None)` if the payload isn't valid text, or `None` once the connection has
    /// closed.
    pub async fn next(&mut self) -> Option<Option<String>> {
        self.1.renew();
        let message = poll_fn(|context| Pin::new(&mut self.0).poll_next(context)).await?;
        Some(message.get_payload().ok())
    }
}

/// Connects, authenticates and subscribes to a channel.
///
/// # Errors
/// Fails like [`Connection::open`], and also if the user isn't allowed to subscribe.
pub async fn subscribe(options: &ConnectOptions, channel: &str) -> Result<Messages, StoreError> {
    let (mut subscription, message) = open_subscription(options).await?;
    within(options.limit, subscription.subscribe(channel)).await?;
    Ok(Messages(subscription.into_on_message(), message))
}

/// Like [`subscribe`], but uses `PSUBSCRIBE` so that the subscription doesn't show up in `PUBSUB NUMSUB`.
///
/// # Errors
/// Same as [`subscribe`].
pub async fn subscribe_uncounted(options: &ConnectOptions, channel: &str) -> Result<Messages, StoreError> {
    let (mut subscription, message) = open_subscription(options).await?;
    within(options.limit, subscription.psubscribe(channel)).await?;
    Ok(Messages(subscription.into_on_message(), message))
}

/// Like [`subscribe_uncounted`], but shows up in `PUBSUB NUMSUB` as a subscriber of `counted`, if the user may subscribe to that.
pub(crate) async fn subscribe_counted_as(
    options: &ConnectOptions,
    channel: &str,
    counted: &str,
) -> Result<Messages, StoreError> {
    let (mut subscription, message) = open_subscription(options).await?;
    within(options.limit, subscription.psubscribe(channel)).await?;
    let _stays_uncounted = within(options.limit, subscription.subscribe(counted)).await;
    Ok(Messages(subscription.into_on_message(), message))
}

async fn open_subscription(options: &ConnectOptions) -> Result<(PubSub, AnswerLimit), StoreError> {
    let (stream, message) = open_stream(options).await?;
    let login = login(options.credentials.as_ref());
    let subscription = within(options.limit, PubSub::new(&login, stream)).await.map_err(without_login)?;
    Ok((subscription, message))
}

fn rejected(login: &Credentials) -> StoreError {
    let user = login.username.as_deref().unwrap_or("default");
    let password = login.password.reveal();
    let hint =
        if password.trim() == password { "" } else { ", which begins or ends with a blank or an empty line" };
    StoreError::Login(format!("the server rejects the password of the user {user}{hint}"))
}

/// Strips the echoed arguments from an "unknown command" error, because they contain the password if the server doesn't recognize
/// `AUTH`.
fn without_login(error: StoreError) -> StoreError {
    match error.to_string().split_once(REPEATED_ARGUMENTS) {
        Some((start, _)) => StoreError::Login(start.to_owned()),
        None => error,
    }
}

async fn open_stream(options: &ConnectOptions) -> Result<(Box<dyn Duplex>, AnswerLimit), StoreError> {
    let tcp = net::dial_with(&options.address.to_string(), options.mark, options.limit).await?;
    prepare_stream(options, tcp).await
}

/// Wraps a TCP connection to a server in TLS, if configured, and applies the reply size limit.
pub async fn prepare_stream(
    options: &ConnectOptions,
    tcp: TcpStream,
) -> Result<(Box<dyn Duplex>, AnswerLimit), StoreError> {
    let ConnectOptions { address, keys, limit, bytes_max, .. } = options;
    let stream = match keys {
        Some(keys) => handshake::connect(keys, address.host(), tcp, *limit).await?,
        None => Stream::Plain(tcp),
    };
    let answer = AnswerLimit::new(bytes_max.unwrap_or(ANSWER_BYTES_MAX));
    Ok((Box::new(Bounded::new(stream.into_parts().0, answer.clone())), answer))
}

/// Opens a connection and maps any failure to the retryable [`DriverError::NotYet`]. Use this only before the server has been
/// modified.
pub async fn connect(options: &ConnectOptions) -> Result<Connection, DriverError> {
    Connection::open(options).await.map_err(not_yet(options))
}

/// Returns a function that wraps an error, with the server's address, in the retryable [`DriverError::NotYet`]. Use this only
/// before the server has been modified.
pub fn not_yet<E: Display>(options: &ConnectOptions) -> impl Fn(E) -> DriverError {
    move |error| DriverError::NotYet(format!("{}: {error}", options.address))
}

/// Awaits `answer`, failing with a timeout error after `limit`.
pub async fn within<T, E: Into<StoreError>>(
    limit: Duration,
    answer: impl Future<Output = Result<T, E>>,
) -> Result<T, StoreError> {
    tokio::time::timeout(limit, answer).await.map_err(|_| StoreError::TimedOut(limit))?.map_err(Into::into)
}

fn login(credentials: Option<&Credentials>) -> RedisConnectionInfo {
    let mut login = RedisConnectionInfo::default().set_skip_set_lib_name();
    if let Some(credentials) = credentials {
        login = login.set_password(credentials.password.reveal());
        if let Some(username) = &credentials.username {
            login = login.set_username(username);
        }
    }
    login
}

/// Returns the value of the named field in a line of `CLIENT LIST` output.
pub fn client_field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split(' ').find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
}

/// Returns whether two addresses refer to the same server. Host names are resolved, because `INFO` reports the master's host
/// exactly as it was passed to `REPLICAOF`, which may be a name or an IP address.
pub async fn same_address(one: &StoreAddress, other: &StoreAddress) -> bool {
    if one == other {
        return true;
    }
    if one.port() != other.port() {
        return false;
    }
    let resolve = async |address: &StoreAddress| -> Vec<std::net::IpAddr> {
        let found = tokio::net::lookup_host(address.to_string()).await;
        found.map(|found| found.map(|at| at.ip().to_canonical()).collect()).unwrap_or_default()
    };
    let one = resolve(one).await;
    let other = resolve(other).await;
    one.iter().any(|ip| other.contains(ip))
}

pub fn status(info: &Info, options: &ConnectOptions) -> Result<StoreStatus, DriverError> {
    info.status().ok_or_else(|| {
        let why = "INFO names no version, offset or replication ID; check that this is the port of a server";
        DriverError::Failed(format!("{}: {why}", options.address))
    })
}

#[cfg(test)]
pub mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    const LIMIT: Duration = Duration::from_secs(60);

    fn options(address: StoreAddress) -> ConnectOptions {
        ConnectOptions { address, credentials: None, keys: None, mark: None, limit: LIMIT, bytes_max: None }
    }

    /// Starts a mock server that replies to every command with `answer`.
    pub async fn play(answer: &str) -> ConnectOptions {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().into();
        let answer = answer.to_owned();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut commands = [0; 4096];
                while let Ok(count @ 1..) = stream.read(&mut commands).await {
                    let count = commands[..count].iter().filter(|byte| **byte == b'*').count();
                    if stream.write_all(answer.repeat(count).as_bytes()).await.is_err() {
                        break;
                    }
                }
            }
        });
        options(address)
    }

    #[tokio::test]
    async fn an_answer_that_is_too_long_ends_the_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().into();
        let store = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(b"$500000000\r\n").await.unwrap();
            let piece = vec![b'x'; 1 << 20];
            let mut sent_bytes = 0;
            while sent_bytes < 4 * ANSWER_BYTES_MAX && stream.write_all(&piece).await.is_ok() {
                sent_bytes += piece.len() as u64;
            }
            sent_bytes
        });
        let options = options(address);
        let answer =
            async { Connection::open(&options).await?.ask::<Vec<u8>>(&redis::cmd("INFO")).await }.await;
        assert!(answer.is_err());
        let sent_bytes = store.await.unwrap();
        assert!(sent_bytes < 2 * ANSWER_BYTES_MAX, "{sent_bytes} bytes were read");
    }
}
