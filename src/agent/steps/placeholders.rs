//! The values of a hook's placeholders, as far as they don't need a running upgrade.

use segue_config::hook::Placeholder;
use segue_core::Release;
use segue_store::control::DataPlan;

/// The values of the placeholders that describe a node's change of release.
pub struct ReleaseValues<'a> {
    /// The release that the node switches to, which is `from` in a rollback.
    pub release: &'a Release,
    pub from: &'a Release,
    pub to: &'a Release,
    pub data: DataPlan,
}

impl ReleaseValues<'_> {
    #[must_use]
    pub fn get(&self, placeholder: Placeholder) -> Option<String> {
        Some(match (placeholder, self.data) {
            (Placeholder::Release, _) => self.release.to_string(),
            (Placeholder::From, _) => self.from.to_string(),
            (Placeholder::To, _) => self.to.to_string(),
            (Placeholder::Data, DataPlan::Keep) => Placeholder::KEEP.to_owned(),
            (Placeholder::Data, DataPlan::SetAside) => Placeholder::MOVE.to_owned(),
            _ => return None,
        })
    }
}
