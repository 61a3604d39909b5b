//! Options for `segue rehearse`. See the command's help for details.

use std::path::PathBuf;

use segue_core::Release;

use super::scratch::ScratchCommand;

pub struct RehearseOptions {
    pub to: Release,
    pub scratch: ScratchCommand,
    pub reference: Option<ScratchCommand>,
    pub keys: u64,
    pub dir: Option<PathBuf>,
    /// The path of the `segue` binary, which is used to run the rehearsal's sidecar.
    pub program: PathBuf,
}
