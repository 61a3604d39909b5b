//! Renews a pause of all clients only after the commands that have waited for it to expire.
//!
//! A server before 6.2 runs those in the order of a list that it keeps rotating, so a queued renewal could overtake a hook's
//! `SHUTDOWN` any number of times. A client that is unblocked meanwhile runs last, but still before any reply is sent. Two
//! connections therefore take turns: each unblocks the other, and then blocks with its own renewal queued.

use std::{io, pin::pin, time::Duration};

use futures_util::{
    FutureExt,
    future::{BoxFuture, Either, select, try_join},
};
use redis::{Cmd, Pipeline, Value};
use segue_store::driver::ConnectOptions;
use tokio::time::{sleep, timeout};

use crate::{
    connection::{Connection, StoreError},
    info::Info,
};

/// A stream that doesn't exist.
const SILENT_STREAM: &str = "__segue__:pause";
/// How long the connections may take to get ready.
const SETUP_TIME_MAX: Duration = Duration::from_secs(5);
const UNBLOCK_PERIOD: Duration = Duration::from_millis(1);

/// Dropping it discards the renewal that is queued.
pub(super) struct Tandem {
    commands: Commands,
    idle: Client,
    blocked: QueuedRenewal,
}

struct Commands {
    /// The name of `CLIENT`.
    client: String,
    renewal: Pipeline,
}

struct Client {
    connection: Connection,
    /// The ID of the other connection.
    other_id: u64,
}

type QueuedRenewal = BoxFuture<'static, Result<(Client, Renewal), StoreError>>;
/// The server's state when a pause has begun, or why the save before that has failed.
type Renewal = Result<Info, StoreError>;

impl Tandem {
    /// Needs a server that isn't paused yet. Returns `None` if it doesn't allow these connections or their commands.
    pub(super) async fn open(options: &ConnectOptions, client: &str, renewal: Pipeline) -> Option<Self> {
        let commands = Commands { client: client.to_owned(), renewal };
        timeout(SETUP_TIME_MAX, Self::set_up(options, commands)).await.ok()?.ok()
    }

    async fn set_up(options: &ConnectOptions, commands: Commands) -> Result<Self, StoreError> {
        let (mut first, first_id) = commands.connect(options).await?;
        let (mut second, second_id) = commands.connect(options).await?;
        // If either command were refused later, the pause would begin too early, or not be renewed.
        try_join(first.ask::<Value>(&blocking_command()), commands.unblock(&mut second, first_id)).await?;

        // Once the first of two blocks has been lifted, the second is known to be in effect.
        let first = Client { connection: first, other_id: second_id };
        let mut blocked = commands.queue(first, blocking_command());
        match select(&mut blocked, pin!(commands.unblock(&mut second, first_id))).await {
            Either::Left(_) => return Err(io::Error::from(io::ErrorKind::ConnectionAborted).into()),
            Either::Right((unblocked, _)) => unblocked?,
        }
        let idle = Client { connection: second, other_id: first_id };
        Ok(Self { commands, idle, blocked })
    }

    /// Returns when the previous pause, if any, has expired and the next has begun.
    pub(super) async fn renew(self) -> Result<(Self, Renewal), StoreError> {
        let Self { commands, idle, blocked } = self;
        let unblock = commands.unblocking_command(idle.other_id);
        // The new renewal ends first only if its connection fails.
        let (renewed, blocked) = select(blocked, commands.queue(idle, unblock)).await.into_inner();
        let (idle, renewal) = renewed?;
        Ok((Self { commands, idle, blocked }, renewal))
    }
}

impl Commands {
    async fn connect(&self, options: &ConnectOptions) -> Result<(Connection, u64), StoreError> {
        let mut connection = Connection::open(options).await?;
        let id = connection.ask(redis::cmd(&self.client).arg("ID")).await?;
        Ok((connection, id))
    }

    fn unblocking_command(&self, id: u64) -> Cmd {
        redis::cmd(&self.client).arg("UNBLOCK").arg(id).take()
    }

    /// Waits until the client `id` is blocked, and unblocks it.
    async fn unblock(&self, connection: &mut Connection, id: u64) -> Result<(), StoreError> {
        while !connection.ask::<bool>(&self.unblocking_command(id)).await? {
            sleep(UNBLOCK_PERIOD).await;
        }
        Ok(())
    }

    /// Has `client` run `first`, block, and renew the pause once it is unblocked.
    fn queue(&self, mut client: Client, first: Cmd) -> QueuedRenewal {
        let mut commands = redis::pipe();
        let before = [first, blocking_command(), redis::cmd("MULTI")];
        for command in before.into_iter().chain(self.renewal.cmd_iter().cloned()) {
            commands.add_command(command).ignore();
        }
        commands.cmd("INFO").ignore().cmd("EXEC").ignore_errors();
        async move {
            let answer = client.connection.ask_all_within(&commands, Duration::MAX).await;
            let (replies,): (Vec<Value>,) = answer.map_err(StoreError::first_reply)?;
            Ok((client, last_info(replies)))
        }
        .boxed()
    }
}

/// Returns the reply to the `INFO` that ends a transaction, unless an earlier command has failed.
fn last_info(replies: Vec<Value>) -> Renewal {
    let mut last = Value::Nil;
    for reply in replies {
        last = reply.extract_error()?;
    }
    let info: String = redis::from_redis_value(last).map_err(redis::RedisError::from)?;
    Ok(info.into())
}

/// Blocks until the client is unblocked. `WAIT` would do that too, but adds to the replication stream after the save.
fn blocking_command() -> Cmd {
    redis::cmd("XREAD").arg(&["BLOCK", "0", "STREAMS", SILENT_STREAM, "$"]).take()
}
