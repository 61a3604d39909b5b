//! A cluster client that follows `MOVED` and `ASK`, and retries while a node is down.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use redis::{Connection, ErrorKind, RedisResult, ServerErrorKind};
use segue_lab::netns::Host;

/// Time limit for an answer. A failover under load takes seconds, and longer on a busy machine.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);
const REPLY_TIME_MAX: Duration = Duration::from_secs(10);

pub struct Client {
    host: Host,
    /// Addresses of all nodes, as `ip:port`.
    nodes: Vec<String>,
    connections: HashMap<String, Connection>,
    /// Node at which each key was last found.
    known_nodes: HashMap<String, String>,
    tries: usize,
}

impl Client {
    pub fn new(host: &Host, nodes: Vec<String>) -> Self {
        let (connections, known_nodes) = (HashMap::new(), HashMap::new());
        Self { host: host.clone(), nodes, connections, known_nodes, tries: 0 }
    }

    /// Runs `work` on the connection to the node that owns `key`.
    ///
    /// # Errors
    /// Fails on a permanent error, or if there is no reply within [`ANSWER_TIME_MAX`].
    pub fn with<T>(&mut self, key: &str, work: impl Fn(&mut Connection) -> RedisResult<T>) -> Result<T> {
        let deadline = Instant::now() + ANSWER_TIME_MAX;
        let mut asked: Option<String> = None;
        loop {
            let node = match asked.take() {
                Some(node) => node,
                None => self.node_of(key),
            };
            let is_asked = self.known_nodes.get(key) != Some(&node);
            let done = match self.connection(&node) {
                Ok(connection) if is_asked => {
                    redis::cmd("ASKING").exec(connection).and_then(|()| work(connection))
                }
                Ok(connection) => work(connection),
                Err(error) => Err(error),
            };
            let error = match done {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let to = error.redirect_node().map(|(to, _)| to.to_owned());
            match (error.kind(), to) {
                (ErrorKind::Server(ServerErrorKind::Moved), Some(to)) => {
                    self.known_nodes.insert(key.to_owned(), to);
                }
                (ErrorKind::Server(ServerErrorKind::Ask), Some(to)) => asked = Some(to),
                _ => {
                    ensure!(is_temporary(&error), "{key} at {node}: {error}");
                    ensure!(Instant::now() < deadline, "no answer for {key}: {error}");
                    self.connections.remove(&node);
                    self.known_nodes.remove(key);
                    thread::sleep(RETRY_INTERVAL);
                }
            }
        }
    }

    fn node_of(&mut self, key: &str) -> String {
        let next = self.nodes[self.tries % self.nodes.len()].clone();
        self.tries += 1;
        self.known_nodes.entry(key.to_owned()).or_insert(next).clone()
    }

    fn connection(&mut self, node: &str) -> RedisResult<&mut Connection> {
        if !self.connections.contains_key(node) {
            let connection = connect(&self.host, node)?;
            self.connections.insert(node.to_owned(), connection);
        }
        self.connections.get_mut(node).ok_or_else(|| (ErrorKind::Client, "no connection").into())
    }
}

/// Connects from this host to `ip:port`.
pub fn connect(from: &Host, node: &str) -> RedisResult<Connection> {
    let connected = from.enter(|| {
        let client = redis::Client::open(format!("redis://{node}/"))?;
        let connection = client.get_connection_with_timeout(CONNECT_TIME_MAX)?;
        connection.set_read_timeout(Some(REPLY_TIME_MAX))?;
        Ok(connection)
    });
    connected.map_err(|error| (ErrorKind::Io, "connect", error.to_string()).into())
}

/// Returns true for errors that clear up once a node is back or a slot migration has finished.
fn is_temporary(error: &redis::RedisError) -> bool {
    let temporary = ["TRYAGAIN", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "READONLY", "NOREPLICAS"];
    error.is_io_error()
        || error.is_connection_dropped()
        || error.kind() == ErrorKind::Parse
        || error.code().is_some_and(|code| temporary.contains(&code))
}

/// A thread that writes numbers to a set of keys, each confirmed by a replica, until it is stopped.
pub struct Load {
    stop: Arc<AtomicBool>,
    writer: JoinHandle<Result<Written>>,
}

/// The last replica-confirmed value of each key, and the number of writes.
#[derive(Debug, Default)]
pub struct Written {
    pub confirmed: HashMap<String, u64>,
    pub count: u64,
}

const LOAD_KEYS: u64 = 300;

impl Load {
    pub fn start(mut client: Client) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let writer = thread::spawn(move || {
            let mut written = Written::default();
            while !stopped.load(Relaxed) {
                let n = written.count;
                let key = format!("load:{}", n % LOAD_KEYS);
                let replicas: u64 = client.with(&key, |connection| {
                    redis::cmd("SET").arg(&key).arg(n).exec(connection)?;
                    redis::cmd("WAIT").arg(1).arg(1000).query(connection)
                })?;
                if replicas >= 1 {
                    written.confirmed.insert(key, n);
                }
                written.count += 1;
            }
            Ok(written)
        });
        Self { stop, writer }
    }

    /// Stops the writer, and returns its record of writes.
    ///
    /// # Errors
    /// Fails if a write was not accepted in time.
    pub fn stop(self) -> Result<Written> {
        self.stop.store(true, Relaxed);
        self.writer.join().map_err(|_| anyhow!("the load panicked"))?.context("the load")
    }
}

impl Written {
    /// Checks that each key holds its confirmed value or a later one.
    ///
    /// # Errors
    /// Fails if a confirmed write is lost.
    pub fn assert_nothing_lost(&self, client: &mut Client) -> Result<()> {
        for (key, confirmed) in &self.confirmed {
            let value: Option<u64> = client.with(key, |at| redis::cmd("GET").arg(key).query(at))?;
            ensure!(
                value >= Some(*confirmed),
                "a confirmed write is lost: {key} is {value:?}, and {confirmed} was confirmed"
            );
        }
        Ok(())
    }
}
