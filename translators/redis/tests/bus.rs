//! Tests cluster bus translation through the interface that the relay uses: bytes in, effects out.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use segue_core::{
    Answer, Effect, Effects, Fault, Flow, Hints, Limits, LossPolicy, Mode, Note, Protocol, Question, Refusal,
    Release, RoleMessage, SecondConnection, Session, Side,
};
use segue_redis::Redis;

const HEADER_BYTES: usize = 2256;

struct Bus {
    session: Box<dyn Session>,
    releases: [Option<Release>; 2],
    hidden: Option<String>,
    can_hand_over: bool,
    /// The offset at which a replica has fully caught up with its paused master.
    replica_offset: Option<u64>,
    input: [BytesMut; 2],
    sent: [Vec<u8>; 2],
    /// The pings that the session sent as ordered role announcements, each with the receiving side.
    roles: Vec<(Side, RoleMessage)>,
    asked: Vec<Question>,
    notes: Vec<Note>,
    spliced: bool,
    fault: Option<Fault>,
}

impl Bus {
    fn open(dialer: &str, listener: &str, mode: Mode) -> Self {
        let hints = Hints {
            near: Side::Listener,
            mode,
            on_loss: LossPolicy::Refuse,
            second_connection: SecondConnection::Strip,
            nonce: [7; 20],
        };
        let limits = Limits { held_bytes_max: 16_384, ..Limits::default() };
        Self {
            session: Redis.open_bus(hints, limits).unwrap(),
            releases: [dialer, listener].map(|name| name.parse().ok()),
            hidden: None,
            can_hand_over: true,
            replica_offset: None,
            input: Default::default(),
            sent: Default::default(),
            roles: Vec::new(),
            asked: Vec::new(),
            notes: Vec::new(),
            spliced: false,
            fault: None,
        }
    }

    fn feed(&mut self, from: Side, bytes: &[u8]) {
        let index = |side: Side| usize::from(side == Side::Listener);
        self.input[index(from)].extend_from_slice(bytes);
        let mut out = Effects::new();
        loop {
            let mut moved = false;
            for side in Side::BOTH {
                if self.fault.is_some() || self.spliced {
                    return;
                }
                let before = self.input[index(side)].len();
                let fed = self.session.feed(side, &mut self.input[index(side)], &mut out);
                moved |= self.input[index(side)].len() != before;
                self.notes.extend(out.drain_notes());
                for effect in out.drain().collect::<Vec<_>>() {
                    moved = true;
                    match effect {
                        Effect::Send(to, bytes) => self.sent[index(to)].extend_from_slice(&bytes),
                        Effect::SendRole(to, message) => {
                            self.sent[index(to)].extend_from_slice(&message.bytes);
                            self.roles.push((to, message));
                        }
                        Effect::Splice => self.spliced = true,
                        Effect::Ask(question) => {
                            let [dialer, listener] = self.releases.clone();
                            let answer = match question {
                                Question::CanHandOver => Answer::CanHandOver(self.can_hand_over),
                                Question::ReplicaOffset { master, .. } => {
                                    Answer::ReplicaOffset { master, offset: self.replica_offset }
                                }
                                _ => Answer::Stores {
                                    dialer,
                                    listener,
                                    capabilities: Default::default(),
                                    hidden: self.hidden.clone(),
                                },
                            };
                            self.asked.push(question);
                            self.session.answer(answer, &mut Effects::new()).unwrap();
                        }
                        other => panic!("{other:?}"),
                    }
                }
                match fed {
                    Ok(Flow::More | Flow::Hold) => {}
                    Err(fault) => self.fault = Some(fault),
                }
            }
            if !moved {
                return;
            }
        }
    }
}

/// Builds a cluster bus message with either gossip entries and extensions or, for other message kinds, a body.
fn message(kind: u16, gossip: u16, extensions: &[(u16, &[u8])], body: &[u8]) -> Vec<u8> {
    let mut message = vec![0; HEADER_BYTES + usize::from(gossip) * 104];
    for (kind, value) in extensions {
        let padded = value.len().next_multiple_of(8);
        message.extend(u32::try_from(8 + padded).unwrap().to_be_bytes());
        message.extend(kind.to_be_bytes());
        message.extend([0; 2]);
        message.extend(*value);
        message.resize(message.len() + padded - value.len(), 0);
    }
    message.extend(body);
    let length = u32::try_from(message.len()).unwrap();
    let fields: [(usize, &[u8]); 7] = [
        (0, b"RCmb"),
        (4, &length.to_be_bytes()),
        (8, &1_u16.to_be_bytes()),
        (10, &6379_u16.to_be_bytes()),
        (12, &kind.to_be_bytes()),
        (14, &gossip.to_be_bytes()),
        (2214, &u16::try_from(extensions.len()).unwrap().to_be_bytes()),
    ];
    for (at, bytes) in fields {
        message[at..at + bytes.len()].copy_from_slice(bytes);
    }
    message
}

