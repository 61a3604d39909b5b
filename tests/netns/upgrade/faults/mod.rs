//! Injects faults at each state of an upgrade, by killing a sidecar or a server or partitioning a node.
//!
//! One cluster is upgraded and rolled back, while faults are injected at pending steps. A fault counts only if the journal shows
//! that the step hadn't finished yet. Otherwise it is retried.
//!
//! The default faults are [`CHOSEN`]. `SEGUE_TIER=all` tries every fault at every state, which takes minutes, in an order selected
//! by `SEGUE_SEED=N`. With only a seed, the test tries as many faults as fit into [`TIME_MAX`].

mod injection;
mod soak;

use std::{
    collections::BTreeSet,
    fmt,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use segue_lab::{
    child::wait_for,
    cluster::{Cluster, Plan, Routing, TRANSACTION_TIME_MAX},
    shard_writes::Writers,
    tier,
};
use serde_json::Value;

use super::{agreement::Agreement, confirmed::ConfirmedWriter, sentinels::Sentinels, under_load};
use injection::{Fault, Injection};

/// Steps that can be pending, and a phase in which all nodes wait.
const STATES: [&str; 11] = [
    "preflight",
    "gate-before",
    "stop",
    "set-aside",
    "install",
    "start",
    "catch-up",
    "notify",
    "gate-after",
    "move-master",
    "soaking",
];
/// The default faults, each on a different node. They hit two replicas and then the master during the upgrade, do the same during
/// the rollback, and end with one fault at finalize.
const CHOSEN: [Case; 7] = [
    Case::new(Fault::CutMesh, "set-aside"),
    Case::new(Fault::OwnSidecar, "start"),
    Case::new(Fault::Store, "move-master"),
    Case::new(Fault::CutOff, "catch-up"),
    Case::new(Fault::Store, "catch-up"),
    Case::new(Fault::Coordinator, "move-master"),
    Case::new(Fault::OwnSidecar, FINALIZE),
];
/// The default faults with Sentinels, which may replace a master.
const CHOSEN_WITH_SENTINELS: [Case; 5] = [
    Case::new(Fault::Master, "start"),
    Case::new(Fault::OwnSidecar, "move-master"),
    Case::new(Fault::Store, "move-master"),
    Case::new(Fault::Coordinator, "catch-up"),
    Case::new(Fault::Sentinel, "start"),
];
/// The default faults in a Redis Cluster, which may replace a master.
const CHOSEN_IN_SHARDS: [Case; 5] = [
    Case::new(Fault::Master, "start"),
    Case::new(Fault::Master, "move-master"),
    Case::new(Fault::OwnSidecar, "move-master"),
    Case::new(Fault::Store, "move-master"),
    Case::new(Fault::Coordinator, "catch-up"),
];
/// `[upgrade]` settings that upgrade one node from each shard at the same time.
const TOGETHER: &str =
    "batch = 3\nstart_as_secondary = true\nsoak = \"2s\"\ngate_time_max = \"20s\"\nstep_time_max = \"60s\"";
/// `[upgrade]` settings that upgrade one node at a time.
const ONE_BY_ONE: &str =
    "batch = 1\nstart_as_secondary = true\nsoak = \"2s\"\ngate_time_max = \"20s\"\nstep_time_max = \"60s\"";
/// Server options that let a killed master restart with every acknowledged write, as it would without Segue.
const DURABLE: &str = "--appendonly yes --appendfsync always --repl-timeout 10";
const TO_NEWER: [&str; 2] = ["redis-6.0", "redis-8.0"];
const TO_VALKEY: [&str; 2] = ["redis-8.0", "valkey-9.1"];
const PAIRS: [[&str; 2]; 2] = [TO_NEWER, TO_VALKEY];
const FINALIZE: &str = "finalize";
/// Default seed for the order of all faults.
const SEED: u64 = 1;
/// Time budget when only a seed is given. Once it is used up, only the final transaction is started.
const TIME_MAX: Duration = Duration::from_secs(45);
const LEAD_TIME_MAX: Duration = Duration::from_secs(60);
/// How long clients may be unable to write before a failover is considered hung.
const FAILOVER_TIME_MAX: Duration = Duration::from_secs(70);
/// Poll intervals while a fault is waiting for its step, and afterwards.
const STEP_PERIOD: Duration = Duration::from_millis(30);
const PHASE_PERIOD: Duration = Duration::from_millis(300);
const RESUME_PERIOD: Duration = Duration::from_secs(1);
const RESUMES_MAX: u32 = 20;
/// Maximum number of faults that may miss their step by arriving too late.
const MISSES_MAX: u32 = 100;

#[derive(Clone, Copy)]
struct Case {
    fault: Fault,
    state: &'static str,
}

impl Case {
    const fn new(fault: Fault, state: &'static str) -> Self {
        Self { fault, state }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at {}", self.fault, self.state)
    }
}

struct Choice {
    /// The faults in priority order. Each fault at finalize needs a cluster of its own.
    cases: Vec<Case>,
    time_max: Duration,
    setting: String,
}

impl Choice {
    fn of_environment(faults: &[Fault], chosen: &[Case]) -> Result<Self> {
        let seed = tier::seed()?;
        let all = tier::is_all();
        if !all && seed.is_none() {
            return Ok(Self {
                cases: chosen.to_vec(),
                time_max: Duration::MAX,
                setting: "chosen".to_owned(),
            });
        }
        let seed = seed.unwrap_or(SEED);
        let every = |state: &&'static str| {
            let state = *state;
            faults.iter().map(move |fault| Case { fault: *fault, state })
        };
        let mut cases: Vec<Case> = STATES.iter().chain([&FINALIZE]).flat_map(every).collect();
        Rng::with_seed(seed).shuffle(&mut cases);
        if all {
            let setting = format!("SEGUE_TIER=all SEGUE_SEED={seed}");
            return Ok(Self { cases, time_max: Duration::MAX, setting });
        }
        let mut at_finalize = 0;
        cases.retain(|case| {
            at_finalize += usize::from(case.state == FINALIZE);
            case.state != FINALIZE || at_finalize == 1
        });
        Ok(Self { cases, time_max: TIME_MAX, setting: format!("SEGUE_SEED={seed}") })
    }
}

