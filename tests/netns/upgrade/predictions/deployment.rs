//! Sets up the servers, Sentinels and sidecars of a case, each node on its own host.

use std::{fs, path::Path};

use anyhow::{Context, Result};
use segue_lab::{
    child::wait_for,
    cluster::{BUS_OFFSET, form_shards, start_sentinels},
    inited::{Node, Site},
    sentinel::Sentinel,
    tail, workspace,
};

use super::{
    case::{Case, Include, Layout, Means},
    clients::STOCK_KEYS,
    settings::{Place, Setting, Settings},
};
use crate::lab::SYNC_TIME_MAX;

pub const SEGUE: &str = env!("CARGO_BIN_EXE_segue");
/// A build that no server runs, so that Segue doesn't upgrade the Sentinels.
const SENTINEL_RELEASE: &str = "redis-8.0.2";
/// Long enough for a restart of all servers not to cause a failover.
const DOWN_AFTER_MS: u32 = 60_000;
/// The settings that `INFO` shows, with their fields.
const IN_INFO: [(&str, &str); 4] = [
    ("appendonly", "aof_enabled"),
    ("hz", "configured_hz"),
    ("maxmemory", "maxmemory"),
    ("maxmemory-policy", "maxmemory_policy"),
];

pub struct Deployment<'a> {
    pub case: &'a Case,
    pub sentinels: Vec<Sentinel>,
    pub site: Site,
    /// Each server's settings as its files had them, before any was set at run time.
    pub settings_in_files: Vec<Settings>,
}

impl<'a> Deployment<'a> {
    /// Starts the servers and their Sentinels.
    pub fn start(case: &'a Case) -> Result<Self> {
        let releases = if case.old == case.new { &[case.old][..] } else { &[case.old, case.new] };
        let site = Site::on_hosts(Path::new(SEGUE), releases, case.layout.servers())?;
        (0..site.nodes.len()).try_for_each(|node| write_config(case, &site, node))?;
        site.start(case.old, &[])?;
        let mut deployment = Self { case, sentinels: Vec::new(), site, settings_in_files: Vec::new() };
        match case.layout {
            Layout::Single | Layout::Replicas => {}
            Layout::Sentinel => deployment.add_sentinels()?,
            Layout::Cluster => deployment.form_cluster()?,
        }
        deployment.settings_in_files = deployment.settings()?;
        for (at, node) in deployment.site.nodes.iter().enumerate() {
            for Setting { name, value, .. } in settings_in(case, Place::RunTime, at) {
                deployment.set(node, name, value)?;
            }
        }
        Ok(deployment)
    }

    fn add_sentinels(&mut self) -> Result<()> {
        let hosts: Vec<_> = self.site.nodes.iter().map(|node| &node.host).collect();
        let master = self.site.nodes[0].address();
        self.sentinels = start_sentinels(SENTINEL_RELEASE, &hosts, master, hosts.len() - 1)?;
        let mut sentinels = hosts.iter().zip(&self.sentinels);
        sentinels.try_for_each(|(host, sentinel)| host.enter(|| sentinel.set_down_after(DOWN_AFTER_MS)))
    }

    fn form_cluster(&self) -> Result<()> {
        let member = |node: &Node| Ok((node.connect()?, node.address(), node.port + BUS_OFFSET));
        let members = self.site.nodes.iter().map(member).collect::<Result<_>>()?;
        form_shards(members, self.case.layout.shards())?;
        self.site.await_links()
    }

    pub fn add_sidecars(&mut self) -> Result<()> {
        let hooks = self.hooks();
        let options: Vec<_> = hooks.iter().flat_map(|hook| ["--hook", hook]).collect();
        // Segue can't know how long a hook takes to convert the only copy.
        let needs_deadline = self.case.means == Means::SampleHooks && self.case.layout == Layout::Single;
        let deadline = if needs_deadline { "restart_master_within = \"60s\"" } else { "" };
        let standbys = (0..self.site.nodes.len()).filter(|node| self.case.is_standby(*node));
        let standbys: Vec<_> = standbys.map(|node| format!("n{}", node + 1)).collect();
        // The check takes no options, so only the config can tell it about them.
        let standby = if standbys.is_empty() { String::new() } else { format!("standby = {standbys:?}\n") };
        self.site.init(&options, &format!("batch = {}\n{standby}{deadline}", self.case.batch))
    }

