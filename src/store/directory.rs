//! This node and its peers: their addresses, credentials and releases.
//!
//! The local server's release can be set in the config. A peer's release is detected, either by the session from the link's
//! traffic or by querying the server. If that yields no release that the protocol supports, the configured release is used, or
//! else the nearest older one. A detected, supported release overrides the config, because an upgrade changes the release without
//! changing the config.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use segue_api::{KnownRelease, ReleaseSource};
use segue_base::{net, tls};
use segue_config::{Config, Credentials, ReleaseSetting, StoreAddress};
use segue_core::{Capabilities, Content, Held, PeerName, Protocol, Release, effect::CommandNames};
use tokio::sync::Mutex as AsyncMutex;

use super::{
    carried::CarriedClients,
    dataset::Dataset,
    driver::{ConnectOptions, DriverError, Probe},
    master_choice::{Role, Ruling},
    origin::Origin,
};
use hosts::Hosts;
use rejected::RejectedLogins;

mod hosts;
mod rejected;

/// Maximum size of a reply from a server that isn't in the config. The largest reply that the sidecar requests is a 1 MiB value.
const UNNAMED_BYTES_MAX: u64 = 4 << 20;
/// Capacity of the list of servers that aren't in the config but need this node's credentials. Servers that don't fit are probed
/// again when they connect.
const SHARED_LOGINS_MAX: usize = 1024;
/// How long to cache whether a server rejects remote clients.
const TRUST_AGE_MAX: Duration = Duration::from_secs(1);

/// A server's release, and how it was determined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedRelease {
    pub release: Release,
    pub source: ReleaseSource,
    /// The capabilities that the server reported along with its release. Empty if it was not queried.
    pub capabilities: Capabilities,
    /// The supported release that the server is treated as, if the protocol doesn't support its actual release.
    pub taken_for: Option<Release>,
    /// The release that the server reports, if the config overrides it with a different one.
    pub reported: Option<Release>,
}

impl ResolvedRelease {
    pub fn new(
        protocol: &dyn Protocol,
        release: Release,
        source: ReleaseSource,
        capabilities: Capabilities,
    ) -> Self {
        let taken_for = protocol.stand_in(&release);
        Self { release, source, capabilities, taken_for, reported: None }
    }

    /// Returns whether the configured release overrides a different one reported by the server.
    pub const fn is_fixed(&self) -> bool {
        self.reported.is_some()
    }
}

impl From<&ResolvedRelease> for KnownRelease {
    fn from(known: &ResolvedRelease) -> Self {
        Self {
            release: known.release.to_string(),
            learned: known.source,
            taken_for: known.taken_for.as_ref().map(ToString::to_string),
            reported: known.reported.as_ref().map(ToString::to_string),
        }
    }
}

/// A server's response to a release probe. Empty if it didn't respond.
#[derive(Default)]
struct Asked {
    /// The server's release, or `None` if the protocol does not recognize its version.
    release: Option<Release>,
    /// Whether the server reports another product's version for compatibility. See
    /// [`ServerVersion::is_borrowed`](super::driver::ServerVersion::is_borrowed).
    is_borrowed: bool,
    capabilities: Capabilities,
}

impl Asked {
    fn known(self, protocol: &dyn Protocol) -> Option<ResolvedRelease> {
        let Self { release, capabilities, .. } = self;
        Some(ResolvedRelease::new(protocol, release?, ReleaseSource::Probe, capabilities))
    }
}

