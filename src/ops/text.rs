//! Helpers for parsing and escaping text from operators, servers and sidecars.

/// Splits a command line on whitespace. If any argument contains spaces, the command must be written as a JSON array instead.
pub fn split_command(command: &str) -> Result<Vec<String>, String> {
    if command.trim_start().starts_with('[') {
        return serde_json::from_str(command)
            .map_err(|error| format!("expected a list of texts in JSON: {error}"));
    }
    Ok(command.split_whitespace().map(str::to_owned).collect())
}

/// Escapes control characters, so that a terminal doesn't interpret any that appear in text from a sidecar or server.
pub fn escape_control(text: &str) -> String {
    text.chars().flat_map(|c| if c.is_control() { c.escape_default().collect() } else { vec![c] }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escape_control("a\x1b[2Jé\n"), "a\\u{1b}[2Jé\\n");
    }
}
