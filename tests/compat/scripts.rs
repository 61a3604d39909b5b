//! Tests everything that scripts rely on: commands, config keys, HTTP routes, JSON fields and metrics.

use std::{
    collections::BTreeMap,
    env, fs,
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    process::Command,
};

use segue_lab::{child::wait_for, test_ca::TestCa};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{
    names::*,
    outline::{self, missing},
    samples::{self, FORMATS},
    sidecars::{self, SEGUE},
};

/// All admin API requests. They are sent with invalid JSON bodies, which confirms that the routes exist without changing anything.
const REQUESTS: [&str; 18] = [
    "GET /livez",
    "GET /readyz",
    "GET /v1/status",
    "GET /v1/losses",
    "GET /v1/translation",
    "GET /v1/audit",
    "GET /v1/upgrade",
    "GET /v1/unknown",
    "PUT /v1/translation",
    "PUT /v1/translation/all",
    "PUT /v1/config/reload",
    "POST /v1/upgrade/plan",
    "POST /v1/upgrade/start",
    "POST /v1/upgrade/pause",
    "POST /v1/upgrade/resume",
    "POST /v1/upgrade/abort",
    "POST /v1/upgrade/rollback",
    "POST /v1/upgrade/finalize",
];
const COMMANDS: [&[&str]; 5] = [
    &["status", "--json"],
    &["losses", "--json"],
    &["audit", "--json"],
    &["upgrade", "status", "--json"],
    &["upgrade", "explain", "--json"],
];

/// Environment variables that specify the output directory and the `segue` binary to query.
const FOLDER: &str = "SEGUE_SAMPLES";
const PROGRAM: &str = "SEGUE_SAMPLED";

#[test]
#[ignore = "writes tests/compat/$SEGUE_SAMPLES: see format-1/README.md"]
fn take_scripts() {
    let format = env::var(FOLDER).unwrap();
    let program = env::var(PROGRAM).unwrap_or_else(|_| SEGUE.to_owned());
    let program = Path::new(&program);
    let recorded = samples::folder(&format).join("commands.json");
    assert!(!recorded.exists(), "{} exists, and recorded samples are never changed", recorded.display());
    let write = |file: &str, value: Value| {
        fs::write(samples::folder(&format).join(file), format!("{value:#}\n")).unwrap()
    };
    write("commands.json", outline::commands(program).unwrap());
    write("alone.json", json!(alone(program, &format)));
    write("verdicts.json", verdicts(program));
    write("samples.json", json_of(Command::new(program).args(["sample", "--json"])));
}

/// Returns the responses of n2's sidecar when it runs on the samples with no other sidecars.
fn alone(program: &Path, format: &str) -> BTreeMap<String, Value> {
    let (ports, state) = (sidecars::ports(), samples::state_dir(format, "n2"));
    let sidecar = sidecars::start(program, "n2", &ports, &state);
    let mut answers = BTreeMap::new();
    for request in REQUESTS {
        let body = if request.starts_with("GET") { "" } else { "{" };
        let (status, answer) = http(ports[1].admin, request, body);
        answers.insert(request.to_owned(), json!({ "status": status, "fields": outline::fields(&answer) }));
    }
    for words in COMMANDS {
        let admin = format!("127.0.0.1:{}", ports[1].admin);
        let printed = json_of(Command::new(program).args(words).args(["--admin", &admin]));
        answers.insert(format!("segue {}", words.join(" ")), outline::fields(&printed));
    }
    // The metrics list other sidecars only after a call to them has failed.
    let calls = || Ok(sidecar.metrics()?.contains("segue_mesh_call_failures_total{").then_some(()));
    wait_for(sidecars::ELECTION_TIME_MAX, calls)
        .unwrap()
        .expect("the metrics show no failed calls to n1 and n3");
    answers.insert("metrics".to_owned(), outline::metrics(&sidecar.metrics().unwrap(), true).unwrap());
    answers
}

fn verdicts(program: &Path) -> Value {
    let all = json_of(Command::new(program).args(["verdicts", "redis", "--json"]));
    let pair = ["verdicts", "redis", "--from", "redis-8.0", "--to", "redis-6.0", "--json"];
    json!({ "all": outline::fields(&all), "pair": outline::fields(&json_of(Command::new(program).args(pair))) })
}

