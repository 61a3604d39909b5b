//! The progress events and errors that operator commands report.

use std::{fmt::Display, io, path::Path, sync::Arc};

use segue_config::ConfigError;

/// A callback that receives progress events from a running command.
pub type Progress = Arc<dyn Fn(Event) + Send + Sync>;

pub enum Event {
    /// A description of a step that has started or finished.
    Step(String),
    /// A non-fatal problem.
    Warning(String),
    /// The command has started reading its input. Holds the input's length in bytes, if known.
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
    /// The operation failed partway through. `state` describes what it left behind.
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
