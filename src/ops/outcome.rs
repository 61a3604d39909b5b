//! The progress and the errors that engines report.

use std::{fmt::Display, io, path::Path, sync::Arc};

use segue_config::ConfigError;

/// Sink for the events of a running engine.
pub type Progress = Arc<dyn Fn(Event) + Send + Sync>;

pub enum Event {
    /// Description of a step that has started or finished.
    Step(String),
    /// Problem that doesn't stop the engine.
    Warning(String),
    /// The engine starts to read its input, whose length in bytes may be unknown.
    ReadStarted(Option<u64>),
    /// Number of bytes read since the previous event.
    Read(u64),
    ReadFinished,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// An option is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The operation failed or was refused.
    #[error("{0}")]
    Failed(String),
    /// The operation stopped midway and left its output in this state.
    #[error("{cause}; {state}")]
    Aborted { cause: String, state: &'static str },
}

impl Error {
    pub fn invalid(message: impl Display) -> Self {
        Self::Invalid(message.to_string())
    }

    /// Returns a function that describes an I/O error as `cannot VERB PATH: …`.
    pub fn cannot(verb: &str, path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |error| Self::Failed(format!("cannot {verb} {}: {error}", path.display()))
    }

    pub fn failed(message: impl Display) -> Self {
        Self::Failed(message.to_string())
    }
}
