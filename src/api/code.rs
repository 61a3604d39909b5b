//! The released cause codes, which identify what is blocking an upgrade. New ones go into [`cause_code`](crate::cause_code).

use std::collections::BTreeMap;

use segue_core::PeerName;
use serde::{Deserialize, Serialize};

macro_rules! codes {
    ($($name:ident = $label:literal: $meaning:literal => $remedy:literal,)*) => {
        /// A stable identifier of what is blocking an upgrade, for use in scripts and the manual. Labels never change once
        /// released.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Code {
            $(#[doc = $meaning] #[serde(rename = $label)] $name,)*
            /// A code that was introduced by a later Segue release.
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

            /// Returns what the code means and its general remedy, both in Markdown.
            #[must_use]
            pub const fn explanation(self) -> (&'static str, &'static str) {
                match self {
                    $(Self::$name => ($meaning, $remedy),)*
                    Self::Unknown => ("A later release of Segue reported this cause.", "Update Segue."),
                }
            }
        }
    };
}

codes! {
    ClientsMisled = "clients-misled": "The `master_moved` hook has not succeeded since the master changed, so no server is stopped." => "Fix the reported error. The hook is retried every 10 s.",
    ConfigCheck = "config-check": "A release would not start with the node's config." => "Correct the option in the message.",
    Decision = "decision": "All nodes run the new release." => "Run `segue upgrade finalize` or `rollback`.",
    DialSilent = "dial-silent": "The server could not reach a peer's server or `dial` address." => "After a timeout, open the firewall. Otherwise start that node, or correct the address.",
    DiskFull = "disk-full": "There is too little free space." => "Free space in `state.dir` or `data_dir`. If there is enough, lower `disk_free_bytes_min`.",
    FixedRelease = "fixed-release": "`[node]` has a fixed `release`." => "Set it to `\"auto\"` and reload.",
    ForeignOrders = "foreign-orders": "Something keeps sending `REPLICAOF` to the server." => "Pause the operator or script that does so.",
    GateKeys = "gate-keys": "Keys differ from the master's." => "Compare them, stop any client that writes to the replica, and resync it.",
    GateLag = "gate-lag": "The replica lags behind its master." => "Wait, or raise `lag_bytes_max` if the load is always high.",
    GateLoading = "gate-loading": "The server is loading its data." => "Wait.",
    GateLosses = "gate-losses": "Content was omitted for older nodes." => "Run `segue losses` on the listed nodes. Then roll back, or accept them with `segue upgrade waive gate-losses`; with sidecars before 0.5, raise `losses_max` on every node instead.",
    GateManager = "gate-sentinel": "A Sentinel has gone silent." => "Start it. If you removed it, run `segue upgrade waive gate-sentinel` or wait 10 minutes.",
    GateMaster = "gate-master": "There is no single master, or not the agreed one." => "Point all other servers at one master.",
    GateMesh = "gate-mesh": "Too few voters answer, or there is no leader." => "Start the missing sidecars.",
    GateNode = "gate-node": "A node doesn't answer or is not in sync." => "Check its server and sidecar. If it is gone for good, run `segue upgrade forget NODE`.",
    GateRefused = "gate-refused": "A link was refused in the last 10 s." => "`segue status` shows the reason and its remedy.",
    GateReplica = "gate-secondary": "No replica is ready to take over, or another node of the shard is down." => "Resync a replica, then run `segue upgrade resume`.",
    GateRights = "gate-rights": "Users have fewer rights than before, typically for channels from 7.0 on." => "Run the command in the message.",
    GateSettings = "gate-settings": "The restart changed settings that `CONFIG SET` can't restore." => "Correct the config file and restart the server, or list them in `ignore_settings`.",
    GateUnlinked = "gate-unlinked": "The replica is not connected to its master." => "Check `segue status` on its node and its master's for a refused link.",
    HookFailed = "hook-failed": "A hook failed." => "Read its output in `segue upgrade status`, and run it by hand.",
    HookMissing = "hook-missing": "A hook can't be executed." => "Use its full path, and make it executable for the sidecar's user.",
    HookTimeout = "hook-timeout": "A hook or built-in step stalled, or exceeded a limit that you set." => "Check the server's log. Raise or remove `time_max` and `step_time_max`.",
    HostFailed = "host-failed": "A step of `[upgrade.host]` failed." => "Read the log lines in the message, and `journalctl -u 'segue-host@*'`.",
    ManagerAddress = "sentinel-address": "Sentinel would make the master a replica of itself." => "If the master lists a replica at its own address, set `replica-announce-ip` or use `tproxy`. If Sentinel knows a server under two addresses, run `SENTINEL RESET` on each, one at a time.",
    ManagerBehind = "sentinel-behind": "Sentinels don't report the new master." => "If it lasts, correct each with `SENTINEL REMOVE` and `SENTINEL MONITOR`.",
    ManagerRights = "sentinel-rights": "Sentinels could not be informed of a new master." => "Run the `ACL SETUSER` in the message, or set `sentinel_password_file`.",
    MasterStays = "master-stays": "The switchover fails." => "Fix the server's error in the message, often a missing right. Lower the load if the replica never catches up.",
    MeshMajority = "mesh-majority": "No majority of the voters answers." => "Start the missing sidecars, and check that they reach each other's `mesh.listen`.",
    MeshOut = "mesh-out": "This sidecar has dropped out of the mesh." => "Free space in `state.dir`, or restore etcd. It rejoins automatically.",
    MissingDial = "missing-dial": "A `[[peer]]` has no `dial`." => "Add the address at which that node's sidecar accepts replicas.",
    MissingPeer = "missing-peer": "The config lacks the master." => "Add it as a `[[peer]]`.",
    MissingUpgrade = "missing-upgrade": "The config has no `[upgrade]`." => "Add it and reload.",
    NoMaster = "no-master": "No server accepts writes, or the master or its sidecar doesn't answer." => "Start or reconnect the node in the message, and allow the sidecars a few seconds. Under Sentinel, start a majority of the Sentinels. As a last resort, keep the missing server down, and run `REPLICAOF NO ONE` and `CLIENT UNPAUSE` on the server with the newest data; writes that it hasn't received are lost. Point the others at it, and run `CONFIG SET replica-read-only yes` and then `CLIENT UNPAUSE` on them. Leave the sidecars running, and drop the missing node with `segue upgrade forget`.",
    RoleUnfit = "role-unfit": "The server could not replicate from a peer, or replace its master." => "Run the command in the message.",
    SecondMaster = "second-master": "The server was started as a master." => "Make the `start` hook start it as a replica.",
    ShardsUnknown = "shards-unknown": "The cluster's shards were not known yet." => "Start again once `segue upgrade plan` lists them.",
    SidecarSilent = "sidecar-silent": "Sidecars don't answer." => "Start them. They resume their steps. Drop a node that is gone for good with `segue upgrade forget NODE`.",
    StepFailed = "step-failed": "A step failed for a reason that has no code." => "Read the message and that sidecar's log.",
    StepRunning = "step-running": "A step is in progress." => "Wait.",
    StepWaiting = "step-waiting": "A step is waiting for a reason that has no code." => "Read the message and that sidecar's log.",
    StoreLoop = "store-loop": "The servers replicate from each other in a ring." => "Run `REPLICAOF NO ONE` on the one with the newest data, and point the others at it.",
    StoreRuns = "store-runs": "The server still answers after `stop`, or has restarted." => "Make `stop` disable whatever restarts it, such as systemd's `Restart=`.",
    StoreSilent = "store-silent": "The server doesn't answer. After `start`, it often can't read its files." => "Read its log, and check its address, the login and the `set_aside` hook.",
    WrongRelease = "wrong-release": "The server runs an unexpected release." => "Check that `start` runs what `install` installed, and that nothing else installs another release.",
    WrongRole = "wrong-role": "The server's role has changed since the upgrade began." => "Start again.",
}

/// Machine-readable codes for why an upgrade is paused, has failed or is waiting. They accompany the free-text reasons, although
/// not every reason has a code.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Codes {
    /// The code for why the transaction was last paused, or why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub halt: Option<Code>,
    /// The cause code of each node that is waiting or blocked.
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
