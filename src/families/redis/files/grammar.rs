//! Splits config lines into words the same way that the server does, and quotes words so that they round-trip.

use std::{ffi::OsStr, os::unix::ffi::OsStrExt, path::Path};

use segue_redis::words::{self, AfterQuote};

/// A word in a config line. It may contain arbitrary bytes.
pub type Word = Vec<u8>;

#[must_use]
pub fn path_of(word: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(word))
}

/// Splits a config line into words. A comment yields no words, and an unclosed quote yields `None`.
#[must_use]
pub fn split(line: &[u8]) -> Option<Vec<Word>> {
    // A server reads the line as a C string.
    let line = line.split(|byte| *byte == 0).next().unwrap_or_default().trim_ascii();
    if line.starts_with(b"#") {
        return Some(Vec::new());
    }
    words::split(line, AfterQuote::WordContinues)
}

/// Joins words into a config line, quoting them where needed. No line ending is added.
#[must_use]
pub fn join(words: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let is_plain = |byte: &u8| byte.is_ascii_graphic() && !b"\"'\\".contains(byte);
    let escaped = |byte: &u8| match byte {
        _ if is_plain(byte) || *byte == b' ' => char::from(*byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    };
    let quoted = |word: &[u8]| {
        if !word.is_empty() && word.iter().all(is_plain) {
            word.to_vec()
        } else {
            format!("\"{}\"", word.iter().map(escaped).collect::<String>()).into_bytes()
        }
    };
    words.iter().map(|word| quoted(word.as_ref())).collect::<Vec<_>>().join(&b' ')
}

/// Parses a size such as `64mb`.
#[must_use]
pub fn bytes_of(size: &[u8]) -> Option<u64> {
    const UNITS: [(&str, u64); 8] = [
        ("kb", 1 << 10),
        ("mb", 1 << 20),
        ("gb", 1 << 30),
        ("k", 1000),
        ("m", 1_000_000),
        ("g", 1_000_000_000),
        ("b", 1),
        ("", 1),
    ];
    let size = String::from_utf8_lossy(size).to_ascii_lowercase();
    UNITS.iter().find_map(|(unit, factor)| size.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(*factor))
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    #[test]
    fn quotes_escapes_and_comments_are_read_like_a_server_does() {
        let words = |line: &str| split(line.as_bytes()).map(|words| words.join(&b'|'));
        assert_eq!(
            words("\tDir  \"/a b\\x41\\n\\xzz\" 'it\\'s \\n' a#b ''\r\n").unwrap(),
            b"Dir|/a bA\nxzz|it's \\n|a#b|"
        );
        assert_eq!(words("  # it's a comment").unwrap(), b"");
        assert_eq!(words("requirepass it's"), None);
    }

    proptest! {
        #[test]
        fn joined_words_are_split_again(arguments in vec(vec(any::<u8>(), 0..12), 0..4)) {
            let words = [vec![b"name".to_vec()], arguments].concat();
            prop_assert_eq!(split(&join(&words)), Some(words));
        }
    }
}
