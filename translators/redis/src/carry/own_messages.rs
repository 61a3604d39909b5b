//! Recognizes pub/sub messages caused by a switchover, which a client's subscription would match only by accident.

const OWN_PREFIX: &[u8] = b"__segue__:";
const OWN_KEYS: [&[u8]; 2] = [super::PROBE_KEY.as_bytes(), super::COUNTERS_KEY.as_bytes()];
/// Maximum length of an inspected element. A message with a longer one must belong to the application.
const ELEMENT_BYTES_MAX: usize = 256;
/// Maximum length of a RESP length line.
const LINE_BYTES_MAX: usize = 24;

/// Returns whether the message at the front of `input` was caused by Segue, or `None` if more input is needed.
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
        return Some(OWN_KEYS.contains(&elements.next(OWN_KEYS[0].len().max(OWN_KEYS[1].len()))?));
    }
    let is_about_own_key =
        channel.starts_with(b"__keyspace@") && OWN_KEYS.iter().any(|key| channel.ends_with(key));
    // Whoever asks for these channels by name gets them.
    Some(is_about_own_key || channel.starts_with(OWN_PREFIX) && !pattern.starts_with(OWN_PREFIX))
}

/// A cursor over the remaining elements of a message. Its methods return `None` if more input is needed.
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

    /// Returns the next bulk string. Once an element is longer than `bytes_max` or isn't a string, it and all later elements read
    /// as empty.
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

    /// Abandons parsing by discarding the remaining input, and returns an empty element.
    const fn give_up(&mut self) -> &'a [u8] {
        self.0 = b"\n";
        &[]
    }
}
