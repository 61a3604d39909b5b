//! The answer to "can this data go to that release?", for an upgrade, a rollback, a rehearsal and a rollout alike.
//!
//! | module | contents |
//! |---|---|
//! | this file | the answer and its findings |
//! | `evidence` | what is observed |
//! | `memory` | judges an estimate against a server's limits |
//!
//! Internal crate. It may depend only on serde. It must not do I/O, because the planner uses it.

#![cfg_attr(
    not(test),
    deny(clippy::disallowed_methods, clippy::disallowed_types, clippy::iter_over_hash_type)
)]

mod evidence;
mod memory;

use std::{collections::BTreeSet, fmt};

use serde::{Deserialize, Serialize};

pub use evidence::{Content, Counters, LostItem, LostKind, MemoryEstimate, Method, Reading, Usage};
pub use memory::MARGIN_PERCENT;

#[deprecated = "use `MemoryEstimate`"]
pub type Need = MemoryEstimate;
#[deprecated = "use `Counters`"]
pub type Signs = Counters;

/// Ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Answer {
    /// Nothing stands in the way.
    Yes,
    /// Segue lacks the evidence to decide.
    Unknown,
    /// It would fail, or lose data.
    No,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Topic {
    /// Whether the release can hold the data.
    Content,
    /// Whether the data would fit into its memory.
    Memory,
    /// Only ever a warning, because Segue can't tell whether an application would do without a command.
    Commands,
    /// The build of the release, and the translation for it.
    #[serde(rename = "means")]
    Prerequisites,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assessment {
    /// The release that was assessed.
    pub release: String,
    /// The worst answer of the findings.
    pub answer: Answer,
    /// What speaks against that release, or could not be checked.
    pub findings: Vec<Finding>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// What the finding is about.
    pub topic: Topic,
    /// What it means for the release.
    pub answer: Answer,
    /// The node that it concerns, unless it concerns all of them.
    pub node: Option<String>,
    /// What was found. It contains no key.
    pub text: String,
    /// What the operator can do about it.
    pub remedy: Option<String>,
    /// When the evidence was gathered, unless it is kept up to date.
    pub at_ms: Option<u64>,
    /// The content that would be lost, by kind.
    pub lost: Vec<LostKind>,
}

impl Assessment {
    #[must_use]
    pub fn new(release: String, mut findings: Vec<Finding>) -> Self {
        findings.sort_by_key(|finding| finding.topic);
        let answer = findings.iter().map(|finding| finding.answer).max().unwrap_or(Answer::Yes);
        Self { release, answer, findings }
    }

    /// Assesses one server whose data has just been read.
    #[must_use]
    pub fn of_server(release: String, counters: &Counters, Reading { content, need }: &Reading) -> Self {
        let mut findings = vec![
            Finding::of_content(&release, content.as_ref().map_err(String::as_str)),
            Finding::of_memory(&release, &counters.usage, need.as_ref().map_err(String::as_str)),
        ];
        findings.extend(Finding::of_commands(&release, &counters.newer_commands));
        Self::new(release, findings)
    }

    /// Returns the findings that the operator should see even without asking.
    pub fn concerns(&self) -> impl Iterator<Item = &Finding> {
        self.findings
            .iter()
            .filter(|finding| finding.answer != Answer::Yes || finding.topic == Topic::Commands)
    }

    #[must_use]
    pub fn answer_on(&self, topic: Topic) -> Answer {
        let of_topic = self.findings.iter().filter(|finding| finding.topic == topic);
        of_topic.map(|finding| finding.answer).max().unwrap_or(Answer::Yes)
    }
}

impl Finding {
    #[must_use]
    pub const fn new(topic: Topic, answer: Answer, text: String) -> Self {
        Self { topic, answer, node: None, text, remedy: None, at_ms: None, lost: Vec::new() }
    }

    #[must_use]
    pub fn with_remedy(self, remedy: &str) -> Self {
        Self { remedy: Some(remedy.to_owned()), ..self }
    }

    #[must_use]
    pub fn on(self, node: &str) -> Self {
        Self { node: Some(node.to_owned()), ..self }
    }

    #[must_use]
    pub fn of_content(release: &str, content: Result<&Content, &str>) -> Self {
        let Content { at_ms, keys, kinds, list } = match content {
            Ok(content) => content,
            Err(why) => {
                return Self::new(Topic::Content, Answer::Unknown, format!("the data was not read: {why}"));
            }
        };
        let finding = |answer, text| Self {
            at_ms: Some(*at_ms),
            lost: kinds.clone(),
            ..Self::new(Topic::Content, answer, text)
        };
        let affected = match keys {
            _ if kinds.is_empty() => return finding(Answer::Yes, format!("{release} can hold every key")),
            0 => "the server has".to_owned(),
            1 => "1 key has".to_owned(),
            _ => format!("{keys} keys have"),
        };
        let list = list.as_ref().map(|file| format!(", listed in {file}")).unwrap_or_default();
        let fixes: Vec<_> =
            kinds.iter().map(|kind| format!("remove each {} with {}", kind.kind, kind.fix)).collect();
        finding(Answer::No, format!("{affected} content that {release} can't hold{list}"))
            .with_remedy(&fixes.join(", and "))
    }

    #[must_use]
    pub fn of_commands(release: &str, commands: &BTreeSet<String>) -> Option<Self> {
        if commands.is_empty() {
            return None;
        }
        let names: Vec<_> = commands.iter().map(String::as_str).collect();
        let text = format!("clients have called {}, which {release} lacks", names.join(", "));
        let remedy = format!(
            "restart those applications once the master runs {release}, or change them first if they can't do without"
        );
        Some(Self::new(Topic::Commands, Answer::Yes, text).with_remedy(&remedy))
    }

    #[must_use]
    pub fn of_caveat(counters: &Counters) -> Option<Self> {
        Some(Self::new(Topic::Commands, Answer::Yes, counters.caveat.clone()?))
    }

    /// Returns the text and its remedy as one message.
    #[must_use]
    pub fn message(&self) -> String {
        match &self.remedy {
            Some(remedy) => format!("{}: {remedy}", self.text),
            None => self.text.clone(),
        }
    }
}

impl Answer {
    pub const ALL: [Self; 3] = [Self::Yes, Self::Unknown, Self::No];

    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Yes => "yes",
            Self::Unknown => "unknown",
            Self::No => "no",
        }
    }
}

impl Topic {
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Content => "content",
            Self::Memory => "memory",
            Self::Commands => "commands",
            Self::Prerequisites => "prerequisites",
        }
    }
}

impl fmt::Display for LostKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} × {}: {}", self.count, self.kind, examples(self))
    }
}

/// Lists the keys that are known to have a kind of content.
#[must_use]
pub fn examples(LostKind { count, examples, .. }: &LostKind) -> String {
    let mut names: Vec<_> = examples.iter().map(ToString::to_string).collect();
    if *count > names.len() as u64 {
        names.push("…".to_owned());
    }
    names.join(", ")
}

impl fmt::Display for LostItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.db {
            Some(db) => write!(f, "\"{}\" in database {db}", self.key),
            None => f.write_str(&self.key),
        }
    }
}
