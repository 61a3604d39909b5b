//! Spawns the process that takes over on SIGUSR2. It is started with this process's path and arguments, so an updated binary at
//! that path takes effect.

use std::{ffi::OsString, path::PathBuf, process::Stdio};

use tokio::process::Command;

use super::takeover::READY_TIME_MAX;

const TAKEOVER: &str = "--takeover";

/// The command line of the current process.
#[derive(Clone, Debug)]
pub struct Program {
    pub path: PathBuf,
    /// The arguments, excluding the program name.
    pub arguments: Vec<OsString>,
}

/// Spawns the successor and waits for it to fail, killing it if it isn't ready within [`READY_TIME_MAX`]. On a successful
/// takeover, the caller cancels this future.
pub async fn start(program: Program) {
    let mut command = Command::new(&program.path);
    command.args(&program.arguments).stdin(Stdio::null());
    if !program.arguments.iter().any(|argument| argument == TAKEOVER) {
        command.arg(TAKEOVER);
    }
    let mut successor = match command.spawn() {
        Ok(successor) => successor,
        Err(error) => {
            tracing::error!(program = %program.path.display(), %error, "the successor can't be started: this process continues");
            return;
        }
    };
    tracing::info!(pid = successor.id(), program = %program.path.display(), "successor started");
    match tokio::time::timeout(READY_TIME_MAX, successor.wait()).await {
        Ok(Ok(status)) => {
            tracing::error!(%status, "the successor failed, see its messages above: this process continues");
        }
        Ok(Err(error)) => {
            tracing::error!(%error, "the state of the successor is unknown: this process continues")
        }
        Err(_) => {
            tracing::error!(
                "the successor was not ready within {READY_TIME_MAX:?} and is killed: this process continues"
            );
            if let Err(error) = successor.kill().await {
                tracing::error!(%error, "the successor can't be killed");
            }
        }
    }
}
