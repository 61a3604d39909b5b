//! Lets replication depend on a new sidecar only once all checks have passed without it, and for as long as they pass with it.
//!
//! These steps are shell commands, because a host may keep a package of an earlier Segue.

use std::collections::BTreeSet;

use super::{Finding, Fleet, Shell};
use crate::{
    Error,
    check::{Outcome, PATHS, RULES},
    init::{
        CONFIG_FILE,
        hooks::SYSTEM_FOLDER,
        set_up::{PROGRAM, WITHHELD},
    },
};

/// Keeps the sidecar from installing its rules when it starts, also after a reboot.
pub fn withhold(shell: &mut Shell) -> Result<(), Error> {
    shell.succeed(&format!(
        r#"mkdir -p "$(dirname {WITHHELD})" && printf '[Service]\nExecStartPost=\n' >{WITHHELD}"#
    ))
}

pub fn are_withheld(shell: &mut Shell) -> Result<bool, Error> {
    Ok(shell.run(&format!("test -e {WITHHELD}"))?.code == 0)
}

fn install(shell: &mut Shell) -> Result<(), Error> {
    shell.succeed(&format!(
        "{PROGRAM} intercept install --config {SYSTEM_FOLDER}/{CONFIG_FILE} && rm {WITHHELD} && systemctl daemon-reload"
    ))
}

/// A sidecar that stops removes its rules, and resets the connections that depended on them.
fn withdraw(shell: &mut Shell) -> Result<(), Error> {
    withhold(shell)?;
    shell.succeed("systemctl daemon-reload && systemctl restart segue")
}

/// Checks all nodes, and installs the rules of those whose rules are withheld unless that would do harm. In a mixed cluster, some
/// checks pass only after the translation has begun, so only a broken path counts there.
pub fn check_and_install(fleet: &mut Fleet, is_mixed: bool) -> Result<Vec<Finding>, Error> {
    let forbids_rules = |finding: &Finding| {
        finding.result == Outcome::Failed
            && finding.check != RULES
            && (!is_mixed || PATHS.contains(&&*finding.check))
    };
    let mut new = BTreeSet::new();
    for (id, shell) in &mut fleet.0 {
        new.extend(are_withheld(shell)?.then(|| id.clone()));
    }
    let on_new = |fleet: &mut Fleet, step: fn(&mut Shell) -> Result<(), Error>| {
        let results = fleet.each(|id, shell| if new.contains(id) { step(shell) } else { Ok(()) });
        results.into_iter().collect::<Result<(), Error>>()
    };
    fleet.await_replicas();
    let mut findings = fleet.check(None);
    if new.is_empty() {
        return Ok(findings);
    }
    if !findings.iter().any(forbids_rules) {
        if let Err(error) = on_new(fleet, install) {
            return on_new(fleet, withdraw).and(Err(error));
        }
        fleet.await_replicas();
        findings = fleet.check(None);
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