/// The directory of this node and its peers, used to look up and query their servers.
pub struct NodeDirectory {
    protocol: Arc<dyn Protocol>,
    /// The probe for querying servers, or `None` if releases don't matter for this protocol.
    probe: Option<Arc<dyn Probe>>,
    tls: Arc<tls::ReloadingKeys>,
    /// This node's name, which is fixed for the lifetime of the process.
    own_name: PeerName,
    nodes: ArcSwap<Nodes>,
    /// The most recently detected release of each configured node, used for the status output and for validating translation
    /// changes.
    last_releases: RwLock<HashMap<PeerName, ResolvedRelease>>,
    /// Configured servers whose last probe failed. Only the first of several consecutive failures is logged.
    unreachable: RwLock<HashSet<StoreAddress>>,
    /// Caches whether each configured server rejects remote clients, separately for IPv4 and IPv6 dialers.
    trust: Mutex<HashMap<(PeerName, bool), Trust>>,
    /// The local server's run ID at the time its release was last detected.
    own_run: Mutex<Option<String>>,
    hosts: Hosts,
    rejected: RejectedLogins,
    /// Servers outside the config that need this node's credentials, most recent first.
    shared_logins: Mutex<VecDeque<StoreAddress>>,
}

/// The cached result of checking whether a server rejects remote clients, with the time of the check.
type Trust = Arc<AsyncMutex<Option<(Instant, Result<bool, String>)>>>;

/// The parameters for constructing a driver.
pub struct DriverOptions {
    pub directory: Arc<NodeDirectory>,
    pub state_dir: PathBuf,
    /// Path of the `segue` binary, for spawning helper processes that outlive the sidecar. If `None`, the driver spawns none.
    pub program: Option<PathBuf>,
}

/// The nodes from one config. A reload replaces the whole set.
struct Nodes {
    /// This node, or `None` on a witness, which has no server.
    own: Option<Node>,
    peers: Vec<Node>,
    /// The firewall mark of the sidecar's own connections.
    mark: Option<u32>,
    /// Ports on which servers that aren't in the config expect plain connections. All other ports are assumed to use TLS. `None`
    /// if the config has no `[tls]`.
    plain_ports: Option<Vec<u16>>,
    probe_timeout: Duration,
}

#[derive(Clone)]
struct Node {
    name: PeerName,
    store: StoreAddress,
    /// The address at which other servers reach this peer through its sidecar.
    dial: Option<StoreAddress>,
    bus_port: Option<u16>,
    release: ReleaseSetting,
    credentials: Option<Credentials>,
    tls: bool,
}

impl NodeDirectory {
    pub fn new(
        config: &Config,
        protocol: Arc<dyn Protocol>,
        probe: Option<Arc<dyn Probe>>,
        tls: Arc<tls::ReloadingKeys>,
    ) -> Self {
        Self {
            protocol,
            probe,
            tls,
            own_name: config.node.id.clone(),
            nodes: ArcSwap::from_pointee(Nodes::of(config)),
            last_releases: RwLock::default(),
            unreachable: RwLock::default(),
            trust: Mutex::default(),
            own_run: Mutex::default(),
            hosts: Hosts::default(),
            rejected: RejectedLogins::default(),
            shared_logins: Mutex::default(),
        }
    }

    /// Replaces the nodes with those of a new config. Cached releases are kept only for nodes that haven't changed.
    pub fn replace(&self, config: &Config) {
        let after = Nodes::of(config);
        let before = self.nodes.swap(Arc::new(after));
        let after = self.nodes.load();
        let is_same = |name: &PeerName| match (before.named(name), after.named(name)) {
            (Some(before), Some(after)) => {
                (&before.store, &before.release, before.tls) == (&after.store, &after.release, after.tls)
            }
            _ => false,
        };
        self.last_releases.write().retain(|name, _| is_same(name));
        self.unreachable.write().clear();
        self.rejected.clear();
        self.trust.lock().clear();
        *self.own_run.lock() = None;
    }

    pub fn own_name(&self) -> &PeerName {
        &self.own_name
    }

    /// Returns the address of this node's server, or `None` for a witness.
    pub fn own_store(&self) -> Option<StoreAddress> {
        self.nodes.load().own.as_ref().map(|own| own.store.clone())
    }

    /// Returns the address of the cluster bus of this node's server.
    pub fn own_bus(&self) -> Option<StoreAddress> {
        self.nodes.load().own.as_ref().map(Node::bus)
    }

