//! Runs `segue hand-over` on the master of a deployed cluster, and saves the other servers' roles on their own hosts.

use segue_api::upgrade::{NodeRole, UpgradeNode};
use segue_config::StoreAddress;
use segue_hosts::helper::{self, Request, Task};

use super::{
    Fleet,
    ssh::{Output, Shell, quote},
};
use crate::{Error, Event, Progress, init::set_up::PROGRAM};

/// The variable that lists the servers whose roles are saved from here, for the `hand-over` on the master's host.
pub const SAVED_BY_CALLER: &str = "SEGUE_ROLES_SAVED_BY_CALLER";

pub struct HandOverOrder {
    /// The successor that the `arguments` specify.
    pub to: Option<StoreAddress>,
    pub arguments: Vec<String>,
    /// The operator's overrides, which the command gets as environment variables.
    pub variables: Vec<(&'static str, String)>,
    pub saves_roles: bool,
}

impl Fleet {
    /// Runs `segue hand-over` on the only master among the nodes.
    ///
    /// # Errors
    /// There is no single master, an upgrade is moving the roles, or the connection is lost.
    pub fn hand_over(&mut self, order: &HandOverOrder, progress: &Progress) -> Result<Output, Error> {
        let status = self
            .status()
            .ok_or_else(|| Error::failed("no sidecar answers, so the master is unknown: see segue status"))?;
        if status.transaction.is_some_and(|upgrade| !upgrade.over && !upgrade.pending.is_empty()) {
            return Err(Error::failed(
                "an upgrade is changing the nodes: wait for it, or run segue upgrade pause",
            ));
        }
        let is_master = |id: &str| {
            status.nodes.iter().any(|node| node.id == id && node.role == NodeRole::Master && node.reachable)
        };
        // A sharded cluster saves its roles itself.
        let is_saved_here = |node: &&UpgradeNode| {
            let is_open = self.0.iter().any(|(id, _)| *id == node.id);
            order.saves_roles && is_open && node.role == NodeRole::Secondary && node.shard.is_none()
        };
        let replicas: Vec<_> = status.nodes.iter().filter(is_saved_here).collect();
        let mut masters: Vec<_> = self.0.iter_mut().filter(|(id, _)| is_master(id)).collect();
        let (id, shell) = match &mut *masters {
            [only] => &mut **only,
            [] => {
                return Err(Error::failed(
                    "none of the selected nodes is a master that answers: see segue status",
                ));
            }
            _ => return Err(Error::invalid("the cluster has several masters: select one with --node")),
        };
        // A sidecar that answers reports no role for a server that doesn't.
        let is_silent = |node: &UpgradeNode| !node.reachable || node.role == NodeRole::Unknown;
        let successor = order
            .to
            .as_ref()
            .and_then(|to| status.nodes.iter().find(|node| node.store == Some(to.to_string())));
        match successor {
            Some(node) if node.id == *id => {
                return Err(Error::failed(format_args!("{id} is already the master")));
            }
            Some(node) if is_silent(node) => progress(Event::Warning(format!(
                "the server or the sidecar of {} doesn't answer: start it, or choose another replica",
                node.id
            ))),
            _ => {}
        }
        if status.managers.is_empty() && status.nodes.iter().all(|node| node.shard.is_none()) {
            let silent = status.nodes.iter().filter(|node| node.store.is_some() && is_silent(node));
            for node in silent.filter(|node| successor.is_none_or(|successor| successor.id != node.id)) {
                progress(Event::Warning(format!(
                    "{} doesn't answer, and may go on replicating from {id}: once it is back, point it at the new master with \
                     REPLICAOF, and in its config file",
                    node.id
                )));
            }
        }
        progress(Event::Step(format!("handing over the role of {id}")));
        let servers: Vec<_> = replicas.iter().filter_map(|node| node.store.as_deref()).collect();
        let saved_here = (SAVED_BY_CALLER, servers.join(","));
        let variables = order.variables.iter().chain([&saved_here]);
        let mut words: Vec<_> = variables.map(|(name, value)| format!("{name}={}", quote(value))).collect();
        words.push(format!("{PROGRAM} hand-over --config {}", shell.instance.config()));
        words.extend(order.arguments.iter().map(|argument| quote(argument)));
        let output = shell.run(&words.join(" "));
        // Even an attempt that failed may have moved the role.
        self.each(|id, shell| {
            if replicas.iter().any(|node| node.id == id)
                && let Err(why) = save_role(shell)
            {
                progress(Event::Warning(format!(
                    "the role of {id} may not be saved ({why}): check the replicaof in its config file before it restarts"
                )));
            }
        });
        output
    }
}

/// Has a host's helper write its server's present role to the config files.
fn save_role(shell: &mut Shell) -> Result<(), String> {
    let request = Request::outside_upgrade(Task::PersistRole, None);
    let request = serde_json::to_string(&request).map_err(|error| error.to_string())?;
    let script = format!("echo {} | {PROGRAM} host --config {}", quote(&request), shell.instance.config());
    let output = shell.run(&script).map_err(|error| error.to_string())?;
    match output.stdout.lines().last().map(serde_json::from_str) {
        Some(Ok(helper::Event::Done)) => Ok(()),
        Some(Ok(helper::Event::Failed(why))) => Err(why),
        _ => Err(output.reason()),
    }
}
