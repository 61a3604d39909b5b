//! Tests `segue check` against a running server.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use segue_lab::{
    server::{Options, Server},
    stores::Store,
};

/// Returns the warnings from `segue check` for a server behind a link on `listen`. The config is only read, so nothing actually
/// listens on that address.
fn warnings(server: &Server, listen: &str) -> Result<String> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("segue.toml");
    let store = server.address();
    segue::atomic_file::write(folder.path(), &folder.path().join("token"), b"secret")?;
    std::fs::write(
        &file,
        format!(
            "[node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"{store}\"\n[[link]]\nlisten = \"{listen}\"\nto = \"store\"\n\
             [admin]\ntoken_file = \"token\"\n"
        ),
    )?;
    let output = Command::new(env!("CARGO_BIN_EXE_segue")).arg("check").arg("--config").arg(file).output()?;
    ensure!(output.status.success(), "the check failed: {}", output.stderr.escape_ascii());
    Ok(String::from_utf8(output.stderr)?)
}

#[test]
fn an_open_listener_before_a_protected_store_is_a_warning() -> Result<()> {
    for store in ["redis-6.0", "valkey-9.1"] {
        let store = Store::want(store)?;
        let protected = Server::start(&store, Options::new().arguments(&["--protected-mode", "yes"]))?;
        let warned = warnings(&protected, "0.0.0.0:7401")?;
        ensure!(warned.contains("its protected-mode refuses everyone"), "no warning: {warned}");
        ensure!(warnings(&protected, "127.0.0.1:7401")?.is_empty(), "a warning for a listener on loopback");

        let open = Server::start(&store, Options::new().arguments(&["--protected-mode", "no"]))?;
        ensure!(warnings(&open, "0.0.0.0:7401")?.is_empty(), "a warning for a server that is open itself");
        redis::cmd("CONFIG").arg(&["SET", "requirepass", "of-the-test"]).exec(&mut protected.client()?)?;
        ensure!(warnings(&protected, "0.0.0.0:7401")?.is_empty(), "a warning for a server with a password");
    }
    Ok(())
}

/// Returns the permissions that `segue check --live` reports as missing for the user in `docs/rights.md`.
fn missing_rights(server: &Server) -> Result<Option<String>> {
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join("password"), segue_lab::DOCUMENTED_PASSWORD)?;
    let file = folder.path().join("segue.toml");
    let store = server.address();
    std::fs::write(
        &file,
        format!(
            "[node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"{store}\"\nusername = \"segue\"\n\
             password_file = \"password\"\n[[link]]\nlisten = \"127.0.0.1:7401\"\nto = \"store\"\n"
        ),
    )?;
    let output = Command::new(env!("CARGO_BIN_EXE_segue"))
        .args(["check", "--live", "--json", "--config"])
        .arg(file)
        .output()?;
    let answer: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    let mut checks = answer["checks"].as_array().into_iter().flatten();
    let rights = checks.find(|check| check["check"] == "rights").with_context(|| format!("{answer:#}"))?;
    Ok((rights["result"] == "failed").then(|| rights["remedy"].to_string()))
}

#[test]
fn the_documented_user_may_do_all_that_an_upgrade_needs_and_missing_rights_are_named() -> Result<()> {
    for (store, release) in
        [("redis-6.0", "6.0"), ("redis-6.2", "6.2"), ("redis-8.0", "8.0"), ("valkey-9.1", "7.2")]
    {
        let server = Server::start(&Store::want(store)?, Options::new())?;
        let mut admin = server.client()?;
        let rules = segue_lab::documented_user(release)?;
        let rules: Vec<_> = rules.split(' ').collect();
        redis::cmd("ACL").arg(&["SETUSER", "segue"]).arg(rules).exec(&mut admin).context(store)?;
        ensure!(missing_rights(&server)?.is_none(), "{store}: {:?}", missing_rights(&server)?);
        redis::cmd("ACL").arg(&["SETUSER", "segue", "-replicaof", "-get"]).exec(&mut admin)?;
        let missing = missing_rights(&server)?.with_context(|| format!("{store}: no right is missing"))?;
        ensure!(missing == "\"ACL SETUSER segue +replicaof +get\"", "{store}: {missing}");
        let info: String = redis::cmd("INFO").arg("replication").query(&mut admin)?;
        ensure!(info.contains("role:master"), "{store}: the check has changed the role: {info}");
    }
    Ok(())
}
