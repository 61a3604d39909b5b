//! Terminal capability detection.

use std::ffi::OsStr;

/// Terminal capabilities, as derived from environment variables. Callers must check separately that their output is a terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terminal {
    /// Whether the terminal supports cursor movement.
    pub draws: bool,
    pub colors: bool,
}

impl Terminal {
    /// Derives the capabilities from `TERM` and `NO_COLOR` (<https://no-color.org>). An unset or `dumb` `TERM` disables all of
    /// them.
    #[must_use]
    pub fn of(term: Option<&OsStr>, no_color: Option<&OsStr>) -> Self {
        let draws = term.is_some_and(|term| term != "dumb");
        Self { draws, colors: draws && no_color.is_none_or(OsStr::is_empty) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capabilities_follow_from_the_environment() {
        for (term, no_color, draws, colors) in [
            (Some("xterm"), None, true, true),
            (Some("xterm"), Some(""), true, true),
            (Some("xterm"), Some("1"), true, false),
            (Some("dumb"), None, false, false),
            (None, None, false, false),
        ] {
            let terminal = Terminal::of(term.map(OsStr::new), no_color.map(OsStr::new));
            assert_eq!(terminal, Terminal { draws, colors }, "{term:?} {no_color:?}");
        }
    }
}
