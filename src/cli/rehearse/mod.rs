//! `segue rehearse`: shows what an older release would hold of this node's data.
//!
//! A scratch store of that release follows the live store through a sidecar of its own. Everything is ended afterwards, and the
//! cluster does not notice more than a replica that comes and goes.
//!
//! ```text
//! live store ─► gate ─► reference store ─► sidecar ─► scratch store
//!                       live release                  older release
//! ```
//!
//! While the gate is closed, both stores of the rehearsal stand still at the same offset, so that they can be compared exactly
//! although clients write. Without a program for the reference store, the scratch store follows the live one directly.
//!
//! | module | holds |
//! |---|---|
//! | this file | the command line, and the order of events |
//! | `live` | the live store: whether it can be followed, and what it bears |
//! | `gate` | holds back the stream of the live store |
//! | `reference` | finds the program of the reference store, and starts it |
//! | `stage` | the temporary folder, and the programs that run there |
//! | `scratch` | starts an empty store |
//! | `sidecar` | starts the sidecar, and asks it for losses |
//! | `exact` | compares the scratch store with the reference store |
//! | `comparison` | waits for a sync; without a reference store, compares with the live one |
//! | `report` | the result as a table and as JSON |

mod comparison;
mod exact;
mod gate;
mod live;
mod reference;
mod report;
mod scratch;
mod sidecar;
mod stage;

use std::{
    io::{self, Write as _},
    path::{Path, PathBuf},
    time::Instant,
};

use clap::Args;
use segue_agent::rehearsal;
use segue_config::{Config, KnownProtocol};
use segue_core::Release;

use self::{
    live::{Live, LoadWatch},
    reference::{Choice, tell_less_exact},
    report::Report,
    scratch::Wanted,
    stage::{Stage, free_ports},
};
use super::{ConfigArgs, Exit, Failure, command_words, print, upgrade::shutdown_signal};

/// Largest value of `--keys`.
const KEYS_MAX: u64 = segue_family_redis::rehearsal::KEYS_MAX as u64;

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Example:
  segue rehearse --to redis-6.0 --scratch '/opt/redis-6.0/bin/redis-server --port {port}'

It starts the scratch store on this host, and lets it follow the store of the config file
through a sidecar of its own. It compares all keys, then those that clients write meanwhile,
and ends what it has started. Run it on the node of a replica, which then bears the load of
the snapshot.

Memory: two scratch stores hold the data, the one of the older release and a reference store
of the live release. The second one needs the live store's program on this host, or --reference.
Without it, a sample of keys is compared while clients write, which is less exact.

Exit code 0: nothing differs and nothing is lost. 1: something does or is, or it failed.")]
pub struct RehearseArgs {
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Older release, such as redis-6.0.
    #[arg(long, value_name = "RELEASE")]
    pub to: Release,
    /// Command that runs a store of that release, with {port} where it has to listen. It runs in an empty folder, unless {dir} tells
    /// it where to keep its data.
    #[arg(long, value_name = "COMMAND", value_parser = scratch::parse_command)]
    pub scratch: scratch::ScratchCommand,
    /// The same for a store of the live release [default: the program of the live store].
    #[arg(long, value_name = "COMMAND", value_parser = scratch::parse_command)]
    pub reference: Option<scratch::ScratchCommand>,
    /// Number of newly written keys to compare after the snapshot; without a reference store, of all keys.
    #[arg(long, value_name = "N", default_value_t = KEYS_MAX, value_parser = clap::value_parser!(u64).range(1..=KEYS_MAX))]
    pub keys: u64,
    /// Folder for the temporary files, which take as much space as two snapshots [default: that of the system].
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Rehearses the way back to an older release, and prints what that release would hold. `program` is this program, which runs the
/// sidecar.
///
/// # Errors
/// The older release would lack something, the scratch store is unsuitable, or the live store can't be followed.
pub async fn run(
    args: &RehearseArgs,
    protocols: &[KnownProtocol<'_>],
    program: &Path,
) -> Result<(), Failure> {
    let config = Config::load(&args.config.config, protocols)?;
    let live = Live::find(&config, &args.to).await?;
    let choice = match Choice::find(args, &live).await {
        Ok(choice) => Some(choice),
        Err(reason) => {
            tell_less_exact(&reason);
            None
        }
    };
    tell(&live.announcement(if choice.is_some() { 2 } else { 1 })?);
    let mut stage = Stage::new(args.dir.as_deref())?;
    let outcome = tokio::select! {
        // First, so that the signals are handled before anything is started.
        biased;
        signal = shutdown_signal() => Err(Failure::failed(match signal {
            Ok(()) => "interrupted".to_owned(),
            Err(error) => format!("cannot handle signals: {error}"),
        })),
        outcome = rehearse(args, &config, &live, choice.as_ref(), program, &mut stage) => outcome,
    };
    stage.end().await;
    let report = outcome?;
    if let Err(error) = rehearsal::save(&config.state.dir, &report.status()) {
        tell(&format!(
            "the result is not saved, so segue upgrade plan will not mention it: {}: {error}",
            config.state.dir.display()
        ));
    }
    print(&if args.json { report.json()? } else { report.text() })?;
    match report.shortfall() {
        None => Ok(()),
        Some(shortfall) => Err(Failure { exit: Exit::Failed, message: format!("segue: {shortfall}") }),
    }
}

async fn rehearse(
    args: &RehearseArgs,
    config: &Config,
    live: &Live,
    choice: Option<&Choice>,
    program: &Path,
    stage: &mut Stage,
) -> Result<Report, Failure> {
    let started = Instant::now();
    let [copy, store, link, admin] = free_ports()?;
    let load = LoadWatch::start(&live.options);
    let reference = match choice {
        Some(choice) => choice.start(config, live, copy, stage).await?,
        None => None,
    };
    let wanted = Wanted {
        name: "the scratch store",
        command: &args.scratch,
        release: &args.to,
        option: scratch::OPTION,
        folder: "data",
    };
    let scratch = scratch::start(&wanted, config, store, stage).await?;
    let copied = reference.as_ref().map(|reference| &reference.store);
    let sidecar = sidecar::start(args, config, program, copied, &scratch, [link, admin], stage).await?;
    tell(&format!("{} follows the live store at {}", scratch.version, live.options.address));
    let compared = match &reference {
        Some(reference) => exact::run(args, &load, &scratch, reference, &sidecar, stage).await?,
        None => comparison::run(args, live, &load, &scratch, &sidecar, stage).await?,
    };
    let reference = copied.map(|copied| copied.version.as_str());
    Ok(Report::new(&args.to, live, &load, &scratch, reference, compared, started.elapsed()))
}

/// Tells the operator about the progress, on stderr because stdout may be read by a program.
fn tell(text: &str) {
    // Without a reader, there is nobody to tell.
    let _unwritable = writeln!(io::stderr(), "{text}");
}
