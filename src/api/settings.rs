//! The settings that each sidecar reports to the others, so that any of them can show where they differ.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use segue_core::{LossPolicy, Mode};
use serde::{Deserialize, Serialize};

use crate::{SettingEnd, TranslationStatus};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeSettings {
    /// The translation that is in effect.
    pub current: Toggles,
    /// The translation once any temporary change has expired.
    pub lasting: Toggles,
    /// Whether a rule is switched off, or a peer has settings of its own.
    pub has_exceptions: bool,
    /// Whether the sidecar runs with an earlier config, because the last reload failed.
    pub has_refused_reload: bool,
    /// The setting `return_master`. Absent without `[upgrade]`, as on a witness.
    pub returns_master: Option<bool>,
    /// Whether the sidecar has discovered a manager such as Sentinel, even if that has gone silent since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_seen_manager: bool,
    /// The modes of the peers that have settings of their own.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub peer_modes: BTreeMap<String, String>,
    /// Whether an operator or an upgrade has changed the translation at run time.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_changed: bool,
    /// The replicas whose links pass this sidecar with these settings. Absent from sidecars before 0.7.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relayed_replicas: Option<BTreeSet<String>>,
    /// The latest change for all nodes, if this sidecar has refused it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused_change: Option<RefusedChange>,
    /// What an operator would have to do if the node's server bypassed the sidecars, because reconnecting it wouldn't help.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub direct_link_remedy: Option<String>,
}

/// A change for all nodes that a sidecar has not applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedChange {
    /// When the change was made, in seconds since the Unix epoch.
    pub at_unix_s: u64,
    /// Why the sidecar has refused it.
    pub why: String,
}

impl NodeSettings {
    /// Returns whether the link with a peer has to pass a sidecar for these settings to take effect. Deploying Segue doesn't
    /// disturb a working link, so the default mode needs that only once somebody has asked for it.
    #[must_use]
    pub fn need_link_with(&self, peer: &str, needs_rewrite: bool) -> bool {
        let mode = self.peer_modes.get(peer).unwrap_or(&self.current.mode);
        mode.parse().is_ok_and(|mode| needs_sidecar(&mode, needs_rewrite && self.was_changed))
    }
}

/// Returns whether a mode makes a difference to a link. `needs_rewrite` is whether its servers' releases need translation.
#[must_use]
pub const fn needs_sidecar(mode: &Mode, needs_rewrite: bool) -> bool {
    match mode {
        Mode::Off => false,
        Mode::Auto => needs_rewrite,
        Mode::Pin(_) | Mode::Shadow(_) | Mode::Upgrade(_) => true,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Toggles {
    /// `auto`, `off`, a release, or `shadow:` and a release.
    pub mode: String,
    /// `refuse` or `degrade`.
    pub loss: String,
}

impl From<&TranslationStatus> for NodeSettings {
    fn from(status: &TranslationStatus) -> Self {
        let afterwards =
            |now: &String, end: &Option<SettingEnd>| end.as_ref().map_or(now, |end| &end.then).clone();
        Self {
            current: Toggles { mode: status.mode.clone(), loss: status.loss.clone() },
            lasting: Toggles {
                mode: afterwards(&status.mode, &status.mode_ends),
                loss: afterwards(&status.loss, &status.loss_ends),
            },
            has_exceptions: !status.peers.is_empty() || !status.without_rules.is_empty(),
            peer_modes: status.peers.iter().map(|peer| (peer.peer.clone(), peer.mode.clone())).collect(),
            was_changed: !status.changes.is_empty(),
            ..Self::default()
        }
    }
}

impl Default for Toggles {
    fn default() -> Self {
        Self { mode: Mode::Auto.to_string(), loss: LossPolicy::Refuse.label().to_owned() }
    }
}

impl fmt::Display for Toggles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, loss {}", self.mode, self.loss)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_mode_needs_a_link_only_between_releases_and_on_request() {
        let unchanged = NodeSettings::default();
        assert!(!unchanged.need_link_with("n2", true));
        let changed = NodeSettings { was_changed: true, ..unchanged };
        assert_eq!([true, false].map(|differ| changed.need_link_with("n2", differ)), [true, false]);

        let peer_modes =
            [("n2", "shadow:redis-6.2"), ("n3", "off")].map(|(peer, mode)| (peer.into(), mode.into()));
        let with_peers = NodeSettings { peer_modes: peer_modes.into(), ..changed };
        assert!(with_peers.need_link_with("n2", false) && !with_peers.need_link_with("n3", true));
    }
}
