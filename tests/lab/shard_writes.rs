//! Redis Cluster clients that write continuously, one for each of three shards that split the slots evenly.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use redis::Connection;

use crate::tier;

/// Interval between a client's writes.
const WRITE_PERIOD: Duration = Duration::from_millis(4);
const RETRY_PERIOD: Duration = Duration::from_millis(10);
const CONNECT_TIME_MAX: Duration = Duration::from_millis(500);
const REPLY_TIME_MAX: Duration = Duration::from_secs(3);
const CONFIRM_MS_MAX: u32 = 500;
/// Number of writes that are read back with one command.
const CHECKS_PER_PAGE: usize = 500;
/// Hash tags that map to the first, second and last third of the slot range.
pub const TAGS: [&str; 3] = ["b", "c", "a"];

#[derive(Debug)]
pub struct Writers {
    stores: Vec<SocketAddr>,
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Written>>,
}

#[derive(Debug, Default)]
struct Shared {
    /// Whether a write only counts as acknowledged once a replica has also confirmed it.
    needs_replica: bool,
    period: Duration,
    stop: AtomicBool,
    acknowledged: AtomicU64,
    longest_pause_us: AtomicU64,
}

/// The writes of clients that have stopped.
#[derive(Debug)]
pub struct History {
    stores: Vec<SocketAddr>,
    clients: Vec<Written>,
}

/// The record of one client's writes.
#[derive(Debug)]
struct Written {
    tag: &'static str,
    /// Sequence numbers of the acknowledged writes.
    acknowledged: Vec<u64>,
    longest_pause: Duration,
}

impl Writers {
    /// Starts the clients, which discover the masters among the given servers. They connect from the caller's network namespace.
    #[must_use]
    pub fn start(stores: Vec<SocketAddr>) -> Self {
        Self::start_with(stores, Shared { period: WRITE_PERIOD * tier::slowdown(), ..Shared::default() })
    }

    /// Like [`Self::start`], but in every tier fast enough to measure a pause.
    #[must_use]
    pub fn start_at_full_rate(stores: Vec<SocketAddr>) -> Self {
        Self::start_every(stores, WRITE_PERIOD)
    }

    /// Like [`Self::start`], with the same interval between a client's writes in every tier.
    #[must_use]
    pub fn start_every(stores: Vec<SocketAddr>, period: Duration) -> Self {
        Self::start_with(stores, Shared { period, ..Shared::default() })
    }

    /// Starts clients that only count a write once a replica has confirmed it. Such writes survive the failure of a master.
    #[must_use]
    pub fn start_confirmed(stores: Vec<SocketAddr>) -> Self {
        Self::start_with(
            stores,
            Shared { needs_replica: true, period: WRITE_PERIOD * tier::slowdown(), ..Shared::default() },
        )
    }

    fn start_with(stores: Vec<SocketAddr>, shared: Shared) -> Self {
        let shared = Arc::new(shared);
        let writer = |tag| {
            let (stores, shared) = (stores.clone(), shared.clone());
            thread::spawn(move || write(tag, &stores, &shared))
        };
        let threads = TAGS.into_iter().map(writer).collect();
        Self { stores, shared, threads }
    }

    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Relaxed)
    }

    /// Returns the longest pause that any client has seen so far.
    #[must_use]
    pub fn longest_pause(&self) -> Duration {
        Duration::from_micros(self.shared.longest_pause_us.load(Relaxed))
    }

    /// Stops the clients without checking their writes. Returns the longest pause that any client saw.
    #[must_use]
    pub fn stop(self) -> Duration {
        self.shared.stop.store(true, Relaxed);
        self.longest_pause()
    }

    /// Stops the clients and checks that no acknowledged write was lost. Returns the longest pause that any client saw.
    ///
    /// # Errors
    /// A write was lost, or too few writes were acknowledged.
    pub fn assert_nothing_lost(self) -> Result<Duration> {
        self.finish()?.assert_nothing_lost()
    }

    /// Stops the clients, and returns their writes for later checks.
    pub fn finish(self) -> Result<History> {
        self.shared.stop.store(true, Relaxed);
        let join = |thread: JoinHandle<Written>| thread.join().map_err(|_| anyhow!("a writer panicked"));
        let clients = self.threads.into_iter().map(join).collect::<Result<_>>()?;
        Ok(History { stores: self.stores, clients })
    }
}

impl History {
    /// See [`Writers::assert_nothing_lost`].
    pub fn assert_nothing_lost(&self) -> Result<Duration> {
        let mut longest_pause = Duration::ZERO;
        for written in &self.clients {
            ensure!(written.acknowledged.len() > 100, "hardly any writes: {}", written.acknowledged.len());
            longest_pause = longest_pause.max(written.longest_pause);
            for page in written.acknowledged.chunks(CHECKS_PER_PAGE) {
                let mut exist = redis::cmd("EXISTS");
                for number in page {
                    exist.arg(key(written.tag, *number));
                }
                let found =
                    self.stores.iter().find_map(|store| exist.query::<usize>(&mut connect(*store)?).ok());
                let found = found.context("no master has the keys")?;
                ensure!(found == page.len(), "{} acknowledged writes are lost", page.len() - found);
            }
        }
        Ok(longest_pause)
    }
}

fn key(tag: &str, number: u64) -> String {
    format!("{{{tag}}}:{number}")
}

fn connect(store: SocketAddr) -> Option<Connection> {
    let client = redis::Client::open(format!("redis://{store}/")).ok()?;
    let connection = client.get_connection_with_timeout(CONNECT_TIME_MAX).ok()?;
    connection.set_read_timeout(Some(REPLY_TIME_MAX)).ok()?;
    Some(connection)
}

fn is_confirmed(connection: &mut Connection) -> bool {
    redis::cmd("WAIT").arg(1).arg(CONFIRM_MS_MAX).query::<u64>(connection).is_ok_and(|replicas| replicas > 0)
}

fn write(tag: &'static str, stores: &[SocketAddr], shared: &Shared) -> Written {
    let mut written = Written { tag, acknowledged: Vec::new(), longest_pause: Duration::ZERO };
    let (mut connection, mut turn, mut last) = (None, 0, Instant::now());
    for number in 0.. {
        if shared.stop.load(Relaxed) {
            break;
        }
        let mut set = redis::cmd("SET");
        set.arg(key(tag, number)).arg(number);
        // A write without an answer may have been carried out or not, so its number is not used again.
        let reply = connection.as_mut().map(|connection| set.exec(connection));
        // A failed attempt counts too, so that a pause that never ends is still reported.
        written.longest_pause = written.longest_pause.max(last.elapsed());
        let pause_us = u64::try_from(written.longest_pause.as_micros()).unwrap_or(u64::MAX);
        shared.longest_pause_us.fetch_max(pause_us, Relaxed);
        if let Some(Ok(())) = reply {
            shared.acknowledged.fetch_add(1, Relaxed);
            last = Instant::now();
            if !shared.needs_replica || connection.as_mut().is_some_and(is_confirmed) {
                written.acknowledged.push(number);
            }
            thread::sleep(shared.period);
            continue;
        }
        // Like any cluster client, follow a `MOVED`, or else try the next node.
        turn += 1;
        let moved = reply.and_then(|reply| reply.err()?.redirect_node()?.0.parse().ok());
        connection = moved.or_else(|| stores.iter().copied().cycle().nth(turn)).and_then(connect);
        if turn == stores.len() {
            turn = 0;
            thread::sleep(RETRY_PERIOD);
        }
    }
    written
}
