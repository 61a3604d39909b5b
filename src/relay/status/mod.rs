//! Builds the relay's status and metrics for the admin API, and the replication status that an upgrade's gates check.

pub(crate) mod loss_report;
pub(crate) mod metrics;
pub(crate) mod notices;
pub(crate) mod tap;
pub(crate) mod traffic;

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use prometheus::proto::MetricFamily;
use segue_api::{
    CertificateStatus, ConfigStatus, LimitStatus, LinkStatus, NodeStatus, Status, TranslationStatus,
};
use segue_base::{net::rlimit, tls::Validity};
use segue_config::LinkTarget;
use segue_core::{PeerName, Release, Verdict};

use super::{context::RelayContext, link::Link};
use crate::{
    link::admission::Limit,
    translation::upgrade_pin::{is_outdated, unpinnable},
};
use notices::caveat;

/// The state of the replication links, as read by the health checks (gates) of an upgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationStatus {
    /// The local server's last known release. It is refreshed for each new link and every ten seconds.
    pub release: Option<Release>,
    pub links: Vec<ReplicationLink>,
    /// Number of links that must be closed because the upgrade's pinned release has changed since they were opened.
    pub outdated: usize,
}

/// A replication link that has been accepted, either to be translated or to be passed through unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationLink {
    pub replica: Option<PeerName>,
    pub master: Option<PeerName>,
    pub verdict: Verdict,
    /// True while the replica on a rewritten link is waiting for, receiving or loading its snapshot.
    pub snapshot_under_way: bool,
    /// The release that an upgrade has pinned the links to, if this link can't be translated to that release's formats.
    pub unspoken: Option<Release>,
    /// True if the link was set up for a different target release than a new link would get.
    pub outdated: bool,
}

pub fn status(context: &RelayContext) -> Status {
    let directory = &context.directory;
    let own_name = directory.own_name();
    let node = NodeStatus {
        id: own_name.to_string(),
        protocol: context.protocol.name().to_owned(),
        store: directory.own_store().map(|store| store.to_string()),
        release: directory.last_known(own_name).as_ref().map(Into::into),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        uptime_s: context.started.elapsed().as_secs(),
    };
    let capabilities = context.protocol.capabilities();
    let link_status = |link: &Arc<Link>| LinkStatus {
        unspoken: unpinnable(context, link).map(|release| release.to_string()),
        ..link.status(&capabilities)
    };
    Status {
        node,
        config: ConfigStatus {
            warnings: context
                .config()
                .warnings
                .iter()
                .map(ToString::to_string)
                .chain(login_warning(context))
                .chain(context.links.all().iter().find_map(|link| caveat(context, link)).map(str::to_owned))
                .collect(),
            ..context.config_status().clone()
        },
        translation: translation(context),
        second_connection: context.config().translation.second_connection.label().to_owned(),
        links: context.links.all().iter().map(link_status).collect(),
        limits: limits(context),
        refusals: context.sessions.refusals.recent(),
        certificates: certificates(context),
    }
}

fn login_warning(context: &RelayContext) -> Option<String> {
    let mut warning = context.directory.login_problem()?;
    if context.config().links.iter().any(|link| link.to == LinkTarget::Master) {
        warning.push_str(
            "; until then, its link to the master may miss a failover, and writes through it may be lost",
        );
    }
    Some(warning)
}

fn certificates(context: &RelayContext) -> Vec<CertificateStatus> {
    let keys = context.tls.in_use();
    let validities = keys.iter().flat_map(|keys| keys.validities());
    let certificate = |(key, validity): (&str, Validity)| CertificateStatus {
        table: "tls".to_owned(),
        key: key.to_owned(),
        ends_at_unix_s: validity.end_unix_s(),
    };
    validities.map(certificate).collect()
}

pub fn translation(context: &RelayContext) -> TranslationStatus {
    let mut status = context.sessions.translation.status();
    if let Some(pin) = &mut status.spoken {
        // Without a mesh, this sidecar does not learn that the upgrade has ended.
        let config = context.config();
        pin.orphaned = config.mesh.is_none() && config.etcd.is_none();
    }
    status
}

