//! Reasons for which a message is not translated.

use segue_core::Loss;

/// The reason why a message was not translated.
#[derive(Debug, PartialEq)]
pub enum Stop {
    /// The message must be there up to this byte.
    Incomplete(usize),
    /// The receiver has nothing that stands for this element or message. The loss is noted.
    Gone,
    /// The sender has this release.
    Learned(usize),
    Failed(Box<Failure>),
}

#[derive(Debug, PartialEq)]
pub enum Failure {
    Malformed(String),
    /// The receiver can't hold this, and the description does not say what to do. The remedy completes it.
    Refused {
        what: String,
        mend: &'static str,
    },
    /// The receiver can't hold this, and the operator allows no loss.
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

/// Advice for a description that does not mention content that the receiver can't hold.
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