#[test]
fn an_upgrade_ends_without_a_lost_write_whatever_is_killed_or_cut_off() -> Result<()> {
    let Choice { cases, time_max, setting } = Choice::of_environment(&Fault::ALL, &CHOSEN)?;
    let (at_finalize, mut cases): (Vec<_>, Vec<_>) =
        cases.into_iter().partition(|case| case.state == FINALIZE);
    for last in at_finalize {
        let mut plan = Plan::on_hosts("redis-6.0", "redis-8.0");
        plan.upgrade = "soak = \"2s\"\ngate_time_max = \"20s\"\nstep_time_max = \"60s\"";
        plan.options = DURABLE;
        let lab = Cluster::start(plan)?;
        let mut fault_run = FaultRun::new(&lab, std::mem::take(&mut cases));
        let run = under_load(&lab, || fault_run.run(last, time_max));
        let happened = list(&fault_run.happened);
        run.with_context(|| format!("{setting}; faults that happened: {happened}"))?;
    }
    Ok(())
}

/// Returns the kill faults to use in clusters with automatic failover.
fn kills(chosen: &[Case]) -> Result<Choice> {
    let mut choice = Choice::of_environment(&Fault::KILLS, chosen)?;
    choice.cases.retain(|case| case.state != FINALIZE);
    Ok(choice)
}

