//! A command in `[upgrade.hooks]`: an executable and its arguments, with placeholders.

use std::fmt;

#[doc(hidden)]
pub use crate::legacy::hook::*;

/// A placeholder in a hook's arguments, written `{name}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placeholder {
    Node,
    /// The release that the node runs after the hook.
    Release,
    From,
    To,
    /// What to do with the data on the node's disk: [`Self::KEEP`] or [`Self::MOVE`].
    Data,
    Store,
    StoreHost,
    StorePort,
    Master,
    MasterHost,
    MasterPort,
    /// Address of the previous master, for the `master_moved` hook. The next two variants are its host and port.
    OldMaster,
    OldMasterHost,
    OldMasterPort,
    /// Address at which other nodes reach the new master, for the `master_moved` hook.
    NewMaster,
    NewMasterHost,
    NewMasterPort,
}

impl Placeholder {
    /// Value of `{data}` if the release about to start can read the data on the node's disk.
    pub const KEEP: &str = "keep";
    /// Value of `{data}` if the release about to start can't read the data on the node's disk.
    pub const MOVE: &str = "move";

    pub const ALL: [Self; 17] = [
        Self::Node,
        Self::Release,
        Self::From,
        Self::To,
        Self::Data,
        Self::Store,
        Self::StoreHost,
        Self::StorePort,
        Self::Master,
        Self::MasterHost,
        Self::MasterPort,
        Self::OldMaster,
        Self::OldMasterHost,
        Self::OldMasterPort,
        Self::NewMaster,
        Self::NewMasterHost,
        Self::NewMasterPort,
    ];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Release => "release",
            Self::From => "from",
            Self::To => "to",
            Self::Data => "data",
            Self::Store => "store",
            Self::StoreHost => "store_host",
            Self::StorePort => "store_port",
            Self::Master => "master",
            Self::MasterHost => "master_host",
            Self::MasterPort => "master_port",
            Self::OldMaster => "old_master",
            Self::OldMasterHost => "old_master_host",
            Self::OldMasterPort => "old_master_port",
            Self::NewMaster => "new_master",
            Self::NewMasterHost => "new_master_host",
            Self::NewMasterPort => "new_master_port",
        }
    }

    /// Returns whether the placeholder is available only in the `master_moved` hook.
    #[must_use]
    pub const fn is_of_move(self) -> bool {
        matches!(
            self,
            Self::OldMaster
                | Self::OldMasterHost
                | Self::OldMasterPort
                | Self::NewMaster
                | Self::NewMasterHost
                | Self::NewMasterPort
        )
    }

    /// Returns whether the value depends on which node is master.
    #[must_use]
    pub const fn is_of_master(self) -> bool {
        matches!(self, Self::Master | Self::MasterHost | Self::MasterPort)
    }

    /// Returns whether the value depends on the release. A path with such a placeholder may not exist until that release is
    /// installed.
    #[must_use]
    pub const fn is_release(self) -> bool {
        matches!(self, Self::Release | Self::From | Self::To)
    }
}

/// A hook's executable and arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hook {
    program: HookArg,
    arguments: Vec<HookArg>,
}

/// A hook's executable or one of its arguments, possibly containing placeholders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookArg(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Filled(Placeholder),
}

impl Hook {
    /// Creates a hook, or returns `None` if the executable is missing or empty.
    pub(super) fn new(arguments: Vec<HookArg>) -> Option<Self> {
        let mut arguments = arguments.into_iter();
        Some(Self {
            program: arguments.next().filter(|program| !program.0.is_empty())?,
            arguments: arguments.collect(),
        })
    }

    /// Returns a dummy hook for a step that Segue performs itself, as configured in `[upgrade.host]`.
    pub(super) const fn built_in() -> Self {
        Self { program: HookArg(Vec::new()), arguments: Vec::new() }
    }

    /// Returns whether Segue performs the step itself (`[upgrade.host]`), in which case there is no command to run.
    #[must_use]
    pub const fn is_built_in(&self) -> bool {
        self.program.0.is_empty()
    }

    #[must_use]
    pub const fn program(&self) -> &HookArg {
        &self.program
    }

    /// Returns the executable and its arguments with all placeholders substituted.
    pub fn render(&self, value: impl Fn(Placeholder) -> String) -> (String, Vec<String>) {
        let arguments = self.arguments.iter().map(|argument| argument.render(&value));
        (self.program.render(&value), arguments.collect())
    }

    #[must_use]
    pub fn names(&self, placeholder: Placeholder) -> bool {
        let mut arguments = std::iter::once(&self.program).chain(&self.arguments);
        arguments.any(|argument| argument.placeholders().any(|used| used == placeholder))
    }
}

impl HookArg {
    #[must_use]
    pub fn render(&self, value: impl Fn(Placeholder) -> String) -> String {
        let part = |part: &Part| match part {
            Part::Text(text) => text.clone(),
            Part::Filled(placeholder) => value(*placeholder),
        };
        self.0.iter().map(part).collect()
    }

    pub fn placeholders(&self) -> impl Iterator<Item = Placeholder> {
        self.0.iter().filter_map(|part| match part {
            Part::Text(_) => None,
            Part::Filled(placeholder) => Some(*placeholder),
        })
    }
}

impl fmt::Display for HookArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.render(|placeholder| format!("{{{}}}", placeholder.name())))
    }
}

/// Parses an argument. `{{` and `}}` stand for literal braces.
pub(super) fn parse_argument(text: &str) -> Result<HookArg, String> {
    let mut parts = Vec::new();
    let mut plain = String::new();
    let mut rest = text;
    while let Some(at) = rest.find(['{', '}']) {
        let (before, brace) = rest.split_at(at);
        plain.push_str(before);
        if let Some(after) = brace.strip_prefix("{{").or_else(|| brace.strip_prefix("}}")) {
            plain.extend(brace.chars().next());
            rest = after;
            continue;
        }
        let named = brace.strip_prefix('{').and_then(|brace| brace.split_once('}'));
        let Some((name, after)) = named else {
            return Err(format!("unmatched brace in \"{text}\"; write {{{{ or }}}} for a literal one"));
        };
        let placeholder = Placeholder::ALL.into_iter().find(|placeholder| placeholder.name() == name);
        let placeholder = placeholder.ok_or_else(|| {
            let names = Placeholder::ALL.map(|placeholder| format!("{{{}}}", placeholder.name()));
            format!("unknown placeholder {{{name}}}; expected one of {}", names.join(", "))
        })?;
        if !plain.is_empty() {
            parts.push(Part::Text(std::mem::take(&mut plain)));
        }
        parts.push(Part::Filled(placeholder));
        rest = after;
    }
    plain.push_str(rest);
    if !plain.is_empty() {
        parts.push(Part::Text(plain));
    }
    Ok(HookArg(parts))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_filled_in_and_literal_braces_are_kept() {
        let argument = parse_argument("/opt/{release}/x-{node}{{}}").unwrap();
        assert_eq!(argument.render(|placeholder| placeholder.name().to_uppercase()), "/opt/RELEASE/x-NODE{}");
        assert_eq!(argument.to_string(), "/opt/{release}/x-{node}{}");
    }

    #[test]
    fn unknown_placeholders_and_unmatched_braces_are_refused() {
        assert!(
            parse_argument("{relase}")
                .unwrap_err()
                .starts_with("unknown placeholder {relase}; expected one of {node}")
        );
        assert!(parse_argument("a}").unwrap_err().starts_with("unmatched brace"));
    }
}
