//! Why a step of an upgrade waits or fails.

use std::{fmt, path::PathBuf};

use segue_api::{
    cause_code::CauseCode,
    code::Code,
    message::{Message, Part},
};
use segue_base::process::Fault;
use segue_config::StoreAddress;
use segue_core::{PeerName, Release};

/// Maximum number of keys or users to list in a message, to keep it readable.
const LISTED_MAX: usize = 3;

/// Why an upgrade step is waiting or has failed. Displayed as a message, followed by a suggested fix if there is one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    HookUnusable {
        key: &'static str,
        why: String,
    },
    Hook {
        fault: Fault,
        why: String,
    },
    ClientsMisled {
        master: PeerName,
        why: String,
    },
    WouldNotStart {
        release: Release,
        node: PeerName,
        why: Box<Cause>,
    },
    UnknownSetting {
        name: String,
        file: PathBuf,
        line: usize,
    },
    FixedRelease(Release),
    MissingPeer {
        node: PeerName,
        peer: PeerName,
    },
    MissingUpgrade(PeerName),
    DialSilent {
        node: PeerName,
        peer: PeerName,
        dial: StoreAddress,
        error: String,
    },
    /// Like `DialSilent`, but the connection wasn't even refused, which points to a firewall or a host that is down.
    DialBlocked {
        node: PeerName,
        peer: PeerName,
        dial: StoreAddress,
        error: String,
    },
    DiskFull {
        directory: String,
        free: u64,
        min: u64,
    },
    NotOldRelease {
        found: String,
        from: Release,
    },
    NotInstalledRelease {
        found: String,
        expected: Release,
    },
    RoleChanged {
        is_master: bool,
    },
    StillMaster(PeerName),
    SecondMaster {
        master: PeerName,
    },
    UnagreedMaster,
    NoSingleMaster {
        shard: Option<u32>,
    },
    ManagerBehind {
        manager: String,
    },
    StillRuns,
    RunsAgain(PeerName),
    StoreSilent(DriverError),
    Loading,
    Unlinked {
        is_starting: bool,
    },
    Lag {
        behind: u64,
        max: u64,
    },
    KeysDiffer {
        keys: Vec<String>,
        is_upgraded: bool,
    },
    RightsLost(Vec<String>),
    SettingsLost(Vec<String>),
    NodeSilent(PeerName),
    NodeBehind(PeerName),
    NoLeader,
    NoQuorum {
        reachable: usize,
        voters: usize,
    },
    Losses {
        by_node: Vec<(PeerName, u64)>,
        total: u64,
        max: u64,
    },
    LinkRefused {
        peer: Option<String>,
        reason: String,
        detail: String,
    },
    /// A cause specific to a server family, with a message supplied by that family.
    Family(Code, String),
    /// A cause whose code was added after [`Code`] was frozen, with its message.
    #[doc(hidden)]
    Coded(CauseCode, String),
    /// A free-form reason that has no cause code.
    Other(String),
}

impl Cause {
    #[doc(hidden)]
    #[must_use]
    pub fn any_code(&self) -> Option<CauseCode> {
        match self {
            Self::Coded(code, _) => Some(code.clone()),
            released => released.code().map(CauseCode::from),
        }
    }

