//! Deprecated aliases, kept for compatibility with earlier releases of the Rust API.

#![allow(non_snake_case, non_upper_case_globals, reason = "the names are those of a release")]

use std::path::Path;

use segue_config::Cidr;

use crate::{
    InterceptError,
    guard::RunLock,
    plan::{Action, Match},
};

#[doc(hidden)]
impl RunLock {
    #[deprecated = "use `acquire`"]
    pub fn announce(state_dir: &Path) -> Result<Self, InterceptError> {
        Self::acquire(state_dir)
    }
}

#[doc(hidden)]
impl Action {
    #[deprecated = "use `Accept`"]
    pub const Leave: Self = Self::Accept;

    #[deprecated = "use `Capture`"]
    pub const fn HandOver(port: u16) -> Self {
        Self::Capture(port)
    }
}

#[doc(hidden)]
impl Match {
    #[deprecated = "use `Own`"]
    pub const Ours: Self = Self::Own;

    #[deprecated = "use `Remote`"]
    pub const fn Far(network: Cidr) -> Self {
        Self::Remote(network)
    }
}

pub mod plan {
    pub use crate::plan::Match as When;
}

pub mod guard {
    use std::{io, path::Path};

    use prometheus::IntCounter;
    use segue_config::Config;

    use super::{InterceptError, RunLock};

    #[deprecated = "use `RunLock`"]
    pub type Running = RunLock;
    #[deprecated = "use `start_guarded`"]
    pub fn watched(config: &Config, program: &Path, file: &Path) -> Result<Option<RunLock>, InterceptError> {
        let repairs = IntCounter::new("repairs", "not exported")
            .map_err(|error| InterceptError::Io("a counter".to_owned(), io::Error::other(error)))?;
        crate::guard::start_guarded(config, program, file, repairs)
    }
}
