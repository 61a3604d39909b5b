//! Conversions of single RDB files.

use std::{
    fs,
    os::unix::fs::symlink,
    path::Path,
    sync::{Arc, mpsc},
};

use segue_ops::Event;
use serde_json::json;

use super::*;
use crate::cli::{Exit, LossChoice};

/// Start of a dump: magic and version 12, then `SELECTDB 0`.
const HEAD: &[u8] = b"REDIS0012\xfe\x00";
/// An RDB string entry (type 0) with the key `k` and the value `v`.
const STRING: &[u8] = b"\x00\x01k\x01v";
/// An RDB function library entry: opcode 245 (`FUNCTION2`) followed by the library's code.
const FUNCTION: &[u8] = b"\xf5\x10#!lua name=mylib";
/// The end of an RDB file: the EOF opcode (255) and a zero checksum, which disables verification.
const TAIL: &[u8] = b"\xff\0\0\0\0\0\0\0\0";

mod directory;

struct Case {
    directory: tempfile::TempDir,
    args: ConvertArgs,
}

impl Case {
    fn new(input: &[&[u8]], loss: LossChoice) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (input_path, output) = (directory.path().join("in.rdb"), directory.path().join("out.rdb"));
        fs::write(&input_path, input.concat()).unwrap();
        let to = "redis-6.0".parse().unwrap();
        let args = ConvertArgs {
            to,
            from: None,
            loss,
            modules: Vec::new(),
            databases: None,
            renamed: Vec::new(),
            input: input_path,
            output,
            json: false,
        };
        Self { directory, args }
    }

    fn files(&self) -> Vec<String> {
        let entries = fs::read_dir(self.directory.path()).unwrap();
        let mut names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    fn output(&self) -> Vec<u8> {
        fs::read(&self.args.output).unwrap()
    }
}

async fn convert(args: &ConvertArgs) -> Result<String, Failure> {
    super::convert(args, &(Arc::new(drop) as Progress)).await
}

/// Runs the conversion without printing its report to stderr.
async fn run(args: &ConvertArgs) -> Result<(), Failure> {
    convert(args).await.map(drop)
}

