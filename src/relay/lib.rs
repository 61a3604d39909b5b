//! The data path: accepts links, runs each one through a protocol session, and copies whatever needs no translation. Protocols
//! are accessed only through [`segue_core::Protocol`].
//!
//! | module | content |
//! |---|---|
//! | here | [`Relay`], and the methods of [`RelayContext`] for the rest of the sidecar |
//! | `context` | state shared by all links |
//! | `link` | the life of a link: accepting, routing, connecting and draining it, within the limits that all links share |
//! | `transfer` | moves its bytes, through a session or by copying |
//! | `replication` | rules for the links between a replica and its master, such as which full syncs to refuse |
//! | `master_link` | carries the clients of links with `to = "master"` to a new master |
//! | `fixed_address` | does the same for the server's own address while another node is master |
//! | `translation` | the mode, the loss policy and the pin, who changed them, and their files |
//! | `reload` | applies a new config while links are up |
//! | `status` | what operators see: status, metrics, losses and taps |
//!
//! Internal crate. It may depend on `store` and the crates below it, but not on any translator or server family.

mod context;
mod fixed_address;
mod legacy;
mod link;
mod master_link;
mod reload;
mod replication;
mod status;
pub mod transfer;
mod translation;

use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr, TcpListener},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use prometheus::proto::MetricFamily;
use segue_api::{
    ConfigStatus, LossesStatus, RefusalStatus, Status, TranslationAuditEntry, TranslationChange,
    TranslationStatus,
};
use segue_base::{
    net::listening::ClientPort,
    net::{self, Listeners, transparent},
    tls::TlsError,
};
use segue_config::{Config, StoreAddress};
use segue_core::{PeerName, Protocol, Refusal, Release, StreamPosition};
use segue_store::{
    carried::CarriedClients,
    driver::{ConnectOptions, Probe},
};
use tokio::{io::AsyncReadExt, task::JoinSet};
use tokio_util::sync::CancellationToken;

pub use context::{RelayContext, StartError};
use link::{
    accept,
    admission::Limit,
    drain,
    route::{ListenerKind, RouteError},
};
pub use reload::ReloadError;
#[doc(hidden)]
pub use replication::unfit_master;
use replication::{followed::Followed, step_aside};
pub use status::loss_report::DataLosses;
pub use status::loss_report::OTHER as LOSSES_UNLISTED;
pub use status::metrics::Metrics;
pub use status::tap::{Tap, TapFilter};
pub use status::{ReplicationLink, ReplicationStatus};
pub use translation::setting::TermEnding;
// The library exports `RelayContext`, and each method would become part of its API. What only Segue needs is therefore a function.
pub use status::traffic::{observed_losses, relayed_replicas};
pub use translation::toggle::{ChangeError, end_translation_of, refresh_releases};

#[doc(hidden)]
pub use crate::legacy::*;
use translation::{settings, toggle, upgrade_pin};

/// How long a test connection must stay open to count as successful. A sidecar that can't reach its server accepts the connection
/// and then closes it.
const CLOSED_WITHIN: Duration = Duration::from_millis(200);
/// How often the local server is polled for its release, for the status output. Each new link also queries it.
const OWN_RELEASE_PERIOD: Duration = Duration::from_secs(10);

/// A relay that has bound its sockets but is not yet accepting links.
pub struct Relay {
    context: Arc<RelayContext>,
    listeners: Vec<(TcpListener, ListenerKind)>,
}

