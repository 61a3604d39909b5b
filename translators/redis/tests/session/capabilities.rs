//! Tests links between servers whose configurations differ.

use segue_core::{Capabilities, Effect, FaultKind, LossPolicy, Mode, Note, Refusal, Verdict};

use crate::link::{EMPTY_12, ID, Link, MARK, OWN_ID, command, databases, modules};

const SAME: [&str; 2] = ["valkey-9.0"; 2];
const OLDER: [&str; 2] = ["valkey-8.1", "valkey-9.0"];

/// Opens a link on which the replica has requested a full sync.
fn asked(releases: [&'static str; 2], capabilities: [Capabilities; 2], on_loss: LossPolicy) -> Link {
    let [replica, master] = releases;
    let mut link = Link::open(Some(replica), Some(master), Mode::Auto, on_loss);
    link.capabilities = capabilities;
    link.handshake("?", "-1");
    link
}

fn verdict(link: &Link) -> &'static str {
    let decided = link.notes.iter().find_map(|note| match note {
        Note::Decided { verdict, .. } => Some(verdict.label()),
        _ => None,
    });
    decided.unwrap()
}

/// Completes a requested full sync with a snapshot of the given items, leaving the link at the start of the command stream.
fn streaming(mut link: Link, items: &[u8]) -> Link {
    link.sent = Default::default();
    link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
    link.master([b"VALKEY080", items, &[255], &[0; 8], MARK.as_bytes()].concat());
    link.replica(command("REPLCONF ACK 100"));
    link
}

fn losses(link: &Link) -> Vec<String> {
    let lost = |note: &Note| match note {
        Note::Lost(loss) => Some(loss.to_string()),
        _ => None,
    };
    link.notes.iter().filter_map(lost).collect()
}

/// Snapshot items: `SET price 100` in database 0, then resize hints, an expiration time and `SET price 7` in database 3.
const TWO_DATABASES: &[u8] =
    b"\xfe\0\xfb\x01\0\0\x05price\x03100\xfe\x03\xfb\x01\x01\xfc\0\0\0\0\0\x01\0\0\0\x05price\x017";

#[test]
fn only_a_replica_with_fewer_databases_changes_the_verdict() {
    let unknown = Capabilities::default;
    for (replica, master, expected) in [
        (databases(1), databases(16), "rewrite"),
        (databases(16), databases(16), "same"),
        (databases(16), databases(1), "same"),
        (unknown(), databases(16), "same"),
        (databases(1), unknown(), "same"),
    ] {
        let link = asked(SAME, [replica.clone(), master.clone()], LossPolicy::Refuse);
        assert_eq!(verdict(&link), expected, "{replica:?}, {master:?}");
        assert_eq!(link.effects.contains(&Effect::Splice), expected == "same");
    }
}

#[test]
fn stores_of_an_unknown_release_are_rewritten_only_if_the_replica_lacks_something() {
    let unknown = ["valkey-99.0"; 2];
    assert_eq!(verdict(&asked(unknown, [databases(16), databases(16)], LossPolicy::Refuse)), "same");
    let mut link = streaming(asked(unknown, [databases(1), databases(16)], LossPolicy::Refuse), b"");
    assert_eq!(verdict(&link), "rewrite");
    link.sent = Default::default();
    link.master(command("SET k v"));
    assert_eq!(link.replica_got(), command("SET k v"));
}

#[test]
fn nothing_can_be_left_out_for_an_unknown_store() {
    let link = asked(["other-1.0"; 2], [databases(1), databases(16)], LossPolicy::Refuse);
    assert!(matches!(link.refusal(), Refusal::UnsupportedPair { .. }));
}

#[test]
fn a_snapshot_with_a_missing_database_is_refused_before_the_replica_is_changed() {
    for releases in [SAME, OLDER] {
        let asked = asked(releases, [databases(1), databases(16)], LossPolicy::Refuse);
        let link = streaming(asked, TWO_DATABASES);
        let Refusal::Loss { loss, .. } = link.refusal() else { panic!("{:?}", link.refusal()) };
        assert_eq!(loss.to_string(), "database: database 3, which the replica lacks");
        assert!(!link.sent[0].ends_with(MARK.as_bytes()), "the replica got the end mark");
    }
}

