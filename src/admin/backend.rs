//! The running sidecar, as the admin API uses it.

use std::{io, sync::Arc};

use segue_agent::control::UpgradeControl;
use segue_api::{
    ConfigStatus, LossesStatus, Status, TranslationAuditEntry, TranslationChange, TranslationStatus,
    upgrade::RehearsalStatus,
};
use segue_config::Admin;
use segue_relay::{Tap, TapFilter};

/// Access to the running sidecar. Its functions must not block, except for [`Self::reload_config`] and
/// [`Self::translation_changes`] and [`Self::rehearsal`], which read files.
pub trait AdminBackend: Send + Sync + 'static {
    fn status(&self) -> Status;

    fn losses(&self) -> LossesStatus;

    fn translation(&self) -> TranslationStatus;

    /// Lets a client watch what is translated on live links.
    ///
    /// # Errors
    /// The filter names something that does not exist, or too many watch already.
    fn tap(&self, filter: TapFilter, shows_values: bool) -> Result<Tap, String>;

    /// Changes the translation, and records its author. `who` is always present in `change`.
    ///
    /// # Errors
    /// [`ChangeRefused`]; nothing has changed then.
    fn set_translation(&self, change: TranslationChange) -> Result<TranslationStatus, ChangeRefused>;

    /// Returns the newest recorded changes of the translation, newest first, and whether there are older ones.
    ///
    /// # Errors
    /// The file of the records can't be read.
    fn translation_changes(&self) -> io::Result<(Vec<TranslationAuditEntry>, bool)>;

    /// Reads the config file again, and applies all changes or none.
    ///
    /// # Errors
    /// [`ChangeRefused`]; the previous config stays in use then.
    fn reload_config(&self) -> Result<ConfigStatus, ChangeRefused>;

    /// Returns access to the upgrade of the whole cluster.
    ///
    /// # Errors
    /// This sidecar takes no part in a mesh.
    fn upgrade(&self) -> Result<Arc<dyn UpgradeControl>, UpgradeUnavailable>;

    /// Returns the result of the last `segue rehearse` on this node.
    fn rehearsal(&self) -> Option<RehearsalStatus> {
        None
    }

    /// Returns the table `[admin]` in force.
    fn admin_config(&self) -> Admin;

    /// Returns whether clients need proof of identity to see the names of keys.
    #[doc(hidden)]
    fn hides_keys(&self) -> bool {
        false
    }

    /// Returns whether this is a name of the sidecar's host, by which clients may call it.
    fn is_own_name(&self, name: &str) -> bool;

    /// Checks whether the sidecar accepts links.
    ///
    /// # Errors
    /// The reason why it does not, for an operator.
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

/// A rejected change of the translation or the config.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ChangeRefused {
    pub kind: ChangeRefusedKind,
    /// Reason and remedy, for an operator.
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeRefusedKind {
    /// The change is invalid: an unknown mode or policy, or a config file with errors. HTTP 400.
    Invalid,
    /// An open link depends on the present setting, which `force` overrides, or the change needs a restart. HTTP 409.
    WouldBreak,
}
