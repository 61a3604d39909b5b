//! Entry point of the fuzz target `described`.

use bytes::BytesMut;
use segue_core::{
    Answer, Capabilities, Effect, Effects, End, Hints, Limits, LossPolicy, Mode, Protocol as _, Question,
    Release, SecondConnection, Session, Side,
};

use crate::Described;

/// The descriptions that ship with Segue, as `(file name, contents)` pairs.
const SHIPPED: [(&str, &str); 3] = [
    ("blockd.ksy", include_str!("../blockd.ksy")),
    ("moosefs.ksy", include_str!("../moosefs.ksy")),
    ("zookeeper.ksy", include_str!("../zookeeper.ksy")),
];

/// Buffer limit for fuzzed sessions, kept small so that fuzz inputs can reach it.
const HELD_BYTES_MAX: usize = 4096;

/// Fuzzes the description parser if the first byte is even, and a session otherwise.
///
/// The session runs between the oldest and newest release of a bundled description, selected by the upper bits of the first byte.
/// The remaining input is a series of chunks, each preceded by a byte that holds the sending side in its lowest bit and the chunk
/// length in the other bits.
pub fn fuzz(data: &[u8]) {
    let Some((&kind, mut rest)) = data.split_first() else { return };
    if kind & 1 == 0 {
        drop(Described::read("fuzzed.ksy", &String::from_utf8_lossy(rest)));
        return;
    }
    let Some((file, text)) = SHIPPED.get(usize::from(kind >> 3) % SHIPPED.len()) else { return };
    let Ok(protocol) = Described::read(file, text) else { return };
    let [Some(old), Some(new)] = [protocol.releases().first(), protocol.releases().last()] else { return };
    let releases = if kind & 2 == 0 { [old, new] } else { [new, old] };
    let hints = Hints {
        near: Side::Listener,
        mode: Mode::Auto,
        on_loss: if kind & 4 == 0 { LossPolicy::Refuse } else { LossPolicy::Degrade },
        second_connection: SecondConnection::Strip,
        nonce: [7; 20],
    };
    let limits = Limits { held_bytes_max: HELD_BYTES_MAX, ..Limits::default() };
    let mut session = protocol.open(hints, limits);
    let mut input = [BytesMut::new(), BytesMut::new()];
    while let Some((&head, tail)) = rest.split_first() {
        let side = if head & 1 == 0 { Side::Dialer } else { Side::Listener };
        let (piece, after) = tail.split_at(tail.len().min(usize::from(head >> 1)));
        rest = after;
        if let Some(input) = input.get_mut(usize::from(side == Side::Listener)) {
            input.extend_from_slice(piece);
        }
        if !feed(&mut *session, &mut input, releases) {
            return;
        }
    }
    session.finish(&mut Effects::new());
}

/// Feeds the buffered input until the session stops consuming it. Returns false once the session has finished.
fn feed(session: &mut dyn Session, input: &mut [BytesMut; 2], releases: [&Release; 2]) -> bool {
    let mut out = Effects::new();
    loop {
        let mut has_moved = false;
        for (side, input) in Side::BOTH.into_iter().zip(&mut *input) {
            let before = input.len();
            if session.feed(side, input, &mut out).is_err() {
                return false;
            }
            has_moved |= input.len() != before;
            drop(out.drain_notes());
            for effect in out.drain().collect::<Vec<_>>() {
                let is_over = match effect {
                    Effect::Splice | Effect::Close => true,
                    Effect::Ask(Question::Ends { .. }) => {
                        has_moved = true;
                        session.answer(ends(releases), &mut Effects::new()).is_err()
                    }
                    _ => false,
                };
                if is_over {
                    return false;
                }
            }
        }
        if !has_moved {
            return true;
        }
    }
}

fn ends(releases: [&Release; 2]) -> Answer {
    let [dialer, listener] = releases.map(|release| End {
        name: release.to_string().into(),
        release: Some(release.clone()),
        is_fixed: false,
        capabilities: Capabilities::default(),
    });
    Answer::Ends { dialer, listener, refuse_early: None, refused_before: None, joined: None, settings: None }
}
