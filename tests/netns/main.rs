//! Tests kernel interception with real servers on separate hosts, which are simulated by network namespaces.
//!
//! The tests need root, `ip` and `nft`, and fail without them. Run a single test with `cargo test --test netns <name>`.

mod clients;
mod cluster;
mod compose;
mod dual_channel;
mod etcd;
mod failure;
mod firewall;
mod kubernetes;
mod lab;
mod links;
mod moosefs;
mod own;
mod packages;
mod readme;
mod rules;
mod sentinel;
mod static_binary;
mod strangers;
mod takeover;
mod tls;
mod upgrade;
