//! Installs a new sidecar's interception rules only after all checks have passed without them, and removes them again if the
//! checks then fail.
//!
//! These steps are plain shell commands, because a host may still have an older Segue package.

use std::{collections::BTreeSet, time::Instant};

use segue_agent::checks::list::RULES;

use super::{Fleet, Shell, fleet::RECONNECT_TIME_MAX};
use crate::{
    Error,
    check::{
        CheckOutcome, CheckResult,
        list::{BUS, MESH, STORE},
    },
    init::set_up::{PROGRAM, WITHHELD},
};

/// Adds a drop-in that prevents the sidecar from installing its interception rules at startup. It persists across reboots.
pub fn withhold(shell: &mut Shell) -> Result<(), Error> {
    let file = shell.instance.drop_in(WITHHELD);
    shell.succeed(&format!(r#"mkdir -p "$(dirname {file})" && printf '[Service]\nExecStartPost=\n' >{file}"#))
}

pub fn are_withheld(shell: &mut Shell) -> Result<bool, Error> {
    Ok(shell.run(&format!("test -e {}", shell.instance.drop_in(WITHHELD)))?.code == 0)
}

fn install(shell: &mut Shell) -> Result<(), Error> {
    let config = shell.instance.config();
    let file = shell.instance.drop_in(WITHHELD);
    shell.succeed(&format!(
        "{PROGRAM} intercept install --config {config} && rm {file} && systemctl daemon-reload"
    ))
}

/// Removes a sidecar's interception rules by restarting it with rule installation disabled. On shutdown, the sidecar deletes its
/// rules and resets the connections that depended on them.
fn withdraw(shell: &mut Shell) -> Result<(), Error> {
    withhold(shell)?;
    shell.succeed(&format!("systemctl daemon-reload && systemctl restart {}", shell.instance.name()))
}

/// The cluster's current state, which determines how a failed check is interpreted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Situation {
    Uniform,
    /// The servers run different releases. Some checks can't pass until translation is active, so only connectivity failures
    /// count.
    Mixed,
    /// An upgrade is running. This is like `Mixed`, but servers may also restart while they are being checked.
    Upgrading,
}

impl Situation {
    fn check(self, fleet: &mut Fleet) -> Vec<CheckResult> {
        fleet.await_replicas();
        if self != Self::Upgrading {
            return fleet.check(None);
        }
        let mut restarting = restarting_nodes(fleet);
        let mut findings = fleet.check(None);
        restarting.extend(restarting_nodes(fleet));
        for finding in findings.iter_mut().filter(|finding| is_due_to_upgrade(finding, &restarting)) {
            finding.result = CheckOutcome::Note;
            finding.remedy =
                Some("probably none while the upgrade runs; see segue upgrade explain".to_owned());
        }
        findings
    }

    /// Repeats the checks while a finding may be transient, until the replicas have had enough time to reconnect. A link can go down
    /// in the middle of a check: new rules break it only at the replica's next acknowledgement, and a replaced sidecar closes it
    /// only after its successor has started.
    fn check_until_settled(
        self,
        fleet: &mut Fleet,
        may_be_transient: impl Fn(&CheckResult) -> bool,
    ) -> Vec<CheckResult> {
        let reconnected_by = Instant::now() + RECONNECT_TIME_MAX;
        loop {
            let is_final = Instant::now() >= reconnected_by;
            let findings = self.check(fleet);
            if is_final || !findings.iter().any(&may_be_transient) {
                return findings;
            }
        }
    }

    fn forbids_rules(self, finding: &CheckResult) -> bool {
        let counts = self == Self::Uniform || is_of_path(finding);
        finding.result == CheckOutcome::Failed && finding.check != RULES.json_name && counts
    }
}

/// Returns whether a finding concerns the connection to another node's server, cluster bus or sidecar.
fn is_of_path(finding: &CheckResult) -> bool {
    [STORE.json_name, BUS.json_name, MESH.json_name].contains(&&*finding.check)
}

/// Returns the nodes that the upgrade is working on, or whose server is down.
fn restarting_nodes(fleet: &mut Fleet) -> BTreeSet<String> {
    let Some(status) = fleet.status() else { return BTreeSet::new() };
    let pending = status.transaction.into_iter().flat_map(|transaction| transaction.pending);
    let down = status.nodes.into_iter().filter(|node| !node.reachable);
    pending.map(|step| step.node).chain(down.map(|node| node.id)).collect()
}

/// Returns whether a failed check can be attributed to the running upgrade. A connectivity failure qualifies only if the upgrade
/// is restarting the server in question.
fn is_due_to_upgrade(finding: &CheckResult, restarting: &BTreeSet<String>) -> bool {
    if finding.result != CheckOutcome::Failed || [MESH.json_name, RULES.json_name].contains(&&*finding.check)
    {
        return false;
    }
    !is_of_path(finding) || restarting.contains(&finding.node)
}

/// Checks all nodes, then lets the newly deployed sidecars install their interception rules unless a finding makes that unsafe.
pub fn check_and_install(fleet: &mut Fleet, situation: Situation) -> Result<Vec<CheckResult>, Error> {
    let forbids_rules = |finding: &CheckResult| situation.forbids_rules(finding);
    let mut new = BTreeSet::new();
    for (id, shell) in &mut fleet.0 {
        new.extend(are_withheld(shell)?.then(|| id.clone()));
    }
    let on_new = |fleet: &mut Fleet, step: fn(&mut Shell) -> Result<(), Error>| {
        let results = fleet.each(|id, shell| if new.contains(id) { step(shell) } else { Ok(()) });
        results.into_iter().collect::<Result<(), Error>>()
    };
    let has_carried_links = new.len() < fleet.0.len();
    let may_be_reconnecting = |finding: &CheckResult| {
        has_carried_links && finding.result == CheckOutcome::Failed && finding.check == STORE.json_name
    };
    let mut findings = situation.check_until_settled(fleet, may_be_reconnecting);
    if new.is_empty() {
        return Ok(findings);
    }
    if !findings.iter().any(forbids_rules) {
        if let Err(error) = on_new(fleet, install) {
            return on_new(fleet, withdraw).and(Err(error));
        }
        findings = situation.check_until_settled(fleet, forbids_rules);
        if !findings.iter().any(forbids_rules) {
            return Ok(findings);
        }
        on_new(fleet, withdraw)?;
    }
    findings.retain(|finding| finding.check != RULES.json_name);
    let text = "the sidecar intercepts nothing until all checks pass, so replication doesn't depend on it";
    findings.extend(new.iter().map(|id| CheckResult::note(id, RULES.json_name, text)));
    Ok(findings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_excuses_a_broken_path_only_to_a_server_that_it_restarts() {
        let restarting = BTreeSet::from(["n2".to_owned()]);
        let cases = [
            ("store", "n2", true),
            ("bus", "n2", true),
            ("store", "n3", false),
            ("bus", "n3", false),
            ("mesh", "n2", false),
        ];
        for (check, node, is_excused) in cases {
            let finding = CheckResult::failure(node, check, "timed out".to_owned());
            assert_eq!(is_due_to_upgrade(&finding, &restarting), is_excused, "{check} of {node}");
            assert!(Situation::Upgrading.forbids_rules(&finding));
        }
    }
}
