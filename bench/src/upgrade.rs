//! Upgrades and rolls back three nodes with millions of keys under write load, and compares each node's downtime with a plain
//! restart.

mod crash;
mod packages;
mod relief;
mod single;

use std::{
    fs, io,
    net::SocketAddr,
    panic::resume_unwind,
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Parser;
use segue_lab::{
    acked_writes::Writers,
    build,
    client::Info,
    inited::{Node, Site},
};

const POLL_PERIOD: Duration = Duration::from_millis(20);
const STATUS_PERIOD: Duration = Duration::from_millis(500);
/// Number of rounds, and of full syncs. Repetition is needed because the time for a single save or load varies by more than Segue's
/// overhead.
const REPEATS: usize = 3;
const BATCH_KEYS: u64 = 50_000;

#[derive(Parser)]
struct Arguments {
    #[arg(long, default_value_t = 5_000_000)]
    keys: u64,
    #[arg(long, default_value = "redis-6.2")]
    from: String,
    #[arg(long, default_value = "redis-8.0")]
    to: String,
    /// Acknowledged writes per second. Another client adds 1 MB/s, which overruns the default backlog in a second.
    #[arg(long, default_value_t = 500)]
    writes: u32,
    /// Measure the downtime of one server without replicas, which has these lines in its config.
    #[arg(long, value_name = "LINES")]
    single: Option<String>,
    /// Measure Debian's packages on systemd hosts against `apt-get install`, with this many servers. This requires root.
    #[arg(long, value_name = "SERVERS", value_parser = clap::value_parser!(u8).range(1..=2))]
    #[arg(conflicts_with_all = ["single", "from", "to"])]
    packages: Option<u8>,
    /// Measure only the time from a rollback's command until the old release accepts a write, with and without a standby.
    #[arg(long, conflicts_with_all = ["single", "packages"])]
    relief: bool,
    /// Measure only that time, but after all upgraded servers have been killed. They have append-only files.
    #[arg(long, conflicts_with_all = ["single", "packages", "relief"])]
    crash: bool,
    /// The binary to measure, instead of the one built from this tree.
    #[arg(long)]
    segue: Option<PathBuf>,
}

/// A node's downtime, broken down by phase.
#[derive(Clone, Copy, Debug, Default)]
struct Absence {
    /// Time for which the server was down, including the save on shutdown.
    down: Duration,
    loading: Duration,
    unlinked: Duration,
}

impl Absence {
    fn total(self) -> Duration {
        self.down + self.loading + self.unlinked
    }
}

/// One node's downtime samples for either the upgrade or the rollback.
#[derive(Clone, Default)]
struct Samples {
    with_segue: Vec<Duration>,
    plain: Vec<Duration>,
}

/// The measurements taken during one `segue upgrade` command.
struct Observed {
    absences: Vec<Absence>,
    /// The estimated and the actual time remaining when the first node finished.
    left: Option<(Duration, Duration)>,
    full_syncs: usize,
}

fn main() -> Result<()> {
    let Arguments { keys, from, to, writes, single, packages, relief, crash, segue } = Arguments::parse();
    let segue = std::path::absolute(segue.map_or_else(build::sidecar, Ok)?)?;
    if let Some(servers) = packages {
        return packages::measure(&segue, servers, keys, writes);
    }
    let mut site = Site::new(&segue, &[&from, &to], if single.is_some() { 1 } else { 3 })?;
    site.nodes[0].configure(&format!("{}\n", single.as_deref().unwrap_or_default()))?;
    if crash {
        site.nodes.iter().try_for_each(|node| node.configure(&format!("{}\n", crash::SETTINGS)))?;
    }
    site.nodes[0].start(&from, &[])?;
    fill(&mut site.nodes[0].connect()?, keys)?;
    if single.is_some() {
        site.init(&[], "")?;
        return single::measure(&site, &from, &to);
    }
    site.replicate()?;
    site.nodes[1..].iter().try_for_each(|node| node.start(&from, &[]))?;
    site.await_links()?;
    site.init(&[], "")?;
    let writers = Writers::start(
        site.nodes.iter().map(|node| SocketAddr::from(([127, 0, 0, 1], node.port))).collect(),
        writes,
    );
    if relief {
        relief::measure(&site, &from, &to)?;
    } else if crash {
        crash::measure(&site, &from, &to)?;
    } else {
        during(|is_over| write_bulk(&site, is_over), || measure(&site, &from, &to))?;
    }
    let history = writers.stop()?;
    let lost = history.lost(site.nodes[*site.masters().first().context("no master")?].port)?;
    ensure!(lost.is_empty(), "{} acknowledged writes are lost", lost.len());
    let peak_kib = |pid: u32| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        status
            .lines()
            .find_map(|line| line.strip_prefix("VmHWM:"))?
            .split_whitespace()
            .next()?
            .parse::<u64>()
            .ok()
    };
    let peak = site.sidecars.iter().filter_map(|sidecar| peak_kib(sidecar.pid())).max().unwrap_or_default();
    println!(
        "{} writes, none lost; largest sidecar: {} MiB (target: under 64)",
        history.writes.len(),
        peak >> 10
    );
    Ok(())
}

