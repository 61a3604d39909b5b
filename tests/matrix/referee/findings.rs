//! Collects the findings for all pairs, and decides which of them are failures.
//!
//! A rejected command or a difference is excused only in these cases:
//!
//! - A link without Segue would carry the same bytes, because the replica's release understands everything that the master sends.
//! - The same rejection or difference occurs between two servers of the master's release. Some forms are valid only in a
//!   replication stream and are rejected from any client, such as `XADD` with `LIMIT` and `=`, or with `IDMP` and an ID.
//! - A master before 7.0 sent a relative TTL, so the key expires slightly later on the replica.
//! - `SORT` with `BY` and `ALPHA` orders elements without weights nondeterministically, because it starts from hash table order,
//!   which differs between processes.
//! - Segue knows the form, and reported the loss of that key or of a key that it was copied from.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use anyhow::{Error, Result, ensure};
use segue_core::Verdict;
use segue_lab::{
    grammar::{Episode, Step, Word, quoted},
    recorder::Command,
    server::Server,
    stores::{Family, Store, Version},
};
use segue_redis::releases::{recognize, verdict};

use super::trial::{Declared, Found, Loss, Outcome, Played};

/// Maximum number of failures to show.
const SHOWN_MAX: usize = 40;
const CRASHES_MAX: usize = 20;
/// Maximum number of pairs to list for each kind of failure.
const PAIRS_SHOWN_MAX: usize = 6;
/// Maximum number of characters to show of a command.
const SHOWN_LENGTH_MAX: usize = 400;
/// Commands that copy a value to another key, so that the destination is also missing if the replica lacks the source.
const COPYING: [&str; 3] = ["COPY", "RENAME", "RENAMENX"];

/// Findings grouped by kind, each with its first example and the pairs in which it occurred.
type Kinds = BTreeMap<String, (String, BTreeSet<String>)>;

#[derive(Default)]
pub struct Findings {
    tried: usize,
    accepted: usize,
    /// Number of commands sent to the referees.
    judged: usize,
    declared: usize,
    /// Commands for which Segue reported losses, by kind.
    losses: BTreeMap<String, BTreeSet<String>>,
    /// For each command name, whether any master accepted it.
    accepted_by_name: BTreeMap<String, bool>,
    /// Findings that also occur without Segue.
    excused: Kinds,
    failures: Kinds,
    /// Masters that crashed, with the first error that the test got.
    crashes: Vec<String>,
}

impl Findings {
    pub fn add(
        &mut self,
        master: &Server,
        replicas: &[Server],
        played: &[Played],
        outcomes: &[Outcome],
        declared: &Declared,
    ) {
        let own = replicas.iter().position(|replica| replica.store().name() == master.store().name());
        let own = own.and_then(|own| outcomes.get(own));
        self.judged += outcomes.iter().flat_map(|outcome| outcome.sent.values()).map(Vec::len).sum::<usize>();
        for played in played {
            self.count(played);
            for (at, (replica, outcome)) in replicas.iter().zip(outcomes).enumerate() {
                let case = Case { master, replica, played, outcome, own };
                let losses = declared.get(&(at, played.episode.seed)).into_iter().flatten();
                let losses: Vec<_> = losses.collect();
                self.add_rejected(&case);
                self.add_losses(&case, &losses);
                self.add_differing(&case, &losses);
            }
        }
    }

    fn add_rejected(&mut self, case: &Case<'_>) {
        let seed = case.played.episode.seed;
        let by_own = || case.own.and_then(|own| own.rejected.get(&seed)).into_iter().flatten();
        for (command, error) in case.outcome.rejected.get(&seed).into_iter().flatten() {
            let is_own = by_own().any(|(other, _)| is_part(command, other));
            let what = format!("{} is answered: {error}", show(command));
            let kind = format!("{}: {error}", name(command));
            self.note(case, kind, &what, case.is_native() || is_own);
        }
    }

    fn add_losses(&mut self, case: &Case<'_>, losses: &[&Loss]) {
        for Loss { kind, what, .. } in losses {
            self.losses.entry(kind.clone()).or_default().insert(names(case.played));
            // Every form that a known master accepts has to be known, even if it can't be translated.
            if kind.starts_with("unknown") {
                self.note(case, format!("{}: the loss {kind}", names(case.played)), what, false);
            }
        }
    }

