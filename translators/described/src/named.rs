//! Adjusts a description that was just read.

use std::sync::Arc;

use crate::{protocol::Described, read::intern};

impl Described {
    /// Returns the protocol under this name, by which a config refers to its file.
    #[must_use]
    pub fn named(mut self, name: &str) -> Self {
        // Nobody else has a protocol that was just read.
        if let Some(description) = Arc::get_mut(&mut self.0) {
            description.name = intern(name);
        }
        self
    }

    /// Returns the protocol with only the interpreter, for tests and benchmarks of the fast paths.
    #[doc(hidden)]
    #[must_use]
    pub fn without_fast_paths(mut self) -> Self {
        for plan in Arc::get_mut(&mut self.0).into_iter().flat_map(|description| &mut description.plans) {
            (plan.message.frame, plan.message.shortcuts) = (None, None);
        }
        self
    }
}