fn fill(server: &mut redis::Connection, keys: u64) -> Result<()> {
    let script = "for i = ARGV[1], ARGV[2] do if i % 5 > 0 then redis.call('set', 'key:' .. i, redis.sha1hex(i)) \
                  else redis.call('hset', 'key:' .. i, 'id', i, 'name', 'someone', 'token', redis.sha1hex(i)) end end";
    for first in (0..keys).step_by(BATCH_KEYS.try_into()?) {
        let last = keys.min(first + BATCH_KEYS) - 1;
        redis::cmd("EVAL").arg(script).arg(0).arg(first).arg(last).exec(server)?;
    }
    Ok(())
}

fn measure(site: &Site, from: &str, to: &str) -> Result<()> {
    let commands = [&*format!("start --to {to}"), "rollback"];
    let mut times = commands.map(|_| vec![Samples::default(); site.nodes.len()]);
    for round in 1..=REPEATS {
        println!("round {round}");
        // Only a replica can be restarted by hand without an outage, so each round has another master.
        let (old, master) = (*site.masters().first().context("no master")?, round % site.nodes.len());
        if old != master {
            site.segue(old, &format!("hand-over --to 127.0.0.1:{}", site.nodes[master].port))?;
            site.await_links()?;
        }
        for at in (0..site.nodes.len()).filter(|at| *at != master) {
            for (times, absence) in times.iter_mut().zip(restart_by_hand(site, at, from, to)?) {
                println!("  plain restart of n{}: {absence:.1?}", at + 1);
                times[at].plain.push(absence.total());
            }
        }
        site.await_sync()?;
        for (times, command) in times.iter_mut().zip(commands) {
            let Observed { absences, left, full_syncs } = observe(site, command)?;
            println!("  {command}: {full_syncs} full syncs");
            for (at, absence) in absences.into_iter().enumerate() {
                println!("    n{}: {absence:.1?}", at + 1);
                times[at].with_segue.push(absence.total());
            }
            let (estimated, real) = left.context("the status had no estimate after the first node")?;
            let ratio = estimated.div_duration_f64(real);
            println!(
                "    after the first node, {estimated:.1?} were estimated and {real:.1?} left: {ratio:.2}"
            );
        }
    }
    let mean = |times: &Vec<Duration>| times.iter().sum::<Duration>().as_secs_f64() / times.len() as f64;
    for (times, command) in times.iter().zip(commands) {
        for (at, samples) in times.iter().enumerate() {
            let plain = mean(&samples.plain);
            let ratio = mean(&samples.with_segue) / plain;
            println!(
                "{command}: n{} was absent for {ratio:.2} times its plain restart of {plain:.1} s",
                at + 1
            );
        }
    }
    site.upgrade(&format!("start --to {to}"))?;
    let checked = full_sync(site)?;
    site.upgrade("finalize")?;
    let plain = full_sync(site)?;
    println!(
        "full sync between upgraded nodes: {checked:.1?}; after finalize: {plain:.1?}; ratio {:.2}",
        checked.div_duration_f64(plain)
    );
    Ok(())
}

/// Restarts a server into the new release and back without Segue, and returns both downtimes. They differ because releases save and
/// load at different speeds.
fn restart_by_hand(site: &Site, at: usize, from: &str, to: &str) -> Result<[Absence; 2]> {
    let node = &site.nodes[at];
    let source = node.info()?.get("master_port").map(str::to_owned);
    let arguments: Vec<_> = source.iter().flat_map(|port| ["--replicaof", "127.0.0.1", port]).collect();
    let restart = |release: &str, change_files: &dyn Fn() -> io::Result<()>| {
        let (absences, ()) = watch(site, || {
            node.stop()?;
            change_files()?;
            node.start(release, &arguments)
        })?;
        site.await_links().map(|()| absences[at])
    };
    let (snapshot, old_snapshot) = (node.dir.join("dump.rdb"), node.dir.join("old.rdb"));
    // A server with only an append-only file writes no snapshot.
    let saves = node.settings()?.get("save").is_some_and(|points| !points.is_empty());
    let up = restart(to, &|| if saves { fs::hard_link(&snapshot, &old_snapshot) } else { Ok(()) })?;
    let back = restart(from, &|| if saves { fs::rename(&old_snapshot, &snapshot) } else { Ok(()) })?;
    Ok([up, back])
}

