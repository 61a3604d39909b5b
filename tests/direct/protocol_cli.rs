//! Tests the output streams and exit status of `segue protocol`.

use std::{
    fs,
    path::Path,
    process::{Command, Output},
};

use etherparse::PacketBuilder;
use serde_json::{Value, json};

const BLOCKD: &str = include_str!("../../translators/described/blockd.ksy");
/// The bytes sent by each end of a link: a hello, then a write or its reply, then further messages.
const SENT: [&[u8]; 2] = [
    include_bytes!("../../translators/described/tests/captures/blockd/write-new.dialer.blockd-2.0"),
    include_bytes!("../../translators/described/tests/captures/blockd/write-new.listener.blockd-2.0"),
];
/// Combined length of the first two messages from each end.
const FIRST_BYTES: [usize; 2] = [74, 45];
const DIALER: ([u8; 4], u16) = ([10, 0, 0, 1], 40_000);
const LISTENER: ([u8; 4], u16) = ([10, 0, 0, 2], 7000);
/// Maximum packet size declared in the capture headers.
const PACKET_BYTES_MAX: u32 = 65_535;
/// The pcap link type for raw IP packets.
const RAW_IP: u32 = 101;
/// Version 2.4 of the pcap format.
const PCAP_VERSION: u32 = 0x0004_0002;

fn protocol(folder: &Path, arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_segue"));
    command.arg("protocol").args(arguments).current_dir(folder).output().unwrap()
}

#[track_caller]
fn printed(folder: &Path, arguments: &[&str]) -> String {
    let output = protocol(folder, arguments);
    assert_eq!(output.status.code(), Some(0), "{}", output.stderr.escape_ascii());
    String::from_utf8(output.stdout).unwrap()
}

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Returns one packet per end, containing that end's first two messages.
fn packets() -> [Vec<u8>; 2] {
    [(DIALER, LISTENER, 0), (LISTENER, DIALER, 1)].map(|(from, to, end)| {
        let mut packet = Vec::new();
        PacketBuilder::ipv4(from.0, to.0, 64)
            .tcp(from.1, to.1, 1, 1000)
            .ack(1)
            .write(&mut packet, &SENT[end][..FIRST_BYTES[end]])
            .unwrap();
        packet
    })
}

/// Encodes numbers in little-endian byte order.
fn words(numbers: &[u32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

fn pcap() -> Vec<u8> {
    let mut capture = words(&[0xa1b2_c3d4, PCAP_VERSION, 0, 0, PACKET_BYTES_MAX, RAW_IP]);
    for packet in packets() {
        let length = u32::try_from(packet.len()).unwrap();
        capture.extend(words(&[0, 0, length, length]));
        capture.extend(packet);
    }
    capture
}

fn pcapng() -> Vec<u8> {
    let block = |kind: u32, mut body: Vec<u8>| {
        body.resize(body.len().next_multiple_of(4), 0);
        let length = words(&[u32::try_from(body.len() + 12).unwrap()]);
        [words(&[kind]), length.clone(), body, length].concat()
    };
    let section = block(0x0a0d_0d0a, words(&[0x1a2b_3c4d, 1, u32::MAX, u32::MAX]));
    let interface = block(1, words(&[RAW_IP, 0]));
    let [first, second] = packets().map(|packet| {
        let length = u32::try_from(packet.len()).unwrap();
        block(6, [words(&[0, 0, 0, length, length]), packet].concat())
    });
    [section, interface, first, second].concat()
}

#[test]
fn check_lists_the_releases_or_the_mistakes() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("right.ksy"), BLOCKD).unwrap();
    fs::write(folder.path().join("wrong.ksy"), BLOCKD.replacen("type: u2", "type: u3", 1)).unwrap();
    let right = printed(folder.path(), &["check", "right.ksy"]);
    assert_eq!(right, "right.ksy: no mistakes; releases: blockd-1.0, blockd-2.0\n");
    let right: Value =
        serde_json::from_str(&printed(folder.path(), &["check", "right.ksy", "--json"])).unwrap();
    assert_eq!(right, json!({ "mistakes": [], "releases": ["blockd-1.0", "blockd-2.0"] }));

    let line = BLOCKD.lines().position(|line| line.ends_with("type: u2")).unwrap() + 1;
    let wrong = protocol(folder.path(), &["check", "wrong.ksy"]);
    assert_eq!((wrong.status.code(), &wrong.stdout[..]), (Some(2), &b""[..]));
    let shown = String::from_utf8(wrong.stderr).unwrap();
    assert!(shown.starts_with(&format!("wrong.ksy:{line}:11: there is no type `u3`")), "{shown}");
    let wrong = protocol(folder.path(), &["check", "wrong.ksy", "--json"]);
    assert_eq!(wrong.status.code(), Some(2));
    assert_eq!(wrong.stderr, b"wrong.ksy: see the mistakes\n");
    let mistakes: Value = serde_json::from_slice(&wrong.stdout).unwrap();
    let mistake = &mistakes["mistakes"][0];
    assert_eq!((&mistake["line"], &mistake["column"]), (&line.into(), &11.into()));
    assert!(mistake["mend"].as_str().unwrap().starts_with("did you mean `u1`"), "{mistake}");
}

