//! Records a second log for `tests/compat`, covering upgrades that run into failures, along with the state that the recorded
//! release derived from it. Current sidecars must make the same decisions while a sidecar of that release is in the mesh.

use std::{collections::BTreeMap, fs};

use anyhow::{Context, Result, ensure};
use segue_lab::{child::wait_for, client, earlier, workspace};
use serde_json::{Value, json};

use super::{
    adopted::{await_adopted, move_master_manually},
    lab::{Lab, Plan, SYNC_TIME_MAX},
    samples::{mesh, read_kept, read_log, write_json},
};

/// Number of commands to send between checks for a snapshot. A sidecar takes a snapshot every 200 entries.
const PADDING: usize = 50;

#[test]
#[ignore = "writes tests/compat/format-1/failures: see the README there"]
fn take_failures() -> Result<()> {
    let folder = workspace().join("tests/compat/format-1/failures");
    ensure!(!folder.exists(), "{} exists, and recorded samples are never changed", folder.display());
    let program = earlier::FORMAT_1.binary()?;
    let lab = Lab::start(&Plan { programs: [program; 3], ..Plan::new("redis-7.0", "redis-8.0") })?;
    let mut log = BTreeMap::new();
    lab.override_hook(2, "install", "case $4 in redis-8*) exit 7 ;; esac")?;
    fail_until_taken_back(&lab)?;
    read(&lab, &mut log)?;
    roll_back_by_itself(&lab)?;
    read(&lab, &mut log)?;
    lab.override_hook(2, "install", "")?;
    time_out_at_a_gate(&lab)?;
    read(&lab, &mut log)?;
    finish_with_another_master(&lab)?;
    read(&lab, &mut log)?;

    let last = *log.keys().next_back().context("the log is empty")?;
    let snapshot = wait_for(SYNC_TIME_MAX, || {
        for _ in 0..PADDING {
            // Without an upgrade, the command is an entry that changes nothing.
            drop(lab.upgrade(0, &["pause"])?);
        }
        Ok(read(&lab, &mut log)?.filter(|(index, _)| *index >= last))
    })?;
    let (index, state) = snapshot.context("the sidecar makes no snapshot")?;
    let entries: Vec<String> = log.range(..=index).map(|(_, entry)| format!("{entry}\n")).collect();
    ensure!(entries.len() as u64 == index + 1, "only {} of {} entries were read", entries.len(), index + 1);
    fs::create_dir(&folder)?;
    fs::write(folder.join("log.jsonl"), entries.concat())?;
    write_json(&folder.join("state.json"), &state)
}

/// Reads n3's log. Returns the last entry index and the state of its latest snapshot.
fn read(lab: &Lab, log: &mut BTreeMap<u64, String>) -> Result<Option<(u64, Value)>> {
    lab.nodes[2].sidecar.stop()?;
    read_log(&mesh(lab, 2), log)?;
    let kept = read_kept(&mesh(lab, 2))?;
    lab.nodes[2].sidecar.restart()?;
    let index = kept["snapshot-meta"]["last_log_id"]["index"].as_u64();
    Ok(index.map(|index| (index, kept["snapshot"].clone())))
}

/// Upgrades n2 as a canary. The install hook on n3 then fails twice, so n3 is restored to the old release.
fn fail_until_taken_back(lab: &Lab) -> Result<()> {
    let strategy = ["--canary", "1", "--canary-soak", "2s", "--batch", "2", "--attempts-max", "2"];
    lab.start_upgrade_with(0, "redis-8.0", &strategy)?;
    lab.await_status("n3 is restored, and the upgrade paused", |status| {
        let transaction = &status["transaction"];
        transaction["paused"]["cause"] == "taken-back" && transaction["pending"] == json!([])
    })?;
    lab.command(1, &["rollback"])?;
    lab.await_phase("rolled-back").map(drop)
}

/// Upgrades n2 and n3 together, until the install hook on n3 fails again and triggers an automatic rollback.
fn roll_back_by_itself(lab: &Lab) -> Result<()> {
    lab.await_in_sync()?;
    let strategy = ["--batch", "2", "--attempts-max", "1", "--on-failure", "rollback"];
    lab.start_upgrade_with(1, "redis-8.0", &strategy)?;
    lab.await_status("the second upgrade is rolled back", |status| {
        status["transaction"]["id"] == 2 && status["transaction"]["phase"] == "rolled-back"
    })?;
    lab.await_in_sync().map(drop)
}

/// Keeps n2 from syncing with its master until the gate times out, then upgrades n2 and n3.
fn time_out_at_a_gate(lab: &Lab) -> Result<()> {
    let mut master = client::connect(lab.ports()[0])?;
    let mut set_sync_rules =
        |rules: [&str; 2]| redis::cmd("ACL").arg("SETUSER").arg("default").arg(&rules).exec(&mut master);
    set_sync_rules(["-psync", "-sync"])?;
    lab.start_upgrade_with(0, "redis-8.0", &["--hold-before-master=true", "--gate-time-max", "15s"])?;
    lab.await_pause("catch-up", "n2")?;
    set_sync_rules(["+psync", "+sync"])?;
    lab.command(1, &["resume"])?;
    lab.await_upgraded("n2")?;
    lab.await_upgraded("n3")?;
    let is_held = |status: &Value| status["transaction"]["paused"]["cause"] == "barrier";
    lab.await_status("the upgrade waits before the master", is_held).map(drop)
}

fn finish_with_another_master(lab: &Lab) -> Result<()> {
    lab.await_in_sync()?;
    move_master_manually(lab, 0, 1)?;
    await_adopted(lab, 1)?;
    lab.command(2, &["resume"])?;
    lab.await_upgraded("n1")?;
    lab.await_phase("upgraded")?;
    lab.command(0, &["finalize"])?;
    lab.await_phase("done").map(drop)
}