    fn add_differing(&mut self, case: &Case<'_>, losses: &[&Loss]) {
        let Case { master, played, outcome, own, .. } = case;
        let seed = played.episode.seed;
        let kind = format!("{}: a difference", names(played));
        let is_excused = |found: &Found, own: Option<&Found>| {
            case.is_native()
                || found.is_within(own)
                || sorts_by_chance(played)
                || found.is_later() && sends_remaining_time(master)
        };
        if let Some(found) = outcome.differing.get(&seed) {
            match found.besides(&lost_keys(losses, played)) {
                Some(found) => {
                    let by_own = own.and_then(|own| own.differing.get(&seed));
                    self.note(case, kind, &found.to_string(), is_excused(&found, by_own));
                }
                None => self.declared += 1,
            }
        } else if let Some(found) = outcome.judged_otherwise.get(&seed) {
            let by_own = own.and_then(|own| own.judged_otherwise.get(&seed));
            let is_rejected = outcome.rejected.contains_key(&seed);
            self.note(case, kind, &found.to_string(), is_rejected || is_excused(found, by_own));
        }
    }

    /// Records a master crash, which doesn't count as a failure of Segue.
    ///
    /// # Errors
    /// Fails if there have been too many crashes.
    pub fn crashed(&mut self, store: &Store, error: &Error) -> Result<()> {
        self.crashes.push(format!("{}: {error:#}", store.name()));
        ensure!(self.crashes.len() <= CRASHES_MAX, "too many masters crashed: {:#?}", self.crashes);
        Ok(())
    }

    fn count(&mut self, played: &Played) {
        for (at, step) in played.episode.steps.iter().enumerate().filter(|(_, step)| step.is_generated) {
            self.tried += 1;
            let is_accepted = !played.refused.contains_key(&at);
            self.accepted += usize::from(is_accepted);
            *self.accepted_by_name.entry(step.name()).or_default() |= is_accepted;
        }
    }

    /// Records a finding. It counts as a failure unless it also occurs without Segue.
    fn note(&mut self, case: &Case<'_>, kind: String, what: &str, is_excused: bool) {
        let pair = format!("{} to {}", case.master.store().name(), case.replica.store().name());
        let kinds = if is_excused { &mut self.excused } else { &mut self.failures };
        let example = || {
            if is_excused {
                format!("{what} (seed {})", case.played.episode.seed)
            } else {
                case.describe(what)
            }
        };
        kinds.entry(kind).or_insert_with(|| (example(), BTreeSet::new())).1.insert(pair);
    }

    pub fn verdict(&self) -> Result<()> {
        let shown = self.failures.iter().take(SHOWN_MAX).map(|(kind, (example, pairs))| {
            let others = pairs.iter().take(PAIRS_SHOWN_MAX).cloned().collect::<Vec<_>>().join(", ");
            format!("\n\n=== {kind}, in {} pairs: {others}\n{example}", pairs.len())
        });
        ensure!(
            self.failures.is_empty(),
            "{} kinds of failures:{}",
            self.failures.len(),
            shown.collect::<String>()
        );
        Ok(())
    }
}

/// An episode on one link.
struct Case<'a> {
    master: &'a Server,
    replica: &'a Server,
    played: &'a Played,
    outcome: &'a Outcome,
    /// The outcome for the replica that runs the same release as the master.
    own: Option<&'a Outcome>,
}