    /// Returns the code if it is a released one.
    #[must_use]
    pub const fn code(&self) -> Option<Code> {
        Some(match self {
            Self::HookUnusable { .. } | Self::Hook { fault: Fault::NotStarted, .. } => Code::HookMissing,
            Self::Hook { fault: Fault::Failed, .. } => Code::HookFailed,
            Self::Hook { fault: Fault::TimedOut, .. } => Code::HookTimeout,
            Self::ClientsMisled { .. } => Code::ClientsMisled,
            Self::WouldNotStart { .. } | Self::UnknownSetting { .. } => Code::ConfigCheck,
            Self::FixedRelease(_) => Code::FixedRelease,
            Self::MissingPeer { .. } => Code::MissingPeer,
            Self::MissingUpgrade(_) => Code::MissingUpgrade,
            Self::DialSilent { .. } | Self::DialBlocked { .. } => Code::DialSilent,
            Self::DiskFull { .. } => Code::DiskFull,
            Self::NotOldRelease { .. } | Self::NotInstalledRelease { .. } => Code::WrongRelease,
            Self::RoleChanged { .. } => Code::WrongRole,
            Self::StillMaster(_) => Code::MasterStays,
            Self::SecondMaster { .. } => Code::SecondMaster,
            Self::UnagreedMaster | Self::NoSingleMaster { .. } => Code::GateMaster,
            Self::ManagerBehind { .. } => Code::ManagerBehind,
            Self::StillRuns | Self::RunsAgain(_) => Code::StoreRuns,
            Self::StoreSilent(_) => Code::StoreSilent,
            Self::Loading => Code::GateLoading,
            Self::Unlinked { .. } => Code::GateUnlinked,
            Self::Lag { .. } => Code::GateLag,
            Self::KeysDiffer { .. } => Code::GateKeys,
            Self::RightsLost(_) => Code::GateRights,
            Self::SettingsLost(_) => Code::GateSettings,
            Self::NodeSilent(_) | Self::NodeBehind(_) => Code::GateNode,
            Self::NoLeader | Self::NoQuorum { .. } => Code::GateMesh,
            Self::Losses { .. } => Code::GateLosses,
            Self::LinkRefused { .. } => Code::GateRefused,
            Self::Family(code, _) => *code,
            Self::Coded(..) | Self::Other(_) => return None,
        })
    }

    /// Describes the problem, without its remedy. Older sidecars derive the cause code from this text, so it must not change while a
    /// mesh can mix releases.
    #[doc(hidden)]
    pub fn message(&self) -> String {
        match self {
            Self::HookUnusable { key, why } => format!("the {key} hook can't run: {why}"),
            Self::ClientsMisled { master, why } => {
                format!("clients may not find the new master {master}: {why}")
            }
            Self::WouldNotStart { release, node, why } => {
                format!("{release} would not start on {node}: {why}")
            }
            Self::UnknownSetting { name, file, line } => {
                format!(
                    "it does not know {name}, which is in the configuration file {}, line {line}",
                    file.display()
                )
            }
            Self::FixedRelease(release) => {
                format!("[node] release = \"{release}\" would hide the new release")
            }
            Self::MissingPeer { node, peer } => format!("the config of {node} names no [[peer]] {peer}"),
            Self::MissingUpgrade(node) => format!("the config of {node} has no [upgrade]"),
            Self::DialSilent { node, peer, dial, error } | Self::DialBlocked { node, peer, dial, error } => {
                format!("the server of {node} could not follow {peer} at {dial} ({error})")
            }
            Self::DiskFull { directory, free, min } => {
                format!("{free} bytes are free at {directory} (disk_free_bytes_min = {min})")
            }
            Self::NotOldRelease { found, from } => {
                format!("the server runs {found}, but the upgrade is from {from}")
            }
            Self::NotInstalledRelease { found, expected } => {
                format!("the server is {found} and not {expected}")
            }
            Self::RoleChanged { is_master } => {
                let (is, was) = if *is_master { ("master", "replica") } else { ("replica", "master") };
                format!("the server is {is}, but it was {was} when the upgrade began")
            }
            Self::StillMaster(node) => {
                format!(
                    "the server of {node} is still master, and is not stopped, because writes would be lost"
                )
            }
            Self::SecondMaster { master } => format!(
                "the start hook started the server as a second master; it now replicates from {master}, and what clients \
                 wrote to it meanwhile is lost"
            ),
            Self::UnagreedMaster => {
                "the server is master, but the sidecars have agreed on another one".into()
            }
            Self::NoSingleMaster { shard: None } => "there is no single master among the nodes".into(),
            Self::NoSingleMaster { shard: Some(shard) } => format!("shard {shard} has no single master"),
            Self::ManagerBehind { manager } => {
                format!("the {manager} still lead clients to this store, which is no longer master")
            }
            Self::StillRuns => "the stop hook has ended, and the store still answers".into(),
            Self::RunsAgain(node) => format!("the server of {node} runs again"),
            Self::StoreSilent(error) => format!("the store does not answer: {error}"),
            Self::Loading => "the store is loading its data".into(),
            Self::Unlinked { is_starting } => {
                format!("the server is not linked with its master{}", if *is_starting { " yet" } else { "" })
            }
            Self::Lag { behind, max } => {
                format!("the server is {behind} bytes behind its master (lag_bytes_max = {max})")
            }
            Self::KeysDiffer { keys, is_upgraded } => keys_differ(keys, *is_upgraded).to_string(),
            Self::RightsLost(lost) => {
                let more = match lost.len().saturating_sub(LISTED_MAX) {
                    0 => String::new(),
                    more => format!("; and {more} more"),
                };
                format!("users have fewer rights than before the upgrade: {}{more}", first(lost).join("; "))
            }
            Self::SettingsLost(names) => {
                format!("the restart has changed {}, which can't be restored at run time", names.join(", "))
            }
            Self::NodeSilent(node) => format!("{node} does not answer"),
            Self::NodeBehind(node) => format!("{node} is not in sync"),
            Self::NoLeader => "the mesh has no leader".into(),
            Self::NoQuorum { reachable, voters } => {
                format!("only {reachable} of {voters} voters of the mesh answer")
            }
            Self::Losses { by_node, total, max } => {
                let by_node: Vec<_> =
                    by_node.iter().map(|(node, losses)| format!("{losses} on {node}")).collect();
                format!("{total} items were left out (losses_max = {max}): {}", by_node.join(", "))
            }
            Self::LinkRefused { peer, reason, detail } => {
                format!("a link of {} was refused ({reason}): {detail}", peer.as_deref().unwrap_or("a peer"))
            }
            Self::Hook { why, .. } | Self::Family(_, why) | Self::Coded(_, why) | Self::Other(why) => {
                why.clone()
            }
        }
    }