impl Relay {
    /// Opens the listening sockets and starts the threads that links run on. Must be called on the runtime that will run the
    /// relay.
    ///
    /// # Errors
    /// An address can't be bound, the state directory can't be created or read, or the threads can't be spawned.
    pub fn bind(
        config: Config,
        protocol: Arc<dyn Protocol>,
        probe: Option<Arc<dyn Probe>>,
        sockets: Arc<Listeners>,
    ) -> Result<Self, StartError> {
        let mut listeners = Vec::new();
        for link in &config.links {
            listeners.push((sockets.open(link.listen)?, link.clone().into()));
        }
        for (kind, is_transparent) in config.intercept.iter().flat_map(ListenerKind::intercepted) {
            let socket = sockets.open_or(kind.listen(), |at| transparent::bind(at, is_transparent))?;
            if let Some(mark) = config.intercept.as_ref().and_then(segue_config::Intercept::own_mark) {
                // Connections inherit it, so that the guard can find them. Without the right, no link can be dialed either.
                let _refused = socket2::SockRef::from(&socket).set_mark(mark);
            }
            listeners.push((socket, kind));
        }
        let context = Arc::new(RelayContext::new(config, protocol, probe, sockets)?);
        Ok(Self { context, listeners })
    }

    pub fn context(&self) -> Arc<RelayContext> {
        self.context.clone()
    }

    /// Accepts links until `stop` is cancelled, then closes every link and saves its state. Snapshots in progress get up to
    /// `limits.drain_ms` to finish.
    pub async fn run(self, stop: CancellationToken) {
        let context = self.context;
        context.on_config();
        for (listener, kind) in self.listeners {
            accept::listen(&context, listener, kind);
        }
        let mut tasks = JoinSet::new();
        tasks.spawn(watch_own_release(context.clone(), stop.clone()));
        // It ends with the last link.
        tokio::spawn(master_link::watch(context.clone()));
        tasks.spawn(toggle::watch_temporary(context.clone(), stop.clone()));
        stop.cancelled().await;
        context.listeners.close_all();
        context.carried.save_scripts().await;
        if context.keeps_clients.load(Relaxed) {
            drain::drain_servers(&context).await;
        } else {
            context.carried.settle_for_exit().await;
            drain::drain(&context, |_| true).await;
            context.end_links();
            context.listeners.ended().await;
        }
        while tasks.join_next().await.is_some() {}
    }
}

async fn watch_own_release(context: Arc<RelayContext>, stop: CancellationToken) {
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            () = context.directory.watch_own_release() => {}
        }
        context.report_pipes();
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(OWN_RELEASE_PERIOD) => {}
        }
    }
}

/// The relay's interface to the rest of the sidecar. Code inside this crate calls the underlying functions directly, so that its
/// imports show what it depends on.
impl RelayContext {
    pub fn status(&self) -> Status {
        status::status(self)
    }

    pub fn translation(&self) -> TranslationStatus {
        status::translation(self)
    }

    pub fn losses(&self) -> LossesStatus {
        status::traffic::losses(self)
    }

    /// Opens a tap, through which an operator can watch the translation on live links.
    ///
    /// # Errors
    /// The filter refers to an unknown peer, rule or link, or too many taps are already open.
    pub fn tap(&self, filter: TapFilter, shows_values: bool) -> Result<Tap, String> {
        let peers = self.peer_names();
        let rules = self.protocol().rules();
        if let Some(peer) = filter.peer.as_ref().filter(|peer| !peers.iter().any(|known| **known == ***peer))
        {
            return Err(format!("peer = \"{peer}\": expected {}", settings::one_of(&peers)));
        }
        if let Some(rule) = filter.rule.as_ref().filter(|rule| !rules.contains(&rule.as_str())) {
            return Err(format!("rule = \"{rule}\": expected a name among {}", rules.join(", ")));
        }
        let link = filter.link.map(|id| {
            let link = self.links.get(id);
            link.ok_or_else(|| format!("link = {id}: no such link is open; segue status lists them"))
        });
        let ended = link.transpose()?.map(|link| link.ended.clone());
        self.taps.add(filter, shows_values, ended)
    }

    pub fn gather_metrics(&self) -> Vec<MetricFamily> {
        status::gather_metrics(self)
    }

    /// Returns the status of the replication links, for use by an upgrade's gates.
    pub fn replication_status(&self) -> ReplicationStatus {
        status::replication_status(self)
    }

    /// Returns two counts since startup: the client connections that were moved to a new master, and those that had to be closed
    /// instead.
    pub fn carried_and_closed(&self) -> [u64; 2] {
        ["carried", "closed"]
            .map(|outcome| self.metrics.master_link_moves.with_label_values(&[outcome]).get())
    }

