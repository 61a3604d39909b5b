//! Tests `blockd`, the block store from the tutorial, translating in both directions between its releases.

use proptest::prelude::*;
use segue_core::{FaultKind, Limits, LossPolicy, Note, Refusal, Side};
use segue_described::Described;

use crate::link::Link;

const BLOCKD: &str = include_str!("../../blockd.ksy");
const HELLO: u16 = 1;
const WRITE: u16 = 2;
const READ: u16 = 3;
const ANSWER: u16 = 4;

pub fn blockd() -> Described {
    match Described::read("blockd.ksy", BLOCKD) {
        Ok(blockd) => blockd,
        Err(mistakes) => {
            panic!("{}", mistakes.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n\n"))
        }
    }
}

fn message(kind: u16, tag: u32, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len()).unwrap();
    let mut message = [&kind.to_be_bytes()[..], &tag.to_be_bytes(), &length.to_be_bytes(), body].concat();
    let checksum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &message);
    message.extend(u32::try_from(checksum).unwrap().to_be_bytes());
    message
}

fn hello(version: u16) -> Vec<u8> {
    message(HELLO, 0, &[&version.to_be_bytes()[..], b"\x05node1"].concat())
}

fn link(dialer: &str, listener: &str, on_loss: LossPolicy) -> Link {
    let mut link = Link::new(&blockd(), [Some(dialer), Some(listener)], on_loss, Limits::default());
    let version = |release| if release == "blockd-1.0" { 10 } else { 20 };
    link.send(Side::Dialer, &hello(version(dialer))).unwrap();
    link.send(Side::Listener, &hello(version(listener))).unwrap();
    assert_eq!(
        link.received,
        [hello(version(dialer)), hello(version(listener))],
        "each is told its own release"
    );
    link.received = [Vec::new(), Vec::new()];
    link
}

const OLD_WRITE: &[u8] = b"\0\0\x10\0\0\x02\0\0\0\x03abc\0\0\0\x01d";
const NEW_WRITE: &[u8] = b"\0\0\0\0\0\0\x10\0\x05\0\x02\0\0\0\x03abc\0\0\0\0\0\0\0\x01d\0\0\0\0";

#[test]
fn a_write_is_translated_in_both_directions() {
    let mut up = link("blockd-1.0", "blockd-2.0", LossPolicy::Refuse);
    up.send(Side::Dialer, &message(WRITE, 7, OLD_WRITE)).unwrap();
    assert_eq!(
        up.received[1].escape_ascii().to_string(),
        message(WRITE, 7, NEW_WRITE).escape_ascii().to_string()
    );
    let mut down = link("blockd-2.0", "blockd-1.0", LossPolicy::Refuse);
    down.send(Side::Dialer, &message(WRITE, 7, NEW_WRITE)).unwrap();
    assert_eq!(
        down.received[1].escape_ascii().to_string(),
        message(WRITE, 7, OLD_WRITE).escape_ascii().to_string()
    );
    assert!(down.notes.contains(&Note::Translated("write")) && down.losses().is_empty());
}

#[test]
fn an_answer_is_read_by_its_question() {
    let mut link = link("blockd-1.0", "blockd-2.0", LossPolicy::Refuse);
    link.send(Side::Dialer, &message(WRITE, 7, OLD_WRITE)).unwrap();
    link.send(Side::Dialer, &message(READ, 8, b"\0\0\x10\0\0\x01")).unwrap();
    link.send(Side::Listener, &message(ANSWER, 8, b"\0\0\0\0\x03abc\0\0\0\x09")).unwrap();
    link.send(Side::Listener, &message(ANSWER, 7, b"\x02\0\0\0\0\x68\0\0\0")).unwrap();
    let expected = [message(ANSWER, 8, b"\0\0\0\0\x03abc"), message(ANSWER, 7, b"\x01")].concat();
    assert_eq!(link.received[0].escape_ascii().to_string(), expected.escape_ascii().to_string());
    assert_eq!(link.losses(), ["time-of-write"]);
}

/// A reply's layout depends on the request that it answers. On a tapped link, every message is fully parsed.
#[test]
fn an_answer_without_an_open_question_is_refused() {
    for is_tapped in [false, true] {
        for tag in [7, 9] {
            let mut link = link("blockd-1.0", "blockd-2.0", LossPolicy::Refuse);
            link.is_tapped = is_tapped;
            link.send(Side::Dialer, &message(WRITE, 7, OLD_WRITE)).unwrap();
            let answer = |tag| message(ANSWER, tag, b"\0\0\0\0\0\x68\0\0\0");
            let refused = link.send(Side::Listener, &[answer(7), answer(tag)].concat()).unwrap_err();
            assert!(refused.to_string().contains("`result` of `answer`, because"), "{refused}");
            assert_eq!(link.received[0], message(ANSWER, 7, b"\0"));
        }
    }
}

#[test]
fn a_loss_follows_the_policy() {
    let mut important = NEW_WRITE.to_vec();
    important[8] = 9;
    let mut strict = link("blockd-2.0", "blockd-1.0", LossPolicy::Refuse);
    let refused = strict.send(Side::Dialer, &message(WRITE, 7, &important)).unwrap_err();
    assert!(matches!(refused.kind, FaultKind::Refused(Refusal::Loss { .. })), "{refused}");
    assert!(strict.received[1].is_empty());
    let mut degraded = link("blockd-2.0", "blockd-1.0", LossPolicy::Degrade);
    degraded.send(Side::Dialer, &message(WRITE, 7, &important)).unwrap();
    degraded.send(Side::Dialer, &message(7, 8, b"anything")).unwrap();
    assert_eq!(degraded.received[1], message(WRITE, 7, OLD_WRITE));
    assert_eq!(degraded.losses(), ["priority", "snapshot"]);
}

