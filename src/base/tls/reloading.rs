//! The active TLS keys, reloaded when their files change.

use std::{
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use arc_swap::ArcSwapOption;
use parking_lot::{Mutex, MutexGuard};
use prometheus::IntCounterVec;

use super::keys::{Keys, Stamps, reread};

/// Minimum interval between checks for changed files. Checks are triggered by handshakes, which can be very frequent.
const CHECK_PERIOD: Duration = Duration::from_secs(5);

/// The configured TLS keys, reloaded whenever their files change.
pub struct ReloadingKeys {
    pub(super) keys: ArcSwapOption<Keys>,
    last_check: Mutex<Check>,
    /// Counts the reloads of changed certificate files, by outcome.
    renewals: IntCounterVec,
}

struct Check {
    at: Instant,
    /// Modification times, sizes and inodes of the files that last failed to load, so that the failure is logged only once.
    refused: Option<Stamps>,
}

impl ReloadingKeys {
    #[must_use]
    pub fn new(keys: Option<Keys>, renewals: IntCounterVec) -> Self {
        let last_check = Mutex::new(Check { at: Instant::now(), refused: None });
        Self { keys: ArcSwapOption::new(keys.map(Arc::new)), last_check, renewals }
    }

    /// Replaces the keys with those of a new config.
    pub fn replace(&self, keys: Option<Keys>) {
        *self.last_check() = Check { at: Instant::now(), refused: None };
        self.keys.store(keys.map(Arc::new));
    }

    /// Returns the keys for a handshake, first checking the files for changes if a check is due. Returns `None` if the config has
    /// no `[tls]` section.
    pub async fn keys(self: &Arc<Self>) -> Option<Arc<Keys>> {
        let keys = self.keys.load_full()?;
        if !self.is_due(Instant::now()) {
            return Some(keys);
        }
        let current = self.clone();
        // If the task panics, the old keys stay in use.
        let _ = tokio::task::spawn_blocking(move || current.reload_changed(&keys)).await;
        self.keys.load_full()
    }

    /// Returns the current keys without checking the files for changes.
    pub fn in_use(&self) -> Option<Arc<Keys>> {
        self.keys.load_full()
    }

    fn is_due(&self, now: Instant) -> bool {
        let mut last_check = self.last_check();
        let is_due = now.saturating_duration_since(last_check.at) >= CHECK_PERIOD;
        if is_due {
            last_check.at = now;
        }
        is_due
    }

    /// Reloads the certificate, key and CA files if they have changed. If a renewal has replaced only some of them so far, they
    /// don't match each other and the old keys stay in use.
    pub(super) fn reload_changed(&self, keys: &Arc<Keys>) {
        let stamps = keys.present_stamps();
        if stamps == *keys.stamps() || self.last_check().refused.as_ref() == Some(&stamps) {
            return;
        }
        match reread(keys, keys.options().verify_name) {
            Ok(newer) => {
                for (key, validity) in newer.validities() {
                    if let Some(fault) = validity.fault(SystemTime::now()) {
                        tracing::warn!(key, fault, "a renewed certificate is not valid now; replace it");
                    }
                }
                // Has no effect if another config has replaced the keys in the meantime.
                self.keys.compare_and_swap(keys, Some(Arc::new(newer)));
                self.last_check().refused = None;
                self.renewals.with_label_values(&["loaded"]).inc();
                tracing::info!("the certificate files have changed and are in use");
            }
            Err(error) => {
                self.last_check().refused = Some(stamps);
                self.renewals.with_label_values(&["refused"]).inc();
                tracing::error!(%error, "cannot use the changed certificate files; the previous ones stay in use");
            }
        }
    }

    fn last_check(&self) -> MutexGuard<'_, Check> {
        self.last_check.lock()
    }
}
