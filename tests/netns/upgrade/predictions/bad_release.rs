//! Draws a failure of the new release, and makes it happen to the upgraded servers.

use std::{
    fs,
    thread::{sleep, spawn},
    time::Duration,
};

use anyhow::{Context, Result};
use fastrand::Rng;
use rustix::process::{Pid, Signal, kill_process};
use segue_lab::{
    child::{wait_for, write_script},
    inited::Node,
    stores::Store,
};

use super::{
    case::{Case, Means, pick},
    clients::{Clients, History},
    deployment::Deployment,
};
use crate::lab::SYNC_TIME_MAX;

/// Gives this draw a generator of its own, so that the rest of a case doesn't depend on it.
const SEED_OFFSET: u64 = 40_000;
/// How long the clients write between the last saves of two servers.
const AGE_DIFFERENCE: Duration = Duration::from_millis(700);
/// How often a server that crashes is restarted, and how long it runs each time.
const RESTARTS: usize = 3;
const RUN_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub struct BadRelease {
    pub symptom: Symptom,
    scope: Scope,
    /// The order in which the servers save for the last time.
    order: Vec<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// The server crashes after each restart, and its supervisor may give up.
    Crashes {
        stays_down: bool,
    },
    WontStart,
    Hangs,
    /// Each snapshot process crashes, so no replica can do a full sync.
    CantSave,
}

#[derive(Clone, Copy, Debug)]
enum Scope {
    Node(usize),
    Shard(usize),
    All,
}

impl BadRelease {
    /// Returns a failure for half of the cases that change the release.
    pub fn draw(case: &Case) -> Option<Self> {
        let rng = &mut Rng::with_seed(case.seed.wrapping_add(SEED_OFFSET));
        if rng.u32(..2) != 0 || case.means == Means::HandOver {
            return None;
        }
        let mut symptoms = vec![Symptom::WontStart, Symptom::WontStart, Symptom::Hangs];
        // Only the hooks know how to start their servers.
        if case.means != Means::SampleHooks {
            symptoms.push(Symptom::Crashes { stays_down: rng.bool() });
        }
        // Without a log, nothing gets the data out of a server that can't save.
        if case.has_logs() {
            symptoms.push(Symptom::CantSave);
        }
        let (servers, shards) = (case.layout.servers(), case.layout.shards());
        let scopes = [Scope::Node(rng.usize(..servers)), Scope::Shard(rng.usize(..shards)), Scope::All];
        let mut order: Vec<_> = (0..servers).collect();
        rng.shuffle(&mut order);
        Some(Self { symptom: pick(rng, &symptoms), scope: pick(rng, &scopes), order })
    }

    /// Makes the servers fail, so that their disks differ in age. In each shard, at least one copy has every acknowledged write.
    pub fn strike(&self, deployment: &Deployment<'_>, clients: Clients) -> Result<History> {
        let Deployment { case, site, .. } = deployment;
        let (masters, shards) = (site.masters(), case.layout.shards());
        let is_last_of_shard =
            |at: &usize| self.order.iter().rfind(|other| *other % shards == at % shards) == Some(at);
        // A master that restarts from an old snapshot destroys the newer copies, with or without Segue.
        let restarts = matches!(self.symptom, Symptom::Crashes { .. });
        let (late, early): (Vec<_>, Vec<_>) =
            self.order.iter().partition(|at| restarts || is_last_of_shard(at));

        let mut working: Vec<_> = self.order.clone();
        for at in early {
            deployment.save_one(&site.nodes[at])?;
            if self.affects(at, case) && !masters.contains(&at) {
                self.fail(&site.nodes[at], deployment)?;
                working.retain(|other| *other != at);
            }
            sleep(AGE_DIFFERENCE);
        }
        let history = clients.stop()?;
        for at in late {
            let master =
                masters.iter().find(|master| *master % shards == at % shards).context("no master")?;
            await_offset(&site.nodes[at], &site.nodes[*master])?;
            deployment.save_one(&site.nodes[at])?;
        }

        working.retain(|at| self.affects(*at, case));
        for _ in 0..if restarts { RESTARTS } else { 0 } {
            for node in working.iter().map(|at| &site.nodes[*at]) {
                node.crash()?;
                node.start(case.new, &[])?;
            }
            sleep(RUN_TIME);
        }
        working.iter().try_for_each(|at| self.fail(&site.nodes[*at], deployment))?;
        Ok(history)
    }

    const fn affects(&self, node: usize, case: &Case) -> bool {
        match self.scope {
            _ if case.is_standby(node) => false,
            Scope::Node(affected) => node == affected,
            Scope::Shard(shard) => node % case.layout.shards() == shard,
            Scope::All => true,
        }
    }

    fn fail(&self, node: &Node, deployment: &Deployment<'_>) -> Result<()> {
        let pid = node.pid().context("the server does not run")?;
        match self.symptom {
            Symptom::Crashes { stays_down: false } => Ok(()),
            Symptom::Crashes { stays_down: true } => node.crash(),
            Symptom::WontStart => {
                let Deployment { case, site, .. } = deployment;
                let program = site.root().join(Store::want(case.new)?.name()).join("server");
                let refusal =
                    format!("#!/bin/sh\ncase \"$*\" in *'{}/'*) exit 1;; esac\n", node.dir.display());
                write_script(&program, &fs::read_to_string(&program)?.replacen("#!/bin/sh\n", &refusal, 1))?;
                node.crash()
            }
            Symptom::Hangs => Ok(kill_process(pid, Signal::STOP)?),
            Symptom::CantSave => {
                spawn(move || kill_children(pid));
                Ok(())
            }
        }
    }
}

/// Kills each process that a server forks, until the server has exited.
fn kill_children(server: Pid) {
    let runs = || fs::read(format!("/proc/{server}/cmdline")).is_ok_and(|title| !title.is_empty());
    while runs() {
        let children =
            fs::read_to_string(format!("/proc/{server}/task/{server}/children")).unwrap_or_default();
        for child in children.split_whitespace().filter_map(|pid| Pid::from_raw(pid.parse().ok()?)) {
            let _has_exited = kill_process(child, Signal::KILL);
        }
        sleep(Duration::from_millis(2));
    }
}

fn await_offset(replica: &Node, master: &Node) -> Result<()> {
    let offset = |node: &Node| node.info()?.number("master_repl_offset");
    let goal = offset(master)?;
    wait_for(SYNC_TIME_MAX, || Ok((offset(replica)? >= goal).then_some(())))?
        .with_context(|| format!("{} doesn't catch up", replica.address()))
}