const SECRET: &[u8] = &[b'5'; 40];
const SHARD: &[u8] = &[b'a'; 40];
const HOST: &[u8] = b"host\0";

/// Returns a sample exchange. Each entry holds the sending side, the message, and the bytes that the other side should receive.
fn conversation() -> Vec<(Side, Vec<u8>, Vec<u8>)> {
    let same = |side, message: Vec<u8>| (side, message.clone(), message);
    vec![
        (Side::Dialer, message(2, 0, &[(3, SHARD), (4, SECRET)], b""), message(2, 0, &[(3, SHARD)], b"")),
        (
            Side::Listener,
            message(1, 3, &[(4, b"10.0.0.1\0"), (0, HOST), (7, b"zone")], b""),
            message(1, 3, &[(0, HOST)], b""),
        ),
        same(Side::Listener, message(4, 0, &[], &[b'p'; 20_000])),
        same(Side::Dialer, message(0, 2, &[(0, HOST)], b"")),
        same(Side::Listener, {
            let mut light = b"RCmb\0\0\0\x14\0\x01\0\0\x80\x04\0\0body".to_vec();
            light.truncate(20);
            light
        }),
        (Side::Dialer, message(0, 1, &[(4, SECRET)], b""), message(0, 1, &[], b"")),
    ]
}

fn expected(from: Side) -> Vec<u8> {
    conversation()
        .into_iter()
        .filter(|(side, ..)| *side == from)
        .flat_map(|(_, _, received)| received)
        .collect()
}

fn assert_received(bus: &Bus) {
    assert_eq!(bus.fault, None);
    assert!(bus.sent[1] == expected(Side::Dialer) && bus.sent[0] == expected(Side::Listener));
    let edited = bus.notes.iter().filter(|note| **note == Note::Translated("bus-extension")).count();
    assert_eq!(edited, 3);
    assert_eq!(bus.asked, [Question::Bus { listening_port: Some(6379), address: None }]);
}

#[test]
fn extensions_of_one_family_are_left_out_between_families() {
    for (dialer, listener) in
        [("redis-8.0.6", "valkey-9.1"), ("valkey-8.1", "redis-7.0"), ("", "redis-8.0.6")]
    {
        let mut bus = Bus::open(dialer, listener, Mode::Auto);
        for (side, message, _) in conversation() {
            bus.feed(side, &message);
        }
        assert_received(&bus);
    }
}

#[test]
fn the_bus_passes_unchanged_within_a_release_and_with_the_translation_off() {
    let auto = |dialer, listener| Bus::open(dialer, listener, Mode::Auto);
    for mut bus in [
        auto("redis-8.0.6", "redis-8.0.6"),
        auto("valkey-9.1", "valkey-9.1"),
        Bus::open("redis-8.0.6", "valkey-9.1", Mode::Off),
    ] {
        bus.feed(Side::Dialer, &conversation()[0].1);
        assert!(bus.spliced && bus.fault.is_none() && bus.sent[1].is_empty());
    }
}

/// Releases before 7.0 drop any ping that has an extension.
#[test]
fn releases_before_7_0_get_no_extensions() {
    for older in ["redis-5.0", "redis-6.0", "redis-6.2.14"] {
        for newer in ["redis-7.2", "redis-8.0.6", "valkey-9.1", ""] {
            let with = message(0, 2, &[(0, HOST), (3, SHARD), (4, SECRET)], b"");
            let without = message(0, 2, &[], b"");
            let mut bus = Bus::open(newer, older, Mode::Auto);
            bus.feed(Side::Dialer, &with);
            bus.feed(Side::Listener, &without);
            assert!(bus.sent[1] == without && bus.sent[0] == without, "{newer} to {older}");
            let mut bus = Bus::open(older, newer, Mode::Auto);
            bus.feed(Side::Dialer, &without);
            bus.feed(Side::Listener, &with);
            assert!(bus.sent[1] == without && bus.sent[0] == without, "{older} to {newer}");
        }
    }
}

