//! AOF directories, and files of a known release.

use super::*;

/// An AOF fragment with the commands `SELECT 0` and `SET k v`.
const COMMAND: &[u8] = b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";
/// An AOF fragment with `HPEXPIREAT h 1 FIELDS 1 f`, a command that older releases don't support.
const NEWER: &[u8] =
    b"*6\r\n$10\r\nHPEXPIREAT\r\n$1\r\nh\r\n$1\r\n1\r\n$6\r\nFIELDS\r\n$1\r\n1\r\n$1\r\nf\r\n";
const BASE: &str = "appendonly.aof.1.base.rdb";
const INCREMENT: &str = "appendonly.aof.1.incr.aof";
const MANIFEST: &str = "file appendonly.aof.1.base.rdb seq 1 type b\n\
                        file appendonly.aof.1.incr.aof seq 1 type i startoffset 3\n";

fn directory(increment: &[&[u8]], to: &str) -> Case {
    let mut case = Case::new(&[], LossChoice::Refuse);
    fs::remove_file(&case.args.input).unwrap();
    case.args.input = case.directory.path().join("appendonlydir");
    case.args.from = Some("redis-8.0".parse().unwrap());
    case.args.to = to.parse().unwrap();
    case.args.output = case.directory.path().join("out");
    fs::create_dir(&case.args.input).unwrap();
    let write = |name: &str, bytes: &[u8]| fs::write(case.args.input.join(name), bytes).unwrap();
    write(BASE, &[HEAD, STRING, TAIL].concat());
    write(INCREMENT, &increment.concat());
    write("appendonly.aof.manifest", MANIFEST.as_bytes());
    write("temp-appendonly.aof.manifest", b"");
    case
}

async fn assert_refused(case: &Case, exit: Exit, message: &str) {
    let before = case.files();
    let failure = run(&case.args).await.unwrap_err();
    assert_eq!(failure.exit, exit, "{}", failure.message);
    assert!(failure.message.contains(message), "{}", failure.message);
    assert_eq!(case.files(), before, "files were left behind");
}

#[tokio::test]
async fn a_folder_is_converted_file_by_file() {
    use std::os::unix::fs::PermissionsExt;
    let case = directory(&[COMMAND], "redis-7.0");
    fs::set_permissions(&case.args.input, fs::Permissions::from_mode(0o750)).unwrap();
    fs::set_permissions(case.args.input.join(BASE), fs::Permissions::from_mode(0o640)).unwrap();
    run(&case.args).await.unwrap();
    let out = |name: &str| fs::read(case.args.output.join(name)).unwrap();
    assert!(out(BASE).starts_with(b"REDIS0010"), "{}", out(BASE).escape_ascii());
    assert_eq!(out(INCREMENT), COMMAND);
    assert_eq!(out("appendonly.aof.manifest"), MANIFEST.replace(" startoffset 3", "").as_bytes());
    assert_eq!(fs::read_dir(&case.args.output).unwrap().count(), 3);
    assert_eq!((mode_of(&case.args.output), mode_of(&case.args.output.join(BASE))), (0o750, 0o640));
    assert_eq!(case.files(), ["appendonlydir", "out"]);
}

#[tokio::test]
async fn a_folder_can_have_names_with_blanks() {
    let case = directory(&[COMMAND], "redis-7.0");
    fs::rename(case.args.input.join(BASE), case.args.input.join("my base.rdb")).unwrap();
    let manifest = MANIFEST.replace(BASE, "\"my base.rdb\"");
    fs::write(case.args.input.join("appendonly.aof.manifest"), &manifest).unwrap();
    run(&case.args).await.unwrap();
    assert!(fs::read(case.args.output.join("my base.rdb")).unwrap().starts_with(b"REDIS0010"));
    let written = fs::read_to_string(case.args.output.join("appendonly.aof.manifest")).unwrap();
    assert_eq!(written, manifest.replace(" startoffset 3", ""));
}

