//! Tests compatibility with earlier releases: files in `state.dir`, keys in etcd, messages between sidecars, and everything that
//! scripts rely on.
//!
//! `format-1/README.md` explains how the samples were recorded. The tests need neither servers nor privileges.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that can't go on fails")]

mod deployed;
mod literals;
mod names;
mod outline;
mod samples;
mod scripts;
mod sidecars;