#[test]
fn a_handover_is_withheld_from_a_master_whose_offset_the_replica_can_not_compare() {
    let handover = message(8, 0, &[], b"");
    for can_hand_over in [false, true] {
        let mut bus = Bus::open("redis-6.0", "redis-8.0.6", Mode::Auto);
        bus.can_hand_over = can_hand_over;
        let ping = message(0, 1, &[], b"");
        bus.feed(Side::Dialer, &ping);
        // The listener's handovers belong to another link and pass.
        bus.feed(Side::Listener, &handover);
        bus.feed(Side::Dialer, &handover[..100]);
        bus.feed(Side::Dialer, &[&handover[100..], &ping].concat());
        assert!(!bus.spliced && bus.fault.is_none() && bus.sent[0] == handover);
        let passes: &[u8] = if can_hand_over { &handover } else { &[] };
        assert!(bus.sent[1] == [&ping[..], passes, &ping].concat());
        assert_eq!(bus.asked[1..], [Question::CanHandOver]);
        assert_eq!(bus.notes.contains(&Note::Refused(Refusal::ShiftedOffsets)), !can_hand_over);
        // The relay is asked again for each request, because the answer can change.
        bus.can_hand_over = true;
        bus.feed(Side::Dialer, &handover);
        assert!(bus.sent[1].ends_with(&handover));
    }
}

/// Marks a message as coming from a master that has paused its clients at `offset`.
fn paused(mut message: Vec<u8>, offset: u64) -> Vec<u8> {
    message[32..40].copy_from_slice(&offset.to_be_bytes());
    message[2253] |= 1;
    message
}

#[test]
fn a_replica_learns_its_own_offset_at_which_it_has_everything_from_a_paused_master() {
    let ping = message(0, 1, &[], b"");
    for master in Side::BOTH {
        let [to, from] = if master == Side::Dialer { [1, 0] } else { [0, 1] };
        for replica_offset in [Some(900), None] {
            let mut bus = Bus::open("redis-6.0", "redis-8.0.6", Mode::Auto);
            bus.feed(Side::Dialer, &ping);
            bus.replica_offset = replica_offset;
            bus.sent = Default::default();
            bus.feed(master, &paused(ping.clone(), 700));
            let mut expected = paused(ping.clone(), replica_offset.unwrap_or(700));
            expected[2253] = u8::from(replica_offset.is_some());
            assert!(bus.sent[to] == expected && bus.sent[from].is_empty());
            assert_eq!(bus.asked[1..], [Question::ReplicaOffset { master, offset: 700 }]);
        }
    }
}

#[test]
fn two_masters_can_pause_at_the_same_time() {
    let mut bus = Bus::open("redis-6.0", "redis-8.0.6", Mode::Auto);
    let ping = message(0, 1, &[], b"");
    bus.feed(Side::Dialer, &ping);
    bus.input[1].extend_from_slice(&paused(ping.clone(), 700));
    bus.feed(Side::Dialer, &paused(ping.clone(), 800));
    let expected = paused(ping.clone(), 0);
    let without_flag = |offset: u64| {
        let mut message = expected.clone();
        message[32..40].copy_from_slice(&offset.to_be_bytes());
        message[2253] = 0;
        message
    };
    assert!(bus.sent[0] == without_flag(700) && bus.sent[1] == [ping, without_flag(800)].concat());
    assert_eq!(bus.asked.len(), 3);
}

/// A replica reads the paused master's offset from any kind of message, and keeps the first one that it sees.
#[test]
fn only_pings_tell_that_a_master_has_paused() {
    let mut bus = Bus::open("redis-6.0", "redis-8.0.6", Mode::Auto);
    bus.feed(Side::Dialer, &message(0, 1, &[], b""));
    let publish = message(4, 0, &[], &[b'p'; 20_000]);
    let announced = paused(publish.clone(), 0);
    bus.feed(Side::Listener, &announced[..2000]);
    bus.feed(Side::Listener, &announced[2000..]);
    assert!(bus.sent[0] == publish && bus.asked.len() == 1);
}

