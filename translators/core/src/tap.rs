//! Captures messages before and after translation for an operator who is tapping a link.

use crate::Loss;

/// A message that a session has rewritten or omitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TappedMessage {
    /// Names of the rules that were applied, in order.
    pub rules: Vec<&'static str>,
    pub original: Vec<TappedWord>,
    /// The messages sent instead of the original.
    pub sent: Vec<Vec<TappedWord>>,
    pub losses: Vec<Loss>,
}

/// One word of a tapped message, classified by sensitivity. The bytes are copied so that they don't keep the link's buffers
/// alive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TappedWord {
    /// A name, a key or an option.
    Plain(Excerpt),
    /// User data.
    Value(Excerpt),
    /// A password. It is never displayed, so its bytes are not stored.
    Secret,
    /// Placeholder for this many omitted words.
    Omitted(usize),
}

/// A truncated copy of a byte string, along with its full length.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Excerpt {
    start: Vec<u8>,
    bytes: usize,
}

impl Excerpt {
    /// Maximum number of bytes kept per word.
    pub const BYTES_MAX: usize = 256;

    #[must_use]
    pub fn new(text: &[u8]) -> Self {
        Self { start: text.iter().take(Self::BYTES_MAX).copied().collect(), bytes: text.len() }
    }

    fn text(&self) -> String {
        let start = self.start.escape_ascii();
        if self.bytes > self.start.len() {
            format!("{start}… ({} bytes)", self.bytes)
        } else {
            start.to_string()
        }
    }
}

impl TappedWord {
    /// Maximum number of words kept per message. An extra [`Self::Omitted`] entry counts the rest.
    pub const COUNT_MAX: usize = 32;

    /// Formats the word for display to an operator. Secrets are always redacted, and values are redacted unless `shows_values` is
    /// set.
    #[must_use]
    pub fn text(&self, shows_values: bool) -> String {
        match self {
            Self::Plain(text) => text.text(),
            Self::Value(text) if shows_values => text.text(),
            Self::Value(Excerpt { bytes: 1, .. }) => "<1 byte>".to_owned(),
            Self::Value(text) => format!("<{} bytes>", text.bytes),
            Self::Secret => "<secret>".to_owned(),
            Self::Omitted(count) => format!("<{count} more>"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_hidden_unless_asked_for_and_long_ones_are_shortened() {
        let value = TappedWord::Value(Excerpt::new(b"caf\xc3\xa9\n"));
        assert_eq!([value.text(false), value.text(true)], ["<6 bytes>", r"caf\xc3\xa9\n"]);
        let long = TappedWord::Value(Excerpt::new(&[b'x'; 1000]));
        assert_eq!(long.text(true), format!("{}… (1000 bytes)", "x".repeat(Excerpt::BYTES_MAX)));
        assert_eq!([false, true].map(|shows| TappedWord::Secret.text(shows)), ["<secret>", "<secret>"]);
    }
}
