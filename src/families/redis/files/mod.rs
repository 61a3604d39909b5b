//! A server's config and data files, and how to adapt them to another release.
//!
//! | module | contents |
//! |---|---|
//! | `grammar` | splitting and quoting of config lines |
//! | `config` | parses config and ACL files, and edits lines while preserving all other bytes |
//! | `fit` | adapts config files, `sentinel.conf` and `nodes.conf` to a release or role |
//! | `data` | converts the snapshot and append-only files |
//! | `header` | detects which release wrote a snapshot |

mod config;
mod data;
mod fit;
mod grammar;
pub mod header;

pub use config::{ConfigFiles, Directive, Edit, LineEdit};
pub use data::{DataFiles, Fitted, verify_snapshot, written_bytes};
pub use fit::fit_nodes;
pub use grammar::{Word, join, path_of, split};
