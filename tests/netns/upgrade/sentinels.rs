//! Tests upgrades of a master and its replicas that are monitored by three Sentinels.

use std::{fs, net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use segue_lab::{
    child::wait_for,
    client_libraries::{Access, Library},
    cluster::{Cluster, HANG_TIME, Node, Plan, Routing, SENTINEL_PORT, Site, TRANSACTION_TIME_MAX},
    sentinel::{self, Sentinel},
    tail,
};

use super::{
    agreement::{AGREE_TIME_MAX, Agreement},
    confirmed::ConfirmedWriter,
    finalize, leave,
    libraries::Libraries,
    masters::{Watch, Watched},
    upgrade,
};
use crate::lab::STORE_PORT;

/// Timeout for a Sentinel failover, with a margin for slow machines.
const FAILOVER_TIME_MAX: Duration = Duration::from_secs(60);
const SETTLE_TIME_MAX: Duration = Duration::from_secs(60);
/// Sentinel events that indicate interference with the sidecars.
const INTERFERENCE: [&str; 4] = ["+try-failover", "+convert-to-slave", "+fix-slave-config", "+odown"];

/// Sentinels running on the hosts of all nodes, or of only the first few.
pub struct Sentinels<'a> {
    pub lab: &'a Cluster,
    all: Vec<Mutex<Sentinel>>,
}

impl<'a> Sentinels<'a> {
    /// Starts a Sentinel on the host of each node.
    pub fn start(lab: &'a Cluster, release: &str) -> Result<Self> {
        Self::start_some(lab, release, lab.sites().count())
    }

    /// Starts Sentinels on the hosts of the first `count` nodes.
    pub fn start_some(lab: &'a Cluster, release: &str, count: usize) -> Result<Self> {
        let all = lab.start_sentinels(release, count)?;
        Ok(Self { lab, all: all.into_iter().map(Mutex::new).collect() })
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.pairs().map(|(site, _)| site.host.address(SENTINEL_PORT)).collect()
    }

    /// Returns handles for polling all Sentinels, including any that may have been killed.
    pub fn watched(&self) -> impl Iterator<Item = Watched> {
        self.pairs().map(|(site, _)| Watched::new(&site.host, SENTINEL_PORT))
    }

    /// Returns each Sentinel with the node on whose host it runs.
    pub fn pairs(&self) -> impl Iterator<Item = (&Arc<Site>, &Mutex<Sentinel>)> {
        self.lab.sites().zip(&self.all)
    }

    pub fn each<T: Send>(&self, ask: impl Fn(&Sentinel) -> Result<T> + Sync) -> Result<Vec<T>> {
        self.pairs().map(|(site, sentinel)| site.host.enter(|| ask(&sentinel.lock()))).collect()
    }

    /// Kills the Sentinel on the host of this node with SIGKILL.
    pub fn kill(&self, node: &Node) -> Result<()> {
        self.of(node)?.lock().kill9()
    }

    pub fn restart(&self, node: &Node) -> Result<()> {
        node.host.enter(|| self.of(node)?.lock().restart())
    }

    fn of(&self, node: &Node) -> Result<&Mutex<Sentinel>> {
        let site = node.site()?;
        let found = self.pairs().find(|(other, _)| Arc::ptr_eq(other, site));
        Ok(found.with_context(|| format!("{} has no Sentinel", node.id))?.1)
    }

    /// Checks that all Sentinels report the actual master.
    pub fn assert_agree(&self) -> Result<()> {
        let master: SocketAddr = self.lab.master()?.host.address(STORE_PORT);
        let mut named = Vec::new();
        let agree = wait_for(AGREE_TIME_MAX, || {
            named = self.each(Sentinel::master)?;
            Ok(named.iter().all(|named| *named == master).then_some(()))
        })?;
        agree
            .with_context(|| format!("{master} is master, and the Sentinels name {named:?}\n{}", self.logs()))
    }

