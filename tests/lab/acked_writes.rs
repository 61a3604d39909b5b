//! Clients that write continuously. Every write is unique, and each acknowledged write is recorded so that it can be verified
//! later.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use redis::{Cmd, Connection, FromRedisValue, Value, cmd};

use crate::dns;

const WRITERS: usize = 4;
const CONNECT_TIME_MAX: Duration = Duration::from_millis(500);
const REPLY_TIME_MAX: Duration = Duration::from_secs(3);
/// Delay between attempts to find the current master.
const SEARCH_INTERVAL: Duration = Duration::from_millis(5);
/// Number of writes that share a hash, a sorted set or a stream.
const WRITES_PER_KEY: u64 = 128;
/// Number of writes that are read back in one pipeline.
const CHECKS_PER_PAGE: usize = 500;

/// Clients that write continuously to whichever server is currently the master.
#[derive(Debug)]
pub struct Writers {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Vec<Write>>>,
}

/// How clients discover the master.
#[derive(Clone, Debug)]
pub enum Finder {
    /// Clients probe each of these servers to find the master.
    Stores(Vec<SocketAddr>),
    /// Clients resolve the master's DNS name, and connect to the given port.
    Name(dns::Name, u16),
}

#[derive(Debug)]
struct Shared {
    finder: Finder,
    interval: Duration,
    started: Instant,
    stop: AtomicBool,
    acknowledged: AtomicU64,
    errors: AtomicU64,
    longest_pause_us: AtomicU64,
}

/// An acknowledged write.
#[derive(Clone, Copy, Debug)]
pub struct Write {
    writer: usize,
    number: u64,
    /// When the write was issued, relative to the start of the writers.
    pub at: Duration,
}

#[derive(Debug)]
pub struct History {
    pub writes: Vec<Write>,
    /// Number of writes that failed, including those for which no master was found.
    pub errors: u64,
    pub longest_pause: Duration,
}

impl Writers {
    /// Starts clients that send `rate_per_s` writes per second to whichever of the servers is the master. They connect from the
    /// caller's network namespace.
    #[must_use]
    pub fn start(stores: Vec<SocketAddr>, rate_per_s: u32) -> Self {
        Self::start_with(Finder::Stores(stores), rate_per_s)
    }

    /// Like [`Self::start`], but the clients use `finder` to discover the master each time they connect.
    #[must_use]
    pub fn start_with(finder: Finder, rate_per_s: u32) -> Self {
        let interval = Duration::from_secs(1) * u32::try_from(WRITERS).unwrap_or(1) / rate_per_s.max(1);
        let shared = Arc::new(Shared {
            finder,
            interval,
            started: Instant::now(),
            stop: AtomicBool::new(false),
            acknowledged: AtomicU64::new(0),
            errors: AtomicU64::new(0),
            longest_pause_us: AtomicU64::new(0),
        });
        let threads = (0..WRITERS)
            .map(|writer| {
                let shared = shared.clone();
                thread::spawn(move || shared.write(writer))
            })
            .collect();
        Self { shared, threads }
    }

    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Relaxed)
    }

    /// Returns the time since the writers started.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.shared.started.elapsed()
    }

    #[must_use]
    pub fn longest_pause(&self) -> Duration {
        Duration::from_micros(self.shared.longest_pause_us.load(Relaxed))
    }

    /// Stops the writers and returns the history of acknowledged writes.
    ///
    /// # Errors
    /// A writer panicked.
    pub fn stop(self) -> Result<History> {
        self.shared.stop.store(true, Relaxed);
        let mut writes = Vec::new();
        for thread in self.threads {
            let Ok(written) = thread.join() else { bail!("a writer panicked") };
            writes.extend(written);
        }
        let longest_pause = Duration::from_micros(self.shared.longest_pause_us.load(Relaxed));
        Ok(History { writes, errors: self.shared.errors.load(Relaxed), longest_pause })
    }
}

impl Finder {
    fn stores(&self) -> Vec<SocketAddr> {
        match self {
            Self::Stores(stores) => stores.clone(),
            Self::Name(name, port) => {
                let found = name.addresses().unwrap_or_default();
                found.into_iter().map(|ip| SocketAddr::new(ip.into(), *port)).collect()
            }
        }
    }
}

