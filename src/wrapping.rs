//! Breaks long lines between words.

use std::io::IsTerminal;

/// Indentation of a continuation line.
const CONTINUED: &str = "  ";
/// Narrowest terminal for which text is wrapped, in columns.
const TERMINAL_WIDTH_MIN: usize = 40;
/// Labels that mark an indented line as prose. Other indented lines are commands or config to be copied.
const PROSE_LABELS: [&str; 2] = ["cause:", "what to do:"];

/// Wraps text to the width of the terminal that `stream` writes to. In a file or a pipe, each message stays on one line for `grep`.
pub fn for_stream(stream: &impl IsTerminal, text: &str) -> String {
    if !stream.is_terminal() {
        return text.to_owned();
    }
    match ratatui::crossterm::terminal::size() {
        Ok((columns, _)) if usize::from(columns) >= TERMINAL_WIDTH_MIN => prose(text, columns.into()),
        _ => text.to_owned(),
    }
}

fn prose(text: &str, width: usize) -> String {
    let mut lines = Vec::new();
    for line in text.split('\n') {
        let has_label = PROSE_LABELS.iter().any(|label| line.trim_start().starts_with(label));
        let is_verbatim = line.starts_with(' ') && !has_label;
        if is_verbatim {
            lines.push(line.to_owned());
        } else {
            lines.extend(indented(line, width));
        }
    }
    lines.join("\n")
}

/// Wraps a line to `width`, repeating its indentation on each continuation line.
pub fn indented(line: &str, width: usize) -> Vec<String> {
    let content = line.trim_start_matches(' ');
    let indent = " ".repeat((line.len() - content.len()).min(width / 2));
    wrap(content, width - indent.len()).into_iter().map(|part| format!("{indent}{part}")).collect()
}

/// Wraps text between words. A word that is longer than a line is split.
pub fn wrap(text: &str, width: usize) -> Vec<String> {
    let length = |part: &str| part.chars().count();
    let mut lines = Vec::new();
    for part in text.split('\n') {
        if length(part) <= width {
            lines.push(part.to_owned());
            continue;
        }
        let mut line = String::new();
        let mut is_empty = true;
        for mut word in part.split(' ') {
            if !is_empty && length(&line) + 1 + length(word) > width {
                lines.push(std::mem::replace(&mut line, CONTINUED.to_owned()));
            } else if !is_empty {
                line.push(' ');
            }
            while length(&line) + length(word) > width {
                let room = width.saturating_sub(length(&line)).max(1);
                let end = word.char_indices().nth(room).map_or(word.len(), |(end, _)| end);
                let (start, rest) = word.split_at(end);
                lines.push(std::mem::replace(&mut line, CONTINUED.to_owned()) + start);
                word = rest;
            }
            line.push_str(word);
            is_empty = false;
        }
        lines.push(line);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prose_breaks_between_words_and_commands_stay_whole() {
        let text = "the server of db2 does not answer\n  what to do: start the server\n  systemctl start redis-server\n";
        assert_eq!(
            prose(text, 24),
            "the server of db2 does\n  not answer\n  what to do: start the\n    server\n  systemctl start redis-server\n"
        );
        assert_eq!(
            prose("    cause: the replica is too old", 24),
            "    cause: the replica\n      is too old"
        );
    }
}
