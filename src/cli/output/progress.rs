//! Progress output for long-running commands. It goes to stderr because stdout may carry the command's result.

use std::{
    io::{self, Write as _},
    sync::Arc,
};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use parking_lot::Mutex;
use segue_hosts::helper::WARNING;
use segue_ops::{Event, Progress};

use crate::wrapping;

/// Prints a line to stderr, ignoring write errors.
pub(crate) fn notify(text: &str) {
    let _closed = writeln!(io::stderr(), "{}", wrapping::for_stream(&io::stderr(), text));
}

/// Begins each warning with the binary's name, which sets it apart in a container's log.
pub(crate) fn on_stderr() -> Progress {
    with_prefix("segue: ")
}

/// For a command that an operator runs, and whose warnings must not look like its errors.
pub(crate) fn for_operator() -> Progress {
    with_prefix(WARNING)
}

fn with_prefix(prefix: &'static str) -> Progress {
    let bar = Mutex::new(ProgressBar::hidden());
    Arc::new(move |event| match event {
        Event::Step(text) => notify(&text),
        Event::Warning(text) => notify(&format!("{prefix}{text}")),
        Event::ReadStarted(bytes) => *bar.lock() = progress_bar(bytes),
        Event::Read(bytes) => bar.lock().inc(bytes),
        Event::ReadFinished => bar.lock().finish_and_clear(),
    })
}

/// Creates a progress bar on stderr. It stays invisible if stderr is not a terminal.
fn progress_bar(input_bytes: Option<u64>) -> ProgressBar {
    let template = match input_bytes {
        Some(_) => "{bar:40} {binary_bytes} of {binary_total_bytes}, {binary_bytes_per_sec}, {eta} left",
        None => "{spinner} {binary_bytes}, {binary_bytes_per_sec}",
    };
    let bar = ProgressBar::with_draw_target(input_bytes, ProgressDrawTarget::stderr());
    match ProgressStyle::with_template(template) {
        Ok(style) => bar.with_style(style),
        Err(_) => bar,
    }
}
