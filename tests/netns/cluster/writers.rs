//! Clients that write continuously, recording every acknowledged write and how long they had to wait.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};

use super::{client::Client, lab::Cluster};

/// Hash tags whose slots belong to the first, second and third of three masters.
const TAGS: [&str; 3] = ["b", "c", "d"];
/// Interval between a client's writes, which leaves most of the machine to the servers.
const WRITE_PERIOD: Duration = Duration::from_millis(2);
const KEYS_READ_AT_ONCE: usize = 1000;

/// Writing clients, one per hash tag.
pub struct Writers {
    stop: Arc<AtomicBool>,
    longest_pause_us: Arc<AtomicU64>,
    threads: Vec<JoinHandle<Result<Written>>>,
}

struct Written {
    tag: &'static str,
    /// Number of writes, each to a key of its own. All of them were acknowledged.
    count: usize,
}

impl Writers {
    pub fn start(cluster: &Cluster) -> Self {
        let (stop, longest_pause_us) = <(Arc<AtomicBool>, Arc<AtomicU64>)>::default();
        let start = |tag| {
            let (client, stop, longest) = (cluster.client(), stop.clone(), longest_pause_us.clone());
            thread::spawn(move || write(client, tag, &stop, &longest))
        };
        let threads = TAGS.map(start).into();
        Self { stop, longest_pause_us, threads }
    }

    /// Returns the longest time between two acknowledged writes of a client since the last call.
    pub fn take_longest_pause(&self) -> Duration {
        Duration::from_micros(self.longest_pause_us.swap(0, Relaxed))
    }

    /// Stops the clients, and checks that the cluster has every write. Returns the number of writes.
    ///
    /// # Errors
    /// Fails if a write was not accepted in time, or an acknowledged write is lost.
    pub fn stop(self, cluster: &Cluster) -> Result<usize> {
        self.stop.store(true, Relaxed);
        let mut client = cluster.client();
        let mut all = 0;
        for thread in self.threads {
            let Written { tag, count } =
                thread.join().map_err(|_| anyhow!("a writer panicked"))?.context("a writer")?;
            let keys: Vec<String> = (0..count).map(|n| key(tag, n)).collect();
            for keys in keys.chunks(KEYS_READ_AT_ONCE) {
                let values: Vec<Option<usize>> =
                    client.with(tag, |at| redis::cmd("MGET").arg(keys).query(at))?;
                let lost: Vec<_> = keys.iter().zip(values).filter(|(_, value)| value.is_none()).collect();
                ensure!(
                    lost.is_empty(),
                    "{} acknowledged writes are lost, such as {:?}",
                    lost.len(),
                    lost[0].0
                );
            }
            all += count;
        }
        Ok(all)
    }
}

fn write(
    mut client: Client,
    tag: &'static str,
    stop: &AtomicBool,
    longest_pause_us: &AtomicU64,
) -> Result<Written> {
    let mut written = Written { tag, count: 0 };
    let mut last = Instant::now();
    while !stop.load(Relaxed) {
        let (key, n) = (key(tag, written.count), written.count);
        // A write with a time to live is longer for older releases, so the offsets shift.
        client.with(tag, |at| redis::cmd("SET").arg(&key).arg(n).arg("EX").arg(10_000).exec(at))?;
        written.count += 1;
        let pause_us = u64::try_from(last.elapsed().as_micros())?;
        longest_pause_us.fetch_max(pause_us, Relaxed);
        last = Instant::now();
        thread::sleep(WRITE_PERIOD);
    }
    Ok(written)
}

fn key(tag: &str, n: usize) -> String {
    format!("write:{n}:{{{tag}}}")
}
