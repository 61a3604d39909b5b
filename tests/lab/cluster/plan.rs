//! The settings of a test cluster, and the sidecar configs generated from them.

use std::{net::SocketAddr, sync::Arc};

use anyhow::Result;

use super::{CLIENT_PORT, STORE_USER, Site, script};
use crate::{
    netns::Host,
    sidecar::{self, Config},
    test_ca::TestCa,
    workspace,
};

/// The shell command used for every hook. It sources the file named after the hook in the sidecar's directory, if there is one, and
/// then runs the script.
const HOOK_COMMAND: &str = r#"[ ! -e "./$0" ] || . "./$0"; exec "$@""#;
/// The arguments of a `client-reconfig-script`, as documented in `docs/master.md`.
const RECONFIG_ARGUMENTS: &str =
    "mymaster leader start {old_master_host} {old_master_port} {new_master_host} {new_master_port}";

/// How the servers' connections are routed to the sidecars.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Routing {
    /// Each server connects directly to the other nodes' sidecars. On separate hosts, clients can also connect to any sidecar.
    #[default]
    Inbound,
    /// The kernel redirects the connections to the sidecars, as configured in `[intercept]`.
    Redirect,
    /// Like [`Self::Redirect`], but the servers see each other's real addresses.
    Tproxy,
}

/// The `master_moved` hook.
#[derive(Clone, Default)]
pub enum MasterMoved {
    /// On separate hosts, a hook records the move in the node's directory. On loopback, there is none.
    #[default]
    Recorded,
    Command(Vec<String>),
    None,
}

