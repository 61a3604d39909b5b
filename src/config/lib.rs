//! The config file. It is fully parsed and validated at startup, so the rest of Segue can rely on it.
//!
//! | module | content |
//! |---|---|
//! | this one | [`Config`] and its parts |
//! | `additions` | keys added after `Config` became public API |
//! | `document` | TOML tables that track each value's line and key |
//! | `raw` | the parsed but unvalidated file: known keys with typed values |
//! | `value` | values shared by several tables |
//! | `check` | validation across tables |
//! | [`admin`], [`intercept`], [`mesh`], [`etcd`], `tls`, [`upgrade`] | one table each |
//! | [`strategy`], [`hook`], [`exec`] | parts of `[upgrade]`: order and limits, the operator's hooks, and commands that drive other servers |
//! | [`problem`] | errors and warnings, with line numbers |
//! | [`address`], [`secret`], [`time`] | types for individual values |
//!
//! This crate does not read the environment. Relative paths are resolved against the config file's directory.
//!
//! Internal crate. It may depend on `api` and `base`, and accesses protocols only through `segue-core`.

mod additions;
mod check;
mod document;
mod legacy;
mod raw;
mod tls;
mod value;

pub mod address;
pub mod admin;
pub mod etcd;
pub mod exec;
pub mod hook;
pub mod host;
pub mod intercept;
pub mod mesh;
pub mod problem;
pub mod secret;
pub mod time;
pub mod upgrade;

use std::{
    collections::BTreeMap,
    fs::File,
    io::Read,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use segue_base::tls::{AuthClients, Keys};
use segue_core::{LossPolicy, Mode, PeerName, Protocol, Release, SecondConnection};

pub use additions::{Additions, SaveRoles, Settings};
pub use address::StoreAddress;
pub use admin::{Admin, AdminClient};
pub use etcd::{Endpoint, Etcd};
use hook::Placeholder;
pub use intercept::{Cidr, Direction, FailMode, Intercept, InterceptMode, StoreProcess};
pub use mesh::{Mesh, MeshMember};
pub use problem::{ConfigError, Problem};
pub use secret::Secret;
pub use segue_api::strategy;
pub use upgrade::Upgrade;

#[doc(hidden)]
pub use crate::legacy::root::*;

/// Maximum size of a config file, checked before parsing.
pub const FILE_BYTES_MAX: u64 = 1 << 20;

/// Default address of the admin API.
pub const ADMIN_DEFAULT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9901);
/// Default address of the metrics endpoint.
pub const METRICS_DEFAULT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9464);
/// Default state directory, next to the config file.
pub const STATE_FOLDER_DEFAULT: &str = "segue-state";

/// Protocol assigned to a witness. The choice has no effect, because a witness has no links.
const WITNESS_PROTOCOL: &str = "passthrough";

/// A sidecar's validated configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    pub node: Node,
    pub peers: Vec<Peer>,
    /// Explicitly configured links. May be empty only with an [`Intercept`], on a witness, or for a single server that is
    /// upgraded in place.
    pub links: Vec<Link>,
    /// Listen addresses of the links with `to = "master"` that keep their client connections open across a switchover.
    pub carrying_links: Vec<SocketAddr>,
    pub intercept: Option<Intercept>,
    /// The built-in Raft mesh, if one is configured.
    pub mesh: Option<Mesh>,
    /// An existing etcd cluster, used for consensus instead of the built-in mesh.
    pub etcd: Option<Etcd>,
    /// Keys for TLS on the links.
    pub tls: Option<Keys>,
    pub translation: Translation,
    /// This node's settings for cluster upgrades.
    pub upgrade: Option<Upgrade>,
    pub admin: Admin,
    /// Listen address of the metrics endpoint.
    pub metrics: SocketAddr,
    pub state: StateDir,
    pub limits: Limits,
    pub log: Log,
    /// Warnings about settings that work but need attention soon.
    pub warnings: Vec<Problem>,
}

/// The node that this sidecar belongs to, and its server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: PeerName,
    /// Name of a known protocol.
    pub protocol: String,
    /// Address of the server; `None` on a witness.
    pub store: Option<StoreAddress>,
    /// The server's cluster bus port. Always set if a bus link is configured.
    pub bus_port: Option<u16>,
    pub release: ReleaseSetting,
    pub credentials: Option<Credentials>,
    /// True if the server's port uses TLS.
    pub tls: bool,
    /// This node's position in the order in which replicas are upgraded, lowest first. If unset, replicas are ordered by node ID.
    pub number: Option<u32>,
    /// Credentials for the Sentinels that monitor the server.
    pub sentinel_login: Option<Credentials>,
}

