//! Server capabilities that depend on configuration rather than on the release.
//!
//! Each protocol lists its [`Capability`]s. The sidecar probes the server for them, stores the resulting [`Fact`]s alongside the
//! server's release, and reports what one end of a link lacks compared with the other.

use std::collections::BTreeMap;

/// An optional server feature, and how to probe for it.
#[derive(Debug)]
pub struct Capability {
    /// Key of this capability in [`Capabilities`] and in the status output.
    pub name: &'static str,
    /// Commands that probe for this capability. A command shared by several capabilities is sent only once.
    pub questions: &'static [&'static [&'static str]],
    /// Parses the replies, given in the same order as `questions`. A reply is `None` if the server rejected the command or
    /// replied in an unexpected format.
    pub read: fn(&[Option<Reply>]) -> Option<Fact>,
    pub untold: Option<Untold>,
    /// Compares this capability's values on two servers, and describes the features that only the second has. If `None`, the
    /// capability is not shown in the status.
    pub lacking: Option<fn(&Fact, &Fact) -> Vec<String>>,
}

/// Fallback for determining a capability when the server rejects the regular probe commands.
#[derive(Debug)]
pub enum Untold {
    /// The capability's value is a number that can be found by trial and error, such as the number of databases.
    Counted {
        /// A command that probes a server limit, such as `SELECT` for the number of databases. It succeeds for every argument
        /// below the limit.
        by: &'static str,
        /// Derives the number from the server's other capabilities if the server rejects the `by` command too.
        otherwise: fn(&Capabilities) -> Option<Fact>,
    },
    /// Send an alternative probe command that is more expensive for the server.
    Asked { question: &'static [&'static str], read: fn(&Reply) -> Option<Fact> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    Yes,
    Number(u64),
    Modules(Vec<Module>),
}

/// The capability values that a server reported, keyed by name. A missing entry means that the server either lacks the capability
/// or did not report it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Capabilities(BTreeMap<&'static str, Fact>);

/// The name and version of a module that a server has loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Module {
    pub name: String,
    /// Numeric module version, which increases with each release of the module.
    pub version: u64,
}

/// A server's reply to a probe command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Text(String),
    Number(u64),
    /// An array, or a map flattened into alternating keys and values.
    List(Vec<Self>),
}

impl Capabilities {
    /// Adds `fact` under `name`, unless it is `None`.
    #[must_use]
    pub fn with(mut self, name: &'static str, fact: impl Into<Option<Fact>>) -> Self {
        self.0.extend(fact.into().map(|fact| (name, fact)));
        self
    }

    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    #[must_use]
    pub fn number(&self, name: &str) -> Option<u64> {
        match self.0.get(name) {
            Some(Fact::Number(number)) => Some(*number),
            _ => None,
        }
    }

    #[must_use]
    pub fn modules(&self) -> Option<&[Module]> {
        self.0.values().find_map(|fact| match fact {
            Fact::Modules(modules) => Some(&modules[..]),
            _ => None,
        })
    }

    /// Returns the names of the capabilities that appear in the status but that this server did not report.
    #[must_use]
    pub fn unknown(&self, all: &[&Capability]) -> Vec<&'static str> {
        let shown = all.iter().filter(|capability| capability.lacking.is_some());
        shown.map(|capability| capability.name).filter(|name| !self.has(name)).collect()
    }

    /// Returns human-readable descriptions of the features that the server `other` has and this server lacks.
    #[must_use]
    pub fn lacking(&self, other: &Self, all: &[&Capability]) -> Vec<String> {
        let compared = all.iter().filter_map(|capability| {
            let own = self.0.get(capability.name)?;
            let others = other.0.get(capability.name)?;
            Some(capability.lacking?(own, others))
        });
        compared.flatten().collect()
    }
}

impl Module {
    /// Returns whether `modules` contains this module at the same or a newer version, ignoring the patch level.
    #[must_use]
    pub fn is_in(&self, modules: &[Self]) -> bool {
        modules.iter().any(|other| other.name == self.name && includes(other.version, self.version))
    }
}

/// Returns whether module version `version` can be expected to have all the features of `other`, meaning that it is at least as
/// new or differs only in patch level.
#[must_use]
pub const fn includes(version: u64, other: u64) -> bool {
    /// Smallest version number that encodes major, minor and patch, with two digits each for the last two: 20804 means 2.8.4.
    const THREE_PARTS_FIRST: u64 = 10_000;
    version >= other || other >= THREE_PARTS_FIRST && version / 100 == other / 100
}

impl Reply {
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    #[must_use]
    pub fn number(&self) -> Option<u64> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Text(text) => text.parse().ok(),
            Self::List(_) => None,
        }
    }

    #[must_use]
    pub fn list(&self) -> Option<&[Self]> {
        match self {
            Self::List(list) => Some(list),
            _ => None,
        }
    }

    /// Looks up the value for key `name` in a map reply.
    #[must_use]
    pub fn field(&self, name: &str) -> Option<&Self> {
        let (pairs, _) = self.list()?.as_chunks();
        pairs.iter().find(|[key, _]| key.text() == Some(name)).map(|[_, value]| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_patch_of_a_module_may_be_older() {
        assert!(includes(20_802, 20_804) && includes(80_001, 20_804));
        assert!(!includes(20_704, 20_802) && !includes(1, 2) && !includes(199, 10_000));
    }

    #[test]
    fn values_are_found_behind_their_names() {
        let text = |text: &str| Reply::Text(text.to_owned());
        let map = Reply::List(vec![text("ver"), text("name"), text("name"), text("7")]);
        assert_eq!(map.field("name").and_then(Reply::number), Some(7));
        assert_eq!(map.field("7"), None);
    }
}