    /// Checks that no Sentinel intervened on its own.
    fn assert_passive(&self) -> Result<()> {
        for sentinel in &self.all {
            let log = sentinel.lock().log_text();
            let found: Vec<&str> =
                log.lines().filter(|line| INTERFERENCE.iter().any(|action| line.contains(action))).collect();
            ensure!(found.is_empty(), "a Sentinel acted by itself: {found:#?}\n{}", self.lab.logs());
        }
        Ok(())
    }

    pub fn logs(&self) -> String {
        let logs = self.all.iter().map(|sentinel| tail(&sentinel.lock().log_text()));
        logs.chain([self.lab.logs()]).collect::<Vec<_>>().join("\n")
    }
}

/// Upgrades, rolls back, upgrades again, finalizes and removes Segue, while plain clients and `libraries` write.
fn assert_sentinels_follow(plan: Plan, libraries: &[Library]) -> Result<()> {
    let (from, to) = (plan.from, plan.to);
    let lab = Cluster::start(Plan { routing: Routing::Tproxy, ..plan })?;
    let sentinels = Sentinels::start(&lab, from)?;
    let (writers, watch) = (lab.write()?, Watch::start(lab.sites()));
    let agreement = Agreement::of_sentinels(&sentinels);
    let client = ConfirmedWriter::start(&lab.clients, sentinels.addresses())?;
    let access = Access::Sentinels(sentinel::GROUP, sentinels.addresses());
    let libraries = Libraries::start(&lab, libraries, &access)?;
    upgrade(&lab)?;
    sentinels.assert_agree()?;
    assert_pause_is_shown(&lab)?;
    assert_hook_ran(&lab)?;
    lab.command(&["rollback"])?;
    lab.await_phase("rolled-back")?;
    sentinels.assert_agree()?;
    assert_pause_is_shown(&lab)?;
    upgrade(&lab)?;
    finalize(&lab)?;
    sentinels.assert_agree()?;
    assert_pause_is_shown(&lab)?;
    let pauses = pauses(&lab)?.join(", ");
    leave(&lab, || writers.acknowledged())?;
    sentinels.assert_agree()?;
    let (history, written) = (writers.stop()?, client.stop()?);
    println!(
        "{from} to {to}: longest pause {:?}, of a client that asks Sentinels {:?}; {}",
        history.longest_pause, written.longest_pause, pauses
    );
    libraries.assert_served()?;
    written.assert_kept(&lab)?;
    watch.assert_never_two_masters()?;
    agreement.assert_kept(AGREE_TIME_MAX, sentinels.addresses().len()).with_context(|| sentinels.logs())?;
    lab.assert_nothing_lost(&history)?;
    sentinels.assert_passive()?;
    if lab.plan.documented_user {
        for site in lab.sites() {
            let denied = site.denied()?;
            ensure!(denied.is_empty(), "the user lacks rights on {}: {denied:#?}", site.host.ipv4());
        }
    }
    let pause = history.longest_pause.max(written.longest_pause);
    ensure!(pause <= HANG_TIME, "clients could not write for {pause:?}\n{}", lab.logs());
    Ok(())
}

/// Returns the journal entries about write pauses.
fn pauses(lab: &Cluster) -> Result<Vec<String>> {
    let status = lab.status()?;
    let lines = status["journal"].as_array().into_iter().flatten().filter_map(|line| line["text"].as_str());
    Ok(lines.filter(|line| line.contains("writes were paused")).map(str::to_owned).collect())
}

/// Checks that the status shows the operator how long writes were paused.
fn assert_pause_is_shown(lab: &Cluster) -> Result<()> {
    let shown = lab.leader()?.command(&["status"])?;
    ensure!(shown.contains("longest pause of writes: "), "the status does not tell the pause:\n{shown}");
    Ok(())
}

/// Checks that the hook on the new master's node received both addresses, in the format that Sentinel passes to its scripts.
fn assert_hook_ran(lab: &Cluster) -> Result<()> {
    let (old, new) = (lab.node(0)?.site()?.address(), lab.master()?);
    let told = fs::read_to_string(new.folder().join("moved")).unwrap_or_default();
    let address = |address: SocketAddr| format!("{} {}", address.ip(), address.port());
    let expected = format!("mymaster leader start {} {}\n", address(old), address(new.address()));
    ensure!(told == expected, "the hook of the new master was told {told:?}");
    Ok(())
}