    /// Starts forwarding new clients that connect to these addresses of the local server to the current master. An empty list
    /// lets clients reach the local server again.
    #[doc(hidden)]
    pub fn serve_fixed_address(&self, addresses: Vec<SocketAddr>, replica_hosts: Vec<IpAddr>) {
        self.fixed_address.set(addresses, replica_hosts);
    }

    /// Sets the TLS settings with which the fixed address accepts clients.
    ///
    /// # Errors
    /// The TLS files can't be used.
    #[doc(hidden)]
    pub fn set_client_ports(&self, ports: Vec<ClientPort>) -> std::io::Result<()> {
        self.fixed_address.set_ports(ports)
    }

    /// Returns the number of applications' connections that this sidecar is carrying.
    #[doc(hidden)]
    pub fn carried_clients(&self) -> usize {
        self.carried.count()
    }

    #[doc(hidden)]
    pub fn serves_fixed_address(&self) -> bool {
        self.fixed_address.is_served()
    }

    /// Returns whether a new connection from this address would be forwarded to the master; see [`fixed_address::would_divert`].
    #[doc(hidden)]
    pub fn would_divert(&self, from: IpAddr) -> bool {
        fixed_address::would_divert(self, from)
    }

    /// Allows or forbids lossy translation on new links. It is allowed during a rollback whose losses the operator has accepted.
    pub fn accept_losses(&self, accepts_losses: bool) {
        if self.sessions.translation.accept_losses(accepts_losses) {
            self.sessions.refusals.clear();
        }
    }

    /// Returns the number of user-visible data losses since startup, including those that a rollback would cause.
    pub fn data_losses(&self) -> u64 {
        self.sessions.losses.data_totals().all
    }

    /// Like [`Self::data_losses`], but also returns how many of those losses would occur only on a rollback.
    pub fn data_totals(&self) -> DataLosses {
        self.sessions.losses.data_totals()
    }

    /// Returns the connected peers that are missing content, because translation for an older release had to drop it.
    pub fn lacking(&self) -> Vec<PeerName> {
        toggle::lacking(self)
    }

    /// Stops restricting links to the old release's formats during an upgrade, because that release can't represent `content`;
    /// see [`upgrade_pin::yield_pin`].
    pub fn yield_pin(self: &Arc<Self>, content: &str) {
        upgrade_pin::yield_pin(self, content, None);
    }

    /// Returns the position of the replication stream from the local server to a replica, if this sidecar rewrites that stream.
    pub fn position_of(&self, replica: &PeerName) -> Option<StreamPosition> {
        let own = self.directory.own_name().clone();
        match self.links.followed_between([Some(replica.clone()), Some(own)]) {
            Followed::Rewritten(position) => position,
            Followed::Unchanged | Followed::Unknown => None,
        }
    }

    /// Returns whether the local server's cluster bus messages to a replica pass through this sidecar.
    pub fn carries_bus_to(&self, replica: &PeerName) -> bool {
        self.links.has_bus(&[Some(self.directory.own_name().clone()), Some(replica.clone())])
    }

    /// Returns whether `replica` replicates from the local server through this sidecar. Returns `None` if that can't be
    /// determined, because no replica is connected or one of the connected replicas isn't a configured peer.
    pub fn carries(&self, replica: &PeerName) -> Option<bool> {
        let own = self.directory.own_name();
        let links = self.links.all();
        let names = links.iter().filter(|link| link.is_replication()).map(|link| link.names());
        let dialers: Vec<_> =
            names.filter(|[_, master]| master.as_ref() == Some(own)).map(|[dialer, _]| dialer).collect();
        if dialers.iter().flatten().any(|dialer| dialer == replica) {
            return Some(true);
        }
        let is_configured = |dialer: &Option<PeerName>| {
            dialer.as_ref().is_some_and(|name| self.directory.store_of(name).is_some())
        };
        (!dialers.is_empty() && dialers.iter().all(is_configured)).then_some(false)
    }

