//! Tests commands that the servers have renamed or disabled.

use segue_core::{Effect, LossPolicy, Mode, Note, Question};

use crate::link::{Link, RenamedCommands, command};

const RENAMED: RenamedCommands = &[("DEL", "zap"), ("SET", "put"), ("ZADD", "rank")];

fn streaming(replica: RenamedCommands, master: RenamedCommands, on_loss: LossPolicy) -> Link {
    let mut link = Link::streaming(on_loss);
    link.names = [Ok(replica), Ok(master)];
    link
}

/// Returns the command names in each name lookup that the session requested.
fn questions(link: &Link) -> Vec<Vec<String>> {
    let names = link.effects.iter().filter_map(|effect| match effect {
        Effect::Ask(Question::CommandNames(names)) => Some(names),
        _ => None,
    });
    let text = |names: &Vec<bytes::Bytes>| {
        names.iter().map(|name| String::from_utf8_lossy(name).into_owned()).collect()
    };
    names.map(text).collect()
}

#[test]
fn a_name_that_the_replica_shares_passes_unchanged_and_is_asked_for_once() {
    let mut link = streaming(RENAMED, RENAMED, LossPolicy::Refuse);
    let commands = command("SADD s a") + &command("zap k") + &command("ZAP k l") + &command("put k v");
    link.master(&commands);
    assert_eq!(link.replica_got(), commands);
    assert_eq!(link.notes, []);
    let questions = questions(&link);
    assert!(questions[0].len() > 90 && questions[0].iter().all(|name| name != "zap"), "{questions:?}");
    assert_eq!(questions[1..], [["zap"], ["put"]]);
}

#[test]
fn a_name_can_be_as_long_as_a_hash() {
    const HASH: &str = "ee26b0dd4af7e749aa1a8ee3c10ae9923f618980772e473f8819a5d4940e0db27ac185f8a0e1d5f84f88bc887fd67b143732c304cc5fa9ad8e6f57f50028a8ff";
    let mut link = streaming(&[("DEL", HASH)], &[("DEL", HASH)], LossPolicy::Refuse);
    let delete = command(&format!("{HASH} k"));
    link.master(&delete);
    assert_eq!(link.replica_got(), delete);
}

/// Covers the case in which no client has used a renamed command yet.
#[test]
fn the_first_command_is_right_if_only_the_replica_has_other_names() {
    let mut link = streaming(RENAMED, &[], LossPolicy::Refuse);
    link.master(command("DEL k"));
    assert_eq!(link.replica_got(), command("UNLINK k"));
    assert_eq!(questions(&link).len(), 1);
    link.master(command("set k v"));
    assert!(link.refusal().to_string().contains("disabled-command: the command set"), "{}", link.refusal());
}

#[test]
fn a_store_that_gave_no_answer_is_asked_again_later() {
    let mut link = Link::streaming(LossPolicy::Degrade);
    link.names = [Err("n2 did not answer"), Ok(RENAMED)];
    link.master(command("DEL k") + &command("zap k"));
    assert_eq!(link.replica_got(), command("DEL k").repeat(2), "the original names count until then");
    link.names[0] = Ok(RENAMED);
    // There were two questions, so the wait has doubled.
    for _ in 0..=2 * 15 {
        link.master(command("DEL k"));
        link.replica(command("REPLCONF ACK 100"));
    }
    let received = link.replica_got();
    assert!(received.starts_with(&command("DEL k").repeat(2 * 15)), "{received}");
    assert!(received.ends_with(&command("UNLINK k")), "{received}");
    link.master(command("zap k"));
    assert_eq!(link.replica_got(), command("zap k"));
}

#[test]
fn the_replica_gets_its_own_name_for_a_command() {
    let mut link = streaming(&[], RENAMED, LossPolicy::Refuse);
    link.master(command("zap k") + &command("put k v"));
    assert_eq!(link.replica_got(), command("DEL k") + &command("SET k v"));
    assert_eq!(link.notes, [Note::Translated("renamed-command"), Note::Translated("renamed-command")]);

    // The master deletes expired keys under the original name.
    let mut link = streaming(RENAMED, RENAMED, LossPolicy::Refuse);
    link.master(command("zap k") + &command("DEL k"));
    assert_eq!(link.replica_got(), command("zap k").repeat(2));
}

#[test]
fn a_renamed_command_follows_the_rules_of_the_original_one() {
    let text = "put k v PXAT 1999999999999";
    for (replica, set) in [(RENAMED, "put k v"), (&[], "SET k v")] {
        let mut link = streaming(replica, RENAMED, LossPolicy::Refuse);
        link.master(command(text));
        let expected = ["MULTI", set, "PEXPIREAT k 1999999999999", "EXEC"].map(command).concat();
        assert_eq!(link.replica_got(), expected);
        assert_eq!(link.notes[0], Note::Translated("set-pxat"));
    }
}

#[test]
fn a_script_of_segue_calls_the_commands_by_the_names_of_the_replica() {
    let mut link = streaming(RENAMED, RENAMED, LossPolicy::Refuse);
    link.master(command("rank z GT 5 a"));
    let script = link.replica_got();
    assert!(script.contains("EVAL") && script.contains(r"['ZADD']='\114\097\110\107',"), "{script}");
    assert!(!script.contains("['DEL']"), "{script}");
}

#[test]
fn a_longer_name_gives_the_replica_offsets_of_its_own() {
    let mut link = Link::open(Some("redis-7.0"), Some("redis-8.0.2"), Mode::Auto, LossPolicy::Refuse);
    link.names[1] = Ok(&[("DEL", "x")]);
    link.handshake(crate::link::ID, "55");
    link.master("+CONTINUE\r\n");
    link.replica(command("REPLCONF ACK 54"));
    link.replica_got();
    link.master(command("x k"));
    assert_eq!((link.replica_got(), link.effects.last()), (String::new(), Some(&Effect::Close)));
}

