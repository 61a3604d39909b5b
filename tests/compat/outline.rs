//! Reduces commands, JSON documents and metrics to outlines that contain only what scripts rely on.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    process::Command,
};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

/// Returns every command and its options, including whether each option takes a value and which values it allows.
pub fn commands(program: &Path) -> Result<Value> {
    let mut found = BTreeMap::new();
    let mut open = vec![Vec::new()];
    while let Some(words) = open.pop() {
        let output = Command::new(program).args(&words).arg("--help").output()?;
        ensure!(output.status.success(), "segue {} --help: {}", words.join(" "), output.status);
        let (options, inner) = help(std::str::from_utf8(&output.stdout)?);
        open.extend(inner.into_iter().map(|name| [&*words, &[name]].concat()));
        found.insert(format!("segue {}", words.join(" ")).trim_end().to_owned(), options);
    }
    Ok(json!(found))
}

/// Puts each list of possible values on one line.
fn with_value_lists_unwrapped(text: &str) -> String {
    let mut parts = text.split("[possible");
    let mut unwrapped = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (list, rest) = part.split_once(']').unwrap_or((part, ""));
        let words: Vec<_> = list.split_whitespace().collect();
        unwrapped.extend(["[possible ", &words.join(" "), "]", rest]);
    }
    unwrapped
}

/// Parses a `--help` page, and returns its options and subcommand names.
fn help(text: &str) -> (BTreeMap<String, Value>, Vec<String>) {
    let (mut options, mut commands) = (BTreeMap::new(), Vec::new());
    let (mut heading, mut last) = ("", String::new());
    let text = with_value_lists_unwrapped(text);
    for line in text.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let Some(first) = words.first() else { continue };
        if !line.starts_with(' ') {
            // Commands and options are grouped under headings such as "Options for failures:".
            heading = match *first {
                "Commands" => "Commands:",
                "Options" => "Options:",
                _ => line,
            };
            continue;
        }
        match heading {
            "Commands:" if line.starts_with("  ") && !line.starts_with("   ") && *first != "help" => {
                commands.push((*first).to_owned());
            }
            "Options:" | "Arguments:" => {
                // An optional argument can also be given, so it is recorded as both `[NAME]` and `<NAME>`.
                let optional = first.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
                if let Some(name) =
                    optional.filter(|_| heading == "Arguments:" && line.find(first) == Some(2))
                {
                    options.insert(format!("[{name}]"), json!({}));
                    last = format!("<{name}>");
                    options.insert(last.clone(), json!({ "takes_value": false, "values": [] }));
                    continue;
                }
                let name = words.iter().find(|word| word.starts_with("--") || word.starts_with('<'));
                let is_name = *first != "-" && (first.starts_with('-') || heading == "Arguments:");
                // Descriptions are indented further than names.
                if let Some(name) = name.filter(|_| is_name && line.find(first) <= Some(6)) {
                    last = name.trim_end_matches("...").to_owned();
                    let takes_value = words.iter().skip(1).any(|word| word.starts_with(['<', '[']));
                    options.insert(last.clone(), json!({ "takes_value": takes_value, "values": [] }));
                } else if let (Some(value), Some(option)) =
                    (line.trim().strip_prefix("- "), options.get_mut(&last))
                    && let (Some((value, _)), Some(values)) =
                        (value.split_once(':'), option["values"].as_array_mut())
                {
                    values.push(json!(value));
                }
                if let (Some((_, values)), Some(option)) =
                    (line.split_once("[possible values: "), options.get_mut(&last))
                {
                    option["values"] = json!(values.trim_end_matches(']').split(", ").collect::<Vec<_>>());
                }
            }
            _ => {}
        }
    }
    (options, commands)
}

/// Returns the path of every field in a document, such as `links[].dialer.peer`, along with the field's types.
pub fn fields(document: &Value) -> Value {
    fn add(value: &Value, path: &str, found: &mut BTreeMap<String, BTreeSet<&'static str>>) {
        let kind = match value {
            // A null does not tell the field's type.
            Value::Null => None,
            Value::Bool(_) => Some("bool"),
            Value::Number(_) => Some("number"),
            Value::String(_) => Some("string"),
            Value::Array(_) => Some("array"),
            Value::Object(_) => Some("object"),
        };
        found.entry(path.to_owned()).or_default().extend(kind);
        match value {
            Value::Array(items) => items.iter().for_each(|item| add(item, &format!("{path}[]"), found)),
            Value::Object(fields) => {
                fields.iter().for_each(|(name, value)| add(value, &format!("{path}.{name}"), found));
            }
            _ => {}
        }
    }
    let mut found = BTreeMap::new();
    add(document, "", &mut found);
    json!(found)
}

/// Parses Prometheus text into metrics with their types and labels. Includes the label values if `with_values` is true.
pub fn metrics(text: &str, with_values: bool) -> Result<Value> {
    let mut found = BTreeMap::new();
    for line in text.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
        let (name, kind) = line.split_once(' ').context("a metric has no kind")?;
        let mut labels: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        let samples =
            text.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('{')?.split_once('}'));
        for (label, value) in
            samples.flat_map(|(labels, _)| labels.split(',')).filter_map(|l| l.split_once('='))
        {
            let values = labels.entry(label).or_default();
            // The values of these labels depend on the release and the nodes, so scripts can't rely on them.
            if with_values && !["version", "node"].contains(&label) {
                values.insert(value.trim_matches('"'));
            }
        }
        found.insert(name, json!({ "kind": kind, "labels": labels }));
    }
    Ok(json!(found))
}

/// Returns the differences between `then` and `now` that could break a script: removed fields, changed values and removed list
/// items. Additions are ignored.
pub fn missing(then: &Value, now: &Value) -> Vec<String> {
    fn compare(then: &Value, now: &Value, path: &str, missing: &mut Vec<String>) {
        match (then, now) {
            (Value::Object(then), Value::Object(now)) => {
                for (name, then) in then {
                    let path = format!("{path} {name}");
                    match now.get(name) {
                        Some(now) => compare(then, now, &path, missing),
                        None => missing.push(format!("{path}: missing; it was {then}")),
                    }
                }
            }
            // Lists of names may be in any order.
            (Value::Array(then), Value::Array(now)) if then.iter().all(Value::is_string) => {
                let gone = then.iter().filter(|name| !now.contains(name));
                missing.extend(gone.map(|name| format!("{path}: {name} is missing")));
            }
            (Value::Array(then), Value::Array(now)) if then.len() == now.len() => {
                for (number, (then, now)) in then.iter().zip(now).enumerate() {
                    compare(then, now, &format!("{path} {number}"), missing);
                }
            }
            (then, now) if then != now => missing.push(format!("{path}: now {now}; it was {then}")),
            _ => {}
        }
    }
    let mut found = Vec::new();
    compare(then, now, "", &mut found);
    found
}

#[test]
fn an_argument_may_become_optional_but_not_required() {
    let outline = |name: &str| json!(help(&format!("Arguments:\n  {name}\n          The mode\n")).0);
    let (required, optional) = (outline("<MODE>"), outline("[MODE]"));
    assert_eq!(missing(&required, &optional), [""; 0]);
    assert_eq!(missing(&optional, &required), [" [MODE]: missing; it was {}"]);
}
