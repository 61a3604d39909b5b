//! Tests randomly generated descriptions and messages. `tests/kaitai` runs a million such messages.

use proptest::prelude::*;
use segue_core::{FaultKind, Limits, Side};
use segue_described::{Decoder, Described};

use crate::{
    link::Link,
    oracle::{Generated, NEW, OLD, RELEASES, link},
};

/// Maximum number of bytes of a message that a link may buffer, in the test of that limit.
const HELD_BYTES_MAX: usize = 8 << 10;

/// Sends the chunks from the dialer. Returns the bytes that the listener received, and the fault that closed the link, if any.
fn transfer(link: &mut Link, pieces: &[&[u8]]) -> (Vec<u8>, Option<FaultKind>) {
    let fault = pieces.iter().find_map(|piece| link.send(Side::Dialer, piece).err());
    (link.received[1].clone(), fault.map(|fault| fault.kind))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn each_form_is_translated_into_the_other(seed: u64) {
        let mut generated = Generated::new(seed);
        let protocol = generated.read();
        for (release, message) in generated.translate(10) {
            let mut decoder = Decoder::new(&protocol, [Some(&RELEASES[release].parse().unwrap()), None]);
            let decoded = decoder.feed(Side::Dialer, &message.bytes).unwrap();
            let found: Vec<_> = decoded.iter().map(|decoded| (decoded.bytes, decoded.value.to_json())).collect();
            prop_assert_eq!(found, [(message.bytes.len(), message.json)], "{}", generated.text);
        }
    }

    #[test]
    fn any_input_is_treated_alike_however_it_is_cut(
        seed in any::<u64>(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        tail in prop::collection::vec(any::<u8>(), 0..40),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut generated = Generated::new(seed);
        let protocol = generated.read();
        let message = generated.message();
        let message = generated.write(&message, [OLD, OLD]).bytes;
        let mut stream = [&message[..], &message, &tail].concat();
        for (at, byte) in changes {
            let at = at.index(stream.len());
            stream[at] = byte;
        }
        let limits = Limits { held_bytes_max: 64 << 10, ..Limits::default() };
        let whole = transfer(&mut link(&protocol, [OLD, NEW], limits), &[&stream]);
        let interpreted = transfer(&mut link(&generated.read().without_fast_paths(), [OLD, NEW], limits), &[&stream]);
        // A fast path passes an unchanged message on before the end of its first 4 KiB.
        let is_ahead = whole.1.is_none() && interpreted.1.is_none() && whole.0.starts_with(&interpreted.0);
        prop_assert!(interpreted == whole || is_ahead, "{}\n{:?}\n{:?}", generated.text, whole, interpreted);
        let bytes: Vec<&[u8]> = stream.chunks(1).collect();
        prop_assert_eq!(&transfer(&mut link(&protocol, [OLD, NEW], limits), &bytes), &whole, "{}", generated.text);
        let (begin, end) = stream.split_at(cut.index(stream.len()));
        prop_assert_eq!(&transfer(&mut link(&protocol, [OLD, NEW], limits), &[begin, end]), &whole, "{}", generated.text);
    }

    /// Every message in this test must be translated, because the newer release renumbers its kind.
    #[test]
    fn no_more_than_the_limit_is_held_of_a_message(
        seed in any::<u64>(),
        sizes in prop::collection::vec(0..2 * HELD_BYTES_MAX, 1..4),
        cut in 100..HELD_BYTES_MAX,
    ) {
        let mut generated = Generated::new(seed);
        prop_assume!(generated.is_framed);
        let limits = Limits { held_bytes_max: HELD_BYTES_MAX, ..Limits::default() };
        let mut link = link(&generated.read(), [OLD, NEW], limits);
        for more in sizes {
            let mut message = generated.message();
            (message.is_renumbered, message.undescribed) = (true, more);
            let [sent, expected] = [OLD, NEW].map(|release| generated.write(&message, [OLD, release]).bytes);
            let before = link.received[1].len();
            let mut fault = None;
            for piece in sent.chunks(cut) {
                if let Err(reason) = link.send(Side::Dialer, piece) {
                    fault = Some(reason.kind);
                    break;
                }
                prop_assert!(link.waiting(Side::Dialer) <= HELD_BYTES_MAX);
            }
            if sent.len() > HELD_BYTES_MAX || fault.is_some() && expected.len() > HELD_BYTES_MAX {
                let is_too_large = matches!(fault, Some(FaultKind::TooLarge { limit: "held_bytes_max", .. }));
                prop_assert!(is_too_large, "{:?}", fault);
                prop_assert_eq!(link.received[1].len(), before);
                break;
            }
            prop_assert_eq!(fault, None);
            prop_assert!(link.received[1][before..] == expected, "{}", generated.text);
        }
    }

    #[test]
    fn any_text_is_read_or_refused(text in "(?s).{0,200}", seed in any::<u64>(), at in any::<prop::sample::Index>()) {
        let generated = Generated::new(seed).text;
        let mut places: Vec<usize> = generated.char_indices().map(|(at, _)| at).collect();
        places.push(generated.len());
        let (begin, end) = generated.split_at(places[at.index(places.len())]);
        let short: String = text.chars().take(5).collect();
        for text in [text, format!("{begin}{short}{end}"), begin.to_owned()] {
            if let Err(mistakes) = Described::read("any.ksy", &text) {
                prop_assert!(!mistakes.is_empty(), "{}", text);
            }
        }
    }
}
