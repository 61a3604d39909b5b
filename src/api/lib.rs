//! JSON types of the admin API: `/v1/status`, `/v1/losses`, `/v1/translation` and `/v1/audit`. [`upgrade`] has those of `/v1/upgrade`,
//! and [`tap`] the lines of `/v1/tap`.
//!
//! Scripts rely on the names of fields and variants.
//!
//! Internal crate. It may depend on `segue-core` and serde. It does no I/O, because the planner uses it.

#![cfg_attr(
    not(test),
    deny(clippy::disallowed_methods, clippy::disallowed_types, clippy::iter_over_hash_type)
)]

pub mod agreement;
pub mod code;
#[doc(hidden)]
pub mod remarks;
pub mod report;
pub mod strategy;
pub mod tap;
pub mod upgrade;

use serde::{Deserialize, Serialize};

/// Response of `GET /v1/status`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Status {
    pub node: NodeStatus,
    pub config: ConfigStatus,
    pub translation: TranslationStatus,
    /// `strip` or `translate`.
    #[serde(default)]
    pub second_connection: String,
    pub links: Vec<LinkStatus>,
    #[serde(default)]
    pub limits: Vec<LimitStatus>,
    /// The newest refused links, newest first, at most [`REFUSALS_KEPT_MAX`].
    pub refusals: Vec<RefusalStatus>,
    /// Certificates that the sidecar uses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CertificateStatus>,
}

/// End of the certificates in a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateStatus {
    /// Table of the config that names the file: `tls` or `mesh`.
    pub table: String,
    /// Key of that table: `certificate_file` or `ca_file`.
    pub key: String,
    /// Time from which on other sidecars and servers refuse it, in seconds since the epoch.
    pub ends_at_unix_s: i64,
}

pub const REFUSALS_KEPT_MAX: usize = 32;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub id: String,
    pub protocol: String,
    /// Address of the server; `None` for a witness.
    pub store: Option<String>,
    pub release: Option<KnownRelease>,
    /// Version of this sidecar.
    pub version: String,
    /// Seconds since the sidecar started.
    pub uptime_s: u64,
}

/// State of the config; also the response of `PUT /v1/config/reload`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigStatus {
    /// Time at which the config in use was read, in seconds since the epoch.
    pub loaded_at_unix_s: u64,
    /// Error of the last reload, if it failed.
    pub last_error: Option<String>,
    /// Settings of the config in use that work, but need attention.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A release, and the way in which it was learned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownRelease {
    pub release: String,
    pub learned: ReleaseSource,
    /// Known release as which the server counts, because this Segue does not know its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken_for: Option<String>,
    /// Release that the server itself reports, if the config sets another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reported: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReleaseSource {
    /// Announced by the server on the link (`REPLCONF version`).
    Wire,
    /// Requested by the sidecar (`INFO server`).
    Probe,
    /// Set by `release` in the config.
    Config,
}

impl ReleaseSource {
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Wire => "wire",
            Self::Probe => "probe",
            Self::Config => "config",
        }
    }
}

