//! The recorded samples, and tests that read them.

use std::{
    fs,
    path::{Path, PathBuf},
};

use segue_lab::workspace;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::names::*;

/// The sample directories, named after the format level of the agreed state in them.
pub const FORMATS: [&str; 8] =
    ["format-1", "format-5", "format-6", "format-8", "format-9", "format-10", "format-11", "format-12"];
/// Number of losses that n2 had counted in each of [`FORMATS`].
const LOSSES: [u64; FORMATS.len()] = [44, 23, 23, 24, 24, 24, 24, 24];
/// Number of those losses that had reached the agreed state.
const AGREED_LOSSES: [u64; FORMATS.len()] = [44, 23, 23, 24, 24, 24, 23, 22];

pub fn folder(format: &str) -> PathBuf {
    workspace().join("tests/compat").join(format)
}

pub fn text(format: &str, file: &str) -> String {
    let path = folder(format).join(file);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

pub fn json<T: DeserializeOwned>(format: &str, file: &str) -> T {
    serde_json::from_str(&text(format, file))
        .unwrap_or_else(|error| panic!("tests/compat/{format}/{file} can no longer be read: {error}"))
}

/// Copies a node's state directory, so that a sidecar can write to it.
pub fn state_dir(format: &str, node: &str) -> TempDir {
    let copy = tempfile::Builder::new().prefix("segue-compat-").tempdir().unwrap();
    copy_folder(&folder(format).join(node), copy.path());
    copy
}

fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let (path, copy) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() { copy_folder(&path, &copy) } else { fs::copy(path, copy).map(drop).unwrap() }
    }
}

/// Sidecars of two releases in one mesh must derive the same state from the same entries.
#[test]
fn the_recorded_log_leads_to_the_recorded_state() {
    let common = ["claim", "command", "ended", "register", "translate"];
    for format in FORMATS {
        let own: &[&str] = match format {
            "format-1" => &["start", "seen"],
            "format-10" => &["start-with", "observe", "paused", "require-format", "role"],
            "format-11" | "format-12" => {
                &["start-with", "observe", "obstructed", "progressed", "require-format", "role"]
            }
            "format-9" => &["start-with", "observe", "obstructed", "paused", "require-format", "role"],
            _ => &["start", "observe", "paused", "raise-format"],
        };
        assert_log_leads_to_state(format, &[&common[..], own].concat());
    }
}

/// The recorded release stored this state after failed steps, a gate timeout, an automatic rollback and a manual switchover.
/// Current sidecars must make the same decisions while a sidecar of that release is in the mesh.
#[test]
fn upgrades_that_fail_lead_to_the_state_of_the_earlier_release() {
    let kinds = ["claim", "command", "ended", "register", "seen", "start", "tick"];
    assert_log_leads_to_state("format-1/failures", &kinds);
}

fn assert_log_leads_to_state(format: &str, expected: &[&str]) {
    let (mut state, mut kinds) = (State::default(), std::collections::BTreeSet::new());
    for (index, line) in text(format, "log.jsonl").lines().enumerate() {
        let entry: Value = serde_json::from_str(line).unwrap();
        assert_eq!(entry["log_id"]["index"], index);
        let Some(change) = entry["payload"]["Normal"].as_str() else { continue };
        let change: Value = serde_json::from_str(change).unwrap();
        kinds.extend(change.as_object().unwrap().keys().cloned());
        let read: Entry = serde_json::from_value(change.clone()).unwrap_or_else(|error| {
            panic!("entry {index} of {format}/log.jsonl can no longer be read: {error}\n{change}")
        });
        assert_eq!(json!(read), change, "entry {index} of {format}/log.jsonl is written in another form");
        state.apply(read);
    }
    assert!(expected.iter().all(|kind| kinds.contains(*kind)), "{kinds:?}");
    let (now, then) = (json!(state), json::<Value>(format, "state.json"));
    for (name, then) in then.as_object().unwrap() {
        assert_eq!(
            &now[name], then,
            "the entries of {format}/log.jsonl lead to a `{name}` that differs from state.json"
        );
    }
    assert_eq!(now, then);
}

#[test]
fn the_agreed_state_is_read() {
    for (format, losses) in FORMATS.into_iter().zip(AGREED_LOSSES) {
        let state: State = json(format, "state.json");
        let transaction = state.running().unwrap();
        assert_eq!((transaction.id, transaction.phase.label()), (2, "rolling"));
        assert_eq!(
            (transaction.from.to_string(), transaction.to.to_string()),
            ("redis-6.0".into(), "redis-8.0".into())
        );
        assert_eq!(transaction.topology.master().map(|name| &**name), Some("n2"));
        assert_eq!(transaction.topology.losses.values().sum::<u64>(), losses);
        let generations: Vec<_> = transaction.nodes.values().map(|node| node.generation.label()).collect();
        assert_eq!(generations, ["old", "new", "new"]);
        assert_eq!(transaction.unfinished().map(|action| action.step.label()).collect::<Vec<_>>(), ["stop"]);
        assert_eq!(state.history[0].phase.label(), "rolled-back");
    }
}

