//! Builder-style adjustments to a freshly loaded description.

use std::sync::Arc;

use crate::{protocol::Described, read::intern};

impl Described {
    /// Renames the protocol to the name that the config uses for its description file.
    #[must_use]
    pub fn named(mut self, name: &str) -> Self {
        // Nobody else has a protocol that was just read.
        if let Some(description) = Arc::get_mut(&mut self.0) {
            description.name = intern(name);
        }
        self
    }

    /// Disables the fast paths, leaving only the interpreter, as a baseline for tests and benchmarks.
    #[doc(hidden)]
    #[must_use]
    pub fn without_fast_paths(mut self) -> Self {
        for plan in Arc::get_mut(&mut self.0).into_iter().flat_map(|description| &mut description.plans) {
            (plan.message.frame, plan.message.shortcuts) = (None, None);
        }
        self
    }
}
