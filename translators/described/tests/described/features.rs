//! Tests the documented behavior of each key in docs/described.md.

use segue_core::{FaultKind, Limits, LossPolicy, Refusal, Side};
use segue_described::{Decoder, Described, Difference, diff, show};

use crate::{blockd::blockd, link::Link};

/// Builds a description whose messages consist of a kind, a length and a body, from the given YAML fragments.
fn read(top: &str, cases: &str, types: &str, kinds: &str) -> Described {
    let text = format!(
        "meta: {{id: store, endian: be, encoding: UTF-8}}
params:
  - id: release
    type: u4
  - id: from_dialer
    type: bool
  - id: request
    type: u4
{top}
seq:
  - id: kind
    type: u1
    enum: kinds
  - id: len_body
    type: u4
  - id: body
    size: len_body
    type:
      switch-on: kind
      cases:
{cases}
types:
{types}
enums:
  releases:
    3: {{id: v3, -segue-name: store-3.0}}
    4: {{id: v4, -segue-name: store-4.0}}
  kinds:
    1: write
    2: answer
    3: snapshot
{kinds}"
    );
    Described::read("store.ksy", &text).unwrap_or_else(|mistakes| {
        panic!("{}", mistakes.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))
    })
}

fn message(kind: u8, body: &[u8]) -> Vec<u8> {
    [&[kind][..], &u32::try_from(body.len()).unwrap().to_be_bytes(), body].concat()
}

fn up(protocol: &Described) -> Link {
    Link::new(protocol, [Some("store-3.0"), Some("store-4.0")], LossPolicy::Degrade, Limits::default())
}

fn down(protocol: &Described) -> Link {
    Link::new(protocol, [Some("store-4.0"), Some("store-3.0")], LossPolicy::Degrade, Limits::default())
}

const WRITE: &str = "        kinds::write: write";
const PRIORITY: &str = "  write:
    seq:
      - id: priority
        type: u1
        if: _root.release >= 4
        -segue-default: 5
        -segue-omit: true
      - id: data
        size-eos: true";

#[test]
fn only_one_form_of_a_message_announces_the_release() {
    let register = "  write:
    seq:
      - id: form
        type: u1
      - id: version
        type: u4
        if: form == 60
        -segue-release:
          store-3.0: {min: 0x00030000, max: 0x0003ffff, write: 0x000300e6}
          store-4.0: {min: 0x00040000, max: 0x0004ffff, write: 0x00043b04}
      - id: rest
        size-eos: true";
    let protocol = read("", WRITE, register, "");
    // The sender's release comes from the wire.
    let mut link = Link::new(&protocol, [None, Some("store-4.0")], LossPolicy::Refuse, Limits::default());
    link.send(Side::Dialer, &message(1, &[60, 0, 3, 0, 0xe6, 10, 0, 0, 1])).unwrap();
    link.send(Side::Dialer, &message(1, &[61, 0, 3, 0, 0xe6])).unwrap();
    let expected = [message(1, &[60, 0, 4, 0x3b, 4, 10, 0, 0, 1]), message(1, &[61, 0, 3, 0, 0xe6])];
    assert_eq!(link.received[1], expected.concat());
}

#[test]
fn bytes_without_frames_pass_up_to_their_mark() {
    let top = "-segue-unframed:\n  after: kind == kinds::snapshot\n  until: [0, 3, \"end\"]";
    let mut link = down(&read(top, WRITE, PRIORITY, ""));
    let stream = |write: &[u8]| {
        [message(3, b"s"), b"any bytes, and \0\x03en, then \0\x03end".to_vec(), write.to_vec()].concat()
    };
    for piece in stream(&message(1, b"\x05data")).chunks(3) {
        link.send(Side::Dialer, piece).unwrap();
    }
    assert_eq!(link.received[1], stream(&message(1, b"data")));
}

