//! The data path: accepts links, runs each through a session of its protocol, and copies what needs no translation.
//! Knows protocols only by [`segue_core::Protocol`].
//!
//! | module | holds |
//! |---|---|
//! | here | [`Relay`], and the methods of [`RelayContext`] for the rest of the sidecar |
//! | `accept` | a connection from its acceptance to the end of its link |
//! | `route` | where a connection goes |
//! | `connect` | both ends of a link, connected, with TLS |
//! | `link` | one live link, and the table of all |
//! | `session_host` | answers a session's questions, records its notes |
//! | `notices` | log lines about the servers of a link |
//! | `tap` | shows operators what is translated |
//! | `pump` | moves bytes through a session |
//! | `copy`, `copy_tls` | copy bytes that need no session |
//! | `context` | what links share |
//! | `admission` | limits on links, buffers, pipes and files |
//! | `listeners`, `workers` | listening sockets; the threads that links run on |
//! | `handover` | how a replica is linked to its master, for the messages by which a cluster moves the role |
//! | `role_order` | keeps the messages that tell a server's role in order across its links |
//! | `master_link` | carries the clients of links with `to = "master"` to a new master |
//! | `fixed_address` | makes the server's own address such a link while the role is away |
//! | `pairing` | joins the two links of a dual-channel sync |
//! | `empty_master` | refuses a full sync that would wipe a replica during an upgrade |
//! | `refusals` | recent refusals, and their back-off |
//! | `translation` | mode, loss policy and pin, and who changed them |
//! | `settings`, `setting` | what an operator has set, until the next change or for a while |
//! | `audit_file` | who changed it, when and why |
//! | `pin_file`, `temporary_file` | keep the pin, and what holds for a while, over a restart |
//! | `upgrade_pin` | pins links to the release that an upgrade comes from |
//! | `reload`, `toggle` | apply a new config, and an operator's settings, while links are up |
//! | `step_aside` | passes links that a guessed config would refuse for good |
//! | `drain` | ends links, those with a snapshot under way last |
//! | `status`, `metrics`, `loss_report` | reported to operators |
//! | `stream_state` | saved for a replica's next link |
//!
//! Internal crate. It may depend on `store` and the crates below it, but on no translator or server family.

mod accept;
mod admission;
mod audit_file;
mod connect;
mod context;
mod copy;
mod copy_tls;
mod drain;
mod empty_master;
mod fixed_address;
mod handover;
mod legacy;
mod link;
mod listeners;
mod loss_report;
mod master_link;
mod metrics;
mod notices;
mod pairing;
mod pin_file;
mod pump;
mod refusals;
mod reload;
mod role_order;
mod route;
mod session_host;
mod setting;
mod settings;
mod status;
mod step_aside;
pub mod stream_state;
mod tap;
mod temporary_file;
mod toggle;
mod translation;
mod upgrade_pin;
mod workers;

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
    net::{self, Listeners, transparent},
    tls::TlsError,
};
use segue_config::{Config, StoreAddress};
use segue_core::{PeerName, Protocol, Refusal, Release, StreamPosition};
use segue_store::driver::{ConnectOptions, Probe};
use tokio::{io::AsyncReadExt, task::JoinSet};
use tokio_util::sync::CancellationToken;

use admission::Limit;
pub use context::{RelayContext, StartError};
use handover::Followed;
pub use loss_report::DataLosses;
pub use loss_report::OTHER as LOSSES_UNLISTED;
pub use metrics::Metrics;
pub use reload::ReloadError;
use route::{ListenerKind, RouteError};
pub use status::{ReplicationLink, ReplicationStatus};
pub use tap::{Tap, TapFilter};
pub use toggle::ChangeError;

#[doc(hidden)]
pub use crate::legacy::*;

/// Time in which a sidecar closes a connection whose far end refuses it.
const CLOSED_WITHIN: Duration = Duration::from_millis(200);
/// Time between two requests to this node's server for its release, which the status shows. Each new link asks as well.
const OWN_RELEASE_PERIOD: Duration = Duration::from_secs(10);

/// The relay before it accepts links.
pub struct Relay {
    context: Arc<RelayContext>,
    listeners: Vec<(TcpListener, ListenerKind)>,
}

impl Relay {
    /// Opens the listening sockets and starts the threads that links run on. Must be called on the runtime that the
    /// relay is to run on.
    ///
    /// # Errors
    /// An address can't be listened on, the state directory can't be made or read, or the system gives no threads.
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

    /// Accepts links until `stop`, then ends every link and saves its state. Snapshots under way may finish within
    /// `limits.drain_ms`.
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

/// The relay as the rest of the sidecar uses it. Files of this module call the functions themselves, so that their
/// imports show what they depend on.
impl RelayContext {
    pub fn status(&self) -> Status {
        status::status(self)
    }

