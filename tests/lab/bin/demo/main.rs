//! `cargo demo`: upgrades a cluster from Redis 6.0 to 8.0 with a standby, lets the new release fail, rolls back and upgrades again,
//! while three Sentinels monitor the cluster and clients write to it.
//!
//! Nothing is mocked: the demo uses real servers, sidecars built from this tree, loopback connections, and clients that write
//! continuously and record every acknowledged write. The last line on stdout is
//! `demo: N writes acknowledged, L lost, E client errors, longest pause P ms, D differences`. The exit status is 0 only if L, E and
//! D are all 0 and nothing else failed.

mod cluster;
mod interruption;
mod operator;
mod refused;
mod script;
mod shards;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::Parser;
use segue_lab::acked_writes::{History, Writers};
use segue_lab::cluster::{Plan, await_in_sync};
use segue_lab::progress::Progress;
use segue_lab::server::{Options, Server};
use segue_lab::stores::{self, Store};
use segue_lab::{build, compare, data};

use cluster::Cluster;
use operator::Operator;
use script::Application;

const FROM: &str = "redis-6.0";
const TO: &str = "redis-8.0";
/// Scale factor of the cluster's initial data set; see `data::fill_core`.
const DATA_SCALE: u32 = 3;
const LOST_SHOWN_MAX: usize = 10;

