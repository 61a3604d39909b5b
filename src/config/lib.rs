//! The config file. It is read and checked completely before anything starts, so that the rest of Segue can rely on it.
//!
//! | module | content |
//! |---|---|
//! | this one | [`Config`] and its parts |
//! | `additions` | keys that are newer than `Config` |
//! | `document` | TOML tables whose values know their line and key |
//! | `raw` | the file as written: known keys, each value parsed to its type |
//! | `value` | values that several tables share |
//! | `check` | checks across tables |
//! | [`admin`], [`intercept`], [`mesh`], [`etcd`], `tls`, [`upgrade`] | a table each |
//! | [`strategy`], [`hook`], [`exec`] | parts of `[upgrade]`: order and limits, the operator's hooks, and commands that drive other servers |
//! | [`problem`] | errors and warnings, with their lines |
//! | [`address`], [`secret`], [`time`] | types of single values |
//!
//! Nothing here reads the environment. Relative paths in a file start at the directory of that file.
//!
//! Internal crate. It may depend on `api` and `base`, and knows protocols only through `segue-core`.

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

pub use additions::{Additions, Settings};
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

/// Size limit of a config file, checked before it is parsed.
pub const FILE_BYTES_MAX: u64 = 1 << 20;

/// Default address of the admin API.
pub const ADMIN_DEFAULT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9901);
/// Default address of the metrics.
pub const METRICS_DEFAULT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9464);
/// Default directory for the state, beside the config file.
pub const STATE_FOLDER_DEFAULT: &str = "segue-state";

/// Protocol of a witness. It has no links, so that the choice has no effect.
const WITNESS_PROTOCOL: &str = "passthrough";

/// The checked settings of a sidecar.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    pub node: Node,
    pub peers: Vec<Peer>,
    /// Explicit links; empty only with an [`Intercept`] or on a witness.
    pub links: Vec<Link>,
    /// Addresses of the links to the master that carry their connections across a switchover.
    pub carrying_links: Vec<SocketAddr>,
    pub intercept: Option<Intercept>,
    /// Mesh through which the sidecars agree, if any.
    pub mesh: Option<Mesh>,
    /// Existing etcd that is used instead of a mesh.
    pub etcd: Option<Etcd>,
    /// Keys for TLS on the links.
    pub tls: Option<Keys>,
    pub translation: Translation,
    /// Settings for this node in an upgrade of the cluster.
    pub upgrade: Option<Upgrade>,
    pub admin: Admin,
    /// Address of the metrics.
    pub metrics: SocketAddr,
    pub state: StateDir,
    pub limits: Limits,
    pub log: Log,
    /// Settings that are usable, but need attention soon.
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
    /// Port of the server's bus. Present whenever a link of the bus is configured.
    pub bus_port: Option<u16>,
    pub release: ReleaseSetting,
    pub credentials: Option<Credentials>,
    /// True if the server's port uses TLS.
    pub tls: bool,
    /// Position among the replicas. Without it, the position of the id counts.
    pub number: Option<u32>,
    /// Login for the managers that monitor the server.
    pub sentinel_login: Option<Credentials>,
}

/// Another node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub id: PeerName,
    /// Address by which the cluster knows the peer's server.
    pub store: StoreAddress,
    /// Port of the server's bus. Present whenever a link of the bus is configured.
    pub bus_port: Option<u16>,
    pub release: ReleaseSetting,
    pub credentials: Option<Credentials>,
    /// True if the server's port uses TLS.
    pub tls: bool,
    /// Configured result of [`Config::dial`].
    pub dial: Option<StoreAddress>,
}

/// Source of a server's release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReleaseSetting {
    /// Detected on the link, or by asking the server.
    Auto,
    /// Named by the operator, for servers that can't be asked.
    Fixed(Release),
}

/// User name and password with which the sidecar logs in to a server or to etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    pub username: Option<String>,
    /// Source of the password, for messages.
    pub password_file: PathBuf,
    pub password: Secret,
}

