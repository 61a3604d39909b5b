//! Tests a master that crashes and restarts as master, with and without a Segue upgrade. Both cases must lose the same writes.
//!
//! With an append-only file that is written before each reply, nothing may be lost. With snapshots only, all writes since the last
//! snapshot are lost, and the replicas discard them too when they resync. Comparing the cases shows whether Segue adds losses.

use std::{fmt, sync::Arc, thread::sleep, time::Duration};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    acked_writes::Writers,
    child::wait_for,
    cluster::{Cluster, Plan, Site, await_in_sync, master, write},
    netns::Host,
};

use super::masters::Watch;
use crate::lab::{STORE_PORT, network};

const NODES: u8 = 3;
/// Number of writes in each phase: before the last snapshot, between that and the crash, and after the crash.
const WRITES: u64 = 150;
const DOWN_TIME: Duration = Duration::from_secs(1);
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Persistence {
    EachWrite,
    Snapshots,
}

/// Consequences of a crash.
struct Cost {
    acknowledged: usize,
    /// Number of acknowledged writes that had not been persisted when the server was killed.
    at_risk: u64,
    lost: usize,
    pause: Duration,
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { acknowledged, at_risk, lost, pause } = self;
        let pause = pause.as_millis();
        write!(
            f,
            "{lost} lost of {acknowledged} acknowledged writes ({at_risk} in no file), pause {pause} ms"
        )
    }
}

fn plan(persistence: Persistence) -> Plan {
    Plan {
        options: match persistence {
            Persistence::EachWrite => "--appendonly yes --appendfsync always",
            Persistence::Snapshots => "--appendonly no",
        },
        ..Plan::on_hosts("redis-6.0", "redis-8.0")
    }
}

fn without_segue(persistence: Persistence) -> Result<Cost> {
    let network = network(NODES + 1)?;
    let (clients, hosts) = network.hosts.split_last().context("no hosts")?;
    let plan = plan(persistence);
    let sites = hosts.iter().map(|host| Site::start(&plan, host)).collect::<Result<Vec<_>>>()?;
    let (master, replicas) = sites.split_first().context("no servers")?;
    master.await_connection()?;
    replicas.iter().try_for_each(|replica| replica.replicate_from(master.address()))?;
    await_in_sync(&sites)?;
    let cost = crash(persistence, &sites, clients, || Ok(()), || Ok(()))?;
    Ok(cost)
}

fn in_an_upgrade(persistence: Persistence) -> Result<Cost> {
    let lab = Cluster::start(plan(persistence))?;
    let sites: Vec<_> = lab.sites().cloned().collect();
    let upgraded = lab.node(1)?;
    upgraded.site()?.block("start")?;
    let until_one_is_down = || begin_until_a_store_is_started(&lab);
    let until_all_are_upgraded = || {
        upgraded.site()?.unblock("start")?;
        lab.await_phase("upgraded")?;
        lab.assert_all_run("8.0.")
    };
    let cost = crash(persistence, &sites, &lab.clients, until_one_is_down, until_all_are_upgraded)?;
    Ok(cost)
}

/// Starts an upgrade, and waits until the first replica has been stopped and is about to start on the new release.
fn begin_until_a_store_is_started(lab: &Cluster) -> Result<()> {
    lab.command(&["start", "--to", lab.plan.to])?;
    let begun = lab.await_status("a server is started", |status| {
        let pending = &status["transaction"]["pending"][0];
        pending["node"] == *lab.nodes[1].id && pending["step"] == "start"
    });
    begun.map(drop)
}

fn crash(
    persistence: Persistence,
    sites: &[Arc<Site>],
    clients: &Host,
    before: impl FnOnce() -> Result<()>,
    after: impl FnOnce() -> Result<()>,
) -> Result<Cost> {
    let (writers, watch) = (write(sites, clients)?, Watch::start(sites.iter()));
    await_more(&writers)?;
    let crashed = master(sites.iter())?;
    before()?;
    let saved_before = writers.acknowledged();
    if persistence == Persistence::Snapshots {
        // The command fails while the server writes a snapshot for a replica.
        let saved =
            wait_for(RECOVERY_TIME_MAX, || Ok(redis::cmd("SAVE").exec(&mut crashed.connect()?).ok()))?;
        saved.context("the master does not save a snapshot")?;
    }
    await_more(&writers)?;
    crashed.kill();
    let killed_at = writers.elapsed();
    sleep(DOWN_TIME);
    // The server starts as a master, as a service manager that knows nothing of roles would start it.
    crashed.run("start", "", None)?;
    await_more(&writers)?;
    let pause = writers.longest_pause();
    after()?;
    let history = writers.stop()?;
    watch.assert_never_two_masters()?;
    let master = await_in_sync(sites)?;
    let lost = master.host.enter(|| history.lost(STORE_PORT))?.len();
    let begun_before = history.writes.iter().filter(|write| write.at < killed_at).count();
    let at_risk = match persistence {
        Persistence::EachWrite => 0,
        Persistence::Snapshots => u64::try_from(begun_before)?.saturating_sub(saved_before),
    };
    Ok(Cost { acknowledged: history.writes.len(), at_risk, lost, pause })
}

fn await_more(writers: &Writers) -> Result<()> {
    let until = writers.acknowledged() + WRITES;
    let written = wait_for(RECOVERY_TIME_MAX, || Ok((writers.acknowledged() >= until).then_some(())))?;
    written.context("the clients' writes are not acknowledged")
}

fn assert_same_cost(persistence: Persistence) -> Result<()> {
    let (without, with) = (without_segue(persistence)?, in_an_upgrade(persistence)?);
    for cost in [&without, &with] {
        ensure!(
            u64::try_from(cost.lost)? <= cost.at_risk,
            "more is lost than was at risk; without Segue: {without}; in an upgrade: {with}"
        );
    }
    ensure!(
        persistence == Persistence::EachWrite || without.lost > 0,
        "the crash without Segue must lose writes, or the test shows nothing: {without}"
    );
    Ok(())
}

/// All hosts lose power at once while a node is being upgraded. The servers restart as they were, and the upgrade continues.
#[test]
fn an_upgrade_continues_after_all_hosts_have_crashed_at_once() -> Result<()> {
    let lab = Cluster::start(plan(Persistence::EachWrite))?;
    let writers = lab.write()?;
    await_more(&writers)?;
    let (master, upgraded) = (lab.node(0)?.site()?, lab.node(1)?.site()?);
    upgraded.block("start")?;
    begin_until_a_store_is_started(&lab)?;
    for node in &lab.nodes {
        node.sidecar.kill9()?;
    }
    let running = || lab.sites().filter(|site| !Arc::ptr_eq(site, upgraded));
    running().for_each(|site| _ = site.kill());
    upgraded.unblock("start")?;
    let follows = lab.node(0)?.site()?.dial_address();
    for site in running() {
        site.run("start", lab.plan.from, (!Arc::ptr_eq(site, master)).then_some(follows))?;
    }
    for node in &lab.nodes {
        node.restart_sidecar()?;
    }
    lab.await_phase("upgraded")?;
    lab.assert_all_run("8.0.")?;
    lab.assert_nothing_lost(&writers.stop()?)
}

#[test]
fn a_crash_during_an_upgrade_loses_no_write_with_an_append_only_file() -> Result<()> {
    assert_same_cost(Persistence::EachWrite)
}

#[test]
fn a_crash_during_an_upgrade_loses_only_writes_since_the_last_snapshot() -> Result<()> {
    assert_same_cost(Persistence::Snapshots)
}
