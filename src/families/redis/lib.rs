//! The probe and the driver of Redis, Valkey and Redict, and their parts of the operator's commands.
//!
//! Internal crate. It may depend on the Redis translator and on the core, and only the root crate may depend on it.

mod acl;
mod bounded;
mod cluster;
mod compare;
mod connection;
pub mod convert;
mod describe;
mod driver;
mod foreign_orders;
mod fuzz;
mod info;
pub mod init;
pub mod leave;
mod legacy;
mod probe;
pub mod rehearsal;
pub mod rehearse;
mod role_notice;
mod sentinels;
mod served;
mod settings;
mod survey;
mod switchover;
mod wording;
mod write_refusal;

pub use connection::same_address;
pub use driver::RedisDriver;
pub use fuzz::fuzz_answer;
pub use probe::RedisProbe;
pub use wording::WORDING;

#[doc(hidden)]
pub use crate::legacy::*;
