//! `cargo bench-peers`: compares Segue with HAProxy (forced splicing), nginx's stream module, Envoy and a direct connection, and
//! measures the cost of translation. It also compares a translator generated from a description with a hand-written one.
//!
//! Absolute figures drift with the machine's load, so each round measures every program in rotating order, and only ratios within a
//! round are compared. The other proxies are fetched into `target/peers`. The exit status indicates whether the benchmark ran, not
//! whether the goals were met.

mod backend;
mod bare;
mod commands;
mod declared;
mod goals;
mod idle;
mod memory;
mod proxy;
mod results;
mod stream;
mod svg;
mod throughput;
mod translated;
mod walk;

use std::{
    fs,
    path::PathBuf,
    process::{Command, ExitCode},
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use clap::{Parser, ValueEnum};
use segue_lab::{
    build,
    programs::{Programs, version},
    progress::Progress,
    server::{Options, Server},
    stores::Store,
    usage,
};

use goals::{Metric, Sample, SnapshotLoad, Subject};
use proxy::{Proxy, Rival, Targets};
use results::Results;

/// File descriptors needed in addition to those for connections, mostly for HAProxy's pipes.
const OTHER_FILES: u64 = 1000;
/// Connections needed in addition to the idle ones.
const OTHER_LINKS: u64 = 150;
/// Minimum connection limit for every proxy: the 1000 busy clients plus some headroom.
const LINKS_MIN: u64 = 1200;
const IDLE_LINKS: u64 = 10_000;

/// Measures Segue against HAProxy, nginx, Envoy and a direct connection.
#[derive(Parser)]
#[command(name = "cargo bench-peers")]
struct Arguments {
    /// Number of rounds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Run only these measurements
    #[arg(long, value_enum)]
    only: Vec<Measure>,
    /// The old release in the measurements rdb and sync
    #[arg(long, default_value = translated::OLDER)]
    from: String,
    /// The new release in those measurements: Redis 8.0 or later
    #[arg(long, default_value = translated::NEWER)]
    to: String,
    /// Run one short round, to check that everything works
    #[arg(long)]
    quick: bool,
    /// The segue binary to measure, instead of the one built from this tree
    #[arg(long)]
    segue: Option<PathBuf>,
    /// File for the results, instead of target/bench-peers.json
    #[arg(long)]
    json: Option<PathBuf>,
    /// File for a chart of the results against their targets
    #[arg(long)]
    svg: Option<PathBuf>,
    /// Run as the bare proxy, with pairs of a listening port and a target port
    #[arg(long, hide = true, num_args = 2..)]
    bare: Vec<u16>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Measure {
    Bulk,
    Ping,
    Commands,
    SetUp,
    Busy,
    Idle,
    Rdb,
    Sync,
    Stream,
    Memory,
    Declared,
}

impl Measure {
    /// Returns how many times this measurement is taken per round. A shared machine's speed varies within seconds, so short,
    /// alternating turns give the fairest comparison.
    const fn turns(self) -> u32 {
        match self {
            Self::Bulk | Self::Ping | Self::Commands | Self::SetUp | Self::Rdb => 5,
            Self::Sync => 2,
            Self::Busy | Self::Idle | Self::Stream | Self::Memory | Self::Declared => 1,
        }
    }

    /// Returns whether this measurement runs entirely in-process, without servers or proxies.
    fn is_in_memory(self) -> bool {
        self == Self::Declared
    }
}

/// The durations and iteration counts of the measurements.
struct Size {
    bulk_time: Duration,
    pings: usize,
    requests: u64,
    connections: u64,
    idle_links: u64,
    data_keys: u32,
    stream_commands: u64,
    turns: usize,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench-peers: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Result<()> {
    if !arguments.bare.is_empty() {
        return bare::run(arguments.bare.as_chunks().0);
    }
    let start = Instant::now();
    let progress = Progress::new("bench-peers");
    let files_max = usage::raise_file_limit(2 * (IDLE_LINKS + OTHER_LINKS) + OTHER_FILES)?;
    let size = arguments.size((files_max.saturating_sub(OTHER_FILES) / 2).saturating_sub(OTHER_LINKS));
    let rounds = if arguments.quick { 1 } else { arguments.rounds };
    let turns = size.turns;
    let is_in_memory =
        !arguments.only.is_empty() && arguments.only.iter().all(|measure| measure.is_in_memory());
    let bench = (!is_in_memory).then(|| Bench::prepare(arguments, size)).transpose()?;
    let mut results = Results::default();
    progress.expect(u64::from(rounds));
    for round in 1..=rounds {
        progress.step(format!("round {round} of {rounds}"));
        if let Some(bench) = &bench {
            bench.round(round, &mut results).with_context(|| format!("round {round}"))?;
        }
        if arguments.wants(Measure::Declared) {
            declare(turns, round, &mut results).with_context(|| format!("round {round}"))?;
        }
        progress.advance(1);
    }
    if let Some(bench) = &bench {
        bench.measure_memory(&mut results).context("memory")?;
    }
    progress.finish();
    let about = match &bench {
        Some(bench) => bench.about(rounds)?,
        None => format!("{rounds} rounds, {} processors", std::thread::available_parallelism()?),
    };
    println!("{about}, {:.0} s\n\n{}", start.elapsed().as_secs_f64(), results.table());
    let json =
        arguments.json.clone().unwrap_or_else(|| segue_lab::workspace().join("target/bench-peers.json"));
    let mut document = results.json();
    document["about"] = about.clone().into();
    fs::write(&json, format!("{document:#}\n"))
        .with_context(|| format!("cannot write {}", json.display()))?;
    if let Some(file) = &arguments.svg {
        fs::write(file, svg::svg(&results.scores(), &about))
            .with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(())
}

/// Returns the subjects in rotated order, so that each round starts with a different one.
fn rotated<T>(subjects: impl IntoIterator<Item = T>, round: u32) -> Vec<T> {
    let mut order = Vec::from_iter(subjects);
    let first = round as usize % order.len();
    order.rotate_left(first);
    order
}

/// Benchmarks the translator generated from a description against the hand-written one.
fn declare(turns: usize, round: u32, results: &mut Results) -> Result<()> {
    for change in declared::Change::ALL {
        for bytes in declared::FRAME_BYTES {
            let rates = declared::measure(change, bytes, turns)?;
            let metric = Metric::FramesPerS(change, bytes);
            results.add(round, Subject::Declared, vec![Sample(metric, rates.declared)]);
            results.add(round, Subject::ByHand, vec![Sample(metric, rates.by_hand)]);
        }
    }
    Ok(())
}

impl Arguments {
    fn size(&self, idle_links_max: u64) -> Size {
        if self.quick {
            return Size {
                bulk_time: Duration::from_millis(60),
                pings: 400,
                requests: 2000,
                connections: 80,
                idle_links: idle_links_max.min(1000),
                data_keys: 10_000,
                stream_commands: 500_000,
                turns: 20,
            };
        }
        Size {
            bulk_time: Duration::from_millis(300),
            pings: 4000,
            requests: 15_000,
            connections: 1000,
            idle_links: idle_links_max.min(IDLE_LINKS),
            data_keys: 300_000,
            stream_commands: 4_000_000,
            turns: 400,
        }
    }

    fn wants(&self, measure: Measure) -> bool {
        self.only.is_empty() || self.only.contains(&measure)
    }
}

/// The processes and settings that are shared by the whole benchmark run.
struct Bench<'a> {
    arguments: &'a Arguments,
    size: Size,
    segue: PathBuf,
    /// Tools bundled with the server, including `redis-benchmark`.
    tools: Programs,
    targets: Targets,
    _store: Server,
    proxies: Vec<Proxy>,
    translated: Option<translated::Translated>,
    stream: Option<stream::Stream>,
}

impl<'a> Bench<'a> {
    fn prepare(arguments: &'a Arguments, size: Size) -> Result<Self> {
        // A sidecar starts in a directory of its own.
        let segue = std::path::absolute(arguments.segue.clone().map_or_else(build::sidecar, Ok)?)?;
        let kind = Store::want("redis-8.0")?;
        let store = Server::start(
            &kind,
            Options::new().arguments(&[
                "--loglevel",
                "warning",
                "--maxclients",
                &size.links_max().to_string(),
            ]),
        )?;
        redis::cmd("SET").arg("key:__rand_int__").arg("x".repeat(64)).exec(&mut store.client()?)?;
        let targets = Targets { redis: store.port(), tool: backend::start()? };
        let start = |rival| Proxy::start(rival, targets, size.links_max(), &segue);
        let proxies = Rival::ALL.into_iter().map(start).collect::<Result<_>>()?;
        let syncs = arguments.wants(Measure::Rdb) || arguments.wants(Measure::Sync);
        let translated = syncs
            .then(|| translated::Translated::start(&segue, size.data_keys, &arguments.from, &arguments.to))
            .transpose()?;
        let stream = arguments.wants(Measure::Stream).then(|| stream::Stream::start(&segue)).transpose()?;
        let tools = Programs::of_store(&kind);
        Ok(Self { arguments, size, segue, tools, targets, _store: store, proxies, translated, stream })
    }

    fn round(&self, round: u32, results: &mut Results) -> Result<()> {
        for measure in Measure::value_variants().iter().filter(|measure| **measure != Measure::Idle) {
            for proxy in (0..measure.turns()).flat_map(|turn| rotated(&self.proxies, round + turn)) {
                let samples =
                    self.measure(*measure, proxy).with_context(|| format!("{measure:?} {}", proxy.rival))?;
                results.add(round, Subject::Rival(proxy.rival), samples);
            }
        }
        if let Some(translated) = &self.translated {
            self.translate(translated, round, results)?;
        }
        if let Some(stream) = &self.stream {
            let samples = stream.commands(self.size.stream_commands).context("stream")?;
            results.add(round, Subject::Translated, samples);
        }
        Ok(())
    }

    /// Measures memory usage, which doesn't drift with the machine's load. This runs last because thousands of closed connections
    /// hold their ports for a minute, which slows down port allocation for new connections.
    fn measure_memory(&self, results: &mut Results) -> Result<()> {
        if self.arguments.wants(Measure::Memory) {
            for count in memory::REPLICAS {
                results.add(1, Subject::Replicas(count), memory::replicas(&self.segue, count)?);
            }
        }
        for proxy in &self.proxies {
            let samples =
                self.measure(Measure::Idle, proxy).with_context(|| format!("Idle {}", proxy.rival))?;
            results.add(1, Subject::Rival(proxy.rival), samples);
        }
        Ok(())
    }

    /// Takes one measurement of one proxy. Returns no samples if the measurement wasn't requested or doesn't involve proxies.
    fn measure(&self, measure: Measure, proxy: &Proxy) -> Result<Vec<Sample>> {
        let size = &self.size;
        let applies = match proxy.rival {
            Rival::Bare => matches!(measure, Measure::Ping | Measure::Commands | Measure::SetUp),
            Rival::Carrying => matches!(measure, Measure::Commands | Measure::Idle),
            Rival::EnvoyRedis => measure == Measure::Commands,
            _ => true,
        };
        if !self.arguments.wants(measure) || !applies {
            return Ok(Vec::new());
        }
        match measure {
            Measure::Bulk => throughput::bulk(proxy, size.bulk_time),
            Measure::Ping => throughput::ping(proxy, size.pings),
            Measure::Commands => commands::get(proxy, &self.tools, size.requests),
            Measure::SetUp => throughput::set_up(proxy, size.connections),
            Measure::Busy => commands::busy(&self.fresh(proxy.rival)?, &self.tools, 4 * size.requests),
            Measure::Idle => idle::idle(&self.fresh(proxy.rival)?, size.idle_links),
            Measure::Rdb | Measure::Sync | Measure::Stream | Measure::Memory | Measure::Declared => {
                Ok(Vec::new())
            }
        }
    }

    fn translate(
        &self,
        translated: &translated::Translated,
        round: u32,
        results: &mut Results,
    ) -> Result<()> {
        if self.arguments.wants(Measure::Rdb) {
            let order = |turn| rotated([Subject::Translated, Subject::Walk], round + turn);
            for subject in (0..Measure::Rdb.turns()).flat_map(order) {
                results.add(round, subject, translated.rdb(subject)?);
            }
        }
        if self.arguments.wants(Measure::Sync) {
            for load in [SnapshotLoad::FromDisk, SnapshotLoad::Diskless] {
                for subject in
                    (0..Measure::Sync.turns()).flat_map(|turn| rotated(translated.syncs(), round + 2 * turn))
                {
                    results.add(round, subject, translated.sync(subject, load)?);
                }
            }
        }
        Ok(())
    }

    fn fresh(&self, rival: Rival) -> Result<Proxy> {
        Proxy::start(rival, self.targets, self.size.links_max(), &self.segue)
    }

    fn about(&self, rounds: u32) -> Result<String> {
        Ok(format!(
            "Segue {}, {rounds} rounds, HAProxy {}, nginx {}, Envoy {}, {} processors, {} idle connections",
            version(Command::new(&self.segue).arg("--version"))?,
            version(Programs::proxies()?.command("haproxy")?.arg("-v"))?,
            version(Programs::proxies()?.command("nginx")?.arg("-v"))?,
            version(Programs::envoy()?.command("envoy")?.arg("--version"))?,
            std::thread::available_parallelism()?,
            self.size.idle_links,
        ))
    }
}

impl Size {
    fn links_max(&self) -> u64 {
        LINKS_MIN.max(self.idle_links + OTHER_LINKS)
    }
}
