//! Text that comes from an operator, a server or a sidecar.

/// Splits a command at its spaces. Words with spaces are written as a JSON list.
pub fn split_command(command: &str) -> Result<Vec<String>, String> {
    if command.trim_start().starts_with('[') {
        return serde_json::from_str(command)
            .map_err(|error| format!("expected a list of texts in JSON: {error}"));
    }
    Ok(command.split_whitespace().map(str::to_owned).collect())
}

/// Escapes control characters. Text from a sidecar or a server may contain some, and a terminal would execute them.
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
