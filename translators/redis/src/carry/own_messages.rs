//! Recognizes the messages that a switchover causes, which a client's subscription matches only by accident.

const OWN_PREFIX: &[u8] = b"__segue__:";
const OWN_KEY: &[u8] = super::PROBE_KEY.as_bytes();
/// Longest element that is inspected. Longer ones belong to the application.
const ELEMENT_BYTES_MAX: usize = 256;
/// Longest line with a length.
const LINE_BYTES_MAX: usize = 24;

/// Returns whether the message at the front of `input` is Segue's. Returns `None` if that takes more bytes.
pub fn is_own(input: &[u8]) -> Option<bool> {
    let mut elements = Elements(input);
    elements.line()?;
    let pattern = match elements.next(ELEMENT_BYTES_MAX)? {
        b"pmessage" => elements.next(ELEMENT_BYTES_MAX)?,
        b"message" => OWN_PREFIX,
        _ => return Some(false),
    };
    let channel = elements.next(ELEMENT_BYTES_MAX)?;
    if channel.starts_with(b"__keyevent@") {
        return Some(elements.next(OWN_KEY.len())? == OWN_KEY);
    }
    let is_about_own_key = channel.starts_with(b"__keyspace@") && channel.ends_with(OWN_KEY);
    // Whoever asks for these channels by name gets them.
    Some(is_about_own_key || channel.starts_with(OWN_PREFIX) && !pattern.starts_with(OWN_PREFIX))
}

/// The rest of a message. Its methods return `None` if the input ends too early.
struct Elements<'a>(&'a [u8]);

impl<'a> Elements<'a> {
    fn line(&mut self) -> Option<&'a [u8]> {
        let Some(end) = self.0.iter().take(LINE_BYTES_MAX).position(|byte| *byte == b'\n') else {
            return (self.0.len() >= LINE_BYTES_MAX).then(|| self.give_up());
        };
        let (line, rest) = self.0.split_at(end + 1);
        self.0 = rest;
        Some(line)
    }

    /// Returns the next string. From the first element that is longer or no string, all are empty.
    fn next(&mut self, bytes_max: usize) -> Option<&'a [u8]> {
        let length = self
            .line()?
            .strip_prefix(b"$")
            .and_then(|line| str::from_utf8(line.trim_ascii_end()).ok()?.parse().ok());
        let Some(length) = length.filter(|length: &usize| *length <= bytes_max) else {
            return Some(self.give_up());
        };
        let (element, rest) = self.0.split_at_checked(length + 2)?;
        self.0 = rest;
        element.get(..length)
    }

    /// Replaces the rest by empty lines.
    const fn give_up(&mut self) -> &'a [u8] {
        self.0 = b"\n";
        &[]
    }
}
