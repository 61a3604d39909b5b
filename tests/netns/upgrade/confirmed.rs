//! A client that asks the Sentinels for the master, and remembers each write that a replica has confirmed (`WAIT 1`).

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context, Result, anyhow, ensure};
use redis::{Connection, cmd};
use segue_lab::{cluster::Cluster, netns::Host, sentinel, tier};

const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);
const WAIT_MS: u32 = 500;
const WRITE_PERIOD: Duration = Duration::from_millis(4);
const RETRY_PERIOD: Duration = Duration::from_millis(10);

pub struct ConfirmedWriter {
    stop: Arc<AtomicBool>,
    longest_pause_us: Arc<AtomicU64>,
    thread: JoinHandle<Written>,
}

/// Everything that the client has written.
pub struct Written {
    /// Sequence number and time of each confirmed write. Every write uses its own key.
    pub confirmed: Vec<(u64, SystemTime)>,
    /// Longest time between two writes that the master has acknowledged.
    pub longest_pause: Duration,
}

impl ConfirmedWriter {
    /// Starts the client on `host`.
    pub fn start(host: &Host, sentinels: Vec<SocketAddr>) -> Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let longest_pause_us = Arc::new(AtomicU64::new(0));
        let (stopped, pause_us) = (stop.clone(), longest_pause_us.clone());
        let thread = host.enter(|| Ok(thread::spawn(move || write(&sentinels, &stopped, &pause_us))))?;
        Ok(Self { stop, longest_pause_us, thread })
    }

    /// Returns the longest pause so far.
    pub fn longest_pause(&self) -> Duration {
        Duration::from_micros(self.longest_pause_us.load(Relaxed))
    }

    pub fn stop(self) -> Result<Written> {
        self.stop.store(true, Relaxed);
        self.thread.join().map_err(|_| anyhow!("the client panicked"))
    }
}

impl Written {
    /// Checks that the master has every confirmed write.
    pub fn assert_kept(&self, lab: &Cluster) -> Result<()> {
        let (mut master, mut lost) = (lab.master()?.connect()?, Vec::new());
        for write in &self.confirmed {
            if !cmd("EXISTS").arg(key(write.0)).query(&mut master)? {
                lost.push(write);
            }
        }
        ensure!(!self.confirmed.is_empty(), "no write was confirmed");
        ensure!(lost.is_empty(), "{} confirmed writes are lost: {lost:?}\n{}", lost.len(), lab.logs());
        Ok(())
    }
}

fn key(number: u64) -> String {
    format!("confirmed:{number}")
}

fn write(sentinels: &[SocketAddr], stop: &AtomicBool, longest_pause_us: &AtomicU64) -> Written {
    let mut written = Written { confirmed: Vec::new(), longest_pause: Duration::ZERO };
    let (mut connection, mut acknowledged_at) = (None, Instant::now());
    for number in 0_u64.. {
        if stop.load(Relaxed) {
            break;
        }
        thread::sleep(WRITE_PERIOD * tier::slowdown());
        if connection.is_none() {
            connection = sentinels.iter().find_map(|sentinel| master(*sentinel).ok());
        }
        let done = connection.as_mut().map(|store| -> Result<bool> {
            cmd("SET").arg(key(number)).arg(number).exec(store)?;
            written.longest_pause = written.longest_pause.max(acknowledged_at.elapsed());
            let pause_us = u64::try_from(written.longest_pause.as_micros()).unwrap_or(u64::MAX);
            longest_pause_us.store(pause_us, Relaxed);
            acknowledged_at = Instant::now();
            let confirmed: u64 = cmd("WAIT").arg(1).arg(WAIT_MS).query(store)?;
            Ok(confirmed > 0)
        });
        match done {
            Some(Ok(true)) => written.confirmed.push((number, SystemTime::now())),
            Some(Ok(false)) => {}
            Some(Err(_)) | None => {
                connection = None;
                thread::sleep(RETRY_PERIOD);
            }
        }
    }
    written.longest_pause = written.longest_pause.max(acknowledged_at.elapsed());
    written
}

/// Connects to the master that a Sentinel reports.
fn master(sentinel: SocketAddr) -> Result<Connection> {
    let ask = cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(sentinel::GROUP).take();
    let (host, port): (String, u16) = ask.query(&mut connect(&sentinel.to_string())?)?;
    connect(&format!("{host}:{port}"))
}

fn connect(address: &str) -> Result<Connection> {
    let client = redis::Client::open(format!("redis://{address}/"))?;
    let connection = client.get_connection_with_timeout(ANSWER_TIME_MAX).context("no connection")?;
    connection.set_read_timeout(Some(ANSWER_TIME_MAX))?;
    Ok(connection)
}
