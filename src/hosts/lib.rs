//! Stops, replaces and starts server processes.
//!
//! | module | holds |
//! |---|---|
//! | [`hooks`] | the operator's own commands |
//! | [`helper`] | the process that carries out the steps of `[upgrade.host]`, and its protocol |
//! | [`process`], [`account`] | a running process as `/proc` shows it, and the user that it runs as |
//! | [`properties`] | its umask, limits and priority |
//! | [`supervisor`] | supervisors other than systemd |
//! | [`service`], [`systemd`] | stopping and starting, with or without a unit |
//! | [`packages`], [`directory`] | the sources of a release |
//! | [`root_hooks`] | the operator's commands that run as root |
//!
//! Internal crate. It may depend on `store` and the crates below it, but on no server family.

pub mod account;
pub mod command;
pub mod directory;
pub mod helper;
pub mod hooks;
pub mod packages;
pub mod process;
pub mod properties;
pub mod root_hooks;
pub mod service;
pub mod supervisor;
pub mod systemd;
