//! Notices from a switchover to the sidecars whose links carry clients to the master.
//!
//! They are published on the servers, so they need no mesh. `docs/switchover.md` shows where they fit into the switchover.
//!
//! | module | holds |
//! |---|---|
//! | `messages` | the notices, and the replies to them |
//! | `announce` | the side of the switchover |
//! | `follow` | the side of a sidecar |
//! | `scripts` | loads the clients' scripts on the successor |
//! | `earlier` | both sides of the two notices that earlier releases use |

mod announce;
mod earlier;
mod follow;
mod messages;
mod scripts;

pub use announce::{Announcer, CallOffs};
pub use follow::Notices;

use crate::{connection::Connection, role_notice::count_listeners};

/// The channels to which a sidecar is subscribed on the master.
pub const CHANNELS: [&str; 2] = [messages::NOTICES, earlier::HOLD];

/// Returns whether any sidecar carries clients to this master.
pub async fn are_listening(master: &mut Connection) -> bool {
    count_listeners(master, earlier::HOLD).await.is_ok_and(|listeners| listeners > 0)
}
