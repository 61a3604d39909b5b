//! Capabilities that a server has because of its configuration, whatever its release is.
//!
//! A protocol lists its [`Capability`]s. The sidecar asks for each, keeps the [`Fact`]s with the server's release, and shows what
//! one end of a link lacks.

use std::collections::BTreeMap;

/// A thing that a server can do or not, and how it is asked for it.
#[derive(Debug)]
pub struct Capability {
    /// Name of the capability among the facts, and in the status.
    pub name: &'static str,
    /// Commands that ask for it. One that several capabilities have in common is sent once.
    pub questions: &'static [&'static [&'static str]],
    /// Reads the answers, in the order of the questions. `None` stands for a refused one, or for one in another form.
    pub read: fn(&[Option<Reply>]) -> Option<Fact>,
    pub untold: Option<Untold>,
    /// Describes for a person what the first server lacks and the second one has. Without it, the status does not show the
    /// capability.
    pub lacking: Option<fn(&Fact, &Fact) -> Vec<String>>,
}

/// The fact that counts for a server that refuses the questions, or the way to find it.
#[derive(Debug)]
pub enum Untold {
    /// The fact is a number, which is found by trial.
    Counted {
        /// Command that accepts every number below the one in question.
        by: &'static str,
        /// Decides if the server refuses that command too, by its other facts.
        otherwise: fn(&Capabilities) -> Option<Fact>,
    },
    /// Another question, which costs the server more.
    Asked { question: &'static [&'static str], read: fn(&Reply) -> Option<Fact> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    Yes,
    Number(u64),
    Modules(Vec<Module>),
}

/// The facts that a server reported, by the names of the capabilities. Where one is missing, the server did not report it, or the answer is no.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Capabilities(BTreeMap<&'static str, Fact>);

/// A loaded module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Module {
    pub name: String,
    /// The version as a number, which grows with each release of the module.
    pub version: u64,
}

/// A server's answer to a question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Text(String),
    Number(u64),
    /// Names and values of a map follow each other.
    List(Vec<Self>),
}

impl Capabilities {
    /// Adds a fact, if there is one.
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

    /// Lists what the server did not report, of all that the status shows.
    #[must_use]
    pub fn unknown(&self, all: &[&Capability]) -> Vec<&'static str> {
        let shown = all.iter().filter(|capability| capability.lacking.is_some());
        shown.map(|capability| capability.name).filter(|name| !self.has(name)).collect()
    }

    /// Describes for a person what this server lacks and the other one has.
    #[must_use]
    pub fn lacking(&self, other: &Self, all: &[&Capability]) -> Vec<String> {
        let compared = all.iter().filter_map(|capability| {
            let (own, others) = (self.0.get(capability.name)?, other.0.get(capability.name)?);
            Some(capability.lacking?(own, others))
        });
        compared.flatten().collect()
    }
}

impl Module {
    /// Returns whether the list has this module, in this version or a newer one. Patches make no difference.
    #[must_use]
    pub fn is_in(&self, modules: &[Self]) -> bool {
        modules.iter().any(|other| other.name == self.name && includes(other.version, self.version))
    }
}

/// Returns whether a version of a module can be expected to have everything that another one has: it is as new, or
/// older by its patch alone.
#[must_use]
pub const fn includes(version: u64, other: u64) -> bool {
    /// Numbers from here on have three parts, of which the last two have two digits each: 20804 stands for 2.8.4.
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

    /// Returns the value behind a name in a map.
    #[must_use]
    pub fn field(&self, name: &str) -> Option<&Self> {
        self.list()?.chunks_exact(2).find_map(|pair| match pair {
            [key, value] if key.text() == Some(name) => Some(value),
            _ => None,
        })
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
