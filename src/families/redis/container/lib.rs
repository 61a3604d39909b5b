//! A server in a container, whose image somebody else replaces. There is no mesh here: each part sees only its own server and
//! that server's peers.
//!
//! Internal crate. It may depend on the Redis family, and only the root crate may depend on it.
//!
//! | module | holds |
//! |---|---|
//! | `command` | what the container's command and environment reveal about the server |
//! | [`prepare`] | makes the data directory fit the server that is about to start |
//! | [`login`] | finds the login that the server accepts |
//! | [`ready`] | whether a rollout may go on |
//! | [`front`] | frees the server's address for the sidecar, where connections can't be intercepted |
//! | [`inject`] | adds all this to a pod |
//! | [`survey`] | checks a namespace before a rollout |

mod command;
pub mod front;
mod fuzz;
pub mod inject;
pub mod login;
pub mod prepare;
pub mod ready;
pub mod survey;

pub use command::{Access, Given, Login, ServerCommand};
pub use fuzz::fuzz_answer;
pub use segue_family_redis::container::Environment;
