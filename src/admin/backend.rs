//! The interface between the admin API and the running sidecar.

use std::{io, sync::Arc};

use segue_agent::control::UpgradeControl;
use segue_api::{
    ConfigStatus, LossesStatus, Status, TranslationAuditEntry, TranslationChange, TranslationStatus,
    upgrade::RehearsalStatus,
};
use segue_config::Admin;
use segue_relay::{RelayContext, Tap, TapFilter};

/// The interface through which the admin API queries and controls the running sidecar. Methods must not block, except for
/// [`Self::reload_config`], [`Self::translation_changes`] and [`Self::rehearsal`], which read files.
pub trait AdminBackend: Send + Sync + 'static {
    fn status(&self) -> Status;

    fn losses(&self) -> LossesStatus;

    fn translation(&self) -> TranslationStatus;

    /// Opens a tap, which streams the translations made on live links to a client.
    ///
    /// # Errors
    /// `filter` refers to an unknown peer, rule or link, or too many taps are already open.
    fn tap(&self, filter: TapFilter, shows_values: bool) -> Result<Tap, String>;

    /// Changes the translation settings and records the author. `change.who` is always set.
    ///
    /// # Errors
    /// Returns [`ChangeRefused`] and leaves the settings unchanged.
    fn set_translation(&self, change: TranslationChange) -> Result<TranslationStatus, ChangeRefused>;

    /// Returns the most recent translation changes, newest first, and whether older ones exist.
    ///
    /// # Errors
    /// The audit file can't be read.
    fn translation_changes(&self) -> io::Result<(Vec<TranslationAuditEntry>, bool)>;

    /// Reloads the config file, applying either all changes or none.
    ///
    /// # Errors
    /// Returns [`ChangeRefused`] and keeps the previous config in effect.
    fn reload_config(&self) -> Result<ConfigStatus, ChangeRefused>;

    /// Returns a handle for controlling cluster-wide upgrades.
    ///
    /// # Errors
    /// This sidecar is not a member of a mesh.
    fn upgrade(&self) -> Result<Arc<dyn UpgradeControl>, UpgradeUnavailable>;

    /// Returns the result of the last `segue rehearse` on this node.
    fn rehearsal(&self) -> Option<RehearsalStatus> {
        None
    }

    /// Returns the sidecar's relay, for the queries that have no method here.
    #[doc(hidden)]
    fn relay(&self) -> Option<&RelayContext> {
        None
    }

    /// Returns the current `[admin]` settings.
    fn admin_config(&self) -> Admin;

    /// Returns whether clients must authenticate to see key names.
    #[doc(hidden)]
    fn hides_keys(&self) -> bool {
        false
    }

    /// Returns whether `name` is one of the host names that clients may use to address this sidecar.
    fn is_own_name(&self, name: &str) -> bool;

    /// Checks that the sidecar is ready to accept links.
    ///
    /// # Errors
    /// A message for the operator that explains why it is not ready.
    fn ready(&self) -> Result<(), String>;

    fn gather_metrics(&self) -> Vec<prometheus::proto::MetricFamily>;
}

/// Reason why a sidecar can't control upgrades.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpgradeUnavailable {
    #[error("this sidecar has no mesh: add [mesh] and [upgrade] to the config of every node")]
    NoMesh,
    #[error("this sidecar does not take part in the mesh yet: {0}; it tries again every few seconds")]
    NotJoined(String),
}

/// Error returned when a translation change or config reload is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ChangeRefused {
    pub kind: ChangeRefusedKind,
    /// The reason and the remedy, worded for an operator.
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeRefusedKind {
    /// The change is invalid: an unknown mode or policy, or a config file with errors. HTTP 400.
    Invalid,
    /// The change needs a restart, or it would break an open link and the request doesn't set `force`. HTTP 409.
    WouldBreak,
}
