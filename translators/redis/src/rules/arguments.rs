//! Splits commands that have more arguments than older releases accept, which would otherwise close the link.

use super::commands;
use crate::{
    releases::{Since, StoreVersion, since::common},
    resp::Command,
};

/// Maximum number of arguments, including the command name, accepted by releases before [`ANY_COUNT`].
pub const ARGUMENTS_MAX: u64 = 1 << 20;
const ANY_COUNT: Since = common(7, 0);

/// Maximum number of arguments in each split command, leaving room for other rules to lengthen it.
const PART_ARGUMENTS_MAX: usize = 1 << 19;

/// Describes a command's trailing list of elements that can be spread over several commands, such as the members of `SADD`.
#[derive(Clone, Copy)]
pub struct Elements {
    /// Returns the argument index of the first element.
    pub start: fn(&Command) -> usize,
    /// Number of arguments per element.
    pub size: usize,
}

/// Returns whether a release accepts a command with this number of arguments.
pub fn accepts(to: StoreVersion, arguments: u64) -> bool {
    arguments <= ARGUMENTS_MAX || ANY_COUNT.has(to)
}

/// Splits a command into several with the same combined effect. Returns `None` if the command can't be split.
pub fn split(command: &Command) -> Option<Vec<Command>> {
    let Elements { start, size } = commands::find(command.first()?)?.elements?;
    let (begin, elements) = command.split_at_checked(start(command))?;
    let part = |elements: &[_]| [begin, elements].concat();
    Some(elements.chunks(PART_ARGUMENTS_MAX / size * size).map(part).collect())
}
