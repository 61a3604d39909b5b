//! Translates the Redis replication link between releases.
//!
//! # Layout
//!
//! | module | contents |
//! |---|---|
//! | [`releases`] | known releases, their features, and the verdict for each pair |
//! | `session` | one link, from the handshake to the command stream |
//! | `handshake` | the commands before a replica's `PSYNC`, and the decision based on them |
//! | `snapshot` | wire framing of the snapshot |
//! | [`aof`] | streaming rewriter for append-only files |
//! | [`rdb`] | streaming rewriter for snapshots |
//! | `command_stream` | rewriting, padding and offset tracking for the command stream |
//! | [`rules`] | command forms that an older release lacks, and their replacements |
//! | `changes` | a human-readable summary of the [`rdb`] and [`rules`] tables for two releases |
//! | `modules` | the modules that a master and its replica share |
//! | [`capabilities`] | server features that depend on configuration |
//! | `configuration` | what a receiving server lacks, on a link or when loading a file |
//! | `functions` | function libraries that use a fork-specific API name |
//! | `offsets` | the map between replica offsets and master offsets |
//! | `resume_state` | stream state that is persisted across reconnects |
//! | `resp` | RESP parsing and encoding |
//! | [`carry`] | moving client sessions during a switchover |
//! | `bus` | the cluster bus |
//!
//! Sources: the Redis serialization protocol, `replication.c` and `rdb.c` in Redis 5.0 and later, and traffic observed from those
//! servers.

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
#[doc(hidden)]
pub mod words;

pub use configuration::{SharedModules, TargetStore};
#[doc(hidden)]
pub use fuzz::{fuzz, fuzz_bus};
#[doc(hidden)]
pub use modules::json::{CAVEAT as JSON_CAVEAT, INCREMENT as JSON_INCREMENT};
#[doc(hidden)]
pub use modules::widespread_types;
use segue_core::{
    Capabilities, Capability, Change, Hints, Limits, Protocol, Release, Session, UnknownSetting, Verdict,
    carry::Carrier,
};

/// The `redis` protocol, which also covers Valkey and Redict.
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

    fn awaits_first_byte(&self) -> bool {
        true
    }

    fn caveat(&self, sender: &Capabilities, receiver: &Capabilities) -> Option<&'static str> {
        if modules::differ_in_json(sender, receiver) {
            return Some(JSON_CAVEAT);
        }
        modules::json::differ_in_parents(sender, receiver).then_some(modules::json::PARENTS_CAVEAT)
    }

    fn bus_port_offset(&self) -> Option<u16> {
        Some(10_000)
    }

    fn open_bus(&self, hints: Hints, limits: Limits) -> Option<Box<dyn Session>> {
        Some(Box::new(bus::BusSession::new(hints, limits)))
    }
}
