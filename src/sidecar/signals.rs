//! Signals that a running sidecar handles.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignalEvent {
    /// SIGTERM or SIGINT: shut down. Holds the signal's name.
    Stop(&'static str),
    /// SIGHUP: reload the config.
    Reload,
    /// SIGUSR2: start a successor process that takes over.
    StartSuccessor,
}

pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
    user2: Signal,
}

impl Signals {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// A handler can't be registered.
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: signal(SignalKind::hangup())?,
            user2: signal(SignalKind::user_defined2())?,
        })
    }

    pub async fn next(&mut self) -> SignalEvent {
        tokio::select! {
            _ = self.terminate.recv() => SignalEvent::Stop("SIGTERM"),
            _ = self.interrupt.recv() => SignalEvent::Stop("SIGINT"),
            _ = self.hang_up.recv() => SignalEvent::Reload,
            _ = self.user2.recv() => SignalEvent::StartSuccessor,
        }
    }
}
