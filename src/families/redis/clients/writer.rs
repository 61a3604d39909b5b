//! The probe's client. Each probe increments its own field of one hash in each shard, so a reply shows whether a write was lost.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use redis::{RedisResult, Value};
use segue_core::carry::PROBE_CLIENT;
use segue_redis::carry::COUNTERS_KEY;
use segue_store::{
    cause::DriverError,
    clients::{Door, Writer},
    directory::NodeDirectory,
    driver::ConnectOptions,
};
use tokio::net::UnixStream;

use crate::{
    bounded::AnswerLimit,
    cluster,
    connection::{Connection, StoreError},
    info::Info,
};

/// The client name of a probe that must reach the very server that it dials. [`PROBE_CLIENT`] begins with it.
pub const PROBE_NAME: &str = "segue-probe";
/// How long the hash outlives the last write, and so the longest gap across which a loss can be seen.
const LIFETIME: Duration = Duration::from_secs(60);
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);
/// How often a probe checks which server it is connected to, since a sidecar may carry it to another.
const IDENTIFY_PERIOD: Duration = Duration::from_secs(1);

pub struct Counter<'a> {
    directory: &'a NodeDirectory,
    field: String,
    key: String,
    connection: Option<Connection>,
    last: Option<Acknowledged>,
    lost: u64,
    /// When the server was last checked, if it had no keys then. Replicas refuse to sync with a master that has come up
    /// empty, and a key of the probe would disguise that.
    empty_at: Option<Instant>,
}

struct Acknowledged {
    count: u64,
    /// The run ID of the server that had the count at that time.
    run: String,
    at: Instant,
}

impl<'a> Counter<'a> {
    pub fn new(directory: &'a NodeDirectory, field: String) -> Self {
        Self {
            directory,
            field,
            key: COUNTERS_KEY.to_owned(),
            connection: None,
            last: None,
            lost: 0,
            empty_at: None,
        }
    }

    async fn connect(&mut self, door: &Door) -> Result<Connection, DriverError> {
        let (mut server, info) = enter(self.directory, door).await?;
        if info.is_of_cluster() {
            let key = cluster::own_key(&mut server, COUNTERS_KEY)
                .await
                .ok_or_else(|| failed("the server has no slots"))?;
            if std::mem::replace(&mut self.key, key) != self.key {
                self.last = None;
            }
        }
        self.empty_at = (info.keys() == 0).then(Instant::now);
        if info.is_master() && !info.is_set("loading") && info.keys() == 0 && self.note_count(0, &info) {
            return Err(failed("the server has come up without any keys"));
        }
        Ok(server)
    }

    /// Compares the count that a server had with the acknowledged one. Returns false if the hash may have gone for a harmless
    /// reason: it has expired, or was evicted, or an application has flushed the same server.
    fn note_count(&mut self, count: u64, server: &Info) -> bool {
        let Some(last) = &mut self.last else { return false };
        let may_be_gone = count == 0 && (last.at.elapsed() >= LIFETIME || server.is_set("evicted_keys"));
        if may_be_gone || server.get("run_id") == Some(&last.run) {
            return false;
        }
        self.lost += last.count.saturating_sub(count);
        last.count = count;
        true
    }

    async fn delete(&self, server: &mut Connection) -> Result<(), StoreError> {
        server.ask(redis::cmd("HDEL").arg(&self.key).arg(&self.field)).await
    }