fn mode_of(path: &Path) -> u32 {
    use std::os::unix::fs::PermissionsExt;
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

/// Asserts that `rdb` has the RDB version of Redis 6.0 and ends with the `STRING` entry. The checksum is ignored.
fn assert_old_string(rdb: &[u8]) {
    assert!(rdb.starts_with(b"REDIS0009"), "{}", rdb.escape_ascii());
    let body = rdb.get(..rdb.len() - 8).unwrap();
    assert!(body.ends_with(&[STRING, b"\xff"].concat()), "{}", rdb.escape_ascii());
}

#[tokio::test]
async fn a_file_is_rewritten() {
    let case = Case::new(&[HEAD, STRING, TAIL], LossChoice::Refuse);
    run(&case.args).await.unwrap();
    assert_old_string(&case.output());
    assert_eq!(case.files(), ["in.rdb", "out.rdb"]);
}

#[tokio::test]
async fn the_report_can_be_json() {
    let mut case = Case::new(&[HEAD, FUNCTION, STRING, TAIL], LossChoice::Degrade);
    case.args.json = true;
    let report: serde_json::Value = serde_json::from_str(&convert(&case.args).await.unwrap()).unwrap();
    assert_eq!(report["written_bytes"], case.output().len());
    assert_eq!(report["copied"], false);
    let loss = &report["losses"][0];
    assert_eq!(
        (&loss["kind"], &loss["grade"], &loss["count"]),
        (&json!("function-library"), &json!("data"), &json!(1))
    );
    assert!(loss["names"][0].as_str().unwrap().contains("mylib"), "{report}");
}

#[tokio::test]
async fn databases_that_a_cluster_lacks_are_named() {
    let mut case = Case::new(&[HEAD, STRING, b"\xfe\x03", STRING, TAIL], LossChoice::Refuse);
    let report = convert(&case.args).await.unwrap();
    assert!(report.contains("it uses databases up to 3: for a server with fewer"), "{report}");
    case.args.databases = Some(16);
    assert!(!convert(&case.args).await.unwrap().contains("databases"));
}

#[tokio::test]
async fn content_without_an_older_form_is_refused_and_nothing_is_written() {
    let case = Case::new(&[HEAD, STRING, FUNCTION, TAIL], LossChoice::Refuse);
    fs::write(&case.args.output, "old content").unwrap();
    let failure = run(&case.args).await.unwrap_err();
    assert_eq!(failure.exit, Exit::Failed);
    let message = &failure.message;
    assert!(
        message.starts_with("segue: refused: redis-6.0 cannot represent function-library: "),
        "{message}"
    );
    assert!(message.contains("mylib"), "{message}");
    assert!(message.ends_with("\nsegue: OUT is unchanged"), "{message}");
    assert_eq!(case.output(), b"old content");
    assert_eq!(case.files(), ["in.rdb", "out.rdb"]);
}

#[tokio::test]
async fn content_without_an_older_form_is_left_out_if_allowed() {
    let case = Case::new(&[HEAD, FUNCTION, STRING, TAIL], LossChoice::Degrade);
    run(&case.args).await.unwrap();
    assert_old_string(&case.output());
}

#[tokio::test]
async fn a_file_is_rewritten_in_place() {
    let mut case = Case::new(&[HEAD, STRING, TAIL], LossChoice::Refuse);
    case.args.output = case.args.input.clone();
    run(&case.args).await.unwrap();
    assert_old_string(&case.output());
    assert_eq!(case.files(), ["in.rdb"]);
}

#[tokio::test]
async fn symbolic_links_and_permissions_are_kept() {
    use std::os::unix::fs::PermissionsExt;
    let mut case = Case::new(&[HEAD, STRING, TAIL], LossChoice::Refuse);
    fs::set_permissions(&case.args.input, fs::Permissions::from_mode(0o640)).unwrap();
    run(&case.args).await.unwrap();
    assert_eq!(mode_of(&case.args.output), 0o640, "a new file has the permissions of IN");

    let file = case.args.output.clone();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o604)).unwrap();
    case.args.output = case.directory.path().join("link.rdb");
    symlink(&file, &case.args.output).unwrap();
    run(&case.args).await.unwrap();
    assert!(fs::symlink_metadata(&case.args.output).unwrap().is_symlink(), "the link was replaced");
    assert_eq!(mode_of(&file), 0o604, "a replaced file keeps its permissions");
}

#[tokio::test]
async fn a_device_is_written_to_and_not_replaced() {
    let mut case = Case::new(&[HEAD, STRING, TAIL], LossChoice::Refuse);
    case.args.output = "/dev/null".into();
    run(&case.args).await.unwrap();
    assert!(!fs::metadata("/dev/null").unwrap().is_file(), "/dev/null was replaced");
}

#[tokio::test]
async fn errors_name_the_position_of_the_damage() {
    let truncated = Case::new(&[HEAD, STRING], LossChoice::Refuse);
    let message = run(&truncated.args).await.unwrap_err().message;
    assert!(message.starts_with("segue: IN at byte 16: the stream ended inside "), "{message}");

    let longer = Case::new(&[HEAD, STRING, TAIL, b"*1\r\n"], LossChoice::Refuse);
    let message = run(&longer.args).await.unwrap_err().message;
    assert!(
        message.starts_with("segue: IN at byte 25: malformed RDB file: it contains commands, as an AOF does"),
        "{message}"
    );

    let empty = Case::new(&[], LossChoice::Refuse);
    assert!(run(&empty.args).await.is_err());
    for case in [truncated, longer, empty] {
        assert_eq!(case.files(), ["in.rdb"]);
    }
}

