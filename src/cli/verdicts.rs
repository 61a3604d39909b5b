//! `segue verdicts`: shows how each pair of releases is translated.

use std::fmt::Write;

use segue_core::{Change, Grade, LossPolicy, Protocol, Refusal, Release, Verdict};
use serde_json::{Value, json};

use super::{
    Exit, Failure, VerdictsArgs, advice,
    output::table::{Align, table},
    print,
};

/// The label and column header of each verdict, which classifies how one release's stream is handled for another. No pair of
/// releases has the `downshift` verdict, but its column is kept for compatibility with scripts.
const VERDICTS: [(&str, &str); 4] = [
    ("same", "passes unchanged to"),
    ("downshift", "is sent in an older form to"),
    ("rewrite", "is rewritten for"),
    ("refuse", "is refused to"),
];

/// Prints the differences between releases, based on the same tables that the translator uses.
///
/// # Errors
/// Fails if a release is unknown.
pub fn run(args: &VerdictsArgs, protocol: &dyn Protocol) -> Result<(), Failure> {
    if protocol.releases().is_empty() && !args.json {
        return print(&format!(
            "{} does not distinguish releases: all bytes pass unchanged\n",
            protocol.name()
        ));
    }
    for release in [&args.from, &args.to].into_iter().flatten() {
        if !protocol.releases().contains(&release.short()) {
            return Err(unknown(protocol, release));
        }
    }
    if args.json {
        return print(&format!("{:#}\n", as_json(args, protocol)));
    }
    match (&args.from, &args.to) {
        (Some(from), Some(to)) => print(&one_pair(protocol, from, to)),
        _ => print(&all_pairs(&rows(protocol, args.from.as_ref(), args.to.as_ref()))),
    }
}

fn unknown(protocol: &dyn Protocol, release: &Release) -> Failure {
    let known = spans(protocol.releases(), protocol.releases().iter());
    let message = format!("segue: unknown release {release} of {}; expected one of {known}", protocol.name());
    Failure { exit: Exit::Usage, message }
}

/// One row of the `segue verdicts` table: a sending release, and the receiving releases grouped by how its stream is handled for
/// them.
pub struct Row {
    pub from: Release,
    /// The receiving releases for each verdict, in the order of [`Row::HEADERS`].
    pub to: [String; 4],
}

impl Row {
    pub const HEADERS: [&str; 5] =
        ["what this sends", VERDICTS[0].1, VERDICTS[1].1, VERDICTS[2].1, VERDICTS[3].1];
}

/// Returns the verdict matrix for all release pairs, optionally restricted to one sender or receiver.
#[must_use]
pub fn rows(protocol: &dyn Protocol, from: Option<&Release>, to: Option<&Release>) -> Vec<Row> {
    let senders = selected(protocol, from);
    let receivers = selected(protocol, to);
    let row = |from: &Release| {
        let with = |(label, _): (&str, &str)| {
            let has = |to: &&Release| protocol.verdict(from, to).label() == label;
            spans(protocol.releases(), receivers.iter().filter(has))
        };
        Row { from: from.clone(), to: VERDICTS.map(with) }
    };
    senders.iter().map(row).collect()
}

fn selected(protocol: &dyn Protocol, release: Option<&Release>) -> Vec<Release> {
    release.map_or_else(|| protocol.releases().to_vec(), |release| vec![release.clone()])
}

/// Abbreviates a list of releases as ranges: `redis 5.0 to 7.2, 8.0; valkey 9.0`. `all` must be grouped by product and sorted
/// from oldest to newest.
fn spans<'a>(all: &[Release], selected: impl Iterator<Item = &'a Release>) -> String {
    let index = |release: &Release| all.iter().position(|other| *other == release.short());
    let number = |release: &Release| release.to_string().replacen(&format!("{}-", release.store()), "", 1);
    let mut text = String::new();
    let mut selected = selected.peekable();
    let mut store = "";
    while let Some(first) = selected.next() {
        let mut last = first;
        let follows = |last: &Release, next: &Release| {
            next.store() == last.store() && index(last).is_some_and(|at| index(next) == Some(at + 1))
        };
        while let Some(next) = selected.next_if(|next| follows(last, next)) {
            last = next;
        }
        match (text.is_empty(), store == first.store()) {
            (true, _) => text = format!("{} ", first.store()),
            (false, true) => text += ", ",
            (false, false) => text += &format!("; {} ", first.store()),
        }
        store = first.store();
        text += &number(first);
        if first != last {
            text += &format!(" to {}", number(last));
        }
    }
    text
}

fn all_pairs(rows: &[Row]) -> String {
    let mut cells = Vec::new();
    for Row { from, to } in rows {
        let mut from = from.to_string();
        for ((label, _), to) in VERDICTS.iter().zip(to).filter(|(_, to)| !to.is_empty()) {
            cells.push([std::mem::take(&mut from), (*label).to_owned(), to.clone()]);
        }
    }
    table([("FROM", Align::Left), ("VERDICT", Align::Left), ("TO", Align::Left)], &cells)
        + "\nrewrites and possible losses of one pair: segue verdicts PROTOCOL --from RELEASE --to RELEASE\n"
}