    pub fn store_of(&self, peer: &PeerName) -> Option<StoreAddress> {
        self.nodes.load().named(peer).map(|node| node.store.clone())
    }

    pub fn bus_of(&self, peer: &PeerName) -> Option<StoreAddress> {
        self.nodes.load().named(peer).map(Node::bus)
    }

    /// Returns whether this port of the server expects TLS. The server doesn't have to be in the config.
    pub fn uses_tls(&self, name: &PeerName, port: u16) -> bool {
        let nodes = self.nodes.load();
        match nodes.named(name).filter(|node| node.store.port() == port) {
            Some(node) => node.tls,
            None => nodes.plain_ports.as_ref().is_some_and(|plain| !plain.contains(&port)),
        }
    }

    /// Returns the configured peer at this address, if there is exactly one. `port` may match either the peer's server port or
    /// its `dial` port, which cluster nodes announce as their own.
    pub fn by_address(&self, ip: IpAddr, port: Option<u16>) -> Option<PeerName> {
        let nodes = self.nodes.load();
        let has_port =
            |peer: &&Node| port.is_none_or(|port| peer.addresses().any(|address| address.port() == port));
        let mut found =
            nodes.peers.iter().filter(|peer| self.hosts.is_at(peer.store.host(), ip)).filter(has_port);
        let first = found.next()?;
        found.next().is_none().then(|| first.name.clone())
    }

    /// Returns true if any peer's server is configured with this address.
    pub fn any_at(&self, ip: IpAddr) -> bool {
        self.nodes.load().peers.iter().any(|peer| self.hosts.is_at(peer.store.host(), ip))
    }

    /// Returns the peers whose servers are at this IP address.
    #[doc(hidden)]
    pub fn peers_at(&self, ip: IpAddr) -> Vec<PeerName> {
        let nodes = self.nodes.load();
        let found = nodes.peers.iter().filter(|peer| self.hosts.is_at(peer.store.host(), ip));
        found.map(|peer| peer.name.clone()).collect()
    }

    /// Resolves the host names in the config, so that [`Self::by_address`] and [`Self::any_at`] recognize their IP addresses.
    pub async fn resolve_names(&self) {
        let nodes = self.nodes.load_full();
        let hosts = nodes.all().flat_map(Node::addresses).map(StoreAddress::host);
        self.hosts.resolve(hosts.map(str::to_owned).collect()).await;
    }

    /// Normalizes an address to its spelling in the config, if the config refers to the same host and port by another name or IP
    /// address.
    pub async fn as_configured(&self, address: StoreAddress) -> StoreAddress {
        let nodes = self.nodes.load_full();
        let known: Vec<_> = nodes
            .all()
            .flat_map(Node::addresses)
            .filter(|candidate| candidate.port() == address.port())
            .collect();
        if known.is_empty() || known.contains(&&address) {
            return address;
        }
        self.hosts
            .resolve(
                known
                    .iter()
                    .copied()
                    .chain([&address])
                    .map(|candidate| candidate.host().to_owned())
                    .collect(),
            )
            .await;
        let ips = self.hosts.addresses(address.host());
        let found =
            known.into_iter().find(|candidate| ips.iter().any(|ip| self.hosts.is_at(candidate.host(), *ip)));
        found.cloned().unwrap_or(address)
    }

    /// Returns the peer that matches an announced host name and port.
    pub async fn by_name(&self, host: &str, port: u16) -> Option<PeerName> {
        let address = self.as_configured(StoreAddress::from_parts(host, &port.to_string())?).await;
        let nodes = self.nodes.load();
        nodes
            .peers
            .iter()
            .find(|peer| peer.addresses().any(|own| *own == address))
            .map(|peer| peer.name.clone())
    }

