//! Upgrades the Sentinels on a cluster's witness hosts. Sentinels hold no data and work with servers of any release, so they are
//! upgraded after `finalize` and never need a rollback.

use segue_config::StoreAddress;
use segue_core::Release;

use super::{
    Cluster, Fleet, Host, Shell,
    ssh::{Output, quote},
};
use crate::{
    Error, Event, Progress,
    check::CheckResult,
    escape_control,
    init::{Questions, set_up::PROGRAM},
};

/// Runs `segue hook sentinels` on a host.
fn run_hook(shell: &mut Shell, verb: &str, cluster: &Cluster, to: &Release) -> Result<Output, Error> {
    let members = super::access::installed_members(shell)?;
    let servers = members.peer.iter().filter_map(|peer| peer.store.as_ref()).map(StoreAddress::to_string);
    let arguments = [to.to_string(), cluster.program.clone().unwrap_or_default()].into_iter().chain(servers);
    let arguments: Vec<_> = arguments.map(|argument| quote(&argument)).collect();
    shell.run(&format!("{PROGRAM} hook sentinels {verb} {}", arguments.join(" ")))
}

/// Returns whether the output shows that the host lacks the `sentinels` hook. That is the case with a Segue 0.3 package, which
/// doesn't upgrade Sentinels.
fn is_unknown_hook(output: &Output) -> bool {
    output.stderr.contains("wrong arguments")
}

impl Fleet {
    /// Checks that the witness hosts can install the release `to` for their Sentinels.
    pub fn check_sentinels(&mut self, cluster: &Cluster, to: &Release) -> Vec<CheckResult> {
        let check = |id: &str, shell: &mut Shell| {
            cluster.host(id).filter(|host| host.is_witness())?;
            let why = match run_hook(shell, "check", cluster, to) {
                Ok(output) if output.code == 0 || is_unknown_hook(&output) => return None,
                Ok(output) => output.reason(),
                Err(error) => error.to_string(),
            };
            Some(CheckResult::note(
                id,
                "sentinels",
                &format!("finalize could not upgrade the Sentinel there: {why}"),
            ))
        };
        self.each(check).into_iter().flatten().collect()
    }
}

/// Upgrades the Sentinels one host at a time, so that the remaining ones keep their majority.
///
/// # Errors
/// A host can't be reached, or its Sentinel could not be upgraded. The remaining hosts are left untouched.
pub fn upgrade_sentinels(
    cluster: &Cluster,
    witnesses: &[&Host],
    to: &Release,
    questions: &dyn Questions,
    progress: &Progress,
) -> Result<(), Error> {
    let aborted = |cause| Error::Aborted {
        cause,
        state: "the servers' upgrade is final; run segue upgrade finalize again for the remaining Sentinels",
    };
    let (mut fleet, failures) = Fleet::open(witnesses, questions);
    if let Some(failure) = failures.into_iter().next() {
        return Err(aborted(failure.text));
    }
    for (id, shell) in &mut fleet.0 {
        let output = run_hook(shell, "upgrade", cluster, to).map_err(|error| aborted(error.to_string()))?;
        for line in output.stdout.lines() {
            progress(Event::Step(format!("{id}: {}", escape_control(line))));
        }
        if output.code != 0 && !is_unknown_hook(&output) {
            return Err(aborted(format!("{id}: {}", output.reason())));
        }
    }
    Ok(())
}
