//! Tests the RDB rewriter through its public interface: real snapshots, split input, limits, corruption, losses and `DUMP`
//! payloads.

#![allow(clippy::unwrap_used)]

mod bounds;
mod cuts;
mod damage;
mod golden;
mod losses;
mod payloads;
mod support;
