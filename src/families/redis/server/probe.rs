//! Identifies Redis-compatible servers through `INFO server`, and detects the protocol capabilities and renamed commands that
//! depend on their configuration.

use std::{
    collections::HashMap,
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use redis::{FromRedisValue, RedisError, RedisResult, Value, from_redis_value};
use segue_base::{net::transparent, tls::AuthClients};
use segue_config::StoreAddress;
use segue_core::{Capabilities, Capability, Content, Fact, Held, Reply, Untold};
use segue_store::{
    carried::SwitchoverNotices,
    dataset::Dataset,
    directory::NodeDirectory,
    driver::{ConnectOptions, DriverError, Probe, ServerVersion, StoreDescription},
    master_choice::{Claim, Role, Ruling},
    origin::Origin,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{describe::describe, origin, write_refusal};
use crate::{
    connection::{
        Connection, StoreError, client_field, not_yet, pool, prepare_stream,
        reply::{Rejection, ReplyKind},
        within,
    },
    info::Info,
    sentinels,
    switchover::links,
};

/// A probe that queries Redis-compatible servers for their version and capabilities. Holds the capabilities to query.
pub struct RedisProbe(pub Vec<&'static Capability>);

/// Maximum memory usage of a value that is fetched with `DUMP`. Dumping a larger one could stall the server's clients.
const VALUE_BYTES_MAX: u64 = 1 << 20;

/// The highest number of databases that a server can have.
const COUNTED_MAX: u64 = 1 << 31;

/// Size limit for the replies that identify a server. Real ones are a few KiB, mostly module information.
const IDENTITY_BYTES_MAX: u64 = 256 << 10;

/// Number of bytes to read from a server's first reply to determine whether it accepts remote clients.
const FIRST_LINE_BYTES_MAX: usize = 64;

/// An obscure loopback address that nothing binds explicitly. A server that responds there must be listening on all interfaces.
const UNUSED_LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 83, 101, 103));

#[async_trait]
impl Probe for RedisProbe {
    async fn identify(&self, options: &ConnectOptions) -> Result<(ServerVersion, Capabilities), DriverError> {
        let options = &ConnectOptions { bytes_max: Some(IDENTITY_BYTES_MAX), ..options.clone() };
        let ConnectOptions { address, limit, .. } = options;
        let mut questions: Vec<&[&str]> = Vec::new();
        for question in self.0.iter().flat_map(|capability| capability.questions) {
            if !questions.contains(question) {
                questions.push(question);
            }
        }
        let mut asked = redis::pipe();
        // Only the first answer is required. A server may forbid or rename the other commands.
        asked.ignore_errors().cmd("INFO").arg("server");
        questions.iter().filter_map(|question| question.split_first()).for_each(|(name, arguments)| {
            asked.cmd(name).arg(arguments);
        });
        let identified = async {
            let mut connection = Connection::open(options).await?;
            let answers: Vec<RedisResult<Value>> = connection.ask_all(&asked).await?;
            let mut answers = answers.into_iter();
            let info: String = next(&mut answers)?;
            let version = Info::from(info).version().ok_or(StoreError::Unnamed)?;
            let replies: HashMap<_, _> =
                questions.into_iter().zip(answers.map(|answer| reply(answer.ok()?))).collect();
            let mut capabilities = Capabilities::default();
            for Capability { name, questions, read, untold, .. } in &self.0 {
                let told: Vec<_> =
                    questions.iter().map(|question| replies.get(question).cloned().flatten()).collect();
                let mut fact = read(&told);
                if let (None, Some(untold)) = (&fact, untold) {
                    fact = match untold {
                        Untold::Counted { by, otherwise } => {
                            let count = count(&mut connection, by).await.map(Fact::Number);
                            count.or_else(|| otherwise(&capabilities))
                        }
                        Untold::Asked { question, read } => {
                            ask(&mut connection, question).await.and_then(|answer| read(&answer))
                        }
                    };
                }
                capabilities = capabilities.with(name, fact);
            }
            Ok::<_, StoreError>((version, capabilities))
        };
        within(*limit, identified).await.map_err(|error| {
            let kind = if error.is_refused_login() { DriverError::NoLogin } else { DriverError::NotYet };
            kind(format!("{address} did not answer INFO: {error}"))
        })
    }

    async fn command_names(
        &self,
        options: &ConnectOptions,
        names: &[Bytes],
    ) -> Result<Vec<Option<String>>, DriverError> {
        let ConnectOptions { address, limit, .. } = options;
        let mut ask = redis::cmd("COMMAND");
        ask.arg("INFO");
        for name in names {
            ask.arg(&name[..]);
        }
        let answer = async { Connection::open(options).await?.ask::<Vec<Value>>(&ask).await };
        match tokio::time::timeout(*limit, answer).await {
            Ok(Ok(commands)) => Ok(commands.iter().map(original_name).collect()),
            Ok(Err(error)) => {
                let remedy =
                    if is_answer(&error) { ", which the sidecar's user needs there (+command)" } else { "" };
                Err(DriverError::Failed(format!("{address} did not answer COMMAND INFO{remedy}: {error}")))
            }
            Err(_) => {
                Err(DriverError::NotYet(format!("{address} did not answer COMMAND INFO within {limit:?}")))
            }
        }
    }

    async fn script_refusal(&self, options: &ConnectOptions) -> Result<Option<String>, DriverError> {
        let asked = async { write_refusal::of_scripts(&mut Connection::open(options).await?).await };
        within(options.limit, asked).await.map_err(not_yet(options))
    }

    async fn trusts_its_host(&self, options: &ConnectOptions) -> Result<bool, DriverError> {
        // A server with a password refuses these questions.
        let options = ConnectOptions { credentials: None, ..options.clone() };
        match within(options.limit, ask_protection(&options)).await {
            Ok(Some(is_protected)) => Ok(is_protected),
            Ok(None) => Err(not_yet(&options)("it has no protected-mode")),
            // It wants a password from everyone.
            Err(error) if error.is_no_login() => Ok(false),
            Err(error) => Err(not_yet(&options)(error)),
        }
    }

    async fn accepts_other_hosts(
        &self,
        options: &ConnectOptions,
        from: IpAddr,
        is_direct: bool,
    ) -> Result<bool, DriverError> {
        within(options.limit, try_as_other_host(options, from, is_direct)).await.map_err(not_yet(options))
    }

    async fn describe(&self, options: &ConnectOptions) -> Result<StoreDescription, DriverError> {
        describe(options).await.map_err(|error| match error {
            error if error.is_no_login() => DriverError::NoLogin(format!("{}: {error}", options.address)),
            error if error.is_refused_login() => DriverError::Failed(format!("{}: {error}", options.address)),
            error => not_yet(options)(error),
        })
    }

    async fn monitored(&self, options: &ConnectOptions) -> Vec<StoreAddress> {
        let Ok(info) = async { Connection::open(options).await?.info().await }.await else {
            return Vec::new();
        };
        let address = |number| {
            let (host, port) = info
                .get(&format!("master{number}"))?
                .split(',')
                .find_map(|field| field.strip_prefix("address="))?
                .rsplit_once(':')?;
            StoreAddress::from_parts(host, port)
        };
        (0..info.number("sentinel_masters")).map_while(address).collect()
    }

    async fn auth_clients(&self, options: &ConnectOptions) -> AuthClients {
        auth_clients(options).await.unwrap_or_default()
    }

    async fn is_master(&self, options: &ConnectOptions) -> Result<bool, DriverError> {
        Ok(replication(options).await?.is_master())
    }

    async fn role(&self, options: &ConnectOptions) -> Role {
        match within(options.limit, pool::info(options, "replication")).await {
            Ok(info) if info.is_master() => Role::Master(Claim {
                history: info.replication_id().unwrap_or_default().to_owned(),
                replicas: info.replicas().len(),
            }),
            Ok(_) => Role::Replica,
            Err(error) if error.is_refused_login() => Role::Hidden,
            Err(_) => Role::Unknown,
        }
    }

    async fn watch_managers(&self, directory: &NodeDirectory, record: &(dyn Fn(Option<Ruling>) + Sync)) {
        sentinels::rulings::watch(directory, record).await;
    }

    async fn origin(&self, options: &ConnectOptions) -> Origin {
        origin::query(options).await
    }

    fn switchover_notices(&self) -> Option<&dyn SwitchoverNotices> {
        Some(&links::Notices)
    }

    async fn run_id(&self, options: &ConnectOptions) -> Option<String> {
        // A pooled connection stays logged in after a change of password, which would hide that change.
        if let Some(login) = &options.credentials {
            pool::ask::<()>(options, redis::cmd("AUTH").arg(&login.username).arg(login.password.reveal()))
                .await
                .ok()?;
        }
        pool::info(options, "server").await.ok()?.get("run_id").map(str::to_owned)
    }

    async fn replication_id(&self, options: &ConnectOptions) -> Result<String, DriverError> {
        let replication = replication(options).await?;
        let id = replication.replication_id().map(str::to_owned);
        id.ok_or_else(|| DriverError::Failed(format!("{}: INFO names no replication ID", options.address)))
    }

    async fn dataset(&self, options: &ConnectOptions) -> Option<Dataset> {
        within(options.limit, pool::info(options, "default")).await.ok()?.dataset()
    }

    async fn is_in_use(&self, address: &StoreAddress) -> bool {
        segue_base::net::dial(&address.to_string(), PORT_TIME_MAX).await.is_ok()
    }

    async fn content(&self, options: &ConnectOptions, content: &Content) -> Result<Held, DriverError> {
        within(options.limit, ask_content(options, content)).await.map_err(not_yet(options))
    }
}

/// Connect timeout for checking whether a port is in use. A timeout counts as free, because a firewall may drop the connection
/// attempt.
const PORT_TIME_MAX: Duration = Duration::from_secs(1);

pub async fn auth_clients(options: &ConnectOptions) -> Option<AuthClients> {
    options.keys.as_ref()?;
    AuthClients::named(&Connection::open(options).await.ok()?.setting("tls-auth-clients").await.ok()??)
}

async fn replication(options: &ConnectOptions) -> Result<Info, DriverError> {
    within(options.limit, pool::info(options, "replication")).await.map_err(not_yet(options))
}

/// Checks whether a server holds the given content. Values of up to [`VALUE_BYTES_MAX`] are returned as well.
async fn ask_content(options: &ConnectOptions, content: &Content) -> Result<Held, StoreError> {
    let mut connection = Connection::open(options).await?;
    if let Content::Key { db, .. } | Content::Database(db) = content
        && *db > 0
    {
        connection.ask::<()>(redis::cmd("SELECT").arg(*db)).await?;
    }
    let has_any = |any: bool| if any { Held::Yes(Bytes::new()) } else { Held::No };
    match content {
        Content::Database(_) => Ok(has_any(connection.ask::<u64>(&redis::cmd("DBSIZE")).await? > 0)),
        Content::Functions => {
            let libraries: Vec<Value> = connection.ask(redis::cmd("FUNCTION").arg("LIST")).await?;
            Ok(has_any(!libraries.is_empty()))
        }
        Content::Key { key, .. } => {
            let (name, ttl_ms): (String, i64) =
                connection.ask_all(redis::pipe().cmd("TYPE").arg(&key[..]).cmd("PTTL").arg(&key[..])).await?;
            let size: Option<u64> = if crate::compare::is_measurable(&name, ttl_ms) {
                connection.ask(redis::cmd("MEMORY").arg("USAGE").arg(&key[..])).await?
            } else {
                Some(u64::MAX)
            };
            if size.is_some_and(|size| size > VALUE_BYTES_MAX) {
                // Of some types, a replica can hold no value at all.
                return Ok(if name == "none" { Held::No } else { Held::Large(name) });
            }
            let value: Option<Vec<u8>> = connection.ask(redis::cmd("DUMP").arg(&key[..])).await?;
            Ok(value.map_or(Held::No, |value| Held::Yes(value.into())))
        }
    }
}

/// Tests whether the server accepts remote clients, by connecting with the source address `from`. Protected mode rejects such a
/// connection before any command runs, regardless of ACLs.
async fn try_as_other_host(
    options: &ConnectOptions,
    from: IpAddr,
    is_direct: bool,
) -> Result<bool, StoreError> {
    let dial = |address: StoreAddress| async move {
        transparent::dial_as_other_host(&address.to_string(), from, options.mark, options.limit).await
    };
    let tcp = dial(options.address.clone()).await?;
    let is_on_loopback = tcp.peer_addr()?.ip().is_loopback();
    if !is_accepted(options, tcp).await? {
        return Ok(false);
    }
    let tcp = dial(options.address.clone()).await?;
    let own_address = tcp.local_addr()?.to_string();
    let mut connection = Connection::open_on(options, prepare_stream(options, tcp).await?).await?;
    if !is_direct {
        let clients: String = connection.ask(redis::cmd("CLIENT").arg("LIST")).await?;
        if !clients.lines().any(|client| client_field(client, "addr") == Some(&own_address)) {
            return Err(io::Error::other("the server sees another address than this host's").into());
        }
    }
    if is_on_loopback {
        let server: String = connection.ask(redis::cmd("INFO").arg("server")).await?;
        let everywhere = SocketAddr::new(UNUSED_LOOPBACK, options.address.port());
        if binds_before_protecting(&Info::from(server)) && dial(everywhere.into()).await.is_err() {
            return Err(io::Error::other("only its bind may keep other hosts out").into());
        }
    }
    Ok(true)
}

/// Sends `PING`, and returns false if the server rejects the connection with `-DENIED`.
async fn is_accepted(options: &ConnectOptions, tcp: TcpStream) -> Result<bool, StoreError> {
    let (mut stream, _) = prepare_stream(options, tcp).await?;
    stream.write_all(b"PING\r\n").await?;
    let mut answer = Vec::new();
    while !answer.contains(&b'\n') && answer.len() < FIRST_LINE_BYTES_MAX {
        if stream.read_buf(&mut answer).await? == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
    }
    if answer.starts_with(b"-ERR max number of clients") {
        return Err(io::Error::other("it has its largest number of clients").into());
    }
    Ok(!answer.starts_with(b"-DENIED"))
}

/// Returns whether a server without a password rejects remote clients, or `None` if it doesn't report `protected-mode`. Before
/// Redis 7.0, `protected-mode` has no effect if `bind` lists explicit addresses.
async fn ask_protection(options: &ConnectOptions) -> Result<Option<bool>, StoreError> {
    let mut connection = Connection::open(options).await?;
    let config = crate::server::effective::config_command(&mut connection).await?;
    let mut setting = async |name: &str| {
        let ask = redis::Cmd::new().arg(&config).arg(&["GET", name]).take();
        let settings = connection.ask::<HashMap<String, String>>(&ask).await?;
        Ok::<_, StoreError>(settings.get(name).cloned().unwrap_or_default())
    };
    let mode = setting("protected-mode").await?;
    let bind = setting("bind").await?;
    match &*mode {
        "no" => Ok(Some(false)),
        "yes" => {
            let server: String = connection.ask(redis::cmd("INFO").arg("server")).await?;
            Ok(Some(!(binds_remotely(&bind) && binds_before_protecting(&Info::from(server)))))
        }
        _ => Ok(None),
    }
}

/// Returns whether a `bind` value lists any address other than loopback.
pub fn binds_remotely(bind: &str) -> bool {
    let is_loopback = |address: &str| {
        address.eq_ignore_ascii_case("localhost")
            || address.parse().is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback())
    };
    bind.split_whitespace().any(|address| !is_loopback(address.trim_start_matches('-')))
}

