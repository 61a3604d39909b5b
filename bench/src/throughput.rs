//! Per-connection benchmarks: bulk throughput, round-trip latency of small messages, and connection setup rate.

use std::{
    io::{Read, Write},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow};
use segue_lab::usage::Pinned;

use crate::{
    backend::{self, Service},
    goals::{Metric, Sample},
    proxy::Proxy,
};

const READ_BYTES: usize = 256 << 10;
const MESSAGE_BYTES: usize = 64;
const CONNECTING_THREADS: u64 = 4;

/// Measures the throughput of one connection over `time`, and the CPU time that the proxy spends on it.
pub fn bulk(proxy: &Proxy, time: Duration) -> Result<Vec<Sample>> {
    let mut stream = backend::connect(proxy.ports.tool, Service::Bulk)?;
    let mut piece = vec![0; READ_BYTES];
    // The start is not measured, because TCP windows still grow.
    let warm = Instant::now();
    while warm.elapsed() < time / 10 {
        stream.read_exact(&mut piece)?;
    }
    let (start, cpu_s, mut bytes) = (Instant::now(), proxy.cpu_s()?, 0_u64);
    while start.elapsed() < time {
        bytes += stream.read(&mut piece)? as u64;
    }
    let (elapsed_s, cpu_s) = (start.elapsed().as_secs_f64(), proxy.cpu_s()? - cpu_s);
    let gigabytes = bytes as f64 / 1e9;
    let mut samples = vec![Sample(Metric::BulkGbPerS, gigabytes / elapsed_s)];
    if proxy.pid().is_some() {
        samples.push(Sample(Metric::BulkCpuSPerGb, cpu_s / gigabytes));
    }
    Ok(samples)
}

/// Measures the round-trip latency of 64-byte messages. The client, server and proxy are pinned to one CPU, because cross-CPU
/// wakeups would otherwise mask the proxy's overhead.
pub fn ping(proxy: &Proxy, count: usize) -> Result<Vec<Sample>> {
    let pids = [Some(std::process::id()), proxy.pid()].into_iter().flatten().collect();
    let _pinned = Pinned::new(pids, 0)?;
    let mut stream = backend::connect(proxy.ports.tool, Service::Echo)?;
    let (message, mut answer) = ([7; MESSAGE_BYTES], [0; MESSAGE_BYTES]);
    let mut times_us = Vec::with_capacity(count);
    for turn in 0..count + count / 10 {
        let start = Instant::now();
        stream.write_all(&message)?;
        stream.read_exact(&mut answer)?;
        if turn >= count / 10 {
            times_us.push(start.elapsed().as_nanos() as f64 / 1e3);
        }
    }
    times_us.sort_by(f64::total_cmp);
    let at = |percent: usize| times_us.get(times_us.len() * percent / 100).copied().context("no pings");
    Ok(vec![Sample(Metric::PingP50Us, at(50)?), Sample(Metric::PingP99Us, at(99)?)])
}

/// Measures how many connections per second can be opened, used for one byte, and closed.
pub fn set_up(proxy: &Proxy, count: u64) -> Result<Vec<Sample>> {
    let port = proxy.ports.tool;
    let start = Instant::now();
    let threads: Vec<_> = (0..CONNECTING_THREADS)
        .map(|_| {
            thread::spawn(move || -> Result<()> {
                for _ in 0..count / CONNECTING_THREADS {
                    let mut stream = backend::connect(port, Service::Once)?;
                    stream.read_exact(&mut [0])?;
                }
                Ok(())
            })
        })
        .collect();
    for thread in threads {
        thread.join().map_err(|_| anyhow!("a connecting thread panicked"))??;
    }
    Ok(vec![Sample(Metric::SetUpPerS, count as f64 / start.elapsed().as_secs_f64())])
}