/// Upgrades three nodes from Redis 6.0 to 8.0 with a standby, lets the new release fail, rolls back and upgrades again,
/// while clients write
#[derive(Parser)]
#[command(name = "cargo demo")]
struct Arguments {
    /// Writes per second
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: u32,
    /// How long all nodes must run the new release before the upgrade can be finalized
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(0..=600))]
    soak_seconds: u64,
    /// Upgrade a Redis Cluster of three shards, from 7.0 to 8.0, instead of a master with its replicas
    #[arg(long)]
    cluster: bool,
    /// The segue binary to use, instead of the one built from this tree
    #[arg(long, value_name = "FILE")]
    sidecar: Option<PathBuf>,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(outcome) => {
            println!("{outcome}");
            if outcome.is_good() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(error) => {
            eprintln!("demo: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Result of the demo, printed as its last line.
struct Outcome {
    acknowledged: usize,
    lost: usize,
    /// Number of errors that clients saw. `None` for a Redis Cluster, whose clients follow redirections.
    errors: Option<u64>,
    longest_pause: Duration,
    /// Number of differences between the servers' data. `None` for a Redis Cluster, whose replicas are not compared.
    differences: Option<u64>,
}

impl Outcome {
    fn is_good(&self) -> bool {
        self.acknowledged > 0
            && self.lost == 0
            && [self.errors, self.differences].into_iter().flatten().all(|count| count == 0)
    }
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "demo: {} writes acknowledged, {} lost, ", self.acknowledged, self.lost)?;
        self.errors.map_or(Ok(()), |errors| write!(f, "{errors} client errors, "))?;
        write!(f, "longest pause {} ms", self.longest_pause.as_millis())?;
        self.differences.map_or(Ok(()), |differences| write!(f, ", {differences} differences"))
    }
}

fn run(arguments: &Arguments) -> Result<Outcome> {
    let binary = match &arguments.sidecar {
        Some(binary) => binary.clone(),
        None => {
            show("building the sidecar");
            build::demo_sidecar()?
        }
    };
    if arguments.cluster {
        return shards::run(&binary, Duration::from_secs(arguments.soak_seconds));
    }
    show("fetching Redis 6.0 and 8.0");
    let [old, new] = fetch([FROM, TO])?;
    interruption::catch()?;

    let started = Instant::now();
    show(&format!("without Segue: a replica with {} connects to a master with {}", old.name(), new.name()));
    let newer = Server::start(&new, Options::new())?;
    show(&format!("  the replica fails: {}", refused::log_line(&old, &newer)?));
    drop(newer);

    show(&format!("with Segue: three nodes with {}, each with a sidecar and a Sentinel", old.name()));
    let mut cluster = Cluster::start(Plan::new(FROM, TO))?;
    let commands = data::fill_core(&mut cluster.sites[0].connect()?, DATA_SCALE)?;
    show(&format!("  n1 is the master, filled by {commands} commands"));
    cluster.add_sidecars(&binary)?;
    cluster.add_sentinels(&old)?;
    let operator = Operator::at(&binary, &cluster.sidecars[0], cluster.sites.len());
    let writers = Writers::start(cluster.client_links.clone(), arguments.rate);
    show("  clients write through a sidecar's link to the master");
    let soak = format!("{}s", arguments.soak_seconds);
    let outcome = upgrade_and_roll_back(&operator, &cluster, &writers, &soak).and_then(|()| {
        let history = writers.stop()?;
        compare(&cluster, &history)
    });
    interruption::check()?;
    match outcome {
        Ok(outcome) if outcome.is_good() => {
            show(&format!("finished in {:.0} s", started.elapsed().as_secs_f64()));
            Ok(outcome)
        }
        bad => {
            eprintln!("demo: failed; data and logs are kept in:");
            for folder in cluster.keep_folders() {
                eprintln!("  {}", folder.display());
            }
            bad
        }
    }
}

fn fetch([from, to]: [&str; 2]) -> Result<[Store; 2]> {
    let names = [from.parse()?, to.parse()?];
    let progress = Progress::new("stores");
    let stores = stores::fetch(&names, &progress);
    progress.finish();
    stores?.try_into().map_err(|_| anyhow::anyhow!("expected two servers"))
}

fn upgrade_and_roll_back(
    operator: &Operator,
    cluster: &Cluster,
    writers: &Writers,
    soak: &str,
) -> Result<()> {
    let start = ["start", "--to", TO, "--standby", "--soak", soak];
    let application = Application { link: cluster.client_links[0] };
    application.run_script()?;
    operator.wait_for_release(FROM)?;
    operator.run_and_show(&["plan", "--to", TO, "--standby"])?;
    operator.run_and_show(&start)?;
    operator.wait_for_phase("upgraded", writers)?;
    application.fail_until_noticed(operator)?;

    let asked_at = Instant::now();
    operator.run_and_show(&["rollback"])?;
    let relief = application.wait_until_it_works()? - asked_at;
    show(&format!("  the script works again, {:.2} s after that command", relief.as_secs_f64()));
    operator.wait_for_phase("rolled-back", writers)?;
    cluster.check("6.0.")?;

    show("the application no longer needs that script, so the second attempt is finalized");
    operator.wait_for_release(FROM)?;
    operator.run_and_show(&start)?;
    operator.wait_for_phase("upgraded", writers)?;
    operator.run_and_show(&["finalize"])?;
    operator.wait_for_phase("done", writers)?;
    operator.wait_for_release(TO)?;
    cluster.check("8.0.")
}

/// Checks that the master has every acknowledged write, and compares each replica's full data set with the master's.
fn compare(cluster: &Cluster, history: &History) -> Result<Outcome> {
    let master = await_in_sync(&cluster.sites).context("the replicas have not received all writes")?;
    let lost = history.lost(master.port)?;
    for write in lost.iter().take(LOST_SHOWN_MAX) {
        show(&format!("  lost write: {write}"));
    }
    let mut differences: u64 = 0;
    for node in cluster.sites.iter().filter(|node| node.port != master.port) {
        let comparison = compare::compare(master.port, node.port)?;
        show(&format!("  the server on port {} compared with the master: {comparison}", node.port));
        differences = differences.saturating_add(comparison.differences_total);
    }
    Ok(Outcome {
        acknowledged: history.writes.len(),
        lost: lost.len(),
        errors: Some(history.errors),
        longest_pause: history.longest_pause,
        differences: Some(differences),
    })
}

fn show(text: &str) {
    println!("demo: {text}");
}
