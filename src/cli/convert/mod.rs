//! `segue convert`: translates an RDB file or an AOF.

use std::io::{self, Write};

use indicatif::BinaryBytes;
use segue_family_redis::convert::{self, Options, Report};
use segue_ops::{Error, Progress};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use super::{ConvertArgs, Failure, output::progress};

/// Converts the file IN for the target release and writes the result to OUT. Ctrl-C or SIGTERM aborts the conversion and leaves
/// OUT unchanged.
///
/// # Errors
/// Fails if a release is unknown, IN or OUT is inaccessible, the input is corrupt, or `--loss refuse` applies and the target
/// release can't represent some content. On failure, OUT is unchanged unless it is a stream.
pub async fn run(args: &ConvertArgs) -> Result<(), Failure> {
    let report = convert(args, &progress::on_stderr()).await?;
    // On stderr, because stdout may be OUT.
    let _unwritable = io::stderr().write_all(report.as_bytes());
    Ok(())
}

async fn convert(args: &ConvertArgs, progress: &Progress) -> Result<String, Failure> {
    let ConvertArgs { to, from, loss, modules, databases, renamed, json, input, output } = args.clone();
    let options = Options {
        unwraps_transactions: false,
        shares_json: convert::lists_redis_json(&args.modules),
        to,
        from,
        loss: loss.into(),
        modules,
        lacking_types: Vec::new(),
        databases,
        renamed,
        input,
        input_name: "IN".to_owned(),
        output,
    };
    // The handlers are registered before the first temporary file exists, so that it is deleted.
    let mut interrupt = signal(SignalKind::interrupt()).map_err(Failure::failed)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(Failure::failed)?;
    let interrupted = async {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    };
    let report = convert::run(&options, interrupted, progress).await.map_err(Error::from)?;
    Ok(if json { json_report(&report) } else { text_report(args, &report) })
}

/// Formats the conversion report as JSON.
fn json_report(report: &Report) -> String {
    let Report {
        copied, read_bytes, written_bytes, losses, cut_off, ignored_bytes, highest_database, ..
    } = report;
    let report = json!({
        "read_bytes": read_bytes,
        "written_bytes": written_bytes,
        "copied": copied,
        "losses": losses.to_json(),
        "cut_off": cut_off.as_ref().map(ToString::to_string),
        "ignored_bytes": ignored_bytes,
        "highest_database": highest_database,
    });
    format!("{report:#}\n")
}

/// Formats the conversion report as human-readable text.
fn text_report(args: &ConvertArgs, report: &Report) -> String {
    let Report {
        copied, read_bytes, written_bytes, losses, cut_off, ignored_bytes, highest_database, ..
    } = report;
    let read = BinaryBytes(*read_bytes);
    let written = BinaryBytes(*written_bytes);
    let out = args.output.display();
    let mut text = format!("{out}: {written} for {}, from {read}\n{losses}", args.to);
    if *copied {
        text = format!("{out}: {written}, an exact copy: {} can load IN unchanged\n", args.to);
    }
    if let Some(cut_off) = cut_off {
        text +=
            &format!("{cut_off}; the incomplete end was omitted, as a server does with aof-load-truncated\n");
    }
    if *ignored_bytes > 0 {
        text += &format!(
            "{ignored_bytes} bytes behind the end of the RDB file were omitted, as a server ignores them\n"
        );
    }
    if *highest_database > 0 && args.databases.is_none() {
        text += &format!(
            "it uses databases up to {highest_database}: for a server with fewer, such as a node of a cluster, repeat this with \
             --databases NUMBER\n"
        );
    }
    text
}

#[cfg(test)]
mod tests;