    pub fn translation(&self) -> TranslationStatus {
        status::translation(self)
    }

    pub fn losses(&self) -> LossesStatus {
        let shadow = Some(self.sessions.shadow_losses.snapshot()).filter(|shadow| shadow.total > 0);
        LossesStatus { shadow: shadow.map(Box::new), ..self.sessions.losses.snapshot() }
    }

    /// Lets an operator watch what is translated on live links from now on.
    ///
    /// # Errors
    /// The filter names something that does not exist, or too many watch already.
    pub fn tap(&self, filter: TapFilter, shows_values: bool) -> Result<Tap, String> {
        let (peers, rules) = (self.peer_names(), self.protocol().rules());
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

    /// Returns the replication links for the gates of an upgrade.
    pub fn replication_status(&self) -> ReplicationStatus {
        status::replication_status(self)
    }

    /// Returns how many connections were carried across a switchover since the start, and how many were closed instead.
    pub fn carried_and_closed(&self) -> [u64; 2] {
        ["carried", "closed"]
            .map(|outcome| self.metrics.master_link_moves.with_label_values(&[outcome]).get())
    }

    /// Leads new clients of these addresses of this node's server to the master. Without any, they reach that server again.
    #[doc(hidden)]
    pub fn serve_fixed_address(&self, addresses: Vec<SocketAddr>, replica_hosts: Vec<IpAddr>) {
        self.fixed_address.set(addresses, replica_hosts);
    }

    #[doc(hidden)]
    pub fn serves_fixed_address(&self) -> bool {
        self.fixed_address.is_served()
    }

    /// See [`fixed_address::would_divert`].
    #[doc(hidden)]
    pub fn would_divert(&self, from: IpAddr) -> bool {
        fixed_address::would_divert(self, from)
    }

    /// Lets new links leave content out, while a rollback runs whose losses the operator has accepted.
    pub fn accept_losses(&self, accepts_losses: bool) {
        self.sessions.translation.accept_losses(accepts_losses);
    }

    /// Returns how often content that a user would miss was omitted since the start, or would be by a rollback.
    pub fn data_losses(&self) -> u64 {
        self.sessions.losses.data_totals().all
    }

    /// Returns the same, with the number of losses among them that only a rollback causes.
    pub fn data_totals(&self) -> DataLosses {
        self.sessions.losses.data_totals()
    }

    /// Returns the linked peers on whose links content was omitted for an older server.
    pub fn lacking(&self) -> Vec<PeerName> {
        toggle::lacking(self)
    }

    /// See [`upgrade_pin::yield_pin`].
    pub fn yield_pin(self: &Arc<Self>, content: &str) {
        upgrade_pin::yield_pin(self, content, None);
    }

    /// Returns how far the stream from this node's server to a replica has come, if it is rewritten here.
    pub fn position_of(&self, replica: &PeerName) -> Option<StreamPosition> {
        let own = self.directory.own_name().clone();
        match self.links.followed_between([Some(replica.clone()), Some(own)]) {
            Followed::Rewritten(position) => position,
            Followed::Unchanged | Followed::Unknown => None,
        }
    }

    /// Returns whether the messages of this node's server to a replica on the bus pass this sidecar.
    pub fn carries_bus_to(&self, replica: &PeerName) -> bool {
        self.links.has_bus(&[Some(self.directory.own_name().clone()), Some(replica.clone())])
    }

    /// Returns whether a replica is among those that replicate from this node's server by this sidecar, or `None` if that is not known: there
    /// are none, or one of them has no name in the config.
    pub fn carries(&self, replica: &PeerName) -> Option<bool> {
        let (own, links) = (self.directory.own_name(), self.links.all());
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

    /// Returns the newest refusal of each peer, if it is no older than `age_max` and the peer was not linked since.
    pub fn refused_peers(&self, age_max: Duration) -> Vec<RefusalStatus> {
        let (own, links) = (self.directory.own_name(), self.links.all());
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

    /// Asks this node's server for its release, so that the last known one is up to date.
    pub async fn ask_own_release(&self) {
        self.directory.own_release().await;
    }

    /// Returns the modules of the nodes' servers that a release does not bring by itself, as far as they are known here, each with its
    /// version as `MODULE LIST` has it.
    pub fn modules_to_load(&self, release: &Release) -> Vec<String> {
        let directory = &self.directory;
        let nodes = directory.names().into_iter().chain([directory.own_name().clone()]);
        let known: Vec<_> = nodes.filter_map(|node| directory.last_known(&node)).collect();
        let modules = known.iter().filter_map(|store| store.capabilities.modules()).flatten();
        let modules = modules.filter(|module| !self.protocol().brings_module(&module.name, release));
        let names: BTreeSet<_> =
            modules.map(|module| format!("{} {}", module.name, module.version)).collect();
        names.into_iter().collect()
    }

    /// Checks that an address leads to something that this node's server could replicate from. A sidecar that can't reach the server
    /// behind it accepts the connection and closes it at once.
    ///
    /// # Errors
    /// Nobody accepts the connection, or it is closed.
    pub async fn try_dial(&self, address: &StoreAddress) -> io::Result<()> {
        let ConnectOptions { mark, limit, .. } = self.directory.connect_options(address).await;
        let mut stream = net::dial_with(&address.to_string(), mark, limit).await?;
        match tokio::time::timeout(CLOSED_WITHIN, stream.read(&mut [0])).await {
            Ok(Ok(0)) => Err(io::Error::other("the connection is closed at once")),
            Ok(Err(error)) => Err(error),
            Ok(Ok(_)) | Err(_) => Ok(()),
        }
    }

    /// See [`toggle::set_translation`].
    ///
    /// # Errors
    /// A value is not valid, or a peer of an older release would lose its link and the change is not forced.
    pub fn set_translation(&self, change: TranslationChange) -> Result<TranslationStatus, ChangeError> {
        toggle::set_translation(self, change)
    }

    /// Does the same for an operator, who is asked before an older server loses its link.
    ///
    /// # Errors
    /// As [`Self::set_translation`].
    pub fn set_translation_by_operator(
        &self,
        change: TranslationChange,
    ) -> Result<TranslationStatus, ChangeError> {
        toggle::set_by_operator(self, change)
    }

    /// Returns the newest recorded changes of the translation, newest first, and whether there are older ones.
    ///
    /// # Errors
    /// The file of the records can't be read.
    pub fn recorded_translation_changes(
        &self,
        entries_max: usize,
    ) -> io::Result<(Vec<TranslationAuditEntry>, bool)> {
        self.sessions.translation.recorded_changes(entries_max)
    }

    /// Changes what holds once the temporary settings of the translation have ended.
    ///
    /// # Errors
    /// As [`Self::set_translation`].
    pub fn set_lasting_translation(&self, change: &TranslationChange) -> Result<(), ChangeError> {
        toggle::set_lasting(self, change)
    }

    /// Ends the temporary settings of the translation that this author has made.
    pub fn end_translation_of(&self, who: &str) {
        toggle::end_temporary(self, |term| term.who == who);
    }

    /// See [`reload::reload`].
    ///
    /// # Errors
    /// The config can't be applied while links are up. Nothing has changed then.
    pub fn reload(self: &Arc<Self>, config: Config) -> Result<(), ReloadError> {
        reload::reload(self, config)
    }

    /// Records the outcome of a reload for status and metric, and returns it.
    ///
    /// # Errors
    /// The error of the reload.
    pub fn record_reload(&self, outcome: Result<(), String>) -> Result<ConfigStatus, String> {
        reload::record_reload(self, outcome)
    }

    /// See [`upgrade_pin::pin_release`].
    pub fn pin_release(self: &Arc<Self>, release: Option<Release>, who: &str) {
        upgrade_pin::pin_release(self, release, who);
    }

    /// See [`upgrade_pin::unpin`].
    pub fn unpin(self: &Arc<Self>, who: &str) {
        upgrade_pin::unpin(self, who);
    }

    /// See [`upgrade_pin::reconnect_replica`].
    pub fn reconnect_replica(self: &Arc<Self>, replica: Option<PeerName>) {
        upgrade_pin::reconnect_replica(self, replica);
    }

    /// Lets replication pass unchanged, as it would without Segue, where a server can't be queried or TLS fails. The node's own server
    /// is expected to start later.
    #[doc(hidden)]
    pub fn distrust_config(&self) {
        self.step_aside.allow();
        self.directory.expect_own_start();
    }

    /// Makes [`Relay::run`] leave the connections of clients open when it stops. [`Self::serve_clients`] has to follow.
    pub fn keep_clients(&self) {
        self.keeps_clients.store(true, Relaxed);
    }

    /// Waits until the last client of a stopped relay has left.
    pub async fn serve_clients(&self) {
        drain::serve_clients(self).await;
    }

    /// Returns once every thread of the links has responded.
    pub async fn responds(&self) {
        self.listeners.workers.respond().await;
    }

    /// Ends every link at once, and each that is about to open.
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
        .chain([empty_master::REASON])
        .chain(RouteError::LABELS)
        .chain(TlsError::LABELS)
        .chain(limits.map(Limit::reason))
}
