//! The person who runs a command.

use std::path::PathBuf;

use super::Terminal;

/// The local environment of the user who runs the CLI: name, directories and terminal.
#[derive(Clone, Debug)]
pub struct Operator {
    pub user: Option<String>,
    pub home: Option<PathBuf>,
    /// The directory that stores the inventory of deployed clusters.
    pub clusters: PathBuf,
    /// Whether a terminal is available for interactive prompts.
    pub asks: bool,
    pub has_display: bool,
    pub terminal: Terminal,
}
