//! Finds the keys in text that has no typed parts: that of older sidecars, hooks, servers and translators.

use crate::message::HIDDEN;

/// Marks where key names begin in the message about keys that differ from the master's. It is the only message that lists key
/// names without quotes.
const BEFORE_UNQUOTED_KEYS: &str = "the upgrade of the node: ";

/// Omits everything from the first place at which a key may begin.
#[must_use]
pub fn without_keys(text: &str) -> String {
    let list = text.find(BEFORE_UNQUOTED_KEYS).map(|position| position + BEFORE_UNQUOTED_KEYS.len());
    match list.into_iter().chain(first_quotation(text)).min() {
        Some(start) => format!("{}{HIDDEN}", &text[..start]),
        None => text.to_owned(),
    }
}

/// Returns the offset of the first quoted string, ignoring config values such as `loss = "refuse"`.
fn first_quotation(text: &str) -> Option<usize> {
    let mut opening_quotes = text.match_indices('"').step_by(2).map(|(position, _)| position);
    opening_quotes.find(|position| !text[..*position].ends_with(" = "))
}