#[test]
fn values_without_frames_are_translated() {
    let top = "-segue-unframed:
  after: kind == kinds::snapshot
  first: head
  each: node
  until: [0, \"end\"]";
    let types = "  head:
    seq:
      - id: version
        type: u1
        if: _root.release >= 4
        -segue-default: 9
        -segue-omit: true
  node:
    seq:
      - id: len_name
        type: u1
      - id: name
        type: str
        size: len_name
      - id: owner
        type: u8
        -segue-values: [{min: 0xff00000000000000, max: 0xff000000000000ff, -segue-since: v4, write: 0, -segue-omit: lifetime}]";
    let types = format!("{PRIORITY}\n{types}");
    // The old form of the head has no bytes, which can't stand alone.
    let types =
        types.replace("  head:\n    seq:\n", "  head:\n    seq:\n      - id: magic\n        contents: [7]\n");
    let mut link = down(&read(top, WRITE, &types, ""));
    let stream = |head: &[u8], owner: u64| {
        let node = |name: &[u8], owner: u64| [name, &owner.to_be_bytes()].concat();
        [
            message(3, b""),
            head.to_vec(),
            node(b"\x04\0end", 1),
            node(b"\x01x", owner),
            b"\0end".to_vec(),
            message(2, b""),
        ]
        .concat()
    };
    for piece in stream(b"\x07\x09", 0xff00_0000_0000_0001).chunks(2) {
        link.send(Side::Dialer, piece).unwrap();
    }
    assert_eq!(link.received[1].escape_ascii().to_string(), stream(b"\x07", 0).escape_ascii().to_string());
    assert_eq!(link.losses(), ["lifetime"]);
}

#[test]
fn answers_come_in_the_order_of_their_questions() {
    let top = "-segue-answers: {type: kind}";
    let types = "  result:
    seq:
      - id: result
        type:
          switch-on: _root.request
          cases: {1: write_result}
  write_result:
    seq:
      - id: time
        type: u1
        if: _root.release >= 4
        -segue-default: 0
        -segue-omit: true";
    let mut link = up(&read(top, "        kinds::answer: result", types, ""));
    for kind in [3, 1, 3] {
        link.send(Side::Dialer, &message(kind, b"")).unwrap();
    }
    for body in [b"a", b"b", b"c"] {
        link.send(Side::Listener, &message(2, body)).unwrap();
    }
    assert_eq!(link.received[0], [message(2, b"a"), message(2, b""), message(2, b"c")].concat());
}

#[test]
fn an_answer_without_a_question_is_refused_if_its_form_depends_on_it() {
    let types = "  result:
    seq:
      - id: result
        type:
          switch-on: _root.request
          cases: {1: write_result}
  write_result:
    seq:
      - id: time
        type:
          switch-on: _root.release >= 4
          cases: {true: u4, false: u2}";
    let protocol = read("-segue-answers: {type: kind}", "        kinds::answer: result", types, "");
    let mut link = up(&protocol);
    link.send(Side::Dialer, &message(1, b"")).unwrap();
    // Whatever the listener sends takes the place of the answer, because nothing says which messages are answers.
    link.send(Side::Listener, &message(3, b"push")).unwrap();
    let fault = link.send(Side::Listener, &message(2, &[0, 0, 0, 9])).unwrap_err().to_string();
    assert!(
        fault.contains("`result` of `result`, because the message answers no question that is open"),
        "{fault}"
    );
    assert!(fault.contains("let `-segue-answers` say which messages are answers"), "{fault}");
    assert_eq!(link.received[0], message(3, b"push"));
}

/// Each refusal must include a hint that explains what to add to the protocol description.
#[test]
fn the_mend_of_a_refusal_helps() {
    let types = "  write:
    seq:
      - id: offset
        type:
          switch-on: _root.release >= 4
          cases: {true: u4, false: u2}
      - id: status
        type: u1
        enum: statuses
      - id: priority
        type: u1
        if: _root.release >= 4
        -segue-default: 5";
    let kinds = "  statuses:\n    0: good\n    1: {id: busy, -segue-since: v4, -segue-as: good}";
    let protocol = read("", WRITE, types, kinds);
    let cases = [
        (
            [0, 0, 0, 1, 7, 5],
            "the value 7 of `status` of `write`, which its enum lacks: add the value to the enum, or `-segue-unknown: pass`",
        ),
        (
            [0, 1, 0, 0, 0, 5],
            "the value 65536 of `offset` of `write`, which is narrower there: if another value may take its place, add that as `-segue-default`, and `-segue-loss`",
        ),
        (
            [0, 0, 0, 1, 0, 6],
            "`priority` of `write`: if it may be omitted, add `-segue-loss` or `-segue-omit` there",
        ),
    ];
    for (body, expected) in cases {
        let fault = down(&protocol).send(Side::Dialer, &message(1, &body)).unwrap_err().to_string();
        assert!(fault.contains(&format!("store-3.0 can't be told {expected}")), "{fault}");
    }
}

#[test]
fn an_element_that_the_receiver_lacks_leaves_its_list() {
    let types = "  write:
    seq:
      - id: num_options
        type: u1
      - id: options
        type: option
        repeat: expr
        repeat-expr: num_options
      - id: rest
        size-eos: true
  option:
    seq:
      - id: kind
        type: u1
        enum: options
      - id: len_value
        type: u1
      - id: value
        size: len_value";
    let kinds = "  options:\n    1: color\n    2: {id: weight, -segue-since: v4, -segue-loss: weight}";
    let mut link = down(&read("", WRITE, types, kinds));
    link.send(Side::Dialer, &message(1, b"\x03\x01\x01a\x02\x02bb\x01\x00rest")).unwrap();
    assert_eq!(link.received[1], message(1, b"\x02\x01\x01a\x01\x00rest"));
    assert_eq!(link.losses(), ["weight"]);
}

#[test]
fn a_frame_of_any_size_passes_if_its_head_decides() {
    let protocol = read("", WRITE, PRIORITY, "");
    let limits = Limits { held_bytes_max: 8 << 10, ..Limits::default() };
    let mut link = Link::new(&protocol, [Some("store-3.0"), Some("store-4.0")], LossPolicy::Refuse, limits);
    let large = message(2, &vec![7; 1 << 20]);
    link.send(Side::Dialer, &large[..5000]).unwrap();
    assert_eq!(link.received[1].len(), 5000, "nothing is held");
    link.send(Side::Dialer, &large[5000..]).unwrap();
    assert_eq!(link.received[1], large);
    let fault = link.send(Side::Dialer, &message(1, &vec![7; 1 << 20])).unwrap_err();
    assert!(matches!(fault.kind, FaultKind::TooLarge { limit: "held_bytes_max", .. }), "{fault}");
    assert_eq!(link.received[1].len(), large.len());
}

#[test]
fn one_end_alone_sends_a_message() {
    let protocol = read("", WRITE, PRIORITY, "    4: {id: order, -segue-from: listener}");
    let mut link = up(&protocol);
    link.send(Side::Listener, &message(4, b"")).unwrap();
    let fault = link.send(Side::Dialer, &message(4, b"")).unwrap_err();
    assert!(matches!(fault.kind, FaultKind::Refused(Refusal::Undescribed { .. })), "{fault}");
}

#[test]
fn a_new_description_may_add_and_not_change() {
    let old = read("", WRITE, PRIORITY, "");
    let same = read("", WRITE, PRIORITY, "    9: {id: newer, -segue-since: v4, -segue-omit: newer}");
    assert_eq!(diff(&old, &same), []);
    let changes = [
        (
            PRIORITY.replace("type: u1", "type: u2"),
            "`body.priority` (u1) in body of 1 has become `body.priority` (u2be)",
        ),
        (
            PRIORITY.replace("default: 5", "default: 6"),
            "adds `priority` of `write` = 5 before, adds `priority` of `write` = 6 now",
        ),
    ];
    for (types, expected) in changes {
        let found: Vec<String> =
            diff(&old, &read("", WRITE, &types, "")).iter().map(ToString::to_string).collect();
        assert!(found.iter().any(|difference| difference.contains(expected)), "{found:#?}");
    }
    assert!(matches!(diff(&blockd(), &old)[0], Difference::Missing(_)));
}

#[test]
fn a_change_of_the_answers_is_a_difference() {
    let described = |answers: &str| read(&format!("-segue-answers: {{{answers}}}"), WRITE, PRIORITY, "");
    let old = described("type: kind");
    assert_eq!(diff(&old, &described("type: kind, question: from_dialer, answer: not from_dialer")), []);
    let changed = diff(&old, &described("type: kind, answer: 'kind == kinds::answer'"));
    assert_eq!(
        changed[0].to_string(),
        "the form of store-3.0 differs: `answer` (no message of the dialer) in `-segue-answers` has become \
         `answer` (messages with (kind == 2))"
    );
    assert!(!diff(&old, &read("", WRITE, PRIORITY, "")).is_empty());
}

#[test]
fn each_message_of_a_pair_is_shown() {
    let [new, old] = ["blockd-2.0", "blockd-1.0"].map(|release| release.parse().unwrap());
    let shown = show(&blockd(), &new, &old).unwrap();
    let text = |name| {
        let message = shown.iter().find(|message| message.name == name).unwrap();
        message.changes.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(text("flush"), ["sends `kinds::flush_v1` in place of `kinds::flush`"]);
    assert_eq!(text("snapshot"), ["omits `kinds::snapshot` (loss `snapshot`, if allowed)"]);
    assert_eq!(
        text("write"),
        [
            "writes `offset` of `write` as u4be in place of u8be",
            "omits `priority` of `write` (loss `priority`, if allowed)",
            "omits `origin` of `block`",
        ]
    );
    assert_eq!(text("hello").len(), 1);
}

/// A description whose messages start with two magic bytes and end with a checksum. Its hello message announces the release.
const MAGIC: &str = "
meta: {id: store, endian: be}
params:
  - id: release
    type: u4
seq:
  - id: magic
    contents: [0x54, 0x4d]
  - id: kind
    type: u1
    enum: kinds
  - id: len_body
    type: u1
  - id: body
    size: len_body
    type:
      switch-on: kind
      cases:
        kinds::hello: hello
        kinds::write: write
  - id: crc
    type: u4
    -segue-checksum: {algorithm: crc-32, over: [kind, len_body, body]}
types:
  hello:
    seq:
      - id: version
        type: u1
        -segue-release: {store-3.0: 3, store-4.0: 4}
  write:
    seq:
      - id: mark
        contents: w
      - id: priority
        type: u1
        if: _root.release >= 4
        -segue-default: 5
        -segue-omit: true
enums:
  releases:
    3: {id: v3, -segue-name: store-3.0}
    4: {id: v4, -segue-name: store-4.0}
  kinds:
    1: hello
    2: write
    3: done
";

/// Encodes a message of the [`MAGIC`] protocol, including its checksum.
fn checked(kind: u8, body: &[u8]) -> Vec<u8> {
    let content = [&[kind, u8::try_from(body.len()).unwrap()], body].concat();
    let checksum = u32::try_from(crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, &content)).unwrap();
    [b"TM", &content[..], &checksum.to_be_bytes()].concat()
}

#[test]
fn other_contents_than_described_end_the_link() {
    let with_checksum = checked(2, b"w\x05");
    let (message, checksum) = MAGIC.split_at(MAGIC.find("  - id: crc").unwrap());
    let plain = format!("{message}{}", &checksum[checksum.find("types:").unwrap()..]);
    let without_checksum = with_checksum[..with_checksum.len() - 4].to_vec();
    for (text, sound) in [(MAGIC, with_checksum), (&plain, without_checksum)] {
        let protocol = Described::read("store.ksy", text).unwrap();
        down(&protocol).send(Side::Dialer, &sound).unwrap();
        for (at, kind) in [(0, 2), (1, 3), (4, 2)] {
            let mut wrong = sound.clone();
            (wrong[at], wrong[2]) = (b'!', kind);
            let mut link = down(&protocol);
            let fault = link.send(Side::Dialer, &wrong).unwrap_err();
            assert!(matches!(fault.kind, FaultKind::Malformed { .. }), "{fault}");
            assert!(fault.to_string().contains("`contents` demands"), "{fault}");
            assert_eq!(link.received[1], b"");
            let error = Decoder::new(&protocol, [None; 2]).feed(Side::Dialer, &wrong).unwrap_err();
            assert!(error.contains("`contents` demands"), "{error}");
        }
    }
}

/// Most messages take a fast path unless the link is tapped. The fast path must refuse the same messages, however the input is
/// split.
#[test]
fn contents_are_checked_inside_of_messages_too() {
    let types = "  write:
    seq:
      - id: seal
        contents: seal of v4
        if: _root.release >= 4
      - id: num_marks
        type: u1
      - id: marks
        type: mark
        repeat: expr
        repeat-expr: num_marks
  mark:
    seq:
      - id: sign
        contents: sign
      - id: weight
        type: u1
        if: _root.release >= 4
        -segue-default: 5
        -segue-omit: true
  answer:
    seq:
      - id: status
        type: u1
      - id: reserved
        contents: [0, 0]
  snapshot:
    seq:
      - id: num_names
        type: u1
      - id: names
        type: name
        repeat: expr
        repeat-expr: num_names
  name:
    seq:
      - id: len_name
        type: u1
      - id: name
        size: len_name
      - id: dot
        contents: .";
    let cases = format!(
        "{WRITE}\n        kinds::answer: answer\n        kinds::snapshot: snapshot\n        kinds::rename: name"
    );
    let protocol = read("", &cases, types, "    4: rename");
    let sound = [
        (message(1, b"seal of v4\x02sign\x05sign\x05"), message(1, b"\x02signsign")),
        (message(2, b"\x01\0\0rest"), message(2, b"\x01\0\0rest")),
        (message(3, b"\x01\x04name."), message(3, b"\x01\x04name.")),
        (message(4, b"\x04name."), message(4, b"\x04name.")),
    ];
    // The message, and the place of a byte in one of its constants.
    for (at, place) in [(0, 5), (0, 14), (0, 21), (1, 6), (1, 7), (2, 11), (3, 10)] {
        let (sent, expected) = &sound[at];
        let mut wrong = sent.clone();
        wrong[place] ^= 1;
        for (cut, is_tapped) in [(1, false), (7, false), (100, false), (100, true)] {
            let mut link = down(&protocol);
            link.is_tapped = is_tapped;
            let stream = [&sent[..], &wrong].concat();
            let fault = stream.chunks(cut).find_map(|piece| link.send(Side::Dialer, piece).err());
            let fault = fault.map(|fault| fault.to_string()).unwrap_or_default();
            assert!(fault.contains("`contents` demands"), "{at}, {place}, {cut}: {fault}");
            assert_eq!(link.received[1].escape_ascii().to_string(), expected.escape_ascii().to_string());
        }
    }
}

#[test]
fn a_wrong_checksum_is_reported_before_an_unknown_release() {
    let protocol = Described::read("store.ksy", MAGIC).unwrap();
    for version in [3, 4] {
        let mut hello = checked(1, &[version]);
        *hello.last_mut().unwrap() ^= 1;
        for listener in [None, Some("store-3.0"), Some("store-4.0")] {
            let mut link = Link::new(&protocol, [None, listener], LossPolicy::Refuse, Limits::default());
            let fault = link.send(Side::Dialer, &hello).err().map(|fault| fault.to_string());
            // Between servers of the same release, nobody looks at the message.
            let is_same = listener.is_some_and(|release| release == format!("store-{version}.0"));
            assert_eq!(fault.is_none(), is_same, "{fault:?}");
            assert!(fault.is_none_or(|fault| fault.contains("the checksum ")), "{version}, {listener:?}");
        }
    }
}

#[test]
fn a_decoded_message_has_remarks_on_its_checksum_and_its_rest() {
    let protocol = Described::read("store.ksy", MAGIC).unwrap();
    let mut decoder = Decoder::new(&protocol, [None; 2]);
    let sound = checked(2, b"w\x05");
    let mut wrong = checked(2, b"w\x05rest");
    let at = wrong.len() - 1;
    wrong[at] ^= 1;
    let found = decoder.feed(Side::Dialer, &[&sound[..], &wrong, &sound[..5]].concat()).unwrap();
    assert_eq!(found[0].remarks, []);
    let remarks: Vec<String> = found[1].remarks.iter().map(ToString::to_string).collect();
    assert_eq!(remarks[0], "`body`: behind the last field of its type: [72657374]");
    assert!(remarks[1].starts_with("`crc`: checksum wrong: sent 0x"), "{remarks:?}");
    assert_eq!((found.len(), decoder.rest(Side::Dialer), decoder.rest(Side::Listener)), (2, 5, 0));
    // A mistake does not hide the messages before it.
    let mut decoder = Decoder::new(&protocol, [None; 2]);
    assert_eq!(
        decoder.feed(Side::Dialer, &[&sound[..], b"garbage"].concat()).map(|found| found.len()),
        Ok(1)
    );
    assert!(decoder.feed(Side::Dialer, b"").is_err());
}

/// The example in docs/described.md must be a valid description.
#[test]
fn the_example_of_the_page_is_correct() {
    let page = include_str!("../../../../docs/described.md");
    let example = page.split("```yaml\n").nth(1).unwrap().split("```").next().unwrap();
    let protocol = Described::read("README.md", example).unwrap_or_else(|mistakes| panic!("{}", mistakes[0]));
    let mut link =
        Link::new(&protocol, [Some("blocks-1.0"), Some("blocks-2.0")], LossPolicy::Refuse, Limits::default());
    link.send(Side::Dialer, b"\0\x02\0\0\0\x05\0\0\0\x01x").unwrap();
    assert_eq!(link.received[1], b"\0\x02\0\0\0\x0a\0\0\0\0\0\0\0\x01\x05x");
}
