//! Keeps the output about a large cluster short.

use super::table::{WIDTH_MAX, escape_control};
use crate::wrapping;

/// Largest number of nodes that are all listed without `--details`.
pub(super) const LISTED_MAX: usize = segue_upgrade::topology::SMALL_NODES_MAX;
/// Largest number of nodes or links that a summary names in one place.
pub(super) const NAMED_MAX: usize = 8;
/// Length at which a summary cuts a message off. A reason may name every node.
const MESSAGE_CHARS_MAX: usize = 8 * WIDTH_MAX;

/// Names the first nodes and counts the others: `n1, n2 and 5 more`.
pub(super) fn names<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let mut names = names.into_iter();
    let named: Vec<_> = names.by_ref().take(NAMED_MAX).map(|name| escape_control(name)).collect();
    match names.count() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// Wraps the lines that are wider than a terminal.
pub(super) fn fit(text: &str) -> String {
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

/// Cuts a long message off, and says so.
pub(super) fn cut(message: &str) -> String {
    match message.char_indices().nth(MESSAGE_CHARS_MAX) {
        Some((end, _)) => format!("{} … (see --details)", message.split_at(end).0),
        None => message.to_owned(),
    }
}
