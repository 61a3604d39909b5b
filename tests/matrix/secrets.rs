//! Checks that passwords, tokens, keys and values never appear in a sidecar's logs, status, metrics, errors or files, even at
//! `trace` level and after a refused login, a refused link and a failed hook.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    client, command,
    server::{Options, Server},
    stores::Store,
    test_ca::{Certificate, TestCa},
};

use crate::upgrade::lab::{Lab, NODES, Plan, SEGUE, SYNC_TIME_MAX};

const SIDECAR: &str = "secret-of-the-sidecar";
const REPLICA: &str = "secret-of-the-replicas";
const TOKEN: &str = "secret-of-the-operator";
const USER: &str = "secret-of-a-new-user";
const SETTING: &str = "secret-in-a-setting";
const OTHER: &str = "secret-that-is-wrong";
const VALUE: &str = "secret-in-a-value";
const SCRIPT: &str = "secret-in-a-script";
const FUNCTION: &str = "secret-in-a-function";
const SECRETS: [&str; 9] = [SIDECAR, REPLICA, TOKEN, USER, SETTING, OTHER, VALUE, SCRIPT, FUNCTION];

/// Server options that define one user for the sidecars, and one with which replicas authenticate to their masters.
const STORE_OPTIONS: &str = "--user segue on >secret-of-the-sidecar ~* &* +@all \
    --user replica on >secret-of-the-replicas ~* &* +@all --masteruser replica --masterauth secret-of-the-replicas";
/// A hook script that prints the sidecar's password.
const TALKATIVE_HOOK: &str = r#"case $4 in redis-8*)
    set -x
    : --password "$(cat password)"
    set +x
    echo "nobody lets me in with $(cat password)" >&2
    exit 7 ;;
esac"#;

/// Gives the sidecars passwords, a token and keys, and restarts them.
fn add_secrets(lab: &Lab, files: &Certificate) -> Result<()> {
    for sidecar in lab.nodes.iter().map(|node| &node.sidecar) {
        let folder = sidecar.folder().to_owned();
        fs::write(folder.join("password"), format!("{SIDECAR}\n"))?;
        fs::write(folder.join("token"), format!("{TOKEN}\n"))?;
        let mut config = String::new();
        let mut table = String::new();
        for line in fs::read_to_string(folder.join("segue.toml"))?.lines() {
            if line.starts_with('[') {
                line.clone_into(&mut table);
            }
            config += &format!("{line}\n");
            config += &match (line.split(' ').next(), &*table) {
                (Some("store"), _) => "username = \"segue\"\npassword_file = \"password\"\n".to_owned(),
                (Some("listen"), "[admin]") => "token_file = \"token\"\n".to_owned(),
                (Some("listen"), "[mesh]") => format!(
                    "certificate_file = {:?}\nkey_file = {:?}\nca_file = {:?}\n",
                    files.certificate, files.key, files.ca
                ),
                _ => String::new(),
            };
        }
        fs::write(folder.join("segue.toml"), config)?;
        sidecar.stop()?;
    }
    for sidecar in lab.nodes.iter().map(|node| &node.sidecar) {
        sidecar.restart()?;
    }
    Ok(())
}

