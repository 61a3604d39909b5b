//! Tests takeovers of sidecars that are leading or participating in an upgrade.

use std::{fs, time::Duration};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use segue_lab::{child::wait_for, client, client::Info, sidecar::Successor};
use serde_json::Value;

use super::lab::{Lab, NODES, Plan};
use crate::switchover::writers::Writers;

const END_TIME_MAX: Duration = Duration::from_secs(120);

/// Sidecars that have replaced the lab's own, by node.
type Successors = [Option<Successor>; 3];

/// Sends SIGUSR2, and waits until the process has exited and its successor is running.
fn take_over(lab: &Lab, successors: &mut Successors, number: usize) -> Result<()> {
    let sidecar = &lab.nodes[number].sidecar;
    let ends = || sidecar.log_text().matches("sidecar stopped").count();
    let before = ends();
    let running = successors[number].as_ref().map_or(sidecar.pid().cast_signed(), |running| running.pid);
    kill_process(Pid::from_raw(running).context("no pid")?, Signal::USR2)?;
    wait_for(END_TIME_MAX, || Ok((ends() > before).then_some(())))?.with_context(|| {
        format!("the sidecar of {} does not end after SIGUSR2:\n{}", NODES[number], sidecar.log_text())
    })?;
    successors[number] = Some(Successor::newest_of(sidecar)?);
    Ok(())
}

/// Waits until n2's `install` hook has started `begun` times, and checks that only the last instance is still running.
fn await_install(lab: &Lab, begun: usize) -> Result<()> {
    wait_for(END_TIME_MAX, || Ok((lab.blocked_hooks(1) == begun).then_some(())))?
        .with_context(|| format!("the hook has not begun {begun} times"))?;
    let noted = fs::read_to_string(lab.stores[1].folder().join("begun"))?;
    let runs = |pid: &&str| fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|words| !words.is_empty());
    let running: Vec<_> = noted.lines().filter(runs).collect();
    ensure!(noted.lines().count() == begun && running.len() == 1, "of the hooks {noted:?}, {running:?} run");
    Ok(())
}

/// Waits until every sidecar reports a leader and reaches all members.
fn await_mesh(lab: &Lab) -> Result<()> {
    let mut last = Value::Null;
    let is_whole = |mesh: &Value| {
        let members = mesh["members"].as_array().map(Vec::as_slice).unwrap_or_default();
        mesh["leader"].is_string() && members.iter().all(|member| member["reachable"] == true)
    };
    wait_for(END_TIME_MAX, || {
        for number in 0..NODES.len() {
            let Ok(status) = lab.status(number) else { return Ok(None) };
            last = status["mesh"].clone();
            if !is_whole(&last) {
                return Ok(None);
            }
        }
        Ok(Some(()))
    })?
    .with_context(|| format!("not every sidecar reports a leader and all members: {last:#}"))
}

fn syncs(lab: &Lab) -> Result<(u64, u64)> {
    let (mut full, mut partial) = (0, 0);
    for port in lab.ports() {
        let info = Info::ask(&mut client::connect(port)?, "stats")?;
        full += info.number("sync_full")?;
        partial += info.number("sync_partial_ok")?;
    }
    Ok((full, partial))
}

#[test]
fn every_sidecar_can_be_replaced_during_an_upgrade_without_a_full_sync_or_a_lost_write() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-6.0", "redis-8.0"))?;
    let mut successors = Successors::default();
    let writers = Writers::start(lab.ports());
    lab.override_hook(1, "install", "echo $$ >>\"$3/begun\"")?;
    lab.stores[1].block("install")?;
    lab.start_upgrade(0, "redis-8.0")?;
    lab.await_blocked_hook("n2", "install")?;
    await_install(&lab, 1)?;
    // A sidecar that is killed can't end its hook. The next one does, if the hook's process has been recorded.
    let record = lab.nodes[1].sidecar.folder().join("segue-state/hook.running");
    wait_for(END_TIME_MAX, || Ok(fs::read(&record).is_ok_and(|noted| !noted.is_empty()).then_some(())))?
        .context("the hook's process was not recorded")?;
    lab.nodes[1].sidecar.kill9()?;
    lab.nodes[1].sidecar.restart()?;
    await_install(&lab, 2)?;
    // The sidecar is replaced while its hook runs, so the hook is killed and run again.
    take_over(&lab, &mut successors, 1)?;
    await_install(&lab, 3)?;
    let leader = wait_for(END_TIME_MAX, || {
        let leader = lab.status(1).unwrap_or_default()["mesh"]["leader"].clone();
        Ok(NODES.iter().position(|node| leader == *node))
    })?;
    let leader = leader.context("no node leads")?;
    take_over(&lab, &mut successors, leader)?;
    lab.stores[1].unblock("install")?;
    lab.await_phase("upgraded")?;

    await_mesh(&lab)?;
    let (full, partial) = syncs(&lab)?;
    for number in 0..NODES.len() {
        take_over(&lab, &mut successors, number)?;
        await_mesh(&lab)?;
    }
    lab.await_in_sync()?;
    let after = syncs(&lab)?;
    ensure!(
        after.0 == full && after.1 >= partial + 2,
        "full and partial syncs went from ({full}, {partial}) to {after:?}, expected at least two more partial ones only"
    );
    for sidecar in lab.nodes.iter().map(|node| &node.sidecar) {
        let log = sidecar.log_text();
        for problem in [
            "has dropped out of the mesh",
            "can't join the mesh",
            "an upgrade task failed",
            "the mesh failed",
            "panicked",
        ] {
            ensure!(!log.contains(problem), "a sidecar left the mesh or did not end in order: {log}");
        }
    }
    lab.command(1, &["finalize"])?;
    lab.await_phase("done")?;
    let master = lab.await_in_sync()?;
    writers.assert_nothing_lost(lab.ports()[master])
}
