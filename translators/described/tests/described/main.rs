//! Integration tests for protocols defined by a description file.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that can't go on fails")]

mod blockd;
mod captures;
mod features;
mod generated;
mod language;
mod lengths;
mod link;
mod mistakes;
mod moosefs;
mod oracle;
mod real_frames;
mod secrets;
mod shipped;
mod zookeeper;
