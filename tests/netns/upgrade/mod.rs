//! Tests sidecars upgrading whole clusters while clients write, with each node on a separate host.

mod agreement;
mod clock;
mod confirmed;
mod crashes;
mod disk;
mod faults;
mod in_place;
mod leaders;
mod libraries;
mod majority;
mod masters;
mod other_group;
mod predictions;
mod restarts;
mod sentinels;
mod shards;
mod standby;
mod switchover;

use std::{process::Command, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    acked_writes::{Finder, History, Writers},
    child::wait_for,
    cluster::{CLIENT_PORT, Cluster, HANG_TIME, Node, Plan, Routing, TRANSACTION_TIME_MAX, write_to},
};

use crate::lab::STORE_PORT;
use masters::Watch;

/// Runs `transactions` while clients write, and checks that no write is lost and there are never two masters.
fn under_load(lab: &Cluster, transactions: impl FnOnce() -> Result<()>) -> Result<()> {
    history_under_load(lab, lab.write()?, transactions).map(drop)
}

/// Like [`under_load`], but with the given clients. Returns their write history.
fn history_under_load(
    lab: &Cluster,
    writers: Writers,
    transactions: impl FnOnce() -> Result<()>,
) -> Result<History> {
    let watch = Watch::start(lab.sites());
    transactions()?;
    let history = writers.stop()?;
    watch.assert_never_two_masters()?;
    ensure!(!history.writes.is_empty(), "the clients wrote nothing");
    lab.assert_nothing_lost(&history)?;
    Ok(history)
}

fn upgrade(lab: &Cluster) -> Result<()> {
    lab.command(&["start", "--to", lab.plan.to])?;
    lab.await_phase("upgraded").map(drop)
}

fn finalize(lab: &Cluster) -> Result<()> {
    lab.command(&["finalize"])?;
    lab.await_phase("done").map(drop)
}

/// Removes the interception so that the servers connect directly, stops all sidecars, and waits until clients are writing again.
/// `acknowledged` returns their write count.
fn leave(lab: &Cluster, acknowledged: impl Fn() -> u64) -> Result<()> {
    let connect = |node: &Node| Ok(redis::Client::open((node.host.ipv4(), STORE_PORT))?.get_connection()?);
    let earlier: Vec<_> = lab.clients.enter(|| lab.nodes.iter().map(connect).collect())?;
    for node in &lab.nodes {
        let mut refusal = String::new();
        let left = wait_for(TRANSACTION_TIME_MAX, || {
            Ok(node
                .host
                .output(&mut node.sidecar.command(&["leave"]))
                .inspect_err(|error| refusal = format!("{error:#}"))
                .ok())
        })?;
        left.with_context(|| format!("{} can't leave: {refusal}\n{}", node.id, lab.logs()))?;
    }
    for (node, mut client) in lab.nodes.iter().zip(earlier) {
        redis::cmd("PING").exec(&mut client).context("leave has broken the connection of a client")?;
        node.sidecar.stop()?;
    }
    let enough = acknowledged() + 200;
    let written = wait_for(TRANSACTION_TIME_MAX, || Ok((acknowledged() > enough).then_some(())))?;
    written.with_context(|| format!("clients can't write without the sidecars\n{}", lab.logs()))
}

#[test]
fn a_cluster_with_intercepted_links_is_upgraded_without_a_lost_write() -> Result<()> {
    let plan = Plan { routing: Routing::Redirect, ..Plan::on_hosts("redis-6.0", "redis-8.0") };
    let lab = Cluster::start(plan)?;
    under_load(&lab, || {
        upgrade(&lab)?;
        lab.assert_all_run("8.0.")?;
        finalize(&lab)
    })
}