fn binds_before_protecting(server: &Info) -> bool {
    server.version().is_some_and(|ServerVersion { store, version, .. }| {
        let major = version.split('.').next().and_then(|major| major.parse::<u32>().ok());
        store == "redis" && major < Some(7)
    })
}

/// Runs a single command, returning `None` if it fails.
async fn ask(connection: &mut Connection, question: &[&str]) -> Option<Reply> {
    let (name, arguments) = question.split_first()?;
    reply(connection.ask(redis::cmd(name).arg(arguments)).await.ok()?)
}

/// Determines a count that the server doesn't report, such as its number of databases, by binary search for the first index that
/// `command` rejects. Returns `None` if the command is unavailable.
async fn count(connection: &mut Connection, command: &str) -> Option<u64> {
    if !accepts(connection, command, 0).await? {
        return None;
    }
    let mut last = 0;
    let mut beyond = 1;
    while beyond < COUNTED_MAX && accepts(connection, command, beyond).await? {
        (last, beyond) = (beyond, beyond * 2);
    }
    while last + 1 < beyond {
        let middle = last.midpoint(beyond);
        if accepts(connection, command, middle).await? { last = middle } else { beyond = middle }
    }
    Some(beyond)
}

async fn accepts(connection: &mut Connection, command: &str, number: u64) -> Option<bool> {
    match connection.ask::<()>(redis::cmd(command).arg(number)).await {
        Ok(()) => Some(true),
        Err(error) => match error.reply()? {
            ReplyKind::Rejected(Rejection::UnknownCommand) => None,
            ReplyKind::Rejected(_) => Some(false),
            _ => None,
        },
    }
}