#[test]
fn diff_fails_if_a_released_message_has_changed() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("same.ksy"), BLOCKD).unwrap();
    let other = BLOCKD.replacen("-segue-default: 5", "-segue-default: 6", 1);
    fs::write(folder.path().join("other.ksy"), other).unwrap();
    let same = printed(folder.path(), &["diff", "blockd", "same.ksy"]);
    assert_eq!(same, "same.ksy can take the place of blockd\n");
    let changed = protocol(folder.path(), &["diff", "blockd", "other.ksy"]);
    assert_eq!(changed.status.code(), Some(1));
    assert!(changed.stdout.starts_with(b"`write` from blockd-1.0 to blockd-2.0: "), "{changed:?}");
}

#[test]
fn captures_of_both_formats_are_decoded() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("link.pcap"), pcap()).unwrap();
    fs::write(folder.path().join("link.pcapng"), pcapng()).unwrap();
    let [text, also] =
        ["link.pcap", "link.pcapng"].map(|file| printed(folder.path(), &["decode", "blockd", file]));
    assert_eq!(text, also);
    assert!(
        text.starts_with("10.0.0.1:40000 -> 10.0.0.2:7000\ndialer        0 blockd-2.0 hello {"),
        "{text}"
    );

    let messages = json_lines(&printed(folder.path(), &["decode", "blockd", "link.pcap", "--json"]));
    let text = |message: &Value, key: &str| message[key].as_str().unwrap().to_owned();
    let kinds: Vec<_> =
        messages.iter().map(|message| text(message, "from") + " " + &text(message, "message")).collect();
    assert_eq!(kinds, ["dialer hello", "dialer write", "listener hello", "listener answer"]);
    // Only the question tells how the answer is to be read.
    assert_eq!(messages[3]["value"]["body"]["result"], json!({ "written_at": 1_700_000_000 }));
}