/// Kills processes, including Sentinels, in a cluster where Sentinels may replace a killed master. Checks that replica-confirmed
/// writes survive.
fn assert_kept_under_sentinels([from, to]: [&'static str; 2]) -> Result<()> {
    let choice = kills(&CHOSEN_WITH_SENTINELS)?;
    let mut plan = Plan { routing: Routing::Tproxy, ..Plan::on_hosts(from, to) };
    plan.upgrade = "soak = \"2s\"\ngate_time_max = \"20s\"\nstep_time_max = \"60s\"";
    plan.options = DURABLE;
    let lab = Cluster::start(plan)?;
    let sentinels = Sentinels::start(&lab, from)?;
    let client = ConfirmedWriter::start(&lab.clients, sentinels.addresses())?;
    let longest_pause = || client.longest_pause();
    let manager = Manager { sentinels: Some(&sentinels), longest_pause: &longest_pause };
    let agreement = Agreement::of_sentinels(&sentinels);
    let mut fault_run = FaultRun { manager: Some(manager), ..FaultRun::new(&lab, choice.cases) };
    let run = fault_run.run(Case::new(Fault::OwnSidecar, FINALIZE), choice.time_max);
    let happened = list(&fault_run.happened);
    run.with_context(|| {
        format!("{}; faults that happened: {happened}\n{}", choice.setting, sentinels.logs())
    })?;
    let written = client.stop()?;
    lab.await_in_sync()?;
    sentinels.assert_agree()?;
    println!("faults under Sentinels ({happened}): longest pause {:?}", written.longest_pause);
    // The others may be down at that moment.
    agreement.assert_kept(FAILOVER_TIME_MAX, 1).with_context(|| sentinels.logs())?;
    written.assert_kept(&lab)
}

/// Kills processes in a Redis Cluster, which replaces any master that stays down. Checks that replica-confirmed writes survive.
/// `strategy` contains the `[upgrade]` settings.
fn assert_kept_in_shards([from, to]: [&'static str; 2], strategy: &'static str) -> Result<()> {
    let mut choice = kills(&CHOSEN_IN_SHARDS)?;
    choice.cases.retain(|case| match case.fault {
        Fault::Sentinel => false,
        // At other steps, the replicas of all shards may be down together. Nobody could replace a master then.
        Fault::Master => strategy == ONE_BY_ONE || case.state == "move-master",
        _ => true,
    });
    let mut plan = Plan::with_shards(from, to);
    (plan.upgrade, plan.options) = (strategy, DURABLE);
    let lab = Cluster::start(plan)?;
    let stores = lab.sites().map(|site| site.address()).collect();
    let writers = lab.clients.enter(|| Ok::<_, anyhow::Error>(Writers::start_confirmed(stores)))?;
    let longest_pause = || writers.longest_pause();
    let manager = Manager { sentinels: None, longest_pause: &longest_pause };
    let agreement = Agreement::of_cluster(&lab);
    let mut fault_run = FaultRun { manager: Some(manager), ..FaultRun::new(&lab, choice.cases) };
    let run = fault_run.run(Case::new(Fault::OwnSidecar, FINALIZE), choice.time_max);
    let happened = list(&fault_run.happened);
    run.with_context(|| format!("{}; faults that happened: {happened}", choice.setting))?;
    agreement.assert_kept(FAILOVER_TIME_MAX, 0).with_context(|| lab.logs())?;
    let longest_pause = lab.clients.enter(|| writers.assert_nothing_lost()).with_context(|| lab.logs())?;
    println!("faults in shards ({happened}): longest pause {longest_pause:?}");
    Ok(())
}

#[test]
fn an_upgrade_under_sentinels_loses_no_confirmed_write_whatever_is_killed() -> Result<()> {
    tier::rows(&[TO_NEWER], &PAIRS)?.into_iter().try_for_each(assert_kept_under_sentinels)
}

#[test]
fn an_upgrade_of_shards_loses_no_confirmed_write_whatever_is_killed() -> Result<()> {
    tier::rows(&[TO_VALKEY], &PAIRS)?.into_iter().try_for_each(|pair| assert_kept_in_shards(pair, TOGETHER))
}

/// Every other shard always has a replica available to take over if its master dies.
#[test]
fn an_upgrade_of_shards_node_by_node_loses_no_confirmed_write_whatever_is_killed() -> Result<()> {
    assert_kept_in_shards(TO_NEWER, ONE_BY_ONE)
}

/// A pending step of a node. `action` is `None` in a phase in which all nodes wait.
struct PendingStep {
    node: String,
    step: String,
    action: Option<String>,
}

/// The failover manager, which is either Sentinel or the Redis Cluster itself.
struct Manager<'a> {
    sentinels: Option<&'a Sentinels<'a>>,
    /// Returns the longest pause of a client so far.
    longest_pause: &'a dyn Fn() -> Duration,
}

struct FaultRun<'a> {
    lab: &'a Cluster,
    manager: Option<Manager<'a>>,
    left: Vec<Case>,
    happened: Vec<Case>,
    misses: u32,
    /// Number of the last transaction that was started.
    transaction: u64,
    begun: Instant,
}

impl<'a> FaultRun<'a> {
    fn new(lab: &'a Cluster, left: Vec<Case>) -> Self {
        Self {
            lab,
            manager: None,
            left,
            happened: Vec::new(),
            misses: 0,
            transaction: 0,
            begun: Instant::now(),
        }
    }

