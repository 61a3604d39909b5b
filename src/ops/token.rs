//! Admin API tokens, and the challenge-response scheme with which a command proves that it has one.
//!
//! While a sidecar is down, any user on its host can listen on its port. Commands therefore never send a generated token.
//! Instead, they fetch the listener's random challenge and send its HMAC, which no other listener accepts. A token chosen by the
//! operator is sent as is, because the sidecar may be running Segue 0.3, which has no challenges.

use std::io;

use ring::hmac;
use segue_config::{Secret, secret};
use serde::{Deserialize, Serialize};

/// The prefix of tokens that are only used for challenge-response and must never be sent. The restriction is encoded in the
/// token, because an impostor could otherwise obtain the token by posing as an old sidecar without challenge support.
const UNSENT_PREFIX: &str = "sgt1_";

/// The route that returns a [`Challenge`].
pub const CHALLENGE_PATH: &str = "/v1/challenge";

/// A random nonce for challenge-response authentication. It is valid for the lifetime of the listener that issued it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Challenge {
    /// The nonce.
    challenge: String,
}

impl Challenge {
    /// Generates a random challenge.
    ///
    /// # Errors
    /// The kernel's random number generator fails.
    pub fn random() -> io::Result<Self> {
        Ok(Self { challenge: secret::random()?.reveal().to_owned() })
    }

    /// Computes the `Authorization` header value that answers this challenge with `token`.
    #[must_use]
    pub fn answer(&self, token: &Secret) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, token.reveal().as_bytes());
        let tag = hmac::sign(&key, self.challenge.as_bytes());
        let digits: String = tag.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        format!("Proof {digits}")
    }
}

/// Generates a random token that is only ever used for challenge-response, and never sent.
///
/// # Errors
/// The kernel's random number generator fails.
pub fn generate() -> io::Result<Secret> {
    Ok(Secret::new(format!("{UNSENT_PREFIX}{}", secret::random()?.reveal())))
}

/// Returns whether commands must answer a [`Challenge`] instead of sending this token.
#[must_use]
pub fn needs_challenge(token: &Secret) -> bool {
    token.reveal().starts_with(UNSENT_PREFIX)
}

/// Formats a token as the contents of a token file.
#[must_use]
pub fn file_text(token: &Secret) -> String {
    format!("{}\n", token.reveal())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pins the response format, which commands and sidecars of different releases must agree on. The expected digest was
    /// computed with Python's `hmac`.
    #[test]
    fn the_answer_is_the_hmac_sha256_of_the_challenge() {
        let challenge: Challenge = serde_json::from_str(r#"{"challenge":"abc"}"#).unwrap();
        assert_eq!(
            challenge.answer(&Secret::new("sgt1_x".to_owned())),
            "Proof f6489730135afb7613190a2f830a3eb17bcf89d0a66f57494900799b1ed46d31"
        );
    }
}
