//! Tests language features that no shipped description uses: instances, selection by strings and computed values, floating-point
//! numbers, references to the enclosing type, and secrets.

use segue_core::{Limits, LossPolicy, Note, Side, TappedWord};

use crate::{
    captures::{read, root},
    link::Link,
};

/// Sample messages of the test protocol, encoded for release 1.0. `NEW` holds their encoding for release 2.0.
const OLD: &[u8] = include_bytes!("../captures/language/old.dialer.language-1.0");
const NEW: &[u8] = include_bytes!("../captures/language/new.dialer.language-2.0");
const PASSWORD: &str = "sesame";

#[test]
fn a_drawing_is_translated_in_both_directions() {
    let protocol = read(&root().join("tests/language.ksy"));
    let releases = ["language-1.0", "language-2.0"];
    for ([dialer, listener], sent, expected) in [(releases, OLD, NEW), ([releases[1], releases[0]], NEW, OLD)]
    {
        for cut in [1, 50, sent.len()] {
            let mut link =
                Link::new(&protocol, [Some(dialer), Some(listener)], LossPolicy::Refuse, Limits::default());
            link.is_tapped = true;
            for piece in sent.chunks(cut) {
                link.send(Side::Dialer, piece).unwrap();
            }
            assert_eq!(link.received[1].escape_ascii().to_string(), expected.escape_ascii().to_string());
            assert_eq!(link.losses(), Vec::<&str>::new());
            assert_secret(&link.notes);
        }
    }
}

/// Checks that the password is hidden from an operator who taps the link.
fn assert_secret(notes: &[Note]) {
    let tapped: Vec<_> = notes
        .iter()
        .filter_map(|note| if let Note::Tapped(message) = note { Some(message) } else { None })
        .collect();
    assert_eq!(tapped.len(), 3);
    for message in tapped {
        for words in [&message.original, &message.sent[0]] {
            let text: Vec<String> = words.iter().map(|word| word.text(true)).collect();
            assert!(words.contains(&TappedWord::Secret), "{text:?}");
            assert!(!text.iter().any(|word| word.contains(PASSWORD)), "{text:?}");
        }
    }
}
