//! The error type of CLI commands, and their exit codes.

use std::{
    fmt,
    io::{self, Write},
    process::ExitCode,
};

use segue_config::ConfigError;
use segue_ops::{Error, init::Instance};

use crate::wrapping;

/// A CLI command's error, consisting of a message and an exit code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub exit: Exit,
    /// The complete text to print to stderr, prefixed with the program name or with a file and line.
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Exit code 1: the command failed or was refused.
    Failed,
    /// Exit code 2: the command line or the config file is invalid.
    Usage,
    /// Exit code 3: the upgrade paused while the command was waiting for it.
    Paused,
    /// Exit code 4: the upgrade ended in a different phase than the command was waiting for.
    Missed,
    /// Exit code 5: the wait timed out.
    TimedOut,
}

impl Failure {
    pub fn failed(message: impl fmt::Display) -> Self {
        Self { exit: Exit::Failed, message: format!("segue: {message}") }
    }

    /// Prints the message to stderr and returns the exit code.
    pub fn report(&self) -> ExitCode {
        // If stderr is closed, only the exit code can report the error.
        let _unwritable = writeln!(io::stderr(), "{}", wrapping::for_stream(&io::stderr(), &self.message));
        match self.exit {
            Exit::Failed => ExitCode::from(1),
            Exit::Usage => ExitCode::from(2),
            Exit::Paused => ExitCode::from(3),
            Exit::Missed => ExitCode::from(4),
            Exit::TimedOut => ExitCode::from(5),
        }
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        let lacks_default = error.file.as_os_str() == &*Instance::default().config() && !error.file.exists();
        let remedy = if lacks_default { "; specify the sidecar's config with --config" } else { "" };
        Self { exit: Exit::Usage, message: format!("{error}{remedy}") }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Config(error) => error.into(),
            Error::Invalid(message) => Self { exit: Exit::Usage, ..Self::failed(message) },
            Error::Failed(message) => Self::failed(message),
            Error::Aborted { cause, state } => Self::failed(format_args!("{cause}\nsegue: {state}")),
        }
    }
}
