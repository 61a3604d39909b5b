//! Commands that run on all hosts of a deployed cluster.

use std::{collections::BTreeSet, thread, time::Duration};

use segue_api::upgrade::{NodeRole, UpgradeNode, UpgradeStatus};
use segue_base::poll::Poller;
use segue_config::{ADMIN_DEFAULT, admin};
use segue_core::Release;
use serde::Deserialize;

use super::{
    access,
    inventory::Host,
    ssh::{Output, Shell, quote},
};
use crate::{
    Error, Event, Progress,
    check::{CheckOutcome, CheckResult, list::ACCESS},
    init::{Questions, set_up::PROGRAM},
};

/// How long to wait for new sidecars to elect a leader and register.
const MESH_TIME_MAX: Duration = Duration::from_secs(30);
/// How long to wait for replicas to reconnect through a new sidecar before checking them.
pub(super) const RECONNECT_TIME_MAX: Duration = Duration::from_secs(10);
const POLL_PERIOD: Duration = Duration::from_millis(250);

/// Open root shells for a cluster's nodes, each paired with its node name.
pub struct Fleet(pub(super) Vec<(String, Shell)>);

impl CheckResult {
    pub(super) fn failure(node: &str, check: &str, text: String) -> Self {
        Self { from: node.to_owned(), ..Self::new(check, node, CheckOutcome::Failed, text) }
    }

    pub(super) fn note(node: &str, check: &str, text: &str) -> Self {
        Self { result: CheckOutcome::Note, ..Self::failure(node, check, text.to_owned()) }
    }

    fn open_admin(node: &str) -> Self {
        let remedy = Some(admin::OPEN_REMEDY.to_owned());
        Self { remedy, ..Self::note(node, ACCESS.name, &admin::exposure(ADMIN_DEFAULT)) }
    }
}

/// Fetches the upgrade status from a host's sidecar. Returns `None` if the sidecar doesn't respond.
pub(super) fn status_on(shell: &mut Shell) -> Option<UpgradeStatus> {
    let output = shell.run(&format!("{PROGRAM} upgrade status --json --config {}", shell.instance.config()));
    serde_json::from_str(&output.ok()?.stdout).ok()
}

impl Fleet {
    /// Opens a root shell on each host. Logins are sequential because each may prompt the operator. Also returns a finding for
    /// every host where the login failed.
    #[must_use]
    pub fn open(hosts: &[&Host], questions: &dyn Questions) -> (Self, Vec<CheckResult>) {
        let mut shells = Vec::new();
        let mut failures = Vec::new();
        let mut password = None;
        for Host { id, ssh, instance, .. } in hosts {
            let shell = Shell::open(ssh, &[], questions.is_interactive());
            match shell.and_then(|mut shell| shell.become_root(&mut password, questions).map(|()| shell)) {
                Ok(mut shell) => {
                    shell.instance = *instance;
                    shells.push((id.clone(), shell));
                }
                Err(error) => failures.push(CheckResult::failure(id, "ssh", error.to_string())),
            }
        }
        (Self(shells), failures)
    }

