//! The interface between the relay and the translators.
//!
//! A translator is sans-IO: it takes bytes and returns [`Effect`]s. It has no access to a clock, randomness or the environment,
//! so the same input always produces the same output.
//!
//! # Layout
//!
//! | module | contents |
//! |---|---|
//! | [`protocol`] | [`Protocol`] and [`Session`], the two traits that a translator implements |
//! | [`effect`] | [`Effect`], [`Note`], [`Effects`]: a session's requests and reports to the relay |
//! | [`capabilities`] | [`Capability`]: a server feature that depends on configuration |
//! | [`carry`] | [`Carrier`](carry::Carrier): tracks a client's session so that it survives a switchover |
//! | [`change`] | [`Change`]: a human-readable description of a difference between two releases |
//! | [`release`] | [`Release`], [`Verdict`]: release names, and how a link between two releases is handled |
//! | [`loss`] | [`Loss`]: content that the older release cannot represent |
//! | [`fault`] | [`Fault`], [`Refusal`]: reasons for closing a link |
//! | [`limits`] | [`Limits`]: the resource limits that a session enforces |
//! | [`tap`] | [`TappedMessage`]: a message before and after translation |
//! | [`buffer`] | memory management for reusable buffers |

#![cfg_attr(
    not(test),
    deny(clippy::disallowed_methods, clippy::disallowed_types, clippy::iter_over_hash_type)
)]

pub mod buffer;
pub mod capabilities;
pub mod carry;
pub mod change;
pub mod effect;
pub mod fault;
mod legacy;
pub mod limits;
pub mod loss;
pub mod protocol;
pub mod release;
pub mod tap;

pub use capabilities::{Capabilities, Capability, Fact, Module, Reply, Untold};
pub use change::{Change, LossKind, Part};
pub use effect::{
    Answer, Content, Effect, Effects, End, Held, Note, PeerName, Question, RoleMessage, Shadowed, StreamKey,
};
pub use fault::{Fault, FaultKind, Refusal};
pub use limits::Limits;
pub use loss::{Grade, Loss, LossPolicy};
pub use protocol::{
    Flow, Hints, Mode, PeerSettings, Protocol, SecondConnection, Session, StreamPosition, UnknownSetting,
};
pub use release::{ParseReleaseError, Release, Verdict};
pub use tap::{TappedMessage, TappedWord};

/// One end of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Side {
    /// The end that opened the TCP connection.
    Dialer,
    /// The end that accepted the TCP connection.
    Listener,
}

impl Side {
    pub const BOTH: [Self; 2] = [Self::Dialer, Self::Listener];

    #[must_use]
    pub const fn other(self) -> Self {
        match self {
            Self::Dialer => Self::Listener,
            Self::Listener => Self::Dialer,
        }
    }

    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Dialer => "dialer",
            Self::Listener => "listener",
        }
    }
}

impl std::fmt::Display for Side {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.label())
    }
}
