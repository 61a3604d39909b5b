use crate::Grade;

/// A form that one release sends and another does not understand, described for a person.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub part: Part,
    /// Form that may be sent, written as in the server's documentation.
    pub form: String,
    /// Form that is sent in its place.
    pub instead: String,
    /// Losses that this can cause. Whether it does depends on the content.
    pub losses: Vec<LossKind>,
}

/// A part of the traffic on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The whole data set at once.
    Snapshot,
    /// The changes that follow it.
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
