//! Tests that need no real servers. They cover the relay and the mesh in-process, and the `segue` binary.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

mod admin_access;
mod config_cli;
mod config_files;
mod convert;
mod copy;
mod corpora;
mod damaged_state;
mod described;
mod limits;
mod mesh;
mod page_commands;
mod protocol_cli;
mod reload;
mod restart;
mod root_hooks;
mod verdicts;
