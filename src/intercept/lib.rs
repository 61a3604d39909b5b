//! Transparent interception: rules of nftables that redirect connections to the sidecar.
//!
//! | module | holds |
//! |---|---|
//! | [`plan`] | [`Plan`]: the rules for a config, as a value |
//! | `nft` | converts a plan to the ruleset for `nft` and the arguments for `ip` |
//! | `cgroup` | finds out whether the server's cgroup exists |
//! | [`apply`] | installs a plan with `nft` and `ip`, and removes it |
//! | [`replicas`] | hosts that are intercepted because a replica was seen there |
//! | [`fixed_address`] | clients that are intercepted while the master role is away |
//! | [`pod`] | the fixed rules of a pod |
//! | [`guard`] | removes the rules when the sidecar is gone |
//! | [`watch`] | puts rules back that somebody else has removed |
//! | `standby` | a second table, which intercepts connections until then |
//! | [`verify`] | tests each rule with a real connection |
//! | `probe_host` | a virtual host for connections that must come from outside |
//!
//! Internal crate. It may depend on `base` and `config`.

mod cgroup;
mod legacy;
mod nft;
mod probe_host;
mod standby;

pub mod apply;
pub mod fixed_address;
pub mod guard;
pub mod plan;
pub mod pod;
pub mod replicas;
pub mod verify;
pub mod watch;

pub use apply::{InterceptError, install, release, remove};
pub use plan::Plan;