impl Case<'_> {
    /// Returns true if a link without Segue carries the same bytes.
    fn is_native(&self) -> bool {
        let release =
            |server: &Server| recognize(server.store().family.label(), &server.store().version.to_string());
        release(self.master)
            .zip(release(self.replica))
            .is_some_and(|(from, to)| verdict(&from, &to) == Verdict::Same)
    }

    fn describe(&self, what: &str) -> String {
        let (master, replica) = (self.master.store().name(), self.replica.store().name());
        let Played { episode, refused } = self.played;
        let seed = episode.seed;
        let client = episode.steps.iter().enumerate().map(|(at, step)| {
            let refused = refused.get(&at).map(|error| format!("   (refused: {error})")).unwrap_or_default();
            format!("\n    {}{refused}", shorten(&step.to_string()))
        });
        let sent = self
            .outcome
            .sent
            .get(&seed)
            .into_iter()
            .flatten()
            .map(|command| format!("\n    {}", show(command)));
        format!(
            "{master} to {replica}, seed {seed}: {what}\n  the client wrote:{}\n  the replica was sent:{}\n  repeat it: \
             SEGUE_SEED={seed} SEGUE_ONLY={master}/{replica} cargo test --test matrix referee",
            client.collect::<String>(),
            sent.collect::<String>()
        )
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { tried, accepted, judged, declared, .. } = self;
        write!(
            f,
            "{accepted} of {tried} generated commands were accepted by their masters; referees judged {judged} \
             commands; {declared} differences are declared losses"
        )?;
        for (kind, commands) in &self.losses {
            write!(f, "\n  {kind}: {}", commands.iter().map(String::as_str).collect::<Vec<_>>().join(", "))?;
        }
        let refused =
            self.accepted_by_name.iter().filter(|(_, accepted)| !**accepted).map(|(name, _)| name.as_str());
        write!(
            f,
            "\nno master accepted: {}\nthe same without Segue:",
            refused.collect::<Vec<_>>().join(", ")
        )?;
        self.crashes.iter().try_for_each(|crash| write!(f, "\n  a crash of {crash}"))?;
        self.excused.iter().try_for_each(|(kind, (example, pairs))| {
            let first = pairs.first().map_or("", String::as_str);
            write!(f, "\n  {kind}, in {} pairs such as {first}: {example}", pairs.len())
        })
    }
}

/// Returns the keys that Segue reported as lost, plus any keys copied from them.
fn lost_keys(losses: &[&Loss], played: &Played) -> BTreeSet<Vec<u8>> {
    let mut lost: BTreeSet<_> = losses.iter().map(|loss| loss.key.clone().into_bytes()).collect();
    for step in played.episode.steps.iter().filter(|step| COPYING.contains(&&*step.name())) {
        let keys = step.words.iter().filter_map(|word| match word {
            Word::Text(text) => Episode::of_key(text).map(|_| text.clone()),
            Word::Dump(_) => None,
        });
        let keys: Vec<_> = keys.collect();
        if keys.iter().any(|key| lost.contains(key)) {
            lost.extend(keys);
        }
    }
    lost
}

/// Returns whether `command` matches `other`, possibly minus options that the replica doesn't support.
fn is_part(command: &Command, other: &Command) -> bool {
    command.iter().all(|word| other.contains(word))
}

/// Returns whether the episode stored the result of a `SORT` by missing weights with `ALPHA`, whose order is nondeterministic.
fn sorts_by_chance(played: &Played) -> bool {
    let has_all = |step: &Step| {
        let text = step.to_string().to_lowercase();
        ["sort ", " by w_", " alpha", " store "].iter().all(|word| text.contains(word))
    };
    played.episode.steps.iter().any(has_all)
}

/// Returns true for masters before 7.0, which replicate most expiries as a relative TTL that starts when the replica or referee
/// receives it.
fn sends_remaining_time(master: &Server) -> bool {
    let store = master.store();
    store.family == Family::Redis && store.version < Version::new(7, 0, 0)
}

fn name(command: &Command) -> String {
    command.first().map(|name| String::from_utf8_lossy(name).to_uppercase()).unwrap_or_default()
}

fn names(played: &Played) -> String {
    let generated = played.episode.steps.iter().filter(|step| step.is_generated);
    generated.map(Step::name).collect::<Vec<_>>().join(" and ")
}

fn show(command: &Command) -> String {
    shorten(&command.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" "))
}

fn shorten(text: &str) -> String {
    match text.char_indices().nth(SHOWN_LENGTH_MAX) {
        Some((end, _)) => format!("{}…", text.get(..end).unwrap_or_default()),
        None => text.to_owned(),
    }
}
