//! The shared handle through which the admin API and the signal handlers access the running sidecar.

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use prometheus::proto::MetricFamily;
use segue_agent::{
    self as agent, control::UpgradeControl, evidence::rehearsal, metrics::UpgradeMetrics,
    reports::loss_counter::LossCounters,
};
use segue_api::{
    AUDIT_SHOWN_MAX, CertificateStatus, ConfigStatus, LossesStatus, Status, TranslationAuditEntry,
    TranslationChange, TranslationStatus, upgrade::RehearsalStatus,
};
use segue_config::{Additions, Admin, KnownProtocol, Settings};
use segue_consensus::raft;
use segue_relay::{ChangeError, RelayContext, Tap, TapFilter};

use super::{SetLogLevel, metrics::ProcessMetrics};
use crate::{
    admin::{self, ChangeRefused, ChangeRefusedKind, UpgradeUnavailable},
    registry,
};

pub struct SidecarHandle {
    pub relay: Arc<RelayContext>,
    /// Cleared when the sidecar begins to shut down and drain its links.
    pub accepting: AtomicBool,
    pub config_file: PathBuf,
    /// The active settings that are stored outside `Config`, because adding fields to that type would break its public API.
    pub additions: Arc<ArcSwap<Additions>>,
    pub set_log_level: SetLogLevel,
    /// Serializes config reloads, which both signals and the admin API can trigger.
    pub reloading: Mutex<()>,
    pub mesh: ArcSwap<MeshState>,
    /// The upgrade loss counters. Initialized once this process holds the node's mesh lock.
    pub losses: OnceLock<Arc<LossCounters>>,
    pub upgrade_metrics: UpgradeMetrics,
    pub mesh_metrics: Option<raft::Metrics>,
    pub agent_metrics: Option<agent::Metrics>,
    pub process_metrics: ProcessMetrics,
}

/// The sidecar's mesh membership status.
pub enum MeshState {
    /// No mesh is configured.
    Off,
    /// The sidecar has not joined the mesh yet. Holds the reason.
    Joining(String),
    /// The sidecar has joined the mesh. It stays in this state if it drops out temporarily, so that the last known upgrade status
    /// remains available.
    Joined(Arc<dyn UpgradeControl>),
}

impl SidecarHandle {
    pub fn set_joined(&self, control: Arc<dyn UpgradeControl>) {
        self.mesh.store(Arc::new(MeshState::Joined(control)));
    }

    /// Records why the sidecar can't join the mesh. This has no effect once it has joined, so that the last known state stays
    /// available.
    pub fn set_join_error(&self, error: String) {
        if let MeshState::Joining(_) = **self.mesh.load() {
            self.mesh.store(Arc::new(MeshState::Joining(error)));
        }
    }

    /// Reloads the config file, applying either all changes or none.
    ///
    /// # Errors
    /// The file is invalid, or a change requires a restart. The failure is also reported in the status and the metrics.
    pub fn reload(&self) -> Result<ConfigStatus, ChangeRefused> {
        let _only_one = self.reloading.lock();
        let outcome = self.apply_file();
        let recorded = self.relay.record_reload(outcome.clone().map_err(|refused| refused.message));
        match (&recorded, &outcome) {
            (Ok(_), _) => tracing::info!(file = %self.config_file.display(), "config reloaded"),
            (Err(error), _) => tracing::error!(error, "reload failed: the previous config stays in use"),
        }
        recorded.map_err(|message| ChangeRefused {
            kind: outcome.err().map_or(ChangeRefusedKind::Invalid, |refused| refused.kind),
            message,
        })
    }

    fn apply_file(&self) -> Result<(), ChangeRefused> {
        let refused = |kind, message| ChangeRefused { kind, message };
        if !self.accepting.load(Relaxed) {
            return Err(refused(ChangeRefusedKind::WouldBreak, "the sidecar is stopping".to_owned()));
        }
        let protocols = registry::protocols();
        let known: Vec<KnownProtocol<'_>> = protocols.iter().map(|protocol| (&**protocol).into()).collect();
        let Settings { config, additions } = Settings::load(&self.config_file, &known)
            .map_err(|error| refused(ChangeRefusedKind::Invalid, error.to_string()))?;
        let level = config.log.level;
        self.relay
            .reload(config)
            .map_err(|error| refused(ChangeRefusedKind::WouldBreak, error.to_string()))?;
        self.additions.store(Arc::new(additions));
        (self.set_log_level)(level);
        Ok(())
    }
}

