//! Generates `docs/rules.md` from the Redis translator's tables.

use std::collections::BTreeSet;

use segue_core::{Part, Protocol};
use segue_redis::{Redis, rules::commands};

use super::{code, table};
use crate::cli::verdicts::rows;

fn pairs() -> String {
    let rows = rows(&Redis, None, None).into_iter().map(|row| {
        let [unchanged, older, rewritten, refused] = row.to;
        assert!(older.is_empty() && refused.is_empty(), "{} needs another column", row.from);
        [row.from.to_string(), unchanged, rewritten]
    });
    table(["what this sends", "passes unchanged to", "is rewritten for"], rows)
}

fn snapshots() -> String {
    let releases = Redis.releases();
    let pairs = releases.iter().flat_map(|from| releases.iter().map(move |to| (from, to)));
    let changes = pairs.flat_map(|(from, to)| Redis.changes(from, to));
    let rows = changes.filter(|change| change.part == Part::Snapshot).map(|change| {
        let losses = code(change.losses.iter().map(|loss| loss.name));
        [change.form, change.instead, losses]
    });
    table(["item", "sent to releases that lack it", "may be lost"], rows.collect::<BTreeSet<_>>())
}

fn stream() -> String {
    let rows = commands::rules()
        .map(|rule| [code([rule.form]), rule.since_text(), rule.instead.to_owned(), code(rule.losses)]);
    table(["form", "understood from", "sent to others", "may be lost"], rows)
}

#[test]
fn the_page_is_current() {
    let page = format!(
        "# Translation rules\n\n`segue verdicts redis --from RELEASE --to RELEASE` prints the rules for one pair. \
         [Troubleshooting](troubleshooting.md#losses) explains each loss.\n\n\
         ## Pairs of releases\n\nA release is rewritten for itself if its patches differ.\n\n{}## Snapshots\n\nEverything else keeps its bytes.\n\n{}## Commands\n\n{}",
        pairs(),
        snapshots(),
        stream()
    );
    super::check("rules", &page);
}
