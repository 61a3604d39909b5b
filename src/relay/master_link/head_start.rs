//! Lets a quiet subscriber change servers without any work while writes are paused.
//!
//! Published messages are replicated, so a standby that subscribes on the successor gets the old master's messages from then on,
//! and later the successor's own. It can replace the old connection at any time, provided that the two neither overlap nor leave a
//! gap:
//!
//! 1. The connection notes its carrier's [mark](Carrier::quiet_mark).
//! 2. The successor catches up, so the standby can't get a message that the client had before step 1.
//! 3. The standby subscribes.
//! 4. The old connection is flushed, so any message that the standby has missed arrives and changes the mark.
//!
//! If the mark changes before the pause, the standby unsubscribes again, and the subscriber moves during the pause.

use segue_core::carry::Carrier;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Marked,
    Subscribing,
    Flushing,
    /// The standby gets exactly the messages that the client has not had.
    Aligned,
}

#[derive(Clone, Copy, Debug)]
pub struct HeadStart {
    mark: u64,
    pub stage: Stage,
}

impl HeadStart {
    /// Returns `None` unless this is a subscriber that can have one.
    pub fn begin(carrier: &dyn Carrier) -> Option<Self> {
        Some(Self { mark: carrier.quiet_mark()?, stage: Stage::Marked })
    }

    pub fn is_valid(self, carrier: &dyn Carrier) -> bool {
        carrier.quiet_mark() == Some(self.mark)
    }
}