/// Restarts a replica without its data, and returns the median time from its start until its link is up.
fn full_sync(site: &Site) -> Result<Duration> {
    let node = site
        .nodes
        .iter()
        .find(|node| node.info().is_ok_and(|info| info.is_link_up()))
        .context("no replica")?;
    let release = site.releases()?.remove(0);
    let once = |_| {
        site.await_links()?;
        redis::cmd("CONFIG").arg(&["SET", "save", ""]).exec(&mut node.connect()?)?;
        node.stop()?;
        fs::remove_file(node.dir.join("dump.rdb"))?;
        node.start(&release, &[])?;
        let began = Instant::now();
        site.await_links()?;
        Ok(began.elapsed())
    };
    let times = (0..REPEATS).map(once).collect::<Result<Vec<_>>>()?;
    println!("full syncs: {times:.1?}");
    Ok(median(times))
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

fn observe(site: &Site, command: &str) -> Result<Observed> {
    site.await_links()?;
    let full_syncs = || site.nodes.iter().map(Node::full_syncs).sum::<usize>();
    let (before, old) = (full_syncs(), site.releases()?);
    let (absences, left) = watch(site, || {
        let (estimate, ended_at) = during(
            |is_over| first_estimate(site, &old, is_over),
            || site.upgrade(command).map(|_| Instant::now()),
        )?;
        Ok(estimate.map(|(left, at)| (left, ended_at - at)))
    })?;
    Ok(Observed { absences, left, full_syncs: full_syncs() - before })
}

/// Runs `work` while `beside` runs on another thread. The flag passed to `beside` is set once `work` finishes.
fn during<B: Send, T>(
    beside: impl FnOnce(&AtomicBool) -> B + Send,
    work: impl FnOnce() -> Result<T>,
) -> Result<(B, T)> {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let (beside, done) = (scope.spawn(|| beside(&is_over)), work());
        is_over.store(true, Relaxed);
        Ok((beside.join().map_err(|_| anyhow!("a thread panicked"))?, done?))
    })
}

/// Runs `work`, and returns each node's longest downtime during it.
fn watch<T>(site: &Site, work: impl FnOnce() -> Result<T>) -> Result<(Vec<Absence>, T)> {
    watch_each(&site.nodes, Node::info, work)
}

fn watch_each<N: Sync, T>(
    nodes: &[N],
    query: fn(&N) -> Result<Info>,
    work: impl FnOnce() -> Result<T>,
) -> Result<(Vec<Absence>, T)> {
    let probe_all = |is_over: &AtomicBool| {
        thread::scope(|scope| {
            let probes: Vec<_> = nodes
                .iter()
                .map(|node| scope.spawn(move || longest_absence(|| query(node), is_over)))
                .collect();
            probes
                .into_iter()
                .map(|probe| probe.join().unwrap_or_else(|panic| resume_unwind(panic)))
                .collect()
        })
    };
    during(probe_all, work)
}

fn longest_absence(query: impl Fn() -> Result<Info>, is_over: &AtomicBool) -> Absence {
    let (mut longest, mut current, mut seen_at) = (Absence::default(), Absence::default(), Instant::now());
    while !is_over.load(Relaxed) {
        let (part, is_back) = match query() {
            Err(_) => (&mut current.down, false),
            Ok(info) if info.get("loading") != Some("0") => (&mut current.loading, false),
            Ok(info) => (&mut current.unlinked, info.get("role") == Some("master") || info.is_link_up()),
        };
        *part += std::mem::replace(&mut seen_at, Instant::now()).elapsed();
        longest = std::cmp::max_by_key(longest, current, |absence| absence.total());
        if is_back {
            current = Absence::default();
        }
        thread::sleep(POLL_PERIOD);
    }
    longest
}

/// Waits until one node has finished, and returns the estimated time remaining from the status, along with when it was read.
fn first_estimate(site: &Site, old: &[String], is_over: &AtomicBool) -> Option<(Duration, Instant)> {
    while !is_over.load(Relaxed) {
        let status = site.status().ok()?;
        let is_done = |node: &serde_json::Value| {
            node["part"]["heading"].is_null()
                && node["release"].as_str().is_some_and(|release| !old[0].starts_with(release))
        };
        if status["nodes"].as_array()?.iter().any(is_done) {
            return Some((Duration::from_millis(status["transaction"]["left_ms"].as_u64()?), Instant::now()));
        }
        thread::sleep(STATUS_PERIOD);
    }
    None
}

/// Writes about 1 MB/s to whichever server is master.
fn write_bulk(site: &Site, is_over: &AtomicBool) {
    let (value, mut master) = ("x".repeat(50_000), 0);
    while !is_over.load(Relaxed) {
        if site.nodes[master].ask::<()>(&format!("SET bulk {value}")).is_err() {
            master = (master + 1) % site.nodes.len();
        }
        thread::sleep(Duration::from_millis(50));
    }
}