    pub(crate) fn remedy(&self) -> Option<String> {
        let remedy = match self {
            Self::UnknownSetting { .. } => {
                "remove that, or keep a file for each release and set the hook check_start"
            }
            Self::FixedRelease(_) => "set it to \"auto\", and reload the config",
            Self::MissingUpgrade(_) => "add it, and reload the config",
            Self::DialSilent { node, peer, .. } => &format!(
                "start the server and the sidecar of {peer}, or correct the address in [[peer]] {peer} on {node}"
            ),
            Self::DialBlocked { node, peer, dial, .. } => &format!(
                "allow connections from {node} to {dial} in the firewall, and check that the host of {peer} is up"
            ),
            Self::DiskFull { .. } => "make room",
            Self::SettingsLost(_) => {
                "correct the config file and restart the server, or accept the change with ignore_settings in [upgrade]"
            }
            Self::NotInstalledRelease { .. } => "see the install and start hooks",
            Self::SecondMaster { .. } => "change the hook so that it starts the server as a replica",
            Self::RunsAgain(_) => "disable what starts it besides the hooks",
            Self::Losses { .. } => "see segue losses there",
            _ => return None,
        };
        Some(remedy.to_owned())
    }
}

fn first(items: &[String]) -> &[String] {
    &items[..items.len().min(LISTED_MAX)]
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        typed_message(self).fmt(f)
    }
}

