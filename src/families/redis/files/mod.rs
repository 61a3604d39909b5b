//! The files that belong to a release, and how they are made to fit another one.
//!
//! | module | holds |
//! |---|---|
//! | `grammar` | the words of a config line |
//! | `config` | a config file with its includes, or an ACL file, and edits that preserve all other bytes |
//! | `fit` | edits for a release or a role, also of `sentinel.conf` and `nodes.conf` |
//! | `data` | the snapshot and the append-only files |
//! | `header` | the release that wrote a snapshot |

mod config;
mod data;
mod fit;
mod grammar;
pub mod header;

pub use config::{ConfigFiles, Directive, Edit, LineEdit};
pub use data::{DataFiles, Fitted, verify_snapshot, written_bytes};
pub use fit::fit_nodes;
pub use grammar::{Word, join, path_of, split};
