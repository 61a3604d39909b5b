//! Reports the progress of long-running tasks, as a progress bar on a terminal and as plain lines otherwise.

use std::borrow::Cow;

use indicatif::{ProgressBar, ProgressStyle};

/// Displays the progress of a task with many steps. It can be shared between threads.
#[derive(Debug)]
pub struct Progress {
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Quiet,
    Bar(ProgressBar),
    Lines { prefix: &'static str },
}

impl Progress {
    /// Creates a progress bar if stderr is a terminal. Otherwise, each step prints a line that begins with `prefix`.
    #[must_use]
    pub fn new(prefix: &'static str) -> Self {
        let bar = ProgressBar::new(0);
        if bar.is_hidden() {
            return Self { kind: Kind::Lines { prefix } };
        }
        let template = format!("{prefix} {{bar:30}} {{pos}}/{{len}} {{elapsed}} {{wide_msg}}");
        if let Ok(style) = ProgressStyle::with_template(&template) {
            bar.set_style(style);
        }
        bar.enable_steady_tick(std::time::Duration::from_millis(120));
        Self { kind: Kind::Bar(bar) }
    }

    #[must_use]
    pub const fn quiet() -> Self {
        Self { kind: Kind::Quiet }
    }

    /// Adds steps to the total.
    pub fn expect(&self, steps: u64) {
        if let Kind::Bar(bar) = &self.kind {
            bar.inc_length(steps);
        }
    }

    /// Shows the current step.
    pub fn step<'a>(&self, what: impl Into<Cow<'a, str>>) {
        let what = what.into();
        match &self.kind {
            Kind::Quiet => {}
            Kind::Bar(bar) => bar.set_message(what.into_owned()),
            Kind::Lines { prefix } => eprintln!("{prefix}: {what}"),
        }
    }

    /// Marks `steps` more steps as completed.
    pub fn advance(&self, steps: u64) {
        if let Kind::Bar(bar) = &self.kind {
            bar.inc(steps);
        }
    }

    /// Prints a message that the progress bar won't overwrite.
    pub fn note(&self, text: &str) {
        match &self.kind {
            Kind::Quiet => {}
            Kind::Bar(bar) => bar.println(text),
            Kind::Lines { prefix } => eprintln!("{prefix}: {text}"),
        }
    }

    pub fn finish(&self) {
        if let Kind::Bar(bar) = &self.kind {
            bar.finish_and_clear();
        }
    }
}
