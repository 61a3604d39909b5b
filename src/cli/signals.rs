//! Lets a signal interrupt a command.

use std::{io, thread, time::Duration};

use tokio::{
    signal::unix::{SignalKind, signal},
    sync::oneshot,
};

use super::Failure;

/// Grace period for noticing a signal that has already killed `ssh`, so that the interruption is reported instead of a misleading
/// SSH error.
const SIGNAL_TIME_MAX: Duration = Duration::from_millis(100);

/// Waits for SIGINT, SIGTERM or SIGHUP.
pub async fn shutdown_signal() -> io::Result<()> {
    let [mut interrupt, mut terminate, mut hang_up] =
        [signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?, signal(SignalKind::hangup())?];
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
        _ = hang_up.recv() => {}
    }
    Ok(())
}

/// Runs blocking `work` on a thread, and returns early with an error on a shutdown signal. `state` goes into that error to
/// describe what the interruption left behind.
pub async fn interruptible<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
    state: &str,
) -> Result<T, Failure> {
    let (sender, result) = oneshot::channel();
    let finished = async {
        thread::spawn(move || sender.send(work()).is_ok());
        let result = result.await.map_err(Failure::failed)?;
        tokio::time::sleep(SIGNAL_TIME_MAX).await;
        result
    };
    tokio::select! {
        // First, so that the signals are handled before anything is started.
        biased;
        _ = shutdown_signal() => Err(Failure::failed(format_args!("interrupted; {state}"))),
        result = finished => result,
    }
}
