//! The codes of the causes that hold up an upgrade. `docs/troubleshooting.md` explains each of them.

use std::collections::BTreeMap;

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

macro_rules! codes {
    ($($name:ident = $label:literal,)*) => {
        /// Identifies a cause for scripts and for the manual. A released label never changes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Code {
            $(#[serde(rename = $label)] $name,)*
            /// A code of a later release.
            #[serde(other, rename = "unknown")]
            Unknown,
        }

        impl Code {
            pub const ALL: &[Self] = &[$(Self::$name),*];

            #[must_use]
            pub const fn label(self) -> &'static str {
                match self {
                    $(Self::$name => $label,)*
                    Self::Unknown => "unknown",
                }
            }
        }
    };
}

codes! {
    ClientsMisled = "clients-misled",
    ConfigCheck = "config-check",
    Decision = "decision",
    DialSilent = "dial-silent",
    DiskFull = "disk-full",
    FixedRelease = "fixed-release",
    ForeignOrders = "foreign-orders",
    GateKeys = "gate-keys",
    GateLag = "gate-lag",
    GateLoading = "gate-loading",
    GateLosses = "gate-losses",
    GateManager = "gate-sentinel",
    GateMaster = "gate-master",
    GateMesh = "gate-mesh",
    GateNode = "gate-node",
    GateRefused = "gate-refused",
    GateReplica = "gate-secondary",
    GateRights = "gate-rights",
    GateSettings = "gate-settings",
    GateUnlinked = "gate-unlinked",
    HookFailed = "hook-failed",
    HookMissing = "hook-missing",
    HookTimeout = "hook-timeout",
    HostFailed = "host-failed",
    ManagerAddress = "sentinel-address",
    ManagerBehind = "sentinel-behind",
    ManagerRights = "sentinel-rights",
    MasterStays = "master-stays",
    MeshMajority = "mesh-majority",
    MeshOut = "mesh-out",
    MissingDial = "missing-dial",
    MissingPeer = "missing-peer",
    MissingUpgrade = "missing-upgrade",
    NoMaster = "no-master",
    RoleUnfit = "role-unfit",
    SecondMaster = "second-master",
    ShardsUnknown = "shards-unknown",
    SidecarSilent = "sidecar-silent",
    StepFailed = "step-failed",
    StepRunning = "step-running",
    StepWaiting = "step-waiting",
    StoreLoop = "store-loop",
    StoreRuns = "store-runs",
    StoreSilent = "store-silent",
    WrongRelease = "wrong-release",
    WrongRole = "wrong-role",
}

/// The codes that belong to the reasons of a transaction. A reason that is not listed has no code.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Codes {
    /// Why the transaction was last paused, or has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub halt: Option<Code>,
    /// Why a node's step is waiting, or why the node is blocked.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub nodes: BTreeMap<PeerName, Code>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_is_stored_as_its_label_and_a_later_one_is_readable() {
        for code in Code::ALL {
            assert_eq!(serde_json::to_value(code).unwrap(), code.label());
        }
        assert_eq!(serde_json::from_str::<Code>("\"gate-moon\"").unwrap(), Code::Unknown);
    }
}
