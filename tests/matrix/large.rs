//! Tests snapshots that are much larger than the sidecar's memory.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use segue_lab::{
    child::wait_for,
    command,
    server::{Options, Server},
    sidecar::Sidecar,
    stores::Store,
};

use crate::cluster::{self, Cluster, Plan, link_is_up};

const RESIDENT_BYTES_MAX: u64 = 64 << 20;
/// Timeout for the sync, allowing for a busy machine that manages only 10 MB/s.
const LARGE_TIME_MAX: Duration = Duration::from_secs(1200);

/// Script that writes lists, hashes and sets in encodings that 6.0 does not know, some of them large.
const FILL: &str = "
    local text = string.rep('abcdefghijklmnop', 16)
    for i = 1, 2000 do
        local k = ARGV[1] .. ':' .. i
        for j = 1, 8 do redis.call('RPUSH', 'list:' .. k, text .. j, text, j, text, text) end
        redis.call('HSET', 'hash:' .. k, 'a', 'b', 'n', i, 'c', 'short')
        redis.call('SADD', 'set:' .. k, 'x', 'y', i)
        redis.call('ZADD', 'zset:' .. k, 1.5, 'x', i, 'y')
    end
    redis.call('RPUSH', 'one-long-list', unpack({text, text, text, text, text, text, text, text}))";

#[test]
fn a_2_gib_snapshot_passes_in_bounded_memory() -> Result<()> {
    let plan = Plan {
        master_arguments: &["--rdbcompression", "no", "--repl-timeout", "1200"],
        replica_arguments: &["--repl-timeout", "1200"],
        ..Plan::new("redis-8.0", "redis-6.0")
    };
    let cluster = plan.start()?;
    let mut master = cluster.master.client()?;
    redis::cmd("DEBUG").arg("POPULATE").arg(30_000).arg("large").arg(60_000).exec(&mut master)?;
    for batch in 0..30 {
        redis::cmd("EVAL").arg(FILL).arg(0).arg(batch).exec(&mut master)?;
    }
    redis::cmd("SET").arg("huge").arg(vec![b'h'; 100 << 20]).exec(&mut master)?;
    redis::cmd("RPUSH").arg("huge-element").arg(vec![b'e'; 50 << 20]).exec(&mut master)?;

    cluster.replicate()?;
    await_large(&cluster)?;
    cluster.await_equal_offsets()?;
    assert_bounded_memory(&cluster, 2 << 30)?;
    let huge: u64 = redis::cmd("STRLEN").arg("huge").query(&mut cluster.replica.client()?)?;
    ensure!(huge == 100 << 20, "the replica has {huge} bytes of the 100 MiB value");
    Ok(())
}

/// A link that had to buffer a whole command releases the memory afterwards.
#[test]
fn memory_for_a_large_command_is_given_back() -> Result<()> {
    const VALUE_BYTES: u64 = 60 << 20;
    let cluster = Plan::new("redis-8.0", "redis-6.0").start()?;
    cluster.replicate()?;
    await_large(&cluster)?;
    let before = cluster.sidecar.rss_bytes()?.resident_bytes;
    let value = vec![b'v'; usize::try_from(VALUE_BYTES)?];
    redis::cmd("SET").arg("large").arg(value).exec(&mut cluster.master.client()?)?;
    cluster.await_equal_offsets()?;
    let mut after = 0;
    let given_back = wait_for(LARGE_TIME_MAX, || {
        after = cluster.sidecar.rss_bytes()?.resident_bytes;
        Ok((after < before + VALUE_BYTES / 4).then_some(()))
    })?;
    given_back
        .with_context(|| format!("{before} bytes before, and {after} after a value of {VALUE_BYTES}"))?;
    let held = cluster.link_status()?["held_bytes"].as_u64();
    ensure!(held < Some(1 << 20), "the link still holds {held:?} bytes");
    Ok(())
}

