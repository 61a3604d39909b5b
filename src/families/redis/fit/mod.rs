//! Decides whether a release can start on a server's files.

mod trial;

pub use trial::{LoadingBar, Refusal, Trial, trial};
pub(crate) use trial::{cluster_port, trial_in_sandbox};
