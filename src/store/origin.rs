//! What a server has retained from its start, which shows how far its role and its offset can be trusted.

/// Each field is false if it isn't known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// Nobody has assigned the server a role since it started, so it has the one from its config.
    pub has_configured_role: bool,
    /// The server has started as a master, and has never been promoted. Unlike `has_configured_role`, this covers sharded clusters.
    pub is_master_since_start: bool,
    /// The server is a master, and may have been a replica since its start.
    pub may_be_promoted: bool,
    /// The server has loaded a log of its writes and hasn't synced since. Such a log has the newest writes, but no offset.
    pub has_data_from_log: bool,
}
