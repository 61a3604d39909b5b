//! Checks that Segue and the official Kaitai Struct tools decode the same values, both from every description's captures and from
//! generated messages.
//!
//! `cargo verify` fetches the tools and runs this test. A plain `cargo test` omits it.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

#[path = "../described/captures.rs"]
mod captures;
#[allow(dead_code, reason = "shared with the other test target")]
#[path = "../described/link.rs"]
mod link;
#[allow(dead_code, reason = "shared with the other test target")]
#[path = "../described/oracle/mod.rs"]
mod oracle;

use std::{
    env,
    io::Write,
    path::PathBuf,
    process::{Command, Stdio},
};

use captures::{captured, descriptions, read, root};
use oracle::Generated;
use segue_core::Side;
use segue_described::Decoded;
use segue_lab::tier;
use tempfile::TempDir;

/// Environment variable that specifies the directory of the official Kaitai tools, overriding the copy installed by
/// `cargo verify`.
const TOOLS: &str = "SEGUE_KAITAI";

fn tools() -> PathBuf {
    let fetched = || root().join("../../target/peers/kaitai");
    let tools = env::var_os(TOOLS).map_or_else(fetched, PathBuf::from);
    assert!(
        tools.join("node_modules").is_dir() && tools.join("python").is_dir(),
        "{} lacks the official tools of Kaitai: `cargo verify official_tools` fetches them",
        tools.display()
    );
    tools
}

/// Compiles descriptions into Python modules in a new directory.
fn compile(files: &[PathBuf]) -> TempDir {
    let modules = tempfile::tempdir().unwrap();
    let compiled = Command::new("node")
        .arg(root().join("tests/kaitai/compile.js"))
        .args(files)
        .env("NODE_PATH", tools().join("node_modules"))
        .current_dir(&modules)
        .output()
        .unwrap();
    assert!(compiled.status.success(), "{}", String::from_utf8_lossy(&compiled.stderr));
    modules
}

/// Decodes each message with the compiled parsers, and returns the results as JSON.
fn parse(modules: &TempDir, messages: Vec<String>) -> Vec<String> {
    let mut python = Command::new("python3")
        .arg(root().join("tests/kaitai/read.py"))
        .env("PYTHONPATH", env::join_paths([&tools().join("python"), modules.path()]).unwrap())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let (mut stdin, count) = (python.stdin.take().unwrap(), messages.len());
    let writer = std::thread::spawn(move || stdin.write_all(messages.join("\n").as_bytes()));
    let output = String::from_utf8(python.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!(output.lines().count(), count);
    writer.join().unwrap().unwrap();
    output.lines().map(str::to_owned).collect()
}

/// Returns the JSON request that makes the Python parser decode one message.
fn question(
    module: &str,
    part: Option<&str>,
    (release, from, request): (i128, Side, i128),
    bytes: &[u8],
) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    let bytes: String = digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect();
    let (part, from_dialer) = (serde_json::json!(part), from == Side::Dialer);
    format!(
        r#"{{"module":"{module}","type":{part},"release":{release},"from_dialer":{from_dialer},"request":{request},"bytes":"{bytes}"}}"#
    )
}

#[test]
fn the_official_tools_read_the_same() {
    let modules = compile(&descriptions());
    for file in descriptions() {
        let module = file.file_stem().unwrap().to_str().unwrap();
        let cases = captured(&file, &read(&file));
        let messages =
            || cases.iter().flat_map(|(case, messages)| messages.iter().map(move |message| (case, message)));
        let ask = |it: &Decoded| {
            question(module, it.part.as_deref(), (it.release_number, it.from, it.request), &it.raw)
        };
        for ((case, message), line) in
            messages().zip(parse(&modules, messages().map(|(_, it)| ask(it)).collect()))
        {
            let [ours, theirs] =
                [message.value.to_json(), line].map(|json| json.parse::<serde_json::Value>().unwrap());
            assert_eq!(
                ours, theirs,
                "{case}: {} at byte {} of the {}",
                message.name, message.position, message.from
            );
        }
    }
}

/// Generates a protocol description from each seed, translates random messages in both directions, and verifies the output with
/// parsers built by the official Kaitai compiler. Returns the number of messages checked.
fn check_generated(seeds: &[u64], messages: usize) -> usize {
    let (sources, mut files, mut questions, mut expected) =
        (tempfile::tempdir().unwrap(), vec![], vec![], vec![]);
    for &seed in seeds {
        let (mut generated, module) = (Generated::new(seed), format!("generated{seed}"));
        files.push(sources.path().join(&module));
        std::fs::write(sources.path().join(&module), &generated.text).unwrap();
        for (release, message) in generated.translate(messages) {
            questions.push(question(&module, None, (release as i128 + 1, Side::Dialer, 0), &message.bytes));
            expected.push((seed, message.json));
        }
    }
    for (found, (seed, expected)) in parse(&compile(&files), questions).iter().zip(&expected) {
        assert_eq!(found, expected, "{}", Generated::new(*seed).text);
    }
    expected.len()
}

#[test]
fn the_official_tools_read_generated_translations() {
    const COMPILED_AT_ONCE: usize = 100;
    let seeds: Vec<_> = tier::seeds(0..20, 0..2000).unwrap().collect();
    let messages = if tier::is_all() { 250 } else { 10 };
    for seeds in seeds.chunks(COMPILED_AT_ONCE) {
        assert_eq!(check_generated(seeds, messages), seeds.len() * messages * 2);
    }
}
