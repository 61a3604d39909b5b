//! Tests frames encoded by real Kafka, XDR, Thrift and protobuf libraries, as recorded by `captures/record.py`.

use std::{collections::BTreeSet, fs};

use segue_core::{Limits, LossPolicy, Protocol as _, Side};

use crate::{
    captures::{read, root},
    link::Link,
};

#[test]
fn a_translation_equals_what_the_library_encodes_for_the_other_release() {
    let formats: [(_, &[_]); 4] = [
        ("kafka", &["cluster-id", "last-fetched-epoch"]),
        ("xdr", &["size"]),
        ("thrift", &["lag"]),
        ("protobuf", &["zone"]),
    ];
    for (name, lost) in formats {
        let protocol = read(&root().join(format!("tests/{name}.ksy")));
        let [old, new] = [0, 1].map(|at| protocol.releases()[at].to_string());
        let frames = |(case, release)| {
            fs::read(root().join(format!("tests/captures/{name}/{case}.dialer.{release}"))).unwrap()
        };
        let (old, new, more) = (("old", &*old), ("new", &*new), ("more", &*new));
        for (sent, expected, lost) in [(old, new, &[][..]), (new, old, &[]), (more, old, lost)] {
            let mut link = Link::new(
                &protocol,
                [Some(sent.1), Some(expected.1)],
                LossPolicy::Degrade,
                Limits::default(),
            );
            frames(sent).chunks(7).for_each(|piece| link.send(Side::Dialer, piece).unwrap());
            assert!(link.received[1] == frames(expected), "{sent:?}: {}", link.received[1].escape_ascii());
            assert_eq!(BTreeSet::from_iter(&link.losses()), BTreeSet::from_iter(lost), "{sent:?}");
        }
    }
}
