//! Freezes a sidecar or partitions a host at each command of the switchover.
//!
//! Each case prints a line with its name, such as `sentinel/promote/successor/cut`. `SEGUE_ONLY` selects cases by substring.

mod clients;
mod faults_at;
mod trap;

use std::{
    sync::Arc,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use segue_api::{facts::Facts, routes::RouteKind};
use segue_lab::{
    child::wait_for,
    cluster::{self, Cluster, HANG_TIME, Node, Plan, Routing, SYNC_TIME_MAX},
    tier,
};

use super::{sentinels::Sentinels, upgrade};
use clients::{Clients, Write};
use trap::{Step, Trap};

const FROM: &str = "redis-7.0";
const TO: &str = "redis-8.0";
/// Duration of each fault. It exceeds both `pause_time_max` and the time that Sentinel or a cluster needs to fail over.
const FAULT_TIME: Duration = Duration::from_secs(12);
/// Time by which the longest pause in the status may exceed the one that clients saw. They write to every server, whereas a probe
/// waits 2 s for a master whose frozen sidecar hasn't ended the pause, and then has to connect to the next one.
const OVERSTATED_TIME_MAX: Duration = Duration::from_secs(3);
/// How long a link holds its clients for a notice that doesn't come, if the switchover hasn't demoted the master yet: the default
/// `pause_time_max`, plus 3 s.
const LINK_HOLD_TIME: Duration = Duration::from_secs(8);
/// The same from the promotion on, when the link checks the servers itself.
const LATE_LINK_HOLD_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Setup {
    Plain,
    Sentinel,
    Cluster,
    /// A Redis Cluster on explicit links. Its sidecars force the failover when rolling back to 6.0, because translation shifts the
    /// offsets.
    Links,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    Master,
    Successor,
    /// The other replica, or in a Redis Cluster a node of another shard.
    Third,
    /// The Raft leader, whichever node that is.
    Leader,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// Suspends the sidecar.
    Freeze,
    /// Cuts off the whole host.
    Cut,
}

#[derive(Clone, Copy)]
struct Case(Step, Victim, Fault);

/// A cluster that is reused for several cases. Each upgrade and each rollback involves one switchover.
struct Run<'a> {
    lab: &'a Cluster,
    setup: Setup,
    sentinels: Option<Sentinels<'a>>,
    is_upgraded: bool,
    /// Longest pause that clients saw across this upgrade and its rollback. The status reports a single figure for both.
    longest_pause: Duration,
}

/// The longest pauses in the status.
struct ShownPause {
    overall: Duration,
    /// For clients like ours, which connect to the servers instead of a link.
    direct: Duration,
}

impl Setup {
    fn plan(self) -> Plan {
        // A shard must keep serving while another one fails over.
        let shards = Plan { options: "--cluster-require-full-coverage no", ..Plan::with_shards(FROM, TO) };
        match self {
            Self::Plain => Plan::on_hosts(FROM, TO),
            Self::Sentinel => Plan { routing: Routing::Tproxy, ..Plan::on_hosts(FROM, TO) },
            Self::Cluster => shards,
            Self::Links => Plan { routing: Routing::Inbound, from: "redis-6.0", bus_links: true, ..shards },
        }
    }

    fn name(self, Case(step, victim, fault): Case) -> String {
        format!("{self:?}/{step:?}/{victim:?}/{fault:?}").to_lowercase()
    }
}