const DISABLED: RenamedCommands = &[("SADD", ""), ("DEL", ""), ("EVAL", "")];
const ADDS: RenamedCommands = &[("SADD", "include"), ("DEL", "zap")];

#[test]
fn a_command_that_the_replica_has_disabled_is_a_loss() {
    let mut link = streaming(DISABLED, ADDS, LossPolicy::Refuse);
    link.master(command("SET k v") + &command("include s b"));
    let refusal = link.refusal().to_string();
    for part in ["disabled-command: the command include", "SADD is disabled", "rename-command", "(key \"s\""]
    {
        assert!(refusal.contains(part), "{refusal}");
    }
    assert_eq!(link.replica_got(), command("SET k v"));

    let mut link = streaming(DISABLED, ADDS, LossPolicy::Degrade);
    link.master(["include s b", "SADD s c", "ZADD z GT 5 a", "SET k v"].map(command).concat());
    let received = link.replica_got().replace('\n', " ");
    let expected = ["UNLINK s", "PING", "UNLINK z", "SET k v"].map(|text| command(text).replace('\n', " "));
    assert_eq!(
        received.split_whitespace().collect::<Vec<_>>(),
        expected.concat().split_whitespace().collect::<Vec<_>>()
    );
    let lost =
        link.notes.iter().filter_map(|note| if let Note::Lost(loss) = note { Some(loss.kind) } else { None });
    assert_eq!(lost.collect::<Vec<_>>(), ["disabled-command", "missing-key", "disabled-command"]);
}

#[test]
fn an_equivalent_command_replaces_a_disabled_one() {
    let mut link = streaming(DISABLED, ADDS, LossPolicy::Refuse);
    link.master(command("zap k"));
    assert_eq!(link.replica_got(), command("UNLINK k"));
}

#[test]
fn a_name_without_a_known_meaning_is_refused_with_the_reason() {
    let unasked = "n1 can't be asked for it: allow COMMAND";
    for (names, reason) in [
        ([Ok(&[][..]), Ok(&[][..])], "unknown to Segue and to the master"),
        ([Ok(RENAMED), Err(unasked)], unasked),
        ([Err(unasked), Ok(RENAMED)], unasked),
    ] {
        let mut link = Link::streaming(LossPolicy::Refuse);
        link.names = names;
        link.master(command("zap k"));
        let refusal = link.refusal().to_string();
        assert!(
            refusal.contains("unknown-command: the command zap") && refusal.contains(reason),
            "{refusal}"
        );
    }
    // The command of a module has the same name on the master, and no rule.
    let mut link = streaming(&[], &[], LossPolicy::Degrade);
    link.master(command("JSON.SET k $ 1").repeat(2));
    assert_eq!(questions(&link).len(), 1);
    let lost =
        link.notes.iter().filter(|note| matches!(note, Note::Lost(loss) if loss.kind == "unknown-command"));
    assert_eq!(lost.count(), 2);
}

#[test]
fn everything_before_a_question_is_sent_and_nothing_behind_it_is_taken() {
    let mut link = streaming(RENAMED, RENAMED, LossPolicy::Refuse);
    link.master(command("INCR n"));
    let (before, after) = (command("INCR n"), command("zap k"));
    let mut input = bytes::BytesMut::from((before.clone() + &after).as_bytes());
    let mut out = segue_core::Effects::new();
    link.session.feed(segue_core::Side::Listener, &mut input, &mut out).unwrap();
    let effects: Vec<_> = out.drain().collect();
    assert!(effects.contains(&Effect::Send(segue_core::Side::Dialer, before.into())), "{effects:?}");
    assert!(matches!(effects.last(), Some(Effect::Ask(Question::CommandNames(_)))), "{effects:?}");
    assert_eq!(input, after);
}

/// A replica before 7.0 keeps executing all other commands from its master even while it rejects scripts.
#[test]
fn a_replica_that_refuses_scripts_loses_none_in_silence() {
    let mut link = Link::streaming(LossPolicy::Refuse);
    link.master(command("ZADD z GT 5 a"));
    assert!(link.replica_got().contains("EVAL"));
    link.script_refusal = Some("it can't save its snapshot".to_owned());
    link.master(command("SET k v"));
    assert_eq!(link.replica_got(), command("SET k v"), "it is asked once a second");
    link.replica(command("REPLCONF ACK 100"));
    link.master(command("SET k w"));
    assert!(link.effects.contains(&Effect::Close), "the script was sent in vain: {:?}", link.effects);
    assert_eq!(link.replica_got(), "");

    let mut link = Link::streaming(LossPolicy::Refuse);
    link.script_refusal = Some("it can't save its snapshot".to_owned());
    link.master(command("SET k v") + &command("ZADD z GT 5 a"));
    assert_eq!(link.replica_got(), command("SET k v"));
    let refusal = link.refusal().to_string();
    assert!(
        refusal.contains("ZADD") && refusal.contains("refuses it: it can't save its snapshot"),
        "{refusal}"
    );

    let mut link = Link::streaming(LossPolicy::Degrade);
    link.script_refusal = Some("it can't save its snapshot".to_owned());
    link.master(command("ZADD z GT 5 a"));
    assert!(!link.replica_got().contains("EVAL"));
    link.script_refusal = None;
    link.replica(command("REPLCONF ACK 100"));
    link.master(command("ZADD y GT 5 a"));
    assert!(link.replica_got().contains("EVAL"), "it can save again");
}
