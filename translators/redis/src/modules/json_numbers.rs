//! Finds the numbers in a JSON text that RedisJSON would round. It holds each in 64 bits, whereas valkey-json keeps all digits.

/// Every decimal number with this many digits survives a round trip through a double.
const SAFE_DIGITS: usize = 15;
/// Maximum length of a number that is examined. A longer one counts as rounded.
const NUMBER_BYTES_MAX: usize = 512;

/// Scans one text, which may arrive in pieces.
#[derive(Debug, Default)]
pub struct Scanner {
    place: Place,
    number: String,
    has_found: bool,
}

#[derive(Clone, Copy, Debug, Default)]
enum Place {
    #[default]
    Structure,
    String,
    Escape,
}

impl Scanner {
    pub fn feed(&mut self, text: &[u8]) {
        for byte in text {
            self.place = match (self.place, byte) {
                (Place::Structure, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E') => {
                    if self.number.len() <= NUMBER_BYTES_MAX {
                        self.number.push(char::from(*byte));
                    }
                    Place::Structure
                }
                (Place::Structure, _) => {
                    self.end_number();
                    if *byte == b'"' { Place::String } else { Place::Structure }
                }
                (Place::String, b'"') => Place::Structure,
                (Place::String, b'\\') => Place::Escape,
                (Place::String | Place::Escape, _) => Place::String,
            };
        }
    }

    /// Returns whether the text has a number that would be rounded.
    pub fn finish(mut self) -> bool {
        self.end_number();
        self.has_found
    }

    fn end_number(&mut self) {
        self.has_found |= self.number.len() > NUMBER_BYTES_MAX || is_rounded(&self.number);
        self.number.clear();
    }
}

pub fn any_rounded(text: &[u8]) -> bool {
    let mut scanner = Scanner::default();
    scanner.feed(text);
    scanner.finish()
}

fn is_rounded(number: &str) -> bool {
    let is_short = number.len() <= SAFE_DIGITS && !number.contains(['e', 'E']);
    if is_short || number.parse::<i64>().is_ok() || number.parse::<u64>().is_ok() {
        return false;
    }
    // The last letter of `true` and `false` ends up here too.
    let Ok(double) = number.parse::<f64>() else { return false };
    let digits = significant_digits(number);
    // Some libraries print more digits than a double needs.
    let decimals = digits.len().saturating_sub(1);
    [format!("{double:e}"), format!("{double:.decimals$e}")]
        .iter()
        .all(|kept| significant_digits(kept) != digits)
}

fn significant_digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    mantissa.replace(['-', '.'], "").trim_matches('0').to_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_numbers_that_lose_digits_are_found() {
        for text in [
            "18446744073709551617",
            "[-9223372036854775809]",
            r#"{"a\\":0.12345678901234567891}"#,
            "1e400",
            "1e-400",
        ] {
            assert!(any_rounded(text.as_bytes()), "{text}");
        }
        for text in [
            "18446744073709551615",
            "[true,1.10,0e9]",
            "100000000000000000000",
            r#""\"18446744073709551617""#,
        ] {
            assert!(!any_rounded(text.as_bytes()), "{text}");
        }
    }

    #[test]
    fn a_number_is_examined_up_to_its_limit() {
        let one = |bytes: usize| format!("{:0<bytes$}", "1.").into_bytes();
        assert!(!any_rounded(&one(NUMBER_BYTES_MAX)) && any_rounded(&one(NUMBER_BYTES_MAX + 1)));
    }

    proptest! {
        #[test]
        fn no_double_is_found_however_it_is_printed(double: f64) {
            let text = format!("[{double},{double:e},{double:.16e}]");
            prop_assert!(!any_rounded(text.as_bytes()));
        }
    }
}
