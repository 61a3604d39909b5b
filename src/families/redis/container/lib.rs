//! Support for servers in containers, where an orchestrator replaces the image. There is no mesh in this mode: each component
//! sees only its own server and that server's peers.
//!
//! Internal crate. It may depend on the Redis family, and only the rescue and the root crate may depend on it.
//!
//! | module | contents |
//! |---|---|
//! | `command` | extracts the server's settings from the container's command and environment |
//! | [`prepare`] | converts the data directory for the server that is about to start |
//! | [`converted`] | records a conversion, after which the other components may not step aside |
//! | [`originals`] | limits the room that the original files take |
//! | [`login`] | finds credentials that the server accepts |
//! | [`ready`] | decides whether a rollout may continue |
//! | [`front`] | lets the sidecar take over the server's address where connections can't be intercepted |
//! | [`shield`] | keeps a converted replica from being emptied or promoted |
//! | `overrides` | changes the server's settings for that, and restores them |
//! | [`buffers`] | fits the sidecar's buffers into its memory limit |
//! | [`inject`] | adds these components to a pod |
//! | [`survey`] | checks a namespace before a rollout |
//! | [`waiver`] | the refusals that an operator can waive |
//! | `kubectl` | runs `kubectl` |

pub mod buffers;
mod command;
pub mod converted;
pub mod front;
mod fuzz;
pub mod inject;
mod kubectl;
pub mod login;
pub mod originals;
mod overrides;
pub mod pods;
pub mod prepare;
pub mod ready;
pub mod shield;
pub mod waiver;

pub use command::{Access, Given, PROGRAMS, ServerCommand};
pub use fuzz::fuzz_answer;
pub use segue_family_redis::container::Environment;
pub use waiver::Waiver;

/// Returns whether an environment variable turns a feature off. YAML reads an unquoted `off` as false.
#[must_use]
pub fn is_off(variable: &str, environment: Environment<'_>) -> bool {
    environment(variable).is_some_and(|value| ["off", "false"].contains(&&*value.to_lowercase()))
}