/// An open link.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LinkStatus {
    pub id: u64,
    /// Address at which the link was accepted: `listen` of its table.
    pub listen: String,
    pub dialer: EndStatus,
    pub listener: EndStatus,
    /// True if the link connects the cluster buses of the two servers.
    pub bus: bool,
    /// `handshake`, `client`, `same` or `rewrite`. Refused links are listed in [`Status::refusals`].
    pub verdict: String,
    /// Release whose format the receiving server gets.
    pub target: Option<String>,
    /// Release that an upgrade pins links to, if this link can't be pinned to it because the receiving server and that
    /// release have no common format.
    #[serde(default)]
    pub unspoken: Option<String>,
    pub bytes_from_dialer: u64,
    pub bytes_from_listener: u64,
    pub messages_rewritten: u64,
    pub losses: u64,
    /// Bytes by which the receiving server's offset is ahead of the sender's.
    pub offset_shift_bytes: i64,
    /// True if the replica has its own replication ID, because its offset differs from its master's or may do so.
    #[serde(default)]
    pub own_offsets: bool,
    /// Bytes that were read and not sent on yet.
    pub held_bytes: u64,
    /// Seconds since the link was accepted.
    pub age_s: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EndStatus {
    /// Id of the node, if it is known.
    pub peer: Option<String>,
    pub address: String,
    pub release: Option<KnownRelease>,
    /// Version of TLS, such as `TLSv1.3`, if this end uses it.
    pub tls: Option<String>,
    /// Databases and modules that only the other server has: `databases 1 to 15`, `module bf 20802`.
    #[serde(default)]
    pub lacks: Vec<String>,
    /// Reason why this server did not report the names of its commands when it was asked last. Until it does, they count as
    /// the original ones.
    #[serde(default)]
    pub names_unknown: Option<String>,
    /// Capabilities that this server did not report: `databases`, `modules`. There, the releases alone decide what
    /// passes.
    #[serde(default)]
    pub capabilities_unknown: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitStatus {
    /// Key in `[limits]`, or `open_files` for the limit that the system sets.
    pub limit: String,
    pub max: u64,
    /// Present use; `None` for time limits.
    pub used: Option<u64>,
    /// Number of times that the limit was reached since the start.
    pub hits: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RefusalStatus {
    /// Seconds since the epoch.
    pub at_unix_s: u64,
    pub listen: String,
    pub peer: Option<String>,
    /// Stable label, as in `segue_refusals_total{reason}`.
    pub reason: String,
    /// Complete reason, for an operator.
    pub detail: String,
    /// Number of equal refusals, of which this is the newest. 0 from a sidecar that lists each of them.
    #[serde(default)]
    pub count: u64,
}

/// Response of `GET /v1/losses`: content that was omitted since the start.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LossesStatus {
    pub total: u64,
    /// Counts by kind and peer.
    pub counts: Vec<LossCount>,
    /// The newest losses, newest first, at most [`LOSSES_KEPT_MAX`].
    pub recent: Vec<LossStatus>,
    /// Content that was sent, and that the mode `shadow:RELEASE` would have omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shadow: Option<Box<LossesStatus>>,
}

pub const LOSSES_KEPT_MAX: usize = 256;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LossCount {
    pub kind: String,
    /// `data` or `bookkeeping`.
    pub grade: String,
    pub peer: Option<String>,
    pub count: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LossStatus {
    /// Seconds since the epoch.
    pub at_unix_s: u64,
    pub kind: String,
    pub grade: String,
    pub peer: Option<String>,
    pub what: String,
    pub key: Option<String>,
    pub db: u64,
}

/// Response of `GET /v1/translation`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TranslationStatus {
    /// `auto`, `off`, a release name, or such a name behind `shadow:`.
    pub mode: String,
    /// `refuse` or `degrade`.
    pub loss: String,
    /// End of the mode, if it holds for a while only.
    #[serde(default)]
    pub mode_ends: Option<SettingEnd>,
    /// The same for `loss`.
    #[serde(default)]
    pub loss_ends: Option<SettingEnd>,
    /// Rules of the translator that are switched off.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_rules: Vec<String>,
    /// End of `without_rules`, if they are switched off for a while only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules_end: Option<SettingEnd>,
    /// Peers that have settings of their own, which count before those of the node.
    #[serde(default)]
    pub peers: Vec<PeerTranslation>,
    /// Release that an upgrade pins the links to until it is finalized.
    #[serde(default)]
    pub spoken: Option<PinStatus>,
    /// Changes since the start, newest first, at most [`CHANGES_KEPT_MAX`].
    pub changes: Vec<TranslationAuditEntry>,
}

/// Settings in force for one peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerTranslation {
    pub peer: String,
    pub mode: String,
    pub loss: String,
    pub mode_ends: Option<SettingEnd>,
    pub loss_ends: Option<SettingEnd>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_rules: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules_end: Option<SettingEnd>,
}

/// End of a setting that holds for a while.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingEnd {
    /// Seconds until then.
    pub in_s: u64,
    /// Value from then on.
    pub then: String,
    /// Author of the change that ends.
    pub who: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinStatus {
    pub release: String,
    /// Upgrade that pins the links, such as `upgrade transaction 3`.
    pub who: String,
    /// False unless `mode` is `auto`, because a mode set by an operator takes precedence.
    pub in_force: bool,
    /// True if the sidecar has no mesh, and so does not learn that the upgrade has ended. The operator then removes the
    /// pin by setting the mode to `auto`.
    #[serde(default)]
    pub orphaned: bool,
    /// First content that this release can't hold. Upgraded nodes exchange it, so the links are no longer pinned, and a
    /// rollback would lose it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exceeded_by: Option<String>,
}

pub const CHANGES_KEPT_MAX: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TranslationAuditEntry {
    /// Seconds since the epoch.
    pub at_unix_s: u64,
    pub who: String,
    pub reason: Option<String>,
    pub forced: bool,
    pub mode: String,
    pub loss: String,
    /// Peer that the change concerns, if it does not concern the whole node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
    /// Rules of the translator that are switched off since then.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_rules: Vec<String>,
    /// Seconds for which the change holds, if it ends by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_s: Option<u64>,
    /// True if a change of all nodes has ended by itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub over: bool,
}

/// Response of `GET /v1/audit`: who changed the translation of this node, and the upgrade.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditStatus {
    /// Newest first, at most [`AUDIT_SHOWN_MAX`].
    pub entries: Vec<AuditEntry>,
    /// True if there are older ones.
    pub has_more: bool,
}

pub const AUDIT_SHOWN_MAX: usize = 1000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// Seconds since the epoch.
    pub at_unix_s: u64,
    pub who: String,
    pub what: String,
    pub why: Option<String>,
    pub forced: bool,
}

/// Mode of a [`TranslationChange`] by which a peer follows the settings of the node again.
pub const INHERIT: &str = "inherit";

/// Body of `PUT /v1/translation`. Absent fields leave their settings unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
pub struct TranslationChange {
    pub mode: Option<String>,
    pub loss: Option<String>,
    pub who: Option<String>,
    pub reason: Option<String>,
    #[serde(default)]
    pub force: bool,
    /// Seconds after which the change ends by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_s: Option<u64>,
    /// Rules of the translator to switch off. All others are on, so an empty list switches every rule on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub without_rules: Option<Vec<String>>,
    /// Peer that the change concerns, as the status names it. Without one, it concerns the whole node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
}
