//! `segue convert`: translates an RDB file or an AOF.
//!
//! | module | contents |
//! |---|---|
//! | this file | selects the translation and runs it on a thread |
//! | `source` | opens the input: a file, or an AOF directory with a manifest |
//! | `rewrite` | streams the input through the translator to the output |
//! | `output` | writes the output atomically |
//! | `failure` | the typed error |
//! | `inspect` | checks whether a file needs converting |
//! | [`preview`] | lists what a server's files would lose in a conversion |
//! | `salvage` | finds the damage in a file, and keeps what lies before it |
//! | `loss_summary` | counts losses by kind |

mod failure;
mod inspect;
mod loss_summary;
mod output;
pub mod preview;
mod rewrite;
mod salvage;
mod source;

use std::{path::PathBuf, thread};

use segue_core::{Limits, LossPolicy, Release, Verdict};
use segue_ops::{Error, Event, Progress};
use segue_redis::{
    SharedModules, TargetStore,
    aof::{self, Layout},
    rdb,
    releases::{is_known, payload_target, read_as, stand_in, verdict},
};
use tokio::sync::oneshot;

pub use failure::{Cause, Failure};
pub use inspect::{Inspection, Inspector};
pub use output::copy_permissions;
use output::{Output, Sink};
pub use rewrite::Report;
pub(crate) use rewrite::read_chunk;
use rewrite::{Job, Work};
pub use salvage::{Cut, Damage, Salvage};
use source::Source;

/// Options for `segue convert`. See the command's help for details.
pub struct Options {
    pub to: Release,
    pub from: Option<Release>,
    pub loss: LossPolicy,
    pub modules: Vec<String>,
    /// Module types that the target server lacks, overriding `modules`. Ignored unless `from` is set.
    pub lacking_types: Vec<String>,
    /// Whether both servers have the same JSON module even if one is Redis and the other Valkey.
    pub shares_json: bool,
    /// Whether an AOF loses its `MULTI` and `EXEC`, but not the commands between them.
    pub unwraps_transactions: bool,
    pub databases: Option<u64>,
    pub renamed: Vec<(String, String)>,
    pub input: PathBuf,
    /// The name of the input, as shown in messages.
    pub input_name: String,
    pub output: PathBuf,
}

/// Converts the input for the target release and writes the result to the output. Aborts if `interrupted` completes first.
///
/// # Errors
/// Fails if a release is unknown, the input or output is inaccessible, the input is corrupt, or `--loss refuse` applies and the
/// target release can't represent some content. On failure, the output is unchanged unless it is a stream.
pub async fn run(
    options: &Options,
    interrupted: impl Future,
    progress: &Progress,
) -> Result<Report, Failure> {
    warn_of_unknown_releases(options, progress);
    let mut work = work(options)?;
    let source = Source::open(&options.input, &options.input_name)?;
    if source.directory.is_none() {
        work = work.of_single_file();
    }
    let (output, sinks) = output(options, &source, progress)?;
    progress(Event::ReadStarted(source.bytes));
    let job = Job { work, parts: source.parts, sinks, progress: progress.clone() };

    // A thread, because a task that blocks in reading a pipe would delay the exit after a signal.
    let (sender, outcome) = oneshot::channel();
    thread::spawn(move || drop(sender.send(job.run())));
    let outcome = tokio::select! {
        outcome = outcome => outcome.unwrap_or_else(|_| Err(Error::failed("the translator's thread panicked: please report this").into())),
        _ = interrupted => Err(Error::failed("interrupted").into()),
    };
    progress(Event::ReadFinished);
    let report =
        outcome.map_err(|cause| Failure { cause, output_state: Some(output.state_after_failure()) })?;
    output.commit(progress)?;
    Ok(report)
}

