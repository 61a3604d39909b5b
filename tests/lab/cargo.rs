//! Runs cargo from a program that cargo itself has started.

use std::{env, process::Command};

use crate::workspace;

/// Beginnings of the variables by which `cargo run` describes the package that it runs. They are removed because
/// build scripts that depend on them, such as that of ring, would run again each time, and everything that needs
/// their crates would be recompiled.
const PACKAGE_VARIABLES: [&str; 4] = ["CARGO_BIN_NAME", "CARGO_CRATE_NAME", "CARGO_MANIFEST_", "CARGO_PKG_"];

/// Returns a command for the cargo that started this program, or else for the one in `PATH`, in the root directory of
/// the workspace.
#[must_use]
pub fn cargo() -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(workspace());
    for (name, _) in env::vars_os() {
        if PACKAGE_VARIABLES.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    command
}