/// Runs a `segue` command with a node's config, and returns its stdout and stderr.
fn segue(lab: &Lab, number: usize, words: &[&str]) -> Result<String> {
    let output = lab.nodes[number].sidecar.command(words).output()?;
    Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Sends client commands that contain values and passwords over a link.
fn use_link(lab: &Lab) -> Result<()> {
    let mut client = client::connect(lab.stores[0].link)?;
    command!("AUTH", "segue", SIDECAR).exec(&mut client)?;
    ensure!(command!("AUTH", "segue", OTHER).exec(&mut client).is_err(), "a wrong password is accepted");
    command!("ACL", "SETUSER", "app", "on", format!(">{USER}"), "+@all", "~*").exec(&mut client)?;
    // The preflight refuses a user that only the master has.
    command!("ACL", "DELUSER", "app").exec(&mut client)?;
    command!("CONFIG", "SET", "requirepass", SETTING).exec(&mut client)?;
    command!("CONFIG", "SET", "requirepass", "").exec(&mut client)?;
    let mut master = client::connect(lab.stores[0].port)?;
    command!("SET", "key", VALUE, "PXAT", 4_000_000_000_000_u64).exec(&mut master)?;
    command!("HSET", "hash", VALUE, VALUE).exec(&mut master)?;
    command!("EVAL", format!("return redis.call('SET', KEYS[1], '{SCRIPT}')"), 1, "script")
        .exec(&mut master)?;
    // A replica takes no keys, but learns the password.
    let link = lab.stores[1].link;
    let moved = command!("MIGRATE", "127.0.0.1", link, "key", 0, 5000, "COPY", "AUTH2", "replica", REPLICA);
    ensure!(moved.exec(&mut master).is_err(), "a replica has accepted a key");
    Ok(())
}

/// Checks that `segue tap` reveals no secrets while it shows a rewritten command and the other traffic from [`use_link`].
fn assert_tap_hides_values(lab: &Lab) -> Result<()> {
    segue(lab, 0, &["translate", "redis-6.0", "--loss", "degrade"])?;
    lab.await_in_sync()?;
    let folder = lab.nodes[0].sidecar.folder();
    let mut tap = Command::new(SEGUE)
        .args(["tap", "--limit", "3", "--json", "--config"])
        .arg(folder.join("segue.toml"))
        .current_dir(folder)
        .stdout(Stdio::piped())
        .spawn()?;
    let ended = wait_for(SYNC_TIME_MAX, || {
        use_link(lab)?;
        Ok(tap.try_wait()?)
    });
    if ended.as_ref().is_ok_and(Option::is_none) {
        tap.kill()?;
    }
    let output = tap.wait_with_output()?;
    let shown = String::from_utf8_lossy(&output.stdout);
    ensure!(ended?.is_some(), "segue tap did not end: {shown}");
    for secret in SECRETS {
        ensure!(!shown.contains(secret), "segue tap shows {secret}: {shown}");
    }
    segue(lab, 0, &["translate", "auto", "--loss", "refuse"]).map(drop)
}

/// Triggers a link refusal with a function library, lets the library be dropped, and then makes a sidecar's login fail.
fn cause_refusals(lab: &Lab) -> Result<()> {
    let mut master = client::connect(lab.stores[0].port)?;
    let await_text = |path: fn(&segue_lab::sidecar::Sidecar) -> Result<serde_json::Value>, text: &str| {
        let found = wait_for(SYNC_TIME_MAX, || {
            Ok(path(&lab.nodes[0].sidecar)?.to_string().contains(text).then_some(()))
        })?;
        found.with_context(|| format!("{text} does not appear\n{}", lab.nodes[0].sidecar.log_text()))
    };
    segue(lab, 0, &["translate", "redis-6.0", "--loss", "refuse"])?;
    let code = format!("#!lua name=mine\nredis.register_function('f', function() return '{FUNCTION}' end)");
    command!("FUNCTION", "LOAD", code).exec(&mut master)?;
    await_text(segue_lab::sidecar::Sidecar::status, "function-library")?;
    segue(lab, 0, &["translate", "redis-6.0", "--loss", "degrade"])?;
    await_text(segue_lab::sidecar::Sidecar::losses, "function-library")?;
    command!("FUNCTION", "FLUSH").exec(&mut master)?;
    segue(lab, 0, &["translate", "auto", "--loss", "refuse"])?;

    command!("ACL", "SETUSER", "segue", "resetpass", format!(">{OTHER}")).exec(&mut master)?;
    let checked = segue(lab, 0, &["check", "--live"])?;
    ensure!(
        checked.lines().any(|row| row.starts_with("FAILED") && row.contains("store n1")),
        "the login is not refused: {checked}"
    );
    command!("ACL", "SETUSER", "segue", "resetpass", format!(">{SIDECAR}")).exec(&mut master)?;
    lab.await_in_sync().map(drop)
}

/// Starts an upgrade whose hook fails.
fn fail_hook(lab: &Lab) -> Result<()> {
    lab.override_hook(1, "install", TALKATIVE_HOOK)?;
    let mut said = String::new();
    let started = wait_for(SYNC_TIME_MAX, || {
        said = segue(lab, 0, &["upgrade", "start", "--to", "redis-8.0"])?;
        Ok(said.contains("has started").then_some(()))
    })?;
    started.with_context(|| format!("the upgrade does not start: {said}"))?;
    let status = lab.await_status("the hook fails", |status| {
        let transaction = &status["transaction"];
        transaction["paused"]["node"] == "n2" && transaction["pending"] == serde_json::json!([])
    })?;
    let why = status["transaction"]["paused"]["why"].to_string();
    ensure!(
        why.contains("nobody lets me in with (hidden)"),
        "the end of the hook's errors is missing: {why}"
    );
    let explained = segue(lab, 2, &["upgrade", "explain"])?;
    ensure!(explained.contains("nobody lets me in with"), "{explained}");
    Ok(())
}

/// Returns everything that a node exposes or stores, labelled by source.
fn shown(lab: &Lab, number: usize) -> Result<Vec<(String, Vec<u8>)>> {
    let sidecar = &lab.nodes[number].sidecar;
    let mut found = vec![
        ("the log".to_owned(), sidecar.log_text().into_bytes()),
        ("/v1/status".to_owned(), sidecar.status()?.to_string().into_bytes()),
        ("/v1/losses".to_owned(), sidecar.losses()?.to_string().into_bytes()),
        ("/v1/translation".to_owned(), sidecar.translation()?.to_string().into_bytes()),
        ("/v1/upgrade".to_owned(), sidecar.upgrade()?.to_string().into_bytes()),
        ("/metrics".to_owned(), sidecar.metrics()?.into_bytes()),
    ];
    for words in [
        "status",
        "losses",
        "audit",
        "check",
        "check --live",
        "upgrade status",
        "upgrade explain",
        "intercept show",
    ] {
        let output = segue(lab, number, &words.split(' ').collect::<Vec<_>>())?;
        found.push((format!("segue {words}"), output.into_bytes()));
    }
    let scratch = format!("{} --port {{port}} --dir {{dir}}", Store::want("redis-6.0")?.server.display());
    let rehearsed = segue(lab, number, &["rehearse", "--to", "redis-6.0", "--scratch", &scratch])?;
    ensure!(rehearsed.contains("keys"), "the rehearsal fails: {rehearsed}");
    found.push(("segue rehearse".to_owned(), rehearsed.into_bytes()));
    for file in files(&sidecar.folder().join("segue-state"))? {
        found.push((file.display().to_string(), fs::read(&file)?));
    }
    Ok(found)
}

/// Returns all regular files under a directory, recursively.
fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        if kind.is_dir() {
            found.extend(files(&entry.path())?);
        } else if kind.is_file() {
            found.push(entry.path());
        }
    }
    Ok(found)
}

