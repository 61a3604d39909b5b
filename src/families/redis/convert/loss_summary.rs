//! Losses of a conversion, counted by kind.

use std::{collections::BTreeMap, fmt};

use segue_core::{Grade, Loss};
use serde_json::{Value, json};

/// Number of example names shown for each kind of loss in the conversion report.
const NAMED_MAX: usize = 3;
/// Maximum number of key names stored per loss kind. They are listed when the operator must decide whether to accept the loss.
const LISTED_MAX: usize = 20;

/// Loss counts by kind, each with the names of the first few affected keys. Its size is bounded by the number of kinds.
#[derive(Debug, Default)]
pub struct LossSummary(BTreeMap<&'static str, Kind>);

#[derive(Debug)]
struct Kind {
    grade: Grade,
    count: u64,
    /// The first few affected keys, or descriptions for content that has no key.
    names: Vec<String>,
    /// Whether there are further ones. The count doesn't show that, because a key may be affected several times.
    has_more: bool,
}

impl LossSummary {
    pub(super) fn add(&mut self, loss: &Loss) {
        let unseen = Kind { grade: loss.grade, count: 0, names: Vec::new(), has_more: false };
        let kind = self.0.entry(loss.kind).or_insert(unseen);
        kind.count = kind.count.saturating_add(1);
        if kind.has_more {
            return;
        }
        let name = match loss.key_text() {
            Some(key) => format!("\"{key}\" in database {}", loss.db),
            None => loss.what.clone(),
        };
        if kind.names.contains(&name) {
            return;
        }
        if kind.names.len() < LISTED_MAX {
            kind.names.push(name);
        } else {
            kind.has_more = true;
        }
    }

    /// Returns one line for each kind of data loss, listing the affected keys. Bookkeeping losses are skipped.
    pub fn of_data(&self) -> impl Iterator<Item = String> {
        let data = self.0.iter().filter(|(_, kind)| kind.grade == Grade::Data);
        data.map(|(name, kind)| format!("{} × {name}: {}", kind.count, kind.list(LISTED_MAX)))
    }

    pub fn has_module_data(&self) -> bool {
        ["module-type", "module-aux", "module-command"].iter().any(|kind| self.0.contains_key(kind))
    }

    pub fn to_json(&self) -> Value {
        let kinds = self.0.iter().map(|(kind, Kind { grade, count, names, .. })| {
            json!({ "kind": kind, "grade": grade.label(), "count": count, "names": names[..names.len().min(NAMED_MAX)] })
        });
        kinds.collect()
    }
}

impl Kind {
    fn list(&self, count_max: usize) -> String {
        let names = &self.names[..self.names.len().min(count_max)];
        names.join(", ") + if self.has_more || self.names.len() > count_max { ", …" } else { "" }
    }
}

impl fmt::Display for LossSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return writeln!(f, "nothing was omitted");
        }
        writeln!(f, "omitted:")?;
        for (name, kind) in &self.0 {
            writeln!(f, "  {} × {name} ({}): {}", kind.count, kind.grade.label(), kind.list(NAMED_MAX))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn loss(kind: &'static str, key: Option<&str>) -> Loss {
        let key = key.map(|key| key.as_bytes().to_vec());
        Loss { kind, grade: Grade::Data, what: "a field".to_owned(), key, db: 1 }
    }

    #[test]
    fn lost_keys_are_listed_up_to_their_limit() {
        let mut summary = LossSummary::default();
        summary.add(&Loss { grade: Grade::Bookkeeping, ..loss("aux", None) });
        (0..=LISTED_MAX).for_each(|key| summary.add(&loss("array", Some(&key.to_string()))));
        let listed: Vec<_> = summary.of_data().collect();
        assert!(matches!(&*listed, [only] if only.ends_with("\"19\" in database 1, …")), "{listed:?}");
    }

    #[test]
    fn a_key_that_is_affected_twice_does_not_suggest_another() {
        let mut summary = LossSummary::default();
        (0..2).for_each(|_| summary.add(&loss("hash-field-ttl", Some("a"))));
        assert_eq!(Vec::from_iter(summary.of_data()), ["2 × hash-field-ttl: \"a\" in database 1"]);
    }

    #[test]
    fn kinds_are_counted_with_their_first_names() {
        let mut summary = LossSummary::default();
        assert_eq!(summary.to_string(), "nothing was omitted\n");
        for key in ["a", "a", "b", "c\n", "d"] {
            summary.add(&loss("hash-field-ttl", Some(key)));
        }
        summary.add(&loss("vector-set", Some("v")));
        summary.add(&Loss { grade: Grade::Bookkeeping, ..loss("aux", None) });
        assert_eq!(
            summary.to_string(),
            "omitted:\n  1 × aux (bookkeeping): a field\n  \
             5 × hash-field-ttl (data): \"a\" in database 1, \"b\" in database 1, \"c\\n\" in database 1, …\n  \
             1 × vector-set (data): \"v\" in database 1\n"
        );
    }
}
