//! Compares the servers with what the operator was promised.

use std::{collections::BTreeSet, fs, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use segue_lab::{child::wait_for, inited::Node, stores::Store};

use super::{
    case::{Layout, Means, Path},
    clients::{History, await_writable},
    deployment::Deployment,
    settings::{Settings, canonical},
};

/// Timeout for the replicas to reconnect, and for the sidecars to undo their temporary settings.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(40);
/// The settings that follow the master role, because clients rely on them.
const OF_MASTER: [&str; 5] = [
    "client-query-buffer-limit",
    "lua-time-limit",
    "notify-keyspace-events",
    "proto-max-bulk-len",
    "timeout",
];
/// Settings that mean the same on another release although they read differently, or that no longer have any effect there.
const OF_RELEASE: [&str; 3] = ["ignore-warnings", "io-threads-do-reads", "syslog-ident"];
/// A cluster has one database whatever this is, and newer releases report that.
const UNUSED_IN_CLUSTER: &str = "databases";

/// Everything that a refusal must leave as it was.
#[derive(Debug, PartialEq, Eq)]
pub struct Untouched {
    run_ids: Vec<String>,
    masters: Vec<usize>,
    files: Vec<String>,
}

impl Untouched {
    pub fn observe(deployment: &Deployment<'_>) -> Result<Self> {
        let nodes = &deployment.site.nodes;
        let run_id = |node: &Node| Ok(node.info()?.get("run_id").context("no run ID")?.to_owned());
        Ok(Self {
            run_ids: nodes.iter().map(run_id).collect::<Result<_>>()?,
            masters: deployment.site.masters(),
            files: nodes.iter().map(|node| fs::read_to_string(node.file())).collect::<Result<_, _>>()?,
        })
    }
}

pub struct Judge<'a> {
    deployment: &'a Deployment<'a>,
    /// The settings that the operator has given each server.
    wanted: Vec<Settings>,
    /// The settings whose difference between the nodes the operator has accepted, or has been warned of.
    excused: Vec<String>,
    /// The entries of `ignore_settings`.
    ignored: Vec<String>,
}

impl<'a> Judge<'a> {
    pub fn new(deployment: &'a Deployment<'a>) -> Result<Self> {
        Ok(Self { deployment, wanted: deployment.settings()?, excused: Vec::new(), ignored: Vec::new() })
    }

    /// Records that the operator has changed a setting on all servers.
    pub fn record_change(&mut self, name: &str) -> Result<()> {
        for (wanted, now) in self.wanted.iter_mut().zip(self.deployment.settings()?) {
            wanted.extend(now.into_iter().filter(|(own, _)| canonical(own) == canonical(name)));
        }
        Ok(())
    }

    pub fn ignore(&mut self, name: &str) {
        self.excuse(name);
        self.ignored.push(canonical(name));
    }

    fn excuse(&mut self, name: &str) {
        self.excused.push(canonical(name));
    }

    /// A replica that replaces a failed master keeps its own settings, as in any failover.
    pub fn excuse_failover(&mut self) {
        OF_MASTER.into_iter().for_each(|name| self.excuse(name));
    }

    /// A hand-over copies no setting, but must warn of each that clients would miss.
    pub fn excuse_warnings(&mut self, output: &str) {
        OF_MASTER.into_iter().filter(|name| output.contains(name)).for_each(|name| self.excuse(name));
    }

    /// Checks the releases, the roles and the settings after a command.
    pub fn assert_serves(&self, release: &str) -> Result<()> {
        let Deployment { case, site, .. } = self.deployment;
        for (node, found) in site.releases()?.into_iter().enumerate() {
            let expected = Store::want(if case.is_standby(node) { case.old } else { release })?.name();
            ensure!(found == expected, "node {node} runs {found} instead of {expected}");
        }
        let masters = self.await_roles()?;
        if self.deployment.case.path == Path::FixedAddress {
            ensure!(masters == [0], "the role has not returned to the fixed address");
        }
        self.assert_settings()
    }

    /// Checks that the servers have every write, can save, and restart with those writes and their current roles and settings.
    pub fn assert_durable(&self, history: &History) -> Result<()> {
        let Deployment { site, .. } = self.deployment;
        let masters = self.await_roles()?;
        history.assert_kept(site, &masters)?;
        self.deployment.save()?;
        let before = self.deployment.settings()?;
        self.keep_append_only_files_off(&before)?;

        self.deployment.restart().context("in the restart")?;
        let after_restart = || {
            let now = self.await_roles()?;
            ensure!(now == masters, "the masters are {now:?} instead of {masters:?}");
            history.assert_kept(site, &masters)?;
            self.assert_settings_survived(&before)
        };
        after_restart().context("after the restart")
    }

    /// Waits until each shard has one master that accepts writes, which its replicas follow and the Sentinels report. Returns
    /// the masters by shard.
    fn await_roles(&self) -> Result<Vec<usize>> {
        let masters = eventually(|| self.roles())?;
        for (shard, master) in masters.iter().enumerate() {
            await_writable(&self.deployment.site.nodes[*master], shard)?;
        }
        Ok(masters)
    }

    fn roles(&self) -> Result<Vec<usize>> {
        let Deployment { case, site, sentinels, .. } = self.deployment;
        let shards = case.layout.shards();
        let mut masters = site.masters();
        masters.sort_by_key(|node| node % shards);
        ensure!(masters.iter().map(|node| node % shards).eq(0..shards), "the masters are {masters:?}");
        for (at, replica) in site.nodes.iter().enumerate().filter(|(at, _)| !masters.contains(at)) {
            let (info, master) = (replica.info()?, site.nodes[masters[at % shards]].host.ipv4());
            let follows = info.get("master_host") == Some(&master) && info.is_link_up();
            ensure!(follows, "{} doesn't replicate from {master}", replica.address());
        }
        for (node, sentinel) in site.nodes.iter().zip(sentinels) {
            let reported = node.host.enter(|| sentinel.master())?;
            ensure!(
                reported == site.nodes[masters[0]].address(),
                "a Sentinel reports {reported} as the master"
            );
        }
        Ok(masters)
    }

