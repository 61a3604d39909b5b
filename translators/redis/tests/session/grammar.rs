//! Tests commands that Segue knows, with arguments that it doesn't know, on links and in append-only files.

use std::collections::BTreeSet;

use bytes::BytesMut;
use segue_core::{Limits, Loss, LossPolicy, Mode, Note, Verdict};
use segue_redis::{aof, releases, rules::commands};

use crate::link::{EMPTY_9, ID, Link, MARK, command};

const EXAMPLES: &str = include_str!("../golden/commands.txt");
/// The master and the replica: tested and untested masters, and replicas with few and with most of their commands.
const PAIRS: [[&str; 2]; 6] = [
    ["redis-8.10", "redis-8.8"],
    ["redis-8.10", "redis-5.0"],
    ["redis-8.12", "redis-7.4"],
    ["redis-99.1", "redis-8.12"],
    ["valkey-9.2", "valkey-9.1"],
    ["valkey-9.1", "redis-7.2"],
];

/// Returns each example, and the size of the groups in which it takes any further arguments.
fn examples() -> impl Iterator<Item = (&'static str, Option<usize>)> {
    EXAMPLES.lines().filter(|line| !line.starts_with('#')).map(|line| {
        let open = line.rsplit_once(" +").and_then(|(text, size)| Some((text, Some(size.parse().ok()?))));
        open.unwrap_or((line, None))
    })
}

/// What a replica or a converted file gets.
struct Translated {
    output: String,
    losses: Vec<Loss>,
}

impl Translated {
    fn has_unknown_form(&self) -> bool {
        self.losses.iter().any(|loss| loss.kind == "unknown-form")
    }
}

