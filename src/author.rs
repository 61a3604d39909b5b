//! The author of an upgrade command. The agreed state and the admin API have a single text field for it, which sidecars of all
//! releases share, so the reason and the use of force are encoded in that text. Only this module knows how.

const FORCED_START: &str = ", by force,";
const FORCED_COMMAND: &str = " (by force)";

#[derive(Debug, PartialEq, Eq)]
pub struct CommandAuthor<'a> {
    pub who: &'a str,
    pub reason: Option<&'a str>,
    pub is_forced: bool,
}

impl<'a> CommandAuthor<'a> {
    pub fn decode(field: &'a str) -> Self {
        let unforced = field.strip_suffix(FORCED_START).or_else(|| field.strip_suffix(FORCED_COMMAND));
        let text = unforced.unwrap_or(field);
        let with_reason = text.strip_suffix(')').and_then(|text| text.split_once(" ("));
        let (who, reason) = with_reason.map_or((text, None), |(who, reason)| (who, Some(reason)));
        Self { who, reason, is_forced: unforced.is_some() }
    }
}

pub fn with_reason(who: &str, reason: &str) -> String {
    format!("{who} ({reason})")
}

/// Encodes the author of a start, which the journal uses as the subject of a sentence.
pub fn of_start(author: String, is_forced: bool) -> String {
    if is_forced { author + FORCED_START } else { author }
}

pub fn of_command(author: String, is_forced: bool) -> String {
    if is_forced { author + FORCED_COMMAND } else { author }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_combination_is_decoded() {
        for reason in [None, Some("ticket 7 (urgent)")] {
            for is_forced in [false, true] {
                for encode in [of_start, of_command] {
                    let author = reason.map_or_else(|| "op".to_owned(), |reason| with_reason("op", reason));
                    let field = encode(author, is_forced);
                    assert_eq!(CommandAuthor::decode(&field), CommandAuthor { who: "op", reason, is_forced });
                }
            }
        }
    }
}
