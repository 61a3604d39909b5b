//! The notices that a switchover sends to sidecars whose links carry client connections to the master.
//!
//! They are sent over the servers' pub/sub, so they don't need a mesh. `docs/switchover.md` shows where they fit into the
//! switchover.
//!
//! | module | contents |
//! |---|---|
//! | `messages` | the notices and their replies |
//! | `announce` | the sending side, in the sidecar that runs the switchover |
//! | `follow` | the receiving side, in each sidecar that carries clients |
//! | `scripts` | loads the clients' scripts on the successor |
//! | `earlier` | both sides of the two-notice protocol of older Segue versions |

mod announce;
mod earlier;
mod follow;
mod messages;
mod scripts;

pub use announce::{Announcer, CallOffs};
pub use follow::Notices;

use crate::{connection::Connection, switchover::role_notice::count_listeners};

/// The pub/sub channels on the master that a sidecar subscribes to for switchover notices.
pub const CHANNELS: [&str; 2] = [messages::NOTICES, earlier::HOLD];

/// Returns whether any sidecar is subscribed to switchover notices on `master`, which means that it proxies clients to it.
pub async fn are_listening(master: &mut Connection) -> bool {
    count_listeners(master, earlier::HOLD).await.is_ok_and(|listeners| listeners > 0)
}
