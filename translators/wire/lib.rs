//! The former name of `segue-core`. New code should depend on that crate.

#[doc(hidden)]
pub use segue_core::*;
