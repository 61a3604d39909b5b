//! Removes a lost node from the other hosts' configs, or uninstalls Segue from all hosts.

use segue_agent::OPEN_UPGRADE_FILE;
use segue_hosts::packages::copies::COPIES;

use super::{
    Fleet, Shell,
    discover::ask,
    inventory::{Cluster, Host, Inventory},
    members,
    node::Request,
    rules,
    ssh::quote,
};
use crate::{
    Error, Event, Progress,
    init::{CONFIG_FILE, Instance, Questions, set_up::PROGRAM},
};

/// The name of a temporary copy of a sidecar's config that `segue leave` is run with. It omits the peers excluded with `segue
/// remove --skip`.
const LEAVE_FILE: &str = "leave.toml";

/// Returns the shell commands for manually uninstalling these sidecars from their host.
#[must_use]
pub fn manual_removal(instances: &[Instance]) -> String {
    let removals: Vec<_> =
        instances.iter().map(|instance| format!("sh {}/set-up.sh remove", instance.directory())).collect();
    // Another cluster's sidecar may still need the rest.
    let shared = if instances.iter().all(Instance::is_default) {
        ""
    } else {
        "! ls /etc/segue*/segue.toml 2>/dev/null && "
    };
    format!("{} && {shared}userdel segue && rm {PROGRAM}", removals.join(" && "))
}

/// Returns a node's config with `peers` removed. A peer's host stays intercepted if it still has a node in `remaining`.
fn config_without(shell: &mut Shell, peers: &[&Host], remaining: &Cluster) -> Result<String, Error> {
    let output = shell.run(&format!("cat {}", shell.instance.config()))?;
    if output.code != 0 {
        return Err(Error::failed(format_args!("{}: {}", shell.destination.host, output.reason())));
    }
    let mut config = output.stdout;
    for Host { id, address, .. } in peers {
        let resolved = shell.run(&format!("timeout 2 getent ahosts {}", quote(address)))?.stdout;
        let ips = resolved.lines().filter_map(|line| line.split_whitespace().next());
        let is_abandoned = remaining.hosts.iter().all(|host| host.address != *address);
        let addresses: Vec<_> = ips.chain([&**address]).filter(|_| is_abandoned).map(str::to_owned).collect();
        config = members::remove_peer(&config, id, &addresses).map_err(Error::failed)?;
    }
    Ok(config)
}

/// Removes nodes that the mesh has already dropped from the remaining nodes' configs and from the inventory.
///
/// # Errors
/// A host can't be reached. The other hosts are still updated, and a rerun finishes the job.
pub fn drop_host(
    (inventory, cluster): (&Inventory, &Cluster),
    lost: &[&Host],
    questions: &dyn Questions,
    progress: &Progress,
) -> Result<(), Error> {
    let names: Vec<_> = lost.iter().map(|host| &*host.id).collect();
    let remaining = cluster.without(&names);
    let (mut fleet, failures) = Fleet::open(&remaining.select(None)?, questions);
    // One at a time, so that the mesh keeps its majority.
    for (id, shell) in &mut fleet.0 {
        let files = vec![(CONFIG_FILE.to_owned(), config_without(shell, lost, &remaining)?)];
        ask::<()>(shell, PROGRAM, &Request::install(shell.instance, files))?;
        for name in &names {
            progress(Event::Step(format!("{id}: {name} is no longer a peer")));
        }
    }
    if let Some(failure) = failures.into_iter().next() {
        let state =
            "the node is dropped, but that host still lists it: run the command again once it answers";
        return Err(Error::Aborted { cause: failure.text, state });
    }
    inventory.save(&remaining)?;
    match fleet.await_mesh() {
        Some(failure) => Err(Error::Aborted { cause: failure.text, state: "the node is dropped" }),
        None => Ok(()),
    }
}

