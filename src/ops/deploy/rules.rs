//! Lets replication depend on a new sidecar only once all checks have passed without it, and for as long as they pass with it.
//!
//! These steps are shell commands, because a host may keep a package of an earlier Segue.

use std::{collections::BTreeSet, time::Instant};

use super::{Finding, Fleet, Shell, fleet::RECONNECT_TIME_MAX};
use crate::{
    Error,
    check::{MESH, Outcome, PATHS, RULES},
    init::set_up::{PROGRAM, WITHHELD},
};

/// Keeps the sidecar from installing its rules when it starts, also after a reboot.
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

/// A sidecar that stops removes its rules, and resets the connections that depended on them.
fn withdraw(shell: &mut Shell) -> Result<(), Error> {
    withhold(shell)?;
    shell.succeed(&format!("systemctl daemon-reload && systemctl restart {}", shell.instance.name()))
}

/// What the cluster is doing, which decides the meaning of a failed check.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Situation {
    Uniform,
    /// Some checks pass only once the translation has begun, so only a broken path counts.
    Mixed,
    /// As `Mixed`, but the upgrade also restarts servers while they are checked.
    Upgrading,
}

impl Situation {
    fn check(self, fleet: &mut Fleet) -> Vec<Finding> {
        fleet.await_replicas();
        if self != Self::Upgrading {
            return fleet.check(None);
        }
        let mut restarting = restarting_nodes(fleet);
        let mut findings = fleet.check(None);
        restarting.extend(restarting_nodes(fleet));
        for finding in findings.iter_mut().filter(|finding| is_due_to_upgrade(finding, &restarting)) {
            finding.result = Outcome::Note;
            finding.remedy =
                Some("probably none while the upgrade runs; see segue upgrade explain".to_owned());
        }
        findings
    }

    /// Checks until the replicas have had the time to reconnect. On a quiet cluster, new rules break a link only with the replica's
    /// next acknowledgement, so it can be up when a check starts and down when it runs.
    fn check_after_installing(self, fleet: &mut Fleet) -> Vec<Finding> {
        let reconnected_by = Instant::now() + RECONNECT_TIME_MAX;
        loop {
            let is_final = Instant::now() >= reconnected_by;
            let findings = self.check(fleet);
            if is_final || !findings.iter().any(|finding| self.forbids_rules(finding)) {
                return findings;
            }
        }
    }

    fn forbids_rules(self, finding: &Finding) -> bool {
        let counts = self == Self::Uniform || PATHS.contains(&&*finding.check);
        finding.result == Outcome::Failed && finding.check != RULES && counts
    }
}

/// Returns the nodes that the upgrade is working on, or whose server is down.
fn restarting_nodes(fleet: &mut Fleet) -> BTreeSet<String> {
    let Some(status) = fleet.status() else { return BTreeSet::new() };
    let pending = status.transaction.into_iter().flat_map(|transaction| transaction.pending);
    let down = status.nodes.into_iter().filter(|node| !node.reachable);
    pending.map(|step| step.node).chain(down.map(|node| node.id)).collect()
}

/// Returns whether an open upgrade explains a failed check. It explains a broken path only to a server that it restarts.
fn is_due_to_upgrade(finding: &Finding, restarting: &BTreeSet<String>) -> bool {
    if finding.result != Outcome::Failed || [MESH, RULES].contains(&&*finding.check) {
        return false;
    }
    !PATHS.contains(&&*finding.check) || restarting.contains(&finding.node)
}

/// Checks all nodes, and installs the rules of those whose rules are withheld unless that would do harm.
pub fn check_and_install(fleet: &mut Fleet, situation: Situation) -> Result<Vec<Finding>, Error> {
    let forbids_rules = |finding: &Finding| situation.forbids_rules(finding);
    let mut new = BTreeSet::new();
    for (id, shell) in &mut fleet.0 {
        new.extend(are_withheld(shell)?.then(|| id.clone()));
    }
    let on_new = |fleet: &mut Fleet, step: fn(&mut Shell) -> Result<(), Error>| {
        let results = fleet.each(|id, shell| if new.contains(id) { step(shell) } else { Ok(()) });
        results.into_iter().collect::<Result<(), Error>>()
    };
    let mut findings = situation.check(fleet);
    if new.is_empty() {
        return Ok(findings);
    }
    if !findings.iter().any(forbids_rules) {
        if let Err(error) = on_new(fleet, install) {
            return on_new(fleet, withdraw).and(Err(error));
        }
        findings = situation.check_after_installing(fleet);
        if !findings.iter().any(forbids_rules) {
            return Ok(findings);
        }
        on_new(fleet, withdraw)?;
    }
    findings.retain(|finding| finding.check != RULES);
    let text = "the sidecar intercepts nothing until all checks pass, so replication doesn't depend on it";
    findings.extend(new.iter().map(|id| Finding::note(id, RULES, text)));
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
            let finding = Finding::failure(node, check, "timed out".to_owned());
            assert_eq!(is_due_to_upgrade(&finding, &restarting), is_excused, "{check} of {node}");
            assert!(Situation::Upgrading.forbids_rules(&finding));
        }
    }
}
