//! Tests the AOF format that is written for each release.

use segue_core::{FaultKind, LossPolicy, Refusal};
use segue_redis::aof::{Ending, Layout, layout};

use crate::support::{SNAPSHOT, command, commands, degraded, rewrite};

#[test]
fn an_aof_is_a_folder_from_7_0_on() {
    for (release, expected) in [("redis-6.2", Layout::File), ("redis-7.0", Layout::Folder)] {
        assert_eq!(layout(&release.parse().unwrap()), Some(expected));
    }
    assert_eq!(layout(&"other-7.0".parse().unwrap()), None);
}

#[test]
fn commands_are_rewritten_as_on_a_link() {
    let log = commands(&["SELECT 0", "SET k v PXAT 1999999999999", "lpop l 2", "SET k w"]);
    let older = commands(&[
        "SELECT 0",
        "MULTI",
        "SET k v",
        "PEXPIREAT k 1999999999999",
        "EXEC",
        "LTRIM l 2 -1",
        "SET k w",
    ]);
    assert_eq!(degraded(&[&log], "redis-6.0").text(), older);
}

#[test]
fn a_transaction_stays_one() {
    let log = commands(&["MULTI", "SET k v PXAT 1999999999999", "EXEC"]);
    let older = commands(&["MULTI", "SET k v", "PEXPIREAT k 1999999999999", "EXEC"]);
    assert_eq!(degraded(&[&log], "redis-6.0").text(), older);
}

#[test]
fn annotations_stay_only_where_they_are_understood() {
    let log = ["#TS:1628217470\r\n", &command("SET k v"), "#TS:1628217471\r\n"].concat();
    assert_eq!(degraded(&[&log], "redis-7.0").text(), log);
    assert_eq!(degraded(&[&log], "redis-6.2").text(), command("SET k v"));
}

#[test]
fn a_snapshot_before_the_commands_is_rewritten_too() {
    let file = [SNAPSHOT, command("SET a b").as_bytes()].concat();
    let outcome = rewrite(&[&file], "redis-6.2", LossPolicy::Refuse).unwrap();
    let [out] = &outcome.files[..] else { panic!("{outcome:?}") };
    assert!(out.starts_with(b"REDIS0009\xfe\x00\x00\x01k\x01v\xff"), "{}", out.escape_ascii());
    assert!(out.ends_with(command("SET a b").as_bytes()), "{}", out.escape_ascii());
    assert_eq!(outcome.endings, [Ending::Whole]);
}

/// A server starts loading each file of an AOF directory in database 0. If the files were simply concatenated, the previous file's
/// database would stay selected.
#[test]
fn joined_files_begin_in_their_own_database() {
    let first = commands(&["SELECT 3", "SET a 1"]);
    let second =
        ["#TS:1\r\n".to_owned(), command("SET b 2"), command("SELECT 3"), command("SET c 3")].concat();
    let joined = commands(&[
        "SELECT 3", "SET a 1", "SELECT 0", "SET b 2", "SELECT 3", "SET c 3", "SELECT 0", "SET b 2",
    ]);
    let third = command("SET b 2");
    assert_eq!(degraded(&[&first, &second, &third], "redis-6.2").text(), joined);
    let separate = [first.as_str(), &second, &third].concat();
    assert_eq!(degraded(&[&first, &second, &third], "redis-7.0").text(), separate);

    let selects = commands(&["SELECT 1", "SET b 2"]);
    assert_eq!(degraded(&[&first, &selects], "redis-6.2").text(), first + &selects);
}

#[test]
fn a_snapshot_is_refused_between_joined_files() {
    let files: [&[u8]; 2] = [b"*1\r\n$4\r\nEXEC\r\n", SNAPSHOT];
    assert!(rewrite(&files, "redis-7.0", LossPolicy::Refuse).is_ok());
    let fault = rewrite(&files, "redis-6.2", LossPolicy::Refuse).unwrap_err();
    assert_eq!(fault.to_string(), "malformed AOF: a snapshot that is not at the start of the AOF");
}

