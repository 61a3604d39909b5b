//! State shared by all links.

use std::{
    io,
    sync::{Arc, atomic::AtomicBool},
    time::{Instant, SystemTime, UNIX_EPOCH},
};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, MutexGuard};
use segue_api::{ConfigStatus, RefusalStatus};
use segue_base::{
    log_throttle::LogThrottle,
    net::Listeners,
    tls::{self, TlsError},
};
use segue_config::{self as config, Config};
use segue_core::{PeerName, Protocol, Side, Verdict};
use segue_store::{directory::NodeDirectory, driver::Probe, master_finder::MasterFinder};
use tokio_util::sync::CancellationToken;

use super::{
    fixed_address::FixedAddress,
    link::{Link, LinkTable},
    master_link::Carried,
    translation::Translation,
};
use crate::{
    link::{
        admission::{Admission, Limit},
        listeners::ListenerSet,
    },
    replication::{
        pairing::Pairing, refusals::Refusals, role_order::RoleOrders, step_aside::StepAside,
        unfit_master::UnfitMasters,
    },
    status::{loss_report::LossReport, metrics::Metrics, tap::Taps, traffic::ReplicatedBytes},
    transfer::stream_state::StreamStates,
    translation::settings::Settings,
};

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("metrics: {0}")]
    Metrics(#[from] prometheus::Error),
}

/// State shared by all links. It is also the relay's interface to the rest of the sidecar.
pub struct RelayContext {
    config: ArcSwap<Config>,
    config_status: Mutex<ConfigStatus>,
    pub(super) protocol: Arc<dyn Protocol>,
    pub(super) directory: Arc<NodeDirectory>,
    pub(super) tls: Arc<tls::ReloadingKeys>,
    pub(super) links: LinkTable,
    pub(super) admission: Admission,
    pub(super) listeners: ListenerSet,
    pub(super) sessions: SessionServices,
    pub(super) master: MasterFinder,
    pub(super) carried: Carried,
    pub(super) fixed_address: FixedAddress,
    pub(super) taps: Taps,
    pub(super) metrics: Metrics,
    log_throttle: LogThrottle,
    pub(super) started: Instant,
    pub(super) unfit_masters: UnfitMasters,
    /// True if clients stay connected when the relay stops.
    pub(super) keeps_clients: AtomicBool,
    pub(super) step_aside: StepAside,
    /// When cancelled, closes every link, including those that are still being established.
    pub(super) stop: CancellationToken,
}

/// Shared services that answer the queries of protocol sessions and record the events that they report.
pub struct SessionServices {
    pub stream_states: StreamStates,
    pub pairing: Pairing,
    pub role_orders: RoleOrders,
    pub refusals: Refusals,
    pub losses: LossReport,
    /// Losses found by shadow translation, a dry run for another release. They are only counted: the replicas still receive
    /// everything.
    pub shadow_losses: LossReport,
    pub replicated: ReplicatedBytes,
    pub translation: Translation,
}

impl RelayContext {
    pub(super) fn new(
        config: Config,
        protocol: Arc<dyn Protocol>,
        probe: Option<Arc<dyn Probe>>,
        sockets: Arc<Listeners>,
    ) -> Result<Self, StartError> {
        let metrics = Metrics::new()?;
        let tls = Arc::new(tls::ReloadingKeys::new(config.tls.clone(), metrics.tls_renewals.clone()));
        let sessions = SessionServices {
            stream_states: StreamStates::open(&config.state.dir)?,
            pairing: Pairing::default(),
            role_orders: RoleOrders::default(),
            refusals: Refusals::default(),
            losses: LossReport::new(),
            shadow_losses: LossReport::new(),
            replicated: ReplicatedBytes::default(),
            translation: Translation::new(&config.translation, &config.state.dir)?,
        };
        sessions.translation.restore_temporary(unix_now_s());
        Ok(Self {
            config_status: Mutex::new(ConfigStatus {
                loaded_at_unix_s: unix_now_s(),
                last_error: None,
                warnings: Vec::new(),
            }),
            directory: Arc::new(NodeDirectory::new(&config, protocol.clone(), probe, tls.clone())),
            protocol,
            tls,
            links: LinkTable::default(),
            admission: Admission::new(&config.limits),
            listeners: ListenerSet::new(sockets)?,
            sessions,
            master: MasterFinder::default(),
            carried: Carried::new(config.state.dir.clone()),
            fixed_address: FixedAddress::default(),
            taps: Taps::default(),
            metrics,
            log_throttle: LogThrottle::default(),
            started: Instant::now(),
            unfit_masters: UnfitMasters::default(),
            keeps_clients: AtomicBool::new(false),
            step_aside: StepAside::default(),
            stop: CancellationToken::new(),
            config: ArcSwap::from_pointee(config),
        })
    }

    /// Returns the current config. A reload replaces it.
    pub fn config(&self) -> Arc<Config> {
        self.config.load_full()
    }

    pub fn protocol(&self) -> &dyn Protocol {
        &*self.protocol
    }

    /// Returns the directory of this node and its peers, which is used to reach their servers.
    pub fn directory(&self) -> Arc<NodeDirectory> {
        self.directory.clone()
    }

    /// Returns the names of all peers that are configured or have an open link.
    pub(super) fn peer_names(&self) -> Vec<PeerName> {
        let own = self.directory.own_name();
        let linked = self.links.all().into_iter().filter_map(|link| link.peer(own));
        let mut peers: Vec<_> = self.directory.names().into_iter().chain(linked).collect();
        peers.retain(|peer| peer != own);
        peers.sort();
        peers.dedup();
        peers
    }

