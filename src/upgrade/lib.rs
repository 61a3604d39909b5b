//! The upgrade planner, which models the upgrade of a whole cluster as one transaction.
//!
//! | module | purpose |
//! |---|---|
//! | [`request`], [`strategy`] | what the operator asks for: the release, order, batches, waiting periods and limits |
//! | [`state`] | the state that all sidecars agree on, and the log entries that change it |
//! | [`transaction`], [`steps`], [`topology`] | an upgrade within that state: its phase, its actions, and the nodes as last observed |
//! | [`plan`] | a pure function from a transaction, an event and the time to the next actions |
//! | [`health`] | the harm that the new release does, and how that holds the upgrade |
//! | [`rollback`] | the evidence on a rollback, the operator's consent, its order, and the repair of failed servers |
//! | [`standby`] | the replicas that stay on the old release until `finalize` |
//! | [`roles`] | a pure function from the agreed state, observations and the time to the next role change |
//! | [`status`], [`journal`] | what operators see: status, forecast, report and journal |
//! | [`compat`] | format levels, which let sidecars of different releases share the state |
//!
//! This crate does no I/O, never reads a clock and uses no randomness, because every sidecar must reach the same decision and
//! simulations must replay exactly.
//!
//! Internal crate. It may depend only on `api` and `segue-core`.

#![cfg_attr(
    not(test),
    deny(clippy::disallowed_methods, clippy::disallowed_types, clippy::iter_over_hash_type)
)]

pub mod compat;
pub mod health;
pub mod journal;
mod legacy;
pub mod plan;
pub mod request;
pub mod roles;
pub mod rollback;
pub mod standby;
pub mod state;
pub mod status;
pub mod steps;
pub mod topology;
pub mod transaction;

pub use segue_api::strategy;

#[doc(hidden)]
pub use crate::legacy::{action, ahead, fleet, view, wish};
