//! Prepares a quiet Pub/Sub subscriber's move in advance, so that it needs no work during the write pause.
//!
//! Published messages are replicated, so a standby that subscribes on the successor receives the old master's messages from then
//! on, and later the successor's own. It can replace the old connection at any time, provided that the two streams neither
//! overlap nor leave a gap:
//!
//! 1. The connection records its carrier's [mark](Carrier::quiet_mark).
//! 2. The successor catches up, so the standby can't receive a message that the client got before step 1.
//! 3. The standby subscribes.
//! 4. The old connection is flushed, so any message that the standby missed arrives and changes the mark.
//!
//! If the mark changes before the pause, the standby unsubscribes again, and the subscriber moves during the pause.

use segue_core::carry::Carrier;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeadStartStage {
    Marked,
    Subscribing,
    Flushing,
    /// The standby connection on the future master receives exactly the messages that the client has not yet seen.
    Aligned,
}

#[derive(Clone, Copy, Debug)]
pub struct HeadStart {
    mark: u64,
    pub stage: HeadStartStage,
}

impl HeadStart {
    /// Starts preparing a subscriber's move ahead of the write pause. Returns `None` unless the client is a subscriber that would
    /// receive the same messages from a replica as from the master.
    pub fn begin(carrier: &dyn Carrier) -> Option<Self> {
        Some(Self { mark: carrier.quiet_mark()?, stage: HeadStartStage::Marked })
    }

    pub fn is_valid(self, carrier: &dyn Carrier) -> bool {
        carrier.quiet_mark() == Some(self.mark)
    }
}
