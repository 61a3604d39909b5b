//! Detects typos in a pod's Segue annotations. The admission policy can't report them, and ignores most invalid annotations.

use serde_json::Value;

use crate::{buffers::MEMORY_BYTES_MIN, pods::admission::quantity};

/// Returns a warning for each `segue/` annotation that has an unknown name or an invalid value.
pub(super) fn mistakes(pod: &Value) -> Vec<String> {
    let all = pod["metadata"]["annotations"].as_object().into_iter().flatten();
    let describe = |(key, value): (&String, &Value)| {
        let expected = expectation(key.strip_prefix("segue/")?, value.as_str().unwrap_or_default())?;
        Some(format!("the annotation {key} is {value}; expected {expected}"))
    };
    all.filter_map(describe).collect()
}

/// Validates an annotation. Returns a description of the expected value if it is invalid, and `None` otherwise.
fn expectation(name: &str, value: &str) -> Option<&'static str> {
    let (is_valid, expected) = match name {
        "inject" | "hand-over" => (["true", "false"].contains(&value), r#""true" or "false""#),
        "mode" => (["intercept", "front"].contains(&value), "intercept or front"),
        "loss" => (["refuse", "degrade"].contains(&&*value.to_lowercase()), "refuse or degrade"),
        "port" | "metrics-port" => (value.parse::<u16>().is_ok_and(|port| port > 0), "a number in quotes"),
        "cpu" => (quantity(value).is_some(), "a quantity such as 100m"),
        "memory" => (
            quantity(value).is_some_and(|bytes| bytes >= MEMORY_BYTES_MIN as f64),
            "a quantity such as 256Mi",
        ),
        "volume-free-after" => (value.parse::<u32>().is_ok(), "a number of seconds in quotes"),
        "data-dir" => (value.starts_with('/'), "an absolute path"),
        "container" => (!value.is_empty(), "the name of a container"),
        _ => (false, "one of the names in `segue inject --help`"),
    };
    (!is_valid).then_some(expected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_wrong_annotations_of_segue_are_reported() {
        let count = |annotations: &str| {
            mistakes(
                &serde_saphyr::from_str(&format!("metadata: {{annotations: {{{annotations}}}}}")).unwrap(),
            )
            .len()
        };
        assert_eq!(count("segue/inject: 'false', segue/port: '6380', segue/memory: 1Gi, other/mode: x"), 0);
        assert_eq!(
            count("segue/inject: 'False', segue/port: redis, segue/memory: 1GB, segue/los: degrade"),
            4
        );
        assert_eq!(
            ["1Mi", "1023Ki", "256m"].map(|memory| count(&format!("segue/memory: {memory}"))),
            [0, 1, 1]
        );
    }
}