    /// Runs `job` on all hosts in parallel.
    pub(super) fn each<T: Send>(&mut self, job: impl Fn(&str, &mut Shell) -> T + Sync) -> Vec<T> {
        thread::scope(|scope| {
            let jobs: Vec<_> = self.0.iter_mut().map(|(id, shell)| scope.spawn(|| job(id, shell))).collect();
            jobs.into_iter()
                .map(|job| job.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
                .collect()
        })
    }

    /// Runs `segue check --live` on every node, which tests connectivity between every pair of nodes.
    pub fn check(&mut self, to: Option<&Release>) -> Vec<CheckResult> {
        #[derive(Deserialize)]
        struct Answer {
            checks: Vec<CheckResult>,
        }
        let to = to.map(|to| format!("--to {}", quote(&to.to_string()))).unwrap_or_default();
        let check = |id: &str, shell: &mut Shell| {
            let output = shell
                .run(&format!("{PROGRAM} check --live --json --config {} {to}", shell.instance.config()))
                .map_err(|error| error.to_string());
            let answer =
                output.and_then(|output| serde_json::from_str(&output.stdout).map_err(|_| output.reason()));
            match answer {
                Ok(Answer { mut checks }) => {
                    // Segue 0.3 lacks this check.
                    let has_reported = checks.iter().any(|finding| finding.check == ACCESS.json_name);
                    if !has_reported
                        && access::installed_members(shell).is_ok_and(|members| members.admin.is_open())
                    {
                        checks.push(CheckResult::open_admin(id));
                    }
                    checks.into_iter().map(|finding| CheckResult { from: id.to_owned(), ..finding }).collect()
                }
                Err(why) => {
                    vec![CheckResult::failure(id, "sidecar", format!("{why}; run segue deploy to repair it"))]
                }
            }
        };
        self.each(check).concat()
    }

    /// Returns the upgrade status from the first sidecar that responds.
    pub(super) fn status(&mut self) -> Option<UpgradeStatus> {
        self.status_except(&BTreeSet::new())
    }

    pub(super) fn status_except(&mut self, nodes: &BTreeSet<String>) -> Option<UpgradeStatus> {
        self.0.iter_mut().filter(|(id, _)| !nodes.contains(id)).find_map(|(_, shell)| status_on(shell))
    }

    /// Waits for the replicas to reconnect. A sidecar closes their existing links when it starts intercepting.
    pub(super) fn await_replicas(&mut self) {
        self.await_nodes(RECONNECT_TIME_MAX, |node| node.in_sync || node.role != NodeRole::Secondary);
    }

    /// Waits until the mesh is ready for an upgrade. Returns a finding if it doesn't form in time.
    pub(super) fn await_mesh(&mut self) -> Option<CheckResult> {
        if self.await_nodes(MESH_TIME_MAX, |_| true) {
            return None;
        }
        let text = "the sidecars have not formed a mesh; see segue upgrade explain".to_owned();
        Some(CheckResult::failure(&self.0.first()?.0, "mesh", text))
    }

    /// Waits until the mesh has a leader and every node is reachable and satisfies `is_ready`. Returns false on timeout.
    fn await_nodes(&mut self, time_max: Duration, is_ready: fn(&UpgradeNode) -> bool) -> bool {
        let poller = Poller::new(time_max, POLL_PERIOD);
        let count = self.0.len();
        let are_ready = |status: UpgradeStatus| {
            let ready = status.nodes.iter().filter(|node| node.reachable && is_ready(node));
            status.mesh.leader.is_some() && ready.count() >= count
        };
        while !self.status().is_some_and(are_ready) {
            if !poller.again_blocking() {
                return false;
            }
        }
        true
    }

    /// Runs `segue rehearse` on a replica, preferably on an upgraded one.
    ///
    /// # Errors
    /// The connection is lost.
    pub fn rehearse(&mut self, arguments: &[String], progress: &Progress) -> Result<Output, Error> {
        let nodes = self.status().map(|status| status.nodes).unwrap_or_default();
        let rank = |id: &str| {
            let node = nodes.iter().find(|node| node.id == id && node.in_sync)?;
            Some((
                node.part.as_ref().is_some_and(|part| part.generation == "new"),
                node.role == NodeRole::Secondary,
            ))
        };
        let best = self.0.iter_mut().max_by_key(|(id, _)| rank(id));
        let (id, shell) = best.ok_or_else(|| Error::failed("no host can be reached"))?;
        progress(Event::Step(format!("rehearsing on {id}")));
        let arguments: Vec<_> = arguments.iter().map(|argument| quote(argument)).collect();
        shell.run(&format!("{PROGRAM} rehearse --config {} {}", shell.instance.config(), arguments.join(" ")))
    }
}
