//! Clients that write unique keys to whichever server accepts them, and record the acknowledged writes.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow, ensure};
use parking_lot::Mutex;
use redis::{Connection, RedisResult};
use segue_lab::{client, command};

/// Number of clients that move on to the next server when a write is refused.
const ROAMING: usize = 6;
/// Pause between two writes of a client.
const WRITE_PAUSE: Duration = Duration::from_millis(3);
/// Pause after a refused write.
const REFUSED_PAUSE: Duration = Duration::from_millis(1);
const KEYS_PER_LOOK: usize = 500;

/// An acknowledged write.
pub struct Written {
    key: String,
    writer: usize,
    store: usize,
    sent: Instant,
    acknowledged: Instant,
}

/// A server that acted as a second master, and the period during which it did.
pub struct Second {
    pub store: usize,
    pub from: Instant,
    pub to: Instant,
}

impl Second {
    pub fn took(&self, write: &Written) -> bool {
        write.store == self.store && self.from <= write.sent && write.sent <= self.to
    }
}

pub struct Writers {
    stop: Arc<AtomicBool>,
    written: Arc<Mutex<Vec<Written>>>,
    threads: Vec<JoinHandle<()>>,
    /// Writes that were taken out of `written` by earlier checks.
    all: Vec<Written>,
}

impl Writers {
    /// Starts three kinds of client: roaming writers that use any of the ports, one writer pinned to each port, and clients that
    /// block on a list that stays empty.
    pub fn start<const N: usize>(ports: [u16; N]) -> Self {
        let (stop, written) = (Arc::new(AtomicBool::new(false)), Arc::new(Mutex::default()));
        let mut threads = Vec::new();
        for writer in 0..ROAMING + N {
            let bound = writer.checked_sub(ROAMING);
            let (stop, written) = (stop.clone(), written.clone());
            threads.push(thread::spawn(move || write(writer, &ports, bound, &stop, &written)));
        }
        for port in ports {
            let stop = stop.clone();
            threads.push(thread::spawn(move || wait_in_vain(port, &stop)));
        }
        Self { stop, written, threads, all: Vec::new() }
    }

    /// Checks the writes since the last call: `from` must not have acknowledged any write sent after the first one that `to`
    /// acknowledged.
    pub fn assert_never_two_masters(&mut self, from: usize, to: usize) -> Result<()> {
        let written = self.written_since();
        let first = written.iter().filter(|write| write.store == to).map(|write| write.acknowledged).min();
        let last = written.iter().filter(|write| write.store == from).max_by_key(|write| write.sent);
        if let (Some(first), Some(last)) = (first, last) {
            ensure!(
                last.sent <= first,
                "there were two masters: the old one acknowledged {}, sent {:?} after the new one had acknowledged a write",
                last.key,
                last.sent - first
            );
        }
        self.all.extend(written);
        Ok(())
    }

    fn written_since(&self) -> Vec<Written> {
        std::mem::take(&mut *self.written.lock())
    }

    /// Excludes the writes so far from [`Self::have_written`] and [`Self::assert_never_two_masters`].
    pub fn look(&mut self) {
        let written = self.written_since();
        self.all.extend(written);
    }

    /// Returns true if every roaming client has written to this server since the last check.
    pub fn have_written(&self, store: usize) -> bool {
        let written = self.written.lock();
        (0..ROAMING).all(|writer| written.iter().any(|write| (write.writer, write.store) == (writer, store)))
    }

    /// Stops the clients, and checks that the server has every acknowledged write.
    pub fn assert_nothing_lost(self, port: u16) -> Result<()> {
        self.assert_lost_by(&[], port).map(drop)
    }

    /// Stops the clients, and checks that the server has every acknowledged write except those accepted by a second master. Returns
    /// the numbers of acknowledged and lost writes.
    pub fn assert_lost_by(self, seconds: &[Second], port: u16) -> Result<(usize, usize)> {
        let (written, lost) = self.lost(port)?;
        let is_excused = |write: &&Written| seconds.iter().any(|second| second.took(write));
        let keys: Vec<_> = lost.iter().filter(|write| !is_excused(write)).map(|write| &write.key).collect();
        ensure!(
            keys.is_empty(),
            "{} of {written} acknowledged writes are lost without a second master: {keys:?}",
            keys.len()
        );
        Ok((written, lost.len()))
    }

    /// Stops the clients. Returns the number of acknowledged writes, and the ones missing from the server.
    fn lost(mut self, port: u16) -> Result<(usize, Vec<Written>)> {
        self.stop.store(true, Relaxed);
        for thread in std::mem::take(&mut self.threads) {
            thread.join().map_err(|_| anyhow!("a writer panicked"))?;
        }
        self.all.append(&mut self.written.lock());
        let (mut client, mut lost) = (client::connect(port)?, Vec::new());
        let mut all = self.all.into_iter().peekable();
        let count = all.len();
        while all.peek().is_some() {
            let some: Vec<_> = all.by_ref().take(KEYS_PER_LOOK).collect();
            let mut look = redis::pipe();
            for write in &some {
                look.cmd("EXISTS").arg(&write.key);
            }
            let found: Vec<bool> = look.query(&mut client)?;
            lost.extend(some.into_iter().zip(found).filter(|(_, found)| !found).map(|(write, _)| write));
        }
        Ok((count, lost))
    }
}

fn write(
    writer: usize,
    ports: &[u16],
    bound: Option<usize>,
    stop: &AtomicBool,
    written: &Mutex<Vec<Written>>,
) {
    let mut at = bound.unwrap_or(writer % ports.len());
    let mut connection = None;
    let mut number = 0_u64;
    while !stop.load(Relaxed) {
        let key = format!("written:{writer}:{number}");
        number += 1;
        let done = connection.take().map_or_else(|| client::connect(ports[at]), Ok).and_then(
            |mut open: Connection| {
                // The time is taken once the connection is open, because a server that restarts meanwhile does not
                // accept it.
                let sent = Instant::now();
                write_one(&mut open, number, &key)?;
                Ok((open, sent))
            },
        );
        match done {
            Ok((open, sent)) => {
                let write = Written { key, writer, store: at, sent, acknowledged: Instant::now() };
                written.lock().push(write);
                connection = Some(open);
                thread::sleep(WRITE_PAUSE);
            }
            Err(_) => {
                at = bound.unwrap_or((at + 1) % ports.len());
                thread::sleep(REFUSED_PAUSE);
            }
        }
    }
}

fn write_one(client: &mut Connection, number: u64, key: &str) -> RedisResult<()> {
    match number % 3 {
        0 => command!("SET", key, number).exec(client),
        1 => {
            let script = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('INCR', 'scripts')";
            command!("EVAL", script, 1, key, number).exec(client)
        }
        _ => {
            // The client library panics if a server refuses the MULTI of its own transactions.
            command!("MULTI").exec(client)?;
            command!("SET", key, number).exec(client)?;
            command!("INCR", "transactions").exec(client)?;
            command!("EXEC").exec(client)
        }
    }
}

fn wait_in_vain(port: u16, stop: &AtomicBool) {
    while !stop.load(Relaxed) {
        let waited = client::connect(port)
            .and_then(|mut open| Ok(command!("BLPOP", "never", 1).query::<redis::Value>(&mut open)?));
        if waited.is_err() {
            thread::sleep(REFUSED_PAUSE * 10);
        }
    }
}
