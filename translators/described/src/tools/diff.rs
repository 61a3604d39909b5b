//! Compares two versions of a description to check whether the new one can safely replace the old one.

use std::{collections::BTreeMap, fmt};

use segue_core::{Release, Side};

use crate::{
    compile::{Form, outline},
    protocol::Described,
    tools::show::{ShownMessage, show},
};

/// A difference between the old and the new description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Difference {
    /// The new description lacks a release.
    Missing(Release),
    /// A release's wire format has changed, so messages from its nodes would be misread.
    Form { release: Release, what: String },
    /// A message is now translated differently between two releases.
    Translation { from: Release, to: Release, message: String, before: String, now: String },
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing(release) => write!(f, "{release} is missing"),
            Self::Form { release, what } => write!(f, "the form of {release} differs: {what}"),
            Self::Translation { from, to, message, before, now } => {
                write!(f, "`{message}` from {from} to {to}: {before} before, {now} now")
            }
        }
    }
}

/// Returns how the new description differs from the old one for the releases that the old one covers. Added releases and added
/// messages are not reported. An empty result means that the new file can replace the old one.
#[must_use]
pub fn diff(old: &Described, new: &Described) -> Vec<Difference> {
    let (before, now) = (&*old.0, &*new.0);
    let mut found = Vec::new();
    for (at, release) in before.releases().iter().enumerate() {
        let Some(there) = now.releases().iter().position(|known| known == release) else {
            found.push(Difference::Missing(release.clone()));
            continue;
        };
        for side in Side::BOTH {
            let old = outline(&before.model, at, side);
            let new = outline(&now.model, there, side);
            let places =
                [0, 1].map(|naming| BTreeMap::from_iter(new.iter().map(|form| (&form[naming].place, form))));
            let same_place =
                |old: &[Form; 2]| places[0].get(&old[0].place).or(places[1].get(&old[1].place)).copied();
            for what in old.iter().filter_map(|old| first_difference(old, same_place(old)?)) {
                let difference = Difference::Form { release: release.clone(), what };
                if !found.contains(&difference) {
                    found.push(difference);
                }
            }
        }
    }
    let common: Vec<&Release> =
        before.releases().iter().filter(|release| now.releases().contains(release)).collect();
    for from in &common {
        for to in &common {
            let shown = |protocol| by_name(show(protocol, from, to).unwrap_or_default());
            let new = shown(new);
            for (message, before) in shown(old) {
                let now = new.get(&message).cloned().unwrap_or_else(|| "unknown".to_owned());
                if before != now {
                    let from = (*from).clone();
                    let to = (*to).clone();
                    found.push(Difference::Translation { from, to, message, before, now });
                }
            }
        }
    }
    found
}

/// Finds the first difference between two layouts, comparing both by name and by position: renaming a field is not a difference,
/// but moving one is.
fn first_difference(old: &[Form; 2], new: &[Form; 2]) -> Option<String> {
    let [before, now] = [old, new].map(|[named, _]| &named.fields);
    let differs = |at: &usize| {
        let encodings =
            |forms: &[Form; 2]| forms.each_ref().map(|form| Some(form.fields.get(*at)?.1.clone()));
        let is_moved = before.get(*at).and_then(|(name, _)| now.iter().position(|(other, _)| other == name));
        is_moved.is_some_and(|place| place != *at)
            || encodings(old).iter().zip(&encodings(new)).all(|(old, new)| old != new)
    };
    let at = (0..before.len().max(now.len())).find(differs)?;
    let text = |fields: &[(String, String)]| match fields.get(at) {
        Some((name, encoding)) => format!("`{name}` ({encoding})"),
        None => "nothing".to_owned(),
    };
    let place = &old[0].place;
    let wherein = if place.is_empty() { String::new() } else { format!(" in {place}") };
    Some(format!("{}{wherein} has become {}", text(before), text(now)))
}

fn by_name(shown: Vec<ShownMessage>) -> BTreeMap<String, String> {
    let mut found: BTreeMap<String, String> = BTreeMap::new();
    for message in shown {
        let changes: Vec<String> = message.changes.iter().map(ToString::to_string).collect();
        let text = if changes.is_empty() { "unchanged".to_owned() } else { changes.join("; ") };
        let sides: Vec<&str> = message.from.iter().map(|side| side.label()).collect();
        let sides = if sides.len() == 1 { format!(" ({})", sides.join(", ")) } else { String::new() };
        found.insert(format!("{}{sides}", message.name), text);
    }
    found
}
