//! The error of a conversion. `segue convert`, `segue prepare` and the host steps each word it for their own users.

use segue_ops::Error;

#[derive(Debug)]
pub struct Failure {
    pub cause: Cause,
    /// A description of the state in which the failure left the output, or `None` if the conversion hadn't started.
    pub output_state: Option<&'static str>,
}

#[derive(Debug, thiserror::Error)]
pub enum Cause {
    /// The target release can't represent some content. `remedy` refers to the flags of `segue convert`.
    #[error("refused: {refusal}")]
    Refused { refusal: String, remedy: &'static str },
    /// An input file is unreadable or damaged. The message identifies the file.
    #[error("{0}")]
    Input(String),
    #[error("cannot write OUT: {0}")]
    Output(std::io::Error),
    #[error(transparent)]
    Other(#[from] Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { cause: Cause::Other(error), output_state: None }
    }
}

/// Converts a conversion failure into the error that `segue convert` reports.
impl From<Failure> for Error {
    fn from(Failure { cause, output_state }: Failure) -> Self {
        let error = match cause {
            Cause::Refused { remedy, .. } => Self::failed(format_args!("{cause}; {remedy}")),
            Cause::Input(message) => Self::Failed(message),
            Cause::Output(_) => Self::failed(cause),
            Cause::Other(error) => error,
        };
        match output_state {
            Some(state) => Self::Aborted { cause: error.to_string(), state },
            None => error,
        }
    }
}