/// Another node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub id: PeerName,
    /// The address of the peer's server as known to the cluster.
    pub store: StoreAddress,
    /// The server's cluster bus port. Always set if a bus link is configured.
    pub bus_port: Option<u16>,
    pub release: ReleaseSetting,
    pub credentials: Option<Credentials>,
    /// True if the server's port uses TLS.
    pub tls: bool,
    /// Explicit address from which the local server replicates while this peer is master. See [`Config::dial`].
    pub dial: Option<StoreAddress>,
}

/// How a server's release is determined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReleaseSetting {
    /// Detected from the link's traffic or by querying the server.
    Auto,
    /// Specified by the operator, for servers that can't be queried.
    Fixed(Release),
}

/// The user name and password that the sidecar uses to authenticate with a server or etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    pub username: Option<String>,
    /// The file that the password was read from, for use in messages.
    pub password_file: PathBuf,
    pub password: Secret,
}

/// An explicitly configured link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub listen: SocketAddr,
    pub to: LinkTarget,
    /// The peer that connects to this link. Needed only if the connection's source address doesn't identify the peer, and valid
    /// only on a link to the local server.
    pub peer: Option<PeerName>,
    /// True if the dialer uses TLS.
    pub tls: bool,
    /// True if the link carries cluster bus traffic instead of connections to the server's main port.
    pub bus: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkTarget {
    /// Inbound: peers connect to this node's server.
    Store,
    /// Outbound: this node's server connects to a peer, which is in [`Config::peers`].
    Peer(PeerName),
    /// For clients: connections go to whichever node is currently master.
    Master,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Translation {
    pub mode: Mode,
    pub loss: LossPolicy,
    pub second_connection: SecondConnection,
}

/// The directory in which the sidecar keeps its persistent state.
///
/// Every release can read the files of earlier releases. Most files are replaced atomically, so a leftover `.tmp…` file can be
/// deleted.
///
/// | file | content | if it is lost |
/// |---|---|---|
/// | `*.stream` | the latest 1,024 offset maps, in checksummed frames | full sync |
/// | `spoken.json` | the upgrade's pin | restored from the mesh |
/// | `mesh/mesh.redb` | Raft log, vote and snapshot | restored by the other members |
/// | `upgrade-before.json` | the server's version, settings and users | they aren't compared |
/// | `upgrade-health.json` | the old servers' totals by command, and what was observed since | commands aren't compared |
/// | `upgrade-load.json` | the keys of a master that restarts in place, and its kept files | the keys aren't compared |
/// | `clock-history.json` | when the host's clock was set since its boot | a rollback doesn't rely on the ages of earlier files |
/// | `host-PORT.json` | both builds and the config edits; in `/var/lib/segue-host` when run as root | the step fails |
/// | `intercept-replicas.json` | up to 256 hosts with a replica outside the deployment | they are rediscovered |
/// | `fixed-address.json` | the server's addresses that are forwarded to the master while another node has that role | their clients reach a replica |
/// | `fixed-address/` | its ports, and a copy of its TLS files if the sidecar can't read them | only `[tls]` and the intercepted ports apply |
/// | `fixed-address-served.json` | the last upgrade in which they were forwarded | they are not forwarded again after a failover |
/// | `client-scripts.json` | the scripts of carried clients | `NOSCRIPT` after a switchover |
/// | `store-settings.json`, `upkeep.json` | settings to restore after a switchover or upgrade | they aren't restored |
/// | `upgrade-given.json` | the successor in a switchover that has no commit point | |
/// | `upgrade-*losses*.json` | loss counts | taken from the mesh |
/// | `translation-*.json*` | the audit log and temporary settings | the temporary settings expire |
/// | `master-moved.json`, `rehearsal.json`, `etcd-lease.json` | the latest hook run, rehearsal and lease | |
/// | `*.running`, `*.repeating`, `*.lock`, `*.sock`, `intercept.installed` | running hooks, repeated steps, locks, sockets and the guard's rules | |
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateDir {
    /// The path set by `state.dir`. It is created at startup if it doesn't exist.
    pub dir: PathBuf,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of open links, including those that are still connecting.
    pub links_max: usize,
    /// Maximum number of links that are still in their handshake, before the sidecar has decided whether to translate them or
    /// copy them unchanged.
    pub undecided_links_max: usize,
    /// Time allowed between the first and the last byte of a handshake command.
    pub handshake_timeout: Duration,
    /// Maximum number of bytes buffered across all links.
    pub held_bytes_total_max: usize,
    /// Maximum number of kernel pipes for bulk copying.
    pub pipes_max: usize,
    /// Timeout for connecting to a server.
    pub dial_timeout: Duration,
    /// Timeout for querying a server's release.
    pub probe_timeout: Duration,
    /// Timeout for a TLS handshake, as client or server.
    pub tls_handshake_timeout: Duration,
    /// In a dual-channel sync, how long the connection that carries the command stream waits for the snapshot connection to
    /// report the snapshot's metadata.
    pub pairing_timeout: Duration,
    /// How long an in-progress snapshot transfer may continue when links are being drained.
    pub drain_time: Duration,
    /// Limits that apply to each link's session.
    pub session: segue_core::Limits,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            links_max: 20_000,
            undecided_links_max: 10_000,
            handshake_timeout: Duration::from_secs(10),
            held_bytes_total_max: 1 << 30,
            pipes_max: 128,
            dial_timeout: Duration::from_secs(5),
            probe_timeout: Duration::from_secs(2),
            tls_handshake_timeout: Duration::from_secs(5),
            pairing_timeout: Duration::from_secs(5),
            drain_time: Duration::from_secs(10),
            session: segue_core::Limits::default(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    pub format: LogFormat,
    pub level: tracing::Level,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    Text,
    Json,
}

/// A protocol that a config may refer to, with its known releases. Supplied by the protocol registry.
#[derive(Clone, Copy, Debug)]
pub struct KnownProtocol<'a> {
    pub name: &'a str,
    pub releases: &'a [Release],
    /// Offset from a server's port to its bus port. See [`Protocol::bus_port_offset`].
    pub bus_port_offset: Option<u16>,
}

impl<'a> From<&'a dyn Protocol> for KnownProtocol<'a> {
    fn from(protocol: &'a dyn Protocol) -> Self {
        Self {
            name: protocol.name(),
            releases: protocol.releases(),
            bus_port_offset: protocol.bus_port_offset(),
        }
    }
}