    /// Locks the config status, which records when the config was loaded and why the last reload failed.
    pub(super) fn config_status(&self) -> MutexGuard<'_, ConfigStatus> {
        self.config_status.lock()
    }

    #[doc(hidden)]
    pub fn has_refused_reload(&self) -> bool {
        self.config_status().last_error.is_some()
    }

    pub(super) fn set_config(&self, config: Config) {
        self.tls.replace(config.tls.clone());
        self.directory.replace(&config);
        self.config.store(Arc::new(config));
        self.on_config();
    }

    /// Logs the current config's warnings and applies its limits.
    pub(super) fn on_config(&self) {
        let config = self.config();
        for config::Problem { line, place, message } in &config.warnings {
            tracing::warn!(line, place, message, "the config has a problem");
        }
        self.admission.set_limits(&config.limits);
    }

    /// Rate-limits a log line. Returns `None` if a line of this kind was logged recently, or else the number of lines suppressed
    /// since the last one.
    pub(super) fn log_allowed(&self, kind: &str) -> Option<u64> {
        self.log_throttle.allow(kind, Instant::now())
    }

    pub(super) fn count_limit_hit(&self, limit: Limit) {
        self.metrics.limit_hits.with_label_values(&[limit.key()]).inc();
    }

    /// Records a refused link in the metrics, the log and the list of recent refusals.
    pub(super) fn refuse(
        &self,
        link: u64,
        configured: &config::Link,
        peer: Option<PeerName>,
        reason: &str,
        detail: String,
    ) {
        self.metrics.refusals.with_label_values(&[reason]).inc();
        let peer_text = peer.as_deref().unwrap_or("-");
        if let Some(unsaid) = self.log_allowed(&format!("refused {reason} {peer_text}")) {
            tracing::warn!(link, listen = %configured.listen, peer = peer_text, reason, detail, unsaid, "link refused");
        }
        let refusal = RefusalStatus {
            at_unix_s: unix_now_s(),
            listen: configured.listen.to_string(),
            peer: peer.as_ref().map(ToString::to_string),
            reason: reason.to_owned(),
            detail,
            count: 1,
        };
        self.sessions.refusals.record(peer, refusal, Instant::now());
    }

    /// Records that a link was refused because a limit was reached.
    pub(super) fn refuse_at_limit(
        &self,
        link: u64,
        configured: &config::Link,
        peer: Option<PeerName>,
        limit: Limit,
        detail: String,
    ) {
        self.count_limit_hit(limit);
        self.refuse(link, configured, peer, limit.reason(), detail);
    }

    /// Records that a link was refused because TLS failed on one side. If that side simply disconnected before the handshake,
    /// this is only logged.
    pub(super) fn refuse_tls(
        &self,
        link: u64,
        configured: &config::Link,
        peer: Option<PeerName>,
        (side, address): (Side, &str),
        error: &TlsError,
    ) {
        if matches!(error, TlsError::TimedOut(_)) {
            self.count_limit_hit(Limit::TlsHandshakeTime);
        }
        match error.label() {
            Some(reason) => {
                // Other links are dialed by strangers, whose failures say nothing about the config.
                if matches!(configured.to, config::LinkTarget::Peer(_)) {
                    self.step_aside.on_tls_failure();
                }
                self.refuse(link, configured, peer, reason, format!("{side} {address}: {error}"));
            }
            None => {
                tracing::debug!(link, listen = %configured.listen, %side, address, %error, "link ended before TLS began");
            }
        }
    }

    /// Closes a link if a change to the operator's translation settings affects it. `before` holds the settings under which the
    /// link was set up.
    pub(super) fn end_if_changed(&self, link: &Link, before: &Settings) {
        // Buses and clients follow the settings of the node.
        let peer = link.peer(self.directory.own_name()).filter(|_| link.is_replication());
        let before = before.of(peer.as_ref());
        let after = self.sessions.translation.settings().of(peer.as_ref());
        let verdict = link.info().verdict.clone();
        let is_concerned = match verdict {
            Some(Verdict::Rewrite) => after != before,
            Some(_) => after.mode != before.mode && !self.protocol.releases().is_empty(),
            // Checked again when the link is decided.
            None => false,
        };
        if is_concerned {
            link.end.cancel();
        }
    }

    /// Adds a link's not yet reported byte counts to the metrics.
    pub(super) fn report_bytes(&self, link: &Link) {
        let peer = link.peer(self.directory.own_name());
        let peer = peer.as_deref().unwrap_or("");
        for (side, bytes) in link.take_unreported_bytes() {
            self.metrics.link_bytes.with_label_values(&[peer, side.label()]).inc_by(bytes);
            if side == Side::Listener && link.is_replication() {
                self.sessions.replicated.add(link, bytes);
            }
        }
    }

    /// Counts and logs how often the pipe pool was exhausted. This is done periodically to keep it off the links' fast path.
    pub(super) fn report_pipes(&self) {
        let refused = self.admission.pipes.take_refused();
        if refused == 0 {
            return;
        }
        self.metrics.limit_hits.with_label_values(&[Limit::Pipes.key()]).inc_by(refused);
        if let Some(unsaid) = self.log_allowed("pipes") {
            let pipes_max = self.admission.pipes.pipes_max();
            tracing::warn!(pipes_max, reads = refused, unsaid, "all pipes are in use, bytes are copied");
        }
    }
}

/// Returns the seconds since the Unix epoch.
pub(super) fn unix_now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