/// ZooKeeper messages don't identify the sender's release.
#[test]
fn a_release_is_named_as_in_a_config() {
    let folder = tempfile::tempdir().unwrap();
    let capture = "old-leader.listener.zookeeper-3.4";
    let captures =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("translators/described/tests/captures/zookeeper");
    fs::copy(captures.join(capture), folder.path().join(capture)).unwrap();
    let decode = ["decode", "zookeeper", capture, "--sender", "listener"];
    let read_as = |release: &[&str]| {
        let lines = printed(folder.path(), &[&decode[..], &["--json"], release].concat());
        json_lines(&lines)[0]["release"].clone()
    };
    assert_eq!(read_as(&["--release", "zookeeper-3.4"]), "zookeeper-3.4");
    assert_eq!(read_as(&["--release", "zookeeper-3.9"]), "zookeeper-3.5");
    assert_eq!(read_as(&[]), "zookeeper-3.5", "the newest one");

    let show = ["show", "zookeeper", "--to", "zookeeper-3.4", "--from"];
    let text = printed(folder.path(), &[&show[..], &["zookeeper-3.9"]].concat());
    assert!(text.starts_with("from zookeeper-3.9 (taken for zookeeper-3.5) to zookeeper-3.4\n"), "{text}");
    let json = printed(folder.path(), &[&show[..], &["zookeeper-3.9", "--json"]].concat());
    let json: Value = serde_json::from_str(&json).unwrap();
    assert_eq!((&json["from"], &json["from_taken_for"]), (&"zookeeper-3.9".into(), &"zookeeper-3.5".into()));
    assert_eq!(json["to_taken_for"], Value::Null);
    let unknown = protocol(folder.path(), &[&show[..], &["moosefs-3.0"]].concat());
    assert_eq!(unknown.status.code(), Some(2), "{unknown:?}");
}

#[test]
fn a_secret_is_not_shown() {
    let folder = tempfile::tempdir().unwrap();
    // A chunkserver of MooseFS registers with the answer to the master's challenge.
    let body = [&[60][..], b"0123456789abcdef", &0x0004_3b04_u32.to_be_bytes(), &[0; 50]].concat();
    let length = u32::try_from(body.len()).unwrap();
    let register = [&100_u32.to_be_bytes()[..], &length.to_be_bytes(), &body].concat();
    fs::write(folder.path().join("sent"), register).unwrap();
    let text = printed(folder.path(), &["decode", "moosefs", "sent"]);
    assert!(text.contains("{form: begin, digest: <secret>, version: "), "{text}");
    let json = json_lines(&printed(folder.path(), &["decode", "moosefs", "sent", "--json"]));
    assert_eq!(json[0]["value"]["body"]["digest"], Value::Null);
}

#[test]
fn a_capture_that_begins_inside_a_message_yields_only_messages_that_were_sent() {
    let folder = tempfile::tempdir().unwrap();
    let described = "meta: {id: t, endian: be}\nparams: [{id: release, type: u4}]\nenums: {releases: {1: {id: v1, -segue-name: t-1.0}}}\n\
                     seq: [{id: kind, type: u2}, {id: len, type: u4}, {id: body, size: len}]";
    fs::write(folder.path().join("t.ksy"), described).unwrap();
    let stream: Vec<u8> =
        (1..=60).flat_map(|kind| [&[0, kind, 0, 0, 0, 94][..], &[0; 94]].concat()).collect();
    for (first, size) in [(0, 100), (6, 94), (40, 60), (99, 1), (130, 270), (250, 350)] {
        let mut capture = words(&[0xa1b2_c3d4, 0x0004_0002, 0, 0, 65535, 101]);
        for (at, segment) in stream[first..].chunks(size).enumerate() {
            let (sequence, mut packet) = (u32::try_from(at * size).unwrap(), Vec::new());
            let tcp = PacketBuilder::ipv4([10, 0, 0, 1], [10, 0, 0, 2], 64).tcp(40_000, 7000, sequence, 1000);
            tcp.ack(0).write(&mut packet, segment).unwrap();
            let length = u32::try_from(packet.len()).unwrap();
            capture.extend([words(&[0, 0, length, length]), packet].concat());
        }
        fs::write(folder.path().join("late.pcap"), capture).unwrap();
        let lines = json_lines(&printed(folder.path(), &["decode", "t.ksy", "late.pcap", "--json"]));
        let (notes, messages) = lines.split_at(usize::from(first > 0));
        assert!(notes.iter().all(|note| note["error"].as_str().unwrap().contains("begins in the middle")));
        let kinds: Vec<u64> = messages.iter().map(|line| line["value"]["kind"].as_u64().unwrap()).collect();
        assert_eq!(kinds, Vec::from_iter(kinds[0].max(1)..=60), "{first}, {size}");
    }
}
