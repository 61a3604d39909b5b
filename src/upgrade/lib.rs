//! The upgrade planner, which models the upgrade of a whole cluster as one transaction.
//!
//! | module | purpose |
//! |---|---|
//! | [`strategy`] | the operator's choices: order, batches, waiting periods and limits |
//! | [`topology`] | the last observed state of the nodes, and the choice of a new master |
//! | [`order`] | groups nodes into batches that are upgraded together |
//! | [`steps`] | the steps of a node's upgrade, and the actions that request them |
//! | [`transaction`] | the transaction's data: phase, per-node progress and pending actions |
//! | [`phase_kind`] | parses the label of a phase |
//! | [`plan`] | a pure function from a transaction, an event and the time to the next actions |
//! | [`roles`] | a pure function from the agreed state, observations and the time to the next role change |
//! | [`authority`] | the agreed term and the switchover in progress |
//! | [`outage`] | measures how long no master accepted writes |
//! | `hand_over` | records a hand-over during an upgrade |
//! | `observed` | adapts the plan to the releases that the servers actually run |
//! | [`members`] | nodes that join or leave a running transaction |
//! | `rollback` | returns all nodes to their original release |
//! | `inquiry` | collects the nodes' evidence on a rollback |
//! | [`routes`] | what the probes have seen of the applications' routes |
//! | `assessment` | judges that evidence |
//! | `consent` | begins, refuses or withdraws an assessed rollback |
//! | `finalize` | switches all links to the new release |
//! | `index` | cached node lists that spare the planner from scanning all nodes |
//! | `schedule` | chooses each node's next step |
//! | [`options`] | progress-based deadlines, replica chains, empty masters and returning the master role |
//! | `shards` | coordinates nodes that are upgraded concurrently in a sharded cluster |
//! | [`state`] | the state that all sidecars agree on: registry, transaction and journal |
//! | [`journal`] | the journal's typed lines, and the decoder for those of older sidecars |
//! | [`added`] | log entries that were added after `Entry` was released |
//! | [`format`], `format_11` | format levels, which let sidecars of different releases share the state; a rule that only level 11 has |
//! | `stored` | the state's JSON serialization, including its level |
//! | [`request`] | validates an operator's request against the cluster |
//! | [`forecast`] | predicts the remaining steps, assuming that nothing fails |
//! | [`status`] | builds the upgrade status for the admin API |
//!
//! This crate does no I/O, never reads a clock and uses no randomness, because every sidecar must reach the same decision and
//! simulations must replay exactly.
//!
//! Internal crate. It may depend only on `api` and `segue-core`.

#![cfg_attr(
    not(test),
    deny(clippy::disallowed_methods, clippy::disallowed_types, clippy::iter_over_hash_type)
)]

pub mod added;
mod assessment;
pub mod authority;
#[doc(hidden)]
pub mod consent;
mod finalize;
pub mod forecast;
pub mod format;
mod format_11;
#[doc(hidden)]
pub mod hand_over;
mod index;
mod inquiry;
pub mod journal;
mod legacy;
pub mod members;
mod observed;
pub mod options;
pub mod order;
pub mod outage;
pub mod phase_kind;
pub mod plan;
pub mod report;
pub mod request;
pub mod roles;
mod rollback;
pub mod routes;
mod schedule;
mod shards;
pub mod state;
pub mod status;
pub mod steps;
mod stored;
pub mod topology;
pub mod transaction;

pub use segue_api::strategy;

#[doc(hidden)]
pub use crate::legacy::{action, ahead, fleet, view, wish};