    fn hooks(&self) -> Vec<String> {
        let dir = format!("{}/{{store_host}}", self.site.root().display());
        let (config, program) = (format!("{dir}/server.conf"), self.site.program());
        let [process, set_aside, select_files] = ["store-process.sh", "set-aside.sh", "start-store.sh"]
            .map(|name| workspace().join("config/hooks").join(name).display().to_string());
        let start = format!("{process} start {{release}} {program} {config} {dir} {{store_port}}");
        match self.case.means {
            Means::BuiltIn | Means::HandOver => Vec::new(),
            Means::KillingHook => {
                vec![format!(r#"stop=["sh","-c","pid=$(cat $0/pid) || exit 0; kill -9 $pid; true",{dir:?}]"#)]
            }
            Means::SampleHooks => vec![
                format!("stop={process} stop {{store_port}}"),
                format!("set_aside={set_aside} {{data}} {{release}} {dir}"),
                format!("install={process} install {{release}} {program}"),
                format!("check_start={process} check {{release}} {program} {config}"),
                format!(
                    "start={select_files} {{release}} {{from}} {{master_host}} {{master_port}} {config} {start}"
                ),
            ],
        }
    }

    pub fn set(&self, node: &Node, name: &str, value: &str) -> Result<()> {
        let config = self.case.config_command().context("CONFIG is disabled")?;
        let set = redis::cmd(config).arg(&["SET", name, value]).exec(&mut node.connect()?);
        set.with_context(|| format!("CONFIG SET {name} {value:?} on {}", node.address()))
    }

    /// Returns the settings of each server. Without `CONFIG`, those are only the few in `INFO`.
    pub fn settings(&self) -> Result<Vec<Settings>> {
        let read = |node: &Node| match self.case.config_command() {
            Some(config) => node.ask(&format!("{config} GET *")).map(without_nulls),
            None => settings_in_info(node),
        };
        self.site.nodes.iter().map(read).collect()
    }

    /// Makes each server write a snapshot, and fails if one can't.
    pub fn save(&self) -> Result<()> {
        self.site.nodes.iter().try_for_each(|node| self.save_one(node))
    }

    pub fn save_one(&self, node: &Node) -> Result<()> {
        await_idle(node)?;
        node.ask::<()>(if self.case.disabled.contains(&"SAVE") { "BGSAVE" } else { "SAVE" })
            .with_context(|| format!("{} can't save", node.address()))?;
        await_idle(node)?;
        let info = node.info()?;
        for field in ["rdb_last_bgsave_status", "aof_last_bgrewrite_status", "aof_last_write_status"] {
            anyhow::ensure!(info.get(field) == Some("ok"), "{} reports an error in {field}", node.address());
        }
        Ok(())
    }

    /// Stops all servers, and starts them from their files. The masters are down for the shortest time.
    pub fn restart(&self) -> Result<()> {
        let masters = self.site.masters();
        let mut order: Vec<_> = (0..self.site.nodes.len()).collect();
        order.sort_by_key(|at| masters.contains(at));
        order.iter().try_for_each(|at| self.site.nodes[*at].stop())?;
        order.iter().rev().try_for_each(|at| self.site.nodes[*at].start(self.case.old, &[]))
    }

    /// Returns each node's config files and the ends of its logs, for an error message.
    pub fn describe(&self) -> String {
        let describe = |node: &Node| {
            let [main, included] = [node.file(), node.dir.join(INCLUDED)]
                .map(|file| fs::read_to_string(file).unwrap_or_default());
            let (log, sidecar_log) = (tail(&node.log()), tail(&node.sidecar_log()));
            format!(
                "=== {}\n{main}--- included\n{included}--- server\n{log}\n--- sidecar\n{sidecar_log}\n",
                node.address()
            )
        };
        self.site.nodes.iter().map(describe).collect()
    }
}

const INCLUDED: &str = "included.conf";

fn write_config(case: &Case, site: &Site, at: usize) -> Result<()> {
    let node = &site.nodes[at];
    let lines = |place| settings_in(case, place, at).map(Setting::line).collect::<String>();
    let policy = format!("{}{}", case.persistence, case.renames());
    let role = match case.layout {
        Layout::Replicas | Layout::Sentinel if at > 0 => site.nodes[0].replicaof(),
        _ => String::new(),
    };
    let (in_main, in_include) = match case.include {
        Include::Settings => (policy + &role, String::new()),
        Include::Policy => (role, policy),
        Include::PolicyAndRole => (String::new(), policy + &role),
    };
    let included = node.dir.join(INCLUDED);
    fs::write(&included, in_include + &lines(Place::Include))?;

    let delay_us = case.load_time_ms * 1000 / STOCK_KEYS;
    node.configure(&format!("repl-diskless-sync-delay 0\nkey-load-delay {delay_us}\n"))?;
    if case.layout == Layout::Cluster {
        node.configure("cluster-enabled yes\n")?;
    }
    node.configure(&format!("{in_main}include {}\n{}", included.display(), lines(Place::MainFile)))
}

fn settings_in(case: &Case, place: Place, node: usize) -> impl Iterator<Item = &Setting> {
    case.settings
        .iter()
        .filter(move |setting| setting.place == place && setting.applies_to(node, case.layout))
}

/// Releases before 7.0 report a null for a text that isn't set.
fn without_nulls(settings: Vec<(String, Option<String>)>) -> Settings {
    settings.into_iter().map(|(name, value)| (name, value.unwrap_or_default())).collect()
}

fn settings_in_info(node: &Node) -> Result<Settings> {
    let info = node.info()?;
    let setting = |(name, field): (&str, &str)| {
        let value = match (name, info.get(field)?) {
            ("appendonly", "1") => "yes",
            ("appendonly", _) => "no",
            (_, value) => value,
        };
        Some((name.to_owned(), value.to_owned()))
    };
    Ok(IN_INFO.into_iter().filter_map(setting).collect())
}

/// Waits until the server writes neither a snapshot nor a new append-only file.
fn await_idle(node: &Node) -> Result<()> {
    let is_idle = || {
        let info = node.info()?;
        Ok((!info.rewrites_aof()? && info.number("rdb_bgsave_in_progress")? == 0).then_some(()))
    };
    wait_for(SYNC_TIME_MAX, is_idle)?.with_context(|| format!("{} doesn't finish saving", node.address()))
}