/// An explicitly configured link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub listen: SocketAddr,
    pub to: LinkTarget,
    /// Peer that dials here, if its address can't tell. Only on a link to this node's server.
    pub peer: Option<PeerName>,
    /// True if the dialer uses TLS.
    pub tls: bool,
    /// True if the link joins the servers' buses instead of the servers.
    pub bus: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkTarget {
    /// Inbound: peers connect to this node's server.
    Store,
    /// Outbound: this node's server connects to a peer, which is in [`Config::peers`].
    Peer(PeerName),
    /// The node that is master, whichever it is. For clients.
    Master,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Translation {
    pub mode: Mode,
    pub loss: LossPolicy,
    pub second_connection: SecondConnection,
}

/// The sidecar's own files.
///
/// Every release reads the files of earlier ones. Most are replaced atomically, so a leftover `.tmp…` file can be deleted.
///
/// | file | content | if it is lost |
/// |---|---|---|
/// | `*.stream` | offset maps, in checksummed frames; the latest 1,024 | full sync |
/// | `spoken.json` | the upgrade's pin | restored from the mesh |
/// | `mesh/mesh.redb` | Raft log, vote and snapshot | restored by the other members |
/// | `upgrade-before.json` | the server's version, settings and users | they aren't compared |
/// | `host-PORT.json` | both builds and the config edits; for root in `/var/lib/segue-host` | the step fails |
/// | `intercept-replicas.json` | up to 256 hosts with a replica outside the deployment | they are found again |
/// | `fixed-address.json` | the server's addresses that lead to the master while the role is away | their clients reach a replica |
/// | `client-scripts.json` | the scripts of carried clients | `NOSCRIPT` after a switchover |
/// | `store-settings.json`, `upkeep.json` | settings to restore after a switchover or upgrade | they stay changed |
/// | `upgrade-given.json` | the successor of a switchover without a commit point | |
/// | `upgrade-*losses*.json` | loss counts | taken from the mesh |
/// | `translation-*.json*` | the audit log and temporary settings | those settings end |
/// | `master-moved.json`, `rehearsal.json`, `etcd-lease.json` | the latest hook run, rehearsal and lease | |
/// | `*.running`, `*.repeating`, `*.lock`, `*.sock`, `intercept.installed` | running hooks, repeated steps, locks, sockets and the guard's rules | |
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateDir {
    /// Directory of `state.dir`, created at start if it is missing.
    pub dir: PathBuf,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Largest number of open links, those still being connected included.
    pub links_max: usize,
    /// Largest number of links whose session has not yet chosen between copying and translating.
    pub undecided_links_max: usize,
    /// Time from the first to the last byte of a handshake command.
    pub handshake_timeout: Duration,
    /// Largest number of bytes that all links together may buffer.
    pub held_bytes_total_max: usize,
    /// Largest number of kernel pipes for bulk copying.
    pub pipes_max: usize,
    /// Time limit for connecting to a server.
    pub dial_timeout: Duration,
    /// Time limit for asking a server for its release.
    pub probe_timeout: Duration,
    /// Time limit of a TLS handshake, on either side.
    pub tls_handshake_timeout: Duration,
    /// Time limit for the stream of a dual-channel sync to wait for the description of its snapshot.
    pub pairing_timeout: Duration,
    /// Time limit for a running snapshot when links are to end.
    pub drain_time: Duration,
    /// Limits of each link's session.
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

/// Names and releases of a protocol that a config may refer to. The registry supplies them.
#[derive(Clone, Copy, Debug)]
pub struct KnownProtocol<'a> {
    pub name: &'a str,
    pub releases: &'a [Release],
    /// Distance from a server's port to its bus port, as in [`Protocol::bus_port_offset`].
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
    /// Reads and checks a file, and the passwords, certificates and keys in the files that it names.
    ///
    /// # Errors
    /// Returns every error in the file, with its line.
    pub fn load(file: &Path, protocols: &[KnownProtocol<'_>]) -> Result<Self, ConfigError> {
        let text = text_of(file)?;
        Self::parse(file, &text, protocols)
    }

    /// Returns the protocol that a file names, whatever else is wrong in it.
    #[must_use]
    pub fn protocol_of(file: &Path) -> Option<String> {
        let mut problems = problem::Problems::default();
        Some(raw::read(&text_of(file).ok()?, &mut problems)?.protocol?.value)
    }

    /// Checks the text of a file. `file` appears in messages, and relative paths start at its directory.
    ///
    /// # Errors
    /// Returns the same errors as [`Config::load`].
    pub fn parse(file: &Path, text: &str, protocols: &[KnownProtocol<'_>]) -> Result<Self, ConfigError> {
        Settings::parse(file, text, protocols).map(|settings| settings.config)
    }

    /// Returns whether everyone who connects by this link has to show a certificate.
    #[must_use]
    pub fn authenticates_dialers(&self, link: &Link) -> bool {
        let asks = |keys: &Keys| keys.options().auth_clients == AuthClients::Yes;
        link.tls && self.tls.as_ref().is_some_and(asks)
    }

    /// Reads only what a client of the admin API needs. Other tables may contain errors.
    ///
    /// # Errors
    /// The file is unreadable or not TOML, or its `[admin]` or `[state]` is invalid.
    pub fn admin_client(file: &Path) -> Result<AdminClient, ConfigError> {
        let text = text_of(file)?;
        let mut problems = problem::Problems::default();
        match raw::read_admin(&text, &mut problems) {
            Some((admin, state_dir)) if problems.is_empty() => {
                let folder = folder_of(file);
                Ok(AdminClient::new(admin, folder, &check::state_dir(state_dir, folder)))
            }
            _ => Err(problems.into_error(file)),
        }
    }

    #[must_use]
    pub fn peer(&self, id: &str) -> Option<&Peer> {
        self.peers.iter().find(|peer| &*peer.id == id)
    }

    /// Returns the peer to which an address leads: that of its server, or of a link to it.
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

    /// Replaces the passwords and tokens of this config in a text that others have written.
    #[must_use]
    pub fn hide_secrets(&self, text: &str) -> String {
        let peers = self.peers.iter().filter_map(|peer| peer.credentials.as_ref());
        let etcd = self.etcd.iter().filter_map(|etcd| etcd.login.as_ref());
        let logins = peers.chain(etcd).chain(&self.node.credentials).chain(&self.node.sentinel_login);
        secret::hide(logins.map(|login| &login.password).chain(&self.admin.token), text)
    }

    /// Returns whether a setting names a host like this.
    #[must_use]
    pub fn names_host(&self, name: &str) -> bool {
        let stores = self.node.store.iter().chain(self.peers.iter().map(|peer| &peer.store));
        let members = self.mesh.iter().flat_map(|mesh| mesh.members.iter().map(|member| &member.address));
        let hosts = stores.chain(members).map(StoreAddress::host);
        hosts.chain(self.admin.hosts.iter().map(String::as_str)).any(|host| host.eq_ignore_ascii_case(name))
    }

    /// Returns the value of a placeholder that names this node or its server. `None` for any other one.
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

    /// Returns the peers that lack a `dial` although their links are explicit: while one of them is master, this node's
    /// server would replicate from its server, past all sidecars.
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

    /// Returns the address from which this node's server is to replicate when the peer is master: the configured one,
    /// else the outbound link to the peer, else the peer's server.
    #[must_use]
    pub fn dial(&self, id: &str) -> Option<StoreAddress> {
        let outbound = self.outbound_links().find(|(peer, _)| ***peer == *id).map(|(_, listen)| listen);
        self.peer(id).map(|peer| dial_of(peer, outbound))
    }

    /// Returns the links for replication that lead to a peer: its name, and the address that they listen at.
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

/// Returns the address at which this host reaches one of its own listeners.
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
fn folder_of(file: &Path) -> &Path {
    file.parent().unwrap_or(Path::new(""))
}

#[cfg(test)]
mod tests;
