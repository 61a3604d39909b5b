//! Sockets, TLS, atomic files, child processes, `/proc` and polling.
//!
//! Internal crate. It must not depend on any other Segue crate.

#[cfg(test)]
extern crate self as segue_base;

pub mod accounts;
pub mod atomic_file;
pub mod boot_time;
pub mod http;
mod legacy;
pub mod log_throttle;
pub mod net;
pub mod poll;
pub mod process;
pub mod procfs;
pub mod tls;
pub mod tool;