/// Kills the master and its sidecar while a replica is being upgraded. The Sentinels fail over, and the upgrade continues with the
/// master that they chose.
#[test]
fn an_upgrade_goes_on_with_the_master_that_sentinels_have_chosen() -> Result<()> {
    let lab = Cluster::start(Plan { routing: Routing::Tproxy, ..Plan::on_hosts("redis-6.0", "redis-8.0") })?;
    let sentinels = Sentinels::start(&lab, "redis-6.0")?;
    let client = ConfirmedWriter::start(&lab.clients, sentinels.addresses())?;
    let (first, second) = (lab.node(0)?, lab.node(1)?);
    second.site()?.block("start")?;
    lab.command(&["start", "--to", lab.plan.to])?;
    let is_starting = |status: &serde_json::Value| status["transaction"]["pending"][0]["step"] == "start";
    lab.await_status("start of the first replica", is_starting)?;

    first.sidecar.kill9()?;
    first.site()?.kill();
    let successor = wait_for(SETTLE_TIME_MAX, || {
        Ok(lab
            .sites()
            .find(|site| site.info("replication").is_ok_and(|info| info.get("role") == Some("master"))))
    })?;
    let successor = successor.with_context(|| sentinels.logs())?;
    second.site()?.unblock("start")?;
    // As its service manager does.
    first.site()?.run("start", lab.plan.from, Some(successor.address()))?;
    first.restart_sidecar()?;
    let upgraded = wait_for(TRANSACTION_TIME_MAX, || {
        let Ok(status) = lab.status() else { return Ok(None) };
        let transaction = &status["transaction"];
        ensure!(transaction["over"] != true, "the upgrade ended in {}\n{}", transaction["phase"], lab.logs());
        if !transaction["paused"].is_null() {
            lab.command(&["resume"])?;
        }
        Ok((transaction["phase"] == "upgraded").then_some(()))
    })?;
    upgraded.with_context(|| format!("the upgrade does not go on\n{}", sentinels.logs()))?;
    let pause_ms = lab.status()?["transaction"]["longest_pause_ms"].as_u64();
    ensure!(pause_ms.is_some_and(|ms| ms >= 1000), "the status says that writes paused for {pause_ms:?} ms");
    finalize(&lab)?;
    lab.assert_all_run("8.0.")?;
    sentinels.assert_agree()?;
    let written = client.stop()?;
    println!("the master died: longest pause {:?}", written.longest_pause);
    written.assert_kept(&lab)?;
    let pause = written.longest_pause;
    ensure!(pause <= FAILOVER_TIME_MAX, "clients could not write for {pause:?}\n{}", sentinels.logs());
    assert_disagreement_is_measured(&lab)
}

#[test]
fn a_replica_that_sentinels_promote_while_it_catches_up_stays_master() -> Result<()> {
    let lab = Cluster::start(Plan { routing: Routing::Tproxy, ..Plan::on_hosts("redis-6.0", "redis-8.0") })?;
    redis::cmd("CONFIG").arg(&["SET", "replica-priority", "0"]).exec(&mut lab.node(2)?.site()?.connect()?)?;
    let (sentinels, second) = (Sentinels::start(&lab, "redis-6.0")?, lab.node(1)?);
    // A wrong password keeps the replica at this step.
    let options = second.site()?.folder().join("options");
    fs::write(&options, fs::read_to_string(&options)? + " --masterauth wrong")?;
    lab.command(&["start", "--to", lab.plan.to])?;
    lab.await_status("catch-up", |status| status["transaction"]["pending"][0]["step"] == "catch-up")?;
    lab.node(0)?.site()?.kill();
    let is_adopted = || Ok((lab.status().unwrap_or_default()["nodes"][1]["role"] == "master").then_some(()));
    wait_for(FAILOVER_TIME_MAX, is_adopted)?.with_context(|| sentinels.logs())?;
    lab.await_status("the next step", |status| status["transaction"]["pending"][0]["step"] != "catch-up")?;
    let demotions = second.host.enter(|| second.sidecar.metric("segue_upgrade_second_masters_total"))?;
    ensure!(demotions == Some(0.0), "it was demoted\n{}", sentinels.logs());
    Ok(())
}