#[test]
fn a_set_beyond_the_limit_is_streamed_with_any_options() -> Result<()> {
    for replica in ["redis-6.0", "redis-7.0"] {
        let cluster = Plan { limits: "held_bytes_max = 65536", ..Plan::new("redis-8.0", replica) }.link()?;
        let mut master = cluster.master.client()?;
        command!("RPUSH", "large", "of another type").exec(&mut master)?;
        cluster.await_equal_offsets()?;
        let syncs = cluster.syncs()?;
        for (byte, options) in (b'a'..).zip(["EX 3600", "XX KEEPTTL", "XX", "GET PX 9000000"]) {
            command!("SET", "large", vec![byte; 4 << 20], Vec::from_iter(options.split(' ')))
                .exec(&mut master)?;
            cluster.await_equal_offsets()?;
            cluster.assert_equal().with_context(|| format!("{options} to {replica}"))?;
        }
        cluster.assert_nothing_rejected()?;
        ensure!(cluster.syncs()? == syncs, "the link to {replica} was closed");
    }
    Ok(())
}

/// Returns how many bytes the sidecar buffers for all links, by its own count.
fn held_bytes(sidecar: &Sidecar) -> Result<f64> {
    sidecar.metric("segue_held_bytes")?.context("there is no segue_held_bytes")
}

/// Returns the peak number of bytes that the sidecar buffered while `work` ran.
fn most_held_bytes(sidecar: &Sidecar, work: impl FnOnce() -> Result<()>) -> Result<f64> {
    const SAMPLE_PERIOD: Duration = Duration::from_millis(10);
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let samples = scope.spawn(|| -> Result<f64> {
            let mut most = 0.0_f64;
            while !is_done.load(Relaxed) {
                most = most.max(held_bytes(sidecar)?);
                thread::sleep(SAMPLE_PERIOD);
            }
            Ok(most)
        });
        let worked = work();
        is_done.store(true, Relaxed);
        let most = samples.join().map_err(|_| anyhow!("the thread that reads the metric panicked"))?;
        worked.and(most)
    })
}

/// Rewriting a command for many replicas takes memory for each of them. That memory counts towards the limit and is released
/// afterwards.
#[test]
fn memory_for_a_large_command_of_ten_replicas_is_limited_and_given_back() -> Result<()> {
    const REPLICAS: usize = 10;
    const VALUE_BYTES: usize = 24 << 20;
    const TOTAL_BYTES_MAX: usize = 48 << 20;
    /// Allowance for freed memory that the allocator keeps for reuse.
    const KEPT_BYTES_MAX: usize = VALUE_BYTES;
    /// Upper bound on peak memory. Without a limit, each replica would need both the value and its translation at once.
    const PEAK_BYTES_MAX: usize = REPLICAS * VALUE_BYTES;
    /// Upper bound on buffered bytes: the limit plus the one command allowed to exceed it, plus an eighth for buffer growth.
    const HELD_BYTES_MAX: usize = (TOTAL_BYTES_MAX + VALUE_BYTES) / 8 * 9 + REPLICAS * (128 << 10);
    const STALL_SECONDS: u32 = 2;
    const HELD_AT_REST_BYTES_MAX: f64 = 1e6;
    let master = Server::start(&Store::want("redis-8.0")?, Options::new())?;
    let limits = format!("[limits]\nheld_bytes_max = {}\nheld_bytes_total_max = {TOTAL_BYTES_MAX}", 32 << 20);
    let (sidecar, link) = cluster::beside(&master, &limits)?;
    let (old, mut replicas) = (Store::want("redis-6.0")?, Vec::new());
    for _ in 0..REPLICAS {
        let replica = Server::start(&old, Options::new().arguments(&["--save", ""]))?;
        replica.replicate_from(link)?;
        replicas.push(replica);
    }
    cluster::await_acknowledged_by(REPLICAS, &master)?;
    let before = sidecar.rss_bytes()?.resident_bytes;
    // Translations pile up in the sidecar only if the replicas don't take them.
    let mut stalled = replicas.iter().map(Server::client).collect::<Result<Vec<_>>>()?;
    for client in &mut stalled {
        client
            .send_packed_command(&redis::cmd("DEBUG").arg("SLEEP").arg(STALL_SECONDS).get_packed_command())?;
    }
    // 6.0 gets this as HSET.
    let mut client = master.client()?;
    let held = most_held_bytes(&sidecar, || {
        command!("HSETEX", "large", "FIELDS", 1, "field", vec![b'v'; VALUE_BYTES]).exec(&mut client)?;
        cluster::await_acknowledged_by(REPLICAS, &master)
    })?;
    ensure!(
        (VALUE_BYTES as f64..HELD_BYTES_MAX as f64).contains(&held),
        "segue_held_bytes rose to {held}, expected {VALUE_BYTES} to {HELD_BYTES_MAX}"
    );
    for replica in &replicas {
        let bytes: usize = command!("HSTRLEN", "large", "field").query(&mut replica.client()?)?;
        ensure!(bytes == VALUE_BYTES, "a replica has {bytes} bytes of the value");
    }
    let mut after = 0;
    let given_back = wait_for(Duration::from_secs(60), || {
        after = sidecar.rss_bytes()?.resident_bytes;
        Ok((after < before + KEPT_BYTES_MAX as u64).then_some(()))
    })?;
    given_back.with_context(|| format!("{before} bytes before, and {after} after the value"))?;
    let held = held_bytes(&sidecar)?;
    ensure!(held < HELD_AT_REST_BYTES_MAX, "segue_held_bytes is {held} although nothing passes");
    let peak = sidecar.rss_bytes()?.resident_peak_bytes;
    let peak_max = before + PEAK_BYTES_MAX as u64;
    ensure!(peak < peak_max, "{peak} bytes at the peak, expected less than {peak_max}");
    Ok(())
}

