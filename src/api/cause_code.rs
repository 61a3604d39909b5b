//! The open table of cause codes. A new code is one row here, because [`Code`] is frozen.

use std::{borrow::Cow, fmt};

use serde::{Deserialize, Serialize};

use crate::code::Code;

/// Any cause code. It is stored as its label, so a sidecar preserves the codes of later releases, and a new one needs no format
/// level.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CauseCode(Cow<'static, str>);

/// A code's meaning and general remedy, in Markdown.
pub struct Explained {
    pub code: CauseCode,
    pub meaning: &'static str,
    pub remedy: &'static str,
}

macro_rules! added {
    ($($name:ident = $label:literal: $meaning:literal => $remedy:literal,)*) => {
        impl CauseCode {
            $(#[doc = $meaning] pub const $name: Self = Self(Cow::Borrowed($label));)*

            #[must_use]
            pub fn added() -> Vec<Explained> {
                vec![$(Explained { code: Self::$name, meaning: $meaning, remedy: $remedy }),*]
            }
        }
    };
}

added! {
    AWAITING_MESH = "awaiting-mesh": "The other sidecars haven't learned of a change on this node yet." => "Wait. If it lasts, check the connections between the sidecars.",
    CHANGED_OUTSIDE = "changed-outside": "Something other than Segue has changed a server's release." => "Make sure that it doesn't happen again.",
    COMMANDS_FAILING = "commands-failing": "A command that worked on the old release keeps failing on the new one."
        => "Roll back, or fix the application; the upgrade continues once the failures stop. If they are expected, run `segue upgrade waive commands-failing`.",
    CONTENT = "content": "The next release can't hold some of the data." => "Remove that content with the command in the message, or start the upgrade with `--waive content`.",
    FLOATING_ADDRESS = "floating-address": "Clients use an additional address of the master's host, and Segue doesn't know what moves it."
        => "Make the address follow the role (docs/applications.md) and add `--waive floating-address`, or add `--restart-master`.",
    KEY_RIGHTS = "key-rights": "The sidecar may not read the keys that the gates compare." => "Run the `ACL SETUSER` in the message, or set `sample_keys = 0`.",
    LOGIN_REJECTED = "login-rejected": "The server is running, but rejects its sidecar's password." => "Run `segue deploy` again, or update `password_file` on every node and reload.",
    AOF_TRANSACTIONS = "aof-transactions": "At every restart, the release would drop the transactions in its append-only file, because it replays them with the default user's rights."
        => "Run `ACL SETUSER default off ~* +@all` and save that, or choose a release without that bug. To accept the risk, waive `aof-transactions`.",
    DATA_MISSING = "data-missing": "A master has restarted in place, and has loaded fewer keys than it had."
        => "Restore the files in the message, or accept the loss. Then run `segue upgrade waive data-missing`.",
    MEMORY = "memory": "With the new release, the master would evict keys, refuse writes or run out of memory." => "Raise `maxmemory` on every server and in its config, or delete data. To accept the consequence, run `segue upgrade waive memory`.",
    MIN_REPLICAS = "min-replicas": "Without this replica, the master would refuse writes because of `min-replicas-to-write`." => "Repair or add a replica, or lower the setting on all servers. To accept the outage, run `segue upgrade waive min-replicas`.",
    NEWEST_COPY = "newest-copy": "A shard has no master, and the rollback can't show which copy of its data is the newest."
        => "Start the sidecars and servers in the message, or fix the step that has failed and resume. To continue from the best copy, run `segue upgrade rollback --accept-losses`.",
    ONLY_COPY = "only-copy": "A master is to restart in place, and Segue can't make sure that it will still have every write afterwards."
        => "Change the setting in the message. To accept the risk, waive `only-copy`.",
    OUTSIDE_REPLICA = "outside-replica": "A server without a sidecar replicates from a node." => "Before you finalize, upgrade it yourself or add it with `segue deploy`.",
    PROBE = "probe": "The probe has never been able to write through a route, so that route isn't measured."
        => "See the reason in the report. To turn the probe off, add `--waive probe`.",
    PROMOTION_FAILED = "promotion-failed": "No server accepts writes, and the sidecars can't promote the one with the newest data. The `exec` driver has no command for that."
        => "Promote the server in the message yourself, and no other one.",
    RECONNECTING = "reconnecting": "Replicas are reconnecting with the new release's format." => "Wait. A replica may need a full sync.",
    ROLE_NOT_RETURNED = "role-not-returned": "The plan was to return the master role to this node, but it is still a replica. Clients of its address depend on its sidecar, and those on its host can't write."
        => "Correct what the switchover waited for (see `segue upgrade report`), and run `segue hand-over --to NODE`.",
    ROLES_UNSETTLED = "roles-unsettled": "The servers don't have their agreed roles yet." => "Wait for the sidecars to correct them, and start any server or sidecar that is down.",
    ROLLBACK_MEMORY = "rollback-memory": "With the old release, the master would evict keys, refuse writes or run out of memory." => "Raise `maxmemory` on every server and in its config, or delete data. To accept the consequence, run `segue upgrade rollback --waive rollback-memory`.",
    ROUTE_BROKEN = "route-broken": "A route of the applications worked earlier in this upgrade, and now fails."
        => "Repair it. If it is no longer needed, run `segue upgrade waive route-broken`.",
    RULES_MISSING = "rules-missing": "The node's interception rules are not installed, so its replication bypasses Segue." => "Run `segue deploy` again, or `segue intercept install` as root on that node.",
    SAVE_FAILING = "save-failing": "A master without an append-only file can't save, or a replica can't load its snapshot, so a rollback may wait for a full sync. Only that master's memory has every write."
        => "Keep that server running. Find the cause in its log or the replica's, fix it, and check with `BGSAVE`; then run `segue upgrade resume` if the rollback has paused.",
    SAVING = "saving": "A server is writing its data files." => "Wait.",
    SERVER_CRASHED = "server-crashed": "An upgraded server has crashed, or has restarted twice for an unknown reason."
        => "Read the server's log. Roll back, or if the new release isn't the cause, run `segue upgrade waive server-crashed`.",
    SERVER_ERROR = "server-error": "A query to a server failed, or its answer doesn't allow the step." => "Check the server in the message, and the sidecar's login and rights there.",
    SIDECAR_SLOW = "sidecar-slow": "An observation of the servers was outdated before the sidecar could act on it." => "If it lasts, check the load of that host and the response times of the servers.",
    STANDBY_PROMOTED = "standby-promoted": "A failover has made the standby master, so the old release accepts the writes again."
        => "Find out why the master failed. If the new release is the cause, run `segue upgrade rollback`. Otherwise, `segue upgrade resume` moves the role back to it.",
    STEP_TIMEOUT = "step-timeout": "A step didn't finish in time, and its sidecar reported no cause." => "Check that the node's sidecar is running, and read its log.",
    STRANDED_CLIENTS = "stranded-clients": "Some clients can reach only this server, and couldn't write while it is a replica."
        => "Start the upgrade with `--restart-master`, or give them another route. To accept their outage, waive `stranded-clients`.",
    UNKEPT_WRITES = "unkept-writes": "A second master has been demoted, and doesn't sync until its writes are kept in files."
        => "Keep that server running, and fix the cause in the message; the sidecar retries every 10 s. To give up those writes, run `segue upgrade waive unkept-writes`, or after the upgrade `REPLICAOF` on that server.",
    WIDER_ACCESS = "wider-access": "The next release lacks an option, a module or an ACL rule that may restrict access."
        => "Correct or remove the line in the message. To accept the wider access, waive `wider-access`.",
}

impl CauseCode {
    /// Returns the released and the added codes, sorted by label.
    #[must_use]
    pub fn table() -> Vec<Explained> {
        let mut table = Self::added();
        for &code in Code::ALL {
            let (meaning, remedy) = code.explanation();
            table.push(Explained { code: code.into(), meaning, remedy });
        }
        table.sort_by(|one, other| one.code.cmp(&other.code));
        table
    }

    #[must_use]
    pub const fn of(code: Code) -> Self {
        Self(Cow::Borrowed(code.label()))
    }

    #[must_use]
    pub fn label(&self) -> &str {
        &self.0
    }

    /// Returns the equivalent that sidecars before format level 11 know, if there is one.
    #[must_use]
    pub fn released(&self) -> Option<Code> {
        Code::ALL.iter().copied().find(|code| code.label() == self.label())
    }

    #[must_use]
    pub fn remedy(&self) -> &'static str {
        match Self::added().iter().find(|row| row.code == *self) {
            Some(row) => row.remedy,
            None => self.released().unwrap_or(Code::Unknown).explanation().1,
        }
    }
}

impl From<Code> for CauseCode {
    fn from(code: Code) -> Self {
        Self::of(code)
    }
}

impl fmt::Display for CauseCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.label())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_unique_and_a_later_one_is_preserved() {
        assert!(CauseCode::table().is_sorted_by(|one, next| one.code < next.code));
        let later: CauseCode = serde_json::from_str("\"gate-moon\"").unwrap();
        assert_eq!(serde_json::to_value(&later).unwrap(), "gate-moon");
        assert_eq!(later.remedy(), "Update Segue.");
    }
}
