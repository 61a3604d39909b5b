//! Tests partial resyncs: the replication ID and offset that a replica requests, and the response that it gets.

use bytes::Bytes;
use segue_core::{Effect, Effects, LossPolicy, Mode, Refusal, Side, StreamKey};

use crate::link::{EMPTY_12, ID, Link, MARK, OWN_ID, command, databases, master_key, own_key};

const UNKNOWN: Bytes = Bytes::from_static(&[0]);
const FORKED: Bytes = Bytes::from_static(&[2]);
/// The saved state of a replica that uses its master's replication ID but is missing some data.
const INCOMPLETE: Bytes = Bytes::from_static(&[0x83]);

/// Opens the link of a reconnecting replica, given the saved state for the stream that it requests.
fn reconnected(saved: Option<Bytes>, id: &str, offset: usize) -> Link {
    let mut link = Link::new(LossPolicy::Refuse);
    link.saved[0] = saved;
    link.handshake(id, &(offset + 1).to_string());
    link
}

fn asks(link: &mut Link, psync: &str) -> bool {
    link.master_got().ends_with(&command(&format!("PSYNC {psync}")))
}

#[test]
fn a_replica_resumes_its_own_stream_where_it_stopped() {
    let mut link = Link::streaming(LossPolicy::Refuse);
    let set = command("SET k v PXAT 1999999999999");
    link.master(&set);
    let received = link.replica_got().len();
    let effects = link.finish();
    let [Effect::Save(key, saved)] = &effects[..] else { panic!("{effects:?}") };
    assert_eq!(*key, own_key());

    // The replica had all of the command, so the master continues after it.
    let mut next = reconnected(Some(saved.clone()), OWN_ID, 100 + received);
    assert!(asks(&mut next, &format!("{ID} {}", 101 + set.len())));
    next.replica_got();
    next.master("+CONTINUE\r\n");
    next.master(command("SET a b"));
    assert_eq!(next.replica_got(), format!("+CONTINUE {OWN_ID}\r\n{}", command("SET a b")));
    assert!(next.effects.iter().any(|effect| matches!(effect, Effect::Save(..))));

    // The replica had nothing of it, so the master repeats it.
    assert!(asks(&mut reconnected(Some(saved.clone()), OWN_ID, 100), &format!("{ID} 101")));

    // An offset inside the translation or an unknown state leads to a full sync, never to a guess.
    assert!(asks(&mut reconnected(Some(saved.clone()), OWN_ID, 102), "? -1"));
    assert!(asks(&mut reconnected(Some(UNKNOWN), OWN_ID, 100), "? -1"));
    // Without a saved state, the master decides that it does not know the stream.
    assert!(asks(&mut reconnected(None, OWN_ID, 100), &format!("{OWN_ID} 101")));
}

#[test]
fn a_replica_resumes_by_its_masters_id_unless_its_state_is_unknown() {
    let mut next = reconnected(None, ID, 54);
    assert!(asks(&mut next, &format!("{ID} 55")));
    next.replica_got();
    let new_id = "f".repeat(40);
    next.master(format!("+CONTINUE {new_id}\r\n"));
    assert_eq!(next.replica_got(), format!("+CONTINUE {new_id}\r\n"));
    assert!(next.finish().is_empty(), "no state is needed");
    assert!(asks(&mut reconnected(Some(UNKNOWN), ID, 54), "? -1"));
}

