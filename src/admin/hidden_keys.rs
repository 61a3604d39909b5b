//! Hides the names of keys from clients that `[admin] hide_keys` applies to.
//!
//! Keys are hidden in what a response is made from, so the words that are then derived from that stay whole.

use std::sync::Arc;

use segue_api::{
    LossesStatus, Status, TranslationStatus, legacy, message::HIDDEN, observed::ObservedLosses,
    upgrade::UpgradeNode,
};
use segue_upgrade::{state::State, status::redaction};

use super::http::ApiError;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Keys {
    Shown,
    Hidden,
}

impl Keys {
    pub fn apply<T: HasKeys>(self, mut value: T) -> T {
        if self == Self::Hidden {
            value.hide_keys();
        }
        value
    }
}

pub(super) trait HasKeys {
    fn hide_keys(&mut self);
}

/// Text that comes from a translator or from another sidecar.
impl HasKeys for String {
    fn hide_keys(&mut self) {
        *self = legacy::without_keys(self);
    }
}

impl HasKeys for ApiError {
    fn hide_keys(&mut self) {
        self.1.hide_keys();
    }
}

impl HasKeys for Arc<State> {
    fn hide_keys(&mut self) {
        *self = Self::new(redaction::without_keys(self));
    }
}

impl HasKeys for Vec<UpgradeNode> {
    fn hide_keys(&mut self) {
        self.iter_mut().flat_map(|node| &mut node.problems).for_each(|problem| problem.detail.hide_keys());
    }
}

impl HasKeys for Status {
    fn hide_keys(&mut self) {
        self.refusals.iter_mut().for_each(|refusal| refusal.detail.hide_keys());
        self.translation.hide_keys();
    }
}

impl HasKeys for TranslationStatus {
    fn hide_keys(&mut self) {
        self.spoken.iter_mut().flat_map(|pin| &mut pin.exceeded_by).for_each(HasKeys::hide_keys);
    }
}

impl HasKeys for ObservedLosses {
    fn hide_keys(&mut self) {
        self.losses.hide_keys();
    }
}

impl HasKeys for LossesStatus {
    fn hide_keys(&mut self) {
        for loss in &mut self.recent {
            loss.what.hide_keys();
            loss.key.iter_mut().for_each(|key| HIDDEN.clone_into(key));
        }
        self.shadow.iter_mut().for_each(|shadow| shadow.hide_keys());
    }
}

#[cfg(test)]
#[path = "hidden_keys_tests.rs"]
mod tests;
