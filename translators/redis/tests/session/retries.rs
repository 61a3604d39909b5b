//! Tests replicas that reconnect after being refused because of a loss.

use bytes::Bytes;
use segue_core::{Content, Effect, Grade, Held, Loss, LossPolicy, Note, Question, Refusal};

use crate::{
    link::{ID, Link, command, databases},
    migrate::vector_set,
};

/// The `DUMP` payload of a string that every release can load.
const STRING: &[u8] = &[0, 1, b'v', 9, 0, 0, 0, 0, 0, 0, 0, 0, 0];

fn loss(kind: &'static str, key: Option<&str>, db: u64) -> Refusal {
    let key = key.map(|key| key.as_bytes().to_vec());
    let loss = Loss { kind, grade: Grade::Data, what: "something".into(), key, db };
    Refusal::Loss { to: "redis-6.0".parse().unwrap(), loss: Box::new(loss) }
}

/// Opens a link for a replica that was previously refused with `refusal`, and now requests a partial resync.
fn retry(refusal: Refusal, held: Held) -> Link {
    let mut link = Link::new(LossPolicy::Refuse);
    link.capabilities[0] = databases(2);
    (link.refused_before, link.held) = (Some(refusal), held);
    link.handshake(ID, "101");
    link
}

fn asked_for(link: &Link) -> Option<&Content> {
    link.effects.iter().find_map(|effect| match effect {
        Effect::Ask(Question::Content(content)) => Some(content),
        _ => None,
    })
}

#[test]
fn a_replica_stays_refused_while_its_master_has_the_content() {
    let key = Content::Key { db: 1, key: Bytes::from_static(b"k") };
    for (refusal, held, content) in [
        (loss("vector-set", Some("k"), 1), vector_set(), key),
        (loss("function-library", None, 0), Vec::new(), Content::Functions),
        (loss("database", Some("k"), 3), Vec::new(), Content::Database(3)),
    ] {
        let mut link = retry(refusal.clone(), Held::Yes(held.into()));
        assert_eq!(asked_for(&link), Some(&content));
        assert_eq!(*link.refusal(), refusal);
        assert!(
            link.replica_got().contains("-NOMASTERLINK Segue refuses this link: redis-6.0 cannot represent")
        );
        assert!(!link.master_got().contains("PSYNC"), "the master was asked for a snapshot all the same");
        assert!(!link.notes.iter().any(|note| matches!(note, Note::Decided { .. })), "{:?}", link.notes);
    }
}

#[test]
fn the_type_of_a_large_value_can_be_enough_to_refuse_again() {
    for (kind, name) in [("vector-set", "vectorset"), ("array", "array"), ("module-type", "ReJSON-RL")] {
        let refusal = loss(kind, Some("k"), 0);
        let link = retry(refusal.clone(), Held::Large(name.to_owned()));
        assert_eq!(*link.refusal(), refusal);
    }
}

#[test]
fn a_replica_gets_a_full_sync_once_the_content_is_gone_or_has_another_form() {
    let asks_full_sync = |link: &mut Link| link.master_got().ends_with(&command("PSYNC ? -1"));
    let large = Held::Large("hash".to_owned());
    for held in [Held::No, Held::Unknown, large, Held::Yes(Bytes::from_static(STRING))] {
        let mut link = retry(loss("vector-set", Some("k"), 0), held.clone());
        assert!(asks_full_sync(&mut link), "{held:?}: {:?}", link.fault);
    }
    // Nobody can be asked for these.
    let cut = "k".repeat(Loss::KEY_BYTES_MAX);
    for refusal in [loss("module-aux", None, 0), loss("vector-set", Some(&cut), 0)] {
        let mut link = retry(refusal, Held::Yes(vector_set().into()));
        assert!(asked_for(&link).is_none() && asks_full_sync(&mut link));
    }
}

#[test]
fn a_replica_that_understands_its_master_continues_where_it_stopped() {
    let mut link = Link::new(LossPolicy::Refuse);
    link.releases = [Some("redis-8.0.2"); 2];
    link.refused_before = Some(loss("vector-set", Some("k"), 0));
    link.handshake(ID, "101");
    assert!(asked_for(&link).is_none() && link.master_got().ends_with(&command(&format!("PSYNC {ID} 101"))));
}