    pub fn assert_settings(&self) -> Result<()> {
        let Deployment { case, site, .. } = self.deployment;
        let has_new_release = site.releases()?[0] != Store::want(case.old)?.name();
        let is_of_release = |name: &str| {
            OF_RELEASE.contains(&name) || name == UNUSED_IN_CLUSTER && case.layout == Layout::Cluster
        };
        let is_compared = |name: &str| !(is_role(name) || has_new_release && is_of_release(name));
        eventually(|| {
            let (masters, mut wrong) = (site.masters(), Vec::new());
            for (node, settings) in self.deployment.settings()?.iter().enumerate() {
                for (name, value) in settings.iter().filter(|(name, _)| is_compared(name)) {
                    let allowed = self.allowed_values(node, masters.contains(&node), name);
                    if !allowed.is_empty() && !allowed.iter().any(|allowed| is_same(name, allowed, value)) {
                        wrong.push(format!("node {node} has {name} {value:?} instead of {allowed:?}"));
                    }
                }
            }
            ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
            Ok(())
        })
    }

    /// Returns the values that a node may have for a setting, or none if the old release lacks it.
    fn allowed_values(&self, node: usize, is_master: bool, name: &str) -> Vec<&String> {
        let shards = self.deployment.case.layout.shards();
        let (own, of_first_master) = (self.wanted[node].get(name), self.wanted[node % shards].get(name));
        let follows_role = OF_MASTER.contains(&canonical(name).as_str());
        let values = match (follows_role, is_master && !self.excused.contains(&canonical(name))) {
            (true, true) => [of_first_master, None],
            // It may have been the master in between.
            (true, false) => [own, of_first_master],
            (false, _) => [own, None],
        };
        // The operator has accepted that a restart changes it.
        let is_ignored = self.ignored.contains(&canonical(name));
        let in_file = self.deployment.settings_in_files[node].get(name).filter(|_| is_ignored);
        values.into_iter().chain([in_file]).flatten().collect()
    }

    /// Returns whether a restart may undo a setting that the operator has set only at run time, as it would without Segue. Only
    /// the built-in steps promise to write such a setting to the files of a server that they restart, unless they are told to ignore it.
    fn may_revert(&self, node: usize, name: &str) -> bool {
        let Deployment { case, settings_in_files, .. } = self.deployment;
        let is_unsaved = |node: usize| self.wanted[node].get(name) != settings_in_files[node].get(name);
        let is_copied =
            OF_MASTER.contains(&canonical(name).as_str()) && is_unsaved(node % case.layout.shards());
        let is_left_alone = matches!(case.means, Means::SampleHooks | Means::HandOver)
            || case.is_standby(node)
            || self.ignored.contains(&canonical(name));
        is_left_alone && (is_unsaved(node) || is_copied)
    }

    /// A server that has turned its append-only file off only at run time would restart from that outdated file, which is the
    /// operator's mistake.
    fn keep_append_only_files_off(&self, settings: &[Settings]) -> Result<()> {
        for (at, node) in self.deployment.site.nodes.iter().enumerate() {
            if self.may_revert(at, "appendonly") && settings[at]["appendonly"] == "no" {
                node.configure("appendonly no\n")?;
            }
        }
        Ok(())
    }

    fn assert_settings_survived(&self, before: &[Settings]) -> Result<()> {
        let (masters, mut wrong) = (self.deployment.site.masters(), Vec::new());
        for (node, now) in self.deployment.settings()?.iter().enumerate() {
            for (name, value) in now.iter().filter(|(name, _)| !is_role(name)) {
                let earlier = &before[node][name];
                // A replica no longer needs what it was given as master.
                let is_own_again = !masters.contains(&node) && is_same(name, &self.wanted[node][name], value);
                // A hand-over warns that the servers' own rewrite can do this to a config with an include.
                let is_rewritten = name == "save" && self.deployment.case.means == Means::HandOver;
                let may_differ = is_own_again || is_rewritten || self.may_revert(node, name);
                if !is_same(name, earlier, value) && !may_differ {
                    wrong.push(format!("node {node} has {name} {value:?} instead of {earlier:?}"));
                }
            }
        }
        ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
        Ok(())
    }
}

fn is_role(name: &str) -> bool {
    canonical(name) == "replicaof"
}

/// Compares two values of a setting, which different releases may have formatted.
fn is_same(name: &str, one: &str, other: &str) -> bool {
    match name {
        "notify-keyspace-events" => BTreeSet::from_iter(one.chars()) == BTreeSet::from_iter(other.chars()),
        "save" => save_points(one) == save_points(other),
        _ => one.replace("slave", "replica") == other.replace("slave", "replica"),
    }
}

/// A repeated save point has no effect. `CONFIG REWRITE` repeats those of an included file.
fn save_points(value: &str) -> BTreeSet<String> {
    let numbers: Vec<_> = value.split(' ').collect();
    numbers.chunks(2).map(|point| point.join(" ")).collect()
}

/// Waits until `check` succeeds, or returns its last error.
fn eventually<T>(check: impl Fn() -> Result<T>) -> Result<T> {
    let mut last_error = String::new();
    let passed = wait_for(SETTLE_TIME_MAX, || {
        Ok(check().inspect_err(|error| last_error = format!("{error:#}")).ok())
    })?;
    let Some(value) = passed else { bail!(last_error) };
    Ok(value)
}