    async fn increment(&mut self, server: &mut Connection) -> Result<(), DriverError> {
        if self.empty_at.is_some_and(|at| at.elapsed() >= IDENTIFY_PERIOD) {
            self.empty_at = (server.info().await.map_err(failed)?.keys() == 0).then(Instant::now);
        }
        if self.empty_at.is_some() {
            // This creates nothing, but is paused and refused like any other write.
            return self.delete(server).await.map_err(failed);
        }
        let mut write = redis::pipe();
        write.ignore_errors().cmd("MULTI");
        write.cmd("HINCRBY").arg(&self.key).arg(&self.field).arg(1);
        write.cmd("EXPIRE").arg(&self.key).arg(LIFETIME.as_secs()).cmd("EXEC");
        let at = Instant::now();
        let replies: Vec<RedisResult<Value>> = server.ask_all(&write).await.map_err(failed)?;
        let executed = replies.into_iter().collect::<RedisResult<Vec<_>>>().map_err(failed)?.pop();
        let (count, _expires): (u64, Value) =
            redis::from_redis_value(executed.unwrap_or(Value::Nil)).map_err(failed)?;
        match &mut self.last {
            Some(last) if count > last.count && last.at.elapsed() < IDENTIFY_PERIOD => last.count = count,
            _ => {
                let info = server.info().await.map_err(failed)?;
                self.note_count(count.saturating_sub(1), &info);
                self.last =
                    Some(Acknowledged { count, run: info.get("run_id").unwrap_or_default().to_owned(), at });
            }
        }
        Ok(())
    }
}

#[async_trait]
impl Writer for Counter<'_> {
    async fn write(&mut self, door: &Door) -> Result<(), DriverError> {
        // Like a client library, it reconnects at once.
        if let Some(mut server) = self.connection.take()
            && self.increment(&mut server).await.is_ok()
        {
            self.connection = Some(server);
            return Ok(());
        }
        let mut server = self.connect(door).await?;
        self.increment(&mut server).await?;
        self.connection = Some(server);
        Ok(())
    }

    fn take_lost(&mut self) -> u64 {
        std::mem::take(&mut self.lost)
    }

    async fn clean_up(&mut self) {
        if let Some(mut server) = self.connection.take() {
            let _expires_anyway = self.delete(&mut server).await;
        }
    }
}

/// Connects through a door, and returns the `INFO` of the server behind it.
pub async fn enter(directory: &NodeDirectory, door: &Door) -> Result<(Connection, Info), DriverError> {
    match door {
        Door::Master(servers) => {
            let mut first_error = None;
            for server in servers {
                match log_in(directory.connect_options(server).await, None, PROBE_NAME).await {
                    Ok((connection, info)) if info.is_master() => return Ok((connection, info)),
                    Ok(_) => {}
                    Err(error) => drop(first_error.get_or_insert_with(|| format!("{server}: {error}"))),
                }
            }
            Err(failed(first_error.as_deref().unwrap_or("no server is master")))
        }
        Door::Port { server, address, keys } => {
            let keys = keys.as_ref().map(|keys| Arc::new(keys.offering(PROBE_CLIENT)));
            let options =
                ConnectOptions { address: address.clone(), keys, ..directory.connect_options(server).await };
            log_in(options, None, PROBE_CLIENT).await.map_err(failed)
        }
        Door::Socket(path) => {
            let socket = UnixStream::connect(path).await.map_err(failed)?;
            log_in(directory.own_options().await?, Some(socket), PROBE_CLIENT).await.map_err(failed)
        }
    }
}

/// Sends the login and the name together, so that a sidecar finds the name in the first packet.
async fn log_in(
    mut options: ConnectOptions,
    socket: Option<UnixStream>,
    name: &str,
) -> Result<(Connection, Info), StoreError> {
    options.limit = ANSWER_TIME_MAX;
    let mut greeting = redis::pipe();
    if let Some(login) = options.credentials.take() {
        greeting.cmd("AUTH").arg(&login.username).arg(login.password.reveal());
    }
    greeting.ignore_errors().cmd("CLIENT").arg("SETNAME").arg(name);
    let mut server = match socket {
        Some(socket) => Connection::open_on(&options, (Box::new(socket), AnswerLimit::new(u64::MAX))).await?,
        None => Connection::open(&options).await?,
    };
    server.ask_all::<Vec<RedisResult<Value>>>(&greeting).await?;
    let info = server.info().await?;
    Ok((server, info))
}

fn failed(why: impl ToString) -> DriverError {
    DriverError::NotYet(why.to_string())
}