#[test]
fn pings_without_a_shard_are_sent_in_order_to_releases_that_know_shards() {
    let receivers = |dialer, listener| {
        let mut bus = Bus::open(dialer, listener, Mode::Auto);
        for side in Side::BOTH {
            bus.feed(side, &[message(0, 0, &[], b""), message(5, 0, &[], b"")].concat());
        }
        bus.roles.iter().map(|(to, _)| *to).collect::<Vec<_>>()
    };
    assert_eq!(receivers("redis-6.0", "redis-8.0.6"), [Side::Listener]);
    assert_eq!(receivers("redis-7.2", "redis-7.0"), [Side::Dialer]);
    assert_eq!(receivers("unknown", "redict-7.3"), [Side::Listener]);
    assert_eq!(receivers("redis-7.2", "valkey-9.1"), []);
    assert_eq!(receivers("redis-6.0", "redis-7.0"), []);
}

#[test]
fn a_ping_tells_its_sender_role_and_epoch() {
    let mut of_master = message(0, 1, &[], b"");
    of_master[24..32].copy_from_slice(&10_u64.to_be_bytes());
    of_master[40..80].fill(b'b');
    let mut of_replica = of_master.clone();
    of_replica[2128..2168].fill(b'a');
    let mut bus = Bus::open("redis-6.0", "redis-8.0.6", Mode::Auto);
    bus.feed(Side::Dialer, &[of_master, of_replica].concat());
    let [(_, master), (_, replica)] = &bus.roles[..] else { panic!("{} pings", bus.roles.len()) };
    assert_eq!((master.is_master, replica.is_master, replica.epoch), (true, false, 10));
    assert_eq!(replica.bytes[replica.sender.clone()], [b'b'; 40]);
    assert!(replica.bytes[replica.role.clone()].ends_with(&[b'a'; 40]));
}

#[test]
fn a_hidden_dialers_address_is_added() {
    let mut bus = Bus::open("redis-7.0", "redis-8.0.6", Mode::Auto);
    bus.hidden = Some("10.0.0.7".to_owned());
    bus.feed(Side::Dialer, &message(2, 0, &[(4, SECRET)], b""));
    bus.feed(Side::Listener, &message(1, 0, &[], b""));
    let mut with_address = message(2, 0, &[(4, SECRET)], b"");
    with_address[2168..2176].copy_from_slice(b"10.0.0.7");
    assert!(bus.sent[1] == with_address && bus.sent[0] == message(1, 0, &[], b""));
    assert!(bus.notes.contains(&Note::Translated("bus-address")));
}

#[test]
fn an_encrypted_bus_passes_only_within_a_family() {
    let hello = b"\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03 and so on";
    for dialer in ["redis-8.0.6", "redis-6.0"] {
        let mut bus = Bus::open(dialer, "redis-8.0.6", Mode::Auto);
        bus.feed(Side::Dialer, hello);
        assert!(bus.spliced);
    }
    let mut bus = Bus::open("redis-8.0.6", "valkey-9.1", Mode::Auto);
    bus.feed(Side::Dialer, hello);
    assert!(bus.fault.unwrap().to_string().contains("tls-cluster"));
}

#[test]
fn a_ping_over_the_limit_is_refused_before_its_bytes_come() {
    let mut bus = Bus::open("redis-8.0.6", "valkey-9.1", Mode::Auto);
    bus.feed(Side::Dialer, &message(0, 200, &[], b"")[..HEADER_BYTES]);
    assert_eq!(
        bus.fault.unwrap().kind.to_string(),
        "a bus message is larger than held_bytes_max = 16384 bytes"
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn messages_are_the_same_in_any_pieces(sizes in prop::collection::vec(1usize..6000, 1..60)) {
        let mut sizes = sizes.into_iter().cycle();
        let mut bus = Bus::open("redis-8.0.6", "valkey-9.1", Mode::Auto);
        for (side, message, _) in conversation() {
            let mut message = Bytes::from(message);
            while !message.is_empty() {
                let piece = message.split_to(sizes.next().unwrap().min(message.len()));
                bus.feed(side, &piece);
            }
        }
        assert_received(&bus);
    }

    #[test]
    fn damaged_messages_never_panic_and_never_grow(
        step in 0usize..6,
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
    ) {
        let mut bus = Bus::open("redis-8.0.6", "valkey-9.1", Mode::Auto);
        let mut fed = 0;
        for (at, (side, mut message, _)) in conversation().into_iter().enumerate() {
            if at == step {
                for (place, byte) in &changes {
                    let place = place.index(message.len());
                    message[place] = *byte;
                }
            }
            fed += message.len();
            bus.feed(side, &message);
        }
        prop_assert!(bus.sent[0].len() + bus.sent[1].len() <= fed);
    }
}
