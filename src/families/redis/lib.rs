//! The probe and driver for Redis, Valkey and Redict, and the Redis-specific parts of the CLI commands.
//!
//! Internal crate. It may depend on the Redis translator and on the core, and only the root crate may depend on it.

pub mod assess;
mod clients;
mod cluster;
mod compare;
pub mod connection;
pub mod convert;
mod driver;
pub mod files;
pub mod fit;
mod fuzz;
pub mod hand_over;
pub mod info;
pub mod init;
pub mod leave;
#[doc(hidden)]
pub mod legacy;
pub mod node;
mod only_copy;
pub mod rehearse;
mod scratch;
mod sentinels;
pub mod server;
mod switchover;
mod upkeep;
mod wording;

use std::sync::Arc;

use segue_core::Protocol;
use segue_redis::Redis;
use segue_store::{
    control::Store,
    directory::DriverOptions,
    driver::Probe,
    family::{Family, Wording},
};

pub use connection::same_address;
pub use driver::RedisDriver;
pub use fuzz::fuzz_answer;
pub use server::probe::RedisProbe;
use wording::WORDING;

/// Defines [`Environment`](container::Environment) in this crate, because the public signatures of the container commands refer
/// to it by this path.
pub mod container {
    /// A function that looks up an environment variable, returning `None` if it is unset or empty.
    pub type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;
}

/// The protocol family of Redis, Valkey and Redict.
pub struct RedisFamily;

impl Family for RedisFamily {
    fn protocol(&self) -> Arc<dyn Protocol> {
        Arc::new(Redis)
    }

    fn probe(&self) -> Option<Arc<dyn Probe>> {
        Some(Arc::new(RedisProbe(Redis.capabilities())))
    }

    fn connect(&self, options: DriverOptions) -> Arc<dyn Store> {
        Arc::new(RedisDriver::new(options))
    }

    fn wording(&self) -> Wording {
        WORDING
    }
}