/// `redis-cli --rdb -` leaves the EOF marker of a diskless transfer after the RDB data. Servers load such a file, so the
/// conversion must accept it too.
#[tokio::test]
async fn bytes_behind_an_rdb_file_are_left_out() {
    for behind in [&[b'f'; 40][..], b"\n", b"a*"] {
        let mut case = Case::new(&[HEAD, STRING, TAIL, behind], LossChoice::Refuse);
        run(&case.args).await.unwrap();
        assert_old_string(&case.output());
        case.args.from = Some("redis-8.0".parse().unwrap());
        run(&case.args).await.unwrap();
        assert_old_string(&case.output());
    }
}

#[tokio::test]
async fn the_mark_of_a_transfer_is_named() {
    for mark in ["$EOF:0123456789012345678901234567890123456789\r\n", "$25\r\n"] {
        let mut case = Case::new(&[mark.as_bytes(), HEAD, STRING, TAIL], LossChoice::Refuse);
        for from in [None, Some("redis-8.0".parse().unwrap())] {
            case.args.from = from;
            let message = run(&case.args).await.unwrap_err().message;
            assert!(message.starts_with("segue: IN: it begins with the mark of a transfer"), "{message}");
        }
    }
}

#[tokio::test]
async fn a_release_that_no_table_has_counts_as_its_neighbour() {
    for (from, to, warned) in [
        (None, "redis-7.1", &["OUT gets the form of redis-7.0, the nearest older one"][..]),
        (None, "redis-6.0", &[]),
        (Some("redis-4.0"), "redis-6.0", &["IN is read as if redis-5.0, the next newer one, wrote it"]),
        (Some("redis-6.3"), "redis-7.1", &["form of redis-7.0", "as if redis-7.0,"]),
        (
            Some("redis-99.14"),
            "redis-99.14",
            &["form of redis-", "--from redis-99.14: this Segue does not know"],
        ),
    ] {
        let mut case = Case::new(&[b"REDIS0009\xfe\x00", STRING, TAIL], LossChoice::Refuse);
        (case.args.from, case.args.to) = (from.map(|from| from.parse().unwrap()), to.parse().unwrap());
        let (sender, events) = mpsc::channel();
        let progress: Progress = Arc::new(move |event| sender.send(event).unwrap());
        super::convert(&case.args, &progress).await.unwrap();
        let line = |event| if let Event::Warning(text) = event { text + "\n" } else { String::new() };
        let warnings: String = events.try_iter().map(line).collect();
        assert_eq!(warnings.lines().count(), warned.len(), "{warnings}");
        assert!(warned.iter().all(|warning| warnings.contains(warning)), "{warnings}");
        assert_old_string(&case.output());
    }
    let mut case = Case::new(&[HEAD, STRING, TAIL], LossChoice::Refuse);
    case.args.to = "redis-4.0".parse().unwrap();
    assert!(run(&case.args).await.unwrap_err().message.starts_with("segue: --to redis-4.0: unknown release"));
}

#[tokio::test]
async fn missing_files_are_named() {
    let mut case = Case::new(&[HEAD, STRING, TAIL], LossChoice::Refuse);
    case.args.input = "/no/such/in.rdb".into();
    let message = run(&case.args).await.unwrap_err().message;
    assert_eq!(message, "segue: cannot read /no/such/in.rdb: No such file or directory (os error 2)");

    let mut case = Case::new(&[HEAD, STRING, TAIL], LossChoice::Refuse);
    case.args.output = "/no/such/out.rdb".into();
    let message = run(&case.args).await.unwrap_err().message;
    assert!(message.starts_with("segue: cannot write /no/such/out.rdb: "), "{message}");
}

#[tokio::test]
async fn an_unknown_release_is_a_wrong_command_line() {
    let mut case = Case::new(&[HEAD, STRING, TAIL], LossChoice::Refuse);
    case.args.to = "mariadb-11.4".parse().unwrap();
    let failure = run(&case.args).await.unwrap_err();
    assert_eq!(failure.exit, Exit::Usage);
    assert_eq!(
        failure.message,
        "segue: --to mariadb-11.4: unknown release; `segue verdicts redis` lists the known ones"
    );
    assert_eq!(case.files(), ["in.rdb"]);
}
