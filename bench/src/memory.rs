//! Measures the memory of a sidecar that translates for many replicas of one master.

use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use segue_lab::child::wait_for;
use segue_lab::data;
use segue_lab::server::Server;

use crate::goals::{Metric, Moment, Sample};
use crate::translated::{NEWER, OLDER, SYNC_TIME_MAX, start_sidecar, start_store};

pub const REPLICAS: [usize; 3] = [1, 10, 100];
/// Number of keys, chosen so that the snapshot is larger than a link's buffers and socket buffers.
const KEYS: u32 = 10_000;
/// Size of the large value. It is too big for 100 links to buffer at once under the default `held_bytes_total_max`.
const VALUE_BYTES: usize = 16 << 20;
const REST_TIME: Duration = Duration::from_secs(2);

/// Measures the sidecar's memory while `count` replicas sync at once, and then while each link buffers a whole large command.
pub fn replicas(segue: &Path, count: usize) -> Result<Vec<Sample>> {
    let sample = |moment, bytes: u64| Sample(Metric::MemoryMib(moment), bytes as f64 / f64::from(1 << 20));
    let master = start_store(NEWER)?;
    data::fill_typical(&mut master.client()?, KEYS)?;
    let mut together = redis::cmd("CONFIG");
    together
        .arg("SET")
        .arg("repl-diskless-sync-delay")
        .arg(30)
        .arg("repl-diskless-sync-max-replicas")
        .arg(count);
    together.exec(&mut master.client()?)?;
    let replicas = (0..count).map(|_| start_store(OLDER)).collect::<Result<Vec<_>>>()?;
    let (sidecar, link_port) = start_sidecar(segue, &master, &replicas, "")?;
    let unlinked = sample(Moment::Unlinked, sidecar.rss_bytes()?.resident_bytes);

    replicas.iter().try_for_each(|replica| replica.replicate_from(link_port))?;
    write_to_all(&master, count, 1).with_context(|| sidecar.log_text())?;
    let synced = sample(Moment::FullSync, sidecar.rss_bytes()?.resident_peak_bytes);

    write_to_all(&master, count, VALUE_BYTES).with_context(|| sidecar.log_text())?;
    thread::sleep(REST_TIME);
    let memory = sidecar.rss_bytes()?;
    Ok(vec![
        unlinked,
        synced,
        sample(Moment::LargeCommand, memory.resident_peak_bytes),
        sample(Moment::Afterwards, memory.resident_bytes),
    ])
}

/// Writes a value and waits until all replicas have it. The master replicates the write with `PXAT`, which Redis 6.0 doesn't
/// support.
fn write_to_all(master: &Server, replicas: usize, value_bytes: usize) -> Result<()> {
    let mut client = master.client()?;
    redis::cmd("SET").arg("expiring").arg(vec![b'v'; value_bytes]).arg("EX").arg(3600).exec(&mut client)?;
    let acknowledged = wait_for(SYNC_TIME_MAX, || {
        let count: usize = redis::cmd("WAIT").arg(replicas).arg(500).query(&mut client)?;
        Ok((count == replicas).then_some(()))
    })?;
    acknowledged
        .with_context(|| format!("not all of {replicas} replicas have a value of {value_bytes} bytes"))
}