/// The cluster settings that vary between tests.
#[derive(Clone, Default)]
pub struct Plan {
    /// Short name of the old release, such as `redis-6.0`.
    pub from: &'static str,
    pub to: &'static str,
    /// Number of servers.
    pub nodes: u8,
    pub witness: bool,
    /// Whether each node runs in its own network namespace, with TLS on the mesh.
    pub on_hosts: bool,
    pub routing: Routing,
    /// Whether the servers form a Redis Cluster, with one replica per master.
    pub cluster: bool,
    /// Whether the nodes also announce links for the cluster bus. On loopback, this is needed to mix releases before 7.0 with newer
    /// ones.
    pub bus_links: bool,
    /// Extra command-line options for the servers.
    pub options: &'static str,
    /// Whether the servers have no `save` line, so that each release uses its default.
    pub without_save: bool,
    /// Extra lines for the `[upgrade]` table.
    pub upgrade: &'static str,
    /// Extra config text: additional hooks, followed by additional tables.
    pub tables: &'static str,
    /// Lines for the `[mesh]` table that configure etcd. If empty, the sidecars use the built-in Raft.
    pub etcd: &'static str,
    /// Paths of the `segue` binaries for the first three nodes.
    pub programs: [&'static str; 3],
    /// Overrides one hook on one node, as `(node, hook, command)`.
    pub hook: Option<(&'static str, &'static str, &'static str)>,
    pub master_moved: MasterMoved,
    /// A node that lacks the binary of the new release.
    pub without_program: Option<&'static str>,
    /// A `(node, peer)` pair. In that node's config, the peer's `dial` address points to a closed port.
    pub dead_dial: Option<(&'static str, &'static str)>,
    /// Whether the sidecars authenticate as the ACL user that the manual describes.
    pub documented_user: bool,
    /// Whether each node's directories are on small dedicated disks.
    pub small_disks: bool,
    /// Whether each sidecar has its own adjustable clock.
    pub own_clocks: bool,
}

/// A node whose sidecar has not started yet.
pub struct Member {
    pub id: String,
    pub host: Host,
    pub site: Option<Arc<Site>>,
    /// Address at which the other sidecars query the server.
    pub queried: SocketAddr,
    pub mesh: SocketAddr,
    pub binary: &'static str,
}

impl Plan {
    /// Returns the settings for a master and two replicas on loopback.
    pub fn new(from: &'static str, to: &'static str) -> Self {
        Self { from, to, nodes: 3, programs: [sidecar::binary(); 3], ..Self::default() }
    }

    /// Like [`Self::new`], but each node runs in its own network namespace.
    pub fn on_hosts(from: &'static str, to: &'static str) -> Self {
        Self { on_hosts: true, ..Self::new(from, to) }
    }

    /// Returns the settings for a Redis Cluster on hosts, whose three shards of two nodes are upgraded in parallel.
    pub fn with_shards(from: &'static str, to: &'static str) -> Self {
        Self {
            nodes: 6,
            routing: Routing::Redirect,
            upgrade: "batch = 3\nstart_as_secondary = true",
            cluster: true,
            ..Self::on_hosts(from, to)
        }
    }

    pub fn masters(&self) -> usize {
        if self.cluster { usize::from(self.nodes) / 2 } else { 1 }
    }

    pub(super) fn config(&self, own: &Member, members: &[Member], authority: &TestCa) -> Result<Config> {
        let password =
            own.site.as_ref().filter(|_| self.documented_user).map(|site| site.folder().join("password"));
        let login = password
            .map(|file| format!("username = \"segue\"\npassword_file = {file:?}"))
            .unwrap_or_default();
        let mut config = match &own.site {
            Some(site) => {
                self.links(Config::node(&own.id, Host::LOOPBACK.address(site.port)).lines(&login), site)
            }
            None => Config("[node]\nwitness = true\n".to_owned()).set("id", &own.id),
        };
        config = config.lines("[mesh]");
        config = if self.etcd.is_empty() { config.set("listen", own.mesh) } else { config.lines(self.etcd) };
        if self.on_hosts {
            config = config.lines(authority.issue(&own.id)?.sidecar_table().replace("[tls]\n", ""));
        }
        // Nodes of a Redis Cluster announce their links themselves, but `dial` identifies the other end of a bus link.
        let has_dials = self.routing == Routing::Inbound && (!self.cluster || self.bus_links);
        for peer in members.iter().filter(|peer| peer.id != own.id) {
            config = match &peer.site {
                Some(_) => config.peer(&peer.id, peer.queried).lines(&login),
                None => config.lines("[[peer]]\nwitness = true").set("id", &peer.id),
            };
            if let Some(site) = peer.site.as_ref().filter(|_| has_dials) {
                let is_dead = self.dead_dial == Some((&own.id, &peer.id));
                config = config.set("dial", site.host.address(if is_dead { 1 } else { site.link }));
            }
            if self.etcd.is_empty() {
                config = config.set("mesh", peer.mesh);
            }
        }
        let Some(site) = &own.site else { return Ok(config) };
        config = config.lines("[upgrade]\ndisk_free_bytes_min = 1000000").lines(self.upgrade);
        if let Some(disks) = &site.disks {
            config = config.set("data_dir", site.folder().display());
            config = config.lines("[state]").set("dir", disks.state.folder.display());
        }
        Ok(self.hooks(config, own, site).lines(self.tables))
    }

    fn links(&self, config: Config, site: &Site) -> Config {
        let link = |config: Config, port, to| {
            config.lines("[[link]]").set("listen", site.host.address(port)).set("to", to)
        };
        let mode = match self.routing {
            Routing::Inbound if self.bus_links => {
                return link(link(config, site.link, "store"), site.bus, "store").lines("bus = true");
            }
            Routing::Inbound if self.on_hosts => {
                return link(link(config, site.link, "store"), CLIENT_PORT, "master");
            }
            Routing::Inbound => return config.link(site.link, "store"),
            Routing::Redirect => "redirect",
            Routing::Tproxy => "tproxy",
        };
        let config = config.lines("[intercept]").set("mode", mode).set("on_failure", "open");
        config.set("store_user", STORE_USER).lines(format!("bus = {}", self.cluster))
    }

    fn hooks(&self, config: Config, own: &Member, site: &Site) -> Config {
        let folder = site.folder().display().to_string();
        let store_sh = |what: &str, arguments: &str| {
            let script = script().display().to_string();
            let words = ["sh", "-c", HOOK_COMMAND, what, &script, what, &folder];
            format!("{:?}", words.into_iter().chain(arguments.split_whitespace()).collect::<Vec<_>>())
        };
        let master = if self.cluster { "" } else { "{master_host} {master_port}" };
        let mut config = config.lines("[upgrade.hooks]");
        for what in ["stop", "install", "start", "set_aside"] {
            let command = match self.hook {
                Some((node, hook, command)) if (node, hook) == (&own.id, what) => command.to_owned(),
                _ if what != "set_aside" => store_sh(what, &format!("{{release}} {{store_port}} {master}")),
                _ if self.on_hosts => store_sh(what, "{release} {store_port} {data}"),
                // The shipped hook converts the data, so the server starts with it.
                _ => format!(
                    r#"["env", "SEGUE={}", {:?}, "{{data}}", "{{release}}", {folder:?}]"#,
                    sidecar::binary(),
                    workspace().join("config/hooks/set-aside.sh")
                ),
            };
            config = config.lines(format!("{what} = {command}"));
        }
        let recorded = self
            .on_hosts
            .then(|| store_sh("master_moved", &format!("- {{store_port}} {RECONFIG_ARGUMENTS}")));
        let moved = match &self.master_moved {
            MasterMoved::Recorded => recorded,
            MasterMoved::Command(words) => Some(format!("{words:?}")),
            MasterMoved::None => None,
        };
        config.lines(moved.map(|command| format!("master_moved = {command}")).unwrap_or_default())
    }
}
