//! Formats names and times for messages.

use segue_ops::escape_control;

/// Maximum number of nodes or links shown in a single list within a summary.
pub const NAMED_MAX: usize = 8;

/// Joins the first few names and summarizes the rest as a count: `n1, n2 and 5 more`.
pub fn names(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut names = names.into_iter();
    let named: Vec<_> = names.by_ref().take(NAMED_MAX).map(|name| escape_control(name.as_ref())).collect();
    match names.count() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// Formats a duration in its two largest units.
pub fn seconds(s: u64) -> String {
    match s {
        0..60 => format!("{s}s"),
        60..3600 => format!("{}m {}s", s / 60, s % 60),
        3600..86400 => format!("{}h {}m", s / 3600, s % 3600 / 60),
        _ => format!("{}d {}h", s / 86400, s % 86400 / 3600),
    }
}

pub fn since(from_ms: u64, to_ms: u64) -> String {
    seconds(to_ms.saturating_sub(from_ms) / 1000)
}

pub fn capitalized(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |first| first.to_uppercase().chain(chars).collect())
}