#[tokio::test]
async fn a_folder_becomes_one_file_for_releases_without_aof_folders() {
    let case = directory(&[COMMAND], "redis-6.0");
    run(&case.args).await.unwrap();
    let out = case.output();
    assert!(out.starts_with(b"REDIS0009") && out.ends_with(COMMAND), "{}", out.escape_ascii());
}

#[tokio::test]
async fn an_existing_folder_is_never_replaced() {
    let mut case = directory(&[COMMAND], "redis-7.0");
    case.args.output = case.args.input.clone();
    assert_refused(&case, Exit::Failed, "it exists already").await;
    case.args.output = case.directory.path().join("no/such");
    assert_refused(&case, Exit::Failed, "cannot write ").await;
}

#[tokio::test]
async fn a_refused_folder_leaves_nothing_behind() {
    let case = directory(&[COMMAND, NEWER], "redis-7.0");
    assert_refused(&case, Exit::Failed, "refused: redis-7.0 cannot represent hash-field-ttl: ").await;
    let case = directory(&[COMMAND, b"SET k v\r\n"], "redis-7.0");
    let message = format!("IN/{INCREMENT} at byte {}: malformed AOF: \"S\" where a command", COMMAND.len());
    assert_refused(&case, Exit::Failed, &message).await;
}

#[tokio::test]
async fn a_folder_requires_the_release_that_wrote_it() {
    let mut case = directory(&[COMMAND], "redis-7.0");
    case.args.from = None;
    assert_refused(&case, Exit::Usage, "add --from RELEASE").await;
    case.args.from = Some("redis-6.2".parse().unwrap());
    assert_refused(&case, Exit::Usage, "this release keeps its AOF in one file").await;
    case.args.from = Some("mariadb-11.4".parse().unwrap());
    assert_refused(&case, Exit::Usage, "segue: --from mariadb-11.4: unknown release").await;
}

#[tokio::test]
async fn a_folder_needs_its_manifest_and_its_files() {
    let case = directory(&[COMMAND], "redis-7.0");
    fs::remove_file(case.args.input.join(INCREMENT)).unwrap();
    assert_refused(&case, Exit::Failed, "appendonly.aof.1.incr.aof: No such file").await;
    fs::write(case.args.input.join("appendonly.aof.manifest"), "file a\n").unwrap();
    assert_refused(&case, Exit::Failed, "malformed AOF manifest: line 1: file a").await;
    fs::remove_file(case.args.input.join("appendonly.aof.manifest")).unwrap();
    assert_refused(&case, Exit::Usage, "is a directory without an AOF manifest").await;
}

#[tokio::test]
async fn an_incomplete_end_is_left_out() {
    let mut case = directory(&[COMMAND, COMMAND.get(..40).unwrap()], "redis-6.0");
    run(&case.args).await.unwrap();
    // The snapshot, SELECT and SET, and the complete SELECT.
    let kept = [COMMAND, COMMAND.get(..23).unwrap()].concat();
    assert!(case.output().ends_with(&kept), "{}", case.output().escape_ascii());

    fs::write(case.args.input.join("appendonly.aof.2.incr.aof"), COMMAND).unwrap();
    let manifest = format!("{MANIFEST}file appendonly.aof.2.incr.aof seq 2 type i\n");
    fs::write(case.args.input.join("appendonly.aof.manifest"), manifest).unwrap();
    assert_refused(&case, Exit::Failed, "incr.aof is incomplete: its 90 bytes end inside a command").await;

    case.args.input = case.args.input.join(INCREMENT);
    case.args.output = "/dev/null".into();
    assert_refused(&case, Exit::Failed, "was already written and can't be taken back").await;
}

#[tokio::test]
async fn files_that_the_release_understands_are_copied() {
    let mut case = directory(&[COMMAND, NEWER], "redis-8.2");
    run(&case.args).await.unwrap();
    assert_eq!(fs::read(case.args.output.join(INCREMENT)).unwrap(), [COMMAND, NEWER].concat());
    case.args.input = case.args.output.join(BASE);
    case.args.output = case.directory.path().join("file");
    run(&case.args).await.unwrap();
    assert_eq!(case.output(), [HEAD, STRING, TAIL].concat());
}

