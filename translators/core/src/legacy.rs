//! Deprecated aliases for names used in earlier releases of the Rust API.

#![allow(non_snake_case, non_upper_case_globals, reason = "the names are those of a release")]

use bytes::Bytes;

use crate::{Answer, Effect, Question};

#[doc(hidden)]
impl Effect {
    #[deprecated = "use `OfferPairing`"]
    pub fn Offer(key: String, bytes: Bytes) -> Self {
        Self::OfferPairing(key, bytes)
    }

    #[deprecated = "use `SendToPaired`"]
    pub fn Tell(bytes: Bytes) -> Self {
        Self::SendToPaired(bytes)
    }
}

#[doc(hidden)]
impl Question {
    #[deprecated = "use `AwaitPaired`"]
    pub const Told: Self = Self::AwaitPaired;
}

#[doc(hidden)]
impl Answer {
    #[deprecated = "use `Paired`"]
    pub fn Told(bytes: Option<Bytes>) -> Self {
        Self::Paired(bytes)
    }
}
