//! Finds the remedies in a refusal by their commands and flags, as an operator who copies them would.

/// The waivers and ignored settings with which the operator gives up writes.
const HARMFUL: [&str; 8] = [
    "content",
    "maxmemory",
    "memory",
    "min-replicas-to-write",
    "only-copy",
    "replica-read-only",
    "role-unfit",
    "stranded-clients",
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    Set {
        name: String,
        value: String,
    },
    /// One or more checks, separated by commas.
    Waive(String),
    Ignore(String),
    Variable {
        name: String,
        value: String,
    },
    /// Remove `rename-command` for these.
    Enable(Vec<&'static str>),
    /// Remove the line with this option, which the new release rejects.
    Remove(String),
}

impl Remedy {
    /// Returns the remedies that `refusal` offers. `hidden` lists the commands that the servers have disabled or renamed.
    pub fn find_all(refusal: &str, hidden: &[&'static str]) -> Vec<Self> {
        let words = split(refusal);
        let mut found = Vec::new();
        for remedy in (0..words.len()).filter_map(|at| Self::at_start_of(&words[at..], hidden)) {
            if !found.contains(&remedy) {
                found.push(remedy);
            }
        }
        found
    }

    fn at_start_of(words: &[&str], hidden: &[&'static str]) -> Option<Self> {
        match *words {
            ["run", "CONFIG", "SET", name, value, ..] => {
                Some(Self::Set { name: name.to_owned(), value: value.to_owned() })
            }
            ["--waive", name, ..] | ["upgrade", "waive", name, ..] => Some(Self::Waive(name.to_owned())),
            [name, "to", "ignore_settings", ..] => Some(Self::Ignore(name.to_owned())),
            ["rename-command", "for", ref rest @ ..] => {
                let is_listed =
                    |word: &&&str| **word == "and" || word.chars().all(|letter| letter.is_ascii_uppercase());
                let listed: Vec<_> = rest.iter().take_while(is_listed).collect();
                let commands: Vec<_> = hidden.iter().copied().filter(|name| listed.contains(&name)).collect();
                (!commands.is_empty()).then_some(Self::Enable(commands))
            }
            [">>>", option, ..] => Some(Self::Remove(option.trim_matches('\'').to_owned())),
            [assignment, ..] if assignment.starts_with("SEGUE_") => {
                let (name, value) = assignment.split_once('=')?;
                Some(Self::Variable { name: name.to_owned(), value: value.to_owned() })
            }
            _ => None,
        }
    }

    pub fn waives_any(&self, checks: &[&str]) -> bool {
        matches!(self, Self::Waive(names) if names.split(',').any(|name| checks.contains(&name)))
    }

    /// Returns whether the operator accepts lost or refused writes with this, so that Segue no longer promises the opposite.
    pub fn accepts_harm(&self) -> bool {
        match self {
            Self::Waive(_) => self.waives_any(&HARMFUL),
            Self::Ignore(name) => HARMFUL.contains(&name.as_str()),
            Self::Variable { .. } => true,
            Self::Set { .. } | Self::Enable(_) | Self::Remove(_) => false,
        }
    }
}

/// Splits a message into words without their punctuation. A quotation is one word.
fn split(message: &str) -> Vec<&str> {
    let mut words = Vec::new();
    let mut rest = message.trim_start();
    while !rest.is_empty() {
        let quotation = rest.strip_prefix('"').and_then(|quoted| quoted.split_once('"'));
        let (word, after) = quotation.unwrap_or_else(|| {
            let (word, after) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
            (word.trim_matches([',', ';', ':', '.', '`', '(', ')']), after)
        });
        words.push(word);
        rest = after.trim_start_matches([',', ';', '.']).trim_start();
    }
    words
}

#[test]
fn every_form_of_remedy_is_found() {
    let refusal = "run CONFIG SET save \"900 1\", or add \"save\" to ignore_settings; run CONFIG SET timeout 0 there; add\n  \
                   `--waive memory`, or run segue upgrade waive probe. Set SEGUE_LOSS=degrade, or remove rename-command for \
                   SAVE, BGSAVE and restart without DEBUG; at line 4 >>> 'gopher-enabled yes'";
    let set = |name: &str, value: &str| Remedy::Set { name: name.into(), value: value.into() };
    let expected = [
        set("save", "900 1"),
        Remedy::Ignore("save".into()),
        set("timeout", "0"),
        Remedy::Waive("memory".into()),
        Remedy::Waive("probe".into()),
        Remedy::Variable { name: "SEGUE_LOSS".into(), value: "degrade".into() },
        Remedy::Enable(vec!["BGSAVE"]),
        Remedy::Remove("gopher-enabled".into()),
    ];
    assert_eq!(Remedy::find_all(refusal, &["BGSAVE", "DEBUG"]), expected);
}
