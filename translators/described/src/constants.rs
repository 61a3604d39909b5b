//! Checks the fixed bytes that every message must contain (Kaitai's `contents`).

use crate::tools::value::Value;

/// The constant byte strings that appear at fixed offsets in a message.
#[derive(Clone, Debug, Default)]
pub struct Constants(Vec<(usize, Box<[u8]>)>);

impl Constants {
    pub fn new(found: Vec<(usize, Box<[u8]>)>) -> Self {
        Self(found)
    }

    /// Returns whether all constants are present in `input` and match.
    #[inline]
    pub fn hold(&self, input: &[u8]) -> bool {
        self.0
            .iter()
            .all(|(offset, expected)| input.get(*offset..).is_some_and(|sent| sent.starts_with(expected)))
    }

    /// Returns whether `bytes` is one of the constants, and is expected at `offset`.
    pub fn contains(&self, offset: usize, bytes: &[u8]) -> bool {
        self.0.iter().any(|(known, expected)| *known == offset && **expected == *bytes)
    }

    /// Checks the constants against a possibly incomplete message.
    ///
    /// # Errors
    /// Describes the first mismatch.
    #[inline]
    pub fn check(&self, input: &[u8]) -> Result<(), String> {
        self.0.iter().try_for_each(|(offset, expected)| {
            let sent = input.get(*offset..).unwrap_or_default();
            let there = sent.len().min(expected.len());
            compare(*offset, &expected[..there], &sent[..there])
        })
    }
}

/// Compares the bytes received at `offset` with the expected constant.
///
/// # Errors
/// Describes the mismatch.
pub fn compare(offset: usize, expected: &[u8], sent: &[u8]) -> Result<(), String> {
    if expected == sent {
        return Ok(());
    }
    let [expected, sent] = [expected, sent].map(|bytes| Value::Bytes(bytes.to_vec()));
    Err(format!("`contents` demands {expected} at byte {offset} of the message, and {sent} was sent"))
}
