//! A connection pool that lets periodic polls reuse connections, so that an idle sidecar opens no new ones.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use redis::{Cmd, FromRedisValue};
use segue_store::driver::ConnectOptions;
use tokio::runtime::{self, Handle};

use crate::{
    connection::{Connection, StoreError},
    info::Info,
};

/// Maximum number of idle connections across the process.
const IDLE_CONNECTIONS_MAX: usize = 32;
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);

/// The idle connections, with the most recently used last. Shared by the probes and drivers on all threads.
static IDLE: Mutex<Vec<Idle>> = Mutex::new(Vec::new());

struct Idle {
    options: ConnectOptions,
    /// The Tokio runtime that owns the connection, which stops working when that runtime shuts down.
    runtime: runtime::Id,
    connection: Connection,
    since: Instant,
}

/// Runs a command on a pooled connection. The command must not change the connection's state.
pub async fn ask<T: FromRedisValue>(options: &ConnectOptions, question: &Cmd) -> Result<T, StoreError> {
    let runtime = Handle::current().id();
    let mut kept = take(options, runtime);
    loop {
        let is_new = kept.is_none();
        let mut connection = match kept.take() {
            Some(connection) => connection,
            None => Connection::open(options).await?,
        };
        match connection.ask(question).await {
            // The server may have closed it meanwhile.
            Err(StoreError::Redis(error)) if !is_new && error.is_io_error() => {}
            Err(error) => return Err(error),
            Ok(answer) => {
                let mut idle = IDLE.lock();
                let surplus = idle.len().saturating_sub(IDLE_CONNECTIONS_MAX - 1);
                idle.drain(..surplus);
                idle.push(Idle { options: options.clone(), runtime, connection, since: Instant::now() });
                return Ok(answer);
            }
        }
    }
}

/// Returns a section of `INFO`.
pub async fn info(options: &ConnectOptions, section: &str) -> Result<Info, StoreError> {
    Ok(ask::<String>(options, redis::cmd("INFO").arg(section)).await?.into())
}

fn take(options: &ConnectOptions, runtime: runtime::Id) -> Option<Connection> {
    let mut idle = IDLE.lock();
    idle.retain(|idle| !idle.connection.is_closed() && idle.since.elapsed() < IDLE_TIME_MAX);
    let index = idle.iter().rposition(|idle| idle.runtime == runtime && is_same(&idle.options, options))?;
    Some(idle.remove(index).connection)
}

fn is_same(one: &ConnectOptions, other: &ConnectOptions) -> bool {
    let ConnectOptions { address, credentials, keys, mark, limit, bytes_max } = one;
    (address, credentials, mark, limit, bytes_max)
        == (&other.address, &other.credentials, &other.mark, &other.limit, &other.bytes_max)
        && keys.as_ref().map(Arc::as_ptr) == other.keys.as_ref().map(Arc::as_ptr)
}
