//! Tests machines that restart or lose a connection during an upgrade.

use std::{process::Command, sync::Arc, thread::sleep, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use segue_lab::{
    child::wait_for,
    cluster::{Cluster, Node, Plan, Routing, Site, TRANSACTION_TIME_MAX},
    sentinel::Sentinel,
};

use super::{confirmed::ConfirmedWriter, finalize, sentinels::Sentinels, under_load, upgrade};
use crate::lab::STORE_PORT;

/// Timeout for the cluster to have a master again.
const MASTER_TIME_MAX: Duration = Duration::from_secs(60);
/// Maximum client pause with Sentinels. On their own, Sentinels take 25 s to replace a master that reports itself as a replica.
const PAUSE_TIME_MAX: Duration = Duration::from_secs(20);
/// A delay longer than the servers' `repl-timeout`.
const GIVEN_UP_TIME: Duration = Duration::from_secs(16);

/// These hosts share the kernel's boot ID, so their sidecars take a server's end in a reboot for a crash.
fn finalize_despite_crashes(lab: &Cluster) -> Result<()> {
    lab.command(&["waive", "server-crashed"])?;
    finalize(lab)
}

/// Restarts the master's host. The service manager reuses the options from the start hook, which make the server a replica of
/// `follows`, so the two servers replicate from each other. Checks that a master emerges and no confirmed write is lost.
fn assert_a_restarted_master_is_replaced(lab: &Cluster, release: &str, follows: &Node) -> Result<()> {
    let master = lab.master()?.clone();
    ensure!(!Arc::ptr_eq(follows.site()?, &master), "{} must have given its role away", follows.id);
    let mut client = master.connect()?;
    redis::cmd("SET").arg("before").arg("1").exec(&mut client)?;
    let confirmed: u64 = redis::cmd("WAIT").arg(2).arg(20_000).query(&mut client)?;
    ensure!(confirmed == 2, "{confirmed} replicas have the write");

    let restarted =
        lab.nodes.iter().find(|node| node.site.as_ref().is_some_and(|site| Arc::ptr_eq(site, &master)));
    let restarted = restarted.context("the master has no node")?;
    restarted.sidecar.kill9()?;
    master.kill();
    master.run("start", release, Some(follows.site()?.dial_address()))?;
    restarted.restart_sidecar()?;
    let master = wait_for(MASTER_TIME_MAX, || Ok(lab.master().ok()))?;
    let master = master.with_context(|| format!("no server becomes master\n{}", lab.logs()))?;
    let kept: Option<u32> = redis::cmd("GET").arg("before").query(&mut master.connect()?)?;
    ensure!(kept == Some(1), "a confirmed write is lost\n{}", lab.logs());
    lab.await_in_sync().map(drop)
}

#[test]
fn a_cluster_has_a_master_again_after_the_new_ones_host_was_restarted() -> Result<()> {
    let lab = Cluster::start(Plan::on_hosts("redis-6.0", "redis-8.0"))?;
    upgrade(&lab)?;
    assert_a_restarted_master_is_replaced(&lab, lab.plan.to, lab.node(0)?)?;
    finalize_despite_crashes(&lab)?;
    lab.assert_all_run("8.0.")
}

/// Under a pin to 6.0, each replica has a replication ID of its own, and only the snapshot has the master's.
#[test]
fn a_restarted_master_s_old_snapshot_does_not_win_over_replicas_with_ids_of_their_own() -> Result<()> {
    let lab = Cluster::start(Plan::on_hosts("redis-6.0", "redis-8.0"))?;
    upgrade(&lab)?;
    let mut master = lab.master()?.connect()?;
    redis::cmd("SET").arg("saved").arg("1").exec(&mut master)?;
    redis::cmd("SAVE").exec(&mut master)?;
    assert_a_restarted_master_is_replaced(&lab, lab.plan.to, lab.node(0)?)
}

#[test]
fn a_cluster_has_a_master_again_after_a_restart_when_its_upgrade_is_over() -> Result<()> {
    let lab = Cluster::start(Plan::on_hosts("redis-6.0", "redis-8.0"))?;
    upgrade(&lab)?;
    lab.command(&["rollback"])?;
    lab.await_phase("rolled-back")?;
    let is_secondary = |node: &&Node| {
        node.site().is_ok_and(|site| lab.master().is_ok_and(|master| !Arc::ptr_eq(site, master)))
    };
    let follows = lab.nodes.iter().find(is_secondary).context("there is no replica")?;
    assert_a_restarted_master_is_replaced(&lab, lab.plan.from, follows)?;
    // The next upgrade finds a healthy cluster.
    upgrade(&lab)?;
    finalize(&lab)?;
    let follows = lab.nodes.iter().find(is_secondary).context("there is no replica")?;
    assert_a_restarted_master_is_replaced(&lab, lab.plan.to, follows)?;
    lab.assert_all_run("8.0.")
}

/// The server that has the latest write is partitioned, while the master loses that write by restarting.
#[test]
fn no_store_becomes_master_before_one_with_newer_data_answers() -> Result<()> {
    let lab = Cluster::start(Plan::on_hosts("redis-6.0", "redis-8.0"))?;
    upgrade(&lab)?;
    let (old, master) = (lab.node(0)?, lab.master()?.clone());
    let is_master = |node: &&Node| node.site().is_ok_and(|site| Arc::ptr_eq(site, &master));
    let restarted = lab.nodes.iter().find(is_master).context("the master has no node")?;
    let newest =
        lab.nodes.iter().find(|node| node.id != old.id && !is_master(node)).context("no third node")?;
    old.site()?.run("stop", lab.plan.to, None)?;
    let mut client = master.connect()?;
    redis::cmd("SET").arg("newest").arg("1").exec(&mut client)?;
    let confirmed: u64 = redis::cmd("WAIT").arg(1).arg(20_000).query(&mut client)?;
    ensure!(confirmed == 1, "{} does not have the write", newest.id);

    lab.network()?.cut_off(&newest.host)?;
    restarted.sidecar.kill9()?;
    master.kill();
    old.site()?.run("start", lab.plan.to, Some(restarted.site()?.dial_address()))?;
    master.run("start", lab.plan.to, Some(old.site()?.dial_address()))?;
    restarted.restart_sidecar()?;
    let expected = format!("[no-master] No server accepts writes: the server of {}", newest.id);
    let mut last = String::new();
    let explained = wait_for(MASTER_TIME_MAX, || {
        last = old.command(&["explain"]).unwrap_or_default();
        let replicas = [&master, old.site()?];
        for site in replicas {
            let role = site.info("replication").ok().and_then(|info| info.get("role").map(str::to_owned));
            ensure!(
                role.as_deref() != Some("master"),
                "a server without the last write is master\n{}",
                lab.logs()
            );
        }
        Ok(last.contains(&expected).then_some(()))
    })?;
    explained.with_context(|| format!("the missing store is not named: {last}\n{}", lab.logs()))?;

    lab.network()?.rejoin(&newest.host)?;
    let master = wait_for(MASTER_TIME_MAX, || Ok(lab.master().ok()))?;
    let master = master.with_context(|| format!("no server becomes master\n{}", lab.logs()))?;
    let kept: Option<u32> = redis::cmd("GET").arg("newest").query(&mut master.connect()?)?;
    ensure!(kept == Some(1), "the last write is lost\n{}", lab.logs());
    lab.await_in_sync().map(drop)
}

/// Sentinels replace the master while its host restarts. It comes back as the start hook configured it, as a replica of the old
/// master.
#[test]
#[ignore = "too long for every change: takes a minute, as an upgrade under Sentinels"]
fn sentinels_replace_the_new_master_while_its_host_restarts() -> Result<()> {
    let lab = Cluster::start(Plan { routing: Routing::Tproxy, ..Plan::on_hosts("redis-6.0", "redis-8.0") })?;
    let sentinels = Sentinels::start(&lab, "redis-6.0")?;
    let client = ConfirmedWriter::start(&lab.clients, sentinels.addresses())?;
    upgrade(&lab)?;
    let (old, gone) = (lab.node(0)?.site()?.clone(), lab.master()?.clone());
    let node = lab.nodes.iter().find(|node| node.site.as_ref().is_some_and(|site| Arc::ptr_eq(site, &gone)));
    let node = node.context("the master has no node")?;
    node.sidecar.kill9()?;
    gone.kill();
    let is_master =
        |site: &&Arc<Site>| site.info("replication").is_ok_and(|info| info.get("role") == Some("master"));
    let replaced = wait_for(MASTER_TIME_MAX, || Ok(lab.sites().find(is_master)))?;
    replaced.with_context(|| format!("nobody replaces the master\n{}", sentinels.logs()))?;
    gone.run("start", lab.plan.to, Some(old.address()))?;
    node.restart_sidecar()?;
    let written = client.stop()?;
    lab.await_in_sync()?;
    sentinels.assert_agree()?;
    finalize_despite_crashes(&lab)?;
    lab.assert_all_run("8.0.")?;
    written.assert_kept(&lab)
}

/// Restarts the master before the Sentinels notice, as a replica of one of its own replicas. Waits until clients are directed to a
/// master that all other servers replicate from.
fn restart_at_once(sentinels: &Sentinels<'_>, loses_data: bool) -> Result<()> {
    let lab = sentinels.lab;
    let master = lab.master()?.clone();
    let other = lab.sites().find(|site| !Arc::ptr_eq(site, &master)).context("there is no replica")?;
    if loses_data {
        master.kill();
    }
    master.run("stop", lab.plan.to, None)?;
    master.run("start", lab.plan.to, Some(other.address()))?;
    let is_led = || -> Result<Option<()>> {
        let Ok(master) = lab.master() else { return Ok(None) };
        let followed = master.info("replication")?.number("connected_slaves")?;
        let is_named = sentinels.each(Sentinel::master)?.iter().all(|named| *named == master.address());
        Ok((followed == 2 && is_named).then_some(()))
    };
    let led = wait_for(MASTER_TIME_MAX, || Ok(is_led().unwrap_or_default()))?;
    led.with_context(|| format!("no master has both replicas\n{}\n{}", lab.logs(), sentinels.logs()))
}

/// A server that saved its data before restarting becomes master again, while one that crashed is replaced.
#[test]
#[ignore = "too long for every change: takes a minute, as an upgrade under Sentinels"]
fn a_master_that_restarts_before_its_sentinels_miss_it_is_replaced_at_once() -> Result<()> {
    let lab = Cluster::start(Plan { routing: Routing::Tproxy, ..Plan::on_hosts("redis-6.0", "redis-8.0") })?;
    let sentinels = Sentinels::start(&lab, "redis-6.0")?;
    let client = ConfirmedWriter::start(&lab.clients, sentinels.addresses())?;
    upgrade(&lab)?;
    restart_at_once(&sentinels, false)?;
    restart_at_once(&sentinels, true)?;
    finalize_despite_crashes(&lab)?;
    restart_at_once(&sentinels, false)?;
    let written = client.stop()?;
    lab.await_in_sync()?;
    written.assert_kept(&lab)?;
    let pause = written.longest_pause;
    ensure!(pause <= PAUSE_TIME_MAX, "clients could not write for {pause:?}\n{}", sentinels.logs());
    Ok(())
}

/// The connection between the master and its successor stalls. The master eventually drops it and lists only the other replica,
/// which has every write.
#[test]
fn a_secondary_that_its_master_has_given_up_does_not_take_over_without_the_latest_writes() -> Result<()> {
    let lab = Cluster::start(Plan { routing: Routing::Tproxy, ..Plan::on_hosts("redis-6.0", "redis-8.0") })?;
    under_load(&lab, || {
        upgrade(&lab)?;
        let master = lab.master()?.clone();
        // The first replica that is restored takes over from the master, and the other one is a reserve.
        let secondaries = lab.sites().filter(|site| !Arc::ptr_eq(site, &master)).collect::<Vec<_>>();
        let [next, other] = secondaries[..] else { bail!("there are {} replicas", secondaries.len()) };
        redis::cmd("CONFIG").arg(&["SET", "replica-priority", "0"]).exec(&mut other.connect()?)?;
        next.block("start")?;
        lab.command(&["rollback"])?;
        lab.await_status("the next master is about to start", |status| {
            let pending = &status["transaction"]["pending"][0];
            pending["step"] == "start" && pending["node"] == crate::lab::node_id(&next.host)
        })?;
        // It goes on to its end, and the role does not move meanwhile.
        lab.command(&["pause"])?;
        next.unblock("start")?;
        let successor = format!("wait for {} to catch up", crate::lab::node_id(&next.host));
        let is_back = || {
            let transaction = &lab.status().unwrap_or_default()["transaction"];
            let is_idle = transaction["pending"].as_array().is_some_and(Vec::is_empty);
            let is_elected = transaction["next"].as_str().is_some_and(|step| step.contains(&successor));
            Ok((is_idle && is_elected).then_some(()))
        };
        wait_for(TRANSACTION_TIME_MAX, is_back)?.with_context(|| lab.logs())?;
        // The replica itself takes longer to notice.
        redis::cmd("CONFIG").arg(&["SET", "repl-timeout", "600"]).exec(&mut next.connect()?)?;
        let of_master = master.host.ipv4();
        let cut = format!(
            "table inet cut {{ \
             chain out {{ type filter hook output priority 0; ip daddr {of_master} tcp dport {STORE_PORT} drop; }}; \
             chain in {{ type filter hook input priority 0; ip saddr {of_master} tcp sport {STORE_PORT} drop; }}; }}"
        );
        next.host.output(Command::new("nft").arg(cut))?;
        lab.command(&["resume"])?;
        sleep(GIVEN_UP_TIME);
        let journal = &lab.status()?["journal"];
        ensure!(
            !Arc::ptr_eq(lab.master()?, next),
            "the role has moved without the latest writes: {journal:#}"
        );
        next.host.output(Command::new("nft").args(["delete", "table", "inet", "cut"]))?;
        lab.await_phase("rolled-back").map(drop)
    })?;
    lab.assert_all_run("6.0.")
}