/// Converts a `redis` value into the `Reply` type that capability parsers take.
fn reply(answer: Value) -> Option<Reply> {
    /// Converts an array. Unsupported elements become empty lists, so that the others keep their positions.
    fn list(parts: impl IntoIterator<Item = Value>) -> Reply {
        Reply::List(parts.into_iter().map(|part| reply(part).unwrap_or(Reply::List(Vec::new()))).collect())
    }
    match answer {
        Value::Int(number) => number.try_into().ok().map(Reply::Number),
        Value::Array(parts) => Some(list(parts)),
        Value::Map(pairs) => Some(list(pairs.into_iter().flat_map(|(name, value)| [name, value]))),
        Value::Nil => Some(list([])),
        text => from_redis_value(text).ok().map(Reply::Text),
    }
}

/// Takes the next reply of a pipeline and converts it to `T`. A missing reply is treated as nil.
pub fn next<T: FromRedisValue>(answers: &mut impl Iterator<Item = RedisResult<Value>>) -> RedisResult<T> {
    let answer = answers.next().unwrap_or(Ok(Value::Nil))?;
    from_redis_value(answer).map_err(RedisError::from)
}

/// Extracts a command's original name from its `COMMAND INFO` entry. Returns `None` for an unknown command, whose entry is nil.
fn original_name(command: &Value) -> Option<String> {
    let Value::Array(fields) = command else { return None };
    String::from_redis_value_ref(fields.first()?).ok()
}

