//! Filters the Raft library's log down to what operators need.
//!
//! The library logs a line for every request to an unreachable member. At the level `info` and below, only its warnings and
//! errors are logged, and each kind at most once a minute, with the number of suppressed ones.

use std::{fmt, time::Instant};

use segue_base::log_throttle::LogThrottle;
use tracing::{Event, Level, Metadata, Subscriber, field::Field};
use tracing_subscriber::layer::{Context, Layer};

/// Prefix of the Raft library's log targets.
const LIBRARY: &str = "openraft";
/// Maximum number of characters to keep from one of the library's log messages.
const TEXT_CHARS_MAX: usize = 500;
/// Prefix of the warning for a vote that arrives after a majority has decided the election, which happens in most elections.
const LATE_VOTE: &str = "A message will be ignored because vote changed";

/// A tracing layer that re-emits the Raft library's warnings and errors as rate-limited Segue log lines. Register it after the
/// output layer. Otherwise re-emitting an event makes the original bypass the output layer's filter, and both are logged.
#[derive(Debug, Default)]
pub struct LibraryLog {
    throttle: LogThrottle,
}

impl LibraryLog {
    /// Returns whether a log event comes from the Raft library.
    #[must_use]
    pub fn is_from_library(line: &Metadata<'_>) -> bool {
        line.target().starts_with(LIBRARY)
    }
}

impl<S: Subscriber> Layer<S> for LibraryLog {
    fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
        let line = event.metadata();
        let mut text = Text::default();
        event.record(&mut text);
        if text.0.starts_with(LATE_VOTE) {
            return;
        }
        // An event's name is its position in the source.
        let Some(unsaid) = self.throttle.allow(line.name(), Instant::now()) else { return };
        let said: String = text.0.chars().take(TEXT_CHARS_MAX).collect();
        if *line.level() == Level::ERROR {
            tracing::error!(unsaid, "raft library: {said}");
        } else {
            tracing::warn!(unsaid, "raft library: {said}");
        }
    }
}

/// Collects a log event's message and fields into one string.
#[derive(Default)]
struct Text(String);

impl tracing::field::Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let gap = if self.0.is_empty() { "" } else { " " };
        self.0 += &match field.name() {
            "message" => format!("{gap}{value:?}"),
            name => format!("{gap}{name}={value:?}"),
        };
    }
}
