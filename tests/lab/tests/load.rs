//! Tests that the write load runs without errors, and that a replica of the same release ends up with the same data.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::thread;
use std::time::{Duration, Instant};

use segue_lab::child::wait_for;
use segue_lab::load::{self, Load};
use segue_lab::server::{Options, Server};
use segue_lab::stores::Store;
use segue_lab::{compare, data};

/// Timeout for each step of a test.
const STEP_TIME_MAX: Duration = Duration::from_secs(60);

fn await_acknowledged(load: &Load, count: u64) {
    let reached = wait_for(STEP_TIME_MAX, || Ok((load.counts().acknowledged >= count).then_some(())));
    assert!(reached.unwrap().is_some(), "{:?}", load.counts());
}

#[test]
fn a_replica_receives_everything_that_the_load_wrote() {
    let store = Store::want("redis-8.0").unwrap();
    let master = Server::start(&store, Options::new()).unwrap();
    let replica = Server::start(&store, Options::new()).unwrap();
    data::fill_core(&mut master.client().unwrap(), 1).unwrap();
    replica.replicate_from(master.port()).unwrap();
    let load = Load::start(master.port(), load::Options { seed: 42, ..Default::default() }).unwrap();
    // Some of the keys expire in this time.
    thread::sleep(Duration::from_secs(3));
    await_acknowledged(&load, 2000);
    let counts = load.stop().unwrap();
    assert_eq!((counts.errors, counts.disconnects), (0, 0), "{counts:?}");
    let in_sync = wait_for(STEP_TIME_MAX, || {
        let of_master = master.info("replication")?.number("master_repl_offset")?;
        let of_replica = replica.info("replication")?.number("slave_repl_offset")?;
        Ok((of_master == of_replica).then_some(()))
    });
    assert!(in_sync.unwrap().is_some(), "{}", replica.log_text());
    let comparison = compare::compare(master.port(), replica.port()).unwrap();
    assert!(comparison.is_equal() && comparison.keys > 1500, "seed 42: {comparison}");
}

#[test]
fn the_load_keeps_its_rate() {
    let master = Server::start(&Store::want("redis-8.0").unwrap(), Options::new()).unwrap();
    let options = load::Options { rate_per_s: Some(500), ..Default::default() };
    let since = Instant::now();
    let load = Load::start(master.port(), options).unwrap();
    await_acknowledged(&load, 1000);
    let intermediate = load.counts().acknowledged;
    let total = load.stop().unwrap().acknowledged;
    assert!(intermediate <= total);
    // The load may send a few commands before and after the measurement, and the blocking client sends some more.
    let most = since.elapsed().as_secs_f64() * (500.0 + 200.0) + 200.0;
    assert!((total as f64) < most, "{total} commands in {:?} at 500 a second", since.elapsed());
}

#[test]
fn the_load_continues_after_a_restart_of_the_store() {
    let mut master = Server::start(&Store::want("redis-8.0").unwrap(), Options::new()).unwrap();
    let load = Load::start(master.port(), load::Options::default()).unwrap();
    await_acknowledged(&load, 100);
    master.kill9().unwrap();
    master.restart().unwrap();
    await_acknowledged(&load, load.counts().acknowledged + 100);
    assert!(load.stop().unwrap().disconnects > 0);
}

#[test]
fn a_dropped_server_leaves_neither_process_nor_folder() {
    let store = Store::want("redis-8.0").unwrap();
    for _ in 0..10 {
        let master = Server::start(&store, Options::new()).unwrap();
        let load = Load::start(master.port(), load::Options::default()).unwrap();
        let (folder, process) = (master.folder().to_owned(), format!("/proc/{}", master.pid()));
        thread::sleep(Duration::from_millis(30));
        drop(master);
        assert!(!folder.exists() && !std::path::Path::new(&process).exists());
        drop(load);
    }
}
