//! `segue rescue`: makes a server start again after its release has changed or its files were damaged.
//!
//! Every repair is made on a copy, which the installed server has to load before anything is changed. The repaired files then
//! replace the originals, which are kept.
//!
//! Internal crate. It may depend on the Redis family and its container crate, and only the root crate may depend on it.
//!
//! | module | contents |
//! |---|---|
//! | `target` | finds the unit, the container or the directory that the operator means |
//! | `subject` | the server: its command line, config and user |
//! | `steps` | runs the steps of a rescue and of its undo in order |
//! | `plan` | stages the repairs, and carries them out |
//! | `owners` | gives files to the server's user |
//! | `left_behind` | the data and config of a product that the distribution has replaced |
//! | `config` | adapts the config |
//! | `data_set` | the files that belong to the server |
//! | `copies` | all data sets in its directory |
//! | `offers` | points to a better one, and keeps the server from overwriting it |
//! | `manifest` | rebuilds the manifest of an append-only file |
//! | `data` | cuts damaged files, and has [`prepare`](segue_container::prepare) convert them |
//! | `workspace` | the directory in which that happens |
//! | `trial` | has the server load the result |
//! | `install` | puts the repaired files in place, and undoes that |
//! | `service`, `query` | control the server's unit or container, and check the running server |
//! | `docker` | runs all this in a container's image |
//! | `report` | what was found and done |

mod config;
mod copies;
mod data;
mod data_set;
mod docker;
mod install;
mod left_behind;
mod manifest;
mod offers;
mod owners;
mod plan;
mod query;
mod report;
mod service;
mod steps;
mod subject;
mod target;
mod trial;
mod workspace;

use std::{
    ffi::OsString,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Result, anyhow};
use segue_container::{Environment, Waiver};
use segue_core::LossPolicy;
use segue_hosts::account::Account;
use segue_ops::Progress;
use serde::{Deserialize, Serialize};

pub use docker::serve_in_container;
pub use report::{CopyReport, Kind, Repair, Report, RescueOutcome, counted};
use target::Target;
pub use workspace::Interruption;

const UNCHANGED: &str = "Nothing was changed";

/// How the operator has specified the server. See the command's help for details.
pub struct Selection {
    /// A unit, a container, a Compose service, a config file or a data directory.
    pub target: Option<PathBuf>,
    pub program: Option<PathBuf>,
    pub command: Vec<OsString>,
}

/// What the operator asks for and accepts.
#[derive(Clone, Serialize, Deserialize)]
pub struct Options {
    pub undoes: bool,
    /// Whether the rescue must not even link a file.
    pub is_dry_run: bool,
    /// The data set from which the server is to start, instead of its own files.
    pub from: Option<PathBuf>,
    pub accepts_losses: bool,
    pub snapshot_age_max: Duration,
    pub waivers: Vec<Waiver>,
}

/// The means of a rescue to reach its operator.
pub struct Context<'a> {
    pub progress: &'a Progress,
    /// Shows a plan, and returns whether to carry it out.
    pub consent: &'a dyn Fn(&Report) -> bool,
    pub interruption: &'a Interruption,
    pub environment: Environment<'a>,
}

impl Options {
    const fn loss(&self) -> LossPolicy {
        if self.accepts_losses { LossPolicy::Degrade } else { LossPolicy::Refuse }
    }
}

/// Finds out why a server doesn't start, and repairs that if the operator agrees. Or undoes the last rescue.
///
/// # Errors
/// Fails if the cause can't be repaired. The message says whether anything was changed.
pub fn run(selection: &Selection, options: &Options, context: &Context<'_>) -> Result<Report> {
    let mut report = match target::find(selection)? {
        Target::Local(subject) => steps::run(&subject, options, context)?,
        Target::Container(container) => docker::rescue(&container, options, context)?,
    };
    if selection.target.is_none() && !options.undoes {
        // A failed Sentinel may be what the operator has come for.
        for diagnosis in target::failed_sentinels() {
            match report.outcome {
                RescueOutcome::Running if report.problem.is_none() => report.problem = Some(diagnosis),
                _ => report.warnings.push(diagnosis),
            }
        }
    }
    Ok(report)
}

/// Feeds `text` to every parser of server replies and container commands, and to those of Docker's output and of the names of
/// append-only parts.
pub fn fuzz_answer(text: &str) {
    segue_container::fuzz_answer(text);
    drop((docker::Container::parse_all(text), manifest::part_named(text.as_bytes(), "a".as_ref())));
}

/// Adds to an error that nothing was changed. The refusals of a conversion include that already.
fn unchanged(error: anyhow::Error) -> anyhow::Error {
    if error.is::<segue_ops::Error>() { error } else { anyhow!("{error:#}\n{UNCHANGED}") }
}

/// Runs a future on this thread, and so with the privileges to which [`Account::run`] has dropped.
fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work)
}

/// Returns the account of a file's owner.
fn owner_of(path: &Path) -> Option<Account> {
    fs::metadata(path).ok().map(|file| Account { uid: file.uid(), gid: file.gid(), groups: Vec::new() })
}

/// Lists the entries of a directory. Yields nothing if it can't be read.
fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}