#[test]
fn the_link_ends_before_the_offsets_begin_to_differ() {
    let open = || Link::open(Some("redis-6.2"), Some("redis-8.0.2"), Mode::Auto, LossPolicy::Refuse);
    let mut link = open();
    link.handshake(ID, "101");
    link.master("+CONTINUE\r\n");
    link.replica_got();
    let claim = command("XCLAIM s g c 0 1-1 TIME 5 RETRYCOUNT 1 FORCE JUSTID LASTID 1-1");
    link.master(command("SET k v PXAT 1999999999999") + &claim + &command("DEL k"));
    assert_eq!(link.replica_got(), command("SET k v PXAT 1999999999999"));
    let saved = Effect::Save(master_key(ID), FORKED);
    assert_eq!(link.effects[link.effects.len() - 2..], [saved, Effect::Close]);
    assert_eq!(link.notes.len(), 2, "nothing was translated: {:?}", link.notes);
    assert!(link.finish().is_empty());

    let mut next = open();
    next.saved[0] = Some(FORKED);
    next.handshake(ID, "151");
    assert!(asks(&mut next, &format!("{ID} 151")));
    next.replica_got();
    next.master("+CONTINUE\r\n".to_owned() + &claim);
    let received = next.replica_got();
    assert!(
        received.starts_with(&format!("+CONTINUE {OWN_ID}\r\n")) && received.contains("XACK"),
        "{received}"
    );

    // The master is too far ahead for a partial resync. The replica then gets an ID of its own at once,
    // because otherwise every link would end again.
    let mut next = open();
    next.saved[0] = Some(FORKED);
    next.handshake(ID, "151");
    next.master(format!("+FULLRESYNC {ID} 900\r\n"));
    assert!(next.replica_got().ends_with(&format!("+FULLRESYNC {OWN_ID} 900\r\n")));
    let mut first = open();
    first.handshake("?", "-1");
    first.master(format!("+FULLRESYNC {ID} 900\r\n"));
    assert!(first.replica_got().ends_with(&format!("+FULLRESYNC {ID} 900\r\n")));
}

#[test]
fn a_killed_sidecar_leaves_the_replicas_position() {
    let mut link = Link::streaming(LossPolicy::Refuse);
    link.master(command("SET a b"));
    let equal = link.saved_own_stream().unwrap();
    let (plain, set) = (command("SET a b").len(), command("SET k v PXAT 1999999999999"));
    link.master(&set);
    link.master(command("SET a b"));
    let shifted = link.saved_own_stream().unwrap();
    let received = link.replica_got().len();

    // The replica has everything, or stopped before the translated command.
    for (saved, has, master) in [
        (&shifted, received, plain + set.len() + plain),
        (&shifted, received - plain, plain + set.len()),
        (&shifted, plain, plain),
        (&equal, plain, plain),
    ] {
        let mut next = reconnected(Some(saved.clone()), OWN_ID, 100 + has);
        assert!(asks(&mut next, &format!("{ID} {}", 101 + master)), "replica at {has}");
    }
    // The replica has more than the journal, whose end was lost when the host crashed.
    assert!(asks(&mut reconnected(Some(equal), OWN_ID, 100 + received), "? -1"));
}

#[test]
fn state_is_saved_before_the_bytes_that_rely_on_it() {
    let mut link = Link::new(LossPolicy::Refuse);
    link.saved[0] = Some(FORKED);
    link.handshake(ID, "101");
    let feed = |link: &mut Link, text: &str| {
        let mut out = Effects::new();
        link.session.feed(Side::Listener, &mut text.as_bytes().into(), &mut out).unwrap();
        out.drain().collect::<Vec<_>>()
    };
    let first = feed(&mut link, "+CONTINUE\r\n");
    let [Effect::Save(master_state, _), Effect::Save(own_state, _), Effect::Send(Side::Dialer, _)] =
        &first[..]
    else {
        panic!("{first:?}")
    };
    assert_eq!((master_state, own_state), (&master_key(ID), &own_key()));
    // The servers are asked for their names before the first command.
    link.master(command("PING"));
    for text in ["SET a b", "SET k v PXAT 1999999999999"] {
        let fed = feed(&mut link, &command(text));
        assert!(matches!(&fed[..], [Effect::Append(..), Effect::Send(Side::Dialer, _)]), "{fed:?}");
    }
}

/// If translation deleted a key whose type the replica supports, the next link must restore it with a full sync.
#[test]
fn a_replica_without_a_key_that_it_could_have_gets_a_full_sync() {
    // Only the offsets of the older replica differ from its master's.
    for (replica, id, key) in [("redis-6.0", OWN_ID, own_key()), ("redis-7.0", ID, master_key(ID))] {
        let mut link = Link::open(Some(replica), Some("redis-8.0.2"), Mode::Auto, LossPolicy::Degrade);
        link.handshake("?", "-1");
        link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
        link.master([EMPTY_12, MARK.as_bytes()].concat());
        link.replica(command("REPLCONF ACK 100"));
        let next = |link: &Link| {
            let states = link.effects.iter().filter_map(|effect| match effect {
                Effect::Save(of, state) if *of == key => Some(state.clone()),
                _ => None,
            });
            let mut next = Link::open(Some(replica), Some("redis-8.0.2"), Mode::Auto, LossPolicy::Degrade);
            next.saved[0] = states.last();
            next.handshake(id, "101");
            next
        };
        link.master(command("APPEND k v") + &command("SET k v SOON") + &command("APPEND k v"));
        assert!(asks(&mut next(&link), "? -1"), "{replica}");
        link.master(command("SET k v"));
        assert!(asks(&mut next(&link), &format!("{ID} 101")), "{replica}");
    }
}

