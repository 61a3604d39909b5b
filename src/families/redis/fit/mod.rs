//! Decides whether a release can start on a server's files, for the preflight, a rollback, `prepare`, `pods --to` and `rescue`.
//!
//! | module | contents |
//! |---|---|
//! | `config` | adapts the config and ACL files to a release, and reports the findings |
//! | `dropped` | what such an edit omits, and whether that widens access |
//! | `trial` | test-starts a release, without the server's ports or role |
//! | `failure` | the reasons why a start fails |
//!
//! The data files are judged by [`files::judge`](crate::files::judge) and [`files::decide`](crate::files::decide).

mod config;
mod dropped;
mod failure;
mod trial;

pub use config::{ConfigVerdict, Rejections, SettledConfig, config, settle};
pub use dropped::Dropped;
pub use failure::{StartFailure, StartRefusal};
pub(crate) use trial::cluster_port;
pub use trial::{LoadingBar, Trial, TrialSetup, isolate_nodes};
