//! Tests links that are cut at a chosen byte, with one real replica for each kind of cut point.

use std::{
    io::{Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    compare,
    server::{Options, Server},
    stores::Store,
};

use crate::cluster::{Cluster, Plan, SYNC_TIME_MAX, WAIT_MS, link_is_up};

/// Given the bytes sent to a replica so far, returns the offset at which to cut, or `None` if it hasn't been reached yet.
type CutPoint = fn(&[u8]) -> Option<usize>;

/// Returns the position `bytes` after the beginning of `pattern`, once that many bytes were sent.
fn into(sent: &[u8], pattern: &str, bytes: usize) -> Option<usize> {
    let begin = sent.windows(pattern.len()).position(|window| window == pattern.as_bytes())?;
    (sent.len() >= begin + bytes).then_some(begin + bytes)
}

fn after_snapshot(sent: &[u8]) -> Option<usize> {
    let mark = sent.get(into(sent, "$EOF:", 5)?..)?.get(..40)?;
    let ends: Vec<_> = sent.windows(40).enumerate().filter(|(_, window)| *window == mark).collect();
    ends.get(1).map(|(begin, _)| begin + 40)
}

/// The positions at which links are cut. Only the first, inside the snapshot, leaves the replica with nothing to resume from.
const CUT_POINTS: &[(&str, CutPoint)] = &[
    ("inside the snapshot", |sent| into(sent, "REDIS0009", 100)),
    ("right after the snapshot", after_snapshot),
    ("within padding", |sent| into(sent, "\n\n\n\n\n\n", 3)),
    ("between two commands", |sent| into(sent, "*3\r\n$3\r\nSET\r\n$5\r\nplain\r\n", 0)),
    ("inside a command", |sent| into(sent, "*3\r\n$3\r\nSET\r\n$5\r\nplain\r\n", 27)),
    ("inside a transaction", |sent| into(sent, "$6\r\nqueued", 10)),
    ("before the end of a transaction", |sent| into(sent, "$6\r\nlatter\r\n$1\r\n2\r\n", 19)),
    ("inside a translated command", |sent| into(sent, "PEXPIREAT\r\n$5\r\ntimed", 12)),
    ("inside a script", |sent| into(sent, "EVAL\r\n", 40)),
    ("after a script", |sent| into(sent, "*2\r\n$4\r\nINCR\r\n$7\r\ncounter", 0)),
];

const WRITES: &[&str] = &[
    "HSET hash f 1",
    "HSETEX hash KEEPTTL FIELDS 1 f 2",
    "SET plain 1",
    "SET timed 1 EX 1000",
    "MULTI",
    "SET queued 1 KEEPTTL",
    "SET latter 2",
    "EXEC",
    "COPY plain copied",
    "INCR counter",
    "INCR counter",
];

/// Number of keys created before the writes start. Kept small because all bytes sent so far are searched again after every read.
const KEYS: u64 = 100;

#[test]
fn a_replica_resumes_wherever_its_link_is_cut_after_the_snapshot() -> Result<()> {
    let cluster = Plan::new("redis-8.0", "redis-6.0").start()?;
    let mut client = cluster.master.client()?;
    for n in 0..KEYS {
        redis::cmd("SET").arg(n).arg("value").exec(&mut client)?;
    }
    let mut cut = Vec::new();
    for (what, cut_point) in CUT_POINTS {
        let replica = Server::start(&Store::want("redis-6.0")?, Options::new())?;
        let cutter = Cutter::start(cluster.link_port, *cut_point)?;
        replica.replicate_from(cutter.port)?;
        cut.push((*what, replica, cutter));
    }
    for (what, replica, _) in &cut {
        wait_for(SYNC_TIME_MAX, || Ok(link_is_up(replica)?.then_some(())))?.with_context(|| {
            format!("the replica that was cut {what} does not reconnect:\n{}", replica.log_text())
        })?;
    }
    for text in WRITES {
        let mut words = text.split(' ');
        redis::cmd(words.next().unwrap_or_default()).arg(words.collect::<Vec<_>>()).exec(&mut client)?;
    }
    let replicas: usize = redis::cmd("WAIT").arg(CUT_POINTS.len()).arg(WAIT_MS).query(&mut client)?;
    ensure!(replicas == CUT_POINTS.len(), "WAIT counts {replicas} of {} replicas", CUT_POINTS.len());
    for (what, replica, cutter) in &cut {
        assert_resumed(&cluster, replica, cutter, *what == CUT_POINTS[0].0).context(*what)?;
    }
    Ok(())
}

fn assert_resumed(cluster: &Cluster, replica: &Server, cutter: &Cutter, needs_full_sync: bool) -> Result<()> {
    ensure!(
        cutter.has_cut.load(Relaxed),
        "the link was never cut, because the stream did not contain the expected bytes"
    );
    let log = replica.log_text();
    let full_syncs = log.matches("sync: Finished with success").count();
    let partial_syncs = log.matches("Successful partial resynchronization").count();
    let expected = if needs_full_sync { (1, 0) } else { (1, 1) };
    ensure!(
        (full_syncs, partial_syncs) == expected,
        "{full_syncs} full and {partial_syncs} partial syncs, expected {expected:?}"
    );
    compare::assert_equal(cluster.master.port(), replica.port(), KEYS + 1)?;
    Ok(())
}

/// A proxy that cuts only the first connection to reach the cut point.
struct Cutter {
    port: u16,
    has_cut: Arc<AtomicBool>,
}

impl Cutter {
    /// Starts the proxy. Each connection's threads exit when it closes, but the accept thread runs until the process exits.
    fn start(to: u16, cut_point: CutPoint) -> Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", 0))?;
        let port = listener.local_addr()?.port();
        let has_cut = Arc::new(AtomicBool::new(false));
        let done = has_cut.clone();
        thread::spawn(move || {
            for dialer in listener.incoming().flatten() {
                let Ok(listener) = TcpStream::connect(("127.0.0.1", to)) else { continue };
                let done = done.clone();
                thread::spawn(move || pass(&dialer, &listener, cut_point, &done));
            }
        });
        Ok(Self { port, has_cut })
    }
}

/// Copies bytes in both directions until either side closes or fails, or the cut point is reached.
fn pass(mut dialer: &TcpStream, mut listener: &TcpStream, cut_point: CutPoint, has_cut: &AtomicBool) {
    thread::scope(|scope| {
        scope.spawn(|| {
            let _ = std::io::copy(&mut &*dialer, &mut &*listener);
            let _ = listener.shutdown(Shutdown::Both);
        });
        let (mut sent, mut piece) = (Vec::new(), vec![0; 64 << 10]);
        while let Ok(count @ 1..) = listener.read(&mut piece) {
            let before = sent.len();
            sent.extend_from_slice(&piece[..count]);
            let cut = if has_cut.load(Relaxed) { None } else { cut_point(&sent) };
            let end = cut.unwrap_or(sent.len()).max(before);
            if dialer.write_all(&sent[before..end]).is_err() || cut.is_some() {
                has_cut.fetch_or(cut.is_some(), Relaxed);
                break;
            }
        }
        // The replica must receive everything that was sent, and then an end of the stream instead of a reset.
        let _ = dialer.shutdown(Shutdown::Write);
        let _ = listener.shutdown(Shutdown::Both);
    });
}