#[tokio::test]
async fn data_of_a_module_is_refused_where_the_rest_would_be_copied() {
    let mut case = directory(&[COMMAND, b"*3\r\n$8\r\nJSON.SET\r\n$1\r\nd\r\n$1\r\n1\r\n"], "redis-8.2");
    assert_refused(&case, Exit::Failed, "of a module that both servers have, name that with --modules").await;
    case.args.loss = LossChoice::Degrade;
    run(&case.args).await.unwrap();
    assert_eq!(fs::read(case.args.output.join(INCREMENT)).unwrap(), COMMAND);
}

#[tokio::test]
async fn content_of_a_module_that_the_target_has_too_is_kept() {
    let json = b"*3\r\n$8\r\nJSON.SET\r\n$1\r\nd\r\n$1\r\n1\r\n";
    for (modules, is_kept) in [("ReJSON", true), ("all", true), ("bf", false)] {
        for to in ["redis-8.2", "redis-6.0"] {
            let mut case = directory(&[COMMAND, json], to);
            case.args.modules = vec![modules.to_owned()];
            assert_eq!(run(&case.args).await.is_ok(), is_kept, "{modules} for {to}");
            if is_kept && to == "redis-8.2" {
                assert_eq!(fs::read(case.args.output.join(INCREMENT)).unwrap(), [COMMAND, json].concat());
            }
        }
    }
}

#[tokio::test]
async fn a_command_that_both_stores_have_renamed_keeps_its_name() {
    let text = b"*2\r\n$3\r\nzap\r\n$1\r\nk\r\n*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n";
    let mut case = directory(&[text], "redis-8.2");
    assert_refused(&case, Exit::Failed, "if both have renamed a command, add --renamed COMMAND=NAME").await;
    case.args.renamed = vec![("del".to_owned(), "zap".to_owned())];
    run(&case.args).await.unwrap();
    // The server that wrote the file deletes expired keys under the original name, which the target lacks.
    let zap = b"*2\r\n$3\r\nzap\r\n$1\r\nk\r\n";
    assert_eq!(fs::read(case.args.output.join(INCREMENT)).unwrap(), zap.repeat(2));
}

#[tokio::test]
async fn a_database_that_the_target_lacks_is_refused_or_left_out() {
    let select = |db: char| format!("*2\r\n$6\r\nSELECT\r\n$1\r\n{db}\r\n").into_bytes();
    let append = b"*3\r\n$6\r\nAPPEND\r\n$1\r\nk\r\n$1\r\nv\r\n";
    let log = [&select('3')[..], append, &select('1'), append].concat();
    for to in ["redis-8.2", "redis-8.0.6"] {
        let mut case = directory(&[&log], to);
        case.args.databases = Some(2);
        assert_refused(&case, Exit::Failed, "cannot represent database: ").await;
        case.args.loss = LossChoice::Degrade;
        run(&case.args).await.unwrap();
        let kept = fs::read(case.args.output.join(INCREMENT)).unwrap();
        assert_eq!(kept, [&select('1')[..], append].concat(), "{to}");
    }
}

#[tokio::test]
async fn without_from_only_snapshots_are_accepted() {
    let case = Case::new(&[HEAD, STRING, TAIL, COMMAND], LossChoice::Refuse);
    assert_refused(&case, Exit::Failed, "add --from RELEASE").await;
    let case = Case::new(&[COMMAND], LossChoice::Refuse);
    assert_refused(&case, Exit::Failed, "add --from RELEASE").await;
    let case = Case::new(&[b"hello, world"], LossChoice::Refuse);
    assert_refused(&case, Exit::Failed, "IN at byte 0: malformed RDB header").await;
}
