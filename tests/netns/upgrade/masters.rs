//! A monitor that checks that two servers never accept writes at the same time.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use redis::Connection;
use segue_lab::{cluster::Site, netns::Host, tier};

use crate::lab::STORE_PORT;

const LOOK_PERIOD: Duration = Duration::from_millis(5);
const ANSWER_TIME_MAX: Duration = Duration::from_millis(500);

/// A thread that polls all servers for their roles. It stops on drop.
pub struct Watch {
    stop: Arc<AtomicBool>,
    checks: Arc<AtomicU64>,
    thread: Option<JoinHandle<Vec<String>>>,
}

impl Watch {
    /// Starts the monitor. It connects from each server's own host, so it is unaffected by network partitions.
    pub fn start<'a>(sites: impl Iterator<Item = &'a Arc<Site>>) -> Self {
        let (stop, checks) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let mut stores: Vec<Watched> = sites.map(|site| Watched::new(&site.host, STORE_PORT)).collect();
        let thread = thread::spawn({
            let (stop, checks) = (stop.clone(), checks.clone());
            move || {
                let mut found = Vec::new();
                while !stop.load(Relaxed) {
                    found.extend(find_two_masters(&mut stores));
                    checks.fetch_add(1, Relaxed);
                    thread::sleep(LOOK_PERIOD * tier::slowdown());
                }
                found
            }
        });
        Self { stop, checks, thread: Some(thread) }
    }

    pub fn assert_never_two_masters(mut self) -> Result<()> {
        let found = self.end().map_err(|_| anyhow!("the thread that watches the masters panicked"))?;
        ensure!(self.checks.load(Relaxed) > 0, "the watch never asked the servers");
        ensure!(found.is_empty(), "two servers accepted writes at the same time: {found:?}");
        Ok(())
    }

    fn end(&mut self) -> thread::Result<Vec<String>> {
        self.stop.store(true, Relaxed);
        self.thread.take().map_or(Ok(Vec::new()), JoinHandle::join)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let _what_was_found = self.end();
    }
}

/// A server or Sentinel that is polled from its own host.
pub struct Watched {
    host: Host,
    port: u16,
    connection: Option<Connection>,
}

impl Watched {
    pub fn new(host: &Host, port: u16) -> Self {
        Self { host: host.clone(), port, connection: None }
    }

    pub fn address(&self) -> SocketAddr {
        self.host.address(self.port)
    }

    pub fn ask<T: redis::FromRedisValue>(&mut self, command: &redis::Cmd) -> Result<T> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.connect()?,
        };
        let answer = command.query(&mut connection);
        // A connection that still owes an answer can't be used again.
        if answer.as_ref().err().is_none_or(|error: &redis::RedisError| error.code().is_some()) {
            self.connection = Some(connection);
        }
        Ok(answer?)
    }

    pub fn connect(&self) -> Result<Connection> {
        let connection = self.host.enter(|| {
            let client = redis::Client::open(format!("redis://127.0.0.1:{}/", self.port))?;
            Ok(client.get_connection_with_timeout(ANSWER_TIME_MAX)?)
        })?;
        connection.set_read_timeout(Some(ANSWER_TIME_MAX))?;
        Ok(connection)
    }

    pub fn is_master(&mut self) -> bool {
        let role: Result<Vec<redis::Value>> = self.ask(&redis::cmd("ROLE"));
        let role = role.and_then(|role| role.into_iter().next().context("no role"));
        role.is_ok_and(|role| redis::from_redis_value::<String>(role).is_ok_and(|role| role == "master"))
    }

    fn takes_writes(&mut self) -> bool {
        self.ask::<String>(redis::cmd("SET").arg("watched").arg("by the lab")).is_ok()
    }
}

/// Describes a pair of simultaneous masters, if one accepts a write both before and after the other does.
fn find_two_masters(stores: &mut [Watched]) -> Option<String> {
    let masters: Vec<usize> =
        stores.iter_mut().enumerate().filter_map(|(at, store)| store.is_master().then_some(at)).collect();
    let [one, other] = masters.get(..2)?.try_into().ok()?;
    let both = [one, other, one].into_iter().all(|at| stores.get_mut(at).is_some_and(Watched::takes_writes));
    let name = |at: usize| stores.get(at).map(|store| store.host.ipv4()).unwrap_or_default();
    both.then(|| format!("{} and {}", name(one), name(other)))
}