/// Upgrades two nodes, the first of which is master. After preflight, the master is blocked from reaching the other node, and must
/// stay master until the block is lifted.
fn upgrade_after_a_refused_move(lab: &Cluster) -> Result<()> {
    let (master, next) = (lab.node(0)?, lab.node(1)?);
    lab.command(&["start", "--to", lab.plan.to])?;
    lab.await_status("the barrier", |status| status["transaction"]["paused"]["cause"] == "barrier")?;
    let port = next.site()?.dial_address().port();
    let cut = format!(
        "table inet cut {{ chain in {{ type filter hook input priority 0; tcp dport {port} drop; }}; }}"
    );
    next.host.output(Command::new("nft").arg(cut))?;
    lab.command(&["resume"])?;
    let refusal = format!("the server of {} could not follow {} at ", master.id, next.id);
    lab.await_status("a refused move of the master's role", |status| {
        let waits_for = status["transaction"]["pending"][0]["waits_for"].as_str();
        waits_for.is_some_and(|why| why.contains(&refusal))
    })?;
    let written = redis::cmd("SET").arg("refused").arg("1").exec(&mut master.site()?.connect()?);
    written.with_context(|| format!("{} accepts no writes\n{}", master.id, lab.logs()))?;
    next.host.output(Command::new("nft").args(["delete", "table", "inet", "cut"]))?;
    lab.await_phase("upgraded").map(drop)
}

/// The witness gives the mesh a third vote, so that it keeps its majority while one node is cut off.
#[test]
fn two_nodes_and_a_witness_finish_an_upgrade_after_one_node_was_cut_off() -> Result<()> {
    let plan = Plan {
        nodes: 2,
        witness: true,
        upgrade: "hold_before_master = true",
        ..Plan::on_hosts("redis-6.0", "redis-8.0")
    };
    let lab = Cluster::start(plan)?;
    under_load(&lab, || {
        upgrade_after_a_refused_move(&lab)?;
        // The clients must still reach the master, so the other node is cut off.
        let (cut, other) = (lab.node(0)?, lab.node(1)?);
        ensure!(Arc::ptr_eq(lab.master()?, other.site()?), "{} must be master after the upgrade", other.id);
        lab.network()?.cut_off(&cut.host)?;
        let led = wait_for(TRANSACTION_TIME_MAX, || {
            let leader =
                other.status().ok().and_then(|status| Some(status["mesh"]["leader"].as_str()?.to_owned()));
            Ok(leader.filter(|leader| *leader != cut.id))
        })?;
        led.with_context(|| format!("no sidecar leads without {}\n{}", cut.id, lab.logs()))?;
        lab.command(&["pause"])?;
        lab.network()?.rejoin(&cut.host)?;
        lab.command(&["resume"])?;
        finalize(&lab)?;
        lab.assert_all_run("8.0.")
    })
}

/// Upgrades, rolls back, upgrades again and finalizes while `writers` run. Returns their longest pause.
fn assert_upgrade_rollback_and_upgrade(
    lab: &Cluster,
    writers: Writers,
    [before, after]: [&str; 2],
) -> Result<Duration> {
    let history = history_under_load(lab, writers, || {
        upgrade(lab)?;
        lab.assert_all_run(after)?;
        lab.command(&["rollback"])?;
        lab.await_phase("rolled-back")?;
        lab.assert_all_run(before)?;
        upgrade(lab)?;
        finalize(lab)?;
        lab.assert_all_run(after)
    })?;
    Ok(history.longest_pause)
}

#[test]
fn a_cluster_goes_from_redis_7_0_to_valkey_8_1_and_back_without_a_lost_write() -> Result<()> {
    let lab = Cluster::start(Plan::on_hosts("redis-7.0", "valkey-8.1"))?;
    assert_upgrade_rollback_and_upgrade(&lab, lab.write()?, ["7.0.", "8.1."]).map(drop)
}

/// Checks that clients can write while links with `to = "master"` are their only way to the master.
#[test]
fn links_lead_clients_while_a_cluster_goes_from_redis_8_0_to_valkey_9_1_and_back() -> Result<()> {
    let lab = Cluster::start(Plan::on_hosts("redis-8.0", "valkey-9.1"))?;
    let links = lab.sites().map(|site| site.host.address(CLIENT_PORT));
    let writers = write_to(Finder::Stores(links.collect()), &lab.clients)?;
    let pause = assert_upgrade_rollback_and_upgrade(&lab, writers, ["8.0.", "9.1."])?;
    println!("longest pause of clients that links lead: {pause:?}");
    ensure!(pause <= HANG_TIME, "clients could not write for {pause:?}\n{}", lab.logs());
    Ok(())
}
