//! Compares the run times of `segue prepare` and `segue rescue` with the server's startup time on the same volume.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, bail, ensure};
use clap::Parser;
use segue_lab::{
    build,
    child::ChildProcess,
    client, port,
    server::{Options, Server},
    stores::Store,
};

const WRITER: &str = "redis-8.0";
const BATCH_KEYS: u64 = 10_000;
const POLL_PERIOD: Duration = Duration::from_millis(2);

#[derive(Parser)]
struct Arguments {
    #[arg(long, default_value_t = 5_000_000)]
    keys: u64,
    /// Releases that start on the files of Redis 8.0.
    #[arg(long, value_delimiter = ',', default_value = "redis-8.0,valkey-8.1,redis-6.2")]
    to: Vec<String>,
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// The binary to measure, instead of the one built from this tree.
    #[arg(long)]
    segue: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug)]
enum Files {
    Snapshot,
    /// An append-only file that was never rewritten, so that it has a command for each key.
    Log,
}

impl Files {
    fn name(self) -> &'static str {
        match self {
            Self::Snapshot => "dump.rdb",
            Self::Log => "appendonlydir",
        }
    }

    fn options(self) -> [&'static str; 6] {
        let appends = match self {
            Self::Snapshot => "no",
            Self::Log => "yes",
        };
        ["--appendonly", appends, "--auto-aof-rewrite-percentage", "0", "--save", "9999 1"]
    }
}

#[derive(Clone, Copy)]
enum Subcommand {
    Prepare,
    /// Besides converting, it has the server load and save a copy. Its peak is that of Segue alone.
    Rescue,
}

impl Subcommand {
    /// Returns its name, and the flag that makes it do its work and nothing else.
    fn words(self) -> [&'static str; 2] {
        match self {
            Self::Prepare => ["prepare", "--only"],
            Self::Rescue => ["rescue", "--yes"],
        }
    }
}

struct Round {
    segue: Duration,
    start: Duration,
    peak_bytes: u64,
    has_converted: bool,
}

impl Round {
    fn percent(&self) -> f64 {
        100.0 * self.segue.as_secs_f64() / self.start.as_secs_f64()
    }
}

fn main() -> Result<()> {
    let Arguments { keys, to, rounds, segue } = Arguments::parse();
    let segue = std::path::absolute(segue.map_or_else(build::sidecar, Ok)?)?;
    let mut writer = Server::start(&Store::want(WRITER)?, Options::new().arguments(&Files::Log.options()))?;
    fill(&writer, keys)?;
    redis::cmd("SAVE").exec(&mut writer.client()?)?;
    writer.kill9()?;
    // The kernel would otherwise write these files during the first rounds.
    rustix::fs::sync();

    println!("{keys} keys of {WRITER}; the median of {rounds} rounds");
    for subcommand in [Subcommand::Prepare, Subcommand::Rescue] {
        println!(
            "\nfiles     release     converted {:>9}    start    added      range   peak",
            subcommand.words()[0]
        );
        for files in [Files::Snapshot, Files::Log] {
            for release in &to {
                let (store, original) = (Store::want(release)?, writer.folder().join(files.name()));
                let measure = |_| round((&segue, subcommand), &store, files, &original, keys);
                let mut rounds = (0..rounds).map(measure).collect::<Result<Vec<_>>>()?;
                rounds.sort_by(|one, other| one.percent().total_cmp(&other.percent()));
                print_row(files, release, &rounds);
            }
        }
    }
    Ok(())
}

/// Fills the server with keys. Every fifth key is a small hash, and the rest are strings, a quarter of which have a TTL.
fn fill(server: &Server, keys: u64) -> Result<()> {
    let mut connection = server.client()?;
    for first in (0..keys).step_by(BATCH_KEYS.try_into()?) {
        let mut batch = redis::pipe();
        for number in first..keys.min(first + BATCH_KEYS) {
            let key = format!("key:{number}");
            let token = format!(
                "{:040x}",
                u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
            );
            match number % 5 {
                0 => batch.cmd("HSET").arg(key).arg("id").arg(number).arg("token").arg(token),
                1 => batch.cmd("SET").arg(key).arg(token).arg("EX").arg(86_400),
                _ => batch.cmd("SET").arg(key).arg(token),
            };
        }
        batch.exec(&mut connection)?;
    }
    Ok(())
}

fn round(
    (segue, subcommand): (&Path, Subcommand),
    store: &Store,
    files: Files,
    original: &Path,
    keys: u64,
) -> Result<Round> {
    let volume = tempfile::tempdir()?;
    // Neither Segue nor a server without clients writes to the files, so links serve as a copy.
    ensure!(Command::new("cp").arg("-al").args([original, volume.path()]).status()?.success());

    let mut command = Command::new(segue);
    let [name, flag] = subcommand.words();
    command.arg(name).arg(volume.path()).arg("--program").arg(&store.server);
    command
        .args([flag, "--", "redis-server"])
        .args(files.options())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    // The originals show whether there was a conversion.
    command.env("SEGUE_ROOM_CHECK", "off");
    let (began, mut peak_bytes) = (Instant::now(), 0);
    let mut process = ChildProcess::spawn(&mut command)?;
    let status = loop {
        if let Some(status) = process.exited()? {
            break status;
        }
        peak_bytes = process.memory().map_or(peak_bytes, |memory| memory.resident_peak_bytes);
        thread::sleep(POLL_PERIOD);
    };
    let took = began.elapsed();
    ensure!(status.success(), "{command:?} has failed");

    let has_converted = fs::exists(volume.path().join("segue-originals-1"))?;
    Ok(Round { segue: took, start: start(store, files, volume.path(), keys)?, peak_bytes, has_converted })
}

/// Starts a server, and returns how long it takes to load all keys.
fn start(store: &Store, files: Files, volume: &Path, keys: u64) -> Result<Duration> {
    let port = port::free()?;
    let mut command = Command::new(&store.server);
    command.args(["--bind", "127.0.0.1", "--port", &port.to_string()]).args(files.options());
    let began = Instant::now();
    let mut server = ChildProcess::spawn(command.current_dir(volume).stdout(Stdio::null()))?;
    let count = || redis::cmd("DBSIZE").query::<u64>(&mut client::connect(port).ok()?).ok();
    while server.exited()?.is_none() {
        if let Some(loaded) = count() {
            ensure!(loaded == keys, "{} has loaded {loaded} keys", store.name());
            return Ok(began.elapsed());
        }
        thread::sleep(10 * POLL_PERIOD);
    }
    bail!("{} has exited", store.name())
}

/// Prints a result row for the median round. `rounds` must be sorted by ratio.
fn print_row(files: Files, release: &str, rounds: &[Round]) {
    let (median, files) = (&rounds[rounds.len() / 2], format!("{files:?}"));
    let range = format!("{:.1}-{:.1}", rounds[0].percent(), rounds[rounds.len() - 1].percent());
    println!(
        "{files:<9} {release:<11} {:<9} {:>7.2} s {:>6.2} s {:>6.1} % {range:>10} {:>3} MiB",
        if median.has_converted { "yes" } else { "no" },
        median.segue.as_secs_f64(),
        median.start.as_secs_f64(),
        median.percent(),
        rounds.iter().map(|round| round.peak_bytes).max().unwrap_or(0) >> 20,
    );
}