/// Returns whether `error` is an error reply from the server, as opposed to a connection failure.
fn is_answer(error: &StoreError) -> bool {
    matches!(error, StoreError::Redis(error) if error.code().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::tests::play;

    #[test]
    fn every_spelling_of_loopback_keeps_a_server_closed() {
        for bind in ["", "127.0.0.1 -::1", "127.0.0.2", "localhost", "0:0:0:0:0:0:0:1", "::ffff:127.0.0.1"] {
            assert!(!binds_remotely(bind), "{bind}");
        }
        for bind in ["*", "0.0.0.0", "127.0.0.1 10.0.0.1", "127.example.org", "-::*"] {
            assert!(binds_remotely(bind), "{bind}");
        }
    }

    #[tokio::test]
    async fn only_a_demand_for_a_password_shows_that_a_store_does_not_trust_its_host() {
        for (answer, expected) in [
            ("-NOAUTH Authentication required.\r\n", Some(false)),
            ("*2\r\n$14\r\nprotected-mode\r\n$2\r\nno\r\n", Some(false)),
            ("-BUSY Redis is busy running a script.\r\n", None),
            ("-ERR unknown command 'CONFIG'\r\n", None),
            ("-NOPERM this user has no permissions to run the 'config|get' command\r\n", None),
            ("*0\r\n", None),
        ] {
            assert_eq!(
                RedisProbe(Vec::new()).trusts_its_host(&play(answer).await).await.ok(),
                expected,
                "{answer}"
            );
        }
    }
}
