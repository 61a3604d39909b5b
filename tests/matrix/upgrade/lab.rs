//! A three-node cluster on loopback, with helpers that act as the operator. They address nodes by index and tolerate pauses.

use std::{fs, ops::Deref, process::Command, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail};
pub use segue_lab::cluster::{Plan, SYNC_TIME_MAX, TRANSACTION_TIME_MAX};
use segue_lab::{
    child::wait_for,
    client::Info,
    cluster::{self, Cluster},
};
use serde_json::Value;
use tokio::runtime::{self, Runtime};

use crate::switchover::proxy::{self, Gate};

/// Messages that `segue upgrade` prints when it can't tell whether a command will take effect.
const UNKNOWN_OUTCOMES: [&str; 3] =
    ["it may still come to be", "it may have been agreed", "did not answer within"];
pub const NODES: [&str; 3] = ["n1", "n2", "n3"];
/// Path to the `segue` binary under test.
pub const SEGUE: &str = env!("CARGO_BIN_EXE_segue");

pub struct Lab {
    cluster: Cluster,
    /// The gate in front of each server. Set by [`Self::start_gated`].
    pub gates: Vec<Arc<Gate>>,
    _gates_runtime: Option<Runtime>,
}

impl Deref for Lab {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Lab {
    pub fn start(plan: &Plan) -> Result<Self> {
        Ok(Self { cluster: Cluster::start(plan.clone())?, gates: Vec::new(), _gates_runtime: None })
    }

    /// Starts a cluster whose sidecars reach the servers of other nodes through gates.
    pub fn start_gated(plan: &Plan) -> Result<Self> {
        let runtime = runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let mut gates = Vec::new();
        let cluster = Cluster::start_behind(plan.clone(), |port| {
            let gate = Arc::<Gate>::default();
            gates.push(gate.clone());
            runtime.block_on(proxy::start(port, gate))
        })?;
        Ok(Self { cluster, gates, _gates_runtime: Some(runtime) })
    }

    /// Makes a node's hook run `lines` of shell code before its usual script. The code can read or change the script's arguments:
    /// `$2` is the hook, `$3` the directory, `$4` the release, `$5` the port, and `$6` and `$7` the master's address.
    pub fn override_hook(&self, number: usize, hook: &str, lines: &str) -> Result<()> {
        Ok(fs::write(self.nodes[number].sidecar.folder().join(hook), lines)?)
    }

    pub fn await_blocked_hook(&self, node: &str, hook: &str) -> Result<()> {
        self.await_status(&format!("{hook} of {node} is pending"), |status| {
            let mut pending = status["transaction"]["pending"].as_array().into_iter().flatten();
            pending.any(|action| action["node"] == node && action["step"] == hook)
        })?;
        Ok(())
    }

    /// Returns the number of times that a hook on this node has blocked.
    pub fn blocked_hooks(&self, number: usize) -> usize {
        let held = fs::read_to_string(self.stores[number].folder().join("held"));
        held.map_or(0, |held| held.lines().count())
    }

    pub fn ports(&self) -> [u16; 3] {
        [0, 1, 2].map(|number| self.stores[number].port)
    }

    /// Runs `segue upgrade …` on a node. Returns its output, or its error messages if it fails.
    pub fn upgrade(&self, number: usize, words: &[&str]) -> Result<Result<String, String>> {
        self.segue(number, &[&["upgrade"], words].concat())
    }

