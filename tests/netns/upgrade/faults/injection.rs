//! Injects faults into a cluster, and repairs them.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    thread::sleep,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    cluster::{Cluster, MESH_PORT, Node, TRANSACTION_TIME_MAX},
    sentinel::Sentinel,
};

use super::{
    super::{sentinels::Sentinels, shards},
    pending_steps,
};

const DOWN_TIME: Duration = Duration::from_secs(1);
/// Timeout for Sentinels or a cluster to replace a master that is down, even on a slow machine.
const REPLACED_TIME_MAX: Duration = Duration::from_secs(60);
/// How long a node stays partitioned. It is long enough for the node's last status report to expire.
const CUT_OFF_TIME: Duration = Duration::from_secs(7);
const LEAD_TIME_MAX: Duration = Duration::from_secs(60);
/// Steps at which the sidecar itself starts a server that is down.
const STARTING_STEPS: [&str; 6] = ["stop", "set-aside", "install", "start", "catch-up", "notify"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Kills and restarts the sidecar that is the Raft leader.
    Coordinator,
    /// Kills and restarts the sidecar of the node with the pending step.
    OwnSidecar,
    /// Kills and restarts the server of the node with the pending step. A master stays down until Sentinels or the cluster have
    /// replaced it.
    Store,
    /// Kills a master on another node, which in a Redis Cluster belongs to another shard. It stays down until Sentinels or the
    /// cluster have replaced it.
    Master,
    /// Kills and restarts the Sentinel on the host with the pending step.
    Sentinel,
    /// Partitions the node with the pending step from all other nodes and the clients.
    CutOff,
    /// Partitions the Raft leader from the other sidecars, while its server stays connected.
    CutMesh,
}

impl Fault {
    /// Faults for a cluster without automatic failover.
    pub const ALL: [Self; 5] =
        [Self::Coordinator, Self::OwnSidecar, Self::Store, Self::CutOff, Self::CutMesh];
    /// Faults for a cluster in which Sentinels may replace a master. Sharded clusters use them too, except for [`Self::Sentinel`].
    pub const KILLS: [Self; 5] =
        [Self::Coordinator, Self::OwnSidecar, Self::Store, Self::Master, Self::Sentinel];
}

/// A fault and the node that it affects.
pub struct Injection<'a> {
    lab: &'a Cluster,
    sentinels: Option<&'a Sentinels<'a>>,
    fault: Fault,
    node: &'a Node,
    /// Masters before the fault.
    masters: BTreeSet<SocketAddr>,
}

impl<'a> Injection<'a> {
    /// Chooses the node to inject `fault` into. `pending` is the node with the pending step.
    pub fn new(fault: Fault, lab: &'a Cluster, pending: &str, leader: Option<&str>) -> Result<Self> {
        let kills_store = matches!(fault, Fault::Store | Fault::Master);
        let masters = if kills_store { master_addresses(lab) } else { BTreeSet::new() };
        let is_other_master = |node: &&Node| {
            // The node with the pending step may be down, and only it could replace the master of its shard.
            let lacks_spare = lab.plan.cluster && shards::are_together(lab, &node.id, pending);
            node.id != pending
                && !lacks_spare
                && node.site().is_ok_and(|site| masters.contains(&site.address()))
        };
        let node = match fault {
            Fault::Coordinator | Fault::CutMesh => lab.named(leader.context("no sidecar leads")?)?,
            Fault::OwnSidecar | Fault::Store | Fault::Sentinel | Fault::CutOff => lab.named(pending)?,
            // The only master may be the node with the pending step.
            Fault::Master => lab.nodes.iter().find(is_other_master).map_or_else(|| lab.named(pending), Ok)?,
        };
        Ok(Self { lab, sentinels: None, fault, node, masters })
    }

    /// Sets the Sentinels that handle failover. Not needed if the cluster handles failover itself.
    pub fn under(self, sentinels: Option<&'a Sentinels<'a>>) -> Self {
        Self { sentinels, ..self }
    }

    /// Injects the fault, and returns the time just afterwards, in milliseconds since the epoch.
    pub fn inject(&self) -> Result<u64> {
        match self.fault {
            Fault::Coordinator | Fault::OwnSidecar => self.node.sidecar.kill9()?,
            Fault::Store | Fault::Master => {
                self.node.site()?.await_file()?;
                self.node.site()?.kill();
            }
            Fault::Sentinel => self.sentinels()?.kill(self.node)?,
            Fault::CutOff => self.lab.network()?.cut_off(&self.node.host)?,
            Fault::CutMesh => self.node.host.block(MESH_PORT)?,
        }
        Ok(u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?)
    }