impl<'a> Run<'a> {
    /// Runs and checks a case, and returns its summary.
    fn check(&mut self, case @ Case(step, ..): Case) -> Result<String> {
        let lab = self.lab;
        if self.setup == Setup::Links && !self.is_upgraded {
            lab.await_registered()?;
            upgrade(lab)?;
            self.is_upgraded = true;
            self.longest_pause = self.shown_pause()?.direct;
        }
        lab.await_registered()?;
        let (clients, failures) = (Clients::new(lab), self.failures()?);
        let (victim, down, must_resume) =
            clients.write_during(&self.setup.name(case), || self.move_role(case, &clients))?;
        let has_failed_over = self.failures()? > failures;

        // A master that its manager replaces accepts writes until it learns of that, as it does without an upgrade. A frozen
        // sidecar hides an intercepted server as a partition does.
        let is_isolated =
            |write: &Write| lab.nodes[write.server].id == victim.id && write.acknowledged > down;
        clients.assert_one_master(|write| !(has_failed_over && is_isolated(write)))?;
        clients.assert_nothing_lost(|write| write.is_confirmed || !has_failed_over)?;
        let pause = clients.longest_pause(|_| true);
        ensure!(!must_resume || pause <= HANG_TIME, "writes paused for {pause:?} at {step:?}");

        let seen = clients.longest_pause(|write| write.is_confirmed || !is_isolated(write));
        self.longest_pause = if self.is_upgraded { seen.max(self.longest_pause) } else { seen };
        self.is_upgraded = !self.is_upgraded;
        let ShownPause { overall, direct: shown } = self.shown_pause()?;
        let seen = self.longest_pause;
        let is_late = matches!(step, Step::Promote | Step::Release | Step::Follow);
        let hold_time = if is_late { LATE_LINK_HOLD_TIME } else { LINK_HOLD_TIME };
        ensure!(
            overall <= seen.max(hold_time) + OVERSTATED_TIME_MAX,
            "the status shows a pause of {overall:?}, which no link's hold explains; clients saw {seen:?}"
        );
        ensure!(
            shown <= seen + OVERSTATED_TIME_MAX,
            "the status shows a pause of {shown:?}, clients saw {seen:?}"
        );
        let manager = if has_failed_over { ", the manager declared a failure" } else { "" };
        Ok(format!("hit {}, writes paused for {pause:.1?}, the status shows {shown:.1?}{manager}", victim.id))
    }

    /// Upgrades or rolls back, with the fault in the first shard's switchover. Returns the node and the time of the fault, and
    /// whether writes had to resume during it.
    fn move_role(
        &self,
        Case(step, victim, fault): Case,
        clients: &Clients,
    ) -> Result<(&'a Node, Instant, bool)> {
        let lab = self.lab;
        let shard: Vec<_> = lab.nodes.iter().step_by(lab.plan.masters()).collect();
        let site = cluster::master(lab.sites().step_by(lab.plan.masters()))?;
        let (masters, replicas): (Vec<&Node>, Vec<&Node>) =
            shard.into_iter().partition(|node| node.site().is_ok_and(|own| Arc::ptr_eq(own, site)));
        let master = masters[0];
        let trap = Trap::set(step, master, replicas)?;
        let (command, phase) = if self.is_upgraded {
            (&["rollback"][..], "rolled-back")
        } else {
            (&["start", "--to", TO][..], "upgraded")
        };
        lab.command(command)?;

        let successor = trap.await_command()?;
        let status = master.status()?;
        let mut pending = status["transaction"]["pending"].as_array().into_iter().flatten();
        let is_moving =
            pending.any(|pending| pending["node"] == *master.id && pending["step"] == "move-master");
        ensure!(is_moving, "the trap caught a command outside the switchover: {status:#}");
        let third = lab.nodes.iter().find(|node| node.id != master.id && node.id != successor.id);
        let victim = match victim {
            Victim::Master => master,
            Victim::Successor => successor,
            Victim::Third => third.context("there is no third node")?,
            Victim::Leader => lab.leader()?,
        };
        let down = Instant::now();
        let frozen = (fault == Fault::Freeze).then(|| victim.sidecar.freeze()).transpose()?;
        if fault == Fault::Cut {
            lab.network()?.cut_off(&victim.host)?;
        }
        trap.remove()?;
        sleep(FAULT_TIME);
        let must_resume =
            !lab.plan.cluster && step <= Step::Promote && (fault, &victim.id) != (Fault::Cut, &master.id);
        if must_resume {
            // The fault stays until writes resume, because they must not depend on its end.
            await_writes(clients, HANG_TIME).context("the fault still lasts")?;
        }
        drop(frozen);
        lab.network()?.rejoin(&victim.host)?;

        lab.await_phase(phase)?;
        let release = if self.is_upgraded { lab.plan.from } else { TO };
        lab.assert_all_run(release.trim_start_matches("redis-"))?;
        await_writes(clients, SYNC_TIME_MAX)?;
        Ok((victim, down, must_resume))
    }

