//! Commands that run on a node's host, and need no running sidecar.

pub mod check;
pub mod host;
pub mod intercept;
pub mod leave;
pub mod live_check;
pub mod rehearse;
pub(crate) mod rescue;
pub mod send_later;
pub(crate) mod store_access;
