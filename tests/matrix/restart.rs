//! Tests replacing a running sidecar under load. No connection may be refused, and no replica may need a full sync.

use std::{
    fs::File,
    net::SocketAddr,
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use segue_lab::{
    child::{ChildProcess, wait_for},
    clients::Clients,
    data,
    sidecar::{Sidecar, Successor},
};

use crate::{
    cluster::{Cluster, Plan, SYNC_TIME_MAX, link_is_up},
    resync::{await_syncs, under_load},
    snapshot_gate::SnapshotGate,
};

/// Timeout for a sidecar to exit. It first closes its links and saves their state to disk.
const END_TIME_MAX: Duration = Duration::from_secs(120);

#[test]
fn a_takeover_causes_no_full_sync_and_refuses_no_connection() -> Result<()> {
    let mut clients = None;
    let mut running: Option<ChildProcess> = None;
    let cluster = under_load("redis-6.0", 11, |cluster| {
        clients.get_or_insert_with(|| Clients::start(SocketAddr::from(([127, 0, 0, 1], cluster.link_port))));
        let (_, before) = cluster.syncs()?;
        let successor = take_over(&cluster.sidecar)?;
        match running.replace(successor) {
            Some(mut earlier) => await_end(cluster, || Ok(earlier.exited()?.is_some()))?,
            None => {
                let sidecar = &mut cluster.sidecar;
                let ended = wait_for(END_TIME_MAX, || Ok((!sidecar.is_running()?).then_some(())))?;
                ended.context("the first sidecar does not end")?;
            }
        }
        await_syncs(cluster, |(_, partial)| partial > before)
    })?;
    ensure!(
        cluster.syncs()? == (1, 4),
        "expected one full and four partial syncs: {:?}\n{}",
        cluster.syncs()?,
        cluster.sidecar.log_text()
    );
    clients.context("no clients")?.assert_none_refused()?;
    let ended = running.context("no successor")?.terminate()?;
    ensure!(ended.success(), "the last sidecar does not end successfully: {ended}");
    Ok(())
}

#[test]
fn sigusr2_starts_a_successor_without_a_full_sync_or_a_refused_connection() -> Result<()> {
    let mut clients = None;
    let mut running: Option<Successor> = None;
    let cluster = under_load("redis-7.0", 12, |cluster| {
        clients.get_or_insert_with(|| Clients::start(SocketAddr::from(([127, 0, 0, 1], cluster.link_port))));
        let (_, before) = cluster.syncs()?;
        let signalled =
            running.as_ref().map_or(cluster.sidecar.pid().cast_signed(), |successor| successor.pid);
        let ends_before = ends(&cluster.sidecar);
        kill_process(Pid::from_raw(signalled).context("no pid")?, Signal::USR2)?;
        await_end(cluster, || Ok(ends(&cluster.sidecar) > ends_before))?;
        running = Some(Successor::newest_of(&cluster.sidecar)?);
        await_syncs(cluster, |(_, partial)| partial > before)
    })?;
    // When offsets begin to differ later on, the replica reconnects once, for a replication ID of its own.
    let resumed = matches!(cluster.syncs()?, (1, 4 | 5));
    ensure!(
        resumed,
        "expected one full sync and a partial one after each replacement: {:?}\n{}",
        cluster.syncs()?,
        cluster.sidecar.log_text()
    );
    clients.context("no clients")?.assert_none_refused()
}

/// The snapshot is stalled, so that the sidecar is replaced in the middle of the transfer.
#[test]
fn a_sidecar_that_is_replaced_first_finishes_a_snapshot() -> Result<()> {
    let mut plan = Plan::new("redis-8.0", "redis-6.0");
    plan.master_arguments = &["--repl-diskless-sync", "yes"];
    plan.limits = "drain_ms = 120000";
    let mut cluster = plan.start()?;
    data::fill_core(&mut cluster.master.client()?, 2)?;
    SnapshotGate::fill(&mut cluster.master.client()?)?;
    let gate = SnapshotGate::start(cluster.link_port)?;
    cluster.replica.replicate_from(gate.port)?;
    gate.await_held()?;
    ensure!(!link_is_up(&cluster.replica)?, "the replica's link is up before the snapshot was released");

    let mut successor = take_over(&cluster.sidecar)?;
    let drains = || Ok(cluster.sidecar.log_text().contains("draining").then_some(()));
    wait_for(SYNC_TIME_MAX, drains)?.context("the replaced sidecar logs no drain")?;
    ensure!(cluster.sidecar.is_running()?, "the replaced sidecar ended before the snapshot arrived");
    gate.open();
    let sidecar = &mut cluster.sidecar;
    wait_for(END_TIME_MAX, || Ok((!sidecar.is_running()?).then_some(())))?
        .context("the replaced sidecar does not end after the snapshot")?;
    cluster.await_link_up()?;
    await_syncs(&cluster, |(_, partial)| partial == 1)?;
    redis::cmd("SET").arg("k").arg("v").arg("EX").arg(1000).exec(&mut cluster.master.client()?)?;
    cluster.assert_equal()?;
    ensure!(
        cluster.syncs()? == (1, 1),
        "expected one full and one partial sync: {:?}\n{}",
        cluster.syncs()?,
        cluster.sidecar.log_text()
    );
    successor.terminate()?;
    Ok(())
}

#[test]
fn a_sidecar_that_stops_cuts_a_snapshot_after_drain_ms() -> Result<()> {
    let mut plan = Plan::new("redis-8.0", "redis-6.0");
    plan.master_arguments = &["--rdb-key-save-delay", "20000", "--repl-diskless-sync", "yes"];
    plan.limits = "drain_ms = 300";
    let cluster = plan.start()?;
    data::fill_core(&mut cluster.master.client()?, 6)?;
    cluster.replicate()?;
    let decided = || Ok(cluster.sidecar.log_text().contains("link decided").then_some(()));
    wait_for(SYNC_TIME_MAX, decided)?.context("the replica does not dial")?;
    let start = Instant::now();
    cluster.sidecar.stop()?;
    let took = start.elapsed();
    ensure!(
        took > Duration::from_millis(300),
        "the sidecar ended after {took:?}, before drain_ms = 300 had passed"
    );
    ensure!(ends(&cluster.sidecar) == 1, "the log has no orderly end\n{}", cluster.sidecar.log_text());
    ensure!(!link_is_up(&cluster.replica)?, "the snapshot arrived although it takes longer than drain_ms");
    Ok(())
}

#[test]
fn a_second_sigterm_ends_a_drain_at_once() -> Result<()> {
    let mut plan = Plan::new("redis-8.0", "redis-6.0");
    plan.master_arguments = &["--rdb-key-save-delay", "20000", "--repl-diskless-sync", "yes"];
    plan.limits = "drain_ms = 120000";
    let mut cluster = plan.start()?;
    data::fill_core(&mut cluster.master.client()?, 6)?;
    cluster.replicate()?;
    let logged = |text: &str| {
        wait_for(SYNC_TIME_MAX, || Ok(cluster.sidecar.log_text().contains(text).then_some(())))?
            .with_context(|| format!("the sidecar does not log \"{text}\""))
    };
    let terminate = || -> Result<()> {
        let pid = Pid::from_raw(cluster.sidecar.pid().cast_signed()).context("no pid")?;
        Ok(kill_process(pid, Signal::TERM)?)
    };
    logged("link decided")?;
    terminate()?;
    logged("draining")?;
    thread::sleep(Duration::from_millis(300));
    ensure!(ends(&cluster.sidecar) == 0, "the snapshot under way was cut");
    terminate()?;
    logged("sidecar stopped")?;
    let sidecar = &mut cluster.sidecar;
    wait_for(END_TIME_MAX, || Ok((!sidecar.is_running()?).then_some(())))?
        .context("the sidecar does not end after the second SIGTERM")
}

/// Starts `segue run --takeover` on the same config, with the same log.
fn take_over(sidecar: &Sidecar) -> Result<ChildProcess> {
    let log = File::options().append(true).open(sidecar.folder().join("log"))?;
    let mut command = Command::new(env!("CARGO_BIN_EXE_segue"));
    command.args(["run", "--takeover", "--config"]).arg(sidecar.folder().join("segue.toml"));
    command.current_dir(sidecar.folder()).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    ChildProcess::spawn(&mut command)
}

fn await_end(cluster: &Cluster, mut ended: impl FnMut() -> Result<bool>) -> Result<()> {
    wait_for(END_TIME_MAX, || Ok(ended()?.then_some(())))?
        .with_context(|| format!("the replaced sidecar does not end:\n{}", cluster.sidecar.log_text()))
}

/// Returns the number of sidecars that have logged a clean shutdown.
fn ends(sidecar: &Sidecar) -> usize {
    sidecar.log_text().matches("sidecar stopped").count()
}
