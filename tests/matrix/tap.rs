//! Tests `segue tap`, which shows messages before and after translation.

use std::{
    io::Read,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{child::wait_for, command};
use serde_json::Value;

use crate::cluster::{Cluster, Plan, SYNC_TIME_MAX};

/// Runs `segue tap`, calling `write` repeatedly until the command exits, and returns its output.
fn tap(cluster: &Cluster, words: &[&str], write: impl Fn() -> Result<()>) -> Result<String> {
    let config = cluster.sidecar.folder().join("segue.toml");
    let mut tap = Command::new(env!("CARGO_BIN_EXE_segue"))
        .arg("tap")
        .args(words)
        .arg("--config")
        .arg(config)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    // What is written before the sidecar has the request is not shown.
    let ended = wait_for(SYNC_TIME_MAX, || {
        write()?;
        thread::sleep(Duration::from_millis(50));
        Ok(tap.try_wait()?)
    });
    if !matches!(ended, Ok(Some(_))) {
        tap.kill()?;
    }
    let (mut shown, mut errors) = (String::new(), String::new());
    tap.stdout.take().context("no stdout")?.read_to_string(&mut shown)?;
    tap.stderr.take().context("no stderr")?.read_to_string(&mut errors)?;
    let status = ended?.with_context(|| format!("segue tap {words:?} does not end: {shown}{errors}"))?;
    ensure!(status.success(), "segue tap {words:?} failed: {errors}");
    Ok(shown)
}

#[test]
fn an_operator_sees_what_is_rewritten_and_left_out() -> Result<()> {
    let cluster = Plan { loss: "degrade", ..Plan::new("redis-8.0", "redis-6.0") }.link()?;
    let write = || -> Result<()> {
        let mut master = cluster.master.client()?;
        command!("SET", "plain", "passes").exec(&mut master)?;
        command!("SET", "session:7", "ana has it", "PXAT", "4102444800000").exec(&mut master)?;
        command!("HSET", "h", "field", "x").exec(&mut master)?;
        command!("HPEXPIREAT", "h", "4102444800000", "FIELDS", "1", "field").exec(&mut master)?;
        Ok(())
    };

    let shown = tap(&cluster, &["--peer", "n2", "--limit", "4"], write)?;
    println!("{shown}");
    for expected in [
        "  n2  set-pxat\n  - SET session:7 <10 bytes> PXAT <13 bytes>\n  + SET session:7 <10 bytes>\n  + PEXPIREAT session:7 ",
        "  - HPEXPIREAT h <13 bytes> FIELDS <1 byte> <5 bytes>\n  ! omitted: ",
    ] {
        ensure!(shown.contains(expected), "{expected:?} is missing:\n{shown}");
    }
    ensure!(!shown.contains("ana") && !shown.contains("plain"), "more is shown than asked for:\n{shown}");

    let shown = tap(&cluster, &["--rule", "set-pxat", "--limit", "2", "--show-values", "--json"], write)?;
    println!("{shown}");
    let lines = shown.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    ensure!(lines.len() == 2, "expected two messages:\n{shown}");
    for line in lines {
        let sent = &line["sent"][0];
        ensure!(line["original"][2] == "ana has it" && sent[1] == "session:7", "{line:#}");
    }

    let link = cluster.link_status()?["id"].to_string();
    let shown = tap(&cluster, &["--link", &link, "--limit", "1"], write)?;
    // Either command can be the first after the sidecar has the request.
    ensure!(shown.contains(&format!("link {link}  n2  ")), "the link's messages are missing:\n{shown}");
    cluster.await_equal_offsets()
}

#[test]
fn a_wrong_name_is_refused_with_those_that_are_known() -> Result<()> {
    let cluster = Plan::new("redis-8.0", "redis-6.0").link()?;
    for (words, known) in
        [(["--peer", "n3"], "\"n2\""), (["--rule", "set"], "set-pxat"), (["--link", "999"], "status")]
    {
        let refused = tap(&cluster, &words, || Ok(())).err().context("a wrong name is accepted")?;
        ensure!(refused.to_string().contains(known), "{words:?}: {refused}");
    }
    Ok(())
}