    /// Returns each peer's latest refusal, unless it is older than `age_max` or the peer has successfully reconnected since.
    pub fn refused_peers(&self, age_max: Duration) -> Vec<RefusalStatus> {
        let own = self.directory.own_name();
        let links = self.links.all();
        self.sessions.refusals.of_peers(age_max, Instant::now(), |peer, listen, refused_at| {
            links.iter().any(|link| {
                link.accepted() > refused_at
                    && link.listen.to_string() == listen
                    && link.info().verdict.is_some()
                    && !link.snapshot_under_way.load(Relaxed)
                    && link.peer(own).as_ref() == Some(peer)
            })
        })
    }

    /// Queries the local server for its release, refreshing the cached value.
    pub async fn ask_own_release(&self) {
        self.directory.own_release().await;
    }

    /// Returns the modules known to be loaded on the cluster's servers that `release` doesn't bundle. Each is listed with its
    /// version as reported by `MODULE LIST`.
    pub fn modules_to_load(&self, release: &Release) -> Vec<String> {
        let directory = &self.directory;
        let nodes = directory.names().into_iter().chain([directory.own_name().clone()]);
        let known: Vec<_> = nodes.filter_map(|node| directory.last_known(&node)).collect();
        let mut names = BTreeSet::new();
        for store in &known {
            for module in store.capabilities.modules().into_iter().flatten() {
                // One that is built into the current release wasn't loaded by anybody, and can't be loaded into another.
                let is_built_in = |release| self.protocol().brings_module(&module.name, release);
                if !is_built_in(release) && !is_built_in(&store.release) {
                    names.insert(format!("{} {}", module.name, module.version));
                }
            }
        }
        names.into_iter().collect()
    }

    /// Checks that the local server could replicate from `address`. This includes a short wait, because a sidecar that can't
    /// reach its server accepts the connection and then closes it immediately.
    ///
    /// # Errors
    /// The connection fails or is closed immediately.
    pub async fn try_dial(&self, address: &StoreAddress) -> io::Result<()> {
        let ConnectOptions { mark, limit, .. } = self.directory.connect_options(address).await;
        let mut stream = net::dial_with(&address.to_string(), mark, limit).await?;
        match tokio::time::timeout(CLOSED_WITHIN, stream.read(&mut [0])).await {
            Ok(Ok(0)) => Err(io::Error::other("the connection is closed at once")),
            Ok(Err(error)) => Err(error),
            Ok(Ok(_)) | Err(_) => Ok(()),
        }
    }

    /// Changes the translation settings and closes the affected links; see [`toggle::set_translation`].
    ///
    /// # Errors
    /// A value is invalid, or the change is not forced and would disconnect a peer that runs an older release.
    pub fn set_translation(&self, change: TranslationChange) -> Result<TranslationStatus, ChangeError> {
        toggle::set_translation(self, change)
    }

    /// Like [`Self::set_translation`], but for a change made directly by an operator. Unless forced, it also rejects switching to
    /// `loss = "refuse"` for a peer that already has losses.
    ///
    /// # Errors
    /// Same as [`Self::set_translation`].
    pub fn set_translation_by_operator(
        &self,
        change: TranslationChange,
    ) -> Result<TranslationStatus, ChangeError> {
        toggle::set_by_operator(self, change)
    }

    /// Returns the most recent entries of the translation audit log, newest first, and whether older ones exist.
    ///
    /// # Errors
    /// The audit log can't be read.
    pub fn recorded_translation_changes(
        &self,
        entries_max: usize,
    ) -> io::Result<(Vec<TranslationAuditEntry>, bool)> {
        self.sessions.translation.recorded_changes(entries_max)
    }

    /// Changes the permanent translation settings, which apply once any temporary settings have expired.
    ///
    /// # Errors
    /// Same as [`Self::set_translation`].
    pub fn set_lasting_translation(&self, change: &TranslationChange) -> Result<(), ChangeError> {
        toggle::set_lasting(self, change)
    }