    /// Runs a command against a node's sidecar. Returns its output, or its error messages if it fails.
    pub fn segue(&self, number: usize, words: &[&str]) -> Result<Result<String, String>> {
        let output = Command::new(self.plan.programs[number])
            .args(words)
            .args(["--admin", self.nodes[number].sidecar.admin()])
            .output()?;
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        Ok(if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) })
    }

    /// Returns the output of `segue losses` on a node.
    pub fn losses(&self, number: usize) -> Result<String> {
        self.segue(number, &["losses"])?.map_err(|why| anyhow::anyhow!("no losses: {why}"))
    }

    /// Runs `segue upgrade …`, retrying until the outcome is known. On a slow machine, an attempt may time out and still take
    /// effect, in which case the retry fails because there is nothing left to do.
    pub fn command(&self, number: usize, words: &[&str]) -> Result<String> {
        let mut is_outcome_unknown = false;
        let outcome = wait_for(SYNC_TIME_MAX, || match self.upgrade(number, words)? {
            Ok(output) => Ok(Some(output)),
            Err(why) if UNKNOWN_OUTCOMES.iter().any(|open| why.contains(open)) => {
                println!("segue upgrade {words:?} is tried again: {why}");
                is_outcome_unknown = true;
                Ok(None)
            }
            Err(why) if is_outcome_unknown => Ok(Some(why)),
            Err(why) => bail!("segue upgrade {words:?}: {why}"),
        })?;
        outcome
            .with_context(|| format!("segue upgrade {words:?}: the outcome stays unknown after many tries"))
    }

    /// Starts an upgrade. Retries while the start is refused, because a replica may be lagging briefly.
    pub fn start_upgrade(&self, number: usize, to: &str) -> Result<()> {
        self.start_upgrade_with(number, to, &[])
    }

    /// Like [`Self::start_upgrade`], with extra options for `segue upgrade start`.
    pub fn start_upgrade_with(&self, number: usize, to: &str, options: &[&str]) -> Result<()> {
        let mut why = String::new();
        let begun = wait_for(SYNC_TIME_MAX, || {
            match self.upgrade(number, &[&["start", "--to", to], options].concat())? {
                Ok(_) => return Ok(Some(())),
                Err(refused) => why = refused,
            }
            std::thread::sleep(Duration::from_millis(500));
            Ok(None)
        })?;
        begun.with_context(|| format!("the upgrade to {to} does not start: {why}"))
    }

    pub fn status(&self, number: usize) -> Result<Value> {
        let output = self.upgrade(number, &["status", "--json"])?;
        Ok(serde_json::from_str(&output.map_err(|why| anyhow::anyhow!("no status: {why}"))?)?)
    }

    /// Waits until n2 reports this phase of the transaction.
    pub fn await_phase(&self, phase: &str) -> Result<Value> {
        self.await_status(&format!("the phase {phase}"), |status| status["transaction"]["phase"] == phase)
    }

    pub fn await_status(&self, what: &str, is_it: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut last = Value::Null;
        let met = wait_for(TRANSACTION_TIME_MAX, || {
            std::thread::sleep(Duration::from_millis(200));
            if let Ok(status) = self.status(1) {
                last = status;
            }
            Ok(is_it(&last).then(|| last.clone()))
        })?;
        met.with_context(|| format!("timed out waiting for: {what}\n{last:#}\n{}", self.logs()))
    }

    /// Waits until the agreed state shows the node on the new release. Resumes the upgrade if it pauses on a slow machine.
    pub fn await_upgraded(&self, node: &str) -> Result<()> {
        self.await_status(&format!("{node} runs the new release"), |status| {
            self.resume_unless(status, |_| false);
            let mut nodes = status["nodes"].as_array().into_iter().flatten();
            nodes.any(|known| known["id"] == node && known["part"]["generation"] == "new")
        })?;
        Ok(())
    }

    /// Waits until the upgrade pauses at this step on this node. Resumes after any other pause, which a slow machine can cause.
    pub fn await_pause(&self, step: &str, node: &str) -> Result<Value> {
        let why = format!("{step} of {node} ");
        let is_it = |paused: &Value| paused["why"].as_str().is_some_and(|reason| reason.starts_with(&why));
        self.await_status(&format!("a pause because of {why}"), |status| {
            self.resume_unless(status, is_it);
            is_it(&status["transaction"]["paused"])
        })
    }

    fn resume_unless(&self, status: &Value, is_wanted: impl Fn(&Value) -> bool) {
        let paused = &status["transaction"]["paused"];
        if paused["cause"] == "gate" && !is_wanted(paused) {
            println!("the upgrade is resumed after an unexpected pause: {}", paused["why"]);
            // The command fails if the upgrade went on meanwhile.
            drop(self.upgrade(1, &["resume"]));
        }
    }

    pub fn full_syncs(&self, number: usize) -> Result<u64> {
        self.stores[number].info("stats")?.number("sync_full")
    }

    /// Returns the only master among all servers, or an error if there is not exactly one.
    pub fn master(&self) -> Result<usize> {
        self.master_of(&[0, 1, 2])
    }

    /// Returns the only master among these servers.
    pub fn master_of(&self, numbers: &[usize]) -> Result<usize> {
        let port = cluster::master(numbers.iter().map(|number| &self.stores[*number]))?.port;
        self.ports().iter().position(|other| *other == port).context("no such server")
    }

    /// Waits until the links of both replicas are up, and returns the master. Clients may write meanwhile.
    pub fn await_in_sync(&self) -> Result<usize> {
        let is_linked = |number| self.replication(number).is_ok_and(|info| info.is_link_up());
        let are_linked =
            |master: &usize| (0..NODES.len()).all(|number| number == *master || is_linked(number));
        let synced = wait_for(SYNC_TIME_MAX, || Ok(self.master().ok().filter(are_linked)))?;
        synced.context("the servers are not in sync")
    }

    /// Waits until the server replicates from `master` through the master's sidecar.
    pub fn await_follows(&self, number: usize, master: usize) -> Result<()> {
        let link = self.stores[master].link.to_string();
        let follows = wait_for(SYNC_TIME_MAX, || {
            let info = self.replication(number)?;
            Ok((info.is_link_up() && info.get("master_port") == Some(&*link)).then_some(()))
        })?;
        follows.with_context(|| format!("{} does not follow {}", NODES[number], NODES[master]))
    }

    pub fn replication(&self, number: usize) -> Result<Info> {
        self.stores[number].info("replication")
    }
}
