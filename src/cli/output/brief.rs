//! Helpers that abbreviate output for large clusters.

use super::table::WIDTH_MAX;
pub(crate) use crate::wording::{NAMED_MAX, names};
use crate::wrapping;

/// Maximum cluster size for which every node is listed without `--details`.
pub(crate) const LISTED_MAX: usize = segue_upgrade::topology::SMALL_NODES_MAX;
/// Messages in a summary are truncated to this many characters, since a single message may list every node.
const MESSAGE_CHARS_MAX: usize = 8 * WIDTH_MAX;

/// Wraps lines that exceed the terminal width, truncating very long ones.
pub(crate) fn fit(text: &str) -> String {
    let mut fitted = String::new();
    for line in text.lines() {
        if line.chars().count() > WIDTH_MAX {
            fitted.extend(wrapping::indented(&cut(line), WIDTH_MAX).into_iter().map(|part| part + "\n"));
        } else {
            fitted.extend([line, "\n"]);
        }
    }
    fitted
}

/// Truncates an overlong message and appends a pointer to `--details`.
pub(crate) fn cut(message: &str) -> String {
    match message.char_indices().nth(MESSAGE_CHARS_MAX) {
        Some((end, _)) => format!("{} … (see --details)", message.split_at(end).0),
        None => message.to_owned(),
    }
}
