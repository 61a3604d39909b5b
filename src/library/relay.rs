//! The data path.

#[doc(hidden)]
#[allow(deprecated, reason = "released names")]
pub use segue_relay::{COUNTS_MAX, Glance, LossReport, OTHER, Replication, Shared, WHAT_BYTES_MAX};
pub use segue_relay::{
    ChangeError, DataLosses, LOSSES_UNLISTED, Metrics, Relay, RelayContext, ReloadError, ReplicationLink,
    ReplicationStatus, StartError, Tap, TapFilter, refusal_reasons,
};

pub mod stream_state {
    pub use segue_relay::transfer::stream_state::{
        FILE_BYTES_MAX, FILES_MAX, Journal, StreamStates, UNWRITTEN_BYTES_MAX, fuzz_file,
    };
}
