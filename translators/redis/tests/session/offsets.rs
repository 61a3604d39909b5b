//! Tests links that break at arbitrary points. The replica must execute every command exactly once and in order, and resume with a
//! partial resync. The master must never be told an offset beyond what the replica has received.

use std::sync::LazyLock;

use proptest::prelude::*;

use crate::{
    link::{ID, command},
    model::{Cut, START, Sidecar, Site},
};

const TO_6_0: [&str; 2] = ["redis-6.0", "redis-8.0.2"];
const TO_7_4: [&str; 2] = ["redis-7.4", "redis-8.0.2"];

/// A command stream that covers every kind of translation: longer, shorter, same length, unchanged, and inside a transaction. It
/// also includes commands that absorb the resulting offset difference.
const STREAM: &[&str] = &[
    "SELECT 2",
    "SET k v",
    "HSETEX h KEEPTTL FIELDS 1 f v",
    "PING",
    "SET k v PXAT 1999999999999",
    "PING",
    "SELECT 2",
    "MULTI",
    "LPOP l 2",
    "SET a b KEEPTTL",
    "HPEXPIREAT h 99 FIELDS 1 f",
    "EXEC",
    "HPEXPIREAT h 1999999999999 FIELDS 1 f",
    "HSETEX h PXAT 1999999999999 FIELDS 1 f v",
    "SELECT 3",
    "REPLCONF GETACK *",
    "zadd z GT 5 a",
    "MULTI",
    "SET x y",
    "SET y PXAT",
    "EXEC",
    "SELECT 3",
    "COPY k l",
    "DEL k",
    "PING",
];

/// Encodes the commands with a blank line after each, like the stream of a master that itself replicates through a translated link.
fn stream(texts: &[&str]) -> Vec<u8> {
    texts.iter().flat_map(|text| (command(text) + "\n").into_bytes()).collect()
}

/// The commands that the replica should execute, and how many it should have executed after each byte of the master's stream.
struct Expected {
    done: Vec<String>,
    after: Vec<usize>,
}

