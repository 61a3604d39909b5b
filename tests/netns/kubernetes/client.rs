//! A client that finds the master as applications do, and remembers which writes were acknowledged.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use redis::{Cmd, Connection, FromRedisValue};
use segue_lab::{command, kubernetes::resolve};

use super::set::{PASSWORD, Shape};

const TIMEOUT: Duration = Duration::from_millis(500);
const WRITE_PERIOD: Duration = Duration::from_millis(10);

pub struct Client {
    namespace: String,
    shape: Shape,
    connection: Option<Connection>,
    /// Index of the pod to try next.
    next: usize,
    /// Number of acknowledged writes, which is also the next key.
    pub written: usize,
    pub longest_pause: Duration,
}

impl Client {
    pub fn new(namespace: &str, shape: Shape) -> Self {
        Self {
            namespace: namespace.to_owned(),
            shape,
            connection: None,
            next: 0,
            written: 0,
            longest_pause: Duration::ZERO,
        }
    }

    fn connect(&self, host: &str, port: u16, login: &str) -> Result<Connection> {
        // With TLS, the servers have a plain port for this client.
        let port = port + u16::from(self.shape == Shape::Tls);
        let connection = redis::Client::open(format!("redis://{login}{}:{port}", resolve(host)?))?
            .get_connection_with_timeout(TIMEOUT)?;
        connection.set_read_timeout(Some(TIMEOUT))?;
        Ok(connection)
    }

    /// Returns the host of the master, or of any node of a cluster.
    pub fn master(&mut self) -> Result<String> {
        self.next = if self.shape == Shape::FixedMaster { 0 } else { (self.next + 1) % 3 };
        let pod = format!("redis-{}.redis.{}.svc.cluster.local", self.next, self.namespace);
        if matches!(self.shape, Shape::FixedMaster | Shape::Cluster) {
            return Ok(pod);
        }
        let (host, _port): (String, u16) = command!("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "main")
            .query(&mut self.connect(&pod, 26379, "")?)?;
        Ok(host)
    }

    /// Sends a command once, and follows a redirection.
    pub fn query<T: FromRedisValue>(&mut self, command: &Cmd) -> Result<T> {
        let login = format!(":{PASSWORD}@");
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.master().and_then(|master| self.connect(&master, 6379, &login))?,
        };
        let mut answer = command.query(&mut connection);
        if let Some((address, _slot)) = answer.as_ref().err().and_then(|error| error.redirect_node()) {
            connection = self.connect(address.split(':').next().context("no host")?, 6379, &login)?;
            answer = command.query(&mut connection);
        }
        self.connection = answer.is_ok().then_some(connection);
        Ok(answer?)
    }

    /// Returns the key for a write. Each run of 100 consecutive keys shares a slot.
    fn key(number: usize) -> String {
        format!("{{{}}}{number}", number / 100)
    }

    /// Writes until told to stop. Each write is repeated until it is acknowledged.
    pub fn write_until(&mut self, is_over: &AtomicBool) {
        let mut last = Instant::now();
        while !is_over.load(Relaxed) {
            let is_acknowledged = self
                .query::<()>(&command!("SET", Self::key(self.written), self.written, "EX", 86_400))
                .is_ok();
            self.longest_pause = self.longest_pause.max(last.elapsed());
            if is_acknowledged {
                (self.written, last) = (self.written + 1, Instant::now());
            }
            sleep(WRITE_PERIOD);
        }
    }

    /// Returns the number of acknowledged writes that the master lacks.
    pub fn lost(&mut self) -> Result<usize> {
        let mut lost = 0;
        for numbers in (0..self.written).collect::<Vec<_>>().chunks(100) {
            let keys: Vec<_> = numbers.iter().copied().map(Self::key).collect();
            let values: Vec<Option<usize>> = self.query(&command!("MGET", keys))?;
            lost += numbers.iter().zip(values).filter(|(number, value)| Some(**number) != *value).count();
        }
        Ok(lost)
    }
}
