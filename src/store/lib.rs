//! The servers of the cluster: their addresses and releases, and the drivers that control them.
//!
//! Internal crate. It may depend on `api`, `base` and `config`, but on no server family.

pub mod carried;
pub mod cause;
pub mod clients;
pub mod config_file;
pub mod control;
pub mod dataset;
pub mod directory;
pub mod driver;
pub mod exec;
pub mod failure;
pub mod family;
pub mod finding;
pub mod health;
#[doc(hidden)]
pub mod legacy;
pub mod master_choice;
pub mod master_finder;
pub mod no_driver;
pub mod origin;
pub mod position;
pub mod switchover;
pub mod upkeep;