    /// Like [`Self::release_at`], but for a server that replicates from the local server or that the local server has dialled. If
    /// it requires a login, this node's credentials are used for it from now on.
    pub async fn release_of_peer(&self, address: SocketAddr) -> Option<ResolvedRelease> {
        let store = address.into();
        let tls = self.uses_tls(&address.to_string().into(), address.port());
        if let Some(probe) = self.probe.as_ref().filter(|_| self.own_login().is_some()) {
            match probe.identify(&self.options(&store, None, tls).await).await {
                Err(DriverError::NoLogin(_)) => self.share_login(&store),
                Ok(_) => self.shared_logins.lock().retain(|known| *known != store),
                Err(_) => {}
            }
        }
        let known = self.release_at(address).await;
        // Another server on this host may listen only on loopback.
        let is_other_port = self.own_store().is_some_and(|own| own.port() != address.port());
        if known.is_some() || !is_other_port || address.ip().is_loopback() || !net::is_own_ip(address.ip()) {
            return known;
        }
        self.release_at((Ipv4Addr::LOCALHOST, address.port()).into()).await
    }

    /// Starts using this node's credentials for a server that isn't in the config.
    pub fn share_login(&self, store: &StoreAddress) {
        let mut known = self.shared_logins.lock();
        known.retain(|known| known != store);
        known.truncate(SHARED_LOGINS_MAX - 1);
        known.push_front(store.clone());
    }

    fn own_login(&self) -> Option<Credentials> {
        self.nodes.load().own.as_ref()?.credentials.clone()
    }

    fn shared_login(&self, store: &StoreAddress) -> Option<Credentials> {
        self.own_login().filter(|_| self.shared_logins.lock().contains(store))
    }

    /// Suppresses the warning that the local server can't be queried, until it has responded once.
    #[doc(hidden)]
    pub fn expect_own_start(&self) {
        self.unreachable.write().extend(self.own_store());
    }

    /// Queries the local server for its release.
    pub async fn own_release(&self) -> Option<ResolvedRelease> {
        self.release(&self.own_name).await
    }

    /// Refreshes the local server's release for the status output. If the release is configured, the server isn't queried,
    /// because its capabilities matter only to links.
    pub async fn watch_own_release(&self) {
        let own = self.nodes.load().own.clone();
        match own.map(|own| own.release) {
            Some(ReleaseSetting::Fixed(release)) if self.last_known(&self.own_name).is_none() => {
                let source = ReleaseSource::Config;
                let unasked = Capabilities::default();
                let known = ResolvedRelease::new(&*self.protocol, release, source, unasked);
                self.record_release(&self.own_name, known);
            }
            Some(ReleaseSetting::Auto) => {
                let run = async { self.probe.as_ref()?.run_id(&self.own_options().await.ok()?).await }.await;
                if run.is_none() || *self.own_run.lock() != run || self.rejects_login(&self.own_name) {
                    let is_known = self.own_release().await.is_some();
                    *self.own_run.lock() = run.filter(|_| is_known);
                }
            }
            Some(ReleaseSetting::Fixed(_)) | None => {}
        }
    }

    /// Queries a node for its release. The result is never served from a cache, because an upgrade can replace the server at an
    /// address.
    pub async fn release(&self, name: &PeerName) -> Option<ResolvedRelease> {
        let node = self.nodes.load().named(name).cloned();
        let Some(node) = node else {
            // A server that the config does not name is called by its address.
            return self.release_at(name.parse().ok()?).await;
        };
        let known = self.resolve_release(&node).await;
        if let Some(known) = &known {
            self.record_release(name, known.clone());
        }
        known
    }

    /// Queries a server that isn't in the config for its release, at the address that it announced.
    pub async fn release_at(&self, address: SocketAddr) -> Option<ResolvedRelease> {
        let name = address.to_string().into();
        self.ask_release(
            &address.into(),
            self.shared_login(&address.into()).as_ref(),
            self.uses_tls(&name, address.port()),
        )
        .await
        .known(&*self.protocol)
    }

    /// Caches the release of a configured node.
    pub fn record_release(&self, name: &PeerName, known: ResolvedRelease) {
        if self.nodes.load().named(name).is_some() {
            self.last_releases.write().insert(name.clone(), known);
        }
    }