    fn run(&mut self, last: Case, time_max: Duration) -> Result<()> {
        let mut is_upgraded = false;
        while !self.left.is_empty() && self.begun.elapsed() < time_max {
            is_upgraded = self.upgrade()?;
            if is_upgraded && !self.left.is_empty() {
                is_upgraded = false;
                self.lab.command(&["rollback"])?;
                self.await_phase("rolled-back")?;
            }
        }
        let not_tried = std::mem::take(&mut self.left);
        if !not_tried.is_empty() {
            println!("faults for which there was no time: {}", list(&not_tried));
        }
        if !is_upgraded {
            let up = wait_for(TRANSACTION_TIME_MAX, || Ok(self.upgrade()?.then_some(())))?;
            up.context("an upgrade without faults fails")?;
        }
        self.finalize(last)?;
        self.await_phase("done")?;
        // A server may have been restarted a moment ago.
        let version = self.lab.plan.to.rsplit('-').next().unwrap_or_default();
        let run = wait_for(TRANSACTION_TIME_MAX, || Ok(self.lab.assert_all_run(version).ok()))?;
        run.with_context(|| self.stuck("on the new release with all servers"))?;
        self.assert_served()
    }

    fn upgrade(&mut self) -> Result<bool> {
        // The faults include crashes of upgraded servers.
        self.lab.command(&["start", "--to", self.lab.plan.to, "--waive", "server-crashed"])?;
        self.transaction += 1;
        self.await_phase("upgraded")
    }

    /// Injects faults until the transaction reaches `phase`. Returns false if the transaction failed before any node was touched.
    fn await_phase(&mut self, phase: &str) -> Result<bool> {
        let started = Instant::now();
        let mut affected = BTreeSet::new();
        let mut resumes = 0;
        loop {
            ensure!(started.elapsed() < TRANSACTION_TIME_MAX, "{}", self.stuck(phase));
            sleep(if self.left.is_empty() { PHASE_PERIOD } else { STEP_PERIOD });
            let Ok(status) = self.lab.status() else { continue };
            let transaction = &status["transaction"];
            if transaction["id"] != self.transaction {
                // A new leader may not have read the latest state yet.
                continue;
            }
            if transaction["phase"] == phase {
                self.log(phase);
                ensure!(!has_hung(&status), "a hook exceeded its time limit: {}", status["journal"]);
                return Ok(true);
            }
            if transaction["over"] == true {
                ensure!(transaction["phase"] == "failed" && phase == "upgraded", "{}", self.stuck(phase));
                self.log(&format!("failed: {}", transaction["reason"]));
                self.lab.await_registered()?;
                return Ok(false);
            }
            if let Some((at, pending)) = self.next_fault(&status, &affected) {
                if self.inject(at, &pending, &status)? {
                    affected.insert(pending.node);
                }
            } else if transaction["paused"].is_object() {
                resumes += 1;
                ensure!(resumes <= RESUMES_MAX, "{}", self.stuck(phase));
                self.log(&format!("paused: {}", transaction["paused"]["why"]));
                sleep(RESUME_PERIOD);
                // The command fails if the upgrade went on by itself.
                drop(self.lab.command(&["resume"]));
            }
        }
    }

    /// Returns a fault for a pending step on a node that hasn't had a fault in this transaction yet.
    fn next_fault(&self, status: &Value, affected: &BTreeSet<String>) -> Option<(usize, PendingStep)> {
        let mut pending =
            pending_steps(status).into_iter().filter(|pending| !affected.contains(&pending.node));
        pending.find_map(|pending| {
            Some((self.left.iter().position(|case| case.state == pending.step)?, pending))
        })
    }

    /// Injects a fault, then repairs it. Returns false if the step had already finished.
    fn inject(&mut self, at: usize, pending: &PendingStep, status: &Value) -> Result<bool> {
        self.assert_served()?;
        let case = *self.left.get(at).context("no such fault")?;
        self.log(&format!("{case} of {}", pending.node));
        let injection =
            Injection::new(case.fault, self.lab, &pending.node, status["mesh"]["leader"].as_str())?
                .under(self.sentinels());
        let injected_at_ms = injection.inject()?;
        injection.repair(case.state).with_context(|| case.to_string())?;
        let status = wait_for(LEAD_TIME_MAX, || Ok(self.lab.status().ok()))?;
        let status = status.with_context(|| format!("no sidecar leads\n{}", self.lab.logs()))?;
        if had_ended_before(pending, injected_at_ms, &status) {
            self.misses += 1;
            self.log("the step had ended before the fault");
            injection.restore_after_miss().with_context(|| case.to_string())?;
            ensure!(
                self.misses <= MISSES_MAX,
                "these faults always come after the end of their step: {}",
                list(&self.left)
            );
            return Ok(false);
        }
        self.happened.push(self.left.remove(at));
        Ok(true)
    }