/// Restores direct replication between the servers, uninstalls Segue from all hosts except the `skipped` ones, and deletes the
/// cluster from the inventory. Returns the nodes on which a Segue package remains installed.
///
/// # Errors
/// A host can't be reached, or the cluster still needs Segue. In both cases, nothing is removed.
pub fn remove(
    (inventory, cluster): (&Inventory, &Cluster),
    skipped: &[&Host],
    accepts_full_sync: bool,
    questions: &dyn Questions,
    progress: &Progress,
) -> Result<Vec<String>, Error> {
    let remaining = cluster.without(&skipped.iter().map(|host| &*host.id).collect::<Vec<_>>());
    let (mut fleet, failures) = Fleet::open(&remaining.hosts.iter().collect::<Vec<_>>(), questions);
    if let Some(failure) = failures.into_iter().next() {
        let cause = format!("{}; if it is gone, add --skip {}", failure.text, failure.node);
        return Err(Error::Aborted { cause, state: "nothing was removed" });
    }
    check_stopped_sidecars(&mut fleet)?;
    let mut refused = Vec::new();
    for (id, shell) in &mut fleet.0 {
        if leave(shell, skipped, &remaining, accepts_full_sync)?.is_some() {
            refused.push((id, shell));
        }
    }
    // A master refuses as long as replicas connect to its sidecar.
    for (id, shell) in refused {
        if let Some(reason) = leave(shell, skipped, &remaining, accepts_full_sync)? {
            return Err(Error::Aborted { cause: format!("{id}: {reason}"), state: "nothing was removed" });
        }
    }
    let packaged = fleet.each(|id, shell| {
        let is_packaged =
            shell.run(&format!("test -e {PROGRAM}"))?.code == 0 && ask(shell, PROGRAM, &Request::remove(shell.instance))?;
        progress(Event::Step(format!("{id}: removed")));
        if shell.run(&format!("test -e {COPIES}"))?.code == 0 {
            progress(Event::Warning(format!(
                "{id}: {COPIES} stays, because a server starts from it until the others on its host have the same release"
            )));
        }
        Ok(is_packaged.then(|| id.to_owned()))
    });
    let packaged = packaged.into_iter().collect::<Result<Vec<_>, Error>>()?;
    inventory.forget(&cluster.name)?;
    Ok(packaged.into_iter().flatten().collect())
}

/// Fails if all sidecars were stopped in the middle of an upgrade. If any sidecar is still running, `segue leave` checks for an
/// unfinished upgrade instead.
fn check_stopped_sidecars(fleet: &mut Fleet) -> Result<(), Error> {
    for (_, shell) in &mut fleet.0 {
        if is_running(shell)? {
            return Ok(());
        }
    }
    for (id, shell) in &mut fleet.0 {
        let file = format!("{}/{OPEN_UPGRADE_FILE}", shell.instance.state_dir());
        if shell.run(&format!("test -e {file}"))?.code == 0 {
            let cause = format!(
                "the sidecars were stopped during an upgrade: start them, and finalize it or roll it back. To give up the rollback \
                 instead, delete {file} on {id}, and the same file of every other node"
            );
            return Err(Error::Aborted { cause, state: "nothing was removed" });
        }
    }
    Ok(())
}

fn is_running(shell: &mut Shell) -> Result<bool, Error> {
    Ok(shell.run(&format!("systemctl --quiet is-active {}", shell.instance.name()))?.code == 0)
}

/// Runs `segue leave` on a host, and returns its error message if it fails.
fn leave(
    shell: &mut Shell,
    skipped: &[&Host],
    remaining: &Cluster,
    accepts_full_sync: bool,
) -> Result<Option<String>, Error> {
    // Nothing depends on a sidecar that doesn't run, or that has no rules.
    let instance = shell.instance;
    if !is_running(shell)? || rules::are_withheld(shell)? {
        return Ok(None);
    }
    let options = if accepts_full_sync { "--full-sync" } else { "" };
    let output = if skipped.is_empty() {
        shell.run(&format!("{PROGRAM} leave {options} --config {}", instance.config()))?
    } else {
        let text = quote(&config_without(shell, skipped, remaining)?);
        let file = format!("{}/{LEAVE_FILE}", instance.directory());
        shell.succeed(&format!("(umask 077 && printf %s {text} >{file})"))?;
        let output = shell.run(&format!("{PROGRAM} leave {options} --config {file}"))?;
        shell.succeed(&format!("rm {file}"))?;
        output
    };
    Ok((output.code != 0).then(|| output.reason()))
}