    pub fn last_known(&self, name: &PeerName) -> Option<ResolvedRelease> {
        self.last_releases.read().get(name).cloned()
    }

    /// Returns the names of the configured peers.
    pub fn names(&self) -> Vec<PeerName> {
        self.nodes.load().peers.iter().map(|peer| peer.name.clone()).collect()
    }

    /// Returns the names of all nodes that have a server, starting with this one.
    #[doc(hidden)]
    pub fn all_names(&self) -> Vec<PeerName> {
        self.nodes.load().all().map(|node| node.name.clone()).collect()
    }

    async fn resolve_release(&self, node: &Node) -> Option<ResolvedRelease> {
        let asked = self.ask_release(&node.store, node.credentials.as_ref(), node.tls).await;
        let ReleaseSetting::Fixed(configured) = &node.release else { return asked.known(&*self.protocol) };
        let is_known = |release: &Release| self.protocol.stand_in(release).is_none();
        let is_certain = !asked.is_borrowed && asked.release.as_ref().is_some_and(is_known);
        if node.name != self.own_name && is_certain {
            return asked.known(&*self.protocol);
        }
        let Asked { release: reported, capabilities, .. } = asked;
        let is_other = |reported: &Release| !reported.belongs_to(configured);
        Some(ResolvedRelease {
            reported: reported.filter(is_other),
            ..ResolvedRelease::new(&*self.protocol, configured.clone(), ReleaseSource::Config, capabilities)
        })
    }

    async fn ask_release(
        &self,
        address: &StoreAddress,
        credentials: Option<&Credentials>,
        tls: bool,
    ) -> Asked {
        let Some(probe) = &self.probe else { return Asked::default() };
        let identified = probe.identify(&self.options(address, credentials, tls).await).await;
        self.rejected.record(address, matches!(identified, Err(DriverError::NoLogin(_))));
        match identified {
            Ok((server, capabilities)) => {
                let release = self.protocol.recognize(&server.store, &server.version);
                if release.is_none() && !self.is_release_configured(address) {
                    tracing::warn!(%address, store = server.store, version = server.version,
                        "the server's version is not recognized; set release in the config");
                }
                if self.unreachable.write().remove(address) {
                    tracing::info!(%address, "the server answers again");
                }
                Asked { release, is_borrowed: server.is_borrowed, capabilities }
            }
            Err(error) => {
                if self.is_first_failure(address) {
                    tracing::warn!(%address, %error, "the server can't be queried for its release");
                }
                Asked::default()
            }
        }
    }

    fn is_release_configured(&self, address: &StoreAddress) -> bool {
        let nodes = self.nodes.load();
        nodes.all().any(|node| node.store == *address && node.release != ReleaseSetting::Auto)
    }

    /// Returns the address of a node's server. For a server that isn't in the config, the name is the address.
    fn named_store(&self, name: &PeerName) -> Option<StoreAddress> {
        self.store_of(name).or_else(|| Some(name.parse::<SocketAddr>().ok()?.into()))
    }

    /// Queries whether a node's server is a master. Returns false if the query fails.
    pub async fn is_master(&self, name: &PeerName) -> bool {
        let (Some(store), Some(probe)) = (self.named_store(name), &self.probe) else { return false };
        probe.is_master(&self.query_options(&store).await).await.unwrap_or(false)
    }

    pub(crate) async fn role(&self, name: &PeerName) -> Role {
        let (Some(store), Some(probe)) = (self.named_store(name), &self.probe) else { return Role::Unknown };
        let role = probe.role(&self.query_options(&store).await).await;
        if role == Role::Hidden {
            self.rejected.record(&store, true);
        }
        role
    }

    /// See [`Probe::watch_managers`].
    pub(crate) async fn watch_managers(&self, record: &(dyn Fn(Option<Ruling>) + Sync)) {
        let Some(probe) = &self.probe else { return std::future::pending().await };
        probe.watch_managers(self, record).await;
    }

