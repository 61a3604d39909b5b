//! Measures how long an active client stalls during a switchover, with few and with many other connections on its link.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Parser;
use segue_lab::{
    build,
    child::wait_for,
    client,
    cluster::Group,
    server::{SYNC_TIME_MAX, Server},
    sidecar::{Config, Sidecar},
    stores::Store,
    test_ca::TestCa,
    usage,
};

const FEW_CONNECTIONS: usize = 10;
/// How long the active client sleeps after each reply.
const THINK_TIME: Duration = Duration::from_micros(500);
/// How long the active client keeps running after `hand-over` exits, while idle connections move to the new master.
const AFTERMATH_TIME: Duration = Duration::from_secs(1);
/// File descriptors that the servers need in addition to those for connections.
const OTHER_FILES: usize = 1000;

#[derive(Parser)]
struct Arguments {
    #[arg(long, default_value_t = 5000)]
    connections: usize,
    /// Percentage of the connections that are subscribers.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u8).range(..=100))]
    subscribers: u8,
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// The binary to measure, instead of the one built from this tree.
    #[arg(long)]
    segue: Option<PathBuf>,
}

/// Two servers (the master first), and a sidecar with a client link to the master.
struct Site {
    servers: [Server; 2],
    _sidecar: Sidecar,
    link: u16,
    _authority: TestCa,
}

fn main() -> Result<()> {
    let Arguments { connections, subscribers, rounds, segue } = Arguments::parse();
    let segue = std::path::absolute(segue.map_or_else(build::sidecar, Ok)?)?;
    usage::raise_file_limit((3 * connections + OTHER_FILES).try_into()?)?;
    println!("longest wait of a busy client; {subscribers} % subscribers; the median of {rounds} rounds\n");
    println!(
        "to the servers  {FEW_CONNECTIONS:>5} connections  {connections:>5} connections   ratio        range"
    );
    for uses_tls in [false, true] {
        let mut site = Site::start(&segue, uses_tls, connections)?;
        let (mut few, mut many) = (Vec::new(), Vec::new());
        for _ in 0..rounds {
            few.push(site.longest_wait_ms(&segue, FEW_CONNECTIONS, subscribers)?);
            many.push(site.longest_wait_ms(&segue, connections, subscribers)?);
        }
        let mut ratios: Vec<_> = many.iter().zip(&few).map(|(many, few)| many / few).collect();
        let [few, many, ratio] = [&mut few, &mut many, &mut ratios].map(|values| median(values));
        let (transport, lowest, highest) =
            (if uses_tls { "TLS" } else { "plain" }, ratios[0], ratios[ratios.len() - 1]);
        println!("{transport:<14} {few:>15.1} ms {many:>15.1} ms {ratio:>7.1} {lowest:>5.1} to {highest:.1}");
    }
    Ok(())
}

/// Sorts the values and returns their median.
fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

impl Site {
    fn start(segue: &Path, uses_tls: bool, connections: usize) -> Result<Self> {
        let (authority, store) = (TestCa::new("bench")?, Store::want("redis-8.0")?);
        let certificate = authority.issue("node")?;
        let clients_max = (connections + OTHER_FILES).to_string();
        let builder = Group::of([("n1", store.clone()), ("n2", store)]).with_tls(&certificate);
        let builder = builder.arguments(&["--maxclients", &clients_max, "--repl-diskless-sync-delay", "0"]);
        let Group { servers, links: [link, _], tls_ports, .. } = builder.start()?;
        servers[1].replicate_from(servers[0].port())?;
        let ports = if uses_tls { tls_ports } else { servers.each_ref().map(Server::port) };
        let [own, peer] = ports.map(|port| format!("127.0.0.1:{port}"));
        let mut config = Config::node("n1", own).peer("n2", peer).link(link, "master");
        if uses_tls {
            config = config.lines("tls = false").lines(certificate.sidecar_table());
        }
        Ok(Self { servers, _sidecar: Sidecar::start(segue, &config.finish()?)?, link, _authority: authority })
    }

    /// Performs a switchover, and checks that every connection survived it. Returns the active client's longest wait in
    /// milliseconds.
    fn longest_wait_ms(&mut self, segue: &Path, connections: usize, subscribers_percent: u8) -> Result<f64> {
        let subscribers = connections * usize::from(subscribers_percent) / 100;
        let open = |number| Session::open(self.link, number < subscribers);
        let mut sessions = (0..connections).map(open).collect::<Result<Vec<_>>>()?;
        self.await_rest()?;

        let (mut busy, is_over) = (client::connect(self.link)?, AtomicBool::new(false));
        let longest = thread::scope(|scope| {
            let waits = scope.spawn(|| {
                let mut longest = Duration::ZERO;
                while !is_over.load(Relaxed) {
                    let sent = Instant::now();
                    redis::cmd("INCR").arg("n").exec(&mut busy)?;
                    longest = longest.max(sent.elapsed());
                    thread::sleep(THINK_TIME);
                }
                anyhow::Ok(longest)
            });
            let moved = self.hand_over(segue);
            thread::sleep(AFTERMATH_TIME);
            is_over.store(true, Relaxed);
            moved.and(waits.join().map_err(|_| anyhow!("the busy client panicked"))?)
        })?;
        self.servers.swap(0, 1);

        let receivers: usize = redis::cmd("PUBLISH").arg("news").arg("end").query(&mut busy)?;
        ensure!(receivers == subscribers, "{receivers} of {subscribers} subscribers are left");
        sessions.iter_mut().try_for_each(Session::check)?;
        Ok(longest.as_secs_f64() * 1000.0)
    }

    /// Waits until the replica is in sync and the sidecar has subscribed to switchover notifications.
    fn await_rest(&self) -> Result<()> {
        self.servers[1].await_link_up()?;
        let mut master = self.servers[0].client()?;
        let listens = wait_for(SYNC_TIME_MAX, || {
            let (_, count): (String, u32) =
                redis::cmd("PUBSUB").arg("NUMSUB").arg("__segue__:hold").query(&mut master)?;
            Ok((count > 0).then_some(()))
        })?;
        listens.context("the sidecar does not listen for switchovers")
    }

    fn hand_over(&self, segue: &Path) -> Result<()> {
        let [from, to] = self.servers.each_ref().map(Server::address);
        let output = Command::new(segue)
            .args(["hand-over", "--store", &from, "--to", &to, "--timeout", "2m"])
            .output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }
}

/// A connection that is idle during the switchover.
struct Session {
    stream: BufReader<TcpStream>,
    is_subscriber: bool,
}

impl Session {
    fn open(port: u16, is_subscriber: bool) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_read_timeout(Some(SYNC_TIME_MAX))?;
        let mut session = Self { stream: BufReader::with_capacity(128, stream), is_subscriber };
        let (command, last_line) =
            if is_subscriber { (["SUBSCRIBE", "news"], ":1") } else { (["SELECT", "1"], "+OK") };
        session.stream.get_mut().write_all(&redis::Cmd::new().arg(&command).get_packed_command())?;
        session.read_until(last_line)?;
        Ok(session)
    }

    fn check(&mut self) -> Result<()> {
        if self.is_subscriber {
            return self.read_until("end");
        }
        self.stream.get_mut().write_all(&redis::cmd("PING").get_packed_command())?;
        self.read_until("+PONG")
    }

    fn read_until(&mut self, last_line: &str) -> Result<()> {
        for line in (&mut self.stream).lines() {
            if line? == last_line {
                return Ok(());
            }
        }
        Err(anyhow!("a connection was closed"))
    }
}
