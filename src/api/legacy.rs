//! Decodes text that has no typed parts: that of older sidecars, hooks, servers and translators.

use crate::message::HIDDEN;

/// Marks where key names begin in the message about keys that differ from the master's. It is the only message that lists key
/// names without quotes.
const BEFORE_UNQUOTED_KEYS: &str = "the upgrade of the node: ";

/// Omits everything from the first place at which a key may begin.
#[must_use]
pub fn without_keys(text: &str) -> String {
    let list = text.find(BEFORE_UNQUOTED_KEYS).map(|position| position + BEFORE_UNQUOTED_KEYS.len());
    let Some(start) = list.into_iter().chain(first_quotation(text)).min() else { return text.to_owned() };
    let kept = &text[..start];
    let open_parentheses = kept.matches('(').count().saturating_sub(kept.matches(')').count());
    format!("{kept}{HIDDEN}{}", ")".repeat(open_parentheses))
}

/// Returns the kind of loss in the `detail` of a refused link, such as `vector-set` in `redis-6.0 cannot represent vector-set: …`.
/// That wording must not change, because the released types have no field for the kind.
#[must_use]
pub fn refused_loss_kind(detail: &str) -> Option<&str> {
    detail.split_once(" cannot represent ")?.1.split(':').next()
}

/// Returns the offset of the first quoted string, ignoring config values such as `loss = "refuse"`.
fn first_quotation(text: &str) -> Option<usize> {
    let mut opening_quotes = text.match_indices('"').step_by(2).map(|(position, _)| position);
    opening_quotes.find(|position| !text[..*position].ends_with(" = "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parenthesis_around_a_hidden_key_is_closed() {
        let hidden = without_keys(r#"refused (loss): a TTL (key "a)b" in database 0)"#);
        assert_eq!(hidden, format!("refused (loss): a TTL (key {HIDDEN})"));
    }
}
