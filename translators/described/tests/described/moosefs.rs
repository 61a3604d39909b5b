//! Tests recorded traffic between MooseFS chunkservers and masters.

use segue_core::{Limits, LossPolicy, Side};
use segue_described::Described;

use crate::link::Link;

const MOOSEFS: &str = include_str!("../../moosefs.ksy");
const REGISTER: u32 = 100;
const REPLICATE: u32 = 150;
const REPLICATE_SPLIT: u32 = 154;
/// Byte range of the version number in a chunkserver's first message.
const VERSION: std::ops::Range<usize> = 9..13;

/// Embeds the dialer's and the listener's stream of a recorded connection.
macro_rules! recorded {
    ($case:literal, $dialer:literal, $listener:literal) => {
        [
            &include_bytes!(concat!("../captures/moosefs/", $case, ".dialer.", $dialer))[..],
            &include_bytes!(concat!("../captures/moosefs/", $case, ".listener.", $listener))[..],
        ]
    };
}

fn link(dialer: &str, listener: &str) -> Link {
    let moosefs =
        Described::read("moosefs.ksy", MOOSEFS).unwrap_or_else(|mistakes| panic!("{}", mistakes[0]));
    Link::new(&moosefs, [Some(dialer), Some(listener)], LossPolicy::Refuse, Limits::default())
}

fn message(command: u32, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len()).unwrap();
    [&command.to_be_bytes()[..], &length.to_be_bytes(), body].concat()
}

/// Splits a stream into messages, returning the command code and body of each.
fn messages(mut stream: &[u8]) -> Vec<(u32, &[u8])> {
    let mut found = Vec::new();
    while let Some((head, rest)) = stream.split_first_chunk::<8>() {
        let [command, length] =
            [&head[..4], &head[4..]].map(|bytes| u32::from_be_bytes(bytes.try_into().unwrap()));
        let (body, next) = rest.split_at(length as usize);
        found.push((command, body));
        stream = next;
    }
    found
}

#[test]
fn only_the_release_in_the_first_message_of_an_old_chunkserver_changes() {
    for [chunkserver, master] in [
        recorded!("copies", "moosefs-3.0", "moosefs-4.0"),
        recorded!("replication", "moosefs-3.0", "moosefs-4.0"),
        recorded!("restart", "moosefs-3.0", "moosefs-4.0"),
    ] {
        let mut link = link("moosefs-3.0", "moosefs-4.0");
        link.send(Side::Dialer, chunkserver).unwrap();
        link.send(Side::Listener, master).unwrap();
        let mut expected = chunkserver.to_vec();
        expected[VERSION].copy_from_slice(&[0, 4, 26, 0]);
        assert!(link.received == [master.to_vec(), expected], "more than the release differs");
        assert!(link.losses().is_empty());
    }
}

#[test]
fn an_old_master_and_a_new_chunkserver_exchange_the_same_messages_as_without_segue() {
    let [chunkserver, master] = recorded!("newer-chunkserver", "moosefs-4.0", "moosefs-3.0");
    let mut link = link("moosefs-4.0", "moosefs-3.0");
    link.send(Side::Dialer, chunkserver).unwrap();
    link.send(Side::Listener, master).unwrap();
    let mut expected = chunkserver.to_vec();
    expected[VERSION].copy_from_slice(&[0, 3, 0, 117 * 2]);
    assert!(link.received == [master.to_vec(), expected], "more than the release differs");
    assert!(link.losses().is_empty());
}

#[test]
fn an_old_chunkserver_is_told_to_copy_parts_from_nowhere() {
    let [chunkserver, master] = recorded!("erasure-coding", "moosefs-3.0", "moosefs-4.0");
    let mut link = link("moosefs-3.0", "moosefs-4.0");
    link.send(Side::Dialer, chunkserver).unwrap();
    link.send(Side::Listener, master).unwrap();
    let sent = messages(master).into_iter().find(|(command, _)| *command == REPLICATE_SPLIT).unwrap().1;
    let received = messages(&link.received[0]);
    assert!(received.iter().all(|(command, _)| *command != REPLICATE_SPLIT));
    let (_, order) = received.iter().find(|(command, _)| *command == REPLICATE).unwrap();
    let (chunk, source) = order.split_at(12);
    assert_eq!(
        (chunk, source),
        (&sent[..12], &[0; 6][..]),
        "chunk and version stay, and the source is nowhere"
    );
    assert_eq!(link.losses(), ["erasure-coding"]);
}

/// The master uses the same command to replicate whole chunks and erasure-coded parts. The first byte of the chunk ID distinguishes
/// them.
#[test]
fn whole_chunks_are_copied_and_parts_are_declined() {
    let [chunkserver, _] = recorded!("copies", "moosefs-3.0", "moosefs-4.0");
    let mut link = link("moosefs-3.0", "moosefs-4.0");
    link.send(Side::Dialer, chunkserver).unwrap();
    let order = |part: u8, source: [u8; 6]| {
        message(REPLICATE, &[&[part, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 1][..], &source].concat())
    };
    let source = [10, 0, 0, 7, 0x24, 0xce];
    link.send(Side::Listener, &order(0, source)).unwrap();
    assert!(link.losses().is_empty());
    link.send(Side::Listener, &order(0x12, source)).unwrap();
    assert_eq!(link.received[0], [order(0, source), order(0x12, [0; 6])].concat());
    assert_eq!(link.losses(), ["erasure-coding"]);
}

#[test]
fn other_forms_of_a_registration_and_unknown_commands_pass() {
    let mut link = link("moosefs-3.0", "moosefs-4.0");
    let chunks = message(REGISTER, b"\x3d\0\0\0\0\0\x03\0\xea\0\0\0\x01");
    let unknown = message(4711, b"anything");
    let all = [chunks, unknown].concat();
    link.send(Side::Dialer, &all).unwrap();
    link.send(Side::Listener, &all[13 + 8..]).unwrap();
    assert_eq!(link.received, [all[13 + 8..].to_vec(), all]);
}