/// Returns each limit with its current usage and the number of times it has been hit.
fn limits(context: &RelayContext) -> Vec<LimitStatus> {
    context.report_pipes();
    let limits = &context.config().limits;
    let admission = &context.admission;
    let pipes = context.admission.pipes.in_use();
    let status = |limit: Limit| {
        let (max, used) = match limit {
            Limit::Links => (limits.links_max, Some(admission.open.acquired())),
            Limit::UndecidedLinks => (limits.undecided_links_max, Some(admission.undecided.acquired())),
            Limit::HeldBytesTotal => (limits.held_bytes_total_max, Some(admission.buffers.bytes())),
            Limit::Pipes => (limits.pipes_max, Some(pipes)),
            Limit::OpenFiles => (admission.files_max(), rlimit::open()),
            Limit::HandshakeTime => (milliseconds(limits.handshake_timeout), None),
            Limit::DialTime => (milliseconds(limits.dial_timeout), None),
            Limit::TlsHandshakeTime => (milliseconds(limits.tls_handshake_timeout), None),
            Limit::PairingTime => (milliseconds(limits.pairing_timeout), None),
        };
        LimitStatus {
            limit: limit.key().to_owned(),
            max: max as u64,
            used: used.map(|used| used as u64),
            hits: context.metrics.limit_hits.with_label_values(&[limit.key()]).get(),
        }
    };
    Limit::ALL.into_iter().map(status).collect()
}

fn milliseconds(time: Duration) -> usize {
    usize::try_from(time.as_millis()).unwrap_or(usize::MAX)
}

/// Refreshes the metrics that are computed at scrape time, and returns all of the relay's metrics.
pub fn gather_metrics(context: &RelayContext) -> Vec<MetricFamily> {
    let metrics = &context.metrics;
    let links = context.links.all();
    metrics.count_links(links.iter().map(|link| link.verdict_label()));
    metrics.held_bytes.set(context.admission.buffers.bytes().try_into().unwrap_or(i64::MAX));
    for LimitStatus { limit, max, used, .. } in limits(context) {
        metrics.limits.with_label_values(&[&limit]).set(max.try_into().unwrap_or(i64::MAX));
        if let Some(used) = used {
            metrics.limits_used.with_label_values(&[&limit]).set(used.try_into().unwrap_or(i64::MAX));
        }
    }
    report_certificates(context);
    metrics.translation_spoken.reset();
    if let Some(pin) = context.sessions.translation.status().spoken {
        metrics.translation_spoken.with_label_values(&[&pin.release]).set(pin.in_force.into());
    }
    for link in &links {
        context.report_bytes(link);
        if let Some(peer) = link.peer(context.directory.own_name()) {
            let shift = link.shift_bytes.load(Relaxed);
            metrics.offset_shift_bytes.with_label_values(&[&*peer]).set(shift);
            let own_offsets = link.own_offsets.load(Relaxed);
            metrics.own_offsets.with_label_values(&[&*peer]).set(own_offsets.into());
        }
    }
    metrics.gather()
}

/// Updates the certificate expiry metrics. Also starts a background check for renewed certificate files, which otherwise only
/// handshakes trigger. Its result shows up in the next call.
fn report_certificates(context: &RelayContext) {
    let expiry = &context.metrics.tls_certificate_expiry;
    match context.tls.in_use() {
        Some(keys) => {
            for (file, validity) in keys.validities() {
                expiry.with_label_values(&[file]).set(validity.end_unix_s());
            }
            let tls = context.tls.clone();
            context.listeners.runtime.spawn(async move { tls.keys().await });
        }
        None => expiry.reset(),
    }
}

pub fn replication_status(context: &RelayContext) -> ReplicationStatus {
    let mut links = Vec::new();
    let mut outdated = 0_usize;
    for link in context.links.all() {
        let is_outdated = is_outdated(context, &link);
        outdated = outdated.saturating_add(is_outdated.into());
        links.extend(replication_link(context, &link, is_outdated));
    }
    let directory = &context.directory;
    let release = directory.last_known(directory.own_name()).map(|known| known.release);
    ReplicationStatus { release, links, outdated }
}

fn replication_link(context: &RelayContext, link: &Link, outdated: bool) -> Option<ReplicationLink> {
    if !link.is_replication() {
        return None;
    }
    let unspoken = unpinnable(context, link);
    let info = link.info();
    Some(ReplicationLink {
        replica: info.dialer.name.clone(),
        master: info.listener.name.clone(),
        verdict: info.verdict.clone()?,
        snapshot_under_way: link.snapshot_under_way.load(Relaxed),
        unspoken,
        outdated,
    })
}
