/// Resource limits that a session enforces regardless of what the peer sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of bytes that a session buffers for one unit: a command that must be rewritten, or a packed value in a
    /// snapshot. A larger unit causes [`crate::FaultKind::TooLarge`].
    pub held_bytes_max: usize,
    /// Maximum size of a single handshake line or command, in bytes.
    pub handshake_bytes_max: usize,
    /// Maximum number of entries in the map that converts a replica's replication offsets to its master's. Past this limit the
    /// oldest entries are merged: acknowledgements stay correct because they round down, but a partial resync from within the
    /// merged range is denied.
    pub offset_marks_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { held_bytes_max: 64 << 20, handshake_bytes_max: 64 << 10, offset_marks_max: 256 << 10 }
    }
}
