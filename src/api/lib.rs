//! JSON types for the admin API routes `/v1/status`, `/v1/losses`, `/v1/translation` and `/v1/audit`. The types for `/v1/upgrade`
//! are in [`upgrade`], and those for `/v1/tap` are in [`tap`].
//!
//! Field and variant names are a stable interface that scripts rely on.
//!
//! Internal crate. It may depend on `assessment`, `segue-core` and serde. It must not do I/O, because the planner uses it.

#![cfg_attr(
    not(test),
    deny(clippy::disallowed_methods, clippy::disallowed_types, clippy::iter_over_hash_type)
)]

pub mod agreement;
pub mod cause_code;
pub mod code;
pub mod data;
pub mod facts;
pub mod health;
pub mod legacy;
pub mod message;
pub mod observed;
#[doc(hidden)]
pub mod remarks;
pub mod report;
pub mod routes;
pub mod settings;
pub mod standby;
pub mod strategy;
pub mod tap;
pub mod upgrade;
pub mod workload;

#[doc(hidden)]
pub use segue_assessment as assessment;
use serde::{Deserialize, Serialize};

/// Response of `GET /v1/status`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Status {
    /// This node and its server.
    pub node: NodeStatus,
    /// The loaded config.
    pub config: ConfigStatus,
    /// The translation settings in effect.
    pub translation: TranslationStatus,
    /// How the second connection of a dual-channel sync is handled: `strip` or `translate`.
    #[serde(default)]
    pub second_connection: String,
    /// The open links.
    pub links: Vec<LinkStatus>,
    /// The sidecar's limits, and how close it is to each.
    #[serde(default)]
    pub limits: Vec<LimitStatus>,
    /// The most recently refused links, newest first. Limited to [`REFUSALS_KEPT_MAX`] entries.
    pub refusals: Vec<RefusalStatus>,
    /// Expiry information for the certificates that the sidecar uses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CertificateStatus>,
}

/// The expiry of the certificates in one file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateStatus {
    /// The config table that specifies the file: `tls` or `mesh`.
    pub table: String,
    /// The config key that specifies the file: `certificate_file`, `ca_file` or `client_certificate_file`.
    pub key: String,
    /// Expiry time in seconds since the Unix epoch. After it, other sidecars and servers reject the certificate.
    pub ends_at_unix_s: i64,
}

pub const REFUSALS_KEPT_MAX: usize = 32;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// This node's ID.
    pub id: String,
    /// The protocol in its config, such as `redis`.
    pub protocol: String,
    /// Address of the server; `None` for a witness.
    pub store: Option<String>,
    /// The release of its server, if it is known.
    pub release: Option<KnownRelease>,
    /// Version of this sidecar.
    pub version: String,
    /// Seconds since the sidecar started.
    pub uptime_s: u64,
}

