//! A server's config and data files, and how to adapt them to another release.
//!
//! | module | contents |
//! |---|---|
//! | `grammar` | splitting and quoting of config lines |
//! | `config` | parses config and ACL files, and edits lines while preserving all other bytes |
//! | `fit` | adapts config files, `sentinel.conf` and `nodes.conf` to a release or role |
//! | [`access`] | the logins and TLS files in a server's settings |
//! | `data` | the names of the snapshot and the append-only files |
//! | [`judge`] | finds out whether a server can load them |
//! | [`modules`] | detects the data types that its modules provide |
//! | `module_files` | finds the versions of those modules |
//! | [`decide`] | chooses what to convert, as a pure function |
//! | `refit` | carries that out on a host |
//! | `remains` | examines and keeps the files of a server that has failed |
//! | `directories` | compares its data in two directories |
//! | `vital` | edits the settings that decide whether a start keeps the data |
//! | `second_names` | links data files into a new directory |
//! | `header` | detects which release wrote a snapshot, and when |

pub mod access;
mod config;
pub(crate) mod config_rewrite;
mod data;
pub mod decide;
pub(crate) mod directories;
mod fit;
mod grammar;
pub mod header;
pub mod judge;
mod module_files;
pub mod modules;
mod refit;
mod remains;
pub(crate) mod role_file;
pub(crate) mod second_names;
pub(crate) mod vital;

pub use config::{ConfigFiles, Directive, Edit, LineEdit};
pub use data::{DataFiles, read_manifest, written_bytes};
pub use fit::fit_nodes;
pub use grammar::{Word, bytes_of, join, path_of, split};
pub use module_files::ModuleFiles;
pub(crate) use refit::RefusedContent;
pub use refit::{FinalSave, Fitted, Refit, link_or_copy, verify_snapshot};
pub(crate) use remains::{FileEvidence, LastLog, LoggedShutdown};
