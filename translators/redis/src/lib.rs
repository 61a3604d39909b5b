//! Translates the Redis replication link between releases.
//!
//! # Layout
//!
//! | module | holds |
//! |---|---|
//! | [`releases`] | the releases by name, their features, the verdict on a pair |
//! | `session` | one link, from its handshake to its command stream |
//! | `handshake` | the commands before a replica's `PSYNC`, and the decision based on them |
//! | `snapshot` | the frame of the snapshot on the wire |
//! | [`aof`] | append-only files, rewritten as a stream |
//! | [`rdb`] | the snapshot itself, rewritten as a stream |
//! | `command_stream` | the command stream: rewritten, padded, with its offsets |
//! | [`rules`] | command forms that an older release lacks, and their replacements |
//! | `changes` | the tables of [`rdb`] and [`rules`] for two releases, described for a person |
//! | `modules` | the modules that a master and its replica share |
//! | [`capabilities`] | what a server can do because of its configuration |
//! | `configuration` | what a receiving server lacks, on a link or as the one that will load a file |
//! | `functions` | function libraries that use a fork's name for their server |
//! | `offsets` | the map between replica offsets and master offsets |
//! | `resume_state` | the state of a stream that is saved between two links |
//! | `resp` | commands on the wire |
//! | [`carry`] | the sessions of clients, across a switchover |
//! | `bus` | the cluster bus |
//!
//! Sources: the Redis serialization protocol, `replication.c` and `rdb.c` of the releases from Redis 5.0 on,
//! and the observed traffic of their servers.

#![cfg_attr(
    not(test),
    deny(clippy::disallowed_methods, clippy::disallowed_types, clippy::iter_over_hash_type)
)]

pub mod aof;
mod bus;
pub mod capabilities;
pub mod carry;
mod changes;
mod command_stream;
mod configuration;
mod functions;
mod fuzz;
mod handshake;
mod legacy;
mod modules;
mod offsets;
pub mod rdb;
pub mod releases;
mod resp;
mod resume_state;
pub mod rules;
mod session;
mod snapshot;
mod tapped;

pub use configuration::{SharedModules, TargetStore};
#[doc(hidden)]
pub use fuzz::{fuzz, fuzz_bus};
#[doc(hidden)]
pub use modules::widespread_types;
use segue_core::{
    Capability, Change, Hints, Limits, Protocol, Release, Session, UnknownSetting, Verdict, carry::Carrier,
};

/// The protocol `redis`.
#[derive(Debug, Default)]
pub struct Redis;

impl Protocol for Redis {
    fn name(&self) -> &'static str {
        "redis"
    }

    fn releases(&self) -> &[Release] {
        &releases::RELEASES
    }

    fn recognize(&self, store: &str, version: &str) -> Option<Release> {
        releases::recognize(store, version)
    }

    fn stand_in(&self, release: &Release) -> Option<Release> {
        releases::stand_in(release)
    }

    fn verdict(&self, from: &Release, to: &Release) -> Verdict {
        releases::verdict(from, to)
    }

    fn changes(&self, from: &Release, to: &Release) -> Vec<Change> {
        changes::changes(from, to)
    }

    fn held_to(&self, before: &Release, to: &Release) -> Option<Release> {
        self.common_release(before, to)
    }

    fn common_release(&self, before: &Release, to: &Release) -> Option<Release> {
        releases::older(before, to).cloned()
    }

    fn unknown_setting(&self, settings: &str, release: &Release) -> Option<UnknownSetting> {
        releases::settings::unknown_setting(settings, release)
    }

    fn capabilities(&self) -> Vec<&'static Capability> {
        capabilities::asked()
    }

    fn brings_module(&self, module: &str, release: &Release) -> bool {
        releases::level(release).is_some_and(|level| rdb::is_built_in(module, level))
    }

    fn open(&self, hints: Hints, limits: Limits) -> Box<dyn Session> {
        Box::new(session::RedisSession::new(hints, limits))
    }

    fn open_carrier(&self) -> Option<Box<dyn Carrier>> {
        Some(Box::<carry::RedisCarrier>::default())
    }

    fn rules(&self) -> Vec<&'static str> {
        rules::names()
    }

    fn needs_rule(&self, rule: &str, from: &Release, to: &Release) -> bool {
        releases::Pair::new(from, to).is_none_or(|pair| rules::applies(rule, &pair))
    }

    fn bus_port_offset(&self) -> Option<u16> {
        Some(10_000)
    }

    fn open_bus(&self, hints: Hints, limits: Limits) -> Option<Box<dyn Session>> {
        Some(Box::new(bus::BusSession::new(hints, limits)))
    }
}
