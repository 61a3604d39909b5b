//! Deprecated aliases, kept for compatibility with earlier releases of the Rust API.

#![allow(non_upper_case_globals, reason = "the names are those of a release")]

use std::{net::SocketAddr, path::Path};

use crate::{
    Config,
    hook::{HookArg, Placeholder},
    problem::ConfigError,
    upgrade::DriverKind,
};

#[doc(hidden)]
impl Config {
    #[deprecated = "use `admin_client`"]
    pub fn admin_of(file: &Path) -> Result<SocketAddr, ConfigError> {
        Self::admin_client(file).map(|client| client.listen)
    }
}

#[doc(hidden)]
impl HookArg {
    #[deprecated = "use `render`"]
    pub fn filled(&self, value: impl Fn(Placeholder) -> String) -> String {
        self.render(value)
    }
}

#[doc(hidden)]
impl DriverKind {
    #[deprecated = "use `BuiltIn`"]
    pub const Redis: Self = Self::BuiltIn;
}

pub mod root {
    #[deprecated = "use `StateDir`"]
    pub type State = crate::StateDir;
    pub use super::rules;
}

pub mod rules {
    pub use crate::strategy::*;
    #[deprecated = "use `UpgradeStrategy`"]
    pub type Rules = UpgradeStrategy;
}

pub mod exec {
    #[deprecated = "use `ExecCommands`"]
    pub type Commands = crate::exec::ExecCommands;
}

pub mod hook {
    #[deprecated = "use `HookArg`"]
    pub type Word = super::HookArg;
}

pub mod intercept {
    pub use crate::FailMode as OnFailure;
}

pub mod problem {
    pub use crate::problem::ConfigErrorKind as Why;
}
