//! The `[upgrade.exec]` table: operator-supplied commands that control a server for which Segue has no built-in driver.

use std::time::Duration;

use super::{
    document::Section,
    problem::Problems,
    time::{TIME_EXPECTED, time},
};

#[doc(hidden)]
pub use crate::legacy::exec::*;

const EXPECTED: &str =
    "a binary and its arguments, such as [\"/usr/local/bin/driver\", \"see\", \"{store}\"]";

pub(super) fn read(mut section: Section<'_>, problems: &mut Problems) -> Option<ExecCommands> {
    let line = section.line();
    let time_max = section.text("time_max", TIME_EXPECTED, time, problems);
    let mut command = |key: &'static str| {
        if !section.has(key) {
            problems.add(
                line,
                "[upgrade.exec]",
                format!("the key \"{key}\" is missing; expected {EXPECTED}"),
            );
        }
        section.texts(key, EXPECTED, |argument| Ok::<_, String>(argument.to_owned()), problems)
    };
    let see = command("see");
    let follow = command("follow");
    let switch = command("switch");
    let compare = command("compare");
    section.finish(problems);
    let time_max = time_max.map_or(TIME_MAX_DEFAULT, |time| time.value);
    match ExecCommands::new(see?, follow?, switch?, compare?, time_max) {
        Ok(commands) => Some(commands),
        Err(error) => {
            problems.add(line, format!("[upgrade.exec] {}", error.key()), error.to_string());
            None
        }
    }
}

const TIME_MAX_DEFAULT: Duration = Duration::from_secs(30);

/// Commands that control a server. Each is an executable and its arguments, run without a shell after placeholder substitution.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecCommands {
    pub see: Vec<String>,
    pub follow: Vec<String>,
    pub switch: Vec<String>,
    pub compare: Vec<String>,
    /// Timeout for each command. For `switch`, it is extended by the maximum write pause.
    pub time_max: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandsError {
    #[error("the list is empty; expected a binary and its arguments")]
    Empty(&'static str),
    #[error("unknown placeholder {{{1}}}; expected one of {2}")]
    Unknown(&'static str, String, String),
}

/// The placeholders that the `see` command accepts. The constants below list those of the other commands. Each address
/// placeholder has three forms, such as `{to}`, `{to_host}` and `{to_port}`.
const SEE: &[&str] = &["store"];
const FOLLOW: &[&str] = &["store", "master"];
const SWITCH: &[&str] = &["store", "to", "dial", "pause_ms"];
const COMPARE: &[&str] = &["store", "master", "keys"];

impl CommandsError {
    /// Returns the config key of the invalid command.
    #[must_use]
    pub const fn key(&self) -> &'static str {
        match self {
            Self::Empty(key) | Self::Unknown(key, ..) => key,
        }
    }
}

impl ExecCommands {
    /// Validates the commands and builds the set.
    ///
    /// # Errors
    /// A command is empty, or contains an unknown placeholder.
    pub fn new(
        see: Vec<String>,
        follow: Vec<String>,
        switch: Vec<String>,
        compare: Vec<String>,
        time_max: Duration,
    ) -> Result<Self, CommandsError> {
        check("see", &see, SEE)?;
        check("follow", &follow, FOLLOW)?;
        check("switch", &switch, SWITCH)?;
        check("compare", &compare, COMPARE)?;
        Ok(Self { see, follow, switch, compare, time_max })
    }
}

fn check(key: &'static str, command: &[String], known: &[&str]) -> Result<(), CommandsError> {
    if command.first().is_none_or(String::is_empty) {
        return Err(CommandsError::Empty(key));
    }
    for placeholder in command.iter().flat_map(|argument| placeholders(argument)) {
        let stem = placeholder.strip_suffix("_host").or_else(|| placeholder.strip_suffix("_port"));
        if !known.contains(&placeholder) && !stem.is_some_and(|stem| known.contains(&stem)) {
            let known = known.iter().map(|name| format!("{{{name}}}")).collect::<Vec<_>>().join(", ");
            return Err(CommandsError::Unknown(key, placeholder.to_owned(), known));
        }
    }
    Ok(())
}

/// Finds the placeholders (`{like_this}`) in an argument. Any other braces are treated as literal text.
fn placeholders(argument: &str) -> impl Iterator<Item = &str> {
    let is_name = |text: &&str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_lowercase() || b == b'_');
    argument.split('{').skip(1).filter_map(|rest| Some(rest.split_once('}')?.0)).filter(is_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_placeholders_are_refused() {
        let shell = |script: &str| ["sh", "-c", script].map(str::to_owned).to_vec();
        let new = |see: &[&str], switch: &str| {
            let see = see.iter().map(|&argument| argument.to_owned()).collect();
            let fine = shell("true");
            ExecCommands::new(see, fine.clone(), shell(switch), fine, Duration::from_secs(1)).map(drop)
        };
        assert_eq!(new(&["see", "{store_host}"], "x {to} {dial_port} ${HOME}"), Ok(()));
        assert_eq!(new(&[], "x"), Err(CommandsError::Empty("see")));
        let unknown = CommandsError::Unknown("see", "to".to_owned(), "{store}".to_owned());
        assert_eq!(new(&["see", "{to}"], "x"), Err(unknown));
    }
}
