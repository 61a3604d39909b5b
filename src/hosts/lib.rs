//! Stops, replaces and starts server processes.
//!
//! | module | purpose |
//! |---|---|
//! | [`hooks`] | operator-defined commands |
//! | [`helper`] | the helper process that executes the `[upgrade.host]` steps, and its protocol |
//! | [`process`], [`account`] | inspecting a running process through `/proc`, and acting as its user |
//! | [`addresses`] | the host's IP addresses, and which of them may float |
//! | [`connections`] | the local process at the other end of a connection |
//! | [`properties`] | a process's umask, resource limits and priority |
//! | [`supervisor`] | supervisors other than systemd |
//! | [`service`], [`systemd`] | stopping and starting a server, with or without a systemd unit |
//! | [`packages`], [`directory`] | obtaining a release's binaries |
//! | [`restart_mark`] | shows a rescue that an upgrade is restarting a server |
//! | [`root_hooks`] | operator-defined commands that run as root |
//!
//! Internal crate. It may depend on `store` and the crates below it, but not on any server family.

pub mod account;
pub mod addresses;
pub mod command;
pub mod connections;
pub mod directory;
pub mod helper;
pub mod hooks;
pub mod packages;
pub mod process;
pub mod properties;
pub mod restart_mark;
pub mod root_hooks;
pub mod service;
pub mod supervisor;
pub mod systemd;