#[test]
fn values_in_missing_databases_are_left_out_of_a_snapshot_and_counted() {
    for releases in [SAME, OLDER] {
        let asked = asked(releases, [databases(1), databases(16)], LossPolicy::Degrade);
        let link = streaming(asked, &[TWO_DATABASES, b"\xfe\x04\x04\x01h\x01\x01f\x01v"].concat());
        let text = link.sent[0].escape_ascii().to_string();
        assert!(text.contains(r"\xfe\x00\xfb\x01\x00\x00\x05price\x03100\xff"), "{text}");
        let lost = "database: value in a database that the replica lacks";
        let keys = [r#"(key "price" in database 3)"#, r#"(key "h" in database 4)"#];
        assert_eq!(losses(&link), keys.map(|key| format!("{lost} {key}")));
    }
}

#[test]
fn the_selection_of_a_missing_database_is_refused() {
    for releases in [SAME, OLDER] {
        let mut link = streaming(asked(releases, [databases(1), databases(16)], LossPolicy::Refuse), b"");
        link.sent = Default::default();
        link.master(command("SELECT 0") + &command("SET price 100"));
        assert_eq!(link.replica_got(), command("SELECT 0") + &command("SET price 100"));
        link.master(command("SELECT 3") + &command("SET price 7"));
        assert_eq!(link.replica_got(), "");
        assert!(matches!(link.refusal(), Refusal::Loss { loss, .. } if loss.kind == "database"));
    }
}

/// Opens a streaming link to a replica that has only two databases and uses its own replication ID.
fn degraded() -> Link {
    let mut link = Link::open(Some(SAME[0]), Some(SAME[1]), Mode::Auto, LossPolicy::Degrade);
    link.capabilities = [databases(2), databases(16)];
    // The replica has left its master's own stream.
    link.saved[0] = Some(bytes::Bytes::from_static(&[2]));
    link.handshake(ID, "101");
    link.master("+CONTINUE\r\n");
    assert!(link.replica_got().ends_with(&format!("+CONTINUE {OWN_ID}\r\n")));
    link.notes.clear();
    link
}

/// Replicates one command in database `db`, and returns the commands that the replica receives and the losses reported.
fn replaced(db: u64, text: &str) -> (String, Vec<String>) {
    let mut link = degraded();
    link.master(command(&format!("SELECT {db}")));
    link.replica_got();
    link.master(command(text));
    let got = link.replica_got().replace(&command("PING"), "");
    (got.trim_start_matches('\n').to_owned(), losses(&link))
}

#[test]
fn commands_that_name_two_databases_leave_the_right_data() {
    let lost = |what: &str, db: u64| vec![format!("database: {what} (key \"k\" in database {db})")];
    let into = |name| format!("the result of {name} into a database that the replica lacks");
    let within = |name| format!("the command {name} in a database that the replica lacks");
    // The key leaves the database.
    assert_eq!(replaced(1, "MOVE k 5"), (command("DEL k"), lost(&into("MOVE"), 1)));
    assert_eq!(replaced(1, "COPY k l DB 5 REPLACE"), (String::new(), lost(&into("COPY"), 1)));
    for text in ["MOVE k 0", "COPY k l DB 1", "COPY k l", "SWAPDB 0 1"] {
        assert_eq!(replaced(1, text), (command(text), vec![]));
    }
    // The replica lacks the value that comes from the other database.
    assert_eq!(replaced(5, "MOVE k 0"), (String::new(), lost(&within("MOVE"), 5)));
    assert_eq!(replaced(5, "COPY k l"), (String::new(), lost(&within("COPY"), 5)));
    let (got, copy) = replaced(5, "copy k l REPLACE DB 1");
    assert!(got.contains("redis.call('DEL',KEYS[1])") && got.ends_with("$1\r\nl\r\n$1\r\n1\r\n"), "{got}");
    assert_eq!(copy, lost(&within("copy"), 5));
    for selected in [1, 5] {
        assert_eq!(replaced(selected, "SWAPDB 5 6"), (String::new(), vec![]));
        for swap in ["SWAPDB 0 5", "SWAPDB 5 0"] {
            let (got, swapped) = replaced(selected, swap);
            assert!(got.contains("redis.call('FLUSHDB')") && got.ends_with("$1\r\n0\r\n"), "{got}");
            assert_eq!(swapped, ["database: a database that changed places with one that the replica lacks"]);
        }
        for text in ["FLUSHALL", "PUBLISH channel message", "FUNCTION FLUSH"] {
            assert_eq!(replaced(selected, text), (command(text), vec![]));
        }
    }
}

#[test]
fn a_replica_that_no_longer_lacks_the_selected_database_gets_a_full_sync() {
    let mut link = degraded();
    link.master(command("SELECT 5") + &command("SET k v"));
    let got = link.replica_got().len();
    let saved = link.saved_own_stream();
    let psync = |capabilities, on_loss| {
        let mut next = Link::open(Some(OLDER[0]), Some(OLDER[1]), Mode::Auto, on_loss);
        next.capabilities = capabilities;
        next.saved[0] = saved.clone();
        next.handshake(OWN_ID, &(101 + got).to_string());
        next.master_got().rsplit("PSYNC").next().unwrap().contains("-1")
    };
    assert!(!psync([databases(2), databases(16)], LossPolicy::Degrade));
    assert!(psync([databases(16), databases(16)], LossPolicy::Degrade));
    assert!(psync([databases(2), databases(16)], LossPolicy::Refuse));
}

#[test]
fn commands_of_a_shared_module_pass_and_others_are_lost() {
    let master = [("ReJSON", 2), ("bf", 2)];
    for releases in [SAME, OLDER] {
        let capabilities = || [modules(&[("ReJSON", 2), ("bf", 1)]), modules(&master)];
        let mut link = streaming(asked(releases, capabilities(), LossPolicy::Degrade), b"");
        link.sent = Default::default();
        link.master(command("JSON.SET k $ 1"));
        assert_eq!(link.replica_got(), command("JSON.SET k $ 1"));
        link.master(command("BF.ADD k 1"));
        assert!(!link.replica_got().contains("BF.ADD"));
        assert_eq!(
            losses(&link),
            [
                "module-command: the command BF.ADD is of a module that the replica lacks (key \"k\" in database 0)"
            ]
        );
    }
    let both = asked(SAME, [modules(&master), modules(&master)], LossPolicy::Refuse);
    assert_eq!(verdict(&both), Verdict::Same.label());
}

const LIBRARY: &str = "#!js name=own\nserver.register_function('f', f)";

/// Returns snapshot items for a function library with the given code, followed by one key.
fn with_library(code: &str) -> Vec<u8> {
    let len = u8::try_from(code.len()).unwrap();
    [b"\xf5\x40", &[len][..], code.as_bytes(), b"\xfe\0\0\x01k\x01v"].concat()
}

/// A server exits if a snapshot contains a function library for a scripting engine that it doesn't have.
#[test]
fn a_function_library_goes_only_to_a_replica_with_its_engine() {
    let engine = || modules(&[("lua", 1), ("js-engine", 1)]);
    let lua = || modules(&[("lua", 1)]);
    for releases in [["valkey-9.1"; 2], ["valkey-9.0", "valkey-9.1"], ["redis-8.0.6", "valkey-9.1"]] {
        let refused = asked(releases, [lua(), engine()], LossPolicy::Refuse);
        let refused = streaming(refused, &with_library(LIBRARY));
        let Refusal::Loss { loss, .. } = refused.refusal() else { panic!("{:?}", refused.refusal()) };
        let lost = "function-library: library own for the engine js, which the replica lacks";
        assert_eq!(loss.to_string(), lost, "{releases:?}");

        let degraded = asked(releases, [lua(), engine()], LossPolicy::Degrade);
        let mut degraded = streaming(degraded, &with_library(LIBRARY));
        let text = degraded.sent[0].escape_ascii().to_string();
        assert!(text.contains(r"\xfe\x00\x00\x01k\x01v") && !text.contains("js"), "{text}");
        degraded.sent = Default::default();
        degraded.master(command("SET k v"));
        degraded.master(format!("*3\r\n$8\r\nFUNCTION\r\n$4\r\nLOAD\r\n${}\r\n{LIBRARY}\r\n", LIBRARY.len()));
        assert!(!degraded.replica_got().contains("js"));
        assert_eq!(losses(&degraded), [lost, lost]);
    }
    let shared = asked(["valkey-9.0", "valkey-9.1"], [engine(), engine()], LossPolicy::Refuse);
    let shared = streaming(shared, &with_library(LIBRARY));
    assert!(shared.sent[0].escape_ascii().to_string().contains("#!js name=own\\nserver"));
}

#[test]
fn a_valkey_without_the_module_lua_gets_neither_libraries_nor_scripts() {
    let (lua, none) = (|| modules(&[("lua", 1)]), || modules(&[]));
    let code = "#!lua name=own\nserver.register_function('f', f)";
    let link = streaming(asked(["valkey-9.1"; 2], [none(), lua()], LossPolicy::Refuse), &with_library(code));
    assert!(link.refusal().to_string().contains("library own for the engine lua"), "{}", link.refusal());
    // Neither store can have such a library.
    assert_eq!(verdict(&asked(["valkey-9.1"; 2], [none(), none()], LossPolicy::Refuse)), "same");

    for (replica, is_lost) in [(none(), true), (lua(), false)] {
        let link = asked(["valkey-9.1", "redis-8.2"], [replica, none()], LossPolicy::Degrade);
        let mut link = streaming(link, b"");
        link.sent = Default::default();
        link.master(command("XACKDEL s g KEEPREF IDS 1 1-1"));
        assert!(!link.replica_got().contains("EVAL"));
        let lost = losses(&link);
        assert_eq!(lost.iter().any(|loss| loss.contains("load the module lua")), is_lost, "{lost:?}");
    }
}

/// Starts a handshake between two Redis 8.0 servers, on a link that is pinned by an upgrade from 7.0.
fn upgraded(capabilities: [Capabilities; 2], on_loss: LossPolicy) -> Link {
    let upgrade = Mode::Upgrade("redis-7.0".parse().unwrap());
    let mut link = Link::open(Some("redis-8.0.6"), Some("redis-8.0.6"), upgrade, on_loss);
    link.capabilities = capabilities;
    link.handshake("?", "-1");
    link
}

#[test]
fn a_pin_gives_way_only_to_content_that_the_replicas_own_release_can_hold() {
    let is_exceeded = |link: &Link| {
        let fault = link.fault.as_ref().map(|fault| &fault.kind);
        matches!(fault, Some(FaultKind::ExceedsPin(_)))
    };
    let started = |on_loss| {
        let mut link = upgraded([databases(2), databases(16)], on_loss);
        link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
        link.master([EMPTY_12, MARK.as_bytes()].concat());
        link.replica(command("REPLCONF ACK 100"));
        link
    };
    for on_loss in [LossPolicy::Refuse, LossPolicy::Degrade] {
        let mut link = started(on_loss);
        link.master(command("HPEXPIREAT h 1999999999999 FIELDS 1 f"));
        assert!(is_exceeded(&link), "{:?}", link.fault);
        assert_eq!(losses(&link), [""; 0], "nothing is lost");
    }
    let mut refused = started(LossPolicy::Refuse);
    refused.master(command("SELECT 5"));
    assert!(matches!(refused.refusal(), Refusal::Loss { loss, .. } if loss.kind == "database"));
    let mut degraded = started(LossPolicy::Degrade);
    degraded.master(command("SELECT 5") + &command("SET k v"));
    assert_eq!(degraded.fault, None);
}

/// A link stays pinned to the old release if a command that this release lacks stores no data, or only data that it supports.
#[test]
fn a_pin_stays_if_the_old_release_lacks_only_the_command() {
    for on_loss in [LossPolicy::Refuse, LossPolicy::Degrade] {
        let upgrade = Mode::Upgrade("redis-6.0".parse().unwrap());
        let mut link = Link::open(Some("redis-8.0.6"), Some("redis-8.0.6"), upgrade, on_loss);
        link.names[0] = Ok(&[("EVAL", "")]);
        link.handshake("?", "-1");
        link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
        link.master([EMPTY_12, MARK.as_bytes()].concat());
        link.replica(command("REPLCONF ACK 100"));
        link.sent = Default::default();
        let commands = [
            "SPUBLISH channel message",
            "GEOSEARCHSTORE near all FROMLONLAT 1 1 BYBOX 2 2 km",
            // Its translation is a script, which this replica can't execute.
            "COPY near other",
            "RENAME near nearest",
        ];
        for text in commands {
            link.master(command(text));
            assert_eq!(link.replica_got().trim_start(), command(text), "{:?}", link.fault);
        }
        assert_eq!((losses(&link), &link.fault), (vec![], &None));
        link.master(command("HPEXPIREAT h 1999999999999 FIELDS 1 f"));
        assert!(matches!(link.fault.as_ref().unwrap().kind, FaultKind::ExceedsPin(_)));
    }
}

#[test]
fn a_pinned_replica_gets_what_was_left_out_for_its_old_release() {
    let resumes = |capabilities| {
        let upgrade = Mode::Upgrade("redis-7.0".parse().unwrap());
        let mut link = Link::open(Some("redis-8.0.6"), Some("redis-8.0.6"), upgrade, LossPolicy::Degrade);
        link.capabilities = capabilities;
        // The replica follows by its master's ID, and lacks content.
        link.saved[0] = Some(bytes::Bytes::from_static(&[0x83]));
        link.handshake(ID, "101");
        link.master_got().ends_with(&command(&format!("PSYNC {ID} 101")))
    };
    assert!(!resumes([databases(16), databases(16)]));
    // No release can hold the content of a database that the replica lacks.
    assert!(resumes([databases(2), databases(16)]));
}

#[test]
fn an_old_replica_with_fewer_databases_follows_by_its_masters_id() {
    for release in ["redis-5.0", "redis-6.0"] {
        let mut link = asked([release; 2], [databases(2), databases(16)], LossPolicy::Degrade);
        link.sent = Default::default();
        link.master(format!("+FULLRESYNC {ID} 100\r\n"));
        assert_eq!(link.replica_got(), format!("+FULLRESYNC {ID} 100\r\n"), "{release}");
    }
}