    /// See [`Probe::follow_switchover`].
    pub async fn follow_switchover(
        &self,
        master: &PeerName,
        clients: &dyn CarriedClients,
    ) -> Result<(), DriverError> {
        let Some(probe) = &self.probe else { return std::future::pending().await };
        probe.follow_switchover(self, master, clients).await
    }

    /// Returns whether two nodes' servers have the same replication ID, so that their offsets are comparable. Returns false if
    /// either query fails.
    pub async fn share_offsets(&self, one: &PeerName, other: &PeerName) -> bool {
        let id = async |name: &PeerName| {
            let store = self.named_store(name)?;
            let probe = self.probe.as_ref()?;
            probe.replication_id(&self.query_options(&store).await).await.ok()
        };
        let (one, other) = tokio::join!(id(one), id(other));
        one.is_some() && one == other
    }

    /// Queries a node for the size and lineage of its dataset.
    #[doc(hidden)]
    pub async fn dataset(&self, name: &PeerName) -> Option<Dataset> {
        self.probe.as_ref()?.dataset(&self.query_options(&self.named_store(name)?).await).await
    }

    /// Queries a node's server for what it has retained from its start.
    #[doc(hidden)]
    pub async fn origin(&self, name: &PeerName) -> Origin {
        let (Some(store), Some(probe)) = (self.named_store(name), &self.probe) else {
            return Origin::default();
        };
        probe.origin(&self.query_options(&store).await).await
    }

    /// Queries whether a node's server still holds the given content.
    pub async fn content(&self, name: &PeerName, content: &Content) -> Held {
        let (Some(store), Some(probe)) = (self.named_store(name), &self.probe) else { return Held::Unknown };
        let asked = probe.content(&self.query_options(&store).await, content).await;
        asked.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot check whether a server still has the refused content");
            Held::Unknown
        })
    }

    /// Queries a node for the original names of these commands, which may have been renamed.
    pub async fn command_names(&self, name: &PeerName, names: &[Bytes]) -> CommandNames {
        let (Some(store), Some(probe)) = (self.named_store(name), &self.probe) else {
            return Err(format!("the address of {name} is unknown; name it in a [[peer]]"));
        };
        // Without a name, a server would list all of its commands.
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let asked = probe.command_names(&self.query_options(&store).await, names).await;
        asked.map_err(|error| error.to_string())
    }

    /// Queries whether a replica rejects writes made by its master's scripts, and returns the reason. Returns `None` if it
    /// executes them or the query fails.
    pub async fn script_refusal(&self, name: &PeerName) -> Option<String> {
        let store = self.named_store(name)?;
        let probe = self.probe.as_ref()?;
        let asked = probe.script_refusal(&self.query_options(&store).await).await;
        asked.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot check whether a replica executes scripts");
            None
        })
    }

    /// Returns whether a node's server accepts passwordless clients only from its own host, as in protected mode. `own_address`
    /// is an address at which other hosts reach this one. The result is cached briefly, so a burst of clients causes only one
    /// query.
    ///
    /// # Errors
    /// Returns the reason why this could not be determined.
    pub async fn keeps_strangers_out(&self, name: &PeerName, own_address: IpAddr) -> Result<bool, String> {
        let key = (name.clone(), own_address.is_ipv6());
        let known = self.trust.lock().entry(key).or_default().clone();
        let mut known = known.lock().await;
        if let Some((asked_at, keeps_out)) = &*known
            && asked_at.elapsed() < TRUST_AGE_MAX
        {
            return keeps_out.clone();
        }
        let keeps_out = self.ask_protection(name, own_address).await.map_err(|error| error.to_string());
        *known = Some((Instant::now(), keeps_out.clone()));
        keeps_out
    }

    async fn ask_protection(&self, name: &PeerName, own_address: IpAddr) -> Result<bool, DriverError> {
        let (Some(store), Some(probe)) = (self.store_of(name), &self.probe) else { return Ok(false) };
        let options = self.connect_options(&store).await;
        match probe.trusts_its_host(&options).await {
            Ok(trusts) => Ok(trusts),
            // It may have renamed the command, or be busy. The address of a peer can be that of its sidecar.
            Err(untold) => {
                match probe.accepts_other_hosts(&options, own_address, *name == self.own_name).await {
                    Ok(accepts) => Ok(!accepts),
                    Err(error) => {
                        tracing::debug!(%error, "a server can't be tried as another host");
                        Err(untold)
                    }
                }
            }
        }
    }

    /// Returns the options for connecting to the local server.
    ///
    /// # Errors
    /// This node is a witness.
    pub async fn own_options(&self) -> Result<ConnectOptions, DriverError> {
        let store = self.own_store().ok_or_else(DriverError::no_store)?;
        Ok(self.connect_options(&store).await)
    }

    /// Returns the options for connecting to a server, which doesn't have to be in the config.
    pub async fn connect_options(&self, store: &StoreAddress) -> ConnectOptions {
        let node = self.nodes.load().all().find(|node| node.store == *store).cloned();
        match node {
            Some(node) => self.options(store, node.credentials.as_ref(), node.tls).await,
            None => {
                let tls = self.uses_tls(&store.to_string().into(), store.port());
                let bytes_max = Some(UNNAMED_BYTES_MAX);
                ConnectOptions {
                    bytes_max,
                    ..self.options(store, self.shared_login(store).as_ref(), tls).await
                }
            }
        }
    }

    async fn options(
        &self,
        address: &StoreAddress,
        credentials: Option<&Credentials>,
        tls: bool,
    ) -> ConnectOptions {
        let (mark, limit) = {
            let nodes = self.nodes.load();
            (nodes.mark, nodes.probe_timeout)
        };
        let keys = if tls { self.tls.keys().await } else { None };
        let address = address.clone();
        let credentials = credentials.cloned();
        ConnectOptions { address, credentials, keys, mark, limit, bytes_max: None }
    }

    /// Records a failed probe, and returns true unless the previous probe failed too. Only configured servers are tracked, so
    /// this is always true for any other.
    fn is_first_failure(&self, address: &StoreAddress) -> bool {
        let is_configured = self.nodes.load().all().any(|node| node.store == *address);
        !is_configured || self.unreachable.write().insert(address.clone())
    }
}

