//! Generates episodes: short command sequences that each use their own keys.

use std::fmt;

use fastrand::Rng;

use super::{
    Argument, Documented, Grammar,
    values::{Keys, text},
    writer::Writer,
};

/// A short command sequence, fully determined by the grammar and a seed.
#[derive(Clone, Debug)]
pub struct Episode {
    pub seed: u64,
    pub steps: Vec<Step>,
}

#[derive(Clone, Debug)]
pub struct Step {
    pub words: Vec<Word>,
    /// Whether the command was generated from the grammar, as opposed to setting up or wrapping such a command.
    pub is_generated: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Word {
    Text(Vec<u8>),
    /// A placeholder for the `DUMP` payload of the given key.
    Dump(String),
}

/// A Lua script that runs the command passed in its arguments.
const SCRIPT: &str = "return redis.call(unpack(ARGV))";

/// Commands that need setup and cleanup, as `(command, setup, cleanup)`.
const AROUND: &[(&str, &str, &str)] = &[
    ("FLUSHDB", "SELECT 9", "SELECT 0"),
    ("HIMPORT", "HIMPORT PREPARE fields a b", "HIMPORT DISCARD fields"),
];

impl Grammar {
    /// Generates the episode for the given seed.
    #[must_use]
    pub fn episode(&self, seed: u64) -> Episode {
        let mut random = Rng::with_seed(seed);
        let random = &mut random;
        let mut keys = Keys::new(format!("e{seed}:"));
        let in_transaction = random.u8(..6) == 0;
        let count = if in_transaction || random.u8(..8) == 0 { 2 } else { 1 };
        let mut generated = Vec::new();
        for _ in 0..count {
            let Some(command) = self.choose(random) else { continue };
            let mut words = Writer::write(command, random, &mut keys);
            if random.u8(..7) == 0 {
                words.splice(0..0, [text("EVAL"), text(SCRIPT), text("0")]);
            }
            let around =
                AROUND.iter().find(|(name, ..)| command.name.first().is_some_and(|first| first == name));
            generated.extend(around.map(|(_, before, _)| Step::around(before)));
            generated.push(Step { words, is_generated: true });
            generated.extend(around.map(|(_, _, after)| Step::around(after)));
        }
        let mut steps: Vec<_> =
            keys.filling.into_iter().map(|words| Step { words, is_generated: false }).collect();
        steps.extend(in_transaction.then(|| Step::around("MULTI")));
        steps.extend(generated);
        steps.extend(in_transaction.then(|| Step::around("EXEC")));
        Episode { seed, steps }
    }

    /// Picks a random command, favoring those with many keywords.
    fn choose(&self, random: &mut Rng) -> Option<&Documented> {
        let weight = |command: &Documented| 2 + command.arguments.iter().map(Argument::words).sum::<usize>();
        let mut at = random.usize(..self.commands.iter().map(weight).sum::<usize>().max(1));
        self.commands.iter().find(|command| {
            let is_here = at < weight(command);
            at = at.saturating_sub(weight(command));
            is_here
        })
    }
}

impl Episode {
    /// Returns the seed of the episode that a key belongs to.
    #[must_use]
    pub fn of_key(key: &[u8]) -> Option<u64> {
        let seed = key.strip_prefix(b"e")?.split(|byte| *byte == b':').next()?;
        std::str::from_utf8(seed).ok()?.parse().ok()
    }
}

impl Step {
    /// Returns the command's name in uppercase. For a command wrapped in `EVAL`, returns the name of the wrapped command.
    #[must_use]
    pub fn name(&self) -> String {
        let in_script = self.words.first() == Some(&text("EVAL"));
        match self.words.get(if in_script { 3 } else { 0 }) {
            Some(Word::Text(name)) => String::from_utf8_lossy(name).to_uppercase(),
            _ => String::new(),
        }
    }

    fn around(command: &str) -> Self {
        Self { words: command.split(' ').map(text).collect(), is_generated: false }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self.words.iter().map(|word| match word {
            Word::Text(text) => quoted(text),
            Word::Dump(key) => format!("dump({key})"),
        });
        f.write_str(&words.collect::<Vec<_>>().join(" "))
    }
}

/// Formats an argument as a user would type it, quoting and escaping it if necessary.
#[must_use]
pub fn quoted(word: &[u8]) -> String {
    let is_plain = !word.is_empty() && word.iter().all(|byte| byte.is_ascii_graphic() && *byte != b'"');
    let escaped = word.escape_ascii();
    if is_plain { escaped.to_string() } else { format!("\"{escaped}\"") }
}
