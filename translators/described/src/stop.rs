//! Reasons why translation of a message can stop early.

use segue_core::Loss;

/// The reason why a message was not translated.
#[derive(Debug, PartialEq)]
pub enum Stop {
    /// More input is needed. Holds the offset up to which the message must have arrived.
    Incomplete(usize),
    /// The receiver has no equivalent for this element or message. The loss has already been recorded.
    Gone,
    /// The sender announced a release other than the one the plan was compiled for. Holds the index of that release.
    Learned(usize),
    Failed(Box<Failure>),
}

#[derive(Debug, PartialEq)]
pub enum Failure {
    Malformed(String),
    /// The receiver can't represent `what`, and the description has no rule for it. `mend` suggests how to add one.
    Refused {
        what: String,
        mend: &'static str,
    },
    /// The receiver can't represent the content, and the operator's policy forbids losses.
    Loss(Loss),
    TooLarge {
        what: &'static str,
        limit: &'static str,
        max: usize,
    },
}

pub fn malformed<T>(what: impl Into<String>) -> Result<T, Stop> {
    Err(Stop::Failed(Box::new(Failure::Malformed(what.into()))))
}

pub fn too_large<T>(max: usize) -> Result<T, Stop> {
    let failure = Failure::TooLarge { what: "a translated message", limit: "held_bytes_max", max };
    Err(Stop::Failed(Box::new(failure)))
}

pub fn refusal(what: impl Into<String>, mend: &'static str) -> Stop {
    Stop::Failed(Box::new(Failure::Refused { what: what.into(), mend }))
}

pub fn refused<T>(what: impl Into<String>, mend: &'static str) -> Result<T, Stop> {
    Err(refusal(what, mend))
}

/// Suggested fixes for a description that has no rule for content that the receiver can't represent.
pub mod mend {
    pub const LEAVE_OUT: &str = "if it may be omitted, add `-segue-loss` or `-segue-omit` there; a value of an enum can also have `-segue-as`";
    pub const UNKNOWN: &str = "add the value to the enum, or `-segue-unknown: pass` to the field";
    pub const TOO_LARGE: &str = "if another value may take its place, add that as `-segue-default`, and `-segue-loss` or `-segue-omit`";
    pub const DEFAULT: &str = "give the field a `-segue-default` that fits into its type";
    pub const SIZE: &str =
        "the receiver's format can't express this size; compare the description with that format";
    pub const SHARED: &str = "fields that share a length must keep the same size in both releases";
    pub const LAST: &str = "give the value that ends the list a replacement with `-segue-as`";
    pub const ADD: &str = "give the field a `-segue-default`";
    pub const QUESTION: &str =
        "let `-segue-answers` say which messages are answers, such as `answer: kind == kinds::reply`";
}
