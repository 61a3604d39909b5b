//! Records samples for `tests/compat` from a real upgrade: what sidecars store on disk and in etcd, and their API responses.

#[path = "../../compat/outline.rs"]
#[allow(dead_code, reason = "the outline of commands needs no servers")]
mod outline;

use std::{
    collections::BTreeMap,
    env, fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};
use segue::{consensus::StateMachine, upgrade::state::State};
use segue_lab::{
    child::wait_for,
    client, command,
    data::{self, Newer},
    workspace,
};
use serde_json::{Value, json};

use super::lab::{Lab, NODES, Plan, SEGUE, SYNC_TIME_MAX};
use crate::etcd::lab::Server;

/// Minimum number of losses, caused by data that the old release can't hold and by one command that gets longer in translation.
const LOSSES_MIN: u64 = 22;
const TABLES: &str = "[translation]\nloss = \"degrade\"\n";

/// Environment variable that specifies the output directory.
const FOLDER: &str = "SEGUE_SAMPLES";
/// Environment variable that specifies the `segue` binary to record. Defaults to the binary under test.
const PROGRAM: &str = "SEGUE_SAMPLED";

#[test]
#[ignore = "writes tests/compat/$SEGUE_SAMPLES: see the README there"]
fn take_samples() -> Result<()> {
    let folder = workspace().join("tests/compat").join(env::var(FOLDER).context("SEGUE_SAMPLES is not set")?);
    let recorded = folder.join("log.jsonl");
    ensure!(!recorded.exists(), "{} exists, and recorded samples are never changed", recorded.display());
    let program: &str = env::var(PROGRAM).map_or(SEGUE, |program| program.leak());
    fs::create_dir_all(&folder)?;
    sample_raft(program, &folder)?;
    sample_etcd(program, &folder)
}

/// Compares the current sidecars' responses with the recorded ones, whose fields scripts may depend on.
#[test]
fn answers_still_have_every_field_of_format_1() -> Result<()> {
    let lab = Lab::start(&Plan { tables: TABLES, ..Plan::new("redis-6.0", "redis-8.0") })?;
    let plan = await_plan(&lab)?;
    upgrade_and_roll_back(&lab)?;
    let answers = with_upgrade_half_done(&lab, |lab| answers(lab, plan))?;
    let file = workspace().join("tests/compat/format-1/answers.json");
    let stored: BTreeMap<String, Value> = serde_json::from_str(&fs::read_to_string(file)?)?;
    let mut missing = Vec::new();
    for (request, stored) in &stored {
        let now = answers.get(request).with_context(|| format!("nothing answers {request}"))?;
        let shape =
            |answer: &Value| if request == "metrics" { answer.clone() } else { outline::fields(answer) };
        let found = outline::missing(&shape(stored), &shape(now));
        missing.extend(found.into_iter().map(|what| format!("{request}{what}")));
    }
    ensure!(missing.is_empty(), "scripts that read these break:\n{}", missing.join("\n"));
    Ok(())
}

fn sample_raft(program: &'static str, folder: &Path) -> Result<()> {
    let plan = Plan { tables: TABLES, programs: [program; 3], ..Plan::new("redis-6.0", "redis-8.0") };
    let lab = Lab::start(&plan)?;
    let upgrade_plan = await_plan(&lab)?;
    upgrade_and_roll_back(&lab)?;
    let mut log = BTreeMap::new();
    // The log must be read before a snapshot replaces its first entries.
    lab.nodes[2].sidecar.stop()?;
    read_log(&mesh(&lab, 2), &mut log)?;
    lab.nodes[2].sidecar.restart()?;

    let answers = with_upgrade_half_done(&lab, |lab| {
        let answers = answers(lab, upgrade_plan)?;
        // The samples come from a sidecar that had no time to save anything, and from one that had.
        lab.nodes[0].sidecar.kill9()?;
        lab.nodes[1].sidecar.stop()?;
        lab.nodes[2].sidecar.stop()?;
        Ok(answers)
    })?;
    write_json(&folder.join("answers.json"), &json!(answers))?;
    for number in [0, 1] {
        let copy = folder.join(NODES[number]);
        if copy.exists() {
            fs::remove_dir_all(&copy)?;
        }
        copy_state(&lab.nodes[number].sidecar.folder().join("segue-state"), &copy)?;
    }
    read_log(&mesh(&lab, 1), &mut log)?;
    write_log(&log, folder)?;
    write_json(&folder.join("kept.json"), &read_kept(&mesh(&lab, 1))?)
}

