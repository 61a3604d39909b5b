//! Measures the throughput of command translation. The benchmark simulates the master and the replica, because real servers would
//! be slower than the sidecar between them.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use segue_lab::port;
use segue_lab::server::{Options, Server};
use segue_lab::sidecar::{Config, Sidecar};
use segue_lab::stores::Store;

use crate::goals::{Metric, Sample};

const PIPELINE: u64 = 64;
const WAIT_TIME_MAX: Duration = Duration::from_secs(20);
/// A `SET` command with a 64-byte value, as a master replicates it.
const COMMAND: &str = "*3\r\n$3\r\nSET\r\n$16\r\nkey:000000000000\r\n$64\r\nxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx\r\n";
const MARK: &str = "0123456789012345678901234567890123456789";

/// A sidecar in front of a simulated master, which is a listener in the benchmark process.
pub struct Stream {
    listener: TcpListener,
    sidecar: Sidecar,
    link_port: u16,
    /// A snapshot of an empty Redis 8.0 server.
    snapshot: Vec<u8>,
}

impl Stream {
    pub fn start(segue: &Path) -> Result<Self> {
        let store = Server::start(&Store::want("redis-8.0")?, Options::new())?;
        redis::cmd("SAVE").exec(&mut store.client()?)?;
        let snapshot = fs::read(store.folder().join("dump.rdb"))?;
        let listener = TcpListener::bind(("127.0.0.1", 0))?;
        let [link_port, replica_port] = port::free_ports()?;
        let config = Config::node("n1", listener.local_addr()?).set("release", "redis-8.0");
        let config = config.peer("older", format!("127.0.0.1:{replica_port}")).set("release", "redis-6.0");
        let config = config
            .link(link_port, "store")
            .set("peer", "older")
            .lines("[log]")
            .set("level", "error")
            .finish()?;
        Ok(Self { listener, sidecar: Sidecar::start(segue, &config)?, link_port, snapshot })
    }

    /// Measures translated commands per second, as counted at the replica.
    pub fn commands(&self, count: u64) -> Result<Vec<Sample>> {
        thread::scope(|scope| {
            let master = scope.spawn(|| self.play_master(count));
            let elapsed_s = self.play_replica(count).with_context(|| self.sidecar.log_text());
            let master = master.join().map_err(|_| anyhow!("the master's thread panicked"))?;
            let elapsed_s = elapsed_s?;
            drop(master?);
            Ok(vec![Sample(Metric::StreamPerS, count as f64 / elapsed_s)])
        })
    }

    /// Simulates the master. Returns its connection, which must stay open until the replica has received everything.
    fn play_master(&self, count: u64) -> Result<TcpStream> {
        let mut received = String::new();
        let mut link = loop {
            let (mut link, _) = self.listener.accept()?;
            link.set_read_timeout(Some(WAIT_TIME_MAX))?;
            if read_until(&mut link, &mut received, "PING\r\n").is_ok() {
                break link;
            }
            // The sidecar asked for the server's databases, and got no answer in time.
            received.clear();
        };
        link.write_all(b"+PONG\r\n")?;
        for (step, answer) in [("$1\r\n1\r\n", "+OK\r\n"), ("psync2\r\n", "+OK\r\n")] {
            read_until(&mut link, &mut received, step)?;
            link.write_all(answer.as_bytes())?;
        }
        read_until(&mut link, &mut received, "-1\r\n")?;
        let stream_id = "a".repeat(40);
        write!(link, "+FULLRESYNC {stream_id} 0\r\n$EOF:{MARK}\r\n")?;
        link.write_all(&self.snapshot)?;
        link.write_all(MARK.as_bytes())?;
        let pipelined = COMMAND.repeat(PIPELINE as usize);
        for _ in 0..count / PIPELINE {
            link.write_all(pipelined.as_bytes())?;
        }
        Ok(link)
    }

    /// Simulates the replica. Returns the time in seconds between the first and the last command.
    fn play_replica(&self, count: u64) -> Result<f64> {
        let mut link = TcpStream::connect(("127.0.0.1", self.link_port))?;
        link.set_read_timeout(Some(WAIT_TIME_MAX))?;
        let mut received = String::new();
        for (step, answer) in [
            ("*1\r\n$4\r\nPING\r\n", "+PONG\r\n"),
            ("*3\r\n$8\r\nREPLCONF\r\n$14\r\nlistening-port\r\n$1\r\n1\r\n", "+OK\r\n"),
            ("*5\r\n$8\r\nREPLCONF\r\n$4\r\ncapa\r\n$3\r\neof\r\n$4\r\ncapa\r\n$6\r\npsync2\r\n", "+OK\r\n"),
        ] {
            link.write_all(step.as_bytes())?;
            read_until(&mut link, &mut received, answer)?;
            received.clear();
        }
        link.write_all(b"*3\r\n$5\r\nPSYNC\r\n$1\r\n?\r\n$2\r\n-1\r\n")?;
        read_until(&mut link, &mut received, "$EOF:")?;
        read_until(&mut link, &mut received, "\r\n")?;
        let (_, mark) = received.rsplit_once("$EOF:").context("no snapshot")?;
        let mark = mark.get(..40).context("no mark")?.to_owned();
        read_until(&mut link, &mut received, &mark)?;
        link.write_all(b"*3\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n$1\r\n0\r\n")?;
        // The sidecar first asks for the names of the commands, and waits in vain for these servers to answer.
        link.peek(&mut [0])?;
        let start = Instant::now();
        let wanted_bytes = count / PIPELINE * PIPELINE * COMMAND.len() as u64;
        let (mut got_bytes, mut piece) = (0, vec![0; 256 << 10]);
        while got_bytes < wanted_bytes {
            match link.read(&mut piece)? {
                0 => bail!("the stream ended after {got_bytes} of {wanted_bytes} bytes"),
                bytes => got_bytes += bytes as u64,
            }
        }
        Ok(start.elapsed().as_secs_f64())
    }
}

/// Reads until the received text ends with `end`.
fn read_until(from: &mut TcpStream, received: &mut String, end: &str) -> Result<()> {
    let mut byte = [0];
    loop {
        from.read_exact(&mut byte).with_context(|| format!("after {received:?}"))?;
        received.push(char::from(byte[0]));
        if received.ends_with(end) {
            return Ok(());
        }
    }
}
