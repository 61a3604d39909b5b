//! Messages before and after their translation, for an operator who watches a link.

use crate::Loss;

/// A message that a session has rewritten or omitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TappedMessage {
    /// Names of the rules that applied, in their order.
    pub rules: Vec<&'static str>,
    pub original: Vec<TappedWord>,
    /// The messages that were sent in its place.
    pub sent: Vec<Vec<TappedWord>>,
    pub losses: Vec<Loss>,
}

/// A word of a message, by what it may reveal. It is a copy, so that it keeps no buffer of the link in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TappedWord {
    /// A name, a key or an option.
    Plain(Excerpt),
    /// Data of users.
    Value(Excerpt),
    /// A password, which is shown to nobody and therefore not kept.
    Secret,
    /// Further words, by their number.
    Omitted(usize),
}

/// The beginning of a text, and the length of the whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Excerpt {
    start: Vec<u8>,
    bytes: usize,
}

impl Excerpt {
    /// Most bytes that are kept of a word.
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
    /// Most words that are kept of a message. A further one indicates how many were omitted.
    pub const COUNT_MAX: usize = 32;

    /// Returns the word as an operator may see it.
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
