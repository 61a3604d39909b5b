//! Tests links between ZooKeeper servers of two releases, using traffic captured from real servers. `tests/captures/zookeeper`
//! holds what each side sent: a new leader with an old follower (with and without a snapshot), and an old leader with a new
//! follower.

use std::{collections::BTreeSet, fs, path::Path};

use segue_core::{Limits, LossPolicy, Release, Side};
use segue_described::{Decoded, Decoder, Described, Value};

use super::link::Link;

const OLD: &str = "zookeeper-3.4";
const NEW: &str = "zookeeper-3.9";
/// The types of changes and transaction operations that ZooKeeper 3.4 can parse.
const KNOWN_TO_OLD: &[&str] = &[
    "close_session",
    "open_session",
    "error",
    "none",
    "create",
    "delete",
    "set_data",
    "set_access",
    "sync",
    "check",
    "transaction",
];

fn protocol() -> Described {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("zookeeper.ksy");
    let text = fs::read_to_string(&file).unwrap();
    Described::read("zookeeper.ksy", &text).unwrap_or_else(|mistakes| panic!("{}", mistakes[0]))
}

/// Returns the bytes that one side of a captured connection sent.
fn captured(case: &str, end: Side, release: &str) -> Vec<u8> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/captures/zookeeper");
    fs::read(directory.join(format!("{case}.{}.{release}", end.label()))).unwrap()
}

/// Replays a captured connection through a link, in chunks of `piece_bytes` bytes.
fn translated(protocol: &Described, case: &str, [dialer, listener]: [&str; 2], piece_bytes: usize) -> Link {
    let mut link = Link::new(protocol, [Some(dialer), Some(listener)], LossPolicy::Refuse, Limits::default());
    for (end, release) in [(Side::Dialer, dialer), (Side::Listener, listener)] {
        for piece in captured(case, end, release).chunks(piece_bytes) {
            link.send(end, piece).unwrap();
        }
    }
    link
}

/// Decodes the bytes that one side received, using the format of its own release.
fn read(protocol: &Described, link: &Link, end: Side, release: &str) -> Vec<Decoded> {
    let release: Release = release.parse().unwrap();
    let mut decoder = Decoder::new(protocol, [Some(&release), Some(&release)]);
    let received = &link.received[usize::from(end == Side::Listener)];
    let messages = decoder.feed(end.other(), received).unwrap();
    assert!(received.ends_with(&messages.last().unwrap().raw), "the last message is not complete");
    messages
}

/// Collects the type names of all changes and requests nested in a decoded value.
fn kinds(value: &Value, found: &mut BTreeSet<&'static str>) {
    match value {
        Value::Part(fields) => {
            for (id, value) in fields {
                match value {
                    Value::Named(_, name) if id == "type" => drop(found.insert(name)),
                    value => kinds(value, found),
                }
            }
        }
        Value::List(values) => values.iter().for_each(|value| kinds(value, found)),
        _ => {}
    }
}

fn kinds_of(messages: &[Decoded]) -> BTreeSet<&'static str> {
    let mut found = BTreeSet::new();
    // The kind of the message itself is no change.
    messages.iter().filter_map(|message| message.value.get("data")).for_each(|data| kinds(data, &mut found));
    found
}

#[test]
fn an_old_follower_gets_only_changes_that_it_knows() {
    let protocol = protocol();
    let link = translated(&protocol, "new-leader", [OLD, NEW], usize::MAX);
    let messages = read(&protocol, &link, Side::Dialer, OLD);
    let kinds = kinds_of(&messages);
    assert!(kinds.iter().all(|kind| KNOWN_TO_OLD.contains(kind)), "{kinds:?}");
    assert!(["create", "delete", "transaction"].iter().all(|kind| kinds.contains(kind)), "{kinds:?}");
    let losses = link.losses();
    let count = |kind| losses.iter().filter(|loss| **loss == kind).count();
    assert_eq!((count("container"), count("time_to_live"), losses.len()), (4, 2, 6), "{losses:?}");
    assert_eq!(
        link.received[1],
        captured("new-leader", Side::Dialer, OLD),
        "its own messages stay as they are"
    );
}

#[test]
fn an_old_follower_gets_a_snapshot_without_owners_that_are_no_sessions() {
    let protocol = protocol();
    let link = translated(&protocol, "snapshot", [OLD, NEW], usize::MAX);
    let messages = read(&protocol, &link, Side::Dialer, OLD);
    let nodes: Vec<&Decoded> =
        messages.iter().filter(|message| message.value.get("owner").is_some()).collect();
    assert!(nodes.len() > 8, "{} nodes", nodes.len());
    assert!(nodes.iter().all(|node| node.value.get("owner") == Some(&Value::Number(0))), "{nodes:?}");
    let sent = captured("snapshot", Side::Listener, NEW);
    assert_eq!(link.received[0].len(), sent.len());
    assert_eq!(link.losses().len(), 4);
}

#[test]
fn an_old_leader_gets_only_requests_that_it_knows_and_its_answers_have_all_that_is_waited_for() {
    let protocol = protocol();
    let link = translated(&protocol, "old-leader", [NEW, OLD], usize::MAX);
    let requests = kinds_of(&read(&protocol, &link, Side::Listener, OLD));
    assert!(requests.iter().all(|kind| KNOWN_TO_OLD.contains(kind)), "{requests:?}");
    let changes = read(&protocol, &link, Side::Dialer, NEW);
    let named = |message: &Decoded| match message.value.get("data")?.get("change")?.get("type") {
        Some(Value::Named(_, name)) => Some(*name),
        _ => None,
    };
    let changes: Vec<&str> = changes.iter().filter_map(named).collect();
    assert!(changes.contains(&"create2") && !changes.contains(&"create"), "{changes:?}");
}

#[test]
fn the_way_a_stream_is_cut_makes_no_difference() {
    let protocol = protocol();
    for (case, releases) in [("new-leader", [OLD, NEW]), ("snapshot", [OLD, NEW]), ("old-leader", [NEW, OLD])]
    {
        let whole = translated(&protocol, case, releases, usize::MAX);
        for piece_bytes in [1, 7, 100] {
            let cut = translated(&protocol, case, releases, piece_bytes);
            assert!(cut.received == whole.received, "{case} in pieces of {piece_bytes} bytes");
            assert_eq!(cut.losses(), whole.losses(), "{case}");
        }
    }
}

#[test]
fn servers_from_3_5_on_need_no_translation() {
    let protocol = protocol();
    let mut link =
        Link::new(&protocol, [Some("zookeeper-3.6"), Some(NEW)], LossPolicy::Refuse, Limits::default());
    link.send(Side::Dialer, &captured("old-leader", Side::Dialer, NEW)).unwrap();
    assert!(link.is_spliced);
}