impl Shared {
    fn write(&self, writer: usize) -> Vec<Write> {
        let mut written = Vec::new();
        let mut connection = None;
        // Time at which this client first tried to make its current write.
        let mut wanted = Instant::now();
        for number in 0_u64.. {
            if self.stop.load(Relaxed) {
                break;
            }
            let write = Write { writer, number, at: self.started.elapsed() };
            if connection.is_none() {
                connection = self.finder.stores().into_iter().find_map(master);
            }
            // A write without an answer may or may not have been carried out, so its number is never used again.
            let done = connection.as_mut().is_some_and(|connection| write.command().exec(connection).is_ok());
            // A failed attempt counts too, so that a pause that never ends is still reported.
            let pause_us = u64::try_from(wanted.elapsed().as_micros()).unwrap_or(u64::MAX);
            self.longest_pause_us.fetch_max(pause_us, Relaxed);
            if !done {
                self.errors.fetch_add(1, Relaxed);
                connection = None;
                thread::sleep(SEARCH_INTERVAL);
                continue;
            }
            self.acknowledged.fetch_add(1, Relaxed);
            written.push(write);
            thread::sleep((wanted + self.interval).saturating_duration_since(Instant::now()));
            wanted = Instant::now();
        }
        written
    }
}

/// Connects to a server. Returns `None` if it is unreachable or isn't a master.
fn master(store: SocketAddr) -> Option<Connection> {
    let client = redis::Client::open(format!("redis://{store}/")).ok()?;
    let mut connection = client.get_connection_with_timeout(CONNECT_TIME_MAX).ok()?;
    connection.set_read_timeout(Some(REPLY_TIME_MAX)).ok()?;
    connection.set_write_timeout(Some(REPLY_TIME_MAX)).ok()?;
    let role: Vec<Value> = cmd("ROLE").query(&mut connection).ok()?;
    let role = String::from_redis_value_ref(role.first()?).ok()?;
    (role == "master").then_some(connection)
}

impl Write {
    fn value(&self) -> String {
        format!("writer {}, write {}", self.writer, self.number)
    }

    fn key(&self) -> String {
        let Self { writer, number, .. } = self;
        match number % 4 {
            0 => format!("demo:{writer}:string:{number}"),
            1 => format!("demo:{writer}:hash:{}", number / WRITES_PER_KEY),
            2 => format!("demo:{writer}:sorted-set:{}", number / WRITES_PER_KEY),
            _ => format!("demo:{writer}:stream:{}", number / WRITES_PER_KEY),
        }
    }

    fn command(&self) -> Cmd {
        let (key, value, number) = (self.key(), self.value(), self.number);
        match number % 4 {
            0 => cmd("SET").arg(key).arg(value).take(),
            1 => cmd("HSET").arg(key).arg(number).arg(value).take(),
            2 => cmd("ZADD").arg(key).arg(number).arg(value).take(),
            _ => cmd("XADD").arg(key).arg(format!("{number}-1")).arg("value").arg(value).take(),
        }
    }

    /// Returns the command that reads this write back.
    fn read_command(&self) -> Cmd {
        let (key, number) = (self.key(), self.number);
        match number % 4 {
            0 => cmd("GET").arg(key).take(),
            1 => cmd("HGET").arg(key).arg(number).take(),
            2 => cmd("ZSCORE").arg(key).arg(self.value()).take(),
            _ => cmd("XRANGE").arg(key).arg(format!("{number}-1")).arg(format!("{number}-1")).take(),
        }
    }

    fn matches(&self, answer: &Value) -> bool {
        match self.number % 4 {
            0 | 1 => String::from_redis_value_ref(answer).is_ok_and(|found| found == self.value()),
            2 => u64::from_redis_value_ref(answer).is_ok_and(|found| found == self.number),
            _ => {
                type Entries = Vec<(String, Vec<String>)>;
                let entries = Entries::from_redis_value_ref(answer).unwrap_or_default();
                entries.iter().any(|(_, fields)| fields.get(1) == Some(&self.value()))
            }
        }
    }
}

impl std::fmt::Display for Write {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of {:.3} s ({})", self.value(), self.at.as_secs_f64(), self.key())
    }
}

impl History {
    /// Returns the acknowledged writes that are missing from the server on the given loopback port.
    pub fn lost(&self, port: u16) -> Result<Vec<Write>> {
        let mut connection = crate::client::connect(port)?;
        let mut lost = Vec::new();
        for page in self.writes.chunks(CHECKS_PER_PAGE) {
            let mut commands = redis::pipe();
            for write in page {
                commands.add_command(write.read_command());
            }
            let answers: Vec<Value> =
                commands.query(&mut connection).context("cannot read the acknowledged writes back")?;
            if answers.len() != page.len() {
                bail!("{} answers to {} commands", answers.len(), page.len());
            }
            let missing = page.iter().zip(&answers).filter(|(write, answer)| !write.matches(answer));
            lost.extend(missing.map(|(write, _)| *write));
        }
        Ok(lost)
    }
}
