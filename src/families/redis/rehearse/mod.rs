//! `segue rehearse`: tests how much of this node's data would survive a rollback to an older release.
//!
//! A scratch server running that release replicates from the live server through a dedicated sidecar. Everything is shut down
//! afterwards, so the cluster only sees a replica connect and disconnect.
//!
//! ```text
//! live server ─► gate ─► reference server ─► sidecar ─► scratch server
//!                       live release                  older release
//! ```
//!
//! While the gate is closed, both temporary servers stay at the same offset, so they can be compared exactly even though clients
//! keep writing. If no binary is available for the reference server, the sidecar connects directly to the live server.
//!
//! | module | contents |
//! |---|---|
//! | this file | runs the steps in order |
//! | `options` | the command's options |
//! | `live` | checks that the live server can be replicated from, and monitors its load |
//! | [`commands`] | the commands that are sent to the servers |
//! | `gate` | pauses the live server's replication stream |
//! | `reference` | finds a binary for the reference server, and starts it |
//! | `sandbox` | the temporary directory, and the processes that run in it |
//! | `scratch` | starts an empty server |
//! | `sidecar` | starts the sidecar, and queries it for losses |
//! | `exact` | compares the scratch server with the reference server |
//! | `comparison` | waits for a sync, and compares with the live server if there is no reference server |
//! | `assessment` | judges the scratch server's memory, and the commands that clients call |
//! | `report` | the result |

mod assessment;
pub mod commands;
mod comparison;
mod exact;
mod gate;
mod live;
mod options;
mod reference;
mod report;
mod sandbox;
mod scratch;
mod sidecar;

use std::time::Instant;

use segue_agent::evidence::rehearsal;
use segue_config::Config;
use segue_ops::{Error, Event, Progress, Servers};
use segue_store::directory::NodeDirectory;

use live::{Live, LoadWatch};
pub use options::RehearseOptions;
use reference::{Choice, less_exact};
pub use report::{Difference, LiveReport, LossCount, Report};
use sandbox::{RehearsalSandbox, free_ports};
use scratch::ScratchSpec;
pub use scratch::{ScratchCommand, parse_command};

/// Rehearses a rollback, and saves the result for the node's sidecar to report. If `interrupted` completes first, aborts with the
/// error that it yields.
///
/// # Errors
/// Fails if the scratch server is unsuitable or can't replicate from the live server.
pub async fn run(
    options: &RehearseOptions,
    config: &Config,
    servers: &Servers,
    directory: Option<NodeDirectory>,
    interrupted: impl Future<Output = Error>,
    progress: &Progress,
) -> Result<Report, Error> {
    let live = Live::find(config, servers, directory, &options.to).await?;
    if live.is_older_than(&options.to) {
        progress(Event::Warning(format!(
            "{} is newer than the live server, so this says nothing about a rollback: give --to the release that you would return to",
            options.to
        )));
    }
    let choice = Choice::find(options, config, &live)
        .await
        .map_err(|reason| progress(Event::Step(less_exact(reason))))
        .ok();
    progress(Event::Step(live.announcement(if choice.is_some() { 2 } else { 1 })?));
    let mut sandbox = RehearsalSandbox::new(options.dir.as_deref(), progress.clone())?;
    let outcome = tokio::select! {
        // First, so that the signals are handled before anything is started.
        biased;
        error = interrupted => Err(error),
        outcome = rehearse(options, config, &live, choice.as_ref(), &mut sandbox) => outcome,
    };
    sandbox.end().await;
    let report = outcome?;
    if let Err(error) = rehearsal::save(&config.state.dir, &report.status()) {
        progress(Event::Step(format!(
            "the result is not saved, so segue upgrade plan will not mention it: {}: {error}",
            config.state.dir.display()
        )));
    }
    Ok(report)
}

async fn rehearse(
    options: &RehearseOptions,
    config: &Config,
    live: &Live,
    choice: Option<&Choice>,
    sandbox: &mut RehearsalSandbox,
) -> Result<Report, Error> {
    let started = Instant::now();
    let [copy, store, link, admin] = free_ports()?;
    let load = LoadWatch::start(&live.options);
    let reference = match choice {
        Some(choice) => choice.start(config, live, copy, sandbox).await?,
        None => None,
    };
    let wanted = ScratchSpec {
        name: "the scratch server",
        command: &options.scratch,
        release: &options.to,
        option: scratch::OPTION,
        directory: "data",
    };
    let scratch = scratch::start(&wanted, config, store, sandbox).await?;
    assessment::copy_encodings(live, &scratch.options).await.map_err(Error::failed)?;
    let copied = reference.as_ref().map(|reference| &reference.store);
    let sidecar = sidecar::start(options, config, copied, &scratch, [link, admin], sandbox).await?;
    sandbox.step(format!("{} replicates from the live server at {}", scratch.version, live.options.address));
    let compared = match &reference {
        Some(reference) => exact::run(options, &load, &scratch, reference, &sidecar, sandbox).await?,
        None => comparison::run(options, live, &load, &scratch, &sidecar, sandbox).await?,
    };
    let reference = copied.map(|copied| copied.version.as_str());
    let assessment =
        assessment::run(config, live, &scratch.options, &options.to).await.map_err(Error::failed)?;
    Ok(Report::new(assessment, live, &load, &scratch, reference, compared, started.elapsed()))
}
