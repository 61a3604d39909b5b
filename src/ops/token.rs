//! The token of a sidecar's admin API, and the proof with which a command shows that it knows one.
//!
//! While a sidecar is down, any user of its host can listen on its port. So commands never send a generated token. They fetch the
//! listener's random challenge and send its HMAC, which no other listener accepts. A token that the operator chose is sent as it is,
//! because a sidecar of Segue 0.3 may be checking it.

use std::io;

use ring::hmac;
use segue_config::{Secret, secret};
use serde::{Deserialize, Serialize};

/// Beginning of a token that is never sent. The token itself has to carry this mark, because an impostor would claim to be an old
/// sidecar.
const UNSENT_PREFIX: &str = "sgt1_";

/// The route that returns a [`Challenge`].
pub const CHALLENGE_PATH: &str = "/v1/challenge";

/// A random text that is valid for as long as its listener is open.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Challenge {
    challenge: String,
}

impl Challenge {
    /// # Errors
    /// The kernel supplies no random bytes.
    pub fn random() -> io::Result<Self> {
        Ok(Self { challenge: secret::random()?.reveal().to_owned() })
    }

    /// Returns the value of the header `Authorization` for a client that knows this token.
    #[must_use]
    pub fn answer(&self, token: &Secret) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, token.reveal().as_bytes());
        let tag = hmac::sign(&key, self.challenge.as_bytes());
        let digits: String = tag.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        format!("Proof {digits}")
    }
}

/// Generates a token that commands never send.
///
/// # Errors
/// The kernel supplies no random bytes.
pub fn generate() -> io::Result<Secret> {
    Ok(Secret::new(format!("{UNSENT_PREFIX}{}", secret::random()?.reveal())))
}

/// Returns whether commands answer a [`Challenge`] instead of sending this token.
#[must_use]
pub fn needs_challenge(token: &Secret) -> bool {
    token.reveal().starts_with(UNSENT_PREFIX)
}

/// Returns the content of a token's file.
#[must_use]
pub fn file_text(token: &Secret) -> String {
    format!("{}\n", token.reveal())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Commands and sidecars of different releases must agree on it. The digest is from Python's `hmac`.
    #[test]
    fn the_answer_is_the_hmac_sha256_of_the_challenge() {
        let challenge: Challenge = serde_json::from_str(r#"{"challenge":"abc"}"#).unwrap();
        assert_eq!(
            challenge.answer(&Secret::new("sgt1_x".to_owned())),
            "Proof f6489730135afb7613190a2f830a3eb17bcf89d0a66f57494900799b1ed46d31"
        );
    }
}