/// Returns the text of a cause and its remedy, in parts that show where keys may be.
#[must_use]
pub fn typed_message(cause: &Cause) -> Message {
    let mut parts = match cause {
        Cause::KeysDiffer { keys, is_upgraded } => keys_differ(keys, *is_upgraded).0,
        // These quote the names of Sentinel groups and the values of settings.
        Cause::Family(Code::GateManager | Code::ManagerAddress | Code::RoleUnfit, _) => {
            vec![Part::Text(cause.message())]
        }
        Cause::Hook { .. }
        | Cause::WouldNotStart { .. }
        | Cause::ClientsMisled { .. }
        | Cause::LinkRefused { .. }
        | Cause::StoreSilent(_)
        | Cause::Family(..)
        | Cause::Coded(..)
        | Cause::Other(_) => vec![Part::Foreign(cause.message())],
        _ => vec![Part::Text(cause.message())],
    };
    let has_colon =
        matches!(cause, Cause::UnknownSetting { .. } | Cause::SecondMaster { .. } | Cause::Losses { .. });
    let separator = if has_colon { ';' } else { ':' };
    parts.extend(cause.remedy().map(|remedy| Part::Text(format!("{separator} {remedy}"))));
    Message(parts)
}

fn keys_differ(keys: &[String], is_upgraded: bool) -> Message {
    let when = if is_upgraded { "after" } else { "before" };
    Message(vec![
        Part::Text(format!("{} keys differ from the master's {when} the upgrade of the node: ", keys.len())),
        Part::Keys(first(keys).join(", ")),
    ])
}

/// Why an attempt at an upgrade step did not complete.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StepError {
    /// The step may succeed if retried later.
    #[error("{0}")]
    NotYet(Cause),
    #[error("{0}")]
    Failed(Cause),
}

impl StepError {
    /// Creates a retryable error with a free-form reason and no cause code.
    pub fn not_yet(why: impl Into<String>) -> Self {
        Self::NotYet(Cause::Other(why.into()))
    }

    /// Creates a permanent failure with a free-form reason and no cause code.
    pub fn failed(why: impl Into<String>) -> Self {
        Self::Failed(Cause::Other(why.into()))
    }

    /// Creates a retryable error.
    pub fn waits(code: impl Into<CauseCode>, why: impl Into<String>) -> Self {
        Self::NotYet(Cause::Coded(code.into(), why.into()))
    }

    /// Creates a permanent failure.
    pub fn fails(code: impl Into<CauseCode>, why: impl Into<String>) -> Self {
        Self::Failed(Cause::Coded(code.into(), why.into()))
    }

    /// Assigns `code` if the error has none.
    #[must_use]
    pub fn or_code(self, code: impl Into<CauseCode>) -> Self {
        match self {
            Self::NotYet(Cause::Other(why)) => Self::waits(code, why),
            Self::Failed(Cause::Other(why)) => Self::fails(code, why),
            coded => coded,
        }
    }

    #[must_use]
    pub fn into_cause(self) -> Cause {
        let (Self::NotYet(cause) | Self::Failed(cause)) = self;
        cause
    }
}

impl From<DriverError> for StepError {
    fn from(error: DriverError) -> Self {
        match error {
            // An operator can change the server's settings meanwhile.
            DriverError::NotYet(why) | DriverError::NoLogin(why) => Self::waits(CauseCode::SERVER_ERROR, why),
            DriverError::Failed(why) => Self::fails(CauseCode::SERVER_ERROR, why),
        }
    }
}

impl From<StepError> for DriverError {
    fn from(error: StepError) -> Self {
        match error {
            StepError::NotYet(cause) => Self::NotYet(cause.to_string()),
            StepError::Failed(cause) => Self::Failed(cause.to_string()),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DriverError {
    /// The call had no effect, and may succeed if retried later.
    #[error("{0}")]
    NotYet(String),
    #[error("{0}")]
    Failed(String),
    /// The server requires authentication, but no credentials are configured.
    #[error("{0}")]
    NoLogin(String),
}

impl DriverError {
    /// Returns the error for calling an operation that needs a local server on a witness.
    pub(super) fn no_store() -> Self {
        Self::Failed("this node is a witness, which has no server to control".to_owned())
    }
}