    /// Cancels the temporary translation settings that were made by `who`.
    pub fn end_translation_of(&self, who: &str) {
        toggle::end_translation_of(self, who, TermEnding::Replaced);
    }

    /// Applies a new config while links are up; see [`reload::reload`].
    ///
    /// # Errors
    /// The config can't be applied while links are up. In that case nothing is changed.
    pub fn reload(self: &Arc<Self>, config: Config) -> Result<(), ReloadError> {
        reload::reload(self, config)
    }

    /// Records the outcome of a reload in the status and the metrics, and returns the updated config status.
    ///
    /// # Errors
    /// Passes on the reload's error.
    pub fn record_reload(&self, outcome: Result<(), String>) -> Result<ConfigStatus, String> {
        reload::record_reload(self, outcome)
    }

    /// Limits all links to the formats of `release`, or lifts the limit if it is `None`; see [`upgrade_pin::pin_release`].
    pub fn pin_release(self: &Arc<Self>, release: Option<Release>, who: &str) {
        upgrade_pin::pin_release(self, release, who);
    }

    /// Stops restricting links to the old release's formats, but leaves existing replication links open; see
    /// [`upgrade_pin::unpin`].
    pub fn unpin(self: &Arc<Self>, who: &str) {
        upgrade_pin::unpin(self, who);
    }

    /// Closes this replica's links if they still translate for an outdated release; see [`upgrade_pin::reconnect_replica`].
    pub fn reconnect_replica(self: &Arc<Self>, replica: Option<PeerName>) {
        upgrade_pin::reconnect_replica(self, replica);
    }

    /// Sets the master on which the mesh has agreed, which links to the master prefer to any other claimant.
    #[doc(hidden)]
    pub fn set_agreed_master(&self, master: Option<PeerName>) {
        self.unfit_masters.set_agreed(master.clone());
        self.master.set_agreed(master);
    }

    /// Marks the config as inferred rather than written by an operator, so it may be wrong. If a server can't be queried or TLS
    /// fails, replication then passes through unchanged, as it would without Segue. The local server is expected to start after
    /// the sidecar.
    #[doc(hidden)]
    pub fn distrust_config(&self) {
        self.distrust_config_unless(Box::new(|| None));
    }

    /// Like [`Self::distrust_config`], but such links stay refused while `converted_for` returns the release for which the
    /// server's files were converted.
    #[doc(hidden)]
    pub fn distrust_config_unless(&self, converted_for: step_aside::ConvertedFor) {
        self.step_aside.allow(converted_for);
        self.directory.expect_own_start();
    }

    /// Makes [`Relay::run`] leave client connections open when it stops. The caller must then call [`Self::serve_clients`].
    pub fn keep_clients(&self) {
        self.keeps_clients.store(true, Relaxed);
    }

    /// After the relay has stopped, waits until its last client has disconnected.
    pub async fn serve_clients(&self) {
        drain::serve_clients(self).await;
    }

    /// Liveness check that completes once every link worker thread has responded.
    pub async fn responds(&self) {
        self.listeners.workers.respond().await;
    }

    /// Immediately closes every link, including those that are still being established.
    pub fn end_links(&self) {
        self.stop.cancel();
    }
}

/// Returns every reason for which a link can be refused: the labels of `segue_refusals_total{reason}`.
pub fn refusal_reasons() -> impl Iterator<Item = &'static str> {
    // At the other limits, connections wait, fail without a refusal, or are copied in another way.
    let limits = Limit::ALL.into_iter().filter(|limit| !matches!(limit, Limit::Pipes | Limit::DialTime));
    Refusal::LABELS
        .into_iter()
        .chain([
            unfit_master::EMPTY,
            unfit_master::DEPOSED,
            unfit_master::RESTARTED,
            unfit_master::UNKEPT,
            step_aside::UNKNOWN_TLS,
        ])
        .chain(RouteError::LABELS)
        .chain(TlsError::LABELS)
        .chain(limits.map(Limit::reason))
}
