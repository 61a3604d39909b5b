//! Tests batched upgrades in which each Sentinel is upgraded along with the server on its host, as happens with packages.

use std::{
    path::Path,
    process::Command,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread::{self, sleep},
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use parking_lot::Mutex;
use segue_lab::{
    child::wait_for,
    cluster::{Cluster, Plan, Routing, Site},
    sentinel::{GROUP, Sentinel},
    stores::Store,
    workspace,
};

use super::{sentinels::Sentinels, under_load, upgrade};

/// Number of Sentinels. The cluster has one more node, which runs no Sentinel.
const SENTINELS: usize = 3;
const MAJORITY: usize = 2;
/// Time for which a Sentinel is down while its package is installed.
const DOWN_TIME: Duration = Duration::from_secs(3);
/// Timeout for all sidecars to discover where the Sentinels run.
const HEARD_TIME_MAX: Duration = Duration::from_secs(60);
const LOOK_PERIOD: Duration = Duration::from_millis(50);

/// Upgrades the host's Sentinel to the server's release each time the `install` hook runs. That hook must be blocked: each run
/// then records its release and waits for its turn, so none is missed, however soon it follows the previous one.
fn upgrade_with_store(site: &Site, sentinel: &Mutex<Sentinel>, stop: &AtomicBool) -> Result<()> {
    let mut installs = 0;
    while !stop.load(Relaxed) {
        let Some(release) = site.held_releases().into_iter().nth(installs) else {
            sleep(LOOK_PERIOD);
            continue;
        };
        installs += 1;
        sentinel.lock().kill9()?;
        site.pass_once("install")?;
        sleep(DOWN_TIME);
        fit_file(&release, &sentinel.lock().config())?;
        site.host.enter(|| sentinel.lock().restart_as(&Store::want(&release)?))?;
    }
    Ok(())
}

fn fit_file(release: &str, file: &Path) -> Result<()> {
    let script = workspace().join("config/hooks/sentinel-file.sh");
    let output =
        Command::new(script).env("SEGUE", env!("CARGO_BIN_EXE_segue")).arg(release).arg(file).output()?;
    ensure!(output.status.success(), "sentinel-file.sh: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Repeatedly queries all Sentinels for the master, and returns the lowest number that responded in any round.
fn fewest_answering(sentinels: &Sentinels<'_>, stop: &AtomicBool) -> Result<usize> {
    let mut fewest = SENTINELS;
    while !stop.load(Relaxed) {
        let answers = sentinels.each(|sentinel| Ok(sentinel.master().is_ok()))?;
        fewest = fewest.min(answers.into_iter().filter(|answers| *answers).count());
        sleep(LOOK_PERIOD);
    }
    Ok(fewest)
}

/// Runs `transactions` while Sentinels are upgraded with their servers, and returns the lowest number of Sentinels that responded.
fn with_sentinels(sentinels: &Sentinels<'_>, transactions: impl FnOnce() -> Result<()>) -> Result<usize> {
    let stop = AtomicBool::new(false);
    sentinels.pairs().try_for_each(|(site, _)| site.block("install"))?;
    thread::scope(|scope| {
        let upgrades: Vec<_> = sentinels
            .pairs()
            .map(|(site, sentinel)| scope.spawn(|| upgrade_with_store(site, sentinel, &stop)))
            .collect();
        let fewest = scope.spawn(|| fewest_answering(sentinels, &stop));
        let done = transactions();
        stop.store(true, Relaxed);
        let panicked = |_| anyhow!("a thread panicked");
        let fewest = fewest.join().map_err(panicked)?;
        for upgrade in upgrades {
            upgrade.join().map_err(panicked)??;
        }
        done.and(fewest)
    })
}

#[test]
fn a_majority_of_the_sentinels_answers_while_nodes_are_upgraded_in_batches() -> Result<()> {
    let plan = Plan {
        nodes: 4,
        routing: Routing::Tproxy,
        upgrade: "batch = 2",
        ..Plan::on_hosts("redis-6.0", "redis-8.0")
    };
    let lab = Cluster::start(plan)?;
    let sentinels = Sentinels::start_some(&lab, "redis-6.0", SENTINELS)?;
    let (mut planned, mut status) = (String::new(), String::new());
    let watched = format!("watched by {SENTINELS} Sentinels of \"{GROUP}\"");
    let apart = "Sentinels run on the hosts of n1, n2, n3: one of these nodes is upgraded at a time";
    let are_apart = wait_for(HEARD_TIME_MAX, || {
        planned = lab.command(&["plan", "--to", lab.plan.to])?;
        status = lab.node(0)?.command(&["status"])?;
        let parts = ["in this order: n2 + n4, n3, n1;", apart, &watched];
        let is_planned = parts.into_iter().all(|part| planned.contains(part));
        Ok((is_planned && status.contains(&watched)).then_some(()))
    })?;
    are_apart.with_context(|| format!("the Sentinels are not planned for or shown: {planned}\n{status}"))?;
    // A sidecar that was just started has heard no Sentinel when the upgrade begins.
    for node in &lab.nodes {
        node.sidecar.kill9()?;
        node.restart_sidecar()?;
    }
    under_load(&lab, || {
        let fewest = with_sentinels(&sentinels, || {
            upgrade(&lab)?;
            lab.assert_all_run("8.0.")?;
            lab.command(&["rollback"])?;
            lab.await_phase("rolled-back")?;
            lab.assert_all_run("6.0.")
        })?;
        ensure!(
            (MAJORITY..SENTINELS).contains(&fewest),
            "at a time, {fewest} of {SENTINELS} Sentinels answered\n{}",
            sentinels.logs()
        );
        sentinels.assert_agree()
    })
}

#[test]
fn a_rollback_waits_for_a_sentinel_that_does_not_come_back() -> Result<()> {
    let lab = Cluster::start(Plan { routing: Routing::Tproxy, ..Plan::on_hosts("redis-7.0", "redis-8.0") })?;
    let sentinels = Sentinels::start(&lab, "redis-7.0")?;
    upgrade(&lab)?;
    // The old master's node goes back first.
    let (first, lost) = sentinels.pairs().next().context("no Sentinel")?;
    lost.lock().kill9()?;
    lab.command(&["rollback"])?;
    let waiting = lab.await_status("a server that is not stopped", |status| {
        let pending = &status["transaction"]["pending"][0];
        let waits = pending["waits_for"]
            .as_str()
            .is_some_and(|why| why.contains("has stopped sending hello messages"));
        pending["step"] == "stop" && pending["node"] != "n1" && waits
    })?;
    let released = lab.sites().map(|site| Ok(site.info("server")?.get("redis_version").map(str::to_owned)));
    let released = released.collect::<Result<Vec<_>>>()?;
    let is_old =
        |version: &Option<String>| version.as_ref().is_some_and(|version| version.starts_with("7.0."));
    ensure!(released.iter().map(is_old).eq([true, false, false]), "{released:?}: {waiting:#}");
    first.host.enter(|| lost.lock().restart())?;
    lab.await_phase("rolled-back")?;
    lab.assert_all_run("7.0.")?;
    sentinels.assert_agree()
}