fn sample_etcd(program: &'static str, folder: &Path) -> Result<()> {
    let server = Server::start(1, None)?;
    let etcd = server.mesh_lines();
    let plan = Plan { tables: TABLES, programs: [program; 3], etcd, ..Plan::new("redis-6.0", "redis-8.0") };
    let lab = Lab::start(&plan)?;
    lab.stores[2].block("install")?;
    let found = lab
        .start_upgrade(0, "redis-8.0")
        .and_then(|()| lab.await_blocked_hook("n3", "install"))
        .and_then(|()| server.ctl(&["get", "/segue/", "--prefix", "--write-out", "json"]));
    lab.stores[2].unblock("install")?;
    let found = found?;
    let found: Value =
        serde_json::from_str(found.lines().next().unwrap_or_default()).context(found.clone())?;
    let mut keys = BTreeMap::new();
    for found in found["kvs"].as_array().into_iter().flatten() {
        let text = |field: &str| -> Result<String> {
            Ok(String::from_utf8(STANDARD.decode(found[field].as_str().unwrap_or_default())?)?)
        };
        keys.insert(text("key")?, text("value")?);
    }
    write_json(&folder.join("etcd.json"), &json!(keys))
}

/// Returns the upgrade plan. Retries while the request is refused, like [`Lab::start_upgrade`].
fn await_plan(lab: &Lab) -> Result<Value> {
    let mut why = String::new();
    let plan =
        wait_for(SYNC_TIME_MAX, || match lab.upgrade(0, &["plan", "--to", "redis-8.0", "--json"])? {
            Ok(plan) => Ok(Some(serde_json::from_str(&plan)?)),
            Err(refused) => {
                why = refused;
                Ok(None)
            }
        })?;
    plan.with_context(|| format!("no upgrade can be planned: {why}"))
}

/// Runs an upgrade that is paused, resumed, and rolled back once a node is upgraded.
fn upgrade_and_roll_back(lab: &Lab) -> Result<()> {
    let translate = ["translate", "auto", "--loss", "degrade", "--all", "--reason", "an upgrade is planned"];
    lab.segue(0, &translate)?.map_err(anyhow::Error::msg)?;
    lab.stores[1].block("install")?;
    lab.start_upgrade(0, "redis-8.0")?;
    lab.await_blocked_hook("n2", "install")?;
    lab.command(1, &["pause"])?;
    lab.stores[1].unblock("install")?;
    lab.await_upgraded("n2")?;
    lab.command(2, &["resume"])?;
    lab.command(1, &["rollback"])?;
    lab.await_phase("rolled-back")?;
    lab.await_in_sync().map(drop)
}

/// Runs `work` once all nodes except n1 are upgraded. Always unblocks the hook, because the lab can't shut down while it is
/// blocked.
fn with_upgrade_half_done<T>(lab: &Lab, work: impl FnOnce(&Lab) -> Result<T>) -> Result<T> {
    lab.stores[0].block("stop")?;
    let done = upgrade_halfway(lab).and_then(|()| work(lab));
    lab.stores[0].unblock("stop")?;
    done
}

/// Runs the upgrade until n1 is no longer master, then writes data to the new master that n1 can't hold.
fn upgrade_halfway(lab: &Lab) -> Result<()> {
    lab.start_upgrade(0, "redis-8.0")?;
    lab.await_blocked_hook("n1", "stop")?;
    let master = lab.await_in_sync()?;
    let mut client = client::connect(lab.ports()[master])?;
    data::fill_newer(&mut client, Newer::VectorSets)?;
    data::fill_newer(&mut client, Newer::Functions)?;
    for number in 0..10 {
        // An older release needs two commands for this one.
        command!("SET", format!("session:{number}"), "open", "EX", 100_000).exec(&mut client)?;
    }
    let total = |status: &Value| status["transaction"]["losses"].as_u64().unwrap_or_default();
    lab.await_status("losses", |status| total(status) >= LOSSES_MIN).map(drop)
}

