//! Translates protocols that are described by a Kaitai Struct file.
//!
//! The language is documented in `docs/described.md`.
//!
//! # Layout
//!
//! | module | contents |
//! |---|---|
//! | `yaml`, `expression` | parsers for YAML and for expressions, with source locations |
//! | `read`, `model` | the description's data model and its loader |
//! | `diagnostic` | errors in a description, with locations and suggested fixes |
//! | `compile`, `plan` | the operations for a pair of releases, and the compiler that generates them |
//! | `growth` | how operations change the size of a message |
//! | `translate`, `message`, `number`, `checksum` | the interpreter that runs the operations on a message |
//! | `stop` | reasons why a message was not translated |
//! | `constants` | fixed bytes that every message must contain |
//! | `shortcut`, `recipe`, `steps`, `template` | fast paths for messages that start with their kind and length |
//! | `session`, `questions`, `unframed` | per-connection state |
//! | `protocol` | the [`segue_core::Protocol`] implementation |
//! | `decode`, `reader`, `remark` | decoding of captured traffic for display |
//! | `show` | a summary of how each message changes between two releases |

#![cfg_attr(
    not(test),
    deny(clippy::disallowed_methods, clippy::disallowed_types, clippy::iter_over_hash_type)
)]

mod checksum;
mod compile;
mod constants;
mod fast;
mod fuzz;
mod growth;
mod message;
mod model;
mod named;
mod number;
mod plan;
mod protocol;
mod questions;
mod read;
mod session;
mod stop;
mod tools;
mod translate;
mod unframed;

pub use fuzz::fuzz;
pub use protocol::Described;
pub use questions::Seed as KeySeed;
pub use read::diagnostic::{Diagnostic, Place};
pub use tools::decode::{Decoded, Decoder};
pub use tools::diff::{Difference, diff};
pub use tools::remark::Remark;
pub use tools::show::{ShownChange, ShownMessage, show};
pub use tools::value::Value;
