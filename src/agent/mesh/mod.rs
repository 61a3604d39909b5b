//! This sidecar's part in the mesh.

pub(crate) mod report;
pub(crate) mod shards;
pub(crate) mod supplement;
