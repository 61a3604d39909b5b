//! The released interface of `segue hand-over`, whose successor is an address.

use std::{ffi::OsString, path::PathBuf, time::Duration};

use clap::Args;
use segue_config::{KnownProtocol, StoreAddress, time::time};
use segue_container::Environment;

use crate::cli::{
    Failure,
    container::TargetArgs,
    deployed::successor::Successor,
    hand_over::{HAND_OVER_HELP, HandOver, move_role},
};

#[derive(Clone, Debug, Args)]
#[command(after_help = HAND_OVER_HELP)]
pub struct HandOverArgs {
    /// Replica that becomes master [default: the one with the best priority that started last].
    #[arg(long, value_name = "HOST:PORT")]
    pub to: Option<StoreAddress>,
    /// How long to keep retrying.
    #[arg(long, value_name = "TIME", value_parser = time, default_value = "15s")]
    pub timeout: Duration,
    /// Also append the output to this file. Kubernetes discards the output of hooks.
    #[arg(long, value_name = "FILE")]
    pub log: Option<PathBuf>,
    /// Command to run after the switchover, even if it fails.
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
    #[command(flatten)]
    pub target: TargetArgs,
}

/// Runs `segue hand-over`.
///
/// # Errors
/// Fails if the switchover fails or the trailing command can't be executed.
pub async fn run(
    args: &HandOverArgs,
    known: &[KnownProtocol<'_>],
    environment: Environment<'_>,
) -> Result<(), Failure> {
    let HandOverArgs { to, timeout, log, command, target } = args.clone();
    move_role(
        &HandOver {
            json: false,
            to: to.map(Successor::Address),
            timeout,
            waive: Vec::new(),
            log,
            command,
            target,
        },
        known,
        environment,
    )
    .await
}