/// Promotes a replica behind the Sentinels' back. They make it a replica again.
fn assert_disagreement_is_measured(lab: &Cluster) -> Result<()> {
    let master = lab.await_in_sync()?.address();
    let promoted = lab.sites().position(|site| site.address() != master).context("there is no replica")?;
    let promoted = lab.node(promoted)?;
    let await_metric = |value: u8| {
        let sample = format!("segue_store_manager_disagrees{{manager=\"{}\"}} {value}", sentinel::GROUP);
        let found = wait_for(SETTLE_TIME_MAX, || {
            let metrics = promoted.host.enter(|| promoted.sidecar.metrics())?;
            Ok(metrics.contains(&sample).then_some(()))
        })?;
        found.with_context(|| format!("no {sample}\n{}", lab.logs()))
    };
    await_metric(0)?;
    redis::cmd("REPLICAOF").arg(&["NO", "ONE"]).exec(&mut promoted.site()?.connect()?)?;
    await_metric(1)?;
    await_metric(0)
}

/// With `mode = "redirect"`, a master sees its replicas at addresses of its own host. Sentinels would make it a replica of itself.
#[test]
fn what_would_make_a_master_its_own_replica_is_found_before_the_upgrade() -> Result<()> {
    const REMEDY: &str = "replica-announce-ip";
    let lab =
        Cluster::start(Plan { routing: Routing::Redirect, ..Plan::on_hosts("redis-6.0", "redis-8.0") })?;
    let announce = |announces: bool| {
        lab.sites().try_for_each(|site| -> Result<()> {
            let address = if announces { site.host.ipv4() } else { String::new() };
            let mut store = site.connect()?;
            redis::cmd("CONFIG").arg(&["SET", REMEDY, &address]).exec(&mut store)?;
            // A replica tells its address when it connects.
            Ok(redis::cmd("CLIENT").arg(&["KILL", "TYPE", "master"]).exec(&mut store)?)
        })
    };
    announce(true)?;
    lab.await_in_sync()?;
    let sentinels = Sentinels::start(&lab, "redis-6.0")?;
    announce(false)?;

    let master = lab.node(0)?;
    let mut check = master.sidecar.command(&["check", "--live"]);
    let checked = master.host.enter(|| Ok(check.output()?))?;
    let text = String::from_utf8_lossy(&checked.stdout).into_owned();
    ensure!(!checked.status.success() && text.contains(REMEDY), "the check does not name the remedy: {text}");
    lab.command(&["start", "--to", lab.plan.to])?;
    let failed = lab.await_status("the refusal", |status| status["transaction"]["phase"] == "failed")?;
    let why = failed["transaction"]["reason"].to_string();
    ensure!(why.contains(REMEDY), "the upgrade failed for another reason: {why}\n{}", sentinels.logs());
    lab.assert_all_run("6.0.")
}

#[test]
fn sentinels_follow_an_upgrade_from_6_0_and_its_rollback() -> Result<()> {
    assert_sentinels_follow(Plan::on_hosts("redis-6.0", "redis-8.0"), &Library::ALL)
}

#[test]
fn sentinels_follow_an_upgrade_from_8_0_and_its_rollback() -> Result<()> {
    assert_sentinels_follow(Plan::on_hosts("redis-8.0", "valkey-9.1"), &Library::ALL)
}

#[test]
fn sentinels_of_valkey_follow_an_upgrade_and_its_rollback() -> Result<()> {
    assert_sentinels_follow(Plan::on_hosts("valkey-8.1", "valkey-9.1"), &Library::ALL)
}

#[test]
fn sentinels_follow_an_upgrade_by_the_documented_user() -> Result<()> {
    assert_sentinels_follow(Plan { documented_user: true, ..Plan::on_hosts("redis-7.0", "redis-8.0") }, &[])
}