fn contains(text: &[u8], secret: &str) -> bool {
    text.windows(secret.len()).any(|window| window == secret.as_bytes())
}

#[test]
fn no_secret_is_logged_shown_or_stored() -> Result<()> {
    let lab = Lab::start(&Plan {
        upgrade: "attempts_max = 1",
        tables: "[log]\nlevel = \"trace\"\n",
        options: STORE_OPTIONS,
        ..Plan::new("redis-7.0", "redis-8.0")
    })?;
    let ca = TestCa::new("mesh")?;
    let files = ca.issue("node")?;
    add_secrets(&lab, &files)?;
    lab.await_in_sync()?;
    assert_tap_hides_values(&lab)?;
    cause_refusals(&lab)?;
    fail_hook(&lab)?;
    let key = fs::read_to_string(&files.key)?;
    let key = key.lines().filter(|line| !line.starts_with("---"));
    let secrets: Vec<&str> = SECRETS.into_iter().chain(key).collect();
    let mut leaks = Vec::new();
    for (number, node) in NODES.into_iter().enumerate() {
        for (place, text) in shown(&lab, number)? {
            for secret in secrets.iter().filter(|secret| contains(&text, secret)) {
                let text = String::from_utf8_lossy(&text);
                let line = text.lines().find(|line| line.contains(secret)).unwrap_or_default();
                let at = line.find(secret).unwrap_or_default();
                let start = line.char_indices().map(|(start, _)| start).rfind(|start| *start + 200 <= at);
                let part: String = line[start.unwrap_or_default()..].chars().take(400).collect();
                leaks.push(format!("{node}, {place}: {secret} in {part}"));
            }
        }
    }
    ensure!(leaks.is_empty(), "{} secrets are shown:\n{}", leaks.len(), leaks.join("\n"));
    Ok(())
}

/// A server that doesn't recognize `AUTH` echoes the arguments in its error, including the password.
#[test]
fn a_store_without_a_login_makes_no_password_appear() -> Result<()> {
    for store in ["redis-6.0", "redis-8.0"] {
        let options = Options::new().arguments(&["--rename-command", "AUTH", "nobody-knows"]);
        let server = Server::start(&Store::want(store)?, options)?;
        let folder = tempfile::tempdir()?;
        fs::write(folder.path().join("password"), SIDECAR)?;
        let file = folder.path().join("segue.toml");
        let config = format!(
            "[node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"{}\"\npassword_file = \"password\"\n\
             [[link]]\nlisten = \"127.0.0.1:7401\"\nto = \"store\"\n",
            server.address()
        );
        fs::write(&file, config)?;
        let output = Command::new(SEGUE).args(["check", "--live", "--config"]).arg(&file).output()?;
        let text = String::from_utf8_lossy(&output.stdout);
        ensure!(text.contains("FAILED  store n1") && !text.contains(SIDECAR), "{store}: {text}");
    }
    Ok(())
}
