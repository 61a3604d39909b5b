//! Plans the upgrade of a whole cluster, as one transaction.
//!
//! | module | holds |
//! |---|---|
//! | [`strategy`] | the operator's choices: order, batches, waits, limits |
//! | [`topology`] | the nodes as last observed, and the election of a new master |
//! | [`order`] | batches of nodes that are upgraded together |
//! | [`steps`] | the steps of a node, and the actions that ask a node to do them |
//! | [`transaction`] | the transaction's data: phase, progress of each node, pending actions |
//! | [`plan`] | a pure function: transaction, event and time give the next actions |
//! | [`roles`] | a pure function: agreed state, observations and time give the next change of a role |
//! | [`authority`] | the agreed term and the switchover that is under way |
//! | [`outage`] | the time for which no master accepted writes |
//! | `observed` | makes the plan follow the releases that the servers run |
//! | [`members`] | nodes that join or leave a running transaction |
//! | `rollback` | returns all nodes to their original release |
//! | `finalize` | lets all links change to the new release |
//! | `index` | lists of nodes that save the planner a search through all of them |
//! | `schedule` | chooses each node's next step |
//! | [`options`] | deadlines that follow progress; chains, empty masters and the return of the master role |
//! | `shards` | what a node of a cluster waits for while others are changed |
//! | [`state`] | the state that all sidecars agree on: registry, transaction, journal |
//! | [`added`] | entries that are newer than the released `Entry` |
//! | [`format`] | levels of the state's format, for sidecars of different releases |
//! | `stored` | the state as JSON, with its level |
//! | [`request`] | an operator's request, checked against the cluster |
//! | [`forecast`] | the remaining steps, if nothing fails |
//! | [`status`] | the upgrade as the admin API shows it |
//!
//! Nothing here does I/O, reads a clock or draws a random number. Every sidecar must come to the same decision, and a
//! simulation must replay exactly.
//!
//! Internal crate. It may depend on `api` and `segue-core` only.

#![cfg_attr(
    not(test),
    deny(clippy::disallowed_methods, clippy::disallowed_types, clippy::iter_over_hash_type)
)]

pub mod added;
pub mod authority;
mod finalize;
pub mod forecast;
pub mod format;
mod index;
mod legacy;
pub mod members;
mod observed;
pub mod options;
pub mod order;
pub mod outage;
pub mod plan;
pub mod report;
pub mod request;
pub mod roles;
mod rollback;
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