fn json_of(command: &mut Command) -> Value {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

fn http(port: u16, request: &str, body: &str) -> (u16, Value) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let length = body.len();
    write!(
        stream,
        "{request} HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), serde_json::from_str(body).unwrap_or(Value::Null))
}

#[track_caller]
fn assert_nothing_missing(format: &str, file: &str, now: &Value) {
    let missing = missing(&samples::json(format, file), now);
    assert!(
        missing.is_empty(),
        "this release breaks scripts that people wrote for an earlier one; expected everything in tests/compat/{format}/{file}:\n{}",
        missing.join("\n")
    );
}

#[test]
fn every_command_and_flag_still_exists() {
    let now = outline::commands(Path::new(SEGUE)).unwrap();
    for format in FORMATS {
        // A list of values that wrapped in the help was recorded up to its first comma.
        let recorded = samples::json::<Value>(format, "commands.json").to_string().replace(",\"]", "\"]");
        let missing = missing(&serde_json::from_str(&recorded).unwrap(), &now);
        assert!(
            missing.is_empty(),
            "this release breaks scripts for that of {format}:\n{}",
            missing.join("\n")
        );
    }
}

#[test]
fn every_route_command_and_metric_keeps_its_form() {
    for format in FORMATS {
        assert_nothing_missing(format, "alone.json", &json!(alone(Path::new(SEGUE), format)));
    }
}

#[test]
fn verdicts_keep_their_fields() {
    let now = verdicts(Path::new(SEGUE));
    FORMATS.iter().for_each(|format| assert_nothing_missing(format, "verdicts.json", &now));
}

/// Round-trips the recorded documents through the current types. Any field that was renamed or changed type shows up as missing.
#[test]
fn answers_during_an_upgrade_keep_their_fields() {
    fn again<T: Serialize + DeserializeOwned>(then: &Value) -> Value {
        json!(serde_json::from_value::<T>(then.clone()).unwrap())
    }
    /// Adds the fields that a sidecar derives from the status, and that no type reads back.
    fn with_wording(mut now: Value, then: &Value) -> Value {
        for field in ["causes", "outcome", "rollback_evidence", "interruption"] {
            now[field] = then[field].clone();
        }
        now
    }
    let recorded: [BTreeMap<String, Value>; 7] =
        ["format-1", "format-6", "format-8", "format-9", "format-10", "format-11", "format-12"]
            .map(|format| samples::json(format, "answers.json"));
    let mut compared = 0;
    for (asked, then) in recorded.iter().flatten() {
        let now = match asked.split(['/', ' ']).next_back().unwrap() {
            _ if asked.contains("plan") => again::<segue_api::remarks::Remarked<PlanStatus>>(then),
            _ if then.get("facts").is_some() => {
                with_wording(again::<segue_api::facts::FullStatus>(then), then)
            }
            _ if asked.contains("/v1/upgrade") => again::<UpgradeStatus>(then),
            _ if asked.contains("/v1/status") => again::<Status>(then),
            _ if asked.contains("/v1/losses") => again::<LossesStatus>(then),
            _ if asked.contains("/v1/translation") => again::<TranslationStatus>(then),
            _ => continue,
        };
        let missing = missing(then, &now);
        assert!(missing.is_empty(), "the answer to {asked} lacks fields:\n{}", missing.join("\n"));
        compared += 1;
    }
    assert_eq!(compared, 67, "{recorded:?}");
}

#[test]
fn every_config_key_is_accepted() {
    let authority = TestCa::new("the CA").unwrap();
    let keys = authority.issue("n1").unwrap();
    let folder = tempfile::tempdir().unwrap();
    for (file, at) in [(&keys.certificate, "segue.crt"), (&keys.key, "segue.key"), (&keys.ca, "ca.crt")] {
        fs::copy(file, folder.path().join(at)).unwrap();
    }
    fs::write(folder.path().join("password"), "secret\n").unwrap();
    for format in ["format-1", "format-7", "format-9", "format-12"] {
        for recorded in fs::read_dir(samples::folder(format).join("config")).unwrap() {
            let recorded = recorded.unwrap().path();
            let name = recorded.display();
            let file = folder.path().join("segue.toml");
            fs::copy(&recorded, &file).unwrap();
            let output = Command::new(SEGUE).args(["check", "--config"]).arg(&file).output().unwrap();
            let (printed, errors) =
                (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
            assert!(output.status.success(), "{name} is refused: {errors}");
            assert!(printed.ends_with("ok\n"), "{printed}");
            let is_about_access = |line: &str| line.contains("[admin]");
            assert!(
                errors.lines().all(is_about_access),
                "{name} must be accepted without other warnings: {errors}"
            );
        }
    }
}

#[test]
fn samples_are_listed_and_printed_as_json() {
    let all = json_of(Command::new(SEGUE).args(["sample", "--json"]));
    let released: [Value; 4] = ["format-9", "format-10", "format-11", "format-12"]
        .map(|format| samples::json(format, "samples.json"));
    for name in released.iter().flat_map(|listed| listed["samples"].as_array().unwrap()) {
        assert!(all["samples"].as_array().unwrap().contains(name), "the sample {name} is gone");
    }
    let one = json_of(Command::new(SEGUE).args(["sample", "segue.toml", "--json"]));
    assert!(one["name"] == "segue.toml" && one["text"].as_str().unwrap().contains("[node]"), "{one}");
}

#[test]
fn exit_codes_stay_the_same() {
    let code = |words: &[&str]| Command::new(SEGUE).args(words).output().unwrap().status.code();
    assert_eq!(code(&["verdicts", "redis"]), Some(0));
    let nobody = format!("127.0.0.1:{}", segue_lab::port::free().unwrap());
    assert_eq!(code(&["status", "--admin", &nobody]), Some(1), "no sidecar answers");
    assert_eq!(code(&["status", "--no-such-flag"]), Some(2), "invalid command line");
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("segue.toml");
    fs::write(&file, "[node]\n").unwrap();
    assert_eq!(code(&["check", "--config", file.to_str().unwrap()]), Some(2), "invalid config file");
}
