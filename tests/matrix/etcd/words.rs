//! Tests the status reports that a sidecar writes to etcd while no upgrade is running.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use redis::cmd;
use segue_lab::{
    child::wait_for,
    port,
    server::{Options, Server as StoreServer},
    sidecar::Config,
    stores::Store,
};
use serde_json::Value;

use super::{contract::PATIENCE, lab::Server};

/// Duration of the write load that advances the server's offset.
const LOAD_TIME: Duration = Duration::from_secs(9);
const TRIES: usize = 6;
/// Report interval when nothing has changed, as in `src/agent/reports/mod.rs`.
const REST_PERIOD: Duration = Duration::from_secs(10);

const KEY: &str = "/segue/rest/nodes/n1";

/// Reports must be infrequent, because etcd retains every revision until it is compacted.
#[test]
fn without_an_upgrade_a_sidecar_reports_news_at_once_and_writes_little_else() -> Result<()> {
    let etcd = Server::start(1, None)?;
    let store = Store::want("redis-8.0")?;
    let (master, replica) =
        (StoreServer::start(&store, Options::new())?, StoreServer::start(&store, Options::new())?);
    replica.replicate_from(master.port())?;
    let endpoint = etcd.endpoints().next().context("no endpoint")?;
    let mesh = format!("[mesh]\netcd = [\"{endpoint}\"]\netcd_cluster = \"rest\"");
    let _sidecar = Config::node("n1", master.address()).link(port::free()?, "store").lines(mesh).start()?;
    await_report(&etcd, "the release", |store| store["release"].is_string())?;

    // On a slow machine a server may not answer for a second, or a lease may expire, and both are news.
    let mut counts = Vec::new();
    while counts.last().is_none_or(|(reports, limit)| reports > limit) {
        assert!(counts.len() < TRIES, "too many reports in every try; reports and their limit: {counts:?}");
        counts.push(reports_under_load(&etcd, &master)?);
    }

    drop(master);
    await_report(&etcd, "that the server is gone", |store| store["silent"].is_string())
}

/// Runs a write load. Returns the number of reports written meanwhile, and the maximum allowed.
fn reports_under_load(etcd: &Server, master: &StoreServer) -> Result<(u64, u64)> {
    let (before, begun) = (times_written(etcd)?, Instant::now());
    let mut client = master.client()?;
    while begun.elapsed() < LOAD_TIME {
        cmd("INCR").arg("key").exec(&mut client)?;
        std::thread::sleep(Duration::from_millis(50));
    }
    let (after, took) = (times_written(etcd)?, begun.elapsed());
    // The version of a key that was created again counts from the beginning.
    Ok((after.checked_sub(before).unwrap_or(after), took.as_secs() / REST_PERIOD.as_secs() + 1))
}

fn times_written(etcd: &Server) -> Result<u64> {
    let answer: Value = serde_json::from_str(&etcd.ctl(&["get", KEY, "--write-out", "json"])?)?;
    answer["kvs"][0]["version"].as_u64().context("etcd has no status report of n1")
}

fn await_report(etcd: &Server, what: &str, is_it: impl Fn(&Value) -> bool) -> Result<()> {
    let mut last = String::new();
    let reported = wait_for(PATIENCE, || {
        last = etcd.ctl(&["get", KEY, "--print-value-only"])?;
        let report: Value = serde_json::from_str(&last).unwrap_or_default();
        Ok(is_it(&report["store"]).then_some(()))
    })?;
    reported.with_context(|| format!("{KEY} does not report {what}: {last}"))
}