#[test]
fn a_loss_is_refused_or_reported_with_its_database() {
    let log = commands(&["SELECT 2", "HPEXPIREAT h 1999999999999 FIELDS 1 f", "JSON.SET d $ 1", "SET k v"]);
    let outcome = degraded(&[&log], "redis-6.0");
    assert_eq!(outcome.text(), commands(&["SELECT 2", "SET k v"]));
    let reported: Vec<_> = outcome.losses.iter().map(|loss| (loss.kind, loss.key_text(), loss.db)).collect();
    assert_eq!(
        reported,
        [("hash-field-ttl", Some("h".to_owned()), 2), ("unknown-command", Some("d".to_owned()), 2)]
    );
    let fault = rewrite(&[log.as_bytes()], "redis-6.0", LossPolicy::Refuse).unwrap_err();
    assert!(matches!(fault, FaultKind::Refused(Refusal::Loss { .. })), "{fault}");
}

/// The 64-bit ID of the module type `scdtype00`.
const MODULE_ID: &[u8] = b"\x81\xb1\xc7\x6d\xca\x97\xb4\xd0\x01";

/// Servers whose file formats are compatible can still have different modules loaded.
#[test]
fn content_of_modules_is_left_out_where_everything_else_passes() {
    // Opcode 247, then the number 5. Type 7, key `m`, then the number 0.
    let data = [b"\xf7", MODULE_ID, b"\x02\x01\x02\x05\x00"].concat();
    let value = [b"\x07\x01m", MODULE_ID, b"\x02\x00\x00"].concat();
    let (header, rest) = SNAPSHOT.split_at(9);
    let base = [header, &data, &rest[..2], &value, &rest[2..]].concat();
    let payload = [b"\x07", MODULE_ID, b"\x02\x00\x00\x0c\x00\0\0\0\0\0\0\0\0"].concat();
    let restore = [
        format!("*4\r\n$7\r\nRESTORE\r\n$1\r\nr\r\n$1\r\n0\r\n${}\r\n", payload.len()).as_bytes(),
        &payload,
        b"\r\n",
    ]
    .concat();
    let log = [&restore, commands(&["JSON.SET d $ 1", "SET k v IFEQ w"]).as_bytes()].concat();

    let outcome = rewrite(&[&base, &log], "redis-8.4", LossPolicy::Degrade).unwrap();
    assert!(
        outcome.files[0].starts_with(&SNAPSHOT[..SNAPSHOT.len() - 8]),
        "{}",
        outcome.files[0].escape_ascii()
    );
    assert_eq!(outcome.files[1], commands(&["DEL r", "SET k v IFEQ w"]));
    let losses: Vec<_> = outcome.losses.iter().map(|loss| (loss.kind, loss.key_text())).collect();
    let key = |key: &str| Some(key.to_owned());
    let expected = [
        ("module-aux", None),
        ("module-type", key("m")),
        ("module-type", key("r")),
        ("unknown-command", key("d")),
    ];
    assert_eq!(losses, expected);
    for file in [&base[..], &log] {
        let fault = rewrite(&[file], "redis-8.4", LossPolicy::Refuse).unwrap_err();
        assert!(matches!(fault, FaultKind::Refused(Refusal::Loss { .. })), "{fault}");
    }
}

#[test]
fn files_without_modules_stay_the_same_up_to_the_last_byte() {
    let mut restore = "*4\r\n$7\r\nRESTORE\r\n$1\r\nr\r\n$1\r\n0\r\n$99\r\n".to_owned();
    restore += &"\x01".repeat(99);
    restore += "\r\n";
    let log = commands(&["SELECT 3", "MULTI", "HSETEX h FIELDS 1 f v", "EXEC"]) + "#TS:1\r\n" + &restore;
    let file = [SNAPSHOT, log.as_bytes()].concat();
    for to in ["redis-8.0.6", "redis-8.2", "redis-8.4", "redis-8.10"] {
        let outcome = rewrite(&[&file], to, LossPolicy::Refuse).unwrap();
        assert_eq!(outcome.files[0], file, "{to}");
        assert_eq!(outcome.endings, [Ending::Whole]);
    }
}

#[test]
fn input_that_no_server_writes_is_malformed() {
    for bytes in [&b"\n"[..], b"*0\r\n", b"*1\r\n$4\r\nPING\r\nSET k v\r\n", b"*x\r\n"] {
        let fault = rewrite(&[bytes], "redis-6.0", LossPolicy::Degrade).unwrap_err();
        assert_eq!(fault.label(), "malformed", "{}", bytes.escape_ascii());
    }
    let endless = [b'#'; 2000];
    assert!(rewrite(&[&endless], "redis-7.0", LossPolicy::Degrade).is_err());
}