    /// Repairs the fault, but leaves a server down if the sidecar is responsible for starting it in this `state`.
    pub fn repair(&self, state: &str) -> Result<()> {
        match self.fault {
            Fault::Coordinator | Fault::OwnSidecar => {
                sleep(DOWN_TIME);
                self.node.restart_sidecar()
            }
            Fault::Store | Fault::Master => {
                sleep(DOWN_TIME);
                self.await_replacement()?;
                // At `notify` the sidecar may have checked the server already.
                let is_started =
                    self.fault == Fault::Store && STARTING_STEPS.contains(&state) && state != "notify";
                if is_started { Ok(()) } else { self.start_store() }
            }
            Fault::Sentinel => {
                sleep(DOWN_TIME);
                self.sentinels()?.restart(self.node)
            }
            Fault::CutOff => {
                sleep(CUT_OFF_TIME);
                self.lab.network()?.rejoin(&self.node.host)
            }
            Fault::CutMesh => {
                self.await_new_leader()?;
                self.node.host.unblock()
            }
        }
    }

    /// Restarts the server after a fault that missed its step, unless the sidecar is still due to start it.
    pub fn restore_after_miss(&self) -> Result<()> {
        if !matches!(self.fault, Fault::Store | Fault::Master) {
            return Ok(());
        }
        let answers = wait_for(TRANSACTION_TIME_MAX, || {
            if self.node.site()?.info("server").is_ok() {
                return Ok(Some(()));
            }
            let Ok(status) = self.lab.status() else { return Ok(None) };
            let mut pending = pending_steps(&status).into_iter();
            if pending.any(|pending| pending.node == self.node.id && STARTING_STEPS.contains(&&*pending.step))
            {
                return Ok(None);
            }
            self.start_store().map(Some)
        })?;
        answers.with_context(|| format!("the server of {} stays down\n{}", self.node.id, self.lab.logs()))?;
        self.await_end_of_failover()
    }

    /// Waits until the Sentinels could fail over again: they all know the new master, and it has a replica. After a missed step, the
    /// next fault follows at once, and could otherwise kill the only server that has the data.
    fn await_end_of_failover(&self) -> Result<()> {
        let Some(sentinels) = self.sentinels else { return Ok(()) };
        let ended = wait_for(REPLACED_TIME_MAX, || {
            let masters = master_addresses(self.lab);
            let is_known = sentinels.each(Sentinel::master)?.iter().all(|named| masters.contains(named));
            let has_replica =
                self.lab.sites().any(|site| site.info("replication").is_ok_and(|info| info.is_link_up()));
            Ok((is_known && has_replica).then_some(()))
        })?;
        ended.with_context(|| format!("the failover does not end\n{}", sentinels.logs()))
    }

    fn sentinels(&self) -> Result<&Sentinels<'a>> {
        self.sentinels.context("the lab has no Sentinels")
    }

    /// Waits until another server has replaced a killed master, if there is automatic failover.
    fn await_replacement(&self) -> Result<()> {
        let killed = self.node.site()?.address();
        let is_managed = self.lab.plan.cluster || self.sentinels.is_some();
        if !is_managed || !self.masters.contains(&killed) {
            return Ok(());
        }
        let replaced = wait_for(REPLACED_TIME_MAX, || {
            let masters = master_addresses(self.lab);
            Ok((masters.len() >= self.masters.len() && !masters.contains(&killed)).then_some(()))
        })?;
        replaced.with_context(|| format!("nobody replaces the master {killed}\n{}", self.lab.logs()))
    }

    /// Starts the server as a replica of the current master, as a service manager would. A Redis Cluster node works out its own
    /// role.
    fn start_store(&self) -> Result<()> {
        if self.lab.plan.cluster {
            return self.node.site()?.run("start", "", None);
        }
        let is_master = |node: &&Node| {
            let info = node.site().and_then(|site| site.info("replication"));
            info.is_ok_and(|info| info.get("role") == Some("master"))
        };
        let master = self.lab.nodes.iter().find(is_master);
        self.node.site()?.run(
            "start",
            "",
            master.map(|master| master.site().map(|site| site.dial_address())).transpose()?,
        )
    }

    /// Waits until another sidecar is the leader. Checks that the isolated sidecar knows it has lost leadership and accepts no
    /// commands.
    fn await_new_leader(&self) -> Result<()> {
        let others = || self.lab.nodes.iter().filter(|node| node.id != self.node.id);
        let leads = wait_for(LEAD_TIME_MAX, || {
            let leader = |node: &Node| node.status().ok()?["mesh"]["leader"].as_str().map(str::to_owned);
            Ok(others().filter_map(leader).find(|leader| *leader != self.node.id))
        })?;
        leads.with_context(|| {
            format!("no other sidecar leads without {}\n{}", self.node.id, self.lab.logs())
        })?;
        let is_alone =
            wait_for(LEAD_TIME_MAX, || Ok(self.node.status()?["mesh"]["leader"].is_null().then_some(())))?;
        is_alone.with_context(|| {
            format!("{} is cut off, and still reports a leader\n{}", self.node.id, self.lab.logs())
        })?;
        let answer = self.node.command(&["pause"]);
        ensure!(answer.is_err(), "{} is cut off, and accepts a command: {answer:?}", self.node.id);
        Ok(())
    }
}

fn master_addresses(lab: &Cluster) -> BTreeSet<SocketAddr> {
    lab.masters().map(|site| site.address()).collect()
}
