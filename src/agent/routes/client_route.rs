//! Decides from the config how clients find a new master.

use segue_config::{Config, InterceptMode, LinkTarget};

/// Returns whether the config directs clients to a new master, through either a link to the master or a `master_moved` hook.
/// Managers such as Sentinel are not considered here.
#[must_use]
pub fn leads_clients(config: &Config) -> bool {
    let has_link = config.links.iter().any(|link| link.to == LinkTarget::Master);
    has_link || config.upgrade.as_ref().is_some_and(|upgrade| upgrade.hooks.master_moved.is_some())
}

/// Returns whether a sidecar with this config can intercept its server's clients. This requires the `tproxy` interception mode,
/// because `redirect` mode sends them to another port, which a firewall may block.
#[must_use]
pub fn can_serve(config: &Config) -> bool {
    config.intercept.as_ref().is_some_and(|intercept| intercept.mode == InterceptMode::Tproxy)
}

/// What happens after a switchover to clients that are configured with only the master's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientRoute {
    /// A manager, the cluster protocol, a hook or a link directs clients to the new master.
    Discovery,
    FixedAddress,
    /// Segue is not aware of any mechanism that directs clients to the new master.
    Unknown,
}

impl ClientRoute {
    /// `leads_itself` is set under a manager and in a sharded cluster.
    pub(crate) fn of(config: &Config, leads_itself: bool, returns_master: bool) -> Self {
        if leads_itself || leads_clients(config) {
            Self::Discovery
        } else if returns_master && can_serve(config) {
            Self::FixedAddress
        } else {
            Self::Unknown
        }
    }

    /// Describes the effect of a switchover on clients, as a clause for an operator message. Returns `None` if no warning is
    /// needed.
    #[must_use]
    pub const fn effect(self) -> Option<&'static str> {
        match self {
            Self::Discovery => None,
            Self::FixedAddress => {
                Some("its address keeps working, and clients on other hosts reconnect once")
            }
            Self::Unknown => Some("clients that know only its address can't write while it is a replica"),
        }
    }
}
