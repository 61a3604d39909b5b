//! Saves what a sidecar has observed of its server, so that it survives the sidecar's restart.

use segue_base::atomic_file;
use serde::Serialize;

use crate::node::Node;

/// Writes the file with this name in the state directory. A failure is only logged, because the sidecar still has the record.
pub fn save(node: &Node, file: &'static str, record: &impl Serialize) {
    let directory = &node.config().state.dir;
    if let Err(error) = atomic_file::write_json(directory, &directory.join(file), record)
        && let Some(unsaid) = node.log_allowed(file)
    {
        tracing::warn!(%error, unsaid, file, "a restart of the sidecar would lose what it has observed of the server");
    }
}