#[test]
fn the_previous_state_is_kept_until_the_replica_follows_the_new_stream() {
    let mut link = Link::streaming(LossPolicy::Refuse);
    link.master(command("SET k v PXAT 1999999999999"));
    let saved = link.saved_own_stream();
    let mut next = reconnected(saved.clone(), OWN_ID, 100);
    next.effects.clear();
    let new_id = "f".repeat(40);
    next.master(format!("+CONTINUE {new_id}\r\n"));
    assert!(next.effects.contains(&Effect::Forget(master_key(ID))), "the master has a new replication ID");
    assert!(!next.effects.contains(&Effect::Forget(own_key())));
    next.replica(command("REPLCONF ACK 100"));
    assert_eq!(next.effects.last(), Some(&Effect::Forget(own_key())));

    // The state belongs to another follower, such as a sub-replica, so it must not be deleted.
    let other = saved.unwrap().iter().map(|&byte| if byte == b'n' { b'm' } else { byte }).collect::<Vec<_>>();
    let mut next = reconnected(Some(other.into()), OWN_ID, 100);
    next.master("+CONTINUE\r\n");
    next.replica(command("REPLCONF ACK 100"));
    assert!(!next.effects.contains(&Effect::Forget(own_key())));
}

#[test]
fn equal_releases_use_no_replication_id_of_their_own() {
    let same = || Link::open(Some("redis-8.0.2"), Some("redis-8.0.2"), Mode::Auto, LossPolicy::Refuse);
    let own_state = {
        let mut link = Link::streaming(LossPolicy::Refuse);
        link.master(command("SET a b"));
        link.saved_own_stream().unwrap()
    };
    for (saved, id, psync, forgotten) in [
        (UNKNOWN, ID, "? -1".to_owned(), vec![master_key(ID)]),
        (own_state, OWN_ID, "? -1".to_owned(), vec![own_key(), master_key(ID)]),
        (FORKED, ID, format!("{ID} 101"), vec![master_key(ID)]),
        (INCOMPLETE, ID, "? -1".to_owned(), vec![master_key(ID)]),
    ] {
        let mut link = same();
        link.saved[0] = Some(saved);
        link.handshake(id, "101");
        assert!(asks(&mut link, &psync), "{id}");
        if psync == "? -1" {
            // The saved state stays valid until the master answers.
            link.master("-LOADING not yet\r\n");
            link.replica(command(&format!("PSYNC {id} 101")));
            assert!(asks(&mut link, &psync) && !link.effects.contains(&Effect::Forget(forgotten[0].clone())));
            link.master("+FULLRESYNC x 0\r\n");
        }
        let forgotten = forgotten.into_iter().map(Effect::Forget);
        let last: Vec<_> = forgotten.chain([Effect::Splice]).collect();
        assert!(link.effects.ends_with(&last), "{:?}", link.effects);
    }
}

