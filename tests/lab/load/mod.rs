//! A realistic write load from a seeded generator. The same seed always produces the same commands.
//!
//! The load uses commands from releases up to Redis 8.0, but writes nothing that 5.0 can't represent: no functions, field TTLs,
//! vector sets or bounding-box searches. Every key starts with `l:`, so the load can run on a server that already has data. It uses
//! databases 0, 3, 5, 6 and 7, and occasionally flushes database 7. Its streams are created once and never deleted.

mod blocking;
mod collections;
mod generator;
mod streams;
mod strings;
mod whole;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use parking_lot::Mutex;
use redis::{Cmd, Connection, ConnectionLike, Value};

use crate::{client, compare::show};
pub use generator::Generator;
pub use streams::prepare;

/// Number of commands per pipeline.
const PIPELINE_COMMANDS: usize = 32;
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub seed: u64,
    /// Approximate number of commands per second. If `None`, the load runs as fast as the server allows.
    pub rate_per_s: Option<u32>,
    /// Number of keys of each type.
    pub keys_per_type: u32,
}

impl Default for Options {
    fn default() -> Self {
        Self { seed: 1, rate_per_s: None, keys_per_type: 100 }
    }
}

/// A running load, which stops on drop. If it is dropped during a panic, it prints its seed.
#[derive(Debug)]
pub struct Load {
    seed: u64,
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

/// Command counters since the load started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Number of commands that succeeded.
    pub acknowledged: u64,
    /// Number of commands that returned an error.
    pub errors: u64,
    /// Number of lost connections. Commands that were in flight on them may or may not have been executed.
    pub disconnects: u64,
    /// The latest error.
    pub last_error: Option<String>,
}

#[derive(Debug, Default)]
struct Shared {
    stopping: AtomicBool,
    acknowledged: AtomicU64,
    errors: AtomicU64,
    disconnects: AtomicU64,
    last_error: Mutex<Option<String>>,
}

impl Load {
    /// Creates the load's streams, and starts writing to the server on the given loopback port. One connection sends ordinary
    /// commands, and a second sends blocking commands.
    ///
    /// # Errors
    /// The server doesn't respond, or fails to create a stream.
    pub fn start(port: u16, options: Options) -> Result<Self> {
        streams::prepare(&mut client::connect(port)?, options.keys_per_type)?;
        let shared = Arc::new(Shared::default());
        let (writing, waiting) = (Arc::clone(&shared), Arc::clone(&shared));
        let writer =
            thread::Builder::new().name("load".to_owned()).spawn(move || write(port, options, &writing))?;
        let mut load = Self { seed: options.seed, shared, threads: vec![writer] };
        let waiter = thread::Builder::new().name("load-blocking".to_owned());
        load.threads.push(waiter.spawn(move || blocking::write(port, options, &waiting))?);
        Ok(load)
    }

    #[must_use]
    pub fn counts(&self) -> Counts {
        self.shared.counts()
    }

    /// Stops the load once in-flight commands have completed, and returns the final counters.
    ///
    /// # Errors
    /// One of the load's threads panicked.
    pub fn stop(mut self) -> Result<Counts> {
        let seed = self.seed;
        self.join().map_err(|()| anyhow!("the load with seed {seed} panicked"))?;
        Ok(self.counts())
    }

    fn join(&mut self) -> Result<(), ()> {
        self.shared.stopping.store(true, Ordering::Relaxed);
        self.threads.drain(..).map(|thread| thread.join().map_err(drop)).fold(Ok(()), Result::and)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("the load had seed {}; the same seed sends the same commands", self.seed);
        }
        // An error can't be reported from here.
        let _ = self.join();
    }
}

impl Shared {
    fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    fn count(&self, commands: &[Cmd], answers: &[Value]) {
        for (command, answer) in commands.iter().zip(answers) {
            match first_error(answer) {
                Some(error) => {
                    self.errors.fetch_add(1, Ordering::Relaxed);
                    self.set_last_error(format!(
                        "{error}, answering {}",
                        show(&command.get_packed_command())
                    ));
                }
                None => {
                    self.acknowledged.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }

    fn count_disconnect(&self, error: &dyn std::fmt::Display) {
        self.disconnects.fetch_add(1, Ordering::Relaxed);
        self.set_last_error(error.to_string());
    }

    fn set_last_error(&self, error: String) {
        *self.last_error.lock() = Some(error);
    }

    fn counts(&self) -> Counts {
        Counts {
            acknowledged: self.acknowledged.load(Ordering::Relaxed),
            errors: self.errors.load(Ordering::Relaxed),
            disconnects: self.disconnects.load(Ordering::Relaxed),
            last_error: self.last_error.lock().clone(),
        }
    }
}

/// Returns the first error in a reply, including errors nested in the reply to `EXEC`.
fn first_error(answer: &Value) -> Option<String> {
    match answer {
        Value::ServerError(error) => Some(error.to_string()),
        Value::Array(answers) => answers.iter().find_map(first_error),
        _ => None,
    }
}

fn write(port: u16, options: Options, shared: &Shared) {
    let mut generator = Generator::new(options.seed, options.keys_per_type);
    let mut pace = Pace::new(options.rate_per_s);
    let mut connection = None;
    while !shared.is_stopping() {
        let Some(store) = connected(&mut connection, port, shared) else { continue };
        // Steps are always sent whole, so that each `MULTI` has its `EXEC` and each `SELECT` is followed by the one
        // that returns to database 0.
        let mut commands = Vec::new();
        while commands.len() < PIPELINE_COMMANDS {
            commands.extend(generator.step());
        }
        let mut packed = Vec::new();
        commands.iter().for_each(|command| command.write_packed_command(&mut packed));
        match store.req_packed_commands(&packed, 0, commands.len()) {
            Ok(answers) => shared.count(&commands, &answers),
            Err(error) => {
                shared.count_disconnect(&error);
                connection = None;
            }
        }
        pace.sent(commands.len());
    }
}

/// Returns the connection, reconnecting if it was lost. Pauses briefly if the server doesn't respond.
fn connected<'a>(
    connection: &'a mut Option<Connection>,
    port: u16,
    shared: &Shared,
) -> Option<&'a mut Connection> {
    if connection.is_none() {
        match client::connect(port) {
            Ok(new) => *connection = Some(new),
            Err(error) => {
                shared.count_disconnect(&error);
                thread::sleep(RECONNECT_PAUSE);
            }
        }
    }
    connection.as_mut()
}

/// A rate limiter for the load. It doesn't burst to catch up after a delay.
struct Pace {
    per_command: Option<Duration>,
    due: Instant,
}

impl Pace {
    fn new(rate_per_s: Option<u32>) -> Self {
        let per_command = rate_per_s.and_then(|rate| Duration::from_secs(1).checked_div(rate));
        Self { per_command, due: Instant::now() }
    }

    fn sent(&mut self, commands: usize) {
        let Some(per_command) = self.per_command else { return };
        let now = Instant::now();
        self.due =
            self.due.max(now) + per_command.saturating_mul(u32::try_from(commands).unwrap_or(u32::MAX));
        thread::sleep(self.due.saturating_duration_since(now));
    }
}