/// Creates the rewriter for the source and target releases in `options`.
fn work(options: &Options) -> Result<Work, Error> {
    let policy = options.loss;
    let limits = Limits::default();
    let store = target_store(options);
    let Some(from) = &options.from else {
        let mut target = payload_target(&options.to).ok_or_else(|| unknown("--to", &options.to))?;
        store.add_to(&mut target);
        let rewriter = Box::new(rdb::Rewriter::new(target, policy, limits));
        return Ok(Work::Snapshot { rewriter, progress: rdb::Progress::More, ignored_bytes: 0 });
    };
    read_as(from).ok_or_else(|| unknown("--from", from))?;
    let verdict = verdict(from, &options.to);
    if let Verdict::Refuse(refusal) = verdict {
        return Err(Error::invalid(refusal));
    }
    let rewriter =
        aof::Rewriter::new(from, &options.to, policy, limits).ok_or_else(|| unknown("--to", &options.to))?;
    let rewriter = rewriter.for_store(&store).without_module_types(&options.lacking_types);
    let rewriter = rewriter.unwrapping_transactions(options.unwraps_transactions);
    let rewriter = Box::new(rewriter.with_json_module(options.shares_json));
    Ok(Work::Log { rewriter, is_same: verdict == Verdict::Same })
}

fn target_store(options: &Options) -> TargetStore {
    let modules = shared_modules(&options.modules);
    TargetStore { modules, databases: options.databases, renamed: options.renamed.clone() }
}

/// Interprets the value of `--modules`, a list of names or `all`. A name may have a version, as in `ReJSON=80200`.
#[must_use]
pub fn shared_modules(names: &[String]) -> SharedModules {
    let has_all = names.iter().any(|name| name.eq_ignore_ascii_case("all"));
    let has_version = names.iter().any(|name| name.contains('='));
    if has_all && !has_version { SharedModules::All } else { SharedModules::Named(names.to_vec()) }
}

/// Returns whether the value of `--modules` includes RedisJSON by name.
#[must_use]
pub fn lists_redis_json(names: &[String]) -> bool {
    names.iter().any(|name| name.split('=').next() == Some("ReJSON"))
}

/// Opens the output. An AOF directory is written as a directory if the target release supports that layout, and as a single file
/// otherwise.
fn output(options: &Options, source: &Source, progress: &Progress) -> Result<(Output, Vec<Sink>), Error> {
    if let Some(directory) = &source.directory {
        let Some(from) = &options.from else {
            return Err(Error::invalid(
                "IN is an AOF directory, which does not name the release that wrote it: add --from RELEASE",
            ));
        };
        if is_known(from) && aof::layout(from) == Some(Layout::File) {
            return Err(Error::invalid(format_args!(
                "--from {from}: this release keeps its AOF in one file, but IN is an AOF directory"
            )));
        }
        if aof::layout(&options.to) == Some(Layout::Folder) {
            return Output::create_directory(&options.output, directory, &source.parts, progress);
        }
    }
    let model = source.parts.first().and_then(|part| part.metadata.as_ref());
    let (output, sink) = Output::create(&options.output, model, progress)?;
    Ok((output, vec![sink]))
}

/// Warns if `--from` or `--to` isn't in the release tables, and reports which known release is used instead.
fn warn_of_unknown_releases(options: &Options, progress: &Progress) {
    let warn = |option: &str, release: &Release, effect: &str| {
        progress(Event::Warning(format!(
            "{option} {release}: this Segue does not know the release; {effect}"
        )));
    };
    if let Some(older) = stand_in(&options.to) {
        warn("--to", &options.to, &format!("OUT gets the form of {older}, the nearest older one"));
    }
    if let Some(from) = options.from.as_ref().filter(|from| !is_known(from)) {
        match read_as(from) {
            Some(newest) if newest == *from => {
                warn("--from", from, "what no known release has is refused or omitted by name");
            }
            Some(newer) => {
                warn("--from", from, &format!("IN is read as if {newer}, the next newer one, wrote it"))
            }
            None => {}
        }
    }
}

fn unknown(option: &str, release: &Release) -> Error {
    Error::invalid(format_args!(
        "{option} {release}: unknown release; `segue verdicts redis` lists the known ones"
    ))
}
