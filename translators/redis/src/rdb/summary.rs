//! A human-readable summary of how snapshot items are handled for releases that can't load them. The rewriter itself is driven by
//! the layout tables; a test checks that this summary covers them.

use super::{items::ITEMS, modules::MODULES};
use crate::releases::{Pair, StoreVersion};

/// A row in the summary of snapshot changes, covering RDB items that share one conversion.
#[derive(Debug)]
pub struct Row {
    /// Names of RDB items or bundled modules.
    items: &'static [&'static str],
    /// Equivalent RDB items in the other product (Redis or Valkey). They are used instead if the receiver can load one of them.
    alike: &'static [&'static str],
    pub form: &'static str,
    pub instead: &'static str,
    /// The kinds of losses that can result.
    pub losses: &'static [&'static str],
}

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    row(&["HASH_LISTPACK", "ZSET_LISTPACK"], "hash, sorted set as listpack", "the same as ziplist", &[]),
    row(&["LIST_QUICKLIST_2"], "list as quicklist of listpacks", "quicklist of ziplists, node by node", &[]),
    row(&["SET_LISTPACK"], "set as listpack", "plain set", &[]),
    row(&["STREAM_LISTPACKS_2"], "stream with counters", "stream without counters", &["stream-counters"]),
    row(&["STREAM_LISTPACKS_3"], "active time of a stream's consumers", LEFT_OUT, &["stream-consumer-active-time"]),
    row(&["STREAM_LISTPACKS_4"], "ids of a stream's producers", LEFT_OUT, &["stream-idempotence"]),
    row(&["STREAM_LISTPACKS_5"], "entries of a stream's group that wait for any consumer", "entries of a consumer `segue:nacked`", &["stream-nacked"]),
    Row { alike: &["HASH_2"], ..row(&["HASH_METADATA", "HASH_LISTPACK_EX"], FIELD_TTLS, "plain hash", &["hash-field-ttl"]) },
    Row { alike: &["HASH_METADATA"], ..row(&["HASH_2"], FIELD_TTLS, "plain hash", &["hash-field-ttl"]) },
    row(&["SET_LISTPACK_EX", "SET_METADATA"], "set with member TTLs", "plain set", &["set-member-ttl"]),
    row(&["ARRAY"], "array", LEFT_OUT, &["array"]),
    row(&["BITMAP"], "bitmap, of a master with `bitmap-default-roaring yes`", LEFT_OUT, &["bitmap"]),
    row(&["PATH_HASH"], "path hash", LEFT_OUT, &["path-hash"]),
    row(&["KEY_NOEVICT"], "protection of a key from eviction", LEFT_OUT, &["eviction-protection"]),
    row(&["HASH_TEMPLATE", "HASH_TEMPLATE_LISTPACK", "HASH_TEMPLATE_LISTPACK_REF", "HASH_TEMPLATE_ARRAY", "HASH_TEMPLATE_ARRAY_REF"],
        "hash made by HIMPORT", "plain hash", &[]),
    row(&["vectorset"], "vector set", LEFT_OUT, &["vector-set"]),
    row(&["FUNCTION2"], "function library", LEFT_OUT, &["function-library"]),
    row(&["SLOT_INFO"], "sizes of a cluster's slots", "omitted, because it is only a hint", &[]),
    row(&["SLOT_IMPORT"], "state of a slot import", LEFT_OUT, &["slot-import"]),
];

/// The summary row for third-party module content, which can appear in a snapshot of any release.
pub const ANY: Row = row(
    &[],
    "values and data of modules that do not ship with the server",
    LEFT_OUT,
    &["module-type", "module-aux", "key-metadata", "json-number"],
);

const FIELD_TTLS: &str = "hash with field TTLs";
const LEFT_OUT: &str = "omitted";
const OTHER_FORM: &str = "the same in the other server's form";

const fn row(
    items: &'static [&'static str],
    form: &'static str,
    instead: &'static str,
    losses: &'static [&'static str],
) -> Row {
    Row { items, alike: &[], form, instead, losses }
}

impl Row {
    /// Returns what the items are replaced with for this pair of releases, and the possible losses. Returns `None` if they pass
    /// through unchanged or never occur.
    #[must_use]
    pub fn between(&self, pair: &Pair) -> Option<(&'static str, &'static [&'static str])> {
        if !self.items.iter().any(|item| is_sent(item, pair.from) && !is_loaded(item, pair)) {
            return None;
        }
        let alike = self.alike.iter().any(|item| is_loaded(item, pair));
        Some(if alike { (OTHER_FORM, &[]) } else { (self.instead, self.losses) })
    }
}

fn is_sent(name: &str, from: StoreVersion) -> bool {
    ITEMS.iter().any(|item| item.name == name && item.since.has(from))
        || MODULES.iter().any(|module| module.name == name && module.written_by(from))
}

fn is_loaded(name: &str, pair: &Pair) -> bool {
    ITEMS.iter().any(|item| item.name == name && item.since.has(pair.to)) || pair.rdb.loads_module(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::releases::since;

    #[test]
    fn every_item_that_some_release_does_not_load_has_a_row() {
        let newer =
            |item: &&super::super::layout::Item| item.since != since::first() && item.since != since::never();
        let items = ITEMS.iter().filter(newer).map(|item| item.name);
        for name in items.chain(MODULES.iter().map(|module| module.name)) {
            assert_eq!(ROWS.iter().filter(|row| row.items.contains(&name)).count(), 1, "{name}");
        }
    }
}
