use crate::{Loss, Release, Side};

/// The error that made a session close its link, including the side that sent the offending bytes and their stream position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{kind} ({side}, byte {position})")]
pub struct Fault {
    pub kind: FaultKind,
    /// The side that sent the offending bytes.
    pub side: Side,
    /// Number of bytes consumed from the offending side before the fault.
    pub position: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FaultKind {
    /// The input is well-formed, but Segue refuses the link.
    #[error("refused: {0}")]
    Refused(Refusal),
    /// The content can't be represented in the release that an upgrade has pinned the link to, although the receiver's actual
    /// release supports it. The next link between these servers must target the receiver's actual release.
    #[error("beyond the release that the link is pinned to: {0}")]
    ExceedsPin(Box<Loss>),
    /// The input is corrupt or belongs to a different protocol.
    #[error("malformed {what}: {detail}")]
    Malformed { what: &'static str, detail: String },
    /// A protocol unit, such as a command or value, exceeds a size limit.
    #[error("{what} is larger than {limit} = {max} bytes")]
    TooLarge { what: &'static str, limit: &'static str, max: usize },
    /// The stream ended in the middle of a protocol unit.
    #[error("the stream ended inside {what}")]
    Truncated { what: &'static str },
    /// The checksum in the snapshot does not match its content.
    #[error("snapshot checksum mismatch: computed {computed:#018x}, sent {sent:#018x}")]
    Checksum { computed: u64, sent: u64 },
}

impl FaultKind {
    /// Returns the stable name, used as a metric label.
    #[must_use]
    pub const fn label(&self) -> &'static str {
        match self {
            Self::Refused(refusal) => refusal.label(),
            Self::ExceedsPin(_) => "exceeds-pin",
            Self::Malformed { .. } => "malformed",
            Self::TooLarge { .. } => "too-large",
            Self::Truncated { .. } => "truncated",
            Self::Checksum { .. } => "checksum",
        }
    }
}

/// The reason why Segue refuses a link.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(
        "the release of the {side} is unknown: it announced none and answered no probe; set its `release` in the config"
    )]
    UnknownRelease { side: Side },
    #[error("no translation from {from} to {to}")]
    UnsupportedPair { from: Release, to: Release },
    #[error("{to} cannot represent {loss}, and loss = \"refuse\"")]
    Loss { to: Release, loss: Box<Loss> },
    #[error("the dialer does not announce the capability `{capability}`, which a rewritten snapshot needs")]
    MissingCapability { capability: &'static str },
    #[error(
        "the replication offsets of the two servers differ because a translation shifted them: the replica needs a full sync instead of a handover"
    )]
    ShiftedOffsets,
    #[error(
        "slots can't move as a whole from {from} to {to}, which does not understand everything that comes with them: move their keys with MIGRATE"
    )]
    SlotMigration { from: Release, to: Release },
    #[error(
        "the snapshot and the commands come on two connections, and the other one did not pass through this sidecar or has ended"
    )]
    MissingConnection,
    #[error(
        "the replica requests its snapshot by SYNC instead of PSYNC, which can't be translated: either its user lacks the right `+psync`, or the master has no PSYNC"
    )]
    MissingPsync,
    #[error(
        "{from} is newer than every release that this Segue knows, and its snapshot can't be read ({detail}): update Segue"
    )]
    NewerSnapshot { from: Release, detail: String },
    #[error("{to} can't be told {what}: {mend}")]
    Undescribed {
        to: Release,
        what: String,
        /// A hint that explains what to add to the protocol description.
        mend: &'static str,
    },
}

impl Refusal {
    /// All labels, in variant order. [`Self::label`] reads from this array, which guarantees that it is complete.
    pub const LABELS: [&str; 10] = [
        "unknown-release",
        "unsupported-pair",
        "loss",
        "missing-capability",
        "shifted-offsets",
        "slot-migration",
        "missing-connection",
        "missing-psync",
        "newer-snapshot",
        "undescribed",
    ];

    /// Returns the stable name, used as a metric label.
    #[must_use]
    pub const fn label(&self) -> &'static str {
        let [release, pair, loss, capability, offsets, slots, connection, psync, snapshot, undescribed] =
            Self::LABELS;
        match self {
            Self::UnknownRelease { .. } => release,
            Self::UnsupportedPair { .. } => pair,
            Self::Loss { .. } => loss,
            Self::MissingCapability { .. } => capability,
            Self::ShiftedOffsets => offsets,
            Self::SlotMigration { .. } => slots,
            Self::MissingConnection => connection,
            Self::MissingPsync => psync,
            Self::NewerSnapshot { .. } => snapshot,
            Self::Undescribed { .. } => undescribed,
        }
    }
}
