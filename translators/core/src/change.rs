use crate::Grade;

/// A human-readable description of a message or encoding that one release sends and another doesn't support.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub part: Part,
    /// The message or encoding that the sender may emit, in the notation of the server's documentation.
    pub form: String,
    /// A description of the replacement that the translator sends to the receiver.
    pub instead: String,
    /// Losses that this rewrite can cause, depending on the data.
    pub losses: Vec<LossKind>,
}

/// A phase of replication traffic: the initial snapshot or the stream that follows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The snapshot of the full data set.
    Snapshot,
    /// The stream of changes that follows the snapshot.
    Stream,
}

impl Part {
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Snapshot => "snapshot",
            Self::Stream => "stream",
        }
    }
}

/// Kind and grade of a [`crate::Loss`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LossKind {
    pub name: &'static str,
    pub grade: Grade,
}