#[test]
fn what_the_older_release_cant_address_is_refused() {
    let mut link = link("blockd-2.0", "blockd-1.0", LossPolicy::Degrade);
    let far = message(READ, 7, b"\0\0\0\x01\0\0\0\0\0\x01");
    let refused = link.send(Side::Dialer, &far).unwrap_err().to_string();
    assert!(refused.contains("the value 4294967296 of `offset` of `read`"), "{refused}");
}

#[test]
fn renumbered_and_unknown_messages() {
    let mut link = link("blockd-1.0", "blockd-2.0", LossPolicy::Refuse);
    link.send(Side::Dialer, &message(5, 7, b"")).unwrap();
    assert_eq!(link.received[1], message(6, 7, b""));
    let refused = link.send(Side::Dialer, &message(99, 8, b"")).unwrap_err().to_string();
    assert!(refused.contains("the value 99 of `kind`"), "{refused}");
}

#[test]
fn damaged_messages_are_not_translated() {
    let mut link = link("blockd-1.0", "blockd-2.0", LossPolicy::Refuse);
    let mut damaged = message(WRITE, 7, OLD_WRITE);
    damaged[20] ^= 1;
    let fault = link.send(Side::Dialer, &damaged).unwrap_err();
    assert!(fault.to_string().contains("checksum"), "{fault}");
}

#[test]
fn equal_releases_pass_without_the_session() {
    let mut link = link("blockd-2.0", "blockd-2.0", LossPolicy::Refuse);
    assert!(link.is_spliced);
    link.send(Side::Dialer, b"anything").unwrap();
    assert_eq!(link.received[1], b"anything");
}

#[test]
fn the_wire_tells_what_the_relay_does_not_know() {
    let mut link = Link::new(&blockd(), [None, Some("blockd-2.0")], LossPolicy::Refuse, Limits::default());
    link.send(Side::Dialer, &hello(10)).unwrap();
    assert_eq!(link.received[1], hello(20));
    link.send(Side::Dialer, &message(5, 7, b"")).unwrap();
    assert_eq!(link.received[1], [hello(20), message(6, 7, b"")].concat());
    let mut outdated =
        Link::new(&blockd(), [Some("blockd-2.0"), Some("blockd-2.0")], LossPolicy::Refuse, Limits::default());
    outdated.send(Side::Dialer, &hello(10)).unwrap();
    assert_eq!(outdated.received[1], hello(20));
    let mut unknown = Link::new(&blockd(), [None, None], LossPolicy::Refuse, Limits::default());
    let refused = unknown.send(Side::Dialer, &hello(10)).unwrap_err();
    assert!(
        matches!(refused.kind, FaultKind::Refused(Refusal::UnknownRelease { side: Side::Listener })),
        "{refused}"
    );
}

/// Generates a stream of mostly valid messages from one side of a link.
fn stream(from_new: bool) -> impl Strategy<Value = Vec<u8>> {
    let block = (0..90_usize, 0..4_u32).prop_map(move |(length, origin)| {
        let data = [&(length as u32).to_be_bytes()[..], &vec![b'x'; length]].concat();
        if from_new { [&data[..], &origin.to_be_bytes()].concat() } else { data }
    });
    let blocks = prop::collection::vec(block, 0..4);
    let one =
        (0..9_u16, 0..4_u32, 0..4_u8, 0..40_u8, blocks).prop_map(move |(kind, tag, small, rare, blocks)| {
            let offset = [vec![0; if from_new { 7 } else { 3 }], vec![small]].concat();
            let count = (blocks.len() as u16).to_be_bytes();
            let priority = if !from_new { vec![] } else { vec![if rare == 1 { 6 } else { 5 }] };
            let body = match kind {
                WRITE => [offset, priority, count.to_vec(), blocks.concat()].concat(),
                READ => [offset, count.to_vec()].concat(),
                // Its question decides whether this is right.
                ANSWER if small == 3 && from_new => vec![0, 0, 0, 0, 0, 0, 0, 0, rare / 20],
                ANSWER => [vec![if rare == 2 { 3 } else { small }], blocks.concat()].concat(),
                _ => vec![small; usize::from(rare)],
            };
            let mut message = message(kind.clamp(2, 7), tag, &body);
            if rare == 3 {
                message[12] ^= 1;
            }
            message
        });
    prop::collection::vec(one, 1..12).prop_map(|messages| messages.concat())
}

proptest! {
    /// Compares the fast paths with the interpreter. Most messages take a fast path, but tapping the link disables them.
    #[test]
    fn the_short_way_leads_to_the_same_bytes(
        streams in prop::collection::vec((stream(false), stream(true)), 1..4),
        degrades in any::<bool>(),
        cut in 1..400_usize,
    ) {
        let on_loss = if degrades { LossPolicy::Degrade } else { LossPolicy::Refuse };
        let results = [false, true].map(|is_tapped| {
            let mut link = link("blockd-1.0", "blockd-2.0", on_loss);
            link.is_tapped = is_tapped;
            let mut faults = Vec::new();
            'link: for (old, new) in &streams {
                for (side, stream) in [(Side::Dialer, old), (Side::Listener, new)] {
                    for piece in stream.chunks(cut) {
                        if let Err(fault) = link.send(side, piece) {
                            faults.push(fault.to_string());
                            break 'link;
                        }
                    }
                }
            }
            let translated = link.notes.iter().filter(|note| matches!(note, Note::Translated(_))).count();
            (link.losses(), faults, translated, link.received)
        });
        prop_assert_eq!(&results[0], &results[1]);
    }
}
