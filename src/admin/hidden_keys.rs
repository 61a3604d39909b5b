//! Redacts key names from responses when `[admin] hide_keys` is set.
//!
//! Messages that contain keys get copied into statuses, journals and reports, including by sidecars of other releases. The filter
//! therefore scans every string in the finished response, which also covers new routes and fields automatically.

use http_body_util::BodyExt;
use serde_json::Value;

use super::http::{self, Answer};

const HIDDEN: &str = "[hidden by hide_keys]";
/// Marks where key names begin in the message about keys that differ from the master's. It is the only message that lists key
/// names without quotes.
const BEFORE_UNQUOTED_KEYS: &str = "the upgrade of the node: ";
/// The field that describes the Sentinel groups. It quotes their names, and never has a key.
const MANAGERS: &str = "managers";

/// Redacts the key names in a complete JSON response.
pub(super) async fn filter(answer: Answer) -> Answer {
    let (mut head, body) = answer.into_parts();
    let text = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    let mut value = serde_json::from_slice(&text).unwrap_or_default();
    hide_in(&mut value);
    let mut filtered = http::json(head.status, &value);
    std::mem::swap(filtered.headers_mut(), &mut head.headers);
    filtered
}

fn hide_in(value: &mut Value) {
    match value {
        Value::String(text) => {
            if let Some(start) = start_of_keys(text) {
                text.replace_range(start.., HIDDEN);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(hide_in),
        Value::Object(fields) => {
            let is_loss = fields.contains_key("db");
            if let Some(key) = fields.get_mut("key").filter(|key| is_loss && key.is_string()) {
                *key = HIDDEN.into();
            }
            fields.iter_mut().filter(|(name, _)| *name != MANAGERS).for_each(|(_, field)| hide_in(field));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Returns the earliest offset in a message at which key names may appear.
fn start_of_keys(text: &str) -> Option<usize> {
    let list = text.find(BEFORE_UNQUOTED_KEYS).map(|position| position + BEFORE_UNQUOTED_KEYS.len());
    list.into_iter().chain(first_quotation(text)).min()
}

/// Returns the offset of the first quoted string, ignoring config values such as `loss = "refuse"`.
fn first_quotation(text: &str) -> Option<usize> {
    let mut opening_quotes = text.match_indices('"').step_by(2).map(|(position, _)| position);
    opening_quotes.find(|position| !text[..*position].ends_with(" = "))
}

#[cfg(test)]
mod tests {
    use segue_core::{Grade, Loss};
    use segue_store::cause::Cause;
    use serde_json::json;

    use super::*;

    fn hidden(mut value: Value) -> Value {
        hide_in(&mut value);
        value
    }

    #[test]
    fn no_part_of_a_key_is_left_in_any_message() {
        for key in ["secret", "a\" = \"secret", "é) secret \\"] {
            let loss = Loss {
                kind: "array",
                grade: Grade::Data,
                what: "an array".to_owned(),
                key: Some(key.into()),
                db: 0,
            };
            let differ = Cause::KeysDiffer { keys: vec![key.to_owned()], is_upgraded: true };
            for message in [format!("loss = \"refuse\", and {loss}"), differ.to_string()] {
                let shown = hidden(json!({ "journal": [{ "text": message }] })).to_string();
                assert!(!shown.contains("secret") && shown.contains(HIDDEN), "{shown}");
            }
        }
        assert_eq!(hidden(json!({ "key": "secret", "db": 0 })), json!({ "key": HIDDEN, "db": 0 }));
    }

    #[test]
    fn settings_and_other_fields_stay() {
        let status = json!({ "warnings": ["[admin] listen = \"0.0.0.0:1\": open"], "key": "ca_file", "lost": { "key": null, "db": 0 } });
        assert_eq!(hidden(status.clone()), status);
        let status = json!({ "managers": ["3 Sentinels of \"cache\""] });
        assert_eq!(hidden(status.clone()), status);
    }
}