/// The status of the loaded config. This is also the response to `PUT /v1/config/reload`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigStatus {
    /// When the active config was loaded, in seconds since the Unix epoch.
    pub loaded_at_unix_s: u64,
    /// Error of the last reload, if it failed.
    pub last_error: Option<String>,
    /// Warnings about settings in the active config that are valid but need attention.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A server's release, and how the sidecar determined it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownRelease {
    /// The release, such as `redis-8.0.6`.
    pub release: String,
    /// Where the sidecar learned it.
    pub learned: ReleaseSource,
    /// The known release that the server is treated as, if this version of Segue doesn't recognize its actual release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken_for: Option<String>,
    /// The release that the server reports, if the config overrides it with a different one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reported: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReleaseSource {
    /// Announced by the server on the link (`REPLCONF version`).
    Wire,
    /// Queried by the sidecar (`INFO server`).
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
    /// The link's number, which is unique until the sidecar restarts.
    pub id: u64,
    /// The local address that accepted the link, as configured by `listen`.
    pub listen: String,
    /// The end that opened the connection.
    pub dialer: EndStatus,
    /// The end that accepted it.
    pub listener: EndStatus,
    /// True if the link connects the cluster buses of the two servers.
    pub bus: bool,
    /// How the link is handled: `handshake` (not yet classified), `client`, `same` (passed through) or `rewrite` (translated).
    /// Refused links are listed in [`Status::refusals`].
    pub verdict: String,
    /// The release whose format is sent to the receiving server.
    pub target: Option<String>,
    /// The release that an upgrade has pinned the links to, if this link can't honor the pin because its receiving server has no
    /// format in common with that release.
    #[serde(default)]
    pub unspoken: Option<String>,
    /// Number of bytes received from the dialer.
    pub bytes_from_dialer: u64,
    /// Number of bytes received from the listener.
    pub bytes_from_listener: u64,
    /// Number of messages that the translation has changed.
    pub messages_rewritten: u64,
    /// Number of losses on this link.
    pub losses: u64,
    /// Number of bytes by which the receiver's replication offset is ahead of the sender's.
    pub offset_shift_bytes: i64,
    /// Whether the replica has been given a separate replication ID because its offset does or may differ from its master's.
    #[serde(default)]
    pub own_offsets: bool,
    /// Number of bytes that have been read but not yet forwarded.
    pub held_bytes: u64,
    /// Seconds since the link was accepted.
    pub age_s: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EndStatus {
    /// The ID of the node at this end, if known.
    pub peer: Option<String>,
    /// The address of this end of the link.
    pub address: String,
    /// The release of the server at this end, if it is known.
    pub release: Option<KnownRelease>,
    /// The TLS version, such as `TLSv1.3`, if this end uses TLS.
    pub tls: Option<String>,
    /// Databases and modules that the other server has and this one lacks, such as `databases 1 to 15` or `module bf 20802`.
    #[serde(default)]
    pub lacks: Vec<String>,
    /// The error from the last attempt to find out which commands this server has renamed. Until an attempt succeeds, the sidecar
    /// assumes that none are.
    #[serde(default)]
    pub names_unknown: Option<String>,
    /// The server capabilities that the sidecar could not query: `databases` (their number), `modules`, or both. Without them,
    /// translation is based only on the two servers' releases.
    #[serde(default)]
    pub capabilities_unknown: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitStatus {
    /// The key in `[limits]`, or `open_files` for the operating system's file descriptor limit.
    pub limit: String,
    /// The limit's value, in the unit of its key.
    pub max: u64,
    /// Current usage, or `None` for timeouts.
    pub used: Option<u64>,
    /// Number of times that the limit has been hit since the sidecar started.
    pub hits: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RefusalStatus {
    /// When the link was refused, in seconds since the Unix epoch.
    pub at_unix_s: u64,
    /// The local address that accepted the link.
    pub listen: String,
    /// The peer whose link was refused, if it is known.
    pub peer: Option<String>,
    /// A stable identifier, matching the `reason` label of `segue_refusals_total`.
    pub reason: String,
    /// A full, human-readable explanation.
    pub detail: String,
    /// Number of identical refusals that this entry represents. The other fields describe the latest one. It is 0 from older
    /// sidecars, which list each refusal separately.
    #[serde(default)]
    pub count: u64,
}

/// The content dropped in translation since the sidecar started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LossesStatus {
    /// Number of losses of all kinds.
    pub total: u64,
    /// Loss counts, grouped by kind and peer.
    pub counts: Vec<LossCount>,
    /// The most recent losses, newest first. Limited to [`LOSSES_KEPT_MAX`] entries.
    pub recent: Vec<LossStatus>,
    /// The losses that a translation would have caused in `shadow:RELEASE` mode. This content was actually forwarded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shadow: Option<Box<LossesStatus>>,
}

pub const LOSSES_KEPT_MAX: usize = 256;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LossCount {
    /// The kind of loss, such as `hash-field-ttl`.
    pub kind: String,
    /// The severity of the loss: `data` if it is visible to clients, otherwise `bookkeeping`.
    pub grade: String,
    /// The peer that didn't get the content, if it is known.
    pub peer: Option<String>,
    /// Number of such losses.
    pub count: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LossStatus {
    /// When the loss occurred, in seconds since the Unix epoch.
    pub at_unix_s: u64,
    /// The kind of loss, such as `hash-field-ttl`.
    pub kind: String,
    /// `data` if the loss is visible to clients, otherwise `bookkeeping`.
    pub grade: String,
    /// The peer that didn't get the content, if it is known.
    pub peer: Option<String>,
    /// A description of the content.
    pub what: String,
    /// The escaped name of its key, if it has one.
    pub key: Option<String>,
    /// The number of its database.
    pub db: u64,
}

/// Response of `GET /v1/translation`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TranslationStatus {
    /// The translation mode: `auto`, `off`, a release name, or `shadow:` followed by a release name.
    pub mode: String,
    /// The loss policy: `refuse` or `degrade`.
    pub loss: String,
    /// Expiry of `mode`, if it is temporary.
    #[serde(default)]
    pub mode_ends: Option<SettingEnd>,
    /// Expiry of `loss`, if it is temporary.
    #[serde(default)]
    pub loss_ends: Option<SettingEnd>,
    /// Translation rules that are disabled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_rules: Vec<String>,
    /// Expiry of `without_rules`, if the rules are only disabled temporarily.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules_end: Option<SettingEnd>,
    /// Per-peer settings, which override the node's settings.
    #[serde(default)]
    pub peers: Vec<PeerTranslation>,
    /// The release that an upgrade has pinned the links to until it is finalized.
    #[serde(default)]
    pub spoken: Option<PinStatus>,
    /// Changes since the sidecar started, newest first. Limited to [`CHANGES_KEPT_MAX`] entries.
    pub changes: Vec<TranslationAuditEntry>,
}

/// The translation settings in effect for one peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerTranslation {
    /// The peer's name.
    pub peer: String,
    /// Its translation mode.
    pub mode: String,
    /// Its loss policy.
    pub loss: String,
    /// Expiry of `mode`, if it is temporary.
    pub mode_ends: Option<SettingEnd>,
    /// Expiry of `loss`, if it is temporary.
    pub loss_ends: Option<SettingEnd>,
    /// Translation rules that are disabled for it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_rules: Vec<String>,
    /// Expiry of `without_rules`, if that is temporary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules_end: Option<SettingEnd>,
}