impl admin::AdminBackend for SidecarHandle {
    fn status(&self) -> Status {
        let mut status = self.relay.status();
        let ends = self.mesh_metrics.as_ref().map(raft::Metrics::certificate_ends).unwrap_or_default();
        status.certificates.extend(ends.into_iter().map(|(key, ends_at_unix_s)| CertificateStatus {
            table: "mesh".to_owned(),
            key,
            ends_at_unix_s,
        }));
        status
    }

    fn losses(&self) -> LossesStatus {
        self.relay.losses()
    }

    fn translation(&self) -> TranslationStatus {
        self.relay.translation()
    }

    fn tap(&self, filter: TapFilter, shows_values: bool) -> Result<Tap, String> {
        self.relay.tap(filter, shows_values)
    }

    fn set_translation(&self, change: TranslationChange) -> Result<TranslationStatus, ChangeRefused> {
        let is_auto = change.mode.as_deref() == Some("auto") && change.for_s.is_none();
        let who = change.who.clone().unwrap_or_default();
        let changed = self.relay.set_translation_by_operator(change).map_err(|error| match error {
            ChangeError::Invalid(message) => ChangeRefused { kind: ChangeRefusedKind::Invalid, message },
            ChangeError::WouldBreak(message) => {
                ChangeRefused { kind: ChangeRefusedKind::WouldBreak, message }
            }
        })?;
        if is_auto && changed.spoken.is_some_and(|pin| pin.orphaned) {
            self.relay.pin_release(None, &who);
        }
        Ok(self.relay.translation())
    }

    fn translation_changes(&self) -> io::Result<(Vec<TranslationAuditEntry>, bool)> {
        self.relay.recorded_translation_changes(AUDIT_SHOWN_MAX)
    }

    fn reload_config(&self) -> Result<ConfigStatus, ChangeRefused> {
        self.reload()
    }

    fn upgrade(&self) -> Result<Arc<dyn UpgradeControl>, UpgradeUnavailable> {
        match &**self.mesh.load() {
            MeshState::Off => Err(UpgradeUnavailable::NoMesh),
            MeshState::Joining(reason) => Err(UpgradeUnavailable::NotJoined(reason.clone())),
            MeshState::Joined(control) => Ok(control.clone()),
        }
    }

    fn rehearsal(&self) -> Option<RehearsalStatus> {
        rehearsal::last(&self.relay.config().state.dir)
    }

    fn relay(&self) -> Option<&RelayContext> {
        Some(&self.relay)
    }

    fn admin_config(&self) -> Admin {
        self.relay.config().admin.clone()
    }

    fn hides_keys(&self) -> bool {
        self.additions.load().hide_keys
    }

    fn is_own_name(&self, name: &str) -> bool {
        // The name may change while the sidecar runs.
        let system = rustix::system::uname();
        let host = system.nodename().to_string_lossy();
        let short = host.split('.').next().unwrap_or_default();
        [&*host, short].iter().any(|own| own.eq_ignore_ascii_case(name))
            || self.relay.config().names_host(name)
    }

    fn ready(&self) -> Result<(), String> {
        if self.accepting.load(Relaxed) { Ok(()) } else { Err("the sidecar is stopping".to_owned()) }
    }

    fn gather_metrics(&self) -> Vec<MetricFamily> {
        let mut metrics = self.relay.gather_metrics();
        self.process_metrics.translation_off.set((self.relay.translation().mode == "off").into());
        self.process_metrics.reload_failed.set(self.relay.has_refused_reload().into());
        let directory = self.relay.directory();
        self.process_metrics.login_rejected.set(directory.rejects_login(directory.own_name()).into());
        metrics.extend(self.process_metrics.gather());
        metrics.extend(self.mesh_metrics.iter().flat_map(raft::Metrics::gather));
        metrics.extend(self.agent_metrics.iter().flat_map(agent::Metrics::gather));
        if let MeshState::Joined(control) = &**self.mesh.load() {
            metrics.extend(self.upgrade_metrics.gather(&control.node(), &control.state()));
        }
        metrics
    }
}
