//! Options of `segue rehearse`; its help describes them.

use std::path::PathBuf;

use segue_core::Release;

use super::scratch::ScratchCommand;

pub struct RehearseOptions {
    pub to: Release,
    pub scratch: ScratchCommand,
    pub reference: Option<ScratchCommand>,
    pub keys: u64,
    pub dir: Option<PathBuf>,
    /// Segue's own binary, which runs the sidecar of the rehearsal.
    pub program: PathBuf,
}