impl Expected {
    fn of(releases: [&'static str; 2], stream: &[u8]) -> Self {
        let mut after = Vec::new();
        for sent in 0..=stream.len() {
            let mut site = Site::new(releases, &stream[..sent]);
            site.finish();
            after.push(site.replica.done.len());
        }
        let mut site = Site::new(releases, stream);
        site.finish();
        Self { done: site.replica.done, after }
    }

    fn assert(&self, site: &Site, what: &str) {
        let all = START + site.stream.len();
        let done = &site.replica.done;
        assert_eq!(*done, self.done, "{what}");
        // A blank line at the very end counts only with the next command.
        assert!(site.acknowledged + 1 >= all, "{what}: acknowledged {} of {all}", site.acknowledged);
        // A full sync is needed only without an offset to continue from.
        let needless = site.full_syncs > site.from_nothing;
        assert!(!needless, "{what}: {} full syncs, {} needed", site.full_syncs, site.from_nothing);
    }

    /// Checks that the replica has executed every command up to the offset that was acknowledged to the master.
    fn assert_acknowledged(&self, site: &Site, what: &str) {
        let covered = site.acknowledged.saturating_sub(START).min(self.after.len() - 1);
        let done = site.replica.done.len();
        assert!(done >= self.after[covered], "{what}: {done} done, but {} acknowledged", site.acknowledged);
    }
}

/// Runs `before` intact links, then breaks the next one at `cut` and lets the replica reconnect. Repeats this with and without a
/// sidecar crash, and with different chunk sizes.
fn cut_at(releases: [&'static str; 2], stream: &[u8], expected: &Expected, before: usize, cut: Cut) {
    for sidecar in [Sidecar::Lives, Sidecar::Dies] {
        for piece in [usize::MAX, 7] {
            let what =
                format!("{releases:?}, link {before}, {cut:?}, sidecar {sidecar:?}, in pieces of {piece}");
            let mut site = Site::new(releases, stream);
            site.piece = piece;
            for _ in 0..before {
                site.link(Cut::Never, Sidecar::Lives);
            }
            site.link(cut, sidecar);
            expected.assert_acknowledged(&site, &what);
            site.finish();
            expected.assert(&site, &what);
        }
    }
}

/// Tests breaking the first and the second link after every byte sent to the replica.
fn cut_everywhere(releases: [&'static str; 2], stream: &[u8], expected: &Expected) {
    let mut site = Site::new(releases, stream);
    for before in [0, 1] {
        let whole = site.link(Cut::Never, Sidecar::Lives).got;
        for got in 0..=whole {
            cut_at(releases, stream, expected, before, Cut::AtReplica(got));
        }
    }
}

#[test]
fn a_replica_resumes_after_a_cut_at_any_byte_that_it_receives() {
    cut_everywhere(TO_6_0, &stream(STREAM), &EXPECTED_OF_6_0);
    cut_everywhere(TO_7_4, &stream(STREAM), &EXPECTED_OF_7_4);
}

#[test]
fn a_replica_resumes_after_a_cut_at_any_byte_that_the_master_sends() {
    let stream = stream(STREAM);
    for (releases, expected) in [(TO_6_0, &*EXPECTED_OF_6_0), (TO_7_4, &*EXPECTED_OF_7_4)] {
        for sent in 0..=stream.len() {
            cut_at(releases, &stream, expected, 0, Cut::AtMaster(sent));
        }
    }
}

#[test]
fn offsets_can_begin_to_differ_inside_a_transaction() {
    let longer = "HSETEX h PXAT 1999999999999 FIELDS 1 f v";
    let stream = stream(&["SELECT 4", "SET k v", "MULTI", "SET a b", longer, "SET a c", "EXEC", "DEL k"]);
    let expected = Expected::of(TO_7_4, &stream);
    assert_eq!(expected.done.len(), 6);
    cut_everywhere(TO_7_4, &stream, &expected);
}

#[test]
fn a_replica_gets_nothing_from_databases_that_it_lacks_after_any_cut() {
    let stream = stream(&[
        "SELECT 0",
        "SET k v",
        "SELECT 3",
        "SET k lost",
        "PING",
        "MULTI",
        "SET l lost",
        "SELECT 0",
        "SET m v",
        "SELECT 4",
        "DEL k",
        "EXEC",
        "SET n lost",
        "FLUSHALL",
        "SELECT 0",
        "SET k PXAT",
        "SET k v PXAT 1999999999999",
        "SELECT 3",
        "HSETEX h KEEPTTL FIELDS 1 f v",
        "SELECT 3",
        "DEL k",
    ]);
    for stores in [["redis-6.0/1", "redis-8.0.2"], ["redis-8.0.2/3", "redis-8.0.2/5"]] {
        let expected = Expected::of(stores, &stream);
        let first = ["0: SET k v", "0: SELECT 0", "0: SET m v", "0: FLUSHALL"];
        assert_eq!(expected.done[..4], first, "{stores:?}");
        assert!(!format!("{:?}", expected.done).contains("lost"), "{:?}", expected.done);
        cut_everywhere(stores, &stream, &expected);
    }
}

#[test]
fn a_replica_whose_offset_never_differs_keeps_its_masters_id() {
    let stream = stream(&["SET k v", "HSETEX h KEEPTTL FIELDS 1 f v", "HPEXPIREAT h 99 FIELDS 1 f", "DEL k"]);
    let mut site = Site::new(["redis-6.2", "redis-8.0.2"], &stream);
    site.finish();
    let all = START + stream.len();
    assert_eq!(site.replica.follows, Some((ID.to_owned(), all - 1)), "all but the blank line at the end");
    assert_eq!((site.full_syncs, site.partial_syncs), (1, 0));
}

#[test]
fn a_replica_gets_an_id_of_its_own_before_its_offset_differs() {
    let stream = stream(&["SET k v", "HSETEX h PXAT 1999999999999 FIELDS 1 f v"]);
    let mut site = Site::new(TO_7_4, &stream);
    let before = command("SET k v").len();
    assert!(site.link(Cut::Never, Sidecar::Lives).closed);
    assert_eq!(site.replica.follows, Some((ID.to_owned(), START + before)));
    site.finish();
    let (id, offset) = site.replica.follows.clone().unwrap();
    assert_ne!(id, ID);
    assert!(offset > START + stream.len(), "{offset}");
    assert_eq!((site.full_syncs, site.partial_syncs), (1, 1));
    // Each link has a new ID, because more may have been sent under the last one than this replica has.
    site.finish();
    assert!(site.replica.follows.as_ref().is_some_and(|(again, _)| ![ID, &id].contains(&again.as_str())));
    assert_eq!((site.full_syncs, site.partial_syncs), (1, 2));
}

static EXPECTED_OF_6_0: LazyLock<Expected> = LazyLock::new(|| Expected::of(TO_6_0, &stream(STREAM)));
static EXPECTED_OF_7_4: LazyLock<Expected> = LazyLock::new(|| Expected::of(TO_7_4, &stream(STREAM)));

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn a_replica_resumes_after_any_number_of_cuts(
        cuts in prop::collection::vec((0usize..900, any::<bool>()), 1..12),
        piece in 1usize..200,
        to_6_0 in any::<bool>(),
    ) {
        let stream = stream(STREAM);
        let (releases, expected) = if to_6_0 { (TO_6_0, &*EXPECTED_OF_6_0) } else { (TO_7_4, &*EXPECTED_OF_7_4) };
        let mut site = Site::new(releases, &stream);
        site.piece = piece;
        for (got, dies) in cuts {
            site.link(Cut::AtReplica(got), if dies { Sidecar::Dies } else { Sidecar::Lives });
            expected.assert_acknowledged(&site, "after a cut");
        }
        site.finish();
        expected.assert(&site, "in the end");
    }
}
