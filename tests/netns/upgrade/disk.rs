//! Tests upgrades when the disk holding a server's data or a sidecar's state is full.

use std::{thread::sleep, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use segue_lab::{
    child::wait_for,
    cluster::{Cluster, Disk, Disks, Node, Plan, TRANSACTION_TIME_MAX},
};
use serde_json::Value;

use super::{finalize, under_load};

/// An amount of free space that is below `disk_free_bytes_min`, but enough for the test's writes.
const LITTLE_BYTES: u64 = 700_000;
const LOOK_PERIOD: Duration = Duration::from_millis(200);

pub fn disks(node: &Node) -> Result<&Disks> {
    node.site
        .as_ref()
        .and_then(|site| site.disks.as_ref())
        .with_context(|| format!("no disks of {}", node.id))
}

/// Checks that an upgrade fails because this disk of the node is full, before any node is touched.
fn assert_refused(lab: &Cluster, node: &Node, disk: &Disk) -> Result<()> {
    let mut reason = String::new();
    // On a slow machine another reason may come first, such as a server that does not answer in time.
    let found = wait_for(TRANSACTION_TIME_MAX, || {
        lab.command(&["start", "--to", lab.plan.to])?;
        let status = lab.await_phase("failed")?;
        reason = status["transaction"]["reason"].as_str().unwrap_or_default().to_owned();
        let of_node = reason.strip_prefix(&format!("preflight of {} failed: ", node.id));
        let rest = of_node.and_then(|text| text.split_once(" bytes are free at "));
        Ok(rest.map(|(free, rest)| (free.to_owned(), rest.to_owned())))
    })?;
    let (free, rest) = found
        .with_context(|| format!("the upgrade does not fail because of the full disk, but: {reason}"))?;
    ensure!(
        free.parse::<u64>()? <= LITTLE_BYTES,
        "the failure names more free space than there is: {reason}"
    );
    let rest_expected = format!(
        "{} (disk_free_bytes_min = 1000000): make room; or accept that with segue upgrade start --waive disk-full",
        disk.folder.display()
    );
    ensure!(rest == rest_expected, "the failure does not name the full disk: {reason}");
    Ok(())
}

/// Waits until the upgrade is paused for the expected reason, and returns the pause. Resumes it after other pauses,
/// which a slow machine can cause.
fn await_pause(lab: &Cluster, is_it: impl Fn(&Value) -> bool) -> Result<Value> {
    let paused = wait_for(TRANSACTION_TIME_MAX, || {
        sleep(LOOK_PERIOD);
        let Ok(status) = lab.status() else { return Ok(None) };
        let transaction = &status["transaction"];
        ensure!(transaction["over"] == false, "the upgrade has ended: {transaction:#}\n{}", lab.logs());
        let paused = &transaction["paused"];
        if paused.is_object() && !is_it(paused) {
            resume(lab);
        }
        Ok(is_it(paused).then(|| paused.clone()))
    })?;
    paused.with_context(|| {
        format!("not paused as expected: {:#}\n{}", lab.status().unwrap_or_default(), lab.logs())
    })
}

/// Resumes the upgrade through any node. Errors are ignored, because the upgrade may have resumed on its own.
fn resume(lab: &Cluster) {
    let _any = lab.nodes.iter().any(|node| node.command(&["resume"]).is_ok());
}

/// Waits for a phase, and resumes the upgrade when it is paused.
fn await_phase_with_resumes(lab: &Cluster, phase: &str) -> Result<()> {
    let met = wait_for(TRANSACTION_TIME_MAX, || {
        sleep(LOOK_PERIOD);
        let Ok(status) = lab.status() else { return Ok(None) };
        let transaction = &status["transaction"];
        if transaction["paused"].is_object() {
            resume(lab);
        }
        Ok((transaction["phase"] == phase).then_some(()))
    })?;
    met.with_context(|| format!("not {phase}: {:#}\n{}", lab.status().unwrap_or_default(), lab.logs()))
}

/// Returns the mesh status reported by the node's own sidecar, and the value of its membership metric.
fn membership(node: &Node) -> Result<(Value, Option<f64>)> {
    let sidecar = &node.sidecar;
    let metric = node.host.enter(|| sidecar.metric("segue_mesh_member"))?;
    Ok((node.status()?["mesh"].clone(), metric))
}

/// Fills a sidecar's state disk, so that the Raft log can't be written. The sidecar must leave the mesh, report that it has, and
/// keep its links up, then rejoin once there is space. `write_entries` makes the mesh write log entries.
fn assert_survives_full_state_disk(lab: &Cluster, node: &Node, write_entries: impl Fn()) -> Result<()> {
    disks(node)?.state.fill(0)?;
    let failed = wait_for(TRANSACTION_TIME_MAX, || {
        write_entries();
        sleep(LOOK_PERIOD);
        let (mesh, metric) = membership(node)?;
        Ok((mesh["failed"].is_string() && metric == Some(0.0)).then(|| mesh["failed"].to_string()))
    })?;
    let failed = failed.with_context(|| {
        format!("{} does not report that its log can't be written\n{}", node.id, lab.logs())
    })?;
    ensure!(
        failed.contains("mesh.redb") && failed.contains("No space left on device"),
        "the failure does not name the mesh's file and the full disk: {failed}"
    );
    let explained = node.command(&["explain"])?;
    ensure!(
        explained.contains("has dropped out of the mesh"),
        "segue upgrade explain does not report the lost membership: {explained}"
    );
    ensure!(
        explained.contains("freeing space in state.dir"),
        "segue upgrade explain does not say what to do: {explained}"
    );

    // Replication must go on.
    let (key, value) = (format!("while {} is full", node.id), "there");
    redis::cmd("SET").arg(&key).arg(value).exec(&mut lab.master()?.connect()?)?;
    for site in lab.sites() {
        let there = wait_for(TRANSACTION_TIME_MAX, || {
            let found: Option<String> = redis::cmd("GET").arg(&key).query(&mut site.connect()?)?;
            Ok((found.as_deref() == Some(value)).then_some(()))
        })?;
        there.with_context(|| format!("a write does not reach {}\n{}", site.host.ipv4(), lab.logs()))?;
    }

    disks(node)?.state.make_room()?;
    let back = wait_for(TRANSACTION_TIME_MAX, || {
        sleep(LOOK_PERIOD);
        let (mesh, metric) = membership(node)?;
        Ok((mesh["failed"].is_null() && mesh["leader"].is_string() && metric == Some(1.0)).then_some(()))
    })?;
    back.with_context(|| format!("{} does not join the mesh again\n{}", node.id, lab.logs()))?;
    let log = node.sidecar.log_text();
    ensure!(!log.contains("panicked"), "a task of the sidecar panicked: {log}");
    Ok(())
}

#[test]
fn full_disks_are_reported_and_links_and_the_upgrade_continue() -> Result<()> {
    let plan = Plan {
        small_disks: true,
        upgrade: "hold_before_master = true\ngate_time_max = \"15s\"",
        options: "--stop-writes-on-bgsave-error no",
        ..Plan::on_hosts("redis-6.0", "redis-8.0")
    };
    let lab = Cluster::start(plan)?;
    let [n1, n2, n3] = &*lab.nodes else { bail!("three nodes were asked for") };
    for (node, disk, left) in [(n2, &disks(n2)?.data, 0), (n3, &disks(n3)?.state, LITTLE_BYTES)] {
        disk.fill(left)?;
        assert_refused(&lab, node, disk)?;
        disk.make_room()?;
    }
    under_load(&lab, || {
        lab.command(&["start", "--to", lab.plan.to])?;
        await_pause(&lab, |paused| paused["cause"] == "barrier")?;
        // The disk gets full after the preflight has passed.
        let data = &disks(n1)?.data;
        data.fill(0)?;
        let is_of_disk =
            |paused: &Value| paused["why"].as_str().is_some_and(|why| why.contains("bytes are free at"));
        resume(&lab);
        let paused = await_pause(&lab, is_of_disk)?;
        let why = paused["why"].as_str().unwrap_or_default();
        ensure!(
            paused["node"] == *n1.id && paused["cause"] == "gate",
            "the upgrade did not pause at the gate of the full disk's node: {paused:#}"
        );
        ensure!(
            why.starts_with(&format!("gate-before of {} took too long: ", n1.id)),
            "the reason does not name the step that took too long: {why}"
        );
        ensure!(
            why.contains(&*data.folder.to_string_lossy()),
            "the reason does not name the full disk: {why}"
        );

        assert_survives_full_state_disk(&lab, n3, || resume(&lab))?;
        data.make_room()?;
        await_phase_with_resumes(&lab, "upgraded")?;
        assert_survives_full_state_disk(&lab, lab.leader()?, || {
            let _any = lab.nodes.iter().any(|node| node.command(&["pause"]).is_ok());
            resume(&lab);
        })?;
        await_phase_with_resumes(&lab, "upgraded")?;
        finalize(&lab)
    })?;
    lab.assert_all_run("8.0.")
}