/// Returns the responses of the old and new masters' sidecars to every request available to scripts.
fn answers(lab: &Lab, plan: Value) -> Result<BTreeMap<String, Value>> {
    let mut answers = BTreeMap::from([("segue upgrade plan --json".to_owned(), plan)]);
    let master = lab.master_of(&[1, 2])?;
    for (node, number) in [("old master", 0), ("new master", master)] {
        let sidecar = &lab.nodes[number].sidecar;
        answers.insert(format!("{node} GET /v1/status"), sidecar.status()?);
        answers.insert(format!("{node} GET /v1/losses"), sidecar.losses()?);
        answers.insert(format!("{node} GET /v1/translation"), sidecar.translation()?);
        answers.insert(format!("{node} GET /v1/upgrade"), sidecar.upgrade()?);
    }
    for words in [
        &["status", "--json"][..],
        &["losses", "--json"],
        &["upgrade", "status", "--json"],
        &["upgrade", "explain", "--json"],
        &["upgrade", "pause", "--json"],
        &["upgrade", "resume", "--json"],
    ] {
        let output = lab.segue(master, words)?.map_err(anyhow::Error::msg)?;
        answers.insert(format!("segue {}", words.join(" ")), serde_json::from_str(&output)?);
    }
    // Metrics are taken from all nodes, because some belong to the tasks of one node.
    let mut text = String::new();
    for sidecar in lab.nodes.iter().map(|node| &node.sidecar) {
        text += &sidecar.metrics()?;
    }
    let mut metrics = outline::metrics(&text, false)?;
    // This metric exists only if a sidecar was slow to start.
    metrics.as_object_mut().context("no metrics")?.remove("segue_mesh_call_failures_total");
    answers.insert("metrics".to_owned(), metrics);
    Ok(answers)
}

pub fn mesh(lab: &Lab, number: usize) -> PathBuf {
    lab.nodes[number].sidecar.folder().join("segue-state/mesh/mesh.redb")
}

/// Copies a sidecar's state, except for the lock files, which only a running sidecar needs.
fn copy_state(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (path, copy) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type()?.is_dir() {
            copy_state(&path, &copy)?;
        } else if entry.file_type()?.is_file() && path.extension().is_none_or(|suffix| suffix != "lock") {
            fs::copy(path, copy)?;
        }
    }
    Ok(())
}

pub fn read_log(file: &Path, log: &mut BTreeMap<u64, String>) -> Result<()> {
    let table: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
    let database = Database::open(file)?;
    let read = database.begin_read()?;
    for entry in read.open_table(table)?.iter()? {
        let (index, entry) = entry?;
        log.insert(index.value(), String::from_utf8(entry.value().to_vec())?);
    }
    Ok(())
}

pub fn read_kept(file: &Path) -> Result<Value> {
    let table: TableDefinition<&str, &[u8]> = TableDefinition::new("kept");
    let database = Database::open(file)?;
    let read = database.begin_read()?;
    let mut kept = BTreeMap::new();
    for value in read.open_table(table)?.iter()? {
        let (key, value) = value?;
        kept.insert(key.value().to_owned(), serde_json::from_slice::<Value>(value.value())?);
    }
    Ok(json!(kept))
}

/// Writes each entry of the log as the sidecar stored it, and the state after the last one.
fn write_log(log: &BTreeMap<u64, String>, folder: &Path) -> Result<()> {
    let (first, last) = (log.keys().next(), log.keys().next_back());
    ensure!(
        first == Some(&0) && last == Some(&(log.len() as u64 - 1)),
        "entries are missing: {first:?} to {last:?}"
    );
    let (mut text, mut state) = (String::new(), State::default());
    for entry in log.values() {
        text += &format!("{entry}\n");
        let entry: Value = serde_json::from_str(entry)?;
        if let Some(change) = entry["payload"]["Normal"].as_str() {
            state.apply(serde_json::from_str(change)?);
        }
    }
    fs::write(folder.join("log.jsonl"), text)?;
    write_json(&folder.join("state.json"), &json!(state))
}

pub fn write_json(file: &Path, value: &Value) -> Result<()> {
    Ok(fs::write(file, format!("{value:#}\n"))?)
}