impl Nodes {
    fn of(config: &Config) -> Self {
        let node = &config.node;
        let own = node.store.as_ref().map(|store| Node {
            name: node.id.clone(),
            store: store.clone(),
            dial: None,
            bus_port: node.bus_port,
            release: node.release.clone(),
            credentials: node.credentials.clone(),
            tls: node.tls,
        });
        let peers = config.peers.iter().map(|peer| Node {
            name: peer.id.clone(),
            store: peer.store.clone(),
            dial: peer.dial.clone(),
            bus_port: peer.bus_port,
            release: peer.release.clone(),
            credentials: peer.credentials.clone(),
            tls: peer.tls,
        });
        let intercept = config.intercept.as_ref();
        let plain_ports = || intercept.map_or_else(Vec::new, |intercept| intercept.plain_ports.clone());
        Self {
            own,
            peers: peers.collect(),
            mark: intercept.and_then(segue_config::Intercept::own_mark),
            plain_ports: config.tls.as_ref().map(|_| plain_ports()),
            probe_timeout: config.limits.probe_timeout,
        }
    }

    fn all(&self) -> impl Iterator<Item = &Node> {
        self.own.iter().chain(&self.peers)
    }

    fn named(&self, name: &PeerName) -> Option<&Node> {
        self.all().find(|node| node.name == *name)
    }
}

impl Node {
    fn addresses(&self) -> impl Iterator<Item = &StoreAddress> {
        std::iter::once(&self.store).chain(&self.dial)
    }

    /// Returns the address of the server's cluster bus. The config check guarantees a bus port where a link needs one.
    fn bus(&self) -> StoreAddress {
        self.store.with_port(self.bus_port.unwrap_or_else(|| self.store.port()))
    }
}

#[cfg(test)]
mod tests;