/// Script that writes a list of about 100 MB.
const FILL_LIST: &str = "
    local text = string.rep('abcdefghijklmnop', 32)
    for i = 1, 200000 do redis.call('RPUSH', KEYS[1], text .. i) end";

/// The master holds all the data in memory, so the replica has to compress its lists for both servers to fit.
#[test]
#[ignore = "too long for every change: needs 13 GB of memory"]
fn a_10_gib_snapshot_passes_in_bounded_memory() -> Result<()> {
    let plan = Plan {
        master_arguments: &["--rdbcompression", "no", "--repl-diskless-sync", "yes", "--save", ""],
        replica_arguments: &[
            "--repl-timeout",
            "3600",
            "--repl-diskless-load",
            "swapdb",
            "--list-compress-depth",
            "1",
            "--save",
            "",
        ],
        ..Plan::new("redis-8.0", "redis-6.0")
    };
    let cluster = plan.start()?;
    let mut master = cluster.master.client()?;
    redis::cmd("EVAL").arg(FILL_LIST).arg(1).arg("list:0").exec(&mut master)?;
    for n in 1..106 {
        redis::cmd("COPY").arg("list:0").arg(format!("list:{n}")).exec(&mut master)?;
    }
    let start = Instant::now();
    cluster.replicate()?;
    await_large(&cluster)?;
    cluster.await_equal_offsets()?;
    let peak = assert_bounded_memory(&cluster, 10 << 30)?;
    println!("{} s, {} MiB resident in the sidecar at the peak", start.elapsed().as_secs(), peak >> 20);
    let last = redis::cmd("LINDEX").arg("list:77").arg(-1).take();
    let (ours, theirs): (String, String) =
        (last.query(&mut master)?, last.query(&mut cluster.replica.client()?)?);
    ensure!(ours == theirs && ours.ends_with("200000"), "the last element of a list differs: {theirs}");
    Ok(())
}

fn await_large(cluster: &Cluster) -> Result<()> {
    let up = wait_for(LARGE_TIME_MAX, || Ok(link_is_up(&cluster.replica)?.then_some(())))?;
    up.context("the link does not come up")
}

/// Checks the amount of data transferred and the sidecar's memory use. Returns the peak memory use in bytes.
fn assert_bounded_memory(cluster: &Cluster, snapshot_bytes_min: u64) -> Result<u64> {
    let memory = cluster.sidecar.rss_bytes()?;
    let link = cluster.link_status()?;
    let passed = link["bytes_from_listener"].as_u64().unwrap_or(0);
    ensure!(passed > snapshot_bytes_min, "only {passed} bytes passed, expected over {snapshot_bytes_min}");
    let peak = memory.resident_peak_bytes;
    ensure!(
        peak < RESIDENT_BYTES_MAX,
        "the sidecar had {peak} bytes resident at the peak, over the limit of {RESIDENT_BYTES_MAX}"
    );
    let size = |client: &mut redis::Connection| redis::cmd("DBSIZE").query::<u64>(client);
    ensure!(
        size(&mut cluster.master.client()?)? == size(&mut cluster.replica.client()?)?,
        "master and replica have a different number of keys"
    );
    Ok(peak)
}
