//! Tests of compatibility with earlier releases: files in `state.dir`, keys in an etcd, messages between sidecars,
//! and everything that people use in scripts.
//!
//! `format-1/README.md` explains how the samples were taken. The tests need neither stores nor privileges.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that can't go on fails")]

mod deployed;
mod literals;
mod names;
mod outline;
mod samples;
mod scripts;
mod sidecars;