/// etcd holds the state as a single value, plus each sidecar's latest report.
#[test]
fn the_keys_of_an_etcd_are_read() {
    for format in FORMATS {
        let keys: std::collections::BTreeMap<String, String> = json(format, "etcd.json");
        let names: Vec<&str> = keys.keys().map(String::as_str).collect();
        let nodes = ["/segue/lab/nodes/n1", "/segue/lab/nodes/n2", "/segue/lab/nodes/n3"];
        assert_eq!(names, [&["/segue/lab/leader"], &nodes[..], &["/segue/lab/state"]].concat());
        let written = &keys["/segue/lab/state"];
        let state: State = serde_json::from_str(written).unwrap();
        assert_eq!(state.running().unwrap().nodes["n2"].generation.label(), "new");
        assert_eq!(serde_json::to_string(&state).unwrap(), *written);
    }
}

#[test]
fn loss_counts_and_translation_changes_are_read() {
    for (format, losses) in FORMATS.into_iter().zip(LOSSES) {
        let state = state_dir(format, "n2");
        let count = LossCounter::open(state.path()).since(None, 0);
        assert_eq!(count, Count { transaction: 2, count: losses });
        let changes = text(format, "n2/translation-changes.jsonl");
        assert_eq!(changes.lines().count(), 3);
        for line in changes.lines() {
            let change: TranslationAuditEntry = serde_json::from_str(line).unwrap();
            assert!(change.reason.as_ref().unwrap().contains("redis-6.0"), "{change:?}");
            assert_eq!((&*change.mode, &*change.loss), ("auto", "degrade"));
            assert_eq!(serde_json::to_string(&change).unwrap(), line);
        }
    }
}

/// Each file name is derived from the stream and its replica. The current release must derive the same name.
#[test]
fn the_saved_state_of_every_stream_is_found() {
    for (format, own_ids) in FORMATS.into_iter().zip([1, 1, 2, 1, 1, 1, 1, 1]) {
        assert_streams_are_found(format, own_ids);
    }
}

/// Checks that the saved state of every stream is found. `own_ids` is the number of streams with their own replication ID.
fn assert_streams_are_found(format: &str, own_ids: usize) {
    let state = state_dir(format, "n2");
    let streams = StreamStates::open(state.path()).unwrap();
    let mut branches = 0;
    for file in fs::read_dir(state.path()).unwrap().map(|entry| entry.unwrap().path()) {
        if file.extension().is_none_or(|suffix| suffix != "stream") {
            continue;
        }
        let bytes = fs::read(&file).unwrap();
        assert_eq!(&bytes[..8], b"SEGUEST2");
        let mut rest = &bytes[20..];
        let mut name = || {
            let (length, after) = rest.split_at(2);
            let (name, after) = after.split_at(usize::from(u16::from_be_bytes([length[0], length[1]])));
            rest = after;
            String::from_utf8(name.to_vec()).unwrap()
        };
        let key = StreamKey { stream: name(), follower: name() };
        let found = streams.load(&key).unwrap_or_else(|| panic!("the state of {key:?} is not found"));
        // Later changes are appended in frames of their own.
        let first = 20 + u32::from_be_bytes(bytes[8..12].try_into().unwrap()) as usize;
        let saved = &rest[..rest.len() - (bytes.len() - first)];
        assert!(!saved.is_empty() && found.starts_with(saved), "{}: {found:?}", file.display());
        branches += usize::from(saved[0] & 0x7f == 1);
    }
    assert_eq!(branches, own_ids, "{format}");
}

#[test]
fn the_note_of_a_conversion_is_read() {
    let note = segue_container::converted::Converted::find(&folder("format-11").join("written")).unwrap();
    assert_eq!((&*note.release.to_string(), note.has_served), ("redis-7.0", true));
}

#[test]
fn the_need_of_a_rehearsal_keeps_its_form() {
    let (recorded, state) =
        (json::<Value>("format-11", "written/rehearsal-memory.json"), tempfile::tempdir().unwrap());
    let [from, to] = ["redis-7.0", "redis-8.0"].map(|name| name.parse().unwrap());
    let need = serde_json::from_value(recorded["need"].clone()).unwrap();
    segue_agent::evidence::rehearsal::save_need(state.path(), &from, &to, need).unwrap();
    let saved = fs::read(state.path().join("rehearsal-memory.json")).unwrap();
    assert_eq!(serde_json::from_slice::<Value>(&saved).unwrap(), recorded);
}