impl Config {
    /// Reads and validates a config file, including the password, certificate and key files that it refers to.
    ///
    /// # Errors
    /// Returns every error in the file, with its line number.
    pub fn load(file: &Path, protocols: &[KnownProtocol<'_>]) -> Result<Self, ConfigError> {
        let text = text_of(file)?;
        Self::parse(file, &text, protocols)
    }

    /// Returns the protocol specified in a config file, ignoring any other errors in the file.
    #[must_use]
    pub fn protocol_of(file: &Path) -> Option<String> {
        let mut problems = problem::Problems::default();
        Some(raw::read(&text_of(file).ok()?, &mut problems)?.protocol?.value)
    }

    /// Parses and validates the text of a config file. `file` appears in messages, and relative paths are resolved against its
    /// directory.
    ///
    /// # Errors
    /// Returns the same errors as [`Config::load`].
    pub fn parse(file: &Path, text: &str, protocols: &[KnownProtocol<'_>]) -> Result<Self, ConfigError> {
        Settings::parse(file, text, protocols).map(|settings| settings.config)
    }

    /// Returns whether this link requires a client certificate from every dialer.
    #[must_use]
    pub fn authenticates_dialers(&self, link: &Link) -> bool {
        let asks = |keys: &Keys| keys.options().auth_clients == AuthClients::Yes;
        link.tls && self.tls.as_ref().is_some_and(asks)
    }

    /// Reads only the settings that an admin API client needs. Errors in other tables are ignored.
    ///
    /// # Errors
    /// The file is unreadable or not TOML, or its `[admin]` or `[state]` is invalid.
    pub fn admin_client(file: &Path) -> Result<AdminClient, ConfigError> {
        let text = text_of(file)?;
        let mut problems = problem::Problems::default();
        match raw::read_admin(&text, &mut problems) {
            Some((admin, state_dir)) if problems.is_empty() => {
                let directory = directory_of(file);
                Ok(AdminClient::new(admin, directory, &check::state_dir(state_dir, directory)))
            }
            _ => Err(problems.into_error(file)),
        }
    }

    #[must_use]
    pub fn peer(&self, id: &str) -> Option<&Peer> {
        self.peers.iter().find(|peer| &*peer.id == id)
    }

    /// Returns the peer that a connection to `address` would reach, either directly or through a link.
    #[must_use]
    pub fn peer_at(&self, address: &StoreAddress) -> Option<&Peer> {
        let leads_to = |peer: &&Peer| peer.store == *address || self.dial(&peer.id).as_ref() == Some(address);
        let outbound = || {
            let link = self.links.iter().find(|link| StoreAddress::from(link.listen) == *address)?;
            let LinkTarget::Peer(id) = &link.to else { return None };
            self.peer(id)
        };
        self.peers.iter().find(leads_to).or_else(outbound)
    }

    /// Redacts this config's passwords and tokens from externally produced text, such as hook output.
    #[must_use]
    pub fn hide_secrets(&self, text: &str) -> String {
        let peers = self.peers.iter().filter_map(|peer| peer.credentials.as_ref());
        let etcd = self.etcd.iter().filter_map(|etcd| etcd.login.as_ref());
        let logins = peers.chain(etcd).chain(&self.node.credentials).chain(&self.node.sentinel_login);
        secret::hide(logins.map(|login| &login.password).chain(&self.admin.token), text)
    }

    /// Returns whether `name` is the host of a configured server or mesh member, or is listed in `[admin] hosts`.
    #[must_use]
    pub fn names_host(&self, name: &str) -> bool {
        let stores = self.node.store.iter().chain(self.peers.iter().map(|peer| &peer.store));
        let members = self.mesh.iter().flat_map(|mesh| mesh.members.iter().map(|member| &member.address));
        let hosts = stores.chain(members).map(StoreAddress::host);
        hosts.chain(self.admin.hosts.iter().map(String::as_str)).any(|host| host.eq_ignore_ascii_case(name))
    }

    /// Returns the value of a placeholder that refers to this node or its server, or `None` for any other placeholder.
    #[must_use]
    pub fn own_value(&self, placeholder: Placeholder) -> Option<String> {
        let store =
            |part: fn(&StoreAddress) -> String| self.node.store.as_ref().map_or_else(String::new, part);
        Some(match placeholder {
            Placeholder::Node => self.node.id.to_string(),
            Placeholder::Store => store(ToString::to_string),
            Placeholder::StoreHost => store(|store| store.host().to_owned()),
            Placeholder::StorePort => store(|store| store.port().to_string()),
            _ => return None,
        })
    }

    /// Returns the peers that have neither a `dial` address nor an outbound link, although this node uses explicit links. If such
    /// a peer became master, the local server would replicate from it directly, bypassing the sidecars.
    pub fn peers_without_dial(&self) -> impl Iterator<Item = &Peer> {
        // With links of the bus, the servers announce the addresses of their sidecars themselves.
        let is_explicit = self.intercept.is_none() && !self.links.iter().any(|link| link.bus);
        // A master that is restarted in place keeps its role, so no server is given another source.
        let moves_role =
            self.upgrade.as_ref().is_some_and(|upgrade| upgrade.strategy.master_restart.is_none());
        let is_needed = is_explicit && moves_role && self.node.store.is_some();
        let peers = self.peers.iter().filter(move |_| is_needed);
        // Of several links to a peer, the first one counts.
        let outbound: BTreeMap<_, _> = self.outbound_links().rev().collect();
        peers.filter(move |peer| dial_of(peer, outbound.get(&peer.id).copied()) == peer.store)
    }

    /// Returns the address that the local server should replicate from while peer `id` is master. In order of precedence, this is
    /// the peer's `dial` setting, the outbound link to the peer, or the peer's server address.
    #[must_use]
    pub fn dial(&self, id: &str) -> Option<StoreAddress> {
        let outbound = self.outbound_links().find(|(peer, _)| ***peer == *id).map(|(_, listen)| listen);
        self.peer(id).map(|peer| dial_of(peer, outbound))
    }

    /// Returns the peer name and listen address of each outbound replication link.
    fn outbound_links(&self) -> impl DoubleEndedIterator<Item = (&PeerName, SocketAddr)> {
        self.links.iter().filter_map(|link| match &link.to {
            LinkTarget::Peer(peer) if !link.bus => Some((peer, link.listen)),
            _ => None,
        })
    }
}

fn dial_of(peer: &Peer, outbound: Option<SocketAddr>) -> StoreAddress {
    match (&peer.dial, outbound) {
        (Some(dial), _) => dial.clone(),
        (None, Some(listen)) => reachable(listen).into(),
        (None, None) => peer.store.clone(),
    }
}

/// Returns an address for connecting to a local listener, replacing a wildcard IP with loopback.
fn reachable(listen: SocketAddr) -> SocketAddr {
    let ip = match listen.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, listen.port())
}

fn text_of(file: &Path) -> Result<String, ConfigError> {
    let unreadable = |reason: String| ConfigError::unreadable(file, reason);
    let opened = File::open(file).map_err(|e| unreadable(e.to_string()))?;
    let mut bytes = Vec::new();
    opened
        .take(FILE_BYTES_MAX.saturating_add(1))
        .read_to_end(&mut bytes)
        .map_err(|e| unreadable(e.to_string()))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(unreadable(format!("larger than {FILE_BYTES_MAX} bytes")));
    }
    String::from_utf8(bytes).map_err(|_| unreadable("not UTF-8 text".to_owned()))
}

/// Returns the directory of a file. For a bare file name it is the empty path, which joins as the current directory.
fn directory_of(file: &Path) -> &Path {
    file.parent().unwrap_or(Path::new(""))
}

#[cfg(test)]
mod tests;
