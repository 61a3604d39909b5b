//! Removes a lost node from the other hosts' configs, or uninstalls Segue from all hosts.

use std::collections::{BTreeMap, BTreeSet};

use segue_agent::OPEN_UPGRADE_FILE;
use segue_core::Release;
use segue_hosts::packages::copies::COPIES;

use super::{
    Fleet, Shell,
    discover::ask,
    inventory::{Cluster, Host, Inventory},
    members,
    node::{Found, Inspection, Request, Search},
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
    let mut states = BTreeMap::new();
    for (id, shell) in &mut fleet.0 {
        states.insert(id.clone(), SidecarState::of(shell)?);
    }
    let servers = remaining.hosts.iter().filter(|host| !host.is_witness());
    let any_is = |state| servers.clone().any(|host| states.get(&host.id) == Some(&state));
    // `segue leave` makes these checks, but runs only where a sidecar is active.
    if any_is(SidecarState::Stopped) && !any_is(SidecarState::Active) {
        check_no_upgrade(&mut fleet)?;
        check_same_release(&mut fleet, &remaining)?;
    }
    let mut refused = Vec::new();
    for (id, shell) in fleet.0.iter_mut().filter(|(id, _)| states.get(id) == Some(&SidecarState::Active)) {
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
                "{id}: {COPIES} stays, because a server runs from it; delete it once all servers there have the same release, and have restarted"
            )));
        }
        Ok(is_packaged.then(|| id.to_owned()))
    });
    let packaged = packaged.into_iter().collect::<Result<Vec<_>, Error>>()?;
    inventory.forget(&cluster.name)?;
    Ok(packaged.into_iter().flatten().collect())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SidecarState {
    Active,
    Stopped,
    /// Its deployment hasn't completed, so it has never intercepted a link.
    WithoutRules,
}

impl SidecarState {
    fn of(shell: &mut Shell) -> Result<Self, Error> {
        if rules::are_withheld(shell)? {
            return Ok(Self::WithoutRules);
        }
        let is_running =
            shell.run(&format!("systemctl --quiet is-active {}", shell.instance.name()))?.code == 0;
        Ok(if is_running { Self::Active } else { Self::Stopped })
    }
}

/// Fails if the sidecars were stopped in the middle of an upgrade.
fn check_no_upgrade(fleet: &mut Fleet) -> Result<(), Error> {
    for (id, shell) in &mut fleet.0 {
        let file = format!("{}/{OPEN_UPGRADE_FILE}", shell.instance.state_dir());
        if shell.run(&format!("test -e {file}"))?.code == 0 {
            let cause = format!(
                "the sidecars were stopped during an upgrade: start them, and finalize it or roll it back. To give up the rollback \
                 instead, delete {file} on {id}, and the corresponding file on every other node"
            );
            return Err(Error::Aborted { cause, state: "nothing was removed" });
        }
    }
    Ok(())
}

/// Describes why the links between the servers may still need Segue. An unknown release may be a different one.
fn need_for_translation(releases: &BTreeMap<&str, Option<Release>>) -> Option<String> {
    let distinct = BTreeSet::from_iter(releases.values());
    if releases.len() <= 1 || distinct.len() == 1 && !distinct.contains(&None) {
        return None;
    }
    let describe = |(id, release): (&&str, &Option<Release>)| match release {
        Some(release) => format!("{id} runs {release}"),
        None => format!("{id} can't be queried for its release"),
    };
    let listed = releases.iter().map(describe).collect::<Vec<_>>().join(", ");
    Some(if distinct.contains(&None) {
        format!(
            "{listed}, so their links may need Segue, and nothing was removed: start the servers and the sidecars"
        )
    } else {
        format!(
            "{listed}, so their links need Segue, and nothing was removed: start the sidecars, and run segue upgrade start --to RELEASE"
        )
    })
}

/// Fails unless the servers that still have a sidecar are known to run the same release.
fn check_same_release(fleet: &mut Fleet, cluster: &Cluster) -> Result<(), Error> {
    let mut releases = BTreeMap::new();
    for (id, shell) in &mut fleet.0 {
        let Some(host) = cluster.hosts.iter().find(|host| host.id == *id && !host.is_witness()) else {
            continue;
        };
        if shell.run(&format!("test -e {}", shell.instance.config()))?.code == 0 {
            releases.insert(&*host.id, running_release(shell, host).map(|release| release.short()));
        }
    }
    let Some(need) = need_for_translation(&releases) else { return Ok(()) };
    let mut instances = BTreeMap::<_, Vec<_>>::new();
    for host in &cluster.hosts {
        instances.entry(&host.ssh.host).or_default().push(host.instance);
    }
    let commands: String =
        instances.iter().map(|(host, own)| format!("\n  {host}: {}", manual_removal(own))).collect();
    Err(Error::failed(format_args!(
        "{need}. To remove Segue anyway, run these commands as root, and then repeat segue remove:{commands}"
    )))
}

fn running_release(shell: &mut Shell, host: &Host) -> Option<Release> {
    let search = Search { port: host.port, logins: vec![None], may_guess: true, ..Search::default() };
    let inspection: Inspection = ask(shell, PROGRAM, &Request::Inspect(search)).ok()?;
    let Found::Server(server) = inspection.found else { return None };
    let version = server.description.version;
    format!("{}-{}", version.store, version.version).parse().ok()
}

/// Runs `segue leave` on a host, and returns its error message if it fails.
fn leave(
    shell: &mut Shell,
    skipped: &[&Host],
    remaining: &Cluster,
    accepts_full_sync: bool,
) -> Result<Option<String>, Error> {
    let instance = shell.instance;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_that_cannot_be_queried_does_not_count_as_the_same() {
        let is_needed = |releases: &[&str]| {
            let nodes = ["db1", "db2"].into_iter().zip(releases.iter().map(|release| release.parse().ok()));
            need_for_translation(&nodes.collect()).is_some()
        };
        assert!(!is_needed(&["redis-7.0", "redis-7.0"]) && !is_needed(&["?"]));
        assert!(
            is_needed(&["redis-7.0", "redis-8.0"])
                && is_needed(&["redis-7.0", "?"])
                && is_needed(&["?", "?"])
        );
    }
}