/// Expiry of a temporary setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingEnd {
    /// Seconds until the setting expires.
    pub in_s: u64,
    /// The value that applies once the temporary setting expires.
    pub then: String,
    /// The author of the temporary change.
    pub who: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinStatus {
    /// The release whose formats the links carry.
    pub release: String,
    /// The upgrade that pinned the links, such as `upgrade transaction 3`.
    pub who: String,
    /// Whether the pin is in effect. It applies only if `mode` is `auto`, because a mode set by an operator takes precedence.
    pub in_force: bool,
    /// Set if the sidecar is not in a mesh and therefore can't find out when the upgrade finishes. Its links then stay limited to
    /// the old release's formats until the operator sets the translation mode to `auto`.
    #[serde(default)]
    pub orphaned: bool,
    /// Describes the first content replicated between upgraded nodes that the old release can't represent. If set, links are no
    /// longer limited to the old release's formats, and a rollback would lose data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exceeded_by: Option<String>,
}

pub const CHANGES_KEPT_MAX: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TranslationAuditEntry {
    /// When the change was made, in seconds since the Unix epoch.
    pub at_unix_s: u64,
    /// The author of the change.
    pub who: String,
    /// The reason that the author gave.
    pub reason: Option<String>,
    /// Whether the author overrode a refusal.
    pub forced: bool,
    /// The translation mode as of this change.
    pub mode: String,
    /// The loss policy as of this change.
    pub loss: String,
    /// The peer that the change applies to, or `None` if it applies to the whole node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
    /// Translation rules that are disabled as of this change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_rules: Vec<String>,
    /// Duration of a temporary change, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_s: Option<u64>,
    /// Whether a temporary mesh-wide change has expired.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub over: bool,
}

/// Response of `GET /v1/audit`, which lists this node's translation changes and the upgrade commands, with their authors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditStatus {
    /// The audit entries, newest first. Limited to [`AUDIT_SHOWN_MAX`].
    pub entries: Vec<AuditEntry>,
    /// Whether older entries were omitted.
    pub has_more: bool,
}

pub const AUDIT_SHOWN_MAX: usize = 1000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// When the change was made, in seconds since the Unix epoch.
    pub at_unix_s: u64,
    /// The author of the change.
    pub who: String,
    /// A description of the change.
    pub what: String,
    /// The reason that the author gave.
    pub why: Option<String>,
    /// Whether the author overrode a refusal.
    pub forced: bool,
}

/// The [`TranslationChange`] mode that clears a peer's overrides, so that it inherits the node's settings again.
pub const INHERIT: &str = "inherit";

/// Body of `PUT /v1/translation`. Absent fields leave their settings unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
pub struct TranslationChange {
    /// The new translation mode.
    pub mode: Option<String>,
    /// The new loss policy.
    pub loss: Option<String>,
    /// The author to record.
    pub who: Option<String>,
    /// The reason to record.
    pub reason: Option<String>,
    /// Makes the change even if it would break a link.
    #[serde(default)]
    pub force: bool,
    /// Makes the change temporary, reverting it after this many seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_s: Option<u64>,
    /// The translation rules to disable. All others are enabled, so an empty list enables every rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub without_rules: Option<Vec<String>>,
    /// The peer to apply the change to, by the name shown in the status. If absent, the change applies to the whole node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
}
