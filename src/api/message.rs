//! A message whose key names can be hidden, for clients that `[admin] hide_keys` applies to.

use std::fmt;

use segue_assessment::{LostKind, examples};
use serde::{Deserialize, Serialize};

use crate::legacy;

pub const HIDDEN: &str = "[hidden by hide_keys]";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message(pub Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Part {
    /// Segue's own words, with names from the config.
    Text(String),
    /// The names of keys, as they are displayed.
    Keys(String),
    /// Text from a hook, a server or a translator, which may contain keys.
    Foreign(String),
}

impl Message {
    #[must_use]
    pub fn without_keys(&self) -> String {
        let shown = |part: &Part| match part {
            Part::Text(text) => text.clone(),
            Part::Keys(_) => HIDDEN.to_owned(),
            Part::Foreign(text) => legacy::without_keys(text),
        };
        self.0.iter().map(shown).collect()
    }

    /// Returns whether its text would be hidden differently without the parts.
    #[must_use]
    pub fn needs_parts(&self) -> bool {
        self.without_keys() != legacy::without_keys(&self.to_string())
    }

    /// Changes the text of each part.
    #[must_use]
    pub fn map(mut self, change: impl Fn(&str) -> String) -> Self {
        for Part::Text(text) | Part::Keys(text) | Part::Foreign(text) in &mut self.0 {
            *text = change(text);
        }
        self
    }
}

impl From<&LostKind> for Message {
    fn from(lost: &LostKind) -> Self {
        Self(vec![Part::Text(format!("{} × {}: ", lost.count, lost.kind)), Part::Keys(examples(lost))])
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .iter()
            .try_for_each(|(Part::Text(text) | Part::Keys(text) | Part::Foreign(text))| f.write_str(text))
    }
}
