//! Splits a line of a config file or an AOF manifest into words, with the servers' rules for quotes and escapes.

/// Whether a word may continue after a closing quote. Redis and recent Valkey releases parse this case differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterQuote {
    /// A closing quote must be followed by whitespace or the end of the line, as in Redis.
    WordEnds,
    /// A word may continue after a closing quote, as in recent releases of Valkey.
    WordContinues,
}

/// Splits a line into words. Returns `None` if a quote is unclosed, or a closing quote is followed by a character that
/// `after_quote` forbids.
#[must_use]
pub fn split(line: &[u8], after_quote: AfterQuote) -> Option<Vec<Vec<u8>>> {
    let mut words = Vec::new();
    let mut rest = line.trim_ascii();
    while !rest.is_empty() {
        let mut word = Vec::new();
        rest = read_word(rest, after_quote, &mut word)?.trim_ascii_start();
        words.push(word);
    }
    Some(words)
}

/// Appends the first word of `text` to `word`, and returns the remaining text.
fn read_word<'a>(mut text: &'a [u8], after_quote: AfterQuote, word: &mut Vec<u8>) -> Option<&'a [u8]> {
    let is_end = |text: &[u8]| matches!(text, [] | [b' ' | b'\t' | b'\r' | b'\n', ..]);
    while !is_end(text) {
        let (&byte, rest) = text.split_first()?;
        if byte == b'"' || byte == b'\'' {
            text = read_quoted(byte, rest, word)?;
            if after_quote == AfterQuote::WordEnds && !is_end(text) {
                return None;
            }
        } else {
            word.push(byte);
            text = rest;
        }
    }
    Some(text)
}

/// Appends the text up to the closing quote to `word`, and returns what follows that quote.
fn read_quoted<'a>(quote: u8, mut text: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, rest) = match (quote, text) {
            (_, []) => return None,
            (_, [closing, rest @ ..]) if *closing == quote => return Some(rest),
            (b'"', [b'\\', b'x', high, low, rest @ ..])
                if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                (hex_byte(*high, *low)?, rest)
            }
            (b'"', [b'\\', escaped, rest @ ..]) => (unescape(*escaped), rest),
            (b'\'', [b'\\', b'\'', rest @ ..]) => (b'\'', rest),
            (_, [byte, rest @ ..]) => (*byte, rest),
        };
        word.push(byte);
        text = rest;
    }
}

fn hex_byte(high: u8, low: u8) -> Option<u8> {
    u8::try_from(char::from(high).to_digit(16)? << 4 | char::from(low).to_digit(16)?).ok()
}

const fn unescape(letter: u8) -> u8 {
    match letter {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 0x08,
        b'a' => 0x07,
        other => other,
    }
}
