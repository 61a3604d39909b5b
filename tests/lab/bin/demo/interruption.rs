//! Turns Ctrl-C and SIGTERM into an error, so that the demo stops its servers. They are daemons, which neither signal reaches.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};

use anyhow::{Result, ensure};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;

static IS_REQUESTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Records the first signal from now on. A second one terminates the demo at once.
pub fn catch() -> Result<()> {
    for signal in [SIGINT, SIGTERM] {
        flag::register_conditional_default(signal, IS_REQUESTED.clone())?;
        flag::register(signal, IS_REQUESTED.clone())?;
    }
    Ok(())
}

/// Fails once a signal has arrived.
pub fn check() -> Result<()> {
    ensure!(!IS_REQUESTED.load(Relaxed), "interrupted");
    Ok(())
}
