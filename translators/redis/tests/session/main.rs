//! Tests the session through the interface that the relay uses: bytes in, effects out.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

mod capabilities;
mod cuts;
mod dual_channel;
mod grammar;
mod large_set;
mod link;
mod migrate;
mod model;
mod names;
mod negotiation;
mod offsets;
mod peers;
mod phases;
mod presumed;
mod resumes;
mod retries;
mod shadow;
mod sync;
mod unknown_releases;
