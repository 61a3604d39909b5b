//! A client on each server's own host. It keeps writing regardless of the server's role, even while the host is partitioned.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread::{self, sleep},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;
use redis::cmd;
use segue_lab::{
    cluster::{Cluster, STORE_PORT},
    shard_writes::TAGS,
};

use super::super::masters::Watched;

const WRITE_PERIOD: Duration = Duration::from_millis(20);
const CONFIRM_MS_MAX: u32 = 100;

/// An acknowledged write.
pub struct Write {
    /// Index of the node.
    pub server: usize,
    /// Sequence number of the write attempt on this server.
    number: u64,
    key: String,
    sent: Instant,
    pub acknowledged: Instant,
    /// True if a replica has confirmed the write.
    pub is_confirmed: bool,
}

pub struct Clients<'a> {
    lab: &'a Cluster,
    started: Instant,
    /// The writes of each shard.
    shards: Vec<Mutex<Vec<Write>>>,
}

impl<'a> Clients<'a> {
    pub fn new(lab: &'a Cluster) -> Self {
        let shards = (0..lab.plan.masters()).map(|_| Mutex::default()).collect();
        Self { lab, started: Instant::now(), shards }
    }

    /// Writes keys with this prefix while `work` runs.
    pub fn write_during<T>(&self, prefix: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let stop = &AtomicBool::new(false);
        thread::scope(|scope| {
            for server in 0..self.lab.stores.len() {
                scope.spawn(move || self.write(server, prefix, stop));
            }
            let result = work();
            stop.store(true, Relaxed);
            result
        })
    }

    fn write(&self, server: usize, prefix: &str, stop: &AtomicBool) {
        let shard = server % self.shards.len();
        let mut client = Watched::new(&self.lab.stores[server].host, STORE_PORT);
        for number in (0..).take_while(|_| !stop.load(Relaxed)) {
            let (key, sent) = (format!("{{{}}}{prefix}:{server}:{number}", TAGS[shard]), Instant::now());
            if client.ask::<()>(cmd("SET").arg(&key).arg(number)).is_ok() {
                let acknowledged = Instant::now();
                let replicas = client.ask::<u64>(cmd("WAIT").arg(1).arg(CONFIRM_MS_MAX));
                let is_confirmed = replicas.is_ok_and(|replicas| replicas > 0);
                self.shards[shard].lock().push(Write {
                    server,
                    number,
                    key,
                    sent,
                    acknowledged,
                    is_confirmed,
                });
            }
            sleep(WRITE_PERIOD);
        }
    }

    /// Returns whether every shard has accepted a write that was sent after this time.
    pub fn have_written_since(&self, time: Instant) -> bool {
        self.shards.iter().all(|writes| writes.lock().last().is_some_and(|write| write.sent > time))
    }

    /// Returns the longest time for which a shard accepted no write that matches `counts`.
    pub fn longest_pause(&self, counts: impl Fn(&Write) -> bool) -> Duration {
        let pause = |writes: &Mutex<Vec<Write>>| {
            let mut times = vec![self.started];
            times.extend(writes.lock().iter().filter(|write| counts(write)).map(|write| write.acknowledged));
            times.sort();
            times.windows(2).map(|pair| pair[1] - pair[0]).max()
        };
        self.shards.iter().filter_map(pause).max().unwrap_or_default()
    }

    /// Checks that no server accepted a write between two consecutive writes on another server. Only writes that match `counts` are
    /// considered.
    pub fn assert_one_master(&self, counts: impl Fn(&Write) -> bool) -> Result<()> {
        for writes in &self.shards {
            let writes = writes.lock();
            let mut last: Vec<Option<&Write>> = vec![None; self.lab.stores.len()];
            for write in writes.iter().filter(|write| counts(write)) {
                let before =
                    last[write.server].replace(write).filter(|before| before.number + 1 == write.number);
                let Some(before) = before else { continue };
                let is_between =
                    |other: &&&Write| before.acknowledged < other.sent && other.acknowledged < write.sent;
                if let Some(other) = last.iter().flatten().find(is_between) {
                    let (one, other, at) = (write.server + 1, other.server + 1, write.sent - self.started);
                    bail!("n{one} and n{other} both accepted writes after {at:.1?}");
                }
            }
        }
        Ok(())
    }

    /// Checks that the masters have every write that matches `counts`.
    pub fn assert_nothing_lost(&self, counts: impl Fn(&Write) -> bool) -> Result<()> {
        for (shard, writes) in self.shards.iter().enumerate() {
            let writes = writes.lock();
            let keys: Vec<_> = writes.iter().filter(|write| counts(write)).map(|write| &write.key).collect();
            let servers = self.lab.sites().skip(shard).step_by(self.shards.len());
            let mut master = segue_lab::cluster::master(servers)?.connect()?;
            let found: usize =
                cmd("EXISTS").arg(&keys).query(&mut master).context("cannot read the writes back")?;
            ensure!(
                found == keys.len(),
                "{} of {} acknowledged writes are lost",
                keys.len() - found,
                keys.len()
            );
        }
        Ok(())
    }
}