    /// Returns how often Sentinels or cluster nodes have agreed that a server is down.
    fn failures(&self) -> Result<usize> {
        Ok(match &self.sentinels {
            Some(all) => all.each(|one| Ok(one.log_text().matches("+odown").count()))?.into_iter().sum(),
            None => self.lab.sites().map(|site| site.log().matches("as failing (quorum").count()).sum(),
        })
    }

    fn shown_pause(&self) -> Result<ShownPause> {
        let status = self.lab.await_status("the longest pause", |_| true)?;
        let facts: Facts = serde_json::from_value(status["facts"].clone())?;
        let longest_gap_ms = |of_links: bool| {
            let routes = facts.routes().filter(|route| matches!(route.way, RouteKind::Link(_)) == of_links);
            routes.map(|route| route.probed.longest_gap_ms).max()
        };
        let overall_ms = status["transaction"]["longest_pause_ms"].as_u64();
        let direct_ms = if overall_ms == longest_gap_ms(true) { longest_gap_ms(false) } else { overall_ms };
        let [overall, direct] =
            [overall_ms, direct_ms].map(|ms| Duration::from_millis(ms.unwrap_or_default()));
        Ok(ShownPause { overall, direct })
    }
}

fn await_writes(clients: &Clients, time_max: Duration) -> Result<()> {
    let now = Instant::now();
    wait_for(time_max, || Ok(clients.have_written_since(now).then_some(())))?
        .context("no server accepts writes")
}

/// Runs all cases that `SEGUE_ONLY` selects. After a failure, the remaining ones get a new cluster.
fn assert_cases(setup: Setup, cases: &[Case]) -> Result<()> {
    let only = tier::only().unwrap_or_default();
    let mut cases = cases.iter().filter(|case| setup.name(**case).contains(&only)).peekable();
    let mut failed = Vec::new();
    while cases.peek().is_some() {
        let lab = &Cluster::start(setup.plan())?;
        let sentinels = (setup == Setup::Sentinel).then(|| Sentinels::start(lab, FROM)).transpose()?;
        let mut run = Run { lab, setup, sentinels, is_upgraded: false, longest_pause: Duration::ZERO };
        for case in cases.by_ref() {
            let (name, started) = (setup.name(*case), Instant::now());
            match run.check(*case) {
                Ok(summary) => println!("{name}: ok in {:.0?}, {summary}", started.elapsed()),
                Err(error) => {
                    let logs = run.sentinels.as_ref().map_or_else(|| lab.logs(), Sentinels::logs);
                    let transaction = &lab.status().unwrap_or_default()["transaction"];
                    println!("{name}: FAILED, {error:#}\n{transaction}\n{logs}");
                    failed.push(name);
                    break;
                }
            }
        }
    }
    ensure!(failed.is_empty(), "these cases failed; SEGUE_ONLY repeats one: {failed:?}");
    Ok(())
}

/// Tries each fault on each node at the given command. The fixed sample is the first of these cases.
fn assert_step(setup: Setup, step: Step) -> Result<()> {
    let victims = [Victim::Master, Victim::Successor, Victim::Third, Victim::Leader];
    let cases =
        victims.map(|victim| [Fault::Freeze, Fault::Cut].map(|fault| Case(step, victim, fault))).concat();
    let selected = if tier::only().is_some() { cases } else { tier::rows(&cases[..1], &cases)? };
    assert_cases(setup, &selected)
}

#[test]
fn a_promotion_survives_a_frozen_sidecar_and_a_lost_successor() -> Result<()> {
    let faults = [(Victim::Master, Fault::Freeze), (Victim::Successor, Fault::Cut)];
    assert_cases(Setup::Plain, &faults.map(|(victim, fault)| Case(Step::Promote, victim, fault)))
}
