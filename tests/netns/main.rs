//! Tests of interception by the kernel, with real servers on hosts of their own, which are network namespaces.
//!
//! They need root, `ip` and `nft`, and fail without them. Run one test alone with `cargo test --test netns <name>`.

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
mod rules;
mod sentinel;
mod strangers;
mod takeover;
mod tls;
mod upgrade;
