//! Connections from the sidecar to a server.

use std::{fmt::Display, future::poll_fn, io, pin::Pin, time::Duration};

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
use tokio::net::TcpStream;
use tokio_util::task::AbortOnDropHandle;

use super::{
    bounded::{AnswerLimit, Bounded},
    info::Info,
};

/// Largest answer of a server, or message of a subscription, where no smaller limit is set. The longest ones list the server's
/// clients, with some 400 bytes for each.
const ANSWER_BYTES_MAX: u64 = 64 << 20;
/// Begins the part of a server's error that repeats the arguments of an unknown command.
const REPEATED_ARGUMENTS: &str = ", with args beginning with";

#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error(transparent)]
    Dial(#[from] io::Error),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Redis(#[from] redis::RedisError),
    /// A refused login, without what the server repeats of it.
    #[error("{0}")]
    Login(String),
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
    #[error("its INFO names no version; expected Redis, Redict or Valkey")]
    Unnamed,
}

impl StoreError {
    /// Returns true if the server wants a login, and there was none.
    pub fn is_no_login(&self) -> bool {
        matches!(self, Self::Redis(error) if error.code() == Some("NOAUTH"))
    }

    /// Returns true if the login is missing, wrong or lacks a right.
    pub fn is_refused_login(&self) -> bool {
        let Self::Redis(error) = self else { return matches!(self, Self::Login(_)) };
        self.is_no_login()
            || error.kind() == redis::ErrorKind::AuthenticationFailed
            || error.code() == Some("NOPERM")
    }
}

/// A connection that closes when it is dropped, even while a command is under way.
pub struct Connection {
    inner: MultiplexedConnection,
    limit: Duration,
    answer: AnswerLimit,
    driver: AbortOnDropHandle<()>,
}

impl Connection {
    /// Connects and logs in.
    ///
    /// # Errors
    /// The server can't be reached, refuses the login (`NOAUTH`: set `password_file`), or does not answer in time.
    pub async fn open(options: &ConnectOptions) -> Result<Self, StoreError> {
        Self::open_on(options, open_stream(options).await?).await
    }

    /// Logs in on an open connection.
    ///
    /// # Errors
    /// The same as of [`Self::open`].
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

    /// Sends the commands to a server that is expected to answer later than usual, by up to `delay`.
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

    /// Returns all sections that a plain `INFO` gives.
    pub async fn info(&mut self) -> Result<Info, StoreError> {
        Ok(self.ask::<String>(&redis::cmd("INFO")).await?.into())
    }

    /// Returns the value of a setting, or `None` if the server's release does not know it.
    pub async fn setting(&mut self, name: &str) -> Result<Option<String>, StoreError> {
        let answer: Vec<String> = self.ask(redis::cmd("CONFIG").arg("GET").arg(name)).await?;
        Ok(answer.into_iter().nth(1))
    }

    /// Returns the port at which the server lets others replicate. Of a plain port and one for TLS, a setting decides.
    pub async fn replication_port(&mut self) -> Option<u16> {
        if self.announced("tls-replication").await.as_deref() == Some("yes")
            && let Some(port) = self.announced("tls-port").await
        {
            return port.parse().ok();
        }
        self.info().await.ok()?.get("tcp_port")?.parse().ok()
    }

    /// Returns the host or port that a server announces in place of its own, as far as the sidecar may ask for it.
    pub async fn announced(&mut self, name: &str) -> Option<String> {
        self.setting(name).await.ok()?.filter(|value| !value.is_empty() && value != "0")
    }
}

/// Messages of a channel. The subscription ends when this value is dropped.
pub struct Messages(PubSubStream, AnswerLimit);

impl Messages {
    /// Returns the text of the next message, `Some(None)` if it is none, or `None` once the connection has ended.
    pub async fn next(&mut self) -> Option<Option<String>> {
        self.1.renew();
        let message = poll_fn(|context| Pin::new(&mut self.0).poll_next(context)).await?;
        Some(message.get_payload().ok())
    }
}

/// Connects, logs in, and subscribes to a channel.
///
/// # Errors
/// As for [`Connection::open`], or the server's user may not subscribe.
pub async fn subscribe(options: &ConnectOptions, channel: &str) -> Result<Messages, StoreError> {
    let (mut subscription, message) = open_subscription(options).await?;
    within(options.limit, subscription.subscribe(channel)).await?;
    Ok(Messages(subscription.into_on_message(), message))
}

/// Subscribes like [`subscribe`], but so that `PUBSUB NUMSUB` does not count it.
///
/// # Errors
/// As for [`subscribe`].
pub async fn subscribe_uncounted(options: &ConnectOptions, channel: &str) -> Result<Messages, StoreError> {
    let (mut subscription, message) = open_subscription(options).await?;
    within(options.limit, subscription.psubscribe(channel)).await?;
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

/// Omits the end of an error in which a server that does not know `AUTH` repeats the password.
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

/// Begins TLS on a connection to a server if it expects that, and limits its answers.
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

/// Opens a connection before anything has been changed: each failure is a [`DriverError::NotYet`].
pub async fn connect(options: &ConnectOptions) -> Result<Connection, DriverError> {
    Connection::open(options).await.map_err(not_yet(options))
}

/// Turns the error of a server on which nothing has been changed yet into a [`DriverError::NotYet`].
pub fn not_yet<E: Display>(options: &ConnectOptions) -> impl Fn(E) -> DriverError {
    move |error| DriverError::NotYet(format!("{}: {error}", options.address))
}

/// Waits for an answer up to a time limit.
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

/// Returns a field of a line of `CLIENT LIST`.
pub fn client_field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split(' ').find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
}

/// Returns true if both addresses lead to the same server. Host names are resolved, because `INFO` repeats the master's
/// host as `REPLICAOF` gave it, which may be a name or an IP address.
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

    /// Plays a server that answers each command like this.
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
