//! Translates protocols that a Kaitai Struct file describes.
//!
//! The language is explained in `docs/described.md`.
//!
//! # Layout
//!
//! | module | holds |
//! |---|---|
//! | `yaml`, `expression` | the two notations of a file, with the place of each part |
//! | `read`, `model` | the description, and how it is read |
//! | `diagnostic` | mistakes in a description, with their place and their remedy |
//! | `compile`, `plan` | the operations for a pair of releases, and how they follow from the description |
//! | `growth` | how operations change the size of what they translate |
//! | `translate`, `message`, `number`, `checksum` | runs them on a message |
//! | `stop` | why a message was not translated |
//! | `constants` | bytes that every message has |
//! | `shortcut`, `recipe`, `steps`, `template` | the same for messages that begin with their kind and length |
//! | `session`, `questions`, `unframed` | one connection |
//! | `protocol` | the description as a [`segue_core::Protocol`] |
//! | `decode`, `reader`, `remark` | the messages of captures, for people |
//! | `show` | what a pair of releases does to each message |

#![cfg_attr(
    not(test),
    deny(clippy::disallowed_methods, clippy::disallowed_types, clippy::iter_over_hash_type)
)]

mod checksum;
mod compile;
mod constants;
mod decode;
mod diagnostic;
mod diff;
mod expression;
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
mod reader;
mod recipe;
mod remark;
mod session;
mod shortcut;
mod show;
mod steps;
mod stop;
mod template;
mod translate;
mod unframed;
mod value;
mod yaml;

pub use decode::{Decoded, Decoder};
pub use diagnostic::{Diagnostic, Place};
pub use diff::{Difference, diff};
pub use fuzz::fuzz;
pub use protocol::Described;
pub use questions::Seed as KeySeed;
pub use remark::Remark;
pub use show::{ShownChange, ShownMessage, show};
pub use value::Value;