fn one_pair(protocol: &dyn Protocol, from: &Release, to: &Release) -> String {
    let mut text = String::new();
    // Writing to a String cannot fail.
    let _infallible = write_pair(protocol, from, to, &mut text);
    text
}

fn write_pair(protocol: &dyn Protocol, from: &Release, to: &Release, text: &mut String) -> std::fmt::Result {
    let verdict = protocol.verdict(from, to);
    write!(text, "from {from} to {to}: {}", verdict.label())?;
    match verdict {
        Verdict::Same => return writeln!(text, ": all bytes pass unchanged"),
        Verdict::Refuse(refusal) => return write_refusal(&refusal, text),
        Verdict::Rewrite => writeln!(text, ": everything that is not listed passes unchanged")?,
    }
    let changes = protocol.changes(from, to);
    let mut part = None;
    for change in &changes {
        if part != Some(change.part) {
            part = Some(change.part);
            writeln!(text, "\nin the {}:", change.part.label())?;
        }
        writeln!(text, "  {}\n    → {}", change.form, change.instead)?;
        for loss in &change.losses {
            writeln!(text, "    loss {} ({})", loss.name, loss.grade.label())?;
        }
    }
    let losses = kinds(&changes, Grade::Data);
    if !losses.is_empty() {
        writeln!(text, "\nif content of these kinds occurs: {}", losses.join(", "))?;
        for policy in LossPolicy::ALL {
            writeln!(text, "  with loss = \"{}\", {}", policy.label(), effect(policy))?;
        }
    }
    let bookkeeping = kinds(&changes, Grade::Bookkeeping);
    if !bookkeeping.is_empty() {
        writeln!(
            text,
            "always omitted and counted, because no command shows it: {}",
            bookkeeping.join(", ")
        )?;
    }
    Ok(())
}

fn write_refusal(refusal: &Refusal, text: &mut String) -> std::fmt::Result {
    writeln!(text, ": {refusal}")?;
    match advice::for_refusal(refusal.label()) {
        Some(advice) => writeln!(text, "what to do: {advice}"),
        None => Ok(()),
    }
}

/// Returns the distinct loss kinds of the given grade, in order of first appearance.
fn kinds(changes: &[Change], grade: Grade) -> Vec<&'static str> {
    let mut kinds = Vec::new();
    for loss in changes.iter().flat_map(|change| &change.losses).filter(|loss| loss.grade == grade) {
        if !kinds.contains(&loss.name) {
            kinds.push(loss.name);
        }
    }
    kinds
}

const fn effect(policy: LossPolicy) -> &'static str {
    match policy {
        LossPolicy::Refuse => "the link is closed before the receiver has incomplete data",
        LossPolicy::Degrade => "the content is omitted and counted (segue losses)",
    }
}

/// Returns the selected release pairs as JSON. The detailed changes are included only if a single pair is selected.
fn as_json(args: &VerdictsArgs, protocol: &dyn Protocol) -> Value {
    let senders = selected(protocol, args.from.as_ref());
    let receivers = selected(protocol, args.to.as_ref());
    let is_one_pair = args.from.is_some() && args.to.is_some();
    let pair = |from: &Release, to: &Release| {
        let verdict = protocol.verdict(from, to);
        let mut pair = json!({ "from": from.to_string(), "to": to.to_string(), "verdict": verdict.label() });
        if let Verdict::Refuse(refusal) = &verdict {
            pair["reason"] = refusal.label().into();
        }
        if is_one_pair {
            pair["changes"] = protocol.changes(from, to).iter().map(change_as_json).collect();
        }
        pair
    };
    let pairs = senders.iter().flat_map(|from| receivers.iter().map(move |to| (from, to)));
    let pairs: Vec<_> = pairs.map(|(from, to)| pair(from, to)).collect();
    json!({ "protocol": protocol.name(), "pairs": pairs })
}

fn change_as_json(change: &Change) -> Value {
    let loss = |loss: &segue_core::LossKind| json!({ "kind": loss.name, "grade": loss.grade.label() });
    let losses: Vec<_> = change.losses.iter().map(loss).collect();
    json!({ "part": change.part.label(), "form": change.form, "instead": change.instead, "losses": losses })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_releases_form_a_span() {
        let releases =
            |names: &[&str]| -> Vec<Release> { names.iter().map(|name| name.parse().unwrap()).collect() };
        let all = releases(&["a-1.0", "a-1.1", "a-1.2", "a-1.4", "b-1.0", "b-2.0"]);
        for (selected, expected) in [
            (&[][..], ""),
            (&["a-1.1"], "a 1.1"),
            (&["a-1.0", "a-1.1", "a-1.2"], "a 1.0 to 1.2"),
            (&["a-1.0", "a-1.2", "a-1.4"], "a 1.0, 1.2 to 1.4"),
            (&["a-1.4", "b-1.0", "b-2.0"], "a 1.4; b 1.0 to 2.0"),
            (&["a-1.2.3"], "a 1.2.3"),
        ] {
            assert_eq!(spans(&all, releases(selected).iter()), expected);
        }
    }
}