/// Sends `input` over a link in pieces of `piece_bytes`.
fn on_link([from, to]: [&'static str; 2], input: &str, piece_bytes: usize) -> Translated {
    let mut link = Link::open(Some(to), Some(from), Mode::Auto, LossPolicy::Degrade);
    link.handshake("?", "-1");
    link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
    link.master([EMPTY_9, MARK.as_bytes()].concat());
    link.replica(command("REPLCONF ACK 100"));
    link.sent = Default::default();
    input.as_bytes().chunks(piece_bytes).for_each(|piece| link.master(piece));
    let losses = link.notes.iter().filter_map(|note| match note {
        Note::Lost(loss) => Some(loss.clone()),
        _ => None,
    });
    Translated { losses: losses.collect(), output: link.replica_got() }
}

fn rewriter(pair: [&str; 2], limits: Limits) -> aof::Rewriter {
    let [from, to] = pair.map(|name| name.parse().unwrap());
    assert_eq!(releases::verdict(&from, &to), Verdict::Rewrite);
    aof::Rewriter::new(&from, &to, LossPolicy::Degrade, limits).unwrap()
}

fn in_file(pair: [&str; 2], input: &str) -> Translated {
    let (mut output, mut losses) = (BytesMut::new(), Vec::new());
    rewriter(pair, Limits::default()).feed(&mut input.into(), &mut output, &mut losses).unwrap();
    Translated { output: String::from_utf8_lossy(&output).into_owned(), losses }
}

#[test]
fn every_command_has_an_example() {
    let with_example: BTreeSet<_> = examples().filter_map(|(text, _)| text.split(' ').next()).collect();
    assert_eq!(with_example, commands::all().map(|spec| spec.name).collect());
}

#[test]
fn no_example_has_an_unknown_form() {
    for (text, _) in examples() {
        for pair in PAIRS {
            assert!(!in_file(pair, &command(text)).has_unknown_form(), "{text} for {pair:?}");
        }
    }
}

#[test]
fn an_unknown_option_is_a_loss_unless_it_is_a_key_or_a_value() {
    for (text, group_size) in examples() {
        for (option, arguments) in [("SOON", 1_usize), ("SOON LATER", 2)] {
            let longer = format!("{text} {option}");
            let is_accepted = group_size.is_some_and(|size| arguments.is_multiple_of(size));
            for pair in PAIRS {
                let file = in_file(pair, &command(&longer));
                assert_eq!(file.has_unknown_form(), !is_accepted, "{longer} for {pair:?}");
                if is_accepted {
                    continue;
                }
                let links = [1, usize::MAX].map(|piece_bytes| on_link(pair, &command(&longer), piece_bytes));
                for Translated { output, .. } in links.iter().chain([&file]) {
                    assert!(!output.contains(&command(&longer)), "{longer} for {pair:?} became {output:?}");
                }
                // Deleting both keys of a lost MOVE takes more bytes, so that link first reconnects for its own replication ID.
                let is_named = |link: &Translated| {
                    link.has_unknown_form() || text.starts_with("MOVE") && link.output.is_empty()
                };
                assert!(links.iter().all(is_named), "{longer} for {pair:?}");
                assert_eq!(links[0].output, links[1].output, "{longer} for {pair:?}");
            }
        }
    }
}

#[test]
fn a_familiar_command_does_not_vouch_for_another_form() {
    for (known, unknown) in [
        ("HSET k f v g w", "HSET k f v SOON"),
        ("ZADD k NX 1 m", "ZADD k SOON 1 m"),
        ("SET k v PXAT 99", "SET k v SOON 99"),
        ("XACK k g 1-1 1-2", "XACK k g 1-1 SOON"),
    ] {
        let file = in_file(PAIRS[0], &[known, known, unknown].map(command).concat());
        assert_eq!(file.output, [known, known, "DEL k"].map(command).concat());
        assert!(file.has_unknown_form(), "{unknown}");
    }
}

#[test]
fn transactions_and_databases_stay_intact_without_their_unknown_arguments() {
    let input = ["SELECT 1 SOON", "MULTI SOON", "SET k v", "EXEC SOON"].map(command).concat();
    for Translated { output, losses } in [in_file(PAIRS[0], &input), on_link(PAIRS[0], &input, usize::MAX)] {
        let expected = ["SELECT 1", "MULTI", "SET k v", "EXEC"].map(command).concat();
        // A link pads with blank lines.
        assert_eq!(
            output.split_whitespace().collect::<Vec<_>>(),
            expected.split_whitespace().collect::<Vec<_>>()
        );
        assert_eq!(losses.len(), 3);
    }
}

#[test]
fn a_loss_names_the_option_but_no_value() {
    let what = |text| in_file(PAIRS[0], &command(text)).losses.remove(0).what;
    assert_eq!(
        what("MOVE k 1 SOON"),
        "the command MOVE has the option SOON, which the replica does not know"
    );
    assert_eq!(
        what("SETNX k SOON secret"),
        "the command SETNX has a form with 3 arguments that Segue does not know"
    );
    assert!(!what("FUNCTION LOAD #!secret SOON").contains("secret"));
}

#[test]
fn a_large_command_is_streamed_unless_its_release_is_unknown() {
    let limits = Limits { held_bytes_max: 4096, ..Limits::default() };
    let large = command(&format!("SET k {} PXAT 99", "v".repeat(2 * limits.held_bytes_max)));
    let convert = |pair| {
        let mut output = BytesMut::new();
        rewriter(pair, limits).feed(&mut large.as_str().into(), &mut output, &mut Vec::new()).map(|()| output)
    };
    assert_eq!(convert(["redis-8.12", "redis-8.8"]).unwrap(), large);
    assert!(convert(["redis-99.1", "redis-8.8"]).unwrap_err().to_string().contains("held_bytes_max"));
}

#[test]
fn a_malformed_command_is_not_taken_for_a_truncated_one() {
    let malformed = command("ZADD k NX 1 m").replace("$2\r\nNX", "?2\r\nNX");
    let mut rewriter = rewriter(PAIRS[0], Limits::default());
    assert!(rewriter.feed(&mut malformed.as_str().into(), &mut BytesMut::new(), &mut Vec::new()).is_err());
}
