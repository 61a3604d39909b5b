//! The probe's client. Its write sets a key only if that exists, which it never does, so a server pauses or refuses it like any
//! other, and changes nothing. One probe of each shard also keeps a [`Counter`].

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use redis::{RedisResult, Value};
use segue_core::carry::PROBE_CLIENT;
use segue_redis::carry::COUNTERS_KEY;
use segue_store::{
    cause::DriverError,
    clients::{Endpoint, Writer},
    directory::NodeDirectory,
    driver::ConnectOptions,
};
use tokio::net::UnixStream;

use super::counter::Counter;
use crate::{
    cluster,
    connection::{Connection, StoreError, bounded::AnswerLimit},
    info::Info,
};

/// The client name of a probe that must reach the very server that it dials. [`PROBE_CLIENT`] begins with it.
pub const PROBE_NAME: &str = "segue-probe";
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

pub struct Probe<'a> {
    directory: &'a NodeDirectory,
    /// The counter's key, which in a cluster has the hash tag of one of the server's slots.
    key: String,
    connection: Option<Connection>,
    counter: Option<Counter>,
}

impl<'a> Probe<'a> {
    pub fn new(directory: &'a NodeDirectory, detects_losses: bool) -> Self {
        Self {
            directory,
            key: COUNTERS_KEY.to_owned(),
            connection: None,
            counter: detects_losses.then(Counter::default),
        }
    }

    async fn connect(&mut self, endpoint: &Endpoint) -> Result<Connection, DriverError> {
        let (mut server, info) = enter(self.directory, endpoint).await?;
        if info.is_of_cluster() {
            let key = cluster::own_key(&mut server, COUNTERS_KEY)
                .await
                .ok_or_else(|| failed("the server has no slots"))?;
            if std::mem::replace(&mut self.key, key) != self.key {
                self.counter.iter_mut().for_each(Counter::forget);
            }
        }
        if let Some(counter) = &mut self.counter {
            counter.compare(&mut server, &info, &self.key).await?;
        }
        Ok(server)
    }

    async fn write_to(&mut self, server: &mut Connection) -> Result<(), StoreError> {
        if let Some(counter) = &mut self.counter
            && counter.may_change(server).await?
        {
            return counter.increment(server, &self.key).await;
        }
        server.ask(redis::cmd("SET").arg(format!("{}:none", self.key)).arg(0).arg("XX")).await
    }
}

#[async_trait]
impl Writer for Probe<'_> {
    async fn write(&mut self, endpoint: &Endpoint) -> Result<(), DriverError> {
        // Like a client library, it reconnects at once.
        if let Some(mut server) = self.connection.take()
            && self.write_to(&mut server).await.is_ok()
        {
            self.connection = Some(server);
            return Ok(());
        }
        let mut server = self.connect(endpoint).await?;
        self.write_to(&mut server).await.map_err(failed)?;
        self.connection = Some(server);
        Ok(())
    }

    fn take_lost(&mut self) -> u64 {
        self.counter.as_mut().map_or(0, Counter::take_lost)
    }

    async fn clean_up(&mut self) {
        if let (Some(mut server), Some(_)) = (self.connection.take(), &self.counter) {
            let _expires_anyway = server.ask::<()>(redis::cmd("EXPIRE").arg(&self.key).arg(0)).await;
        }
    }
}

/// Connects through an endpoint, and returns the `INFO` of the server behind it.
pub async fn enter(
    directory: &NodeDirectory,
    endpoint: &Endpoint,
) -> Result<(Connection, Info), DriverError> {
    match endpoint {
        Endpoint::Master(servers) => {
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
        Endpoint::Port { server, address, keys } => {
            let keys = keys.as_ref().map(|keys| Arc::new(keys.offering(PROBE_CLIENT)));
            let options =
                ConnectOptions { address: address.clone(), keys, ..directory.connect_options(server).await };
            log_in(options, None, PROBE_CLIENT).await.map_err(failed)
        }
        Endpoint::Socket(path) => {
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

pub(super) fn failed(why: impl ToString) -> DriverError {
    DriverError::NotYet(why.to_string())
}