#[test]
fn a_replica_with_missing_content_resumes_only_while_losses_are_allowed() {
    let lost = command("HPEXPIREAT h 1999999999999 FIELDS 1 f");
    let saved_before_send = |link: &Link, key: &StreamKey| {
        let saved = link.effects.iter().rev().find_map(|effect| match effect {
            Effect::Save(saved, state) if saved == key => Some(state.clone()),
            _ => None,
        });
        saved.unwrap()
    };
    let asked = |release, on_loss, saved: &Bytes, id| {
        let mut next = Link::open(Some(release), Some("redis-8.0.2"), Mode::Auto, on_loss);
        next.saved[0] = Some(saved.clone());
        next.handshake(id, "101");
        next
    };
    for (release, id, key) in [("redis-7.0", ID, master_key(ID)), ("redis-6.0", OWN_ID, own_key())] {
        let open = |on_loss| Link::open(Some(release), Some("redis-8.0.2"), Mode::Auto, on_loss);
        let mut link = open(LossPolicy::Degrade);
        link.handshake("?", "-1");
        link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
        link.master([EMPTY_12, MARK.as_bytes()].concat());
        link.replica(command("REPLCONF ACK 100"));
        let saves = |link: &Link| link.effects.iter().filter(|e| matches!(e, Effect::Save(..))).count();
        let first = saves(&link);
        link.master(command("SET a b"));
        assert_eq!(saves(&link), first, "{release}: no loss yet");
        link.master(&lost);
        let all = saves(&link);
        assert!(all > first, "{release}");
        link.master(&lost);
        assert_eq!(saves(&link), all, "{release}: one save is enough");

        let saved = saved_before_send(&link, &key);
        assert!(
            asks(&mut asked(release, LossPolicy::Degrade, &saved, id), &format!("{ID} 101")),
            "{release}"
        );
        let mut next = asked(release, LossPolicy::Refuse, &saved, id);
        assert!(asks(&mut next, "? -1"), "{release}");
        // The mark stays until the replica has the whole snapshot.
        next.master(format!("+FULLRESYNC {ID} 900\r\n$EOF:{MARK}\r\n"));
        assert!(!next.effects.contains(&Effect::Forget(master_key(ID))), "{release}");
        next.master([EMPTY_12, MARK.as_bytes()].concat());
        let forgotten = next.effects.contains(&Effect::Forget(master_key(ID)));
        let replaced = next.effects.contains(&Effect::Save(master_key(ID), FORKED));
        assert_eq!((forgotten, replaced), (release == "redis-7.0", release == "redis-6.0"));

        // After a partial resync, the same content is missing.
        let mut next = asked(release, LossPolicy::Degrade, &saved, id);
        next.master("+CONTINUE\r\n");
        let kept = saved_before_send(&next, &key);
        assert_eq!(kept[0] & 0x80, 0x80, "{release}");
    }
    // With the translation off, a full sync would not bring the missing content.
    let mut off = Link::open(Some("redis-7.0"), Some("redis-8.0.2"), Mode::Off, LossPolicy::Refuse);
    off.saved[0] = Some(INCOMPLETE);
    off.handshake(ID, "101");
    assert!(asks(&mut off, &format!("{ID} 101")) && !off.effects.contains(&Effect::Forget(master_key(ID))));
}

#[test]
fn a_master_hands_over_only_to_a_replica_whose_offset_never_differed() {
    for (releases, passes) in
        [(["redis-8.0.2", "redis-6.2"], "same"), (["redis-6.2", "redis-8.0.2"], "rewritten")]
    {
        let open = || Link::open(Some(releases[0]), Some(releases[1]), Mode::Auto, LossPolicy::Refuse);
        let mut link = open();
        link.saved[1] = Some(FORKED);
        link.handshake(ID, "101 FAILOVER");
        assert_eq!(*link.refusal(), Refusal::ShiftedOffsets, "{passes}");
        let mut link = open();
        link.handshake(ID, "101 FAILOVER");
        assert!(asks(&mut link, &format!("{ID} 101 FAILOVER")), "{passes}");
    }
}

/// After a partial resync, `EVALSHA` may refer to a script whose source was dropped on an earlier link.
#[test]
fn a_script_that_only_an_earlier_link_has_judged_leads_to_a_full_sync() {
    let run = command(&format!("EVALSHA {} 1 key", "a".repeat(40)));
    for (replica, passes) in [("redis-6.0", false), ("redis-6.2.14", true)] {
        let mut link = Link::open(Some(replica), Some("redis-6.2.14"), Mode::Auto, LossPolicy::Degrade);
        // The link is rewritten between equal releases, too.
        link.capabilities = [databases(2), databases(16)];
        link.handshake(ID, "55");
        link.replica_got();
        link.master("+CONTINUE\r\n");
        link.master(command("SET a b") + &run);
        assert_eq!(link.replica_got().contains("EVALSHA"), passes, "{replica}");
        assert_eq!(link.effects.last() == Some(&Effect::Close), !passes, "{replica}");
        let forgets = Effect::Save(master_key(ID), UNKNOWN);
        assert_eq!(link.effects.contains(&forgets), !passes, "{replica}: {:?}", link.effects);
    }
}