    /// Finalizes the upgrade with a fault. One sidecar is suspended, so that its step is still pending when the fault is injected.
    fn finalize(&mut self, case: Case) -> Result<()> {
        let leader = &self.lab.leader()?.id;
        let stopped_node = self.lab.nodes.iter().rfind(|node| node.id != *leader);
        let stopped_node = stopped_node.context("no node without the lead")?;
        let stopped = stopped_node.sidecar.freeze()?;
        self.lab.command(&["finalize"])?;
        let is_pending = wait_for(TRANSACTION_TIME_MAX, || {
            let status = self.lab.status().unwrap_or_default();
            Ok(pending_steps(&status).iter().any(|pending| pending.node == stopped_node.id).then_some(()))
        })?;
        is_pending.with_context(|| self.stuck(FINALIZE))?;
        self.log(&format!("{case} of {}", stopped_node.id));
        let injection = Injection::new(case.fault, self.lab, &stopped_node.id, Some(leader))?;
        injection.inject()?;
        drop(stopped);
        injection.repair(case.state).with_context(|| case.to_string())?;
        self.happened.push(case);
        Ok(())
    }

    fn sentinels(&self) -> Option<&'a Sentinels<'a>> {
        self.manager.as_ref().and_then(|manager| manager.sentinels)
    }

    /// Checks that clients haven't been blocked for too long since the last fault.
    fn assert_served(&self) -> Result<()> {
        let Some(Manager { longest_pause, .. }) = &self.manager else { return Ok(()) };
        let pause = longest_pause();
        self.log(&format!("longest pause so far: {pause:?}"));
        ensure!(pause <= FAILOVER_TIME_MAX, "clients could not write for {pause:?}\n{}", self.lab.logs());
        Ok(())
    }

    fn log(&self, what: &str) {
        println!("{:6.1} s: {what}", self.begun.elapsed().as_secs_f64());
    }

    fn stuck(&self, phase: &str) -> String {
        format!(
            "not {phase}: {:#}\n{}",
            self.lab.status().unwrap_or_default()["transaction"],
            self.lab.logs()
        )
    }
}

fn pending_steps(status: &Value) -> Vec<PendingStep> {
    let transaction = &status["transaction"];
    let text = |value: &Value| value.as_str().map(str::to_owned);
    if transaction["phase"] == "soaking" {
        let nodes = status["nodes"].as_array().into_iter().flatten();
        let waits = |node: &Value| {
            Some(PendingStep { node: text(&node["id"])?, step: "soaking".to_owned(), action: None })
        };
        return nodes.filter_map(waits).collect();
    }
    let pending = transaction["pending"].as_array().into_iter().flatten();
    let is_pending = |pending: &Value| {
        let (node, step) = (text(&pending["node"])?, text(&pending["step"])?);
        Some(PendingStep { node, step, action: text(&pending["id"]) })
    };
    pending.filter_map(is_pending).collect()
}

/// Returns true if the journal shows that the step finished before `at_ms`, in milliseconds since the epoch.
fn had_ended_before(pending: &PendingStep, at_ms: u64, status: &Value) -> bool {
    let ends = match &pending.action {
        Some(_) => [format!("{} is done", pending.step), format!("{} failed", pending.step)],
        None => ["the transaction is upgraded".to_owned(), "the transaction is rolling-back".to_owned()],
    };
    let mut journal = status["journal"].as_array().into_iter().flatten();
    journal.any(|line| {
        let text = line["text"].as_str().unwrap_or_default();
        line["transaction"] == status["transaction"]["id"]
            && line["action"].as_str() == pending.action.as_deref()
            && ends.iter().any(|end| text.starts_with(end))
            && line["at_ms"].as_u64().is_some_and(|ended_at_ms| ended_at_ms <= at_ms)
    })
}

/// Returns true if the journal reports a hook that exceeded its time limit. That would happen if a server missed a
/// signal that came too early.
fn has_hung(status: &Value) -> bool {
    let mut journal = status["journal"].as_array().into_iter().flatten();
    journal.any(|line| line["text"].as_str().is_some_and(|text| text.contains("did not end within")))
}

fn list(cases: &[Case]) -> String {
    cases.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
